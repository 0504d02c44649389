"""Variants of the general scenario: a dead quorum device, lost notes, missing agents, locks, guests, diskless nodes."""

from random import Random

from msgspec.structs import replace

from standfast.devtools.simulation.config.configs import FIRST_GUEST
from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.faults.fault import Fault
from standfast.devtools.simulation.scenario import QUIET_MS, SETTLED_MS, Scenario, Scheduled, draw_scenario
from standfast.ids import NodeId
from standfast.wire.operations import Operation

LOSSES_MAX = 4
FAULTS_MAX = 4
MIGRATIONS_MAX = 12
ARBITER_SHARE = 0.1
ALL_SHARE = 0.6  # of the clusters in which no machine has a disk
BARE_SHARE = 0.3  # of the scenarios with power failures only
OFF_MS = (50, 50, 2_000, 15_000, 40_000, 90_000)
BOOT_MS = ((500, 3_000), (500, 3_000), (10_000, 20_000), (10_000, 60_000))


def draw_with_dead_quorum_device(seed: int) -> Scenario:
    """Generate the scenario with a dead quorum device, which has the votes of ffsplit or of lms.

    Nobody changes votes meanwhile: corosync does not take that beside a quorum device.
    """
    scenario = draw_scenario(seed)
    votes = Random(f"{seed} arbiter").choice((1, scenario.nodes - 1))
    schedule = tuple(s for s in scenario.schedule if not isinstance(s.fault, faults.AskVotes))
    return replace(scenario, two_node=False, votes=(), silent_votes=votes, schedule=schedule)


def draw_with_lost_service_list(seed: int) -> Scenario:
    """Generate the scenario in which daemons die and lose their record of running services."""
    scenario = draw_scenario(seed)
    rng = Random(f"{seed} notes")
    end_ms = max((2 * SETTLED_MS, *(scheduled.at_ms for scheduled in scenario.schedule)))
    schedule = list(scenario.schedule)
    for _ in range(rng.randint(1, LOSSES_MAX)):
        at_ms, node = rng.randint(SETTLED_MS, end_ms), NodeId(rng.randint(1, scenario.nodes))
        schedule.append(Scheduled(at_ms, faults.KillDaemon(node, rng.choice((50, 500, 2_500, 14_000)))))
        schedule.append(Scheduled(at_ms, faults.NotesLost(node)))
    return replace(scenario, schedule=tuple(sorted(schedule, key=lambda s: s.at_ms)))


def draw_with_locks(seed: int) -> Scenario:
    """Generate the scenario with applications that take locks. Every fourth has diskless machines and cold starts."""
    return replace(draw_scenario(seed) if seed % 4 else draw_diskless(seed), locks=True)


def draw_with_jobs(seed: int) -> Scenario:
    """Generate the scenario with a scheduled job that every machine tries to run."""
    return replace(draw_scenario(seed), jobs=True)


def draw_with_missing_agents(seed: int) -> Scenario:
    """Generate the scenario in which machines temporarily lack an agent, or have one that needs Pacemaker."""
    scenario = draw_scenario(seed)
    rng = Random(f"{seed} parts")
    end_ms = max((2 * SETTLED_MS, *(scheduled.at_ms for scheduled in scenario.schedule)))
    schedule = list(scenario.schedule)
    for _ in range(rng.randint(1, FAULTS_MAX)):
        node, agents = (
            NodeId(rng.randint(1, scenario.nodes)),
            rng.choice((faults.Agents.NONE, faults.Agents.PACEMAKERS)),
        )
        differ = faults.AgentsDiffer(node, agents, rng.choice((4_000, 12_000, 60_000)))
        schedule.append(Scheduled(rng.randint(0, end_ms), differ))
    return replace(scenario, schedule=tuple(sorted(schedule, key=lambda s: s.at_ms)))


def draw_with_migrating_guests(seed: int) -> Scenario:
    """Generate the scenario with virtual machines for a seed: what `draw_scenario` draws for it, with migrations."""
    scenario = draw_scenario(seed)
    rng = Random(f"{seed} guests")
    end_ms = max((2 * SETTLED_MS, *(scheduled.at_ms for scheduled in scenario.schedule)))
    migrations = tuple(
        Scheduled(rng.randint(SETTLED_MS, end_ms), _draw_migration_request(rng, scenario))
        for _ in range(rng.randint(1, MIGRATIONS_MAX))
    )
    schedule = (
        *(replace(s, fault=_retarget_fault_to_guest(s.fault)) for s in scenario.schedule),
        *migrations,
    )
    return replace(scenario, guests=True, schedule=tuple(sorted(schedule, key=lambda s: s.at_ms)))


def _draw_migration_request(rng: Random, scenario: Scenario) -> Fault:
    by, target = (NodeId(rng.randint(1, scenario.nodes)) for _ in range(2))
    return faults.Ask(by, Operation.MIGRATE, FIRST_GUEST + rng.randrange(scenario.services), target)


def _retarget_fault_to_guest(fault: Fault) -> Fault:
    """The same fault for a guest. None is removed from the configuration, since it would run on."""
    match fault:
        case faults.UpdateFile(kind="remove"):
            return replace(fault, kind="touch")
        case faults.UpdateFile() | faults.Ask() | faults.ServiceDies() | faults.ResourceBroken():
            return replace(fault, service=fault.service + FIRST_GUEST)
        case _:
            return fault


def draw_diskless(seed: int) -> Scenario:
    """Generate the scenario with diskless machines and total power losses."""
    rng = Random(f"{seed} diskless")
    scenario = draw_with_dead_quorum_device(seed) if rng.random() < ARBITER_SHARE else draw_scenario(seed)
    ids = [NodeId(n) for n in range(1, scenario.nodes + 1)]
    some = tuple(sorted(rng.sample(ids, rng.randint(1, len(ids)))))
    diskless = tuple(ids) if rng.random() < ALL_SHARE else some
    schedule = (
        ()
        if rng.random() < BARE_SHARE
        else tuple(_replace_restart_with_reboot(s, diskless) for s in scenario.schedule)
    )
    end_ms = max((2 * SETTLED_MS, *(scheduled.at_ms for scheduled in schedule)))
    if not schedule:
        updates = (faults.UpdateFile(rng.choice(ids), 0, "touch") for _ in range(rng.randint(0, 3)))
        schedule = tuple(Scheduled(rng.randint(SETTLED_MS, end_ms), update) for update in updates)
    cuts = tuple(
        Scheduled(
            end_ms + 1_000 + rng.randint(0, 30_000), faults.PowerCut(tuple(rng.choice(OFF_MS) for _ in ids))
        )
        for _ in range(rng.choice((1, 1, 2)))
    )
    return replace(
        scenario,
        diskless=diskless,
        copy_version=rng.choice((1, 1, 2, 4)),
        copy_late_ms=rng.choice((None, 100, 5_000, 60_000)),
        boot_ms=rng.choice(BOOT_MS),
        schedule=tuple(sorted((*schedule, *cuts), key=lambda s: s.at_ms)),
        faults_end_ms=max(scenario.faults_end_ms, *(cut.at_ms for cut in cuts)) + QUIET_MS,
    )


def _replace_restart_with_reboot(scheduled: Scheduled, diskless: tuple[NodeId, ...]) -> Scheduled:
    """Let a machine without a disk boot where another one's daemon would only be restarted."""
    match scheduled.fault:
        case faults.KillDaemon(nodeid=nodeid, away_ms=away_ms) if nodeid in diskless and away_ms:
            return replace(scheduled, fault=faults.Crash(nodeid, away_ms))
        case _:
            return scheduled
