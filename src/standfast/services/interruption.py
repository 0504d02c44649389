"""Finds the configuration changes that interrupt a running service, so that its dependents stop first."""

from collections.abc import Container, Iterable

from msgspec.structs import replace

from standfast.conf.model import ResourceElement
from standfast.ids import ServiceName
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.services.handover import Definitions
from standfast.services.record import ServiceRecord

_RECONFIGURABLE = {
    kind: {p.name for p in agent.parameters if p.reconfig} for kind, agent in BUILTIN_AGENTS.items()
}


def mark_interrupting_changes(
    records: Iterable[ServiceRecord], before: Definitions, after: Definitions, needed: Container[ServiceName]
) -> tuple[ServiceRecord, ...]:
    """Mark the running instances that others rely on (`needed`) and whose new definition may stop a resource."""

    def is_interrupted(record: ServiceRecord) -> bool:
        if record.name not in needed or record.owner is None:
            return False
        name = record.name
        return name in before and name in after and not _keeps_running(before[name], after[name])

    return tuple(replace(r, change_interrupts=True) if is_interrupted(r) else r for r in records)


def clear_finished_interruption(record: ServiceRecord) -> ServiceRecord:
    """Return the record without the marks of a change that is complete, or that a stop has made unnecessary."""
    is_pending = record.running_definition != record.definition and record.owner is not None
    if record.change_interrupts and not is_pending:
        return replace(record, change_interrupts=False, interrupted=False)
    return record


def _keeps_running(old: ResourceElement, new: ResourceElement) -> bool:
    """Return True if no resource stops. Only the built-in agents are known to every node, so others are assumed to."""
    if old.type != new.type:
        return False
    harmless = _RECONFIGURABLE.get(old.type.lower(), ())
    changed = set(old.attributes).symmetric_difference(new.attributes)
    return all(name in harmless or name.startswith("__") for name, _ in changed) and all(
        any(_keeps_running(child, other) for other in new.children) for child in old.children
    )
