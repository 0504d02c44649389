"""After a restart of all daemons, the cluster does what it would have done without it."""

import re

import pytest
from msgspec.structs import replace

from standfast.cluster.entry import Inventory
from standfast.cluster.maintenance.requests import build_maintenance_record
from standfast.cluster.membership import merge_inventory
from standfast.cluster.replication.initial_state import create_initial_state
from standfast.cluster.store.durable_store import FIELDS, StoredRecord, select_kind
from standfast.cluster.store.field_lifetimes import LIFETIMES, Stored
from standfast.cluster.store.store_replication import write_record
from standfast.cluster.store.store_writing import COLLECT_MS, LARGE_STORE_RECORDS
from standfast.cluster.store.stored_decisions import (
    record_changes,
    restore_at_cluster_formation,
    restore_decisions,
)
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.conf.model import FenceDaemon
from standfast.conf.resource_identity import identify_resource
from standfast.services.scheduler.targets import is_stuck
from standfast.services.state.handover import Handovers
from standfast.wire.control.maintenance import Maintenance
from standfast.wire.control.rollout import Rollout, RolloutOrder

NODES = tuple(
    f'<attribute name="id" value="{n}"/><attribute name="master-db" value="{9 - n}"/>' for n in (1, 2, 3)
)
ORDERED = (
    '<failoverdomains><failoverdomain name="d" ordered="1">'
    + "".join(f'<failoverdomainnode name="node{n}" priority="{4 - n}"/>' for n in (1, 2, 3))
    + "</failoverdomain></failoverdomains>"
)
ORDERS = pytest.mark.parametrize("order", ["123", "321"])


def make_service(name="web", policy="", rules="", script="a"):
    return f'<service name="{name}" {policy}>{rules}<script name="{name}" file="/{name}/{script}"/></service>'


class Cluster(ConstrainedCluster):
    def __init__(self, *services):
        super().__init__(*services, nodes=NODES)

    def update(self, *services):
        super().update(*services, nodes=NODES)

    def kill_all(self, verb="daemon {} dies"):
        self.tell("slowly", *(verb.format(n) for n, machine in self.world.machines.items() if machine.daemon))
        self.world.slowly = False

    def restart(self, order="123"):
        """Restart all daemons, and return the starts and stops that follow."""
        self.kill_all()
        return list_actions(self.tell(*(f"daemon {n} starts" for n in order), "time 1000"))

    def record(self, name="service:web"):
        return self.state.service(name)


def list_actions(told):
    return re.findall(r"^node (\d (?:starts|stops) [^\s,]+)", told, re.MULTILINE)


def test_healthy_services_cost_no_records():
    cluster = Cluster(make_service(), f"<clone>{make_service('db')}</clone>")
    cluster.tell("dies 3", "boots 3", "ask -r service:web by=1 on=3", "dies 3")
    assert cluster.restart("12") == []
    assert [record.name for record in select_kind(cluster.state.store, FIELDS)] == ["copy:db@node3"]


@ORDERS
@pytest.mark.parametrize(
    ("policy", "rules"), [('domain="d"', ""), ("", '<prefer attribute="id" equals="3"/>')]
)
def test_moved_service_stays(policy, rules, order):
    cluster = Cluster(ORDERED, make_service(policy=policy, rules=rules))
    cluster.tell("ask -r service:web by=1 on=2")
    assert (cluster.restart(order), cluster.restart(order), cluster.placed) == ([], [], {"web": 2})


def test_node_that_rebooted_meanwhile_still_causes_failback():
    cluster = Cluster(ORDERED, make_service(policy='domain="d"'))
    cluster.tell("ask -r service:web by=1 on=2")
    cluster.kill_all()
    cluster.tell("dies 3", "boots 3", "daemon 1 starts", "daemon 2 starts")
    assert cluster.placed == {"web": 3}


def test_postponed_failback_and_return_from_a_drain_take_place():
    cluster = Cluster(ORDERED, make_service(policy='domain="d"'), make_service("db"))
    home = cluster.placed["db"]
    cluster.tell("dies 3", f"drain {home} by=1", "ask -Z service:web by=1", "ask -Z service:db by=1")
    cluster.tell("boots 3", f"undrain {home} by=1")
    assert cluster.restart() == []
    cluster.tell("ask -U service:web by=1", "ask -U service:db by=1")
    assert cluster.placed == {"web": 3, "db": home}


@ORDERS
def test_stopped_service_waits_for_a_real_membership_change(order):
    cluster = Cluster(make_service())
    cluster.tell("ask -s service:web by=1")
    assert cluster.restart(order) == []
    assert list_actions(cluster.tell("dies 3")) == ["1 starts service:web"]


@ORDERS
@pytest.mark.parametrize("meanwhile", [(), ("dies 3", "boots 3"), ("dies 3", "boots 3", "leave 3")])
def test_block_lasts_until_it_is_cleared(meanwhile, order):
    cluster = Cluster(ORDERED, make_service(policy='domain="d" on_fail="block"'))
    cluster.tell("check service:web failed", *meanwhile)
    before = cluster.record()
    assert cluster.restart(order) == []
    assert (cluster.record().state, cluster.record().because) == ("failed", before.because)
    cluster.tell("ask -d service:web by=1", "ask -e service:web by=1")
    assert (cluster.restart(order), cluster.record().state) == ([], "started")


def test_block_ends_at_a_cold_start():
    cluster = Cluster(make_service(policy='on_fail="block"'))
    cluster.tell("check service:web failed")
    cluster.kill_all("dies {}")
    cluster.tell("begin")
    assert cluster.record().state == "started"


def test_block_from_before_an_upgrade_is_stored():
    cluster = Cluster(make_service(policy='on_fail="block"'))
    cluster.tell("leave 3", "daemon 3 starts speaks=1-3", "check service:web failed", "dies 3", "time 1000")
    assert (cluster.restart("12"), cluster.record().state) == ([], "failed")


def test_blocked_service_does_not_claim_a_node_that_has_rebooted():
    apart = make_service("other", 'domain="d"', '<separate service="web"/>')
    cluster = Cluster(ORDERED, make_service(policy='domain="d" on_fail="block" priority="1"'), apart)
    cluster.tell("check service:web failed", "dies 3", "boots 3")
    assert cluster.placed == {"other": 3}
    cluster.tell("daemon 3 dies")
    assert 3 in cluster.record().may_run_on
    assert not is_stuck(cluster.record())
    assert (list_actions(cluster.tell("daemon 3 starts")), cluster.restart()) == ([], [])


def test_failed_stop_keeps_its_goal():
    cluster = Cluster(ORDERED, make_service(policy='domain="d"'))
    cluster.tell("stop_fails service:web 3", "ask -s service:web by=1")
    before = cluster.record().failed_stop
    assert (cluster.restart(), cluster.record().failed_stop) == ([], before)


@ORDERS
def test_failed_start_is_retried_at_its_time(order):
    cluster = Cluster(make_service())
    cluster.tell(
        "start_fails service:web 1,2,3", "check service:web failed", "works service:web", "time 30000"
    )
    assert (cluster.restart(order), list_actions(cluster.tell("time 28000"))) == ([], [])
    assert len(list_actions(cluster.tell("time 2000"))) == 1


def test_restarts_still_count_towards_the_limit():
    cluster = Cluster(make_service(policy='max_restarts="2" restart_expire_time="600"'))
    cluster.tell("check service:web failed", "check service:web failed")
    assert (cluster.restart(), cluster.record().restarts) == ([], 2)
    cluster.tell("check service:web failed")
    assert cluster.placed == {"web": 2}


@ORDERS
@pytest.mark.parametrize(("policy", "placed"), [("disable", {}), ("relocate", {"web": 2})])
def test_recovery_policy_applies_although_all_daemons_exit_during_the_stop(policy, placed, order):
    cluster = Cluster(ORDERED, make_service(policy=f'domain="d" recovery="{policy}"'))
    cluster.tell("agents by hand", "check service:web failed")
    cluster.world.agents.by_hand = False
    cluster.restart(order)
    assert cluster.placed == placed


@pytest.mark.parametrize(
    "story",
    [
        ("cut 1 2 3", "heal"),
        ("cut 1,2 3", "heal"),
        ("cut 1 2 3", "daemon 3 dies", "daemon 3 starts", "heal"),
        ("cut 1 2 3", *(f"daemon {n} {verb}" for verb in ("dies", "starts") for n in "123"), "heal"),
    ],
    ids=["no side has quorum", "its node is evicted", "its daemon restarts", "all daemons restart"],
)
@pytest.mark.parametrize(("has_failed", "state"), [(True, "disabled"), (False, "started")])
def test_failure_without_quorum_disables_the_service(story, has_failed, state):
    cluster = Cluster(ORDERED, make_service(policy='domain="d" recovery="disable"'))
    cluster.tell("fencing by hand", "slowly", story[0], *["check service:web failed"] * has_failed)
    cluster.world.slowly = False
    cluster.tell("settle")
    assert cluster.placed == {}
    cluster.tell(*story[1:], "time 1000")
    assert cluster.record().state == state


def test_failures_in_a_large_store_are_written_together():
    cluster = Cluster(make_service(), make_service("db"))
    cluster.kill_all()
    for machine in cluster.world.machines.values():
        machine.disk_store += tuple(StoredRecord("unknown", f"{n:03}") for n in range(LARGE_STORE_RECORDS))
    cluster.restart()
    writes = cluster.world.machines[1].daemon.store_work.started
    cluster.tell("ask -s service:db by=1", *["check service:web failed"] * 3, f"time {COLLECT_MS}")
    assert cluster.world.machines[1].daemon.store_work.started == writes + 1
    assert (cluster.restart(), cluster.record().restarts, cluster.placed) == ([], 3, {"web": 2})


@ORDERS
@pytest.mark.parametrize("is_interrupted", [False, True])
def test_rolling_change_stays_paused(is_interrupted, order):
    cluster = Cluster(f"<clone>{make_service('db')}</clone>")
    cluster.tell("start_fails copy:db@node1 1", *["agents by hand"] * is_interrupted)
    cluster.update(f"<clone>{make_service('db', script='bad')}</clone>")
    cluster.update(f"<clone>{make_service('db', script='bad')}</clone>", make_service(policy='autostart="0"'))
    cluster.world.agents.by_hand, cluster.world.agents.tasks = False, []
    cluster.restart(order)
    cluster.tell("time 60000")
    assert {node for node, task in cluster.world.agents.tasks if task.service.startswith("copy:")} == {1}
    assert "copy:db@node1 failed with the new one" in str(cluster.explain("copy:db@node2"))


def test_pause_ends_if_the_daemons_start_with_a_corrected_definition():
    cluster = Cluster(f"<clone>{make_service('db')}</clone>")
    cluster.tell("start_fails copy:db@node1 1")
    cluster.update(f"<clone>{make_service('db', script='bad')}</clone>")
    for machine in cluster.world.machines.values():
        machine.disk = replace(cluster.world.cluster, config_version=2)
    cluster.tell("agents by hand")
    cluster.restart()
    copy = cluster.record("copy:db@node1")
    assert copy.failed_change not in (0, copy.definition)


@ORDERS
def test_frozen_primary_of_a_removed_clone_stays(order):
    cluster = Cluster(f'<clone primaries="1">{make_service("db")}</clone>')
    cluster.tell("ask -Z service:db by=1")
    cluster.update(make_service("db"))
    before = cluster.placed
    assert (cluster.restart(order), cluster.placed) == ([], before)
    assert "primary:db" in before


def test_primary_does_not_wait_for_the_removed_resources_of_another_service():
    state = Cluster(f'<clone primaries="1">{make_service("db")}</clone>').state
    state = create_initial_state(
        state.config,
        state.document,
        epoch=2,
        by=1,
        view_id=1,
        present=frozenset({1}),
        ballot=state.ballot,
        wall_s=0,
    )
    resources = {
        name: (identify_resource("script", (("name", script), ("file", f"/{script}/a"))),)
        for name, script in (("copy:db@node1", "db"), ("service:removed", "web"))
    }
    inventory = Inventory(incarnation=1, running=(*resources, "primary:db"), broken=(), resources=resources)
    records = merge_inventory(state, 1, inventory)
    waiting = [record.name for record in records if Handovers(records).must_wait(record)]
    assert waiting == ["copy:db@node2", "copy:db@node3"]  # their nodes have not reported yet


def test_clean_start_does_not_excuse_a_node_whose_daemon_returns_late():
    cluster = Cluster(ORDERED, make_service(policy='domain="d"'))
    for machine in cluster.world.machines.values():
        machine.disk = replace(machine.disk, fence_daemon=FenceDaemon(clean_start=True))
    assert (cluster.restart("123"), cluster.placed) == ([], {"web": 3})


def test_fencing_is_remembered_until_the_node_is_online_again():
    cluster = Cluster(make_service())
    cluster.tell("dies 3")
    cluster.restart("12")
    assert [(done.nodeid, done.how, done.boot_id) for done in cluster.state.fence.history] == [
        (3, "agent", "boot-3-1")
    ]
    cluster.tell("boots 3")
    cluster.restart()
    assert "agent" not in [done.how for done in cluster.state.fence.history]


def test_removed_service_keeps_its_demand():
    nodes = ('<capacity cpu="1"/>',) * 3
    cluster = Cluster()
    ConstrainedCluster.update(cluster, make_service(rules='<demand cpu="1"/>'), nodes=nodes)
    cluster.tell("ask -Z service:web by=1")
    ConstrainedCluster.update(cluster, nodes=nodes)
    assert (cluster.restart(), cluster.record().last_demand) == ([], (("cpu", 1),))


@pytest.mark.parametrize(
    "name", [n for n, one in LIFETIMES["ClusterState"].items() if isinstance(one, Stored)]
)
def test_stored_field_of_the_cluster_state_comes_back(name):
    cluster = Cluster(make_service(), make_service("app", 'depend="service:web"'))
    cluster.tell("ask -Z service:app by=1", "drain 3 by=1", "lock by=1")
    cluster.update(make_service())
    rollout = Rollout(
        order=RolloutOrder(id="r", nodes=("node1",), limit_s=1, settle_s=0), stopped="it failed"
    )
    state = record_changes(cluster.state, replace(cluster.state, rollout=rollout))
    state = write_record(replace(state, maintenance=Maintenance(1)), build_maintenance_record(Maintenance(1)))
    empty = create_initial_state(
        state.config,
        "",
        epoch=9,
        by=1,
        view_id=9,
        present=frozenset((1, 2, 3)),
        ballot=state.ballot,
        wall_s=0,
    )
    formed = restore_at_cluster_formation(empty, [state.store])
    assert getattr(formed, name) == getattr(state, name) != getattr(empty, name)


@pytest.mark.parametrize(("edit", "waiting"), [("", ["new"]), (" edited", ["db", "idle", "new"])])
def test_only_new_resources_wait_for_removed_ones_unless_the_file_was_edited(edit, waiting):
    kept = make_service("db"), make_service("idle", 'autostart="0"')
    cluster = Cluster(make_service(), *kept)
    cluster.tell("ask -d service:db by=1", "ask -Z service:web by=1")
    cluster.update(*kept, make_service("new", 'autostart="0"'))
    old = cluster.state
    founding = {"epoch": 2, "by": 1, "view_id": 1, "present": frozenset({1}), "wall_s": 0}
    state = create_initial_state(old.config, old.document + edit, ballot=old.ballot, **founding)
    state = restore_decisions((), replace(state, store=old.store))
    resources = {"service:web": (identify_resource("script", (("name", "web"), ("file", "/web/a"))),)}
    inventory = Inventory(incarnation=1, running=("service:web",), broken=(), resources=resources)
    records = merge_inventory(state, 1, inventory)
    assert [r.name.removeprefix("service:") for r in records if Handovers(records).must_wait(r)] == waiting


def test_node_with_a_failed_stop_is_not_fenced_because_its_daemon_returns_last():
    cluster = Cluster(ORDERED, make_service(policy='domain="d"'))
    cluster.tell("stop_fails service:web 3", "check service:web failed")
    assert cluster.record().state == "failed"
    cluster.kill_all()
    story = cluster.tell("daemon 1 starts", "daemon 2 starts", "daemon 3 starts", "time 120000")
    assert (cluster.state.fence.victims, "fences" in story) == ((), False)
    assert (cluster.record().state, cluster.record().may_run_on) == ("failed", (3,))
