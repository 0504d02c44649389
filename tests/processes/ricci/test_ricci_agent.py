"""The agent as a program of its own, with a console that talks to it over TLS, and a real daemon."""

import json
import signal
import socket
import subprocess
import sys
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest
from tests.processes.daemon.rig import Node, rig
from tests.processes.ricci.remote_console import ALL, Link, open_tls
from tests.support.waiting import eventually

from standfast.ricci.server import STRANGERS_MAX
from standfast.wire.control.protocol import Failure
from standfast.wire.ledger import read_lines
from standfast.wire.management.pairing import format_pairing_code
from standfast.wire.management.ricci import (
    ClusterFiles,
    CommandExited,
    Daemon,
    NodeReport,
    Output,
    Paired,
    ReadFiles,
    Right,
    RunCommand,
    SubscribeToReports,
    Unpair,
    decode_answer,
)

pytestmark = pytest.mark.lab

WRONG = format_pairing_code("00000000")


@contextmanager
def agent(node: Node) -> Iterator[int]:
    """Run the agent of a node, and yield its port."""
    with agent_process(node) as (_, port):
        yield port


@contextmanager
def agent_process(node: Node) -> Iterator[tuple[subprocess.Popen[str], int]]:
    """Run the agent of a node, and yield its process and its port."""
    program = [sys.executable, "-m", "standfast.ricci", "--address", "127.0.0.1", "--port", "0"]
    with subprocess.Popen(program, env=node.environment, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        try:
            line = next(line for line in process.stderr if "listening" in line)
            yield process, int(line.split()[-1])
        finally:
            process.terminate()
            print(process.stderr.read())


def operators(node: Node) -> list[str]:
    """Return who has asked for something, as the ledger has it."""
    files = (node.state_dir / "ledger").glob("*.ledger")
    lines = (line for file in files for line in read_lines(file.read_bytes()))
    return [line.operator for line in lines if line.event == "operator.asked"]


def pair(node: Node, *options: str) -> str:
    """Run `standfast node pair`."""
    program = [str(Path(sys.executable).with_name("standfast")), "node", "pair", *options]
    return subprocess.run(
        program, env=node.environment, capture_output=True, check=True, text=True, timeout=60
    ).stdout


def new_code(node: Node) -> str:
    return str(json.loads(pair(node, "--json"))["code"])


def test_console_is_paired_and_follows_and_commands_until_it_is_removed() -> None:
    with rig("vapp1") as cluster, agent(node := cluster.nodes[0]) as port:
        cluster.start(cluster.conf(cluster.service("web")))
        cluster.owner("web")
        identity = cluster.folder / "console.pem"
        code = new_code(node)
        with Link(identity, port) as console:
            assert (console.greeting.paired, console.greeting.cluster) == (False, "")
            answer = console.pair(code)
            assert isinstance(answer, Paired)
            assert console.run("clustat", "-x")[1] == 0
            assert console.refused("clusvcadm", "-R", "web", rights=frozenset({Right.VIEW})) == "ricci-right"
            assert console.refused("rm", "-r", "/") == "ricci-command"
            text, status = console.run("clusvcadm", "-R", "web")
            assert ("Success" in text, status) == (True, 0)
            assert operators(node) == ["anna from 10.1.4.9 by the console at 127.0.0.1: clusvcadm -R web"]
        with Link(identity, port) as console:
            assert (console.greeting.paired, console.greeting.cluster) == (True, "rig")
            console.say(SubscribeToReports())
            report = console.hear(NodeReport)
            assert (report.nodename, report.daemon, report.config_version) == ("vapp1", Daemon.RUNNING, 1)
            assert node.daemon is not None
            node.daemon.send_signal(signal.SIGSTOP)
            eventually(lambda: console.hear(NodeReport).daemon is Daemon.SILENT)
            node.daemon.send_signal(signal.SIGCONT)
            eventually(lambda: console.hear(NodeReport).daemon is Daemon.RUNNING)
            node.kill()
            down = eventually(lambda: (report := console.hear(NodeReport)).daemon is Daemon.DOWN and report)
            assert (down.cluster, down.config_version, down.because) == (
                "rig",
                1,
                "the daemon is not running",
            )
            pair(node, "--remove", "office")
            assert eventually(lambda: console.has_ended)
        with Link(identity, port) as console:
            assert not console.greeting.paired


def test_fourth_wrong_code_ends_the_connection_and_locks_the_address() -> None:
    with rig("vapp1") as cluster, agent(node := cluster.nodes[0]) as port:
        code = new_code(node)
        with Link(cluster.folder / "console.pem", port) as console:
            answers = [console.pair(WRONG) for _ in range(4)]
            assert {a.code for a in answers if isinstance(a, Failure)} == {"ricci-wrong-code"}
            assert console.has_ended
        with Link(cluster.folder / "console.pem", port) as console:
            answer = console.pair(code)
            assert isinstance(answer, Failure)
            assert answer.code == "ricci-too-many-tries"


def test_key_is_read_only_with_the_membership_permission() -> None:
    with rig("vapp1") as cluster, agent(node := cluster.nodes[0]) as port:
        key = bytes(range(256))
        node.conf.parent.mkdir(parents=True, exist_ok=True)
        node.conf.write_text(cluster.conf())
        node.conf.with_name("authkey").write_bytes(key)
        with Link(cluster.folder / "console.pem", port) as console:
            console.pair(new_code(node))
            console.say(ReadFiles(user="anna", rights=ALL))
            assert console.hear(ClusterFiles) == ClusterFiles(
                cluster_conf=cluster.conf(), key=b64encode(key).decode()
            )
            console.say(ReadFiles(user="anna", rights=frozenset({Right.CONFIG})))
            assert console.hear(ClusterFiles).key == ""


def test_unpaired_client_gets_only_the_greeting() -> None:
    with rig("vapp1") as cluster, agent(cluster.nodes[0]) as port:
        identity = cluster.folder / "console.pem"
        for call in (
            SubscribeToReports(),
            Unpair(),
            RunCommand(arguments=("clustat",), user="anna", rights=ALL),
        ):
            with Link(identity, port) as console:
                console.say(call)
                assert console.hear(Failure).code == "ricci-not-paired"
                assert console.has_ended
        with Link(identity, port) as console:
            console.send(b"x" * 5000)
            assert console.hear(Failure).code == "call-too-long"
        with Link(identity, port) as console:
            console.send(b"hello\n")
            assert console.hear(Failure).code == "call-unreadable"
        with open_tls(port, None) as nobody, nobody.makefile("rb") as lines:
            answer = decode_answer(lines.readline())
            assert isinstance(answer, Failure)
            assert answer.code == "ricci-no-certificate"


def test_agent_that_is_terminated_lets_a_command_finish() -> None:
    with rig("vapp1") as cluster, agent_process(node := cluster.nodes[0]) as (process, port):
        cluster.start(cluster.conf(cluster.service("web", '[ "$1" = stop ] && sleep 1')))
        cluster.owner("web")
        with Link(cluster.folder / "console.pem", port) as console:
            console.pair(new_code(node))
            console.say(RunCommand(arguments=("clusvcadm", "-R", "web"), user="anna", rights=ALL))
            text = console.hear(Output).text
            process.terminate()
            while isinstance(answer := console.hear(object), Output):
                text += answer.text
            assert (answer, text.endswith("Success\n")) == (CommandExited(0), True)
            assert console.has_ended


def test_strangers_who_say_nothing_keep_no_console_out() -> None:
    with (
        rig("vapp1") as cluster,
        agent(node := cluster.nodes[0]) as port,
        Link(cluster.folder / "console.pem", port) as console,
        ExitStack() as strangers,
    ):
        assert isinstance(console.pair(new_code(node)), Paired)
        for _ in range(STRANGERS_MAX - 1):  # the console came as one, too
            strangers.enter_context(socket.create_connection(("127.0.0.1", port)))
        with socket.create_connection(("127.0.0.1", port), timeout=5) as late, suppress(ConnectionResetError):
            assert late.recv(1) == b""
        assert console.run("standfast", "cluster", "version")[1] == 0
