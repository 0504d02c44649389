"""standfast service ban and clear: keep a service off a node, and allow it there again."""

from msgspec import json

from standfast.cli.service_state import qualify_service_name
from standfast.cli.services.operation_runner import DRY_RUN, FORCE, confirm_moves, run_operation
from standfast.cli.services.service import PROGRAM
from standfast.cli.services.status import describe_ban
from standfast.cli.services.wait import WAIT_OPTIONS
from standfast.cli.times import parse_lifetime_s
from standfast.command_line.declaration import JSON, YES, Argument, Command, Invocation, Option, UsageError
from standfast.command_line.operation_plan import render_moves
from standfast.ids import ServiceName
from standfast.operations.services.bans import BanPlan, BanService, ClearBans, NodeRequiredError
from standfast.text import replace_unprintable

_SERVICE = Argument("<service>", "A service, a clone, or the primary role of a clone such as primary:db")
_OPTIONS = (FORCE, DRY_RUN, YES, JSON, *WAIT_OPTIONS)


@Command(
    f"{PROGRAM} ban",
    _SERVICE,
    Argument("[<node>]", "The node (default: the one that runs the service)"),
    Option(
        "--for <duration>",
        "Clear the ban after this time, such as 30m or 2h",
        key="duration_s",
        convert=parse_lifetime_s,
    ),
    *_OPTIONS,
    description="The service leaves the node and does not start there, even if no other node is available. "
    "The ban survives a cold start.",
)
def _ban_service(args: Invocation) -> int:
    name = ServiceName(qualify_service_name(args.service))
    try:
        return _change_bans(
            args, BanService(service=name, node=args.node, duration_s=args.duration_s or 0, force=args.force)
        )
    except NodeRequiredError as error:
        raise UsageError(str(error)) from error


@Command(f"{PROGRAM} clear", _SERVICE, Argument("[<node>]", "Clear only the ban from this node"), *_OPTIONS)
def _clear_bans(args: Invocation) -> int:
    return _change_bans(
        args,
        ClearBans(service=ServiceName(qualify_service_name(args.service)), node=args.node, force=args.force),
    )


def _change_bans(args: Invocation, request: BanService | ClearBans) -> int:
    return run_operation(
        args,
        request,
        show_plan=_show_plan,
        confirm=_confirm_moves,
        show_result=_show_result,
        list_moves=lambda plan: plan.moves,
        list_affected=lambda plan: [request.service, *(move.service for move in plan.moves)],
    )


def _show_plan(args: Invocation, plan: BanPlan) -> int:
    (args.err if args.json else args.out).write(render_moves(plan.moves, is_brief=args.is_brief))
    if args.dry_run:
        args.print_message(_encode_plan(plan) if args.json else "Dry run: nothing was changed")
    return 0


def _confirm_moves(args: Invocation, plan: BanPlan) -> None:
    if any(move.source and not move.keeps_running for move in plan.moves):
        confirm_moves(args, plan.moves, "Interrupt these services now?")


def _show_result(args: Invocation, plan: BanPlan, _result: None) -> int:
    if args.subcommand == "ban":
        text = describe_ban(plan.bans[0])
    else:
        cleared = "; ".join(f"{ban.service}: no longer banned from {ban.node}" for ban in plan.bans)
        text = cleared or f"{plan.subject}: no ban to clear"
    text = replace_unprintable(text if plan.writes else f"{text} (unchanged)")
    args.print_message(_encode_plan(plan) if args.json else text)
    return 0


def _encode_plan(plan: BanPlan) -> str:
    return json.encode({"changed": bool(plan.writes), "diff": "", "moves": plan.moves}).decode()
