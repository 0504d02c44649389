"""Follows a new replicated clone until its standbys are in sync."""

import math
import time
from collections.abc import Sequence

from standfast.errors import StandfastError
from standfast.linux.waiting import pause
from standfast.operations.cluster.context import ClusterContext
from standfast.operations.cluster.maintenance import fetch_status
from standfast.wire.control.protocol import Status
from standfast.wire.control.replicas import CopyStatus, FailoverRisk
from standfast.wire.replica_agent import ReplicaState
from standfast.wire.replica_stalls import describe_stall, list_lagging_secondaries, measure_progress

STALL_S_MAX = 300.0  # longest wait without a change, unless a seed is running
UNREACHABLE_S_MAX = 12.0  # by then, the status shows an unreachable standby
PROBLEM_GRACE_S = 10.0  # a secondary cannot log in until the new primary has created the replication role
_BAR_WIDTH = 20


def fetch_service_status(context: ClusterContext) -> Status:
    """Return the status of a cluster that can run services. Raises StandfastError."""
    status = fetch_status(context)
    if status.services is None:
        raise StandfastError(
            f"cannot read the replicas: {status.unavailable}; see: standfast status", code="request-failed"
        )
    return status


def wait_for_standbys(
    context: ClusterContext, service: str, dependents: Sequence[str], absent: Sequence[str] = ()
) -> None:
    """Show each copy's progress until all but the `absent` stream, a failover is possible and the dependents run."""
    measured, stalls = dict[str, object](), list[str]()
    context.reporter.report(
        "The cluster continues even if you interrupt this command; see: standfast replica status"
    )
    shown, changed_at, first_problem_at = set[str](), time.monotonic(), dict[str, float]()
    reached_at = changed_at
    while time.monotonic() - changed_at < STALL_S_MAX:
        status = fetch_status(context)
        started = {
            service_status.name
            for service_status in status.services or ()
            if service_status.state == "started"
        }
        has_dependents = all(f"service:{name}" in started for name in dependents)
        for clone in (replicas for replicas in status.replicas if replicas.service == f"service:{service}"):
            if clone.upstream and all(c.is_ready_follower or c.node in absent for c in clone.copies):
                return
            for copy in clone.copies:
                line = _format_progress(copy)
                if copy.report and (problem := copy.report.problem):
                    since = first_problem_at.setdefault(copy.node, time.monotonic())
                    line += f" ({problem})" if time.monotonic() - since >= PROBLEM_GRACE_S else ""
                if line not in shown:
                    context.reporter.report(line)
                    shown.add(line)
                    changed_at = time.monotonic()
            lagging = [copy for copy in list_lagging_secondaries(clone) if copy.node not in absent]
            stalls = [f"{copy.node}: {stall}" for copy in lagging if (stall := describe_stall(copy.report))]
            for copy in lagging:
                before, measured[copy.node] = measured.get(copy.node), measure_progress(copy)
                if _is_seeding(copy) or measured[copy.node] not in (None, before):
                    changed_at = time.monotonic()
            unreachable = [node for copy in clone.copies if copy.report for node in copy.report.unreachable]
            if not unreachable:
                reached_at = time.monotonic()
            elif time.monotonic() - reached_at >= UNREACHABLE_S_MAX:
                context.reporter.warn(
                    f"the primary cannot connect to the copy on {', '.join(unreachable)}; open its port in the "
                    "firewall there; see: standfast cluster ports"
                )
                reached_at = math.inf  # the warning is given once
            states = {copy.report and copy.report.state for copy in clone.copies if copy.node not in absent}
            has_successor = (
                clone.failover is not FailoverRisk.UNAVAILABLE
                or clone.loses_quorum
                or clone.is_promotion_refused
            )
            is_protected = has_successor and ReplicaState.STREAMING in states
            if (
                has_dependents
                and (
                    reached_at == math.inf
                    if unreachable
                    else is_protected or absent or len(clone.copies) == 1
                )
                and states - {ReplicaState.STREAMING} == {ReplicaState.PRIMARY}
            ):
                return
        pause(0.5)
    cause = next(iter(stalls), "see: standfast replica status")
    text = f"no progress for {STALL_S_MAX:.0f} s; the service remains configured; {cause}"
    raise StandfastError(text, code="request-failed")


def _is_seeding(copy: CopyStatus) -> bool:
    """Return True during a seed that neither the agent nor the daemon considers stalled. It can be silent for long."""
    report = copy.report
    return (
        report is not None
        and report.state is ReplicaState.SEEDING
        and not (report.problem or describe_stall(report))
    )


def _format_progress(copy: CopyStatus) -> str:
    if (report := copy.report) is None:
        return f"{copy.node}: not running"
    text = f"{copy.node}: {report.state}"
    if report.progress is not None:
        done = report.progress * _BAR_WIDTH // 100
        text += f" [{'#' * done:{_BAR_WIDTH}}] {done * 100 // _BAR_WIDTH}%"
    return text
