"""Readiness results in the status, in forecasts and in placement, on the complete state machine of each node."""

import pytest
from msgspec import json

from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.forecast.failure_forecast import forecast_node_failure
from standfast.cluster.forecast.move_plan import forecast_moves
from standfast.cluster.participant_events import AttributeSubmitted, ReadinessChecked
from standfast.cluster.services.readiness import (
    ReadinessReported,
    build_readiness_report,
    index_obstacles,
)
from standfast.cluster.state import DrainRequest
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_bans import change_ban
from standfast.wire.attributes import CLUSTER, AttributeKind, NodeAttribute
from standfast.wire.health import ProblemKind, Severity
from standfast.wire.readiness import (
    CERTIFICATE_PREFIX,
    FactKind,
    FindingKind,
    NodeFact,
    Readiness,
    ReadinessFinding,
    ServiceResult,
)

DOMAIN = """<failoverdomains><failoverdomain name="d" ordered="1"><failoverdomainnode name="node3" priority="1"/>
<failoverdomainnode name="node2" priority="2"/></failoverdomain></failoverdomains>"""
WEB = f'{DOMAIN}<service name="web" domain="d"/>'
FOLLOWER = '<service name="app" depend="service:web"><colocate service="web"/></service>'
READY = ServiceResult(name="service:web")


def make_result(name="web", readiness=Readiness.NOT_READY):
    finding = ReadinessFinding(readiness=readiness, resource="", cause=f"/etc/init.d/{name} is missing")
    return ServiceResult(name=f"service:{name}", findings=(finding,))


def report(cluster, node, *results):
    cluster.world.feed(cluster.world.machines[node], ReadinessChecked(results=results))
    cluster.tell("settle")


def read_status(cluster):
    return build_cluster_status(cluster.world.machines[1].daemon, 0, addresses={}, clients=0)


def list_problems(cluster):
    kinds = (ProblemKind.SERVICE_NOT_READY, ProblemKind.FILE_DIFFERS)
    return [(one.severity, one.text) for one in read_status(cluster).problems if one.kind in kinds]


def test_status_names_the_service_the_node_and_the_cause_until_it_is_repaired():
    cluster = ConstrainedCluster(WEB)
    report(cluster, 1, make_result(readiness=Readiness.UNKNOWN))
    report(cluster, 2, make_result())
    report(cluster, 3, READY)
    (row,) = read_status(cluster).readiness
    assert (row.unknown, row.not_ready, row.ready) == (("node1",), ("node2",), ("node3",))
    assert list_problems(cluster) == [
        (Severity.DANGER, "web cannot fail over to node2: /etc/init.d/web is missing")
    ]
    assert read_status(cluster).worries[0].endswith("and check again: standfast service check web")
    report(cluster, 2, READY)
    assert list_problems(cluster) == []


def test_node_that_the_leader_may_not_use_is_no_problem_for_the_follower():
    cluster = ConstrainedCluster(WEB, FOLLOWER)
    report(cluster, 2, make_result("app"))
    assert list_problems(cluster)
    change_ban(cluster.world, "service:web", "node2")
    assert list_problems(cluster) == []


def report_duplicate(cluster, node):
    finding = ReadinessFinding(
        readiness=Readiness.NOT_READY, resource="", cause="it is active", kind=FindingKind.DUPLICATE.value
    )
    report(cluster, node, ServiceResult(name="service:web", findings=(finding,)))


def test_duplicate_is_a_problem_even_on_a_banned_node():
    cluster = ConstrainedCluster(WEB)
    change_ban(cluster.world, "service:web", "node2")
    report_duplicate(cluster, 2)
    assert list_problems(cluster) == [(Severity.DANGER, "web also runs on node2: it is active")]


def test_failover_does_not_avoid_the_node_of_a_duplicate():
    cluster = ConstrainedCluster(WEB)
    report_duplicate(cluster, 2)
    cluster.tell("dies 3")
    assert (cluster.placed, list_problems(cluster)) == ({"web": 2}, [])


def test_disabled_service_raises_no_alert():
    cluster = ConstrainedCluster(WEB)
    report(cluster, 2, make_result())
    cluster.tell("ask -d service:web by=1")
    assert list_problems(cluster) == [
        (Severity.HINT, "web cannot start on node2: /etc/init.d/web is missing")
    ]


@pytest.mark.parametrize("services", [(WEB,), (WEB, FOLLOWER)])
@pytest.mark.parametrize(
    ("readiness", "nodes", "expected"),
    [(Readiness.NOT_READY, [2], 1), (Readiness.UNKNOWN, [2], 2), (Readiness.NOT_READY, [1, 2], 2)],
)
def test_failover_prefers_a_ready_node_and_is_never_blocked(services, readiness, nodes, expected):
    cluster = ConstrainedCluster(*services)
    for node in nodes:
        report(cluster, node, make_result("app" if FOLLOWER in services else "web", readiness))
    cluster.tell("dies 3")
    assert set(cluster.placed.values()) == {expected}


def test_result_on_the_owner_moves_nothing():
    cluster = ConstrainedCluster(WEB)
    report(cluster, 3, make_result())
    cluster.tell("dies 2", "boots 2")
    assert cluster.placed == {"web": 3}
    assert "web cannot restart on node3" in list_problems(cluster)[0][1]


@pytest.mark.parametrize(("result", "expected"), [(READY, 3), (make_result(), 2)])
def test_failback_waits_for_the_first_check_and_does_not_follow_a_repair(result, expected):
    cluster = ConstrainedCluster(WEB)
    cluster.tell("dies 3", "slowly", "boots 3")
    cluster.world.feed(cluster.world.machines[3], ReadinessChecked(is_pending=True))
    cluster.tell("settle")
    assert cluster.placed == {"web": 2}
    report(cluster, 3, result)
    report(cluster, 3, READY)
    assert cluster.placed == {"web": expected}


def test_preference_passes_over_a_node_that_is_not_ready():
    cluster = ConstrainedCluster(WEB, '<service name="app"><colocate service="web" required="0"/></service>')
    report(cluster, 2, make_result("app"))
    cluster.tell("ask -r service:web by=1 on=2")
    assert "service:app cannot start there: /etc/init.d/app is missing" in cluster.explain_nodes(
        "service:app"
    )
    report(cluster, 2)
    assert cluster.placed == {"web": 2, "app": 3}


def test_forecast_and_plan_name_the_start_that_would_fail():
    cluster = ConstrainedCluster(WEB, FOLLOWER)
    report(cluster, 1, make_result())
    report(cluster, 2, make_result())
    (failure,) = forecast_node_failure(cluster.state, 3, missed_ms=0).failures
    assert [(one.target, one.because) for one in failure.fates] == [
        (None, "it cannot start on node2: /etc/init.d/web is missing"),
        (None, "it depends on service:web"),
    ]
    plan = forecast_moves(cluster.state, DrainRequest(id="d", asked_by=1, nodeid=3, drained=True))
    assert {one.service: one.obstacle for one in plan.moves} == {
        "service:web": "/etc/init.d/web is missing",
        "service:app": "",
    }


def test_accepted_difference_is_reported_again_when_the_file_changes():
    def report_file(node, digest):
        report(
            cluster,
            node,
            ServiceResult(name="service:web", facts=(NodeFact(FactKind.FILE, "/etc/a", digest),)),
        )

    cluster = ConstrainedCluster(WEB)
    report_file(1, "first-digest")
    report_file(2, "second-digest")
    notice = [(Severity.HINT, "web: /etc/a differs between node1 and node2")]
    assert list_problems(cluster) == notice
    assert b"-digest" not in json.encode(read_status(cluster))
    (file,) = read_status(cluster).readiness[0].differences
    write = NodeAttribute(CLUSTER, file.attribute, ",".join(file.versions), AttributeKind.DURABLE)
    cluster.world.feed(cluster.world.machines[1], AttributeSubmitted(write))
    cluster.tell("settle")
    assert list_problems(cluster) == []
    report_file(2, "third-digest")
    assert list_problems(cluster) == notice


def test_only_changes_enter_the_log_and_results_survive_a_daemon_restart():
    cluster = ConstrainedCluster(WEB)
    report(cluster, 2, make_result())
    index = cluster.state.index
    report(cluster, 2, make_result())
    assert cluster.state.index == index
    assert build_readiness_report((make_result("app"), READY), (READY,)) == ReadinessReported(
        removed=("service:app",)
    )
    cluster.tell("daemon 2 dies", "daemon 2 starts")
    assert cluster.state.member(2).readiness == (make_result(),)


def test_data_that_stay_behind_are_one_problem_and_no_obstacle_to_a_failover():
    cluster = ConstrainedCluster(WEB)
    finding = ReadinessFinding(
        readiness=Readiness.NOT_READY,
        resource="redis:web",
        cause="the data stay",
        kind=FindingKind.LOCAL_DATA,
    )
    report(cluster, 1, READY)
    for node in (2, 3):
        report(cluster, node, ServiceResult(name="service:web", findings=(finding,)))
    assert read_status(cluster).readiness[0].not_ready == ("node2", "node3")
    assert list_problems(cluster) == [
        (Severity.DANGER, "web would serve other data on node2, node3: the data stay")
    ]
    assert index_obstacles(cluster.world.machines[1].daemon.session.state) == {}


def test_expiring_certificate_is_a_problem_whose_remedy_runs_where_it_was_renewed():
    cluster = ConstrainedCluster(WEB)
    for node, times in ((1, "0 100000"), (2, "900000 999000"), (3, "0 100000")):
        fact = NodeFact(FactKind.FILE, f"{CERTIFICATE_PREFIX}/etc/a.pem", f"{times} /etc/a key")
        report(cluster, node, ServiceResult(name="service:web", facts=(fact,)))
    (problem,) = (one for one in read_status(cluster).problems if "certificate" in one.text)
    assert (problem.severity, problem.text) == (
        Severity.DANGER,
        "web: the certificate /etc/a.pem on node1, node3 expires within 2 d",
    )
    assert (problem.remedy.command, problem.remedy.node) == (
        ("standfast", "service", "copy-files", "web"),
        "node2",
    )
