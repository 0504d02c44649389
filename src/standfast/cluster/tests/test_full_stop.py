"""A full stop completes, fails or is cancelled, and changes of the membership exclude each other."""

import pytest
from msgspec.structs import replace

from standfast.cluster.explanation.full_stop_status import describe_full_stop
from standfast.cluster.participant_events import RequestSubmitted
from standfast.cluster.state import ConfigRequest
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster, load_config
from standfast.cluster.tests.story_machine import RUNNING
from standfast.cluster.tests.test_constraints import define
from standfast.cluster.tests.test_roles import Database


def start_cluster(nodes=3):
    """Return a cluster that runs a on node 1 and b on node 2."""
    return ConstrainedCluster(define("a"), define("b"), nodes=("",) * nodes)


def fail_stop(command="stop by=1"):
    cluster = start_cluster()
    cluster.tell("stop_fails service:b 2", command)
    return cluster


def show_stop(cluster):
    stop = describe_full_stop(cluster.world.machines[1].daemon.session)
    return stop and f"{stop.phase}: {stop.detail}"


def list_daemons(cluster):
    return [nodeid for nodeid, machine in cluster.world.machines.items() if machine.daemon]


def test_failed_stop_names_the_service_and_keeps_all_members():
    cluster = fail_stop()
    assert show_stop(cluster) == "failed: service:b could not be stopped on node2"
    assert (list_daemons(cluster), cluster.placed) == ([1, 2, 3], {"b": 2})


@pytest.mark.parametrize("repair", ["cleanup", "confirm-stopped", "-d"])
def test_repaired_stop_waits_until_it_is_repeated(repair):
    cluster = fail_stop()
    assert "SUCCESS" in cluster.tell("works service:b", f"ask {repair} service:b by=3")
    assert (list_daemons(cluster), cluster.placed) == ([1, 2, 3], {})
    cluster.tell("stop by=3")
    assert list_daemons(cluster) == []


def test_stop_that_is_repeated_without_a_repair_stays_failed():
    cluster = fail_stop()
    cluster.tell("stop by=3")
    assert show_stop(cluster).startswith("failed")


@pytest.mark.parametrize("order", [1, -1])
def test_cancellation_and_cleanup_start_all_services_in_either_order(order):
    cluster = fail_stop()
    cluster.tell("works service:b", *["cancel by=3", "ask cleanup service:b by=3"][::order])
    assert (show_stop(cluster), sorted(cluster.placed)) == (None, ["a", "b"])


def test_cancellation_adopts_a_service_that_was_started_by_hand():
    cluster = fail_stop()
    assert "starts" not in cluster.tell("3 runs service:a", "cancel by=1")
    assert cluster.placed["a"] == cluster.state.service("service:a").owner == 3


def promote_after_failed_stop(*nodes):
    db = Database(10, 5, 1, notify=False)
    db.run("stop_fails service:vip 1", "stop by=1", "works service:vip", "ask cleanup service:vip by=1")
    for node in nodes:
        db.world.machines[node].truth.update({f"copy:db@node{node}": RUNNING, "primary:db": RUNNING})
    return db


def test_cancellation_adopts_a_primary_that_was_promoted_by_hand():
    db = promote_after_failed_stop(3)
    assert "promote" not in db.run("cancel by=1")
    assert db.locate() == db.locate("service:vip") == [3]


def test_cancellation_is_refused_with_two_primaries():
    db = promote_after_failed_stop(2, 3)
    db.world.may_overlap.add("primary:db")
    assert "promote" not in db.run("cancel by=1")
    assert "roles of service:db were ambiguous" in db.state.halt.failure


def test_cancellation_does_not_wait_for_a_slow_stop():
    cluster = start_cluster()
    cluster.tell("agents by hand", "stop by=1", "ended 1 service:a ok")
    assert show_stop(cluster) == "stopping: still stopping b on node2"
    assert "starts service:a" in cluster.tell("cancel by=3")
    assert "starts service:b" in cluster.tell("ended 2 service:b ok")


def test_stop_for_a_new_configuration_can_only_be_finished():
    cluster = fail_stop("halt by=1 version=2")
    assert "cannot be cancelled" in cluster.tell("cancel by=1")
    assert "writes version" not in cluster.tell("works service:b", "ask cleanup service:b by=1", "stop by=1")
    assert list_daemons(cluster) == []


def test_second_stop_joins_the_first():
    cluster = start_cluster()
    output = cluster.tell("agents by hand", "slowly", "stop by=1", "stop by=2", "settle")
    assert output.count("SUCCESS") == 2


@pytest.mark.parametrize("command", ["ask -e service:a by=1", "ask -Z service:a by=1", "remove 3 by=1"])
def test_request_that_a_stop_rules_out_names_the_remedy(command):
    assert "run first: standfast cluster start" in fail_stop().tell(command)


def test_node_can_leave_and_join_during_a_failed_stop():
    cluster = fail_stop()
    assert "node 3 leaves" in cluster.tell("leave 3")
    cluster.tell("daemon 3 starts")
    assert (list_daemons(cluster), cluster.placed) == ([1, 2, 3], {"b": 2})


def test_stop_fails_if_a_lost_node_cannot_be_fenced():
    cluster = start_cluster()
    cluster.tell("agents by hand", "fencing by hand", "stop by=1", "dies 2", "fenced 2 failed by=1")
    assert show_stop(cluster) == "failed: node2 was lost and could not be fenced"


@pytest.mark.parametrize(
    "command", ["remove 3 by=1", "remove 2 by=3", "stop by=1", "update by=1 version=2 with=6"]
)
def test_removal_excludes_other_changes_of_the_membership(command):
    cluster = start_cluster(5)
    assert "node2 is being removed" in cluster.tell("agents by hand", "remove 2 by=1", command)
    assert [member.nodeid for member in cluster.state.members if member.leaving] == [2]


@pytest.mark.parametrize("before", [("remove 2 by=1",), ("agents by hand", "leave 2")])
def test_removal_that_would_cost_quorum_is_refused(before):
    assert "would lose quorum without node3" in start_cluster().tell(*before, "remove 3 by=1")


def test_removal_is_refused_while_another_node_list_is_staged():
    output = start_cluster().tell("stage 2 by hand", "update by=1 version=2 with=4", "remove 3 by=1")
    assert "another command is changing the membership" in output


def test_failed_removal_excludes_nothing():
    assert "node 3 leaves" in fail_stop("remove 2 by=1").tell("remove 3 by=1")


def fail_fencing(command="stop by=1"):
    cluster = start_cluster()
    cluster.tell("agents by hand", "fencing by hand", command, "dies 2", "fenced 2 failed by=1")
    cluster.tell("ended 1 service:a ok")
    return cluster


def change_fence_methods(cluster, services=("a", "b")):
    """Propose version 3, which has other fence methods and moves all resources down by a line."""
    config = load_config("\n" + "".join(map(define, services)), ("",) * 3, 3).cluster
    config = replace(config, nodes=tuple(replace(node, methods=node.methods * 2) for node in config.nodes))
    cluster.world.open_requests["repair"] = 1
    request = ConfigRequest(id="repair", asked_by=1, document="version 3", cluster=config)
    cluster.world.feed(cluster.world.machines[1], RequestSubmitted(request))
    cluster.tell("settle")


def test_fencing_can_be_repaired_without_cancelling_the_stop():
    cluster = fail_fencing()
    change_fence_methods(cluster)
    assert (cluster.state.config.config_version, cluster.placed) == (3, {})
    cluster.tell("time 3000", "fenced 2 ok by=3", "stop by=1")
    assert (list_daemons(cluster), cluster.world.machines[3].disk.config_version) == ([], 3)


def test_stop_can_be_cancelled_after_a_repair_of_fencing():
    cluster = fail_fencing()
    change_fence_methods(cluster)
    cluster.tell("cancel by=1")
    assert (cluster.state.config.config_version, show_stop(cluster)) == (3, None)


def test_members_stay_until_a_repair_of_fencing_is_stored():
    cluster = fail_fencing()
    cluster.tell("stage 3 by hand")
    change_fence_methods(cluster)
    cluster.tell("override 2 by=1", "stop by=1")
    assert list_daemons(cluster) == [1, 3]
    cluster.tell("staged 3 ok")
    assert list_daemons(cluster) == []


@pytest.mark.parametrize(("command", "services"), [("stop by=1", "abc"), ("halt by=1 version=2", "ab")])
def test_other_updates_are_refused_during_a_stop(command, services):
    cluster = fail_fencing(command)
    change_fence_methods(cluster, services)
    assert (cluster.state.config.config_version, cluster.state.requests) == (1, ())
