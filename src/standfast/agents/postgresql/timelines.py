"""WAL positions and timeline histories, and how a standby can rejoin a primary.

Pure. Source: the PostgreSQL documentation, "Timelines" and "pg_lsn Type".
"""

import re
from enum import Enum, auto

from standfast.wire.replica_agent import Branch

History = tuple[Branch, ...]

_SWITCH = re.compile(r"^[ \t]*([0-9]{1,10})[ \t]+([0-9A-F]{1,8}/[0-9A-F]{1,8})\b", re.MULTILINE)


class Rejoin(Enum):
    """What a standby must do to replicate from a primary."""

    FOLLOW = auto()
    WAIT = auto()  # until it has replayed its own WAL
    REWIND = auto()
    SEED = auto()


def parse_lsn(text: str) -> int:
    """Return the byte position of an LSN such as 0/3000060."""
    high, _, low = text.partition("/")
    return int(high, 16) << 32 | int(low, 16)


def parse_history(timeline: int, text: str) -> History:
    """Return a timeline's ancestors and the timeline itself, given its history file."""
    switches = _SWITCH.findall(text)
    names = (*(name for name, _ in switches), str(timeline))
    starts = (0, *(parse_lsn(lsn) for _, lsn in switches))
    return tuple(map(Branch, names, starts))


def choose_rejoin(own: History, replayed: int, end: int, primary: History, oldest_wal: int) -> Rejoin:
    """Compare a standby whose WAL may reach up to `end` with a primary whose WAL begins at `oldest_wal`."""
    if own != primary[: len(own)]:
        # pg_rewind cannot tell two timelines with the same number apart.
        return Rejoin.SEED if own[-1].name == primary[-1].name else Rejoin.REWIND
    if len(own) < len(primary) and end > (fork := primary[len(own)].start):
        return Rejoin.REWIND if replayed > fork else Rejoin.WAIT
    return Rejoin.SEED if end < oldest_wal else Rejoin.FOLLOW
