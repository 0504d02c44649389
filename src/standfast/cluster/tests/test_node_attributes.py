"""The lifetimes of node attributes, and their writes during faults."""

import pytest

from standfast.cluster.attributes.write_queue import list_local_attributes
from standfast.cluster.participant_events import AttributeSubmitted
from standfast.cluster.state import MemberStatus
from standfast.cluster.store.store_replication import is_store_durable
from standfast.cluster.tests.test_durable_store import THREE, Cluster
from standfast.wire.attributes import AttributeKind, NodeAttribute

DURABLE, PRIVATE = AttributeKind.DURABLE, AttributeKind.PRIVATE


class AttributeCluster(Cluster):
    def write(self, node, value, *, by=1, name="a", ends_damping=False, **options):
        attribute = NodeAttribute(self.state().name_of(node), name, value, **options)
        self.story.world.feed(self.machines[by], AttributeSubmitted(attribute, ends_damping))
        if not self.story.world.slowly:
            self.story.world.settle()

    def get_placed(self):
        return self.machines[1].daemon.session.services.situation.placement.attributes

    def read(self, by):
        daemon = self.machines[by].daemon
        return [a.value for a in list_local_attributes(daemon.attribute_queue, daemon.session)]


@pytest.fixture
def cluster():
    return AttributeCluster(THREE)


@pytest.mark.parametrize(
    ("events", "value"),
    [
        (["daemon 2 dies", "daemon 2 starts"], "transient"),
        (["dies 2", "time 60000"], "durable"),
        (["leave 2"], "durable"),
        (["fencing by hand", "dies 2", "boots 2"], "durable"),
    ],
)
def test_transient_value_hides_durable_one_until_the_node_departs(cluster, events, value):
    cluster.write(2, "transient")
    cluster.write(2, "durable", kind=DURABLE, by=3)
    cluster.tell(*events)
    assert cluster.get_placed() == {2: {"a": value}}


def test_cold_start_keeps_empty_durable_value_and_deletion_that_a_node_missed(cluster):
    cluster.write(1, "", kind=DURABLE)
    cluster.write(2, "old", kind=DURABLE)
    cluster.tell("dies 3", "time 60000")
    cluster.write(2, None, kind=DURABLE)
    cluster.write(2, "transient")
    cluster.cold_start(3, 2, 1)
    assert cluster.get_placed() == {1: {"a": ""}}


@pytest.mark.parametrize("kind", [AttributeKind.TRANSIENT, PRIVATE, DURABLE])
def test_unchanged_value_causes_no_log_entry(cluster, kind):
    cluster.write(2, "1", kind=kind)
    index = cluster.state().index
    cluster.write(2, "1", kind=kind, by=2)
    cluster.write(3, None, kind=kind)
    assert cluster.state().index == index


def test_private_value_is_replicated_without_disturbing_placement(cluster):
    cluster.write(1, "1")
    placed = cluster.get_placed()
    cluster.write(2, "2", kind=PRIVATE)
    assert cluster.get_placed() is placed
    assert cluster.read(3) == ["1", "2"]


def test_write_back_to_the_confirmed_value_follows_one_in_flight(cluster):
    cluster.write(1, "1")
    cluster.tell("slowly")
    cluster.write(1, "2")
    cluster.write(1, "1")
    cluster.tell("settle")
    assert cluster.read(2) == ["1"]


def test_write_without_quorum_is_read_back_and_replicated_later(cluster):
    cluster.tell("cut 1 2 3")
    cluster.write(1, "1")
    assert (cluster.read(1), cluster.state().attributes) == (["1"], ())
    cluster.tell("heal")
    assert cluster.read(2) == ["1"]


def test_damped_values_take_effect_together_and_a_brief_change_never_does(cluster):
    for node, value in [(1, "1"), (2, "1"), (3, "1"), (1, "0"), (2, "0"), (3, "0"), (3, "1")]:
        cluster.write(node, value, damping_ms=5000)
    assert cluster.get_placed() == {node: {"a": "1"} for node in (1, 2, 3)}
    cluster.write(1, None, ends_damping=True)
    assert cluster.get_placed() == {1: {"a": "0"}, 2: {"a": "0"}, 3: {"a": "1"}}


def test_durable_write_is_stored_while_all_nodes_are_still_probing(cluster):
    cluster.story.world.agents.take_stock = lambda machine: None
    cluster.cold_start()
    cluster.write(1, "1", kind=DURABLE)
    assert {member.status for member in cluster.state().members} == {MemberStatus.SYNCED}
    assert is_store_durable(cluster.state())
    assert "=1" in [record.permanent for record in cluster.machines[2].disk_store]


def test_size_is_limited_for_each_node(cluster):
    for number in range(40):
        cluster.write(1, "x" * 4000, name=f"a{number}")
    cluster.write(2, "1")
    assert {node: len(values) for node, values in cluster.get_placed().items()} == {1: 31, 2: 1}
