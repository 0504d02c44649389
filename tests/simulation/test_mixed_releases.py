"""The real cores of all releases in one cluster, in virtual time, upgraded and downgraded in every order.

Scripted scenarios check after each step that a service has one owner and that all replicas agree.
The seeded simulator adds its faults and all its rules.
"""

import os
from collections.abc import Sequence
from itertools import permutations, product
from random import Random

import pytest
from tests.simulation.mixed_releases import Cores, Install, MixedWorld, StoryMachine, draw_mixed
from tests.simulation.released_core import ReleasedCore
from tests.support.releases import (
    ALL_RELEASES,
    COMMITS,
    CURRENT,
    EARLY_RELEASES,
    extract_release,
    has_history,
)
from tests.support.tiers import mark_long_after

from standfast.cluster import participant
from standfast.cluster.participant_events import ManagerSwitched, ReadinessChecked
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.story_world import state_of
from standfast.devtools.simulation.chronicle import AgentCalled, ConditionsChanged
from standfast.devtools.simulation.faults.fault import Crash, Fault, KillDaemon, PowerCut
from standfast.devtools.simulation.run import ScenarioFamily, run_world
from standfast.devtools.simulation.scenario import Scenario, Scheduled
from standfast.wire.readiness import ServiceResult

MIXTURES = [one for one in product(ALL_RELEASES, repeat=3) if CURRENT in one and len(set(one)) > 1]
ORDERS = mark_long_after(2, permutations((1, 2, 3)))
# The other families use features that exclude the early releases.
RELEASED_FAMILIES = [
    family
    for family in ScenarioFamily
    if family
    not in ("watchdog", "qdisk", "locks", "clones", "maintenance", "replication", "probe", "stop", "requires")
]
SEEDS = int(os.environ.get("STANDFAST_MIXED_SEEDS", "4"))  # for each kind and set of releases
SETTING = ("nodes 1 2 3", "service web", "service db", "service mail depend=db")


def sample_mixtures(mixtures):
    """Return the parameters of a test, with all but every seventh in the long tier."""
    return [pytest.param(one, marks=[pytest.mark.long] * (n % 7 > 0)) for n, one in enumerate(mixtures)]


@pytest.fixture(name="cores", scope="module")
def _cores(tmp_path_factory: pytest.TempPathFactory) -> Cores:
    """Empty in a shallow clone: then all nodes run the checkout, and a warning says so."""
    directory = tmp_path_factory.mktemp("releases")
    return {
        one: ReleasedCore(extract_release(one, directory / str(one), "src"))
        for one in COMMITS
        if has_history()
    }


class Cluster:
    """Three nodes with three services."""

    def __init__(self, cores: Cores, releases: Sequence[int]) -> None:
        self.cores = cores
        self.story = ClusterStory()
        self.said: list[str] = []
        self.tell(*SETTING)
        world = self.story.world
        for node, release in zip(world.cluster.nodes, releases, strict=True):
            world.machines[node.nodeid] = machine = StoryMachine(node.nodeid, world.cluster)
            machine.installed = cores.get(release)
        self.machines = world.machines
        self.tell("begin")

    def tell(self, *commands: str) -> None:
        for command in commands:
            self.said += self.story.narrator(command)

    def install(self, nodeid: int, release: int) -> None:
        self.machines[nodeid].installed = self.cores.get(release)
        self.tell(f"daemon {nodeid} dies", f"daemon {nodeid} starts")

    def owners(self) -> dict[str, int]:
        return {name: nodeid for nodeid, machine in self.machines.items() for name in machine.truth}

    def protocols(self) -> set[int]:
        return {state_of(machine).protocol for machine in self.machines.values() if machine.daemon}


@pytest.mark.parametrize("order", ORDERS, ids=str)
@pytest.mark.parametrize("old", COMMITS)
def test_upgrade_and_downgrade_touch_no_service(cores: Cores, old: int, order: tuple[int, ...]) -> None:
    cluster = Cluster(cores, [old] * 3)
    before, cluster.said, spoken = cluster.owners(), [], []
    for release in (CURRENT, old):
        for nodeid in order:
            cluster.install(nodeid, release)
            cluster.tell("time 20000")
            spoken += cluster.protocols()
    assert len(before) == 3
    assert cluster.owners() == before
    assert [
        line for line in cluster.said if any(deed in line for deed in (" starts ", " stops ", " fences "))
    ] == []
    assert spoken == ([old, old, CURRENT, old, old, old] if cores else [CURRENT] * 6)


@pytest.mark.parametrize("old", COMMITS)
def test_entry_in_flight_during_a_downgrade_is_discarded_by_all(cores: Cores, old: int) -> None:
    cluster = Cluster(cores, [CURRENT] * 3)
    world, joiner, before = cluster.story.world, cluster.machines[1], cluster.owners()
    joiner.installed = cores.get(old)
    cluster.tell("daemon 1 dies")
    world.start_daemon(joiner)
    world.network.form_views()
    world.feed(cluster.machines[3], ReadinessChecked(results=(ServiceResult(name="service:web"),)))
    cluster.tell("time 20000")
    assert joiner.skipped == (1 if cores and old < 5 else 0)  # protocol 5 can read the entry
    assert len({state_of(machine).index for machine in cluster.machines.values()}) == 1
    assert (cluster.owners(), cluster.protocols()) == (before, {old if cores else CURRENT})


@pytest.mark.parametrize("releases", sample_mixtures(permutations(ALL_RELEASES, 3)), ids=str)
def test_protocol_follows_the_oldest_member(cores: Cores, releases: tuple[int, ...]) -> None:
    cluster = Cluster(cores, releases)
    oldest, older = (releases.index(one) + 1 for one in sorted(releases)[:2])
    spoken = [*cluster.protocols()]
    cluster.install(oldest, CURRENT)
    for command in ("time 1000", f"dies {older}", f"boots {older}"):
        cluster.tell(command, "time 20000")
        spoken += cluster.protocols()
    low, middle, high = sorted(releases) if cores else [CURRENT] * 3
    assert spoken == [low, middle, high, middle]


@pytest.mark.parametrize("releases", sample_mixtures(MIXTURES), ids=str)
@pytest.mark.parametrize("lost", [1, 2, 3])
def test_mixed_cluster_obeys_operators_and_survives_each_node(
    cores: Cores, releases: tuple[int, ...], lost: int
) -> None:
    cluster = Cluster(cores, [min(releases)] * 3)
    for nodeid, release in enumerate(releases, 1):
        if release != min(releases):
            cluster.install(nodeid, release)
    new, old = releases.index(CURRENT) + 1, releases.index(min(releases)) + 1
    cluster.tell(f"ask -r web by={old} on={new}", "check web failed", f"ask -r web by={new} on={old}")
    assert cluster.owners()["web"] == old
    cluster.tell("check web failed", f"drain {old} by={new}")
    assert old not in cluster.owners().values()
    cluster.tell(
        f"undrain {old} by={old}", f"update by={new} version=2 add=ftp", f"churn db by={old} times=4"
    )
    cluster.tell(f"dies {lost}", "time 20000", f"boots {lost}", "time 20000")
    assert sorted(cluster.owners()) == ["db", "ftp", "mail", "web"]
    assert {state_of(machine).config.config_version for machine in cluster.machines.values()} == {2}


@pytest.mark.parametrize("kind", [ScenarioFamily.ANY, ScenarioFamily.GUESTS, ScenarioFamily.DEVICES], ids=str)
@pytest.mark.parametrize(
    "earlier", mark_long_after(2, [tuple(COMMITS), *((one,) for one in reversed(COMMITS))]), ids=str
)
def test_no_seed_with_mixed_releases_breaks_a_rule(
    cores: Cores, earlier: tuple[int, ...], kind: ScenarioFamily
) -> None:
    first = 100_000 * sum(earlier) + 10_000 * RELEASED_FAMILIES.index(kind)
    results = [
        run_world(MixedWorld(*draw_mixed(seed, kind, earlier), cores)) for seed in range(first, first + SEEDS)
    ]
    assert [(r.seed, line) for r in results for line in r.violations] == []


# Locks are left out: the lock manager is not part of the core that `ReleasedCore` runs.
@pytest.mark.parametrize("kind", ["structure", "clones", "maintenance", "replication"])
@pytest.mark.parametrize(
    "old", mark_long_after(1, [one for one in reversed(COMMITS) if one not in EARLY_RELEASES])
)
@pytest.mark.timeout(600)
def test_replicas_of_a_recent_release_never_diverge(cores: Cores, kind: str, old: int) -> None:
    first = 1_000_000 + 10_000 * list(ScenarioFamily).index(kind)
    results = [
        run_world(MixedWorld(*draw_mixed(seed, ScenarioFamily(kind), (old,)), cores))
        for seed in range(first, first + SEEDS // 2)
    ]
    assert [(r.seed, line) for r in results for line in r.violations] == []


@pytest.mark.parametrize("old", EARLY_RELEASES)
@pytest.mark.parametrize(
    "fault",
    [Crash(1, 50), KillDaemon(1, 50), PowerCut((50, 5_000, 9_000))],
    ids=["reboot", "restart", "cold-start"],
)
def test_earlier_release_cannot_join_a_cluster_with_clones(cores: Cores, old: int, fault: Fault) -> None:
    schedule = (Scheduled(10_000, fault), Scheduled(40_000, Crash(1, 50)))
    scenario = Scenario(
        seed=old, nodes=3, services=4, structural=True, policy=4, schedule=schedule, faults_end_ms=41_000
    )
    world = MixedWorld(scenario, [Install(9_000, 1, old), Install(39_000, 1, CURRENT)], cores)

    violations = run_world(world).violations

    assert world.counts["roles: promote done"]
    assert [line[:2] for line in violations] == (["N1"] if cores else [])  # the refusal
    assert all("protocol" in line for line in violations)
    calls = [step for step in world.chronicle if isinstance(step, AgentCalled) and step.nodeid == 1]
    assert not cores or not [call for call in calls if call.starts and 10_000 < call.at_ms < 39_000]


def switch_manager(cluster: Cluster, *nodeids: int, stopped: bool) -> None:
    for nodeid in nodeids:
        cluster.story.world.feed(cluster.machines[nodeid], ManagerSwitched(stopped=stopped))
        cluster.tell("time 1")


def test_members_without_rgmanager_vote_and_fence_but_run_nothing() -> None:
    cluster = Cluster({}, [CURRENT] * 3)
    switch_manager(cluster, 1, 2, stopped=True)
    assert list(cluster.owners().values()) == [3] * 3
    cluster.tell("dies 3", "time 20000")
    assert (cluster.owners(), state_of(cluster.machines[1]).fence.victims) == ({}, ())
    switch_manager(cluster, 2, stopped=False)
    assert list(cluster.owners().values()) == [2] * 3


def test_stopping_rgmanager_stops_locked_services() -> None:
    cluster = Cluster({}, [CURRENT] * 3)
    cluster.tell("lock by=1")
    switch_manager(cluster, 1, 2, 3, stopped=True)
    assert cluster.owners() == {}


@pytest.mark.parametrize("old", EARLY_RELEASES)
def test_earlier_release_cannot_join_while_rgmanager_is_stopped(cores: Cores, old: int) -> None:
    cluster = Cluster(cores, [CURRENT] * 3)
    switch_manager(cluster, 1, stopped=True)
    cluster.install(3, old)
    assert cluster.protocols() == {CURRENT}
    assert 1 not in cluster.owners().values()


@pytest.mark.parametrize("seed", range(SEEDS))
@pytest.mark.parametrize("is_mixed", [False, True])
def test_rgmanager_stops_and_starts_amid_faults(cores: Cores, is_mixed: bool, seed: int) -> None:
    scenario, installs = draw_mixed(seed, RELEASED_FAMILIES[seed % len(RELEASED_FAMILIES)], (2,))
    # Old nodes are only upgraded here: one that tried to rejoin could be refused.
    installs = [one for one in installs if is_mixed and (one.at_ms == 0 or one.release == CURRENT)]
    world, rng = MixedWorld(scenario, installs, cores), Random(seed)

    def record_switch() -> None:
        world.chronicle.append(ConditionsChanged(at_ms=world.time.now_ms, nodes=tuple(world.machines)))

    def switch(probability: float) -> None:
        record_switch()
        for machine in world.machines.values():
            if machine.daemon is not None and machine.core is participant:
                world.deliver_event(
                    machine, machine.daemon.incarnation, ManagerSwitched(stopped=rng.random() < probability)
                )

    for install in installs:  # a switch takes effect only when the last old node has been upgraded
        world.time.call_at(install.at_ms, record_switch)
    for _ in range(10):
        world.time.call_at(rng.randrange(scenario.faults_end_ms), lambda: switch(0.5))
    world.time.call_at(scenario.faults_end_ms, lambda: switch(0))
    # W1 bounds outages, and stopping rgmanager on every node causes one.
    assert [line for line in run_world(world).violations if not line.startswith("W1")] == []


@pytest.mark.parametrize("releases", [(4, CURRENT, CURRENT), (CURRENT, 4, CURRENT)], ids=str)
def test_mixed_cluster_completes_a_full_stop(cores: Cores, releases: tuple[int, ...]) -> None:
    cluster = Cluster(cores, releases)
    cluster.tell("stop by=3")
    assert (cluster.owners(), cluster.protocols()) == ({}, set())
