"""Node attributes: named text values that placement rules and resource agents read."""

import re
from enum import StrEnum

from msgspec import Struct

CLUSTER = ""  # in place of a node name: the attribute is cluster-wide
NAME_CHARS_MAX = 255
VALUE_BYTES_MAX = 4096


class AttributeKind(StrEnum):
    """Where an attribute is kept. For placement, transient overrides durable, which overrides static."""

    STATIC = "static"  # in cluster.conf
    DURABLE = "durable"  # in the durable store
    TRANSIENT = "transient"  # until the node leaves, is fenced or reboots
    PRIVATE = "private"  # transient, and invisible to placement


class NodeAttribute(Struct, frozen=True):
    """One attribute of the named node. In a write, the value None deletes it.

    While `damped_value` is set, placement still uses that earlier value, for up to `damping_ms`.
    """

    node: str
    name: str
    value: str | None
    kind: AttributeKind = AttributeKind.TRANSIENT
    damping_ms: int = 0
    damped_value: str | None = None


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
