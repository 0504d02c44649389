"""Decides which copies of a clone run.

A copy is scheduled like an ordinary service that has only one node. This module adjusts those proposals, so that no
more than the configured number run. A stopped copy that could take the place of another is a spare.
"""

from msgspec.structs import replace

from standfast.conf.model import Service
from standfast.services.clones.copy_set import CopySet, Decide, rank_node
from standfast.services.clones.primaries import decide_primary
from standfast.services.clones.rolling_change import explain_pending_change, is_change_pending
from standfast.services.scheduler.failback import find_delayed_nodes
from standfast.services.scheduler.placement import Score
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.proposal import (
    Answer,
    FinishOperation,
    KeepPlacement,
    ServiceProposal,
    ServiceRequest,
    Start,
    Stop,
    answer_request,
)
from standfast.services.state.record import Goal, Intent, ServiceRecord, ServiceState
from standfast.services.state.recovery import abandon_start
from standfast.wire.operations import Code, Operation
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode

_STOPPING = (ServiceState.STOPPING, ServiceState.RECOVERABLE)
_CHANGING_STATE = (ServiceState.STARTING, *_STOPPING)


def decide_copy(
    record: ServiceRecord,
    service: Service,
    head: ServiceRequest | None,
    context: SchedulerContext,
    decide: Decide,
) -> ServiceProposal | None:
    """Return the next proposal for a copy. `decide` returns the one for an ordinary service."""
    copies = CopySet(record.name, context)
    proposal = decide(record, service, head, context)
    if record.intent is not None:
        if record.state in (ServiceState.STOPPED, ServiceState.RECOVERING):
            proposal = _continue_after_stop(record, record.intent, proposal, copies, decide)
    elif head is not None:
        proposal = proposal and _handle_request(record, head, proposal, copies)
    elif record.state is ServiceState.STOPPED:
        proposal = _decide_stopped(record, proposal, copies, decide)
    elif record.state is ServiceState.STARTED and copies.has_spares and not isinstance(proposal, Stop):
        proposal = _decide_started(record, proposal, copies, decide)
    if copies.clone.ordered and isinstance(proposal, Start | Stop):
        awaited_states = _STOPPING if isinstance(proposal, Stop) else _CHANGING_STATE
        if copies.find_copy_in(awaited_states):
            return None
    return proposal


def can_skip_copy(record: ServiceRecord, context: SchedulerContext) -> bool | None:
    """Return whether the scheduler can skip a copy that has no operation in progress; None if the usual rules apply."""
    if record.state is ServiceState.STARTED:
        copies = CopySet(record.name, context)
        is_over = copies.has_spares and sum(r.owner is not None for r in copies.records) > copies.clone.copies
        return False if is_over or is_change_pending(record) else None
    if record.state is not ServiceState.STOPPED:
        return None
    if record.retry_at_ms is not None:
        return False
    if record.pinned_to not in context.placement.online:
        return True
    copies = CopySet(record.name, context)
    is_spare = copies.has_spares and sum(r.owner is not None for r in copies.records) >= copies.clone.copies
    return is_spare or None


def explain_copy(record: ServiceRecord, context: SchedulerContext) -> str:
    """Return what a copy is waiting for because of its node or the other copies, or ""."""
    if record.pinned_to is None or record.removed:
        return ""
    copies = CopySet(record.name, context)
    if record.state is ServiceState.STARTED:
        return explain_pending_change(record, copies)
    if (
        record.state not in (ServiceState.STOPPED, ServiceState.RECOVERING)
        or record.parked
        or record.may_run_on
    ):
        return ""
    if obstacle := _find_start_obstacle(record, copies):
        return str(obstacle)
    other = copies.find_copy_in(_CHANGING_STATE) if copies.clone.ordered else None
    return "" if other is None else f"the clone is ordered, and {other.name} is {other.state.value}"


def _find_start_obstacle(record: ServiceRecord, copies: CopySet) -> Reason:
    placement = copies.context.placement
    if record.pinned_to in placement.without_manager:
        return ReasonCode.OWNER_MANAGER_STOPPED()
    if record.pinned_to in placement.drained:
        return ReasonCode.OWNER_DRAINED()
    if record.pinned_to not in placement.online:
        return ReasonCode.COPY_NODE_OFFLINE()
    if copies.context.is_cluster_stopped:
        return ReasonCode.OWNER_DOWN_IN_FULL_STOP()
    if not copies.is_full_without(record):
        return NO_REASON
    names = (
        copy.name if copy.owner in copies.context.reachable else f"{copy.name} (may be running)"
        for copy in copies.list_counted(record)
    )
    return ReasonCode.SPARE_COPY(number=copies.clone.copies, names=", ".join(names))


def _leave_stopped(record: ServiceRecord, because: Reason, request: str | None = None) -> FinishOperation:
    return FinishOperation(
        service=record.name,
        generation=record.generation,
        state=ServiceState.STOPPED,
        request=request,
        because=because,
    )


def _continue_after_stop(
    record: ServiceRecord, intent: Intent, proposal: ServiceProposal | None, copies: CopySet, decide: Decide
) -> ServiceProposal | None:
    """Adjust what follows a stop. Where a service would move to another node, a copy makes room for a spare."""
    now_ms = copies.context.now_ms
    gives_up = isinstance(proposal, FinishOperation) and proposal.code is not Code.SUCCESS
    if not (gives_up or isinstance(proposal, Start)):
        return proposal
    if intent.tried:
        return abandon_start(record, now_ms, Code.FAIL, record.because)
    if intent.goal in (Goal.RELOCATE, Goal.FAILBACK):
        return _leave_stopped(record, record.because, intent.request)
    if obstacle := _find_start_obstacle(record, copies):
        return replace(abandon_start(record, None, Code.FAIL, obstacle), because=record.because)
    must_relocate = isinstance(proposal, Start) and proposal.intent.goal is Goal.RELOCATE
    if must_relocate and copies.has_spares and copies.rank_spares(decide):
        return abandon_start(record, now_ms, Code.FAIL, record.because)
    hands_over = must_relocate or (intent.goal is Goal.RESTART and copies.clone.notify)
    return None if hands_over and _is_being_succeeded(record, copies, decide) else proposal


def _is_being_succeeded(record: ServiceRecord, copies: CopySet, decide: Decide) -> bool:
    """Return True while another copy takes over this copy's role, which would have to wait for its start."""
    context = copies.context
    for role in () if copies.clone.replication else copies.primaries:
        if role.intent is None or (role.intent.origin or role.last_owner) != record.pinned_to:
            continue
        step = decide_primary(role, context.placement.services[role.name], None, context, decide)
        promoting = role.owner if role.state is ServiceState.STARTING else None
        successor = step.owner if isinstance(step, Start) else promoting
        if successor in context.reachable and successor not in context.node_obstacles:
            return True
    return False


def _handle_request(
    record: ServiceRecord, request: ServiceRequest, proposal: ServiceProposal, copies: CopySet
) -> ServiceProposal | None:
    """Adjust the handling of a request for one copy. A relocation reaches both the source and the target copy."""
    context, operation = copies.context, request.operation
    because = ReasonCode.REQUESTED(operation=operation.value)
    if operation is Operation.RELOCATE and request.target != record.pinned_to:
        if record.frozen or record not in copies.started:
            return answer_request(request, Code.AGAIN, ReasonCode.WRONG_STATE(state=record.state.value))
        intent = Intent(goal=Goal.RELOCATE, request=request.id, origin=record.owner)
        return Stop(service=record.name, generation=record.generation, intent=intent, because=because)
    if operation is Operation.ENABLE and request.target not in (None, record.pinned_to):
        return answer_request(request, Code.INVALID, ReasonCode.COPY_IS_PINNED())
    obstacle = _find_start_obstacle(record, copies)
    if (
        operation is Operation.ENABLE
        and can_be_enabled(record, context)
        and (obstacle or not isinstance(proposal, Start))
    ):
        text = obstacle or (proposal.text if isinstance(proposal, Answer) else NO_REASON)
        return replace(
            _leave_stopped(record, because, request.id), text=ReasonCode.COPY_NOT_STARTED(reason=text)
        )
    if not isinstance(proposal, Start):
        return proposal
    if request.parent and any(
        other.parent == request.parent and other != request for other in context.requests
    ):
        return None  # the source of the relocation is still stopping
    if obstacle:
        return answer_request(request, Code.FAIL, obstacle)
    return replace(proposal, intent=replace(proposal.intent, goal=Goal.START))


def can_be_enabled(record: ServiceRecord, context: SchedulerContext) -> bool:
    """Return True if an instance of a clone can be marked as enabled, leaving its start to the scheduler."""
    return (
        record.state in (ServiceState.STOPPED, ServiceState.DISABLED)
        and not (record.intent or record.frozen or context.locked)
        and context.reachable.isdisjoint(record.may_run_on)
    )


def _decide_stopped(
    record: ServiceRecord, proposal: ServiceProposal | None, copies: CopySet, decide: Decide
) -> ServiceProposal | None:
    if isinstance(proposal, Start):
        if _is_wanted(record, copies, decide):
            return replace(proposal, because=ReasonCode.COPY_WANTED())
        proposal = None
    if proposal is None and record.retry_at_ms is not None and record.retry_at_ms <= copies.context.now_ms:
        return _leave_stopped(record, record.because)  # ends the retry timer
    return proposal


def _is_wanted(record: ServiceRecord, copies: CopySet, decide: Decide) -> bool:
    """Return True if a copy that can start is among the best spares for the free places."""
    if copies.context.is_cluster_stopped:
        return False
    if not copies.has_spares:
        return True
    free = copies.clone.copies - len(copies.list_counted(record))
    if free <= 0:
        return False
    # An operator's choice comes first, and an enable of the whole clone must reach all copies before any is chosen.
    asked = {
        r.service for r in copies.context.requests if r.operation in (Operation.ENABLE, Operation.RELOCATE)
    }
    if any(copy.name in asked and copy.owner is None for copy in copies.records):
        return False
    return record in copies.rank_spares(decide)[:free]


def _decide_started(
    record: ServiceRecord, proposal: ServiceProposal | None, copies: CopySet, decide: Decide
) -> ServiceProposal | None:
    """Stop a copy that exceeds the maximum, or that should make room for a spare on a better node."""
    maximum = copies.clone.copies
    if len(copies.started) > maximum:
        if record.frozen or record not in copies.rank_started()[maximum:]:
            return proposal
        goal, because = Goal.RELOCATE, ReasonCode.SURPLUS_COPY(number=maximum)
    elif record.evaluate and isinstance(proposal, KeepPlacement) and (spares := copies.rank_spares(decide)):
        goal, because = Goal.FAILBACK, _explain_failback(record, spares[0], copies)
        if not because:
            return proposal
        placement = copies.context.placement
        if spares[0].pinned_to in {*placement.unchecked, *find_delayed_nodes(copies.service, placement)}:
            return None
        is_steady = len(copies.list_counted(spares[0])) == maximum and not any(
            r.intent for r in copies.records
        )
        if not is_steady or record is not [copy for copy in copies.rank_started() if copy.evaluate][-1]:
            return None  # one copy moves at a time
    else:
        return proposal
    intent = Intent(goal=goal, origin=record.owner)
    return Stop(service=record.name, generation=record.generation, intent=intent, because=because)


def _explain_failback(record: ServiceRecord, spare: ServiceRecord, copies: CopySet) -> Reason:
    """Return why the spare should replace a started copy, or NO_REASON. A primary is never replaced."""
    if copies.is_promoted(record) or spare.failed_change:
        return NO_REASON
    placement = copies.context.placement
    here, there = copies.evaluate(record), copies.evaluate(spare)
    if there.is_last_resort:
        return NO_REASON
    node, domain = placement.names[there.nodeid], placement.domains.get(copies.service.domain or "")
    if spare.home is not None and rank_node(there) <= rank_node(here):
        return ReasonCode.HOME_UNDRAINED(node=node)
    stays = domain is None or (domain.nofailback and here.score > Score.GOOD)
    is_better = (-there.score, there.priority) < (-here.score, here.priority) and rank_node(
        there
    ) < rank_node(here)
    return ReasonCode.BETTER_NODE(node=node) if is_better and not stays else NO_REASON
