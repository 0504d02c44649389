"""Calls about `standfast rollout`: each is put into the log, and answered when it has come back."""

import asyncio
from collections.abc import Callable
from typing import assert_never

from msgspec import json
from msgspec.structs import replace

from standfast.cluster.entry import Entry, Observation
from standfast.cluster.failure_forecast import vital_nodes
from standfast.cluster.participant import Participant, permission
from standfast.cluster.releases import ROLLOUT_SINCE
from standfast.cluster.rollout_state import RolloutReported
from standfast.node.control.control_socket import Reply
from standfast.node.control.who_asks import asking
from standfast.wire.control import Failure
from standfast.wire.rollout import (
    ORDER_BYTES_MAX,
    WAIT_S_MAX,
    BeginRollout,
    ChangeRollout,
    GetRollout,
    RolloutCall,
    RolloutOrder,
    RolloutStanding,
)

RETURN_S_MAX = 10.0  # longest wait for a report to come back; a change of the view may lose it


class RolloutDesk:
    """Takes the calls of operators, and of the program that takes this node's turn."""

    def __init__(self, participant: Callable[[], Participant], send: Callable[[Entry], object]) -> None:
        self._participant = participant
        self._send = send
        self._waiting: list[tuple[RolloutReported, Reply]] = []

    def take_call(self, call: RolloutCall, reply: Reply) -> None:
        """Act on one call; the answer may come later."""
        refusal = self._unable() if isinstance(call, GetRollout) else self.refusal()
        if refusal is not None:
            reply(refusal)
            return
        match call:
            case GetRollout():
                reply(self._standing(is_taken=False))
                return
            case BeginRollout(order=order):
                if fault := self._fault(order):
                    reply(Failure(code="rollout-order", text=fault))
                    return
                fact = RolloutReported(order=replace(order, operator=asking.get()().partition(": ")[0]))
            case ChangeRollout(change=change):
                fact = RolloutReported(change=change)
            case _:
                assert_never(call)
        if len(json.encode(fact)) > ORDER_BYTES_MAX:
            text = f"the command and the names are longer than {ORDER_BYTES_MAX} bytes; put the command into a script"
            reply(Failure(code="rollout-order", text=text))
            return
        self._waiting.append((fact, reply))
        asyncio.get_running_loop().call_later(RETURN_S_MAX, self.returned, fact, False)
        self.report(fact)

    def refusal(self) -> Failure | None:
        """Why this node cannot change anything of a rollout now."""
        if unable := self._unable():
            return unable
        # Who is silent may be of the first release, and would miss a report between its greeting and its snapshot.
        if permission(self._participant()).spoken < ROLLOUT_SINCE:
            text = "a node is joining, and has not yet said which release it runs; try again, or see: standfast status"
            return Failure(code="rollout-joining", text=text)
        return None

    def report(self, fact: RolloutReported) -> None:
        """Tell the cluster."""
        self._send(Observation(incarnation=self._participant().session.me.incarnation, fact=fact))

    def returned(self, fact: RolloutReported, is_taken: bool) -> None:
        """A report of this node has come back, or will not."""
        found = next((waiting for waiting in self._waiting if waiting[0] == fact), None)
        if found is not None:
            self._waiting.remove(found)
            found[1](self._standing(is_taken=is_taken))

    def _unable(self) -> Failure | None:
        """Why this node can neither tell nor change anything of a rollout now."""
        node = self._participant()
        state = node.session.state
        if state is None or not permission(node).may_act:
            text = "this node has no quorum, or is not synced; see: standfast status"
            return Failure(code="not-quorate", text=text)
        known = {m.nodeid: m.protocol for m in state.members if m.protocol < ROLLOUT_SINCE}
        known |= {h.nodeid: h.protocol for h in node.session.hellos if h.protocol < ROLLOUT_SINCE}
        if old := [state.name_of(nodeid) for nodeid in sorted(known)]:
            text = f"an earlier release, which knows no rollout, runs on {', '.join(old)}; upgrade it: docs/running.md"
            return Failure(code="rollout-release", text=text)
        return None

    def _standing(self, *, is_taken: bool) -> RolloutStanding:
        state = self._participant().session.state
        if state is None:
            return RolloutStanding(None)
        return RolloutStanding(
            state.rollout, is_taken, vital_nodes(state, has_device=True), vital_nodes(state, has_device=False)
        )

    def _fault(self, order: RolloutOrder) -> str:
        known = {node.name for node in self._participant().session.config.nodes}
        if not order.nodes or not known.issuperset(order.nodes):
            return f"a rollout is for nodes of cluster.conf; choose among: {', '.join(sorted(known))}"
        if not (1 <= order.limit_s <= WAIT_S_MAX and 0 <= order.settle_s < order.limit_s):
            return f"the limit is 1 to {WAIT_S_MAX} s, and longer than the time to settle"
        return ""
