"""Suspending and resuming management, by a freeze or by maintenance mode, on the complete state machine of each node."""

import pytest
from msgspec.structs import replace

from standfast.cluster.forecast.maintenance_plan import plan_maintenance_end
from standfast.cluster.forecast.move_plan import forecast_moves
from standfast.cluster.maintenance.differences import SurveyComparison
from standfast.cluster.maintenance.requests import end_maintenance
from standfast.cluster.participant_events import RequestAbandoned
from standfast.cluster.roles.role_state import updates_roles
from standfast.cluster.store.durable_store import FREEZE, get_record
from standfast.cluster.store.stored_decisions import restore_decisions
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.story_machine import HALF, RUNNING
from standfast.cluster.tests.test_constraints import CPU, define, list_nodes
from standfast.cluster.tests.test_roles import Database, start_slowly
from standfast.services.scheduler.claims import get_claimed_nodes
from standfast.services.state.proposal import ServiceRequest
from standfast.services.state.record import ServiceState
from standfast.services.state.sorted_records import upsert_record
from standfast.wire.operations import Operation
from standfast.wire.reasons import ReasonCode

FREEZING = ("ask -Z service:db by=2", "ask -U service:db by=2")
MAINTENANCE = ("maintenance on by=2", "maintenance off by=2")
BOTH_WAYS = pytest.mark.parametrize(
    ("suspend", "resume"), [FREEZING, MAINTENANCE], ids=["freeze", "maintenance"]
)


def promote_by_hand(db, *nodes):
    db.world.may_overlap.add("primary:db")  # the former owner still runs a demotion, which has nothing to do
    for node, machine in db.world.machines.items():
        machine.truth.pop("primary:db", None)
        if node in nodes:
            machine.truth["primary:db"] = RUNNING


def list_frozen(state):
    return [record.name for record in state.services if record.frozen]


def is_suspended(state):
    return bool(state.maintenance or list_frozen(state))


def finish_survey(db, node):
    db.world.agents.slow_survey.clear()
    db.world.feed(db.world.machines[node], db.world.agents.surveys[node])
    return db.run("settle")


@BOTH_WAYS
def test_switchover_by_hand_is_adopted(suspend, resume):
    db = Database(10, 5, 1)
    db.run(suspend)
    promote_by_hand(db, 3)
    assert not {"stop", "promote"} & {call.split()[0] for call in db.run(resume).split(", ")}
    assert db.locate() == db.locate("service:vip") == [db.state.service("primary:db").owner] == [3]
    assert not is_suspended(db.state)


@BOTH_WAYS
def test_two_primaries_keep_management_suspended(suspend, resume):
    db = Database(10, 5, 1)
    db.run(suspend)
    before = db.state
    promote_by_hand(db, 1, 3)
    assert db.run(resume) == ""
    assert "is promoted on node1 and node3" in db.output
    assert (db.state.services, db.state.store) == (before.services, before.store)
    promote_by_hand(db, 1)
    assert db.run(resume) == ""
    assert not is_suspended(db.state)


@BOTH_WAYS
@pytest.mark.parametrize("primary", [1, 3])
def test_copy_of_unknown_role_prevents_a_promotion(suspend, resume, primary):
    db = Database(10, 5, 1)
    db.run(suspend)
    promote_by_hand(db, primary)
    db.world.agents.slow_survey.add(3)
    db.run(resume)
    copy, surveys = ("copy:db@node3",), db.world.agents.surveys
    surveys[3] = replace(surveys[3], running=(), promoted=(), partial=copy, unanswered=copy)
    assert finish_survey(db, 3) == ""
    assert is_suspended(db.state) == ("node3 did not report its role" in db.output) == (primary == 3)


@BOTH_WAYS
def test_copy_that_has_stopped_is_announced_as_a_restart(suspend, resume):
    db = Database(10, 5, 1)
    db.run(suspend)
    del db.world.machines[3].truth["copy:db@node3"]
    db.run(resume)
    assert (db.plans["pre-stop"].start, db.locate("copy")) == (("node3",), [1, 2, 3])


def test_promotion_by_hand_after_the_loss_of_a_frozen_primary_is_adopted():
    db = Database(10, 5, 1)
    db.run(FREEZING[0], "dies 1")
    promote_by_hand(db, 3)
    assert "promote 2" not in db.run(FREEZING[1])
    assert db.locate() == db.locate("service:vip") == [3]


@pytest.mark.parametrize("instance", ["copy:db@node3", "service:db on=3"])
def test_unfreeze_of_one_copy_probes_its_role(instance):
    db = Database(10, 5, 1)
    db.run(f"ask -Z {instance} by=2")
    promote_by_hand(db, 1, 3)
    db.run(f"ask -U {instance} by=2")
    assert "it stays frozen" in db.output
    promote_by_hand(db, 1)
    db.run(f"ask -U {instance} by=2")
    assert (list_frozen(db.state), db.state.requests) == ([], ())


def test_unfreeze_from_the_disk_of_a_joining_node_waits_for_the_probes():
    db = Database(10, 5, 1)
    db.run(FREEZING[0])
    frozen = db.state
    db.run(FREEZING[1])
    merged = restore_decisions(frozen.store, replace(frozen, store=db.state.store))
    assert list_frozen(merged) == list_frozen(frozen)
    assert [(r.operation, r.service) for r in merged.requests] == [(Operation.UNFREEZE, "service:db")]


def test_later_request_waits_for_the_probes_of_an_unfreeze():
    db = Database(10, 5, 1)
    db.run(FREEZING[0])
    db.world.agents.slow_survey.add(3)
    assert db.run(FREEZING[1], "ask -r service:db by=1 on=2") == ""
    finish_survey(db, 3)
    assert db.locate() == [2]


def test_unfreeze_can_be_planned():
    db = Database(10, 5, 1)
    db.run(FREEZING[0], "dies 1")
    request = ServiceRequest(id="plan", asked_by=2, operation=Operation.UNFREEZE, service="service:db")
    assert {move.service: move.target for move in forecast_moves(db.state, request).moves} == {
        "primary:db": "node2",
        "service:vip": "node2",
    }


def test_unfreeze_after_a_restart_of_all_daemons_plans_no_restart():
    db = Database(10, 5, 1)
    db.run("ask -Z service:vip by=2")
    db.run("slowly", *(f"daemon {node} {event}" for event in ("dies", "starts") for node in (1, 2, 3)))
    db.world.slowly = False
    db.run("settle")
    request = ServiceRequest(id="plan", asked_by=2, operation=Operation.UNFREEZE, service="service:vip")
    assert forecast_moves(db.state, request).moves == ()


def test_freeze_changes_no_instance_while_a_copy_stops():
    db = Database(10, 5, 1)
    db.run("agents by hand", "check copy:db@node2 failed", "ask -Z service:db by=2 how=permanent")
    assert "AGAIN: copy:db@node2" in db.output
    assert (list_frozen(db.state), get_record(db.state.store, FREEZE, "service:db").value) == ([], "")


def test_freeze_waits_for_a_start_and_then_covers_all_instances():
    db = Database(10, 5, 1)
    start_slowly(db, 3)
    db.run("ask -Z service:db by=2 how=permanent")
    assert list_frozen(db.state) == []
    db.run("ended 3 copy:db@node3 ok")
    assert len(list_frozen(db.state)) == 4
    assert all(
        get_record(db.state.store, FREEZE, n).permanent for n in ("service:db", *list_frozen(db.state))
    )


def test_frozen_role_ends_with_its_copy():
    db = Database(10, 5, 1)
    db.run(FREEZING[0])
    copy = replace(db.state.service("copy:db@node1"), state=ServiceState.STOPPING)
    state = updates_roles(lambda s: replace(s, services=upsert_record(s.services, copy)))(db.state)
    assert state.service("primary:db").state is ServiceState.STOPPING


@BOTH_WAYS
@pytest.mark.parametrize("end", ["client", "daemon", "node"])
def test_request_ends_with_its_command(suspend, resume, end):
    db = Database(10, 5, 1)
    db.run(suspend)
    db.world.agents.slow_survey.add(3)
    db.run(resume.replace("by=2", "by=1"))
    (request,) = db.state.requests
    if end == "client":
        db.world.feed(db.world.machines[1], RequestAbandoned(request.id))
    else:
        db.run(*(["dies 1"] if end == "node" else ["slowly", "daemon 1 dies", "daemon 1 starts"]))
    db.run("settle")
    finish_survey(db, 3)
    assert is_suspended(db.state)
    assert not db.state.requests


def test_waiting_freeze_of_a_service_ends_with_its_command():
    cluster = ConstrainedCluster('<service name="web"/>', setup=["agents by hand"])
    cluster.tell("ask -Z service:web by=2")
    cluster.world.feed(cluster.world.machines[2], RequestAbandoned(cluster.state.requests[0].id))
    cluster.tell("settle", "ended 1 service:web ok")
    assert (list_frozen(cluster.state), cluster.state.requests) == ([], ())


def stop_partly(on_fail, suspend):
    """Return a cluster in which `app` was left running partly, next to `mail` on node 2."""
    cluster = ConstrainedCluster(f'<service name="app" on_fail="{on_fail}"/><service name="mail"/>')
    cluster.tell("ask -r service:app by=1 on=2", suspend)
    assert cluster.placed == {"app": 2, "mail": 2}
    cluster.world.machines[2].truth["service:app"] = HALF
    return cluster


@pytest.mark.parametrize(
    ("on_fail", "actions"),
    [
        (
            "fence",
            [
                "fence node2",
                "stop service:mail on node2",
                "start service:mail on node1",
                "start service:app on node3",
            ],
        ),
        ("block", ["block service:app on node2"]),
        ("recover", ["stop service:app on node2", "start service:app on node2"]),
    ],
)
def test_plan_includes_the_consequences_of_a_partial_stop(on_fail, actions):
    cluster = stop_partly(on_fail, "maintenance on by=1")
    cluster.tell("maintenance probe by=1")
    assert [action.partition(": ")[0] for action in plan_maintenance_end(cluster.state).actions] == actions


def test_failure_of_a_partly_running_service_comes_before_its_eviction():
    cluster = ConstrainedCluster(
        define("mail"), define("app", '<separate service="mail"/>', options='on_fail="fence"')
    )
    (home, other) = cluster.placed["app"], cluster.placed["mail"]
    cluster.tell("maintenance on by=1", f"{other} loses service:mail")
    cluster.world.machines[home].truth.update({"service:mail": RUNNING, "service:app": HALF})
    cluster.tell("maintenance probe by=1")
    assert plan_maintenance_end(cluster.state).actions[0].startswith(f"fence node{home}: ")
    resumed = end_maintenance(cluster.state, SurveyComparison(cluster.state))
    assert resumed.service("service:app").because.code is ReasonCode.ON_FAIL_FENCE


def test_unfreeze_restarts_a_partly_running_service_instead_of_fencing_its_node():
    cluster = stop_partly("fence", "ask -Z service:app by=1")
    story = cluster.tell("ask -U service:app by=1")
    assert "node 2 stops service:app" in story
    assert cluster.placed.keys() == {"app", "mail"}


def test_plan_includes_the_pending_change_of_an_adopted_service():
    cluster = ConstrainedCluster('<service name="app"/><service name="mail"/>')
    cluster.world.agents.outdated.add("service:mail")
    cluster.tell(
        "maintenance on by=1", *(f"daemon {n} {event}" for event in ("dies", "starts") for n in "123")
    )
    cluster.tell("maintenance probe by=1")
    assert plan_maintenance_end(cluster.state).actions == (
        "change service:mail on node2: stop ip:old; start ip:new",
    )


def test_service_that_stopped_during_maintenance_keeps_its_capacity():
    """Otherwise a less important service starts there first, and is displaced at once."""
    batch, web = define("batch", CPU, options='priority="-1"'), define("web", CPU)
    cluster = ConstrainedCluster(batch, web, nodes=list_nodes(1, 0, 0))
    cluster.tell("maintenance on by=1", "1 loses service:batch", "agents by hand", "maintenance off by=1")
    assert get_claimed_nodes(cluster.state.service("service:batch")) == (1,)
