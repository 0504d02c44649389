"""What the overview says of a configuration is what the coordinator then decides."""

from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace
from tests.support.call_counts import calls_in

from standfast.cluster.forecast.placement_forecast import forecast_placement
from standfast.conf.model import (
    Cluster,
    ClusterNode,
    DomainMember,
    FailoverDomain,
    ResourceElement,
    ResourceManager,
    Service,
)
from standfast.conf.policy_model import Constraint, Relation
from standfast.ids import NodeId, ServiceName
from standfast.services.scheduler import coordinator_decisions
from standfast.services.scheduler.placement import PlacementContext, Score
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.proposal import Start
from standfast.services.state.record import ServiceRecord

pytestmark = pytest.mark.computing

NODES = tuple(NodeId(n) for n in (1, 2, 3))
NAMES = {n: f"node{n}" for n in NODES}

members = st.lists(
    st.builds(DomainMember, name=st.sampled_from(list(NAMES.values())), priority=st.sampled_from((1, 2))),
    unique_by=lambda member: member.name,
).map(tuple)


@st.composite
def clusters(draw: st.DrawFn, *, exclusive: bool) -> Cluster:
    domains = tuple(
        FailoverDomain(
            name=name, ordered=draw(st.booleans()), restricted=draw(st.booleans()), members=draw(members)
        )
        for name in "ab"
    )
    services = tuple(
        Service(
            name=ServiceName(f"service:{name}"),
            element=ResourceElement(type="service"),
            domain=draw(st.sampled_from(("a", "b", None))),
            exclusive=exclusive and draw(st.booleans()),
        )
        for name in "wxyz"
    )
    nodes = tuple(ClusterNode(name=NAMES[n], nodeid=n) for n in NODES)
    rm = ResourceManager(domains=domains, services=services)
    return Cluster(name="c", config_version=1, nodes=nodes, rm=rm)


online_sets = st.sets(st.sampled_from(NODES), min_size=2)  # without quorum nothing runs


@given(clusters(exclusive=False), online_sets)
def test_services_start_where_they_are_shown(cluster: Cluster, online: set[NodeId]) -> None:
    records = tuple(ServiceRecord(name=service.name) for service in cluster.rm.services)
    around = PlacementContext(
        online=tuple(sorted(online)),
        names=NAMES,
        domains={domain.name: domain for domain in cluster.rm.domains},
        services={service.name: service for service in cluster.rm.services},
        records=records,
    )
    situation = SchedulerContext(
        placement=around, requests=(), victims=frozenset(), leaving=frozenset(), now_ms=0
    )
    starts = {
        p.service: p.owner for p in coordinator_decisions.decide_services(situation) if isinstance(p, Start)
    }
    places = forecast_placement(cluster, online, {})
    assert places.quorate
    assert {p.service: p.target for p in places.placements if p.target is not None} == starts


@given(clusters(exclusive=True), online_sets, st.sampled_from(NODES))
def test_service_that_runs_nowhere_has_a_node_without_a_good_verdict_only(
    cluster: Cluster, online: set[NodeId], owner: NodeId
) -> None:
    for placement in forecast_placement(cluster, online, {cluster.rm.services[0].name: owner}).placements:
        assert placement.target in {*online, None}
        if placement.target is None:
            assert {v.score for v in placement.verdicts.values()} == {Score.ILLEGAL}


@given(clusters(exclusive=True), st.sampled_from(NODES))
def test_nothing_runs_without_quorum(cluster: Cluster, alone: NodeId) -> None:
    places = forecast_placement(cluster, {alone}, {service.name: alone for service in cluster.rm.services})
    assert (places.quorate, {placement.target for placement in places.placements}) == (False, {None})


@settings(max_examples=10)
@given(clusters(exclusive=False), online_sets, st.integers())
def test_decisions_in_a_row_place_many_services_as_single_ones_do(
    few: Cluster, online: set[NodeId], seed: int
) -> None:
    chance = Random(seed)
    names = [ServiceName(f"service:s{number}") for number in range(4 * coordinator_decisions.MIN_BATCH_SIZE)]
    services = tuple(
        replace(
            chance.choice(few.rm.services),
            name=name,
            priority=chance.randrange(3),
            exclusive=chance.random() < 0.005,
            depend=chance.choice(names[:number]) if number and chance.random() < 0.1 else None,
        )
        for number, name in enumerate(names)
    )
    cluster = replace(few, rm=replace(few.rm, services=services))
    running = {name: chance.choice(NODES) for name in chance.sample(names, chance.randrange(len(names)))}
    assert forecast_placement(cluster, online, running) == forecast_placement(
        cluster, online, running, decisions_max=1
    )


def count_calls_for_chain(length):
    """Return the calls of a forecast for services that each run with and after the previous one."""
    services = [Service(name=ServiceName("service:s0"), element=ResourceElement(type="service"))]
    for number in range(1, length):
        rules = tuple(
            Constraint(relation=relation, service=services[-1].name)
            for relation in (Relation.COLOCATE, Relation.AFTER)
        )
        services.append(replace(services[0], name=ServiceName(f"service:s{number}"), rules=rules))
    nodes = tuple(ClusterNode(name=name, nodeid=nodeid) for nodeid, name in NAMES.items())
    cluster = Cluster(
        name="chain", config_version=1, nodes=nodes, rm=ResourceManager(services=tuple(services))
    )

    def forecast():
        assert {place.target for place in forecast_placement(cluster, NODES, {}).placements} == {1}

    return calls_in(forecast)


def test_forecast_of_a_colocated_chain_takes_linear_time():
    assert count_calls_for_chain(80) < 4.2 * count_calls_for_chain(20)
