"""Decides which copies may succeed the primary of a clone with a replication check. Part of `apply`.

A demotion without a failure waits until each running secondary has repeated that check. Until the clone has a primary
again, only those that passed and the former primary can be promoted.

After a failure the check cannot be repeated, so a failover excludes only the copies that were known to be stale. Their
check had failed, and the primary had worked after that: see node/services/stale_copy_watch.py.
"""

from collections.abc import Collection, Iterator

from msgspec.structs import replace

from standfast.cluster.attributes.facts import write_attribute
from standfast.cluster.services.endpoints import judge_endpoints
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.conf.instances import get_configured_name, is_copy, make_copy_name, make_primary_name
from standfast.conf.model import Cluster
from standfast.ids import NodeId, ServiceName
from standfast.services.clones.known_agents import MARIADB, has_agent
from standfast.services.clones.promotion_score import index_score_attributes
from standfast.services.identity_cache import cache_by_identity
from standfast.services.instance_index import index_endpoints, index_instances
from standfast.services.state.record import Goal, ServiceRecord, ServiceState
from standfast.services.state.sorted_records import upsert_record
from standfast.wire.accepted_loss import make_acceptance_name
from standfast.wire.attributes import NodeAttribute
from standfast.wire.endpoints import CheckOutcome, EndpointCondition
from standfast.wire.protocol_versions import SAFE_DEFAULTS_SINCE

_ELECTED_SCORE = "100"  # what the mariadb agent gives the winner of its election


def update_successors(before: ClusterState, state: ClusterState) -> ClusterState:
    """Begin, advance or end the restriction of each checked role, after a log entry has been applied."""
    checks = _index_replication_checks(state.config)
    names = checks if before.config is state.config else _index_replication_checks(before.config) | checks
    for role in filter(None, map(state.service, sorted(names))):
        old = before.service(role.name) or role
        tracks_copies = role.name in checks and state.protocol >= SAFE_DEFAULTS_SINCE
        has_stale_copies = tracks_copies and bool(role.stale_copies)
        if has_stale_copies and _has_lost_primary(state, role):
            state = _restrict_failover(state, role)
        elif role.name not in checks or role.state is ServiceState.STARTED or _was_cut_short(state, role):
            stale = _list_stale_copies(state, role) if tracks_copies else ()
            state = _store(state, replace(role, successors=(), awaited_checks=(), stale_copies=stale))
            if role.name in checks and (old.state, role.state) == (
                ServiceState.STARTING,
                ServiceState.STARTED,
            ):
                state = _move_elected_score(state, role)
        elif role.successors:
            if role.state is ServiceState.STOPPED and old.intent is not None and role.intent is None:
                # The time for an election begins now. The report of a slow demotion has the time of its beginning.
                role = replace(role, transition_s=state.wall_s)
            state = _apply_acceptances(state, _apply_results(state, role, checks[role.name]))
        elif (
            old.state is ServiceState.STARTED and role.owner is not None and _is_planned_demotion(state, role)
        ):
            others = tuple(n.nodeid for n in state.config.nodes if _can_check(state, role, n.nodeid))
            state = _apply_acceptances(state, replace(role, successors=(role.owner,), awaited_checks=others))
        elif has_stale_copies:
            state = _restrict_failover(state, role)
    return state


def iter_awaited_checks(state: ClusterState, role: ServiceRecord) -> Iterator[NodeId]:
    """Yield the nodes whose replication check holds back the demotion. The check's own timeout limits the wait."""
    return (nodeid for nodeid in role.awaited_checks if _can_check(state, role, nodeid))


def find_awaiting_role(state: ClusterState, copy: ServiceRecord) -> ServiceRecord | None:
    """Return the role whose demotion waits for this copy's replication check."""
    role = state.service(make_primary_name(get_configured_name(copy.name)))
    return role if role is not None and copy.owner in role.awaited_checks else None


def assume_check_results(state: ClusterState, role: ServiceRecord, stale: Collection[NodeId]) -> ClusterState:
    """End the awaited checks in a forecast.

    A stale copy passes if it was asked for or no other is left, so that the command can refuse or force that move.
    """
    nodes = list(iter_awaited_checks(state, role))
    named = role.intent.target if role.intent is not None and role.intent.request is not None else None
    passed = [nodeid for nodeid in nodes if nodeid not in stale or nodeid == named] or nodes
    return _store(state, replace(role, successors=(*role.successors, *passed), awaited_checks=()))


def _is_planned_demotion(state: ClusterState, role: ServiceRecord) -> bool:
    copy = None if role.owner is None else _find_copy(state, role, role.owner)
    if copy is None or copy.state not in (ServiceState.STARTED, ServiceState.STOPPING):
        return False
    has_failed = any(
        record.intent is not None and record.intent.goal is Goal.RECOVER for record in (role, copy)
    )
    return role.state is ServiceState.STOPPING and not has_failed


def _was_cut_short(state: ClusterState, role: ServiceRecord) -> bool:
    """Return True if the primary's node is lost before its demotion, and no copy has passed. That is a failover."""
    return role.successors == (role.owner,) and state.fence.victim(role.successors[0]) is not None


def _has_lost_primary(state: ClusterState, role: ServiceRecord) -> bool:
    """Return True if the primary's node is lost, and no planned demotion has found a successor."""
    is_lost = role.owner is not None and state.fence.victim(role.owner) is not None
    return (is_lost and role.state is ServiceState.STARTED) or _was_cut_short(state, role)


def _restrict_failover(state: ClusterState, role: ServiceRecord) -> ClusterState:
    """Allow only the former primary, the copies that are not stale, and those whose loss an operator has accepted."""
    former = role.last_owner if role.owner is None else role.owner
    if former is None:
        return state
    others = (node.nodeid for node in state.config.nodes if node.nodeid not in role.stale_copies)
    successors = tuple(dict.fromkeys((former, *role.successors, *others)))
    return _apply_acceptances(state, replace(role, successors=successors, awaited_checks=()))


def _list_stale_copies(state: ClusterState, role: ServiceRecord) -> tuple[NodeId, ...]:
    """Return the stale copies of a started role: add those that the primary's node reports, and drop those that pass.

    A copy that restarts or has no result stays stale, because nothing shows that it has caught up.
    """
    if role.owner is None:
        return role.stale_copies
    member, copy = state.member(role.owner), _find_copy(state, role, role.owner)
    results = member.endpoints.get(copy.name) if member and copy else None
    is_current = results and copy and results.generation == copy.generation
    stale = {*role.stale_copies, *(results.stale_copies if results and is_current else ())} - {role.owner}
    return tuple(nodeid for nodeid in sorted(stale) if _may_lack_writes(state, role, nodeid))


def _may_lack_writes(state: ClusterState, role: ServiceRecord, nodeid: NodeId) -> bool:
    """Return False if the node has no copy, or if its copy passes every replication check."""
    if (copy := _find_copy(state, role, nodeid)) is None:
        return False
    verdicts = judge_endpoints(state, copy)
    return {verdict.condition for verdict in verdicts if verdict.endpoint.checks_replication} != {
        EndpointCondition.ANSWERS
    }


def _can_check(state: ClusterState, role: ServiceRecord, nodeid: NodeId) -> bool:
    member, copy = state.member(nodeid), _find_copy(state, role, nodeid)
    if nodeid == role.owner or member is None or copy is None or state.fence.victim(nodeid):
        return False
    return member.status is MemberStatus.ONLINE and copy.state is ServiceState.STARTED


def _apply_results(state: ClusterState, role: ServiceRecord, checks: Collection[str]) -> ServiceRecord:
    """Count the results of the checks that were begun for this demotion."""
    if role.state is not ServiceState.STOPPING:
        return replace(role, awaited_checks=())
    for member in filter(None, map(state.member, role.awaited_checks)):
        copy = _find_copy(state, role, member.nodeid)
        results = None if copy is None else member.endpoints.get(copy.name)
        if (
            results
            and results.demotion == role.generation
            and all(name in results.by_name for name in checks)
        ):
            has_passed = all(results.by_name[name].outcome is CheckOutcome.PASSED for name in checks)
            role = _end_check(role, member.nodeid, is_eligible=has_passed)
    return role


def _apply_acceptances(state: ClusterState, role: ServiceRecord) -> ClusterState:
    """Store the role, with the copies whose loss an operator has accepted. Each acceptance counts once."""
    name = make_acceptance_name(get_configured_name(role.name))
    nodeids = {node.name: node.nodeid for node in state.config.nodes}
    for attribute in [
        attribute for attribute in state.attributes if attribute.name == name and attribute.node in nodeids
    ]:
        state = write_attribute(state, replace(attribute, value=None))
        if attribute.value and attribute.value.isdecimal() and int(attribute.value[:12]) >= state.wall_s:
            role = _end_check(role, nodeids[attribute.node], is_eligible=True)
    return _store(state, role)


def _end_check(role: ServiceRecord, nodeid: NodeId, *, is_eligible: bool) -> ServiceRecord:
    added = (nodeid,) if is_eligible and nodeid not in role.successors else ()
    awaited = tuple(other for other in role.awaited_checks if other != nodeid)
    return replace(role, successors=role.successors + added, awaited_checks=awaited)


def _move_elected_score(state: ClusterState, role: ServiceRecord) -> ClusterState:
    """Leave the score of an election only on the new primary.

    The agents elect only while no node has a score, so a secondary that kept one would win the next failover whatever
    its data. That happens if the winner was passed over, or if two agents chose different winners.
    """
    service = index_instances(state.config).get(role.name)
    if role.owner is None or service is None or not has_agent(service, MARIADB):
        return state
    names, node = (
        index_score_attributes(state.config.rm)[get_configured_name(role.name)],
        state.name_of(role.owner),
    )
    for attribute in state.attributes:
        if attribute.name in names and attribute.node != node and attribute.value == _ELECTED_SCORE:
            state = write_attribute(state, replace(attribute, value=None))
            state = write_attribute(state, NodeAttribute(node, attribute.name, _ELECTED_SCORE))
    return state


def _find_copy(state: ClusterState, role: ServiceRecord, nodeid: NodeId) -> ServiceRecord | None:
    return state.service(make_copy_name(get_configured_name(role.name), state.name_of(nodeid)))


def _store(state: ClusterState, role: ServiceRecord) -> ClusterState:
    is_same = state.service(role.name) == role
    return state if is_same else replace(state, services=upsert_record(state.services, role))


@cache_by_identity
def _index_replication_checks(config: Cluster) -> dict[ServiceName, tuple[str, ...]]:
    """Return the names of the replication checks by role. Built-in replication has its own rule for promotions."""
    return {
        make_primary_name(get_configured_name(copy)): names
        for copy, endpoints in index_endpoints(config).items()
        if is_copy(copy)
        and (names := tuple(endpoint.name for endpoint in endpoints if endpoint.checks_replication))
        if (clone := index_instances(config)[copy].clone) and clone.primaries == 1 and not clone.replication
    }
