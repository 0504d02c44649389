"""The clusterfs resource: a file system that several nodes mount at once."""

from collections.abc import Mapping
from typing import TextIO

from standfast.agents.contract import (
    Exit,
    OperationError,
    absolute_path,
    is_on,
    parameter,
    perform,
    required,
    run,
    say,
)
from standfast.agents.nfs_common import release
from standfast.agents.storage.disks import find_disk, known_disk, shows
from standfast.agents.storage.mounts import check_mount, make_point, mount, mounted_at, stays_for_others
from standfast.agents.storage.own_mounts import keeps_shared_mount
from standfast.agents.storage.selffence import or_fence
from standfast.agents.storage.unmounting import unmount

_DEVICE, _POINT = "/dev/shared/data", "/srv/data"


def main(operation: str, env: Mapping[str, str], out: TextIO) -> int:
    """Run one operation of the clusterfs resource and return its exit code."""
    return perform("clusterfs", _OPERATIONS, operation, env, out)


def _start(env: Mapping[str, str], out: TextIO) -> None:
    point, kind = absolute_path(env, "mountpoint", _POINT), parameter(env, "fstype")
    disk = find_disk(required(env, "device", _DEVICE))
    make_point(point)
    there = mounted_at(point)
    if there is not None:
        if shows(there, disk):
            return
        raise OperationError(
            Exit.GENERIC, f"{there.source} is mounted on {point}; unmount it with: umount {point}"
        )
    options = parameter(env, "options")
    words = (*(("-t", kind) if kind else ()), *(("-o", options) if options else ()), "--", disk.path, point)
    mount(env, words)
    say(out, f"{disk.path} mounted on {point}")


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    point = absolute_path(env, "mountpoint", _POINT)
    there, disk = mounted_at(point), known_disk(parameter(env, "device"))
    if there is None:
        return
    if disk is not None and not shows(there, disk):
        say(out, f"{there.source} on {point} is left alone: it is another's")
        return
    if stays_for_others(env, point, out) or keeps_shared_mount(env, there, out):
        return
    if not is_on(env, "force_unmount"):
        say(out, f'{point} stays mounted, as it may on every node; force_unmount="1" unmounts it')
        return
    if is_on(env, "nfsrestart") or is_on(env, "nfslock"):
        release(point)
    try:
        unmount(env, point, out, force=True)
    except OperationError as failure:
        raise or_fence(env, out, failure) from None


def _status(env: Mapping[str, str], out: TextIO) -> None:
    point = absolute_path(env, "mountpoint", _POINT)
    there = mounted_at(point)
    if there is None or not shows(there, find_disk(required(env, "device", _DEVICE))):
        raise OperationError(Exit.NOT_RUNNING, f"the device is not mounted on {point}")
    check_mount(env, out, point)


def _validate(env: Mapping[str, str], _out: TextIO) -> None:
    find_disk(required(env, "device", _DEVICE))


_OPERATIONS = {
    "start": _start,
    "stop": _stop,
    "status": _status,
    "monitor": _status,
    "validate-all": _validate,
}


if __name__ == "__main__":
    run(main)
