"""Describes a victim for operators: the progress of fencing, the services that wait for it, and the remedy."""

from itertools import filterfalse

from standfast.cluster.fencing.fence_deferral import find_reported_deferral, has_fencing_failed
from standfast.cluster.fencing.fence_delays import compute_startup_grace_s
from standfast.cluster.fencing.offline_nodes import is_exempt_from_fencing, list_unstopped_services
from standfast.cluster.fencing.service_release import awaits_network_probe
from standfast.cluster.fencing.stuck_stops import list_released_instances
from standfast.cluster.membership import list_services_awaiting_fencing
from standfast.cluster.state import ClusterState
from standfast.conf.checks.quorum_services import list_required_services
from standfast.conf.instances import is_primary
from standfast.conf.model import walk_resources
from standfast.fencing.domain import Victim
from standfast.fencing.requested_fencing import find_running_fence_request
from standfast.ids import NodeId
from standfast.services.state.restart_needed import resolve_definitions
from standfast.wire.control.fencing import NO_METHOD_TEXT
from standfast.wire.control.maintenance import NOT_FENCED, describe_omitted_node
from standfast.wire.health import FencingPhase, FencingProgress, Remedy, RemedyOperation, WarningFields
from standfast.wire.reasons import EXPULSIONS, LAST_SEEN_STOPPING
from standfast.wire.remedy_names import rename_commands

SERVICES_MAX = 4  # more waiting services are counted instead of named


def describe_victim(victim: Victim, state: ClusterState, time_s: int, *, is_decided: bool) -> str:
    """Describe a victim's status. `time_s` is Unix time, and `is_decided` is True if the cluster can make decisions."""
    name = state.name_of(victim.nodeid)
    if warning := describe_unstopped_services(state, victim.nodeid):
        return f"{name}: {warning.text}"
    waits = _describe_waiting_services(state, victim.nodeid)
    why = f"{victim.reason}{waits}"
    if is_exempt_from_fencing(state, victim.nodeid) and not (waits and state.maintenance):
        until = f" until {describe_release_condition(victim, state)}" if waits and is_decided else ""
        return f"{name} is offline, and nothing requires its fencing: {why}{until}"
    if state.node(victim.nodeid) is None and victim.incarnation is None:
        return f"{name} {rename_commands(describe_omitted_node(name))}"
    if state.maintenance is not None:
        return f"{name} is absent and may be running services; {NOT_FENCED}; run on it: standfast node start"
    if not is_decided:
        return f"{name} cannot be fenced until the cluster has quorum: {why}"
    cut = find_running_fence_request(state.fence.cuts, victim.nodeid, victim.incarnation)
    if cut is not None:
        return f"{name} is being fenced manually from {state.name_of(cut.by)}: {why}"
    if deferral := find_reported_deferral(state, victim):
        cause = deferral.describe_deferral(state.name_of(state.members[0].nodeid), name)
        return (
            f"{name} will not be fenced automatically: {cause}{waits}; reconnect or start {name}, "
            f"or run: {deferral.command}; if {name} is off, run: standfast fence confirm {name}"
        )
    if is_due_without_method(victim, state):
        return f"{name} cannot be fenced: {NO_METHOD_TEXT}{waits}; {describe_manual_fencing(name)}"
    if has_fencing_failed(victim):
        failures = _count_failures(victim)
        counted = "1 attempt" if failures == 1 else f"{failures} attempts"
        return f"{name} could not be fenced in {counted}: {victim.last_failure}{waits}; {describe_fencing_remedy(name)}"
    if victim.attempt is not None:
        by = state.name_of(victim.attempt.by)
        given_s = compute_startup_grace_s(victim, state.config)
        late = (
            f"; while its machine is reachable on the network, it has {given_s} s to join" if given_s else ""
        )
        return f"{name} is being fenced by {by}, attempt {victim.attempt.number}: {why}{late}"
    if victim.hold_until_ms is None:
        remedy = f"start it, or, if it is off, run: standfast fence confirm {name}"
        return f"{name} will not be fenced automatically: {why}; {remedy}"
    held_ms = victim.hold_until_ms - state.now_ms - max(0, time_s - state.wall_s) * 1000
    when = f"in {-(-held_ms // 1000)} s unless it comes back" if held_ms > 0 else "now"
    return f"{name} will be fenced {when}: {why}"


def build_fencing_progress(victim: Victim, state: ClusterState, *, is_decided: bool) -> FencingProgress:
    """Return as fields what `describe_victim` says."""
    phase, cause = (
        FencingPhase.PENDING,
        str(victim.told if victim.told == LAST_SEEN_STOPPING else victim.reason),
    )
    if state.node(victim.nodeid) is None and victim.incarnation is None:
        phase, cause = (
            FencingPhase.MANUAL,
            "it is no longer in cluster.conf, but may still be running services",
        )
    elif state.maintenance is not None:
        phase = FencingPhase.SUSPENDED
    elif is_exempt_from_fencing(state, victim.nodeid):
        remedy = Remedy(RemedyOperation.START_CLUSTER.value) if victim.told == LAST_SEEN_STOPPING else None
        if is_decided and not remedy and not state.member(victim.nodeid):
            cause += f"; its services fail over when {describe_release_condition(victim, state)}"
        return FencingProgress(phase=phase.value, cause=cause, remedy=remedy, is_exempt=True)
    elif not is_decided:
        phase = FencingPhase.PENDING
    elif deferral := find_reported_deferral(state, victim):
        cause = deferral.describe_deferral(
            state.name_of(state.members[0].nodeid), state.name_of(victim.nodeid)
        )
        return FencingProgress(phase=FencingPhase.MANUAL.value, cause=cause, remedy=deferral.remedy)
    elif is_due_without_method(victim, state):
        address = _find_blocked_address(state, victim.nodeid)
        return FencingProgress(phase=FencingPhase.FAILED.value, cause=NO_METHOD_TEXT, blocked_address=address)
    elif has_fencing_failed(victim):
        own = (failure for failure in state.fence.device_failures if failure.nodeid == victim.nodeid)
        last = max(
            (failure for failure in own if failure.at_s >= victim.since_s),
            key=lambda failure: failure.at_s,
            default=None,
        )
        return FencingProgress(
            phase=FencingPhase.FAILED.value,
            cause=victim.last_failure if last is None else last.said,
            failures=_count_failures(victim),
            device="" if last is None else last.device,
        )
    elif victim.attempt or find_running_fence_request(state.fence.cuts, victim.nodeid, victim.incarnation):
        phase = FencingPhase.RUNNING
    elif victim.hold_until_ms is None:
        phase = FencingPhase.MANUAL
    is_expelled = victim.reason.code in EXPULSIONS and state.member(victim.nodeid) is None
    return FencingProgress(phase=phase.value, cause=cause, is_expelled=is_expelled)


def describe_unstopped_services(state: ClusterState, nodeid: NodeId) -> WarningFields | None:
    """Return the warning for a node on which a stop has failed after a merge or a failover, or None."""
    member = state.member(nodeid)
    released = list_released_instances(state, member) if member else []
    # A primary role is covered by the problem of its copy.
    names = [*list_unstopped_services(state, nodeid), *filterfalse(is_primary, released)]
    if not names:
        return None
    listed = f"{len(names)} services" if len(names) > SERVICES_MAX else ", ".join(names)
    runs_elsewhere = any(record.owner and record.name in names for record in state.services)
    return WarningFields(
        f"it could not stop {listed}" + (", which may now be running on two nodes" if runs_elsewhere else ""),
        "reboot it, or fix the cause and run there: standfast node restart-daemon",
    )


def describe_release_condition(victim: Victim, state: ClusterState) -> str:
    """Return what a service with requires="quorum" waits for before it fails over from a victim."""
    if victim.told == LAST_SEEN_STOPPING:
        return 'an operator runs "standfast cluster start"'
    connected = "this node has a link and reaches its router"
    if awaits_network_probe(state):
        name = state.name_of(victim.nodeid)
        connected += f"; if the router is down and {name} is off, run: standfast fence confirm {name}"
    return connected if victim.incarnation else f"it has had time to join, and {connected}"


def is_due_without_method(victim: Victim, state: ClusterState) -> bool:
    """Return True if a victim is to be fenced now, but has no fence method.

    The fence domain still cycles through attempts, so that it uses a method that is added. They try no device, and
    no view shows them.
    """
    node = state.node(victim.nodeid)
    if node is not None and not node.methods:
        return victim.attempt is not None or has_fencing_failed(victim)
    return victim.attempt is None and victim.last_failure == NO_METHOD_TEXT


def describe_fencing_remedy(name: str) -> str:
    """Return the remedy for a victim whose fence devices have failed."""
    return f"fix the cause (fencing is retried automatically), or {describe_manual_fencing(name)}"


def describe_manual_fencing(name: str) -> str:
    """Return how an operator ends the wait for a victim."""
    return f"power {name} off manually, then run: standfast fence confirm {name}"


def _find_blocked_address(state: ClusterState, nodeid: NodeId) -> str:
    """Return a service that waits for a node without a fence method although it has only virtual IPs, or ""."""
    if (node := state.node(nodeid)) is None or node.methods:
        return ""
    waiting, trees = set(list_services_awaiting_fencing(state, nodeid)), resolve_definitions(state.config.rm)
    for service in state.config.rm.services:
        if service.name in waiting and service.requires_fencing and not list_required_services(service):
            types = {resource.type for resource in walk_resources(trees[service.name].children)}
            if types - {"action", "endpoint", "route"} == {"ip"}:
                return service.name
    return ""


def _count_failures(victim: Victim) -> int:
    return max(1, victim.attempts - (victim.attempt is not None))


def _describe_waiting_services(state: ClusterState, victim: NodeId) -> str:
    names = list_services_awaiting_fencing(state, victim)
    if not names:
        return ""
    if len(names) > SERVICES_MAX:
        return f"; this blocks {len(names)} services"
    return f"; this blocks {', '.join(names)}"
