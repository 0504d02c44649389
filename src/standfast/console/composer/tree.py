"""The editable resource tree of a service, with the possible moves for each resource.

Pure.
"""

from msgspec import Struct

from standfast.conf.edit.element_edits import MoveDirection, list_move_directions
from standfast.conf.edit.element_paths import (
    LocatedElement,
    get_display_name,
    iter_located_children,
    locate_element,
)
from standfast.conf.redact import redact_arguments
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.service_elements import CLONE, GROUPS, RULE_ELEMENTS
from standfast.console.composer.resource_forms import ACTION
from standfast.console.composer.validation import build_resource_trees
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.order import start_order


class ResourceRow(Struct, frozen=True, kw_only=True):
    """A resource in the tree, with its redacted attributes."""

    place: str
    kind: str
    label: str
    about: str
    attributes: tuple[str, ...]
    is_shared: bool = False
    ways: frozenset[MoveDirection] = frozenset()
    rows: tuple[ResourceRow, ...] = ()
    rules: tuple[ResourceRow, ...] = ()
    clone: ResourceRow | None = None  # the <clone> around a service

    @property
    def name(self) -> str:
        """The element's name as used in messages."""
        return f"{self.kind} {self.label}".strip()


def build_resource_tree(document: Document, place: str) -> ResourceRow:
    """Return the element at a place with everything below it; raises EditConflictError."""
    return _build_row(locate_element(document, place), place)


def list_resource_groups(document: Document) -> tuple[ResourceRow, ...]:
    """Return all services and virtual machines, each without its resources."""
    rms = (found for found in iter_located_children(document.root, "") if found.element.name == "rm")
    found = (
        element
        for rm in rms
        for child in iter_located_children(rm.element, rm.place)
        for element in (
            iter_located_children(child.element, child.place) if child.element.name == CLONE else [child]
        )
        if element.element.name in GROUPS
    )
    return tuple(_build_row(element, element.place) for element in found)


def shared_resources(document: Document) -> tuple[ResourceRow, ...]:
    """Return the resources that services refer to."""
    rms = (found for found in iter_located_children(document.root, "") if found.element.name == "rm")
    sections = (
        child
        for rm in rms
        for child in iter_located_children(rm.element, rm.place)
        if child.element.name == "resources"
    )
    return tuple(
        _build_row(child, child.place)
        for section in sections
        for child in iter_located_children(section.element, section.place)
    )


def list_start_order(document: Document, service: str) -> tuple[str, ...]:
    """Return a service's resources in start order, or nothing if the configuration is invalid."""
    forest = build_resource_trees(document)
    trees = forest.trees if forest else ()
    root = next((tree.root for tree in trees if tree.service == service), None)
    return tuple(f"{node.type} {node.name}" for node in start_order(root)[1:]) if root else ()


def _build_row(found: LocatedElement, top: str) -> ResourceRow:
    element = found.element
    label = get_display_name(element)
    agent = BUILTIN_AGENTS.get(element.name.lower())
    attributes = [
        f"{name} {value}"
        for name, value in redact_arguments(element.attributes, element.name)
        if value != label and value
    ]
    rows = [_build_row(child, top) for child in iter_located_children(element, found.place)]
    clone = None
    if found.parent.name == CLONE:
        settings = tuple(f"{name} {value}" for name, value in found.parent.attributes)
        clone = ResourceRow(place=found.parent_path, kind=CLONE, label=label, about="", attributes=settings)
    return ResourceRow(
        place=found.place,
        kind=element.name,
        label=label,
        about=agent.shortdesc if agent else "",
        attributes=tuple(attributes),
        is_shared=element.get("ref") is not None,
        ways=frozenset()
        if found.place == top or element.name == ACTION
        else list_move_directions(found, top),
        rows=tuple(row for row in rows if row.kind not in RULE_ELEMENTS),
        rules=tuple(row for row in rows if row.kind in RULE_ELEMENTS),
        clone=clone,
    )
