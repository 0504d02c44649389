"""Pages claim only what the cluster knows, agree with each other, and show the primary commands."""

from pathlib import Path

import pytest
from msgspec import json, to_builtins
from msgspec.structs import replace

from standfast.console.pages.actions.action import format_equivalent_command
from standfast.console.pages.badges import Badge
from standfast.console.pages.fencing.fence_table import fence_rows
from standfast.console.pages.template_functions import summarize_health
from standfast.console.pages.tests import visitor as visitor_module
from standfast.console.pages.tests.example_clusters import change_status, cluster, service
from standfast.console.pages.tests.test_cluster_pages import look, texts
from standfast.console.pages.tests.test_problem_pages import CHECKS, HEALTHY, NODES, ONE, STATES, visit
from standfast.console.pages.timeline import TimelineReport
from standfast.console.pages.timeline_events import list_events
from standfast.ledger.isolation import mark_unknown_without_quorum
from standfast.ledger.report import build_report
from standfast.ledger.tests.small_ledgers import START_MS, started, told
from standfast.ledger.timeline_rows import build_node_rows, build_service_rows
from standfast.wire.control.maintenance import Maintenance
from standfast.wire.control.protocol import CloneStatus
from standfast.wire.ledger import STOPPED_ALONE, Cause, CauseKind

RECORDED = Path(visitor_module.__file__).parent / "recorded"
ALONE = "it can reach no other node"
PICTURE = change_status(cluster("shop", NODES, ()), protocol=7)


def answer_with(visitor, command, output):
    """Let the nodes print `output` for this command."""
    visitor.commands.outputs = {command: output}
    return visitor


def build_isolation_report(status):
    """Return the report of vapp1 a minute after it lost quorum."""
    lines = told(
        *((0, "member.online", one.name, {}) for one in NODES),
        started(0, "service:db", "vapp2"),
        started(0, "service:mail", "vapp1"),
        *(started(0, f"copy:web@{name}", name) for name in ("vapp1", "vapp2")),
        (40, "quorum.lost", "vapp1", {"node": "vapp1", "text": ALONE}),
        (40, STOPPED_ALONE, "service:mail", {"node": "vapp1"}),
        (41, STOPPED_ALONE, "copy:web@vapp1", {"node": "vapp1"}),
    )
    span = START_MS, START_MS + 100_000
    report = build_report(lines, *span)
    rows = (
        *build_service_rows(lines, report.services, report.outages, *span),
        *build_node_rows(lines, *span),
    )
    assert [(one.service, one.running) for one in report.degraded] == [("service:web", 1)]
    report = mark_unknown_without_quorum(report, rows, status)
    return json.encode({**to_builtins(report), "timeline": rows}).decode()


def test_history_without_quorum_knows_nothing_of_other_nodes(tmp_path):
    visitor = answer_with(
        visit(tmp_path, STATES["no quorum"]), "standfast report", build_isolation_report(STATES["no quorum"])
    )
    page = look(visitor, f"{ONE}/story")
    assert dict(zip(texts(page, "lane-name"), texts(page, "lane-word"), strict=True)) == {
        "db": "unknown 1 min",
        "mail": "unknown 1 min",
        "web": "unknown 1 min",
        "vapp1": "no downtime",
        "vapp2": "unknown 1 min",
        "vapp3": "unknown 1 min",
    }
    assert [one.text_content() for one in page.find_class("event-effects")[0]] == [
        "db, mail, vapp2, vapp3, web have been in an unknown state for 1 min Not monitored",
        "mail was down for an unknown time Outage",
    ]
    assert (len(page.find_class("problem")), ALONE in texts(page, "events")[0]) == (1, False)


def test_history_gives_the_cause_of_a_quorum_loss_that_no_problem_explains(tmp_path):
    visitor = answer_with(visit(tmp_path, HEALTHY), "standfast report", build_isolation_report(HEALTHY))
    assert ALONE in texts(look(visitor, f"{ONE}/story"), "events")[0]


@pytest.mark.parametrize("failure", ["service.failed", "service.recoverable"])
def test_failure_of_planned_work_is_named_once(failure):
    lines = told(
        started(0, "service:mail", "vapp2"),
        (10, "operator.asked", "service:mail", {"text": "restart service:mail", "request": "r1"}),
        (10, "service.stopping", "service:mail", {"node": "vapp2", "cause": Cause(CauseKind.REQUEST, "r1")}),
        (11, failure, "service:mail", {"node": "vapp2", "text": "target is busy"}),
    )
    report = json.decode(json.encode(build_report(lines, START_MS, START_MS + 41_000)), type=TimelineReport)
    (why,) = (one.why for event in list_events(report) for one in (event, *event.effects) if one.why)
    assert (why.count("failed on vapp2"), why.endswith("after the failure")) == (1, True)


@pytest.mark.parametrize(
    ("status", "count", "heading"),
    [(HEALTHY, "3", "Services on this node"), (STATES["lost node"], "0", "Services that ran on this node")],
)
def test_services_of_a_lost_node_are_not_said_to_be_on_it(tmp_path, status, count, heading):
    visitor = visit(tmp_path, status)
    assert look(visitor, f"{ONE}/nodes").xpath("string(//tr[@data-key='vapp3']/td[2])") == count
    assert look(visitor, f"{ONE}/nodes/vapp3").findtext(".//*[@id='here']") == heading


@pytest.mark.parametrize(
    ("condition", "place"),
    [("running", "running on vapp1, vapp2"), ("waiting", "waiting; copies on vapp1, vapp2")],
)
def test_clone_is_not_said_to_wait_where_its_copies_run(tmp_path, condition, place):
    copies = tuple(
        service(f"copy:db@{name}", "started", name, service="service:db", role="copy", condition="running")
        for name in ("vapp1", "vapp2")
    )
    clone = json.decode(
        json.encode(
            to_builtins(service("service:db", "started", None, condition=condition))
            | {"copies": ("vapp1", "vapp2"), "copies_wanted": 2, "primaries": (), "primaries_wanted": 0}
        ),
        type=CloneStatus,
    )
    visitor = visit(tmp_path, replace(HEALTHY, services=copies, clones=(clone,), problems=()))
    config = (RECORDED / "config-show-2.txt").read_text(encoding="utf-8")
    config = config.replace('<service name="mail">', '<service name="mail" depend="service:db">')
    page = look(answer_with(visitor, "standfast config show", config), f"{ONE}/constraints")
    assert page.xpath("//*[@data-key='service:db']//*[@class='word']/text()") == [place]


def test_devices_of_the_last_online_node_are_not_called_unchecked():
    report = replace(CHECKS, paths=CHECKS.paths[1:])
    assert fence_rows(report)[0].badge == Badge("unknown", "not checked yet")
    row = fence_rows(replace(report, members=(NODES[0].nodeid,)))[0]
    assert (row.node, row.badge.word, row.text) == (
        "vapp1",
        "unknown",
        "A check requires another online node",
    )


def test_dashboard_does_not_call_unmonitored_clusters_healthy(tmp_path):
    assert look(visit(tmp_path, STATES["maintenance"]), "/").findtext(".//h1") == "Maintenance"
    paused = change_status(PICTURE, maintenance=Maintenance())
    assert summarize_health([PICTURE, paused]) == "1 cluster in maintenance"
    assert summarize_health([PICTURE]) == "Healthy"


def test_placement_gives_only_the_current_reason(tmp_path):
    reason = "it is as suitable as vapp3, and a running service stays where it is"
    why = json.decode((RECORDED / "why.json").read_bytes())
    why["not_on"] = [
        {"node": name, "because": f"{reason}; when it started: {earlier}", "could": True}
        for name, earlier in (("vapp1", "vapp3 was requested"), ("vapp2", "it has more services"))
    ]
    why["current_reasons"] = dict.fromkeys(("vapp1", "vapp2"), reason)
    visitor = answer_with(visit(tmp_path, HEALTHY), "standfast why", json.encode(why).decode())
    (reasons,) = look(visitor, f"{ONE}/services/service:db/why").find_class("elsewhere")
    assert [[one.text_content() for one in row] for row in reasons] == [
        ["vapp1, vapp2", f"eligible {reason}"]
    ]


@pytest.mark.parametrize(
    ("released", "primary"),
    [
        ("standfast node standby a b", "standfast node standby a b"),
        ("fence_ack_manual -O a", "standfast fence confirm a"),
        ("fence_node -v a", "standfast fence node a"),
        ("clusvcadm -c web", "standfast service repair web"),
        ("clusvcadm -u", "standfast service unlock"),
        ("clusvcadm -d web", "clusvcadm -d web"),  # the primary command would disable it permanently
    ],
)
def test_primary_command_is_shown_if_it_has_the_same_effect(released, primary):
    arguments = tuple(released.split())
    assert format_equivalent_command(arguments) == primary


def test_dialogs_show_the_primary_command(tmp_path):
    visitor = visit(tmp_path, HEALTHY)
    page = look(visitor, f"{ONE}/do/drain?name=vapp2")
    assert page.findtext(".//code") == "standfast node standby vapp2 --yes"
    page = look(visitor, f"{ONE}/several?do=shutdown&on:vapp2=yes")
    assert texts(page, "output") == ["standfast node stop # on vapp2"]


@pytest.mark.parametrize(("name", "label"), [("service:db", "db"), ("copy:db@vapp3", "a copy of db")])
def test_confirmation_of_a_stop_has_no_internal_name(tmp_path, name, label):
    failed = service("service:db", "failed", None, unconfirmed_on=("vapp3",))
    visitor = visit(tmp_path, replace(HEALTHY, services=(failed,)))
    answer_with(visitor, "standfast service confirm-stopped", f"{name} would count as stopped on vapp3\n")
    page = look(visitor, f"{ONE}/do/confirm-stopped?name=service:db")
    assert texts(page, "output") == [f"{label} would count as stopped on vapp3"]


def test_reload_is_confirmed_with_the_plan_of_its_command(tmp_path):
    visitor = visit(
        tmp_path, replace(HEALTHY, protocol=7, services=(service("service:web", "started", "vapp1"),))
    )
    answer_with(visitor, "standfast service reload", "nginx:web on vapp1 would be reloaded\n")
    assert texts(look(visitor, f"{ONE}/do/reload?name=service:web"), "output") == [
        "nginx:web on vapp1 would be reloaded"
    ]
