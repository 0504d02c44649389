"""What this node remembers: its boot, and the epoch that its disk has."""

import logging
from pathlib import Path

from standfast.cluster.epoch import Epoch
from standfast.node.files.files import read_file
from standfast.node.files.full_disk_file import lay_spare, replace_by_spare

BOOT_ID_FILE = Path("/proc/sys/kernel/random/boot_id")
EPOCH_BYTES = 64  # length of the file, filled up with blanks; two numbers of 20 digits fit

logger = logging.getLogger(__name__)


def read_boot_id(override: str) -> str:
    """Return the id of this boot: `override` where it is not empty, else the kernel's. Raises OSError."""
    return override or BOOT_ID_FILE.read_text().strip()


def read_epoch(path: Path) -> Epoch:
    """Return the last epoch that is remembered, number 0 where there is none. Raises OSError.

    The file holds its number and the view in which it began; a file of the first form holds the number alone.
    What a loss of power made of it counts as missing: who remembers nothing vouches for nothing (decision 6).
    """
    try:
        words = read_file(path).decode(errors="replace").split()
    except FileNotFoundError:
        return Epoch()
    if not (1 <= len(words) <= 2 and all(w.isascii() and w.isdigit() and len(w) < 20 for w in words)):
        text = "it is damaged, and counts as missing; the next epoch is written over it"
        logger.warning("epoch.unreadable", extra={"file": str(path), "text": text})
        return Epoch()
    number, view, *_ = (*(int(word) for word in words), 0)
    return Epoch(number=number, view=view)


def write_epoch(path: Path, epoch: Epoch) -> None:
    """Remember an epoch, whatever happens to the power, on a full disk too. Waits for the disk. Raises OSError."""
    line = f"{epoch.number} {epoch.view}"
    replace_by_spare(path, f"{line:<{EPOCH_BYTES - 1}}\n".encode())


def make_room_for_epochs(path: Path) -> None:
    """Take the room on the disk that the next epoch needs, while there is some. Waits for the disk. Raises OSError."""
    lay_spare(path, EPOCH_BYTES)
