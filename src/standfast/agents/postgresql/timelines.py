"""WAL positions and timeline histories, and how a standby can rejoin a primary.

Two promotions that do not know of each other choose the same timeline number, often at the same position. Each
promotion therefore has a random origin, in a comment above its line in the history file.

Pure. Source: the PostgreSQL documentation, "Timelines" and "pg_lsn Type".
"""

import re
from collections.abc import Iterable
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


def cut_history_file(text: str, timeline: int) -> str:
    """Return the history file of a timeline as its promotion wrote it, given its own or that of a descendant."""
    ends = [found.end() for found in _ENTRY.finditer(text) if found[2] and int(found[2]) < timeline]
    return text[: ends[-1]] + text[ends[-1] :].partition("\n")[0] + "\n" if ends else ""


def remove_pending_origins(text: str) -> str:
    """Return a history file without the comments that were appended to it for the next promotion."""
    lines = text.splitlines(keepends=True)
    while lines and lines[-1].startswith(ORIGIN_COMMENT):
        lines.pop()
    return "".join(lines)


def is_on_timeline(history: History, timeline: int, position: int) -> bool:
    """Return whether a history reaches a position on this timeline."""
    return [branch.name for branch in history if branch.start <= position][-1:] == [str(timeline)]


def name_segment(history: History, position: int, segment_bytes: int) -> str:
    """Return the WAL file from which a history's position is recovered. At a fork, it is the new timeline's."""
    number = position // segment_bytes
    timeline = [branch.name for branch in history if branch.start // segment_bytes <= number][-1]
    return f"{int(timeline):08X}{position >> 32:08X}{position % 2**32 // segment_bytes:08X}"


def is_segment_of(history: History, name: str, segment_bytes: int) -> bool:
    """Return whether the recovery of a history reads this WAL segment."""
    return name == name_segment(
        history, int(name[8:16], 16) << 32 | int(name[16:], 16) * segment_bytes, segment_bytes
    )


def find_reused_timelines(own: Iterable[Branch], primary: History) -> set[int]:
    """Return the numbers that stand for one timeline on a copy, and for another in the primary's history."""
    return {int(branch.name) for branch in {*own} - {*primary}} & {int(branch.name) for branch in primary}


def choose_rejoin(
    own: History, newest: History, replayed: int, end: int, *, primary: History, oldest_wal: int
) -> Rejoin:
    """Compare a standby whose WAL may reach up to `end` with a primary whose WAL begins at `oldest_wal`.

    The standby is replaying `own`. `newest` is its latest history file, which the server tries to reach.
    """
    # Neither the server nor pg_rewind can tell two timelines with the same number apart.
    if find_reused_timelines((*own, *newest), primary):
        return Rejoin.SEED
    if any(history != primary[: len(history)] for history in (own, newest)):
        return Rejoin.REWIND
    if len(own) < len(primary) and end > (fork := primary[len(own)].start):
        return Rejoin.REWIND if replayed > fork else Rejoin.WAIT
    return Rejoin.SEED if end < oldest_wal else Rejoin.FOLLOW
