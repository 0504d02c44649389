"""Finds the freezes and unfreezes that take the path of maintenance requests, and says when each is due.

They are those of a whole clone, which change all instances in one log entry, and the unfreezes that begin with a
survey. The scheduler handles all others.
"""

from collections.abc import Iterator

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.maintenance.manual_starts import list_recipients
from standfast.cluster.maintenance.node_marks import describe_node_maintenance, find_holding_node
from standfast.cluster.state import ClusterState, MemberStatus, OperatorRequest
from standfast.conf.instances import get_configured_name, is_primary, make_copy_prefix
from standfast.conf.policy_model import OnFail
from standfast.ids import NodeId, ServiceName
from standfast.services.instance_index import index_instances
from standfast.services.state.proposal import Answer, ServiceRequest, answer_request
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.services.state.sorted_records import select_by_prefix
from standfast.wire.operations import Code, Operation
from standfast.wire.reasons import Reason, ReasonCode

FREEZE_OPERATIONS = (Operation.FREEZE, Operation.UNFREEZE)

_FREEZABLE = (ServiceState.STOPPED, ServiceState.STARTING, ServiceState.STARTED, ServiceState.DISABLED)


class FreezeScope(Struct, frozen=True, kw_only=True):
    """The instances that a request freezes or unfreezes together. The nodes first survey those in `probed`."""

    request: ServiceRequest
    records: tuple[ServiceRecord, ...]
    is_whole_clone: bool = False
    probed: tuple[ServiceRecord, ...] = ()
    held_by: NodeId | None = None  # a node whose maintenance keeps instances frozen, which `records` omits


def find_scope(state: ClusterState, request: OperatorRequest) -> FreezeScope | None:
    """Return the scope of a request, or None if it is not one of those described above."""
    if not isinstance(request, ServiceRequest) or request.operation not in FREEZE_OPERATIONS:
        return None
    if request.results or request.for_whole_clone:
        return None
    name, is_freeze = get_configured_name(request.service), request.operation is Operation.FREEZE
    own, instances = state.service(request.service), list_clone_instances(state, name)
    instances = [r for r in instances if not r.removed or (r.frozen and not is_freeze)]
    if instances and name == request.service and request.target is None:
        scope = _find_clone_scope(state, request, instances)
        return scope if scope is None or is_freeze else _omit_held_instances(state, scope)
    return None if is_freeze or own is None else _find_unfreeze_scope(state, request, own, instances)


def _find_unfreeze_scope(
    state: ClusterState, request: ServiceRequest, own: ServiceRecord, instances: list[ServiceRecord]
) -> FreezeScope | None:
    """Return the scope of the unfreeze of one instance, or None if it needs no probe and the scheduler handles it."""
    if own.frozen and (holder := find_holding_node(state, own)):
        return FreezeScope(request=request, records=(), held_by=holder)
    if is_primary(own.name):
        return None
    probed = [own] if needs_survey(state, own) else []
    probed += (record for record in list_recipients(state, own) if not record.frozen)
    if not probed:
        return None
    if any(
        is_primary(r.name) and r.frozen and r.owner is not None and r.owner == own.owner for r in instances
    ):
        return None  # the scheduler refuses to separate a copy from its role
    return FreezeScope(request=request, records=(own,), probed=tuple(probed))


def _find_clone_scope(
    state: ClusterState, request: ServiceRequest, instances: list[ServiceRecord]
) -> FreezeScope | None:
    """Return the scope of a request for a whole clone, or None if it has been divided into steps already."""
    own, is_freeze = state.service(request.service), request.operation is Operation.FREEZE
    if any(isinstance(r, ServiceRequest) and r.parent == request.id for r in state.requests):
        return None
    # The ordinary service that the clone has replaced keeps its record, and its resources, while it is frozen.
    former = [own] if own is not None and own.frozen else []
    is_probed = not is_freeze and not (former and former[0].removed)
    probed = tuple(r for r in instances + former if is_probed and needs_survey(state, r))
    if not is_freeze:
        recipients = {other.name: other for r in instances + former for other in list_recipients(state, r)}
        probed += tuple(r for r in recipients.values() if not r.frozen and r not in instances)
    return FreezeScope(request=request, records=(*instances, *former), is_whole_clone=True, probed=probed)


def _omit_held_instances(state: ClusterState, scope: FreezeScope) -> FreezeScope:
    """Leave the copies on nodes in maintenance frozen, and the whole clone if a primary is on such a node.

    Those copies are still probed, because one of them may have been promoted by hand.
    """
    held = {r.name: node for r in scope.records if r.frozen and (node := find_holding_node(state, r))}
    if primary := next(filter(is_primary, held), None):
        return replace(scope, records=(), probed=(), held_by=held[primary])
    free = tuple(record for record in scope.records if record.name not in held)
    probed = scope.probed if any(record.frozen for record in free) else ()
    return replace(scope, records=free, probed=probed, held_by=min(held.values(), default=None))


def needs_survey(state: ClusterState, record: ServiceRecord) -> bool:
    """Return True for a frozen instance that the nodes must probe before it is unfrozen."""
    if not record.frozen:
        return False
    return record.name in index_instances(state.config)


def has_roles_or_fences(state: ClusterState, name: ServiceName) -> bool:
    """Return True for an instance whose outdated record could lead to a second primary or to a fencing."""
    service = index_instances(state.config).get(name)
    if service is None:
        return False
    return service.on_fail is OnFail.FENCE or bool(service.clone and service.clone.primaries)


def list_clone_instances(state: ClusterState, clone: ServiceName) -> list[ServiceRecord]:
    """Return the records of the primaries and copies of a present or former clone."""
    copies = select_by_prefix(state.services, make_copy_prefix(clone))
    found = (*select_by_prefix(state.services, "primary"), *copies)
    return [record for record in found if get_configured_name(record.name) == clone]


def iter_current_scopes(state: ClusterState) -> Iterator[FreezeScope]:
    """Yield the scopes of the requests whose turn it is.

    A freeze follows all earlier requests for its service. An unfreeze follows only freezes and unfreezes, because the
    others may be waiting for it.
    """
    asked: set[ServiceName] = set()
    suspending: set[ServiceName] = set()
    for request in state.requests:
        if not isinstance(request, ServiceRequest):
            continue
        name = get_configured_name(request.service)
        is_next = request.parent or name not in (
            asked if request.operation is Operation.FREEZE else suspending
        )
        if is_next and (scope := find_scope(state, request)) is not None:
            yield scope
        asked.add(name)
        if request.operation in FREEZE_OPERATIONS:
            suspending.add(name)


def list_scheduler_requests(state: ClusterState) -> tuple[ServiceRequest, ...]:
    """Return the service requests without those that have a scope, and without those that follow a survey."""
    requests = [r for r in state.requests if isinstance(r, ServiceRequest)]
    if not any(request.operation in FREEZE_OPERATIONS for request in requests):
        return tuple(requests)
    hidden = {request_id for r in requests if find_scope(state, r) for request_id in (r.id, r.parent)}
    for scope in iter_current_scopes(state):
        name, later = get_configured_name(scope.request.service), requests[requests.index(scope.request) :]
        if scope.probed:
            hidden.update(r.id for r in later if not r.parent and get_configured_name(r.service) == name)
    return tuple(request for request in requests if request.id not in hidden)


def find_refusal(state: ClusterState, scope: FreezeScope) -> Answer | None:
    """Return the answer for a request that cannot be carried out for one of its instances, and so is for none."""
    is_freeze = scope.request.operation is Operation.FREEZE

    def refuse(record: ServiceRecord, code: Code, why: Reason) -> Answer:
        text = ReasonCode.ABOUT_INSTANCE(service=record.name, cause=why) if scope.is_whole_clone else why
        return answer_request(scope.request, code, text)

    if scope.held_by is not None and not scope.records:
        text = ReasonCode.STAYS_FROZEN(cause=describe_node_maintenance(state, scope.held_by))
        return answer_request(scope.request, Code.FAIL, text)
    for record in (r for r in scope.records if r.frozen != is_freeze):
        if record.owner is not None and state.fence.victim(record.owner) is not None:
            return refuse(record, Code.FENCING, ReasonCode.OWNER_NOT_FENCED())
        if is_freeze and record.state not in _FREEZABLE:
            return refuse(record, Code.AGAIN, ReasonCode.WRONG_STATE(state=record.state.value))
        if is_freeze and record.intent is not None and record.owner is None and record.may_run_on:
            return refuse(record, Code.AGAIN, ReasonCode.HOST_AWAITED())
    return None


def awaits_operation(state: ClusterState, scope: FreezeScope) -> bool:
    """Return True for a freeze while one of its instances is starting, or its owner's daemon is restarting."""
    absent = {member.nodeid for member in state.members if member.status is not MemberStatus.ONLINE}
    return scope.request.operation is Operation.FREEZE and any(
        not record.frozen and (record.intent is not None or record.owner in absent)
        for record in scope.records
    )
