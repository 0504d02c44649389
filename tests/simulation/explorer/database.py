"""A replicated database without lag: the agent's side of the replication contract, and a client that writes."""

from msgspec.structs import replace
from tests.simulation.explorer.clusters import DB, PRIMARY
from tests.simulation.explorer.machine import ExploredMachine

from standfast.cluster.participant import compute_permission
from standfast.cluster.replicas.clone_view import CloneView
from standfast.cluster.replicas.orders import build_assignment, build_order
from standfast.cluster.replicas.replica_set import ReplicaReported
from standfast.wire.replica_agent import BRANCHES_MAX, Branch, ReplicaReport, ReplicaState, StandbyLink


class Database:
    def __init__(self, world) -> None:
        self._world = world
        self._last_number = 0
        self._lost: frozenset[str] = frozenset()  # the nodes that missed the last write
        self._newest_primary = ""
        self.acknowledged = 0  # the last such write; a log that has it has all earlier ones
        self.is_writable = False  # the last write was acknowledged

    def promote(self, machine: ExploredMachine) -> None:
        assert self.acknowledged in machine.log, (
            f"S6: {machine.name} is promoted without an acknowledged write"
        )
        machine.order = build_order(machine.state, CloneView(machine.state, DB), machine.nodeid)
        machine.branches += (Branch(str(self._draw_number()), len(machine.log)),)
        self._lost, self._newest_primary, machine.stalled_source = frozenset(), machine.name, ""

    def write(self) -> None:
        """Append a write on each primary, and acknowledge it if enough synchronous secondaries have received it."""
        machines = self._world.machines.values()
        self.is_writable = False
        for primary in (machine for machine in machines if PRIMARY in machine.active):
            primary.log += (self._draw_number(),)
            linked = self._stream_log(primary)
            if primary.name != self._newest_primary:
                assert not _has_enough_secondaries(primary, linked), (
                    f"S6: {primary.name} acknowledges a write that its successor lacks"
                )
                continue
            self._lost = frozenset(machine.name for machine in machines) - {primary.name, *linked}
            if _has_enough_secondaries(primary, linked):
                self.acknowledged, self.is_writable = primary.log[-1], True

    def replicate(self, machine: ExploredMachine) -> bool:
        """Apply the cluster's order to a running copy, and queue its report if new. Return True if the order is new."""
        daemon, state, before = machine.daemon, machine.state, machine.order
        if machine.copy not in machine.active or not compute_permission(daemon).may_act:
            return False
        if DB not in state.replicas or (assignment := build_assignment(state, DB, machine.nodeid)) is None:
            return False
        machine.order = assignment.order
        report = self._build_report(machine)
        lost = self._lost.difference(link.node for link in report.links) if PRIMARY in machine.active else ()
        fact = ReplicaReported(service=DB, key=assignment.key, report=report, lost=tuple(sorted(lost)))
        if fact != daemon.replica_reports.get(DB):
            machine.waiting.append(fact)
        return machine.order != before

    def _build_report(self, machine: ExploredMachine) -> ReplicaReport:
        source, order = self._find_source(machine), machine.order
        is_obeyed = machine.stalled_source in ("", order.source)
        may_rebuild = source is not None and is_obeyed and order.may_rebuild and PRIMARY in source.active
        if may_rebuild and (order.discard == machine.data_id or not _can_follow(machine, source)):
            machine.data_id, machine.log = str(self._draw_number()), source.log
        if not machine.log:
            return ReplicaReport(state=ReplicaState.EMPTY)
        is_streaming = source is not None and machine.name in self._stream_log(source)
        report = ReplicaReport(
            state=ReplicaState.STREAMING if is_streaming else ReplicaState.STANDBY,
            identity="explored",
            data_id=machine.data_id,
            history=machine.branches[-BRANCHES_MAX:],
            position=len(machine.log),
            is_detached=order.must_detach and is_obeyed,
        )
        if PRIMARY not in machine.active:
            return report
        linked = self._stream_log(machine)
        return replace(
            report,
            state=ReplicaState.PRIMARY,
            links=tuple(StandbyLink(name, 0) for name in linked),
            has_passed_barrier=_has_enough_secondaries(machine, linked),
        )

    def _find_source(self, machine: ExploredMachine) -> ExploredMachine | None:
        for source in self._world.machines.values():
            are_running = source.copy in source.active and machine.copy in machine.active
            if (
                source.name == (machine.stalled_source or machine.order.source)
                and are_running
                and self._world.are_connected(machine, source)
            ):
                return source
        return None

    def _stream_log(self, source: ExploredMachine) -> list[str]:
        """Bring the copies that follow `source` up to date, and return the names of their nodes."""
        linked = []
        for machine in self._world.machines.values():
            if self._find_source(machine) is source and _can_follow(machine, source):
                machine.log, machine.branches = source.log, source.branches
                linked.append(machine.name)
        return linked

    def _draw_number(self) -> int:
        self._last_number += 1
        return self._last_number


def _can_follow(machine: ExploredMachine, source: ExploredMachine) -> bool:
    return bool(machine.log) and machine.log[-1] in source.log


def _has_enough_secondaries(primary: ExploredMachine, linked: list[str]) -> bool:
    return sum(name in linked for name in primary.order.wait_for) >= primary.order.wait_count
