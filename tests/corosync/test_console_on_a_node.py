"""`standfast console --enable` on booted machines with the Debian package: from no cluster to a purged node."""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from tests.console.chromium import PASSWORD, PROGRAM, Chromium, running_chromium
from tests.corosync.administered import (
    AS_ADMIN,
    COMMAND_S_MAX,
    administered_machines,
    build_package,
    run_json,
    run_refused,
)
from tests.corosync.booted import BootedMachine
from tests.corosync.test_packages import traces
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.lab,
    pytest.mark.long,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(not PROGRAM, reason="there is no chromium: apt-get install chromium"),
]

UNIT = "standfast-console"
ENABLE = ("standfast", "console", "--enable")
DATA = "/var/lib/standfast/console"
CONNECT = f"import socket; socket.socket(socket.AF_UNIX).connect('{DATA}/host.sock')"
RECEIVER_ADDRESS = "10.77.0.99"
RECEIVER = f"""
import json, sys
from http.server import BaseHTTPRequestHandler, HTTPServer

class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        with open(sys.argv[1], "a") as log:
            print(json.dumps({{**body, "path": self.path}}), file=log)
        self.send_response(200)
        self.end_headers()

server = HTTPServer(("{RECEIVER_ADDRESS}", 8099), Handler)
print("ready", flush=True)
server.serve_forever()
"""


@contextmanager
def webhook_receiver(machine: BootedMachine, log: Path) -> Iterator[str]:
    """Yield the URL of a server on the machines' switch, which writes each notification to `log`."""
    network = ("setpriv", "--pdeathsig", "KILL", "nsenter", "--target", str(machine.switch), "--net")
    subprocess.run((*network, "ip", "address", "add", f"{RECEIVER_ADDRESS}/24", "dev", "net0"), check=True)
    log.touch()
    with subprocess.Popen((*network, sys.executable, "-c", RECEIVER, log), stdout=subprocess.PIPE) as server:
        try:
            assert server.stdout is not None
            assert server.stdout.readline() == b"ready\n"
            yield f"http://{RECEIVER_ADDRESS}:8099"
        finally:
            server.kill()


def call_api(page: Chromium, path: str, **fields: object) -> tuple[int, Any]:
    """Return the status and body of a GET by the signed-in user, or of a POST if there are fields."""
    status, body = page.run(f"""(async (path, body) => {{
      const me = await (await fetch("/api/me")).json();
      const headers = {{ "X-Forgery-Token": me.forgery_token, "Content-Type": "application/json" }};
      const answer = await fetch("/api" + path, body === "{{}}" ? {{}} : {{ method: "POST", headers, body }});
      return [answer.status, await answer.json()];
    }})({json.dumps(path)}, {json.dumps(json.dumps(fields))})""")
    return status, body


def list_reporting_nodes(page: Chromium) -> list[str]:
    return [node["name"] for node in call_api(page, "/clusters/shop")[1]["nodes"] if node["daemon"]]


def find_login(output: str) -> str:
    """Return the printed login URL, as a browser on that machine would open it."""
    (url,) = re.findall(r"(?m)^https://vapp1:8084/login\?code=\S+$", output)
    return str(url).replace("vapp1", "localhost")


def test_one_command_gives_a_console_that_shows_the_local_cluster(tmp_path: Path) -> None:
    with (
        administered_machines(build_package(tmp_path / "dist"), 3) as machines,
        running_chromium(tmp_path / "chromium", machines[0].within_network) as page,
        webhook_receiver(machines[0], tmp_path / "received") as url,
    ):
        for machine in machines:  # as on a real machine; systemd needs it to pass credentials
            machine.must("mount", "--make-shared", "/run")
        first = machines[0]
        check_refusals(first)
        check_without_cluster(first, page)
        run_json(first, "cluster setup shop vapp1 vapp2 vapp3 --yes")
        run_json(first, "service create vip requires=quorum --wait --resource ip address=10.77.0.150/24")
        check_pairing(machines, page)
        check_access(first, page)
        check_node_failure(machines, page, url, tmp_path / "received")
        check_second_console(machines, page)
        check_purge(first)


def check_refusals(node: BootedMachine) -> None:
    """Without root, beside a console in the foreground, or with its port in use, nothing is left running or enabled."""
    refused = node.run(*AS_ADMIN, *ENABLE)
    assert (refused.returncode, "run: sudo standfast console --enable" in refused.stderr) == (1, True)
    for options, cause in (((), "in the foreground"), (("--data", "/root/trial"), "has exited")):
        node.must("systemd-run", "--unit=foreground", "--collect", "standfast", "console", *options)
        eventually(
            lambda: node.run("curl", "-ksm5", "https://localhost:8084/").returncode == 0, what="it serves"
        )
        assert cause in run_refused(node, "console --enable")
        assert (node.unit(UNIT, "UnitFileState"), node.unit(UNIT, "MainPID")) == ("disabled", "0")
        node.must("systemctl", "stop", "foreground")


def check_without_cluster(node: BootedMachine, page: Chromium) -> None:
    output = node.must(*ENABLE, timeout_s=COMMAND_S_MAX)
    assert "This machine is in no cluster" in output
    assert (node.unit(UNIT, "UnitFileState"), node.unit("standfast-ricci", "MainPID")) == ("enabled", "0")
    page.sign_in(find_login(output))
    assert call_api(page, "/clusters") == (200, [])
    assert "login?code" not in node.journal(UNIT)


def check_pairing(machines: list[BootedMachine], page: Chromium) -> None:
    """A node without ssh is named, and paired by its code. A further run changes nothing, or repairs what is broken."""
    first, second, third = machines
    pid = first.unit(UNIT, "MainPID")
    third.must("systemctl", "stop", "ssh")
    partial = first.run(*AS_ADMIN, "sudo", *ENABLE, timeout_s=COMMAND_S_MAX)
    assert (partial.returncode, "root access to vapp1, vapp2." in partial.stdout) == (0, True), partial
    assert "--pair vapp3=CODE" in partial.stderr
    assert call_api(page, "/clusters/shop")[1]["quorate"]

    assert "is not a node" in run_refused(first, "console --enable --pair vapp9=AAAA-AAAA")
    code = run_json(third, "node pair")["code"]
    assert "the code is wrong" in first.run(*ENABLE, "--pair", "vapp3=AAAA-AAAA").stderr
    assert "root access to vapp1, vapp2, vapp3." in first.must(*ENABLE, "--pair", f"vapp3={code}")

    again = first.run(*ENABLE)
    assert (again.returncode, again.stderr, "Pairing" in again.stdout) == (0, "", False)
    second.must("standfast", "node", "pair", "--remove", "vapp1")
    assert "Pairing it with vapp2\n" in first.must(*ENABLE)
    assert [len(run_json(machine, "node pair --list")) for machine in machines] == [1, 1, 1]
    assert first.unit(UNIT, "MainPID") == pid
    page.forget_cookies()
    page.sign_in(find_login(again.stdout))
    assert [cluster["id"] for cluster in call_api(page, "/clusters")[1]] == ["shop"]
    eventually(lambda: len(list_reporting_nodes(page)) == 3, what="all nodes report")


def check_access(node: BootedMachine, page: Chromium) -> None:
    """The service is unprivileged, a local user gains nothing, and the console's roles apply."""
    assert node.must("stat", "--format=%u", f"/proc/{node.unit(UNIT, 'MainPID')}").strip() != "0"
    node.must("/usr/bin/python3", "-c", CONNECT)
    assert "PermissionError" in node.run(*AS_ADMIN, "/usr/bin/python3", "-c", CONNECT).stderr
    assert node.run(*AS_ADMIN, "standfast", "console", "--data", DATA, "--login").returncode == 1
    assert (
        node.run("curl", "-ks", "-o/dev/null", "-w%{http_code}", "https://localhost:8084/api/clusters").stdout
        == "401"
    )
    users = {"viewer": ({"shop": ["view"]}, ["shop"]), "other": ({}, [])}
    for name, (clusters, _) in users.items():
        assert call_api(page, "/users", name=name, password=PASSWORD, grants={"clusters": clusters})[0] == 200
    for name, (_, visible) in users.items():
        sign_in_as(node, page, name)
        assert [cluster["id"] for cluster in call_api(page, "/clusters")[1]] == visible
        for command in ("service disable vip --yes", "node standby vapp2", "config set token=9000"):
            assert call_api(page, "/clusters/shop/run", arguments=["standfast", *command.split()])[0] in {
                403,
                404,
            }
        assert page.run("fetch('/alerts').then((answer) => answer.status)") == 403
    sign_in_as(node, page, "admin")


def sign_in_as(node: BootedMachine, page: Chromium, name: str) -> None:
    page.forget_cookies()
    page.sign_in(find_login(node.must("standfast", "console", "--login", name)))


def check_node_failure(machines: list[BootedMachine], page: Chromium, url: str, log: Path) -> None:
    """The console follows a failover. A webhook of both the cluster and the console hears of it from the nodes only."""
    first, second, third = machines
    third.must("systemctl", "start", "ssh")
    run_json(first, f"alert add webhook url={url}/both")
    for path in ("both", "console"):
        assert call_api(page, "/hooks", url=f"{url}/{path}")[0] == 200
    eventually(
        lambda: "also a receiver of shop" in page.run("fetch('/alerts').then((answer) => answer.text())"),
        what="the page has the cluster's webhook",
    )
    run_json(first, "service move vip vapp2 --wait --yes")
    second.close()

    def list_received(path: str) -> list[dict[str, Any]]:
        found = map(json.loads, log.read_text().splitlines())
        return [item for item in found if item["path"] == path and "vapp2" in item["text"]]

    for path in ("/both", "/console"):
        eventually(
            lambda path=path: {item.get("is_event", False) for item in list_received(path)} == {False, True},
            what=f"{path} has the problem and the event",
            within_s=120,
        )
    assert [item.get("node") in {"vapp1", "vapp3"} for item in list_received("/both")] == [True, True]
    assert list_reporting_nodes(page) == ["vapp1", "vapp3"]
    (service,) = call_api(page, "/clusters/shop")[1]["services"]
    assert (service["state"], service["owner"] in {"vapp1", "vapp3"}) == ("started", True)

    degraded = first.run(*ENABLE, timeout_s=COMMAND_S_MAX)
    assert (degraded.returncode, "does not reach vapp2" in degraded.stderr) == (0, True), degraded
    first.must("systemctl", "stop", "standfast-ricci")
    eventually(
        lambda: call_api(page, "/clusters/shop")[1]["spokesman"] == "vapp3", what="vapp3 is the source"
    )


def check_second_console(machines: list[BootedMachine], page: Chromium) -> None:
    """A rebooted node reports again. On a cluster node without a console, one command pairs all nodes."""
    _, second, third = machines
    second.power_on()
    eventually(lambda: "vapp2" in list_reporting_nodes(page), what="vapp2 reports", within_s=120)
    eventually(
        lambda: call_api(page, "/clusters")[1][0]["members"] == 3, what="vapp2 has joined", within_s=120
    )
    done = third.run(*ENABLE, timeout_s=COMMAND_S_MAX)
    assert (done.returncode, done.stderr) == (0, "")
    assert "root access to vapp1, vapp2, vapp3." in done.stdout
    assert [console["name"] for console in run_json(second, "node pair --list")] == ["vapp1", "vapp3"]


def check_purge(node: BootedMachine) -> None:
    node.must("dpkg", "--purge", "standfast", timeout_s=COMMAND_S_MAX)
    assert not re.search(r":(8084|11111)\b", node.must("ss", "-ltn"))
    drop_ins = f"/etc/systemd/system/{UNIT}.service.d"  # of the booted machine, not of the package
    assert traces(node) == {drop_ins, f"{drop_ins}/checkout.conf"}


def test_planned_stop_is_silent_and_a_new_cluster_inherits_no_role(tmp_path: Path) -> None:
    with (
        administered_machines(build_package(tmp_path / "dist"), 2) as machines,
        running_chromium(tmp_path / "chromium", machines[0].within_network) as page,
    ):
        for machine in machines:
            machine.must("mount", "--make-shared", "/run")
        first = machines[0]
        run_json(first, "cluster setup shop vapp1 vapp2 --yes")
        run_json(first, "service create vip requires=quorum --wait --resource ip address=10.77.0.150/24")
        page.sign_in(find_login(first.must(*ENABLE, timeout_s=COMMAND_S_MAX)))
        assert "omit --data" in run_refused(first, "console --enable --data /root/typo")
        grants = {"clusters": {"shop": ["view"]}}
        assert call_api(page, "/users", name="viewer", password=PASSWORD, grants=grants)[0] == 200

        run_json(first, "cluster stop --yes")
        metrics = "fetch('/api/metrics').then((answer) => answer.text())"
        eventually(
            lambda: (
                re.findall(r'standfast_problem\{.*"down",planned="(\w+)"', page.run(metrics)) == ["true"] * 2
            ),
            what="both nodes are down as planned",
        )

        run_json(first, "cluster start")
        run_json(first, "cluster destroy --yes")
        run_json(first, "cluster setup shop vapp1 vapp2 --yes")
        eventually(
            lambda: all(
                "a new cluster" in node["note"] for node in call_api(page, "/clusters/shop")[1]["nodes"]
            ),
            what="the new cluster is ignored",
        )
        first.must(*ENABLE, timeout_s=COMMAND_S_MAX)
        assert [cluster["id"] for cluster in call_api(page, "/clusters")[1]] == ["shop"]
        eventually(lambda: len(list_reporting_nodes(page)) == 2, what="both nodes report")
        sign_in_as(first, page, "viewer")
        assert call_api(page, "/clusters") == (200, [])
