"""The first day of somebody with three empty machines and a browser: a cluster whose service outlives its node."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.console.chromium import PROGRAM, Chromium, running_chromium
from tests.corosync.booted import BootedMachine, some_machines
from tests.corosync.power_strip import power_strip
from tests.support.waiting import eventually

from standfast.console.pages.badges import TASKS
from standfast.console.work.task import TaskState

pytestmark = [
    pytest.mark.lab,
    pytest.mark.timeout(400),
    pytest.mark.skipif(not PROGRAM, reason="there is no chromium: apt-get install chromium"),
    pytest.mark.long,
]

ADDRESS = "10.77.0.50"
TASK_S_MAX = 120.0


def finish(page: Chromium) -> None:
    """Wait for what a dialog or a page has begun, and close it."""
    ends = json.dumps([look.word for state, look in TASKS.items() if state is not TaskState.RUNNING])
    page.until(
        f"{ends}.includes(document.querySelector('.task .verdict')?.innerText)", TASK_S_MAX
    )  # or half loaded
    said = page.run("document.querySelector('.task').innerText")
    assert page.run("document.querySelector('.task .verdict').innerText") == "Done", said
    page.press("Close")


def activate(page: Chromium) -> None:
    """Accept the review, and wait until the new version and its services are running."""
    page.until("document.querySelector('form.approval')")
    page.run("document.querySelector('[name=accept]')?.click()")
    page.press("Activate")
    page.until("document.querySelector('.activation:not([data-state=running])')", TASK_S_MAX)
    assert page.run("document.querySelector('.activation').dataset.state") == "done"


@contextmanager
def visitor(tmp_path: Path, machine: BootedMachine) -> Iterator[Chromium]:
    """A browser at the console of a machine; where the test fails, it says what was on the page."""
    login = machine.must("standfast", "console", "--login").strip().replace(machine.name, "localhost")
    with running_chromium(tmp_path / "chromium", machine.within_network) as page:
        page.show(1280, 900)
        page.sign_in(login)
        try:
            yield page
        except BaseException:
            print(
                page.run(
                    "location.href + '\\n' + (document.querySelector('dialog[open]') ?? document.documentElement).innerText"
                )
            )
            raise


def make_cluster(page: Chromium, machines: list[BootedMachine]) -> None:
    page.press("Create a cluster")
    page.type_in({"name": "shop"})
    for number, machine in enumerate(machines):
        code = json.loads(machine.must("standfast", "node", "pair", "--json"))["code"]
        page.type_in({f"address{number}": machine.address, f"code{number}": code})
    page.press("Create")
    finish(page)
    page.press("shop")
    page.until("document.querySelectorAll('.node-card.tone-good').length === 3", TASK_S_MAX)


def compose(page: Chromium, machines: list[BootedMachine], power: Path) -> None:
    """A fence device, by which every node is fenced, and a service with an address."""
    page.press("Fencing", ".tabs")
    page.press("Set up fencing", ".composer")
    page.until("document.querySelector('.agent-list')")
    page.click("a[href$='agent=fence_lab']")
    page.until("document.querySelector('[method=post] [name=agent]')?.value === 'fence_lab'")
    page.type_in(
        {"a:name": "strip", "a:ipaddr": str(power)} | {f"a:{one.name}/port": one.name for one in machines}
    )
    page.press("Test")
    page.until("document.querySelectorAll('[data-test-result] .state').length === 3", TASK_S_MAX)
    assert (
        page.run("[...document.querySelectorAll('[data-test-result] .state')].map((one) => one.innerText)")
        == ["Responds"] * 3
    )
    page.press("Add")
    page.until("document.querySelector('.fenced')")
    page.press("Services", ".tabs")
    page.press("Add a service")
    page.press("Virtual IP with a process")
    page.type_in({"a:address": machines[2].address})
    page.until("document.querySelector('[data-message=address] .tone-bad')?.innerText.includes('node vapp3')")
    page.type_in({"a:name": "web", "a:address": ADDRESS, "a:command": "/bin/sleep infinity"})
    page.press("Add and review")
    activate(page)


def test_new_user_makes_a_cluster_whose_service_outlives_its_node(tmp_path: Path) -> None:
    with some_machines(3) as machines, power_strip(machines) as power:
        for machine in machines:
            machine.install_free()
            machine.power_on()
        first, _, third = machines
        eventually(
            lambda: first.run("systemctl", "start", "standfast-console").returncode == 0, what="systemd is up"
        )
        eventually(
            lambda: first.run("standfast", "console", "--login").returncode == 0, what="the console runs"
        )
        with visitor(tmp_path, first) as page:
            make_cluster(page, machines)
            compose(page, machines, power)
            page.press("Services", ".tabs")
            page.press("web")
            runs_on = "document.querySelector('.facts-list dd')?.innerText.trim()"
            page.until(f"{runs_on}?.startsWith('vapp')")
            if page.run(runs_on) != "vapp3":
                page.press("Move")
                page.type_in({"target": "vapp3"})
                page.until("document.querySelector('dialog .command')?.innerText.includes('vapp3')")
                page.press("Move")
                finish(page)
            page.until(f"{runs_on} === 'vapp3'")
            page.run("window.isSamePage = true")
            third.close()
            page.until(f"['vapp1', 'vapp2'].includes({runs_on})", TASK_S_MAX)
            page.until("document.querySelector('.steps')?.textContent.includes('does not answer')")
            assert page.run("window.isSamePage")
            page.press("Nodes", ".tabs")
            page.until("document.querySelectorAll('table.nodes tr.tone-good').length === 3", TASK_S_MAX)
            page.press("Configuration")
            page.press("Roll back", "tr[data-key='1']")
            activate(page)
            page.press("Services", ".tabs")
            page.until("!document.querySelector('table.services')")
            # What the page asks of a node while that dies may fail, and is asked anew; no script may.
            assert [text for text in page.complaints if "Failed to load resource" not in text] == []
