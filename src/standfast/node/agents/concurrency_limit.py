"""Limits how many resource agents run concurrently. Stops have priority, and status checks have a guaranteed share."""

import asyncio
import resource
from collections import deque

from standfast.resources.agent_call import AgentOperation
from standfast.wire.agent_calls import RUNS_MAX

_DESCRIPTORS = 8  # daemon descriptors per agent: five during its start, the rest as headroom
_STOP, _OTHER, _CHECK = range(3)  # priority classes


class AgentSlots:
    """A pool of slots for running agents, with one queue per priority class.

    Some slots are reserved for stops, and more for everything except checks, so that a stop never waits for hung
    checks. Checks have a share that is served first, so that monitoring continues while hundreds of services start or
    stop.
    """

    def __init__(self, slots_max: int) -> None:
        """`slots_max` is the number of slots, at least 1."""
        self._loop = asyncio.get_running_loop()
        self._limits_by_priority = (slots_max, max(1, slots_max * 3 // 4), max(1, slots_max // 2))
        self._check_share = slots_max * 3 // 8
        self._in_use = [0 for _ in self._limits_by_priority]
        self._waiting: tuple[deque[asyncio.Future[None]], ...] = tuple(
            deque() for _ in self._limits_by_priority
        )

    async def acquire(self, operation: AgentOperation, cancel: asyncio.Future[None]) -> bool:
        """Acquire a slot, which `release` releases. Return False without a slot as soon as `cancel` is done."""
        waiting = self._waiting[_get_priority(operation)]
        slot: asyncio.Future[None] = self._loop.create_future()
        waiting.append(slot)
        self._admit_waiters()
        while not slot.done() and not cancel.done():
            await asyncio.wait((slot, cancel), return_when=asyncio.FIRST_COMPLETED)
        if not cancel.done():
            return True
        if slot.done():
            self.release(operation)
        else:
            waiting.remove(slot)
        return False

    def release(self, operation: AgentOperation) -> None:
        """Release the slot that was acquired for this operation."""
        self._in_use[_get_priority(operation)] -= 1
        self._admit_waiters()

    def _admit_waiters(self) -> None:
        while self._waiting[_CHECK] and self._has_free_status_check_slot():
            self._grant_slot(_CHECK)
        for rank, taken_max in enumerate(self._limits_by_priority):
            while self._waiting[rank] and sum(self._in_use) < taken_max:
                self._grant_slot(rank)

    def _has_free_status_check_slot(self) -> bool:
        """Return True if another check fits into the checks' share without using a slot reserved for stops."""
        stops, others, checks = self._in_use
        return (
            checks < self._check_share
            and others + checks < self._limits_by_priority[_OTHER]
            and stops + others + checks < self._limits_by_priority[_STOP]
        )

    def _grant_slot(self, rank: int) -> None:
        self._in_use[rank] += 1
        self._waiting[rank].popleft().set_result(None)


def compute_concurrency_limit() -> int:
    """Return how many resource agents this process can run concurrently."""
    descriptors, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    # The other half of the fork server's capacity is for fence agents and hung agents.
    runs_max = RUNS_MAX // 2
    return (
        runs_max
        if descriptors == resource.RLIM_INFINITY
        else max(1, min(runs_max, descriptors // _DESCRIPTORS))
    )


def _get_priority(operation: AgentOperation) -> int:
    match operation:
        case AgentOperation.STOP | AgentOperation.DEMOTE:
            return _STOP
        case AgentOperation.STATUS:
            return _CHECK
        case _:
            return _OTHER
