"""Pages that confirm a single or bulk action, start it as a task, and show the progress of tasks.

A confirmation submits the digest of the plan that it shows. The action is planned again, and starts only if the digest
is the same. A plan that a node prints as text is not compared: its command repeats the checks itself.
"""

import asyncio
from collections.abc import Mapping, Sequence

from msgspec.structs import replace
from starlette.responses import Response

from standfast.command_line.predicted_losses import describe_loss_refusal, may_predict_loss
from standfast.console.cluster_picture import ClusterPicture
from standfast.console.http_errors import ConflictError, NotFoundError, RequestError
from standfast.console.pages.actions import bulk_actions
from standfast.console.pages.actions import cluster_actions as actions
from standfast.console.pages.actions.action import Action, Values, build_forced_action, build_preview
from standfast.console.pages.actions.ban_actions import map_ban_actions
from standfast.console.pages.actions.clone_actions import list_clone_actions
from standfast.console.pages.actions.consequences import PredictedEffects, identify_plan
from standfast.console.pages.actions.problem_actions import find_acknowledgement_action
from standfast.console.pages.actions.service_actions import list_service_actions
from standfast.console.pages.actions.storage_actions import list_storage_actions
from standfast.console.pages.badges import label_service
from standfast.console.pages.cluster_pages import resolve_selected_services
from standfast.console.pages.node_queries import predict_consequences, run_read_only_command
from standfast.console.pages.page_rendering import get_requested_cluster, render_page
from standfast.console.pages.template_functions import cluster_url, node_url, service_url
from standfast.console.web.request_context import RequestContext
from standfast.console.web.task_cancellation import cancel_requested_task
from standfast.console.work.batches import BatchCommand
from standfast.console.work.planned_placement import PlannedPlacement
from standfast.console.work.service_batches import start_service_batch
from standfast.console.work.task import TaskState
from standfast.console.work.tasks import ResultCheck

PLAN_S = 12.0
PLANS_AT_ONCE = 4
CHECKS_S = 50.0  # for dry runs that probe all nodes; below the 60 s timeout of reverse proxies
TICK = "on:"  # prefix of the selection checkboxes
_PLACING_KEYS = (
    "start",
    "move",
    "restart",
    "ban",
    "drain",
    "undrain",
)  # done only if services run as planned


async def show_confirmation(visit: RequestContext) -> Response:
    """Ask for the action's input, if any. Then show its predicted effects and ask for confirmation."""
    query = visit.request.query_params
    action = _get_requested_action(visit, query)
    is_previewed = not action.has_form or "preview" in query
    if is_previewed:
        _validate_fields(action, query)
    found = await _predict_effects(visit, action) if is_previewed and action.preview else None
    return _render_confirmation(visit, action, query, found, is_previewed=is_previewed)


def _render_confirmation(
    visit: RequestContext,
    action: Action,
    fields: Mapping[str, str],
    found: PredictedEffects | None,
    *,
    is_previewed: bool = True,
) -> Response:
    values = {field.name: fields.get(field.name, "").strip() for field in action.fields}
    refusal = found.refusal if found else ""
    can_force = "--force" in refusal and build_forced_action(get_requested_cluster(visit), action) is not None
    is_rejected = action.has_form and refusal and not can_force
    if fields.get("force"):
        values.setdefault("force", "yes")
    return render_page(
        visit,
        "action.html" if is_previewed and not is_rejected else "action_form.html",
        cluster=get_requested_cluster(visit),
        operation=action,
        entered=values,
        found=found,
        plan=identify_plan(action.statements, found),
        is_outdated=visit.request.method == "POST",
        can_force=can_force,
        action=f"{cluster_url(visit.cluster, 'do')}/{action.key}",
        back=_build_return_url(visit, action),
    )


async def start_action(visit: RequestContext) -> Response:
    """Start the action and redirect to its task page."""
    fields = await visit.read_form()
    action = _get_requested_action(visit, fields)
    parts = (action, *action.followed_by)
    visit.audit_action = "; ".join(part.command for part in parts)
    _validate_fields(action, fields)
    if action.acknowledgement and fields.get("oath") != "yes":
        raise RequestError(f'confirmation required: "{action.acknowledgement}"', code="oath-missing")
    found = None
    if "plan" in fields:
        found = await _predict_effects(visit, action) if "--json" in action.preview else None
        if fields["plan"] != identify_plan(action.statements, found):
            if found is None and action.preview:
                found = await _predict_effects(visit, action)
            return _refuse_outdated_plan(visit, _render_confirmation(visit, action, fields, found))
    if action.followed_by:
        commands = [
            BatchCommand(arguments=part.arguments, about=part.node, what=part.command, node=part.node)
            for part in parts
        ]
        task = visit.console.series.start(
            visit.cluster, action.title, commands, visit.requester, is_at_once=False
        )
    else:
        task = visit.console.commands.start_task(
            visit.cluster,
            action.arguments,
            visit.requester,
            node=action.node,
            title=action.title,
            check=_build_result_check(visit, action.key, found),
        )
    return visit.redirect(f"/tasks/{task.id}")


def _refuse_outdated_plan(visit: RequestContext, confirmation: Response) -> Response:
    """Return the confirmation of the new plan as the refusal of the request."""
    visit.audit_outcome, confirmation.status_code = "plan-changed", ConflictError.status
    return confirmation


def _build_result_check(
    visit: RequestContext, key: str, found: PredictedEffects | None
) -> ResultCheck | None:
    if key not in _PLACING_KEYS or found is None or not found.placement:
        return None
    return PlannedPlacement(visit.console.clusters, visit.console.changes, found.placement).check


def _get_requested_action(visit: RequestContext, fields: Mapping[str, str]) -> Action:
    cluster, name, target = get_requested_cluster(visit), fields.get("name", ""), fields.get("target", "")
    values = {key: value.strip() for key, value in fields.items()}
    action = _find_action(cluster, visit.path_params["action"], name, values)
    if action is None or (target and target not in action.targets):
        lacks_quorum = cluster.status is not None and not cluster.quorate
        remedy = " while the cluster has no quorum; start more nodes" if lacks_quorum else "; reload the page"
        raise ConflictError(
            f'this action is no longer available for "{label_service(name) or cluster.name}"{remedy}',
            code="deed-over",
        )
    return (build_forced_action(cluster, action) or action) if values.get("force") else action


def _find_action(cluster: ClusterPicture, key: str, name: str, values: Values) -> Action | None:
    """Return the action that a URL identifies, or None if it is unknown or currently unavailable."""
    if key == "rollback":
        is_version = name.isascii() and name.isdecimal() and len(name) < 12
        return actions.build_rollback_action(int(name)) if is_version else None
    found = [
        *actions.list_cluster_actions(cluster, values),
        *actions.list_fencing_actions(cluster),
        *map_ban_actions(cluster).values(),
        *filter(None, [find_acknowledgement_action(cluster, name, values)]),
        *list_storage_actions(cluster, values),
    ]
    for service in cluster.rows:
        if service.name == name:
            found += list_service_actions(cluster, service, values)
            found += list_clone_actions(cluster, service, values)
    for node in cluster.nodes:
        if node.name == name:
            found += actions.list_node_actions(cluster, node, values)
    return next((action for action in found if (action.key, action.name) == (key, name)), None)


def _validate_fields(action: Action, values: Values) -> None:
    """Raise RequestError if a value is missing, is not among its choices, or would be read as an option."""
    for field in action.fields:
        value, problem = values.get(field.name, "").strip(), ""
        if not value:
            problem = "is required" if field.is_required else ""
        elif field.choices and value not in field.choices:
            problem = f'cannot be "{value}"; reload the page to see the current choices'
        elif not value.isprintable():
            problem = "must not contain control characters"
        elif value.startswith("-") and not field.is_free_text:
            problem = 'must not begin with "-"'
        if problem:
            raise RequestError(f'the field "{field.label}" {problem}', code="form-field")


async def _predict_effects(visit: RequestContext, action: Action) -> PredictedEffects:
    """Run the action's dry runs. A plan without a JSON form is shown as the node prints it."""
    if "--json" in action.preview:
        found = await predict_consequences(visit, action.preview, PLAN_S)
        if found.losses and not found.refusal and "--force" not in action.arguments:
            return replace(found, refusal=describe_loss_refusal(found.losses))  # only its preview was forced
        return found
    texts = []
    for part in (action, *action.followed_by):
        result = await run_read_only_command(visit, part.preview, node=part.node, within_s=CHECKS_S)
        if result.is_unanswered and action.has_slow_checks:
            return PredictedEffects(
                unknown=f"The node did not complete the checks within {CHECKS_S:.0f} s; it may be busy or down. "
                "The command repeats them before it changes anything."
            )
        if result.status:
            return PredictedEffects(refusal=result.error or result.errors.strip() or result.output.strip())
        texts += [result.errors.strip(), result.output.strip()]
    text = "\n".join(filter(None, texts))
    # Other plans contain commands and configuration, in which the full names are required.
    return PredictedEffects(text=text)


def _build_return_url(visit: RequestContext, action: Action) -> str:
    """Return the URL of the page that offers this action."""
    cluster = get_requested_cluster(visit)
    if any(service.name == action.name for service in cluster.rows):
        return service_url(cluster.id, action.name)
    if any(node.name == action.name for node in cluster.nodes):
        return node_url(cluster.id, action.name)
    if any(offered.key == action.key for offered in list_storage_actions(cluster)):
        return cluster_url(cluster.id, "storage")
    return cluster_url(
        cluster.id, {"rollback": "configuration", "remove-ban": "constraints"}.get(action.key, "")
    )


async def show_task(visit: RequestContext) -> Response:
    """One task, with what it has printed so far."""
    found = visit.get_requested_task()
    printed = visit.read_task_output(found)
    is_waiting = found.state is TaskState.RUNNING
    can_cancel = is_waiting and found.is_cancellable and not found.cancelled_by
    return render_page(
        visit,
        "task.html",
        here="tasks",
        task=found,
        printed=printed,
        is_waiting=is_waiting,
        can_cancel=can_cancel
        and all(visit.has_permission(right, found.cluster) for right in found.permissions),
    )


async def cancel_task(visit: RequestContext) -> Response:
    """Stop a task before its remaining steps, and return to its page."""
    return visit.redirect(f"/tasks/{(await cancel_requested_task(visit)).id}")


async def show_bulk_confirmation(visit: RequestContext) -> Response:
    """Show the action's predicted effects and ask for confirmation."""
    fields: Mapping[str, str] = visit.request.query_params
    if "resume" in fields:
        fields = _build_resume_fields(visit, fields["resume"])
    key, several = fields.get("do", ""), _plan_requested_action(visit, fields)
    several, found = await _predict_bulk_effects(visit, several, key, fields.get("target", ""))
    return _render_bulk_confirmation(visit, several, fields, found)


def _identify_bulk_plan(several: bulk_actions.BulkAction, found: PredictedEffects | None) -> str:
    return identify_plan((*several.subjects, *several.impact), found)


def _render_bulk_confirmation(
    visit: RequestContext,
    several: bulk_actions.BulkAction,
    fields: Mapping[str, str],
    found: PredictedEffects | None,
) -> Response:
    key = fields.get("do", "")
    obstacles = (found.refusal, *(outcome.text for outcome in found.skipped)) if found else ()
    return render_page(
        visit,
        "bulk_action.html",
        can_force=not several.is_forced
        and any("--force" in text for text in obstacles)
        and bulk_actions.force_bulk_action(get_requested_cluster(visit), key, several) is not None,
        several=several,
        key=key,
        plan=_identify_bulk_plan(several, found),
        is_outdated=visit.request.method == "POST",
        selection={name: value for name, value in fields.items() if name != "target"},
        target=fields.get("target", ""),
        found=found and bulk_actions.describe_other_nodes(found, fields.get("node", "")),
        cluster=get_requested_cluster(visit),
        back=cluster_url(visit.cluster, "services" if key in bulk_actions.BULK_SERVICE_ACTIONS else "nodes"),
    )


async def _predict_bulk_effects(
    visit: RequestContext, several: bulk_actions.BulkAction, key: str, target: str
) -> tuple[bulk_actions.BulkAction, PredictedEffects | None]:
    """Return the action without the services that would be refused, and its effects if it has a dry run."""
    if batch := several.batch:
        found = await predict_consequences(visit, build_preview(batch.arguments), CHECKS_S, batch.stdin)
        return bulk_actions.apply_batch_prediction(several, batch, found, target)
    if key in ("drain", "undrain") and len(several.commands) == 1:
        return several, await predict_consequences(
            visit, build_preview(several.commands[0].arguments), PLAN_S
        )
    status = get_requested_cluster(visit).status
    if key in ("shutdown", "reboot") and status and status.maintenance is None and may_predict_loss(status):
        plans = [build_preview(("standfast", "node", "standby", node)) for node in several.subjects]
        if losses := [loss for found in await _predict_separately(visit, plans) for loss in found.losses]:
            if several.is_forced:
                return replace(several, impact=(*several.impact, *(loss.text for loss in losses))), None
            return several, PredictedEffects(refusal=describe_loss_refusal(losses))
    return several, None


async def _predict_separately(
    visit: RequestContext, plans: Sequence[Sequence[str]]
) -> list[PredictedEffects]:
    slots = asyncio.Semaphore(PLANS_AT_ONCE)

    async def predict(plan: Sequence[str]) -> PredictedEffects:
        async with slots:
            return await predict_consequences(visit, plan, PLAN_S)

    return await asyncio.gather(*map(predict, plans))


async def start_bulk_action(visit: RequestContext) -> Response:
    """Start the action for the listed nodes or services, never for a filter, and redirect to its task page."""
    form = await visit.read_form()
    fields = {name: form[name] for name in form if name in ("do", "target", "force") or name.startswith(TICK)}
    fields["selection"] = "yes"
    several = _plan_requested_action(visit, fields)
    visit.audit_action = several.title + (" with --force" if several.is_forced else "")
    if several.is_forced and form.get("oath") != "yes":
        raise RequestError("confirmation required: data may be lost", code="oath-missing")
    found = None
    if "plan" in form:
        several, found = await _predict_bulk_effects(visit, several, fields["do"], fields.get("target", ""))
        if form["plan"] != _identify_bulk_plan(several, found):
            return _refuse_outdated_plan(visit, _render_bulk_confirmation(visit, several, fields, found))
    check = _build_result_check(visit, fields["do"], found)
    if several.batch:
        task = start_service_batch(
            visit.console.commands,
            visit.console.tasks,
            several.batch,
            visit.requester,
            cluster=visit.cluster,
            title=several.title,
            action=fields["do"],
            target=fields.get("target", ""),
            check=check,
        )
        return visit.redirect(f"/tasks/{task.id}")
    task = visit.console.series.start(
        visit.cluster,
        several.title,
        several.commands,
        visit.requester,
        is_at_once=several.way.is_at_once,
        action="" if fields["do"] == "reboot" else fields["do"],  # a rollout continues without the console
        target=fields.get("target", ""),
        check=check,
    )
    return visit.redirect(f"/tasks/{task.id}")


def _build_resume_fields(visit: RequestContext, task_id: str) -> dict[str, str]:
    """Return the form fields that repeat a bulk action for the steps that it has not completed."""
    task = visit.console.tasks.get(task_id)
    if task.cluster != visit.cluster or not task.action or not visit.can_view_task(task):
        raise NotFoundError(f'task "{task_id}" does not exist', code="task-unknown")
    names = (name for step in task.steps if step.state is not TaskState.DONE for name in step.subjects)
    return {"do": task.action, "target": task.target, "selection": "yes"} | {
        TICK + name: "yes" for name in names
    }


def _plan_requested_action(visit: RequestContext, fields: Mapping[str, str]) -> bulk_actions.BulkAction:
    """Return the requested bulk action; raises ConflictError if no target is eligible."""
    cluster, key = get_requested_cluster(visit), fields.get("do", "")
    names = {name.removeprefix(TICK) for name in fields if name.startswith(TICK)}
    if key in bulk_actions.BULK_SERVICE_ACTIONS:
        names = resolve_selected_services(visit, fields)
        kind, is_all = (
            "service",
            not (names or "selection" in fields) and key in bulk_actions.ALL_SERVICES_KEYS,
        )
        found = bulk_actions.plan_bulk_service_action(
            cluster, key, None if is_all else names, fields.get("target", ""), node=fields.get("node", "")
        )
    else:
        kind, is_all = "node", False
        found = bulk_actions.plan_bulk_node_action(cluster, key, names)
    if found is None:
        text = (
            "this action is not available for any of the selected items in their current state"
            if names or is_all
            else f"no {kind} is selected; select at least one"
        )
        raise ConflictError(text, code="deed-over")
    return (bulk_actions.force_bulk_action(cluster, key, found) or found) if fields.get("force") else found
