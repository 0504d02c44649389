"""Checks whether a new cluster.conf may replace the active one."""

from collections.abc import Collection, Iterator

from standfast.conf.checks.findings import NOWHERE, Finding, error
from standfast.conf.corosync.reload import is_quorum_disk_switch
from standfast.conf.fencing.reservations import explain_changed_keys
from standfast.conf.model import Cluster
from standfast.ids import NodeId

REFUSED_IN_EDITS = frozenset({"I109", "I113", "I114", "I143", "I412"})
"""Warnings that a stored file may have, but that an edit must not add: a node's address, an overridden
or negative fence setting, a duplicate resource, a second NFS server for a node.
"""


def check_update(old: Cluster, new: Cluster, members: Collection[NodeId]) -> tuple[Finding, ...]:
    """Return why `new` may not replace the running `old`; `members` are the nodes of the current view."""
    return tuple(_find_update_errors(old, new, members))


def format_stale_version_error(current: int, proposed: int) -> tuple[str, ...]:
    """Return RHCS's words for a version that is not greater than the running one."""
    return (
        "Proposed updated config file does not have greater version number.",
        f"  Current config_version :: {current}",
        f"  Proposed config_version:: {proposed}",
    )


def _find_update_errors(old: Cluster, new: Cluster, members: Collection[NodeId]) -> Iterator[Finding]:
    if new.config_version <= old.config_version:
        yield error(
            NOWHERE, "I64", "\n".join(format_stale_version_error(old.config_version, new.config_version))
        )
    if new.name != old.name:
        yield error(NOWHERE, "I65", f'cluster name "{new.name}" differs from running cluster "{old.name}"')
    ids = {node.name.lower(): node.nodeid for node in new.nodes}
    for node in old.nodes:
        nodeid = ids.get(node.name.lower())
        if nodeid is not None and nodeid != node.nodeid:
            yield error(
                NOWHERE,
                "I66",
                f"node {node.name}: nodeid changed from {node.nodeid} to {nodeid}; restart needed",
            )
        elif nodeid is None and node.nodeid in members:
            yield error(NOWHERE, "I67", f"node {node.name} is a member; stop it first")
    yield from _check_two_node(old, new, members)
    if moved := explain_changed_keys(old, new):
        yield error(NOWHERE, "I126", moved)


def _check_two_node(old: Cluster, new: Cluster, members: Collection[NodeId]) -> Iterator[Finding]:
    if old.two_node and new.two_node and len(new.nodes) != 2:
        yield error(
            NOWHERE,
            "I68",
            f"two_node needs exactly 2 nodes, found {len(new.nodes)}; stop the cluster and remove two_node",
        )
    elif old.two_node != new.two_node and not is_quorum_disk_switch(old, new):
        nodes_change = len(old.nodes) != len(new.nodes)
        all_up = all(node.nodeid in members for node in old.nodes)
        if not (nodes_change and all_up):
            yield error(
                NOWHERE,
                "I68",
                "two_node cannot change while the cluster runs; stop all nodes, change it, start them",
            )
