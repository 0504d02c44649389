"""Exemptions from the rules about ownership, quorum, fencing, the log, configurations and requests."""

from tests.simulation.exemptions.exemption import (
    APP,
    COPY1,
    COPY2,
    DB,
    IDLE,
    NOTHING,
    WEB,
    History,
    define,
    define_db,
    event,
    exemption,
    request,
    sequence,
)

from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import ActualState
from standfast.wire.operations import Code
from standfast.wire.reasons import ReasonCode

FLOATING = define(WEB, requires_fencing=False)
CUT_OFF = event(steps.StorageAccessLost, 1)
NOT_CUT_OFF = [event(steps.StorageAccessLost, 3), sequence(CUT_OFF, event(steps.StorageAccessRestored, 1))]
PAUSE, DAEMON_EXIT = event(steps.MachineSuspended, 1), event(steps.DaemonDown, 1)
MAINTENANCE = event(steps.ManagementSwitched, 1, is_suspended=True)
ENDED_MAINTENANCE = sequence(MAINTENANCE, event(steps.ManagementSwitched, 1, is_suspended=False))
VOTE_CHANGES = [request("expected"), request("votes"), request("remove")]
LOST_QUORUM = event(steps.QuorumReachability, 1, quorate=False)
FENCING_OF_1 = sequence(
    *(event(steps.StateAtPosition, nodeid, (1, 1, 1), 0) for nodeid in (1, 2, 3)),
    event(steps.FenceBegan, 2, 1),
)


def fail_stop(name, nodeid=1):
    return lambda history: history.fail_stop(name, nodeid)


@exemption("S1 F1", inside=[False], outside=[True])
def false_fencing(is_known):
    history = History().start(WEB, 1).add(steps.FenceBegan, 2, 1).add(steps.FalseFenceReport, 2, 1, is_known)
    return history.add(steps.FenceEnded, 2, 1, ok=True).start(WEB, 2)


@exemption("S1", inside=[COPY2], outside=[DB])
def copies(second):
    return History(define_db()).start(COPY1, 1).start(second, 2)


@exemption("S1", inside=["clusterfs /data"], outside=["fs /data"])
def shared_mount(resource):
    history = History().add(steps.ResourceStateChanged, 1, WEB, resource, ActualState.WHOLE)
    return history.add(steps.ResourceStateChanged, 2, APP, resource, ActualState.WHOLE)


@exemption("S1 K1", inside=[CUT_OFF], outside=NOT_CUT_OFF)
def storage_fencing(action):
    return History().start(WEB, 1).then(action).start(WEB, 2)


@exemption("S5", inside=[CUT_OFF], outside=NOT_CUT_OFF)
def power_loss_after_storage_fencing(action):
    return History().start(WEB, 1).then(action).add(steps.PowerOff, 1).start(WEB, 2)


@exemption("S1", inside=[(1, 2)], outside=[(1, 3), (2, 3)])
def overlap_without_fencing(updated_nodes):
    return History().start(WEB, 1).update(FLOATING, on=updated_nodes).start(WEB, 2)


@exemption("S5", inside=[(1, 2)], outside=[(1, 3), (2, 3)])
def failover_without_fencing(updated_nodes):
    return History().start(WEB, 1).update(FLOATING, on=updated_nodes).add(steps.PowerOff, 1).start(WEB, 2)


@exemption("K1", inside=[WEB], outside=[APP])
def second_instance_without_fencing(name):
    return History(FLOATING, define(APP)).start(name, 1).start(name, 2)


def overlap(action):
    return History(FLOATING, define(APP)).start(WEB, 1).then(action).start(WEB, 2)


@exemption(
    "V1",
    inside=[PAUSE, DAEMON_EXIT, MAINTENANCE, event(steps.LinksChanged, ((1, 2),))],
    outside=[
        event(steps.MachineSuspended, 3),
        sequence(PAUSE, event(steps.MachineResumed, 1)),
        ENDED_MAINTENANCE,
    ],
)
def lost_holder(action):
    return overlap(action).wait(60_000).end()


@exemption("V1", inside=[10_000], outside=[10_001])
def merge_delay(ms):
    return overlap(PAUSE).wait(60_000).add(steps.MachineResumed, 1).wait(ms).end()


def overlap_during_partition():
    return overlap(event(steps.LinksChanged, ((1, 2),))).add(steps.LinksChanged)


@exemption("V1", inside=[(WEB, 30_000)], outside=[(WEB, 30_001), (APP, 30_000)])
def stop_in_progress(case):
    name, ms = case
    return overlap_during_partition().begin_stop(name, 1).wait(ms).end()


@exemption(
    "V1",
    inside=[fail_stop(WEB)],
    outside=[fail_stop(APP), sequence(fail_stop(WEB), lambda history: history.call("start", WEB, 1))],
)
def overlap_after_failed_stop(action):
    return overlap_during_partition().then(action).wait(600_000).end()


@exemption("V2", inside=[request("freeze", WEB), event(steps.LinksChanged, ((2, 3),))], outside=[NOTHING])
def power_loss_after_another_fault(action):
    history = History(FLOATING).start(WEB, 1).add(steps.BecameIdle, ((WEB, 1),)).then(action)
    return history.add(steps.PowerOff, 1).wait(5_001).end()


@exemption("S2", inside=[1_500], outside=[1_501])
def detection_of_lost_quorum(ms):
    return History().then(LOST_QUORUM).wait(ms).start(WEB, 1)


@exemption("S2", inside=[1_500], outside=[1_501])
def detection_of_eviction(ms):
    return History().then(FENCING_OF_1).wait(ms).start(WEB, 1)


@exemption(
    "S2",
    inside=[PAUSE, DAEMON_EXIT, MAINTENANCE, fail_stop(WEB)],
    outside=[
        sequence(PAUSE, event(steps.MachineResumed, 1)),
        event(steps.DaemonDown, 2),
        ENDED_MAINTENANCE,
        fail_stop(APP),
    ],
)
def service_that_cannot_be_stopped(action):
    return History().start(WEB, 1).then(LOST_QUORUM, action).wait(30_001).end()


@exemption("S2", inside=[2], outside=[3])
def two_node_mode(nodes):
    return History(nodes=nodes).then(LOST_QUORUM, FENCING_OF_1).wait(2_000).start(WEB, 1)


@exemption(
    "S2",
    inside=[(change, NOTHING) for change in VOTE_CHANGES],
    outside=[(NOTHING, request("expected")), (request("leave"), NOTHING)],
)
def changed_votes(case):
    earlier, later = case
    return History().then(earlier, LOST_QUORUM, FENCING_OF_1).wait(2_000).start(WEB, 1).then(later)


@exemption("S2", inside=[(2, 3)], outside=[(2,), (3,)])
def forgotten_victim(restarted):
    history = History().then(FENCING_OF_1, *(event(steps.DaemonUp, nodeid) for nodeid in restarted))
    return history.wait(2_000).start(WEB, 1)


@exemption("S2", inside=[(1,)], outside=[(1, 2), (3,)])
def victim_with_the_quorum_disk(members):
    history = History().then(FENCING_OF_1).add(steps.DiskVoteChanged, members[0], members, True, True)
    return history.wait(2_000).start(WEB, 1)


DIVERGENCE = sequence(
    event(steps.StateAtPosition, 1, (1, 1, 5), content=1),
    event(steps.StateAtPosition, 2, (1, 1, 5), content=2),
)
CORRUPTION = event(steps.StateCorrupted, 2)


@exemption("S3", inside=[(CORRUPTION, DIVERGENCE)], outside=[(DIVERGENCE, CORRUPTION)])
def corrupted_state(actions):
    return History().then(*actions)


@exemption("S3", inside=[(1, 1, 5)], outside=[(1, 1, 6), (2, 4, 5)])
def last_entries_before_a_partition(point):
    return History().add(steps.PartitionOnlyEntry, 2, point).then(DIVERGENCE)


def acknowledge(version, content=1, members=(1, 2, 3)):
    writes = (event(steps.ConfigWrittenToDisk, nodeid, version) for nodeid in members)
    return sequence(*writes, event(steps.ConfigUpdateAcknowledged, version, content, members))


def place_file(version):
    return event(steps.ConfigWrittenToDisk, 3, version, by_hand=True)


def lose_files(*nodeids):
    return sequence(*(event(steps.DisklessFilesLost, nodeid) for nodeid in nodeids))


@exemption("S3", inside=[(2, 2)], outside=[(3, 2), (2, 1)])
def updates_on_both_of_two_nodes(case):
    nodes, final_version = case
    history = History(nodes=nodes).then(
        acknowledge(2, content=1, members=(1,)), acknowledge(2, content=2, members=(2,))
    )
    for nodeid in range(1, nodes + 1):
        history.add(steps.ConfigActivatedOnNode, nodeid, final_version, content=1)
    return history.end()


@exemption(
    "S3",
    inside=[place_file(1), lose_files(2, 3)],
    outside=[place_file(3), lose_files(3), sequence(place_file(1), IDLE, acknowledge(3))],
)
def lost_files(action):
    return History().then(acknowledge(2), action).add(steps.ConfigWrittenToDisk, 1, version=1)


@exemption("S3", inside=[3], outside=[2])
def member_without_files(nodeid):
    history = History(nodes=5).then(*(event(steps.ConfigWrittenToDisk, member, 2) for member in (1, 2)))
    return history.then(lose_files(nodeid)).add(steps.ConfigUpdateAcknowledged, 2, 1, (1, 2, 3))


@exemption("S3", inside=[2], outside=[3])
def version_of_a_file_placed_by_hand(version):
    return (
        History().then(place_file(version), acknowledge(2)).add(steps.ConfigActivatedOnNode, 3, 2, content=2)
    )


def start_cold(earlier=NOTHING, later=NOTHING):
    """Return a cold start after which node 1 keeps an older version than node 3 has."""
    history = History().then(earlier, *(event(steps.PowerOff, nodeid) for nodeid in (1, 2, 3)))
    history.add(steps.BootConfigFetched, 3, version=4).join(1).join(3).then(later)
    return history.add(steps.ConfigActivatedOnNode, 1, version=1, content=1).end()


@exemption(
    "C1",
    inside=[{"later": request("update")}, {"later": place_file(2)}],
    outside=[{"earlier": request("update")}, {"earlier": place_file(2)}],
)
def update_after_a_cold_start(actions):
    return start_cold(**actions)


@exemption(
    "S4",
    inside=[DAEMON_EXIT, event(steps.OperatorRequestAbandoned, "stop")],
    outside=[event(steps.DaemonDown, 2), event(steps.OperatorRequestAbandoned, "another")],
)
def request_without_a_receiver(action):
    return History().ask("stop", WEB).then(action).end()


@exemption("S4", inside=[(DB, None)], outside=[(DB, 1), (WEB, None)])
def answer_without_a_node(case):
    name, owner = case
    history = History(define(WEB), define_db()).ask("enable", name)
    return history.add(steps.OperatorRequestAnswered, 1, "enable", Code.SUCCESS, owner)


def fence_from_standby(action, members=(1, 2)):
    history = History(nodes=2).start(WEB, 1).decide("drain", "node2", members=members)
    return history.then(action).add(steps.FenceBegan, 2, 1)


@exemption(
    "S12",
    inside=[event(steps.NodeExpelled, 1, WEB), request("kill"), request("full stop")],
    outside=[event(steps.NodeExpelled, 2, WEB), sequence(request("full stop"), IDLE)],
)
def required_fencing(action):
    return fence_from_standby(action)


@exemption(
    "S12",
    inside=[(NOTHING, (1,)), (lose_files(2), (1, 2))],
    outside=[(NOTHING, (2,)), (lose_files(1), (1, 2))],
)
def standby_that_is_not_stored(case):
    return fence_from_standby(*case)


@exemption("O1", inside=[WEB], outside=[APP])
def later_request(subject):
    return History().decide("disable", WEB).ask("enable", subject).start(WEB, 1)


@exemption("O1", inside=[NOTHING], outside=[event(steps.OperatorRequestAnswered, 1, "enable", Code.FAIL)])
def concurrent_request(action):
    return History().ask("enable", WEB).then(action).decide("disable", WEB).start(WEB, 1)


@exemption("O1", inside=[("freeze", WEB)], outside=[("drain", "node3")])
def freeze_before_the_end_of_node_maintenance(decision):
    history = History().decide(*decision).ask("node maintenance off", "node2")
    return history.add(steps.FreezesAndDrainsObserved, subjects=(WEB, "node3"), in_effect=())


@exemption("O1", inside=[APP], outside=[WEB])
def removed_subject(remaining):
    return (
        History()
        .decide("disable", WEB)
        .update(define(remaining))
        .update(define(WEB), define(APP))
        .start(WEB, 1)
    )


REBOOTS = sequence(event(steps.PowerOff, 1), event(steps.DaemonLeft, 2))


@exemption(
    "O1",
    inside=[(False, REBOOTS), (True, lose_files(1, 2))],
    outside=[(False, event(steps.PowerOff, 1)), (True, REBOOTS), (True, lose_files(1))],
)
def decision_that_no_node_keeps(case):
    is_permanent, action = case
    return History().decide("disable", WEB, is_permanent=is_permanent).then(action).start(WEB, 3)


@exemption("O1", inside=[(2, 2)], outside=[(2, 1), (3, 2)])
def absent_node_of_two(case):
    nodes, starter = case
    return History(nodes=nodes).decide("disable", WEB, members=(1,)).start(WEB, starter)


NODE_LOSSES = [event(steps.PowerOff, 3), event(steps.DaemonLeft, 3), event(steps.FenceBegan, 1, 3)]


@exemption(
    "O2",
    inside=[*((NOTHING, 0, loss) for loss in NODE_LOSSES), (NODE_LOSSES[0], 1_999, NOTHING)],
    outside=[(NOTHING, 0, DAEMON_EXIT), (NODE_LOSSES[0], 2_000, NOTHING)],
)
def failure_beside_a_node_loss(case):
    earlier, ms, later = case
    return History().then(earlier).wait(ms).add(steps.DisablePolicyTriggered, WEB).then(later).start(WEB, 2)


@exemption("O2", inside=[(2, 2)], outside=[(3, 2), (2, 1)])
def failure_while_one_of_two_is_off(case):
    nodes, starter = case
    history = History(nodes=nodes).add(steps.PowerOff, 2).wait(2_000).add(steps.DisablePolicyTriggered, WEB)
    return history.add(steps.PowerOn, 2).start(WEB, starter)


@exemption("O2", inside=[WEB], outside=[APP])
def failure_during_a_request(subject):
    return History().ask("enable", subject).add(steps.DisablePolicyTriggered, WEB).start(WEB, 2)


def fence_after_restart(earlier=NOTHING, quiet_ms=20_000, away_ms=3_000, later=NOTHING, back_ms=30_000):
    history = History().then(earlier).add(steps.LinksChanged).wait(quiet_ms).then(DAEMON_EXIT).wait(away_ms)
    return history.join(1).then(later).wait(back_ms).add(steps.FenceBegan, 2, 1)


@exemption(
    "D1",
    inside=[{"quiet_ms": 19_999}, {"away_ms": 3_001}, {"back_ms": 30_001}, {"later": request("stop", WEB)}],
    outside=[{}],
)
def restart_that_is_not_the_only_event(case):
    return fence_after_restart(**case)


@exemption(
    "D1",
    inside=[NOTHING, lambda history: history.stop(APP, 1)],
    outside=[lambda history: history.stop(WEB, 1), lambda history: history.add(steps.PowerOff, 1).join(1)],
)
def restart_after_a_failed_stop(action):
    return fence_after_restart(earlier=sequence(fail_stop(WEB), action))


@exemption("N1", inside=[True], outside=[False])
def outnumbered_node(outnumbered):
    return History().add(steps.DaemonRejected, 1, "another cluster", outnumbered)


@exemption("N1", inside=[3], outside=[2])
def omitted_node(nodeid):
    return (
        History()
        .add(steps.PolicyActivated, History(nodes=2).config)
        .add(steps.DaemonRejected, nodeid, "unknown")
    )


HALTING = str(ReasonCode.JOIN_WHILE_HALTING())


@exemption(
    "N1",
    inside=[(request("full stop"), HALTING)],
    outside=[
        (NOTHING, HALTING),
        (request("full stop"), "another reason"),
        (sequence(request("full stop"), IDLE), HALTING),
    ],
)
def join_during_a_full_stop(case):
    action, text = case
    return History().then(action).add(steps.DaemonRejected, 1, text)


HOLDS_NOTHING = event(steps.NodeHoldsNothing, 1)


@exemption(
    "F1",
    inside=[CUT_OFF, HOLDS_NOTHING],
    outside=[*NOT_CUT_OFF, sequence(HOLDS_NOTHING, event(steps.NodeCameOnline, 1))],
)
def harmless_victim(action):
    return History().then(action).add(steps.FenceBegan, 2, 1).add(steps.FenceEnded, 2, 1, ok=True)


FAILED_ATTEMPT = sequence(
    event(steps.FenceEnded, 2, 1, ok=False),
    *(event(steps.StateAtPosition, nodeid, (1, 1, 1), 0) for nodeid in (2, 3)),
)
NEW_LINKS = event(steps.LinksChanged)


@exemption("F2", inside=[2], outside=[3])
def attempts_before_a_change(attempts_since):
    return History().then(FAILED_ATTEMPT, FAILED_ATTEMPT, NEW_LINKS, *[FAILED_ATTEMPT] * attempts_since)


@exemption("F2", inside=[NOTHING], outside=[event(steps.PowerOff, 3)])
def idle_node_that_awaits_fencing(action):
    return History().add(steps.FenceEnded, 2, 3, ok=False).then(action, NEW_LINKS, *[FAILED_ATTEMPT] * 3)


@exemption("H1", inside=[1], outside=[2])
def resource_stopped_by_hand(nodeid):
    return (
        History().start(WEB, 1).add(steps.StoppedByHand, nodeid, f"script {WEB}", WEB).set_state(WEB, 1, None)
    )


@exemption(
    "I1",
    inside=[MAINTENANCE, request("unfreeze", WEB), event(steps.DaemonUp, 1)],
    outside=[ENDED_MAINTENANCE, request("freeze", WEB), event(steps.DaemonUp, 2)],
)
def probes(action):
    history = History().assign(WEB, 1).launch(WEB, 1).call("status", WEB, 1).call("status", WEB, 1)
    return history.then(action).call("status", WEB, 1)


@exemption(
    "T1", inside=[(event(steps.DaemonUp, 1), 2), (NOTHING, 3)], outside=[(event(steps.DaemonUp, 2), 2)]
)
def time_of_another_state(case):
    action, index = case
    history = History().add(steps.StateAtPosition, 1, (1, 1, 1), 0, cluster_ms=5).then(action)
    return history.add(steps.StateAtPosition, 1, (1, 1, index), 0, cluster_ms=4)


@exemption("M1", inside=[(3, 7, 0)], outside=[(2, 5, 9)])
def newly_formed_cluster(point):
    history = History()
    for nodeid, view in ((1, 5), (2, 6)):
        history.add(steps.StateAtPosition, nodeid, (1, 1, 1), 0).add(
            steps.StateAtPosition, nodeid, (2, view, 2), 0
        )
    return history.add(steps.StateAtPosition, 2, point, 0)


@exemption("Q2", inside=[(1, 15_000, True), (2, 0, False)], outside=[(1, 15_001, True), (2, 0, True)])
def claimed_or_faulty_disk(case):
    excluded, ms, is_healthy = case
    history = (
        History().add(steps.DiskVoteChanged, 1, (1,), True, True).add(steps.DiskClaimWritten, (excluded,))
    )
    return history.wait(ms).add(steps.DiskVoteChanged, 1, (1,), False, is_healthy)


@exemption(
    "W1",
    inside=[(55_000, NOTHING), (55_001, event(steps.OperationBegan))],
    outside=[(55_001, NOTHING)],
)
def outage_outside_the_partitions(case):
    history = History(nodes=2)
    history.now_ms, action = case
    return (
        history.add(steps.ClientReachability, (1, 2))
        .then(action)
        .start(WEB, 1)
        .stop(WEB, 1)
        .wait(16_001)
        .end()
    )
