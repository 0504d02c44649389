"""The pages of the guided forms: the service templates, the copy of a service, and the constraint form."""

import secrets
from collections.abc import Mapping, Sequence

from msgspec.structs import replace
from starlette.responses import Response

from standfast.conf.syntax.document import Document
from standfast.console.composer.constraint_form import KEY as CONSTRAINT
from standfast.console.composer.constraint_form import build_constraint_form
from standfast.console.composer.fields import (
    Field,
    FieldMessage,
    apply_submission_to_fields,
    trim_submission,
    validate_fields,
)
from standfast.console.composer.guided_form import GuidedForm
from standfast.console.composer.service_copy import KEY as DUPLICATE
from standfast.console.composer.service_copy import build_copy_form
from standfast.console.composer.service_templates import ENDPOINT_PORT, SERVICE_TEMPLATES
from standfast.console.config.drafts import Draft
from standfast.console.http_errors import NotFoundError
from standfast.console.pages.editor.editing import (
    CONSTRAINTS,
    SERVICES,
    SETTINGS,
    build_editor_endpoints,
    build_editor_url,
    load_draft,
    render_editor_page,
    save_edit,
)
from standfast.console.pages.editor.form_submission import parse_submission, redirect_after_edit, try_edit
from standfast.console.pages.page_rendering import get_requested_cluster
from standfast.console.web.request_context import RequestContext
from standfast.wire.protocol_versions import SAFE_DEFAULTS_SINCE

_FORMS = {form.key: form for form in SERVICE_TEMPLATES}
_SECTIONS = {CONSTRAINT: CONSTRAINTS, "gfs2": SETTINGS}  # the page that shows the result, if not the services


async def show_guided_form(visit: RequestContext) -> Response:
    """Show the guided form that the query names, or else the service templates."""
    draft, query = await load_draft(visit), visit.request.query_params
    if "form" not in query:
        return render_editor_page(
            visit, "composer/templates.html", SERVICES, draft, templates=SERVICE_TEMPLATES
        )
    form = _get_form(visit, draft.document, query)
    fields = [
        replace(field, value=query.get("service", "").removeprefix("service:"))
        if field.name == "service" and not field.value
        else field
        for field in form.build_fields(draft.document)
    ]
    return _render_form(visit, draft, form, fields)


async def submit_guided_form(visit: RequestContext) -> Response:
    """Apply a guided form to the draft, or show it again as entered if it is invalid."""
    draft, submitted = await load_draft(visit), await visit.read_form()
    form, document, entered = (
        _get_form(visit, draft.document, submitted),
        draft.document,
        parse_submission(submitted),
    )
    fields = form.build_fields(document)
    active = [field for field in fields if not field.rules or entered.get("rule") in field.rules]
    typed = trim_submission(active, entered)
    generated = {
        field.name: secrets.token_hex(16)
        for field in active
        if field.is_generated and not typed.get(field.name)
    }
    typed = replace(typed, values={**typed.values, **generated})
    errors = {error.field: error for error in validate_fields(active, typed)}
    for error in form.validate(document, typed):
        errors.setdefault(error.field, error)
    result = await try_edit(
        visit,
        draft,
        active,
        typed,
        errors=tuple(errors.values()),
        edit=lambda typed: form.apply(document, typed).text,
    )
    if not result.may_save:
        return _render_form(visit, draft, form, apply_submission_to_fields(fields, entered), result.messages)
    if form.key == CONSTRAINT and typed.get("rule") == "prefer" and result.text != draft.text:
        draft = replace(draft, preferences={typed.get("service"): len(draft.steps), **draft.preferences})
    save_edit(visit, draft, result.text, form.step.format_map(typed.values))
    return await redirect_after_edit(visit, build_editor_url(visit, _SECTIONS.get(form.key, SERVICES)))


def _get_form(visit: RequestContext, document: Document, fields: Mapping[str, str]) -> GuidedForm:
    key = fields.get("form", "")
    if key == DUPLICATE:
        return build_copy_form(document, fields.get("at") or fields.get("service", ""))
    if key == CONSTRAINT:
        return build_constraint_form(document, fields.get("at", ""))
    if key not in _FORMS:
        raise NotFoundError(f'there is no form "{key}"', code="address-unknown")
    form = _FORMS[key]
    if (add_endpoint := form.add_endpoint) is None:
        return form
    status = get_requested_cluster(visit).status if visit.cluster else None  # a file's release is unknown
    if status is not None and status.protocol >= SAFE_DEFAULTS_SINCE:
        return replace(form, apply=lambda edited, typed: add_endpoint(form.apply(edited, typed), typed))
    return replace(
        form,
        build_fields=lambda edited: tuple(
            field for field in form.build_fields(edited) if field != ENDPOINT_PORT
        ),
    )


def _render_form(
    visit: RequestContext,
    draft: Draft,
    form: GuidedForm,
    fields: Sequence[Field],
    messages: Sequence[FieldMessage] = (),
) -> Response:
    return render_editor_page(
        visit,
        "composer/guided.html",
        _SECTIONS.get(form.key, SERVICES),
        draft,
        form=form,
        fields=fields,
        messages=messages,
    )


ENDPOINTS = build_editor_endpoints(
    ("GET", "compose/new", show_guided_form), ("POST", "compose/new", submit_guided_form)
)
