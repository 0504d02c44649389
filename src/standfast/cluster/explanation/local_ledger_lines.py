"""Builds event log (ledger) lines for local events that the replicated log reports late or not at all."""

from collections.abc import Iterable

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.participant_events import Event, InventoryCompleted, StallEnded
from standfast.cluster.replication.replica import Identity, Session
from standfast.conf.corosync.timers import DetectionDelay
from standfast.ids import BootId, ServiceName
from standfast.services.state.record import ServiceState
from standfast.services.state.sorted_records import find_changed_records
from standfast.services.work.reconcile import Phase
from standfast.wire.health import AgentFailure
from standfast.wire.ledger import (
    DAEMON_STARTED,
    DAEMONLESS,
    FAILED_ALONE,
    MISSED,
    STARTED_ALONE,
    STOPPED_ALONE,
    WOKE,
    LedgerLine,
)

OVERDUE_MS = 200  # a node loss that reaches the log this late gets a local line too
HEARTBEAT_INTERVAL_MS = 1000  # the interval at which a daemon writes its heartbeat record
# A power failure can lose the heartbeats of this period, because the disk is not woken more often.
HEARTBEATS_LOST_MS = 29_000
OTHER_IDENTITIES_MAX = 4  # how many other node identities are remembered for one machine
LATE_REPORT_MS = 100  # a service event that reaches the log this late is dated by its own node
_NO_DELAY = DetectionDelay(0, 0)
_SERVING = frozenset({Phase.RUNNING, Phase.CHANGING, Phase.REPAIRING, Phase.MIGRATING})


class HeartbeatRecord(Struct, frozen=True, kw_only=True):
    """The last heartbeat record that a daemon wrote.

    `node` is the daemon's identity, or "" if unknown. `others` holds the last records of daemons that ran on this
    machine under other identities.
    """

    boot_id: BootId
    at_ms: int  # Unix time
    ended: bool = False  # a clean exit: the record does not show when the machine went down
    node: str = ""
    others: tuple[HeartbeatRecord, ...] = ()


def create_heartbeat_record(me: Identity, last: HeartbeatRecord | None) -> HeartbeatRecord:
    """Return a starting daemon's heartbeat record, without a timestamp. `last` is the record found on disk."""
    earlier = () if last is None else (replace(last, others=()), *last.others)
    others = tuple(
        heartbeat
        for heartbeat in earlier
        if heartbeat.node not in ("", _format_identity(me.name, me.cluster))
    )
    return HeartbeatRecord(
        boot_id=me.boot_id,
        at_ms=0,
        node=_format_identity(me.name, me.cluster),
        others=others[:OTHER_IDENTITIES_MAX],
    )


def build_daemon_started_line(me: Identity, last: HeartbeatRecord | None, now_ms: int) -> LedgerLine:
    """Return the line for a daemon's start, with the downtime derived from the last heartbeat record.

    A daemon that ran under another node name or for another cluster does not count: it did not manage this node's
    services.
    """
    line = _build_line(DAEMON_STARTED, me.name, f"incarnation {me.incarnation}")
    heartbeats = () if last is None else (last, *last.others)
    heartbeat = next(
        (
            heartbeat
            for heartbeat in heartbeats
            if heartbeat.node in ("", _format_identity(me.name, me.cluster))
        ),
        None,
    )
    if heartbeat is None or heartbeat.at_ms >= now_ms:
        return line
    line = replace(line, took_ms=now_ms - heartbeat.at_ms)
    is_reboot_logged = any(
        record.boot_id == me.boot_id and record.node.startswith(_format_identity(me.name, ""))
        for record in heartbeats
    )
    # A daemon of another cluster may already have logged the reboot.
    if heartbeat.ended or heartbeat.boot_id == me.boot_id or is_reboot_logged:
        return line
    last_ms = min(heartbeat.at_ms + HEARTBEAT_INTERVAL_MS + HEARTBEATS_LOST_MS, now_ms)
    return replace(line, silent_ms=now_ms - last_ms, unsure_ms=last_ms - heartbeat.at_ms)


def _format_identity(node: str, cluster: str) -> str:
    return f"{node} of {cluster}"  # stored in heartbeat records


def build_local_lines(
    before: Participant, event: Event, after: Participant, late: DetectionDelay
) -> tuple[LedgerLine, ...]:
    """Return this node's local lines for an event. `late` is the time needed to detect a dead node.

    The caller fills in each line's id, node and time.
    """
    lines: list[LedgerLine] = []
    if isinstance(event, StallEnded):
        text = f"it stalled for {event.ms} ms"
        lines.append(_build_line(WOKE, after.session.me.name, text, DetectionDelay(event.ms, 0)))
    if before.session is not after.session:
        lines.extend(
            _build_line(MISSED, name, "", late)
            for name in _list_newly_unreachable(before.session, after.session)
        )
    if (
        before.own_work.services is not after.own_work.services
        and not (allowed := compute_permission(after)).may_act
    ):
        found = event.running if isinstance(event, InventoryCompleted) else ()  # left by an earlier daemon
        for work in find_changed_records(before.own_work.services, after.own_work.services):
            phase = before.own_work.get_service(work.name).phase
            if (
                allowed.must_stop
                and work.phase is Phase.STOPPING
                and (work.name in found or phase in _SERVING)
            ):
                lines.append(_build_line(STOPPED_ALONE, work.name, allowed.must_stop))
            elif phase is Phase.STARTING and work.phase is Phase.RUNNING:
                lines.append(_build_line(STARTED_ALONE, work.name, "the other nodes cannot be notified yet"))
    return tuple(lines)


def extract_agent_message(failure: AgentFailure | None) -> str:
    """Return `LedgerLine.detail` for a failed agent call: its message, or "" if that would hide a timeout or a signal."""
    return failure.agent_message if failure is not None and failure.result.startswith("returned ") else ""


class AbsentHostTracker:
    """Tracks when hosts became unreachable, because the replicated log dates a loss too late if it was stalled."""

    def __init__(self) -> None:
        self._since_ms: dict[str, int] = {}
        self._daemonless: frozenset[str] = frozenset()  # hosts that had no daemon when they were lost

    def track_view(self, before: Session, after: Session, now_ms: int) -> None:
        """Update the unreachable hosts if the view has changed."""
        old, new, state = before.view, after.view, after.state
        if old is None or new is None or state is None or new is old:
            return
        here = {state.name_of(nodeid) for nodeid in new.hosts}
        gone = {state.name_of(nodeid) for nodeid in old.hosts} - here
        daemons = {state.name_of(nodeid) for nodeid in old.members}
        self._daemonless = (self._daemonless - here) | (gone - daemons)
        still = {name: at_ms for name, at_ms in self._since_ms.items() if name not in here}
        self._since_ms = {**dict.fromkeys(gone, now_ms), **still}

    def add_absence_time(self, line: LedgerLine, now_ms: int) -> LedgerLine:
        """Add the time since the host became unreachable to a MISSED line. Return other lines unchanged."""
        if line.event != MISSED:
            return line
        text = DAEMONLESS if line.subject in self._daemonless else ""
        silent_ms = line.silent_ms + now_ms - self._since_ms.get(line.subject, now_ms)
        return replace(line, text=text, silent_ms=silent_ms)

    def list_backdated_host_losses(
        self, lines: Iterable[LedgerLine], now_ms: int, late: DetectionDelay
    ) -> tuple[LedgerLine, ...]:
        """Return a local MISSED line for each `member.lost` line whose host this node lost contact with earlier."""
        return tuple(
            self.add_absence_time(_build_line(MISSED, line.subject, "", late), now_ms)
            for line in lines
            if line.event == "member.lost" and now_ms - self._since_ms.get(line.subject, now_ms) >= OVERDUE_MS
        )


class _LocalEvent(Struct, frozen=True):
    """A local service start, or a `failure` that occurred up to `undetected_ms` before `at_ms`."""

    at_ms: int
    failure: str = ""
    undetected_ms: int = 0
    detail: str = ""  # as in `LedgerLine`


class UnreplicatedEventTracker:
    """Tracks local service events that are not in the replicated log yet, because of a node loss or a partition."""

    def __init__(self) -> None:
        self._pending_events: dict[ServiceName, _LocalEvent] = {}

    def collect_delayed_lines(
        self, before: Participant, after: Participant, now_ms: int
    ) -> tuple[LedgerLine, ...]:
        """Process one step, and return lines for local starts and failures that reach the other nodes late or never."""
        old, new = before.own_work.services, after.own_work.services
        lines: list[LedgerLine] = []
        for name, news in list(self._pending_events.items()):
            is_late = now_ms - news.at_ms >= LATE_REPORT_MS
            is_serving = after.own_work.get_service(name).phase in _SERVING
            if is_serving and not is_late and not _is_replicated(after.session, name, news):
                continue
            del self._pending_events[name]
            if is_late:
                event = FAILED_ALONE if news.failure else STARTED_ALONE
                late = DetectionDelay(now_ms - news.at_ms, news.undetected_ms)
                line = _build_line(event, name, news.failure or "the other nodes were notified later", late)
                lines.append(replace(line, detail=news.detail))
        for work in find_changed_records(old, new) if old is not new else ():
            earlier = before.own_work.get_service(work.name)
            if work.phase is Phase.RUNNING and earlier.phase is Phase.STARTING:
                self._pending_events[work.name] = _LocalEvent(now_ms)
            elif work.failure and not earlier.failure:
                call = work.agent_failure
                detail = extract_agent_message(call) if call and call.text == work.failure else ""
                self._pending_events[work.name] = _LocalEvent(now_ms, work.failure, work.unseen_ms, detail)
        return tuple(lines)


def _is_replicated(session: Session, name: ServiceName, event: _LocalEvent) -> bool:
    """Return True if the replicated state reflects a local start or failure."""
    record = None if session.state is None else session.state.service(name)
    runs = record is not None and record.state is ServiceState.STARTED and record.owner == session.me.nodeid
    return runs is not bool(event.failure)


def _list_newly_unreachable(before: Session, after: Session) -> list[str]:
    """Return the members that became unreachable in this step, if this node is without quorum."""
    state, view = after.state, after.view
    if state is None or view is None or after.quorate is not False:
        return []
    there = {member.nodeid for member in state.members}
    if before.quorate is False and before.view is not None:
        there &= set(before.view.hosts)
    return [state.name_of(nodeid) for nodeid in sorted(there.difference(view.hosts))]


def _build_line(event: str, subject: str, text: str, late: DetectionDelay = _NO_DELAY) -> LedgerLine:
    return LedgerLine(
        id="",
        at_ms=0,
        event=event,
        subject=subject,
        text=text,
        silent_ms=late.ms,
        unsure_ms=late.unsure_ms,
        has_fields=True,
    )
