"""Runs Standfast commands on nodes with a user's permissions and streams their output."""

from collections.abc import Sequence
from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from standfast.command_line.previous_release import convert_standby_query
from standfast.command_line.remote_access import (
    RemoteAccessError,
    RemoteUsageError,
    authorize_remote_command,
    convert_to_dry_run,
)
from standfast.console.http_errors import ForbiddenError, NodeError, RequestError, TooLargeError
from standfast.console.nodes.clusters import ClusterRegistry
from standfast.console.nodes.connection import OUTPUT_CHARS_MAX, NodeConnection, collect_command_output
from standfast.console.work.task import Task, TaskState
from standfast.console.work.task_access import format_masked_command
from standfast.console.work.tasks import ResultCheck, RunningTask, TaskManager, TaskOutcome
from standfast.wire.management.bulk import is_bulk_capable
from standfast.wire.management.ricci import CommandExited, InterruptCommand, Output, Right, RunCommand
from standfast.wire.protocol_versions import SAFE_DEFAULTS_SINCE

SILENCE_S_MAX = 3600.0  # some commands wait long, such as for a machine that boots
COMMAND_CHARS_MAX = 64 * 1024  # all arguments together
LINE_CHARS_MAX = 64 * 1024  # that is held back until it is whole


class Requester(Struct, frozen=True, kw_only=True):
    """The user who requests an operation, with their address and their permissions on the cluster."""

    account: str
    host: str
    rights: frozenset[Right]
    token_id: str = ""


class CommandRunner:
    """Runs commands on the nodes of clusters."""

    def __init__(self, clusters: ClusterRegistry, tasks: TaskManager) -> None:
        """Run commands on `clusters` and track them in `tasks`."""
        self._clusters = clusters
        self._tasks = tasks

    def start_task(
        self,
        cluster: str,
        arguments: Sequence[str],
        asker: Requester,
        *,
        node: str = "",
        stdin: str = "",
        title: str = "",
        check: ResultCheck | None = None,
    ) -> Task:
        """Begin a command as a task, whose `title` defaults to the command; raises RequestError."""
        call = build_command_call(arguments, asker, stdin)
        self._clusters.get(cluster)
        status = self._clusters.get_status(cluster).status
        is_cancellable = status is not None and is_bulk_capable(arguments)

        async def work(progress: RunningTask) -> TaskOutcome:
            return await self.run_streaming(
                cluster, call, progress, node=node, is_interruptible=is_cancellable
            )

        return self._tasks.start(
            work,
            cluster=cluster,
            title=title or format_masked_command(arguments),
            permissions=[authorize_remote_command(arguments).right],
            account=asker.account,
            host=asker.host,
            token_id=asker.token_id,
            node=node,
            is_cancellable=is_cancellable,
            check=check,
        )

    async def run_streaming(
        self,
        cluster: str,
        call: RunCommand,
        progress: RunningTask,
        *,
        node: str = "",
        before: str = "",
        results: list[str] | None = None,
        is_interruptible: bool = False,
    ) -> TaskOutcome:
        """Run a command as a task, or as a part of one; `before` comes before what it prints. Raises NodeError.

        With `results`, standard output goes there, and standard error is the task's ordinary output. An interruptible
        command is interrupted when the task is cancelled.
        """
        connection = await self._clusters.connect_to_node(cluster, node)
        said, interrupter = PrefixedOutput(progress, before), None
        try:
            if not before:
                await progress.update(replace(progress.task, node=connection.greeting.nodename))
            if is_interruptible:
                if progress.cancelled.is_set():
                    return TaskOutcome(TaskState.FAILED)
                interrupter = self._tasks.run_in_background(_interrupt_when_cancelled(connection, progress))
            async for answer in connection.stream_responses(call, SILENCE_S_MAX):
                if isinstance(answer, CommandExited):
                    return TaskOutcome(
                        TaskState.FAILED if answer.status else TaskState.DONE, "", answer.status
                    )
                if not isinstance(answer, Output):
                    continue
                if results is None or answer.is_error:
                    await said.print(answer.text, is_error=answer.is_error and results is None)
                elif sum(map(len, results)) <= OUTPUT_CHARS_MAX:
                    results.append(answer.text)
        except NodeError as failure:
            if failure.code in {"node-silent", "node-unreachable"}:
                return TaskOutcome(TaskState.LOST, f"{failure}; the command may still be running")
            raise
        finally:
            if interrupter is not None:
                interrupter.cancel()
            await said.flush()
            await connection.close()
        return TaskOutcome(TaskState.FAILED, f"{connection.greeting.nodename}: no exit status received")

    async def run(
        self,
        cluster: str,
        arguments: Sequence[str],
        asker: Requester,
        *,
        within_s: float,
        node: str = "",
        stdin: str = "",
    ) -> tuple[str, str, int]:
        """Run a command to its end; return its output, its errors and its status. Raises ForbiddenError, NodeError."""
        call = build_command_call(arguments, asker, stdin)
        status = self._clusters.get_status(cluster).status
        if status is not None and status.protocol < SAFE_DEFAULTS_SINCE:
            call = replace(call, arguments=convert_standby_query(call.arguments))
        return await collect_command_output(
            await self._clusters.connect_to_node(cluster, node), call, within_s
        )


async def _interrupt_when_cancelled(connection: NodeConnection, progress: RunningTask) -> None:
    await progress.cancelled.wait()
    with suppress(NodeError):  # the reader of the connection reports it
        await connection.send(InterruptCommand())


class PrefixedOutput:
    """Forwards command output. With a prefix, it buffers whole lines and prefixes each."""

    def __init__(self, progress: RunningTask, before: str) -> None:
        """`before` is the prefix."""
        self._progress = progress
        self._before = before
        self._rests = {False: "", True: ""}

    async def print(self, text: str, *, is_error: bool) -> None:
        """Forward a chunk of output."""
        if self._before:
            text = self._rests[is_error] + text
            if len(text) > LINE_CHARS_MAX and "\n" not in text:
                text += "\n"
            whole, _, self._rests[is_error] = text.rpartition("\n")
            text = "".join(f"{self._before}{line}\n" for line in whole.splitlines())
        if text:
            await self._progress.print(text, is_error=is_error)

    async def flush(self) -> None:
        """Forward the incomplete last lines."""
        for is_error, rest in self._rests.items():
            if rest:
                await self.print("\n", is_error=is_error)


def build_dry_run(arguments: Sequence[str], asker: Requester) -> tuple[str, ...]:
    """Return the form of a command that changes nothing; raises RequestError if it has none or is not permitted."""
    build_command_call(arguments, asker)
    if (converted := convert_to_dry_run(arguments)) is None:
        raise RequestError(
            f'invalid request body: "{format_masked_command(arguments)}" has no dry run; nothing was run',
            code="body",
        )
    return converted


def build_command_call(arguments: Sequence[str], asker: Requester, stdin: str = "") -> RunCommand:
    """Build the request that runs a command on a node; raises ForbiddenError, TooLargeError."""
    if sum(len(word) + 1 for word in arguments) > COMMAND_CHARS_MAX:
        raise TooLargeError(
            f"the command exceeds {COMMAND_CHARS_MAX} characters; pass a file as stdin instead",
            code="too-large",
        )
    try:
        right = authorize_remote_command(arguments).right
    except RemoteUsageError as error:
        raise ForbiddenError(str(error), code="command-unknown") from error
    except RemoteAccessError as error:
        raise ForbiddenError(
            f'"{format_masked_command(arguments[:2])}" cannot be run from the console: {error}; run it on the node',
            code="command-unknown",
        ) from error
    if right not in asker.rights:
        text = (
            f'the token or its account lacks the permission "{right}" on this cluster; use another token'
            if asker.token_id
            else f'"{asker.account}" lacks the permission "{right}" on this cluster; an administrator can grant it'
        )
        raise ForbiddenError(text, code="forbidden")
    return RunCommand(
        arguments=tuple(arguments), stdin=stdin, user=asker.account, host=asker.host, rights=asker.rights
    )
