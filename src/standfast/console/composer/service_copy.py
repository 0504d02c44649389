"""The form that duplicates a service. It asks for the values that two services cannot share.

Pure.
"""

from collections.abc import Iterator, Mapping
from functools import partial

from msgspec.structs import replace

from standfast.conf.edit.address_edits import format_host, replace_endpoint_hosts
from standfast.conf.edit.domain_edits import make_private_domain_name, read_location, write_location
from standfast.conf.edit.element_paths import LocatedElement, get_display_name, locate_element
from standfast.conf.edit.named_edits import update_element
from standfast.conf.edit.resource_edits import find_definition, list_resources
from standfast.conf.edit.service_edits import require_service
from standfast.conf.edit.splice import append_child, edit_document
from standfast.conf.syntax.document import Document, Element
from standfast.conf.syntax.service_elements import CLONE
from standfast.console.composer.fields import Field, FieldMessage, FormSubmission
from standfast.console.composer.guided_form import GuidedForm
from standfast.console.composer.labels import make_label
from standfast.console.composer.service_templates import validate_service_name
from standfast.resources.builtin import BUILTIN_AGENTS

KEY = "duplicate"


def build_copy_form(document: Document, name: str) -> GuidedForm:
    """Return the form that duplicates the named service; raises ConfError if it does not exist."""
    service = require_service(document, name)
    label = get_display_name(service.element)
    return GuidedForm(
        key=KEY,
        title=f"Duplicate {label}",
        about="Creates a second service with the same resources, settings and constraints",
        verb="Duplicate",
        subject=name,
        step=f"service {{name}} added as a copy of {label.replace('{', '{{').replace('}', '}}')}",
        build_fields=partial(_build_fields, service),
        validate=partial(_validate_copy, service),
        apply=partial(_copy_service, service),
    )


def _list_unique_attributes(element: Element) -> list[str]:
    """Return the attributes of a resource whose values no other resource of its type may have."""
    agent = BUILTIN_AGENTS.get(element.name.lower())
    names = (
        [parameter.name for parameter in agent.parameters if parameter.unique or parameter.primary]
        if agent
        else ["name"]
    )
    return [name for name in names if element.get(name)]


def _resolve_resource(document: Document, resource: LocatedElement) -> Element:
    """Return a resource as the copy gets it. A shared one that only one service may use becomes an inline resource."""
    element, shared = resource.element, find_definition(document, resource).element
    agent = BUILTIN_AGENTS.get(element.name.lower())
    if shared is element or agent is None or agent.maxinstances != 1:
        return element
    own = tuple(pair for pair in element.attributes if pair[0] != "ref")
    return replace(
        element,
        attributes=tuple(dict((*shared.attributes, *own)).items()),
        children=(*shared.elements("action"), *element.children),
    )


def _build_fields(service: LocatedElement, document: Document) -> tuple[Field, ...]:
    fields = [Field(name="name", label="New service name", example="copy", is_required=True)]
    for number, resource in enumerate(list_resources(service)):
        element = _resolve_resource(document, resource)
        fields += [
            Field(
                name=f"{number}/{name}",
                label=f"{make_label(name)} of the {element.name} resource",
                about=f"The original has {element.get(name)}",
                default="the new service name" if _is_named_after(element, name, service) else "",
                is_required=not _is_named_after(element, name, service),
            )
            for name in _list_unique_attributes(element)
        ]
    return tuple(fields)


def _is_named_after(element: Element, attribute: str, service: LocatedElement) -> bool:
    return attribute == "name" and element.get("name") == get_display_name(service.element)


def _validate_copy(
    service: LocatedElement, document: Document, typed: FormSubmission
) -> Iterator[FieldMessage]:
    yield from validate_service_name(
        document, typed.get("name"), "vm:" if service.element.name == "vm" else ""
    )


def _copy_service(service: LocatedElement, document: Document, typed: FormSubmission) -> Document:
    name, original = typed.get("name"), find_definition(document, service).element
    resolved, hosts = {}, {}
    for number, resource in enumerate(list_resources(service)):
        element = _resolve_resource(document, resource)
        values = {key: typed.get(f"{number}/{key}") or name for key in _list_unique_attributes(element)}
        resolved[id(resource.element)] = _set_values(element, values)
        if element.name == "ip" and "address" in values:
            hosts[format_host(element.get("address") or "")] = format_host(values["address"])
    resolved = {
        key: _set_values(element, replace_endpoint_hosts(element, hosts)) for key, element in resolved.items()
    }
    copy = _replace_children(_set_values(_resolve_resource(document, service), {"name": name}), resolved)
    rm = locate_element(document, service.place.partition("/")[0]).element
    if service.parent.name == CLONE:
        copy = replace(service.parent, children=(copy,))
    edited = edit_document(document, append_child(document, rm, copy))
    if original.get("domain") != make_private_domain_name(original):
        return edited
    full_name = f"{service.element.name}:{name}"
    edited = update_element(edited, require_service(edited, full_name).place, {"domain": ""})
    return write_location(edited, require_service(edited, full_name), read_location(document, original))


def _set_values(element: Element, values: Mapping[str, str]) -> Element:
    return replace(element, attributes=tuple((key, values.get(key, old)) for key, old in element.attributes))


def _replace_children(element: Element, resolved: Mapping[int, Element]) -> Element:
    """Return an element with its descendants replaced by `resolved`, which is keyed by their identity."""
    children = (_replace_children(resolved.get(id(child), child), resolved) for child in element.elements())
    return replace(element, children=tuple(children))
