"""Somebody starts the program of a script or a process from a shell: a stop ends that copy and nobody else, or fails."""

import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.fork_server import ForkServer, fork_server
from tests.contract.agents.standing import Bench
from tests.processes.daemon.marked_processes import is_alive, kill_marked
from tests.support.waiting import eventually

from standfast.agents.servers.control_group import PLACES
from standfast.agents.servers.duplicate_processes import is_service_process

pytestmark = pytest.mark.skipif(
    is_service_process(os.getpid()), reason="what this test starts would belong to a unit"
)

# It works in /, keeps its data open, and saves before it ends.
PROGRAM = """#!/usr/bin/perl
chdir "/"; $data = $ENV{DATA} || "%(folder)s/data";
open D, "%(mode)s", $data; open L, ">>", "%(folder)s/log";
$SIG{TERM} = sub { select undef, undef, undef, 0.3; open S, ">%(folder)s/saved.$$"; exit };
open R, ">%(folder)s/ready.$$"; close R; sleep 1 while 1;
"""
SCRIPT = """#!/bin/sh
case $1 in
start) setsid %(folder)s/crane >/dev/null 2>&1 & echo $! >%(folder)s/pid ;;
stop) kill "$(cat %(folder)s/pid)" 2>/dev/null || exit %(nothing_to_stop)d ;;
status) kill -0 "$(cat %(folder)s/pid)" 2>/dev/null || exit 3 ;;
restart) $0 stop; $0 start ;;
esac
"""


class Crane:
    """A resource of one kind, and a person's shell beside it."""

    def __init__(self, bench: Bench, kind: str) -> None:
        self.folder, self._bench, self._kind = bench.folder, bench, kind
        self.program, self.script = str(self.folder / "crane"), str(self.folder / "init")
        self._seen: set[Path] = set()
        self.arguments = ""  # that the cluster gives a process
        self.install()

    def install(self, *, nothing_to_stop: int = 0, mode: str = "+>") -> None:
        """Write the program, which opens its data so, and a script whose stop ends so where it finds nothing."""
        values = {"folder": self.folder, "nothing_to_stop": nothing_to_stop, "mode": mode}
        for file, text in ((self.program, PROGRAM), (self.script, SCRIPT)):
            Path(file).write_text(text % values)
            Path(file).chmod(0o755)

    def agent(self, operation: str, *, wait_s: int = 10) -> tuple[int | None, str]:
        """Run its agent."""
        command = f"{self.program} {self.arguments}"
        given = {"file": self.script} if self._kind == "script" else {"command": command}
        return self._bench.agent(self._kind, operation, shutdown_wait=str(wait_s), **given)

    def start(self) -> int:
        """Let the cluster start it and check it; return its process."""
        assert self.agent("start")[0] == 0
        pid = self._ready()
        assert self.agent("status")[0] == 0
        return pid

    def by_hand(self, command: str) -> int:
        """Type a command that starts the program; return its process."""
        environment = {"PATH": os.environ["PATH"], "SHELL_OF": str(self.folder)}
        subprocess.run(["sh", "-c", f"{command} >/dev/null 2>&1 &"], env=environment, check=True)
        return self._ready()

    def has_saved(self, pid: int) -> bool:
        """Whether a process has ended in order."""
        return (self.folder / f"saved.{pid}").exists() and eventually(lambda: not is_alive(pid))

    def _ready(self) -> int:
        assert eventually(lambda: set(self.folder.glob("ready.*")) > self._seen)
        (new,) = set(self.folder.glob("ready.*")) - self._seen
        self._seen.add(new)
        return int(new.suffix[1:])


@pytest.fixture(name="server", scope="module")
def _server() -> Iterator[ForkServer]:
    with fork_server() as server:
        yield server


@pytest.fixture(name="crane", params=["script", "process"])
def _crane(request: pytest.FixtureRequest, tmp_path: Path, server: ForkServer) -> Iterator[Crane]:
    crane = Crane(Bench(tmp_path, server), request.param)
    yield crane
    kill_marked(f"SHELL_OF={tmp_path}")
    crane.agent("stop")


@pytest.fixture(name="unit")
def _unit(tmp_path: Path) -> Iterator[Path]:
    """A control group as systemd makes one for cron."""
    own = Path("/proc/self/cgroup").read_text().rpartition("0::")[2].strip()
    places = (Path(f"{place}{own}") for place in PLACES)
    place = next((one for one in places if (one / "cgroup.controllers").exists()), None)
    if place is None or not os.access(place, os.W_OK):
        pytest.skip("no control group can be made here")
    group = place / f"cron-{os.getpid()}.service"
    group.mkdir()
    yield group
    kill_marked(f"SHELL_OF={tmp_path}")
    assert eventually(lambda: not (group / "cgroup.procs").read_text())
    group.rmdir()


def kill(pid: int) -> None:
    os.kill(pid, signal.SIGKILL)
    assert eventually(lambda: not is_alive(pid))


def test_copy_of_a_program_that_was_killed_ends_in_order_with_the_stop(crane: Crane) -> None:
    kill(crane.start())
    copy = crane.by_hand(crane.program)
    status, text = crane.agent("stop")
    assert (status, crane.has_saved(copy)) == (0, True)
    assert f"crane (process {copy}) is being terminated: it is using the data" in text


def test_copy_that_comes_between_the_stop_and_the_start_of_a_recovery_is_ended(crane: Crane) -> None:
    kill(crane.start())
    assert crane.agent("stop")[0] == 0
    copy = crane.by_hand(crane.program)
    assert (crane.agent("stop")[0], crane.has_saved(copy)) == (0, True)


@pytest.mark.parametrize("crane", ["script"], indirect=True)
def test_stop_waits_for_what_a_restart_of_the_script_by_hand_has_begun(crane: Crane) -> None:
    first = crane.start()
    copy = crane.by_hand(f"{crane.script} restart")
    assert eventually(lambda: (crane.folder / "pid").read_text() == f"{copy}\n" and not is_alive(first))
    assert crane.agent("status")[0] == 0
    assert (crane.agent("stop"), crane.has_saved(copy)) == ((0, ""), True)


@pytest.mark.parametrize("crane", ["script"], indirect=True)
def test_copy_is_ended_where_the_stop_fails_and_the_status_says_that_nothing_runs(crane: Crane) -> None:
    crane.install(nothing_to_stop=1)
    pid = crane.start()
    kill(pid)
    assert eventually(lambda: not Path(f"/proc/{pid}").exists())
    copy = crane.by_hand(crane.program)
    assert (crane.agent("stop")[0], crane.has_saved(copy), crane.agent("status")[0]) == (1, True, 7)


def test_program_on_the_same_data_with_another_command_line_continues_and_fails_the_stop(
    crane: Crane,
) -> None:
    crane.start()
    other = crane.by_hand(f"{crane.program} --repair")
    status, text = crane.agent("stop", wait_s=3)
    assert (status, is_alive(other)) == (150, True)
    assert f"crane (process {other}) still writes the files of " in text


def test_program_on_other_data_is_left_alone_although_it_shares_the_log(crane: Crane) -> None:
    crane.start()
    other = crane.by_hand(f"DATA={crane.folder}/other {crane.program} --other")
    assert (crane.agent("stop"), is_alive(other)) == ((0, ""), True)


def test_program_with_the_same_command_line_on_other_data_is_left_alone(crane: Crane) -> None:
    crane.start()
    other = crane.by_hand(f"DATA={crane.folder}/bin/other {crane.program}")
    assert (crane.agent("stop"), is_alive(other)) == ((0, ""), True)


def test_program_that_may_have_begun_the_next_file_of_the_same_data_fails_the_stop(crane: Crane) -> None:
    kill(crane.start())
    other = crane.by_hand(f"DATA={crane.folder}/data.2 {crane.program}")
    assert (crane.agent("stop", wait_s=3)[0], is_alive(other)) == (150, True)


@pytest.mark.parametrize("crane", ["script"], indirect=True)
def test_check_does_not_say_that_nothing_runs_beside_a_copy(crane: Crane) -> None:
    pid = crane.start()
    kill(pid)
    assert eventually(lambda: not Path(f"/proc/{pid}").exists())
    crane.by_hand(crane.program)
    assert crane.agent("status")[0] == 1  # as after a stop whose time was over


@pytest.mark.parametrize("command", ["perl {folder}/crane", "perl -w crane", "./crane"])
@pytest.mark.parametrize("crane", ["process"], indirect=True)
def test_copy_that_only_appends_is_ended_however_it_was_called(crane: Crane, command: str) -> None:
    crane.install(mode=">>")
    kill(crane.start())
    copy = crane.by_hand(f"cd {crane.folder}; {command.format(folder=crane.folder)}")
    assert (crane.agent("stop")[0], crane.has_saved(copy)) == (0, True)


@pytest.mark.parametrize("crane", ["process"], indirect=True)
def test_copy_that_names_the_same_files_from_its_own_directory_is_ended(crane: Crane) -> None:
    crane.install(mode=">>")
    crane.arguments = f"--rules={crane.script} {crane.folder}/bin"
    kill(crane.start())
    copy = crane.by_hand(f"cd {crane.folder}; ./crane --rules=init bin/")
    assert (crane.agent("stop")[0], crane.has_saved(copy)) == (0, True)


@pytest.mark.parametrize("crane", ["process"], indirect=True)
def test_other_script_of_the_same_name_is_left_alone_although_it_shares_the_log(crane: Crane) -> None:
    crane.install(mode=">>")
    crane.start()
    other = crane.by_hand(f"cd {crane.folder}/bin; cp ../crane .; DATA={crane.folder}/other perl crane")
    assert (crane.agent("stop"), is_alive(other)) == ((0, ""), True)


@pytest.mark.parametrize("crane", ["process"], indirect=True)
def test_copy_that_a_unit_has_started_continues_and_fails_the_stop(crane: Crane, unit: Path) -> None:
    crane.install(mode=">>")
    kill(crane.start())
    copy = crane.by_hand(f"echo 0 >{unit}/cgroup.procs; {crane.program}")
    assert (crane.agent("stop", wait_s=3)[0], is_alive(copy)) == (150, True)


@pytest.mark.parametrize("crane", ["script"], indirect=True)
def test_program_that_its_script_has_lost_is_not_gone_until_the_stop_has_ended_it(crane: Crane) -> None:
    crane.install(nothing_to_stop=1)
    pid = crane.start()
    (crane.folder / "pid").unlink()
    status, text = crane.agent("status")  # as after a stop whose time was over
    assert (status, f"but crane (process {pid}) is still running" in text) == (1, True)
    assert (crane.agent("stop")[0], crane.has_saved(pid), crane.agent("status")[0]) == (1, True, 7)


@pytest.mark.parametrize("crane", ["script"], indirect=True)
def test_program_continues_where_its_script_refuses_the_stop_and_says_that_it_runs(crane: Crane) -> None:
    pid = crane.start()
    Path(crane.script).write_text('#!/bin/sh\n[ "$1" = status ]\n')
    assert (crane.agent("stop")[0], is_alive(pid), crane.agent("status")[0]) == (1, True, 0)
    crane.install()
