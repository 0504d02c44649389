"""Whether a drill has shown that a node's watchdog device resets it.

The watcher resets a machine whose device has not, but cannot do so if it or the kernel hangs. So only a reset by the device
is a proof. During a drill, the watcher postpones its own reset, and the requester looks whether the node has gone down
nevertheless. The proof is stored with the device's driver, and does not apply to another one. An unproven or defective
watchdog still fences. See docs/dev/decisions/watchdog.md.
"""

from standfast.cluster.state import ClusterState, Member
from standfast.cluster.store.durable_store import DRILLED, StoredRecord, get_record
from standfast.cluster.store.store_replication import write_record_if_changed
from standfast.conf.fencing.fence_agent_quirks import WATCHDOG
from standfast.conf.fencing.self_fencing import is_self_fencing
from standfast.conf.model import ClusterNode, FenceStep
from standfast.fencing.device_trust import DeviceEvidence, EvidenceKind, build_evidence, compute_target_digest
from standfast.fencing.requested_fencing import find_running_fence_request
from standfast.ids import Incarnation, NodeId
from standfast.wire.storage import StorageKind


def find_lease_step(node: ClusterNode | None) -> FenceStep | None:
    """Return the node's fence_watchdog device if that has a lease. No drill can make another watchdog expire."""
    steps = (step for method in (() if node is None else node.methods) for step in method.steps)
    return next((step for step in steps if step.agent == WATCHDOG and is_self_fencing(step)), None)


def is_in_watchdog_drill(state: ClusterState, nodeid: NodeId, incarnation: Incarnation) -> bool:
    """Return True if a node is in a drill whose requester will verify that the watchdog has reset it."""
    request = find_running_fence_request(state.fence.cuts, nodeid, incarnation)
    is_in_drill = request is not None and request.drill
    return is_in_drill and find_lease_step(state.node(nodeid)) is not None


def build_watchdog_proof(member: Member, step: FenceStep) -> DeviceEvidence:
    """Return the evidence from a drill in which a member has gone down. Its text is the watchdog's driver."""
    return build_evidence(member.nodeid, step, EvidenceKind.RIGHT_MACHINE, _get_driver(member))


def build_watchdog_defect(member: Member, name: str, step: FenceStep) -> DeviceEvidence:
    """Return the evidence from a drill that the member `name` has survived."""
    driver = _get_driver(member)
    remedy = "give it another watchdog, or blacklist that driver to use softdog"
    if driver == "iTCO_wdt":
        remedy += "; a guest of QEMU needs the option -global ICH9-LPC.noreboot=false"
    text = (
        f"the watchdog of {name} ({driver or 'unknown driver'}) did not reset it in a drill, so it is not fenced "
        f"if it hangs; {remedy}; then run: standfast fence drill {name}"
    )
    return build_evidence(member.nodeid, step, EvidenceKind.WRONG_MACHINE, text)


def record_watchdog_proof(state: ClusterState, evidence: DeviceEvidence) -> ClusterState:
    """Store the evidence if it comes from `build_watchdog_proof`."""
    if evidence.kind is not EvidenceKind.RIGHT_MACHINE:
        return state
    step = find_lease_step(state.node(evidence.nodeid))
    if step is None or compute_target_digest(step) != evidence.target:
        return state
    return write_record_if_changed(
        state, StoredRecord(DRILLED, str(evidence.nodeid), permanent=evidence.text)
    )


def is_watchdog_proven(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if the watchdog that a node uses has reset it in a drill."""
    proven_driver, member = get_record(state.store, DRILLED, str(nodeid)).value, state.member(nodeid)
    current_driver = "" if member is None else _get_driver(member)
    return bool(proven_driver) and current_driver in ("", proven_driver)


def needs_watchdog_drill(state: ClusterState, node: ClusterNode) -> bool:
    """Return True if a node has a watchdog that a drill could prove, and has not."""
    return find_lease_step(node) is not None and not is_watchdog_proven(state, node.nodeid)


def _get_driver(member: Member) -> str:
    """Return the driver of a member's watchdog, or "" if it has not reported one."""
    return next((item.driver for item in member.storage if item.kind == StorageKind.WATCHDOG), "")
