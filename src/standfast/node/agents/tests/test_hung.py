"""Agents that hang or are lost: none is waited for for ever, and a service goes nowhere while something of it may come."""

import asyncio
import os
import signal
from contextlib import ExitStack
from pathlib import Path

import pytest
from tests.support.async_waits import end_of, written

from standfast.ids import ServiceName
from standfast.linux.process_table import read_process_stat
from standfast.node.agents.executor import AgentCommand
from standfast.node.agents.process import KILL_S_MAX, TERM_S, has_group_exited
from standfast.node.agents.running_agents import find_recorded_process, terminate_orphaned_agents
from standfast.node.tests.small_node import Node, on_node
from standfast.node.tests.undying import undying
from standfast.resources.checks import build_probe_schedule
from standfast.resources.walk import begin_start_walk, begin_status_walk, begin_stop_walk

pytestmark = pytest.mark.system


def parent_of(pid: int) -> int:
    stat = read_process_stat(pid)
    assert stat is not None
    return stat.parent


def test_agent_that_takes_long_is_reported_while_it_runs(tmp_path: Path) -> None:
    async def work(node: Node) -> None:
        node.script('[ "$1" = start ] && while [ ! -e enough ]; do sleep 0.01; done; exit 0')
        start = node.tasks.create_task(node.walk(begin_start_walk(node.tree("web"))))
        text = 'start on script "disk" has been running for 0.1 s; its timeout is 600 s'
        assert await node.told.get() == ("agent.slow", "service:web", text)
        (tmp_path / "enough").touch()
        assert (await start).ok

    on_node(tmp_path, work)


def test_agent_that_hangs_in_the_kernel_has_timed_out(tmp_path: Path) -> None:
    async def work(node: Node) -> None:
        order = AgentCommand(
            program="/bin/sh",
            arguments=("-c", f"echo $$ >{tmp_path}/pid; exec sleep 60"),
            environment=(("PATH", "/usr/bin:/bin"),),
            timeout_ms=5000,
            record="x.stop",
        )
        run = node.tasks.create_task(node.agency.run(order, asyncio.get_running_loop().create_future()))
        pid = int(await written(tmp_path / "pid"))
        with undying(pid):
            outcome = await run
            assert (outcome.timed_out, outcome.output) == (True, f"sleep (process {pid}) hangs in the kernel")
            assert [find_recorded_process(note) for note in node.notes.iterdir()] == [pid]
        await end_of(pid)
        while node.agency.hung.describe_for_service(ServiceName("x")):
            await asyncio.sleep(0)  # the agency hears of it in the same moment

    on_node(tmp_path, work)


def test_service_is_not_stopped_while_a_start_of_it_hangs_in_the_kernel(tmp_path: Path) -> None:
    async def work(node: Node) -> None:
        with ExitStack() as held:
            pid = await node.hanging_start(held)
            stopped = await node.stop()
            assert (stopped.ok, f"(process {pid}) hangs in the kernel" in stopped.text) == (False, True)
        await end_of(pid)
        assert (await node.stop()).ok

    on_node(tmp_path, work)


def test_next_daemon_knows_of_a_start_that_hangs(tmp_path: Path) -> None:
    async def work(node: Node) -> None:
        with ExitStack() as held:
            pid = await node.hanging_start(held)
            await terminate_orphaned_agents(node.notes.iterdir())
            next_one = Node(tmp_path, node.tasks)
            assert not (await next_one.stop()).ok
            await next_one.server.close()
        await end_of(pid)
        await terminate_orphaned_agents(node.notes.iterdir())
        assert list(node.notes.iterdir()) == []

    on_node(tmp_path, work)


def test_service_is_stopped_once_more_when_what_hung_ends_during_the_stop(tmp_path: Path) -> None:
    async def work(node: Node) -> None:
        held = ExitStack()
        with held:
            pid = await node.hanging_start(held)
            node.script("echo $1 >>stops; until [ -e go ]; do sleep 0.01; done")
            stop = node.tasks.create_task(node.stop())
            await written(tmp_path / "stops")
        await end_of(pid)
        (tmp_path / "go").touch()
        assert ((await stop).ok, (tmp_path / "stops").read_text()) == (True, "stop\nstop\n")

    on_node(tmp_path, work)


def test_service_that_waits_for_a_shared_resource_can_be_given_up(tmp_path: Path) -> None:
    async def work(node: Node) -> None:
        node.script("echo $$ >pid; sleep 60")
        loop = asyncio.get_running_loop()
        first, second = loop.create_future(), loop.create_future()
        start = node.tasks.create_task(node.walk(begin_start_walk(node.tree("web")), give_up=first))
        await written(tmp_path / "pid")
        loop.call_later(0.01, second.set_result, None)
        assert (await node.walk(begin_start_walk(node.tree("mail")), "mail", second)).cancelled
        assert not start.done()
        first.set_result(None)
        await start

    on_node(tmp_path, work)


def test_agents_do_not_hang_in_the_kernel_because_the_fork_server_is_behind(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """One of them has begun, and the other one waits for that."""

    async def work(node: Node) -> None:
        node.script("echo $$ >pid; sleep 60")
        loop, root = asyncio.get_running_loop(), node.tree("web")
        give_up = loop.create_future()
        checks = [
            node.walk(begin_status_walk(root, build_probe_schedule(root), 0), give_up=give_up)
            for _ in range(2)
        ]
        first = node.tasks.create_task(checks[0])
        server = parent_of(parent_of(int(await written(tmp_path / "pid"))))
        os.kill(server, signal.SIGSTOP)
        loop.call_later(0.1, give_up.set_result, None)
        loop.call_later(TERM_S + KILL_S_MAX + 2, os.kill, server, signal.SIGCONT)
        try:
            await asyncio.gather(first, checks[1])
        finally:
            os.kill(server, signal.SIGCONT)

    on_node(tmp_path, work)
    assert "agent.hangs" not in caplog.messages


@pytest.mark.parametrize("operation", ["status", "stop"])
def test_healthy_service_outlives_the_end_of_the_fork_server(tmp_path: Path, operation: str) -> None:
    async def work(node: Node) -> None:
        node.script("[ -e pid ] && exit 0; echo $$ >pid; sleep 60")
        root = node.tree("web")
        walk = (
            begin_stop_walk(root)
            if operation == "stop"
            else begin_status_walk(root, build_probe_schedule(root), 0)
        )
        walking = node.tasks.create_task(node.walk(walk))
        pid = int(await written(tmp_path / "pid"))
        os.kill(parent_of(parent_of(pid)), signal.SIGKILL)
        assert (await walking).ok
        assert has_group_exited(pid)

    on_node(tmp_path, work)
