"""Pages to edit a draft as text, discard it, and merge a concurrent change into it."""

from asyncio import to_thread

from msgspec.structs import replace
from starlette.responses import Response

from standfast.conf.edit.change_text import describe_changes
from standfast.conf.edit.merge import merge
from standfast.console.config.configurations import renumber_text
from standfast.console.config.drafts import OFFLINE, Draft, hash_text, parse_draft_text, restore_draft_secrets
from standfast.console.http_errors import ConflictError, RequestError
from standfast.console.pages.editor.editing import (
    REVIEW,
    TEXT,
    build_editor_url,
    create_draft,
    editor_url,
    get_stored_draft,
    is_offline,
    load_draft,
    read_base_version,
    render_editor_page,
    review_url,
    save_draft,
    save_edit,
    set_audit_action,
)
from standfast.console.web.request_context import RequestContext

TOGETHER = "together"  # any other value overwrites the concurrent changes


async def show_text_editor(visit: RequestContext) -> Response:
    """Show the draft in the text editor."""
    draft = await load_draft(visit)
    text = draft.shown
    return render_editor_page(visit, "text.html", TEXT, draft, text=text, seen=hash_text(text), error="")


async def change_text(visit: RequestContext) -> Response:
    """Save submitted text as the draft. Text that cannot be saved stays in the editor."""
    set_audit_action(visit, "text edited")
    fields, stored, base = await visit.read_form(), get_stored_draft(visit), await read_base_version(visit)
    typed, current = fields.get("text", "").replace("\r\n", "\n"), hash_text(stored.shown) if stored else ""
    draft = stored
    try:
        if draft is None or (base not in {None, draft.version} and not is_offline(visit)):
            draft = await create_draft(visit, base)
        if stored and fields.get("seen", current) != current:
            raise ConflictError(
                "your draft was changed in another tab after you opened this text; save again to replace it",
                code="config-changed",
            )
        whole = restore_draft_secrets(draft, typed)
    except RequestError as failure:
        visit.audit_outcome = failure.code
        shown = draft or Draft(version=base or 0, text="<cluster/>")
        return render_editor_page(
            visit, "text.html", TEXT, shown, text=typed, seen=current, error=str(failure)
        )
    if "\r\n" in draft.text:  # browsers do not preserve line endings
        whole = whole.replace("\r\n", "\n").replace("\n", "\r\n")
    save_edit(visit, draft, whole, "text edited")
    page = fields.get("next", "")
    return visit.redirect(build_editor_url(visit, page) if page else review_url(visit))


async def confirm_discard(visit: RequestContext) -> Response:
    """Ask whether to discard the draft, and list its changes."""
    return render_editor_page(visit, "composer/discard.html", REVIEW, await load_draft(visit))


async def discard_draft(visit: RequestContext) -> Response:
    """Delete the draft, or close the offline file."""
    set_audit_action(visit, "discarded")
    visit.console.drafts.discard(visit.cluster or OFFLINE, visit.account)
    return visit.redirect(editor_url(visit, "" if is_offline(visit) else "configuration"))


async def show_concurrent_changes(visit: RequestContext) -> Response:
    """Show the draft's changes, the concurrent changes and their conflicts."""
    draft = await load_draft(visit)
    current = await visit.console.configurations.fetch_unmasked(visit.cluster, visit.requester)
    if current.version == draft.version:
        return visit.redirect(review_url(visit))
    base, mine, theirs = (parse_draft_text(text) for text in (draft.base, draft.text, current.text))
    return render_editor_page(
        visit,
        "composer/merge.html",
        REVIEW,
        draft,
        current=current.version,
        mine=describe_changes(base, mine),
        theirs=describe_changes(base, theirs),
        conflicts=(await to_thread(merge, base, mine, theirs)).conflicts,
    )


async def rebase_draft(visit: RequestContext) -> Response:
    """Rebase the draft on the active version, keeping or discarding the other user's changes."""
    draft, fields = await load_draft(visit), await visit.read_form()
    current = await create_draft(visit, None)
    if str(current.version) != fields.get("version"):  # the configuration has changed again
        return visit.redirect(editor_url(visit, "compose/merge"))
    if fields.get("way") == TOGETHER:
        merged = await to_thread(merge, parse_draft_text(draft.base), draft.document, current.document)
        text, step = merged.text, f"merged with version {current.version}"
    else:
        text = renumber_text(draft.document, current.version)
        step = f"changes of version {current.version} overwritten"
    current = replace(current, comment=draft.comment, preferences=draft.preferences)
    save_draft(visit, replace(current, text=text, steps=(*draft.steps, step)), step)
    return visit.redirect(review_url(visit))
