"""Fence devices are checked before they are needed: each node asks all that it may have to use, and switches none.

Source: what is found is shown by `standfast status` and `standfast fence check`.
"""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress

from standfast.cluster.participant_events import DevicesChecked, Event
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.conf.fencing.fence_agent_quirks import MANUAL, agent_name
from standfast.conf.model import ClusterNode, FenceMethod, FenceStep
from standfast.fencing.device_checks import CheckReport, has_failed, is_due, to_slot_s, worst
from standfast.fencing.domain import devices_in_use
from standfast.fencing.method import DeviceTask
from standfast.fencing.method_execution import IS_OFF, swapped
from standfast.fencing.plug_identity import Identity, identify, plugs_of
from standfast.fencing.unverified import explain_unverified
from standfast.fencing.watchdog_wait import wait_s, with_wait
from standfast.ids import NodeId
from standfast.node.fencing.devices import Devices
from standfast.wire.fencing import FencePath, Proof

FIRST_S = 60.0  # how long a node that has just come waits before it checks by itself: the devices are busy with the start
ASK_MS_MAX = 30_000  # longest wait for one answer
TURN_S_MAX = 5.0  # how long each node before this one is waited for when an operator wants a check
MISSED_S_MAX = 15.0  # how long a node that is off may still be taken for a member
FREE_S_MAX = 30.0  # longest wait for a device at which a fencing is
IN_USE = "a fencing uses it at this moment; check it again when that has ended"

TakesPart = Callable[[], ClusterState | None]


class Assurance:
    """This node's checks, one after the other."""

    def __init__(
        self, *, me: NodeId, devices: Devices, takes_part: TakesPart, tell: Callable[[Event], None]
    ) -> None:
        """`takes_part` returns the state while this node is online in a quorate cluster, else None."""
        self._me = me
        self._devices = devices
        self._takes_part = takes_part
        self._tell = tell
        self._asked = asyncio.Event()
        self._news = asyncio.Event()
        self._seen = 0
        self._loop = asyncio.get_running_loop()
        self._device = ""  # that is being asked
        self._give_up: asyncio.Future[None] = self._loop.create_future()

    def look(self, state: ClusterState | None) -> None:
        """The state may be another: an operator may want a check, or a fencing the device that is being asked."""
        self._news.set()
        if self._device and self._is_in_use(self._device) and not self._give_up.done():
            self._give_up.set_result(None)
        if state is not None and state.fence.checks_asked != self._seen:
            self._seen = state.fence.checks_asked
            if _is_asked(state, self._last(state)):
                self._asked.set()

    async def run(self) -> None:
        """Check whenever it is due, until cancelled."""
        await self._wait(FIRST_S + self._to_slot_s())
        while True:
            state = self._takes_part()
            if state is not None and self._is_due(state):
                if _is_asked(state, self._last(state)):
                    await self._turn(state)
                report = await self._check(state)
                if has_failed(report) and not _is_asked(state, self._last(state)):
                    # Somebody may just have been at the device: it is a failure when it is one a round later.
                    await self._wait(self._to_slot_s())
                    state = self._takes_part()
                    if state is None or not self._is_due(state):
                        continue
                    report = await self._check(state)
                self._tell(DevicesChecked(report))
            await self._wait(self._to_slot_s())

    def _to_slot_s(self) -> float:
        state = self._takes_part()
        nodes = () if state is None else tuple(node.nodeid for node in state.config.nodes)
        return to_slot_s(self._me, nodes, time.time())

    async def _turn(self, asked: ClusterState) -> None:
        """Let the nodes before this one check first: a device may serve one at a time, and seem broken to the other."""
        before = {m.nodeid for m in asked.members if m.nodeid < self._me and m.status is MemberStatus.ONLINE}
        await self._until(
            lambda: before <= self._reported(asked.fence.checks_asked), TURN_S_MAX * len(before)
        )

    def _reported(self, number: int) -> set[NodeId]:
        """Who has made the check of this number."""
        state = self._takes_part()
        return set() if state is None else {r.by for r in state.fence.reports if r.round >= number}

    def _is_in_use(self, device: str) -> bool:
        """Whether a fencing may be at this device."""
        state = self._takes_part()
        return state is not None and device in devices_in_use(state.fence, state.config.nodes)

    async def _until(self, is_so: Callable[[], bool], seconds: float) -> bool:
        """Wait until something is so in the state; returns whether it is."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while not is_so():
                    self._news.clear()
                    await self._news.wait()
        return is_so()

    async def _wait(self, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._asked.wait()
        self._asked.clear()

    def _last(self, state: ClusterState) -> CheckReport | None:
        return next((report for report in state.fence.reports if report.by == self._me), None)

    def _is_due(self, state: ClusterState) -> bool:
        last = self._last(state)
        if state.fence.victims and not _is_asked(state, last):
            return False  # the devices are needed now
        return is_due(
            last,
            asked=state.fence.checks_asked,
            version=state.config.config_version,
            now_s=int(time.time()),
            joined_s=_joined_s(state),
        )

    def _is_there(self, nodeid: NodeId) -> bool:
        """Whether a node takes part at this moment."""
        state = self._takes_part()
        member = None if state is None else state.member(nodeid)
        return member is not None and member.status is MemberStatus.ONLINE

    async def _is_missed(self, nodeid: NodeId) -> bool:
        """Whether a node that is off takes no part; it may have lost its power a moment ago."""
        await self._until(lambda: not self._is_there(nodeid) or self._give_up.done(), MISSED_S_MAX)
        return not self._is_there(nodeid)

    async def _check(self, state: ClusterState) -> CheckReport:
        lives = {member.nodeid: member.watchdog_ms for member in state.members}
        nodes = tuple(
            with_wait(node, wait_s(state.config, lives.get(node.nodeid, 0))) for node in state.config.nodes
        )
        paths = [
            await self._path(node, method, step, tuple(n.name for n in nodes if n is not node))
            for node in nodes
            if node.nodeid != self._me
            for method in node.methods
            for step in dict.fromkeys(method.steps)
        ]
        return CheckReport(
            by=self._me,
            round=state.fence.checks_asked,
            version=state.config.config_version,
            at_s=int(time.time()),
            joined_s=_joined_s(state),
            paths=worst(paths, len(nodes)),
        )

    async def _path(
        self, node: ClusterNode, method: FenceMethod, step: FenceStep, others: tuple[str, ...]
    ) -> FencePath:
        """Ask one device for the node's state, and for what it calls the node's plug; a fencing goes before."""
        proof, text, ms = Proof.UNPROVEN, IN_USE, 0
        while await self._until(lambda: not self._is_in_use(step.device), FREE_S_MAX):
            begun_at = time.monotonic()
            self._device, self._give_up = step.device, self._loop.create_future()
            found = await self._prove(node, DeviceTask(step=0, device=step, action=""), others)
            took_ms = int((time.monotonic() - begun_at) * 1000)
            if found[0] is not Proof.FAILED:
                found = await self._find_limitation(node, method, step) or found
            self._device = ""
            if not self._give_up.done():
                (proof, text), ms = found, took_ms
                break
        return FencePath(
            victim=node.nodeid,
            method=method.name,
            device=step.device,
            agent=step.agent,
            proof=proof,
            text=text,
            ms=ms,
        )

    async def _find_limitation(
        self, node: ClusterNode, method: FenceMethod, step: FenceStep
    ) -> tuple[Proof, str] | None:
        """Return why a device that answers correctly may still not fence the node, or None."""
        metadata = await self._devices.book.metadata(step.agent, self._give_up)
        if metadata is None or agent_name(step.agent) in MANUAL:
            return None
        tasks = await self._devices.plan_method(method, self._give_up)
        if tasks.objection:
            return Proof.FAILED, f"its method cannot be used: {tasks.objection}"
        if disks := self._devices.find_sbd_disks(step, metadata, node.name):
            if defect := await disks.find_defect(self._give_up):
                return Proof.FAILED, defect
            return Proof.UNPROVEN, (
                f"the slot is readable, but only a drill shows that writes succeed and that sbd runs on {node.name}"
            )
        text = next((explain_unverified(task, metadata) for task in tasks.cuts if task.device == step), "")
        return (Proof.UNPROVEN, text) if text else None

    async def _prove(self, node: ClusterNode, task: DeviceTask, others: tuple[str, ...]) -> tuple[Proof, str]:
        metadata = await self._devices.book.metadata(task.device.agent, self._give_up)
        if metadata is None:
            if self._devices.book.find(task.device.agent) is None:
                return Proof.FAILED, self._devices.book.why_missing(task.device.agent)
            return Proof.UNPROVEN, "its agent does not say what it can do, so it was not asked"
        if agent_name(task.device.agent) in MANUAL:
            return Proof.UNPROVEN, "a person switches the node off, so nothing was asked"
        can_tell = "status" in metadata.actions
        if not can_tell and "monitor" not in metadata.actions:
            return Proof.UNPROVEN, "its agent can only switch, so it was not asked"
        action = "status" if can_tell else "monitor"
        answer = await self._devices.ask(task, action, node.name, self._give_up, ASK_MS_MAX)
        if answer.exit_code != 0 and not (can_tell and answer.exit_code == IS_OFF):
            return Proof.FAILED, answer.reason
        if answer.exit_code == IS_OFF and can_tell and not await self._is_missed(node.nodeid):
            what = f"it says that {node.name} is off, which runs: its word proves nothing now"
            if metadata.cuts_access:
                return (
                    Proof.FAILED,
                    f"{what}; give {node.name} its access with fence_node -U there, or restart it",
                )
            return Proof.FAILED, f"{what}; switch this power supply on, or correct the plug in cluster.conf"
        plugs = plugs_of(task.device.arguments)
        if not plugs or "list" not in metadata.actions:
            return Proof.UNPROVEN, "it answers, but cannot say whose power it switches"
        listed = await self._devices.ask(task, "list", node.name, self._give_up, ASK_MS_MAX)
        if listed.reason:
            return Proof.UNPROVEN, f"it knows the node's state, but did not name its plugs: {listed.reason}"
        verdict, name = identify(listed.output, plugs, node.name, others)
        if verdict is Identity.OTHER:
            return Proof.FAILED, swapped(task, plugs, name, node.name)
        if verdict is Identity.PROVEN:
            return Proof.PROVEN, ""
        return (
            Proof.UNPROVEN,
            f'it does not call plug {",".join(plugs)} "{node.name}"; give it that name there',
        )


def _is_asked(state: ClusterState, last: CheckReport | None) -> bool:
    """Whether an operator waits for this node's check."""
    return state.fence.checks_asked > (0 if last is None else last.round)


def _joined_s(state: ClusterState) -> int:
    """Return when the last node came."""
    return max((member.joined_s for member in state.members), default=0)
