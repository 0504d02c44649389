"""Folds the repeated failures of a service or daemon into one event, so that a crash loop does not displace other events."""

from collections import Counter
from collections.abc import Iterator, Sequence

from standfast.ledger.service_state import FAILURE_EVENTS, STATES
from standfast.wire.ledger import (
    DAEMON_STARTED,
    FAILED_ALONE,
    FOLDED,
    PART_DOWN,
    PARTS_RUN,
    CauseKind,
    LedgerLine,
    encode_line,
    merge_log_lines,
    read_lines,
)

REPEATS_MIN = 10  # in one file; fewer are kept in full
RESTART_GAP_MS_MAX = 600_000  # a longer pause ends the crash loop of a daemon
_RECOVERIES = ("service.started", PARTS_RUN)
_CYCLE_EVENTS = STATES | {PART_DOWN, PARTS_RUN}
_AUDIT_PREFIXES = ("operator.", "fence.", "config.", "replication.", "service.", FOLDED)


def fold_repeated_failures(data: bytes) -> bytes:
    """Return an event log file in which the middle of each crash loop is one FOLDED line. Other lines keep their bytes.

    A service that restarts with a failing one, because it depends on it, is folded too.
    """
    if sum(data.count(f'"{event}"'.encode()) for event in (*FAILURE_EVENTS, DAEMON_STARTED)) < REPEATS_MIN:
        return data
    parsed = [(text, read_lines(text)) for text in data.split(b"\n") if text]
    dropped: set[str] = set()
    summaries = []
    merged = merge_log_lines(line for _, lines in parsed for line in lines)
    for repeats in _select_daemon_restarts(merged):
        dropped.update(line.id for line in repeats)
        summaries.append(encode_line(_summarize_repeats(repeats)))
    for run in _split_runs([line for line in merged if line.id not in dropped]):
        if repeats := _select_repeats(run):
            dropped.update(line.id for line in repeats)
            summaries.append(encode_line(_summarize_repeats(repeats)))
    kept = (text + b"\n" for text, lines in parsed if not lines or lines[0].id not in dropped)
    return b"".join((*kept, *summaries)) if summaries else data


def _select_daemon_restarts(lines: Sequence[LedgerLine]) -> Iterator[Sequence[LedgerLine]]:
    """Yield the lines about a node from the middle of each crash loop of its daemon."""
    runs: dict[str, list[list[LedgerLine]]] = {}
    for line in lines:
        own = runs.setdefault(line.subject, [[]])
        is_audited = line.event.startswith((*_AUDIT_PREFIXES, "member.lost", "member.left"))
        if is_audited or (own[-1] and line.at_ms - own[-1][-1].at_ms > RESTART_GAP_MS_MAX):
            own.append([])
        if not is_audited:
            own[-1].append(line)
    for run in (run for own in runs.values() for run in own):
        starts = [n for n, line in enumerate(run) if line.event == DAEMON_STARTED]
        if len(starts) >= REPEATS_MIN:
            yield run[starts[1] : starts[-1]]


def _split_runs(lines: Sequence[LedgerLine]) -> Iterator[list[LedgerLine]]:
    """Yield each subject's lines between two audit events or changes of membership, which belong to no run."""
    runs: dict[str, list[LedgerLine]] = {}
    for line in lines:
        is_requested = line.cause is not None and line.cause.kind in (CauseKind.REQUEST, CauseKind.CONFIG)
        if line.event.startswith(("member.", "quorum.", "maintenance.", DAEMON_STARTED)):
            yield from runs.values()
            runs = {}
        elif is_requested or (line.event.startswith(_AUDIT_PREFIXES) and line.event not in STATES):
            yield runs.pop(line.subject, [])
        else:
            runs.setdefault(line.subject, []).append(line)
    yield from runs.values()


def _select_repeats(run: Sequence[LedgerLine]) -> Sequence[LedgerLine]:
    """Return the lines between the first and the last full cycle of a run, or none if it has too few cycles.

    The service has the same state and node before and after them, so the remaining lines are a consistent history.
    If it ever recovers, that state is running, so that the folded time does not count as one long outage.
    """
    states = Counter((line.event, line.node) for line in run if line.event in _CYCLE_EVENTS)
    recoveries = Counter({key: count for key, count in states.items() if key[0] in _RECOVERIES})
    for boundary, count in (*recoveries.most_common(1), *states.most_common(1)):
        if count >= REPEATS_MIN:
            ends = [n + 1 for n, line in enumerate(run) if (line.event, line.node) == boundary]
            repeats = run[ends[1] : ends[-2]]
            if boundary in recoveries or not any(line.event in _RECOVERIES for line in repeats):
                return repeats
    return ()


def _summarize_repeats(repeats: Sequence[LedgerLine]) -> LedgerLine:
    first, last = repeats[0], repeats[-1]
    # A failure whose report was delayed also has a local line.
    failures = sum(line.event in FAILURE_EVENTS and line.event != FAILED_ALONE for line in repeats)
    starts = sum(line.event in ("service.starting", PARTS_RUN, DAEMON_STARTED) for line in repeats)
    what = f"failed {failures}" if failures else f"was restarted {starts}"
    who = "its daemon" if first.event == DAEMON_STARTED else "it"
    return LedgerLine(
        id=f"folded-{first.id}",
        at_ms=first.at_ms,
        event=FOLDED,
        subject=first.subject,
        text=f"{who} {what} more times; the details were removed from the full event log",
        took_ms=last.at_ms - first.at_ms,
        told_by=last.node or "-",  # any value marks a line without a position in the replicated log
        has_fields=True,
    )
