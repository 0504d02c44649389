"""Resolves the names of shared disks and finds their users on this node.

Another node mounts a disk as soon as this one releases it. The check therefore covers all mount namespaces and lazily
unmounted file systems, not only the resource's own mount point.

Source: open(2), O_EXCL on a block device; proc_pid_mountinfo(5), namespaces(7); kernel, Documentation/ABI (sysfs).
"""

import os
import stat
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from msgspec import Struct

from standfast.agents.contract import Exit, OperationError
from standfast.agents.program_stop import ProcessStopper
from standfast.agents.programs import run_program
from standfast.agents.storage.disk_tags import TAGS, has_tag, list_tagged_disks, parse_tag
from standfast.agents.storage.occupants import find_processes_using_device
from standfast.linux.block_device import format_device_number, is_in_use
from standfast.linux.mount_table import Mount, list_mounts, parse_mounts
from standfast.linux.process_table import ProcessToStop, describe_processes, read_process_name

RELEASE_S = 5.0  # how long others, such as a container that is ending, may still have a disk in use
_FIRST_PIDS = 0xEFFF_FFFC  # inode of the initial PID namespace: include/linux/proc_ns.h


class Disk(Struct, frozen=True):
    """A block device. `number` is `major:minor`, by which the kernel knows it also when its name is gone."""

    path: str
    number: str


class DiskHolder(Struct, frozen=True):
    """A description of what holds a disk. `users` have files open on it although it is unmounted.

    `may_end` means that the use may be transient, as with an exiting container.
    """

    text: str
    users: tuple[ProcessToStop, ...] = ()
    may_end: bool = True


def find_disk(text: str, mounted: Mount | None = None) -> Disk:
    """Return the disk that is named by path, `LABEL=` or `UUID=`. Raises OperationError if none or several match.

    `mounted` is the mount on the resource's mount point. Its disk is returned if it matches, so that a snapshot
    which appears later does not affect a running resource.
    """
    first, *others = list_matching_disks(text, mounted)
    if others:
        raise OperationError(
            Exit.GENERIC,
            f"{text} matches several devices on {os.uname().nodename}: "
            f"{', '.join(disk.path for disk in (first, *others))}; disconnect the copy, or set device to the "
            "disk's path in /dev/disk/by-id with: standfast resource set",
        )
    return first


def list_matching_disks(text: str, mounted: Mount | None) -> list[Disk]:
    """Return the disks among which `find_disk` must choose. Raises OperationError if there is none."""
    if not (tag := parse_tag(text)):
        return [_find_first_disk(text)]
    if mounted is not None:
        if (disk := find_disk_if_present(text)) and is_mount_of_disk(mounted, disk):
            return [disk]
        if (disk := find_mounted_disk(mounted)) and has_tag(disk.path, tag):
            return [disk]
    return [_find_first_disk(path) for path in list_tagged_disks(tag) or (text,)]


def is_mounted_read_only(disk: Disk) -> bool:
    """Return whether a disk is mounted, and its file system cannot be written through any mount."""
    return any(is_mount_of_disk(mount, disk) and "rw" not in mount.options for mount in list_mounts())


def _find_first_disk(text: str) -> Disk:
    """Return the disk that mount(8) would use. Raises OperationError if there is none."""
    if text.startswith(TAGS):
        found = run_program(("findfs", text), package="util-linux")
        if found.returncode != 0:
            raise OperationError(Exit.NOT_INSTALLED, f"no device of this node has {text}; see: blkid")
        text = found.stdout.strip()
    if not text.startswith("/"):
        raise OperationError(
            Exit.ARGUMENT, f'device "{text}" is not a device; write its path, or LABEL=... or UUID=...'
        )
    try:
        status = Path(text).stat()
    except OSError:
        raise OperationError(
            Exit.NOT_INSTALLED, f"device {text} does not exist on this node; is its disk connected?"
        ) from None
    if not stat.S_ISBLK(status.st_mode):
        raise OperationError(Exit.ARGUMENT, f"{text} is not a block device")
    return Disk(os.path.realpath(text), format_device_number(status.st_rdev))


def find_disk_if_present(text: str) -> Disk | None:
    """Return any disk with this path, label or UUID, or None if this node has none."""
    try:
        return _find_first_disk(text)
    except OperationError:
        return None


def find_mounted_disk(found: Mount) -> Disk | None:
    """Return the disk whose file system is mounted, or None if that has none."""
    if not found.source.startswith("/dev/"):
        return None
    return find_disk_if_present(found.source) or Disk(found.source, found.device)


def record_disk(note: Path, disk: Disk) -> None:
    """Record the disk before mounting it, because its name may vanish or be reused before the unmount."""
    try:
        note.parent.mkdir(parents=True, exist_ok=True)
        note.write_text(f"{disk.number} {disk.path}\n")
    except OSError as error:
        raise OperationError(Exit.GENERIC, f"{note} cannot be written: {error.strerror}") from None


def read_recorded_disk(note: Path) -> Disk | None:
    """Return the recorded disk, or None."""
    try:
        number, _, path = note.read_text().strip().partition(" ")
    except OSError:
        return None
    return Disk(path, number) if path else None


def clear_recorded_disk(note: Path) -> None:
    """Delete the record of the resource's mounted disk."""
    with suppress(OSError):
        note.unlink(missing_ok=True)


def is_mount_of_disk(found: Mount, disk: Disk) -> bool:
    """Return whether a mount shows what is on this disk, by whatever name."""
    if found.kind != "btrfs":
        return found.device == disk.number
    # btrfs has a virtual device number, may span several disks, and reports only one of them.
    try:
        return format_device_number(Path(found.source).stat().st_rdev) in _list_btrfs_members(disk)
    except OSError:
        return found.source == disk.path


def wait_until_disk_unused(
    env: Mapping[str, str], disk: Disk, out: TextIO, *, force: bool = False, wait_s: float = RELEASE_S
) -> None:
    """Wait until nothing on this node uses a disk. Raises OperationError naming the holder.

    With `force`, processes that still have files open after the unmount are terminated.
    """
    ending = ProcessStopper(env, out, wait_s=wait_s, because=f"{disk.path} must be released")
    while (use := find_disk_holder(disk)) is not None:
        if force and use.users:
            ending.signal_and_wait(lambda: _find_unmounted_disk_users(disk))
        elif not use.may_end or not ending.wait_briefly(use.users):
            raise OperationError(Exit.GENERIC, use.text)


def _find_unmounted_disk_users(disk: Disk) -> tuple[ProcessToStop, ...]:
    """Return the processes that have files open on an unmounted disk."""
    use = find_disk_holder(disk)
    return () if use is None else use.users


def find_disk_holder(disk: Disk) -> DiskHolder | None:
    """Return how a disk is in use on this node, or None if it is free."""
    for pid, table in iter_mount_namespaces():
        for found in table:
            if is_mount_of_disk(found, disk):
                return DiskHolder(_describe_remaining_mount(disk, found.point, pid), may_end=pid != 0)
    if not _is_held_exclusively(disk):
        return None
    users = find_processes_using_device(disk.number)
    where = f"{disk.path} is still in use on {os.uname().nodename}"
    if users:
        return DiskHolder(f"{where} by {describe_processes(users)}, though it is unmounted; stop them", users)
    return DiskHolder(f"{where} by an unknown holder; see there: lsblk {disk.path}, and: dmesg")


def iter_mount_namespaces() -> Iterator[tuple[int, tuple[Mount, ...]]]:
    """Yield the mounts of each mount namespace with one of its PIDs, starting with this process's own as PID 0."""
    yield 0, list_mounts()
    known = {os.stat("/proc/self/ns/mnt").st_ino}  # noqa: PTH116
    for pid in sorted(int(entry.name) for entry in os.scandir("/proc") if entry.name.isdigit()):
        with suppress(OSError):  # the process has ended meanwhile
            view = os.stat(f"/proc/{pid}/ns/mnt").st_ino  # noqa: PTH116
            if view not in known:
                text = Path(f"/proc/{pid}/mountinfo").read_text(errors="surrogateescape")
                known.add(view)
                yield pid, parse_mounts(text)


def _describe_remaining_mount(disk: Disk, point: str, pid: int) -> str:
    """Describe where a disk is mounted, including the node name, since the message may be read on any node."""
    where = f"{disk.path} is still mounted on {point} of {os.uname().nodename}"
    if not pid:
        return f"{where}; unmount it there with: umount {point}"
    return (
        f"{where}, in the mount namespace of {read_process_name(pid)} (process {pid}), possibly a "
        f"container; stop that process, or unmount it with: nsenter -m -t {pid} umount {point}"
    )


def _is_held_exclusively(disk: Disk) -> bool:
    """Return whether the kernel holds a disk exclusively, other than for RAID, LVM and the like.

    Always False in a container, where another node on the same kernel may legitimately hold it.
    """
    if os.stat("/proc/self/ns/pid").st_ino != _FIRST_PIDS:  # noqa: PTH116
        return False
    with suppress(OSError):
        if any(Path(f"/sys/dev/block/{disk.number}/holders").iterdir()):
            return False
    return is_in_use(disk.path)


def _list_btrfs_members(disk: Disk) -> set[str]:
    """Return the numbers of all disks that hold one btrfs together with this one."""
    for directory in Path("/sys/fs/btrfs").glob("*/devices"):
        with suppress(OSError):
            numbers = {(member / "dev").read_text().strip() for member in directory.iterdir()}
            if disk.number in numbers:
                return numbers
    return {disk.number}
