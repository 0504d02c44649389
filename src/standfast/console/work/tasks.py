"""Runs tasks, which are single commands or multi-step operations, and stores them with their output."""

import asyncio
import logging
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Coroutine, Sequence
from contextlib import suppress
from contextvars import ContextVar

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.conf.redact import redact_value
from standfast.console.changes import ChangeNotifier
from standfast.console.http_errors import ConflictError, NotFoundError, RequestError, TooManyRequestsError
from standfast.console.store.audit import TASK_ENDED, AuditLine, AuditLog
from standfast.console.store.database import Database, StoreError
from standfast.console.store.records import Records
from standfast.console.work.task import OutputChunk, Step, Task, TaskState
from standfast.decoding import collapse_to_line, from_json
from standfast.wire.management.ricci import Right

RUNNING_MAX = 64
TITLE_CHARS_MAX = 300
KEPT_MAX = 1000  # tasks that are over; then the oldest go
PRINTED_CHARS_MAX = 1024 * 1024  # of one task; the rest is left out
NAMES_SHOWN = 6
RESTARTED = "the console was restarted"
_FLUSH_S = 1.0  # how long a piece may be in memory only

logger = logging.getLogger(__name__)


class TaskOutcome(Struct, frozen=True):
    """How a task has ended. `status` is the exit status of a command, `text` why it failed."""

    state: TaskState
    text: str = ""
    status: int | None = None


DONE = TaskOutcome(TaskState.DONE)

Work = Callable[["RunningTask"], Awaitable[TaskOutcome]]
"""The body of a task. Raises NodeError if a node fails."""

ResultCheck = Callable[["RunningTask", TaskOutcome], Awaitable[TaskOutcome]]
"""Compares the cluster with what a task was meant to achieve, and returns the task's final outcome."""


class RunningTask:
    """A running task. Its output is published immediately and written to disk shortly afterwards."""

    def __init__(
        self,
        task: Task,
        keep: Callable[[Task], None],
        write: Callable[[str, list[OutputChunk]], None],
        printed: tuple[OutputChunk, ...] = (),
    ) -> None:
        """`keep` writes the task's record, `write` pieces of its output; `printed` is on the disk already."""
        self.task = task
        self.pieces = list(printed)
        self.changed = asyncio.Condition()
        self.cancelled = asyncio.Event()
        self._keep = keep
        self._write = write
        self._written = len(printed)
        self._chars = 0

    async def print(self, text: str, *, is_error: bool = False) -> None:
        """Append text to the task's output."""
        if self._chars > PRINTED_CHARS_MAX:
            return
        self._chars += len(text)
        if self._chars > PRINTED_CHARS_MAX:
            text += (
                f"\n… output truncated after {PRINTED_CHARS_MAX} characters; run the command on the node to "
                "see all of it"
            )
        async with self.changed:
            self.pieces.append(OutputChunk(place=len(self.pieces), text=text, is_error=is_error))
            self.changed.notify_all()

    async def update(self, task: Task) -> None:
        """Store and publish the task's current state."""
        self.flush()
        async with self.changed:
            self.task = task
            with suppress(StoreError):  # a full disk must not abort work on nodes
                self._keep(task)
            self.changed.notify_all()

    def flush(self) -> None:
        """Write buffered output to disk."""
        if self._written < len(self.pieces):
            with suppress(StoreError):  # retried at the next flush
                self._write(self.task.id, self.pieces[self._written :])
                self._written = len(self.pieces)


class TaskManager:
    """All tasks of the console."""

    def __init__(self, database: Database, changes: ChangeNotifier, clock_ms: Callable[[], int]) -> None:
        """Load the tasks from `database`. Tasks that a shutdown interrupted are lost unless they are resumed."""
        self._database = database
        self._records = Records(database, Task)
        self._audit = AuditLog(database)
        self._changes = changes
        self._clock_ms = clock_ms
        self._running: dict[str, RunningTask] = {}
        self._group: asyncio.TaskGroup | None = None
        self.last_started = ContextVar("last_started", default="")  # the ID of the current request's task
        self._mask_stored_titles()

    def set_task_group(self, tasks: asyncio.TaskGroup) -> None:
        """Set the task group in which tasks run."""
        self._group = tasks

    def run_in_background(self, work: Coroutine[None, None, None]) -> asyncio.Task[None]:
        """Run a helper of a task, which must cancel it."""
        assert self._group is not None, "the task group is not set"
        return self._group.create_task(work)

    def resume(self, key: str, work: Work) -> None:
        """Resume a task that was interrupted when the console last stopped."""
        task = self._records.get(key)
        if task is not None and task.state is TaskState.RUNNING:
            self._spawn_task(
                RunningTask(task, self._save_task, self._save_output, self.get_output(key)), work
            )

    def mark_interrupted_as_lost(self) -> None:
        """Mark the interrupted tasks that were not resumed as lost."""
        for task in self._records.all().values():
            if task.state is TaskState.RUNNING and task.id not in self._running:
                text = f"{RESTARTED}; the command may have continued on the node"
                steps = tuple(
                    replace(step, state=TaskState.LOST) if step.state is TaskState.RUNNING else step
                    for step in task.steps
                )
                self._save_task(
                    replace(task, state=TaskState.LOST, text=text, steps=steps, ended_ms=self._clock_ms())
                )

    def start(
        self,
        work: Work,
        *,
        cluster: str,
        title: str,
        account: str,
        host: str,
        permissions: Collection[Right],
        node: str = "",
        token_id: str = "",
        steps: tuple[Step, ...] = (),
        action: str = "",
        target: str = "",
        is_cancellable: bool = False,
        check: ResultCheck | None = None,
    ) -> Task:
        """Start `work` as a new task, whose output requires `permissions`; raises TooManyRequestsError."""

        async def work_and_check(progress: RunningTask) -> TaskOutcome:
            outcome = await work(progress)
            return await check(progress, outcome) if check else outcome

        if len(self._running) >= RUNNING_MAX:
            raise TooManyRequestsError(
                f"{RUNNING_MAX} tasks are already running; wait for one to finish", code="task-many"
            )
        task = Task(
            id=secrets.token_hex(8),
            cluster=cluster,
            title=collapse_to_line(redact_value(title), TITLE_CHARS_MAX),
            account=account,
            host=host,
            token_id=token_id,
            node=node,
            began_ms=self._clock_ms(),
            steps=steps,
            action=action,
            target=target,
            is_cancellable=is_cancellable,
            permissions=tuple(sorted(set(permissions))),
        )
        self._save_task(task)
        self.last_started.set(task.id)
        self._delete_old_tasks()
        self._spawn_task(RunningTask(task, self._save_task, self._save_output), work_and_check)
        return task

    async def cancel(self, key: str, account: str) -> Task:
        """Let a task stop before its remaining steps. What it has done stays. Raises NotFoundError, ConflictError."""
        task, progress = self.get(key), self._running.get(key)
        if progress is None or task.state is not TaskState.RUNNING:
            raise ConflictError("the task has already ended, so it cannot be cancelled", code="deed-over")
        if not task.is_cancellable:
            raise ConflictError("this kind of task cannot be cancelled; wait for it to end", code="deed-over")
        if not progress.cancelled.is_set():
            progress.cancelled.set()
            await progress.update(replace(task, cancelled_by=account))
        return progress.task

    def get(self, key: str) -> Task:
        """Return a task; raises NotFoundError."""
        task = self._running[key].task if key in self._running else self._records.get(key)
        if task is None:
            raise NotFoundError(f'task "{key}" does not exist', code="task-unknown")
        return task

    def all(self) -> tuple[Task, ...]:
        """Return all tasks that are kept, the newest first."""
        return tuple(sorted(self._records.all().values(), key=lambda task: (-task.began_ms, task.id)))

    def get_output(self, key: str, since: int = 0) -> tuple[OutputChunk, ...]:
        """Return what a task has printed, from this piece on."""
        if key in self._running:
            return tuple(self._running[key].pieces[since:])
        rows = self._database.rows(
            "SELECT line FROM output WHERE task=? AND place>=? ORDER BY place", (key, since)
        )
        return tuple(
            from_json(bytes(line), OutputChunk, bytes_max=64 * 1024 * 1024)
            for (line,) in rows
            if isinstance(line, bytes)
        )

    async def follow(self, key: str, since: int, within_s: float) -> AsyncIterator[Task | OutputChunk | None]:
        """Yield a task's output and state changes until it finishes, and None after each idle period of `within_s`."""
        progress = self._running.get(key)
        shown: Task | None = None
        while progress is not None:
            for piece in progress.pieces[since:]:
                since = piece.place + 1
                yield piece
            if progress.task != shown:
                shown = progress.task
                yield shown
                if shown.state is not TaskState.RUNNING:
                    return
                continue
            try:
                async with asyncio.timeout(within_s), progress.changed:
                    while len(progress.pieces) <= since and progress.task == shown:
                        await progress.changed.wait()
            except TimeoutError:
                yield None
        for piece in self.get_output(key, since):
            yield piece
        yield self.get(key)

    def _mask_stored_titles(self) -> None:
        """Mask the secrets in titles that earlier releases stored."""
        for task in self._records.all().values():
            if (title := redact_value(task.title)) != task.title:
                with suppress(StoreError):  # the console must start on a full disk
                    self._records.put(task.id, replace(task, title=title))

    def _spawn_task(self, progress: RunningTask, work: Work) -> None:
        assert self._group is not None, "the task group is not set"
        self._running[progress.task.id] = progress
        self._group.create_task(self._run_to_completion(progress, work))

    async def _run_to_completion(self, progress: RunningTask, work: Work) -> None:
        try:
            async with asyncio.TaskGroup() as tasks:
                flushing = tasks.create_task(_flush_periodically(progress))
                try:
                    outcome = await work(progress)
                except RequestError as failure:
                    outcome = TaskOutcome(TaskState.FAILED, str(failure))
                except Exception:  # it would otherwise end the console
                    logger.exception("task.crashed", extra={"task": progress.task.id})
                    outcome = TaskOutcome(TaskState.FAILED, "internal error; see the console's log")
                flushing.cancel()
            if (account := progress.task.cancelled_by) and outcome.state is not TaskState.DONE:
                outcome = replace(
                    outcome, text="; ".join(filter(None, (f"cancelled by {account}", outcome.text)))
                )
            ended = replace(
                progress.task,
                state=outcome.state,
                text=outcome.text,
                status=outcome.status,
                ended_ms=self._clock_ms(),
            )
            await progress.update(ended)
        finally:
            progress.flush()
            del self._running[progress.task.id]

    def _save_task(self, task: Task) -> None:
        self._records.put(task.id, task)
        self._changes.notify(f"task {task.id}")
        if task.state is not TaskState.RUNNING:
            self._audit_result(task)

    def _audit_result(self, task: Task) -> None:
        """Record how a task ended; the entry for its request says only that it was accepted."""
        self._audit.note(
            AuditLine(
                at_ms=task.ended_ms,
                account=task.account,
                host=task.host,
                cluster=task.cluster,
                action=f"{TASK_ENDED}{task.title}",
                outcome="" if task.state is TaskState.DONE else f"task-{task.state}",
            ),
            task.id,
        )

    def _save_output(self, key: str, pieces: list[OutputChunk]) -> None:
        with self._database.transaction():
            for piece in pieces:
                self._database.execute(
                    "REPLACE INTO output VALUES (?, ?, ?)", (key, piece.place, json.encode(piece))
                )

    def _delete_old_tasks(self) -> None:
        over = [task for task in self.all() if task.state is not TaskState.RUNNING]
        for task in over[KEPT_MAX:]:
            self._records.remove(task.id)
            self._database.execute("DELETE FROM output WHERE task=?", (task.id,))


def summarize_steps(steps: Sequence[Step]) -> TaskOutcome:
    """Return the outcome of a task whose steps have ended, naming those that are not done."""
    groups = {
        "not completed": [step.node for step in steps if step.state not in (TaskState.DONE, None)],
        "skipped": [step.node for step in steps if step.state is None],
    }
    text = "; ".join(f"{label}: {format_names(names)}" for label, names in groups.items() if names)
    return TaskOutcome(TaskState.FAILED, text) if text else DONE


def format_names(names: Sequence[str]) -> str:
    """Return the first few names, and the number of the others."""
    shown = ", ".join(names[:NAMES_SHOWN])
    return f"{shown} and {len(names) - NAMES_SHOWN} more" if len(names) > NAMES_SHOWN else shown


async def _flush_periodically(progress: RunningTask) -> None:
    while True:
        await asyncio.sleep(_FLUSH_S)
        progress.flush()
