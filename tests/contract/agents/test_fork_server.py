"""The warm fork server: many runs, hanging and killed agents, and a daemon that dies."""

import json
import os
import resource
import select
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.contract.agents.fork_server import ForkServer, environment, fork_server
from tests.support.waiting import eventually

import standfast
from standfast.agents.catalogue import RESOURCE_AGENTS, get_agent_module
from standfast.wire.agent_calls import (
    DESCRIPTORS,
    READINESS_CHECKER,
    SHORT,
    AgentExited,
    AgentRunRefused,
    AgentStarted,
    PreloadAgents,
    RunAgent,
    SignalAgent,
    encode_request,
)


@pytest.fixture(name="server")
def _server() -> Iterator[ForkServer]:
    with fork_server() as started:
        yield started


def script(path: Path, text: str) -> Path:
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return path


def run_of(tmp_path: Path, text: str, id_: int = 1, pid_file: str = "") -> RunAgent:
    file = str(script(tmp_path / f"script-{id_}", text))
    return RunAgent(
        id=id_,
        agent="script",
        operation="start",
        environment=environment(tmp_path, name=f"script-{id_}", file=file),
        pid_file=pid_file,
    )


def hanging_run(tmp_path: Path) -> RunAgent:
    os.mkfifo(tmp_path / "gate")
    return run_of(tmp_path, f"read line < {tmp_path}/gate")


def is_alive(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


def test_many_runs_one_after_the_other_leave_nothing_behind(server: ForkServer) -> None:
    def descriptors() -> int:
        return len(list(Path(f"/proc/{server.process.pid}/fd").iterdir()))

    server.run(RunAgent(id=0, agent="service", operation="start"))
    before = descriptors()
    ends = [server.run(RunAgent(id=1, agent="service", operation="start"))[1] for _ in range(200)]
    assert set(ends) == {AgentExited(id=1, status=0)}
    assert descriptors() == before
    assert Path(f"/proc/{server.process.pid}/task/{server.process.pid}/children").read_text() == ""


def test_runs_continue_side_by_side(server: ForkServer, tmp_path: Path) -> None:
    gates = [tmp_path / "gate-1", tmp_path / "gate-2"]
    for gate in gates:
        os.mkfifo(gate)
    outputs = [server.send(run_of(tmp_path, f"read line < {gates[id_ - 1]}", id_)) for id_ in (1, 2)]
    started = [server.answer(), server.answer()]
    assert [(type(answer), answer.id) for answer in started] == [(AgentStarted, 1), (AgentStarted, 2)]
    gates[1].write_text("go\n")
    assert server.answer() == AgentExited(id=2, status=0)
    gates[0].write_text("go\n")
    assert server.answer() == AgentExited(id=1, status=0)
    for output in outputs:
        os.close(output)


def test_child_has_nothing_of_the_server(server: ForkServer, tmp_path: Path) -> None:
    text = "umask; pwd; env | sort; readlink /proc/$PPID/fd/* /proc/$$/fd/* | grep -E 'socket|anon_inode'; exit 1"
    _started, _exited, output = server.run(run_of(tmp_path, text))
    assert output.splitlines()[:-1] == [
        "0022",
        "/",
        f"OCF_RESKEY_file={tmp_path}/script-1",
        "OCF_RESKEY_name=script-1",
        "PATH=/usr/bin:/bin",
        "PWD=/",
        f"STANDFAST_PREFIX={tmp_path}",
    ]


def test_agent_leads_its_own_session_and_group(server: ForkServer, tmp_path: Path) -> None:
    gate = tmp_path / "gate"
    os.mkfifo(gate)
    output = server.send(run_of(tmp_path, f"read line < {gate}"))
    started = server.answer()
    assert isinstance(started, AgentStarted)
    assert eventually(lambda: os.getsid(started.pid) == os.getpgid(started.pid) == started.pid)
    gate.write_text("go\n")
    assert server.answer() == AgentExited(id=1, status=0)
    os.close(output)


def test_hanging_agent_ends_with_all_its_processes_when_signalled(server: ForkServer, tmp_path: Path) -> None:
    output = server.send(
        run_of(tmp_path, f"trap '' TERM; echo $$ > {tmp_path}/pid; while :; do read line; done < /dev/zero")
    )
    assert isinstance(server.answer(), AgentStarted)
    assert eventually(lambda: (tmp_path / "pid").exists() and (tmp_path / "pid").read_text().endswith("\n"))
    server.daemon.send(encode_request(SignalAgent(1, signal.SIGKILL)))
    assert server.answer() == AgentExited(id=1, signal=signal.SIGKILL)
    assert eventually(lambda: not is_alive(int((tmp_path / "pid").read_text())))
    os.close(output)


def test_agent_that_was_killed_from_outside_is_reported(server: ForkServer, tmp_path: Path) -> None:
    output = server.send(hanging_run(tmp_path))
    started = server.answer()
    assert isinstance(started, AgentStarted)
    assert eventually(lambda: os.getpgid(started.pid) == started.pid)
    os.killpg(started.pid, signal.SIGKILL)
    assert server.answer() == AgentExited(id=1, signal=signal.SIGKILL)
    os.close(output)


def test_signal_for_a_run_that_has_ended_changes_nothing(server: ForkServer) -> None:
    server.run(RunAgent(id=1, agent="service", operation="start"))
    server.daemon.send(encode_request(SignalAgent(1, signal.SIGKILL)))
    assert server.run(RunAgent(id=2, agent="service", operation="start"))[1] == AgentExited(id=2, status=0)


def test_dead_daemon_ends_the_server_but_not_the_agent(tmp_path: Path) -> None:
    gate, pid_file, done = tmp_path / "gate", tmp_path / "run.pid", tmp_path / "done"
    os.mkfifo(gate)
    with fork_server() as server:
        output = server.send(run_of(tmp_path, f"read line < {gate}; touch {done}", pid_file=str(pid_file)))
        started = server.answer()
        assert isinstance(started, AgentStarted)
        assert eventually(pid_file.exists)
        server.daemon.close()
        assert server.process.wait(10) == 0
        assert server.process.stderr
        assert server.process.stderr.read() == ""
        os.close(output)
        pid, start = pid_file.read_text().split()
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        assert (int(pid), start) == (started.pid, fields[19])
        gate.write_text("go\n")
        assert eventually(done.exists)
        assert eventually(lambda: not is_alive(started.pid))


def test_pid_file_is_there_exactly_while_the_agent_runs(server: ForkServer, tmp_path: Path) -> None:
    pid_file = tmp_path / "run.pid"
    started, exited, _output = server.run(
        run_of(tmp_path, f"cp {pid_file} {tmp_path}/copy", pid_file=str(pid_file))
    )
    assert exited == AgentExited(id=1, status=0)
    assert (tmp_path / "copy").read_text().startswith(f"{started.pid} ")
    assert not pid_file.exists()


def test_agent_does_not_begin_where_its_pid_cannot_be_noted(server: ForkServer, tmp_path: Path) -> None:
    pid_file = tmp_path / "missing" / "run.pid"
    _started, exited, output = server.run(run_of(tmp_path, f"touch {tmp_path}/began", pid_file=str(pid_file)))
    assert exited == AgentExited(id=1, status=SHORT)
    assert (
        output == f"{pid_file}: cannot record the agent's PID: No such file or directory; free space there\n"
    )
    assert not (tmp_path / "began").exists()


def test_agent_begins_and_is_noted_although_the_disk_is_full(server: ForkServer, tmp_path: Path) -> None:
    pid_file = tmp_path / "run.pid"
    resource.prlimit(server.process.pid, resource.RLIMIT_FSIZE, (0, 0))
    text = f'set -- $(readlink {pid_file}); [ "$1" = $PPID ]'
    _started, exited, _output = server.run(run_of(tmp_path, text, pid_file=str(pid_file)))
    assert exited == AgentExited(id=1, status=0)
    assert not pid_file.is_symlink()


def test_script_that_prints_megabytes_is_reported_by_its_end(server: ForkServer, tmp_path: Path) -> None:
    text = "head -c 5000000 /dev/zero | tr '\\0' x; echo; echo the end; exit 3"
    _started, exited, output = server.run(run_of(tmp_path, text))
    assert exited == AgentExited(id=1, status=1)
    assert output.splitlines()[-2] == "the end"
    assert len(output) < 10_000


def test_agent_ends_although_nobody_reads_its_output(server: ForkServer, tmp_path: Path) -> None:
    os.close(server.send(run_of(tmp_path, "echo something; exit 1")))
    assert isinstance(server.answer(), AgentStarted)
    assert server.answer() == AgentExited(id=1, status=1)


def test_background_process_of_a_script_delays_nothing_and_survives(
    server: ForkServer, tmp_path: Path
) -> None:
    gate = tmp_path / "gate"
    os.mkfifo(gate)
    text = f"(read line < {gate}; echo late words; touch {tmp_path}/done) &"
    _started, exited, output = server.run(run_of(tmp_path, text))  # reads the output to its end
    assert (exited, output) == (AgentExited(id=1, status=0), "")
    gate.write_text("go\n")
    assert eventually((tmp_path / "done").exists)


def test_daemon_that_reads_late_loses_no_answer(server: ForkServer) -> None:
    for id_ in range(400):
        os.close(server.send(RunAgent(id=id_, agent="service", operation="start")))
    answers = [server.answer() for _ in range(800)]
    assert {answer.id for answer in answers if isinstance(answer, AgentExited)} == set(range(400))
    assert {answer.id for answer in answers if isinstance(answer, AgentStarted)} == set(range(400))


def test_defect_of_an_agent_is_one_line_and_exit_code_1(server: ForkServer) -> None:
    run = RunAgent(id=1, agent="ip", operation="start", environment=(("OCF_RESKEY_address", "\0"),))
    _started, exited, output = server.run(run)
    assert exited == AgentExited(id=1, status=1)
    assert output == "the agent failed unexpectedly: ValueError: embedded null byte\n"


def test_unknown_agent_is_refused(server: ForkServer) -> None:
    assert server.refusal(RunAgent(id=7, agent="nobody", operation="start")) == (
        '"nobody" is not an agent of this server; run its program instead'
    )


def test_run_whose_id_is_in_use_is_refused(server: ForkServer, tmp_path: Path) -> None:
    output = server.send(hanging_run(tmp_path))
    assert isinstance(server.answer(), AgentStarted)
    assert server.refusal(RunAgent(id=1, agent="service", operation="start")) == "run 1 has not ended yet"
    server.daemon.send(encode_request(SignalAgent(1, signal.SIGKILL)))
    assert isinstance(server.answer(), AgentExited)
    os.close(output)


def test_run_without_its_descriptors_is_refused(server: ForkServer) -> None:
    server.daemon.send(encode_request(RunAgent(id=1, agent="service", operation="start")))
    assert server.answer() == AgentRunRefused(
        1, f"the request came with 0 descriptors, not {DESCRIPTORS}", is_short=True
    )


@pytest.mark.parametrize("packet", [b"{", b"{}", json.dumps({"type": "Dance"}).encode()])
def test_packet_that_is_no_request_ends_the_server_with_a_sentence(server: ForkServer, packet: bytes) -> None:
    server.daemon.send(packet)
    assert server.process.wait(10) == 1
    assert server.process.stderr
    told = server.process.stderr.read()
    assert told.startswith("a request cannot be read: ")
    assert told.endswith("restart standfastd so that both run the same version\n")


def test_server_without_a_socket_says_how_it_is_started() -> None:
    ended = subprocess.run(
        [sys.executable, "-m", "standfast.agents.fork_server"],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert (ended.returncode, ended.stderr) == (
        2,
        "standard input is not a socket; this program is started by standfastd only\n",
    )


def test_server_waits_without_using_the_processor(server: ForkServer) -> None:
    server.run(RunAgent(id=1, agent="service", operation="start"))

    def cpu_ticks() -> int:
        fields = Path(f"/proc/{server.process.pid}/stat").read_text().rpartition(")")[2].split()
        return int(fields[11]) + int(fields[12])

    before = cpu_ticks()
    assert select.select([server.daemon], [], [], 0.5)[0] == []
    assert cpu_ticks() - before <= 1


def copy_installation(target: Path) -> Path:
    """Copy the package into `target`, and return the directory of its agents."""
    ignored = shutil.ignore_patterns("tests", "__pycache__")
    return shutil.copytree(standfast.__path__[0], target / "standfast", ignore=ignored) / "agents"


def make_unreadable(module: Path) -> None:
    """Let Python find a module but fail to read it, as when an upgrade removes it between the two steps."""
    module.unlink()
    module.symlink_to("/proc/self/mem")


def test_named_agents_are_loaded_before_their_files_become_unavailable(tmp_path: Path) -> None:
    agents = copy_installation(tmp_path)
    make_unreadable(agents / "servers/apache.py")
    with fork_server(["env", f"PYTHONPATH={tmp_path}"]) as server:
        server.daemon.send(encode_request(PreloadAgents(("unheard-of", "apache", "clusterfs", "cron"))))
        maps = Path(f"/proc/{server.process.pid}/maps")
        assert eventually(lambda: "_zoneinfo" in maps.read_text())  # cron needs this library
        (agents / "storage").rename(tmp_path / "replaced")  # at once: the server may still write there
        _, exited, output = server.run(RunAgent(id=1, agent="clusterfs", operation="meta-data"))
    assert (exited.status, output[:6]) == (0, "<?xml ")


def test_agent_that_is_first_used_after_an_upgrade_runs_the_new_release_alone(tmp_path: Path) -> None:
    agents = copy_installation(tmp_path)
    with fork_server(["env", f"PYTHONPATH={tmp_path}"]) as server:
        server.run(RunAgent(id=1, agent="service", operation="start"))
        tmp_path.joinpath("standfast").rename(tmp_path / "replaced")
        copy_installation(tmp_path)
        # The new agent needs something that the server's version of a shared module lacks.
        with (agents / "contract.py").open("a") as shared:
            shared.write("ADDED = 1\n")
        agent = agents / "network/lvs.py"
        agent.write_text(f"from standfast.agents.contract import ADDED\n{agent.read_text()}")
        request = RunAgent(
            id=2, agent="lvs", operation="meta-data", environment=(("PYTHONPATH", str(tmp_path)),)
        )
        _, exited, output = server.run(request)
    assert (exited.status, output[:6]) == (0, "<?xml ")


@pytest.mark.parametrize(
    ("agent", "operation", "module"),
    [
        ("service", "start", get_agent_module("service")),
        ("fence_disk", "metadata", "standfast.agents.fence_disk"),
        (READINESS_CHECKER, "", "standfast.agents.readiness.__main__"),
    ],
)
def test_loaded_agent_runs_the_new_release_once_the_old_directory_is_gone(
    tmp_path: Path, agent: str, operation: str, module: str
) -> None:
    """That happens when the new package has another Python."""
    old, new = tmp_path / "old", tmp_path / "new"
    copy_installation(old)
    copy_installation(new)
    (new / f"{module.replace('.', '/')}.py").write_text("raise SystemExit(42)\n")
    request = RunAgent(id=1, agent=agent, operation=operation, environment=(("PYTHONPATH", str(new)),))
    with fork_server(["env", f"PYTHONPATH={old}"]) as server:
        assert server.run(request)[1].status != 42
        old.rename(tmp_path / "removed")
        assert server.run(request)[1].status == 42


def test_agent_that_loses_its_python_while_it_runs_is_repeated_by_the_new_release(tmp_path: Path) -> None:
    old, new = tmp_path / "old", tmp_path / "new"
    copy_installation(old)
    copy_installation(new)
    file = f"{get_agent_module('service').replace('.', '/')}.py"
    (old / file).write_text(
        f"import os\ndef main(*_):\n    os.rename('{old}', '{old}.removed')\n    import standfast.cron_times\n"
    )
    (new / file).write_text("raise SystemExit(42)\n")
    request = RunAgent(id=1, agent="service", operation="status", environment=(("PYTHONPATH", str(new)),))
    with fork_server(["env", f"PYTHONPATH={old}"]) as server:
        assert server.run(request)[1].status == 42


@pytest.mark.parametrize("kind", RESOURCE_AGENTS)
def test_agent_is_the_same_as_a_program(server: ForkServer, kind: str) -> None:
    """The server runs it that way after an upgrade."""
    words = (sys.executable, "-m", get_agent_module(kind), "meta-data")
    forked = server.run(RunAgent(id=1, agent=kind, operation="meta-data"))[2]
    assert subprocess.check_output(words, text=True) == forked


@pytest.mark.parametrize("damage", [Path.unlink, make_unreadable])
def test_agent_whose_files_are_gone_is_refused(tmp_path: Path, damage) -> None:
    damage(copy_installation(tmp_path) / "network/lvs.py")
    with fork_server(["env", f"PYTHONPATH={tmp_path}"]) as server:
        assert "reinstall Standfast" in server.refusal(RunAgent(id=1, agent="lvs", operation="start"))
        assert server.run(RunAgent(id=2, agent="service", operation="start"))[1].status == 0


def test_agent_that_cannot_be_loaded_for_lack_of_descriptors_can_be_retried(server: ForkServer) -> None:
    server.run(RunAgent(id=1, agent="service", operation="start"))
    pid, request = server.process.pid, RunAgent(id=2, agent="lvs", operation="meta-data")
    limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    in_use = len(list(Path(f"/proc/{pid}/fd").iterdir()))
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (in_use + DESCRIPTORS, limits[1]))
    os.close(server.send(request))
    assert server.answer() == AgentRunRefused(2, "cannot load the agent: Too many open files", is_short=True)
    resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)
    assert server.run(request)[1].status == 0


def begin_checks(server: ForkServer, *runs: RunAgent) -> None:
    for run in runs:
        os.close(server.send(replace(run, operation="status")))


def test_end_of_a_check_is_reported_while_another_one_hangs(server: ForkServer, tmp_path: Path) -> None:
    begin_checks(server, hanging_run(tmp_path), run_of(tmp_path, "exit 0", 2))
    assert [server.answer() for _ in range(3)][-1] == AgentExited(id=2, status=0)


def test_checks_that_go_well_are_gathered_until_one_fails(tmp_path: Path) -> None:
    patient = "import standfast.agents.fork_server as server; server.GATHER_S = 3600; server.run()"
    pid_file, done = tmp_path / "pid", tmp_path / "done"
    with fork_server((sys.executable, "-c", patient)) as server:
        begin_checks(server, hanging_run(tmp_path), run_of(tmp_path, f"touch {done}", 2, str(pid_file)))
        assert eventually(lambda: done.exists() and not pid_file.exists())
        is_told = bool(select.select([server.daemon], [], [], 0)[0])
        begin_checks(server, run_of(tmp_path, "exit 1", 3))
        ends = [answer for answer in [server.answer() for _ in range(5)] if isinstance(answer, AgentExited)]
        assert (is_told, ends) == (False, [AgentExited(id=2, status=0), AgentExited(id=3, status=1)])
