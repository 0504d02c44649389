"""Turns the forecast for a new configuration into a plan that describes the effect on each service."""

from collections.abc import Collection, Iterator, Sequence
from itertools import islice

from msgspec.structs import replace

from standfast.cluster.config.renames import Renames, find_renames, rename_instance
from standfast.cluster.directories.ownership import get_directories
from standfast.cluster.explanation.service_reason import (
    advise_on_failed_stop,
    describe_handover_wait,
    describe_stranding,
)
from standfast.cluster.forecast.decision_plan import plan_decisions
from standfast.cluster.forecast.planned_actions import (
    RESOURCES_CHANGED,
    Action,
    PlannedAction,
    group_by_service,
)
from standfast.cluster.forecast.request_forecast import RequestForecast
from standfast.cluster.replicas.switchover import predict_switchover_loss
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ClusterState
from standfast.cluster.store.lone_updates import list_inactive_updates
from standfast.conf.instances import get_configured_name, get_copy_node, is_copy, is_primary
from standfast.conf.model import Cluster, walk_resources
from standfast.ids import ServiceName
from standfast.resources.builtin import AUXILIARY_TYPES
from standfast.resources.managed_units import find_own_unit
from standfast.services.clones.copy_set import CopySet
from standfast.services.clones.rolling_change import (
    describe_awaited_copy,
    is_change_pending,
    list_awaited_copies,
)
from standfast.services.dependencies import build_dependency_graph, iter_dependencies
from standfast.services.instance_index import index_instances
from standfast.services.scheduler.operator_advice import format_service_command
from standfast.services.scheduler.targets import is_stuck
from standfast.services.state.handover import Handovers
from standfast.services.state.record import ServiceRecord, ServiceState, is_guest
from standfast.services.state.restart_needed import resolve_definitions
from standfast.services.state.sorted_records import find_by_name
from standfast.wire.accepted_loss import Loss
from standfast.wire.control.config_plan import IN_TRANSITION, ROLLING_ORDER, Dependent, Plan, ServicePlan
from standfast.wire.reasons import ReasonCode

NAMES_SHOWN = 5  # the most service names listed in one sentence


def build_config_plan(state: ClusterState, forecast: RequestForecast, *, version: int) -> Plan:
    """Build the plan from a forecast and the state it was made from. The caller adds the texts about the file itself."""
    renames = find_renames(state.config, forecast.after.config)
    services = _mark_renames(tuple(_plan_services(state, forecast)), renames)
    affected_services = {
        get_configured_name(ServiceName(service.service)) for service in services if service.what != "tell"
    }
    services = tuple(
        replace(service, order=_describe_order(service, forecast.after, affected_services))
        for service in services
    )
    deferred = dict(_iter_deferred_copies(forecast.after))
    moved = {planned.service for planned in services} | deferred.keys()
    running = [r.name for r in state.services if r.state is ServiceState.STARTED]
    kept = [name for name in running if name not in moved and name not in forecast.in_transition]
    affected = _map_interrupted_dependencies(
        forecast.after, {service.service for service in services if service.outage_ms != 0} | deferred.keys()
    )
    return Plan(
        id=forecast.id,
        old=state.config.config_version,
        new=version,
        services=services,
        untouched=tuple(name for name in kept if name not in affected),
        dependents=tuple(Dependent(name, affected[name]) for name in running if name in affected),
        refusals=(forecast.obstacle,) if forecast.obstacle else (),
        needs=(*_list_manual_steps(state, forecast, renames), *deferred.values()),
        decisions=tuple(plan_decisions(state, forecast.after.config)),
        losses=tuple(_iter_unguarded_starts(state, forecast.after)),
    )


def _iter_unguarded_starts(state: ClusterState, after: ClusterState) -> Iterator[Loss]:
    """Yield each service that gets a new guest or systemd unit while a node is offline.

    That node boots with its old cluster.conf, and so lets libvirt or systemd start what is running elsewhere.
    The distribution's unit of a built-in server does not count: it lacks the service's disks and addresses.
    """
    old = {node.nodeid for node in state.config.nodes}
    offline = [
        node.name for node in after.config.nodes if node.nodeid in old and not state.member(node.nodeid)
    ]
    if not offline:
        return
    guarded = set[str]().union(*_index_units(state.config).values())
    units = _index_units(after.config)
    domains = {domain.name: domain for domain in after.config.rm.domains}
    for service in after.config.rm.services:
        if is_guest(service.name) and state.service(service.name) is None:
            starter, nodes = "libvirt", offline
        elif units[service.name] - guarded and service.clone is None:
            domain = domains.get(service.domain or "")
            starter, nodes = "systemd", [node for node in offline if domain is None or domain.allows(node)]
        else:
            continue
        if nodes:
            yield Loss(
                service.name,
                f"{service.name} may run twice, because {starter} can start it when {_abbreviate_names(nodes)} boots "
                "with the old configuration",
            )


def _index_units(config: Cluster) -> dict[ServiceName, set[str]]:
    """Return the systemd units that each service runs as resources of their own."""
    return {
        service: {
            unit
            for element in walk_resources(tree.children)
            if (kind := element.type.lower()) != "nginx"
            and (unit := find_own_unit(kind, dict(element.attributes)))
        }
        for service, tree in resolve_definitions(config.rm).items()
    }


def _iter_deferred_copies(after: ClusterState) -> Iterator[tuple[str, str]]:
    """Yield each copy whose restart the forecast lacks because it waits for a secondary, and a note about it."""
    for record in after.services:
        if record.pinned_to is not None and not record.removed and is_change_pending(record):
            copies = CopySet(record.name, build_scheduler_context(after, after.now_ms))
            for awaited in list_awaited_copies(record, copies)[:1]:
                when = f"as soon as {describe_awaited_copy(awaited, copies)}"
                yield record.name, f"{record.name} is interrupted too, {when}"


def _mark_renames(plans: tuple[ServicePlan, ...], renames: Renames) -> tuple[ServicePlan, ...]:
    """Link each stop that a rename causes to the start under the new name."""
    started = {plan.service for plan in plans if plan.what == "start" and plan.after}

    def mark(plan: ServicePlan) -> ServicePlan:
        name = rename_instance(ServiceName(plan.service), renames)
        if plan.what != "stop" or name == plan.service or plan.because != str(ReasonCode.REMOVED()):
            return plan
        return replace(plan, because=f"it is renamed to {name}", renamed_to=name if name in started else "")

    return tuple(map(mark, plans))


def _describe_order(plan: ServicePlan, after: ClusterState, affected: Collection[ServiceName]) -> str:
    """Return why an action is not concurrent with those on the other `affected` services, or ""."""
    service = index_instances(after.config).get(ServiceName(plan.service))
    if service is None or not plan.after:
        return ""
    if (
        service.clone
        and is_copy(plan.service)
        and (service.clone.ordered or plan.because in (RESOURCES_CHANGED, str(ReasonCode.COPY_CHANGE_DUE())))
    ):
        return ROLLING_ORDER
    if plan.what not in {"start", "restart", "relocate"}:
        return ""
    earlier = [str(dependency) for dependency in iter_dependencies(service) if dependency.service in affected]
    return f"starts after {_abbreviate_names(earlier)}" if earlier else ""


def _map_interrupted_dependencies(after: ClusterState, interrupted: Collection[str]) -> dict[str, str]:
    """Map each service that is not interrupted itself to an interrupted one that it depends on."""
    children: dict[str, list[str]] = {}
    for first, edges in build_dependency_graph(after.config, ()).dependents.items():
        for second, dependency in edges:
            if dependency.stops_last:
                children.setdefault(second, []).append(first)
            elif dependency.is_local or not is_copy(first):
                children.setdefault(first, []).append(second)
    found: dict[str, str] = {}
    pending = sorted(interrupted)
    while pending:
        parent = pending.pop()
        for name in children.pop(parent, ()):
            record, node = after.service(name), get_copy_node(parent)
            is_affected = node is None or bool(
                record and record.owner and after.name_of(record.owner) == node
            )
            if is_affected and name not in interrupted:
                found[name] = found.get(parent, parent)
                pending.append(name)
    return found


def _plan_services(state: ClusterState, forecast: RequestForecast) -> Iterator[ServicePlan]:
    """Yield a plan for each affected service, in the order of their first actions."""
    handovers = Handovers(forecast.activated)
    first_copied = {  # the nodes have not yet reported what these directories contain
        directory.service
        for path, directory in get_directories(forecast.after.config).items()
        if path not in state.directories and state.service(directory.service) is None
    }
    for name, actions in group_by_service(forecast.actions).items():
        record = state.service(name)
        if all(action.action is Action.CHANGE for action in actions):
            planned = _plan_resource_change(state, record, _merge_resource_change_steps(actions))
        else:
            planned = _plan_transition(state, forecast, record, actions)
        if planned is not None:
            is_running = record is not None and record.state is ServiceState.STARTED
            if planned.outage_ms and (name in forecast.in_transition or not is_running):
                planned = replace(planned, outage_ms=None, is_bound=False)
            if planned.after and name in first_copied:
                planned = replace(planned, because="unless another node has more data in its directories")
            activated = find_by_name(forecast.activated, name) if planned.after else None
            holders = () if activated is None else islice(handovers.find_holders(activated), NAMES_SHOWN)
            yield replace(planned, waits_for=tuple(holder.name for holder in holders))


def _merge_resource_change_steps(actions: Sequence[PlannedAction]) -> PlannedAction:
    """Combine the steps of a change: a service that exchanges resources gives up its own in a step before the rest."""
    stops = dict.fromkeys(name for action in actions for name in action.stops)
    return replace(actions[-1], stops=tuple(stops))


def _plan_resource_change(
    state: ClusterState, record: ServiceRecord | None, action: PlannedAction
) -> ServicePlan | None:
    """Return the plan for a service whose resources change in place, or None if no agent is called."""
    if not (action.stops or action.starts or action.reconfigures):
        return None
    where = state.name_of(action.nodeid)
    is_whole = action.service in action.stops  # stopping the root stops all its resources
    interrupts = any(name.partition(":")[0] not in AUXILIARY_TYPES for name in action.stops)
    if is_whole:
        what = "restart"
    else:
        what = "change" if action.stops or action.starts else "tell"
    return ServicePlan(
        service=action.service,
        what=what,
        before=where,
        after=where,
        because=action.because,
        stops=() if is_whole else action.stops,
        starts=() if is_whole else action.starts,
        tells=action.reconfigures,
        outage_ms=_estimate_outage_ms(record) if interrupts else 0,
        is_bound=interrupts and not is_whole,
    )


def _plan_transition(
    state: ClusterState, forecast: RequestForecast, record: ServiceRecord | None, planned: list[PlannedAction]
) -> ServicePlan:
    """Return the plan for a service that is started, stopped, moved or released."""
    before = None if record is None or record.state is not ServiceState.STARTED else record.owner
    if planned[0].service in forecast.in_transition and planned[0].action is not Action.START:
        before = planned[0].nodeid  # where it runs once its start or recovery has finished
    condition = ""
    if record is not None and is_stuck(record):
        before, condition = record.last_owner, "only if its failed stop succeeds this time"
    last = forecast.after.service(planned[0].service)
    after = None if last is None or last.state is not ServiceState.STARTED else last.owner
    actions = {action.action for action in planned}
    if actions == {Action.RELEASE}:
        what = "release"
    elif actions == {Action.MIGRATE}:
        what = "migrate"
    elif before is None:
        what = "start"
    elif after is None:
        what = "stop"
    else:
        what = "restart" if before == after else "relocate"
    because = planned[0].because if what != "stop" or last is None else str(last.because)  # why it stays down
    runs = {"start": 0, "stop": None, "migrate": 0, "release": 0}
    name = planned[0].service
    source = "" if before is None else state.name_of(before)
    target = "" if after is None else forecast.after.name_of(after)
    is_demoted = is_primary(name) and what in ("stop", "restart", "relocate")
    return ServicePlan(
        service=name,
        what=what,
        before=source,
        after=target,
        because=condition or because,
        outage_ms=runs[what] if what in runs else _estimate_outage_ms(record),
        loss=predict_switchover_loss(state, get_configured_name(name), source, target) if is_demoted else "",
    )


def _estimate_outage_ms(record: ServiceRecord | None) -> int | None:
    """Estimate a service's downtime from its last stop and start; return None if either was never measured."""
    if record is None or not record.stop_ms or not record.start_ms:
        return None
    return record.stop_ms + record.start_ms


def _list_manual_steps(state: ClusterState, forecast: RequestForecast, renames: Renames) -> Iterator[str]:
    """Yield the steps that an operator must take before or after the update."""
    for member in forecast.after.members:
        if member.killed:
            yield f"{state.name_of(member.nodeid)} will be fenced, and all its services fail over: {member.killed}"
    for service in forecast.in_transition:
        yield f"{service} {IN_TRANSITION}"
    new = {node.nodeid: node.name for node in forecast.after.config.nodes}
    old = {node.nodeid for node in state.config.nodes}
    for nodeid, name in sorted(new.items()):
        if nodeid not in old:
            yield f"copy the new cluster.conf and the key to {name}, then start it there: standfast node start"
    existing = {get_configured_name(record.name) for record in state.services} | set(renames.values())
    added = sorted({get_configured_name(record.name) for record in forecast.after.services} - existing)
    if added := [name for name in added if not is_guest(name)]:  # guests keep running
        yield (
            f"make sure that nobody uses {_abbreviate_names(added)} yet: an instance that was started manually or at "
            "boot is stopped first"
        )
    yield from _list_deferred_changes(state, forecast.after)
    for record in forecast.after.services:
        if _is_changed(state, record) and (wait := describe_stranding(record, forecast.after)):
            is_running = record.state is ServiceState.STARTED
            effect = (
                "keeps running unchanged, and cannot restart or fail over" if is_running else "cannot start"
            )
            yield f"{record.name} {effect}: {wait.text}"
        elif record.owner is not None and (wait := describe_handover_wait(record, forecast.after)):
            yield f"{record.name} cannot start, change or fail over: it {wait.text}"
    for update in list_inactive_updates(state):
        if update.version > state.config.config_version:
            yield f"this update discards version {update.version} of {update.node}, which is not active"


def _list_deferred_changes(state: ClusterState, after: ClusterState) -> Iterator[str]:
    """Yield the frozen and failed services to which the update applies only after an operator has acted."""
    for record in state.services:
        later = after.service(record.name)
        unfreeze = f"standfast service unfreeze {get_configured_name(record.name)}"
        if record.frozen and later is not None and later.removed:
            yield f"{record.name} is frozen, and is removed when it is unfrozen: {unfreeze}"
        elif record.frozen and later is not None and later.definition != record.definition:
            yield f"{record.name} is frozen, and is changed when it is unfrozen: {unfreeze}"
        is_changed = later is None or (later.removed, later.definition) != (record.removed, record.definition)
        if is_changed and is_stuck(record):
            yield (
                f"{record.name} has failed and may still run on {', '.join(map(state.name_of, record.may_run_on))}; "
                f"if it does not stop, fix the cause and run: {format_service_command('disable', record.name)}"
                f"{advise_on_failed_stop(record, state)}"
            )


def _is_changed(state: ClusterState, later: ServiceRecord) -> bool:
    """Return True if a record of the forecast belongs to a new or redefined service."""
    record = state.service(later.name)
    return record is None or record.definition != later.definition


def _abbreviate_names(names: Sequence[str]) -> str:
    """Join the first few names and append the number of remaining ones."""
    rest = len(names) - NAMES_SHOWN
    return ", ".join(names[:NAMES_SHOWN]) + (f" and {rest} more" if rest > 0 else "")
