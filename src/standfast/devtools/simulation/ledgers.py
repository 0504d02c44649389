"""The event logs that the nodes of a simulated cluster would write."""

from collections.abc import Iterable, Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.explanation.ledger_lines import (
    AppliedEntry,
    build_initial_lines,
    build_ledger_lines,
    is_replicated_event,
)
from standfast.cluster.explanation.local_ledger_lines import (
    HEARTBEAT_INTERVAL_MS,
    AbsentHostTracker,
    HeartbeatRecord,
    UnreplicatedEventTracker,
    build_daemon_started_line,
    build_local_lines,
    create_heartbeat_record,
)
from standfast.cluster.participant import Participant
from standfast.cluster.participant_effects import Effect, LogEvent
from standfast.cluster.participant_events import EntryDelivered, Event
from standfast.cluster.replication.replica import Identity
from standfast.conf.corosync.timers import DetectionDelay, compute_view_delay
from standfast.devtools.simulation.chronicle import (
    DaemonDown,
    DaemonLeft,
    MachineResumed,
    MachineSuspended,
    Step,
)
from standfast.ids import NodeId
from standfast.ledger.migration import migrate_line
from standfast.wire.ledger import WOKE, LedgerLine, merge_log_lines

LATE = DetectionDelay(ms=1000, unsure_ms=100)  # the simulated engine's token timeout plus its detection delay


class _Incarnation(Struct, frozen=True):
    """A daemon incarnation and the position in the chronicle at which it started."""

    me: Identity
    begun: int
    sign: HeartbeatRecord
    absent: AbsentHostTracker
    news: UnreplicatedEventTracker


class SimulatedEventLogs:
    """One event log per node, retained for the whole run."""

    def __init__(self, chronicle: Sequence[Step]) -> None:
        self.is_kept = False  # it costs a third of a run
        self.lines: dict[NodeId, list[LedgerLine]] = {}
        self._chronicle = chronicle  # shows how long each daemon was alive
        self._lives: dict[NodeId, _Incarnation] = {}
        self._count = 0

    def merged_log(self) -> list[LedgerLine]:
        """The merged event log of all nodes."""
        return merge_log_lines(line for lines in self.lines.values() for line in lines)

    def log_event_results(
        self, before: Participant, event: Event, after: Participant, effects: Iterable[Effect], now_ms: int
    ) -> None:
        """Log the results of an event that a daemon processed."""
        me = after.session.me
        life = self._lives.get(me.nodeid)
        if life is None or life.me.incarnation != me.incarnation:
            self._begin_incarnation(me, now_ms)
        absent = self._lives[me.nodeid].absent
        absent.track_view(before.session, after.session, now_ms)
        old, new = before.session.state, after.session.state
        late = compute_view_delay(after.session.config, LATE)
        if isinstance(event, EntryDelivered) and new is not None and new is not old:
            if old is None:
                lines = build_initial_lines(new, now_ms)
            else:
                lines = build_ledger_lines(AppliedEntry(old, new, event.sender, event.entry), now_ms, late)
            self.lines.setdefault(me.nodeid, []).extend(lines)
            self._share_observation(me, absent.list_backdated_host_losses(lines, now_ms, late), now_ms)
        self._share_observation(
            me, self._lives[me.nodeid].news.collect_delayed_lines(before, after, now_ms), now_ms
        )
        own = build_local_lines(before, event, after, late)
        self._share_observation(me, (absent.add_absence_time(line, now_ms) for line in own), now_ms)
        notes = (note for note in effects if isinstance(note, LogEvent))
        self._share_observation(
            me,
            (
                LedgerLine(id="", at_ms=0, event=note.event, subject=note.subject, text=note.text)
                for note in notes
                if not is_replicated_event(note.event) and note.event != WOKE
            ),
            now_ms,
        )

    def add(self, me: Identity, line: LedgerLine, now_ms: int) -> None:
        """Record what a daemon's service code writes into its history."""
        if self.is_kept and not is_replicated_event(line.event):
            self._share_observation(me, (line,), now_ms)

    def _begin_incarnation(self, me: Identity, now_ms: int) -> None:
        last = self._lives.get(me.nodeid)
        sign = None if last is None else self._find_last_liveness_record(last)
        begun = len(self._chronicle)
        self._lives[me.nodeid] = _Incarnation(
            me, begun, create_heartbeat_record(me, sign), AbsentHostTracker(), UnreplicatedEventTracker()
        )
        self._share_observation(me, (build_daemon_started_line(me, sign, now_ms),), now_ms)

    def _find_last_liveness_record(self, life: _Incarnation) -> HeartbeatRecord | None:
        """Return the last record of a daemon that has exited; a daemon on a frozen machine writes none.

        Return None for a foreign machine, whose daemons are not in the chronicle.
        """
        me = life.me
        frozen_ms: int | None = None
        for step in self._chronicle[life.begun :]:
            match step:
                case MachineSuspended(nodeid=me.nodeid):
                    frozen_ms = step.at_ms
                case MachineResumed(nodeid=me.nodeid):
                    frozen_ms = None
                case DaemonLeft(nodeid=me.nodeid):
                    return replace(life.sign, at_ms=step.at_ms, ended=True)
                case DaemonDown(nodeid=me.nodeid):
                    end_ms = step.at_ms if frozen_ms is None else frozen_ms
                    return replace(life.sign, at_ms=end_ms - end_ms % HEARTBEAT_INTERVAL_MS)
                case _:
                    pass
        return None

    def _share_observation(self, me: Identity, lines: Iterable[LedgerLine], now_ms: int) -> None:
        """Log a local observation and share it with the other nodes."""
        for line in lines:
            self._count += 1
            told = replace(line, id=f"{me.incarnation}.{self._count}", at_ms=now_ms, node=me.name)
            self.lines.setdefault(me.nodeid, []).append(migrate_line(replace(told, told_by=me.name)))
