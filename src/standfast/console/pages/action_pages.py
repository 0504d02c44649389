"""Pages that confirm a single or bulk action, start it as a task, and show the progress of tasks."""

from collections.abc import Mapping

from starlette.responses import Response

from standfast.console.http_errors import ConflictError, RequestError
from standfast.console.pages import bulk_actions
from standfast.console.pages.actions import Action, find_action
from standfast.console.pages.badges import shorten_service_name
from standfast.console.pages.node_queries import predict_consequences
from standfast.console.pages.page_rendering import get_requested_cluster, list_visible_clusters, render_page
from standfast.console.pages.template_functions import cluster_url, node_url, service_url
from standfast.console.web.request_context import RequestContext
from standfast.console.work.batches import BatchCommand
from standfast.console.work.task import TaskState

PLAN_S = 12.0
TASKS_MAX = 200  # on the page
TICK = "on:"  # prefix of the selection checkboxes


async def show_confirmation(visit: RequestContext) -> Response:
    """Show the action's predicted effects and ask for confirmation."""
    query = visit.request.query_params
    action = _get_requested_action(visit, query.get("name", ""), query.get("target", ""))
    found = await predict_consequences(visit, action.plan, PLAN_S) if action.plan else None
    return render_page(
        visit,
        "action.html",
        deed=action,
        found=found,
        action=f"{cluster_url(visit.cluster, 'do')}/{action.key}",
        back=_build_return_url(visit, action),
    )


async def start_action(visit: RequestContext) -> Response:
    """Start the action and redirect to its task page."""
    fields = await visit.read_form()
    action = _get_requested_action(visit, fields.get("name", ""), fields.get("target", ""))
    visit.audit_action = action.command
    if action.oath and fields.get("oath") != "yes":
        raise RequestError(f'confirmation required: "{action.oath}"', code="oath-missing")
    task = visit.console.commands.start_task(
        visit.cluster, action.arguments, visit.requester, node=action.node
    )
    return visit.redirect(f"/tasks/{task.id}")


def _get_requested_action(visit: RequestContext, name: str, target: str) -> Action:
    cluster = get_requested_cluster(visit)
    action = find_action(cluster, visit.path_params["deed"], name, target)
    if action is None or (target and target not in action.targets):
        raise ConflictError(
            f'this action is no longer available for "{name or cluster.name}"; reload the page',
            code="deed-over",
        )
    return action


def _build_return_url(visit: RequestContext, action: Action) -> str:
    """Return the URL of the page that offers this action."""
    cluster = get_requested_cluster(visit)
    if any(service.name == action.name for service in cluster.rows):
        return service_url(cluster.id, action.name)
    if any(node.name == action.name for node in cluster.nodes):
        return node_url(cluster.id, action.name)
    return cluster_url(cluster.id, "configuration" if action.key == "rollback" else "")


async def show_tasks(visit: RequestContext) -> Response:
    """All tasks that this user may see, the newest first."""
    found = [task for task in visit.console.tasks.all() if visit.can_view_task(task)][:TASKS_MAX]
    names = {cluster.id: cluster.name for cluster in list_visible_clusters(visit)}
    return render_page(visit, "tasks.html", here="tasks", tasks=found, names=names)


async def show_task(visit: RequestContext) -> Response:
    """One task, with what it has printed so far."""
    found = visit.get_requested_task()
    printed = visit.console.tasks.get_output(found.id)
    is_waiting = found.state is TaskState.RUNNING
    return render_page(visit, "task.html", here="tasks", task=found, printed=printed, is_waiting=is_waiting)


async def show_bulk_confirmation(visit: RequestContext) -> Response:
    """Show the action's predicted effects and ask for confirmation."""
    query = visit.request.query_params
    key = query.get("do", "")
    return render_page(
        visit,
        "bulk_action.html",
        several=_plan_requested_action(visit, query),
        key=key,
        cluster=get_requested_cluster(visit),
        back=cluster_url(visit.cluster, "services" if key in bulk_actions.BULK_SERVICE_ACTIONS else "nodes"),
    )


async def start_bulk_action(visit: RequestContext) -> Response:
    """Start the action and redirect to its task page."""
    fields = await visit.read_form()
    several = _plan_requested_action(visit, fields)
    visit.audit_action = several.title
    turns = [
        BatchCommand(
            arguments=action.arguments,
            about=shorten_service_name(action.name),
            what=several.way.what,
            node=action.node,
            returns=action.key == "reboot",
        )
        for action in several.deeds
    ]
    task = visit.console.series.start(
        visit.cluster, several.title, turns, visit.requester, is_at_once=several.way.is_at_once
    )
    return visit.redirect(f"/tasks/{task.id}")


def _plan_requested_action(visit: RequestContext, fields: Mapping[str, str]) -> bulk_actions.BulkAction:
    """Return the requested bulk action; raises ConflictError if no target is eligible."""
    cluster, key = get_requested_cluster(visit), fields.get("do", "")
    names = {name.removeprefix(TICK) for name in fields if name.startswith(TICK)}
    found = (
        bulk_actions.plan_bulk_service_action(cluster, key)
        if key in bulk_actions.BULK_SERVICE_ACTIONS
        else bulk_actions.plan_bulk_node_action(cluster, key, names)
    )
    if found is None:
        text = (
            "this action is not available for any of the selected items in their current state"
            if names or key in bulk_actions.BULK_SERVICE_ACTIONS
            else "no node is selected; select at least one"
        )
        raise ConflictError(text, code="deed-over")
    return found
