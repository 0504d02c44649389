"""Applies a changed definition to a service that is running on this node."""

import asyncio
import logging
from typing import Protocol

from msgspec.structs import replace

from standfast.cluster.participant_events import DefinitionLoaded
from standfast.conf.resource_identity import Identifier
from standfast.ids import ServiceName
from standfast.node.services.disk_space_wait import DiskSpaceWait
from standfast.node.services.outcome import Outcome
from standfast.node.services.partial_recovery import SubtreeRecovery
from standfast.node.services.runner_context import RunnerContext
from standfast.node.services.running_tree import RunningTree
from standfast.node.services.status_monitor import StatusMonitor
from standfast.node.services.trees import LoadTree, TreePhase
from standfast.node.services.walker import WalkResult
from standfast.resources.delta import (
    Delta,
    begin_start_phase,
    compare_trees,
    interrupts_service,
    list_auxiliary_keys,
    omit_stop_hooks,
    preserve_instance_names,
    remove_resources,
)
from standfast.resources.failure_scope import find_independent_subtrees
from standfast.resources.resource import ResourceKey, ResourceNode, iter_subtree
from standfast.resources.walk import (
    WalkTransition,
)
from standfast.wire.ledger import PARTS_RUN, PARTS_STOP

RELOAD_S = 30.0  # interval between searches for agents that a changed definition needs

logger = logging.getLogger(__name__)


class ChangedService(Protocol):
    """The operations that a change of definition needs from a service's runner."""

    service: ServiceName
    tree: RunningTree

    @property
    def has_operation(self) -> bool:
        """Whether an operation or a probe is in progress."""

    async def leave_old_tree(self, old: ResourceNode, new: ResourceNode, delta: Delta) -> WalkResult:
        """Do the part of a change that needs the old tree."""

    async def start_resources(self, root: ResourceNode, stepped: WalkTransition) -> Outcome:
        """Execute a start walk, and begin monitoring if it succeeds."""


class DefinitionChange:
    """Changes the resources of one running service, and waits for agents that a change lacks."""

    def __init__(
        self,
        context: RunnerContext,
        runner: ChangedService,
        monitor: StatusMonitor,
        recovery: SubtreeRecovery,
        space_wait: DiskSpaceWait,
    ) -> None:
        self.is_trimmed = False  # a change has stopped resources, and waits to start the new ones
        self._service, self._tree = runner.service, runner.tree
        self._context = context
        self._runner = runner
        self._monitor = monitor
        self._recovery = recovery
        self._space_wait = space_wait
        self._loop = asyncio.get_running_loop()
        self._reload: asyncio.TimerHandle | None = None

    @property
    def lacks_agent(self) -> bool:
        """Whether the last change was not applied, because its definition could not be loaded."""
        return self._reload is not None

    async def apply(
        self, load: LoadTree, stop_only: frozenset[Identifier], cancel: asyncio.Future[None]
    ) -> Outcome:
        """Apply a new definition: stop changed and removed resources, then start changed and added ones.

        Differs from rgmanager, which continues after a failed stop: the resource could then still run here unnoticed
        when the service starts elsewhere.
        If the new tree cannot be loaded completely, the service keeps running unchanged, which is better than stopping
        it or running part of it.
        """
        old = self._tree.root
        if old is None:
            return Outcome(ok=False, text="it is not running here")
        self.cancel_retry()
        root, why = (remove_resources(old, stop_only), "") if stop_only else await load()
        if root is None:
            self._schedule_definition_retry()
            self._context.record_event(
                "service.not-changed", self._service, f"{why}; it keeps running unchanged"
            )
            self._monitor.start(old)
            return Outcome(ok=True, text=why)
        root = preserve_instance_names(old, root)
        delta = compare_trees(old, root)
        for names, done in ((delta.stop, "stop"), (delta.start, "start"), (delta.reconfig, "reconfig")):
            if names:
                logger.info("service.changes", extra={"service": self._service, done: ", ".join(names)})
        if interrupts := interrupts_service(old, delta):
            self._context.record_event(PARTS_STOP, self._service, ", ".join(delta.stop))
        walked = await self._runner.leave_old_tree(old if interrupts else omit_stop_hooks(old), root, delta)
        if not walked.ok:
            self._mark_failed_change(cancel)
            return walked.outcome
        if why := self._tree.store(root, TreePhase.CHANGING if delta.start else self._tree.phase):
            return Outcome(ok=False, text=why)
        self._recovery.update_tree(root, delta.start)
        self._space_wait.update_tree(root, delta.start)
        routes = set() if stop_only else _list_routes_to_restore(old, root, delta, self._tree.started)
        outcome = await self._enter_new_tree(root, delta, routes, cancel)
        if not outcome.ok:
            self._mark_failed_change(cancel)
        was_trimmed, self.is_trimmed = (
            self.is_trimmed,
            bool(stop_only) and (self.is_trimmed or interrupts),
        )
        if (interrupts or was_trimmed) and outcome.ok and not stop_only and not self._space_wait.keys:
            self._context.record_event(PARTS_RUN, self._service, "all resources are running again")
        return outcome

    async def _enter_new_tree(
        self, root: ResourceNode, delta: Delta, routes: set[ResourceKey], cancel: asyncio.Future[None]
    ) -> Outcome:
        """Start and reconfigure resources. If all that start are auxiliary, one that fails stays stopped by itself.

        The `routes` are started again, which does nothing to one that is still there. One whose failure must not fail
        the service is checked at once instead, and so left to its own recovery.
        """
        if list_auxiliary_keys(root).issuperset(delta.start):
            outcome = await self._recovery.start_optional_subtrees(
                root, delta.start, self._tree.started, cancel
            )
            if not outcome.ok:
                return outcome
            delta = replace(delta, start=())
        contained = {key for subtree in find_independent_subtrees(root) for key in subtree.keys & routes}
        delta = replace(delta, start=(*delta.start, *sorted(routes - contained)))
        outcome = await self._runner.start_resources(root, begin_start_phase(root, delta, self._tree.started))
        if outcome.ok:
            self._monitor.check_now(contained)
            self._monitor.report_stopped_parts()
        return outcome

    def _mark_failed_change(self, cancel: asyncio.Future[None]) -> None:
        """Leave a failed change to the recovery policy. The next daemon would stop one that is merely interrupted."""
        if not cancel.done():
            self._tree.set_phase(TreePhase.FAILED)

    def _schedule_definition_retry(self) -> None:
        self._reload = self._loop.call_later(
            RELOAD_S, lambda: self._context.tasks.create_task(self._retry_loading_definition())
        )

    def cancel_retry(self) -> None:
        """Stop searching for the agents that the last change lacked."""
        if self._reload is not None:
            self._reload.cancel()
        self._reload = None

    async def _retry_loading_definition(self) -> None:
        """Search for the agents that the last change lacked: another service may be waiting for that change."""
        timer = self._reload
        root, _ = await self._context.definitions.make_pinned_tree_loader(self._service)()
        if timer is None or timer is not self._reload:
            return
        if root is None or self._runner.has_operation:
            self._schedule_definition_retry()
        else:
            self._context.dispatch(DefinitionLoaded(self._service))


def _list_routes_to_restore(
    old: ResourceNode, new: ResourceNode, delta: Delta, started: tuple[ResourceKey, ...]
) -> set[ResourceKey]:
    """Return the started routes if the change affects an address: the kernel drops a route with the address it needs.

    A started address counts too, because the change may have stopped its predecessor in an earlier step.
    """
    changed = {*delta.stop, *delta.start}
    nodes = (*iter_subtree(old), *iter_subtree(new))
    if not any(node.type.lower() == "ip" and node.key in changed for node in nodes):
        return set()
    return {node.key for node in iter_subtree(new) if node.type.lower() == "route" and node.key in started}
