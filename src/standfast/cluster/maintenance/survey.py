"""The result of probing every service on one node without changing anything."""

from msgspec import Struct

from standfast.ids import ServiceName


class Survey(Struct, frozen=True, tag=True, kw_only=True):
    """What a node found. It is both a local event and the report to the cluster."""

    key: str  # the request, view and configuration that it is valid for
    running: tuple[ServiceName, ...] = ()
    partial: tuple[ServiceName, ...] = ()  # only some resources run, or a probe timed out
    promoted: tuple[ServiceName, ...] = ()  # copies that are or may be in the primary role
