"""Pages to edit a cluster.conf draft as text, merge a concurrent change into it, plan it and activate it."""

from asyncio import to_thread

from starlette.responses import Response

from standfast.conf.edit.diff import diff_configurations
from standfast.console.composer.merge import merge
from standfast.console.composer.validation import find_new_warnings
from standfast.console.config.configurations import ConcurrentUpdateError, EditedConfiguration
from standfast.console.config.drafts import Draft, parse_draft_text, restore_draft_secrets
from standfast.console.http_errors import RequestError
from standfast.console.pages.consequences import build_plan_effects
from standfast.console.pages.editing import load_draft
from standfast.console.pages.page_rendering import render_cluster_tab
from standfast.console.pages.template_functions import cluster_url
from standfast.console.web.request_context import RequestContext

TOGETHER = "together"  # any other value overwrites the concurrent changes


async def show_text_editor(visit: RequestContext) -> Response:
    """Show the draft in the text editor."""
    draft = await load_draft(visit)
    return _render_editor_page(visit, "text.html", draft=draft, text=draft.shown, error="")


async def change_text(visit: RequestContext) -> Response:
    """Save submitted text as the draft. Invalid text stays in the editor."""
    draft, typed = await load_draft(visit), (await visit.read_form()).get("text", "").replace("\r\n", "\n")
    visit.audit_action = "draft of cluster.conf: text edited"
    try:
        whole = restore_draft_secrets(draft, typed)
    except RequestError as failure:
        return _render_editor_page(visit, "text.html", draft=draft, text=typed, error=str(failure))
    visit.console.drafts.put(visit.cluster, visit.account, draft.add_edit(whole, "text edited"))
    return visit.redirect(_build_configuration_url(visit, "plan"))


async def show_plan(visit: RequestContext) -> Response:
    """Show the predicted effects of activating the draft."""
    draft = await load_draft(visit)
    edited = EditedConfiguration(version=draft.version, text=draft.text)
    try:
        found = await visit.console.configurations.plan(visit.cluster, edited, visit.requester)
    except RequestError as failure:
        return _render_draft_rejection(visit, draft, failure)
    warnings = await to_thread(find_new_warnings, parse_draft_text(draft.base), draft.document)
    return _render_editor_page(
        visit,
        "plan.html",
        draft=draft,
        plan=found,
        found=build_plan_effects(found),
        warnings=warnings,
        error="",
    )


async def activate_draft(visit: RequestContext) -> Response:
    """Activate the draft by the plan that was seen."""
    draft, name = await load_draft(visit), (await visit.read_form()).get("plan", "")
    visit.audit_action = f"apply plan {name} to version {draft.version} of cluster.conf"
    edited = EditedConfiguration(version=draft.version, text=draft.text)
    try:
        task = await visit.console.configurations.apply(visit.cluster, edited, name, visit.requester)
    except RequestError as failure:
        return _render_draft_rejection(visit, draft, failure)
    visit.console.drafts.discard(visit.cluster, visit.account)
    return visit.redirect(f"/tasks/{task.id}")


async def discard_draft(visit: RequestContext) -> Response:
    """Forget the draft."""
    visit.audit_action = "draft of cluster.conf: discarded"
    visit.console.drafts.discard(visit.cluster, visit.account)
    return visit.redirect(_build_configuration_url(visit, ""))


def _render_draft_rejection(visit: RequestContext, draft: Draft, failure: RequestError) -> Response:
    """Show why a draft was rejected, and keep it. After a concurrent update, the next page shows both changes."""
    if isinstance(failure, ConcurrentUpdateError):
        return visit.redirect(cluster_url(visit.cluster, "compose/merge"))
    return _render_editor_page(visit, "plan.html", draft=draft, plan=None, found=None, error=str(failure))


def _build_configuration_url(visit: RequestContext, page: str) -> str:
    return cluster_url(visit.cluster, f"configuration/{page}" if page else "configuration")


def _render_editor_page(visit: RequestContext, template: str, **values: object) -> Response:
    return render_cluster_tab(
        visit,
        template,
        "Configuration",
        page="text",
        editor=cluster_url(visit.cluster),
        place_here=_build_configuration_url(visit, ""),
        **values,
    )


async def show_concurrent_changes(visit: RequestContext) -> Response:
    """Show the draft's changes, the concurrent changes and their conflicts."""
    draft = await load_draft(visit)
    current = await visit.console.configurations.fetch_unmasked(visit.cluster, visit.requester)
    if current.version == draft.version:
        return visit.redirect(_build_plan_url(visit))
    base, mine, theirs = (parse_draft_text(text) for text in (draft.base, draft.text, current.text))
    return render_cluster_tab(
        visit,
        "composer/merge.html",
        "Configuration",
        draft=draft,
        current=current.version,
        mine=diff_configurations(base, mine),
        theirs=diff_configurations(base, theirs),
        conflicts=(await to_thread(merge, base, mine, theirs)).conflicts,
        action=cluster_url(visit.cluster, "compose/merge"),
        text=cluster_url(visit.cluster, "configuration"),
    )


async def rebase_draft(visit: RequestContext) -> Response:
    """Rebase the draft on the active version, keeping or discarding the other user's changes."""
    draft, fields = await load_draft(visit), await visit.read_form()
    current = await visit.console.configurations.fetch_unmasked(visit.cluster, visit.requester)
    if str(current.version) != fields.get("version"):  # the configuration has changed again
        return visit.redirect(cluster_url(visit.cluster, "compose/merge"))
    text, step = draft.text, f"changes of version {current.version} overwritten"
    if fields.get("way") == TOGETHER:
        base, mine, theirs = (parse_draft_text(text) for text in (draft.base, draft.text, current.text))
        merged = await to_thread(merge, base, mine, theirs)
        text, step = merged.text, f"merged with version {current.version}"
    visit.audit_action = f"draft of cluster.conf: {step}"
    steps = (*draft.steps, step)
    fresh = Draft(version=current.version, text=text, steps=steps, base=current.text)
    visit.console.drafts.put(visit.cluster, visit.account, fresh)
    return visit.redirect(_build_plan_url(visit))


def _build_plan_url(visit: RequestContext) -> str:
    return cluster_url(visit.cluster, "configuration/plan")
