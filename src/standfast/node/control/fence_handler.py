"""Handles fencing calls: fence domain status and history, manual fencing and unfencing, and device checks."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress

from msgspec.structs import replace

from standfast.cluster.explanation.fence_status import build_fence_report
from standfast.cluster.fencing.distrusted_devices import list_distrusted_devices
from standfast.cluster.fencing.method_drills import join_undrilled_outlets
from standfast.cluster.membership import get_incarnation
from standfast.cluster.participant import Participant
from standfast.cluster.state import (
    CheckRequest,
    ClusterState,
    FencedRequest,
    FenceIntentRequest,
    Member,
    MemberStatus,
    OperatorRequest,
    Outcome,
)
from standfast.cluster.storage.dlm_use import describe_recovery_obstacle
from standfast.conf.fencing.drill_result import DrillResult
from standfast.conf.fencing.self_fencing import is_self_fencing
from standfast.conf.model import ClusterNode
from standfast.fencing.device_trust import (
    DeviceEvidence,
    EvidenceKind,
    build_evidence,
    explain_distrusted_method,
    list_wrong_machine_evidence,
    select_retested,
)
from standfast.fencing.watchdog_wait import add_watchdog_arguments, is_being_fenced
from standfast.ids import Incarnation, NodeId
from standfast.node.control.control_socket import ReplyCallback
from standfast.node.control.defect_answers import compute_answer
from standfast.node.control.node_lookup import build_unknown_node_failure, find_node
from standfast.node.control.operator_requests import SubmitRequest
from standfast.node.control.status_line import is_active_member
from standfast.node.fencing.device_checks import POWER_DOWN_S, IsMemberRunning
from standfast.node.fencing.devices import FenceDeviceController, FenceOperationResult
from standfast.node.fencing.fencelog import FenceLog
from standfast.node.fencing.method_drill import (
    asks_node_to_reset,
    build_drill_result,
    explain_unavailable_method,
)
from standfast.node.fencing.watchdog_drill import (
    WatchdogWait,
    explain_unusable_watchdog,
    verify_watchdog_fencing,
)
from standfast.node.files.event_history import NodeHistory
from standfast.wire.control import fencing
from standfast.wire.control.protocol import Acknowledged, Failure, Progress
from standfast.wire.operations import Code
from standfast.wire.reasons import Reason, ReasonCode

CHECK_S_MAX = 180.0  # timeout for the device checks of all nodes
ANNOUNCE_S_MAX = 3.0  # timeout for announcing a manual fencing to the cluster
RESET_S_MAX = 15.0  # how long a node may still run after a device has only accepted the command
REPORT_S_MAX = 10.0  # how long the answer waits for the cluster to record a manual fencing
_REQUESTED = "requested by an operator on this node"


class FenceHandler:
    """Handles the control socket calls that concern fencing."""

    def __init__(
        self,
        *,
        me: NodeId,
        get_participant: Callable[[], Participant],
        read_current_state: Callable[[], Awaitable[ClusterState | None]],
        devices: FenceDeviceController,
        is_running: IsMemberRunning,
        log: FenceLog,
        history: NodeHistory,
        tasks: asyncio.TaskGroup,
    ) -> None:
        self._me = me
        self._get_participant = get_participant
        self._read_current_state = read_current_state
        self._devices = devices
        self._is_running = is_running
        self._log = log
        self._history = history
        self._tasks = tasks
        self._state_changed = asyncio.Event()
        self._waits: set[WatchdogWait] = set()  # one for each running manual fencing

    def handle_state_change(self) -> None:
        """Wake the tasks that are waiting for a state change, and check the waits for a lease."""
        self._state_changed.set()
        for wait in self._waits:
            wait.check(self._get_participant())

    def handle_call(self, call: fencing.FenceCall, reply: ReplyCallback, submit: SubmitRequest) -> None:
        """Handle a call, possibly replying later."""
        match call:
            case fencing.GetFencing():
                reply(self._build_report())
            case fencing.FenceNode():
                self._tasks.create_task(self._fence(call, reply, submit))
            case fencing.CheckFencing():
                self._tasks.create_task(self._check_devices(reply, submit))
            case fencing.ConfirmFenced():
                self._tasks.create_task(self._confirm_fenced(call.nodeid, reply))

    def fence_stale_dlm_node(self, nodename: str, because: Reason, submit: SubmitRequest) -> None:
        """Fence a member whose kernel locks conflict with this node's."""
        self._tasks.create_task(
            self._fence(fencing.FenceNode(nodename=nodename), lambda _: None, submit, because)
        )

    async def _confirm_fenced(self, nodeid: NodeId, reply: ReplyCallback) -> None:
        state = self._get_participant().session.state
        if state is not None and not describe_recovery_obstacle(state, nodeid):
            state = await self._read_current_state()  # the local copy may predate the failure
        text = (
            "this node is not in a quorate cluster"
            if state is None
            else describe_recovery_obstacle(state, nodeid)
        )
        reply(Failure(code="request-failed", text=text) if text else Acknowledged())

    async def _fence(
        self,
        call: fencing.FenceNode,
        reply: ReplyCallback,
        submit: SubmitRequest,
        cause: Reason | None = None,
    ) -> None:
        node = self._find_node(call.nodename)
        refusal = compute_answer(self._check_fence_call, call, node)
        if node is None or refusal is not None:
            reply(refusal or Failure(code="node-unknown", text="this node is not in cluster.conf"))
            return
        if not (node.unfence if call.unfence else node.methods):
            reply(fencing.Fenced(nodename=node.name, result="undefined"))
            return
        never: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        if call.unfence and node.nodeid != self._me:
            agent = await self._devices.find_on_target_unfence_agent(node, never)
            if agent:
                text = (
                    f"{agent} can only unfence the machine on which it runs; run this on {node.name} "
                    "itself: standfast fence unfence"
                )
                reply(Failure(code="fence-refused", text=text))
                return
        if call.ask_only:
            reply(Acknowledged())
            return
        if call.unfence:
            self._history.add("unfence.by-hand", node.name, _REQUESTED)
            reply(self._log_result("unfence", node, await self._devices.unfence(node, never)))
        else:
            await self._fence_and_verify(call, node, reply, submit, cause)

    async def _fence_and_verify(
        self,
        call: fencing.FenceNode,
        node: ClusterNode,
        reply: ReplyCallback,
        submit: SubmitRequest,
        cause: Reason | None,
    ) -> None:
        """Fence a node, and verify that it goes down. The cluster learns the result only then."""
        never: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        state = self._get_participant().session.state
        member = None if state is None else state.member(node.nodeid)
        incarnation = None if state is None else get_incarnation(state, node.nodeid)
        retested = [] if cause else select_retested(list_distrusted_devices(state, node.nodeid))
        if (retested or call.drill) and (member is None or not await self._is_running(member, 0)):
            # The loss of a node that is already silent proves nothing about its device.
            if call.drill:
                text = f"{node.name} does not respond; a drill needs a healthy node"
                reply(Failure(code="fence-refused", text=text))
                return
            retested = []
        because = cause or self._build_manual_fence_reason(call)
        if objection := await self._announce_manual_fencing(call, node, incarnation, because, submit):
            reply(Failure(code="fence-refused", text=objection))
            return
        self._history.add("fence.by-hand", node.name, str(cause or _REQUESTED))
        wait = WatchdogWait(node, self._get_participant().session.config, is_drill=call.drill)
        done, cut_ms = await self._run_fence_methods(call, wait, never, retested)
        if done.ok:
            done = await self._compare_with_membership(node, state, done, wait, never)
        if (
            done.ok
            and not done.evidence
            and (text := explain_distrusted_method(retested, node.methods[done.runs[-1].method].steps))
        ):
            done = replace(done, ok=False, text=text)
        answer = self._log_result("fence", node, done)
        drill = None
        if call.drill:
            method = node.methods[call.method]
            switches_power = await self._devices.list_power_cuts(method, never)
            drill = build_drill_result(node, method, done, cut_ms if switches_power else None)
        reporting = self._tasks.create_task(
            self._report_result(node, incarnation, done, because, submit, drill=drill)
        )
        await asyncio.wait((reporting,), timeout=REPORT_S_MAX)
        reply(answer)

    def _log_result(self, action: str, node: ClusterNode, done: FenceOperationResult) -> fencing.Fenced:
        """Add the result of a manual fencing or unfencing to the history, and return the answer to its call."""
        result = "success" if done.ok else "failed"
        self._history.add(f"{action}.by-hand-{result}", node.name, done.text)
        return fencing.Fenced(nodename=node.name, result=result, text=done.text, runs=done.runs)

    async def _compare_with_membership(
        self,
        node: ClusterNode,
        before: ClusterState | None,
        done: FenceOperationResult,
        wait: WatchdogWait,
        cancel: asyncio.Future[None],
    ) -> FenceOperationResult:
        """Return a successful fencing with its evidence, or a failure if the node has kept running."""
        method = node.methods[done.runs[-1].method]
        cuts = await self._devices.list_power_cuts(method, cancel)
        member, steps = None if before is None else before.member(node.nodeid), [task.device for task in cuts]
        if before is None or member is None:
            return done
        if not cuts:
            if wait.is_drill and asks_node_to_reset(node, method) and await self._is_running(member, 0):
                return replace(done, ok=False, text=f"{node.name} kept running after it was told to reset")
            return await verify_watchdog_fencing(before, member, wait, done, self._is_running)
        if await self._is_running(
            member, POWER_DOWN_S if all(task.confirm for task in cuts) else RESET_S_MAX
        ):
            evidence = list_wrong_machine_evidence(node, steps, self._list_lost_nodes(before))
            text = f'device "{evidence[0].device}" reported success, but {evidence[0].text}'
            return replace(done, ok=False, text=text, evidence=evidence)
        if all(cluster_node.nodeid != node.nodeid for cluster_node in self._list_lost_nodes(before)):
            return done
        return replace(
            done,
            evidence=tuple(build_evidence(node.nodeid, step, EvidenceKind.RIGHT_MACHINE) for step in steps),
        )

    def _list_lost_nodes(self, before: ClusterState) -> list[ClusterNode]:
        """Return the nodes that were online in an earlier state, and have since failed or rebooted."""
        session = self._get_participant().session
        state, present = session.state or before, () if session.view is None else session.view.hosts
        boots = {boot.nodeid: boot.boot_id for boot in state.boots}

        def is_lost(member: Member) -> bool:
            if boots.get(member.nodeid) != member.boot_id or state.fence.victim(member.nodeid):
                return True
            return member.nodeid not in present and state.member(member.nodeid) is not None

        lost = {
            member.nodeid
            for member in before.members
            if member.status is MemberStatus.ONLINE and is_lost(member)
        }
        lost |= {
            record.nodeid
            for record in state.fence.history
            if record.generation > before.fence.generations and record.how == "agent"
        }
        return [node for node in before.config.nodes if node.nodeid in lost]

    async def _run_fence_methods(
        self,
        call: fencing.FenceNode,
        wait: WatchdogWait,
        cancel: asyncio.Future[None],
        retested: list[DeviceEvidence],
    ) -> tuple[FenceOperationResult, int]:
        """Fence a node, and return the result and the milliseconds until the node was reported as off.

        Self-fencing counts only if the cluster has withheld the same lease throughout.
        """
        node, participant = wait.victim, self._get_participant()
        session, state = participant.session, participant.session.state
        is_revoked = (
            state is not None and is_active_member(participant) and is_being_fenced(state.fence, node.nodeid)
        )
        armed = add_watchdog_arguments(
            session.config,
            node if call.drill else join_undrilled_outlets(state, node),
            0,
            sender=session.me.name if is_revoked else "",
            objection="" if state is None else explain_unusable_watchdog(state, node),
        )
        if call.drill:
            armed = replace(armed, methods=(armed.methods[call.method],))
        self._waits.add(wait)
        begun_s, off_s = time.monotonic(), list[float]()
        done = await self._devices.fence(
            armed,
            self._list_other_node_names(node),
            cancel,
            off=lambda _: off_s.append(time.monotonic()),  # only called if a power-on follows
            retested=retested,
        )
        cut_ms = int((min(off_s, default=time.monotonic()) - begun_s) * 1000)
        self._waits.remove(wait)
        if call.drill:
            done = replace(done, runs=tuple(replace(run, method=call.method) for run in done.runs))
        has_waited = done.ok and any(map(is_self_fencing, node.methods[done.runs[-1].method].steps))
        if has_waited and wait.objection:
            return FenceOperationResult(ok=False, text=wait.objection, runs=done.runs), cut_ms
        return done, cut_ms

    def _check_fence_call(self, call: fencing.FenceNode, node: ClusterNode | None) -> Failure | None:
        if node is None:
            return build_unknown_node_failure(call.nodename, self._get_nodes())
        if call.unfence:
            return None
        if node.nodeid == self._me:
            text = f"{node.name} is this node and cannot fence itself; run the command on another node"
            return Failure(code="fence-refused", text=text)
        if not call.drill:
            return None
        state = self._get_participant().session.state
        member = None if state is None else state.member(node.nodeid)
        if state is None or member is None or member.status is not MemberStatus.ONLINE:
            text = f"{node.name} is not a member; a drill needs a healthy node"
            return Failure(code="fence-refused", text=text)
        if text := explain_unavailable_method(state, node, call.method):
            return Failure(code="fence-refused", text=text)
        if debugged := next((r.name for r in state.services if r.debug_node == node.nodeid), None):
            text = f"{debugged} may be running on {node.name}; stop it first with: standfast service disable {debugged}"
            return Failure(code="fence-refused", text=text)
        busy = [record.name for record in state.services if node.nodeid in record.may_run_on]
        if busy:
            text = (
                f"{', '.join(busy)} may be running on {node.name}; first run: standfast node standby "
                f"{node.name}"
            )
            return Failure(code="fence-refused", text=text)
        return None

    def _build_manual_fence_reason(self, call: fencing.FenceNode) -> Reason:
        here = next((n.name for n in self._get_nodes() if n.nodeid == self._me), "this node")
        return (ReasonCode.FENCE_DRILL if call.drill else ReasonCode.FENCED_MANUALLY)(node=here)

    async def _announce_manual_fencing(
        self,
        call: fencing.FenceNode,
        node: ClusterNode,
        incarnation: Incarnation | None,
        because: Reason,
        submit: SubmitRequest,
    ) -> str:
        """Announce a manual fencing, so that no other node fences the victim. Return the cluster's refusal, or "".

        Without quorum or a timely answer, the fencing proceeds, because the operator requested it.
        """
        requester = self._get_participant().session.me.incarnation

        def request(number: str) -> OperatorRequest:
            return FenceIntentRequest(
                id=number,
                asked_by=self._me,
                asker=requester,
                victim=node.nodeid,
                incarnation=incarnation,
                because=because,
                drill=call.drill,
                method=call.method,
            )

        with suppress(TimeoutError):
            async with asyncio.timeout(ANNOUNCE_S_MAX):
                outcome = await _submit_and_wait(submit, request)
                return str(outcome.text) if outcome.code is Code.INVALID else ""
        return ""

    async def _report_result(
        self,
        node: ClusterNode,
        incarnation: Incarnation | None,
        done: FenceOperationResult,
        because: Reason,
        submit: SubmitRequest,
        *,
        drill: DrillResult | None,
    ) -> None:
        """Report a manual fencing's result once the cluster is quorate. Until then, no other node fences the victim."""

        def request(number: str) -> OperatorRequest:
            return FencedRequest(
                id=number,
                asked_by=self._me,
                victim=node.nodeid,
                incarnation=incarnation,
                text=done.text,
                runs=done.runs,
                because=because,
                failed=not done.ok,
                evidence=done.evidence,
                drill_result=drill,
            )

        while (await _submit_and_wait(submit, request)).code in {Code.NO_QUORUM, Code.AGAIN}:
            self._state_changed.clear()
            await self._state_changed.wait()

    async def _check_devices(self, reply: ReplyCallback, submit: SubmitRequest) -> None:
        outcome = await _submit_and_wait(submit, lambda number: CheckRequest(id=number, asked_by=self._me))
        if outcome.code is not Code.SUCCESS:
            text = f"{outcome.text}; the devices can only be checked by a quorate cluster"
            reply(Failure(code="not-quorate", text=text))
            return
        reply(Progress("checking the fence devices from every node"))
        with suppress(TimeoutError):
            async with asyncio.timeout(CHECK_S_MAX):
                while self._build_report().missing:
                    self._state_changed.clear()
                    await self._state_changed.wait()
        reply(self._build_report())

    def _build_report(self) -> fencing.FenceReport:
        return build_fence_report(self._get_participant(), self._log.records, int(time.time()))

    def _get_nodes(self) -> tuple[ClusterNode, ...]:
        session = self._get_participant().session
        return (session.config if session.state is None else session.state.config).nodes

    def _list_other_node_names(self, node: ClusterNode) -> tuple[str, ...]:
        return tuple(other.name for other in self._get_nodes() if other is not node)

    def _find_node(self, name: str | None) -> ClusterNode | None:
        """Return the configured node called `name`, or the local node if `name` is None."""
        nodes = self._get_nodes()
        wanted = self._me if name is None else find_node(((n.name, n.nodeid) for n in nodes), name)
        return next((n for n in nodes if n.nodeid == wanted), None)


async def _submit_and_wait(submit: SubmitRequest, request: Callable[[str], OperatorRequest]) -> Outcome:
    """Submit a request to the cluster and return its outcome."""
    answered: asyncio.Future[Outcome] = asyncio.get_running_loop().create_future()
    submit(request, lambda outcome: None if answered.done() else answered.set_result(outcome))
    return await answered
