"""The on-disk checkpoint of a node's rollout turn. It survives daemon restarts and reboots."""

from pathlib import Path

from msgspec import Struct, json

from standfast.decoding import UnreadableError, from_json
from standfast.linux.file_replacement import replace_file_durably
from standfast.wire.paths import paths_under

NOTE_BYTES_MAX = 4 * 1024 * 1024  # the names of 10,000 services fit


class TurnCheckpoint(Struct, frozen=True, kw_only=True):
    """The checkpoint of this node's turn in rollout `id`.

    `running` lists the services that ran before the turn, and the next three fields list what had already failed
    then. `step` is the step in which the command started, and `pid` is its process during boot `boot`. `status` is
    its exit status, negative if a signal killed it.
    """

    id: str
    unit: str = ""  # the systemd unit that runs instead of a command
    running: tuple[str, ...] = ()
    failed_endpoints: tuple[tuple[str, str], ...] = ()  # service and endpoint
    failed_units: tuple[str, ...] = ()
    unfinished_packages: tuple[str, ...] = ()
    step: int | None = None
    boot: str = ""
    pid: int = 0
    status: int | None = None


def get_checkpoint_path(prefix: str) -> Path:
    """Return the path of the checkpoint file."""
    return Path(paths_under(prefix).state_dir, "rollout.json")


def read_checkpoint(path: Path) -> TurnCheckpoint:
    """Return the checkpoint. If the file is missing or damaged, return one that belongs to no rollout."""
    try:
        with path.open("rb") as file:
            return from_json(file.read(NOTE_BYTES_MAX + 1), TurnCheckpoint, bytes_max=NOTE_BYTES_MAX)
    except OSError, UnreadableError:
        return TurnCheckpoint(id="")


def write_checkpoint(path: Path, note: TurnCheckpoint) -> None:
    """Write the checkpoint to disk. Raises OSError."""
    replace_file_durably(path, json.encode(note), mode=0o644)
