"""A service causes at most one fencing, and an operator can confirm a stop instead."""

import pytest

from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.forecast.config_plan import build_config_plan
from standfast.cluster.forecast.request_forecast import forecast_request
from standfast.cluster.state import ConfigRequest
from standfast.cluster.store.fencing_limit import RECOVERED_AFTER_S, find_caused_fencing
from standfast.cluster.tests.constrained_cluster import EMPTY_NODES, ConstrainedCluster, load_config
from standfast.services.state.record import ServiceState
from standfast.services.work.tasks import StopService

WEB = "service:web"
DOMAIN = (
    '<failoverdomains><failoverdomain name="d" restricted="1" ordered="1" nofailback="1">'
    '<failoverdomainnode name="node2" priority="1"/><failoverdomainnode name="node3" priority="2"/>'
    "</failoverdomain></failoverdomains>"
)


def write_service(settings='hardrecovery="1"', resource='<script name="a" file="/a"/>'):
    return f'{DOMAIN}<service name="web" domain="d" {settings}>{resource}</service>'


def fail(cluster, instance=WEB):
    """Let a status check and the stop after it fail. Return the nodes that are fenced, which boot again."""
    cluster.tell(f"stop_fails {instance} 1,2,3", f"check {instance} failed", "time 1000")
    fenced = [nodeid for nodeid in (2, 3) if cluster.state.member(nodeid) is None]
    cluster.tell(f"works {instance}", *(f"boots {nodeid}" for nodeid in fenced))
    return fenced


def restart_all_daemons(cluster):
    cluster.tell(
        "slowly", *(f"daemon {n} dies" for n in (1, 2, 3)), *(f"daemon {n} starts" for n in (1, 2, 3))
    )
    cluster.world.slowly = False
    cluster.tell("settle")


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("settings", ['hardrecovery="1"', 'on_fail="fence"'])
def test_second_failure_fences_no_node(settings, restarts):
    cluster = ConstrainedCluster(write_service(settings))
    assert fail(cluster) == [2]
    if restarts:
        restart_all_daemons(cluster)
    assert fail(cluster) == []
    assert (cluster.state.service(WEB).state, cluster.placed) == (ServiceState.FAILED, {"web": 3})
    assert "has already had node2 fenced" in cluster.explain(WEB)
    assert "standfast service confirm-stopped web" in cluster.explain(WEB)


def list_service_problems(cluster):
    status = build_cluster_status(
        cluster.world.machines[1].daemon, cluster.state.wall_s, addresses={}, clients=0
    )
    return [one for one in status.problems if one.place.page == "services"]


@pytest.mark.parametrize(
    "end", [f"time {RECOVERED_AFTER_S * 1000}", f"ask cleanup {WEB} by=1", f"ask -d {WEB} by=1"]
)
def test_status_announces_the_limit_while_it_matters(end):
    cluster = ConstrainedCluster(write_service())
    assert fail(cluster) == [2]
    (notice,) = (
        one for one in list_service_problems(cluster) if "limit of one fencing with node2" in one.cause
    )
    assert notice.headline == "web: no failover would follow a failed stop"
    assert notice.remedy.command == ("standfast", "service", "cleanup", "web")
    cluster.tell(end)
    assert "limit of one fencing" not in str(list_service_problems(cluster))


@pytest.mark.parametrize("instance", [WEB, "copy:web@node{}"])
def test_problem_of_a_failed_stop_names_the_limit_and_the_node_to_fence(instance):
    clone = f'{DOMAIN}<clone primaries="1"><service name="web" domain="d"/></clone>'
    cluster = ConstrainedCluster(write_service() if instance == WEB else clone)
    assert [fail(cluster, instance.format(n)) for n in (2, 3)] == [[2], []]
    (problem,) = list_service_problems(cluster)
    assert problem.kind == "service-failed"
    assert "node3 is not fenced: the service reached its limit of one fencing with node2" in problem.risk
    assert "standfast fence node node3" in problem.advice


def test_on_fail_fence_falls_back_on_the_recovery_policy():
    cluster = ConstrainedCluster(write_service('on_fail="fence"'))
    assert fail(cluster) == [2]
    cluster.tell(f"check {WEB} failed")
    assert (cluster.state.service(WEB).restarts, len(cluster.state.members)) == (1, 3)


def test_copies_of_a_clone_share_one_fencing():
    cluster = ConstrainedCluster(DOMAIN, '<clone primaries="1"><service name="db" domain="d"/></clone>')
    assert [fail(cluster, f"copy:db@node{n}") for n in (2, 3)] == [[2], []]


@pytest.mark.parametrize(
    ("event", "fenced"),
    [
        (lambda cluster: cluster.tell(f"time {RECOVERED_AFTER_S * 1000}"), [3]),
        (lambda cluster: cluster.tell(f"ask cleanup {WEB} by=1"), [3]),
        (lambda cluster: cluster.update(write_service(resource='<script name="a" file="/b"/>')), [3]),
        (lambda cluster: cluster.update(write_service(), '<service name="other"/>'), []),
        (lambda cluster: cluster.tell(*(f"time {RECOVERED_AFTER_S * 600}", f"check {WEB} failed") * 2), []),
    ],
    ids=["recovered", "cleanup", "redefined", "other-change", "keeps-failing"],
)
def test_conditions_that_allow_another_fencing(event, fenced):
    cluster = ConstrainedCluster(write_service())
    assert fail(cluster) == [2]
    event(cluster)
    assert fail(cluster) == fenced


@pytest.mark.parametrize(("file", "fenced"), [("/a", []), ("/b", [2])])
def test_rename_allows_another_fencing_only_with_changed_resources(file, fenced):
    cluster = ConstrainedCluster(write_service())
    assert fail(cluster) == [2]
    cluster.update(write_service(resource=f'<script name="a" file="{file}"/>').replace('"web"', '"shop"'))
    assert fail(cluster, "service:shop") == fenced


@pytest.mark.parametrize("name", ["web", "shop"])
def test_changed_timeout_allows_no_other_fencing(name):
    cluster = ConstrainedCluster(write_service())
    assert fail(cluster) == [2]
    resource = '<script name="a" file="/a"><action name="stop" timeout="90"/></script>'
    cluster.update(write_service(resource=resource).replace('"web"', f'"{name}"'))
    assert fail(cluster, f"service:{name}") == []


def test_changed_timeout_of_a_clone_allows_no_other_fencing():
    clone = (
        '<clone primaries="1"><service name="db" domain="d">'
        '<script name="a" file="/a"><action name="stop" timeout="{}"/></script></service></clone>'
    )
    cluster = ConstrainedCluster(DOMAIN, clone.format(30))
    assert fail(cluster, "copy:db@node2") == [2]
    cluster.update(DOMAIN, clone.format(90))
    assert fail(cluster, "copy:db@node3") == []


def test_withheld_fencing_does_not_follow_later():
    cluster = ConstrainedCluster(write_service())
    assert [fail(cluster), fail(cluster)] == [[2], []]
    cluster.tell(f"stop_fails {WEB} 3", f"ask cleanup {WEB} by=1", f"time {RECOVERED_AFTER_S * 2000}")
    cluster.update(write_service(resource='<script name="a" file="/b"/>'))
    cluster.tell("time 1000")
    assert (cluster.state.service(WEB).state, len(cluster.state.members)) == (ServiceState.FAILED, 3)


@pytest.mark.parametrize(("self_fence", "is_stopping"), [(1, True), (1, False), (0, True)])
def test_node_that_is_lost_during_a_stop_with_self_fence_counts_as_reset(self_fence, is_stopping):
    resource = f'<fs name="f" device="/dev/x" mountpoint="/x" self_fence="{self_fence}"/>'
    cluster = ConstrainedCluster(write_service("", resource))
    cluster.tell("agents by hand", *[f"check {WEB} failed"] * is_stopping, "dies 2")
    assert bool(find_caused_fencing(cluster.state, WEB)) == bool(self_fence and is_stopping)


@pytest.mark.parametrize(("option", "placed"), [("-R", {"web": 2}), ("-d", {})])
def test_confirmed_stop_reaches_the_state_that_the_stop_was_meant_for(option, placed):
    cluster = ConstrainedCluster(write_service(""))
    cluster.tell(f"stop_fails {WEB} 2", f"ask {option} {WEB} by=1")
    cluster.world.agents.tasks.clear()
    assert "SUCCESS" in cluster.tell(f"ask confirm-stopped {WEB} by=1 on=3")
    assert cluster.state.service(WEB).state is ServiceState.FAILED
    assert "SUCCESS" in cluster.tell(f"ask confirm-stopped {WEB} by=1")
    assert [t.is_confirmed for _, t in cluster.world.agents.tasks if isinstance(t, StopService)] == [True]
    assert (cluster.placed, len(cluster.state.members)) == (placed, 3)
    cluster.tell(f"ask -e {WEB} by=1", f"ask -R {WEB} by=1")
    assert cluster.state.service(WEB).state is ServiceState.FAILED  # it was valid for one stop only


def test_confirmed_stop_of_a_deleted_service_lets_a_new_one_start():
    cluster = ConstrainedCluster(write_service(""))
    cluster.tell(f"stop_fails {WEB} 2")
    cluster.update('<service name="next"><script name="b" file="/b"/></service>')
    assert "standfast service confirm-stopped web" in cluster.explain("service:next")
    assert "SUCCESS" in cluster.tell(f"ask confirm-stopped {WEB} by=1")
    assert (list(cluster.placed), cluster.state.service(WEB)) == (["next"], None)


@pytest.mark.parametrize(
    ("settings", "commands", "advice"),
    [
        ('on_fail="block"', (), "standfast service cleanup web"),
        ("", ("dies 2",), "standfast fence confirm node2"),
    ],
)
def test_confirmation_needs_a_member_that_has_tried_to_stop_the_service(settings, commands, advice):
    cluster = ConstrainedCluster(write_service(settings), setup=["fencing by hand"])
    cluster.tell(f"stop_fails {WEB} 2", f"check {WEB} failed", *commands, f"ask confirm-stopped {WEB} by=1")
    assert advice in str(cluster.state.outcomes[-1].text)
    assert cluster.state.service(WEB).may_run_on == (2,)


def test_plan_names_the_fencing_that_a_new_policy_causes():
    cluster = ConstrainedCluster(write_service(""))
    assert fail(cluster) == []
    config = load_config(write_service(), EMPTY_NODES, 2).cluster
    request = ConfigRequest(id="plan", asked_by=1, document="", cluster=config)
    plan = build_config_plan(cluster.state, forecast_request(cluster.state, request, {}, {}), version=2)
    assert plan.needs[0].startswith("node2 will be fenced")
    cluster.update(write_service())
    assert cluster.state.member(2) is None
