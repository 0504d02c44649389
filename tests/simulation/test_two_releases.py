"""Nodes of release 0.1.0 and of this one in one cluster, in virtual time: in every order of nodes, forth and back.

The world of the stories judges each step: one owner, and the same state on all nodes at the same place of the log.
The seeded simulator judges by all its rules, amid its faults.
"""

import os
from itertools import permutations
from types import ModuleType

import pytest
from tests.corosync.packaged import released_source
from tests.simulation.first_release import TwoReleases, load_core
from tests.simulation.mixed_world import FirstCore, MixedWorld, draw_mixed

from standfast.cluster import participant
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.story_world import state_of
from standfast.simulation.run import Kind, run_world

Core = dict[str, ModuleType]
ORDERS = list(permutations((1, 2, 3)))
SEEDS = int(os.environ.get("STANDFAST_MIXED_SEEDS", "20"))  # of each kind
SETTING = ("nodes 1 2 3", "service web", "service db", "service mail depend=db")


@pytest.fixture(name="first", scope="module")
def _first(tmp_path_factory: pytest.TempPathFactory) -> Core | None:
    """None where the history is cut off: then all nodes run this release, and a warning says so."""
    source = released_source(tmp_path_factory.mktemp("first") / "source")
    return None if (source / "version.py").exists() else load_core(source)


class Cluster:
    """Three nodes with three services."""

    def __init__(self, core: Core | None) -> None:
        self.story = ClusterStory()
        self.said: list[str] = []
        self.tell(*SETTING)
        world = self.story.world
        for node in world.cluster.nodes:
            world.machines[node.nodeid] = machine = TwoReleases(node.nodeid, world.cluster)
            machine.core = core
        self.machines = world.machines
        self.tell("begin")

    def tell(self, *commands: str) -> None:
        for command in commands:
            self.said += self.story.tell(command)

    def install(self, nodeid: int, core: Core | None) -> None:
        self.machines[nodeid].core = core
        self.tell(f"daemon {nodeid} dies", f"daemon {nodeid} starts")

    def owners(self) -> dict[str, int]:
        return {name: nodeid for nodeid, machine in self.machines.items() for name in machine.truth}

    def protocols(self) -> set[int]:
        return {state_of(machine).protocol for machine in self.machines.values()}


@pytest.mark.parametrize("order", ORDERS, ids=str)
def test_upgrade_and_the_way_back_touch_no_service(first: Core | None, order: tuple[int, ...]) -> None:
    cluster = Cluster(first)
    before, cluster.said, spoken = cluster.owners(), [], []
    for core in (None, first):
        for nodeid in order:
            cluster.install(nodeid, core)
            cluster.tell("time 20000")
            spoken += cluster.protocols()
    assert len(before) == 3
    assert cluster.owners() == before
    assert [
        line for line in cluster.said if any(deed in line for deed in (" starts ", " stops ", " fences "))
    ] == []
    assert spoken == ([1, 1, 2, 1, 1, 1] if first else [2] * 6)


@pytest.mark.parametrize("upgraded", [(1,), (2,), (3,), (1, 2), (2, 3), (3, 1)], ids=str)
@pytest.mark.parametrize("lost", [1, 2, 3])
def test_mixed_cluster_obeys_operators_and_survives_each_node(
    first: Core | None, upgraded: tuple[int, ...], lost: int
) -> None:
    cluster = Cluster(first)
    for nodeid in upgraded:
        cluster.install(nodeid, None)
    new, old = upgraded[0], max({1, 2, 3} - {*upgraded})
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


@pytest.mark.parametrize("kind", [Kind.ANY, Kind.GUESTS, Kind.DEVICES], ids=str)
def test_no_seed_with_two_releases_breaks_a_rule(first: Core | None, kind: Kind) -> None:
    """But for C1: a node of the first release keeps a newer file to itself when it comes late."""
    core = participant if first is None else FirstCore(first)
    seeds = range(list(Kind).index(kind) * SEEDS + 1, (list(Kind).index(kind) + 1) * SEEDS + 1)
    results = [run_world(MixedWorld(*draw_mixed(seed, kind), core)) for seed in seeds]
    assert [(r.seed, line) for r in results for line in r.violations if not line.startswith("C1")] == []
