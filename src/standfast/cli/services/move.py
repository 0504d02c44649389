"""standfast service move: relocates services like clusvcadm -r, but first prints what will move.

A virtual machine is live-migrated, as with clusvcadm -M. The move leaves no location constraint behind.
"""

from functools import partial
from io import StringIO

from msgspec import json

from standfast.cli.rhcs.clusvcadm import ProgressPrinter, format_progress, show_answer
from standfast.cli.service_state import qualify_service_name
from standfast.cli.services.bulk import (
    BULK_DESCRIPTION,
    FROM_INPUT,
    list_affected_services,
    read_service_names,
    report_nothing_to_do,
    run_bulk_operation,
)
from standfast.cli.services.operation_runner import (
    FORCE,
    NEVER_ASKS,
    PLAN_ONLY,
    CommandReporter,
    print_side_effects,
    report_interruption,
    run_operation,
)
from standfast.cli.services.readiness import refresh_readiness
from standfast.cli.services.wait import WAIT_OPTIONS
from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option, UsageError
from standfast.command_line.operation_plan import render_moves, show_forecast
from standfast.errors import StandfastError
from standfast.operations.daemon_client import DaemonRequestSender, extract_status, make_daemon_client
from standfast.operations.operation import Context
from standfast.operations.services.control import (
    ControlPlan,
    ControlResult,
    ControlServices,
    Step,
    find_preferred_targets,
    list_undone_moves,
)
from standfast.operations.services.move_advice import advise_on_refused_move, explain_missed_target
from standfast.operations.services.selection import find_unfreeze_command, require_services, select_services
from standfast.operations.services.service_operation import STATUS_S_MAX, is_success
from standfast.text import match_node_name, replace_unprintable
from standfast.wire.control.protocol import GetStatus, ServiceOperationResult
from standfast.wire.operations import Code, Operation

PROGRAM = "standfast service move"


@Command(
    PROGRAM,
    Argument(
        "[<service>...]",
        "A service, a clone with one primary, or a copy such as copy:web@node1; "
        "- reads names from standard input",
        required_unless="--preferred",
    ),
    Argument("[<node>]", "The target node (default: the best other node)"),
    Option("-m <node>", "The same as <node>"),
    Option(
        "--preferred", "Return the services (default: all) to their preferred nodes", can_abbreviate=False
    ),
    FORCE,
    PLAN_ONLY,
    NEVER_ASKS,
    JSON,
    *WAIT_OPTIONS,
    description="A virtual machine is live-migrated. The move leaves no location constraint behind.\n\n"
    f"{BULK_DESCRIPTION} A service that cannot move to the target node keeps running.",
    exit_status="0 on success. For one service, a failure has the exit status of clusvcadm; for several, it is 1.",
    synopsis=("[<options>] <service>... [<node>]", "[<options>] --preferred [<service>...]"),
    exclusive=("--preferred", "-m"),
    getopt=True,
)
def main(args: Invocation, ask: DaemonRequestSender | None = None) -> int:
    """Move the services and return the exit status."""
    ask = ask or make_daemon_client(args.environ)
    words, node = args.service, args.m
    if args.preferred:
        return _return_to_preferred_nodes(args, ask)
    if len(words) > 1 and _is_target(words[-1], ask):
        if node is not None:
            raise UsageError("specify the target node only once")
        *words, node = words
    given = read_service_names(args, words)
    refresh_readiness(args, ask, given.names)
    if given.is_bulk:
        return run_bulk_operation(
            args,
            ControlServices(operation=Operation.RELOCATE, services=given.names, node=node, force=args.force),
            given.names,
            ask,
        )
    needs_forecast = args.dry_run or args.wait or not args.json
    return run_operation(
        args,
        ControlServices(
            operation=Operation.RELOCATE,
            services=given.names,
            node=node,
            needs_forecast=needs_forecast,
            serving_timeout_s=0 if args.wait else args.timeout,
            force=args.force,
        ),
        show_plan=partial(_show_plan, ask),
        show_result=partial(_show_result, ask),
        list_affected=list_affected_services,
        list_setbacks=list_undone_moves,
        list_moves=lambda plan: plan.moves,
        ask=ask,
        reporter=None if args.is_for_terminal else ProgressPrinter(args.command_name, args.err),
    )


def _return_to_preferred_nodes(args: Invocation, ask: DaemonRequestSender) -> int:
    named = read_service_names(args, args.service).names if args.service else ()
    if not (targets := find_preferred_targets(ask, named)):
        return report_nothing_to_do(
            args, f"{'None of these services' if named else 'No service'} is off its preferred node"
        )
    refresh_readiness(args, ask, targets)
    request = ControlServices(
        operation=Operation.RELOCATE, services=tuple(targets), targets=targets, force=args.force
    )
    return run_bulk_operation(args, request, named, ask)


def _find_advice(args: Invocation, ask: DaemonRequestSender, step: Step) -> str:
    context = Context(ask=ask, environ=args.environ, reporter=CommandReporter(args))
    return replace_unprintable(advise_on_refused_move(context, step.service, step.request.target))


def _is_target(word: str, ask: DaemonRequestSender) -> bool:
    """Return False if the last argument is one more service. A name that a node has too means the node."""
    status = extract_status(ask(GetStatus(local=True), timeout_s=STATUS_S_MAX))
    is_service = word == FROM_INPUT or bool(select_services(status, [qualify_service_name(word)]))
    return not is_service or match_node_name(word, [node.name for node in status.nodes]) is not None


def _show_plan(ask: DaemonRequestSender, args: Invocation, plan: ControlPlan) -> int:
    (step,) = plan.steps
    if detour := explain_missed_target(ask, plan) if args.is_for_terminal else "":
        args.print_message(replace_unprintable(detour))
    if step.answer is not None:
        args.print_message(json.encode(step.answer).decode() if args.json else step.answer.text)
    elif args.dry_run:
        if args.is_for_terminal and not plan.moves and (advice := _find_advice(args, ask, step)):
            args.print_error(advice)
            return 1
        refused = f"{args.command_name}: {args.format_message(step.service)} would not move"
        return show_forecast(
            refused, plan.forecast, (args.out, args.err), is_json=args.json, is_brief=args.is_brief
        )
    elif not args.json:  # if planning has failed, the operation itself reports why
        args.out.write(render_moves(plan.moves, is_brief=args.is_brief))
        print_side_effects(args, plan.moves, [step.service])
        args.out.write("" if args.is_for_terminal else format_progress(step.request))
    return 0


def _show_result(ask: DaemonRequestSender, args: Invocation, plan: ControlPlan, result: ControlResult) -> int:
    (step,), out = plan.steps, StringIO() if args.json or args.is_for_terminal else args.out
    if result.is_interrupted:
        print(file=out, flush=True)
        return report_interruption(args)
    if step.answer is not None:
        return 0
    (answer,) = result.answers
    if args.json:
        args.print_line(json.encode(answer).decode())
    is_explained = args.is_for_terminal and not is_success(answer)
    status = show_answer(args.command_name, step.request, answer, (out, out if is_explained else args.err))
    if is_explained and answer.code is not Code.NO_SERVICE:
        advice = "" if plan.moves or answer.code is Code.FROZEN else _find_advice(args, ask, step)
        args.print_error(advice or replace_unprintable(step.summarize(answer)))
    elif args.is_for_terminal and is_success(answer) and (status or not plan.moves):
        args.print_message(replace_unprintable(step.describe(answer)))
    is_elsewhere = isinstance(answer, ServiceOperationResult) and step.request.target not in (
        None,
        answer.owner,
    )
    if answer.code is Code.SUCCESS and answer.text and is_elsewhere:
        args.print_error(replace_unprintable(answer.text))
    if answer.code is Code.FROZEN and not args.is_brief:
        current = extract_status(ask(GetStatus(local=True), timeout_s=STATUS_S_MAX))
        args.print_error(f"unfreeze it first with: {find_unfreeze_command(current, step.service)}")
    elif answer.code is Code.NO_SERVICE:
        try:
            require_services(
                extract_status(ask(GetStatus(local=True), timeout_s=STATUS_S_MAX)), [step.service]
            )
        except StandfastError as error:
            args.print_error(error)
    return status
