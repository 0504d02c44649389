"""Tracks one node's local work: services, fencing attempts, configuration writes and operator requests.

This state is not replicated. The daemon or the simulator reports when work begins and ends.
"""

from collections.abc import Collection
from typing import assert_never

from msgspec import Struct, field
from msgspec.structs import replace

from standfast.cluster import participant_effects as effects
from standfast.cluster.directories.records import CopyReport
from standfast.cluster.health_entries import Remark
from standfast.cluster.maintenance.survey import Survey
from standfast.cluster.participant_effects import Task
from standfast.cluster.participant_events import (
    DlmPhase,
    DlmPhaseChanged,
    HealthChecked,
    InventoryCompleted,
    LinksAndMountsChecked,
    ManagerSwitched,
)
from standfast.cluster.replication.epoch import Epoch
from standfast.cluster.state import OperatorRequest
from standfast.decoding import collapse_to_line
from standfast.fencing.device_checks import CheckReport
from standfast.fencing.domain import AttemptId, CancelAttempt, StartAttempt
from standfast.ids import ServiceName
from standfast.services.state.sorted_records import find_by_name, upsert_record
from standfast.services.work import tasks
from standfast.services.work.reconcile import Phase, ServiceWork
from standfast.wire.control.fencing import AgentRun
from standfast.wire.endpoints import EndpointResults
from standfast.wire.readiness import ServiceResult
from standfast.wire.resource_state import ResourceState
from standfast.wire.storage import StorageItem

_ServiceWorkTask = tasks.ServiceTask | tasks.InitializeService | tasks.NotifyCopy

WRITE_RETRY_MS = 5_000  # delay before a failed write is retried
# Limits a service's failure reason, so that the state fits into a log entry even if all services have failed.
REASON_CHARS_MAX = 300
FINDINGS_CHARS_MAX = 2000  # limits the reason why this node rejects a configuration


class FenceAttemptWork(Struct, frozen=True, kw_only=True):
    """One fencing attempt by this node. `fenced` is None while the agents are running.

    `giving_back` is True while the agents have yet to power the victim on again.
    """

    id: AttemptId
    fenced: bool | None = None
    text: str = ""
    runs: tuple[AgentRun, ...] = ()
    took_ms: int = 0
    giving_back: bool = False
    deferral: str = ""  # as in `Victim`


class NodeWork(Struct, frozen=True, kw_only=True):
    """All local work of one node. A service that is missing from `services` has not been probed here yet."""

    services: tuple[ServiceWork, ...] = ()
    attempts: tuple[FenceAttemptWork, ...] = ()
    fenced: tuple[FenceAttemptWork, ...] = ()  # the last success per victim, possibly not fully reported yet
    inventory_asked: bool = False
    inventory_taken: bool = False
    # The startup configuration, while the cluster may still accept it.
    startup_offer: effects.OfferConfig | None = field(default=None, name="brought")
    offering: bool = False
    offer_again_ms: int | None = None
    staged: str = ""  # the request whose configuration is staged
    staging: str = ""  # the request whose configuration is being staged
    stage_failed: str = ""  # the request that this node failed to stage
    stage_failure: str = ""
    disk_version: int = 0
    writing: int | None = None
    write_failure: str = ""
    write_failed: int = 0  # the version that `write_failure` refers to
    write_again_ms: int | None = None
    epoch_kept: Epoch = Epoch()
    keeping: Epoch | None = None
    keep_again_ms: int | None = None
    stop_again_ms: dict[ServiceName, int] = {}  # when each failed stop is retried
    asked: tuple[OperatorRequest, ...] = ()
    remarks: tuple[Remark, ...] | None = None  # this node's health warnings; None: not checked yet
    storage: tuple[StorageItem, ...] = ()
    resources: tuple[ResourceState, ...] = ()
    has_alert_service: bool = False
    # a fingerprint of the local links and mounts; "": not checked yet
    links_and_mounts: str = field(default="", name="surroundings")
    manager_stopped: bool = False
    readiness: tuple[ServiceResult, ...] | None = None  # None: not checked yet
    awaits_readiness: bool = False  # as in Member
    directories: tuple[CopyReport, ...] = ()
    dlm: DlmPhase | None = None  # None: this daemon has not dealt with the lock manager
    endpoints: dict[ServiceName, EndpointResults] = {}
    armed_plans: tuple[str, ...] = ()  # digests of the self-fencing plans that the watcher enforces
    is_disarmed: bool = False  # the watcher has reported that it has no plan
    uses_locks: bool = False
    is_suspended: bool = False  # for maintenance
    surveying: bool = False
    survey: Survey | None = None
    stopped_frozen: tuple[ServiceName, ...] = ()  # those that this emergency stop has given an initial stop
    has_unmanaged_services: bool = False  # the survey found one that no daemon has started
    checked: CheckReport | None = None  # the result of the last fence device check

    def get_service(self, name: ServiceName) -> ServiceWork:
        """Return the local state of a service. An unknown service counts as stopped."""
        return find_by_name(self.services, name) or ServiceWork(name=name)


def put_service_work(own_work: NodeWork, work: ServiceWork) -> NodeWork:
    """Return the node's work with the entry for one service replaced or added."""
    return replace(own_work, services=upsert_record(own_work.services, work))


def put_fence_attempt(own_work: NodeWork, work: FenceAttemptWork) -> NodeWork:
    """Return the node's work with one fencing attempt replaced or added."""
    others = tuple(a for a in own_work.attempts if a.id != work.id)
    return replace(own_work, attempts=tuple(sorted((*others, work), key=lambda a: a.id)))


def record_fence_result(own_work: NodeWork, ended: FenceAttemptWork) -> NodeWork:
    """Record the result of a fencing attempt. The result of a cancelled attempt is kept only if it succeeded."""
    if any(a.id == ended.id for a in own_work.attempts):
        own_work = put_fence_attempt(own_work, ended)
    if ended.fenced and not ended.giving_back:
        others = (a for a in own_work.fenced if a.id[0] != ended.id[0])
        own_work = replace(own_work, fenced=(*others, ended))
    return own_work


def remove_fence_attempt(own_work: NodeWork, attempt_id: AttemptId) -> NodeWork:
    """Return the node's work with one fencing attempt removed."""
    return replace(own_work, attempts=tuple(a for a in own_work.attempts if a.id != attempt_id))


def mark_services_probed(own_work: NodeWork, services: Collection[ServiceName]) -> NodeWork:
    """Mark services as probed when an inventory begins, since the inventory will detect any that are running."""
    known = {w.name for w in own_work.services}
    added = (ServiceWork(name=name) for name in services if name not in known)
    return replace(own_work, services=tuple(sorted((*own_work.services, *added), key=lambda w: w.name)))


def forget_removed_services(own_work: NodeWork, removed: Collection[ServiceName]) -> NodeWork:
    """Forget stopped services that are no longer configured, so that they are probed again if they are added back."""
    return replace(own_work, services=tuple(w for w in own_work.services if w.name not in removed))


def record_work_result(
    own_work: NodeWork,
    service: ServiceName,
    *,
    ok: bool,
    text: str,
    took_ms: int = 0,
    runs: bool = False,
    unchanged: bool = False,
    is_withdrawn: bool = False,
    is_blocked: bool = False,
) -> NodeWork:
    """Record that an operation on a service has finished or was abandoned.

    `runs` is True if the service is running here after a migration or a probe.
    """
    work, text = own_work.get_service(service), collapse_to_line(text, REASON_CHARS_MAX)
    match work.phase:
        case Phase.STARTING if is_withdrawn:
            phase = Phase.STOPPED
        case Phase.STARTING | Phase.CHANGING:
            phase = Phase.RUNNING if ok else Phase.UNCLEAN
        case Phase.STOPPING | Phase.MIGRATING | Phase.SEEKING if not ok:
            phase = Phase.BROKEN
        case Phase.STOPPING | Phase.MIGRATING | Phase.SEEKING:
            phase = Phase.RUNNING if runs else Phase.STOPPED
        case Phase.REPAIRING:
            reduced = "" if ok else work.reduced
            done = replace(work, phase=Phase.RUNNING, text=text, given_up=False, repaired=ok, reduced=reduced)
            return put_service_work(own_work, done)
        case _:
            return own_work
    done = replace(
        work,
        phase=phase,
        text=text,
        warning="",
        took_ms=took_ms,
        failure=None,
        given_up=False,
        slow="",
        is_blocked=is_blocked,
    )
    if work.phase is Phase.CHANGING:
        done = replace(done, unchanged=unchanged)
    if phase is Phase.STOPPED or (work.phase is Phase.CHANGING and ok and not unchanged):
        done = replace(done, found=(), outdated=False)
    if work.phase is Phase.STOPPING and phase is Phase.STOPPED:
        done = replace(done, text="", warning=text, retry_delay_ms=0)
    return put_service_work(own_work, done)


def record_notification_end(own_work: NodeWork, service: ServiceName, key: str) -> NodeWork:
    """Record that the agents of a copy have handled a notification."""
    work = own_work.get_service(service)
    return put_service_work(own_work, replace(work, notifying=False)) if work.notified == key else own_work


def record_slow_agent(own_work: NodeWork, service: ServiceName, text: str) -> NodeWork:
    """Note a slow agent call. A probe that outlasts the inventory becomes work of its own."""
    work = own_work.get_service(service)
    phase = Phase.SEEKING if work.phase is Phase.STOPPED else work.phase
    return put_service_work(
        own_work, replace(work, phase=phase, slow=collapse_to_line(text, REASON_CHARS_MAX))
    )


def allow_resource_change_retry(own_work: NodeWork, service: ServiceName) -> NodeWork:
    """Allow another try of a change that lacked an agent; it takes place if the change is still outstanding."""
    work = own_work.get_service(service)
    if work.phase is not Phase.RUNNING or not work.unchanged:
        return own_work
    return put_service_work(own_work, replace(work, definition=0))


def record_partial_stop(own_work: NodeWork, service: ServiceName, text: str) -> NodeWork:
    """Record that a failed part of a running service was stopped. An empty `text` means that all parts run again."""
    work = own_work.get_service(service)
    if work.phase not in (Phase.RUNNING, Phase.CHANGING):
        return own_work
    is_whole_again = not text and bool(work.reduced or work.whole_again)
    reduced = collapse_to_line(text, REASON_CHARS_MAX)
    return put_service_work(own_work, replace(work, reduced=reduced, whole_again=is_whole_again))


def record_check_failure(own_work: NodeWork, service: ServiceName, text: str, unseen_ms: int = 0) -> NodeWork:
    """Record a failed status check of a running service."""
    work = own_work.get_service(service)
    if work.phase is not Phase.RUNNING:
        return own_work
    failure = collapse_to_line(text, REASON_CHARS_MAX) or "failed"
    if work.failure is not None:  # the cluster has not handled the previous failure yet
        unseen_ms += work.unseen_ms
    return put_service_work(own_work, replace(work, failure=failure, unseen_ms=unseen_ms))


def record_node_health_change(
    own_work: NodeWork, event: HealthChecked | LinksAndMountsChecked | ManagerSwitched | DlmPhaseChanged
) -> NodeWork:
    """Record a change in this node's health warnings, links and mounts, service manager or lock manager."""
    if isinstance(event, DlmPhaseChanged):
        return replace(own_work, dlm=event.phase)
    if isinstance(event, ManagerSwitched):
        return replace(own_work, manager_stopped=event.stopped)
    if isinstance(event, HealthChecked):
        return replace(
            own_work,
            remarks=event.remarks,
            storage=event.storage,
            resources=event.resources,
            has_alert_service=event.has_alert_service,
        )
    return replace(own_work, links_and_mounts=event.seen)


def has_no_active_services(own_work: NodeWork) -> bool:
    """Return True if every local service is either stopped or has failed to stop, with no agent running."""
    return all(w.phase in (Phase.STOPPED, Phase.BROKEN) for w in own_work.services)


def record_inventory(own_work: NodeWork, inventory: InventoryCompleted) -> NodeWork:
    """Record the result of the daemon's startup inventory of local services."""
    for name in inventory.running:
        own_work = put_service_work(own_work, ServiceWork(name=name, phase=Phase.RUNNING))
    for name in inventory.broken:
        own_work = put_service_work(
            own_work, ServiceWork(name=name, phase=Phase.BROKEN, text="it could not be stopped")
        )
    for name, found in inventory.found.items():
        own_work = put_service_work(
            own_work, replace(own_work.get_service(name), found=found, outdated=name in inventory.outdated)
        )
    return replace(own_work, inventory_taken=True)


def record_survey(own_work: NodeWork, survey: Survey) -> NodeWork:
    """Record the result of a survey, unless maintenance has begun or ended meanwhile."""
    if own_work.is_suspended == bool(survey.scope):
        return replace(own_work, surveying=False)
    found = map(own_work.get_service, (*survey.running, *survey.partial))
    is_unmanaged = own_work.is_suspended and any(work.phase is Phase.STOPPED for work in found)
    return replace(own_work, surveying=False, survey=survey, has_unmanaged_services=is_unmanaged)


def _resume_services(own_work: NodeWork, task: effects.ResumeServices) -> NodeWork:
    """Mark the adopted services as running, and forget the stopped ones so that each gets an initial stop."""
    works = {
        work.name: work
        for work in own_work.services
        if work.phase is not Phase.STOPPED or (task.scope is not None and work.name not in task.scope)
    }
    for name in (*task.services, *task.primaries):
        old = works.get(name) or ServiceWork(name=name)
        works[name] = replace(old, phase=Phase.RUNNING, failure=None)
    services = tuple(works[name] for name in sorted(works))
    return replace(own_work, services=services, is_suspended=False, survey=None, has_unmanaged_services=False)


def record_config_staged(own_work: NodeWork, request: str, *, ok: bool, text: str) -> NodeWork:
    """Record whether a proposed configuration was staged successfully."""
    if ok:
        return replace(own_work, staging="", staged=request)
    why = collapse_to_line(text, FINDINGS_CHARS_MAX) or "failed"
    return replace(own_work, staging="", stage_failed=request, stage_failure=why)


def record_config_stored(own_work: NodeWork, version: int, *, ok: bool, text: str, local_ms: int) -> NodeWork:
    """Record the result of writing the configuration. A failed write is retried after WRITE_RETRY_MS."""
    if ok:
        return replace(
            own_work, writing=None, staged="", disk_version=version, write_failure="", write_again_ms=None
        )
    again = local_ms + WRITE_RETRY_MS
    why = collapse_to_line(text, FINDINGS_CHARS_MAX) or "failed"
    return replace(own_work, writing=None, write_failure=why, write_failed=version, write_again_ms=again)


def record_epoch_stored(own_work: NodeWork, epoch: Epoch, *, ok: bool, local_ms: int) -> NodeWork:
    """Record the result of writing the epoch. A failed write is retried after WRITE_RETRY_MS."""
    if ok:
        return replace(own_work, keeping=None, keep_again_ms=None, epoch_kept=epoch)
    return replace(own_work, keeping=None, keep_again_ms=local_ms + WRITE_RETRY_MS)


def list_write_and_offer_retry_ms(own_work: NodeWork) -> tuple[int | None, ...]:
    """Return the local clock times at which failed writes and configuration offers are retried."""
    return own_work.write_again_ms, own_work.keep_again_ms, own_work.offer_again_ms


def expire_retry_delays(own_work: NodeWork, local_ms: int) -> NodeWork:
    """Clear the retry delays that have expired, so that failed writes and offers are repeated."""
    if own_work.write_again_ms is not None and own_work.write_again_ms <= local_ms:
        own_work = replace(own_work, write_again_ms=None)
    if own_work.offer_again_ms is not None and own_work.offer_again_ms <= local_ms:
        own_work = replace(own_work, offer_again_ms=None)
    if own_work.keep_again_ms is not None and own_work.keep_again_ms <= local_ms:
        own_work = replace(own_work, keep_again_ms=None)
    return own_work


def mark_task_started(own_work: NodeWork, task: Task) -> NodeWork:
    """Mark a task as in progress, so that it is not started twice."""
    match task:
        case _ if isinstance(task, _ServiceWorkTask):
            return put_service_work(own_work, _begin_service_work(own_work.get_service(task.service), task))
        case StartAttempt():
            attempt = FenceAttemptWork(id=(task.nodeid, task.generation, task.number))
            return put_fence_attempt(own_work, attempt)
        case CancelAttempt():
            return remove_fence_attempt(own_work, (task.nodeid, task.generation, task.number))
        case effects.SuspendServices():
            return replace(own_work, is_suspended=True)
        case effects.SurveyServices():
            return replace(own_work, surveying=True)
        case effects.ResumeServices():
            return _resume_services(own_work, task)
        case effects.TakeInventory():
            return replace(own_work, inventory_asked=True)
        case effects.OfferConfig():
            return replace(own_work, offering=True)
        case effects.StageConfig():
            return replace(own_work, staging=task.request, staged="")
        case effects.DropStagedConfig():
            return replace(own_work, staged="")
        case effects.WriteConfig():
            return replace(own_work, writing=task.version)
        case effects.PersistEpoch():
            return replace(own_work, keeping=task.epoch)
        case _:
            assert_never(task)


def _begin_service_work(work: ServiceWork, task: _ServiceWorkTask) -> ServiceWork:
    match task:
        case tasks.StartService():
            return replace(
                work,
                phase=Phase.STARTING,
                generation=task.generation,
                definition=task.definition,
                failure=None,
                stopped_failure="",
                reduced="",
                whole_again=False,
                unchanged=False,
            )
        case tasks.ChangeService() if task.stop_only:
            return replace(
                work,
                phase=Phase.CHANGING,
                definition=0,
                trimmed_for=task.definition,
            )
        case tasks.ChangeService():
            return replace(work, phase=Phase.CHANGING, definition=task.definition)
        case tasks.StopService():
            return replace(
                work,
                phase=Phase.STOPPING,
                generation=task.generation,
                failure=None,
                stopped_failure=work.failure or "",
                stopped_in_view=task.unstored_view or work.stopped_in_view,
                retried_for=task.retry_for or work.retried_for,
                is_retry_due=False,
            )
        case tasks.InitializeService() | tasks.ReleaseService():
            return replace(work, phase=Phase.STOPPING)
        case tasks.RepairService():
            return replace(work, phase=Phase.REPAIRING, generation=task.generation)
        case tasks.MigrateService():
            return replace(work, phase=Phase.MIGRATING, generation=task.generation)
        case tasks.ProbeService():
            return replace(work, phase=Phase.SEEKING, generation=task.generation)
        case tasks.TrackDebugStart():
            return ServiceWork(name=task.service, phase=Phase.UNCLEAN, generation=task.generation)
        case tasks.NotifyCopy():
            return replace(work, notified=task.key, notifying=True)
        case tasks.AbortWork():
            return replace(work, given_up=True)
        case _:
            assert_never(task)
