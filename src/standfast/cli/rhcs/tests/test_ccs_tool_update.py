"""`ccs_tool update` as a program: it validates a file, proposes it once and reports the result."""

import os
import signal
import stat
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.cli.tests.daemon_double import STATUS, Reply, serving
from standfast.this_machine.facts import load_with_machine_facts
from standfast.wire.control.config import UpdateConfig, Updated, UpdateRejected
from standfast.wire.control.protocol import Call, GetStatus, Progress
from standfast.wire.paths import VERSION_SUFFIX, paths_under

RUN_S_MAX = 60.0
CONF = """<cluster name="VMCluster" config_version="{version}"><clusternodes>
<clusternode name="vapp1" nodeid="2"/><clusternode name="vapp2" nodeid="1"/></clusternodes>
<rm>{services}</rm></cluster>
"""
JOB = '<service name="job"><cron name="job" schedule="61 * * * *" command="/bin/true"/></service>'
COMMAND = (sys.executable, "-c", "import sys; from standfast.cli.start import ccs_tool; sys.exit(ccs_tool())")
DONE = "Config file updated from version 5 to 6\n\nUpdate complete.\n"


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
    with serving(prefix / "run/standfast/control.sock", daemon):
        return subprocess.run(
            [*COMMAND, "update", path],
            env={**os.environ, "STANDFAST_PREFIX": str(prefix)},
            capture_output=True,
            text=True,
            check=False,
            timeout=RUN_S_MAX,
        )


def test_file_with_secrets_is_closed_to_others(prefix: Path) -> None:
    devices = '<fencedevices><fencedevice name="p" agent="fence_manual" passwd="x"/></fencedevices><rm>'
    path = Path(written(prefix, text=CONF.replace("<rm>", devices)))
    path.chmod(0o644)
    done = update(prefix, str(path), Daemon(Updated(old=5, new=6)))
    assert (done.stdout, "had mode 0644" in done.stderr, path.stat().st_mode & 0o777) == (DONE, True, 0o640)


@pytest.mark.system
def test_daemon_that_goes_away_leaves_the_outcome_unknown(prefix: Path) -> None:
    done = update(prefix, written(prefix), Daemon())
    assert done.returncode == 1
    assert "closed the connection before responding" in done.stderr
    assert "it is not known whether version 6 is active" in done.stderr


def test_interrupted_command_says_that_the_update_continues(prefix: Path) -> None:
    proposed, ended = threading.Event(), threading.Event()

    def slow(call: Call) -> Reply:
        if call == GetStatus():
            return [STATUS]
        proposed.set()
        ended.wait(RUN_S_MAX)
        return []

    environ = {**os.environ, "STANDFAST_PREFIX": str(prefix)}
    with (
        serving(prefix / "run/standfast/control.sock", slow),
        subprocess.Popen(
            [*COMMAND, "update", written(prefix)], env=environ, stderr=subprocess.PIPE, text=True
        ) as command,
    ):
        assert proposed.wait(RUN_S_MAX)
        command.send_signal(signal.SIGINT)
        _, said = command.communicate(timeout=RUN_S_MAX)
        ended.set()
    assert (command.returncode, said.count("interrupted; an update that has started will continue")) == (
        130,
        1,
    )


def test_file_is_proposed_once_and_its_answer_is_reported(prefix: Path) -> None:
    daemon = Daemon(Progress("votes change"), Updated(old=5, new=6))
    path = written(prefix)
    done = update(prefix, path, daemon)
    assert (done.returncode, "vapp1 cannot be fenced" in done.stderr) == (0, True)
    assert done.stdout == "votes change\nConfig file updated from version 5 to 6\n\nUpdate complete.\n"
    text = Path(path).read_text()
    assert daemon.calls == [GetStatus(), UpdateConfig(text)]


def test_daemon_refusal_is_reported_in_the_released_format(prefix: Path) -> None:
    daemon = Daemon(UpdateRejected(reason="lost-race", current=5, proposed=6, winning=6))
    done = update(prefix, written(prefix), daemon)
    assert done.returncode == 1
    assert "\nWarning:: Simultaneous update requests detected.\n" in done.stderr
    assert len(daemon.calls) == 2


def test_invalid_file_is_never_sent(prefix: Path) -> None:
    path = written(prefix, text=CONF.replace('nodeid="2"', 'nodeid="1"'))
    daemon = Daemon(Updated(old=5, new=6))
    done = update(prefix, path, daemon)
    assert done.returncode == 1
    assert ": error: " in done.stderr
    assert daemon.calls == [GetStatus()]


@pytest.mark.parametrize(
    "services", [JOB, '<service name="a"><ip address="10.1.4.150" sleeptime="2s"/></service>']
)
def test_value_that_an_agent_refuses_is_not_proposed(prefix: Path, services: str) -> None:
    daemon = Daemon(Updated(old=5, new=6))
    done = update(prefix, written(prefix, services=services), daemon)
    assert (done.returncode, "[I136]" in done.stderr) == (1, True)
    assert UpdateConfig not in map(type, daemon.calls)


@pytest.mark.parametrize(
    ("second", "is_the_same"),
    [
        ('device="{}/b"', False),
        ('device="{}/none"', False),
        ('device="{}/link"', True),
        ("device\n= ' {}/link '", True),
        ('device="{}&#47;link"', True),
        ('device="{}/link\t"', True),
        ('device="{}/device-link"', True),
    ],
)
def test_second_name_of_a_disk_is_seen_however_it_is_written(
    tmp_path: Path, second: str, is_the_same: bool
) -> None:
    try:
        for minor, name in enumerate("ab"):
            os.mknod(tmp_path / name, stat.S_IFBLK, os.makedev(240, minor))
    except PermissionError:
        pytest.skip("making a device's file takes root")
    (tmp_path / "link").symlink_to("a")
    (tmp_path / "device-link").symlink_to("a")
    services = "".join(
        f'<service name="{name}"><fs name="{name}" mountpoint="/{name}" {device.format(tmp_path)}/></service>'
        for name, device in (("a", 'device="{}/a"'), ("b", second))
    )
    text = CONF.format(version=6, services=services)
    assert (load_with_machine_facts("f", text.encode(), {}).cluster is None) is is_the_same


FENCED = CONF.replace(
    "<rm>", '<fencedevices><fencedevice name="p" agent="fence_lab" typo="1"/></fencedevices><rm>'
)


@pytest.mark.parametrize(
    ("active", "is_checked"), [(FENCED, False), (FENCED.replace(' typo="1"', ""), True), ("damaged", True)]
)
def test_fence_options_are_checked_unless_the_active_version_has_the_same_fencing(
    prefix: Path, active: str, is_checked: bool
) -> None:
    versions = Path(paths_under(str(prefix)).versions)
    versions.mkdir(parents=True)
    (versions / f"5{VERSION_SUFFIX}").write_text(active.format(version=5, services=""))
    done = update(prefix, written(prefix, text=FENCED), Daemon(Updated(old=5, new=6)))
    assert (done.stdout, "fence_lab does not support typo" in done.stderr) == (DONE, is_checked)
