"""State transitions of a service record, caused by decisions, node reports and node departures.

Every node computes the same result.
"""

from typing import assert_never

from msgspec.structs import replace

from standfast.ids import NodeId
from standfast.services.state import proposal as service_proposal
from standfast.services.state.failed_stop import remember_stop_goal
from standfast.services.state.handover import clear_finished_handover
from standfast.services.state.interruption import clear_finished_interruption
from standfast.services.state.proposal import Answer, ServiceFact, ServiceProposal
from standfast.services.state.record import (
    RUNNING_STATES,
    Flag,
    Goal,
    Intent,
    ServiceRecord,
    ServiceState,
    add_possible_host,
    get_migration_target,
    remove_possible_host,
)
from standfast.wire.reasons import Reason, ReasonCode


def apply_service_proposal(
    record: ServiceRecord, proposal: ServiceProposal, wall_s: int
) -> ServiceRecord | None:
    """Apply an accepted proposal to its record, ignoring a stale one. Return None if the record is to be deleted."""
    if isinstance(proposal, Answer | service_proposal.AddSteps) or proposal.generation != record.generation:
        return record
    following = record.generation + 1
    match proposal:
        case service_proposal.Start():
            return replace(
                add_possible_host(record, proposal.owner),
                state=ServiceState.STARTING,
                owner=proposal.owner,
                generation=following,
                intent=proposal.intent,
                because=proposal.because,
                transition_s=wall_s,
                restarts=record.restarts + 1 if proposal.count_restart else 0,
                failures_ms=proposal.failures_ms,
                flags=record.flags & int(Flag.FROZEN),
                parked=False,
                retry_at_ms=None,
                evaluate=record.evaluate - proposal.seen,
                home=None,
                running_definition=record.definition,
                may_change=False,
                confirmed_stopped=(),
            )
        case service_proposal.Stop():
            recovering = proposal.intent.goal is Goal.RECOVER
            return replace(
                record,
                state=ServiceState.RECOVERABLE if recovering else ServiceState.STOPPING,
                owner=record.owner if proposal.owner is None else proposal.owner,
                generation=following,
                intent=proposal.intent,
                because=proposal.because,
                transition_s=wall_s,
            )
        case service_proposal.Migrate(target=target):
            return replace(
                add_possible_host(record, target),
                state=ServiceState.MIGRATING,
                generation=following,
                intent=replace(proposal.intent, target=target),
                because=proposal.because,
                evaluate=record.evaluate - proposal.seen,
                home=None,
            )
        case service_proposal.ProbeNodes():
            for nodeid in proposal.nodes:
                record = add_possible_host(record, nodeid)
            return replace(record, generation=following, probed_generation=following)
        case service_proposal.FinishOperation():
            state = record.state if proposal.state is None else proposal.state
            is_inactive = state not in RUNNING_STATES
            return replace(
                record,
                state=state,
                generation=following,
                intent=None,
                because=proposal.because,
                parked=proposal.parked,
                retry_at_ms=proposal.retry_at_ms,
                owner=None if is_inactive else record.owner,
                last_owner=record.owner if is_inactive and record.owner is not None else record.last_owner,
                transition_s=record.transition_s if state is record.state else wall_s,
            )
        case service_proposal.Freeze():
            flags = record.flags | Flag.FROZEN if proposal.frozen else record.flags & ~Flag.FROZEN
            return replace(record, flags=int(flags), because=proposal.because)
        case service_proposal.ResetFailures():
            return replace(record, restarts=0, failures_ms=(), retry_at_ms=None, is_unproven=False)
        case service_proposal.ConfirmStop():
            return replace(
                record, confirmed_stopped=tuple(n for n in record.may_run_on if n in proposal.nodes)
            )
        case service_proposal.Repair():
            return replace(
                record,
                generation=following,
                intent=Intent(goal=Goal.REPAIR, request=proposal.request, origin=record.owner),
                because=proposal.because,
            )
        case service_proposal.ChangeCopy():
            return replace(record, may_change=record.running_definition != record.definition)
        case service_proposal.ForgetService():
            return None
        case service_proposal.KeepPlacement():
            rest = record.evaluate - proposal.seen
            return replace(
                record, evaluate=rest, home=record.home if rest else None, passed_over=proposal.passed_over
            )
        case _:
            assert_never(proposal)


def apply_service_report(
    record: ServiceRecord, fact: ServiceFact, sender: NodeId, wall_s: int
) -> ServiceRecord:
    """Apply a node's report to the record, ignoring reports for another generation or from the wrong node.

    A node leaves `may_run_on` here only by its own report that nothing of the service runs on it. Reports are repeated,
    so applying one twice changes nothing.
    """
    if fact.generation != record.generation:
        return record
    match fact:
        case service_proposal.StartStopFinished():
            return (
                _apply_start_stop_result(record, fact, sender, wall_s) if record.owner == sender else record
            )
        case (
            service_proposal.DefinitionApplied()
            | service_proposal.StatusCheckFailed()
            | service_proposal.PartiallyStopped()
        ):
            is_running_there = record.state is ServiceState.STARTED and record.owner == sender
            return _apply_running_report(record, fact, wall_s) if is_running_there else record
        case service_proposal.ServiceMissing():
            if record.state not in (ServiceState.STARTED, ServiceState.STARTING) or record.owner != sender:
                return record
            return mark_gone_from_node(record, sender, ReasonCode.TEXT(text=fact.text), wall_s)
        case service_proposal.FoundRunning():
            is_probed = record.owner is None and record.probed_generation == record.generation
            return _adopt_probed_guest(record, sender) if is_probed else adopt_running_service(record, sender)
        case service_proposal.ConfirmedStopped():
            if record.state in RUNNING_STATES and sender in (record.owner, get_migration_target(record)):
                return record
            return remove_possible_host(record, sender)
        case service_proposal.CleanupFailed():
            return _apply_cleanup_failure(record, sender, fact.text, wall_s)
        case service_proposal.RepairFinished():
            return _apply_repair_result(record, fact) if record.owner == sender else record
        case service_proposal.LeftoversStopped():
            is_current = record.may_run_on == (sender,) and fact.definition == record.definition
            return replace(record, leftovers=()) if is_current and not record.removed else record
        case service_proposal.InterruptionReported():
            is_due = record.owner == sender and record.change_interrupts
            return replace(record, interrupted=fact.is_active) if is_due else record
        case service_proposal.ProbeDelayed():
            return replace(record, delays=tuple(sorted({**dict(record.delays), sender: fact.text}.items())))
        case _:
            assert_never(fact)


def _apply_start_stop_result(
    record: ServiceRecord, fact: service_proposal.StartStopFinished, owner: NodeId, wall_s: int
) -> ServiceRecord:
    """Apply the owner's result of a start, a stop or a migration, unless the record no longer waits for it."""
    if (target := get_migration_target(record)) is not None:
        return _apply_migration_report(record, fact, owner, target, wall_s)
    if fact.start and record.state is ServiceState.STARTING:
        record = replace(record, start_ms=fact.took_ms or record.start_ms)
        if fact.ok:
            return _mark_started(record)
        return _begin_recovery(record, ReasonCode.START_FAILED(text=fact.text), wall_s)
    if not fact.start and record.state in _STOPPING:
        record = replace(record, stop_ms=fact.took_ms or record.stop_ms)
        return mark_stopped(record, wall_s) if fact.ok else _apply_failed_stop(record, fact.text, wall_s)
    return record


def _apply_running_report(
    record: ServiceRecord,
    fact: service_proposal.DefinitionApplied
    | service_proposal.StatusCheckFailed
    | service_proposal.PartiallyStopped,
    wall_s: int,
) -> ServiceRecord:
    """Apply the owner's report on a service that is started."""
    match fact:
        case service_proposal.DefinitionApplied():
            if fact.definition != record.definition:
                return record
            if record.awaits_restart:
                record = replace(record, transition_s=wall_s)
            return replace(record, running_definition=fact.definition, restarts=0, failures_ms=())
        case service_proposal.StatusCheckFailed():
            if record.frozen:
                return record
            return _begin_recovery(record, ReasonCode.CHECK_FAILED(text=fact.text), wall_s)
        case service_proposal.PartiallyStopped():
            if not fact.text:
                flags = record.flags & ~int(Flag.PARTIAL)
                return replace(record, flags=flags, because=ReasonCode.PART_RUNS_AGAIN())
            return replace(
                record, flags=record.flags | int(Flag.PARTIAL), because=ReasonCode.TEXT(text=fact.text)
            )
        case _:
            assert_never(fact)


def is_late_failure_report(
    record: ServiceRecord, fact: service_proposal.StatusCheckFailed, sender: NodeId
) -> bool:
    """Whether the cluster decided to move or restart a service just before its owner's failure report arrived."""
    intent = record.intent
    is_automatic = intent is not None and intent.request is None and intent.goal in _STARTS_AGAIN
    is_next = record.state is ServiceState.STOPPING and record.generation == fact.generation + 1
    return is_automatic and is_next and record.owner == sender


def apply_late_failure_report(
    record: ServiceRecord, fact: service_proposal.StatusCheckFailed
) -> ServiceRecord:
    """Turn the stop in progress into the first step of a recovery, so that the recovery policy applies."""
    return replace(
        record,
        state=ServiceState.RECOVERABLE,
        intent=Intent(goal=Goal.RECOVER, origin=record.owner),
        because=ReasonCode.CHECK_FAILED(text=fact.text),
    )


def update_state_dependent_fields(before: ServiceRecord, after: ServiceRecord) -> ServiceRecord:
    """Update what depends on a record's state, after a node has reported on the service or has departed."""
    after = clear_finished_interruption(clear_finished_handover(remember_stop_goal(before, after)))
    if after.may_change or after.failed_change or is_restarting_for_change(before):
        after = _track_rolling_change(before, after)
    if (
        after.is_unproven
        and after.state is ServiceState.STARTED
        and after.running_definition == after.definition
    ):
        after = replace(after, is_unproven=False)
    if after.confirmed_stopped:
        after = replace(
            after, confirmed_stopped=tuple(n for n in after.confirmed_stopped if n in after.may_run_on)
        )
    if not after.delays:
        return after
    delays = tuple((n, text) for n, text in after.delays if n in after.may_run_on and n != after.owner)
    return replace(after, delays=delays)


def is_restarting_for_change(record: ServiceRecord) -> bool:
    """Return True if a copy is being stopped or started in order to apply a new definition."""
    if record.pinned_to is None or record.intent is None:
        return False
    return ReasonCode.COPY_CHANGE_DUE() in (record.because, record.because.arguments.get("reason"))


def _track_rolling_change(before: ServiceRecord, after: ServiceRecord) -> ServiceRecord:
    """End a copy's turn to apply a new definition, and remember a failure until the copy has started again."""
    if after.state is ServiceState.STARTED:
        is_pending = after.may_change and after.running_definition != after.definition
        return replace(after, may_change=is_pending, failed_change=0)
    has_failed = after.state is not before.state and after.state in (
        ServiceState.RECOVERABLE,
        ServiceState.FAILED,
    )
    return replace(
        after, may_change=False, failed_change=after.definition if has_failed else after.failed_change
    )


def mark_stopped(record: ServiceRecord, wall_s: int) -> ServiceRecord:
    """Return the record after the owner has reported a complete stop."""
    owner = record.owner
    assert owner is not None
    goal = Goal.STOP if record.intent is None else record.intent.goal
    following = {
        Goal.STOP: ServiceState.STOPPED,
        Goal.DISABLE: ServiceState.DISABLED,
        Goal.RECOVER: ServiceState.RECOVERING,
        Goal.START: ServiceState.RECOVERING,
    }.get(goal, ServiceState.STOPPED)
    return replace(
        remove_possible_host(record, owner),
        state=following,
        owner=None,
        last_owner=owner,
        generation=record.generation + 1,
        transition_s=wall_s,
        parked=goal is Goal.STOP,
        flags=record.flags & int(Flag.FROZEN),
    )


def mark_gone_from_node(record: ServiceRecord, nodeid: NodeId, reason: Reason, wall_s: int) -> ServiceRecord:
    """Return the record after a node was fenced, rebooted, left, or reported that it does not run the service.

    An operation requested by an operator continues; an automatic one is decided again. A guest that was migrating
    from the node may have reached its target. A guest that was migrating to the node stays on its source.
    """
    record = remove_possible_host(record, nodeid)
    if record.state is ServiceState.MIGRATING and record.owner != nodeid:
        return mark_migration_target_lost(record, nodeid)
    if record.owner == nodeid and get_migration_target(record) in record.may_run_on:
        return _transfer_to_target(record, reason)
    if record.owner != nodeid or record.state not in RUNNING_STATES:
        return record
    intent = record.intent
    goal = None if intent is None else intent.goal
    stops = record.state in _STOPPING
    state = ServiceState.DISABLED if stops and goal is Goal.DISABLE else ServiceState.STOPPED
    kept = intent if intent is not None and intent.request is not None else None
    if kept is not None and kept.goal is Goal.MIGRATE:
        kept = replace(kept, last_resort=True)
    if kept is not None and kept.goal is Goal.REPAIR:
        kept = replace(kept, goal=Goal.START)
    return replace(
        record,
        state=state,
        owner=None,
        last_owner=nodeid,
        generation=record.generation + 1,
        transition_s=wall_s,
        parked=stops and goal is Goal.STOP,
        intent=kept,
        because=reason,
    )


def apply_not_running_report(
    record: ServiceRecord, nodeid: NodeId, reason: Reason, wall_s: int
) -> ServiceRecord:
    """Apply a node's report that it does not run the service, unless the service is still migrating to that node."""
    if record.owner != nodeid and get_migration_target(record) == nodeid:
        return record
    return mark_gone_from_node(record, nodeid, reason, wall_s)


def mark_migration_target_lost(record: ServiceRecord, nodeid: NodeId) -> ServiceRecord:
    """Return the record with its migration marked as failed if the lost node was the target."""
    intent = record.intent
    if (
        intent is None
        or record.owner == nodeid
        or get_migration_target(record) != nodeid
        or nodeid in intent.tried
    ):
        return record
    return replace(record, intent=replace(intent, tried=(*intent.tried, nodeid)))


def adopt_running_service(record: ServiceRecord, nodeid: NodeId) -> ServiceRecord:
    """Apply a node's report that it runs the service.

    The node becomes the owner if the service has none and is allowed to run. Otherwise the node must stop it.
    """
    if record.owner == nodeid and record.state in RUNNING_STATES:
        return add_possible_host(record, nodeid)
    is_inactive = (record.state is ServiceState.STOPPED and not record.parked) or record.is_new
    free = record.owner is None and is_inactive and record.is_allowed_on(nodeid)
    if free and record.intent is None and not record.removed:
        # Unknown: the owner compares the running resources with the configuration.
        return replace(
            add_possible_host(record, nodeid),
            state=ServiceState.STARTED,
            owner=nodeid,
            generation=record.generation + 1,
            running_definition=0,
            because=ReasonCode.FOUND_RUNNING(),
        )
    return add_possible_host(record, nodeid)


_STARTS_AGAIN = frozenset({Goal.RELOCATE, Goal.FAILBACK, Goal.RECONFIGURE})
_STOPPING = frozenset({ServiceState.STOPPING, ServiceState.RECOVERABLE})


def _mark_started(record: ServiceRecord) -> ServiceRecord:
    return replace(record, state=ServiceState.STARTED)


def _apply_migration_report(
    record: ServiceRecord,
    fact: service_proposal.StartStopFinished,
    sender: NodeId,
    target: NodeId,
    wall_s: int,
) -> ServiceRecord:
    """Apply a migration report: first the source reports whether the guest left, then the target whether it arrived."""
    if not fact.ok:
        return _apply_failed_stop(record, fact.text, wall_s)
    because = ReasonCode.TEXT(text=fact.text) or record.because
    if fact.start:
        stays = record if sender == target else mark_migration_target_lost(record, target)
        return replace(_mark_started(stays), generation=record.generation + 1, because=because)
    return mark_gone_from_node(record, sender, because, wall_s)


def _transfer_to_target(record: ServiceRecord, reason: Reason) -> ServiceRecord:
    """Make the migration target the owner. It probes for the guest, which runs either there or nowhere."""
    return replace(
        record,
        owner=get_migration_target(record),
        last_owner=record.owner,
        generation=record.generation + 1,
        failures_ms=(),
        because=reason,
    )


def _adopt_probed_guest(record: ServiceRecord, nodeid: NodeId) -> ServiceRecord:
    """Adopt a service that was about to be started, but had been migrated to the node or started there manually."""
    return replace(
        add_possible_host(record, nodeid),
        state=ServiceState.STARTED,
        owner=nodeid,
        generation=record.generation + 1,
        intent=record.intent if record.intent is not None and record.intent.request is not None else None,
        parked=False,
        running_definition=record.definition,
        because=ReasonCode.FOUND_BY_PROBE(),
    )


def _begin_recovery(record: ServiceRecord, reason: Reason, wall_s: int) -> ServiceRecord:
    """Handle a failed start or status check: the owner stops the remaining resources, and recovery follows."""
    owner = record.owner
    assert owner is not None
    starting = record.state is ServiceState.STARTING
    if record.intent is not None and starting:
        intent = replace(record.intent, tried=(*record.intent.tried, owner))
    else:
        # A started service may still have a fulfilled but unanswered request; the recovery takes it over.
        intent = Intent(
            goal=Goal.RECOVER,
            origin=owner,
            request=None if record.intent is None else record.intent.request,
        )
    return replace(
        record,
        state=ServiceState.RECOVERABLE,
        generation=record.generation + 1,
        intent=intent,
        transition_s=wall_s,
        because=reason,
    )


def _apply_repair_result(record: ServiceRecord, fact: service_proposal.RepairFinished) -> ServiceRecord:
    """Apply the result of a repair. A failure is stored in `intent.tried`, which determines the request's answer."""
    intent = record.intent
    if record.state is not ServiceState.STARTED or intent is None or intent.goal is not Goal.REPAIR:
        return record
    if fact.ok:
        flags = record.flags & ~int(Flag.PARTIAL)
        return replace(record, flags=flags, intent=replace(intent, goal=Goal.START))
    owner = record.owner
    assert owner is not None
    return replace(record, intent=replace(intent, tried=(owner,)), because=ReasonCode.TEXT(text=fact.text))


def _apply_cleanup_failure(record: ServiceRecord, nodeid: NodeId, text: str, wall_s: int) -> ServiceRecord:
    record = add_possible_host(record, nodeid)
    is_inactive = record.state in (ServiceState.STOPPED, ServiceState.RECOVERING) or record.is_new
    if record.owner is not None or not is_inactive:
        return record
    return replace(
        record,
        state=ServiceState.FAILED,
        debug_node=None,
        last_owner=nodeid,
        generation=record.generation + 1,
        transition_s=wall_s,
        because=ReasonCode.PART_NOT_STOPPED(text=text),
    )


def _apply_failed_stop(record: ServiceRecord, text: str, wall_s: int) -> ServiceRecord:
    """Mark the service failed after a failed stop, or disabled if it had already failed and is being disabled."""
    forced = record.intent is not None and record.intent.goal is Goal.DISABLE and record.intent.last_resort
    return replace(
        record,
        state=ServiceState.DISABLED if forced else ServiceState.FAILED,
        debug_node=None,
        owner=None,
        last_owner=record.owner,
        generation=record.generation + 1,
        restarts=0,
        transition_s=wall_s,
        because=ReasonCode.STOP_FAILED(text=text),
    )
