"""Checks convergence after the faults have ended: all services run and all members agree.

Pure.
"""

from collections.abc import Mapping

from msgspec import Struct

from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ClusterState, MemberStatus, digest
from standfast.conf.instances import get_configured_name, is_primary, make_primary_name
from standfast.conf.model import Recovery, Service
from standfast.devtools.simulation.chronicle import ActualState
from standfast.devtools.simulation.trees import is_shared, list_exclusive_resources
from standfast.ids import NodeId, ServiceName
from standfast.services.scheduler.placement import PlacementContext, is_dependency_met
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.wire.operations import Operation


class FinalNodeState(Struct, frozen=True, kw_only=True):
    """A machine's final state. `state` is None if its daemon is not running or not synchronized."""

    nodeid: NodeId
    state: ClusterState | None
    services: Mapping[ServiceName, ActualState]
    resources: frozenset[str]
    roles: Mapping[ServiceName, ActualState] = {}
    offers: bool = False  # a newer configuration than the cluster has
    holds_answers: bool = False  # until a decision is on enough disks

    def get_truth(self, name: ServiceName) -> ActualState | None:
        """Return the actual state of a service, copy or primary on this machine."""
        return (
            self.roles.get(make_primary_name(get_configured_name(name)))
            if is_primary(name)
            else self.services.get(name)
        )


class ServiceExemptions(Struct, frozen=True, kw_only=True):
    """The valid reasons for a service not to run: operator requests and failed stops."""

    asked: frozenset[tuple[str, Operation]] = frozenset()
    stuck: frozenset[ServiceName] = frozenset()
    has_constraints: bool = False  # then final_placement.py judges whether a stopped service could run

    def was_asked(self, name: ServiceName, operation: Operation) -> bool:
        """Return True if an operator requested the operation for the instance, its clone, or one of a former clone."""
        names = (ServiceName(asked) for asked, other in self.asked if other is operation)
        return any(
            asked in (name, get_configured_name(name)) or get_configured_name(asked) == name
            for asked in names
        )


def find_convergence_violations(
    last_looks: tuple[FinalNodeState, ...], excuses: ServiceExemptions
) -> list[str]:
    """Return the remaining violations, each prefixed with the rule's name."""
    lines = [f"L2 node {s.nodeid} is not synced" for s in last_looks if s.state is None]
    states = [s.state for s in last_looks if s.state is not None]
    if lines or not states:
        return lines or ["L2 there is no machine"]
    if any(state.index != states[0].index for state in states) or any(
        state != states[0] and digest(state) != digest(states[0]) for state in states[1:]
    ):
        return ["L2 the members' states differ"]
    state = states[0]
    lines.extend(
        f"L2 node {m.nodeid} is {m.status.value}"
        for m in state.members
        if m.status is not MemberStatus.ONLINE
    )
    lines.extend(f"L2 node {v.nodeid} is still a victim" for v in state.fence.victims)
    lines.extend(f"L2 request {r.id} is still open" for r in state.requests)
    lines.extend(
        f"L2 the configuration offered by node {s.nodeid} is still pending" for s in last_looks if s.offers
    )
    lines.extend(f"L2 node {s.nodeid} still holds back an answer" for s in last_looks if s.holds_answers)
    if state.distribution is not None:
        lines.append(f"L2 version {state.distribution.version} is still not written everywhere")
    lines.extend(_find_service_violations(state, last_looks, excuses))
    return lines or _find_resource_mismatches(state, last_looks)


def _find_resource_mismatches(state: ClusterState, last_looks: tuple[FinalNodeState, ...]) -> list[str]:
    """Each machine runs exactly the resources of its services, unless one is frozen, stuck or in a paused change."""
    lines: list[str] = []
    paused = {get_configured_name(r.name) for r in state.services if r.failed_change}
    for look in last_looks:
        here = [r for r in state.services if look.nodeid == r.owner or look.nodeid in r.may_run_on]
        if all(
            r.state is ServiceState.STARTED and not r.frozen and get_configured_name(r.name) not in paused
            for r in here
        ):
            wanted = {name for record in here for name in list_exclusive_resources(state.config, record.name)}
            running = {name for name in look.resources if not (here and is_shared(name))}
            lines += (f"L1 {name} does not run on node {look.nodeid}" for name in sorted(wanted - running))
            lines += (f"L1 {name} is left on node {look.nodeid}" for name in sorted(running - wanted))
    return lines


def _find_service_violations(
    state: ClusterState, last_looks: tuple[FinalNodeState, ...], excuses: ServiceExemptions
) -> list[str]:
    around = build_scheduler_context(state, state.now_ms).placement
    lines = [f"L1 {name} has no record" for name in around.services if state.service(name) is None]
    for record in state.services:
        holders = tuple(s.nodeid for s in last_looks if record.name in s.services)
        astray = [n for n in holders if n != record.owner and n not in record.may_run_on]
        if astray:
            lines.append(f"L1 {record.name} is unexpectedly present on node {astray[0]}")
        if record.state is ServiceState.STARTED:
            owner = next((s for s in last_looks if s.nodeid == record.owner), None)
            whole = owner is not None and owner.get_truth(record.name) is ActualState.WHOLE
            if not whole and not record.frozen:
                lines.append(f"L1 {record.name} is started on node {record.owner} but does not run there")
        elif not _may_stay_stopped(record, around, excuses):
            lines.append(f"L1 {record.name} is {record.state.value}: {record.because}")
    for look in last_looks:
        held = {
            get_configured_name(r.name)
            for r in state.services
            if is_primary(r.name) and look.nodeid in r.may_run_on
        }
        lines += (
            f"L1 {name} is left on node {look.nodeid}"
            for name in look.roles
            if get_configured_name(name) not in held
        )
    return lines


def _may_stay_stopped(record: ServiceRecord, around: PlacementContext, excuses: ServiceExemptions) -> bool:
    """Whether a service has a valid reason not to be running."""
    service = around.services.get(record.name)
    if record.name in excuses.stuck and record.state in (ServiceState.FAILED, ServiceState.DISABLED):
        return True
    if service is None:
        return False  # it is to be forgotten
    if record.state is ServiceState.DISABLED:
        asked = excuses.was_asked(record.name, Operation.DISABLE)
        return asked or not service.autostart or _has_disable_policy(service)
    if record.state is not ServiceState.STOPPED:
        return False
    if record.frozen:
        return excuses.was_asked(record.name, Operation.FREEZE)
    if record.parked:
        return excuses.was_asked(record.name, Operation.STOP)
    if excuses.has_constraints or any(other.exclusive for other in around.services.values()):
        return True  # there may be no room for it
    return not is_dependency_met(service, around)


def _has_disable_policy(service: Service) -> bool:
    return service.recovery in (Recovery.DISABLE, Recovery.RESTART_DISABLE)
