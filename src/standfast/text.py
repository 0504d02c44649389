"""Text for people: durations, sizes, columns, node names and unprintable characters. Pure."""

from collections.abc import Iterable, Sequence
from itertools import pairwise

_TIME_UNITS = ((86400, "d"), (3600, "h"), (60, "min"), (1, "s"))
_NODE_LIKENESS_MIN = 0.65  # of 1; below it, a suggestion misleads more often than it helps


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
    length, unit = next(unit for unit in _TIME_UNITS if (seconds or 1) % unit[0] == 0)
    return f"{seconds // length} {unit}"


def format_bytes(count: int) -> str:
    """Format a size with a binary unit, such as "1.5 MiB"."""
    for unit, bits in (("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)):
        if count >> bits:
            return f"{count / (1 << bits):.1f} {unit}"
    return f"{count} B"


def align_columns(rows: Sequence[Sequence[str]]) -> list[str]:
    """Return one line for each row, with left-aligned columns and without trailing spaces."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return ["  ".join(map(str.ljust, row, widths, strict=False)).rstrip() for row in rows]


def format_table(rows: Sequence[Sequence[str]]) -> str:
    """Return rows as aligned columns, with a newline after each row."""
    return "".join(f"{line}\n" for line in align_columns(rows))


def replace_unprintable(text: str) -> str:
    """Return `text` with everything that would move the cursor replaced by "?"."""
    return text if text.isprintable() else "".join(c if c.isprintable() else "?" for c in text)


def join_printable_lines(lines: Iterable[str]) -> str:
    """Join lines for a terminal, replacing unprintable characters."""
    return "".join(f"{replace_unprintable(line)}\n" for line in lines)


def list_matching_nodes(text: str, names: Iterable[str]) -> list[str]:
    """Return the node with this full name, or else all nodes with this short name. Case is ignored."""
    wanted, known = text.casefold(), dict.fromkeys(names)
    exact = [name for name in known if name.casefold() == wanted]
    return exact[:1] or [name for name in known if name.casefold().partition(".")[0] == wanted]


def match_node_name(text: str, names: Iterable[str]) -> str | None:
    """Return the node with this full name, or the only one with this short name. Case is ignored."""
    found = list_matching_nodes(text, names)
    return found[0] if len(found) == 1 else None


def describe_unknown_node(text: str, names: Iterable[str], where: str = "") -> str:
    """Return the error for a name that matches no node or several. `where` is a place, such as "cluster.conf"."""
    known = list(dict.fromkeys(names))
    if len(candidates := list_matching_nodes(text, known)) > 1:
        return f'node name "{text}" is ambiguous; choose one of: {", ".join(candidates)}'
    problem = f'there is no node "{text}"{where and f" in {where}"}'
    if closest := _find_closest_node(text, known):
        return f'{problem}; did you mean "{closest}"?'
    return f"{problem}; choose one of: {', '.join(known)}" if known else problem


def _find_closest_node(text: str, names: Sequence[str]) -> str | None:
    """Return the node whose name is most like `text`, or None if none is close or several are equally close."""
    from difflib import SequenceMatcher

    def compare(name: str) -> float:
        written = name if "." in text else name.partition(".")[0]
        return SequenceMatcher(None, text.casefold(), written.casefold()).ratio()

    likeness = {name: compare(name) for name in names}
    best = max((_NODE_LIKENESS_MIN, *likeness.values()))
    closest = [name for name, value in likeness.items() if value == best]
    return closest[0] if len(closest) == 1 else None
