"""Reads the parts of the cluster state that concern one replicated clone."""

from collections.abc import Mapping

from msgspec import Struct

from standfast.cluster.replicas.replica_set import ReplicaSet
from standfast.cluster.state import ClusterState
from standfast.conf.checks.replication_checks import list_replica_nodes, list_resource_types
from standfast.conf.instances import make_copy_name, make_primary_name
from standfast.conf.model import Cluster
from standfast.conf.policy_model import Replication
from standfast.ids import ServiceName
from standfast.services.identity_cache import cache_by_identity
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.wire.replica_agent import ReplicaReport


class ReplicatedClone(Struct, frozen=True):
    """The configuration of a clone. `nodes` may hold a copy."""

    settings: Replication
    nodes: tuple[str, ...]
    agents: tuple[str, ...]
    requires_quorum: bool


@cache_by_identity
def index_replicated_clones(config: Cluster) -> Mapping[ServiceName, ReplicatedClone]:
    """Return the clones that have `replication`."""
    return {
        service.name: ReplicatedClone(
            service.clone.replication,
            list_replica_nodes(service, config),
            list_resource_types(service.element),
            requires_quorum=not service.requires_fencing,
        )
        for service in config.rm.services
        if service.clone is not None and service.clone.replication is not None
    }


class CloneView:
    """The copies and the primary role of one clone, by node name."""

    def __init__(self, state: ClusterState, name: ServiceName) -> None:
        clone = index_replicated_clones(state.config)[name]
        self.name, self.settings, self.nodes = name, clone.settings, clone.nodes
        self.requires_quorum = clone.requires_quorum
        self.role = role = state.service(make_primary_name(name))
        self.owner = None if role is None or role.owner is None else state.name_of(role.owner)
        self.is_promoted = role is not None and role.state is ServiceState.STARTED
        self.is_promoting = role is not None and role.state is ServiceState.STARTING
        self.copies: dict[str, ServiceRecord] = {}  # of members
        for member in state.members:
            node = state.name_of(member.nodeid)
            if (copy := state.service(make_copy_name(name, node))) is not None:
                self.copies[node] = copy
        self.running = [node for node, copy in self.copies.items() if copy.state is ServiceState.STARTED]

    def get_key(self, replicas: ReplicaSet, node: str) -> str | None:
        """Return the key that a current report of a copy has, or None if the copy is not running."""
        if node not in self.running:
            return None
        # A position that was measured while the copy could receive from an upstream is not final for a promotion.
        return f"{replicas.key}/{self.copies[node].generation}{'/upstream' if self.settings.upstream else ''}"

    def select_current_reports(self, replicas: ReplicaSet) -> dict[str, ReplicaReport]:
        """Return the reports that were measured under the present record, and in the present election if there is one."""
        return {
            n: fact.report for n, fact in replicas.reports.items() if fact.key == self.get_key(replicas, n)
        }
