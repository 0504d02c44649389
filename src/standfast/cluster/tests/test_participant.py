"""A participant's answers to events that come at odd moments: before a view, after the end, for what is not under way."""

import pytest
from msgspec.structs import replace

from standfast.cluster import node_work
from standfast.cluster.entry import (
    Barrier,
    Decision,
    Entry,
    EpochPersisted,
    Hello,
    Observation,
    Open,
    Resync,
    Snapshot,
)
from standfast.cluster.node_work import (
    NodeWork,
    record_check_failure,
    record_inventory,
    record_partial_stop,
    record_work_result,
)
from standfast.cluster.participant import Participant, compute_permission, create, next_wake_ms, step
from standfast.cluster.participant_effects import PersistEpoch, Send, TakeInventory
from standfast.cluster.participant_events import (
    EntryDelivered,
    FenceAttemptEnded,
    InventoryCompleted,
    QuorumReported,
    StallEnded,
    TimePassed,
    ViewChanged,
)
from standfast.cluster.reconcile import reconcile
from standfast.cluster.reconciliation import Permission
from standfast.cluster.replication import replica as log
from standfast.cluster.replication.epoch import Epoch
from standfast.cluster.replication.replica import Identity
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.story_configs import plain_node, plain_service, with_services
from standfast.conf.model import Cluster
from standfast.ids import BootId, Incarnation, NodeId, ServiceName
from standfast.membership.view import View
from standfast.services.state.proposal import PartiallyStopped
from standfast.services.state.record import Flag, ServiceRecord
from standfast.services.work.reconcile import Phase
from standfast.services.work.tasks import InitializeService

ONE, TWO = NodeId(1), NodeId(2)
WEB = ServiceName("web")
CLUSTER = with_services(
    Cluster(name="story", config_version=1, nodes=tuple(plain_node(NodeId(n)) for n in (1, 2, 3))),
    (plain_service("web"),),
)
ME = Identity(
    cluster="story", nodeid=ONE, name="node1", incarnation=Incarnation("life-1-1"), boot_id=BootId("boot-1-1")
)
MAY = Permission(begun=True, may_act=True, must_stop="", evicted=False)
VIEW = View(view_id=4, members=(ONE, TWO), joined=(ONE, TWO), left=(), hosts=(ONE, TWO))


def fresh() -> Participant:
    return create(ME, CLUSTER, "")


def in_view() -> Participant:
    return step(fresh(), ViewChanged(VIEW), 0, 0)[0]


def synced(*commands: str) -> Participant:
    """Node 1 of a cluster of three, after a story."""
    story = ClusterStory()
    for command in ("nodes 1 2 3", "service web", "begin", *commands):
        story.narrator(command)
    daemon = story.world.machines[ONE].daemon
    assert daemon is not None
    return daemon


def read(node: Participant, sender: NodeId, entry: Entry) -> Participant:
    return step(node, EntryDelivered(sender, entry), 0, 0)[0]


def hello_of(nodeid: NodeId, *, cluster: str = "story", view_id: int = 4) -> Hello:
    greeting = log.build_hello(in_view().session)
    return Hello(
        view_id=view_id,
        cluster=cluster,
        nodeid=nodeid,
        name=f"node{nodeid}",
        incarnation=Incarnation(f"life-{nodeid}-1"),
        boot_id=BootId(f"boot-{nodeid}-1"),
        protocol=greeting.protocol,
        protocol_min=greeting.protocol_min,
        epoch_seen=Epoch(),
        config_version=1,
        votes=1,
        votes_total=3,
        arbiter=False,
        two_node=False,
    )


def test_stranger_that_has_ended_takes_nothing_and_wants_no_waking() -> None:
    stranger = Identity(
        cluster="other", nodeid=TWO, name="node2", incarnation=Incarnation("life-2-1"), boot_id=BootId("b")
    )
    node = step(create(stranger, CLUSTER, ""), ViewChanged(VIEW), 0, 0)[0]
    node = read(node, TWO, log.build_hello(node.session))
    node = read(node, ONE, hello_of(ONE))
    assert node.ended
    assert next_wake_ms(node, 0) is None
    assert step(node, TimePassed(), 10, 0) == (node, ())


def test_quorum_flag_of_another_view_is_not_taken() -> None:
    assert step(fresh(), QuorumReported(4, quorate=True), 0, 0) == (fresh(), ())
    node = in_view()
    assert step(node, QuorumReported(3, quorate=True), 0, 0) == (node, ())


@pytest.mark.parametrize("fenced", [True, False])
def test_end_of_an_unknown_attempt_is_ignored(fenced: bool) -> None:
    _, effects = step(synced(), FenceAttemptEnded((TWO, 1, 1), fenced=fenced, text=""), 0, 0)
    assert effects == ()


def test_end_of_work_that_is_not_under_way_is_no_news() -> None:
    rests = record_inventory(NodeWork(), InventoryCompleted(running=(WEB,)))
    assert record_work_result(rests, WEB, ok=False, text="late") == rests
    assert record_work_result(NodeWork(), WEB, ok=True, text="late") == NodeWork()


def test_failed_check_of_what_does_not_run_is_no_news() -> None:
    assert record_check_failure(NodeWork(), WEB, "late") == NodeWork()
    failing = record_check_failure(record_inventory(NodeWork(), InventoryCompleted(running=(WEB,))), WEB, "")
    assert failing.get_service(WEB).failure == "failed"
    assert failing.get_service(WEB).phase is Phase.RUNNING


def test_part_that_runs_again_is_reported() -> None:
    node = synced()
    state = node.session.state
    assert state is not None
    own_work = record_partial_stop(record_partial_stop(node.own_work, WEB, "its disk is full"), WEB, "")
    services = tuple(replace(r, flags=int(Flag.PARTIAL)) for r in state.services)
    entries = reconcile(replace(state, services=services), node.session.me, own_work, MAY).entries
    whole = PartiallyStopped(service=WEB, generation=state.services[0].generation)
    assert entries == (Observation(incarnation=node.session.me.incarnation, fact=whole),)


def test_node_that_the_state_does_not_count_as_a_member_in_this_life_does_nothing() -> None:
    node = synced()
    state = node.session.state
    me = Identity(
        cluster="story", nodeid=ONE, name="node1", incarnation=Incarnation("other"), boot_id=BootId("b")
    )
    wanted = reconcile(state, me, node.own_work, MAY)
    assert (wanted.tasks, wanted.entries) == ((), ())


@pytest.mark.parametrize(
    "kept", [Epoch(), Epoch(number=1), Epoch(number=9, view=2), Epoch(number=1, view=99)]
)
def test_node_whose_disk_has_another_epoch_writes_that_of_the_state_and_does_not_say_that_it_is_kept(
    kept: Epoch,
) -> None:
    node = synced()
    state = node.session.state
    assert state is not None
    wanted = reconcile(replace(state, kept=()), node.session.me, replace(node.own_work, epoch_kept=kept), MAY)
    assert wanted.tasks == (PersistEpoch(epoch=Epoch(number=state.epoch, view=state.begun_view)),)
    assert wanted.entries == ()


def test_node_whose_disk_has_the_epoch_of_the_state_says_that_it_is_kept() -> None:
    node = synced()
    state = node.session.state
    assert state is not None
    wanted = reconcile(replace(state, kept=()), node.session.me, node.own_work, MAY)
    kept = EpochPersisted(epoch=Epoch(number=1, view=state.begun_view))
    assert wanted.tasks == ()
    assert wanted.entries == (Observation(incarnation=node.session.me.incarnation, fact=kept),)


def test_node_that_has_to_stop_everything_looks_once_what_runs() -> None:
    stop = Permission(begun=False, may_act=False, must_stop="no quorum", evicted=False)
    assert reconcile(None, ME, NodeWork(), stop).tasks == (TakeInventory(),)
    assert reconcile(None, ME, NodeWork(inventory_asked=True), stop).tasks == ()


def test_many_new_services_are_looked_for_a_few_at_a_time() -> None:
    node = synced()
    state = node.session.state
    assert state is not None
    added = tuple(ServiceRecord(name=ServiceName(f"x{n:02}"), may_run_on=(ONE,)) for n in range(40))
    state = replace(state, services=(*state.services, *added))
    own_work, begun = node.own_work, []
    while tasks := reconcile(state, node.session.me, own_work, MAY).tasks:
        begun.append(len(tasks))
        for task in tasks:
            assert isinstance(task, InitializeService)
            own_work = node_work.mark_task_started(own_work, task)
        assert reconcile(state, node.session.me, own_work, MAY).tasks == ()
        for task in tasks:
            assert isinstance(task, InitializeService)
            own_work = record_work_result(own_work, task.service, ok=True, text="")
    assert begun == [16, 16, 8]


def snapshot_of(node: Participant, view_id: int) -> Snapshot:
    state = node.session.state
    assert state is not None
    return Snapshot(view_id=view_id, as_of=0, joiners=(), synced=(ONE,), state=state, now_ms=0, wall_s=0)


def test_snapshot_of_another_view_or_before_the_opening_or_of_nobody_who_may_send_it_is_not_taken() -> None:
    snapshot = snapshot_of(synced(), 3)
    assert read(in_view(), TWO, snapshot).session.state is None
    assert read(in_view(), TWO, snapshot_of(synced(), 4)).session.synced == ()
    opened = read(read(in_view(), ONE, log.build_hello(in_view().session)), TWO, hello_of(TWO))
    assert opened.session.opened
    assert read(opened, TWO, snapshot_of(synced(), 4)).session.synced == ()


def test_open_and_resync_of_another_view_count_for_nothing() -> None:
    node = in_view()
    assert not read(node, TWO, Open(view_id=3, nodes=(ONE, TWO))).session.opened
    node = synced()
    assert read(node, TWO, Resync(view_id=99)).session.synced == node.session.synced


def test_hello_in_the_name_of_another_counts_for_nothing() -> None:
    assert read(in_view(), TWO, hello_of(ONE)).session.hellos == ()


def test_barrier_of_an_earlier_life_or_of_another_node_ends_no_wait() -> None:
    node, effects = step(in_view(), StallEnded(900), 0, 0)
    sent = [effect.entry for effect in effects if isinstance(effect, Send)]
    assert sent == [Barrier(number=1, incarnation=ME.incarnation)]
    earlier = Barrier(number=1, incarnation=Incarnation("life-1-0"))
    assert read(read(node, ONE, earlier), TWO, sent[0]).held == 1
    assert read(node, ONE, sent[0]).held == 0


def test_decision_of_somebody_who_is_not_the_coordinator_counts_for_nothing() -> None:
    node = synced()
    state = node.session.state
    assert state is not None
    decision = Decision(view_id=state.begun_view, now_ms=10**9, wall_s=0, proposals=())
    assert read(node, TWO, decision).session.state is state
    late = Decision(view_id=state.begun_view - 1, now_ms=10**9, wall_s=0, proposals=())
    assert read(node, ONE, late).session.state is state


def test_node_pauses_while_a_quorum_device_withdraws_its_votes_during_a_daemon_restart() -> None:
    node = synced()
    view = replace(node.session.view, members=(ONE, TWO))  # node 3 is reachable, but has no daemon
    node = replace(node, session=replace(node.session, view=view))
    assert compute_permission(node).may_act
    paused = step(node, QuorumReported(view.view_id, quorate=False, attainable=True), 0, 0)[0]
    assert (compute_permission(paused).may_act, compute_permission(paused).must_stop) == (False, "")
    resumed = step(paused, QuorumReported(view.view_id, quorate=True), 1, 0)[0]
    assert compute_permission(resumed).may_act
    assert compute_permission(step(resumed, TimePassed(), paused.gap_until_ms, 0)[0]).may_act
    assert compute_permission(step(paused, TimePassed(), paused.gap_until_ms, 0)[0]).must_stop == "no quorum"
