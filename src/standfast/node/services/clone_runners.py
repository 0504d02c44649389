"""The runners of a clone: one for this node's copy, and one for each primary role, which acts through the copy."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import override

from msgspec import structs

from standfast.cluster.participant_events import CheckFailed, NotifyEnded
from standfast.conf.policy_model import Role
from standfast.conf.resource_identity import Identifier
from standfast.ids import ServiceName
from standfast.node.agents.executor import AgentOutcome
from standfast.node.agents.replica_report import parse_replica_report
from standfast.node.services.outcome import ADOPTED, SUCCEEDED, Outcome, join_outcomes
from standfast.node.services.runner import ServiceRunner
from standfast.node.services.runner_context import RunnerContext
from standfast.node.services.status_monitor import ROUND_GRACE_S
from standfast.node.services.trees import LoadTree, StoredTree, TreePhase
from standfast.node.services.walker import WalkContext, WalkResult
from standfast.resources.agent_call import FAILED_PROMOTED, PROMOTED, AgentOperation
from standfast.resources.delta import Delta
from standfast.resources.resource import ResourceNode
from standfast.resources.roles import begin_clone_walk, list_promotable
from standfast.resources.walk import RunAgent, Walk, WalkKind, WalkTransition, make_step
from standfast.services.clones.clone_plan import CloneAction, ClonePlan
from standfast.services.work.tasks import NotifyCopy
from standfast.wire.replica_agent import ReplicaOrder, ReplicaReport

CHECK_GRACE_S = 20.0  # how long a promotion or notification waits for a round of status checks


class CopyRunner(ServiceRunner):
    """Runs this node's copy of a clone. Its own operations, role changes and notifications never overlap."""

    def __init__(
        self, service: ServiceName, context: RunnerContext, stored: StoredTree | None = None
    ) -> None:
        super().__init__(service, context, stored)
        self._lock = asyncio.Lock()
        self._notifications: list[asyncio.Future[None]] = []  # each cancels a `notify` or `replicate`
        self._replicate_cancel: asyncio.Future[None] | None = None  # of the last `replicate`
        self._is_role_known = False  # otherwise a probe precedes the next stop
        self._was_seen_promoted = False  # by a probe, and neither demoted nor stopped since
        self._has_demote_failed = False  # the next stop does not try again
        self._is_initializing = False
        self._initial_hang = SUCCEEDED  # or the initial stop's killed call for a promotable resource

    async def promote(
        self, primary: ServiceName, plan: ClonePlan | None, cancel: asyncio.Future[None]
    ) -> Outcome:
        """Promote the copy for the instance `primary`. After a failure it counts as promoted until it is demoted."""
        self._cancel_side_calls()
        async with self._lock, self._monitor.pause(CHECK_GRACE_S, cancel):
            root = self.tree.root
            if root is None or self.tree.phase is not TreePhase.STARTED:
                return Outcome(ok=False, text="the copy on this node is not running")
            if not list_promotable(root):
                return Outcome(ok=False, text="the copy on this node has no resource that can be promoted")
            if self.tree.primary not in (None, primary):
                return Outcome(ok=False, text=f"the copy on this node is already {self.tree.primary}")
            if why := self.tree.set_role(Role.ANY, primary):
                return Outcome(ok=False, text=why)
            walked = await self._call_agents(root, AgentOperation.PROMOTE, plan, cancel)
            if walked.ok:
                self.tree.set_role(Role.PRIMARY, primary)
                # A replicated clone has no scores to set, and the check would compete with its clients.
                if not any(node.clone and node.clone.replication for node in list_promotable(root)):
                    self._check_unless_notified(plan)
            return walked.outcome

    async def demote(
        self, primary: ServiceName, plan: ClonePlan | None, cancel: asyncio.Future[None]
    ) -> Outcome:
        """Demote the copy if it holds this role, and stop it if that fails. Fail if it may still be promoted."""
        if not self._may_hold(primary):
            return SUCCEEDED
        self._cancel_notifications()
        async with self._lock, self._monitor.pause(ROUND_GRACE_S, cancel):
            root = self.tree.root or self._get_configured_root()
            if root is None or not self._may_hold(primary):
                return SUCCEEDED
            walked = await self._demote_resources(root, plan, cancel)
            if walked.ok or walked.cancelled:
                return walked.outcome
            await self._monitor.stop()
            stopped, failed = await self._stop_resources(cancel), walked.outcome
            self._context.dispatch(CheckFailed(self.service, failed.text, agent_failure=failed.agent_failure))
            if stopped.ok:
                stopped = Outcome(ok=True, text="the copy was stopped instead")
            return structs.replace(join_outcomes((failed, stopped)), ok=stopped.ok)

    async def forget_role(self, primary: ServiceName) -> None:
        """Count the copy as demoted from this role, because an operator has confirmed that."""
        async with self._lock:
            if self._may_hold(primary):
                self._clear_role()

    def notify(self, task: NotifyCopy) -> None:
        """Begin to notify the agents. NotifyEnded follows, whatever they return."""
        cancel = self._loop.create_future()
        self._notifications.append(cancel)
        self._context.tasks.create_task(self._notify(task, cancel))

    async def replicate(self, order: ReplicaOrder, is_outdated: Callable[[], bool]) -> ReplicaReport | None:
        """Call `replicate` and return the report, or None if another operation or a newer order has intervened."""
        async with self._lock:
            root, role = self.tree.root, Role.PRIMARY if order.is_primary else Role.SECONDARY
            if (
                root is None
                or self.tree.phase is not TreePhase.STARTED
                or self.tree.role is not role
                or is_outdated()
            ):
                return None
            steps = [make_step(node, AgentOperation.REPLICATE) for node in list_promotable(root)]
            if len(steps) != 1 or not steps[0].declared:
                return ReplicaReport(
                    problem="the clone needs exactly one promotable resource, with the action replicate"
                )
            cancel = self._replicate_cancel = self._loop.create_future()
            self._notifications.append(cancel)
            context = structs.replace(self._make_walk_context(root, cancel), order=order)
            outcome = await self._context.walker.query(context, steps[0].call)
            self._notifications.remove(cancel)
            return None if outcome is None or outcome.cancelled else parse_replica_report(outcome)

    @override
    async def run_side_call(self, context: WalkContext, call: RunAgent) -> AgentOutcome | None:
        """Run an agent between the copy's other calls. A role change cancels it."""
        async with self._lock:
            return await super().run_side_call(context, call)

    async def restart_server(self, context: WalkContext, call: RunAgent) -> AgentOutcome | None:
        """Like `run_side_call`, but without status checks, which would take the server's exit for a failure."""
        async with self._lock, self._monitor.pause(CHECK_GRACE_S, context.cancel):
            outcome = await super().run_side_call(context, call)
        self._check_promotable()
        return outcome

    def cancel_replicate(self) -> None:
        """Terminate `replicate`, if it is running."""
        if self._replicate_cancel is not None and not self._replicate_cancel.done():
            self._replicate_cancel.set_result(None)

    @override
    def track_debug_start(self) -> None:
        """Treat the copy as possibly running, in any role."""
        super().track_debug_start()
        # A failed status check does not prove that a primary has stopped.
        self._is_debugged = self.tree.root is None or not list_promotable(self.tree.root)
        self.distrust_role()

    def distrust_role(self) -> None:
        """Probe the role before the next stop, because an operator may have promoted the copy."""
        self._is_role_known = False

    async def find_role(self, primary: ServiceName) -> Outcome:
        """Adopt this role if the copy holds it. Fail if that is uncertain."""
        async with self._lock:
            if not self._may_hold(primary):
                return SUCCEEDED
            if self.tree.role is Role.PRIMARY:
                return ADOPTED
            return Outcome(ok=False, text="the copy on this node could be neither demoted nor stopped")

    @override
    def stop(self, plan: ClonePlan | None = None) -> None:
        """Begin to stop the copy, without waiting for notifications in progress."""
        self._cancel_notifications()
        super().stop(plan)

    @override
    async def adopt(self, *, is_frozen: bool = False) -> Outcome:
        """Take over the copy with its role. It is stopped if a role change was interrupted or is unaccounted for."""
        async with self._lock:
            root, role = self.tree.root, self.tree.role
            assert root is not None
            if is_frozen:
                if role is Role.ANY:  # the first check after the unfreeze verifies this
                    self.tree.set_role(Role.PRIMARY, self.tree.primary)
            elif role is Role.ANY or (
                role is Role.SECONDARY and await self._probe_promoted(root, self._cancel)
            ):
                self.tree.phase = TreePhase.CHANGING
            return await super().adopt(is_frozen=is_frozen)

    @override
    async def run_initial_stop(self) -> Outcome:
        """Demote and stop a copy that no daemon has started during this boot."""
        async with self._lock:
            self._is_initializing, self._initial_hang = True, SUCCEEDED
            outcome = await super().run_initial_stop()
            self._is_initializing = False
            if not outcome.is_stopped:
                return outcome
            if self._initial_hang.ok:  # a server that does not answer may be a primary
                self._clear_role()
            return self._initial_hang

    @override
    async def walk(
        self,
        root: ResourceNode,
        stepped: WalkTransition,
        cancel: asyncio.Future[None],
        target: str | None = None,
    ) -> WalkResult:
        """Execute a walk. Every stop passes through here, so a promoted resource is always demoted first."""
        walk = stepped[0]
        if walk.purpose is WalkKind.STOP and _count_promotable_stops(root, walk):
            return await self._demote_and_stop(root, stepped, cancel)
        walked = await super().walk(root, stepped, cancel, target)
        self._record_initial_hang(root, walked)
        if walk.purpose is WalkKind.START:
            self._is_role_known = walked.ok
        elif any(failure.exit_code in {*PROMOTED, FAILED_PROMOTED} for failure in walked.failures):
            self._is_role_known = False
        return walked

    @override
    async def _run_operation(
        self, work: Callable[[], Awaitable[Outcome]], is_start: bool, keeps_running: bool
    ) -> None:
        async with self._lock:
            await super()._run_operation(work, is_start, keeps_running)

    @override
    async def _stop_if_started(self) -> bool:
        self._cancel_notifications()
        async with self._lock:
            return await super()._stop_if_started()

    @override
    async def leave_old_tree(self, old: ResourceNode, new: ResourceNode, delta: Delta) -> WalkResult:
        """Demote the copy if its clone has lost its primaries, because the new tree has no `demote` action."""
        if (lost := self.tree.primary) is not None and not list_promotable(new):
            demoted = await self._demote_resources(old, None, self._cancel)
            self._context.dispatch(CheckFailed(lost, "it was demoted because its clone has no primaries"))
            if not demoted.ok:
                return demoted
        return await super().leave_old_tree(old, new, delta)

    @override
    async def _accept_confirmed_stop(self) -> Outcome:
        self._clear_role()
        self._has_demote_failed = False
        return await super()._accept_confirmed_stop()

    @override
    async def start_resources(self, root: ResourceNode, stepped: WalkTransition) -> Outcome:
        """Execute a start walk, and then check the promotable resources."""
        outcome = await super().start_resources(root, stepped)
        if outcome.ok:
            self._check_unless_notified(self._plan)
        return outcome

    async def _notify(self, task: NotifyCopy, cancel: asyncio.Future[None]) -> None:
        if self.tree.root is not None:
            async with self._lock, self._monitor.pause(CHECK_GRACE_S, cancel):
                if (root := self.tree.root) is not None:
                    walked = await self._call_agents(root, AgentOperation.NOTIFY, task, cancel)
                    if not walked.ok and not walked.cancelled:
                        self._context.record_event("notify.failed", self.service, walked.text)
                    if not task.is_pre and task.action in (CloneAction.START, CloneAction.PROMOTE):
                        self._check_promotable()
        self._notifications.remove(cancel)
        self._context.dispatch(NotifyEnded(self.service, task.key))

    def _cancel_notifications(self) -> None:
        self._cancel_side_calls()
        for cancel in self._notifications:
            if not cancel.done():
                cancel.set_result(None)

    def _check_unless_notified(self, plan: ClonePlan | None) -> None:
        """Check now, unless a notification follows: agents complete a start or promotion there."""
        if plan is None:
            self._check_promotable()

    def _check_promotable(self) -> None:
        """Check the promotable resources ahead of their intervals, because agents set promotion scores in `monitor`."""
        if self.tree.root is not None:
            self._monitor.check_now({node.key for node in list_promotable(self.tree.root)})

    async def _demote_and_stop(
        self, root: ResourceNode, stop: WalkTransition, cancel: asyncio.Future[None]
    ) -> WalkResult:
        lost = self.tree.primary if self.tree.role is Role.PRIMARY else None
        if not self._has_demote_failed and (self.tree.primary or await self._probe_promoted(root, cancel)):
            await self._demote_resources(root, self._plan, cancel)
        walked = await super().walk(root, stop, cancel)
        self._record_initial_hang(root, walked)
        self._has_demote_failed = False
        if walked.ok and _count_promotable_stops(root, stop[0]) == len(list_promotable(root)):
            self._clear_role()
        if lost is not None:
            self._context.dispatch(CheckFailed(lost, "it was demoted because its resource had to stop"))
        return walked

    def _record_initial_hang(self, root: ResourceNode, walked: WalkResult) -> None:
        for failure in walked.failures if self._is_initializing and not walked.ok else ():
            if failure.exit_code is None and any(node.key == failure.key for node in list_promotable(root)):
                self._initial_hang = walked.failed_calls[failure]

    async def _demote_resources(
        self, root: ResourceNode, plan: ClonePlan | None, cancel: asyncio.Future[None]
    ) -> WalkResult:
        self.tree.set_role(Role.ANY, self.tree.primary)
        walked = await self._call_agents(root, AgentOperation.DEMOTE, plan, cancel)
        self._has_demote_failed = not walked.ok and not walked.cancelled
        if walked.ok:
            self._clear_role()
        return walked

    async def _probe_promoted(self, root: ResourceNode, cancel: asyncio.Future[None]) -> bool:
        """Return True if an agent reports the primary role although the cluster has not promoted this copy."""
        if self._is_role_known or self._was_seen_promoted:
            return self._was_seen_promoted
        found = await self._context.walker.find_promoted(self._make_walk_context(root, cancel), root)
        if found is not None:
            node, exit_code = found
            self._was_seen_promoted = exit_code in PROMOTED
            text = f'{node.type} "{node.name}" reports the primary role without a promotion; demoting and stopping it'
            self._context.record_event("role.unexpected", self.service, text)
        return found is not None

    async def _call_agents(
        self,
        root: ResourceNode,
        operation: AgentOperation,
        change: ClonePlan | NotifyCopy | None,
        cancel: asyncio.Future[None],
    ) -> WalkResult:
        context = structs.replace(
            self._make_walk_context(root, cancel), change=change, primary=self.tree.primary
        )
        return await self._context.walker.execute(
            context, begin_clone_walk(root, operation, self.tree.started)
        )

    def _may_hold(self, primary: ServiceName) -> bool:
        return self.tree.primary == primary or self._was_seen_promoted

    def _clear_role(self) -> None:
        self.tree.set_role(Role.SECONDARY, None)
        self._is_role_known, self._was_seen_promoted = True, False


class PrimaryRunner(ServiceRunner):
    """Runs a primary role, which has no resources of its own: a start promotes the local copy, and a stop demotes it."""

    def __init__(
        self, service: ServiceName, context: RunnerContext, get_copy: Callable[[], CopyRunner]
    ) -> None:
        super().__init__(service, context)
        self._get_copy = get_copy

    @override
    async def run_initial_stop(self) -> Outcome:
        """Report whether the copy holds this role after its own initial stop or adoption."""
        return await self._get_copy().find_role(self.service)

    @override
    def _describe_current_agent_call(self) -> str:
        return self._get_copy().tree.describe_current_agent_call()

    @override
    async def _start(self, load: LoadTree) -> Outcome:
        return await self._get_copy().promote(self.service, self._plan, self._cancel)

    @override
    async def _stop(self) -> Outcome:
        return await self._get_copy().demote(self.service, self._plan, self._cancel)

    @override
    async def _accept_confirmed_stop(self) -> Outcome:
        await self._get_copy().forget_role(self.service)
        return SUCCEEDED

    @override
    async def _stop_if_started(self) -> bool:
        demoted = await self._get_copy().demote(self.service, None, self._loop.create_future())
        return demoted.ok

    @override
    async def _apply_definition(self, load: LoadTree, stop_only: frozenset[Identifier]) -> Outcome:
        tree = self._get_copy().tree
        is_held = (tree.role, tree.primary) == (Role.PRIMARY, self.service)
        return Outcome(ok=is_held, text="" if is_held else "it was demoted because its resource had to stop")


def _count_promotable_stops(root: ResourceNode, walk: Walk) -> int:
    """Return how many promotable resources a newly begun stop walk stops."""
    keys = {call.key for call in (walk.running, *(step.call for step in walk.todo)) if call is not None}
    return sum(node.key in keys for node in list_promotable(root))
