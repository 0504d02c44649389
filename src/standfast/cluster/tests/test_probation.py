"""A service that keeps exiting soon after its start is tried on another node, and has one outage until it recovers."""

import pytest

from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.participant_events import CheckFailed
from standfast.cluster.services.probation_end import is_restarting_in_place
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_bounded_harm import WEB, restart_all_daemons
from standfast.cluster.tests.test_endpoints import report, write_service
from standfast.services.work.tasks import ChangeService
from standfast.wire.health import ProblemKind

PLAIN = '<service name="web"/>'
FOLLOWER = '<service name="db"/><service name="web"><colocate service="db"/></service>'


def crash(cluster, times, run_s=10, instance=WEB, unseen_ms=0):
    """Let each run fail after `run_s`. Return the node of each following run, or "-" for none."""
    nodes = ""
    for _ in range(times):
        cluster.tell(f"time {run_s * 1000}")
        machine = cluster.world.machines[cluster.state.service(instance).owner]
        cluster.world.feed(machine, CheckFailed(instance, "it exited", unseen_ms))
        cluster.tell("settle")
        nodes += str(cluster.state.service(instance).owner or "-")
    return nodes


@pytest.mark.parametrize(
    ("settings", "run_s", "nodes"),
    [
        ("", 10, "112223331"),
        ("", 3, "111112"),
        ("", 29, "112"),
        ("", 31, "11111"),
        ('max_restarts="0"', 10, "11111"),
        ('max_restarts="4"', 10, "11112"),
        ('recovery="restart-disable"', 10, "11111"),
    ],
)
def test_early_exits_try_each_node_in_turn_unless_the_service_has_its_own_limit(settings, run_s, nodes):
    assert crash(ConstrainedCluster(f'<service name="web" {settings}/>'), len(nodes), run_s) == nodes


def test_unlimited_restarts_may_be_set_on_a_shared_definition():
    cluster = ConstrainedCluster(
        '<resources><service name="web" max_restarts="0"/></resources><service ref="web"/>'
    )
    assert crash(cluster, 4) == "1111"


def test_failure_of_the_first_status_check_is_early_although_that_check_is_rare():
    assert crash(ConstrainedCluster(PLAIN), 3, 60, unseen_ms=60_000) == "112"


def test_exit_during_a_long_warm_up_is_early():
    assert crash(ConstrainedCluster(write_service()), 3, 100) == "112"


def test_service_that_answers_between_its_crashes_moves_too():
    cluster = ConstrainedCluster(write_service())
    crash(cluster, 2)
    report(cluster, "+++")
    assert crash(cluster, 1) == "2"


def test_only_node_keeps_restarting_the_service():
    cluster = ConstrainedCluster(PLAIN, nodes=("",))
    assert (crash(cluster, 5), cluster.state.service(WEB).restarts) == ("11111", 5)


@pytest.mark.parametrize(
    ("event", "node"), [(restart_all_daemons, "2"), (lambda one: one.tell(f"ask cleanup {WEB} by=1"), "1")]
)
def test_early_exits_outlast_the_daemons_but_not_a_cleanup(event, node):
    cluster = ConstrainedCluster(PLAIN)
    crash(cluster, 2)
    event(cluster)
    assert crash(cluster, 1) == node


@pytest.mark.parametrize(("copies", "nodes"), [(2, "11-"), (3, "11111")])
def test_copy_yields_only_to_a_spare(copies, nodes):
    cluster = ConstrainedCluster(f'<clone copies="{copies}">{PLAIN}</clone>')
    assert crash(cluster, len(nodes), instance="copy:web@node1") == nodes
    assert sum(one.state == "started" for one in cluster.state.services) == copies


@pytest.mark.parametrize(("healthy_s", "nodes"), [(60, "112223333333333"), (0, "111111")])
def test_follower_moves_its_leader_once_to_each_node_and_only_if_it_has_ever_stayed_up(healthy_s, nodes):
    cluster = ConstrainedCluster('<service name="db"/>')
    cluster.update(FOLLOWER)
    cluster.tell(f"time {healthy_s * 1000}")
    assert crash(cluster, len(nodes)) == nodes


def describe_status(cluster):
    """Return the service's condition and alarms, on which all nodes must agree."""
    found = set()
    for machine in cluster.world.machines.values():
        status = build_cluster_status(machine.daemon, cluster.state.wall_s, addresses={}, clients=0)
        alarms = (one for one in status.problems if WEB in one.subjects and one.severity.name != "HINT")
        found.add((status.services[0].condition, *((one.severity.name, one.since_s) for one in alarms)))
    (agreed,) = found
    return agreed


def test_crash_loop_is_one_alarm_from_the_first_failure_until_the_service_has_stayed_up():
    cluster = ConstrainedCluster(PLAIN)
    crash(cluster, 1)
    began_s = cluster.state.wall_s
    assert describe_status(cluster) == ("running",)
    crash(cluster, 3)
    cluster.tell("time 29000")
    assert describe_status(cluster) == ("running", ("DANGER", began_s))
    cluster.tell("time 1000")
    assert describe_status(cluster) == ("running",)


def test_cleanup_does_not_end_the_alarm_of_a_crash_loop():
    cluster = ConstrainedCluster(PLAIN)
    crash(cluster, 1)
    began_s = cluster.state.wall_s
    crash(cluster, 1)
    cluster.tell(f"ask cleanup {WEB} by=1")
    assert describe_status(cluster) == ("running", ("DANGER", began_s))
    cluster.tell("time 30000")
    assert describe_status(cluster) == ("running",)


def test_retry_of_a_failed_start_keeps_the_time_of_the_outage():
    cluster = ConstrainedCluster(PLAIN)
    cluster.tell(f"start_fails {WEB} 1,2,3", f"check {WEB} failed")
    began_s = cluster.state.wall_s
    cluster.tell("time 72000")
    assert describe_status(cluster) == ("stopped", ("DOWN", began_s))


@pytest.mark.parametrize(("event", "alarms"), [(f"ask -r {WEB} by=1", 0), (f"check {WEB} failed", 1)])
def test_service_is_starting_until_it_answers_and_only_a_failure_raises_an_alarm(event, alarms):
    cluster = ConstrainedCluster(write_service())
    cluster.tell(event)
    began_s = cluster.state.wall_s
    cluster.tell("time 180000")
    assert describe_status(cluster) == ("starting", *[("DOWN", began_s)] * alarms)
    report(cluster, "+++")
    assert describe_status(cluster) == ("running",)


WATCHED = write_service(endpoint='tcp="a:80" recover="0"')
FAIL_STOP = (f"stop_fails {WEB} 2", f"check {WEB} failed", f"works {WEB}")


def list_alarms(cluster):
    status = build_cluster_status(
        cluster.world.machines[1].daemon, cluster.state.wall_s, addresses={}, clients=0
    )
    return [one.kind for one in status.problems if WEB in one.subjects and one.severity.name == "DOWN"]


@pytest.mark.parametrize(
    ("outcomes", "events", "alarms"),
    [
        ("---", [f"ask -R {WEB} by=1"], 1),
        ("---", [f"ask -R {WEB} by=1", f"ask -r {WEB} by=1"], 1),
        ("---", ["drain 2 by=1"], 1),
        ("+++", ["dies 2"], 1),
        ("+++", FAIL_STOP, 1),
        ("+++", [*FAIL_STOP, f"ask cleanup {WEB} by=1"], 1),
        ("+++", ["drain 2 by=1"], 0),
        ("+++", ["leave 2"], 0),
        ("---", [f"ask -d {WEB} by=1", f"ask -e {WEB} by=1"], 0),
    ],
)
def test_start_does_not_end_an_outage_before_the_first_answer(outcomes, events, alarms):
    cluster = ConstrainedCluster(WATCHED)
    cluster.tell(f"ask -r {WEB} by=1 on=2")
    report(cluster, outcomes)
    cluster.tell(*events, "time 100000")
    assert list_alarms(cluster) == [ProblemKind.SERVICE_RECOVERING] * alarms


@pytest.mark.parametrize("dependency", ["db", "app"])
@pytest.mark.parametrize(
    ("event", "alarms"),
    [
        ("check service:db failed", 1),
        ("dies 2", 1),
        ("ask -R service:db by=1", 0),
        ("drain 2 by=1", 0),
        ("leave 2", 0),
    ],
)
def test_restarted_dependent_is_down_until_it_answers_only_after_a_failure(dependency, event, alarms):
    cluster = ConstrainedCluster(
        '<service name="db"/><service name="app"><after service="db"/></service>',
        WATCHED.replace("<endpoint", f'<after service="{dependency}"/><endpoint'),
    )
    cluster.tell("ask -r service:db by=1 on=2", "ask -r service:app by=1 on=1", f"ask -r {WEB} by=1 on=1")
    report(cluster, "+++")
    cluster.tell(event, "time 100000")
    assert list_alarms(cluster) == [ProblemKind.SERVICE_RECOVERING] * alarms


def test_outage_that_only_an_endpoint_detects_begins_with_its_first_failed_check():
    cluster = ConstrainedCluster(WATCHED)
    began_s = cluster.state.wall_s + 5
    cluster.tell("time 10000")
    report(cluster, "---", since_s=began_s)
    assert describe_status(cluster) == ("running", ("DOWN", began_s))
    cluster.tell(f"ask -R {WEB} by=1")
    assert describe_status(cluster) == ("starting", ("DOWN", began_s))


def test_outage_keeps_its_time_while_the_endpoint_stays_down():
    cluster = ConstrainedCluster(WATCHED)
    crash(cluster, 1)
    began_s = cluster.state.wall_s
    cluster.tell("time 240000")
    report(cluster, "---")
    assert describe_status(cluster) == ("running", ("DOWN", began_s))
    cluster.tell(f"ask -R {WEB} by=1")
    assert describe_status(cluster) == ("starting", ("DOWN", began_s))


@pytest.mark.parametrize("end", [lambda one: report(one, "+++"), lambda one: one.update(PLAIN)])
def test_outage_ends_with_an_answer_or_the_removal_of_the_endpoint(end):
    cluster = ConstrainedCluster(WATCHED)
    report(cluster, "---")
    cluster.tell(f"ask -R {WEB} by=1")
    end(cluster)
    assert (describe_status(cluster), cluster.state.service(WEB).down_since_s) == (("running",), 0)


@pytest.mark.parametrize(
    ("outcomes", "change", "expected"),
    [
        ("+++", ("/old", "/new"), ("starting", 0)),
        ("---", ("/old", "/new"), ("starting", 1)),
        ("+++", ("a:80", "a:81"), ("running", 0)),
    ],
)
def test_change_that_restarts_a_resource_begins_a_warm_up(outcomes, change, expected):
    service = WATCHED.replace("<endpoint", '<process name="web" command="/old"/><endpoint')
    cluster = ConstrainedCluster(service)
    report(cluster, outcomes)
    cluster.tell("time 400000")
    cluster.update(service.replace(*change))
    assert (describe_status(cluster)[0], len(list_alarms(cluster))) == expected


@pytest.mark.parametrize(
    ("command", "is_restarted"), [("settle", True), ("lock by=1", True), (f"ask -Z {WEB} by=1", False)]
)
def test_endpoints_are_excused_exactly_while_a_change_restarts_a_resource(command, is_restarted):
    service = WATCHED.replace("<endpoint", '<process name="web" command="/old"/><endpoint')
    cluster = ConstrainedCluster(service)
    cluster.tell(command, "agents by hand")
    cluster.world.agents.tasks.clear()
    cluster.update(service.replace("/old", "/new"))
    assert any(isinstance(task, ChangeService) for _, task in cluster.world.agents.tasks) == is_restarted
    assert is_restarting_in_place(cluster.state, cluster.state.service(WEB)) == is_restarted
