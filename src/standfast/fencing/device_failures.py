"""Tracks devices that failed during an actual fencing attempt.

A device may answer status queries and still fail to switch power. A failure is therefore kept until the device
fences successfully or passes a check requested by an operator.
"""

from msgspec import Struct

from standfast.conf.fencing.fence_option_names import GIVES_BACK
from standfast.conf.model import ClusterNode
from standfast.fencing.device_checks import CheckReport
from standfast.ids import NodeId
from standfast.wire.control.fencing import AgentRun, Proof, Result


class DeviceFailure(Struct, frozen=True, kw_only=True):
    """Consecutive failures of a device to fence a node; the latest was run by node `by` at Unix time `at_s`.

    `round` is the number of the last device check that an operator had requested by then.
    """

    nodeid: NodeId
    device: str
    times: int
    by: NodeId
    at_s: int
    round: int
    said: str


def update_device_failures(
    failures: tuple[DeviceFailure, ...],
    nodeid: NodeId,
    by: NodeId,
    runs: tuple[AgentRun, ...],
    *,
    now_s: int,
    round: int,  # noqa: A002 - as in the reports of the checks
) -> tuple[DeviceFailure, ...]:
    """Update the failures from the agent runs of one attempt. Power-on runs are ignored as irrelevant to fencing."""
    found = {(failure.nodeid, failure.device): failure for failure in failures}
    for run in runs:
        if not run.device or run.action in GIVES_BACK:
            continue
        before = found.pop((nodeid, run.device), None)
        if run.result is not Result.SUCCESS:
            found[nodeid, run.device] = DeviceFailure(
                nodeid=nodeid,
                device=run.device,
                times=1 if before is None else before.times + 1,
                by=by,
                at_s=now_s,
                round=round,
                said=run.said or run.result.value,
            )
    return tuple(found[key] for key in sorted(found))


def find_unresolved_failures(
    failures: tuple[DeviceFailure, ...], nodes: tuple[ClusterNode, ...], reports: tuple[CheckReport, ...]
) -> tuple[DeviceFailure, ...]:
    """Return the failures of devices that are still configured and have not since passed an operator-requested check."""
    used = {(n.nodeid, step.device) for n in nodes for method in n.methods for step in method.steps}
    passed = {
        (path.victim, path.device, report.round)
        for report in reports
        for path in report.paths
        if path.proof is not Proof.FAILED
    }
    return tuple(
        f
        for f in failures
        if (f.nodeid, f.device) in used
        and not any(place[:2] == (f.nodeid, f.device) and place[2] > f.round for place in passed)
    )
