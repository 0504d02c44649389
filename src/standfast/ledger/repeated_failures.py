"""Folds the repeated failures of a service into one event, so that a crash loop does not displace other events."""

from collections import Counter
from collections.abc import Iterator, Sequence

from standfast.ledger.service_state import FAILURE_EVENTS, STATES
from standfast.wire.ledger import (
    DAEMON_STARTED,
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
_RECOVERIES = ("service.started", PARTS_RUN)
_CYCLE_EVENTS = STATES | {PART_DOWN, PARTS_RUN}
_AUDIT_PREFIXES = ("operator.", "fence.", "config.", "replication.", "service.", FOLDED)


def fold_repeated_failures(data: bytes) -> bytes:
    """Return an event log file in which the middle of each crash loop is one FOLDED line. Other lines keep their bytes.

    A service that restarts with a failing one, because it depends on it, is folded too.
    """
    if sum(data.count(f'"{event}"'.encode()) for event in FAILURE_EVENTS) < REPEATS_MIN:
        return data
    parsed = [(text, read_lines(text)) for text in data.split(b"\n") if text]
    dropped: set[str] = set()
    summaries = []
    for run in _split_runs(merge_log_lines(line for _, lines in parsed for line in lines)):
        if repeats := _select_repeats(run):
            dropped.update(line.id for line in repeats)
            summaries.append(encode_line(_summarize_repeats(repeats)))
    kept = (text + b"\n" for text, lines in parsed if not lines or lines[0].id not in dropped)
    return b"".join((*kept, *summaries)) if summaries else data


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
    failures = sum(line.event in FAILURE_EVENTS for line in repeats)
    starts = sum(line.event in ("service.starting", PARTS_RUN) for line in repeats)
    what = f"failed {failures}" if failures else f"was restarted {starts}"
    return LedgerLine(
        id=f"folded-{first.id}",
        at_ms=first.at_ms,
        event=FOLDED,
        subject=first.subject,
        text=f"it {what} more times; the details were removed from the full event log",
        took_ms=last.at_ms - first.at_ms,
        told_by=last.node or "-",  # any value marks a line without a position in the replicated log
        has_fields=True,
    )
