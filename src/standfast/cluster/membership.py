"""Membership changes in the replicated state: nodes that join, are lost, return or leave.

Part of `apply`.
"""

from collections.abc import Collection

from msgspec.structs import replace

from standfast.cluster.attributes.facts import reset_transient_attributes
from standfast.cluster.config import staging
from standfast.cluster.entry import Inventory, Joiner
from standfast.cluster.fencing.distrusted_devices import distrust_after_requester_loss
from standfast.cluster.fencing.fence_delays import extend_fence_delays
from standfast.cluster.proposal import BeginEpoch, DeclareVictim
from standfast.cluster.replication import releases
from standfast.cluster.replication.feature_level import find_required_feature_level
from standfast.cluster.replication.two_node_merge import return_released_services
from standfast.cluster.state import (
    GRACE_MS,
    Boot,
    ClusterState,
    Member,
    MemberStatus,
)
from standfast.cluster.storage.dlm_use import may_hold_dlm_locks
from standfast.cluster.store.durable_store import FREEZE, JOINED, MEMBER, decode_value, get_record
from standfast.cluster.store.stored_handovers import restore_removal_versions
from standfast.conf.instances import is_copy, is_primary
from standfast.fencing import domain as fencing
from standfast.fencing.requested_fencing import (
    Cut,
    drop_completed_requests,
    find_fence_request,
    mark_seen_after_fencing,
)
from standfast.fencing.results import move_victim_to_history
from standfast.ids import Incarnation, NodeId, ServiceName
from standfast.membership.quorum import MembersChanged, apply_quorum_event
from standfast.services.instance_index import (
    resolve_instance_definitions,
)
from standfast.services.state import transitions
from standfast.services.state.failed_nodes import allow_check_failover, forget_departed_node
from standfast.services.state.handover import mark_joining_node_handovers
from standfast.services.state.record import Flag, ServiceRecord, ServiceState, add_possible_host, is_guest
from standfast.wire.control.fencing import AgentRun
from standfast.wire.reasons import DAEMON_HUNG, Reason, ReasonCode


def begin_epoch(state: ClusterState, begin: BeginEpoch, by: NodeId, view_id: int) -> ClusterState:
    """Begin the epoch of a new view, and mark each missing member as away, lost or departed."""
    if state.begun_view == view_id:
        return state
    ballot = apply_quorum_event(state.ballot, MembersChanged(begin.synced))
    state = replace(state, epoch=state.epoch + 1, begun_by=by, begun_view=view_id, kept=(), ballot=ballot)
    before = state.members
    for member in before:
        if member.nodeid in begin.synced:
            continue
        if member.killed:
            state = mark_member_lost(state, member, member.killed)
        elif _has_left_cleanly(state, member):
            state = remove_departed_node(state, member.nodeid, ReasonCode.OWNER_LEFT(), how="left")
        elif member.nodeid in begin.hosts:
            state = _mark_member_away(state, member)
        else:
            if member.nodeid not in begin.hung:
                state = distrust_after_requester_loss(state, member.nodeid, begin.synced)
            state = mark_member_lost(
                state, member, DAEMON_HUNG if member.nodeid in begin.hung else ReasonCode.UNRESPONSIVE()
            )
    # A node present in a new view was not powered off, whatever a fence device reported, unless it has rebooted.
    domain = fencing.revoke_restart_grace(state.fence, begin.hosts)
    cuts = mark_seen_after_fencing(drop_completed_requests(domain.cuts, begin.synced), begin.hosts)
    domain = domain if cuts == domain.cuts else replace(domain, cuts=cuts)
    state = state if domain is state.fence else replace(state, fence=domain)
    is_change = len(state.members) < len(before)
    return reevaluate_placement(state) if is_change else _continue_with_same_nodes(state)


def overtake_epoch(state: ClusterState, joiner: Joiner) -> ClusterState:
    """Raise the epoch number above the one that a joining node remembers from another epoch.

    Nodes that have lost their disks can found a cluster with a number that was used before. Versions in the durable
    store begin with that number, so an older record on an absent node's disk would outrank this cluster's.
    """
    seen = joiner.epoch_seen
    if seen.number < state.epoch or seen == state.current_epoch:
        return state
    return replace(state, epoch=seen.number + 1, kept=())


def _has_left_cleanly(state: ClusterState, member: Member) -> bool:
    """Whether it left cleanly, with no kernel lockspace, and no lock holder or service that may still run on it."""
    if may_hold_dlm_locks(state, member) or member.uses_locks:
        return False
    return member.leaving and all(member.nodeid not in r.may_run_on for r in state.services)


def mark_member_lost(state: ClusterState, member: Member, reason: Reason) -> ClusterState:
    """Remove a member that disappeared unexpectedly. It becomes a victim unless an operator has just fenced it."""
    cut = find_fence_request(state.fence.cuts, member.nodeid, member.incarnation, state.now_ms)
    if cut is not None and cut.heard:
        cut = None
    domain = fencing.drop_attempts_run_by(state.fence, member.nodeid)
    domain = fencing.add_victim(
        domain,
        member.nodeid,
        reason=reason if cut is None else cut.because,
        now_ms=state.now_ms,
        hold_until_ms=fencing.compute_fence_delay_end_ms(
            state.config.fence_daemon.post_fail_delay_s, state.now_ms
        ),
        incarnation=member.incarnation,
        boot_id=member.boot_id,
        view_id=state.begun_view,
        since_s=state.wall_s,
        heard_s=member.heard_s or state.wall_s,
        told=member.last_report,
        watchdog_ms=member.watchdog_ms,
    )
    if cut is not None and cut.until_ms is not None:
        state = _drop_finished_operator_fencing(replace(state, fence=domain), (member.nodeid,))
        return remove_node_fenced_on_request(state, cut)
    state = replace(_remove_member(state, member.nodeid), fence=domain)
    state = replace(state, services=tuple(_mark_possibly_running(s, member.nodeid) for s in state.services))
    staying = tuple(transitions.mark_migration_target_lost(s, member.nodeid) for s in state.services)
    staying = tuple(add_possible_host(s, member.nodeid) if s.frozen else s for s in staying)
    state = replace(state, services=staying)
    return _mark_services_maybe_on_victims(state) if _can_multi_node_minority_win(state) else state


def _drop_finished_operator_fencing(state: ClusterState, nodeids: Collection[NodeId]) -> ClusterState:
    cuts = drop_completed_requests(state.fence.cuts, nodeids)
    return state if cuts == state.fence.cuts else replace(state, fence=replace(state.fence, cuts=cuts))


def _mark_services_maybe_on_victims(state: ClusterState) -> ClusterState:
    """Mark the services of lost owners as possibly running on every victim.

    With an arbiter, a minority partition may have been quorate and moved services without this state recording it.
    """

    def add_victims(record: ServiceRecord) -> ServiceRecord:
        if record.owner is not None and state.member(record.owner) is None:
            for victim in state.fence.victims:
                record = add_possible_host(record, victim.nodeid)
        return record

    return replace(state, services=tuple(add_victims(record) for record in state.services))


def _can_multi_node_minority_win(state: ClusterState) -> bool:
    """Return True if the cluster has an arbiter and more than two nodes, so a multi-node minority may be quorate."""
    table = state.ballot.table
    return table.arbiter and len(table.votes) > 2


def record_last_report(state: ClusterState, member: Member, report: Reason) -> ClusterState:
    """Record a description of a member's last report, which operators are shown if the member is lost."""
    return (
        state if member.last_report == report else replace_member(state, replace(member, last_report=report))
    )


def declare_fence_victim(state: ClusterState, decision: DeclareVictim) -> ClusterState:
    """Make a member a victim because its daemon did not return within the grace period."""
    member = state.member(decision.nodeid)
    if member is None or member.incarnation != decision.incarnation or member.status is not MemberStatus.AWAY:
        return state
    return reevaluate_placement(mark_member_lost(state, member, decision.because))


def admit_node(state: ClusterState, joiner: Joiner, now_ms: int) -> ClusterState:
    """Add a joining node as a member. Its services are unknown until its inventory arrives, unless it has rebooted."""
    nodeid = joiner.nodeid
    known = next((b.boot_id for b in state.boots if b.nodeid == nodeid), None)
    victim = state.fence.victim(nodeid)
    if victim is not None:
        state = extend_fence_delays(state, now_ms)
    if known is not None and known != joiner.boot_id:
        state = _apply_reboot(state, nodeid)
    elif victim is not None:
        until_ms = now_ms + fencing.REJOIN_GRACE_MS
        state = replace(
            state, fence=fencing.grant_restart_grace(state.fence, nodeid, until_ms=until_ms, evicted=False)
        )
    if known is None:
        state = replace(state, services=tuple(add_possible_host(s, nodeid) for s in state.services))
    state = _drop_finished_operator_fencing(state, (nodeid,))
    before = state.member(nodeid)
    if before is None:
        has_departed = known is not None and victim is None
        state = reset_transient_attributes(state, nodeid, () if has_departed else joiner.attributes)
    member = Member(
        nodeid=nodeid,
        incarnation=joiner.incarnation,
        boot_id=joiner.boot_id,
        protocol=joiner.protocol,
        status=MemberStatus.SYNCED,
        has_been_online=_was_online_before_restart(state, joiner)
        if before is None
        else before.has_been_online,
        manager_stopped=before is not None and before.manager_stopped,
        uses_locks=before is not None and before.uses_locks,
        readiness=() if before is None else before.readiness,
        joined_epoch=state.epoch,
        joined_s=state.wall_s,
        joined_ms=_find_join_time_ms(state, joiner) if before is None else before.joined_ms,
    )
    members = tuple(sorted((*_list_other_members(state, nodeid), member), key=lambda m: m.nodeid))
    boots = tuple(
        sorted(
            (*(b for b in state.boots if b.nodeid != nodeid), Boot(nodeid, joiner.boot_id)),
            key=lambda b: b.nodeid,
        )
    )
    distribution = state.distribution
    if distribution is not None and nodeid not in distribution.waiting:
        distribution = replace(distribution, waiting=tuple(sorted((*distribution.waiting, nodeid))))
    state = replace(
        state,
        members=members,
        boots=boots,
        staging=None if state.staging is None else staging.add_pending_node(state.staging, nodeid),
        distribution=distribution,
        ballot=apply_quorum_event(
            state.ballot, MembersChanged(tuple(sorted({nodeid, *state.ballot.present})))
        ),
    )
    return _set_protocol_and_reset_fields(state, min(m.protocol for m in members))


def _was_online_before_restart(state: ClusterState, joiner: Joiner) -> bool:
    """Return True if the node was online when all daemons exited, and has not rebooted since."""
    return get_record(state.store, MEMBER, str(joiner.nodeid)).value == joiner.boot_id


def _find_join_time_ms(state: ClusterState, joiner: Joiner) -> int:
    """Return the cluster time at which a node became a member: now, unless only the daemons have restarted."""
    joined_s = decode_value(get_record(state.store, JOINED, str(joiner.nodeid)), int)
    if joined_s is None or not _was_online_before_restart(state, joiner):
        return state.now_ms
    return state.now_ms - 1000 * max(0, state.wall_s - joined_s)


def negotiate_protocol(state: ClusterState, protocol: int) -> ClusterState:
    """Change the protocol version, if all members can follow and no feature in use needs a higher one."""
    lowest = min((m.protocol for m in state.members), default=0)
    if protocol == state.protocol or lowest < protocol:
        return state
    return (
        state
        if protocol < find_required_feature_level(state).level
        else _set_protocol_and_reset_fields(state, protocol)
    )


def _set_protocol_and_reset_fields(state: ClusterState, protocol: int) -> ClusterState:
    """Reset the fields that an older member drops: it may pass the state on without them, so copies could differ."""
    state = releases.reset_newer_protocol_fields(state, min(protocol, state.protocol))
    return replace(state, protocol=protocol)


def _apply_reboot(state: ClusterState, nodeid: NodeId) -> ClusterState:
    """Record that a node has rebooted, possibly because an operator fenced it, and so no longer runs any service."""
    member, victim = state.member(nodeid), state.fence.victim(nodeid)
    previous = member or victim
    cut = (
        None
        if previous is None
        else find_fence_request(state.fence.cuts, nodeid, previous.incarnation, state.now_ms)
    )
    if cut is None:
        return remove_departed_node(state, nodeid, ReasonCode.OWNER_REBOOTED(), how="member")
    if member is not None:
        state = mark_member_lost(state, member, cut.because)
    return remove_node_fenced_on_request(state, cut)


def bring_member_online(state: ClusterState, sender: NodeId, inventory: Inventory) -> ClusterState:
    """Apply a synced member's inventory of running services and mark the member online."""
    member = state.member(sender)
    if (
        member is None
        or member.incarnation != inventory.incarnation
        or member.status is not MemberStatus.SYNCED
    ):
        return state
    online = replace(
        member,
        status=MemberStatus.ONLINE,
        has_been_online=True,
        watchdog_ms=inventory.watchdog_ms,
        offered_version=inventory.newer_config,
        awaits_readiness=inventory.awaits_readiness,
    )
    state = replace(replace_member(state, online), services=merge_inventory(state, sender, inventory))
    state = return_released_services(state, sender, inventory.running)
    state = set_service_manager_state(state, sender, stopped=inventory.manager_stopped)
    if state.awaited_configs and not inventory.newer_config:
        state = replace(state, awaited_configs=tuple(n for n in state.awaited_configs if n != sender))
    if not has_failed_stops(inventory) or _is_late_after_restart(state, member):
        domain = move_victim_to_history(
            state.fence,
            sender,
            how="member",
            now_ms=state.now_ms,
            waited=list_services_awaiting_fencing(state, sender),
            now_s=state.wall_s,
        )
        state = replace(state, fence=domain)
    is_change = not member.has_been_online  # otherwise only its daemon has restarted
    return reevaluate_placement(state) if is_change else _continue_with_same_nodes(state)


def _is_late_after_restart(state: ClusterState, member: Member) -> bool:
    """Return True if the member is a victim only because its daemon was the last to return when all had exited.

    A failed stop then blocks its service, as on the nodes that were in time, and is no reason to fence the node.
    """
    victim = state.fence.victim(member.nodeid)
    is_absent_at_startup = victim is not None and victim.reason.code is ReasonCode.ABSENT_AT_STARTUP
    return is_absent_at_startup and member.has_been_online


def set_service_manager_state(state: ClusterState, nodeid: NodeId, *, stopped: bool) -> ClusterState:
    """Record that a member's service manager has stopped or started. For placement, a start is like a node joining."""
    member = state.member(nodeid)
    if member is None or member.manager_stopped == stopped:
        return state
    state = replace_member(state, replace(member, manager_stopped=stopped))
    return state if stopped else reevaluate_placement(state)


def record_dlm_use(state: ClusterState, member: Member, *, in_use: bool) -> ClusterState:
    """Record whether a member may have kernel lockspaces."""
    return replace_member(state, replace(member, uses_dlm=in_use))


def remove_node_fenced_on_request(state: ClusterState, cut: Cut) -> ClusterState:
    """Remove a node that was fenced while it was a member, by an operator or because of its kernel locks."""
    reason, how = ReasonCode.OWNER_FENCED_MANUALLY(), "external"
    is_automatic = cut.because and cut.because.released.code in {ReasonCode.STALE_DLM_LOCKS, ReasonCode.TEXT}
    if is_automatic:
        reason, how = ReasonCode.OWNER_FENCED(), "agent"
    return remove_departed_node(state, cut.nodeid, reason, how=how, by=cut.by, text=cut.text, runs=cut.runs)


def remove_departed_node(
    state: ClusterState,
    nodeid: NodeId,
    reason: Reason,
    *,
    how: str,
    by: NodeId | None = None,
    text: str = "",
    runs: tuple[AgentRun, ...] = (),
) -> ClusterState:
    """Remove a node that is known to run no services because it was fenced, has rebooted or has left cleanly."""
    domain = move_victim_to_history(
        state.fence,
        nodeid,
        how=how,
        now_ms=state.now_ms,
        by=by,
        text=text,
        runs=runs,
        waited=list_services_awaiting_fencing(state, nodeid),
        now_s=state.wall_s,
    )
    domain = fencing.drop_attempts_run_by(domain, nodeid)
    state = replace(state, services=tuple(forget_departed_node(s, nodeid) for s in state.services))
    services = tuple(transitions.mark_gone_from_node(s, nodeid, reason, state.wall_s) for s in state.services)
    services = tuple(map(transitions.update_state_dependent_fields, state.services, services, strict=False))
    state = reset_transient_attributes(state, nodeid)
    state = replace(_remove_member(state, nodeid), fence=domain, services=services)
    if how != "left" or not state.members:  # otherwise the coordinator proposes it: the node may be rejoining
        return state
    return negotiate_protocol(state, min(m.protocol for m in state.members))


def get_incarnation(state: ClusterState, nodeid: NodeId) -> Incarnation | None:
    """Return the incarnation that fencing a node now would terminate, or None if no incarnation is known."""
    member = state.member(nodeid) or state.fence.victim(nodeid)
    return None if member is None else member.incarnation


def may_still_run_services(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if any resource of any service may still be running on the node."""
    return any(nodeid in record.may_run_on for record in state.services)


def list_services_awaiting_fencing(state: ClusterState, victim: NodeId) -> tuple[ServiceName, ...]:
    """Return the services that cannot start elsewhere while the victim may still be running them."""
    return tuple(
        r.name
        for r in state.services
        if victim in r.may_run_on
        and (r.owner is None or r.owner == victim)
        and r.state is not ServiceState.DISABLED
    )


def reevaluate_placement(state: ClusterState) -> ClusterState:
    """Re-evaluate placement after a membership change: retry stopped services and consider started ones for failback."""
    state = _retry_failed_starts(state)
    return replace(
        state, services=tuple(replace(s, parked=False, evaluate=s.evaluate + 1) for s in state.services)
    )


def _continue_with_same_nodes(state: ClusterState) -> ClusterState:
    """Handle a new view or inventory that is no membership change. Failed starts keep their retry times."""
    return replace(state, services=tuple(map(_forget_probe, state.services)))


def _retry_failed_starts(state: ClusterState) -> ClusterState:
    """Retry the services that could not start on any node, without moving any other service."""
    return replace(state, services=tuple(replace(_forget_probe(s), retry_at_ms=None) for s in state.services))


def _retry_floating_services(state: ClusterState) -> ClusterState:
    """Retry only the services with requires=quorum, such as virtual IPs, for which a needless attempt costs little."""
    names = {s.name for s in state.config.rm.services if not s.requires_fencing and s.clone is None}
    services = (
        replace(_forget_probe(s), retry_at_ms=None) if s.name in names and s.retry_at_ms is not None else s
        for s in state.services
    )
    return replace(state, services=tuple(services))


def _forget_probe(record: ServiceRecord) -> ServiceRecord:
    """Invalidate a finished probe of all nodes."""
    return (
        record
        if record.may_run_on or record.probed_generation == -1
        else replace(record, probed_generation=-1)
    )


def apply_link_or_mount_change(state: ClusterState, member: Member, fingerprint: str) -> ClusterState:
    """Record the fingerprint of a node's links and mounts. If it has changed, retry failed starts and failed fencing."""
    state = replace_member(state, replace(member, links_and_mounts=fingerprint))
    # The first report counts too, because a link may have been down since before the daemon started.
    if member.links_and_mounts != fingerprint:
        state = replace(state, services=tuple(allow_check_failover(s, member.nodeid) for s in state.services))
        state = _retry_floating_services(state)
    if member.links_and_mounts in {"", fingerprint}:
        return state
    return replace(_retry_failed_starts(state), fence=fencing.cancel_retry_delays(state.fence, state.now_ms))


def _mark_possibly_running(record: ServiceRecord, lost: NodeId) -> ServiceRecord:
    """Mark a service as possibly running on a lost node, unless it is already starting or started on its owner.

    The lost node may have received a decision that the survivors did not, and in two-node mode it decides on its own.
    It can start a survivor's service only after fencing that survivor, or after the survivor gave the service up in an
    epoch that a majority has stored (`is_kept`), which would supersede this state. It may have started any other
    service.
    """
    safe = record.owner is not None and record.state in (ServiceState.STARTED, ServiceState.STARTING)
    return record if safe else add_possible_host(record, lost)


def _mark_member_away(state: ClusterState, member: Member) -> ClusterState:
    if member.status is MemberStatus.AWAY:
        return state
    away = replace(
        member, status=MemberStatus.AWAY, away_until_ms=state.now_ms + GRACE_MS, heard_s=state.wall_s
    )
    state = replace_member(state, away)
    services = tuple(_mark_possibly_running(s, member.nodeid) for s in state.services)
    return replace(state, fence=fencing.drop_attempts_run_by(state.fence, member.nodeid), services=services)


def _list_other_members(state: ClusterState, nodeid: NodeId) -> tuple[Member, ...]:
    return tuple(m for m in state.members if m.nodeid != nodeid)


def replace_member(state: ClusterState, member: Member) -> ClusterState:
    """Return the state with the record of an existing member replaced."""
    return replace(state, members=tuple([member if m.nodeid == member.nodeid else m for m in state.members]))


def _remove_member(state: ClusterState, nodeid: NodeId) -> ClusterState:
    distribution = state.distribution
    if distribution is not None:
        distribution = replace(distribution, waiting=tuple(n for n in distribution.waiting if n != nodeid))
    staged = None if state.staging is None else staging.remove_pending_node(state.staging, nodeid)
    return replace(
        state, members=_list_other_members(state, nodeid), staging=staged, distribution=distribution
    )


def merge_inventory(state: ClusterState, sender: NodeId, inventory: Inventory) -> tuple[ServiceRecord, ...]:
    """Return the records of all services after a node has reported what it runs."""
    running, broken = frozenset(inventory.running), frozenset(inventory.broken)
    pending = frozenset(inventory.pending)
    records, not_running = [], ReasonCode.NOT_RUNNING_AT_JOIN()
    for record in state.services:
        if not record.is_allowed_on(sender) and record.name not in broken:
            records.append(record)
            continue
        if record.name in pending:
            merged = add_possible_host(record, sender)
        elif record.name in running:
            merged = transitions.adopt_running_service(record, sender)
        elif record.name in broken:
            merged = _mark_service_stop_failed(record, sender, state.wall_s)
        else:
            merged = transitions.apply_not_running_report(record, sender, not_running, state.wall_s)
        if merged.owner == sender and not merged.running_definition and record.name in inventory.outdated:
            # The change was activated in a cluster state that has been lost.
            merged = replace(merged, change_interrupts=True)
        if merged.has_left_last_owner and merged.last_owner == sender and record.name not in pending:
            merged = replace(merged, has_left_last_owner=sender not in merged.may_run_on)
        records.append(transitions.update_state_dependent_fields(record, merged))
    return _merge_found_resources(state, records, sender, inventory)


def _merge_found_resources(
    state: ClusterState, records: list[ServiceRecord], sender: NodeId, inventory: Inventory
) -> tuple[ServiceRecord, ...]:
    """Add the unconfigured services that a joining node runs, and the handovers of the resources that it has found."""
    running, pending = frozenset(inventory.running), frozenset(inventory.pending)
    # A primary role has no resources of its own, so only its copy can wait for one.
    found = running.union(inventory.resources)
    records = [replace(r, added_in=0) if is_primary(r.name) else r for r in records]
    if not found:
        return tuple(records)
    records += (
        _build_orphan_service_record(state, name, sender, is_running=name in running and name not in pending)
        for name in found
        if state.service(name) is None and not is_guest(name)
    )
    records.sort(key=lambda record: record.name)
    records = restore_removal_versions(state, records, inventory.resources)
    return mark_joining_node_handovers(
        records, inventory.resources, resolve_instance_definitions(state.config), sender
    )


def has_failed_stops(inventory: Inventory) -> bool:
    """Return True if the node reports a service that it could not stop."""
    return not frozenset(inventory.pending).issuperset(inventory.broken)


def _build_orphan_service_record(
    state: ClusterState, name: ServiceName, nodeid: NodeId, *, is_running: bool
) -> ServiceRecord:
    """Return the record of an unconfigured service found on a node, which must stop it unless it is frozen."""
    record = ServiceRecord(
        name=name,
        generation=1,
        may_run_on=(nodeid,),
        pinned_to=nodeid if is_copy(name) else None,
        because=ReasonCode.REMOVED(),
    )
    if is_running and get_record(state.store, FREEZE, name).value:
        record = replace(transitions.adopt_running_service(record, nodeid), flags=int(Flag.FROZEN))
    return replace(record, removed=True)


def _mark_service_stop_failed(record: ServiceRecord, nodeid: NodeId, wall_s: int) -> ServiceRecord:
    if record.owner != nodeid:
        return add_possible_host(record, nodeid)
    return replace(
        add_possible_host(record, nodeid),
        state=ServiceState.FAILED,
        debug_node=None,
        owner=None,
        last_owner=nodeid,
        generation=record.generation + 1,
        transition_s=wall_s,
        because=ReasonCode.PART_NOT_STOPPED_AT_JOIN(),
    )
