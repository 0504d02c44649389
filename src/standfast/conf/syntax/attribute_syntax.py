"""The syntax of the names and values of node attributes."""

import re

NAME_CHARS_MAX = 255
VALUE_BYTES_MAX = 4096
NODE_BYTES_MAX = 128 * 1024  # for all attributes of one node
_OVERHEAD_BYTES = 100


def describe_invalid_attribute(name: str, value: str | None = None) -> str:
    """Return what is wrong with an attribute's name or value, or "" if both are valid."""
    if len(name) > NAME_CHARS_MAX or not re.fullmatch(r"[\w.:@#/+-]+", name):
        return (
            f"{name[:NAME_CHARS_MAX]!r} is not a valid attribute name; "
            f"use 1 to {NAME_CHARS_MAX} letters, digits and characters from _.:@#/+-"
        )
    if value and not value.replace("\n", "").replace("\t", "").isprintable():
        return f"the value of {name} contains unprintable characters; use plain text"
    if value and len(value.encode()) > VALUE_BYTES_MAX:
        return f"the value of {name} is too long; use at most {VALUE_BYTES_MAX} bytes"
    return ""


def parse_number(text: str) -> float | None:
    """Parse a decimal number, INFINITY or -INFINITY. Return None for any other text."""
    return float(text) if re.fullmatch(r"(?ai)\s*[+-]?(?:\d+(?:\.\d+)?|infinity)\s*", text) else None


def measure_attribute(name: str, value: str | None) -> int:
    """Return the bytes with which an attribute counts towards `NODE_BYTES_MAX`."""
    return _OVERHEAD_BYTES + len(f"{name}{value}".encode())
