"""Checks that only foreign nodes are rejected, and that no daemon requests an invalid action.

Pure.
"""

from collections.abc import Sequence

from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import Step
from standfast.devtools.simulation.rules import verdict
from standfast.ids import NodeId
from standfast.wire.reasons import ReasonCode


def check_no_invalid_actions(history: Sequence[Step]) -> verdict.Verdict:
    """BUG: no daemon requests an invalid action."""
    for step in history:
        if isinstance(step, steps.InvalidAction):
            return verdict.make_broken_verdict("BUG", step.at_ms, step.text)
    return verdict.make_held_verdict("BUG")


def check_only_foreign_nodes_refused(history: Sequence[Step]) -> verdict.Verdict:
    """N1: a configured node is never rejected, and an unlisted node runs nothing.

    A node that sees as many foreign nodes as cluster nodes cannot determine which side is foreign.
    No node may join while the members leave at the end of a full stop.
    """
    claims: dict[NodeId, steps.ClaimedIdentity] = {}
    omitted: set[NodeId] = set()  # by the active configuration
    is_stop_requested = False
    for step in history:
        match step:
            case steps.DaemonUp():
                claims[step.nodeid] = step.claim
            case steps.OperatorRequestSent(operation="full stop"):
                is_stop_requested = True
            case steps.PolicyActivated():
                omitted = claims.keys() - {node.nodeid for node in step.config.nodes}
            case steps.DaemonRejected() if step.nodeid in omitted:
                pass
            case steps.BecameIdle():
                is_stop_requested = False
            case steps.DaemonRejected() if is_stop_requested and step.text == str(
                ReasonCode.JOIN_WHILE_HALTING()
            ):
                pass
            case steps.DaemonRejected():
                if step.nodeid not in claims:
                    return verdict.make_unknown_verdict(
                        "N1", step.at_ms, f"node {step.nodeid} was refused, but never started"
                    )
                if claims[step.nodeid] is steps.ClaimedIdentity.TRUE and not step.outnumbered:
                    return verdict.make_broken_verdict(
                        "N1", step.at_ms, f"node {step.nodeid} is refused: {step.text}"
                    )
            case steps.ServiceActionBegan(start=True) | steps.AgentCalled(starts=True) if (
                claims.get(step.nodeid) is steps.ClaimedIdentity.NOT_LISTED
            ):
                return verdict.make_broken_verdict(
                    "N1", step.at_ms, f"node {step.nodeid} starts {step.service} as a stranger"
                )
            case _:
                pass
    return verdict.make_held_verdict("N1")
