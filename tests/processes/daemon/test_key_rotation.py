"""An interrupted key rotation, with real daemons and a replacement for ssh that can lose the connection."""

import os
import shlex

import pytest
from tests.processes.daemon.rig import rig
from tests.processes.daemon.test_service_commands import STANDFAST, run
from tests.support.waiting import eventually

from standfast.wire.control.maintenance import ChangeMaintenance, MaintenanceAction

pytestmark = pytest.mark.timeout(900)

SSH = """#!/bin/sh
case "$*" in *"node step") ;; *) exit 0 ;; esac
{cases}
step=$(cat)
case "$step" in *write-key*) [ -e "$root/unreachable" ] && exit 255 ;; esac
printf %s "$step" | STANDFAST_PREFIX=$root {standfast} node step
"""


def test_only_its_own_unfinished_rotation_is_resumed(tmp_path, monkeypatch):
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web"), join_s=120))
        owner, (node, other) = cluster.owner("web"), cluster.nodes
        pid, keys = owner.pid_of("web"), [one.conf.with_name("authkey") for one in cluster.nodes]
        for key in keys:
            key.write_bytes(bytes(range(256)))
        cases = "".join(
            f'case "$*" in *"-- {one.name} "*) root={shlex.quote(str(one.root))} ;; esac; '
            for one in cluster.nodes
        )
        (tmp_path / "ssh").write_text(SSH.format(cases=cases, standfast=shlex.quote(STANDFAST)))
        (tmp_path / "ssh").chmod(0o755)
        monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")

        (broken := other.root / "unreachable").touch()
        assert "repeat this command" in run(node, "cluster rotate-key", 1)
        assert keys[0].read_bytes() != keys[1].read_bytes()
        assert "has not finished" in run(other, "cluster maintenance off --yes", 1)
        summary = " ".join(run(other, "status --summary").split())
        assert f"(rotating the key from {node.name})" in summary
        assert ("repeat its command" in summary, "maintenance off" in summary) == (True, False)
        broken.unlink()
        marker = (node.state_dir / "live-change").read_bytes()
        assert "Finishing an interrupted change" in run(node, "cluster rotate-key")
        assert keys[0].read_bytes() == keys[1].read_bytes() != bytes(range(256))
        assert (node.status().maintenance, owner.pid_of("web")) == (None, pid)

        (node.state_dir / "live-change").write_bytes(marker)  # as after maintenance off --force
        other.ask(ChangeMaintenance(action=MaintenanceAction.ON, purpose=f"adding c from {other.name}"))
        eventually(lambda: node.status().maintenance)
        assert "another change has not finished" in run(node, "cluster rotate-key", 1)
        assert "cannot hand over" in run(node, f"node remove {other.name} --yes", 1)
        assert "Maintenance mode is off" in run(node, "cluster maintenance off --yes --force")
