"""The files in /run through which standfastd and qdiskd communicate, so that either can restart without the other."""

from pathlib import Path

from msgspec import Struct

from standfast.conf.messaging import QuorumDisk
from standfast.decoding import UnreadableError
from standfast.linux.files import read_typed_json
from standfast.membership.disk_election import DiskElection
from standfast.wire.health import WarningFields

SETTINGS_FILE, STATE_FILE, LOCK_FILE = "qdiskd-settings.json", "qdiskd-state.json", "qdiskd.lock"


class Settings(Struct, frozen=True, kw_only=True):
    """Written by standfastd from the active configuration; cluster.conf itself may contain unapplied edits."""

    cluster: str
    nodeid: int
    disk: QuorumDisk
    daemon_pid: int
    services: int  # the number that this node owns


class State(Struct, frozen=True, kw_only=True):
    """Written by qdiskd, for status reports and for its successor after a restart."""

    updated_ms: int  # since boot
    ring: int
    election: DiskElection
    path: str
    identity: str
    error: str  # of the last cycle: "what is wrong; what to do"
    passing: tuple[bool | None, ...]  # for each heuristic; None before its first result
    is_fit: bool  # the score is sufficient
    error_fields: WarningFields | None = None  # of `error`


def read_run_file[Record](path: Path, kind: type[Record]) -> Record | None:
    """Return the contents of a file, or None if it is missing or invalid."""
    try:
        return read_typed_json(path, kind)
    except OSError, UnreadableError:
        return None
