"""Somebody is told of each problem that lasts, once, and of its end."""

import asyncio
import json
import threading
from collections.abc import Iterator
from functools import partial
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from msgspec.json import encode
from msgspec.structs import replace

from standfast.alerting.alerts import Alert, News, update_alerts
from standfast.alerting.incidents import Incident, add_notifications
from standfast.alerting.mail_message import format_body, format_subject
from standfast.alerting.node_problems import build_device_problem
from standfast.alerting.problem_builder import build_warning
from standfast.alerting.receivers import ReceiverReader
from standfast.alerting.webhook_queue import enqueue_notifications
from standfast.cli.tests.daemon_double import STATUS
from standfast.console.cluster_picture import ClusterPicture
from standfast.console.cluster_view import build_cluster_status_view
from standfast.console.http_errors import RequestError
from standfast.console.pages.tests.example_clusters import NASTY, NOW_MS, WELL, change_status, service
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.status_source import NodeObservation
from standfast.console.store.database import Database
from standfast.console.store.records import Records
from standfast.console.work.alert_watch import AlertNotifier
from standfast.console.work.event_watch import INTERVAL_MS, EventPoller, ReportedEvents
from standfast.console.work.hooks import WebhookManager
from standfast.ledger.absences import Absence
from standfast.ledger.report import Outage
from standfast.wire.health import Check, HealthWarning, Place, Problem, Severity, WarningFields
from standfast.wire.management.ricci import Daemon, NodeReport


def votus(*problems: tuple[Severity, str, str]) -> ClusterPicture:
    found = tuple(
        Problem(severity=severity, text=text, place=Place("services", name))
        for severity, name, text in problems
    )
    return ClusterPicture(
        id="votus", name="votus", problems=found, nodes=(), services=(), quorate=True, config_version=1
    )


def told(*steps: tuple[int, ClusterPicture]) -> list[tuple[int, str, bool]]:
    """What is told when, as a cluster goes through these states at these seconds."""
    known: dict[str, Alert] = {}
    found = []
    for at_s, picture in steps:
        known, news = update_alerts(known, [picture], at_s * 1000)
        found += [(at_s, one.alert.text, one.is_over) for one in news]
    return found


FAILED = (Severity.DOWN, "web", "web has failed")


def test_problem_is_reported_once_though_its_words_change_and_again_when_it_is_over() -> None:
    later = (Severity.DOWN, "web", "web has failed for 12 s")
    steps = ((0, votus(FAILED)), (12, votus(later)), (60, votus(FAILED)), (65, votus()), (80, votus()))
    assert told(*steps) == [(12, "web has failed for 12 s", False), (80, "web has failed", True)]


def test_worry_that_stands_for_days_hides_no_other() -> None:
    def worried(*worries: str) -> ClusterPicture:
        warnings = (build_warning("", WarningFields(text), topic=text) for text in worries)
        return replace(votus(), problems=tuple(warnings))

    releases, disk = "the nodes run different releases: 1 on a; 2 on b", "a: /var is full"
    steps = (
        (0, worried(releases)),
        (20, worried(releases)),
        *((at, worried(releases, disk)) for at in (40, 60)),
    )
    assert told(*steps) == [(20, releases, False), (60, disk, False)]


def test_short_problem_is_not_reported() -> None:
    assert told((0, votus(FAILED)), (5, votus()), (20, votus()), (40, votus())) == []


def test_end_that_does_not_last_is_not_reported() -> None:
    steps = ((0, votus(FAILED)), (10, votus(FAILED)), (15, votus()), (20, votus(FAILED)), (50, votus(FAILED)))
    assert told(*steps) == [(10, "web has failed", False)]


def test_hints_send_no_alert() -> None:
    hint = votus((Severity.HINT, "web", "web is switched off"))
    assert told((0, hint), (60, hint)) == []


def having(*problems: Problem) -> ClusterPicture:
    return replace(votus(), problems=problems)


def outage(key: str, *subjects: str, **more: object) -> Problem:
    text = f"{' '.join(subjects)} down"
    found = Problem(severity=Severity.DOWN, text=text, place=Place("services"), key=key, subjects=subjects)
    return replace(found, **more)


def test_planned_work_raises_no_alert() -> None:
    planned = having(outage("maintenance", "web", severity=Severity.DANGER, planned=True))
    assert told((0, planned), (60, planned)) == []


def test_problems_in_one_place_begin_and_end_separately() -> None:
    a, b = outage("a", "a"), outage("b", "b")
    steps = ((0, having(a)), (10, having(b, a)), (20, having(b, a)), (30, having(b)), (60, having(b)))
    assert told(*steps) == [(10, "a down", False), (20, "b down", False), (30, "a down", True)]


def test_outage_is_reported_again_when_it_spreads_but_not_when_it_shrinks() -> None:
    one, both = having(outage("disk", "a")), having(outage("disk", "a", "b"))
    steps = ((0, one), (10, one), (20, both), (30, one), (40, both))
    assert told(*steps) == [(10, "a down", False), (20, "a b down", False)]


def test_problem_that_becomes_part_of_a_node_failure_is_resolved_only_with_it() -> None:
    worse = outage("node:vapp1", "vapp1", affected=("a",), place=Place("fencing"))
    risk = having(outage("a", "a", severity=Severity.DANGER))
    steps = ((0, risk), (10, risk), (20, having(worse)), (30, having(worse)), (40, having()))
    assert [(at_s, is_over) for at_s, _, is_over in told(*steps)] == [
        (10, False),
        (30, False),
        (40, True),
        (40, True),
    ]


def test_alert_that_an_earlier_release_has_stored_is_neither_repeated_nor_resolved() -> None:
    stored = Alert(cluster="votus", severity=Severity.DOWN, text="", since_ms=0, seen_ms=0, is_told=True)
    known, news = update_alerts({"votus\nDOWN\nservices\n": stored}, [having(outage("a", "a"))], 60_000)
    assert (news, [one.problem for one in known.values()]) == ((), ["a"])


@pytest.fixture
def received() -> Iterator[tuple[str, list[dict[str, object]]]]:
    """An address on loopback, and what arrives there."""
    found: list[dict[str, object]] = []

    class Chat(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            found.append(json.loads(self.rfile.read(int(self.headers["content-length"]))))
            self.send_response(200 if self.path == "/hook?key=1" else 404)
            self.end_headers()

        def log_message(self, *args: object) -> None:
            pass

    with HTTPServer(("127.0.0.1", 0), Chat) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}", found
        server.shutdown()
        thread.join()


def test_hooks_are_notified_and_one_that_fails_says_why(
    tmp_path: Path, received: tuple[str, list[dict[str, object]]]
) -> None:
    address, found = received
    hooks = WebhookManager(Database(tmp_path / "db"))
    good, bad = hooks.add(f"{address}/hook?key=1"), hooks.add(f"{address}/gone")
    alert = Alert(cluster="votus", severity=Severity.DOWN, text="web has failed", since_ms=1, seen_ms=2)
    asyncio.run(hooks.send_notifications([News(alert, is_over=False)]))
    assert {str(one["text"]) for one in found} == {"votus: web has failed"}
    assert {hook.id: hook.fault for hook in hooks.all()} == {
        good.id: "",
        bad.id: "HTTP status 404",
    }


def test_only_addresses_of_programs_are_taken(tmp_path: Path) -> None:
    hooks = WebhookManager(Database(tmp_path / "db"))
    with pytest.raises(RequestError, match="invalid webhook URL"):
        hooks.add("file:///etc/passwd")


def test_webhook_form_refuses_a_malformed_url(tmp_path: Path) -> None:
    visitor = Visitor(tmp_path, (), 0)
    status, page = visitor.send("/alerts/hooks", url="http://[bad")
    assert (status, "invalid webhook URL" in page, visitor.console.hooks.all()) == (400, True, ())


def stop_services(count: int) -> ClusterPicture:
    rows = tuple(
        service(f"service:app{number}", "stopped", None, f"cause {number}") for number in range(count)
    )
    return change_status(WELL, services=rows)


def test_many_problems_displace_none_and_are_all_counted() -> None:
    known, _ = update_alerts({}, [stop_services(301)], 0)
    _, news = update_alerts(known, [stop_services(301)], 10_000)
    assert [one.is_over for one in news] == [False] * 301
    summary, *single = enqueue_notifications(enqueue_notifications([], news[:150]), news[150:])
    assert (len(single), summary.is_over, summary.alert.text.split()[0]) == (100, False, "201")
    emailed = add_notifications(Incident(), news, 10_000).news
    assert format_subject(emailed).endswith("and 300 more")
    assert "New problems that are not listed: 101\n" in format_body(emailed, "")
    assert "300 still open; resolved: " in format_subject([replace(news[0], is_over=True)], 300)


@pytest.mark.parametrize(
    ("later", "is_resolved"),
    [
        ([stop_services(0)], True),
        ([replace(WELL, status=None, problems=())], False),
        ([replace(WELL, status=replace(WELL.status, services=None), problems=())], False),
        ([], False),
    ],
    ids=["healthy", "unreachable", "services unknown", "removed"],
)
def test_problem_is_resolved_only_when_the_cluster_says_so(
    tmp_path: Path,
    received: tuple[str, list[dict[str, object]]],
    later: list[ClusterPicture],
    is_resolved: bool,
) -> None:
    visitor, clusters = Visitor(tmp_path, (), 0), [stop_services(1)]
    console, clock_ms = visitor.console, visitor.console.clock_ms
    console.hooks.add(f"{received[0]}/hook?key=1")
    events = EventPoller(visitor.database, console.commands, clock_ms)
    notifier = AlertNotifier(
        visitor.database,
        lambda: clusters,
        clock_ms,
        (console.hooks, console.mail),
        events,
        list_nodes=lambda _: (),
    )
    for step in range(4):
        clusters = later if step >= 2 else clusters
        asyncio.run(notifier.notify())
        visitor.now_ms += 10_000
    assert [one["is_over"] for one in received[1]] == ([False, True] if is_resolved else [False])


def test_brief_problem_before_and_after_a_stop_is_not_sent(
    tmp_path: Path, received: tuple[str, list[dict[str, object]]]
) -> None:
    visitor, stopped = Visitor(tmp_path, (), 0), replace(WELL, status=None, problems=())
    console, clock_ms = visitor.console, visitor.console.clock_ms
    console.hooks.add(f"{received[0]}/hook?key=1")
    events = EventPoller(visitor.database, console.commands, clock_ms)
    steps = [stop_services(1), stopped, stopped, stop_services(1)]
    notifier = AlertNotifier(
        visitor.database,
        lambda: [steps.pop(0)],
        clock_ms,
        (console.hooks, console.mail),
        events,
        list_nodes=lambda _: (),
    )
    while steps:
        asyncio.run(notifier.notify())
        visitor.now_ms += 10_000
    assert received[1] == []


def observe_node(name: str, folder: Path, settings: str, *warned: Check) -> NodeObservation:
    """Return what the console knows of a node with this alerts.toml, whose status has these warnings about it."""
    (folder / "alerts.toml").write_text(settings)
    health = tuple(HealthWarning(node=name, check=check, text="broken") for check in warned)
    report = NodeReport(
        nodename=name,
        cluster="votus",
        config_version=1,
        daemon=Daemon.RUNNING,
        status=replace(STATUS, health=health),
        time_ms=0,
        alert_receivers=ReceiverReader(folder / "alerts.toml").read_current(),
    )
    return NodeObservation(name=name, report=report)


def follow_incident(
    folder: Path,
    url: str,
    problem: ClusterPicture,
    during: list[NodeObservation],
    after: list[NodeObservation],
    *,
    restarts: bool = False,
) -> None:
    """Run a console with one webhook through a problem and its end, while the nodes report `during` and `after`."""
    visitor = Visitor(folder, (), 0)
    console, clock_ms = visitor.console, visitor.console.clock_ms
    console.hooks.add(url)
    events = EventPoller(visitor.database, console.commands, clock_ms)
    cluster, nodes = problem, during
    start_notifier = partial(
        AlertNotifier,
        visitor.database,
        lambda: [cluster],
        clock_ms,
        (console.hooks, console.mail),
        events,
        list_nodes=lambda _: nodes,
    )
    notifier = start_notifier()
    for step in range(4):
        if step == 2:
            cluster, nodes = stop_services(0), after
            notifier = start_notifier() if restarts else notifier
        asyncio.run(notifier.notify())
        visitor.now_ms += 10_000


@pytest.mark.parametrize(
    ("case", "is_sent"),
    [
        ("same webhook", False),
        ("one node without the file", False),
        ("other webhook", True),
        ("nodes differ", True),
        ("invalid file", True),
        ("delivery fails", True),
        ("service stopped", True),
        ("unreachable", True),
        ("no daemon", True),
    ],
)
def test_console_leaves_an_incident_to_nodes_that_notify_the_same_webhook(
    tmp_path: Path, received: tuple[str, list[dict[str, object]]], case: str, is_sent: bool
) -> None:
    url = f"{received[0]}/hook?key=1"
    same, other = f'[[hook]]\nurl = "{url}"\n', f'[[hook]]\nurl = "{url}2"\n'
    working = observe_node("vapp1", tmp_path, same)
    nodes = {
        "same webhook": [working],
        "one node without the file": [working, observe_node("vapp2", tmp_path, "")],
        "other webhook": [observe_node("vapp1", tmp_path, other)],
        "nodes differ": [working, observe_node("vapp2", tmp_path, other)],
        "invalid file": [observe_node("vapp1", tmp_path, f"{same}[")],
        "delivery fails": [observe_node("vapp1", tmp_path, same, Check.ALERT_DELIVERY)],
        "service stopped": [observe_node("vapp1", tmp_path, same, Check.ALERT_SERVICE)],
        "unreachable": [replace(working, fault="timed out")],
        "no daemon": [replace(working, report=replace(working.report, status=None))],
    }[case]
    follow_incident(tmp_path, url, stop_services(1), nodes, [working])
    assert [one["is_over"] for one in received[1]] == ([False, True] if is_sent else [])


@pytest.mark.parametrize("check", [Check.ALERT_DELIVERY, Check.ALERT_SERVICE])
def test_console_sends_the_incident_that_reveals_that_the_nodes_cannot_deliver(
    tmp_path: Path, received: tuple[str, list[dict[str, object]]], check: Check
) -> None:
    url = f"{received[0]}/hook?key=1"
    settings = f'[[hook]]\nurl = "{url}"\n'
    working, failing = (observe_node("vapp1", tmp_path, settings, *warned) for warned in ((), (check,)))
    follow_incident(tmp_path, url, stop_services(1), [working], [failing])
    assert [one["is_over"] for one in received[1]] == [False, True]


@pytest.mark.parametrize("is_sent", [True, False])
def test_restarted_console_sends_an_all_clear_only_for_what_it_has_sent(
    tmp_path: Path, received: tuple[str, list[dict[str, object]]], is_sent: bool
) -> None:
    url = f"{received[0]}/hook?key=1"
    working = observe_node("vapp1", tmp_path, f'[[hook]]\nurl = "{url}"\n')
    during = replace(working, fault="timed out") if is_sent else working
    follow_incident(tmp_path, url, stop_services(1), [during], [working], restarts=True)
    assert [one["is_over"] for one in received[1]] == ([False, True] if is_sent else [])


def test_console_sends_what_no_node_can_know(
    tmp_path: Path, received: tuple[str, list[dict[str, object]]]
) -> None:
    url = f"{received[0]}/hook?key=1"
    nodes = [
        observe_node("vapp1", tmp_path, f'[[hook]]\nurl = "{url}"\n'),
        NodeObservation(name="vapp2", fault="its certificate has changed", fault_code="node-certificate"),
    ]
    problems = build_cluster_status_view("votus", "votus", nodes, None, 0).problems
    follow_incident(
        tmp_path, url, replace(WELL, problems=(*problems, *stop_services(1).problems)), nodes, nodes
    )
    assert [(one["is_over"], "not reporting" in str(one["text"])) for one in received[1]] == [
        (False, True),
        (True, True),
    ]


def test_page_shows_a_clusters_receivers_without_their_secrets(tmp_path: Path) -> None:
    url = "https://jo:s3cret@hooks.slack.com/services/s3cret"
    settings = (
        f'[[hook]]\nurl = "{url}"\n[mail]\nhost = "mail.example.com"\nsender = "a@example.com"\n'
        'recipients = ["oncall@example.com"]\nuser = "jo"\npassword = "s3cret"\n'
    )
    visitor = Visitor(tmp_path, (WELL,), NOW_MS)
    assert "No node has reported its receivers" in visitor.get("/alerts")[1]
    visitor.console.clusters.observations = [observe_node("vapp1", tmp_path, "")]
    assert "This cluster has no receivers" in visitor.get("/alerts")[1]
    visitor.console.clusters.observations = [node := observe_node("vapp1", tmp_path, settings)]
    page = visitor.get("/alerts")[1]
    for text in ("oncall@example.com", "email through mail.example.com", "hooks.slack.com", "format slack"):
        assert text in page
    assert "also a receiver" not in page
    visitor.send("/alerts/hooks", url=url)
    page = visitor.get("/alerts")[1]
    assert f"also a receiver of {WELL.name}" in page
    assert "s3cret" not in page + encode(node).decode()


def test_fencing_and_failovers_are_reported_once_and_planned_moves_never(tmp_path: Path) -> None:
    visitor = Visitor(tmp_path, (WELL,), NOW_MS)
    Records(visitor.database, ReportedEvents).put(
        WELL.id, ReportedEvents(polled_ms=NOW_MS - 60_000, ended_ms={})
    )

    def poll_after_restart() -> list[str]:
        poller = EventPoller(visitor.database, visitor.commands, visitor.console.clock_ms)
        return [one.alert.text for one in asyncio.run(poller.poll([WELL], {}))]

    visitor.commands.silent = True
    assert poll_after_restart() == []
    visitor.commands.silent = False
    first, second = poll_after_restart()
    assert (first[:16], second[:16]) == ("vapp2 was fenced", "vapp1 was fenced")
    assert second.partition("; as a result, ")[2] == (
        f"{NASTY.removeprefix('service:')} was down for 0.2 s and started again on vapp2; "
        "web was down for 0.3 s"  # it has moved since
    )
    assert poll_after_restart() == []
    Records(visitor.database, ReportedEvents).clear()
    assert poll_after_restart() == []  # the history of a newly added cluster
    Records(visitor.database, ReportedEvents).clear()
    visitor.now_ms = 1_797_998_800_000  # 111 s after the fencing of vapp1, and 144 s after that of vapp2
    assert [text[:16] for text in poll_after_restart() if "was fenced" in text] == ["vapp1 was fenced"]


def test_outages_with_one_origin_are_one_event_once_all_have_ended(tmp_path: Path) -> None:
    visitor = Visitor(tmp_path, (WELL,), NOW_MS)
    poller = EventPoller(visitor.database, visitor.commands, visitor.console.clock_ms)
    common = {"from_ms": NOW_MS - 20_000, "ms": 1000, "unsure_ms": 0, "troubles": (), "steps": ()}
    common |= {"source": "vapp1", "target": "vapp2", "why": "no answer", "origin": "service:db"}
    db = Outage(service="service:db", until_ms=NOW_MS - 19_000, is_failure=True, **common)

    def poll(app_until_ms: int | None) -> list[tuple[str, ...]]:
        outages = db, Outage(service="service:app", until_ms=app_until_ms, **common)
        report = {"since_ms": NOW_MS - 600_000, "until_ms": visitor.now_ms, "outages": outages}
        visitor.commands.outputs = {"standfast report": encode(report).decode()}
        news = asyncio.run(poller.poll([WELL], {}))
        visitor.now_ms += INTERVAL_MS
        return [one.alert.subjects for one in news]

    ended_ms = NOW_MS + 2 * INTERVAL_MS - 15_000
    assert [poll(None), poll(None), poll(ended_ms), poll(ended_ms)] == [
        [],
        [],
        [("service:db", "service:app")],
        [],
    ]


@pytest.mark.parametrize(("is_on_probation", "events"), [(True, 0), (False, 1)])
def test_failover_is_no_event_during_its_probation(
    tmp_path: Path, is_on_probation: bool, events: int
) -> None:
    visitor = Visitor(tmp_path, (WELL,), NOW_MS)
    outage = Outage(
        service="service:db", from_ms=NOW_MS - 30_000, until_ms=NOW_MS - 24_000, ms=6000, unsure_ms=0, troubles=(),
        steps=(), source="vapp2", target="vapp1", why="it exited", is_failure=True, is_on_probation=is_on_probation,
    )  # fmt: skip
    report = {"since_ms": NOW_MS - 600_000, "until_ms": NOW_MS, "outages": [outage]}
    visitor.commands.outputs = {"standfast report": encode(report).decode()}
    poller = EventPoller(visitor.database, visitor.commands, visitor.console.clock_ms)
    assert len(asyncio.run(poller.poll([WELL], {}))) == events


def test_failover_without_fencing_is_an_event(tmp_path: Path) -> None:
    visitor = Visitor(tmp_path, (WELL,), NOW_MS)
    lost = Absence(node="vapp2", from_ms=NOW_MS - 30_000, until_ms=None, why="vapp2 was lost")
    outage = Outage(
        service="service:vip", from_ms=lost.from_ms, until_ms=lost.from_ms + 6000, ms=6000, unsure_ms=0,
        troubles=(), steps=(), source="vapp2", target="vapp1", why=lost.why, origin="vapp2",
    )  # fmt: skip
    report = {"since_ms": NOW_MS - 600_000, "until_ms": NOW_MS, "outages": [outage], "absences": [lost]}
    visitor.commands.outputs = {"standfast report": encode(report).decode()}
    poller = EventPoller(visitor.database, visitor.commands, visitor.console.clock_ms)
    assert [one.text for one in asyncio.run(poller.poll([WELL], {}))] == [
        "vip was down for 6.0 s and started again on vapp1: vapp2 was lost"
    ]


def test_fence_device_is_not_resolved_while_its_node_cannot_be_fenced() -> None:
    device = build_device_problem("vapp2", "bmc", "not trusted", "wrong", "bmc is not trusted")
    lost = Problem(severity=Severity.DOWN, text="lost", place=Place("fencing", "vapp2"), subjects=("vapp2",))
    before, during = (replace(votus(), problems=(one,)) for one in (device, lost))
    steps = ((0, before), (12, before), (20, during), (60, during))
    assert told(*steps) == [(12, "bmc is not trusted", False), (60, "lost", False)]
