"""Keeps the evidence against fence devices in the durable store, so that it outlasts its observer and a cold start."""

from collections.abc import Collection, Iterable

from msgspec import json
from msgspec.structs import asdict, replace

from standfast.cluster.fencing.method_drills import list_method_reports
from standfast.cluster.fencing.watchdog_proof import record_watchdog_proof
from standfast.cluster.replication.releases import reset_newer_protocol_fields
from standfast.cluster.state import ClusterState
from standfast.cluster.store.durable_store import (
    DISTRUST,
    StoredRecord,
    decode_value,
    select_kind,
)
from standfast.cluster.store.store_replication import write_record_if_changed
from standfast.conf.fencing.fence_effects import get_fence_effect
from standfast.conf.model import ClusterNode, FenceStep
from standfast.fencing.device_checks import CheckReport, filter_current_reports, replace_check_report
from standfast.fencing.device_trust import (
    DeviceEvidence,
    build_evidence,
    compute_outlet_digest,
    compute_target_digest,
    explain_distrusted_method,
    is_power_device,
    list_wrong_machine_evidence,
    order_methods,
    select_retested,
    update_distrust,
)
from standfast.fencing.requested_fencing import Cut
from standfast.ids import NodeId
from standfast.wire.control.fencing import FencePath, Proof
from standfast.wire.protocol_versions import METHOD_DRILLS_SINCE


class _StoredEvidence(DeviceEvidence, frozen=True, kw_only=True):
    """Evidence with the `compute_outlet_digest` of its device."""

    outlet: str = ""


def apply_check_report(state: ClusterState, report: CheckReport, sender: NodeId) -> ClusterState:
    """Record the result of a node's device check."""
    report = reset_newer_protocol_fields(replace(report, by=sender), state.protocol)
    fence = replace(state.fence, reports=replace_check_report(state.fence.reports, report))
    return record_device_evidence(replace(state, fence=fence), report.evidence)


def record_device_evidence(state: ClusterState, evidence: Iterable[DeviceEvidence]) -> ClusterState:
    """Distrust devices, or trust them again, according to new observations."""
    for new in evidence:
        state = record_watchdog_proof(state, new)
        stored = _find_evidence(state, new.nodeid, new.target)
        if not stored and update_distrust(None, new):
            state = _write_evidence(state, new, new)
        for known in stored:
            kept = update_distrust(known, new)
            state = _write_evidence(
                state, known, kept and replace(known, device=kept.device, kind=kept.kind, text=kept.text)
            )
    return record_distrusted_outlets(state)


def record_distrusted_outlets(state: ClusterState) -> ClusterState:
    """Add the plug and address to evidence that lacks them. This must precede a change of the configuration."""
    for known in _list_stored_evidence(state):
        if not known.outlet and (step := _index_steps(state, known.nodeid).get(known.target)):
            state = _write_evidence(state, known, replace(known, outlet=compute_outlet_digest(step)))
    return state


def distrust_after_requester_loss(
    state: ClusterState, lost: NodeId, synced: Collection[NodeId]
) -> ClusterState:
    """Distrust the devices of a requested fencing whose target is in the new view, while its requester is lost.

    The requester has probably switched itself off. Fencing it through the other swapped plug would switch off the target.
    """
    for cut in state.fence.cuts:
        node, requester, member = state.node(cut.nodeid), state.node(lost), state.member(cut.nodeid)
        has_survived = cut.nodeid in synced and member is not None and member.incarnation == cut.incarnation
        if node and requester and has_survived and cut.by == lost and cut.until_ms is None:
            steps = _list_switched_steps(state, node, cut)
            state = record_device_evidence(state, list_wrong_machine_evidence(node, steps, (requester,)))
    return state


def _list_switched_steps(state: ClusterState, node: ClusterNode, cut: Cut) -> list[FenceStep]:
    """Return the power devices that a request has presumably used.

    Those are the devices of the drilled method, or else all up to the first method without a known fault.
    """
    known = list_distrusted_devices(state, node.nodeid)
    retested = select_retested(known)
    paths = (path for report in state.fence.reports if report.by == cut.by for path in report.paths)
    failed = {path.method for path in paths if path.victim == node.nodeid and path.proof is Proof.FAILED}
    fabric = {step.device for step in node.unfence}
    steps: list[FenceStep] = []
    methods = node.methods
    if cut.drill and state.protocol >= METHOD_DRILLS_SINCE:
        methods = methods[cut.method : cut.method + 1]
    for _, method in order_methods(methods, retested, is_drill=cut.drill):
        if not explain_distrusted_method(
            [evidence for evidence in known if evidence not in retested], method.steps
        ):
            steps += (step for step in method.steps if is_power_device(step) and step.device not in fabric)
            if method.name not in failed:
                break
    return steps


def list_distrusted_devices(state: ClusterState | None, nodeid: NodeId) -> tuple[DeviceEvidence, ...]:
    """Return the evidence against a node's devices as they are configured now."""
    if state is None or not select_kind(state.store, DISTRUST):
        return ()
    node = state.node(nodeid)
    found = (
        build_evidence(nodeid, step, evidence.kind, evidence.text)
        for method in (() if node is None else node.methods)
        for step in method.steps
        for evidence in _find_evidence(state, nodeid, compute_target_digest(step))
    )
    return tuple(dict.fromkeys(found))


def list_check_reports(state: ClusterState, present: Collection[NodeId]) -> tuple[CheckReport, ...]:
    """Return the current device checks of these nodes.

    A distrusted device has failed, even if it responded. A device is proven only by the drill of its method.
    """
    nodes, fence = state.config.nodes, state.fence
    if not fence.reports:
        return ()
    texts = {
        (device.nodeid, device.device): device.text
        for node in nodes
        for device in list_distrusted_devices(state, node.nodeid)
    }

    proven = {
        (node.nodeid, method.name)
        for node in nodes
        for method in list_method_reports(state, node)
        if method.proof is Proof.PROVEN
    }

    def apply_evidence(path: FencePath) -> FencePath:
        key = path.victim, path.device
        if path.proof is Proof.FAILED:
            return path
        if key in texts:
            return replace(path, proof=Proof.FAILED, text=texts[key])
        is_proven = (path.victim, path.method) in proven and not path.text
        return replace(path, proof=Proof.PROVEN if is_proven else Proof.UNPROVEN)

    reports = filter_current_reports(nodes, present, fence.reports, fence.device_changes)
    return tuple(replace(report, paths=tuple(map(apply_evidence, report.paths))) for report in reports)


def _find_evidence(state: ClusterState, nodeid: NodeId, target: str) -> list[_StoredEvidence]:
    """Return the evidence against one of a node's devices, also from other settings with the same plug and address.

    An unknown agent may select its outlet by any option, so two of its configured devices share no evidence.
    """
    steps = _index_steps(state, nodeid)
    step = steps.get(target)

    def is_same_outlet(known: _StoredEvidence) -> bool:
        return (
            step is not None
            and known.outlet == compute_outlet_digest(step)
            and (known.target not in steps or get_fence_effect(step).is_known)
        )

    stored = (evidence for evidence in _list_stored_evidence(state) if evidence.nodeid == nodeid)
    return [evidence for evidence in stored if evidence.target == target or is_same_outlet(evidence)]


def _index_steps(state: ClusterState, nodeid: NodeId) -> dict[str, FenceStep]:
    node = state.node(nodeid)
    methods = () if node is None else node.methods
    return {compute_target_digest(step): step for method in methods for step in method.steps}


def _list_stored_evidence(state: ClusterState) -> list[_StoredEvidence]:
    return [
        evidence
        for record in select_kind(state.store, DISTRUST)
        if (evidence := decode_value(record, _StoredEvidence))
    ]


def _write_evidence(state: ClusterState, key: DeviceEvidence, kept: DeviceEvidence | None) -> ClusterState:
    """Store `kept` under the node and target of `key`, or clear that record."""
    fields = {} if kept is None else asdict(kept)
    value = json.encode(fields).decode() if fields else ""
    return write_record_if_changed(
        state, StoredRecord(DISTRUST, f"{key.nodeid} {key.target}", permanent=value)
    )
