"""A replicated clone with an upstream, with real participants. The tests report for the agents."""

from standfast.alerting.service_summary import summarize_services
from standfast.alerting.verdict import Health, judge_health
from standfast.cluster.forecast.request_forecast import forecast_request
from standfast.cluster.replicas.clone_view import CloneView
from standfast.cluster.replicas.orders import build_order
from standfast.cluster.replicas.replica_set import ReplicaReported
from standfast.cluster.replication.feature_level import find_config_feature_level
from standfast.cluster.state import ConfigRequest
from standfast.cluster.tests.constrained_cluster import EMPTY_NODES, ConstrainedCluster, load_config
from standfast.cluster.tests.test_planned_switchover import build_status
from standfast.cluster.tests.test_replicated_address import DB, SERVICES, report_copies, start_cluster
from standfast.wire.protocol_versions import UPSTREAM_SINCE
from standfast.wire.replica_agent import Branch, ReplicaReport, ReplicaState, UpstreamLink

ACTIVE = SERVICES.format(0, "")
STANDBY = ACTIVE.replace("<clone ", '<clone upstream="far1,far2" upstream_identity="7" ')
HISTORY = (Branch("1", 0), Branch("12", 5))


def report(cluster, positions, *, is_streaming):
    """Let the copies report data that have come from the upstream, which is at position 20."""
    for nodeid in 3 * tuple(positions):
        node = f"node{nodeid}"
        copy = ReplicaReport(
            state=ReplicaState.STREAMING if is_streaming else ReplicaState.STANDBY,
            identity="7",
            data_id=f"rewound-{node}",
            history=HISTORY,
            position=positions[nodeid],
            upstream=UpstreamLink("far2", 20 - positions[nodeid]) if is_streaming else None,
        )
        key = CloneView(cluster.state, DB).get_key(cluster.state.replicas[DB], node)
        cluster.world.feed(cluster.world.machines[nodeid], ReplicaReported(service=DB, key=key, report=copy))
        cluster.tell("settle")


def list_orders(cluster):
    return [build_order(cluster.state, CloneView(cluster.state, DB), nodeid) for nodeid in (1, 2, 3)]


def test_standby_cluster_is_healthy_without_a_primary_and_shows_its_lag():
    cluster = ConstrainedCluster(STANDBY)
    report(cluster, {1: 20, 2: 17, 3: 20}, is_streaming=True)
    status = build_status(cluster)
    assert (cluster.placed, status.problems) == ({}, ())
    assert judge_health(status, summarize_services(status), status.problems) is Health.HEALTHY
    assert [copy.lag for copy in status.replicas[0].copies] == [0, 3, 0]
    assert {(order.identity, order.upstream.hosts, order.is_complete) for order in list_orders(cluster)} == {
        ("7", ("far1", "far2"), False)
    }


def test_upstream_demotes_the_primary_and_only_copies_with_all_writes_are_complete():
    cluster = start_cluster()
    cluster.update(STANDBY)
    assert not any(order.is_complete for order in list_orders(cluster))
    report_copies(cluster, (9, 7, 9))
    assert cluster.placed == {}
    assert [order.is_complete for order in list_orders(cluster)] == [True, False, True]


def test_copies_follow_the_upstream_only_after_the_demotion():
    cluster = start_cluster()
    cluster.tell("agents by hand")
    cluster.update(STANDBY)
    assert [(order.upstream, order.is_switchover) for order in list_orders(cluster)] == 3 * [(None, True)]


def test_promotion_ignores_the_former_record_and_positions_from_before_the_detach():
    cluster = start_cluster()
    cluster.update(STANDBY)
    report(cluster, {1: 12, 2: 11, 3: 10}, is_streaming=True)
    cluster.update(ACTIVE)
    assert cluster.placed == {}
    report(cluster, {1: 12, 2: 11, 3: 13}, is_streaming=False)
    assert cluster.placed == {"primary:db": 3, "vip": 3}
    assert not cluster.state.replicas[DB].record.has_followed


def test_former_active_site_is_healthy_once_it_follows():
    cluster = start_cluster()
    cluster.update(STANDBY)
    report(cluster, {1: 20, 2: 20, 3: 20}, is_streaming=True)
    status = build_status(cluster)
    assert (status.problems, status.replicas[0].has_own_writes) == ((), False)


def test_forecast_shows_the_demotion():
    cluster = start_cluster()
    config = load_config(STANDBY, EMPTY_NODES, version=2).cluster
    forecast = forecast_request(
        cluster.state, ConfigRequest(id="v2", asked_by=1, document="2", cluster=config), {}, {}
    )
    owners = {record.name: record.owner for record in forecast.after.services}
    assert not forecast.obstacle
    assert (owners["primary:db"], owners["service:vip"], owners["copy:db@node1"]) == (None, None, 1)


def test_canceled_switch_keeps_the_record():
    cluster = start_cluster()
    cluster.update(STANDBY)
    report_copies(cluster)
    assert build_status(cluster).replicas[0].has_own_writes
    cluster.update(ACTIVE)
    report_copies(cluster)
    assert "primary:db" in cluster.placed


def test_upstream_needs_the_protocol_of_this_release():
    levels = [
        find_config_feature_level(load_config(rm, EMPTY_NODES).cluster).level for rm in (ACTIVE, STANDBY)
    ]
    assert levels[0] < levels[1] == UPSTREAM_SINCE


def test_invalid_upstreams_are_refused():
    edits = (
        ("far1", "NODE2"),
        ("far1", "/tmp"),
        ("far1", "far:5432"),
        ('"7"', '""'),
        ("<clone ", '<clone upstream_port="0" '),
    )
    assert [load_config(STANDBY.replace(*edit), EMPTY_NODES).cluster for edit in edits] == 5 * [None]
