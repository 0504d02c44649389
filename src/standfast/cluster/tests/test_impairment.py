"""Impaired nodes in the status and in placement, on the complete state machine of each node."""

import pytest
from msgspec.structs import replace

from standfast.cluster.config.staging import describe_config_wait
from standfast.cluster.forecast.move_plan import forecast_moves
from standfast.cluster.health_entries import Remark
from standfast.cluster.impairment import find_impairment_cause
from standfast.cluster.leave_delay import LEAVE_DELAY_MS_MAX
from standfast.cluster.participant_events import HealthChecked
from standfast.cluster.replicas.replica_set import ReplicaSet
from standfast.cluster.services.blocked_services import find_blocked_service
from standfast.cluster.state import DrainRequest
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_constraints import CPU, define, list_nodes
from standfast.cluster.tests.test_readiness import FOLLOWER, WEB, make_result, read_status, report
from standfast.cluster.tests.test_roles import Database
from standfast.wire.control.quorum_loss import describe_quorum_loss
from standfast.wire.health import Check, OverdueAction, Severity, WarningFields
from standfast.wire.reasons import NO_REASON, ReasonCode

HARD_WEB = WEB.replace('name="web"', 'name="web" hardrecovery="1"')


def warn(cluster, node, check=Check.DISK_FAILURE, service=""):
    remark = Remark(service, "it is sick; repair it", check.value, WarningFields("it is sick", "repair it"))
    cluster.world.feed(cluster.world.machines[node], HealthChecked(remarks=(remark,)))
    cluster.story.narrator("settle")


@pytest.mark.parametrize("services", [(WEB,), (WEB, FOLLOWER)])
@pytest.mark.parametrize(
    ("check", "nodes", "expected"),
    [(Check.DISK_FAILURE, [2], 1), (Check.DNS, [2], 2), (Check.DISK_FAILURE, [1, 2], 2)],
)
def test_impaired_node_is_the_last_choice_of_a_failover(services, check, nodes, expected):
    cluster = ConstrainedCluster(*services)
    for node in nodes:
        warn(cluster, node, check)
    cluster.tell("dies 3")
    assert set(cluster.placed.values()) == {expected}


@pytest.mark.parametrize("nodes", [[3], [1, 2, 3]])
def test_impairment_is_shown_and_moves_nothing(nodes):
    cluster = ConstrainedCluster(WEB)
    for node in nodes:
        warn(cluster, node)
    assert cluster.placed == {"web": 3}
    assert [one.nodeid for one in read_status(cluster).nodes if one.impairment == "it is sick"] == nodes


def test_preference_passes_over_an_impaired_node():
    cluster = ConstrainedCluster(WEB, '<service name="app"><colocate service="web" required="0"/></service>')
    warn(cluster, 2)
    cluster.tell("ask -r service:web by=1 on=2")
    assert cluster.placed == {"web": 2, "app": 3}
    assert "the node is impaired: it is sick" in cluster.explain_nodes("service:app")


@pytest.mark.parametrize("node", [1, 3])
@pytest.mark.parametrize("remark", [(Check.AGENTS, ""), (OverdueAction.MONITOR, "service:web")])
def test_service_that_cannot_be_checked_is_unknown(node, remark):
    cluster = ConstrainedCluster(WEB)
    cluster.tell(f"ask -r service:web by=1 on={node}")
    warn(cluster, node, *remark)
    status = read_status(cluster)
    assert [(one.state, one.condition) for one in status.services] == [("started", "unknown")]
    assert [one.state for one in status.problems if one.severity < Severity.HINT] == ["it is sick"]


def test_wait_names_the_impaired_node():
    cluster = ConstrainedCluster(WEB)
    warn(cluster, 3, Check.AGENTS)
    cluster.tell("agents by hand", "ask -r service:web by=1")
    assert cluster.explain("service:web") == "it waits for node3, which is impaired: it is sick"
    warn(cluster, 3, Check.DISK_SLOW)
    assert cluster.explain("service:web").endswith("; node3 is impaired: it is sick")


@pytest.mark.parametrize(
    ("command", "impaired", "is_fenced"),
    [
        ("ask -r service:web by=1", [], True),
        ("drain 3 by=1", [1], True),
        ("ask -r service:web by=1", [1, 2], False),
        ("ask -d service:web by=1", [], False),
    ],
)
def test_node_that_blocks_a_move_is_fenced_only_for_a_healthy_one(command, impaired, is_fenced):
    cluster = ConstrainedCluster(HARD_WEB)
    for node in impaired:
        warn(cluster, node, Check.CLOCK)
    cluster.tell("agents by hand", command)
    warn(cluster, 3, OverdueAction.STOP, "service:web")
    assert bool(cluster.state.fence.history) == is_fenced
    assert cluster.state.service("service:web").owner == (2 if is_fenced else 3)


@pytest.mark.parametrize("policy", ["", 'on_fail="block"', 'on_fail="fence"', 'hardrecovery="1"'])
def test_overdue_stop_fences_like_a_failed_one_despite_a_freeze_on_another_node(policy):
    web = WEB.replace('name="web"', f'name="web" {policy}')
    failed, overdue = (ConstrainedCluster(web, define("app")) for _ in range(2))
    for cluster in (failed, overdue):
        cluster.tell("ask -Z service:app by=1", "agents by hand", "ask -r service:web by=1")
    failed.tell("ended 3 service:web failed")
    warn(overdue, 3, OverdueAction.STOP, "service:web")
    expected = policy in ('on_fail="fence"', 'hardrecovery="1"')
    assert bool(overdue.state.fence.history) == bool(failed.state.fence.history) == expected


def test_failed_disk_and_absent_node_allow_only_a_restart_in_place():
    cluster = ConstrainedCluster(WEB, '<service name="app"/>')
    assert describe_quorum_loss(read_status(cluster)) == ""
    warn(cluster, 2)
    assert "the disk of node2 has failed" in describe_quorum_loss(read_status(cluster))
    cluster.tell("disk 2 by hand", "dies 3", "stored 2 epoch failed", "check service:app failed")
    assert cluster.placed == {"app": 1}
    app, web = read_status(cluster).services
    assert (app.condition, app.restarts, web.condition) == ("running", 1, "waiting")
    assert web.because.startswith("it waits for node2, which is impaired")
    cluster.tell("boots 3")
    assert set(cluster.placed) == {"app", "web"}


def test_service_that_exhausts_each_node_has_only_one_fenced():
    cluster = ConstrainedCluster(HARD_WEB, nodes=("",) * 5)
    cluster.tell("agents by hand", "ask -r service:web by=1")
    warn(cluster, 3, OverdueAction.STOP, "service:web")
    cluster.tell("ended 2 service:web ok", "ask -r service:web by=1")
    warn(cluster, 2, OverdueAction.STOP, "service:web")
    assert (len(cluster.state.fence.history), cluster.state.service("service:web").state) == (1, "stopping")


@pytest.mark.parametrize(
    ("recovery", "unready", "is_fenced"),
    [("restart", [2], True), ("restart", [1, 2], False), ("disable", [], False)],
)
def test_blocked_recovery_fences_only_if_the_service_would_start_elsewhere(recovery, unready, is_fenced):
    cluster = ConstrainedCluster(HARD_WEB.replace('name="web"', f'name="web" recovery="{recovery}"'))
    for node in unready:
        report(cluster, node, make_result())
    cluster.tell("agents by hand", "check service:web failed")
    warn(cluster, 3, OverdueAction.STOP, "service:web")
    assert bool(cluster.state.fence.history) == is_fenced


def test_configuration_update_names_the_node_that_it_waits_for():
    cluster = ConstrainedCluster(WEB)
    warn(cluster, 2, Check.DISK_SLOW)
    assert describe_config_wait(cluster.state) == ""
    cluster.tell("disk 2 by hand")
    cluster.update(WEB)
    expected = "waiting for node2 to store the configuration; node2 is impaired: it is sick"
    assert describe_config_wait(cluster.state) == expected


def recover(cluster, node):
    cluster.world.feed(cluster.world.machines[node], HealthChecked(remarks=()))
    cluster.story.narrator("settle")


def block_starts(cluster):
    """Fail the disk of node 1 and lose node 2, so that no majority can store the epoch."""
    warn(cluster, 1)
    cluster.tell("disk 1 by hand", "dies 2", "stored 1 epoch failed")


@pytest.mark.parametrize("command", ["drain 3 by=1", "ask -r service:web by=1", "ask -R service:web by=1"])
def test_planned_stop_is_refused_while_no_service_can_start(command):
    cluster = ConstrainedCluster(WEB)
    block_starts(cluster)
    before = cluster.state.service("service:web")
    assert "no service can start, because the disk of node1 has failed" in cluster.tell(command)
    assert (cluster.state.service("service:web"), cluster.state.drained) == (before, ())
    cluster.tell("boots 2", command)
    assert cluster.state.service("service:web").generation > before.generation
    assert "web" in cluster.placed


@pytest.mark.parametrize(("node", "is_refused"), [(3, True), (1, False)])
def test_plan_refuses_only_a_standby_that_needs_a_start(node, is_refused):
    cluster = ConstrainedCluster(WEB)
    block_starts(cluster)
    plan = forecast_moves(cluster.state, DrainRequest(id="plan", asked_by=1, nodeid=node, drained=True))
    assert (plan.moves, "standfast node start" in plan.refusal) == ((), is_refused)


def test_failback_waits_until_services_can_start():
    cluster = ConstrainedCluster(WEB)
    cluster.tell("drain 2 by=1", "drain 3 by=1")
    block_starts(cluster)
    cluster.tell("undrain 3 by=1")
    assert cluster.placed == {"web": 1}
    cluster.tell("boots 2")
    assert cluster.placed == {"web": 3}


@pytest.mark.parametrize(
    ("command", "impaired", "expected"),
    [("ask -r service:web by=1 on=2", [2], 3), ("drain 3 by=1", [1, 2], 3), ("drain 3 by=1", [2], 1)],
)
def test_service_does_not_move_to_a_node_that_cannot_run_agents(command, impaired, expected):
    cluster = ConstrainedCluster(WEB)
    for node in impaired:
        warn(cluster, node, Check.AGENTS)
    assert ("node2 cannot run agents" in cluster.tell(command)) == (expected == 3)
    assert cluster.placed == {"web": expected}


def test_restart_is_refused_if_a_dependent_on_another_node_cannot_stop():
    cluster = ConstrainedCluster(WEB, '<service name="app"><after service="web"/></service>')
    warn(cluster, cluster.placed["app"], Check.AGENTS)
    assert "service:app must stop first" in cluster.tell("ask -R service:web by=1")


@pytest.mark.parametrize(
    ("command", "score", "is_fenced"),
    [
        ("drain 1 by=2", 5, True),
        ("ask -r service:db by=2", 5, True),
        ("check service:vip failed", 5, False),
        ("drain 1 by=2", -1, False),
        ("ask -d service:db by=2", 5, False),
    ],
)
def test_blocked_stop_of_a_follower_fences_if_its_group_would_start_elsewhere(command, score, is_fenced):
    db = Database(10, score)
    db.run("agents by hand", command)
    warn(db, 1, OverdueAction.STOP, "service:vip")
    assert bool(db.state.fence.history) == is_fenced


@pytest.mark.parametrize("policy", ['recovery="relocate"', 'max_restarts="1" restart_expire_time="600"'])
def test_failed_service_and_its_dependents_restart_in_place_while_nothing_else_can_start(policy):
    cluster = ConstrainedCluster(
        WEB.replace('name="web"', f'name="web" {policy}'),
        '<service name="php"><colocate service="web"/><after service="web"/></service>',
        '<service name="app"><after service="web"/></service>',
    )
    cluster.tell("ask -r service:app by=1 on=3")
    block_starts(cluster)
    cluster.tell("check service:web failed", "check service:web failed")
    assert cluster.placed == {"web": 3, "php": 3, "app": 3}


def test_service_that_stopped_in_an_earlier_epoch_waits_for_the_present_one():
    cluster = ConstrainedCluster(WEB)
    cluster.tell("ask -d service:web by=1")
    block_starts(cluster)
    cluster.tell("ask -e service:web by=3")
    assert cluster.placed == {}


def test_node_that_cannot_run_agents_learns_of_a_promotion_when_it_recovers():
    db = Database(10, 5, 1)
    warn(db, 3, Check.AGENTS)
    assert db.run("ask -r service:db by=1").endswith("pre-promote 12, promote 2, post-promote 12")
    db.world.agents.tasks.clear()
    recover(db, 3)
    assert [(node, task.is_pre, task.plan.promote) for node, task in db.world.agents.tasks] == [
        (3, False, ("node2",))
    ]


def test_demotion_awaits_its_own_notification_until_that_is_overdue():
    db = Database(10, 5, 1)
    db.world.agents.slow_notify.add(1)
    warn(db, 1, Check.AGENTS)
    assert db.run("ask -r service:db by=2").endswith("pre-demote 123")
    assert [node for node, task in db.world.agents.tasks if getattr(task, "precedes_own_stop", False)] == [1]
    warn(db, 1, OverdueAction.STOP, "copy:db@node1")
    assert [fencing.nodeid for fencing in db.state.fence.history] == [1]


def test_warning_ends_the_wait_for_a_notification():
    db = Database(10, 5, 1)
    db.world.agents.slow_notify.add(3)
    assert db.run("check copy:db@node1 failed") == "pre-demote 123"
    warn(db, 3, Check.AGENTS)
    assert (db.state.service("primary:db").state, db.locate("service:vip")) == ("started", [1])


@pytest.mark.parametrize("command", ["check service:web failed", "ask -d service:web by=1", "leave 3"])
def test_warning_ends_the_wait_for_a_dependent_on_that_node_only(command):
    vip = define("vip", '<colocate service="web"/><after service="web"/>')
    cluster = ConstrainedCluster(WEB, vip, define("app", '<after service="vip"/>'))
    assert cluster.placed == {"web": 3, "vip": 3, "app": 1}
    cluster.tell("agents by hand", command)
    cluster.world.agents.tasks.clear()
    warn(cluster, 1, Check.AGENTS)
    assert [(node, task.service) for node, task in cluster.world.agents.tasks] == [(3, "service:vip")]
    assert "stops service:web" in cluster.tell("ended 3 service:vip ok")


def test_follower_returns_to_its_restarted_primary_instead_of_an_impaired_one():
    db = Database(10, 5, primaries=2)
    (home,) = db.locate("service:vip")
    warn(db, 3 - home, Check.AGENTS)
    db.run(f"check copy:db@node{home} failed")
    assert db.locate("service:vip") == [home]


def test_service_with_only_an_impaired_node_is_reported_and_starts_on_the_first_able_node():
    cluster = ConstrainedCluster(WEB)
    warn(cluster, 1, Check.AGENTS)
    warn(cluster, 2, Check.AGENTS)
    cluster.tell("dies 3")
    status = read_status(cluster)
    assert "which is impaired: it is sick" in status.services[0].cause.text
    assert status.problems[0].severity is Severity.DOWN
    warn(cluster, 1, Check.DNS)
    assert cluster.placed == {"web": 1}


def test_preferred_order_does_not_wait_for_a_node_that_cannot_run_agents():
    cluster = ConstrainedCluster(WEB, define("app", '<after service="web" required="0"/>'))
    cluster.tell("ask -d service:app by=1")
    warn(cluster, 3, Check.AGENTS)
    cluster.tell("agents by hand", "ask -r service:web by=1", "ask -e service:app by=1 on=1")
    assert cluster.state.service("service:app").owner == 1


def test_stop_that_a_secondary_cannot_run_does_not_delay_the_primary():
    db = Database(10, 5, 1)
    warn(db, 3, Check.AGENTS)
    db.run("agents by hand", "drain 3 by=1", "ask -r service:db by=1", "ended 1 service:vip ok")
    assert db.run("ended 1 primary:db ok").endswith("promote 2")
    db.run("ended 2 primary:db ok")
    recover(db, 3)
    assert db.run("ended 3 copy:db@node3 ok") == "post-stop 12"


def test_rolling_change_spares_the_primary_until_its_dependents_can_stop():
    nodes = ('<attribute name="master-pg" value="5"/>', "", "")
    db = '<clone primaries="1"><service name="db"><ocf.test.server name="pg" port="{}"/></service></clone>'
    app = '<service name="app"><after service="db" role="primary"/></service>'
    cluster = ConstrainedCluster(db.format(1), app, nodes=nodes)
    cluster.tell("ask -r service:app by=1 on=3")
    warn(cluster, 3, Check.AGENTS)
    cluster.update(db.format(2), app, nodes=nodes)
    assert "previous definition: service:app must stop first" in cluster.explain("copy:db@node1")
    recover(cluster, 3)
    assert cluster.state.service("copy:db@node1").running_definition == 2


@pytest.mark.parametrize(("impaired", "expected"), [([2], 1), ([1, 2], 3)])
def test_failed_service_restarts_in_place_rather_than_on_a_node_that_cannot_run_agents(impaired, expected):
    cluster = ConstrainedCluster(WEB.replace('name="web"', 'name="web" recovery="relocate"'))
    for node in impaired:
        warn(cluster, node, Check.AGENTS)
    cluster.tell("check service:web failed")
    assert cluster.placed == {"web": expected}


def test_restart_is_refused_if_the_owner_cannot_run_agents():
    cluster = ConstrainedCluster(WEB, '<service name="app"><after service="web"/></service>')
    warn(cluster, 3, Check.AGENTS)
    told = cluster.tell("ask -R service:web by=1")
    assert ("node3 cannot run agents" in told, "stops service:app" in told) == (True, False)


@pytest.mark.parametrize("rule", [CPU, '<separate service="db"/>'])
def test_service_makes_room_for_a_failover_although_its_next_node_cannot_run_agents(rule):
    db, job = define("db", CPU.replace('"1"', '"2"')), define("job", rule, options='priority="1"')
    cluster = ConstrainedCluster(db, job, nodes=list_nodes(1, 2, 2))
    cluster.tell("ask -r service:job by=1 on=3")
    warn(cluster, 1, Check.AGENTS)
    cluster.tell("dies 2")
    assert cluster.placed.get("db") == 3


@pytest.mark.parametrize(("score", "owner"), [(5, 2), (-1, None)])
def test_failed_copy_that_cannot_stop_is_fenced_if_another_could_be_promoted(score, owner):
    db = Database(10, score)
    db.run("agents by hand", "check copy:db@node1 failed", "ended 1 service:vip ok")
    warn(db, 1, Check.AGENTS)
    assert db.run("ended 1 primary:db ok").endswith("stop 1")
    warn(db, 1, OverdueAction.STOP, "copy:db@node1")
    assert (bool(db.state.fence.history), db.state.service("primary:db").owner) == (bool(owner), owner)


def test_failed_secondary_that_cannot_stop_is_fenced_only_when_the_primary_fails():
    db = Database(10, 5, 1)
    warn(db, 3, Check.AGENTS)
    db.run("agents by hand", "check copy:db@node3 failed")
    overdue = Remark("copy:db@node3", "overdue", OverdueAction.STOP.value)
    db.world.feed(db.world.machines[3], HealthChecked(remarks=(*db.state.member(3).remarks, overdue)))
    db.run("settle")
    assert not db.state.fence.history
    db.world.agents.by_hand = False
    db.run("check copy:db@node1 failed")
    assert (len(db.state.fence.history), db.state.service("primary:db").state) == (1, "started")


@pytest.mark.parametrize("obstacle", [NO_REASON, ReasonCode.REPLICA_AWAITS_POSITIONS(nodes="node1")])
def test_failed_copy_that_cannot_stop_is_spared_if_the_election_needs_its_data(obstacle):
    db = Database(10, 5)
    db.run("agents by hand", "check copy:db@node1 failed", "ended 1 service:vip ok", "ended 1 primary:db ok")
    state = replace(db.state, replicas={"service:db": ReplicaSet(obstacle=obstacle)})
    member = replace(state.member(1), remarks=(Remark("copy:db@node1", "overdue", OverdueAction.STOP.value),))
    assert bool(find_blocked_service(state, member)) == (not obstacle)


def start_rivals(rule, spare_cpus):
    """Return a cluster with db on node 2, and on node 1 a less important job that cannot share a node with it."""
    job = define("job", rule, options='priority="1"')
    cluster = ConstrainedCluster(
        define("db", CPU, options='hardrecovery="1"'), job, nodes=list_nodes(1, 1, spare_cpus)
    )
    cluster.tell("ask -d service:job by=1", "ask -r service:db by=1 on=2", "ask -e service:job by=1 on=1")
    return cluster


@pytest.mark.parametrize("rule", [CPU, '<separate service="db"/>'])
def test_service_is_displaced_only_after_the_blocked_stop_has_ended(rule):
    cluster = start_rivals(rule, 0)
    warn(cluster, 2, Check.AGENTS)
    assert "stops service:job" not in cluster.tell("agents by hand", "drain 2 by=1")
    cluster.world.agents.by_hand = False
    warn(cluster, 2, OverdueAction.STOP, "service:db")
    assert cluster.placed["db"] == 1


def test_move_that_cannot_begin_displaces_no_service():
    cluster = start_rivals(CPU, 0)
    warn(cluster, 2, Check.AGENTS)
    assert "node2 cannot run agents" in cluster.tell("ask -r service:db by=1 on=1")
    assert cluster.placed == {"db": 2, "job": 1}


@pytest.mark.parametrize("command", ["drain 3 by=1", "ask -r service:web by=1"])
def test_move_that_cannot_begin_stops_no_dependent_on_a_healthy_node(command):
    cluster = ConstrainedCluster(WEB, define("app", '<after service="web"/>'))
    warn(cluster, 3, Check.AGENTS)
    told = cluster.tell(command)
    assert ("standfast fence node node3" in told, "stops service:app" in told) == (True, False)
    cluster.tell("fence_node 3 begins by=1", "fence_node 3 by=1")
    assert cluster.placed == {"web": 2, "app": 1}


def test_failback_waits_until_the_owner_can_run_agents():
    cluster = ConstrainedCluster(WEB)
    cluster.tell("leave 3")
    warn(cluster, 2, Check.AGENTS)
    assert "stops service:web" not in cluster.tell("boots 3")
    recover(cluster, 2)
    assert cluster.placed == {"web": 3}


def test_failover_displaces_a_service_rather_than_wait_for_a_node_that_cannot_run_agents():
    cluster = start_rivals(CPU, 1)
    warn(cluster, 3, Check.AGENTS)
    cluster.tell("dies 2")
    assert cluster.placed["db"] == 1


def test_standby_avoids_a_target_whose_shortage_begins_during_the_stop():
    cluster = ConstrainedCluster(WEB)
    cluster.tell("agents by hand", "drain 3 by=1")
    warn(cluster, 2, Check.AGENTS)
    cluster.tell("ended 3 service:web ok")
    assert cluster.placed == {"web": 1}


@pytest.mark.parametrize(
    ("score", "command", "expected"),
    [
        (5, "dies 1", 2),
        (5, "leave 1", 2),
        (-1, "dies 1", None),
    ],
)
def test_promotion_passes_over_a_better_copy_whose_node_cannot_run_agents(score, command, expected):
    db = Database(10, score, 8)
    warn(db, 3, Check.AGENTS)
    db.run(command)
    assert db.state.service("primary:db").owner == expected
    warn(db, 3, Check.DNS)
    assert db.state.service("primary:db").owner == (expected or 3)


@pytest.mark.parametrize(("awaited", "expected"), [("node3", "node3"), ("node2", None)])
def test_vacant_role_names_the_impaired_node_that_its_election_needs(awaited, expected):
    db = Database(10, -1, -1)
    warn(db, 3, Check.AGENTS)
    db.run("leave 1")
    replicas = ReplicaSet(obstacle=ReasonCode.REPLICA_AWAITS_POSITIONS(nodes=awaited))
    state = replace(db.state, replicas={"service:db": replicas})
    cause = find_impairment_cause(state.service("primary:db"), state)
    assert (cause and cause.node) == expected


def fail_disk(cluster, node):
    warn(cluster, node)
    cluster.tell(f"disk {node} by hand")


def list_members(cluster):
    return [member.nodeid for member in cluster.state.members]


def test_leaving_node_stays_until_its_service_has_started_if_nothing_could_start_without_it():
    cluster = ConstrainedCluster(WEB)
    fail_disk(cluster, 1)
    cluster.tell("agents by hand", "leave 3", "ended 3 service:web ok")
    assert list_members(cluster) == [1, 2, 3]
    cluster.tell("ended 2 service:web ok")
    assert (cluster.placed, list_members(cluster)) == ({"web": 2}, [1, 2])


def test_leaving_node_also_stays_for_followers_and_dependents():
    cluster = ConstrainedCluster(WEB, FOLLOWER, define("report", '<after service="web"/>'))
    cluster.tell("ask -r service:report by=1 on=2")
    services = cluster.placed.keys()
    fail_disk(cluster, 1)
    cluster.tell("leave 3")
    assert (cluster.placed.keys(), list_members(cluster)) == (services, [1, 2])


def test_leaving_node_stays_until_a_secondary_is_promoted():
    db = Database(1, 5, 10)
    db.run("ask -r service:db by=1 on=3")
    assert db.locate("service:vip") == [3]
    warn(db, 1)
    db.run("disk 1 by hand", "leave 3")
    assert (db.locate("service:vip"), list_members(db)) == ([2], [1, 2])


def test_leaving_node_does_not_wait_indefinitely_for_a_start():
    cluster = ConstrainedCluster(WEB)
    fail_disk(cluster, 1)
    cluster.tell("agents by hand", "leave 3", "ended 3 service:web ok", f"time {LEAVE_DELAY_MS_MAX - 1}")
    assert list_members(cluster) == [1, 2, 3]
    cluster.tell("time 1")
    assert list_members(cluster) == [1, 2]


@pytest.mark.parametrize("failed", [(), (3,)])
def test_leaving_node_does_not_wait_if_the_others_can_store_the_membership(failed):
    cluster = ConstrainedCluster(WEB)
    for node in failed:
        warn(cluster, node)
    cluster.tell("agents by hand", "leave 3", "ended 3 service:web ok")
    assert list_members(cluster) == [1, 2]


def test_node_that_blocks_a_move_is_not_fenced_for_a_leaving_one():
    members = '<failoverdomainnode name="node3" priority="1"/><failoverdomainnode name="node4" priority="2"/>'
    cluster = ConstrainedCluster(
        f'<failoverdomains><failoverdomain name="d" ordered="1" restricted="1">{members}</failoverdomain>'
        '<failoverdomain name="e" restricted="1"><failoverdomainnode name="node4"/></failoverdomain></failoverdomains>',
        '<service name="web" domain="d" hardrecovery="1"/><service name="app" domain="e"/>',
        nodes=("",) * 5,
    )
    cluster.tell("agents by hand", "leave 4", "check service:web failed")
    warn(cluster, 3, OverdueAction.STOP, "service:web")
    assert not cluster.state.fence.history
