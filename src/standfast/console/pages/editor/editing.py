"""What all editor pages share: the draft, URLs, routes and agent metadata.

The same handlers edit a cluster's configuration below /clusters/ID and a file without a cluster below /offline.
"""

import os
import re
from asyncio import to_thread
from functools import partial
from typing import Literal

from starlette.responses import Response

from standfast.cli.rhcs.ccs_agents import render_agents_json
from standfast.console.config.activations import Activation
from standfast.console.config.drafts import OFFLINE, Draft
from standfast.console.http_errors import ConflictError, NotFoundError, RequestError
from standfast.console.pages.editor.config_view import ConfigView
from standfast.console.pages.node_queries import BYTES_MAX, run_json_query
from standfast.console.pages.page_rendering import (
    WHOLE,
    get_requested_cluster,
    render_page,
)
from standfast.console.pages.template_functions import cluster_url
from standfast.console.permissions import AccessRequirement
from standfast.console.web.endpoint import Endpoint, RequestHandler
from standfast.console.web.request_context import RequestContext
from standfast.decoding import from_json
from standfast.errors import ConfError
from standfast.resources.agent import AgentMetadata
from standfast.wire.management.ricci import Right

OFFLINE_URL = "/offline"
SERVICES, CONSTRAINTS, FENCING, SETTINGS, TEXT = "services", "constraints", "fencing", "settings", "text"
NODES, REVIEW = "nodes", "review"
_TAB_SECTIONS = (SERVICES, CONSTRAINTS, FENCING)  # in a cluster, these are edited on its own tabs
_AGENT_NAME = re.compile(r"\w[\w.:-]*")  # never a path, because reading the metadata runs the agent


def build_editor_endpoints(
    *routes: tuple[Literal["GET", "POST"], str, RequestHandler],
) -> tuple[Endpoint, ...]:
    """Return each (method, page, handler) as an endpoint for clusters and as one for offline editing."""
    prefixes = (("/clusters/{cluster}", Right.CONFIG), (OFFLINE_URL, AccessRequirement.ADD))
    return tuple(
        Endpoint(method, f"{prefix}/{page}", need, handler)
        for prefix, need in prefixes
        for method, page, handler in routes
    )


def is_offline(visit: RequestContext) -> bool:
    """Whether the request edits the user's offline file instead of a cluster's configuration."""
    return not visit.cluster


def editor_url(visit: RequestContext, page: str = "") -> str:
    """Return the URL of an editor page, such as "compose/settings", or the prefix of all of them."""
    prefix = OFFLINE_URL if is_offline(visit) else cluster_url(visit.cluster)
    return f"{prefix}/{page}" if page else prefix


def build_editor_url(visit: RequestContext, section: str) -> str:
    """Return the URL of the page on which a section is edited. An unknown section leads to the services."""
    if section == NODES and not is_offline(visit):
        return editor_url(visit, NODES)
    if section in (NODES, SETTINGS, TEXT):
        return editor_url(visit, "configuration/text" if section == TEXT else "compose/settings")
    page = section if section in _TAB_SECTIONS else SERVICES
    return editor_url(visit, f"compose/{page}" if is_offline(visit) else page)


def review_url(visit: RequestContext) -> str:
    """Return the URL of the page that reviews the draft."""
    return editor_url(visit, "configuration/plan")


def get_stored_draft(visit: RequestContext) -> Draft | None:
    """Return the user's offline file or pending changes to the cluster, or None."""
    draft = visit.console.drafts.get(visit.cluster or OFFLINE, visit.account)
    return draft if draft and (draft.steps or is_offline(visit)) else None


async def load_draft(visit: RequestContext) -> Draft:
    """Return the user's draft, or a new draft of the version that the submitted form was rendered from.

    Raises ConflictError if the form belongs to a draft that has since been replaced.
    """
    stored, base = get_stored_draft(visit), await read_base_version(visit)
    if stored is None:
        return await create_draft(visit, base)
    if base not in {None, stored.version}:
        raise ConflictError(
            f"this page shows version {base}, but your draft is now based on version {stored.version}; "
            "reload the page and repeat the change",
            code="config-changed",
        )
    return stored


async def create_draft(visit: RequestContext, version: int | None) -> Draft:
    """Return an unchanged draft of a version of the cluster's configuration; None means the active one."""
    if is_offline(visit):
        raise NotFoundError("no file is open; open or create one first", code="address-unknown")
    found = await visit.console.configurations.fetch_unmasked(visit.cluster, visit.requester, version)
    return Draft(version=found.version, text=found.text, base=found.text)


async def confirm_interrupted_activation(visit: RequestContext) -> Activation | None:
    """Return the interrupted activation that turns out to have produced the active version, after recording that."""
    activations, version = visit.console.activations, get_requested_cluster(visit).config_version
    candidates = [
        activation
        for activation in activations.list_unconfirmed(visit.cluster)
        if activation.version == version
    ]
    if not candidates or Right.CONFIG not in visit.grants.get_cluster_rights(visit.cluster):
        return None
    try:
        active = await visit.console.configurations.fetch_unmasked(visit.cluster, visit.requester)
    except RequestError:
        return None
    return next((candidate for candidate in candidates if activations.confirm(candidate, active.text)), None)


async def read_base_version(visit: RequestContext) -> int | None:
    """Return the version that the submitted form was rendered from, or None if the request names none."""
    base = (await visit.read_form()).get("base", "") if visit.request.method == "POST" else ""
    return int(base) if re.fullmatch(r"[0-9]{1,20}", base) else None


def save_edit(visit: RequestContext, draft: Draft, text: str, step: str) -> None:
    """Store `text` as one more undoable step of the draft. `step` describes it, in the audit log too."""
    save_draft(visit, draft.add_edit(text, step), step)


def save_draft(visit: RequestContext, draft: Draft, action: str) -> None:
    """Store the draft, and describe the request as `action` in the audit log."""
    set_audit_action(visit, action)
    visit.console.drafts.put(visit.cluster or OFFLINE, visit.account, draft)


def set_audit_action(visit: RequestContext, action: str) -> None:
    """Describe an action on the draft for the audit log."""
    visit.audit_action = f"{'offline file' if is_offline(visit) else 'draft of cluster.conf'}: {action}"


def render_editor_page(
    visit: RequestContext, template: str, section: str, draft: Draft, **values: object
) -> Response:
    """Render a form or an editor page of a draft. `section` is the page that it belongs to, or ""."""
    config = ConfigView(version=draft.version, document=None)
    return render_editable_page(visit, template, section, config, layout=WHOLE, draft=draft, **values)


def render_editable_page(
    visit: RequestContext, template: str, section: str, config: ConfigView, *, layout: str, **values: object
) -> Response:
    """Render a page with editing controls below its cluster's tab, or in the offline editor."""
    return render_page(
        visit,
        template,
        layout=layout,
        here="clusters",
        cluster=None if is_offline(visit) else get_requested_cluster(visit),
        tab=section.title() if section in _TAB_SECTIONS else "Configuration",
        section=section,
        config=config,
        editor=editor_url(visit),
        compose=editor_url(visit, "compose"),
        section_url=partial(build_editor_url, visit),
        is_offline=is_offline(visit),
        may_edit=is_offline(visit) or visit.has_permission(Right.CONFIG),
        **values,
    )


async def list_fence_agents(visit: RequestContext) -> tuple[tuple[str, ...], str]:
    """Return the names of the installed fence agents, and the reason if they are unavailable."""
    names, error = await _query_agents(visit, None, tuple[str, ...], is_fencing=True)
    return names or (), error


async def list_resource_agents(visit: RequestContext) -> tuple[tuple[str, ...], str]:
    """Return the names of the built-in and the installed OCF agents, and the reason if they are unavailable."""
    names, error = await _query_agents(visit, None, tuple[str, ...], is_fencing=False)
    return names or (), error


async def fetch_agent_metadata(
    visit: RequestContext, name: str, *, is_fencing: bool
) -> tuple[AgentMetadata | None, str]:
    """Return the metadata of a fence or resource agent, or None and the reason why it is unavailable."""
    return await _query_agents(visit, name, AgentMetadata, is_fencing=is_fencing)


async def _query_agents[T](
    visit: RequestContext, name: str | None, kind: type[T], *, is_fencing: bool
) -> tuple[T | None, str]:
    """Ask a node about its agents, or the console's own host when editing offline."""
    if not is_offline(visit):
        words = ("ccs", "--json", "--lsfenceopts" if is_fencing else "--lsresourceopts")
        found, error = await run_json_query(visit, words if name is None else (*words, name), kind)
        return found, error if found is None else ""
    if name is not None and (
        not _AGENT_NAME.fullmatch(name) or ".." in name or (is_fencing and not name.startswith("fence_"))
    ):
        return None, f'"{name}" is not the name of an agent on the console\'s host'
    try:
        text = await to_thread(render_agents_json, name, os.environ, is_fencing=is_fencing)
    except ConfError as failure:
        return None, f"on the console's host: {failure}"
    return from_json(text, kind, bytes_max=BYTES_MAX), ""
