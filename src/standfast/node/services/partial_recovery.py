"""Restarts or stops failed independent subtrees in place, while the rest of the service keeps running."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable

from standfast.ids import ServiceName
from standfast.node.services.outcome import SUCCEEDED, Outcome, join_outcomes
from standfast.node.services.walker import WalkResult
from standfast.resources.failure_scope import (
    SubtreeFailureAction,
    choose_subtree_recovery,
    find_outermost_roots,
)
from standfast.resources.resource import Independence, ResourceKey, ResourceNode, find_resource, iter_subtree
from standfast.resources.walk import FailureHandling, WalkTransition, begin_start_walk, begin_stop_walk

ExecuteWalk = Callable[[ResourceNode, WalkTransition, asyncio.Future[None]], Awaitable[WalkResult]]
"""Executes a walk over part of a resource tree. The first argument is the root of the whole tree."""


class SubtreeRecovery:
    """Recovers the failed subtrees of one service, and tracks their restarts and stops since the service started."""

    def __init__(
        self, service: ServiceName, execute_walk: ExecuteWalk, record_event: Callable[[str, str, str], None]
    ) -> None:
        """`record_event` adds an event name, the service and a text to the node's history."""
        self._service = service
        self._execute_walk = execute_walk
        self._record_event = record_event
        self._restarted_ms: dict[ResourceKey, tuple[int, ...]] = {}
        self._stopped: dict[ResourceKey, Outcome] = {}

    @property
    def stop_causes(self) -> Iterable[Outcome]:
        """Why each stopped subtree is stopped."""
        return self._stopped.values()

    def reset(self) -> None:
        """Clear the restart history and the list of stopped subtrees, for a new start of the service."""
        self._restarted_ms.clear()
        self._stopped.clear()

    def update_tree(self, root: ResourceNode, starting: Collection[ResourceKey]) -> None:
        """Adapt to a changed tree: subtrees that were removed or are `starting` no longer count as stopped."""
        kept = {node.key for node in iter_subtree(root)}.difference(starting)
        self._stopped = {key: why for key, why in self._stopped.items() if key in kept}
        self._restarted_ms.clear()

    def get_stopped_keys(self, root: ResourceNode) -> frozenset[ResourceKey]:
        """Return the keys of all resources in stopped subtrees."""
        if not self._stopped:
            return frozenset()
        tops = (node for node in iter_subtree(root) if node.key in self._stopped)
        return frozenset(node.key for top in tops for node in iter_subtree(top))

    async def recover_subtrees(
        self, root: ResourceNode, checked: WalkResult, cancel: asyncio.Future[None], now_ms: int
    ) -> Outcome:
        """Restart or stop the subtrees that failed a status check. A failure is that of the whole service."""
        walk, started = checked.walk, checked.walk.started
        for key in find_outermost_roots(walk.subtrees, walk.failed_subtrees):
            node = find_resource(root, key)
            assert node is not None, f"{key} is not in the tree"
            before = self._restarted_ms.get(key, ())
            remedy, self._restarted_ms[key] = choose_subtree_recovery(node.place, before, now_ms)
            self._record_event("part.failed", self._service, f"{node.type}:{node.name}: {remedy.value}")
            why = _find_subtree_cause(checked, key)
            if remedy is SubtreeFailureAction.FAIL:
                return why.add_prefix(f"{node.type}:{node.name} failed too often: ")
            started, outcome = await self._restart_or_stop(
                root, node, started, cancel, why, restart=remedy is SubtreeFailureAction.RESTART
            )
            if not outcome.ok:
                return outcome
        return SUCCEEDED

    async def start_stopped_subtrees(
        self, root: ResourceNode, started: tuple[ResourceKey, ...], cancel: asyncio.Future[None]
    ) -> Outcome:
        """Start the stopped subtrees, until one fails."""
        for key in tuple(self._stopped):
            node = find_resource(root, key)
            assert node is not None, f"{key} is not in the tree"
            start_result = await self._execute_walk(root, begin_start_walk(node, started), cancel)
            started = start_result.walk.maybe_started
            if not start_result.ok:
                await self._execute_walk(root, begin_stop_walk(node, started), cancel)
                return start_result.outcome
            del self._stopped[key]
        return SUCCEEDED

    async def start_optional_subtrees(
        self,
        root: ResourceNode,
        keys: Iterable[ResourceKey],
        started: tuple[ResourceKey, ...],
        cancel: asyncio.Future[None],
    ) -> Outcome:
        """Start the subtrees at `keys`; those that fail stay stopped. A failure is that of the whole service."""
        for key in keys:
            if key in started or key in self.get_stopped_keys(root):
                continue
            node = find_resource(root, key)
            assert node is not None, f"{key} is not in the tree"
            result = await self._execute_walk(root, begin_start_walk(node, started), cancel)
            started = result.walk.maybe_started
            if not result.ok:
                started, outcome = await self._restart_or_stop(
                    root, node, started, cancel, result.outcome, restart=False
                )
                if not outcome.ok:
                    return outcome
        return SUCCEEDED

    async def _restart_or_stop(
        self,
        root: ResourceNode,
        node: ResourceNode,
        started: tuple[ResourceKey, ...],
        cancel: asyncio.Future[None],
        cause: Outcome,
        *,
        restart: bool,
    ) -> tuple[tuple[ResourceKey, ...], Outcome]:
        is_critical = node.place.independence is Independence.INDEPENDENT
        stop_result = await self._execute_walk(root, begin_stop_walk(node, started), cancel)
        started, outcome = stop_result.walk.started, stop_result.outcome
        if stop_result.cancelled or (not stop_result.ok and is_critical):
            return started, outcome
        if restart and stop_result.ok:
            start_result = await self._execute_walk(root, begin_start_walk(node, started), cancel)
            started, outcome = start_result.walk.maybe_started, start_result.outcome
            if start_result.ok:
                self._record_event("part.restarted", self._service, f"{node.type}:{node.name}")
                return started, SUCCEEDED
            if start_result.cancelled or is_critical:
                return started, outcome
            stop_result = await self._execute_walk(root, begin_stop_walk(node, started), cancel)
            started = stop_result.walk.started
        self._stopped[node.key] = join_outcomes((cause, outcome)).add_prefix(
            f"{node.type}:{node.name} failed and is stopped, the other resources keep running: "
        )
        return started, SUCCEEDED


def _find_subtree_cause(checked: WalkResult, root: ResourceKey) -> Outcome:
    """Return why the subtree at `root` has failed, with the agents' messages."""
    walk = checked.walk
    keys = next(subtree.keys for subtree in walk.subtrees if subtree.root == root)
    return join_outcomes(
        checked.subtree_failures.get(f.key, checked.failed_calls[f])
        for f in walk.failures
        if f.key in keys and f.handling is not FailureHandling.RETRIED
    )
