"""What the parts of `reconcile` read, and where they collect their results."""

from collections.abc import Container

from msgspec import Struct

from standfast.cluster.entry import (
    Fact,
)
from standfast.cluster.node_work import NodeWork
from standfast.cluster.participant_effects import (
    Task,
)
from standfast.cluster.state import PROTOCOL_VERSION, ClusterState, Member
from standfast.conf.model import Cluster
from standfast.ids import ServiceName


class Permission(Struct, frozen=True, kw_only=True):
    """What a node is allowed to do. `begun`: the current view's epoch has begun. `may_act`: the node may start work."""

    begun: bool
    may_act: bool
    must_stop: str
    evicted: bool
    spared: tuple[ServiceName, ...] = ()  # the instances that an evicted node leaves to its next daemon
    keeps_services: bool = False  # maintenance mode overrides `must_stop`
    may_write_config: bool = True  # False while the store must reach the disk first
    is_last: bool = False  # during a full stop, no other member remains in the view
    view_protocol: int = PROTOCOL_VERSION  # the protocol common to all nodes in the view, including joiners
    overdue_stops: Container[ServiceName] = ()  # unplanned stops that no longer wait for dependents
    config: Cluster | None = None  # orders the stops of a node that has no state


class Reconciliation:
    """One reconciliation of an online member. Each feature's part appends to `tasks` and `facts`.

    `protocol` is the highest version that every node of the view can read, and so limits the reports.
    """

    __slots__ = ("allowed", "facts", "member", "own_work", "protocol", "state", "tasks")

    def __init__(self, state: ClusterState, member: Member, own_work: NodeWork, allowed: Permission) -> None:
        self.state, self.member, self.own_work, self.allowed = state, member, own_work, allowed
        self.protocol = min(state.protocol, allowed.view_protocol)
        self.tasks: list[Task] = []
        self.facts: list[Fact] = []
