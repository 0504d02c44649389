"""Checks devices, volumes, mount points and file system support, without activating or mounting anything."""

import os
import re
import shutil
import socket
from pathlib import Path

from standfast.agents import nfs_common
from standfast.agents.contract import Exit, OperationError
from standfast.agents.readiness.inspection import Inspection
from standfast.agents.readiness.network import require_route
from standfast.agents.readiness.programs import require_installed, require_kernel_module, run_query
from standfast.agents.readiness.servers import require_server_program
from standfast.agents.storage import disks, drbd_state, gfs2
from standfast.conf.agent_traits import Trait, select_builtin_types
from standfast.linux.block_device import read_attribute
from standfast.linux.mount_table import Mount, list_mounts
from standfast.this_machine.volume_groups import (
    NO_SYSTEM_ID_REMEDY,
    format_lvm_devices_file_hint,
    parse_system_id,
)
from standfast.wire.gfs2_withdrawal import WITHDRAWAL_REMEDY

DEVICE_PROVIDERS = select_builtin_types(Trait.PROVIDES_DEVICE)

_SMB_PORT = 445
_NOTHING_FOUND = 2  # exit status of blkid
_IDENTIFIED_TYPES = frozenset(("ext2", "ext3", "ext4", "xfs", "btrfs", "gfs2", "ocfs2"))


def check_file_system(check: Inspection) -> None:
    """Check an `fs` or `clusterfs` resource."""
    there, kind = _check_mount_point(check), check.get("fstype")
    if kind == "tmpfs":
        return
    _require_file_system_support(check, kind)
    if (disk := _require_device(check, there)) is None:
        return
    if there is not None:
        if not disks.is_mount_of_disk(there, disk):
            _report_occupied(check, there)
        elif gfs2.is_withdrawn(there):
            check.report_fault(f"GFS2 has withdrawn from {there.point}", WITHDRAWAL_REMEDY)
        return
    if check.resource.type == "fs":
        for mount in check.batch.look_up(list_mounts):
            if disks.is_mount_of_disk(mount, disk) and not check.batch.find_cluster_mount(mount.point):
                _report_occupied(check, mount)
    done = run_query(("blkid", "--probe", "--output", "value", "--match-tag", "TYPE", disk.path))
    found, device = done.stdout.strip(), check.get("device")
    if done.returncode == _NOTHING_FOUND:
        check.report_fault(f"{device} has no readable file system", "see: dmesg", check.find_provider())
    elif found and kind in _IDENTIFIED_TYPES and found[:3] != kind[:3]:
        check.report_fault(f"{device} contains {found}, not {kind}", "name the device by its UUID")
    elif found in _IDENTIFIED_TYPES and not kind:
        _require_file_system_support(check, found)


def check_network_file_system(check: Inspection) -> None:
    """Check a `netfs` resource.

    A silent server leaves the result unknown: it may be a service of the cluster that has yet to start, or use only UDP.
    """
    there, kind = _check_mount_point(check), check.get("fstype").lower() or "nfs"
    if there is not None and check.get("host") not in there.source:
        _report_occupied(check, there)
    if kind != "cifs":
        require_installed(check, "nfs-common", f"mount.{kind}")
    elif not re.search(r"\b(user=|username=|sec=none)", check.get("options")):
        require_installed(check, "cifs-utils", "mount.cifs")  # the kernel ignores guest and credentials=
    if kind not in check.batch.look_up(_list_file_system_types):
        require_kernel_module(check, f"fs-{kind}", kind)
    host, name = check.get("host"), f"netfs:{check.resource.name}"
    require_route(check, host)
    if any(finding.resource == name for finding in check.findings.values()):
        return
    if not check.batch.look_up(is_file_server_responding, host, kind, check.get("options")):
        check.report_unknown(f"the file server {host} does not respond")


def is_file_server_responding(host: str, kind: str, options: str) -> bool:
    """Return whether the server of a mount answers an NFS NULL call, or for CIFS accepts a connection."""
    given = re.search(r"(?:^|,)port=([1-9]\d{0,4})(?:,|$)", options, re.ASCII)
    port = int(given[1]) if given else _SMB_PORT if kind == "cifs" else nfs_common.PORT
    try:
        if kind != "cifs":
            return nfs_common.is_nfs_responding(server=(host, port))
        socket.create_connection((host, port), nfs_common.ANSWER_S_MAX).close()
    except OSError, OverflowError:
        return False
    return True


def check_bind_mount(check: Inspection) -> None:
    """Check a `bind-mount` resource."""
    there, source = _check_mount_point(check), check.get("source")
    if check.require_directory(source) and there is not None and not Path(source).samefile(there.point):
        _report_occupied(check, there)


def check_volume_group(check: Inspection) -> None:
    """Check that LVM sees the group with its disks and volumes, and that this node could take it over."""
    group = check.get("vg_name")
    if not require_server_program(check, "lvm") or _defer_to_device_provider(
        check, f'volume group "{group}"', "lvm"
    ):
        return
    rows = _read_lvm_report(check, "vgs", "vg_systemid,vg_missing_pv_count")
    if not rows:
        remedy = format_lvm_devices_file_hint(group) or "connect its disks"
        check.report_fault(f'volume group "{group}" is missing', remedy, check.find_provider("lvm"))
    elif len(rows) > 1:
        check.report_fault(f'several volume groups are named "{group}"', "rename one with vgrename")
    else:
        system_id, missing_disks = rows[0]
        _check_group_takeover(check, system_id, int(missing_disks))


def _check_group_takeover(check: Inspection, system_id: str, missing_disks: int) -> None:
    """Check the system ID and the volumes of a visible group. Source: lvmsystemid(7), lvs(8)."""
    group, volume = check.get("vg_name"), check.get("lv_name")
    volumes = (
        _read_lvm_report(check, "lvs", "lv_name,lv_layout,lv_health_status,lv_skip_activation")
        if volume or missing_disks
        else []
    )
    if volume and all(row[0] != volume for row in volumes):
        check.report_fault(f'volume group "{group}" has no volume "{volume}"', "create it")
    is_foreign = False
    if system_id:
        own_id = parse_system_id(check.batch.look_up(run_query, ("lvm", "systemid")).stdout)
        extra_ids = check.batch.look_up(run_query, ("lvmconfig", "local/extra_system_ids")).stdout
        is_foreign = system_id != own_id and f'"{system_id}"' not in extra_ids
        if is_foreign and not own_id:
            check.report_fault(
                f'volume group "{group}" has a system ID, and this node has none', NO_SYSTEM_ID_REMEDY
            )
    if not missing_disks:
        return
    cause = f'volume group "{group}" lacks {missing_disks} of its disks'
    remedy = format_lvm_devices_file_hint(group) or "connect or replace them; see: pvs --foreign"
    is_incomplete = any(
        health == "partial" and layout in {"linear", "striped"}
        for name, layout, health, is_skipped in volumes
        if name == volume or not (volume or is_skipped)
    )
    if is_incomplete:
        check.report_fault(cause, remedy, check.find_provider())
    elif is_foreign:
        check.report_fault(f"{cause}, so its system ID cannot be changed", remedy, check.find_provider())
    else:  # a RAID volume may start degraded
        check.report_unknown(cause, remedy)


def _read_lvm_report(check: Inspection, program: str, fields: str) -> list[list[str]]:
    """Return the rows for the resource's group. `--readonly` takes no locks and repairs no metadata."""
    options = ("--readonly", "--foreign", "--shared", "--noheadings", "--separator", "/")
    done = check.batch.look_up(run_query, (program, *options, "-o", f"vg_name,{fields}"))
    if done.returncode:
        raise OperationError(Exit.GENERIC, "LVM cannot list its volume groups")
    rows = (line.strip().split("/") for line in done.stdout.splitlines())
    return [row[1:] for row in rows if row[0] == check.get("vg_name")]


def check_drbd(check: Inspection) -> None:
    """Check that DRBD is installed and knows the resource."""
    if require_server_program(check, "drbd"):
        require_kernel_module(check, "drbd", "DRBD")
        drbd_state.read_config(check.get("resource"))


def check_iscsi_export(check: Inspection) -> None:
    """Check the device and the kernel's iSCSI target."""
    require_kernel_module(check, "iscsi_target_mod", "iSCSI targets")
    require_kernel_module(check, "target_core_iblock", "iSCSI targets")
    _require_device(check)


def check_iscsi_import(check: Inspection) -> None:
    """Check the iSCSI initiator without contacting the target."""
    require_server_program(check, "iscsi-import")
    require_kernel_module(check, "iscsi_tcp", "iSCSI")


def check_nfs(check: Inspection) -> None:
    """Check the NFS server of an `nfsserver`, `nfsexport` or `nfsclient` resource, and the exported directory."""
    if check.get("server") == "ganesha":
        require_installed(check, "nfs-ganesha nfs-ganesha-vfs", "ganesha.nfsd")
        require_installed(check, "dbus", "dbus-daemon")
    else:
        require_installed(
            check, "nfs-kernel-server", "rpc.nfsd" if check.resource.type == "nfsserver" else "exportfs"
        )
        require_kernel_module(check, "nfsd", "serving NFS")
    if check.resource.type == "nfsclient" and (path := check.get("path")):
        check.require_path(path, "create the directory")


def _defer_to_device_provider(check: Inspection, subject: str, excluded: str = "") -> bool:
    """Return whether an earlier resource may activate a device, and record it as unknown if so."""
    for resource in check.earlier:
        if resource.type != excluded and (resource.type in DEVICE_PROVIDERS or "drbd" in resource.type):
            name = f"{resource.type}:{resource.name}"
            when = f"while {name} is secondary" if "drbd" in resource.type else f"before {name} has started"
            check.report_unknown(f"{subject} cannot be checked {when}")
            return True
    return False


def _require_device(check: Inspection, mounted: Mount | None = None) -> disks.Disk | None:
    """Return the resource's device if it is usable. DRBD is never opened, since that can make a promotion fail."""
    if _defer_to_device_provider(check, device := check.get("device")):
        return None
    try:
        disk = disks.find_disk(device, mounted)
    except OperationError as error:
        is_shared_volume = check.resource.type == "clusterfs" and not device.startswith(
            ("/dev/disk/", "/dev/sd")
        )
        check.report_error(error, "shared LVM" if is_shared_volume else check.find_provider())
        return None
    attributes = Path("/sys/dev/block", disk.number)
    if disk.path.startswith("/dev/drbd"):
        check.report_unknown(f"{device} cannot be checked while it is secondary")
    elif read_attribute(attributes / "size") == "0" or "offline" in read_attribute(
        attributes / "device/state"
    ):
        check.report_fault(f"{device} is offline", "connect its disk", check.find_provider())
    elif read_attribute(attributes / "ro") == "1" and "ro" not in check.get("options").split(","):
        check.report_fault(
            f"{device} is read-only", f"run: blockdev --setrw {disk.path}", check.find_provider()
        )
    else:
        return disk
    return None


def _check_mount_point(check: Inspection) -> Mount | None:
    """Check that the mount point is a directory or can be created. Return what is mounted on it."""
    require_installed(check, "mount", "mount")
    point = Path(check.get("mountpoint"))
    if check.batch.find_cluster_mount(str(point.parent)):
        return None
    real = os.path.realpath(point)
    if there := next(
        (mount for mount in reversed(check.batch.look_up(list_mounts)) if mount.point == real), None
    ):
        return there
    existing = next(path for path in (point, *point.parents) if os.path.lexists(path))
    if existing.is_symlink() and check.batch.find_cluster_mount(str(Path(real).parent)):
        return None
    if not existing.is_dir():
        check.report_fault(f"{existing} is not a directory", "replace it with one")
    elif existing != point:
        check.require_data_directory(str(existing))
    return None


def _report_occupied(check: Inspection, mount: Mount) -> None:
    if not check.service.is_active_here:  # on the owner, an edit unmounts the old resource first
        check.report_fault(f"{mount.source} is mounted on {mount.point}", f"run: umount {mount.point}")


def _require_file_system_support(check: Inspection, kind: str) -> None:
    is_supported = kind in {"", "auto"} or kind in check.batch.look_up(_list_file_system_types)
    if not is_supported and kind.isalnum() and not shutil.which(f"mount.{kind}"):
        require_kernel_module(check, f"fs-{kind}", kind)


def _list_file_system_types() -> list[str]:
    return Path("/proc/filesystems").read_text().split()


def check_copied_directory(check: Inspection) -> None:
    """Check a directory resource. The copier reports on its contents."""
    require_installed(check, "rsync", "rsync")
