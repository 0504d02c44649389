"""Delays startup fencing of a node that has not joined but responds on the network, since it may still be booting.

Its daemon may instead have died while its services keep running, so the delay is no longer than the peer of a two-node
cluster is given.
"""

import asyncio
from collections.abc import Callable
from functools import partial

from standfast.cluster.fencing.fence_delays import compute_startup_grace_s
from standfast.cluster.state import ClusterState
from standfast.conf.corosync.ports import list_link_ports
from standfast.conf.model import Cluster
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.errors import StandfastError
from standfast.ids import NodeId
from standfast.node.corosync.active_key import compute_fingerprint
from standfast.node.corosync.corosync_process import get_key_path, resolve_addresses
from standfast.node.corosync.node_list_sharing import query_node_lists

POLL_S = 2.0  # interval between probes
ASK_S_MAX = 1.0  # probe timeout; a powered-off machine does not respond
CALL_S_MAX = 10.0  # timeout including name resolution

Note = Callable[[str, str, str], None]


async def wait_for_booting_node(
    state: ClusterState | None, nodeid: NodeId, where: str, note: Note, cancel: asyncio.Future[None]
) -> None:
    """Wait until a victim that was never a member stops responding on the network, or its grace period expires.

    `where` names cluster.conf in messages, and `note` adds an event to the history.
    """
    victim = None if state is None else state.fence.victim(nodeid)
    if state is None or victim is None:
        return
    loop, given_s = asyncio.get_running_loop(), compute_startup_grace_s(victim, state.config)
    until, is_logged = loop.time() + given_s, False
    while not cancel.done() and loop.time() < until and await is_node_reachable(state.config, nodeid, where):
        if not is_logged:
            text = f"its machine answers on the network: it has {given_s} s more to join"
            note("fence.waits", state.name_of(nodeid), text)
            is_logged = True
        await asyncio.wait((cancel,), timeout=POLL_S)


async def is_node_reachable(cluster: Cluster, nodeid: NodeId, where: str) -> bool:
    """Return True if a node's machine accepts or refuses a connection to the cluster's port."""
    try:
        return await call_in_thread_with_timeout(
            partial(_responds_to_tcp_connect, cluster, nodeid, where), CALL_S_MAX
        )
    except OSError, StandfastError, TimeoutError:
        return False  # no evidence that the machine is on


def _responds_to_tcp_connect(cluster: Cluster, nodeid: NodeId, where: str) -> bool:
    """Return True if the machine accepts or actively refuses a connection. Raises ConfError, OSError."""
    peer = (str(nodeid), resolve_addresses(cluster, where)[nodeid][0])
    key, port = get_key_path(cluster), list_link_ports(cluster)[0]
    fingerprint = compute_fingerprint(key) if cluster.two_node else ""
    found = query_node_lists((peer,), port, cluster.name, key, ASK_S_MAX, fingerprint=fingerprint)
    return not found.unreachable and not found.other_key  # with another key it will never join
