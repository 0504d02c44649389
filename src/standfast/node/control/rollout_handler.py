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
from standfast.wire.protocol_versions import ROLLOUT_SINCE

RETURN_S_MAX = 10.0  # timeout for the delivery of a report, which a view change can lose


class RolloutHandler:
    """Handles rollout calls from operators and from this node's rollout worker."""

    def __init__(self, get_participant: Callable[[], Participant], send: Callable[[Entry], object]) -> None:
        self._get_participant = get_participant
        self._send = send
        self._waiting: list[tuple[RolloutReported, ReplyCallback]] = []

    def handle_call(self, call: rollout.RolloutCall, reply: ReplyCallback) -> None:
        """Handle a call, possibly replying later."""
        refusal = (
            self._check_availability()
            if isinstance(call, rollout.GetRollout)
            else self.check_change_allowed()
        )
        if refusal is not None:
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

    def check_change_allowed(self) -> Failure | None:
        """Return why this node cannot change a rollout now, or None if it can."""
        if unable := self._check_availability():
            return unable
        # A joiner that has not sent its hello may run the first release, and would miss a report sent before its snapshot.
        if compute_permission(self._get_participant()).view_protocol < ROLLOUT_SINCE:
            text = "a joining node has not reported its release yet; try again, or see: standfast status"
            return Failure(code="rollout-joining", text=text)
        return None

    def send_report(self, fact: RolloutReported) -> None:
        """Send a rollout report to the cluster."""
        self._send(Observation(incarnation=self._get_participant().session.me.incarnation, fact=fact))

    def answer_waiting_client(self, fact: RolloutReported, is_taken: bool) -> None:
        """Answer the client that waits for `fact`, which has been delivered or has timed out."""
        found = next((waiting for waiting in self._waiting if waiting[0] == fact), None)
        if found is not None:
            self._waiting.remove(found)
            found[1](self._build_status(is_taken=is_taken))

    def _check_availability(self) -> Failure | None:
        """Return why this node can neither query nor change a rollout now, or None if it can."""
        node = self._get_participant()
        state = node.session.state
        if state is None or not compute_permission(node).may_act:
            text = "this node has no quorum, or is not synced; see: standfast status"
            return Failure(code="not-quorate", text=text)
        known = {m.nodeid: m.protocol for m in state.members if m.protocol < ROLLOUT_SINCE}
        known |= {h.nodeid: h.protocol for h in node.session.hellos if h.protocol < ROLLOUT_SINCE}
        if old := [state.name_of(nodeid) for nodeid in sorted(known)]:
            text = (
                f"an earlier release without rollout support runs on {', '.join(old)}; upgrade it: "
                "docs/migrate/upgrading.md"
            )
            return Failure(code="rollout-release", text=text)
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
