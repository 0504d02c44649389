"""What one of two nodes changes alone: it is shown until both have it, stays pending, and strands no service silently."""

import pytest
from msgspec.structs import replace

from standfast.cluster.explanation.lone_node_status import describe_pending_offer
from standfast.cluster.explanation.status_warnings import list_status_warnings
from standfast.cluster.forecast.config_plan import build_config_plan
from standfast.cluster.forecast.move_plan import forecast_moves
from standfast.cluster.forecast.operations_plan import plan_operations
from standfast.cluster.forecast.request_forecast import forecast_request
from standfast.cluster.state import ConfigRequest, DrainRequest
from standfast.cluster.tests.test_requires_quorum import DB, FENCED_VIP, VIP, UnfencedCluster, make_service
from standfast.services.state.proposal import ServiceRequest
from standfast.services.state.record import ServiceState
from standfast.wire.operations import Operation

NEW_VIP = make_service("vip", 5)
RESTART = ServiceRequest(id="r", operation=Operation.RESTART, service="service:vip", asked_by=1)
ABSENCES = [("dies 2",), ("dies 2", "override 2 by=1"), ("leave 2", "dies 2")]


class FailbackCluster(UnfencedCluster):
    """A cluster whose services return to their preferred nodes."""

    def build_config(self, services, version):
        config = super().build_config(services, version)
        domains = tuple(replace(domain, nofailback=False) for domain in config.rm.domains)
        return replace(config, rm=replace(config.rm, domains=domains))


class TiedCluster(UnfencedCluster):
    """A cluster of which a half can have quorum. Its simulated votes stand in for the tiebreaker's choice."""

    def build_config(self, services, version):
        config = super().build_config(services, version)
        return replace(config, expected_votes=3, messaging=replace(config.messaging, auto_tie_breaker=True))


def index_warnings(cluster, node=1):
    warnings = list_status_warnings(cluster.world.machines[node].daemon.session, 0)
    return {warning.problem.key: warning.problem.text for warning in warnings}


def list_disk_versions(cluster):
    return [machine.disk.config_version for machine in cluster.world.machines.values()]


def plan_update(cluster, *services):
    config = cluster.build_config(services, cluster.state.config.config_version + 1)
    request = ConfigRequest(id="plan", asked_by=1, document=repr(config), cluster=config)
    forecast = forecast_request(cluster.state, request, {}, {})
    return build_config_plan(cluster.state, forecast, version=config.config_version)


# What only one disk has


@pytest.mark.parametrize("absence", ABSENCES)
@pytest.mark.parametrize(
    "decision",
    [
        "ask -d service:vip by=1 how=permanent",
        "ask -Z service:vip by=1",
        "drain 1 by=1",
        "maintenance on by=1",
    ],
)
def test_decision_is_shown_until_both_nodes_have_it(absence, decision):
    cluster = UnfencedCluster(VIP)
    cluster.tell(*absence)
    assert index_warnings(cluster) == {}
    assert "SUCCESS" in cluster.tell(decision)
    cluster.tell("daemon 1 dies", "daemon 1 starts")
    assert "only node1 has stored the latest operator decisions" in index_warnings(cluster)["one-disk"]
    cluster.tell("boots 2", "dies 2")
    assert index_warnings(cluster) == {}


@pytest.mark.parametrize("absence", ABSENCES)
@pytest.mark.parametrize("requires", ["quorum", "fencing"])
def test_configuration_is_shown_until_both_nodes_have_it(absence, requires):
    cluster = UnfencedCluster(make_service("vip", 1, requires=requires))
    cluster.tell(*absence)
    cluster.update(make_service("vip", 5, requires=requires))
    assert "only node1 has stored configuration version 2" in index_warnings(cluster)["one-disk"]
    cluster.tell("boots 2", "dies 2")
    assert index_warnings(cluster) == {}


def test_changes_of_two_of_four_nodes_are_shown_until_a_third_has_them():
    cluster = TiedCluster(VIP, size=4, begin="boots 1")
    cluster.tell("boots 2", "time 60000", "drain 1 by=1")
    cluster.update(NEW_VIP)
    expected = "only node1 and node2 have stored configuration version 2 and the latest operator decisions"
    assert expected in index_warnings(cluster)["one-disk"]
    cluster.tell("boots 3", "dies 3")
    assert "one-disk" not in index_warnings(cluster)


@pytest.mark.parametrize("meeting", [("boots 2",), ("dies 1", "boots 2", "boots 1")])
@pytest.mark.parametrize("names", [["front"], ["front", "edge"]])
def test_decision_follows_a_rename_that_the_peer_has_made_alone(meeting, names):
    cluster = UnfencedCluster(VIP)
    cluster.world.may_overlap |= {f"service:{name}" for name in names}
    cluster.tell("dies 1", "ask -d service:vip by=2 how=permanent", "dies 2", "boots 1")
    for name in names:
        cluster.update(make_service(name, 1))
    assert cluster.list_hosts(names[-1]) == [1]
    cluster.tell(*meeting)
    assert cluster.state.service(f"service:{names[-1]}").state is ServiceState.DISABLED
    assert cluster.list_hosts(names[-1]) == []

    cluster.tell(f"ask -e service:{names[-1]} by=1 how=permanent", "dies 2", "boots 2")
    assert len(cluster.list_hosts(names[-1])) == 1


def test_node_that_rejoins_with_a_failed_disk_does_not_have_the_decision():
    cluster = UnfencedCluster(VIP)
    cluster.tell("dies 2", "drain 1 by=1")
    cluster.world.machines[2].store_error = "disk full"
    cluster.tell("boots 2", "dies 2")
    assert "one-disk" in index_warnings(cluster)


def test_decision_that_the_peer_misses_just_before_its_loss_is_shown():
    cluster = UnfencedCluster(VIP)
    cluster.tell("daemon 2 dies", "drain 1 by=1", "dies 2")
    assert "one-disk" in index_warnings(cluster)


def test_configuration_that_the_peer_misses_just_before_its_loss_is_shown():
    cluster = UnfencedCluster(VIP)
    cluster.tell("disk 2 by hand")
    cluster.update(NEW_VIP)
    assert "SUCCESS" in cluster.tell("dies 2")
    assert "configuration version 2" in index_warnings(cluster)["one-disk"]


def test_changes_that_both_nodes_have_stored_are_not_shown():
    cluster = UnfencedCluster(VIP)
    cluster.update(NEW_VIP)
    cluster.tell("drain 2 by=1", "dies 1", "dies 2", "boots 1")
    assert index_warnings(cluster) == {}


def test_majority_of_three_nodes_needs_no_warning():
    cluster = UnfencedCluster(VIP, size=3)
    cluster.tell("dies 3", "drain 1 by=1")
    cluster.update(NEW_VIP)
    assert index_warnings(cluster) == {}


def test_lost_update_is_reported_without_requires_quorum():
    cluster = UnfencedCluster(FENCED_VIP)
    cluster.tell("leave 1", "dies 1")
    cluster.update(FENCED_VIP, DB, by=2)
    cluster.tell("dies 2", "boots 1", "override 2 by=1")
    cluster.update(make_service("vip", 5, requires="fencing"))
    cluster.tell("boots 2")
    assert "version 2 was replaced" in index_warnings(cluster)["dropped-update:node2"]


def edit_separately(order):
    """Return a cluster that is off. Node 2 has acknowledged version 2 alone, and node 1 its own versions 2 and 3."""
    cluster = UnfencedCluster(VIP)
    cluster.tell("dies 1", "dies 2")
    for node in order:
        cluster.tell("time 60000", f"boots {node}")
        for host in (6, 7) if node == 1 else (5,):
            cluster.update(VIP, make_service("new", host), by=node)
        cluster.tell(f"dies {node}")
    return cluster


@pytest.mark.parametrize("order", [(1, 2), (2, 1)])
@pytest.mark.parametrize(
    "start",
    [
        ("begin",),
        ("boots 1", "boots 2"),
        ("boots 2", "boots 1"),
        ("boots 2", "stage 2 by hand", "boots 1", "staged 2 ok"),
        ("boots 2", "maintenance on by=2", "boots 1", "maintenance probe by=2", "maintenance off by=2"),
    ],
    ids=["together", "newer first", "older first", "slow offer", "pending offer"],
)
def test_replaced_update_is_reported_however_the_nodes_start(order, start):
    cluster = edit_separately(order)
    cluster.tell(*start)
    assert list_disk_versions(cluster) == [3, 3]
    assert "version 2 was replaced" in index_warnings(cluster)["dropped-update:node2"]
    cluster.tell("dies 1", "dies 2", "boots 2", "boots 1")
    assert "version 2 was replaced" in index_warnings(cluster)["dropped-update:node2"]


def test_node_that_rejoins_has_the_configuration_only_once_it_has_written_it():
    cluster = UnfencedCluster(VIP)
    cluster.tell("dies 2")
    cluster.update(NEW_VIP)
    cluster.tell("disk 2 by hand", "boots 2", "dies 2")
    assert list_disk_versions(cluster) == [2, 1]
    assert "configuration version 2" in index_warnings(cluster)["one-disk"]


def test_node_that_rejoins_replaces_its_offline_edit_of_the_same_version():
    cluster = UnfencedCluster(VIP)
    cluster.tell("dies 2", "file 2 version=2")
    cluster.update(NEW_VIP)
    cluster.tell("boots 2")
    assert cluster.world.machines[2].disk == cluster.state.config


def test_lone_update_is_not_acknowledged_before_its_record_is_stored():
    cluster = UnfencedCluster(VIP)
    cluster.tell("dies 2")
    cluster.world.machines[1].store_error = None  # the write never ends
    assert "SUCCESS" not in cluster.update(NEW_VIP)
    assert list_disk_versions(cluster) == [1, 1]


def test_file_that_its_node_has_edited_offline_is_not_a_lost_update():
    cluster = UnfencedCluster(VIP)
    cluster.tell("dies 2")
    cluster.update(NEW_VIP)
    cluster.tell("dies 1", "file 1 version=3", "boots 1", "boots 2")
    assert (list_disk_versions(cluster), index_warnings(cluster)) == ([3, 3], {})


# Pending offers


@pytest.fixture
def pending():
    """Node 2 has acknowledged version 2 alone, and joins node 1, which is in maintenance mode with version 1."""
    cluster = UnfencedCluster(VIP)
    cluster.tell("dies 1")
    cluster.update(NEW_VIP, by=2)
    cluster.tell("dies 2", "boots 1", "maintenance on by=1", "boots 2")
    return cluster


@pytest.mark.parametrize("meanwhile", [(), ("daemon 2 dies", "daemon 2 starts"), ("dies 2", "boots 2")])
def test_offer_waits_for_the_end_of_maintenance(pending, meanwhile):
    assert "offers" not in pending.tell(*meanwhile, "time 60000")
    assert list_disk_versions(pending) == [1, 2]
    assert "version 2 is not active" in index_warnings(pending)["dropped-update:node2"]
    assert "maintenance" in describe_pending_offer(pending.world.machines[2].daemon).text
    pending.tell("maintenance probe by=1", "maintenance off by=1")
    assert (list_disk_versions(pending), index_warnings(pending)) == ([2, 2], {})


def test_full_stop_keeps_the_file_of_a_pending_offer(pending):
    assert "SUCCESS" in pending.tell("1 loses service:vip", "stop by=1")
    assert list_disk_versions(pending) == [1, 2]


def test_update_that_overtakes_a_pending_offer_reports_it(pending):
    other = make_service("new", 3)
    assert (
        "this update discards version 2 of node2, which is not active"
        in plan_update(pending, VIP, other).needs
    )
    pending.update(VIP, other)
    assert "version 2 was replaced" in index_warnings(pending)["dropped-update:node2"]
    assert pending.world.machines[2].disk == pending.state.config


def test_offer_that_meets_an_obstacle_while_it_is_staged_is_repeated():
    cluster = UnfencedCluster(VIP, size=3, begin="begin 1 3")
    machine = cluster.world.machines[2]
    machine.disk = cluster.build_config([FENCED_VIP], 2)
    for other in cluster.world.machines.values():
        other.documents[machine.disk] = repr(machine.disk)
    cluster.tell("stage 1 by hand", "boots 2")
    assert "cannot require fencing yet" in cluster.tell("dies 3", "staged 1 ok")
    assert "offers" not in cluster.tell("time 60000")
    assert machine.disk.config_version == 2
    cluster.tell("override 3 by=1", "staged 1 ok")
    assert cluster.state.config.config_version == 2


# Edits during a loss


@pytest.fixture
def degraded():
    """Node 2 is lost, and its waiver has only the address, because a service requires fencing."""
    cluster = UnfencedCluster(VIP, DB)
    cluster.tell("dies 2")
    return cluster


@pytest.mark.parametrize(
    ("service", "line"),
    [
        (
            NEW_VIP,
            "service:vip keeps running unchanged, and cannot restart or fail over: node2 must be fenced",
        ),
        (make_service("renamed", 1), "service:renamed cannot start: node2 must be fenced"),
    ],
)
def test_plan_names_the_wait_for_the_fencing(degraded, service, line):
    assert line in "\n".join(plan_update(degraded, service, DB).needs)


def test_plan_names_no_wait_without_a_new_resource(degraded):
    assert plan_update(degraded, make_service("vip", 1, on=1), DB).needs == ()


@pytest.mark.parametrize("remedy", ["override 2 by=1", "boots 2"])
def test_status_says_that_the_change_is_not_applied(degraded, remedy):
    degraded.update(NEW_VIP, DB)
    assert "its change is not applied" in index_warnings(degraded)["stranded:service:vip"]
    degraded.tell(remedy)
    assert "stranded:service:vip" not in index_warnings(degraded)
    assert degraded.state.service("service:vip").running_definition == 2


def test_undoing_the_change_ends_the_wait(degraded):
    degraded.update(NEW_VIP, DB)
    degraded.update(VIP, DB)
    assert "stranded:service:vip" not in index_warnings(degraded)
    assert "SUCCESS" in degraded.tell("ask -R service:vip by=1")


@pytest.mark.parametrize(
    "cause",
    [
        RESTART,
        DrainRequest(id="r", asked_by=1, nodeid=1, drained=True),
    ],
)
def test_forecast_gives_the_commands_a_reason_to_refuse(degraded, cause):
    assert not any(move.obstacle for move in forecast_moves(degraded.state, cause).moves)
    degraded.update(NEW_VIP, DB)
    (move,) = forecast_moves(degraded.state, cause).moves
    assert (move.source, move.target) == ("node1", None)
    assert "standfast fence confirm node2" in move.obstacle


def test_forecast_of_several_restarts_gives_the_same_reason(degraded):
    degraded.update(NEW_VIP, DB)
    (move,) = plan_operations(degraded.state, [RESTART]).moves
    assert "standfast fence confirm node2" in move.obstacle


def test_address_that_is_taken_from_a_fenced_service_waits_too():
    services = make_service("vip", 1, 2), make_service("db", 3, requires="fencing")
    cluster = UnfencedCluster(*services)
    cluster.update(VIP, make_service("db", 2, 3, requires="fencing"))
    cluster.tell("dies 2")
    assert "cannot restart or fail over: node2 must be fenced" in "".join(
        plan_update(cluster, *services).needs
    )
    cluster.update(*services)
    assert sorted(index_warnings(cluster)) == ["one-disk", "stranded:service:vip"]
    (move,) = forecast_moves(cluster.state, RESTART).moves
    assert (move.target, bool(move.obstacle)) == (None, True)


@pytest.mark.parametrize("is_follower", [False, True])
def test_failback_waits_for_the_fencing(is_follower):
    def list_services(host):
        if is_follower:
            rules = '<colocate service="app"/><after service="app"/>'
            return make_service("app", 9), make_service("vip", host, rules=rules), DB
        return make_service("vip", host), DB

    cluster = FailbackCluster(*list_services(1), size=3, begin="begin 1 2")
    cluster.tell("drain 2 by=1")
    cluster.update(*list_services(5))
    assert "stops service:vip" not in cluster.tell("undrain 2 by=1", "time 60000")
    assert cluster.list_hosts("vip") == [1]
    cluster.tell("override 3 by=1")
    assert cluster.list_hosts("vip") == [2]


# Merges


def test_merge_keeps_each_service_that_has_started_on_one_side_only():
    cluster = UnfencedCluster(make_service("a", 1, on=1), make_service("b", 2, on=2))
    cluster.world.may_overlap = {"service:a", "service:b"}
    cluster.tell("agents by hand", "cut 1 2")
    cluster.world.agents.by_hand = False  # each node's takeover still waits for its address
    events = cluster.tell("heal")
    assert (cluster.list_hosts("a"), cluster.list_hosts("b")) == ([1], [2])
    assert "node 1 stops service:a" not in events


def test_node_in_maintenance_wins_a_merge():
    cluster = UnfencedCluster(VIP)
    cluster.tell("dies 2", "maintenance on by=1", "cut 1 2", "boots 2")
    cluster.update(VIP, make_service("new", 3), by=2)
    assert cluster.list_hosts("vip") == [1, 2]
    assert "node 1 stops" not in cluster.tell("heal", "maintenance probe by=1", "maintenance off by=1")
    assert (cluster.list_hosts("vip"), list_disk_versions(cluster)) == ([1], [2, 2])


def test_node_in_maintenance_leaves_its_peer_what_it_has_not_taken_over():
    cluster = UnfencedCluster(VIP)
    cluster.tell("maintenance on by=1", "cut 1 2", "maintenance probe by=2", "maintenance off by=2")
    assert "stops service:vip" not in cluster.tell("heal")
    assert cluster.list_hosts("vip") == [2]


def test_status_names_both_nodes_if_both_were_in_maintenance():
    cluster = UnfencedCluster(VIP)
    cluster.tell("cut 1 2", "maintenance on by=1", "maintenance on by=2", "heal")
    assert "node1 and node2" in index_warnings(cluster)["second-instance:service:vip"]


@pytest.mark.parametrize("restart", [("daemon 1 dies", "daemon 1 starts"), ("dies 1", "boots 1")])
def test_restart_during_maintenance_is_no_second_instance(restart):
    cluster = UnfencedCluster(VIP)
    cluster.tell("maintenance on by=1", *restart)
    assert index_warnings(cluster) == {}
