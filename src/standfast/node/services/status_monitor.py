"""Runs the status checks of one service: at their intervals, and immediately when an event suggests a failure."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Protocol

from msgspec import structs

from standfast.cluster.explanation.local_ledger_lines import extract_agent_message
from standfast.cluster.participant_events import CheckFailed, PartStopped
from standfast.ids import ServiceName
from standfast.node.services.disk_space_wait import DiskSpaceWait
from standfast.node.services.outcome import SUCCEEDED, Outcome, join_outcomes
from standfast.node.services.partial_recovery import SubtreeRecovery
from standfast.node.services.process_exit_watch import ProcessExitWatch
from standfast.node.services.restart_backoff import RestartBackoff
from standfast.node.services.runner_context import RunnerContext
from standfast.node.services.running_tree import RunningTree
from standfast.node.services.trees import TreePhase
from standfast.node.services.walker import WalkResult
from standfast.resources import checks
from standfast.resources.delta import list_auxiliary_keys
from standfast.resources.failure_scope import find_restartable_subtree
from standfast.resources.resource import ResourceKey, ResourceNode, iter_subtree
from standfast.resources.walk import (
    FailureHandling,
    WalkTransition,
    begin_start_walk,
    begin_status_walk,
    begin_stop_walk,
)
from standfast.wire.ledger import PART_DOWN, PARTS_RUN, PARTS_STOP, REQUESTED_RESTART

ROUND_GRACE_S = 1.0  # how long a round of checks may continue after a stop is requested

_INTERRUPTED = Outcome(ok=False, text="another operation has interrupted it")


class MonitoredService(Protocol):
    """The operations that status monitoring needs from a service's runner."""

    tree: RunningTree

    async def walk(
        self, root: ResourceNode, stepped: WalkTransition, cancel: asyncio.Future[None]
    ) -> WalkResult:
        """Execute a walk over the service's resource tree, one agent call at a time."""


class StatusMonitor:
    """Schedules the rounds of status checks of one service, from its start until the next operation on it."""

    def __init__(
        self,
        service: ServiceName,
        context: RunnerContext,
        runner: MonitoredService,
        recovery: SubtreeRecovery,
        space_wait: DiskSpaceWait,
    ) -> None:
        self.is_checking = False
        self.passed_round_s = 0.0  # when the last extra round without any failure began, in the loop's time
        self._is_paused = False
        self.unwatched_ms: int | None = None  # since when an operation has kept process exits from being seen
        self.backoff = RestartBackoff(service, context.record_event)
        self._subtree_backoff = RestartBackoff(service, context.record_event, "a resource")
        self._subtree_timer: asyncio.TimerHandle | None = None  # set during the restart delay of subtrees
        self._waiting: set[ResourceKey] | None = None  # their failed resources, until the restart begins
        self._is_partial = False  # as last reported to the cluster
        self._is_down = False  # as last written to the event log: a subtree is restarting or waiting
        self._is_news = False  # the event log may have recorded a service start since then
        self._restart_outcome = SUCCEEDED  # from a round that finished after monitoring had stopped
        self._space_wait = space_wait
        self._service = service
        self._context = context
        self._runner = runner
        self._recovery = recovery
        self._loop = asyncio.get_running_loop()
        self._schedule: checks.StatusCheckSchedule | None = None
        self._suspended: checks.StatusCheckSchedule | None = (
            None  # while the service runs through an operation
        )
        self._timer: asyncio.TimerHandle | None = None
        self._round: asyncio.Task[None] | None = None
        self._cancel_round: asyncio.Future[None] = self._loop.create_future()
        self._immediate_checks: set[ResourceKey] = set()
        self.exit_watch = ProcessExitWatch(context.prefix, lambda key: self.check_now({key}))

    def start(self, root: ResourceNode) -> None:
        """Mark the service as started and begin monitoring it."""
        self._runner.tree.set_phase(TreePhase.STARTED)
        self._schedule = self._create_schedule()
        if self._suspended is not None:
            self._schedule = checks.continue_check_schedule(self._suspended, self._schedule)
            self._suspended = None
        else:
            self._immediate_checks = set()
        self.backoff.record_start()
        if not self._space_wait.keys:
            self._log_fully_running()
        self._is_news = True
        self._context.units.watch_units(root)
        self._schedule_next_round()
        self.check_now(self.exit_watch.watch_new_processes(root))
        if self._round is None:
            self.unwatched_ms = None

    def check_adopted(self) -> None:
        """Check all resources after `start` has taken them over from an earlier daemon.

        Unless a process has ended, nothing tells when they last worked. That may have been a whole interval ago.
        """
        assert self._schedule is not None
        if self._round is None:
            intervals_ms = (timer.interval_ms for timer in self._schedule.timers if not timer.depth)
            self.unwatched_ms = self._now_ms() - max(intervals_ms, default=0)
        self.check_now({node.key for node in iter_subtree(self._runner.tree.get_monitored_root())})

    @property
    def has_backoff(self) -> bool:
        """Whether recent failures of the service or of its parts count towards a restart delay."""
        return bool(self.backoff.failures or self._subtree_backoff.failures)

    @property
    def current_round(self) -> asyncio.Task[None] | None:
        """The round of checks in progress, including any restart in place."""
        return self._round

    def reset_backoff(self) -> None:
        """End the restart delays of the service and of its parts."""
        self.backoff.reset()
        self._subtree_backoff.reset()

    def retry_subtrees(self) -> None:
        """Restart now the subtrees that are waiting for their restart delay."""
        if self._subtree_timer is not None:
            self._subtree_timer.cancel()
            self._end_subtree_delay()

    def check_now(self, keys: set[ResourceKey]) -> None:
        """Check these resources now, or after the current round, or after a change that keeps the service running."""
        if self._runner.tree.root is None or (self._schedule is None and self._suspended is None):
            return
        self._immediate_checks |= keys
        if self._schedule is not None and self._immediate_checks and self._may_begin_round():
            at_once = checks.restrict_schedule(
                checks.build_probe_schedule(self._runner.tree.get_monitored_root()), self._immediate_checks
            )
            self._immediate_checks = set()
            self._begin_round(structs.replace(at_once, tolerances=self._schedule.tolerances), is_extra=True)

    async def stop(self, cancel: asyncio.Future[None] | None = None) -> Outcome:
        """Stop monitoring. A round in progress gets ROUND_GRACE_S to finish.

        Pass `cancel` if the service must keep running. An in-place restart is then awaited until that future is done,
        so that nothing stays half-started. Return the outcome of that restart. The checks keep their due times.
        """
        self._restart_outcome = SUCCEEDED
        if self._schedule is not None:
            self.unwatched_ms = self.unwatched_ms or self._now_ms()
        self._suspended = None if cancel is None else self._schedule
        self._schedule = None
        self.exit_watch.stop()
        if self._subtree_timer is not None:
            self._subtree_timer.cancel()
        self._subtree_timer = self._waiting = None
        self._schedule_next_round()
        if self._round is not None:
            await asyncio.wait([self._round], timeout=ROUND_GRACE_S)
            if cancel is not None and self.is_checking and self._runner.tree.phase is TreePhase.CHANGING:
                await asyncio.wait([self._round, cancel], return_when=asyncio.FIRST_COMPLETED)
            await self._abort_round()
        return self._restart_outcome

    @asynccontextmanager
    async def pause(self, grace_s: float, cancel: asyncio.Future[None]) -> AsyncIterator[None]:
        """Suspend the checks for a role change or notification. A round in progress gets `grace_s` to finish."""
        self._is_paused, role = True, self._runner.tree.role
        if self._round is not None:
            await asyncio.wait([self._round, cancel], timeout=grace_s, return_when=asyncio.FIRST_COMPLETED)
            await self._abort_round()
        yield
        self._is_paused = False
        if self._schedule is not None and role is not self._runner.tree.role:
            self._schedule = self._create_schedule()
        self._schedule_next_round()
        self.check_now(set())

    async def restart_subtree(self, top: ResourceNode) -> Outcome | None:
        """Stop and start a subtree in place of a round of checks. Return None if the service is busy.

        The checks that follow decide whether the service has failed, so its recovery policy applies as at any other time.
        """
        while self._round is not None:
            await asyncio.wait([self._round])
        tree = self._runner.tree
        if self._schedule is None or tree.phase is not TreePhase.STARTED or not self._may_begin_round():
            return None
        if tree.root is None or top not in iter_subtree(
            tree.root
        ):  # a change has replaced the tree meanwhile
            return None
        result: asyncio.Future[Outcome] = self._loop.create_future()
        self.is_checking = True
        self._cancel_round = self._loop.create_future()
        self._round = self._context.tasks.create_task(self._run_restart(tree.root, top, result))
        return await asyncio.shield(result)

    async def _run_restart(
        self, root: ResourceNode, top: ResourceNode, result: asyncio.Future[Outcome]
    ) -> None:
        tree, cancel = self._runner.tree, self._cancel_round
        stopped = self._recovery.get_stopped_keys(root) | self._space_wait.keys
        keys = {node.key for node in iter_subtree(top)} - stopped
        interrupts = top.key not in list_auxiliary_keys(root)
        if interrupts:
            self._context.record_event(
                PARTS_STOP, self._service, f"{top.type}:{top.name}", detail=REQUESTED_RESTART
            )
        walked = await self._runner.walk(root, begin_stop_walk(top, tree.started, among=keys), cancel)
        if walked.ok and not walked.cancelled:
            walked = await self._runner.walk(root, begin_start_walk(top, tree.started, among=keys), cancel)
        self._round = None
        self.is_checking = False
        result.set_result(_INTERRUPTED if walked.cancelled else walked.outcome)
        self._is_down |= interrupts  # until the checks pass
        self._immediate_checks |= keys
        if self._schedule is None or walked.cancelled:
            return
        tree.set_phase(TreePhase.STARTED)
        self._schedule_next_round()
        self.exit_watch.forget_exits(set())
        self._immediate_checks |= self.exit_watch.watch_new_processes(root)
        self.check_now(set())

    async def _abort_round(self) -> None:
        if not self._cancel_round.done():
            self._cancel_round.set_result(None)
        if self._round is not None:
            await asyncio.wait([self._round])

    def _create_schedule(self) -> checks.StatusCheckSchedule:
        root = self._runner.tree.get_monitored_root()
        return checks.create_check_schedule(root, self._now_ms(), round_ms=self._context.round_ms)

    def _may_begin_round(self) -> bool:
        return self._round is None and not self._is_paused and self._context.may_check(self._service)

    def _schedule_next_round(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        deadline_ms = None if self._schedule is None else checks.next_deadline_ms(self._schedule)
        if deadline_ms is not None:
            at_ms = checks.coalesce_deadline_ms(
                deadline_ms, self._context.round_ms, len(self._context.definitions.services)
            )
            self._timer = self._loop.call_at(at_ms / 1000, self._start_due_round)

    def _start_due_round(self) -> None:
        assert self._schedule is not None
        if self._may_begin_round():
            self._begin_round(self._schedule, is_extra=False)
        else:
            self._schedule = structs.replace(self._schedule, last_round_ms=self._now_ms())
            self._schedule_next_round()

    def _begin_round(self, schedule: checks.StatusCheckSchedule, *, is_extra: bool) -> None:
        self.is_checking = True
        self._cancel_round = self._loop.create_future()
        self._round = self._context.tasks.create_task(self._run_round(schedule, is_extra=is_extra))

    async def _run_round(self, schedule: checks.StatusCheckSchedule, *, is_extra: bool) -> None:
        root = self._runner.tree.get_monitored_root()
        now_ms, began_s = self._now_ms(), self._loop.time()
        late_ms, self.unwatched_ms = now_ms - (self.unwatched_ms or now_ms), None
        stopped = self._recovery.get_stopped_keys(root) | self._space_wait.keys
        stepped = begin_status_walk(root, schedule, now_ms, self._runner.tree.started, stopped=stopped)
        walked = await self._runner.walk(root, stepped, self._cancel_round)
        if is_extra and walked.ok and not (walked.cancelled or walked.failures or walked.subtree_failures):
            self.passed_round_s = began_s
        outcome = SUCCEEDED
        self._is_down |= any(failure.handling is FailureHandling.RECOVERED for failure in walked.failures)
        for key, why in walked.subtree_failures.items():
            if find_restartable_subtree(root, key) is not None:
                self._log_subtree_down(
                    why,
                    late_ms + checks.compute_ms_since_last_check(schedule, {key}, now_ms, self._now_ms()),
                )
        if not walked.ok and not walked.cancelled:
            outcome = await self._space_wait.handle_failed_check(
                root, walked, self._cancel_round, self._now_ms()
            )
        elif not walked.cancelled and not self._delay_subtree_restart(walked):
            outcome = await self._recover_subtrees(root, walked)
            if walked.walk.failed_subtrees:
                self._subtree_backoff.record_start()
        self._round = None
        self.is_checking = False
        if self._schedule is None or walked.cancelled:
            self._restart_outcome = outcome if self._runner.tree.phase is TreePhase.CHANGING else SUCCEEDED
            if is_extra and (walked.cancelled or not outcome.ok):  # a regular round stays due by itself
                self._immediate_checks.update(timer.key for timer in schedule.timers)
                self.unwatched_ms = now_ms - late_ms
            return
        after = walked.walk.schedule
        assert after is not None
        if schedule is self._schedule:
            self._schedule = after
        else:  # an extra round does not change the regular schedule
            self._schedule = structs.replace(self._schedule, tolerances=after.tolerances)
        self._schedule_next_round()
        self._runner.tree.set_phase(TreePhase.STARTED if outcome.ok else TreePhase.FAILED)
        if not outcome.ok:
            failed_subtrees = {failure.key for failure in walked.failures}
            since_ms = checks.compute_ms_since_last_check(schedule, failed_subtrees, now_ms, self._now_ms())
            self.backoff.record_failure()
            self._is_down = False  # the cluster logs the further events
            self._context.dispatch(
                CheckFailed(self._service, outcome.text, late_ms + since_ms, outcome.agent_failure)
            )
            return
        if self._space_wait.keys:
            self._log_subtree_down(self._space_wait.cause)
        elif self._waiting is None:
            self._log_fully_running()
        self.report_stopped_parts()
        self.exit_watch.forget_exits(self._immediate_checks.union(self._waiting or ()))
        self.check_now(set())
        # A restart in place or a service manager may have replaced a process, and the new one may have ended too.
        for key in self.exit_watch.watch_new_processes(root):
            self.exit_watch.report_exit(key)

    def report_stopped_parts(self) -> None:
        """Tell the cluster which resources are stopped while the rest runs, or that none is any longer."""
        reduced = join_outcomes((*self._recovery.stop_causes, self._space_wait.cause))
        if not reduced.ok or self._is_partial:
            self._context.dispatch(PartStopped(self._service, reduced.text, reduced.agent_failure))
        self._is_partial = not reduced.ok

    async def _recover_subtrees(self, root: ResourceNode, walked: WalkResult) -> Outcome:
        """Restart or stop the subtrees that failed a status check. A failure is that of the whole service."""
        cancel = self._cancel_round
        walked = structs.replace(
            walked, walk=await self._space_wait.defer_failed_subtrees(root, walked, cancel)
        )
        outcome = await self._recovery.recover_subtrees(root, walked, cancel, self._now_ms())
        if not outcome.ok:
            return outcome
        return await self._space_wait.restart_if_due(root, self._runner.tree.started, cancel, self._now_ms())

    def _log_subtree_down(self, why: Outcome, unsure_ms: int = 0) -> None:
        if self._is_news or not self._is_down:
            detail = extract_agent_message(why.call)
            self._context.record_event(PART_DOWN, self._service, why.text, unsure_ms, detail=detail)
        self._is_down, self._is_news = True, False

    def _log_fully_running(self) -> None:
        if self._is_down:
            self._context.record_event(PARTS_RUN, self._service, "all resources are running again")
        self._is_down = False

    def _delay_subtree_restart(self, walked: WalkResult) -> bool:
        """Return True if the backoff delays the restart of the failed subtrees. Status checks continue meanwhile."""
        if not walked.walk.failed_subtrees:
            return False
        if self._waiting is None:
            self._subtree_backoff.record_failure()
            if left_s := self._subtree_backoff.report_remaining_delay_s():
                self._waiting = set()
                self._subtree_timer = self._loop.call_later(left_s, self._end_subtree_delay)
        if self._subtree_timer is None or self._waiting is None:
            self._waiting = None
            return False
        self._waiting.update(failure.key for failure in walked.failures)
        return True

    def _end_subtree_delay(self) -> None:
        self._subtree_timer = None
        self.check_now(self._waiting or set())

    def _now_ms(self) -> int:
        return int(self._loop.time() * 1000)
