"""Recognizes a primary that the cluster has replaced without fencing, while its own daemon is dead or hangs.

Its commits block, but clients that try each node in turn would still take it for the primary.
"""

import os
import signal
from collections.abc import Callable
from contextlib import suppress

from standfast.agents.contract import OperationError
from standfast.agents.postgresql.conditions import UNFENCED_MARK, count_awaited_standbys
from standfast.agents.postgresql.health_documents import Topology, fetch_topology
from standfast.agents.postgresql.instance import Instance, is_recent
from standfast.agents.postgresql.observation import read_newest_history, read_peer_history
from standfast.agents.postgresql.processes import retain_primary_wal

ORDER_S_MAX = 5.0  # a daemon with quorum gives an order every 2 s


def may_be_replaced(instance: Instance, read_topology: Callable[[], Topology]) -> bool:
    """Return whether a primary that nobody fences has lost both its daemon and the standbys that commits need."""
    mark = instance.work / UNFENCED_MARK
    if not mark.exists() or is_recent(mark, ORDER_S_MAX):
        return False
    topology = read_topology()
    connected = sum(follower.sync_priority > 0 for follower in topology.followers.values())
    return bool(topology.primary) and connected < count_awaited_standbys(instance)


def stop_if_replaced(instance: Instance) -> str:
    """Request the shutdown of a primary whose timeline a later promotion has ended. Return the node that shows it.

    Orders also cease in maintenance mode and during a freeze. Only a promotion by the cluster counts, and none happens
    then. Raises OperationError, OSError and UnreadableError.
    """

    def read_topology() -> Topology:
        instance.load_state()
        return fetch_topology(instance)

    server = instance.find_postmaster()
    if server is None or server.status != "ready" or instance.is_standby():
        return ""
    if not may_be_replaced(instance, read_topology):
        return ""
    own = read_newest_history(instance)[-1]
    for node in instance.order.nodes:
        with suppress(OperationError):
            history = () if node == instance.order.node else read_peer_history(instance, node)
            if own in history[:-1] and history[-1].origin and instance.find_postmaster() == server:
                retain_primary_wal(instance)
                os.kill(server.pid, signal.SIGINT)
                return node
    return ""
