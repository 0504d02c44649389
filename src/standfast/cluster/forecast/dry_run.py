"""A dry run of the cluster from a given state, with simulated agents and disks.

It calls the real `decide`, `apply` and `reconcile`, and has no placement policy of its own.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from itertools import groupby, islice

from msgspec.structs import replace

from standfast.cluster import apply as folding
from standfast.cluster import node_work
from standfast.cluster.attributes.facts import write_attribute
from standfast.cluster.decide import CoordinatorView, decide
from standfast.cluster.entry import Decision, EpochPersisted, Observation, Request
from standfast.cluster.forecast.assumed_attributes import assume_scores
from standfast.cluster.forecast.planned_actions import (
    PlannableTask,
    PlannedAction,
    Trees,
    build_change_action,
    build_planned_action,
)
from standfast.cluster.impairment import has_failed_disk
from standfast.cluster.maintenance.survey import Survey
from standfast.cluster.node_work import FenceAttemptWork, NodeWork
from standfast.cluster.participant_effects import PersistEpoch, StageConfig, SurveyServices, Task, WriteConfig
from standfast.cluster.proposal import Proposal
from standfast.cluster.reconcile import reconcile
from standfast.cluster.reconciliation import Permission
from standfast.cluster.replication.replica import Identity
from standfast.cluster.roles.successors import assume_check_results
from standfast.cluster.services.copy_checks import index_stale_secondaries
from standfast.cluster.services.scheduler_input import SchedulerContextCache, update_context_cache
from standfast.cluster.services.services_to_reconcile import ServiceComparison, compare_services
from standfast.cluster.state import ClusterState, Member, MemberStatus, OperatorRequest
from standfast.cluster.store.stored_services import record_services
from standfast.conf.instances import get_configured_name, is_copy, is_primary
from standfast.fencing.domain import StartAttempt
from standfast.ids import NodeId, ServiceName
from standfast.resources.delta import remove_resources
from standfast.services.clones.agent_election import list_election_candidates
from standfast.services.clones.promotion_score import index_score_attributes
from standfast.services.defects import SCHEDULING, DefectBoundary
from standfast.services.scheduler.coordinator_decisions import MIN_BATCH_SIZE
from standfast.services.scheduler.targets import is_stuck
from standfast.services.state.proposal import KeepPlacement, ServiceFact, Start
from standfast.services.state.record import ServiceState, get_migration_target
from standfast.services.state.sorted_records import replace_subset, select_by_names, select_by_prefix
from standfast.services.work.reconcile import Phase, ServiceWork
from standfast.services.work.tasks import (
    ChangeService,
    InitializeService,
    NotifyCopy,
    ProbeService,
    RepairService,
    ServiceTask,
    StartService,
)
from standfast.wire.attributes import NodeAttribute

ROUNDS_MAX = 10_000  # rounds over all nodes; a cluster that needs more never settles
BATCH = 100  # services are processed in batches of this size, to avoid copying all records for each one


FenceDurationEstimator = Callable[[NodeId], int | None]
"""Returns the milliseconds needed to fence a node, or None if it cannot be fenced."""


def skip_fencing(_victim: NodeId) -> int | None:
    """Return None for every victim, so that the dry run fences no node."""
    return None


class DryRunCluster:
    """A simulated cluster in which operations succeed and no node joins. Agents take only their known durations.

    `started_ms` maps each service to the cluster time of its last start.
    """

    def __init__(
        self,
        state: ClusterState,
        works: Mapping[NodeId, NodeWork] | None = None,
        *,
        old: Trees | None = None,
        new: Trees | None = None,
        fence_ms: FenceDurationEstimator = skip_fencing,
        decisions_max: int = 1,
        unloadable: Collection[ServiceName] = (),
        assumes_scores: bool = False,
    ) -> None:
        """Prepare a dry run from `state`.

        Up to `decisions_max` consecutive decisions are made if they only start services or leave them in place. A value
        above 1 is faster with thousands of services, and changes only the order of the starts in `actions`.

        `unloadable` services lack an agent or a valid attribute: they fail to start, and are not changed if already
        running.

        With `assumes_scores`, a copy that starts without a promotion score becomes eligible.
        """
        state = _assume_last_passes(state)
        self._assumes_scores = assumes_scores
        self._score_attributes = index_score_attributes(state.config.rm) if assumes_scores else {}
        self._decisions_max = decisions_max
        self._unloadable = unloadable
        self._failing_starts: set[tuple[NodeId, ServiceName]] = set()
        self._stale_secondaries = index_stale_secondaries(state)
        self.state = state
        self.activated = state  # the first state that had the present configuration
        self.works = {m.nodeid: _derive_node_work(state, m) for m in state.members if _is_online(m)}
        if works is not None:
            self.works = dict(works)
        self.actions: list[PlannedAction] = []
        self.now_ms = state.now_ms
        self.started_ms: dict[ServiceName, int] = {}
        self._view_id = state.begun_view
        self._services: SchedulerContextCache | None = None
        self._comparisons: dict[NodeId, ServiceComparison] = {}
        self._running_tasks: list[tuple[int, NodeId, ServiceName]] = []  # end time, node, service
        self._fencing: list[tuple[int, NodeId, FenceAttemptWork]] = []
        self._fence_ms = fence_ms
        self._passes_time = fence_ms is not skip_fencing
        self._old_trees = old or {}
        self._new_trees = new or {}

    def submit_request(self, request: OperatorRequest, *others: OperatorRequest) -> None:
        """Submit an operator's request, and those that are sent immediately after it.

        The coordinator decides after each log entry, so it decides the first request before it has read the others.
        """
        self.state = folding.enqueue_operator_request(
            self.state, Request(view_id=self._view_id, request=request)
        )
        if others:
            self._decide(is_reconciled=True)
        for other in others:
            self.submit_request(other)

    def fail_nodes(self, *nodeids: NodeId) -> None:
        """Simulate the loss of nodes. Votes are not counted, so the caller must ensure that the others are quorate."""
        for nodeid in nodeids:
            self.works.pop(nodeid, None)
        self._view_id += 1
        self._running_tasks = [work for work in self._running_tasks if work[1] in self.works]
        self._fencing = [attempt for attempt in self._fencing if attempt[1] in self.works]

    def fail_check(self, nodeid: NodeId, service: ServiceName) -> None:
        """Simulate one failed status check of a service that runs on a node."""
        self.works[nodeid] = node_work.record_check_failure(self.works[nodeid], service, "")

    def fail_starts(self, nodeid: NodeId, service: ServiceName) -> None:
        """Let every later start of a service on a node fail."""
        self._failing_starts.add((nodeid, service))

    def run(self) -> None:
        """Run until the cluster is idle. Agents finish, fastest first, whenever no other progress is possible."""
        for _ in range(ROUNDS_MAX):
            before = (self.state, dict(self.works))
            for nodeid in sorted(self.works):
                self._reconcile_node(nodeid)
            for number in range(self._decisions_max):
                if not _may_have_hit_batch_limit(self._decide(is_reconciled=number == 0)):
                    break
            if replace(self.state, index=before[0].index) != before[0] or self.works != before[1]:
                continue
            if not (self._assume_checks() or self._advance_time() or self._assume_election()):
                return

    def _assume_checks(self) -> bool:
        """End the replication checks that demotions wait for. Return False if there are none."""
        roles = [role for role in select_by_prefix(self.state.services, "primary") if role.awaited_checks]
        for role in roles:
            self.state = assume_check_results(self.state, role, self._stale_secondaries.get(role.name, {}))
        return bool(roles)

    def _assume_election(self) -> bool:
        """Give a score to a copy whose agents would now elect a primary. Return False if no election is due."""
        if self._services is None:
            return False
        context, before = self._services.situation, self.state
        for role in select_by_prefix(self.state.services, "primary"):
            if candidates := list_election_candidates(role, context):
                stale = self._stale_secondaries.get(role.name, {})
                winner = self.state.name_of(min(candidates, key=stale.__contains__))
                for name in context.placement.score_attributes[get_configured_name(role.name)]:
                    self.state = write_attribute(self.state, NodeAttribute(winner, name, "0"))
        return self.state.attributes != before.attributes

    def _reconcile_node(self, nodeid: NodeId) -> None:
        member = self.state.member(nodeid)
        if member is None:
            return
        me = Identity(
            cluster=self.state.config.name,
            nodeid=nodeid,
            name=self.state.name_of(nodeid),
            incarnation=member.incarnation,
            boot_id=member.boot_id,
        )
        allowed = Permission(
            begun=self.state.begun_view == self._view_id, may_act=True, must_stop="", evicted=False
        )
        services = compare_services(
            self.state.services, self.works[nodeid].services, nodeid, self._comparisons.get(nodeid)
        )
        self._comparisons[nodeid] = services
        wanted = reconcile(self.state, me, self.works[nodeid], allowed, services)
        for task in self._iterate_in_batches(nodeid, wanted.tasks, _get_task_service):
            self._schedule_task(nodeid, task)
            self.works[nodeid] = _complete_instant_task(
                node_work.mark_task_started(self.works[nodeid], task), task
            )
        reports = [entry for entry in wanted.entries if isinstance(entry, Observation)]
        if has_failed_disk(member):
            reports = [entry for entry in reports if not isinstance(entry.fact, EpochPersisted)]
        for entry in self._iterate_in_batches(nodeid, reports, _get_report_service):
            self.state = folding.apply_observation(self.state, entry, nodeid)

    def _iterate_in_batches[T](
        self, nodeid: NodeId, items: Sequence[T], service_of: Callable[[T], ServiceName | None]
    ) -> Iterator[T]:
        """Yield all items. For speed, the state is narrowed to a batch's services while that batch is processed."""
        if len(items) < BATCH:
            yield from items
            return
        for is_about_all, run in groupby(items, lambda item: service_of(item) is None):
            while batch := list(islice(run, BATCH)):
                if is_about_all:
                    yield from batch
                else:
                    yield from self._narrow_state_to_batch(
                        nodeid, batch, [name for name in map(service_of, batch) if name]
                    )

    def _narrow_state_to_batch[T](
        self, nodeid: NodeId, batch: Sequence[T], names: Sequence[ServiceName]
    ) -> Iterator[T]:
        records, works = self.state.services, self.works[nodeid].services
        some_records, some_works = select_by_names(records, names), select_by_names(works, names)
        self.state = replace(self.state, services=some_records)
        self.works[nodeid] = replace(self.works[nodeid], services=some_works)
        yield from batch
        done = self.works[nodeid]
        self.state = replace(self.state, services=replace_subset(records, some_records, self.state.services))
        self.works[nodeid] = replace(done, services=replace_subset(works, some_works, done.services))

    def _schedule_task(self, nodeid: NodeId, task: Task) -> None:
        """Schedule the completion of an agent task, and record the corresponding planned action."""
        if isinstance(task, StartAttempt) and self._passes_time:
            took_ms = self._fence_ms(task.nodeid)
            attempt = FenceAttemptWork(
                id=(task.nodeid, task.generation, task.number), fenced=took_ms is not None
            )
            self._fencing.append((self.now_ms + (took_ms or 0), nodeid, attempt))
        elif isinstance(task, InitializeService | ProbeService | RepairService | PlannableTask):
            record = self.state.service(task.service)
            took_ms = 0
            if self._passes_time and record is not None and isinstance(task, PlannableTask):
                took_ms = record.start_ms if isinstance(task, StartService) else record.stop_ms
            self._running_tasks.append((self.now_ms + took_ms, nodeid, task.service))
            is_skipped = (
                isinstance(task, ChangeService) and not task.stop_only and task.service in self._unloadable
            )
            if (
                isinstance(task, ChangeService)
                and task.stop_only
                and (old := self._old_trees.get(task.service))
            ):
                trimmed = remove_resources(old, frozenset(task.stop_only))
                self.actions.append(build_change_action(nodeid, task.service, old, trimmed))
                self._old_trees = {**self._old_trees, task.service: trimmed}
            elif isinstance(task, PlannableTask) and not is_skipped:
                self.actions.append(
                    build_planned_action(nodeid, task, record, self._old_trees, self._new_trees)
                )

    def _decide(self, *, is_reconciled: bool) -> tuple[Proposal, ...]:
        if not self.works:
            return ()
        synced = tuple(sorted(self.works))
        view = CoordinatorView(view_id=self._view_id, members=synced, hosts=synced, synced=synced, hellos=())
        cached, self._services = self._services, None
        with DefectBoundary(SCHEDULING):
            self._services = update_context_cache(self.state, self.now_ms, cached)
            situation = self._services.situation
            if situation.unserving_copies or situation.fallback_copies:
                # Outstanding checks are assumed to pass, and restarted copies to load their files.
                failed = {name: failure for name, failure in situation.unserving_copies.items() if failure}
                situation = replace(situation, unserving_copies=failed, fallback_copies={})
                self._services = replace(self._services, situation=situation)
        proposals = decide(self.state, view, synced[0], self.now_ms, self._services)
        if not is_reconciled and not _has_only_placements(proposals):
            return ()  # a stop would cancel the starts of dependents that the nodes have not begun yet
        if proposals:
            decision = Decision(
                view_id=self._view_id, now_ms=self.now_ms, wall_s=self.state.wall_s, proposals=proposals
            )
            before, self.state = self.state, folding.apply_decision(self.state, decision, synced[0])
            if self.state.config is not self.activated.config:
                # New instances inherit stored decisions. Writes to the store are not simulated.
                self.state = replace(self.state, services=record_services(before, self.state).services)
                self.activated = self.state
                if self._assumes_scores:
                    self._score_attributes = index_score_attributes(self.state.config.rm)
        return proposals

    def _advance_time(self) -> bool:
        """Advance to the next agent completion or the end of a fencing delay. Return False if neither is pending."""
        times = [ends_ms for ends_ms, *_ in (*self._running_tasks, *self._fencing)]
        if self._passes_time:  # failed fencing is not retried
            holds_ms = [v.hold_until_ms or 0 for v in self.state.fence.victims if not v.attempts]
            times += [hold_ms for hold_ms in holds_ms if hold_ms > self.now_ms]
        if not times:
            return False
        self.now_ms = max(self.now_ms, min(times))
        ended = [work for work in self._running_tasks if work[0] <= self.now_ms]
        self._running_tasks = [work for work in self._running_tasks if work[0] > self.now_ms]
        for nodeid, works in groupby(ended, lambda work: work[1]):
            for service in self._iterate_in_batches(nodeid, [work[2] for work in works], lambda name: name):
                self._complete_agent_task(nodeid, service)
        fenced = [attempt for attempt in self._fencing if attempt[0] <= self.now_ms]
        self._fencing = [attempt for attempt in self._fencing if attempt[0] > self.now_ms]
        for _, nodeid, attempt in fenced:
            self.works[nodeid] = node_work.record_fence_result(self.works[nodeid], attempt)
        return True

    def _complete_agent_task(self, nodeid: NodeId, service: ServiceName) -> None:
        record = self.state.service(service)
        runs = record is not None and record.owner == nodeid and get_migration_target(record) == nodeid
        is_start = self.works[nodeid].get_service(service).phase is Phase.STARTING
        if is_start and (service in self._unloadable or (nodeid, service) in self._failing_starts):
            self.works[nodeid] = node_work.record_work_result(
                self.works[nodeid], service, ok=False, text="", runs=False
            )
            return
        if is_start:
            self.started_ms[service] = self.now_ms
            if is_copy(service):
                names = self._score_attributes.get(get_configured_name(service), ())
                self.state = assume_scores(self.state, names, nodeid)
        self.works[nodeid] = node_work.record_work_result(
            self.works[nodeid], service, ok=True, text="", runs=runs, unchanged=service in self._unloadable
        )


def _get_task_service(task: Task) -> ServiceName | None:
    return task.service if isinstance(task, ServiceTask | InitializeService) else None


def _get_report_service(report: Observation) -> ServiceName | None:
    """Return the only service whose record the report affects. One about a clone may affect all its instances."""
    fact = report.fact
    if not isinstance(fact, ServiceFact) or is_copy(fact.service) or is_primary(fact.service):
        return None
    return fact.service


def _may_have_hit_batch_limit(proposals: tuple[Proposal, ...]) -> bool:
    """Return True if a decision may have hit the batch limit, and causes no reports until agents finish."""
    return len(proposals) >= MIN_BATCH_SIZE and _has_only_placements(proposals)


def _has_only_placements(proposals: tuple[Proposal, ...]) -> bool:
    return all(isinstance(proposal, Start | KeepPlacement) for proposal in proposals)


def _is_online(member: Member) -> bool:
    return member.status is MemberStatus.ONLINE


def _assume_last_passes(state: ClusterState) -> ClusterState:
    """Return the state in which the owner of each directory can bring its followers up to date at a stop."""
    if not state.directories:
        return state
    members = (
        replace(member, directories=tuple(replace(r, complete=r.followers) for r in member.directories))
        for member in state.members
    )
    return replace(state, members=tuple(members))


def _derive_node_work(state: ClusterState, member: Member) -> NodeWork:
    """Derive a node's local work from the state, assuming that its started services run and its files are written.

    A failed stop stays failed until a request or a new definition repeats it.
    """
    works = tuple(
        ServiceWork(
            name=r.name,
            phase=Phase.RUNNING
            if r.state is ServiceState.STARTED or r.debug_node is not None
            else Phase.BROKEN,
            generation=r.generation,
            definition=r.running_definition,
            retried_for=-r.definition if r.removed else r.definition,
        )
        for r in state.services
        if (r.owner == member.nodeid and r.state is ServiceState.STARTED)
        or (r.last_owner == member.nodeid and is_stuck(r))
        or r.debug_node == member.nodeid
    )
    own_work = NodeWork(
        services=works,
        inventory_asked=True,
        inventory_taken=True,
        disk_version=state.config.config_version,
        epoch_kept=state.current_epoch,
        manager_stopped=member.manager_stopped,
        directories=member.directories,
        endpoints={name: results for name, results in member.endpoints.items() if is_copy(name)},
    )
    return node_work.mark_services_probed(
        own_work, [r.name for r in state.services if r.is_allowed_on(member.nodeid)]
    )


def _complete_instant_task(own_work: NodeWork, task: Task) -> NodeWork:
    """Complete a disk write, a notification or a survey immediately. Other tasks stay in progress."""
    match task:
        case NotifyCopy():
            return node_work.record_notification_end(own_work, task.service, task.key)
        case SurveyServices(key=key, scope=scope):
            running = tuple(n for n in scope if own_work.get_service(n).phase is Phase.RUNNING)
            promoted = tuple(n for n in running if is_primary(n))  # a role stands for its copy
            others = tuple(n for n in running if n not in promoted)
            return node_work.record_survey(
                own_work, Survey(key=key, scope=scope, running=others, promoted=promoted)
            )
        case StageConfig(request=request):
            return node_work.record_config_staged(own_work, request, ok=True, text="")
        case WriteConfig(version=version):
            return node_work.record_config_stored(own_work, version, ok=True, text="", local_ms=0)
        case PersistEpoch(epoch=epoch):
            return node_work.record_epoch_stored(own_work, epoch, ok=True, local_ms=0)
        case _:
            return own_work
