"""Reconciles the local state of each service on a node with its replicated record.

Other nodes learn of local state only when a report is delivered through the log.
"""

from collections.abc import Sequence
from enum import StrEnum
from operator import attrgetter
from typing import assert_never

from msgspec import Struct

from standfast.conf.resource_identity import Identity
from standfast.ids import NodeId, ServiceName
from standfast.services.state.handover import may_run_removed_resources
from standfast.services.state.on_fail import is_left_untouched
from standfast.services.state.proposal import (
    CleanupFailed,
    ConfirmedStopped,
    DefinitionApplied,
    FoundRunning,
    LeftoversStopped,
    PartiallyStopped,
    ProbeDelayed,
    RepairFinished,
    ServiceFact,
    ServiceMissing,
    StartStopFinished,
    StatusCheckFailed,
)
from standfast.services.state.record import (
    Flag,
    Goal,
    Intent,
    ServiceRecord,
    ServiceState,
    get_migration_target,
    is_guest,
)
from standfast.services.work.tasks import (
    AbortWork,
    ChangeService,
    MigrateService,
    ProbeService,
    ReleaseService,
    RepairService,
    ServiceTask,
    StartService,
    StopService,
    TrackDebugStart,
)
from standfast.wire.health import AgentFailure
from standfast.wire.reason_encoding import to_legacy_text

_phase = attrgetter("phase")


class Phase(StrEnum):
    """The local state of a service on this node."""

    STOPPED = "stopped"  # no resource is running
    STARTING = "starting"  # agents are starting resources
    RUNNING = "running"
    CHANGING = "changing"  # agents are applying a configuration change
    STOPPING = "stopping"  # agents are stopping resources
    REPAIRING = "repairing"  # running, while agents restart the stopped resources
    MIGRATING = "migrating"  # running, while agents move it to another node
    SEEKING = "seeking"  # probing for an instance that this node did not start
    UNCLEAN = "unclean"  # some resources may be running after a failed or aborted start
    BROKEN = "broken"  # a stop failed


class ServiceWork(Struct, frozen=True, kw_only=True):
    """The local state of one service and the result of its last task.

    `generation` is the record generation for which the last task began or ended. `definition` is the config_version
    that the service runs with; 0 means that an earlier daemon started it and the record has the version.

    `failure` describes a failed status check that is not yet in the record, and `unseen_ms` is how long the
    resource had gone unchecked. `text` is the result of the last task. `warning` is a message for the operator
    about a stop that succeeded.
    """

    name: ServiceName
    phase: Phase = Phase.STOPPED
    generation: int = -1
    definition: int = 0
    failure: str | None = None
    stopped_failure: str = ""  # the `failure` when the last stop began, which the cluster may not know of
    stopped_in_view: int | None = None  # the last `StopService.unstored_view`
    text: str = ""
    warning: str = ""
    took_ms: int = 0  # duration of the last task; 0: not measured
    given_up: bool = False  # the service's agents are being terminated
    reduced: str = ""  # why part of the service is stopped while the rest runs
    whole_again: bool = False  # the stopped part is running again without operator action
    repaired: bool = False  # whether the last repair succeeded
    unseen_ms: int = 0
    found: tuple[
        Identity, ...
    ] = ()  # the resources that an earlier daemon left, until they are stopped or changed
    outdated: bool = False  # some of the `found` resources must stop to match the configuration
    slow: str = ""  # the agent call that delays the probe or stop in progress
    unchanged: bool = False  # `definition` cannot be loaded here, so the service still runs as before
    trimmed_for: int = (
        0  # the definition for which the leftovers were stopped ahead of the rest of the change
    )
    retried_for: int = 0  # the definition for which a failed stop was last retried
    retry_delay_ms: int = 0  # the last delay that has passed since a failed stop; 0 once a stop succeeds
    is_blocked: bool = False  # the last stop has failed because storage hangs or a process cannot be killed
    is_retry_due: bool = False  # no stop has begun since that delay ended
    notified: str = ""  # the key of the last notification that began
    notifying: bool = False
    withdrawn: str = ""  # the key of the last phase of a notification barrier that this node withdrew from
    agent_failure: AgentFailure | None = None  # the latest that `text`, `failure` or `reduced` has quoted


def reconcile_service(
    record: ServiceRecord | None, work: ServiceWork, me: NodeId, *, may_start: bool, must_stop: str
) -> ServiceTask | ServiceFact | None:
    """Return the next task or report for a service on this node, or None if the local state matches the record.

    `record` is None if this node does not know the cluster state or the state has no such service. `must_stop` is
    the reason to stop all services on this node, such as loss of quorum or eviction, or "" if there is none.
    """
    if must_stop:
        return _stop_if_needed(work, work.generation, must_stop)
    if record is None:
        if is_guest(work.name) and work.phase is Phase.RUNNING:
            return ReleaseService(service=work.name)
        return _stop_if_needed(work, work.generation, "it is unknown to the cluster")
    mine = record.owner == me
    match record.state:
        case ServiceState.STARTING if mine:
            return _reconcile_starting(record, work, may_start=may_start)
        case ServiceState.STARTED if mine:
            return _reconcile_started(record, work, may_start=may_start)
        case ServiceState.STOPPING | ServiceState.RECOVERABLE if mine:
            return _reconcile_stopping(record, work)
        case ServiceState.MIGRATING if mine and get_migration_target(record) == me:
            return _reconcile_migration_target(record, work)
        case ServiceState.MIGRATING if mine and record.intent is not None:
            return _reconcile_migration_source(record, record.intent, work, may_start=may_start)
        case ServiceState.MIGRATING if get_migration_target(record) == me:
            return None  # the local state is inconclusive during an incoming migration
        case _:
            return _reconcile_not_owned(record, work, me)


def release_removed_resources(
    record: ServiceRecord, work: ServiceWork, *, must_stop: bool
) -> ChangeService | LeftoversStopped | None:
    """Return the owner's next step in releasing old resources while the service itself waits for a handover."""
    if record.removed or not may_run_removed_resources(record):
        return None
    is_running = record.state is ServiceState.STARTED and work.phase is Phase.RUNNING and work.failure is None
    is_unstarted = record.state is ServiceState.STARTING and work.phase is Phase.STOPPED
    if is_unstarted or (is_running and work.trimmed_for == record.definition):
        return LeftoversStopped(
            service=record.name, generation=record.generation, definition=record.definition
        )
    if is_running and must_stop:
        return ChangeService(
            service=record.name,
            generation=record.generation,
            definition=record.definition,
            stop_only=record.leftovers,
        )
    return None


def needs_no_reconciliation(record: ServiceRecord, work: ServiceWork, me: NodeId) -> bool:
    """Return True if the service certainly needs no task or report. This is the fast path for nearly all services."""
    if work.phase is Phase.STOPPED:
        is_coming = record.state is ServiceState.MIGRATING
        return record.owner != me and me not in record.may_run_on and not is_coming
    if record.owner != me or record.removed:
        return False
    if work.phase is Phase.STARTING:
        return record.state is ServiceState.STARTING and record.generation == work.generation
    return (
        work.phase is Phase.RUNNING
        and record.state is ServiceState.STARTED
        and (record.intent is None or record.intent.goal is not Goal.REPAIR)
        and work.failure is None
        and not work.reduced
        and not (work.whole_again and record.flags & Flag.PARTIAL)
        and (work.definition or record.running_definition) == record.definition == record.running_definition
    )


def may_run_locally(work: ServiceWork) -> bool:
    """Return True if any resource of the service may be running on this node."""
    return work.phase is not Phase.STOPPED


def count_locally_active(works: Sequence[ServiceWork]) -> int:
    """Return the number of services that may be running on this node. This is called after every event."""
    return len(works) - [*map(_phase, works)].count(Phase.STOPPED)


def _reconcile_starting(
    record: ServiceRecord, work: ServiceWork, *, may_start: bool
) -> ServiceTask | ServiceFact | None:
    """Return the owner's next task or report for a service that is to start.

    A start needs `may_start` and a fully stopped service, and runs at most once per generation. A start in progress
    for another generation is aborted. Repeating a start that a loss of quorum has ended could run the service on
    two nodes; reporting success before it runs would start its dependents too early.
    """
    generation = record.generation
    match work.phase:
        case Phase.RUNNING:
            return StartStopFinished(
                service=record.name, generation=generation, start=True, ok=True, took_ms=work.took_ms
            )
        case Phase.STARTING:
            return None if work.generation == generation else _abort_work(work)
        case Phase.CHANGING | Phase.REPAIRING | Phase.MIGRATING:
            return _abort_work(work)
        case Phase.STOPPING | Phase.SEEKING:
            return None
        case Phase.STOPPED if work.generation == generation:
            # The start for this generation was aborted and the service stopped, because quorum was lost.
            return ServiceMissing(
                service=record.name, generation=generation, text=work.text or "its start was cancelled"
            )
        case Phase.STOPPED if (
            record.removed
        ):  # it may wait for a handover from a service that now waits for it
            return ServiceMissing(
                service=record.name, generation=generation, text="it was removed before it started"
            )
        case Phase.STOPPED:
            if not may_start:
                return None
            return StartService(service=record.name, generation=generation, definition=record.definition)
        case Phase.UNCLEAN | Phase.BROKEN:
            return StartStopFinished(
                service=record.name, generation=generation, start=True, ok=False, text=work.text
            )
        case _:
            assert_never(work.phase)


def _reconcile_started(
    record: ServiceRecord, work: ServiceWork, *, may_start: bool
) -> ServiceTask | ServiceFact | None:
    """Return the owner's next task or report for a service that is recorded as started.

    A missing or failed service is only reported, because the coordinator decides on its recovery. A failure takes
    precedence over a new definition, and is withheld while the service is frozen. A false report interrupts a
    healthy service; a missing one leaves a failed service without recovery.
    """
    match work.phase:
        case Phase.STOPPED:
            return ServiceMissing(
                service=record.name, generation=record.generation, text=work.text or "it does not run"
            )
        case Phase.STARTING | Phase.MIGRATING:
            return _abort_work(work)
        case _ if record.frozen:
            # Failures are ignored while the service is frozen, and reported once it is unfrozen.
            return _restore_partial_reason(record, work)
        case Phase.UNCLEAN | Phase.BROKEN:
            return StatusCheckFailed(
                service=record.name, generation=record.generation, text=work.text or "it is unclean"
            )
        case Phase.RUNNING if work.failure is not None:
            return StatusCheckFailed(
                service=record.name,
                generation=record.generation,
                text=work.failure,
                unseen_ms=work.unseen_ms,
            )
        case Phase.RUNNING:
            return _reconcile_definition(record, work, may_start=may_start) or _reconcile_partial_failure(
                record, work
            )
        case Phase.CHANGING | Phase.STOPPING | Phase.REPAIRING | Phase.SEEKING:
            return None
        case _:
            assert_never(work.phase)


def _reconcile_migration_source(
    record: ServiceRecord, intent: Intent, work: ServiceWork, *, may_start: bool
) -> ServiceTask | ServiceFact | None:
    """On the source node, run the migration and then report whether the service left or stayed."""
    generation, target = record.generation, intent.target
    is_target_lost = target is None or target in intent.tried  # a lost target is added to `tried`
    match work.phase:
        case Phase.RUNNING if work.generation == generation or is_target_lost:
            text = work.text or "the other node is lost"
            return StartStopFinished(
                service=record.name, generation=generation, start=True, ok=True, text=text
            )
        case Phase.RUNNING:
            if target is None or not may_start:
                return None
            return MigrateService(service=record.name, generation=generation, target=target)
        case Phase.MIGRATING if work.generation == generation and not is_target_lost:
            return None
        case Phase.MIGRATING:
            return _abort_work(work)
        case Phase.CHANGING | Phase.REPAIRING:
            return None
        case _:
            return _reconcile_stopping(record, work)


def _reconcile_migration_target(record: ServiceRecord, work: ServiceWork) -> ServiceTask | ServiceFact | None:
    """On the target node, probe for a service that has left its source, and report whether it arrived."""
    generation = record.generation
    match work.phase:
        case Phase.RUNNING:
            return StartStopFinished(service=record.name, generation=generation, start=True, ok=True)
        case Phase.STOPPED if work.generation != generation:
            return ProbeService(service=record.name, generation=generation, is_expected=True)
        case Phase.STOPPED:
            text = "it did not arrive"
            return StartStopFinished(
                service=record.name, generation=generation, start=False, ok=True, text=text
            )
        case _:
            return _reconcile_stopping(record, work)


def _reconcile_definition(
    record: ServiceRecord, work: ServiceWork, *, may_start: bool
) -> ChangeService | DefinitionApplied | None:
    """Apply a new definition to a running service, touching only changed resources, and report completion."""
    wanted = record.definition
    if record.removed:
        return None
    if (work.definition or record.running_definition) != wanted:
        awaits_turn = record.pinned_to and record.running_definition != wanted and not record.may_change
        if not may_start or awaits_turn:
            return None
        return ChangeService(service=record.name, generation=record.generation, definition=wanted)
    may_hold_leftovers = record.leftovers and (work.unchanged or len(record.may_run_on) > 1)
    if record.running_definition != wanted and not may_hold_leftovers:
        return DefinitionApplied(service=record.name, generation=record.generation, definition=wanted)
    return None


def _reconcile_partial_failure(
    record: ServiceRecord, work: ServiceWork
) -> RepairService | RepairFinished | PartiallyStopped | None:
    """Return the task or report for resources of a running service that were stopped after a failure."""
    if record.intent is not None and record.intent.goal is Goal.REPAIR and not record.intent.tried:
        if work.generation != record.generation:
            return RepairService(service=record.name, generation=record.generation)
        return RepairFinished(
            service=record.name, generation=record.generation, ok=work.repaired, text=work.text
        )
    if work.reduced and not record.flags & Flag.PARTIAL:
        return PartiallyStopped(service=record.name, generation=record.generation, text=work.reduced)
    if work.whole_again and record.flags & Flag.PARTIAL:
        return PartiallyStopped(service=record.name, generation=record.generation)
    return _restore_partial_reason(record, work)


def _restore_partial_reason(record: ServiceRecord, work: ServiceWork) -> PartiallyStopped | None:
    """Report again why part of the service is stopped, if a decision has overwritten that reason.

    The reason for a failed repair is left in place.
    """
    if not work.reduced or not record.flags & Flag.PARTIAL or record.intent is not None:
        return None
    if to_legacy_text(record.because) in (work.reduced, work.text):  # as reported
        return None
    return PartiallyStopped(service=record.name, generation=record.generation, text=work.reduced)


def _reconcile_stopping(record: ServiceRecord, work: ServiceWork) -> ServiceTask | ServiceFact | None:
    """Return the owner's next task or report for a service that is to stop.

    Success is reported only when no resource runs, because another node may then start the service. Work that could
    start a resource is aborted first. A stop that failed for another generation is tried again.
    """
    generation = record.generation
    match work.phase:
        case Phase.STOPPED:
            return StartStopFinished(
                service=record.name,
                generation=generation,
                start=False,
                ok=True,
                text=work.warning,
                took_ms=work.took_ms,
            )
        case Phase.BROKEN if work.generation == generation:
            return StartStopFinished(
                service=record.name, generation=generation, start=False, ok=False, text=work.text
            )
        case Phase.STARTING | Phase.CHANGING | Phase.REPAIRING | Phase.MIGRATING:
            return _abort_work(work)
        case Phase.STOPPING | Phase.SEEKING:
            return None
        case Phase.RUNNING | Phase.UNCLEAN | Phase.BROKEN:
            return StopService(service=record.name, generation=generation, because=str(record.because))
        case _:
            assert_never(work.phase)


def _reconcile_not_owned(
    record: ServiceRecord, work: ServiceWork, me: NodeId
) -> ServiceTask | ServiceFact | None:
    """Return the next task or report for a service that this node is not assigned to run.

    `ConfirmedStopped` lets other nodes start the service, so a false one makes it run twice. It requires a stopped
    service, and a probe for a guest, which may have migrated here. Whatever runs is stopped, except after a debug
    start, when `on_fail` leaves it untouched, or when a probe has found it and the cluster may adopt it. Stopping
    those would be a needless interruption.
    """
    if record.debug_node == me and record.state is ServiceState.DISABLED:
        if work.phase is Phase.STOPPED and work.generation != record.generation:
            return TrackDebugStart(service=record.name, generation=record.generation)
        if work.phase in (Phase.UNCLEAN, Phase.RUNNING):
            return None
    if work.phase is Phase.STOPPED:
        if me not in record.may_run_on:
            return None
        if is_guest(record.name) and not record.is_new and work.generation != record.generation:
            return ProbeService(service=record.name, generation=record.generation, is_expected=False)
        return ConfirmedStopped(service=record.name, generation=record.generation)
    if is_left_untouched(record, me):
        return None
    is_probed = record.is_new or (record.owner is None and record.probed_generation == record.generation)
    if work.phase is Phase.RUNNING and is_probed and me in record.may_run_on and not record.removed:
        return FoundRunning(service=record.name, generation=record.generation)
    if work.phase is Phase.BROKEN:
        return _reconcile_failed_cleanup(record, work, me)
    if (
        work.slow
        and not work.retry_delay_ms
        and me in record.may_run_on
        and (me, work.slow) not in record.delays
    ):
        return ProbeDelayed(service=record.name, generation=record.generation, text=work.slow)
    return _stop_if_needed(work, record.generation, "it is not assigned to this node")


def _reconcile_failed_cleanup(
    record: ServiceRecord, work: ServiceWork, me: NodeId
) -> ServiceTask | ServiceFact | None:
    """Return the next task or report for a service that is not assigned here, and that this node has failed to stop."""
    if me in record.confirmed_stopped:
        because = "an operator confirmed that it is stopped"
        return StopService(
            service=record.name, generation=record.generation, because=because, is_confirmed=True
        )
    if record.state in (ServiceState.FAILED, ServiceState.DISABLED) and not record.is_new:
        return _retry_stop_if_redefined(record, work)  # the node stays in may_run_on until a stop succeeds
    return CleanupFailed(service=record.name, generation=record.generation, text=work.text)


def _retry_stop_if_redefined(record: ServiceRecord, work: ServiceWork) -> StopService | None:
    """Retry a failed stop once after each change of the service's definition, which may have corrected the cause."""
    definition = -record.definition if record.removed else record.definition
    if record.intent is not None or definition in (record.running_definition, work.retried_for):
        return None
    because = "its definition has changed since its stop failed"
    return StopService(
        service=record.name, generation=record.generation, because=because, retry_for=definition
    )


def _stop_if_needed(work: ServiceWork, generation: int, because: str) -> ServiceTask | None:
    match work.phase:
        case Phase.STOPPED | Phase.STOPPING | Phase.SEEKING | Phase.BROKEN:
            return None
        case Phase.STARTING | Phase.CHANGING | Phase.REPAIRING | Phase.MIGRATING:
            return _abort_work(work)
        case Phase.RUNNING | Phase.UNCLEAN:
            return StopService(service=work.name, generation=generation, because=because)
        case _:
            assert_never(work.phase)


def _abort_work(work: ServiceWork) -> AbortWork | None:
    return None if work.given_up else AbortWork(service=work.name)
