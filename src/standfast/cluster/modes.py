"""The questions that the modes answer. A rule asks one of these instead of reading a mode, so that it overlooks none.

Nine modes suspend or restrict the cluster's work:

    of a service      freeze, stop (`parked`), debug-start
    of a node         standby (`drained`), leave, stopped service manager
    of the cluster    lock, maintenance mode, full stop (`halt`)

The maintenance of one node is no tenth mode: it is stored as a standby and freezes.

For example, a frozen service and a service in maintenance mode both belong to the operator. A rule that tests only
the freeze would report a failure during maintenance mode; one that asks `is_managed` is right in both cases.

The scheduler has no cluster state. It asks `services/modes.py` about a service, and its `SchedulerContext` about
nodes. Only the code that enters, leaves, stores or describes a mode needs to read that mode itself.
"""

from enum import Enum, auto

from standfast.cluster.state import ClusterState, Member, MemberStatus
from standfast.ids import NodeId
from standfast.services.state.record import ServiceRecord


class StopPhase(Enum):
    """How far a full stop has come."""

    NONE = auto()
    PREPARING = auto()  # the members write the configuration for their next start; services run as usual
    STOPPING_SERVICES = auto()  # the members stay, so the stop can wait for a fencing or be cancelled
    LEAVING = auto()  # the members leave


def is_managed(state: ClusterState, record: ServiceRecord) -> bool:
    """Return True if the cluster acts on what it learns about a service.

    During a freeze or maintenance mode, an operator may start or stop it by hand, so a failed check means nothing.
    """
    return not record.frozen and state.maintenance is None


def may_take_initiative(state: ClusterState, record: ServiceRecord) -> bool:
    """Return True if the cluster may begin an action of its own on a service, such as a retry or a takeover.

    A lock forbids that. It leaves the service managed: a failed one is stopped and may restart on its node, and a
    changed definition is applied.
    """
    return is_managed(state, record) and not state.locked


def expects_failovers(state: ClusterState) -> bool:
    """Return True if a service that stops or loses its node is to run again: not in a full stop or maintenance mode."""
    return state.halt is None and state.maintenance is None


def get_stop_phase(state: ClusterState) -> StopPhase:
    """Return how far a full stop has come."""
    if state.halt is None:
        return StopPhase.NONE
    if not state.halt.begun:
        return StopPhase.PREPARING
    return StopPhase.STOPPING_SERVICES if state.halt.keeps_members else StopPhase.LEAVING


def is_cluster_stopping(state: ClusterState) -> bool:
    """Return True once a full stop has begun, after which no node accepts services."""
    return get_stop_phase(state) in (StopPhase.STOPPING_SERVICES, StopPhase.LEAVING)


def is_config_settled(state: ClusterState) -> bool:
    """Return True if the members would restart with the active configuration: no update or full stop replaces it."""
    return state.distribution is None and state.halt is None


def is_in_standby(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if an operator, a rollout or a node's maintenance has put a node in standby. It may be offline."""
    return any(standby.nodeid == nodeid for standby in state.drained)


def is_leaving(state: ClusterState | None, nodeid: NodeId) -> bool:
    """Return True if a node is still a member, but has begun to leave."""
    member = None if state is None else state.member(nodeid)
    return member is not None and member.leaving


def list_leaving_nodes(state: ClusterState) -> set[NodeId]:
    """Return the leaving members whose daemons are online, and so can still stop their services."""
    return {
        member.nodeid for member in state.members if member.leaving and member.status is MemberStatus.ONLINE
    }


def is_staying(member: Member) -> bool:
    """Return True if the others can count on a member for quorum and fencing: it neither leaves nor is expelled."""
    return not (member.leaving or member.killed)


def is_being_evacuated(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if a node's services are to move because of a standby, a leave or a stopped manager."""
    member = state.member(nodeid)
    if member is not None and member.manager_stopped:
        return True
    return is_leaving(state, nodeid) or is_in_standby(state, nodeid)


def find_frozen_service(state: ClusterState, nodeid: NodeId) -> ServiceRecord | None:
    """Return a frozen service on a node. An operator is working there, so the node is not removed or fenced by choice."""
    return next((record for record in state.services if record.owner == nodeid and record.frozen), None)
