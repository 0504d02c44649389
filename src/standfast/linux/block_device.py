"""Inspects block devices, and reads and writes them past the page cache, which is stale on a shared disk.

Every function that reads a disk blocks for as long as the disk hangs. `inspect_device` and `list_devices` do no disk I/O.

Source: open(2), O_DIRECT and O_EXCL; wipefs(8); kernel, Documentation/ABI/stable/sysfs-block.
"""

import errno
import mmap
import os
import shutil
import stat
import subprocess
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Self

from msgspec import Struct

from standfast.decoding import UnreadableError, from_json
from standfast.errors import StandfastError
from standfast.linux.programs import run_program

SBD, QUORUM_DISK, UNKNOWN_DATA = "sbd", "qdisk", "unknown"
"""Signature kinds in addition to libblkid's, such as ext4, gfs2, LVM2_member and gpt."""

_MAGICS = {SBD: b"SBD_SBD_", QUORUM_DISK: (0x00DEBB1E).to_bytes(4, "little")}
_DESCRIPTIONS = {SBD: "an sbd header", QUORUM_DISK: "a quorum disk label", UNKNOWN_DATA: "unrecognized data"}
_PROBED_BYTES = 1 << 20
_SYSFS_SECTOR = 512
_BY_NUMBER = Path("/sys/dev/block")


class DiskError(StandfastError):
    """A disk is missing, unreadable or unsuitable."""


class BlockDevice(Struct, frozen=True, kw_only=True):
    """The kernel's description of a disk or partition."""

    path: str
    number: str  # major:minor
    size: int  # bytes
    sector_size: int
    read_only: bool
    identity: str  # WWID or serial number, equal on all nodes; empty if the device has none
    holders: tuple[str, ...]  # devices stacked on this one, such as a multipath map


class MultipathMap(Struct, frozen=True):
    """A device of multipathd. It claims its `paths`, which then cannot be mounted or exported."""

    name: str
    wwid: str
    paths: tuple[str, ...]


class Signature(Struct, frozen=True):
    """Recognized contents of a disk."""

    kind: str
    label: str = ""
    uuid: str = ""

    def describe(self) -> str:
        """Return a noun phrase for messages."""
        text = _DESCRIPTIONS.get(self.kind, f"a signature of type {self.kind}")
        return f"{text} (label {self.label!r})" if self.label else text


class DirectDisk:
    """An open block device with direct, synchronous I/O. Offsets must be multiples of the sector size.

    Opening raises DiskError. Reads and writes raise OSError, also for a partial transfer.
    """

    def __init__(self, path: str, *, writable: bool = False) -> None:
        self.device = inspect_device(path)
        mode = os.O_RDWR | os.O_DSYNC if writable else os.O_RDONLY
        try:
            self._descriptor = os.open(path, mode | os.O_DIRECT)
        except OSError as error:
            raise _build_access_error(path, error) from None

    def read(self, offset: int, length: int) -> bytes:
        """Return `length` bytes."""
        with self._allocate_buffer(length) as buffer:
            _require_complete(os.preadv(self._descriptor, [buffer], offset), len(buffer))
            return buffer[:length]

    def write(self, offset: int, data: bytes) -> None:
        """Write durably, padding the last sector with zeros."""
        with self._allocate_buffer(len(data)) as buffer:
            buffer.write(data)
            _require_complete(os.pwrite(self._descriptor, buffer, offset), len(buffer))

    def drop_cache(self) -> None:
        """Discard cached pages, so that programs without direct I/O see what other nodes have written."""
        os.posix_fadvise(self._descriptor, 0, 0, os.POSIX_FADV_DONTNEED)

    def close(self) -> None:
        """Close the device. Further calls have no effect."""
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            os.close(descriptor)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exception: object) -> None:
        self.close()

    def _allocate_buffer(self, length: int) -> mmap.mmap:
        return mmap.mmap(-1, length + -length % self.device.sector_size)


def inspect_device(path: str) -> BlockDevice:
    """Describe the block device at `path`. Raises DiskError."""
    try:
        status = Path(path).stat()
    except FileNotFoundError, NotADirectoryError, ValueError:
        raise DiskError(
            f"disk {path} does not exist", remedy="list this node's disks with: lsblk", code="disk-missing"
        ) from None
    except OSError as error:
        raise _build_access_error(path, error) from None
    if not stat.S_ISBLK(status.st_mode):
        raise DiskError(
            f"{path} is not a block device", remedy="list this node's disks with: lsblk", code="disk-missing"
        )
    number = format_device_number(status.st_rdev)
    directory = (_BY_NUMBER / number).resolve()
    partition = read_attribute(directory / "partition")
    whole = directory.parent if partition else directory
    identities = (read_attribute(whole / name) for name in ("wwid", "device/wwid", "dm/uuid", "serial"))
    identity = next(filter(None, identities), "")
    return BlockDevice(
        path=path,
        number=number,
        size=int(read_attribute(directory / "size") or 0) * _SYSFS_SECTOR,
        sector_size=int(read_attribute(whole / "queue/logical_block_size") or _SYSFS_SECTOR),
        read_only=read_attribute(directory / "ro") == "1",
        identity=f"{identity}-part{partition}" if identity and partition else identity,
        holders=tuple(sorted(_get_device_path(holder) for holder in directory.glob("holders/*"))),
    )


def list_devices() -> list[BlockDevice]:
    """Return the non-empty disks and partitions in /dev. A multipath map replaces its individual paths."""
    devices = []
    for directory in _BY_NUMBER.glob("*"):
        with suppress(DiskError, OSError):
            if find_multipath_map(directory) is None:
                devices.append(inspect_device(_get_device_path(directory)))
    return sorted((device for device in devices if device.size), key=lambda device: device.path)


def find_multipath_map(directory: Path) -> MultipathMap | None:
    """Return the map of which a disk or partition is a path, given its directory in sysfs."""
    for holder in (*directory.glob("holders/*"), *directory.glob("../holders/*")):
        if (uuid := read_attribute(holder / "dm/uuid")).startswith("mpath-"):
            paths = tuple(sorted(f"/dev/{path.name}" for path in holder.glob("slaves/*")))
            return MultipathMap(read_attribute(holder / "dm/name"), uuid.removeprefix("mpath-"), paths)
    return None


def find_stable_path(path: str) -> str:
    """Return a name for the device that survives reboots, or `path` if udev provides none."""
    target = os.path.realpath(path)
    for pattern in ("dm-uuid-*", "wwn-*", "nvme-*", "scsi-*", "virtio-*"):
        for link in sorted(Path("/dev/disk/by-id").glob(pattern)):
            if os.path.realpath(link) == target:
                return str(link)
    return path


def is_in_use(path: str) -> bool:
    """Return whether this kernel has claimed the device or one of its partitions: for a mount, swap, LVM or RAID."""
    try:
        os.close(os.open(path, os.O_RDONLY | os.O_EXCL))
    except OSError as error:
        return error.errno == errno.EBUSY
    return False


def read_signatures(path: str) -> tuple[Signature, ...]:
    """Return what a disk contains. It is empty if it has no signature and its first and last MiB are zero.

    Raises DiskError.
    """
    with DirectDisk(path) as disk:
        length = min(_PROBED_BYTES, disk.device.size) or disk.device.sector_size
        try:
            edges = disk.read(0, length) + disk.read(disk.device.size - length, length)
        except OSError as error:
            raise _build_access_error(path, error) from None
        disk.drop_cache()
    found = [Signature(kind) for kind, magic in _MAGICS.items() if edges.startswith(magic)]
    found += _run_wipefs(path)
    if not found and edges.strip(b"\0"):
        return (Signature(UNKNOWN_DATA),)
    return tuple(dict.fromkeys(found))


def require_suitable_disk(path: str, *, min_size: int, allowed: Collection[str] = ()) -> BlockDevice:
    """Raise DiskError unless the disk can be formatted: writable, large enough, unused on this node, and empty.

    Signatures of the `allowed` kinds are accepted.
    """
    device = inspect_device(path)
    if device.read_only:
        raise DiskError(f"disk {path} is read-only; give this node write access to it", code="disk-read-only")
    if device.size < min_size:
        raise DiskError(
            f"disk {path} is too small: it has {device.size:,} bytes; use a disk of at least {min_size:,} bytes",
            code="disk-too-small",
        )
    if is_in_use(path):
        user = ", ".join(device.holders) or "a mounted file system, swap or another program"
        raise DiskError(f"disk {path} is in use by {user}; see: lsblk {path}", code="disk-in-use")
    foreign = [signature for signature in read_signatures(path) if signature.kind not in allowed]
    if foreign:
        contents = " and ".join(signature.describe() for signature in foreign)
        raise DiskError(
            f"disk {path} is not empty: it contains {contents}; choose another disk or, if no machine needs "
            f"this data, erase it with: blkdiscard --force --zeroout {path}",
            code="disk-not-empty",
        )
    return device


def format_device_number(device: int) -> str:
    """Return a device number as `major:minor`."""
    return f"{os.major(device)}:{os.minor(device)}"


class _WipefsRow(Struct, frozen=True):
    type: str
    label: str | None
    uuid: str | None


class _WipefsListing(Struct, frozen=True):
    signatures: tuple[_WipefsRow, ...] = ()


def _run_wipefs(path: str) -> list[Signature]:
    """List the signatures that libblkid recognizes, without changing the disk."""
    program = shutil.which("wipefs") or "/sbin/wipefs"
    command = (program, "--no-act", "--json", "--output", "TYPE,LABEL,UUID", "--", path)
    try:
        result = run_program(command, timeout_s=None)
        result.check_returncode()
    except (OSError, subprocess.CalledProcessError) as error:
        reason = error.strerror if isinstance(error, OSError) else error.stderr.strip()
        raise DiskError(
            f"cannot examine disk {path} with wipefs (package util-linux): {reason}", code="disk-unreadable"
        ) from None
    try:
        listing = from_json(result.stdout.strip() or "{}", _WipefsListing, bytes_max=1 << 20)
    except UnreadableError as error:
        raise DiskError(
            f"cannot examine disk {path}: unexpected output of wipefs: {error}", code="disk-unreadable"
        ) from None
    return [Signature(row.type, row.label or "", row.uuid or "") for row in listing.signatures]


def _get_device_path(directory: Path) -> str:
    if name := read_attribute(directory / "dm/name"):
        return f"/dev/mapper/{name}"
    return "/dev/" + directory.resolve().name.replace("!", "/")


def read_attribute(path: Path) -> str:
    """Return a sysfs or configfs attribute on one line, or "" if it cannot be read."""
    try:
        return " ".join(path.read_text(errors="replace").split())
    except OSError:
        return ""


def _require_complete(transferred: int, requested: int) -> None:
    if transferred != requested:
        raise OSError(errno.EIO, f"only {transferred} of {requested} bytes were transferred")


def _build_access_error(path: str, error: OSError) -> DiskError:
    needs_root = isinstance(error, PermissionError) and os.geteuid() != 0
    remedy = "run this command as root" if needs_root else "check its connection and the kernel log: dmesg"
    return DiskError(f"cannot access disk {path}: {error.strerror}", remedy=remedy, code="disk-unreadable")
