"""Nodes of two releases in one cluster: what this release has added to the records of the previous one.

All members apply the same entries and compare digests of their states. A node of the previous release drops fields that it
does not know. While one is a member, the digests leave those fields out and `apply` computes what that release computes
(`ClusterState.protocol` is never higher than the lowest version among the members).
How to add a field: docs/dev/development.md.
"""

from collections.abc import Callable, Iterable
from functools import cache
from operator import is_
from typing import Any

from msgspec import NODEFAULT, Struct, json, to_builtins
from msgspec.structs import FieldInfo, fields, replace

from standfast.conf.service_attributes import LATER_ATTRIBUTES
from standfast.wire.control.replicas import ChangeReplica
from standfast.wire.operations import Operation
from standfast.wire.protocol_versions import PROTOCOL_VERSION_MIN
from standfast.wire.reason_encoding import decode_reason, encode_exact_reason, encode_reason
from standfast.wire.reasons import Reason

FIELDS_SINCE: dict[str, int] = {
    **{f"Service.{attribute.field}": attribute.since for attribute in LATER_ATTRIBUTES},
    "Maintenance.leases": 8,
    "ServiceToCheck.needs_data": 8,
    "Objection.is_sole_copy": 8,
    "Cut.method": 8,
    "ClusterState.directories": 8,
    "Member.directories": 8,
    "ResourcePart.lag_s": 8,
    "FenceDaemon.forbids_power_probe": 8,
    "CutRequest.method": 8,
    "FencedRequest.drill_result": 8,
    "CheckReport.is_physical": 8,
    "EndpointResults.stale_copies": 8,
    "ServiceRecord.stale_copies": 8,
    **{f"Replication.{name}": 8 for name in ("upstream", "upstream_port", "upstream_identity")},
    "ReplicationRecord.has_followed": 8,
    "ReplicaReport.upstream": 8,
}
"""The version that added a field to an existing record, by the encoded names of both. Each such field has a default."""

KINDS_SINCE: dict[str, int] = {
    "LeaseSuspension": 8,
    "restart-primary": 8,
    "restart-resource": 8,
    "JobRequest": 8,
    "DrillResult": 8,
    "UpstreamLink": 8,
    **dict.fromkeys(("DirectoriesReported", "DirectoryRecord", "DirectoryState", "CopyReport"), 8),
    **dict.fromkeys(("CopyLink", "CopyPhase", "SetAside"), 8),
}
"""The version that added a record type, an enumeration or one of its values ("ServiceState.paused").

The previous release cannot read them, except inside a field that it drops. None is sent or put into the state before
`ClusterState.protocol` is that high, nor is one sent while an older node is in the view and not yet a member.
"""

_LAST_FIELD_VERSION = max(FIELDS_SINCE.values(), default=PROTOCOL_VERSION_MIN)


def get_min_protocol_for_type(record: Struct) -> int:
    """Return the first supported protocol version that can read this type of entry, fact, request or proposal."""
    if isinstance(operation := getattr(record, "operation", None), Operation):
        return KINDS_SINCE.get(f"Operation.{operation}", PROTOCOL_VERSION_MIN)
    since = KINDS_SINCE.get(get_record_name(type(record)), PROTOCOL_VERSION_MIN)
    if isinstance(change := getattr(record, "change", None), ChangeReplica):
        return KINDS_SINCE.get(f"ReplicaAction.{change.action}", since)
    return since


def encode_for_protocol(part: object, protocol: int) -> bytes:
    """Return the JSON of a part of the state, as a node that speaks this version of the protocol writes it."""
    if protocol >= _LAST_FIELD_VERSION:
        return json.encode(part, order="deterministic", enc_hook=encode_exact_reason)
    return encode_without_fields(part, lambda record: list_newer_fields(type(record), protocol))


def encode_without_fields(part: object, select: Callable[[Struct], Iterable[FieldInfo]]) -> bytes:
    """Return the JSON of a value without the fields that `select` returns for each record in it."""
    plain = to_builtins(part, order="deterministic", enc_hook=encode_reason)
    _drop_fields(part, plain, select)
    return json.encode(plain)


@cache
def list_newer_fields(kind: Any, protocol: int) -> tuple[FieldInfo, ...]:
    """Return the fields of a record type that were added after this protocol version."""
    return tuple(field for field, since in _list_fields_with_min_protocol(kind) if since > protocol)


def reset_newer_protocol_fields[Record: Struct](record: Record, protocol: int) -> Record:
    """Return the record with defaults in all fields, at any depth, that were added after this protocol version."""
    if protocol >= _LAST_FIELD_VERSION:
        return record
    changes = {}
    for field, since in _list_fields_with_min_protocol(record.__class__):
        value = getattr(record, field.name)
        if since <= protocol:
            reset = _reset_nested_newer_fields(value, protocol)
        else:
            reset = field.default_factory() if field.default is NODEFAULT else field.default
        if reset is not value:
            changes[field.name] = reset
    return replace(record, **changes) if changes else record


def _reset_nested_newer_fields(value: object, protocol: int) -> object:
    """Reset later fields within a value. An unchanged value keeps its identity, by which callers detect changes."""
    if isinstance(value, Struct):
        return reset_newer_protocol_fields(value, protocol)
    if isinstance(value, Reason):  # equal reasons can have different codes, which a later digest would cover
        decoded = decode_reason(encode_reason(value))
        return value if encode_exact_reason(decoded) == encode_exact_reason(value) else decoded
    if isinstance(value, tuple):
        items = tuple(_reset_nested_newer_fields(item, protocol) for item in value)
        return value if all(map(is_, items, value, strict=True)) else items
    if isinstance(value, (dict, frozendict)):
        mapping = {key: _reset_nested_newer_fields(item, protocol) for key, item in value.items()}
        return value if all(map(is_, mapping.values(), value.values(), strict=True)) else type(value)(mapping)
    return value


def _drop_fields(value: object, plain: Any, select: Callable[[Struct], Iterable[FieldInfo]]) -> None:
    """Remove the selected fields from `plain`, which is `value` converted to built-in types."""
    if isinstance(value, Struct) and not value.__struct_config__.array_like:  # an array cannot gain fields
        for dropped in select(value):
            plain.pop(dropped.encode_name, None)
        for field, _ in _list_fields_with_min_protocol(value.__class__):
            if isinstance(part := plain.get(field.encode_name), (dict, list, tuple)):
                _drop_fields(getattr(value, field.name), part, select)
    elif isinstance(value, tuple):
        for item, part in zip(value, plain, strict=True):
            _drop_fields(item, part, select)
    elif isinstance(value, (dict, frozendict)):
        for key, item in value.items():
            _drop_fields(item, plain[key], select)


@cache
def _list_fields_with_min_protocol(kind: Any) -> tuple[tuple[FieldInfo, int], ...]:
    name = get_record_name(kind)
    return tuple(
        (field, FIELDS_SINCE.get(f"{name}.{field.encode_name}", PROTOCOL_VERSION_MIN))
        for field in fields(kind)
    )


def get_record_name(kind: type[Struct]) -> str:
    """Return the tag of a record type, or its class name if it has no tag."""
    return str(kind.__struct_config__.tag or kind.__name__)
