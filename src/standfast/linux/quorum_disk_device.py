"""Finds, formats, reads and writes quorum disks. Only the search has a timeout; other calls block while a disk hangs."""

import os
import threading
import time

from msgspec import Struct

from standfast.linux.block_device import (
    QUORUM_DISK,
    BlockDevice,
    DirectDisk,
    DiskError,
    inspect_device,
    list_devices,
    require_suitable_disk,
)
from standfast.linux.waiting import pause
from standfast.wire import quorum_disk as layout
from standfast.wire.quorum_disk import NODE_IDS, Header, StatusBlock

SCAN_TIMEOUT_S = 10.0
NAMED_DEVICES_MAX = 4

_scans: dict[str, threading.Thread] = {}  # by path, so that a hung device occupies only one thread


class FoundDisk(Struct, frozen=True):
    """A device with a quorum disk label."""

    device: BlockDevice
    header: Header

    @property
    def path(self) -> str:
        """The device's path on this node."""
        return self.device.path


class DiskScan(Struct, frozen=True):
    """The result of a search for quorum disks."""

    disks: list[FoundDisk]
    unreadable: list[str]  # the paths of devices that failed or did not respond

    def describe_unreadable(self) -> str:
        """Return a remark to append to a "not found" message, or "" if every device was read."""
        named, rest = self.unreadable[:NAMED_DEVICES_MAX], self.unreadable[NAMED_DEVICES_MAX:]
        more = f" and {len(rest)} more" if rest else ""
        return f" (cannot read {', '.join(named)}{more})" if named else ""


def scan_disks(label: str = "") -> DiskScan:
    """Search all devices for quorum disks, or only for those with this label."""
    found: list[FoundDisk] = []
    paths = [device.path for device in list_devices()]
    unread = set(paths)

    def scan(path: str) -> None:
        try:
            found.append(_read_label(path))
        except DiskError as error:
            if error.code == "disk-unreadable":
                return
        unread.discard(path)

    started = []
    for path in paths:
        if path not in _scans or not _scans[path].is_alive():
            _scans[path] = threading.Thread(target=scan, args=(path,), daemon=True)
            try:
                _scans[path].start()
            except RuntimeError:  # no thread is available, so the device counts as unreadable
                continue
            started.append(_scans[path])
    deadline = time.monotonic() + SCAN_TIMEOUT_S
    for thread in started:
        thread.join(max(0.0, deadline - time.monotonic()))
    disks = sorted((disk for disk in found if label in {"", disk.header.label}), key=lambda disk: disk.path)
    return DiskScan(disks, [path for path in paths if path in unread])


def find_quorum_disk(label: str, device: str) -> FoundDisk:
    """Return the usable disk with this label or, without a label, at this path. Raises DiskError."""
    scan = scan_disks(label) if label else DiskScan([_read_label(device)], [])
    if not (disks := scan.disks):
        raise DiskError(
            f'no readable disk has the label "{label}"{scan.describe_unreadable()}',
            remedy="list this node's quorum disks with: standfast storage quorum-disk list",
            code="quorum-disk-missing",
        )
    if len({_identify_device(disk.device) for disk in disks}) > 1:
        raise DiskError(
            f'the label "{label}" is on several disks: {", ".join(disk.path for disk in disks)}',
            remedy="relabel all but one with: standfast storage quorum-disk init",
            code="quorum-disk-duplicate",
        )
    disk = disks[0]
    if disk.device.read_only:
        raise DiskError(
            f"disk {disk.path} is read-only",
            remedy="give this node write access to it",
            code="disk-read-only",
        )
    if disk.header.sector_size not in {0, disk.device.sector_size}:
        raise DiskError(
            f"disk {disk.path} has {disk.device.sector_size}-byte sectors, but was labelled with "
            f"{disk.header.sector_size}-byte sectors",
            remedy="initialize it again with: standfast storage quorum-disk init",
            code="quorum-disk-invalid",
        )
    return disk


def check_can_format(path: str, label: str) -> None:
    """Raise DiskError unless the label is valid and unique, and the device is empty or a quorum disk."""
    if (
        not label.isprintable()
        or label != label.strip()
        or not 0 < len(label.encode()) <= layout.LABEL_BYTES_MAX
    ):
        raise DiskError(
            f"invalid label; use 1 to {layout.LABEL_BYTES_MAX} bytes of printable text without surrounding spaces",
            code="quorum-disk-invalid",
        )
    size = layout.compute_disk_size(inspect_device(path).sector_size)
    device = require_suitable_disk(path, min_size=size, allowed=(QUORUM_DISK,))
    for other in scan_disks(label).disks:
        if _identify_device(other.device) != _identify_device(device):
            raise DiskError(
                f'{other.path} already has the label "{label}"; choose another label',
                code="quorum-disk-duplicate",
            )


def format_quorum_disk(path: str, label: str) -> None:
    """Check the device, then write a label and empty status blocks. Raises DiskError."""
    check_can_format(path, label)
    with DirectDisk(path, writable=True) as disk:
        now_s, sector_size = int(time.time()), disk.device.sector_size
        header = Header(label=label, host=os.uname().nodename, created_s=now_s, sector_size=sector_size)
        records = (layout.encode_header(header), *(layout.encode_unused_block(n, now_s) for n in NODE_IDS))
        block_size = layout.compute_block_offset(1, sector_size)
        try:
            _require_idle(disk)
            disk.write(0, b"".join(record.ljust(block_size, b"\0") for record in records))
        except OSError as error:
            raise _build_io_error(path, error) from None


def read_blocks(disk: DirectDisk) -> dict[int, StatusBlock]:
    """Return the status blocks by node ID. Raises OSError."""
    size = layout.compute_block_offset(1, disk.device.sector_size)
    data = disk.read(size, size * len(NODE_IDS))
    return {nodeid: layout.decode_block(data[(nodeid - 1) * size : nodeid * size]) for nodeid in NODE_IDS}


class StatusExchange:
    """Performs a node's disk cycles."""

    def __init__(self, nodeid: int, label: str, device: str) -> None:
        self.found: FoundDisk | None = None
        self._nodeid, self._label, self._device = nodeid, label, device
        self._disk: DirectDisk | None = None

    def exchange_blocks(self, block: StatusBlock) -> dict[int, StatusBlock]:
        """Write this node's block, then read all blocks. Raises DiskError; the next call reopens the device."""
        if self.found is None or (self._disk is None and not block.claim):  # a claim is tied to its disk
            self.found = self._find_disk()
        try:
            return self._write_and_read(self.found, block)
        except (DiskError, OSError) as error:
            self.close()
            raise (_build_io_error(self.found.path, error) if isinstance(error, OSError) else error) from None

    def close(self) -> None:
        """Close the device."""
        if self._disk is not None:
            self._disk.close()
            self._disk = None

    def _find_disk(self) -> FoundDisk:
        try:
            return find_quorum_disk(self._label, self._device)
        except DiskError as error:
            if self.found is not None and error.code == "quorum-disk-missing":
                _read_label(self.found.path)  # raises the error that the search has skipped
            raise

    def _write_and_read(self, found: FoundDisk, block: StatusBlock) -> dict[int, StatusBlock]:
        if self._disk is None:
            self._disk = DirectDisk(found.path, writable=True)
            if any(b.claim and b.cluster not in {0, block.cluster} for b in read_blocks(self._disk).values()):
                raise DiskError(
                    f"{found.path} belongs to another cluster",
                    remedy="use another disk or, if that cluster no longer exists, "
                    "initialize it again with: standfast storage quorum-disk init",
                    code="quorum-disk-in-use",
                )
        if layout.decode_header(self._disk.read(0, layout.HEADER_BYTES)) != found.header:
            raise DiskError(
                f"the label on {found.path} was overwritten",
                remedy="see: standfast storage quorum-disk list",
                code="quorum-disk-missing",
            )
        offset = layout.compute_block_offset(self._nodeid, found.device.sector_size)
        self._disk.write(offset, layout.encode_block(self._nodeid, block, int(time.time())))
        blocks = read_blocks(self._disk)
        if blocks[self._nodeid] != block:
            raise DiskError(
                f"{found.path} did not return what this node wrote",
                remedy=f"check that no other machine uses it with node ID {self._nodeid}",
                code="quorum-disk-in-use",
            )
        return blocks


def _read_label(path: str) -> FoundDisk:
    with DirectDisk(path) as disk:
        try:
            header = layout.decode_header(disk.read(0, layout.HEADER_BYTES))
        except OSError as error:
            raise _build_io_error(path, error) from None
    if header is None:
        raise DiskError(
            f"{path} has no quorum disk label",
            remedy="check the path, or create one with: "
            f"standfast storage quorum-disk init {path} --label LABEL",
            code="quorum-disk-missing",
        )
    return FoundDisk(disk.device, header)


def _require_idle(disk: DirectDisk) -> None:
    before = read_blocks(disk)
    if layout.decode_header(disk.read(0, layout.HEADER_BYTES)) is None or set(before.values()) == {
        StatusBlock()
    }:
        return
    pause(layout.compute_activity_wait_s(before.values()))
    if writers := [str(nodeid) for nodeid, block in read_blocks(disk).items() if block != before[nodeid]]:
        raise DiskError(
            f"{disk.device.path} is in use as a quorum disk by node ID {', '.join(writers)}; "
            "first run there: service qdiskd stop",
            code="quorum-disk-in-use",
        )


def _identify_device(device: BlockDevice) -> str:
    """Return a key that is equal for all paths to one disk."""
    return device.identity or device.number


def _build_io_error(path: str, error: OSError) -> DiskError:
    return DiskError(
        f"cannot access disk {path}: {error.strerror}",
        remedy="check its connection and the kernel log: dmesg",
        code="disk-unreadable",
    )
