"""The console in a real browser, with nodes that a test directs."""

import json
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from time import monotonic

import pytest
from msgspec.json import encode
from msgspec.structs import replace
from tests.console.browser import running_console
from tests.console.chromium import PROGRAM, Chromium, running_chromium
from tests.console.stand_ins import StandIns, stand_ins, status_of
from tests.support.storage_examples import add_storage

from standfast.console.pages.actions.action import build_preview
from standfast.ids import ServiceName
from standfast.wire.control.protocol import Move, Moves
from standfast.wire.control.service_logs import LogsOutput, NodeLogs, ResourceLog
from standfast.wire.management.ricci import ClusterFiles

pytestmark = [
    pytest.mark.lab,
    pytest.mark.skipif(not PROGRAM, reason="there is no chromium: apt-get install chromium"),
]

NAMES = ("vapp1", "vapp2", "vapp3")
SHOWN_S_MAX = 1.0  # a change is told as it comes, not with the next beat; an idle machine takes 0.1 s
WEB = ServiceName("service:web1")
TREE = "/clusters/votus/compose/service?at=rm%3A%2Fservice%3Ashop"
PATHS = (
    "/",
    "/clusters/votus",
    "/clusters/votus/services/service:web1",
    "/clusters/votus/nodes",
    "/clusters/votus/storage",
    "/clusters/votus/several?do=reboot&on%3Avapp1=yes",
    "/clusters/votus/do/drain?name=vapp1",
    TREE,
    "/clusters/votus/compose/part?at=rm%3A%2Fservice%3Ashop",
    "/clusters/votus/fencing",
    "/audit",
    "/users",
    "/account",
    "/alerts",
)
CONF = """<cluster name="votus" config_version="1">
  <clusternodes>
    <clusternode name="vapp1" nodeid="1"><fence><method name="1"><device name="pdu"/></method></fence></clusternode>
  </clusternodes>
  <fencedevices><fencedevice name="pdu" agent="fence_apc"/></fencedevices>
  <rm><service name="shop"><ip address="10.1.4.9"/><script name="a" file="/a"/><script name="b" file="/b"/></service></rm>
</cluster>"""


@pytest.fixture(scope="module")
def console(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, Path]]:
    """Its one-time login, and its folder."""
    data = tmp_path_factory.mktemp("console") / "data"
    with running_console(data) as lines:
        yield lines[0].strip(), data


@pytest.fixture(scope="module")
def nodes(console: tuple[str, Path], tmp_path_factory: pytest.TempPathFactory) -> Iterator[StandIns]:
    with stand_ins(tmp_path_factory.mktemp("nodes"), console[1] / "client.pem") as found:
        found.add_cluster("votus", NAMES)
        for node in found.nodes.values():
            node.files = ClusterFiles(cluster_conf=CONF, key="")
        yield found


@pytest.fixture(scope="module")
def page(
    console: tuple[str, Path], nodes: StandIns, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Chromium]:
    """A browser that has signed in, and has added the cluster by its forms."""
    login, _ = console
    with running_chromium(tmp_path_factory.mktemp("chromium")) as browser:
        browser.show(1280, 900)
        browser.sign_in(login)
        browser.until("document.querySelector('h1')?.textContent === 'No clusters yet'")
        browser.open(f"{login.partition('/login')[0]}/clusters/add")
        for field, value in {
            "address": f"127.0.0.1:{nodes.nodes['vapp1'].port}",
            "code": "k7qf-29xm",
        }.items():
            browser.run(f"document.querySelector('[name={field}]').value = {json.dumps(value)}")
        browser.click("form.dialog-content button")
        browser.until("document.querySelector('h1')?.textContent === 'votus'")
        browser.until("document.querySelectorAll('.map .node-card').length === 3")
        yield browser


def test_overview_of_three_nodes_and_seven_services_fits_one_screen(page: Chromium, nodes: StandIns) -> None:
    """It still does with all services on one node, and a problem above them."""
    first, before = nodes.nodes["vapp1"], nodes.nodes["vapp1"].report
    status = status_of("votus", NAMES, "vapp1", down=frozenset({"vapp3"}))
    services = tuple(replace(status.services[0], name=f"service:app{number}") for number in range(7))
    page.show(1366, 900)
    nodes.tell(first, replace(before, status=replace(status, services=services)))
    page.until(
        "document.querySelectorAll('.node-card .placed li').length === 7 && document.querySelector('.problem')"
    )
    assert page.run("document.documentElement.scrollHeight") <= 900
    page.show(390, 660)
    assert page.run("document.querySelector('.problem').getBoundingClientRect().top") < 400
    page.show(1366, 900)
    nodes.tell(first, before)
    page.until("!document.querySelector('.map .unheard')")


def test_page_follows_the_cluster_at_once(page: Chromium, nodes: StandIns) -> None:
    first = nodes.nodes["vapp1"]
    page.run("document.querySelector('details.menu').open = true")
    took_s = []
    for down in (frozenset({"vapp3"}), frozenset(), frozenset({"vapp3"})):
        began_s = monotonic()
        nodes.tell(first, replace(first.report, status=status_of("votus", NAMES, "vapp1", down=down)))
        count = len(down)
        page.until(f"document.querySelectorAll('.map .unheard .node-card').length === {count}")
        took_s.append(monotonic() - began_s)
    assert min(took_s) < SHOWN_S_MAX
    assert page.run("document.querySelector('details.menu').open"), "what a person has opened stays open"
    assert "vapp3: offline" in page.run("document.querySelector('.problems').innerText")


def test_log_follows_new_lines(page: Chromium, nodes: StandIns) -> None:
    def write_log(*lines):
        output = LogsOutput(WEB, (NodeLogs(node="vapp1", logs=(ResourceLog("process:web", "/log", lines),)),))
        command = f"standfast service logs {WEB} --lines=50 --json"
        nodes.nodes["vapp1"].outputs[command] = (encode(output).decode(), 0)

    write_log("first")
    page.open(page.run("location.origin") + f"/clusters/votus/services/{WEB}/logs")
    page.until("document.querySelector('pre')?.innerText === 'first'")
    write_log("first", "<b>second")
    page.until("document.querySelector('pre').innerText.endsWith('<b>second')")


def test_late_response_does_not_replace_a_newer_section(page: Chromium) -> None:
    text = page.run("""import("/static/loads.js").then(async ({ loadParts }) => {
      const main = document.createElement("div"), realFetch = fetch, responders = [];
      main.innerHTML = '<section data-load="/" data-state="down"><div data-kept></div></section>';
      window.fetch = () => new Promise((respond) => responders.push(respond));
      loadParts(main);
      main.firstChild.dataset.state = "running";
      main.dispatchEvent(new CustomEvent("standfast:changed"));
      window.fetch = realFetch;
      for (const state of ["running", "down"]) {
        responders.pop()(new Response(`<p class="loaded">${state}</p>`));
        await new Promise((done) => main.addEventListener("standfast:beat", done));
      }
      return main.textContent;
    })""")
    assert text == "running"


def test_dialog_shows_consequences_and_then_the_output(page: Chromium, nodes: StandIns) -> None:
    first = nodes.nodes["vapp1"]
    restart = Move(
        service=WEB, source="vapp1", target="vapp1", keeps_running=False, because="it is restarted on vapp1"
    )
    command = ("standfast", "service", "restart", WEB, "--wait")
    first.outputs[" ".join(build_preview(command))] = (f"{encode(Moves((restart,))).decode()}\n", 0)
    first.outputs[" ".join(command)] = ("Trying to restart <b>service:web1</b>...Success\n", 0)
    page.open(page.run("location.origin") + "/clusters/votus/services")
    page.click("a[href$='/do/restart?name=service%3Aweb1']")
    page.until("document.querySelector('dialog[open] .verdict')")
    assert page.run("document.querySelector('dialog .verdict').innerText") == "1 service is interrupted"
    assert page.run("document.activeElement.textContent.trim()") == "Cancel"
    page.click("dialog form[data-run] button")
    page.until("document.querySelector('dialog .task .verdict')?.innerText === 'Done'")
    assert "<b>service:web1</b>...Success" in page.run("document.querySelector('dialog .output').textContent")
    page.click("dialog [data-close]")
    assert page.run("document.querySelector('dialog').open") is False
    assert command in [call.arguments for call in first.commands]


@pytest.mark.parametrize(
    "link", ["do/move?name=service%3Aweb1", "several?do=move&on%3Aservice%3Aweb1=yes&on%3Aservice%3Aweb4=yes"]
)
def test_target_that_is_confirmed_before_its_preview_is_used(
    page: Chromium, nodes: StandIns, link: str
) -> None:
    first = nodes.nodes["vapp1"]
    nodes.tell(first, replace(first.report, status=status_of("votus", NAMES, "vapp1")))
    page.open(page.run("location.origin") + "/clusters/votus/services")
    page.run(
        f"""document.body.insertAdjacentHTML("afterbegin", '<a id="move" data-dialog href="/clusters/votus/{link}">m</a>')"""
    )
    page.click("#move")
    page.until("document.querySelector('dialog[open] select')")
    earlier = len(first.commands)

    with page.delay_responses(1000):
        page.run("""(() => {
            const target = document.querySelector("dialog select");
            target.value = "vapp3";
            for (const name of ["input", "change"]) target.dispatchEvent(new Event(name, { bubbles: true }));
            document.querySelector("dialog form[method=post] button").click();
        })()""")
        page.until("document.querySelector('dialog .task .verdict')?.innerText === 'Done'")

    moves = [
        call.arguments for call in first.commands[earlier:] if not {"--plan", "--dry-run"} & {*call.arguments}
    ]
    assert moves
    assert all("vapp3" in arguments for arguments in moves)


def test_page_of_a_service_stays_while_the_nodes_agree_on_who_is_left(
    page: Chromium, nodes: StandIns
) -> None:
    first = nodes.nodes["vapp1"]
    before = status_of("votus", NAMES, "vapp1")
    page.open(page.run("location.origin") + "/clusters/votus/services/service:web3")
    page.run("window.isSamePage = true")
    untold = replace(before, services=None, unavailable="Temporary failure; try again")
    nodes.tell(first, replace(first.report, status=untold))
    page.until("document.querySelector('.facts-list dt').textContent === 'Last known state'")
    nodes.tell(
        first, replace(first.report, status=status_of("votus", NAMES, "vapp1", down=frozenset({"vapp3"})))
    )
    page.until("document.querySelector('.facts-list dd').innerText === 'vapp1'")
    assert page.run("window.isSamePage")


def test_nodes_that_are_ticked_stay_so_and_are_asked_together(page: Chromium, nodes: StandIns) -> None:
    first = nodes.nodes["vapp1"]
    page.open(page.run("location.origin") + "/clusters/votus/nodes")
    for name in ("vapp1", "vapp2"):
        page.click(f"input[name='on:{name}']")
    nodes.tell(
        first, replace(first.report, status=status_of("votus", NAMES, "vapp1", down=frozenset({"vapp3"})))
    )
    page.until("document.querySelector('tr[data-key=vapp3].tone-bad')")
    page.press("Rolling reboot")
    page.until("document.querySelector('dialog[open] h1')?.innerText === 'Rolling reboot of vapp1, vapp2'")
    page.press("Cancel")


@pytest.mark.long
def test_page_that_hears_nothing_of_the_console_reports_it_until_it_does(
    page: Chromium, console: tuple[str, Path]
) -> None:
    page.open(page.run("location.origin"))
    (pid,) = (
        int(child)
        for task in Path("/proc/self/task").iterdir()
        for child in (task / "children").read_text().split()
        if str(console[1]) in Path(f"/proc/{child}/cmdline").read_text()
    )
    os.kill(pid, signal.SIGSTOP)
    try:
        page.until("document.documentElement.matches('.is-lost') && !document.querySelector('#lost').hidden")
    finally:
        os.kill(pid, signal.SIGCONT)
    page.until("!document.documentElement.matches('.is-lost') && document.querySelector('#lost').hidden")


def test_resource_is_moved_by_its_buttons_and_by_dragging_it(page: Chromium) -> None:
    """The focus stays with it, and those who do not see it are told where it is."""
    tree = "[...document.querySelectorAll('.tree li')].map((item) => item.dataset.name).join()"
    page.open(page.run("location.origin") + TREE)
    page.click("li[data-name='script b'] button[value=up]")
    page.until(f"{tree} === 'ip 10.1.4.9,script b,script a'")
    page.until("document.activeElement.value === 'up'")
    assert page.run("document.activeElement.closest('li').dataset.name") == "script b"
    page.click("li[data-name='script b'] button[value=in]")
    page.until("document.querySelector('li[data-name=\"ip 10.1.4.9\"] li')")
    page.until("document.getElementById('said').textContent.endsWith('first, within ip 10.1.4.9')")
    page.run("""(() => {
      const [dragged, goal] = ["script a", "ip 10.1.4.9"].map((name) => document.querySelector(`li[data-name="${name}"]`));
      const row = goal.querySelector(".part"), dataTransfer = new DataTransfer();
      const { left, top } = row.getBoundingClientRect();
      const fire = (place, kind) => place.dispatchEvent(
        new DragEvent(kind, { bubbles: true, cancelable: true, dataTransfer, clientX: left + 9, clientY: top + 2 }));
      fire(dragged.querySelector(".grip"), "dragstart"), fire(row, "dragover"), fire(row, "drop");
    })()""")
    page.until(f"{tree} === 'script a,ip 10.1.4.9,script b'")
    assert "has 3 changes" in page.run("document.querySelector('.pending-draft summary').textContent")


def test_no_script_has_failed_and_the_policy_has_refused_nothing(page: Chromium) -> None:
    assert page.run("document.documentElement.className").split() == ["can-copy", "can-drag"]
    # Other tests cause these: a refused form, and the parts of a service's page while no node reports services.
    meant = re.compile(r"status of 400|status of 502 .*/services/service(:|%3A)web3")
    assert [text for text in page.complaints if not meant.search(text)] == []


def test_refused_form_keeps_its_input(page: Chromium) -> None:
    page.open(page.run("location.origin") + "/users")
    page.type_in({"name": "eva", "password": "short"})
    page.press("Add")
    page.until("document.querySelector('main .wrong')?.innerText.includes('at least 10 characters')")
    assert page.run("document.querySelector('main [name=name]').value") == "eva"
    page.open(page.run("location.origin"))
    page.press("Add a boot server")
    page.type_in({"address": "no address", "code": "K7QF-29XM"})
    page.press("Add")
    page.until("document.querySelector('dialog[open] .wrong')?.innerText.includes('invalid address')")
    assert page.run("document.querySelector('dialog [name=code]').value") == "K7QF-29XM"
    page.press("Cancel")


def test_storage_page_and_api_follow_the_reports(page: Chromium, nodes: StandIns) -> None:
    page.open(page.run("location.origin") + "/clusters/votus")
    assert "Storage" not in page.run("document.querySelector('.tabs').innerText")
    page.open(page.run("location.origin") + "/clusters/votus/storage")
    for name, node in nodes.nodes.items():
        nodes.tell(node, replace(node.report, status=add_storage(status_of("votus", NAMES, name))))
    page.until("document.querySelectorAll('.storage-map .tone-bad > circle').length === 3")
    table = page.run("document.querySelector('main table').textContent")
    assert "/srv/<b>" in table
    assert "it waits for the fencing of vapp3" in table
    answer = page.run("fetch('/api/clusters/votus/storage').then((response) => response.json())")
    assert answer["items"][0]["nodes"]["vapp2"]["condition"] == "failed"
    assert answer["unreported"] == ["vapp3"]


@pytest.fixture(scope="module")
def axe(tmp_path_factory: pytest.TempPathFactory) -> str:
    """The checks of axe-core, from the npm registry."""
    npm = shutil.which("npm")
    if npm is None:
        pytest.skip("there is no npm: apt-get install npm")
    folder = tmp_path_factory.mktemp("axe")
    subprocess.run((npm, "pack", "--silent", "axe-core@4.14.2"), cwd=folder, check=True, timeout=60)
    shutil.unpack_archive(next(folder.glob("*.tgz")), folder)
    return (folder / "package/axe.min.js").read_text(encoding="utf-8")


@pytest.mark.long
@pytest.mark.parametrize("is_dark", [False, True])
@pytest.mark.parametrize("width", [1280, 390])
def test_pages_are_for_everybody(page: Chromium, axe: str, width: int, is_dark: bool) -> None:
    """By the rules of WCAG 2.2 AA, as far as a program can tell; and nothing is wider than the screen."""
    page.show(width, 900, is_dark=is_dark)
    root = page.run("location.origin")
    found = []
    for path in PATHS:
        page.open(root + path)
        page.run(f"void (() => {{ {axe} }})()")
        result = page.run(
            "axe.run(document).then((found) => found.violations.map((one) => [one.id, one.nodes[0].html]))"
        )
        found += [(path, *one) for one in result]
        if page.run("document.documentElement.scrollWidth > document.documentElement.clientWidth"):
            found.append((path, "wider than the screen", str(width)))
    assert found == []


def test_tab_whose_session_has_ended_meanwhile_asks_for_a_login(page: Chromium) -> None:
    """The last one here: nobody is signed in afterwards."""
    page.open(page.run("location.origin"))
    page.forget_cookies()
    page.run("document.dispatchEvent(new Event('visibilitychange'))")
    page.until("location.pathname === '/login'")


def test_live_update_keeps_loaded_text_and_focus_whatever_changes_before_them(page: Chromium) -> None:
    assert not page.run("""import("/static/morph.js").then(({ morphChildren }) => {
      const parts = ["", " ", "<p>a</p>", '<div class="other">b</div> ', '<section data-key="problems"></section>'];
      const heads = parts.flatMap((first) => parts.map((second) => first + second));
      const render = (head, text) => `${head}<div class="questions"><a href="#" data-kept="">${text}</a></div> `;
      const build = (...given) => Object.assign(document.createElement("div"), { innerHTML: render(...given) });
      return heads.flatMap((before) => heads.map((after) => [before, after])).filter(([before, after]) => {
        const shown = document.body.appendChild(build(before, "answer"));
        shown.querySelector("a").focus();
        morphChildren(shown, build(after, "question"));
        const isKept = shown.innerHTML === render(after, "answer") && shown.contains(document.activeElement);
        shown.remove();
        return !isKept;
      });
    })""")
