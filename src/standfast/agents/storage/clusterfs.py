"""The clusterfs resource: a file system that several nodes mount at once."""

from collections.abc import Mapping
from typing import TextIO

from standfast.agents import contract
from standfast.agents.nfs_common import drop_nfs_locks_and_caches
from standfast.agents.storage import gfs2, mounts
from standfast.agents.storage.disks import find_disk, is_mount_of_disk, list_matching_disks
from standfast.agents.storage.selffence import self_fence_or_fail
from standfast.agents.storage.unmounting import should_keep_shared_boot_mount, unmount
from standfast.conf.storage.dlm_model import SharedMount
from standfast.linux.mount_table import Mount
from standfast.this_machine.dlm_state import GFS2, DlmFiles
from standfast.wire.gfs2_withdrawal import WITHDRAWAL_REMEDY
from standfast.wire.paths import PREFIX_VARIABLE

_DEVICE, _POINT = "/dev/shared/data", "/srv/data"


def _start(env: Mapping[str, str], out: TextIO) -> None:
    point, kind = contract.require_absolute_path(env, "mountpoint", _POINT), contract.parameter(env, "fstype")
    device = contract.require_parameter(env, "device", _DEVICE)
    if kind != "ocfs2" and DlmFiles(env.get(PREFIX_VARIABLE, "")).is_stopped(GFS2):
        raise contract.OperationError(
            contract.Exit.GENERIC, "GFS2 is stopped on this node; start it: service gfs2 start"
        )
    mount = SharedMount(device, point, contract.parameter(env, "options"))
    gfs2.mount_shared(env, find_disk(device, mounts.find_mount_at(point)), mount, out, kind=kind)


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    point = contract.require_absolute_path(env, "mountpoint", _POINT)
    if (there := mounts.find_mount_at(point)) is None:
        return
    if _is_foreign_mount(env, there):
        contract.log_line(
            out, f"{there.source} on {point} is left alone: it does not belong to this resource"
        )
        return
    if mounts.is_used_by_other_service(env, point, out) or should_keep_shared_boot_mount(env, there, out):
        return
    if DlmFiles(env.get(PREFIX_VARIABLE, "")).locate_mount_record(point).is_symlink():
        contract.log_line(out, f"{point} stays mounted: every node mounts it")
        return
    if gfs2.is_awaiting_recovery(there):  # umount would hang, and a shared mount does not hinder a failover
        contract.log_line(out, f"{point} stays mounted: it is waiting for the recovery of a failed node")
        return
    if not contract.is_parameter_true(env, "force_unmount"):
        contract.log_line(out, f'{point} is shared and stays mounted; force_unmount="1" unmounts it')
        return
    if contract.is_parameter_true(env, "nfsrestart") or contract.is_parameter_true(env, "nfslock"):
        drop_nfs_locks_and_caches(point)
    try:
        unmount(env, point, out, force=True)
    except contract.OperationError as failure:
        raise self_fence_or_fail(env, out, failure) from None


def _is_foreign_mount(env: Mapping[str, str], there: Mount) -> bool:
    try:
        found = list_matching_disks(contract.parameter(env, "device"), there)
    except contract.OperationError:  # the disk has failed
        return False
    return not any(is_mount_of_disk(there, disk) for disk in found)


def _status(env: Mapping[str, str], out: TextIO) -> None:
    point = contract.require_absolute_path(env, "mountpoint", _POINT)
    there = mounts.find_mount_at(point)
    if there is None or not is_mount_of_disk(
        there, find_disk(contract.require_parameter(env, "device", _DEVICE), there)
    ):
        raise contract.OperationError(contract.Exit.NOT_RUNNING, f"the device is not mounted on {point}")
    if gfs2.is_withdrawn(there):
        text = f"GFS2 has withdrawn from {point} after an error; {WITHDRAWAL_REMEDY}"
        raise contract.OperationError(contract.Exit.GENERIC, text)
    if not gfs2.is_awaiting_recovery(there):  # another node's failure must not fail this service
        mounts.check_mount_health(env, out, point)


def _validate(env: Mapping[str, str], _out: TextIO) -> None:
    find_disk(contract.require_parameter(env, "device", _DEVICE))


main = contract.build_agent_entry_point("clusterfs", _start, _stop, _status, _validate)


if __name__ == "__main__":
    contract.run(main)
