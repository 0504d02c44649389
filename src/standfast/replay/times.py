"""Parses and formats times in the local time zone."""

from datetime import datetime, time, timedelta


def parse_time(text: str, last_ms: int) -> int:
    """Return Unix milliseconds; a time without a day is the last such one up to `last_ms`. Raises ValueError."""
    try:
        clock = time.fromisoformat(text)
    except ValueError:
        return _convert_to_unix_ms(datetime.fromisoformat(text))
    last = datetime.fromtimestamp(last_ms / 1000).astimezone()
    found = datetime.combine(last.date(), clock)
    return _convert_to_unix_ms(found if _convert_to_unix_ms(found) <= last_ms else found - timedelta(days=1))


def render_time(at_ms: int) -> str:
    """Return local time, to the millisecond."""
    try:
        return datetime.fromtimestamp(at_ms / 1000).astimezone().strftime("%Y-%m-%d %H:%M:%S.%f")[:-3]
    except ValueError, OverflowError, OSError:  # impossible time: the recording is damaged
        return f"{at_ms} ms"


def _convert_to_unix_ms(found: datetime) -> int:
    try:
        return int(found.astimezone().timestamp() * 1000)
    except (OverflowError, OSError) as failure:
        raise ValueError(str(failure)) from failure
