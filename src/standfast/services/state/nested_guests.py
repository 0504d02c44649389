"""Finds the running guests that a new configuration moves into a service."""

from collections.abc import Iterable, Iterator, Mapping

from standfast.conf.model import ResourceElement
from standfast.ids import ServiceName
from standfast.services.state.record import RUNNING_STATES, ServiceRecord, is_guest
from standfast.services.state.restart_needed import LEFT_OUT


def find_newly_nested_guests(
    records: Iterable[ServiceRecord], after: Mapping[ServiceName, ResourceElement]
) -> tuple[ServiceName, ...]:
    """Return the running standalone guests that become part of a service in `after`.

    Such a guest would be left running when it is removed, and then be started a second time by the service.
    """
    gone = [r.name for r in records if r.name not in after and is_guest(r.name) and _may_be_running(r)]
    inside = {name for element in (after.values() if gone else ()) for name in _iter_guest_names(element)}
    return tuple(name for name in gone if name in inside)


def _may_be_running(record: ServiceRecord) -> bool:
    return record.state in RUNNING_STATES or bool(record.may_run_on)


def _iter_guest_names(element: ResourceElement) -> Iterator[str]:
    """Yield the names that the guests below an element would have as services of their own."""
    for child in element.children:
        if child.type != LEFT_OUT:
            if child.type.lower() == "vm":
                yield from (f"vm:{value}" for name, value in child.attributes if name == "name")
            yield from _iter_guest_names(child)
