"""Explains a service's current state to an operator, with a remedy if there is one."""

from itertools import islice

from standfast.cluster.explanation.order_waits import describe_order_wait
from standfast.cluster.explanation.service_cause import convert_reason_to_cause
from standfast.cluster.explanation.victim_text import describe_release_condition
from standfast.cluster.fencing.fence_waivers import list_releasable_services, requires_fencing
from standfast.cluster.fencing.service_release import index_stranded_services
from standfast.cluster.impairment import describe_possible_delay, find_impairment_cause
from standfast.cluster.replicas.primary_followers import index_stuck_hosts
from standfast.cluster.roles.role_state import find_barrier
from standfast.cluster.state import ClusterState
from standfast.cluster.store.fencing_limit import find_caused_fencing
from standfast.conf.instances import get_configured_name, is_primary
from standfast.ids import ServiceName
from standfast.services.clones.agent_election import explain_missing_scores
from standfast.services.clones.notify_barrier import describe_barrier_wait
from standfast.services.clones.primaries import explain_missing_successor, find_promotion_obstacle
from standfast.services.identity_cache import cache_by_identity
from standfast.services.scheduler.holds import Hold, StartConditions
from standfast.services.scheduler.migration import is_held_in_standby
from standfast.services.scheduler.operator_advice import (
    explain_blocked_start,
    explain_failed_service,
    format_cleanup_command,
    format_service_command,
    format_unfreeze_command,
    is_delayed_by_slow_agent,
    suggest_stop_confirmation,
)
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.scheduler.targets import is_stuck
from standfast.services.scheduler.waiting import Explanation, assess_stopped_service
from standfast.services.state.handover import Handovers
from standfast.services.state.on_fail import is_left_untouched
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.wire.health import WarningFields
from standfast.wire.reasons import ReasonCode
from standfast.wire.remedy_names import rename_commands

NAMES_SHOWN = 5

_OBSTACLES = frozenset(
    {
        ReasonCode.DEPENDENCY_DOWN,
        ReasonCode.MANAGERS_STOPPED,
        ReasonCode.ALL_DRAINED,
        ReasonCode.ALL_REFUSED,
        ReasonCode.NO_EMPTY_NODE,
        ReasonCode.ALL_EXCLUSIVE,
        ReasonCode.DOMAIN_EMPTY,
        ReasonCode.DOMAIN_OFFLINE,
        ReasonCode.ALL_OFFLINE,
    }
)

_index_handovers = cache_by_identity(Handovers)  # a status asks for each of thousands of services
_index_stranded_services = cache_by_identity(index_stranded_services)


def describe_handover_wait(record: ServiceRecord, state: ClusterState) -> WarningFields | None:
    """Return for which services this one waits, as a predicate, and what ends the wait; None if it does not wait."""
    holders = list(islice(_index_handovers(state.services, ()).find_holders(record), NAMES_SHOWN))
    if not holders:
        return None
    wait = f"waits until the old resources of {', '.join(holder.name for holder in holders)} are stopped"
    clauses = []
    for holder in holders:
        if holder.frozen:
            clauses.append(
                f"{holder.name} is frozen, unfreeze it with: {rename_commands(format_unfreeze_command(holder.name))}"
            )
        elif holder.state in (ServiceState.FAILED, ServiceState.DISABLED) and not holder.is_new:
            clauses.append(
                f"retry the stop with: {format_service_command('disable', holder.name)}"
                f"{advise_on_failed_stop(holder, state)}"
            )
    return WarningFields(wait, "; ".join(clauses))


def describe_stranding(record: ServiceRecord, state: ClusterState) -> WarningFields | None:
    """Return which fencing a service with requires="quorum" needs before it can start or change; None if none."""
    if not state.fence.victims or (nodeid := _index_stranded_services(state).get(record.name)) is None:
        return None
    node = state.name_of(nodeid)
    return WarningFields(
        f"{node} must be fenced first, because it is lost and may hold a new resource of this service",
        f"let {node} rejoin, or power it off and run: standfast fence confirm {node}",
    )


def advise_on_failed_stop(record: ServiceRecord, state: ClusterState) -> str:
    """Return the clauses to append for a stop that has failed on a member, or ""."""
    node = record.last_owner
    member = None if node is None else state.member(node)
    if member is None or member.killed:
        return ""
    if not is_stuck(record) or is_left_untouched(record, member.nodeid):
        return ""
    caused = find_caused_fencing(state, record.name)
    limit = f"; it causes no fencing, because it has already had {caused.node} fenced" if caused else ""
    return f"{limit}; {suggest_stop_confirmation(record.name)}"


def explain_failed_request(name: ServiceName, outcome: str, state: ClusterState) -> str:
    """Return the result of a failed request, with the cause and remedy if the service or clone has failed to stop."""
    records = [r for r in state.services if name in (r.name, get_configured_name(r.name))]
    if failed_stop := next(filter(None, (_describe_failed_stop(record, state) for record in records)), ""):
        return failed_stop
    if released := next(filter(None, (_describe_released_primary(record, state) for record in records)), ""):
        return released
    return outcome + next(filter(None, (advise_on_failed_stop(record, state) for record in records)), "")


def _describe_released_primary(record: ServiceRecord, state: ClusterState) -> str:
    """Return the cause and remedy if a primary role no longer waits for a node that cannot stop it, or "".

    The request's outcome may predate that release. Its advice to repeat the stop would then stop the new primary.
    """
    if not (hosts := index_stuck_hosts(state).get(record.name)):
        return ""
    return (
        f"the database cannot be stopped on {', '.join(sorted(map(state.name_of, hosts)))}, but a failover does not "
        f"wait for that; check the disks there, then run: {format_cleanup_command(record.name)}"
    )


def _describe_failed_stop(record: ServiceRecord, state: ClusterState) -> str:
    """Return the cause and remedy of a failed stop that a cleanup can repeat, or ""."""
    if record.state is not ServiceState.FAILED or record.failed_stop is None or record.removed:
        return ""
    if not is_stuck(record) or record.last_owner is None or record.because.code is ReasonCode.ON_FAIL_BLOCK:
        return ""
    node = state.name_of(record.last_owner)
    cause = convert_reason_to_cause(record.because, node, record.agent_failure)
    resource = f' of {cause.resource_type} "{cause.resource}"' if cause.resource else ""
    return (
        f"the {cause.action or 'stop'}{resource} failed on {node}: {cause.text}; it may still run there until a reboot "
        f"or fencing of {node}; fix the cause, then run: {format_cleanup_command(record.name)}"
        f"{advise_on_failed_stop(record, state)}"
    )


def _describe_release_wait(record: ServiceRecord, state: ClusterState) -> str:
    """Return why a service with requires="quorum" has not failed over from a lost node yet, or ""."""
    if requires_fencing(state.config, record.name) or record.state in (
        ServiceState.FAILED,
        ServiceState.DISABLED,
    ):
        return ""
    for victim in state.fence.victims:
        if (
            victim.nodeid in record.may_run_on
            and record.owner in (None, victim.nodeid)
            and not state.member(victim.nodeid)
        ):
            name = state.name_of(victim.nodeid)
            if record.name in list_releasable_services(state, victim.nodeid):
                return f"{name} is lost; the service starts when {describe_release_condition(victim, state)}"
            return f"{name} must be fenced first, because it may not know of requires=quorum"
    return ""


def _assess_role_wait(record: ServiceRecord, state: ClusterState, context: SchedulerContext) -> Explanation:
    """Return which notification or other copy an instance of a clone is waiting for. The text may be ""."""
    is_vacant = record.state in (ServiceState.STOPPED, ServiceState.RECOVERING) and not record.parked
    if is_vacant and is_primary(record.name):
        return Explanation(
            str(
                find_promotion_obstacle(record, context)
                or explain_missing_successor(record, context)
                or explain_missing_scores(record, context)
            )
        )
    barrier = find_barrier(state, record.name)
    text = "" if barrier is None else describe_barrier_wait(barrier, record)
    return Explanation(text, has_blocker=bool(text))


def explain_service_state(record: ServiceRecord, state: ClusterState, context: SchedulerContext) -> str:
    """Return the text of `assess_service_state`."""
    return assess_service_state(record, state, context).text


def assess_service_state(
    record: ServiceRecord, state: ClusterState, context: SchedulerContext
) -> Explanation:
    """Return why a service is in its current state. `context` must be derived from the same `state`."""
    if state.maintenance is not None and (
        record.state is ServiceState.STOPPED or record.owner in context.victims
    ):
        if record.removed and record.may_run_on:
            nodes = " and ".join(map(state.name_of, record.may_run_on))
            return Explanation(f"it is no longer configured, but may run on {nodes} until maintenance ends")
        return Explanation("it is not managed during maintenance")
    if record.owner is not None and (handover := describe_handover_wait(record, state)):
        return Explanation(f"it {handover.text}", has_blocker=True)
    if context.victims and (release_wait := _describe_release_wait(record, state)):
        return Explanation(release_wait, has_blocker=True)
    if record.owner in context.victims and record.state is not ServiceState.FAILED:
        return Explanation(f"{state.name_of(record.owner)} is lost and must be fenced first")
    if record.state is ServiceState.STARTED and (stranding := describe_stranding(record, state)):
        return Explanation(f"it cannot change or restart: {stranding.text}", has_blocker=True)
    if impairment := find_impairment_cause(record, state):
        return Explanation(impairment.text, has_blocker=True)
    if (role_wait := _assess_role_wait(record, state, context)).text:
        return role_wait
    if is_held_in_standby(record):
        return Explanation(
            f"{record.because}; fix the cause and repeat the standby, or restart it on another node with: "
            f"{format_service_command('restart', record.name)}"
        )
    if record.is_partial and record.state is ServiceState.STARTED:
        return Explanation(
            f"a resource is stopped ({record.because}); start it again with: "
            f"{format_service_command('repair', record.name)}"
        )
    names = {nodeid: state.name_of(nodeid) for nodeid in record.may_run_on}
    if record.removed and is_stuck(record):
        return Explanation(
            f"it is no longer configured, but may still run on {', '.join(names.values())} ({record.because}); "
            f"repeat the stop with: {format_service_command('disable', record.name)}{advise_on_failed_stop(record, state)}"
        )
    if record.state is ServiceState.FAILED:
        return Explanation(
            _describe_failed_stop(record, state)
            or (
                f"{explain_failed_service(record, names, context.victims)}{advise_on_failed_stop(record, state)}"
            )
        )
    if record.state is ServiceState.DISABLED and record.debug_node is not None:
        return Explanation(
            f"it may be running on {names[record.debug_node]} after a debug-start; stop it with: "
            f"{format_service_command('debug-stop', get_configured_name(record.name))}"
        )
    if record.state is ServiceState.DISABLED and names and not record.is_new:
        return Explanation(
            f"{explain_blocked_start(record, names, context.reachable)}{advise_on_failed_stop(record, state)}",
            has_blocker=is_delayed_by_slow_agent(record),
        )
    order_wait = describe_order_wait(record, state, context)
    wait = (
        Explanation(order_wait, has_blocker=True) if order_wait else assess_stopped_service(record, context)
    )
    because = str(record.because)
    if wait.text and _is_recorded_obstacle(record):
        because = wait.text
    text = f"{because}; {wait.text}" if wait.text and wait.text != because else because
    if delay := describe_possible_delay(record, state):
        return Explanation(f"{text}; {delay}", has_blocker=True)
    return Explanation(text, wait.has_blocker)


def _is_recorded_obstacle(record: ServiceRecord) -> bool:
    """Return True if the reason of a stopped service is what held it earlier. The scheduler knows what holds it now."""
    return (
        record.state is ServiceState.STOPPED and record.intent is None and record.because.code in _OBSTACLES
    )


def find_awaited_event(record: ServiceRecord, context: SchedulerContext) -> str:
    """Return what a service without an operation in progress waits for, as in `ServiceStatus.waits_for`."""
    if record.intent is not None:
        return ""
    conditions = StartConditions(record, context.placement.services.get(record.name), context)
    if record.state is ServiceState.STOPPED and conditions.is_held_by(Hold.STOPPED) and not is_stuck(record):
        return "operator"
    if conditions.is_held_by(Hold.FROZEN):  # a freeze does not turn an outage into a planned one
        return "repair" if record.is_disabled_by_failure else ""
    if record.removed and is_stuck(record):
        return "removal"
    if is_held_in_standby(record):
        return "migration"
    match record.state:
        case ServiceState.STARTED if record.removed or record.running_definition not in (
            0,
            record.definition,
        ):
            return "change"
        case ServiceState.STOPPED if record.retry_at_ms is not None and conditions.find_hold() in (
            Hold.RETRY,
            None,
        ):
            return "retry"
        case ServiceState.STOPPED if record.successors:
            return "successor"
        case ServiceState.DISABLED if record.is_disabled_by_failure:
            return "repair"
    return ""


def has_suggested_command(record: ServiceRecord, context: SchedulerContext) -> bool:
    """Return True if `explain_service_state` names a command to run for a disabled service."""
    if record.state is not ServiceState.DISABLED:
        return False
    is_blocked = record.may_run_on and not record.is_new
    reason = explain_blocked_start(record, {}, context.reachable) if is_blocked else record.because
    return "command" in reason.arguments
