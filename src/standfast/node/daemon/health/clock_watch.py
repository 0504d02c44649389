"""Compares this node's wall clock with those of the other members.

A node asks after a membership change, after a step of its own clock, and otherwise rarely, so an idle cluster stays
quiet. An answer was given between the question and its delivery, so a delay never looks like a difference.
"""

import time
from collections.abc import Callable, Mapping

from standfast.cluster.entry import Entry
from standfast.cluster.explanation.status_warnings import format_rough_duration
from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import EntryDelivered, Event
from standfast.cluster.replication.query_entries import ClockReported, ClockRequested
from standfast.cluster.state import MemberStatus
from standfast.node.ledger.clock_difference import compute_proven_offset_ms
from standfast.node.stall_detection import read_boottime_ms
from standfast.wire.health import WarningFields

OFFSET_MS_MAX = 60_000
STEP_MS_MIN = 5000
INTERVAL_MS = 3_600_000
RETRY_MS = 10_000  # the interval while any clock differs


class ClockWatch:
    """Asks the other members for their time, and answers their questions."""

    def __init__(self, send: Callable[[Entry], object]) -> None:
        self.warning: WarningFields | None = None
        self._send = send
        self._view_id = 0  # of the last question
        self._asked_ms = 0  # on the boot clock
        self._boot_wall_ms = 0  # the wall clock minus the boot clock, at that time
        self._offsets: dict[str, int] = {}  # how far this clock is at least ahead of each node's

    def compare_if_due(self, node: Participant) -> None:
        """Ask for the members' time if a comparison is due."""
        view, now_ms = node.session.view, read_boottime_ms()
        if view is None or len(view.members) == 1:
            self.warning = None
            return
        if _awaits_daemon(node):
            return
        boot_wall_ms = time.time_ns() // 1_000_000 - now_ms
        differs = self.warning or any(abs(offset) > OFFSET_MS_MAX for offset in self._offsets.values())
        if (
            view.view_id != self._view_id
            or abs(boot_wall_ms - self._boot_wall_ms) >= STEP_MS_MIN
            or now_ms - self._asked_ms >= (RETRY_MS if differs else INTERVAL_MS)
        ):
            self._view_id, self._asked_ms, self._boot_wall_ms = view.view_id, now_ms, boot_wall_ms
            self._offsets = {}
            self._send(ClockRequested(nodeid=node.session.me.nodeid, sent_ms=now_ms))

    def handle_event(self, event: Event, node: Participant) -> None:
        """Act on a question or an answer that the log has delivered."""
        if not isinstance(event, EntryDelivered):
            return
        entry, me, view = event.entry, node.session.me, node.session.view
        if isinstance(entry, ClockRequested) and entry.nodeid != me.nodeid:
            self._send(ClockReported(request=entry, name=me.name, wall_ms=time.time_ns() // 1_000_000))
        elif isinstance(entry, ClockReported) and entry.request == ClockRequested(
            nodeid=me.nodeid, sent_ms=self._asked_ms
        ):
            theirs_ms = entry.wall_ms - self._boot_wall_ms
            self._offsets[entry.name] = compute_proven_offset_ms(
                self._asked_ms - theirs_ms, read_boottime_ms() - theirs_ms
            )
            if view is not None and len(self._offsets) == len(view.members) - 1:
                self.warning = assess_clock(self._offsets)


def assess_clock(offsets_ms: Mapping[str, int]) -> WarningFields | None:
    """Return a warning unless a majority, including this node, agrees with its clock. A positive offset is ahead."""
    differing = sorted(name for name, offset_ms in offsets_ms.items() if abs(offset_ms) > OFFSET_MS_MAX)
    if 2 * len(differing) <= len(offsets_ms):
        return None
    offset_ms = offsets_ms[differing[0]]
    amount = format_rough_duration(round(abs(offset_ms) / 1000))
    return WarningFields(
        f"its clock is {amount} {'ahead of' if offset_ms > 0 else 'behind'} that of {differing[0]}",
        "synchronize the clocks of all nodes with NTP",
    )


def _awaits_daemon(node: Participant) -> bool:
    """Return True while a daemon restarts or joins. It could not answer yet."""
    state = node.session.state
    return state is None or any(member.status is not MemberStatus.ONLINE for member in state.members)
