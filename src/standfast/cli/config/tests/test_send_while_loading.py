"""`ccs_tool update` sends the file ahead of itself, and says and does what it would do without."""

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.cli.config.send_while_loading import propose_early, update_line
from standfast.cli.tests.daemon_double import STATUS, Reply, serving
from standfast.wire.config import UpdateConfig, Updated, UpdateRejected
from standfast.wire.control import Call, GetStatus, Progress, decode_call

RUN_S_MAX = 60.0
CONF = """<cluster name="VMCluster" config_version="{version}"><clusternodes>
<clusternode name="vapp1" nodeid="2"/><clusternode name="vapp2" nodeid="1"/></clusternodes>
<rm>{services}</rm></cluster>
"""
DISK = '<service name="db"><fs name="db" device="/dev/sdb1" mountpoint="/srv"/></service>'


@pytest.fixture(name="prefix")
def _prefix() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="sf") as folder:
        yield Path(folder)


class Daemon:
    """Notes what it is asked, and says this to each proposal."""

    def __init__(self, *answers: Progress | Updated | UpdateRejected) -> None:
        self.answers = answers
        self.calls: list[Call] = []

    def __call__(self, call: Call) -> Reply:
        self.calls.append(call)
        return [STATUS] if call == GetStatus() else [*self.answers]


def written(prefix: Path, version: int = 6, services: str = "", text: str = CONF) -> str:
    path = prefix / "new.conf"
    path.write_text(text.format(version=version, services=services))
    path.chmod(0o640)
    return str(path)


def update(prefix: Path, path: str, daemon: Daemon) -> subprocess.CompletedProcess[str]:
    code = "import sys; from standfast.cli.start import ccs_tool; sys.exit(ccs_tool())"
    with serving(prefix / "run/standfast/control.sock", daemon):
        return subprocess.run(
            [sys.executable, "-c", code, "update", path],
            env={**os.environ, "STANDFAST_PREFIX": str(prefix)},
            capture_output=True,
            text=True,
            check=False,
            timeout=RUN_S_MAX,
        )


def test_proposal_is_written_as_the_wire_has_it() -> None:
    document = '<a b="\u00e4 \\ \U0001f600">\n\t\x7f</a>'
    assert decode_call(update_line(document).rstrip(b"\n")) == UpdateConfig(document)


def test_file_is_proposed_once_and_its_answer_is_told(prefix: Path) -> None:
    daemon = Daemon(Progress("votes change"), Updated(old=5, new=6))
    path = written(prefix)
    done = update(prefix, path, daemon)
    assert (done.returncode, "vapp1 cannot be fenced" in done.stderr) == (0, True)
    assert done.stdout == "votes change\nConfig file updated from version 5 to 6\n\nUpdate complete.\n"
    assert daemon.calls == [GetStatus(), UpdateConfig(Path(path).read_text())]


def test_what_the_daemon_refuses_is_told_as_ever(prefix: Path) -> None:
    daemon = Daemon(UpdateRejected(reason="lost-race", current=5, proposed=6, winning=6))
    done = update(prefix, written(prefix), daemon)
    assert done.returncode == 1
    assert "\nWarning:: Simultaneous update requests detected.\n" in done.stderr
    assert len(daemon.calls) == 2


def test_file_that_the_command_refuses_and_an_older_daemon_took_is_said_to_be_in_force(prefix: Path) -> None:
    path = written(prefix, services='<service name="a"/><service name="a"/>')
    done = update(prefix, path, Daemon(Updated(old=5, new=6)))
    assert done.returncode == 1
    assert "service a defined twice" in done.stderr
    assert "the cluster runs with this file all the same" in done.stderr


def test_file_with_disks_waits_for_all_checks(prefix: Path) -> None:
    daemon = Daemon(Updated(old=5, new=6))
    with serving(prefix / "run/standfast/control.sock", daemon):
        assert propose_early(written(prefix, services=DISK), {"STANDFAST_PREFIX": str(prefix)}) is None
    assert daemon.calls == []


def test_pipe_is_left_to_the_command(prefix: Path) -> None:
    readable, writable = os.pipe()
    os.write(writable, b"<cluster/>")
    os.close(writable)
    with os.fdopen(readable, "rb") as pipe:
        assert propose_early(f"/dev/fd/{readable}", {"STANDFAST_PREFIX": str(prefix)}) is None
        assert pipe.read() == b"<cluster/>"
