"""Runs the power probe: watches corosync's packet counters, asks a silent node's fence device, and expels it if off.

The decisions are in fencing/power_probe.py.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from functools import partial

from msgspec import Struct

from standfast.cluster.fencing.power_probe import plan_member_probe
from standfast.cluster.state import ClusterState
from standfast.cluster.store.durable_store import DISTRUST, METHOD_DRILLS, select_kind
from standfast.conf.corosync.ports import list_link_ports
from standfast.conf.corosync.timers import compute_detection_delay, compute_effective_token_ms, tune_timers
from standfast.conf.model import FenceStep
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.engine.corosync.corosync_library import CorosyncError
from standfast.engine.corosync.ring_control import DeadNode, RingControl
from standfast.errors import StandfastError
from standfast.fencing import power_probe
from standfast.fencing.domain import find_busy_devices
from standfast.fencing.method import DeviceTask
from standfast.fencing.method_execution import IS_OFF, IS_ON, STATUS
from standfast.ids import NodeId
from standfast.membership.view import View
from standfast.node.agreed_timers import get_effective_config
from standfast.node.fencing.devices import FenceDeviceController
from standfast.node.files.event_history import NodeHistory
from standfast.wire.ledger import FOUND_OFF, PROBED

CALL_S_MAX = 5.0
RETRY_S = 5.0  # pause after corosync has failed to answer
EVIDENCE_S = 5.0  # how long "off" decides the fence race; no machine boots and fences its peer that quickly
TOKEN_MARGIN_MS = 200  # before the earliest token timeout, from which corosync begins the new ring by itself

logger = logging.getLogger(__name__)


class _Timers(Struct, frozen=True, kw_only=True):
    """The times, counted from a node's last packet, that follow from one cluster.conf."""

    document: str
    suspicion_ms: int
    token_valid_ms: int
    detection_ms: int


class PowerProbe:
    """Ends corosync's timers early when the fence device reports a silent member as off."""

    def __init__(
        self,
        me: NodeId,
        devices: FenceDeviceController,
        history: NodeHistory,
        get_cluster: Callable[[], tuple[ClusterState | None, View | None]],
    ) -> None:
        """`get_cluster` returns the state while this node is online in a quorate cluster, and the current view."""
        self._me = me
        self._devices = devices
        self._history = history
        self._get_cluster = get_cluster
        self._tracker = power_probe.SilenceTracker()
        self._timers: _Timers | None = None
        self._inputs: tuple[object, ...] | None = (
            None  # the parts of the state from which `_has_plan` follows
        )
        self._has_plan = False
        self._ring: RingControl | None = None
        self._is_needed = asyncio.Event()
        self._request: tuple[int, frozenset[str], asyncio.Future[None]] | None = None  # its view and devices
        self._found_off_s: dict[NodeId, float] = {}

    def handle_state_change(self) -> None:
        """Start or stop watching, and cancel a request whose devices fencing may need."""
        state, view = self._get_cluster()
        # Only the lowest survivor probes, so the two lowest members suffice.
        if state and view and self._me in sorted(view.members)[:2] and self._can_probe(state):
            self._is_needed.set()
        else:
            self._is_needed.clear()
        if self._request is not None:
            view_id, devices, cancel = self._request
            if not cancel.done() and (
                state is None or view is None or view.view_id != view_id or _is_busy(state, devices)
            ):
                cancel.set_result(None)

    def _can_probe(self, state: ClusterState) -> bool:
        """Return True if some member could be probed. Otherwise, corosync's counters need not be polled."""
        members = [member.nodeid for member in state.members]
        records = [select_kind(state.store, kind) for kind in (METHOD_DRILLS, DISTRUST)]
        inputs = (state.document, state.protocol, state.maintenance, state.fence.reports, members, records)
        if inputs != self._inputs:
            self._inputs = inputs
            self._has_plan = (
                any(plan_member_probe(state, nodeid, (self._me,)).steps for nodeid in members)
                and not get_effective_config(state).fence_daemon.forbids_power_probe
            )
        return self._has_plan

    def take_evidence(self, nodeid: NodeId) -> bool:
        """Return True, once, if the node has just been found powered off."""
        found_s = self._found_off_s.pop(nodeid, None)
        return found_s is not None and time.monotonic() - found_s < EVIDENCE_S

    async def run(self) -> None:
        """Watch the other nodes whenever one of them could be probed, until cancelled."""
        while True:
            await self._is_needed.wait()
            try:
                await self._watch()
            except (CorosyncError, StandfastError, TimeoutError, RuntimeError, MemoryError) as failure:
                logger.info("power-probe.interrupted", extra={"reason": str(failure) or "timeout"})
                if self._ring is not None and isinstance(failure, CorosyncError):
                    self._ring.close()
                self._ring = None  # after a timeout, an abandoned thread still uses it
                await asyncio.sleep(RETRY_S)
            self._tracker.reset()

    async def _watch(self) -> None:
        while self._is_needed.is_set():
            state, view = self._get_cluster()
            if state is not None and view is not None:
                others = [nodeid for nodeid in view.hosts if nodeid != self._me]
                ring = await self._connect(len(list_link_ports(state.config)))
                counters = await call_in_thread_with_timeout(partial(ring.read_counters, others), CALL_S_MAX)
                self._tracker.record_counters(*counters, _read_clock_ms())
                await self._probe_suspect(ring)
            await asyncio.sleep(power_probe.POLL_MS / 1000)

    async def _connect(self, links: int) -> RingControl:
        if self._ring is None:
            self._ring = await call_in_thread_with_timeout(lambda: RingControl(links), CALL_S_MAX)
        self._ring.links = links
        return self._ring

    async def _probe_suspect(self, ring: RingControl) -> None:
        state, view = self._get_cluster()
        if state is None or view is None or not self._is_needed.is_set():
            return
        timers, now_ms = self._get_timers(state), _read_clock_ms()
        suspect = self._tracker.find_suspect(self._me, view.members, timers.suspicion_ms, now_ms)
        if suspect is None:
            return
        nodeid, silence = suspect
        plan = plan_member_probe(state, nodeid, (self._me,))
        methods = [
            probe_plan.steps
            for probe_plan in (plan, *plan.alternatives)
            if power_probe.compute_request_limit_ms(
                probe_plan, now_ms - silence.after_ms, timers.detection_ms
            )
            and not _is_busy(state, _collect_devices(probe_plan.steps))
        ]
        if not methods:
            return
        self._tracker.record_request(nodeid, now_ms)
        name, cancel = state.name_of(nodeid), asyncio.get_running_loop().create_future()
        self._request = (view.view_id, _collect_devices(*methods), cancel)
        try:
            devices, doubt = await self._ask_methods(
                methods, name, silence.after_ms + timers.detection_ms, cancel
            )
        finally:
            self._request = None
        asked = f"{name} was silent for {silence.ms / 1000:.1f} s"
        if cancel.done():
            return
        if doubt:
            self._history.add(PROBED, name, f"{asked}, but {doubt}")
            return
        dead = DeadNode(
            nodeid=nodeid,
            packets=silence.packets,
            joins=silence.joins,
            survivors=tuple(other for other in view.hosts if other not in (self._me, nodeid)),
            token_valid_s=(silence.after_ms + timers.token_valid_ms) / 1000,
            give_up_s=(silence.after_ms + timers.detection_ms) / 1000,
        )
        # Both are recorded first, because the new view may arrive before the thread has returned.
        self._found_off_s[nodeid] = time.monotonic()
        text = f"{asked}, and {_describe_devices(devices)} it as off"
        self._history.add(FOUND_OFF, name, text, _read_clock_ms() - silence.after_ms)
        limit_s = timers.detection_ms / 1000 + CALL_S_MAX
        is_expelled = await call_in_thread_with_timeout(lambda: ring.expel(dead), limit_s)
        logger.info(
            "power-probe.expelled" if is_expelled else "power-probe.left-to-timers", extra={"victim": name}
        )

    async def _ask_methods(
        self, methods: list[tuple[FenceStep, ...]], name: str, deadline_ms: int, cancel: asyncio.Future[None]
    ) -> tuple[frozenset[str], str]:
        """Return the devices of the first method that reports the node as off, or else why none does.

        The methods are asked in parallel, because a BMC without power does not answer before the deadline.
        """
        stop: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        def stop_requests(_: object = None) -> None:
            if not stop.done():
                stop.set_result(None)

        async def ask(steps: tuple[FenceStep, ...]) -> str:
            doubt = await self._ask_devices(steps, name, deadline_ms, stop)
            if not doubt:
                stop_requests()
            return doubt

        cancel.add_done_callback(stop_requests)
        doubts = await asyncio.gather(*map(ask, methods))
        if all(doubts):
            return frozenset(), ", and ".join(doubts)
        return _collect_devices(methods[doubts.index("")]), ""

    async def _ask_devices(
        self, steps: tuple[FenceStep, ...], name: str, deadline_ms: int, cancel: asyncio.Future[None]
    ) -> str:
        """Return why the node is not known to be off, or "" if every device reports it as off."""
        for step in steps:
            metadata = await self._devices.catalog.get_metadata(
                self._devices.catalog.resolve_agent(step), cancel
            )
            if metadata is None or STATUS not in metadata.actions:  # such an agent might fence instead
                return f'the agent of device "{step.device}" has no status action'
            task, limit_ms = (
                DeviceTask(step=0, device=step, action=""),
                max(1, deadline_ms - _read_clock_ms()),
            )
            answer = await self._devices.run_action(task, STATUS, name, cancel, limit_ms)
            if answer.exit_code == IS_ON:
                return f'device "{step.device}" reports it as on'
            if answer.exit_code != IS_OFF:
                return answer.reason
        return ""

    def _get_timers(self, state: ClusterState) -> _Timers:
        if self._timers is None or self._timers.document is not state.document:
            config = tune_timers(get_effective_config(state))
            delay = compute_detection_delay(config)
            self._timers = _Timers(
                document=state.document,
                suspicion_ms=power_probe.compute_suspicion_ms(config),
                token_valid_ms=compute_effective_token_ms(config) - delay.unsure_ms - TOKEN_MARGIN_MS,
                detection_ms=delay.ms,
            )
        return self._timers


def _collect_devices(*methods: tuple[FenceStep, ...]) -> frozenset[str]:
    return frozenset(step.device for steps in methods for step in steps)


def _describe_devices(devices: frozenset[str]) -> str:
    names = " and ".join(f'"{name}"' for name in sorted(devices))
    return f"device {names} reports" if len(devices) == 1 else f"devices {names} report"


def _is_busy(state: ClusterState, devices: frozenset[str]) -> bool:
    """Return True if a fencing is using one of these devices."""
    return not devices.isdisjoint(find_busy_devices(state.fence, state.config.nodes))


def _read_clock_ms() -> int:
    return int(time.monotonic() * 1000)
