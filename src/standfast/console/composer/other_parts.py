"""The parts of cluster.conf that have no page of their own, such as nodes with their votes and networks, and event scripts.

Pure.
"""

from collections.abc import Iterator

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.checks.settings_without_effect import OBSOLETE, UNIMPLEMENTED
from standfast.conf.edit.element_paths import LocatedElement, get_display_name, iter_located_children
from standfast.conf.redact import redact_arguments
from standfast.conf.syntax.document import Document, Element
from standfast.conf.syntax.grammar import SHAPES, get_grammar_key
from standfast.conf.syntax.service_elements import CLONE, GROUPS, RULE_ELEMENTS
from standfast.console.composer.element_help import POLICY_ELEMENTS, SETTINGS_ELEMENTS
from standfast.console.composer.fields import Field, build_field_from_rule, populate_fields
from standfast.console.composer.settings import SECTIONS
from standfast.resources.builtin import BUILTIN_AGENTS

DEFAULTS = "resource-defaults"
_ELSEWHERE = frozenset(
    {*GROUPS, CLONE, *RULE_ELEMENTS, "resources", "failoverdomains", "fencedevices", "fence", "unfence"}
)
_ABOUT = {
    "clusternode/name": "Host name of the node",
    "clusternode/address": "Address for the first corosync link, if it is not that of the node's name",
    "clusternode/nodeid": "Unique node id",
    "clusternode/votes": "Quorum votes; 0 for a non-voting member",
    "altname/name": "Name of the node on an additional network; all nodes need the same number of names",
    "altname/port": "UDP port on that network; must be the same on all nodes",
    "interface/linknumber": "0 for the network of the node names, 1 for that of the first altname",
    "interface/knet_link_priority": "The link with the highest priority is preferred",
    "logging_daemon/name": "corosync, or the name of an RHCS daemon",
    "clusternode/weight": "The node's share of the locks that DLM manages",
}
_REQUIRED = frozenset({"name", "nodeid", "linknumber", "program", "mountpoint", "portal", "target"})


class ElementRow(Struct, frozen=True, kw_only=True):
    """An element in the tree. `kinds` are its allowed children; `is_fixed` marks a pure container."""

    place: str
    kind: str
    label: str
    attributes: tuple[str, ...]
    kinds: tuple[str, ...]
    parts: tuple[ElementRow, ...]
    is_fixed: bool

    @property
    def name(self) -> str:
        """The element's name as used in messages."""
        return f"{self.kind} {self.label}".strip()


def list_other_elements(document: Document) -> tuple[ElementRow, ...]:
    """Return the tree of all that the other pages do not show."""
    return tuple(_build_child_rows(document.root, ""))


def build_element_form(kind: str, parent: str, element: Element | None) -> tuple[Field, ...]:
    """Return the fields for an element's attributes that have an effect or are present in the file."""
    if parent == DEFAULTS:
        agent = BUILTIN_AGENTS.get(kind.lower())
        known = (
            tuple(Field(name=parameter.name, about=parameter.shortdesc) for parameter in agent.parameters)
            if agent
            else ()
        )
        return populate_fields(known, element, kind)
    key = _get_element_grammar_key(kind, parent)
    if key in POLICY_ELEMENTS:
        return populate_fields(_build_policy_fields(key, element), element, kind)
    shape = SHAPES.get(key)
    described = SETTINGS_ELEMENTS[key].attributes if key in SETTINGS_ELEMENTS else {}
    fields = tuple(
        replace(
            build_field_from_rule(name, rule),
            about=described[name][0] if name in described else _ABOUT.get(f"{kind}/{name}", ""),
            default=described[name][1] if name in described else "",
            is_required=name in _REQUIRED and (name in described or f"{kind}/{name}" in _ABOUT),
        )
        for name, rule in (shape.attributes.items() if shape else ())
        if not _get_ignored_reason(f"{kind}/@{name}") or (element and element.get(name))
    )
    return populate_fields(fields, element, kind)


def _build_policy_fields(key: str, element: Element | None) -> Iterator[Field]:
    if key == "rm/clone" and element is None:
        yield Field(name="name", about="The name of the new service", is_required=True)
    if SHAPES[key].is_open:
        names = ("cpu", "memory", *dict(element.attributes if element else ()))
        yield from (Field(name=name, about="An amount, such as 2 or 4G") for name in names)
    for name, (about, default) in POLICY_ELEMENTS[key].attributes.items():
        field = build_field_from_rule(name, SHAPES[key].attributes[name])
        yield replace(
            field, about=about, default=default, is_required=name in {"name", "value", "service", "attribute"}
        )


def explain_element(kind: str, parent: str) -> str:
    """Return what an element does or why it has no effect, or "" if there is no such text."""
    key = _get_element_grammar_key(kind, parent)
    if described := POLICY_ELEMENTS.get(key) or SETTINGS_ELEMENTS.get(key):
        return described.about
    why = _get_ignored_reason(key)
    return f"Ignored: {why}" if why else ""


def _build_child_rows(element: Element, place: str) -> Iterator[ElementRow]:
    for found in iter_located_children(element, place):
        if found.element.name not in _ELSEWHERE:
            yield _build_row(found)


def _build_row(found: LocatedElement) -> ElementRow:
    element, parent = found.element, found.parent.name
    label = get_display_name(element)
    shown = redact_arguments(element.attributes, element.name)
    shape = SHAPES.get(_get_element_grammar_key(element.name, parent))
    return ElementRow(
        place=found.place,
        kind=element.name,
        label=label,
        attributes=tuple(f"{name} {value}" for name, value in shown if value != label),
        kinds=tuple(_list_allowed_children(element.name)),
        parts=tuple(_build_child_rows(element, found.place)),
        is_fixed=(shape is not None and not shape.attributes and not shape.is_open)
        or (parent == "cluster" and any(section.name == element.name for section in SECTIONS)),
    )


def _list_allowed_children(kind: str) -> Iterator[str]:
    if kind == DEFAULTS:
        yield from (name for name in BUILTIN_AGENTS if name not in GROUPS)
        return
    for key in SHAPES:
        above, slash, child = key.partition("/")
        if (
            slash
            and above == kind
            and " " not in key
            and child not in _ELSEWHERE
            and not _get_ignored_reason(key)
        ):
            yield child


def _get_element_grammar_key(kind: str, parent: str) -> str:
    parent = "service" if kind in RULE_ELEMENTS else "rm" if kind == CLONE else parent
    return get_grammar_key(kind if parent == "cluster" else f"{parent}/{kind}")


def _get_ignored_reason(path: str) -> str:
    return UNIMPLEMENTED.get(path, "") or OBSOLETE.get(path, "")
