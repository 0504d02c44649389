"""Switch a fenced node on again if the daemon that switched it off ended before it could.

Every node records pending power-ons in its fence log, so the work survives a restart, a crash and the loss of that node.
"""

import asyncio
import time

from msgspec.structs import replace

from standfast.cluster.state import ClusterState, MemberStatus
from standfast.conf.model import ClusterNode
from standfast.fencing.domain import find_busy_devices
from standfast.ids import NodeId
from standfast.node.fencing.devices import FenceDeviceController
from standfast.node.fencing.fencelog import FenceLog
from standfast.node.files.event_history import NodeHistory
from standfast.wire.control.fencing import FenceRecord

AGE_S_MAX = 300  # of a fencing whose power-on is resumed; later, somebody may be working on the machine


class PowerOnRecovery:
    """Resumes interrupted power-ons, one at a time, while this node is the online member with the lowest id."""

    def __init__(
        self,
        me: NodeId,
        devices: FenceDeviceController,
        log: FenceLog,
        history: NodeHistory,
        tasks: asyncio.TaskGroup,
    ) -> None:
        self._me = me
        self._devices = devices
        self._log = log
        self._history = history
        self._tasks = tasks
        self._state: ClusterState | None = None
        self._running: tuple[NodeId, asyncio.Future[None]] | None = None

    def handle_state_change(self, state: ClusterState | None) -> None:
        """Start, cancel or close power-ons. `state` is None unless this node is a member of a quorate cluster."""
        self._state = state
        if state is None:
            return
        if self._running is not None:
            nodeid, cancel = self._running
            if _is_being_fenced(state, nodeid) and not cancel.done():
                cancel.set_result(None)
            return
        for record in self._log.list_pending_power_ons():
            if any(done.giving_back and done.nodeid == record.nodeid for done in state.fence.history):
                continue
            node = state.node(record.nodeid)
            if node is None or state.member(record.nodeid) or abs(time.time() - record.ended_s) > AGE_S_MAX:
                self._record_power_on_outcome(record, "")
            elif self._may_resume_power_on(state, node):
                self._running = node.nodeid, asyncio.get_running_loop().create_future()
                self._tasks.create_task(
                    self._resume_power_on(record, node, state.name_of(self._me), self._running[1])
                )
                return

    def _may_resume_power_on(self, state: ClusterState, node: ClusterNode) -> bool:
        online = (member.nodeid for member in state.members if member.status is MemberStatus.ONLINE)
        devices = {step.device for method in node.methods for step in method.steps}
        return (
            min(online, default=None) == self._me
            and not _is_being_fenced(state, node.nodeid)
            and devices.isdisjoint(find_busy_devices(state.fence, state.config.nodes))
        )

    async def _resume_power_on(
        self, record: FenceRecord, node: ClusterNode, own_name: str, cancel: asyncio.Future[None]
    ) -> None:
        done = await self._devices.restore_power(node, record.runs, cancel)
        text = f"{own_name} switched it on" if done.ok else f"it was not switched on again: {done.text}"
        self._history.add("fence.power-on-resumed", node.name, text)
        self._record_power_on_outcome(replace(record, runs=(*record.runs, *done.runs)), f"; {text}")
        self._running = None
        self.handle_state_change(self._state)

    def _record_power_on_outcome(self, record: FenceRecord, outcome: str) -> None:
        text = f"{record.text}; the power-on by {record.by} was interrupted{outcome}"
        self._log.add(replace(record, text=text, power_on_pending=False))


def _is_being_fenced(state: ClusterState, nodeid: NodeId) -> bool:
    return state.fence.victim(nodeid) is not None or any(
        cut.nodeid == nodeid and cut.until_ms is None for cut in state.fence.cuts
    )
