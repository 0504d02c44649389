"""Devices as this node works them: what counts as off, what is told of those that fail, and what no device is ever given."""

import asyncio
import os
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest
from tests.support.async_waits import found_in
from tests.support.fake_power_switch import Plugs

from standfast.conf.load import load
from standfast.conf.model import ClusterNode, FenceMethod, FenceStep
from standfast.node.agents import password_sources
from standfast.node.agents.executor import AgentExecutor
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agents.installed_fence_agents import FenceAgentCatalog, build_agent_search_path
from standfast.node.fencing.devices import FenceDeviceController, FenceOperationResult
from standfast.node.services.gate import AgentCallGate
from standfast.this_machine.site_environment import locate_site_environment
from standfast.wire.control.fencing import Result

WAIT_S_MAX = 60.0


def victim(folder: Path, methods: str, shared: str = "", unfence: str = "") -> ClusterNode:
    """Return vapp2 with these fence methods; the devices `pdu` and `ups` are the plugs in the folder."""
    text = f"""<cluster name="c" config_version="1"><clusternodes>
<clusternode name="vapp1" nodeid="1"/>
<clusternode name="vapp2" nodeid="2"><fence>{methods}</fence>{unfence}</clusternode></clusternodes><cman/>
<fencedevices><fencedevice name="pdu" agent="{folder}/fence_plugs" {shared}/>
<fencedevice name="ups" agent="{folder}/fence_plugs"/></fencedevices></cluster>"""
    loaded = load("cluster.conf", text.encode())
    assert loaded.cluster is not None, loaded.lines
    return loaded.cluster.nodes[1]


def one(device: str = '<device name="pdu" port="2"/>') -> str:
    return f'<method name="power">{device}</method>'


TWO = '<method name="power"><device name="pdu" port="2"/><device name="ups" port="3"/></method>'


def work[Told](
    folder: Path, what: Callable[[FenceDeviceController, asyncio.Future[None]], Awaitable[Told]]
) -> Told:
    """Let a node that has only its devices do something with them."""

    async def run() -> Told:
        async with asyncio.timeout(WAIT_S_MAX), asyncio.TaskGroup() as tasks:
            (folder / "agents").mkdir(exist_ok=True)
            server = ForkServer(tuple(os.environ.items()), tasks)
            try:
                agency = AgentExecutor(folder / "agents", server)
                book = FenceAgentCatalog(agency, f"{build_agent_search_path('')}:{folder}", str(folder))
                devices = FenceDeviceController(agency, AgentCallGate(lambda: None), book)
                return await what(devices, asyncio.get_running_loop().create_future())
            finally:
                await server.close()

    return asyncio.run(run())


def fence(folder: Path, node: ClusterNode) -> FenceOperationResult:
    return work(folder, lambda devices, give_up: devices.fence(node, ("vapp1",), give_up))


@pytest.fixture
def plugs(tmp_path: Path) -> Plugs:
    return Plugs(tmp_path / "plugs", "1", "2", "3", names="1,vapp1\n2,vapp2\n3,\n")


def test_unknown_agent_is_confirmed_off_and_then_starts_its_node_by_reboot(
    plugs: Plugs, tmp_path: Path
) -> None:
    done = fence(tmp_path, victim(plugs.folder, one()))
    assert done.ok, done
    assert plugs.asked == ["status 2", "list 2", "off 2", "status 2", "reboot 2"]
    assert plugs.is_on("2")


def test_node_stays_off_where_the_configuration_says_off_by_any_name(plugs: Plugs, tmp_path: Path) -> None:
    done = fence(tmp_path, victim(plugs.folder, one('<device name="pdu" option="off" blade="2"/>')))
    assert (done.ok, plugs.is_on("2"), plugs.is_on("1")) == (True, False, True)


def test_two_supplies_are_both_off_at_one_moment(plugs: Plugs, tmp_path: Path) -> None:
    done = fence(tmp_path, victim(plugs.folder, TWO))
    assert done.ok, done
    switched = [line for line in plugs.asked if not line.startswith("list")]
    assert switched[:2] == ["status 2", "status 3"]
    assert switched[2:] == ["off 2", "status 2", "off 3", "status 3", "status 2", "reboot 2", "reboot 3"]


def test_supply_that_came_back_before_the_other_was_off_fails_the_method(
    plugs: Plugs, tmp_path: Path
) -> None:
    plugs.has_fault("returns")
    (plugs.folder / "back").write_text("2\n")
    done = fence(tmp_path, victim(plugs.folder, TWO))
    assert not done.ok
    assert "the node is still on according to the device" in done.text


@pytest.mark.parametrize(
    ("fault", "ok", "words"),
    [
        ("refuses", False, "returned 1: the outlet is locked for ****"),
        ("lies", False, "reported success, but the node is still on according to the device"),
        ("hangs-up", False, "returned 1: connection lost"),
        ("killed", False, "was killed by a signal"),
        ("floods", True, "method power"),
        ("binary", True, "method power"),
        ("mute", False, 'device "pdu" returned 1'),
    ],
)
def test_bad_device_never_counts_as_off_unless_it_is(
    plugs: Plugs, tmp_path: Path, fault: str, ok: bool, words: str
) -> None:
    (plugs.folder / "password").write_text("hush-7")
    plugs.has_fault(fault)
    done = fence(tmp_path, victim(plugs.folder, one(), 'passwd="hush-7"'))
    assert (done.ok, words in done.text) == (ok, True), done
    assert "hush-7" not in repr(done)


def test_agent_that_hangs_is_ended_when_nobody_waits_any_more(plugs: Plugs, tmp_path: Path) -> None:
    plugs.has_fault("hangs")

    async def give_up_later(
        devices: FenceDeviceController, give_up: asyncio.Future[None]
    ) -> FenceOperationResult:
        async def watch() -> None:
            await found_in(plugs.folder, lambda: "off 2" in plugs.asked)
            give_up.set_result(None)

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(watch())
            return await devices.fence(victim(plugs.folder, one()), (), give_up)

    assert work(tmp_path, give_up_later).text == "cancelled"


def test_plug_that_the_device_calls_by_another_nodes_name_is_not_switched(
    plugs: Plugs, tmp_path: Path
) -> None:
    (plugs.folder / "names").write_text("1,vapp2\n2,VAPP1_psu\n")
    done = fence(tmp_path, victim(plugs.folder, one()))
    assert (done.ok, plugs.is_on("2"), plugs.asked) == (False, True, ["status 2", "list 2"])
    assert 'labels plug 2 "vapp1", not "vapp2"' in done.text


@pytest.mark.parametrize("action", ["status", "list", "on", "monitor", "offf"])
def test_method_that_switches_nothing_off_never_fences(plugs: Plugs, tmp_path: Path, action: str) -> None:
    done = fence(tmp_path, victim(plugs.folder, one(f'<device name="pdu" port="2" action="{action}"/>')))
    assert (done.ok, plugs.asked, done.runs[0].result) == (False, [], Result.CONFIG_DEVICE)


def test_false_flag_and_unknown_keys_are_not_given_to_the_agent(plugs: Plugs, tmp_path: Path) -> None:
    device = '<device name="pdu" port="2" secure="0" wings="2"/>'
    fence(tmp_path, victim(plugs.folder, one(device)))
    assert {line.partition("=")[0] for line in plugs.lines} == {"port", "nodename", "agent", "action"}


def test_password_comes_from_a_file_or_a_program_when_it_is_needed(plugs: Plugs, tmp_path: Path) -> None:
    (plugs.folder / "password").write_text("hush-8")
    told = tmp_path / "told"
    told.write_text("#!/bin/sh\necho hush-8\n")
    told.chmod(0o755)
    (tmp_path / "file").write_text("hush-8\n")
    by_file = fence(tmp_path, victim(plugs.folder, one(), f'passwd_file="{tmp_path}/file"'))
    by_script = fence(tmp_path, victim(plugs.folder, one(), f'passwd_script="{told}"'))
    missing = fence(tmp_path, victim(plugs.folder, one(), f'passwd_file="{tmp_path}/none"'))
    assert (by_file.ok, by_script.ok, missing.ok) == (True, True, False)
    assert "the password cannot be read: No such file or directory" in missing.text


def test_password_file_that_does_not_answer_holds_up_no_fencing(
    plugs: Plugs, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(password_sources, "READ_MS_MAX", 100)
    os.mkfifo(tmp_path / "file")
    done = fence(tmp_path, victim(plugs.folder, one(), f'passwd_file="{tmp_path}/file"'))
    assert not done.ok
    assert "the read timed out" in done.text


def test_unfencing_tries_all_devices_and_wants_all(plugs: Plugs, tmp_path: Path) -> None:
    (plugs.folder / "2").write_text("off\n")
    unfence = '<unfence><device name="gone" port="9"/><device name="pdu" port="2"/></unfence>'
    node = victim(plugs.folder, one(), unfence=unfence.replace('name="gone"', 'name="ups"'))
    done = work(tmp_path, lambda devices, give_up: devices.unfence(node, give_up))
    assert (done.ok, plugs.is_on("2"), plugs.is_on("9")) == (True, True, True)


@pytest.mark.parametrize("before", ['<?xml version="1.0" ?>\n', "", "Warning: an old library\n"])
def test_metadata_are_read_whatever_stands_before_them(tmp_path: Path, before: str) -> None:
    agent = tmp_path / "fence_old"
    told = before + '<resource-agent name="fence_old"><parameters/><actions/></resource-agent>'
    agent.write_text(f"#!/bin/sh\ncat <<'END'\n{told}\nEND\n")
    agent.chmod(0o755)
    found = work(tmp_path, lambda devices, give_up: devices.catalog.get_metadata(str(agent), give_up))
    assert found is not None
    assert found.name == "fence_old"


@pytest.mark.parametrize("settings", [(), ("devices",), ("devices", "uuids")])
def test_sites_own_fence_disk_runs_unless_the_builtin_is_configured(
    tmp_path: Path, settings: tuple[str, ...]
) -> None:
    (tmp_path / "fence_disk").write_text("#!/bin/sh\n")
    (tmp_path / "fence_disk").chmod(0o755)
    step = FenceStep(device="d", agent="fence_disk", arguments=tuple((name, "x") for name in settings))
    node = ClusterNode(name="vapp2", nodeid=2, methods=(FenceMethod(name="1", steps=(step,)),))
    assert fence(tmp_path, node).ok == ("uuids" not in settings)


def test_agent_gets_the_variables_of_the_node(tmp_path: Path) -> None:
    (tmp_path / "fence_plugs").write_text(f'#!/bin/sh\necho "$https_proxy" >{tmp_path}/proxy\nexit 1\n')
    (tmp_path / "fence_plugs").chmod(0o755)
    file = locate_site_environment(str(tmp_path))
    file.parent.mkdir(parents=True)
    file.write_text("https_proxy=http://proxy:3128\n")
    file.chmod(0o600)
    fence(tmp_path, victim(tmp_path, one()))
    assert (tmp_path / "proxy").read_text() == "http://proxy:3128\n"


def test_resumed_power_on_does_not_reboot_a_node_that_is_on(plugs: Plugs, tmp_path: Path) -> None:
    node = victim(plugs.folder, one())
    cuts = fence(tmp_path, node).runs[:1]
    assert work(tmp_path, lambda devices, cancel: devices.restore_power(node, cuts, cancel)).ok
    assert plugs.asked.count("reboot 2") == 1
