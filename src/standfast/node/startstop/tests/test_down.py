"""The start and the stop of a node beside a daemon that is only starting, and after one that did not end in order.

The daemon is a small program that takes the lock, listens when it is let, and dies as soon as it is asked to leave.
"""

import io
import json
import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TextIO, override

import pytest

from standfast.command_line.dispatch import dispatch_command
from standfast.ids import BootId, ServiceName
from standfast.node.files.node_paths import NodePaths, build_node_paths, create_node_directories
from standfast.node.services.trees import TreeStore
from standfast.node.startstop.daemon_call import find_lock_holder
from standfast.resources.resource import ResourceKey, ResourceNode

CONF = '<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes></cluster>'
WEB = ResourceNode(key=ResourceKey("service:web"), type="service", name="web")

DAEMON = """
import os, socket, sys
from pathlib import Path
from standfast.node.files.lock import take_lock
from standfast.wire.control.protocol import GetStatus, Status, decode_call, encode_answer

take_lock(Path("daemon.lock"))
if os.environ.get("ANEW"):
    os.environ.pop("ANEW")
    print("started", flush=True)
    sys.stdin.readline()
    os.execv(sys.executable, [sys.executable, "-c", "import sys; print('anew', flush=True); sys.stdin.read()"])
print("started", flush=True)
if sys.stdin.readline() != "listen\\n":
    sys.exit(1)
status = Status(
    cluster="c", cluster_id=1, config_version=1, view_id=1, quorate=True, synced=True, local=1, nodes=(), services=()
)
listener = socket.socket(socket.AF_UNIX)
listener.bind("control.sock")
listener.listen()
while True:
    connection, _ = listener.accept()
    with connection, connection.makefile("rb") as lines:
        for line in lines:
            if not isinstance(decode_call(line), GetStatus):
                os._exit(1)
            connection.sendall(encode_answer(status))
"""


class Daemon:
    """The program. As the place where a command writes, it goes on by `word` when the command waits for it."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        self.pid = process.pid
        self._input = process.stdin
        self._output = process.stdout

    def says(self) -> str:
        """Return the next line that it says."""
        return self._output.readline()

    def go_on(self, word: str) -> None:
        """Let it listen, or end."""
        self._input.write(f"{word}\n")
        self._input.flush()


class Reader(io.StringIO):
    """Reads what a command says, and lets the daemon go on when the command waits for it."""

    def __init__(self, daemon: Daemon, word: str) -> None:
        super().__init__()
        self._daemon = daemon
        self._word = word

    @override
    def write(self, text: str) -> int:
        """Take it."""
        if "Waiting for standfastd" in text:
            self._daemon.go_on(self._word)
        return super().write(text)


@pytest.fixture(name="place")
def _place(tmp_path: Path) -> NodePaths:
    place = build_node_paths(str(tmp_path))
    place.cluster_conf.parent.mkdir(parents=True)
    place.cluster_conf.write_text(CONF)
    create_node_directories(place)
    return place


@contextmanager
def starting(place: NodePaths) -> Iterator[Daemon]:
    """A daemon that has the lock, and does not listen yet."""
    with subprocess.Popen(
        [sys.executable, "-c", DAEMON],
        cwd=place.run_dir,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline() == "started\n"
            yield Daemon(process)
        finally:
            process.kill()


def stop(place: NodePaths, out: TextIO, *options: str) -> tuple[int, str, str]:
    """Run `standfast node stop`; returns its status, the code of its last line, and the text."""
    environ = {"STANDFAST_PREFIX": place.prefix, "STANDFAST_BOOT_ID": "b"}
    status = dispatch_command("standfast node stop", ["--json", *options], out, io.StringIO(), environ)
    out.seek(0)
    last = json.loads(out.readlines()[-1])
    return status, last.get("code", ""), last["text"]


def start(place: NodePaths, out: TextIO, options: Sequence[str] = ("--name", "a", "--no-wait")) -> int:
    """Run `standfast node start`."""
    return dispatch_command("standfast node start", options, out, out, {"STANDFAST_PREFIX": place.prefix})


def leave_service(place: NodePaths) -> None:
    """Note that a service may run here."""
    TreeStore(place.running_trees, BootId("b")).save_tree(ServiceName("service:web"), WEB)


def test_daemon_that_dies_while_it_leaves_has_not_stopped_its_services(place: NodePaths) -> None:
    leave_service(place)
    with starting(place) as daemon:
        status, code, text = stop(place, Reader(daemon, "listen"))
    assert (status, code) == (1, "services-left")
    assert "these services may still run here: service:web" in text
    assert place.lock.exists()


def test_node_whose_daemon_died_with_nothing_left_is_down(place: NodePaths) -> None:
    with starting(place) as daemon:
        assert stop(place, Reader(daemon, "listen")) == (0, "", "this node is down")
    assert not place.lock.exists()


def test_services_that_a_daemon_left_are_ended_by_force(place: NodePaths) -> None:
    leave_service(place)
    status, code, text = stop(place, io.StringIO(), "--force")
    assert (status, code) == (0, "")
    assert text.startswith("the processes were killed; addresses, mounts and units of service:web may remain")


def test_daemon_that_ends_as_it_starts_is_waited_for(place: NodePaths) -> None:
    with starting(place) as daemon:
        assert stop(place, Reader(daemon, "end"))[0] == 0
        assert find_lock_holder(place.lock) is None
    assert not place.lock.exists()


def test_start_waits_for_the_daemon_that_an_interrupted_one_has_left(place: NodePaths) -> None:
    with starting(place) as daemon:
        out = Reader(daemon, "listen")
        assert start(place, out) == 0
    assert f"already running as process {daemon.pid}" in out.getvalue()


def test_only_a_process_that_has_the_lock_is_taken_for_the_daemon(place: NodePaths) -> None:
    assert find_lock_holder(place.lock) is None
    for text in ("", "no number\n", "0\n", f"{os.getpid()}\n"):
        place.lock.write_text(text)
        assert find_lock_holder(place.lock) is None
    with starting(place) as daemon:
        found = find_lock_holder(place.lock)
        assert found is not None
        with found:
            assert found.pid == daemon.pid
    assert find_lock_holder(place.lock) is None


def test_daemon_that_restarts_and_has_no_lock_yet_is_found(
    place: NodePaths, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ANEW", "1")
    with starting(place) as daemon:
        daemon.go_on("again")
        assert daemon.says() == "anew\n"
        found = find_lock_holder(place.lock)
        assert found is not None
        with found:
            assert found.pid == daemon.pid
