"""Run one seed from beginning to end, and shorten the schedule of one that failed."""

import traceback
from collections.abc import Callable
from enum import StrEnum
from functools import partial
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.attributes.values import list_attributes
from standfast.cluster.replication.replica import has_epoch_begun
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.conf.instances import get_configured_name, list_instances
from standfast.devtools.simulation.chronicle import (
    ConditionsChanged,
    FreezesAndDrainsObserved,
    RecoveryPeriodEnded,
)
from standfast.devtools.simulation.config.structured_services import remove_unknown_resources
from standfast.devtools.simulation.faults import fault_effects
from standfast.devtools.simulation.faults.fault import (
    Ask,
    BanService,
    Defect,
    Drain,
    EditService,
    IdleOperation,
    RestartDaemons,
    StopCluster,
)
from standfast.devtools.simulation.full_stop import end_remaining_stop
from standfast.devtools.simulation.idle_operations import IdleOperations
from standfast.devtools.simulation.machine import Machine
from standfast.devtools.simulation.maintenance import end_remaining_maintenance
from standfast.devtools.simulation.rules.convergence import (
    FinalNodeState,
    ServiceExemptions,
    find_convergence_violations,
)
from standfast.devtools.simulation.rules.daemon_restarts import (
    describe_difference,
    find_lasting_difference,
    list_outcomes,
)
from standfast.devtools.simulation.rules.fencing import truncate_at_false_fencing
from standfast.devtools.simulation.rules.rules import evaluate_rules
from standfast.devtools.simulation.rules.verdict import RuleOutcome, format_verdict
from standfast.devtools.simulation.scenario import Scenario, Scheduled, draw_scenario
from standfast.devtools.simulation.scenarios import variants
from standfast.devtools.simulation.scenarios.clones import draw_clone_scenario
from standfast.devtools.simulation.scenarios.faulty_fence_devices import (
    draw_with_faulty_fence_devices,
    draw_with_power_probe,
)
from standfast.devtools.simulation.scenarios.full_stop import draw_full_stop_scenario
from standfast.devtools.simulation.scenarios.maintenance import draw_maintenance_scenario
from standfast.devtools.simulation.scenarios.operations import add_operations, draw_operations_scenario
from standfast.devtools.simulation.scenarios.quorum_disk import draw_quorum_disk_scenario
from standfast.devtools.simulation.scenarios.replication import (
    draw_detach_scenario,
    draw_replication_scenario,
)
from standfast.devtools.simulation.scenarios.requires_quorum import draw_requires_quorum_scenario
from standfast.devtools.simulation.scenarios.self_fencing import draw_self_fencing_scenario
from standfast.devtools.simulation.scenarios.structural import draw_config_edit_scenario, draw_failovers
from standfast.devtools.simulation.scenarios.two_node_partition import draw_two_node_partition
from standfast.devtools.simulation.shortening import minimize_schedule
from standfast.devtools.simulation.world import World
from standfast.services.state.record import ServiceState
from standfast.wire.bans import list_bans
from standfast.wire.operations import Operation
from standfast.wire.reasons import ReasonCode

SETTLE_MS = 400_000  # virtual time allowed for recovery after the last fault
ALONE_MS = 240_000  # virtual time for a quorate partition to recover, at the slowest clock speed
OUTLETS_MS = 60_000  # virtual time for a recovered cluster to restore its outlets
LOOK_MS = 1_000
ADMIN_MS = 7_000  # interval for restarting daemons and machines after the faults
STEPS_MAX = 300_000  # more steps indicate a livelock
TIMING_VARIANTS = 4  # pairs of runs that must differ for a violation of S9
AT_ONCE = 1_000  # events between livelock checks


class ScenarioFamily(StrEnum):
    """The family of scenarios that seeds generate."""

    ANY = "any"  # all faults, with one socket for each machine
    DEVICES = "devices"  # faulty fence devices
    PROBE = "probe"  # the power probe, with faulty devices
    WATCHDOG = "watchdog"  # fence_disk and watchdog leases, with disk faults
    GUESTS = "guests"  # all faults, with virtual machines that migrate in place of services
    ARBITER = "arbiter"  # all faults, with a quorum device that does not run
    QDISK = "qdisk"  # all faults, with a quorum disk that has faults of its own
    NOTES = "notes"  # all faults, with lost records of running services
    LOCKS = "locks"  # all faults, with applications that take locks
    JOBS = "jobs"  # all faults, with a scheduled job
    DISKLESS = "diskless"  # all faults, with diskless machines
    APART = "apart"  # two-node partitions with independent link, switch and router failures
    PARTS = "parts"  # all faults, and machines that lack an agent of a service
    STRUCTURE = "structure"  # services of several resources, structural edits and operators' decisions
    FAILOVERS = "failovers"  # the same clusters, which lose one node after the other
    MAINTENANCE = "maintenance"  # faults and manual moves in and around maintenance mode
    REPLICATION = "replication"  # a replicated database, with cold starts and erased disks
    DETACH = "detach"  # the same with requires="quorum": its lost primary keeps running
    CLONES = "clones"  # clones, primaries, constraints, attributes and capacity
    OPERATIONS = "operations"  # the same clusters, with one operation or defect at a time
    READINESS = "readiness"  # operations or all faults, with readiness results that may be wrong
    STOP = "stop"  # faults and other commands during a full stop
    REQUIRES = "requires"  # services with and without requires="quorum", and missing or failing fence devices


class Result(Struct, frozen=True, kw_only=True):
    """The result of one run."""

    seed: int
    violations: tuple[str, ...]
    virtual_ms: int
    counts: dict[str, int]
    log: tuple[str, ...] = ()


def generate_scenario(seed: int, kind: ScenarioFamily = ScenarioFamily.ANY) -> Scenario:
    """Return the scenario that a seed generates."""
    return add_operations(draw_family_scenario(seed, kind))


def _draw_readiness_scenario(seed: int) -> Scenario:
    draw = (draw_operations_scenario, draw_scenario, draw_clone_scenario)[seed % 3]
    return replace(draw(seed), readiness=True)


_SCENARIO_GENERATORS: dict[ScenarioFamily, Callable[[int], Scenario]] = {
    ScenarioFamily.ANY: draw_scenario,
    ScenarioFamily.DEVICES: draw_with_faulty_fence_devices,
    ScenarioFamily.PROBE: draw_with_power_probe,
    ScenarioFamily.WATCHDOG: draw_self_fencing_scenario,
    ScenarioFamily.GUESTS: variants.draw_with_migrating_guests,
    ScenarioFamily.ARBITER: variants.draw_with_dead_quorum_device,
    ScenarioFamily.QDISK: draw_quorum_disk_scenario,
    ScenarioFamily.NOTES: variants.draw_with_lost_service_list,
    ScenarioFamily.LOCKS: variants.draw_with_locks,
    ScenarioFamily.JOBS: variants.draw_with_jobs,
    ScenarioFamily.DISKLESS: variants.draw_diskless,
    ScenarioFamily.APART: draw_two_node_partition,
    ScenarioFamily.STRUCTURE: draw_config_edit_scenario,
    ScenarioFamily.FAILOVERS: draw_failovers,
    ScenarioFamily.REPLICATION: draw_replication_scenario,
    ScenarioFamily.DETACH: draw_detach_scenario,
    ScenarioFamily.CLONES: draw_clone_scenario,
    ScenarioFamily.OPERATIONS: draw_operations_scenario,
    ScenarioFamily.MAINTENANCE: draw_maintenance_scenario,
    ScenarioFamily.READINESS: _draw_readiness_scenario,
    ScenarioFamily.STOP: draw_full_stop_scenario,
    ScenarioFamily.REQUIRES: draw_requires_quorum_scenario,
    ScenarioFamily.PARTS: variants.draw_with_missing_agents,
}


def draw_family_scenario(seed: int, kind: ScenarioFamily) -> Scenario:
    """Return a seed's scenario without the faults and operations that all families share."""
    return _SCENARIO_GENERATORS[kind](seed)


def run_seed(seed: int, kind: ScenarioFamily = ScenarioFamily.ANY, *, keep_log: bool = False) -> Result:
    """Run the scenario that a seed generates."""
    return run_scenario(generate_scenario(seed, kind), keep_log=keep_log)


def run_scenario(scenario: Scenario, *, keep_log: bool = False) -> Result:
    """Run a scenario: power on the machines, inject the faults and wait for the cluster to recover."""
    world = World(scenario, keep_log=keep_log)
    result = run_world(world)
    if result.violations or not any(
        isinstance(operation, RestartDaemons) for operation in scenario.operations
    ):
        return result
    counts = {**result.counts, "compared": 1}
    return replace(
        result, counts=counts, violations=_compare_with_control(scenario, list_outcomes(world.chronicle))
    )


def _compare_with_control(scenario: Scenario, outcomes: list[frozenset[str]]) -> tuple[str, ...]:
    """S9: each operation has the same outcome as in a run in which no daemon restarts.

    A restart also shifts timers and the random delays of agents and messages, which may decide a race differently. A
    difference therefore counts only if no run with a restart agrees with any without, over several delays.
    """
    restarted, controls = [outcomes], [_replay_operations(scenario, 0, is_skipped=True)]
    for variant in range(1, TIMING_VARIANTS):
        if any(restarted_set in controls for restarted_set in restarted):
            return ()
        restarted.append(_replay_operations(scenario, variant, is_skipped=False))
        controls.append(_replay_operations(scenario, variant, is_skipped=True))
    if (number := find_lasting_difference(restarted, controls)) is None:
        return ()
    difference = describe_difference(outcomes[number], controls[0][number])
    return (f"S9 after operation {number + 1}, {scenario.operations[number]}: {difference}",)


def _replay_operations(scenario: Scenario, variant: int, *, is_skipped: bool) -> list[frozenset[str]]:
    """Repeat a run to the end of its operations, with other delays after each restart, and return their outcomes."""
    operations = tuple(
        replace(operation, is_skipped=is_skipped, variant=variant)
        if isinstance(operation, RestartDaemons)
        else operation
        for operation in scenario.operations
    )
    with World(replace(scenario, operations=operations)) as world:
        _simulate_faults_and_operations(world)
        return list_outcomes(world.chronicle)


def run_world(world: World) -> Result:
    """Run a world to completion and check the rules."""
    violations: list[str] = []
    try:
        with world:
            violations = simulate_until_settled(world)
    except Exception as error:  # noqa: BLE001 - whatever the core raises is what is looked for
        violations = [f"BUG at {world.time.now_ms} ms: {_describe_exception(error)}"]
    if len(truncate_at_false_fencing(world.chronicle)) < len(world.chronicle):
        world.counts["fencing: deceived"] += 1
        violations = [line for line in violations if line.startswith("BUG")]
    broken = [
        format_verdict(v) for v in evaluate_rules(world.chronicle) if v.judgement is not RuleOutcome.HELD
    ]
    return Result(
        seed=world.scenario.seed,
        violations=(*broken, *violations),
        virtual_ms=world.time.now_ms,
        counts={**world.counts, "steps": world.steps},
        log=tuple(world.time.log),
    )


def simulate_until_settled(world: World) -> list[str]:
    """Run the simulation to its end and return the problems that remain."""
    violations = _simulate_faults_and_operations(world)
    if not violations:
        violations = _recover_with_operator(world) or _await_outlets(world)
        world.chronicle.append(RecoveryPeriodEnded(world.time.now_ms))
    return violations


def _await_outlets(world: World) -> list[str]:
    """Give the cluster time to restore the outlets that are still off. S19 judges the result."""
    until_ms = world.time.now_ms + OUTLETS_MS
    while world.sockets.has_outlet_off() and world.time.now_ms < until_ms:
        if not _advance_until(world, world.time.now_ms + LOOK_MS):
            return [_describe_livelock(world)]
    return []


def _simulate_faults_and_operations(world: World) -> list[str]:
    scenario = world.scenario
    late_ms = scenario.late_starts_ms or tuple(0 for _ in world.machines)
    for at_ms, machine in zip(late_ms, world.machines.values(), strict=True):
        world.time.call_at(at_ms, partial(world.power_on, machine))
        if scenario.locks:
            world.locks.start(machine)
        if scenario.jobs:
            world.jobs.start(machine)
    for scheduled in scenario.schedule:
        world.time.call_at(scheduled.at_ms, partial(fault_effects.inject_fault, world, scheduled.fault))
    if not _advance_until(world, scenario.faults_end_ms):
        return [_describe_livelock(world)]
    fault_effects.end_faults(world)
    if any(isinstance(scheduled.fault, StopCluster) for scheduled in scenario.schedule):
        world.agents.defects.repair()
        if violations := end_remaining_stop(world, lambda ms: _advance_until(world, world.time.now_ms + ms)):
            return violations
        fault_effects.start_everything(world)
    violations = _recover_unattended(world)
    if not violations and (scenario.operations or _has_defects(world)):
        violations = IdleOperations(world, lambda ms: _advance_until(world, world.time.now_ms + ms)).run()
    world.agents.defects.repair()
    world.chronicle.append(ConditionsChanged(world.time.now_ms))
    return violations


def _has_defects(world: World) -> bool:
    return any(world.agents.defects.exist(machine.disk) for machine in world.machines.values())


def _recover_unattended(world: World) -> list[str]:
    """Let the cluster recover unattended, fencing missing nodes, and return the violations.

    Machines that are neither members nor victims (they left, were rejected or were fenced manually) are
    powered on. So are victims, if there is no fence device, or if an operator or the failover domains have left the
    only other node nothing to run, so that it defers the fencing. The same goes for a machine without a daemon, whose
    peer has just started.
    """
    until_ms = world.time.now_ms + ALONE_MS
    while world.time.now_ms < until_ms:
        if not _advance_until(world, world.time.now_ms + LOOK_MS):
            return [_describe_livelock(world)]
        end_remaining_maintenance(world)
        state = _find_quorate_state(world)
        if state is None and _has_vote_majority(world):
            continue
        if state is None or not find_convergence_violations(
            collect_final_states(world), _collect_exemptions(world)
        ):
            return []
        if _needs_operator(world) and _find_converged_state(world) is not None:
            return []
        for machine in world.machines.values():
            if state.member(machine.nodeid) is None and not _will_be_fenced(world, state, machine):
                fault_effects.start(world, machine)
    if _find_quorate_state(world) is None:
        return ["L1 those that are there could be quorate, and do not begin"]
    return [
        f"L1 node {s.nodeid} was not brought back" for s in collect_final_states(world) if s.state is None
    ]


def _will_be_fenced(world: World, state: ClusterState, machine: Machine) -> bool:
    victim = state.fence.victim(machine.nodeid)
    if victim is None or not world.scenario.has_fence_device:
        return False
    if victim.deferral and victim.incarnation is None and machine.powered:
        return False
    return not (victim.deferral and (_needs_operator(world) or are_members_outside_all_domains(state)))


def are_members_outside_all_domains(state: ClusterState) -> bool:
    """Whether restricted failover domains keep every service that is not disabled off all members."""
    names = [state.name_of(member.nodeid) for member in state.members]
    closed = {domain.name for domain in state.config.rm.domains if not any(map(domain.allows, names))}
    disabled = {record.name for record in state.services if record.state is ServiceState.DISABLED}
    return all(service.domain in closed or service.name in disabled for service in state.config.rm.services)


def _recover_with_operator(world: World) -> list[str]:
    """Keep restarting machines and daemons that are down, and return the remaining violations."""
    deadline_ms = world.time.now_ms + SETTLE_MS
    admin_ms = world.time.now_ms
    still = ["L2 nobody looked"]
    while still and world.time.now_ms < deadline_ms:
        if world.time.now_ms >= admin_ms:
            admin_ms += ADMIN_MS
            fault_effects.start_everything(world)
            if _needs_operator(world) and (state := _find_converged_state(world)) is not None:
                clear_recovery_blockers(world, state)
            if world.corrupted:
                fault_effects.send_noop_requests(world)
        if not _advance_until(world, world.time.now_ms + LOOK_MS):
            return [_describe_livelock(world), *still]
        still = find_convergence_violations(collect_final_states(world), _collect_exemptions(world))
        if end_remaining_maintenance(world):
            still.append("L1 maintenance mode does not end")
        if not still and (state := _find_quorate_state(world)) is not None:
            still = world.policy.list_convergence_violations(state, world.machines.values())
        if world.agents.database is not None:
            still += world.agents.database.list_convergence_violations()
        if world.quorum_disk is not None:
            still += world.quorum_disk.list_convergence_violations()
        if world.scenario.locks and not still:
            still = [
                f"L3 {m.name} gets no lock"
                for m in world.machines.values()
                if not world.locks.has_recovered(m)
            ]
    return still


def _needs_operator(world: World) -> bool:
    """Whether the scenario may leave freezes, drains, bans or blocked services, which only an operator can clear."""
    scenario = world.scenario
    is_edited = any(
        isinstance(scheduled.fault, BanService | Defect | EditService) for scheduled in scenario.schedule
    )
    return scenario.structural or is_edited or bool(scenario.operations)


def _has_vote_majority(world: World) -> bool:
    """Whether the running daemons have a majority of both the configured and the expected votes."""
    there = sum(world.votes[m.nodeid] for m in world.machines.values() if m.has_true_identity)
    states = [m.daemon.participant.session.state for m in world.machines.values() if m.daemon is not None]
    expected = max((state.ballot.expected for state in states if state is not None), default=0)
    all_votes = sum(world.votes.values()) + world.scenario.silent_votes
    if there and world.quorum_disk is not None:
        there += world.scenario.silent_votes
    return 2 * there > max(all_votes, expected) or (world.scenario.two_node and there > 0)


def _find_quorate_state(world: World) -> ClusterState | None:
    """Return the state of the quorate partition, or None if there is none."""
    for machine in world.machines.values():
        if machine.daemon is not None and machine.daemon.participant.session.quorate:
            state = _synced_state(machine)
            if state is not None:
                return state
    return None


def _find_converged_state(world: World) -> ClusterState | None:
    """Return the state if all nodes are online and have the same one."""
    state, *others = map(_synced_state, world.machines.values())
    if state is None or any(other != state for other in others):
        return None
    online = sum(member.status is MemberStatus.ONLINE for member in state.members)
    return state if online == len(world.machines) else None


def collect_final_states(world: World) -> tuple[FinalNodeState, ...]:
    """Return the final state of each machine."""
    return tuple(
        FinalNodeState(
            nodeid=m.nodeid,
            state=_synced_state(m),
            services=m.services,
            roles=m.roles,
            offers=_has_pending_config(m),
            holds_answers=m.daemon is not None and bool(m.daemon.participant.store_work.answers),
            resources=frozenset(m.resources),
        )
        for m in world.machines.values()
    )


def minimize_failing_scenario(
    scenario: Scenario, is_enough: Callable[[], bool] = lambda: False, rule: str = ""
) -> Scenario:
    """Return the shortest schedule found that still breaks `rule` or one of the same rules; stop when `is_enough`."""
    rules = {rule} if rule else list_violated_rules(run_scenario(scenario).violations)

    def build(items: tuple[Scheduled | IdleOperation, ...]) -> Scenario:
        schedule = tuple(scheduled for scheduled in items if isinstance(scheduled, Scheduled))
        operations = tuple(scheduled for scheduled in items if not isinstance(scheduled, Scheduled))
        return replace(scenario, schedule=schedule, operations=operations)

    def shows(items: tuple[Scheduled | IdleOperation, ...]) -> bool:
        return bool(list_violated_rules(run_scenario(build(items)).violations) & rules)

    return (
        build(minimize_schedule((*scenario.schedule, *scenario.operations), shows, is_enough))
        if rules
        else scenario
    )


def list_violated_rules(violations: tuple[str, ...]) -> set[str]:
    """Return the names of the rules that were broken."""
    return {line.split()[0] for line in violations}


def _collect_exemptions(world: World) -> ServiceExemptions:
    return ServiceExemptions(
        asked=world.operators.list_requested_operations(),
        stuck=frozenset(world.agents.stuck),
        has_constraints=world.scenario.policy is not None or _needs_operator(world),
    )


def _has_pending_config(machine: Machine) -> bool:
    """Whether the daemon still has a newer configuration than the cluster, which may be taken."""
    return machine.daemon is not None and machine.daemon.participant.own_work.startup_offer is not None


def _synced_state(machine: Machine) -> ClusterState | None:
    if machine.daemon is None or not machine.has_true_identity:
        return None
    session = machine.daemon.participant.session
    return session.state if has_epoch_begun(session) else None


def _advance_until(world: World, until_ms: int) -> bool:
    """Advance virtual time. Return False on a livelock."""
    while world.time.now_ms < until_ms:
        look_ms = min(until_ms, world.time.now_ms + LOOK_MS)
        while not world.time.advance(look_ms, AT_ONCE):
            if world.steps > STEPS_MAX:
                return False
        world.idleness.look()
    return world.steps <= STEPS_MAX


def _describe_livelock(world: World) -> str:
    return f"L2 at {world.time.now_ms} ms: livelock"


def _describe_exception(error: Exception) -> str:
    """Describe an exception and the last line of Standfast code in its traceback."""
    frame = traceback.extract_tb(error.__traceback__)[-1]
    place = "/".join(Path(frame.filename).parts[-2:])
    text = " ".join(traceback.format_exception_only(error)[-1].split())
    return f"{text}, at {place}:{frame.lineno} in {frame.name}: {frame.line}"


def clear_recovery_blockers(world: World, state: ClusterState) -> None:
    """Record the decisions in effect; then undrain, unban, unfreeze, stop what has failed, and remove what has no agent."""
    machine, operators = next(iter(world.machines.values())), world.operators
    in_effect = (
        *(("freeze", record.name) for record in state.services if record.frozen),
        *(("drain", f"node{drain.nodeid}") for drain in state.drained),
    )
    subjects = (*(s.name for s in list_instances(state.config)), *(node.name for node in state.config.nodes))
    world.chronicle.append(FreezesAndDrainsObserved(world.time.now_ms, subjects, in_effect))
    for drain in state.drained:
        world.send_operator_request(
            machine, operators.drain_request(machine, Drain(machine.nodeid, drain.nodeid, drained=False))
        )
    for ban in list_bans(list_attributes(state)):
        fault_effects.write_ban(world, machine, ban, is_cleared=True)
    for record in state.services:
        is_stuck = record.state in (ServiceState.FAILED, ServiceState.DISABLED) and record.may_run_on
        is_blocked = record.state is ServiceState.FAILED and record.because.code is ReasonCode.ON_FAIL_BLOCK
        if record.frozen or is_blocked or (is_stuck and record.name in world.agents.stuck):
            ask = Ask(machine.nodeid, Operation.UNFREEZE if record.frozen else Operation.DISABLE, 0, None)
            name = get_configured_name(record.name) if record.frozen else record.name
            world.send_operator_request(machine, operators.service_request(machine, ask, name))
    if world.agents.database is not None:  # L7 requires that it runs
        for record in state.services:
            if record.state is ServiceState.DISABLED and not record.may_run_on:
                ask = Ask(machine.nodeid, Operation.ENABLE, 0, None)
                world.send_operator_request(machine, operators.service_request(machine, ask, record.name))
    has_edited_trees = world.scenario.structural and world.scenario.policy is None
    if has_edited_trees and remove_unknown_resources(state.config).rm != state.config.rm:
        world.send_operator_request(machine, operators.config_request(machine, remove_unknown_resources))
