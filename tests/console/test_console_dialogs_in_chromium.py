"""The console does what its dialogs show, and its pages show the current state: in Chromium, over a slow link.

The tests share one browser and one cluster of three real daemons. Those that power nodes off come last.
"""

import json
import socket
from contextlib import ExitStack
from datetime import datetime
from itertools import pairwise
from time import time

import pytest
from msgspec.json import encode
from msgspec.structs import replace
from tests.console.browser import running_console
from tests.console.chromium import PASSWORD, PROGRAM, running_chromium
from tests.console.stand_ins import stand_ins
from tests.processes.daemon.rig import rig
from tests.processes.daemon.test_service_commands import FAIL_ON_REQUEST, run
from tests.processes.ricci.test_ricci_agent import agent, new_code
from tests.support.waiting import eventually

from standfast.console.pages.timeline import TimelineReport
from standfast.ledger.timeline_rows import TimelineRow, TimelineSegment

pytestmark = [
    pytest.mark.lab,
    pytest.mark.timeout(600),
    pytest.mark.skipif(not PROGRAM, reason="there is no chromium: apt-get install chromium"),
]

LATENCY_MS = 100
WAIT_S = 90
CLUSTER = "/clusters/rig"
CONFIRM = "dialog form[method=post] button"
SAVE = "form[data-validate] .buttons button:not([name])"
DOMAINS = """<failoverdomains><failoverdomain name="front" ordered="1" restricted="1">
<failoverdomainnode name="vapp1" priority="1"/><failoverdomainnode name="vapp2" priority="2"/>
</failoverdomain></failoverdomains>
<service name="shop" domain="front" autostart="0"/><service name="blog" autostart="0"/>"""


@pytest.fixture(scope="module")
def cluster():
    with rig("vapp1", "vapp2", "vapp3") as made:
        services = "".join(made.service(name, FAIL_ON_REQUEST) for name in ("web", "db"))
        made.start(made.conf(DOMAINS + services, join_s=120))
        yield made


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    """The one-time login, and the console's directory."""
    data = tmp_path_factory.mktemp("console") / "data"
    with running_console(data) as lines:
        yield lines[0].strip(), data


@pytest.fixture(scope="module")
def page(cluster, console, tmp_path_factory):
    """A browser that is signed in to a console, with which vapp1 and vapp2 are paired."""
    with running_chromium(tmp_path_factory.mktemp("chromium")) as browser, ExitStack() as agents:
        browser.answer_s_max = WAIT_S
        browser.show(1280, 900)
        browser.sign_in(console[0])
        for node in cluster.nodes[:2]:
            pair(browser, agents.enter_context(agent(node)), new_code(node))
        with browser.delay_responses(LATENCY_MS):
            yield browser


def pair(page, port, code):
    body = json.dumps({"address": f"127.0.0.1:{port}", "code": code})
    headers = '{"content-type": "application/json", "x-forgery-token": document.body.dataset.forgeryToken}'
    request = f'fetch("/api/clusters", {{method: "POST", headers: {headers}, body: {json.dumps(body)}}})'
    assert page.run(f"{request}.then((response) => response.ok)")


def visit(page, path):
    page.run("window.isOld = true")
    page.open(page.run("location.origin") + path)
    page.until("!window.isOld", WAIT_S)


def read(page, selector):
    """Wait for an element, and return its text."""
    element = f"document.querySelector({json.dumps(selector)})"
    page.until(element, WAIT_S)
    return page.run(f"{element}.innerText")


def see(page, selector, text):
    elements = f"[...document.querySelectorAll({json.dumps(selector)})]"
    page.until(f"{elements}.some((one) => one.innerText.includes({json.dumps(text)}))", WAIT_S)


def read_verdict(page):
    return read(page, ".task .verdict:not(.tone-busy)")


def read_planned_node(page):
    return read(page, "dialog .effects td:last-child").split()[-1]


def click_with_mouse(page, selector):
    box = f"document.querySelector({json.dumps(selector)}).getBoundingClientRect()"
    point = page.run(f"(box => [box.x + box.width / 2, box.y + box.height / 2])({box})")
    page.drag(point, point)


def place(cluster, page, **nodes):
    """Move services, and open the list of services once it shows them there."""
    for name, node in nodes.items():
        if cluster.owner(name).name != node:
            run(cluster.nodes[0], f"service move {name} {node}")
    visit(page, f"{CLUSTER}/services")
    for name, node in nodes.items():
        see(page, f"tr.tone-good[data-key='service:{name}']", node)


def open_action(page, key, name):
    link = f"a[href$='/do/{key}?name={name.replace(':', '%3A')}']"
    page.until(f"document.querySelector({json.dumps(link)})", WAIT_S)
    page.click(link)
    read(page, "dialog[open] h1")


def test_move_to_a_node_where_the_start_fails_is_a_failure(cluster, page):
    first, second, _ = cluster.nodes
    place(cluster, page, web="vapp1")
    (fault := second.root / "service-web.fail-start").touch()
    open_action(page, "move", "service:web")
    page.type_in({"target": "vapp2"})
    page.press("Move", within_s=WAIT_S)
    verdict = read_verdict(page)
    fault.unlink()
    assert verdict == "Failed: web runs on vapp3 instead of vapp2"
    assert "web runs on vapp3 instead of vapp2: " in read(page, "dialog .output")
    assert "cannot start today" in read(page, "dialog .output")
    visit(page, "/audit")
    assert "Failed" in read(page, "tbody tr")
    visit(page, f"{CLUSTER}/services/service:web")
    see(page, "[data-key=readiness] [data-key=vapp2]", "the service has failed there")
    run(first, "service disable web")


def test_start_on_another_node_than_the_dialog_showed_is_a_failure(cluster, page):
    open_action(page, "start", "service:web")
    planned = read_planned_node(page)
    (fault := cluster.folder / planned / "service-web.fail-start").touch()
    page.press("Enable")
    verdict = read_verdict(page)
    fault.unlink()
    assert verdict == f"Failed: web runs on {cluster.owner('web').name} instead of {planned}"
    run(cluster.nodes[0], "service cleanup web")


def test_bulk_action_affects_only_the_listed_services(cluster, page):
    place(cluster, page, web="vapp3", db="vapp1")
    visit(page, f"{CLUSTER}/services?node=vapp3")
    page.click("#several [name=all]")
    page.press("Move", "#several")
    page.type_in({"target": "vapp2"})
    see(page, "dialog h1", "Move web to vapp2")
    run(cluster.nodes[0], "service move db vapp3")
    see(page, "tr[data-key='service:db']", "vapp3")
    page.press("Move")
    assert read_verdict(page) == "Done"
    assert [cluster.owner(name).name for name in ("web", "db")] == ["vapp2", "vapp3"]


def test_outdated_plan_is_replaced_by_a_new_one(cluster, page):
    place(cluster, page, web="vapp2")
    open_action(page, "move", "service:web")
    planned = read_planned_node(page)
    run(cluster.nodes[0], f"service move web {planned}")
    page.press("Move")
    assert "the plan has changed" in read(page, "dialog .wrong")
    assert read(page, "dialog .effects td:last-child").startswith(f"{planned} →")
    assert cluster.owner("web").name == planned
    target = read_planned_node(page)
    page.press("Move")
    assert (read_verdict(page), cluster.owner("web").name) == ("Done", target)


def test_dialog_survives_a_failed_request_and_stays_closed_when_cancelled(page):
    visit(page, f"{CLUSTER}/nodes")
    open_action(page, "drain", "vapp1")
    page.block_urls("*/do/drain*")
    page.type_in({"reason": "new disk"})
    see(page, "dialog .wrong", "Nothing was changed")
    click_with_mouse(page, CONFIRM)
    see(page, "dialog .wrong", "may or may not have been applied")
    page.block_urls()
    assert page.run(f"!document.querySelector('{CONFIRM}').disabled")

    page.insert_text("dialog [name=reason]", "s")
    click_with_mouse(page, "dialog [data-close]")
    assert page.run("document.querySelector('dialog').hasAttribute('aria-busy')"), "the preview is loading"
    page.until("!document.querySelector('dialog[aria-busy]')", WAIT_S)
    assert not page.run("document.querySelector('dialog').open")


@pytest.mark.parametrize(
    "confirm", [lambda page: click_with_mouse(page, CONFIRM), lambda page: page.press_key("Enter")]
)
def test_standby_with_a_reason_begins_at_the_first_confirmation(cluster, page, confirm):
    place(cluster, page, web="vapp2", db="vapp3")
    visit(page, f"{CLUSTER}/nodes")
    open_action(page, "drain", "vapp1")
    page.insert_text("dialog [name=reason]", "-- new disk")
    confirm(page)
    assert read_verdict(page) == "Done"
    assert cluster.nodes[0].sees("vapp1").standby_reason == "-- new disk"
    run(cluster.nodes[0], "node unstandby vapp1 --yes")


def test_broadcast_address_is_refused(page):
    visit(page, f"{CLUSTER}/compose/part?in=rm:/service:blog&kind=ip")
    page.type_in({"a:address": "192.0.2.255/24"})
    page.click(SAVE)
    see(page, ".field-message .tone-bad", "broadcast address of 192.0.2.0/24")


def add_preference(page, service, node):
    visit(page, f"{CLUSTER}/compose/new?form=constraint")
    page.type_in({"a:service": service})
    page.click("[name='a:rule'][value=prefer]")
    page.click(f"[name='a:node'][value={node}]")
    page.click(SAVE)
    page.until("!document.querySelector('form[data-validate]')", WAIT_S)


def test_preference_follows_a_renamed_service(page):
    add_preference(page, "blog", "vapp2")
    visit(page, f"{CLUSTER}/compose/service?service=blog")
    see(page, ".tree", "prefers vapp2")
    page.press("Edit service settings")
    page.type_in({"a:name": "news"})
    page.click(SAVE)
    see(page, "#service", "news")
    see(page, ".tree", "prefers vapp2")
    visit(page, f"{CLUSTER}/compose/remove?service=news")
    page.click("main form[method=post] button")
    page.until("!location.pathname.endsWith('/remove')", WAIT_S)
    visit(page, f"{CLUSTER}/constraints")
    assert "-nodes" not in read(page, "#domains")


def test_service_returns_to_its_shared_domain_without_its_preference(page):
    add_preference(page, "shop", "vapp2")
    visit(page, f"{CLUSTER}/constraints")
    see(page, "#domains", "shop-nodes")
    page.click("li[data-key$='shop#prefer'] button.removal")
    page.until("document.querySelectorAll('#domains li').length === 1", WAIT_S)
    assert read(page, "#domains li > div").split() == [
        "front",
        "vapp1",
        "(1),",
        "vapp2",
        "(2)",
        "ordered",
        "restricted",
        "Used",
        "by",
        "shop",
    ]


def test_webhooks_can_be_told_apart_and_show_their_errors(page):
    with socket.socket() as unused:  # bound, but it refuses connections
        unused.bind(("127.0.0.1", 0))
        host = f"127.0.0.1:{unused.getsockname()[1]}"
        visit(page, "/alerts")
        for name in ("ops", "secret-1234", "secret-5678"):
            page.type_in({"url": f"http://{host}/{name}"})
            page.press("Add")
            see(page, "[aria-labelledby=hooks] li", name[-4:])
        labels = "[...document.querySelectorAll('[aria-labelledby=hooks] li b')].map((one) => one.innerText).sort()"
        assert page.run(labels) == [f"{host}/ops", f"{host}/…1234", f"{host}/…5678"]
        page.click("[aria-labelledby=hooks] li button")
        see(page, "[aria-labelledby=hooks] li .wrong", "the test notification failed")
        for count in (2, 1, 0):
            page.click("[aria-labelledby=hooks] li a")
            see(page, "dialog[open] h1", f"Remove the webhook {host}/")
            page.press("Remove")
            page.until(f"{labels}.length === {count}", WAIT_S)


def test_forms_show_their_results_and_errors(page):
    visit(page, "/alerts")
    page.type_in(
        {"recipients": "a@example.com", "sender": "b@example.com", "host": "localhost", "port": "abc"}
    )
    page.press("Save")
    see(page, "form .wrong", '"abc" is not a valid port')

    visit(page, "/account")
    for result in (("#new-token", "backup"), ("form .wrong", "already exists")):
        page.type_in({"name": "backup"})
        page.press("Create token")
        see(page, *result)
    assert page.run("document.querySelector('main [name=name]').value") == "backup"
    page.type_in({"old": PASSWORD, "new": "the second password"})
    page.press("Change password")
    see(page, ".verdict", "Your password was changed")


@pytest.fixture(scope="module")
def recorded(page, console, tmp_path_factory):
    """The path of a second cluster, in which a service was moved four times, and then failed over."""
    end_ms = int(time() * 1000)
    at_ms = end_ms - 3_600_000
    segments = []
    for number, up_ms in enumerate((300_000, 300_000, 300_000, 300_000, 1_200_000)):
        down_ms, label = 950 if number < 4 else 700, f"vapp{number % 2 + 1}"
        segments.append(TimelineSegment(from_ms=at_ms, until_ms=at_ms + up_ms, is_up=True, label=label))
        at_ms += up_ms + down_ms
        segments.append(
            TimelineSegment(
                from_ms=at_ms - down_ms, until_ms=at_ms, is_up=False, is_planned=number < 4, label=""
            )
        )
    row = TimelineRow("service:web1", tuple(segments))
    report = TimelineReport(since_ms=end_ms - 3_600_000, until_ms=end_ms, timeline=(row,))
    with stand_ins(tmp_path_factory.mktemp("nodes"), console[1] / "client.pem") as nodes:
        node, *_ = nodes.add_cluster("votus", ("vapp1", "vapp2", "vapp3"))
        node.outputs["standfast report --json"] = (encode(report).decode(), 0)
        status = node.report.status
        services = tuple(replace(status.services[0], name=f"service:web{number}") for number in range(7))
        nodes.tell(node, replace(node.report, status=replace(status, services=services)))
        pair(page, node.port, "K7QF-29XM")
        yield "/clusters/votus"


def test_planned_downtime_is_not_added_to_an_outage(page, recorded):
    visit(page, f"{recorded}/story")
    assert read(page, ".lane-word") == "down 0.7 s, planned 3.8 s"


def test_timeline_and_services_are_readable_on_a_phone(page, recorded):
    def list_boxes(selector):
        visible = f"[...document.querySelectorAll('{selector}')].filter((one) => getComputedStyle(one).display !== 'none')"
        return page.run(f"{visible}.map((one) => one.getBoundingClientRect().toJSON())")

    visit(page, f"{recorded}/story")
    assert len(list_boxes(".track text")) == 5
    page.show(390, 844)
    labels = list_boxes(".track text")
    visit(page, f"{recorded}/services")
    rows, width = list_boxes("tbody tr"), page.run("document.documentElement.scrollWidth")
    page.show(1280, 900)
    assert labels
    assert [box for box, following in pairwise(labels) if box["right"] > following["left"]] == []
    assert (sum(box["bottom"] <= 844 for box in rows) >= 3, width) == (True, 390)


def test_history_follows_the_health_and_names_what_was_asked(cluster, page):
    first = cluster.nodes[0]
    place(cluster, page, web="vapp2", db="vapp3")
    for command in ("disable web", "enable web --node vapp1", "freeze db"):
        run(first, f"service {command}")
    visit(page, f"{CLUSTER}/story")
    assert "and then started on vapp1" in read(page, "[aria-label^=Events]")
    run(first, "fence node vapp3 --yes")
    see(page, "header.cluster .state", "1 service down")
    assert page.run("Boolean(document.querySelector('.chart'))")
    visit(page, f"{CLUSTER}/story")
    events = read(page, "[aria-label^=Events]")
    assert ("asked to fence vapp3" in events, "asked to record" in events) == (True, False)


def test_frozen_service_of_a_dead_node_offers_only_what_works(cluster, page):
    visit(page, f"{CLUSTER}/services/service:db")
    assert read(page, ".problem.tone-bad .remedy") == "Unfreeze"
    offered = page.run("[...document.querySelectorAll('.subject a')].map((link) => link.textContent.trim())")
    assert {"Enable", "Move", "Restart", "Disable"}.isdisjoint(offered)
    page.press("Unfreeze", ".problem.tone-bad")
    read(page, "dialog[open] h1")
    page.press("Unfreeze")
    assert read_verdict(page) == "Done"
    assert cluster.owner("db").name != "vapp3"


def cut_power(node):
    """Power a node off before its management agent can notice that the daemon has gone."""
    node.freeze()
    node.power_off()


def test_last_known_state_is_the_latest_report(cluster, page):
    first, second, _ = cluster.nodes
    visit(page, CLUSTER)
    cut_power(second)
    see(page, ".problems", "No quorum")
    cut_power(first)
    see(page, "main > .verdict", "No node is reporting")
    assert "No quorum" in read(page, ".problems")


def test_loss_of_all_nodes_is_listed_by_its_cause_and_beginning(cluster, page):
    first, return_s = cluster.nodes[0], time()
    for node in cluster.nodes:
        node.boot_id = f"{node.name}-boot-2"
        cluster.power.power[node.name] = "on"
        node.power_on()
        node.start()
        eventually(node.status)
    cluster.owner("web")
    with agent(first) as port:
        pair(page, port, new_code(first))
        visit(page, f"{CLUSTER}/story")
    title = read(page, ".events > li > div > p")
    assert ("vapp2" in title, title.endswith("Nodes offline")) == (True, True), title
    began = page.run("document.querySelector('.events > li > time').dateTime")
    assert datetime.fromisoformat(began).timestamp() < return_s - 2
