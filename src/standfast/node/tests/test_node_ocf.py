"""What OCF agents are told and what becomes of their words: with one that does as the test says."""

import asyncio
import os
import stat
import subprocess
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from standfast.conf.load import load
from standfast.conf.policy_model import Role
from standfast.ids import ServiceName
from standfast.node.agents.executor import AgentExecutor
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agents.installed_agents import add_ocf_agents, find_agents
from standfast.node.files.node_paths import build_node_paths, create_node_directories
from standfast.node.services.gate import AgentCallGate
from standfast.node.services.walker import ResourceTreeWalker, WalkContext, WalkResult
from standfast.resources.agent_call import AgentOperation, build_agent_environment
from standfast.resources.checks import build_probe_schedule
from standfast.resources.ocf_agents import build_pacemaker_environment
from standfast.resources.resource import iter_subtree
from standfast.resources.tree import build_trees
from standfast.resources.walk import WalkTransition, begin_start_walk, begin_status_walk, begin_stop_walk
from standfast.this_machine.site_environment import locate_site_environment
from standfast.wire.health import WarningFields

AGENT = """#!/bin/sh
if [ "$1" = meta-data ]; then cat <<END
<resource-agent name="lamp"><parameters><parameter name="password"/></parameters><actions>
<action name="start" timeout="20"/><action name="stop" timeout="90"/>
<action name="monitor" timeout="20" interval="10"/><action name="monitor" depth="10" timeout="20" interval="30"/>
</actions></resource-agent>
END
exit 0; fi
env | grep '^OCF_\\|^HA_\\|^https_\\|^PATH' | sort >"{folder}/$1.env"
echo "login $OCF_RESKEY_password$AWS_SECRET_ACCESS_KEY refused"
exit "$(cat "{folder}/$1.exit" 2>/dev/null || echo 0)"
"""
CONF = """<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes><rm>
<service name="web"><ocf.test.lamp name="red" password="Zq7Secret">{actions}</ocf.test.lamp></service></rm></cluster>"""


LUN = Path("/usr/lib/ocf/resource.d/heartbeat/iSCSILogicalUnit")
LUNS = (
    CONF.partition("<service")[0]
    + """
<service name="a"><ocf.heartbeat.iSCSILogicalUnit name="mail" target_iqn="i" lun="1" path="/a"/></service>
<service name="b"><ocf.heartbeat.iSCSILogicalUnit name="shop" target_iqn="i" lun="2" path="/b"/></service></rm></cluster>"""
)
SERVICE = ServiceName("service:web")


class Lamp:
    """A node with the agent, and what was told of it."""

    def __init__(self, folder: Path, tasks: asyncio.TaskGroup, actions: str) -> None:
        self.folder = folder
        provider = folder / "resource.d/test"
        provider.mkdir(parents=True)
        (provider / "lamp").write_text(AGENT.replace("{folder}", str(folder)))
        (provider / "lamp").chmod(0o755)
        place = build_node_paths(str(folder))
        create_node_directories(place)
        document = CONF.format(actions=actions)
        agents = add_ocf_agents(find_agents(()), document, root=folder)
        loaded = load("cluster.conf", document.encode()).cluster
        assert loaded is not None
        root = build_trees(loaded.rm, agents.metadata).trees[0].root
        assert root is not None
        self.root = root
        self.server = ForkServer(tuple(os.environ.items()), tasks)
        self.walker = ResourceTreeWalker(
            AgentExecutor(place.agents, self.server),
            AgentCallGate(lambda: None),
            agents.programs,
            output_directory=place.output,
            prefix=str(folder),
            nodename="vapp1",
        )
        self.told: list[tuple[str, str]] = []

    def ends(self, operation: str, status: int) -> None:
        """Say how the agent ends from now on."""
        (self.folder / f"{operation}.exit").write_text(str(status))

    def environment(self, operation: str) -> dict[str, str]:
        """Return what the agent was told."""
        lines = (self.folder / f"{operation}.env").read_text().splitlines()
        return dict(line.split("=", 1) for line in lines)

    async def walk(self, stepped: WalkTransition) -> WalkResult:
        give_up = asyncio.get_running_loop().create_future()
        errand = WalkContext(
            service=SERVICE,
            root=self.root,
            running=tuple,
            cancel=give_up,
            record_event=lambda event, _, text, **__: self.told.append((event, text)),
        )
        return await self.walker.execute(errand, stepped)

    async def check(self) -> WalkResult:
        return await self.walk(begin_status_walk(self.root, build_probe_schedule(self.root), 0))


def with_lamp(folder: Path, work: Callable[[Lamp], Awaitable[None]], actions: str = "") -> None:
    async def run() -> None:
        async with asyncio.timeout(60), asyncio.TaskGroup() as tasks:
            lamp = Lamp(folder, tasks, actions)
            try:
                await work(lamp)
            finally:
                await lamp.server.close()

    asyncio.run(run())


@pytest.mark.parametrize(
    ("role", "interval_s", "name"),
    [
        (Role.PRIMARY, 3, "Promoted"),
        (Role.SECONDARY, 3, "Unpromoted"),
        (Role.SECONDARY, 0, None),
        (Role.ANY, 3, None),
    ],
)
def test_recurring_monitor_is_told_its_role(role: Role, interval_s: int, name: str | None) -> None:
    told = build_pacemaker_environment(
        "ocf.test.lamp", "monitor", timeout_s=9, interval_s=interval_s, nodename="vapp1", role=role
    )
    assert dict(told).get("OCF_RESKEY_CRM_meta_role") == name


def test_agent_is_told_its_time_and_its_place_as_pacemaker_tells_them(tmp_path: Path) -> None:
    async def work(lamp: Lamp) -> None:
        assert (await lamp.check()).ok
        assert (await lamp.walk(begin_stop_walk(lamp.root))).ok
        told, checked = lamp.environment("stop"), lamp.environment("monitor")
        assert told["OCF_RESKEY_CRM_meta_timeout"] == "300000"
        assert told["OCF_RESKEY_CRM_meta_name"] == "stop"
        assert told["OCF_RESKEY_CRM_meta_interval"] == "0"
        assert told["OCF_RESKEY_CRM_meta_on_node"] == "vapp1"
        assert (told["OCF_RESOURCE_TYPE"], told["OCF_RESOURCE_PROVIDER"]) == ("lamp", "test")
        assert (
            checked["OCF_RESKEY_CRM_meta_interval"] == "10000"
        )  # 0 would ask for what ran before the cluster
        assert told["PATH"].endswith(":/usr/local/sbin:/usr/local/bin")
        assert (told["OCF_RA_VERSION_MINOR"], told["OCF_EXIT_REASON_PREFIX"]) == ("1", "ocf-exit-reason:")
        assert stat.S_IMODE(Path(told["HA_RSCTMP"]).stat().st_mode) == 0o1755

    with_lamp(tmp_path, work, '<action name="stop" timeout="5m"/>')


@pytest.mark.system
@pytest.mark.skipif(not LUN.is_file(), reason="resource-agents is not installed")
def test_two_disks_that_an_agent_serves_have_two_identities() -> None:
    """The agent itself says which identity a disk has that is given none: the first characters of its instance."""
    agents = add_ocf_agents(find_agents(()), LUNS)
    loaded = load("cluster.conf", LUNS.encode()).cluster
    assert loaded is not None
    identities = set()
    for tree in build_trees(loaded.rm, agents.metadata).trees:
        assert tree.root is not None
        told = build_agent_environment(
            tree.root.children[0], AgentOperation.START, agent_directory="/usr/lib/ocf"
        )
        said = subprocess.run([LUN, "meta-data"], env=dict(told), capture_output=True, text=True, check=True)
        parameter = said.stdout.partition('<parameter name="scsi_id"')[2]
        identities.add(parameter.partition('default="')[2].partition('"')[0])
    assert len(identities) == 2


def test_deeper_checks_run_only_where_the_file_asks_for_them(tmp_path: Path) -> None:
    def depths(lamp: Lamp) -> list[int]:
        (node,) = (node for node in iter_subtree(lamp.root) if node.name == "red")
        return [action.depth for action in node.actions if action.name == "status"]

    async def plain(lamp: Lamp) -> None:
        assert depths(lamp) == [0]

    async def deep(lamp: Lamp) -> None:
        assert depths(lamp) == [0, 10]

    for name in ("plain", "deep"):
        (tmp_path / name).mkdir()
    with_lamp(tmp_path / "plain", plain, '<action name="monitor" interval="20s"/>')
    with_lamp(tmp_path / "deep", deep, '<action name="monitor" depth="10"/>')


def test_degraded_resource_works_and_is_reported_once(tmp_path: Path) -> None:
    async def work(lamp: Lamp) -> None:
        lamp.ends("monitor", 190)
        assert (await lamp.check()).ok
        assert (await lamp.check()).ok
        assert lamp.walker.resource_warnings.get_warnings() == {
            SERVICE: (WarningFields("ocf.test.lamp:red is running but degraded"),)
        }
        lamp.ends("monitor", 0)
        assert (await lamp.check()).ok
        assert [event for event, _ in lamp.told] == ["resource.degraded", "resource.well"]
        assert lamp.walker.resource_warnings.get_warnings() == {}

    with_lamp(tmp_path, work)


def test_stop_that_fails_is_done_where_the_check_says_that_nothing_runs(tmp_path: Path) -> None:
    async def work(lamp: Lamp) -> None:
        lamp.ends("stop", 1)
        lamp.ends("monitor", 1)
        assert not (await lamp.walk(begin_stop_walk(lamp.root))).ok
        lamp.ends("monitor", 7)
        assert (await lamp.walk(begin_stop_walk(lamp.root))).ok

    with_lamp(tmp_path, work)


def test_password_that_an_agent_prints_is_never_shown(tmp_path: Path) -> None:
    async def work(lamp: Lamp) -> None:
        lamp.ends("start", 1)
        assert (await lamp.walk(begin_start_walk(lamp.root))).text.endswith("login **** refused")

    with_lamp(tmp_path, work)


def write_site_environment(folder: Path, text: str, mode: int = 0o600) -> None:
    file = locate_site_environment(str(folder))
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    file.chmod(mode)


def test_agent_gets_the_variables_of_the_node_and_its_secrets_are_masked(tmp_path: Path) -> None:
    async def work(lamp: Lamp) -> None:
        text = "https_proxy='http://p:1'\nPATH=/opt/aws\nOCF_RESKEY_x=1\nHA_RSCTMP=/x\nAWS_SECRET_ACCESS_KEY=k3y\n"
        write_site_environment(tmp_path, text)
        lamp.ends("start", 1)
        assert (await lamp.walk(begin_start_walk(lamp.root))).text.endswith("login ******** refused")
        told = lamp.environment("start")
        assert told["https_proxy"] == "http://p:1"
        assert told["PATH"].startswith(told["HA_SBIN_DIR"])
        assert told["PATH"].endswith(":/opt/aws")
        assert "OCF_RESKEY_x" not in told
        assert told["HA_RSCTMP"] != "/x"

    with_lamp(tmp_path, work)


@pytest.mark.parametrize(
    ("more", "mode", "cause"),
    [
        ("", 0o666, "other users can change it"),
        ('A="', 0o600, "no closing quote"),
        pytest.param("A=" + "x" * 200_000, 0o600, "exceed 64 KiB", id="long"),
    ],
)
def test_unusable_environment_file_is_logged_once_and_prevents_no_stop(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, more: str, mode: int, cause: str
) -> None:
    async def work(lamp: Lamp) -> None:
        write_site_environment(tmp_path, f"https_proxy=p\n{more}", mode)
        assert (await lamp.check()).ok
        assert (await lamp.walk(begin_stop_walk(lamp.root))).ok
        assert "https_proxy" not in lamp.environment("stop")

    with_lamp(tmp_path, work)
    (record,) = (one for one in caplog.records if one.message == "agents.environment-ignored")
    assert cause in vars(record)["text"]
