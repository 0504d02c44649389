"""What policy looks at beside a service's record: everything else that the cluster knows, at one moment.

Pure.
"""

from collections.abc import Mapping

from msgspec import Struct

from standfast.ids import NodeId, ServiceName
from standfast.services.placement import Neighbourhood, Turn
from standfast.services.proposal import ServiceRequest
from standfast.services.requests import Bounds


class Overview(Struct, frozen=True, kw_only=True):
    """What a look at all services has shown.

    `open`: of these something may be to be decided, in their order. `sought`: somebody still looks whether these new ones
    run. `dependents` has the services that depend on one, `turns` the order in which services get their places.
    """

    open: tuple[Turn, ...] = ()
    sought: frozenset[ServiceName] = frozenset()
    dependents: Mapping[ServiceName, tuple[ServiceName, ...]] = {}
    turns: Mapping[ServiceName, Turn] = {}

    def turn_of(self, name: ServiceName) -> Turn:
        """Return the turn of a service, also of one that is no longer configured."""
        return self.turns.get(name) or (0, name)


class Situation(Struct, frozen=True, kw_only=True):
    """What policy looks at besides the record: everything else that the cluster knows, at one moment of cluster time."""

    around: Neighbourhood
    requests: tuple[ServiceRequest, ...]
    victims: frozenset[NodeId]
    leaving: frozenset[NodeId]
    now_ms: int
    drained: frozenset[NodeId] = frozenset()  # they take part, and are not among those that can take services
    locked: bool = False  # nothing starts but where it ran
    going: frozenset[NodeId] = frozenset()  # they leave: they can stop things, and get nothing any more
    returning: bool = False  # a node's daemon begins anew: for a moment it can take nothing
    overview: Overview | None = None  # None: nobody has looked yet

    @property
    def bounds(self) -> Bounds:
        """What limits operators' requests."""
        return Bounds(victims=self.victims, drained=self.drained, locked=self.locked)

    @property
    def looking(self) -> bool:
        """Whether somebody still looks if a new service runs."""
        return self.overview is not None and bool(self.overview.sought)

    @property
    def reachable(self) -> frozenset[NodeId]:
        """The nodes that can be asked to stop something."""
        return self.drained.union(self.around.online, self.going)
