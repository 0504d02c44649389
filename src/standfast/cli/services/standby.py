"""standfast node standby and unstandby: move the services off a node, and let it run services again.

The commands print the plan and then the progress. A node stays in standby until it is explicitly taken out.
"""

from msgspec import json, to_builtins

from standfast.cli.services.bulk import selects_all
from standfast.cli.services.objections import render_warnings
from standfast.cli.services.operation_runner import FORCE, CommandReporter, confirm_moves, run_operation
from standfast.cli.services.readiness import refresh_readiness
from standfast.cli.services.wait import TIMEOUT
from standfast.command_line.declaration import YES, Argument, Command, Invocation, Option
from standfast.command_line.operation_plan import describe_move, render_moves
from standfast.messages.instance_names import shorten_names
from standfast.operations.daemon_client import DaemonRequestSender, make_daemon_client
from standfast.operations.services.standby import SetStandby, StandbyPlan, StandbyResult, list_standby_nodes
from standfast.text import replace_unprintable
from standfast.wire.control.protocol import NOTE_CHARS_MAX, Moves

_NODES = Argument("<node>...", "With several nodes, each service moves only once")
_TIMEOUT = Option(
    "--timeout <seconds>",
    f"Wait this long for the endpoints of the moved services; 0 not to wait (default: {TIMEOUT.default})",
    convert=TIMEOUT.convert,
    default=TIMEOUT.default,
)
_EXIT_STATUS = "0 if all planned moves succeeded, otherwise 1."
_PARAMETERS = (
    Option("-n, --dry-run", "Show which services would move, and change nothing"),
    YES,
    Option("--json", "Print the result as JSON"),
    Option("--wait", "Also fail if a service stays stopped because no other node can run it"),
    _TIMEOUT,
)


def _parse_reason(text: str) -> str:
    reason = " ".join(text.split())
    if len(reason) > NOTE_CHARS_MAX or not reason.isprintable():
        raise ValueError(f"expected printable text of at most {NOTE_CHARS_MAX} characters")
    return reason


@Command(
    "standfast node standby",
    _NODES,
    Option("--reason <reason>", "A note that the status shows until the standby ends", convert=_parse_reason),
    FORCE,
    *_PARAMETERS,
    exit_status=_EXIT_STATUS,
)
@Command(
    "standfast node unstandby",
    Argument("[<node>...]", _NODES.text, required_unless="--all"),
    Option("--all", "Every node in standby, except for node maintenance or a rollout"),
    FORCE,
    *_PARAMETERS,
    exit_status=_EXIT_STATUS,
)
def set_standby(args: Invocation, ask: DaemonRequestSender | None = None) -> int:
    """Put nodes in standby or take them out, asking first if that interrupts a service."""
    if selects_all(args, "node"):
        args.values["node"] = list_standby_nodes(ask or make_daemon_client(args.environ))
        if not args.node:
            CommandReporter(args).report("There is no standby to end")
            _print_json(args, StandbyPlan(Moves(()), changed=False, nodes=()))
            return 0
    refresh_readiness(args, ask)
    return run_operation(
        args,
        SetStandby(
            nodes=tuple(args.node),
            standby=args.subcommand == "standby",
            must_run=args.wait,
            force=args.force,
            reason=args.values.get("reason") or "",
            serving_timeout_s=args.timeout,
        ),
        show_plan=_show_standby_plan,
        confirm=_confirm_moves,
        list_moves=lambda plan: plan.forecast.moves,
        show_result=_show_standby_result,
        ask=ask,
        reporter=CommandReporter(args, names_command=False),
    )


def _show_standby_plan(args: Invocation, plan: StandbyPlan) -> int:
    text = render_plan(
        "drain" if args.subcommand == "standby" else "undrain",
        ", ".join(args.node),
        plan.forecast,
        is_brief=args.is_brief,
    )
    (args.err if args.json else args.out).write(
        text if plan.changed or plan.forecast.moves else "unchanged\n"
    )
    if args.dry_run:
        _print_json(args, plan)
    return _show_objections(args, plan.forecast)


def _show_objections(args: Invocation, forecast: Moves) -> int:
    args.out.flush()
    args.err.write(render_warnings(forecast.objections, " or ".join(args.node)))
    return int(bool(forecast.refusal))


def _confirm_moves(args: Invocation, plan: StandbyPlan) -> None:
    if plan.changed and any(move.source for move in plan.forecast.moves):
        confirm_moves(args, plan.forecast.moves, "Move these services now?")


def _show_standby_result(args: Invocation, plan: StandbyPlan, result: StandbyResult) -> int:
    _print_json(args, plan)
    if args.is_for_terminal and plan.forecast.moves and result.is_complete:
        state = "in standby" if args.subcommand == "standby" else "out of standby"
        args.print_line(f"{', '.join(plan.nodes)} {'are' if plan.nodes[1:] else 'is'} {state}")
    return _show_error(args, result)


def _show_error(args: Invocation, result: StandbyResult) -> int:
    if result.error:
        args.print_error(result.error)
    return int(not result.is_complete)


def _print_json(args: Invocation, plan: StandbyPlan) -> None:
    if args.json:
        fields = {"changed": plan.changed, "diff": "", **to_builtins(plan.forecast)}
        args.print_line(json.encode(fields).decode())


def render_plan(word: str, node: str, plan: Moves, *, is_brief: bool = False) -> str:
    """Format the planned service moves. `node` may list several nodes, separated by ", "."""
    if is_brief and plan.refusal:
        action = f"put {node} in" if word == "drain" else f"take {node} out of"
        return replace_unprintable(f"cannot {action} standby: {shorten_names(plan.refusal)}") + "\n"
    if is_brief and plan.moves:
        return render_moves(plan.moves, is_brief=True)
    if plan.refusal:
        return replace_unprintable(f"cannot {word} {node}: {plan.refusal}") + "\n"
    if not plan.moves:
        what = (
            f"run{'' if ', ' in node else 's'} no services and will not be assigned any"
            if word == "drain"
            else "can run services again; no service will move"
        )
        return f"{replace_unprintable(node)} {what}\n"
    width = max(len(move.service) for move in plan.moves)
    lines = (f"  {replace_unprintable(move.service):{width}}  {describe_move(move)}\n" for move in plan.moves)
    # The remaining services only restart in place.
    count = sum(
        move.target != move.source or move.source.lower() in node.lower().split(", ") for move in plan.moves
    )
    return f"{replace_unprintable(node)}: {count} service{'' if count == 1 else 's'}\n{''.join(lines)}"
