"""The path of every service and node command: plan, show the plan, confirm, execute, show the result, wait."""

from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial

from msgspec import Struct
from msgspec.structs import replace

from standfast.cli.progress_line import ProgressLine
from standfast.cli.services.wait import describe_awaited_action, print_wait_outcome, wait_until_settled
from standfast.command_line.declaration import Invocation, Option
from standfast.command_line.interruption import interrupt_on_termination
from standfast.command_line.operation_plan import describe_effects
from standfast.conf.instances import get_configured_name
from standfast.errors import StandfastError
from standfast.linux.command_wrapper import INTERRUPTED
from standfast.operations.daemon_client import DaemonRequestSender, extract_status, make_daemon_client
from standfast.operations.operation import Context, Operation, Reporter
from standfast.operations.services.service_operation import STATUS_S_MAX
from standfast.text import replace_unprintable
from standfast.wire.control.protocol import GetStatus, Move

DRY_RUN = Option("-n, --dry-run", "Show the effect on services, and change nothing")
CHANGE_NOTHING = Option("-n, --dry-run", "Show what would be done, and change nothing")
PLAN_ONLY = Option(
    "-n, --dry-run, --plan", "Show which services would move, and change nothing", key="dry_run"
)
FORCE = Option(
    "--force", "Proceed even if data would be lost, or a service cannot start again", can_abbreviate=False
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
        print(
            replace_unprintable(args.format_message(text)),
            file=args.err if args.values.get("json") else args.out,
            flush=True,
        )

    def warn(self, text: str) -> None:
        """Print a warning."""
        print(
            self._prefix + replace_unprintable(self._args.format_message(text)),
            file=self._args.err,
            flush=True,
        )


class _ReporterAboveLine(Struct, frozen=True):
    reporter: Reporter
    line: ProgressLine

    def report(self, text: str) -> None:
        with self.line.hide():
            self.reporter.report(text)

    def warn(self, text: str) -> None:
        with self.line.hide():
            self.reporter.warn(text)


def run_operation[Plan, Result](
    args: Invocation,
    operation: Operation[Plan, Result],
    *,
    show_plan: Callable[[Invocation, Plan], int],
    show_result: Callable[[Invocation, Plan, Result], int],
    confirm: Callable[[Invocation, Plan], None] | None = None,
    list_affected: Callable[[Plan], Collection[str]] | None = None,
    list_moves: Callable[[Plan], Sequence[Move]] = lambda _: (),
    list_setbacks: Callable[[Plan, Result, Mapping[str, str]], Sequence[str]] = lambda *_: (),
    ask: DaemonRequestSender | None = None,
    reporter: Reporter | None = None,
) -> int:
    """Run an operation, or with --dry-run only its plan, and return the exit status.

    `show_plan` returns the exit status of a dry run. `confirm` raises StandfastError if the user does not agree.
    --wait waits for the services that `list_affected` returns. On a terminal, such a command also awaits the starts
    among `list_moves`, without effect on the exit status. `list_setbacks` gets the services' nodes after the wait.
    """
    context = Context(
        ask=ask or make_daemon_client(args.environ),
        environ=args.environ,
        reporter=reporter or CommandReporter(args),
        is_brief=args.is_brief,
        is_dry_run=bool(args.values.get("dry_run")),
    )
    plan = operation.plan(context)
    status = show_plan(args, plan)
    args.out.flush()
    if args.values.get("dry_run"):
        return status
    if confirm is not None:
        confirm(args, plan)
    moves = list_moves(plan)
    line = ProgressLine(args, "Waiting for the cluster", partial(_poll_moves, context.ask, moves))
    try:
        with interrupt_on_termination(), line:
            result = operation.execute(
                replace(context, reporter=_ReporterAboveLine(context.reporter, line)), plan
            )
    except KeyboardInterrupt:
        return report_interruption(args)
    status = show_result(args, plan, result)
    starting = {move.service for move in moves if move.target and args.is_for_terminal}
    if status or list_affected is None or not (args.wait or starting):
        return status
    outcome = wait_until_settled(args, list_affected(plan) if args.wait else starting, ask=context.ask)
    if setbacks := list_setbacks(plan, result, outcome.running):
        outcome = replace(outcome, healthy=False, problems=(*outcome.problems, *setbacks))
    print_wait_outcome(args, outcome)
    return outcome.exit_status if args.wait else 0


def _poll_moves(ask: DaemonRequestSender, moves: Sequence[Move]) -> str:
    if not moves:
        return ""
    try:
        status = extract_status(ask(GetStatus(), timeout_s=STATUS_S_MAX))
    except StandfastError:
        return ""
    return describe_awaited_action(status, {move.service for move in moves})


def print_side_effects(args: Invocation, moves: Sequence[Move], named: Collection[str]) -> None:
    """On a terminal, name the services that are interrupted although they are not among the `named` ones."""
    meant = {get_configured_name(move.service) for move in moves if move.service in named}.union(named)
    others = [
        move for move in moves if get_configured_name(move.service) not in meant and not move.keeps_running
    ]
    if args.is_for_terminal and (effects := describe_effects(others)):
        args.print_message(f"This {'also ' if named else ''}{effects}.")


def confirm_moves(args: Invocation, moves: Sequence[Move], piped_question: str) -> None:
    """Raise StandfastError unless --yes was given or the user agrees. With --json, no question is asked."""
    effects = describe_effects(moves) if args.is_for_terminal else ""
    question = f"This {effects}. Continue?" if effects else piped_question
    if not args.yes and (args.json or not args.confirm(question)):
        raise StandfastError(
            "nothing was changed; confirm the interruption, or use --yes", code="not-confirmed"
        )


def report_interruption(args: Invocation) -> int:
    """Say that the cluster carries on with a request that it has received, and return the exit status."""
    args.print_error("interrupted; the operation may continue, see: standfast status")
    return INTERRUPTED
