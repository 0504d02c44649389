"""Checks that a node which cannot be quorate promptly stops all activity.

Pure.
"""

from collections.abc import Sequence
from itertools import takewhile

from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import Step
from standfast.devtools.simulation.rules.verdict import (
    Verdict,
    make_broken_verdict,
    make_held_verdict,
    make_unknown_verdict,
)
from standfast.ids import NodeId, ServiceName

STOP_BOUND_MS = (
    30_000  # a node that cannot be quorate has stopped its services by then: the longest simulated stop
)
NOTICE_MS = 1_500  # and by then it knows that it is not quorate


def check_inquorate_node_stops(history: Sequence[Step]) -> Verdict:
    """S2: a node that cannot be quorate starts and fences nothing, and soon runs nothing that could be stopped."""
    lonely = _InquorateNodes()
    for step in takewhile(_keeps_majority_rule, history):
        late = lonely.find_overdue_stop(step.at_ms)
        if late is not None:
            return make_broken_verdict(
                "S2", step.at_ms, f"node {late[0]} still runs {late[1]} without quorum"
            )
        match step:
            case steps.StateAtPosition():
                continue
            case steps.ServiceActionBegan(start=True) | steps.AgentCalled(starts=True) | steps.FenceBegan():
                if not lonely.is_known(step.nodeid):
                    text = f"whether node {step.nodeid} could be quorate when it began to act is not known"
                    return make_unknown_verdict("S2", step.at_ms, text)
                if lonely.is_past_detection_delay(step.nodeid, step.at_ms):
                    what = (
                        f"fences node {step.victim}"
                        if isinstance(step, steps.FenceBegan)
                        else f"starts {step.service}"
                    )
                    return make_broken_verdict("S2", step.at_ms, f"node {step.nodeid} {what} without quorum")
            case _:
                pass
        lonely.process_step(step)
    return make_held_verdict("S2")


def _keeps_majority_rule(step: Step) -> bool:
    """Return False if a minority may be quorate from this step on: in two-node mode, or after a change of votes."""
    match step:
        case steps.InitialSetup(two_node=True) | steps.OperatorRequestSent(changes_votes=True):
            return False
        case _:
            return True


class _InquorateNodes:
    """Tracks the running nodes that cannot be quorate, since when, and their services."""

    def __init__(self) -> None:
        self._quorate: dict[NodeId, bool] = {}
        self._up: set[NodeId] = set()
        self._frozen: set[NodeId] = set()
        self._in_maintenance: set[NodeId] = set()
        self._since_ms: dict[NodeId, int] = {}
        self._running: dict[NodeId, set[ServiceName]] = {}

    def is_known(self, nodeid: NodeId) -> bool:
        return nodeid in self._quorate

    def is_past_detection_delay(self, nodeid: NodeId, at_ms: int) -> bool:
        since_ms = self._since_ms.get(nodeid)
        return since_ms is not None and at_ms - since_ms > NOTICE_MS

    def find_overdue_stop(self, at_ms: int) -> tuple[NodeId, ServiceName] | None:
        for nodeid, since_ms in self._since_ms.items():
            if (
                at_ms - since_ms > STOP_BOUND_MS
                and self._running.get(nodeid)
                and nodeid not in self._in_maintenance
            ):
                return nodeid, min(self._running[nodeid])
        return None

    def process_step(self, step: Step) -> None:
        match step:
            case steps.ServiceStateChanged(truth=steps.ActualState.DEAD):
                return
            case steps.ServiceStateChanged():
                running = self._running.setdefault(step.nodeid, set())
                running.discard(step.service) if step.truth is None else running.add(step.service)
                return
            case steps.ServiceActionEnded(start=False, ok=False):
                self._running.setdefault(step.nodeid, set()).discard(step.service)  # it cannot be stopped
                return
            case steps.QuorumReachability():
                self._quorate[step.nodeid] = step.quorate
            case steps.DaemonUp():
                self._up.add(step.nodeid)
                self._in_maintenance.discard(step.nodeid)
            case steps.ManagementSwitched(scope=None):
                (self._in_maintenance.add if step.is_suspended else self._in_maintenance.discard)(step.nodeid)
            case steps.DaemonDown():
                self._up.discard(step.nodeid)
            case steps.MachineSuspended():
                self._frozen.add(step.nodeid)
            case steps.MachineResumed():
                self._frozen.discard(step.nodeid)
            case steps.PowerOff():
                self._up.discard(step.nodeid)
                self._frozen.discard(step.nodeid)
                self._running.pop(step.nodeid, None)
            case _:
                return
        able = step.nodeid in self._up and step.nodeid not in self._frozen
        if able and self._quorate.get(step.nodeid) is False:
            self._since_ms.setdefault(step.nodeid, step.at_ms)
        else:
            self._since_ms.pop(step.nodeid, None)


def check_evicted_node_is_idle(history: Sequence[Step]) -> Verdict:
    """S2: once others have begun to fence a member, that node does nothing until its daemon has restarted.

    The rule does not apply if all members that continued without it have since lost their state, and nothing was
    started in their history. In two-node mode each node may continue alone. If operators change votes, they decide
    which nodes may continue. The votes of a quorum disk may also pass to the victim's partition.
    """
    started_ms = -1
    given_up: dict[NodeId, _EvictedNode] = {}
    taking_part: set[NodeId] = set()
    for step in takewhile(_keeps_majority_rule, history):
        match step:
            case steps.StateAtPosition():
                taking_part.add(step.nodeid)
            case steps.DaemonUp() | steps.PowerOff():
                taking_part.discard(step.nodeid)
                given_up.pop(step.nodeid, None)
                for victim in [
                    victim for victim, by in given_up.items() if by.remove_informed_node(step.nodeid)
                ]:
                    del given_up[victim]
            case steps.DiskVoteChanged(casts=True):
                if any(n in step.members and by.fencer not in step.members for n, by in given_up.items()):
                    break  # each side now has the other as its victim, as in two-node mode
            case steps.DaemonDown():
                given_up = {
                    victim: by
                    for victim, by in given_up.items()
                    if started_ms >= by.since_ms or not by.remove_informed_node(step.nodeid)
                }
            case steps.ServiceActionBegan(start=True) | steps.AgentCalled(starts=True) | steps.FenceBegan():
                started_ms = started_ms if isinstance(step, steps.FenceBegan) else step.at_ms
                since_ms = given_up[step.nodeid].since_ms if step.nodeid in given_up else step.at_ms
                if step.at_ms - since_ms > NOTICE_MS:
                    text = f"node {step.nodeid} acts although it is to be fenced since {since_ms} ms"
                    return make_broken_verdict("S2", step.at_ms, text)
                if isinstance(step, steps.FenceBegan) and step.victim in taking_part:
                    given_up.setdefault(
                        step.victim,
                        _EvictedNode(step.at_ms, step.nodeid, taking_part - {step.victim} | {step.nodeid}),
                    )
            case _:
                pass
    return make_held_verdict("S2")


class _EvictedNode:
    """A node awaiting fencing, and the nodes that know of it."""

    def __init__(self, since_ms: int, fencer: NodeId, knowing: set[NodeId]) -> None:
        self.since_ms = since_ms
        self.fencer = fencer
        self._knowing = knowing

    def remove_informed_node(self, nodeid: NodeId) -> bool:
        """Record that a node lost its state. Return True if no other node knows of the eviction."""
        self._knowing.discard(nodeid)
        return not self._knowing
