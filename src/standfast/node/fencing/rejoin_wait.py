"""Makes one of two nodes wait before it fences a peer that has power, so that the peer can rejoin or fence first.

An agent that starts connecting while the cable is unplugged would fence as soon as the link returns. The device is
therefore queried for its status first, which switches nothing.
"""

import asyncio
import time

from standfast.cluster.state import ClusterState
from standfast.conf.fencing.fence_agent_quirks import MANUAL, agent_name
from standfast.conf.fencing.fence_option_names import PLUG_KEYS, normalize_option_name
from standfast.conf.fencing.race import compute_delay_ms
from standfast.conf.model import Cluster
from standfast.fencing.method import DeviceTask
from standfast.fencing.method_execution import IS_OFF, IS_ON, STATUS, DeviceResponse
from standfast.fencing.rejoin_wait import SLACK_S, compute_pre_fence_wait_s, estimate_reachable_since, is_late
from standfast.fencing.two_node_race import RECORD_MS, RaceDecision, Turn
from standfast.ids import NodeId
from standfast.node.agreed_timers import get_effective_config
from standfast.node.fencing.devices import FenceDeviceController

POLL_S = 2.0  # between status queries during the wait


class PeerRejoinWait:
    """Delays the fencing of one peer, and tracks across attempts since when its fence devices have been reachable."""

    def __init__(self, devices: FenceDeviceController, config: Cluster, *, was_heard: bool) -> None:
        """`was_heard` is True if the victim was a member, and False if this node has been alone since it started."""
        self._devices = devices
        self._token_ms = config.token_ms
        self._loop = asyncio.get_running_loop()
        self._lost_at = self._loop.time()
        self._was_heard = was_heard
        self._has_tried = False
        self._head_start_s = 0.0
        self._turn: Turn | None = None
        self._at_first = 0.0 if was_heard else None
        self._open_since: dict[str, float | None] = {}  # by device; None: it did not answer

    def reset_reachability(self) -> None:
        """Reset the reachability times after deferring fencing: the peer's network may return together with this node's."""
        self._at_first = None
        self._open_since.clear()

    def grant_head_start(self, decision: RaceDecision) -> None:
        """Give the victim the decided time to fence this node, before the next attempt switches anything."""
        self._head_start_s = decision.head_start_ms / 1000
        self._turn = decision.turn

    async def wait_for_rejoin(
        self, cuts: tuple[DeviceTask, ...], victim: str, cancel: asyncio.Future[None]
    ) -> tuple[DeviceTask, DeviceResponse] | None:
        """Wait until a live victim would have rejoined or fenced this node. Return an unresponsive device, or None.

        The head start begins when the first method has answered, which takes the peer as long. After a slow answer, a
        failure or a deferral, the peer's command may be due at any time, so this node waits for its turn.
        """
        tasks = [task for task in cuts if agent_name(task.device.agent) not in MANUAL]
        opened_at, is_off = 0.0, True
        fastest_s = sum(self._devices.get_shortest_run_s(task.device.device, STATUS) for task in tasks)
        is_retry, self._has_tried = self._has_tried, True
        for task in tasks:
            device, asked_at = task.device.device, self._loop.time()
            usual_s = self._devices.get_longest_run_s(device, STATUS)
            answer = await self._query(task, victim, cancel)
            if task.confirm and answer.exit_code not in {IS_ON, IS_OFF}:
                self._open_since[device] = None
                return task, answer
            before = self._open_since.get(device, self._at_first)
            since = estimate_reachable_since(before, asked_at, self._loop.time(), usual_s)
            self._open_since[device] = since
            opened_at = max(opened_at, since)
            is_off = is_off and answer.exit_code == IS_OFF
        if is_off:  # it can neither rejoin nor fence
            return None
        turn = self._turn if any(task.reports_power for task in tasks) else None
        is_behind = is_retry or opened_at > 0 or is_late(self._loop.time() - self._lost_at, fastest_s)
        needs_turn = turn is not None and (turn.is_required or is_behind)
        rejoined_at = opened_at + compute_pre_fence_wait_s(self._token_ms)
        until = max(rejoined_at, self._lost_at + RECORD_MS / 1000, self._loop.time())
        if not (needs_turn and self._was_heard):
            until += self._head_start_s
        self._head_start_s = 0.0  # the peer stays ahead if both go on to their next method
        if not await self._wait_while_powered(tasks, victim, until, cancel) or turn is None:
            return None
        if needs_turn or self._loop.time() > until + SLACK_S:
            await self._wait_for_turn(turn, tasks, victim, cancel)
        return None

    async def _wait_for_turn(
        self, turn: Turn, tasks: list[DeviceTask], victim: str, cancel: asyncio.Future[None]
    ) -> None:
        """Wait until the agents would cut the power in this node's turn, or until the victim is off."""

        def compute_wait_s() -> float:
            now_s = self._loop.time() - self._lost_at if self._was_heard else time.time()
            return turn.compute_wait_ms(int(now_s * 1000) + compute_delay_ms(t.device for t in tasks)) / 1000

        until = self._loop.time() + compute_wait_s()
        is_on = await self._wait_while_powered(tasks, victim, until, cancel)
        if is_on and self._loop.time() > until + SLACK_S:  # a query has outlasted the turn
            await asyncio.wait((cancel,), timeout=compute_wait_s())

    async def _wait_while_powered(
        self, tasks: list[DeviceTask], victim: str, until: float, cancel: asyncio.Future[None]
    ) -> bool:
        """Wait until that time and return True, or return False as soon as the victim is off.

        A device with plugs is not asked again: it may allow only one session, which the peer needs to fence this node.
        """
        may_ask = all(task.confirm and not _has_plug(task) for task in tasks)
        usual_s = sum(self._devices.get_longest_run_s(task.device.device, STATUS) for task in tasks)
        while may_ask and not cancel.done() and self._loop.time() + 2 * POLL_S + usual_s < until:
            await asyncio.wait((cancel,), timeout=POLL_S)
            if {(await self._query(task, victim, cancel)).exit_code for task in tasks} == {IS_OFF}:
                return False
        await asyncio.wait((cancel,), timeout=max(0.0, until - self._loop.time()))
        return True

    async def _query(self, task: DeviceTask, victim: str, cancel: asyncio.Future[None]) -> DeviceResponse:
        """Ask a device for the victim's power status, if it can report one."""
        if not task.confirm:
            return DeviceResponse()
        return await self._devices.run_action(task, STATUS, victim, cancel)


def _has_plug(task: DeviceTask) -> bool:
    return any(normalize_option_name(name) in PLUG_KEYS for name, _ in task.device.arguments)


def create_rejoin_wait(
    state: ClusterState | None, nodeid: NodeId, devices: FenceDeviceController
) -> PeerRejoinWait | None:
    """Create the rejoin wait for a victim. Return None if a majority decides, since that is never the isolated side."""
    victim = None if state is None else state.fence.victim(nodeid)
    if state is None or victim is None or not state.config.two_node:
        return None
    return PeerRejoinWait(devices, get_effective_config(state), was_heard=victim.incarnation is not None)
