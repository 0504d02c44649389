"""A node gives up a service with requires="quorum" only if another would take it over.

The forecast is compared with what the nodes really do after the loss.
"""

import pytest

from standfast.cluster.explanation.takeover_forecast import forecast_takeovers, list_retained_services
from standfast.cluster.participant_events import AttributeSubmitted
from standfast.cluster.tests.story_world import state_of
from standfast.cluster.tests.test_offline_nodes import read_status
from standfast.cluster.tests.test_requires_quorum import (
    DB,
    FOLLOWER,
    PROXY,
    VIP,
    UnfencedCluster,
    make_service,
)
from standfast.wire.attributes import NodeAttribute
from standfast.wire.health import ProblemKind, ServiceCondition

PINNED = '<service name="pinned" requires="quorum" domain="only2"/>'
CHECK = '<healthchecks><healthcheck attribute="proxy" script="true"/></healthchecks>'
TRACKING_VIP = make_service("vip", 1, rules='<prefer attribute="proxy" min="1"/>')


def follow(leader):
    return make_service("vip", 1, rules=f'<colocate service="{leader}"/>')


def forecast(cluster):
    return {name.removeprefix("service:") for name in forecast_takeovers(cluster.state, 2)}


def list_retained(cluster):
    return {
        name.removeprefix("service:")
        for name in list_retained_services(state_of(cluster.world.machines[2]), 2)
    }


@pytest.mark.parametrize(
    ("services", "size", "commands", "expected"),
    [
        pytest.param([VIP], 2, [], {"vip"}, id="two nodes"),
        pytest.param([VIP, DB], 3, [], {"vip"}, id="beside a service that requires fencing"),
        pytest.param([VIP, FOLLOWER], 2, [], {"vip"}, id="with a follower that requires fencing"),
        pytest.param([VIP], 2, ["drain 1 by=1"], set(), id="standby"),
        pytest.param([VIP], 3, ["drain 1 by=1"], {"vip"}, id="one of two others in standby"),
        pytest.param([VIP], 2, ["drain 1 by=1", "undrain 1 by=1"], {"vip"}, id="after a standby"),
        pytest.param([VIP], 2, ["lock by=1"], set(), id="locked"),
        pytest.param([VIP], 2, ["ask -Z service:vip by=1"], set(), id="frozen"),
        pytest.param([VIP], 2, ["maintenance on by=1"], set(), id="maintenance mode"),
        pytest.param([VIP], 3, ["dies 3"], set(), id="no quorum would remain"),
        pytest.param([VIP, PINNED], 2, [], {"vip"}, id="restricted domain"),
        pytest.param([follow("pinned"), PINNED], 2, [], set(), id="leader that cannot move"),
        pytest.param([follow("web"), make_service("web", 5)], 2, [], {"vip", "web"}, id="leader that moves"),
        pytest.param([follow("proxy"), PROXY], 2, [], {"vip"}, id="follower of a clone"),
    ],
)
def test_forecast_names_the_services_that_fail_over(services, size, commands, expected):
    cluster = UnfencedCluster(*services, size=size)
    cluster.tell("ask -r service:vip on=2 by=1", *commands)
    assert cluster.list_hosts("vip") == [2]
    assert forecast(cluster) == expected
    cluster.tell("dies 2", "time 20000")
    assert {name for name in ("vip", "web", "pinned", "db") if cluster.list_hosts(name)} == expected


def test_only_member_has_no_successor():
    cluster = UnfencedCluster(VIP)
    cluster.tell("dies 1")
    assert list_retained(cluster) == {"vip"}


@pytest.mark.parametrize(
    ("results", "expected"),
    [({2: "1", 1: "1"}, {"vip"}), ({2: "1", 1: "0"}, set()), ({1: "0", 2: "0"}, {"vip"})],
    ids=["passes on both", "fails on the other node", "fails on both"],
)
def test_node_that_fails_a_check_is_no_successor_to_one_that_passes(results, expected):
    cluster = UnfencedCluster(CHECK, TRACKING_VIP)
    for node, value in results.items():
        cluster.world.feed(
            cluster.world.machines[1], AttributeSubmitted(NodeAttribute(f"node{node}", "proxy", value))
        )
        cluster.tell("settle")
    assert cluster.list_hosts("vip") == [2]
    assert forecast(cluster) == expected


def test_node_without_corosync_retains_only_what_has_no_successor_and_needs_no_fencing():
    cluster = UnfencedCluster(VIP, PINNED, DB)
    assert list_retained(cluster) == {"pinned"}
    cluster.tell("drain 1 by=1")
    assert list_retained(cluster) == {"pinned", "vip"}


def test_service_is_not_retained_without_the_service_that_it_needs():
    pinned = '<service name="pinned" requires="quorum" domain="only2"><colocate service="vip"/></service>'
    assert list_retained(UnfencedCluster(VIP, pinned)) == set()


@pytest.mark.parametrize("size", [2, 3])
def test_node_that_resumes_after_a_stall_keeps_the_service_that_had_no_successor(size):
    cluster = UnfencedCluster(VIP, PINNED, size=size)
    events = cluster.tell("freezes 2", "time 20000", "thaws 2")
    assert "node 2 stops service:vip" in events
    assert "node 2 stops service:pinned" not in events
    assert cluster.list_hosts("pinned") == [2]


@pytest.mark.parametrize("hold", ["ask -Z service:vip by=1", "drain 1 by=1"])
def test_service_without_a_successor_is_reported_as_stopped_only_once_its_machine_is_gone(hold):
    def read_condition():
        status = read_status(cluster)
        is_reported = any(problem.kind == ProblemKind.SERVICE_STOPPED for problem in status.problems)
        return status.services[0].condition, is_reported

    cluster = UnfencedCluster(VIP)
    cluster.tell(hold, "daemon 2 dies", "time 20000")
    assert read_condition() == (ServiceCondition.UNKNOWN, False)
    cluster.tell("dies 2")
    assert read_condition() == (ServiceCondition.STOPPED, True)
