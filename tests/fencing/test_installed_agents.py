"""Every agent of Debian's fence-agents says what it reads in a way that we understand, and can be told what to do."""

import asyncio
import os
import shutil
from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.conf.fencing.fence_option_names import CUTS
from standfast.conf.model import FenceMethod, FenceStep
from standfast.fencing.arguments import (
    RUN_S_MAX,
    RUN_S_MIN,
    compute_agent_timeout_ms,
    get_configured_action,
    translate_arguments,
)
from standfast.fencing.metadata import AgentMetadata
from standfast.fencing.method import MethodTasks, plan_method_tasks
from standfast.fencing.unverified import explain_unverified
from standfast.node.agents.executor import AgentExecutor
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agents.installed_fence_agents import FenceAgentCatalog, build_agent_search_path

WAIT_S_MAX = 280.0
AT_ONCE = 4
AGENTS_MIN = 50  # the package has more than that
PACKAGE_LISTS = Path("/var/lib/dpkg/info")  # since Debian 13, each agent is a package
NO_AGENTS = frozenset({"fence_ack_manual"})  # they bear the name, and fence nobody
CANNOT_TELL = {
    "fence_heuristics_ping",
    "fence_kdump",
    "fence_ovh",
    "fence_rcd_serial",
}  # they have no `status`
CUT_ACCESS = {
    f"fence_{name}" for name in ("brocade", "cisco_mds", "compute", "ifmib", "mpath", "sanbox2", "scsi")
}  # the node runs on
REBOOT_BY_THEMSELVES = {"fence_gce", "fence_sbd"}  # and could do it in parts
CYCLE_ON_REQUEST = {
    f"fence_{name}" for name in ("amt", "idrac", "ilo3", "ilo4", "ilo5", "imm", "ipmilan", "ipmilanplus")
}
OLDER_KEYS = {  # of agents of fence-agents 3.1 and before, on their standard input
    "fence_apc": "option switch port ipaddr login passwd",
    "fence_apc_snmp": "udpport community port",
    "fence_bladecenter": "blade ipaddr",
    "fence_brocade": "fm ipaddr passwd_script",
    "fence_cisco_mds": "udpport",
    "fence_drac": "cmd_prompt",
    "fence_drac5": "modulename module_name drac_version cmd_prompt",
    "fence_eaton_snmp": "udpport",
    "fence_ibmblade": "udpport community",
    "fence_ifmib": "udpport",
    "fence_ilo": "hostname ribcl",
    "fence_intelmodular": "udpport",
    "fence_ipdu": "udpport",
    "fence_ipmilan": "user timeout operation auth cipher lanplus power_wait privlvl",
    "fence_lpar": "partition managed hmc_version",
    "fence_rsb": "telnet_port",
    "fence_sanbox2": "port option",
    "fence_vmware": "vmware_type vmware_datacenter",
    "fence_vmware_soap": "uuid",
    "fence_wti": "fm",
    "fence_xenapi": "uuid session_url",
}

pytestmark = pytest.mark.skipif(
    shutil.which("fence_ipmilan") is None, reason="needs the package fence-agents"
)


def installed() -> list[str]:
    """Return the names of the package's agents."""
    lists = PACKAGE_LISTS.glob("fence-agents*.list")
    files = [Path(line) for one in lists for line in one.read_text().splitlines()]
    names = {f.name for f in files if f.parent.name == "sbin" and f.name.startswith("fence_")}
    return sorted(names - NO_AGENTS)


def ask_all(folder: Path, agents: list[str]) -> dict[str, AgentMetadata | None]:
    """Ask each agent for its metadata, as a daemon does."""

    async def run() -> dict[str, AgentMetadata | None]:
        found: dict[str, AgentMetadata | None] = {}
        async with asyncio.timeout(WAIT_S_MAX), asyncio.TaskGroup() as tasks:
            server = ForkServer(tuple(os.environ.items()), tasks)
            try:
                book = FenceAgentCatalog(
                    AgentExecutor(folder, server), build_agent_search_path(os.environ["PATH"]), ""
                )
                never: asyncio.Future[None] = asyncio.get_running_loop().create_future()
                turn = asyncio.Semaphore(AT_ONCE)

                async def ask(agent: str) -> None:
                    async with turn:
                        # On a busy machine one may be too slow at first; a daemon asks again, too.
                        found[agent] = await book.get_metadata(agent, never) or await book.get_metadata(
                            agent, never
                        )

                async with asyncio.TaskGroup() as questions:
                    for agent in agents:
                        questions.create_task(ask(agent))
            finally:
                await server.close()
        return found

    return asyncio.run(run())


def tasks_of(metadata: AgentMetadata, *others: str, **options: str) -> MethodTasks:
    """Return what a method of this device, told to reboot, and of `others` has to do."""
    agents = (metadata.name, *others)
    steps = tuple(
        FenceStep(device=agent, agent=agent, arguments=(("option", "reboot"), *options.items()))
        for agent in agents
    )
    return plan_method_tasks(FenceMethod(name="power", steps=steps), {metadata.name: metadata})


@pytest.mark.timeout(300)  # some eighty programs start, maybe on a busy machine
def test_every_installed_agent_is_understood(tmp_path: Path) -> None:
    agents = installed()
    answers = ask_all(tmp_path, agents)
    known = {agent: metadata for agent, metadata in answers.items() if metadata is not None}
    assert len(agents) >= AGENTS_MIN
    assert sorted(known) == agents

    own_words = {
        agent: translate_arguments(tuple((p.name, "x") for p in m.parameters), m).unknown
        for agent, m in known.items()
    }
    assert {agent: unknown for agent, unknown in own_words.items() if unknown} == {}
    assert {agent for agent, m in known.items() if get_configured_action((), m) not in CUTS} == set()
    limits = {compute_agent_timeout_ms((), m, 0) for m in known.values()}
    assert RUN_S_MIN * 1000 <= min(limits) <= max(limits) <= RUN_S_MAX * 1000
    lost = {
        agent: translate_arguments(tuple((key, "1") for key in keys.split()), known[agent]).unknown
        for agent, keys in OLDER_KEYS.items()
    }
    assert {agent: unknown for agent, unknown in lost.items() if unknown} == {}

    beside = {agent: tasks_of(replace(m, name=agent), "a board") for agent, m in known.items()}
    assert {agent for agent, tasks in beside.items() if tasks.objection} == set()
    assert {agent for agent, tasks in beside.items() if not tasks.cuts[0].confirm} == CANNOT_TELL

    cycles = {agent: tasks_of(replace(m, name=agent), method="cycle").cuts for agent, m in known.items()}
    unverified = {agent for agent, cuts in cycles.items() if not (cuts and cuts[0].confirm)}
    assert (
        unverified == CANNOT_TELL | REBOOT_BY_THEMSELVES | CYCLE_ON_REQUEST
    )  # as in docs/operate/fencing.md
    assert tasks_of(replace(known["fence_heuristics_ping"], name="/usr/sbin/fence_heuristics_ping")).objection
    doubted = {
        agent for agent, cuts in cycles.items() if not cuts or explain_unverified(cuts[0], known[agent])
    }
    assert doubted == unverified | {"fence_crosslink", "fence_dummy", "fence_evacuate"}
    for value in "01":
        (cut,) = tasks_of(known["fence_virsh"], missing_as_off=value).cuts
        assert bool(explain_unverified(cut, known["fence_virsh"])) == (value == "1")

    alone = {agent: tasks_of(replace(m, name=agent)) for agent, m in known.items()}
    never_on = {agent for agent, tasks in alone.items() if tasks.cuts and not tasks.restores}
    assert {agent for agent in never_on if alone[agent].cuts[0].action == "off"} == CUT_ACCESS | {
        "fence_kdump"
    }
    assert {
        agent for agent in never_on if alone[agent].cuts[0].action == "reboot"
    } == REBOOT_BY_THEMSELVES | (CANNOT_TELL - {"fence_kdump", "fence_heuristics_ping"})
