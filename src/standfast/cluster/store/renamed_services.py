"""Carries operators' decisions over to the new name of a renamed service.

A RENAME record links both names until the old one is gone from the disks and the nodes. Part of `apply`.

A node that runs apart can still decide about the old name. A LONE_RENAME record lets the merge carry that over too.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from standfast.cluster.config.renames import Renames, rename_instance
from standfast.cluster.maintenance.withdrawal import RENAME_REQUEST_PREFIX
from standfast.cluster.state import ClusterState
from standfast.cluster.store.decision_subjects import find_record_service, rename_record
from standfast.cluster.store.durable_store import (
    ATTRIBUTE,
    FIELDS,
    LONE_RENAME,
    RENAME,
    Store,
    StoredRecord,
    get_record,
    merge_stores,
    select_kind,
)
from standfast.cluster.store.lone_updates import can_absent_nodes_start
from standfast.cluster.store.store_replication import write_record, write_record_if_changed
from standfast.cluster.store.stored_fields import restore_fields
from standfast.cluster.store.stored_services import record_request
from standfast.conf.instances import get_configured_name
from standfast.ids import ServiceName
from standfast.services.scheduler.targets import has_failed_in_place
from standfast.services.state.proposal import ServiceRequest
from standfast.services.state.record import ServiceState
from standfast.wire.operations import Operation
from standfast.wire.reasons import ReasonCode


def carry_over_decisions(state: ClusterState, renames: Renames) -> ClusterState:
    """Copy the decisions about renamed services, including a disable or freeze that is still in progress."""
    if not renames:
        return state
    copies = [copy for record in state.store if record.value and (copy := rename_record(record, renames))]
    for copy in copies:
        state = write_record(state, copy)
    names = list(filter(None, map(find_record_service, copies)))
    for request in state.requests:
        if isinstance(request, ServiceRequest) and request.operation in (Operation.DISABLE, Operation.FREEZE):
            name = rename_instance(request.service, renames)
            if name != request.service:
                state = record_request(state, replace(request, service=name))
                names.append(name)
    decided = set(map(get_configured_name, names))
    # replicas/renamed_records.py follows the link.
    decided.update(new for old, new in renames.items() if old in state.replicas)
    for old, new in sorted(renames.items()):
        if new in decided:
            state = write_record(state, StoredRecord(RENAME, old, permanent=new))
    return _carry_over_fields(_record_lone_renames(state, renames), renames)


def follow_lone_renames(stores: Iterable[Store]) -> list[Store]:
    """Return the stores to merge, plus the decisions of each under the new names that it has missed.

    These keep their versions, so the later decision still wins.
    """
    given = list(stores)
    links = merge_stores(select_kind(store, LONE_RENAME) for store in given)
    copies: list[Store] = []
    for store in given if links else ():
        missed = {
            ServiceName(link.name): ServiceName(link.value)
            for link in links
            if get_record(store, LONE_RENAME, link.name).version < link.version
        }
        renamed = (rename_record(record, missed) for record in store if record.value)
        copies.append(tuple(filter(None, renamed)))
    return given + copies


def list_unfinished_renames(state: ClusterState) -> Renames:
    """Return the renames with decisions or a replication record, whose old name is still in use."""
    return {ServiceName(r.name): ServiceName(r.value) for r in select_kind(state.store, RENAME) if r.value}


def unfreeze_other_names(state: ClusterState, request: ServiceRequest) -> ClusterState:
    """Repeat a finished unfreeze for the service's other name. A frozen service keeps running under the old one."""
    if request.operation is not Operation.UNFREEZE or request.parent:
        return state
    for old, new in list_unfinished_renames(state).items():
        name = rename_instance(request.service, {old: new, new: old})
        is_frozen = any(r.frozen and name in (r.name, get_configured_name(r.name)) for r in state.services)
        if name != request.service and is_frozen:
            repeated = ServiceRequest(
                id=f"{RENAME_REQUEST_PREFIX}{state.epoch}-{state.index}-{name}",
                operation=Operation.UNFREEZE,
                service=name,
                asked_by=request.asked_by,
            )
            state = replace(state, requests=(*state.requests, repeated))
    return state


def discard_old_names(state: ClusterState) -> ClusterState:
    """Discard the bans and journals of removed services, and the links of renames that are complete."""
    configured = {service.name for service in state.config.rm.services}
    remaining = {get_configured_name(record.name) for record in state.services if record.removed}
    for record in state.store:
        banned = find_record_service(record) if record.kind == ATTRIBUTE else None
        is_complete = record.kind == RENAME and record.name not in remaining
        if is_complete or (banned and get_configured_name(banned) not in configured):
            state = write_record_if_changed(state, StoredRecord(record.kind, record.name))
    return state


def _record_lone_renames(state: ClusterState, renames: Renames) -> ClusterState:
    """Link the old names to the new ones if absent nodes can start alone. An earlier link follows a second rename."""
    if not can_absent_nodes_start(state):
        return state
    for link in select_kind(state.store, LONE_RENAME):
        if (new := renames.get(ServiceName(link.value))) is not None:
            state = write_record(state, replace(link, permanent=new))
    for old, new in sorted(renames.items()):
        state = write_record(state, StoredRecord(LONE_RENAME, old, permanent=new))
    return state


def _carry_over_fields(state: ClusterState, renames: Renames) -> ClusterState:
    """Copy what the cluster remembers of each service, such as a block. A recovery or failed stop ends with the old name."""
    for record in select_kind(state.store, FIELDS):
        old = state.service(record.name)
        if old is None or not record.value or (name := rename_instance(old.name, renames)) == old.name:
            continue
        is_recovering = old.state in (ServiceState.RECOVERABLE, ServiceState.RECOVERING)
        if is_recovering or (has_failed_in_place(old) and old.because.code is not ReasonCode.ON_FAIL_BLOCK):
            continue
        copy = replace(record, name=name)
        state = restore_fields(state, copy) if state.halt is None else write_record(state, copy)
    return state
