"""Runs one command for any number of services as a task, with a step for each service."""

from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.command_line.remote_access import authorize_remote_command
from standfast.console.http_errors import NodeError
from standfast.console.nodes.connection import OUTPUT_CHARS_MAX
from standfast.console.work.commands import CommandRunner, Requester, build_command_call
from standfast.console.work.task import Step, Task, TaskState
from standfast.console.work.tasks import ResultCheck, RunningTask, TaskManager, TaskOutcome, summarize_steps
from standfast.decoding import UnreadableError, from_json
from standfast.wire.management.bulk import BulkOutput, StepState

_TASK_STATES = {
    StepState.PENDING: None,
    StepState.DONE: TaskState.DONE,
    StepState.FAILED: TaskState.FAILED,
    StepState.SKIPPED: TaskState.FAILED,
    StepState.INTERRUPTED: TaskState.LOST,
}


class ServiceBatch(Struct, frozen=True, kw_only=True):
    """A service command that reads the `services` from its input and prints JSON. `what` labels each step."""

    arguments: tuple[str, ...]
    services: tuple[str, ...]
    what: str

    @property
    def stdin(self) -> str:
        """The command's input."""
        return "".join(f"{name}\n" for name in self.services)


def start_service_batch(
    commands: CommandRunner,
    tasks: TaskManager,
    batch: ServiceBatch,
    asker: Requester,
    *,
    cluster: str,
    title: str,
    action: str,
    target: str,
    check: ResultCheck | None = None,
) -> Task:
    """Start the command as a task that can be cancelled; `action` and `target` are as in Task. Raises RequestError."""
    call = build_command_call(batch.arguments, asker, batch.stdin)
    waiting = tuple(
        Step(node=name.removeprefix("service:"), what=batch.what, subjects=(name,)) for name in batch.services
    )

    async def work(progress: RunningTask) -> TaskOutcome:
        printed: list[str] = []
        await progress.update(replace(progress.task, steps=_set_state(waiting, TaskState.RUNNING)))
        try:
            outcome = await commands.run_streaming(
                cluster, call, progress, results=printed, is_interruptible=True
            )
        except NodeError as failure:
            outcome = TaskOutcome(TaskState.FAILED, str(failure))
        steps = _read_steps("".join(printed), waiting)
        if steps is not None:
            # If every step is done, the command still fails when a service does not keep running.
            if (summary := summarize_steps(steps)).state is not TaskState.DONE:
                outcome = replace(summary, status=outcome.status)
        elif outcome.state is TaskState.LOST:
            steps = _set_state(waiting, TaskState.LOST)
        # A command that reports no steps has ended before the first one.
        await progress.update(replace(progress.task, steps=steps or waiting))
        return outcome

    return tasks.start(
        work,
        cluster=cluster,
        title=title,
        account=asker.account,
        host=asker.host,
        token_id=asker.token_id,
        permissions=[authorize_remote_command(batch.arguments).right],
        steps=waiting,
        action=action,
        target=target,
        is_cancellable=True,
        check=check,
    )


def _set_state(steps: Sequence[Step], state: TaskState) -> tuple[Step, ...]:
    return tuple(replace(step, state=state) for step in steps)


def _read_steps(output: str, steps: Sequence[Step]) -> tuple[Step, ...] | None:
    """Return the steps in the order and state that the command reports, or None if it reports none."""
    try:
        result = from_json(output.encode(), BulkOutput, bytes_max=OUTPUT_CHARS_MAX)
    except UnreadableError:
        return None
    by_name = {step.subjects[0]: step for step in steps}
    return tuple(
        replace(by_name[service.service], state=_TASK_STATES[service.state], text=service.text)
        for service in result.services
        if service.service in by_name
    )
