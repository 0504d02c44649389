"""What was done once in this boot, for the next daemon: access was given back, and which services surely do not run.

The file vanishes with the boot, or names another one.
"""

import logging
from collections.abc import Iterable
from pathlib import Path

from msgspec import Struct, json

from standfast.decoding import UnreadableError
from standfast.ids import BootId, ServiceName
from standfast.node.files.files import put_in_place, read_record

logger = logging.getLogger(__name__)


class BootNote(Struct, frozen=True):
    """`services` run here only by the cluster's doing, and did not run when this was noted.

    Earlier releases have those that ran here, too: for these, the note of what runs comes first.
    """

    boot_id: BootId
    services: tuple[ServiceName, ...] = ()


def read_note(path: Path, boot_id: BootId) -> BootNote | None:
    """Return what an earlier daemon of this boot has noted, None where none has.

    A note that cannot be read says that there was one: access is not given back twice, and any service may run.
    """
    try:
        note = read_record(path, BootNote)
    except FileNotFoundError:
        return None
    except (OSError, UnreadableError) as failure:
        logger.warning("boot.unreadable", extra={"file": str(path), "reason": str(failure)})
        return BootNote(boot_id)
    return note if note.boot_id == boot_id else None


def write_note(path: Path, boot_id: BootId, services: Iterable[ServiceName]) -> None:
    """Note these services for the next daemon of this boot, in any order. Raises OSError."""
    put_in_place(path, json.encode(BootNote(boot_id, tuple(services))))
