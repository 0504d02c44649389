"""Runs the starts, stops and status checks of one service on this node, strictly one at a time.

The cluster's reconciliation requests the operations. Each start and each stop produces exactly one `WorkEnded` event.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Iterator
from contextlib import contextmanager

from msgspec.structs import replace

from standfast.cluster.explanation.state_change_text import STOP_WARNING
from standfast.cluster.participant_events import CheckFailed, WorkDelayed, WorkEnded
from standfast.conf.resource_identity import Identifier
from standfast.ids import ServiceName
from standfast.node.agents.executor import AgentOutcome
from standfast.node.files.debug_lock import is_debug_lock_held
from standfast.node.services.definition_change import DefinitionChange
from standfast.node.services.disk_space_wait import DiskSpaceWait
from standfast.node.services.outcome import ADOPTED, SUCCEEDED, Outcome
from standfast.node.services.partial_recovery import SubtreeRecovery
from standfast.node.services.runner_context import RunnerContext
from standfast.node.services.running_tree import RunningTree
from standfast.node.services.status_monitor import StatusMonitor
from standfast.node.services.survey import ProbeResult, probe_resources
from standfast.node.services.trees import LoadTree, StoredTree, TreePhase
from standfast.node.services.walker import WalkContext, WalkResult
from standfast.resources.agent_call import BAD_PARAMETERS, STILL_HERE, AgentOperation, find_action
from standfast.resources.checks import build_probe_schedule, restrict_schedule
from standfast.resources.delta import (
    Delta,
    begin_stop_phase,
    update_parameters_in_tree,
)
from standfast.resources.resource import ResourceNode, iter_subtree
from standfast.resources.walk import (
    RunAgent,
    WalkKind,
    WalkTransition,
    begin_probe_walk,
    begin_start_walk,
    begin_stop_walk,
    begin_walk,
    make_step,
)
from standfast.services.clones.clone_plan import ClonePlan
from standfast.services.state.record import is_guest

DELAY_S = 5.0  # a probe or stop that takes longer is reported, and other services no longer wait for it
SURVEY_WAIT_S = 60.0  # how long a survey waits for an operation that began before maintenance
DEBUG_POLL_S = 0.2  # interval at which a stop checks whether a debug-start is still running agents


logger = logging.getLogger(__name__)


class ServiceRunner:
    """Executes the cluster's operations on one service."""

    def __init__(
        self, service: ServiceName, context: RunnerContext, stored: StoredTree | None = None
    ) -> None:
        """`stored` is the tree that an earlier daemon of this boot started and did not stop."""
        self.service = service
        self.tree = RunningTree(service, context, stored)
        self._unstopped_root: ResourceNode | None = None  # what a failed initial stop has left active
        self._is_debugged = False  # `tree` stands for a debug-start, which may have started nothing
        self._may_await_debug = stored is not None  # a debug-start may still be running agents
        self._context = context
        self._loop = asyncio.get_running_loop()
        self._cancel: asyncio.Future[None] = self._loop.create_future()
        self._work: asyncio.Task[None] | None = None
        self._plan: ClonePlan | None = None  # the change of a clone that the current start or stop is part of
        self._awaited: list[asyncio.Future[None]] = []  # what the next operation waits for
        self._side_calls: asyncio.Future[None] | None = None  # cancels the calls of `permit_side_calls`
        self._recovery = SubtreeRecovery(service, self.walk, context.record_event)
        self._space_wait = DiskSpaceWait(
            service, self.walk, context.walker.resource_warnings.find_full_disk_warning, context.record_event
        )
        self._monitor = StatusMonitor(service, context, self, self._recovery, self._space_wait)
        self._change = DefinitionChange(context, self, self._monitor, self._recovery, self._space_wait)

    @property
    def has_operation(self) -> bool:
        """Whether an operation or a probe is in progress."""
        return self._work is not None

    @property
    def is_checking(self) -> bool:
        """Whether a round of checks is under way."""
        return self._monitor.is_checking

    @property
    def is_idle(self) -> bool:
        """Whether no resource may be running, and no operation or check is in progress."""
        return self.tree.root is None and self._work is None and not self.is_checking

    @property
    def has_backoff(self) -> bool:
        """Whether recent failures count towards a restart delay."""
        return self._monitor.has_backoff

    def start(self, plan: ClonePlan | None = None) -> None:
        """Begin to start the service with the definition that is active now, which the cluster has authorised."""
        load = self._context.definitions.make_pinned_tree_loader(self.service)
        self._plan = plan
        self._begin_operation(lambda: self._start(load), is_start=True)

    def apply_definition(self, stop_only: Collection[Identifier] = ()) -> None:
        """Begin to apply the definition that is active now to the running service, or only to stop these resources."""
        load = self._context.definitions.make_pinned_tree_loader(self.service)
        self._begin_operation(lambda: self._apply_definition(load, frozenset(stop_only)), keeps_running=True)

    def stop(self, plan: ClonePlan | None = None) -> None:
        """Begin to stop the service."""
        self._plan = plan
        self._begin_operation(lambda: self._report_if_slow(self._stop()))

    def delay_operation(self, awaited: Collection[asyncio.Future[None]]) -> None:
        """Make the next operation wait until these futures are done, unless it is cancelled."""
        self._awaited = list(awaited)

    def accept_confirmed_stop(self) -> None:
        """Begin to count the service as stopped without calling an agent, because an operator has confirmed that."""
        self._begin_operation(self._accept_confirmed_stop)

    def track_debug_start(self) -> None:
        """Treat the service as partly started, so that this daemon or the next one stops it with this definition."""
        self._is_debugged = self._may_await_debug = True
        if (root := self._get_configured_root()) is not None:
            self.tree.assume_started(root)
            self.tree.set_phase(TreePhase.CHANGING)

    def initialize(self) -> None:
        """Begin the initial stop of a newly configured service, which may be running outside cluster control."""
        self.track_probe(self._report_if_slow(self.run_initial_stop()))

    def track_probe(self, probe: Awaitable[Outcome]) -> None:
        """Make a probe the work in progress, and report its end."""
        assert self._work is None, f"{self.service} has an operation in progress"
        self._work = self._context.tasks.create_task(self._report_probe(probe))

    def report_slow_agent_call(self) -> None:
        """Tell the cluster which agent call the service is waiting for."""
        self._context.dispatch(WorkDelayed(self.service, self._describe_current_agent_call()))

    def _describe_current_agent_call(self) -> str:
        if self._may_await_debug and is_debug_lock_held(self._context.prefix, self.service):
            return "standfast service debug-start"
        return self.tree.describe_current_agent_call()

    def repair(self) -> None:
        """Begin to start the subtrees that were stopped after a failure."""
        self._begin_operation(self._start_stopped_subtrees, keeps_running=True)

    def migrate(self, target: str) -> None:
        """Begin a live migration of the service to the node `target`."""
        self._begin_operation(lambda: self._migrate(target))

    def begin_guest_probe(self, *, is_expected: bool) -> None:
        """Begin to probe for the guest on this node. If it is expected but not found running, stop it."""
        self._begin_operation(lambda: self._probe_guest(is_expected))

    def release(self) -> None:
        """Begin to release the service from cluster control. It keeps running unless it has child resources."""
        self._begin_operation(self._release_from_cluster_control)

    def reset_backoff(self) -> None:
        """End the restart delay: the definition has changed, and the new one has not failed yet."""
        self._monitor.reset_backoff()

    def end_restart_delays(self) -> None:
        """Retry the service or its failed parts now, because an operator has cleaned it up."""
        self._monitor.reset_backoff()
        self._monitor.retry_subtrees()

    def cancel_operation(self) -> None:
        """Cancel the current operation and terminate its running agent."""
        if not self._cancel.done():
            self._cancel.set_result(None)
        self._cancel_side_calls()

    @contextmanager
    def permit_side_calls(self, limit_s: float) -> Iterator[WalkContext | None]:
        """Yield the context for agent calls that start and stop nothing, or None if the service is busy or not running.

        The calls are cancelled after `limit_s`, and as soon as an operation begins.
        """
        root, is_busy = self.tree.root, self._work is not None or self._side_calls is not None
        if root is None or is_busy or self.tree.phase is not TreePhase.STARTED:
            yield None
            return
        self._side_calls = self._loop.create_future()
        timer = self._loop.call_later(limit_s, self._cancel_side_calls)
        try:
            yield self._make_walk_context(root, self._side_calls)
        finally:
            timer.cancel()
            self._side_calls = None

    async def run_side_call(self, context: WalkContext, call: RunAgent) -> AgentOutcome | None:
        """Run an agent in a context from `permit_side_calls`. Return None if it was cancelled before it began."""
        return await self._context.walker.query(context, call)

    async def restart_subtree(self, top: ResourceNode) -> Outcome | None:
        """Stop and start some resources while the service stays started. Return None if the service is busy."""
        if self._work is not None or self._side_calls is not None:
            return None
        return await self._monitor.restart_subtree(top)

    def _cancel_side_calls(self) -> None:
        if self._side_calls is not None and not self._side_calls.done():
            self._side_calls.set_result(None)

    async def adopt(self, *, is_frozen: bool = False) -> Outcome:
        """Take over the tree that an earlier daemon left, without starting anything; `resume_checks` must follow.

        A service whose start or stop was interrupted is stopped, as is one in an
        unknown phase that fails a probe.
        """
        root, phase = self.tree.root, self.tree.phase
        assert root is not None
        runs = is_frozen or phase in (TreePhase.STARTED, TreePhase.FAILED)
        if not runs and phase is TreePhase.UNKNOWN:
            runs = (
                await self.walk(root, begin_probe_walk(root, self._now_ms()), self._loop.create_future())
            ).ok
        if runs:
            fields = {"text": "frozen, not probed"} if is_frozen else {}
            logger.info("service.adopted", extra={"service": self.service, **fields})
            return ADOPTED
        stopped = await self._stop()
        return SUCCEEDED if stopped.ok else stopped

    def resume_checks(self) -> None:
        """Check an adopted service at once and from then on. A failure is subject to the recovery policy."""
        root = self.tree.root
        if root is None or self._work is not None:
            return
        # Only a frozen service is adopted half-started; its failure counts once it is unfrozen.
        has_failed = self.tree.phase in (TreePhase.FAILED, TreePhase.CHANGING)
        self._monitor.start(root)
        if has_failed:
            self.tree.set_phase(TreePhase.FAILED)
            self._context.dispatch(CheckFailed(self.service, "it had failed before the daemon restarted"))
        else:
            self._monitor.check_adopted()

    async def survey(self) -> ProbeResult:
        """Find out how much of the service runs here, whoever has started it."""
        if busy := [task for task in (self._work, self._monitor.current_round) if task is not None]:
            await asyncio.wait(busy, timeout=SURVEY_WAIT_S)
        if (root := self.tree.root or self._get_configured_root()) is None:
            return ProbeResult()
        context = replace(self._make_walk_context(root, self._loop.create_future()), is_search=True)
        return await probe_resources(self._context.walker, context, self.tree)

    def adopt_surveyed(self) -> None:
        """Take over a service that the survey found running; `resume_checks` must follow."""
        if self.tree.root is None and (root := self._get_configured_root()) is not None:
            self.tree.assume_started(root)
        self.tree.set_phase(TreePhase.STARTED)

    async def adopt_guest_if_running(self) -> Outcome:
        """Probe for a guest that runs on this node although no daemon started it; if found, adopt it.

        Services other than guests are assumed not to run unless a daemon started them.
        """
        root = self._get_configured_root()
        if root is None or not is_guest(self.service):
            return SUCCEEDED
        context = WalkContext(
            service=self.service,
            root=root,
            running=self._context.iter_running_trees,
            cancel=self._loop.create_future(),
            is_search=True,
            tracker=self.tree,
        )
        if not (await self._context.walker.execute(context, begin_probe_walk(root, self._now_ms()))).ok:
            return SUCCEEDED
        self.tree.assume_started(root)
        self.tree.set_phase(TreePhase.STARTED)
        logger.info("service.adopted", extra={"service": self.service})
        return ADOPTED

    async def run_initial_stop(self) -> Outcome:
        """Stop a service that no daemon has started during this boot, except resources that other services use here.

        A running guest is adopted. The outcome is a failure if a stop failed and the agent or a status check
        confirms that the resource is active.
        Differs from rgmanager, which ignores every failure: a resource that is known to run must not be started
        elsewhere.
        """
        root = self._get_configured_root()
        probed = await self.adopt_guest_if_running()
        if probed.is_adopted or root is None:
            return probed
        never = self._loop.create_future()
        stopped = await self.walk(root, begin_stop_walk(root), never)
        if not await self._is_active_after_stop(root, stopped):
            return SUCCEEDED
        self._unstopped_root = root
        return stopped.outcome

    async def _is_active_after_stop(self, root: ResourceNode, stopped: WalkResult) -> bool:
        """Return True if a stop has failed, and the agent or a status check confirms that the resource is active."""
        if stopped.ok:
            return False
        never = self._loop.create_future()
        if not stopped.failures or any(failure.exit_code == STILL_HERE for failure in stopped.failures):
            return True  # an agent hangs in the kernel, or a resource is known to be active
        for clock in restrict_schedule(
            build_probe_schedule(root), {failure.key for failure in stopped.failures}
        ).timers:
            probed = await self.walk(root, begin_probe_walk(root, self._now_ms(), {clock.key}), never)
            if probed.ok and not probed.subtree_failures:
                return True
        return False

    def _get_configured_root(self) -> ResourceNode | None:
        tree = self._context.definitions.get_tree(self.service)
        return None if tree is None else tree.root

    async def _report_if_slow[Result](self, work: Awaitable[Result]) -> Result:
        timer = self._loop.call_later(DELAY_S, self.report_slow_agent_call)
        try:
            return await work
        finally:
            timer.cancel()

    async def _report_probe(self, probe: Awaitable[Outcome]) -> None:
        outcome = await probe
        self._work = None
        if outcome.ok:
            self._context.mark_initialized([self.service])
        self._context.dispatch(self._build_work_ended(outcome, runs=outcome.is_adopted))
        if outcome.is_adopted:
            self.resume_checks()

    async def stop_without_reporting(self) -> bool:
        """Cancel any operation and stop the service without reporting it. Return True if it is fully stopped."""
        self.cancel_operation()
        if self._work is not None:
            await asyncio.wait([self._work])
        return await self._stop_if_started()

    async def _stop_if_started(self) -> bool:
        await self._monitor.stop()
        if self.tree.root is None:
            return True
        self._cancel = self._loop.create_future()
        return (await self._stop()).ok

    @property
    def passed_round_s(self) -> float:
        """When the last successful checks that `check_now` had requested began, in the event loop's time."""
        return self._monitor.passed_round_s

    def check_now(self, matches: Callable[[ResourceNode], bool]) -> None:
        """Immediately check the resources for which `matches` returns True, regardless of their intervals."""
        if self.tree.root is not None:
            self._monitor.check_now({node.key for node in iter_subtree(self.tree.root) if matches(node)})

    def _begin_operation(
        self,
        work: Callable[[], Awaitable[Outcome]],
        *,
        is_start: bool = False,
        keeps_running: bool = False,
    ) -> None:
        assert self._work is None, f"{self.service} has an operation in progress"
        self._cancel_side_calls()
        self._cancel = self._loop.create_future()
        self._work = self._context.tasks.create_task(self._run_operation(work, is_start, keeps_running))

    async def _run_operation(
        self, work: Callable[[], Awaitable[Outcome]], is_start: bool, keeps_running: bool
    ) -> None:
        await self._context.time_slice.acquire()
        restart = await self._monitor.stop(self._cancel if keeps_running else None)
        if is_start:
            await self._monitor.backoff.wait(self._cancel)
        while self._awaited:
            await asyncio.wait([self._awaited.pop(), self._cancel], return_when=asyncio.FIRST_COMPLETED)
        began_ms = self._now_ms()
        outcome = await work()
        self._work = self._plan = None
        took_ms = max(1, self._now_ms() - began_ms)
        ended = self._build_work_ended(outcome, runs=self.tree.root is not None)
        self._context.dispatch(replace(ended, took_ms=took_ms, unchanged=self._change.lacks_agent))
        if not restart.ok and keeps_running and outcome.ok:
            self.tree.set_phase(TreePhase.FAILED)
            self._context.dispatch(
                CheckFailed(self.service, restart.text, agent_failure=restart.agent_failure)
            )

    def _build_work_ended(self, outcome: Outcome, *, runs: bool) -> WorkEnded:
        return WorkEnded(
            service=self.service,
            ok=outcome.ok,
            text=outcome.text,
            runs=runs,
            is_withdrawn=outcome.is_withdrawn,
            is_blocked=outcome.is_blocked,
            agent_failure=outcome.agent_failure,
        )

    async def _start(self, load: LoadTree) -> Outcome:
        root, why = await load()
        if root is None or (why := self.tree.store(root, TreePhase.CHANGING)):
            return Outcome(ok=False, text=why)
        self._recovery.reset()
        self._space_wait.reset()
        self._monitor.unwatched_ms = None
        return await self.start_resources(root, begin_start_walk(root))

    async def _apply_definition(self, load: LoadTree, stop_only: frozenset[Identifier]) -> Outcome:
        return await self._change.apply(load, stop_only, self._cancel)

    async def leave_old_tree(self, old: ResourceNode, new: ResourceNode, delta: Delta) -> WalkResult:  # noqa: ARG002
        """Do the part of a change that needs the old tree."""
        return await self.walk(old, begin_stop_phase(old, delta, self.tree.started), self._cancel)

    async def start_resources(self, root: ResourceNode, stepped: WalkTransition) -> Outcome:
        """Execute a start walk as part of the current operation, and begin monitoring if it succeeds."""
        walked = await self.walk(root, stepped, self._cancel)
        if walked.is_withdrawn:
            stopped = await self._stop()
            withdrawn = Outcome(ok=False, text="its wait for an address was cancelled", is_withdrawn=True)
            return withdrawn if stopped.ok else stopped
        outcome = walked.outcome
        if not walked.ok and not walked.cancelled:
            outcome = await self._space_wait.handle_failed_start(root, walked, self._cancel, self._now_ms())
        if outcome.ok:
            self._monitor.start(root)
            # This round reports any resources that wait for disk space to the cluster.
            self._monitor.check_now(self._space_wait.list_needed_disks(root))
        return outcome

    async def _stop(self) -> Outcome:
        return await self._stop_resources(self._cancel)

    async def _stop_resources(self, cancel: asyncio.Future[None]) -> Outcome:
        self._change.cancel_retry()
        while self._may_await_debug and is_debug_lock_held(self._context.prefix, self.service):
            await asyncio.sleep(DEBUG_POLL_S)
        is_debugged, self._is_debugged, self._may_await_debug = self._is_debugged, False, False
        configured = self._get_configured_root()
        root = self.tree.root or configured or self._unstopped_root
        if root is None:
            return SUCCEEDED
        walked = await self.walk(root, begin_stop_walk(root, self.tree.started), cancel)
        rejected = {failure.key for failure in walked.failures if failure.exit_code in BAD_PARAMETERS}
        if (
            rejected
            and not walked.ok
            and (corrected := update_parameters_in_tree(root, configured or root, rejected)) != root
        ):
            walked = await self.walk(corrected, begin_stop_walk(corrected, self.tree.started), cancel)
        # As in an initial stop, an agent may fail for a resource that never ran. One that hangs proves nothing.
        may_be_idle = is_debugged and all(failure.exit_code is not None for failure in walked.failures)
        if not walked.ok and (not may_be_idle or await self._is_active_after_stop(root, walked)):
            self.tree.set_phase(TreePhase.CHANGING)
            return walked.outcome
        if (earlier := self._unstopped_root) is not None and earlier != root:
            # The stop of a changed definition proves nothing about the resources that were found.
            stopped = await self.walk(earlier, begin_stop_walk(earlier), cancel)
            if await self._is_active_after_stop(earlier, stopped):
                return stopped.outcome
        self.tree.clear()
        self._change.is_trimmed, self._unstopped_root = False, None
        return Outcome(ok=True, text="; ".join(walked.warnings))

    async def _accept_confirmed_stop(self) -> Outcome:
        self._change.cancel_retry()
        self.tree.clear()
        self._change.is_trimmed, self._unstopped_root = False, None
        return SUCCEEDED

    async def _migrate(self, target: str) -> Outcome:
        """Migrate the guest to `target`. If the agent fails, probe the guest, because it may have moved anyway."""
        root = self.tree.root
        if root is None:
            return Outcome(ok=True, text="it is not running")
        if find_action(root, AgentOperation.MIGRATE) is None:
            self._monitor.start(root)
            return Outcome(ok=True, text=f"the {root.type} agent on this node does not support migration")
        move = begin_walk(WalkKind.START, (make_step(root, AgentOperation.MIGRATE),), self.tree.started)
        walked = await self.walk(root, move, self._cancel, target)
        if walked.ok:
            self.tree.clear()
            return SUCCEEDED
        self._cancel = self._loop.create_future()
        probed = await self.adopt()
        if probed.is_adopted:
            self._monitor.start(root)
        return replace(walked.outcome, ok=probed.ok)

    async def _probe_guest(self, is_expected: bool) -> Outcome:
        probed = await self.adopt_guest_if_running()
        if probed.is_adopted and self.tree.root is not None:
            self._monitor.start(self.tree.root)
        return await self._stop() if is_expected and not probed.is_adopted else SUCCEEDED

    async def _release_from_cluster_control(self) -> Outcome:
        if self.tree.root is not None and self.tree.root.children:
            return await self._stop()  # its child resources would conflict with other services
        logger.info("service.released", extra={"service": self.service})
        self.tree.clear()
        return SUCCEEDED

    async def _start_stopped_subtrees(self) -> Outcome:
        root = self.tree.root
        if root is None:
            return Outcome(ok=False, text="it is not running")
        outcome = await self._recovery.start_stopped_subtrees(root, self.tree.started, self._cancel)
        if outcome.ok:
            outcome = await self._space_wait.restart_if_due(
                root, self.tree.started, self._cancel, self._now_ms(), is_asked=True
            )
        self._monitor.start(root)
        return self._space_wait.cause if outcome.ok else outcome

    async def walk(
        self,
        root: ResourceNode,
        stepped: WalkTransition,
        cancel: asyncio.Future[None],
        target: str | None = None,
    ) -> WalkResult:
        """Execute a walk over the service's resource tree, one agent call at a time."""
        walked = await self._context.walker.execute(self._make_walk_context(root, cancel, target), stepped)
        self.tree.record_progress(walked.walk)
        if walked.warnings and walked.walk.purpose is WalkKind.STOP:
            self._context.record_event(STOP_WARNING, self.service, "; ".join(walked.warnings))
        return walked

    def _make_walk_context(
        self, root: ResourceNode, cancel: asyncio.Future[None], target: str | None = None
    ) -> WalkContext:
        return WalkContext(
            service=self.service,
            root=root,
            running=self._context.iter_running_trees,
            cancel=cancel,
            target=target,
            record_event=self._context.record_event,
            tracker=self.tree,
            change=self._plan,
            get_returncode=self._monitor.exit_watch.get_returncode,
        )

    def _now_ms(self) -> int:
        return int(self._loop.time() * 1000)
