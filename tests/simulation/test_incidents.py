"""Each isolated fault is one incident on every node, and the commands give the same account of it."""

from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace
from tests.simulation.test_recorded_causes import WEB, LoggedCluster

from standfast.alerting.status_problems import complete_status
from standfast.cli.ledger.tests.test_report import keep
from standfast.cli.tests.daemon_double import STATUS
from standfast.cluster.explanation.status import build_cluster_status
from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.rules.incident_reporting import check_one_incident_per_fault
from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.scenario import Scenario, Scheduled
from standfast.devtools.simulation.world import World
from standfast.ledger.incident_text import summarize_incident
from standfast.ledger.incidents import build_incidents
from standfast.ledger.report import build_report
from standfast.ledger.service_location import describe_state_cause, locate_service
from standfast.ledger.tests.small_ledgers import START_MS, UNANSWERED, started, told
from standfast.operations.status_incidents import IncidentReader, add_incident_details
from standfast.wire.health import Place, Problem, ProblemKind, Severity
from standfast.wire.ledger import merge_log_lines

INTERVAL_MS = 70_000
CLUSTERS = (
    {"nodes": 3},
    {"nodes": 2, "two_node": True},
    {"nodes": 3, "structural": True, "policy": 2, "post_fail_delay_s": 2},
)
FILES = (
    '<service name="files" hardrecovery="1"><colocate service="web"/><script name="f" file="/f"/></service>'
)


def draw_isolated_faults(seed: int) -> Scenario:
    rng, cluster = Random(seed), CLUSTERS[seed % len(CLUSTERS)]
    nodes = range(1, cluster["nodes"] + 1)
    drawn = [
        faults.Crash(rng.choice(nodes), 8000),
        faults.Cut((rng.choice(nodes),), 8000),
        faults.Freeze(rng.choice(nodes), 8000),
        faults.KillDaemon(rng.choice(nodes), 1000),
        faults.AskVotes(1, "kill", 0, 2, 8000),
        faults.PowerCut(tuple(rng.randint(3000, 5000) for _ in nodes)),
        faults.ServiceDies(rng.randrange(3)),
        faults.CrashLoop(rng.randrange(3), 8000),
        faults.InstanceDies(rng.choice(nodes), 0),
    ]
    rng.shuffle(drawn)
    schedule = tuple(Scheduled(20_000 + n * INTERVAL_MS, fault) for n, fault in enumerate(drawn))
    return Scenario(
        seed=seed, services=3, schedule=schedule, faults_end_ms=len(drawn) * INTERVAL_MS, **cluster
    )


@pytest.mark.parametrize("seed", range(3))
def test_each_isolated_fault_is_one_incident_on_every_node(seed: int) -> None:
    world = World(draw_isolated_faults(seed))
    world.ledgers.is_kept = True
    assert run_world(world).violations == ()
    merged = world.ledgers.merged_log()

    def judge(lines):
        return check_one_incident_per_fault(world.scenario, world.chronicle, lines, world.time.now_ms).because

    for own in world.ledgers.lines.values():  # a node keeps its own times, and fetches what it has missed
        assert judge(merge_log_lines({line.id: line for line in (*merged, *own)}.values())) == ""
    assert judge([line for line in merged if line.event != "member.online"])


@pytest.mark.parametrize("has_peer_run_on", [True, False])
def test_node_that_boots_during_a_partition_stays_in_its_incident(has_peer_run_on):
    views = {
        "7.3": [
            (10, "member.lost", "vapp2", {"text": UNANSWERED}),
            (10, "fence.victim", "vapp2", {"text": UNANSWERED}),
            (11, "fence.done", "vapp2", {"text": "agent method 1, agent fence_lab", "node": "vapp1"}),
        ],
        "8.4": [
            (21, "daemon.started", "vapp2", {"took_ms": 10_000}),
            (22, "fence.awaited", "vapp1", {"text": "it was absent when the cluster started"}),
            (23, "member.online", "vapp2", {}),
            (28, "fence.began", "vapp1", {"text": "attempt 1 by vapp2"}),
            (29, "fence.failed", "vapp1", {"text": "attempt 1: its peer is alive"}),
            *([] if has_peer_run_on else [(40, "daemon.started", "vapp1", {})]),
            (50, "daemon.ended", "vapp2", {}),
            (52, "daemon.started", "vapp2", {"took_ms": 2000}),
        ],
        "9.5": [(53, "member.joined", "vapp2", {}), (54, "member.online", "vapp2", {})],
    }
    lines = [replace(one, id=view + one.id[3:]) for view, own in views.items() for one in told(*own)]
    incidents = build_incidents(build_report(lines, START_MS, START_MS + 90_000))
    if has_peer_run_on:
        assert [(one.origin, one.until_ms) for one in incidents] == [("vapp2", START_MS + 54_000)]
    else:
        assert "vapp1" in [one.origin for one in incidents]


def read_status(cluster: LoggedCluster):
    return build_cluster_status(
        cluster.world.machines[1].daemon, cluster.state.wall_s, addresses={}, clients=0
    )


def test_services_of_an_expelled_node_are_down_from_the_kill() -> None:
    cluster = LoggedCluster(WEB, FILES)
    cluster.tell(
        "fencing by hand", "ask -r service:web by=1 on=2", "time 40000", "stop_fails service:files 2"
    )
    cluster.tell("ask -R service:files by=1", "time 28000")
    status = read_status(cluster)
    cluster.tell("fenced 2 ok by=1")

    _, incident = build_incidents(cluster.build_report())
    assert summarize_incident(incident) == (
        "an operator on node1 asked to restart files, but the stop of files failed on node2: exit 1; "
        "node2 was fenced by node1; down: files 28 s, web 28 s"
    )
    assert incident.outages[0].shares[-1].why == "waiting for fencing after its stop failed on node2"

    first, victim, third = status.nodes
    delayed = replace(victim, online=True, fencing=replace(victim.fencing, phase="pending"))
    status = complete_status(replace(status, nodes=(first, delayed, third)), (), None)
    assert {one.name: one.condition for one in status.services}["service:web"] == "waiting"
    assert "lost, waiting to be fenced" in [one.state for one in status.problems]


def test_retries_and_later_changes_alter_neither_the_cause_nor_the_start() -> None:
    cluster = LoggedCluster(WEB)
    broken = WEB.replace("<script", '<require attribute="site" equals="b"/><script')
    cluster.write(2, "site", "b")
    cluster.tell("start_fails service:web 1,2,3")
    cluster.update(broken)
    began_s = cluster.world.now_ms // 1000
    cluster.tell("time 5000")
    cluster.update(broken, '<service name="other"/>')
    cluster.tell("time 400000")

    assert "version 2 of" in describe_state_cause(locate_service(cluster.read_log(), "service:web"))
    (incident,) = build_incidents(cluster.build_report())
    problem = add_incident_details(read_status(cluster), [incident]).problems[0]
    assert problem.since_s == began_s
    assert problem.advice.startswith("this began with version 2 by ")
    assert "review it (standfast config diff 1 2), then fix" in problem.advice


def test_service_that_has_never_run_is_down_from_its_first_start() -> None:
    cluster = LoggedCluster()
    cluster.tell("start_fails service:web 1,2,3")
    cluster.update(WEB)
    began_s = cluster.world.now_ms // 1000
    began_wall_s = cluster.state.wall_s
    cluster.tell("time 400000")

    status, incidents = read_status(cluster), build_incidents(cluster.build_report())
    assert add_incident_details(status, incidents).problems[0].since_s == began_s
    assert add_incident_details(status, ()).problems[0].since_s == began_wall_s


def test_crash_loop_is_one_outage_that_can_continue_until_the_service_has_stayed_up() -> None:
    cluster = LoggedCluster(WEB)
    cluster.tell(*("check service:web failed", "time 10000") * 3)
    assert [(one.count, one.recovered_ms) for one in cluster.build_report().outages] == [(3, None)]
    cluster.tell("time 20000")
    assert [(one.ms, one.target, one.is_on_probation) for one in cluster.build_report().outages] == [
        (20_000, "node2", False)
    ]


def test_joining_node_does_not_end_a_crash_loop() -> None:
    cluster = LoggedCluster(WEB)
    cluster.tell("leave 3", *("check service:web failed", "time 5000") * 2, "daemon 3 starts")
    assert [one.recovered_ms is None for one in cluster.build_report().outages] == [True]


@pytest.mark.parametrize(
    ("event", "kind"),
    [
        ("service.partial", ProblemKind.SERVICE_DEGRADED),
        ("service.recoverable", ProblemKind.SERVICE_RECOVERING),
    ],
)
@pytest.mark.parametrize(("reported_s", "shown_s"), [(40, 10), (50, None)])
def test_start_of_a_problem_is_read_from_a_current_event_log(
    tmp_path: Path, event: str, kind: str, reported_s: int, shown_s: int | None
) -> None:
    name, start_s = "service:web", START_MS // 1000
    keep(
        tmp_path,
        told(started(0, name, "vapp1"), *((at_s, event, name, {"node": "vapp1"}) for at_s in (10, 40))),
    )
    problem = Problem(
        severity=Severity.DOWN,
        text="",
        place=Place("services"),
        kind=kind,
        subjects=(name,),
        since_s=start_s + reported_s,
    )
    status = IncidentReader(str(tmp_path), wait_s=60).add_details(
        replace(STATUS, time_s=start_s + 60, problems=(problem,))
    )
    unknown_s = problem.since_s if kind == ProblemKind.SERVICE_RECOVERING else 0
    assert status.problems[0].since_s == (start_s + shown_s if shown_s else unknown_s)
