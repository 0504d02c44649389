"""The result of probing services on one node without changing anything."""

from msgspec import Struct

from standfast.ids import ServiceName


class Survey(Struct, frozen=True, tag=True, kw_only=True):
    """What a node found. It is both a local event and the report to the cluster."""

    key: str  # the request, view and configuration that it is valid for
    running: tuple[ServiceName, ...] = ()
    partial: tuple[ServiceName, ...] = ()  # only some resources run, or a probe timed out
    promoted: tuple[ServiceName, ...] = ()  # copies that are or may be in the primary role
    scope: tuple[
        ServiceName, ...
    ] = ()  # the frozen instances that it covers; empty for maintenance, which covers all
    tolerated: tuple[
        ServiceName, ...
    ] = ()  # partial ones that lack only independent or non-critical resources
    outdated: tuple[ServiceName, ...] = ()  # their current definition stops or starts a resource
    unanswered: tuple[ServiceName, ...] = ()  # copies whose agent did not report a role
