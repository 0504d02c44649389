"""Whole fencings through the agents of Debian's fence-agents, against simulated boards and power switches on loopback."""

import asyncio
import os
import shutil
from contextlib import suppress
from pathlib import Path

import pytest
from tests.contract.agents.power_socket import power_socket
from tests.fencing import azure_cloud
from tests.fencing.bmc import board
from tests.fencing.sites import Loopback
from tests.fencing.snmp_pdu import snmp_pdu
from tests.fencing.telnet_pdu import telnet_pdu

from standfast.conf.load import load
from standfast.conf.model import ClusterNode
from standfast.node.agents.executor import AgentExecutor
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agents.installed_fence_agents import FenceAgentCatalog, build_agent_search_path
from standfast.node.fencing.devices import FenceDeviceController, FenceOperationResult
from standfast.node.services.gate import AgentCallGate

WAIT_S_MAX = 110.0
SECRET = "hush-board-9"

pytestmark = pytest.mark.skipif(
    any(shutil.which(p) is None for p in ("fence_ipmilan", "ipmi_sim", "snmpd", "snmpget", "telnet")),
    reason="needs the packages fence-agents, ipmitool, openipmi, snmpd, snmp and inetutils-telnet",
)


def victim(device: str, own: str = "") -> ClusterNode:
    """Return vapp2, which this device fences."""
    text = f"""<cluster name="c" config_version="1"><clusternodes><clusternode name="vapp1" nodeid="1"/>
<clusternode name="vapp2" nodeid="2"><fence><method name="power"><device name="d" {own}/></method></fence></clusternode>
</clusternodes><cman/><fencedevices><fencedevice name="d" {device}/></fencedevices></cluster>"""
    loaded = load("cluster.conf", text.encode())
    assert loaded.cluster is not None, loaded.lines
    return loaded.cluster.nodes[1]


def fence(folder: Path, node: ClusterNode) -> FenceOperationResult:
    """Fence a node as a daemon does."""

    async def run() -> FenceOperationResult:
        async with asyncio.timeout(WAIT_S_MAX), asyncio.TaskGroup() as tasks:
            (folder / "agents").mkdir(exist_ok=True)
            server = ForkServer(tuple(os.environ.items()), tasks)
            try:
                agency = AgentExecutor(folder / "agents", server)
                devices = FenceDeviceController(
                    agency,
                    AgentCallGate(lambda: None),
                    FenceAgentCatalog(agency, build_agent_search_path(os.environ["PATH"]), ""),
                )
                never: asyncio.Future[None] = asyncio.get_running_loop().create_future()
                return await devices.fence(node, ("vapp1",), never)
            finally:
                await server.close()

    return asyncio.run(run())


def test_fence_ipmilan_switches_a_boards_machine_off(tmp_path: Path) -> None:
    with (
        power_socket(tmp_path / "power") as power,
        board(Loopback(), tmp_path / "bmc", power.path, "vapp2", SECRET) as bmc,
    ):
        shared = f'agent="fence_ipmilan" ipaddr="127.0.0.1" ipport="{bmc.port}" login="admin" lanplus="1" cipher="3"'
        refused = fence(tmp_path, victim(f'{shared} passwd="wrong"', 'option="off"'))
        assert (refused.ok, power.power["vapp2"]) == (False, "on"), refused
        done = fence(tmp_path, victim(f'{shared} passwd="{SECRET}"', 'option="off"'))
        assert (done.ok, power.power) == (True, {"vapp1": "on", "vapp2": "off"}), done
        assert SECRET not in repr(done)


def test_password_of_a_board_is_on_no_command_line(tmp_path: Path) -> None:
    seen: list[bytes] = []
    with (
        power_socket(tmp_path / "power") as power,
        board(Loopback(), tmp_path / "bmc", power.path, "vapp2", SECRET) as bmc,
    ):

        def note_command_lines(action: str, node: str) -> str | None:
            for path in Path("/proc").glob("[0-9]*/cmdline"):
                with suppress(OSError):
                    seen.append(path.read_bytes())
            return power.obey(action, node)

        power.answer = note_command_lines
        shared = f'agent="fence_ipmilan" ip="127.0.0.1" ipport="{bmc.port}" username="admin" lanplus="1" cipher="3"'
        assert fence(tmp_path, victim(f'{shared} password="{SECRET}"', 'action="off"')).ok
    calls = [line.split(b"\0") for line in seen if f"-p\0{bmc.port}\0".encode() in line]
    # ipmitool overwrites a password with X once it has started, so it must not have had any.
    assert {words[words.index(b"-P") + 1] for words in calls} == {b""}


def test_fence_apc_snmp_switches_one_outlet_and_gives_it_back(tmp_path: Path) -> None:
    with (
        power_socket(tmp_path / "power") as power,
        snmp_pdu(Loopback(), tmp_path / "pdu", power.path, SECRET) as pdu,
    ):
        shared = f'agent="fence_apc_snmp" ipaddr="127.0.0.1" udpport="{pdu.port}" ipport="{pdu.port}" community="{SECRET}"'
        done = fence(tmp_path, victim(shared, 'port="2"'))
        assert (done.ok, [run.action for run in done.runs]) == (True, ["off", "on"]), done
        swapped = fence(tmp_path, victim(shared, 'port="1"'))
        assert (swapped.ok, power.power["vapp1"]) == (False, "on")
        assert 'labels plug 1 "vapp1", not "vapp2"' in swapped.text


def test_fence_apc_logs_in_by_telnet_with_older_keys(tmp_path: Path) -> None:
    with (
        power_socket(tmp_path / "power") as power,
        telnet_pdu(Loopback(), tmp_path / "pdu", power.path, SECRET) as pdu,
    ):
        shared = f'agent="fence_apc" ipaddr="127.0.0.1" ipport="{pdu.port}" login="apc" passwd="{SECRET}" secure="0"'
        done = fence(tmp_path, victim(shared, 'port="2" option="off"'))
        assert (done.ok, power.power) == (True, {"vapp1": "on", "vapp2": "off"}), (done, power.asked)


def test_azure_machine_stays_blocked_while_it_shuts_down(tmp_path: Path) -> None:
    requests, agent = tmp_path / "requests", tmp_path / "fence_azure_arm"
    requests.touch()
    agent.write_text(f'#!/bin/sh\nexec /usr/bin/python3 -I {azure_cloud.__file__} {requests} "$@"\n')
    agent.chmod(0o755)
    done = fence(tmp_path, victim(f'agent="{agent}" network_fencing="1"', 'plug="vapp2"'))
    assert (done.ok, requests.read_text().split()) == (True, ["block", "power-off"]), done
