"""standfast drain and undrain: put a node in standby for maintenance, and return it to service.

The command prints the plan and then the progress. A node stays drained until it is explicitly undrained.
"""

import time
from collections.abc import Sequence
from typing import TextIO

from msgspec import json
from msgspec.structs import replace

from standfast.cli.services.objections import fetch_shutdown_blockers, render_warnings
from standfast.command_line.declaration import YES, Argument, Command, Invocation, Option
from standfast.linux.command_wrapper import INTERRUPTED
from standfast.operations.daemon_client import (
    DaemonRequestSender,
    describe_unexpected_response,
    extract_status,
    make_daemon_client,
)
from standfast.text import replace_unprintable
from standfast.wire.control import (
    Answer,
    DrainNode,
    DrainNodes,
    GetStatus,
    Move,
    Moves,
    ServiceStatus,
    Status,
)

ANSWER_S_MAX = 10.0  # timeout for a plan or a status query
PAUSE_S = 0.2  # polling interval
QUIET_POLLS = 5  # a service counts as left behind once nothing has moved for this many polls
SETTLED = ("started", "stopped", "disabled", "failed")

NEVER_ASKS = Option("--yes", "Accepted for scripts; this command never asks for confirmation")
_PARAMETERS = (
    Argument("<node>...", "With several nodes, each service moves only once"),
    Option("-n, --dry-run, --plan", "Show which services would move, and change nothing"),
    Option("--json", "Print the plan as JSON"),
    NEVER_ASKS,
    Option("--wait", "Wait for the services to move (the default)"),
)
_EXIT_STATUS = "0 if all planned moves succeeded, otherwise 1."


@Command("standfast drain", *_PARAMETERS, exit_status=_EXIT_STATUS, getopt=True)
@Command("standfast undrain", *_PARAMETERS, exit_status=_EXIT_STATUS, getopt=True)
def main(args: Invocation, ask: DaemonRequestSender | None = None) -> int:
    """Print the plan, drain or undrain the node, and wait for the services."""
    ask = ask or make_daemon_client(args.environ)
    word = args.subcommand
    first, *others = args.node
    call = DrainNode(nodename=first, drained=word == "drain")
    if others:
        call = DrainNodes(nodename=first, drained=call.drained, others=tuple(others))
    plan = _fetch_plan(ask, call)
    if not isinstance(plan, Moves):
        return _report_failure(args, plan)
    args.out.write(
        json.encode(plan).decode() + "\n" if args.json else render_plan(word, ", ".join(args.node), plan)
    )
    args.out.flush()
    args.err.write(render_warnings(plan.objections, " or ".join(args.node)))
    return int(bool(plan.refusal)) if args.plan else _drain_and_wait(args, ask, call)


_STANDBY_PARAMETERS = (
    Argument("<node>"),
    Option("-n, --dry-run", "Show which services would move, and change nothing"),
    YES,
    Option("--json", "Print the result as JSON"),
    Option("--wait", "Also fail if a service stays stopped because no other node can run it"),
)


@Command("standfast node standby", *_STANDBY_PARAMETERS, exit_status=_EXIT_STATUS)
@Command("standfast node unstandby", *_STANDBY_PARAMETERS, exit_status=_EXIT_STATUS)
def set_standby(args: Invocation, ask: DaemonRequestSender | None = None) -> int:
    """Drain or undrain a node, asking first if that interrupts a service."""
    ask = ask or make_daemon_client(args.environ)
    call = DrainNode(nodename=args.node, drained=args.subcommand == "standby")
    plan = _fetch_plan(ask, call)
    if not isinstance(plan, Moves):
        return _report_failure(args, plan)
    nodes = extract_status(ask(GetStatus(), timeout_s=ANSWER_S_MAX)).nodes
    names = [node.name.lower() for node in nodes if node.drained == call.drained]
    changed = not any(args.node.lower() in (name, name.partition(".")[0]) for name in names)
    text = render_plan("drain" if call.drained else "undrain", args.node, plan)
    (args.err if args.json else args.out).write(text if changed or plan.moves else "unchanged\n")
    args.err.write(render_warnings(plan.objections, call.nodename))
    status = int(bool(plan.refusal))
    if not args.dry_run:
        must_ask = changed and not args.yes and any(move.source for move in plan.moves)
        if must_ask and (args.json or not args.confirm("Move these services now?")):
            args.print_error("nothing was changed; confirm the interruption, or use --yes")
            return 1
        status = _drain_and_wait(args, ask, call, must_run=args.wait)
    if args.json:
        args.print_line(json.encode({"changed": changed, "diff": "", "moves": plan.moves}).decode())
    return status


def _fetch_plan(ask: DaemonRequestSender, call: DrainNode) -> Answer:
    plan = ask(replace(call, plan=True), timeout_s=ANSWER_S_MAX)
    if call.drained and isinstance(plan, Moves):
        objections = (one for node in _list_nodes(call) for one in fetch_shutdown_blockers(ask, node))
        return replace(plan, objections=tuple(objections))
    return plan


def _list_nodes(call: DrainNode) -> tuple[str, ...]:
    return call.nodename, *(call.others if isinstance(call, DrainNodes) else ())


def _drain_and_wait(
    args: Invocation, ask: DaemonRequestSender, call: DrainNode, *, must_run: bool = False
) -> int:
    try:
        done = ask(call, progress=lambda text: print(replace_unprintable(text), file=args.err))
        if not isinstance(done, Moves):
            return _report_failure(args, done)
        return _wait_for_moves(
            done.moves, _list_nodes(call), ask, args.err if args.json else args.out, must_run=must_run
        )
    except KeyboardInterrupt:
        args.print_error("the operation continues; watch it with: standfast status")
        return INTERRUPTED


def render_plan(word: str, node: str, plan: Moves) -> str:
    """Format the planned service moves. `node` may list several nodes, separated by ", "."""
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


def describe_move(move: Move) -> str:
    """Describe one service's move, with its source and target."""
    if not move.source:
        return f"starts on {move.target}"
    if move.target is None:
        return f"{move.source}: {move.because}"
    if move.target == move.source:
        return move.because
    return f"{move.source} -> {move.target}{f', {move.because}' if move.because else ''}"


def _wait_for_moves(
    moves: Sequence[Move], nodes: Sequence[str], ask: DaemonRequestSender, out: TextIO, *, must_run: bool
) -> int:
    """Wait for the planned moves and restarts, print the result of each, and return the exit status.

    A dependent service is stopped while the one that it needs is moving, so a stop is final only when nothing is moving.
    With `must_run`, a planned stop is also a failure, unless the clone continues on another node.
    """
    planned = {move.service: move for move in moves if move.source or move.service.startswith("copy:")}
    waiting = dict(planned)
    has_begun: set[str] = set()
    status = quiet_polls = 0
    while waiting:
        seen = ask(GetStatus(), timeout_s=ANSWER_S_MAX)
        known = seen.services if isinstance(seen, Status) else None
        services = [service for service in known or () if service.name in planned]
        if known is not None:  # a service may have been removed from the configuration
            waiting = {one.name: waiting[one.name] for one in services if one.name in waiting}
        busy = {one.name for one in services if one.state not in SETTLED or one.under_way}
        has_begun |= busy
        is_due = any(
            _is_move_pending(one, planned[one.name], nodes) for one in services if one.name not in has_begun
        )
        quiet_polls = 0 if busy or is_due or known is None else quiet_polls + 1
        for service in services:
            move = waiting.get(service.name)
            if move is None or service.name in busy:
                continue
            is_final = service.owner != move.source and (service.state != "stopped" or move.target is None)
            if not is_final and quiet_polls < QUIET_POLLS:
                continue
            del waiting[service.name]
            if not service.owner == move.source == move.target:
                print(_describe_result(service, move), file=out, flush=True)
            should_run = move.target is not None or (must_run and not move.is_redundant)
            if _is_move_pending(service, move, nodes) or (service.state != "started" and should_run):
                status = 1
        if waiting:
            time.sleep(PAUSE_S)
    return status


def _is_move_pending(service: ServiceStatus, move: Move, nodes: Sequence[str]) -> bool:
    """Return True if the service has yet to leave the drained node, or to return to the undrained one."""
    names = [name.lower() for name in (move.source, move.target) if name]
    is_direct = any(node.lower() in (name, name.partition(".")[0]) for name in names for node in nodes)
    return is_direct and service.owner == move.source != move.target


def _describe_result(service: ServiceStatus, move: Move) -> str:
    if service.state == "started":
        deviation = "" if move.target in (None, service.owner) else f", not on {move.target} as planned"
        return f"{replace_unprintable(service.name)} runs on {service.owner}{deviation}"
    return replace_unprintable(f"{service.name} is {service.state}: {service.because}")


def _report_failure(args: Invocation, answer: Answer) -> int:
    args.print_error(describe_unexpected_response(answer))
    return 1
