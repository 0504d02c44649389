"""Keeps the last drill of each fence method in the durable store, so that every node knows it, also after a cold start.

Only a drill proves a method: a device that answers a query may lack the permission to switch, or feed only one of two
power supplies. A result applies for as long as the method has the settings with which it was drilled.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from standfast.cluster.fencing.watchdog_proof import find_lease_step, is_watchdog_proven
from standfast.cluster.state import ClusterState
from standfast.cluster.store.durable_store import METHOD_DRILLS, StoredRecord, decode_value, get_record
from standfast.cluster.store.store_replication import write_record_if_changed
from standfast.cluster.store.stored_text import encode_stored_text
from standfast.conf.fencing.drill_result import (
    DrillResult,
    can_be_drilled,
    compute_method_digest,
    list_tested_settings,
)
from standfast.conf.fencing.fence_effects import DeviceKind, can_be_miswired, get_fence_effect
from standfast.conf.model import Cluster, ClusterNode, FenceMethod, FenceStep
from standfast.fencing.device_trust import compute_outlet_digest
from standfast.ids import NodeId
from standfast.wire.control.fencing import MethodReport, Proof
from standfast.wire.protocol_versions import METHOD_DRILLS_SINCE


def find_drill_result(state: ClusterState, nodeid: NodeId, method: FenceMethod) -> DrillResult | None:
    """Return the last drill of one of a node's methods with its present settings, or None if it has had none."""
    results = _read_results(state, nodeid)
    return results.get(compute_method_digest(method)) if results else None


def has_drill_results(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if a drill of the node is stored, with any settings. This takes no time, unlike the other queries."""
    return bool(get_record(state.store, METHOD_DRILLS, str(nodeid)).value)


def list_method_reports(state: ClusterState, node: ClusterNode) -> tuple[MethodReport, ...]:
    """Return what the drills have shown about each of a node's methods that a drill can test."""
    reports = []
    for number, method in enumerate(node.methods):
        if not can_be_drilled(method):
            continue
        report = MethodReport(number=number, name=method.name)
        if find_lease_step(node) in method.steps:  # that proof belongs to the watchdog's driver
            if is_watchdog_proven(state, node.nodeid):
                report = replace(report, proof=Proof.PROVEN)
        elif (result := find_drill_result(state, node.nodeid, method)) is not None:
            report = replace(
                report, proof=Proof.FAILED if result.failure else Proof.PROVEN, failure=result.failure
            )
        reports.append(report)
    return tuple(reports)


def find_undrilled_power_method(state: ClusterState, node: ClusterNode) -> FenceMethod | None:
    """Return the first method of a node that awaits its drill, and may switch another machine until then."""
    reports = list_method_reports(state, node) if state.protocol >= METHOD_DRILLS_SINCE else ()
    undrilled = (node.methods[report.number] for report in reports if report.proof is Proof.UNPROVEN)
    return next((m for m in undrilled if any(can_be_miswired(step.agent) for step in m.steps)), None)


def join_undrilled_outlets(state: ClusterState | None, node: ClusterNode) -> ClusterNode:
    """Return a node as it must be fenced: a method of outlets also switches the node's other outlets, until it is drilled.

    Outlets in separate methods usually feed separate power supplies, and cutting one of those stops nothing.
    """
    outlets = [step for method in node.methods for step in method.steps if _is_outlet(step)]

    def join(method: FenceMethod) -> FenceMethod:
        drill = None if state is None else find_drill_result(state, node.nodeid, method)
        if not method.steps or not all(map(_is_outlet, method.steps)) or (drill and not drill.failure):
            return method
        devices = {compute_outlet_digest(step): step.device for step in reversed(outlets)}
        own = set(map(compute_outlet_digest, method.steps))
        others = (
            s for s in outlets if (key := compute_outlet_digest(s)) not in own and devices[key] == s.device
        )
        return replace(method, steps=(*method.steps, *dict.fromkeys(others)))

    return replace(node, methods=tuple(map(join, node.methods)))


def find_slowest_cut_ms(state: ClusterState, nodeid: NodeId) -> int:
    """Return the longest time that a drilled method has taken to power this node off, or 0 if none has."""
    results = (find_drill_result(state, nodeid, method) for method in _list_methods(state.config, nodeid))
    return max((result.cut_ms for result in results if result is not None), default=0)


def record_drill_result(state: ClusterState, nodeid: NodeId, result: DrillResult | None) -> ClusterState:
    """Store the result of a drill, and drop those for settings that the node no longer has. Part of `apply`."""
    if result is None or state.protocol < METHOD_DRILLS_SINCE:
        return state
    results = _read_results(state, nodeid) | {result.digest: result}
    configured = set(map(compute_method_digest, _list_methods(state.config, nodeid)))
    return _write_results(state, nodeid, (results[digest] for digest in sorted(configured & results.keys())))


def forget_outdated_drills(state: ClusterState, new: Cluster) -> ClusterState:
    """Drop the drills of the methods that `new` changes or removes. Part of `apply`.

    A digest cannot show the change of a secret, although an SNMP community or an API key selects the account.
    """
    if state.protocol < METHOD_DRILLS_SINCE:
        return state
    for node in state.config.nodes:
        if results := _read_results(state, node.nodeid):
            remaining = [list_tested_settings(method) for method in _list_methods(new, node.nodeid)]
            kept = {compute_method_digest(m) for m in node.methods if list_tested_settings(m) in remaining}
            state = _write_results(
                state, node.nodeid, (results[digest] for digest in sorted(kept & results.keys()))
            )
    return state


def _is_outlet(step: FenceStep) -> bool:
    return get_fence_effect(step).kind is DeviceKind.OUTLET


def _list_methods(config: Cluster, nodeid: NodeId) -> tuple[FenceMethod, ...]:
    return next((node.methods for node in config.nodes if node.nodeid == nodeid), ())


def _read_results(state: ClusterState, nodeid: NodeId) -> dict[str, DrillResult]:
    results = decode_value(get_record(state.store, METHOD_DRILLS, str(nodeid)), list[DrillResult])
    return {result.digest: result for result in results or ()}


def _write_results(state: ClusterState, nodeid: NodeId, results: Iterable[DrillResult]) -> ClusterState:
    kept = tuple(results)
    text = encode_stored_text(kept) if kept else ""
    return write_record_if_changed(state, StoredRecord(METHOD_DRILLS, str(nodeid), permanent=text))
