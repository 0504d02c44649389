"""process with real processes, route in a real network, systemd against a program with systemctl's command line."""

import io
import os
import re
import signal
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.fork_server import ForkServer
from tests.contract.agents.network import Cable
from tests.contract.agents.standing import Bench
from tests.support.waiting import eventually

from standfast.agents.program_stop import ProcessStopper
from standfast.wire.agent_calls import DEADLINE_VARIABLE
from standfast.wire.paths import paths_under

UNIT = {
    "LoadState": "loaded",
    "ActiveState": "inactive",
    "SubState": "dead",
    "Result": "success",
    "MainPID": "0",
}


@pytest.fixture(name="bench")
def _bench(tmp_path: Path, server: ForkServer) -> Iterator[Bench]:
    bench = Bench(tmp_path, server, "systemctl")
    bench.set_state(UNIT)
    yield bench
    bench.agent("process", "stop", shutdown_wait="0")
    bench.agent("systemd", "stop", unit="nap")


def noted_pid(bench: Bench, instance: str) -> int:
    """The process that an agent has noted for the daemon."""
    return int(Path(paths_under(str(bench.folder)).get_resource_pid_file(instance)).read_text().split()[0])


def test_process_is_started_found_and_ended(bench: Bench) -> None:
    command = "/bin/sh -c 'echo \"$0\"; exec sleep 1000' 'a b;c'"
    assert bench.agent("process", "status", command=command)[0] == 7
    assert bench.agent("process", "start", command=command)[0] == 0
    pid = noted_pid(bench, "process:one")
    assert bench.agent("process", "start", command=command) == (0, "")
    assert bench.agent("process", "status", command=command) == (0, "")
    assert noted_pid(bench, "process:one") == pid
    assert eventually(lambda: (bench.folder / "run/standfast/output/process%3Aone").read_text() == "a b;c\n")
    assert bench.agent("process", "stop", command=command) == (0, "")
    assert bench.agent("process", "stop", command=command) == (0, "")
    assert not Path(f"/proc/{pid}/exe").exists()


def test_process_that_does_not_last_has_not_started(bench: Bench) -> None:
    command = "/bin/sh -c 'echo no disk; exit 3'"
    status, text = bench.agent("process", "start", command=command, startup_wait="30")
    assert status == 1
    assert text == "no disk\nprocess:one: /bin/sh exited during startup: no disk\n"


def test_process_that_ignores_its_signal_is_killed_with_all_it_started(bench: Bench) -> None:
    child = "setsid sleep 1000 & echo $! >child; "
    command = f"/bin/sh -c 'trap \"\" TERM; {child}echo $$ >self; while :; do sleep 1000; done'"
    bench.agent("process", "start", command=command, directory=str(bench.folder))
    assert eventually((bench.folder / "self").exists)
    status, text = bench.agent("process", "stop", command=command, shutdown_wait="0")
    assert (status, "did not exit within 0 s and was killed; unwritten data" in text) == (0, True)
    for name in ("self", "child"):
        assert not Path("/proc", (bench.folder / name).read_text().strip(), "exe").exists()


def test_process_that_may_not_be_killed_continues_and_its_stop_has_failed(bench: Bench) -> None:
    bench.given_s = 5
    command = "/bin/sh -c 'trap \"\" TERM; echo $$ >self; while :; do sleep 1000; done'"
    given = {"command": command, "directory": str(bench.folder), "kill": "no"}
    bench.agent("process", "start", **given)
    assert eventually((bench.folder / "self").exists)
    status, text = bench.agent("process", "stop", **given)
    assert (status, 'is still running because of kill="no"' in text) == (150, True)
    assert bench.agent("process", "status", **given) == (0, "")


def test_stop_has_all_the_time_that_its_daemon_gives_it() -> None:
    env = {DEADLINE_VARIABLE: str(time.monotonic() + 3600)}
    assert ProcessStopper(env, io.StringIO()).wait_s > 3500


def test_agent_gives_up_before_the_daemon_would_end_it(bench: Bench) -> None:
    command = "/bin/sh -c 'trap \"\" TERM; echo $$ >self; while :; do sleep 1000; done'"
    assert (
        bench.agent("process", "status", command=command)[0] == 7
    )  # the server of the agents is up from here on
    bench.given_s = 8
    given = {
        "command": command,
        "directory": str(bench.folder),
        "startup_wait": "3600",
        "shutdown_wait": "3600",
    }
    status, text = bench.agent("process", "start", **given)
    in_time = (
        r"after [0-7](\.\d)? s and was stopped\n$"  # of eight seconds it has what is left when it begins
    )
    assert (status, bool(re.search(f"/bin/sh was not ready {in_time}", text))) == (1, True), text
    (bench.folder / "self").unlink(missing_ok=True)
    assert bench.agent("process", "start", **given | {"startup_wait": "0"})[0] == 0
    assert eventually((bench.folder / "self").exists)
    status, text = bench.agent("process", "stop", **given)
    in_time = r"within [0-7](\.\d)? s and was killed; unwritten data"
    assert (status, bool(re.search(f"did not exit {in_time}", text))) == (0, True), text


@pytest.mark.parametrize(
    ("parameters", "status"),
    [
        ({"command": "sleep 10"}, 2),
        ({"command": "/bin/sleep 'ten"}, 2),
        ({"command": "/nonexistent/program"}, 5),
        ({"command": "/bin/sleep 10", "user": "nobody-here"}, 5),
        ({"command": "/bin/sleep 10", "startup_wait": "soon"}, 2),
    ],
)
def test_process_that_cannot_be_run_is_refused(bench: Bench, parameters: dict[str, str], status: int) -> None:
    code, text = bench.agent("process", "start", **parameters)
    assert (code, text.count("\n")) == (status, 1)


def test_route_is_put_back_when_the_network_is_there_again(link: Cable) -> None:
    way = {"destination": "192.168.7.0/24", "gateway": "10.1.4.202"}
    link.node.agent("route", "start", **way)
    link.node.ip("address", "flush", "dev", "eth0")
    back = threading.Timer(1, lambda: link.node.ip("address", "add", "10.1.4.201/24", "dev", "eth0"))
    back.start()
    assert link.node.agent("route", "recover", **way).returncode == 0
    back.join()
    assert link.node.agent("route", "status", **way).returncode == 0


def test_nodes_own_route_is_there_again_after_the_service(link: Cable) -> None:
    link.node.ip("route", "add", "default", "via", "10.1.4.202")
    own = link.node.ip("route", "show", "default")
    way = {"destination": "default", "gateway": "10.1.4.202", "source": "10.1.4.201"}
    assert link.node.agent("route", "start", **way).returncode == 0
    assert "src 10.1.4.201" in link.node.ip("route", "get", "192.0.2.1")
    assert link.node.ip("route", "show", "default").startswith(
        "default via 10.1.4.202 dev eth0 src 10.1.4.201"
    )
    assert link.node.agent("route", "status", **way).returncode == 0
    assert link.node.agent("route", "stop", **way).returncode == 0
    assert link.node.ip("route", "show", "default") == own


@pytest.mark.parametrize(
    "way",
    [
        {"destination": "192.168.7.1/24", "gateway": "10.1.4.202"},
        {"destination": "192.168.7.0/24"},
        {"destination": "192.168.7.0/24", "gateway": "there"},
        {"destination": "192.168.7.0/24", "device": "eth0 table 9"},
        {"destination": "192.168.7.0/24", "device": "eth0", "metric": "low"},
    ],
)
def test_route_that_makes_no_sense_is_refused(bench: Bench, way: dict[str, str]) -> None:
    status, text = bench.agent("route", "start", **way)
    assert (status, text.count("\n")) == (2, 1)


def test_unit_that_fails_is_reported_with_the_place_of_its_journal(bench: Bench) -> None:
    bench.set_state(UNIT | {"broken": "yes"})
    status, text = bench.agent("systemd", "start", unit="nap")
    assert status == 1
    assert text.endswith("see: journalctl -u nap.service\n")


def test_unit_that_is_not_there_is_not_installed(bench: Bench) -> None:
    assert bench.agent("systemd", "start", unit="other")[0] == 5
    assert bench.agent("systemd", "stop", unit="other")[0] == 5


def test_unit_whose_process_was_killed_has_failed(bench: Bench) -> None:
    bench.agent("systemd", "start", unit="nap")
    os.kill(noted_pid(bench, "systemd:one"), signal.SIGKILL)
    bench.set_state(UNIT | {"ActiveState": "failed", "Result": "signal"})
    status, text = bench.agent("systemd", "status", unit="nap")
    assert (status, "nap.service is failed (dead, signal)" in text) == (7, True)
