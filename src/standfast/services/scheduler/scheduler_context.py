"""The snapshot of cluster state that the scheduler uses in addition to a service's own record."""

from collections.abc import Iterable, Mapping

from msgspec import Struct

from standfast.conf.model import Service
from standfast.ids import NodeId, ServiceName
from standfast.services.scheduler.placement import PlacementContext, PlacementOrder, rank_candidate_nodes
from standfast.services.state.proposal import ServiceRequest
from standfast.services.state.record import ServiceRecord
from standfast.wire.reasons import NO_REASON, Reason


class PendingServiceIndex(Struct, frozen=True, kw_only=True):
    """An index of the services that the scheduler needs to examine.

    `open` lists the services that may need a decision, in placement order. `probing` holds the new services that are
    still being probed. `dependents` maps a service to those that depend on it, and `sort_keys` to its sort key.
    """

    open: tuple[PlacementOrder, ...] = ()
    probing: frozenset[ServiceName] = frozenset()
    dependents: Mapping[ServiceName, tuple[ServiceName, ...]] = {}
    sort_keys: Mapping[ServiceName, PlacementOrder] = {}

    def get_sort_key(self, name: ServiceName) -> PlacementOrder:
        """Return a service's placement sort key, even if the service is no longer configured."""
        return self.sort_keys.get(name) or (0, name)


class SchedulerContext(Struct, frozen=True, kw_only=True):
    """The scheduler's input: a snapshot of nodes, services and requests at one moment of cluster time."""

    placement: PlacementContext
    requests: tuple[ServiceRequest, ...]
    victims: frozenset[NodeId]
    leaving: frozenset[NodeId]
    now_ms: int
    drained: frozenset[NodeId] = frozenset()  # active members that accept no services
    locked: bool = False  # services may start only on the node where they ran
    going: frozenset[NodeId] = frozenset()  # leaving nodes that can still stop services
    stranded: frozenset[NodeId] = frozenset()  # `leaving` only because the others' departure ends the quorum
    returning: bool = False  # a node's daemon is restarting and briefly cannot accept services
    is_cluster_stopping: bool = False  # a full stop has begun, so all members are `leaving`
    is_cluster_stopped: bool = (
        False  # the only member went down during a full stop, and has fenced nobody since
    )
    replica_obstacles: Mapping[
        ServiceName, Reason
    ] = {}  # why no copy of a replicated clone is safe to promote
    start_obstacle: Reason = NO_REASON  # why services can start only where they have just run
    stop_obstacles: Mapping[ServiceName, Reason] = {}  # why a stop would cause a lasting outage
    unmovable: frozenset[ServiceName] = frozenset()  # after a stop, they or a dependent would await a fencing
    node_obstacles: Mapping[NodeId, Reason] = {}  # why a node can start nothing
    fallback_copies: Mapping[ServiceName, str] = {}  # why each runs with earlier configuration files
    in_place_copies: frozenset[ServiceName] = frozenset()  # promoted copies whose demotion could lose data
    unserving_copies: Mapping[
        ServiceName, str
    ] = {}  # why a copy's own endpoint fails; "" while it may warm up
    overview: PendingServiceIndex | None = None  # None until the context is prepared

    @property
    def has_obstacles(self) -> bool:
        """Whether an impaired node may prevent the start after a planned stop."""
        return bool(self.start_obstacle or self.stop_obstacles or self.node_obstacles)

    @property
    def allows_optional_moves(self) -> bool:
        """Whether a service may move without need: not during a lock, or while a better node may be about to return."""
        return not (self.locked or self.returning)

    @property
    def is_probing(self) -> bool:
        """Whether any new service is still being probed."""
        return self.overview is not None and bool(self.overview.probing)

    def awaits_other_probes(self, record: ServiceRecord) -> bool:
        """Return True for a service that the active configuration has added, while any new service is being probed.

        These start together, so that placement does not depend on the order in which probes finish. A record from an
        earlier configuration may be new only because all daemons have restarted.
        A service with requires=quorum does not wait while a node is lost, whose probes end only with its fencing.
        """
        if not (record.is_new and self.is_probing):
            return False
        service = self.placement.services.get(record.name)
        if self.victims and service is not None and not service.requires_fencing:
            return False
        return record.running_definition >= self.placement.config_version

    @property
    def reachable(self) -> frozenset[NodeId]:
        """The nodes that can be asked to stop a service."""
        return self.drained.union(self.placement.online, self.going)

    def must_vacate(self, nodeid: NodeId) -> bool:
        """Return True if a node's services stop even if they can start nowhere else. Those of a standby may wait."""
        return nodeid in self.leaving or nodeid in self.placement.without_manager

    def rank_accepting_nodes(
        self, service: Service, record: ServiceRecord, excluding: Iterable[NodeId] = ()
    ) -> tuple[NodeId, ...]:
        """Return the nodes that accept services and may start this one, best first.

        A node accepts none in standby, during a fencing drill, without its service manager, or if it or the whole
        cluster is leaving. `placement.online` still includes the leaving nodes until the context is prepared.
        """
        return rank_candidate_nodes(service, record, self.placement, excluding=self.leaving.union(excluding))
