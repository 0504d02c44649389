"""The form-based editor for a cluster.conf draft: services, fencing, failover domains and settings."""

from asyncio import to_thread
from collections.abc import Callable
from shlex import join
from urllib.parse import urlencode

from starlette.responses import Response

from standfast.conf.document import Document
from standfast.conf.edit.element_edits import MoveDirection, move_element, move_element_to, remove_element
from standfast.conf.edit.element_paths import (
    get_display_name,
    get_service_path,
    iter_descendants,
    locate_element,
)
from standfast.conf.edit.references import describe_element
from standfast.conf.service_elements import CLONE, GROUPS, RULE_ELEMENTS
from standfast.console.composer import tree
from standfast.console.composer.domains import list_member_choices
from standfast.console.composer.fencing_overview import list_fence_devices, list_node_fence_configs
from standfast.console.composer.other_parts import list_other_elements
from standfast.console.composer.resource_forms import list_builtin_resource_types, list_shared_resource_names
from standfast.console.composer.settings import SECTIONS, build_settings_form
from standfast.console.composer.validation import find_new_errors
from standfast.console.config.drafts import parse_draft_text
from standfast.console.http_errors import ConflictError, NotFoundError, RequestError
from standfast.console.pages.editing import (
    editor_url,
    is_offline,
    load_draft,
    render_editor_page,
    save_draft,
    save_edit,
    set_audit_action,
)
from standfast.console.pages.fence_table import fence_rows
from standfast.console.pages.page_rendering import get_requested_cluster
from standfast.console.web.request_context import RequestContext

SERVICES, FENCING, DOMAINS, SETTINGS, OTHER = "services", "fencing", "domains", "settings", "other"
TEXT = "text"
_PAGES = frozenset({SERVICES, FENCING, DOMAINS, SETTINGS, OTHER})


async def show_services(visit: RequestContext) -> Response:
    """Show all services, and what they share."""
    draft = await load_draft(visit)
    document = draft.document
    return render_editor_page(
        visit,
        "composer/services.html",
        SERVICES,
        draft,
        groups=tree.list_resource_groups(document),
        shared=tree.shared_resources(document),
        kinds=list_builtin_resource_types(),
    )


async def show_service(visit: RequestContext) -> Response:
    """Show one service with the tree of its resources."""
    draft = await load_draft(visit)
    document = draft.document
    place = get_service_path(visit.request.query_params.get("at", ""))
    if all(one.place != place for one in tree.list_resource_groups(document)):  # this user has removed it
        return await show_services(visit)
    root = tree.build_resource_tree(document, place)
    return render_editor_page(
        visit,
        "composer/service.html",
        SERVICES,
        draft,
        root=root,
        rule_kinds=RULE_ELEMENTS,
        order=await to_thread(tree.list_start_order, document, f"{root.kind}:{root.label}"),
        moved=visit.request.query_params.get("moved", ""),
    )


async def show_resource_types(visit: RequestContext) -> Response:
    """Ask what is to be added within a service or a resource."""
    draft = await load_draft(visit)
    document = draft.document
    into = visit.request.query_params.get("in", "")
    offered = [
        (kind, about, list_shared_resource_names(document, kind))
        for kind, about in list_builtin_resource_types()
        if kind != "vm"
    ]
    return render_editor_page(
        visit,
        "composer/kinds.html",
        SERVICES,
        draft,
        into=into,
        around=describe_element(locate_element(document, into).element),
        is_resource=locate_element(document, into).element.name not in GROUPS,
        back=build_element_url(visit, document, into),
        offered=offered,
    )


async def show_fencing(visit: RequestContext) -> Response:
    """Show all fence devices, and by which of them each node is fenced."""
    draft = await load_draft(visit)
    document = draft.document
    report = None if is_offline(visit) else get_requested_cluster(visit).fencing
    badges = {row.device: row.badge for row in reversed(fence_rows(report))} if report else {}
    return render_editor_page(
        visit,
        "composer/fencing.html",
        FENCING,
        draft,
        devices=list_fence_devices(document),
        nodes=list_node_fence_configs(document),
        badges=badges,
        moved=visit.request.query_params.get("moved", ""),
    )


async def check_node_fencing(visit: RequestContext) -> Response:
    """Check one node's fence devices from all nodes, using the active configuration and without fencing it."""
    name = (await visit.read_form()).get("node", "")
    if all(node.name != name for node in get_requested_cluster(visit).nodes):
        raise NotFoundError(f'node "{name}" does not exist', code="node-gone")
    command = ("standfast", "fence", "check", name)
    visit.audit_action = join(command)
    return visit.redirect(
        f"/tasks/{visit.console.commands.start_task(visit.cluster, command, visit.requester).id}"
    )


async def show_domains(visit: RequestContext) -> Response:
    """Show the failover domains with their nodes."""
    draft = await load_draft(visit)
    document = draft.document
    found = [one for one in iter_descendants(document.root) if one.element.name == "failoverdomain"]
    shown = [
        (one.place, get_display_name(one.element), one.element, list_member_choices(document, one.element))
        for one in found
    ]
    return render_editor_page(visit, "composer/domains.html", DOMAINS, draft, domains=shown)


async def show_settings(visit: RequestContext) -> Response:
    """Show the settings of the cluster as a whole."""
    draft = await load_draft(visit)
    document = draft.document
    shown = [
        (section, [one for one in build_settings_form(document, section) if one.value])
        for section in SECTIONS
    ]
    return render_editor_page(visit, "composer/settings.html", SETTINGS, draft, sections=shown)


async def show_other_elements(visit: RequestContext) -> Response:
    """Show all parts that have no page of their own."""
    draft = await load_draft(visit)
    return render_editor_page(
        visit, "composer/other.html", OTHER, draft, parts=list_other_elements(draft.document)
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


async def remove_part(visit: RequestContext) -> Response:
    """Remove a part with all that it holds."""
    place = (await visit.read_form()).get("at", "")
    return await _apply_edit(visit, place, "removed", lambda document: remove_element(document, place).text)


async def undo(visit: RequestContext) -> Response:
    """Undo the last step of the draft."""
    draft = await load_draft(visit)
    before, fields = draft.undo_last_edit(), await visit.read_form()
    save_draft(visit, before, "last change undone")
    if place := fields.get("at", ""):
        return visit.redirect(build_element_url(visit, before.document, place))
    page = fields.get("page", "")
    return visit.redirect(
        editor_url(visit, "configuration/text") if page == TEXT else build_editor_url(visit, page)
    )


async def _apply_edit(
    visit: RequestContext, place: str, action: str, change: Callable[[Document], str]
) -> Response:
    """Make an edit that needs no form, unless it would break something; raises ConflictError."""
    draft = await load_draft(visit)
    document = draft.document
    element = locate_element(document, place).element
    said = f"{describe_element(element)} {action}"
    set_audit_action(visit, said)
    text = change(document)
    edited = parse_draft_text(text)
    faults = await to_thread(find_new_errors, document, edited)
    if faults:
        raise ConflictError(
            f"{describe_element(element)} cannot be {action}: {'; '.join(faults)}", code="part-faults"
        )
    save_edit(visit, draft, text, said)
    same = [
        one.place
        for one in iter_descendants(edited.root)
        if (one.element.name, one.element.attributes) == (element.name, element.attributes)
    ]
    return visit.redirect(build_element_url(visit, edited, place, moved=same[0] if len(same) == 1 else ""))


def build_editor_url(visit: RequestContext, page: str) -> str:
    """Return the URL of an editor page."""
    return editor_url(visit, f"compose/{page if page in _PAGES else SERVICES}")


def build_element_url(visit: RequestContext, document: Document, place: str, *, moved: str = "") -> str:
    """Return the URL of the page that shows the element at `place`, or showed it before its removal."""
    more = {"moved": moved} if moved else {}
    steps = [step.partition(":")[0] for step in place.split("/")]
    match steps:
        case ["fencedevices", *_] | ["clusternodes", "clusternode", "fence" | "unfence", *_]:
            return (
                f"{build_editor_url(visit, FENCING)}?{urlencode(more)}"
                if more
                else build_editor_url(visit, FENCING)
            )
        case ["rm", "failoverdomains", *_]:
            return build_editor_url(visit, DOMAINS)
        case ["rm", kind, *_] if kind in {*GROUPS, CLONE}:
            top = get_service_path(place)
            if any(one.place == top for one in tree.list_resource_groups(document)):
                return f"{editor_url(visit, 'compose/service')}?{urlencode({'at': top, **more})}"
            return build_editor_url(visit, SERVICES)
    return build_editor_url(visit, SERVICES if steps[:2] in (["rm"], ["rm", "resources"]) else OTHER)
