"""Checks SCSI reservation keys. Fencing removes a node's key, so each key must identify exactly that node.

fence_scsi makes a node's key from its place in corosync's list of nodes, unless it is told `key` or `key_value="hash"`:
where the list changes while registered nodes run, it would cut off a healthy node, and believe that the victim is off. Read
in fence-agents 4.12.1: fence_scsi (generate_key, get_node_id, set_status), fence_mpath.
"""

from collections.abc import Iterator, Mapping
from hashlib import md5

from standfast.conf.checks.findings import Finding, error, warning
from standfast.conf.fencing.fence_agent_quirks import agent_name
from standfast.conf.fencing.fence_option_names import normalize_option_name
from standfast.conf.fencing.outlets import list_device_uses
from standfast.conf.fencing.self_fencing import DISK_AGENT
from standfast.conf.messaging_build import list_node_elements, read_quorum_disk
from standfast.conf.model import Cluster
from standfast.conf.syntax.document import Element

_SCSI, _MPATH = "fence_scsi", "fence_mpath"


def check_keys(root: Element) -> Iterator[Finding]:
    """Check for reservation keys that nodes share, or that depend on the order of the node list."""
    places = {node.get("name") or "": place for place, node in enumerate(list_node_elements(root))}
    owners: dict[tuple[str, str], str] = {}
    told: set[str] = set()
    for use in list_device_uses(root):
        device = use.step.get("name") or ""
        key = _compute_key(
            use.agent, use.options, cluster=root.get("name") or "", node=use.node, place=places[use.node]
        )
        owner = owners.setdefault((device, key), use.node) if key else use.node
        if owner != use.node:
            yield error(
                use.step.spot,
                "I104",
                f'node {use.node}: fence device "{device}" uses the same key for node {owner}, so fencing '
                "would cut off both; give each node its own key",
            )
        if use.agent == _SCSI and _key_depends_on_node_order(use.options) and device not in told:
            told.add(device)
            yield warning(
                use.step.spot,
                "I125",
                f"fence device {device}: {use.agent} derives keys from the order of the node list, so in a "
                "running cluster a node can only be added or removed at the end of the list; add "
                'key_value="hash" to the device, and reboot all nodes if they have run with this file',
            )


def check_reserved_disks(root: Element) -> Iterator[Finding]:
    """Reject reservations on the quorum disk and on fence disks, which a node writes to before it is unfenced."""
    uses = [(use, use.options.get("devices", "").replace(",", " ").split()) for use in list_device_uses(root)]
    roles = {
        path: "a fence disk"
        for use, paths in uses
        if use.agent == DISK_AGENT and "uuids" in use.options
        for path in paths
    }
    if (disk := read_quorum_disk(root)) is not None:
        roles[disk.device] = "the quorum disk"
    for use, paths in uses:
        for path in paths:
            if use.agent in (_SCSI, _MPATH) and (role := roles.pop(path, "")):
                yield error(
                    use.step.spot,
                    "I345",
                    f"fence device {use.step.get('name')} must not reserve {path}, which is {role}; remove it from devices",
                )


def explain_changed_keys(old: Cluster, new: Cluster) -> str:
    """Return an error message if `new` changes a node's reservation key, otherwise ""."""
    before = _compute_node_keys(old)
    for (node, device), key in _compute_node_keys(new).items():
        if before.get((node, device), key) != key:
            return (
                f'fence device "{device}" would no longer use the registered key of {node}, so fencing '
                "would cut off the wrong node; add and remove nodes only at the end of the list, or stop "
                'the cluster on every node (standfast down), set key_value="hash" on the device in the new '
                "cluster.conf, copy it to every node, and reboot all nodes"
            )
    return ""


def _compute_node_keys(cluster: Cluster) -> dict[tuple[str, str], str]:
    """Return the key of each node at each device."""
    found: dict[tuple[str, str], str] = {}
    for place, node in enumerate(cluster.nodes):
        for step in (*node.unfence, *(step for method in node.methods for step in method.steps)):
            told = {
                normalize_option_name(name): value.strip() for name, value in step.arguments if value.strip()
            }
            key = _compute_key(
                agent_name(step.agent), told, cluster=cluster.name, node=node.name, place=place
            )
            if key:
                found[node.name, step.device] = key
    return found


def _compute_key(agent: str, options: Mapping[str, str], *, cluster: str, node: str, place: int) -> str:
    """Return the key that the agent makes for a node, "" where it has none."""
    plug = options.get("port", options.get("plug", ""))
    if agent == _MPATH:
        return options.get("key", plug)
    if agent != _SCSI:
        return ""
    if "key" in options:
        return options["key"]
    if _key_depends_on_node_order(options):
        return f"{_hash_name(cluster)}{place:04}"
    return _hash_name(cluster) + _hash_name(options.get("nodename") or plug or node)


def _key_depends_on_node_order(told: Mapping[str, str]) -> bool:
    return "key" not in told and told.get("key_value") != "hash"


def _hash_name(name: str) -> str:
    return md5(name.encode(), usedforsecurity=False).hexdigest()[:4]
