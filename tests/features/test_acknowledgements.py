"""An acknowledged problem in the status, the alerts and the console."""

import pytest
from msgspec import convert
from msgspec.structs import replace

from standfast.alerting.tests.assessment import assess_status
from standfast.cli.services.status_summary import render_summary
from standfast.cli.services.status_verdict import SummaryStyle
from standfast.console.api.clusters import NewAcknowledgement
from standfast.console.pages.tests.example_clusters import NOW_MS, cluster, node
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.permissions import EVERYTHING, Grants
from standfast.monitoring.tests.looks import look, lose_node, service
from standfast.monitoring.tests.test_node_news import STARTED, STOPPED, told
from standfast.wire.acknowledgements import (
    build_acknowledgement_write,
    list_acknowledgements,
)
from standfast.wire.health import Acknowledgement, ProblemKind, Severity
from standfast.wire.management.ricci import Right
from standfast.wire.protocol_versions import PROTOCOL_VERSION_MIN

NODE = Acknowledgement(
    problem="node:vapp2", reason="<new> board", until_s=100, severity=Severity.DANGER, extent=1
)
WEB = replace(NODE, problem="service:web", severity=Severity.DOWN)
OFFLINE, DOWN = look(STARTED, joined=(1, None)), look(STOPPED)
TEXT = "web: stopped"
API = "/api/clusters/votus/acknowledgements"
REQUEST = {"problem": "node:vapp2", "duration": "2h", "reason": "known"}


def acknowledge(seen, stored, time_s=0):
    attributes = (build_acknowledgement_write(stored.problem, stored),)
    return replace(seen, status=assess_status(replace(seen.status, attributes=attributes, time_s=time_s)))


def test_acknowledged_risk_leaves_the_cluster_healthy_but_an_outage_does_not():
    text = render_summary(acknowledge(OFFLINE, NODE).status, SummaryStyle(columns=200))
    assert all(
        part in text for part in (": healthy (", "1 problem acknowledged", "Acknowledged: <new> board")
    )
    assert ": down (" in render_summary(acknowledge(DOWN, WEB).status, SummaryStyle())


@pytest.mark.parametrize(
    ("kind", "is_covered"), [(ProblemKind.SERVICE_DEGRADED, True), (ProblemKind.SERVICE_UNSTABLE, False)]
)
def test_acknowledgement_of_past_failures_does_not_cover_a_stopped_resource(kind, is_covered):
    stored = replace(WEB, severity=Severity.DANGER, kind=kind)
    problems = acknowledge(look(replace(STARTED, partial=True)), stored).status.problems
    assert [bool(one.acknowledgement) for one in problems if one.key == WEB.problem] == [is_covered]


def test_acknowledged_problem_gets_an_all_clear_only_if_it_was_reported():
    story = (20, acknowledge(DOWN, WEB)), (50, look(STARTED))
    assert told(*story) == []
    assert told((0, DOWN), *story) == [(10, TEXT), (59, f"resolved: {TEXT}")]


def test_problem_is_reported_again_at_the_expiry():
    story = (0, DOWN), (20, acknowledge(DOWN, WEB)), (100, acknowledge(DOWN, WEB, 100))
    assert told(*story) == [(10, TEXT), (100, TEXT)]


@pytest.mark.parametrize(
    ("worse", "stored"),
    [(lose_node(OFFLINE, "vapp2"), NODE), (look(STOPPED, service("service:www", "stopped", None)), WEB)],
)
def test_acknowledgement_does_not_cover_a_worse_problem(worse, stored):
    (problem,) = acknowledge(worse, stored).status.problems
    assert (problem.key, problem.acknowledgement) == (stored.problem, None)


def test_invalid_attributes_are_ignored():
    write = build_acknowledgement_write
    invalid = (
        replace(write("a", None), value="{"),
        write("a", WEB),
        write(WEB.problem, replace(WEB, until_s=10**18)),
    )
    assert list_acknowledgements(invalid) == []


def visit(directory, seen=OFFLINE, grants=EVERYTHING, protocol=PROTOCOL_VERSION_MIN):
    status = replace(assess_status(seen.status), protocol=protocol)
    picture = cluster("votus", (node("vapp1", 1), node("vapp2", 2)), ())
    return Visitor(directory, (replace(picture, status=status, problems=status.problems),), NOW_MS, grants)


@pytest.mark.parametrize("protocol", [0, PROTOCOL_VERSION_MIN])
def test_console_offers_it_only_through_a_node_with_a_state(tmp_path, protocol):
    page = visit(tmp_path, protocol=protocol).get("/")[1]
    assert ("do/acknowledge-problem" in page) == (protocol == PROTOCOL_VERSION_MIN)


def test_viewer_sees_an_acknowledgement_but_changes_none(tmp_path):
    viewer = visit(tmp_path, acknowledge(OFFLINE, NODE), Grants(clusters={"votus": frozenset({Right.VIEW})}))
    page = viewer.get("/")[1]
    assert ("&lt;new&gt; board" in page, "Withdraw" in page, "board" in viewer.get(API)[1]) == (
        True,
        False,
        True,
    )
    assert (viewer.call(API, **REQUEST)[0], viewer.call(f"{API}/withdraw", problem="a")[0]) == (403, 403)


@pytest.mark.parametrize(
    "bad",
    [{"problem": "-n"}, {"duration": "0s"}, {"duration": "soon"}, {"reason": ""}, {"reason": "x" * 201}],
)
def test_api_rejects_bad_input(tmp_path, bad):
    assert visit(tmp_path).call(API, **REQUEST | bad)[0] == 400


@pytest.mark.parametrize("duration", ["90", "1h 30min", "1.5H"])
def test_api_accepts_the_durations_of_the_command_line(duration):
    assert convert(REQUEST | {"duration": duration}, NewAcknowledgement).duration == duration
