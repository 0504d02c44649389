"""standfast replica mirror: turns two empty disks into a replicated clone with DRBD."""

import ipaddress
import re
from pathlib import PurePosixPath

from standfast.cli.cluster.operation import (
    OPERATION_OPTIONS,
    run_operation,
)
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.operations.cluster.drbd_mirror import MirrorDisks
from standfast.wire.steps.drbd_steps import (
    MIN_SIZES,
    NAME_PATTERN,
)

_FILE_SYSTEMS = tuple(filter(None, MIN_SIZES))


def _parse_name(text: str) -> str:
    if not re.match(NAME_PATTERN, text):
        raise ValueError('expected a letter and up to 39 letters, digits, "-" or "_", other than "all"')
    return text


def _parse_disk(text: str) -> tuple[str, str]:
    node, _, disk = text.partition("=")
    if not node or not disk.startswith("/") or not disk.isprintable():
        raise ValueError("expected NODE=DISK, such as node1=/dev/sdb")
    return node, disk


def _parse_mount_point(text: str) -> str:
    path = PurePosixPath(text)
    if not path.is_absolute() or not path.name or ".." in path.parts or not text.isprintable():
        raise ValueError("expected an absolute path other than /")
    return str(path)


def _parse_file_system(text: str) -> str:
    if text not in _FILE_SYSTEMS:
        raise ValueError(f"expected {' or '.join(_FILE_SYSTEMS)}")
    return text


def _parse_addresses(text: str) -> tuple[str, ...]:
    addresses = tuple(str(ipaddress.ip_address(part.strip())) for part in text.split(","))
    if len(set(addresses)) != 2 or len(addresses) != 2 or "%" in text:
        raise ValueError("expected two IP addresses, separated by a comma")
    return addresses


@Command(
    "standfast replica mirror",
    Argument("<name>", "The name of the new service and of its DRBD resource", convert=_parse_name),
    Argument("<node=disk>...", "Two nodes and their empty disks", key="disks", convert=_parse_disk),
    Option(
        "--mount <directory>",
        "Create a file system, and the service NAME-fs that mounts it on the primary",
        convert=_parse_mount_point,
    ),
    Option("--fstype <type>", "ext4 (default) or xfs", convert=_parse_file_system),
    Option(
        "--addresses <first,second>",
        "Replicate between these addresses (default: those of the nodes' names)",
        convert=_parse_addresses,
    ),
    *OPERATION_OPTIONS,
    description="Example: standfast replica mirror data node1=/dev/sdb node2=/dev/sdb --mount /srv/data",
)
def _mirror_disks(args: Invocation) -> int:
    if len(args.disks) != 2 or len({node.lower() for node, _ in args.disks}) != 2:
        raise UsageError("name two different nodes and their disks, such as node1=/dev/sdb node2=/dev/sdb")
    if args.fstype and not args.mount:
        raise UsageError("--fstype needs --mount")
    operation = MirrorDisks(
        name=args.name,
        disks=tuple(args.disks),
        mount_point=args.mount or "",
        fstype=(args.fstype or "ext4") if args.mount else "",
        addresses=args.addresses or ("", ""),
    )
    return run_operation(args, operation)
