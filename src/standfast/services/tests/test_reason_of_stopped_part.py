"""Why a part of a service is stopped stays in its record, whatever is decided about the service meanwhile."""

import pytest
from msgspec.structs import replace

from standfast.ids import NodeId, ServiceName
from standfast.services.state.proposal import FinishOperation, Freeze, PartiallyStopped, ServiceProposal
from standfast.services.state.record import Flag, Goal, Intent, ServiceRecord, ServiceState
from standfast.services.state.transitions import apply_service_proposal, apply_service_report
from standfast.services.work.reconcile import Phase, ServiceWork, reconcile_service
from standfast.wire.reasons import ReasonCode

DB, ONE = ServiceName("service:db"), NodeId(1)
FULL = "postgres-8:db waits for room"
BEST = ReasonCode.BEST_NODE()
STARTED = ServiceRecord(name=DB, state=ServiceState.STARTED, owner=ONE, may_run_on=(ONE,), because=BEST)
WORK = ServiceWork(name=DB, phase=Phase.RUNNING, reduced=FULL)


def told(record: ServiceRecord, work: ServiceWork = WORK) -> ServiceRecord:
    """The record after its owner has said what it has to, which is one thing at most."""
    fact = reconcile_service(record, work, ONE, may_start=True, must_stop="")
    if fact is not None:
        assert isinstance(fact, PartiallyStopped)
        record = apply_service_report(record, fact, ONE, 0)
    assert reconcile_service(record, work, ONE, may_start=True, must_stop="") is None
    return record


@pytest.mark.parametrize(
    ("intent", "decision"),
    [
        # The coordinator has decided before it read of the part.
        (Intent(goal=Goal.START), FinishOperation(service=DB, generation=0, because=BEST)),
        (
            None,
            Freeze(
                service=DB,
                generation=0,
                frozen=True,
                request="r1",
                because=ReasonCode.REQUESTED(operation="freeze"),
            ),
        ),
    ],
)
def test_it_is_reported_again_after_a_decision(intent: Intent | None, decision: ServiceProposal) -> None:
    decided = apply_service_proposal(told(replace(STARTED, intent=intent)), decision, 0)
    assert decided is not None
    assert told(decided).because == ReasonCode.TEXT(text=FULL)


def test_another_one_takes_its_place() -> None:
    assert told(told(STARTED), replace(WORK, reduced="script:b has failed")).because == ReasonCode.TEXT(
        text="script:b has failed"
    )


@pytest.mark.parametrize("intent", [None, Intent(goal=Goal.REPAIR, request="r1", tried=(ONE,))])
def test_why_the_part_did_not_start_again_stays(intent: Intent | None) -> None:
    failure = 'start on postgres-8 "db" returned 1'
    record = replace(STARTED, flags=int(Flag.PARTIAL), because=ReasonCode.TEXT(text=failure), intent=intent)
    assert told(record, replace(WORK, text=failure)) == record


def test_answer_of_a_repair_that_is_still_to_be_given_is_not_overwritten() -> None:
    intent = Intent(goal=Goal.REPAIR, request="r1", tried=(ONE,))
    record = replace(
        STARTED, flags=int(Flag.PARTIAL), because=ReasonCode.TEXT(text="the repair has failed"), intent=intent
    )
    assert told(record) == record


def test_frozen_service_does_not_become_partial() -> None:
    record = replace(STARTED, flags=int(Flag.FROZEN))
    assert told(record) == record
