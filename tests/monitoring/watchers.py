"""Those who watch a node: its own programs, Prometheus, snmpd, and a chat. All listen on loopback, at free ports."""

import json
import re
import shutil
import socketserver
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from urllib.parse import urlencode

import pytest
from tests.processes.daemon.rig import WAIT_S_MAX, Node
from tests.support.waiting import eventually

FILES = Path(__file__).resolve().parents[2] / "monitoring"
STANDFAST = str(Path(sys.executable).with_name("standfast"))


@contextmanager
def running(
    log: Path, *words: str, env: Mapping[str, str] | None = None
) -> Iterator[subprocess.Popen[bytes]]:
    """Run a program for the length of the block."""
    if shutil.which(words[0]) is None:
        pytest.skip(f"{words[0]} is not installed")
    with (
        log.open("wb") as output,
        subprocess.Popen(words, env=env, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as process,
    ):
        try:
            yield process
        finally:
            process.kill()


def logged(log: Path, pattern: str) -> re.Match[str]:
    """Wait until a program has said something."""
    return eventually(lambda: re.search(pattern, log.read_text()), what=f"{pattern} in {log.name}")


def get(port: int, path: str) -> str:
    connection = HTTPConnection("127.0.0.1", port, timeout=WAIT_S_MAX)
    try:
        connection.request("GET", path)
        return connection.getresponse().read().decode()
    finally:
        connection.close()


@contextmanager
def metrics_of(node: Node) -> Iterator[int]:
    """Run `standfast metrics` on a node, and yield its port. It ends when the node loses its power."""
    log = node.root.with_name(f"{node.name}-metrics.log")
    with running(log, STANDFAST, "metrics", "--port", "0", env=node.environment):
        yield int(logged(log, r"port=(\d+)\n")[1])


@contextmanager
def prometheus(folder: Path, *ports: int) -> Iterator[Callable[[str], list[dict]]]:
    """Run a Prometheus with our rules that scrapes these ports, and yield how it is asked."""
    conf, log = folder / "prometheus.yml", folder / "prometheus.log"
    targets = [{"targets": [f"127.0.0.1:{port}" for port in ports]}]
    settings = {
        "global": {"scrape_interval": "2s", "evaluation_interval": "1s"},
        "rule_files": [str(FILES / "standfast.rules.yml")],
        "scrape_configs": [{"job_name": "standfast", "static_configs": targets}],
    }
    conf.write_text(json.dumps(settings))
    options = (
        f"--config.file={conf}",
        f"--storage.tsdb.path={folder}/data",
        "--web.listen-address=127.0.0.1:0",
    )
    with running(log, "prometheus", *options):
        logged(log, "ready to receive web requests")
        port = int(logged(log, r'"Listening on" address=127.0.0.1:(\d+)')[1])

        def query(text: str) -> list[dict]:
            answer = json.loads(get(port, f"/api/v1/query?{urlencode({'query': text})}"))
            assert answer["status"] == "success", (text, answer)
            return answer["data"]["result"]

        yield query


@contextmanager
def snmpd(node: Node) -> Iterator[Callable[..., str]]:
    """Run snmpd on a node, at a Unix socket, and yield how snmpget and snmpwalk are run against it."""
    folder = node.root / "snmp"
    folder.mkdir()
    (folder / "own.conf").write_text(
        f"agentaddress unix:{folder}/socket\ncom2secunix reader default public\ngroup readers v2c reader\n"
        'view cluster included .1.3.6.1.4.1.2312.8\naccess readers "" any noauth exact cluster none none\n'
        f"pass_persist .1.3.6.1.4.1.2312.8 {STANDFAST} snmp\n"
    )
    env = {**node.environment, "MIBS": "", "SNMP_PERSISTENT_DIR": str(folder)}
    log = node.root.with_name("snmpd.log")
    with running(log, "snmpd", "-f", "-Lo", "-I", "-smux", "-C", "-c", f"{folder}/own.conf", env=env):
        logged(log, "NET-SNMP version")

        def ask(program: str, *names: str) -> str:
            mib = ("-m", str(FILES / "REDHAT-CLUSTER-MIB.txt"), "-OQs")
            words = (program, "-v2c", "-cpublic", "-t60", *mib, f"unix:{folder}/socket")
            named = (f"REDHAT-CLUSTER-MIB::{name}" for name in names)
            done = subprocess.run((*words, *named), env=env, capture_output=True, check=False, text=True)
            assert done.returncode == 0, done.stderr
            return done.stdout

        yield ask


class Chat(BaseHTTPRequestHandler):
    """Takes what is posted, unless it is closed."""

    def do_POST(self) -> None:
        content = json.loads(self.rfile.read(int(self.headers["content-length"])))
        is_closed = self.server.is_closed
        if not is_closed:
            self.server.taken.append(content)
        with suppress(OSError):
            self.send_response(503 if is_closed else 200)
            self.end_headers()

    def log_message(self, *args: object) -> None:
        pass


@contextmanager
def serving(handler: type) -> Iterator[socketserver.TCPServer]:
    """Run a server of the test's own."""
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler) as server:
        server.taken, server.is_closed = [], False
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
