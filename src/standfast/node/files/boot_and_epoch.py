"""Reads the boot id, and stores this node's last epoch on disk.

The boot note tells the next daemon that unfencing was done during this boot, and which services are known to be
stopped. After a reboot, it is missing or has a different boot id.
"""

import logging
from collections.abc import Iterable
from pathlib import Path

from msgspec import Struct, json

from standfast.cluster.replication.epoch import Epoch
from standfast.decoding import UnreadableError
from standfast.ids import BootId, ServiceName
from standfast.linux import files

BOOT_ID_FILE = Path("/proc/sys/kernel/random/boot_id")
EPOCH_BYTES = 64  # file size, padded with spaces; fits two 20-digit numbers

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
    files.replace_or_overwrite_file(path, json.encode(InitialStopRecord(boot_id, tuple(services))))


def read_boot_id(override: str) -> str:
    """Return `override` if it is not empty, otherwise the kernel's boot id. Raises OSError."""
    return override or BOOT_ID_FILE.read_text().strip()


def read_epoch(path: Path) -> Epoch:
    """Return the stored epoch, or epoch 0 if there is none. Raises OSError.

    The file holds the epoch number and the view in which it began; the original format has only the number. A file
    damaged by a power failure counts as missing. That is safe, because a node without an epoch vouches for nothing
    (docs/dev/decisions/epochs.md).
    """
    try:
        fields = files.read_file(path).decode(errors="replace").split()
    except FileNotFoundError:
        return Epoch()
    if not (1 <= len(fields) <= 2 and all(w.isascii() and w.isdigit() and len(w) < 20 for w in fields)):
        text = "the file is corrupt and is ignored; the next epoch overwrites it"
        logger.warning("epoch.unreadable", extra={"file": str(path), "text": text})
        return Epoch()
    number, view, *_ = (*(int(word) for word in fields), 0)
    return Epoch(number=number, view=view)


def write_epoch(path: Path, epoch: Epoch) -> None:
    """Store an epoch so that it survives a power failure, even on a full disk. Blocks on fsync. Raises OSError."""
    line = f"{epoch.number} {epoch.view}"
    files.replace_by_spare(path, f"{line:<{EPOCH_BYTES - 1}}\n".encode())


def reserve_epoch_space(path: Path) -> None:
    """Preallocate the disk space for the next epoch. Blocks on fsync. Raises OSError."""
    files.preallocate_spare(path, EPOCH_BYTES)
