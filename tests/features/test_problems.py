"""The conditions and problems that a node reports, in a cluster of real state machines."""

import re
from io import StringIO
from types import SimpleNamespace

import pytest
from msgspec import json
from msgspec.structs import replace

from standfast.alerting.alerts import update_alerts
from standfast.alerting.node_problems import find_unproven_fencing
from standfast.alerting.service_summary import count_running_services, summarize_services
from standfast.alerting.tests.assessment import assess_status
from standfast.cli.rhcs import clustat
from standfast.cli.services import status as status_command
from standfast.cli.services.status_summary import render_summary
from standfast.cli.services.status_verdict import SummaryStyle
from standfast.cli.services.wait import assess_progress
from standfast.cluster.explanation.fence_status import build_fence_report
from standfast.cluster.explanation.service_reason import explain_failed_request
from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.forecast.move_plan import forecast_moves
from standfast.cluster.participant_events import RequestSubmitted
from standfast.cluster.state import DrainRequest, NodeMaintenanceRequest
from standfast.cluster.tests.test_clones import Scene, make_clone, make_service
from standfast.cluster.tests.test_requires_quorum import VIP, UnfencedCluster
from standfast.fencing.device_checks import CheckReport
from standfast.fencing.device_failures import DeviceFailure
from standfast.node.control.local_status import add_local_node_notes
from standfast.wire.bans import Ban, build_ban_write
from standfast.wire.control.fencing import FencePath, Proof
from standfast.wire.control.protocol import encode_answer
from standfast.wire.control.replicas import CopyStatus, FailoverRisk, ReplicaStatus
from standfast.wire.health import Cause, CauseKind, Severity, WarningFields
from standfast.wire.replica_agent import ReplicaReport, ReplicaState
from standfast.wire.resource_state import ResourcePart, ResourceState

DOMAIN = (
    '<failoverdomains><failoverdomain name="d" ordered="1"><failoverdomainnode name="node3" priority="1"/>'
    "</failoverdomain></failoverdomains>"
)
DB = DOMAIN + make_service('domain="d"', name="db", script="db")
SHOP = DB + make_service('depend="service:db"', name="app", script="app") + make_clone()
ROLES = make_clone(2, 'primaries="1" notify="0"')


def play(*commands, rm=SHOP, setup=()):
    scene = Scene(rm, "fencing by hand", *setup)
    scene.run(*commands)
    return scene


def get_status(scene):
    return build_cluster_status(scene.world.machines[1].daemon, scene.state.wall_s, addresses={}, clients=0)


def describe(status):
    return [
        (one.kind, one.headline, one.affected, one.remedy and " ".join(one.remedy.command[1:]))
        for one in assess_status(status).problems
    ]


def list_conditions(status):
    return {one.label: one.condition for one in summarize_services(status)}


BOTH = ("service:db", "service:web")
CASES = {
    "healthy": ((), []),
    "lost": (("dies 3",), [("node-lost", "node3: lost, being fenced", BOTH, None)]),
    "fencing failed": (
        ("dies 3", "fenced 3 failed by=1"),
        [("fencing-failed", "node3: lost, fencing failed once", BOTH, "fence confirm node3")],
    ),
    "fenced": (("dies 3", "fenced 3 ok by=1"), [("node-offline", "node3: offline", (), "node start")]),
    "failed stop": (
        ("stop_fails service:db 3", "ask -R service:db by=1"),
        [("service-failed", "db: stop failed on node3", ("service:app",), "service cleanup db")],
    ),
    "standby": (("drain 3 by=1",), [("node-standby", "node3: in standby", (), "node unstandby node3")]),
    "maintenance": (
        ("maintenance on by=1",),
        [("maintenance", "maintenance mode", (), "cluster maintenance off")],
    ),
    "crash loop": (
        ("check service:db failed", "time 31000") * 3,
        [("service-unstable", "db: failed 3 times, most recently on node3", (), "service cleanup db")],
    ),
    "disabled dependency": (
        ("ask -d service:db by=1",),
        [("service-disabled", "db: disabled", ("service:app",), "service enable db")],
    ),
    "frozen": (
        ("ask -Z service:db by=1", "ask -Z service:app by=1"),
        [("service-frozen", "2 services: frozen", (), "service unfreeze app db")],
    ),
}


@pytest.mark.parametrize(("commands", "expected"), CASES.values(), ids=CASES)
def test_one_cause_is_one_problem_with_one_remedy(commands, expected):
    assert describe(get_status(play(*commands))) == expected


def test_node_is_offline_since_its_loss_however_long_the_fencing_took():
    scene = play("dies 3", "time 20000")
    (lost,) = get_status(scene).problems
    scene.run("fenced 3 ok by=1")
    (offline,) = get_status(scene).problems
    assert offline.since_s == lost.since_s <= scene.state.wall_s - 20


def test_offline_node_is_described_without_the_advice_in_its_note():
    status = get_status(play("dies 3", "fenced 3 ok by=1"))
    (problem,) = assess_status(status).problems
    assert problem.text.startswith("node3 is down: it was fenced, and it has not rejoined yet")
    assert "standfast why" in status.nodes[2].note
    assert "standfast why" not in problem.text


def test_warning_has_its_subject():
    status = get_status(play(*("check service:db failed",) * 3))
    assert status.worry_subjects == ("service:db",)


def test_wait_names_only_a_blocker():
    status = get_status(play("agents by hand", "ask -d service:db by=1"))
    pending = assess_progress(status, ("service:app", "service:db"), needs_all_nodes=False).pending
    assert pending[0] == "service:app is stopping"
    assert "it waits for its dependents to stop: service:app" in pending[1]


def test_connection_warning_is_not_split():
    warning = WarningFields("a; b", "c")
    status = build_cluster_status(
        play().world.machines[1].daemon,
        0,
        addresses={},
        clients=0,
        add_local_facts=lambda status: add_local_node_notes(status, (None, warning)),
    )
    (problem,) = (one for one in status.problems if one.key == "connection:node1")
    assert (problem.state, problem.advice, status.nodes[0].note) == ("a; b", "c", "a; b; c")


def test_services_of_a_lost_node_do_not_run():
    status = get_status(play("dies 3"))
    assert list_conditions(status) == {"app": "running", "db": "waiting", "web": "running"}
    assert count_running_services(summarize_services(status)) == (2, 3)
    assert status.clones[0].because == "2 of 3 copies running (node1, node2)"
    assert [row.state for row in status.services if row.owner == "node3"] == ["started", "started"]


def test_problem_of_a_node_keeps_its_key():
    steps = ("dies 3", "fenced 3 failed by=1", "override 3 by=1")
    assert {get_status(play(*steps[:count])).problems[0].key for count in (1, 2, 3)} == {"node:node3"}


def test_services_are_unknown_without_quorum():
    status = get_status(play("cut 1 2,3"))
    assert list_conditions(status) == dict.fromkeys(("app", "db", "web"), "unknown")
    assert [(one.kind, one.cause) for one in status.problems] == [
        ("no-quorum", "node2, node3 are unreachable")
    ]
    assert [one.condition for one in status.nodes] == ["online", "lost", "lost"]


@pytest.mark.parametrize(
    "command",
    ["ask -r service:db by=1", "ask -R service:db by=1", "drain 3 by=1", "ask -s service:app by=1"],
)
def test_planned_work_is_marked_and_raises_no_alarm(command):
    status = get_status(play("agents by hand", command))
    assert {one.planned for one in summarize_services(status) if one.condition != "running"} == {True}
    assert all(one.planned and one.severity is Severity.HINT for one in status.problems)


def test_dependent_of_a_failing_service_is_not_planned():
    status = get_status(play("agents by hand", "check service:db failed"))
    assert not any(one.planned for one in summarize_services(status))
    assert [(one.kind, one.severity) for one in status.problems] == [("service-recovering", Severity.DOWN)]


@pytest.mark.parametrize(("term", "severity"), [(1, Severity.HINT), (2, Severity.DANGER)])
def test_only_the_first_seed_is_planned(term, severity):
    copies = (
        CopyStatus(node="node1", is_primary=True, report=ReplicaReport(state=ReplicaState.PRIMARY)),
        CopyStatus(node="node2", lag=3 << 19, report=ReplicaReport(state=ReplicaState.SEEDING, progress=40)),
    )
    replica = ReplicaStatus(
        service="service:web",
        policy="sync",
        identity="1",
        term=term,
        primary="node1",
        failover=FailoverRisk.UNAVAILABLE,
        text="too few standbys are in sync",
        copies=copies,
    )
    status = assess_status(replace(get_status(play(rm=ROLES)), problems=None, replicas=(replica,)))
    assert [(one.kind, one.severity) for one in status.problems] == [("replication", severity)]
    summary = render_summary(status, SummaryStyle(columns=120))
    assert "primary on node1; secondary on node2 (seeding, 40%, lag 1.5 MiB)" in summary


def test_failures_before_a_change_of_the_service_are_no_problem():
    scene = play(*("check service:db failed", "time 31000") * 3, rm=DB)
    scene.update(DB + make_service(name="other", script="other"))
    assert [one.kind for one in get_status(scene).problems] == ["service-unstable"]
    scene.update(DB.replace("/bin/db", "/bin/fixed"))
    scene.run("daemon 1 dies", "daemon 1 starts", "time 5000")
    assert (get_status(scene).problems, get_status(scene).worries) == ((), ())
    scene.run("time 31000", "check service:db failed")
    assert [one.kind for one in get_status(scene).problems] == ["service-unstable"]


def test_last_member_is_not_told_to_check_its_own_fence_device():
    report = replace(build_fence_report(play().world.machines[1].daemon, (), 0), paths=(), missing=())
    assert [one.key for one in find_unproven_fencing(report)] == ["fencing:unchecked"] * 3
    nodes = tuple(replace(node, member=node.name == "node1") for node in report.nodes)
    assert not list(find_unproven_fencing(replace(report, members=(1,), nodes=nodes)))


def test_failed_fencing_overrides_a_successful_check():
    node = play("dies 3", "fenced 3 failed by=1").world.machines[1].daemon
    state = node.session.state
    paths = tuple(
        FencePath(victim=victim, method="m", device="pdu", agent="fence_story", proof=Proof.UNPROVEN)
        for victim in (2, 3)
    )
    failure = DeviceFailure(nodeid=3, device="pdu", times=1, by=1, at_s=0, round=0, said="timed out")
    report = CheckReport(by=1, round=1, version=1, at_s=0, paths=paths)
    state = replace(state, fence=replace(state.fence, reports=(report,), device_failures=(failure,)))
    found = build_fence_report(replace(node, session=replace(node.session, state=state)), (), 0)
    assert {one.victim: one.path.proof for one in found.paths} == {
        "node2": Proof.UNPROVEN,
        "node3": Proof.FAILED,
    }


def test_wait_continues_until_the_first_probe_is_complete():
    node = play(rm=DB).world.machines[1].daemon
    state = node.session.state
    (record,) = state.services
    new = type(record)(name=record.name, may_run_on=(2,))
    node = replace(node, session=replace(node.session, state=replace(state, services=(new,))))
    status = assess_status(build_cluster_status(node, 0, addresses={}, clients=0))
    outcome = assess_progress(status, None, needs_all_nodes=True)
    assert (outcome.pending, outcome.problems) == (("service:db has not started yet",), ())
    assert [(one.headline, one.planned) for one in status.problems] == [("db: not started yet", True)]


def test_wait_reports_a_failed_stop_once_with_its_remedy():
    status = get_status(play(*CASES["failed stop"][0]))
    assert assess_progress(status, None, needs_all_nodes=False).problems == (
        (
            "service:db is failed: stop failed on node3: exit 1; this affects app; fix the cause, then run: "
            "standfast service cleanup db"
        ),
    )
    (line,) = assess_progress(status, ["service:app"], needs_all_nodes=False).problems
    assert line.startswith("service:app is waiting: ")


def test_failed_stop_has_the_same_cause_and_remedy_in_every_text():
    scene = play(*CASES["failed stop"][0])
    status = get_status(scene)
    (because,) = (row.because for row in status.services if row.state == "failed")
    assert because.startswith("the stop failed on node3: exit 1; ")
    assert re.findall(r"standfast service (\S+)", because) == ["cleanup", "confirm-stopped"]
    assert explain_failed_request("service:db", "the replicated outcome", scene.state) == because
    assert "standfast" not in status.problems[0].text


def test_frozen_service_of_a_fenced_node_is_remedied_by_unfreezing_it():
    problems = describe(get_status(play("ask -Z service:db by=1", "dies 3", "fenced 3 ok by=1", rm=DB)))
    assert problems[0] == ("service-stopped", "db: stopped", (), "service unfreeze db")


def test_freeze_is_planned():
    (problem,) = get_status(play(*CASES["frozen"][0])).problems
    assert (problem.planned, problem.severity) == (True, Severity.HINT)


def begin_node_maintenance():
    scene = play()
    request = NodeMaintenanceRequest(id="on", asked_by=1, nodeid=3, is_on=True)
    scene.world.open_requests[request.id] = 1
    scene.world.feed(scene.world.machines[1], RequestSubmitted(request))
    scene.run("settle")
    return scene


@pytest.mark.parametrize(
    ("begin", "kind"),
    [
        (lambda: play(*CASES["frozen"][0]), "service-frozen"),
        (lambda: play(*CASES["maintenance"][0]), "maintenance"),
        (begin_node_maintenance, "node-maintenance"),
    ],
)
def test_forgotten_freeze_or_maintenance_raises_an_alert(begin, kind):
    scene = begin()

    def list_alarms(hours):
        time_s = scene.state.wall_s + hours * 3600
        status = build_cluster_status(scene.world.machines[1].daemon, time_s, addresses={}, clients=0)
        return [
            problem.kind
            for problem in status.problems
            if not problem.planned and problem.severity is Severity.DANGER
        ]

    assert (list_alarms(3), list_alarms(5)) == ([], [kind])


def test_only_rhcs_output_says_started_while_the_node_is_lost():
    status = get_status(play("dies 3"))

    def read_state(main):
        out = StringIO()
        main(["--json"], lambda _local: encode_answer(status), out, out, clustat.DisplayEnvironment())
        return next(
            row["state"] for row in json.decode(out.getvalue())["services"] if row["name"] == "service:db"
        )

    assert (read_state(status_command.main), read_state(clustat.main)) == ("waiting", "started")


def test_summary_says_that_a_frozen_service_is_not_recovered():
    summary = render_summary(get_status(play(*CASES["frozen"][0])), SummaryStyle())
    assert re.search(r"^\w+ +running +node\d +frozen \(not recovered\)$", summary, re.MULTILINE)


def test_summary_shows_each_service_once_without_internal_names():
    status = get_status(play("ask -r service:db on=2 by=1", rm=DB + ROLES))
    status = replace(status, attributes=(build_ban_write(Ban("primary:web", "node3")),))
    assert render_summary(status, SummaryStyle()) == (
        "Cluster story: healthy (3 of 3 nodes online, 2 of 2 services running)\n"
        "\n"
        "NODE   STATE   SERVICES  NOTES\n"
        "node1  online  1         this node\n"
        "node2  online  2\n"
        "node3  online  0\n"
        "\n"
        "SERVICE  STATE    RUNS ON       NOTES\n"
        "db       running  node2         off its preferred node node3\n"
        "web      running  2 of 2 nodes  primary on node1; secondary on node2; primary\n"
        "                                banned from node3\n"
    )


@pytest.mark.parametrize("commands", [commands for commands, _ in CASES.values()], ids=CASES)
def test_summary_fits_80_columns_and_needs_no_colour(commands):
    status = get_status(play(*commands))
    plain, coloured = (render_summary(status, SummaryStyle(has_colour=one)) for one in (False, True))
    assert max(map(len, plain.splitlines())) <= 80
    assert re.sub(r"\x1b\[\d+m", "", coloured) == plain != coloured


def test_summary_of_a_large_cluster_lists_only_what_needs_attention():
    status = replace(get_status(play(rm=DB)), problems=None)
    (row,) = status.services
    running = (replace(row, name=f"service:app{number}") for number in range(700))
    stopped = (
        replace(
            row,
            name=f"service:{'x' * 60}{number}\x1b",
            state="stopped",
            owner=None,
            because=f"cause {number % 20}",
            cause=Cause(kind=CauseKind.OTHER.value, text=f"cause {number % 20}"),
        )
        for number in range(300)
    )
    status = assess_status(replace(status, services=(*running, *stopped)))
    lines = render_summary(status, SummaryStyle()).splitlines()
    assert lines[0] == "Cluster story: degraded (3 of 3 nodes online, 700 of 1000 services running)"
    assert "Problems not listed: 12; list them with --all" in lines
    assert lines[-1] == "Services not listed: 700 running, 270 stopped; list them with --all"
    assert max(map(len, lines)) <= 80
    assert all(map(str.isprintable, lines))
    assert render_summary(status, SummaryStyle(shows_all=True)).count("  running  ") == 700


def test_only_the_complete_summary_lists_the_parts_of_resources():
    status = get_status(play(rm=DB))
    state = ResourceState(resource="nfsserver:files", parts=(ResourcePart("10.1.4.9", "client", "NFSv3"),))
    status = replace(status, services=(replace(status.services[0], resources=(state,)),))
    line = "nfsserver:files  10.1.4.9: client (NFSv3)"
    assert line in render_summary(status, SummaryStyle(shows_all=True))
    assert line not in render_summary(status, SummaryStyle())


def test_standby_plan_names_an_earlier_failure_on_its_target():
    scene = play("start_fails primary:web 2", "ask -r primary:web on=2 by=1", rm=ROLES)
    plan = forecast_moves(scene.state, DrainRequest(id="d", asked_by=1, nodeid=1, drained=True))
    (move,) = (one for one in plan.moves if one.service == "primary:web")
    assert (move.target, move.because) == ("node2", "although its promotion has failed on node2 before")


def test_failed_stop_needs_no_cleanup_while_its_node_awaits_fencing():
    scene = play(*CASES["failed stop"][0], "dies 3")
    (failed,) = (one for one in assess_status(get_status(scene)).problems if one.kind == "service-failed")
    assert (failed.remedy, failed.cure, failed.advice) == (None, (), "wait until node3 is fenced")
    scene.run("fenced 3 ok by=1")
    assert list_conditions(get_status(scene))["db"] == "running"


def test_complete_summary_shows_the_votes():
    summary = render_summary(get_status(play(rm=DB)), SummaryStyle(shows_all=True))
    assert summary.endswith("Votes: 3 present, 2 needed for quorum, 3 expected\n")


def list_alert_times_s(status, until_s):
    """Return when a cluster that keeps this status sends alerts."""
    cluster, known, times = SimpleNamespace(id="c", name="c", problems=status.problems), {}, []
    for now_s in range(0, until_s, 5):
        known, news = update_alerts(known, [cluster], now_s * 1000)
        times += [now_s] * len(news)
    return times


def test_node_that_has_left_raises_an_alert_only_if_it_outstays_a_reboot():
    status = get_status(play("leave 3"))
    (problem,) = status.problems
    assert (problem.severity, problem.cause) == (Severity.DANGER, "it was stopped, or is rebooting")
    assert list_alert_times_s(status, 400) == [300]


def test_node_that_has_failed_raises_an_alert_at_once_and_must_be_powered_on_first():
    fenced, unfenced = play("dies 3", "fenced 3 ok by=1"), UnfencedCluster(VIP, size=3)
    unfenced.tell("dies 3")
    for status in map(get_status, (fenced, unfenced)):
        assert list_alert_times_s(status, 400) == [10]
        assert status.problems[0].advice.startswith("power node3 on or fix its network")


def test_outage_by_a_node_that_has_left_is_not_delayed():
    status = get_status(play("leave 3"))
    outage = replace(status.problems[0], severity=Severity.DOWN)
    assert list_alert_times_s(replace(status, problems=(outage,)), 60) == [10]
