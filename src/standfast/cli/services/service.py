"""standfast service: enables, disables, freezes, unfreezes, restarts, repairs and cleans up services."""

from collections.abc import Collection
from functools import partial

from msgspec import json, to_builtins

from standfast.cli.services.bulk import (
    BULK_DESCRIPTION,
    read_service_names,
    report_nothing_to_do,
    run_bulk_operation,
    selects_all,
)
from standfast.cli.services.operation_runner import (
    DRY_RUN,
    FORCE,
    NEVER_ASKS,
    print_side_effects,
    report_interruption,
    run_operation,
)
from standfast.cli.services.wait import WAIT_OPTIONS
from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option
from standfast.command_line.operation_plan import render_moves, show_forecast
from standfast.conf.instances import get_configured_name
from standfast.errors import StandfastError
from standfast.operations.daemon_client import make_daemon_client
from standfast.operations.services.control import (
    ControlPlan,
    ControlResult,
    ControlServices,
    list_services_with_failures,
    list_undone_moves,
)
from standfast.operations.services.service_operation import ServiceAnswer, describe_failure, is_success
from standfast.text import replace_unprintable
from standfast.wire.control.protocol import Failure
from standfast.wire.operations import Code, Operation

PROGRAM = "standfast service"
_SERVICES_HELP = "A service, a whole clone, or a copy such as copy:web@node1; - reads names from stdin"
_OPTIONS = (DRY_RUN, NEVER_ASKS, JSON, *WAIT_OPTIONS)
_PARAMETERS = (Argument("<service>...", _SERVICES_HELP), *_OPTIONS)

Command(
    PROGRAM,
    description="Enabling, disabling and freezing are permanent. Decisions made with clusvcadm last only "
    f"until the whole cluster is stopped.\n\n{BULK_DESCRIPTION}",
    exit_status="0 on success, also if the service was already in that state; otherwise 1.",
    getopt=True,
)


@Command(
    f"{PROGRAM} enable",
    Option("-m, --node <node>", "Start on this node; by default the failover domain decides"),
    *_PARAMETERS,
)
@Command(f"{PROGRAM} disable", *_PARAMETERS, FORCE)
@Command(f"{PROGRAM} freeze", *_PARAMETERS)
@Command(f"{PROGRAM} unfreeze", *_PARAMETERS)
@Command(f"{PROGRAM} restart", *_PARAMETERS, FORCE)
@Command(
    f"{PROGRAM} repair",
    *_PARAMETERS,
    description="For a service that is only partially running. Its other resources are not interrupted.",
)
@Command(
    f"{PROGRAM} cleanup",
    Argument("[<service>...]", _SERVICES_HELP, required_unless="--all"),
    Option("--all", "Every service that has failed or was restarted"),
    *_OPTIONS,
    description="Resets the fail count, the restart count and the delay before the next start attempt. "
    "A failed service is stopped again, and starts only if that stop succeeds. A disabled service stays disabled.",
)
def _run_operation(args: Invocation) -> int:
    operation = Operation.CONVALESCE if args.subcommand == "repair" else Operation(args.subcommand)
    node, force = args.values.get("node"), bool(args.values.get("force"))
    try:
        if selects_all(args, "service"):
            if not (names := list_services_with_failures(make_daemon_client(args.environ))):
                return report_nothing_to_do(args, "No service has a failure to clean up")
            return run_bulk_operation(args, ControlServices(operation=operation, services=names), names)
        given = read_service_names(args, args.service)
        # Whoever unfreezes a service does not ask for its interruption.
        expected = () if operation is Operation.UNFREEZE else given.names
        if given.is_bulk:
            return run_bulk_operation(
                args,
                ControlServices(operation=operation, services=given.names, node=node, force=force),
                expected,
            )
        return run_operation(
            args,
            ControlServices(
                operation=operation,
                services=given.names,
                node=node,
                force=force,
                needs_forecast=args.dry_run or args.is_for_terminal,
                serving_timeout_s=0 if args.wait else args.timeout,
            ),
            show_plan=partial(_show_plan, expected),
            show_result=_show_result,
            list_moves=lambda plan: plan.moves,
            list_affected=lambda plan: [plan.steps[0].service],
            list_setbacks=list_undone_moves,
        )
    except StandfastError as error:
        return _show_answer(args, Failure(code=error.code, text=args.format_message(error)), changed=False)


def _show_plan(named: Collection[str], args: Invocation, plan: ControlPlan) -> int:
    if not args.dry_run:
        own = "" if args.subcommand == "unfreeze" else get_configured_name(plan.steps[0].service)
        args.out.write(
            render_moves(
                [move for move in plan.moves if get_configured_name(move.service) != own],
                is_brief=args.is_brief,
            )
        )
        print_side_effects(args, plan.moves, named)
        return 0
    step, is_refused = plan.steps[0], isinstance(plan.forecast, str) or bool(plan.forecast.refusal)
    if step.request.operation is Operation.CONVALESCE and not (args.json or is_refused):
        effect = "its stopped resources would start" if step.changed else "no resource is stopped"
        args.print_message(f"{step.service}: {effect}")
    return show_forecast(
        f"{args.command_name}: nothing would be done",
        plan.forecast,
        (args.out, args.err),
        is_json=args.json,
        is_brief=args.is_brief,
        extra_fields={"changed": plan.steps[0].changed, "diff": ""},
    )


def _show_result(args: Invocation, plan: ControlPlan, result: ControlResult) -> int:
    if result.is_interrupted:
        return report_interruption(args)
    (step,), (answer,) = plan.steps, result.answers
    if is_success(answer) and not args.json:
        line = step.summarize(answer) if args.is_for_terminal else step.describe(answer)
        args.print_message(replace_unprintable(line))
        if step.answer is None and answer.text in line:
            return 0  # the line includes the warning, if there is one
    return _show_answer(
        args, answer, changed=step.changed and (is_success(answer) or answer.code is Code.WARNING)
    )


def _show_answer(args: Invocation, answer: ServiceAnswer, *, changed: bool) -> int:
    """Print the JSON form and any error or warning, and return the exit status."""
    if args.json:
        args.print_line(json.encode(to_builtins(answer) | {"changed": changed, "diff": ""}).decode())
    if not is_success(answer):
        args.print_error(
            replace_unprintable(
                answer.text if answer.text and args.is_for_terminal else describe_failure(answer)
            )
        )
        return 1
    if answer.text and answer.code is Code.SUCCESS:
        args.print_error(replace_unprintable(answer.text))
    return 0
