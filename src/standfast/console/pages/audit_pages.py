"""The audit log page, which has one row for each action, with the state and output of its task."""

from collections.abc import Iterator, Sequence

from msgspec import Struct
from starlette.responses import Response

from standfast.console.pages.badges import TASKS, Badge
from standfast.console.pages.page_rendering import list_visible_clusters, render_page
from standfast.console.permissions import AccessRequirement
from standfast.console.store.audit import PAGE, TASK_ENDED, AuditedAction, AuditLine, AuditScope
from standfast.console.web import operations
from standfast.console.web.request_context import RequestContext
from standfast.console.work.task import Task, TaskState

WORDS_MAX = 10  # of a search; further ones are ignored
_TASK_STATES = {"": TaskState.DONE, "task-failed": TaskState.FAILED, "task-lost": TaskState.LOST}


class AuditRow(Struct, frozen=True, kw_only=True):
    """An action with its result. `task` is the ID of its task while that is stored, and `detail` explains a failure."""

    line: AuditLine
    title: str
    badge: Badge
    detail: str = ""
    task: str = ""


async def show_audit_log(visit: RequestContext) -> Response:
    """Show the actions that this user may see and that match the search, newest first."""
    search, before = visit.request.query_params.get("q", ""), operations.parse_audit_cursor(visit)
    words = search.split()[:WORDS_MAX]
    names = {cluster.id: cluster.name for cluster in list_visible_clusters(visit)}
    scope = AuditScope(clusters=tuple(names), account="" if visit.visitor.is_limited else visit.account)
    log = visit.console.audit
    actions = log.search_actions(
        words, None if visit.has_permission(AccessRequirement.ADMINISTRATOR) else scope, before
    )
    tasks = {task.id: task for task in visit.console.tasks.all() if visit.can_view_task(task)}
    has_more = len(actions) == PAGE
    since_ms, until_ms = actions[-1].line.at_ms if has_more else 0, log.find_time_ms(before)
    recorded = log.select_recorded_tasks(tasks)
    unrecorded = [task for task in tasks.values() if task.id not in recorded]
    rows = [
        *_iter_action_rows(actions, tasks, unrecorded),
        *(
            _build_task_row(task)
            for task in unrecorded
            if since_ms <= task.began_ms
            and (not until_ms or task.began_ms < until_ms)
            and _matches(task, words)
        ),
    ]
    return render_page(
        visit,
        "audit.html",
        here="audit",
        rows=sorted(rows, key=lambda row: -row.line.at_ms),
        search=search,
        older=actions[-1].line.number if has_more else 0,
        names=names,
    )


async def redirect_to_audit_log(visit: RequestContext) -> Response:
    """Redirect from the address that the list of tasks had in earlier releases."""
    return visit.redirect("/audit")


def _iter_action_rows(
    actions: Sequence[AuditedAction], tasks: dict[str, Task], unrecorded: Sequence[Task]
) -> Iterator[AuditRow]:
    """Yield a row for each action, except for the results of the `unrecorded` tasks, which get rows of their own."""
    results = {(task.ended_ms, task.account) for task in unrecorded}
    for action in actions:
        line, title = action.line, action.line.action.removeprefix(TASK_ENDED)
        is_result = line.action.startswith(TASK_ENDED)
        outcome = line.outcome if is_result else action.task_outcome
        if is_result and (line.at_ms, line.account) in results:
            continue
        if task := tasks.get(action.task):
            yield AuditRow(line=line, title=title, badge=TASKS[task.state], detail=task.text, task=task.id)
        elif outcome in _TASK_STATES:
            yield AuditRow(line=line, title=title, badge=TASKS[_TASK_STATES[outcome or ""]])
        elif line.outcome:
            yield AuditRow(line=line, title=title, badge=Badge("bad", "Refused"), detail=line.outcome)
        else:
            yield AuditRow(line=line, title=title, badge=Badge("good", "Accepted"))


def _build_task_row(task: Task) -> AuditRow:
    """Return the row of a task that no request in the log names: that is still open, or from an earlier release."""
    line = AuditLine(
        at_ms=task.began_ms, account=task.account, host=task.host, cluster=task.cluster, action=task.title
    )
    return AuditRow(line=line, title=task.title, badge=TASKS[task.state], detail=task.text, task=task.id)


def _matches(task: Task, words: Sequence[str]) -> bool:
    text = f"{task.title} {task.account} {task.host} {task.cluster} task-{task.state}".lower()
    return all(word.lower() in text for word in words)
