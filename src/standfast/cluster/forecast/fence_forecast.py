"""Predicts from the known state of the fence devices whether a node could be fenced, and how long that would take.

The actual fencing of a lost node never depends on this prediction.
"""

from collections.abc import Collection

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.fencing.distrusted_devices import list_distrusted_devices
from standfast.cluster.fencing.method_drills import find_drill_result
from standfast.cluster.state import ClusterState
from standfast.conf.fencing.fence_agent_quirks import MANUAL, agent_name
from standfast.conf.fencing.fence_effects import DeviceKind, find_shared_failure
from standfast.conf.fencing.self_fencing import (
    count_required_writes,
    estimate_wait_ms,
    find_plan,
    is_self_fencing,
)
from standfast.conf.model import FenceMethod
from standfast.fencing.device_checks import filter_current_reports
from standfast.fencing.device_failures import find_unresolved_failures
from standfast.fencing.device_trust import explain_distrusted_method
from standfast.fencing.watchdog_wait import AGENT as WATCHDOG
from standfast.fencing.watchdog_wait import compute_watchdog_wait_s
from standfast.ids import NodeId
from standfast.wire.control.fencing import Proof


class FencingForecast(Struct, frozen=True, kw_only=True):
    """The predicted result of fencing a node.

    `ms` is the duration, or None if fencing is impossible for the reason in `because`. `is_known` is True if the
    duration was measured or follows from the configuration.
    """

    ms: int | None
    is_known: bool = False
    because: str = ""


def forecast_fencing(
    state: ClusterState, victim: NodeId, by: Collection[NodeId], *, without: str = ""
) -> FencingForecast:
    """Predict the result of fencing a victim from the nodes `by`, assuming that the device `without` has failed."""
    node = state.node(victim)
    if node is None or not node.methods:
        return FencingForecast(ms=None, because="it has no fence method in cluster.conf")
    reasons: list[str] = []
    for method in node.methods:
        why = _find_method_obstacle(state, victim, method, by, without)
        if not why:
            return _estimate_duration(state, victim, method)
        reasons.append(why)
    return FencingForecast(ms=None, because="; ".join(dict.fromkeys(reasons)))


def forecast_fallback(
    state: ClusterState, victim: NodeId, by: Collection[NodeId]
) -> tuple[DeviceKind, FenceMethod, FencingForecast] | None:
    """Predict the fencing of a node whose first method, a BMC or a hypervisor, has failed together with it.

    Return that kind of device, the method that takes over, and its duration; None if there is no such pair of methods.
    The duration is a lower bound, unless it is a watchdog's wait, which runs while the first method times out.
    """
    node = state.node(victim)
    if node is None or (kind := find_shared_failure(replace(node, methods=node.methods[:1]))) is None:
        return None
    for method in node.methods[1:]:
        is_lost_too = find_shared_failure(replace(node, methods=(method,))) is kind
        if not is_lost_too and not _find_method_obstacle(state, victim, method, by, ""):
            forecast = _estimate_duration(state, victim, method)
            return (
                kind,
                method,
                replace(forecast, is_known=all(step.agent == WATCHDOG for step in method.steps)),
            )
    return None


def _find_method_obstacle(
    state: ClusterState, victim: NodeId, method: FenceMethod, by: Collection[NodeId], without: str
) -> str:
    """Return why a fence method would fail from all the nodes `by`, or "" if one of them could use it."""
    for step in method.steps:
        if step.device == without:
            return f'device "{without}" is broken'
        if agent_name(step.agent) in MANUAL:
            return f"an operator must power it off and confirm with: standfast fence confirm {state.name_of(victim)}"
        if is_self_fencing(step) and by and all(_lacks_fence_disks(state, victim, nodeid) for nodeid in by):
            return f'too few disks of device "{step.device}" are working'
    distrusted = list_distrusted_devices(state, victim)
    if reason := explain_distrusted_method(distrusted, method.steps):
        return reason
    if (drill := find_drill_result(state, victim, method)) is not None and drill.failure:
        return f'method "{method.name}" failed its last drill: {drill.failure}'
    dead_supplies = {(evidence.device, evidence.text) for evidence in distrusted}
    devices = {step.device for step in method.steps}
    for failure in find_unresolved_failures(
        state.fence.device_failures, state.config.nodes, state.fence.reports
    ):
        if failure.nodeid == victim and failure.device in devices:  # no later attempt succeeded
            return f'device "{failure.device}" failed the last time: {failure.said}'
    return _find_failed_check(state, victim, method, by, dead_supplies)


def _find_failed_check(
    state: ClusterState,
    victim: NodeId,
    method: FenceMethod,
    by: Collection[NodeId],
    dead_supplies: set[tuple[str, str]],
) -> str:
    """Return a failed check of the method's devices if every node in `by` has one, or ""."""
    found = ""
    reports = filter_current_reports(state.config.nodes, by, state.fence.reports, state.fence.device_changes)
    for nodeid in by:
        failing = [
            path
            for report in reports
            if report.by == nodeid
            for path in report.paths
            if (path.victim, path.method) == (victim, method.name)
            and path.proof is Proof.FAILED
            and (path.device, path.text) not in dead_supplies
        ]
        if not failing:
            return ""
        found = found or f'device "{failing[0].device}" fails: {failing[0].text}'
    return found


def _lacks_fence_disks(state: ClusterState, victim: NodeId, by: NodeId) -> bool:
    """Return True if a node reports so many of the victim's fence disks as failed that it could not deliver a message."""
    plan, member = find_plan(state.config, victim), state.member(by)
    if plan is None or not plan.disks or member is None:
        return False
    failed = {item.identity for item in member.storage if item.is_unusable}
    return sum(disk.uuid not in failed for disk in plan.disks) < count_required_writes(len(plan.disks))


def _estimate_duration(state: ClusterState, victim: NodeId, method: FenceMethod) -> FencingForecast:
    """Estimate a fence method's duration from its devices' last fencing of this node or any other, or from its drill."""
    if any(map(is_self_fencing, method.steps)):
        return FencingForecast(ms=estimate_wait_ms(state.config, victim), is_known=True)
    if any(step.agent == WATCHDOG for step in method.steps):
        member = state.member(victim)
        seconds = compute_watchdog_wait_s(state.config, 0 if member is None else member.watchdog_ms)
        if seconds is None:
            return FencingForecast(ms=None, because="it has no armed watchdog")
        return FencingForecast(ms=seconds * 1000, is_known=True)
    devices = {step.device for step in method.steps}
    done = [
        (fencing.nodeid == victim, number, sum(run.ms for run in fencing.runs))
        for number, fencing in enumerate(state.fence.history)
        if fencing.how == "agent" and devices & {run.device for run in fencing.runs}
    ]
    if done:
        return FencingForecast(ms=max(done)[2], is_known=True)
    drill = find_drill_result(state, victim, method)
    cut_ms = 0 if drill is None else drill.cut_ms
    return FencingForecast(ms=cut_ms, is_known=cut_ms > 0)
