"""A planned demotion needs a copy that has just passed its replication check, and a failover one that is not stale."""

import pytest

from standfast.cluster.participant_events import AttributeSubmitted, CheckFailed, EndpointsChecked
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_daemon_restarts import Cluster
from standfast.cluster.tests.test_planned_switchover import build_status, report, start_cluster, write_clone
from standfast.wire.accepted_loss import ACCEPTANCE_S_MAX, build_acceptance
from standfast.wire.endpoints import EndpointResults

CAUSES = {
    "standby": lambda cluster: cluster.tell("drain 2 by=1"),
    "shutdown": lambda cluster: cluster.tell("leave 2"),
    "disable": lambda cluster: cluster.tell("ask -d copy:db@node2 by=1"),
    "ban": lambda cluster: cluster.write(2, "#ban:primary:db", "0"),
    "score": lambda cluster: cluster.write(2, "master-db", "-1"),
}


def fail_primary(cluster):
    cluster.tell("start_fails copy:db@node2 2")
    cluster.world.feed(cluster.world.machines[2], CheckFailed("copy:db@node2", "it has exited"))
    cluster.tell("settle")


FAILURES = {
    "lost node": lambda cluster: cluster.tell("dies 2", "time 60000"),
    "lost during a demotion": lambda cluster: cluster.tell("drain 2 by=1", "dies 2", "time 60000"),
    "failed server": fail_primary,
}


def confirm_stale(cluster, *nodes, primary=2):
    """Fail the checks of these nodes, and let the primary pass a monitor afterwards."""
    for node in nodes:
        report(cluster, node, passes=False)
    copy = cluster.state.service(f"copy:db@node{primary}")
    results = EndpointResults(copy.generation, copy.running_definition, {}, stale_copies=nodes)
    cluster.world.feed(cluster.world.machines[primary], EndpointsChecked(results={copy.name: results}))
    cluster.tell("settle")


def start_replicating(scored=(2, 1, 3), **settings):
    """Return a cluster with the primary on node2, whose periodic checks have passed."""
    cluster = start_cluster(scored, **settings)
    report_checks(cluster, passing={1, 3})
    return cluster


def report_checks(cluster, passing=()):
    for node in (1, 3):
        report(cluster, node, passes=node in passing)


def accept_loss(cluster, node, age_s=0):
    write = build_acceptance("service:db", f"node{node}", cluster.state.wall_s - age_s)
    cluster.world.feed(cluster.world.machines[1], AttributeSubmitted(write))
    cluster.tell("settle")


@pytest.mark.parametrize("cause", CAUSES)
@pytest.mark.parametrize("good", [3, None])
def test_demotion_awaits_new_checks_and_no_stale_copy_follows(cause, good):
    cluster = start_replicating()
    cluster.write(1, "master-db", "50")
    CAUSES[cause](cluster)
    assert cluster.placed == {"primary:db": 2}
    report_checks(cluster, passing={good})
    assert cluster.placed.get("primary:db") == good


def test_former_primary_takes_the_role_again():
    cluster = start_replicating()
    cluster.tell("drain 2 by=1")
    report_checks(cluster)
    assert "service move db NODE --force" in cluster.explain("primary:db")
    cluster.tell("undrain 2 by=1")
    assert cluster.placed == {"primary:db": 2}


def test_move_to_a_copy_that_has_just_broken_returns_to_the_former_primary():
    cluster = start_replicating()
    cluster.tell("ask -r service:db by=1")
    report_checks(cluster)
    assert cluster.placed == {"primary:db": 2}


@pytest.mark.parametrize(("age_s", "primary"), [(0, 3), (ACCEPTANCE_S_MAX + 1, None)])
def test_accepted_loss_counts_once_and_expires(age_s, primary):
    cluster = start_replicating()
    accept_loss(cluster, 3, age_s)
    cluster.tell("drain 2 by=1")
    report_checks(cluster)
    assert cluster.placed.get("primary:db") == primary
    assert {one.name for one in cluster.state.attributes} == {"master-db"}


@pytest.mark.parametrize(
    "release",
    [lambda cluster: accept_loss(cluster, 1), lambda cluster: cluster.update(write_clone(check=""))],
)
def test_vacant_role_is_filled_by_force_or_without_the_check(release):
    cluster = start_replicating()
    cluster.tell("drain 2 by=1")
    report_checks(cluster)
    release(cluster)
    assert cluster.placed == {"primary:db": 1}


@pytest.mark.parametrize("before", ["settle", "drain 2 by=1"])
def test_failover_from_a_lost_node_needs_no_check(before):
    cluster = start_replicating()
    cluster.tell(before, "dies 2", "time 60000")
    assert cluster.placed == {"primary:db": 1}


def test_failover_from_a_failed_server_needs_no_check():
    cluster = start_replicating()
    cluster.write(1, "master-db", "50")
    cluster.world.feed(cluster.world.machines[2], CheckFailed("copy:db@node2", "it has exited"))
    cluster.tell("settle")
    assert cluster.placed == {"primary:db": 1}


@pytest.mark.parametrize("failure", FAILURES)
def test_failover_passes_over_a_stale_copy(failure):
    cluster = start_replicating()
    cluster.write(1, "master-db", "50")
    confirm_stale(cluster, 1)
    FAILURES[failure](cluster)
    assert cluster.placed == {"primary:db": 3}


@pytest.mark.parametrize("failure", FAILURES)
def test_failover_to_stale_copies_waits_for_force(failure):
    cluster = start_replicating()
    confirm_stale(cluster, 1, 3)
    FAILURES[failure](cluster)
    assert cluster.placed == {}
    assert "failed their replication check while the primary on node2 worked" in cluster.explain("primary:db")
    assert "service move db NODE --force" in cluster.explain("primary:db")
    accept_loss(cluster, 3)
    assert cluster.placed == {"primary:db": 3}


@pytest.mark.parametrize("failure", FAILURES)
def test_checks_that_fail_with_the_primary_do_not_block_the_failover(failure):
    cluster = start_replicating()
    report_checks(cluster)
    FAILURES[failure](cluster)
    assert cluster.placed == {"primary:db": 1}


@pytest.mark.parametrize("recovery", ["restart", "relocate"])
def test_failed_primary_is_promoted_again_instead_of_a_stale_copy(recovery):
    cluster = ConstrainedCluster(write_clone().replace("<service ", f'<service recovery="{recovery}" '))
    for node in (2, 1, 3):
        cluster.write(node, "master-db", "1")
    confirm_stale(cluster, 1, 3)
    cluster.world.feed(cluster.world.machines[2], CheckFailed("copy:db@node2", "it has exited"))
    cluster.tell("settle", "time 60000")
    assert cluster.placed == {"primary:db": 2}


@pytest.mark.parametrize(("passes", "primary"), [(False, None), (True, 3)])
def test_copy_is_stale_until_it_passes_again_even_if_it_restarts(passes, primary):
    cluster = start_replicating()
    confirm_stale(cluster, 1, 3)
    confirm_stale(cluster)
    cluster.tell("ask -R copy:db@node3 by=1")
    report(cluster, 3, passes=passes)
    cluster.tell("dies 2", "time 60000")
    assert cluster.placed.get("primary:db") == primary


def test_stale_winner_of_an_election_is_not_promoted_in_a_failover():
    cluster = start_replicating((2,), agent="mariadb")
    confirm_stale(cluster, 1)
    cluster.tell("dies 2", "time 60000")
    cluster.write(1, "master-db", "100")
    assert cluster.placed == {"primary:db": 3}


def test_copies_stay_stale_through_a_restart_of_all_daemons():
    cluster = Cluster(write_clone())
    confirm_stale(cluster, 2, 3, primary=1)
    cluster.restart()
    assert cluster.placed == {"primary:db": 1}
    cluster.tell("dies 1", "time 60000")
    assert cluster.placed == {}


def test_lost_secondary_is_not_awaited():
    cluster = start_replicating()
    cluster.tell("drain 2 by=1", "dies 3", "time 60000")
    report(cluster, 1, passes=True)
    assert cluster.placed == {"primary:db": 1}


@pytest.mark.parametrize("winner", [1, 2], ids=["stale", "banned"])
def test_unusable_winner_of_an_election_passes_its_score_on(winner):
    cluster = start_replicating((2,), agent="mariadb")
    cluster.write(2, "master-db", None)
    CAUSES["ban"](cluster)
    report_checks(cluster, passing={3})
    assert cluster.placed == {}
    cluster.write(winner, "master-db", "100")
    assert cluster.placed == {"primary:db": 3}
    assert [one.node for one in cluster.state.attributes if one.name == "master-db"] == ["node3"]


def test_primary_moves_for_a_follower_only_to_a_good_copy():
    follower = '<service name="vip"><colocate service="db" role="primary"/></service>'
    cluster = ConstrainedCluster(write_clone(), follower)
    for node in (2, 1, 3):
        cluster.write(node, "master-db", "1")
    report_checks(cluster)
    cluster.write(2, "#ban:service:vip", "0")
    assert cluster.state.service("primary:db").state == "started"
    report_checks(cluster, passing={3})
    report_checks(cluster, passing={3})
    assert cluster.placed == {"primary:db": 3, "vip": 3}


@pytest.mark.parametrize("is_checked", [False, True])
def test_restart_of_all_daemons_promotes_no_stale_copy(is_checked):
    cluster = Cluster(write_clone())
    cluster.tell("drain 1 by=1")
    for node in (2, 3) if is_checked else ():
        report(cluster, node, passes=False)
    cluster.restart()
    for node in (2, 3):
        report(cluster, node, passes=False)
    assert cluster.placed == {}
    cluster.tell("undrain 1 by=1")
    assert cluster.placed == {"primary:db": 1}


def test_slow_demotion_does_not_shorten_the_time_for_the_election():
    cluster = start_replicating((2,), agent="mariadb")
    cluster.write(2, "master-db", None)
    cluster.tell("drain 2 by=1", "time 100000")
    report_checks(cluster, passing={1, 3})
    assert [build_status(cluster, after_s).clones[0].under_way for after_s in (30, 100)] == [True, False]
