"""After a planned demotion, only a copy that has just passed its replication check is promoted."""

import pytest

from standfast.cluster.participant_events import AttributeSubmitted, CheckFailed
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_daemon_restarts import Cluster
from standfast.cluster.tests.test_planned_switchover import build_status, report, start_cluster, write_clone
from standfast.wire.accepted_loss import ACCEPTANCE_S_MAX, build_acceptance

CAUSES = {
    "standby": lambda cluster: cluster.tell("drain 2 by=1"),
    "shutdown": lambda cluster: cluster.tell("leave 2"),
    "disable": lambda cluster: cluster.tell("ask -d copy:db@node2 by=1"),
    "ban": lambda cluster: cluster.write(2, "#ban:primary:db", "0"),
    "score": lambda cluster: cluster.write(2, "master-db", "-1"),
}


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
