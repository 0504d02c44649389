"""REST API endpoints for tasks and their output."""

from standfast.console.api.calls import EndpointRegistry
from standfast.console.http_errors import ForbiddenError
from standfast.console.permissions import AccessRequirement
from standfast.console.web.endpoint import Endpoint, EndpointDocumentation, QueryParameter
from standfast.console.web.events import stream_task_events
from standfast.console.web.request_context import RequestContext
from standfast.console.web.task_cancellation import cancel_requested_task
from standfast.console.work.task import OutputChunk, Task
from standfast.wire.management.ricci import Right

ENDPOINTS = EndpointRegistry()


@ENDPOINTS.route("GET", "/tasks", AccessRequirement.ACCOUNT)
async def _list_tasks(visit: RequestContext) -> tuple[Task, ...]:
    """List the tasks that you may view, newest first."""
    return tuple(task for task in visit.console.tasks.all() if visit.can_view_task(task))


@ENDPOINTS.route("GET", "/tasks/{task}", AccessRequirement.ACCOUNT)
async def _get_task(visit: RequestContext) -> Task:
    """Get a task."""
    return visit.get_requested_task()


@ENDPOINTS.route("GET", "/tasks/{task}/output", AccessRequirement.ACCOUNT)
async def _get_task_output(visit: RequestContext) -> tuple[OutputChunk, ...]:
    """Get a task's output so far. Another user's task requires the permission of its command."""
    task = visit.get_requested_task()
    if (output := visit.read_task_output(task)) is None:
        needed = ", ".join(task.permissions) or Right.CONFIG
        raise ForbiddenError(
            f'"{visit.account}" lacks the permission "{needed}" to read this output; an administrator can grant it',
            code="forbidden",
        )
    return output


@ENDPOINTS.route("POST", "/tasks/{task}/cancel", AccessRequirement.ACCOUNT)
async def _cancel_task(visit: RequestContext) -> Task:
    """Stop a task with `is_cancellable` before its remaining steps. This requires the permissions of its commands."""
    return await cancel_requested_task(visit)


ENDPOINTS.append(
    Endpoint(
        "GET",
        "/api/tasks/{task}/events",
        AccessRequirement.ACCOUNT,
        stream_task_events,
        EndpointDocumentation(
            'Stream the events "printed" and "task" until the task finishes. "printed" is omitted without the '
            "permission to read the output.",
            gives=str,
            media_type="text/event-stream",
            query=(QueryParameter("since", "Skip this many output chunks."),),
        ),
    )
)
