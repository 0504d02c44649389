"""Finds the configuration changes that interrupt a running service, so that its dependents stop first."""

from collections.abc import Container, Iterable

from msgspec.structs import replace

from standfast.ids import ServiceName
from standfast.services.state.definition_changes import DefinitionChanges
from standfast.services.state.record import ServiceRecord


def mark_interrupting_changes(
    records: Iterable[ServiceRecord], changes: DefinitionChanges, needed: Container[ServiceName]
) -> tuple[ServiceRecord, ...]:
    """Mark the running instances that others rely on (`needed`) and whose new definition may stop a resource."""

    def is_interrupted(record: ServiceRecord) -> bool:
        return record.name in needed and record.owner is not None and changes.may_interrupt(record.name)

    return tuple(replace(r, change_interrupts=True) if is_interrupted(r) else r for r in records)


def clear_finished_interruption(record: ServiceRecord) -> ServiceRecord:
    """Return the record without the marks of a change that is complete, or that a stop has made unnecessary."""
    is_pending = record.running_definition != record.definition and record.owner is not None
    if record.running_digest and (record.interrupted or not is_pending):
        record = replace(record, running_digest="")
    if record.change_interrupts and not is_pending:
        return replace(record, change_interrupts=False, interrupted=False)
    return record
