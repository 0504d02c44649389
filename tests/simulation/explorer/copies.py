"""The copiers of web's directory, under the real orders and reports, and a client that adds a file after each step."""

from tests.simulation.explorer.clusters import DIRECTORY, WEB
from tests.simulation.explorer.machine import ExploredMachine

from standfast.cluster.directories.ownership import get_directories
from standfast.cluster.directories.records import DirectoriesReported
from standfast.cluster.directories.reports import Progress, build_order, build_report
from standfast.cluster.participant import compute_permission
from standfast.conf.directories import MAX_LAG_S
from standfast.wire.directories import CopyPhase, CopyStatus, DirectoryOrder, LinkStatus

SLACK_MS = 30_000  # time passes in jumps, between which the owner cannot report


class Copy:
    """One node's files, which are the times of their writes, and what its daemon and copier remember."""

    def __init__(self, files: frozenset[int] | None) -> None:
        self.files = files  # None: it has no identity
        self.has_contents = bool(files)
        self.is_cut = False  # its copier reaches no other
        self.is_full = False  # it refuses every pass, and the owner knows that
        self.restart(None, CopyPhase.IDLE)

    def restart(self, incarnation, phase: CopyPhase) -> None:
        self.incarnation, self.phase = incarnation, phase
        self.order, self.progress = DirectoryOrder(path=DIRECTORY), Progress()
        self.term = self.changed_ms = self.stopped_ms = 0
        self.synced_ms: dict[str, int] = {}


class Copies:
    def __init__(self, world) -> None:
        self._world = world
        self.of = {machine.name: Copy(None) for machine in world.machines.values()}
        self.of["node2"].has_contents = True
        self.acknowledged: frozenset[int] = frozenset()  # the files of the last node that served
        self.is_handed_over = False  # that node has stopped under the cluster's control
        self.has_split = False  # two nodes have served at once, so neither has the newest data
        self.probes_address = (
            False  # a split leaves the clients' network whole, so a start waits for the address
        )

    def write(self) -> None:
        serving = [
            copy for machine, copy in self._list_copies() if WEB in machine.trees and machine.is_powered
        ]
        self.has_split |= len(serving) > 1
        for copy in serving:
            copy.files |= {self._world.now_ms}
            copy.changed_ms, self.acknowledged = self._world.now_ms, copy.files

    def claim(self, machine: ExploredMachine) -> bool:
        """Begin or continue a start. Return True once the cluster has granted it."""
        copy = self.of[machine.name]
        others = (other for other, _ in self._list_copies() if other is not machine and other.is_powered)
        if self.probes_address and any(WEB in other.trees for other in others):
            return False
        if copy.phase is not CopyPhase.CLAIMING:
            copy.phase, copy.stopped_ms, copy.order = CopyPhase.CLAIMING, 0, DirectoryOrder(path=DIRECTORY)
        return copy.order.may_serve

    def start(self, machine: ExploredMachine) -> None:
        copy = self.of[machine.name]
        assert self.acknowledged or copy.has_contents, f"D1: {machine.name} starts from an empty directory"
        copy.phase, copy.files = CopyPhase.SERVING, copy.files or frozenset({0})
        self.has_split |= any(WEB in other.trees for other, _ in self._list_copies() if other is not machine)
        if (missing := self.acknowledged - copy.files) and not self.has_split:
            assert not self.is_handed_over, f"D1: {machine.name} lacks files after a planned stop"
            lag_ms = max(self.acknowledged) - min(missing)
            assert lag_ms <= MAX_LAG_S * 1000 + SLACK_MS, f"D1: {machine.name} serves old data"
        self.acknowledged, self.is_handed_over = copy.files, False

    def stop(self, machine: ExploredMachine) -> None:
        copy = self.of[machine.name]
        is_source = copy.order.source == machine.name and compute_permission(machine.daemon).may_act
        # Across a cut link, a stop cannot be told from a power loss.
        self.is_handed_over = is_source and not (self.probes_address and self._world.network.sides)
        copy.phase = CopyPhase.STOPPED if is_source else CopyPhase.IDLE
        if is_source:
            copy.stopped_ms = copy.changed_ms = self._world.now_ms
            copy.synced_ms = {node: min(ms, copy.stopped_ms - 1) for node, ms in copy.synced_ms.items()}
        self.poll(machine)

    def poll(self, machine: ExploredMachine) -> bool:
        """Follow the order, and queue the report if it is new. Return True if the order is."""
        copy, daemon, state, now_ms = self.of[machine.name], machine.daemon, machine.state, self._world.now_ms
        if copy.incarnation != (incarnation := (machine.boots, daemon.session.me.incarnation)):
            copy.restart(incarnation, CopyPhase.SERVING if WEB in machine.trees else CopyPhase.IDLE)
        if copy.phase is CopyPhase.CLAIMING and not machine.blocked:
            copy.phase = CopyPhase.IDLE
        before, copy.order = copy.order, DirectoryOrder(path=DIRECTORY)
        if state is None or DIRECTORY not in state.directories:
            return False
        term = before.term if before.source == machine.name and copy.files is not None else 0
        if term != copy.term:
            copy.term, copy.synced_ms, copy.changed_ms = term, {}, now_ms
        for other, target in self._list_copies() if term else ():
            if other.name in before.peers and self._may_receive(machine, other, term):
                target.files, target.stopped_ms, copy.synced_ms[other.name] = copy.files, 0, now_ms
        status = CopyStatus(
            path=DIRECTORY,
            phase=copy.phase,
            is_intact=copy.files is not None,
            size=int(copy.has_contents),
            term=term,
            links=tuple(
                LinkStatus(node=node, synced_ms=ms, problem="refused" * self.of[node].is_full)
                for node, ms in sorted(copy.synced_ms.items())
            ),
            changed_ms=copy.changed_ms,
            stopped_ms=copy.stopped_ms,
        )
        directory = get_directories(state.config)[DIRECTORY]
        report, copy.progress = build_report(
            state,
            directory,
            machine.name,
            status,
            copy.progress,
            now_ms=now_ms,
            may_act=compute_permission(daemon).may_act,
        )
        if (report,) != daemon.own_work.directories:
            machine.waiting.append(DirectoriesReported((report,)))
        if compute_permission(daemon).may_act:
            copy.order = build_order(state, directory, machine.name, report)
        return copy.order != before

    def summarize(self) -> list:
        now_ms, limit_ms = self._world.now_ms, 2 * MAX_LAG_S * 1000
        return [self.is_handed_over, self.has_split, self.probes_address] + [
            (
                copy.is_cut,
                copy.progress.is_cut_off,
                copy.phase,
                min(limit_ms, now_ms - min(self.acknowledged - (copy.files or set()), default=now_ms))
                // 20_000,
                machine.state
                and [
                    (k.is_verified, k.record and k.record.followers)
                    for k in machine.state.directories.values()
                ],
                [
                    record.permanent.partition(",")[2]
                    for record in machine.disk_store
                    if record.kind == "directory"
                ],
            )
            for machine, copy in self._list_copies()
        ]

    def _may_receive(self, source: ExploredMachine, machine: ExploredMachine, term: int) -> bool:
        copy = self.of[machine.name]
        is_idle = machine.daemon and copy.phase in (CopyPhase.IDLE, CopyPhase.STOPPED)
        is_linked = self._world.are_connected(source, machine) and not (
            copy.is_cut or copy.is_full or self.of[source.name].is_cut
        )
        return bool(is_idle and is_linked and (copy.order.source, copy.order.term) == (source.name, term))

    def _list_copies(self) -> list[tuple[ExploredMachine, Copy]]:
        return [(machine, self.of[machine.name]) for machine in self._world.machines.values()]
