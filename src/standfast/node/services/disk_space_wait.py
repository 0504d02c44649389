"""Makes resources that failed on a full disk wait for free space, instead of failing the service.

A restart frees no space, and the disk is just as full on another node. The file system stays mounted, so that an
administrator can free space.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterator
from contextlib import contextmanager

from msgspec.structs import replace

from standfast.ids import ServiceName
from standfast.node.services.outcome import SUCCEEDED, Outcome
from standfast.node.services.walker import WalkResult
from standfast.resources.checks import build_probe_schedule, restrict_schedule
from standfast.resources.failure_scope import (
    find_required_file_systems,
    find_resource_and_successors,
    find_restartable_subtree,
)
from standfast.resources.order import start_order
from standfast.resources.resource import ResourceKey, ResourceNode, find_resource, iter_subtree
from standfast.resources.walk import (
    Walk,
    WalkTransition,
    begin_start_walk,
    begin_status_walk,
    begin_stop_walk,
)

# retry interval even on a full disk, since the failure may have another cause
TRY_AGAIN_MS = 600_000
# A full disk answers at once. A hung one would delay the recovery by two timeouts of its monitor.
DISK_CHECK_S_MAX = 10.0

_NAMED_REASONS = frozenset(range(2, 7))  # exit codes that name another cause, such as "not installed"

ExecuteWalk = Callable[[ResourceNode, WalkTransition, asyncio.Future[None]], Awaitable[WalkResult]]


class DiskSpaceWait:
    """Tracks the resources of one service that are waiting for disk space.

    `keys` are the waiting resources. `cause` describes them and the full disk, and is a success if none is waiting.
    If a method that runs agents returns a failure, the whole service has failed.
    """

    def __init__(
        self,
        service: ServiceName,
        execute_walk: ExecuteWalk,
        full_disk: Callable[[ServiceName, Collection[ResourceKey]], str],
        record_event: Callable[[str, str, str], None],
    ) -> None:
        """`full_disk` returns the disk-full warning of the last checks. `record_event` adds an event to the history."""
        self.cause = SUCCEEDED
        self._resource = ""  # the resource that `cause` is about
        self.keys: frozenset[ResourceKey] = frozenset()
        self._service = service
        self._execute_walk = execute_walk
        self._full_disk = full_disk
        self._record_event = record_event
        self._tried_ms: int | None = None

    def reset(self) -> None:
        """Clear the set of waiting resources."""
        self.cause, self.keys = SUCCEEDED, frozenset()

    def update_tree(self, root: ResourceNode, starting: Collection[ResourceKey]) -> None:
        """Adapt to a changed tree: resources that were removed or are `starting` no longer wait."""
        self.keys = self.keys.intersection(node.key for node in iter_subtree(root)).difference(starting)
        self.cause = self.cause if self.keys else SUCCEEDED

    def list_needed_disks(self, root: ResourceNode) -> set[ResourceKey]:
        """Return the file systems that the waiting resources may need; empty if no resource is waiting."""
        first = next((node.key for node in start_order(root) if node.key in self.keys), None)
        return set() if first is None else set(find_required_file_systems(root, first))

    async def handle_failed_check(
        self, root: ResourceNode, walked: WalkResult, cancel: asyncio.Future[None], now_ms: int
    ) -> Outcome:
        """Handle a failed check.

        If a disk is full, restart the failed resources in place, at most once per TRY_AGAIN_MS.
        """
        started = walked.walk.started
        if not await self._defer_if_disk_full(root, walked, cancel):
            return walked.outcome
        if self._tried_ms is not None and now_ms - self._tried_ms < TRY_AGAIN_MS:
            return SUCCEEDED
        return await self._restart_waiting(root, started, cancel, now_ms)

    async def defer_failed_subtrees(
        self, root: ResourceNode, walked: WalkResult, cancel: asyncio.Future[None]
    ) -> Walk:
        """Defer subtrees that failed on a full disk until `restart_if_due` is called, and return the walk without them."""
        failed_subtrees = walked.walk.failed_subtrees
        for key, why in walked.subtree_failures.items():
            part = find_restartable_subtree(root, key)
            if part is not None and (
                disk := await self._find_full_disk(root, key, walked.walk.started, cancel)
            ):
                self._mark_waiting(
                    root,
                    key,
                    find_resource_and_successors(root, key) & part.keys,
                    why.add_prefix(f"{disk}; "),
                )
                failed_subtrees = tuple(other for other in failed_subtrees if other != part.root)
        return replace(walked.walk, failed_subtrees=failed_subtrees)

    async def handle_failed_start(
        self, root: ResourceNode, walked: WalkResult, cancel: asyncio.Future[None], now_ms: int
    ) -> Outcome:
        """Handle a failed start. If a disk is full, leave the resources running that started before the failure."""
        started = walked.walk.maybe_started
        if walked.failures[-1].exit_code in _NAMED_REASONS or not await self._defer_if_disk_full(
            root, walked, cancel
        ):
            return walked.outcome
        self._tried_ms = now_ms
        stop_result = await self._execute_walk(root, begin_stop_walk(root, started, among=self.keys), cancel)
        return stop_result.outcome

    async def restart_if_due(
        self,
        root: ResourceNode,
        started: tuple[ResourceKey, ...],
        cancel: asyncio.Future[None],
        now_ms: int,
        *,
        is_asked: bool = False,
    ) -> Outcome:
        """Restart the waiting resources if space is free, a retry is due, or an operator has requested it."""
        if not self.keys:
            return SUCCEEDED
        first = next(node for node in start_order(root) if node.key in self.keys)
        is_due = is_asked or self._tried_ms is None or now_ms - self._tried_ms >= TRY_AGAIN_MS
        if not is_due and await self._find_full_disk(root, first.key, started, cancel):
            return SUCCEEDED
        check = restrict_schedule(build_probe_schedule(root), self.keys)
        checked = await self._execute_walk(root, begin_status_walk(root, check, 0, started), cancel)
        if checked.ok and not checked.subtree_failures:
            self.reset()  # the resources kept running; only their checks needed disk space
            return SUCCEEDED
        return await self._restart_waiting(root, started, cancel, now_ms)

    async def _defer_if_disk_full(
        self, root: ResourceNode, walked: WalkResult, cancel: asyncio.Future[None]
    ) -> bool:
        """If the last failure of the walk coincides with a full disk, mark its resources as waiting and return True."""
        key = walked.failures[-1].key
        disk = await self._find_full_disk(root, key, walked.walk.started, cancel)
        if not disk or walked.cancelled:
            return False
        # If only a subtree is waiting, the resources after it have kept running.
        more = frozenset() if key in self.keys else find_resource_and_successors(root, key)
        self._mark_waiting(root, key, more, walked.outcome.add_prefix(f"{disk}; "))
        return True

    def _mark_waiting(
        self, root: ResourceNode, key: ResourceKey, keys: frozenset[ResourceKey], why: Outcome
    ) -> None:
        node = find_resource(root, key)
        assert node is not None, f"{key} is not in the tree"
        self.keys |= keys
        self._resource = f"{node.type}:{node.name}"
        self.cause = why.add_prefix(f"{self._resource} is waiting for disk space: ")

    async def _find_full_disk(
        self,
        root: ResourceNode,
        key: ResourceKey,
        started: tuple[ResourceKey, ...],
        cancel: asyncio.Future[None],
    ) -> str:
        """Check the file systems that a resource may need, and return the warning of a full one, or ""."""
        disks = find_required_file_systems(root, key)
        if not disks:
            return ""
        check = begin_status_walk(root, restrict_schedule(build_probe_schedule(root), disks), 0, started)
        with _cancel_after(DISK_CHECK_S_MAX, cancel) as give_up:
            checked = await self._execute_walk(root, check, give_up)
        return self._full_disk(self._service, disks) if checked.ok and not checked.cancelled else ""

    async def _restart_waiting(
        self, root: ResourceNode, started: tuple[ResourceKey, ...], cancel: asyncio.Future[None], now_ms: int
    ) -> Outcome:
        """Restart the waiting resources. The service fails if they do not start although there is free space."""
        self._tried_ms = now_ms
        self._record_event("part.failed", self._service, f"{self.cause.text}; restarting it in place")
        stop_result = await self._execute_walk(root, begin_stop_walk(root, started, among=self.keys), cancel)
        if not stop_result.ok:
            return stop_result.outcome
        start_result = await self._execute_walk(
            root, begin_start_walk(root, stop_result.walk.started, among=self.keys), cancel
        )
        if start_result.ok:
            self._record_event("part.restarted", self._service, self._resource)
            self.reset()
            return SUCCEEDED
        if start_result.cancelled:
            return start_result.outcome
        return await self.handle_failed_start(root, start_result, cancel, now_ms)


@contextmanager
def _cancel_after(limit_s: float, cancel: asyncio.Future[None]) -> Iterator[asyncio.Future[None]]:
    """Yield a future that is done after `limit_s`, or as soon as `cancel` is."""
    loop = asyncio.get_running_loop()
    limited: asyncio.Future[None] = loop.create_future()

    def finish(_: object = None) -> None:
        if not limited.done():
            limited.set_result(None)

    timer = loop.call_later(limit_s, finish)
    cancel.add_done_callback(finish)
    try:
        yield cancel if cancel.done() else limited
    finally:
        timer.cancel()
        cancel.remove_done_callback(finish)
