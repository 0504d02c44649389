"""Hundreds of services that are to start at once: a few with each decision, and each costs the same."""

from functools import partial

from msgspec.structs import replace
from tests.support.call_counts import calls_in

from standfast.conf.model import ResourceElement, Service
from standfast.ids import NodeId, ServiceName
from standfast.services.scheduler import coordinator_decisions
from standfast.services.scheduler.placement import PlacementContext
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state import transitions
from standfast.services.state.proposal import Start
from standfast.services.state.record import ServiceRecord

NODES = (NodeId(1), NodeId(2), NodeId(3))


def situation(count: int) -> SchedulerContext:
    """So many services, and three nodes that can take them."""
    names = [ServiceName(f"service:{number:04}") for number in range(count)]
    around = PlacementContext(
        online=NODES,
        names={},
        domains={},
        services={name: Service(name=name, element=ResourceElement(type="service")) for name in names},
        records=tuple(ServiceRecord(name=name) for name in names),
    )
    return SchedulerContext(placement=around, requests=(), victims=frozenset(), leaving=frozenset(), now_ms=0)


def started(around: PlacementContext, starts: list[Start]) -> PlacementContext:
    """The neighbourhood once a decision has been taken in."""
    by_name = {start.service: start for start in starts}
    records = [
        transitions.apply_service_proposal(record, by_name[record.name], 0)
        if record.name in by_name
        else record
        for record in around.records
    ]
    return replace(around, records=tuple(record for record in records if record is not None))


def test_all_start_with_several_decisions_and_each_node_gets_its_part() -> None:
    many = situation(120)
    sizes = []
    while starts := [step for step in coordinator_decisions.decide_services(many) if isinstance(step, Start)]:
        sizes.append(len(starts))
        many = replace(many, placement=started(many.placement, starts))
    owners = [record.owner for record in many.placement.records]
    assert (sizes, [owners.count(nodeid) for nodeid in NODES]) == ([50, 50, 20], [40, 40, 40])


def test_decision_about_twice_as_many_takes_twice_as_long() -> None:
    once, twice = (
        calls_in(partial(coordinator_decisions.decide_services, situation(count))) for count in (25, 50)
    )
    assert twice < 2.3 * once
