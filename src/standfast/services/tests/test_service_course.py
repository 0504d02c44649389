"""How records change, whatever is proposed or reported: the stale changes nothing, no node that may run it is forgotten."""

import msgspec
import pytest
from hypothesis import assume, given
from hypothesis import strategies as st
from msgspec.structs import replace
from tests.support.strategies import values_of

from standfast.ids import NodeId, ServiceName
from standfast.services.state import transitions
from standfast.services.state.proposal import (
    AddSteps,
    Answer,
    CleanupFailed,
    ConfirmedStopped,
    DefinitionApplied,
    FinishOperation,
    ForgetService,
    FoundRunning,
    Freeze,
    KeepPlacement,
    ServiceFact,
    ServiceMissing,
    ServiceProposal,
    Start,
    StartStopFinished,
    StatusCheckFailed,
    Stop,
)
from standfast.services.state.record import (
    RUNNING_STATES,
    Goal,
    Intent,
    ServiceRecord,
    ServiceState,
    add_possible_host,
    remove_possible_host,
)
from standfast.wire.reason_encoding import decode_reason_hook, encode_reason
from standfast.wire.reasons import NO_REASON, ReasonCode

pytestmark = pytest.mark.computing

WEB = ServiceName("service:web")
ME, OTHER = NodeId(1), NodeId(2)


def consistent(record: ServiceRecord) -> ServiceRecord:
    """Return a valid record of an ordinary service: it has an owner only while running, and may run there."""
    record = replace(record, pinned_to=None)
    if record.state not in RUNNING_STATES:
        return replace(record, owner=None)
    owned = replace(record, owner=record.owner or ME, may_run_on=tuple(sorted(set(record.may_run_on))))
    return add_possible_host(owned, owned.owner or ME)


records = values_of(ServiceRecord).map(consistent)
facts = values_of(ServiceFact)
proposals = values_of(ServiceProposal)
nodeids = st.integers(0, 4).map(NodeId)


def generation_of(proposal: ServiceProposal) -> int | None:
    return None if isinstance(proposal, Answer | AddSteps) else proposal.generation


@given(records, facts, nodeids)
def test_report_for_another_generation_changes_nothing(
    record: ServiceRecord, fact: ServiceFact, sender: NodeId
) -> None:
    assume(fact.generation != record.generation)
    assert transitions.apply_service_report(record, fact, sender, 1) is record


@given(records, proposals)
def test_proposal_for_another_generation_changes_nothing(
    record: ServiceRecord, proposal: ServiceProposal
) -> None:
    assume(generation_of(proposal) != record.generation)
    assert transitions.apply_service_proposal(record, proposal, 1) is record


@given(records, facts, nodeids)
def test_start_or_stop_or_failure_counts_from_the_owner_only(
    record: ServiceRecord, fact: ServiceFact, sender: NodeId
) -> None:
    assume(
        isinstance(fact, StartStopFinished | StatusCheckFailed | ServiceMissing) and record.owner != sender
    )
    assert transitions.apply_service_report(record, fact, sender, 1) is record


@given(records, facts, nodeids)
def test_report_takes_no_other_node_than_its_sender_from_those_that_may_run_it(
    record: ServiceRecord, fact: ServiceFact, sender: NodeId
) -> None:
    after = transitions.apply_service_report(record, fact, sender, 1)
    assert set(record.may_run_on) - set(after.may_run_on) <= {sender}


@given(records, proposals)
def test_decision_takes_nobody_from_those_that_may_run_it(
    record: ServiceRecord, proposal: ServiceProposal
) -> None:
    after = transitions.apply_service_proposal(record, proposal, 1)
    assert after is None or set(record.may_run_on) <= set(after.may_run_on)


@given(records, facts, nodeids)
def test_report_leaves_an_owner_in_the_running_states_only(
    record: ServiceRecord, fact: ServiceFact, sender: NodeId
) -> None:
    after = transitions.apply_service_report(record, fact, sender, 1)
    assert (after.owner is not None) == (after.state in RUNNING_STATES)


@given(records, facts, nodeids)
def test_whatever_changes_the_state_or_the_owner_is_a_new_generation_unless_the_start_is_done(
    record: ServiceRecord, fact: ServiceFact, sender: NodeId
) -> None:
    after = transitions.apply_service_report(record, fact, sender, 1)
    same = (after.state, after.owner) == (record.state, record.owner)
    started = (record.state, after.state) == (ServiceState.STARTING, ServiceState.STARTED)
    assert same or started or after.generation == record.generation + 1


@given(records, nodeids)
def test_nothing_runs_on_a_node_that_is_gone(record: ServiceRecord, nodeid: NodeId) -> None:
    after = transitions.mark_gone_from_node(record, nodeid, ReasonCode.OWNER_FENCED(), 1)
    assert nodeid not in after.may_run_on
    assert after.owner != nodeid
    assert set(record.may_run_on) - {nodeid} == set(after.may_run_on)


@given(records, nodeids)
def test_node_that_was_found_running_it_is_held_and_takes_it_from_no_owner(
    record: ServiceRecord, nodeid: NodeId
) -> None:
    after = transitions.adopt_running_service(record, nodeid)
    assert nodeid in after.may_run_on
    assert record.owner is None or after.owner == record.owner


@given(records, nodeids)
def test_held_and_released_are_opposites(record: ServiceRecord, nodeid: NodeId) -> None:
    assert nodeid in add_possible_host(record, nodeid).may_run_on
    assert nodeid not in remove_possible_host(record, nodeid).may_run_on
    assert add_possible_host(add_possible_host(record, nodeid), nodeid) == add_possible_host(record, nodeid)
    assert remove_possible_host(remove_possible_host(record, nodeid), nodeid) == remove_possible_host(
        record, nodeid
    )


@given(records, nodeids, nodeids)
def test_copy_may_run_only_on_its_own_node(record, own, nodeid):
    copy = replace(record, pinned_to=own, may_run_on=())
    assert add_possible_host(copy, nodeid).may_run_on == ((own,) if nodeid == own else ())


@given(records, facts, proposals)
def test_records_reports_and_proposals_are_saved_and_read_back_equal(
    record: ServiceRecord, fact: ServiceFact, proposal: ServiceProposal
) -> None:
    assert (
        msgspec.json.decode(
            msgspec.json.encode(record, enc_hook=encode_reason),
            type=ServiceRecord,
            dec_hook=decode_reason_hook,
        )
        == record
    )
    assert (
        msgspec.json.decode(
            msgspec.json.encode(fact, enc_hook=encode_reason), type=ServiceFact, dec_hook=decode_reason_hook
        )
        == fact
    )
    assert (
        msgspec.json.decode(
            msgspec.json.encode(proposal, enc_hook=encode_reason),
            type=ServiceProposal,
            dec_hook=decode_reason_hook,
        )
        == proposal
    )


STARTED = ServiceRecord(name=WEB, state=ServiceState.STARTED, owner=ME, may_run_on=(ME,), generation=7)
IGNORED: list[tuple[ServiceRecord, ServiceFact, NodeId]] = [
    (STARTED, StartStopFinished(service=WEB, generation=7, start=True, ok=True), ME),
    (STARTED, StartStopFinished(service=WEB, generation=7, start=False, ok=True), ME),
    (replace(STARTED, flags=1), StatusCheckFailed(service=WEB, generation=7), ME),
    (replace(STARTED, state=ServiceState.STARTING), StatusCheckFailed(service=WEB, generation=7), ME),
    (replace(STARTED, state=ServiceState.STOPPING), ServiceMissing(service=WEB, generation=7), ME),
    (STARTED, ConfirmedStopped(service=WEB, generation=7), ME),
    (STARTED, ServiceMissing(service=WEB, generation=6), ME),
    (STARTED, ServiceMissing(service=WEB, generation=7), OTHER),
]


@pytest.mark.parametrize(("record", "fact", "sender"), IGNORED, ids=lambda v: type(v).__name__)
def test_report_that_does_not_fit_the_state_is_ignored(
    record: ServiceRecord, fact: ServiceFact, sender: NodeId
) -> None:
    assert transitions.apply_service_report(record, fact, sender, 1) == record


@pytest.mark.parametrize(
    "proposal",
    [
        Start(service=WEB, generation=6, owner=OTHER, intent=Intent(goal=Goal.START), because=NO_REASON),
        Stop(service=WEB, generation=8, intent=Intent(goal=Goal.STOP), because=NO_REASON),
        FinishOperation(service=WEB, generation=0, because=NO_REASON),
        Freeze(service=WEB, generation=6, frozen=True, request="r1", because=NO_REASON),
        ForgetService(service=WEB, generation=6, because=NO_REASON),
        KeepPlacement(service=WEB, generation=6, because=NO_REASON),
    ],
    ids=lambda proposal: type(proposal).__name__,
)
def test_proposal_of_a_dead_coordinator_is_dropped(proposal: ServiceProposal) -> None:
    assert transitions.apply_service_proposal(STARTED, proposal, 1) is STARTED


def test_stop_whose_purpose_is_not_known_leaves_it_stopped_and_parked() -> None:
    stopping = replace(STARTED, state=ServiceState.STOPPING)
    after = transitions.apply_service_report(
        stopping, StartStopFinished(service=WEB, generation=7, start=False, ok=True), ME, 5
    )
    assert (after.state, after.owner, after.last_owner, after.parked) == (
        ServiceState.STOPPED,
        None,
        ME,
        True,
    )


@pytest.mark.parametrize(
    "record",
    [
        ServiceRecord(name=WEB, parked=True),
        ServiceRecord(name=WEB, removed=True),
        ServiceRecord(name=WEB, intent=Intent(goal=Goal.RELOCATE)),
        ServiceRecord(name=WEB, state=ServiceState.DISABLED),
        ServiceRecord(name=WEB, state=ServiceState.FAILED),
        ServiceRecord(name=WEB, state=ServiceState.RECOVERING),
    ],
    ids=["parked", "removed", "under way", "disabled", "failed", "recovering"],
)
def test_service_that_is_not_to_run_is_not_adopted(record: ServiceRecord) -> None:
    record = replace(record, generation=1)
    assert transitions.adopt_running_service(record, ME) == replace(record, may_run_on=(ME,))


def test_new_service_that_is_found_running_is_kept_although_it_does_not_start_by_itself() -> None:
    record = ServiceRecord(name=WEB, state=ServiceState.DISABLED, may_run_on=(ME,))
    after = transitions.apply_service_report(record, FoundRunning(service=WEB, generation=0), ME, 5)
    assert (after.state, after.owner, after.running_definition) == (ServiceState.STARTED, ME, 0)


def test_new_service_that_cannot_be_stopped_has_failed_although_it_does_not_start_by_itself() -> None:
    record = ServiceRecord(name=WEB, state=ServiceState.DISABLED, may_run_on=(ME,))
    after = transitions.apply_service_report(
        record, CleanupFailed(service=WEB, generation=0, text="exit 1"), ME, 5
    )
    assert (after.state, after.may_run_on) == (ServiceState.FAILED, (ME,))


def test_stopped_service_that_is_found_running_is_kept() -> None:
    after = transitions.adopt_running_service(ServiceRecord(name=WEB, definition=4, running_definition=2), ME)
    assert (after.state, after.owner, after.running_definition) == (ServiceState.STARTED, ME, 0)


def test_service_that_was_changed_while_it_ran_begins_to_count_its_failures_anew() -> None:
    record = ServiceRecord(
        name=WEB, state=ServiceState.STARTED, owner=ME, definition=4, restarts=3, failures_ms=(1, 2)
    )
    changed = transitions.apply_service_report(
        record, DefinitionApplied(service=WEB, generation=0, definition=4), ME, 9
    )
    assert changed == replace(record, running_definition=4, restarts=0, failures_ms=())
    for other in (
        DefinitionApplied(service=WEB, generation=0, definition=3),
        DefinitionApplied(service=WEB, generation=1, definition=4),
    ):
        assert transitions.apply_service_report(record, other, ME, 9) == record
    stopping = replace(record, state=ServiceState.STOPPING)
    assert (
        transitions.apply_service_report(
            stopping, DefinitionApplied(service=WEB, generation=0, definition=4), ME, 9
        )
        == stopping
    )


def test_stuck_part_makes_a_service_failed_unless_it_has_an_owner() -> None:
    stuck = CleanupFailed(service=WEB, generation=7, text="hangs")
    assert transitions.apply_service_report(STARTED, stuck, OTHER, 1) == add_possible_host(STARTED, OTHER)
    stopped = ServiceRecord(name=WEB, generation=7)
    after = transitions.apply_service_report(stopped, stuck, OTHER, 1)
    assert (after.state, after.may_run_on, str(after.because)) == (
        ServiceState.FAILED,
        (OTHER,),
        "a resource could not be stopped: hangs",
    )


TIMES = [
    (Start(service=WEB, generation=7, owner=OTHER, intent=Intent(goal=Goal.START), because=NO_REASON), 99),
    (Stop(service=WEB, generation=7, intent=Intent(goal=Goal.STOP), because=NO_REASON), 99),
    (FinishOperation(service=WEB, generation=7, state=ServiceState.DISABLED, because=NO_REASON), 99),
    (FinishOperation(service=WEB, generation=7, because=NO_REASON), 0),
    (Freeze(service=WEB, generation=7, frozen=True, request="r1", because=NO_REASON), 0),
    (KeepPlacement(service=WEB, generation=7, because=NO_REASON), 0),
]


@pytest.mark.parametrize(("proposal", "transition_s"), TIMES, ids=lambda v: type(v).__name__)
def test_time_of_the_last_transition_is_that_of_the_last_start_or_stop(
    proposal: ServiceProposal, transition_s: int
) -> None:
    """Spec services, section 3.4."""
    after = transitions.apply_service_proposal(STARTED, proposal, 99)
    assert after is not None
    assert after.transition_s == transition_s
