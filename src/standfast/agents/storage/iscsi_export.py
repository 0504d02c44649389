"""The iscsi-export resource: serves a block device as LUN 0 of an iSCSI target, through the kernel's LIO.

The target is enabled last and disabled first. An initiator therefore gets either the complete target or a login error
that it retries, never a missing LUN or a denied login, which would fail its I/O during a failover.
The iblock backend has no cache of its own, so a write is acknowledged only after the device has completed it.

LIO is configured through configfs because targetcli saves its configuration, which would be restored at boot on a node
that does not own the service. If an administrator runs targetcli, the next monitor or stop removes the export from what
it has saved.

Source: kernel, drivers/target/iscsi/iscsi_target_nego.c; the configfs layout of rtslib.
"""

from collections.abc import Mapping
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import TextIO

from standfast.agents import contract
from standfast.agents.contract import Exit, OperationError, parameter
from standfast.agents.storage.disks import find_disk, wait_until_disk_unused
from standfast.agents.storage.iscsi_common import load_kernel_modules, read_cluster, report_os_errors
from standfast.conf.storage.iscsi import CLUSTER_INITIATORS, EXPORT, build_initiator_name, normalize_portal
from standfast.decoding import UnreadableError
from standfast.linux import kernel_calls
from standfast.linux.block_device import DirectDisk, DiskError, is_in_use, read_attribute
from standfast.linux.file_replacement import replace_file_durably
from standfast.this_machine.saved_targets import SAVED_TARGETS, omit_saved_export, read_saved_targets
from standfast.wire.paths import PREFIX_VARIABLE

_CONFIGFS = Path("/sys/kernel/config")


class _Export:
    """The configfs directories of one export. The backstore exists whenever any other part does."""

    def __init__(self, env: Mapping[str, str]) -> None:
        self.target = parameter(env, "target")
        self.serial = sha256(self.target.encode()).hexdigest()[:32]  # determines the WWID: never change this
        self.backstore = find_backstore(_CONFIGFS / "target/core", f"standfast-{self.serial}")
        self.group = _CONFIGFS / f"target/iscsi/{self.target}/tpgt_1"
        self.lun = self.group / "lun/lun_0"
        self.portal = self.group / "np" / normalize_portal(parameter(env, "portal"))

    def is_serving(self) -> bool:
        parts = (self.backstore, self.lun / "disk", self.portal)
        return read_attribute(self.group / "enable") == "1" and all(part.exists() for part in parts)

    def is_foreign(self) -> bool:
        return self.group.parent.exists() and not self.backstore.exists()

    def remove(self) -> None:
        if read_attribute(self.group / "enable") == "1":
            _write(self.group / "enable", "0")  # closes the sessions and waits for their commands
        for pattern in ("np/*", "acls/*/lun_*", "acls/*", "lun/lun_*"):
            _remove_directories(*self.group.glob(pattern))
        _remove_directories(self.group, self.group.parent, self.backstore)


def find_backstore(core: Path, name: str) -> Path:
    """Return where a backstore is, or else where to create it. targetcli restores a saved one under any HBA number."""
    return min(core.glob(f"iblock_*/{name}"), default=core / "iblock_7260" / name)


def start(env: Mapping[str, str], out: TextIO) -> None:
    """Create and enable the target, unless it is serving already."""
    export, disk = _Export(env), find_disk(parameter(env, "device"))
    _check_device(disk.path)  # initiators keep waiting for a node that can serve them
    initiators = _list_initiators(env)
    load_kernel_modules("target_core_iblock", "iscsi_target_mod")
    with report_os_errors(f"export {disk.path}"):
        if not _CONFIGFS.is_mount():
            kernel_calls.mount("configfs", _CONFIGFS)
        if export.is_foreign():
            text = f"target {export.target} exists outside the cluster; remove it with targetcli, or use another name"
            raise OperationError(Exit.GENERIC, text)
        if export.is_serving() and read_attribute(export.backstore / "udev_path") == disk.path:
            return
        export.remove()
        wait_until_disk_unused(env, disk, out)
        if is_in_use(disk.path):
            text = f"{disk.path} is in use on this node, possibly by LVM or multipath; see: lsblk {disk.path}"
            raise OperationError(Exit.GENERIC, text)
        _create_backstore(export, disk.path)
        export.lun.mkdir(parents=True)
        (export.lun / "disk").symlink_to(export.backstore)
        _write(export.group / "attrib/authentication", "1" if parameter(env, "chap_user") else "0")
        _admit_initiators(env, export, initiators)
        with report_os_errors(f"listen on {export.portal.name}, which another target may be using"):
            export.portal.mkdir()
        _write(export.group / "enable", "1")
    contract.log_line(out, f"exported {disk.path} as {export.target} on {export.portal.name}")


def stop(env: Mapping[str, str], out: TextIO) -> None:
    """Remove the target and release the device."""
    export = _Export(env)
    _remove_saved_export(env, export, out)
    if export.is_foreign():
        contract.fail_precautionary_stop(f"target {export.target} was configured outside the cluster")
    if export.backstore.exists():
        with report_os_errors(f"remove target {export.target}"):
            export.remove()
        contract.report_removed_by_stop(env, out, f"removed target {export.target}")


def status(env: Mapping[str, str], out: TextIO) -> None:
    """Check the target and read its device, and admit nodes that were added to the cluster."""
    export = _Export(env)
    _remove_saved_export(env, export, out)
    if not export.is_serving():
        code = Exit.GENERIC if export.backstore.exists() else Exit.NOT_RUNNING
        raise OperationError(code, f"target {export.target} is not being served")
    try:
        _admit_initiators(env, export, _list_initiators(env))
    except OperationError as error:
        contract.warn(out, str(error))
    _check_device(read_attribute(export.backstore / "udev_path"))


def _remove_saved_export(env: Mapping[str, str], export: _Export, out: TextIO) -> None:
    """Remove the export from targetcli's saved configuration, so that the next boot does not restore it."""
    for name in SAVED_TARGETS:
        path = Path(env.get(PREFIX_VARIABLE) or "/", name)
        try:
            if rest := omit_saved_export(read_saved_targets(path), export.target, export.backstore.name):
                replace_file_durably(path.resolve(), rest)
                contract.log_line(out, f"removed target {export.target} from {path}")
        except FileNotFoundError, UnreadableError:
            continue  # then nothing is restored either
        except OSError as error:
            contract.warn(
                out, f"{path} may restore {export.target} at boot: {error.strerror}; see: standfast doctor"
            )


def _check_device(path: str) -> None:
    """Raise OperationError unless the device can be read. LIO would pass its errors on to the initiators."""
    try:
        with report_os_errors(f"read {path}"), DirectDisk(path) as disk:
            disk.read(0, 1)
    except DiskError as error:
        raise OperationError(Exit.GENERIC, str(error)) from None


def _create_backstore(export: _Export, device: str) -> None:
    export.backstore.mkdir(parents=True)
    for name, value in (
        ("control", f"udev_path={device}"),
        ("udev_path", device),
        ("enable", "1"),
        ("wwn/vpd_unit_serial", export.serial),
        (
            "attrib/emulate_pr",
            "0",
        ),  # a failover would drop reservations, and so unfence every fenced initiator
    ):
        _write(export.backstore / name, value)


def _list_initiators(env: Mapping[str, str]) -> set[str]:
    names = set((parameter(env, "initiators") or CLUSTER_INITIATORS).split())
    if CLUSTER_INITIATORS in names:
        cluster = read_cluster(env)
        names.update(build_initiator_name(cluster.name, node.name) for node in cluster.nodes)
    return names - {CLUSTER_INITIATORS}


def _admit_initiators(env: Mapping[str, str], export: _Export, initiators: set[str]) -> None:
    for initiator in initiators:
        acl = export.group / "acls" / initiator
        if (acl / "lun_0/disk").exists():
            continue
        with report_os_errors(f"admit initiator {initiator}"):
            (acl / "lun_0").mkdir(parents=True, exist_ok=True)
            if user := parameter(env, "chap_user"):
                _write(acl / "auth/userid", user)
                _write(acl / "auth/password", parameter(env, "chap_password"))
            (acl / "lun_0/disk").symlink_to(export.lun)


def _write(path: Path, value: str) -> None:
    try:
        path.write_text(value)
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(path)) from None


def _remove_directories(*directories: Path) -> None:
    for directory in directories:
        with suppress(FileNotFoundError):
            for link in filter(Path.is_symlink, directory.iterdir()):
                link.unlink()
            directory.rmdir()


main = contract.build_agent_entry_point(EXPORT, start, stop, status)

if __name__ == "__main__":
    contract.run(main)
