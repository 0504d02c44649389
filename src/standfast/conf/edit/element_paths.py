"""Element paths ("places"), which identify an element of cluster.conf across edits, and in URLs and forms.

Paths use names rather than positions, so a page opened before another edit still refers to the same element. Pure.
"""

import re
from collections.abc import Iterator

from msgspec import Struct

from standfast.conf.syntax.document import Document, Element
from standfast.conf.syntax.service_elements import CLONE, RULE_ELEMENTS
from standfast.errors import ConfError

_NAMES = ("name", "ref", "address", "addr", "linknumber", "subsys", "path")
_NODE_ELEMENTS = frozenset({"clusternode", "failoverdomainnode"})
_RESERVED = re.compile(r"[^A-Za-z0-9_.~-]+")


class EditConflictError(ConfError):
    """An edit does not fit the current document, for example because its element is gone or still in use."""


class LocatedElement(Struct, frozen=True):
    """An element together with its path and its parent."""

    place: str
    element: Element
    parent: Element

    @property
    def parent_path(self) -> str:
        """The path of the parent element."""
        return self.place.rpartition("/")[0]


def get_display_name(element: Element) -> str:
    """Return an element's display name, or "" if it has none."""
    if element.name == CLONE:
        return get_display_name(element.get_section("service"))
    if element.name in {*RULE_ELEMENTS, "healthcheck"}:
        return element.get("service") or element.get("attribute") or ""
    return next((value for name in _NAMES if (value := element.get(name))), "")


def iter_located_children(element: Element, place: str) -> Iterator[LocatedElement]:
    """Yield the elements within one, with their places; `place` is that of `element`, "" for the root."""
    seen: dict[str, int] = {}
    for child in element.elements():
        own = f"{_percent_encode(child.name)}:{_percent_encode(get_display_name(child))}"
        seen[own] = seen.get(own, 0) + 1
        word = own if seen[own] == 1 else f"{own};{seen[own]}"
        yield LocatedElement(f"{place}/{word}" if place else word, child, element)


def _percent_encode(name: str) -> str:
    """Encode a name as a URL path segment. The pure packages may not import urllib."""
    return _RESERVED.sub(lambda found: "%" + found[0].encode().hex("%").upper(), name)


def get_service_path(place: str) -> str:
    """Return the path of the top-level service that contains a place, or that the clone at this place contains."""
    steps = place.split("/")[:2]
    kind, _, name = steps[-1].partition(":")
    return "/".join([*steps, f"service:{name}"] if kind == CLONE else steps)


def iter_descendants(element: Element, place: str = "") -> Iterator[LocatedElement]:
    """Yield all descendants of an element in document order."""
    for found in iter_located_children(element, place):
        yield found
        yield from iter_descendants(found.element, found.place)


def locate_element(document: Document, place: str) -> LocatedElement:
    """Return the element at a place; raises EditConflictError where it is not there any more."""
    found = LocatedElement("", document.root, document.root)
    for step in place.split("/") if place else ():
        here = f"{found.place}/{step}" if found.place else step
        inner = next(
            (child for child in iter_located_children(found.element, found.place) if child.place == here),
            None,
        )
        if inner is None:
            raise EditConflictError("the element no longer exists; reload the page", code="part-gone")
        found = inner
    return found


def find_element(root: Element, *path: str) -> Element | None:
    """Return the first element at a path below the root, None where there is none."""
    found: Element | None = root
    for name in path:
        found = found.find_child(name) if found else None
    return found


def find_named_child(section: Element, kind: str, name: str) -> Element | None:
    """Return the child of this kind and name. Node names are case-insensitive."""
    if kind in _NODE_ELEMENTS:
        wanted = name.lower()
        return next(
            (element for element in section.elements(kind) if (element.get("name") or "").lower() == wanted),
            None,
        )
    return next((element for element in section.elements(kind) if element.get("name") == name), None)
