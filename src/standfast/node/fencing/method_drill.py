"""Judges the drill of one fence method. Watchdogs with a lease have their own rules, in watchdog_drill.py."""

from standfast.cluster.fencing.watchdog_proof import find_lease_step
from standfast.cluster.replication.feature_level import Requirement, describe_unmet_requirement
from standfast.cluster.state import ClusterState
from standfast.conf.fencing.drill_result import DrillResult, can_be_drilled, compute_method_digest
from standfast.conf.fencing.fence_effects import OffProof, get_fence_effect
from standfast.conf.fencing.self_fencing import is_self_fencing
from standfast.conf.model import ClusterNode, FenceMethod
from standfast.fencing.device_trust import EvidenceKind
from standfast.fencing.record import shorten_agent_output
from standfast.node.fencing.devices import FenceOperationResult
from standfast.wire.control.fencing import Result
from standfast.wire.protocol_versions import METHOD_DRILLS_SINCE


def explain_unavailable_method(state: ClusterState, node: ClusterNode, number: int) -> str:
    """Return why a drill cannot select the method with this index, or ""."""
    if not number:
        return ""
    if not 0 < number < len(node.methods):
        return f"{node.name} has no fence method number {number + 1}; see: standfast fence device list"
    requirement = Requirement(METHOD_DRILLS_SINCE, "a drill of a fallback method")
    return str(describe_unmet_requirement(requirement, state))


def asks_node_to_reset(node: ClusterNode, method: FenceMethod) -> bool:
    """Return True if a method writes a message to a shared disk, on which the node must reset itself."""
    return find_lease_step(node) not in method.steps and any(
        is_self_fencing(step) or get_fence_effect(step).proof is OffProof.SBD_MESSAGE for step in method.steps
    )


def build_drill_result(
    node: ClusterNode, method: FenceMethod, done: FenceOperationResult, cut_ms: int | None
) -> DrillResult | None:
    """Return the result to store, or None if the drill has shown nothing or has tested a watchdog.

    `done` has been compared with the membership. `cut_ms` is None if the method does not switch power.
    """
    if not can_be_drilled(method) or find_lease_step(node) in method.steps:
        return None
    digest = compute_method_digest(method)
    if not done.ok:
        errors = [] if done.evidence else [run.said for run in done.runs if run.result is not Result.SUCCESS]
        return DrillResult(digest=digest, failure=shorten_agent_output(next(filter(None, errors), done.text)))
    if cut_ms is None:
        return DrillResult(digest=digest)
    has_gone_down = any(evidence.kind is EvidenceKind.RIGHT_MACHINE for evidence in done.evidence)
    return DrillResult(digest=digest, cut_ms=cut_ms) if has_gone_down else None
