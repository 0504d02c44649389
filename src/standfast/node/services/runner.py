"""One service on this node: its starts, stops and status checks, strictly one at a time.

What is wanted comes from the cluster's reconcile; each start and each stop is answered with exactly one WorkEnded.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable

from standfast.cluster.participant_events import WorkEnded
from standfast.cluster.state_change_text import STOP_WARNING
from standfast.ids import ServiceName
from standfast.node.services.partial_recovery import Mender
from standfast.node.services.room_wait import RoomWait
from standfast.node.services.rounds import Rounds
from standfast.node.services.runner_context import Shared
from standfast.node.services.walker import Errand, Walked
from standfast.resources.agent_call import STILL_HERE, AgentOperation, find_action
from standfast.resources.checks import all_checks, only
from standfast.resources.delta import compare_trees, down_walk, up_walk, with_old_instances
from standfast.resources.order import stop_order
from standfast.resources.resource import ResourceNode, resources_below
from standfast.resources.walk import (
    Purpose,
    Stepped,
    begin_walk,
    start_walk,
    status_walk,
    step_of,
    stop_walk,
)
from standfast.services.record import is_guest
from standfast.wire.ledger import PARTS_RUN, PARTS_STOP

logger = logging.getLogger(__name__)


class Runner:
    """One service. `root` is the tree that may run here, None where nothing of the service does."""

    def __init__(self, service: ServiceName, around: Shared, root: ResourceNode | None = None) -> None:
        """`root`: what an earlier daemon of this boot has started and not stopped."""
        self.service = service
        self.root = root
        self.started = () if root is None else tuple(node.key for node in resources_below(root))
        self._around = around
        self._loop = asyncio.get_running_loop()
        self._give_up: asyncio.Future[None] = self._loop.create_future()
        self._work: asyncio.Task[None] | None = None
        self._mender = Mender(service, self.walk, around.note)
        self._room_wait = RoomWait(service, self.walk, around.walker.resource_warnings.full_disk, around.note)
        self._rounds = Rounds(service, around, self, self._mender, self._room_wait)

    @property
    def is_checking(self) -> bool:
        """Whether a round of checks is under way."""
        return self._rounds.is_under_way

    def start(self) -> None:
        """Begin to start the service."""
        self._begin(self._start)

    def change(self) -> None:
        """Begin to change those parts of the running service that are others in the active configuration."""
        self._begin(self._change)

    def stop(self) -> None:
        """Begin to stop the service."""
        self._begin(self._stop)

    def initialize(self) -> None:
        """Begin to stop what may run here without the cluster's doing: the service is new."""
        assert self._work is None, f"{self.service} is being worked on"
        self._work = self._around.tasks.create_task(self._initialize())

    def repair(self) -> None:
        """Begin to start the parts that a failure has stopped."""
        self._begin(self._repair)

    def migrate(self, target: str) -> None:
        """Begin to move the service to another node while it runs."""
        self._begin(lambda: self._migrate(target))

    def seek(self, *, is_expected: bool) -> None:
        """Begin to look whether a guest runs here; one that is expected, and cannot be told, is stopped."""
        self._begin(lambda: self._seek(is_expected))

    def release(self) -> None:
        """Begin to let the service run on without the daemon."""
        self._begin(self._release)

    def give_up(self) -> None:
        """End the agents that are at work for a start or stop."""
        if not self._give_up.done():
            self._give_up.set_result(None)

    async def adopt(self) -> bool | None:
        """Find out what is true of the tree that an earlier daemon left: True if it runs, None if it is stopped.

        What does not run whole is stopped; False where that failed.
        """
        root = self.root
        assert root is not None
        never = self._loop.create_future()
        looked = await self.walk(
            root, status_walk(root, all_checks(root), self._now_ms(), self.started), never
        )
        if looked.ok and not await self.mend(root, looked, never):
            logger.info("service.adopted", extra={"service": self.service})
            self._rounds.begin(root)
            return True
        ok, _ = await self._stop()
        return None if ok else False

    def adopt_unseen(self) -> None:
        """Take the tree that an earlier daemon left as it is: an operator works on the service, and has frozen it."""
        assert self.root is not None
        logger.info("service.adopted", extra={"service": self.service, "text": "frozen, and not looked at"})
        self._rounds.begin(self.root)

    async def find(self) -> bool | None:
        """Look for a guest that runs here although no daemon has started it: True if it does, and is adopted.

        Other services do not run unless they were started.
        """
        tree = self._around.definitions.tree(self.service)
        if tree is None or tree.root is None or not is_guest(self.service):
            return None
        root = tree.root
        errand = Errand(
            service=self.service,
            root=root,
            running=self._around.running,
            give_up=self._loop.create_future(),
            is_search=True,
        )
        looked = await self._around.walker.carry_out(
            errand, status_walk(root, all_checks(root), self._now_ms())
        )
        if not looked.ok:
            return None
        if why := self._keep(root):
            logger.error("tree.not-kept", extra={"service": self.service, "reason": why})
        self.root, self.started = root, tuple(node.key for node in resources_below(root))
        logger.info("service.adopted", extra={"service": self.service})
        self._rounds.begin(root)
        return True

    async def look_once(self) -> tuple[bool | None, str]:
        """Stop a service that no daemon has started in this boot, but for what another service has running here.

        None when nothing of it runs; False, and why, where a stop failed and its agent, or a check, knows that the resource
        is here.
        A guest that runs goes on: True.
        Differs from rgmanager, which ignores every failure: what is known to run must not be started elsewhere.
        """
        if await self.find():
            return True, ""
        tree = self._around.definitions.tree(self.service)
        if tree is None or tree.root is None:
            return None, ""
        root = tree.root
        held = {
            (node.type, node.name)
            for other, started in self._around.running()
            for node in resources_below(other)
            if node.key in started
        }
        steps = tuple(
            step_of(node, AgentOperation.STOP)
            for node in stop_order(root)
            if (node.type, node.name) not in held
        )
        never = self._loop.create_future()
        stopped = await self.walk(root, begin_walk(Purpose.STOP, steps, ()), never)
        if stopped.ok:
            return None, ""
        if not stopped.failures or any(failure.exit_code == STILL_HERE for failure in stopped.failures):
            return False, stopped.text  # what may run here hangs in the kernel, or is known to be here
        checks = only(all_checks(root), {failure.key for failure in stopped.failures})
        for clock in checks.clocks:
            alone = only(checks, {clock.key})
            looked = await self.walk(root, status_walk(root, alone, self._now_ms()), never)
            if looked.ok and not looked.ailments:
                return False, stopped.text
        return None, ""

    async def _initialize(self) -> None:
        runs, text = await self.look_once()
        self._work = None
        if runs is not False:
            self._around.note_known([self.service])
        ended = WorkEnded(service=self.service, ok=runs is not False, text=text, runs=runs is True)
        self._around.tell(ended)

    async def end(self) -> bool:
        """Stop the service whatever is under way, without a report; True when nothing of it runs here any more."""
        self.give_up()
        if self._work is not None:
            await asyncio.wait([self._work])
        await self._rounds.end()
        if self.root is None:
            return True
        self._give_up = self._loop.create_future()
        ok, _ = await self._stop()
        return ok

    def check_now(self, is_meant: Callable[[ResourceNode], bool]) -> None:
        """Check the resources that are meant at once, without waiting for their intervals."""
        if self.root is not None:
            self._rounds.check_at_once({node.key for node in resources_below(self.root) if is_meant(node)})

    def _begin(self, work: Callable[[], Awaitable[tuple[bool, str]]]) -> None:
        assert self._work is None, f"{self.service} is being worked on"
        self._give_up = self._loop.create_future()
        self._work = self._around.tasks.create_task(self._carry_out(work))

    async def _carry_out(self, work: Callable[[], Awaitable[tuple[bool, str]]]) -> None:
        await self._around.breath.taken()
        await self._rounds.end()
        if work == self._start:
            await self._rounds.pause.wait(self._give_up)
        began_ms = self._now_ms()
        ok, text = await work()
        self._work = None
        took_ms = max(1, self._now_ms() - began_ms)
        runs = self.root is not None
        self._around.tell(WorkEnded(service=self.service, ok=ok, text=text, took_ms=took_ms, runs=runs))

    async def _start(self) -> tuple[bool, str]:
        root, why = await self._around.definitions.startable(self.service)
        if root is None:
            return False, why
        if why := self._keep(root):
            return False, why
        self.started = ()
        self._mender.forget()
        self._room_wait.forget()
        return await self._go_up(root, start_walk(root))

    async def _change(self) -> tuple[bool, str]:
        """Stop what is another or gone in the new tree, and start what is another or new in it; leave the rest alone.

        Differs from rgmanager, which goes on where a part could not be stopped: it could still run here, unknown to
        everybody, when the service is started elsewhere.
        What runs goes on as it is where the new tree lacks a part: nobody is served by a stop, nor by half a service.
        """
        old = self.root
        if old is None:
            return False, "it does not run here"
        root, why = await self._around.definitions.startable(self.service)
        if root is None:
            self._around.note("service.not-changed", self.service, f"{why}; it runs on as it was")
            self._rounds.begin(old)
            return True, why
        root = with_old_instances(old, root)
        delta = compare_trees(old, root)
        for names, done in ((delta.stop, "stop"), (delta.start, "start"), (delta.reconfig, "reconfig")):
            if names:
                logger.info("service.changes", extra={"service": self.service, done: ", ".join(names)})
        if delta.stop:
            self._around.note(PARTS_STOP, self.service, ", ".join(delta.stop))
        walked = await self.walk(old, down_walk(old, delta, self.started), self._give_up)
        self.started = walked.walk.started
        if not walked.ok:
            return False, walked.text
        if why := self._keep(root):
            return False, why
        self._mender.follow(root, delta.start)
        self._room_wait.follow(root, delta.start)
        ok, text = await self._go_up(root, up_walk(root, delta, self.started))
        if delta.stop and ok and not self._room_wait.keys:
            self._around.note(PARTS_RUN, self.service, "it is whole again")
        return ok, text

    def _keep(self, root: ResourceNode) -> str:
        """Note that this tree may run here from now on; return "" or why that was not possible."""
        try:
            self._around.keep(self.service, root)
        except OSError as failure:
            return f"its tree cannot be noted below /run, and so nothing was started: {failure.strerror}"
        self.root = root
        return ""

    async def _go_up(self, root: ResourceNode, stepped: Stepped) -> tuple[bool, str]:
        walked = await self.walk(root, stepped, self._give_up)
        self.started, text = walked.walk.maybe_started, walked.text
        is_up = walked.ok
        if not is_up and not walked.given_up:
            self.started, text = await self._room_wait.take_failed_start(
                root, walked, self._give_up, self._now_ms()
            )
            is_up = not text
        if is_up:
            self._rounds.begin(root)
            # The round tells the cluster what waits, if anything does.
            self._rounds.check_at_once(self._room_wait.disks(root))
        return is_up, text

    async def _stop(self) -> tuple[bool, str]:
        root = self.root
        if root is None:
            tree = self._around.definitions.tree(self.service)
            root = None if tree is None else tree.root
        if root is None:
            return True, ""
        walked = await self.walk(root, stop_walk(root, self.started), self._give_up)
        self.started = walked.walk.started
        if not walked.ok:
            return False, walked.text
        self._forget()
        return True, "; ".join(walked.warnings)

    def _forget(self) -> None:
        """Nothing of the service runs here any more, or it is not ours."""
        self.root, self.started = None, ()
        try:
            self._around.forget(self.service)
        except OSError as failure:
            # The next daemon will find it, see that it does not run, and stop it once more.
            fields = {"service": self.service, "reason": failure.strerror}
            logger.error("tree.not-removed", extra=fields)

    async def _migrate(self, target: str) -> tuple[bool, str]:
        """Whatever the agent says when it fails, it is looked what is true: the guest may have left all the same."""
        root = self.root
        if root is None:
            return True, "it does not run"
        if find_action(root, AgentOperation.MIGRATE) is None:
            self._rounds.begin(root)
            return True, f"the agent {root.type} of this node cannot migrate"
        move = begin_walk(Purpose.START, (step_of(root, AgentOperation.MIGRATE),), self.started)
        walked = await self.walk(root, move, self._give_up, target)
        if walked.ok:
            self._forget()
            return True, ""
        self._give_up = self._loop.create_future()
        return await self.adopt() is not False, walked.text

    async def _seek(self, is_expected: bool) -> tuple[bool, str]:
        if await self.find() or not is_expected:
            return True, ""
        return await self._stop()

    async def _release(self) -> tuple[bool, str]:
        if self.root is not None and self.root.children:
            return await self._stop()  # what it has beside the guest would be in the way of others
        logger.info("service.released", extra={"service": self.service})
        self._forget()
        return True, ""

    async def _repair(self) -> tuple[bool, str]:
        root = self.root
        if root is None:
            return False, "it does not run"
        self.started, text = await self._mender.repair(root, self.started, self._give_up)
        if not text:
            self.started, text = await self._room_wait.look(
                root, self.started, self._give_up, self._now_ms(), is_asked=True
            )
            text = text or self._room_wait.text
        self._rounds.begin(root)
        return not text, text

    async def mend(self, root: ResourceNode, walked: Walked, give_up: asyncio.Future[None]) -> str:
        """Restart or stop the parts that a round of checks has found ailing; why the service has failed, or ""."""
        walk = await self._room_wait.take_ailing(root, walked, give_up)
        self.started, text = await self._mender.mend(root, walk, give_up, self._now_ms())
        if not text:
            self.started, text = await self._room_wait.look(root, self.started, give_up, self._now_ms())
        return text

    async def bear(self, root: ResourceNode, walked: Walked, give_up: asyncio.Future[None]) -> str:
        """Go on after a failed check where that is only to wait for room on a disk; why the service has failed, or ""."""
        self.started, text = await self._room_wait.take_failed_check(root, walked, give_up, self._now_ms())
        return text

    async def walk(
        self, root: ResourceNode, stepped: Stepped, give_up: asyncio.Future[None], target: str | None = None
    ) -> Walked:
        """Take these steps through the tree, one after the other."""
        errand = Errand(
            service=self.service,
            root=root,
            running=self._around.running,
            give_up=give_up,
            target=target,
            note=self._around.note,
        )
        walked = await self._around.walker.carry_out(errand, stepped)
        if walked.warnings and walked.walk.purpose is Purpose.STOP:
            self._around.note(STOP_WARNING, self.service, "; ".join(walked.warnings))
        return walked

    def _now_ms(self) -> int:
        return int(self._loop.time() * 1000)
