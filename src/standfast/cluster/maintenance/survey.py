"""The result of probing services on one node without changing anything."""

from msgspec import Struct

from standfast.ids import ServiceName
from standfast.wire.health import AgentFailure


class PendingChange(Struct, frozen=True, kw_only=True):
    """The resources, as `type:name`, that a running service will stop and start to match its definition."""

    service: ServiceName
    stops: tuple[str, ...] = ()
    starts: tuple[str, ...] = ()


class Survey(Struct, frozen=True, tag=True, kw_only=True):
    """What a node found. It is both a local event and the report to the cluster.

    `scope` has the frozen instances that it covers. It is empty for maintenance, which covers all.
    """

    key: str  # the request, view and configuration that it is valid for
    running: tuple[ServiceName, ...] = ()
    partial: tuple[ServiceName, ...] = ()  # only some resources run, or a probe timed out
    promoted: tuple[ServiceName, ...] = ()  # copies that are or may be in the primary role
    scope: tuple[ServiceName, ...] = ()
    tolerated: tuple[ServiceName, ...] = ()  # partial, but only independent resources are missing
    failures: tuple[tuple[ServiceName, str], ...] = ()  # partial, with the answer of an essential resource
    changes: tuple[PendingChange, ...] = ()
    unanswered: tuple[ServiceName, ...] = ()  # copies whose agent did not report a role
    agent_failures: tuple[AgentFailure, ...] = ()  # the calls that `failures` quote; only displayed
