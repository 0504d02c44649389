"""What a daemon still does when it ends: for its services, for the others, and for its corosync."""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from typing import assert_never

from standfast.engine.contract import Engine
from standfast.engine.corosync.blocking import in_thread
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.node.agents.running_agents import KILL_ALL_S_MAX, kill_services
from standfast.node.control.desk import Desk
from standfast.node.corosync.live_reload import Follower
from standfast.node.daemon.end_reason import (
    Ending,
    EngineLost,
    GaveWay,
    Killed,
    Left,
    Refused,
    Restarting,
    Stuck,
    Told,
)
from standfast.node.daemon.participant_loop import Owner
from standfast.node.daemon.sender import Sender
from standfast.node.daemon.watchdog_keeper import Keeper
from standfast.node.fencing.attempts import Attempts
from standfast.node.files.event_history import NodeHistory
from standfast.node.files.place import place_under
from standfast.node.files.store_files import remove_boot_copy
from standfast.node.services.all_services import Workshop
from standfast.wire.control import Acknowledged, Failure

FLUSH_S_MAX = 5.0  # longest wait for the engine to take what this node still has to say
LEAVE_S_MAX = 10.0  # longest wait for the engine's goodbye


class Farewell:
    """Said once, while the parts of the daemon that it needs are still there."""

    def __init__(
        self,
        *,
        nodename: str,
        prefix: str,
        engine: Engine,
        owner: Owner,
        sender: Sender,
        workshop: Workshop,
        attempts: Attempts,
        follower: Follower | None,
        keeper: Keeper,
        desk: Desk,
        history: NodeHistory,
        tasks: asyncio.TaskGroup,
    ) -> None:
        self._nodename = nodename
        self._prefix = prefix
        self._engine = engine
        self._owner = owner
        self._sender = sender
        self._workshop = workshop
        self._attempts = attempts
        self._follower = follower
        self._keeper = keeper
        self._desk = desk
        self._history = history
        self._tasks = tasks
        self._hurry = asyncio.Event()

    def hurry(self) -> None:
        """Wait no longer for services that are being stopped: they are left as they are."""
        self._hurry.set()

    async def say(self, ending: Ending) -> Ending:
        """Do what this end asks for, and return what came of it: a hurry makes it an end at once."""
        match ending:
            case Left():
                await _within(FLUSH_S_MAX, self._sender.flushed())
                await _within(LEAVE_S_MAX, self._engine.leave())
                await self._end_halted_corosync()
                self._has_left()
            case Refused() | EngineLost():
                await self._stop_everything()
                await self._engine.close()
            case GaveWay(because=because):
                self._history.add("node.gives-way", self._nodename, because)
                # corosync ends first, since the others wait for that.
                await self._end_corosync("so that the others can go on")
                await self._stop_everything()
                await self._engine.close()
            case Told(at_once=False):
                left = await self._stop_everything(for_goodbye=True)
                if self._hurry.is_set():
                    await self._engine.close()
                    return Told(at_once=True)
                if left:
                    return await self._stay_behind(left)
                await _within(LEAVE_S_MAX, self._engine.leave())
                self._has_left()
            case Killed(because=because):
                self._owner.close()
                self._desk.end_requests()
                self._history.add("daemon.killed", self._nodename, because)
                try:
                    killed = await in_thread(lambda: kill_services(self._prefix), 2 * KILL_ALL_S_MAX)
                    self._history.add("services.killed", self._nodename, f"{killed} processes")
                except (StandfastError, TimeoutError) as failure:
                    self._history.add("services.not-killed", self._nodename, str(failure))
                await self._engine.close()
            case Restarting() | Told() | Stuck():
                await self._engine.close()
            case _:
                assert_never(ending)
        return ending

    def _has_left(self) -> None:
        remove_boot_copy(place_under(self._prefix))
        self._desk.tell_leavers(Acknowledged("left the cluster"))

    async def _stay_behind(self, left: tuple[ServiceName, ...]) -> Stuck:
        """End without a goodbye, after which the others would start elsewhere what may still run here."""
        text = (
            f"{', '.join(left)} could not be stopped and may still run here; the log says why, and a new daemon looks "
            f"after it: standfast up"
        )
        self._desk.tell_leavers(Failure(code="services-left", text=text))
        await self._engine.close()
        return Stuck(text)

    async def _end_halted_corosync(self) -> None:
        """Where the whole cluster stops for another configuration, corosync has to read it at its start."""
        state = self._owner.participant.session.state
        if state is not None and state.halt is not None:
            await self._end_corosync(f"for version {state.halt.version}")

    async def _end_corosync(self, because: str) -> None:
        if self._follower is not None:
            text = await self._follower.end()
            event = "corosync.not-ended" if text else "corosync.ended"
            self._history.add(event, self._nodename, text or because)

    async def _stop_everything(self, *, for_goodbye: bool = False) -> tuple[ServiceName, ...]:
        """Stop what runs here without asking the cluster, which cannot be asked any more; returns what may still run.

        A hurry breaks it off; then nobody knows.
        """
        self._owner.close()
        self._desk.end_requests()
        self._attempts.cancel_all()
        self._history.add("services.emergency-stop", self._nodename, "")
        stopping = self._tasks.create_task(self._workshop.stop_all(for_goodbye=for_goodbye))
        hurry = self._tasks.create_task(self._hurry.wait())
        self._keeper.notifier.status("stopping all services")
        await asyncio.wait((stopping, hurry), return_when=asyncio.FIRST_COMPLETED)
        left = stopping.result() if stopping.done() else ()
        self._keeper.stopped(everything=stopping.done() and not left)
        return left


async def _within(limit_s: float, work: Awaitable[None]) -> None:
    """Wait for something that the end of the daemon does not depend on."""
    with suppress(TimeoutError, StandfastError):
        async with asyncio.timeout(limit_s):
            await work
