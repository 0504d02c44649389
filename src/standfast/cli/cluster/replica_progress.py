"""Follows a new replicated clone until its standbys are in sync."""

import time
from collections.abc import Sequence

from standfast.cli.cluster.operation import Operation
from standfast.command_line.declaration import Invocation
from standfast.errors import StandfastError
from standfast.operations.daemon_client import ANSWER_S_MAX, extract_status, make_daemon_client
from standfast.wire.control import GetStatus, Status
from standfast.wire.replica_agent import ReplicaState
from standfast.wire.replicas import CopyStatus, FailoverRisk

STALL_S_MAX = 300.0  # longest wait without a change, unless a seed is running
_BAR_WIDTH = 20


def fetch_status(args: Invocation) -> Status:
    """Return the status of a cluster that can run services. Raises StandfastError."""
    status = _request_status(args)
    if status.services is None:
        raise StandfastError(
            f"cannot read the replicas: {status.unavailable}; see: standfast status", code="request-failed"
        )
    return status


def _request_status(args: Invocation) -> Status:
    return extract_status(make_daemon_client(args.environ)(GetStatus(), timeout_s=ANSWER_S_MAX))


def wait_for_standbys(operation: Operation, service: str, dependents: Sequence[str]) -> None:
    """Show each copy's progress until all stream, a failover is possible and the dependent services run."""
    operation.report(
        "The cluster continues even if you interrupt this command; see: standfast replica status"
    )
    args, shown, changed_at = operation.args, set[str](), time.monotonic()
    while time.monotonic() - changed_at < STALL_S_MAX:
        status = _request_status(args)
        started = {one.name for one in status.services or () if one.state == "started"}
        has_dependents = all(f"service:{name}" in started for name in dependents)
        for clone in (one for one in status.replicas if one.service == f"service:{service}"):
            for copy in clone.copies:
                if (line := _format_progress(copy)) not in shown:
                    operation.report(line)
                    shown.add(line)
                    changed_at = time.monotonic()
                if copy.report and copy.report.state is ReplicaState.SEEDING and not copy.report.problem:
                    changed_at = time.monotonic()  # the agent ends a seed that stalls
            states = {copy.report and copy.report.state for copy in clone.copies}
            if (
                has_dependents
                and clone.failover is not FailoverRisk.UNAVAILABLE
                and states == {ReplicaState.PRIMARY, ReplicaState.STREAMING}
            ):
                return
        time.sleep(0.5)
    text = (
        f"no progress for {STALL_S_MAX:.0f} s; the service remains configured; see: standfast replica status"
    )
    raise StandfastError(text, code="request-failed")


def _format_progress(copy: CopyStatus) -> str:
    if (report := copy.report) is None:
        return f"{copy.node}: not running"
    text = f"{copy.node}: {report.state}"
    if report.progress is not None:
        done = report.progress * _BAR_WIDTH // 100
        text += f" [{'#' * done:{_BAR_WIDTH}}] {done * 100 // _BAR_WIDTH}%"
    return f"{text} ({report.problem})" if report.problem else text
