"""Shared storage never takes effect while the real core of a release without it is a member."""

import pytest
from msgspec.structs import replace
from tests.simulation.test_mixed_releases import Cluster, _cores  # noqa: F401
from tests.support.releases import CURRENT, EARLY_RELEASES, has_history

from standfast.cluster.tests.story_world import state_of
from standfast.conf.model import StorageFeature

pytestmark = pytest.mark.parametrize("old", EARLY_RELEASES)
DLM = (StorageFeature.DLM,)
ENABLE = "update by=1 version=2 storage=dlm"


def features(cluster: Cluster) -> dict[int, tuple[StorageFeature, ...]]:
    """Return the active features of each member."""
    states = {nodeid: state_of(machine) for nodeid, machine in cluster.machines.items() if machine.daemon}
    return {nodeid: state.config.storage for nodeid, state in states.items() if state}


def test_enabling_waits_for_the_last_upgrade(cores, old):
    cluster = Cluster(cores, [CURRENT, CURRENT, old])
    cluster.tell(ENABLE)
    assert features(cluster) == {1: (), 2: (), 3: ()} or not has_history()
    cluster.install(3, CURRENT)
    cluster.tell("time 1000", ENABLE)
    assert features(cluster) == {1: DLM, 2: DLM, 3: DLM}


def test_node_that_was_offline_stays_out_until_it_is_upgraded(cores, old):
    cluster = Cluster(cores, [CURRENT, CURRENT, old])
    cluster.tell("dies 3", "time 20000", ENABLE, "boots 3", "time 20000")
    assert features(cluster) == {1: DLM, 2: DLM} or not has_history()
    cluster.tell("dies 1", "dies 2", "dies 3", "boots 3", "boots 1", "boots 2", "time 20000")
    assert features(cluster) == {1: DLM, 2: DLM} or not has_history()
    cluster.machines[3].installed = None
    cluster.tell("dies 3", "boots 3", "time 20000")
    assert features(cluster) == {1: DLM, 2: DLM, 3: DLM}


def test_earlier_release_cannot_join_while_the_change_is_staged(cores, old):
    cluster = Cluster(cores, [CURRENT, CURRENT, old])
    cluster.tell("dies 3", "time 20000", "stage 2 by hand", ENABLE, "boots 3")
    assert cluster.protocols() == {CURRENT}


def test_node_with_an_edited_file_is_told_why_it_cannot_join(cores, old):
    cluster = Cluster(cores, [old] * 3)
    machine = cluster.machines[3]
    machine.disk = replace(machine.disk, config_version=2, storage=DLM)
    cluster.install(3, CURRENT)
    assert features(cluster) == {1: (), 2: ()} or not has_history()
    assert "cluster.conf enables dlm" in "".join(cluster.said) or not has_history()


def test_disabling_allows_a_downgrade(cores, old):
    cluster = Cluster(cores, [CURRENT] * 3)
    cluster.tell(ENABLE, "update by=1 version=3 storage=")
    cluster.install(3, old)
    assert features(cluster) == {1: (), 2: (), 3: ()}
