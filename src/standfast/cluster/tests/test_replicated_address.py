"""A replicated primary and its virtual IP, with real participants. The tests report for the agents."""

import pytest

from standfast.cluster.replicas.clone_view import CloneView
from standfast.cluster.replicas.replica_set import ReplicaReported
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_endpoints import report
from standfast.cluster.tests.test_planned_switchover import build_status
from standfast.wire.replica_agent import Branch, ReplicaReport, ReplicaState, StandbyLink

DB, VIP = "service:db", "service:vip"
SERVICES = """
    <clone primaries="1" replication="degrade"><service name="db">
        <postgresql-replica name="db" directory="/data" password="a-long-password"/></service></clone>
    <service name="vip"><colocate service="db" role="primary"/><after service="db" role="primary"/>
        <ip address="10.1.4.150"/><endpoint name="vip" tcp="10.1.4.150:5432" recover="{}"/>{}</service>
"""


def report_copies(cluster, positions=(5, 5, 5), lost=()):
    """Let each copy report until the record has settled. `lost` are the nodes that node1 has lost."""
    for nodeid in 4 * (3, 2, 1):
        view, node = CloneView(cluster.state, DB), f"node{nodeid}"
        missing = lost if view.owner == "node1" else ()
        linked = [other for other in view.running if view.owner and other not in (view.owner, *missing)]
        state = ReplicaState.STREAMING if node in linked else ReplicaState.STANDBY
        copy = ReplicaReport(
            state=ReplicaState.PRIMARY if node == view.owner else state,
            identity="db",
            data_id=node,
            history=(Branch("1", 0),),
            position=positions[nodeid - 1],
            links=tuple(map(StandbyLink, linked)),
            has_passed_barrier=bool(linked),
        )
        key = view.get_key(cluster.state.replicas[DB], node)
        cluster.world.feed(
            cluster.world.machines[nodeid], ReplicaReported(service=DB, key=key, report=copy, lost=missing)
        )
        cluster.tell("settle")


def start_cluster(recover=0, resource=""):
    cluster = ConstrainedCluster(SERVICES.format(recover, resource))
    report_copies(cluster)
    assert cluster.placed == {"primary:db": 1, "vip": 1}
    return cluster


@pytest.mark.parametrize(("positions", "successor"), [((9, 7, 6), 2), ((9, 6, 7), 3)])
def test_cut_off_primary_is_replaced_by_the_standby_that_is_ahead(positions, successor):
    cluster = start_cluster()
    report(cluster, "+--", VIP, is_lasting=False)
    report_copies(cluster, positions, lost=("node2", "node3"))
    assert cluster.placed == {"primary:db": successor, "vip": successor}


@pytest.mark.parametrize(
    ("outcomes", "lost", "wait_count"),
    [("+++", ("node2", "node3"), 0), ("+-?", ("node2", "node3"), 0), ("+--", ("node2",), 1)],
)
def test_lost_standbys_of_any_other_primary_are_dropped(outcomes, lost, wait_count):
    cluster = start_cluster()
    report(cluster, outcomes, VIP)
    report_copies(cluster, lost=lost)
    assert (cluster.placed["vip"], cluster.state.replicas[DB].record.wait_count) == (1, wait_count)


def test_remedy_for_an_unreachable_address_moves_the_primary():
    cluster = start_cluster()
    report(cluster, "+--", VIP)
    assert build_status(cluster).problems[0].advice.endswith("standfast service move db")


def test_recovery_of_an_unreachable_address_moves_the_primary_once():
    cluster = start_cluster(recover=1)
    report(cluster, "+--", VIP)
    report_copies(cluster)
    assert cluster.placed == {"primary:db": 2, "vip": 2}
    assert report(cluster, "+--", VIP) == "stays"


@pytest.mark.parametrize(
    ("resource", "stopping"), [("", {VIP, "primary:db"}), ('<hook name="h" before_stop="/bin/true"/>', {VIP})]
)
def test_only_a_plain_address_stops_during_the_demotion(resource, stopping):
    cluster = start_cluster(resource=resource)
    cluster.world.agents.tasks.clear()
    cluster.tell("agents by hand", f"ask -r {DB} by=1")
    assert {task.service for _, task in cluster.world.agents.tasks} == stopping


def test_promotion_waits_for_the_removal_of_the_address():
    cluster = start_cluster()
    cluster.tell("agents by hand", f"ask -r {DB} by=1", "ended 1 primary:db ok")
    tasks = cluster.world.agents.tasks
    tasks.clear()
    report_copies(cluster)
    assert tasks == []
    cluster.tell(f"ended 1 {VIP} ok")
    assert [(node, task.service) for node, task in tasks] == [(2, "primary:db")]
