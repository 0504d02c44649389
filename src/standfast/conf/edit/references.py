"""Finds references in cluster.conf to fence devices, failover domains, shared resources and services.

Pure.
"""

from collections.abc import Iterator, Mapping

from msgspec import Struct

from standfast.conf.edit.element_paths import LocatedElement, get_display_name, iter_descendants
from standfast.conf.service_attributes import parse_dependency
from standfast.conf.syntax.document import Document, Element
from standfast.conf.syntax.service_elements import CLONE, GROUPS, RULE_ELEMENTS

_KINDS = {"fencedevice": "fence device", "failoverdomain": "failover domain", "clusternode": "node"}
_SHOWN = frozenset({"clusternode", "failoverdomain", "method", "unfence", *GROUPS})


class Reference(Struct, frozen=True):
    """An attribute that refers to another element. `by` describes the referring element."""

    element: Element
    attribute: str
    value: str
    by: str


def find_references(document: Document, thing: LocatedElement) -> tuple[Reference, ...]:
    """Return the references to an element from outside that element."""
    return tuple(_iter_references(document, thing.element, thing.parent.name))


def map_fence_device_users(document: Document) -> Mapping[str, tuple[str, ...]]:
    """Return who uses each fence device, by its name."""
    users: dict[str, dict[str, None]] = {}
    for found, by in _iter_elements_with_owners(document.root):
        if found.element.name == "device":
            users.setdefault(get_display_name(found.element), {})[by] = None
    return {name: tuple(found) for name, found in users.items()}


def describe_element(element: Element) -> str:
    """Return an element in words, such as: fence device "pdu"."""
    kind = _KINDS.get(element.name, element.name)
    label = get_display_name(element)
    return f"{kind} {label}" if label else kind


def _iter_references(document: Document, thing: Element, section: str) -> Iterator[Reference]:
    name, kind = get_display_name(thing), thing.name
    if not name:
        return
    for found, by in _iter_elements_with_owners(document.root):
        element = found.element
        if kind == "fencedevice" and element.name == "device" and element.get("name") == name:
            yield Reference(element, "name", name, by)
        elif kind == "failoverdomain" and element.name in GROUPS:
            domain = element.get("domain") or ""
            if domain.lower() == name.lower():
                yield Reference(element, "domain", domain, by)
        elif kind == "clusternode" and element.name == "failoverdomainnode":
            if (element.get("name") or "").lower() == name.lower():
                yield Reference(element, "name", element.get("name") or "", by)
        elif section == "resources" and element.name == kind and element.get("ref") == name:
            yield Reference(element, "ref", name, by)
        elif kind in GROUPS and element.name in {*GROUPS, *RULE_ELEMENTS} and section in {"rm", CLONE}:
            key = "depend" if element.name in GROUPS else "service"
            needed = element.get(key) or ""
            if parse_dependency(needed) == f"{kind}:{name}":
                yield Reference(element, key, needed.strip(), by)


def _iter_elements_with_owners(root: Element) -> Iterator[tuple[LocatedElement, str]]:
    """Yield everything in the file, each with the nodes, methods and services that it is in."""
    names: dict[str, str] = {}
    for found in iter_descendants(root):
        above = names.get(found.parent_path, "")
        own = describe_element(found.element) if found.element.name in _SHOWN else ""
        names[found.place] = ", ".join(part for part in (above, own) if part)
        yield found, names[found.place]
