"""`requires="quorum"`, on the complete state machine of each node."""

import re

import pytest
from msgspec.structs import replace

from standfast.cluster.explanation.status_warnings import list_status_warnings
from standfast.cluster.fencing.fence_waivers import list_blocking_victims
from standfast.cluster.participant_events import LockUseChanged, NetworkConfirmed, RequestSubmitted
from standfast.cluster.replication import log
from standfast.cluster.replication.two_node_merge import (
    DETECTION_SKEW_MS,
    NEWCOMER_MS_MAX,
    is_serving_after_loss,
)
from standfast.cluster.services.floating_addresses import MERGE_MS_MAX, may_announce
from standfast.cluster.state import ConfigRequest
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.constrained_cluster import load_config
from standfast.cluster.tests.story_world import state_of
from standfast.membership.view import View

DOMAINS = "".join(
    f'<failoverdomain name="on{n}" ordered="1" nofailback="1"><failoverdomainnode name="node{n}" priority="1"/>'
    f'<failoverdomainnode name="node{3 - n}" priority="2"/></failoverdomain>'
    f'<failoverdomain name="only{n}" restricted="1"><failoverdomainnode name="node{n}"/></failoverdomain>'
    for n in (1, 2)
)


def make_service(name, *hosts, requires="quorum", on=2, rules=""):
    addresses = "".join(f'<ip address="10.0.0.{host}"/>' for host in hosts)
    return f'<service name="{name}" requires="{requires}" domain="on{on}">{rules}{addresses}</service>'


VIP = make_service("vip", 1)
FENCED_VIP = make_service("vip", 1, requires="fencing")
DB = make_service("db", 2, requires="fencing")
FOLLOWER = make_service("db", 2, requires="fencing", rules='<colocate service="vip"/>')
PROXY = '<clone><service name="proxy" requires="quorum"/></clone>'
RESTARTS = [(), ("daemon 1 dies", "daemon 1 starts"), ("dies 1", "boots 1")]


class UnfencedCluster:
    """A running cluster in which no fencing succeeds by itself."""

    def __init__(self, *services, size=2, has_devices=False, version=1, begin="begin"):
        self.story, self.size, self.has_devices = ClusterStory(), size, has_devices
        self.world = self.story.world
        self.world.may_overlap = {"service:vip"}
        self.world.cluster = self.build_config(services, version)
        self.tell("fencing by hand", begin)

    def build_config(self, services, version):
        rm = f"<failoverdomains>{DOMAINS}</failoverdomains>{''.join(services)}"
        loaded = load_config(rm, [""] * self.size, version)
        assert loaded.cluster is not None, loaded.lines
        nodes = tuple(n if self.has_devices else replace(n, methods=()) for n in loaded.cluster.nodes)
        return replace(loaded.cluster, nodes=nodes, two_node=self.size == 2)

    @property
    def state(self):
        return state_of(self.world.machines[1])

    def tell(self, *commands):
        return "\n".join(line for command in commands for line in self.story.narrator(command))

    def list_hosts(self, name):
        return [n for n, machine in self.world.machines.items() if f"service:{name}" in machine.truth]

    def update(self, *services, by=1):
        machine = self.world.machines[by]
        config = self.build_config(services, state_of(machine).config.config_version + 1)
        for one in self.world.machines.values():
            one.documents[config] = repr(config)
        self.story.asked += 1
        request = ConfigRequest(id=f"r{self.story.asked}", asked_by=by, document=repr(config), cluster=config)
        self.world.open_requests[request.id] = by
        self.world.feed(machine, RequestSubmitted(request))
        return self.tell("settle")


@pytest.mark.parametrize("size", [2, 3])
def test_only_that_service_fails_over_before_the_fencing(size):
    cluster = UnfencedCluster(VIP, DB, size=size)
    assert cluster.list_hosts("vip") == cluster.list_hosts("db") == [2]
    cluster.tell("dies 2")
    assert (cluster.list_hosts("vip"), cluster.list_hosts("db")) == ([1], [])
    assert list_blocking_victims(cluster.state)


def test_cold_start_alone_does_not_wait_for_the_probes_of_a_service_that_requires_fencing():
    cluster = UnfencedCluster(VIP, DB)
    cluster.tell("dies 1", "dies 2", "boots 1")
    assert (cluster.list_hosts("vip"), cluster.list_hosts("db")) == ([1], [])


@pytest.mark.parametrize("has_devices", [False, True])
def test_lost_node_blocks_nothing_and_is_fenced_only_if_it_has_a_device(has_devices):
    cluster = UnfencedCluster(VIP, has_devices=has_devices)
    cluster.tell("dies 2")
    assert cluster.list_hosts("vip") == [1]
    assert not list_blocking_victims(cluster.state)
    assert bool(cluster.world.machines[1].attempts) == has_devices


@pytest.mark.parametrize("restart", RESTARTS)
def test_services_can_be_added_while_a_node_is_lost(restart):
    cluster = UnfencedCluster(VIP)
    cluster.tell("dies 2")
    cluster.update(VIP, make_service("new", 3))
    cluster.tell(*restart)
    assert cluster.list_hosts("vip") == cluster.list_hosts("new") == [1]


@pytest.mark.parametrize(("version", "hosts"), [(1, [1]), (2, [])])
def test_node_without_stored_state_trusts_only_the_first_configuration(version, hosts):
    assert UnfencedCluster(VIP, version=version, begin="begin 1").list_hosts("vip") == hosts


@pytest.mark.parametrize("restart", RESTARTS)
@pytest.mark.parametrize(
    ("before", "after"),
    [
        (FENCED_VIP, VIP),
        (DB, make_service("vip", 2)),
        (VIP + DB, make_service("vip", 1, 2)),
    ],
    ids=["attribute", "rename", "resource"],
)
def test_change_releases_nothing_that_the_lost_node_holds(before, after, restart):
    cluster = UnfencedCluster(before)
    cluster.tell("lock by=1", "dies 2")
    cluster.update(after)
    cluster.tell(*restart, "unlock by=1", "time 60000")
    assert not cluster.list_hosts("vip")
    assert list_blocking_victims(cluster.state)
    cluster.tell("override 2 by=1")
    assert cluster.list_hosts("vip") == [1]


def test_released_service_gains_no_resource_that_was_removed_before_a_restart():
    cluster = UnfencedCluster(VIP, DB)
    cluster.tell("dies 2")
    cluster.update(VIP)
    cluster.tell("dies 1", "boots 1")
    assert cluster.list_hosts("vip") == [1]
    cluster.update(make_service("vip", 1, 2))
    assert cluster.state.service("service:vip").running_definition == 2
    cluster.tell("override 2 by=1")
    assert cluster.state.service("service:vip").running_definition == 3


def test_attribute_takes_effect_without_a_restart():
    cluster = UnfencedCluster(FENCED_VIP, DB)
    assert "stops" not in cluster.update(VIP, DB)
    cluster.tell("dies 2")
    assert cluster.list_hosts("vip") == [1]


def test_locks_require_the_fencing():
    cluster = UnfencedCluster(VIP)
    cluster.tell("dies 2")
    cluster.world.feed(cluster.world.machines[1], LockUseChanged(in_use=True))
    cluster.tell("settle")
    assert list_blocking_victims(cluster.state)


def test_leader_moves_for_its_follower_while_another_service_awaits_startup_fencing():
    follower = make_service("app", 3, rules='<colocate service="vip"/>')
    cluster = UnfencedCluster(VIP, follower, DB, PROXY, size=3, begin="begin 1 2")
    assert set(cluster.world.machines[2].truth) == {"service:vip", "service:app", "copy:proxy@node2"}
    cluster.tell("start_fails service:app 2", "check service:app failed")
    assert cluster.list_hosts("vip") == cluster.list_hosts("app") == [1]


@pytest.mark.parametrize("size", [2, 3])
@pytest.mark.parametrize(
    "before",
    [
        (),
        ("ask -Z service:db by=1",),
        ("ask -d service:db by=1",),
        ("stop_fails service:db 2", "check service:db failed"),
    ],
    ids=["started", "frozen", "disabled", "failed"],
)
def test_leader_fails_over_without_its_follower_that_requires_fencing(before, size):
    cluster = UnfencedCluster(VIP, FOLLOWER, size=size)
    cluster.tell(*before, "dies 2")
    assert (cluster.list_hosts("vip"), cluster.list_hosts("db")) == ([1], [])
    cluster.tell("override 2 by=1")
    assert cluster.list_hosts("db") == [1] or before


def test_leader_starts_alone_without_its_follower_that_requires_fencing():
    cluster = UnfencedCluster(VIP, FOLLOWER)
    cluster.tell("dies 1", "dies 2", "boots 1")
    assert (cluster.list_hosts("vip"), cluster.list_hosts("db")) == ([1], [])


def test_leader_returns_to_its_follower_when_a_late_daemon_rejoins():
    cluster = UnfencedCluster(VIP, FOLLOWER, size=3)
    cluster.tell("daemon 2 dies", "time 30000")
    assert cluster.list_hosts("vip") == [1, 2]
    assert "stops service:db" not in cluster.tell("daemon 2 starts")
    assert cluster.list_hosts("vip") == cluster.list_hosts("db") == [2]


def test_node_without_quorum_stops():
    cluster = UnfencedCluster(VIP, size=3)
    cluster.tell("cut 1,3 2")
    assert cluster.list_hosts("vip") == [1]


def test_address_follows_a_clone_after_a_cold_start_alone():
    cluster = UnfencedCluster(PROXY, make_service("vip", 1, rules='<colocate service="proxy"/>'))
    cluster.tell("dies 1", "dies 2", "boots 1")
    assert set(cluster.world.machines[1].truth) == {"service:vip", "copy:proxy@node1"}


@pytest.mark.parametrize(("last", "hosts"), [("daemon 2 starts", [2]), ("time 1000", [1, 2])])
def test_restarting_daemon_gets_its_grace_period(last, hosts):
    cluster = UnfencedCluster(VIP)
    cluster.tell("daemon 1 dies", "daemon 2 dies", "daemon 1 starts", "time 9000", last)
    assert cluster.list_hosts("vip") == hosts


def test_one_of_two_nodes_first_confirms_its_network_in_the_current_view():
    cluster = UnfencedCluster(VIP)
    machine = cluster.world.machines[1]
    machine.probes_network = True
    cluster.tell("daemon 1 dies", "daemon 1 starts")
    cluster.world.feed(machine, NetworkConfirmed(cluster.state.begun_view))
    cluster.tell("dies 2", "time 60000")
    assert not cluster.list_hosts("vip")
    cluster.world.feed(machine, NetworkConfirmed(cluster.state.begun_view))
    cluster.tell("settle")
    assert cluster.list_hosts("vip") == [1]


def test_interrupted_full_stop_lasts_until_the_cluster_is_started():
    cluster = UnfencedCluster(VIP)
    cluster.world.machines[1].was_stopping = True
    cluster.tell("dies 1", "dies 2", "boots 1")
    assert not cluster.list_hosts("vip")
    cluster.tell("cancel by=1")
    assert cluster.list_hosts("vip") == [1]


@pytest.mark.parametrize("protected", [FENCED_VIP, make_service("db", 1, requires="fencing")])
@pytest.mark.parametrize(
    ("size", "loss", "remedy"),
    [(3, "freezes 2", "thaws 2"), (3, "dies 2", "override 2 by=1"), (2, "leave 2", "daemon 2 starts")],
)
def test_fencing_can_be_required_only_when_no_absent_node_can_hold_it(protected, size, loss, remedy):
    cluster = UnfencedCluster(VIP, size=size)
    cluster.tell(loss)
    assert "cannot require fencing yet" in cluster.update(protected)
    cluster.update()
    cluster.tell("daemon 1 dies", "daemon 1 starts")
    assert "cannot require fencing yet" in cluster.update(protected)
    cluster.tell(remedy)
    assert "SUCCESS" in cluster.update(protected)


@pytest.mark.parametrize("before", [VIP, ""], ids=["nothing requires fencing", "no services"])
@pytest.mark.parametrize("absence", [("leave 2", "dies 2"), ("dies 2", "override 2 by=1")])
def test_node_that_starts_alone_cannot_duplicate_a_service_created_in_its_absence(before, absence):
    cluster = UnfencedCluster(before)
    cluster.tell(*absence)
    assert ("SUCCESS" in cluster.update(before, DB)) == (not before)
    cluster.tell("cut 1 2", "boots 2")
    cluster.update(before, make_service("db", 2), by=2)
    assert cluster.list_hosts("db") == ([2] if before else [1])


def test_first_service_that_requires_fencing_needs_both_nodes():
    cluster = UnfencedCluster(VIP)
    cluster.tell("leave 2")
    assert "service:db cannot require fencing yet" in cluster.update(VIP, DB)
    cluster.update()
    cluster.tell("daemon 1 dies", "daemon 1 starts")
    assert "service:db cannot require fencing yet" in cluster.update(DB)
    cluster.tell("daemon 2 starts")
    assert "SUCCESS" in cluster.update(DB)


def test_absent_node_that_knows_of_fencing_prevents_no_new_service():
    cluster = UnfencedCluster(VIP, DB)
    cluster.tell("leave 2")
    cluster.update(VIP)
    cluster.update(VIP, DB)
    assert cluster.list_hosts("db") == [1]


@pytest.mark.parametrize("is_stored", [True, False])
def test_removed_service_stays_waived_until_both_nodes_have_stored_that(is_stored):
    cluster = UnfencedCluster(VIP, DB)
    cluster.world.machines[2].store_error = "" if is_stored else "disk full"
    cluster.update(DB)
    cluster.tell("dies 2", "override 2 by=1")
    assert ("SUCCESS" in cluster.update(FENCED_VIP, DB)) == is_stored


def test_node_that_missed_the_new_file_releases_nothing():
    cluster = UnfencedCluster(VIP)
    cluster.tell("disk 1 by hand")
    cluster.update(FENCED_VIP)
    cluster.world.disks_by_hand.clear()
    cluster.tell("dies 1", "cut 1 2", "boots 1", "time 60000")
    assert cluster.state.config.config_version == 1
    assert cluster.list_hosts("vip") == [2]


@pytest.mark.parametrize(("split", "merge"), [("cut 1 2", "heal"), ("freezes 2", "thaws 2")])
def test_merge_stops_only_the_second_holder(split, merge):
    cluster = UnfencedCluster(VIP, DB, PROXY, make_service("mail", 3, requires="fencing", on=1))
    cluster.tell(split)
    assert cluster.list_hosts("vip") == [1, 2]
    events = cluster.tell(merge)
    assert re.findall(r"node \d (stops|starts) (\w+:\w+)", events) == [("stops", "service:vip")]
    assert len(cluster.list_hosts("vip")) == 1
    assert not cluster.state.fence.victims


@pytest.mark.parametrize("obstacle", ["ask -Z service:vip by=1", "lock by=1", "drain 1 by=1"])
def test_merge_keeps_the_only_instance_on_the_loser(obstacle):
    cluster = UnfencedCluster(VIP)
    cluster.tell(obstacle, "cut 1 2")
    cluster.update(VIP)
    assert "stops service:vip" not in cluster.tell("heal")
    assert cluster.state.service("service:vip").owner == 2


def test_merge_spares_nothing_that_was_declared_off():
    cluster = UnfencedCluster(VIP, DB)
    cluster.world.may_overlap.add("service:db")
    cluster.tell("cut 1 2", "override 2 by=1")
    assert "stops service:db" in cluster.tell("heal").partition(" restarts: ")[0]


@pytest.mark.parametrize("holder", [1, 2])
def test_merge_prefers_a_started_service_to_one_that_waits(holder):
    cluster = UnfencedCluster(make_service("vip", 1, on=holder))
    cluster.tell("agents by hand", "cut 1 2", "heal")
    assert cluster.world.machines[3 - holder].daemon.session.evicted


def boot_behind_slow_port(cluster, node, *, absence=("dies {}",), wait_ms=30_000):
    cluster.tell(*(step.format(node) for step in absence), "cut 1 2", f"boots {node}", f"time {wait_ms}")
    assert cluster.list_hosts("vip") == [1, 2]


@pytest.mark.parametrize("holder", [1, 2])
@pytest.mark.parametrize("absence", [("dies {}",), ("leave {}", "dies {}")], ids=["crash", "shutdown"])
def test_node_that_has_just_booted_loses_the_merge(holder, absence):
    cluster = UnfencedCluster(make_service("vip", 1, on=holder))
    boot_behind_slow_port(cluster, 3 - holder, absence=absence)
    assert f"node {holder} stops" not in cluster.tell("heal")
    assert cluster.list_hosts("vip") == [holder]


@pytest.mark.parametrize("holder", [1, 2])
def test_node_that_booted_first_keeps_the_address(holder):
    cluster = UnfencedCluster(VIP)
    cluster.tell("dies 1", "dies 2", f"boots {holder}", "time 20000")
    boot_behind_slow_port(cluster, 3 - holder, absence=())
    assert f"node {holder} stops" not in cluster.tell("heal")


@pytest.mark.parametrize("holder", [1, 2])
def test_holder_stays_senior_when_its_daemon_restarts(holder):
    cluster = UnfencedCluster(make_service("vip", 1, on=holder))
    boot_behind_slow_port(cluster, 3 - holder)
    cluster.tell(f"daemon {holder} dies", f"daemon {holder} starts", "time 15000")
    assert f"node {holder} stops" not in cluster.tell("heal")


@pytest.mark.parametrize(("wait_ms", "winner"), [(NEWCOMER_MS_MAX - 1000, 2), (NEWCOMER_MS_MAX, 1)])
def test_node_with_more_services_loses_only_if_it_has_just_booted(wait_ms, winner):
    cluster = UnfencedCluster(VIP, make_service("other", 3))
    cluster.world.may_overlap.add("service:other")
    cluster.tell("dies 1", "ask -s service:other by=2")
    boot_behind_slow_port(cluster, 1, absence=(), wait_ms=wait_ms)
    assert cluster.list_hosts("other") == [1]
    assert f"node {winner} stops service:vip" not in cluster.tell("heal")


@pytest.mark.parametrize("paused", [1, 2])
@pytest.mark.parametrize(
    "absence",
    [
        ("freezes {paused}", "thaws {paused}"),
        ("freezes {paused}", "cut 1 2", "time 20000", "thaws {paused}", "time 5000", "heal"),
        ("freezes {paused}", "dies {other}", "boots {other}", "time 30000", "thaws {paused}"),
    ],
    ids=["rejoins at once", "first runs alone", "the other has just booted"],
)
@pytest.mark.parametrize("runs_more", [False, True])
def test_resumed_holder_loses_the_merge_to_the_node_that_has_replaced_it(paused, absence, runs_more):
    pinned = f'<service name="pinned" requires="quorum" domain="only{paused}"/>'
    cluster = UnfencedCluster(make_service("vip", 1, on=paused), pinned * runs_more)
    other = 3 - paused
    events = cluster.tell(*(step.format(paused=paused, other=other) for step in absence))
    assert re.findall(r"node (\d) stops (\w+:\w+)", events) == [(str(paused), "service:vip")]
    assert cluster.list_hosts("vip") == [other]


@pytest.mark.parametrize("paused", [1, 2])
def test_resumed_holder_keeps_the_address_that_the_other_node_still_waits_for(paused):
    cluster = UnfencedCluster(make_service("vip", 1, on=paused), make_service("other", 3, on=3 - paused))
    events = cluster.tell("agents by hand", f"freezes {paused}", f"thaws {paused}")
    assert f"node {paused} stops" not in events


@pytest.mark.parametrize(
    ("delay_ms", "alone_ms", "winner"),
    [(DETECTION_SKEW_MS, 1000, 2), (DETECTION_SKEW_MS + 1, 1000, 1), (20_000, NEWCOMER_MS_MAX, 2)],
)
def test_node_with_more_services_loses_only_if_it_has_just_resumed(delay_ms, alone_ms, winner):
    pinned = '<service name="pinned" requires="quorum" domain="only2"/>'
    cluster = UnfencedCluster(VIP, pinned)
    cluster.tell("freezes 2", "cut 1 2", f"time {delay_ms}", "thaws 2", f"time {alone_ms}", "heal")
    assert cluster.list_hosts("vip") == [winner]


@pytest.mark.parametrize("cut_off", [1, 2])
@pytest.mark.parametrize("reconnects_first", [False, True])
def test_holder_that_was_cut_off_from_its_router_loses_the_merge(cut_off, reconnects_first):
    def confirm_network(node):
        machine = cluster.world.machines[node]
        cluster.world.feed(machine, NetworkConfirmed(state_of(machine).begun_view))

    cluster = UnfencedCluster(make_service("vip", 1, on=cut_off))
    for node, machine in cluster.world.machines.items():
        machine.probes_network = True
        cluster.tell(f"daemon {node} dies", f"daemon {node} starts")
    cluster.tell("cut 1 2")
    assert is_serving_after_loss(state_of(cluster.world.machines[cut_off]), cut_off)
    confirm_network(3 - cut_off)
    cluster.tell("settle", "time 15000")
    assert cluster.list_hosts("vip") == [1, 2]
    if reconnects_first:
        confirm_network(cut_off)
    assert f"node {3 - cut_off} stops" not in cluster.tell("time 1000", "heal")
    assert cluster.list_hosts("vip") == [3 - cut_off]


@pytest.mark.parametrize(("isolated_ms", "is_announced_at_once"), [(0, True), (15_000, False)])
def test_holder_that_was_cut_off_announces_nothing_until_a_merge_is_overdue(
    isolated_ms, is_announced_at_once
):
    def may_holder_announce():
        local_ms = holder.clock.local_ms(cluster.world.now_ms)
        return may_announce(holder.daemon.session, "service:vip", local_ms)

    cluster = UnfencedCluster(make_service("vip", 1, on=1))
    holder = cluster.world.machines[1]
    holder.probes_network = True
    cluster.tell("daemon 1 dies", "daemon 1 starts", "cut 1 2", f"time {isolated_ms}")
    assert not may_holder_announce()
    cluster.world.feed(holder, NetworkConfirmed(state_of(holder).begun_view))
    assert may_holder_announce() is is_announced_at_once
    cluster.tell(f"time {MERGE_MS_MAX}")
    assert may_holder_announce()


def test_node_that_has_just_booted_keeps_its_update():
    cluster = UnfencedCluster(VIP)
    boot_behind_slow_port(cluster, 1)
    cluster.update(VIP, make_service("new", 3), by=1)
    cluster.tell("heal")
    assert cluster.list_hosts("new")


def test_node_that_has_just_booted_keeps_what_it_started_after_a_fencing():
    cluster = UnfencedCluster(VIP, DB)
    cluster.world.may_overlap.add("service:db")
    boot_behind_slow_port(cluster, 1)
    cluster.tell("override 2 by=1")
    assert "node 1 stops" not in cluster.tell("heal")


def test_both_nodes_choose_the_same_winner_of_a_merge():
    cluster = UnfencedCluster(VIP)
    boot_behind_slow_port(cluster, 1)
    view = View(view_id=99, members=(1, 2), joined=(1, 2), left=(), hosts=(1, 2))
    sessions = [machine.daemon.session for machine in cluster.world.machines.values()]
    (first, (newcomer,)), (second, (holder,)) = (
        log.on_view(session, view, session.anchor_ms) for session in sessions
    )
    for session in (first, second):
        merged = log.on_message(log.on_message(session, 1, newcomer, 0), 2, holder, 0)
        assert merged.synced == (2,)


def test_merge_keeps_a_fenced_dependent_and_the_update_of_the_other_node():
    services = VIP, FOLLOWER
    cluster = UnfencedCluster(*services)
    cluster.tell("cut 1 2")
    assert cluster.list_hosts("vip") == [1, 2]
    cluster.update(*services, make_service("new", 3))
    assert "node 2 stops service:db" not in cluster.tell("heal")
    assert cluster.list_hosts("vip") == [2]
    assert cluster.list_hosts("new")


@pytest.mark.parametrize(
    ("rules", "is_started"),
    [
        ('<colocate service="vip{n}"/>', True),
        ('<colocate service="vip{n}"/><after service="vip{n}"/>', True),
        ('<colocate service="vip{n}"/><after service="vip{n}"/>', False),
        ('<colocate service="app{n}"/><after service="app{n}"/>', True),
        ('<after service="vip{n}"/>', True),
        ('<after service="vip{n}"/>', False),
        ('<after service="vip{n}" mode="soft"/>', True),
        ('<colocate service="vip{n}"/><after service="vip1"/><after service="vip2"/>', True),
    ],
)
def test_merge_restarts_no_fenced_dependent_on_either_node(rules, is_started):
    cluster = UnfencedCluster(
        *(
            make_service(f"vip{n}", n, on=n)
            + make_service(f"app{n}", 10 + n, on=n, rules=f'<colocate service="vip{n}"/>')
            + make_service(f"db{n}", 20 + n, requires="fencing", on=n, rules=rules.format(n=n))
            for n in (1, 2)
        )
    )
    shared = ("vip1", "vip2", "app1", "app2")
    cluster.world.may_overlap = {f"service:{name}" for name in shared}
    cluster.tell(*(() if is_started else ("agents by hand",)), "cut 1 2")
    assert cluster.list_hosts("vip1") == cluster.list_hosts("vip2") == [1, 2]
    cluster.world.agents.by_hand = False
    assert "stops service:db" not in cluster.tell("heal")
    assert (cluster.list_hosts("db1"), cluster.list_hosts("db2")) == ([1], [2])
    assert all(len(cluster.list_hosts(name)) == 1 for name in shared)
    assert not cluster.state.fence.victims


@pytest.mark.parametrize("editors", [(1,), (2,), (1, 2), (1, 2, 2)])
def test_merge_reports_a_dropped_update(editors):
    def list_warned_nodes():
        return [one.subject for one in list_status_warnings(cluster.world.machines[1].daemon.session, 0)]

    cluster = UnfencedCluster(VIP)
    cluster.tell("cut 1 2")
    for node in editors:
        cluster.update(VIP, make_service(f"by{node}", 10 + node), by=node)
    cluster.tell("heal")
    dropped = [f"node{node}" for node in set(editors) if not cluster.list_hosts(f"by{node}")]
    assert len(dropped) == len(set(editors)) - 1
    assert list_warned_nodes() == dropped
    assert all(machine.disk == cluster.state.config for machine in cluster.world.machines.values())
    cluster.update(VIP)
    assert not list_warned_nodes()


@pytest.mark.parametrize(
    ("rm", "code"),
    [
        (make_service("a", rules='<fs name="f" device="/dev/sdb" mountpoint="/a"/>'), "I470"),
        (make_service("a", rules='<ocf.heartbeat.Filesystem name="f" device="/dev/sdb"/>'), "I470"),
        (make_service("a", rules='<ocf.linbit.drbd name="f" drbd_resource="r0"/>'), "I470"),
        (
            '<resources><lvm name="f" vg_name="g"/></resources>' + make_service("a", rules='<lvm ref="f"/>'),
            "I470",
        ),
        ('<vm name="a" requires="quorum"/>', "I470"),
        (f'<clone primaries="1">{make_service("a")}</clone>', "I470"),
        (DB + '<service name="a" requires="quorum" depend="db"/>', "I471"),
        (DB + make_service("a", rules='<colocate service="db"/>'), "I471"),
        (DB + make_service("a", rules='<after service="db"/>'), "I471"),
        (DB + make_service("a", rules='<separate service="db"/>'), None),
        (make_service("a", rules='<process name="p" command="/bin/true"/>'), None),
    ],
)
def test_attribute_is_refused_where_an_overlap_does_damage(rm, code):
    loaded = load_config(f"<failoverdomains>{DOMAINS}</failoverdomains>{rm}", [""] * 3)
    assert re.findall(r"error: .*\[(\w+)\]", "\n".join(loaded.lines)) == ([code] if code else [])
