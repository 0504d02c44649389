"""Strict parsers for integer, boolean and duration attribute values."""

import re
from functools import lru_cache

from standfast.conf.syntax.document import BLANKS
from standfast.quantities import parse_whole_seconds

_INTEGER = re.compile(r"[ \t\r\n]*([+-]?[0-9]{1,18})[ \t\r\n]*")
_TIME = re.compile(r"[0-9]{1,9}[smhdwySMHDWY]?")
_TRUE = frozenset({"yes", "on", "true"})
_FALSE = frozenset({"no", "off", "false"})


def read_integer(text: str) -> int | None:
    """Return the number, None unless the text is an optional sign and at most 18 decimal digits."""
    match = _INTEGER.fullmatch(text)
    return int(match[1]) if match else None


def read_flag(text: str) -> bool | None:
    """Return whether a 0/1 flag is on; words are understood too; None for anything else."""
    word = text.strip().lower()
    if word in _TRUE:
        return True
    if word in _FALSE:
        return False
    number = read_integer(text)
    return bool(number) if number in {0, 1} else None


def is_word_flag(text: str) -> bool:
    """Whether a flag is written as a word where 0 or 1 is meant."""
    return text.strip().lower() in _TRUE | _FALSE


def read_exclusive_rank(text: str) -> int | None:
    """Return a service's `exclusive`: 0 is off, more is on; words are understood; None for anything else."""
    flag = read_flag(text)
    return int(flag) if flag is not None else read_integer(text)


@lru_cache(maxsize=256)  # thousands of services share a few values
def parse_duration_s(text: str) -> int | None:
    """Return the seconds of a stored duration, which has at most one unit, such as "90" or "5m"; otherwise None."""
    return parse_whole_seconds(text) if _TIME.fullmatch(text.strip(BLANKS)) else None


def parse_zone(address: str) -> str:
    """Return the interface of a link-local address such as `fe80::1%eth0/64`, or "" if it names none."""
    return address.partition("%")[2].partition("/")[0].strip(BLANKS)
