"""WAL positions and timeline histories, and how a standby can rejoin a primary.

Two promotions that do not know of each other choose the same timeline number, often at the same position. Each
promotion therefore has a random origin, in a comment above its line in the history file.

Pure. Source: the PostgreSQL documentation, "Timelines" and "pg_lsn Type".
"""

import re
from enum import Enum, auto

from standfast.wire.replica_agent import Branch

History = tuple[Branch, ...]

ORIGIN_COMMENT = "# Standfast promotion "

_ENTRY = re.compile(
    rf"^(?:{ORIGIN_COMMENT}([0-9a-f]{{1,32}})\b|[ \t]*([0-9]{{1,10}})[ \t]+([0-9A-F]{{1,8}}/[0-9A-F]{{1,8}})\b)",
    re.MULTILINE,
)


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
    history: list[Branch] = []
    start, origin, next_origin = 0, "", ""
    for comment, name, end in _ENTRY.findall(text):
        if not comment:
            history.append(Branch(name, start, origin))
            start, origin = parse_lsn(end), next_origin
        next_origin = comment
    return (*history, Branch(str(timeline), start, origin))


def choose_rejoin(
    own: History, newest: History, replayed: int, end: int, *, primary: History, oldest_wal: int
) -> Rejoin:
    """Compare a standby whose WAL may reach up to `end` with a primary whose WAL begins at `oldest_wal`.

    The standby is replaying `own`. `newest` is its latest history file, which the server tries to reach.
    """
    # Neither the server nor pg_rewind can tell two timelines with the same number apart.
    if {branch.name for branch in {*own, *newest} - {*primary}} & {branch.name for branch in primary}:
        return Rejoin.SEED
    if any(history != primary[: len(history)] for history in (own, newest)):
        return Rejoin.REWIND
    if len(own) < len(primary) and end > (fork := primary[len(own)].start):
        return Rejoin.REWIND if replayed > fork else Rejoin.WAIT
    return Rejoin.SEED if end < oldest_wal else Rejoin.FOLLOW
