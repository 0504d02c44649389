"""Keeps the primaries and the notification barrier of each clone consistent with its copies. Part of `apply`."""

from collections.abc import Callable, Collection
from functools import wraps
from typing import Concatenate

from msgspec.structs import replace

from standfast.cluster.impairment import list_bypassed_nodes
from standfast.cluster.roles.facts import ActionReady, ActionWithdrawn, BarrierFact, CopyNotified
from standfast.cluster.roles.successors import update_successors
from standfast.cluster.state import ClusterState
from standfast.conf.instances import get_configured_name, is_primary, make_copy_name, make_primary_name
from standfast.conf.model import Cluster
from standfast.conf.policy_model import Clone
from standfast.ids import NodeId, ServiceName
from standfast.services.clones.clone_plan import CloneAction
from standfast.services.clones.notify_barrier import (
    CloneSnapshot,
    NotifyBarrier,
    add_blocked_copies,
    advance_barrier,
    get_due_action,
)
from standfast.services.identity_cache import cache_by_identity
from standfast.services.scheduler.operator_advice import format_clusvcadm_command
from standfast.services.state.proposal import Stop
from standfast.services.state.record import Goal, Intent, ServiceRecord, ServiceState
from standfast.services.state.sorted_records import find_incremental_changes, upsert_record
from standfast.services.state.transitions import apply_service_proposal
from standfast.wire.reasons import Reason, ReasonCode

type _Apply[**Arguments] = Callable[Concatenate[ClusterState, Arguments], ClusterState]
_UP = (ServiceState.STARTING, ServiceState.STARTED)
_DOWN = (ServiceState.STOPPING, ServiceState.STOPPED, ServiceState.RECOVERING, ServiceState.DISABLED)


def find_barrier(state: ClusterState, instance: ServiceName) -> NotifyBarrier | None:
    """Return the barrier that an instance is subject to, or None if its service has no notifications."""
    return state.notifications.get(get_configured_name(instance)) if state.notifications else None


def updates_roles[**Arguments](apply: _Apply[Arguments]) -> _Apply[Arguments]:
    """Decorate the application of a log entry, so that the primaries and barriers follow what it has changed."""

    @wraps(apply)
    def apply_and_update(
        before: ClusterState, /, *args: Arguments.args, **kwargs: Arguments.kwargs
    ) -> ClusterState:
        state = apply(before, *args, **kwargs)
        is_same = before.services is state.services and len(before.members) == len(state.members)
        if not is_same or _has_bypass_changed(before, state):
            state = _update_roles(before, state)
        return update_successors(before, state)

    return apply_and_update


def _update_roles(before: ClusterState, state: ClusterState) -> ClusterState:
    """Bring the primary roles and notification barriers up to date with the records of the copies.

    Every clone with a changed record must be visited, and all clones after a change of the configuration or the
    members. A skipped clone could keep a primary whose copy has failed, or a barrier that waits for a lost node.
    """
    clones = _index_clones(state.config)
    if not clones and not state.notifications:
        return state
    is_same_cluster = before.config is state.config and _list_members(before) == _list_members(state)
    is_same_cluster = is_same_cluster and not _has_bypass_changed(before, state)
    changed = find_incremental_changes(before.services, state.services) if is_same_cluster else None
    names: Collection[ServiceName] = clones
    if changed is None:
        kept = {n: barrier for n, barrier in state.notifications.items() if n in clones and clones[n].notify}
        state = replace(state, notifications=frozendict(kept))
    else:
        names = clones.keys() & {get_configured_name(record.name) for record in changed}
    for name in sorted(names):
        state = _demote_without_copy(state, name)
        state = _mark_joining_copies(state, name)
        if clones[name].notify:
            state = _store_advanced_barrier(state, state.notifications.get(name) or NotifyBarrier(name=name))
    return state


def _has_bypass_changed(before: ClusterState, state: ClusterState) -> bool:
    """Return True if the barriers begin or cease to bypass a node that cannot run agents."""
    if not state.notifications:
        return False
    return list_bypassed_nodes(before) != list_bypassed_nodes(state)


def apply_barrier_fact(state: ClusterState, fact: BarrierFact, sender: NodeId) -> ClusterState:
    """Apply a node's report to the barrier of a clone."""
    if (barrier := find_barrier(state, fact.service)) is None:
        return state
    if isinstance(fact, CopyNotified) and fact.key == barrier.key:
        name = state.name_of(sender)
        barrier = replace(barrier, waiting=tuple(node for node in barrier.waiting if node != name))
        if barrier.waiting:
            return replace(state, notifications=state.notifications | {barrier.name: barrier})
    elif isinstance(fact, ActionReady) and (fact.service, fact.generation) not in barrier.ready:
        barrier = replace(barrier, ready=(*barrier.ready, (fact.service, fact.generation)))
    elif isinstance(fact, ActionWithdrawn) and fact.key == barrier.key:
        dropped = [step for step in barrier.steps if step[0] == fact.service]
        barrier = replace(
            barrier,
            ready=tuple(step for step in barrier.ready if step not in dropped),
            steps=tuple(step for step in barrier.steps if step not in dropped),
        )
    return _store_advanced_barrier(state, barrier)


def disable_conflicting_primaries(
    state: ClusterState, sender: NodeId, running: Collection[ServiceName]
) -> ClusterState:
    """Disable each role that a joining node holds although it was also found on another node.

    This cluster state promoted neither of them, so only an operator can tell which has the data to keep.
    """
    for record in map(state.service, filter(is_primary, running)):
        if (
            record is None
            or record.owner is None
            or record.owner == sender
            or sender not in record.may_run_on
        ):
            continue
        if record.state is ServiceState.STARTED and record.because.code is ReasonCode.FOUND_RUNNING:
            because = ReasonCode.PRIMARY_CONFLICT(
                nodes=f"{state.name_of(record.owner)} and {state.name_of(sender)}",
                command=f"{format_clusvcadm_command('-e', record.name)} -m NODE",
            )
            state = begin_demotion(state, record, Goal.DISABLE, because)
    return state


def find_copy(state: ClusterState, instance: ServiceName, nodeid: NodeId) -> ServiceRecord | None:
    """Return the record of the copy that an instance's clone has on a node."""
    return state.service(make_copy_name(get_configured_name(instance), state.name_of(nodeid)))


def is_check_suspended(state: ClusterState | None, instance: ServiceName) -> bool:
    """Return True for a copy whose demotion is being announced, and for a secondary that is about to stop.

    Agents give up the role in the pre-demote notification, and enter their node in an election in `monitor`.
    """
    copy = None if state is None else state.service(instance)
    if state is None or copy is None or copy.pinned_to is None:
        return False
    primaries = list_primaries(state, get_configured_name(instance))
    primary = next((record for record in primaries if record.owner == copy.pinned_to), None)
    if primary is None:
        return bool(primaries) and get_due_action(copy) is CloneAction.STOP
    barrier = find_barrier(state, instance)
    is_announced = barrier is not None and (primary.name, primary.generation) in barrier.steps
    return is_announced and get_due_action(primary) is CloneAction.DEMOTE


def _demote_without_copy(state: ClusterState, clone: ServiceName) -> ClusterState:
    """Begin the recovery of each primary whose copy has failed, and end a frozen role whose copy stops."""
    for primary in list_primaries(state, clone):
        if primary.owner is not None and primary.state in _UP:
            copy = find_copy(state, clone, primary.owner)
            if copy is None:
                continue
            if copy.state is ServiceState.RECOVERABLE:
                failed = replace(primary, agent_failure=copy.agent_failure)
                state = begin_demotion(state, failed, Goal.RECOVER, copy.because)
            elif primary.frozen and copy.state in _DOWN:
                # The scheduler, which does this for other roles, leaves a frozen one alone.
                state = begin_demotion(state, primary, Goal.RECONFIGURE, copy.because)
    return state


def _mark_joining_copies(state: ClusterState, clone: ServiceName) -> ClusterState:
    """Mark the copies that are starting while a primary serves, until their start ends."""
    members = _list_members(state)
    is_served = any(
        r.state is ServiceState.STARTED and r.owner in members for r in list_primaries(state, clone)
    )
    for copy in filter(None, (find_copy(state, clone, node.nodeid) for node in state.config.nodes)):
        joins = copy.state is ServiceState.STARTING and (is_served or copy.joins_primary)
        if joins != copy.joins_primary:
            state = replace(state, services=upsert_record(state.services, replace(copy, joins_primary=joins)))
    return state


def begin_demotion(state: ClusterState, record: ServiceRecord, goal: Goal, because: Reason) -> ClusterState:
    """Mark a primary role as stopping, without a decision by the coordinator."""
    request = None if record.intent is None else record.intent.request
    intent = Intent(goal=goal, origin=record.owner, request=request)
    stop = Stop(service=record.name, generation=record.generation, intent=intent, because=because)
    stopping = apply_service_proposal(record, stop, state.wall_s)
    assert stopping is not None
    return replace(state, services=upsert_record(state.services, stopping))


def _store_advanced_barrier(state: ClusterState, barrier: NotifyBarrier) -> ClusterState:
    names = dict(state.estranged) | {node.nodeid: node.name for node in state.config.nodes}
    snapshot = CloneSnapshot(
        copies=[r for node in names.values() if (r := state.service(make_copy_name(barrier.name, node)))],
        primaries=list_primaries(state, barrier.name),
        names=names,
        members={names[nodeid] for nodeid in _list_members(state) if nodeid in names},
        key=f"{state.epoch}.{state.begun_view}.{state.index}",
        bypassed=list_bypassed_nodes(state),
    )
    barrier = add_blocked_copies(barrier, snapshot)
    return replace(
        state, notifications=state.notifications | {barrier.name: advance_barrier(barrier, snapshot)}
    )


def list_primaries(state: ClusterState, clone: ServiceName) -> list[ServiceRecord]:
    """Return the records of a clone's primaries, including those that are being removed."""
    numbers = range(1, len(state.config.nodes) + len(state.estranged) + 1)
    return [record for number in numbers if (record := state.service(make_primary_name(clone, number)))]


def _list_members(state: ClusterState) -> list[NodeId]:
    """Return the nodes that a barrier waits for. A node whose daemon is restarting is still a member."""
    return [member.nodeid for member in state.members]


@cache_by_identity
def _index_clones(config: Cluster) -> dict[ServiceName, Clone]:
    """Return the clones that have primaries or notifications."""
    return {s.name: s.clone for s in config.rm.services if s.clone and (s.clone.primaries or s.clone.notify)}
