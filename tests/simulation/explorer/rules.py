"""The rules that each step must satisfy; docs/dev/explorer.md lists them.

S1, S6 and the invariants of the state must also hold within a step, so the world asserts them after each event.
"""

from collections.abc import Iterator

from tests.simulation.explorer.clusters import (
    DB,
    SERVICES,
    WEB,
    get_group,
    list_quorum_services,
    list_resources,
)
from tests.simulation.explorer.machine import ExploredMachine, Fault
from tests.simulation.explorer.remedies import DROPPED_UPDATE
from tests.simulation.explorer.steps import EDITS, parse_step
from tests.simulation.explorer.world import ExploredWorld

from standfast.cluster.maintenance.node_marks import list_active_marks
from standfast.cluster.maintenance.withdrawal import RESTORE_REQUEST_PREFIX
from standfast.cluster.state import ClusterState
from standfast.cluster.store.fencing_limit import find_caused_fencing
from standfast.cluster.tests.story_machine import BROKEN
from standfast.conf.instances import is_copy
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.wire.health import Problem, ProblemKind

_INTERRUPTS_SERVICE = {"crash", "move-by-hand", "disable", "stop", "relocate", "restart", "confirm-stopped"}
_VACATES_NODE = {"node-stop", "node-remove"}
_PROMISES_START = {"standby", "unstandby", "relocate", "restart", "resource-move"}


def list_violations(before: ExploredWorld, step: str, after: ExploredWorld) -> Iterator[str]:
    """Yield each rule that a step has violated."""
    yield from _check_fencings(after)
    yield from _check_overlaps(before, after)
    yield from _check_failover(before, step, after)
    yield from _check_interruptions(before, step, after)
    if step.split(maxsplit=1)[0] in _PROMISES_START:
        yield from _check_planned_stops(before, after)
    if step == "wait":
        yield from _check_progress(after)
    problems = after.problems
    for problem in problems:
        if not _has_cause(after, problem):
            yield f'W2: the status reports "{problem.headline}" without a cause'
    if after.console and not problems and not is_serving(after):
        yield "H1: the status is healthy, but a service is not available"


def is_serving(world: ExploredWorld) -> bool:
    """Return True if all services really run, and a replicated database accepts writes."""
    return all(world.locate_services().values()) and (not world.database or world.database.is_writable)


def list_lasting_causes(before: ExploredWorld, step: str, after: ExploredWorld) -> set[str]:
    """Return the groups with a cause for an interruption on which the cluster could not act yet."""
    return {group for group in _list_causes(before, step, after) if not _is_settled(after, group)}


def list_unended_freezes(before: ExploredWorld, step: str, after: ExploredWorld) -> set[str]:
    """Return the freezes by node maintenance that no state in which one was ended has contained."""
    verb, _, named = parse_step(before, step)
    if verb == "node-maintenance-on":
        return before.unended_freezes | _list_frozen(after)
    state = after.console and after.console.state
    if verb == "node-maintenance-off" and state and named.nodeid not in list_active_marks(state):
        return before.unended_freezes - _list_frozen(before)
    return set(before.unended_freezes)


def _list_frozen(world: ExploredWorld) -> set[str]:
    state = world.console and world.console.state
    return {record.name for record in state.services if record.frozen} if state else set()


def _list_causes(before: ExploredWorld, step: str, after: ExploredWorld) -> set[str]:
    """Return the groups of related services that this step, or an unfinished earlier one, may interrupt."""
    verb, service, named = parse_step(before, step)
    # A node that joins can bring a configuration that was activated in the others' absence.
    is_updated = any(
        machine.disk != before.machines[n].disk for n, machine in after.machines.items() if machine.active
    )
    if is_updated or verb in ("cluster-stop", "resource-move"):
        return {DB, WEB}
    groups = before.disturbed | ({get_group(service)} if verb in _INTERRUPTS_SERVICE else set())
    for name, host in before.locate_services().items():
        is_lost = host and (host.nodeid in after.inquorate or not after.machines[host.nodeid].daemon)
        # A node that joins can bring a standby that was decided in the host's absence.
        state = host and after.machines[host.nodeid].state
        if (
            not host
            or is_lost
            or (state and _is_in_standby(state, host))
            or (host is named and verb in _VACATES_NODE)
        ):
            groups.add(get_group(name))
    for machine in before.machines.values():  # a failed stop is repeated
        groups.update(get_group(name) for name, phase in machine.truth.items() if phase == BROKEN)
    if verb in ("unstandby", "node-maintenance-off"):  # the services return
        standbys = (standby for standby in before.console.state.drained if standby.nodeid == named.nodeid)
        groups.update(
            get_group(name) for standby in standbys for name in standby.services if not is_copy(name)
        )
    return groups


def _is_settled(world: ExploredWorld, group: str) -> bool:
    state = world.console and world.console.state
    if not state or state.requests or state.fence.victims or _is_held(state, group):
        return False
    hosts = {host for name, host in world.locate_services().items() if get_group(name) == group}
    is_moving = any(
        record.intent or record.home for record in _list_records(state, group) if not is_copy(record.name)
    )
    return (
        not is_moving and len(hosts) == 1 and all(host and _accepts_services(state, host) for host in hosts)
    )


def _check_interruptions(before: ExploredWorld, step: str, after: ExploredWorld) -> Iterator[str]:
    causes = _list_causes(before, step, after)
    for machine, name in after.interruptions:
        if get_group(name) in causes or machine.nodeid in after.inquorate:
            continue
        if _is_second_instance(before, machine.nodeid, name, after):
            continue
        if is_copy(name) and not all(
            (host := world.machines[machine.nodeid]).state
            and _accepts_services(host.state, host)
            and not host.blocked
            for world in (before, after)
        ):
            continue
        is_foreign_fault = any(other.fault for other in after.machines.values() if other is not machine)
        yield f"{'S11' if is_foreign_fault else 'S8'}: {name} is stopped on {machine.name} without a cause"


def _is_second_instance(before: ExploredWorld, nodeid: int, name: str, after: ExploredWorld) -> bool:
    """Return True if a service ran on two nodes, and the other node has kept it."""
    stopped = {machine.nodeid for machine, other in after.interruptions if other == name}
    return name in list_quorum_services(before.machines[nodeid].disk) and any(
        name in machine.truth for n, machine in before.machines.items() if n not in stopped
    )


def _check_overlaps(before: ExploredWorld, after: ExploredWorld) -> Iterator[str]:
    """Two nodes share a resource only while one is lost, during the step that merges them, or until a stop can succeed."""

    def is_apart(world: ExploredWorld, pair: tuple[int, int]) -> bool:
        first, second = map(world.machines.get, pair)
        return not (first.daemon and second.daemon and world.are_connected(first, second))

    def overlaps(world: ExploredWorld, pair: tuple[int, int]) -> bool:
        first, second = map(world.machines.get, pair)
        return bool(first.active & second.active)

    for pair in sorted(after.overlaps):
        is_stuck = any(m.blocked or BROKEN in m.truth.values() for m in map(after.machines.get, pair))
        is_ending = overlaps(before, pair) and (is_stuck or not overlaps(after, pair))
        if not is_ending and not is_apart(after, pair):
            yield f"V1: node{pair[0]} and node{pair[1]} have the same resource, although neither is lost"


def _check_failover(before: ExploredWorld, step: str, after: ExploredWorld) -> Iterator[str]:
    """When a healthy cluster loses a node, each quorate partition runs the services with requires="quorum"."""
    if step.split(maxsplit=1)[0] not in ("power-loss", "isolate") or before.problems:
        return
    machines = after.machines.values()
    if any(machine.stalled_source for machine in machines):
        return
    awaits_device = after.failed_devices and DB not in list_quorum_services(before.console.disk)
    if (
        after.database
        and not awaits_device
        and any(m.is_quorate for m in machines)
        and not after.database.is_writable
    ):
        yield "V2: the database does not accept writes after the loss of a node"
    for machine in (machine for machine in machines if machine.is_quorate):
        active = set().union(*(other.active for other in machines if after.are_connected(machine, other)))
        for name in sorted(list_quorum_services(machine.disk)):
            if not list_resources(machine.disk, name) <= active:
                yield f"V2: {name} does not fail over without fencing"


def _check_fencings(world: ExploredWorld) -> Iterator[str]:
    for fencer, victim in world.fencings:
        if victim.daemon and not victim.fault and world.are_connected(fencer, victim):
            yield f"S8: {victim.name} is fenced although it is healthy and reachable"
        if (
            len(world.machines) == 2
            and victim.active
            and not victim.fault
            and _is_in_standby(fencer.state, fencer)
        ):
            yield f"S12: {fencer.name} could serve nothing, but fences {victim.name}, which runs services"


def _check_planned_stops(before: ExploredWorld, after: ExploredWorld) -> Iterator[str]:
    """A command that moves or restarts a service either starts it again or leaves it running."""
    hosts, state = after.locate_services(), after.console and after.console.state
    for name, host in before.locate_services().items():
        if not host or hosts[name] or not state or _is_held(state, get_group(name)):
            continue
        if _list_candidates(after, state, name) and get_group(name) not in before.disturbed:
            yield f"S8: {name} is stopped for a planned change, but does not start again"


def _check_progress(world: ExploredWorld) -> Iterator[str]:
    """If the healthy nodes have quorum, they serve and finish their moves without any repair."""
    state = world.console and world.console.state
    if not state or world.failed_devices:
        return
    # Without a device, nothing removes an impaired node, and an edit may have left a lost one another definition.
    is_unfenced = not world.has_fence_device and bool(state.fence.victims)
    if not world.has_fence_device and any(machine.fault for machine in world.machines.values()):
        return
    is_edited = any(machine.disk != state.config for machine in world.machines.values())
    healthy = [machine for machine in world.machines.values() if machine.is_quorate and not machine.fault]
    if 2 * len(healthy) < len(world.machines) or (world.console not in healthy and state.fence.victims):
        return
    for name, host in world.locate_services().items():
        group = get_group(name)
        if _is_held(state, group) or not _list_candidates(world, state, name):
            continue
        if is_unfenced and (is_edited or name not in list_quorum_services(state.config)):
            continue
        if any(find_caused_fencing(state, record.name) for record in _list_records(state, group)):
            continue
        if _awaits_ordinary_stop(world, state, group):
            continue
        if host is None:
            yield f"L1: {name} stays stopped although a healthy node could run it"
        elif not _accepts_services(state, host) or state.service(name).intent:
            yield f"L3: {name} does not leave {host.name} although a healthy node could run it"


def _awaits_ordinary_stop(world: ExploredWorld, state: ClusterState, group: str) -> bool:
    """Return True if a stop is overdue, and no primary or copy waits for it. Like a failed stop, it fences no node."""
    stopping = {
        record.name
        for record in _list_records(state, group)
        if record.state in (ServiceState.STOPPING, ServiceState.RECOVERABLE)
    }
    return stopping.issubset(SERVICES) and any(stopping & m.overdue for m in world.machines.values())


def _list_candidates(world: ExploredWorld, state: ClusterState, name: str) -> list[ExploredMachine]:
    """Return the healthy nodes that could run a service. For replicated data, the record must vouch for their copy."""
    machines = [m for m in world.machines.values() if not m.fault and _accepts_services(state, m)]
    if not world.database or get_group(name) != DB:
        return machines
    replicas = state.replicas[DB]
    if not replicas.is_verified:
        return []
    record, copies = replicas.record, {(machine.name, machine.data_id) for machine in machines}
    missing = sum((copy.node, copy.data_id) not in copies for copy in record.standbys)
    return (
        machines
        if (record.primary.node, record.primary.data_id) in copies or missing < record.guaranteed
        else []
    )


def _list_records(state: ClusterState, group: str) -> list[ServiceRecord]:
    return [record for record in state.services if get_group(record.name) == group]


def _is_held(state: ClusterState, group: str) -> bool:
    """Return True if the group waits for an operator: by an operator's decision, or after a failed stop."""
    return bool(state.maintenance or state.halt or state.locked) or any(
        record.frozen
        or record.parked
        or record.state in (ServiceState.DISABLED, ServiceState.FAILED)
        or (record.intent and record.intent.goal in ("stop", "disable"))
        for record in _list_records(state, group)
    )


def _is_in_standby(state: ClusterState, machine: ExploredMachine) -> bool:
    return any(standby.nodeid == machine.nodeid for standby in state.drained)


def _accepts_services(state: ClusterState, machine: ExploredMachine) -> bool:
    member = state.member(machine.nodeid)
    return (
        machine.is_quorate
        and member is not None
        and not member.leaving
        and not _is_in_standby(state, machine)
    )


def _has_maintenance_freeze(world: ExploredWorld, state: ClusterState) -> bool:
    """Return True while a node is in maintenance, or its end has not reached the freezes yet or never knew them."""
    if _list_frozen(world) <= world.unended_freezes:
        return True
    return bool(list_active_marks(state)) or any(
        request.id.startswith(RESTORE_REQUEST_PREFIX) for request in state.requests
    )


def _has_cause(world: ExploredWorld, problem: Problem) -> bool:
    """Return True if something in the world, or an earlier step, accounts for a problem of this kind."""
    if problem.key.startswith(DROPPED_UPDATE):  # both sides of a partition must have made one
        return sum(step.split()[0] in EDITS for step in world.path) > 1 and "reconnect" in world.path
    machines, state = world.machines.values(), world.console.state
    verbs = {step.split()[0] for step in world.path}
    absent = {m.name for m in machines if not m.daemon or not world.are_connected(m, world.console)}
    # The loser of a merge rejoins only after its stops have ended.
    absent |= {m.name for m in machines if m.blocked and m.daemon and m.daemon.session.evicted}
    has_fault = any(machine.fault or machine.stalled_source for machine in machines)
    has_failed = bool(verbs & {"crash", "move-by-hand", Fault.STOPS_FAIL, Fault.CANNOT_FORK})
    is_degraded = bool(
        absent or has_fault or not is_serving(world) or not state or state.drained or _is_held(state, DB)
    )
    is_on_probation = state and any(record.early_exits for record in state.services)
    causes = {
        ProblemKind.NO_QUORUM: absent,
        ProblemKind.QUORUM_AT_RISK: absent or world.failed_devices,
        ProblemKind.NODE_OFFLINE: absent.issuperset(problem.subjects),
        ProblemKind.NODE_LOST: absent.issuperset(problem.subjects),
        ProblemKind.FENCING_FAILED: absent.issuperset(problem.subjects),
        ProblemKind.MAINTENANCE: "maintenance-on" in verbs,
        ProblemKind.FULL_STOP: "cluster-stop" in verbs,
        ProblemKind.SERVICES_LOCKED: "lock" in verbs,
        ProblemKind.NODE_STANDBY: "standby" in verbs,
        ProblemKind.NODE_MAINTENANCE: "node-maintenance-on" in verbs,
        ProblemKind.SERVICE_FROZEN: "freeze" in verbs or (state and _has_maintenance_freeze(world, state)),
        ProblemKind.SERVICE_DISABLED: "disable" in verbs,
        ProblemKind.SERVICE_FAILED: Fault.STOPS_FAIL in verbs,
        ProblemKind.SERVICE_UNSTABLE: has_failed,
        ProblemKind.SERVICE_STOPPED: is_degraded,
        ProblemKind.SERVICE_WAITING: is_degraded,
        ProblemKind.SERVICE_RECOVERING: is_degraded or (has_failed and is_on_probation),
        ProblemKind.SERVICE_DEGRADED: is_degraded,
        ProblemKind.REPLICATION: is_degraded,
        ProblemKind.WARNING: has_fault or has_failed or ("resource-move" in verbs and world.disturbed),
    }
    return bool(causes.get(problem.kind))
