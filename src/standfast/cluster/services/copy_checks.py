"""What the endpoints of a clone say about its copies: which do not serve yet, and which do not replicate."""

from collections.abc import Iterator, Mapping

from standfast.cluster.services.endpoints import (
    build_endpoint_status,
    find_replication_source,
    judge_endpoints,
)
from standfast.cluster.state import ClusterState
from standfast.conf.instances import get_configured_name, is_copy, make_primary_name
from standfast.conf.model import Cluster
from standfast.ids import NodeId, ServiceName
from standfast.services.identity_cache import cache_by_identity
from standfast.services.instance_index import index_endpoints
from standfast.services.state.record import ServiceRecord
from standfast.wire.control.objections import Objection
from standfast.wire.endpoints import EndpointCondition, EndpointStatus


def index_unserving_copies(state: ClusterState) -> dict[ServiceName, str]:
    """Return the started copies that their own endpoints do not confirm, with the failure, or "" until there is one."""
    found: dict[ServiceName, str] = {}
    for copy, check in _iter_unconfirmed_checks(state):
        failure = "" if check.is_pending else f"{check.description}; see: standfast status"
        found[copy.name] = found.get(copy.name) or failure
    return found


def index_stale_secondaries(state: ClusterState) -> Mapping[ServiceName, Mapping[NodeId, str]]:
    """Return, for each primary role, the nodes whose replication check fails, each with the failure."""
    found: dict[ServiceName, dict[NodeId, str]] = {}
    for copy, check in _iter_unconfirmed_checks(state):
        if check.checks_replication and check.has_problem and copy.owner is not None:
            role = make_primary_name(get_configured_name(copy.name))
            found.setdefault(role, {})[copy.owner] = check.description
    return found


def iter_failed_replication_checks(state: ClusterState) -> Iterator[tuple[ServiceRecord, NodeId]]:
    """Yield the primary role and the secondary's node for each replication check that has run and failed."""
    for copy, check in _iter_unconfirmed_checks(state):
        role = find_replication_source(state, copy)
        if check.condition == EndpointCondition.STALE and role is not None and copy.owner is not None:
            yield role, copy.owner


def list_switchover_objections(state: ClusterState, nodeid: NodeId) -> Iterator[Objection]:
    """Yield an objection for each secondary that is not known to replicate from a primary on this node."""
    for copy, check in _iter_unconfirmed_checks(state):
        clone = get_configured_name(copy.name)
        role = state.service(make_primary_name(clone))
        if check.checks_replication and role is not None and role.owner == nodeid:
            yield Objection(clone, f"the copy on {check.checks[0].node} has not passed its replication check")


def _iter_unconfirmed_checks(state: ClusterState) -> Iterator[tuple[ServiceRecord, EndpointStatus]]:
    for copy in filter(None, map(state.service, _list_checked_copies(state.config))):
        for verdict in judge_endpoints(state, copy):
            check = build_endpoint_status(state, copy, verdict)
            has_failed = check.has_problem if check.checks_replication else check.is_outage
            if verdict.endpoint.is_node_specific and (check.is_pending or has_failed):
                yield copy, check


@cache_by_identity
def _list_checked_copies(config: Cluster) -> tuple[ServiceName, ...]:
    return tuple(filter(is_copy, index_endpoints(config)))
