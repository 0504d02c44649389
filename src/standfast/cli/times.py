"""Parses time arguments such as 03:12, 03:12:07, 2026-12-22 22:00, 2026-12-22T22:00Z, yesterday and 2h.

Each refers to the most recent matching time, by default in the system time zone.
"""

import re
import time
from collections.abc import Iterable
from contextlib import suppress
lazy from datetime import datetime

from standfast.quantities import parse_duration_ms, parse_whole_seconds

FORMS = "03:12, 03:12:07, 2026-12-22 22:00, 2026-12-22, 2h, 30m or 3d"

_CLOCK = r"(\d{1,2}):(\d\d)(?::(\d\d))?"
# What format_local_time writes.
LOCAL_TIME = re.compile(r"([0-9]{4}-[0-9]{2}-[0-9]{2} [0-9]{2}:[0-9]{2}:[0-9]{2})")
_TIME = re.compile(rf"(?:(\d{{4}})-(\d\d)-(\d\d)(?:[ T]+{_CLOCK})?|{_CLOCK})", re.ASCII)
_ZONED_TIME = r"(?a)(\d{4}-\d\d-\d\d[ T]\d\d:\d\d(?::\d\d(?:\.\d+)?)?) ?(?:Z|UTC|([+-]\d\d(?::?\d\d)?))"
_DAYS_AGO = {"TODAY": 0, "YESTERDAY": 1}

_LocalTime = tuple[int, int, int, int, int, int]  # local year, month, day, hour, minute, second


class TimeError(Exception):
    """The time is malformed or does not exist. The exception text is the message for the user."""


def parse_past_time(text: str, now_ms: int) -> int:
    """Parse a past time into Unix milliseconds. A bare date means the start of that day."""
    word = _expand_day_name(text, now_ms)
    ago_ms = 0 if word == "NOW" else parse_duration_ms(word.removesuffix(" AGO"))
    if ago_ms is not None and word[-1].isalpha():  # a bare number could be an hour or a year
        return max(0, now_ms - ago_ms)
    if given := _TIME.fullmatch(word):
        year, month, day, *clock = given.groups()
        if year is None:
            return _find_last_time_of_day(text, clock[3:], now_ms)
        wall = (int(year), int(month), int(day), *_parse_time_of_day(text, clock[:3]))
        found = _resolve_local_time(text, wall, is_date=clock[0] is None)
    else:
        try:
            found = [parse_zoned_time(word)[1]]
        except ValueError:
            raise TimeError(f'"{text}" is not a valid time; write it as {FORMS}') from None
    if found[0] > now_ms:
        raise TimeError(f"{text} is in the future: it is now {format_local_time(now_ms)}")
    return max(0, *(ms for ms in found if ms <= now_ms))


def parse_zoned_time(text: str) -> tuple[str, int]:
    """Return a time that names its zone as text with a numeric offset, and as Unix milliseconds. Raises ValueError."""
    if (match := re.fullmatch(_ZONED_TIME, text.upper())) is None:
        raise ValueError('expected a time with its offset from UTC, such as "2026-03-01 14:02:00+01"')
    stamp = match[1].replace("T", " ") + (match[2] or "+00")
    try:
        return stamp, int(datetime.fromisoformat(stamp).timestamp() * 1000)
    except ValueError:
        raise ValueError("expected a date and a time that exist") from None


def parse_lifetime_s(text: str) -> int:
    """Parse how long a ban or an acknowledgement lasts, in seconds. Raises ValueError."""
    if not 0 < (seconds := parse_whole_seconds(text) or 0) <= 3650 * 86400:
        raise ValueError("expected a duration from 1s to 3650d, such as 90s, 30m or 2h")
    return seconds


def parse_end_time(text: str, now_ms: int) -> int:
    """Parse the end of a time range into Unix milliseconds. A bare date means the end of that day, at most now."""
    given = _TIME.fullmatch(_expand_day_name(text, now_ms))
    if given is None or given[1] is None or given[4] is not None:
        return parse_past_time(text, now_ms)
    parse_past_time(text, now_ms)  # rejects invalid and future dates
    next_day = (int(given[1]), int(given[2]), int(given[3]) + 1, 0, 0, 0)
    return min(now_ms, _make_timestamp(next_day, -1) * 1000 - 1)


def format_local_time(at_ms: int) -> str:
    """Return the local date and time, without a fraction."""
    return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(at_ms // 1000))


def index_local_times(texts: Iterable[str]) -> dict[str, int]:
    """Return the Unix milliseconds of each local time in these texts, for readers in another time zone."""
    found = {stamp for text in texts for stamp in LOCAL_TIME.findall(text)}
    times = {}
    for stamp in sorted(found):
        with suppress(ValueError, OverflowError):  # an agent's message can contain anything
            times[stamp] = int(time.mktime(time.strptime(stamp, "%Y-%m-%d %H:%M:%S"))) * 1000
    return times


def _expand_day_name(text: str, now_ms: int) -> str:
    """Return the text in upper case, with the date in place of a leading "today" or "yesterday"."""
    day, blank, rest = text.strip().upper().partition(" ")
    if day in _DAYS_AGO:
        day = "{}-{:02d}-{:02d}".format(*_find_date(now_ms, _DAYS_AGO[day]))
    return day + blank + rest


def _find_date(now_ms: int, days_ago: int) -> tuple[int, int, int]:
    year, month, day = time.localtime(now_ms // 1000)[:3]
    return time.localtime(_make_timestamp((year, month, day - days_ago, 12, 0, 0), -1))[:3]


def _find_last_time_of_day(text: str, clock: list[str | None], now_ms: int) -> int:
    hour, minute, second = _parse_time_of_day(text, clock)
    now = time.localtime(now_ms // 1000)[:6]
    for year, month, day in (now[:3], _find_date(now_ms, 1)):
        wall = (year, month, day, hour, minute, second)
        found = [ms for ms in _list_matching_timestamps(wall) if ms <= now_ms]
        if found:
            return max(found)
        if wall <= now:
            raise _make_dst_gap_error(text, wall)
    raise AssertionError("all of yesterday is over")


def _resolve_local_time(text: str, wall: _LocalTime, *, is_date: bool) -> list[int]:
    """Return the Unix times that match a local time, in order. There are two when daylight saving time ends."""
    year, month, day = wall[:3]
    if time.localtime(_make_timestamp((year, month, day, 12, 0, 0), -1))[:3] != (year, month, day):
        raise TimeError(f"{text}: there is no such day")
    found = _list_matching_timestamps(wall)
    if not found and not is_date:
        raise _make_dst_gap_error(text, wall)
    return found or [_make_timestamp(wall, -1) * 1000]  # midnight was skipped on that date


def _parse_time_of_day(text: str, clock: list[str | None]) -> tuple[int, int, int]:
    hour, minute, second = (int(part or 0) for part in clock)
    if hour > 23 or minute > 59 or second > 59:
        raise TimeError(f"{text}: invalid time of day")
    return hour, minute, second


def _make_dst_gap_error(text: str, wall: _LocalTime) -> TimeError:
    year, month, day = wall[:3]
    return TimeError(
        f"{text}: this time was skipped on {year}-{month:02d}-{day:02d} when the clocks went forward; "
        "specify a time an hour earlier or later"
    )


def _list_matching_timestamps(wall: _LocalTime) -> list[int]:
    made = {_make_timestamp(wall, is_dst) for is_dst in (0, 1)}
    return sorted(at * 1000 for at in made if time.localtime(at)[:6] == wall)


def _make_timestamp(wall: _LocalTime, is_dst: int) -> int:
    try:
        return int(time.mktime((*wall, 0, 0, is_dst)))
    except OverflowError, ValueError:
        return 0
