"""Whether a service is enabled, disabled or frozen, as the durable store records it, and for how long.

Part of `apply`.
"""

from collections.abc import Collection

from msgspec.structs import replace

from standfast.cluster.maintenance.freeze_requests import needs_survey
from standfast.cluster.maintenance.withdrawal import RESTORE_REQUEST_PREFIX
from standfast.cluster.state import ClusterState
from standfast.cluster.store.durable_store import (
    DISABLED,
    ENABLED,
    FREEZE,
    SERVICE,
    YES,
    RecordVersion,
    StoredRecord,
    get_record,
)
from standfast.cluster.store.store_replication import write_record, write_record_if_changed
from standfast.conf.instances import get_configured_name
from standfast.conf.model import Cluster, Recovery
from standfast.conf.policy_model import Role
from standfast.ids import NodeId, ServiceName
from standfast.services.identity_cache import cache_by_identity
from standfast.services.instance_index import (
    index_instances,
)
from standfast.services.scheduler.targets import Targets, index_targets
from standfast.services.state.proposal import ServiceRequest
from standfast.services.state.record import Flag, Goal, ServiceRecord, ServiceState
from standfast.services.state.sorted_records import find_changed_records, upsert_record
from standfast.wire.control.protocol import PERMANENT, UNTIL_FULL_STOP
from standfast.wire.operations import Operation
from standfast.wire.reasons import ReasonCode

STORED_OPERATIONS = frozenset({Operation.ENABLE, Operation.DISABLE, Operation.FREEZE, Operation.UNFREEZE})

_FREEZABLE = (ServiceState.STOPPED, ServiceState.STARTED, ServiceState.DISABLED)


def record_request(state: ClusterState, request: ServiceRequest) -> ClusterState:
    """Record a request that has been carried out."""
    if request.id.startswith(RESTORE_REQUEST_PREFIX) or request.results:  # the steps have been recorded
        return state
    if request.operation is Operation.UNFREEZE and (point := state.rollback_point) is not None:
        # A removed service can still be unfrozen, which a rollback must not undo.
        names = (request.service, get_configured_name(request.service))
        decisions = tuple(r for r in point.decisions if r.kind != FREEZE or r.name not in names)
        state = replace(state, rollback_point=replace(point, decisions=decisions))
    if request.for_whole_clone:  # for the instances that are added later
        clone = get_configured_name(request.service)
        state = write_record(
            state, _build_record(state, clone, request.operation, is_permanent=request.permanent)
        )
    state = write_record(
        state, _build_record(state, request.service, request.operation, is_permanent=request.permanent)
    )
    if state.distribution is None and request.service not in index_instances(state.config):
        return discard_removed_services(state)  # a later service of this name must not inherit the decision
    return state


def record_services(before: ClusterState, state: ClusterState) -> ClusterState:
    """Record changes that no finished request accounts for, and carry out stored decisions that had to wait."""
    for service in find_changed_records(before.services, state.services):
        old = before.service(service.name)
        if old is not None and _is_disabled(old) != _is_disabled(service):
            state = _record_enable_or_disable(state, service)
        if service.failed_stop and not service.removed:
            state = _record_failed_stop(state, service.name, service.failed_stop.goal)
        if old is None and not service.removed:
            for kind in (SERVICE, FREEZE):
                state = _inherit_clone_decision(state, kind, service.name)
        if old is None and (record := get_record(state.store, SERVICE, service.name)).value:
            state = restore_service(state, record)
        else:
            state = _enforce_stored_decision(state, service)
    return state if before.config is state.config else record_non_default_states(state)


def discard_removed_services(state: ClusterState) -> ClusterState:
    """Discard the decisions about services that are no longer configured.

    The members must have written the configuration: until then, a crash can bring the previous one back.
    """
    configured = list_autostart_defaults(state)
    for record in state.store:
        if record.kind in (SERVICE, FREEZE) and record.value and record.name not in configured:
            service = state.service(record.name)
            stays = record.kind == FREEZE and service is not None and service.frozen
            state = write_record_if_changed(
                state, StoredRecord(record.kind, record.name, temporary=YES if stays else "")
            )
    return state


def record_non_default_states(state: ClusterState) -> ClusterState:
    """Record the services that are not as their autostart says, or are frozen, and have no such record yet."""
    for name, default in list_autostart_defaults(state).items():
        service = state.service(name)
        if service is None:
            continue
        actual = DISABLED if _is_disabled(service) else ENABLED
        if actual != default and not get_record(state.store, SERVICE, name).value:
            state = write_record_if_changed(state, StoredRecord(SERVICE, name, temporary=actual))
        if service.frozen and not get_record(state.store, FREEZE, name).value:
            state = write_record_if_changed(state, StoredRecord(FREEZE, name, temporary=YES))
    return state


def restore_service(state: ClusterState, record: StoredRecord) -> ClusterState:
    """Put into effect a record that came from a node's disk."""
    for name in _index_clones(state.config).list_watched(ServiceName(record.name), Role.SECONDARY):
        if (
            name != record.name
            and record.value
            and get_record(state.store, record.kind, name).version == RecordVersion()
        ):
            state = _inherit_clone_decision(state, record.kind, name)
            state = restore_service(state, get_record(state.store, record.kind, name))
    service = state.service(record.name)
    if service is None or service.removed:
        return state
    if record.kind == FREEZE:
        if not record.value and needs_survey(state, service):
            return _request_stored_unfreeze(state, service.name)
        service = service if record.value else replace(service, flags=service.flags & ~int(Flag.FROZEN))
    elif (
        _is_disabled(service)
        and (record.value or list_autostart_defaults(state).get(service.name)) == ENABLED
    ):
        service = _set_state(service, ServiceState.STOPPED, record)
    return _enforce_stored_decision(_upsert_service_state(state, service), service)


def extend_clone_decisions(state: ClusterState, added: Collection[NodeId]) -> ClusterState:
    """Give the copies on added nodes the decisions about their whole clones.

    `restore_service` omits those of a node that was removed earlier: their emptied records look like an operator's enable.
    """
    for name in [record.name for record in state.services if record.pinned_to in added]:
        for kind in (SERVICE, FREEZE):
            state = _inherit_clone_decision(state, kind, name)
            if (record := get_record(state.store, kind, name)).value:
                state = restore_service(state, record)
    return state


def _request_stored_unfreeze(state: ClusterState, name: ServiceName) -> ClusterState:
    """Queue an unfreeze that another node has brought, so that the probes come first."""
    if not get_record(state.store, FREEZE, get_configured_name(name)).value:
        name = get_configured_name(name)
    request = ServiceRequest(
        id=f"{RESTORE_REQUEST_PREFIX}{state.epoch}-{state.index}-unfreeze-{name}",
        operation=Operation.UNFREEZE,
        service=name,
        asked_by=state.begun_by,
    )
    return state if request in state.requests else replace(state, requests=(*state.requests, request))


@cache_by_identity
def _index_clones(config: Cluster) -> Targets:
    return index_targets(index_instances(config).values())


def _inherit_clone_decision(state: ClusterState, kind: str, name: ServiceName) -> ClusterState:
    """Give a new instance of a clone the stored decision about the whole clone, unless it has one of its own."""
    shared = get_record(state.store, kind, get_configured_name(name))
    if not shared.value or get_record(state.store, kind, name).value:
        return state
    return write_record_if_changed(state, replace(shared, name=name))


def list_autostart_defaults(state: ClusterState) -> dict[ServiceName, str]:
    """Return ENABLED or DISABLED for each configured service and instance, according to its autostart."""
    return {
        service.name: ENABLED if service.autostart else DISABLED
        for service in (*state.config.rm.services, *index_instances(state.config).values())
    }


def find_state_lifetime(state: ClusterState, service: ServiceRecord, default: str | None) -> str:
    """Return how long a service stays disabled or enabled; "" if it just follows `default`, its autostart."""
    if default is None:
        return ""
    record = get_record(state.store, SERVICE, service.name)
    actual = DISABLED if _is_disabled(service) else ENABLED
    if actual == record.permanent:
        return PERMANENT
    return "" if actual == (record.permanent or default) else UNTIL_FULL_STOP


def find_freeze_or_drain_lifetime(state: ClusterState, kind: str, name: str) -> str:
    """Return how long a freeze or a drain that is in effect lasts."""
    return PERMANENT if get_record(state.store, kind, name).permanent else UNTIL_FULL_STOP


def _build_record(
    state: ClusterState, name: ServiceName, operation: Operation, *, is_permanent: bool = False
) -> StoredRecord:
    """Return the store record for an operation on a service.

    Any enable or unfreeze ends a permanent disable or freeze, because a service in use must return after a power loss.
    """
    if operation is Operation.UNFREEZE:
        return StoredRecord(FREEZE, name)
    kind = FREEZE if operation is Operation.FREEZE else SERVICE
    value = {Operation.FREEZE: YES, Operation.DISABLE: DISABLED}.get(operation, ENABLED)
    permanent = value if is_permanent else get_record(state.store, kind, name).permanent
    if (
        value == ENABLED
        and permanent
        and (permanent == DISABLED or list_autostart_defaults(state).get(name) == ENABLED)
    ):
        permanent = ""
    return StoredRecord(kind, name, permanent=permanent, temporary="" if value == permanent else value)


def disables_on_failure(state: ClusterState, name: ServiceName) -> bool:
    """Whether a service has recovery="disable"."""
    service = index_instances(state.config).get(name)
    return service is not None and service.recovery is Recovery.DISABLE


def _record_failed_stop(state: ClusterState, name: ServiceName, goal: Goal) -> ClusterState:
    """Store a disable whose stop failed at once: the service stays failed for an unknown time."""
    if goal is not Goal.DISABLE and not (goal is Goal.RECOVER and disables_on_failure(state, name)):
        return state
    is_permanent = any(r.permanent and r.operation is Operation.DISABLE for r in _list_requests(state, name))
    return write_record_if_changed(
        state, _build_record(state, name, Operation.DISABLE, is_permanent=is_permanent)
    )


def _record_enable_or_disable(state: ClusterState, service: ServiceRecord) -> ClusterState:
    """Store a change between disabled and enabled. A service that was merely found running stays disabled in the store."""
    if service.removed:
        return state
    if _is_disabled(service):
        return write_record_if_changed(state, _build_record(state, service.name, Operation.DISABLE))
    is_asked = any(request.operation is Operation.ENABLE for request in _list_requests(state, service.name))
    if is_asked or get_record(state.store, SERVICE, service.name).value != DISABLED:
        return write_record_if_changed(state, _build_record(state, service.name, Operation.ENABLE))
    return state


def _enforce_stored_decision(state: ClusterState, service: ServiceRecord) -> ClusterState:
    """Disable or freeze a service as stored, once no operation on it is in progress."""
    if service.intent is not None or service.removed:
        return state
    record = get_record(state.store, SERVICE, service.name)
    if record.value == DISABLED:
        if service.state is ServiceState.STOPPED:
            disabled = _set_state(service, ServiceState.DISABLED, record)
            explained = replace(disabled, because=service.because)  # a new record has its stored reason
            service = explained if service.is_new and explained.is_disabled_by_failure else disabled
            state = _upsert_service_state(state, service)
        elif service.owner is not None and not service.frozen:
            if _list_requests(state, service.name):
                return state
            request = ServiceRequest(
                id=f"{RESTORE_REQUEST_PREFIX}{state.epoch}-{state.index}-{service.name}",
                operation=Operation.DISABLE,
                service=service.name,
                asked_by=service.owner,
            )
            return replace(state, requests=(*state.requests, request))
    if (
        not service.frozen
        and service.state in _FREEZABLE
        and get_record(state.store, FREEZE, service.name).value
    ):
        return _upsert_service_state(state, replace(service, flags=service.flags | int(Flag.FROZEN)))
    return state


def _set_state(service: ServiceRecord, new: ServiceState, record: StoredRecord) -> ServiceRecord:
    """Set a service's state from a stored record.

    The new generation cancels any start that is already proposed. There is no such start while nodes still probe the
    service.
    """
    word = DISABLED if new is ServiceState.DISABLED else ENABLED
    permanent = ReasonCode.STORED_DISABLE if word == DISABLED else ReasonCode.STORED_ENABLE
    because = permanent() if record.permanent == word else ReasonCode.STORED_STATE(state=word)
    generation = 0 if service.is_new and service.may_run_on else service.generation + 1
    return replace(service, state=new, generation=generation, because=because)


def _list_requests(state: ClusterState, name: ServiceName) -> list[ServiceRequest]:
    return [r for r in state.requests if isinstance(r, ServiceRequest) and r.service == name]


def _is_disabled(service: ServiceRecord) -> bool:
    ends_debug_start = service.debug_node is not None and service.state is ServiceState.STOPPING
    return service.state is ServiceState.DISABLED or ends_debug_start


def _upsert_service_state(state: ClusterState, service: ServiceRecord) -> ClusterState:
    return replace(state, services=upsert_record(state.services, service))
