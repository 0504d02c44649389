"""Every field of the replicated state has a declared lifetime, and the stored fields of a service come back."""

import pytest
from msgspec import inspect
from msgspec.structs import replace

from standfast.cluster.replication.initial_state import create_service_records
from standfast.cluster.state import ClusterState
from standfast.cluster.store.durable_store import FIELDS, StoredRecord
from standfast.cluster.store.field_lifetimes import LIFETIMES, Stored, Unit
from standfast.cluster.store.stored_fields import encode_fields, restore_fields
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.services.state.record import Goal, Intent, ServiceRecord, ServiceState
from standfast.wire.health import AgentFailure
from standfast.wire.reasons import ReasonCode

TYPES = {field.name: field.type for field in inspect.type_info(ServiceRecord).fields}
STORED = {name: one for name, one in LIFETIMES["ServiceRecord"].items() if isinstance(one, Stored)}
RECOVERY = {
    "state": ServiceState.RECOVERABLE,
    "intent": Intent(goal=Goal.RECOVER, origin=2),
    "because": ReasonCode.CHECK_FAILED(text="no answer"),
    "owner": 2,
}
# A field with a `select` function is stored only in certain situations.
SITUATIONS = {
    "first_run_ms": {"first_run_ms": 1, "failing_since_ms": 2},
    **dict.fromkeys(RECOVERY, RECOVERY),
    "agent_failure": {
        **RECOVERY,
        "agent_failure": AgentFailure(
            text="no answer",
            action="status",
            resource_type="ip",
            resource="a",
            result="failed",
            agent_message="",
        ),
    },
    "last_owner": {"state": ServiceState.FAILED, "last_owner": 2},
    "evaluate": {"owner": 1, "home": 2, "evaluate": 1},
}


def collect_fields(kind, found):
    if isinstance(kind, inspect.StructType):
        if kind.cls.__name__ in found or kind.cls.__module__.startswith("standfast.conf."):
            return found
        found[kind.cls.__name__] = {field.name for field in kind.fields}
    parts = [part for name in ("types", "fields", "item_types") for part in getattr(kind, name, ())]
    parts += [getattr(kind, name) for name in ("type", "item_type", "value_type") if hasattr(kind, name)]
    for part in parts:
        collect_fields(part, found)
    return found


def make_sample(kind):
    """Return a value of this type that is not a default."""
    match kind:
        case inspect.UnionType():
            return make_sample(kind.types[0])
        case inspect.VarTupleType():
            return (make_sample(kind.item_type),)
        case inspect.TupleType():
            return tuple(map(make_sample, kind.item_types))
        case inspect.StructType():
            return kind.cls(**{field.name: make_sample(field.type) for field in kind.fields})
        case inspect.EnumType():
            return list(kind.cls)[-1]
        case inspect.CustomType():
            return ReasonCode.START_FAILED(text="exit 1")
        case _:
            return {inspect.BoolType: True, inspect.IntType: 1, inspect.StrType: "x"}[type(kind)]


@pytest.fixture(scope="module")
def state():
    """A state whose service has just been created, as when the cluster is formed."""
    running = ConstrainedCluster('<service name="web"/>').state
    return replace(running, services=create_service_records(running.config, may_run_on=(1, 2, 3)))


def test_every_field_is_stored_rebuilt_or_safe_to_lose():
    found = collect_fields(inspect.type_info(ClusterState), {})
    actual = {f"{kind}.{name}" for kind, names in found.items() for name in names}
    declared = {f"{kind}.{name}" for kind, names in LIFETIMES.items() for name in names}
    assert sorted(actual ^ declared) == [], "update cluster/store/field_lifetimes.py"


@pytest.mark.parametrize("name", STORED)
def test_stored_field_of_a_service_comes_back(state, name):
    service = replace(state.services[0], **SITUATIONS.get(name) or {name: make_sample(TYPES[name])})
    assert getattr(service, name) != getattr(state.services[0], name)
    (restored,) = restore_fields(state, encode_fields(state, service)).services
    assert getattr(restored, name) == getattr(service, name)


def test_times_keep_their_age_although_cluster_time_begins_again(state):
    assert STORED["failures_ms"].unit is Unit.CLUSTER_TIME
    record = encode_fields(replace(state, now_ms=90_000), replace(state.services[0], failures_ms=(80_000,)))
    later = replace(state, now_ms=0, wall_s=state.wall_s + 5)
    assert restore_fields(later, record).services[0].failures_ms == (-15_000,)


@pytest.mark.parametrize("value", ["{", "[]", '{"failures_ms": "x"}', '{"state": "lost"}', '{"later": 1}'])
def test_unreadable_or_unknown_values_are_ignored(state, value):
    record = StoredRecord(FIELDS, "service:web", temporary=value)
    assert restore_fields(state, record).services == state.services
