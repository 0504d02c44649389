"""Cancels a task for a page or for the REST API."""

from standfast.console.web.request_context import RequestContext
from standfast.console.work.task import Task
from standfast.wire.management.ricci import Right


async def cancel_requested_task(visit: RequestContext) -> Task:
    """Cancel the task that the path names, if the user could have started it. Raises RequestError."""
    task = visit.get_requested_task()
    visit.audit_action = f"cancel the task: {task.title}"
    for right in task.permissions or (Right.CONFIG,):
        visit.require_permission(right, task.cluster)
    return await visit.console.tasks.cancel(task.id, visit.account)
