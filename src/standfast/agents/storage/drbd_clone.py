"""Determines whether the cluster has shut down a peer's DRBD resource, where LINBIT's agent runs it in a clone."""

from collections.abc import Iterator
from pathlib import Path

from msgspec import Struct

from standfast.agents.cluster_members import Members, Peer
from standfast.agents.programs import REPORT_BYTES_MAX
from standfast.conf.instances import get_configured_name, make_copy_name
from standfast.decoding import UnreadableError, from_json
from standfast.ids import ServiceName
from standfast.resources.drbd_config import LINBIT_AGENT, RESOURCE_PARAMETERS
from standfast.resources.resource import ResourceNode, iter_subtree
from standfast.wire.paths import RUNNING_TREES


class _RunningTree(Struct, frozen=True):
    """Part of node.services.trees.StoredTree."""

    service: ServiceName
    root: ResourceNode


def is_peer_copy_stopped(resource: str, peer: Peer, members: Members, run_directory: Path) -> bool:
    """Return True if a clone runs the DRBD resource here, and its copy on the peer has run and is confirmed stopped."""
    copies = {
        make_copy_name(clone, peer.name) for clone in _find_clones(resource, run_directory / RUNNING_TREES)
    }
    return not peer.victim and any(
        copy.state in ("stopped", "disabled")
        and copy.last_owner == peer.name
        and not (copy.frozen or copy.unconfirmed_on)
        for copy in members.services or ()
        if copy.name in copies
    )


def _find_clones(resource: str, running_trees: Path) -> Iterator[ServiceName]:
    for path in running_trees.glob("*.json"):
        try:
            tree = from_json(path.read_bytes(), _RunningTree, bytes_max=REPORT_BYTES_MAX)
        except OSError, UnreadableError:
            continue
        for node in iter_subtree(tree.root):
            if node.type == LINBIT_AGENT and node.get(RESOURCE_PARAMETERS[LINBIT_AGENT]) == resource:
                yield get_configured_name(tree.service)
