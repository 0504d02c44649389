"""Compares the replicated state with this node's local work, and returns the tasks to run and the reports to send.

Pure and level-triggered: the same inputs always produce the same result.
"""

from collections.abc import Collection
from heapq import nsmallest

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.config.local_file import reconcile_configuration
from standfast.cluster.entry import (
    Entry,
    EpochPersisted,
    Fact,
    Inventory,
    NodeVacated,
    Observation,
    Request,
)
from standfast.cluster.fencing.fence_work import reconcile_fencing
from standfast.cluster.fencing.stuck_stops import adjust_released_step
from standfast.cluster.impairment import can_store_epoch, may_restart_in_place
from standfast.cluster.locks.facts import LockUseReported
from standfast.cluster.maintenance.lease_suspension import may_join_unarmed
from standfast.cluster.maintenance.survey_work import reconcile_survey
from standfast.cluster.member_reports import reconcile_member_record
from standfast.cluster.membership import may_still_run_services
from standfast.cluster.modes import is_cluster_stopping
from standfast.cluster.node_work import NodeWork, has_no_active_services
from standfast.cluster.participant_effects import (
    PersistEpoch,
    TakeInventory,
    Task,
)
from standfast.cluster.participant_events import DlmPhase
from standfast.cluster.reconciliation import Permission, Reconciliation
from standfast.cluster.replicas.deposed_primaries import stop_deposed_role
from standfast.cluster.replication.releases import get_min_protocol_for_type
from standfast.cluster.replication.replica import Identity
from standfast.cluster.roles.facts import BarrierFact
from standfast.cluster.roles.role_work import add_unannounced_plan, apply_role_rules, reconcile_notifications
from standfast.cluster.services.agent_failures import attach_agent_failure
from standfast.cluster.services.service_order import LocalOrder, OrderGate, get_dependency_graph
from standfast.cluster.services.services_to_reconcile import ServiceComparison, compare_services
from standfast.cluster.services.stop_retries import (
    report_blocked_stop,
    report_second_instance,
    retry_failed_stop,
)
from standfast.cluster.services.unreported_failures import report_stopped_failure
from standfast.cluster.state import ClusterState, Member, MemberStatus, is_epoch_durable, is_vacating
from standfast.cluster.storage.dlm_use import may_hold_dlm_locks
from standfast.cluster.storage.export_order import list_exports_to_keep
from standfast.cluster.store.stored_nodes import is_removed_node_stopping
from standfast.conf.fencing.self_fencing import find_plan
from standfast.conf.instances import is_copy, is_primary
from standfast.fencing import domain as fencing
from standfast.ids import NodeId, ServiceName
from standfast.services.dependencies import build_dependency_graph
from standfast.services.instance_index import (
    index_instances,
)
from standfast.services.modes import is_removal_due
from standfast.services.scheduler.placement import get_placement_order
from standfast.services.state.handover import Handovers
from standfast.services.state.proposal import (
    CleanupFailed,
    FailureReport,
    FoundRunning,
    ServiceFact,
)
from standfast.services.state.record import ServiceRecord, get_migration_target
from standfast.services.work.reconcile import (
    Phase,
    ServiceWork,
    may_run_locally,
    reconcile_service,
    release_removed_resources,
)
from standfast.services.work.tasks import (
    ChangeService,
    InitializeService,
    NotifyCopy,
    ProbeService,
    ServiceTask,
    StopService,
)
from standfast.wire.reasons import ReasonCode

# New services initialized per batch; hundreds of agents could stall the node until it is declared lost.
INITIALIZE_BATCH_SIZE = 16


class ReconcileResult(Struct, frozen=True, kw_only=True):
    """The result of `reconcile`: tasks to start, entries that should be in flight, and whether to restart or leave."""

    tasks: tuple[Task, ...] = ()
    entries: tuple[Entry, ...] = ()
    restart: bool = False
    leave: bool = False
    waiting_stops: tuple[ServiceName, ...] = ()  # unplanned stops whose dependents are still running


_NOTHING = ReconcileResult()


def reconcile(
    state: ClusterState | None,
    me: Identity,
    own_work: NodeWork,
    allowed: Permission,
    services: ServiceComparison | None = None,
) -> ReconcileResult:
    """Return what this node should do now. A repeated caller can pass its cached `compare_services` result as `services`.

    The caller records each task as started in `own_work` before the next call, and sends the entries that are not in
    flight yet. Nothing starts unless `allowed.may_act`. The cases below are in order of precedence: a node that must
    stop does so whatever its state says, since that state may be from before a partition.
    """
    if state is not None and state.maintenance is not None and is_cluster_stopping(state):
        return ReconcileResult(leave=_may_leave_without_waiting(state, me, allowed))
    if allowed.keeps_services:
        return ReconcileResult(tasks=_cancel_fence_attempts(own_work), restart=allowed.evicted)
    if allowed.must_stop:
        if spared := frozenset(allowed.spared):
            others = (w for w in own_work.services if w.name not in spared or w.phase is not Phase.RUNNING)
            own_work = replace(own_work, services=tuple(others))
        return _order_local_stops(_stop_everything(state, me, own_work, allowed), state, own_work, allowed)
    if state is None or not allowed.begun:
        return _NOTHING
    member = state.member(me.nodeid)
    if member is None or member.incarnation != me.incarnation:
        return _NOTHING
    requests = _list_unrecorded_requests(state, own_work) if own_work.asked else ()
    if own_work.uses_locks != member.uses_locks:
        # This precedes a leave request, after which a lost node is fenced only if it may run something.
        requests = (
            Observation(incarnation=me.incarnation, fact=LockUseReported(own_work.uses_locks)),
            *requests,
        )
    services = services or compare_services(state.services, own_work.services, me.nodeid)
    if member.status is MemberStatus.SYNCED:
        # A startup probe may be waiting for a durable attribute, which is stored only in a stored epoch.
        has_writes = any(m.attribute_writes for m in state.members)
        epoch_step = _reconcile_epoch(state, me, own_work) if has_writes else None
        if isinstance(epoch_step, PersistEpoch):
            return ReconcileResult(tasks=(epoch_step,), entries=requests)
        if epoch_step is not None:
            requests = (*requests, Observation(incarnation=me.incarnation, fact=epoch_step))
        return _reconcile_joining(state, services, me, own_work, requests)
    return _reconcile_online(Reconciliation(state, member, own_work, allowed), me, requests, services)


def _stop_everything(
    state: ClusterState | None, me: Identity, own_work: NodeWork, allowed: Permission
) -> ReconcileResult:
    """Return the tasks that stop the services in `own_work`, and whether the daemon may then restart or leave.

    Nothing starts, and `state` may be missing or outdated. A restart and a leave both wait for the inventory and
    for every stop. An evicted daemon restarts even after a failed stop. A leave requires that nothing may run here
    and that no lock is in use: nobody fences a node that has left, so a service that remained could run twice.
    """
    tasks: list[Task] = []
    for work in own_work.services:
        task = reconcile_service(None, work, me.nodeid, may_start=False, must_stop=allowed.must_stop)
        if isinstance(task, StopService) and state is not None:
            task = add_unannounced_plan(task, state, me.nodeid)
        if isinstance(task, ServiceTask):
            tasks.append(task)
    if own_work.inventory_taken:  # otherwise the inventory itself probes for guests
        tasks.extend(_probe_incoming_migrations(state, me, own_work))
    is_idle = not tasks  # no event follows a cancellation, so nothing may wait for one
    tasks.extend(_cancel_fence_attempts(own_work))
    if not own_work.inventory_taken:
        if not own_work.inventory_asked:
            tasks.append(TakeInventory())
        return ReconcileResult(tasks=tuple(tasks))
    is_done = is_idle and has_no_active_services(own_work)
    # When several nodes leave at once, the last ones lose quorum and have no coordinator to release them.
    is_clean = not tasks and not any(may_run_locally(w) for w in own_work.services)
    leave = (
        is_clean
        and not allowed.evicted
        and not own_work.uses_locks
        and _is_leaving(state, me)
        and _has_stopped_dlm(state, own_work)
        and _may_leave_without_waiting(state, me, allowed)
    )
    if (
        leave
        and state is not None
        and (
            new := _stop_unprobed_services_batch(
                compare_services(state.services, own_work.services, me.nodeid)
            )
        )
    ):
        return ReconcileResult(
            tasks=new
        )  # leaving implies that nothing runs here, so check every service first
    return ReconcileResult(tasks=tuple(tasks), restart=allowed.evicted and is_done, leave=leave)


def _cancel_fence_attempts(own_work: NodeWork) -> tuple[Task, ...]:
    return tuple(
        fencing.CancelAttempt(nodeid=n, generation=g, number=k)
        for n, g, k in (a.id for a in own_work.attempts)
    )


def _order_local_stops(
    wanted: ReconcileResult, state: ClusterState | None, own_work: NodeWork, allowed: Permission
) -> ReconcileResult:
    """Return the result without the stops that wait for a dependent on this node."""
    if state is not None:
        graph = get_dependency_graph(state)
    elif allowed.config is not None:
        graph = build_dependency_graph(allowed.config, ())
    else:
        return wanted
    order = LocalOrder(own_work, allowed.overdue_stops)
    tasks = tuple(
        task
        for task in wanted.tasks
        if not isinstance(task, StopService)
        or not order.hold_stop(task.service, order.list_active_dependents(task.service, graph))
    )
    return replace(wanted, tasks=tasks, waiting_stops=tuple(order.waiting))


def _probe_incoming_migrations(
    state: ClusterState | None, me: Identity, own_work: NodeWork
) -> tuple[ProbeService, ...]:
    """Return probes for guests that were migrating to this node: they may have arrived, and must be stopped too."""
    coming = (r for r in (() if state is None else state.services) if get_migration_target(r) == me.nodeid)
    return tuple(
        ProbeService(service=record.name, generation=record.generation, is_expected=True)
        for record in coming
        for work in (own_work.get_service(record.name),)
        if work.phase is Phase.STOPPED and work.generation != record.generation
    )


def _reconcile_epoch(
    state: ClusterState, me: Identity, own_work: NodeWork
) -> PersistEpoch | EpochPersisted | None:
    """Return the task that stores the current epoch, or the report that it is stored, if either is due."""
    epoch = state.current_epoch
    if own_work.epoch_kept == epoch:
        return None if me.nodeid in state.kept else EpochPersisted(epoch=epoch)
    return PersistEpoch(epoch=epoch) if own_work.keeping is None and own_work.keep_again_ms is None else None


def _has_stopped_dlm(state: ClusterState | None, own_work: NodeWork) -> bool:
    if own_work.dlm is None:
        return state is None or state.config.dlm is None
    return own_work.dlm is DlmPhase.STOPPED


def _is_leaving(state: ClusterState | None, me: Identity) -> bool:
    member = None if state is None else state.member(me.nodeid)
    return member is not None and member.incarnation == me.incarnation and member.leaving


def _may_leave_without_waiting(state: ClusterState | None, me: Identity, allowed: Permission) -> bool:
    """Return True if this node need not wait for others. The node on which a full stop was requested leaves last."""
    if state is None or state.halt is None or state.halt.keeps_members:
        return True
    if allowed.may_act and (_has_ordered_stops_pending(state) or is_removed_node_stopping(state)):
        return False
    return state.halt.asked_by != me.nodeid or allowed.is_last


def _has_ordered_stops_pending(state: ClusterState) -> bool:
    """Return True while a full stop needs quorum, without which services stop regardless of remote dependents."""
    if state.maintenance is not None:
        return False
    # The exports of shared storage stop last, and may need a repair.
    online = [m for m in state.members if m.status is MemberStatus.ONLINE]
    return any(not m.leaving or may_still_run_services(state, m.nodeid) for m in online)


def _reconcile_joining(
    state: ClusterState,
    services: ServiceComparison,
    me: Identity,
    own_work: NodeWork,
    requests: tuple[Entry, ...],
) -> ReconcileResult:
    """Return the next step towards the inventory with which this node comes online.

    The inventory must name every service that may run here; an uncertain one counts as broken. The cluster may
    start an omitted service a second time. A node that fences itself must be armed first. A slow probe or stop is
    reported as pending, so that it delays no other service, but a victim must first finish
    with the resources that it has found.
    """
    if not own_work.inventory_taken:
        return ReconcileResult(tasks=() if own_work.inventory_asked else (TakeInventory(),), entries=requests)
    pending = [w for w in own_work.services if w.phase in (Phase.STOPPING, Phase.SEEKING)]
    is_victim = state.fence.victim(me.nodeid) is not None  # it stays one until its old resources are stopped
    if any(not w.slow or (is_victim and w.found) for w in pending):
        return ReconcileResult(entries=requests)
    # Services may have been added since the inventory began.
    if state.maintenance is None and (unknown := _stop_unprobed_services_batch(services)):
        return ReconcileResult(tasks=unknown, entries=requests)
    plan = find_plan(state.config, me.nodeid)
    if plan is not None and plan.digest not in own_work.armed_plans and not may_join_unarmed(state):
        return ReconcileResult(entries=requests)  # the node could not be fenced yet
    return ReconcileResult(entries=(*requests, _build_inventory(me, own_work, pending)))


def _build_inventory(me: Identity, own_work: NodeWork, pending: list[ServiceWork]) -> Inventory:
    unsure = (Phase.STOPPING, Phase.SEEKING, Phase.BROKEN)
    running = tuple(w.name for w in own_work.services if may_run_locally(w) and w.phase not in unsure)
    broken = tuple(w.name for w in own_work.services if w.phase in unsure)
    return Inventory(
        incarnation=me.incarnation,
        running=running,
        broken=broken,
        pending=tuple(w.name for w in pending),
        resources={w.name: w.found for w in own_work.services if w.found},
        outdated=tuple(w.name for w in own_work.services if w.outdated),
        watchdog_ms=me.watchdog_ms,
        awaits_readiness=own_work.awaits_readiness,
        manager_stopped=own_work.manager_stopped,
        newer_config=0 if own_work.startup_offer is None else own_work.startup_offer.cluster.config_version,
    )


def _reconcile_online(
    step: Reconciliation, me: Identity, requests: tuple[Entry, ...], services: ServiceComparison
) -> ReconcileResult:
    """Return the work of an online member: the part of each feature, in an order that must not change.

    Tasks start, and reports enter the log, in this order; recordings and the previous release rely on it. Services come
    first, so that no other work delays a failover. The leave comes last, because it requires that no part has a task.
    """
    waiting = _reconcile_local_services(step, services)
    reconcile_survey(step)
    _reconcile_notifications(step)
    reconcile_fencing(step)
    reconcile_member_record(step)
    reconcile_configuration(step)
    if isinstance(epoch_step := _reconcile_epoch(step.state, me, step.own_work), PersistEpoch):
        step.tasks.append(epoch_step)
    elif epoch_step is not None:
        step.facts.append(epoch_step)
    leave = step.member.leaving and _reconcile_leave(step, me, services)
    if not (step.tasks or step.facts or requests or leave or waiting):
        return _NOTHING
    entries = (*requests, *[Observation(incarnation=me.incarnation, fact=fact) for fact in step.facts])
    return ReconcileResult(tasks=tuple(step.tasks), entries=entries, leave=leave, waiting_stops=waiting)


def _reconcile_local_services(step: Reconciliation, services: ServiceComparison) -> tuple[ServiceName, ...]:
    """Add the services' tasks and reports, and return the unplanned stops that wait for a dependent."""
    if step.state.maintenance is not None or not (services.open or services.unseen):
        return ()
    order = LocalOrder(step.own_work, step.allowed.overdue_stops)
    tasks, facts = _reconcile_services(step.state, step.member, step.allowed, services, order)
    if is_vacating(step.state, step.member) and (kept := list_exports_to_keep(step.state, step.own_work)):
        tasks = [task for task in tasks if not (isinstance(task, StopService) and task.service in kept)]
    step.tasks += tasks
    step.facts += facts
    return tuple(order.waiting)


def _reconcile_notifications(step: Reconciliation) -> None:
    if step.state.notifications and step.allowed.may_act and step.state.maintenance is None:
        for due in reconcile_notifications(step.state, step.member.nodeid, step.own_work):
            if isinstance(due, NotifyCopy):
                step.tasks.append(due)
            else:
                step.facts.append(due)


def _reconcile_leave(step: Reconciliation, me: Identity, services: ServiceComparison) -> bool:
    """Return True if a leaving member may leave the group now, after which nobody fences it.

    Nothing may run here, and the state must say so: the node reports that it is vacant, and leaves only once the log
    has released every service from it and it holds no lock.
    """
    state, member, own_work = step.state, step.member, step.own_work
    # The node cannot report that it is vacant until it has checked every new service.
    is_done = not step.tasks and not services.unseen and not _has_incoming_migration(state, me)
    is_done = is_done and state.staging is None  # it may add a service
    if not is_done or any(may_run_locally(w) for w in own_work.services):
        return False
    if any(me.nodeid in record.may_run_on for record in state.services):
        step.facts.append(NodeVacated())
        return False
    return (
        _has_stopped_dlm(state, own_work)
        and not may_hold_dlm_locks(state, member)
        and not (own_work.uses_locks or member.uses_locks)
        and (not member.removing or me.nodeid in state.ballot.leaving)
        and _may_leave_without_waiting(state, me, step.allowed)
    )


def _reconcile_services(
    state: ClusterState, member: Member, allowed: Permission, services: ServiceComparison, order: LocalOrder
) -> tuple[list[Task], list[Fact]]:
    """Return the tasks and reports for the services that need reconciliation.

    A start requires quorum, a durable epoch, and a record that names no other node on which the service may run.
    For a service that this daemon has stopped, `may_restart_in_place` can waive the epoch.
    """
    me, unsettled = member.nodeid, services.list_unreconciled()
    due: list[ServiceTask] = []
    facts: list[Fact] = []
    protocol = min(state.protocol, allowed.view_protocol)
    may_begin = bool(unsettled) and allowed.may_act and is_epoch_durable(state)
    handovers = Handovers(
        state.services, [m.nodeid for m in state.members if m.status is MemberStatus.ONLINE]
    )
    gate = OrderGate(state, me, order)
    for record, work in unsettled:
        is_allowed = may_begin or (
            allowed.may_act and work.phase is Phase.STOPPED and may_restart_in_place(record, state, work)
        )
        if may_begin and record is not None and get_migration_target(record) is not None:
            # A migration may also begin from a node that leaves.
            wanted = reconcile_service(record, work, me, may_start=True, must_stop="")
        elif is_allowed and record is not None and record.is_held_only_by(me):
            wanted = _reconcile_own_service(record, work, member, handovers)
        else:
            wanted = reconcile_service(record, work, me, may_start=False, must_stop="")
        if work.is_retry_due and allowed.may_act and (wanted is None or isinstance(wanted, CleanupFailed)):
            wanted = retry_failed_stop(record, work, state, me) or wanted
        wanted = wanted or report_blocked_stop(record, work, state, me, protocol)
        wanted = _adjust_for_cluster(wanted, record, state, member, order.own_work)
        wanted = report_stopped_failure(wanted, work, state)
        step: ServiceTask | ServiceFact | BarrierFact | None = gate.filter_step(record, work, wanted)
        if record is not None and (is_copy(record.name) or is_primary(record.name)):
            step = apply_role_rules(step, record, state, member, order.own_work)
        is_owned = record is not None and record.is_held_only_by(me) and work.phase is Phase.RUNNING
        if isinstance(step, StopService) and is_owned and not (may_begin or can_store_epoch(state)):
            step = replace(step, unstored_view=state.begun_view)
        if isinstance(step, ServiceTask):
            due.append(step)
        elif step is not None and get_min_protocol_for_type(step) <= protocol:
            facts.append(attach_agent_failure(step, work) if isinstance(step, FailureReport) else step)
    if len(due) > 1:
        configured = index_instances(state.config)
        due.sort(key=lambda task: get_placement_order(task.service, configured))
    tasks: list[Task] = [*due]
    if services.unseen and not gate.delays_change and _may_initialize(state, services, unsettled, me, tasks):
        tasks.extend(_stop_unprobed_services_batch(services))
    return tasks, facts


def _may_initialize(
    state: ClusterState,
    services: ServiceComparison,
    unsettled: Collection[tuple[ServiceRecord | None, ServiceWork]],
    me: NodeId,
    tasks: list[Task],
) -> bool:
    """Return True if the next batch of new services may be checked on this node."""
    # Writing the configuration has priority over initializing many new services: the operator is waiting for it, and the
    # update fails if a busy node writes the file too late.
    is_changing = state.staging is not None or state.distribution is not None
    is_deferred = is_changing and len(services.unseen) > INITIALIZE_BATCH_SIZE
    return not (
        is_deferred or _has_report_backlog(unsettled, me) or _is_releasing_resources(unsettled, me, tasks)
    )


def _stop_unprobed_services_batch(services: ServiceComparison) -> tuple[InitializeService, ...]:
    """Return tasks that stop, once, the next batch of services that have never been checked on this node."""
    if not services.unseen:
        return ()
    return tuple(
        InitializeService(service=name) for name in nsmallest(INITIALIZE_BATCH_SIZE, services.unseen)
    )


def _has_report_backlog(unsettled: Collection[tuple[ServiceRecord | None, ServiceWork]], me: NodeId) -> bool:
    """Return True if many reports about new services are still in flight. Each of them slows down every step."""
    unreported = (
        record is not None and record.is_new and me in record.may_run_on and work.phase is Phase.STOPPED
        for record, work in unsettled
    )
    return sum(unreported) > 2 * INITIALIZE_BATCH_SIZE


def _reconcile_own_service(
    record: ServiceRecord, work: ServiceWork, member: Member, handovers: Handovers
) -> ServiceTask | ServiceFact | None:
    """Return the step for a service that only this node holds. While it awaits a resource, it releases its old ones."""
    must_wait, release = handovers.must_wait(record), None
    if must_wait or work.trimmed_for:
        release = release_removed_resources(record, work, must_stop=handovers.must_release_first(record))
    may_start = not must_wait and not member.leaving
    return release or reconcile_service(record, work, member.nodeid, may_start=may_start, must_stop="")


def _adjust_for_cluster(
    wanted: ServiceTask | ServiceFact | None,
    record: ServiceRecord | None,
    state: ClusterState,
    member: Member,
    own_work: NodeWork,
) -> ServiceTask | ServiceFact | None:
    """Correct a service's step with what its record does not say, such as that its role has gone to another node."""
    if record is not None and record.name in member.stuck_stops:
        wanted = adjust_released_step(wanted, record, state, member, own_work)
    if isinstance(wanted, CleanupFailed):
        wanted = report_second_instance(wanted, state, member.nodeid)
    if isinstance(wanted, FoundRunning):
        wanted = stop_deposed_role(wanted, state, member.nodeid)
    return wanted


def _is_releasing_resources(
    unsettled: Collection[tuple[ServiceRecord | None, ServiceWork]], me: NodeId, tasks: list[Task]
) -> bool:
    """Return True if a local service is stopping resources or is about to.

    Such a resource may now belong to a new service, whose initialization must not stop it prematurely.
    """
    return any(isinstance(task, ChangeService | StopService) for task in tasks) or any(
        work.phase in (Phase.CHANGING, Phase.STOPPING)
        or (record is not None and record.owner == me and is_removal_due(record))
        for record, work in unsettled
        if not work.slow and not _is_stopping_unchanged(record)
    )


def _is_stopping_unchanged(record: ServiceRecord | None) -> bool:
    """Return True if a service stops for a leave or a full stop, and hands no resource to another service.

    After a cancelled full stop, such a stop must not keep the other services down, however long it takes.
    """
    return (
        record is not None
        and record.because.code in (ReasonCode.OWNER_LEAVING, ReasonCode.QUORUM_ENDING)
        and not record.removed
        and record.running_definition == record.definition
    )


def _has_incoming_migration(state: ClusterState, me: Identity) -> bool:
    """Return True if a guest is migrating to this node."""
    return any(get_migration_target(record) == me.nodeid for record in state.services)


def _list_unrecorded_requests(state: ClusterState, own_work: NodeWork) -> tuple[Entry, ...]:
    """Return entries for the local operator requests that are not in the log yet."""
    known = {r.id for r in state.requests} | {o.request for o in state.outcomes}
    if state.distribution is not None:
        known.add(state.distribution.request)
    return tuple(Request(view_id=state.begun_view, request=r) for r in own_work.asked if r.id not in known)
