"""A real daemon checks a cluster.conf against its machine, and finds what `standfast check` finds."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from tests.processes.daemon.town import CALL_S_MAX, Node, Town, eventually, town

from standfast.wire.config import CHECKED_CHARS_MAX, CheckConfig, ConfigChecked
from standfast.wire.control import Failure

pytestmark = pytest.mark.lab

AGENT = """#!/bin/sh
echo asked >>"$0.asked"
{first}
echo '<resource-agent name="fence_own"><parameters><parameter name="{takes}"><content type="string"/></parameter>
</parameters><actions><action name="reboot"/></actions></resource-agent>'
"""
DEVICE = '<fencedevice name="own" agent="fence_own" colour="red"/></fencedevices>'


@pytest.fixture(name="cluster")
def _cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Town]:
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    with town("vapp1") as cluster:
        cluster.start(cluster.conf())
        yield cluster


def install(folder: Path, *, takes: str = "port", first: str = "") -> None:
    (folder / "fence_own").write_text(AGENT.format(takes=takes, first=first))
    (folder / "fence_own").chmod(0o755)


def checked(node: Node, document: str) -> ConfigChecked:
    """On a busy machine the agents may be late, and the daemon is asked again."""
    return eventually(
        lambda: answer if isinstance(answer := node.ask(CheckConfig(document, "f")), ConfigChecked) else None
    )


def run(node: Node, program: str, *words: str | Path) -> subprocess.CompletedProcess[str]:
    command = (Path(sys.executable).with_name(program), *words)
    return subprocess.run(
        command, env=node.environment, capture_output=True, text=True, check=False, timeout=CALL_S_MAX
    )


@pytest.mark.parametrize("start", ["", "\ufeff"], ids=["plain", "of-windows"])
def test_update_warns_as_check_does(cluster: Town, tmp_path: Path, start: str) -> None:
    install(tmp_path)
    (node,) = cluster.nodes
    service = '<service name="a" autostart="0"><ocf.nobody.Nothing name="a"/></service>'
    text = start + cluster.conf(service, version=2).replace("</fencedevices>", DEVICE)
    file = tmp_path / "new.conf"
    file.write_text(text, newline="\r\n" if start else "\n")
    found = run(node, "standfast", "check", file)
    warnings = [line for line in (found.stdout + found.stderr).splitlines() if ": warning: " in line]
    assert "colour" in "".join(warnings)
    assert "ocf.nobody.Nothing" in "".join(warnings)
    told = checked(node, file.read_bytes().decode()).findings
    assert [f"{file}{line.removeprefix('f')}" for line in told] == warnings
    done = run(node, "ccs_tool", "update", file)
    assert (done.returncode, done.stderr.splitlines()) == (0, warnings)
    assert done.stdout == "Config file updated from version 1 to 2\n\nUpdate complete.\n"


def test_errors_and_secrets_are_told(cluster: Town) -> None:
    (node,) = cluster.nodes
    plain = checked(node, cluster.conf())
    twice = checked(node, cluster.conf('<service name="a"/><service name="a"/>'))
    secret = checked(node, cluster.conf().replace('power_timeout="5"', 'passwd="x"'))
    assert [(one.valid, one.secrets) for one in (plain, twice, secret)] == [
        (True, False),
        (False, False),
        (True, True),
    ]
    assert isinstance(node.ask(CheckConfig(" " * (CHECKED_CHARS_MAX + 1), "f")), Failure)


def test_agent_is_asked_again_only_when_it_is_another(cluster: Town, tmp_path: Path) -> None:
    (node,) = cluster.nodes
    text = cluster.conf().replace("</fencedevices>", DEVICE)
    install(tmp_path)
    first = checked(node, text)
    (tmp_path / "fence_own.asked").unlink()
    assert checked(node, text) == first
    assert not (tmp_path / "fence_own.asked").exists()
    install(tmp_path, takes="colour")
    assert ["colour" in "".join(one.findings) for one in (first, checked(node, text))] == [True, False]


def test_agent_that_hangs_is_ended_and_left_to_the_command(cluster: Town, tmp_path: Path) -> None:
    (node,) = cluster.nodes
    install(tmp_path, first="exec sleep 1000")
    answer = node.ask(CheckConfig(cluster.conf().replace("</fencedevices>", DEVICE), "f"))
    assert isinstance(answer, Failure)
    assert "use: standfast config check" in answer.text
    assert checked(node, cluster.conf()).valid


def test_what_an_agent_leaves_behind_holds_up_neither_the_answer_nor_the_daemon_s_end(
    cluster: Town, tmp_path: Path
) -> None:
    (node,) = cluster.nodes
    install(tmp_path, first='setsid sleep 1000 & echo $! >"$0.left"')
    text = cluster.conf().replace("</fencedevices>", DEVICE)
    left = tmp_path / "fence_own.left"
    assert isinstance(node.ask(CheckConfig(text, "f")), Failure)
    try:
        assert node.end() == 0
    finally:
        with suppress(OSError, ValueError):
            os.kill(int(left.read_text()), signal.SIGKILL)


def test_description_beside_an_agent_is_read_again_when_it_is_another(cluster: Town, tmp_path: Path) -> None:
    (node,) = cluster.nodes
    text = cluster.conf().replace("</fencedevices>", DEVICE)
    install(tmp_path, first='exec cat "$0.metadata"')
    found = []
    for takes in ("port", "colour"):
        (tmp_path / "fence_own.metadata").write_text(AGENT.format(takes=takes, first="").split("'")[1])
        found.append("colour" in "".join(checked(node, text).findings))
    assert found == [True, False]
