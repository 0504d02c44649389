"""Adds to the problems in `standfast status` what their incidents record: the start, and the change that led to it."""

from collections.abc import Sequence
from threading import Thread

from msgspec.structs import replace

from standfast.ledger.incident_text import describe_change
from standfast.ledger.incidents import Incident, build_incidents, find_open_outage
from standfast.ledger.report import build_report
from standfast.operations.ledger_files import read_with_initial_states
from standfast.wire.control.protocol import Status
from standfast.wire.health import Problem, ProblemKind
from standfast.wire.ledger import DAY_MS

READ_S_MAX = 1.0  # the status does not wait longer for a large event log or a stalled disk
_OUTAGES = (ProblemKind.SERVICE_STOPPED, ProblemKind.SERVICE_RECOVERING, ProblemKind.SERVICE_FAILED)


def load_incident_details(status: Status, prefix: str) -> Status:
    """Return the status with details from this node's event log, or unchanged if that cannot be read in time."""
    starts = [one.since_s or status.time_s for one in status.problems or () if _is_outage(one)]
    if not starts:
        return status
    since_ms, now_ms, results = min(starts) * 1000 - DAY_MS, (status.time_s + 1) * 1000, [status]

    def read() -> None:
        lines, gap = read_with_initial_states(prefix, since_ms, now_ms)
        if gap is None:
            results.append(
                add_incident_details(status, build_incidents(build_report(lines, since_ms, now_ms)))
            )

    reader = Thread(target=read, daemon=True)
    reader.start()
    reader.join(READ_S_MAX)
    return results[-1]


def add_incident_details(status: Status, incidents: Sequence[Incident]) -> Status:
    """Return the status with the details of the open incident in each problem of a service that is down."""
    problems = (_add_details(one, incidents, status.config_version) for one in status.problems or ())
    return replace(status, problems=tuple(problems))


def _is_outage(problem: Problem) -> bool:
    return problem.kind in _OUTAGES and not problem.planned and bool(problem.subjects)


def _add_details(problem: Problem, incidents: Sequence[Incident], active_version: int) -> Problem:
    found = find_open_outage(incidents, problem.subjects[0]) if _is_outage(problem) else None
    if found is None or found[1].is_planned:
        return problem
    change, outage = found[0].change, found[1]
    problem = replace(problem, since_s=(outage.from_ms + outage.planned_ms) // 1000)
    # A rollback does not repeat a failed stop.
    if change is None or not change.previous_version or problem.kind == ProblemKind.SERVICE_FAILED:
        return problem
    undone = "it" if change.version == active_version else "it and all later changes"
    advice = (
        f"this began with {describe_change(change)}; fix the cause, or undo {undone} with: "
        f"standfast config rollback {change.previous_version}"
    )
    return replace(problem, advice=problem.advice or advice)
