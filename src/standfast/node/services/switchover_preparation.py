"""Holds back the stops of a planned switchover until the primary's agent and the standbys have prepared it.

The wait is local to the primary's node. Clients are served meanwhile, and any failure ends it at once.
"""

import asyncio
import logging
from collections.abc import Callable

from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.replicas.clone_view import CloneView
from standfast.cluster.replicas.orders import build_order
from standfast.cluster.replication.releases import reset_newer_protocol_fields
from standfast.cluster.services.service_order import get_dependency_graph
from standfast.cluster.state import ClusterState
from standfast.conf.instances import get_configured_name, make_primary_name
from standfast.ids import ServiceName
from standfast.node.services.all_services import LocalServiceManager
from standfast.services.state.record import Goal
from standfast.wire.replica_agent import ReplicaOrder, ReplicaReport, ReplicaState
from standfast.wire.replica_slots import has_seen_slots

PREPARE_S_MAX = 60.0  # afterwards the switchover proceeds unprepared
TRANSFER_S_MAX = 5.0  # of this time, for the standbys' last transfer of slots and configuration files
POLL_S = 0.1  # the first interval between two calls of the agent
POLL_S_MAX = 1.0
BACKOFF = 1.3

logger = logging.getLogger(__name__)


class SwitchoverPreparer:
    """Runs one preparation for each primary that is about to leave this node."""

    def __init__(self, services: LocalServiceManager, get_participant: Callable[[], Participant]) -> None:
        self._services = services
        self._get_participant = get_participant
        self._loop = asyncio.get_running_loop()
        # By clone. A finished one remains until the switchover is over, so that it is not repeated.
        self._preparations: dict[ServiceName, asyncio.Future[None]] = {}

    def prepare_stop(self, service: ServiceName) -> list[asyncio.Future[None]]:
        """Begin the preparations that must precede the stop of a service, and return those that have not ended."""
        self.handle_state_change()
        state, awaited = self._get_participant().session.state, []
        for clone in () if state is None else state.replicas:
            if state is None or self._find_order(clone) is None or service not in _list_clients(state, clone):
                continue
            if clone not in self._preparations:
                self._preparations[clone] = self._loop.create_future()
                self._services.tasks.create_task(self._prepare(clone, self._preparations[clone]))
            awaited.append(self._preparations[clone])
        if self._awaits_publication(service):
            awaited.append(self._services.tasks.create_task(self._await_publication(service)))
        return [future for future in awaited if not future.done()]

    def handle_state_change(self) -> None:
        """End the preparations whose switchover is over, or has become a failover."""
        for clone in [name for name in self._preparations if self._find_order(name) is None]:
            self._preparations.pop(clone).cancel()

    def _awaits_publication(self, copy: ServiceName) -> bool:
        """Return True for a secondary that is to restart, until the primary's agent has run after the request.

        That call publishes the configuration files, which may have been edited a moment ago.
        """
        state, clone = self._get_participant().session.state, get_configured_name(copy)
        if state is None or clone not in state.replicas or (record := state.service(copy)) is None:
            return False
        view = CloneView(state, clone)
        is_restart = record.intent is not None and record.intent.goal is Goal.RESTART
        has_reported = view.owner in view.select_current_reports(state.replicas[clone])
        return is_restart and view.is_promoted and view.owner in view.running and not has_reported

    async def _await_publication(self, copy: ServiceName) -> None:
        deadline_s = self._loop.time() + TRANSFER_S_MAX
        while self._awaits_publication(copy) and self._loop.time() < deadline_s:
            await asyncio.wait([self._loop.create_future()], timeout=POLL_S)

    def _find_order(self, clone: ServiceName) -> ReplicaOrder | None:
        """Return the order of a local primary whose switchover is planned."""
        node = self._get_participant()
        state = node.session.state
        if state is None or clone not in state.replicas or state.maintenance is not None:
            return None
        if node.ended or not compute_permission(node).may_act:
            return None
        order = build_order(state, CloneView(state, clone), node.session.me.nodeid)
        return order if order is not None and order.is_primary and order.is_switchover else None

    async def _prepare(self, clone: ServiceName, ended: asyncio.Future[None]) -> None:
        def give_up() -> None:
            logger.warning("switchover.not-prepared", extra={"service": clone, "limit_s": PREPARE_S_MAX})
            ended.cancel()

        timer = self._loop.call_later(PREPARE_S_MAX, give_up)
        try:
            report = await self._await_agent(clone, ended)
            deadline_s = self._loop.time() + TRANSFER_S_MAX
            while report and not ended.done() and self._loop.time() < deadline_s:
                if self._are_standbys_prepared(clone, report):
                    break
                await asyncio.wait([ended], timeout=POLL_S)
        finally:
            timer.cancel()
            ended.cancel()

    async def _await_agent(self, clone: ServiceName, ended: asyncio.Future[None]) -> ReplicaReport | None:
        """Call `replicate` until the primary is prepared, and return its last report, or None if it cannot be."""
        pause_s = POLL_S
        while not ended.done() and (order := self._find_order(clone)) is not None:
            report = await self._services.get_copy_runner(clone).replicate(order, ended.done)
            if report is None or report.state is not ReplicaState.PRIMARY:
                return None
            if not report.is_preparing:
                return report
            await asyncio.wait([ended], timeout=pause_s)
            pause_s = min(pause_s * BACKOFF, POLL_S_MAX)
        return None

    def _are_standbys_prepared(self, clone: ServiceName, primary: ReplicaReport) -> bool:
        state = self._get_participant().session.state
        if state is None or clone not in state.replicas:
            return True
        digest = reset_newer_protocol_fields(primary, state.protocol).config_digest
        reports = (fact.report for fact in state.replicas[clone].reports.values())
        standbys = (report for report in reports if report.state is ReplicaState.STREAMING)
        return all(
            has_seen_slots(standby, primary) and not standby.is_preparing and standby.config_digest == digest
            for standby in standbys
        )


def _list_clients(state: ClusterState, clone: ServiceName) -> set[ServiceName]:
    """Return a clone's primary role and the services that stop with it, such as its virtual IP."""
    graph, role = get_dependency_graph(state), make_primary_name(clone)
    found, pending = set[ServiceName](), [role, *(name for name, _ in graph.followers.get(role, ()))]
    while pending:
        if (name := pending.pop()) not in found:
            found.add(name)
            pending += (dependent for dependent, _ in graph.dependents.get(name, ()))
    return found
