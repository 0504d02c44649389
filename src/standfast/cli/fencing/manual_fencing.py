"""standfast fence node, unfence and confirm: the functions of fence_node and fence_ack_manual."""

from msgspec import json

from standfast.cli.fencing.fence_text import summarize_agent_runs
from standfast.cli.fencing.standfast_fence import PROGRAM, FenceRefusedError, fetch_node_fencing
from standfast.cli.rhcs import fence_ack_manual, fence_node
from standfast.cli.services.operation_runner import CHANGE_NOTHING
from standfast.command_line.declaration import JSON, YES, Argument, Command, Invocation, UsageError
from standfast.operations.daemon_client import DaemonRequestSender, describe_unexpected_response
from standfast.wire.control.fencing import Fenced, FenceNode
from standfast.wire.control.protocol import Acknowledged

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
    if not args.json:
        args.print_note(f"fencing {name}, and waiting for it to go down")
    if args.is_brief:
        return _run_devices(args, ask, FenceNode(nodename=name, verify=True))
    return fence_node.main([*options, "-v", "--", name], ask, args.out, args.err, verify=True)


@Command(
    f"{PROGRAM} unfence",
    Argument("[<node>]", "By default, this node"),
    CHANGE_NOTHING,
    JSON,
    description="Runs the node's unfence devices, such as fence_scsi. A node does this itself when it starts.",
    exit_status="0 if the node was unfenced, 2 if it has no unfence device, otherwise 1.",
)
def _unfence_node(args: Invocation, ask: DaemonRequestSender) -> int:
    name = None if args.node is None else fetch_node_fencing(ask, args.node).name
    answer = ask(FenceNode(nodename=name, unfence=True, ask_only=True))
    if not isinstance(answer, Acknowledged | Fenced):
        raise FenceRefusedError(describe_unexpected_response(answer))
    if isinstance(answer, Fenced):
        if args.json:
            args.print_line(json.encode(answer).decode())
        args.print_error(
            f"{answer.nodename} has no unfence device; see its devices with: {PROGRAM} device list"
        )
        return fence_node.STATUSES[answer.result]
    if args.dry_run:
        text = f"{name or 'this node'} would be unfenced"
        args.print_line(json.encode({"changed": True, "nodename": name}).decode() if args.json else text)
        return 0
    if args.is_brief:
        return _run_devices(args, ask, FenceNode(nodename=name, unfence=True))
    options = ["--json"] if args.json else []
    return fence_node.main([*options, "-U", "-v", "--", *filter(None, [name])], ask, args.out, args.err)


@Command(
    f"{PROGRAM} confirm",
    *_PARAMETERS,
    description="Its services then start elsewhere. If the node is still running, this can corrupt shared data.",
)
def _confirm_fencing(args: Invocation, ask: DaemonRequestSender) -> int:
    options = _build_output_options(args) + (["-O"] if args.yes else [])
    program = args.command_name if args.is_brief else fence_ack_manual.PROGRAM
    return fence_ack_manual.main(
        [*options, "--", args.node], ask, args.out, args.err, args.stdin, program=program
    )


def _run_devices(args: Invocation, ask: DaemonRequestSender, call: FenceNode) -> int:
    """Fence or unfence a node, describe the result for a person, and return the exit status of fence_node."""
    answer, verb = ask(call), "unfence" if call.unfence else "fence"
    if not isinstance(answer, Fenced):
        raise FenceRefusedError(describe_unexpected_response(answer))
    outcomes = {
        "success": f"was {verb}d",
        "failed": f"could not be {verb}d; test its devices with: {PROGRAM} check {answer.nodename}",
        "undefined": f"has no {verb} device; add one with: {PROGRAM} device add",
    }
    args.print_line(
        "\n  ".join((f"{answer.nodename} {outcomes[answer.result]}", *summarize_agent_runs(answer)))
    )
    return fence_node.STATUSES[answer.result]


def _build_output_options(args: Invocation) -> list[str]:
    if args.json and not args.yes:
        raise UsageError("--json requires --yes")
    return ["--json"] if args.json else []
