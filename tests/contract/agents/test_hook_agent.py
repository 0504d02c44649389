"""The hook resource: its commands run once for each start and stop, and cannot fail or hold up the service."""

from pathlib import Path

from tests.contract.agents.fork_server import ForkServer
from tests.contract.agents.standing import Bench
from tests.support.waiting import eventually


def test_commands_run_only_where_the_service_starts_and_stops(tmp_path: Path, server: ForkServer) -> None:
    bench, log = Bench(tmp_path, server), tmp_path / "log"
    commands = {name: f"/bin/sh -c 'echo {name} >>{log}'" for name in ("after_start", "before_stop")}
    operations = ("stop", "status", "start", "start", "status", "stop", "stop", "status")

    assert [bench.agent("hook", one, name="pooler", **commands)[0] for one in operations] == [
        0,
        7,
        0,
        0,
        0,
        0,
        0,
        7,
    ]
    assert log.read_text().split() == ["after_start", "before_stop"]


def test_failures_and_missed_deadlines_are_only_reported(tmp_path: Path, server: ForkServer) -> None:
    bench, pid = Bench(tmp_path, server), tmp_path / "pid"
    commands = {
        "after_start": "/bin/sh -c 'echo not paused; exit 3'",
        "before_stop": f"/bin/sh -c 'sleep 600 & echo $! >{pid}; wait'",
        "deadline": "1",
    }
    (started, first), (stopped, second) = (
        bench.agent("hook", one, name="pooler", **commands) for one in ("start", "stop")
    )

    assert (started, stopped) == (0, 0)
    assert "exited with status 3: not paused; it is repeated until it succeeds" in first
    assert "was killed at its deadline of 1 s; run the command yourself" in second
    assert eventually(lambda: not Path("/proc", pid.read_text().strip(), "cwd").exists())
    status, text = bench.agent("hook", "start", name="pooler", after_start="/missing")
    assert (status, "could not be run: /missing is missing" in text) == (0, True)


def test_monitor_repeats_a_failed_after_start_until_it_succeeds(tmp_path: Path, server: ForkServer) -> None:
    bench, log = Bench(tmp_path, server), tmp_path / "log"
    command = f"/bin/sh -c 'echo run >>{log}; test $(wc -l <{log}) = 3'"
    results = [bench.agent("hook", one, name="h", after_start=command) for one in ("start", *["status"] * 3)]

    assert "exited with status 1" in results[0][1]
    assert results == [(0, results[0][1])] * 3 + [(0, "")]
    assert log.read_text().split() == ["run"] * 3
