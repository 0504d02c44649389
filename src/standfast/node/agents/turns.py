"""Turns: no more agents of services at once than this node can run; stops go first, and checks have their share."""

import asyncio
import resource
from collections import deque

from standfast.resources.agent_call import AgentOperation
from standfast.wire.agent_calls import RUNS_MAX

_DESCRIPTORS = 8  # of the daemon's, for each agent: five while it starts, and the rest for all else
_STOP, _OTHER, _CHECK = range(3)  # ranks


class Turns:
    """Who runs an agent now, and who waits for that.

    Some turns are kept for stops, and some more for all but checks: a stop must not wait for checks that hang. Checks have
    a share that goes before all others: else nobody would look at what runs while hundreds of services start or stop.
    """

    def __init__(self, turns_max: int) -> None:
        """`turns_max`: agents at once, at least 1."""
        self._loop = asyncio.get_running_loop()
        self._ranks_max = (turns_max, max(1, turns_max * 3 // 4), max(1, turns_max // 2))
        self._share = turns_max * 3 // 8
        self._taken = [0 for _ in self._ranks_max]
        self._waiting: tuple[deque[asyncio.Future[None]], ...] = tuple(deque() for _ in self._ranks_max)

    async def take(self, operation: AgentOperation, give_up: asyncio.Future[None]) -> bool:
        """Wait for a turn, which `end` gives back; False as soon as `give_up` is done, and then there is none."""
        waiting = self._waiting[_rank(operation)]
        turn: asyncio.Future[None] = self._loop.create_future()
        waiting.append(turn)
        self._admit()
        while not turn.done() and not give_up.done():
            await asyncio.wait((turn, give_up), return_when=asyncio.FIRST_COMPLETED)
        if not give_up.done():
            return True
        if turn.done():
            self.end(operation)
        else:
            waiting.remove(turn)
        return False

    def end(self, operation: AgentOperation) -> None:
        """Give back the turn that was taken for this operation."""
        self._taken[_rank(operation)] -= 1
        self._admit()

    def _admit(self) -> None:
        while self._waiting[_CHECK] and self._is_share_free():
            self._let_in(_CHECK)
        for rank, taken_max in enumerate(self._ranks_max):
            while self._waiting[rank] and sum(self._taken) < taken_max:
                self._let_in(rank)

    def _is_share_free(self) -> bool:
        """Whether one more check fits into the share, without a turn that is kept for stops."""
        stops, others, checks = self._taken
        return (
            checks < self._share
            and others + checks < self._ranks_max[_OTHER]
            and stops + others + checks < self._ranks_max[_STOP]
        )

    def _let_in(self, rank: int) -> None:
        self._taken[rank] += 1
        self._waiting[rank].popleft().set_result(None)


def turns_here() -> int:
    """Return how many agents of services this process can run at once."""
    descriptors, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    # The fork server has as many again for fence agents, and for those that hang.
    runs_max = RUNS_MAX // 2
    return (
        runs_max
        if descriptors == resource.RLIM_INFINITY
        else max(1, min(runs_max, descriptors // _DESCRIPTORS))
    )


def _rank(operation: AgentOperation) -> int:
    match operation:
        case AgentOperation.STOP:
            return _STOP
        case AgentOperation.STATUS:
            return _CHECK
        case _:
            return _OTHER
