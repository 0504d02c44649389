"""Switches on what a fencing has left off because it failed, was cancelled or lost its daemon.

Every node records the pending power-on of a completed fencing in its fence log, so that work survives even the loss of the
fencing node. Before a fencing is complete, only that node's journal knows which outlets it has switched.
"""

import asyncio
import logging
import time
from contextlib import suppress
from functools import partial
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.fencing.method_drills import join_undrilled_outlets
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.conf.model import ClusterNode
from standfast.decoding import UnreadableError
from standfast.fencing.domain import find_busy_devices
from standfast.fencing.method_execution import restore_outlet
from standfast.fencing.switched_outlets import (
    AGE_S_MAX,
    RETRY_S,
    OutletAction,
    OutletJournal,
    SwitchedOutlet,
    build_restore_task,
    decide_outlet_action,
)
from standfast.ids import NodeId
from standfast.linux.files import read_typed_json, replace_or_overwrite_file
from standfast.node.fencing.devices import FenceDeviceController
from standfast.node.fencing.fencelog import FenceLog
from standfast.node.files.event_history import NodeHistory
from standfast.node.files.log_queue import FILE_QUEUE
from standfast.wire.checksum import encode_with_checksum
from standfast.wire.control.fencing import FenceRecord

logger = logging.getLogger(__name__)


class StoredOutlets(Struct, frozen=True):
    """The file of the journal of switched outlets."""

    outlets: tuple[SwitchedOutlet, ...] = ()


def open_outlet_journal(file: Path) -> OutletJournal:
    """Return the journal that is stored in a file. It is written in the background, so a hung disk delays no fencing."""

    def save(outlets: tuple[SwitchedOutlet, ...]) -> None:
        FILE_QUEUE.submit(partial(_write_switched_outlets, file, outlets))

    return OutletJournal(lambda: int(time.time()), read_switched_outlets(file), save)


def read_switched_outlets(file: Path) -> tuple[SwitchedOutlet, ...]:
    """Return the stored records of the journal, or none if the file is missing or unreadable."""
    try:
        return read_typed_json(file, StoredOutlets).outlets
    except FileNotFoundError:
        return ()
    except (OSError, UnreadableError) as failure:
        logger.warning("fence.outlets-unreadable", extra={"file": str(file), "reason": str(failure)})
        return ()


def _write_switched_outlets(file: Path, outlets: tuple[SwitchedOutlet, ...]) -> None:
    try:
        replace_or_overwrite_file(file, encode_with_checksum(StoredOutlets(outlets)), durable=True)
    except OSError as failure:
        logger.warning("fence.outlets-not-written", extra={"file": str(file), "reason": failure.strerror})


class OutletRecovery:
    """Restores the outlets that remain in this node's journal, one at a time."""

    def __init__(self, devices: FenceDeviceController, log: FenceLog, history: NodeHistory) -> None:
        self._devices = devices
        self._journal = devices.journal
        self._log = log
        self._history = history
        self._state: ClusterState | None = None
        self._changed = asyncio.Event()
        self._running: tuple[SwitchedOutlet, asyncio.Future[None]] | None = None
        self._retry_at: dict[SwitchedOutlet, float] = {}

    def handle_state_change(self, state: ClusterState | None) -> None:
        """Start or cancel a power-on. `state` is None unless this node is a member of a quorate cluster."""
        self._state = state
        if self._journal.outlets:
            self._changed.set()
        if self._running is not None:
            outlet, cancel = self._running
            if self._decide(outlet) is not OutletAction.RESTORE and not cancel.done():
                cancel.set_result(None)

    async def run(self) -> None:
        """Restore outlets whenever that is due, until cancelled."""
        while True:
            self._changed.clear()
            self._retry_at = {key: at for key, at in self._retry_at.items() if at > time.monotonic()}
            for outlet in self._journal.outlets:
                action = self._decide(outlet)
                if action is OutletAction.FORGET:
                    self._journal.remove(outlet)
                elif action is OutletAction.RESTORE and outlet not in self._retry_at:
                    await self._restore(outlet)
            with suppress(TimeoutError):
                async with asyncio.timeout(RETRY_S if self._journal.outlets else None):
                    await self._changed.wait()

    def _decide(self, outlet: SwitchedOutlet) -> OutletAction:
        state = self._state
        if state is None or outlet not in self._journal.outlets:
            return OutletAction.WAIT
        if any(record.victim == outlet.victim for record in self._log.list_pending_power_ons()):
            return OutletAction.WAIT  # `PowerOnRecovery` of some node is responsible
        members = (member.nodeid for member in state.members)
        return decide_outlet_action(self._journal, outlet, state.fence, state.config.nodes, members)

    async def _restore(self, outlet: SwitchedOutlet) -> None:
        assert self._state is not None
        node = next(node for node in self._state.config.nodes if node.name == outlet.victim)
        task = build_restore_task(outlet, node)
        assert task is not None
        cancel: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._running = outlet, cancel
        answer = await self._devices.run_procedure(
            restore_outlet(self._journal, outlet, task), node.name, cancel
        )
        self._running = None
        if not cancel.done():
            self._retry_at[outlet] = time.monotonic() + RETRY_S
        if answer is not None and not answer.reason:
            text = f'device "{outlet.device}" was switched on again after an incomplete fencing'
            self._history.add("fence.power-on-resumed", node.name, text)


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
        done = await self._devices.restore_power(
            join_undrilled_outlets(self._state, node), record.runs, cancel
        )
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
