"""What a plan says of a new configuration is what a simulated cluster then does, for random pairs of configurations."""

from collections.abc import Sequence
from functools import partial
from random import Random

import pytest
from tests.simulation.random_files import pair_of

from standfast.cluster.participant_events import Asked
from standfast.cluster.planned_actions import Action, Deed, changed
from standfast.cluster.replica import has_begun
from standfast.cluster.request_forecast import forecast_request
from standfast.cluster.state import ClusterState, ConfigRequest
from standfast.conf.model import Cluster
from standfast.ids import NodeId, ServiceName
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.delta import compare_trees
from standfast.resources.resource import ResourceNode, find_resource
from standfast.resources.tree import build_trees
from standfast.simulation.chronicle import AgentCalled, Began, Changed, Step
from standfast.simulation.scenario import Scenario
from standfast.simulation.trees import identify_resource
from standfast.simulation.world import World

PAIRS = 12  # for each test, so that several processes share the work
TESTS = 8
REST_MS = 30_000  # virtual time in which a cluster without faults comes to rest


def advance(world: World, ms: int) -> None:
    """Let everything happen for a while."""
    assert world.time.advance(world.time.now_ms + ms, at_most=100_000)


def known(world: World) -> ClusterState:
    """What node 1 knows."""
    daemon = world.machines[NodeId(1)].daemon
    assert daemon is not None
    session = daemon.participant.session
    assert session.state is not None
    assert has_begun(session)
    return session.state


def told(deeds: Sequence[Deed]) -> dict[str, list[tuple[object, ...]]]:
    """The deeds of each service, in order."""
    found: dict[str, list[tuple[object, ...]]] = {}
    for deed in deeds:
        found.setdefault(deed.service, []).append(
            (deed.nodeid, deed.action, deed.stops, deed.starts, deed.tells)
        )
    return found


def trees_of(cluster: Cluster) -> dict[ServiceName, ResourceNode]:
    return {t.service: t.root for t in build_trees(cluster.rm, BUILTIN_AGENTS).trees if t.root is not None}


def assert_agents_follow(
    later: Sequence[Step], change: Changed, old: ResourceNode, new: ResourceNode
) -> None:
    """The next agents of the service stop and start what the difference of its trees says, in that order."""
    delta = compare_trees(old, new)
    nodes = [("stop", find_resource(old, key)) for key in delta.stop]
    nodes += [("start", find_resource(new, key)) for key in delta.start]
    planned = [(word, name) for word, node in nodes if (name := identify_resource(node.type, node.get))]
    calls = [
        s
        for s in later
        if isinstance(s, AgentCalled) and (s.nodeid, s.service) == (change.nodeid, change.service)
    ]
    assert [(call.operation, call.resource) for call in calls[: len(planned)]] == planned


def done(history: Sequence[Step], old: ClusterState, new: ClusterState) -> list[Deed]:
    """What the machines' agents began to do."""
    deeds: list[Deed] = []
    for place, step in enumerate(history):
        match step:
            case Changed():
                before, after = trees_of(old.config), trees_of(new.config)
                deeds.append(
                    changed(step.nodeid, step.service, before.get(step.service), after.get(step.service))
                )
                assert_agents_follow(history[place + 1 :], step, before[step.service], after[step.service])
            case Began():
                action = Action.START if step.start else Action.STOP
                deeds.append(Deed(nodeid=step.nodeid, service=step.service, action=action))
            case _:
                pass
    return deeds


@pytest.mark.parametrize("first", range(PAIRS * TESTS)[::PAIRS])
def test_what_was_planned_is_what_is_done(first: int) -> None:
    differing = [seed for seed in range(first, first + PAIRS) if not agree(seed)]
    assert differing == []


def agree(seed: int) -> bool:
    """Whether a cluster does what was planned for the seed's pair of configurations."""
    rng = Random(seed)
    nodes = rng.randint(2, 4)
    scenario = Scenario(seed=seed, nodes=nodes, two_node=nodes == 2)
    with World(scenario) as world:
        return follows_plan(world, *pair_of(rng, scenario))


def follows_plan(world: World, old: Cluster, new: Cluster) -> bool:
    for machine in world.machines.values():
        machine.disk = old
        world.time.call_at(0, partial(world.power_on, machine))
    advance(world, REST_MS)

    before = known(world)
    request = ConfigRequest(id="update", asked_by=NodeId(1), document="version 2", cluster=new)
    forecast = forecast_request(before, request, trees_of(old), trees_of(new))
    assert (forecast.obstacle, forecast.unrest) == ("", ())
    begun = len(world.chronicle)
    machine = world.machines[NodeId(1)]
    assert machine.daemon is not None
    world.feed(machine, machine.daemon.incarnation, Asked(request))
    advance(world, REST_MS)
    after = known(world)
    assert after.config == new
    return told(forecast.deeds) == told(done(world.chronicle[begun:], before, after))
