"""Mounts a shared file system. A GFS2 is first checked to belong to this cluster. Source: gfs2(5)."""

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from standfast.agents.contract import Exit, OperationError, log_line
from standfast.agents.storage import mounts
from standfast.agents.storage.disks import Disk, is_mount_of_disk
from standfast.conf.storage.dlm_model import SharedMount
from standfast.decoding import collapse_to_line
from standfast.linux.block_device import DirectDisk, DiskError
from standfast.linux.dlm import list_kernel_lockspaces, list_missing_requirements
from standfast.linux.gfs2_disk import read_lock_protocol, read_lock_table
from standfast.linux.mount_table import Mount, list_mounts

LOCK_DLM, LOCK_NOLOCK = "lock_dlm", "lock_nolock"
_CLUSTER_NAME = Path("/sys/kernel/config/dlm/cluster/cluster_name")  # written by dlm_controld
_FILE_SYSTEMS = Path("/sys/fs/gfs2")


def list_dlm_mounts() -> list[Mount]:
    """Return the mounted GFS2 file systems that use the lock manager."""
    return [mount for mount in list_mounts() if _read_attribute(mount, "lock_module/proto_name") == LOCK_DLM]


def is_awaiting_recovery(mount: Mount) -> bool:
    """Return True if access may block until a failed node is fenced and its journal is replayed."""
    return _read_attribute(mount, "lock_module/block") == "1"


def is_withdrawn(mount: Mount) -> bool:
    """Return True if GFS2 has stopped using the file system on this node after an error."""
    return _read_attribute(mount, "withdraw") == "1"


def read_locking(disk: Disk, options: str) -> tuple[str, str]:
    """Return the lock protocol and lock table that a mount would use; both are "" unless the disk has a GFS2."""
    try:
        with DirectDisk(disk.path) as opened:
            protocol, table = read_lock_protocol(opened.read), read_lock_table(opened.read)
    except (DiskError, OSError) as failure:
        raise OperationError(Exit.GENERIC, str(failure)) from None
    if not protocol:
        return "", ""
    given = dict(option.partition("=")[::2] for option in options.split(","))
    return given.get("lockproto", protocol), collapse_to_line(given.get("locktable", table), 64)


def describe_mount_obstacle(device: str, protocol: str, table: str, cluster: str) -> str:
    """Return why a cluster's nodes cannot share a GFS2, or "". `cluster` is "" if no lock manager is running."""
    owner, _, name = table.partition(":")
    if not protocol:
        return f"{device} has no GFS2 file system; check the device: blkid {device}"
    if not cluster:
        return (
            f"the GFS2 on {device} needs the lock manager, which is not running; start it: service gfs2 start"
        )
    if (protocol, owner) == (LOCK_DLM, cluster):
        return ""
    problem = (
        f'belongs to cluster "{owner}", not "{cluster}"' if protocol == LOCK_DLM else "has no cluster locking"
    )
    name = name if name.replace("-", "_").isidentifier() else "NAME"
    return (
        f"the GFS2 on {device} {problem}; if no other machine uses it, run: "
        f"tunegfs2 -o lockproto=lock_dlm,locktable={cluster}:{name} {device}"
    )


def mount_shared(
    env: Mapping[str, str], disk: Disk, mount: SharedMount, out: TextIO, *, kind: str, needs_dlm: bool = False
) -> None:
    """Mount a disk unless it is already mounted there. `needs_dlm` rejects all but a clustered GFS2."""
    point = mount.mountpoint
    if (there := mounts.find_mount_at(point)) is not None:
        if is_mount_of_disk(there, disk):
            return
        raise mounts.build_occupied_error(there, point)
    protocol, table = read_locking(disk, mount.options)
    if needs_dlm or protocol == LOCK_DLM:
        _require_mountable(disk, mount.device, protocol, table)
    mounts.create_mount_point(point)
    options = (*(("-t", kind) if kind else ()), *(("-o", mount.options) if mount.options else ()))
    try:
        mounts.mount(env, (*options, "--", disk.path, point))
    except OperationError as failure:
        if (there := mounts.find_mount_at(point)) is not None and is_mount_of_disk(there, disk):
            return  # a service and the storage worker have mounted it at the same time
        if protocol and "Too many users" in str(failure):
            text = f"{mount.device} has no free journal; on a node that has it mounted, run: gfs2_jadd -j1 {point}"
            raise OperationError(Exit.GENERIC, text) from None
        raise
    log_line(out, f"{disk.path} mounted on {point}")


def _require_mountable(disk: Disk, device: str, protocol: str, table: str) -> None:
    cluster = _CLUSTER_NAME.read_text().strip() if _CLUSTER_NAME.exists() else ""
    if obstacle := describe_mount_obstacle(
        device if device[0] == "/" else disk.path, protocol, table, cluster
    ):
        raise OperationError(Exit.GENERIC, obstacle)
    if not _FILE_SYSTEMS.exists() and (missing := list_missing_requirements(gfs2=True)):
        raise OperationError(Exit.NOT_INSTALLED, missing[0].text)
    if table.partition(":")[2] in list_kernel_lockspaces() and _find_sysfs_directory(disk.number) is None:
        text = f"another file system already uses the name {table}; rename one of them: tunegfs2 -o locktable=..."
        raise OperationError(Exit.GENERIC, text)


def _find_sysfs_directory(device_number: str) -> Path | None:
    for path in _FILE_SYSTEMS.glob("*/id"):
        with suppress(OSError):
            if path.read_text().strip() == device_number:
                return path.parent
    return None


def _read_attribute(mount: Mount, name: str) -> str:
    if mount.kind == "gfs2" and (directory := _find_sysfs_directory(mount.device)):
        with suppress(OSError):
            return (directory / name).read_text().strip()
    return ""
