"""Stalled logs, a shortage of threads and defects outside the core interrupt no service of two real daemons."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from tests.processes.daemon.rig import Node, Rig, rig
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab


@pytest.fixture(name="cluster")
def _cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[Rig]:
    with rig() as cluster:
        command, program = cluster.command, str(Path(__file__).with_name("faulty_daemon.py"))
        monkeypatch.setattr(cluster, "command", lambda name: [sys.executable, program, *command(name)[3:]])
        cluster.start(cluster.conf(cluster.service("web"), join_s=60, rm='status_poll_interval="1"'))
        cluster.owner("web")
        yield cluster
        for node in cluster.nodes:
            if "RuntimeError('injected')" in node.log:  # the rig fails on any logged defect
                (cluster.folder / f"{node.name}.log").unlink()


def run(node: Node, *words: str, fails: bool = False) -> str:
    command = (Path(sys.executable).with_name("standfast"), *words)
    done = subprocess.run(
        command, env=node.environment, capture_output=True, text=True, check=False, timeout=40
    )
    assert fails or done.returncode == 0, done
    return done.stdout + done.stderr


def switch_on(cluster: Rig, *faults: str) -> None:
    for node in cluster.nodes:
        for fault in faults:
            (node.root / fault).touch()


def add_service(cluster: Rig) -> None:
    file = cluster.folder / "new.conf"
    file.write_text(cluster.conf(cluster.service("web") + cluster.service("new"), version=2, join_s=60))
    subprocess.run(
        (Path(sys.executable).with_name("ccs_tool"), "update", file),
        env=cluster.nodes[0].environment,
        check=True,
    )


def test_changes_and_fencing_need_no_new_thread_and_no_disk_on_the_event_loop(cluster: Rig) -> None:
    first, second = cluster.nodes
    switch_on(cluster, "start_new_thread", "audit")
    add_service(cluster)
    cluster.owner("new")
    run(first, "service", "disable", "new", "--yes")
    second.power_off()
    eventually(lambda: first.has_seen_a_fencing() and first.runs("web"))
    assert {line for line in first.log.splitlines() if line.startswith("on the loop")} == set()


@pytest.mark.long
def test_wrong_clock_of_the_coordinator_ends_no_ban(cluster: Rig) -> None:
    first, second = cluster.nodes
    for node in cluster.nodes:
        run(second, "service", "ban", "web", node.name, "--for", "2h", "--yes", fails=True)
    (first.root / "clock").symlink_to("86400")
    eventually(lambda: "ahead of that of" in run(second, "status", fails=True))
    assert second.service("web").state == "stopped"
    (second.root / "clock").symlink_to("86400")
    assert cluster.owner("web")


@pytest.mark.long
def test_blocked_standard_error_delays_neither_commands_nor_the_exit(cluster: Rig) -> None:
    node = cluster.nodes[0]
    os.mkfifo(cluster.folder / "pipe")
    with os.fdopen(os.open(cluster.folder / "pipe", os.O_RDWR | os.O_NONBLOCK), "wb") as pipe:
        node.kill()
        node.start(log="pipe")
        cluster.wait_online(node)
        with suppress(BlockingIOError):
            while True:
                os.write(pipe.fileno(), b"x")
        run(node, "service", "restart", "web", "--yes")
        assert node.end(signal.SIGTERM) == 0


def test_defect_holds_one_service_or_fails_one_answer(cluster: Rig) -> None:
    first, second = cluster.nodes
    switch_on(cluster, "decide_next_step")
    add_service(cluster)
    eventually(lambda: "internal error while scheduling service:new" in run(second, "status", fails=True))
    assert "internal error" in run(second, "service", "enable", "new", "--yes", fails=True)
    run(second, "service", "restart", "web", "--yes")
    run(second, "service", "delete", "new", "--yes")
    for node in cluster.nodes:
        (node.state_dir / "defect.log").unlink(missing_ok=True)
    eventually(lambda: "internal error" not in str(second.status()))

    (first.root / "build_cluster_status").touch()
    assert "cannot answer because of an internal error" in run(first, "status", fails=True)
    eventually(lambda: "internal error while building the status" in str(second.status()))


def test_broken_scheduler_still_fences_and_lets_the_change_be_undone(cluster: Rig) -> None:
    owner = cluster.owner("web")
    pid = owner.pid_of("web")
    switch_on(cluster, "update_context_cache")
    add_service(cluster)
    cluster.other(owner).power_off()
    eventually(owner.has_seen_a_fencing)
    eventually(lambda: "internal error while scheduling services" in str(owner.status()))
    run(owner, "service", "delete", "new", "--yes")
    assert owner.runs("web")
    assert owner.pid_of("web") == pid


def test_defect_in_the_core_ends_the_daemon_and_is_named_afterwards(cluster: Rig) -> None:
    first, second = cluster.nodes
    (second.root / "on_message").touch()
    assert first.daemon is not None
    first.daemon.send_signal(signal.SIGHUP)  # the event is sent to the other node
    assert second.daemon is not None
    assert second.daemon.wait(30) == 1
    (second.root / "on_message").unlink()
    second.start()
    for command in ("status", "report"):
        eventually(lambda: "exited with an internal error" in run(first, command, fails=True))  # noqa: B023


def test_defect_in_a_check_or_decision_fails_its_command_unless_it_is_in_the_core(cluster: Rig) -> None:
    first, second = cluster.nodes
    switch_on(cluster, "propose_fence_on_failed_stop")
    for fault, command in (
        ("_decide_drain", f"node standby {second.name} --yes"),
        ("_decide_leave", "node stop --no-check"),
        ("validate_permanent_operation", "service disable web --yes"),
        ("propose_config_step", "service delete web --yes"),
        ("list_added_conflicts", "service delete web --yes"),
    ):
        switch_on(cluster, fault)
        assert "internal error" in run(second, *command.split(), fails=True), fault
    run(first, "service", "restart", "web", "--yes")

    (second.root / "step").touch()
    run(second, "service", "restart", "web", "--yes", fails=True)
    assert second.daemon is not None
    assert second.daemon.wait(30) == 1
