"""What a plan says of a new configuration is what a simulated cluster then does, for random pairs of configurations."""

from collections.abc import Sequence
from functools import partial
from itertools import takewhile
from random import Random

import pytest
from tests.simulation.random_files import pair_of
from tests.support.tiers import mark_long_after

from standfast.cluster.forecast.planned_actions import Action, PlannedAction
from standfast.cluster.forecast.request_forecast import forecast_request
from standfast.cluster.participant_events import RequestSubmitted
from standfast.cluster.replication.replica import has_epoch_begun
from standfast.cluster.state import ClusterState, ConfigRequest
from standfast.conf.model import Cluster
from standfast.devtools.simulation.chronicle import (
    AgentCalled,
    ServiceActionBegan,
    ServiceReconfigBegan,
    Step,
)
from standfast.devtools.simulation.scenario import Scenario
from standfast.devtools.simulation.trees import identify_resource
from standfast.devtools.simulation.world import World
from standfast.ids import NodeId, ServiceName
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.resource import ResourceNode, iter_subtree
from standfast.resources.tree import build_trees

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
    assert has_epoch_begun(session)
    return session.state


def told(deeds: Sequence[PlannedAction]) -> dict[str, list[tuple[object, ...]]]:
    """The deeds of each service, in order."""
    found: dict[str, list[tuple[object, ...]]] = {}
    for deed in deeds:
        # No process runs for the service's own element.
        stops, starts = (
            [name for name in names if name != deed.service] for names in (deed.stops, deed.starts)
        )
        found.setdefault(deed.service, []).append((deed.nodeid, deed.action, stops, starts))
    return found


def trees_of(cluster: Cluster) -> dict[ServiceName, ResourceNode]:
    return {t.service: t.root for t in build_trees(cluster.rm, BUILTIN_AGENTS).trees if t.root is not None}


def observe_change(
    later: Sequence[Step], change: ServiceReconfigBegan, names: dict[str, str]
) -> PlannedAction:
    """Return what agents stopped and started until the next task of the service on that node."""
    steps = (s for s in later if isinstance(s, AgentCalled | ServiceActionBegan | ServiceReconfigBegan))
    own = (s for s in steps if (s.nodeid, s.service) == (change.nodeid, change.service))
    calls = list(takewhile(lambda step: isinstance(step, AgentCalled), own))
    stops, starts = (
        tuple(names[c.resource] for c in calls if c.operation == word) for word in ("stop", "start")
    )
    return PlannedAction(
        nodeid=change.nodeid, service=change.service, action=Action.CHANGE, stops=stops, starts=starts
    )


def done(history: Sequence[Step], old: ClusterState, new: ClusterState) -> list[PlannedAction]:
    """What the machines' agents began to do."""
    roots = (*trees_of(old.config).values(), *trees_of(new.config).values())
    names = {
        identify_resource(n.type, n.get): f"{n.type}:{n.name}" for root in roots for n in iter_subtree(root)
    }
    deeds: list[PlannedAction] = []
    for place, step in enumerate(history):
        match step:
            case ServiceReconfigBegan():
                deeds.append(observe_change(history[place + 1 :], step, names))
            case ServiceActionBegan():
                action = Action.START if step.start else Action.STOP
                deeds.append(PlannedAction(nodeid=step.nodeid, service=step.service, action=action))
            case _:
                pass
    return deeds


@pytest.mark.parametrize("first", mark_long_after(2, range(0, PAIRS * TESTS, PAIRS)))
def test_plan_matches_the_outcome(first: int) -> None:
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
    assert (forecast.obstacle, forecast.in_transition) == ("", ())
    begun = len(world.chronicle)
    machine = world.machines[NodeId(1)]
    assert machine.daemon is not None
    world.deliver_event(machine, machine.daemon.incarnation, RequestSubmitted(request))
    advance(world, REST_MS)
    after = known(world)
    assert after.config == new
    planned, observed = told(forecast.actions), told(done(world.chronicle[begun:], before, after))
    return planned.keys() == observed.keys() and all(is_as_planned(planned[s], observed[s]) for s in planned)


def is_as_planned(planned: list[tuple], observed: list[tuple]) -> bool:
    """Whether a service's actions agree. The stop for a move cancels a change, at a point that depends on timing."""
    match planned, observed:
        case [(node, Action.CHANGE, stops, starts), (_, Action.STOP, _, _), *_], [
            (same, Action.CHANGE, *calls),
            *_,
        ]:
            made = calls[0] + calls[1]
            return node == same and made == (stops + starts)[: len(made)] and planned[1:] == observed[1:]
        case _:
            return planned == observed
