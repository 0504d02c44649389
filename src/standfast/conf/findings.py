"""What a check of cluster.conf found: how bad it is, on which line, and in which words."""

from collections.abc import Iterable
from enum import StrEnum

from msgspec import Struct


class Level(StrEnum):
    """How bad a finding is."""

    FATAL = "F"  # nothing can use the file
    ERROR = "E"  # validation, update and join refuse the file
    WARNING = "W"  # said, and no more


class Spot(Struct, frozen=True, order=True, gc=False):
    """A place in the file, counted from 1; 0 where the line, or the column, is not known."""

    line: int = 0
    column: int = 0


NOWHERE = Spot()
"""Of a finding that concerns the file as a whole."""


class Finding(Struct, frozen=True):
    """One thing found."""

    level: Level
    spot: Spot
    code: str
    text: str


def error(spot: Spot, code: str, text: str) -> Finding:
    """Return a finding that refuses the file."""
    return Finding(Level.ERROR, spot, code, text)


def warning(spot: Spot, code: str, text: str) -> Finding:
    """Return a finding that only warns."""
    return Finding(Level.WARNING, spot, code, text)


def fatal(spot: Spot, code: str, text: str) -> Finding:
    """Return a finding after which the file says nothing."""
    return Finding(Level.FATAL, spot, code, text)


def refused(findings: Iterable[Finding]) -> bool:
    """Whether any finding refuses the file."""
    return any(finding.level is not Level.WARNING for finding in findings)


def render_finding(name: str, finding: Finding) -> str:
    """Return the line for a person: `FILE:LINE:COLUMN: error|warning: TEXT [CODE]`."""
    where = ":".join((name, *(str(number) for number in (finding.spot.line, finding.spot.column) if number)))
    word = "warning" if finding.level is Level.WARNING else "error"
    return f"{where}: {word}: {finding.text} [{finding.code}]"
