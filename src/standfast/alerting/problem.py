"""One thing that is not well in a cluster: how bad it is, where, and what mends it.

Pure.
"""

from enum import IntEnum

from msgspec import Struct


class Severity(IntEnum):
    """How bad it is, worst first."""

    DOWN = 0  # users have no service, or nothing protects the data
    DANGER = 1  # the next failure will hurt
    HINT = 2  # worth a look by day


class Place(Struct, frozen=True):
    """Where something can be mended: a page of the cluster, and what to look at there."""

    page: str  # "nodes", "services", "fencing", "configuration"
    name: str = ""  # of the node, service or device; "": the page as a whole


class Problem(Struct, frozen=True, kw_only=True):
    """One thing that is not well, in a sentence, with what to do."""

    severity: Severity
    text: str
    place: Place
    cure: tuple[str, ...] = ()  # the command that mends it, if one does
    cure_node: str = ""  # where it has to be run; "": on any node
    about: str = ""  # what tells it from other problems at its place
