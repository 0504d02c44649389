"""The end of a daemon without the cluster: the others may only hear a goodbye where nothing is left here."""

import asyncio
import os
from pathlib import Path
from types import SimpleNamespace
from typing import cast, override

from standfast.cluster import participant as core
from standfast.cluster.replication.replica import Identity
from standfast.conf.load import load
from standfast.conf.model import ClusterNode
from standfast.engine.solo import SoloEngine
from standfast.ids import BootId, Incarnation, NodeId
from standfast.membership.votes import build_vote_table
from standfast.node.agents.executor import AgentExecutor
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agents.installed_agents import AgentProgram
from standfast.node.control.call_handler import CallHandler
from standfast.node.control.config_handler import ConfigHandler
from standfast.node.control.event_log_handler import EventLogHandler
from standfast.node.control.fence_handler import FenceHandler
from standfast.node.control.forecaster import Forecaster
from standfast.node.control.handler_context import DaemonContext
from standfast.node.control.peer_credentials import AccessLevel
from standfast.node.control.peer_questions import PeerQuestionHandler
from standfast.node.control.rollout_handler import RolloutHandler
from standfast.node.control.support_handler import SupportHandler
from standfast.node.daemon.exit_reason import ExitReason, Stuck, Told
from standfast.node.daemon.exit_sequence import ExitSequence
from standfast.node.daemon.locks.lock_subsystem import LockSubsystem
from standfast.node.daemon.participant_loop import EventDispatcher
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.sd_notify import NotifySettings
from standfast.node.daemon.sender import EngineSender
from standfast.node.daemon.watchdog_keeper import WatchdogKeeper
from standfast.node.fencing.attempts import FenceAttemptRunner
from standfast.node.fencing.devices import FenceDeviceController
from standfast.node.files.event_history import NodeHistory
from standfast.node.files.node_paths import NodePaths, build_node_paths, create_node_directories
from standfast.node.services.all_services import LocalServiceManager
from standfast.node.services.gate import AgentCallGate
from standfast.node.services.trees import ServiceDefinitions, TreeStore
from standfast.node.services.unitwatch import SystemdUnitMonitor
from standfast.node.services.walker import ResourceTreeWalker
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.wire.control.protocol import Acknowledged, Answer, Failure, LeaveCluster

ME = NodeId(1)
BOOT = BootId("b")
CONF = """<cluster name="c" config_version="1"><clusternodes>
<clusternode name="a" nodeid="1"/><clusternode name="b" nodeid="2"/><clusternode name="d" nodeid="3"/>
</clusternodes><rm><service name="web"><script name="web" file="{script}"/></service></rm></cluster>"""


async def at_once(nodeid: NodeId, give_up: asyncio.Future[None]) -> None:
    """No victim is only late."""


async def unhindered(victim: ClusterNode, number: int, give_up: asyncio.Future[None]) -> None:
    """A majority has decided."""


class Engine(SoloEngine):
    """Knows whether the others heard a goodbye."""

    has_said_goodbye = False

    @override
    async def leave(self) -> None:
        """Note it."""
        self.has_said_goodbye = True
        await super().leave()


class Around:
    """A daemon that ends when it is told to."""

    def exit_without_leaving(self) -> None:
        """It does, by the test."""


def end(folder: Path, stop_status: int) -> tuple[ExitReason, bool, list[Answer], NodePaths]:
    """Let a node without quorum, with a service that stops like this, leave as an operator wants.

    Returns the ending, whether the others heard a goodbye, what the operator was told, and the node's files.
    """
    place = build_node_paths(str(folder))
    create_node_directories(place)
    place.decisions.write_text("what operators decided")
    script = folder / "web"
    script.write_text(f"#!/bin/sh\nexit {stop_status}\n")
    script.chmod(0o755)
    document = CONF.format(script=script)
    config = load("cluster.conf", document.encode()).cluster
    assert config is not None
    definitions = ServiceDefinitions(BUILTIN_AGENTS)
    definitions.activate(config)
    (service,) = definitions.services
    tree = definitions.get_tree(service)
    assert tree is not None
    assert tree.root is not None
    store = TreeStore(place.running_trees, BOOT)
    store.save_tree(service, tree.root)
    me = Identity(cluster="c", nodeid=ME, name="a", incarnation=Incarnation("i"), boot_id=BOOT)
    said: list[Answer] = []

    def hear(answer: Answer) -> None:
        said.append(answer)

    async def run() -> tuple[ExitReason, bool]:
        async with asyncio.timeout(60), asyncio.TaskGroup() as tasks:
            engine = Engine(ME, "a", build_vote_table(config), view_id=1)
            gate = AgentCallGate(lambda: None)
            owner = EventDispatcher(
                core.create(me, config, document), gate, lambda: None, lambda: None, lambda *_: None
            )
            server = ForkServer(tuple(os.environ.items()), tasks)
            programs = {kind: AgentProgram(kind, "/") for kind in ("service", "script")}
            history = NodeHistory(place.history)
            desk = CallHandler(
                record_alert_heartbeat=lambda: None,
                nodeid=ME,
                incarnation=me.incarnation,
                history=history,
                get_participant=lambda: owner.participant,
                dispatch=owner.dispatch,
                context=cast(DaemonContext, Around()),
                config=cast(ConfigHandler, None),  # nobody asks for the configuration,
                fencing=cast(FenceHandler, None),  # nor for fencing,
                forecaster=cast(Forecaster, None),
                support=cast(SupportHandler, None),  # nor for somebody outside
                event_log=cast(EventLogHandler, None),
                rollout=cast(RolloutHandler, None),
                peers=cast(PeerQuestionHandler, None),
                readiness=cast(PeerQuestionHandler, None),
            )
            farewell = ExitSequence(
                nodename="a",
                prefix=place.prefix,
                engine=engine,
                dispatcher=owner,
                sender=EngineSender(engine),
                stop_storage=lambda: asyncio.sleep(0, ""),
                service_manager=LocalServiceManager(
                    tasks=tasks,
                    walker=ResourceTreeWalker(
                        AgentExecutor(place.agents, server),
                        gate,
                        programs,
                        output_directory=place.output,
                        prefix=place.prefix,
                    ),
                    store=store,
                    definitions=definitions,
                    units=cast(SystemdUnitMonitor, None),  # no unit runs here
                    boot_marker=place.boot_marker,
                    boot_id=BOOT,
                    prefix=place.prefix,
                    dispatch=owner.dispatch,
                    note=lambda *_: None,
                    is_frozen=lambda _: False,
                ),
                attempts=FenceAttemptRunner(
                    me=ME,
                    devices=cast(FenceDeviceController, None),  # nobody is fenced
                    tasks=tasks,
                    dispatch=owner.dispatch,
                    synced=lambda: (None, ()),
                    let_start=at_once,
                    decide_race=unhindered,
                ),
                reloader=None,
                locks=LockSubsystem(
                    DaemonRuntime(
                        SimpleNamespace(me=me, paths=place),
                        owner,
                        EngineSender(engine),
                        history,
                        tasks,
                        print,
                    )
                ),
                watchdog_keeper=WatchdogKeeper(
                    watchdog=None,
                    notify_settings=NotifySettings(),
                    grace_file=place.grace_period_file,
                    boot_id=BOOT,
                    may_run=True,
                ),
                handler=desk,
                history=history,
                tasks=tasks,
            )
            desk.handle_call(LeaveCluster(), AccessLevel.ALL, hear)
            ending = await farewell.run(Told(at_once=False))
            farewell.abort_service_stop_wait()  # nobody waits for one any more
            await server.close()
        return ending, engine.has_said_goodbye

    return *asyncio.run(run()), said, place


def test_node_that_has_stopped_everything_says_goodbye(tmp_path: Path) -> None:
    ending, has_said_goodbye, said, place = end(tmp_path, 0)
    assert (ending, has_said_goodbye, said[-1]) == (
        Told(at_once=False),
        True,
        Acknowledged("left the cluster"),
    )
    assert not place.decisions.exists()


def test_node_that_could_not_stop_a_service_has_not_left(tmp_path: Path) -> None:
    ending, has_said_goodbye, said, place = end(tmp_path, 1)
    assert isinstance(ending, Stuck)
    assert "service:web could not be stopped and may still run here" in ending.text
    assert said[-1] == Failure(code="services-left", text=ending.text)
    assert not has_said_goodbye
    assert place.decisions.exists()
