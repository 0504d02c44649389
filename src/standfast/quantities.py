"""Parses the durations and sizes that people type. Letter case is ignored. Pure.

Every release must read cluster.conf alike, so its readers accept only some of these spellings.
conf/edit/stored_spelling.py converts the others.
"""

import re

_UNITS_MS = {
    name: length_ms
    for names, length_ms in (
        ("ms msec msecs millisecond milliseconds", 1),
        ("s sec secs second seconds", 1000),
        ("m min mins minute minutes", 60_000),
        ("h hr hrs hour hours", 3_600_000),
        ("d day days", 86_400_000),
        ("w week weeks", 604_800_000),
        ("y year years", 31_536_000_000),
    )
    for name in names.split()
}
# These are compiled at their first use, which most commands never reach.
_DURATION_PART = r"(?ai)([0-9]{1,17})(?:\.([0-9]{1,9}))? *(?:([a-z]+) *|\Z)"
_SIZE = r"(?ai)([0-9]{1,19})(?:\.([0-9]{1,9}))? *(?:([KMGT])(?:i?B)?|B)?"


def parse_duration_ms(text: str) -> int | None:
    """Parse a duration such as "90", "1.5h" or "1h 30min"; None if it is invalid. A bare number means seconds."""
    word, position, total_ms = text.strip(), 0, 0
    while part := re.compile(_DURATION_PART).match(word, position):
        if (unit_ms := _UNITS_MS.get((part[3] or "s").lower())) is None:
            return None
        position, total_ms = part.end(), total_ms + _multiply(part, unit_ms)
    return total_ms if 0 < position == len(word) else None


def parse_whole_seconds(text: str) -> int | None:
    """Parse a duration into seconds; None if it is invalid or has a fraction of a second."""
    total_ms = parse_duration_ms(text)
    return None if total_ms is None or total_ms % 1000 else total_ms // 1000


def convert_to_seconds(text: str) -> str:
    """Return a duration with a unit as a plain number of seconds, and any other text unchanged."""
    seconds = parse_whole_seconds(text)
    return text if seconds is None or text.strip().isdigit() else str(seconds)


def parse_timeout_s(text: str, highest_s: float = 1e9) -> float:
    """Parse an option's duration or floating-point number of seconds. Raises ValueError, which says what is expected."""
    try:
        seconds = float(text)
    except ValueError:
        seconds = -1 if (total_ms := parse_duration_ms(text)) is None else total_ms / 1000
    if not 0 <= seconds <= highest_s:
        raise ValueError(f"expected a number of seconds from 0 to {highest_s:.0f}, or a duration such as 5m")
    return seconds


def parse_size(text: str) -> int | None:
    """Parse a size such as "512", "20GB" or "1.5 TiB" into bytes; None if it is invalid. Units are powers of 1024."""
    match = re.fullmatch(_SIZE, text.strip())
    if match is None or (match[2] and not match[3]):
        return None
    return _multiply(match, 1 << 10 * " KMGT".index((match[3] or " ").upper()))


def _multiply(number: re.Match[str], factor: int) -> int:
    """Multiply the decimal number in the first two groups exactly, and round down."""
    fraction = number[2] or ""
    return int(number[1] + fraction) * factor // int(10 ** len(fraction))
