"""Runs the fencing attempts that the cluster assigns to this node: revalidates each one, and reports its result."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from functools import partial

from standfast.cluster.fencing.fence_lease import explain_unsafe_wait
from standfast.cluster.fencing.method_drills import join_undrilled_outlets
from standfast.cluster.participant_events import Event, FenceAttemptEnded
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.conf.model import ClusterNode
from standfast.fencing.domain import AttemptId
from standfast.fencing.two_node_race import PEER_IS_OFF, RaceAction, RaceDecision
from standfast.fencing.watchdog_wait import add_watchdog_arguments
from standfast.ids import NodeId
from standfast.node.fencing.devices import FenceDeviceController, FenceOperationResult, LoggedDeviceResults
from standfast.node.fencing.rejoin_wait import PeerRejoinWait, create_rejoin_wait
from standfast.node.stall_detection import read_boottime_ms
from standfast.wire.control.fencing import AgentRun, Result

WaitForBootingNode = Callable[[NodeId, asyncio.Future[None]], Awaitable[None]]
DecideFenceRace = Callable[[ClusterNode, int, asyncio.Future[None]], Awaitable[RaceDecision | None]]
"""Decides a two-node fence race, given the victim and the attempt number. Returns None if a majority has decided."""

_LEASE_POLL_S = 0.1

logger = logging.getLogger(__name__)


class FenceAttemptRunner:
    """Runs and cancels the fencing attempts of this node."""

    def __init__(
        self,
        *,
        me: NodeId,
        devices: FenceDeviceController,
        tasks: asyncio.TaskGroup,
        dispatch: Callable[[Event], None],
        synced: Callable[[], tuple[ClusterState | None, tuple[NodeId, ...]]],
        let_start: WaitForBootingNode,
        decide_race: DecideFenceRace,
        compute_credit_s: Callable[[NodeId, int], int | None] = lambda _victim, _begun_ms: 0,
    ) -> None:
        """`synced` returns the cluster state and the nodes that currently share it.

        `let_start` waits for a victim that may still be booting. `decide_race` decides whether this node may fence its peer
        in a two-node cluster. `compute_credit_s` is that of `LeaseNegotiator`.
        """
        self._me = me
        self._devices = devices
        self._tasks = tasks
        self._report = dispatch
        self._synced = synced
        self._let_start = let_start
        self._decide_race = decide_race
        self._compute_credit_s = compute_credit_s
        self._loop = asyncio.get_running_loop()
        self._cancellations: dict[AttemptId, asyncio.Future[None]] = {}
        self._powering_on: dict[AttemptId, asyncio.Future[None]] = {}  # attempts in their power-on phase
        self._known: dict[
            NodeId, tuple[int, PeerRejoinWait | None, LoggedDeviceResults]
        ] = {}  # by victim, for its last generation

    def start_attempt(self, attempt: AttemptId) -> None:
        """Run the victim's fence methods in the background, and report the result."""
        cancel = self._cancellations[attempt] = self._loop.create_future()
        self._tasks.create_task(self._run(attempt, cancel))

    def cancel(self, attempt: AttemptId) -> None:
        """Terminate the attempt's agents without reporting a result, unless it has finished or the victim is already off.

        A power-on must continue: the victim may have rejoined on its first power supply while the second is still off.
        """
        cancel = self._cancellations.pop(attempt, None)
        if cancel is not None:
            cancel.set_result(None)

    def cancel_all(self) -> None:
        """Cancel all attempts, including those that are powering a victim on."""
        for attempt in tuple(self._cancellations):
            self.cancel(attempt)
        for cancel in self._powering_on.values():
            cancel.set_result(None)
        self._powering_on.clear()

    async def _run(self, attempt: AttemptId, cancel: asyncio.Future[None]) -> None:
        begun_at = self._loop.time()

        def took_ms() -> int:
            return int((self._loop.time() - begun_at) * 1000)

        def off(done: FenceOperationResult) -> None:
            self._powering_on[attempt] = self._cancellations.pop(attempt)
            self._report(FenceAttemptEnded(attempt, True, done.text, done.runs, took_ms(), giving_back=True))

        begun_ms = read_boottime_ms()
        while (credit_s := self._compute_credit_s(attempt[0], begun_ms)) is None:
            await asyncio.wait([cancel], timeout=_LEASE_POLL_S)
            if cancel.done():
                return

        def count_waited_s() -> int:
            return (self._compute_credit_s(attempt[0], begun_ms) or credit_s) - credit_s

        victim, others, objection = self._revalidate_attempt(attempt, credit_s)
        if victim is None:
            logger.error("fence.refused", extra={"victim": attempt[0], "reason": objection})
            done = FenceOperationResult(ok=False, text=objection)
        elif not victim.methods:
            text = "it has no fence method in cluster.conf"
            run = AgentRun(method=0, step=0, result=Result.NO_METHOD, said=text)
            done = FenceOperationResult(ok=False, text=text, runs=(run,))
        else:
            await self._let_start(attempt[0], cancel)
            done = await self._fence(attempt, victim, others, cancel, off=off, count_waited_s=count_waited_s)
        if cancel.done():
            logger.info("fence.cancelled", extra={"victim": attempt[0]})
            return
        for under_way in (self._cancellations, self._powering_on):
            under_way.pop(attempt, None)
        self._report(
            FenceAttemptEnded(attempt, done.ok, done.text, done.runs, took_ms(), deferral=done.deferral)
        )

    async def _fence(
        self,
        attempt: AttemptId,
        victim: ClusterNode,
        others: tuple[str, ...],
        cancel: asyncio.Future[None],
        *,
        off: Callable[[FenceOperationResult], None],
        count_waited_s: Callable[[], int],
    ) -> FenceOperationResult:
        listening, logged = self._get_victim_context(
            attempt
        )  # first, since a slow probe makes this node late
        verdict = await self._decide_race(victim, attempt[2], cancel)
        if verdict is not None and verdict.stance is RaceAction.STAND_BACK:
            if listening is not None:
                listening.reset_reachability()
            state = self._synced()[0]
            name = others[0] if state is None else state.name_of(self._me)
            return FenceOperationResult(
                ok=False, text=verdict.describe_deferral(name, victim.name), deferral=verdict.deferral
            )
        fence = partial(
            self._devices.fence, victim, others, cancel, off=off, logged=logged, count_waited_s=count_waited_s
        )
        if listening is None or verdict is PEER_IS_OFF:  # a node that is off cannot rejoin
            return await fence()
        if verdict is not None:
            listening.grant_head_start(verdict)
        return await fence(listen=listening.wait_for_rejoin)

    def _get_victim_context(self, attempt: AttemptId) -> tuple[PeerRejoinWait | None, LoggedDeviceResults]:
        """Return the state shared by the attempts on this victim: the rejoin wait, and the device results already logged."""
        nodeid, generation, _ = attempt
        known = self._known.get(nodeid)
        if known is None or known[0] != generation:
            listening = create_rejoin_wait(self._synced()[0], nodeid, self._devices)
            known = self._known[nodeid] = (generation, listening, {})
        return known[1:]

    def _revalidate_attempt(
        self, attempt: AttemptId, credit_s: int
    ) -> tuple[ClusterNode | None, tuple[str, ...], str]:
        """Return the victim's configuration and the other nodes' names, or the reason why it must not be fenced.

        This safety check is independent of the code that decided to fence.
        """
        nodeid, generation, number = attempt
        state, synced = self._synced()
        if nodeid == self._me:
            return None, (), "this node refuses to fence itself"
        if state is None:
            return None, (), "this node has no cluster state, so it cannot verify the victim"
        victim = state.fence.victim(nodeid)
        if victim is None or victim.generation != generation or victim.attempt is None:
            return None, (), f"node {nodeid} is not the victim of this attempt"
        if victim.attempt.number != number or victim.attempt.by != self._me:
            return None, (), f"attempt {number} on node {nodeid} is not assigned to this node"
        if nodeid in synced and not _has_rejoined_with_failed_stop(state, nodeid):
            return None, (), f"{state.name_of(nodeid)} is an active cluster member"
        node = state.node(nodeid)
        if node is None:
            name = state.name_of(nodeid)
            return None, (), f"{name} and its fence devices are no longer in cluster.conf"
        node = add_watchdog_arguments(
            state.config,
            join_undrilled_outlets(state, node),
            victim.watchdog_ms,
            sender=state.name_of(self._me),
            credit_s=credit_s,
            objection=explain_unsafe_wait(state, nodeid),
        )
        return node, tuple(other.name for other in state.config.nodes if other.nodeid != nodeid), ""


def _has_rejoined_with_failed_stop(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if a victim has rejoined but could not stop its services, so that only a power-off can stop them."""
    member = state.member(nodeid)
    return member is not None and member.status is MemberStatus.ONLINE
