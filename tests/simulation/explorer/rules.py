"""The rules that each step must satisfy; docs/dev/explorer.md lists them.

S1, S6 and the invariants of the state must also hold within a step, so the world asserts them after each event.
"""

from collections.abc import Callable, Iterator
from functools import partial

from tests.simulation.explorer.clusters import (
    DB,
    SERVICES,
    WEB,
    get_group,
    list_quorum_services,
    list_resources,
)
from tests.simulation.explorer.machine import ExploredMachine, Fault
from tests.simulation.explorer.remedies import DROPPED_UPDATE, SECOND_INSTANCE
from tests.simulation.explorer.steps import DECISIONS, EDITS, list_banned_nodes, parse_step
from tests.simulation.explorer.view_rules import check_views
from tests.simulation.explorer.world import ExploredWorld

from standfast.cluster.fencing.fence_lease import explain_unsafe_wait
from standfast.cluster.maintenance.node_marks import list_active_marks
from standfast.cluster.maintenance.withdrawal import RESTORE_REQUEST_PREFIX
from standfast.cluster.state import ClusterState
from standfast.cluster.store.fencing_limit import find_caused_fencing
from standfast.cluster.tests.story_machine import BROKEN
from standfast.conf.instances import is_copy
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.services.work.tasks import NotifyCopy, StopService
from standfast.wire.health import Problem, ProblemKind

_INTERRUPTS_SERVICE = {"crash", "move-by-hand", "disable", "stop", "relocate", "restart", "confirm-stopped"}
# The topics of warnings, besides those in remedies.py.
_PENDING_UPDATE, _ONE_DISK, _STRANDED, _HANDOVER = "config-pending", "one-disk", "stranded", "handover"
_STORES_CHANGE = {
    *EDITS,
    *DECISIONS,
    "ban",
    "clear",
    "standby",
    "unstandby",
    "lock",
    "unlock",
    "maintenance-on",
    "maintenance-off",
    "node-maintenance-on",
    "node-maintenance-off",
}
_VACATES_NODE = {"node-stop", "node-stop-remove", "node-remove"}
_PROMISES_START = {"standby", "unstandby", "relocate", "restart", "resource-move"}


def list_violations(before: ExploredWorld, step: str, after: ExploredWorld) -> Iterator[str]:
    """Yield each rule that a step has violated."""
    yield from _check_fencings(after)
    yield from _check_overlaps(before, after)
    yield from _check_failover(before, step, after)
    yield from _check_interruptions(before, step, after)
    yield from _check_acknowledgements(after)
    yield from _check_floating_services(before, step, after)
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
    yield from check_views(before, step, after)


def is_serving(world: ExploredWorld) -> bool:
    """Return True if all services really run, and a replicated database accepts writes."""
    return all(world.locate_services().values()) and (not world.database or world.database.is_writable)


def record_expectations(before: ExploredWorld, step: str, after: ExploredWorld) -> None:
    """Store in `after` what the rules must know of this step when they judge later ones."""
    after.disturbed = {group for group in _list_causes(before, step, after) if not _is_settled(after, group)}
    after.unended_freezes = _list_unended_freezes(before, step, after)
    if step.split(maxsplit=1)[0] in EDITS:  # the operator has read the report of a loss, and has reacted
        documents = before.acknowledged.documents
        after.acknowledged.documents -= {
            document for document in documents if _is_reported(before, document, DROPPED_UPDATE)
        }


def _list_unended_freezes(before: ExploredWorld, step: str, after: ExploredWorld) -> set[str]:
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
    if verb == "cluster-stop":
        return {DB, WEB}
    groups = before.disturbed | ({get_group(service)} if verb in _INTERRUPTS_SERVICE else set())
    for name, host in before.locate_services().items():
        is_lost = host and (host.nodeid in after.inquorate or not after.machines[host.nodeid].daemon)
        # A node that joins can bring a standby or a disable that was decided in the host's absence.
        state = host and after.machines[host.nodeid].state
        is_disabled = (
            state and _is_disabled(state.service(name)) and f"disable {_get_word(name)}" in after.path
        )
        if (
            not host
            or is_lost
            or is_disabled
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


def _is_disabled(record: ServiceRecord) -> bool:
    return record.state is ServiceState.DISABLED or bool(record.intent and record.intent.goal == "disable")


def _get_word(instance: str) -> str:
    """Return the word by which a step names the service of an instance."""
    return instance.partition(":")[2].partition("@")[0]


def _is_settled(world: ExploredWorld, group: str) -> bool:
    state = world.console and world.console.state
    if not state or state.requests or _is_held(state, group):
        return False
    if any(_may_run_on(state, group, victim.nodeid) for victim in state.fence.victims):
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
    is_floating = f"service:{_get_word(name)}" in list_quorum_services(before.machines[nodeid].disk)
    return (
        is_floating
        and not is_copy(name)
        and any(name in machine.truth for n, machine in before.machines.items() if n not in stopped)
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
        is_stuck = _are_stops_stuck(*map(after.machines.get, pair))
        is_ending = overlaps(before, pair) and (is_stuck or not overlaps(after, pair))
        is_replaced = is_stuck and any(_has_stuck_copy(after, nodeid) for nodeid in pair)
        if (
            not (is_ending or is_replaced)
            and not is_apart(after, pair)
            and not _is_overlap_shown(after, pair)
        ):
            yield f"V1: node{pair[0]} and node{pair[1]} have the same resource, although neither is lost"


def _has_stuck_copy(world: ExploredWorld, nodeid: int) -> bool:
    """Return True if a node has failed to stop its copy of a replicated database that requires only quorum."""
    machine = world.machines[nodeid]
    is_broken = any(is_copy(name) and phase == BROKEN for name, phase in machine.truth.items())
    return is_broken and world.database is not None and DB in list_quorum_services(machine.disk)


def _is_overlap_shown(world: ExploredWorld, pair: tuple[int, int]) -> bool:
    """Return True in maintenance mode, which stops nothing, if the status names every service with a shared resource.

    Each shared resource must belong to a service that is shown as running twice. If an edit has moved it to another
    service in the meantime, that one runs only once, and must be shown as waiting for the handover.
    """
    first, second = map(world.machines.get, pair)

    def is_shown(resource: str) -> bool:
        owners = {name for m in (first, second) for name, tree in m.trees.items() if resource in tree}
        doubled = {name for name in owners if _has_warning(world, name, SECOND_INSTANCE)}
        return bool(doubled) and all(_has_warning(world, name, _HANDOVER) for name in owners - doubled)

    shared = first.active & second.active
    return bool(shared and first.state and first.state.maintenance) and all(map(is_shown, shared))


def _are_stops_stuck(first: ExploredMachine, second: ExploredMachine) -> bool:
    """Return True if each resource that both nodes have belongs to a group with a failed or blocked stop."""
    stuck, shared = set(), set()
    for machine in (first, second):
        stuck.update(name for name, phase in machine.truth.items() if phase == BROKEN)
        stuck.update(task.service for task in machine.blocked if isinstance(task, StopService | NotifyCopy))
    for resource in first.active & second.active:
        owners = {name for m in (first, second) for name, tree in m.trees.items() if resource in tree}
        shared.add(bool(set(map(get_group, owners)) & set(map(get_group, stuck))))
    return all(shared)


def _check_failover(before: ExploredWorld, step: str, after: ExploredWorld) -> Iterator[str]:
    """When a healthy cluster loses a node, each quorate partition runs the services with requires="quorum"."""
    was_healthy = before.console is not None and not before.problems
    if step.split(maxsplit=1)[0] not in ("power-loss", "isolate") or not was_healthy:
        return
    if list_banned_nodes(before.console.state):  # H4 covers that
        return
    machines = after.machines.values()
    awaits_receiver = _has_stalled_receiver(after)
    awaits_device = "fence" in after.failed_devices and DB not in list_quorum_services(before.console.disk)
    if (
        after.database
        and not awaits_receiver
        and not awaits_device
        and any(m.is_quorate for m in machines)
        and not after.database.is_writable
    ):
        yield "V2: the database does not accept writes after the loss of a node"
    for machine in (machine for machine in machines if machine.is_quorate):
        active = set().union(*(other.active for other in machines if after.are_connected(machine, other)))
        for name in sorted(list_quorum_services(machine.disk)):
            if awaits_receiver and get_group(name) == DB:
                continue
            if not list_resources(machine.disk, name) <= active:
                yield f"V2: {name} does not fail over without fencing"


def _has_stalled_receiver(world: ExploredWorld) -> bool:
    """Return True if a secondary cannot detach from its primary, which prevents a promotion without fencing."""
    return any(machine.stalled_source for machine in world.machines.values())


def _check_floating_services(before: ExploredWorld, step: str, after: ExploredWorld) -> Iterator[str]:
    """A service with requires="quorum" runs in each quorate partition, whether or not the lost nodes are fenced."""
    if any(machine.fault for machine in after.machines.values()):
        return
    verb = step.split(maxsplit=1)[0]
    for machine in (machine for machine in after.machines.values() if machine.is_quorate):
        state = machine.state
        partition = [member.nodeid for member in state.members]
        victims = [after.machines[victim.nodeid] for victim in state.fence.victims]
        for name in sorted(list_quorum_services(state.config)):
            instance = after.leader if name == DB else name
            resource = min(list_resources(state.config, instance))
            ran, runs = (any(resource in w.machines[n].active for n in partition) for w in (before, after))
            if runs or _is_held(state, get_group(name)):
                continue
            if after.database and get_group(name) == DB and _has_stalled_receiver(after):
                continue
            # A service that the lost node may hold in part keeps running, unless a fault ends it after a warning.
            is_stranded = not all(_is_released_from(victim, state, name) for victim in victims)
            was_foretold = _has_warning(before, name, _STRANDED) and verb not in _PROMISES_START
            if is_stranded and (not ran or was_foretold):
                continue
            if any(other.nodeid in partition for other in _list_candidates(after, state, name)):
                yield f"V3: {name} requires only quorum, but does not run"


def _check_acknowledgements(world: ExploredWorld) -> Iterator[str]:
    """An acknowledged change is in effect, unless the operator is told otherwise."""
    for machine in (machine for machine in world.machines.values() if machine.is_quorate):
        state = machine.state
        for verb, subject in world.acknowledged.list_lost_decisions(state, world.leader):
            yield f'S4: "{verb} {subject}" was acknowledged without a warning, but is not in effect'
        if len(state.members) < len(world.machines):
            continue
        for document in sorted(world.acknowledged.list_lost_documents(state)):
            if not _is_reported(world, document, DROPPED_UPDATE, _PENDING_UPDATE):
                yield f'S4: "{document}" was acknowledged, but is not active, and the status does not say so'


def _is_reported(world: ExploredWorld, document: str, *topics: str) -> bool:
    """Return True if the status says that this version of the configuration is pending, or has been dropped."""
    version = document.partition(",")[0]
    return any(_get_topic(problem) in topics and f"{version} " in problem.text for problem in world.problems)


def _get_topic(problem: Problem) -> str:
    """Return what a warning is about. The key of a node's health warning ends with its check."""
    return problem.key.split()[-1] if problem.key.startswith("health:") else problem.key.partition(":")[0]


def _has_warning(world: ExploredWorld, name: str, *topics: str) -> bool:
    return any(_get_topic(problem) in topics and name in problem.subjects for problem in world.problems)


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
    if not state:
        return
    can_fence = world.has_fence_device and not world.failed_devices
    if not can_fence and any(machine.fault for machine in world.machines.values()):
        return  # nothing removes an impaired node
    unfenced = [
        world.machines[victim.nodeid]
        for victim in state.fence.victims
        if not can_fence or (world.leases and explain_unsafe_wait(state, victim.nodeid))
    ]
    reachable = (
        machine for machine in world.machines.values() if world.are_connected(machine, world.console)
    )
    if 2 * sum(machine.is_quorate and not machine.fault for machine in reachable) < len(world.machines):
        return
    for name, host in world.locate_services().items():
        group = get_group(name)
        if _is_held(state, group) or not _list_candidates(world, state, name):
            continue
        if any(_awaits_fencing(victim, state, name) for victim in unfenced):
            continue
        if any(find_caused_fencing(state, record.name) for record in _list_records(state, group)):
            continue
        if _awaits_ordinary_stop(world, state, group):
            continue
        if host is None:
            yield f"L1: {name} stays stopped although a healthy node could run it"
        elif not _accepts_services(state, host) or state.service(name).intent:
            yield f"L3: {name} does not leave {host.name} although a healthy node could run it"


def _awaits_fencing(victim: ExploredMachine, state: ClusterState, instance: str) -> bool:
    """Return True if a lost node may have a protected resource of the service's group, now or from before an edit."""
    is_involved = victim.known_disk != state.config or _may_run_on(state, get_group(instance), victim.nodeid)
    return is_involved and not _is_released_from(victim, state, instance)


def _is_released_from(victim: ExploredMachine, state: ClusterState, instance: str) -> bool:
    """Return True if a service requires only quorum, and has nothing that the lost node protects or was known to."""
    name = f"service:{_get_word(instance)}"
    for config in (victim.disk, victim.known_disk):
        protected = [other for other in SERVICES if other not in list_quorum_services(config)]
        resources = set().union(*(list_resources(config, other) for other in protected))
        if name in protected or resources & list_resources(state.config, name):
            return False
    return name in list_quorum_services(state.config)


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
        [machine for machine in machines if machine.nodeid not in list_banned_nodes(state)]
        if (record.primary.node, record.primary.data_id) in copies or missing < record.guaranteed
        else []
    )


def _list_records(state: ClusterState, group: str) -> list[ServiceRecord]:
    return [record for record in state.services if get_group(record.name) == group]


def _may_run_on(state: ClusterState, group: str, nodeid: int) -> bool:
    return any(nodeid in record.may_run_on for record in _list_records(state, group))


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


def _has_maintenance_freeze(world: ExploredWorld, state: ClusterState, name: str) -> bool:
    """Return True if node maintenance has frozen a service, and its end has not reached it yet or never knew it."""
    frozen = {instance for instance in _list_frozen(world) if _get_word(instance) == _get_word(name)}
    is_ending = any(request.id.startswith(RESTORE_REQUEST_PREFIX) for request in state.requests)
    return bool(frozen) and (frozen <= world.unended_freezes or bool(list_active_marks(state)) or is_ending)


def _has_cause(world: ExploredWorld, problem: Problem) -> bool:
    """Return True if something in the world, or an earlier step, accounts for a problem of this kind."""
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
    is_banned = state and list_banned_nodes(state)
    is_on_probation = state and any(record.early_exits for record in state.services)

    def holds_for_subjects(condition: Callable[[str], object]) -> bool:
        return bool(problem.subjects) and all(map(condition, problem.subjects))

    def was_named_by(verb: str, subject: str) -> bool:
        return f"{verb} {_get_word(subject) or subject.removeprefix('node')}" in world.path

    def is_frozen(name: str) -> bool:
        return was_named_by("freeze", name) or bool(state and _has_maintenance_freeze(world, state, name))

    are_absent = holds_for_subjects(absent.__contains__)
    causes = {
        ProblemKind.NO_QUORUM: absent,
        ProblemKind.QUORUM_AT_RISK: absent or "quorum" in world.failed_devices,
        ProblemKind.NODE_OFFLINE: are_absent,
        ProblemKind.NODE_LOST: are_absent,
        ProblemKind.FENCING_FAILED: are_absent,
        ProblemKind.MAINTENANCE: "maintenance-on" in verbs,
        ProblemKind.FULL_STOP: "cluster-stop" in verbs,
        ProblemKind.SERVICES_LOCKED: "lock" in verbs,
        ProblemKind.NODE_STANDBY: holds_for_subjects(partial(was_named_by, "standby")),
        ProblemKind.NODE_MAINTENANCE: holds_for_subjects(partial(was_named_by, "node-maintenance-on")),
        ProblemKind.SERVICE_FROZEN: holds_for_subjects(is_frozen),
        ProblemKind.SERVICE_DISABLED: holds_for_subjects(partial(was_named_by, "disable")),
        ProblemKind.SERVICE_FAILED: Fault.STOPS_FAIL in verbs,
        ProblemKind.SERVICE_UNSTABLE: has_failed,
        ProblemKind.SERVICE_STOPPED: is_degraded,
        ProblemKind.SERVICE_WAITING: is_degraded,
        ProblemKind.SERVICE_RECOVERING: is_degraded or (has_failed and is_on_probation),
        ProblemKind.SERVICE_DEGRADED: is_degraded,
        ProblemKind.REPLICATION: is_degraded or is_banned,
        ProblemKind.OVERRIDE: absent and verbs & {"node-stop-remove", "expect-one-vote"},
        ProblemKind.WARNING: has_fault or has_failed,
    }
    edit_count = sum(step.split()[0] in EDITS for step in world.path)
    has_lost_edit = state and world.acknowledged.list_lost_documents(state)
    warning_causes = {
        # A merge cannot tell whether one side's edits include those of the other.
        DROPPED_UPDATE: has_lost_edit or (edit_count > 1 and "reconnect" in verbs),
        _PENDING_UPDATE: has_lost_edit,
        _ONE_DISK: len(machines) == 2 and absent and verbs & _STORES_CHANGE,
        _STRANDED: edit_count and absent,
        _HANDOVER: "resource-move" in verbs and (is_degraded or _is_held(state, WEB)),
        # A node has returned with its services. Only the next probe shows that one was stopped by hand.
        SECOND_INSTANCE: state
        and state.maintenance
        and ("reconnect" in verbs or {"daemon-dies", "node-start"} <= verbs),
    }
    return bool(warning_causes.get(_get_topic(problem), causes.get(problem.kind)))
