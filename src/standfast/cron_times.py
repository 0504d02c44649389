"""Parses the schedule and time zone of a cron resource, for its agent and `standfast config check`. Source:
crontab(5).
"""

from datetime import UTC, datetime, tzinfo
from pathlib import Path
from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError

SCHEDULE_CHARS_MAX = 300  # must fit into the job's saved state

_WORDS = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}


def read_schedule(text: str) -> str:
    """Validate a schedule and return its normalized fields. Raises ValueError with a message for the user."""
    fields = " ".join(_WORDS.get(text.lower(), text).split())
    try:
        if len(fields) > SCHEDULE_CHARS_MAX or not fields.isascii():
            raise CronSimError(f"more than {SCHEDULE_CHARS_MAX} characters, or unsupported characters")
        CronSim(fields, datetime.now(UTC))
    except (CronSimError, ValueError) as error:
        raise ValueError(
            f'schedule "{text[:SCHEDULE_CHARS_MAX]}" cannot be read: {str(error).lower()}; write minute, hour, day, '
            'month and weekday, such as "0 2 * * *"'
        ) from None
    return fields


def read_zone(name: str) -> tzinfo:
    """Return the named time zone, or the machine's for "". Raises ValueError with a message for the user."""
    if name:
        try:
            return ZoneInfo(name)
        except KeyError, ValueError, OSError:
            raise ValueError(f'timezone "{name}" is not known; see: timedatectl list-timezones') from None
    try:
        with Path("/etc/localtime").open("rb") as file:
            return ZoneInfo.from_file(file)
    except OSError, ValueError:
        return UTC  # the C library's default
