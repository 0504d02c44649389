"""What a daemon makes of the services that the one before it has left, with real agents."""

import asyncio
import os
import shutil
from collections.abc import Collection
from pathlib import Path

import pytest

from standfast.cluster.participant_events import Event, InventoryCompleted
from standfast.cluster.tests.test_manual_starts import start_frozen
from standfast.conf.load import load
from standfast.ids import BootId, ServiceName
from standfast.node.agents.executor import AgentCommand, AgentExecutor, AgentOutcome
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agents.installed_agents import find_agents
from standfast.node.control.status_line import needs_watchdog
from standfast.node.files.boot_and_epoch import (
    InitialStopRecord,
    read_initial_stop_record,
    write_initial_stop_record,
)
from standfast.node.files.node_paths import build_node_paths, create_node_directories
from standfast.node.services.all_services import LocalServiceManager
from standfast.node.services.gate import AgentCallGate
from standfast.node.services.trees import ServiceDefinitions, TreeStore
from standfast.node.services.unitwatch import SystemdUnitMonitor
from standfast.node.services.walker import ResourceTreeWalker

WAIT_S_MAX = 60.0
BOOT = BootId("one")
WEB, DB = ServiceName("service:web"), ServiceName("service:db")
SCRIPT = """#!/bin/sh
echo "$1" >>"$0.calls"
[ "$1" != status ] || [ -e "$0.runs" ]
"""


class Left:
    """A node on which a daemon has started services and was killed."""

    def __init__(self, folder: Path, *names: str) -> None:
        self.place = build_node_paths(str(folder))
        create_node_directories(self.place)
        self.scripts = {name: folder / str(number) for number, name in enumerate(names)}
        for script in self.scripts.values():
            script.write_text(SCRIPT)
            script.chmod(0o755)
        services = "".join(
            f'<service name="{name}"><script name="{name}" file="{script}"/></service>'
            for name, script in self.scripts.items()
        )
        loaded = load(
            "cluster.conf",
            f"""<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes>
<rm>{services}</rm></cluster>""".encode(),
        )
        assert loaded.cluster is not None, loaded.lines
        self.outcome: AgentOutcome | None = None  # of the agent that ran beside
        self.agents = find_agents(())
        self.definitions = ServiceDefinitions(self.agents.metadata)
        self.definitions.activate(loaded.cluster)
        self.store = TreeStore(self.place.running_trees, BOOT)
        for service in self.definitions.services:
            tree = self.definitions.get_tree(service)
            assert tree is not None
            assert tree.root is not None
            self.store.save_tree(service, tree.root)

    def calls(self, name: str) -> list[str]:
        """What the service's script was asked for."""
        path = Path(f"{self.scripts[name]}.calls")
        return path.read_text().split() if path.exists() else []

    def take_stock(
        self,
        frozen: Collection[str] = (),
        beside: AgentCommand | None = None,
        *,
        then_stop: bool = False,
        **options,
    ) -> InventoryCompleted:
        """Let the next daemon find out what runs, and return what it tells; it runs the agent `beside` meanwhile."""

        async def run() -> list[Event]:
            told: list[Event] = []

            def tell(event: Event) -> None:
                told.append(event)
                (self.place.run_dir / "told").touch()

            async with asyncio.timeout(WAIT_S_MAX), asyncio.TaskGroup() as tasks:
                server = ForkServer(tuple(os.environ.items()), tasks)
                try:
                    async with asyncio.TaskGroup() as work:
                        agency = AgentExecutor(self.place.agents, server)
                        if beside is not None:
                            work.create_task(self._run(agency, beside))
                            await asyncio.sleep(0)  # it has begun
                        workshop = LocalServiceManager(
                            tasks=work,
                            walker=ResourceTreeWalker(
                                agency,
                                AgentCallGate(lambda: None),
                                self.agents.programs,
                                output_directory=self.place.output,
                                prefix=self.place.prefix,
                            ),
                            store=self.store,
                            definitions=self.definitions,
                            units=SystemdUnitMonitor("", work, lambda _: None),
                            boot_marker=self.place.boot_marker,
                            boot_id=BOOT,
                            prefix=self.place.prefix,
                            dispatch=tell,
                            note=lambda *_: None,
                            is_frozen=lambda service: service in frozen,
                        )
                        workshop.rebuild_corrupt_trees()
                        workshop.start_probes(**options)
                        if then_stop:
                            await workshop.stop_all()
                finally:
                    await server.close()
            return told

        (event,) = asyncio.run(run())
        assert isinstance(event, InventoryCompleted)
        return event

    async def _run(self, agency: AgentExecutor, order: AgentCommand) -> None:
        self.outcome = await agency.run(order, asyncio.get_running_loop().create_future())


def test_service_that_does_not_run_any_more_is_stopped(tmp_path: Path) -> None:
    left = Left(tmp_path, "web")
    assert left.take_stock().running == ()
    assert left.calls("web") == ["status", "stop"]


def test_frozen_service_is_adopted_as_the_operator_has_it(tmp_path: Path) -> None:
    left = Left(tmp_path, "web")
    assert left.take_stock(frozen=["service:web"]).running == ("service:web",)
    assert left.calls("web") == []


@pytest.mark.parametrize("runs", [True, False])
def test_service_with_a_damaged_note_continues_or_is_stopped(tmp_path: Path, runs: bool) -> None:
    left = Left(tmp_path, "web")
    if runs:
        Path(f"{left.scripts['web']}.runs").touch()
    write_initial_stop_record(
        left.place.boot_marker, BOOT, [WEB]
    )  # earlier releases noted what ran there, too
    next(left.place.running_trees.iterdir()).write_text("")
    assert left.take_stock().running == ((WEB,) if runs else ())
    assert left.calls("web") == (["status", "status"] if runs else ["status", "stop"])


def test_service_whose_note_is_gone_is_stopped(tmp_path: Path) -> None:
    left = Left(tmp_path, "web", "db")
    Path(f"{left.scripts['web']}.runs").touch()
    write_initial_stop_record(left.place.boot_marker, BOOT, [DB])
    shutil.rmtree(left.place.running_trees)
    assert left.take_stock().running == ()
    assert (left.calls("web")[0], left.calls("db")) == ("stop", [])


def test_damaged_note_of_the_boot_says_that_any_service_may_run(tmp_path: Path) -> None:
    booted = tmp_path / "booted"
    assert read_initial_stop_record(booted, BOOT) is None
    booted.write_text("")
    assert read_initial_stop_record(booted, BOOT) == InitialStopRecord(BOOT)
    booted.unlink()
    booted.mkdir()
    assert read_initial_stop_record(booted, BOOT) == InitialStopRecord(BOOT)


def test_adopted_service_is_not_recorded_as_stopped(tmp_path: Path) -> None:
    left = Left(tmp_path, "web", "db")
    Path(f"{left.scripts['web']}.runs").touch()
    left.take_stock()
    assert read_initial_stop_record(left.place.boot_marker, BOOT) == InitialStopRecord(BOOT, (DB,))


@pytest.mark.parametrize("name", ["web-%s", "財務会計システム本番環境データベース東京データセンター%s号"])
def test_every_service_that_runs_is_adopted_whatever_its_name(tmp_path: Path, name: str) -> None:
    left = Left(tmp_path, name % "一", name % "二")
    for script in left.scripts.values():
        Path(f"{script}.runs").touch()
    running = left.take_stock().running
    assert running == tuple(ServiceName(f"service:{name % number}") for number in "一二")


def test_agent_that_this_daemon_has_begun_itself_is_not_taken_for_a_left_over_one(tmp_path: Path) -> None:
    left = Left(tmp_path, "web")
    order = AgentCommand(
        program="/bin/sh",
        arguments=("-c", f"until [ -e {left.place.run_dir}/told ]; do sleep 0.01; done"),
        environment=(("PATH", "/usr/bin:/bin"),),
        timeout_ms=30_000,
        record="fence.vapp2",
    )
    left.take_stock(beside=order)
    assert left.outcome == AgentOutcome(exit_code=0)


@pytest.mark.parametrize(
    ("stopped", "options", "calls"),
    [
        ([], {"spared": [WEB]}, []),
        ([WEB], {"suspected": [WEB]}, ["stop"]),
        ([WEB], {"frozen": [WEB], "then_stop": True}, ["stop"]),
        ([WEB], {"then_stop": True}, []),
    ],
)
def test_service_that_may_have_been_started_by_hand(tmp_path: Path, stopped, options, calls) -> None:
    left = Left(tmp_path, "web")
    left.store.remove_tree(WEB)
    write_initial_stop_record(left.place.boot_marker, BOOT, stopped)
    left.take_stock(**options)
    assert left.calls("web") == calls


def test_idle_node_needs_its_watchdog_while_a_service_is_frozen() -> None:
    cluster = start_frozen()
    assert needs_watchdog(cluster.world.machines[3].daemon, False)
    cluster.tell("ask -U service:a by=1")
    assert not needs_watchdog(cluster.world.machines[3].daemon, False)
