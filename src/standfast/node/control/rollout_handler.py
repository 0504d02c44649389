"""Handles `standfast cluster rollout` calls. Each change is sent to the log and answered once it is delivered."""

import asyncio
from collections.abc import Callable
from typing import assert_never

from msgspec import json
from msgspec.structs import replace

from standfast.cluster.entry import Entry, Observation
from standfast.cluster.forecast.failure_forecast import list_quorum_critical_nodes
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.rollout.rollout_state import RolloutReported
from standfast.node.control.caller_identity import current_caller
from standfast.node.control.control_socket import ReplyCallback
from standfast.wire.control import rollout
from standfast.wire.control.protocol import Failure
from standfast.wire.control.rollout import ORDER_BYTES_MAX

RETURN_S_MAX = 10.0  # timeout for the delivery of a report, which a view change can lose


class RolloutHandler:
    """Handles rollout calls from operators and from this node's rollout worker."""

    def __init__(self, get_participant: Callable[[], Participant], send: Callable[[Entry], object]) -> None:
        self._get_participant = get_participant
        self._send = send
        self._waiting: list[tuple[RolloutReported, ReplyCallback]] = []

    def handle_call(self, call: rollout.RolloutCall, reply: ReplyCallback) -> None:
        """Handle a call, possibly replying later."""
        if (refusal := self.check_availability()) is not None:
            reply(refusal)
            return
        match call:
            case rollout.GetRollout():
                reply(self._build_status(is_taken=False))
                return
            case rollout.BeginRollout(order=order):
                if fault := self._validate_order(order):
                    reply(Failure(code="rollout-order", text=fault))
                    return
                fact = RolloutReported(order=replace(order, operator=current_caller.get()().caller))
            case rollout.ChangeRollout(change=change):
                fact = RolloutReported(change=change)
            case _:
                assert_never(call)
        if len(json.encode(fact)) > ORDER_BYTES_MAX:
            text = f"the command and the names are longer than {ORDER_BYTES_MAX} bytes; put the command into a script"
            reply(Failure(code="rollout-order", text=text))
            return
        self._waiting.append((fact, reply))
        asyncio.get_running_loop().call_later(RETURN_S_MAX, self.answer_waiting_client, fact, False)
        self.send_report(fact)

    def send_report(self, fact: RolloutReported) -> None:
        """Send a rollout report to the cluster."""
        self._send(Observation(incarnation=self._get_participant().session.me.incarnation, fact=fact))

    def answer_waiting_client(self, fact: RolloutReported, is_taken: bool) -> None:
        """Answer the client that waits for `fact`, which has been delivered or has timed out."""
        found = next((waiting for waiting in self._waiting if waiting[0] == fact), None)
        if found is not None:
            self._waiting.remove(found)
            found[1](self._build_status(is_taken=is_taken))

    def check_availability(self) -> Failure | None:
        """Return why this node can neither query nor change a rollout now, or None if it can."""
        node = self._get_participant()
        if node.session.state is None or not compute_permission(node).may_act:
            text = "this node has no quorum, or is not synced; see: standfast status"
            return Failure(code="not-quorate", text=text)
        return None

    def _build_status(self, *, is_taken: bool) -> rollout.RolloutStatus:
        state = self._get_participant().session.state
        if state is None:
            return rollout.RolloutStatus(None)
        return rollout.RolloutStatus(
            state.rollout,
            is_taken,
            list_quorum_critical_nodes(state, has_device=True),
            list_quorum_critical_nodes(state, has_device=False),
        )

    def _validate_order(self, order: rollout.RolloutOrder) -> str:
        known = {node.name for node in self._get_participant().session.config.nodes}
        if not order.nodes or not known.issuperset(order.nodes):
            return f"a rollout accepts only nodes in cluster.conf; choose from: {', '.join(sorted(known))}"
        if not (1 <= order.limit_s <= rollout.WAIT_S_MAX and 0 <= order.settle_s < order.limit_s):
            return f"the timeout must be 1 to {rollout.WAIT_S_MAX} s, and longer than the settle time"
        return ""
