"""A daemon that is told to end before it has joined: its watchdog is let go as what runs here demands."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from tests.support.waiting import eventually

from standfast.ids import BootId, ServiceName
from standfast.node.daemon.exit_reason import ExitStatus
from standfast.node.files.node_paths import build_node_paths, create_node_directories
from standfast.node.services.trees import TreeStore
from standfast.resources.resource import ResourceKey, ResourceNode

pytestmark = pytest.mark.system

WAIT_S_MAX = 60.0
CONF = '<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes></cluster>'
WEB = ResourceNode(key=ResourceKey("service:web"), type="service", name="web")

DAEMON = """
import os, sys
from standfast.node.daemon.program import main

class Watchdog:
    name, timeout_ms = "watchdog", 30_000

    def __init__(self, path):
        print("opened", flush=True)

    def pet(self):
        pass

    def disarm(self):
        print("disarmed")

    def abandon(self):
        print("left counting")

sys.exit(main(sys.argv[1:], os.environ, Watchdog))
"""


@contextmanager
def daemon_of(folder: Path, *, is_running: bool = False) -> Iterator[tuple[subprocess.Popen[str], Path]]:
    """Start one, with an engine that never answers; `is_running`: an earlier daemon has left a service."""
    place = build_node_paths(str(folder))
    place.cluster_conf.parent.mkdir(parents=True)
    create_node_directories(place)
    if is_running:
        TreeStore(place.running_trees, BootId("b")).save_tree(ServiceName("service:web"), WEB)
    os.mkfifo(place.cluster_conf)
    options = ["--foreground", "--name", "a", "--engine", "local", "--sequencer", "engine", "--watchdog", "w"]
    with subprocess.Popen(
        [sys.executable, "-c", DAEMON, *options],
        cwd=folder,
        env={"PATH": os.environ["PATH"], "STANDFAST_PREFIX": str(folder), "STANDFAST_BOOT_ID": "b"},
        stdout=subprocess.PIPE,
        text=True,
    ) as daemon:
        try:
            yield daemon, place.cluster_conf
        finally:
            daemon.kill()


@contextmanager
def read_by(daemon: subprocess.Popen[str], conf: Path) -> Iterator[int]:
    """Wait until the daemon reads its configuration; what is written to the descriptor is that, once the block ends."""
    writable = eventually(lambda: opened(conf))
    try:
        eventually(
            lambda: sleeps(daemon)
        )  # a signal just before that would be heard only when something is written
        assert daemon.poll() is None
        yield writable
    finally:
        os.close(writable)


def opened(fifo: Path) -> int | None:
    """Open it for writing, as soon as somebody reads."""
    with suppress(OSError):
        return os.open(fifo, os.O_WRONLY | os.O_NONBLOCK)
    return None


def sleeps(daemon: subprocess.Popen[str]) -> bool:
    """Whether the daemon's first thread waits for something."""
    return "State:\tS" in Path(f"/proc/{daemon.pid}/status").read_text()


def catches(daemon: subprocess.Popen[str], number: signal.Signals) -> bool:
    """Whether the daemon has a handler for the signal."""
    status = Path(f"/proc/{daemon.pid}/status").read_text()
    caught = next(line.split()[1] for line in status.splitlines() if line.startswith("SigCgt:"))
    return bool(int(caught, 16) >> (number - 1) & 1)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.parametrize(
    ("is_running", "status", "said"),
    [(False, ExitStatus.CLEAN, "disarmed"), (True, ExitStatus.IMMEDIATE, "left counting")],
)
def test_daemon_that_waits_for_its_engine_ends_by_a_signal_but_not_by_a_hangup(
    tmp_path: Path, number: signal.Signals, is_running: bool, status: ExitStatus, said: str
) -> None:
    with (
        socket.socket(socket.AF_UNIX) as engine,
        daemon_of(tmp_path, is_running=is_running) as (daemon, conf),
    ):
        engine.bind(str(tmp_path / "engine"))
        engine.listen()
        engine.settimeout(WAIT_S_MAX)
        with read_by(daemon, conf) as writable:
            os.write(writable, CONF.encode())
        connection, _ = engine.accept()  # and never answers
        with connection:
            daemon.send_signal(signal.SIGHUP)
            daemon.send_signal(number)
            out, _ = daemon.communicate(timeout=WAIT_S_MAX)
    assert (out.splitlines(), daemon.returncode) == (["opened", said], status)


def test_signal_that_comes_before_the_watchdog_is_opened_lets_it_go_all_the_same(tmp_path: Path) -> None:
    with daemon_of(tmp_path) as (daemon, conf):
        with read_by(daemon, conf) as writable:
            daemon.send_signal(signal.SIGHUP)
            daemon.send_signal(signal.SIGTERM)
            os.write(writable, CONF.encode())
        out, _ = daemon.communicate(timeout=WAIT_S_MAX)
    assert (out.splitlines(), daemon.returncode) == (["opened", "disarmed"], ExitStatus.CLEAN)


def test_second_signal_ends_a_daemon_whose_start_hangs(tmp_path: Path) -> None:
    with daemon_of(tmp_path) as (daemon, conf), read_by(daemon, conf):
        daemon.send_signal(signal.SIGINT)
        eventually(lambda: not catches(daemon, signal.SIGTERM))
        daemon.send_signal(signal.SIGTERM)
        assert daemon.wait(WAIT_S_MAX) == -signal.SIGTERM
