"""The JSON text of the records in the durable store.

The text is part of the replicated state, so the members must compute the same bytes whatever their release.
A field that is added to a stored record is therefore written only if it differs from its default.
"""

from functools import cache
from typing import Any

from msgspec import Struct
from msgspec.structs import FieldInfo, fields

from standfast.cluster.replication.releases import encode_without_fields, get_record_name, list_newer_fields
from standfast.wire.protocol_versions import PROTOCOL_VERSION_MIN

_OMITTED_IF_DEFAULT = {
    "Drained": ("reason",),
    "Intent": ("for_endpoint",),
    "ReplicationRecord": ("superseded", "followers", "deposed", "branch", "electorates", "is_provisional"),
}
"""By record type, the fields that were added after it was first stored, up to the previous release."""


def encode_stored_text(value: object) -> str:
    """Return the text under which a record, or a mapping of field values, is stored."""
    return encode_without_fields(value, _list_omitted_fields).decode()


def _list_omitted_fields(record: Struct) -> list[FieldInfo]:
    added = _list_added_fields(type(record))
    return [field for field in added if getattr(record, field.name) == field.default]


@cache
def _list_added_fields(kind: Any) -> tuple[FieldInfo, ...]:
    names = _OMITTED_IF_DEFAULT.get(get_record_name(kind), ())
    released = (field for field in fields(kind) if field.encode_name in names)
    return (*released, *list_newer_fields(kind, PROTOCOL_VERSION_MIN))
