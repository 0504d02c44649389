"""The overview's diagram, the forecast on it, and the constraint graphs."""

import re
from itertools import combinations
from random import Random

import pytest
from msgspec.structs import replace

from standfast.conf.checks.validate import validate
from standfast.conf.policy_model import Constraint, Relation
from standfast.conf.syntax.parse import parse_or_report
from standfast.console.pages.cached_queries import _parse_config_outline
from standfast.console.pages.config_outline import ConfigOutline, ServiceOutline, build_config_outline
from standfast.console.pages.constraint_graph import (
    BOX_WIDTH,
    BOXES_MAX,
    group_related_services,
    lay_out_graph,
)
from standfast.console.pages.diagram import build_diagram
from standfast.console.pages.tests.example_clusters import (
    IN_TROUBLE,
    NOW_MS,
    change_status,
    cluster,
    node,
    service,
)
from standfast.console.pages.tests.test_cluster_pages import look, texts
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.pages.timeline import TimelineReport, build_chart
from standfast.console.pages.timeline_events import list_events
from standfast.ledger.absences import Absence
from standfast.ledger.report import OperatorAction, Outage
from standfast.ledger.timeline_rows import TimelineRow, TimelineSegment
from standfast.ledger.unknown_time import UnknownPeriod
from standfast.node.corosync.knet_links import _describe_down_links
from standfast.wire.control.forecast import FailureForecast, FailureKind, ServiceForecast
from standfast.wire.control.protocol import CloneStatus
from standfast.wire.control.replicas import CopyStatus, FailoverRisk, ReplicaStatus
from standfast.wire.health import Check, HealthWarning
from standfast.wire.management.machine_load import MachineLoad
from standfast.wire.replica_agent import ReplicaReport, ReplicaState

NODES = tuple(node(f"vapp{number}", number) for number in (1, 2, 3))
HEALTHY = cluster(
    "shop", NODES, (service("service:web", "started", "vapp1"), service("service:db", "started", "vapp2"))
)


def make_replicated_cluster():
    rows = (
        service("primary:pg", "started", "vapp1", service="service:pg", role="primary"),
        service("copy:pg@vapp1", "started", "vapp1", service="service:pg", role="primary"),
        *(
            service(f"copy:pg@{name}", "started", name, service="service:pg", role="secondary")
            for name in ("vapp2", "vapp3")
        ),
    )
    clone = CloneStatus(
        name="service:pg", state="started", owner="vapp1", last_owner=None, restarts=0, transition_s=0,
        copies=("vapp1", "vapp2", "vapp3"), copies_wanted=3, primaries=("vapp1",), primaries_wanted=1,
    )  # fmt: skip
    copies = (
        CopyStatus(node="vapp1", is_primary=True),
        CopyStatus(
            node="vapp2", is_synchronous=True, lag=3 << 19, report=ReplicaReport(state=ReplicaState.STREAMING)
        ),
        CopyStatus(node="vapp3", report=ReplicaReport(state=ReplicaState.SEEDING, progress=40)),
    )
    replica = ReplicaStatus(
        service="service:pg", policy="degrade", identity="1", term=1, primary="vapp1",
        failover=FailoverRisk.SAFE, text="", copies=copies,
    )  # fmt: skip
    built = cluster("shop", NODES, rows)
    return change_status(built, clones=(clone,), replicas=(replica,), protocol=7)


def test_each_node_shows_its_role_and_replication_lag(tmp_path):
    visitor = Visitor(tmp_path, (make_replicated_cluster(),), NOW_MS)
    assert texts(look(visitor, "/clusters/shop"), "placed") == [
        "pg primary running",
        "pg secondary sync, lag 1.5 MiB",
        "pg secondary seeding, 40%",
    ]


@pytest.mark.parametrize("name", ["service:pg", "copy:pg@vapp2", "primary:pg"])
def test_clone_has_one_table_with_a_menu_in_each_row(tmp_path, name):
    page = look(Visitor(tmp_path, (make_replicated_cluster(),), NOW_MS), f"/clusters/shop/services/{name}")
    (table,) = page.xpath("//main//table")
    assert [[cell.text_content().strip() for cell in row[:-1]] for row in table.find("tbody")] == [
        ["vapp1", "running", "primary", "", "", ""],
        ["vapp2", "running", "secondary", "synchronous", "", "1.5 MiB"],
        ["vapp3", "running", "secondary", "seeding 40%", "", ""],
    ]
    menu = {link.text: link.get("href") for link in table.xpath(".//tr[@data-key='vapp2']//details//a")}
    assert list(menu) == ["Make primary", "Restart", "Disable", "Freeze", "Reload", "Reseed"]
    assert menu["Make primary"] == "/clusters/shop/do/move?name=service%3Apg&target=vapp2"
    assert menu["Reseed"] == "/clusters/shop/do/reseed?name=service%3Apg&node=vapp2&preview=yes"


@pytest.mark.parametrize(
    ("path", "subject"),
    [
        ("services", "service%3Apg"),
        ("services?node=vapp2", "copy%3Apg%40vapp2"),
        ("nodes/vapp2", "copy%3Apg%40vapp2"),
    ],
)
def test_clone_is_one_row_whose_menu_acts_on_what_the_page_is_about(tmp_path, path, subject):
    page = look(Visitor(tmp_path, (make_replicated_cluster(),), NOW_MS), f"/clusters/shop/{path}")
    (row,) = page.xpath("//main//tbody/tr")
    cells = [" ".join(cell.text_content().split()) for cell in row[:3]]
    assert cells == ["pg 3 of 3 copies", "running", "vapp1 primary, vapp2, vapp3"]
    assert row.xpath(".//a[. = 'Disable']/@href") == [f"/clusters/shop/do/stop?name={subject}"]
    assert not re.search(r"(copy|primary|service):pg", page.text_content())


def test_links_quorum_and_load_are_shown(tmp_path):
    (fields,) = _describe_down_links({(2, 1): "vapp2", (3, 1): "vapp3"})
    status = replace(
        HEALTHY.status,
        health=(HealthWarning(node="vapp1", check=Check.LINK, text="reworded", fields=fields),),
        election=replace(HEALTHY.status.election, device_votes_expected=1),
    )
    load = MachineLoad(average=2.5, cpus=8, memory_used=8 << 30, memory_total=32 << 30)
    shown = replace(HEALTHY, status=status, nodes=(replace(HEALTHY.nodes[0], load=load), *HEALTHY.nodes[1:]))
    page = look(Visitor(tmp_path, (shown,), NOW_MS), "/clusters/shop")
    assert texts(page, "down") == ["link 1 down to vapp2, vapp3"]
    assert len(texts(page, "up")) == 5
    assert texts(page, "figure")[2] == "Quorum3 votes, 2 neededquorum device: 0 of 1"
    assert texts(page, "meter") == ["Load2.5 on 8 CPUs", "Memory25% of 32.0 GiB"]


def test_service_on_a_lost_node_does_not_count_as_running(tmp_path):
    lost = cluster(
        "shop", (NODES[0], node("vapp2", 2, online=False, victim=True), NODES[2]), HEALTHY.services
    )
    page = look(Visitor(tmp_path, (lost,), NOW_MS), "/clusters/shop")
    assert texts(page, "figure")[0] == "Services1 of 2 running"
    assert "db waiting" in texts(page, "placed")


def test_selected_node_shows_where_its_services_would_go(tmp_path):
    visitor = Visitor(tmp_path, (HEALTHY,), NOW_MS)
    page = look(visitor, "/clusters/shop?fail=vapp2")
    assert texts(page, "verdict") == ["If vapp2 fails now: 2 services fail over."]
    assert texts(page, "leaving") == ["db → vapp1"]
    assert texts(page, "arriving")[0] == "Would take over 1 db after about 1 s"
    assert texts(look(visitor, "/clusters/shop?fail=nobody"), "verdict") == []


def test_forecast_separates_outages_from_redundant_copies():
    fates = (
        ServiceForecast(service="copy:pg@vapp1", source="vapp1", target=None, is_redundant=True),
        ServiceForecast(
            service="primary:pg", source="vapp1", target=None, because="no standby has caught up"
        ),
    )
    forecast = FailureForecast(kind=FailureKind.NODE, subject="vapp1", fates=fates)
    stranded = build_diagram(make_replicated_cluster(), 1, forecast).stranded
    assert [(one.label, one.note) for one in stranded.shown] == [("pg", "no standby has caught up")]


def test_service_that_restarts_on_its_node_does_not_count_as_a_failover():
    fates = (
        ServiceForecast(service="service:db", source="vapp1", target="vapp2"),
        ServiceForecast(service="service:web", source="vapp2", target="vapp2"),
    )
    diagram = build_diagram(HEALTHY, 1, FailureForecast(kind=FailureKind.NODE, subject="vapp1", fates=fates))
    assert diagram.forecast_summary == "1 service fails over, 1 service restarts"
    assert [card.arriving.total for card in diagram.partitions[0].cards] == [0, 1, 0]


def test_forecast_of_an_earlier_state_is_never_shown_as_current(tmp_path):
    visitor = Visitor(tmp_path, (HEALTHY,), NOW_MS)
    visitor.get("/clusters/shop?fail=vapp2")
    visitor.commands.silent = True
    visitor.console.clusters.shown = (replace(HEALTHY, status=replace(HEALTHY.status, view_id=8)),)
    assert texts(look(visitor, "/clusters/shop?fail=vapp2"), "verdict")[0].endswith("Updating…")
    visitor.now_ms += 2000
    page = look(visitor, "/clusters/shop?fail=vapp2")
    assert "There is no forecast for vapp2: 10.1.4.201:11111: timed out" in texts(page, "verdict")[0]
    assert texts(page, "leaving") == []


def test_failed_query_is_retried(tmp_path):
    visitor = Visitor(tmp_path, (IN_TROUBLE,), NOW_MS)
    visitor.commands.silent = True
    assert "timed out" in visitor.get("/clusters/votus/constraints")[1]
    visitor.commands.silent = False
    visitor.now_ms += 15_000
    assert "There are no constraints" in visitor.get("/clusters/votus/constraints")[1]


CONF = b"""<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes><rm>
<resources><ip address="10.1.4.9"/></resources>
<service name="db"/><service name="alone"/>
<service name="web" depend="service:db" depend_mode="soft"><ip ref="10.1.4.9"/></service>
<service name="proxy"><colocate service="web"/><separate service="db" required="0"/></service>
<service name="reports"><require attribute="site" equals="a"/></service></rm></cluster>"""


def test_configuration_with_a_masked_password_has_an_outline():
    device = '<fencedevices><fencedevice name="bmc" agent="fence_ipmilan" passwd="****"/></fencedevices>'
    outline = _parse_config_outline(CONF.decode().replace("<rm>", f"{device}<rm>"))
    assert outline.services["service:web"].addresses == ("10.1.4.9",)


def test_graph_places_each_service_after_those_that_it_names():
    outline = build_config_outline(validate(parse_or_report(CONF)).cluster)
    assert outline.services["service:web"].addresses == ("10.1.4.9",)
    related, single = group_related_services(outline, "")
    graph = lay_out_graph(outline, related)
    assert [
        (box.name, [rule.text for rule in box.rules]) for box in sorted(graph.boxes, key=lambda box: box.x)
    ] == [
        ("service:db", []),
        ("service:web", ["starts after db (soft)"]),
        ("service:proxy", ["preferably runs apart from db", "runs with web"]),
    ]
    assert (len(graph.edges), single) == (3, ["service:reports"])
    assert group_related_services(outline, "REP") == [single]


@pytest.mark.parametrize("seed", range(10))
def test_boxes_never_overlap_even_with_cycles(seed):
    random = Random(seed)
    names = [f"service:app{number}" for number in range(random.choice((3, 30, 1000)))]
    outline = ConfigOutline(
        services={
            name: ServiceOutline(
                rules=tuple(
                    Constraint(relation=Relation.SEPARATE, service=other) for other in random.sample(names, 2)
                )
            )
            for name in names
        }
    )
    group = group_related_services(outline, "app2")[0]
    graph = lay_out_graph(outline, group)
    assert "service:app2" in [box.name for box in graph.boxes]
    assert (len(graph.boxes), graph.omitted) == (min(len(group), BOXES_MAX), max(0, len(group) - BOXES_MAX))
    assert all(
        box.y > 0 and box.y + box.height < graph.height and box.x + BOX_WIDTH < graph.width
        for box in graph.boxes
    )
    for one, other in combinations(graph.boxes, 2):
        assert one.x != other.x or one.y + one.height < other.y or other.y + other.height < one.y


def test_fencing_is_shown_as_a_sequence(tmp_path):
    page = look(Visitor(tmp_path, (HEALTHY,), NOW_MS), "/clusters/shop/nodes/vapp1/fenced")
    assert page.xpath("//ol[@class='sequence']//b/text()")[2:5] == [
        "The cluster lost vapp1",
        "Attempt 1 by vapp2 succeeded after 0.4 s",
        "vapp1: fenced after 0.5 s",
    ]


def test_time_from_an_earlier_release_is_labelled(tmp_path):
    assert (
        "04:04:50 (node time)"
        in Visitor(tmp_path, (HEALTHY,), NOW_MS).get("/clusters/shop/services/service:web/why")[1]
    )


def test_stale_status_is_not_drawn_as_partitions(tmp_path):
    page = look(Visitor(tmp_path, (HEALTHY,), NOW_MS + 60_000), "/clusters/shop")
    assert texts(page, "label") == ["Last known state"]


def test_history_has_one_event_for_a_maintenance_and_quotes_a_failure_once():
    names = ("copy:web@vapp1", "copy:web@vapp2", "service:db")
    unknown = tuple(
        UnknownPeriod(service=name, from_ms=0, until_ms=32_000, why="maintenance mode") for name in names
    )
    outage = Outage(
        service="service:db",
        from_ms=50_100,
        until_ms=None,
        ms=900,
        why="target is busy",
        unsure_ms=0,
        source="vapp1",
        target="",
        troubles=(),
        steps=(),
    )
    request = OperatorAction(
        at_ms=50_000,
        operator="jo",
        user="jo",
        operation="restart db",
        failure="target is busy",
        command="",
        subject="service:db",
        text="restart db",
        refusal="target is busy",
    )
    report = TimelineReport(since_ms=0, until_ms=51_000, unknown=unknown, outages=(outage,), deeds=(request,))
    assert [(event.subject, event.why) for event in list_events(report)] == [
        ("db", "target is busy"),
        ("jo", "the request failed"),
        ("db, web", "maintenance mode"),
    ]


def test_power_loss_at_an_unknown_time_is_not_shown_as_brief():
    absence = Absence(node="vapp1", from_ms=50_000, until_ms=50_100, why="lost power", unsure_ms=29_900)
    row = TimelineRow("vapp1", (TimelineSegment(from_ms=50_000, until_ms=50_100, is_up=False, label=""),))
    report = TimelineReport(since_ms=0, until_ms=60_000, absences=(absence,), timeline=(row,))
    assert [event.text for event in list_events(report)] == ["was offline for up to 30 s"]
    assert "unknown" in build_chart(report).lanes[0].word
