"""Confirms, on a primary's node, that the replication of a secondary has stopped although the primary works.

A replication check also fails when the primary has crashed or hangs, often before the cluster notices that. Such a
failure must not prevent the failover. So a failure counts only if the primary passes a monitor that began after it.
"""

from collections.abc import Iterator

from standfast.cluster.services.copy_checks import iter_failed_replication_checks
from standfast.cluster.state import ClusterState
from standfast.conf.instances import get_configured_name, make_copy_name
from standfast.ids import NodeId, ServiceName
from standfast.node.services.all_services import LocalServiceManager
from standfast.wire.protocol_versions import SAFE_DEFAULTS_SINCE

POLL_S = 0.5  # between updates while a monitor's result is awaited
REPEAT_S = (
    10.0  # the monitors are requested again after this long, as a runner that is still adopting ignores it
)


class StaleCopyWatch:
    """Tracks the failed replication checks of the clones whose primary runs on this node."""

    def __init__(self, me: NodeId, services: LocalServiceManager) -> None:
        self.is_waiting = False
        self._me = me
        self._services = services
        self._requested_s: dict[tuple[ServiceName, int, NodeId], float] = {}

    def index_stale_copies(self, state: ClusterState, now_s: float) -> dict[ServiceName, tuple[NodeId, ...]]:
        """Return the nodes with confirmed failures by the primary's copy, and run its monitors for each new failure."""
        earlier, self._requested_s, self.is_waiting = self._requested_s, {}, False
        confirmed: dict[ServiceName, tuple[NodeId, ...]] = {}
        for key in sorted(set(self._iter_failures(state))):
            copy, _, nodeid = key
            runner = self._services.get_runner(copy)
            requested_s = earlier.get(key)
            if requested_s is not None and runner.passed_round_s >= requested_s:
                confirmed[copy] = (*confirmed.get(copy, ()), nodeid)
            else:
                self.is_waiting = True
                if requested_s is None or (now_s >= requested_s + REPEAT_S and not runner.is_checking):
                    requested_s = now_s
                    runner.check_now(lambda _: True)
            self._requested_s[key] = requested_s
        return confirmed

    def _iter_failures(self, state: ClusterState) -> Iterator[tuple[ServiceName, int, NodeId]]:
        """Yield the primary's copy, the generation of its role and the secondary's node for each failed check."""
        for role, nodeid in (
            iter_failed_replication_checks(state) if state.protocol >= SAFE_DEFAULTS_SINCE else ()
        ):
            if role.owner == self._me:
                yield (
                    make_copy_name(get_configured_name(role.name), state.name_of(self._me)),
                    role.generation,
                    nodeid,
                )
