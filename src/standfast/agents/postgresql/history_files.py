"""Keeps the timeline history files in pg_wal such that the server can start, and can find the newest timeline.

The server looks for consecutive numbers, and a standby asks its source for each of them. A number that another
branch of the database has used therefore needs a file too.

Source: the PostgreSQL documentation, "Timelines".
"""

import re
from pathlib import Path

from standfast.agents.postgresql import wal_spool
from standfast.agents.postgresql.instance import ControlFile, Instance, read_text, update_file
from standfast.agents.postgresql.observation import locate_history_file, read_history, read_newest_history
from standfast.agents.postgresql.timelines import (
    History,
    cut_history_file,
    is_on_timeline,
    parse_history,
    remove_pending_origins,
)

PLACEHOLDER = "# Standfast: this timeline belongs to another branch of the database\n"


def write_history_file(instance: Instance, timeline: int, text: str) -> None:
    """Store a history file that the server must not archive."""
    path = locate_history_file(instance, timeline)
    (path.parent / "archive_status").mkdir(mode=0o700, exist_ok=True)
    update_file(path.parent / f"archive_status/{path.name}.done", "")
    update_file(path, text)


def restore_history_file(path: Path) -> None:
    """Make a history file identical to its other copies again, after a promotion has appended its origin to it."""
    if original := remove_pending_origins(read_text(path)):
        update_file(path, original)


def fill_gaps(instance: Instance) -> None:
    """Create the missing history files below the newest one."""
    history = read_newest_history(instance)
    newest, ancestors = int(history[-1].name), {int(branch.name) for branch in history}
    text = read_text(locate_history_file(instance, newest))
    for timeline in range(max(2, min(ancestors)), newest):
        if not locate_history_file(instance, timeline).exists():
            write_history_file(
                instance, timeline, cut_history_file(text, timeline) if timeline in ancestors else PLACEHOLDER
            )


def archive_skipped(instance: Instance, abandoned: Instance, timelines: range) -> None:
    """Have the agent archive a history file for each timeline of abandoned data.

    The archive may have refused those of another major version, and a recovery ends silently at the first missing
    number. Their own files are preferred to placeholders, because a duplicate must be identical.
    """
    for timeline in timelines:
        path = locate_history_file(abandoned, timeline)
        wal_spool.add_due_file(
            instance, path.name, cut_history_file(read_text(path), timeline) or PLACEHOLDER
        )


def is_skipped(instance: Instance, name: str) -> bool:
    """Return whether a file name is that of the history of a timeline that the copy has skipped."""
    return is_history_file(name) and read_text(instance.data / "pg_wal" / name) == PLACEHOLDER


def replace_history(instance: Instance, timeline: int, text: str) -> None:
    """Make a restored backup head for this timeline, whichever history files it came with."""
    for path in instance.data.glob("pg_wal/*.history"):
        path.unlink()
    if len(parse_history(timeline, text)) > 1:
        write_history_file(instance, timeline, text)


def remove_unreachable(instance: Instance) -> None:
    """Remove the newest history files while they branch off before the stopped copy's position, which prevents a start."""
    newest, control = int(read_newest_history(instance)[-1].name), instance.read_control_file()
    if (instance.data / "backup_label").exists():
        return
    for timeline in range(newest, max(control.timeline, control.recovery_timeline), -1):
        if is_reachable(read_history(instance, timeline), control):
            return
        locate_history_file(instance, timeline).unlink(missing_ok=True)


def is_reachable(history: History, control: ControlFile) -> bool:
    """Return whether a history contains the checkpoint and the minimum recovery point of a copy."""
    # A checkpoint's location is where its record begins, whereas a recovery point is where one ends.
    return is_on_timeline(history, control.timeline, control.checkpoint) and (
        control.recovery_point <= control.checkpoint
        or is_on_timeline(history, control.recovery_timeline, control.recovery_point - 1)
    )


def is_history_file(name: str) -> bool:
    """Return whether a file name is that of a timeline history."""
    return bool(re.fullmatch(r"[0-9A-F]{8}\.history", name))
