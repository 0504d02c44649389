"""Handovers of resources between services as protocol versions 1 and 2 compute them; handover.py has the current rules.

Pure. A cluster with a node of an earlier release must reach the same state as that node, so the results may not change.
"""

from collections.abc import Collection, Iterable, Mapping

from msgspec.structs import replace

from standfast.conf.model import ResourceElement
from standfast.conf.resource_manager import plain_address
from standfast.ids import ServiceName
from standfast.resources.identity import Identifier
from standfast.services.record import RUNNING_STATES, ServiceRecord, is_guest
from standfast.services.restart_needed import LEFT_OUT, redefined

_TELLING = frozenset({"name", "address", "device", "vg_name"})
"""Attributes by which a resource is known again, whatever the service."""

Definitions = Mapping[ServiceName, ResourceElement]


def mark_moved_resources(
    old: Collection[ServiceRecord], new: Iterable[ServiceRecord], before: Definitions, after: Definitions
) -> tuple[ServiceRecord, ...]:
    """Return the `new` records with what each must release or wait for; `old` preceded them."""
    taking, left = givers(old, before, after), leftovers(old, before, after)
    return tuple(
        replace(
            r,
            takes_from=r.takes_from if r.removed else taking.get(r.name, ()),
            leftovers=left.get(r.name, ()),
        )
        for r in new
    )


def leftovers(
    records: Iterable[ServiceRecord], before: Definitions, after: Definitions
) -> dict[ServiceName, tuple[Identifier, ...]]:
    """Return for each running service the resources that it may still have, and that it has not in `after`."""
    found: dict[ServiceName, tuple[Identifier, ...]] = {}
    others = redefined(before, after)
    for record in records:
        kept = (
            record.leftovers if record.leftovers and _holds_on(record) else ()
        )  # of an earlier configuration
        if (kept or record.name in others) and _runs(record):
            old, new = before.get(record.name), after.get(record.name)
            had = frozenset(kept).union(_things(old) if old is not None else ())
            found[record.name] = tuple(sorted(had - (_things(new) if new is not None else frozenset())))
    return {service: things for service, things in found.items() if things}


def givers(
    records: Iterable[ServiceRecord], before: Definitions, after: Definitions
) -> dict[ServiceName, tuple[ServiceName, ...]]:
    """Return for each service that gets a resource which running ones may still have which services those are, in order."""
    records = tuple(records)
    holders: dict[Identifier, set[ServiceName]] = {}
    for service, things in leftovers(records, before, after).items():
        for thing in things:
            holders.setdefault(thing, set()).add(service)
    if not holders:
        return {}
    awaited = {r.name: _holding(r, records) for r in records if r.takes_from}
    found: dict[ServiceName, tuple[ServiceName, ...]] = {}
    for service, element in after.items():
        wanted = _things(element) & holders.keys()
        own = _things(before[service]) if wanted and service in before else frozenset()
        names = {
            giver
            for thing in wanted
            for giver in holders[thing]
            if thing not in own or giver in awaited.get(service, ())
        }
        if names:
            found[service] = tuple(sorted(names))
    return found


def exchange(taking: Mapping[ServiceName, Collection[ServiceName]]) -> tuple[ServiceName, ...]:
    """Return services that would wait for each other for ever, since each gets something of the next; () for none."""
    rest = {service: set(names) for service, names in taking.items()}
    while free := [service for service, names in rest.items() if not names & rest.keys()]:
        for service in free:
            del rest[service]
    return tuple(sorted(rest))


def taken_in(records: Iterable[ServiceRecord], after: Definitions) -> tuple[ServiceName, ...]:
    """Return guests that stood alone and become part of a service: they would be let run on, and start there once more."""
    gone = [r.name for r in records if r.name not in after and is_guest(r.name) and _runs(r)]
    inside = {
        f"vm:{value}"
        for one in (after.values() if gone else ())
        for kind, name, value in _things(one)
        if (kind, name) == ("vm", "name")
    }
    return tuple(name for name in gone if name in inside)


def _holding(record: ServiceRecord, records: Iterable[ServiceRecord]) -> tuple[ServiceName, ...]:
    """Return the services that have not yet let go of what this one gets from them."""
    if not record.takes_from:
        return ()
    return tuple(r.name for r in records if r.name in record.takes_from and _holds_on(r))


def _holds_on(giver: ServiceRecord) -> bool:
    return _runs(giver) and (giver.removed or giver.running_definition != giver.definition)


def _runs(record: ServiceRecord) -> bool:
    return record.state in RUNNING_STATES or bool(record.may_run_on)


def _things(element: ResourceElement) -> frozenset[Identifier]:
    """Return what is known of the resources below a service, as (type, attribute, value)."""
    children = [child for child in element.children if child.type != LEFT_OUT]
    own = {
        (child.type.lower(), name, plain_address(value) if name == "address" else value)
        for child in children
        for name, value in child.attributes
        if name in _TELLING
    }
    return frozenset(own.union(*(_things(child) for child in children)))
