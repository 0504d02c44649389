"""Finds the services that fail over with the primary of a database with requires="quorum"."""

from standfast.cluster.replicas.clone_view import index_replicated_clones
from standfast.cluster.state import ClusterState
from standfast.conf.instances import get_configured_name, is_copy, make_primary_name
from standfast.ids import NodeId, ServiceName
from standfast.services.dependencies import build_dependency_graph


def list_quorum_followers(state: ClusterState, clone: ServiceName) -> list[ServiceName]:
    """Return the instances with requires="quorum" that must share the primary's node, directly or through each other."""
    graph = build_dependency_graph(state.config, state.removed_edges)
    found = [make_primary_name(clone)]
    for leader in found:  # the list grows
        for name, _ in graph.followers.get(leader, ()):
            if name not in found and not graph.services[name].requires_fencing:
                found.append(name)
    return found[1:]


def index_stuck_hosts(state: ClusterState) -> dict[ServiceName, frozenset[NodeId]]:
    """Return for each primary role the members that it does not wait for, because they cannot stop their failed copy."""
    hosts: dict[ServiceName, frozenset[NodeId]] = {}
    for member in state.members:
        for name in filter(is_copy, member.stuck_stops):
            clone = index_replicated_clones(state.config).get(get_configured_name(name))
            if clone is not None and clone.requires_quorum:
                role = make_primary_name(get_configured_name(name))
                hosts[role] = hosts.get(role, frozenset()) | {member.nodeid}
    return hosts


def may_take_claimed_address(state: ClusterState, service: ServiceName) -> bool:
    """Return True if a service takes its virtual IPs although another machine answers for them.

    It follows an elected primary, and a lost or stuck node may have kept the addresses. That node can acknowledge no
    commit, so clients gain nothing by reaching it. Its kernel answers ARP even if all its processes hang.
    """
    is_left_behind = state.fence.victims or any(service in member.stuck_stops for member in state.members)
    return bool(is_left_behind) and any(
        clone.requires_quorum and service in list_quorum_followers(state, name)
        for name, clone in index_replicated_clones(state.config).items()
    )
