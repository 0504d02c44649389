"""Health checks of fence devices: each node queries every device that it may need, without switching anything.

`standfast status` and `standfast fence check` show the results.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial

from standfast.cluster.fencing.distrusted_devices import list_distrusted_devices
from standfast.cluster.fencing.watchdog_proof import find_lease_step
from standfast.cluster.participant_events import DevicesChecked, Event
from standfast.cluster.state import ClusterState, Member, MemberStatus
from standfast.conf.fencing.fence_agent_quirks import MANUAL, agent_name
from standfast.conf.fencing.self_fencing import is_self_fencing
from standfast.conf.model import ClusterNode, FenceMethod, FenceStep
from standfast.fencing import device_checks
from standfast.fencing.device_trust import (
    DeviceEvidence,
    EvidenceKind,
    build_evidence,
    describe_false_off,
    find_distrust,
    is_power_device,
)
from standfast.fencing.domain import find_busy_devices
from standfast.fencing.metadata import AgentMetadata
from standfast.fencing.method import DeviceTask
from standfast.fencing.method_execution import IS_OFF, IS_ON, STATUS, describe_plug_mismatch
from standfast.fencing.plug_identity import find_other_owner, get_configured_plugs
from standfast.fencing.unverified import explain_unverified
from standfast.fencing.watchdog_wait import add_watchdog_arguments
from standfast.ids import NodeId
from standfast.node.fencing.devices import FenceDeviceController
from standfast.this_machine.virtual_machine import is_virtual_machine
from standfast.wire.control.fencing import FencePath, Proof, build_skipped_result

FIRST_S = 60.0  # delay before a node's first automatic check; the devices are busy during startup
TURN_S_MAX = 5.0  # longest wait per preceding node when an operator requests a check
POWER_DOWN_S = 3.0  # how long a node may still run after its device has reported it as off
FREE_S_MAX = 30.0  # longest wait for a device that is in use for fencing
IN_USE = "it is in use by a fence operation; check again when that has finished"

GetStateIfActive = Callable[[], ClusterState | None]
IsMemberRunning = Callable[[Member, float], Awaitable[bool]]
"""Returns True if a member still responds after this many seconds, and has not rebooted."""


class FenceDeviceChecker:
    """Checks the fence devices from this node, one at a time, periodically and on request."""

    def __init__(
        self,
        *,
        me: NodeId,
        devices: FenceDeviceController,
        get_active_state: GetStateIfActive,
        dispatch: Callable[[Event], None],
        is_running: IsMemberRunning,
        environ: Mapping[str, str],
    ) -> None:
        """`get_active_state` returns the state while this node is online in a quorate cluster, else None."""
        self._me = me
        self._devices = devices
        self._get_active_state = get_active_state
        self._report = dispatch
        self._is_running = is_running
        self._environ = environ
        self._evidence: list[DeviceEvidence] = []  # of the check in progress
        self._check_requested = asyncio.Event()
        self._state_changed = asyncio.Event()
        self._seen = 0
        self._is_physical = False
        self._loop = asyncio.get_running_loop()
        self._device = ""  # the device being queried
        self._cancel: asyncio.Future[None] = self._loop.create_future()

    def handle_state_change(self, state: ClusterState | None) -> None:
        """Handle a state change: start a requested check, or cancel a query whose device is needed for fencing."""
        self._state_changed.set()
        if self._device and self._is_device_busy_fencing(self._device) and not self._cancel.done():
            self._cancel.set_result(None)
        if state is not None and state.fence.checks_asked != self._seen:
            self._seen = state.fence.checks_asked
            if _is_operator_check_pending(state, self._get_last_report(state)):
                self._check_requested.set()

    async def run(self) -> None:
        """Check the devices whenever a check is due, until cancelled."""
        self._is_physical = not await asyncio.to_thread(is_virtual_machine, self._environ)
        await self._wait_for_request(FIRST_S + self._compute_stagger_delay_s())
        while True:
            state = self._get_active_state()
            if state is not None and self._is_due(state):
                if _is_operator_check_pending(state, self._get_last_report(state)):
                    await self._wait_for_preceding_nodes(state)
                report = await self._check_all_devices(state)
                if (
                    device_checks.has_failed_device(report)
                    and not _changes_trust(state, report)
                    and not _is_operator_check_pending(state, self._get_last_report(state))
                ):
                    # The device may have been busy, so report a failure only if it persists in the next round.
                    await self._wait_for_request(self._compute_stagger_delay_s())
                    state = self._get_active_state()
                    if state is None or not self._is_due(state):
                        continue
                    report = await self._check_all_devices(state)
                self._report(DevicesChecked(report))
            await self._wait_for_request(self._compute_stagger_delay_s())

    def _compute_stagger_delay_s(self) -> float:
        state = self._get_active_state()
        nodes = () if state is None else tuple(node.nodeid for node in state.config.nodes)
        return device_checks.compute_next_check_delay_s(self._me, nodes, time.time())

    async def _wait_for_preceding_nodes(self, asked: ClusterState) -> None:
        """Wait for nodes with lower ids to check first. A device that allows one session would otherwise appear broken."""
        before = {m.nodeid for m in asked.members if m.nodeid < self._me and m.status is MemberStatus.ONLINE}
        await self._wait_until(
            lambda: before <= self._find_nodes_done_checking(asked.fence.checks_asked),
            TURN_S_MAX * len(before),
        )

    def _find_nodes_done_checking(self, number: int) -> set[NodeId]:
        """Return the nodes that have completed check request `number`."""
        state = self._get_active_state()
        return set() if state is None else {r.by for r in state.fence.reports if r.round >= number}

    def _is_device_busy_fencing(self, device: str) -> bool:
        """Return True if a fencing operation may be using this device."""
        state = self._get_active_state()
        return state is not None and device in find_busy_devices(state.fence, state.config.nodes)

    async def _wait_until(self, condition: Callable[[], bool], seconds: float) -> bool:
        """Wait up to `seconds` for a condition on the cluster state, and return whether it holds."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while not condition():
                    self._state_changed.clear()
                    await self._state_changed.wait()
        return condition()

    async def _wait_for_request(self, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._check_requested.wait()
        self._check_requested.clear()

    def _get_last_report(self, state: ClusterState) -> device_checks.CheckReport | None:
        return next((report for report in state.fence.reports if report.by == self._me), None)

    def _is_due(self, state: ClusterState) -> bool:
        last = self._get_last_report(state)
        if state.fence.victims and not _is_operator_check_pending(state, last):
            return False  # the devices are needed now
        return device_checks.is_check_due(
            last,
            asked=state.fence.checks_asked,
            version=state.config.config_version,
            now_s=int(time.time()),
            joined_s=_get_last_join_s(state),
        )

    async def _judge_power_status(
        self, node: ClusterNode, step: FenceStep, member: Member | None, metadata: AgentMetadata, is_off: bool
    ) -> bool:
        """Return True if a device's status is plausible, and note the evidence. `member` predates the query."""
        if not is_off:
            if find_distrust(list_distrusted_devices(self._get_active_state(), node.nodeid), step):
                self._evidence.append(build_evidence(node.nodeid, step, EvidenceKind.REPORTS_ON))
            return True
        if (
            member is None
            or member.status is not MemberStatus.ONLINE
            or not await self._is_running(member, POWER_DOWN_S)
        ):
            return True
        # A BMC can give one wrong answer, and distrust would block a failover.
        task = DeviceTask(step=0, device=step, action="")
        second = await self._devices.run_action(task, STATUS, node.name, self._cancel)
        if second.exit_code == IS_ON or not await self._is_running(member, 0):
            return True
        if second.exit_code == IS_OFF and is_power_device(step, metadata) and not self._cancel.done():
            text = describe_false_off(node.name)
            self._evidence.append(build_evidence(node.nodeid, step, EvidenceKind.REPORTS_OFF, text))
        return False

    async def _check_all_devices(self, state: ClusterState) -> device_checks.CheckReport:
        nodes = tuple(
            add_watchdog_arguments(
                state.config,
                node,
                0 if member is None else member.watchdog_ms,
                sender=state.name_of(self._me),
                boot_id="" if member is None else member.boot_id,
            )
            for node in state.config.nodes
            for member in (state.member(node.nodeid),)
        )
        self._evidence = []
        paths = [
            await self._check_device(node, method, step, tuple(n.name for n in nodes if n is not node))
            for node in nodes
            if node.nodeid != self._me
            for method in node.methods
            for step in dict.fromkeys(method.steps)
        ]
        return device_checks.CheckReport(
            by=self._me,
            round=state.fence.checks_asked,
            version=state.config.config_version,
            at_s=int(time.time()),
            joined_s=_get_last_join_s(state),
            paths=device_checks.truncate_check_results(paths, len(nodes)),
            evidence=tuple(dict.fromkeys(self._evidence)),
            is_physical=self._is_physical,
        )

    async def _check_device(
        self, node: ClusterNode, method: FenceMethod, step: FenceStep, others: tuple[str, ...]
    ) -> FencePath:
        """Query one device for the node's power state and plug name. A fencing operation preempts the query."""
        proof, text, ms = Proof.UNPROVEN, IN_USE, 0
        while await self._wait_until(lambda: not self._is_device_busy_fencing(step.device), FREE_S_MAX):
            begun_at = time.monotonic()
            self._device, self._cancel = step.device, self._loop.create_future()
            state = self._get_active_state()
            member = None if state is None else state.member(node.nodeid)
            found = await query_device(
                self._devices,
                node,
                step,
                others,
                self._cancel,
                is_plausible=partial(self._judge_power_status, node, step, member),
            )
            took_ms = int((time.monotonic() - begun_at) * 1000)
            if found[0] is not Proof.FAILED:
                found = (
                    await explain_why_fence_may_fail(self._devices, node, method, step, self._cancel) or found
                )
            self._device = ""
            if not self._cancel.done():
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


async def explain_why_fence_may_fail(
    devices: FenceDeviceController,
    node: ClusterNode,
    method: FenceMethod,
    step: FenceStep,
    cancel: asyncio.Future[None],
) -> tuple[Proof, str] | None:
    """Return why a device that answers correctly may still not fence the node, or None."""
    metadata = await devices.catalog.get_metadata(devices.catalog.resolve_agent(step), cancel)
    if metadata is None or agent_name(step.agent) in MANUAL:
        return None
    tasks = await devices.plan_method(method, cancel)
    if tasks.objection:
        return Proof.FAILED, f"its method cannot be used: {tasks.objection}"
    if disks := devices.find_sbd_disks(step, metadata, node.name):
        defect = await disks.find_disk_problem(cancel)
        return (Proof.FAILED, defect) if defect else None
    if step == find_lease_step(node):
        return None
    if is_self_fencing(step):
        return Proof.UNPROVEN, f"no drill can prove the watchdog that resets {node.name} if it hangs"
    text = next((explain_unverified(task, metadata) for task in tasks.cuts if task.device == step), "")
    return (Proof.UNPROVEN, text) if text else None


async def query_device(
    devices: FenceDeviceController,
    node: ClusterNode,
    step: FenceStep,
    others: tuple[str, ...],
    cancel: asyncio.Future[None],
    *,
    is_plausible: Callable[[AgentMetadata, bool], Awaitable[bool]],
) -> tuple[Proof, str]:
    """Query a device for a node's power state and plug label, which can only refute it. `others` names the other nodes.

    An agent without metadata is not run, because it might fence regardless of the requested action.
    `is_plausible` judges the status; its second argument is True if the device reports the node as off.
    """
    task = DeviceTask(step=0, device=step, action="")
    metadata = await devices.catalog.get_metadata(devices.catalog.resolve_agent(task.device), cancel)
    if metadata is None:
        if devices.catalog.find_program(devices.catalog.resolve_agent(task.device)) is None:
            return Proof.FAILED, devices.catalog.explain_missing_agent(task.device.agent)
        return build_skipped_result("its agent does not list its actions")
    if agent_name(task.device.agent) in MANUAL:
        return build_skipped_result("the node is fenced manually")
    has_status = "status" in metadata.actions
    if not has_status and "monitor" not in metadata.actions:
        return build_skipped_result("its agent supports only switching")
    action = "status" if has_status else "monitor"
    answer = await devices.run_action(task, action, node.name, cancel)
    if answer.exit_code != 0 and not (has_status and answer.exit_code == IS_OFF):
        return Proof.FAILED, answer.reason
    if has_status and not await is_plausible(metadata, answer.exit_code == IS_OFF):
        if metadata.is_fabric_fencing:
            return Proof.FAILED, (
                f"it reports the running node {node.name} as off; restart {node.name}, or run on it: standfast fence unfence"
            )
        return Proof.FAILED, describe_false_off(node.name)
    plugs = get_configured_plugs(step.arguments)
    if plugs and "list" in metadata.actions:
        listed = await devices.run_action(task, "list", node.name, cancel)
        if not listed.reason and (owner := find_other_owner(listed.output, plugs, node.name, others)):
            return Proof.FAILED, describe_plug_mismatch(task, plugs, owner, node.name)
    return Proof.UNPROVEN, ""


def _changes_trust(state: ClusterState, report: device_checks.CheckReport) -> bool:
    """Return True if a report has evidence that the cluster lacks, and so must not wait for a second round."""
    return any(
        evidence not in list_distrusted_devices(state, evidence.nodeid) for evidence in report.evidence
    )


def _is_operator_check_pending(state: ClusterState, last: device_checks.CheckReport | None) -> bool:
    """Whether an operator waits for this node's check."""
    return state.fence.checks_asked > (0 if last is None else last.round)


def _get_last_join_s(state: ClusterState) -> int:
    """Return the time at which the most recent member joined."""
    return max((member.joined_s for member in state.members), default=0)
