"""The end of a daemon without the cluster: the others may only hear a goodbye where nothing is left here."""

import asyncio
import os
from pathlib import Path
from typing import cast

from typing_extensions import override

from standfast.cluster import participant as core
from standfast.cluster.replica import Identity
from standfast.conf.load import load
from standfast.conf.model import ClusterNode
from standfast.engine.solo import SoloEngine
from standfast.ids import BootId, Incarnation, NodeId
from standfast.membership.votes import vote_table
from standfast.node.agents.agency import Agency
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agents.installed_agents import Program
from standfast.node.control.config_desk import ConfigDesk
from standfast.node.control.desk import Desk
from standfast.node.control.desk_context import Surroundings
from standfast.node.control.fence_desk import FenceDesk
from standfast.node.control.forecaster import Forecaster
from standfast.node.control.move_plan import MovePlanner
from standfast.node.control.objection_desk import ObjectionDesk
from standfast.node.control.peer_credentials import Rights
from standfast.node.control.rollout_desk import RolloutDesk
from standfast.node.control.support_desk import SupportDesk
from standfast.node.daemon.end_reason import Ending, Stuck, Told
from standfast.node.daemon.farewell import Farewell
from standfast.node.daemon.notify import Notices
from standfast.node.daemon.participant_loop import Owner
from standfast.node.daemon.sender import Sender
from standfast.node.daemon.watchdog_keeper import Keeper
from standfast.node.fencing.attempts import Attempts
from standfast.node.fencing.devices import Devices
from standfast.node.files.event_history import NodeHistory
from standfast.node.files.place import Place, make_folders, place_under
from standfast.node.services.all_services import Workshop
from standfast.node.services.gate import Gate
from standfast.node.services.trees import Definitions, TreeStore
from standfast.node.services.unitwatch import UnitWatch
from standfast.node.services.walker import Walker
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.wire.control import Acknowledged, Answer, Failure, LeaveCluster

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

    def end_alone(self) -> None:
        """It does, by the test."""


def end(folder: Path, stop_status: int) -> tuple[Ending, bool, list[Answer], Place]:
    """Let a node without quorum, with a service that stops like this, leave as an operator wants.

    Returns the ending, whether the others heard a goodbye, what the operator was told, and the node's files.
    """
    place = place_under(str(folder))
    make_folders(place)
    place.decisions.write_text("what operators decided")
    script = folder / "web"
    script.write_text(f"#!/bin/sh\nexit {stop_status}\n")
    script.chmod(0o755)
    document = CONF.format(script=script)
    config = load("cluster.conf", document.encode()).cluster
    assert config is not None
    definitions = Definitions(BUILTIN_AGENTS)
    definitions.use(config)
    (service,) = definitions.services
    tree = definitions.tree(service)
    assert tree is not None
    assert tree.root is not None
    store = TreeStore(place.running, BOOT)
    store.keep(service, tree.root)
    me = Identity(cluster="c", nodeid=ME, name="a", incarnation=Incarnation("i"), boot_id=BOOT)
    said: list[Answer] = []

    def hear(answer: Answer) -> None:
        said.append(answer)

    async def run() -> tuple[Ending, bool]:
        async with asyncio.timeout(60), asyncio.TaskGroup() as tasks:
            engine = Engine(ME, "a", vote_table(config), view_id=1)
            gate = Gate(lambda: None)
            owner = Owner(
                core.create(me, config, document), gate, lambda: None, lambda: None, lambda *_: None
            )
            server = ForkServer(tuple(os.environ.items()), tasks)
            programs = {kind: Program(kind, "/") for kind in ("service", "script")}
            history = NodeHistory(place.history)
            desk = Desk(
                nodeid=ME,
                incarnation=me.incarnation,
                history=history,
                participant=lambda: owner.participant,
                tell=owner.take,
                around=cast(Surroundings, Around()),
                config=cast(ConfigDesk, None),  # nobody asks for the configuration,
                fencing=cast(FenceDesk, None),  # nor for fencing,
                move_planner=cast(MovePlanner, None),  # nor for what would be,
                forecaster=cast(Forecaster, None),
                support=cast(SupportDesk, None),  # nor for somebody outside
                rollout=cast(RolloutDesk, None),
                objections=cast(ObjectionDesk, None),
            )
            farewell = Farewell(
                nodename="a",
                prefix=place.prefix,
                engine=engine,
                owner=owner,
                sender=Sender(engine),
                workshop=Workshop(
                    tasks=tasks,
                    walker=Walker(
                        Agency(place.agents, server),
                        gate,
                        programs,
                        output_folder=place.output,
                        prefix=place.prefix,
                    ),
                    store=store,
                    definitions=definitions,
                    units=cast(UnitWatch, None),  # no unit runs here
                    booted=place.booted,
                    boot_id=BOOT,
                    prefix=place.prefix,
                    tell=owner.take,
                    note=lambda *_: None,
                    is_frozen=lambda _: False,
                ),
                attempts=Attempts(
                    me=ME,
                    devices=cast(Devices, None),  # nobody is fenced
                    tasks=tasks,
                    tell=owner.take,
                    synced=lambda: (None, ()),
                    let_start=at_once,
                    judge=unhindered,
                ),
                follower=None,
                keeper=Keeper(
                    watchdog=None, notices=Notices(), note=place.disorder, boot_id=BOOT, may_run=True
                ),
                desk=desk,
                history=history,
                tasks=tasks,
            )
            desk.take_call(LeaveCluster(), Rights.ALL, hear)
            ending = await farewell.say(Told(at_once=False))
            farewell.hurry()  # nobody waits for one any more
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
