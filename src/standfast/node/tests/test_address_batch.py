"""Which addresses share a run of the ip agent, and which count as started if that run is cut short."""

import asyncio
import os
from pathlib import Path

import pytest

from standfast.conf.load import load
from standfast.ids import ServiceName
from standfast.node.agents.concurrency_limit import AgentSlots
from standfast.node.agents.executor import AgentCommand, AgentOutcome
from standfast.node.agents.hung import HungAgents
from standfast.node.agents.installed_agents import AgentProgram
from standfast.node.services.gate import AgentCallGate
from standfast.node.services.trees import ServiceDefinitions
from standfast.node.services.walker import ResourceTreeWalker, WalkContext, WalkResult
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.walk import begin_start_walk
from standfast.wire.address_batch import CompanionsBegun, decode_companions, format_report

SERVICE = ServiceName("service:web")
THREE = "".join(f'<ip address="192.0.2.{host}"/>' for host in (1, 2, 3))


class ScriptedExecutor:
    """Gives every run the same outcome, and records how many companions each had."""

    def __init__(self, directory: Path, outcome: AgentOutcome) -> None:
        self.hung, self.slots = HungAgents(directory), AgentSlots(4)
        self.outcome = outcome
        self.companions: list[int] = []

    async def run(self, command: AgentCommand, cancel: asyncio.Future[None]) -> AgentOutcome:
        if command.program == "service":
            return AgentOutcome(exit_code=0)
        self.companions.append(len(decode_companions(os.fsdecode(command.stdin or b"[]"))))
        return self.outcome

    async def terminate_orphans(self) -> None:
        pass


def start(
    directory: Path, resources: str, outcome: AgentOutcome, agent: str = "ip"
) -> tuple[WalkResult, list[int]]:
    text = f"""<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes>
        <rm><service name="web">{resources}</service></rm></cluster>"""
    definitions = ServiceDefinitions(BUILTIN_AGENTS)
    definitions.activate(load("cluster.conf", text.encode()).cluster)
    root = definitions.get_tree(SERVICE).root

    async def run() -> tuple[WalkResult, list[int]]:
        executor = ScriptedExecutor(directory, outcome)
        programs = {"service": AgentProgram("service", "/"), "ip": AgentProgram(agent, "/")}
        walker = ResourceTreeWalker(
            executor, AgentCallGate(lambda: None), programs, output_directory=directory, prefix=""
        )
        cancel = asyncio.get_running_loop().create_future()
        context = WalkContext(service=SERVICE, root=root, running=tuple, cancel=cancel)
        return await walker.execute(context, begin_start_walk(root)), executor.companions

    return asyncio.run(run())


@pytest.mark.parametrize("cause", ["cancelled", "timed_out"])
def test_addresses_that_a_killed_agent_had_begun_count_as_started(tmp_path: Path, cause: str) -> None:
    output = f'{format_report(CompanionsBegun(1))}\ncompanions: ["result",0,'
    walked, _ = start(tmp_path, THREE, AgentOutcome(exit_code=None, output=output, **{cause: True}))
    assert not walked.ok
    assert "companions" not in walked.text
    assert sorted(key.rpartition(":")[2] for key in walked.walk.maybe_started) == [
        "192.0.2.1",
        "192.0.2.2",
        "web",
    ]


def test_companion_without_a_result_is_called_in_its_turn(tmp_path: Path) -> None:
    walked, companions = start(tmp_path, THREE, AgentOutcome(exit_code=0))
    assert (walked.ok, companions) == (True, [2, 1, 0])


def test_custom_agent_gets_one_address_at_a_time(tmp_path: Path) -> None:
    assert start(tmp_path, THREE, AgentOutcome(exit_code=0), agent="/opt/agents/ip.sh")[1] == [0, 0, 0]


def test_address_with_another_timeout_has_its_own_run(tmp_path: Path) -> None:
    last = '<ip address="192.0.2.4"><action name="start" timeout="5"/></ip>'
    assert start(tmp_path, THREE + last, AgentOutcome(exit_code=0))[1] == [2, 1, 0, 0]
