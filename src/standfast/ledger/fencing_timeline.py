"""Reconstructs one fencing: node reachability, each attempt with the device's output, and the timing."""

from bisect import bisect_right
from collections.abc import Sequence
from itertools import takewhile

from msgspec import Struct
from msgspec.structs import replace

from standfast.ledger.line_fields import (
    is_fencing_due,
    is_missing_fence_method,
)
from standfast.ledger.sentences import describe_event
from standfast.wire.ledger import DAEMON_STARTED, EXEMPT, FOUND_OFF, PROBED, WOKE, LedgerLine

BEFORE_MS = 60_000  # observations up to this long before the loss belong to it
AFTER_MS = 2_000  # events this close to the loss are simultaneous with it
PHASE_MS_MIN = 100  # shorter phases are omitted

_OBSERVATION_EVENTS = frozenset(
    {
        "links.lost",
        "quorum.lost",
        "node.gives-way",
        "engine.notice",
        "corosync.gone",
        WOKE,
        "daemon.ended",
        PROBED,
        FOUND_OFF,
    }
)


class NodeObservation(Struct, frozen=True):
    """An observation that one node made locally."""

    at_ms: int
    node: str
    text: str


class Attempt(Struct, frozen=True, kw_only=True):
    """One fencing attempt. `ended_ms` is None while it is running. `words` is the device's output."""

    at_ms: int
    by: str
    ended_ms: int | None = None
    is_done: bool = False
    words: str = ""


class FencingPhase(Struct, frozen=True):
    """One phase of a fencing and its duration."""

    ms: int
    text: str


class FencingTimeline(Struct, frozen=True, kw_only=True):
    """The timeline of one fencing. `heard` has each node's observations; `silent` lists nodes with none in this log.

    `alive_ms` is a time at which the victim was still running although unreachable, or None without such evidence.
    """

    node: str
    lost_ms: int
    alive_ms: int | None
    ended_ms: int | None
    heard: tuple[NodeObservation, ...]
    silent: tuple[str, ...]
    attempts: tuple[Attempt, ...]
    stretches: tuple[FencingPhase, ...]


def find_last_fencing(
    lines: Sequence[LedgerLine], node: str, nodes: Sequence[str], now_ms: int, at_ms: int | None = None
) -> FencingTimeline | None:
    """Return the node's last fencing that had begun by `at_ms` (None for now), or None if none is recorded."""
    last = len(lines) if at_ms is None else bisect_right(lines, at_ms, key=lambda line: line.at_ms)
    first = next((n for n in range(last - 1, -1, -1) if _is_fencing_start(lines, n, node)), None)
    if first is None:
        return None
    victim = lines[first]
    of_it = [line for line in lines[first:] if line.subject == node and line.event.startswith("fence.")]
    end = next((line for line in of_it if line.event == "fence.done"), None)
    until_ms = now_ms if end is None else end.at_ms
    loss = next(
        (line for line in reversed(lines[: first + 1]) if _matches_event(line, "member.lost", node)), victim
    )
    loss = loss if victim.at_ms - loss.at_ms < AFTER_MS else victim
    near = _select_incident_lines(lines, first, loss, until_ms)
    heard = _list_observations(near, node)
    attempts = _list_attempts(of_it)
    end_ms = None if end is None else end.at_ms
    is_probed = any(_matches_event(line, FOUND_OFF, node) for line in near)
    phases = [_build_detection_phase(loss, near, is_probed=is_probed)]
    pending = takewhile(lambda line: line is not end, of_it)
    if not attempts and any(map(is_missing_fence_method, pending)):
        phases.append(FencingPhase(until_ms - loss.at_ms, "waiting for an operator (no fence method)"))
    else:
        phases += _list_phases(loss, attempts, end, now_ms)
    return FencingTimeline(
        node=node,
        lost_ms=loss.at_ms,
        alive_ms=find_last_alive_ms(loss, lines),
        ended_ms=end_ms,
        heard=heard,
        silent=tuple(name for name in nodes if name not in {said.node for said in heard}),
        attempts=attempts,
        stretches=tuple(phase for phase in phases if phase.ms >= PHASE_MS_MIN),
    )


def _select_incident_lines(
    lines: Sequence[LedgerLine], first: int, loss: LedgerLine, until_ms: int
) -> list[LedgerLine]:
    """Return the lines around the loss of a node, whose fencing begins at index `first`."""
    node = lines[first].subject
    well = ("member.online", "quorum.regained")  # earlier events belong to another incident
    came = next(
        (line.at_ms for line in reversed(lines[:first]) if line.subject == node and line.event in well), 0
    )
    rejoined = {
        line.subject: line.at_ms
        for line in lines[:first]
        if line.event == "member.online" and line.at_ms < loss.at_ms
    }
    return [
        line
        for line in lines
        if max(came, rejoined.get(line.told_by, 0), loss.at_ms - BEFORE_MS)
        <= line.at_ms
        <= until_ms + AFTER_MS
        and (abs(line.at_ms - loss.at_ms) < AFTER_MS or not _concerns_another_loss(line, node, lines))
    ]


def _is_fencing_start(lines: Sequence[LedgerLine], at: int, node: str) -> bool:
    """Return True if the event makes the node a victim. One that was merely offline, or late at startup, is not."""
    is_exempt = (lines[at].subject, lines[at].outcome) == (node, EXEMPT)
    if not is_exempt and not _matches_event(lines[at], "fence.awaited", node):
        return _matches_event(lines[at], "fence.victim", node)
    later = (line for line in lines[at + 1 :] if line.subject == node and line.event.startswith("fence."))
    return any(map(is_fencing_due, takewhile(lambda line: line.event != "fence.done", later)))


def _matches_event(line: LedgerLine, event: str, subject: str) -> bool:
    return line.event == event and line.subject == subject


def find_last_alive_ms(loss: LedgerLine, lines: Sequence[LedgerLine]) -> int | None:
    """Return the last evidence that a lost node was running after its peers' last contact with it."""
    later = (
        lines[n] for n in range(bisect_right(lines, loss.at_ms, key=lambda line: line.at_ms), len(lines))
    )
    back = next((line for line in later if _matches_event(line, DAEMON_STARTED, loss.subject)), None)
    if back is None or not back.took_ms or back.at_ms - back.took_ms <= loss.at_ms - loss.silent_ms:
        return None
    return back.at_ms - back.took_ms


def _concerns_another_loss(line: LedgerLine, node: str, lines: Sequence[LedgerLine]) -> bool:
    """Return True if an observation belongs to the loss of a different node."""
    if line.told_by == node and line.event in ("corosync.gone", "daemon.ended"):
        return False
    first, end = (
        bisect_right(lines, line.at_ms + ms, key=lambda ledger_line: ledger_line.at_ms)
        for ms in (-AFTER_MS, AFTER_MS)
    )
    return any(lines[n].event == "member.lost" and lines[n].subject != node for n in range(first, end))


def _list_observations(lines: Sequence[LedgerLine], first: str) -> tuple[NodeObservation, ...]:
    """Return each node's observations without repetitions, starting with node `first`."""
    found: list[NodeObservation] = []
    for line in sorted(lines, key=lambda line: (line.told_by != first, line.told_by, line.at_ms)):
        if line.told_by and line.event in _OBSERVATION_EVENTS:
            said = NodeObservation(line.at_ms, line.told_by, _describe_observation(line))
            if not any(said.node == other.node and line.text in other.text for other in found):
                found.append(said)
    return tuple(found)


def _build_detection_phase(loss: LedgerLine, near: Sequence[LedgerLine], *, is_probed: bool) -> FencingPhase:
    """Return the phase until the other nodes declared the node lost. A stall that passed is no part of it."""
    signs = [
        line for line in near if line.event != PROBED and (line.event != WOKE or line.subject == loss.subject)
    ]
    heard = _list_observations(signs, loss.subject)
    trouble_ms = loss.at_ms - min((said.at_ms for said in heard), default=loss.at_ms)
    if trouble_ms > loss.silent_ms + AFTER_MS and not is_probed:
        return FencingPhase(
            trouble_ms, "from the first sign of trouble until the other nodes declared it lost"
        )
    how = "the power probe found it off" if is_probed else "corosync's token and consensus timeouts"
    return FencingPhase(loss.silent_ms, f"until the failure was detected ({how})")


def _describe_observation(line: LedgerLine) -> str:
    """Return a node's observation without its leading node name, which is displayed separately."""
    observation = line.detail or line.text
    if line.event in ("quorum.lost", "daemon.woke"):
        return describe_event(replace(line, subject="", text=observation)).lstrip()
    return describe_event(line) if line.event == "daemon.ended" else observation


def _list_attempts(lines: Sequence[LedgerLine]) -> tuple[Attempt, ...]:
    found: list[Attempt] = []
    for line in lines:
        is_running, is_done = bool(found) and found[-1].ended_ms is None, line.event == "fence.done"
        if line.event == "fence.began":
            if is_running:
                found.pop()  # it was abandoned without a result
            found.append(Attempt(at_ms=line.at_ms, by=line.source))
        elif is_running and is_missing_fence_method(line):
            found.pop()  # no device was tried
        elif is_running and (is_done or line.event == "fence.failed"):
            words = line.words or ("" if is_done else line.detail)
            by = line.node or found[-1].by
            found[-1] = replace(found[-1], by=by, ended_ms=line.at_ms, is_done=is_done, words=words)
        if is_done:
            break
    return tuple(found)


def _list_phases(
    loss: LedgerLine, attempts: Sequence[Attempt], done: LedgerLine | None, now_ms: int
) -> list[FencingPhase]:
    """Split the time from the node's loss to the end of the fencing, or to now, into phases."""
    until_ms = now_ms if done is None else done.at_ms
    if not attempts and done is not None and done.outcome == "external":
        return [FencingPhase(until_ms - loss.at_ms, "until the operator's fencing was complete")]
    if not attempts:
        return [FencingPhase(until_ms - loss.at_ms, "without an attempt (post_fail_delay, or no quorum)")]
    ends = [until_ms if attempt.ended_ms is None else attempt.ended_ms for attempt in attempts]
    pauses = sum(later.at_ms - end for later, end in zip(attempts[1:], ends, strict=False))
    count = f"{len(attempts)} attempts" if len(attempts) > 1 else "the attempt"
    last = "until an operator intervened or the node rejoined" if done else "since the last attempt"
    return [
        FencingPhase(
            attempts[0].at_ms - loss.at_ms, "before the first attempt (post_fail_delay, or no quorum)"
        ),
        FencingPhase(
            sum(end - attempt.at_ms for attempt, end in zip(attempts, ends, strict=True)), f"in {count}"
        ),
        FencingPhase(pauses, "between the attempts"),
        FencingPhase(until_ms - ends[-1], last),
    ]
