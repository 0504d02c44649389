"""The real cores of this release and the previous one in one cluster, upgraded and downgraded in every order.

Scripted scenarios check after each step that a service has one owner and that all replicas agree.
The seeded simulator adds its faults and all its rules.
"""

import os
from collections.abc import Sequence
from itertools import permutations, product
from random import Random

import pytest
from tests.simulation.mixed_releases import Cores, MixedWorld, StoryMachine, draw_mixed
from tests.simulation.released_core import ReleasedCore
from tests.support.releases import (
    CURRENT,
    PREVIOUS,
    extract_release,
    has_history,
)
from tests.support.tiers import mark_long_after

from standfast.cluster.participant_events import ManagerSwitched, ReadinessChecked
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.story_world import state_of
from standfast.devtools.simulation.chronicle import ConditionsChanged
from standfast.devtools.simulation.run import ScenarioFamily, run_world
from standfast.wire.protocol_versions import CLUSTER_TOO_OLD, PREVIOUS_RELEASE
from standfast.wire.readiness import ServiceResult

TOO_OLD = PREVIOUS - 1
MIXTURES = [releases for releases in product((PREVIOUS, CURRENT), repeat=3) if len(set(releases)) > 1]
ORDERS = mark_long_after(2, permutations((1, 2, 3)))
PLAIN_FAMILIES = [
    family
    for family in ScenarioFamily
    if family
    not in ("watchdog", "qdisk", "locks", "clones", "maintenance", "replication", "probe", "stop", "requires")
    and family != "jobs"
]
SEEDS = int(os.environ.get("STANDFAST_MIXED_SEEDS", "4"))  # for each kind
SETTING = ("nodes 1 2 3", "service web", "service db", "service mail depend=db")


needs_history = pytest.mark.skipif(not has_history(), reason="a shallow clone has no earlier release")


@pytest.fixture(name="cores", scope="module")
def _cores(tmp_path_factory: pytest.TempPathFactory) -> Cores:
    """Empty in a shallow clone: then all nodes run the checkout, and a warning says so."""
    directory = tmp_path_factory.mktemp("releases")
    return {
        one: ReleasedCore(extract_release(one, directory / str(one), "src"))
        for one in (TOO_OLD, PREVIOUS)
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
def test_upgrade_and_downgrade_touch_no_service(cores: Cores, order: tuple[int, ...]) -> None:
    old = PREVIOUS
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


def test_entry_in_flight_during_a_downgrade_leaves_all_nodes_in_step(cores: Cores) -> None:
    old = PREVIOUS
    cluster = Cluster(cores, [CURRENT] * 3)
    world, joiner, before = cluster.story.world, cluster.machines[1], cluster.owners()
    joiner.installed = cores.get(old)
    cluster.tell("daemon 1 dies")
    world.start_daemon(joiner)
    world.network.form_views()
    world.feed(cluster.machines[3], ReadinessChecked(results=(ServiceResult(name="service:web"),)))
    cluster.tell("time 20000")
    assert len({state_of(machine).index for machine in cluster.machines.values()}) == 1
    assert (cluster.owners(), cluster.protocols()) == (before, {old if cores else CURRENT})


@pytest.mark.parametrize("old", [1, 3])
def test_protocol_follows_the_oldest_member(cores: Cores, old: int) -> None:
    cluster = Cluster(cores, [PREVIOUS if nodeid == old else CURRENT for nodeid in (1, 2, 3)])
    spoken = [*cluster.protocols()]
    for command in (f"dies {old}", f"boots {old}"):
        cluster.tell(command, "time 20000")
        spoken += cluster.protocols()

    assert spoken == ([PREVIOUS, CURRENT, PREVIOUS] if cores else [CURRENT] * 3)


@needs_history
@pytest.mark.parametrize("is_cold_start", [False, True])
def test_release_before_the_previous_one_is_refused(cores: Cores, is_cold_start: bool) -> None:
    cluster = Cluster(cores, [CURRENT] * 3)
    cluster.machines[3].installed = cores[TOO_OLD]
    nodeids = (3, 2, 1) if is_cold_start else (3,)
    cluster.tell(
        *(f"dies {nodeid}" for nodeid in nodeids), *(f"boots {nodeid}" for nodeid in nodeids), "time 60000"
    )

    assert f"node 3 ends: it runs a release before {PREVIOUS_RELEASE}" in "".join(cluster.said)
    assert (cluster.protocols(), set(cluster.owners().values()) <= {1, 2}, len(cluster.owners())) == (
        {CURRENT},
        True,
        3,
    )


@needs_history
@pytest.mark.parametrize("new", [1, 3])
def test_node_that_cannot_join_an_older_cluster_names_the_way(cores: Cores, new: int) -> None:
    cluster = Cluster(cores, [TOO_OLD] * 3)
    cluster.install(new, CURRENT)

    assert any(line.startswith(f"node {new} ends") and CLUSTER_TOO_OLD in line for line in cluster.said)
    assert cluster.protocols() == {TOO_OLD}


@needs_history
def test_node_exits_if_the_previous_release_admits_an_older_one(cores: Cores) -> None:
    cluster = Cluster(cores, [PREVIOUS, CURRENT, PREVIOUS])
    cluster.install(3, TOO_OLD)

    assert f"node 2 ends: a node with a release before {PREVIOUS_RELEASE} is joining" in "".join(cluster.said)


@pytest.mark.parametrize("releases", mark_long_after(2, MIXTURES), ids=str)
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
def test_no_seed_with_mixed_releases_breaks_a_rule(cores: Cores, kind: ScenarioFamily) -> None:
    first = 100_000 * PREVIOUS + 10_000 * PLAIN_FAMILIES.index(kind)
    results = [
        run_world(MixedWorld(*draw_mixed(seed, kind, (PREVIOUS,)), cores))
        for seed in range(first, first + SEEDS)
    ]
    assert [(r.seed, line) for r in results for line in r.violations] == []


# Locks are left out: the lock manager is not part of the core that `ReleasedCore` runs.
@pytest.mark.parametrize("kind", ["structure", "clones", "maintenance", "replication"])
@pytest.mark.timeout(600)
def test_replicas_of_the_previous_release_never_diverge(cores: Cores, kind: str) -> None:
    first = 1_000_000 + 10_000 * list(ScenarioFamily).index(kind)
    results = [
        run_world(MixedWorld(*draw_mixed(seed, ScenarioFamily(kind), (PREVIOUS,)), cores))
        for seed in range(first, first + SEEDS // 2)
    ]
    assert [(r.seed, line) for r in results for line in r.violations] == []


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


@pytest.mark.parametrize("seed", range(SEEDS))
def test_rgmanager_stops_and_starts_amid_faults(seed: int) -> None:
    scenario, _ = draw_mixed(seed, PLAIN_FAMILIES[seed % len(PLAIN_FAMILIES)], (PREVIOUS,))
    world, rng = MixedWorld(scenario, (), {}), Random(seed)

    def record_switch() -> None:
        world.chronicle.append(ConditionsChanged(at_ms=world.time.now_ms, nodes=tuple(world.machines)))

    def switch(probability: float) -> None:
        record_switch()
        for machine in world.machines.values():
            if machine.daemon is not None:
                world.deliver_event(
                    machine, machine.daemon.incarnation, ManagerSwitched(stopped=rng.random() < probability)
                )

    for _ in range(10):
        world.time.call_at(rng.randrange(scenario.faults_end_ms), lambda: switch(0.5))
    world.time.call_at(scenario.faults_end_ms, lambda: switch(0))
    # W1 bounds outages, and stopping rgmanager on every node causes one.
    assert [line for line in run_world(world).violations if not line.startswith("W1")] == []


@pytest.mark.parametrize("releases", [(PREVIOUS, CURRENT, CURRENT), (CURRENT, PREVIOUS, CURRENT)], ids=str)
def test_mixed_cluster_completes_a_full_stop(cores: Cores, releases: tuple[int, ...]) -> None:
    cluster = Cluster(cores, releases)
    cluster.tell("stop by=3")
    assert (cluster.owners(), cluster.protocols()) == ({}, set())
