"""Stores the fields of service records that must survive a restart of all daemons, and restores them.

field_lifetimes.py says which they are. Most values are temporary, so a cold start begins without them.
Part of `apply`.
"""

from collections.abc import Iterable
from typing import Any

from msgspec import ValidationError, convert, json
from msgspec.structs import fields, replace

from standfast.cluster.state import ClusterState, digest_document
from standfast.cluster.store.durable_store import (
    FIELDS,
    RecordVersion,
    Store,
    StoredRecord,
    decode_value,
    get_record,
    put_record,
    select_kind,
)
from standfast.cluster.store.field_lifetimes import LIFETIMES, Stored, Unit
from standfast.cluster.store.store_replication import write_record_if_changed
from standfast.cluster.store.stored_text import encode_stored_text
from standfast.conf.model import Cluster, ResourceElement
from standfast.ids import NodeId, ServiceName
from standfast.services.instance_index import resolve_instance_definitions
from standfast.services.modes import is_supervised
from standfast.services.scheduler.targets import has_failed_in_place
from standfast.services.state import transitions
from standfast.services.state.definition_changes import omit_description
from standfast.services.state.record import Goal, Intent, ServiceRecord, ServiceState
from standfast.services.state.sorted_records import find_changed_records, upsert_record
from standfast.wire.health import AgentFailure
from standfast.wire.reason_encoding import decode_reason_hook
from standfast.wire.reasons import ReasonCode

_STORED = {name: stored for name, stored in LIFETIMES["ServiceRecord"].items() if isinstance(stored, Stored)}
_DEFAULTS = {field.name: field.default for field in fields(ServiceRecord) if field.name in _STORED}
_SELECTORS = tuple((name, stored.select, _DEFAULTS[name]) for name, stored in _STORED.items())
_EARLIER_DEFINITION = -1  # differs from every config_version


def record_changed_fields(before: ClusterState, state: ClusterState) -> ClusterState:
    """Update the store for the service records that one log entry has changed, added or dropped."""
    for changed in find_changed_records(before.services, state.services):
        old = before.service(changed.name)
        if old is None and changed.removed:  # a joining node still runs it
            state = _restore_demand(state, changed)
        service = changed if old is not None else state.service(changed.name) or changed
        completed = _mark_departure(_keep_restart_counts(old, service))
        if completed is not service:
            state = replace(state, services=upsert_record(state.services, completed))
        values = _select_values(completed, state.config)
        if old is None or old.is_new != completed.is_new or values != _select_values(old, before.config):
            state = _write_values(state, completed, values)
    if len(before.services) != len(state.services) or before.config is not state.config:
        for record in select_kind(state.store, FIELDS):
            if record.value and state.service(record.name) is None and before.service(record.name):
                state = write_record_if_changed(state, StoredRecord(FIELDS, record.name))
    return state


def restore_fields(state: ClusterState, record: StoredRecord) -> ClusterState:
    """Put into effect a record from a node's store, unless the cluster has since decided about the service."""
    service = state.service(record.name)
    if service is None:
        return state
    stored = _decode_record(state, service, record)
    if stored is not None and (service.is_new or _is_unreported_failure(service, stored)):
        return replace(state, services=upsert_record(state.services, _merge_records(state, service, stored)))
    return _write_values(state, service, _select_values(service, state.config))


def encode_fields(state: ClusterState, service: ServiceRecord) -> StoredRecord:
    """Return the store record for a service record."""
    return _encode_values(state, service, _select_values(service, state.config))


def add_failure(
    store: Store, service: ServiceName, owner: NodeId, text: str, agent_failure: AgentFailure | None
) -> Store:
    """Add a failed status check to the owner's copy of the store. Any later write by the cluster supersedes it."""
    old = get_record(store, FIELDS, service)
    values = (decode_value(old, dict[str, Any]) or {}) | {
        "state": ServiceState.RECOVERABLE,
        "owner": owner,
        "intent": Intent(goal=Goal.RECOVER, origin=owner),
        "because": ReasonCode.CHECK_FAILED(text=text),
    }
    if agent_failure is not None:
        values["agent_failure"] = agent_failure
    record = StoredRecord(FIELDS, service, permanent=old.permanent, temporary=_encode_json(values))
    return store if record.value == old.value else put_record(store, record, RecordVersion())


def _select_values(service: ServiceRecord, config: Cluster) -> dict[str, Any]:
    """Return the values to store, by field. This runs for every service at each membership change."""
    values = {}
    for name, select, default in _SELECTORS:
        value = getattr(service, name) if select is None else select(service, config)
        if value is not None and value != default:
            is_earlier = _STORED[name].unit is Unit.DEFINITION and value != service.definition
            values[name] = _EARLIER_DEFINITION if is_earlier else value
    if service.is_disabled_by_failure:
        values["because"] = service.because
    return values


def _write_values(state: ClusterState, service: ServiceRecord, values: dict[str, Any]) -> ClusterState:
    return write_record_if_changed(state, _encode_values(state, service, values))


def _encode_values(state: ClusterState, service: ServiceRecord, values: dict[str, Any]) -> StoredRecord:
    """Encode cluster times as Unix times, and the current definition as a digest: config_versions are not kept."""
    encoded = dict(values)
    for name, value in values.items():
        if _STORED[name].unit is Unit.CLUSTER_TIME:
            encoded[name] = _shift_times(value, state.wall_s * 1000 - state.now_ms)
        elif _STORED[name].unit is Unit.DEFINITION:
            encoded[name] = _digest_definition(state.config, service.name) if value > 0 else ""
    permanent = {name: value for name, value in encoded.items() if _STORED[name].is_permanent}
    return StoredRecord(
        FIELDS, service.name, permanent=_encode_json(permanent), temporary=_encode_json(encoded)
    )


def _encode_json(values: dict[str, Any]) -> str:
    return encode_stored_text(values) if values else ""


def _decode_record(state: ClusterState, service: ServiceRecord, record: StoredRecord) -> ServiceRecord | None:
    """Return a service record with only the stored fields, or None if they are unreadable."""
    found = decode_value(record, dict[str, Any]) or {}
    values = {name: value for name, value in found.items() if name in _STORED}
    try:
        for name, value in values.items():
            if _STORED[name].unit is Unit.CLUSTER_TIME:
                values[name] = _shift_times(value, state.now_ms - state.wall_s * 1000)
            elif _STORED[name].unit is Unit.DEFINITION:
                # The earliest stores have a digest that includes the description.
                described = resolve_instance_definitions(state.config).get(service.name)
                is_current = value in (
                    _digest_definition(state.config, service.name),
                    _digest_tree(described),
                )
                values[name] = service.definition if is_current else _EARLIER_DEFINITION
        return convert({**values, "name": service.name}, ServiceRecord, dec_hook=decode_reason_hook)
    except ValidationError, TypeError:
        return None


def _merge_records(state: ClusterState, service: ServiceRecord, stored: ServiceRecord) -> ServiceRecord:
    """Return the service record with the stored fields. It stays new, and can be adopted, unless it had failed."""
    values = {name: getattr(stored, name) for name in _STORED}
    is_stopping = stored.state is ServiceState.RECOVERABLE and stored.owner is not None
    if not (is_stopping or stored.state is ServiceState.RECOVERING or has_failed_in_place(stored)):
        kept = {"state": service.state, "owner": None, "intent": None}
        return replace(service, **(values | kept | {"because": stored.because or service.because}))
    merged = replace(service, **values, generation=service.generation + 1, transition_s=state.wall_s)
    if merged.owner is None or merged.owner in merged.may_run_on:
        return merged
    gone = transitions.mark_gone_from_node(merged, merged.owner, ReasonCode.OWNER_LEFT(), state.wall_s)
    return transitions.update_state_dependent_fields(merged, gone)


def _is_unreported_failure(service: ServiceRecord, stored: ServiceRecord) -> bool:
    """Return True if the owner has stored a failed status check that it could not report."""
    is_running = is_supervised(service) and service.intent is None
    return is_running and stored.state is ServiceState.RECOVERABLE and stored.owner == service.owner


def _restore_demand(state: ClusterState, service: ServiceRecord) -> ClusterState:
    """Give a service that is no longer configured the capacity that it still uses."""
    stored = _decode_record(state, service, get_record(state.store, FIELDS, service.name))
    if stored is None or not stored.last_demand:
        return state
    restored = replace(service, last_demand=stored.last_demand)
    return replace(state, services=upsert_record(state.services, restored))


def _keep_restart_counts(old: ServiceRecord | None, service: ServiceRecord) -> ServiceRecord:
    """Undo the reset of the restart counts if an adopted service has only confirmed its definition."""
    if (
        old is None
        or old.running_definition
        or old.change_interrupts
        or not (old.restarts or old.failures_ms)
    ):
        return service
    is_confirmed = service.running_definition and service.generation == old.generation
    return replace(service, restarts=old.restarts, failures_ms=old.failures_ms) if is_confirmed else service


def _mark_departure(service: ServiceRecord) -> ServiceRecord:
    """Remember that a failed service is gone from its last node, even if that node must later confirm it again."""
    has_left = has_failed_in_place(service) and (
        service.has_left_last_owner or service.last_owner not in service.may_run_on
    )
    return (
        service if has_left == service.has_left_last_owner else replace(service, has_left_last_owner=has_left)
    )


def _shift_times(value: int | Iterable[int], offset_ms: int) -> int | list[int]:
    return value + offset_ms if isinstance(value, int) else [time_ms + offset_ms for time_ms in value]


def _digest_definition(config: Cluster, name: ServiceName) -> str:
    tree = resolve_instance_definitions(config).get(name)
    return _digest_tree(None if tree is None else omit_description(tree))


def _digest_tree(tree: ResourceElement | None) -> str:
    return digest_document(json.encode(tree).decode())
