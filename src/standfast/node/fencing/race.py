"""Before this node fences the other one of two: can clients reach it, does it go first, and what does it remember?

The rule is in fencing/two_node_race.py; here is what it is told.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from ipaddress import ip_interface
from pathlib import Path

from msgspec import json

from standfast.cluster.race_memory import (
    RaceMemory,
    ending_in_order,
    follow,
    goes_first,
    other_of_two,
    trying,
    with_router,
)
from standfast.cluster.state import ClusterState
from standfast.conf.fencing.race import has_delay
from standfast.conf.model import ClusterNode, ResourceElement
from standfast.decoding import UnreadableError, from_json
from standfast.engine.corosync.blocking import in_thread
from standfast.fencing.domain import Victim
from standfast.fencing.two_node_race import Outlook, Past, Router, Stance, Verdict, judge
from standfast.ids import NodeId
from standfast.node.agents.agency import Agency, Order
from standfast.node.fencing.devices import Devices
from standfast.node.files.files import put_in_place, read_record
from standfast.wire.agent_calls import LOOK_AROUND
from standfast.wire.client_reachability import BYTES_MAX, LookAround, Surroundings

ROUTER_S = 30.0  # how often the router is asked while the other node is heard
TOKENS = 2.5  # and no more often than so many token times: in less, a node that was cut off may not have missed the other
CALM_S = 1800.0  # who runs on for so long after it has fenced the other unheard was not fenced back
LOOK_MS_MAX = 2_000  # longest wait for what is seen; it takes a tenth of a second
WRITE_S_MAX = 10.0
_OFF = frozenset(("0", "no", "off", "false"))  # values of monitor_link

logger = logging.getLogger(__name__)


class Race:
    """What this node knows of itself and the other one."""

    def __init__(
        self,
        me: NodeId,
        agency: Agency,
        devices: Devices,
        *,
        path: str,
        file: Path,
        state: Callable[[], ClusterState | None],
        addresses: Callable[[], dict[NodeId, tuple[str, ...]]],
    ) -> None:
        """`path` is where programs are looked for, `file` holds what this machine remembers, `addresses` are the nodes'."""
        self._me = me
        self._agency = agency
        self._devices = devices
        self._path = path
        self._file = file
        self._state = state
        self._addresses = addresses
        past = read_past(file)
        self._memory = RaceMemory(past, past)
        self._written = past
        self._changed = asyncio.Event()
        self._loop = asyncio.get_running_loop()
        self._tried_at: float | None = None
        self._has_met = False

    def follow(self, state: ClusterState | None) -> None:
        """The state may be another: remember what counts of it."""
        if state is not None and state.config.two_node:
            self._remember(follow(self._memory, state, self._me))
            was_paired, self._has_met = self._has_met, self._is_paired(state)
            if self._has_met and not was_paired:
                self._changed.set()  # the router is to be known before the two lose each other
            if self._memory.now.tries and self._tried_at is None and not state.fence.victims:
                self._tried_at = self._loop.time()  # a person has said that the other is off

    async def run(self) -> None:
        """Keep on the disk what is remembered, and ask the router now and then, until cancelled."""
        try:
            await self._watch()
        finally:
            self._remember(ending_in_order(self._memory, self._state()))
            await self._keep()

    async def _watch(self) -> None:
        was_silent, due_at = False, 0.0
        while True:
            await self._keep()
            state = self._state()
            if state is not None and self._is_paired(state) and self._loop.time() >= due_at:
                seen = await self._look(state, (), self._loop.create_future())
                if seen.router_answers or was_silent or seen.router != self._memory.now.router:
                    self._remember(with_router(self._memory, seen.router if seen.router_answers else ""))
                was_silent = not seen.router_answers
                due_at = self._loop.time() + max(ROUTER_S, TOKENS * state.config.token_ms / 1000)
                continue
            if self._tried_at is not None and self._loop.time() > self._tried_at + CALM_S:
                self._tried_at = None
                calm = Past(router=self._memory.now.router)
                self._remember(RaceMemory(calm, calm))
                continue
            with suppress(TimeoutError):
                async with asyncio.timeout(ROUTER_S):
                    await self._changed.wait()
            self._changed.clear()

    async def judge(self, node: ClusterNode, number: int, give_up: asyncio.Future[None]) -> Verdict | None:
        """Return what this node does about a victim in this attempt; None where a majority has decided."""
        state, victim = self._state(), node.nodeid
        record = None if state is None else state.fence.victim(victim)
        if state is None or record is None or other_of_two(state, self._me) != victim:
            return None
        verdict = await self._judge(state, record, give_up, is_off=False)
        # At first the device is left to the other node: some serve one at a time.
        if verdict.stance is Stance.STAND_BACK and number > 1 and await self._devices.find_off(node, give_up):
            verdict = await self._judge(state, record, give_up, is_off=True)
        if verdict.stance is not Stance.STAND_BACK and record.incarnation is None:
            # Should this machine be off itself soon, it knows why.
            self._tried_at = self._loop.time()
            self._remember(trying(self._memory))
            await self._keep()
        return verdict

    async def _judge(
        self, state: ClusterState, record: Victim, give_up: asyncio.Future[None], *, is_off: bool
    ) -> Verdict:
        victim = record.nodeid
        self.follow(state)
        was_heard, past = record.incarnation is not None, self._memory.now
        # As it was when the two lost each other: since then each has a state of its own.
        preferred = goes_first(state, self._me, victim) if past.preferred is None else past.preferred
        # Who goes first in any case need not wait for the silence of the other one.
        others = () if was_heard and preferred else self._others(state, victim)
        seen = await self._look(state, others, give_up)
        verdict = judge(
            Outlook(
                has_link=seen.has_link,
                router=_router(seen, past.router),
                other_answers=seen.other_answers,
                other_is_off=is_off,
            ),
            preferred=preferred,
            was_heard=was_heard,
            tries=self._memory.before.tries,
            has_delay=has_delay(state.config.nodes),
        )
        logger.info("fence.race", extra={"stance": verdict.stance.value, "reason": verdict.because})
        return verdict

    def _is_paired(self, state: ClusterState) -> bool:
        other = other_of_two(state, self._me)
        return other is not None and state.member(other) is not None

    def _remember(self, memory: RaceMemory) -> None:
        self._memory = memory
        if memory.now != self._written:
            self._changed.set()

    async def _keep(self) -> None:
        past = self._memory.now
        if past == self._written:
            return
        self._written = past
        try:
            await in_thread(lambda: put_in_place(self._file, json.encode(past)), WRITE_S_MAX)
        except (OSError, TimeoutError) as failure:
            logger.warning("race.not-kept", extra={"file": str(self._file), "reason": str(failure)})

    def _others(self, state: ClusterState, victim: NodeId) -> tuple[str, ...]:
        """The addresses by which the other machine could answer: its own, and those of the services that it ran."""
        owned = {record.name for record in state.services if record.owner == victim}
        services = [s.element for s in state.config.rm.services if s.name in owned]
        return (*self._addresses().get(victim, ()), *_addresses(services, state.config.rm.resources))

    async def _look(
        self, state: ClusterState, others: tuple[str, ...], give_up: asyncio.Future[None]
    ) -> Surroundings:
        """Look around; what cannot be seen is unknown."""
        services = [service.element for service in state.config.rm.services]
        monitored = _addresses(services, state.config.rm.resources, only_monitored=True)
        order = Order(
            program=LOOK_AROUND,
            words=("status",),  # it changes nothing, so it runs on a full disk, too
            environment=(("PATH", self._path),),
            given=json.encode(LookAround(services=tuple(monitored), others=others)),
            limit_ms=LOOK_MS_MAX,
            record="look-around",
        )
        outcome = await self._agency.run(order, give_up)
        return read_surroundings(outcome.output.encode())


def read_surroundings(data: bytes) -> Surroundings:
    """Return what was seen; nothing is known where the program has said something else, or nothing."""
    try:
        return from_json(data, Surroundings, bytes_max=BYTES_MAX)
    except UnreadableError:
        return Surroundings()


def _router(seen: Surroundings, known: str) -> Router:
    if not seen.router:
        return Router.NONE
    if seen.router_answers:
        return Router.ANSWERS
    return Router.LOST if seen.router == known else Router.SILENT


def _addresses(
    elements: Iterable[ResourceElement], shared: tuple[ResourceElement, ...], *, only_monitored: bool = False
) -> Iterator[str]:
    """Yield the addresses of the ip resources in these trees; some stand there by reference."""
    for element in elements:
        yield from _addresses(element.children, shared, only_monitored=only_monitored)
        if element.type != "ip":
            continue
        ref = element.get("ref")
        meant = next((s for s in shared if s.type == "ip" and s.get("address") == ref), element)
        if only_monitored and (meant.get("monitor_link") or "").lower() in _OFF:
            continue
        with suppress(ValueError):
            yield str(ip_interface(meant.get("address") or "").ip)


def read_past(file: Path) -> Past:
    """Return what an earlier daemon has left; nothing where that cannot be read."""
    try:
        return read_record(file, Past)
    except FileNotFoundError:
        return Past()
    except (OSError, UnreadableError) as failure:
        logger.warning("race.unreadable", extra={"file": str(file), "reason": str(failure)})
        return Past()
