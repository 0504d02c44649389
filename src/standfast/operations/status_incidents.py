"""Adds to the problems in a status what their incidents record: the start, and the change that led to it.

`standfast status`, the console's agent and the alerts all pass the daemon's status through here.
"""

from collections.abc import Sequence
from pathlib import Path

from msgspec.structs import replace

from standfast.ledger.incident_text import describe_change
from standfast.ledger.incidents import Incident, build_incidents, find_open_outage
from standfast.ledger.report import build_report
from standfast.operations.ledger_files import read_gap_file
from standfast.operations.ledger_summary_cache import WAIT_S_MAX, LedgerSummaryCache
from standfast.wire.control.protocol import Status
from standfast.wire.health import Problem, ProblemKind
from standfast.wire.ledger import DAY_MS, LedgerLine
from standfast.wire.paths import paths_under

BACK_MS = 7 * DAY_MS  # an older change is not named
_OUTAGES = (ProblemKind.SERVICE_STOPPED, ProblemKind.SERVICE_RECOVERING, ProblemKind.SERVICE_FAILED)
_KINDS = (*_OUTAGES, ProblemKind.SERVICE_DEGRADED, ProblemKind.SERVICE_UNSTABLE)


class IncidentReader:
    """Reads this node's event log while a service has a problem, and again only when the log has changed."""

    def __init__(self, prefix: str, wait_s: float = WAIT_S_MAX) -> None:
        """A caller is blocked for at most `wait_s`, however large the log is."""
        self._directory = Path(paths_under(prefix).ledger)
        self._cache = LedgerSummaryCache(prefix, BACK_MS, self._build_incidents, wait_s)

    def add_details(self, status: Status) -> Status:
        """Return the status with details from its incidents. Those of a log that is older than a problem are not used."""
        starts = [problem.since_s for problem in status.problems or () if is_service_fault(problem)]
        if not starts:
            return status
        last_ms, incidents = self._cache.get_summary(status.time_s * 1000) or (0, [])
        return add_incident_details(status, incidents if last_ms // 1000 + 1 >= max(starts) else ())

    def _build_incidents(self, lines: Sequence[LedgerLine], since_ms: int) -> tuple[int, list[Incident]]:
        """Return the time of the last event, and the incidents. An incomplete log has none."""
        if not lines or read_gap_file(self._directory):
            return 0, []
        return lines[-1].at_ms, build_incidents(build_report(lines, since_ms, lines[-1].at_ms))


def add_incident_details(status: Status, incidents: Sequence[Incident]) -> Status:
    """Return the status with the details of its incident in each problem of a failing service."""
    problems = (
        _add_details(problem, incidents, status) if is_service_fault(problem) else problem
        for problem in status.problems or ()
    )
    return replace(status, problems=tuple(problems))


def is_service_fault(problem: Problem) -> bool:
    """Return True if a problem is of a kind to which an incident adds details."""
    return problem.kind in _KINDS and not problem.planned and bool(problem.subjects)


def _add_details(problem: Problem, incidents: Sequence[Incident], status: Status) -> Problem:
    """Return a problem with its incident's details."""
    service = problem.subjects[0]
    if problem.kind in _OUTAGES:
        found = find_open_outage(incidents, service)
        if found is None or found[1].is_planned:
            return problem
        change, outage = found[0].change, found[1]
        requested_ms = sum(share.ms for share in outage.shares[:1] if share.is_planned)
        problem = replace(problem, since_s=(outage.from_ms + requested_ms) // 1000)
    elif problem.kind == ProblemKind.SERVICE_UNSTABLE:
        change = next(
            (incident.change for incident in reversed(incidents) if incident.origin == service), None
        )
    else:
        periods = (
            period for incident in incidents if service in incident.services for period in incident.partial
        )
        starts = (period.from_ms // 1000 for period in periods if period.until_ms is None)
        return replace(problem, since_s=next(starts, 0))
    # A rollback does not repeat a failed stop.
    if change is None or not change.previous_version or problem.kind == ProblemKind.SERVICE_FAILED:
        return problem
    step = f"undo it (standfast config rollback {change.previous_version}), or"
    if change.version != status.config_version:  # a rollback would also undo the later changes
        step = f"review it (standfast config diff {change.previous_version} {change.version}), then"
    advice = f"this began with {describe_change(change)}; {step} fix the cause and clean up"
    return replace(problem, advice=problem.advice or advice)
