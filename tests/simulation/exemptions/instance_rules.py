"""Exemptions from the rules about clones, constraints, needless interruptions and false alarms."""

from tests.simulation.exemptions.exemption import (
    APP,
    COPY1,
    COPY2,
    COPY3,
    DB,
    IDLE,
    NOTHING,
    PRIMARY,
    REPLICATED,
    WEB,
    History,
    after,
    colocate,
    define,
    define_db,
    event,
    exemption,
    request,
    separate,
    sequence,
)

from standfast.conf.messaging import Messaging, QuorumDevice
from standfast.conf.policy_model import AttributeRule, Comparison, OnFail, Role
from standfast.devtools.simulation import chronicle as steps
from standfast.resources.special_attributes import INDEPENDENT
from standfast.services.state.probation import PROBATION_MS_MAX
from standfast.wire.health import Place, Problem, ProblemKind, Severity

OTHER = "service:other"
PAUSE, RESUME = event(steps.MachineSuspended, 1), event(steps.MachineResumed, 1)
CUT, REPAIR = event(steps.LinksChanged, ((2, 3),)), event(steps.LinksChanged)


def wait(ms):
    return lambda history: history.wait(ms)


def crash(name, nodeid=1):
    return lambda history: history.crash(name, nodeid)


DISTURBED = [
    event(steps.MembershipChanged, 1, is_active=False),
    sequence(PAUSE, RESUME, wait(2_300)),
    sequence(CUT, REPAIR, wait(2_300)),
]
UNDISTURBED = [sequence(PAUSE, RESUME, wait(2_301)), sequence(CUT, REPAIR, wait(2_301))]


def begin(loose, strict, is_tightened_later):
    """Return a history that begins with the loose or the strict services, and the action that makes them strict."""
    return History(*(loose if is_tightened_later else strict)), lambda history: history.update(*strict)


@exemption("R1 R2 R3 R4", inside=[True], outside=[False])
def later_requirement(is_tightened_later):
    rack = AttributeRule(attribute="rack", comparison=Comparison.DEFINED)
    strict = define(APP, colocate(service=WEB), after(service=WEB), separate(service=OTHER), rack)
    others = define(WEB), define(OTHER)
    history, tighten = begin((*others, define(APP)), (*others, strict), is_tightened_later)
    return history.start(OTHER, 1).assign(APP, 1).then(tighten).launch(APP, 1)


@exemption("K1 K3 K4", inside=[True], outside=[False])
def later_clone_settings(is_tightened_later):
    strict = define_db(copies=2, notify=True, ordered=True)
    history, tighten = begin((define_db(),), (strict,), is_tightened_later)
    history.start(COPY1, 1).wait(1_000).assign(COPY2, 2).assign(COPY3, 3)
    return history.then(tighten).launch(COPY2, 2).launch(COPY3, 3)


@exemption("R5 R6", inside=[True], outside=[False])
def later_stop_policy(is_tightened_later):
    strict = define(WEB, on_fail=OnFail.BLOCK), define(APP, depend=WEB)
    history, tighten = begin((define(WEB), define(APP)), strict, is_tightened_later)
    return history.start(WEB, 1).start(APP, 1).then(tighten).crash(WEB, 1).stop(WEB, 1)


DETACHING = {"replication": REPLICATED, "requires_fencing": False}
NOT_DETACHING = [{"replication": REPLICATED}, {"requires_fencing": False}]


@exemption(
    "K1 R1", inside=[(DETACHING, (1,))], outside=[(DETACHING, (3,)), *((db, (1,)) for db in NOT_DETACHING)]
)
def deposed_primary_and_followers(case):
    settings, victims = case
    history = History(define_db(**settings), define(APP, colocate(service=DB, role=Role.PRIMARY)))
    history.start(COPY1, 1).start(COPY2, 2).start(PRIMARY, 1).start(APP, 1)
    return history.start(PRIMARY, 2, victims=victims)


@exemption(
    "K1 R1",
    inside=[(DETACHING, "failed", 0), (DETACHING, "begun", 3_000)],
    outside=[(DETACHING, "begun", 2_999), *((db, "failed", 0) for db in NOT_DETACHING)],
)
def stuck_primary_and_followers(case):
    settings, demotion, ms = case
    history = History(define_db(**settings), define(APP, colocate(service=DB, role=Role.PRIMARY)))
    history.start(COPY1, 1).start(COPY2, 2).start(PRIMARY, 1).start(APP, 1)
    (history.fail_stop if demotion == "failed" else history.begin_stop)(PRIMARY, 1)
    return history.wait(ms).start(PRIMARY, 2)


@exemption("V1", inside=[(REPLICATED, True)], outside=[(REPLICATED, False), (None, True)])
def second_follower_beside_a_stuck_stop(case):
    replication, is_stopping = case
    follower = define(APP, colocate(service=DB, role=Role.PRIMARY), requires_fencing=False)
    history = History(define_db(replication=replication, requires_fencing=False), follower).start(APP, 1)
    history.wait(60_000)
    return (history.fail_stop(APP, 1) if is_stopping else history).start(APP, 2)


@exemption("K2", inside=[DETACHING], outside=NOT_DETACHING)
def unfenced_copy(settings):
    history = History(define_db(**settings)).start(COPY1, 1).start(COPY2, 2).add(steps.PowerOff, 1)
    return history.start(PRIMARY, 2, victims=(1,))


@exemption("K2", inside=[REPLICATED], outside=[None])
def score_of_a_replica(replication):
    return History(define_db(replication=replication)).start(COPY1, 1).start(PRIMARY, 1, score="-1")


@exemption("K2", inside=[crash(PRIMARY)], outside=[NOTHING])
def lost_role(action):
    return History(define_db()).start(COPY1, 1).start(PRIMARY, 1).then(action).set_state(PRIMARY, 1, None)


def run_two_copies(**clone):
    return History(define_db(**clone)).start(COPY1, 1).start(COPY2, 2).wait(1_000)


def notify(action, nodeid, *, is_pre=True, copies=((COPY1, 1), (COPY2, 2))):
    return sequence(*(event(steps.Notified, host, name, is_pre, action, (nodeid,)) for name, host in copies))


@exemption("K3", inside=DISTURBED, outside=UNDISTURBED)
def disturbed_notification(action):
    return run_two_copies(notify=True).then(action).stop(COPY1, 1)


@exemption("K4", inside=DISTURBED, outside=UNDISTURBED)
def disturbed_restart(action):
    return run_two_copies().then(action).stop(COPY1, 1, "restart").stop(COPY2, 2, "restart")


@exemption("R6", inside=DISTURBED, outside=UNDISTURBED)
def disturbed_recovery(action):
    return History(define(WEB, on_fail=OnFail.BLOCK)).start(WEB, 1).then(action).crash(WEB, 1).stop(WEB, 1)


@exemption("K3", inside=[299], outside=[300])
def copies_that_start_together(ms):
    return History(define_db(notify=True)).start(COPY1, 1).wait(ms).start(COPY2, 2)


@exemption("K3", inside=[COPY1], outside=[COPY2])
def stop_after_a_failed_demotion(name):
    history = run_two_copies(notify=True).then(notify("promote", 1)).start(PRIMARY, 1)
    history.then(notify("promote", 1, is_pre=False), notify("demote", 1)).fail_stop(PRIMARY, 1)
    return history.begin_stop(name, 1 if name == COPY1 else 2)


@exemption(
    "K3",
    inside=[
        event(steps.ServiceActionEnded, 3, COPY3, start=True, ok=False),
        event(steps.StopDecided, 3, COPY3, "stop"),
    ],
    outside=[lambda history: history.finish_start(COPY3, 3)],
)
def post_after_a_failure(action):
    return (
        run_two_copies(notify=True)
        .then(notify("start", 3))
        .assign(COPY3, 3)
        .launch(COPY3, 3)
        .then(action)
        .end()
    )


@exemption("K3", inside=[crash(PRIMARY)], outside=[NOTHING])
def overtaken_start(action):
    history = run_two_copies(notify=True).then(notify("promote", 1)).start(PRIMARY, 1)
    history.then(notify("promote", 1, is_pre=False), notify("start", 3)).assign(COPY3, 3).launch(COPY3, 3)
    return history.then(action).call("notify", COPY1, 1).then(notify("demote", 1))


NEW_DAEMON = sequence(lambda history: history.join(1), wait(1_000))


@exemption(
    "K3 R5",
    inside=[sequence(crash(COPY1), NEW_DAEMON), sequence(event(steps.RunningServiceListLost, 1), NEW_DAEMON)],
    outside=[crash(COPY1), NEW_DAEMON],
)
def leftover(action):
    history = History(define_db(notify=True), define(APP, after(service=DB)))
    return history.start(COPY1, 1).start(APP, 1).then(action).stop(COPY1, 1)


@exemption("K4", inside=[crash(COPY1)], outside=[NOTHING])
def failed_copy(action):
    return run_two_copies(ordered=True).then(action).begin_stop(COPY1, 1, "stop").begin_stop(COPY2, 2, "stop")


@exemption(
    "K4",
    inside=[request("restart", COPY2)],
    outside=[request("restart", DB), sequence(request("restart", COPY2), IDLE)],
)
def copy_restarted_by_name(action):
    return run_two_copies().then(action).stop(COPY1, 1, "restart").stop(COPY2, 2, "restart")


def run_leader(*rules, **settings):
    return History(define(WEB), define(APP, *rules, **settings)).start(WEB, 1)


@exemption("R1 R4", inside=[300], outside=[301])
def planned_stop_of_a_leader(ms):
    history = History(define_db(), define(APP, colocate(service=DB), after(service=DB)))
    return history.start(COPY1, 1).begin_stop(COPY1, 1, "stop").wait(ms).start(APP, 1)


@exemption("R1 R4", inside=[NOTHING], outside=[lambda history: history.assign(PRIMARY, 2)])
def unplanned_end_of_a_leader(action):
    rules = colocate(service=DB, role=Role.PRIMARY), after(service=DB, role=Role.PRIMARY)
    history = History(define_db(), define(APP, *rules)).start(COPY1, 1).start(PRIMARY, 1).stop(PRIMARY, 1)
    return history.then(action).wait(1_000).start(APP, 1)


@exemption("R1 R4", inside=[1], outside=[2])
def primary_in_place_of_a_secondary(nodeid):
    rules = colocate(service=DB, role=Role.SECONDARY), after(service=DB, role=Role.SECONDARY, local=True)
    return History(define_db(), define(APP, *rules)).start(COPY1, 1).start(PRIMARY, 1).start(APP, nodeid)


@exemption("R5", inside=[lambda history: history.start(COPY2, 2).start(PRIMARY, 2)], outside=[NOTHING])
def primary_as_the_remaining_provider(action):
    history = History(define_db(), define(APP, after(service=DB, role=Role.SECONDARY)))
    return history.start(COPY1, 1).start(APP, 3).then(action).stop(COPY1, 1, "stop")


FREEZE = request("freeze", APP)


@exemption(
    "R1 R5",
    inside=[FREEZE, sequence(FREEZE, event(steps.BecameIdle, frozen=(APP,)))],
    outside=[request("freeze", WEB), sequence(FREEZE, IDLE)],
)
def frozen_follower(action):
    history = run_leader(colocate(service=WEB), after(service=WEB)).start(APP, 1)
    return history.then(action).stop(WEB, 1, "relocate").start(WEB, 2)


@exemption("R4", inside=[NOTHING], outside=[lambda history: history.assign(APP, 1)])
def change_of_a_running_dependent(action):
    history = run_leader(depend=WEB, depend_hard=False).start(APP, 1).stop(WEB, 1, "stop").wait(1_000)
    return history.set_state(APP, 1, None).then(action).launch(APP, 1)


@exemption("R4", inside=[PAUSE], outside=[event(steps.MachineSuspended, 3)])
def start_on_a_disturbed_node(action):
    history = History(define(WEB), define(APP, depend=WEB)).start(WEB, 2).assign(APP, 1)
    return history.then(action).stop(WEB, 2, "stop").wait(1_000).launch(APP, 1)


@exemption("R2", inside=[1], outside=[2])
def demoted_copy(promoted_node):
    history = History(define_db(), define(APP, separate(service=DB, role=Role.SECONDARY)))
    history.start(COPY1, 1).start(COPY2, 2).start(PRIMARY, promoted_node).assign(APP, 1)
    return history.stop(PRIMARY, promoted_node, "stop").launch(APP, 1)


@exemption(
    "R5",
    inside=[(OnFail.BLOCK, crash(APP)), (OnFail.RECOVER, lambda history: history.fail_stop(APP, 1))],
    outside=[(OnFail.RECOVER, crash(APP)), (OnFail.BLOCK, NOTHING)],
)
def dependent_that_cannot_stop(case):
    on_fail, action = case
    return run_leader(depend=WEB, on_fail=on_fail).start(APP, 1).then(action).stop(WEB, 1, "stop")


@exemption("R5", inside=[(2, 1), (2, 2)], outside=[(1, 1), (2, 3)])
def unreachable_dependent(case):
    host, disturbed = case
    history = run_leader(depend=WEB).start(APP, host)
    return history.add(steps.MembershipChanged, disturbed, is_active=False).stop(WEB, 1)


@exemption(
    "R5",
    inside=[(crash(WEB), 10_000), (DISTURBED[0], 10_000)],
    outside=[(crash(WEB), 9_999), (DISTURBED[0], 9_999), (NOTHING, 10_000)],
)
def overdue_stop(case):
    action, ms = case
    return run_leader(depend=WEB).start(APP, 1).then(action).wait(ms).stop(WEB, 1)


@exemption("R6", inside=[((INDEPENDENT, "1"),)], outside=[()])
def independent_subtree(attributes):
    service = define(WEB, on_fail=OnFail.BLOCK, resource_attributes=attributes)
    return History(service).start(WEB, 1).crash(WEB, 1).stop(WEB, 1)


@exemption("R6", inside=[(OnFail.FENCE, WEB)], outside=[(OnFail.FENCE, APP), (OnFail.BLOCK, WEB)])
def second_fencing(case):
    on_fail, culprit = case
    history = History(define(WEB, on_fail=on_fail), define(APP)).add(steps.NodeExpelled, 2, culprit)
    return history.start(WEB, 1).crash(WEB, 1).stop(WEB, 1)


def resume(*scope):
    return event(steps.ManagementSwitched, 1, is_suspended=False, scope=scope or None)


@exemption(
    "R6",
    inside=[(crash(WEB), resume()), (crash(WEB), resume(WEB))],
    outside=[(resume(), crash(WEB)), (crash(WEB), resume(APP))],
)
def crash_while_unmanaged(actions):
    return History(define(WEB, on_fail=OnFail.BLOCK)).start(WEB, 1).then(*actions).stop(WEB, 1)


@exemption("R6", inside=[lambda history: history.fail_stop(PRIMARY, 1)], outside=[NOTHING])
def copy_whose_demotion_fails(action):
    database = define(DB, clone=define_db().clone, on_fail=OnFail.BLOCK)
    return History(database).start(COPY1, 1).start(PRIMARY, 1).crash(COPY1, 1).then(action).stop(COPY1, 1)


@exemption("R6", inside=["disable"], outside=["recover"])
def requested_stop(goal):
    return History(define(WEB, on_fail=OnFail.BLOCK)).start(WEB, 1).crash(WEB, 1).stop(WEB, 1, goal)


def fence_after_lost_membership(history):
    return history.wait(10_000).add(steps.MembershipChanged, 1, is_active=False).add(steps.FenceBegan, 3, 1)


@exemption("S8", inside=[((3,), 2)], outside=[((), 2), ((3,), None)])
def majority_of_new_nodes(case):
    new_nodes, lost = case
    history = History(absent=new_nodes).add(steps.DaemonUp, 3)
    return fence_after_lost_membership(history.add(steps.DaemonDown, lost) if lost else history)


@exemption("S8", inside=[(True, 100)], outside=[(False, 100), (True, 6_000)])
def fencing_delayed_by_a_pause(case):
    is_down_before_pause, delay_ms = case
    crash, pause = event(steps.DaemonDown, 3), event(steps.MachineSuspended, 1)
    history = History().then(IDLE, *((crash, pause) if is_down_before_pause else (pause, crash))).join(3)
    return history.then(wait(12_000), event(steps.MachineResumed, 1), wait(delay_ms)).add(
        steps.FenceBegan, 1, 3
    )


@exemption("S8", inside=["votes"], outside=["kill"])
def membership_after_changed_votes(operation):
    return fence_after_lost_membership(History().ask(operation))


def fail_back(earlier=NOTHING, meanwhile=NOTHING, *rules):
    """Return a failback to node 2 within a minute after its boot."""
    history = (
        History(define(WEB, failback_delay_s=60), define(APP, *rules)).start(WEB, 1).add(steps.PowerOn, 2)
    )
    return history.then(earlier).add(steps.StopDecided, 1, WEB, "failback").then(meanwhile).assign(WEB, 2)


@exemption("S8", inside=[(event(steps.ClockChanged, 3), NOTHING), (NOTHING, CUT)], outside=[(CUT, NOTHING)])
def failback_amid_faults(actions):
    return fail_back(*actions)


@exemption("S8", inside=[NOTHING], outside=[lambda history: history.start(APP, 1)])
def failback_for_a_follower(action):
    return fail_back(action, NOTHING, colocate(service=WEB))


def fail_start(name, nodeid=2):
    return event(steps.ServiceActionEnded, nodeid, name, start=True, ok=False)


@exemption(
    "S8",
    inside=[(NOTHING, fail_start(OTHER)), (NOTHING, request("stop", OTHER)), (fail_start(WEB), NOTHING)],
    outside=[(NOTHING, NOTHING), (fail_start(OTHER), NOTHING)],
)
def void_plan(case):
    earlier, later = case
    history = (
        History(define(WEB), define(APP, colocate(service=WEB)), define(OTHER)).start(WEB, 1).start(APP, 1)
    )
    history.then(earlier, IDLE).ask("relocate", WEB).add(steps.PlanShown, ((WEB, 1),))
    return history.then(later).stop(APP, 1)


@exemption("S8", inside=[NOTHING], outside=[lambda history: history.finish_start(WEB, 1)])
def follower_of_a_starting_leader(action):
    history = History(define(WEB), define(APP, colocate(service=WEB))).ask("enable", WEB)
    history.assign(WEB, 1).launch(WEB, 1).then(action)
    return history.start(APP, 1).stop(APP, 1).wait(30_000).start(APP, 1).stop(APP, 1)


@exemption("S8", inside=[("restart", 1)], outside=[("restart", 2), ("relocate", 1)])
def restarted_primary_that_recovers(case):
    goal, recovering = case
    history = History(
        define_db(replication=REPLICATED), define(APP, colocate(service=DB, role=Role.SECONDARY))
    )
    history.start(COPY1, 1).start(COPY2, 2).start(PRIMARY, 1).start(APP, 2).then(IDLE)
    history.ask(goal, PRIMARY).add(steps.PlanShown, ((PRIMARY, 1),)).stop(PRIMARY, 1, goal)
    return history.add(steps.DemotedCopyRecovers, recovering).stop(APP, 2)


@exemption("S8", inside=[2], outside=[1])
def reader_during_repeated_promotions(promoted):
    history = History(define_db(), define(APP, colocate(service=DB, role=Role.SECONDARY))).ask("enable", DB)
    history.start(COPY1, 1).start(COPY2, 2).start(APP, 2).stop(APP, 2).wait(30_000).start(APP, 2)
    return history.assign(PRIMARY, promoted).stop(APP, 2)


@exemption("R6", inside=[(OnFail.FENCE, (3,))], outside=[(OnFail.FENCE, ()), (OnFail.BLOCK, (3,))])
def node_that_has_never_joined(case):
    on_fail, absent = case
    history = History(define(WEB, on_fail=on_fail), absent=absent)
    return history.start(WEB, 1).crash(WEB, 1).stop(WEB, 1, "recover")


@exemption("S8", inside=[(REPLICATED, 1)], outside=[(None, 1), (REPLICATED, 2)])
def reader_of_a_restarted_standby(case):
    replication, host = case
    history = History(
        define_db(replication=replication), define(APP, colocate(service=DB, role=Role.SECONDARY))
    )
    idle = event(steps.BecameIdle, ((COPY1, 1), (COPY2, 2), (APP, host)))
    history.start(COPY1, 1).start(COPY2, 2).start(APP, host).wait(5_000).then(idle)
    return history.crash(COPY1, 1).stop(APP, host).stop(COPY1, 1).start(COPY1, 1).start(APP, host).then(idle)


def show(kind, subject="", *, planned=False, key=""):
    problem = Problem(
        severity=Severity.DANGER,
        text="",
        place=Place("services"),
        kind=kind,
        subjects=(subject,),
        planned=planned,
        key=key,
    )
    return event(steps.ProblemsShown, 1, (problem,))


@exemption("A1", inside=[4_999], outside=[5_000])
def status_of_a_faulty_node(ms):
    return History().then(PAUSE, RESUME, wait(ms), show(ProblemKind.SERVICE_FAILED, WEB))


@exemption(
    "A1",
    inside=[(QuorumDevice(host="arbiter"), "kill"), (None, "votes")],
    outside=[(None, "kill")],
)
def quorum_with_other_votes(case):
    device, operation = case
    return History(messaging=Messaging(device=device)).ask(operation).then(show(ProblemKind.QUORUM_AT_RISK))


@exemption("A1", inside=[REPLICATED], outside=[None])
def replication_problem(replication):
    return History(define_db(replication=replication)).then(show(ProblemKind.REPLICATION, DB))


@exemption(
    "A1",
    inside=[(DETACHING, COPY1, "node1", 3_000), (DETACHING, PRIMARY, "node1", 3_000)],
    outside=[
        (DETACHING, COPY1, "node1", 2_999),
        (DETACHING, COPY1, "node2", 3_000),
        (DETACHING, APP, "node1", 3_000),
        *((db, COPY1, "node1", 3_000) for db in NOT_DETACHING),
    ],
)
def hung_stop_shown_as_failed(case):
    settings, stopped, node, ms = case
    history = History(define_db(**settings), define(APP, requires_fencing=False))
    history.start(COPY1, 1).start(PRIMARY, 1).start(APP, 1).begin_stop(stopped, 1).wait(ms)
    return history.then(show(ProblemKind.WARNING, node, key=f"failed-stop:{node}"))


@exemption("A1", inside=[PROBATION_MS_MAX - 1], outside=[PROBATION_MS_MAX])
def service_on_probation(ms):
    history = History().start(WEB, 1).crash(WEB, 1).stop(WEB, 1).start(WEB, 1)
    return history.wait(ms).then(show(ProblemKind.SERVICE_RECOVERING, WEB))
