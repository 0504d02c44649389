"""standfast service confirm-stopped: an operator declares that a service whose stop failed no longer runs."""

from msgspec import json

from standfast.cli.service_state import qualify_service_name
from standfast.cli.services.operation_runner import run_operation
from standfast.command_line.declaration import JSON, YES, Argument, Command, Invocation, Option
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.operations.services.stop_confirmation import ConfirmStopped, FailedStop
from standfast.text import replace_unprintable


@Command(
    "standfast service confirm-stopped",
    Argument("<service>", "A service, also a deleted one, a whole clone, or a copy such as copy:web@node1"),
    Option("-m, --node <node>", "Only on this node; by default on every node that may still run it"),
    Option("-n, --dry-run", "Show what would be confirmed, and change nothing"),
    YES,
    JSON,
    description="Use it after a failed stop, once you have verified that no resource of the service is active on the "
    "node. No agent is called and no node is fenced. The service then continues as after a successful stop, and may "
    "start elsewhere at once. If it is in fact still running, it runs twice and can corrupt its data.",
    exit_status="0 on success, also if there is no failed stop; otherwise 1.",
)
def _confirm_stopped(args: Invocation) -> int:
    return run_operation(
        args,
        ConfirmStopped(service=ServiceName(qualify_service_name(args.service)), node=args.node),
        show_plan=lambda args, stops: _show_stops(args, stops) if args.dry_run else 0,
        confirm=_require_consent,
        show_result=lambda args, stops, _: _show_stops(args, stops),
    )


def _show_stops(args: Invocation, stops: tuple[FailedStop, ...]) -> int:
    if args.json:
        args.print_line(json.encode({"changed": bool(stops), "stopped": stops}).decode())
        return 0
    verb = "would count" if args.dry_run else "counts"
    lines = [f"{stop.service} {verb} as stopped on {stop.node}" for stop in stops]
    for line in lines or [f"{qualify_service_name(args.service)} has no failed stop to confirm"]:
        args.print_message(replace_unprintable(line))
    return 0


def _require_consent(args: Invocation, stops: tuple[FailedStop, ...]) -> None:
    if not stops:
        return
    places = replace_unprintable(", ".join(f"{stop.service} on {stop.node}" for stop in stops))
    can_ask = not args.json and args.stdin is not None and args.stdin.isatty()
    question = (
        f"A service that is still active would run twice. Have you verified that nothing is left of {places}?"
    )
    if not (args.yes or (can_ask and args.confirm(question))):
        text = f"nothing was changed; verify that nothing is left of {places}, then repeat the command with --yes"
        raise StandfastError(text, code="not-confirmed")
