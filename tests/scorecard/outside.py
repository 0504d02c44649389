"""What is seen from outside the cluster: the answers that clients get, and the alerts that a webhook receives."""

import ctypes
import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import pairwise
from pathlib import Path

from msgspec import Struct, json
from tests.scorecard.workloads import Workload

WEBHOOK = ("10.77.0.254", 9000)
PAUSE_S = 0.2
CONNECT_S_MAX = 0.5


class Alert(Struct, frozen=True):
    """A notification in the webhook format `json`."""

    text: str
    node: str = ""
    is_over: bool = False
    is_event: bool = False
    since_ms: int = 0
    subjects: tuple[str, ...] = ()


class Client:
    """Sends one request after another, each on a new connection."""

    def __init__(self, workload: Workload) -> None:
        self._workload = workload
        self.served_s: list[float] = []
        self.failed_s = 0.0  # when a request last failed
        self.lost_writes = 0

    def send_requests(self, stop: threading.Event) -> None:
        acknowledged = 0
        while not stop.wait(PAUSE_S):
            try:
                with socket.create_connection(
                    (self._workload.address, self._workload.port), CONNECT_S_MAX
                ) as server:
                    server.settimeout(self._workload.answer_s_max)
                    counter = self._workload.request(server)
            except OSError:
                self.failed_s = time.monotonic()
                continue
            self.served_s.append(time.monotonic())
            if counter is not None:
                self.lost_writes += max(0, acknowledged + 1 - counter)
                acknowledged = counter

    def is_served(self, since_s: float) -> bool:
        """Whether the last three requests have been served, all of them after `since_s`."""
        return len(self.served_s) >= 3 and self.served_s[-3] > max(since_s, self.failed_s)

    def measure_outage_s(self, since_s: float) -> float:
        """Return the longest time without an answer."""
        times = (since_s, *(at_s for at_s in self.served_s if at_s > since_s), time.monotonic())
        return max(later - earlier for earlier, later in pairwise(times))


@contextmanager
def run_client(network_pid: int, workload: Workload) -> Iterator[Client]:
    """Run a client in the network namespace of a process."""
    client, stop = Client(workload), threading.Event()
    with open_thread(network_pid) as thread:
        requests = thread.submit(client.send_requests, stop)
        try:
            yield client
        finally:
            stop.set()
            requests.result()


@contextmanager
def receive_alerts(network_pid: int) -> Iterator[list[Alert]]:
    """Serve a webhook in the network namespace of a process, and yield the growing list of its alerts."""
    alerts: list[Alert] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            alerts.append(json.decode(self.rfile.read(int(self.headers["Content-Length"])), type=Alert))
            with suppress(OSError):
                self.wfile.write(b"HTTP/1.0 204 No Content\r\n\r\n")

    with _serve_http(network_pid, WEBHOOK, Handler):
        yield alerts


@contextmanager
def serve_page(network_pid: int, address: tuple[str, int]) -> Iterator[None]:
    """Serve an empty page in the network namespace of a process."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            with suppress(OSError):
                self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n")

    with _serve_http(network_pid, address, Handler):
        yield


@contextmanager
def _serve_http(
    network_pid: int, address: tuple[str, int], handler: type[BaseHTTPRequestHandler]
) -> Iterator[None]:
    with (
        open_thread(network_pid) as thread,
        thread.submit(ThreadingHTTPServer, address, handler).result() as server,
    ):
        thread.submit(server.serve_forever)
        try:
            yield
        finally:
            server.shutdown()


def open_thread(network_pid: int) -> ThreadPoolExecutor:
    """Return an executor that runs nothing unless it has entered the network namespace."""

    def enter_network() -> None:
        with Path(f"/proc/{network_pid}/ns/net").open() as namespace:
            if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), 0):
                raise OSError(ctypes.get_errno(), "setns")

    return ThreadPoolExecutor(1, initializer=enter_network)
