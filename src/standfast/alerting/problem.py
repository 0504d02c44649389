"""The model of a cluster problem: its severity, location and remedy.

Pure.
"""

from enum import IntEnum

from msgspec import Struct


class Severity(IntEnum):
    """The severity of a problem, worst first. Webhooks use names: 0 is "down", 1 "danger" and 2 "hint"."""

    DOWN = 0  # a service is unavailable, or data is unprotected
    DANGER = 1  # the next failure will cause an outage
    HINT = 2  # not urgent; never triggers an alert


class Place(Struct, frozen=True):
    """The console page, and the item on it, where a problem can be fixed."""

    page: str  # "nodes", "services", "fencing", "storage", "configuration"
    name: str = ""  # of the node, service or device; "": the page as a whole


class Problem(Struct, frozen=True, kw_only=True):
    """A cluster problem, with a one-sentence description and a remedy."""

    severity: Severity
    text: str
    place: Place
    cure: tuple[str, ...] = ()  # the command that fixes the problem, if any
    cure_node: str = ""  # the node on which to run the command; "" for any
    about: str = ""  # distinguishes problems with the same location
