"""Runs standfast commands and node steps as root on any node, through a transport.

Keys, passwords and configurations travel on standard input, never as arguments.
"""

from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Future, wait
from threading import Event, Thread
from typing import Protocol

from msgspec import Struct, json

from standfast.decoding import UnreadableError, collapse_to_line
from standfast.errors import StandfastError, UnreachableError
from standfast.wire.steps import node_steps

STEP_S_MAX = 180.0
WAIT_REPORT_S = 2.0


class NodeCommand(Struct, frozen=True):
    """The command `standfast ARGUMENTS`. One without a timeout is abandoned when the operation is interrupted."""

    arguments: Sequence[str]
    stdin: str = ""
    timeout_s: float | None = STEP_S_MAX

    @property
    def is_step(self) -> bool:
        """Whether `stdin` is a node step."""
        return tuple(self.arguments) == node_steps.STEP_COMMAND[1:]


class CommandOutput(Struct, frozen=True):
    """The exit status and output of a command. The status is CONNECTION_FAILED if the node could not be reached."""

    status: int
    stdout: str = ""
    stderr: str = ""


class Transport(Protocol):
    """A way to run commands on nodes. Several threads use it at once."""

    def is_local(self, node: str) -> bool:
        """Return True if `node` is the machine on which, or through which, the operation runs."""

    def try_connect(self, nodes: Sequence[str]) -> dict[str, str]:
        """Connect to the nodes, and return an error with a remedy for each one that cannot be reached."""

    def list_reachable(self, nodes: Sequence[str]) -> list[str]:
        """Connect to the nodes without prompting, and return those that can be reached."""

    def run_command(self, node: str, command: NodeCommand, interrupted: Event) -> CommandOutput:
        """Run a command on a connected node. `interrupted` is set when the operation is."""


class NodeAccess:
    """The commands and steps of one operation. Methods raise StandfastError."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._interrupted = Event()

    def is_local(self, node: str) -> bool:
        """Return True if `node` is the machine on which, or through which, the operation runs."""
        return self._transport.is_local(node)

    def connect(self, nodes: Iterable[str]) -> None:
        """Connect to all nodes. Raises UnreachableError with a line for each one that cannot be reached."""
        if errors := self.try_connect(nodes):
            raise UnreachableError("\n".join(errors.values()), code="node-access")

    def try_connect(self, nodes: Iterable[str]) -> dict[str, str]:
        """Connect to the nodes, and return the errors by node."""
        return self._transport.try_connect(list(nodes))

    def list_reachable(self, nodes: Iterable[str]) -> list[str]:
        """Connect to the nodes without prompting, and return those that can be reached."""
        return self._transport.list_reachable(list(nodes))

    def map[T](
        self, nodes: Iterable[str], work: Callable[[str], T], on_wait: Callable[[], None] = lambda: None
    ) -> dict[str, T]:
        """Call `work` for all nodes in parallel and wait for all. Raises one StandfastError with every failure.

        An interrupt abandons commands without a timeout. Others that have begun finish, so that they can be undone.
        `on_wait` is called every WAIT_REPORT_S in the calling thread.
        """
        futures = {node: Future[T]() for node in nodes}

        def run(node: str) -> None:
            if futures[node].set_running_or_notify_cancel():
                try:
                    futures[node].set_result(work(node))
                except BaseException as error:  # noqa: BLE001 - the caller raises it
                    futures[node].set_exception(error)

        self._interrupted.clear()
        try:
            for node in futures:
                Thread(target=run, args=(node,)).start()
            while wait(futures.values(), WAIT_REPORT_S).not_done:
                on_wait()
            outcomes = [future.exception() for future in futures.values()]
        except KeyboardInterrupt:
            # An executor would not wait for a thread that it was just starting, whose work then races with the rollback.
            self._interrupted.set()
            wait([future for future in futures.values() if not future.cancel()])
            raise
        if errors := [error for error in outcomes if isinstance(error, StandfastError)]:
            raise StandfastError("\n".join(map(str, errors)), code=errors[0].code)
        return {node: future.result() for node, future in futures.items()}

    def run(self, node: str, *arguments: str, stdin: str = "", timeout_s: float | None = STEP_S_MAX) -> str:
        """Run `standfast ARGUMENTS` on a connected node and return its output.

        A management agent accepts only the commands in command_line/remote_table.py.
        """
        output = self._transport.run_command(
            node, NodeCommand(arguments, stdin, timeout_s), self._interrupted
        )
        if output.status:
            error = output.stderr.strip() or output.stdout.strip() or f"exit status {output.status}"
            name = " ".join(word for word in arguments[:2] if not word.startswith("-"))
            raise StandfastError(f'{node}: "standfast {name}" failed: {error}', code="step-failed")
        return output.stdout

    def run_step(
        self, node: str, step: node_steps.NodeStep, timeout_s: float | None = STEP_S_MAX
    ) -> node_steps.StepResult:
        """Run a step on a connected node."""
        command = NodeCommand(node_steps.STEP_COMMAND[1:], json.encode(step).decode(), timeout_s)
        output = self._transport.run_command(node, command, self._interrupted)
        line = output.stdout.rstrip().rpartition("\n")[2]  # login scripts may print before it
        try:
            result = node_steps.decode_result(line)
        except UnreadableError as error:
            is_lost = output.status == node_steps.CONNECTION_FAILED
            raise UnreachableError(
                f"{node}: no valid response ({collapse_to_line(output.stderr, 200)})",
                remedy="check that it is up" if is_lost else "install the same release of Standfast there",
                code="node-access",
            ) from error
        if result.error:
            raise StandfastError(f"{node}: {result.error}", code=result.code)
        return result
