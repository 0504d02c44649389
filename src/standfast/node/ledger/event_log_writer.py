"""Writes this node's event log from changes of the replicated state and from local observations."""

import time
from collections.abc import Callable, Sequence
from functools import lru_cache
from itertools import islice

from msgspec.structs import replace

from standfast.cluster.explanation import ledger_lines, local_ledger_lines
from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import EntryDelivered, Event
from standfast.cluster.replication.replica import Identity, Session
from standfast.cluster.state import ClusterState
from standfast.conf.corosync.timers import DetectionDelay, compute_view_delay
from standfast.conf.edit.change_text import describe_differences
from standfast.conf.edit.diff import diff_outlines
from standfast.conf.syntax.parse import read_outline
from standfast.decoding import collapse_to_line
from standfast.node.agreed_timers import get_effective_config
from standfast.node.files.ledger import EventLogFiles
from standfast.wire.ledger import DAEMON_STARTED, WOKE, LedgerLine

LINKS_LOST = "links.lost"
NO_DETECTION_DELAY = DetectionDelay(
    0, 0
)  # engines other than corosync detect a closed connection immediately
TEXT_CHARS_MAX = 1000  # limit on an event's text; truncated text ends with "…"


def now_ms() -> int:
    """Return the Unix time in milliseconds."""
    return time.time_ns() // 1_000_000


class EventLogWriter:
    """Writes the event log for one incarnation of the daemon."""

    def __init__(
        self,
        ledger: EventLogFiles,
        me: Identity,
        *,
        has_corosync: bool,
        last_liveness: local_ledger_lines.HeartbeatRecord | None,
        share: Callable[[LedgerLine], None],
    ) -> None:
        """`last_liveness` is the previous daemon's last heartbeat record. `share` receives each locally observed line."""
        self._ledger = ledger
        self._nodename = me.name
        self._incarnation = me.incarnation
        self._has_corosync = has_corosync
        self._me = me
        self._last_liveness = last_liveness
        self._share = share
        self._count = 0
        self._absent = local_ledger_lines.AbsentHostTracker()
        self._unreplicated = local_ledger_lines.UnreplicatedEventTracker()
        self._lateness: tuple[str, int, DetectionDelay] | None = None  # for this document and protocol

    def _get_detection_delay(self, session: Session) -> DetectionDelay:
        state = session.state
        if state is None:
            return compute_view_delay(session.config)
        if self._lateness is None or self._lateness[:2] != (state.document, state.protocol):
            self._lateness = (
                state.document,
                state.protocol,
                compute_view_delay(get_effective_config(state)),
            )
        return self._lateness[2]

    def record_step(self, before: Participant, event: Event, after: Participant) -> None:
        """Record the event log lines that result from one step of the state machine."""
        late = self._get_detection_delay(after.session) if self._has_corosync else NO_DETECTION_DELAY
        self._absent.track_view(before.session, after.session, now_ms())
        for line in self._unreplicated.collect_delayed_lines(before, after, now_ms()):
            self.record_local_event(line)
        for line in local_ledger_lines.build_local_lines(before, event, after, late):
            self.record_local_event(self._absent.add_absence_time(line, now_ms()))
        old, new = before.session.state, after.session.state
        if new is None or old is new or not isinstance(event, EntryDelivered):
            return
        if old is None:
            lines = ledger_lines.build_initial_lines(new, now_ms())
        else:
            lines = ledger_lines.build_ledger_lines(
                ledger_lines.AppliedEntry(old, new, event.sender, event.entry), now_ms(), late
            )
        if lines:
            self._ledger.add(_add_config_changes(lines, old, new))
            for line in self._absent.list_backdated_host_losses(lines, now_ms(), late):
                self.record_local_event(line)

    def record_history_entry(
        self, event: str, subject: str, text: str, unsure_ms: int = 0, detail: str = ""
    ) -> None:
        """Copy a history entry to the event log, unless it was already recorded from a state machine step."""
        if ledger_lines.is_replicated_event(event) or event == WOKE:
            return
        if event == DAEMON_STARTED:
            self.record_local_event(
                local_ledger_lines.build_daemon_started_line(self._me, self._last_liveness, now_ms())
            )
            return
        text = collapse_to_line(text, TEXT_CHARS_MAX)
        self.record_local_event(
            LedgerLine(
                id="",
                at_ms=0,
                event=event,
                subject=subject,
                text=text,
                unsure_ms=unsure_ms,
                detail=collapse_to_line(detail, TEXT_CHARS_MAX),
            )
        )

    def record_local_event(self, line: LedgerLine) -> None:
        """Record a locally observed event and pass it on for sharing."""
        self._count += 1
        line = replace(
            line,
            id=f"{self._incarnation}.{self._count}",
            at_ms=now_ms(),
            node=self._nodename,
            told_by=self._nodename,
            has_fields=True,
        )
        self._ledger.add((line,))
        self._share(line)


def _add_config_changes(
    lines: Sequence[LedgerLine], old: ClusterState | None, new: ClusterState
) -> Sequence[LedgerLine]:
    """Add a redacted change summary to config.activated lines, because an absent node receives only the latest version."""
    if old is None or old.document == new.document:
        return lines
    text, detail = summarize_config_changes(old.document, new.document)
    return [
        replace(line, words=text, detail=detail) if text and line.event == "config.activated" else line
        for line in lines
    ]


@lru_cache(maxsize=1)  # filled in advance by a thread, because large files are slow to compare
def summarize_config_changes(old: str, new: str) -> tuple[str, str]:
    """Summarize the differences between two cluster.conf texts by path and in plain words; "" if one cannot be parsed."""
    before, after = read_outline(old), read_outline(new)
    if before is None or after is None:
        return "", ""
    first = list(islice(diff_outlines(before, after), TEXT_CHARS_MAX))  # more than can fit in the text
    text = "; ".join(difference.line for difference in first) or "only the version changed"
    detail = "; ".join(describe_differences(first))
    return collapse_to_line(text, TEXT_CHARS_MAX), collapse_to_line(detail, TEXT_CHARS_MAX)


def describe_lost_members(before: Session, after: Session) -> str:
    """Describe the members lost since the previous view and the nodes still reachable; "" if none was lost."""
    old, new, known = before.view, after.view, before.state
    if old is None or new is None or known is None:
        return ""
    me = after.me.nodeid
    missed = [known.name_of(n) for n in old.hosts if n not in new.hosts and known.member(n)]
    heard = [known.name_of(n) for n in new.hosts if n != me]
    if not missed:
        return ""
    return (
        f"it lost contact with {' and '.join(missed)}, and reaches {' and '.join(heard) or 'no other node'}"
    )
