"""What a node keeps of its turn on its disk, where the cluster may not hear it: the daemon restarts, the machine boots."""

import os
from pathlib import Path

from msgspec import Struct, json

from standfast.decoding import UnreadableError, from_json
from standfast.wire.paths import paths_under

NOTE_BYTES_MAX = 4 * 1024 * 1024  # the names of 10,000 services fit


class TurnNote(Struct, frozen=True, kw_only=True):
    """Of the rollout `id`. `running` are the services that ran before the turn, the next two what had failed then.

    `step` is the one in which the work began, `pid` its process in `boot`; `status` is how it ended, negative by a signal.
    """

    id: str
    unit: str = ""  # that does the work, where no command does
    running: tuple[str, ...] = ()
    failed_units: tuple[str, ...] = ()
    unfinished_packages: tuple[str, ...] = ()
    step: int | None = None
    boot: str = ""
    pid: int = 0
    status: int | None = None


def note_path(prefix: str) -> Path:
    """Return where it is."""
    return Path(paths_under(prefix).state_dir, "rollout.json")


def read_note(path: Path) -> TurnNote:
    """Return the note; one of no rollout where there is none, or a damaged one."""
    try:
        with path.open("rb") as file:
            return from_json(file.read(NOTE_BYTES_MAX + 1), TurnNote, bytes_max=NOTE_BYTES_MAX)
    except (OSError, UnreadableError):
        return TurnNote(id="")


def write_note(path: Path, note: TurnNote) -> None:
    """Put it on the disk. Raises OSError."""
    beside = path.with_name(f".{path.name}.{os.getpid()}")
    with beside.open("wb") as file:
        file.write(json.encode(note))
        file.flush()
        os.fsync(file.fileno())
    beside.replace(path)
    folder = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)
