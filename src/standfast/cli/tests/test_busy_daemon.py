"""A daemon that has too many clients answers every call with a refusal: each command says it and ends with 1."""

import io
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.cli import start
from standfast.cli.doctor.tests.well_node import REPORT
from standfast.cli.tests.daemon_double import STATUS, serving
from standfast.command_line.dispatch import dispatch_command
from standfast.wire.control.daemon import DaemonReport
from standfast.wire.control.protocol import Acknowledged, Answer, Failure
from standfast.wire.protocol_versions import PROTOCOL_VERSION_MIN

BUSY = Failure(code="daemon-busy", text="too many clients are connected; try again when some have gone")
CONF = '<cluster name="c" config_version="1"><clusternodes><clusternode name="n1" nodeid="1"/></clusternodes></cluster>'
COMMANDS = (
    "clustat",
    "clusvcadm -e web",
    "clusvcadm -S",
    "cman_tool status",
    "cman_tool expected -e 1",
    "cman_tool leave",
    "fence_tool ls",
    "fence_tool dump",
    "fence_tool join -w 5",
    "fence_tool leave",
    "fence_node n2",
    "fence_ack_manual -O n2",
    "ccs --addservice web",
    "ccs --sync --activate",
    "ccs_tool update {conf}",
    "standfast status",
    "standfast report --events",
    "standfast fence check",
    "standfast why web",
    "standfast service move web",
    "standfast node standby n1",
    "standfast node restart-daemon",
    "standfast config plan {conf}",
    "standfast config rollback 1",
)


@pytest.mark.parametrize("command", COMMANDS)
def test_busy_daemon_gives_a_clear_error(
    command: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    with tempfile.TemporaryDirectory(prefix="sf") as prefix:
        conf, kept = (
            Path(prefix) / name for name in ("etc/cluster/cluster.conf", "var/lib/standfast/versions/1.conf")
        )
        for path in (conf, kept):
            path.parent.mkdir(parents=True)
            path.write_text(CONF)
        words = command.format(conf=conf).split()
        monkeypatch.setenv("STANDFAST_PREFIX", prefix)
        monkeypatch.setattr("sys.argv", words)
        run: Callable[[], int] = getattr(start, words[0])
        with serving(Path(prefix) / "run/standfast/control.sock", lambda _: [BUSY]):
            status = run()
    assert "too many clients" in capsys.readouterr().err
    assert status == 1


def started(incarnation: int) -> DaemonReport:
    return replace(REPORT, incarnation=str(incarnation))


def test_new_daemon_that_is_too_busy_to_say_what_runs_there_is_reported() -> None:
    current = replace(STATUS, protocol=PROTOCOL_VERSION_MIN)
    answers: Iterator[Answer] = iter((current, started(0), Acknowledged(), STATUS, started(1), BUSY))
    out, err = io.StringIO(), io.StringIO()
    assert (
        dispatch_command("standfast node restart-daemon", [], out, err, ask=lambda *_, **__: next(answers))
        == 1
    )
    assert (out.getvalue(), err.getvalue()) == ("", f"standfast node restart-daemon: {BUSY.text}\n")
