"""Runs LVM commands for one volume group, without reading disks that the cluster imports from its own iSCSI exports.

Every LVM command reads all disks. While an export moves, I/O on its imported disk waits for the new owner, which cannot
start before the old owner's `vgchange` has ended: without a filter, the move would wait for itself.

The filter rejects only those disks, and continues with the administrator's `devices/filter`; `global_filter` still
applies. `--devices` would override both, and the devices file. LVM uses a disk if any of its names is accepted, so
every name is rejected. With a devices file, LVM ignores filters, but reads only the disks that the file lists.

Source: lvm.conf(5); lvmdevices(8); LVM 2.03.16, lib/filters/filter-regex.c and lib/label/label.c.
"""

import os
import re
import subprocess
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from standfast.agents.contract import OperationError
from standfast.agents.programs import RUN_S_MAX, run_checked, run_program
from standfast.conf.storage.iscsi import EXPORT, read_values
from standfast.conf.syntax.document import list_rm_elements
from standfast.conf.syntax.parse import BYTES_MAX, parse
from standfast.errors import ConfError
from standfast.linux.block_device import read_attribute
from standfast.linux.files import read_file
from standfast.linux.iscsi_sessions import list_session_disks
from standfast.this_machine.volume_groups import DEVICES_FILE

PACKAGE = "lvm2"
UNLOCKED = 'global/use_lvmlockd=0 devices/hints="none"'
"""Settings with which a report neither needs nor waits for the locks of shared groups.

Without lvmlockd, LVM trusts its cached list of physical volumes ("hints"), which lacks those that other nodes have added.
"""
_DIAGNOSIS_S_MAX = 5.0


class VolumeGroup(Struct, frozen=True):
    """A volume group, and the lvm.conf setting that hides the disks which its commands must not read."""

    name: str
    device_filter: str = ""

    def run(self, words: Sequence[str], *, limit_s: float = RUN_S_MAX) -> subprocess.CompletedProcess[str]:
        """Run an LVM command and return its result, whatever its exit status. Raises OperationError."""
        return run_program(self._add_filter(words), package=PACKAGE, limit_s=limit_s, shown=" ".join(words))

    def run_checked(self, words: Sequence[str], *, limit_s: float = RUN_S_MAX) -> str:
        """Run an LVM command and return its output. Raises OperationError if it fails."""
        return run_checked(self._add_filter(words), package=PACKAGE, limit_s=limit_s, shown=" ".join(words))

    def list_unreadable_disks(self) -> list[str]:
        """Return the disks on which LVM gets I/O errors. It mentions them only in its debug output."""
        words = self._add_filter(("vgs", "-vvvv", "--readonly", "--config", UNLOCKED, self.name))
        with suppress(OperationError):
            ended = run_program(words, package=PACKAGE, limit_s=_DIAGNOSIS_S_MAX, leave_behind=True)
            return sorted(set(re.findall(r"Scan failed to read (/[\w/:.-]*\w)", ended.stderr)))
        return []

    def _add_filter(self, words: Sequence[str]) -> Sequence[str]:
        if not self.device_filter:
            return words
        if "--config" not in words:
            return (*words, "--config", self.device_filter)
        index = words.index("--config") + 1  # the option cannot be repeated
        return (*words[:index], f"{words[index]} {self.device_filter}", *words[index + 1 :])


def prepare_volume_group(
    name: str, cluster_conf: Path, sysfs: Path = Path("/sys"), devices: Path = Path("/dev")
) -> VolumeGroup:
    """Return a group whose commands skip the imports of the cluster's own exports, unless the group is on one of them.

    A group that holds an exported volume always skips them, even if its own disks have failed. Raises OperationError.
    """
    sessions = list(sysfs.glob("class/iscsi_session/session*"))
    exports = _read_exported_devices(cluster_conf) if sessions else {}
    disks = {
        dependent
        for session in sessions
        if read_attribute(session / "targetname") in exports
        for disk in list_session_disks(session)
        for dependent in _iter_disk_and_dependents(sysfs / "class/block" / Path(disk).name)
    }
    if not disks or _uses_devices_file():
        return VolumeGroup(name)
    group = VolumeGroup(name, _build_filter(_list_device_names(disks, devices)))
    volumes = (f"/dev/{name}/", f"/dev/mapper/{name.replace('-', '--')}-")
    is_exported = any(device.startswith(volumes) for device in exports.values())
    return group if is_exported or _has_all_its_disks(group) else VolumeGroup(name)


def _read_exported_devices(cluster_conf: Path) -> dict[str, str]:
    """Return the device of each export by its target; nothing if the file cannot be read, as outside a cluster."""
    try:
        root = parse(str(cluster_conf), read_file(cluster_conf, BYTES_MAX)).root
    except OSError, ConfError:
        return {}
    exports = (read_values(element) for element in list_rm_elements(root) if element.name.lower() == EXPORT)
    return {values["target"]: values.get("device", "") for values in exports if "target" in values}


def _iter_disk_and_dependents(disk: Path) -> Iterator[str]:
    """Yield the kernel's names of a disk, its partitions, and devices on top of them, such as a multipath map."""
    yield disk.name
    for dependent in (*disk.glob(f"{disk.name}*"), *disk.glob("holders/*")):
        yield from _iter_disk_and_dependents(dependent)


def _list_device_names(disks: Collection[str], devices: Path) -> list[str]:
    """Return the device files of disks, and the symbolic links to them."""
    files = {os.path.realpath(devices / disk) for disk in disks}
    found = set(files)
    for directory, subdirectories, names in os.walk(devices):
        subdirectories[:] = [name for name in subdirectories if not Path(directory, name).is_mount()]
        paths = (f"{directory}/{name}" for name in names)
        found.update(path for path in paths if os.path.realpath(path) in files)
    return sorted(found)


def _build_filter(rejected: Sequence[str]) -> str:
    """Return a setting that rejects these paths, and then applies the filter of lvm.conf."""
    # A dot stands for each byte that would need quoting in a regular expression or in lvm.conf.
    patterns = (re.sub(rb"[^\w/:-]", b".", os.fsencode(path)).decode() for path in rejected)
    rules = [f'"r|^{pattern}$|"' for pattern in patterns]
    configured = run_program(("lvmconfig", "devices/filter"), package=PACKAGE).stdout
    rules += re.findall(r'"(?:[^"\\]|\\.)*"', configured)
    return f"devices/filter=[{','.join(rules)}]"


def _uses_devices_file() -> bool:
    query = ("lvmconfig", "--typeconfig", "full", "devices/use_devicesfile")
    return os.access(DEVICES_FILE, os.F_OK) and "=1" in run_program(query, package=PACKAGE).stdout


def _has_all_its_disks(group: VolumeGroup) -> bool:
    options = ("--readonly", "--foreign", "--shared", "--config", UNLOCKED, "--noheadings")
    return group.run(("vgs", *options, "-o", "vg_missing_pv_count", group.name)).stdout.strip() == "0"
