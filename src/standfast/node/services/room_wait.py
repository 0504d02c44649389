"""What of a running service waits for room on its disk: a restart frees nothing, and the disk is as full on another node.

The file system stays mounted, so that somebody can make room there.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection

from msgspec.structs import replace

from standfast.ids import ServiceName
from standfast.node.services.walker import Walked
from standfast.resources.checks import all_checks, only
from standfast.resources.failure_reach import file_systems_before, restarted_around, started_from
from standfast.resources.order import start_order
from standfast.resources.resource import ResourceKey, ResourceNode, find_resource, resources_below
from standfast.resources.walk import Stepped, Walk, start_walk, status_walk, stop_walk

TRY_AGAIN_MS = (
    600_000  # who does not work may have another reason, so it is started anew this often all the same
)

_NAMED_REASONS = frozenset(range(2, 7))  # exit codes of a start that has another reason: "not installed", say

CarryOut = Callable[[ResourceNode, Stepped, asyncio.Future[None]], Awaitable[Walked]]


class RoomWait:
    """One service. `text` says what waits, and for which disk, "" for nothing; `keys` are the resources.

    Methods that run agents return why the service has failed, or "".
    """

    def __init__(
        self,
        service: ServiceName,
        carry_out: CarryOut,
        full_disk: Callable[[ServiceName, Collection[ResourceKey]], str],
        note: Callable[[str, str, str], None],
    ) -> None:
        """`full_disk` is what the last checks said; `note` takes an event, the service and a text for the history."""
        self.text = ""
        self.keys: frozenset[ResourceKey] = frozenset()
        self._service = service
        self._carry_out = carry_out
        self._full_disk = full_disk
        self._note = note
        self._tried_ms: int | None = None

    def forget(self) -> None:
        """The service starts anew."""
        self.text, self.keys = "", frozenset()

    def follow(self, root: ResourceNode, starting: Collection[ResourceKey]) -> None:
        """The service has another tree: what is gone, or is started with it, does not wait any more."""
        self.keys = self.keys.intersection(node.key for node in resources_below(root)).difference(starting)
        self.text = self.text if self.keys else ""

    def disks(self, root: ResourceNode) -> set[ResourceKey]:
        """Return the file systems among which the full one is, none where nothing waits."""
        first = next((node.key for node in start_order(root) if node.key in self.keys), None)
        return set() if first is None else set(file_systems_before(root, first))

    async def take_failed_check(
        self, root: ResourceNode, walked: Walked, give_up: asyncio.Future[None], now_ms: int
    ) -> str:
        """A check has failed: where the disk is full, start anew in place what failed, once in a while."""
        started = walked.walk.started
        if not await self._waits(root, walked, give_up):
            return walked.text
        if self._tried_ms is not None and now_ms - self._tried_ms < TRY_AGAIN_MS:
            return ""
        return await self._start_anew(root, started, give_up, now_ms)

    async def take_ailing(self, root: ResourceNode, walked: Walked, give_up: asyncio.Future[None]) -> Walk:
        """Let the parts wait that have failed beside a full disk, until `look`; return the walk without them."""
        ailing = walked.walk.ailing
        for key, why in walked.ailments.items():
            part = restarted_around(root, key)
            if part is not None and (
                disk := await self._find_full_disk(root, key, walked.walk.started, give_up)
            ):
                self._wait(root, key, started_from(root, key) & part.keys, f"{disk}; {why}")
                ailing = tuple(other for other in ailing if other != part.root)
        return replace(walked.walk, ailing=ailing)

    async def take_failed_start(
        self, root: ResourceNode, walked: Walked, give_up: asyncio.Future[None], now_ms: int
    ) -> str:
        """A start has failed: where the disk is full, the rest of the service stays as far as it was started."""
        started = walked.walk.maybe_started
        if walked.failures[-1].exit_code in _NAMED_REASONS or not await self._waits(root, walked, give_up):
            return walked.text
        self._tried_ms = now_ms
        ended = await self._carry_out(root, stop_walk(root, started, among=self.keys), give_up)
        return "" if ended.ok else ended.text

    async def look(
        self,
        root: ResourceNode,
        started: tuple[ResourceKey, ...],
        give_up: asyncio.Future[None],
        now_ms: int,
        *,
        is_asked: bool = False,
    ) -> str:
        """Start what waits as soon as there is room, or when an operator has asked for it."""
        if not self.keys:
            return ""
        first = next(node for node in start_order(root) if node.key in self.keys)
        is_due = is_asked or self._tried_ms is None or now_ms - self._tried_ms >= TRY_AGAIN_MS
        if not is_due and await self._find_full_disk(root, first.key, started, give_up):
            return ""
        check = only(all_checks(root), self.keys)
        looked = await self._carry_out(root, status_walk(root, check, 0, started), give_up)
        if looked.ok and not looked.ailments:
            self.forget()  # it has run all the while, and only its check needed room
            return ""
        return await self._start_anew(root, started, give_up, now_ms)

    async def _waits(self, root: ResourceNode, walked: Walked, give_up: asyncio.Future[None]) -> bool:
        """Whether a failure is to wait for room."""
        key = walked.failures[-1].key
        disk = await self._find_full_disk(root, key, walked.walk.started, give_up)
        if not disk or walked.given_up:
            return False
        # What comes after a part that waits alone has been running all the while.
        more = frozenset() if key in self.keys else started_from(root, key)
        self._wait(root, key, more, f"{disk}; {walked.text}")
        return True

    def _wait(self, root: ResourceNode, key: ResourceKey, keys: frozenset[ResourceKey], why: str) -> None:
        node = find_resource(root, key)
        assert node is not None, f"{key} is not in the tree"
        self.keys |= keys
        self.text = f"{node.type}:{node.name} waits for room: {why}"

    async def _find_full_disk(
        self,
        root: ResourceNode,
        key: ResourceKey,
        started: tuple[ResourceKey, ...],
        give_up: asyncio.Future[None],
    ) -> str:
        """Ask the file systems that a resource may need how full they are; return what a full one says."""
        disks = file_systems_before(root, key)
        if not disks:
            return ""
        looked = await self._carry_out(
            root, status_walk(root, only(all_checks(root), disks), 0, started), give_up
        )
        return self._full_disk(self._service, disks) if looked.ok else ""

    async def _start_anew(
        self, root: ResourceNode, started: tuple[ResourceKey, ...], give_up: asyncio.Future[None], now_ms: int
    ) -> str:
        """Stop and start what waits; it has failed where that does not help although there is room."""
        self._tried_ms = now_ms
        self._note("part.failed", self._service, f"{self.text}; it is started anew where it is")
        ended = await self._carry_out(root, stop_walk(root, started, among=self.keys), give_up)
        if not ended.ok:
            return ended.text
        begun = await self._carry_out(root, start_walk(root, ended.walk.started, among=self.keys), give_up)
        if begun.ok:
            self._note("part.restarted", self._service, self.text.partition(" waits")[0])
            self.forget()
            return ""
        if begun.given_up:
            return begun.text
        return await self.take_failed_start(root, begun, give_up, now_ms)
