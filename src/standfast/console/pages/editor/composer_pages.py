"""The pages that edit a service and the settings in a cluster.conf draft, and the edits that need no form."""

from asyncio import to_thread
from collections.abc import Callable
from urllib.parse import urlencode

from starlette.responses import Response

from standfast.conf.edit.domain_edits import remove_unused_private_domain
from standfast.conf.edit.element_edits import MoveDirection, move_element, move_element_to, remove_element
from standfast.conf.edit.element_paths import (
    get_display_name,
    get_service_path,
    iter_descendants,
    locate_element,
)
from standfast.conf.edit.references import describe_element, find_references
from standfast.conf.edit.service_edits import list_services, require_service
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.service_elements import CLONE, GROUPS
from standfast.console.composer import tree
from standfast.console.composer.constraint_list import delete_constraint, find_constraint, list_constraints
from standfast.console.composer.object_lists import (
    OBJECT_LISTS,
    describe_object,
    get_node_name,
    list_objects,
    refuse_used_health_check,
)
from standfast.console.composer.other_parts import list_other_elements
from standfast.console.composer.resource_forms import list_resource_types, list_shared_resource_names
from standfast.console.composer.settings import build_settings_form, has_quorum_disk, list_sections
from standfast.console.composer.validation import find_new_errors
from standfast.console.config.drafts import parse_draft_text
from standfast.console.http_errors import ConflictError, RequestError
from standfast.console.pages.editor.editing import (
    CONSTRAINTS,
    FENCING,
    NODES,
    SERVICES,
    SETTINGS,
    build_editor_url,
    editor_url,
    list_resource_agents,
    load_draft,
    render_editor_page,
    save_draft,
    save_edit,
    set_audit_action,
)
from standfast.console.pages.editor.form_submission import redirect_after_edit
from standfast.console.pages.page_rendering import get_requested_cluster
from standfast.console.pages.template_functions import node_url
from standfast.console.web.request_context import RequestContext


async def show_offline_services(visit: RequestContext) -> Response:
    """Show the services of the offline file."""
    draft = await load_draft(visit)
    groups = tree.list_resource_groups(draft.document)
    return render_editor_page(visit, "composer/services.html", SERVICES, draft, groups=groups)


async def show_service(visit: RequestContext) -> Response:
    """Show one service with the tree of its resources."""
    draft = await load_draft(visit)
    document = draft.document
    query, services = visit.request.query_params, list_services(document)
    named = services.get(query.get("service", "").removeprefix("service:"))
    place = named.place if named else get_service_path(query.get("at", ""))
    if all(service.place != place for service in services.values()):  # this user has removed it
        return visit.redirect(build_editor_url(visit, SERVICES))
    root, constraints = tree.build_resource_tree(document, place), list_constraints(document)
    name = next(name for name, service in services.items() if service.place == place)
    return render_editor_page(
        visit,
        "composer/service.html",
        SERVICES,
        draft,
        root=root,
        shown=place,
        rule_texts={row.key: row.text for row in constraints},
        attribute_rules=[row for row in constraints if row.part and row.spec.service == name],
        order=await to_thread(tree.list_start_order, document, f"{root.kind}:{root.label}"),
        moved=visit.request.query_params.get("moved", ""),
    )


async def show_resource_types(visit: RequestContext) -> Response:
    """Ask for the type of a new resource within a service or a resource, or of a new shared resource."""
    draft, query = await load_draft(visit), visit.request.query_params
    document, into, is_shared = draft.document, query.get("in", ""), query.get("section") == "resources"
    parent = locate_element(document, into).element
    installed, error = await list_resource_agents(visit)
    offered = [
        (kind, about, () if is_shared else list_shared_resource_names(document, kind))
        for kind, about in list_resource_types(installed)
        if is_shared or kind != "vm"
    ]
    return render_editor_page(
        visit,
        "composer/kinds.html",
        SERVICES,
        draft,
        target={"section": "resources"} if is_shared else {"in": into},
        title="Add a shared resource" if is_shared else f"Add to {describe_element(parent)}",
        is_resource=not is_shared and parent.name not in GROUPS,
        back=build_editor_url(visit, SERVICES) if is_shared else build_element_url(visit, document, into),
        offered=offered,
        error=error,
    )


async def show_settings(visit: RequestContext) -> Response:
    """Show the settings of the cluster as a whole, and all elements that no other page shows."""
    draft = await load_draft(visit)
    document = draft.document
    shown = [
        (section, [field for field in build_settings_form(document, section) if field.value])
        for section in list_sections(document)
    ]
    return render_editor_page(
        visit,
        "composer/settings.html",
        SETTINGS,
        draft,
        sections=shown,
        parts=list_other_elements(document),
        has_quorum_disk=has_quorum_disk(document),
        objects={kind: list_objects(document, kind) for kind in OBJECT_LISTS},
    )


async def move_part(visit: RequestContext) -> Response:
    """Move a part of a tree by one step, or to where it was dropped."""
    fields = await visit.read_form()
    place, way = fields.get("at", ""), fields.get("way", "")
    if way and way not in set(MoveDirection):
        raise RequestError(f'invalid move direction "{way}"', code="part-way")

    def change(document: Document) -> str:
        if way:
            return move_element(document, place, MoveDirection(way)).text
        return move_element_to(document, place, fields.get("in", ""), fields.get("after", "")).text

    return await _apply_edit(visit, place, "moved", change)


async def confirm_service_removal(visit: RequestContext) -> Response:
    """Ask whether to remove a service, or name the services that prevent its removal."""
    draft = await load_draft(visit)
    service = require_service(draft.document, visit.request.query_params.get("service", ""))
    return render_editor_page(
        visit,
        "composer/remove.html",
        SERVICES,
        draft,
        place=service.place,
        name=get_display_name(service.element),
        users=[*dict.fromkeys(use.by for use in find_references(draft.document, service))],
    )


async def remove_part(visit: RequestContext) -> Response:
    """Remove an element with all that it holds, or a constraint."""
    fields = await visit.read_form()
    if key := fields.get("constraint", ""):
        draft = await load_draft(visit)
        row = find_constraint(draft.document, key)
        step = f'constraint "{row.spec.service} {row.text}" removed'
        edited = delete_constraint(draft.document, row)
        save_edit(visit, draft, edited.text, step)
        if place := fields.get("at"):  # on the page of its service
            return visit.redirect(build_element_url(visit, edited, place))
        return visit.redirect(build_editor_url(visit, CONSTRAINTS))
    place = fields.get("at", "")

    def remove(document: Document) -> str:
        element, edited = locate_element(document, place).element, remove_element(document, place)
        refuse_used_health_check(document, element)
        return (remove_unused_private_domain(edited, element) if element.name in GROUPS else edited).text

    return await _apply_edit(visit, place, "removed", remove)


async def undo(visit: RequestContext) -> Response:
    """Undo the last step of the draft."""
    draft = await load_draft(visit)
    before, fields = draft.undo_last_edit(), await visit.read_form()
    save_draft(visit, before, "last change undone")
    if place := fields.get("at", ""):
        return visit.redirect(build_element_url(visit, before.document, place))
    return visit.redirect(build_editor_url(visit, fields.get("page", "")))


async def _apply_edit(
    visit: RequestContext, place: str, action: str, change: Callable[[Document], str]
) -> Response:
    """Make an edit that needs no form, unless it would break something; raises ConflictError."""
    draft = await load_draft(visit)
    document = draft.document
    element = locate_element(document, place).element
    said = f"{describe_object(element, place)} {action}"
    set_audit_action(visit, said)
    text = change(document)
    edited = parse_draft_text(text)
    faults = await to_thread(find_new_errors, document, edited)
    if faults:
        raise ConflictError(
            f"{describe_object(element, place)} cannot be {action}: {'; '.join(faults)}", code="part-faults"
        )
    save_edit(visit, draft, text, said)
    same = [
        located_element.place
        for located_element in iter_descendants(edited.root)
        if (located_element.element.name, located_element.element.attributes)
        == (element.name, element.attributes)
    ]
    moved = same[0] if len(same) == 1 and action == "moved" else ""
    return await redirect_after_edit(visit, build_element_url(visit, edited, place, moved=moved))


def build_element_url(visit: RequestContext, document: Document, place: str, *, moved: str = "") -> str:
    """Return the URL of the page that shows the element at `place`, or showed it before its removal."""
    more = {"moved": moved} if moved else {}
    steps = [step.partition(":")[0] for step in place.split("/")]
    match steps:
        case ["fencedevices", *_] | ["clusternodes", "clusternode", "fence" | "unfence", *_]:
            return f"{build_editor_url(visit, FENCING)}?{urlencode(more)}".removesuffix("?")
        case ["clusternodes", "clusternode", *_] if visit.cluster:
            if any(node.name == get_node_name(place) for node in get_requested_cluster(visit).nodes):
                return node_url(visit.cluster, get_node_name(place))
        case ["rm", "healthchecks", *_]:
            return build_editor_url(visit, NODES)
        case ["rm", "failoverdomains", *_]:
            return build_editor_url(visit, CONSTRAINTS)
        case ["rm", kind, *_] if kind in {*GROUPS, CLONE}:
            top = get_service_path(place)
            if any(service.place == top for service in list_services(document).values()):
                return f"{editor_url(visit, 'compose/service')}?{urlencode({'at': top, **more})}"
            return build_editor_url(visit, SERVICES)
    return build_editor_url(visit, SERVICES if steps[:2] == ["rm", "resources"] else SETTINGS)
