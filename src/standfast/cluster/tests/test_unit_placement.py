"""Services that must run together, failures that last, and failback, on the complete state machine of each node."""

import pytest

from standfast.cluster.forecast.move_plan import forecast_moves
from standfast.cluster.participant_events import RequestSubmitted
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_bans import change_ban
from standfast.cluster.tests.test_constraints import (
    CPU,
    PROMOTABLE,
    UPLINK,
    WITH_DB,
    WITHOUT_DB,
    define,
    list_nodes,
)
from standfast.cluster.tests.test_move_plan import drained
from standfast.services.state.proposal import ServiceRequest
from standfast.services.work.tasks import StopService
from standfast.wire.bans import Ban, build_ban_write
from standfast.wire.control.protocol import PlanAttributes
from standfast.wire.operations import Operation

ON_PRIMARY = '<colocate service="db" role="primary"/><after service="db" role="primary"/>'
CLONE = '<clone copies="all"><service name="db"/></clone>'
MINUTES = ("time 61000",) * 3
RESTART_DAEMONS = tuple(f"daemon {n} {event}" for event in ("dies", "starts") for n in "123")
REBOOT_3 = ("dies 3", "time 30000", "boots 3")


def define_domain(*nodes, options='ordered="1"'):
    members = "".join(f'<failoverdomainnode name="node{n}" priority="{p}"/>' for p, n in enumerate(nodes, 1))
    return f'<failoverdomains><failoverdomain name="d" {options}>{members}</failoverdomain></failoverdomains>'


def clean_up(cluster, name):
    request = ServiceRequest(id="cleanup", operation=Operation.CLEANUP, service=name, asked_by=1)
    cluster.world.open_requests[request.id] = 1
    cluster.world.feed(cluster.world.machines[1], RequestSubmitted(request))
    cluster.tell("settle")


@pytest.fixture(params=["service:db", "primary:db"])
def leader(request):
    return request.param


def start_unit(leader, options="", setup=()):
    """Start `web` with a leader that ranks the nodes in their order."""
    if leader == "service:db":
        services = (
            define_domain(1, 2, 3),
            define("db", options='domain="d"'),
            define("web", WITH_DB, options=options),
        )
    else:
        services = PROMOTABLE, define("web", ON_PRIMARY, options=options)
    cluster = ConstrainedCluster(*services, setup=setup)
    for node in (1, 2, 3):
        cluster.write(node, "master-db", str(10 - node))
    return cluster


def test_follower_that_cannot_start_moves_its_leader_to_the_node_where_it_works(leader):
    cluster = start_unit(leader, setup=["start_fails service:web 1,2"])
    assert list(cluster.placed.values()) == [3, 3]
    assert " stops " not in cluster.tell(*MINUTES, "lock by=1", "unlock by=1")


@pytest.mark.parametrize(("options", "failures"), [('recovery="relocate"', 1), ('max_restarts="2"', 3)])
def test_follower_that_has_used_up_its_restarts_moves_its_leader(leader, options, failures):
    cluster = start_unit(leader, options)
    cluster.tell(*["check service:web failed"] * (failures - 1))
    assert list(cluster.placed.values()) == [1, 1]
    cluster.tell("check service:web failed")
    assert list(cluster.placed.values()) == [2, 2]


def test_follower_that_starts_nowhere_moves_its_leader_to_each_node_once(leader):
    cluster = start_unit(leader)
    cluster.tell("start_fails service:web 1,2,3")
    assert cluster.tell("check service:web failed", *MINUTES).count(f"stops {leader}") == 2
    assert f"stops {leader}" not in cluster.tell(
        *MINUTES, "lock by=1", "unlock by=1", "time 3700000", *RESTART_DAEMONS, *MINUTES
    )
    cluster.tell("works service:web", *MINUTES)
    assert list(cluster.placed.values()) == [3, 3]


def define_unit(leader, file="/a", timeout=10, options=""):
    script = f'<script name="web" file="{file}"><action name="start" timeout="{timeout}"/></script>'
    if leader == "primary:db":
        return PROMOTABLE, define("web", ON_PRIMARY, script, options=options)
    return (
        define_domain(1, 2, 3),
        define("db", options='domain="d"'),
        define("web", WITH_DB, script, options=options),
    )


def count_stops(cluster, name):
    return sum(
        isinstance(task, StopService) and task.service == name for _, task in cluster.world.agents.tasks
    )


@pytest.mark.parametrize("is_new", [False, True], ids=["changed", "added"])
def test_follower_that_has_never_started_with_its_definition_moves_its_leader_only_on_request(leader, is_new):
    cluster = start_unit(leader)
    if is_new:
        cluster.update(*define_unit(leader)[:-1])
    cluster.tell("start_fails service:web 1,2")
    cluster.update(*define_unit(leader, "/typo"))
    assert "let the leader move with: standfast service cleanup web" in cluster.explain("service:web")
    cluster.update(*define_unit(leader, "/typo", timeout=20))
    cluster.tell(*MINUTES, "time 3700000", *RESTART_DAEMONS, *REBOOT_3, "ask -e service:web by=1", *MINUTES)
    assert (list(cluster.placed.values()), count_stops(cluster, leader)) == ([1], 0)
    cluster.write(3, "master-db", "7")
    clean_up(cluster, "service:web")
    assert list(cluster.placed.values()) == [3, 3]


def test_follower_stays_unproven_after_a_cold_start():
    cluster = start_unit("service:db")
    cluster.tell("start_fails service:web 1,2,3")
    cluster.update(*define_unit("service:db", "/typo"))
    cluster.tell("slowly", *(f"{event} {n}" for event in ("dies", "boots") for n in "123"))
    cluster.world.slowly = False
    assert "stops service:db" not in cluster.tell("settle", *MINUTES)
    assert cluster.placed == {"db": 1}


def test_failing_service_that_becomes_a_follower_moves_no_leader():
    cluster = ConstrainedCluster(
        define("db"), define("web", options='autostart="0"'), setup=["start_fails service:web 1"]
    )
    cluster.update(define("db"), define("web", WITH_DB, options='autostart="0"'))
    cluster.tell("ask -e service:web by=1", *MINUTES)
    assert cluster.placed == {"db": 1}


def test_changed_follower_that_has_run_moves_its_leader_and_a_timeout_does_not_repeat_that(leader):
    cluster = start_unit(leader)
    cluster.update(*define_unit(leader))
    cluster.tell("start_fails service:web 1,2,3", "check service:web failed", *MINUTES)
    assert count_stops(cluster, leader) == 2
    cluster.update(*define_unit(leader, timeout=20))
    cluster.tell(*MINUTES)
    assert (count_stops(cluster, leader), cluster.state.service("service:web").failed_on) == (2, (1, 2, 3))


@pytest.mark.parametrize(("change", "count"), [({"timeout": 20}, 1), ({"file": "/b"}, 0)])
def test_restart_counts_survive_only_a_change_of_timeouts(change, count):
    cluster = ConstrainedCluster(*define_unit("service:db", options='max_restarts="2"'))
    cluster.tell("check service:web failed")
    cluster.update(*define_unit("service:db", options='max_restarts="2"', **change))
    web = cluster.state.service("service:web")
    assert (web.running_definition, web.restarts, len(web.failures_ms)) == (2, count, count)


def test_follower_that_crashes_everywhere_ends_up_restarting_in_place(leader):
    cluster = start_unit(leader, 'recovery="relocate"')
    assert cluster.tell(*["check service:web failed"] * 8).count(f"stops {leader}") == 2
    assert list(cluster.placed.values()) == [3, 3]
    cluster.tell("time 3700000", "check service:web failed")  # a new fault
    assert list(cluster.placed.values()) == [1, 1]


def test_leader_that_fails_on_the_other_nodes_tries_each_once(leader):
    cluster = start_unit(leader)
    cluster.tell("start_fails service:web 1", f"start_fails {leader} 2,3")
    cluster.tell("check service:web failed", *MINUTES)
    assert list(cluster.placed.values()) == [1]
    assert f"stops {leader}" not in cluster.tell(*MINUTES)


def test_primary_moves_only_to_a_copy_that_may_be_promoted():
    cluster = start_unit("primary:db")
    cluster.write(2, "master-db", "-1")
    cluster.write(3, "master-db", None)
    assert "stops primary:db" not in cluster.tell(
        "start_fails service:web 1", "check service:web failed", *MINUTES
    )
    cluster.write(3, "master-db", "1")
    assert cluster.placed == {"primary:db": 3, "web": 3}


def test_failed_enable_of_a_follower_announces_the_move():
    cluster = start_unit("service:db", 'autostart="0"', setup=["start_fails service:web 1"])
    assert "it starts again once its leader has moved" in cluster.tell("ask -e service:web by=1")
    assert cluster.placed == {"db": 2, "web": 2}


@pytest.mark.parametrize(
    "rule", ['colocate role="primary"', 'colocate role="secondary"', 'separate role="secondary"']
)
def test_retries_of_a_failed_promotion_start_and_stop_no_other_service(rule):
    cluster = ConstrainedCluster(
        PROMOTABLE, define("web", f'<{rule} service="db"/>'), setup=["start_fails primary:db 1,2,3"]
    )
    for node in (1, 2, 3):
        cluster.write(node, "master-db", "1")
    told = cluster.tell("time 11000")
    assert "starts primary:db" in told
    assert "service:web" not in told


def test_frozen_leader_is_not_moved_for_its_follower():
    cluster = start_unit("service:db", 'recovery="relocate"')
    cluster.tell("ask -Z service:db by=1", "check service:web failed")
    assert cluster.placed == {"db": 1, "web": 1}


def test_ban_of_a_follower_moves_its_leader_as_planned():
    cluster = start_unit("service:db")
    assert set(change_ban(cluster.world, "service:web", "node1").values()) == {"node2"}
    assert set(change_ban(cluster.world, "service:web", "node1", is_cleared=True).values()) == {"node1"}


def test_both_leaders_move_for_their_follower():
    cluster = ConstrainedCluster(
        define("db"), define("ip"), define("web", WITH_DB, '<colocate service="ip"/>')
    )
    assert cluster.placed == {"db": 1, "ip": 1, "web": 1}
    cluster.tell("start_fails service:web 1", "check service:web failed")
    assert cluster.placed == {"db": 2, "ip": 2, "web": 2}


def test_leaders_leave_a_node_to_which_another_leader_cannot_come():
    rules = WITH_DB, '<colocate service="ip"/>', '<colocate service="log"/>'
    cluster = ConstrainedCluster(define("db"), define("ip"), define("log"), define("web", *rules))
    for name, node in (("web", "node3"), ("web", "node2"), ("log", "node1")):
        change_ban(cluster.world, f"service:{name}", node)
    assert cluster.placed == {"db": 1, "ip": 1, "log": 2}
    change_ban(cluster.world, "service:web", "node3", is_cleared=True)
    assert cluster.placed == {"db": 3, "ip": 3, "log": 3, "web": 3}


def test_indirect_follower_moves_the_whole_chain():
    cluster = ConstrainedCluster(
        define("db"), define("app", WITH_DB), define("web", '<colocate service="app"/>')
    )
    cluster.tell("start_fails service:web 1", "check service:web failed")
    assert cluster.placed == {"db": 2, "app": 2, "web": 2}


def test_leader_waits_for_a_copy_that_its_follower_needs_on_the_same_node():
    cluster = ConstrainedCluster(
        '<clone><service name="a"/></clone><clone><service name="b"><after service="a" local="1"/></service></clone>',
        define("db"),
        define("web", WITH_DB, '<after service="b" local="1"/>'),
        setup=["agents by hand"],
    )
    (node,) = (n for n, machine in cluster.world.machines.items() if "service:db" in machine.at_work)
    order = [(node, "service:db"), *((n, f"copy:{c}@node{n}") for n in (node % 3 + 1, node) for c in "ab")]
    assert " stops " not in cluster.tell(*(f"ended {n} {name} ok" for n, name in order))
    assert cluster.world.machines[node].at_work == {"service:web": True}


def test_operators_choice_of_a_node_for_the_leader_stands_until_the_membership_changes():
    cluster = ConstrainedCluster(define("db"), define("web", WITH_DB, UPLINK))
    cluster.write(1, "uplink", "1")
    cluster.tell("ask -r service:db by=1 on=2", *MINUTES)
    assert cluster.placed == {"db": 2}
    cluster.tell("leave 3")
    assert cluster.placed == {"db": 1, "web": 1}


@pytest.mark.parametrize(
    ("db", "event"),
    [
        (CLONE, "check copy:db@node1 failed"),
        (CLONE, "ask -R service:db by=1"),
        (define("db"), "check service:db failed"),
        (define("db"), "ask -R service:db by=1"),
    ],
)
def test_follower_stays_while_its_leader_restarts_in_place(db, event):
    cluster = ConstrainedCluster(db, define("web", WITH_DB))
    assert "service:web" not in cluster.tell(event)
    assert cluster.placed["web"] == 1


def define_following_clone(leader_copies):
    return (
        f'<clone copies="{leader_copies}"><service name="db" recovery="relocate"/></clone>',
        f'<clone copies="all">{define("web", WITH_DB)}</clone>',
    )


def test_following_copy_stays_while_a_leader_without_a_spare_is_recovered():
    cluster = ConstrainedCluster(*define_following_clone("all"))
    assert "copy:web@node1" not in cluster.tell("check copy:db@node1 failed")
    assert cluster.state.service("copy:web@node1").owner == 1


@pytest.mark.parametrize(("copies", "faults"), [("2", ()), ("all", ("start_fails copy:db@node1 1",))])
def test_following_copy_stops_if_its_leader_does_not_come_back(copies, faults):
    cluster = ConstrainedCluster(*define_following_clone(copies))
    assert cluster.state.service("copy:web@node1").owner == 1
    cluster.tell(*faults, "check copy:db@node1 failed")
    assert cluster.state.service("copy:web@node1").owner is None


def test_follower_leaves_a_copy_whose_restart_fails_and_returns_only_when_it_has_started():
    cluster = ConstrainedCluster(define_domain(1, 2), CLONE, define("web", WITH_DB, options='domain="d"'))
    cluster.tell("start_fails copy:db@node1 1", "check copy:db@node1 failed")
    assert cluster.placed == {"web": 2}
    assert "service:web" not in cluster.tell(*MINUTES, "lock by=1", "unlock by=1", *MINUTES)
    cluster.tell("works copy:db@node1", *MINUTES)
    assert cluster.placed == {"web": 1}


def test_dependent_does_not_fail_back_to_a_copy_that_has_just_crashed():
    web = define("web", '<after service="db" local="1"/>', options='domain="d"')
    cluster = ConstrainedCluster(define_domain(1, 2), CLONE, web)
    cluster.tell(
        "agents by hand", "check copy:db@node1 failed", "ended 1 service:web ok", "ended 2 service:web ok"
    )
    cluster.tell("ended 1 copy:db@node1 ok", "ended 1 copy:db@node1 ok")
    assert cluster.placed == {"web": 2}
    assert not cluster.world.machines[2].at_work


@pytest.mark.parametrize("events", [(), ("drain 3 by=1", "undrain 3 by=1"), REBOOT_3])
def test_service_fails_back_when_the_copies_that_it_needs_have_started(events):
    cluster = ConstrainedCluster(
        define_domain(3),
        '<clone><service name="a"/></clone><clone><service name="db"><after service="a" local="1"/></service></clone>',
        define("web", WITH_DB, options='domain="d"'),
    )
    cluster.tell(*events)
    assert cluster.placed == {"web": 3}


def test_spare_replaces_a_copy_when_its_better_node_has_become_eligible():
    clone = f'<clone copies="1"><service name="db" domain="d">{UPLINK}</service></clone>'
    cluster = ConstrainedCluster(define_domain(3), clone)
    cluster.write(1, "uplink", "1")
    cluster.write(3, "uplink", "1")
    assert [list(machine.truth) for machine in cluster.world.machines.values()] == [[], [], ["copy:db@node3"]]


def test_service_returns_to_an_undrained_node_when_that_has_become_eligible():
    cluster = ConstrainedCluster(define("web", UPLINK))
    for node in (2, 3):
        cluster.write(node, "uplink", "1")
    cluster.tell("drain 2 by=1")
    cluster.write(2, "uplink", "0")
    cluster.tell("undrain 2 by=1")
    cluster.write(2, "uplink", "1")
    assert cluster.placed == {"web": 2}


def test_failback_to_a_node_where_the_service_failed_is_tried_once():
    services = define_domain(1, 2), define("web", options='domain="d"')
    cluster = ConstrainedCluster(*services, setup=["start_fails service:web 1"])
    assert cluster.tell(*REBOOT_3, *REBOOT_3).count("node 2 stops service:web") == 1
    assert "standfast service cleanup web" in cluster.explain_nodes("service:web")[0]


def test_relocations_reach_the_only_node_where_the_service_keeps_running():
    cluster = ConstrainedCluster(
        define_domain(1, 2, 3), define("web", options='domain="d" recovery="relocate"')
    )
    cluster.tell("check service:web failed", "check service:web failed")
    assert cluster.placed == {"web": 3}


def start_crowded_cluster(rule, options, setup=()):
    """Fill all three nodes with services that must give way to `db`."""
    small = [define(name, rule, options='priority="5"') for name in "abc"]
    return ConstrainedCluster(
        *small, define("db", CPU, options=options), nodes=list_nodes(1, 1, 1), setup=setup
    )


FAILS_EVERYWHERE = ["start_fails service:db 1,2,3"]


@pytest.mark.parametrize("rule", [CPU, WITHOUT_DB])
def test_service_that_cannot_start_displaces_others_once(rule):
    cluster = start_crowded_cluster(rule, 'autostart="0"', FAILS_EVERYWHERE)
    assert "stops service:a" in cluster.tell("ask -e service:db by=1")
    told = cluster.tell(*MINUTES, "time 3700000", *RESTART_DAEMONS, *MINUTES)
    assert not [name for name in "abc" if f"stops service:{name}" in told]
    assert set(cluster.placed) == set("abc")


def test_cleanup_lets_a_service_displace_others_again():
    cluster = start_crowded_cluster(CPU, 'autostart="0"', FAILS_EVERYWHERE)
    cluster.tell("ask -e service:db by=1", "works service:db", *MINUTES)
    assert "standfast service cleanup db" in cluster.explain("service:db")
    clean_up(cluster, "service:db")
    assert "db" in cluster.placed


def test_service_whose_failure_displaced_nothing_may_displace_at_its_retry():
    small = define("a", CPU, options='priority="5"')
    cluster = ConstrainedCluster(small, define("db", CPU), nodes=list_nodes(1, 0, 0), setup=FAILS_EVERYWHERE)
    assert cluster.placed == {"a": 1}
    cluster.tell("works service:db", *MINUTES)
    assert "db" in cluster.placed


def test_service_that_crashes_everywhere_stops_displacing_others_until_its_node_is_lost():
    cluster = start_crowded_cluster(CPU, 'recovery="relocate"')
    cluster.tell(*["check service:db failed"] * 5)
    told = cluster.tell(*["check service:db failed"] * 3)
    assert not [name for name in "abc" if f"stops service:{name}" in told]
    cluster.tell(f"drain {cluster.placed['db']} by=1")
    assert "db" in cluster.placed


def test_retry_without_an_eligible_node_does_not_delay_other_timers():
    cluster = ConstrainedCluster(define("web", UPLINK), setup=["start_fails service:web 1"])
    cluster.write(1, "uplink", "1")
    cluster.write(1, "uplink", "0")
    cluster.tell(*MINUTES)
    assert cluster.state.service("service:web").retry_at_ms is None


@pytest.mark.parametrize("clone", ["{}", '<clone copies="1">{}</clone>'])
def test_new_restricted_domain_applies_to_what_already_runs(clone):
    cluster = ConstrainedCluster(clone.format(define("web")))
    cluster.update(
        define_domain(2, options='restricted="1"'), clone.format(define("web", options='domain="d"'))
    )
    assert [len(machine.truth) for machine in cluster.world.machines.values()] == [0, 1, 0]


@pytest.mark.parametrize("banned", ["primary:db", "service:db"])
def test_ban_of_a_leader_with_a_frozen_follower_is_refused(banned):
    cluster = start_unit("primary:db")
    cluster.tell("ask -Z service:web by=1")
    write = build_ban_write(Ban(banned, "node1"))
    assert (
        "must stay with service:web, which is frozen"
        in forecast_moves(cluster.state, PlanAttributes((write,))).refusal
    )
    cluster.write(1, write.name, write.value)  # as an agent's crm_resource --ban does
    assert cluster.placed == {"primary:db": 1, "web": 1}
    cluster.tell("ask -U service:web by=1")
    assert cluster.placed == {"primary:db": 2, "web": 2}


@pytest.mark.parametrize("frozen", ["app", "web"])
def test_leader_keeps_running_if_only_a_freeze_keeps_it_off_the_other_nodes(frozen):
    cluster = ConstrainedCluster(
        define("db", UPLINK), define("app", WITH_DB), define("web", '<colocate service="app"/>')
    )
    for node in (1, 2):
        cluster.write(node, "uplink", "1")
    cluster.tell(f"ask -Z service:{frozen} by=1")
    cluster.write(1, "uplink", "0")
    assert cluster.placed == {"db": 1, "app": 1, "web": 1}
    assert f"must stay with service:{frozen}, which is frozen" in cluster.explain("service:db")
    cluster.write(2, "uplink", "0")
    assert "db" not in cluster.placed


def test_recovery_policy_disables_a_service_whose_dependency_has_failed_too():
    cluster = ConstrainedCluster(
        define("db"), define("web", options='depend="service:db" recovery="disable"')
    )
    node = cluster.placed["web"]
    cluster.tell(
        "agents by hand",
        "check service:web failed",
        "check service:db failed",
        f"ended {node} service:web ok",
    )
    assert cluster.state.service("service:web").state == "disabled"


@pytest.mark.parametrize(("score", "target"), [(None, "node3"), ("-1", None)])
def test_plan_moves_a_primary_for_its_follower_to_a_copy_that_has_yet_to_start(score, target):
    cluster = ConstrainedCluster(PROMOTABLE, define("web", ON_PRIMARY, UPLINK))
    cluster.tell("drain 3 by=1")
    cluster.write(1, "master-db", "10")
    cluster.write(3, "master-db", score)
    cluster.write(3, "uplink", "1")
    assert cluster.placed == {"primary:db": 1}
    plan = {m.service: m.target for m in forecast_moves(cluster.state, drained(3, drained=False)).moves}
    assert (plan.get("primary:db"), plan.get("service:web")) == (target, target)
