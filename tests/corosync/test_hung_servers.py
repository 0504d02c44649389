"""Servers that hang, and servers that only seem to, with default settings on machines that systemd has booted.

All servers of a test run at once, each as a service of its own. A client judges whether they serve.
"""

import time
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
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
            if action == "sleep":
                time.sleep(float(seconds))
            elif action == "query":
                socket.create_connection(("127.0.0.1", 8019)).recv(1)
            elif action == "compute":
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
if mode == "stillborn" and not os.path.exists("/run/started"):
    is_deadlocked = open("/run/started", "w")
    threading.Event().wait()
server.serve_forever()
"""
EVENT_LOOP = """#!/usr/bin/python3
"Keeps its connections open, up to a limit. After it has answered a request for /deadlock, it waits for a lock."
import os, selectors, signal, socket, sys, threading, time
listener, limit, identity = socket.create_server(("", int(sys.argv[1]))), int(sys.argv[2]), os.urandom(8).hex()
events, clients = selectors.DefaultSelector(), set()

def tick():
    while True:
        time.sleep(0.1)

threading.Thread(target=tick, daemon=True).start()
while True:
    if (len(clients) < limit) != (listener in events.get_map()):
        events.register(listener, selectors.EVENT_READ) if len(clients) < limit else events.unregister(listener)
    for key, _ in events.select():
        if key.fileobj is listener:
            clients.add(client := listener.accept()[0])
            events.register(client, selectors.EVENT_READ)
        elif request := key.fileobj.recv(1000):
            key.fileobj.sendall(f"HTTP/1.1 200 OK\\r\\nContent-Length: 16\\r\\n\\r\\n{identity}".encode())
            if b"deadlock" in request:
                signal.signal(signal.SIGTERM, signal.SIG_IGN)
                threading.Event().wait()
        else:
            events.unregister(key.fileobj)
            clients.remove(key.fileobj)
            key.fileobj.close()
"""
POOL = """#!/usr/bin/python3
"Holds connections to a port, and prints a line once each has sent a request. It reads a little at a time."
import select, socket, sys, time
port, count, path = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3]
clients = [socket.socket() for _ in range(count)]
for client in clients:
    client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    client.connect(("127.0.0.1", port))
    if path:
        client.sendall(f"GET {path} HTTP/1.1\\r\\nHost: a\\r\\n\\r\\n".encode())
        select.select([client], [], [], 0.5)
print(flush=True)
while not select.select([sys.stdin], [], [], 0.5)[0]:
    for client in select.select(clients, [], [], 0)[0]:
        try:
            client.recv(8192)
        except ConnectionError:
            pass
"""
BACK_END = """#!/usr/bin/python3
"Closes each connection after 50 s."
import socket, time
listener = socket.create_server(("127.0.0.1", 8019))
while True:
    with listener.accept()[0]:
        time.sleep(50)
"""
LIMIT_APACHE = """
cat >/etc/apache2/conf-enabled/limit.conf <<END
StartServers 1
ServerLimit 1
ThreadsPerChild 4
MaxRequestWorkers 4
END
"""
PREPARE_SLOW_PAGES = f"""{LIMIT_APACHE}
a2enmod cgid; mkdir -p /usr/lib/cgi-bin
printf '#!/bin/sh\\nsleep 4; echo Content-Type: text/plain; echo\\n' | install /dev/stdin /usr/lib/cgi-bin/slow
"""
PREPARE_LIMITS = """
truncate --size 1G /var/www/html/large
cat >/etc/nginx/nginx.conf <<END
pid /run/nginx.pid;
events { worker_connections 8; }
http { server { listen 8031; root /var/www/html; location = /health { return 200 ok; } } }
END
cat >/etc/haproxy/haproxy.cfg <<END
global
    maxconn 4
defaults
    mode http
    timeout client 10m
frontend front
    bind :8032
    monitor-uri /health
END
cat >/etc/mysql/mariadb.conf.d/99-limit.cnf <<END
[mysqld]
max_connections = 10
connect_timeout = 600
innodb_log_file_size = 8M
END
mount -t tmpfs none /var/lib/mysql; mariadb-install-db --user=mysql --skip-test-db >/dev/null
echo 'maxclients 4' >>/etc/redis/redis.conf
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
        for name, text in {"event-loop": EVENT_LOOP, "pool": POOL, "back-end": BACK_END}.items():
            node.put(f"/usr/local/bin/{name}", text, 0o755)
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


def read_main_processes(node: BootedMachine) -> str:
    return node.must("sh", "-c", f"cat {paths_under('').run_dir}/processes/*")


def list_alerts(node: BootedMachine, service: str) -> list[str]:
    """Return the problems of a service that raise an alert."""
    status = read_status(node)
    problems = (status and status.problems) or ()
    return [found.text for found in problems if found.subject == service and found.severity < Severity.HINT]


def create(node: BootedMachine, name: str, *resources: tuple[str, ...]) -> None:
    """Create a service. A unit needs --force, because the second node stays switched off."""
    words = (word for resource in resources for word in ("--resource", *resource))
    node.must(
        "standfast", "service", "create", name, "local_data=disposable", *words, "--yes", "--force", "--wait"
    )


def run_server(port: int, mode: str = "plain") -> tuple[str, ...]:
    return "process", f"command={PROGRAM} {port} {mode}"


def request(client: tuple[str, ...], port: int, path: str = "", limit_s: float = 2) -> Popen[str]:
    """Begin a request, whose output identifies the server's process. `client` selects a network namespace."""
    words = (*client, "curl", "--silent", "--noproxy", "*", "--max-time", str(limit_s))
    return Popen((*words, f"http://127.0.0.1:{port}/{path}"), stdout=PIPE, stderr=DEVNULL, text=True)


def fetch(client: tuple[str, ...], port: int, path: str = "", limit_s: float = 2) -> str:
    return request(client, port, path, limit_s).communicate()[0].strip()


@contextmanager
def hold_connections(node: BootedMachine, port: int, count: int, path: str) -> Iterator[None]:
    """Keep connections open, on each of which `path` was requested, unless it is empty."""
    words = (*node.within, "/usr/local/bin/pool", str(port), str(count), path)
    with Popen(words, stdin=PIPE, stdout=PIPE) as pool:
        assert pool.stdout is not None
        assert pool.stdout.readline(), f"the connections to port {port}"
        yield


def collect_alerts(
    node: BootedMachine, services: Collection[str], is_over: Callable[[], bool]
) -> dict[str, str]:
    """Return the text of all alerts until `is_over`, by service."""
    alerts: dict[str, set[str]] = {}

    def sample() -> bool:
        status = read_status(node)
        for found in (status and status.problems) or ():
            if found.subject in services and found.severity < Severity.HINT:
                alerts.setdefault(found.subject, set()).add(found.text)
        return is_over()

    eventually(sample, what="the end of all requests", within_s=150)
    print(alerts)
    return {name: " ".join(texts) for name, texts in alerts.items()}


def measure_hang(
    node: BootedMachine,
    service: str,
    port: int,
    get_client: Callable[[], tuple[str, ...]],
    *,
    hang: Callable[[], object] | None = None,
) -> str:
    """Deadlock a server, or call `hang`. Assert that it is reported and serves again in time, and return the report."""
    before = ""
    if hang is None:
        before = eventually(lambda: fetch(get_client(), port), what=f"the first answer of {service}")
        fetch(get_client(), port, "deadlock", limit_s=0.5)
    else:
        hang()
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
    create(node, "pooled", ("process", "command=/usr/local/bin/event-loop 8006 1000"))
    create(node, "stillborn", run_server(8007, "stillborn"))
    eventually(lambda: fetch(node.within_network, 8006), what="the first answer")
    with ExitStack() as idle, ThreadPoolExecutor(6) as pool:
        idle.enter_context(hold_connections(node, 8006, 20, "/"))

        def deadlock_while_idle() -> None:
            idle.enter_context(hold_connections(node, 8006, 1, "/deadlock"))

        reports = [
            pool.submit(
                measure_hang, node, "pooled", 8006, lambda: node.within_network, hang=deadlock_while_idle
            ),
            pool.submit(measure_hang, node, "stillborn", 8007, lambda: node.within_network, hang=bool),
            pool.submit(measure_hang, node, "process", 8001, lambda: node.within_network),
            pool.submit(measure_hang, node, "unit", 8002, lambda: node.within_network),
            pool.submit(measure_hang, node, "container", 8003, enter_container),
            pool.submit(measure_hang, node, "threaded", 8004, lambda: node.within_network),
        ]
    *queues, endpoint = (report.result() for report in reports)
    assert all("accepts no connections on port" in report for report in queues)
    assert "does not answer" in endpoint


@pytest.mark.long
def test_hang_that_spans_a_restart_of_all_daemons_is_recovered(node: BootedMachine) -> None:
    client = node.within_network
    create(node, "threaded", run_server(8004, "threaded"), ("endpoint", "url=http://127.0.0.1:8004/"))
    before = fetch(client, 8004)
    fetch(client, 8004, "deadlock", limit_s=0.5)
    node.must("systemctl", "kill", "--kill-whom=main", "--signal=KILL", "standfastd")
    eventually(lambda: fetch(client, 8004) not in ("", before), what="the recovery", within_s=100)


@pytest.mark.long
def test_servers_at_their_limits_are_not_restarted(node: BootedMachine) -> None:
    node.must("sh", "-ec", LIMIT_APACHE + PREPARE_LIMITS)
    create(node, "apache", ("apache",), ("endpoint", "url=http://127.0.0.1/"))
    create(node, "nginx", ("nginx",), ("endpoint", "url=http://127.0.0.1:8031/health"))
    create(
        node, "haproxy", ("systemd", "unit=haproxy.service"), ("endpoint", "url=http://127.0.0.1:8032/health")
    )
    create(node, "mariadb", ("mariadb",), ("endpoint", "tcp=127.0.0.1:3306"))
    create(node, "redis", ("redis",))
    before = read_main_processes(node)
    with ExitStack() as clients:
        for port, count, path in (
            *((80, 6, "/large"), (8031, 10, "/large"), (8032, 4, "")),
            *((3306, 12, ""), (6379, 4, "")),
        ):
            clients.enter_context(hold_connections(node, port, count, path))
        until_s = time.monotonic() + 100
        services = ("apache", "nginx", "haproxy", "mariadb", "redis")
        alerts = collect_alerts(node, services, lambda: time.monotonic() > until_s)
        assert "max number of clients" in node.run("redis-cli", "ping").stdout
        assert "Too many connections" in node.run("mariadb", "--host=127.0.0.1", "-e", "select 1").stderr
        assert read_main_processes(node) == before, node.journal()
    assert {"apache", "nginx", "haproxy"} <= alerts.keys()
    assert all("limit" in alerts[name] for name in ("apache", "haproxy"))


@pytest.mark.long
def test_servers_with_long_queues_are_not_restarted(node: BootedMachine) -> None:
    node.must("sh", "-ec", PREPARE_SLOW_PAGES)
    create(node, "apache", ("apache",))
    create(node, "process", run_server(8001), ("endpoint", "url=http://127.0.0.1:8001/"))
    before = read_main_processes(node)
    client = (
        *node.within_network,
        "curl",
        "--silent",
        "--noproxy",
        "*",
        "--parallel",
        "--parallel-immediate",
    )
    pages = ("http://127.0.0.1/cgi-bin/slow?[1-100]", "http://127.0.0.1:8001/sleep/4/[1-22]")
    clients = [Popen((*client, "--max-time", "95", page), stdout=DEVNULL, stderr=DEVNULL) for page in pages]
    alerts = collect_alerts(
        node, ("apache", "process"), lambda: all(one.poll() is not None for one in clients)
    )
    assert read_main_processes(node) == before, node.journal()
    assert ("overloaded" in alerts["apache"], "does not answer" in alerts["process"]) == (True, True)


@pytest.mark.long
def test_restart_with_an_invalid_nginx_configuration_is_refused(node: BootedMachine) -> None:
    create(node, "nginx", ("nginx",))
    node.must("sh", "-c", "echo mistake >>/etc/nginx/nginx.conf")
    refused = node.run("standfast", "service", "restart", "nginx")
    assert (refused.returncode, "nothing was stopped" in refused.stderr) == (1, True), refused
    assert fetch(node.within_network, 80)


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
    create(node, "database", ("process", "command=/usr/local/bin/back-end"))
    create(node, "querying", run_server(8010))
    create(node, "sessions", ("process", "command=/usr/local/bin/event-loop 8009 2"))
    before = {port: eventually(lambda port=port: fetch(client, port)) for port in range(8009, 8018)}
    create(node, "starting", run_server(8018, "slow-start"))
    paths = {8010: "query/1", 8011: "download/65", 8012: "sleep/50", 8013: "compute/30", 8014: "backup/55"}
    paths |= {8015: "break", 8017: "sleep/65"}
    clients = [request(client, port, path, 100) for port, path in paths.items()]
    eventually(lambda: list_alerts(node, "backend"), what="the first report")
    services = ("saturated", "slow", "computing", "backup", "backend", "activated", "passive", "starting")
    with hold_connections(node, 8009, 3, "/"):
        clients += [request(client, port, limit_s=100) for port in range(8010, 8019)]
        alerts = collect_alerts(
            node,
            (*services, "database", "querying", "sessions"),
            lambda: all(process.poll() is not None for process in clients),
        )
    assert all(process.communicate()[0].strip() for process in clients)
    assert {port: fetch(client, port, limit_s=10) for port in before} == before
    assert alerts.keys() == {"saturated", "sessions", "backend", "passive"}
    assert all("limit" in alerts[name] for name in ("saturated", "sessions"))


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
