"""Checks that the cluster leaves everything alone during maintenance."""

from collections.abc import Sequence

from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.rules.verdict import Verdict, make_broken_verdict, make_held_verdict
from standfast.resources.agent_call import AgentOperation


def check_no_action_in_maintenance(history: Sequence[steps.Step]) -> Verdict:
    """MM1: in confirmed maintenance mode, no node is fenced and agents are called only to probe, until a shutdown."""
    is_on = False
    for step in history:
        if isinstance(step, steps.MaintenanceChanged):
            is_on = step.is_on
        elif isinstance(step, steps.ShutdownBegan):
            is_on = False
        elif is_on and isinstance(step, steps.FenceBegan):
            return make_broken_verdict("MM1", step.at_ms, f"node {step.victim} is fenced during maintenance")
        elif is_on and isinstance(step, steps.AgentCalled) and step.operation is not AgentOperation.STATUS:
            text = f"node {step.nodeid} calls {step.operation} for {step.resource} during maintenance"
            return make_broken_verdict("MM1", step.at_ms, text)
    return make_held_verdict("MM1")
