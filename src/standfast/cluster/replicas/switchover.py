"""Recognizes a planned demotion, which the copies may prepare while the primary still serves."""

from msgspec.structs import replace

from standfast.cluster.modes import is_being_evacuated
from standfast.cluster.replicas.clone_view import CloneView, index_replicated_clones
from standfast.cluster.state import ClusterState, Outcome
from standfast.conf.instances import get_configured_name, is_primary, make_copy_name, make_primary_name
from standfast.conf.model import walk_resources
from standfast.ids import ServiceName
from standfast.services.dependencies import build_dependency_graph
from standfast.services.state.proposal import ServiceRequest
from standfast.services.state.record import Goal, ServiceRecord, ServiceState
from standfast.wire.operations import Code, Operation
from standfast.wire.protocol_versions import SAFE_DEFAULTS_SINCE
from standfast.wire.reasons import Reason, ReasonCode
from standfast.wire.replica_agent import ReplicaState
from standfast.wire.replica_slots import describe_losses

_PLANNED = frozenset(
    {
        ReasonCode.REQUESTED,
        ReasonCode.BANNED,
        ReasonCode.TARGET_RESTRICTED,
        ReasonCode.BETTER_NODE,
        ReasonCode.HOME_UNDRAINED,
        ReasonCode.OWNER_MANAGER_STOPPED,
        ReasonCode.REPLICA_HAS_UPSTREAM,
    }
)


def is_switchover_planned(state: ClusterState, view: CloneView) -> bool:
    """Return True if a healthy primary is about to give way to another copy, and no failure is the cause."""
    role, copy = view.role, view.copies.get(view.owner or "")
    if role is None or role.owner is None or copy is None or not (_is_healthy(role) and _is_healthy(copy)):
        return False
    if role.frozen or state.halt is not None or set(view.running) <= {view.owner}:
        return False
    if is_being_evacuated(state, role.owner):
        return True  # the virtual IP may be told to stop before the role is
    if role.state is not ServiceState.STOPPING:
        return False
    cause = (
        role.because.arguments.get("reason") if role.because.code is ReasonCode.MUST_LEAVE else role.because
    )
    is_restarting = copy.state is ServiceState.STOPPING or copy.interrupted
    return is_restarting or (isinstance(cause, Reason) and cause.code in _PLANNED)


def list_primary_addresses(state: ClusterState, view: CloneView) -> list[ServiceRecord]:
    """Return the followers of the primary that are only virtual IPs, and on which no other service depends."""
    graph = build_dependency_graph(state.config, state.removed_edges)
    return [
        record
        for name, _ in graph.followers.get(make_primary_name(view.name), ())
        if (record := state.service(name)) is not None
        and record.running_definition == record.definition
        and name not in graph.dependents
        and {child.type for child in walk_resources(graph.services[name].element.children)} - {"endpoint"}
        == {"ip"}
    ]


def list_departing_addresses(state: ClusterState, role: ServiceName) -> list[ServiceName]:
    """Return the virtual IPs that stop during the planned demotion of a replicated primary, instead of before it.

    Clients lose the server with whichever ends first. The next promotion still waits for both.
    """
    if not is_primary(role) or (clone := get_configured_name(role)) not in index_replicated_clones(
        state.config
    ):
        return []
    view = CloneView(state, clone)
    addresses = list_primary_addresses(state, view) if is_switchover_planned(state, view) else []
    return [record.name for record in addresses if record.state is ServiceState.STOPPING]


def _is_healthy(record: ServiceRecord) -> bool:
    is_recovering = record.intent is not None and record.intent.goal is Goal.RECOVER
    return record.state in (ServiceState.STARTED, ServiceState.STOPPING) and not is_recovering


def predict_switchover_loss(state: ClusterState, clone: ServiceName, source: str, target: str | None) -> str:
    """Return what is lost if the primary on `source` moves to `target`, restarts there, or with None stops."""
    reports = state.replicas[clone].reports if clone in state.replicas else {}
    if source not in reports:
        return ""
    primary = reports[source].report
    successor = reports[target].report if target is not None and target in reports else None
    if successor is not None and successor.state is ReplicaState.STREAMING:
        # It has not tried to copy a slot that was created a moment ago, and the switchover waits for that.
        known = {*successor.slots, *successor.missing_slots}
        primary = replace(primary, slots=tuple(slot for slot in primary.slots if slot in known))
    return describe_losses(primary, [successor] if successor else [])


def list_copies_to_restart_in_place(state: ClusterState) -> frozenset[ServiceName]:
    """Return the promoted copies whose demotion could lose unlogged data or a replication slot."""
    if state.protocol < SAFE_DEFAULTS_SINCE:
        return frozenset()
    copies = set[ServiceName]()
    for clone, replicas in state.replicas.items():
        node = replicas.record.primary.node if replicas.record else ""
        if node in replicas.reports and replicas.reports[node].report.state is ReplicaState.PRIMARY:
            successors = (fact.report for name, fact in replicas.reports.items() if name != node)
            if describe_losses(replicas.reports[node].report, successors):
                copies.add(make_copy_name(clone, node))
    return frozenset(copies)


def find_copy_left_to_restart(
    state: ClusterState, request: ServiceRequest, outcome: Outcome
) -> ServiceName | None:
    """Return the promoted copy that the scheduler's rolling restart has left out, so that it is restarted in place."""
    is_rolling = request.operation is Operation.RESTART and request.target is None
    if not is_rolling or request.service not in state.replicas:
        return None
    if outcome.code is not Code.SUCCESS or outcome.owner is None:
        return None
    return make_copy_name(request.service, state.name_of(outcome.owner))
