"""Creates, changes, renames, clones and deletes services."""

from collections.abc import Sequence

from standfast.conf.agent_traits import AGENTS_WITH_REPLICATION_CHECK
from standfast.conf.edit import named_edits as named
from standfast.conf.edit.domain_edits import remove_unused_private_domain, rename_private_domain
from standfast.conf.edit.element_edits import move_element_to, remove_element
from standfast.conf.edit.element_paths import (
    LocatedElement,
    get_display_name,
    iter_descendants,
    locate_element,
)
from standfast.conf.edit.named_edits import MissingElementError, Settings
from standfast.conf.edit.nested_settings import Step, set_nested_attribute
from standfast.conf.edit.references import find_references
from standfast.conf.edit.refusals import check_name, make_edit_error
from standfast.conf.edit.resource_edits import ResourceSpec, add_resource, find_definition, set_resource
from standfast.conf.edit.splice import (
    append_child,
    change_attributes,
    edit_document,
    unwrap_element,
)
from standfast.conf.edit.stored_spelling import normalize_attribute
from standfast.conf.service_attributes import SERVICE_ATTRIBUTES
from standfast.conf.syntax.document import Document, Element
from standfast.conf.syntax.grammar import SHAPES
from standfast.conf.syntax.service_elements import CLONE, GROUPS

_DEMAND = "demand."


def list_services(document: Document) -> dict[str, LocatedElement]:
    """Return the top-level services by the name that commands use: `web` or `vm:guest`."""
    return {
        f"{element.element.name}:{get_display_name(element.element)}".removeprefix("service:"): element
        for element in iter_descendants(document.root)
        if element.element.name in GROUPS and element.parent.name in {"rm", CLONE}
    }


def require_service(document: Document, name: str) -> LocatedElement:
    """Return a service, or raise MissingElementError with a suggestion."""
    services = list_services(document)
    if found := services.get(name.removeprefix("service:")):
        return found
    raise MissingElementError("service", name, services)


def is_service_setting(key: str) -> bool:
    """Return True if the key sets the policy of a service or clone."""
    return (
        key.startswith(_DEMAND)
        or key in SHAPES["rm/clone"].attributes
        or any(key == attribute.name for attribute in SERVICE_ATTRIBUTES)
    )


def create_service(
    document: Document, name: str, settings: Settings, resources: Sequence[ResourceSpec]
) -> Document:
    """Add a service, or for `vm:NAME` a virtual machine. A setting of <clone> makes it a clone."""
    kind, short = ("vm", name[3:]) if name.startswith("vm:") else ("service", name.removeprefix("service:"))
    check_name(short, "service")
    if "name" in settings or ":" in short or "=" in short:
        raise make_edit_error('give the name of the service as the first argument, without ":" or "="')
    existing = list_services(document).get(name.removeprefix("service:"))
    edited = document if existing else named.append_element(document, "", ("rm", kind), {"name": short})[0]
    edited = set_service(edited, name, settings)
    for spec in resources:
        edited = add_resource(edited, require_service(edited, name), spec)
    if existing:
        return named.require_no_difference(document, edited, existing.element, "service set, or resource add")
    if _needs_replication_check(settings, resources):
        check = ResourceSpec("endpoint", {"name": f"{short}-replica", "replication": "1"})
        edited = add_resource(edited, require_service(edited, name), check)
    return edited


def _needs_replication_check(settings: Settings, resources: Sequence[ResourceSpec]) -> bool:
    """Return True for a new clone whose agent would let a secondary with stopped replication be promoted."""
    return (
        settings.get("primaries") == "1"
        and any(spec.kind.lower() in AGENTS_WITH_REPLICATION_CHECK for spec in resources)
        and not any(spec.kind == "endpoint" and "replication" in spec.settings for spec in resources)
    )


def set_service(document: Document, name: str, settings: Settings) -> Document:
    """Change the attributes of a service and of its <clone>, and its `demand.NAME`. Renaming it updates all references."""
    of_clone = {key: value for key, value in settings.items() if key in SHAPES["rm/clone"].attributes}
    if any(of_clone.values()) or require_service(document, name).parent.name == CLONE:
        document = clone_service(document, name, of_clone)
    own = {key: value for key, value in settings.items() if key not in of_clone}
    for key in [key for key in own if key.startswith(_DEMAND)]:
        place = require_service(document, name).place
        document = set_nested_attribute(
            document, place, (Step("demand"),), key.removeprefix(_DEMAND), own.pop(key)
        )
    service = require_service(document, name)
    if (new := own.get("name")) and new != get_display_name(service.element):
        document = rename_dependents(document, service.element, new)
        service = require_service(document, name)
    return set_resource(document, service, own)


def set_all_services(document: Document, settings: Settings) -> Document:
    """Change the settings of every service and virtual machine."""
    own = {attribute.name for attribute in SERVICE_ATTRIBUTES}
    if nested := {key: value for key, value in settings.items() if key not in own}:
        for name in list_services(document):
            document = set_service(document, name, nested)
    changes = {
        key: normalize_attribute("service", key, value) or None
        for key, value in settings.items()
        if key in own
    }
    definitions = {
        element.place: element.element
        for found in list_services(document).values()
        for element in [find_definition(document, found)]
    }
    return edit_document(
        document,
        *(
            splice
            for element in definitions.values()
            for splice in change_attributes(document, element, changes)
        ),
    )


def rename_service(document: Document, name: str, new: str) -> Document:
    """Rename a service, its private failover domain, and all references to it."""
    if require_service(document, name).element.name == "vm":
        raise make_edit_error(
            f"the name of {name} is that of its libvirt domain; after renaming the domain, run: "
            f"standfast service set {name} name=NAME"
        )
    new = new.removeprefix("service:")
    check_name(new, "service")
    if ":" in new or "=" in new:
        raise make_edit_error(f'invalid service name "{new}"; choose one without ":" or "="')
    if new != name.removeprefix("service:") and new in list_services(document):
        raise make_edit_error(f"service {new} already exists; choose another name")
    return set_service(document, name, {"name": new})


def rename_dependents(document: Document, service: Element, new: str) -> Document:
    """Update what is named after a service, or names it without being a constraint: its domain and event filters."""
    old = get_display_name(service)
    for event in named.list_located(document, "", "rm", "events", "event"):
        prefix, colon, filtered = (event.element.get("service") or "").rpartition(":")
        if filtered == old and (prefix == "vm") == (service.name == "vm"):
            document = named.update_element(document, event.place, {"service": f"{prefix}{colon}{new}"})
    return rename_private_domain(document, service, new)


def clone_service(document: Document, name: str, settings: Settings) -> Document:
    """Wrap a service in <clone> unless it already is, and set the attributes of the clone."""
    service = require_service(document, name)
    if service.parent.name != CLONE:
        splice = append_child(document, service.parent, Element(name=CLONE))
        document = edit_document(document, splice)
        clone = f"{service.parent_path}/{CLONE}:"
        document = move_element_to(document, clone, service.parent_path, service.place)
        document = move_element_to(document, service.place, clone, "")
    return named.update_element(document, require_service(document, name).parent_path, settings)


def unclone_service(document: Document, name: str) -> Document:
    """Turn a clone into a service that runs on one node."""
    service = require_service(document, name)
    if service.parent.name != CLONE:
        return document
    return edit_document(document, unwrap_element(document, service.parent))


def delete_service(document: Document, name: str, *, cascade: bool) -> Document:
    """Remove a service and its private failover domain; with `cascade`, also the constraints that name it."""
    service = require_service(document, name)
    while uses := find_references(document, locate_element(document, service.place)):
        if not cascade:
            users = "; ".join(dict.fromkeys(use.by for use in uses))
            raise make_edit_error(
                f"{name} is still used by {users}; to remove those constraints too, add --cascade"
            )
        user = next(
            element for element in iter_descendants(document.root) if element.element is uses[0].element
        )
        if uses[0].attribute == "depend":
            document = named.update_element(document, user.place, {"depend": "", "depend_mode": ""})
        else:
            document = remove_element(document, user.place)
    return remove_unused_private_domain(remove_element(document, service.place), service.element)
