"""Builds the status that clustat shows from one node's view of the cluster."""

from collections.abc import Callable

from msgspec.structs import replace

from standfast.alerting.problem_text import describe_remedy
from standfast.alerting.status_problems import complete_status
from standfast.cluster.attributes.values import list_attributes
from standfast.cluster.explanation.clone_status import add_clone_status
from standfast.cluster.explanation.cman_status import (
    Addresses,
    build_cman_node_row,
    build_quorum_status,
    compute_cluster_id,
)
from standfast.cluster.explanation.directory_status import list_directory_states
from standfast.cluster.explanation.fence_status import build_fence_report
from standfast.cluster.explanation.full_stop_status import describe_full_stop
from standfast.cluster.explanation.override_status import list_override_problems
from standfast.cluster.explanation.promotion_status import list_promotion_problems, list_unchecked_clones
from standfast.cluster.explanation.readiness_status import list_readiness_problems, list_service_readiness
from standfast.cluster.explanation.replica_status import list_replica_statuses, list_replica_warnings
from standfast.cluster.explanation.service_cause import (
    find_preferred_node,
    find_service_cause,
    is_planned,
    mark_unwatched_services,
)
from standfast.cluster.explanation.service_reason import (
    assess_service_state,
    find_awaited_event,
    has_suggested_command,
)
from standfast.cluster.explanation.status_warnings import (
    get_node_releases,
    list_device_problems,
    list_health_warnings,
    list_status_warnings,
    list_storage_reports,
)
from standfast.cluster.explanation.victim_text import build_fencing_progress, describe_victim
from standfast.cluster.fencing.offline_nodes import (
    find_pending_victim,
    is_exempt_from_fencing,
    list_pending_victims,
    list_unstopped_services,
)
from standfast.cluster.maintenance.local_mode import get_maintenance
from standfast.cluster.participant import Participant
from standfast.cluster.replication.feature_level import Requirement, find_required_feature_level
from standfast.cluster.replication.replica import get_coordinator, has_epoch_begun
from standfast.cluster.rollout.rollout_state import format_drained_note_suffix
from standfast.cluster.services.endpoints import list_endpoint_statuses
from standfast.cluster.services.probation_end import find_outage_start_s, is_warming_up, list_late_endpoints
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.cluster.store.durable_store import DRAIN, FREEZE, get_record
from standfast.cluster.store.stored_services import (
    find_freeze_or_drain_lifetime,
    find_state_lifetime,
    list_autostart_defaults,
)
from standfast.conf.model import Cluster
from standfast.conf.redact import redact_value
from standfast.decoding import collapse_to_line
from standfast.fencing.device_checks import filter_current_reports
from standfast.ids import NodeId
from standfast.services.clones.agent_election import is_election_pending, is_election_planned
from standfast.services.clones.copy_set import CopySet
from standfast.services.clones.rolling_change import explain_change_obstacle, is_change_pending
from standfast.services.defects import DefectBoundary
from standfast.services.scheduler.claims import NO_USAGE
from standfast.services.scheduler.placement import get_counts
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.handover import may_run_removed_resources
from standfast.services.state.record import ServiceRecord, ServiceState, get_migration_target
from standfast.services.state.recovery import list_counted_restarts
from standfast.wire.control.capacity import CapacityUsage
from standfast.wire.control.protocol import NOTE_CHARS_MAX, CloneStatus, NodeStatus, ServiceStatus, Status
from standfast.wire.control.readiness import ServiceReadiness
from standfast.wire.health import (
    Cause,
    CauseKind,
    Check,
    FencingPhase,
    FencingProgress,
    Problem,
    ServiceCondition,
    WarningFields,
)
from standfast.wire.resource_state import WHOLE_SERVICE, ResourceState


def build_cluster_status(
    node: Participant,
    time_s: int,
    *,
    addresses: Addresses,
    clients: int,
    add_local_facts: Callable[[Status], Status] = lambda status: status,
) -> Status:
    """Return this node's answer to GetStatus; `time_s` is Unix time, `clients` are connections to the control socket.

    `add_local_facts` adds what only the daemon knows, before the problems are derived.
    """
    session = node.session
    state = session.state
    config = session.config if state is None else state.config
    me = session.me
    synced = has_epoch_begun(session)
    quorate = session.quorate is True or node.gap_until_ms is not None
    unavailable = ""
    if not quorate:
        unavailable = "Operation requires quorum"
    elif not synced:
        unavailable = "Temporary failure; try again"
    fencing: tuple[str, ...] = ()
    if state is not None:
        victims = list_pending_victims(state)
        fencing = tuple(describe_victim(v, state, time_s, is_decided=not unavailable) for v in victims)
    services = None
    capacity: tuple[CapacityUsage, ...] = ()
    clones: tuple[CloneStatus, ...] = ()
    readiness: tuple[ServiceReadiness, ...] = ()
    not_ready: list[Problem] = []
    unpromotable: list[Problem] = []
    if state is not None and not unavailable:
        with DefectBoundary("explaining the services"):
            now_ms = state.now_ms + max(0, time_s - state.wall_s) * 1000
            context = build_scheduler_context(state, now_ms)
            fail_counts = {count.service: count.times for count in state.fail_counts}
            defaults = list_autostart_defaults(state)
            services = tuple(
                _build_service_status(
                    record,
                    state,
                    context,
                    node.transition_times.get(record.name),
                    default=defaults.get(record.name),
                    time_s=time_s,
                    fail_count=fail_counts.get(record.name, 0),
                )
                for record in state.services
            )
            readiness = list_service_readiness(state, context.placement)
            not_ready += list_readiness_problems(state, readiness, context.placement, time_s)
            capacity = _list_capacity_usage(config, context)
            members = {member.nodeid for member in state.members}
            services, clones = add_clone_status(services, context.placement, state.requests, members)
            services = mark_unwatched_services(services, session)
            unpromotable += list_promotion_problems(state, clones, context.placement, time_s)
        if services is None:
            services = tuple(_build_unexplained_status(record, state) for record in state.services)
    required = Requirement(0) if state is None else find_required_feature_level(state)
    health = list_health_warnings(node)
    devices = [] if state is None else _list_fence_alarms(state, time_s)
    warnings = list_status_warnings(session, time_s)
    replicas = list_replica_statuses(state) if state is not None and state.replicas else ()
    replica_warnings = list_replica_warnings(replicas) if get_maintenance(session) is None else ()
    worries = (
        *(
            (warning.node, warning.line)
            for warning in health
            if not (readiness and warning.check == Check.PROGRAMS)
        ),
        *((problem.subjects[0], f"{problem.text}; {describe_remedy(problem)}") for problem in not_ready),
        *((problem.subjects[0], problem.text) for problem in unpromotable),
        *((warning.subject, warning.problem.text) for warning in warnings),
        *replica_warnings,
    )
    status = Status(
        cluster=config.name,
        cluster_id=compute_cluster_id(config),
        config_version=config.config_version,
        view_id=0 if session.view is None else session.view.view_id,
        quorate=quorate,
        synced=synced,
        local=me.nodeid,
        nodes=_build_node_statuses(node, config, addresses, time_s),
        services=services,
        capacity=capacity,
        descriptions=_index_descriptions(config),
        readiness=readiness,
        clones=clones,
        replicas=replicas if clones else (),
        unavailable=unavailable,
        fencing=fencing,
        alarms=tuple(device.text for device in devices),
        worries=tuple(line for _, line in worries),
        worry_subjects=tuple(subject for subject, _ in worries),
        health=health,
        attributes=() if state is None else list_attributes(state),
        storage=list_storage_reports(node),
        time_s=time_s,
        election=build_quorum_status(node, config, clients),
        maintenance=get_maintenance(session),
        full_stop=describe_full_stop(session),
        locked=state is not None and state.locked,
        protocol=0 if state is None else state.protocol,
        protocol_min=required.level,
        protocol_reason=required.reason,
        unknown_services=tuple(service.name for service in config.rm.services) if services is None else (),
    )
    return complete_status(
        add_local_facts(status),
        (
            *devices,
            *(warning.problem for warning in warnings),
            *not_ready,
            *unpromotable,
            *list_unchecked_clones(config),
            *list_override_problems(node),
        ),
        build_fence_report(node, (), time_s),
        _index_freeze_times(state),
    )


def _index_descriptions(config: Cluster) -> dict[str, str]:
    return {
        service.name: collapse_to_line(redact_value(text), NOTE_CHARS_MAX)
        for service in config.rm.services
        if (text := service.element.get("description"))
    }


def _build_unexplained_status(record: ServiceRecord, state: ClusterState) -> ServiceStatus:
    """Return the part of a service's status that does not depend on the scheduler."""
    return ServiceStatus(
        name=record.name,
        state=record.state.value,
        owner=None if record.owner is None else state.name_of(record.owner),
        last_owner=None if record.last_owner is None else state.name_of(record.last_owner),
        restarts=record.restarts,
        transition_s=record.transition_s,
        frozen=record.frozen,
        partial=record.is_partial,
        under_way=record.intent is not None,
    )


def _list_resource_states(record: ServiceRecord, state: ClusterState) -> tuple[ResourceState, ...]:
    """Return what the owner's agents report. While no monitor runs, their last reports prove nothing."""
    copies = tuple(list_directory_states(state, record.name))
    owner = None if record.owner is None else state.member(record.owner)
    if owner is None or record.frozen or state.maintenance is not None:
        return copies
    reports = (
        replace(report, disks=None)
        for report in owner.resources
        if report.service == record.name and report.resource != WHOLE_SERVICE
    )
    return (*(report for report in reports if report.summary or report.parts or report.problem), *copies)


def _find_interruption(record: ServiceRecord, state: ClusterState) -> Cause | None:
    """Return why a service that is recorded as started does not run, if its owner has reported that."""
    owner = None if record.owner is None else state.member(record.owner)
    if owner is None or record.state is not ServiceState.STARTED:
        return None
    for report in owner.resources:
        if report.resource == WHOLE_SERVICE and report.service == record.name:
            node = state.name_of(owner.nodeid)
            if report.summary == ServiceCondition.STOPPING:
                return Cause(kind=CauseKind.UNORDERED_STOP.value, text=report.problem, node=node)
            if record.frozen and state.maintenance is None:
                return Cause(kind=CauseKind.FROZEN.value, text=report.problem, node=node)
    return None


def _index_freeze_times(state: ClusterState | None) -> dict[str, int]:
    """Return the Unix time at which each frozen instance was frozen, or 0 if that is unknown."""
    if state is None:
        return {}
    frozen = (record.name for record in state.services if record.frozen)
    return {name: get_record(state.store, FREEZE, name).version.stamp // 1000 for name in frozen}


def _list_capacity_usage(config: Cluster, context: SchedulerContext) -> tuple[CapacityUsage, ...]:
    held = get_counts(context.placement).held
    return tuple(
        CapacityUsage(node.name, name, held.get(node.nodeid, NO_USAGE).amounts.get(name, 0), total)
        for node in config.nodes
        for name, total in node.capacity
    )


def _list_removed_nodes(node: Participant, configured: set[NodeId]) -> list[tuple[NodeId, str]]:
    """Return the IDs and names of the nodes that are no longer configured but still belong in the status."""
    state, forgotten = node.session.state, node.inherited or frozenset()
    if state is None:
        return []
    return [
        (n, name)
        for n, name in state.estranged
        if n not in configured and (n not in forgotten or _is_online(node, n) or state.fence.victim(n))
    ]


def _build_node_statuses(
    node: Participant, config: Cluster, addresses: Addresses, time_s: int
) -> tuple[NodeStatus, ...]:
    session = node.session
    state = session.state
    configured = {n.nodeid for n in config.nodes}
    named = [(n.nodeid, n.name) for n in config.nodes] + _list_removed_nodes(node, configured)
    releases, decider = (
        get_node_releases(session),
        get_coordinator(session) if has_epoch_begun(session) else None,
    )
    is_decided = session.quorate is True and has_epoch_begun(session)
    rollout = None if state is None else state.rollout
    lines: list[NodeStatus] = []
    for nodeid, name in sorted(named, key=lambda pair: (pair[0] not in configured, pair[0])):
        member = None if state is None else state.member(nodeid)
        victim = (
            None
            if state is None or list_unstopped_services(state, nodeid)
            else find_pending_victim(state, nodeid)
        )
        drained = state is not None and any(d.nodeid == nodeid for d in state.drained)
        is_active = member is not None and member.status is MemberStatus.ONLINE
        note, note_summary = _describe_node(node, nodeid, time_s, drained=drained)
        lines.append(
            NodeStatus(
                name=name,
                nodeid=nodeid,
                online=_is_online(node, nodeid),
                local=nodeid == session.me.nodeid,
                estranged=nodeid not in configured,
                manager=is_active and _is_online(node, nodeid) and session.quorate is True,
                victim=victim is not None,
                drained=drained,
                standby_reason="".join(d.reason for d in state.drained if d.nodeid == nodeid)
                if state
                else "",
                has_alert_service=member is not None and member.has_alert_service,
                manager_stopped=member is not None and member.manager_stopped,
                drain_lifetime=find_freeze_or_drain_lifetime(state, DRAIN, str(nodeid))
                if state and drained
                else "",
                decides=nodeid == decider,
                release=releases.get(nodeid, ""),
                note=note,
                note_summary=note_summary,
                membership=build_cman_node_row(node, nodeid, addresses),
                silent_s=0 if victim is None else victim.heard_s or victim.since_s,
                fencing=build_fencing_progress(victim, state, is_decided=is_decided)
                if state and victim
                else _find_loss_without_quorum(node, nodeid),
                is_lost_unfenced=bool(state and state.fence.victim(nodeid))
                and victim is None
                and not _is_online(node, nodeid),
                was_fenced=state is not None
                and not _is_online(node, nodeid)
                and describe_fenced_node(state, nodeid) is not None,
                in_rollout=rollout is not None and rollout.is_running and rollout.node == name,
            )
        )
    return tuple(lines)


def _find_loss_without_quorum(node: Participant, nodeid: NodeId) -> FencingProgress | None:
    """Describe a member that has become unreachable, but is not yet a victim because there is no quorum."""
    state = node.session.state
    if state is None or node.session.quorate is not False or state.maintenance is not None:
        return None
    if state.member(nodeid) is None or _is_online(node, nodeid):
        return None
    return FencingProgress(
        phase=FencingPhase.PENDING.value,
        cause="it is unreachable",
        is_exempt=is_exempt_from_fencing(state, nodeid),
    )


def _describe_node(node: Participant, nodeid: NodeId, time_s: int, *, drained: bool) -> tuple[str, str]:
    """Return the `note` and `note_summary` of a node."""
    state = node.session.state
    victim = None if state is None else find_pending_victim(state, nodeid)
    if state is not None and victim is not None:
        is_decided = node.session.quorate is True and has_epoch_begun(node.session)
        return describe_victim(victim, state, time_s, is_decided=is_decided), ""
    if drained and state is not None:
        summary = "it is drained and accepts no services"
        return summary + format_drained_note_suffix(state.rollout, state.name_of(nodeid)), summary
    if state is not None and (offline := state.fence.victim(nodeid)):
        return f"it is offline: {offline.reason}", str(offline.reason)
    fenced = None if state is None or _is_online(node, nodeid) else describe_fenced_node(state, nodeid)
    return ("", "") if fenced is None else (fenced.text, fenced.problem)


def describe_fenced_node(state: ClusterState, nodeid: NodeId) -> WarningFields | None:
    """Return a note for an absent node that was fenced and has not been seen since, or None for any other node."""
    last = next((done for done in reversed(state.fence.history) if done.nodeid == nodeid), None)
    boot_id = next((boot.boot_id for boot in state.boots if boot.nodeid == nodeid), None)
    if state.fence.victim(nodeid):
        return None
    if last is None or last.how not in {"agent", "external", "override"} or last.boot_id != boot_id:
        return None
    what = "an operator confirmed that it is powered off" if last.how == "override" else "it was fenced"
    return WarningFields(
        f"{what}, and it has not rejoined yet", f"see: standfast why --node {state.name_of(nodeid)}"
    )


def _is_online(node: Participant, nodeid: NodeId) -> bool:
    """Return True if the node's host is in the view. A node that left cleanly is offline even if its host is up."""
    state, view = node.session.state, node.session.view
    if view is None or nodeid not in view.hosts:
        return False
    if nodeid in view.members or state is None:
        return True
    return state.member(nodeid) is not None or find_pending_victim(state, nodeid) is not None


def _list_fence_alarms(state: ClusterState, time_s: int) -> list[Problem]:
    members = {member.nodeid for member in state.members}
    reports = filter_current_reports(
        state.config.nodes, members, state.fence.reports, state.fence.device_changes
    )
    return list_device_problems(state, reports, time_s)


def _build_service_status(
    record: ServiceRecord,
    state: ClusterState,
    context: SchedulerContext,
    transition_s: int | None,
    *,
    default: str | None,
    time_s: int,
    fail_count: int,
) -> ServiceStatus:
    """Return the status of one service. A migrating service is shown on its destination.

    `transition_s` is when this node saw its last transition, or None if that was before this daemon started.
    """
    owner = get_migration_target(record) or record.owner
    service = context.placement.services.get(record.name)
    explanation = assess_service_state(record, state, context)
    interruption = _find_interruption(record, state)
    is_changing_copy = record.pinned_to is not None and not record.removed and is_change_pending(record)
    return ServiceStatus(
        name=record.name,
        state=record.state.value,
        owner=None if owner is None else state.name_of(owner),
        last_owner=None if record.last_owner is None else state.name_of(record.last_owner),
        restarts=record.restarts,
        fail_count=fail_count,
        down_since_s=find_outage_start_s(state, record),
        is_warming_up=is_warming_up(state, record, time_s),
        late_endpoints=list_late_endpoints(state, record, time_s),
        restarts_counted=len(list_counted_restarts(record, service, context.now_ms)) if service else 0,
        requires="quorum" if service and not service.requires_fencing else "fencing",
        max_restarts=service.max_restarts if service else 0,
        transition_s=record.transition_s if transition_s is None else transition_s,
        frozen=record.frozen,
        partial=record.is_partial,
        because=interruption.text if interruption else explanation.text,
        endpoints=list_endpoint_statuses(state, record),
        resources=_list_resource_states(record, state),
        has_blocker=explanation.has_blocker,
        has_remedy=has_suggested_command(record, context),
        under_way=record.intent is not None or is_election_pending(record, context, time_s),
        waits_for=find_awaited_event(record, context),
        state_lifetime=find_state_lifetime(state, record, default),
        freeze_lifetime=find_freeze_or_drain_lifetime(state, FREEZE, record.name) if record.frozen else "",
        debug_node="" if record.debug_node is None else state.name_of(record.debug_node),
        unconfirmed_on=tuple(state.name_of(nodeid) for nodeid in record.may_run_on if nodeid != owner),
        has_old_resources=may_run_removed_resources(record),
        planned=is_planned(record, state, context) or is_election_planned(record, context, time_s),
        cause=interruption or find_service_cause(record, state, context, explanation.text),
        preferred_node=find_preferred_node(record, context),
        change_obstacle=explain_change_obstacle(record, CopySet(record.name, context))
        if is_changing_copy
        else "",
    )
