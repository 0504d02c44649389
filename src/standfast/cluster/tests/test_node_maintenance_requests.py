"""The maintenance of one node, and the probes of an unfreeze, on the complete state machine of each node."""

import pytest

from standfast.cluster.forecast.move_plan import forecast_node_maintenance
from standfast.cluster.maintenance.node_marks import list_active_marks
from standfast.cluster.maintenance.requests import describe_wait
from standfast.cluster.participant_events import RequestAbandoned, RequestSubmitted
from standfast.cluster.state import NodeMaintenanceRequest
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.story_machine import HALF, RUNNING
from standfast.cluster.tests.test_roles import Database
from standfast.cluster.tests.test_suspension import finish_survey, list_frozen, promote_by_hand
from standfast.services.state.record import ServiceState


def switch(cluster, node, word):
    """Request that a node's maintenance be "on" or "off", and return the text of the outcome, if there is one yet."""
    request = NodeMaintenanceRequest(
        id=f"m{cluster.state.index}", asked_by=1, nodeid=node, is_on=word == "on"
    )
    cluster.world.open_requests[request.id] = 1
    cluster.world.feed(cluster.world.machines[1], RequestSubmitted(request))
    cluster.world.settle()
    return next((str(one.text) for one in cluster.state.outcomes if one.request == request.id), None)


def start_on_node2(options=""):
    cluster = ConstrainedCluster(f'<service name="a" {options}/><service name="b"/>')
    cluster.tell("ask -r service:a by=1 on=2")
    assert cluster.placed == {"a": 2, "b": 2}
    return cluster


def list_hosts(cluster, name):
    return [node for node, machine in cluster.world.machines.items() if name in machine.truth]


def test_end_adopts_what_was_started_by_hand_after_a_reboot_and_starts_the_rest():
    cluster = start_on_node2()
    switch(cluster, 2, "on")
    cluster.tell("dies 2", "boots 2")
    request = NodeMaintenanceRequest(id="plan", asked_by=1, nodeid=2, is_on=False)
    assert len(forecast_node_maintenance(cluster.state, request).moves) == 2
    cluster.world.machines[2].truth["service:a"] = RUNNING
    assert "node maintenance off node2" in cluster.tell("ask -U service:a by=1")
    assert switch(cluster, 2, "off") == ""
    assert (list_hosts(cluster, "service:a"), len(list_hosts(cluster, "service:b"))) == ([2], 1)
    assert (list_frozen(cluster.state), cluster.state.drained) == ([], ())


def test_end_keeps_the_freeze_of_a_service_that_had_stopped_there_before():
    cluster = start_on_node2()
    cluster.tell("ask -Z service:a by=1", "dies 2", "boots 2")
    switch(cluster, 2, "on")
    assert switch(cluster, 2, "off") == ""
    assert (list_frozen(cluster.state), list_hosts(cluster, "service:a")) == (["service:a"], [])


def test_service_that_was_moved_by_hand_does_not_return():
    cluster = start_on_node2()
    switch(cluster, 2, "on")
    cluster.world.machines[3].truth["service:a"] = cluster.world.machines[2].truth.pop("service:a")
    cluster.world.may_overlap.add("service:a")  # the former owner still runs a stop
    switch(cluster, 2, "off")
    assert list_hosts(cluster, "service:a") == [3]


@pytest.mark.parametrize(("found", "host"), [(RUNNING, 3), (HALF, 1)])
def test_plain_unfreeze_adopts_a_whole_service_and_stops_a_part(found, host):
    cluster = start_on_node2()
    cluster.tell("ask -Z service:a by=1", "ask -d service:b by=1", "dies 2")
    cluster.world.machines[3].truth["service:a"] = found
    cluster.tell("ask -U service:a by=1")
    assert list_hosts(cluster, "service:a") == [host]


def test_crash_during_a_plain_freeze_is_subject_to_the_recovery_policy():
    cluster = start_on_node2('recovery="disable"')
    cluster.tell("ask -Z service:a by=1", "check service:a failed")
    del cluster.world.machines[2].truth["service:a"]
    cluster.tell("ask -U service:a by=1")
    assert cluster.state.service("service:a").state is ServiceState.DISABLED


def test_unfreeze_of_a_clone_leaves_the_copy_in_maintenance_alone():
    db = Database(10, 5, 1)
    switch(db, 3, "on")
    assert db.run("ask -Z service:db by=2", "ask -U service:db by=2") == ""
    assert "node maintenance off node3" in db.output
    assert list_frozen(db.state) == ["copy:db@node3"]


def test_unfreeze_is_refused_if_the_copy_in_maintenance_was_promoted():
    db = Database(10, 5, 1)
    switch(db, 3, "on")
    db.run("ask -Z service:db by=2")
    promote_by_hand(db, 3)
    assert db.run("ask -U service:db by=2") == ""
    assert "primary:db runs on node3" in db.output
    switch(db, 3, "off")
    assert (db.locate(), list_frozen(db.state)) == ([3], [])


@pytest.mark.parametrize(("first", "second"), [(1, 3), (3, 1)])
def test_two_nodes_of_a_clone_end_their_maintenance_in_either_order(first, second):
    db = Database(10, 5, 1)
    switch(db, first, "on")
    switch(db, second, "on")
    switch(db, first, "off")
    assert f"copy:db@node{second}" in list_frozen(db.state)
    switch(db, second, "off")
    assert (list_frozen(db.state), db.locate(), db.locate("copy")) == ([], [1], [1, 2, 3])


@pytest.mark.parametrize(("requests", "stays"), [(["drain"], True), (["drain", "undrain"], False)])
def test_standby_request_takes_effect_at_the_end(requests, stays):
    cluster = start_on_node2()
    switch(cluster, 2, "on")
    cluster.tell(*(f"{verb} 2 by=3" for verb in requests))
    assert list(list_active_marks(cluster.state)) == [2]
    switch(cluster, 2, "off")
    assert bool(cluster.state.drained) == stays


def test_end_that_fails_changes_nothing():
    db = Database(10, 5, 1)
    switch(db, 1, "on")
    before = db.state
    promote_by_hand(db, 1, 3)
    assert "node1 stays in maintenance" in switch(db, 1, "off")
    assert (db.state.services, db.state.store) == (before.services, before.store)
    promote_by_hand(db, 1)
    assert switch(db, 1, "off") == ""


def test_end_that_is_cancelled_changes_nothing():
    db = Database(10, 5, 1)
    switch(db, 1, "on")
    before = db.state
    db.world.agents.slow_survey.add(3)
    switch(db, 1, "off")
    assert describe_wait(db.state) == "waiting for the probes on node3"
    db.world.feed(db.world.machines[1], RequestAbandoned(db.state.requests[0].id))
    db.run("settle")
    finish_survey(db, 3)
    assert (db.state.services, db.state.store, db.state.requests) == (before.services, before.store, ())


def test_begin_waits_for_a_start_on_the_node():
    cluster = ConstrainedCluster('<service name="web"/>', setup=["agents by hand"])
    assert switch(cluster, 1, "on") is None
    assert (describe_wait(cluster.state), cluster.state.drained) == (
        "waiting for the operation on service:web",
        (),
    )
    cluster.tell("ended 1 service:web ok")
    assert list_frozen(cluster.state) == ["service:web"]


@pytest.mark.parametrize(
    ("event", "text"), [("dies 2", "is offline"), ("maintenance on by=1", "maintenance")]
)
def test_begin_is_refused(event, text):
    cluster = start_on_node2()
    cluster.tell(event)
    assert text in switch(cluster, 2, "on")
    assert (list_frozen(cluster.state), cluster.state.drained) == ([], ())


def test_end_unfreezes_a_service_that_has_another_owner_by_then():
    cluster = start_on_node2()
    switch(cluster, 2, "on")
    cluster.tell("dies 2", "daemon 3 dies")
    cluster.world.machines[3].truth["service:a"] = RUNNING
    cluster.tell("daemon 3 starts", "boots 2")
    assert (cluster.state.service("service:a").owner, len(list_frozen(cluster.state))) == (3, 2)
    assert switch(cluster, 2, "off") == ""
    assert list_frozen(cluster.state) == []
