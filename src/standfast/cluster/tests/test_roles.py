"""Primaries and notifications of clones, on the complete state machine of each node."""

from random import Random

import pytest
from msgspec.structs import replace

from standfast.cluster.explanation.service_reason import explain_service_state
from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.explanation.why_not_elsewhere import explain_other_nodes
from standfast.cluster.fencing.fence_race_history import has_fence_priority
from standfast.cluster.forecast.move_plan import forecast_moves
from standfast.cluster.leaving import describe_frozen_service
from standfast.cluster.participant_events import (
    AttributeSubmitted,
    CheckFailed,
    NotifyEnded,
    RequestSubmitted,
)
from standfast.cluster.roles.role_state import is_check_suspended
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ConfigRequest, DrainRequest
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.story_configs import with_services
from standfast.cluster.tests.story_world import state_of
from standfast.conf.model import ResourceElement, Service
from standfast.conf.policy_model import Clone, Constraint, Relation, Role
from standfast.services.clones.clone_plan import ClonePlan
from standfast.services.clones.primaries import find_promotion_obstacle
from standfast.services.clones.promotion_score import INFINITY, compute_promotion_scores
from standfast.services.state.proposal import ServiceRequest
from standfast.services.state.sorted_records import upsert_record
from standfast.services.work.tasks import NotifyCopy, StartService, StopService
from standfast.wire.attributes import NodeAttribute
from standfast.wire.health import AgentFailure
from standfast.wire.operations import Operation
from standfast.wire.reasons import NO_REASON, ReasonCode

ALL = ("node1", "node2", "node3")


class Database:
    """A cluster with the clone `db`, and a virtual IP on its primary."""

    def __init__(self, *scores, primaries=1, ordered=False, notify=True, before=()):
        self.story = ClusterStory()
        self.world = self.story.world
        self.run("nodes 1 2 3")
        server = ResourceElement(type="ocf.test.server", attributes=(("name", "pg"),))
        db = Service(
            name="service:db",
            element=ResourceElement(type="service", attributes=(("name", "db"),), children=(server,)),
            clone=Clone(copies=3, primaries=primaries, notify=notify, ordered=ordered),
        )
        vip = Service(
            name="service:vip",
            element=ResourceElement(type="service", attributes=(("name", "vip"),)),
            rules=tuple(
                Constraint(relation=relation, service=db.name, role=Role.PRIMARY)
                for relation in (Relation.COLOCATE, Relation.AFTER)
            ),
        )
        self.world.cluster = with_services(self.world.cluster, (db, vip))
        self.run(*before, "begin")
        for node, score in enumerate(scores, 1):
            self.set_score(node, score)

    def run(self, *commands):
        """Run story commands, and return the resulting calls of the clone's agents as `ACTION NODES`."""
        self.world.agents.tasks.clear()
        self.output = "\n".join(line for command in commands for line in self.story.narrator(command))
        calls, self.plans = [], {}
        for node, task in self.world.agents.tasks:
            if action := _name_action(task):
                self.plans[action] = task.plan
                if not calls or calls[-1][0] != action:
                    calls.append((action, []))
                calls[-1][1].append(str(node))
        return ", ".join(f"{action} {''.join(sorted(nodes))}" for action, nodes in calls)

    def set_score(self, node, score):
        attribute = NodeAttribute(f"node{node}", "master-pg", None if score is None else str(score))
        self.world.feed(self.world.machines[node], AttributeSubmitted(attribute))
        return self.run("settle")

    def finish_notification(self, node):
        self.world.agents.slow_notify.clear()
        machine, name = self.world.machines[node], f"copy:db@node{node}"
        self.world.feed(machine, NotifyEnded(name, machine.daemon.own_work.get_service(name).notified))
        return self.run("settle")

    def change_server(self):
        db, _ = self.world.cluster.rm.services
        server = replace(db.element.children[0], attributes=(("name", "pg"), ("port", "1")))
        return self.reconfigure(element=replace(db.element, children=(server,)))

    def reconfigure(self, **changes):
        db, vip = self.world.cluster.rm.services
        return self.configure(replace(db, **changes), vip)

    def configure(self, *services):
        cluster = replace(with_services(self.world.cluster, services), config_version=2)
        self.world.open_requests["change"] = 1
        request = ConfigRequest(id="change", asked_by=1, document="version 2", cluster=cluster)
        self.world.feed(self.world.machines[1], RequestSubmitted(request))
        return self.run("settle")

    def locate(self, prefix="primary"):
        return [n for n, m in self.world.machines.items() for name in m.truth if name.startswith(prefix)]

    @property
    def state(self):
        return state_of(self.world.machines[2])

    def explain(self, name="primary:db"):
        state = self.state
        return explain_service_state(state.service(name), state, build_scheduler_context(state, state.now_ms))


def _name_action(task):
    if isinstance(task, NotifyCopy):
        return f"{'pre' if task.is_pre else 'post'}-{task.action}"
    if not isinstance(task, StartService | StopService) or task.service == "service:vip":
        return None
    names = ("demote", "promote") if task.service.startswith("primary") else ("stop", "start")
    return names[isinstance(task, StartService)]


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({"a": "5", "b": "+2"}, 7),
        ({"a": "INFINITY", "b": "-1"}, -1),
        ({"a": "-inf"}, -INFINITY),
        ({"a": "5"}, None),
        ({"a": "high", "b": "1"}, None),
        ({"a": "9" * 5000, "b": "1"}, None),
    ],
)
def test_scores_of_several_resources(values, expected):
    assert compute_promotion_scores("abc", {1: values, 2: {"a": "0", "b": "0"}}).get(1) == expected


def test_only_a_score_of_zero_or_more_is_promoted():
    db = Database(None, -1, "junk")
    assert (db.locate("copy"), db.locate()) == ([1, 2, 3], [])
    assert "promotion score" in db.explain()
    assert db.set_score(3, 0) == "pre-promote 123, promote 3, post-promote 123"


def test_only_a_negative_score_moves_a_primary():
    db = Database(5, 10, 20)
    assert db.set_score(1, None) == ""
    assert db.locate() == [1]
    db.set_score(1, "-INFINITY")
    assert db.locate() == db.locate("service:vip") == [3]
    assert db.plans["pre-demote"].promote == ("node3",)


def list_service_problems(db, after_s=60):
    status = build_cluster_status(
        db.world.machines[2].daemon, db.state.wall_s + after_s, addresses={}, clients=0
    )
    return [
        (one.headline, one.cause)
        for one in status.problems
        if one.place.page == "services" and not one.planned
    ]


@pytest.mark.parametrize("score", [0, None])
def test_status_reports_that_every_secondary_has_a_negative_score(score):
    db = Database(1001, -1000, "-INFINITY")
    assert list_service_problems(db, after_s=10) == []
    assert list_service_problems(db) == [
        ("db: no failover is possible", "the promotion score is negative on node2, node3")
    ]
    db.set_score(3, score)
    assert list_service_problems(db) == []


@pytest.mark.parametrize("step", ["ask -Z service:db by=2", "maintenance on by=2"])
def test_status_ignores_the_scores_of_an_unmonitored_clone(step):
    db = Database(1001, -1000, -1000)
    db.run(step)
    assert list_service_problems(db) == []


def test_cold_start_waits_for_the_slowest_copy():
    db = Database(1, 1, before=["agents by hand"])
    assert db.run("ended 1 copy:db@node1 ok", "ended 2 copy:db@node2 ok") == ""
    assert "copy on node3" in db.explain()
    db.set_score(3, 100)
    assert db.run("ended 3 copy:db@node3 ok") == "post-start 123, pre-promote 123, promote 3"


def test_switchover_has_one_plan_from_the_first_notification():
    db = Database(10, 5, 1)
    assert db.run("ask -r primary:db by=2 on=3") == (
        "pre-demote 123, demote 1, post-demote 123, pre-promote 123, promote 3, post-promote 123"
    )
    assert set(db.plans.values()) == {
        ClonePlan(active=ALL, promoted=("node1",), demote=("node1",), promote=("node3",))
    }
    assert db.world.agents.tasks[0][1].service == "service:vip"
    assert "SUCCESS on 3" in db.output


def test_move_of_the_clone_switches_to_the_best_secondary():
    db = Database(10, 1, 5)
    db.run("ask -r service:db by=2")
    assert db.locate() == [3]
    assert db.plans["pre-demote"].promote == ("node3",)


@pytest.mark.parametrize("cause", ["settle", "ask -d copy:db@node3 by=1", "dies 3"])
def test_switchover_to_an_ineligible_node_changes_nothing(cause):
    db = Database(10, 5, -1 if cause == "settle" else 5)
    db.run(cause)
    assert db.run("ask -r primary:db by=2 on=3") == ""
    assert "node3 cannot be promoted" in db.output


def test_failed_switchover_returns_to_the_former_primary():
    db = Database(1, 5, 5)
    db.run("start_fails primary:db 3", "ask -r primary:db by=2 on=3")
    assert db.locate() == [1]
    assert "RELOCATE_FAILED" in db.output


def test_primary_takes_the_agent_failure_of_its_copy():
    db = Database(1, 5, 5)
    failure = AgentFailure(
        text="it says 9",
        action="status",
        resource_type="sql",
        resource="db",
        result="9",
        agent_message="no disk",
    )
    db.world.feed(db.world.machines[1], CheckFailed("copy:db@node1", failure.text, agent_failure=failure))
    db.world.settle()
    assert db.world.machines[1].daemon.session.state.service("primary:db").agent_failure == failure


def test_failover_waits_for_fencing_and_announces_the_lost_node():
    db = Database(10, 1, 5)
    assert db.run("fencing by hand", "dies 1") == ""
    assert (
        db.run("fenced 1 by=2 ok")
        == "post-demote 23, post-stop 23, pre-promote 23, promote 3, post-promote 23"
    )
    assert db.plans["post-stop"].stop == ("node1",)
    assert db.run("boots 1") == "pre-start 23, start 1, post-start 123"
    assert db.plans["start"].promoted == ("node3",)


def test_unfenced_secondary_prevents_a_switchover():
    db = Database(10, 5, 1)
    assert db.run("fencing by hand", "dies 3", "ask -r primary:db by=2 on=2") == ""
    assert "until node3 is fenced" in db.output


def test_failed_promotion_is_demoted_and_the_next_copy_is_promoted():
    db = Database(10, 5, 1)
    assert db.run("start_fails primary:db 2", "dies 1").endswith(
        "promote 2, pre-demote 23, demote 2, post-demote 23, pre-promote 23, promote 3, post-promote 23"
    )
    assert db.plans["promote"].promoted == ()


def test_failed_promotion_is_retried():
    db = Database(10, before=["start_fails primary:db 1"])
    assert db.run("works primary:db", "time 10000") == "pre-promote 123, promote 1, post-promote 123"


def test_failed_primary_is_recovered_in_place():
    db = Database(10, 10, 1)
    assert db.run("check copy:db@node1 failed") == (
        "pre-demote 123, demote 1, post-demote 123, pre-stop 123, stop 1, post-stop 23, "
        "pre-start 23, start 1, post-start 123, pre-promote 123, promote 1, post-promote 123"
    )
    one = ("node1",)
    assert set(db.plans.values()) == {
        ClonePlan(active=ALL, promoted=one, demote=one, stop=one, start=one, promote=one)
    }


def test_failed_primary_yields_to_a_higher_score():
    db = Database(10, 1, 20)
    db.run("check copy:db@node1 failed")
    assert db.locate() == [3]


def start_slowly(db, node):
    """Restart a secondary, and leave its start unfinished. Other agents finish at once."""
    copy = f"copy:db@node{node}"
    db.run("agents by hand", f"check {copy} failed", f"ended {node} {copy} ok")
    db.world.agents.by_hand = False


@pytest.mark.parametrize(
    ("fault", "calls"),
    [
        ("dies 1", "post-demote 2, post-stop 2, pre-promote 2, promote 2, post-promote 2"),
        (
            "check copy:db@node1 failed",
            (
                "pre-demote 12, demote 1, post-demote 12, pre-stop 12, stop 1, post-stop 2, "
                "pre-start 2, start 1, post-start 12, pre-promote 12, promote 2, post-promote 12"
            ),
        ),
    ],
)
def test_failover_does_not_wait_for_a_slow_secondary(fault, calls):
    db = Database(10, 20, 30)
    start_slowly(db, 3)
    assert db.run(fault) == calls
    assert not any("node3" in (*plan.active, *plan.start) for plan in db.plans.values())
    nodes = "".join(map(str, db.locate("copy")))
    assert db.run("ended 3 copy:db@node3 ok") == f"post-start {nodes}, post-promote 3"
    assert db.plans["post-promote"].promote == ("node2",)
    assert db.state.notifications["service:db"].late == ()


def test_failover_without_notifications_does_not_wait_for_a_slow_secondary():
    db = Database(10, 5, 1, notify=False)
    start_slowly(db, 3)
    assert db.run("dies 1") == "promote 2"


def test_slow_secondary_is_promoted_if_no_other_is_eligible():
    db = Database(10, -1, 1)
    start_slowly(db, 3)
    assert "promote" not in db.run("dies 1")
    assert db.run("ended 3 copy:db@node3 ok") == "post-start 23, pre-promote 23, promote 3, post-promote 23"


def test_slow_secondary_is_awaited_if_the_replication_rule_needs_it():
    db = Database(10, 5, 1)
    start_slowly(db, 3)
    db.run("ask -d primary:db by=2")
    role, context = db.state.service("primary:db"), build_scheduler_context(db.state, 0)
    assert not find_promotion_obstacle(role, context)
    election = ReasonCode.REPLICA_AWAITS_POSITIONS(nodes="node3")
    assert (
        find_promotion_obstacle(role, replace(context, replica_obstacles={"service:db": election}))
        == election
    )


def test_switchover_is_refused_while_a_secondary_starts():
    db = Database(10, 5, 1)
    start_slowly(db, 3)
    assert db.run("ask -r primary:db by=2 on=2") == ""
    assert "until the copy on node3 is known to have started" in db.output


def test_failed_secondary_is_announced_as_a_restart():
    db = Database(10, 5, 1)
    assert "demote" not in db.run("check copy:db@node2 failed")
    assert db.plans["pre-stop"] == ClonePlan(
        active=ALL, promoted=("node1",), stop=("node2",), start=("node2",)
    )


def test_node_that_can_neither_demote_nor_stop_is_fenced():
    db = Database(10, 5, 1)
    db.run("stop_fails primary:db 1", "stop_fails copy:db@node1 1", "ask -r primary:db by=2")
    assert "fences node 1" in db.output
    assert db.locate() == [2]


@pytest.mark.parametrize("command", ["drain 1 by=2", "leave 1"])
def test_vacating_a_node_switches_over(command):
    db = Database(10, 1, 5)
    planned = forecast_moves(db.state, DrainRequest(id="plan", asked_by=2, nodeid=1, drained=True))
    assert {move.service: move.target for move in planned.moves} == {
        "service:vip": "node3",
        "primary:db": "node3",
        "copy:db@node1": None,
    }
    assert db.run(command).startswith("pre-demote 123, demote 1, post-demote 123, pre-stop 123, stop 1")
    assert db.plans["pre-demote"].promote == ("node3",)
    assert db.locate() == db.locate("service:vip") == [3]


@pytest.mark.parametrize(
    ("command", "stops"), [("drain 1 by=2", True), ("leave 1", True), ("ask -d primary:db by=2", False)]
)
def test_copy_is_not_checked_between_the_announced_demotion_and_its_stop(command, stops):
    db = Database(100)

    def list_suspended():
        return [node for node in ALL if is_check_suspended(db.state, f"copy:db@{node}")]

    db.run("agents by hand", command)
    assert list_suspended() == []  # it still serves the virtual IP
    db.world.agents.slow_notify.add(3)
    assert db.run("ended 1 service:vip ok") == "pre-demote 123"
    assert list_suspended() == ["node1"]
    db.finish_notification(3)
    db.world.agents.slow_notify.add(3)
    assert db.run("ended 1 primary:db ok") == "post-demote 123"
    assert list_suspended() == ["node1"] * stops


@pytest.mark.parametrize("notify", [True, False])
@pytest.mark.parametrize("cause", ["cluster stop", "rename", "removal"])
def test_secondaries_stop_after_the_demotion(cause, notify):
    db = Database(10, 5, 1, notify=notify)
    clone, vip = db.world.cluster.rm.services
    db.run("agents by hand")
    if cause == "cluster stop":
        calls = db.run("halt by=2 version=2")
    elif cause == "rename":
        rules = tuple(replace(rule, service="service:new") for rule in vip.rules)
        calls = db.configure(replace(clone, name="service:new"), replace(vip, rules=rules))
    else:
        calls = db.configure()
    assert calls == ""  # the primary still serves the virtual IP
    assert db.explain("copy:db@node3").endswith("it waits for the demotion of primary:db on node1")
    assert db.run("ended 1 service:vip ok").endswith("demote 1")
    assert "stop 123" in db.run("ended 1 primary:db ok").split(", ")


def test_undrain_does_not_fail_back():
    db = Database(10, 1, 5)
    db.run("drain 1 by=2", "undrain 1 by=2")
    assert (db.locate("copy"), db.locate()) == ([1, 2, 3], [3])


def test_enable_promotes_the_best_copy_wherever_it_is_requested():
    db = Database(1, 5, 10)
    db.run("ask -d primary:db by=2", "ask -e primary:db by=2")
    assert db.locate() == [3]
    db.run("ask -d service:db by=2")
    assert db.locate("") == []
    db.run("ask -e service:db by=2")
    assert db.locate() == [3]


@pytest.mark.parametrize("primaries", [0, 1])
def test_configuration_change_restarts_each_copy_with_notifications(primaries):
    calls = Database(10, 5, 1, primaries=primaries).change_server().split(", ")
    assert calls.count("post-start 123") == 3
    if primaries:
        actions = [call for call in calls if "-" not in call]
        assert actions[:5] == ["stop 2", "start 2", "stop 3", "start 3", "demote 1"]
        assert "promote 2" in actions


def test_configuration_change_pauses_when_a_copy_fails_to_start():
    db = Database(10, 5, 1)
    db.run("start_fails copy:db@node2 2")
    assert "stop 3" not in db.change_server().split(", ")
    assert db.locate() == [1]


def test_ordered_cold_start_waits_for_the_last_copy():
    db = Database(1, 1, 9, ordered=True)
    db.run("ask -d service:db by=1", "ask -e service:db by=1")
    assert db.locate() == [3]


def test_several_primaries():
    db = Database(10, 10, 10, primaries=2)
    assert db.locate() == [1, 2]
    db.run("dies 1")
    assert db.locate() == [2, 3]


def test_promotion_waits_for_the_demotion_of_a_surplus_primary():
    db = Database(10, 10, primaries=2, notify=False)
    db.set_score(db.state.service("primary:db").owner, -1)
    db.run("ask -d service:vip by=2", "agents by hand")
    assert db.reconfigure(clone=Clone(copies=3, primaries=1, notify=False)) == "demote 1"
    assert db.set_score(3, 100) == ""
    assert "surplus primary2:db" in db.explain()
    assert db.run("ended 1 primary2:db ok") == "promote 3"


def test_enable_without_an_eligible_copy_warns_and_promotes_later():
    db = Database()
    db.run("ask -d primary:db by=2")
    db.run("ask -e primary:db by=2")
    assert "WARNING: the role is enabled, but not promoted: no copy is eligible" in db.output
    db.set_score(3, 1)
    assert db.locate() == [3]


def test_drain_is_refused_while_a_frozen_follower_holds_the_primary():
    db = Database(10, 5, 1)
    assert db.run("ask -Z service:vip by=2", "drain 1 by=2") == ""
    assert "primary:db must stay with service:vip, which is frozen" in db.output
    assert not db.state.drained
    db.run("drain 3 by=2", "ask -U service:vip by=2", "drain 1 by=2")
    assert db.locate() == db.locate("copy") == [2]


def test_unfreeze_hints_name_the_clone():
    db = Database(10, 5, 1)
    db.run("ask -Z service:db by=2")
    plan = forecast_moves(db.state, DrainRequest(id="plan", asked_by=2, nodeid=1, drained=True))
    hints = [move.because for move in plan.moves if move.service != "service:vip"]
    hints.append(str(describe_frozen_service(db.state, 1)))
    assert [hint.partition("standfast service unfreeze ")[2] for hint in hints] == ["service:db"] * 3


def test_frozen_copy_is_not_promoted():
    db = Database(10, 5, 1)
    assert db.run("ask -Z copy:db@node2 by=2", "ask -r primary:db by=2 on=2") == ""
    assert "copy:db@node2 is frozen" in db.output
    db.run("dies 1")
    assert db.locate() == [3]
    db.set_score(3, -1)
    assert db.locate() == []
    db.run("ask -U copy:db@node2 by=2")
    assert db.locate() == [2]


@pytest.mark.parametrize("instance", ["primary:db", "copy:db@node1", "service:db on=1"])
def test_primary_and_its_copy_are_only_frozen_together(instance):
    db = Database(10, 5, 1)
    db.run(f"ask -Z {instance} by=2")
    assert "freeze the whole clone" in db.output
    assert not any(record.frozen for record in db.state.services)
    assert db.run("ask -Z service:db by=2", f"ask -U {instance} by=2", "drain 1 by=2") == ""
    assert "unfreeze the whole clone" in db.output


@pytest.mark.parametrize(
    ("change", "running"),
    [({"clone": Clone(copies=3, primaries=1)}, 4), ({"clone": None}, 1), ({"name": "service:new"}, 5)],
)
def test_unfreeze_reaches_the_instances_that_a_change_has_removed(change, running):
    db = Database(10, 5, 1, primaries=2)
    db.run("ask -Z service:db by=2")
    db.configure(replace(db.world.cluster.rm.services[0], **change))
    db.run("ask -U service:db by=2")
    assert "SUCCESS" in db.output
    assert [record.name for record in db.state.services if record.frozen or record.removed] == []
    assert len(db.locate("")) == running


def test_switchover_is_explained_before_and_while_it_runs():
    db = Database(10, 5, 1)
    request = ServiceRequest(id="plan", asked_by=2, operation=Operation.RELOCATE, service="primary:db")
    assert (
        forecast_moves(db.state, request).moves[0].because == "since it depends on the primary of service:db"
    )
    db.run("agents by hand", "ask -r primary:db by=2 on=3")
    target = explain_other_nodes(db.state, "primary:db", db.state.now_ms)[-1]
    assert target.because == "it moves there once it has stopped on node1"


def test_barrier_survives_the_loss_of_the_coordinator():
    db = Database(None, 10, 5)
    db.world.agents.slow_notify.update((1, 3))
    assert db.run("ask -r primary:db by=2", "dies 1") == "pre-demote 123"
    assert db.explain() == "it waits for the pre-demote notification on node3"
    db.finish_notification(3)
    assert db.locate() == [3]


def test_restarted_daemon_repeats_its_notification():
    db = Database(10, 5, 1)
    db.world.agents.slow_notify.add(3)
    assert db.run("ask -r primary:db by=2", "daemon 3 dies") == "pre-demote 123"
    db.world.agents.slow_notify.clear()
    assert db.run("daemon 3 starts").startswith("pre-demote 3, demote 1")
    assert db.locate() == [2]


def test_node_without_quorum_stops_without_notifications():
    db = Database(10, 5, 1)
    assert db.run("fencing by hand", "cut 1 2,3") == "demote 1, stop 1"
    assert db.plans["demote"].unpromoted == ("node2", "node3")


def test_restart_of_all_daemons_keeps_the_primary():
    db = Database(None, 5, 10)
    assert db.run(*(f"daemon {n} {event}" for event in ("dies", "starts") for n in "123")) == ""
    assert db.state.service("primary:db").owner == 2


def test_change_that_outlasts_all_daemons_is_announced():
    db = Database(10, 5, 1)
    db.world.agents.outdated.add("copy:db@node3")
    assert db.run(*(f"daemon {n} {event}" for event in ("dies", "starts") for n in "123")) == (
        "pre-stop 123, stop 3, post-stop 12, pre-start 12, start 3, post-start 123"
    )


def test_two_primaries_found_are_both_demoted_until_an_operator_chooses():
    db = Database(10, 5, 1)
    db.world.may_overlap.add("primary:db")
    db.run(*(f"daemon {n} dies" for n in "123"), "3 runs primary:db", *(f"daemon {n} starts" for n in "123"))
    db.set_score(3, 1)
    assert db.locate() == []
    assert "node1 and node3" in db.explain()
    db.run("ask -e primary:db by=2 on=3")
    assert db.locate() == [3]


def test_fence_race_favours_the_primary_and_ignores_copies():
    db = Database(None, 5)
    db.run("ask -d service:vip by=1", "drain 3 by=1", "update by=1 version=2 add=web many=3")
    assert db.locate("web").count(1) > db.locate("web").count(2)
    assert has_fence_priority(db.state, 2, 1)
    assert not has_fence_priority(db.state, 1, 2)
    db = Database()
    db.run("ask -d copy:db@node1 by=1")
    assert has_fence_priority(db.state, 1, 2)


def _disturb(db, random):
    """Cause one random event while agents and log entries are in progress."""
    node = random.randint(1, 3)
    machine, copy = db.world.machines[node], f"copy:db@node{node}"
    if machine.daemon is None:
        db.run(f"daemon {node} starts" if node in db.world.network.hosts else f"boots {node}")
    elif machine.at_work and random.random() < 0.7:
        name, is_start = random.choice(sorted(machine.at_work.items()))
        db.run(f"ended {node} {name} {'failed' if is_start and random.random() < 0.2 else 'ok'}")
    elif random.random() < 0.7:
        db.run(random.choice(["settle", f"reads {node} 3"]))
    elif random.random() < 0.2:
        db.set_score(node, random.choice([-1, 1, 5]))
    else:
        requests = [
            "ask -r service:db",
            f"ask -R {copy}",
            "ask -R primary:db",
            f"drain {node}",
            f"undrain {node}",
        ]
        faults = [f"check {copy} failed", f"dies {node}", f"daemon {node} dies", f"leave {node}"]
        db.run(random.choice([*faults, *(f"{request} by={node}" for request in requests)]))


@pytest.mark.computing
@pytest.mark.parametrize("seed", range(12))
def test_clone_recovers_from_random_events(seed):
    db, random = Database(10, 5, 1, primaries=1 + seed % 2), Random(seed)
    db.run("agents by hand", "slowly")
    for _ in range(120):
        _disturb(db, random)
    db.world.agents.by_hand = db.world.slowly = False
    for node, machine in list(db.world.machines.items()) * 3:
        if machine.daemon is None:
            db.run(f"daemon {node} starts" if node in db.world.network.hosts else f"boots {node}")
        db.run(*(f"ended {node} {name} ok" for name in machine.at_work), "settle")
    for node in db.world.machines:
        db.run(f"undrain {node} by=1")
        db.set_score(node, 1)
    db.run("time 70000")
    assert (db.locate("copy"), len(db.locate())) == ([1, 2, 3], 1 + seed % 2)
    assert db.locate("service:vip")[0] in db.locate()
    assert not db.state.requests
    barrier = db.state.notifications["service:db"]
    assert (barrier.stage, barrier.plan, barrier.active) == ("idle", None, ALL)
    assert barrier.promoted == tuple(f"node{node}" for node in db.locate())


def test_withdrawn_promotion_waits_for_a_new_phase():
    db = Database()
    db.world.agents.slow_notify.add(2)
    db.set_score(2, 5)
    db.run("disk 2 by hand", "dies 3", "slowly")
    machine = db.world.machines[2]
    db.world.agents.slow_notify.clear()
    # Node 2 is released before the new epoch is durable, and learns of that before it reads its own withdrawal.
    db.world.feed(machine, NotifyEnded("copy:db@node2", db.state.notifications["service:db"].key))
    assert db.run("stored 2 epoch ok", "settle").endswith("pre-promote 12, promote 2, post-promote 12")


def test_only_the_election_of_a_replicated_clone_waits_for_a_copy_that_began_to_start_without_a_primary():
    db = Database(10, 5, 1)
    start_slowly(db, 3)
    db.run("ask -d primary:db by=2")
    restarted = replace(db.state.service("copy:db@node3"), joins_primary=False)
    state = replace(db.state, services=upsert_record(db.state.services, restarted))
    role, context = state.service("primary:db"), build_scheduler_context(state, 0)
    assert find_promotion_obstacle(role, context).code is ReasonCode.PROMOTION_AWAITS_COPY
    assert not find_promotion_obstacle(role, replace(context, replica_obstacles={"service:db": NO_REASON}))
