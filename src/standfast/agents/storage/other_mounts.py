"""Removes the further mounts of a disk for force_unmount: bind mounts, and the copies that containers inherit.

No unmount is lazy, because that would hide a file system that is still being written.

Source: mount_namespaces(7), setns(2), umount(2), proc_pid_fdinfo(5).
"""

import os
import select
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TextIO

from standfast.agents.contract import report_removed_by_stop
from standfast.agents.program_stop import ProcessStopper
from standfast.agents.storage.disks import Disk, is_mount_of_disk, iter_mount_namespaces
from standfast.agents.storage.hung_disk import READ_INTERVAL_S, watch_disk
from standfast.agents.storage.mounts import find_mount_at
from standfast.agents.storage.occupants import find_processes_using_device
from standfast.agents.storage.unmounting import unmount
from standfast.linux.kernel_calls import call_libc, open_pidfd
from standfast.linux.mount_table import Mount, list_mounts
from standfast.linux.process_table import read_process_name
from standfast.this_machine.own_configuration import list_boot_mounts
from standfast.wire.paths import PREFIX_VARIABLE

_UMOUNT_NOFOLLOW = 8


def unmount_everywhere(env: Mapping[str, str], disk: Disk, out: TextIO) -> None:
    """Unmount a disk in all mount namespaces, and terminate the processes that prevent it.

    Does nothing if the machine itself mounts the disk. The caller must verify that the disk is free afterwards.
    """
    points = [mount.point for mount in list_mounts() if is_mount_of_disk(mount, disk)]
    if points and list_boot_mounts(env.get(PREFIX_VARIABLE, "")).keys() & points:
        return
    for point in reversed(points):
        if (topmost := find_mount_at(point)) is not None and is_mount_of_disk(topmost, disk):
            unmount(env, point, out, force=True, watch=watch_disk(env, out, disk.path).check)
    stopper = ProcessStopper(env, out, because=f"{disk.path} must be released")
    while not _unmount_in_other_namespaces(env, disk, out):
        if find_processes_using_device(disk.number):
            stopper.signal_and_wait(lambda: find_processes_using_device(disk.number))
        elif not stopper.wait_briefly(()):
            return


def _unmount_in_other_namespaces(env: Mapping[str, str], disk: Disk, out: TextIO) -> bool:
    """Try once to remove each mount of a disk, nested mounts first. Return whether all attempts succeeded."""
    is_complete = True
    for pid, table in iter_mount_namespaces():
        parents = tuple(f"{mount.point}/" for mount in table if pid and is_mount_of_disk(mount, disk))
        affected = [mount for mount in table if f"{mount.point}/".startswith(parents)]
        for mount in reversed(sorted(affected, key=lambda mount: mount.point)):  # noqa: C413 - the topmost first
            if _unmount_in_namespace(pid, mount, watch_disk(env, out, disk.path).check):
                owner = f"{read_process_name(pid)} (process {pid})"
                report_removed_by_stop(env, out, f"{mount.point} unmounted in the mount namespace of {owner}")
            else:
                is_complete = False
    return is_complete


def _unmount_in_namespace(pid: int, mount: Mount, watch: Callable[[], None]) -> bool:
    """Remove one mount of another process. nsenter would run the container's own umount, if it has one, as root."""
    if mount.point == "/":  # the kernel would make the file system read-only instead
        return False
    if (child := os.fork()) == 0:
        try:
            os.closerange(0, 3)  # a blocked child must not keep the agent's output open
            target = os.open(f"/proc/{pid}/root{mount.point}", os.O_PATH)
            is_visible = f"mnt_id:\t{mount.id}\n" in Path(f"/proc/self/fdinfo/{target}").read_text()
            os.close(target)
            if is_visible:
                root = os.open(f"/proc/{pid}/root", os.O_PATH)
                call_libc("setns", os.open(f"/proc/{pid}/ns/mnt", os.O_RDONLY), 0)
                os.fchdir(root)
                call_libc("umount2", f".{mount.point}", _UMOUNT_NOFOLLOW)
                os._exit(0)
        finally:
            os._exit(1)
    with os.fdopen(open_pidfd(child), "rb", buffering=0) as ended:
        poll = select.poll()
        poll.register(ended, select.POLLIN)
        while not poll.poll(READ_INTERVAL_S * 1000):  # the last unmount writes to the disk, which may hang
            watch()
    return os.waitpid(child, 0)[1] == 0
