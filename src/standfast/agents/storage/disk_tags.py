"""Finds all disks that have a label or UUID. A snapshot or a clone has those of its origin.

Source: blkid(8), lsblk(8); kernel, Documentation/ABI/stable/sysfs-block.
"""

import os
import re
from contextlib import suppress
from pathlib import Path

from standfast.agents.contract import OperationError
from standfast.agents.programs import RUN_S_MAX, run_checked, run_program
from standfast.linux.block_device import DiskError, inspect_device, read_attribute

TAGS = ("LABEL=", "UUID=", "PARTUUID=", "PARTLABEL=")
SCAN_S_MAX = 5.0  # after this time, udev's database replaces a scan that some disk delays

_UDEV_LINK = re.compile(r"/dev/disk/by-((?:part)?(?:label|uuid))/([^/]+)")
# The kernel names and device-mapper UUIDs of devices that replace those below them.
_AGGREGATES = ("md", "drbd", "bcache", "mpath-", "LVM-", "CRYPT-")


def parse_tag(device: str) -> str:
    """Return the tag, such as `LABEL=data`, by which a device is named directly or through udev; otherwise ""."""
    if link := _UDEV_LINK.fullmatch(device):
        return f"{link[1].upper()}={_decode_hex_escapes(link[2])}"
    return device if device.startswith(TAGS) else ""


def has_tag(path: str, tag: str) -> bool:
    """Return whether a device has a tag. No other device is read."""
    return bool(_run_blkid("-o", "device", "-t", tag, path))


def list_tagged_disks(tag: str) -> list[str]:
    """Return one path for each separate disk with a tag. The paths and members of one device count once."""
    paths = sorted(_scan_devices(tag))
    if len(paths) < 2:
        return paths
    distinct: dict[str, str] = {}
    for path in paths:
        with suppress(DiskError):  # it has just been removed
            device = inspect_device(path)
            directory = Path("/sys/dev/block", device.number)
            if not is_part_of_aggregate(directory):
                distinct.setdefault(device.identity or _identify_loop_file(directory) or device.number, path)
    paths = list(distinct.values())
    return paths[:1] if len(paths) > 1 and _are_members_of_one_file_system(paths) else paths


def is_part_of_aggregate(directory: Path) -> bool:
    """Return whether a device, given by its directory in sysfs, is used only through multipath, RAID or the like."""
    return any(
        (read_attribute(holder / "dm/uuid") or holder.name).startswith(_AGGREGATES)
        for holder in (*directory.glob("holders/*"), *directory.glob("../holders/*"))
    )


def _scan_devices(tag: str) -> list[str]:
    """Read every device, because udev does not know a file system that another node has created."""
    has_udev = Path("/run/udev/control").exists()
    try:
        return _run_blkid("-o", "device", "-t", tag, limit_s=SCAN_S_MAX if has_udev else RUN_S_MAX)
    except OperationError:
        if not has_udev:
            raise
    name, _, value = tag.partition("=")
    listing = run_checked(("lsblk", "-rpno", f"NAME,{name}"), package="util-linux")
    rows = {line.partition(" ") for line in listing.splitlines()}
    return [path for path, _, found in rows if found and _decode_hex_escapes(found) == value.strip("\"'")]


def _identify_loop_file(directory: Path) -> str:
    return " ".join(read_attribute(directory / "loop" / name) for name in ("offset", "backing_file")).strip()


def _are_members_of_one_file_system(paths: list[str]) -> bool:
    """Return whether the devices share a UUID and each has its own UUID_SUB, as the disks of a btrfs do."""
    shared, own = (set(_run_blkid("-o", "value", "-s", name, *paths)) for name in ("UUID", "UUID_SUB"))
    return len(shared) == 1 and len(own) == len(paths)


def _run_blkid(*arguments: str, limit_s: float = RUN_S_MAX) -> list[str]:
    words = ("blkid", "-c", os.devnull, *arguments)
    return run_program(words, package="util-linux", limit_s=limit_s, leave_behind=True).stdout.splitlines()


def _decode_hex_escapes(text: str) -> str:
    return os.fsdecode(
        re.sub(rb"\\x([0-9a-f]{2})", lambda match: bytes([int(match[1], 16)]), os.fsencode(text))
    )
