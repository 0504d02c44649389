"""A machine that lacks descriptors, processes or memory for agents: that says nothing of the services."""

import asyncio
import logging
import os
import resource
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.conf.load import load
from standfast.errors import ConfError
from standfast.ids import ServiceName
from standfast.node.agents.executor import AgentCommand
from standfast.node.corosync.corosync_process import resolve_addresses
from standfast.node.services.agent_delays import AgentDelays
from standfast.node.tests.small_node import CONF, Node, on_node
from standfast.resources.agent import Action
from standfast.resources.agent_call import AgentOperation
from standfast.resources.checks import build_probe_schedule
from standfast.resources.walk import (
    WalkTransition,
    begin_start_walk,
    begin_status_walk,
    begin_stop_walk,
    make_step,
)

# A program in whose process the kernel has no descriptor for pidfd_open(2), number 434 on every machine: seccomp(2).
NO_PIDFD = """
import asyncio, ctypes, errno, os, struct
from standfast.node.agents.process import ChildProcess

code = [(0x20, 0, 0, 0), (0x15, 0, 1, 434), (0x06, 0, 0, 0x00050000 | errno.EMFILE), (0x06, 0, 0, 0x7FFF0000)]
steps = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in code))
program = struct.pack("HP", len(code), ctypes.addressof(steps))
prctl = ctypes.CDLL(None, use_errno=True).prctl
assert prctl(38, 1, 0, 0, 0) == 0
assert prctl(22, 2, program) == 0, os.strerror(ctypes.get_errno())

async def run():
    null = os.open(os.devnull, os.O_RDWR)
    print((await ChildProcess(("/bin/sh", "-c", "exit 3"), environment=(), given=null, output=null).ended).status)

asyncio.run(run())
"""


@contextmanager
def no_descriptors() -> Iterator[None]:
    """Let this process open nothing more."""
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    free = os.dup(0)
    os.close(free)
    resource.setrlimit(resource.RLIMIT_NOFILE, (free, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)


@contextmanager
def logged(event: str, caplog: pytest.LogCaptureFixture) -> Iterator[asyncio.Event]:
    """Tell when something is logged."""
    told = asyncio.Event()

    def hear(record: logging.LogRecord) -> bool:
        if record.getMessage() == event:
            told.set()
        return True

    caplog.handler.addFilter(hear)
    try:
        yield told
    finally:
        caplog.handler.removeFilter(hear)


def walk_of(node: Node, operation: str) -> WalkTransition:
    root = node.tree("web")
    return (
        begin_stop_walk(root)
        if operation == "stop"
        else begin_status_walk(root, build_probe_schedule(root), 0)
    )


@pytest.mark.parametrize("operation", ["status", "stop"])
def test_agent_that_cannot_be_run_for_want_of_descriptors_is_run_when_there_are_some(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, operation: str
) -> None:
    async def work(node: Node) -> None:
        node.script("echo $1 >>calls")
        assert (await node.walk(begin_start_walk(node.tree("web")))).ok
        with no_descriptors(), logged("agents.put-off", caplog) as put_off:
            walking = node.tasks.create_task(node.walk(walk_of(node, operation)))
            await put_off.wait()
        assert (await walking).ok
        assert (tmp_path / "calls").read_text() == f"start\n{operation}\n"
        assert "agent.failed" not in caplog.messages

    on_node(tmp_path, work, shortage_s_max=0)


@pytest.mark.parametrize("victim", ["$$", "$PPID"])
@pytest.mark.parametrize("kills", [1, 2])
def test_killed_check_is_repeated_once(tmp_path: Path, victim: str, kills: int) -> None:
    async def work(node: Node) -> None:
        node.script(f"echo >>calls; [ $(wc -l <calls) -gt {kills} ] || kill -9 {victim}")
        assert (await node.walk(walk_of(node, "status"))).ok == (kills == 1)
        assert (tmp_path / "calls").read_text() == "\n\n"

    on_node(tmp_path, work)


def test_check_is_overdue_until_it_answers_unless_it_is_declared_slow(tmp_path: Path) -> None:
    async def work(node: Node) -> None:
        os.mkfifo(tmp_path / "answer")
        node.script("read line <answer")
        delays, began_s = node.walker.resource_warnings.delays, time.monotonic()
        walking = node.tasks.create_task(node.walk(walk_of(node, "status")))
        await node.told.get()
        assert not list(delays.list_overdue(began_s + 14))
        ((service, _, warning),) = delays.list_overdue(time.monotonic() + 15)
        assert warning.problem == 'the monitor of script "disk" has not answered for more than 15 s'
        await asyncio.to_thread((tmp_path / "answer").write_text, "\n")
        assert (await walking).ok
        assert not list(delays.list_overdue(began_s + 1000))

        slow = replace(node.tree("web"), actions=(Action(name="status", timeout_s=90, timeout_written=True),))
        for now_s in (0, 90):  # the repetition after a timeout does not begin anew
            delays.begin_check(service, slow, make_step(slow, AgentOperation.STATUS).call, now_s)
        assert [len(list(delays.list_overdue(now_s))) for now_s in (89, 91)] == [0, 1]

    on_node(tmp_path, work)


@pytest.mark.parametrize(
    ("attempts", "now_s", "expected"),
    [
        (range(2), 2, (False, 0)),
        (range(4), 4, (True, 0)),
        (range(121), 121, (True, 1)),
        (range(121), 123, (True, 0)),
        (range(121), 130, (False, 0)),
        (range(0, 201, 10), 200, (False, 0)),
    ],
)
def test_only_an_unbroken_shortage_is_reported(
    attempts: range, now_s: int, expected: tuple[bool, int]
) -> None:
    delays = AgentDelays()
    for at_s in attempts:
        delays.record_shortage("no memory", at_s, ServiceName("service:web"))
    assert (delays.describe_shortage(now_s) is not None, len(list(delays.list_overdue(now_s)))) == expected


def test_lookup_without_descriptors_names_the_shortage() -> None:
    cluster = load("cluster.conf", CONF.format(file="/a").encode()).cluster
    assert cluster is not None
    "a".encode("idna")  # loads the codec
    with pytest.raises(ConfError, match=r"\(Too many open files\); free memory"), no_descriptors():
        resolve_addresses(cluster, "cluster.conf")


def test_start_that_cannot_be_run_for_too_long_has_failed(tmp_path: Path) -> None:
    async def work(node: Node) -> None:
        node.script("exit 0")
        assert (await node.walk(begin_start_walk(node.tree("web")))).ok
        with no_descriptors():
            walked = await node.walk(begin_start_walk(node.tree("web")))
        assert (walked.ok, "Too many open files" in walked.text) == (False, True)

    on_node(tmp_path, work, shortage_s_max=0)


@pytest.mark.parametrize("program", ["script", "/bin/true"])
def test_check_is_made_although_it_cannot_be_noted(tmp_path: Path, program: str) -> None:
    async def work(node: Node) -> None:
        node.script("exit 0")
        node.notes.rmdir()
        exits = []
        for operation in ("status", "stop"):
            order = AgentCommand(
                program=program,
                arguments=(operation,),
                environment=(("OCF_RESKEY_file", f"{tmp_path}/disk"), ("STANDFAST_PREFIX", str(tmp_path))),
                timeout_ms=50_000,
                record=f"web.{operation}",
            )
            exits.append((await node.agency.run(order, asyncio.get_running_loop().create_future())).exit_code)
        assert exits[0] == 0
        assert exits[1] != 0

    on_node(tmp_path, work)


def test_end_of_an_agent_is_seen_without_a_descriptor_for_it() -> None:
    ended = subprocess.run([sys.executable, "-c", NO_PIDFD], capture_output=True, text=True, check=False)
    assert (ended.stdout, ended.stderr) == ("3\n", "")
