"""Detects restarts and abandoned branches of the replicated log from the event log.

During a network partition, each side may record the loss of the other. Only one of these records is correct.
"""

from collections.abc import Iterable, Iterator

from msgspec import Struct

from standfast.wire.ledger import LedgerLine

FOUNDED = 2  # events up to this log index indicate a newly founded cluster


class _LogPosition(Struct, frozen=True):
    """A position in the replicated log that was started in `view`."""

    view: int
    index: int


class LogContinuityTracker:
    """Tracks the position in the replicated log while the event log is read in order."""

    def __init__(self) -> None:
        self.has_view_changed = False  # the last event belongs to a different view than the one before
        self.has_returned = False  # that log predates the restart: another partition had kept it
        self._place = _LogPosition(0, 0)
        self._kept = 0  # the last log position before the restart
        self._since_ms: dict[int, int] = {}  # for each view the time of its first line
        self._lost: dict[str, LedgerLine] = {}  # by epoch
        self._rivals: dict[str, str] = {}

    def advance_position(self, line: LedgerLine) -> bool:
        """Advance by one event. Return True if the log restarted because all daemons had been down."""
        before, self._place = self._place, _parse_log_position(line)
        self.has_view_changed = before.view != self._place.view
        self._since_ms.setdefault(self._place.view, line.at_ms)
        is_new = self._place.index <= FOUNDED and (self.has_view_changed or before.index > FOUNDED)
        self.has_returned = self.has_view_changed and not is_new and 0 < self._kept <= self._place.index
        if is_new or self.has_returned:
            self._kept = max(self._kept, before.index) if is_new else 0
        return is_new

    def is_on_abandoned_branch(self, earlier: LedgerLine) -> bool:
        """Return True if `earlier` is on a branch of the log that the cluster abandoned."""
        other, here = _parse_log_position(earlier), self._place
        if other.view == here.view or here.index <= FOUNDED:
            return False
        return other.index >= here.index or self._since_ms[here.view] < earlier.at_ms

    def record_node_loss(self, line: LedgerLine) -> None:
        """Record a node loss, and detect two nodes that each reported the other lost."""
        other = self._lost.setdefault(_get_epoch(line), line)
        if _is_mutual_loss(other, line):
            self._rivals |= {other.subject: line.subject, line.subject: other.subject}

    def pop_wrongly_lost_node(self, joined: str) -> str | None:
        """Return the node that `joined` had reported lost and that has now readmitted it, or None."""
        return self._rivals.pop(joined, None)


def find_mutual_losses(lines: Iterable[LedgerLine]) -> Iterator[tuple[LedgerLine, LedgerLine]]:
    """Yield each pair of events in which two nodes recorded each other as lost."""
    first_losses: dict[str, LedgerLine] = {}  # by epoch
    for line in lines:
        if line.event == "member.lost":
            first = first_losses.setdefault(_get_epoch(line), line)
            if _is_mutual_loss(first, line):
                yield first, line


def find_one_sided_losses(lines: Iterable[LedgerLine]) -> Iterator[tuple[LedgerLine, LedgerLine]]:
    """Yield each loss that the lost node never noticed, with the event by which that node's log continued instead.

    A node that was stalled, or cut off only briefly, goes straight to the merge. It sees only that its peer's daemon
    restarts, in the epoch in which the peer had recorded the loss.
    """
    losses: dict[str, LedgerLine] = {}  # by epoch
    for line in lines:
        if is_founding_event(line):  # a new cluster may repeat an epoch
            losses.clear()
        if line.event == "member.lost":
            losses.setdefault(_get_epoch(line), line)
        elif (
            line.event == "member.away"
            and (loss := losses.get(_get_epoch(line)))
            and _is_mutual_loss(loss, line)
        ):
            yield loss, line


def _is_mutual_loss(first: LedgerLine, second: LedgerLine) -> bool:
    """Return True if two losses of the same epoch were recorded by different partitions."""
    return first.subject != second.subject and get_founding_view(first) != get_founding_view(second)


def _get_epoch(line: LedgerLine) -> str:
    return line.id.partition(".")[0]


def get_founding_view(line: LedgerLine) -> int:
    """Return the view in which an event's replicated log was started, or 0 for a node-local event."""
    return _parse_log_position(line).view


def is_founding_event(line: LedgerLine) -> bool:
    """Return True if an event is among the first of a replicated log, so its cluster has just been formed."""
    return 0 < _parse_log_position(line).index <= FOUNDED


def is_from_new_log(line: LedgerLine, earlier: LedgerLine) -> bool:
    """Return True if `line` has a lower log position than the earlier line, so the log was restarted in between."""
    here, other = _parse_log_position(line), _parse_log_position(earlier)
    return here.view != other.view and 0 < here.index < other.index


def _parse_log_position(line: LedgerLine) -> _LogPosition:
    numbers = [int(part) for part in line.id.split(".") if part.isascii() and part.isdecimal()]
    return _LogPosition(numbers[1], numbers[2]) if len(numbers) == 4 else _LogPosition(0, 0)
