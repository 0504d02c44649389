"""mkqdisk: creates and lists quorum disks."""

import sys
import time
from collections.abc import Sequence
from typing import TextIO

from standfast.cli.options import OptionError, read_options, render_usage
from standfast.errors import StandfastError
from standfast.linux import quorum_disk_device
from standfast.linux.block_device import DirectDisk
from standfast.linux.command_wrapper import run_cli_main
from standfast.operations.quorum_disk import InitializeQuorumDisk, find_quorum_disks
from standfast.release import release
from standfast.text import replace_unprintable
from standfast.wire.quorum_disk import HEADER_MAGIC, NODE_IDS

PROGRAM = "mkqdisk"
NOT_FOUND = 255
_TIME_MAX_S = 1 << 37  # ctime rejects some larger values


def main(argv: Sequence[str], answers: TextIO, out: TextIO, err: TextIO) -> int:
    """Run the command and return its exit status."""
    try:
        given, rest = read_options(PROGRAM, argv, "Ldf:c:l:h", ("help",))
    except OptionError as error:
        err.write(f"{error}\n")
        return 1
    options = dict(given)
    if options.keys() & {"-h", "--help"}:
        out.write(render_usage(PROGRAM))
        return 0
    if rest or not options.keys() - {"-d"}:
        err.write(render_usage(PROGRAM))
        return 1
    out.write(f"{PROGRAM} v{release()}\n\n")
    try:
        if options.keys() & {"-L", "-f"}:
            return _list_disks(options.get("-f", ""), out, err, shows_nodes="-d" in options)
        if not options.keys() >= {"-c", "-l"}:
            out.write("Both a device and a label are required\n")
            return 1
        _create_disk(options["-c"], options["-l"], answers, out)
    except (StandfastError, OSError) as error:
        out.flush()
        err.write(f"{PROGRAM}: {replace_unprintable(str(error))}\n")
        return 1
    return 0


def _create_disk(path: str, label: str, answers: TextIO, out: TextIO) -> None:
    operation = InitializeQuorumDisk(device=path, label=label)
    operation.plan()
    out.write(f"Writing new quorum disk label '{label}' to {path}.\n")
    out.write(f"WARNING: About to destroy all data on {path}; proceed [N/y] ? ")
    out.flush()
    if answers.read(1) != "y":
        out.write("Good thinking.\n")
        return
    operation.execute()
    out.writelines(f"Initializing status block for node {nodeid}...\n" for nodeid in NODE_IDS)


def _list_disks(label: str, out: TextIO, err: TextIO, *, shows_nodes: bool) -> int:
    scan = find_quorum_disks(label)
    for disk in scan.disks:
        fields = {
            "Magic:": f"{HEADER_MAGIC:08x}",
            "Label:": replace_unprintable(disk.header.label),
            "Created:": time.ctime(min(disk.header.created_s, _TIME_MAX_S)),
            "Host:": replace_unprintable(disk.header.host),
            "Kernel Sector Size:": disk.device.sector_size,
            "Recorded Sector Size:": disk.header.sector_size,
        }
        out.write(f"{disk.path}:\n")
        out.writelines(f"\t{name:<22}{value}\n" for name, value in fields.items() if value != 0)
        out.write("\n")
        if shows_nodes:
            _list_status_blocks(disk.path, out)
    if not scan.disks:
        out.flush()
        err.write(f"{PROGRAM}: no matching quorum disk{scan.describe_unreadable()}\n")
    return 0 if scan.disks else NOT_FOUND


def _list_status_blocks(path: str, out: TextIO) -> None:
    with DirectDisk(path) as disk:
        for nodeid, block in quorum_disk_device.read_blocks(disk).items():
            if block.claim:
                members = " ".join(map(str, sorted(block.members))) or "unknown"
                out.write(f"Status block for node {nodeid}\n\tState: {block.state_name}\n")
                out.write(f"\tMembers: {members}\n\tHeartbeat: {block.heartbeat}\n")


def run() -> int:
    """Run mkqdisk as a program."""
    return run_cli_main(PROGRAM, lambda out, err: main(sys.argv[1:], sys.stdin, out, err))
