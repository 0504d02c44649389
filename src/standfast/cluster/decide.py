"""The cluster's policy: `decide` derives the coordinator's proposals from the state and the cluster time."""

from operator import attrgetter

from msgspec import Struct

from standfast.cluster import state as cluster_state
from standfast.cluster.config.startup_offer import is_offer_pending
from standfast.cluster.config.update_policy import (
    propose_config_step,
    propose_distribution_end,
    reject_for_now,
)
from standfast.cluster.config.waiver_withdrawal import guard_waiver_withdrawal
from standfast.cluster.entry import Hello, Joiner
from standfast.cluster.fencing.fence_waivers import is_node_fencing_required
from standfast.cluster.fencing.service_release import (
    awaits_network_probe,
    list_release_deadlines_ms,
    propose_releases,
)
from standfast.cluster.full_stop import propose_halt_step
from standfast.cluster.impairment import can_be_fenced, may_fence_impaired_node
from standfast.cluster.leaving import (
    describe_drain_obstacle,
    describe_frozen_service,
    describe_leave_obstacle,
)
from standfast.cluster.maintenance.manual_starts import describe_manual_start, list_unsearched_nodes
from standfast.cluster.maintenance.requests import find_due_request
from standfast.cluster.membership import may_still_run_services
from standfast.cluster.modes import is_managed
from standfast.cluster.node_removal import changes_membership, describe_running_removal
from standfast.cluster.proposal import (
    AcceptFencing,
    AdvanceMaintenance,
    BeginCheck,
    BeginEpoch,
    BeginLeave,
    CancelLeave,
    DeclareVictim,
    Evict,
    Kill,
    Override,
    Proposal,
    Refuse,
    RejectConfig,
    RemoveVotes,
    SetDrained,
    SetLock,
    Tick,
)
from standfast.cluster.replicas.availability import find_missing_successor
from standfast.cluster.replication.feature_level import find_required_feature_level
from standfast.cluster.rollout.rollout_drain import propose_undrain_for_outage
from standfast.cluster.services.blocked_services import find_blocked_service, find_blocked_stop
from standfast.cluster.services.endpoint_recovery import propose_endpoint_recovery
from standfast.cluster.services.failback_delay import find_next_failback_ms
from standfast.cluster.services.probation_end import find_next_probation_end_ms, list_stable_instances
from standfast.cluster.services.scheduler_input import (
    SchedulerContextCache,
    update_context_cache,
)
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.cluster.store.departure_marks import is_storing_mark
from standfast.cluster.store.fencing_limit import find_caused_fencing, find_next_recovery_ms
from standfast.cluster.vote_requests import decide_vote_request
from standfast.conf.fencing.self_fencing import uses_self_fencing
from standfast.fencing import domain as fencing
from standfast.ids import NodeId
from standfast.services.defects import SCHEDULING, DefectBoundary
from standfast.services.instance_index import index_instances
from standfast.services.scheduler import coordinator_decisions
from standfast.services.state.on_fail import (
    is_fenced_on_failed_stop,
    is_left_untouched,
    list_hard_recovery_services,
    recover_without_fencing,
)
from standfast.services.state.proposal import Answer, ServiceRequest, Start, Stop
from standfast.services.state.record import ServiceState
from standfast.wire.operations import Code
from standfast.wire.protocol_versions import PREVIOUS_RELEASE, PROTOCOL_VERSION_MIN
from standfast.wire.reasons import Reason, ReasonCode

_DECIDING = "deciding a request"
_DEFECT = ReasonCode.REQUEST_DEFECT()

_is_leaving = attrgetter("leaving")
_get_protocol = attrgetter("protocol")
_get_stuck_stops = attrgetter("stuck_stops")
_get_away_until_ms = attrgetter("away_until_ms")


class CoordinatorView(Struct, frozen=True, kw_only=True):
    """The coordinator's knowledge of the current view: its members and hosts, the synced nodes, and their Hellos."""

    view_id: int
    members: tuple[NodeId, ...]
    hosts: tuple[NodeId, ...]
    synced: tuple[NodeId, ...]
    hellos: tuple[Hello, ...]
    hung: tuple[NodeId, ...] = ()  # as in View
    may_take_over: bool = True  # False until this node has confirmed its link and its router in this view


def decide(
    state: ClusterState,
    view: CoordinatorView,
    me: NodeId,
    now_ms: int,
    services: SchedulerContextCache | None = None,
) -> tuple[Proposal, ...]:
    """Return the coordinator's next proposals, or an empty tuple if no action is needed.

    `now_ms` is cluster time. A repeated caller can pass its cached `update_context_cache` result for this state and time
    as `services`.

    Before: this node coordinates a quorate view. After: nothing has changed. Proposals take effect only when the log
    delivers them, and `apply` drops those that are stale by then, so a decision may be lost or repeated.

    The first five cases return alone, because every other proposal depends on their result: which members the epoch
    has, which records they can read, whether maintenance mode allows anything, which services still wait for a
    victim or a stuck stop, and whether the cluster stops.
    """
    if state.begun_view != view.view_id:
        return (
            BeginEpoch(
                synced=view.synced,
                hosts=view.hosts,
                hung=view.hung,
                because=ReasonCode.NEW_VIEW(number=view.view_id),
            ),
        )
    if (protocol := choose_protocol(state, view)) != state.protocol:
        return (Tick(because=ReasonCode.OLDEST_PROTOCOL(version=protocol), protocol=protocol),)
    if state.requests and (due := find_due_request(state)):
        return (_propose_due_request(due),)
    if state.maintenance is not None:
        return (
            *_declare_overdue_nodes_victims(state, view, now_ms),
            *_refuse_or_evict_nodes(state, view),
            *_decide_cluster_requests(state, view, now_ms),
            *propose_distribution_end(state, now_ms),
        )
    may_release = state.fence.victims or any(map(_get_stuck_stops, state.members))
    if may_release and (releases := _propose_releases(state, view, now_ms)):
        return releases
    if state.halt is not None and (step := propose_halt_step(state)):
        return (step,)
    proposals: list[Proposal] = [
        *_declare_overdue_nodes_victims(state, view, now_ms),
        *(() if view.synced == view.members else _refuse_or_evict_nodes(state, view)),
        *_propose_fencing(state, view, me, now_ms),
        *_decide_cluster_requests(state, view, now_ms),
    ]
    if any(map(_is_leaving, state.members)):
        with DefectBoundary(_DECIDING):
            proposals += (*_cancel_blocked_leaves(state), *_propose_vote_removals(state))
    with DefectBoundary("deciding whether a service requires a fencing"):
        proposals += (
            propose_fence_on_failed_stop(state)
            or _propose_fence_on_blocked_stop(state)
            or _propose_fence_on_impairment(state)
        )
    proposals += propose_distribution_end(state, now_ms)
    with DefectBoundary(SCHEDULING):
        context = (services or update_context_cache(state, now_ms)).situation
        proposals += propose_undrain_for_outage(state, context) or coordinator_decisions.decide_services(
            context
        )
        if proposals and is_offer_pending(state):
            proposals = [proposal for proposal in proposals if not isinstance(proposal, Start)]
        if not proposals:
            proposals += propose_endpoint_recovery(state, context)
    if not proposals and (timer := _find_due_timer(state, now_ms)):
        proposals.append(Tick(because=timer))
    return tuple(proposals)


def _propose_due_request(due: cluster_state.OperatorRequest) -> AdvanceMaintenance:
    is_freeze = isinstance(due, ServiceRequest)
    because = ReasonCode.FREEZE_DUE() if is_freeze else ReasonCode.MAINTENANCE_REQUESTED()
    return AdvanceMaintenance(request=due.id, because=because)


def _find_due_timer(state: ClusterState, now_ms: int) -> Reason | None:
    """Return why cluster time must advance although there is nothing else to decide, or None."""
    if fencing.has_unstarted_retry_delay(state.fence):
        return ReasonCode.FENCE_RETRY_DELAY()
    if (due_ms := find_next_recovery_ms(state)) is not None and due_ms <= now_ms:
        return ReasonCode.RECOVERED_AFTER_FENCING()
    if (due_ms := find_next_failback_ms(state, state.now_ms)) is not None and due_ms <= now_ms:
        return ReasonCode.FAILBACK_DUE()
    if list_stable_instances(state, now_ms):
        return ReasonCode.STAYED_UP()
    return None


def choose_protocol(state: ClusterState, view: CoordinatorView) -> int:
    """Return the version that the cluster should speak: the highest that its members and the joining nodes share.

    It is lowered before an older node gets its snapshot, so that node can apply every entry that follows.
    """
    lowest = min(map(_get_protocol, state.members), default=state.protocol)
    return (
        lowest
        if view.synced == view.members
        else min((lowest, *map(_get_protocol, list_joiners(state, view))))
    )


def list_joiners(state: ClusterState, view: CoordinatorView) -> tuple[Joiner, ...]:
    """Return the nodes that need a snapshot: they have sent a Hello, are not synced, and are allowed to join."""
    return tuple(
        Joiner(
            nodeid=h.nodeid,
            incarnation=h.incarnation,
            boot_id=h.boot_id,
            protocol=h.protocol,
            store=h.store,
            attributes=h.attributes,
            epoch_seen=h.epoch_seen,
        )
        for h in _list_unsynced_hellos(view)
        if h.lineage is None
        and not h.restarting
        and find_join_refusal(state, h) is None
        and not _is_unrestarted_fence_victim(state, h)
    )


def find_join_refusal(state: ClusterState, hello: Hello) -> Reason | None:
    """Return why a node is not allowed to join, or None if it is."""
    if state.halt is not None and not state.halt.keeps_members:
        return ReasonCode.JOIN_WHILE_HALTING()
    node = state.node(hello.nodeid)
    if node is None:
        return ReasonCode.NODE_NOT_CONFIGURED(
            name=hello.name, number=hello.nodeid, version=state.config.config_version
        )
    if node.name.lower() != hello.name.lower():
        return ReasonCode.NODE_NAME_DIFFERS(number=hello.nodeid, node=node.name, name=hello.name)
    if hello.protocol < PROTOCOL_VERSION_MIN:
        # As text, because that node's release cannot display a newer code.
        return ReasonCode.RELEASE_TOO_OLD(version=PREVIOUS_RELEASE).released
    if hello.protocol_min > state.protocol:
        return ReasonCode.PROTOCOL_MISMATCH(
            low=hello.protocol_min, high=hello.protocol, version=state.protocol
        )
    if (
        hello.protocol < state.protocol
        and hello.protocol < (required := find_required_feature_level(state)).level
    ):
        return ReasonCode.PROTOCOL_TOO_LOW(version=hello.protocol, low=required.level, text=required.reason)
    return None


def find_next_deadline_ms(state: ClusterState, now_ms: int) -> int | None:
    """Return the cluster time of the first timeout after `now_ms` that may change the result of `decide`, or None.

    A deadline that has passed may stay in the state, as that of a frozen service does. It must not hide a later one.
    """
    deadlines = [
        None if state.staging is None else state.staging.deadline_ms,
        None if state.distribution is None else state.distribution.deadline_ms,
    ]
    if state.maintenance is None:
        deadlines += [
            fencing.next_deadline_ms(state.fence, now_ms) if state.fence.victims else None,
            coordinator_decisions.next_deadline_ms(state.services, now_ms),
            *(list_release_deadlines_ms(state) if state.fence.victims else ()),
            find_next_recovery_ms(state),
            find_next_probation_end_ms(state.services, now_ms),
            find_next_failback_ms(state, now_ms),
        ]
    if any(map(_get_away_until_ms, state.members)):
        deadlines += (m.away_until_ms for m in state.members if m.status is MemberStatus.AWAY)
    known = [deadline for deadline in deadlines if deadline is not None and deadline > now_ms]
    return min(known) if known else None


def _propose_releases(state: ClusterState, view: CoordinatorView, now_ms: int) -> tuple[Proposal, ...]:
    """Propose to release services from the victims and stuck members that are not about to rejoin."""
    if not view.may_take_over and awaits_network_probe(state):
        return ()
    returning = {joiner.nodeid for joiner in list_joiners(state, view)}
    return tuple(
        release for release in propose_releases(state, view.hosts, now_ms) if release.nodeid not in returning
    )


def _should_attempt_fencing(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if a victim has a fence method, or if the lack of one must be reported as a failure."""
    node = state.node(nodeid)
    return bool(node and node.methods) or is_node_fencing_required(state, nodeid)


def _propose_fencing(
    state: ClusterState, view: CoordinatorView, me: NodeId, now_ms: int
) -> tuple[Proposal, ...]:
    """Propose fencing attempts, first from this node and after a failure from the other online members in turn.

    A leaving member has the last turn: its leave may be waiting for this fencing, and only it may reach the device.
    A victim that has returned and may join receives its snapshot instead of being fenced.
    """
    if not state.fence.victims:
        return ()
    able = [
        m
        for m in state.members
        if m.status is MemberStatus.ONLINE
        and state.fence.victim(m.nodeid) is None
        and m.nodeid not in state.ballot.leaving
    ]
    if all(map(_is_leaving, able)):
        return ()
    returning = {joiner.nodeid for joiner in list_joiners(state, view)}
    fencers = tuple(m.nodeid for m in sorted(able, key=lambda m: (m.leaving, m.nodeid != me, m.nodeid)))
    proposals = fencing.propose_fencing(state.fence, state.config.nodes, fencers, now_ms)
    proposals = tuple(proposal for proposal in proposals if _should_attempt_fencing(state, proposal.nodeid))
    return tuple(proposal for proposal in proposals if proposal.nodeid not in returning)


def _declare_overdue_nodes_victims(
    state: ClusterState, view: CoordinatorView, now_ms: int
) -> tuple[DeclareVictim, ...]:
    if not any(map(_get_away_until_ms, state.members)):
        return ()
    returning = {joiner.nodeid for joiner in list_joiners(state, view)}
    return tuple(
        DeclareVictim(nodeid=m.nodeid, incarnation=m.incarnation, because=ReasonCode.DAEMON_TIMED_OUT())
        for m in state.members
        if m.status is MemberStatus.AWAY
        and m.away_until_ms is not None
        and m.away_until_ms <= now_ms
        and m.nodeid not in returning
    )


def _refuse_or_evict_nodes(state: ClusterState, view: CoordinatorView) -> tuple[Refuse | Evict, ...]:
    proposals: list[Refuse | Evict] = []
    for hello in _list_unsynced_hellos(view):
        reason = find_join_refusal(state, hello)
        if reason is not None:
            proposals.append(Refuse(nodeid=hello.nodeid, incarnation=hello.incarnation, because=reason))
        elif _is_unrestarted_fence_victim(state, hello):
            victim = state.fence.victim(hello.nodeid)
            if victim is not None and not victim.evicted:
                because = ReasonCode.VICTIM_RETURNED()
                proposals.append(Evict(nodeid=hello.nodeid, incarnation=hello.incarnation, because=because))
    return tuple(proposals)


def _is_unrestarted_fence_victim(state: ClusterState, hello: Hello) -> bool:
    victim = state.fence.victim(hello.nodeid)
    return victim is not None and victim.incarnation == hello.incarnation


def _list_unsynced_hellos(view: CoordinatorView) -> list[Hello]:
    return [h for h in view.hellos if h.nodeid not in view.synced and h.nodeid in view.members]


def _decide_cluster_requests(state: ClusterState, view: CoordinatorView, now_ms: int) -> tuple[Proposal, ...]:
    """Decide the pending requests that do not concern one service. Vote and configuration requests go one at a time."""
    if not state.requests:
        return ()
    proposals: list[Proposal] = []
    vote_requests = [r for r in state.requests if isinstance(r, cluster_state.QuorumRequest)]
    if vote_requests:  # the next request is decided after this one has been applied
        proposals.append(decide_vote_request(state.ballot, view.members, vote_requests[0]))
    configs = [
        r for r in state.requests if isinstance(r, cluster_state.ConfigRequest | cluster_state.HaltRequest)
    ]
    if configs and state.distribution is None:  # one at a time
        proposals += _decide_config_request(state, configs[0], now_ms)
    for request in state.requests:
        if isinstance(request, cluster_state.LeaveRequest | cluster_state.DrainRequest):
            if not list_unsearched_nodes(state, request):
                proposals.append(_decide_leave_or_drain(state, request))
        elif isinstance(request, cluster_state.OverrideRequest):
            proposals.append(_decide_manual_fence_ack(state, view, request))
        elif isinstance(request, cluster_state.FenceIntentRequest | cluster_state.FencedRequest):
            proposals.append(AcceptFencing(request=request.id, because=request.because))
        elif isinstance(request, cluster_state.CheckRequest):
            proposals.append(BeginCheck(request=request.id, because=ReasonCode.CHECK_REQUESTED()))
        elif isinstance(request, cluster_state.KillRequest):
            proposals.append(_decide_kill(state, request))
        elif isinstance(request, cluster_state.LockRequest):
            because = ReasonCode.LOCK_REQUESTED() if request.locked else ReasonCode.UNLOCK_REQUESTED()
            proposals.append(SetLock(request=request.id, locked=request.locked, because=because))
    return tuple(proposals)


def _decide_config_request(
    state: ClusterState, request: cluster_state.ConfigRequest | cluster_state.HaltRequest, now_ms: int
) -> tuple[Proposal, ...]:
    with DefectBoundary(_DECIDING):
        if not ((removal := describe_running_removal(state)) and changes_membership(state, request)):
            return guard_waiver_withdrawal(
                state, request, propose_config_step(state, request, now_ms), now_ms
            )
        return (reject_for_now(request, removal),)
    return (RejectConfig(request=request.id, reason="invalid", because=_DEFECT),)


def _decide_leave_or_drain(
    state: ClusterState, request: cluster_state.LeaveRequest | cluster_state.DrainRequest
) -> Proposal:
    with DefectBoundary(_DECIDING):
        if isinstance(request, cluster_state.LeaveRequest):
            return _decide_leave(state, request)
        return _decide_drain(state, request)
    return Answer(request=request.id, code=Code.ABORT, because=_DEFECT, text=_DEFECT)


def _decide_manual_fence_ack(
    state: ClusterState, view: CoordinatorView, request: cluster_state.OverrideRequest
) -> Override | Answer:
    """Accept a manual fencing acknowledgement, unless the victim's host still responds and so may be running services."""
    if state.fence.victim(request.victim) is not None and request.victim in view.hosts:
        text = ReasonCode.VICTIM_RESPONDS(node=state.name_of(request.victim))
        return Answer(request=request.id, code=Code.INVALID, because=text, text=text)
    because = ReasonCode.OWNER_DECLARED_OFF()
    return Override(request=request.id, victim=request.victim, because=because)


def _decide_drain(state: ClusterState, request: cluster_state.DrainRequest) -> SetDrained | Answer:
    nodeid = request.nodeid
    if request.drained and (
        text := describe_drain_obstacle(state, nodeid) or find_missing_successor(state, nodeid)
    ):
        return Answer(request=request.id, code=Code.DEPEND, because=text, text=text)
    because = ReasonCode.DRAIN_REQUESTED() if request.drained else ReasonCode.UNDRAIN_REQUESTED()
    return SetDrained(
        request=request.id,
        nodeid=request.nodeid,
        drained=request.drained,
        because=because,
        reason=request.reason,
    )


def _decide_leave(state: ClusterState, request: cluster_state.LeaveRequest) -> Proposal:
    mine = [r for r in state.services if r.owner == request.asked_by]
    stuck = describe_leave_obstacle(state, request.asked_by)
    if request.unless_busy and mine:
        text = ReasonCode.TEXT(text=f"rgmanager: {len(mine)} service{'' if len(mine) == 1 else 's'}")
        return Answer(request=request.id, code=Code.RUNNING, because=text, text=text)
    if stuck:
        return Answer(request=request.id, code=Code.ABORT, because=stuck, text=stuck)
    if text := describe_frozen_service(state, request.asked_by) or describe_manual_start(state, request):
        return Answer(request=request.id, code=Code.FROZEN, because=text, text=text)
    because = ReasonCode.LEAVE_REQUESTED()
    return BeginLeave(request=request.id, nodeid=request.asked_by, because=because, remove=request.remove)


def _propose_vote_removals(state: ClusterState) -> tuple[RemoveVotes, ...]:
    """Propose to remove the votes of nodes that are leaving permanently, once they run no services and before they exit."""
    return tuple(
        RemoveVotes(nodeid=m.nodeid, because=ReasonCode.LEAVING_PERMANENTLY())
        for m in state.members
        if m.leaving
        and m.removing
        and m.nodeid not in state.ballot.leaving
        and not may_still_run_services(state, m.nodeid)
        and not (uses_self_fencing(state.config) and is_storing_mark(state, m))
    )


def _decide_kill(state: ClusterState, request: cluster_state.KillRequest) -> Proposal:
    member = state.member(request.nodeid)
    if member is None or member.status is MemberStatus.AWAY:
        text = ReasonCode.NOT_A_MEMBER(node=state.name_of(request.nodeid))
        return Answer(request=request.id, code=Code.NODE_DEAD, because=text, text=text)
    because = ReasonCode.KILLED(node=state.name_of(request.asked_by))
    return Kill(request=request.id, nodeid=request.nodeid, incarnation=member.incarnation, because=because)


def _cancel_blocked_leaves(state: ClusterState) -> tuple[CancelLeave, ...]:
    return tuple(
        CancelLeave(nodeid=m.nodeid, because=stuck)
        for m in state.members
        if m.leaving and (stuck := describe_leave_obstacle(state, m.nodeid))
    )


def propose_fence_on_failed_stop(state: ClusterState) -> tuple[Kill | Stop, ...]:
    """Return the decision to expel and fence one owner under `hardrecovery` or `on_fail`, if the others can.

    A service that has already caused a fencing is treated as if its node could not be fenced.
    """
    names = list_hard_recovery_services(state.config)
    if not names or any(map(attrgetter("killed"), state.members)):
        return ()
    for record in map(state.service, names):
        if (
            record is None
            or record.state is not ServiceState.FAILED
            or record.intent is not None
            or not is_managed(state, record)
        ):
            continue
        owner = None if record.failed_stop is None else record.failed_stop.owner
        member = None if owner is None else state.member(owner)
        if member is None or owner not in record.may_run_on or owner in record.confirmed_stopped:
            continue
        caused = find_caused_fencing(state, record.name)
        if caused is None and can_be_fenced(state, member.nodeid):
            is_on_fail = is_fenced_on_failed_stop(index_instances(state.config)[record.name])
            because = (ReasonCode.FENCED_ON_FAIL if is_on_fail else ReasonCode.HARD_RECOVERY)(
                service=record.name
            )
            return (Kill(request="", nodeid=member.nodeid, incarnation=member.incarnation, because=because),)
        if is_left_untouched(record, member.nodeid) and member.status is MemberStatus.ONLINE:
            why = f"it has already had {caused.node} fenced" if caused else "its node cannot be fenced"
            return (recover_without_fencing(record, member.nodeid, why),)
    return ()


def _propose_fence_on_blocked_stop(state: ClusterState) -> tuple[Kill, ...]:
    """Return the decision to fence a node on which hung storage or an unkillable process prevents a failover."""
    if (blocked := find_blocked_stop(state)) is None:
        return ()
    name, member = blocked
    because = ReasonCode.HARD_RECOVERY(service=name)
    return (Kill(request="", nodeid=member.nodeid, incarnation=member.incarnation, because=because),)


def _propose_fence_on_impairment(state: ClusterState) -> tuple[Kill, ...]:
    """Return the decision to fence an impaired node that keeps a service from running on a healthy one."""
    for member in state.members:
        if not member.remarks or not (because := find_blocked_service(state, member)):
            continue
        if may_fence_impaired_node(state, member.nodeid):
            return (Kill(request="", nodeid=member.nodeid, incarnation=member.incarnation, because=because),)
    return ()
