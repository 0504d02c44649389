"""What a record of the durable store is about: its node, its service, and the words that describe it to operators."""

from msgspec.structs import replace

from standfast.cluster.config.renames import Renames, rename_instance
from standfast.cluster.store.durable_store import (
    ATTRIBUTE,
    DEPARTED,
    FREEZE,
    NODE,
    OUTDATED_LEASE,
    SERVICE,
    WAIVER,
    StoredRecord,
)
from standfast.conf.instances import get_copy_node
from standfast.ids import ServiceName
from standfast.wire.attributes import NodeAttribute
from standfast.wire.bans import list_bans, make_ban_name
from standfast.wire.steps.replacements import find_journal_service, make_journal_name


def find_record_node(record: StoredRecord) -> str:
    """Return the name of the node that a record describes, or "". A drain names its node by ID instead."""
    if record.kind == ATTRIBUTE:
        return record.name.rpartition(" ")[0]
    if record.kind in (SERVICE, FREEZE):
        return get_copy_node(record.name) or ""
    return record.name if record.kind in (NODE, WAIVER, OUTDATED_LEASE, DEPARTED) else ""


def find_record_service(record: StoredRecord) -> ServiceName | None:
    """Return the service or instance that a record enables, disables, freezes or bans, or whose journal it is."""
    if record.kind in (SERVICE, FREEZE):
        return ServiceName(record.name)
    if record.kind != ATTRIBUTE:
        return None
    node, _, name = record.name.rpartition(" ")
    if not node and (clone := find_journal_service(name)):
        return ServiceName(clone)
    return next((ServiceName(ban.service) for ban in list_bans([NodeAttribute(node, name, "")])), None)


def rename_record(record: StoredRecord, renames: Renames) -> StoredRecord | None:
    """Return the record under the new name of its service, or None if it is not about a renamed service."""
    service = find_record_service(record)
    if service is None or (name := rename_instance(service, renames)) == service:
        return None
    if record.kind != ATTRIBUTE:
        return replace(record, name=name)
    make_name = make_journal_name if _is_journal(record) else make_ban_name
    return replace(record, name=f"{find_record_node(record)} {make_name(name)}")


def describe_service_decision(record: StoredRecord) -> str:
    """Return the decision in a record about a service, such as "disabled" or "banned from node1"."""
    if _is_journal(record):
        return "in an unconfirmed restore or upgrade"
    if record.kind == ATTRIBUTE:
        return f"banned from {find_record_node(record)}"
    return "frozen" if record.kind == FREEZE else record.value


def _is_journal(record: StoredRecord) -> bool:
    return record.kind == ATTRIBUTE and bool(find_journal_service(record.name.rpartition(" ")[2]))
