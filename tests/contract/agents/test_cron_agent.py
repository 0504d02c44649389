"""A job at its times. No daemon starts this agent, so it keeps the job's state in the file in its `path`."""

import json
import os
import signal
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from tests.contract.agents.apart import main_process
from tests.contract.agents.fork_server import ForkServer
from tests.contract.agents.standing import Bench
from tests.support.waiting import eventually

JOB = """#!/bin/sh
echo $$ >{0}/pid
echo "begun $STANDFAST_DUE $STANDFAST_AGAIN" >>{0}/runs
while [ -e {0}/hold ]; do sleep 0.05; done
echo "done $STANDFAST_DUE" >>{0}/runs
[ ! -e {0}/fail ]
"""
_THEN = datetime.now(UTC) - timedelta(days=180)  # far from its next time, whenever the tests run
YEARLY = f"0 0 1 {_THEN.month} *"
LAST_DUE = f"{_THEN:%Y-%m}-01T00:00:00+00:00"


class Cron:
    """A job of every new year, which has last run in 2001 unless a test says otherwise."""

    def __init__(self, bench: Bench) -> None:
        self.bench, self.folder = bench, bench.folder
        program = bench.programs / "job"
        program.write_text(JOB.format(self.folder))
        program.chmod(0o755)
        self.given = {
            "schedule": YEARLY,
            "timezone": "UTC",
            "command": str(program),
            "path": str(self.folder),
        }
        self.memory = self.folder / ".standfast-cron.one"
        self.memory.write_text(json.dumps({"schedule": YEARLY, "last_s": 1_000_000_000}))
        (self.folder / "runs").touch()

    def agent(self, operation: str, **more: str) -> tuple[int | None, str]:
        return self.bench.agent("cron", operation, **self.given | more)

    def runs(self) -> list[str]:
        return (self.folder / "runs").read_text().splitlines()

    def begin_long_run(self) -> None:
        (self.folder / "hold").touch()
        assert self.agent("start")[0] == 0
        assert eventually(lambda: self.runs() == [f"begun {LAST_DUE} 0"])

    def lose_node(self) -> None:
        os.kill(main_process(self.bench, "cron"), signal.SIGKILL)
        os.killpg(int((self.folder / "pid").read_text()), signal.SIGKILL)
        assert eventually(lambda: self.agent("status")[0] == 7)
        (self.folder / "hold").unlink()


@pytest.fixture(name="cron")
def _cron(tmp_path: Path, server: ForkServer) -> Iterator[Cron]:
    cron = Cron(Bench(tmp_path, server))
    cron.bench.given_s = 55
    yield cron
    (tmp_path / "hold").unlink(missing_ok=True)
    cron.agent("stop")


def test_job_runs_at_its_times_and_never_twice_for_one(cron: Cron) -> None:
    for count in (4, 8):
        assert cron.agent("start", schedule="* * * * * *")[0] == 0
        assert eventually(lambda count=count: len(cron.runs()) >= count)
        assert cron.agent("stop") == (0, "")
    times = [line.split()[1] for line in cron.runs() if line.startswith("begun")]
    assert times == sorted(set(times))


def test_of_the_times_that_were_missed_the_last_is_made_up_once(cron: Cron) -> None:
    cron.agent("start")
    assert eventually(lambda: len(cron.runs()) == 2)
    cron.agent("stop")
    cron.agent("start")
    cron.agent("stop")
    assert cron.runs() == [f"begun {LAST_DUE} 0", f"done {LAST_DUE}"]


def test_new_job_and_new_schedule_have_nothing_to_make_up(cron: Cron) -> None:
    before_s = int(datetime.now(UTC).timestamp())
    cron.agent("start", schedule="0 0 29 2 *")
    cron.agent("stop")
    assert json.loads(cron.memory.read_text())["last_s"] >= before_s
    cron.memory.unlink()
    cron.agent("start")
    cron.agent("stop")
    assert (json.loads(cron.memory.read_text())["last_s"] >= before_s, cron.runs()) == (True, [])


def test_run_whose_node_died_begins_again_and_knows_it(cron: Cron) -> None:
    cron.begin_long_run()
    cron.lose_node()
    status, text = cron.agent("start")
    assert (status, f"cron:one: the run of {LAST_DUE} was interrupted; repeating it" in text) == (
        0,
        True,
    )
    assert eventually(lambda: cron.runs()[1:] == [f"begun {LAST_DUE} 1", f"done {LAST_DUE}"])


def test_run_that_must_not_be_repeated_is_reported_and_left(cron: Cron) -> None:
    cron.begin_long_run()
    cron.lose_node()
    assert "was interrupted; not repeating it" in cron.agent("start", interrupted="skip")[1]
    assert (
        "warning: cron:one: its last run was interrupted and will not be repeated" in cron.agent("status")[1]
    )
    cron.agent("stop")
    assert (len(cron.runs()), json.loads(cron.memory.read_text())["is_open"]) == (1, False)


def test_stop_lets_a_run_end(cron: Cron) -> None:
    cron.begin_long_run()
    os.kill(
        main_process(cron.bench, "cron"), signal.SIGTERM
    )  # as the stop does, which would keep this test waiting
    status, text = cron.agent("status")
    assert (status, f'"summary":"job one began {_THEN:%b} 1 00:00 on ' in text) == (0, True), text
    (cron.folder / "hold").unlink()
    assert cron.agent("stop") == (0, "")
    assert (cron.runs()[1:], json.loads(cron.memory.read_text())["is_open"]) == ([f"done {LAST_DUE}"], False)


def test_run_that_outlasts_the_stop_is_ended_and_counts_as_interrupted(cron: Cron) -> None:
    cron.begin_long_run()
    assert cron.agent("stop", shutdown_wait="1")[0] == 0
    assert not Path(f"/proc/{int((cron.folder / 'pid').read_text())}/exe").exists()
    assert "was interrupted" in cron.agent("start")[1]


def test_job_that_fails_is_reported_and_no_failure_of_the_service(cron: Cron) -> None:
    (cron.folder / "fail").touch()
    cron.agent("start")
    assert eventually(
        lambda: "warning: cron:one: its last run ended with status 1" in cron.agent("status")[1]
    )
    assert cron.agent("status")[0] == 0


@pytest.mark.parametrize(
    ("name", "value", "status", "said"),
    [
        ("schedule", "61 * * * *", 2, "bad minute"),
        ("schedule", "@reboot", 2, "wrong number of fields"),
        ("command", "reports", 2, "absolute path"),
        ("command", "/nowhere/reports", 5, "is not an executable on this node"),
        ("timezone", "../Mars", 2, "is not known"),
        ("interrupted", "yes", 2, "not one of: again skip"),
        ("user", "no-such", 5, "there is no user"),
        ("path", "/nowhere", 5, "is its file system mounted?"),
    ],
)
def test_bad_setting_is_reported_at_startup(
    cron: Cron, name: str, value: str, status: int, said: str
) -> None:
    found, text = cron.agent("start", **{name: value})
    assert (found, said in text, text.count("\n")) == (status, True, 1), text


@pytest.mark.parametrize("text", ["", "{", '{"schedule": "", "last_s": 99999999999999999}', " " * 600])
def test_damaged_memory_runs_nothing(cron: Cron, text: str) -> None:
    cron.memory.write_text(text)
    status, said = cron.agent("start")
    assert (status, "remove it to reset the job" in said, cron.runs()) == (6, True, [])
