"""A frozen service may be running on any member, on the complete state machine of each node."""

import pytest

from standfast.cluster.maintenance.manual_starts import list_unsearched_nodes
from standfast.cluster.state import LeaveRequest
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.story_machine import HALF, RUNNING
from standfast.cluster.tests.test_impairment import recover, warn
from standfast.wire.health import Check

IP, OTHER_IP = '<ip address="10.0.0.1"/>', '<ip address="10.0.0.2"/>'
DEPARTURES = pytest.mark.parametrize("command", ["leave 3", "remove 3 by=1"])


def define(**resources):
    return "".join(f'<service name="{name}">{content}</service>' for name, content in resources.items())


LOSSES = pytest.mark.parametrize(
    "services",
    [define(a="", b=IP), define(a="", b=""), define(a=OTHER_IP, b=""), define(b=""), define(c=IP, b="")],
    ids=["moved", "removed", "replaced", "service removed", "renamed"],
)


def start_frozen():
    cluster = ConstrainedCluster(define(a=IP, b=""))
    cluster.tell("ask -Z service:a by=1")
    assert cluster.placed == {"a": 1, "b": 2}
    return cluster


def move_by_hand(cluster, found=RUNNING):
    del cluster.world.machines[1].truth["service:a"]
    cluster.world.machines[3].truth["service:a"] = found
    cluster.world.may_overlap.add("service:a")  # the former owner still runs a stop


def get_answer(cluster):
    return str(cluster.state.outcomes[-1].text)


@DEPARTURES
@pytest.mark.parametrize("found", [RUNNING, HALF])
def test_node_with_a_service_that_was_moved_by_hand_leaves_only_after_the_unfreeze(command, found):
    cluster = start_frozen()
    move_by_hand(cluster, found)
    assert "running on node3; unfreeze it first" in cluster.tell(command)
    assert cluster.placed == {"a": 3, "b": 2}
    cluster.tell("ask -U service:a by=1", command)
    assert (cluster.state.member(3), cluster.world.machines[3].truth) == (None, {})


@DEPARTURES
def test_node_without_the_frozen_service_leaves_and_waits_for_no_other_node(command):
    cluster = start_frozen()
    cluster.world.agents.slow_survey |= {1, 2}
    cluster.tell(command)
    assert (cluster.state.member(3), cluster.placed) == (None, {"a": 1, "b": 2})


def test_repeated_leave_probes_again():
    cluster = start_frozen()
    move_by_hand(cluster)
    cluster.tell("leave 3")
    del cluster.world.machines[3].truth["service:a"]
    cluster.tell("leave 3")
    assert cluster.state.member(3) is None


def test_copy_that_was_started_by_hand_keeps_its_node():
    cluster = ConstrainedCluster(f"<clone>{define(a='')}</clone>")
    cluster.tell("ask -Z service:a by=1", "dies 3", "boots 3")
    cluster.world.machines[3].truth["copy:a@node3"] = RUNNING
    assert "standfast service unfreeze service:a" in cluster.tell("leave 3")


def test_leave_waits_for_the_probe_of_its_node():
    state, request = start_frozen().state, LeaveRequest(id="leave", asked_by=3)
    assert list_unsearched_nodes(state, request) == [3]


@LOSSES
def test_service_that_was_moved_by_hand_keeps_its_resources(services):
    cluster = start_frozen()
    move_by_hand(cluster)
    cluster.update(services)
    assert "service:a is frozen and is running on node3" in get_answer(cluster)
    assert (cluster.state.config.config_version, cluster.placed) == (1, {"a": 3, "b": 2})


@LOSSES
def test_service_that_has_not_moved_can_be_changed(services):
    cluster = start_frozen()
    cluster.update(services)
    assert (cluster.state.config.config_version, cluster.placed) == (2, {"a": 1, "b": 2})


def test_change_that_takes_no_resource_away_is_accepted():
    cluster = start_frozen()
    move_by_hand(cluster)
    cluster.update(define(a=IP + OTHER_IP))
    assert cluster.state.config.config_version == 2


def test_change_is_rejected_if_a_probe_hangs():
    cluster = start_frozen()
    cluster.world.agents.slow_survey.add(3)
    cluster.update(define(a="", b=IP))
    cluster.tell("time 31000")
    assert "timed out on node3" in get_answer(cluster)


@pytest.mark.parametrize("services", [define(a="", b=IP), define(b=IP)])
def test_resource_that_is_moved_by_hand_after_the_change_stops_before_its_new_service_gets_it(services):
    cluster = start_frozen()
    cluster.update(services)
    cluster.world.machines[3].truth["service:b"] = HALF  # only b's definition has the address now
    cluster.world.may_overlap.add("service:b")
    assert "standfast service unfreeze service:a" in cluster.tell("leave 3")
    told = cluster.tell("ask -U service:a by=1")
    assert told.index("node 3 stops service:b") < told.index("node 2 changes service:b")


@pytest.mark.parametrize("command", ["leave 2", "remove 2 by=1"])
def test_node_whose_service_waits_for_a_frozen_resource_leaves_only_after_the_unfreeze(command):
    cluster = start_frozen()
    cluster.update(define(a="", b=IP))
    assert "standfast service unfreeze service:a" in cluster.tell(command)
    assert cluster.placed == {"a": 1, "b": 2}
    cluster.tell("ask -U service:a by=1", command)
    assert cluster.placed == {"a": 1, "b": 3}


def test_resource_of_a_frozen_service_waits_for_the_fencing_of_any_member():
    cluster = start_frozen()
    cluster.tell("fencing by hand", "dies 3")
    cluster.update(define(a="", b=IP))
    assert "node 2 changes service:b" not in cluster.tell("ask -U service:a by=1")
    assert "node 2 changes service:b" in cluster.tell("boots 3")


def test_each_loss_of_quorum_stops_what_was_started_by_hand():
    cluster = start_frozen()
    for _ in range(2):
        cluster.tell("dies 1")
        cluster.world.machines[3].truth["service:a"] = RUNNING
        cluster.tell("dies 2")
        assert cluster.placed == {}
        cluster.tell("boots 1", "boots 2")


@DEPARTURES
def test_departure_does_not_wait_for_an_unfreeze_that_another_node_delays(command):
    cluster = start_frozen()
    cluster.world.agents.slow_survey.add(2)
    cluster.tell("ask -U service:a by=1", command)
    assert cluster.state.member(3) is None


def test_unfreeze_continues_after_a_refused_departure():
    cluster = start_frozen()
    move_by_hand(cluster)
    cluster.world.agents.slow_survey.add(2)
    assert "running on node3" in cluster.tell("ask -U service:a by=1", "leave 3")
    cluster.world.feed(cluster.world.machines[2], cluster.world.agents.surveys[2])
    cluster.tell("settle")
    record = cluster.state.service("service:a")
    assert (record.frozen, record.owner) == (False, 3)


def test_removal_that_waits_for_a_probe_ends_with_its_command():
    cluster = start_frozen()
    cluster.world.agents.slow_survey.add(3)
    cluster.tell("remove 3 by=2", "daemon 2 dies")
    assert (cluster.state.requests, cluster.state.member(3).leaving) == ((), False)


def test_leave_that_waits_for_a_probe_ends_with_its_daemon():
    cluster = start_frozen()
    cluster.world.agents.slow_survey.add(3)
    cluster.tell("leave 3", "daemon 3 dies")
    cluster.world.agents.slow_survey.clear()
    assert "node 3 leaves" not in cluster.tell("daemon 3 starts")


@DEPARTURES
def test_departure_is_refused_while_its_node_cannot_probe(command):
    cluster = start_frozen()
    cluster.world.agents.slow_survey.add(3)
    cluster.tell(command)
    warn(cluster, 3, Check.AGENTS)
    assert "node3 cannot run agents" in get_answer(cluster)
    cluster.world.agents.slow_survey.clear()
    cluster.world.feed(cluster.world.machines[3], cluster.world.agents.surveys[3])
    recover(cluster, 3)
    assert "node 3 leaves" in cluster.tell(command)


def test_change_is_refused_while_a_node_cannot_probe():
    cluster = start_frozen()
    cluster.world.agents.slow_survey.add(3)
    warn(cluster, 3, Check.AGENTS)
    cluster.update(define(a="", b=IP))
    assert "node3 cannot run agents" in get_answer(cluster)


@pytest.mark.parametrize("rest", ["", f'<clone copies="1">{define(a="")}</clone>'])
def test_unfreeze_of_a_clone_stops_the_resources_that_it_gives_away(rest):
    script = '<script name="server" file="/server"/>'
    cluster = ConstrainedCluster(f'<clone copies="1">{define(a=script)}</clone>', define(b=""))
    cluster.tell("ask -Z service:a by=1")
    cluster.update(rest, define(b=script))
    cluster.world.machines[3].truth["service:b"] = HALF
    cluster.world.may_overlap.add("service:b")
    told = cluster.tell("ask -U service:a by=1")
    assert told.index("node 3 stops service:b") < told.index("node 2 changes service:b")
