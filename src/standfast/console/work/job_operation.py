"""Runs a job's operation from `operations.cluster` in a thread, and shows its progress in the job's task."""

import asyncio
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import assert_never

from msgspec.structs import replace

from standfast.command_line.predicted_losses import accept_losses, require_force
from standfast.command_line.previous_release import translate_console_call
from standfast.console.nodes.agent_client import AgentClient
from standfast.console.nodes.agent_transport import AgentTransport
from standfast.console.nodes.remote_coordinator import RemoteCoordinator
from standfast.console.work.job import JobAction, MembershipJob, StepName
from standfast.console.work.task import Step, TaskState
from standfast.console.work.tasks import RunningTask
from standfast.errors import RefusedError
from standfast.operations.cluster.add_node import AddNode
from standfast.operations.cluster.context import ClusterContext, ClusterOperation, ClusterPlan
from standfast.operations.cluster.destroy import DestroyCluster
from standfast.operations.cluster.live_change import finish_interrupted_change
from standfast.operations.cluster.preflight import inspect_nodes
from standfast.operations.cluster.remove_node import RemoveNode
from standfast.operations.cluster.setup import SetUpCluster
from standfast.operations.cluster.start_stop import StartCluster, StopCluster
from standfast.operations.cluster.transport import CommandOutput, NodeAccess, NodeCommand
from standfast.wire.steps import node_steps

JOIN_S_MAX = 300

_COMMAND_STEPS = {
    ("node", "start"): StepName.START,
    ("node", "stop"): StepName.STOP,
    ("config", "apply", "--full-stop"): StepName.REPLACE,
    ("config", "apply"): StepName.ACTIVATE,
}


class _TaskReporter:
    """Appends an operation's progress to the output of its task."""

    def __init__(self, transport: AgentTransport, progress: RunningTask) -> None:
        self._transport, self._progress = transport, progress

    def report(self, text: str) -> None:
        self._transport.await_on_loop(self._progress.print(f"{text}\n"))

    def warn(self, text: str) -> None:
        self._transport.await_on_loop(self._progress.print(f"warning: {text}\n", is_error=True))


async def run_job_operation(
    job: MembershipJob, agents: Sequence[AgentClient], marker: Path, progress: RunningTask
) -> None:
    """Run the operation to its end. Raises StandfastError. If this is cancelled, nothing is rolled back."""

    async def observe(node: str, command: NodeCommand, output: CommandOutput | None) -> None:
        if (name := _name_step(command)) is None:
            return
        if output is None:
            await publish_step(progress, Step(node=node, what=name, state=TaskState.RUNNING))
        elif output.status:
            await publish_step(
                progress, Step(node=node, what=name, state=TaskState.FAILED, text=output.stderr.strip())
            )
        else:
            await publish_step(progress, Step(node=node, what=name, state=TaskState.DONE))

    transport = AgentTransport(agents, job.coordinator, observe)
    coordinator = RemoteCoordinator(transport, job.coordinator, marker)
    context = ClusterContext(
        ask=coordinator.ask,
        environ={},
        reporter=_TaskReporter(transport, progress),
        access=NodeAccess(transport),
        coordinator=coordinator,
        confirm=lambda _: False,  # maintenance mode stays on, and the operator reviews its end
        timeout_s=JOIN_S_MAX,
    )
    # Not the loop's own executor, which resolves the names of the connections that this thread waits for.
    thread = ThreadPoolExecutor(1)
    try:
        await asyncio.get_running_loop().run_in_executor(thread, _perform_job, job, context)
    finally:
        transport.close()
        thread.shutdown(wait=False)


async def publish_step(progress: RunningTask, step: Step) -> None:
    """Add a step to the task, or update the one with the same node and name."""
    steps = {(published.node, published.what): published for published in (*progress.task.steps, step)}
    await progress.update(replace(progress.task, steps=tuple(steps.values())))


def _perform_job(job: MembershipJob, context: ClusterContext) -> None:
    match job.action:
        case JobAction.CREATE:
            _perform(context, _make_setup(job, [node.name for node in job.nodes]))
        case JobAction.ADD:
            _finish_earlier_attempt(job, context)
            _perform(context, AddNode(node=job.node, links=job.links, may_stop=job.stops))
        case JobAction.REMOVE:
            _finish_earlier_attempt(job, context)
            _perform(
                context,
                RemoveNode(node=job.node, may_stop=job.stops, may_omit_two_node=not job.stops),
                force=job.force,
            )
        case JobAction.DESTROY:
            _perform(context, DestroyCluster(), force=job.force)
        case JobAction.START:
            _perform(context, StartCluster(without=_list_skipped_nodes(job, context)))
        case JobAction.STOP:
            _perform(context, StopCluster(without=_list_skipped_nodes(job, context)), force=job.force)
        case _:
            assert_never(job.action)


def _list_skipped_nodes(job: MembershipJob, context: ClusterContext) -> tuple[str, ...]:
    """Return the configured nodes that the console could not reach when the job was confirmed."""
    reachable = {node.name.lower() for node in job.nodes}
    nodes = context.coordinator.read_cluster().nodes
    return tuple(node.name for node in nodes if node.name.lower() not in reachable)


def _perform[Plan: ClusterPlan](
    context: ClusterContext, operation: ClusterOperation[Plan], *, force: bool = False
) -> None:
    try:
        plan = operation.plan(context)
    except RefusedError as error:
        if error.code == "live-change":
            error.add_note(
                'to accept the downtime here, allow a restart of the whole cluster ("stops" in the REST API)'
            )
        raise
    require_force(plan.losses, force=force, warn=context.reporter.warn)
    if plan.changes:
        context.reporter.report("\n  ".join(("Plan:", *plan.changes)))
    accept_losses(context.ask, plan.losses)
    context.reporter.report(operation.execute(context, plan).summary)


def _finish_earlier_attempt(job: MembershipJob, context: ClusterContext) -> None:
    """Bring the members back if the console was restarted while they were stopped for a new node list."""
    finish_interrupted_change(context)
    if job.stops and inspect_nodes(context, [job.coordinator])[job.coordinator].status is None:
        _perform(context, _make_setup(job, [node.name for node in context.coordinator.read_cluster().nodes]))


def _make_setup(job: MembershipJob, nodes: Sequence[str]) -> SetUpCluster:
    return SetUpCluster(name=job.name, nodes=tuple(nodes))


def _name_step(command: NodeCommand) -> StepName | None:
    """Return the step of the task to which a command belongs, or None if it only reads."""
    if not command.is_step:
        words = tuple(translate_console_call(command.arguments))
        return _COMMAND_STEPS.get(words[:3]) or _COMMAND_STEPS.get(words[:2])
    match node_steps.decode_step(command.stdin):
        case node_steps.Inspect(conf=conf) if conf:
            return StepName.CHECK
        case node_steps.ProbeLinks() | node_steps.ProbePort():
            return StepName.CHECK
        case node_steps.InstallFiles():
            return StepName.WRITE
        case node_steps.RemoveFiles() | node_steps.RevertFiles():
            return StepName.CLEAR
        case _:
            return None
