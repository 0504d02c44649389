"""Runs a batch of commands for several nodes or services as one task. Rolling reboots outlive the console."""

import asyncio
import time
from collections.abc import AsyncIterator, Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.command_line.remote_access import authorize_remote_command
from standfast.console.changes import ChangeNotifier
from standfast.console.cluster_picture import ClusterPicture
from standfast.console.http_errors import NodeError
from standfast.console.nodes.clusters import ClusterRegistry
from standfast.console.work.commands import CommandRunner, Requester, build_command_call
from standfast.console.work.task import Step, Task, TaskState
from standfast.console.work.tasks import (
    DONE,
    RESTARTED,
    ResultCheck,
    RunningTask,
    TaskManager,
    TaskOutcome,
    summarize_steps,
)
from standfast.decoding import UnreadableError
from standfast.errors import StandfastError
from standfast.wire.control.protocol import Status
from standfast.wire.control.rollout import RESUME_HINT, Rollout, resolve_rollout_state
from standfast.wire.management import rolling_reboot
from standfast.wire.management.ricci import Daemon

RETURN_S_MAX = 1800.0  # timeout for a rebooted node to rejoin; large machines boot slowly
LOOK_S = 2.0
STEP_S_MAX = 3600  # a resync, or the boot of a large machine, takes long
COMMAND_S_MAX = 120.0
POLL_S = 2.0
SETTLE_S_MAX = 10.0  # after a restart of the console: for the nodes to report, and for a command to finish


class RollingReboot(Struct, eq=False):
    """One user's rolling reboot of one cluster."""

    _clusters: ClusterRegistry
    _commands: CommandRunner
    _cluster: str
    _asker: Requester

    async def start(self, status: Status, nodes: Sequence[str], *, force: bool) -> None:
        """Start the rollout. Raises NodeError."""
        plans = [
            (await self._run_command(rolling_reboot.build_drain_plan_command(name)))[0] for name in nodes
        ]
        command = rolling_reboot.build_start_command(status, nodes, plans, STEP_S_MAX)
        command += ("--force",) if force else ()
        _, errors, exit_status = await self._run_command(
            command, (self._list_reachable_members() or nodes)[0]
        )
        if exit_status:
            raise NodeError(errors.strip(), code="rollout-refused")

    async def follow(self) -> AsyncIterator[Rollout]:
        """Yield the state of the rollout until it completes or stops. Raises NodeError."""
        rollout = await self._fetch_rollout(None)
        while rollout.is_running:
            yield rollout
            await asyncio.sleep(POLL_S)
            rollout = await self._fetch_rollout(rollout)
        yield rollout

    async def _fetch_rollout(self, last: Rollout | None) -> Rollout:
        """Query any member, retrying because the only one that can answer may be rebooting."""
        deadline_s = time.monotonic() + STEP_S_MAX
        while time.monotonic() < deadline_s:
            for member in self._list_reachable_members():
                try:
                    output, _, _ = await self._run_command((*rolling_reboot.QUERY, "--redact"), member)
                    return resolve_rollout_state(last, rolling_reboot.parse_rollout(output))
                except NodeError, UnreadableError:
                    continue
                except StandfastError as failure:
                    raise NodeError(str(failure), code=failure.code) from failure
            await asyncio.sleep(POLL_S)
        raise NodeError(
            "no node reports the rollout; see on a node: standfast cluster rollout", code="node-silent"
        )

    def _list_reachable_members(self) -> list[str]:
        picture = self._clusters.get_status(self._cluster)
        members = {node.name for node in picture.status.nodes if node.manager} if picture.status else ()
        return [node.name for node in picture.nodes if node.daemon is not None and node.name in members]

    async def _run_command(self, arguments: Sequence[str], node: str = "") -> tuple[str, str, int]:
        return await self._commands.run(
            self._cluster, arguments, self._asker, within_s=COMMAND_S_MAX, node=node
        )


class BatchCommand(Struct, frozen=True, kw_only=True):
    """One command of a batch. `about` is its target node or service, `what` its label, and `node` where it runs.

    If `returns` is set, the command is a reboot, which the cluster's rollout performs where possible. Otherwise
    the command runs directly, and is complete when the node has rejoined.
    """

    arguments: tuple[str, ...]
    about: str
    what: str
    node: str = ""
    returns: bool = False
    subjects: tuple[str, ...] = ()  # as in Step


class BatchRunner(Struct, eq=False):
    """Runs batches of commands, sequentially or in parallel."""

    _clusters: ClusterRegistry
    _commands: CommandRunner
    _tasks: TaskManager
    _changes: ChangeNotifier  # signals when a node may have rejoined

    def start(
        self,
        cluster: str,
        title: str,
        batch_commands: Sequence[BatchCommand],
        asker: Requester,
        *,
        is_at_once: bool,
        action: str = "",
        target: str = "",
        check: ResultCheck | None = None,
    ) -> Task:
        """Start a batch as a task; `action` and `target` are as in Task. Raises ForbiddenError."""
        for turn in batch_commands:
            build_command_call(turn.arguments, asker)

        async def work(progress: RunningTask) -> TaskOutcome:
            batch, status = (
                _RunningBatch(self, cluster, tuple(batch_commands), asker, progress),
                self._clusters.get_status(cluster).status,
            )
            members = rolling_reboot.list_rollout_nodes(status) if status else ()
            if status and (
                names := [turn.about for turn in batch_commands if turn.returns and turn.about in members]
            ):
                reboot = RollingReboot(self._clusters, self._commands, cluster, asker)
                force = any("--force" in turn.arguments for turn in batch_commands)
                await reboot.start(status, names, force=force)
                if failure := await batch.follow_rollout(reboot):
                    return TaskOutcome(TaskState.FAILED, failure)
            return await batch.run(is_at_once=is_at_once)

        return self._tasks.start(
            work,
            cluster=cluster,
            title=title,
            account=asker.account,
            host=asker.host,
            token_id=asker.token_id,
            permissions=[authorize_remote_command(turn.arguments).right for turn in batch_commands],
            steps=tuple(
                Step(node=turn.about, what=turn.what, subjects=turn.subjects) for turn in batch_commands
            ),
            action=action,
            target=target,
            is_cancellable=not is_at_once and not any(turn.returns for turn in batch_commands),
            check=check,
        )

    def settle_interrupted_batches(self) -> None:
        """End the bulk actions that a restart of the console has interrupted. None continues without a user."""
        for task in self._tasks.all():
            if task.state is TaskState.RUNNING and task.action:
                self._tasks.resume(task.id, self._settle_steps)

    async def _settle_steps(self, progress: RunningTask) -> TaskOutcome:
        """Determine from the cluster's status whether the steps that were running have completed."""
        task, deadline_s = progress.task, time.monotonic() + SETTLE_S_MAX

        def settle(step: Step) -> Step:
            if step.state not in (TaskState.RUNNING, TaskState.LOST):
                return step
            if task.cluster in self._clusters.ids():
                cluster = self._clusters.get_status(task.cluster)
                if all(_is_action_complete(cluster, task.action, name) for name in step.subjects):
                    return replace(step, state=TaskState.DONE, text="")
            return replace(step, state=TaskState.LOST, text="interrupted")

        steps = tuple(map(settle, task.steps))
        with self._changes.listen() as listener:
            while any(step.state is TaskState.LOST for step in steps) and time.monotonic() < deadline_s:
                await listener.wait(LOOK_S)
                steps = tuple(map(settle, task.steps))
        await progress.update(replace(task, steps=steps))
        is_done = all(step.state is TaskState.DONE for step in steps)
        return DONE if is_done else TaskOutcome(TaskState.LOST, RESTARTED)

    async def run_command(
        self, cluster: str, turn: BatchCommand, asker: Requester, progress: RunningTask
    ) -> TaskOutcome:
        """Run one command of a batch to completion."""
        try:
            before = get_join_time_s(self._clusters.get_status(cluster), turn.about)
            outcome = await self._commands.run_streaming(
                cluster,
                build_command_call(turn.arguments, asker),
                progress,
                node=turn.node,
                before="" if len(turn.subjects) > 1 else f"{turn.about}: ",
            )
        except NodeError as failure:
            return TaskOutcome(TaskState.FAILED, str(failure))
        if not turn.returns or outcome.state is TaskState.FAILED:
            return outcome
        return await self._await_rejoin(cluster, turn.about, before)

    async def _await_rejoin(self, cluster: str, name: str, before_s: int) -> TaskOutcome:
        try:
            with self._changes.listen() as listener:
                async with asyncio.timeout(RETURN_S_MAX):
                    while get_join_time_s(self._clusters.get_status(cluster), name) in {0, before_s}:
                        await listener.wait(LOOK_S)
        except TimeoutError:
            text = f"the node has not rejoined after {RETURN_S_MAX / 60:.0f} min; check its console"
            return TaskOutcome(TaskState.FAILED, text)
        return DONE


class _RunningBatch:
    """A running batch."""

    def __init__(
        self,
        series: BatchRunner,
        cluster: str,
        batch_commands: tuple[BatchCommand, ...],
        asker: Requester,
        progress: RunningTask,
    ) -> None:
        self._series = series
        self._cluster = cluster
        self._batch_commands = batch_commands
        self._asker = asker
        self._progress = progress
        self._steps = list(progress.task.steps)

    async def run(self, *, is_at_once: bool) -> TaskOutcome:
        if is_at_once:
            async with asyncio.TaskGroup() as tasks:
                for number in range(len(self._batch_commands)):
                    tasks.create_task(self._run_step(number))
        else:
            for number in range(len(self._batch_commands)):
                if self._progress.cancelled.is_set():
                    break
                if self._steps[number].state is None and not await self._run_step(number):
                    break
        return summarize_steps(self._steps)

    async def follow_rollout(self, reboot: RollingReboot) -> str:
        """Show a rollout's progress in the task. Return why it did not complete, or ""."""
        shown, failure = 0, ""
        async for rollout in reboot.follow():
            for line in rollout.list_lines_after(shown):
                await self._progress.print(f"{line.node}: {line.text}\n", is_error=False)
            shown = rollout.told
            if rollout.is_cancelled:
                failure = f"the rollout was cancelled at {rollout.node}"
            elif rollout.stopped:
                failure = f"the rollout stopped at {rollout.node}: {rollout.stopped}. {RESUME_HINT}"
            states = {rollout.node: TaskState.FAILED if failure else TaskState.RUNNING}
            states |= dict.fromkeys(rollout.order.nodes[: rollout.finished], TaskState.DONE)
            for number, step in enumerate(self._steps):
                if step.node in states and step.state is not states[step.node]:
                    await self._update_step_state(number, states[step.node])
        return failure

    async def _run_step(self, number: int) -> bool:
        """Run one command of the batch and return whether it succeeded."""
        await self._update_step_state(number, TaskState.RUNNING)
        outcome = await self._series.run_command(
            self._cluster, self._batch_commands[number], self._asker, self._progress
        )
        status = f"exit status {outcome.status}" if outcome.status else ""
        await self._update_step_state(number, outcome.state, outcome.text or status)
        return outcome.state is TaskState.DONE

    async def _update_step_state(self, number: int, state: TaskState, text: str = "") -> None:
        self._steps[number] = replace(self._steps[number], state=state, text=text)
        await self._progress.update(replace(self._progress.task, steps=tuple(self._steps)))


def _is_action_complete(cluster: ClusterPicture, action: str, name: str) -> bool:
    """Whether a node or service is in the state that a bulk action leads to. A restart or move has no such state."""
    for node in cluster.nodes:
        if node.name == name:
            return {
                "drain": node.state == "drained" and not node.services,
                "undrain": node.state == "member",
                "startup": node.state in ("member", "drained"),
                "shutdown": node.daemon is Daemon.DOWN,
            }.get(action, False)
    for service in cluster.rows:
        if service.name == name:
            return {
                "start": service.state == "started",
                "stop": service.state == "disabled",
                "freeze": service.frozen,
                "unfreeze": not service.frozen,
            }.get(action, False)
    return False


def get_join_time_s(cluster: ClusterPicture, name: str) -> int:
    """Return the Unix time at which a node joined, or 0 unless it is currently a member that can run services."""
    nodes = cluster.status.nodes if cluster.status else ()
    found = (node.membership.joined_s for node in nodes if node.name == name and node.online and node.manager)
    return next(found, 0)
