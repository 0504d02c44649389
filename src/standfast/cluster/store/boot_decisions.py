"""The part of the durable store that a boot server keeps for diskless nodes.

A boot server can be arbitrarily out of date, so its copy holds only what operators have decided or tested. Nothing in it
says where a service may be running, which node is off, or which copy of the data is the newest.
Source: docs/dev/decisions/durable-store.md.
"""

from msgspec import Struct, json

from standfast.cluster.store.durable_store import (
    ATTRIBUTE,
    DISTRUST,
    DRAIN,
    DRILLED,
    FREEZE,
    MAINTENANCE,
    METHOD_DRILLS,
    SERVICE,
    VALUE_BYTES_MAX,
    RecordVersion,
    Store,
    StoredRecord,
)
from standfast.decoding import from_json
from standfast.wire.acknowledgements import ACCEPTED_FILE_PREFIX, ACKNOWLEDGED_PREFIX
from standfast.wire.bans import BAN_PREFIX
from standfast.wire.boot_receipt import make_receipt
from standfast.wire.checksum import verify_checksum
from standfast.wire.node_maintenance import MAINTENANCE_ATTRIBUTE

# A drill applies only to the settings that it has tested, and comes with the evidence against the same devices.
BOOT_KINDS = (SERVICE, FREEZE, DRAIN, MAINTENANCE, METHOD_DRILLS, DRILLED, DISTRUST)


class BootDecisions(Struct, frozen=True):
    """The decisions as of a log position: the view in which the epoch began, and the index of an entry."""

    position: tuple[int, int] = (0, 0)
    records: Store = ()


def select_boot_records(store: Store) -> Store:
    """Return the permanent values of operators' decisions, including the cleared ones, which override older copies.

    The versions lose their epoch. A diskless cluster counts its epochs from 1 after each outage, and what it decides
    then must supersede every copy from before.
    """
    return tuple(
        StoredRecord(record.kind, record.name, RecordVersion(0, record.version.stamp), record.permanent)
        for record in store
        if _is_operator_decision(record)
    )


def make_decisions_receipt(records: Store) -> bytes:
    """Return the line with which a boot server confirms these values. Versions and cleared records do not affect it."""
    return make_receipt(json.encode([(r.kind, r.name, r.permanent) for r in records if r.permanent]))


def decode_boot_decisions(data: bytes) -> BootDecisions:
    """Parse a node's offer or a boot server's copy. Raises UnreadableError."""
    verify_checksum(data)
    return from_json(data, BootDecisions, bytes_max=VALUE_BYTES_MAX)


def _is_operator_decision(record: StoredRecord) -> bool:
    if record.kind == ATTRIBUTE:  # agents may use any other attribute to describe their data
        name = record.name.rpartition(" ")[2]
        return (
            name.startswith((BAN_PREFIX, ACKNOWLEDGED_PREFIX, ACCEPTED_FILE_PREFIX))
            or name == MAINTENANCE_ATTRIBUTE
        )
    return record.kind in BOOT_KINDS
