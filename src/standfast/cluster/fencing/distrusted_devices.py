"""Keeps the evidence against fence devices in the durable store, so that it outlasts its observer and a cold start."""

from collections.abc import Collection, Iterable

from msgspec import json
from msgspec.structs import replace

from standfast.cluster.replication.releases import reset_newer_protocol_fields
from standfast.cluster.state import ClusterState
from standfast.cluster.store.durable_store import (
    DISTRUST,
    StoredRecord,
    decode_value,
    get_record,
    select_kind,
)
from standfast.cluster.store.store_replication import write_record_if_changed
from standfast.fencing.device_checks import CheckReport, filter_current_reports, replace_check_report
from standfast.fencing.device_trust import DeviceEvidence, compute_target_digest, update_distrust
from standfast.ids import NodeId
from standfast.wire.control.fencing import Proof
from standfast.wire.protocol_versions import DEVICE_TRUST_SINCE


def apply_check_report(state: ClusterState, report: CheckReport, sender: NodeId) -> ClusterState:
    """Record the result of a node's device check."""
    report = reset_newer_protocol_fields(replace(report, by=sender), state.protocol)
    fence = replace(state.fence, reports=replace_check_report(state.fence.reports, report))
    return record_device_evidence(replace(state, fence=fence), report.evidence)


def record_device_evidence(state: ClusterState, evidence: Iterable[DeviceEvidence]) -> ClusterState:
    """Distrust devices, or trust them again, according to new observations."""
    for new in evidence if state.protocol >= DEVICE_TRUST_SINCE else ():
        kept = update_distrust(_read_evidence(state, new.nodeid, new.target), new)
        value = "" if kept is None else json.encode(kept).decode()
        state = write_record_if_changed(
            state, StoredRecord(DISTRUST, f"{new.nodeid} {new.target}", permanent=value)
        )
    return state


def list_distrusted_devices(state: ClusterState | None, nodeid: NodeId) -> tuple[DeviceEvidence, ...]:
    """Return the evidence against a node's devices as they are configured now."""
    # An earlier protocol could not clear the records.
    if state is None or state.protocol < DEVICE_TRUST_SINCE or not select_kind(state.store, DISTRUST):
        return ()
    node = state.node(nodeid)
    found = (
        replace(evidence, device=step.device)
        for method in (() if node is None else node.methods)
        for step in method.steps
        if (evidence := _read_evidence(state, nodeid, compute_target_digest(step)))
    )
    return tuple(dict.fromkeys(found))


def list_check_reports(state: ClusterState, present: Collection[NodeId]) -> tuple[CheckReport, ...]:
    """Return the current device checks of these nodes. A distrusted device has failed, even if it responded."""
    nodes, fence = state.config.nodes, state.fence
    texts = {
        (one.nodeid, one.device): one.text
        for node in nodes
        for one in list_distrusted_devices(state, node.nodeid)
    }

    def mark_distrusted(report: CheckReport) -> CheckReport:
        failed = {(path.victim, path.device) for path in report.paths if path.proof is Proof.FAILED}
        paths = (
            replace(path, proof=Proof.FAILED, text=texts[key])
            if (key := (path.victim, path.device)) in texts and key not in failed
            else path
            for path in report.paths
        )
        return replace(report, paths=tuple(paths))

    return tuple(
        map(mark_distrusted, filter_current_reports(nodes, present, fence.reports, fence.device_changes))
    )


def _read_evidence(state: ClusterState, nodeid: NodeId, target: str) -> DeviceEvidence | None:
    return decode_value(get_record(state.store, DISTRUST, f"{nodeid} {target}"), DeviceEvidence)
