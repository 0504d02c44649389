"""Forecasts the effect of each single failure by a dry run of the cluster without the failed component.

The real policy functions determine where a service goes and why it stays down (see `DryRunCluster`).
"""

from collections.abc import Collection, Iterable, Iterator

from msgspec.structs import replace

from standfast.cluster.explanation.directory_status import list_possible_losses
from standfast.cluster.explanation.service_reason import explain_service_state
from standfast.cluster.fencing.fence_deferral import would_defer_fencing
from standfast.cluster.fencing.fence_race import compute_head_start_ms
from standfast.cluster.fencing.fence_race_history import has_fence_priority
from standfast.cluster.fencing.fence_waivers import (
    has_quorum_services,
    is_node_fencing_required,
    list_releasable_services,
    requires_fencing,
)
from standfast.cluster.fencing.method_drills import find_undrilled_power_method
from standfast.cluster.fencing.power_probe import plan_member_probe
from standfast.cluster.forecast import storage_forecast
from standfast.cluster.forecast.dry_run import DryRunCluster
from standfast.cluster.forecast.fence_forecast import FencingForecast, forecast_fallback, forecast_fencing
from standfast.cluster.forecast.redundancy import find_nodes_with_warning, has_device_votes, would_keep_quorum
from standfast.cluster.services.readiness import describe_obstacle
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.conf.fencing.fence_effects import DeviceKind, find_shared_failure
from standfast.conf.fencing.fence_option_names import normalize_option_name
from standfast.conf.fencing.race import has_delay
from standfast.conf.instances import get_configured_name, is_primary
from standfast.conf.messaging import QuorumDisk
from standfast.conf.policy_model import Role
from standfast.fencing.device_trust import is_power_device
from standfast.fencing.power_probe import compute_suspicion_ms
from standfast.ids import NodeId, ServiceName
from standfast.membership.disk_election import rank_partition
from standfast.membership.quorum_after_failure import would_be_quorate
from standfast.services.dependencies import iter_dependencies
from standfast.services.instance_index import index_instances
from standfast.services.scheduler.holds import Hold, StartConditions
from standfast.services.scheduler.placement import get_counts
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.wire.control.forecast import FailureForecast, FailureKind, Forecasts, ServiceForecast
from standfast.wire.health import Check
from standfast.wire.quorum_disk import StatusBlock

NO_FENCE_DISKS = "the remaining nodes have too few fence disks, and reset themselves"
NO_QUORUM = "the other nodes have no quorum without it, and stop their services"


def forecast_failures(state: ClusterState, *, missed_ms: int) -> Forecasts:
    """Forecast each single failure, worst first. `missed_ms` is the time needed to detect a dead node."""
    first = _simulate_pending_operations(state)
    members = _list_online_members(first.state)
    failures = [_forecast_node_loss(first, nodeid, missed_ms) for nodeid in members]
    devices = {step.device for n in state.config.nodes for method in n.methods for step in method.steps}
    failures.extend(storage_forecast.forecast_data_disk_failures(first.state, members))
    for device in sorted(devices):
        disks = storage_forecast.list_fence_disks(state, device)
        failures.append(_forecast_fence_device_failure(first.state, device, members, disks))
        failures.extend(
            replace(
                _forecast_fence_device_failure(first.state, "", members, [disk]),
                kind=FailureKind.FENCE_DISK,
                subject=disk,
            )
            for disk in disks
            if len(disks) > 1
        )
    failures.extend(_forecast_link_failure(first, members, missed_ms))
    if state.config.messaging.voting_device is not None:
        failures.append(_forecast_qdevice_failure(first.state, members))
    return Forecasts(
        failures=tuple(sorted(failures, key=_rank_severity)), unrest=_list_services_in_transition(first)
    )


def forecast_node_failure(state: ClusterState, nodeid: NodeId, *, missed_ms: int) -> Forecasts:
    """Forecast the failure of one online member."""
    first = _simulate_pending_operations(state)
    return Forecasts(
        failures=(_forecast_node_loss(first, nodeid, missed_ms),), unrest=_list_services_in_transition(first)
    )


def _simulate_pending_operations(state: ClusterState) -> DryRunCluster:
    """Return a dry run in which the cluster has completed the operations already in progress."""
    members = _list_online_members(state)
    first = DryRunCluster(state, fence_ms=lambda victim: forecast_fencing(state, victim, members).ms)
    first.run()
    lock_users = {m.nodeid for m in state.members if m.uses_locks}  # simulated nodes release their locks
    restored = tuple(replace(m, uses_locks=m.nodeid in lock_users) for m in first.state.members)
    first.state = replace(first.state, members=restored)
    return first


def _list_services_in_transition(first: DryRunCluster) -> tuple[ServiceName, ...]:
    return tuple(dict.fromkeys(action.service for action in first.actions))


def list_quorum_critical_nodes(state: ClusterState, *, has_device: bool) -> tuple[str, ...]:
    """Return the members whose loss would cost the others quorum. `has_device` counts the quorum device, if any."""
    members = frozenset(_list_online_members(state))
    return tuple(
        state.name_of(nodeid)
        for nodeid in sorted(members)
        if not would_keep_quorum(state, members - {nodeid}, has_device=has_device)
    )


def _list_online_members(state: ClusterState) -> tuple[NodeId, ...]:
    return tuple(
        m.nodeid
        for m in state.members
        if m.status is MemberStatus.ONLINE and state.fence.victim(m.nodeid) is None
    )


def _forecast_node_loss(
    first: DryRunCluster, lost: NodeId, missed_ms: int, *, is_link_failure: bool = False
) -> FailureForecast:
    """Forecast what happens when a node dies or becomes unreachable."""
    state = first.state
    name = state.name_of(lost)
    others = frozenset(_list_online_members(state)) - {lost}
    failing = sorted(others & find_nodes_with_warning(state, Check.DISK_FAILURE))
    notes = [
        f"{state.name_of(nodeid)} is assumed to fail too, because its system disk has failed"
        for nodeid in failing
    ]
    resetting = storage_forecast.find_resetting_nodes(state, others.difference(failing))
    failing += sorted(resetting)
    left = tuple(sorted(others.difference(failing)))
    notes += [
        f"{state.name_of(n)} has too few fence disks, and resets itself" for n in sorted(resetting) if left
    ]
    paused = storage_forecast.list_paused_storage(state, lost, left)
    if not left or not would_keep_quorum(state, left):
        if others and not has_device_votes(state, others):
            notes.append(
                f"the quorum {'disk' if state.config.messaging.disk else 'device'}'s vote is missing"
            )
        because = "; ".join((NO_FENCE_DISKS if resetting and not left else NO_QUORUM, *notes))
        return FailureForecast(
            kind=FailureKind.NODE,
            subject=name,
            fates=tuple(_forecast_total_outage(state, because)),
            text=because,
            paused=paused,
        )
    if (disk := state.config.messaging.disk) is not None and has_device_votes(state, frozenset({lost})):
        missed_ms = max(missed_ms, disk.timeout_ms)  # its lease must expire
    fence_forecast = forecast_fencing(state, lost, left)
    dry_run = DryRunCluster(
        state,
        first.works,
        fence_ms=lambda victim: (
            (fence_forecast if victim == lost else forecast_fencing(state, victim, left)).ms
        ),
    )
    dry_run.now_ms = first.now_ms
    for nodeid in (lost, *failing):
        dry_run.fail_nodes(nodeid)
    dry_run.run()
    outcomes = tuple(
        _fail_unready_starts(state, _list_service_outcomes(first, dry_run, lost, fence_forecast, missed_ms))
    )
    probe = _describe_power_probe(state, lost, left, missed_ms) if outcomes and not is_link_failure else ""
    notes += list_possible_losses(state, name)
    head_start_ms = _forecast_head_start_ms(state, lost, left[0]) if state.config.two_node else 0
    if head_start_ms and outcomes and fence_forecast.ms is not None and is_node_fencing_required(state, lost):
        notes.append(
            f"its fencing takes {head_start_ms / 1000:.0f} s longer unless a device reports it as off"
        )
    risk = _describe_fencing_risk(state, lost, fence_forecast)
    if outcomes and not risk and not is_link_failure:
        risk = _describe_fallback(state, lost, left, missed_ms)
    doubt = _describe_missing_drill(state, lost) if outcomes and fence_forecast.ms is not None else ""
    text = "; ".join(filter(None, (*notes, probe, risk, doubt)))
    delay_s, pause_ms = state.config.fence_daemon.post_fail_delay_s, None
    if paused and delay_s is not None and fence_forecast.ms is not None:
        pause_ms = missed_ms + 1000 * delay_s + fence_forecast.ms
    return FailureForecast(
        kind=FailureKind.NODE, subject=name, fates=outcomes, text=text, paused=paused, pause_ms=pause_ms
    )


def _describe_power_probe(state: ClusterState, lost: NodeId, left: Collection[NodeId], missed_ms: int) -> str:
    """Say how much sooner the services return if the power probe finds the node off; "" if it would gain nothing."""
    plan = plan_member_probe(state, lost, left)
    gain_ms = missed_ms - compute_suspicion_ms(state.config) - plan.response_ms if plan.steps else 0
    if gain_ms <= 0 or state.config.messaging.disk is not None:
        return ""
    return f"if {state.name_of(lost)} is powered off, the power probe saves about {gain_ms / 1000:.1f} s"


def _describe_fencing_risk(state: ClusterState, lost: NodeId, fence_forecast: FencingForecast) -> str:
    name = state.name_of(lost)
    if not is_node_fencing_required(state, lost):
        return ""
    if fence_forecast.ms is None:
        return f"{name} could not be fenced: {fence_forecast.because}"
    node = state.node(lost)
    if node is None or (kind := find_shared_failure(node)) is None:
        return ""
    return (
        f"if {_describe_shared_failure(name, kind)}, so does its fence device: its services then wait until an operator "
        f"confirms that it is off, with: standfast fence confirm {name}; add a second fence method"
    )


def _describe_missing_drill(state: ClusterState, lost: NodeId) -> str:
    node = state.node(lost)
    if node is None or not is_node_fencing_required(state, lost):
        return ""
    if (method := find_undrilled_power_method(state, node)) is None:
        return ""
    return (
        f'method "{method.name}" may not stop {node.name}; prove it with: standfast fence drill {node.name}'
    )


def _describe_fallback(state: ClusterState, lost: NodeId, left: Collection[NodeId], missed_ms: int) -> str:
    """Say how long the fencing takes if the node's first fence device fails together with it, or return ""."""
    fallback = forecast_fallback(state, lost, left) if is_node_fencing_required(state, lost) else None
    delay_s = state.config.fence_daemon.post_fail_delay_s
    if fallback is None or delay_s is None:
        return ""
    kind, method, forecast = fallback
    if forecast.ms is None:
        return ""
    seconds = round((missed_ms + forecast.ms) / 1000) + delay_s
    when = (
        f"after about {seconds} s"
        if forecast.is_known
        else f"after {seconds} s plus the first method's timeout"
    )
    if state.config.two_node and any(map(is_power_device, method.steps)):
        when += ", and a wait for its turn in the fence race"
    return (
        f'if {_describe_shared_failure(state.name_of(lost), kind)}, method "{method.name}" fences it {when}'
    )


def _describe_shared_failure(name: str, kind: DeviceKind) -> str:
    return f"{name} loses all power" if kind is DeviceKind.BMC else f"the host of {name} fails"


def _list_service_outcomes(
    first: DryRunCluster,
    dry_run: DryRunCluster,
    lost: NodeId,
    fence_forecast: FencingForecast,
    missed_ms: int,
) -> Iterator[ServiceForecast]:
    """Yield the outcome for each running service that a node's loss affects, in start order if there is one."""
    context = build_scheduler_context(dry_run.state, dry_run.now_ms)
    touched = {action.service for action in dry_run.actions}
    records = list(first.state.services)
    released = set(list_releasable_services(first.state, lost))
    if any(service.depend or service.rules for service in context.placement.services.values()):
        order = {action.service: number for number, action in enumerate(dry_run.actions)}
        records.sort(key=lambda record: order.get(record.name, -1))
    for before in records:
        after = dry_run.state.service(before.name)
        if before.owner is None or after is None or not (before.owner == lost or before.name in touched):
            continue
        source = first.state.name_of(before.owner)
        if after.state is ServiceState.STARTED and after.owner in dry_run.works:
            because = "" if before.owner == lost else _explain_interruption(after, context, touched)
            yield ServiceForecast(
                service=before.name,
                source=source,
                target=dry_run.state.name_of(after.owner),
                after_ms=dry_run.started_ms.get(before.name, first.now_ms) - first.now_ms + missed_ms,
                is_bound=not before.start_ms or not (fence_forecast.is_known or before.name in released),
                because="it does not wait for fencing" if before.name in released else because,
            )
        elif survivors := _describe_survivors(before, first, dry_run, context):
            yield ServiceForecast(
                service=before.name, source=source, target=None, because=survivors, is_redundant=True
            )
        else:
            because = _explain_outage(
                dry_run.state,
                after,
                context,
                fence_forecast if before.owner == lost and before.name not in released else None,
            )
            yield ServiceForecast(service=before.name, source=source, target=None, because=because)


def _fail_unready_starts(
    state: ClusterState, outcomes: Iterable[ServiceForecast]
) -> Iterator[ServiceForecast]:
    """Correct outcomes, given in start order: a service stays down if its best node is not ready, as do its dependents."""
    down: set[ServiceName] = set()
    for outcome in outcomes:
        service, because = index_instances(state.config).get(outcome.service), ""
        if cause := describe_obstacle(state, outcome.service, outcome.target):
            because = f"it cannot start on {outcome.target}: {cause}"
        elif down and service is not None and outcome.target is not None:
            missing = (
                dependency
                for dependency in iter_dependencies(service)
                if dependency.is_required and dependency.service in down
            )
            because = next((f"it depends on {dependency}" for dependency in missing), "")
        if because:
            down.add(outcome.service)
            yield ServiceForecast(
                service=outcome.service, source=outcome.source, target=None, because=because
            )
        else:
            yield outcome


def _describe_survivors(
    lost: ServiceRecord, first: DryRunCluster, dry_run: DryRunCluster, context: SchedulerContext
) -> str:
    """Return where the other copies or primaries of the same clone run after a failure, or "" if none does."""
    targets, clone = get_counts(context.placement).targets, get_configured_name(lost.name)
    role = Role.PRIMARY if is_primary(lost.name) else Role.ANY
    before, after = (targets.find_started_nodes(run.state.service, clone, role) for run in (first, dry_run))
    nodes = [
        dry_run.state.name_of(n) + ("" if n in before else " (new)")
        for n in sorted(after)
        if n in dry_run.works
    ]
    instances = "copies" if role is Role.ANY else "primaries"
    return f"other {instances} run on {', '.join(nodes)}" if nodes else ""


def _explain_interruption(
    record: ServiceRecord, context: SchedulerContext, touched: Collection[ServiceName]
) -> str:
    service, targets = context.placement.services.get(record.name), get_counts(context.placement).targets
    for dependency in iter_dependencies(service) if service else ():
        if dependency.is_hard and any(
            name in touched for name in targets.list_watched(dependency.service, dependency.role)
        ):
            return f"it depends on {dependency}"
    return str(record.because)


def _explain_outage(
    state: ClusterState,
    record: ServiceRecord,
    context: SchedulerContext,
    fence_forecast: FencingForecast | None,
) -> str:
    """Return why a service would stay down: the reason that its node is not fenced, or the `standfast status` text."""
    if fence_forecast is not None and fence_forecast.ms is None:
        return f"its node could not be fenced: {fence_forecast.because}"
    conditions = StartConditions(record, context.placement.services.get(record.name), context)
    if fence_forecast is not None and conditions.is_held_by(Hold.FENCING):
        return "its node is not fenced automatically (post_fail_delay)"
    if conditions.is_held_by(Hold.FROZEN):
        return "it is frozen, so it does not fail over"
    return explain_service_state(record, state, context)


def _forecast_total_outage(state: ClusterState, because: str) -> Iterator[ServiceForecast]:
    for record in state.services:
        if record.owner is not None and record.state is ServiceState.STARTED:
            source = state.name_of(record.owner)
            yield ServiceForecast(service=record.name, source=source, target=None, because=because)


def _forecast_fence_device_failure(
    state: ClusterState, device: str, members: Collection[NodeId], disks: Collection[str]
) -> FailureForecast:
    """Forecast the failure of a fence device or of fence disks. Usually nothing stops, but fencing may become impossible."""
    state = storage_forecast.simulate_fence_disk_loss(state, disks)
    forecast = FailureForecast(kind=FailureKind.FENCE_DEVICE, subject=device)
    if resetting := storage_forecast.find_resetting_nodes(state, members):
        if resetting.issuperset(members):
            return replace(
                forecast, fates=tuple(_forecast_total_outage(state, NO_FENCE_DISKS)), text=NO_FENCE_DISKS
            )
        names = " and ".join(map(state.name_of, sorted(resetting)))
        return replace(forecast, text=f"{names} would have too few fence disks, and be reset")
    exposed: list[NodeId] = []
    effect = "its services wait until the device works"
    for nodeid in members:
        others = tuple(other for other in members if other != nodeid)
        if others and storage_forecast.find_resetting_nodes(state, others).issuperset(others):
            exposed.append(nodeid)
            effect = NO_FENCE_DISKS
        elif (
            others
            and is_node_fencing_required(state, nodeid)
            and forecast_fencing(state, nodeid, others, without=device).ms is None
        ):
            exposed.append(nodeid)
    names = " or ".join(state.name_of(nodeid) for nodeid in exposed)
    return replace(
        forecast,
        text=f"nothing stops, but if {names} then fails, {effect}" if names else "",
        exposed=tuple(
            r.name
            for r in state.services
            if r.owner in exposed and (effect == NO_FENCE_DISKS or requires_fencing(state.config, r.name))
        ),
    )


def _forecast_link_failure(
    first: DryRunCluster, members: tuple[NodeId, ...], missed_ms: int
) -> Iterator[FailureForecast]:
    """Forecast the fence race or disk election that follows when a two-node cluster loses its only working link.

    In larger clusters, an isolated node is fenced as if it had died, so no separate forecast is needed.
    """
    state = first.state
    links_down = max((sum(r.check == Check.LINK for r in m.remarks) for m in state.members), default=0)
    has_spare = all(len(node.altnames) > links_down for node in state.config.nodes)
    disk = state.config.messaging.disk
    if len(members) != 2 or not (state.config.two_node or disk) or has_spare:
        return
    if disk is not None:
        yield _forecast_disk_election(first, disk, members, missed_ms)
        return
    node_id, other = members
    spared = {
        node_id: _compute_fence_delay_s(state, node_id, other),
        other: _compute_fence_delay_s(state, other, node_id),
    }
    subject = f"{state.name_of(node_id)},{state.name_of(other)}"
    if has_quorum_services(state.config) and not any(node.methods for node in state.config.nodes):
        text = (
            "both nodes keep running; an address stays on its node while that answers on the client network, "
            "and other services with requires=quorum run twice"
        )
        yield FailureForecast(kind=FailureKind.LINK, subject=subject, text=text)
        return
    deferring = [nodeid for nodeid in members if would_defer_fencing(state, nodeid)]
    if len(deferring) == len(members):
        text = "neither would fence the other, because neither can start services"
        yield FailureForecast(kind=FailureKind.LINK, subject=subject, text=text)
        return
    if None in spared.values() or (spared[node_id] == spared[other] and not deferring):
        text = "the outcome of the fence race is unpredictable; give one fence device a longer delay"
        yield FailureForecast(kind=FailureKind.LINK, subject=subject, text=text)
        return
    loser = min(deferring or members, key=lambda nodeid: spared[nodeid] or 0)
    outcome = _forecast_node_loss(first, loser, missed_ms, is_link_failure=True)
    text = f"{'only one' if deferring else 'each'} would fence the other, and {state.name_of(loser)} loses"
    yield replace(
        outcome, kind=FailureKind.LINK, subject=subject, text=". ".join(filter(None, (text, outcome.text)))
    )


def _forecast_disk_election(
    first: DryRunCluster, disk: QuorumDisk, members: tuple[NodeId, ...], missed_ms: int
) -> FailureForecast:
    """Forecast which of two separated members keeps the quorum disk's votes."""
    state = first.state
    claims = {
        int(member.nodeid): StatusBlock(
            is_master=any(item.is_master for item in member.storage),
            weight=1 + sum(record.owner == member.nodeid for record in state.services),
        )
        for member in state.members
        if has_device_votes(state, frozenset({member.nodeid}))
    }
    loser, winner = sorted(members, key=lambda nodeid: rank_partition(disk, frozenset({nodeid}), claims))
    outcome = _forecast_node_loss(first, loser, missed_ms, is_link_failure=True)
    texts = (f"{state.name_of(winner)} keeps the quorum disk's votes" if claims else "", outcome.text)
    subject = ",".join(map(state.name_of, members))
    return replace(outcome, kind=FailureKind.LINK, subject=subject, text=". ".join(filter(None, texts)))


def _forecast_head_start_ms(state: ClusterState, lost: NodeId, by: NodeId) -> int:
    """Return how long one of two nodes waits before it fences a lost peer that has power."""
    if has_delay(state.config.nodes) or not has_fence_priority(state, lost, by):
        return 0
    return compute_head_start_ms(state)


def _compute_fence_delay_s(state: ClusterState, lost: NodeId, by: NodeId) -> float | None:
    """Return the time from detecting a node's loss to fencing it: post_fail_delay plus its first method's delays.

    If no device has a delay and both nodes could serve, the node without fencing priority also waits for the other.
    """
    delay_s, node = state.config.fence_daemon.post_fail_delay_s, state.node(lost)
    if delay_s is None or node is None:
        return None
    given = [
        value
        for method in node.methods[:1]
        for step in method.steps
        for name, value in step.arguments
        if normalize_option_name(name) == "delay"
    ]
    try:
        return (
            delay_s + sum(float(value) for value in given) + _forecast_head_start_ms(state, lost, by) / 1000
        )
    except ValueError:
        return None


def _forecast_qdevice_failure(state: ClusterState, members: tuple[NodeId, ...]) -> FailureForecast:
    device = state.config.messaging.voting_device
    assert device is not None
    subject = device.name if isinstance(device, QuorumDisk) else device.host
    kind = FailureKind.QUORUM_DISK if isinstance(device, QuorumDisk) else FailureKind.QUORUM_DEVICE
    if not would_be_quorate(state.config, state.ballot, members, has_device=False):
        because = f"the nodes have no quorum without the {kind.replace('-', ' ')}"
        outcomes = tuple(_forecast_total_outage(state, because))
        return FailureForecast(kind=kind, subject=subject, fates=outcomes, text=because)
    needed = [
        nodeid
        for nodeid in members
        if not would_keep_quorum(state, tuple(n for n in members if n != nodeid), has_device=False)
    ]
    names = " or ".join(state.name_of(nodeid) for nodeid in needed)
    text = f"nothing stops, but if {names} then fails, all services stop" if names else ""
    if not any(has_device_votes(state, frozenset({nodeid})) for nodeid in members):
        text = "it has already failed" + (f"; if {names} fails now, all services stop" if names else "")
    return FailureForecast(
        kind=kind,
        subject=subject,
        text=text,
        exposed=tuple(r.name for r in state.services if r.owner is not None) if names else (),
    )


def _rank_severity(failure: FailureForecast) -> tuple[int, int, int, int]:
    """Return a sort key: services or disks left down, services interrupted, longest outage, then services at risk."""
    down = sum(outcome.target is None and not outcome.is_redundant for outcome in failure.fates) + (
        failure.kind is FailureKind.DATA_DISK
    )
    longest_ms = max((outcome.after_ms for outcome in failure.fates), default=0)
    return -down, -len(failure.fates), -longest_ms, -len(failure.exposed)
