"""Carries out requests that concern several instances: those for a whole clone, and the relocation of a copy.

Such a request is divided into steps, which are requests for single instances. Their results accumulate in the
replicated request, so a new coordinator continues where the previous one stopped.
"""

from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from standfast.conf.instances import get_configured_name, is_copy
from standfast.ids import NodeId, ServiceName
from standfast.services.clones.copy_set import CopySet, Decide
from standfast.services.clones.planner import can_be_enabled
from standfast.services.scheduler.operator_advice import format_clusvcadm_command
from standfast.services.scheduler.placement import (
    Score,
    compute_occupancy,
    describe_verdict,
    explain_unmet_dependency,
    get_counts,
    is_dependency_met,
)
from standfast.services.scheduler.requests import START_OPERATIONS
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.proposal import (
    AddSteps,
    Answer,
    FinishOperation,
    ServiceRequest,
    StepResult,
    answer_request,
    make_step_id,
)
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.wire.operations import Code, Operation
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode

_STOP_OPERATIONS = (Operation.STOP, Operation.DISABLE)


def is_clone_request(request: ServiceRequest, context: SchedulerContext) -> bool:
    """Return True if the request must be divided into steps."""
    if request.parent or request.operation is Operation.CONFIRM_STOPPED:
        return False
    if is_copy(request.service):
        return request.operation is Operation.RELOCATE and request.service in context.placement.services
    if (
        request.operation is Operation.UNFREEZE
        and request.target is None
        and (
            request.results or any(r.name != request.service for r in _list_frozen(request.service, context))
        )
    ):
        return True  # frozen instances outlast the removal of their clone
    return request.service in get_counts(context.placement).targets.copies


def decide_clone_requests(context: SchedulerContext, decide: Decide) -> Iterator[AddSteps | Answer]:
    """Yield the next steps or the answer for the first request of each clone.

    A request to stop the whole clone cancels an earlier one that starts copies, which may be waiting for an agent.
    """
    queues: dict[str, list[ServiceRequest]] = {}
    for request in context.requests:
        if is_clone_request(request, context):
            queues.setdefault(get_configured_name(request.service), []).append(request)
    waiting = {request.parent for request in context.requests}
    for first, *later in queues.values():
        if first.operation in START_OPERATIONS and any(
            r.operation in _STOP_OPERATIONS and not r.target for r in later
        ):
            yield answer_request(first, Code.FAIL, ReasonCode.SUPERSEDED())
            continue
        for request in (first, *(request for request in later if _may_overtake(request, first))):
            if request.id not in waiting and (step := _advance(request, context, decide)):
                yield step


def enable_without_start(
    record: ServiceRecord, step: ServiceRequest, context: SchedulerContext
) -> FinishOperation | Answer | None:
    """Handle a step that enables an instance along with its whole clone; None if the usual handling applies."""
    if not step.for_whole_clone or step.operation is not Operation.ENABLE:
        return None
    if record.state is ServiceState.STARTED:
        return answer_request(step, Code.RUNNING, NO_REASON)
    if not can_be_enabled(record, context):
        return None
    because = ReasonCode.REQUESTED(operation=step.operation.value)
    return FinishOperation(
        service=record.name,
        generation=record.generation,
        state=ServiceState.STOPPED,
        request=step.id,
        because=because,
    )


def refuse_partial_freeze(
    record: ServiceRecord, request: ServiceRequest, context: SchedulerContext
) -> Answer | None:
    """Refuse to leave only one of a primary and its copy frozen: an action on the other affects the same server."""
    freezes = request.operation is Operation.FREEZE
    if (
        request.for_whole_clone
        or record.owner is None
        or not (freezes or request.operation is Operation.UNFREEZE)
    ):
        return None
    copies = CopySet(record.name, context)
    for other in copies.primaries if is_copy(record.name) else copies.records:
        if other.owner == record.owner and other.frozen == record.frozen != freezes:
            command = format_clusvcadm_command("-Z" if freezes else "-U", copies.name)
            text = ReasonCode.SAME_SERVER(
                service=record.name, name=other.name, operation=request.operation.value, command=command
            )
            return answer_request(request, Code.INVALID, text)
    return None


def _list_frozen(clone: ServiceName, context: SchedulerContext) -> list[ServiceRecord]:
    """Return the frozen records of a present or former clone, including those that are no longer configured."""
    return [r for r in context.placement.records if r.frozen and get_configured_name(r.name) == clone]


def _may_overtake(request: ServiceRequest, first: ServiceRequest) -> bool:
    """Return True for a request that can end the first one's wait: an unfreeze, or one for a single copy."""
    if request.operation is Operation.UNFREEZE and first.operation is not Operation.FREEZE:
        return True
    return request.target is not None and request.operation is not Operation.RELOCATE


def _advance(request: ServiceRequest, context: SchedulerContext, decide: Decide) -> AddSteps | Answer | None:
    """Return the next steps of a request for a clone, its answer, or None to wait.

    Progress is read from the request's results and the records, so that a new coordinator can continue. A stop or
    disable of the whole clone handles the primary roles before the copies, and a restart takes one copy at a time.
    Another order could leave a primary without its standbys, or interrupt all copies at once.
    """
    operation = request.operation
    if operation is Operation.UNFREEZE and request.target is None:
        return _unfreeze_all(request, context)
    copies = CopySet(request.service, context)
    if operation is Operation.MIGRATE:
        return answer_request(request, Code.INVALID, ReasonCode.NOT_MIGRATABLE())
    if request.target is not None or operation is Operation.RELOCATE:
        if request.results:
            result = next(_iter_failures(request), request.results[-1])
            return answer_request(request, result.code, result.text, result.owner)
        if operation is Operation.RELOCATE:
            return _begin_relocation(request, copies)
        steps = _add_steps(request, filter(None, [copies.get_copy(request.target)]))
        return steps or answer_request(request, Code.NODE_DEAD, ReasonCode.TARGET_OFFLINE())
    instances = [*copies.primaries, *copies.records]
    # The ordinary service that the clone has replaced keeps its record while it is frozen or cannot be stopped.
    former = [*filter(None, [get_counts(copies.context.placement).get_record(copies.name)])]
    if not request.results and (refusal := _refuse(request, instances, copies.context)):
        return refusal
    match operation:
        case Operation.ENABLE:
            return _add_steps(request, instances) or _finish_enable(request, copies, decide)
        case Operation.RESTART:
            return _restart_next_copy(request, copies, decide)
        case Operation.CONVALESCE:
            steps = _add_steps(request, (copy for copy in copies.started if copy.is_partial))
        case Operation.STOP | Operation.DISABLE:
            leftover = [
                record for record in former if operation is Operation.DISABLE and record.owner is None
            ]
            steps = _add_steps(request, copies.primaries) or _add_steps(request, copies.records + leftover)
        case _:
            steps = _add_steps(request, instances + [record for record in former if record.frozen])
    return steps or _summarize(request)


def _unfreeze_all(request: ServiceRequest, context: SchedulerContext) -> AddSteps | Answer:
    """Unfreeze all instances, also those that a configuration change has removed while they were frozen."""
    counts = get_counts(context.placement)
    records = {record.name: record for record in _list_frozen(request.service, context)}
    if request.service in counts.targets.copies:
        copies = CopySet(request.service, context)
        records |= {record.name: record for record in (*copies.primaries, *copies.records)}
    return _add_steps(request, records.values()) or _summarize(request)


def _refuse(
    request: ServiceRequest, affected: Iterable[ServiceRecord], context: SchedulerContext
) -> Answer | None:
    """Refuse a request before its first step, rather than carry out a part of it."""
    if request.operation is Operation.FREEZE:
        return None
    if frozen := next((record for record in affected if record.frozen), None):
        return answer_request(request, Code.FROZEN, _attribute(frozen.name, ReasonCode.IS_FROZEN()))
    if context.locked and request.operation in START_OPERATIONS:
        return answer_request(request, Code.AGAIN, ReasonCode.SERVICES_LOCKED())
    return None


def _add_steps(
    request: ServiceRequest, records: Iterable[ServiceRecord], target: NodeId | None = None
) -> AddSteps | None:
    """Return a step for each of these instances that has not had one, or None if all have."""
    done = {result.service for result in request.results}
    is_whole = request.target is None and request.operation is not Operation.RELOCATE
    steps = tuple(
        replace(
            request,
            id=make_step_id(request.id, number),
            service=name,
            target=target,
            results=(),
            for_whole_clone=is_whole,
        )
        for number, name in enumerate((r.name for r in records if r.name not in done), len(request.results))
    )
    because = ReasonCode.REQUESTED(operation=request.operation.value)
    return AddSteps(request=request.id, steps=steps, because=because) if steps else None


def _iter_failures(request: ServiceRequest) -> Iterator[StepResult]:
    return (result for result in request.results if result.code not in (Code.SUCCESS, Code.RUNNING))


def _attribute(instance: str, cause: Reason) -> Reason:
    return ReasonCode.ABOUT_INSTANCE(service=instance, cause=cause)


def _describe_result(result: StepResult) -> Reason:
    return result.text or ReasonCode.TEXT(text=result.code.name.lower())


def _summarize(request: ServiceRequest) -> Answer:
    """Answer with the first failed step, or with the first warning if no step has failed."""
    worst = min(_iter_failures(request), key=lambda result: result.code is Code.WARNING, default=None)
    if worst is None:
        return answer_request(request, Code.SUCCESS, NO_REASON)
    return answer_request(request, worst.code, _attribute(worst.service, _describe_result(worst)))


def _finish_enable(request: ServiceRequest, copies: CopySet, decide: Decide) -> Answer | None:
    """Answer once the scheduler has started as many copies as it can. A retry of a failed start is not awaited."""
    if any(copy.retry_at_ms is None and copies.is_in_transition(copy, decide) for copy in copies.records):
        return None
    if any(_iter_failures(request)) or len(copies.started) >= copies.clone.copies:
        return _summarize(request)
    if failed := next((r for r in copies.records if r.retry_at_ms or r.state is ServiceState.FAILED), None):
        return answer_request(request, Code.FAIL, _attribute(failed.name, failed.because))
    if copies.started:
        return _summarize(request)
    first = min(copies.records, key=lambda copy: copy.pinned_to not in copies.context.placement.online)
    why = _attribute(first.name, _explain_unusable_target(first, first, copies) or first.because)
    return answer_request(request, Code.FAIL, ReasonCode.COPY_NOT_STARTED(reason=why))


def _restart_next_copy(request: ServiceRequest, copies: CopySet, decide: Decide) -> AddSteps | Answer | None:
    """Restart the started copies one at a time, stalled secondaries first and primaries last, until one fails.

    A primary whose demotion could lose data is left out. The answer then names its node, on which the daemon that
    has received the request restarts the server in place.
    """
    if failure := next(_iter_failures(request), None):
        text = ReasonCode.RESTARTS_ABANDONED(cause=_describe_result(failure))
        return answer_request(request, failure.code, _attribute(failure.service, text))
    if not copies.is_settled(decide):
        return None
    done = {result.service for result in request.results}
    if not done and not copies.started:
        return answer_request(request, Code.INVALID, ReasonCode.NO_COPY_RUNNING())
    remaining = sorted(
        (r for r in copies.started if r.name not in done),
        key=lambda copy: (not copy.may_change, copy.frozen or not copies.describe_stall(copy)),
    )
    if broken := next((copy for copy in copies.list_broken_copies() if copy.name in done), None):
        text = ReasonCode.FAILED_AFTER_RESTART(cause=broken.because)
        text = ReasonCode.RESTARTS_ABANDONED(cause=text) if remaining else text
        return answer_request(request, Code.FAIL, _attribute(broken.name, text))
    restarted = [copy for copy in copies.started if copy.name in done]
    for copy in restarted if remaining else ():
        if fallback := copies.context.fallback_copies.get(copy.name):
            text = ReasonCode.RESTARTS_ABANDONED(cause=ReasonCode.TEXT(text=fallback))
            return answer_request(request, Code.FAIL, _attribute(copy.name, text))
    if lagging := copies.list_unserving_copies(restarted) + copies.list_lagging_standbys(
        restarted if remaining else ()
    ):
        if stalled := next(filter(copies.describe_stall, lagging), None):
            effect = ", so the remaining copies were not restarted" if remaining else ""
            text = ReasonCode.TEXT(
                text=f"it does not {copies.recovery_verb}{effect}: {copies.describe_stall(stalled)}"
            )
            return answer_request(request, Code.FAIL, _attribute(stalled.name, text))
        return None
    if len(remaining) == 1 and remaining[0].name in copies.context.in_place_copies:
        return answer_request(request, Code.SUCCESS, NO_REASON, remaining[0].owner)
    return _add_steps(request, remaining[:1]) or _summarize(request)


def _begin_relocation(request: ServiceRequest, copies: CopySet) -> AddSteps | Answer | None:
    """Move the named copy or, for a whole clone, its only primary or only running copy."""
    named = [copy for copy in copies.records if copy.name == request.service]
    choices = named or copies.primaries or copies.started
    if len(choices) != 1:
        names = ", ".join(record.name for record in choices)
        text = ReasonCode.MOVE_IS_AMBIGUOUS(names=names) if choices else ReasonCode.NO_COPY_RUNNING()
        return answer_request(request, Code.INVALID, text)
    (source,) = choices
    if source.pinned_to is None:
        return _add_steps(request, choices, request.target)
    if refusal := _refuse(request, choices, copies.context):
        return refusal
    if source not in copies.started:
        is_lost = source.owner in copies.context.victims
        text = ReasonCode.OWNER_NOT_FENCED() if is_lost else ReasonCode.WRONG_STATE(state=source.state.value)
        return answer_request(request, Code.FENCING if is_lost else Code.INVALID, text)
    offered = [copy for copy in copies.records if request.target in (None, copy.pinned_to)]
    usable = [copy for copy in offered if not _explain_unusable_target(copy, source, copies)]
    if not usable:
        text = ReasonCode.NO_OTHER_NODE()
        if len(offered) == 1:
            text = _attribute(offered[0].name, _explain_unusable_target(offered[0], source, copies))
        return answer_request(request, Code.RELOCATE_FAILED, text, source.owner)
    target = min(usable, key=copies.rank_spare)
    return _add_steps(request, (source, target), target.pinned_to)


def _explain_unusable_target(copy: ServiceRecord, source: ServiceRecord, copies: CopySet) -> Reason:
    """Return why a copy could not start once the source has stopped, or NO_REASON."""
    placement = copies.context.placement
    service, verdict = placement.services[copy.name], copies.evaluate(copy)
    if copy.state is not ServiceState.STOPPED or copy.frozen:
        return ReasonCode.IS_FROZEN() if copy.frozen else ReasonCode.WRONG_STATE(state=copy.state.value)
    if copy.pinned_to in placement.drained:
        return ReasonCode.OWNER_DRAINED()
    if verdict.score is Score.ILLEGAL:
        return ReasonCode.TEXT(text=describe_verdict(service, verdict, lambda: compute_occupancy(placement)))
    if copy.may_run_on or copies.is_full_without(source):
        return ReasonCode.COPY_STOP_UNCONFIRMED()
    return (
        NO_REASON if is_dependency_met(service, placement) else explain_unmet_dependency(service, placement)
    )
