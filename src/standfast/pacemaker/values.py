"""Parses Pacemaker's scores, booleans, durations, roles and patterns. Each function returns None for invalid text.

Source: Pacemaker Explained, "Option Value Types".
"""

import re
from collections.abc import Callable

from standfast.pacemaker.cib import INFINITY, Role

PATTERN_CHARS_MAX = 500
_REPEATS_MAX = (
    4  # unbounded repetitions in a pattern; the time to match grows with this power of a name's length
)

_BOOLEANS = {
    **dict.fromkeys(("1", "true", "on", "yes", "y"), True),
    **dict.fromkeys(("0", "false", "off", "no", "n"), False),
}
_ROLES = {**{role.lower(): role for role in Role}, "master": Role.PROMOTED, "slave": Role.UNPROMOTED}
_UNITS_MS = {"us": 0.001, "ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000}
# Pacemaker reads only the beginning of a unit, so "5mins" and "30secs" are valid.
_DURATION = re.compile(r"\+?([0-9]{1,12})(?:\.[0-9.]*)?\s*(?:(us|ms|s|m|h).*)?")
# Pacemaker also accepts hours and seconds without the T. Before it, M would mean months.
_ISO_DURATION = re.compile(r"p(?:Nw)?(?:Nd)?(?![0-9]+m)t?(?:Nh)?(?:Nm)?(?:Ns)?".replace("N", "([0-9]{1,9})"))
_ISO_UNITS_S = (604_800, 86_400, 3600, 60, 1)
_POSIX_CLASSES = {
    "[:alnum:]": "A-Za-z0-9",
    "[:alpha:]": "A-Za-z",
    "[:digit:]": "0-9",
    "[:lower:]": "a-z",
    "[:upper:]": "A-Z",
    "[:xdigit:]": "0-9A-Fa-f",
}
_UNSAFE_PATTERN = re.compile(r"\)[*+{]|\(\?|\[\[|\[:|--|&&|~~|\|\|")


def parse_score(text: str) -> int | None:
    """Parse an integer or INFINITY, limited to Pacemaker's range."""
    match = re.fullmatch(r"([+-]?)(?:([0-9]{1,30})|inf(?:inity)?)", text.strip().lower())
    if match is None:
        return None
    size = min(int(match[2] or INFINITY), INFINITY)
    return -size if match[1] == "-" else size


def add_scores(first: int, other: int) -> int:
    """Add two scores. -INFINITY outweighs INFINITY, which outweighs any finite score."""
    if -INFINITY in (first, other):
        return -INFINITY
    return INFINITY if INFINITY in (first, other) else max(-INFINITY, min(INFINITY, first + other))


def parse_boolean(text: str) -> bool | None:
    """Parse true, on, yes, y, 1 and their opposites."""
    return _BOOLEANS.get(text.strip().lower())


def parse_role(text: str) -> Role | None:
    """Parse a role in its current or its old spelling."""
    return _ROLES.get(text.strip().lower())


def parse_duration_ms(text: str) -> int | None:
    """Parse a number with an optional unit, by default seconds, or an ISO 8601 duration such as PT5M."""
    word = text.strip().lower()
    if match := _DURATION.fullmatch(word):
        return int(int(match[1]) * _UNITS_MS[match[2] or "s"])
    if (match := _ISO_DURATION.fullmatch(word)) and any(match.groups()):
        return 1000 * sum(int(n or 0) * unit for n, unit in zip(match.groups(), _ISO_UNITS_S, strict=True))
    return None


def describe_expected_value(parse: Callable[[str], object]) -> str:
    """Return what one of these parsers accepts, as a noun phrase. Any other parser is taken to read integers."""
    forms: dict[Callable[[str], object], str] = {
        parse_score: "an integer or INFINITY",
        parse_boolean: "true or false",
        parse_role: "Started, Stopped, Promoted or Unpromoted",
        parse_duration_ms: "a duration such as 30s or 5min",
    }
    return forms.get(parse, "an integer")


def round_up_to_seconds(duration_ms: int) -> int:
    """Return whole seconds, the resolution of cluster.conf."""
    return -(-duration_ms // 1000)


def compile_pattern(text: str) -> re.Pattern[str] | None:
    """Compile a POSIX extended regular expression, unless matching it could take very long."""
    for name, members in _POSIX_CLASSES.items():
        text = text.replace(name, members)
    repeats = sum(map(text.count, "*+{")) + (text.count("?") + text.count("|")) // 6
    if len(text) > PATTERN_CHARS_MAX or repeats > _REPEATS_MAX or _UNSAFE_PATTERN.search(text):
        return None
    try:
        return re.compile(text)
    except re.error, OverflowError:
        return None
