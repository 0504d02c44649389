"""standfast node maintenance on and off: leave the services of one node alone while they keep running."""

from msgspec import json

from standfast.cli.services.operation_runner import CommandReporter, confirm_moves, run_operation
from standfast.command_line.declaration import JSON, YES, Argument, Command, Invocation, Option
from standfast.command_line.operation_plan import render_moves
from standfast.operations.services.node_maintenance import (
    BeginNodeMaintenance,
    EndNodeMaintenance,
    NodeMaintenancePlan,
)

PROGRAM = "standfast node maintenance"
_NODE = Argument("<node>", "The node")

Command(
    PROGRAM,
    Option("-n, --dry-run", "Show the plan and change nothing"),
    YES,
    JSON,
    description="The node's services keep running, but are frozen: they are not recovered or moved. "
    "The node is in standby, so that no other service starts there. It is still fenced if it fails.\n\n"
    'To move the services off instead, use "standfast node standby". '
    'To suspend fencing too, use "standfast cluster maintenance on".',
)


@Command(f"{PROGRAM} on", _NODE, description="A primary on the node is frozen with its whole clone.")
def _begin_maintenance(args: Invocation) -> int:
    return run_operation(
        args, BeginNodeMaintenance(args.node), show_plan=_show_plan, show_result=_show_result
    )


@Command(
    f"{PROGRAM} off",
    _NODE,
    description="All nodes first probe the node's services, which are adopted where they run. "
    "This also unfreezes services of the node that were frozen before. A separate standby remains.",
)
def _end_maintenance(args: Invocation) -> int:
    return run_operation(
        args,
        EndNodeMaintenance(args.node),
        show_plan=_show_plan,
        confirm=_confirm_moves,
        show_result=_show_result,
    )


def _show_plan(args: Invocation, plan: NodeMaintenancePlan) -> int:
    reporter = CommandReporter(args)
    for text in plan.warnings:
        reporter.warn(f"warning: {text}")
    changes = _list_changes(args, plan)
    for line in ("Plan:", *(f"  {change}" for change in changes)) if changes else ():
        reporter.report(line)
    (args.err if args.json else args.out).write(
        render_moves(plan.moves, is_brief=args.is_brief) if plan.moves else ""
    )
    if args.dry_run:
        reporter.report("Dry run: nothing was changed")
        _print_json(args, plan)
    return 0


def _list_changes(args: Invocation, plan: NodeMaintenancePlan) -> list[str]:
    if args.subcommand == "on":
        return [
            *(f"freeze {name}" for name in plan.services),
            *[f"put {plan.node} in standby"] * plan.changes_standby,
        ]
    return [
        *[f"take {plan.node} out of standby"] * plan.changes_standby,
        *(f"unfreeze {name}" for name in plan.services),
    ]


def _confirm_moves(args: Invocation, plan: NodeMaintenancePlan) -> None:
    if any(move.source for move in plan.moves):
        confirm_moves(args, plan.moves, "Move these services now?")


def _show_result(args: Invocation, plan: NodeMaintenancePlan, _result: None) -> int:
    state = (
        f"is in maintenance; end it with: {PROGRAM} off {plan.node}"
        if args.subcommand == "on"
        else "is not in maintenance"
    )
    CommandReporter(args).report(f"{plan.node} {state}")
    _print_json(args, plan)
    return 0


def _print_json(args: Invocation, plan: NodeMaintenancePlan) -> None:
    if args.json:
        result = {"changed": plan.changed, "diff": "", "changes": _list_changes(args, plan)}
        args.print_line(json.encode({**result, "warnings": plan.warnings, "moves": plan.moves}).decode())
