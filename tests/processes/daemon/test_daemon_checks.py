"""An update of a real daemon warns of what `standfast config check` finds on its machine."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.processes.daemon.rig import CALL_S_MAX, Node, Rig, rig

pytestmark = pytest.mark.lab

AGENT = """#!/bin/sh
echo '<resource-agent name="fence_own"><parameters><parameter name="port"><content type="string"/></parameter>
</parameters><actions><action name="reboot"/></actions></resource-agent>'
"""
DEVICE = '<fencedevice name="own" agent="fence_own" colour="red"/></fencedevices>'


@pytest.fixture(name="cluster")
def _cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Rig]:
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf())
        yield cluster


def install(folder: Path) -> None:
    (folder / "fence_own").write_text(AGENT)
    (folder / "fence_own").chmod(0o755)


def run(node: Node, program: str, *words: str | Path) -> subprocess.CompletedProcess[str]:
    command = (Path(sys.executable).with_name(program), *words)
    return subprocess.run(
        command, env=node.environment, capture_output=True, text=True, check=False, timeout=CALL_S_MAX
    )


@pytest.mark.parametrize("start", ["", "\ufeff"], ids=["plain", "of-windows"])
def test_update_warns_as_check_does(cluster: Rig, tmp_path: Path, start: str) -> None:
    install(tmp_path)
    (node,) = cluster.nodes
    service = '<service name="a" autostart="0"><ocf.nobody.Nothing name="a"/></service>'
    text = start + cluster.conf(service, version=2).replace("</fencedevices>", DEVICE)
    file = tmp_path / "new.conf"
    file.write_text(text, newline="\r\n" if start else "\n")
    found = run(node, "standfast", "config", "check", file)
    warnings = [line for line in (found.stdout + found.stderr).splitlines() if ": warning: " in line]
    assert "colour" in "".join(warnings)
    assert "ocf.nobody.Nothing" in "".join(warnings)
    done = run(node, "ccs_tool", "update", file)
    assert (done.returncode, done.stderr.splitlines()) == (0, warnings)
    assert done.stdout == "Config file updated from version 1 to 2\n\nUpdate complete.\n"
