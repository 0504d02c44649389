"""A daemon that begins anew on request, and one that hangs: services go on, and clustat has an answer."""

import io
import json
import signal
import subprocess
import sys
from contextlib import suppress

import pytest
from tests.processes.daemon.rig import rig
from tests.support.waiting import eventually

from standfast.command_line.dispatch import dispatch_command
from standfast.ids import ServiceName
from standfast.operations.daemon_client import make_daemon_client
from standfast.wire.control.daemon import RestartDaemon
from standfast.wire.control.protocol import Acknowledged, OperateService, ServiceOperationResult
from standfast.wire.operations import Code, Operation

pytestmark = pytest.mark.lab


def test_daemon_restarts_and_its_services_are_neither_stopped_nor_started() -> None:
    with rig() as cluster:
        for node in cluster.nodes:  # the clock has been set back since an earlier start
            line = {"at_ms": 4 * 10**12, "event": "daemon.started", "subject": node.name, "text": ""}
            node.state_dir.mkdir(parents=True, exist_ok=True)
            (node.state_dir / "history.log").write_text(json.dumps(line) + "\n")
        cluster.start(cluster.conf(cluster.service("web")))
        owner = cluster.owner("web")
        pid, before = owner.pid_of("web"), owner.calls("web")
        out, err = io.StringIO(), io.StringIO()
        assert (
            dispatch_command(
                "standfast node restart-daemon", [], out, err, ask=make_daemon_client(owner.environment)
            )
            == 0
        ), err.getvalue()
        assert f"the daemon on {owner.name} has restarted; services here: 1\n" in out.getvalue()
        assert cluster.owner("web") is owner
        assert (owner.runs("web"), owner.pid_of("web")) == (True, pid)
        assert set(owner.calls("web")[len(before) :]) <= {"status"}
        assert "start" not in cluster.other(owner).calls("web")


def test_hangups_do_not_end_a_daemon_that_restarts() -> None:
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        node = cluster.owner("web")
        pid = node.pid_of("web")
        assert isinstance(node.ask(RestartDaemon()), Acknowledged)

        def has_begun_anew() -> bool:
            assert node.daemon is not None
            node.daemon.send_signal(signal.SIGHUP)
            with suppress(OSError):
                return sum(line.event == "daemon.started" for line in node.history()) == 2
            return False

        eventually(has_begun_anew)
        assert cluster.owner("web") is node
        assert node.pid_of("web") == pid


def test_lone_daemon_that_was_killed_remembers_what_operators_decided() -> None:
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf(cluster.service("web") + cluster.service("mail")))
        node = cluster.owner("web")
        cluster.owner("mail")
        for operation, name in ((Operation.DISABLE, "service:web"), (Operation.FREEZE, "service:mail")):
            answer = node.ask(OperateService(operation=operation, service=ServiceName(name)))
            assert isinstance(answer, ServiceOperationResult)
            assert answer.code is Code.SUCCESS
        node.kill()
        node.start()
        cluster.wait_online(node)
        assert cluster.owner("mail") is node
        web, mail = node.service("web"), node.service("mail")
        assert web is not None
        assert mail is not None
        assert (web.state, mail.frozen, node.runs("web")) == ("disabled", True, False)


def test_clustat_shows_what_a_hanging_daemon_knew_last_and_its_age() -> None:
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        node = cluster.owner("web")
        last_word = node.run_dir / "status.json"
        eventually(lambda: last_word.exists() and '"state":"started"' in last_word.read_text())
        assert node.daemon is not None
        node.daemon.send_signal(signal.SIGSTOP)
        shown = subprocess.run(
            [sys.executable, "-c", "from standfast.cli.rhcs.clustat import run; raise SystemExit(run())"],
            env=node.environment,
            capture_output=True,
            check=False,
            text=True,
        )
        node.daemon.send_signal(signal.SIGCONT)
        assert shown.returncode == 1
        assert "service:web" in shown.stdout
        assert "Timed out waiting for a response from Resource Group Manager" in shown.stderr
        assert "showing the status from " in shown.stderr
