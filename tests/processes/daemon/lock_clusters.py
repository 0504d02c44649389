"""Clusters and clients for the tests and the benchmark of application locks."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from tests.processes.daemon.rig import WAIT_S_MAX, Node, Rig, rig
from tests.support.waiting import eventually

from standfast.client import Client

FLOOD = """
import contextlib, threading
from standfast.client import Client, ClientError
def flood(name):
    while True:
        with contextlib.suppress(ClientError):
            Client().lock(name, timeout=0).release()
for number in range(32):
    threading.Thread(target=flood, args=(str(number) * 100,)).start()
"""


@contextmanager
def start_cluster(count: int) -> Iterator[Rig]:
    with rig(*(f"vapp{number + 1}" for number in range(count))) as cluster:
        cluster.start(cluster.conf(join_s=120))
        yield cluster


def connect(node: Node) -> Client:
    return Client(node.run_dir / "control.sock")


def take_token(node: Node, name: str) -> int:
    with connect(node).lock(name, timeout=WAIT_S_MAX) as lock:
        return lock.token


@contextmanager
def flood_with_locks(nodes: list[Node]) -> Iterator[None]:
    """Request locks on these nodes as fast as possible. The block begins after 500 grants."""
    with ExitStack() as stack:
        for node in nodes:
            flood = stack.enter_context(subprocess.Popen((sys.executable, "-c", FLOOD), env=node.environment))
            stack.callback(flood.kill)
        first = take_token(nodes[0], "job")
        eventually(lambda: take_token(nodes[0], "job") > first + 500)
        yield
