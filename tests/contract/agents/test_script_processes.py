"""What a script leaves running is noted for the daemon, whatever it does to be on its own."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.processes.daemon.marked_processes import is_alive
from tests.support.waiting import eventually

from standfast.wire.paths import paths_under

RUN_S_MAX = 60
# A server with one worker, far away from the script that starts it. It is well while one of the two is there.
SERVER = """#!/bin/sh
cd %s
case "$1" in
start) env -i setsid /bin/sh -c 'sleep 1000 & echo $! >worker; echo $$ >main; exec sleep 1000' </dev/null >/dev/null 2>&1 &
  until [ -s main ]; do :; done ;;
status) kill -0 "$(cat main)" 2>/dev/null || kill -0 "$(cat worker)" ;;
stop) kill -9 "$(cat main)" "$(cat worker)" 2>/dev/null; true ;;
esac
"""
# It waits until a process is gone whose parent has ended.
WAITS = """#!/bin/sh
cd %s
(sleep 1000 & echo $! >orphan)
kill -9 "$(cat orphan)"
while kill -0 "$(cat orphan)" 2>/dev/null; do :; done
"""
# Its status fails twice, and then runs the commands in the file "third".
LATE = SERVER.replace("status) ", "status) echo >>checks; [ $(wc -l <checks) -gt 2 ] || exit 3; . ./third; ")


class Script:
    """One script resource with its files."""

    def __init__(self, folder: Path, text: str) -> None:
        self.folder = folder
        self.file = folder / "server"
        self.file.write_text(text % folder)
        self.file.chmod(0o755)

    def run(self, operation: str, **variables: str) -> int:
        """Run one operation of the agent."""
        env = {
            "OCF_RESKEY_file": str(self.file),
            "OCF_RESOURCE_INSTANCE": "script:server",
            "STANDFAST_PREFIX": str(self.folder),
        }
        program = [sys.executable, "-m", "standfast.agents.servers.script", operation]
        return subprocess.run(program, env=env | variables, timeout=RUN_S_MAX, check=False).returncode

    def pid(self, name: str) -> int:
        """The process that the script calls so."""
        return int((self.folder / name).read_text())

    @property
    def noted(self) -> list[int] | None:
        """The processes that are noted, None without a note."""
        note = Path(paths_under(str(self.folder)).get_resource_pid_file("script:server"))
        return [int(line.split()[0]) for line in note.read_text().splitlines()] if note.exists() else None


@pytest.fixture(name="server")
def _server(tmp_path: Path) -> Iterator[Script]:
    made = Script(tmp_path, SERVER)
    assert made.run("start") == 0
    yield made
    assert made.run("stop") == 0


def test_main_process_in_the_background_is_noted_without_its_workers(server: Script) -> None:
    assert server.noted == [server.pid("main")]


def test_worker_that_outlives_its_main_process_is_noted_once_a_check_has_passed(server: Script) -> None:
    os.kill(server.pid("main"), signal.SIGKILL)
    assert eventually(lambda: not is_alive(server.pid("main")))
    assert server.run("status") == 0
    assert server.noted == [server.pid("worker")]


def test_second_start_leaves_the_note_of_what_runs(server: Script) -> None:
    noted = server.noted
    server.file.write_text("#!/bin/sh\n")
    assert server.run("start") == 0
    assert server.noted == noted
    server.file.write_text(SERVER % server.folder)


def test_nothing_is_noted_after_a_stop(server: Script) -> None:
    assert server.run("stop") == 0
    assert server.noted is None


def test_script_may_wait_until_a_process_without_parent_is_gone(tmp_path: Path) -> None:
    assert Script(tmp_path, WAITS).run("start") == 0


@pytest.mark.parametrize(
    ("third", "variables", "exit_code", "is_checked"),
    [
        pytest.param("", {}, 0, True, id="ready"),
        pytest.param("kill -9 $(cat main worker); exit 3", {}, 1, True, id="crashed"),
        pytest.param("sleep 1000", {"OCF_RESKEY_RGMANAGER_meta_timeout": "3"}, 0, True, id="never-ready"),
        pytest.param("", {"STANDFAST_START_DEPTH": "-1"}, 0, False, id="unmonitored"),
    ],
)
def test_start_waits_for_status(
    tmp_path: Path, third: str, variables: dict[str, str], exit_code: int, *, is_checked: bool
) -> None:
    late = Script(tmp_path, LATE)
    (tmp_path / "third").write_text(f"touch checked; {third}")
    assert (late.run("start", **variables), late.run("stop")) == (exit_code, 0)
    assert (tmp_path / "checked").exists() == is_checked


def test_lost_script_is_stopped_by_its_copy(tmp_path: Path) -> None:
    lost = Script(tmp_path, f'{SERVER}echo "$0 $1" >last\n')
    assert lost.run("start") == 0
    lost.file.unlink()
    assert (lost.run("stop"), lost.run("stop")) == (0, 5)
    assert (tmp_path / "last").read_text() == f"{lost.file} stop\n"
    assert not is_alive(lost.pid("main"))


def test_script_that_uses_its_own_directory_is_not_run_from_a_copy(tmp_path: Path) -> None:
    lost = Script(tmp_path, '#!/bin/sh\ncd %s; base=$(dirname "$0")\n')
    assert lost.run("start") == 0
    lost.file.unlink()
    assert lost.run("stop") == 5
