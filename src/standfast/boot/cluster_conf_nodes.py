"""Edits the node entries in cluster.conf, which the boot server updates together with the boot settings.

Pure, except for reading and writing that file. Writers must hold the settings lock (settings_store.py).
"""

import re
from collections.abc import Sequence
from pathlib import Path

from standfast.boot.site.paths import BootPaths
from standfast.conf.checks.findings import render_finding
from standfast.conf.checks.machine import FactCollector
from standfast.conf.checks.single_failures import check_quorum_after_node_failure
from standfast.conf.edit.ccs_tool_edits import AddNodeOptions, add_node
from standfast.conf.edit.fence_edits import add_unfencing, is_used_for_unfencing
from standfast.conf.edit.named_edits import require_node
from standfast.conf.edit.node_edits import (
    delete_node,
    find_lowest_free_id,
    find_node,
    remove_node_entry,
    render_skeleton,
)
from standfast.conf.edit.versions import increment_config_version
from standfast.conf.fencing.fence_agent_quirks import needs_unfencing
from standfast.conf.host_names import list_link_names
from standfast.conf.load import load
from standfast.conf.model import Cluster
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse
from standfast.errors import ConfError
from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.files import read_file
from standfast.node.corosync.corosync_process import get_key_path, make_key
from standfast.wire.paths import paths_under

FILE = paths_under("").cluster_conf  # as messages name it


def add_nodes_to_conf(
    text: str, names: Sequence[str], fence: str | None, arguments: Sequence[str], see: FactCollector
) -> str:
    """Return the cluster.conf with these nodes too; one that it has already stays as it is. Raises ConfError.

    `fence`: a fence device of the file, and its arguments for these nodes. `{node}` in them is the node's name.
    The nodes are also unfenced with it if its agent needs that, or other nodes are.
    """
    document = parse(FILE, text.encode())
    unfence = fence if fence is not None and _needs_unfencing(document, fence, see) else None
    for name in names:
        if find_node(document, name) is None:
            words = tuple(word.replace("{node}", name) for word in arguments)
            node = AddNodeOptions(
                name=name, nodeid=find_lowest_free_id(document), fence=fence, arguments=words
            )
            document = increment_config_version(add_node(document, node))
            if unfence is not None:
                document = add_unfencing(document, require_node(document, name).place, unfence)
    _load_valid_cluster(document.text)
    return document.text


def remove_nodes_from_conf(text: str, names: Sequence[str]) -> str:
    """Return the cluster.conf without these nodes. Raises ConfError, also where none would be left."""
    loaded = load(FILE, text.encode()).cluster
    gone = {name.lower() for name in names}
    if loaded is not None and gone.issuperset(node.name.lower() for node in loaded.nodes):
        last = f"{FILE} would have no node left; add a replacement first"
        raise ConfError(last, code="conf-invalid")
    document = parse(FILE, text.encode())
    for name in names:
        if find_node(document, name) is not None:
            try:
                document = delete_node(document, name, allows_two_node=False)  # that mode needs a full stop
            except ConfError:  # a failover domain has no other node; validation warns about it
                document = remove_node_entry(document, name)
            document = increment_config_version(document)
    _load_valid_cluster(document.text)
    return document.text


def find_single_points_of_failure(text: str) -> tuple[str, ...]:
    """Return warnings that a single node failure would stop the cluster."""
    root = load(FILE, text.encode()).document
    return (
        ()
        if root is None
        else tuple(
            f"{render_finding(FILE, finding)}; then raise config_version, and run: standfast boot apply --full-stop"
            for finding in check_quorum_after_node_failure(root.root)
        )
    )


def list_reserved_addresses(text: str, node: str) -> set[str]:
    """Return the IPv4 addresses in a cluster.conf, such as virtual IPs and BMCs, except a node's own."""
    cluster = load(FILE, text.encode()).cluster
    own = (entry for entry in (cluster.nodes if cluster else ()) if entry.name.lower() == node.lower())
    own_names = {name for entry in own for name in list_link_names(entry)}
    settings = re.sub(r"(?s)<!--.*?-->", "", text)
    return set(re.findall(r"(?<![\w.])[0-9]{1,3}(?:\.[0-9]{1,3}){3}(?![\w.])", settings)) - own_names


def build_initial_cluster_conf(cluster: str) -> str:
    """Return the first cluster.conf of a boot server. Raises ConfError."""
    return render_skeleton(cluster)


def read_configuration(paths: BootPaths) -> str:
    """Return the boot server's copy of cluster.conf, "" where there is none. Raises ConfError, OSError."""
    file = Path(paths.cluster_conf)
    if not file.exists():
        return ""
    try:
        return read_file(file).decode()
    except UnicodeDecodeError as failure:
        raise ConfError(
            f"{file}: the file is not valid UTF-8; save it as UTF-8", code="conf-invalid"
        ) from failure


def read_last_active(paths: BootPaths) -> str:
    """Return the last cluster.conf that this server has seen active, or "". Raises OSError."""
    file = Path(paths.last_active_conf)
    return read_file(file).decode(errors="replace") if file.exists() else ""


def is_conf_edited(paths: BootPaths) -> bool:
    """Whether the server's cluster.conf differs from the last one that it has seen active. Raises OSError."""
    try:
        return read_last_active(paths) not in {"", read_configuration(paths)}
    except ConfError:
        return True


def write_configuration(paths: BootPaths, text: str) -> None:
    """Store the cluster.conf that nodes receive at their next boot. Raises OSError."""
    file = Path(paths.cluster_conf)
    file.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    replace_file_durably(file, text.encode(), mode=0o640)


def get_cluster_key_path(paths: BootPaths, text: str) -> Path:
    """Return where the key of a cluster.conf is, or should be. Raises ConfError."""
    return Path(f"{paths.prefix}{get_key_path(_load_valid_cluster(text))}")


def create_cluster_key_if_missing(paths: BootPaths, text: str) -> bool:
    """Make the key that a cluster.conf names where there is none; returns whether it was made. Raises OSError."""
    file = get_cluster_key_path(paths, text)
    if file.exists():
        return False
    make_key(file)
    return True


def _needs_unfencing(document: Document, fence: str, see: FactCollector) -> bool:
    """Return True if the nodes of a fence device must be unfenced. Raises ConfError if the device does not exist."""
    devices = {
        element.get("name") or "": element
        for element in document.root.find_all("fencedevices", "fencedevice")
    }
    if fence not in devices:
        known = f"available: {', '.join(devices) or 'none'}; add it first with: standfast fence device add"
        raise ConfError(f"{FILE} has no fence device {fence}; {known}", code="conf-invalid")
    return is_used_for_unfencing(document, fence) or needs_unfencing(
        devices[fence].get("agent") or "", see(document.text.encode())
    )


def _load_valid_cluster(text: str) -> Cluster:
    loaded = load(FILE, text.encode())
    if loaded.cluster is None:
        raise ConfError("\n".join(loaded.lines), code="conf-invalid")
    return loaded.cluster
