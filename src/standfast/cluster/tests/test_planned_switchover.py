"""Planned operations on clones whose OCF agents manage the replication, with real participants."""

import pytest
from msgspec.structs import replace

from standfast.cluster.explanation.endpoint_events import list_endpoint_events
from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.forecast.move_plan import forecast_moves
from standfast.cluster.participant_events import CheckFailed, EndpointsChecked
from standfast.cluster.roles.successors import find_awaiting_role
from standfast.cluster.services.copy_checks import list_switchover_objections
from standfast.cluster.services.endpoints import StartTimes
from standfast.cluster.state import DrainRequest
from standfast.cluster.tests.constrained_cluster import EMPTY_NODES, ConstrainedCluster, load_config
from standfast.cluster.tests.test_impairment import warn
from standfast.resources.endpoint import list_endpoints
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.endpoints import CheckOutcome, EndpointResult, EndpointResults
from standfast.wire.health import Check, Severity
from standfast.wire.operations import Operation

CHECK = '<endpoint name="check" replication="1" command="/bin/check"/>'
GALERA = {"agent": "galera", "clone": 'primaries="all" notify="0"', "check": ""}
WEB = {"agent": "nginx", "clone": "", "check": '<endpoint name="check" tcp="localhost:80"/>'}
RESTART = "ask -R service:db by=1"


def write_clone(agent="redis", clone='primaries="1"', check=CHECK, port=1):
    server = f'<ocf.heartbeat.{agent} name="db" port="{port}"/>'
    return f'<clone copies="all" {clone}><service name="db">{server}{check}</service></clone>'


def start_cluster(scored=(1, 2, 3), **settings):
    cluster = ConstrainedCluster(write_clone(**settings))
    for node in scored:
        cluster.write(node, "master-db", "1")
    return cluster


def report(cluster, node, *, passes):
    copy = cluster.state.service(f"copy:db@node{node}")
    result = EndpointResult(CheckOutcome.PASSED) if passes else EndpointResult(CheckOutcome.FAILED, "no link")
    role = find_awaiting_role(cluster.state, copy)
    results = EndpointResults(
        copy.generation, copy.running_definition, {"check": result}, role.generation if role else 0
    )
    cluster.world.feed(cluster.world.machines[node], EndpointsChecked(results={copy.name: results}))
    return cluster.tell("settle")


def build_status(cluster, after_s=0):
    return build_cluster_status(
        cluster.world.machines[1].daemon, cluster.state.wall_s + after_s, addresses={}, clients=0
    )


def list_problems(cluster):
    return [(one.severity, one.state) for one in build_status(cluster).problems if one.subject == "db"]


def begin_rolling(cluster, how, **settings):
    cluster.world.agents.tasks.clear()
    return cluster.tell(RESTART) if how == "restart" else cluster.update(write_clone(port=2, **settings))


def list_interrupted_nodes(cluster):
    kinds = ("StopService", "ChangeService")
    return {node for node, task in cluster.world.agents.tasks if type(task).__name__ in kinds}


def test_stopped_replication_is_a_risk_and_the_primary_is_not_checked():
    cluster = start_cluster()
    for node in (1, 2, 3):
        report(cluster, node, passes=node == 3)
    assert list_problems(cluster) == [
        (Severity.DANGER, "endpoint check reports stopped replication on node2")
    ]
    assert [len(list(list_switchover_objections(cluster.state, node))) for node in (1, 2, 3)] == [1, 0, 0]


def test_event_log_has_the_beginning_and_the_end_of_stopped_replication():
    cluster = start_cluster()
    report(cluster, 2, passes=True)
    healthy = cluster.state
    report(cluster, 2, passes=False)
    events = [*list_endpoint_events(healthy, cluster.state), *list_endpoint_events(cluster.state, healthy)]
    assert [text for *_, text in events] == [
        "endpoint check reports stopped replication",
        "endpoint check answers",
    ]


def test_wait_before_a_promotion_does_not_shorten_the_startup_wait():
    cluster = start_cluster((), clone='primaries="1" notify="0"')
    cluster.tell("agents by hand")
    cluster.write(1, "master-db", "1")
    witness = StartTimes()
    witness.observe_state(cluster.state, 0)
    cluster.tell("ended 1 primary:db ok")
    state = replace(cluster.state, wall_s=cluster.state.wall_s + 70)
    role = state.service("primary:db")
    witness.observe_state(state, 70)
    witness.observe_state(state, 72)
    assert witness.estimate_running_s(state, role, 72) == 2
    assert StartTimes().estimate_running_s(state, role, 72) > 60


@pytest.mark.parametrize("how", ["restart", "change"])
def test_successor_is_promoted_before_the_former_primary_starts_again(how):
    cluster = start_cluster(check="")
    begin_rolling(cluster, how, check="")
    tasks = cluster.world.agents.tasks
    starts = [task.service for _, task in tasks if type(task).__name__ == "StartService"]
    assert starts[-2:] == ["primary:db", "copy:db@node1"]


@pytest.mark.parametrize("cause", [RESTART, "drain 1 by=1", "crash"])
def test_election_alerts_only_after_a_failure_or_if_it_is_late(cause):
    def has_alert(after_s):
        problems = build_status(cluster, after_s).problems
        return any(one.severity is Severity.DOWN and not one.planned for one in problems)

    follower = '<service name="vip"><colocate service="db" role="primary"/><after service="db" role="primary"/></service>'
    cluster = ConstrainedCluster(write_clone("mariadb", check="") + follower)
    cluster.write(1, "master-db", "1")
    cluster.write(1, "master-db", None)
    if cause == "crash":
        cluster.world.feed(cluster.world.machines[1], CheckFailed("copy:db@node1", "it has exited"))
    cluster.tell("settle" if cause == "crash" else cause)
    assert (has_alert(20), has_alert(100)) == (cause == "crash", True)
    cluster.tell("agents by hand")
    cluster.write(2, "master-db", "1")
    assert (has_alert(20), has_alert(100)) == (cause == "crash", True)


def test_notice_ends_with_a_check_that_restarts_nothing():
    cluster = start_cluster(check="")
    assert [severity for severity, _ in list_problems(cluster)] == [Severity.HINT]
    role = cluster.state.service("primary:db")
    cluster.update(write_clone())
    assert list_problems(cluster) == []
    assert cluster.state.service("primary:db").generation == role.generation
    assert not any(row.waits_for for row in build_status(cluster).services)


@pytest.mark.parametrize(("agent", "scored"), [("redis", (1, 2, 3)), ("mariadb", (1,))])
@pytest.mark.parametrize("good", [2, 3])
def test_standby_plans_for_the_good_secondary(agent, scored, good):
    cluster = start_cluster(scored, agent=agent)
    for node in (2, 3):
        report(cluster, node, passes=node == good)
    plan = forecast_moves(cluster.state, DrainRequest(id="plan", asked_by=1, nodeid=1, drained=True))
    assert [one.target for one in plan.moves if one.service == "primary:db"] == [f"node{good}"]


def test_election_is_in_progress_for_a_limited_time():
    cluster = start_cluster((2,), agent="mariadb", check="")
    cluster.tell("ask -d copy:db@node2 by=1")
    assert [build_status(cluster, after_s).clones[0].under_way for after_s in (30, 100)] == [True, False]


@pytest.mark.parametrize("how", ["restart", "change"])
def test_primary_is_kept_if_a_secondary_does_not_replicate_again(how):
    cluster = start_cluster()
    begin_rolling(cluster, how)
    assert list_interrupted_nodes(cluster) == {2}
    report(cluster, 2, passes=True)
    answer = report(cluster, 3, passes=False)
    assert list_interrupted_nodes(cluster) == {2, 3}
    assert "no link" in (answer if how == "restart" else cluster.explain("copy:db@node1"))


@pytest.mark.parametrize("how", ["restart", "change"])
def test_next_copy_waits_for_a_new_answer(how):
    cluster = start_cluster((), **WEB)
    for node in (1, 2, 3):
        report(cluster, node, passes=True)
    begin_rolling(cluster, how, **WEB)
    assert list_interrupted_nodes(cluster) == {1}
    report(cluster, 1, passes=True)
    assert list_interrupted_nodes(cluster) == {1, 2}


def test_plan_of_a_restart_assumes_that_the_checks_pass():
    request = ServiceRequest(id="plan", asked_by=1, operation=Operation.RESTART, service="service:db")
    plan = forecast_moves(start_cluster().state, request)
    assert (plan.refusal, len(plan.moves)) == ("", 4)


@pytest.mark.parametrize("how", ["restart", "change"])
def test_only_one_of_several_primaries_is_down_at_a_time(how):
    cluster = start_cluster(**GALERA)
    cluster.tell("agents by hand")
    begin_rolling(cluster, how, **GALERA)
    for node, task in cluster.world.agents.tasks:  # grows with each step
        assert len(build_status(cluster).clones[0].primaries) >= 2
        cluster.tell(f"ended {node} {task.service} ok")
    assert (list_interrupted_nodes(cluster), len(cluster.placed)) == ({1, 2, 3}, 3)


@pytest.mark.parametrize("how", ["restart", "change"])
@pytest.mark.parametrize("cause", ["promotion has failed", "no promotion score"])
def test_other_primaries_are_kept_if_a_copy_is_not_promoted_again(how, cause):
    cluster = start_cluster(**GALERA)
    cluster.tell(*(f"start_fails {role} 1" for role in cluster.placed))
    cluster.write(1, "master-db", None if "score" in cause else "1")
    answer = begin_rolling(cluster, how, **GALERA)
    assert list_interrupted_nodes(cluster) == {1}
    assert cause in (answer or cluster.explain("copy:db@node2"))


def test_status_names_the_node_that_the_agents_may_wait_for():
    cluster = start_cluster(())
    cluster.tell("dies 3", "time 60000")
    assert "waiting for the data on node3" in cluster.explain("primary:db")


def test_replication_check_outside_a_clone_with_one_primary_is_invalid():
    (endpoint,) = list_endpoints(load_config(write_clone(clone=""), EMPTY_NODES).cluster.rm)["service:db"]
    assert "only to a clone with one primary" in endpoint.error


def test_relocating_primary_is_replaced_before_its_copy_restarts():
    cluster = ConstrainedCluster(write_clone().replace("<service ", '<service recovery="relocate" '))
    for node in (1, 2):
        cluster.write(node, "master-db", "1")
    tasks = cluster.world.agents.tasks
    tasks.clear()
    cluster.world.feed(cluster.world.machines[1], CheckFailed("copy:db@node1", "it hangs"))
    cluster.tell("settle")
    starts = [(node, task.service) for node, task in tasks if type(task).__name__ == "StartService"]
    assert starts == [(2, "primary:db"), (1, "copy:db@node1")]


def test_relocating_primary_restarts_if_its_successor_cannot_run_agents():
    cluster = ConstrainedCluster(write_clone().replace("<service ", '<service recovery="relocate" '))
    for node in (1, 2):
        cluster.write(node, "master-db", "1")
    warn(cluster, 2, Check.AGENTS)
    cluster.world.feed(cluster.world.machines[1], CheckFailed("copy:db@node1", "it hangs"))
    cluster.tell("settle")
    role = cluster.state.service("primary:db")
    assert (role.state, role.owner) == ("started", 1)


def test_role_without_a_score_is_no_problem_while_its_copy_changes():
    cluster = start_cluster(**GALERA)
    cluster.tell("agents by hand")
    cluster.write(1, "master-db", None)
    begin_rolling(cluster, "change", **GALERA)
    node, demotion = cluster.world.agents.tasks[0]
    cluster.tell(f"ended {node} {demotion.service} ok")
    assert [one.text for one in build_status(cluster).problems if "no primary" in one.state] == []


@pytest.mark.parametrize("how", ["restart", "change"])
def test_working_copies_are_kept_if_one_breaks_after_its_turn(how):
    cluster = start_cluster()
    begin_rolling(cluster, how)
    cluster.tell("start_fails copy:db@node2 2")
    cluster.world.feed(cluster.world.machines[2], CheckFailed("copy:db@node2", "it has exited"))
    answer = cluster.tell("settle")
    assert list_interrupted_nodes(cluster) == {2}
    assert "failed" in (answer if how == "restart" else cluster.explain("copy:db@node3"))
    cluster.tell("ask -d copy:db@node2 by=1")
    assert list_interrupted_nodes(cluster) == ({2} if how == "restart" else {2, 3})


def bootstrap_galera():
    """Return a cluster in which node2 bootstraps, and its agent has already given the others a score."""
    cluster = start_cluster((), **GALERA)
    cluster.tell("agents by hand")
    cluster.world.agents.tasks.clear()
    for node in (2, 1, 3):
        cluster.write(node, "master-db", "100")
    return cluster


def test_galera_servers_join_only_after_the_bootstrap():
    cluster = bootstrap_galera()
    ((node, bootstrap),) = cluster.world.agents.tasks
    cluster.tell(f"ended {node} {bootstrap.service} ok")
    assert sorted(node for node, _ in cluster.world.agents.tasks) == [1, 2, 3]


def test_last_galera_server_outlasts_a_state_transfer():
    cluster = bootstrap_galera()
    tasks = cluster.world.agents.tasks
    cluster.tell(f"ended 2 {tasks[0][1].service} ok", "drain 2 by=1")
    assert list_interrupted_nodes(cluster) == set()
    cluster.tell(f"ended {tasks[1][0]} {tasks[1][1].service} ok")
    assert list_interrupted_nodes(cluster) == {2}


@pytest.mark.parametrize("how", ["restart", "change"])
def test_elected_copy_waits_for_the_former_primary_without_an_outage_alert(how):
    cluster = start_cluster((1,), agent="mariadb", check="")
    cluster.tell("agents by hand")
    begin_rolling(cluster, how, agent="mariadb", check="")
    for node, task in cluster.world.agents.tasks:  # grows with each step
        if cluster.state.service("copy:db@node1").state == "starting":
            break
        if task.service in cluster.world.machines[node].at_work:  # notifications end at once
            cluster.tell(f"ended {node} {task.service} ok")
        if cluster.state.service("copy:db@node1").state == "stopping":
            cluster.write(1, "master-db", None)
    cluster.write(2, "master-db", "1")
    assert "is known to have started" in cluster.explain("primary:db")
    assert [
        any(one.severity is Severity.DOWN for one in build_status(cluster, after_s).problems)
        for after_s in (30, 100)
    ] == [False, True]


def test_change_is_not_paused_by_the_missing_score_of_the_changing_copy():
    cluster = start_cluster(**GALERA)
    cluster.tell("agents by hand")
    begin_rolling(cluster, "change", **GALERA)
    cluster.write(1, "master-db", None)
    for node, task in cluster.world.agents.tasks:  # grows with each step
        assert not any(row.change_obstacle for row in build_status(cluster).services)
        cluster.tell(f"ended {node} {task.service} ok")
    assert any(row.change_obstacle for row in build_status(cluster).services)
