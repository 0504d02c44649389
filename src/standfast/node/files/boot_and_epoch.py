"""Reads the boot id, and stores this node's last epoch on disk.

The boot note tells the next daemon that unfencing was done during this boot, and which services are known to be
stopped. After a reboot, it is missing or has a different boot id.
"""

import logging
from binascii import crc_hqx
from collections.abc import Iterable
from pathlib import Path

from msgspec import Struct

from standfast.cluster.replication.epoch import Epoch
from standfast.decoding import UnreadableError
from standfast.ids import BootId, ServiceName
from standfast.linux import files
from standfast.node.files.damaged_files import save_damaged_file
from standfast.wire.checksum import encode_with_checksum

BOOT_ID_FILE = Path("/proc/sys/kernel/random/boot_id")
EPOCH_BYTES = 64  # file size; fits two 20-digit numbers and the checksum

logger = logging.getLogger(__name__)


class InitialStopRecord(Struct, frozen=True):
    """The initialization record of one boot.

    `services` were stopped when it was written, and only the cluster starts them.
    Earlier releases also list running services, so a stored resource tree takes precedence over this list.
    """

    boot_id: BootId
    services: tuple[ServiceName, ...] = ()


def read_initial_stop_record(path: Path, boot_id: BootId) -> InitialStopRecord | None:
    """Return the record that an earlier daemon of this boot wrote, or None.

    An unreadable file yields an empty record, so unfencing is not repeated and any service may be running.
    """
    try:
        note = files.read_typed_json(path, InitialStopRecord)
    except FileNotFoundError:
        return None
    except (OSError, UnreadableError) as failure:
        logger.warning("boot.unreadable", extra={"file": str(path), "reason": str(failure)})
        return InitialStopRecord(boot_id)
    return note if note.boot_id == boot_id else None


def write_initial_stop_record(path: Path, boot_id: BootId, services: Iterable[ServiceName]) -> None:
    """Record the stopped services, in any order, for the next daemon of this boot. Raises OSError."""
    files.replace_or_overwrite_file(path, encode_with_checksum(InitialStopRecord(boot_id, tuple(services))))


def read_boot_id(override: str) -> str:
    """Return `override` if it is not empty, otherwise the kernel's boot id. Raises OSError."""
    return override or BOOT_ID_FILE.read_text().strip()


def read_epoch(path: Path) -> Epoch:
    """Return the stored epoch, or epoch 0 if there is none. Raises OSError.

    The file holds the epoch number and the view in which it began; the original format has only the number. A
    damaged file counts as missing. That is safe, because a node without an epoch vouches for nothing
    (docs/dev/decisions/epochs.md).
    """
    try:
        epoch = _decode_epoch(files.read_file(path))
    except FileNotFoundError:
        return Epoch()
    if epoch is None:
        save_damaged_file(path)
        text = "the file is corrupt and is ignored; the next epoch overwrites it"
        logger.warning("epoch.unreadable", extra={"file": str(path), "text": text})
        return Epoch()
    return epoch


def is_epoch_from_earlier_release(path: Path) -> bool:
    """Whether the epoch file was last written by a release without checksums."""
    try:
        data = files.read_file(path)
    except OSError:
        return False
    return b"\t" not in data and _decode_epoch(data) is not None


def write_epoch(path: Path, epoch: Epoch) -> None:
    """Store an epoch so that it survives a power failure, even on a full disk. Blocks on fsync. Raises OSError."""
    files.replace_by_spare(path, _encode_epoch(epoch))


def reserve_epoch_space(path: Path) -> None:
    """Preallocate the disk space for the next epoch. Blocks on fsync. Raises OSError."""
    files.preallocate_spare(path, EPOCH_BYTES)


def _encode_epoch(epoch: Epoch) -> bytes:
    """Return the content of an epoch file.

    Earlier releases accept only white space after the numbers. The checksum is therefore written in the padding: a tab,
    then a CRC-16 with a space for each 0 bit and a tab for each 1 bit.
    """
    numbers = f"{epoch.number} {epoch.view}".encode()
    checksum = f"1{crc_hqx(numbers, 0xFFFF):016b}\n".replace("0", " ").replace("1", "\t").encode()
    return numbers.ljust(EPOCH_BYTES - len(checksum)) + checksum


def _decode_epoch(data: bytes) -> Epoch | None:
    """Return the epoch in a file of any release, or None if the file is damaged."""
    fields = data.split()
    if not (
        data.endswith(b"\n") and 1 <= len(fields) <= 2 and all(w.isdigit() and len(w) < 20 for w in fields)
    ):
        return None
    number, view, *_ = (*(int(word) for word in fields), 0)
    epoch = Epoch(number=number, view=view)
    return epoch if b"\t" not in data or data == _encode_epoch(epoch) else None
