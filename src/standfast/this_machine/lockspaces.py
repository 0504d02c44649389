"""Reports this node's DLM lockspaces, shared volume groups and GFS2 mounts, and what blocked ones wait for.

It never touches a mount point or runs LVM, because both block during lock recovery. It reads sysfs and the mount
table, runs dlm_tool with a timeout, and reads disks only in child processes that it does not wait for.
"""

import re
import shutil
import socket
import subprocess
import time
import weakref
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.model import Cluster
from standfast.linux import gfs2_disk
from standfast.linux.mount_table import Mount, list_mounts
from standfast.linux.programs import build_module_command, try_program
from standfast.this_machine.dlm_state import DlmFiles
from standfast.wire.gfs2_journals import describe_missing_journals
from standfast.wire.gfs2_withdrawal import WITHDRAWAL_REMEDY
from standfast.wire.storage import Condition, StorageItem, StorageKind

DLM_TOOL_S_MAX = 5.0
LISTING_BYTES_MAX = 256 * 1024
DISK_HUNG_S = 30.0
ROUTINE_WAIT_S = 10.0

_SYSFS = Path("/sys")
_WAITS = {
    "fencing": "a failed node to be fenced",
    "quorum": "quorum",
    "ringid": "corosync to agree on the new membership",
    "fsdone": "the file system to acknowledge a node failure",
}


class LogicalVolume(Struct, frozen=True):
    """An active logical volume."""

    group: str
    path: str
    number: str  # major:minor
    disks: tuple[str, ...]


class LockspaceCollector:
    """Builds the report. It remembers the journal counts between calls."""

    def __init__(self, sysfs: Path = _SYSFS, files: DlmFiles | None = None) -> None:
        self._files = files
        self._sysfs = sysfs
        self._readers: dict[tuple[str, str], JournalReader] = {}
        self._waiting_since_s: dict[str, float] | None = None

    def collect(self, cluster: Cluster) -> list[StorageItem]:
        """Return the current items."""
        has_lockspaces = any(self._sysfs.glob("kernel/dlm/*"))
        items = self.list_items(cluster, _run_dlm_tool() if has_lockspaces else "", list_mounts())
        return list(self.hide_routine_waits(items, time.monotonic()))

    def hide_routine_waits(self, items: Iterable[StorageItem], now_s: float) -> Iterator[StorageItem]:
        """Hide a wait that has only just begun, unless it is for fencing: every mount briefly blocks all nodes."""
        previous, self._waiting_since_s = self._waiting_since_s, {}
        for item in items:
            since_s = float("-inf")
            if item.condition in (Condition.BLOCKED, Condition.UNKNOWN):
                if previous is not None and not item.waits_for:
                    since_s = previous.get(item.title, now_s)
                self._waiting_since_s[item.title] = since_s
            is_routine = now_s - since_s < ROUTINE_WAIT_S
            yield replace(item, condition=Condition.OK, detail="", remedy="") if is_routine else item

    def list_items(self, cluster: Cluster, listing: str, mounts: Iterable[Mount]) -> Iterator[StorageItem]:
        """Yield the items, given the output of `dlm_tool ls` and the mount table."""
        known = parse_lockspace_listing(listing)
        names = sorted(path.name for path in self._sysfs.glob("kernel/dlm/*"))
        spaces = {name: _describe_lockspace(name, known.get(name), cluster) for name in names}
        yield from spaces.values()
        volumes = list(list_active_volumes(self._sysfs))
        for group in list_shared_groups(names):
            space = spaces[f"lvm_{group}"]
            disks = tuple(
                sorted({disk for volume in volumes if volume.group == group for disk in volume.disks})
            )
            yield replace(
                space, kind=StorageKind.VOLUME_GROUP, name=group, lockspace=space.name, devices=disks
            )
        unreported = {_read_attribute(path / "id"): path for path in self._sysfs.glob("fs/gfs2/*")}
        previous = {key: reader for key, reader in self._readers.items() if reader.child.poll() is None}
        self._readers = {}
        mounts = [mount for mount in mounts if mount.device in unreported]
        yield from _list_unmounted(cluster, {mount.point for mount in mounts}, self._files)
        for mount in mounts:
            if (directory := unreported.pop(mount.device, None)) is None:
                continue
            uuid, lockspace = _read_attribute(directory / "uuid").lower(), directory.name.partition(":")[2]
            key = mount.source, uuid
            reader = self._readers[key] = previous.get(key) or JournalReader(mount.source)
            if key in previous:
                reader.poll(time.monotonic())
            item = StorageItem(
                kind=StorageKind.GFS2,
                name=mount.point,
                condition=Condition.OK,
                devices=(mount.source,),
                identity=uuid,
                size_bytes=512 * int(_read_attribute(self._sysfs / "dev/block" / mount.device / "size") or 0),
                lockspace=lockspace if lockspace in spaces else "",
                volume_group=next((volume.group for volume in volumes if volume.number == mount.device), ""),
                journals=reader.journals,
            )
            yield _assess_mount(item, directory, spaces.get(lockspace), reader.problem, len(cluster.nodes))


def _list_unmounted(cluster: Cluster, mounted: set[str], files: DlmFiles | None) -> Iterator[StorageItem]:
    """Yield the configured mounts that are certainly absent. One has failed unless the cluster has unmounted it.

    An unknown mount point may be a configured one behind a symbolic link, which cannot be resolved without blocking.
    """
    configured = {mount.mountpoint for mount in cluster.dlm.mounts} if cluster.dlm else set()
    if mounted <= configured:
        for point in sorted(configured - mounted):
            item = StorageItem(
                kind=StorageKind.GFS2, name=point, condition=Condition.INACTIVE, detail="it is not mounted"
            )
            is_expected = files is not None and files.locate_mount_record(point).is_symlink()
            if is_expected and all(mount.point != point for mount in list_mounts()):  # it may be new
                remedy = "run on that node: standfast storage-service gfs2 start"
                item = replace(item, condition=Condition.FAILED, detail="it was unmounted", remedy=remedy)
            yield item


def parse_lockspace_listing(text: str) -> dict[str, dict[str, str]]:
    """Return the fields that `dlm_tool ls` prints for each lockspace."""
    spaces: dict[str, dict[str, str]] = {}
    fields: dict[str, str] = {}
    for line in text.splitlines():
        key, _, value = line.partition("  ")
        if key == "name":
            fields = spaces[value.strip()] = {}
        fields[key] = value.strip()
    return spaces


def list_shared_groups(lockspaces: Iterable[str]) -> list[str]:
    """Return the volume groups that lvmlockd has started, given the names of all lockspaces."""
    return [
        name.removeprefix("lvm_") for name in lockspaces if name.startswith("lvm_") and name != "lvm_global"
    ]


def list_active_volumes(sysfs: Path = _SYSFS) -> Iterator[LogicalVolume]:
    """Yield the active logical volumes. Their device names are GROUP-VOLUME, with other hyphens doubled."""
    for directory in sorted(sysfs.glob("block/dm-*")):
        name = _read_attribute(directory / "dm/name")
        if _read_attribute(directory / "dm/uuid").startswith("LVM-") and (
            group := re.match(r"(?:[^-]|--)+", name)
        ):
            disks = tuple(f"/dev/{path.name}" for path in directory.glob("slaves/*"))
            yield LogicalVolume(
                group[0].replace("--", "-"), f"/dev/mapper/{name}", _read_attribute(directory / "dev"), disks
            )


def _describe_lockspace(name: str, fields: Mapping[str, str] | None, cluster: Cluster) -> StorageItem:
    item = StorageItem(kind=StorageKind.LOCKSPACE, name=name, condition=Condition.OK)
    if fields is None:
        detail = "dlm_controld does not report its state"
        return replace(item, condition=Condition.UNKNOWN, detail=detail, remedy="see: dlm_tool status")
    if "new status" not in fields:
        return item
    cause = fields["new status"].removeprefix("wait ")
    lost = set(fields.get("members", "").split()) - set(fields.get("new members", "").split())
    victims = tuple(node.name for node in cluster.nodes if cause == "fencing" and str(node.nodeid) in lost)
    awaited = _WAITS.get(cause, "the other nodes to confirm a membership change")
    return replace(
        item,
        condition=Condition.BLOCKED,
        detail="" if victims else f"it waits for {awaited}",
        waits_for=victims,
        remedy="see: standfast fence history" if cause == "fencing" else "see: standfast status",
    )


def _assess_mount(
    item: StorageItem, directory: Path, space: StorageItem | None, disk_problem: str, nodes: int
) -> StorageItem:
    """Return the item with its most serious problem. `directory` is the file system's in sysfs."""
    condition, remedy = Condition.BLOCKED, "see the kernel log: dmesg"
    if _read_attribute(directory / "withdraw") == "1":
        condition, detail = Condition.FAILED, "it has withdrawn after an I/O or consistency error"
        remedy = WITHDRAWAL_REMEDY
    elif space is not None and space.has_problem:
        return replace(
            item,
            condition=space.condition,
            detail=space.detail,
            remedy=space.remedy,
            waits_for=space.waits_for,
        )
    elif disk_problem:
        detail = disk_problem
    elif _read_attribute(directory / "lock_module/block") == "1":
        detail = "it waits for lock and journal recovery"
    elif _read_attribute(directory / "freeze") == "1":
        detail, remedy = "it is frozen", "when the snapshot or backup is complete, run fsfreeze --unfreeze"
    elif missing := describe_missing_journals(item, nodes):
        condition, (detail, remedy) = Condition.DEGRADED, missing
    else:
        return item
    return replace(item, condition=condition, detail=detail, remedy=remedy)


class JournalReader:
    """Follows a child process that counts a file system's journals, which also shows whether its disk responds.

    The child exits when this object is discarded or the process ends, because that closes its socket.
    """

    def __init__(self, device: str) -> None:
        self.journals = 0
        self.problem = ""
        self._device = device
        self._reading_since_s: float | None = None
        self._socket, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        weakref.finalize(self, self._socket.close)
        with theirs:
            command = build_module_command(gfs2_disk.__name__, device)
            self.child = subprocess.Popen(
                command, stdin=theirs.fileno(), stdout=theirs.fileno(), stderr=subprocess.DEVNULL, cwd="/"
            )

    def poll(self, now_s: float) -> None:
        """Update `journals` and `problem` without blocking."""
        with suppress(BlockingIOError):
            while word := self._socket.recv(64, socket.MSG_DONTWAIT).strip():
                self._reading_since_s = now_s if word == gfs2_disk.READING else None
                if word.isdigit():
                    self.journals, self.problem = int(word), ""
                elif word == gfs2_disk.UNREADABLE:
                    self.problem = f"its disk {self._device} cannot be read"
        if self._reading_since_s is not None and now_s - self._reading_since_s >= DISK_HUNG_S:
            self.problem = f"it waits for its disk {self._device}, which does not respond"


def _run_dlm_tool() -> str:
    command = (shutil.which("dlm_tool") or "/usr/sbin/dlm_tool", "ls")
    result = try_program(command, timeout_s=DLM_TOOL_S_MAX)
    return "" if result is None else result.stdout[:LISTING_BYTES_MAX]


def _read_attribute(path: Path) -> str:
    try:
        return path.read_text(errors="replace").strip()
    except OSError:
        return ""
