"""The merge of two nodes that have both run services with requires="quorum": what each has at stake, and keeps.

See docs/dev/decisions/requires-quorum.md.
"""

from standfast.cluster.entry import SplitSummary
from standfast.cluster.fencing.fence_waivers import has_quorum_services, requires_fencing
from standfast.cluster.state import ClusterState
from standfast.conf.checks.quorum_services import list_required_services
from standfast.conf.fencing.self_fencing import is_fenced_by_watchdog
from standfast.conf.instances import is_copy
from standfast.ids import NodeId, ServiceName
from standfast.services.dependencies import build_dependency_graph
from standfast.services.instance_index import index_instances
from standfast.services.state.record import ServiceState


def summarize_split(state: ClusterState, me: NodeId) -> SplitSummary | None:
    """Return this node's summary for its Hello, or None unless two nodes use requires="quorum"."""
    config = state.config
    if not config.two_node or not (
        has_quorum_services(config) or any(v.is_released for v in state.fence.victims)
    ):
        return None
    started = [index_instances(config)[name] for name in _list_started_instances(state, me)]
    needed = (name for one in started if one.requires_fencing for name in list_required_services(one))
    return SplitSummary(
        started=sum(not one.requires_fencing and not is_copy(one.name) for one in started),
        has_fenced_dependent=not all(requires_fencing(config, name) for name in needed),
        left_to_peer=tuple(
            r.name
            for r in state.services
            if r.may_run_on and me not in r.may_run_on and requires_fencing(config, r.name)
        ),
    )


def list_spared_instances(state: ClusterState, me: NodeId, winner: SplitSummary) -> tuple[ServiceName, ...]:
    """Return the instances that the loser of a merge leaves running for its next daemon.

    The winner cannot have started them, and they depend on nothing that stops.
    """
    if is_fenced_by_watchdog(state.config, me):  # that method relies on a node stopping its services
        return ()
    started = _list_started_instances(state, me)
    spared = started.intersection(winner.left_to_peer)
    spared.update(name for name in started if is_copy(name) and not requires_fencing(state.config, name))
    dependents = build_dependency_graph(state.config, state.removed_edges).dependents
    stopping = {record.name for record in state.services if me in record.may_run_on} - spared
    while stopping := spared & {dependent for name in stopping for dependent, _ in dependents.get(name, ())}:
        spared -= stopping
    return tuple(sorted(spared))


def _list_started_instances(state: ClusterState, me: NodeId) -> set[ServiceName]:
    return {
        r.name for r in state.services if r.owner == me and r.state is ServiceState.STARTED and not r.removed
    }
