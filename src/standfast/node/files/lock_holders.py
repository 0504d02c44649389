"""Stores one file for each local holder of an application lock, so that the next daemon of this boot adopts it."""

import logging
from pathlib import Path

from msgspec import Struct

from standfast.cluster.locks.table import Claim
from standfast.decoding import UnreadableError
from standfast.ids import BootId
from standfast.linux.file_replacement import remove_file, replace_file
from standfast.linux.files import read_typed_json
from standfast.wire.checksum import encode_with_checksum

logger = logging.getLogger(__name__)


class HolderRecord(Struct, frozen=True, kw_only=True):
    """A claim and the process that made it. `lost` is the reason why the lock was revoked."""

    claim: Claim
    boot_id: BootId
    start_time: str
    descendants: bool
    lost: str = ""


def write_holder(directory: Path, record: HolderRecord) -> None:
    """Create or replace a holder's file. It need not survive a power loss. Raises OSError."""
    replace_file(directory / record.claim.id, encode_with_checksum(record))


def read_holders(directory: Path, boot_id: BootId) -> list[HolderRecord]:
    """Return the holders of this boot, and remove other files. Raises OSError."""
    records = []
    for path in sorted(directory.glob("[!.]*")):
        try:
            if (record := read_typed_json(path, HolderRecord)).boot_id == boot_id:
                records.append(record)
                continue
        except UnreadableError as failure:
            logger.warning("lock.unreadable", extra={"file": str(path), "reason": str(failure)})
        remove_file(path)
    return records
