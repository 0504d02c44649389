"""The state machine of one cluster node: it consumes events and returns the effects that the node must carry out.

The daemon and the simulator both run this state machine and perform all I/O for it.
"""

from collections.abc import Iterable, Mapping
from typing import assert_never

from msgspec import Struct, field
from msgspec.structs import replace

from standfast.cluster import decide as policy
from standfast.cluster import node_work, pending_requests
from standfast.cluster import participant_events as events
from standfast.cluster.attributes.write_queue import WriteQueue, enqueue_write, report_pending_writes
from standfast.cluster.config import startup_offer
from standfast.cluster.config.startup_offer import OFFER_RETRY_MS
from standfast.cluster.directories.records import DirectoriesReported
from standfast.cluster.entry import Barrier, Entry, Observation, encode_entry_key
from standfast.cluster.explanation import state_change_text
from standfast.cluster.leave_delay import update_leave_deadline
from standfast.cluster.maintenance.local_mode import (
    list_unstopped_frozen,
    may_keep_services,
    reconcile_mode,
    report_withdrawals,
)
from standfast.cluster.maintenance.survey import Survey
from standfast.cluster.node_work import NodeWork
from standfast.cluster.participant_effects import (
    Effect,
    ExitAfterRejection,
    Leave,
    LogEvent,
    OfferConfig,
    Restart,
    Send,
    TakeInventory,
    Task,
    TerminateNode,
    UseConfig,
    UseVotes,
)
from standfast.cluster.participant_events import Event
from standfast.cluster.reconcile import INITIALIZE_BATCH_SIZE, ReconcileResult, reconcile
from standfast.cluster.reconciliation import Permission
from standfast.cluster.replicas.replica_set import ReplicaReported
from standfast.cluster.replicas.replica_state import is_report_needed
from standfast.cluster.replication import inquorate, log
from standfast.cluster.replication.coordinator_duties import run_coordinator_step
from standfast.cluster.replication.replica import (
    Identity,
    Session,
    cluster_now_ms,
    find_common_protocol,
    get_coordinator,
    has_epoch_begun,
    is_last_member,
)
from standfast.cluster.replication.view_opening import OPEN_WAIT_MS
from standfast.cluster.roles.role_work import record_withdrawals
from standfast.cluster.services.agent_failures import remember_agent_failure
from standfast.cluster.services.services_to_reconcile import ServiceComparison, compare_services
from standfast.cluster.services.stop_retries import update_stop_retries
from standfast.cluster.services.unreported_failures import list_unreported_failures
from standfast.cluster.state import GRACE_MS, ClusterState
from standfast.cluster.store import store_writing
from standfast.cluster.store.store_writing import StoreWork
from standfast.conf.model import Cluster
from standfast.ids import NodeId, ServiceName
from standfast.membership.quorum import Ballot, build_active_vote_table
from standfast.membership.view import View
from standfast.membership.votes import VoteTable, build_vote_table
from standfast.services.dependencies import UNPLANNED_WAIT_MS, WAIT_EXPIRED
from standfast.services.instance_index import (
    list_local_instances,
)
from standfast.services.work.tasks import InitializeService, StopService

WorkEvent = (
    events.WorkEnded
    | events.CheckFailed
    | events.NotifyEnded
    | events.PartStopped
    | events.FenceAttemptEnded
    | events.EndpointsChecked
    | events.DevicesChecked
    | events.WatchdogArmed
    | events.HealthChecked
    | events.ReadinessChecked
    | events.LinksAndMountsChecked
    | events.InventoryCompleted
    | events.WorkDelayed
    | Survey
    | events.DefinitionLoaded
    | events.StagingFinished
    | events.ConfigOffered
    | events.ConfigStored
    | events.ManagerSwitched
    | events.DlmPhaseChanged
    | events.LockUseChanged
)

QUORUM_UPDATE_WAIT_MS = 5_000  # how long the engine may take to adopt a quorum that the log has lowered


class Participant(Struct, frozen=True, kw_only=True):
    """The complete state of one node: its replica of the log and its local work.

    `held` is the barrier that must be delivered before the node acts again. `engine_votes` was last given to the
    engine.

    Until `gap_until_ms`, the engine's report of quorum loss is ignored. `grace_until_ms` limits that period when only
    daemons are missing, and is None while there is quorum. Both are on the local clock.

    `arrivals` and `transition_times` are the Unix times at which this node saw members join and services change state; the
    replicated time advances only with decisions. `inherited` holds the nodes that were already estranged when this
    daemon started.
    """

    session: Session
    own_work: NodeWork
    engine_votes: VoteTable = field(name="told")
    store_work: StoreWork = StoreWork()
    attribute_queue: WriteQueue = WriteQueue()
    replica_reports: dict[ServiceName, ReplicaReported] = {}  # the latest one for each replicated clone
    services: ServiceComparison | None = None  # cached from the last step, if this node was a member
    gap_until_ms: int | None = None
    grace_until_ms: int | None = None
    arrivals: tuple[tuple[NodeId, int], ...] = ()
    transition_times: Mapping[str, int] = field(default={}, name="turns")
    inherited: frozenset[NodeId] | None = None
    stop_deadlines: Mapping[ServiceName, int] = {}  # when each unplanned stop ceases to wait for dependents
    leave_by_ms: int | None = None  # when a leave ceases to wait for starts; see `leave_delay`
    held: int = 0
    barriers: int = 0
    reported: tuple[bytes, ...] = ()  # keys of the reports in flight in this view
    reported_in: int = -1
    had_quorum: bool | None = None  # the quorum state that was last logged
    ended: bool = False


def create(me: Identity, config: Cluster, document: str) -> Participant:
    """Return the initial participant of a starting daemon. `config` is the configuration on its disk."""
    session = Session(me=me, config=config, document=document, store=me.store)
    offer = OfferConfig(cluster=config, document=document)
    own_work = NodeWork(
        disk_version=config.config_version,
        epoch_kept=me.epoch_seen,
        startup_offer=offer,
        manager_stopped=me.manager_stopped,
    )
    return Participant(session=session, own_work=own_work, engine_votes=build_vote_table(config))


def step(
    node: Participant, event: Event, local_ms: int, wall_s: int
) -> tuple[Participant, tuple[Effect, ...]]:
    """Process one event and return the new participant and its effects. `local_ms` is the local monotonic clock.

    Before: the caller has begun all effects of the previous step. After: the effects are to be begun in order, and
    each result returns as an event. Once `ended` is set, no event has an effect.

    The event is applied first, so that `decide` and `reconcile` never see an outdated state. A refused or killed node
    ends before either runs. Answers that depend on the durable store are released last, once it is on the disk.
    The helper functions all add to one shared list of effects.
    """
    if node.ended:
        return node, ()
    before, ballot = node.session.state, _get_known_ballot(node.session)
    node, effects = _dispatch_event(node, event, local_ms, wall_s)
    session = node.session
    if session.state is not before or session.notes or session.quorate is not node.had_quorum:
        node = _announce_changes(node, before, wall_s, effects)
    if session.refused:
        return replace(node, ended=True), (*effects, ExitAfterRejection(text=session.refused))
    if session.killed:
        _, answered = pending_requests.pop_finished_request_answers(node.own_work, session)
        return replace(node, ended=True), (*effects, *answered, TerminateNode(because=session.killed))
    if _get_known_ballot(session) is not ballot:
        node = _update_engine_votes(node, effects)
    if session.state is None and before is not None:
        node = replace(node, store_work=store_writing.reset_write_progress(node.store_work))
    node = _write_store(node, local_ms, effects)
    node = _reconcile_local_work(_coordinate(node, local_ms, wall_s, effects), local_ms, effects)
    if node.store_work.answers:
        state = None if node.ended else node.session.state
        work, answered = store_writing.release_answers(state, node.store_work, local_ms)
        node = replace(node, store_work=work)
        effects = answered + effects if node.ended else effects + answered
    return node, tuple(effects)


def next_wake_ms(node: Participant, local_ms: int) -> int | None:
    """Return the local clock time at which the node needs a TimePassed event, or None if no timer is pending."""
    if node.ended:
        return None
    session = node.session
    times = [
        node.gap_until_ms,
        node.leave_by_ms,
        *node.stop_deadlines.values(),
        *node.own_work.stop_again_ms.values(),
        node.store_work.retry_at_ms,
        *node_work.list_write_and_offer_retry_ms(node.own_work),
    ]
    if node.store_work.answers:
        times.append(node.store_work.answers[0].until_ms)
    if not session.opened and session.view is not None:
        times.append(session.since_ms + OPEN_WAIT_MS)
    if session.state is not None and get_coordinator(session) == session.me.nodeid:
        deadline = policy.find_next_deadline_ms(session.state, cluster_now_ms(session, local_ms))
        if deadline is not None:
            times.append(session.anchor_ms + deadline - session.state.now_ms)
    first_ms = None
    for at_ms in times:  # the last step handled expired timers; they now wait for an event
        if at_ms is not None and at_ms > local_ms and (first_ms is None or at_ms < first_ms):
            first_ms = at_ms
    return first_ms


def compute_permission(node: Participant) -> Permission:
    """Return whether this node may start work now, and whether it must stop its services."""
    session = node.session
    must_stop = ""
    if session.evicted:
        must_stop = session.evicted
    elif session.quorate is False:
        must_stop = "no quorum"
    begun = has_epoch_begun(session)
    may_act = begun and session.quorate is True and not must_stop and not node.held
    return Permission(
        begun=begun,
        may_act=may_act,
        must_stop=must_stop,
        evicted=bool(session.evicted),
        spared=session.spared if session.evicted else (),
        is_last=session.state is not None and session.state.halt is not None and is_last_member(session),
        view_protocol=find_common_protocol(session),
        config=session.config,
        keeps_services=bool(must_stop)
        and may_keep_services(session, is_disarmed=not node.own_work.armed_plans),
        may_write_config=not store_writing.is_writing_renamed_decisions(session, node.store_work)
        and not store_writing.is_writing_lone_updates(session, node.store_work),
    )


def _dispatch_event(
    node: Participant, event: Event, local_ms: int, wall_s: int
) -> tuple[Participant, list[Effect]]:
    match event:
        case events.EntryDelivered():
            return _handle_message(node, event, local_ms)
        case events.ViewChanged():
            return _handle_view(node, event.view, local_ms, wall_s)
        case events.QuorumReported():
            return _handle_quorum(node, event, local_ms)
        case events.EpochStored():
            return _handle_epoch_stored(node, event, local_ms)
        case events.StoreWritten():
            return replace(node, store_work=store_writing.finish_write(node.store_work, event, local_ms)), []
        case events.RequestSubmitted():
            own_work, effects = pending_requests.accept_request(node.own_work, node.session, event.request)
            return replace(node, own_work=own_work), effects
        case events.RequestAbandoned():
            return replace(node, own_work=pending_requests.forget_request(node.own_work, event.request)), []
        case events.AttributeSubmitted():
            return replace(node, attribute_queue=enqueue_write(node.attribute_queue, node.session, event)), []
        case ReplicaReported():
            return replace(node, replica_reports=node.replica_reports | {event.service: event}), []
        case DirectoriesReported(reports=reports):
            return replace(node, own_work=replace(node.own_work, directories=reports)), []
        case events.NetworkConfirmed():
            session = replace(node.session, connected_view=event.view_id, connected_ms=local_ms)
            return replace(node, session=session), []
        case events.StallEnded():
            number = node.barriers + 1
            barrier = Barrier(number=number, incarnation=node.session.me.incarnation)
            note = LogEvent(
                event="daemon.woke", subject=node.session.me.name, text=f"it stalled for {event.ms} ms"
            )
            return replace(node, held=number, barriers=number), [Send(entry=barrier), note]
        case events.TimePassed():
            return _handle_timers(node, local_ms)
        case _:
            return replace(node, own_work=apply_work_event(node.own_work, event, local_ms)), []


def _handle_view(
    node: Participant, view: View, local_ms: int, wall_s: int
) -> tuple[Participant, list[Effect]]:
    session, entries = log.on_view(node.session, view, local_ms)
    kept = [(n, at_s) for n, at_s in node.arrivals if n in view.members and n not in view.joined]
    arrivals = tuple(sorted(kept + [(n, wall_s) for n in view.joined]))
    return replace(node, session=session, arrivals=arrivals, gap_until_ms=None), _to_send_effects(entries)


def _handle_message(
    node: Participant, event: events.EntryDelivered, local_ms: int
) -> tuple[Participant, list[Effect]]:
    sender, entry = event.sender, event.entry
    session = inquorate.apply_inquorate_vote_change(
        log.on_message(node.session, sender, entry, local_ms), sender, entry
    )
    effects: list[Effect] = []
    if sender != session.me.nodeid and (
        warnings := state_change_text.list_stop_warnings(node.session.state, entry)
    ):
        effects += map(_to_log_event, warnings)
    if node.held and session.barrier >= node.held:
        node = replace(node, held=0)
    if session.diverged:
        effects.append(LogEvent(event="state.diverged", subject=session.me.name, text=session.diverged))
    if session.diverged or session.greet:
        session, entries = log.create_resync_entries(session)
        effects += _to_send_effects(entries)
    return replace(node, session=session), effects


def _to_send_effects(entries: Iterable[Entry]) -> list[Effect]:
    return [Send(entry=entry) for entry in entries]


def _handle_quorum(
    node: Participant, event: events.QuorumReported, local_ms: int
) -> tuple[Participant, list[Effect]]:
    session = node.session
    if session.view is None or session.view.view_id != event.view_id:
        return node, []
    if event.quorate:
        session = replace(session, quorate=True, engine_expected_votes=event.expected_votes)
        return replace(node, session=session, gap_until_ms=None, grace_until_ms=None), []
    if node.gap_until_ms is None and inquorate.is_quorum_expected_after_leave(session):
        node = replace(node, gap_until_ms=local_ms + QUORUM_UPDATE_WAIT_MS)
    elif event.attainable and inquorate.is_daemon_restart_expected(session):
        # A daemon restart is not a node failure: decisions pause until it returns, but no service is stopped.
        grace_until_ms = local_ms + GRACE_MS if node.grace_until_ms is None else node.grace_until_ms
        node = replace(node, gap_until_ms=grace_until_ms, grace_until_ms=grace_until_ms)
        if session.quorate:  # a quorum device has withdrawn its votes within this view
            node = replace(node, session=replace(session, quorate=None))
    if node.gap_until_ms is not None and local_ms < node.gap_until_ms:
        return node, []
    return _handle_quorum_loss(node, local_ms)


def _get_known_ballot(session: Session) -> Ballot | None:
    return session.provisional if session.state is None else session.state.ballot


def _update_engine_votes(node: Participant, effects: list[Effect]) -> Participant:
    """Pass the vote table to the engine if it has changed."""
    ballot = _get_known_ballot(node.session)
    if ballot is None or (table := build_active_vote_table(ballot)) == node.engine_votes:
        return node
    effects.append(UseVotes(table=table))
    return replace(node, engine_votes=table)


def _handle_quorum_loss(node: Participant, local_ms: int) -> tuple[Participant, list[Effect]]:
    session = replace(node.session, quorate=False)
    node = replace(node, session=session, gap_until_ms=None, grace_until_ms=local_ms)
    own_work, effects = pending_requests.fail_unrecorded_requests(node.own_work, node.session)
    return replace(node, own_work=own_work), effects


def _handle_epoch_stored(
    node: Participant, event: events.EpochStored, local_ms: int
) -> tuple[Participant, list[Effect]]:
    own_work = node_work.record_epoch_stored(node.own_work, event.epoch, ok=event.ok, local_ms=local_ms)
    node = replace(node, own_work=own_work)
    if event.ok:
        return node, []
    text = (
        f"epoch {event.epoch.number} could not be written: {event.text}; no service starts until a majority "
        "has stored it"
    )
    return node, [LogEvent(event="epoch.not-kept", subject=node.session.me.name, text=text)]


def _handle_timers(node: Participant, local_ms: int) -> tuple[Participant, list[Effect]]:
    node = replace(node, own_work=node_work.expire_retry_delays(node.own_work, local_ms))
    if node.gap_until_ms is None or local_ms < node.gap_until_ms:
        return node, []
    return _handle_quorum_loss(node, local_ms)


def _announce_changes(
    node: Participant, before: ClusterState | None, wall_s: int, effects: list[Effect]
) -> Participant:
    """Add the effects of a state or quorum change: log notes, and switching to a new configuration."""
    session, after = node.session, node.session.state
    if node.inherited is None and after is not None:
        node = replace(node, inherited=frozenset(nodeid for nodeid, _ in after.estranged))
    quorum_notes, had_quorum = state_change_text.describe_quorum_change(session, node.had_quorum)
    effects += quorum_notes
    if after is not None and (before is None or before.config is not after.config):
        effects.append(UseConfig(cluster=after.config, document=after.document))
    transition_times = {} if before is None else node.transition_times
    if changes := state_change_text.list_log_events_since(before, session):
        effects += map(_to_log_event, state_change_text.collapse_new_service_events(changes, before, after))
        transition_times = state_change_text.update_transition_times(transition_times, changes, wall_s)
    elif had_quorum is node.had_quorum and transition_times is node.transition_times:
        return node
    return replace(
        node, session=replace(session, notes=()), transition_times=transition_times, had_quorum=had_quorum
    )


def _to_log_event(change: state_change_text.StateChange) -> LogEvent:
    return LogEvent(event=change.event, subject=change.subject, text=change.text)


def _coordinate(node: Participant, local_ms: int, wall_s: int, effects: list[Effect]) -> Participant:
    """Perform the coordinator's duties if this node has that role and is allowed to act."""
    session = node.session
    if session.view is None or session.evicted or node.held:
        return node
    if (
        session.pending_votes
        and (verdict := inquorate.decide_expected_votes(session, local_ms, wall_s)) is not None
    ):
        effects.append(Send(entry=verdict))
        return replace(node, session=replace(session, deciding=True))
    if session.quorate is not True:
        return node
    if get_coordinator(session) not in (None, session.me.nodeid):
        return node
    session, entries = run_coordinator_step(session, local_ms, wall_s)
    if entries:
        effects += _to_send_effects(entries)
    return node if session is node.session else replace(node, session=session)


def _write_store(node: Participant, local_ms: int, effects: list[Effect]) -> Participant:
    """Write the store if it has changed, before anything else of this step is sent or answered."""
    failures = list_unreported_failures(node.session, node.own_work)
    work, write = store_writing.start_store_write_if_needed(node.session, node.store_work, failures, local_ms)
    if write is None:
        return node if work is node.store_work else replace(node, store_work=work)
    effects.insert(0, write)
    return replace(node, session=replace(node.session, store=write.records), store_work=work)


def _start_tasks(
    session: Session, own_work: NodeWork, tasks: tuple[Task, ...], effects: list[Effect]
) -> NodeWork:
    """Add the tasks to `effects`, and return the work with each recorded as started, so that none is started twice."""
    for task in tasks:
        own_work = node_work.mark_task_started(own_work, task)
        if isinstance(task, TakeInventory):
            config = session.config if session.state is None else session.state.config
            own_work = node_work.mark_services_probed(
                own_work, list_local_instances(config, session.me.nodeid)
            )
        effects.append(task)
    return own_work


def _stop_frozen_services(
    session: Session, own_work: NodeWork, allowed: Permission, effects: list[Effect]
) -> NodeWork:
    """Include, once in each emergency stop, the frozen services that may have been started here by hand."""
    if not allowed.must_stop or not own_work.inventory_taken:
        return replace(own_work, stopped_frozen=()) if own_work.stopped_frozen else own_work
    for name in list_unstopped_frozen(session, own_work)[:INITIALIZE_BATCH_SIZE]:
        own_work = replace(own_work, stopped_frozen=(*own_work.stopped_frozen, name))
        own_work = _start_tasks(session, own_work, (InitializeService(service=name),), effects)
    return own_work


def _collect_reports(
    node: Participant, own_work: NodeWork, wanted: ReconcileResult
) -> tuple[Participant, tuple[Entry, ...]]:
    """Return the entries that should be in flight, in the order in which the log needs them."""
    session = node.session
    entries = report_withdrawals(session, own_work) + wanted.entries  # before a survey completes the request
    entries += store_writing.build_store_persisted_report(session, node.store_work)
    if node.attribute_queue.pending:  # an agent's writes precede the result of its action
        queue, writes = report_pending_writes(node.attribute_queue, session)
        node, entries = replace(node, attribute_queue=queue), (*writes, *entries)
    for fact in node.replica_reports.values():
        if session.state is not None and is_report_needed(session.state, fact, session.me.nodeid):
            entries += (Observation(incarnation=session.me.incarnation, fact=fact),)
    return node, entries


def _reconcile_local_work(node: Participant, local_ms: int, effects: list[Effect]) -> Participant:
    """Reconcile local work with the replicated state, and add the resulting tasks, reports and answers to `effects`."""
    session, state, services = node.session, node.session.state, None
    own_work = startup_offer.drop_obsolete_config_offer(state, session.me.nodeid, node.own_work)
    if (switch := reconcile_mode(session, own_work)) is not None:
        own_work = node_work.mark_task_started(own_work, switch)
        effects.append(switch)
    allowed = compute_permission(node)
    own_work = _stop_frozen_services(session, own_work, allowed, effects)
    if own_work.stop_again_ms:
        own_work = update_stop_retries(own_work, own_work.stop_again_ms, local_ms)
    if state is not None and allowed.begun:
        services = compare_services(state.services, own_work.services, session.me.nodeid, node.services)
        if services.open and (removed := services.list_removed_services()):
            own_work = node_work.forget_removed_services(own_work, removed)
            services = compare_services(state.services, own_work.services, session.me.nodeid)
    if deadlines := node.stop_deadlines:
        allowed = replace(allowed, overdue_stops={name for name, ms in deadlines.items() if ms <= local_ms})
    wanted = reconcile(state, session.me, own_work, allowed, services)
    if wanted.waiting_stops or (deadlines and allowed.begun):
        node = _update_stop_deadlines(node, wanted, local_ms, effects)
    if state is not None and state.notifications:
        own_work = record_withdrawals(own_work, wanted.entries)
    own_work = _start_tasks(session, own_work, wanted.tasks, effects)
    if services is not None and (broken := services.list_failed_stops()):
        own_work = update_stop_retries(own_work, broken, local_ms)
    node, entries = _collect_reports(node, own_work, wanted)
    if allowed.begun and (entries or node.reported):
        node = _send_reports(node, entries, effects)
    if own_work.asked:
        own_work, answered = pending_requests.pop_finished_request_answers(own_work, session)
        work, answered = store_writing.hold_answers_until_durable(
            state, node.store_work, node.own_work.asked, answered, local_ms
        )
        node = replace(node, store_work=work)
        effects += answered
    if wanted.leave or node.leave_by_ms is not None:
        node, wanted = _delay_leave(node, wanted, local_ms)
    if wanted.restart:
        effects += (*pending_requests.fail_all_requests(own_work), Restart(because=session.evicted))
    elif wanted.leave:
        effects.append(Leave())
    elif own_work is node.own_work and services is node.services:
        return node
    return replace(node, own_work=own_work, services=services, ended=wanted.restart or wanted.leave)


def _delay_leave(
    node: Participant, wanted: ReconcileResult, local_ms: int
) -> tuple[Participant, ReconcileResult]:
    """Hold back a leave until this node's answers and store are on disk, and while starts elsewhere need its vote."""
    if wanted.leave and (
        node.store_work.answers or (node.store_work.keep_temporary and node.store_work.pending)
    ):
        wanted = replace(wanted, leave=False)
    if wanted.leave or node.leave_by_ms is not None:
        node = replace(node, leave_by_ms=update_leave_deadline(node.session, node.leave_by_ms, local_ms))
        if node.leave_by_ms is not None and local_ms < node.leave_by_ms:
            wanted = replace(wanted, leave=False)
    return node, wanted


def _update_stop_deadlines(
    node: Participant, wanted: ReconcileResult, local_ms: int, effects: list[Effect]
) -> Participant:
    """Set a deadline for each stop that begins to wait for dependents, and log the stops that have reached theirs."""
    deadlines = {n: node.stop_deadlines.get(n, local_ms + UNPLANNED_WAIT_MS) for n in wanted.waiting_stops}
    for task in wanted.tasks:
        if isinstance(task, StopService) and task.service in deadlines:
            del deadlines[task.service]
            effects.append(
                LogEvent(event=state_change_text.STOP_WARNING, subject=task.service, text=WAIT_EXPIRED)
            )
    return replace(node, stop_deadlines=deadlines)


def _send_reports(node: Participant, entries: tuple[Entry, ...], effects: list[Effect]) -> Participant:
    """Send the entries that are not already in flight in this view."""
    view = node.session.view
    assert view is not None
    on_their_way = node.reported if node.reported_in == view.view_id else ()
    labels = {encode_entry_key(entry): entry for entry in entries}
    # A report that is no longer needed has been delivered. Forgetting it allows an identical report later.
    reported = dict.fromkeys(filter(labels.__contains__, on_their_way))
    for label, entry in labels.items():
        if label not in reported:
            reported[label] = None
            effects.append(Send(entry=entry))
    return replace(node, reported=tuple(reported), reported_in=view.view_id)


def apply_work_event(own_work: NodeWork, event: WorkEvent, local_ms: int) -> NodeWork:
    """Return this node's local work with an event applied."""
    if isinstance(event, events.WorkEnded | events.CheckFailed | events.PartStopped):
        own_work = remember_agent_failure(own_work, event)
    match event:
        case events.WorkEnded():
            return node_work.record_work_result(
                own_work,
                event.service,
                ok=event.ok,
                text=event.text,
                took_ms=event.took_ms,
                runs=event.runs,
                unchanged=event.unchanged,
                is_withdrawn=event.is_withdrawn,
                is_blocked=event.is_blocked,
            )
        case Survey():
            return node_work.record_survey(own_work, event)
        case events.WorkDelayed():
            return node_work.record_slow_agent(own_work, event.service, event.text)
        case events.DefinitionLoaded():
            return node_work.allow_resource_change_retry(own_work, event.service)
        case events.CheckFailed():
            return node_work.record_check_failure(own_work, event.service, event.text, event.unseen_ms)
        case events.NotifyEnded():
            return node_work.record_notification_end(own_work, event.service, event.key)
        case events.PartStopped():
            return node_work.record_partial_stop(own_work, event.service, event.text)
        case events.FenceAttemptEnded():
            ended = node_work.FenceAttemptWork(
                id=event.id,
                fenced=event.fenced,
                text=event.text,
                runs=event.runs,
                took_ms=event.took_ms,
                giving_back=event.giving_back,
                deferral=event.deferral,
            )
            return node_work.record_fence_result(own_work, ended)
        case events.WatchdogArmed():
            return replace(own_work, armed_plans=event.plans, is_disarmed=event.is_disarmed)
        case events.ReadinessChecked():
            return replace(own_work, readiness=event.results, awaits_readiness=event.is_pending)
        case events.DevicesChecked(report=report):
            return replace(own_work, checked=report)
        case (
            events.HealthChecked()
            | events.LinksAndMountsChecked()
            | events.ManagerSwitched()
            | events.DlmPhaseChanged()
        ):
            return node_work.record_node_health_change(own_work, event)
        case events.EndpointsChecked():
            return replace(own_work, endpoints=event.results)
        case events.LockUseChanged():
            return replace(own_work, uses_locks=event.in_use)
        case events.InventoryCompleted():
            return node_work.record_inventory(own_work, event)
        case events.StagingFinished():
            return node_work.record_config_staged(own_work, event.request, ok=event.ok, text=event.text)
        case events.ConfigOffered():
            again_ms = local_ms + OFFER_RETRY_MS if event.again else None
            offer = own_work.startup_offer if event.again else None
            return replace(own_work, startup_offer=offer, offering=False, offer_again_ms=again_ms)
        case events.ConfigStored():
            return node_work.record_config_stored(
                own_work, event.version, ok=event.ok, text=event.text, local_ms=local_ms
            )
        case _:
            assert_never(event)
