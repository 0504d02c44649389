"""Command lines, configuration values and program output reach no user who may not read the configuration.

The canary has innocent names, so no masking of passwords can find it.
"""

import os
import pwd
import shlex
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from tests.processes.daemon.rig import Node, rig
from tests.support.waiting import eventually

from standfast.wire.ledger import DAY_MS, LedgerLine, encode_line, make_log_file_name

pytestmark = [pytest.mark.lab, pytest.mark.skipif(os.geteuid() != 0, reason="only root can switch users")]

CANARY = "c4n4ry"
NOBODY = pwd.getpwnam("nobody")
SERVICES_GROUP = 61002
PUBLIC_COMMANDS = """\
standfast status
standfast status --json
standfast status crash
clustat -l
clustat -x
standfast why shop
standfast why crash --verbose
standfast why broken
standfast why broken --json
standfast why --node vapp1 --json
standfast report
standfast report --verbose
standfast report --json
standfast report --events -n 1000
standfast report --events --since 1h
standfast report --events --output broken
standfast forecast --json
standfast wait --timeout 1s
standfast problem list
standfast fence history --json
standfast fence check --last --json
standfast service list --json
standfast service show shop
standfast service logs crash
standfast config history
standfast doctor
standfast metrics --print"""


def run(node: Node, line: str, *groups: int, uid: int = NOBODY.pw_uid) -> str:
    program, *arguments = shlex.split(line)
    done = subprocess.run(
        [Path(sys.executable).with_name(program), *arguments],
        env=node.environment,
        cwd="/",
        user=uid,
        group=NOBODY.pw_gid,
        extra_groups=groups,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )
    assert "Traceback" not in done.stderr
    return done.stdout + done.stderr


def store_released_event(node: Node) -> None:
    """Write an event log as release 0.4.0 has left it."""
    now_ms = time.time_ns() // 1_000_000
    operator = f"root: standfast resource set old app flavor={CANARY}-stored"
    line = LedgerLine(
        id="1",
        at_ms=now_ms,
        event="operator.asked",
        subject="rig",
        text="change cluster.conf",
        operator=operator,
    )
    file = node.state_dir / "ledger" / make_log_file_name(now_ms // DAY_MS, 1)
    file.parent.mkdir(parents=True)
    file.write_bytes(encode_line(line))
    file.chmod(0o644)


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    """A node with the canary in a command line, a value, a crashed program's output and that of failed checks."""
    with rig("vapp1") as cluster:
        (node,), groups = cluster.nodes, cluster.folder / "group"
        groups.write_text(f"root:x:0:\nstandfast-services:x:{SERVICES_GROUP}:\n")
        crash = cluster.script("crash", text=f"#!/bin/sh\nsleep 2\necho {CANARY}-exit\nexit 3\n")
        refuse = cluster.script("refuse", text=f"#!/bin/sh\necho {CANARY}-check\nexit 1\n")
        endpoint = (
            f'<endpoint name="probe" startup_wait="0" interval="1" command="{refuse} {CANARY}-argument"/>'
        )
        services = (
            cluster.service("broken", f'[ "$1" != start ] || {{ echo {CANARY}-start; exit 1; }}'),
            f'<service name="crash" recovery="disable"><process name="crash" command="{crash}"/></service>',
            f'<service name="deaf" description="{CANARY}-note">{endpoint}</service>',
        )
        node.conf.write_text(cluster.conf("".join(services)))
        node.conf.chmod(0o640)
        store_released_event(node)
        node.power_on()
        script = f'mount --bind {groups} /etc/group && exec "$@"'
        with os.fdopen(os.open(cluster.folder / "vapp1.log", os.O_WRONLY | os.O_CREAT, 0o600), "wb") as log:
            command = ["unshare", "--mount", "sh", "-c", script, "sh", *cluster.command(node.name)]
            node.daemon = subprocess.Popen(command, env=node.environment, stdout=log, stderr=log)
        cluster.wait_online(node)
        resource = f'process name=shop command="/bin/sleep infinity" environment="FLAVOR={CANARY}-variable"'
        run(node, f"standfast service create shop --yes --resource {resource}", uid=0)
        cluster.owner("shop")
        for part in ("start", "exit", "check"):
            eventually(lambda part=part: f"{CANARY}-{part}" in run(node, "standfast status --json", uid=0))
        yield node


@pytest.mark.parametrize("line", PUBLIC_COMMANDS.splitlines())
def test_other_users_get_no_private_text(node: Node, line: str) -> None:
    output = run(node, line)
    assert (CANARY in output, "usage:" in output) == (False, False), output


def test_other_users_get_the_user_the_verb_the_service_and_the_exit_status(node: Node) -> None:
    report = " ".join(run(node, "standfast report --verbose").split())
    assert "standfast service create shop …" in report
    assert "standfast resource set old …" in report
    for line in ("standfast status --summary", "standfast why broken"):
        assert "start of the script resource returned 1" in " ".join(run(node, line).split())


def test_metrics_of_another_user_include_the_event_log(node: Node) -> None:
    def list_names(metrics: str) -> set[str]:
        return {line.split()[2] for line in metrics.splitlines() if line.startswith("# TYPE")}

    own, roots = (run(node, "standfast metrics --print", uid=uid) for uid in (NOBODY.pw_uid, 0))
    assert list_names(own) == list_names(roots)


def test_metrics_have_no_private_text_even_for_root(node: Node) -> None:
    metrics = run(node, "standfast metrics --print", uid=0)
    assert ("service:broken" in metrics, CANARY in metrics) == (True, False)


def test_readers_of_the_configuration_get_the_causes(node: Node) -> None:
    status, events = (run(node, f"standfast {line} --json", SERVICES_GROUP) for line in ("status", "report"))
    assert [part for part in ("start", "exit", "check") if f"{CANARY}-{part}" not in status] == []
    assert [part for part in ("variable", "stored") if f"{CANARY}-{part}" not in events] == []


def test_other_users_can_read_no_file_with_a_private_text(node: Node) -> None:
    search = ["grep", "--recursive", "--files-with-matches", "--no-messages", CANARY, str(node.root)]
    found = subprocess.run(
        search,
        user=NOBODY.pw_uid,
        group=NOBODY.pw_gid,
        extra_groups=(),
        capture_output=True,
        text=True,
        check=False,
    )
    assert found.stdout == ""


def test_environment_is_on_no_argument_list(node: Node) -> None:
    assert node.daemon is not None
    arguments = []
    for file in Path("/proc").glob("[0-9]*/cmdline"):
        with suppress(OSError):
            arguments.append(file.read_bytes())
    assert [line for line in arguments if f"{CANARY}-variable".encode() in line] == []
