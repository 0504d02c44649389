"""The fs resource: a file system on a device that several nodes reach, mounted on one of them at a time."""

import math
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TextIO

from standfast.agents.contract import (
    Exit,
    OperationError,
    build_agent_entry_point,
    fail_precautionary_stop,
    get_check_depth,
    is_parameter_true,
    is_precautionary_stop,
    locate_resource_run_file,
    log_line,
    parameter,
    require_absolute_path,
    require_parameter,
    run,
    time_left_s,
)
from standfast.agents.nfs_common import drop_nfs_locks_and_caches
from standfast.agents.programs import run_program, summarize_failure
from standfast.agents.storage import disks, mounts
from standfast.agents.storage.hung_disk import check_disk_answers, watch_disk
from standfast.agents.storage.other_mounts import unmount_everywhere
from standfast.agents.storage.selffence import self_fence_or_fail
from standfast.agents.storage.unmounting import (
    mark_boot_mount_managed,
    refuse_unmounting_boot_mount,
    should_force_unmount,
    unmount,
)
from standfast.linux.mount_table import Mount
from standfast.linux.waiting import pause
from standfast.wire.agent_calls import SPARED_VARIABLE

CHECKED_KINDS = frozenset(("ext2", "vfat"))  # without a journal: checked before each mount
MOUNT_TRIES = 3
RETRY_S = 3.0  # between two tries to mount: a device may only just appear
FSCK_CORRECTED = 1  # the highest exit status of fsck that leaves a sound file system: fsck(8)


def _start(env: Mapping[str, str], out: TextIO) -> None:
    point, kind = require_absolute_path(env, "mountpoint", "/srv/data"), parameter(env, "fstype")
    if kind == "tmpfs":
        device = "tmpfs"
        mounts.create_mount_point(point)
        if mounts.find_mount_at(point) is not None:
            return
    else:
        disk = disks.find_disk(require_parameter(env, "device", "/dev/sdb1"), mounts.find_mount_at(point))
        device = disk.path
        mounts.create_mount_point(point)
        if _is_mounted_already(point, disk):
            return
        disks.wait_until_disk_unused(env, disk, out)
        _run_fsck(env, device, kind, out)
        disks.record_disk(_locate_disk_record(env), disk)
    options = parameter(env, "options")
    words = (*(("-t", kind) if kind else ()), *(("-o", options) if options else ()), "--", device, point)
    for attempt in range(1, MOUNT_TRIES + 1):
        try:
            mounts.mount(env, words)
            break
        except OperationError as failure:
            if attempt == MOUNT_TRIES or failure.status is not Exit.GENERIC:
                raise
            log_line(out, f"{failure}; trying again in {RETRY_S:g} s")
            pause(RETRY_S)
    log_line(out, f"{device} mounted on {point}")
    # Differs from rgmanager: no quotacheck, because today's file systems keep count themselves.


def _is_mounted_already(point: str, disk: disks.Disk) -> bool:
    """Return whether the disk is mounted on `point`. Raises OperationError if something else is."""
    there = mounts.find_mount_at(point)
    if there is None or disks.is_mount_of_disk(there, disk):
        return there is not None
    raise mounts.build_occupied_error(there, point)


def _run_fsck(env: Mapping[str, str], device: str, kind: str, out: TextIO) -> None:
    """Run an automatic fsck repair if the file system has no journal or force_fsck is set."""
    forced = is_parameter_true(env, "force_fsck")
    if not (forced or kind in CHECKED_KINDS):
        # Differs from rgmanager: without fstype no check is forced, because the kernel replays a journal when it mounts.
        return
    force = ("-f",) if forced and kind.startswith("ext") else ()
    words = ("fsck", *(("-t", kind) if kind else ()), "-T", "-p", *force)
    ended = run_program((*words, device), package="e2fsprogs", limit_s=time_left_s(env))
    if ended.returncode > FSCK_CORRECTED or ended.returncode < 0:
        raise OperationError(
            Exit.GENERIC,
            f"{device} needs manual repair with: fsck {device}; fsck reported: {summarize_failure(ended)}",
        )
    log_line(out, f"{device} checked: {summarize_failure(ended)}")


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    """Unmount the disk and verify that this node has released it.

    A stop also runs before the first start and after a refused one, so foreign mounts are left alone.
    """
    point = require_absolute_path(env, "mountpoint", "/srv/data")
    there = mounts.find_mount_at(point)
    if parameter(env, "fstype") == "tmpfs":
        if there is not None and there.kind == "tmpfs":
            refuse_unmounting_boot_mount(env, there)
            _release_nfs_and_unmount(env, point, out, force=should_force_unmount(env, point))
        return
    noted = disks.read_recorded_disk(_locate_disk_record(env))
    disk = noted or _find_unrecorded_disk(env, there)
    if disk is None and there is not None:
        disk = disks.find_mounted_disk(there)
        if disk is not None and is_precautionary_stop(env):
            fail_precautionary_stop(
                f"{there.source}, which may not be the configured device, is mounted at {point}"
            )
    if disk is None:
        return
    is_there = there is not None and disks.is_mount_of_disk(there, disk)
    if there is not None and not is_there:
        log_line(out, f"{there.source} on {point} is left alone: it does not belong to this resource")
    elif there is not None and noted is None:
        refuse_unmounting_boot_mount(env, there)
    force = should_force_unmount(env, point, has_mounted=noted is not None)
    try:
        if is_there:
            _release_nfs_and_unmount(
                env, point, out, force=force, watch=watch_disk(env, out, disk.path).check
            )
        was_here = is_there or noted is not None
        if force and was_here:
            unmount_everywhere(env, disk, out)
        wait_s = math.inf if was_here and (force or not env.get(SPARED_VARIABLE)) else disks.RELEASE_S
        disks.wait_until_disk_unused(env, disk, out, force=force and was_here, wait_s=wait_s)
    except OperationError as failure:
        stays = OperationError(Exit.STILL_HERE, str(failure))
        if is_there or noted is not None:
            raise self_fence_or_fail(env, out, stays) from None
        raise stays from None  # never started here, so a reset would not help
    disks.clear_recorded_disk(_locate_disk_record(env))
    if there is None or is_there:
        mark_boot_mount_managed(env, point)


def _find_unrecorded_disk(env: Mapping[str, str], there: Mount | None) -> disks.Disk | None:
    """Return the disk that a stop must find unused, although the agent has not mounted it.

    Any of several matching disks may be the shared one. Only a read-only mount, as for a backup, cannot damage it.
    """
    try:
        found = disks.list_matching_disks(parameter(env, "device"), there)
    except OperationError:
        return disks.find_disk_if_present(parameter(env, "device"))
    if len(found) == 1:
        return found[0]
    writable = (disk for disk in found if not disks.is_mounted_read_only(disk))
    return max(writable, key=lambda disk: disks.find_disk_holder(disk) is not None, default=None)


def _release_nfs_and_unmount(
    env: Mapping[str, str], point: str, out: TextIO, *, force: bool, watch: Callable[[], None] | None = None
) -> None:
    if is_parameter_true(env, "nfsrestart") or is_parameter_true(env, "nfslock"):
        drop_nfs_locks_and_caches(point)
    unmount(env, point, out, force=force, watch=watch)


def _locate_disk_record(env: Mapping[str, str]) -> Path:
    return locate_resource_run_file(env, "disks")


def _status(env: Mapping[str, str], out: TextIO) -> None:
    point = require_absolute_path(env, "mountpoint", "/srv/data")
    there = mounts.find_mount_at(point)
    if there is None:
        raise OperationError(Exit.NOT_RUNNING, f"nothing is mounted on {point}")
    is_quick = is_parameter_true(env, "quick_status")
    if not is_quick and get_check_depth(env) >= mounts.LIST_DEPTH:
        disk = disks.read_recorded_disk(_locate_disk_record(env)) or disks.find_mounted_disk(there)
        if disk is not None:
            check_disk_answers(env, disk.path, disk.number)
    if parameter(env, "fstype") != "tmpfs" and not disks.is_mount_of_disk(
        there, disks.find_disk(require_parameter(env, "device", "/dev/sdb1"), there)
    ):
        raise OperationError(Exit.NOT_RUNNING, f"{there.source} is mounted on {point}, not this device")
    if is_quick:
        return
    if "ro" in there.options and "ro" not in parameter(env, "options").split(","):
        raise OperationError(
            Exit.GENERIC,
            f"{point} became read-only after an error; see the kernel log: dmesg",
        )
    mounts.check_mount_health(env, out, point)


def _validate(env: Mapping[str, str], _out: TextIO) -> None:
    require_absolute_path(env, "mountpoint", "/srv/data")
    if parameter(env, "fstype") != "tmpfs":
        disks.find_disk(require_parameter(env, "device", "/dev/sdb1"))


main = build_agent_entry_point("fs", _start, _stop, _status, _validate)


if __name__ == "__main__":
    run(main)
