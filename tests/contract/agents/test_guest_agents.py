"""Docker and guests, which cannot run on every machine: stand-ins take their place."""

import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec import json
from tests.contract.agents.fork_server import ForkServer
from tests.contract.agents.standing import Bench
from tests.support.waiting import eventually

from standfast.linux.process_table import read_start_time
from standfast.wire.agent_calls import TARGET_VARIABLE, RunAgent
from standfast.wire.guest_disks import DISKS_VARIABLE
from standfast.wire.paths import paths_under
from standfast.wire.resource_state import find_resource_state

NO_DAEMON = (
    "Cannot connect to the Docker daemon at unix:///var/run/docker.sock. Is the docker daemon running?"
)


@pytest.fixture(name="bench")
def _bench(tmp_path: Path, server: ForkServer) -> Iterator[Bench]:
    bench = Bench(tmp_path, server, "docker", "virsh")
    yield bench
    bench.agent("docker", "stop", name="web")


def test_container_is_recreated_checked_and_removed(bench: Bench) -> None:
    given = {"name": "web", "image": "nap", "run_opts": "--publish 80:80", "monitor_cmd": "test -d /"}
    assert bench.agent("docker", "status", **given)[0] == 7
    assert bench.agent("docker", "start", **given) == (0, "container web is running\n")
    assert bench.agent("docker", "start", **given)[0] == 0
    assert bench.agent("docker", "status", 10, **given) == (0, "")
    assert bench.agent("docker", "status", 10, **{**given, "monitor_cmd": "test -f /"})[0] == 1
    note = Path(paths_under(str(bench.folder)).get_resource_pid_file("docker:web"))
    pid = int(note.read_text().split()[0])
    assert pid == bench.state["web"]
    os.kill(pid, signal.SIGKILL)
    assert eventually(lambda: bench.agent("docker", "status", **given)[0] == 7)
    assert bench.agent("docker", "start", **given)[0] == 0
    assert bench.agent("docker", "stop", **given) == (0, "")
    assert bench.agent("docker", "stop", **given) == (0, "")
    assert (bench.state, note.exists()) == ({}, False)


def test_container_that_ends_at_once_has_not_started(bench: Bench) -> None:
    given = {"name": "web", "image": "nap-broken", "run_opts": "--publish 80:80"}
    status, text = bench.agent("docker", "start", **given)
    assert (status, text.endswith("with status 137; see: docker logs web\n")) == (1, True)


def test_container_that_does_not_start_keeps_its_passwords(bench: Bench) -> None:
    (bench.programs / "docker").write_text(
        '#!/bin/sh\n[ "$1" = image ] || [ "$2" = ls ] && exit; [ "$1" = run ] && echo "no such network"; exit 1\n'
    )
    _, text = bench.agent("docker", "start", name="web", image="nap", run_opts="--env PASSWORD=hush")
    assert text == 'docker:web: "docker run ... nap" failed: no such network\n'


def break_docker(bench: Bench, text: str = NO_DAEMON) -> None:
    bench.given_s = 3
    (bench.programs / "docker").write_text(f"#!/bin/sh\necho '{text}' >&2; exit 1\n")


@pytest.mark.parametrize(("number", "status"), [(signal.SIGKILL, 7), (0, 0)], ids=["ended", "live-restore"])
def test_container_is_stopped_without_its_daemon(bench: Bench, number: int, status: int) -> None:
    bench.agent("docker", "start", name="web", image="nap", run_opts="--publish 80:80")
    pid = int(str(bench.state["web"]))
    break_docker(bench)
    os.kill(pid, number)
    assert eventually(lambda: bench.agent("docker", "status", name="web")[0] == status)
    assert [bench.agent("docker", "stop", name="web")[0] for _ in range(2)] == [0, 0]
    assert read_start_time(pid) is None


def test_container_gets_its_stop_signal_without_its_daemon(bench: Bench) -> None:
    with subprocess.Popen(("sleep", "51")) as container:
        bench.set_state({"web": container.pid, "config": {"StopSignal": "SIGUSR1"}})
        assert bench.agent("docker", "status", name="web")[0] == 0
        break_docker(bench)
        assert bench.agent("docker", "stop", name="web")[0] == 0
        assert container.wait() == -signal.SIGUSR1


@pytest.mark.parametrize(("health", "expected"), [("starting", 0), ("healthy", 0), ("unhealthy", 1)])
def test_unhealthy_container_fails_its_monitor(bench: Bench, health: str, expected: int) -> None:
    bench.agent("docker", "start", name="web", image="nap", run_opts="--publish 80:80")
    bench.set_state({**bench.state, "health": {"Status": health}})
    status, text = bench.agent("docker", "status", 10, name="web")
    assert (status, "container web fails its own health check" in text) == (expected, bool(expected))


def test_paused_container_fails_its_monitor(bench: Bench) -> None:
    bench.agent("docker", "start", name="web", image="nap", run_opts="--publish 80:80")
    bench.set_state({**bench.state, "status": "paused"})
    bench.given_s = 3
    assert bench.agent("docker", "status", name="web") == (1, "docker:web: container web is paused\n")


@pytest.mark.long
def test_hung_container_does_not_get_the_whole_stop_timeout(bench: Bench) -> None:
    with subprocess.Popen(("sleep", "51")) as container:
        bench.set_state({"web": container.pid, "config": {"StopSignal": "SIGWINCH"}})
        bench.given_s = 3
        assert bench.agent("docker", "status", 10, name="web", monitor_cmd="sleep 6")[0] == 1
        (marker,) = bench.folder.rglob("unanswered-monitors/*")
        os.utime(marker, (0, 0))
        bench.given_s = 55
        status, text = bench.agent("docker", "stop", name="web")
        assert (status, "did not exit within 20 s" in text, marker.exists()) == (0, True, False)


def test_unrecorded_container_has_not_stopped_if_its_daemon_only_fails(bench: Bench) -> None:
    break_docker(bench, "Error response from daemon: context deadline exceeded")
    assert bench.agent("docker", "stop", name="web")[0] == 1


def test_guest_that_has_crashed_is_cleared_away(bench: Bench) -> None:
    bench.set_state({"guest1": "crashed (panicked)"})
    assert bench.agent("vm", "status", name="guest1")[0] == 7
    assert bench.agent("vm", "stop", name="guest1", no_kill="1")[0] == 0
    assert bench.state == {"guest1": "shut off (destroyed)"}


def test_guest_of_which_libvirt_does_not_know_yet_that_it_died_does_not_run(bench: Bench) -> None:
    bench.set_state({"guest1": "running (booted)", "late": "guest1"})
    note = Path(paths_under(str(bench.folder)).get_resource_pid_file("vm:guest1"))
    note.parent.mkdir(parents=True)
    note.write_text(f"{os.getpid()} 1\n")  # a process of that number began at another time
    assert bench.agent("vm", "status", name="guest1")[0] == 7


def define_guest(disk: str) -> str:
    return f"<domain><name>guest1</name><devices><disk>{disk}<target dev='vda'/></disk></devices></domain>"


BASE = "<source file='/base'/>"
SNAPSHOT = f"<source file='/overlay'/><backingStore>{BASE}<backingStore/></backingStore>"


@pytest.mark.parametrize(
    ("operation", "running", "defined", "is_refused"),
    [
        ("status", SNAPSHOT, BASE, True),
        ("stop", SNAPSHOT, BASE, True),
        ("status", SNAPSHOT, "<source file='/overlay'/>", False),
        ("status", SNAPSHOT, "<source file='/restored'/>", False),
        ("status", f"{SNAPSHOT}<transient/>", BASE, False),
    ],
)
def test_guest_does_not_start_from_an_outdated_image(
    bench: Bench, server: ForkServer, operation: str, running: str, defined: str, *, is_refused: bool
) -> None:
    bench.set_state({"guest1": "paused (user)", "xml": define_guest(running)})
    state = find_resource_state(bench.agent("vm", operation, name="guest1")[1])
    assert state is not None
    assert not state.problem
    bench.set_state({"guest1": "shut off (unknown)", "xml": define_guest(defined)})
    environment = bench.environment("vm", name="guest1") | {
        DISKS_VARIABLE: json.encode([state.disks]).decode()
    }
    _, exited, text = server.run(
        RunAgent(id=1, agent="vm", operation="start", environment=tuple(environment.items()))
    )
    assert ("/base is outdated: the guest last wrote to /overlay" in text) is is_refused
    assert (exited.status, bench.state["guest1"] != "running (booted)") == (is_refused, is_refused)


def test_guest_paused_by_an_io_error_is_an_outage_that_fails_no_monitor(bench: Bench) -> None:
    bench.set_state({"guest1": "paused (I/O error)"})
    status, text = bench.agent("vm", "status", 10, name="guest1", status_program="false")
    state = find_resource_state(text)
    assert state is not None
    assert (status, state.summary, state.is_outage) == (0, "paused (I/O error)", True)


def test_unreachable_migration_address_gets_a_cause_and_a_remedy(bench: Bench, server: ForkServer) -> None:
    bench.set_state({"guest1": "running (booted)"})
    environment = {
        "PATH": f"{bench.programs}:{os.environ['PATH']}",
        "OCF_RESKEY_name": "guest1",
        TARGET_VARIABLE: "gone",
    }
    _, exited, text = server.run(
        RunAgent(id=1, agent="vm", operation="migrate", environment=tuple(environment.items()))
    )
    assert "No route to host; make gone reachable" in text
    assert (exited.status, bench.state["guest1"]) == (150, "running (booted)")


def test_guest_of_xen_migrates_to_xen(bench: Bench, server: ForkServer) -> None:
    bench.set_state({"guest1": "running (booted)"})
    environment = {
        "PATH": f"{bench.programs}:{os.environ['PATH']}",
        "OCF_RESKEY_name": "guest1",
        "OCF_RESKEY_hypervisor": "xen",
        TARGET_VARIABLE: "vapp2",
    }
    run = RunAgent(id=1, agent="vm", operation="migrate", environment=tuple(environment.items()))
    assert server.run(run)[1].status == 0
    assert bench.state == {"guest1": "shut off (migrated)"}
