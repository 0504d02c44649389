"""By default, a stop that hung storage or an unkillable process blocks gets its node fenced, if that enables a failover."""

import pytest

from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.participant_events import ReadinessChecked
from standfast.cluster.services.stop_retries import STOP_RETRY_MS
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.services.state.record import ServiceState
from standfast.wire.readiness import Readiness, ReadinessFinding, ServiceResult

WEB = "service:web"
SCRIPT = '<script name="a" file="/a"/>'
NETFS = '<netfs name="a" host="filer" export="/a" mountpoint="/a"/>'
TWO_RETRIES = (f"time {STOP_RETRY_MS}", f"time {2 * STOP_RETRY_MS}")
MONITOR_FAILS = f"check {WEB} failed"


def write_service(settings="", resource=SCRIPT, nodes=(2, 3)):
    members = "".join(f'<failoverdomainnode name="node{n}" priority="{n}"/>' for n in nodes)
    return (
        f'<failoverdomains><failoverdomain name="d" restricted="1" ordered="1" nofailback="1">{members}'
        f'</failoverdomain></failoverdomains><service name="web" domain="d" {settings}>{resource}</service>'
    )


def block_stops(cluster, *events):
    """Block every stop of the service, then let the events happen. Return the nodes that are fenced."""
    cluster.world.agents.blocked.add(WEB)
    cluster.tell(f"stop_fails {WEB} 1,2,3", *events, "time 1000")
    return list_fenced_nodes(cluster)


def list_fenced_nodes(cluster):
    return [nodeid for nodeid in (2, 3) if cluster.state.member(nodeid) is None]


@pytest.mark.parametrize(
    "event", [MONITOR_FAILS, f"ask -r {WEB} by=1", f"ask -R {WEB} by=1", "drain 2 by=1", "leave 2"]
)
def test_blocked_stop_ends_in_a_failover(event):
    cluster = ConstrainedCluster(write_service())
    assert block_stops(cluster, event) == [2]
    assert cluster.placed == {"web": 3}


def test_stop_that_returns_an_error_fences_no_node_until_a_retry_is_blocked():
    cluster = ConstrainedCluster(write_service())
    cluster.tell(f"stop_fails {WEB} 2", MONITOR_FAILS, "time 1000")
    assert list_fenced_nodes(cluster) == []
    assert block_stops(cluster, f"time {STOP_RETRY_MS}") == [2]


@pytest.mark.parametrize(
    ("service", "event"),
    [
        (write_service(), f"ask -d {WEB} by=1"),
        (write_service(), f"ask -s {WEB} by=1"),
        (write_service(nodes=(2,)), MONITOR_FAILS),
        (write_service('recovery="disable"'), MONITOR_FAILS),
        (write_service('hardrecovery="0"'), MONITOR_FAILS),
        (write_service('on_fail="block"'), f"ask -r {WEB} by=1"),
        (write_service(resource='<process name="a" command="/a" kill="no"/>'), MONITOR_FAILS),
    ],
    ids=["disable", "stop", "no-other-node", "recovery-disable", "hardrecovery-0", "block", "kill-no"],
)
def test_blocked_stop_fences_no_node_if_that_is_useless_or_ruled_out(service, event):
    cluster = ConstrainedCluster(service)
    assert block_stops(cluster, event) == []
    assert cluster.placed == {"web": 2}


def test_fencing_waits_until_another_node_can_take_over():
    cluster = ConstrainedCluster(write_service())
    assert block_stops(cluster, "drain 3 by=1", MONITOR_FAILS) == []
    assert block_stops(cluster, "undrain 3 by=1") == [2]


def test_stop_that_is_no_longer_blocked_fences_no_node():
    cluster = ConstrainedCluster(write_service())
    block_stops(cluster, "drain 3 by=1", MONITOR_FAILS)
    cluster.world.agents.blocked.clear()
    cluster.tell(f"time {STOP_RETRY_MS}", "undrain 3 by=1", "time 1000")
    assert list_fenced_nodes(cluster) == []


def report_readiness(cluster, *unknown):
    """Let node 3 report a check that leaves these resources unknown."""
    findings = tuple(
        ReadinessFinding(readiness=Readiness.UNKNOWN, resource=one, cause=one) for one in unknown
    )
    results = (ServiceResult(name=WEB, findings=findings),)
    cluster.world.feed(cluster.world.machines[3], ReadinessChecked(results=results))
    cluster.tell("settle")


@pytest.mark.parametrize(("unknown", "fenced"), [("netfs:a", []), ("", []), ("process:b", [2])])
def test_node_is_fenced_for_a_file_server_only_if_a_successor_still_reaches_it(unknown, fenced):
    cluster = ConstrainedCluster(write_service(resource=NETFS))
    report_readiness(cluster)
    assert block_stops(cluster, MONITOR_FAILS) == []  # that result may be older than the outage
    report_readiness(cluster, unknown)
    assert block_stops(cluster, *TWO_RETRIES) == fenced


def test_node_is_not_fenced_for_a_file_server_that_no_successor_has_checked():
    cluster = ConstrainedCluster(write_service(resource=NETFS))
    assert block_stops(cluster, MONITOR_FAILS, *TWO_RETRIES) == []


def describe_service(cluster):
    daemon = cluster.world.machines[1].daemon
    status = build_cluster_status(daemon, cluster.state.wall_s, addresses={}, clients=0)
    return status.services, status.problems


@pytest.mark.parametrize("events", [(MONITOR_FAILS,), (MONITOR_FAILS, f"ask -d {WEB} by=1")])
def test_blocked_stop_without_a_fencing_is_shown_like_any_failed_stop(events):
    blocked, failed = (ConstrainedCluster(write_service(nodes=(2,))) for _ in range(2))
    block_stops(blocked, *events)
    failed.tell(f"stop_fails {WEB} 1,2,3", *events, "time 1000")
    assert describe_service(blocked) == describe_service(failed)


def test_no_node_is_fenced_at_the_cost_of_quorum():
    cluster = ConstrainedCluster(write_service(nodes=(1, 2)))
    cluster.tell(f"ask -r {WEB} by=1 on=2", "dies 3", "time 10000")
    assert block_stops(cluster, MONITOR_FAILS) == [3]


def test_storage_that_hangs_everywhere_costs_one_node_even_after_an_edit():
    cluster = ConstrainedCluster(write_service())
    assert block_stops(cluster, MONITOR_FAILS) == [2]
    cluster.tell(f"works {WEB}", "boots 2")
    assert block_stops(cluster, MONITOR_FAILS) == []
    cluster.update(write_service(resource='<script name="a" file="/b"/>'))
    assert block_stops(cluster) == []
    assert cluster.state.service(WEB).state is ServiceState.FAILED
