"""The verdict on endpoints and the bounds of their recovery, with real participants."""

import pytest
from msgspec.structs import replace

from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.participant_events import EndpointsChecked
from standfast.cluster.services.endpoints import judge_outcomes, list_endpoint_statuses, may_recover
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_bounded_harm import DOMAIN, WEB, restart_all_daemons
from standfast.cluster.tests.test_impairment import warn
from standfast.resources.endpoint import parse_endpoint
from standfast.wire.endpoints import CheckOutcome, EndpointResult, EndpointResults
from standfast.wire.health import OverdueAction
from standfast.wire.protocol_versions import SAFE_DEFAULTS_SINCE

OUTCOMES = {
    "+": CheckOutcome.PASSED,
    "-": CheckOutcome.UNREACHABLE,
    "x": CheckOutcome.FAILED,
    "?": CheckOutcome.UNKNOWN,
    ".": None,
}


def write_service(policy="", name="web", endpoint='tcp="{node}:80" recover="1"'):
    return f'<service name="{name}" {policy}><endpoint name="{name}" {endpoint}/></service>'


def report(cluster, outcomes, instance=WEB, *, is_lasting=True, routers=(None, None), since_s=0):
    """Let the owner and then the other nodes report these OUTCOMES. Return what becomes of the instance."""
    record, name = cluster.state.service(instance), instance.partition(":")[2].partition("@")[0]
    for nodeid, sign in zip(sorted((1, 2, 3), key=lambda n: n != record.owner), outcomes, strict=False):
        result = EndpointResult(OUTCOMES[sign], "" if sign == "+" else "refused", is_lasting=is_lasting)
        result = replace(result, reaches_router=routers[nodeid != record.owner], since_s=since_s)
        results = {instance: EndpointResults(record.generation, record.definition, {name: result})}
        cluster.world.feed(
            cluster.world.machines[nodeid],
            EndpointsChecked(results=cluster.state.member(nodeid).endpoints | results),
        )
    cluster.tell("settle", "time 1000")
    after = cluster.state.service(instance)
    if after.generation == record.generation:
        return "stays"
    return after.state if after.owner is None else "restarts" if after.owner == record.owner else "moves"


@pytest.mark.parametrize(
    ("condition", "cases"),
    [
        ("answers", "+ ++ +++ ++- -+ -+- .+. ?+ +??"),
        ("down", "- -- xxx .-- ?-- -?? -.."),
        ("local-only", "+-- +-x"),
        ("unconfirmed", "+- +-? +-."),
        ("checking", ". ... +. .-. ?.."),
        ("unknown", "? ??? ?-"),
    ],
)
def test_verdict_on_the_outcomes_of_owner_and_observers(condition, cases):
    found = {
        case: judge_outcomes(OUTCOMES[case[0]], [OUTCOMES[one] for one in case[1:]]) for case in cases.split()
    }
    assert found == dict.fromkeys(found, condition)


@pytest.mark.parametrize("operation", ["-r", "-R"])
def test_results_are_void_after_a_move_or_restart(operation):
    cluster = ConstrainedCluster(write_service(endpoint='tcp="a:80" recover="0"'))
    assert report(cluster, "---") == "stays"
    before = list_endpoint_statuses(cluster.state, cluster.state.service(WEB))
    cluster.tell(f"ask {operation} {WEB} by=1")
    after = list_endpoint_statuses(cluster.state, cluster.state.service(WEB))
    assert [one.condition for one in before + after] == ["down", "checking"]


@pytest.mark.parametrize(
    ("policy", "outcomes", "course"),
    [
        ("", "xxx", "restarts stays stays"),
        ("", "---", "restarts moves stays"),
        ("", "+--", "moves stays"),
        ("", "++-", "stays"),
        ("", "+-?", "stays"),
        ("", "--", "stays"),
        ("", "???", "stays"),
        ('recovery="relocate"', "---", "moves stays"),
        ('recovery="restart-disable"', "---", "restarts stays"),
        ('on_fail="fence"', "xxx", "restarts stays"),
        ('on_fail="block"', "---", "stays"),
    ],
)
def test_recovery_is_bounded_also_across_daemon_restarts(policy, outcomes, course):
    cluster, steps = ConstrainedCluster(write_service(policy)), []
    for _ in course.split():
        steps.append(report(cluster, outcomes))
        restart_all_daemons(cluster)
    assert steps == course.split()


def test_recovery_is_the_default_and_has_the_same_bounds():
    cluster = ConstrainedCluster(write_service(endpoint='tcp="a:80"'))
    assert [report(cluster, "---") for _ in range(3)] == ["restarts", "moves", "stays"]


@pytest.mark.parametrize(("recover", "expected"), [("", False), ("1", True)])
def test_default_recovery_waits_for_the_end_of_a_rolling_upgrade(recover, expected):
    state = replace(ConstrainedCluster(write_service()).state, protocol=SAFE_DEFAULTS_SINCE - 1)
    assert may_recover(state, parse_endpoint({"tcp": "a:80", "recover": recover})) is expected


@pytest.mark.parametrize(
    ("event", "step"),
    [
        (lambda cluster: report(cluster, "+++", is_lasting=False), "stays"),
        (lambda cluster: report(cluster, "+++"), "restarts"),
        (lambda cluster: cluster.tell(f"ask cleanup {WEB} by=1"), "restarts"),
    ],
)
def test_limit_ends_with_lasting_success_or_a_cleanup(event, step):
    cluster = ConstrainedCluster(write_service())
    report(cluster, "xxx")
    event(cluster)
    assert report(cluster, "xxx") == step


@pytest.mark.parametrize(
    ("outcomes", "routers", "step"),
    [
        ("+-", (False, True), "moves"),
        ("+-", (True, False), "stays"),
        ("+-", (True, True), "stays"),
        ("+-", (False, False), "stays"),
        ("+-", (None, True), "stays"),
        ("++", (False, True), "stays"),
    ],
)
def test_router_decides_between_the_owner_and_its_only_observer(outcomes, routers, step):
    cluster = ConstrainedCluster(write_service(endpoint='tcp="a:80" recover="1" observers="1"'))
    assert report(cluster, outcomes, routers=routers) == step


@pytest.mark.parametrize(
    ("routers", "advice"),
    [
        ((False, True), "VLAN of node1, or run: standfast service move web"),
        ((True, False), "VLAN of node2; until then, a move or failover to node2 may cut off the clients"),
        ((None, None), "route from node2; until then, a move or failover to node2 may cut off the clients"),
    ],
)
def test_move_is_advised_only_if_the_owner_is_at_fault(routers, advice):
    cluster = ConstrainedCluster(write_service(endpoint='tcp="a:80" recover="0" observers="1"'))
    report(cluster, "+-", routers=routers)
    status = build_cluster_status(cluster.world.machines[1].daemon, 0, addresses={}, clients=0)
    assert status.problems[0].text.endswith(advice)


def test_brief_failure_and_frozen_service_are_not_recovered():
    cluster = ConstrainedCluster(write_service())
    assert report(cluster, "---", is_lasting=False) == "stays"
    cluster.tell(f"ask -Z {WEB} by=1")
    assert report(cluster, "---") == "stays"


@pytest.mark.parametrize(("back_end", "step"), [("---", "stays"), ("+++", "restarts")])
def test_front_end_is_left_alone_while_its_back_end_fails(back_end, step):
    cluster = ConstrainedCluster(
        write_service('depend="service:db"'), write_service("", "db", 'tcp="a:1" recover="0"')
    )
    report(cluster, back_end, "service:db")
    assert report(cluster, "xxx") == step


def test_shared_fault_restarts_only_one_copy():
    cluster = ConstrainedCluster(f"<clone>{write_service()}</clone>")
    assert [report(cluster, "---", f"copy:web@node{n}") for n in (1, 1, 2)] == ["restarts", "stays", "stays"]


@pytest.mark.parametrize(
    ("services", "instance", "stuck"),
    [
        (write_service('domain="d" hardrecovery="1"'), WEB, WEB),
        (write_service('domain="d" on_fail="fence"'), WEB, WEB),
        (f'<clone primaries="1">{write_service()}</clone>', "copy:web@node2", "copy:web@node2"),
        (
            f'{write_service()}<service name="app" domain="d" depend="{WEB}" hardrecovery="1"/>',
            WEB,
            "service:app",
        ),
    ],
)
def test_failed_stop_during_the_recovery_fences_no_node(services, instance, stuck):
    cluster = ConstrainedCluster(DOMAIN, services, nodes=("", '<attribute name="master-web" value="9"/>', ""))
    cluster.tell(f"stop_fails {stuck} 2")
    report(cluster, "---", instance)
    cluster.tell("time 60000")
    assert (cluster.state.service(stuck).state, len(cluster.state.members)) == ("failed", 3)


def test_stop_that_an_impaired_node_cannot_run_during_the_recovery_fences_no_node():
    cluster = ConstrainedCluster(DOMAIN, write_service().replace("<service ", '<service hardrecovery="1" '))
    owner = cluster.state.service(WEB).owner
    cluster.tell("agents by hand")
    report(cluster, "---")
    warn(cluster, owner, OverdueAction.STOP, WEB)
    assert (cluster.state.service(WEB).state, cluster.state.fence.history) == ("recoverable", ())
