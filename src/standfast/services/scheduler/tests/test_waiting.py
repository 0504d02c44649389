"""What an operator is told of a service that is stopped, or could not be."""

import pytest
from msgspec.structs import replace

from standfast.conf.model import DomainMember, FailoverDomain, ResourceElement, Service
from standfast.ids import NodeId, ServiceName
from standfast.services.scheduler.operator_advice import explain_failed_service, format_clusvcadm_command
from standfast.services.scheduler.placement import PlacementContext
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.scheduler.waiting import explain_stopped_service
from standfast.services.state.record import Goal, Intent, ServiceRecord, ServiceState
from standfast.wire.reasons import ReasonCode

WEB, DB = ServiceName("service:web"), ServiceName("service:db")
ONE, TWO = NodeId(1), NodeId(2)
NAMES = {ONE: "vapp1", TWO: "vapp2"}
SERVICE = Service(name=WEB, element=ResourceElement(type="service"))
STOPPED = ServiceRecord(name=WEB, generation=3, last_owner=TWO)
RUNNING = ServiceRecord(name=DB, state=ServiceState.STARTED, owner=ONE, may_run_on=(ONE,))
FAR = FailoverDomain(name="far", restricted=True, members=(DomainMember(name="vapp2", priority=1),))


def told(record: ServiceRecord = STOPPED, service: Service = SERVICE, *, victim: bool = False) -> str:
    """What is said of the service while vapp1 is online, runs service:db, and vapp2 is away."""
    around = PlacementContext(
        online=(ONE,),
        names=NAMES,
        domains={"far": FAR, "empty": replace(FAR, name="empty", members=())},
        services={WEB: service, DB: replace(SERVICE, name=DB)},
        records=(record, RUNNING),
    )
    victims = frozenset({TWO}) if victim else frozenset[NodeId]()
    situation = SchedulerContext(
        placement=around, requests=(), victims=victims, leaving=frozenset(), now_ms=5_000, locked=False
    )
    return explain_stopped_service(record, situation)


@pytest.mark.parametrize(
    ("changes", "text"),
    [
        ({}, ""),
        ({"state": ServiceState.DISABLED}, ""),
        ({"intent": Intent(goal=Goal.START)}, ""),
        ({"parked": True}, "it starts at the next membership change, or with: standfast service enable web"),
        ({"may_run_on": (TWO,)}, "vapp2 has not yet reported whether it is running there"),
        ({"retry_at_ms": 47_500}, "it will be retried in 42 s"),
    ],
)
def test_stopped_service_says_what_it_waits_for(changes: dict[str, object], text: str) -> None:
    assert told(replace(STOPPED, **changes)) == text


@pytest.mark.parametrize(
    ("changes", "text"),
    [
        ({"depend": ServiceName("service:x")}, "service:x is not started"),
        ({"depend": DB}, ""),
        ({"domain": "far"}, 'no member of failover domain "far" is online; start vapp2'),
        (
            {"domain": "empty"},
            'failover domain "empty" has no members; add a node to it',
        ),
        ({"exclusive": True}, "it is exclusive, and every node that could run it has other services"),
    ],
)
def test_service_that_no_node_can_run_says_what_is_missing(changes: dict[str, object], text: str) -> None:
    assert told(service=replace(SERVICE, **changes)) == text


def test_service_waits_for_a_node_without_an_exclusive_one() -> None:
    around = PlacementContext(
        online=(ONE,),
        names=NAMES,
        domains={},
        services={WEB: SERVICE, DB: replace(SERVICE, name=DB, exclusive=True)},
        records=(STOPPED, RUNNING),
    )
    situation = SchedulerContext(
        placement=around, requests=(), victims=frozenset(), leaving=frozenset(), now_ms=0, locked=False
    )
    text = "every node that could run it has an exclusive service"
    assert explain_stopped_service(STOPPED, situation) == text


def test_service_that_may_run_on_a_victim_waits_for_its_fencing() -> None:
    assert told(replace(STOPPED, may_run_on=(TWO,)), victim=True) == "it waits until vapp2 is fenced"


def test_service_without_definition_waits_for_nothing() -> None:
    assert told(replace(STOPPED, name=ServiceName("service:gone"))) == ""


def test_failed_service_whose_node_was_fenced_runs_nowhere() -> None:
    failed = replace(STOPPED, state=ServiceState.FAILED, because=ReasonCode.STOP_FAILED(text="x"))
    assert str(explain_failed_service(failed, NAMES)) == (
        "it failed (stop failed: x), is no longer running and will not be retried; start it with: "
        "standfast service disable web, then standfast service enable web"
    )


def test_failed_service_names_no_node_that_is_merely_lost() -> None:
    failed = replace(
        STOPPED, state=ServiceState.FAILED, because=ReasonCode.STOP_FAILED(text="x"), last_owner=ONE
    )
    text = explain_failed_service(replace(failed, may_run_on=(ONE, TWO)), NAMES, lost=(TWO,))
    assert str(text).startswith("it failed on vapp1 (stop failed: x) and will not be retried;")


@pytest.mark.parametrize(
    ("name", "word"),
    [
        ("service:web", "web"),
        ("vm:guest1", "vm:guest1"),
        ("service:my web", "'my web'"),
        ("service:it's", "'it'\\''s'"),
    ],
)
def test_command_can_be_typed_into_a_shell(name: str, word: str) -> None:
    assert format_clusvcadm_command("-d", ServiceName(name)) == f"clusvcadm -d {word}"
