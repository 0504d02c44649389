"""A rollback restores the state before the change, and touches only what had changed."""

import pytest
from tests.features.test_problems import get_status

from standfast.cli.services.wait import SettleTracker, assess_progress
from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.participant_events import RequestSubmitted
from standfast.cluster.state import ConfigRequest
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster, load_config
from standfast.cluster.tests.test_bans import change_ban
from standfast.cluster.tests.test_daemon_restarts import NODES, Cluster, make_service
from standfast.cluster.tests.test_endpoints import write_service
from standfast.cluster.tests.test_impairment import warn
from standfast.cluster.tests.test_renamed_services import cold_start, list_running
from standfast.services.work.tasks import StartService
from standfast.wire.health import Check

DISABLES = 'recovery="disable"'
VIP = make_service("vip", rules='<colocate service="db" role="primary"/><after service="db" role="primary"/>')


def make_clone(script="a", notify=1):
    return f'<clone primaries="1" notify="{notify}">{make_service("db", script=script)}</clone>'


def roll_back(cluster, *services):
    version = cluster.state.config.config_version
    config = load_config("".join(services), NODES, version + 1).cluster
    request = ConfigRequest(id="back", asked_by=1, document="restored", cluster=config, restores=version - 1)
    cluster.world.open_requests[request.id] = 1
    cluster.world.feed(cluster.world.machines[1], RequestSubmitted(request))
    cluster.tell("settle", "time 1000")


def pause_change(notify):
    cluster = Cluster(make_clone(notify=notify), VIP)
    cluster.tell("start_fails copy:db@node2 2", "start_fails copy:db@node3 3")
    cluster.update(make_clone("bad", notify), VIP)
    return cluster


def list_generations(cluster):
    return {r.name: r.generation for r in cluster.state.services if r.owner}


@pytest.mark.parametrize("notify", [0, 1])
def test_wait_ends_when_a_failed_copy_pauses_the_change(notify):
    outcome = assess_progress(get_status(pause_change(notify)), ["service:db"], needs_all_nodes=False)
    assert (outcome.pending, "failed with the new definition" in outcome.problems[-1]) == ((), True)


@pytest.mark.parametrize("restarts_daemons", [False, True])
@pytest.mark.parametrize("notify", [0, 1])
@pytest.mark.parametrize(("script", "is_spared"), [("a", True), ("other", False)])
def test_only_the_restored_definition_spares_the_copies(script, is_spared, notify, restarts_daemons):
    cluster = pause_change(notify)
    if restarts_daemons:
        cluster.restart()
    before = list_generations(cluster)
    cluster.world.agents.start_fails.clear()
    cluster.update(make_clone(script, notify), VIP)
    cluster.tell("time 1000")
    after = list_generations(cluster)
    assert (len(before), len(after), before.items() <= after.items()) == (4, 5, is_spared)


def test_rollback_of_an_applied_change_restarts_the_copies():
    cluster = Cluster(make_clone(), VIP)
    cluster.update(make_clone("other"), VIP)
    before = list_generations(cluster)
    roll_back(cluster, make_clone(), VIP)
    assert before.items().isdisjoint(list_generations(cluster).items())


def test_change_that_is_undone_during_a_freeze_spares_the_dependents():
    app = make_service("app", 'depend="service:web"')
    cluster = Cluster(make_service(), app)
    before = cluster.record("service:app").generation
    cluster.tell("ask -Z service:web by=1")
    cluster.update(make_service(script="bad"), app)
    roll_back(cluster, make_service(), app)
    cluster.tell("ask -U service:web by=1", "time 1000")
    assert (cluster.record().frozen, cluster.record("service:app").generation) == (False, before)


@pytest.mark.parametrize(
    ("before", "after", "state"),
    [
        ([], ["check service:web failed"], "started"),
        (["check service:web failed"], [], "disabled"),
        ([], ["ask -d service:web by=1"], "disabled"),
        ([], ["check service:web failed", "ask -d service:web by=1 how=permanent"], "disabled"),
    ],
)
def test_rollback_enables_only_what_the_change_has_disabled(before, after, state):
    cluster = Cluster(make_service(policy=DISABLES))
    cluster.tell(*before)
    cluster.update(make_service(policy=DISABLES, script="bad"))
    cluster.tell(*after)
    roll_back(cluster, make_service(policy=DISABLES))
    assert cluster.record().state == state


def test_rollback_enables_a_service_that_failed_under_a_new_name():
    cluster = Cluster(web := make_service(policy=DISABLES))
    cluster.update(web.replace('service name="web"', 'service name="shop"'))
    cluster.tell("check service:shop failed")
    roll_back(cluster, web)
    assert list_running(cluster) == ["service:web"]


@pytest.mark.parametrize("removed", [make_service("db"), make_clone()], ids=["service", "clone"])
@pytest.mark.parametrize("how", ["permanent", "temporary"])
def test_removed_service_is_disabled_again_for_as_long_as_before(removed, how):
    cluster = Cluster(make_service(), removed)
    cluster.tell(f"ask -d service:db by=1 how={how}")
    cluster.update(make_service())
    cluster.world.agents.tasks = []
    roll_back(cluster, make_service(), removed)
    assert not any(isinstance(task, StartService) for _, task in cluster.world.agents.tasks)
    cold_start(cluster)
    assert (list_running(cluster) == ["service:web"]) == (how == "permanent")


def test_service_that_is_created_again_inherits_no_decision():
    cluster = Cluster(make_service())
    cluster.tell("ask -d service:web by=1 how=permanent")
    cluster.update()
    cluster.update(make_service())
    assert list_running(cluster) == ["service:web"]


def test_wait_ends_when_an_impaired_node_pauses_the_change():
    app = make_service("app", rules='<after service="db" role="primary"/>')
    cluster = Cluster(make_clone(), app)
    cluster.tell("ask -d copy:db@node3 by=1", "ask -r service:app by=1 on=3")
    warn(cluster, 3, Check.AGENTS)
    cluster.update(make_clone("other"), app)
    outcome = assess_progress(get_status(cluster), ["service:db"], needs_all_nodes=False)
    assert outcome.pending == ()
    assert "paused, because service:app must stop first" in outcome.problems[-1]


def test_wait_ends_for_all_copies_when_the_next_one_cannot_restart():
    cluster = Cluster(make_clone())
    warn(cluster, 3, Check.AGENTS)
    cluster.update(make_clone("other"))
    outcome = assess_progress(get_status(cluster), ["service:db"], needs_all_nodes=False)
    assert outcome.pending == ()
    assert "paused, because node3 cannot run agents" in outcome.problems[-1]


def test_removed_service_is_banned_again():
    cluster = Cluster(make_service())
    change_ban(cluster.world, "service:web", "node1")
    cluster.update()
    roll_back(cluster, make_service())
    assert cluster.placed == {"web": 2}
    assert cluster.explain_nodes("service:web")[0] == "service:web is banned from the node"


@pytest.mark.parametrize("removed", [make_service("db"), make_clone()], ids=["service", "clone"])
@pytest.mark.parametrize("commands", [[], ["ask -U service:db by=1"]])
def test_removed_service_is_frozen_again_unless_it_was_unfrozen(removed, commands):
    cluster = Cluster(removed)
    cluster.tell("ask -Z service:db by=1 how=permanent")
    cluster.update()
    cluster.tell(*commands)
    roll_back(cluster, removed)
    assert cluster.placed
    cold_start(cluster)
    assert {record.frozen for record in cluster.state.services} == {not commands}


@pytest.mark.parametrize(
    ("setting", "waited_s", "expected"),
    [("", 30, (1, True)), ("", 5, (3, False)), ('startup_wait="60"', 30, (3, False))],
)
def test_late_first_answer_is_a_failure_once_the_wait_times_out(setting, waited_s, expected):
    cluster = ConstrainedCluster(write_service(endpoint=f'tcp="a:80" {setting}'))
    daemon, tracker = cluster.world.machines[1].daemon, SettleTracker(None)
    tracker.note_status(
        build_cluster_status(daemon, cluster.state.wall_s + waited_s, addresses={}, clients=0)
    )
    assert (tracker.is_final, tracker.has_failure(["service:web"])) == (False, False)
    tracker.note_timeout()
    assert (tracker.outcome.exit_status, tracker.has_failure(["service:web"])) == expected
