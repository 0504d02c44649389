"""Killing what agents of one node have started, for real: these processes, and no others."""

import asyncio
import io
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from standfast.command_line.dispatch import dispatch_command
from standfast.errors import StandfastError
from standfast.ids import BootId, ServiceName
from standfast.node.agents.running_agents import (
    find_recorded_process,
    kill_services,
    read_pid_file,
    record_pending_start,
    record_pid,
    terminate_orphaned_agents,
)
from standfast.node.files.node_paths import build_node_paths, create_node_directories
from standfast.node.services.trees import TreeStore
from standfast.node.tests.full_disk import longest_file
from standfast.node.tests.undying import undying
from standfast.resources.tests.sample import tree_of

MARK = {"OCF_RESKEY_RGMANAGER_meta_refcnt": "0"}  # every resource agent gets it
PROGRAM = """import os
if "WORKER" in os.environ:
    os.posix_spawn("/bin/cat", ["cat"], {})
print(1, flush=True)
input()
"""
WAIT_S_MAX = 20.0

Start = Callable[[dict[str, str]], subprocess.Popen[bytes]]


@pytest.fixture
def start() -> Iterator[Start]:
    """Start a process with an environment; it is there, with that environment, when this returns."""
    with ExitStack() as stack:

        def begin(environment: dict[str, str]) -> subprocess.Popen[bytes]:
            command = [sys.executable, "-S", "-c", PROGRAM]
            process = stack.enter_context(
                subprocess.Popen(
                    command,
                    env={"PATH": os.environ["PATH"], **environment},
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    process_group=0,
                )
            )
            stack.callback(process.kill)
            assert process.stdout is not None
            assert process.stdout.readline() == b"1\n"
            return process

        yield begin


def test_processes_of_this_node_s_services_are_killed_and_no_others(start: Start, tmp_path: Path) -> None:
    prefix = str(tmp_path)
    mine = [start({**MARK, "STANDFAST_PREFIX": prefix}) for _ in range(2)]
    others = [
        start({**MARK, "STANDFAST_PREFIX": f"{prefix}-other"}),
        start({"STANDFAST_PREFIX": prefix}),
        start(MARK),
    ]
    assert kill_services(prefix) >= len(mine)
    assert [process.wait(WAIT_S_MAX) for process in mine] == [-9, -9]
    assert [process.poll() for process in others] == [None] * len(others)


def test_worker_that_has_overwritten_its_environment_is_killed_with_its_server(
    start: Start, tmp_path: Path
) -> None:
    mine = start({**MARK, "STANDFAST_PREFIX": str(tmp_path), "WORKER": "yes"})
    other = start({"STANDFAST_PREFIX": str(tmp_path), "WORKER": "yes"})
    workers = [
        Path(f"/proc/{each.pid}/task/{each.pid}/children").read_text().strip() for each in (mine, other)
    ]
    assert kill_services(str(tmp_path)) == len(workers)
    assert [Path(f"/proc/{worker}/exe").exists() for worker in workers] == [False, True]


def test_caller_is_not_killed_although_it_logged_in_through_a_service(tmp_path: Path) -> None:
    place = build_node_paths(str(tmp_path))
    create_node_directories(place)
    TreeStore(place.running_trees, BootId("b")).save_tree(
        ServiceName("service:ssh"), tree_of('<service name="ssh"/>')
    )
    words = [sys.executable, "-m", "standfast.node.startstop.stop_command", "--force"]
    own = {"PATH": os.environ["PATH"], "STANDFAST_PREFIX": str(tmp_path), "STANDFAST_BOOT_ID": "b"}
    session = f"import subprocess; print(subprocess.run({words}, env={own}).returncode, 'and goes on')"
    login = f"import subprocess; subprocess.run({[sys.executable, '-c', session]}, env={{}})"  # sshd overwrites it
    with subprocess.Popen(
        [sys.executable, "-c", login], env={**own, **MARK}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as server:  # fmt: skip
        said, _ = server.communicate(timeout=WAIT_S_MAX)
    assert said.endswith("1 and goes on\n")
    assert f"(process {server.pid})" in said


def test_nothing_is_killed_where_nothing_runs(start: Start, tmp_path: Path) -> None:
    bystander = start({"STANDFAST_PREFIX": str(tmp_path)})
    assert kill_services(str(tmp_path)) == 0
    assert bystander.poll() is None


@pytest.mark.system
def test_process_that_hangs_in_the_kernel_is_given_up_and_named(start: Start, tmp_path: Path) -> None:
    mine = [start({**MARK, "STANDFAST_PREFIX": str(tmp_path)}) for _ in range(2)]
    with (
        undying(mine[0].pid),
        pytest.raises(StandfastError, match=rf"SIGKILL: \w+ \(process {mine[0].pid}\);"),
    ):
        kill_services(str(tmp_path), limit_s=3.0)
    assert mine[1].wait(WAIT_S_MAX) == -9


@pytest.mark.system
def test_process_that_has_survived_sigkill_is_not_awaited_again(start: Start, tmp_path: Path) -> None:
    survivor, other = (start({**MARK, "STANDFAST_PREFIX": str(tmp_path)}) for _ in range(2))
    with undying(survivor.pid), undying(other.pid):
        survivor.kill()
        with pytest.raises(StandfastError, match="survived SIGKILL"):
            kill_services(str(tmp_path), limit_s=3600)


def test_processes_are_killed_though_the_search_for_them_took_all_the_time(
    start: Start, tmp_path: Path
) -> None:
    mine = start({**MARK, "STANDFAST_PREFIX": str(tmp_path)})
    with suppress(StandfastError):  # it may not have ended by the second look
        kill_services(str(tmp_path), limit_s=0.0)
    assert mine.wait(WAIT_S_MAX) == -9


@pytest.mark.system
def test_node_is_not_down_while_a_process_of_its_services_hangs(start: Start, tmp_path: Path) -> None:
    place = build_node_paths(str(tmp_path))
    create_node_directories(place)
    TreeStore(place.running_trees, BootId("b")).save_tree(
        ServiceName("service:web"), tree_of('<service name="web"/>')
    )
    process = start({**MARK, "STANDFAST_PREFIX": str(tmp_path)})
    said = io.StringIO()
    with undying(process.pid):
        environ = {"STANDFAST_PREFIX": str(tmp_path), "STANDFAST_BOOT_ID": "b"}
        status = dispatch_command("standfast node stop", ["--force"], said, said, environ)
    assert (status, f"(process {process.pid})" in said.getvalue()) == (1, True)


def test_agent_that_was_noted_on_a_full_disk_is_found_and_ended(start: Start, tmp_path: Path) -> None:
    process, note = start({}), tmp_path / "note"
    with longest_file(0):
        record_pending_start(note, ("/etc/init.d/web", "stop"))
        assert read_pid_file(note) == '- ["/etc/init.d/web","stop"]'
        record_pid(note, process.pid)
    assert find_recorded_process(note) == process.pid
    asyncio.run(terminate_orphaned_agents([note]))
    assert (process.wait(WAIT_S_MAX), note.is_symlink()) == (-signal.SIGTERM, False)
