"""Checks and describes what a stop or reboot of the local node does to services."""

from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from standfast.alerting.problem_builder import format_names
from standfast.command_line.declaration import Invocation
from standfast.command_line.operation_plan import describe_effects, render_moves
from standfast.command_line.predicted_losses import check_own_departure
from standfast.errors import UnreachableError
from standfast.linux.control_client import send_daemon_request
from standfast.text import replace_unprintable
from standfast.wire.control.protocol import DrainNode, Moves, ServiceStatus, Status
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

FORECAST_S_MAX = 5.0


def list_local_services(status: Status) -> list[ServiceStatus]:
    """Return the services that the local node owns."""
    return [service for service in status.services or () if service.owner == _get_local_name(status)]


def check_local_departure(args: Invocation) -> None:
    """Raise StandfastError if the departure of this node would lose data, unless --force is given."""
    path = paths_under(args.environ.get(PREFIX_VARIABLE, "")).control_socket
    check_own_departure(
        partial(send_daemon_request, socket_path=path),
        force=args.force,
        warn=lambda text: args.print_error(f"warning: {text}"),
    )


def describe_departure(args: Invocation, status: Status) -> str:
    """Return what the departure of this node does to services; "" if nothing, or if the output must not change."""
    services = list_local_services(status)
    if not services or status.maintenance is not None or not args.is_for_terminal:
        return ""
    forecast = _forecast_standby(args, _get_local_name(status))
    moves = [
        move if move.target or move.is_redundant else replace(move, because="it will remain stopped")
        for move in forecast.moves
    ]
    # What would stay on a node in standby cannot stay on one that leaves.
    if (
        not moves
        or forecast.refusal
        or any(move.keeps_running and move.target == move.source for move in moves)
    ):
        warning = f"warning: {replace_unprintable(forecast.refusal)}\n" if forecast.refusal else ""
        return warning + replace_unprintable(
            f"This interrupts {format_names([service.name for service in services])}."
        )
    return f"{render_moves(moves, is_brief=args.is_brief)}This {describe_effects(moves)}."


def _get_local_name(status: Status) -> str:
    return next((node.name for node in status.nodes if node.local), "")


def _forecast_standby(args: Invocation, node: str) -> Moves:
    """Return the moves that a standby of the node would cause, or none if the daemon cannot predict them."""
    path = paths_under(args.environ.get(PREFIX_VARIABLE, "")).control_socket
    with suppress(UnreachableError):
        call = DrainNode(nodename=node, drained=True, plan=True)
        if isinstance(answer := send_daemon_request(call, socket_path=path, timeout_s=FORECAST_S_MAX), Moves):
            return answer
    return Moves(())
