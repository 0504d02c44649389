"""A corosync lab with a real console, and an administrator in Chromium whose clicks are counted."""

import http.server
import json
import os
import re
import signal
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
from tests.console.browser import Browser, signed_in
from tests.console.chromium import PASSWORD, PROGRAM, Chromium
from tests.support.lab_logs import report_lab_logs
from tests.support.waiting import eventually

from standfast.console.tests.test_mail import MailServer
from standfast.lab.cluster import Lab, LabOptions, fetch_pairing_code, wait_until_ready
from standfast.lab.starting import is_running

ONE = "/clusters/vmcluster"
WAIT_S = float(os.environ.get("CONSOLE_WAIT_S", "180"))
SCREENSHOTS = os.environ.get("CONSOLE_SCREENSHOTS", "")
KEPT_LAB = os.environ.get("CONSOLE_LAB", "")
WIDTHS = {"wide": 1366, "narrow": 375}
MARKS = [
    pytest.mark.lab,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(os.geteuid() != 0 or not PROGRAM, reason="requires root and chromium"),
]
_SEND_LISTENER = """import socket
listener = socket.create_server(("127.0.0.1", 0))
socket.send_fds(socket.socket(fileno=0), [b"."], [listener.fileno()])"""


class Site:
    """The console runs on the lab's client machine, and listens on a loopback port of the host."""

    def __init__(self, lab: Lab) -> None:
        self.lab, self.data = lab, lab.place.directory / "console"
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"https://127.0.0.1:{self.listener.getsockname()[1]}"
        self.start_console()
        self.api = self.sign_in()
        for machine in () if self.api.get("/api/clusters").json else lab.layout().machines:
            code = fetch_pairing_code(lab.node(machine.name))
            answer = self.api.call("/api/clusters", address=lab.network.address(machine), code=code)
            assert answer.status == 200, answer.text

    def start_console(self, *options: str) -> None:
        command = (sys.executable, "-m", "standfast.console", "--listener", "0", "--data", str(self.data))
        readable, writable = os.pipe()
        with self.lab.place.log("console").open("ab") as log:
            self._process = self.lab.core.start(
                (*command, *options), stdin=self.listener.fileno(), stdout=writable, stderr=log.fileno()
            )
        os.close(writable)
        self._output = os.fdopen(readable)
        assert self._output.readline(), self.lab.place.log("console").read_text()

    def stop_console(self, number: int = signal.SIGTERM) -> None:
        self._process.signal(number)
        self._process.wait(WAIT_S)
        self._process.close()
        self._output.close()

    def run_console_command(self, *options: str) -> str:
        command = (sys.executable, "-m", "standfast.console", "--data", str(self.data), *options)
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()

    def sign_in(self) -> Browser:
        """Return a new HTTP session of admin."""
        return signed_in(self.data, [self.run_console_command("--login")])

    def listen_beside_console(self) -> socket.socket:
        """Return a listening socket on the loopback interface of the console's machine."""
        ours, theirs = socket.socketpair()
        with ours, theirs:
            process = self.lab.core.start(
                (sys.executable, "-c", _SEND_LISTENER), stdin=theirs.fileno(), stdout=2, stderr=2
            )
            _, (descriptor,), _, _ = socket.recv_fds(ours, 1, 1)
            process.close()
        return socket.socket(fileno=descriptor)

    def run(self, node: str, *words: str) -> str:
        result = self.lab.node(node).run(words, timeout_s=WAIT_S)
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    def fetch_cluster(self) -> Any:
        return self.api.get(f"/api{ONE}").json

    def fetch_config(self) -> str:
        return str(self.api.get(f"/api{ONE}/config").json["text"])

    def list_owners(self) -> dict[str, str]:
        """Return the node of each started service, as the nodes report it to the console."""
        started = (one for one in self.fetch_cluster()["services"] if one["state"] == "started")
        return {one["name"].removeprefix("service:"): one["owner"] for one in started}

    def await_members(self, count: int) -> None:
        """Wait until the nodes are members and the services run."""
        self.await_nodes(count)
        self.run("vapp1", "standfast", "wait")

    def await_nodes(self, count: int) -> None:
        def is_complete() -> bool:
            return [(one["state"], one["daemon"]) for one in self.fetch_cluster()["nodes"]] == [
                ("member", "running")
            ] * count

        eventually(is_complete, within_s=WAIT_S)


@contextmanager
def open_site(**options: Any) -> Iterator[Site]:
    """Start a lab and a console. The lab in the directory CONSOLE_LAB is reused, and stays up afterwards."""
    with ExitStack() as stack:
        directory = Path(KEPT_LAB or f"{stack.enter_context(tempfile.TemporaryDirectory(prefix='sfui'))}/lab")
        lab = Lab(directory)
        is_new = not is_running(lab.place)
        if is_new:
            lab = Lab.up(LabOptions(directory=directory, corosync=True, agents=True, **options))
        if KEPT_LAB:
            lab.release()
        else:
            stack.enter_context(lab)
        stack.enter_context(report_lab_logs(directory))
        if is_new:
            assert wait_until_ready(lab, WAIT_S) == ""
        site = Site(lab)
        stack.enter_context(site.listener)
        stack.callback(site.stop_console)
        yield site


class User:
    """A person at a browser. Typing is free; each click and each choice from a list counts."""

    def __init__(self, page: Chromium, url: str) -> None:
        self.page, self.url, self.clicks = page, url, 0
        page.answer_s_max = WAIT_S
        page.show(WIDTHS["wide"], 900)

    def open(self, path: str = ONE) -> None:
        self.page.run("window.isLeft = true")
        self.page.open(self.url + path)
        self.page.until("!window.isLeft", WAIT_S)

    @contextmanager
    def count_clicks(self, limit: int) -> Iterator[None]:
        """Start at the cluster's overview, and fail if the block needs more clicks."""
        self.open()
        self.clicks = 0
        yield
        assert self.clicks <= limit

    def press(self, text: str, part: str = "") -> None:
        self.clicks += 1
        self.page.press(text, part, WAIT_S)

    def click(self, selector: str) -> None:
        self.clicks += 1
        self.see(selector)
        self.page.click(selector)

    def fill(self, fields: Mapping[str, str]) -> None:
        self.page.type_in(fields)
        for name in fields:
            self.clicks += self.page.run(f"Boolean(document.querySelector('select[name=\"{name}\"]'))")

    def see(self, selector: str, text: str = "") -> None:
        """Wait for a visible element that contains the text."""
        found = f"[...document.querySelectorAll({json.dumps(selector)})]"
        self.page.until(
            f"{found}.some((one) => one.checkVisibility() && (one.innerText ?? '').includes({json.dumps(text)}))",
            WAIT_S,
        )

    def read(self, selector: str) -> str:
        self.see(selector)
        return str(self.page.run(f"document.querySelector({json.dumps(selector)}).innerText"))

    def choose_action(self, row: str, label: str) -> None:
        """Open the menu of a table row or a node's card, and choose an action."""
        place = f':is(tr, .node-card)[data-key="{row}"]'
        self.click(f"{place} .menu summary")
        self.press(label, place)

    def choose_from_menu(self, menu: str, label: str) -> None:
        """Open a menu that has a label, and choose an item."""
        self.press(menu, ".menu")
        self.press(label, ".menu")

    def follow(self, text: str, part: str = "") -> None:
        """Press a link or button that leads to another page, and wait for that page."""
        self.page.run("window.isLeft = true")
        self.press(text, part)
        self.page.until("!window.isLeft", WAIT_S)

    def open_tab(self, name: str) -> None:
        self.follow(name, ".tabs")

    def count(self, selector: str) -> int:
        return int(self.page.run(f"document.querySelectorAll({json.dumps(selector)}).length"))

    def await_count(self, selector: str, count: int) -> None:
        self.page.until(f"document.querySelectorAll({json.dumps(selector)}).length === {count}", WAIT_S)

    def choose(self, field: str, value: str) -> None:
        """Choose from a list in a confirmation, and wait for the new preview."""
        self.see(f"dialog [name={field}]")
        self.fill({field: value})
        self.page.until(
            f"document.querySelector('dialog [type=hidden][name={field}][value=\"{value}\"]')", WAIT_S
        )

    def confirm(self, label: str, within_s: float = WAIT_S) -> str:
        """Start the dialog's action, close the dialog when it has succeeded, and return its output."""
        self.press(label, ".dialog-content")
        self.page.until("document.querySelector('.task .verdict:not(.tone-busy)')", within_s)
        self.page.run("document.querySelector('.task details').open = true")
        output = self.read(".task")
        assert self.read(".task .verdict") == "Done", output
        self.press("Close")
        return output

    def activate(self) -> None:
        """Accept the review, and wait until the new version and its services are running."""
        self.see("form.approval")
        if self.page.run("Boolean(document.querySelector('[name=accept]'))"):
            self.click("[name=accept]")
        self.press("Activate")
        self.see(".activation:not([data-state=running])")
        assert self.page.run("document.querySelector('.activation').dataset.state") == "done"

    def edit_text(self, old: str, new: str) -> None:
        """Replace text in the open text editor."""
        self.see("textarea#text")
        text = self.page.run("document.querySelector('#text').value")
        assert old in text
        self.page.type_in({"text": text.replace(old, new, 1)})

    def save_screenshots(self, name: str) -> None:
        """Save the page in both widths, if CONSOLE_SCREENSHOTS names a directory."""
        if not SCREENSHOTS:
            return
        Path(SCREENSHOTS).mkdir(parents=True, exist_ok=True)
        for kind, width in reversed(WIDTHS.items()):
            self.page.show(width, 900)
            self.page.picture(
                Path(SCREENSHOTS, f"{re.sub(r'[^a-zA-Z0-9]+', '-', name).strip('-')}-{kind}.png"),
                is_whole=not self.page.run("Boolean(document.querySelector('dialog[open]'))"),
            )


def sign_in(user: User, name: str) -> None:
    user.open("/login")
    user.fill({"user": name, "password": PASSWORD})
    user.press("Sign in")
    user.see("main", "VMCluster")


@contextmanager
def _serve_beside_console(site: Site, handler: type) -> Iterator[int]:
    """Run a server that the console can reach, and yield its port."""
    with socketserver.ThreadingTCPServer(("", 0), handler, bind_and_activate=False) as server:
        server.socket.close()
        server.socket = site.listen_beside_console()
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield server.socket.getsockname()[1]
        finally:
            server.shutdown()
            thread.join()


@contextmanager
def receive_alerts(site: Site) -> Iterator[tuple[int, list[bytes], int, list[str]]]:
    """Run a mail server and a webhook beside the console. Yield the port of each, and what it has received."""
    mails: list[bytes] = []
    posts: list[str] = []

    class Webhook(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            posts.append(self.rfile.read(int(self.headers["content-length"])).decode())
            self.send_response(204)
            self.end_headers()

    with (
        _serve_beside_console(site, type("Server", (MailServer,), {"taken": mails})) as mail_port,
        _serve_beside_console(site, Webhook) as hook_port,
    ):
        yield mail_port, mails, hook_port, posts
