"""Finds addresses and devices that several services hold.

An edit that adds a conflict is refused. A stored file that has one still loads, and the scheduler runs only one of the
services at a time (services/scheduler/conflicts.py).
"""

from collections import Counter
from collections.abc import Iterator, Mapping

from msgspec import Struct

from standfast.conf.checks.findings import Finding, SourcePosition, cite_line, warning
from standfast.conf.model import ResourceElement, ResourceManager, walk_resources
from standfast.conf.resource_identity import (
    DEVICE,
    Identifier,
    describe_exclusive_identifier,
    list_exclusive_identifiers,
)
from standfast.ids import ServiceName


class ResourceHolder(Struct, frozen=True):
    """A service that holds an address or a device, and the line of that resource."""

    service: ServiceName
    line: int
    identifier: Identifier


def find_resource_conflicts(
    rm: ResourceManager, disks: Mapping[str, str] | None = None
) -> dict[Identifier, list[ResourceHolder]]:
    """Return the holders, in file order, of each address or device that has several.

    `disks` maps device names to local device numbers, which reveal further names of one device.
    """
    holders: dict[Identifier, dict[ServiceName, ResourceHolder]] = {}
    for holder in _iter_holders(rm):
        key = holder.identifier
        if disks and key[:2] == DEVICE:
            key = (*DEVICE, disks.get(key[2], key[2]))
        holders.setdefault(key, {}).setdefault(holder.service, holder)
    return {key: list(found.values()) for key, found in holders.items() if len(found) > 1}


def check_resource_conflicts(rm: ResourceManager, disks: Mapping[str, str]) -> Iterator[Finding]:
    """Yield a warning for each service that holds an address or a device of an earlier service."""
    for first, *others in find_resource_conflicts(rm, disks).values():
        yield from (_report_conflict(first, other) for other in others)


def list_added_conflicts(old: ResourceManager, new: ResourceManager) -> list[Finding]:
    """Return a finding for each address or device that gains a further holder in `new`."""
    conflicts = find_resource_conflicts(new)
    known = Counter(
        {key: len(found) for key, found in find_resource_conflicts(old).items()} if conflicts else {}
    )
    return [
        _report_conflict(found[0], found[-1]) for key, found in conflicts.items() if len(found) > known[key]
    ]


def _report_conflict(first: ResourceHolder, other: ResourceHolder) -> Finding:
    return warning(
        SourcePosition(other.line),
        "I143",
        f"{other.service}: {describe_exclusive_identifier(other.identifier)} also belongs to {first.service} "
        f"({cite_line(first.line)}), and must not be active twice; remove it from one of them",
        brief=f"{describe_exclusive_identifier(other.identifier)} would belong to both {first.service} and "
        f"{other.service}; remove it from one of them",
    )


def _iter_holders(rm: ResourceManager) -> Iterator[ResourceHolder]:
    defaults: dict[str, dict[str, str]] = {}
    for element in rm.resource_defaults:
        defaults.setdefault(element.type.lower(), {}).update(element.attributes)
    shared: dict[tuple[str, str], ResourceElement] = {}
    for attribute in ("name", "address", "path"):  # what a `ref` names
        for element in rm.resources:
            shared.setdefault((element.type.lower(), element.get(attribute) or ""), element)
    for service in rm.services:
        for place in walk_resources(service.element.children):
            kind, reference = place.type.lower(), place.get("ref")
            definition = place if reference is None else shared.get((kind, reference), place)
            values = (*defaults.get(kind, {}).items(), *definition.attributes)
            for identifier in list_exclusive_identifiers(kind, values):
                yield ResourceHolder(service.name, place.line, identifier)
