"""Follows a service with requires="quorum" through a split-brain of two nodes.

Each node starts the services of the other, so the merged event log describes two instances of one service. The
service is down only while neither serves. The outage analysis keeps one state per service, so it is shown one
instance at a time: the events of the other are withheld until the first one ends.

When the split ends, the state of one side is discarded. Its events still show what has served, but no longer where
anything runs or which node is absent.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from operator import attrgetter

from msgspec import Struct
from msgspec.structs import replace

from standfast.ledger.last_alive import is_successful_fencing
from standfast.ledger.line_fields import get_reason
from standfast.ledger.log_continuity import (
    find_mutual_losses,
    find_one_sided_losses,
    get_founding_view,
    is_founding_event,
)
from standfast.ledger.service_state import DOWN
from standfast.wire import ledger
from standfast.wire.ledger import LedgerLine
from standfast.wire.reasons import OWNER_LOST, ReasonCode

_NEVER_MS = 2**63
_RUNNING = frozenset({"service.started", ledger.STARTED_ALONE, ledger.PARTS_RUN})
_NOT_RUNNING = DOWN | {
    "service.starting",
    ledger.STOPPED_ALONE,
    ledger.FAILED_ALONE,
    ledger.PARTS_STOP,
    ledger.PART_DOWN,
}


class ServingInstance(Struct, frozen=True):
    """The instance that serves from now on. `start` is the event of its start, dated to the present."""

    start: LedgerLine


class Overlap(Struct, frozen=True, kw_only=True):
    """A period in which two nodes ran one service. `until_ms` is None if neither is known to have stopped it."""

    service: str
    nodes: tuple[str, ...]  # in the order of their starts
    from_ms: int
    until_ms: int | None


class _Split(Struct, frozen=True):
    """A period in which both `nodes` ran on their own. It ends with the last sign of life of `loser`."""

    from_ms: int
    until_ms: int
    nodes: tuple[str, ...]
    loser: str
    discarded_view: int  # that of the loser's replicated log
    founder: str  # the node that began the split by forming a new cluster, if any
    stalls: Sequence[LedgerLine]
    spared: frozenset[str]  # the services that the loser has kept running through the merge


def exclude_discarded_events(lines: Sequence[LedgerLine]) -> Sequence[LedgerLine]:
    """Drop the replicated events that the loser of a split has recorded, since the cluster continued without them."""
    ended = {split.discarded_view: split for split in _find_splits(lines) if split.until_ms != _NEVER_MS}
    if not ended:
        return lines
    return [
        line
        for line in lines
        if not (
            (split := ended.get(get_founding_view(line))) and split.from_ms <= line.at_ms <= split.until_ms
        )
    ]


def find_overlaps(lines: Sequence[LedgerLine]) -> list[Overlap]:
    """Return the periods in which both sides of a split ran a service, in order."""
    overlaps = (event for event in _track_instances(lines) if isinstance(event, Overlap))
    return sorted(overlaps, key=attrgetter("from_ms", "service"))


def follow_serving_instances(lines: Sequence[LedgerLine]) -> Iterator[LedgerLine | ServingInstance]:
    """Yield the events in order, without those of an instance that is redundant because another one serves."""
    return (event for event in _track_instances(lines) if not isinstance(event, Overlap))


def _track_instances(lines: Sequence[LedgerLine]) -> Iterator[LedgerLine | ServingInstance | Overlap]:
    splits = _find_splits(lines)
    if not splits:
        yield from lines
        return
    splits.reverse()
    running: dict[str, dict[str, LedgerLine]] = {}  # by service and node: the start of each instance
    contested: dict[str, _ContestedService] = {}
    for line in lines:
        while splits and line.at_ms > splits[-1].until_ms:
            splits.pop()
            for service in contested.values():
                yield from service.end_split()
            contested.clear()
        split = splits[-1] if splits and line.at_ms >= splits[-1].from_ms else None
        if line.event not in _RUNNING and line.event not in _NOT_RUNNING:
            yield line
            if line.event == ledger.WOKE:
                for service in contested.values():
                    yield from service.resume(line.at_ms)
            elif _has_lost_instances(line, split):
                for starts in running.values():
                    starts.pop(line.subject, None)
            continue
        starts = running.setdefault(line.subject, {})
        if split and line.subject not in contested and _is_contest(line, split, starts):
            contested[line.subject] = _ContestedService(split, starts)
        if line.subject in contested:
            yield from contested[line.subject].apply_event(line)
            continue
        yield line
        starts.clear()
        if line.event in _RUNNING:
            starts[line.node] = line
    for service in contested.values():
        yield from service.report_overlap(None)


def _has_lost_instances(line: LedgerLine, split: _Split | None) -> bool:
    """Return True if earlier starts on the event's node no longer count: it has rebooted, or reports them again."""
    if line.event == ledger.DAEMON_STARTED:
        return line.unsure_ms > 0
    return line.event == "member.online" and split is not None and line.subject == split.founder


def _is_contest(line: LedgerLine, split: _Split, starts: dict[str, LedgerLine]) -> bool:
    """Return True if one side of a split acts on a service that the other side manages."""
    return _is_release(line, split) or any(node != line.node and node in split.nodes for node in starts)


class _ContestedService:
    """The instances of a service that both sides of a split manage."""

    def __init__(self, split: _Split, starts: dict[str, LedgerLine]) -> None:
        self._split = split
        self._starts = starts  # by node, of the instances that run
        self._followed: str | None = None  # the node whose instance the outage analysis takes as serving
        self._withheld: list[LedgerLine] = []  # the other side's events since it last ran the service

    def apply_event(self, line: LedgerLine) -> Iterator[LedgerLine | ServingInstance | Overlap]:
        """Yield what an event of either instance means for the service."""
        if line.event in _RUNNING:
            self._starts[line.node] = line
        elif line.node in self._starts and not _is_release(line, self._split):
            # A release does not count, because the other side cannot know whether the instance has ended.
            yield from self.report_overlap(line.at_ms)
            del self._starts[line.node]
        serving = self._find_serving_node(line.at_ms)
        if serving is None or (serving == line.node and line.event in _RUNNING):
            self._followed = serving
            self._withheld.clear()
            yield line
            return
        if serving != self._followed:
            yield self._follow(serving, line.at_ms)
        if line.event in _RUNNING:
            self._withheld.clear()
        else:
            self._withheld.append(line)

    def resume(self, at_ms: int) -> Iterator[ServingInstance]:
        """End an outage if the node that has resumed from a stall still has its instance."""
        if self._followed is None and (serving := self._find_serving_node(at_ms)):
            yield self._follow(serving, at_ms)

    def report_overlap(self, until_ms: int | None) -> Iterator[Overlap]:
        """Yield the period up to `until_ms` in which both instances have run, if they do."""
        if len(self._starts) > 1:
            latest = max(self._starts.values(), key=attrgetter("at_ms"))
            yield Overlap(
                service=latest.subject, nodes=tuple(self._starts), from_ms=latest.at_ms, until_ms=until_ms
            )

    def end_split(self) -> Iterator[LedgerLine | ServingInstance | Overlap]:
        """Continue with the state of the service on the side that remains."""
        at_ms = self._split.until_ms
        yield from self.report_overlap(at_ms)
        last = self._starts.pop(self._split.loser, None)
        if self._followed != self._split.loser or (last and last.subject in self._split.spared):
            return
        winner = next(iter(self._starts), None)
        if winner is None:
            yield from (replace(line, at_ms=at_ms) for line in self._withheld)
        else:
            yield self._follow(winner, at_ms)

    def _find_serving_node(self, at_ms: int) -> str | None:
        """Return a node that runs the service and is not stalled, preferably the one that is being followed."""
        stalled = {
            woke.subject for woke in self._split.stalls if woke.at_ms - woke.silent_ms <= at_ms < woke.at_ms
        }
        serving = [node for node in self._starts if node not in stalled]
        return self._followed if self._followed in serving else next(iter(serving), None)

    def _follow(self, node: str, at_ms: int) -> ServingInstance:
        self._followed = node
        self._withheld.clear()
        return ServingInstance(replace(self._starts[node], at_ms=at_ms))


def _is_release(line: LedgerLine, split: _Split) -> bool:
    """Return True if one side of a split declares a service stopped because it has lost the other."""
    return line.event in DOWN and line.node in split.nodes and get_reason(line) == OWNER_LOST


def _find_splits(lines: Sequence[LedgerLine]) -> list[_Split]:
    """Return the splits in order: a node lost another that went on, or formed a cluster while the other had one."""
    splits = []
    for first, second in (*find_mutual_losses(lines), *find_one_sided_losses(lines)):
        views = {get_founding_view(first): second.subject, get_founding_view(second): first.subject}
        splits.append(_measure_split(lines, first.at_ms, views))
    view = former_view = 0
    awaited: LedgerLine | None = None
    for line in lines:
        if (line_view := get_founding_view(line)) not in (0, view):
            view, former_view = line_view, view
        if line.event == "fence.awaited" and is_founding_event(line):
            awaited = line
        elif awaited and line.event == "member.online" and view == get_founding_view(awaited):
            if former_view and line.subject != awaited.subject:
                views = {former_view: awaited.subject, view: line.subject}
                splits.append(_measure_split(lines, awaited.at_ms, views, founder=line.subject))
            awaited = None
    return sorted((split for split in splits if split.until_ms > split.from_ms), key=attrgetter("from_ms"))


def _measure_split(
    lines: Sequence[LedgerLine], from_ms: int, views: dict[int, str], founder: str = ""
) -> _Split:
    """Return the split that begins at `from_ms`. `views` maps the replicated log of each side to its node.

    A node that a `founder` did not find may simply be off, so it counts only up to its last sign of life.
    """
    nodes = tuple(views.values())
    alive_ms = dict.fromkeys(nodes, from_ms)
    ended: set[str] = set()
    stalls: list[LedgerLine] = []
    for position in range(bisect_left(lines, from_ms, key=attrgetter("at_ms")), len(lines)):
        line = lines[position]
        is_third_node = line.event.startswith("member.") and line.subject not in nodes
        if is_third_node or (ended and is_founding_event(line)):
            break
        author = line.told_by or views.get(get_founding_view(line), "")
        if line.event == "member.joined":
            author = next(node for node in nodes if node != line.subject)
        if line.subject in nodes and line.subject not in ended and _ends_split(line):
            ended.add(line.subject)
            heartbeat_ms = _find_last_heartbeat_ms(lines, position)
            alive_ms[line.subject] = max(alive_ms[line.subject], heartbeat_ms)
        if author in nodes and author not in ended:
            alive_ms[author] = line.at_ms
        if line.event == ledger.WOKE:
            stalls.append(line)
        if min(nodes, key=alive_ms.__getitem__) in ended:
            break
    else:
        alive_ms |= {node: _NEVER_MS for node in nodes if node not in ended and founder in ("", node)}
    loser = min(nodes, key=alive_ms.__getitem__)
    discarded_view = next(view for view, node in views.items() if node == loser)
    spared = _list_spared_services(lines, loser, alive_ms[loser])
    return _Split(from_ms, alive_ms[loser], nodes, loser, discarded_view, founder, stalls, spared)


def _list_spared_services(lines: Sequence[LedgerLine], loser: str, until_ms: int) -> frozenset[str]:
    """Return the services whose first event after a split is their adoption by the loser's next daemon."""
    first: dict[str, LedgerLine] = {}
    rejoined_ms = _NEVER_MS
    for position in range(bisect_right(lines, until_ms, key=attrgetter("at_ms")), len(lines)):
        line = lines[position]
        is_reboot = (line.event, line.subject) == (ledger.DAEMON_STARTED, loser) and line.unsure_ms > 0
        if is_reboot or line.at_ms > rejoined_ms:
            break
        if (line.event, line.subject) == ("member.online", loser):
            rejoined_ms = line.at_ms
        elif line.event in _RUNNING or line.event in _NOT_RUNNING:
            first.setdefault(line.subject, line)
    return frozenset(
        service
        for service, line in first.items()
        if (line.event, line.node) == ("service.started", loser)
        and get_reason(line).code is ReasonCode.FOUND_RUNNING
    )


def _ends_split(line: LedgerLine) -> bool:
    """Return True if the daemon that the event's subject ran during the split is gone."""
    return line.event in (ledger.DAEMON_STARTED, "member.joined") or is_successful_fencing(line)


def _find_last_heartbeat_ms(lines: Sequence[LedgerLine], position: int) -> int:
    """Return the last heartbeat of the daemon whose end the event at `position` reports, or 0 if it is unknown.

    The node's next daemon records that heartbeat when it starts.
    """
    end = lines[position]
    for line in (lines[later] for later in range(position, len(lines))):
        if line.subject != end.subject:
            continue
        if line.event == ledger.DAEMON_STARTED:
            absent_ms = line.silent_ms + line.unsure_ms if line.unsure_ms else line.took_ms
            return min(line.at_ms - absent_ms, end.at_ms) if absent_ms else 0
        if line.event == "member.joined":
            break
    return 0
