"""standfast fence check --file: queries the fence devices of a cluster.conf from this machine, without a daemon."""

import asyncio
from collections.abc import Sequence
from pathlib import Path

from msgspec import json

from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option
from standfast.conf.checks.findings import Level
from standfast.conf.load import load
from standfast.conf.model import ClusterNode
from standfast.conf.syntax.parse import BYTES_MAX
from standfast.decoding import collapse_to_line
from standfast.node.fencing.standalone_devices import check_inactive_device, open_fence_devices
from standfast.wire.control.fencing import NodeFencePath, Proof
from standfast.wire.paths import PREFIX_VARIABLE

FAILED, UNUSABLE = 1, 2
_LINE_CHARS_MAX = 1000


@Command(
    "standfast fence check --file",
    Argument("<file>", "A cluster.conf, which need not be active"),
    Option("--node <node>", "Test only this node's devices", default=""),
    Option("--device <device>", "Test only this device", default=""),
    Option("--may-be-off", "Accept a device that reports its node as off"),
    JSON,
    description="Runs only the agents' metadata, status, monitor and list actions, so no node is switched.",
    exit_status="0 if no device failed, 1 if one did, 2 if the file is invalid or has no such device.",
)
def _test_devices(args: Invocation, *_: object) -> int:
    try:
        with Path(args.file).open("rb") as stream:
            loaded = load(args.file, stream.read(BYTES_MAX + 1))
    except OSError as error:
        args.print_error(
            f"{args.file}: {error.strerror}; specify a readable file, "
            "or test the running cluster with: standfast fence check [NODE]"
        )
        return UNUSABLE
    if loaded.cluster is None:
        for line, finding in zip(loaded.lines, loaded.findings, strict=True):
            if finding.level is not Level.WARNING:
                args.print_error(line)
        return UNUSABLE
    rows = asyncio.run(_check_selected_devices(args, loaded.cluster.nodes))
    if not rows:
        args.print_error(f"{args.file} has no fence device to test; check the file, --node and --device")
        return UNUSABLE
    if args.json:
        args.print_line(json.encode(rows).decode())
    return FAILED if any(row.path.proof is Proof.FAILED for row in rows) else 0


async def _check_selected_devices(args: Invocation, nodes: Sequence[ClusterNode]) -> list[NodeFencePath]:
    """Check the devices one at a time, since some allow only one session, and print each result as it arrives."""
    selected = [
        (node, method, step)
        for node in nodes
        if args.node.lower() in {"", node.name.lower()}
        for method in node.methods
        for step in dict.fromkeys(method.steps)
        if args.device in {"", step.device}
    ]
    rows = []
    async with open_fence_devices(args.environ.get(PREFIX_VARIABLE, "")) as devices:
        for node, method, step in selected:
            path = await check_inactive_device(devices, node, method, step, nodes, may_be_off=args.may_be_off)
            rows.append(NodeFencePath(node=node.name, path=path))
            if not args.json:
                line = f"{node.name}: {step.device}: {path.proof}{f': {path.text}' if path.text else ''}"
                args.print_line(collapse_to_line(line, _LINE_CHARS_MAX))
    return rows
