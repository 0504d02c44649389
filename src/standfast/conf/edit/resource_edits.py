"""Adds, changes and removes the resources of a service, including the intervals and timeouts of their actions."""

from msgspec import Struct

from standfast.conf.edit import named_edits as named
from standfast.conf.edit.address_edits import redirect_endpoints
from standfast.conf.edit.element_edits import move_element_to, remove_element, share_resource
from standfast.conf.edit.element_paths import (
    LocatedElement,
    get_display_name,
    iter_descendants,
    locate_element,
)
from standfast.conf.edit.named_edits import MissingElementError, Settings
from standfast.conf.edit.references import find_references
from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.spelling import did_you_mean
from standfast.conf.syntax.document import Document, Element
from standfast.conf.syntax.service_elements import RULE_ELEMENTS
from standfast.quantities import parse_whole_seconds

_ACTIONS = (
    "monitor",
    "status",
    "start",
    "stop",
    "recover",
    "reconfig",
    "migrate",
    "promote",
    "demote",
    "notify",
)
_ACTION_KEYS = (*(f"{name}.timeout" for name in _ACTIONS), "monitor.interval", "status.interval")


class ResourceSpec(Struct, frozen=True):
    """A resource to create. `settings` may include action settings such as `monitor.interval`."""

    kind: str
    settings: Settings

    @property
    def id(self) -> str:
        """The TYPE:NAME that the resource will have."""
        return format_resource_id(Element(name=self.kind, attributes=tuple(self.settings.items())))


def list_resources(service: LocatedElement) -> list[LocatedElement]:
    """Return the resources of a service in file order, including nested ones."""
    below = iter_descendants(service.element, service.place)
    return [element for element in below if element.element.name not in {*RULE_ELEMENTS, "action"}]


def format_resource_id(element: Element) -> str:
    """Return TYPE:NAME."""
    return f"{element.name}:{get_display_name(element) or element.get('__id') or ''}"


def select_resources(service: LocatedElement, selector: str) -> list[LocatedElement]:
    """Return the resources that TYPE:NAME, NAME or TYPE selects. An address may omit its prefix length."""
    wanted = selector.replace(":", ".", 2) if selector.startswith("ocf:") else selector
    return [resource for resource in list_resources(service) if wanted in _list_selectors(resource.element)]


def require_resource(service: LocatedElement, selector: str) -> LocatedElement:
    """Return the only resource that a selector matches. Raises ConfError."""
    matches = select_resources(service, selector)
    if len(matches) > 1:
        names = ", ".join(format_resource_id(element.element) for element in matches)
        raise make_edit_error(f'"{selector}" matches several resources; choose one of {names}')
    if not matches:
        raise MissingElementError(
            "resource",
            selector,
            (format_resource_id(resource.element) for resource in list_resources(service)),
        )
    return matches[0]


def add_resource(
    document: Document, service: LocatedElement, spec: ResourceSpec, parent: str | None = None
) -> Document:
    """Add a resource to a service, or nest it in the resource `parent`."""
    own = {key: value for key, value in spec.settings.items() if "." not in key}
    into = service if parent is None else require_resource(service, parent)
    for resource in list_resources(into):
        if format_resource_id(resource.element) == spec.id:
            edited = set_resource(document, resource, spec.settings)
            return named.require_no_difference(document, edited, resource.element, "resource set")
    document, place = named.append_element(document, into.place, (spec.kind,), own)
    return set_resource(document, locate_element(document, place), spec.settings)


def set_resource(document: Document, resource: LocatedElement, settings: Settings) -> Document:
    """Change parameters and action settings. The parameters of a reference are set on the shared resource."""
    definition = find_definition(document, resource)
    for key, value in settings.items():
        if "." in key:
            owner = resource if resource.element.elements("action") else definition
            document = _set_action(document, owner.place, key, value)
    plain = {key: value for key, value in settings.items() if "." not in key}
    if definition is not resource:
        local = {key: plain.pop(key) for key in list(plain) if key.startswith("__") or key == "ref"}
        document = named.update_element(document, resource.place, local)
    document = redirect_endpoints(document, definition.element, plain)
    return named.update_element(document, definition.place, plain)


def remove_resource(document: Document, service: LocatedElement, selector: str, *, cascade: bool) -> Document:
    """Remove a resource. One that contains other resources is removed only with `cascade`."""
    found = require_resource(service, selector)
    if not cascade and (
        nested := ", ".join(format_resource_id(resource.element) for resource in list_resources(found))
    ):
        raise make_edit_error(
            f"{format_resource_id(found.element)} contains {nested}; to remove them too, add --cascade; "
            "to keep them, add --keep-nested"
        )
    return remove_element(document, found.place)


def share_definition(document: Document, resource: LocatedElement) -> Document:
    """Move a resource's definition to <resources>, so that other services can refer to it, unless it is there."""
    return document if resource.element.get("ref") else share_resource(document, resource.place)


def remove_unused_definition(document: Document, reference: LocatedElement) -> Document:
    """Remove the shared resource that a removed reference named, unless it has other references."""
    definition = find_definition(document, reference)
    is_unused = definition is not reference and not find_references(document, definition)
    return remove_element(document, definition.place) if is_unused else document


def list_child_resources(parent: LocatedElement) -> list[LocatedElement]:
    """Return the resources directly inside a service or resource, in file order."""
    return [resource for resource in list_resources(parent) if resource.parent is parent.element]


def find_definition(document: Document, resource: LocatedElement) -> LocatedElement:
    """Return the shared resource that a reference names, or else the resource itself."""
    if not (ref := resource.element.get("ref")):
        return resource
    shared = named.list_located(document, "", "rm", "resources", resource.element.name)
    return named.find_named(shared, ref) or resource


def _list_selectors(element: Element) -> set[str]:
    kind, _, name = format_resource_id(element).partition(":")
    kinds, names = {kind, kind.rpartition(".")[2]}, {name, name.partition("/")[0] if kind == "ip" else name}
    return {*kinds, *names, *(f"{kind}:{other}" for kind in kinds for other in names)}


def _parse_action_key(key: str) -> tuple[str, dict[str, str], str]:
    """Split ACTION[.ROLE][.DEPTH].FIELD into the action, the attributes that select its element, and the field."""
    action, *qualifiers, field = key.split(".")
    selection = {"depth" if word.isdecimal() else "role": word for word in qualifiers}
    if f"{action}.{field}" not in _ACTION_KEYS or selection.get("role") not in {None, "primary", "secondary"}:
        hint = did_you_mean(key, _ACTION_KEYS) or "; use a name such as monitor.interval or start.timeout"
        raise make_edit_error(f'unknown action setting "{key}"{hint}')
    return "status" if action == "monitor" else action, selection, field


def _set_action(document: Document, place: str, key: str, value: str) -> Document:
    action, selection, field = _parse_action_key(key)
    if value and parse_whole_seconds(value) is None:
        raise make_edit_error(f'invalid value "{value}" for {key}; use a duration such as 30s or 5m')
    is_ocf = locate_element(document, place).element.name.startswith("ocf.")
    names = {action, "monitor"} if action == "status" and is_ocf else {action}
    depths = {selection["depth"]} if "depth" in selection else {None, "*", "0"}
    matches = [
        element
        for element in named.list_located(document, place, "action")
        if element.element.get("name") in names
        and element.element.get("depth") in depths
        and element.element.get("role") == selection.get("role")
    ]
    for element in reversed(matches):
        if value or element.element.get("timeout" if field == "interval" else "interval"):
            document = named.update_element(document, element.place, {field: value})
        else:
            document = remove_element(document, element.place)
    if matches or not value:
        return document
    document, added = named.append_element(
        document, place, ("action",), {"name": action, **selection, field: value}
    )
    # Later overrides win, so a general one must precede those for a single depth.
    return document if selection else move_element_to(document, added, place, "")
