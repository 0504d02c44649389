"""Where services may run, against a second opinion: tables, row by row."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from standfast.conf.model import DomainMember, FailoverDomain, ResourceElement, Service
from standfast.ids import NodeId, ServiceName
from standfast.services.scheduler.placement import (
    PlacementContext,
    Score,
    add_planned_placement,
    compute_occupancy,
    evaluate_nodes,
    is_dependency_met,
    rank_candidate_nodes,
)
from standfast.services.state.record import RUNNING_STATES, ServiceRecord, ServiceState
from standfast.services.tests import slow_placement as slow

pytestmark = pytest.mark.computing

NODES = tuple(NodeId(n) for n in range(1, 5))
WEB = ServiceName("service:web")
NAMES = {n: f"node{n}" for n in NODES}

node_sets = st.lists(st.sampled_from(NODES), unique=True).map(lambda nodes: tuple(sorted(nodes)))
members = st.lists(
    st.builds(
        DomainMember, name=st.sampled_from(list(NAMES.values())), priority=st.sampled_from((None, 1, 2, 100))
    ),
    unique_by=lambda member: member.name,
    max_size=4,
).map(tuple)
domains = st.builds(
    FailoverDomain,
    name=st.just("a"),
    ordered=st.booleans(),
    restricted=st.booleans(),
    nofailback=st.booleans(),
    members=members,
)


def service(name: ServiceName, **options: bool | str | None) -> Service:
    return replace(Service(name=name, element=ResourceElement(type="service")), **options)


def records_named(name: str) -> st.SearchStrategy[ServiceRecord]:
    """Records whose owner fits their state."""

    def made(state: ServiceState, owner: NodeId) -> ServiceRecord:
        return ServiceRecord(
            name=ServiceName(name), state=state, owner=owner if state in RUNNING_STATES else None
        )

    return st.builds(made, st.sampled_from(list(ServiceState)), st.sampled_from(NODES))


@st.composite
def neighbourhoods(draw: st.DrawFn) -> PlacementContext:
    names = [WEB, *(ServiceName(f"service:{k}") for k in "abc")]
    services = {
        name: service(
            name, domain=draw(st.sampled_from(("a", "nowhere", None))), exclusive=draw(st.booleans())
        )
        for name in names
    }
    known = draw(st.lists(st.sampled_from(names[1:]), unique=True))  # one that is leaving the configuration
    return PlacementContext(
        online=draw(node_sets),
        names=NAMES,
        domains={"a": draw(domains)},
        services={name: s for name, s in services.items() if name == WEB or name in known},
        records=tuple(draw(records_named(name)) for name in names),
    )


def mine(around: PlacementContext) -> tuple[Service, ServiceRecord]:
    return around.services[WEB], around.records[0]


@given(neighbourhoods(), st.sampled_from(NODES))
def test_score_is_that_of_the_specification(around: PlacementContext, n: NodeId) -> None:
    (verdict,) = evaluate_nodes(*mine(around), around, (n,))
    assert verdict.domain_reason.score == slow.score_by_the_table(around, *mine(around), n)


@given(neighbourhoods(), st.sampled_from(NODES))
def test_exclusive_services_and_others_keep_apart_as_specified(around: PlacementContext, n: NodeId) -> None:
    (verdict,) = evaluate_nodes(*mine(around), around, (n,))
    assert verdict.has_conflict is slow.conflicts(around, mine(around)[0], n)


@given(neighbourhoods(), node_sets)
def test_candidates_are_the_legal_nodes_without_conflict(
    around: PlacementContext, excluding: tuple[NodeId, ...]
) -> None:
    s, record = mine(around)
    able = {n for n in NODES if slow.score_by_the_table(around, s, record, n) > 0}
    legal = {n for n in able if not slow.conflicts(around, s, n)}
    assert set(rank_candidate_nodes(*mine(around), around, excluding=excluding)) == legal - set(excluding)


@given(neighbourhoods())
def test_better_nodes_come_first_then_the_least_loaded_then_the_lowest_id(around: PlacementContext) -> None:
    assert list(rank_candidate_nodes(*mine(around), around)) == slow.ranked(around, *mine(around))


@given(neighbourhoods(), st.sampled_from(("service:a", "service:nothing", None)))
def test_dependency_is_met_by_a_service_that_runs_only(around: PlacementContext, name: str | None) -> None:
    depending = replace(around.services[WEB], depend=name)
    running = (ServiceState.STARTED, ServiceState.MIGRATING)
    started = {r.name for r in around.records if r.state in running}
    assert is_dependency_met(depending, around) is (name is None or name in started)


@given(neighbourhoods())
def test_restricted_service_is_never_placed_outside_its_domain(around: PlacementContext) -> None:
    s, record = mine(around)
    domain = replace(around.domains["a"], restricted=True)
    inside = {m.name for m in domain.members}
    placed = rank_candidate_nodes(
        replace(s, domain="a"),
        record,
        PlacementContext(around.online, NAMES, {"a": domain}, around.services, around.records),
    )
    assert {NAMES[n] for n in placed} <= inside


def test_scores_are_those_of_the_original() -> None:
    assert [(s.name, s.value) for s in Score] == [("ILLEGAL", 0), ("GOOD", 1), ("BETTER", 2), ("BEST", 3)]


@given(neighbourhoods(), records_named("service:b"))
def test_place_that_was_given_counts_as_if_all_were_recounted(
    around: PlacementContext, placed: ServiceRecord
) -> None:
    records = tuple(placed if r.name == placed.name else r for r in around.records)
    after, anew = add_planned_placement(around, placed), replace(around, records=records)
    known = [(anew.services[r.name], r) for r in records if r.name in anew.services]
    assert compute_occupancy(after) == compute_occupancy(anew)
    assert [rank_candidate_nodes(*each, after) for each in known] == [
        rank_candidate_nodes(*each, anew) for each in known
    ]
