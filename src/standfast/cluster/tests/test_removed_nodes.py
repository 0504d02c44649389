"""Nodes that cluster.conf no longer lists: the cluster waits until they have stopped, and then forgets them."""

import pytest
from msgspec.structs import replace

from standfast.cluster.attributes.values import list_attributes
from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.maintenance.differences import SurveyComparison
from standfast.cluster.participant_events import AttributeSubmitted
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.wire.attributes import AttributeKind, NodeAttribute
from standfast.wire.bans import Ban, build_ban_write
from standfast.wire.control.maintenance_exit import describe_exit_obstacle

WEB = '<service name="web"/>'
CRASH = ("daemon 1 dies", "daemon 2 dies", "daemon 3 dies")


def tell_at_once(cluster, *commands):
    cluster.tell("slowly", *commands)
    cluster.world.slowly = False
    return cluster.tell("settle")


def edit_files(cluster, **nodes):
    """Give the stopped nodes a newer cluster.conf with only these names and IDs."""
    template = cluster.world.cluster
    listed = tuple(replace(template.nodes[0], name=name, nodeid=nodeid) for name, nodeid in nodes.items())
    version = 1 + max(machine.disk.config_version for machine in cluster.world.machines.values())
    for name, nodeid in nodes.items():
        machine = cluster.world.machines[nodeid]
        machine.name = name
        machine.disk = replace(template, nodes=listed, config_version=version, two_node=len(nodes) == 2)


def start_without_node_3(cluster):
    edit_files(cluster, node1=1, node2=2)
    cluster.world.network.split([(1, 2), (3,)])
    return tell_at_once(cluster, "daemon 1 starts", "daemon 2 starts")


def list_victims(cluster):
    return [cluster.state.name_of(victim.nodeid) for victim in cluster.state.fence.victims]


def run_web_on_node_3(*services, **options):
    cluster = ConstrainedCluster(WEB, *services, **options)
    cluster.tell("ask -r service:web by=1 on=3")
    assert cluster.placed["web"] == 3
    return cluster


def test_omitted_node_blocks_services_until_an_operator_confirms_it():
    cluster = run_web_on_node_3()
    tell_at_once(cluster, *CRASH)
    start_without_node_3(cluster)
    assert "fences" not in cluster.tell("time 600000")
    status = build_cluster_status(cluster.world.machines[1].daemon, 0, addresses={}, clients=0)
    assert [(node.name, node.estranged) for node in status.nodes if node.victim] == [("node3", True)]
    assert status.fencing[0].endswith("power it off, then run: standfast fence confirm node3")
    assert "node3 is no longer in" in str(
        describe_exit_obstacle(SurveyComparison(cluster.state).differences, force=True)
    )

    tell_at_once(cluster, "dies 1", "dies 2", "boots 1", "boots 2")
    assert (list_victims(cluster), cluster.placed) == (["node3"], {"web": 3})

    cluster.tell("dies 3", "override 3 by=1")
    assert cluster.placed == {"web": 1}
    tell_at_once(cluster, "dies 1", "dies 2", "boots 1", "boots 2")
    assert cluster.placed == {"web": 1}


def test_copy_on_an_omitted_node_counts_towards_the_limit():
    cluster = ConstrainedCluster('<clone copies="1"><service name="db"/></clone>')
    cluster.tell("drain 1 by=1", "drain 2 by=1")
    cluster.tell("lock by=1", "undrain 1 by=1")
    assert "copy:db@node3" in cluster.world.machines[3].truth
    tell_at_once(cluster, "dies 1", "dies 2", "daemon 3 dies")
    assert "starts copy" not in start_without_node_3(cluster)
    assert "starts copy" in cluster.tell("dies 3", "override 3 by=1")


@pytest.mark.parametrize(
    "stop",
    [
        ("leave 3", "slowly", "dies 1", "dies 2"),
        ("dies 3", "slowly", "dies 1", "dies 2"),
        ("halt by=1 version=1",),
    ],
    ids=["left", "fenced", "full stop"],
)
def test_omitted_node_that_has_stopped_is_not_awaited(stop):
    cluster = run_web_on_node_3()
    cluster.tell(*stop)
    start_without_node_3(cluster)
    assert (list_victims(cluster), cluster.placed) == ([], {"web": 1})


def test_minority_does_not_vouch_for_an_omitted_node():
    cluster = run_web_on_node_3()
    cluster.tell("halt by=1 version=1", "daemon 2 starts", "daemon 3 starts", "time 7000")
    cluster.tell("cut 1 2,3")
    edit_files(cluster, node1=1)
    cluster.tell("boots 1")
    assert list_victims(cluster) == ["node2", "node3"]


def test_full_stop_waits_for_the_member_that_it_removes():
    cluster = ConstrainedCluster(WEB, nodes=("",) * 4)
    cluster.tell("ask -r service:web by=1 on=4", "agents by hand", "halt by=1 version=2 without=2,3,4")
    cluster.tell("ended 4 service:web ok")
    edit_files(cluster, node1=1)
    cluster.tell("daemon 1 starts")
    assert list_victims(cluster) == []


def test_renamed_nodes_are_recognized_by_their_own_stores():
    cluster = run_web_on_node_3()
    tell_at_once(cluster, *CRASH)
    edit_files(cluster, a=1, b=2, c=3)
    tell_at_once(cluster, "daemon 1 starts", "daemon 2 starts")
    assert list_victims(cluster) == ["c", "node3"]
    cluster.tell("daemon 3 starts")
    assert (list_victims(cluster), cluster.placed) == ([], {"web": 3})


def test_another_machine_with_the_id_of_an_omitted_node_does_not_stand_for_it():
    cluster = ConstrainedCluster(WEB)
    tell_at_once(cluster, "dies 1", "dies 2", "dies 3")
    cluster.world.machines[3].disk_store = ()
    edit_files(cluster, node1=1, node2=2, other=3)
    tell_at_once(cluster, "boots 1", "boots 2", "boots 3")
    assert (list_victims(cluster), cluster.placed) == (["node3"], {})


def remove_online(cluster):
    cluster.tell("leave 3", "update by=1 version=2 without=3")


def remove_with_full_stop(cluster):
    cluster.tell("leave 3", "halt by=1 version=2 without=3")
    start_without_node_3(cluster)


def remove_from_files(cluster):
    tell_at_once(cluster, "dies 1", "dies 2", "dies 3")
    start_without_node_3(cluster)
    cluster.tell("override 3 by=1")


@pytest.mark.parametrize("remove", [remove_online, remove_with_full_stop, remove_from_files])
def test_removed_node_takes_its_records_with_it(remove):
    cluster = ConstrainedCluster(WEB, '<clone><service name="db"/></clone>')
    kept = [NodeAttribute(node, "master-db", "9", AttributeKind.DURABLE) for node in ("", "node2")]
    for attribute in (*kept, replace(kept[0], node="node3"), build_ban_write(Ban("service:web", "node3"))):
        cluster.world.feed(cluster.world.machines[1], AttributeSubmitted(attribute))
    cluster.tell("settle", "ask -d copy:db@node3 by=1 how=permanent", "drain 3 by=1")
    remove(cluster)

    tell_at_once(cluster, "dies 1", "dies 2", "heal")
    edit_files(cluster, node1=1, node2=2, node3=3)
    tell_at_once(cluster, "boots 1", "boots 2", "boots 3")
    assert (list(list_attributes(cluster.state)), cluster.state.drained) == (kept, ())
    assert "copy:db@node3" in cluster.world.machines[3].truth


@pytest.mark.parametrize(
    ("remove", "option"),
    [
        (remove_online, "-d"),
        (remove_with_full_stop, "-d"),
        (remove_from_files, "-d"),
        (remove_from_files, "-Z"),
    ],
)
def test_copy_on_a_node_that_is_added_again_follows_the_decision_about_its_clone(remove, option):
    cluster = ConstrainedCluster('<clone><service name="db"/></clone>')
    cluster.tell(f"ask {option} service:db by=1 how=permanent")
    remove(cluster)

    tell_at_once(cluster, "dies 1", "dies 2", "heal")
    edit_files(cluster, node1=1, node2=2, node3=3)
    tell_at_once(cluster, "boots 1", "boots 2", "boots 3")
    assert cluster.world.machines[3].truth == {}
    cluster.tell(f"ask {'-e' if option == '-d' else '-U'} service:db by=1")
    assert "copy:db@node3" in cluster.world.machines[3].truth


def test_outdated_file_does_not_discard_the_records_of_a_newer_node():
    cluster = ConstrainedCluster(WEB)
    old = cluster.state.config
    cluster.tell("update by=1 version=2 with=4", "drain 4 by=1")
    attribute = NodeAttribute("node4", "rack", "b", AttributeKind.DURABLE)
    cluster.world.feed(cluster.world.machines[1], AttributeSubmitted(attribute))
    cluster.tell("settle")
    tell_at_once(cluster, "dies 1", "dies 2", "dies 3")
    cluster.world.machines[1].disk = cluster.world.machines[2].disk = old
    cluster.tell("boots 1", "boots 2", "boots 3")
    assert (cluster.state.config.config_version, list_attributes(cluster.state)) == (2, (attribute,))
