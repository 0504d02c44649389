"""Runs an operation on several machines for a command: prints its plan and progress, asks, and prints its result."""

import getpass
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import partial
from typing import Self

from msgspec import Struct, json

from standfast.cli.admin.change import DRY_RUN, review_change
from standfast.cli.config.plan import VERBOSE
from standfast.cli.services.wait import DEFAULT_TIMEOUT_S, WaitOutcome, assess_progress
from standfast.command_line.declaration import JSON, YES, Invocation, Option
from standfast.command_line.interruption import interrupt_on_termination
from standfast.command_line.predicted_losses import accept_losses, require_force
from standfast.errors import StandfastError
from standfast.linux.command_wrapper import INTERRUPTED
from standfast.operations.cluster.context import ClusterContext, ClusterOperation, ClusterPlan
from standfast.operations.cluster.coordinator import LocalCoordinator
from standfast.operations.cluster.live_change import finish_interrupted_change
from standfast.operations.cluster.provisioning import wait_for_members
from standfast.operations.cluster.shell_transport import ShellTransport, parse_node_name
from standfast.operations.cluster.transport import NodeAccess
from standfast.operations.daemon_client import make_daemon_client
from standfast.operations.operation import Context
from standfast.text import replace_unprintable
from standfast.wire.control.protocol import Status


def parse_pairing(text: str) -> tuple[str, str]:
    """Return the node and the code of a --pair option. Raises ValueError."""
    node, _, code = text.partition("=")
    if not code:
        raise ValueError('expected NODE=CODE, with the code that "standfast node pair" prints on that node')
    return parse_node_name(node), code


ACCESS_OPTIONS = (
    Option("--ssh-user <user>", "Log in to other nodes as this user (default: as ssh does for you)"),
    Option(
        "--pair <node=code>...",
        'Reach a node through its management agent from now on, with the code from "standfast node pair"',
        convert=parse_pairing,
    ),
)
OPERATION_OPTIONS = (DRY_RUN, YES, JSON, VERBOSE, *ACCESS_OPTIONS)


class OperationResult(Struct, kw_only=True):
    """The JSON output. With `dry_run`, `changed` means that something would change."""

    changed: bool = False
    dry_run: bool = False
    diff: str = ""
    changes: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    code: str = ""
    error: str = ""


class CommandRun:
    """One run of a multi-node command, and the reporter of its operation. As a context manager, it holds the connections.

    Options that the command lacks count as not given.
    """

    def __init__(self, args: Invocation) -> None:
        self.args = args
        self.result = OperationResult(dry_run=args.dry_run)
        self.transport = ShellTransport(
            args.environ,
            ssh_user=args.values.get("ssh_user") or "",
            pairings=args.values.get("pair") or (),
            ask_password=getpass.getpass if args.stdin is not None and args.stdin.isatty() else None,
        )
        self.access = NodeAccess(self.transport)
        local = Context(ask=make_daemon_client(args.environ), environ=args.environ, reporter=self)
        self.context = ClusterContext(
            ask=local.ask,
            environ=args.environ,
            reporter=self,
            is_brief=args.is_brief,
            access=self.access,
            coordinator=LocalCoordinator(local, partial(review_change, args)),
            confirm=self.confirm,
            timeout_s=args.values.get("timeout", DEFAULT_TIMEOUT_S),
        )

    def __enter__(self) -> Self:
        self.transport.__enter__()
        return self

    def __exit__(self, *_: object) -> None:
        self.transport.__exit__()

    def report(self, text: str) -> None:
        """Print progress, on standard error with --json. A closed terminal must not prevent a rollback."""
        with suppress(OSError):
            for line in self.args.format_message(text).splitlines():
                print(
                    replace_unprintable(line),
                    file=self.args.err if self.args.json else self.args.out,
                    flush=True,
                )

    def warn(self, text: str) -> None:
        """Print a warning and add it to the result."""
        self.result.warnings += (text,)
        self.args.print_error(f"warning: {replace_unprintable(text)}")

    def confirm(self, question: str) -> bool:
        """Return True with --yes, or if the user agrees. With --json, nobody is asked."""
        return bool(self.args.yes) or (not self.args.json and self.args.confirm(question))

    def approve(self, changes: Sequence[str], consequence: str = "") -> bool:
        """Print the plan and return whether to execute it. A `consequence` needs confirmation. Raises StandfastError."""
        self.result.changes = tuple(changes)
        if not changes:
            return False
        self.report("\n  ".join(("Plan:", *changes)))
        if self.args.dry_run:
            self.report(
                ("" if self.args.is_brief else self.result.diff)
                + (f"This {consequence}." if consequence else "")
            )
        elif consequence and not self.confirm(f"This {consequence}. Continue?"):
            raise StandfastError(
                f"nothing was changed, because this {consequence}; confirm with --yes", code="not-confirmed"
            )
        self.result.changed = True
        return not self.args.dry_run

    def finish_interrupted_change(self) -> bool:
        """Finish a live change that was interrupted on this node, except in a dry run. Return whether there was one."""
        self.result.changed = not self.args.dry_run and finish_interrupted_change(self.context)
        return self.result.changed

    def perform[Plan: ClusterPlan](self, operation: ClusterOperation[Plan]) -> str:
        """Plan an operation, execute it once it is approved, and return its summary. Raises StandfastError."""
        plan = operation.plan(self.context)
        self.result.diff = plan.diff
        require_force(plan.losses, force=bool(self.args.values.get("force")), warn=self.warn)
        self.approve(plan.changes, plan.consequence)
        if self.args.dry_run:
            return plan.summary
        accept_losses(self.context.ask, plan.losses)
        result = operation.execute(self.context, plan)
        if self.args.values.get("wait") and plan.members:
            self._wait_for_services(plan.members)
        return result.summary

    def _wait_for_services(self, members: Collection[str]) -> None:
        """Wait until the services have settled. Raises StandfastError unless they all run."""
        previous: WaitOutcome | None = None

        def list_pending(status: Status) -> list[str] | None:
            nonlocal previous
            outcome = assess_progress(status, None, needs_all_nodes=False)
            if status.maintenance or (outcome.healthy and outcome == previous):
                return None
            if outcome.settled and outcome == previous:
                raise StandfastError("\n".join(outcome.problems), code="step-failed")
            previous = outcome
            return list(outcome.pending)

        wait_for_members(self.context, members, list_pending)


def run_operation[Plan: ClusterPlan](args: Invocation, operation: ClusterOperation[Plan]) -> int:
    """Perform an operation, print its result and return the exit status."""
    return run_command(args, lambda run: run.perform(operation))


def run_command(
    args: Invocation,
    work: Callable[[CommandRun], str],
    result: OperationResult | None = None,
    *,
    is_query: bool = False,
) -> int:
    """Run `work`, which returns a summary. Print the result and return the exit status."""
    run, status = CommandRun(args), 0
    result = run.result = result or run.result
    try:
        with interrupt_on_termination(), run:
            summary = work(run)
        if not result.changed and not is_query:
            summary = f"{summary}\nNothing was changed"
        run.report("Dry run: nothing was changed" if args.dry_run and result.changed else summary)
    except (StandfastError, KeyboardInterrupt) as error:
        if isinstance(error, StandfastError):
            status, result.code, text = 1, error.code, str(error)
        else:
            status, result.code, text = (
                INTERRUPTED,
                "interrupted",
                "interrupted; it is safe to repeat the command",
            )
        result.error = "\n".join(
            map(replace_unprintable, (*text.splitlines(), *getattr(error, "__notes__", ())))
        )
        args.print_error(result.error)
    if args.json:
        args.print_line(json.encode(result).decode())
    return status
