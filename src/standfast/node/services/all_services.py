"""All services of this node: one runner each, what they share, and what was found here when the daemon started."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping
from functools import partial
from pathlib import Path

from standfast.cluster.participant_events import Event, StockTaken
from standfast.cluster.reconcile import INITIALIZED_AT_ONCE
from standfast.conf.model import Cluster
from standfast.ids import BootId, NodeId, ServiceName
from standfast.node.event_loop_yielding import Breath
from standfast.node.files.done_this_boot import read_note, write_note
from standfast.node.services.runner import Runner
from standfast.node.services.runner_context import Note
from standfast.node.services.trees import Definitions, TreeStore
from standfast.node.services.unitwatch import UnitWatch
from standfast.node.services.walker import Walker
from standfast.resources.resource import ResourceKey, ResourceNode
from standfast.services.first_look import Look, first_look, surely_stopped

logger = logging.getLogger(__name__)


class Workshop:
    """Starts, stops, checks and adopts services, as the cluster wants."""

    def __init__(
        self,
        *,
        tasks: asyncio.TaskGroup,
        walker: Walker,
        store: TreeStore,
        definitions: Definitions,
        units: UnitWatch,
        booted: Path,
        boot_id: BootId,
        prefix: str,
        tell: Callable[[Event], None],
        note: Note,
        is_frozen: Callable[[ServiceName], bool],
    ) -> None:
        """`booted` says what was done in this boot.

        `prefix` is that of all files, and `is_frozen` says whether the cluster leaves a service alone.
        """
        self.tasks = tasks
        self.walker = walker
        self.store = store
        self.definitions = definitions
        self.units = units
        self.prefix = prefix
        self.tell = tell
        self.note = note
        self.breath = Breath()
        self.round_ms = 10_000
        self.names: Mapping[NodeId, str] = {}  # of the nodes that are configured, or were
        self._is_frozen = is_frozen
        self._rounds_max: int | None = None
        self._runners: dict[ServiceName, Runner] = {}
        self._stock: asyncio.Task[None] | None = None
        self._stopped: set[ServiceName] = set()  # as it is noted for the next daemon
        self._recovered: dict[ServiceName, ResourceNode] = {}
        self._booted = booted
        self._boot_id = boot_id

    def use(self, cluster: Cluster) -> None:
        """Take the trees of starts to come, and the times of checks, from this configuration."""
        self.definitions.use(cluster)
        if gone := self._stopped.difference(self.definitions.services):
            # Should they come again, somebody may have started them meanwhile.
            self._stopped -= gone
            self._write_note()
        self.names = {**self.names, **{node.nodeid: node.name for node in cluster.nodes}}
        self.round_ms = cluster.rm.status_poll_interval_s * 1000
        self._rounds_max = cluster.rm.status_child_max

    def recover_notes(self) -> None:
        """Find what may run here by damaged notes, as this node's own configuration has it. Raises OSError."""
        found = ((service, self.definitions.tree(service)) for service in self.definitions.services)
        roots = {service: tree.root for service, tree in found if tree is not None and tree.root is not None}
        self._recovered = self.store.recover(roots)

    def runner(self, service: ServiceName) -> Runner:
        """Return the service's runner."""
        found = self._runners.get(service)
        if found is None:
            found = self._runners[service] = Runner(service, self)
        return found

    def may_check(self, service: ServiceName) -> bool:
        """Whether a round of checks may begin: the service is not frozen, and not too many are checked already."""
        if self._is_frozen(service):
            return False
        limit = self._rounds_max
        return limit is None or sum(runner.is_checking for runner in self._runners.values()) < limit

    def check_now(self, is_meant: Callable[[ResourceNode], bool]) -> None:
        """Check the resources that are meant at once, in all services."""
        for runner in self._runners.values():
            runner.check_now(is_meant)

    def remarks(self) -> dict[ServiceName, str]:
        """Return what an operator should know of services as this node sees them."""
        start = "it does not start here as it stands in cluster.conf"
        missing = {name: f"{start}: {why}" for name, why in self.definitions.missing().items()}
        return {**self.walker.resource_warnings.remarks(), **missing}

    def running(self) -> Iterator[tuple[ResourceNode, Collection[ResourceKey]]]:
        """The trees of all services that may run here, with what is started of them."""
        return ((runner.root, runner.started) for runner in self._runners.values() if runner.root is not None)

    def note_known(self, services: Collection[ServiceName]) -> None:
        """Note that from here on these services run here only by the cluster's doing."""
        may_run = {
            name for name in services if name in self._runners and self._runners[name].root is not None
        }
        self._stopped |= surely_stopped(services, may_run)
        self._write_note()

    def keep(self, service: ServiceName, root: ResourceNode) -> None:
        """Note that the service may run here from now on, with this tree. Raises OSError."""
        if service in self._stopped:
            write_note(self._booted, self._boot_id, self._stopped - {service})
            self._stopped.discard(service)
        self.store.keep(service, root)

    def forget(self, service: ServiceName) -> None:
        """Note that nothing of the service runs here. Raises OSError."""
        self.store.forget(service)
        if self.definitions.tree(service) is not None:
            self._stopped.add(service)
            self._write_note()

    def take_stock(self) -> None:
        """Begin to find out what runs here, to bring the rest to a known end, and to tell."""
        self._stock = self.tasks.create_task(self._take_stock())

    async def stop_all(self, *, for_goodbye: bool = False) -> tuple[ServiceName, ...]:
        """Stop every service that may run here, all at once, without a report; returns those that may still run.

        `for_goodbye`: the others are to believe that nothing runs here, so new services are looked for, too.
        """
        if self._stock is None:
            await self.walker.end_leftovers()
        else:
            await asyncio.wait([self._stock])
        results: dict[ServiceName, bool | None] = {}
        for service, root in self._left():
            if service not in self._runners:
                self._adopted(service, root)
        async with asyncio.TaskGroup() as tasks:
            for runner in self._runners.values():
                tasks.create_task(self._find_out(results, runner.service, runner.end))
        if for_goodbye and self._stock is not None:
            await asyncio.wait([self._stock])  # it may have begun meanwhile
            turns = asyncio.Semaphore(INITIALIZED_AT_ONCE)
            async with asyncio.TaskGroup() as tasks:
                for service in self.definitions.services:
                    if service not in self._stopped and results.get(service) is not False:
                        end = partial(_ended_unseen, self.runner(service), turns)
                        tasks.create_task(self._find_out(results, service, end))
        left = tuple(sorted(service for service, ok in results.items() if not ok))
        for service in left:
            logger.error("service.not-stopped", extra={"service": service})
        return left

    async def _take_stock(self) -> None:
        await self.walker.end_leftovers()
        left = [self._adopted(service, root) for service, root in self._left()]
        note = read_note(self._booted, self._boot_id)
        may_run = frozenset(runner.service for runner in left)
        stopped = frozenset(() if note is None else note.services)
        services = self.definitions.services
        looks = {service: first_look(service, may_run=may_run, stopped=stopped) for service in services}
        if new := sum(look is Look.STOP for look in looks.values()):
            logger.info("services.initializing", extra={"services": new})
        results: dict[ServiceName, bool | None] = {}
        async with asyncio.TaskGroup() as tasks:
            for runner in left:
                if self._is_frozen(runner.service):
                    runner.adopt_unseen()
                    results[runner.service] = True
                else:
                    tasks.create_task(self._find_out(results, runner.service, runner.adopt))
            turns = asyncio.Semaphore(INITIALIZED_AT_ONCE)
            for service, look in looks.items():
                if look is not Look.ADOPT:
                    runner = self.runner(service)
                    find_out = runner.find if look is Look.SEEK else partial(_looked_once, runner, turns)
                    tasks.create_task(self._find_out(results, service, find_out))
        self.note_known([service for service in services if results.get(service) is not False])
        self.tell(
            StockTaken(
                running=tuple(sorted(name for name, runs in results.items() if runs is True)),
                broken=tuple(sorted(name for name, runs in results.items() if runs is False)),
            )
        )

    async def _find_out(
        self,
        results: dict[ServiceName, bool | None],
        service: ServiceName,
        look: Callable[[], Awaitable[bool | None]],
    ) -> None:
        await self.breath.taken()
        results[service] = await look()

    def _left(self) -> Iterator[tuple[ServiceName, ResourceNode]]:
        """Yield what an earlier daemon of this boot has left, as far as it may run here."""
        for service, root in self._recovered.items():
            try:
                self.store.keep(service, root)
            except OSError as failure:
                fields = {"service": service, "reason": failure.strerror}
                logger.error("tree.not-kept", extra=fields)
                yield service, root
        self._recovered = {}
        yield from self.store.load()

    def _write_note(self) -> None:
        try:
            write_note(self._booted, self._boot_id, self._stopped)
        except OSError as failure:
            fields = {"file": str(self._booted), "reason": failure.strerror}
            logger.error("boot.not-noted", extra=fields)

    def _adopted(self, service: ServiceName, root: ResourceNode) -> Runner:
        runner = self._runners[service] = Runner(service, self, root)
        return runner


async def _looked_once(runner: Runner, turns: asyncio.Semaphore) -> bool | None:
    async with turns:
        runs, _ = await runner.look_once()
    return runs


async def _ended_unseen(runner: Runner, turns: asyncio.Semaphore) -> bool:
    """Return whether nothing runs here any more of a service that nobody has looked for; a guest is stopped, too."""
    return await _looked_once(runner, turns) is not False and await runner.end()
