"""Each part of S8 accepts a history with a reason for the interruption, and rejects the same history without it."""

import pytest
from msgspec.structs import replace

from standfast.conf.model import Cluster, ClusterNode, ResourceElement, Service
from standfast.conf.model import ResourceManager as Manager
from standfast.conf.policy_model import Constraint, OnFail, Relation
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import ActualState
from standfast.devtools.simulation.rules import interruptions
from standfast.devtools.simulation.rules.instances import evaluate_instance_rules
from standfast.devtools.simulation.rules.tests.histories import A, B, S
from standfast.ids import ServiceName
from standfast.resources.agent_call import AgentOperation

FOLLOWER, DEPENDENT, OTHER = (ServiceName(f"service:{name}") for name in ("follower", "dependent", "other"))
ELEMENT = ResourceElement(type="service", attributes=())
CONFIG = Cluster(
    name="test",
    config_version=1,
    nodes=(ClusterNode(name="node1", nodeid=A), ClusterNode(name="node2", nodeid=B)),
    rm=Manager(
        services=(
            Service(name=S, element=ELEMENT, on_fail=OnFail.FENCE),
            Service(
                name=FOLLOWER, element=ELEMENT, rules=(Constraint(relation=Relation.COLOCATE, service=S),)
            ),
            Service(name=DEPENDENT, element=ELEMENT, depend=S),
            Service(name=OTHER, element=ELEMENT),
        )
    ),
)
RUNNING = tuple((service.name, A) for service in CONFIG.rm.services)


def start(name, at_ms=0):
    return steps.StartDecided(at_ms, A, name, CONFIG), steps.ServiceStateChanged(
        at_ms, A, name, ActualState.WHOLE
    )


def restart(name, at_ms=2):
    stop = steps.AgentCalled(at_ms, A, name, "script", AgentOperation.STOP)
    return stop, steps.ServiceStateChanged(at_ms, A, name, None), *start(name, at_ms)


def fail_start(at_ms=2, nodeid=B):
    return steps.ServiceActionEnded(at_ms, nodeid, S, start=True, ok=False)


def retry(name, at_ms):
    return *start(name, at_ms), *restart(FOLLOWER, at_ms + 2)


def fence_for_failure(nodeid):
    return fail_start(nodeid=nodeid), steps.NodeExpelled(2, nodeid, S), steps.PowerOff(2, nodeid)


IDLE = steps.BecameIdle(1, RUNNING)
BEGINNING = (
    steps.PolicyActivated(0, CONFIG),
    *(step for name, _ in sorted(RUNNING) for step in start(name)),
    IDLE,
)
CRASH = steps.ServiceStateChanged(2, A, S, ActualState.DEAD)
MOVE = steps.OperatorRequestSent(2, A, "1", "relocate", S)
PLAN = steps.PlanShown(2, ((S, A),))
LATER_IDLE = replace(IDLE, at_ms=9)
REPAIR = steps.ConditionsChanged(2)


@pytest.mark.parametrize(("history", "violation"), [
    (restart(OTHER), "without a cause"),
    ((CRASH, *restart(OTHER)), "without a cause"),
    ((CRASH, *restart(DEPENDENT)), ""),
    ((steps.DaemonDown(2, B), *restart(OTHER)), "without a cause"),
    ((MOVE, IDLE, *restart(S)), "without a cause"),
    ((MOVE, PLAN, *restart(S)), ""),
    ((MOVE, PLAN, *restart(FOLLOWER)), "the plan did not say"),
    ((MOVE, PLAN, fail_start(), *restart(FOLLOWER)), ""),
    ((CRASH, *restart(DEPENDENT), *restart(S), LATER_IDLE), ""),
    ((CRASH, *restart(FOLLOWER), *restart(S), LATER_IDLE), "only restarted in place"),
    ((fail_start(), *restart(FOLLOWER), fail_start(60_000), *restart(FOLLOWER, 60_002)), "interrupted again"),
    ((fail_start(), *restart(FOLLOWER), fail_start(60_000, A), *restart(FOLLOWER, 60_002)), ""),
    ((fail_start(), REPAIR, *restart(FOLLOWER), *retry(S, 60_000)), ""),
    ((fail_start(), *restart(FOLLOWER), *retry(S, 60_000)), "interrupted again"),
    ((fail_start(), REPAIR, fail_start(), *restart(FOLLOWER), *retry(S, 60_000)), "interrupted again"),
    ((fail_start(), REPAIR, *retry(S, 2), *retry(S, 60_000)), "interrupted again"),
    ((MOVE, replace(fail_start(), service=OTHER), REPAIR, *restart(FOLLOWER), *retry(OTHER, 60_000)),
     "interrupted again"),
    ((steps.FenceBegan(2, A, B),), "fenced without a cause"),
    ((steps.PowerOff(2, B), steps.FenceBegan(2, A, B)), ""),
    ((steps.NodeExpelled(2, A, S),), "has not failed there"),
    ((replace(CRASH, service=OTHER), steps.NodeExpelled(2, A, OTHER)), "no such policy"),
    ((CRASH, PLAN, steps.NodeExpelled(2, A, S)), "the plan did not say"),
    ((*fence_for_failure(A), *fence_for_failure(B)), "already had node 1 fenced"),
    ((*fence_for_failure(A), replace(MOVE, operation="cleanup"), *fence_for_failure(B)), ""),
])  # fmt: skip
def test_interruption_needs_a_reason(history, violation):
    rules = (interruptions.NeedlessInterruption, interruptions.RestartInPlace, interruptions.NeedlessFencing)

    (verdict,) = evaluate_instance_rules((*BEGINNING, *history), rules)

    assert violation in verdict.because
    assert bool(verdict.because) == bool(violation)
