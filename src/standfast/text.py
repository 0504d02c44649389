"""Text for people: durations, columns and unprintable characters. Pure."""

from collections.abc import Iterable, Sequence
from itertools import pairwise

_TIME_UNITS = ((86400, "d"), (3600, "h"), (60, "min"), (1, "s"))


def format_duration(ms: int) -> str:
    """Return a measured time in at most two units, such as "1.5 s", "42 s" or "2 h 5 min"."""
    if ms < 10_000:
        return f"{ms / 1000:.1f} s"
    seconds = round(ms / 1000)
    for (length, unit), (part_length, part_unit) in pairwise(_TIME_UNITS):
        if seconds >= length:
            count, rest = seconds // length, seconds % length // part_length
            return f"{count} {unit} {rest} {part_unit}" if rest else f"{count} {unit}"
    return f"{seconds} s"


def format_exact_duration(seconds: int) -> str:
    """Return a configured time without rounding, in the largest unit that divides it, such as "90 s" or "5 min"."""
    length, unit = next(one for one in _TIME_UNITS if (seconds or 1) % one[0] == 0)
    return f"{seconds // length} {unit}"


def align_columns(rows: Sequence[Sequence[str]]) -> list[str]:
    """Return one line for each row, with left-aligned columns and without trailing spaces."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return ["  ".join(map(str.ljust, row, widths)).rstrip() for row in rows]


def format_table(rows: Sequence[Sequence[str]]) -> str:
    """Return rows as aligned columns, with a newline after each row."""
    return "".join(f"{line}\n" for line in align_columns(rows))


def replace_unprintable(text: str) -> str:
    """Return `text` with everything that would move the cursor replaced by "?"."""
    return text if text.isprintable() else "".join(c if c.isprintable() else "?" for c in text)


def join_printable_lines(lines: Iterable[str]) -> str:
    """Join lines for a terminal, replacing unprintable characters."""
    return "".join(f"{replace_unprintable(line)}\n" for line in lines)
