"""What a start has begun ends with the stop, with a control group and without; and what it prints does not fill /run."""

import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.fork_server import ForkServer, fork_server
from tests.contract.agents.standing import Bench
from tests.processes.daemon.marked_processes import is_alive
from tests.support.waiting import eventually

from standfast.agents.program_output import LOG_BYTES_MAX
from standfast.agents.servers.resource_processes import is_suspended

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")

# Each writes its number to the file "left", and shows a title in the place of its environment.
TITLED = '$0 = "crane: " . "x" x 9000; open N, ">new"; print N $$; close N; rename "new", "left"; sleep 1000;'
WORKER = f"if (!fork) {{ {TITLED} }} wait;"
AWAIT_GO = 'select undef, undef, undef, 0.01 until -e "go";'
DAEMON = f'use POSIX; {AWAIT_GO} fork and exit; POSIX::setsid(); open STDOUT, ">/dev/null"; {TITLED}'
# Its stop does not wait, and the program needs its worker to save.
SCRIPT = """#!/bin/sh
cd "$(dirname "$0")"
case $1 in
start) env -i setsid /bin/sh -c 'trap "%s" TERM; echo $$ >new; mv new left; while :; do sleep 0.1; done' & ;;
stop) %s ;;
status) kill -0 "$(cat left)" ;;
esac
"""


def seeing(kind: str) -> tuple[str, ...]:
    """The words before a command that sees this file system in the place of the control groups."""
    return ("unshare", "--mount", "sh", "-ec", f'mount -t {kind} none /sys/fs/cgroup; exec "$0" "$@"')


@pytest.fixture(name="grouped", scope="module")
def _grouped() -> Iterator[ForkServer]:
    with fork_server(seeing("cgroup2")) as server:
        yield server


@pytest.fixture(name="ungrouped", scope="module")
def _ungrouped() -> Iterator[ForkServer]:
    with fork_server(seeing("tmpfs")) as server:
        yield server


@pytest.fixture(name="bench", params=["grouped", "ungrouped"])
def _bench(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Bench]:
    bench = Bench(tmp_path, request.getfixturevalue(request.param))
    bench.given_s = 50
    yield bench
    bench.agent("process", "stop", shutdown_wait="0")
    bench.agent("script", "stop", file="/bin/true", shutdown_wait="1")


def perl(bench: Bench, text: str) -> dict[str, str]:
    """The parameters of a process that runs this program."""
    (bench.folder / "crane").write_text(text)
    return {"command": "/usr/bin/perl crane", "directory": str(bench.folder)}


def script(bench: Bench, *, at_signal: str, stop: str) -> dict[str, str]:
    """The parameters of a script that has been started."""
    file = bench.folder / "crane"
    file.write_text(SCRIPT % (at_signal, stop))
    file.chmod(0o755)
    assert bench.agent("script", "start", file=str(file))[0] == 0
    left(bench)
    return {"file": str(file)}


def left(bench: Bench) -> int:
    """The process that has written its number."""
    assert eventually((bench.folder / "left").exists)
    return int((bench.folder / "left").read_text())


def test_worker_with_a_title_does_not_outlive_the_stop_after_its_master_was_killed(bench: Bench) -> None:
    given = perl(bench, WORKER)
    bench.agent("process", "start", **given)
    worker = left(bench)
    master = int((bench.folder / "run/standfast/processes/process%3Aone").read_text().split()[0])
    os.kill(master, signal.SIGKILL)
    assert eventually(lambda: not is_alive(master))
    assert bench.agent("process", "stop", **given) == (0, "")
    assert not is_alive(worker)


@pytest.mark.parametrize("bench", ["grouped"], indirect=True)
def test_program_that_goes_into_the_background_is_named_and_ended_and_its_group_goes(bench: Bench) -> None:
    given = perl(bench, DAEMON)
    bench.agent("process", "start", **given)
    (bench.folder / "go").touch()
    daemon = left(bench)
    group = (bench.folder / "run/standfast/groups/process%3Aone").readlink()
    assert eventually(lambda: bench.agent("process", "status", **given)[0] == 7)
    said = bench.agent("process", "status", **given)[1]
    assert f"(process {daemon}); if it daemonizes, add the option" in said
    assert bench.agent("process", "stop", **given) == (0, "")
    assert not is_alive(daemon)
    assert subprocess.run(bench.command("test", "-e", str(group)), check=False).returncode == 1


def test_suspended_program_fails_its_check_and_ends_in_order_with_its_worker(bench: Bench) -> None:
    saves = '$SIG{TERM} = sub { open S, ">saved"; exit };'
    # Perl overlooks a signal that comes just before it begins to wait, so the master neither waits long nor asks only once.
    master = "until (waitpid $w, 1) { kill TERM, $w if $ends; select undef, undef, undef, 0.02 }"
    given = perl(
        bench, f"$SIG{{TERM}} = sub {{ $ends = 1 }}; $w = fork or do {{ {saves} {TITLED} }}; {master}"
    )
    bench.agent("process", "start", **given)
    leader = os.getpgid(left(bench))
    os.killpg(leader, signal.SIGSTOP)
    assert eventually(lambda: is_suspended(leader))  # which it is when it gets a processor next
    usual_s, bench.given_s = bench.given_s, 1
    status, text = bench.agent("process", "status", **given)
    bench.given_s = usual_s
    assert (status, "is suspended by a signal" in text) == (1, True)
    assert bench.agent("process", "stop", **given) == (0, "")
    assert (bench.folder / "saved").exists()


def test_program_that_is_suspended_for_a_moment_is_healthy(bench: Bench) -> None:
    given = perl(
        bench,
        f"fork or do {{ {AWAIT_GO.replace('go', 'left')} sleep 6; kill CONT, getppid; exit }}; "
        f"fork or do {{ kill STOP, getppid; {TITLED} }}; sleep;",
    )
    bench.agent("process", "start", **given)
    left(bench)
    assert bench.agent("process", "status", **given) == (0, "")


def test_stop_leaves_alone_what_another_resource_has_begun(bench: Bench) -> None:
    given = perl(bench, WORKER)
    bench.agent("process", "start", **given)
    bench.agent("process", "start", name="other", command="/bin/sleep 1000")
    worker = left(bench)
    assert bench.agent("process", "stop", name="other") == (0, "")
    assert is_alive(worker)


def test_stop_of_a_script_waits_for_the_program_that_still_saves(bench: Bench) -> None:
    given = script(bench, at_signal="sleep 1 && touch saved; exit", stop='kill "$(cat left)"')
    assert bench.agent("script", "stop", **given)[0] == 0
    assert (bench.folder / "saved").exists()


def test_leftover_process_of_a_script_is_terminated_then_killed_with_a_warning(bench: Bench) -> None:
    given = script(bench, at_signal="touch asked", stop="true")
    status, text = bench.agent("script", "stop", **given, shutdown_wait="1")
    assert (status, "is being terminated: the script's stop action left it running" in text) == (0, True)
    assert f"warning: sh (process {left(bench)}) on " in text
    assert not is_alive(left(bench))


@pytest.mark.parametrize("bench", ["grouped"], indirect=True)
def test_leftover_process_that_must_not_be_killed_fails_the_stop(bench: Bench) -> None:
    given = script(bench, at_signal="true", stop="true")
    assert bench.agent("script", "stop", **given, shutdown_wait="1", kill="no")[0] == 150
    assert is_alive(left(bench))


@pytest.mark.parametrize("bench", ["grouped"], indirect=True)
def test_script_that_another_service_uses_too_keeps_its_program(bench: Bench) -> None:
    given = script(bench, at_signal="exit", stop="true")
    assert bench.agent("script", "stop", **given, RGMANAGER_meta_refcnt="1") == (0, "")
    assert is_alive(left(bench))


@pytest.mark.parametrize("bench", ["ungrouped"], indirect=True)
def test_much_output_goes_to_the_disk_and_is_cut_by_the_next_check(bench: Bench) -> None:
    given = perl(bench, f'$| = 1; print "x" x {2 * LOG_BYTES_MAX}, "end"; {TITLED}')
    bench.agent("process", "start", **given)
    left(bench)
    assert bench.agent("process", "status", **given) == (0, "")
    log = bench.folder / "var/log/cluster/resources/process:one.log"
    kept = Path(f"{log}.1").read_text()
    assert (bench.folder / "run/standfast/output/process%3Aone").readlink() == log
    assert (log.stat().st_size, len(kept), kept[-3:]) == (0, LOG_BYTES_MAX, "end")


@pytest.mark.parametrize("bench", ["ungrouped"], indirect=True)
def test_output_stays_below_run_where_no_log_can_be_written(bench: Bench) -> None:
    (bench.folder / "var").write_text("no folder")
    bench.agent("process", "start", **perl(bench, f'$| = 1; print "words"; {TITLED}'))
    left(bench)
    assert (bench.folder / "run/standfast/output/process%3Aone").read_text() == "words"


@pytest.mark.parametrize("failure", ["exit 1", "kill -9 0"], ids=["exit", "killed"])
@pytest.mark.parametrize("is_marked", [True, False])
def test_stop_after_a_failed_start_ends_the_server_that_it_left(
    bench: Bench, failure: str, is_marked: bool
) -> None:
    server = "setsid sh -c 'echo $$ >left; exec sleep 1000'"
    ready = "[ -s left ]"
    if not is_marked:
        server = f"env -i {server} >/dev/null 2>&1"
        if failure != "exit 1":  # a timeout comes long after the agent has seen the server
            ready += ' && grep -qs "^$(cat left) " run/standfast/starting/*one'
    file = bench.folder / "crane"
    file.write_text(
        f"#!/bin/sh\ncd {bench.folder}\ncase $1 in\nstatus) exit 3 ;;\nstop) ;;\n"
        f"start) ({server} &); until {ready}; do sleep 0.01; done; {failure} ;;\nesac\n"
    )
    file.chmod(0o755)
    given = {"file": str(file), "shutdown_wait": "1"}
    assert bench.agent("script", "start", **given)[0] != 0
    assert is_alive(left(bench))
    assert bench.agent("script", "status", **given)[0] == 1
    assert bench.agent("script", "stop", **given)[0] == 0
    assert not is_alive(left(bench))
    assert bench.agent("script", "status", **given)[0] == 7
