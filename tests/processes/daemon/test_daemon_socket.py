"""The control socket of a real daemon: who may do what, and clients that misbehave."""

import os
import resource
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest
from tests.processes.daemon.rig import Node, Rig, rig
from tests.support.waiting import eventually

from standfast.ids import ServiceName
from standfast.node.control.control_socket import BUFFERED_BYTES_MAX
from standfast.wire.attributes import NodeAttribute, RunPacemakerCommand, SetAttribute
from standfast.wire.control.protocol import (
    LINE_BYTES_MAX,
    PROTOCOL_VERSION,
    Call,
    Failure,
    GetHistory,
    GetStatus,
    History,
    LeaveCluster,
    OperateService,
    ServiceOperationResult,
    Status,
    decode_answer,
    encode_call,
)
from standfast.wire.operations import Code, Operation

pytestmark = pytest.mark.lab

NOBODY = 65534

ASK_AS_NOBODY = """
import socket, sys
connection = socket.socket(socket.AF_UNIX)
connection.connect(sys.argv[1])
connection.sendall(sys.stdin.buffer.read())
sys.stdout.write(connection.makefile().readline())
"""


@pytest.fixture(scope="module")
def shared():
    """One node for the tests that change nothing."""
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf())
        yield cluster


def exchange(node: Node, data: bytes) -> object:
    """Send these bytes and return the answer."""
    with node.connect() as connection, connection.makefile("rb") as lines:
        connection.sendall(data)
        return decode_answer(lines.readline())


# Ours may lie in a folder that other users cannot enter.
PYTHON = "/usr/bin/python3" if Path("/usr/bin/python3").exists() else sys.executable


def ask_as_nobody(node: Node, call: Call) -> object:
    """Ask as an ordinary user."""
    if os.getuid() != 0:
        pytest.skip("only root can be another user")
    path = node.run_dir / "control.sock"
    done = subprocess.run(
        [PYTHON, "-I", "-c", ASK_AS_NOBODY, path],
        input=encode_call(call),
        capture_output=True,
        user=NOBODY,
        group=NOBODY,
        extra_groups=[],
        check=True,
        timeout=30,
    )
    return decode_answer(done.stdout)


def test_any_user_may_look(shared: Rig) -> None:
    assert isinstance(ask_as_nobody(shared.nodes[0], GetStatus()), Status)
    assert isinstance(ask_as_nobody(shared.nodes[0], GetHistory()), History)


def test_ordinary_user_may_not_act(shared: Rig) -> None:
    first = shared.nodes[0]
    operate = OperateService(operation=Operation.DISABLE, service=ServiceName("service:web"))
    answers = [ask_as_nobody(first, call) for call in (operate, LeaveCluster())]
    assert [isinstance(a, Failure) and a.code for a in answers] == ["permission-denied"] * 2
    assert ask_as_nobody(first, SetAttribute(NodeAttribute("vapp1", "a", "1"))).code == "permission-denied"
    assert ask_as_nobody(first, RunPacemakerCommand("attrd_updater", ("-na", "-v1"))).status == 4
    assert ask_as_nobody(first, RunPacemakerCommand("attrd_updater", ("-na", "-Q"))).status == 105
    assert first.daemon is not None
    assert first.daemon.poll() is None


@pytest.mark.parametrize(
    ("line", "code"),
    [
        (b"hello\n", "call-unreadable"),
        (b"\n", "call-unreadable"),
        (b"\xff\xfe\x00\n", "call-unreadable"),
        (b"{}\n", "call-unreadable"),
        (b'{"v":1,"call":{"type":"explode"}}\n', "call-unreadable"),
        (b'{"v":%d,"call":{"type":"status"}}\n' % (PROTOCOL_VERSION + 1), "not-our-protocol"),
        (b"x" * (LINE_BYTES_MAX + 1), "call-too-long"),
        (b'{"v":1,"call":' + b'{"a":' * 2000 + b"\n", "call-unreadable"),
        (b'{"v":1,"x":' + b"[" * 2000 + b"]" * 2000 + b"}\n", "call-unreadable"),
        (b'{"v":1,"call":{"type":"fence-ack","nodename":"\xff\xfe"}}\n', "call-unreadable"),
    ],
    ids=[
        "words",
        "nothing",
        "bytes",
        "empty",
        "unknown",
        "version",
        "endless",
        "nested",
        "nested beside",
        "latin",
    ],
)
def test_malformed_call_gets_an_error_and_has_no_effect(shared: Rig, line: bytes, code: str) -> None:
    first = shared.nodes[0]
    answer = exchange_or_hang_up(first, line)
    assert isinstance(answer, Failure)
    assert answer.code == code
    assert isinstance(first.ask(GetStatus()), Status)


def exchange_or_hang_up(node: Node, data: bytes) -> object:
    """Send these bytes, of which the daemon may not want all, and return the answer."""
    with node.connect() as connection, connection.makefile("rb") as lines:
        with suppress(BrokenPipeError):
            connection.sendall(data)
        return decode_answer(lines.readline())


def test_call_that_arrives_in_pieces_is_answered(shared: Rig) -> None:
    line = encode_call(GetStatus())
    with shared.nodes[0].connect() as connection, connection.makefile("rb") as lines:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1)
        for byte in line:
            connection.sendall(bytes([byte]))
        assert isinstance(decode_answer(lines.readline()), Status)


def test_several_calls_on_one_connection_are_answered_in_order(shared: Rig) -> None:
    with shared.nodes[0].connect() as connection, connection.makefile("rb") as lines:
        connection.sendall(encode_call(GetStatus()) + encode_call(GetHistory()) + encode_call(GetStatus()))
        kinds = [type(decode_answer(lines.readline())) for _ in range(3)]
    assert kinds == [Status, History, Status]


def test_clients_that_never_read_or_never_speak_do_not_keep_others_waiting() -> None:
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf())
        first = cluster.nodes[0]
        silent = [first.connect() for _ in range(50)]
        greedy = first.connect()
        greedy.setblocking(False)
        try:
            while greedy.send(encode_call(GetHistory(2000)) * 50):
                pass
        except BlockingIOError:
            pass
        assert isinstance(first.ask(GetStatus()), Status)
        for connection in (*silent, greedy):
            connection.close()


def test_clients_beyond_the_limit_get_an_error() -> None:
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf())
        first = cluster.nodes[0]
        crowd = [first.connect() for _ in range(256)]
        answer = exchange(first, b"")
        assert isinstance(answer, Failure)
        assert answer.code == "daemon-busy"
        for connection in crowd:
            connection.close()
        eventually(lambda: first.status() is not None)


def test_calls_that_are_never_whole_take_a_limited_part_of_the_memory() -> None:
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf())
        first = cluster.nodes[0]
        before = resident_bytes(first)
        greedy = [first.connect() for _ in range(16)]
        for connection in greedy:
            connection.settimeout(10)
            with suppress(ConnectionError):
                connection.sendall(b"x" * (LINE_BYTES_MAX - 1))
        assert isinstance(first.ask(GetStatus()), Status)
        assert resident_bytes(first) - before < 2 * BUFFERED_BYTES_MAX
        gone = [line for line in map(first_line, greedy[:8]) if line]
        assert {code_of(line) for line in gone} == {"daemon-busy"}
        for connection in greedy:
            connection.close()


def first_line(connection: socket.socket) -> bytes:
    """Return what has come over a connection, nothing where that is still silent."""
    connection.setblocking(False)
    with suppress(BlockingIOError, ConnectionError):
        return connection.recv(4096)
    return b""


def code_of(line: bytes) -> str:
    """Return the code of a failure."""
    answer = decode_answer(line)
    assert isinstance(answer, Failure)
    return answer.code


def resident_bytes(node: Node) -> int:
    """How much memory a node's daemon has had at most."""
    assert node.daemon is not None
    status = Path(f"/proc/{node.daemon.pid}/status").read_text()
    return 1024 * next(int(line.split()[1]) for line in status.splitlines() if line.startswith("VmHWM:"))


def test_daemon_without_a_free_descriptor_reports_it_once_and_starts_services() -> None:
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf(cluster.service("web", attributes='autostart="0"')))
        first = cluster.nodes[0]
        assert first.daemon is not None
        taken = sum(1 for _ in Path(f"/proc/{first.daemon.pid}/fd").iterdir())
        resource.prlimit(first.daemon.pid, resource.RLIMIT_NOFILE, (taken, taken))
        lines = len(first.log.splitlines())
        crowd = [first.connect() for _ in range(5)]
        eventually(lambda: "descriptors.short" in first.log)
        answer = first.ask(OperateService(operation=Operation.ENABLE, service=ServiceName("service:web")))
        assert isinstance(answer, ServiceOperationResult)
        assert answer.code is Code.SUCCESS
        assert len(first.log.splitlines()) - lines < 40
        for connection in crowd:
            connection.close()


def test_client_sees_the_end_of_a_daemon_that_dies() -> None:
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf())
        first = cluster.nodes[0]
        with first.connect() as connection:
            assert isinstance(first.ask(GetStatus()), Status)
            first.kill()
            assert connection.recv(1) == b""


def test_socket_is_open_to_all_and_its_directory_cannot_be_written() -> None:
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf())
        path = Path(cluster.nodes[0].run_dir, "control.sock")
        assert (path.stat().st_mode & 0o777, path.parent.stat().st_mode & 0o022) == (0o666, 0)
