"""Planning for many services at once, against a slow twin that looks at every service for each."""

from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from standfast.conf.model import DomainMember, FailoverDomain, ResourceElement, Service
from standfast.ids import NodeId, ServiceName
from standfast.services.scheduler import coordinator_decisions
from standfast.services.scheduler.pending_services import prepare_scheduler_context
from standfast.services.scheduler.placement import (
    PlacementContext,
    evaluate_nodes,
    find_failback_node,
    rank_candidate_nodes,
)
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state import transitions
from standfast.services.state.proposal import Start
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.services.tests import slow_placement as slow

NODES = tuple(NodeId(n) for n in range(1, 6))
NAMES = {n: f"node{n}" for n in NODES}
node_names = st.sampled_from(sorted(NAMES.values()))

domains = st.builds(
    FailoverDomain,
    name=st.just("any"),
    ordered=st.booleans(),
    restricted=st.booleans(),
    nofailback=st.booleans(),
    members=st.lists(
        st.builds(DomainMember, name=node_names, priority=st.sampled_from((None, 1, 2, 100))),
        unique_by=lambda member: member.name,
    ).map(tuple),
)


@st.composite
def clusters(draw: st.DrawFn) -> PlacementContext:
    """Some nodes, of which some are away, and services of which some run there."""
    names = [ServiceName(f"service:{letter}") for letter in "abcdefghij"[: draw(st.integers(1, 10))]]
    services = {
        name: Service(
            name=name,
            element=ResourceElement(type="service"),
            domain=draw(st.sampled_from((None, "x", "y"))),
            exclusive=draw(st.sampled_from((False, False, False, True))),
            priority=draw(st.sampled_from((0, 0, 1, 2))),
            depend=draw(st.sampled_from((None, None, None, names[0]))),
        )
        for name in names
    }
    owners = {name: draw(st.sampled_from((None, *NODES))) for name in names}
    return PlacementContext(
        online=tuple(sorted(draw(st.sets(st.sampled_from(NODES))))),
        names=NAMES,
        domains={"x": draw(domains), "y": draw(domains)},
        services=services,
        records=tuple(
            ServiceRecord(
                name=name,
                state=ServiceState.STOPPED if owner is None else ServiceState.STARTED,
                owner=owner,
                generation=1,
            )
            for name, owner in owners.items()
        ),
    )


def situation(around: PlacementContext) -> SchedulerContext:
    return SchedulerContext(placement=around, requests=(), victims=frozenset(), leaving=frozenset(), now_ms=0)


def test_hundreds_of_services_go_where_the_slow_twin_puts_them() -> None:
    names = [
        ServiceName(f"service:{number:03}") for number in range(2 * coordinator_decisions.MIN_BATCH_SIZE + 20)
    ]
    members = tuple(DomainMember(name=NAMES[n], priority=1 + n % 2) for n in NODES[:4])
    around = PlacementContext(
        online=NODES[1:],
        names=NAMES,
        domains={"x": FailoverDomain(name="x", ordered=True, members=members)},
        services={
            name: Service(
                name=name,
                element=ResourceElement(type="service"),
                domain="x" if number % 3 else None,
                priority=number % 2,
            )
            for number, name in enumerate(names)
        },
        records=tuple(ServiceRecord(name=name, generation=1) for name in names),
    )
    found: dict[ServiceName, NodeId] = {}
    now, last = situation(around), None
    while steps := coordinator_decisions.decide_services(last := prepare_scheduler_context(now, last)):
        starts = {step.service: step for step in steps if isinstance(step, Start)}
        found |= {name: start.owner for name, start in starts.items()}
        records = (
            transitions.apply_service_proposal(r, starts[r.name], 0) if r.name in starts else r
            for r in now.placement.records
        )
        now = replace(
            now, placement=replace(now.placement, records=tuple(r for r in records if r is not None))
        )
    assert found == dict(slow.starts(around))


def test_thousands_of_services_take_no_more_decisions_than_a_thousand() -> None:
    names = [ServiceName(f"service:{number:04}") for number in range(4000)]
    around = PlacementContext(
        online=NODES,
        names=NAMES,
        domains={},
        services={name: Service(name=name, element=ResourceElement(type="service")) for name in names},
        records=tuple(ServiceRecord(name=name, generation=1) for name in names),
    )
    steps = coordinator_decisions.decide_services(situation(around))
    assert [step.service for step in steps] == names[:200]


@given(clusters())
def test_services_start_where_the_slow_twin_puts_them(around: PlacementContext) -> None:
    steps = coordinator_decisions.decide_services(situation(around))
    assert [(s.service, s.owner) for s in steps if isinstance(s, Start)] == list(slow.starts(around))


@given(clusters())
def test_running_services_have_the_better_node_of_the_slow_twin(around: PlacementContext) -> None:
    for record in around.records:
        service, owner = around.services[record.name], record.owner
        ranked = slow.ranked(around, service, record)
        assert list(rank_candidate_nodes(service, record, around)) == ranked
        if owner is not None:
            here = slow.score_by_the_table(around, service, record, owner)
            better = [n for n in ranked if slow.score_by_the_table(around, service, record, n) > here]
            assert find_failback_node(service, record, owner, around) == next(iter(better), None)


@given(clusters())
def test_overview_has_the_verdicts_of_the_slow_twin(around: PlacementContext) -> None:
    for record in around.records:
        service = around.services[record.name]
        found = evaluate_nodes(service, record, around, NODES)
        assert {verdict.nodeid: int(verdict.score) for verdict in found} == {
            n: 0
            if slow.conflicts(around, service, n)
            else slow.score_by_the_table(around, service, record, n)
            for n in NODES
        }
