"""Releases the services with requires="quorum" from a node, without waiting for its fencing or their stop.

A lost node gives up all of them. A member gives up a failed primary and its followers, if it reports that their stops
hang or have failed (stuck_stops.py). Part of `decide` and `apply`. See docs/dev/decisions/requires-quorum.md.
"""

from collections.abc import Collection

from msgspec.structs import replace

from standfast.cluster.fencing.fence_waivers import (
    has_quorum_services,
    list_releasable_services,
    read_waiver,
    requires_fencing,
)
from standfast.cluster.proposal import ReleaseServices
from standfast.cluster.state import GRACE_MS, ClusterState, Member
from standfast.conf.instances import is_copy
from standfast.fencing.domain import Victim, update_victim
from standfast.ids import NodeId, ServiceName
from standfast.services.state.failed_nodes import forget_departed_node
from standfast.services.state.handover import Handovers
from standfast.services.state.record import ServiceRecord, ServiceState, add_possible_host, is_assigned
from standfast.services.state.transitions import mark_gone_from_node, update_state_dependent_fields
from standfast.wire.reasons import EXPULSIONS, LAST_SEEN_STOPPING, NO_REASON, OWNER_LOST, STOP_STUCK, Reason


def propose_releases(state: ClusterState, hosts: Collection[NodeId], now_ms: int) -> list[ReleaseServices]:
    """Propose the releases that are due. A node among `hosts` that has not joined yet gets time to start its daemon."""
    stuck = [
        ReleaseServices(nodeid=member.nodeid, generation=0, because=STOP_STUCK)
        for member in state.members
        if member.stuck_stops and _list_stuck_services(state, member)
    ]
    return stuck + [
        ReleaseServices(nodeid=victim.nodeid, generation=victim.generation, because=victim.reason)
        for victim in state.fence.victims
        if (victim.incarnation or victim.nodeid not in hosts or now_ms >= victim.since_ms + GRACE_MS)
        and list_due_services(state, victim)
    ]


def awaits_network_probe(state: ClusterState) -> bool:
    """Return True if one of two nodes must confirm its link and its router before it takes services over."""
    return (
        state.config.two_node
        and state.halt is None
        and any(not victim.is_released and list_due_services(state, victim) for victim in state.fence.victims)
    )


def end_interrupted_stop(state: ClusterState) -> ClusterState:
    """Allow releases on a node that went down during a full stop, because an operator has started the cluster."""
    for victim in state.fence.victims:
        if victim.told == LAST_SEEN_STOPPING and has_quorum_services(state.config):
            state = replace(state, fence=update_victim(state.fence, replace(victim, told=NO_REASON)))
    return state


def list_release_deadlines_ms(state: ClusterState) -> list[int]:
    """Return the cluster times at which `propose_releases` stops waiting for a daemon."""
    unseen = (victim for victim in state.fence.victims if victim.incarnation is None)
    return [victim.since_ms + GRACE_MS for victim in unseen if list_due_services(state, victim)]


def list_due_services(state: ClusterState, victim: Victim) -> set[ServiceName]:
    """Return the instances to release from a victim. If it has rejoined, its own reports count instead."""
    if state.member(victim.nodeid) is not None or victim.told == LAST_SEEN_STOPPING:
        return set()
    names = set(list_releasable_services(state, victim.nodeid))
    node = state.node(victim.nodeid)
    if names and victim.reason.code in EXPULSIONS and node is not None and node.methods:
        # `on_fail` or `hardrecovery` has asked for this fencing.
        names -= {record.name for record in state.services if record.state is ServiceState.FAILED}
    return names


def release_services(state: ClusterState, proposal: ReleaseServices) -> ClusterState:
    """Apply a release. The services are chosen again, because the configuration may have changed since the proposal."""
    if (member := state.member(proposal.nodeid)) is not None:
        return _release_from_node(state, _list_stuck_services(state, member), member.nodeid, STOP_STUCK)
    victim = state.fence.victim(proposal.nodeid)
    if (
        victim is None
        or victim.generation != proposal.generation
        or not (names := list_due_services(state, victim))
    ):
        return state
    state = _release_from_node(state, names, victim.nodeid, OWNER_LOST)
    return replace(state, fence=update_victim(state.fence, replace(victim, is_released=True)))


def index_stranded_services(state: ClusterState) -> dict[ServiceName, NodeId]:
    """Return the services with requires="quorum" that cannot start or change until a lost node is fenced, with that node.

    The node's waiver lacks one of their resources, or they take a resource over from such a service or a fenced one.
    """
    stranded: dict[ServiceName, NodeId] = {}
    for victim in state.fence.victims if has_quorum_services(state.config) else ():
        if state.member(victim.nodeid) is not None:
            continue
        held = {record.name for record in state.services if victim.nodeid in record.may_run_on}
        held.difference_update(list_releasable_services(state, victim.nodeid))
        handovers = Handovers(state.services)
        for record in state.services if held else ():
            if (
                not record.removed
                and not requires_fencing(state.config, record.name)
                and (
                    record.name in held
                    or any(holder.name in held for holder in handovers.find_holders(record))
                )
            ):
                stranded.setdefault(record.name, victim.nodeid)
    return stranded


def revoke_releases(state: ClusterState, redefined: Collection[ServiceName]) -> ClusterState:
    """Make redefined services wait for another release, since they may have gained a resource that a victim holds.

    A handover would not cover a resource that was removed before the daemons restarted.
    """
    for victim in state.fence.victims:
        if victim.is_released and not read_waiver(state, victim.nodeid).is_total:
            names = {name for name in redefined if not requires_fencing(state.config, name)}
            services = (add_possible_host(r, victim.nodeid) if r.name in names else r for r in state.services)
            state = replace(state, services=tuple(services))
    return state


def _list_stuck_services(state: ClusterState, member: Member) -> set[ServiceName]:
    """Return the instances to release from a member. Its copy stays, since no other node could run it.

    A full stop releases nothing, because it must report what has not stopped.
    """
    if state.halt is not None:
        return set()
    names = set(member.stuck_stops).intersection(list_releasable_services(state, member.nodeid))
    return {name for name in names if not (is_copy(name) or is_assigned(state.service(name), member.nodeid))}


def _release_from_node(
    state: ClusterState, names: Collection[ServiceName], nodeid: NodeId, because: Reason
) -> ClusterState:
    def release(record: ServiceRecord) -> ServiceRecord:
        record = forget_departed_node(record, nodeid)
        if because == STOP_STUCK and record.state is ServiceState.FAILED and record.may_run_on == (nodeid,):
            record = replace(record, because=because)  # its recovery must not claim that it has stopped
        return update_state_dependent_fields(
            record, mark_gone_from_node(record, nodeid, because, state.wall_s)
        )

    services = tuple(release(record) if record.name in names else record for record in state.services)
    return replace(state, services=services) if names else state
