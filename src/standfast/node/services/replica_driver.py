"""Calls `replicate` on this node's copies of replicated clones, and passes their reports to the cluster."""

import asyncio
from collections.abc import Callable

from msgspec.structs import replace

from standfast.cluster.fencing.fence_waivers import requires_fencing
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.replicas.catch_up import (
    CatchUp,
    find_lagging_condition,
    find_rejoining_condition,
    measure_backlog,
    track_catch_up,
)
from standfast.cluster.replicas.clone_view import CloneView
from standfast.cluster.replicas.conditions import Onset, complete_reseed_commands, track_conditions
from standfast.cluster.replicas.orders import Assignment, build_assignment, build_order, is_report_final
from standfast.cluster.replicas.replica_set import ReplicaReported
from standfast.cluster.replication.replica import cluster_now_ms
from standfast.conf.instances import get_configured_name
from standfast.ids import ServiceName
from standfast.node.services.all_services import LocalServiceManager
from standfast.node.services.switchover_outage import SwitchoverOutages
from standfast.node.services.switchover_preparation import SwitchoverPreparer
from standfast.wire.replica_agent import ReplicaOrder, ReplicaReport, ReplicaState

POLL_S = 2.0
URGENT_POLL_S = 0.1  # the first interval while the cluster waits for a change; it grows towards POLL_S
FINAL_POLL_S = 0.5  # the least interval after a report that is unlikely to change under its order
BACKOFF = 1.3
STANDBY_TIMEOUT_S = (
    10.0  # how long a running standby may be disconnected before the primary continues without it
)


class ReplicaDriver:
    """Runs one loop for each replicated clone."""

    def __init__(self, services: LocalServiceManager, get_participant: Callable[[], Participant]) -> None:
        self.switchovers = SwitchoverPreparer(services, get_participant)
        self.outages = SwitchoverOutages(get_participant)
        self._services = services
        self._get_participant = get_participant
        self._loop = asyncio.get_running_loop()
        self._state: object = None
        self._may_act = False
        self._assignments: dict[ServiceName, Assignment | None] = {}
        self._wakeups: dict[ServiceName, asyncio.Event] = {}  # of the loops that are running
        self._missing_since: dict[ServiceName, dict[tuple[int, str], float]] = {}  # by term and standby
        self._onsets: dict[ServiceName, dict[str, Onset]] = {}  # by kind of condition
        self._catch_ups: dict[ServiceName, CatchUp] = {}
        self._generations: dict[ServiceName, int] = {}  # of the copy that had these conditions

    def get_order(self, instance: ServiceName) -> ReplicaOrder:
        """Return the order for an action other than `replicate`."""
        node, name = self._get_participant(), get_configured_name(instance)
        state, me = node.session.state, node.session.me
        order = ReplicaOrder(node=me.name)
        if state is not None and name in state.replicas:
            view = CloneView(state, name)
            order = build_order(state, view, me.nodeid) or replace(order, nodes=view.nodes)
            standbys = state.replicas[name].scores.keys() - {me.name}
            order = replace(order, has_successor=order.is_primary and bool(standbys))
        return replace(order, requires_quorum=not requires_fencing(node.session.config, name))

    def handle_state_change(self) -> None:
        """Start or wake the loops whose assignments have changed."""
        self.switchovers.handle_state_change()
        node = self._get_participant()
        state, before = node.session.state, self._assignments
        if not before and (state is None or not state.replicas):
            return
        may_act = not node.ended and compute_permission(node).may_act
        if state is self._state and may_act == self._may_act:
            return
        self._state, self._may_act, self._assignments = state, may_act, {}
        self.outages.observe_state()
        if state is not None and may_act:
            self._assignments = {
                n: build_assignment(state, n, node.session.me.nodeid) for n in state.replicas
            }
        for name in sorted(before.keys() | self._assignments.keys()):
            if name in self._wakeups:
                old, new = before.get(name), self._assignments.get(name)
                if old != new:
                    self._wakeups[name].set()
                if old and new and _has_lost_source(old.order, new.order):
                    # The agent may be waiting for a dead source, which would delay the election.
                    self._services.get_copy_runner(name).cancel_replicate()
            elif self._assignments.get(name) is not None:
                self._wakeups[name] = asyncio.Event()
                self._services.tasks.create_task(self._follow_assignments(name))

    async def _follow_assignments(self, name: ServiceName) -> None:
        wakeup, pause_s = self._wakeups[name], URGENT_POLL_S
        while (assignment := self._assignments.get(name)) is not None:
            wakeup.clear()
            await self.outages.wait_for_clients(name, assignment.order)
            runner = self._services.get_copy_runner(name)
            if (report := await runner.replicate(assignment.order, wakeup.is_set)) is not None:
                self._submit_report(name, assignment, report)
                if is_report_final(assignment.order, report):
                    pause_s = max(pause_s, FINAL_POLL_S)
            if not wakeup.is_set():
                timer = self._loop.call_later(pause_s if assignment.is_urgent else POLL_S, wakeup.set)
                await wakeup.wait()
                timer.cancel()
            is_same = assignment == self._assignments.get(name)
            pause_s = min(pause_s * BACKOFF, POLL_S) if is_same else URGENT_POLL_S
        del self._wakeups[name]

    def _read_clock(self) -> Onset:
        session, now_s = self._get_participant().session, self._loop.time()
        if (state := session.state) is None:
            return Onset(now_s, 0)
        return Onset(
            now_s, state.wall_s + (cluster_now_ms(session, int(now_s * 1000)) - state.now_ms) // 1000
        )

    def _track_conditions(
        self, name: ServiceName, assignment: Assignment, report: ReplicaReport
    ) -> ReplicaReport:
        if self._generations.get(name) != assignment.generation:  # a restarted copy has new grace periods
            self._generations[name], self._onsets[name], self._catch_ups[name] = (
                assignment.generation,
                {},
                CatchUp(),
            )
        state, now = self._get_participant().session.state, self._read_clock()
        replicas = state.replicas.get(name) if state else None
        backlog = measure_backlog(replicas, assignment.order, report) if replicas else None
        progress = self._catch_ups[name] = track_catch_up(self._catch_ups[name], report, backlog, now.local_s)
        lagging = find_lagging_condition(progress, report, now.local_s)
        lagging = lagging or find_rejoining_condition(assignment.order, report)
        report, self._onsets[name] = track_conditions(report, self._onsets[name], now, lagging)
        return complete_reseed_commands(report, name, assignment.order.node)

    def _submit_report(self, name: ServiceName, assignment: Assignment, report: ReplicaReport) -> None:
        order, now_s = assignment.order, self._loop.time()
        report = self._track_conditions(name, assignment, report)
        fact = ReplicaReported(service=name, key=assignment.key, report=report)
        before = self._missing_since.pop(name, {})
        if report.state is ReplicaState.PRIMARY:
            linked = {order.node, *(link.node for link in report.links)}
            keys = [(order.term, node) for node in order.nodes if node not in linked]
            since = self._missing_since[name] = {key: before.get(key, now_s) for key in keys}
            fact = replace(
                fact, lost=tuple(n for (_, n), at_s in since.items() if now_s - at_s >= STANDBY_TIMEOUT_S)
            )
        if fact != self._get_participant().replica_reports.get(name):
            self._services.dispatch(fact)


def _has_lost_source(old: ReplicaOrder, new: ReplicaOrder) -> bool:
    return old.source not in {"", new.source} or old.upstream not in (None, new.upstream)
