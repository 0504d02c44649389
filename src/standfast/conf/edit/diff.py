"""Compares two versions of cluster.conf element by element, as readable lines with secrets redacted.

Comments, layout and the order of elements other than preferences, resources and fence methods make no difference.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import TypeVar

from standfast.conf.redact import HIDDEN, is_secret, redact_value
from standfast.conf.syntax.document import Document, Element
from standfast.conf.syntax.parse import Outline
from standfast.conf.syntax.service_elements import CLONE, GROUPS, RULE_ELEMENTS
from standfast.conf.syntax.values import read_flag

_NAMES = (
    "name",
    "address",
    "ref",
    "addr",
    "linknumber",
    "subsys",
    "domain",
    "service",
    "attribute",
    "interval",
)
"""Attributes that tell elements of one kind apart, the first that is written."""

_LISTS = frozenset({"healthchecks", "failoverdomains", "resources", "fencedevices", "events"})
_SERVICE_PLACES = tuple(f"rm/{name} " for name in (*GROUPS, CLONE))

_Part = TypeVar("_Part", Element, Outline)


def diff_configurations(old: Document, new: Document) -> tuple[str, ...]:
    """Return a line for each element that is added or removed, and for each attribute that has another value."""
    return tuple(_diff_elements(old.root, new.root, ""))


def diff_outlines(old: Outline, new: Outline) -> Iterator[str]:
    """Yield a line for each difference between two outlines, lazily and reading only the parts that differ."""
    return _diff_elements(old, new, "")


def _diff_elements(old: _Part, new: _Part, place: str) -> Iterator[str]:
    if _has_identical_xml(old, new):
        return
    yield from _diff_attributes(old, new, place)
    before, after = _index_children(old), _index_children(new)
    for name, element in after.items():
        here = f"{place}{name}"
        if name in before:
            yield from _diff_elements(before[name], element, f"{here}/")
        else:
            yield from (f"{one} is added" for one in _list_places(element, here))
    for name, element in before.items():
        if name not in after:
            yield from (f"{one} is removed" for one in _list_places(element, f"{place}{name}"))
    kinds = {name: _find_ordered_kind(element, place) for name, element in after.items() if name in before}
    for kind in dict.fromkeys(filter(None, kinds.values())):
        order = [name for name in kinds if kinds[name] == kind]
        if order != [name for name in before if kinds.get(name) == kind]:
            yield f"{place.rstrip('/')}: the order of {kind} becomes {', '.join(order)}"


def _list_places(element: _Part, place: str) -> list[str]:
    """Return the place of an element, or those of its children if it is only a list of them."""
    is_list = element.name in _LISTS and not element.attributes
    return [f"{place}/{name}" for name in (_index_children(element) if is_list else ())] or [place]


def _find_ordered_kind(element: Element | Outline, place: str) -> str:
    """Return the kind of siblings among which the position of an element matters, or ""."""
    if _is_preference(element):
        return "preferences"
    if place.startswith(_SERVICE_PLACES):
        return "" if element.name in (*RULE_ELEMENTS, "action") else "resources"
    return f"{element.name}s" if element.name in {"method", "device"} else ""


def _is_preference(element: Element | Outline) -> bool:
    is_optional = (
        element.name in {"colocate", "separate"} and read_flag(element.get("required") or "") is False
    )
    return is_optional or element.name == "prefer"


def _has_identical_xml(old: Element | Outline, new: Element | Outline) -> bool:
    return isinstance(old, Outline) and isinstance(new, Outline) and old.to_xml() == new.to_xml()


def _diff_attributes(old: Element | Outline, new: Element | Outline, place: str) -> Iterator[str]:
    before, after = dict(old.attributes), dict(new.attributes)
    where = f"{place.rstrip('/')}: " if place else ""
    for name in dict.fromkeys((*before, *after)):
        was, now = before.get(name), after.get(name)
        if was != now and not (not place and name == "config_version"):
            yield f"{where}{name} {_format_redacted_value(new, name, was)} becomes {_format_redacted_value(new, name, now)}"


def _format_redacted_value(element: Element | Outline, name: str, value: str | None) -> str:
    if value is None:
        return "(not set)"
    return HIDDEN if is_secret(name, element.name) else f'"{redact_value(value, name)}"'


def _index_children(element: _Part) -> Mapping[str, _Part]:
    """Index the child elements by display name, numbering duplicates."""
    found: dict[str, _Part] = {}
    seen: Counter[str] = Counter()
    for child in element.elements():
        named = next(iter(child.elements()), child) if child.name == "clone" else child
        key = next((value for name in _NAMES if (value := named.get(name)) is not None), None)
        name = child.name if key is None else f"{child.name} {key}"
        seen[name] += 1
        found[name if seen[name] == 1 else f"{name} ({seen[name]})"] = child
    return found
