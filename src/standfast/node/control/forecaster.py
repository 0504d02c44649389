"""Computes forecasts of failures and service moves in a thread, because they would block the event loop."""

import asyncio
import time
from collections.abc import Callable, Sequence

from msgspec.structs import replace

from standfast.cluster.forecast.failure_forecast import forecast_failures, forecast_node_failure
from standfast.cluster.forecast.maintenance_plan import plan_maintenance_end
from standfast.cluster.forecast.move_plan import (
    MoveCause,
    forecast_moves,
    forecast_node_maintenance,
    forecast_pending_moves,
)
from standfast.cluster.forecast.operations_plan import plan_operations
from standfast.cluster.forecast.redundancy import simulate_quorum_device_loss
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.state import ClusterState, MemberStatus, NodeMaintenanceRequest
from standfast.conf.corosync.timers import compute_detection_delay
from standfast.engine.votequorum_info import VoteCount
from standfast.node.agreed_timers import get_effective_config
from standfast.node.control.control_socket import ReplyCallback
from standfast.node.control.defect_answers import compute_answer
from standfast.node.control.node_lookup import build_unknown_node_failure, find_node
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.control.maintenance import MAINTENANCE_NOTE
from standfast.wire.control.protocol import Answer, Failure, Moves


class Forecaster:
    """Predicts the effect of failures and requests by running the cluster's decision logic on the current state."""

    def __init__(self, get_participant: Callable[[], Participant], tasks: asyncio.TaskGroup) -> None:
        self._get_participant = get_participant
        self._tasks = tasks

    def handle_call(
        self, nodename: str | None, engine: str, count: VoteCount | None, reply: ReplyCallback
    ) -> None:
        """Reply with the forecast for the loss of `nodename`, or for every single failure if it is None.

        `count` is corosync's vote count if the cluster has a quorum device.
        """
        self._tasks.create_task(self._reply_with_forecast(nodename, engine, count, reply))

    async def _reply_with_forecast(
        self, nodename: str | None, engine: str, count: VoteCount | None, reply: ReplyCallback
    ) -> None:
        node = self._get_participant()
        state = node.session.state
        if state is None or not compute_permission(node).may_act:
            text = (
                "this node has no quorum, or is not synced, so no forecast is possible; see: standfast status"
            )
            reply(Failure(code="not-quorate", text=text))
            return
        if state.maintenance is not None:
            reply(Failure(code="in-maintenance", text=MAINTENANCE_NOTE))
            return
        # The state's clock does not advance between decisions.
        now_ms = state.now_ms + max(0, int(time.time()) - state.wall_s) * 1000
        now = replace(state, now_ms=now_ms)
        if count is not None and not count.device_votes:
            now = simulate_quorum_device_loss(now, node.session.me.nodeid)
        reply(await asyncio.to_thread(lambda: compute_answer(_forecast_node_failures, now, nodename, engine)))

    def predict_maintenance_end(self, state: ClusterState, reply: ReplyCallback) -> None:
        """Reply with the plan for leaving maintenance mode."""

        async def plan() -> None:
            reply(await asyncio.to_thread(lambda: compute_answer(plan_maintenance_end, state)))

        self._tasks.create_task(plan())

    def predict_service_moves(
        self, request: MoveCause, reply: ReplyCallback, then: Callable[[Moves], None]
    ) -> None:
        """Call `then` with the predicted moves, or reply with a failure if this node is inquorate or not synchronized."""
        self._tasks.create_task(self._plan(lambda state: forecast_moves(state, request), reply, then))

    def predict_node_maintenance(self, request: NodeMaintenanceRequest, reply: ReplyCallback) -> None:
        """Reply with the moves that a node maintenance request would cause."""
        self._tasks.create_task(
            self._plan(lambda state: forecast_node_maintenance(state, request), reply, reply)
        )

    def predict_pending_moves(self, reply: ReplyCallback) -> None:
        """Reply with the moves that are due, or with none if this node cannot tell."""
        self._tasks.create_task(self._plan(forecast_pending_moves, lambda _: reply(Moves(())), reply))

    def predict_operations(self, requests: Sequence[ServiceRequest], reply: ReplyCallback) -> None:
        """Reply with the plan for performing several requests one after another."""
        self._tasks.create_task(self._plan(lambda state: plan_operations(state, requests), reply, reply))

    async def _plan[Plan](
        self, compute: Callable[[ClusterState], Plan], reply: ReplyCallback, then: Callable[[Plan], None]
    ) -> None:
        node = self._get_participant()
        state = node.session.state
        if state is None or not compute_permission(node).may_act:
            text = "this node has no quorum, or is not synced; nothing can be planned"
            reply(Failure(code="not-quorate", text=text))
            return
        plan = await asyncio.to_thread(lambda: compute_answer(compute, state))
        if isinstance(plan, Failure):
            reply(plan)
        else:
            then(plan)


def _forecast_node_failures(state: ClusterState, nodename: str | None, engine: str) -> Answer:
    silent_ms = 0
    if engine == "corosync":
        late = compute_detection_delay(get_effective_config(state))
        silent_ms = late.ms + late.unsure_ms
    if nodename is None:
        return forecast_failures(state, missed_ms=silent_ms)
    nodeid = find_node([(n.name, n.nodeid) for n in state.config.nodes], nodename)
    if nodeid is None:
        return build_unknown_node_failure(nodename, state.config.nodes)
    member = state.member(nodeid)
    if member is None or member.status is not MemberStatus.ONLINE or state.fence.victim(nodeid) is not None:
        text = f"{state.name_of(nodeid)} is not an active member, so it runs nothing that could fail"
        return Failure(code="node-not-member", text=text)
    return forecast_node_failure(state, nodeid, missed_ms=silent_ms)
