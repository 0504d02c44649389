"""Finds the periods in which nodes were not active members, and the services left unmonitored meanwhile."""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from operator import attrgetter, itemgetter

from msgspec import Struct
from msgspec.structs import replace

from standfast.ledger.causes import REACTION_MS, find_full_stop_request, trace_causes
from standfast.ledger.fencing_timeline import find_last_alive_ms
from standfast.ledger.freezes import find_maintenance_periods
from standfast.ledger.frozen_texts import is_departure_request
from standfast.ledger.last_alive import LastAliveIndex, ServiceEndTime
from standfast.ledger.line_fields import get_expelling_service, get_reason, is_fencing_due
from standfast.ledger.sentences import describe_root_cause
from standfast.ledger.service_state import UP, Interruption
from standfast.ledger.split_brain import exclude_discarded_events
from standfast.wire.health import REBOOT_S_MAX
from standfast.wire.ledger import (
    DAEMON_STARTED,
    INTERNAL_ERROR,
    MISSED,
    NODE_REMOVED,
    ORDERLY_EXITS,
    STANDBY_EVENTS,
    WOKE,
    CauseKind,
    LedgerLine,
    RequestKind,
)
from standfast.wire.reasons import EXPULSIONS, ReasonCode

UNWATCHED_MS = 10_000  # a shorter absence fits between two status checks
ALIVE_MS_MIN = 1500  # a sign of life this long after a node's last contact is no error of the estimate


class Absence(Struct, frozen=True, kw_only=True):
    """A period in which a node was not an active member. `until_ms` is None if it has not returned.

    `unwatched` lists the services that it ran before and that are not known to have run throughout.
    """

    node: str
    from_ms: int
    until_ms: int | None
    why: str
    unwatched: tuple[str, ...] = ()
    unsure_ms: int = 0  # the absence may have begun up to this much earlier
    is_planned: bool = False  # an orderly stop, a requested restart of the daemon, or a fencing drill
    is_removed: bool = False  # it ends with the removal of the node from cluster.conf
    failed_service: str = ""  # the service whose failure got the node expelled
    request: str = ""  # the ID of the request that stopped or fenced it
    is_unresponsive: bool = False  # the other nodes know no more than that it stopped answering
    isolated_ms: int = 0  # for how long before `from_ms` it was unresponsive, but ran on by its own records
    is_daemon_only: bool = False  # its daemon exited without a recorded reason, and the machine ran on
    stalled_ms: int = 0  # it was unresponsive, and has reported a stall of this length
    is_overdue: bool = False  # it left cleanly, but stayed away long enough to raise an alert


def find_absences(
    lines: Sequence[LedgerLine], since_ms: int, until_ms: int, told: Iterable[Interruption]
) -> tuple[Absence, ...]:
    """Return the absences that had not ended by `since_ms`, in order. `told` lists all outages in the range."""
    signs = LastAliveIndex(lines)
    found: list[Absence] = []
    away: dict[str, tuple[int, LedgerLine]] = {}  # by node: the start of its absence and its first event
    exited_ms: dict[str, int] = {}
    online_ms: dict[str, int] = defaultdict(int)
    uncertainty_ms: dict[tuple[str, int], int] = {}  # by node and start of the absence
    for line in lines:
        node = line.subject
        if line.event in (
            "corosync.gone",
            "daemon.ended",
        ):  # without corosync, a daemon only stops its services
            exited_ms.setdefault(node, line.at_ms)
        elif line.event == "member.online":
            exited_ms.pop(node, None)
            online_ms[node] = line.at_ms
        if node in away and line.event in ("member.lost", "member.away"):
            from_ms, first = away[node]
            # the other nodes' report is more precise
            if first.event == DAEMON_STARTED and not first.unsure_ms:
                away[node] = from_ms, line
        elif node in away and line.event == "member.online":
            from_ms, first = away.pop(node)
            if line.at_ms >= since_ms:
                found.append(_build_absence(first, from_ms, line.at_ms, lines))
        elif node in away and line.event == NODE_REMOVED:
            from_ms, first = away.pop(node)
            if line.at_ms >= since_ms:
                found.append(replace(_build_absence(first, from_ms, line.at_ms, lines), is_removed=True))
        elif node in away:
            from_ms, first = away[node]
            # A machine that is back before its loss is recorded was off before its daemon was missed.
            is_reboot = first.event == "member.away" and line.event == DAEMON_STARTED and line.unsure_ms
            if (
                is_reboot
                and (end := _estimate_loss_time(line, lines, signs, online_ms[node])).at_ms < from_ms
            ):
                away[node] = end.at_ms, first
                uncertainty_ms[node, end.at_ms] = end.unsure_ms
        elif line.event == "member.lost" or (line.event == DAEMON_STARTED and line.unsure_ms):
            # If all nodes were down, only the node's own daemon reports the power loss.
            end = _estimate_loss_time(line, lines, signs, online_ms[node])
            away[node] = min(end.at_ms, line.at_ms), line
            uncertainty_ms[node, away[node][0]] = end.unsure_ms
        elif line.event in ("member.left", "member.away"):
            # If the node took quorum with it, the others record that only when they have quorum again.
            away[node] = exited_ms.get(node, line.at_ms), line
        elif line.event == DAEMON_STARTED and line.took_ms:
            away[node] = min(line.at_ms - line.took_ms, exited_ms.get(node, line.at_ms)), line
    found.extend(_build_absence(line, from_ms, None, lines) for from_ms, line in away.values())
    found = [
        replace(
            absence,
            unsure_ms=uncertainty_ms.get((absence.node, absence.from_ms), 0),
            is_overdue=_is_overdue(absence, lines, until_ms),
        )
        for absence in found
    ]
    return tuple(_add_unmonitored_services(sorted(found, key=attrgetter("from_ms")), lines, told, until_ms))


def _is_overdue(absence: Absence, lines: Sequence[LedgerLine], end_ms: int) -> bool:
    """Return True if a planned absence outlasted a reboot, and no standby, maintenance or full stop explains that."""
    due_ms = absence.from_ms + REBOOT_S_MAX * 1000
    if not absence.is_planned or absence.is_removed or (absence.until_ms or end_ms) <= due_ms:
        return False
    earlier = lines[: bisect_right(lines, due_ms, key=attrgetter("at_ms"))]
    standby = [
        line.event for line in earlier if line.event in STANDBY_EVENTS and line.subject == absence.node
    ]
    return not (
        standby[-1:] == ["node.drained"]
        or any(period.until_ms is None for period in find_maintenance_periods(earlier))
        or find_full_stop_request(lines, absence.from_ms)
        or find_full_stop_request(lines, due_ms)
    )


def exclude_removed_nodes(
    lines: Sequence[LedgerLine], nodes: Collection[str], since_ms: int
) -> list[LedgerLine]:
    """Drop the membership events of nodes that were removed before `since_ms`, so they do not count as absent.

    Earlier releases do not record a removal, so it is inferred from `nodes`, the current ones.
    """
    own = [line for line in lines if line.event.startswith("member.") or line.event == DAEMON_STARTED]
    present = {*nodes, *(line.subject for line in own if line.at_ms >= since_ms)}
    gone = {line.id for line in own if line.subject not in present}
    return [line for line in lines if line.id not in gone]


def exclude_refuted_losses(lines: Sequence[LedgerLine]) -> Sequence[LedgerLine]:
    """Drop what the loser of a fence race or a merge recorded about the winner, which was never absent."""
    claims: dict[str, list[str]] = {}  # by lost node: the IDs of its loss and its pending fencing
    refuted = set(_iter_abandoned_starts(lines))
    for line in lines:
        if line.event == "member.lost":
            claims.setdefault(line.subject, []).append(line.id)
        elif line.event in (DAEMON_STARTED, "member.joined", "member.online", "fence.done"):
            claims.pop(line.subject, None)
            refuted.update(claims.pop(line.node, ()) if line.event == "fence.done" else ())
        elif line.event.startswith("fence.") and line.subject in claims:
            claims[line.subject].append(line.id)
    kept = exclude_discarded_events(lines)
    return [line for line in kept if line.id not in refuted] if refuted else kept


def _iter_abandoned_starts(lines: Iterable[LedgerLine]) -> Iterator[str]:
    """Yield the IDs of the membership events of a node that started alone, and then joined a peer that had run on.

    This happens when one of two nodes boots during a partition. Its own cluster awaits the peer, and never fences it.
    """
    starts: dict[str, list[LedgerLine]] = {}  # by epoch and view; the first line names the awaited peer
    for line in lines:
        view = line.id.rsplit(".", 2)[0]
        if line.event == "member.joined":
            for own in starts.values():
                if {line.subject for line in own if line.event == "member.online"} == {line.subject}:
                    yield from (line.id for line in own)
            starts.clear()
        elif line.event in (DAEMON_STARTED, "fence.done"):
            starts = {key: own for key, own in starts.items() if own[0].subject != line.subject}
        elif line.event == "fence.awaited" or (
            view in starts and line.event.startswith(("fence.", "member."))
        ):
            starts.setdefault(view, []).append(line)


def _estimate_loss_time(
    line: LedgerLine, lines: Sequence[LedgerLine], signs: LastAliveIndex, online_ms: int
) -> ServiceEndTime:
    """Estimate when a node went offline after `online_ms`, from its loss or from its own report of a power loss."""
    if line.event == "member.lost" and get_reason(line).code in EXPULSIONS:
        return ServiceEndTime(line.at_ms, 0)
    assumed = ServiceEndTime(line.at_ms - line.silent_ms, line.unsure_ms)
    end = signs.estimate_stop_time("", line.subject, assumed)
    if end.at_ms < online_ms:  # the uncertainty reaches back to an earlier boot
        end = signs.estimate_stop_time("", line.subject, assumed, online_ms)
    alive_ms = line.at_ms - line.took_ms
    first, last = (bisect_left(lines, ms, key=attrgetter("at_ms")) for ms in (alive_ms, line.at_ms))
    for ledger_line in lines[
        first:last
    ]:  # a peer without quorum may have missed it since its last sign of life
        missed_ms = ledger_line.at_ms - ledger_line.silent_ms
        if (ledger_line.event, ledger_line.subject) == (
            MISSED,
            line.subject,
        ) and alive_ms - ALIVE_MS_MIN <= missed_ms < end.at_ms:
            return ServiceEndTime(missed_ms, max(0, missed_ms - alive_ms))
    return end


def _build_absence(
    first: LedgerLine, from_ms: int, until_ms: int | None, lines: Sequence[LedgerLine]
) -> Absence:
    chain = trace_causes(first, lines)
    why = describe_root_cause(chain).removeprefix(f"{first.subject} ")  # the node is displayed separately
    if chain[0].event == "member.lost":
        why = str(get_reason(chain[0]))
    if first.event == DAEMON_STARTED and not first.unsure_ms:
        why = "its daemon was not running"
    exits = _list_daemon_exits(first.subject, from_ms, until_ms, lines)
    if any(line.detail == INTERNAL_ERROR for line in exits):
        why = "its daemon exited with an internal error"
    is_planned = first.event == "member.lost" and get_reason(first).code is ReasonCode.FENCE_DRILL
    is_planned |= first.event == "member.left"
    if first.event == DAEMON_STARTED and not first.unsure_ms and exits and exits[0].text in ORDERLY_EXITS:
        why, is_planned = exits[0].text, True  # no quorum remained to record that it left
    if request := _find_restart_request(first, from_ms, until_ms, lines):
        why, is_planned = describe_root_cause((request,)), True
    is_unresponsive = chain[0].event == "member.lost" and get_reason(chain[0]).code is ReasonCode.UNRESPONSIVE
    silence_ms = first.at_ms - first.silent_ms
    alive_ms = find_last_alive_ms(first, lines) if is_unresponsive else None
    end = len(lines) if until_ms is None else bisect_left(lines, until_ms, key=attrgetter("at_ms"))
    during = lines[bisect_left(lines, silence_ms, key=attrgetter("at_ms")) : end]
    own = [line for line in during if line.subject == first.subject]
    # A machine that boots faster than its loss is detected looks like a daemon that restarts.
    following = next(
        (line for line in own if line.event in (DAEMON_STARTED, "member.lost") or is_fencing_due(line)), first
    )
    is_away = chain[0].event == "member.away" and not is_planned and not exits
    was_reset = is_away and following.event == DAEMON_STARTED and following.unsure_ms > 0
    full_stop = find_full_stop_request(lines, from_ms) if is_planned else ""
    return Absence(
        request=request.request if request else full_stop or _find_stop_request(first, from_ms, lines),
        is_unresponsive=is_unresponsive,
        isolated_ms=max(1, from_ms - silence_ms) if (alive_ms or 0) >= silence_ms + ALIVE_MS_MIN else 0,
        stalled_ms=max((line.silent_ms for line in own if line.event == WOKE), default=0),
        node=first.subject,
        from_ms=from_ms,
        until_ms=until_ms,
        why="lost power or was reset" if was_reset else why,
        is_daemon_only=is_away and not was_reset,
        is_planned=is_planned,
        failed_service=get_expelling_service(first),
    )


def _find_stop_request(first: LedgerLine, from_ms: int, lines: Sequence[LedgerLine]) -> str:
    """Return the ID of the request that made a node leave, or that fenced it while it was a member; "" if none did."""
    if first.cause is not None and first.cause.kind == CauseKind.REQUEST:
        return first.cause.subject
    has_left, refused = first.event == "member.left", set()
    for n in reversed(range(bisect_left(lines, first.at_ms + 1, key=attrgetter("at_ms")))):
        line = lines[n]
        if (line.event, line.subject) == ("member.online", first.subject):
            break
        if line.at_ms < from_ms - REACTION_MS and not has_left:
            break
        if line.event == "operator.refused":
            refused.add(line.request)
        elif (line.event, line.subject) == ("operator.asked", first.subject) and line.request not in refused:
            if line.operation == RequestKind.RECORD_FAILED_FENCING:
                break
            if not line.told_by and is_departure_request(line.text, has_left=has_left):
                return line.request
    return ""


def _list_daemon_exits(
    node: str, from_ms: int, until_ms: int | None, lines: Sequence[LedgerLine]
) -> list[LedgerLine]:
    """Return the exits of a node's daemon at the beginning of an absence."""
    last_ms = from_ms + REACTION_MS if until_ms is None else min(until_ms, from_ms + REACTION_MS)
    start, end = (bisect_left(lines, ms, key=attrgetter("at_ms")) for ms in (from_ms, last_ms))
    return [line for line in lines[start:end] if (line.event, line.subject) == ("daemon.ended", node)]


def _find_restart_request(
    first: LedgerLine, from_ms: int, until_ms: int | None, lines: Sequence[LedgerLine]
) -> LedgerLine | None:
    """Return the request for a restart of the daemon that began an absence, unless the node was lost after all."""
    start = bisect_left(lines, from_ms - REACTION_MS, key=attrgetter("at_ms"))
    end = len(lines) if until_ms is None else bisect_left(lines, until_ms, key=attrgetter("at_ms"))
    request = None
    for line in (line for line in lines[start:end] if line.subject == first.subject):
        is_restart = line.event == "operator.asked" and line.operation == RequestKind.RESTART_DAEMON
        if is_restart and line.at_ms <= first.at_ms:
            request = line
        elif line.event in ("member.online", "member.lost", "operator.refused") or is_fencing_due(line):
            request = None
    return request


def _add_unmonitored_services(
    absences: Iterable[Absence], lines: Sequence[LedgerLine], told: Iterable[Interruption], end_ms: int
) -> Iterator[Absence]:
    """Add the services that ran there before, unless they were interrupted for the whole time."""
    runs = index_running_events(lines)
    # By service: the start of each interruption, and the latest end of those that had begun by then.
    down: dict[str, list[tuple[int, int]]] = defaultdict(list)
    for outage in sorted(told, key=attrgetter("from_ms")):
        earlier = down[outage.service]
        earlier.append((outage.from_ms, max(outage.until_ms or end_ms, earlier[-1][1] if earlier else 0)))
    for absence in absences:
        found = set()
        for service, since_ms, last_ms in find_services_on_absent_node(absence, runs, end_ms):
            begun = bisect_right(down[service], since_ms, key=itemgetter(0))
            if not begun or down[service][begun - 1][1] < last_ms:
                found.add(service)
        yield replace(absence, unwatched=tuple(sorted(found)))


def index_running_events(lines: Iterable[LedgerLine]) -> dict[str, list[LedgerLine]]:
    """Return, by service, the lines that report it running on a node."""
    runs: dict[str, list[LedgerLine]] = {}
    for line in lines:
        if line.event in UP or line.event == "service.forgotten":  # the latter ends the last run
            runs.setdefault(line.subject, []).append(line)
    return runs


def find_services_on_absent_node(
    absence: Absence, runs: Mapping[str, Sequence[LedgerLine]], end_ms: int
) -> Iterator[tuple[str, int, int]]:
    """Yield service, start and end of each period in which the absent node was a service's last known location."""
    until_ms = absence.until_ms or end_ms
    for service, own in runs.items():
        first = max(0, bisect_left(own, absence.from_ms, key=lambda line: line.at_ms) - 1)
        for index in range(first, len(own)):
            run, after = own[index], own[index + 1] if index + 1 < len(own) else None
            since_ms = max(absence.from_ms, run.at_ms)
            if since_ms >= until_ms:
                break
            if run.node == absence.node:
                yield service, since_ms, min(until_ms, end_ms if after is None else after.at_ms)
