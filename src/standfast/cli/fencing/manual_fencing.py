"""standfast fence node and fence confirm: the functions of fence_node and fence_ack_manual."""

from standfast.cli.fencing import fence_ack_manual, fence_node
from standfast.cli.fencing.standfast_fence import PROGRAM, fetch_node_fencing
from standfast.command_line.declaration import JSON, YES, Argument, Command, Invocation, UsageError
from standfast.operations.daemon_client import DaemonRequestSender

_PARAMETERS = (Argument("<node>"), YES, JSON)


@Command(
    f"{PROGRAM} node",
    *_PARAMETERS,
    description="Its services are killed and fail over.",
    exit_status="0 if the node was fenced, 2 if it has no fence device, otherwise 1.",
)
def _fence_node(args: Invocation, ask: DaemonRequestSender) -> int:
    options = _build_output_options(args)
    name = fetch_node_fencing(ask, args.node).name
    if not args.confirm(f"This fences {name} without stopping its services first. Continue?"):
        args.print_error("nothing was done; to fence without confirmation, add --yes")
        return 1
    return fence_node.main([*options, "-v", "--", name], ask, args.out, args.err)


@Command(
    f"{PROGRAM} confirm",
    *_PARAMETERS,
    description="Its services then start elsewhere. If the node is still running, this can corrupt shared data.",
)
def _confirm_fencing(args: Invocation, ask: DaemonRequestSender) -> int:
    options = _build_output_options(args) + (["-O"] if args.yes else [])
    return fence_ack_manual.main([*options, "--", args.node], ask, args.out, args.err, args.stdin)


def _build_output_options(args: Invocation) -> list[str]:
    if args.json and not args.yes:
        raise UsageError("--json requires --yes")
    return ["--json"] if args.json else []
