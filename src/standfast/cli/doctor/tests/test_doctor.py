"""How the doctor says what it finds, and what it asks the daemon."""

import io
import json
from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.cli import standfast
from standfast.cli.doctor.node_checks import NodeFacts
from standfast.cli.doctor.tests.well_node import AWAY, CONF, REPORT, WELL
from standfast.cli.tests.daemon_double import STATUS, Reply, serving
from standfast.command_line.dispatch import dispatch_command
from standfast.wire.control.daemon import GetDaemon
from standfast.wire.control.protocol import Call, GetStatus


def run(facts: NodeFacts, *argv: str) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    return dispatch_command("standfast doctor", argv, out, err, facts=facts), out.getvalue(), err.getvalue()


def test_each_finding_has_a_line_and_the_worst_one_gives_the_exit_status() -> None:
    assert run(WELL)[0] == 0
    status, said, _ = run(replace(WELL, has_group=False))
    assert status == 1
    assert len(said.splitlines()) == len(run(WELL)[1].splitlines())
    line = "warning  group            groups standfast-services and standfast do not exist: only root may operate"
    assert line in said
    assert run(AWAY)[0] == 2


def test_findings_can_be_read_by_a_program() -> None:
    status, said, _ = run(AWAY, "--json")
    findings = json.loads(said)
    assert status == 2
    assert {"grade": "error", "subject": "daemon", "what": "the daemon is not running",
            "cure": "standfast node start"} in findings  # fmt: skip


def test_doctor_that_is_called_wrongly_looks_at_nothing() -> None:
    for argv in (["vapp1"], ["--fix"]):
        status, said, complaint = run(WELL, *argv)
        assert (status, said, "usage: standfast doctor" in complaint) == (3, "", True)
    assert run(WELL, "--help")[1].startswith("usage: standfast doctor")


def test_doctor_asks_the_daemon_of_this_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def reply(call: Call) -> Reply:
        return [STATUS] if isinstance(call, GetStatus) else [REPORT] if isinstance(call, GetDaemon) else []

    conf = tmp_path / "etc/cluster/cluster.conf"
    conf.parent.mkdir(parents=True)
    conf.write_text(CONF)
    monkeypatch.setenv("STANDFAST_PREFIX", str(tmp_path))
    out, err = io.StringIO(), io.StringIO()
    with serving(tmp_path / "run/standfast/control.sock", reply):
        standfast.main(["doctor"], out, err)
        assert "differs from the active" not in out.getvalue()
        kept = tmp_path / f"var/lib/standfast/versions/{STATUS.config_version}.conf"
        kept.parent.mkdir(parents=True)
        kept.write_text(f"{CONF}<!-- and more -->")
        standfast.main(["doctor"], out, err)
    said = out.getvalue()
    assert f"differs from the active version {STATUS.config_version}" in said
    assert "running and quorate (synced, 1 service here)" in said
    assert "vapp1, node id 2" in said
    assert "fence_vmware_vi is not installed" in said
