"""A node's work for primaries and notifications. Part of `reconcile`."""

from collections.abc import Iterator

from msgspec.structs import replace

from standfast.cluster.entry import Entry, Observation
from standfast.cluster.node_work import NodeWork, put_service_work
from standfast.cluster.roles.facts import ActionReady, ActionWithdrawn, BarrierFact, CopyNotified
from standfast.cluster.roles.role_state import find_barrier, find_copy
from standfast.cluster.state import ClusterState, Member
from standfast.conf.instances import is_primary, make_copy_name
from standfast.ids import NodeId
from standfast.services.clones.clone_plan import CloneAction, ClonePlan
from standfast.services.clones.notify_barrier import BarrierStage, get_due_action
from standfast.services.state.proposal import ServiceFact, ServiceMissing
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.services.work.reconcile import Phase
from standfast.services.work.tasks import NotifyCopy, ServiceTask, StartService, StopService

_Wanted = ServiceTask | ServiceFact | BarrierFact | None


def apply_role_rules(
    wanted: _Wanted, record: ServiceRecord, state: ClusterState, member: Member, own_work: NodeWork
) -> _Wanted:
    """Return the task or report for a copy or primary. `wanted` is what an ordinary service would need."""
    if is_primary(record.name):
        wanted = _check_promotion(wanted, record, state, member, own_work)
    barrier = find_barrier(state, record.name)
    if barrier is None:
        return wanted
    if record.owner != member.nodeid or get_due_action(record) is None:
        return (
            add_unannounced_plan(wanted, state, member.nodeid) if isinstance(wanted, StopService) else wanted
        )
    step = (record.name, record.generation)
    is_released = barrier.stage is BarrierStage.ACTION and step in barrier.steps
    work = own_work.get_service(record.name)
    is_held = wanted is None and work.phase not in (Phase.STARTING, Phase.STOPPING)
    if is_released and (is_held or work.withdrawn == barrier.key):
        # The action waits for something else, which may in turn need this barrier.
        return ActionWithdrawn(service=record.name, key=barrier.key)
    if isinstance(wanted, StartService | StopService):
        if is_released:
            return replace(wanted, plan=barrier.plan)
        if step in barrier.ready or step in barrier.steps:
            return None
        return ActionReady(service=record.name, generation=record.generation)
    return wanted


def record_withdrawals(own_work: NodeWork, entries: tuple[Entry, ...]) -> NodeWork:
    """Remember the withdrawals that are being sent, so that their actions do not begin before they are delivered."""
    for entry in entries:
        if isinstance(entry, Observation) and isinstance(fact := entry.fact, ActionWithdrawn):
            own_work = put_service_work(
                own_work, replace(own_work.get_service(fact.service), withdrawn=fact.key)
            )
    return own_work


def _check_promotion(
    wanted: _Wanted, record: ServiceRecord, state: ClusterState, member: Member, own_work: NodeWork
) -> _Wanted:
    """Cancel a promotion whose copy is going away."""
    work, copy = own_work.get_service(record.name), find_copy(state, record.name, member.nodeid)
    if copy is None:
        return wanted
    is_mine, copy_work = record.owner == member.nodeid, own_work.get_service(copy.name)
    if is_mine and record.state is ServiceState.STARTING and work.phase is Phase.STOPPED:
        if member.leaving or copy.state is not ServiceState.STARTED:
            text = "its copy had to stop before the promotion"
            return ServiceMissing(service=record.name, generation=record.generation, text=text)
        if isinstance(wanted, StartService) and (copy_work.phase is not Phase.RUNNING or copy_work.failure):
            return None
    return wanted


def add_unannounced_plan(task: StopService, state: ClusterState, me: NodeId) -> StopService:
    """Add the last known state of the clone to a stop that bypasses the barrier, as on a node without quorum."""
    if (barrier := find_barrier(state, task.service)) is None:
        return task
    plan, here = ClonePlan(active=barrier.active, promoted=barrier.promoted), (state.name_of(me),)
    return replace(
        task, plan=replace(plan, demote=here) if is_primary(task.service) else replace(plan, stop=here)
    )


def reconcile_notifications(
    state: ClusterState, me: NodeId, own_work: NodeWork
) -> Iterator[NotifyCopy | CopyNotified]:
    """Yield the notifications that this node has to run or confirm. A restarted daemon repeats an unconfirmed one."""
    node = state.name_of(me)
    for name in sorted([name for name, barrier in state.notifications.items() if node in barrier.waiting]):
        barrier, work = state.notifications[name], own_work.get_service(make_copy_name(name, node))
        assert barrier.plan is not None
        if work.notifying:
            continue
        if work.notified == barrier.key or work.phase in (Phase.STOPPED, Phase.STOPPING, Phase.BROKEN):
            yield CopyNotified(service=work.name, key=barrier.key)
        else:
            is_pre = barrier.stage is BarrierStage.PRE
            ending = {CloneAction.DEMOTE: barrier.plan.demote, CloneAction.STOP: barrier.plan.stop}
            yield NotifyCopy(
                service=work.name,
                action=barrier.action,
                is_pre=is_pre,
                plan=barrier.plan,
                key=barrier.key,
                precedes_own_stop=is_pre and node in ending.get(barrier.action, ()),
            )
