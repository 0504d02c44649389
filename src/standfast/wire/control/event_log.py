"""Reads the event log through the daemon, for users who may not open its files."""

from msgspec import Struct


class GetEventLog(Struct, frozen=True, tag="event-log"):
    """Request the lines of one file in the event log's directory, from a byte offset on."""

    name: str
    offset: int = 0


class EventLogLines(Struct, frozen=True, tag="event-log"):
    """The response to GetEventLog, in the file's format. `next_offset` is None at the end of the file."""

    text: str
    next_offset: int | None = None
