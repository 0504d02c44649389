"""Turns of agents: never more at once than allowed, and nobody is forgotten."""

import asyncio
import os
import resource
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.ids import ServiceName
from standfast.node.agents.concurrency_limit import AgentSlots
from standfast.node.agents.executor import AgentExecutor
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agents.installed_agents import AgentProgram
from standfast.node.services.gate import AgentCallGate
from standfast.node.services.walker import ResourceTreeWalker, WalkContext
from standfast.resources.agent_call import AgentOperation
from standfast.resources.checks import build_probe_schedule
from standfast.resources.tests.sample import tree_of
from standfast.resources.walk import begin_status_walk

START, STOP, STATUS = AgentOperation.START, AgentOperation.STOP, AgentOperation.STATUS


@pytest.fixture
def few_descriptors() -> Iterator[None]:
    """Leave this process 90 free descriptors, however many earlier tests have left open."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (len(list(Path("/proc/self/fd").iterdir())) + 90, hard))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def test_as_many_services_as_there_are_can_be_checked_at_once(tmp_path: Path, few_descriptors: None) -> None:
    root = tree_of('<service name="web"><script name="web" file="/bin/true"/></service>')

    async def work(tasks: asyncio.TaskGroup) -> None:
        server = ForkServer(tuple(os.environ.items()), tasks)
        programs = {"script": AgentProgram("script", "/"), "service": AgentProgram("service", "/")}
        walker = ResourceTreeWalker(
            AgentExecutor(tmp_path, server),
            AgentCallGate(lambda: None),
            programs,
            output_directory=tmp_path,
            prefix=str(tmp_path),
        )

        async def check(number: int) -> bool:
            errand = WalkContext(
                service=ServiceName(f"service:{number}"),
                root=root,
                running=tuple,
                cancel=asyncio.get_running_loop().create_future(),
            )
            return (await walker.execute(errand, begin_status_walk(root, build_probe_schedule(root), 0))).ok

        assert await asyncio.gather(*(check(number) for number in range(100))) == [True] * 100
        await server.close()

    run(work)


def run(work: Callable[[asyncio.TaskGroup], Awaitable[None]]) -> None:
    async def main() -> None:
        async with asyncio.timeout(60), asyncio.TaskGroup() as tasks:
            await work(tasks)

    asyncio.run(main())


@given(st.integers(1, 5), st.lists(st.tuples(st.sampled_from(AgentOperation), st.booleans()), max_size=30))
def test_everybody_gets_a_turn_or_gives_up_and_never_too_many_at_once(
    turns_max: int, agents: list[tuple[AgentOperation, bool]]
) -> None:
    async def work(tasks: asyncio.TaskGroup) -> None:
        turns, at_work, most, done = AgentSlots(turns_max), 0, 0, 0

        async def agent(operation: AgentOperation, is_given_up: bool) -> None:
            nonlocal at_work, most, done
            give_up = asyncio.get_running_loop().create_future()
            if is_given_up:
                asyncio.get_running_loop().call_soon(give_up.set_result, None)
            if await turns.acquire(operation, give_up):
                at_work += 1
                most = max(most, at_work)
                await asyncio.sleep(0)
                at_work -= 1
                turns.release(operation)
            done += 1

        async with asyncio.TaskGroup() as running:
            for operation, is_given_up in agents:
                running.create_task(agent(operation, is_given_up))
        assert (done, most <= turns_max) == (len(agents), True)
        assert await turns.acquire(STATUS, asyncio.get_running_loop().create_future())

    run(work)


def test_stop_does_not_wait_for_checks_that_hang() -> None:
    async def work(tasks: asyncio.TaskGroup) -> None:
        turns, never = AgentSlots(4), asyncio.get_running_loop().create_future()
        checks = [tasks.create_task(turns.acquire(STATUS, never)) for _ in range(9)]
        await asyncio.sleep(0)
        assert await turns.acquire(STOP, never)
        assert sum(check.done() for check in checks) == 2
        for check in checks:
            check.cancel()

    run(work)


def test_stop_comes_before_a_start_and_a_start_before_a_check() -> None:
    async def work(tasks: asyncio.TaskGroup) -> None:
        turns, never, order = AgentSlots(1), asyncio.get_running_loop().create_future(), []

        async def agent(operation: AgentOperation) -> None:
            assert await turns.acquire(operation, never)
            order.append(operation)
            turns.release(operation)

        assert await turns.acquire(STOP, never)
        async with asyncio.TaskGroup() as running:
            for operation in (STATUS, START, STOP):
                running.create_task(agent(operation))
            await asyncio.sleep(0)
            turns.release(STOP)
        assert order == [STOP, START, STATUS]

    run(work)


@pytest.mark.parametrize("crowd", [START, STOP])
def test_check_does_not_wait_until_hundreds_of_services_have_started_or_stopped(
    crowd: AgentOperation,
) -> None:
    async def work(tasks: asyncio.TaskGroup) -> None:
        turns, never = AgentSlots(8), asyncio.get_running_loop().create_future()
        others = [tasks.create_task(turns.acquire(crowd, never)) for _ in range(200)]
        check = tasks.create_task(turns.acquire(STATUS, never))
        await asyncio.sleep(0)
        turns.release(crowd)
        assert await check
        for other in others:
            other.cancel()

    run(work)


def test_stop_does_not_wait_for_starts_and_checks_that_hang() -> None:
    async def work(tasks: asyncio.TaskGroup) -> None:
        turns, never = AgentSlots(8), asyncio.get_running_loop().create_future()
        others = [
            tasks.create_task(turns.acquire(operation, never)) for operation in (*[START] * 9, *[STATUS] * 9)
        ]
        await asyncio.sleep(0)
        assert await turns.acquire(STOP, never)
        for other in others:
            other.cancel()

    run(work)


def test_answers_of_many_agents_are_taken_in_one_turn_of_a_busy_loop() -> None:
    async def work(tasks: asyncio.TaskGroup) -> None:
        server = ForkServer(tuple(os.environ.items()), tasks)
        readable, writable = os.pipe()
        agents = [
            server.run("script", "status", environment=(), given=readable, output=writable, pid_file="")
            for _ in range(20)
        ]
        os.close(writable)
        with os.fdopen(readable, "rb") as output:
            output.read()  # the loop stands still until all have ended
        for _ in range(2):  # in the first, the loop only hears that there is something
            await asyncio.sleep(0)
        assert all(agent.pid is not None for agent in agents[:-1])
        await server.close()

    run(work)
