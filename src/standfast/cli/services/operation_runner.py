"""The path of every service and node command: plan, show the plan, confirm, execute, show the result, wait."""

from collections.abc import Callable, Collection
from typing import TypeVar

from standfast.cli.services.wait import wait_if_requested
from standfast.command_line.declaration import Invocation, Option
from standfast.command_line.interruption import interrupt_on_termination
from standfast.errors import StandfastError
from standfast.linux.command_wrapper import INTERRUPTED
from standfast.operations.daemon_client import DaemonRequestSender, make_daemon_client
from standfast.operations.operation import Context, Operation, Reporter
from standfast.text import replace_unprintable

Plan = TypeVar("Plan")
Result = TypeVar("Result")

DRY_RUN = Option("-n, --dry-run", "Show which services would start or stop, and change nothing")
CHANGE_NOTHING = Option("-n, --dry-run", "Show what would be done, and change nothing")
PLAN_ONLY = Option(
    "-n, --dry-run, --plan", "Show which services would move, and change nothing", key="dry_run"
)
NEVER_ASKS = Option("--yes", "Accepted for scripts; this command never asks for confirmation")


class CommandReporter:
    """Prints progress on standard output, or with --json on standard error, and warnings on standard error."""

    def __init__(self, args: Invocation, *, names_command: bool = True) -> None:
        self._args = args
        self._prefix = f"{args.command_name}: " if names_command else ""

    def report(self, text: str) -> None:
        """Print a line of progress."""
        args = self._args
        print(replace_unprintable(text), file=args.err if args.values.get("json") else args.out, flush=True)

    def warn(self, text: str) -> None:
        """Print a warning."""
        print(self._prefix + replace_unprintable(text), file=self._args.err, flush=True)


def run_operation(
    args: Invocation,
    operation: Operation[Plan, Result],
    *,
    show_plan: Callable[[Invocation, Plan], int],
    show_result: Callable[[Invocation, Plan, Result], int],
    confirm: Callable[[Invocation, Plan], None] | None = None,
    list_affected: Callable[[Plan], Collection[str]] | None = None,
    ask: DaemonRequestSender | None = None,
    reporter: Reporter | None = None,
) -> int:
    """Run an operation, or with --dry-run only its plan, and return the exit status.

    `show_plan` returns the exit status of a dry run. `confirm` raises StandfastError if the user does not agree.
    --wait waits for the services that `list_affected` returns.
    """
    context = Context(
        ask=ask or make_daemon_client(args.environ),
        environ=args.environ,
        reporter=reporter or CommandReporter(args),
    )
    plan = operation.plan(context)
    status = show_plan(args, plan)
    args.out.flush()
    if args.values.get("dry_run"):
        return status
    if confirm is not None:
        confirm(args, plan)
    try:
        with interrupt_on_termination():
            result = operation.execute(context, plan)
    except KeyboardInterrupt:
        return report_interruption(args)
    status = show_result(args, plan, result)
    if status or list_affected is None:
        return status
    return wait_if_requested(args, list_affected(plan), context.ask)


def confirm_interruption(args: Invocation, question: str) -> None:
    """Raise StandfastError unless --yes was given or the user agrees. With --json, no question is asked."""
    if not args.yes and (args.json or not args.confirm(question)):
        raise StandfastError(
            "nothing was changed; confirm the interruption, or use --yes", code="not-confirmed"
        )


def report_interruption(args: Invocation) -> int:
    """Say that the cluster carries on with a request that it has received, and return the exit status."""
    args.print_error("interrupted; the operation may continue, see: standfast status")
    return INTERRUPTED
