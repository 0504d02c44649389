"""Servers that hang, and servers that only seem to, with default settings on machines that systemd has booted.

All servers of a test run at once, each as a service of its own. A client judges whether they serve.
"""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from subprocess import DEVNULL, PIPE, Popen

import pytest
from tests.corosync.booted import BootedMachine, two_machines
from tests.support.daemon_calls import status_at
from tests.support.podman_host import IMAGE, USR
from tests.support.waiting import eventually

from standfast.wire.control.protocol import Status
from standfast.wire.health import Severity
from standfast.wire.paths import paths_under

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

REPORT_S, RECOVERY_S = 15, 75
SERVER = """#!/usr/bin/python3
"Serves one request at a time, unless it is threaded. It ignores SIGTERM once it has deadlocked."
import http.server, os, signal, socket, sys, threading, time
port, mode = int(sys.argv[1]), sys.argv[2]
identity, lock, is_deadlocked, is_broken = os.urandom(8).hex().encode(), threading.Lock(), False, False

class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        global is_deadlocked, is_broken
        _, action, seconds = (self.path + "/0").split("/")[:3]
        until = time.monotonic() + float(seconds)
        with lock:
            if action == "deadlock":
                is_deadlocked = True
                lock.acquire()
        is_broken |= action == "break"
        self.send_response(502 if is_broken else 200)
        self.end_headers()
        while time.monotonic() < until:
            if action == "backup":
                with open("/dev/null", "wb") as file:
                    file.write(bytes(100_000))
            elif action == "download":
                self.wfile.write(b" ")
            if action == "compute":
                sum(range(100_000))
            else:
                time.sleep(0.2)
        self.wfile.write(identity)

    def log_message(self, *_):
        pass

signal.signal(signal.SIGTERM, lambda *_: is_deadlocked or os._exit(0))
kind = http.server.ThreadingHTTPServer if mode == "threaded" else http.server.HTTPServer
server = kind(("", port), Page, bind_and_activate=False)
server.socket = socket.socket(fileno=3) if mode == "activated" else socket.create_server(("", port), backlog=5)
time.sleep(70 if mode == "slow-start" else 0)
server.serve_forever()
"""
PROGRAM = "/usr/local/bin/server"
PREPARE_PODMAN = f"""
cat >/etc/containers/containers.conf <<END
[containers]
cgroups = "disabled"
default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
[engine]
cgroup_manager = "cgroupfs"
runtime = "crun"
END
printf '[storage]\\ndriver="vfs"\\ngraphroot="/var/lib/images"\\nrunroot="/run/images"\\n' >/etc/containers/storage.conf
mkdir -p /run/image/usr; ln -s usr/bin usr/lib usr/lib64 /run/image/
tar -C /run/image -c . | podman import --quiet - {IMAGE}
"""


@pytest.fixture(name="node")
def _node() -> Iterator[BootedMachine]:
    with two_machines() as (node, _):
        node.install()
        node.put(PROGRAM, SERVER, 0o755)
        node.put("/etc/systemd/system/app.service", f"[Service]\nExecStart={PROGRAM} 8002 plain\n")
        node.put(
            "/etc/systemd/system/demand.service",
            f"[Unit]\nRequires=demand.socket\nAfter=demand.socket\n[Service]\nExecStart={PROGRAM} 8016 activated\n",
        )
        node.put("/etc/systemd/system/demand.socket", "[Socket]\nListenStream=0.0.0.0:8016\n")
        node.power_on()
        eventually(lambda: (status := read_status(node)) and status.quorate, what="the quorum")
        yield node


def read_status(node: BootedMachine) -> Status | None:
    return status_at(node.seen(paths_under("").control_socket))


def list_alerts(node: BootedMachine, service: str) -> list[str]:
    """Return the problems of a service that raise an alert."""
    status = read_status(node)
    problems = (status and status.problems) or ()
    return [found.text for found in problems if found.subject == service and found.severity < Severity.HINT]


def create(node: BootedMachine, name: str, *resources: tuple[str, ...]) -> None:
    words = (word for resource in resources for word in ("--resource", *resource))
    node.must("standfast", "service", "create", name, *words, "--yes", "--wait")


def run_server(port: int, mode: str = "plain") -> tuple[str, ...]:
    return "process", f"command={PROGRAM} {port} {mode}"


def request(client: tuple[str, ...], port: int, path: str = "", limit_s: float = 2) -> Popen[str]:
    """Begin a request, whose output identifies the server's process. `client` selects a network namespace."""
    words = (*client, "curl", "--silent", "--noproxy", "*", "--max-time", str(limit_s))
    return Popen((*words, f"http://127.0.0.1:{port}/{path}"), stdout=PIPE, stderr=DEVNULL, text=True)


def fetch(client: tuple[str, ...], port: int, path: str = "", limit_s: float = 2) -> str:
    return request(client, port, path, limit_s).communicate()[0].strip()


def measure_hang(
    node: BootedMachine, service: str, port: int, get_client: Callable[[], tuple[str, ...]]
) -> str:
    """Deadlock a server. Assert that it is reported and serves again in time, and return the report."""
    before = eventually(lambda: fetch(get_client(), port), what=f"the first answer of {service}")
    fetch(get_client(), port, "deadlock", limit_s=0.5)
    began_s = time.monotonic()
    fetch(get_client(), port)
    alerts = eventually(
        lambda: list_alerts(node, service), what=f"the report of {service}", within_s=RECOVERY_S
    )
    reported_s = time.monotonic() - began_s
    after = eventually(lambda: fetch(get_client(), port), what=f"the recovery of {service}", within_s=150)
    recovered_s = time.monotonic() - began_s
    print(f"{service}: reported after {reported_s:.1f} s, serves after {recovered_s:.1f} s: {alerts[0]}")
    assert (after != before, reported_s < REPORT_S, recovered_s < RECOVERY_S) == (True, True, True), service
    return alerts[0]


@pytest.mark.long
def test_deadlocked_servers_are_reported_and_recovered(node: BootedMachine) -> None:
    def enter_container() -> tuple[str, ...]:
        """The container has a network of its own, with only a loopback interface."""
        record = node.run("cat", paths_under("").get_resource_pid_file("podman:container")).stdout
        return (*node.within, "nsenter", "--net", f"--target={record.partition(' ')[0]}")

    node.must("sh", "-ec", PREPARE_PODMAN)
    create(node, "process", run_server(8001))
    create(node, "unit", ("systemd", "unit=app.service"))
    options = f"run_opts={USR} --network none"
    create(node, "container", ("podman", f"image={IMAGE}", options, f"run_cmd={PROGRAM} 8003 plain"))
    create(node, "threaded", run_server(8004, "threaded"), ("endpoint", "url=http://127.0.0.1:8004/"))
    with ThreadPoolExecutor(4) as pool:
        reports = [
            pool.submit(measure_hang, node, "process", 8001, lambda: node.within_network),
            pool.submit(measure_hang, node, "unit", 8002, lambda: node.within_network),
            pool.submit(measure_hang, node, "container", 8003, enter_container),
            pool.submit(measure_hang, node, "threaded", 8004, lambda: node.within_network),
        ]
    *queues, endpoint = (report.result() for report in reports)
    assert all("accepts no connections on port" in report for report in queues)
    assert "does not answer" in endpoint


@pytest.mark.long
def test_unhealthy_container_is_restarted(node: BootedMachine) -> None:
    client = node.within_network
    node.must("sh", "-ec", PREPARE_PODMAN)
    check = "--health-cmd 'curl -fs http://127.0.0.1:8005/' --health-interval 2s --health-start-period 10s"
    options = f"run_opts={USR} --network host {check}"
    create(node, "checked", ("podman", f"image={IMAGE}", options, f"run_cmd={PROGRAM} 8005 plain"))
    before = eventually(lambda: fetch(client, 8005), what="the first answer")
    fetch(client, 8005, "break")
    eventually(lambda: fetch(client, 8005) not in ("", before), what="the recovery", within_s=RECOVERY_S)
    assert "fails its own health check" in node.journal()


@pytest.mark.long
def test_working_servers_are_not_restarted(node: BootedMachine) -> None:
    client = node.within_network
    create(node, "saturated", run_server(8011), ("endpoint", "url=http://127.0.0.1:8011/"))
    create(node, "slow", run_server(8012))
    create(node, "computing", run_server(8013))
    create(node, "backup", run_server(8014))
    create(node, "backend", run_server(8015), ("endpoint", "url=http://127.0.0.1:8015/"))
    create(node, "activated", ("systemd", "unit=demand.service"))
    create(node, "passive", run_server(8017), ("endpoint", "url=http://127.0.0.1:8017/", "recover=0"))
    before = {port: eventually(lambda port=port: fetch(client, port)) for port in range(8011, 8018)}
    create(node, "starting", run_server(8018, "slow-start"))
    paths = {8011: "download/65", 8012: "sleep/9", 8013: "compute/30", 8014: "backup/55", 8015: "break"}
    clients = [request(client, port, path, 100) for port, path in {**paths, 8017: "sleep/65"}.items()]
    eventually(lambda: list_alerts(node, "backend"), what="the first report")
    clients += [request(client, port, limit_s=100) for port in range(8011, 8019)]
    alerts: dict[str, str] = {}

    def collect_alerts() -> bool:
        for name in (
            "saturated",
            "slow",
            "computing",
            "backup",
            "backend",
            "activated",
            "passive",
            "starting",
        ):
            alerts[name] = " ".join(
                {*alerts.get(name, "").split(), *" ".join(list_alerts(node, name)).split()}
            )
        return all(process.poll() is not None for process in clients)

    eventually(collect_alerts, what="the end of all requests", within_s=120)
    assert all(process.communicate()[0].strip() for process in clients)
    assert {port: fetch(client, port, limit_s=10) for port in before} == before
    assert {name for name, words in alerts.items() if words} == {"saturated", "backend", "passive"}
    assert "limit" in alerts["saturated"]


def test_unchecked_and_suspended_processes_are_named(node: BootedMachine) -> None:
    create(node, "worker", ("process", "command=/bin/sleep 7000"))
    create(node, "web", run_server(8001))
    pid = node.must("cat", paths_under("").get_resource_pid_file("process:web")).split()[0]
    node.must("kill", "-STOP", pid)
    (alert, *_) = eventually(lambda: list_alerts(node, "web"), what="the report")
    assert f'process "web" is suspended by a signal (process {pid})' in alert
    node.must("kill", "-CONT", pid)

    def list_notes() -> list[tuple[str, str]]:
        status = read_status(node)
        return [
            (row.name, state.summary) for row in (status and status.services) or () for state in row.resources
        ]

    assert eventually(list_notes, what="the note") == [("service:worker", "not checked for hangs")]
    assert "not checked for hangs" in node.must("standfast", "status", "--summary")
    assert list_alerts(node, "worker") == []
    node.must("standfast", "wait", "worker", "--timeout", "0")
