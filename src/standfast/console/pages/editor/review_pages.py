"""Pages to review a draft, activate it, and show whether the affected services started."""

from asyncio import to_thread
from collections.abc import Sequence

from msgspec.structs import replace
from starlette.responses import Response

from standfast.conf.checks.findings import Finding
from standfast.conf.edit.masks import mask_secrets
from standfast.conf.instances import get_configured_name
from standfast.console.config.activations import COMMENT_CHARS_MAX
from standfast.console.config.configurations import ConcurrentUpdateError, EditedConfiguration, Review
from standfast.console.config.drafts import Draft, parse_draft_text
from standfast.console.config.review import (
    PREVENT_START,
    assign_findings,
    compare_texts,
    describe_planned_changes,
)
from standfast.console.http_errors import NotFoundError, RequestError
from standfast.console.pages.actions.consequences import ServiceEffect, build_plan_effects
from standfast.console.pages.badges import Badge, get_service_badge
from standfast.console.pages.editor.editing import (
    REVIEW,
    confirm_interrupted_activation,
    editor_url,
    get_stored_draft,
    load_draft,
    render_editor_page,
    review_url,
)
from standfast.console.pages.editor.preferred_moves import add_preferred_moves
from standfast.console.pages.page_rendering import get_requested_cluster, render_page
from standfast.console.web.request_context import RequestContext
from standfast.ids import ServiceName
from standfast.operations.config.approval import ReviewedDraft, list_edited_services, list_repaired_services
from standfast.operations.services.selection import select_services
from standfast.wire.control.config_plan import ServicePlan
from standfast.wire.storage_overview import build_storage_overview

_URGENCY = {"bad": 0, "warn": 1, "unknown": 2, "busy": 3}  # failures are listed first
_WILL_NOT_START = Badge("bad", "will not start")
_RETRIED = Badge("unknown", "is retried")


async def show_review(visit: RequestContext) -> Response:
    """Show the draft's warnings, its effects on services and its diff."""
    confirmed = await confirm_interrupted_activation(visit)
    if confirmed and confirmed.account == visit.account and get_stored_draft(visit) is None:
        return visit.redirect(editor_url(visit, f"configuration/result/{confirmed.task}"))
    draft = await load_draft(visit)
    try:
        review = await _request_review(visit, draft)
    except ConcurrentUpdateError:
        return visit.redirect(editor_url(visit, "compose/merge"))
    return await _render_review(visit, draft, review)


async def activate_draft(visit: RequestContext) -> Response:
    """Activate the draft if it has the reviewed warnings, and interrupts no more than the review showed."""
    visit.audit_action = "activate the draft of cluster.conf"
    draft, fields = await load_draft(visit), await visit.read_form()
    if not draft.steps or draft.text == draft.base:  # for example after an activation in another tab
        visit.audit_outcome = "config-changed"
        return visit.redirect(review_url(visit))
    comment = fields.get("comment", "")
    draft = replace(draft, comment=comment[:COMMENT_CHARS_MAX])
    visit.console.drafts.put(visit.cluster, visit.account, draft)
    try:
        review = await _request_review(visit, draft)
    except ConcurrentUpdateError as failure:
        visit.audit_outcome = failure.code
        return visit.redirect(editor_url(visit, "compose/merge"))
    if pending := visit.console.activations.find_pending(visit.cluster, visit.account):  # a double click
        visit.audit_outcome = "config-changed"
        return visit.redirect(editor_url(visit, f"configuration/result/{pending.task}"))
    plan, change = review.plan, review.change
    if plan is None or change is None or plan.refusals:
        visit.audit_outcome = "config-refused"
        return await _render_review(visit, draft, review)
    retried = _list_retried_services(visit, draft)
    reviewed, approval = _build_reviewed_draft(visit, draft, review), fields.get("reviewed")
    if approval is None and fields.get("plan") == plan.id:
        approval = reviewed.encode_approval(plan)
    if not reviewed.is_approved(approval or "", plan):
        visit.audit_outcome = "config-changed"
        return await _render_review(visit, draft, review, is_outdated=True)
    if plan.losses and fields.get("force") != "yes":
        visit.audit_outcome = "loss-predicted"
        return await _render_review(visit, draft, review, is_outdated=True)
    visit.audit_action = (
        f"activate version {plan.new} of cluster.conf{f' ({draft.comment})' if comment else ''}"
    )
    services = {
        *(
            get_configured_name(ServiceName(service.service))
            for service in plan.services
            if service.service not in retried
        ),
        *list_edited_services(parse_draft_text(draft.base), draft.document),
    }

    async def plan_again() -> str | None:
        later, _ = await visit.console.configurations.request_plan(
            visit.cluster, change.text, visit.requester
        )
        return later.id if later and reviewed.is_approved(approval or "", later) else None

    task = visit.console.activations.start(
        change,
        plan.id,
        visit.requester,
        comment=comment,
        services=sorted(services),
        draft_text=draft.text,
        plan_again=plan_again,
        moves=review.moves.items(),
        force=bool(plan.losses),
    )
    return visit.redirect(editor_url(visit, f"configuration/result/{task.id}"))


async def _request_review(visit: RequestContext, draft: Draft) -> Review:
    """Ask a node for the draft's findings and plan. Raises ConcurrentUpdateError; other errors are in the review."""
    if not draft.steps:
        return Review()
    edited = EditedConfiguration(version=draft.version, text=draft.text)
    try:
        review = await visit.console.configurations.review(visit.cluster, edited, visit.requester)
        return await add_preferred_moves(visit, draft, review)
    except ConcurrentUpdateError:
        raise
    except RequestError as failure:
        return Review(error=str(failure))


def _list_retried_services(visit: RequestContext, draft: Draft) -> set[str]:
    """Return the services that already fail to start and are not edited. Every new version retries them."""
    failing = {
        row.name
        for row in get_requested_cluster(visit).services
        if row.waits_for == "retry" or (row.fail_count and row.state != "started")  # or during a retry
    }
    edited = set(list_edited_services(parse_draft_text(draft.base), draft.document)) if failing else set()
    return {name for name in failing if get_configured_name(ServiceName(name)) not in edited}


def _build_reviewed_draft(visit: RequestContext, draft: Draft, review: Review) -> ReviewedDraft:
    rows = get_requested_cluster(visit).services
    repaired = list_repaired_services(rows, parse_draft_text(draft.base), draft.document)
    return ReviewedDraft(draft.shown, tuple(warning.text for warning in review.warnings), repaired)


async def _render_review(
    visit: RequestContext, draft: Draft, review: Review, *, is_outdated: bool = False
) -> Response:
    document = parse_draft_text(review.change.text) if review.change else draft.document
    plan, effects, retried = review.plan, [], _list_retried_services(visit, draft)
    if plan:
        findings = assign_findings(document, (*review.warnings, *review.known_warnings))
        effects = [
            replace(effect, badge=_RETRIED, place="", because="its last start failed, and it is not edited")
            if step.what == "start" and step.service in retried
            else _apply_findings(
                effect, step, findings.get(get_configured_name(ServiceName(step.service)), ()), review
            )
            if step.after or step.what != "start"
            else replace(effect, badge=_WILL_NOT_START)
            for step, effect in zip(plan.services, build_plan_effects(plan).effects, strict=True)
        ]
    return render_editor_page(
        visit,
        "plan.html",
        REVIEW,
        draft,
        review=review,
        plan=plan,
        effects=sorted(effects, key=lambda effect: _URGENCY.get(effect.badge.tone, len(_URGENCY))),
        not_starting=sum(effect.badge == _WILL_NOT_START for effect in effects),
        changed=[
            effect
            for step, effect in zip(plan.services if plan else (), effects, strict=True)
            if step.what != "start"
        ],
        changes=await to_thread(
            describe_planned_changes, plan.changes, parse_draft_text(draft.base), document
        )
        if plan
        else (),
        diff=await to_thread(
            compare_texts, mask_secrets(parse_draft_text(draft.base)), mask_secrets(document)
        ),
        reviewed=_build_reviewed_draft(visit, draft, review).encode_approval(plan) if plan else "",
        is_outdated=is_outdated,
        is_unchanged=draft.text == draft.base,
        comment_max=COMMENT_CHARS_MAX,
    )


def _apply_findings(
    effect: ServiceEffect, step: ServicePlan, findings: Sequence[Finding], review: Review
) -> ServiceEffect:
    """Correct a predicted start with the plan's losses and the validator's warnings, which its steps do not consider."""
    if step.what in {"stop", "release"}:
        return effect
    if because := _find_start_failure(step, review):
        return replace(effect, badge=_WILL_NOT_START, place="", because=because)
    if not findings:
        return effect
    if fatal := [finding for finding in findings if finding.code in PREVENT_START]:
        return replace(effect, badge=_WILL_NOT_START, place="", because=fatal[0].text)
    if absent := [finding for finding in findings if step.after in review.missing_programs.get(finding, ())]:
        return replace(effect, badge=_WILL_NOT_START, place="", because=absent[0].text)
    if step.what == "start":
        return replace(effect, badge=Badge("warn", "starts, with a warning"), because=findings[0].text)
    return effect


def _find_start_failure(step: ServicePlan, review: Review) -> str:
    """Return why a running service would not start where the plan takes it, or ""."""
    assert review.plan is not None
    if step.service in review.failing_moves:
        return review.failing_moves[step.service]
    key = get_configured_name(ServiceName(step.service)), step.after
    fatal = (obstacle for obstacle in review.plan.obstacles if obstacle.is_fatal)
    return next((obstacle.cause for obstacle in fatal if (obstacle.service, obstacle.node) == key), "")


def show_result(visit: RequestContext, layout: str) -> Response:
    """Show whether an activation succeeded, and the current state of the services that it affected."""
    task = visit.get_requested_task()
    activation, cluster = visit.console.activations.get(task.id), get_requested_cluster(visit)
    if activation is None or activation.cluster != visit.cluster:
        raise NotFoundError(f'task "{task.id}" does not exist', code="task-unknown")
    is_reported = activation.is_active and cluster.config_version >= activation.version
    rows = select_services(cluster.status, set(activation.services)) if cluster.status and is_reported else []
    return render_page(
        visit,
        "activation.html",
        layout=layout,
        cluster=cluster,
        tab="Configuration",
        activation=activation,
        task=task,
        storage=build_storage_overview(cluster.status).items if cluster.status and is_reported else (),
        failed_since=[
            row.name
            for row in rows
            if cluster.config_version == activation.version
            and row.fail_count not in {0, activation.fail_counts.get(row.name)}
        ],
        printed=visit.read_task_output(task) or (),
        services=sorted(
            rows, key=lambda service: _URGENCY.get(get_service_badge(service).tone, len(_URGENCY))
        ),
    )
