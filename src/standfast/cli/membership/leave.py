"""standfast leave: stops this node's services, leaves the cluster and stops the daemon."""

from msgspec import json

from standfast.cli.services.operation_runner import FORCE, NEVER_ASKS
from standfast.command_line.declaration import JSON, Command, Invocation
from standfast.command_line.predicted_losses import check_own_departure
from standfast.linux.command_wrapper import INTERRUPTED
from standfast.operations.daemon_client import (
    DaemonRequestSender,
    describe_unexpected_response,
    extract_status,
    make_daemon_client,
)
from standfast.wire.control.protocol import Acknowledged, GetStatus, LeaveCluster
from standfast.wire.control.quorum_loss import describe_quorum_loss


@Command(
    "standfast leave",
    JSON,
    NEVER_ASKS,
    FORCE,
    description="On a terminal, it warns if the other nodes would lose quorum.",
    extra_argument_hint="run this command on the node that is to leave",
    getopt=True,
)
def main(args: Invocation, ask: DaemonRequestSender | None = None) -> int:
    """Leave the cluster and wait until the node has left."""
    ask = ask or make_daemon_client(args.environ)
    if args.is_interactive and not args.json:
        warning = describe_quorum_loss(extract_status(ask(GetStatus())))
        if warning:
            args.print_message(warning)
    check_own_departure(ask, force=args.force, warn=lambda text: args.print_error(f"warning: {text}"))
    try:
        answer = ask(LeaveCluster(), progress=lambda text: print(text, file=args.err, flush=True))
    except KeyboardInterrupt:
        args.print_error("the node is still leaving; watch it with: standfast status")
        return INTERRUPTED
    if args.json:
        args.out.write(json.encode(answer).decode() + "\n")
    if isinstance(answer, Acknowledged):
        if not args.json:
            args.out.write(f"{answer.text or 'left the cluster'}\n")
        return 0
    args.print_error(describe_unexpected_response(answer))
    return 1
