"""Evaluates failback for the services to which a new configuration gives a better node. Part of `apply`."""

from collections.abc import Mapping

from msgspec.structs import replace

from standfast.cluster.state import ClusterState
from standfast.conf.model import Cluster, FailoverDomain
from standfast.ids import ServiceName
from standfast.services.state.record import ServiceRecord


def evaluate_new_preferences(state: ClusterState, old: Cluster) -> ClusterState:
    """Mark each running service for failback if a node outranks its own now, but did not in the `old` configuration.

    A service that an operator has moved off its preferred node therefore stays through unrelated changes.
    """
    before, after = _index_domains(old), _index_domains(state.config)

    def mark_record(record: ServiceRecord) -> ServiceRecord:
        domain = after.get(record.name)
        if record.owner is None or domain is None or domain.nofailback:
            return record
        node = state.name_of(record.owner)
        if _find_better_nodes(domain, node) <= _find_better_nodes(before.get(record.name), node):
            return record
        return replace(record, evaluate=record.evaluate + 1)

    return replace(state, services=tuple(map(mark_record, state.services)))


def _index_domains(config: Cluster) -> Mapping[ServiceName, FailoverDomain | None]:
    domains = {one.name: one for one in config.rm.domains}
    return {one.name: domains.get(one.domain) for one in config.rm.services if one.domain}


def _find_better_nodes(domain: FailoverDomain | None, node: str) -> set[str]:
    if domain is None:
        return set()
    ranks = {one.name: (one.priority or 0) if domain.ordered else 0 for one in domain.members}
    return {name for name, rank in ranks.items() if node not in ranks or rank < ranks[node]}
