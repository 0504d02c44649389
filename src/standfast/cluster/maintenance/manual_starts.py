"""Looks for frozen services that were started or moved by hand, before a request puts them out of reach.

A frozen service may be running on any member. Its unfreeze finds it only on a node that is still a member, and only
by the resources that it still has. A leave, a removal and a configuration that takes a resource away therefore wait
for a survey, and are refused if it finds the service on a node where the cluster does not expect it.
"""

from collections.abc import Iterator
from itertools import chain

from standfast.cluster.impairment import index_agent_shortages
from standfast.cluster.state import (
    ClusterState,
    ConfigRequest,
    LeaveRequest,
    OperatorRequest,
    RemovalRequest,
)
from standfast.conf.instances import get_configured_name, is_primary
from standfast.conf.model import Cluster
from standfast.ids import NodeId, ServiceName
from standfast.services.instance_index import resolve_instance_definitions
from standfast.services.state.handover import diff_service_resources
from standfast.services.state.record import ServiceRecord
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode

SEARCH_KEY_PREFIX = "search "  # marks the surveys of this module, after which nothing is adopted or stopped


def find_due_search(state: ClusterState, nodeid: NodeId) -> tuple[str, tuple[ServiceName, ...]]:
    """Return the key and scope of the survey that the earliest request needs from a node, or "" and nothing."""
    for request in state.requests:
        if scope := _index_searched(state, request, nodeid):
            return _make_key(state, request), tuple(scope)
    return "", ()


def is_searched_for_departure(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if a pending leave or removal needs a survey from this node."""
    departures = (r for r in state.requests if isinstance(r, LeaveRequest | RemovalRequest))
    return any(_index_searched(state, request, nodeid) for request in departures)


def list_unsearched_nodes(state: ClusterState, request: OperatorRequest) -> list[NodeId]:
    """Return the members for whose survey a request is waiting. It is refused instead if one cannot run agents."""
    nodes = _list_nodes_without_survey(state, request)
    return nodes if index_agent_shortages(state).keys().isdisjoint(nodes) else []


def _list_nodes_without_survey(state: ClusterState, request: OperatorRequest) -> list[NodeId]:
    key = _make_key(state, request)
    return [
        member.nodeid
        for member in state.members
        if (scope := tuple(_index_searched(state, request, member.nodeid)))
        and (member.survey is None or (member.survey.key, member.survey.scope) != (key, scope))
    ]


def describe_manual_start(state: ClusterState, request: OperatorRequest) -> Reason:
    """Return which frozen service a request would put out of reach on an unexpected node, or which node cannot probe."""
    for member in state.members:
        if (survey := member.survey) is None or survey.key != _make_key(state, request):
            continue
        for name, frozen in _index_searched(state, request, member.nodeid).items():
            if name in survey.running or name in survey.partial:
                service, node = get_configured_name(frozen), state.name_of(member.nodeid)
                code = ReasonCode.FROZEN_RUNS if name in survey.running else ReasonCode.FROZEN_MAY_RUN
                return code(service=service, node=node)
    for nodeid, shortage in index_agent_shortages(state).items():
        if nodeid in _list_nodes_without_survey(state, request):
            return ReasonCode.FROZEN_NEEDS_PROBE(cause=shortage)
    match request:
        case LeaveRequest(asked_by=nodeid) | RemovalRequest(nodeid=nodeid) if state.maintenance is None:
            return _describe_waiting_recipient(state, nodeid)
        case _:
            return NO_REASON


def list_possible_manual_starts(state: ClusterState | None, nodeid: NodeId) -> list[ServiceName]:
    """Return the instances that may be running on a node because of a freeze, although they are not assigned to it."""
    if state is None or state.maintenance is not None:
        return []
    return list(dict(_iter_candidates(state, nodeid)))


def list_recipients(state: ClusterState, record: ServiceRecord) -> list[ServiceRecord]:
    """Return the instances that wait for a resource of a frozen one. Only their probes can still find that resource."""
    if not (record.frozen and record.leftovers):
        return []
    return [other for other in state.services if record.name in other.takes_from and not other.removed]


def _describe_waiting_recipient(state: ClusterState, nodeid: NodeId) -> Reason:
    """Return which instance on a node waits for a resource of a frozen one.

    Its probe and its stop use the definition that it runs, and so miss that resource. Nor could it start elsewhere.
    """
    for frozen in state.services:
        for recipient in list_recipients(state, frozen):
            if recipient.owner == nodeid:
                service = get_configured_name(frozen.name)
                return ReasonCode.AWAITS_FROZEN_RESOURCE(name=recipient.name, service=service)
    return NO_REASON


def _make_key(state: ClusterState, request: OperatorRequest) -> str:
    return f"{SEARCH_KEY_PREFIX}{request.id} {state.begun_view} {state.config.config_version}"


def _index_searched(
    state: ClusterState, request: OperatorRequest, nodeid: NodeId
) -> dict[ServiceName, ServiceName]:
    """Return the instances that a node must probe for a request, each with the frozen one that it may reveal."""
    if state.maintenance is not None:
        return {}
    match request:
        case LeaveRequest(asked_by=leaving) | RemovalRequest(nodeid=leaving) if leaving == nodeid:
            return dict(_iter_candidates(state, nodeid))
        case ConfigRequest(is_startup_offer=False):
            return {
                name: frozen
                for name, frozen in _iter_candidates(state, nodeid)
                if _loses_resource(name, state.config, request.cluster)
            }
        case _:
            return {}


def _iter_candidates(state: ClusterState, nodeid: NodeId) -> Iterator[tuple[ServiceName, ServiceName]]:
    """Yield what may run on a node unknown to the cluster, each with the frozen instance that is the reason."""
    for frozen in (record for record in state.services if record.frozen):
        for record in (frozen, *list_recipients(state, frozen)):
            is_expected = nodeid in (frozen.owner, record.owner, record.debug_node)
            if record.is_allowed_on(nodeid) and not (
                is_expected or record.removed or is_primary(record.name)
            ):
                yield record.name, frozen.name


def _loses_resource(name: ServiceName, old: Cluster, new: Cluster) -> bool:
    changes = diff_service_resources(resolve_instance_definitions(old), resolve_instance_definitions(new))
    had, has = changes.get(name, ((), ()))
    return not set(chain.from_iterable(has)).issuperset(chain.from_iterable(had))
