"""A node that could serve nothing does not fence a node that may be serving."""

import pytest
from msgspec.structs import replace

from standfast.alerting.tests.assessment import assess_status
from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.fencing.fence_deferral import find_fence_deferral, would_defer_fencing
from standfast.cluster.fencing.fence_race_history import (
    FenceRaceHistories,
    record_clean_shutdown,
    update_fence_race_history,
)
from standfast.cluster.participant_events import FenceAttemptEnded, ManagerSwitched, RequestSubmitted
from standfast.cluster.state import NodeMaintenanceRequest
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_constraints import define
from standfast.cluster.tests.test_failure_forecast import of_kind
from standfast.fencing.two_node_race import RaceHistory
from standfast.wire.bans import make_ban_name
from standfast.wire.control.forecast import FailureKind

EMPTY = FenceRaceHistories()
UNSTANDBY = "standfast node unstandby node1"
CLONE = f'<clone copies="all">{define("a")}</clone>'
DOMAIN = """<failoverdomains><failoverdomain name="second" restricted="1">
<failoverdomainnode name="node2"/></failoverdomain></failoverdomains>"""
FENCE = "standfast fence node node2"
SPLIT = ("cut 1 2",)
REBOOT_ALONE = ("leave 1", "dies 1", "cut 1 2", "boots 1")


def start_pair(*commands, services=()):
    """Return two nodes that ran a on node 1 and b on node 2 before the commands, or else `services`."""
    cluster = ConstrainedCluster(*(services or map(define, "ab")), nodes=("", ""), setup=("two_node",))
    cluster.tell("fencing by hand", *commands)
    return cluster


def find_remedy(state, memory=EMPTY, *, is_off=False):
    """Return the command that node 1 waits for, or None if it may fence node 2."""
    assert state.fence.victim(2)
    deferral = find_fence_deferral(state, 1, 2, memory.now, is_off=is_off)
    return deferral and deferral.command


def switch_maintenance(cluster, *, is_on):
    request = NodeMaintenanceRequest(id=f"maintenance {is_on}", asked_by=1, nodeid=1, is_on=is_on)
    cluster.world.open_requests[request.id] = 1
    cluster.world.feed(cluster.world.machines[1], RequestSubmitted(request))
    cluster.tell("settle")


@pytest.mark.parametrize("loss", [SPLIT, REBOOT_ALONE])
@pytest.mark.parametrize("peer", ["undrain 2 by=1", "drain 2 by=1"])
def test_node_in_standby_defers_until_its_standby_ends(loss, peer):
    cluster = start_pair("drain 1 by=1", peer, *loss)
    assert find_remedy(cluster.state) == UNSTANDBY
    cluster.tell("undrain 1 by=1")
    assert find_remedy(cluster.state) is None


def test_node_in_standby_fences_a_peer_that_is_off():
    assert find_remedy(start_pair("drain 1 by=1", "dies 2").state, is_off=True) is None


def test_node_in_standby_defers_outside_two_node_mode():
    state = start_pair("drain 1 by=1", *SPLIT).state
    assert find_remedy(replace(state, config=replace(state.config, two_node=False))) == UNSTANDBY


def test_node_in_maintenance_defers_until_its_maintenance_ends():
    cluster = start_pair()
    switch_maintenance(cluster, is_on=True)
    cluster.tell(*SPLIT)
    assert find_remedy(cluster.state) == "standfast node maintenance off node1"
    switch_maintenance(cluster, is_on=False)
    assert find_remedy(cluster.state) is None


def test_idle_node_defers_until_services_are_unlocked():
    cluster = start_pair("ask -d service:a by=1", "lock by=1", *SPLIT)
    assert find_remedy(cluster.state) == "standfast service unlock"
    cluster.tell("unlock by=1")
    assert find_remedy(cluster.state) is None


@pytest.mark.parametrize(
    "commands",
    [
        ("lock by=1", *SPLIT),
        ("drain 1 by=1", "kill 2 by=1"),
        ("drain 1 by=1", "agents by hand", "stop by=1", *SPLIT),
    ],
)
def test_node_fences_if_it_serves_or_carries_out_an_agreed_decision(commands):
    assert find_remedy(start_pair(*commands).state) is None


@pytest.mark.parametrize(("operation", "remedy"), [("-d", None), ("-e", UNSTANDBY)])
def test_locks_are_recovered_only_from_a_peer_without_services(operation, remedy):
    state = start_pair(
        "ask -d service:a by=1", f"ask {operation} service:b by=1", "drain 1 by=1", *SPLIT
    ).state
    assert find_remedy(replace(state, members=(replace(state.member(1), uses_dlm=True),))) == remedy


def interrupt_full_stop():
    """Return a cluster whose full stop has failed, and the history that node 1 stores if its daemon exits now."""
    cluster = start_pair("stop_fails service:a 1", "stop by=1")
    return cluster, record_clean_shutdown(update_fence_race_history(EMPTY, cluster.state, 1), cluster.state)


@pytest.mark.parametrize("is_off", [False, True])
def test_node_that_went_down_during_a_full_stop_does_not_restart_the_cluster(is_off):
    cluster, memory = interrupt_full_stop()
    cluster.tell("dies 1", "dies 2", "boots 1")
    memory = update_fence_race_history(memory, cluster.state, 1)
    assert find_remedy(cluster.state, memory, is_off=is_off) == "standfast cluster start"


@pytest.mark.parametrize(
    "commands",
    [
        ("cancel by=1",),
        ("dies 1", "dies 2", "boots 1", "boots 2"),
        ("dies 1", "dies 2", "boots 1", "override 2 by=1"),
    ],
)
def test_full_stop_is_forgotten_when_the_cluster_runs_again(commands):
    cluster, memory = interrupt_full_stop()
    cluster.tell(*commands)
    assert not update_fence_race_history(memory, cluster.state, 1).now.is_stopping


@pytest.mark.parametrize(("is_stopping", "command"), [(False, UNSTANDBY), (True, "standfast cluster start")])
def test_status_gives_the_cause_and_the_remedy_of_a_deferral(is_stopping, command):
    cluster = start_pair("drain 1 by=1", *SPLIT)
    machine, victim = cluster.world.machines[1], cluster.state.fence.victim(2)
    deferral = find_fence_deferral(cluster.state, 1, 2, RaceHistory(is_stopping=is_stopping), is_off=False)
    cause = deferral.describe_deferral("node1", "node2")
    cluster.world.feed(
        machine, FenceAttemptEnded((2, victim.generation, 1), False, "reworded", deferral=deferral.deferral)
    )
    cluster.tell("settle")
    status = build_cluster_status(machine.daemon, cluster.state.wall_s, addresses={}, clients=0)
    problem = assess_status(status).problems[0]
    assert (problem.cause, " ".join(problem.remedy.command)) == (cause, command)
    assert command in status.fencing[0]


def test_forecast_says_that_the_node_in_maintenance_loses_a_split():
    cluster = start_pair()
    switch_maintenance(cluster, is_on=True)
    assert "node1 loses" in of_kind(cluster.state, FailureKind.LINK)[0].text


def test_forecast_says_that_two_nodes_in_standby_do_not_fence():
    state = start_pair("drain 1 by=1", "drain 2 by=1").state
    assert "neither would fence" in of_kind(state, FailureKind.LINK)[0].text


def use_dlm(state):
    return replace(state, members=(replace(state.member(1), uses_dlm=True),))


def test_locked_node_recovers_the_locks_that_its_copies_may_need():
    state = start_pair("lock by=1", *SPLIT, services=[CLONE]).state
    assert (find_remedy(state), find_remedy(use_dlm(state))) == ("standfast service unlock", None)


@pytest.mark.parametrize("loss", [SPLIT, REBOOT_ALONE])
@pytest.mark.parametrize(("other", "remedy"), [("", FENCE), (define("a"), None), (CLONE, None)])
def test_node_outside_all_restricted_domains_defers(loss, other, remedy):
    state = start_pair(*loss, services=[DOMAIN, define("b", options='domain="second"'), other]).state
    assert find_remedy(state) == remedy
    assert (find_remedy(state, is_off=True), find_remedy(use_dlm(state))) == (None, None)


def test_node_defers_once_all_services_are_banned_from_it():
    cluster = start_pair("ask -d service:a by=1", *SPLIT)
    assert find_remedy(cluster.state) is None
    cluster.write(1, make_ban_name("service:b"), "0")
    assert find_remedy(cluster.state) == FENCE


@pytest.mark.parametrize(("operation", "remedy"), [("-d", FENCE), ("-Z", None)])
def test_idle_node_spares_a_peer_whose_services_are_frozen(operation, remedy):
    cluster = start_pair(f"ask {operation} service:a by=1", "ask -Z service:b by=1", *SPLIT)
    assert find_remedy(cluster.state) == remedy


@pytest.mark.parametrize(("loss", "remedy"), [(SPLIT, "standfast node start node1"), (REBOOT_ALONE, None)])
def test_node_without_rgmanager_defers_except_at_startup(loss, remedy):
    cluster = start_pair("ask -d service:a by=1", *loss)
    cluster.world.feed(cluster.world.machines[1], ManagerSwitched(stopped=True))
    cluster.tell("settle")
    assert find_remedy(cluster.state) == remedy


def test_status_follows_the_remedies_before_the_next_attempt():
    cluster = start_pair("drain 1 by=1", "lock by=1", *SPLIT)
    machine, cause = cluster.world.machines[1], "node1 is in standby, and does not fence node2"
    cluster.world.feed(machine, FenceAttemptEnded(machine.attempts[0], False, cause, deferral="STANDBY"))
    for command, text in (("undrain 1 by=1", "standfast service unlock"), ("unlock by=1", "will be fenced")):
        cluster.tell("settle", command)
        (line,) = build_cluster_status(machine.daemon, cluster.state.wall_s, addresses={}, clients=0).fencing
        assert (text in line, "standby" in line) == (True, False), line


@pytest.mark.parametrize("end", [("boots 2",), ("override 2 by=1",), ("fenced 2 ok by=1",)])
def test_lone_node_starts_no_copy_after_an_interrupted_full_stop(end):
    cluster = start_pair("stop_fails copy:a@node1 1", "stop by=2", services=[CLONE])
    cluster.tell("dies 1", "dies 2", "works copy:a@node1")
    machine = cluster.world.machines[1]
    machine.was_stopping = True
    cluster.tell("boots 1", "time 50000")
    assert not machine.truth
    assert "standfast cluster start" in cluster.explain("copy:a@node1")
    cluster.tell(*end)
    assert list(machine.truth) == ["copy:a@node1"]


def test_node_with_only_a_frozen_secondary_spares_the_primary():
    db = define("db", '<ocf.test.server name="pg"/>')
    cluster = start_pair(services=[f'<clone primaries="1">{db}</clone>'])
    cluster.write(2, "master-pg", "5")
    cluster.tell("ask -Z service:db by=1", *SPLIT)
    assert find_remedy(cluster.state) == FENCE
    assert not would_defer_fencing(cluster.world.machines[2].daemon.session.state, 2)


@pytest.mark.parametrize("primary", [1, 2])
def test_node_of_a_frozen_primary_wins_the_merge(primary):
    db = define("db", '<ocf.test.server name="pg"/>')
    cluster = start_pair(services=[f'<clone primaries="1">{db}</clone>'])
    cluster.write(primary, "master-pg", "5")
    cluster.tell("ask -Z service:db by=1", *SPLIT, "heal")
    assert "primary:db" in cluster.world.machines[primary].truth
