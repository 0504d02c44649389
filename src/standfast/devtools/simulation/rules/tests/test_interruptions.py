"""S8, S12 and A1 accept an interruption, a fencing or an alarm with its cause, and reject it with any other."""

from itertools import chain, combinations

import pytest
from msgspec.structs import replace

from standfast.conf.model import Cluster, ClusterNode, ResourceElement, Service
from standfast.conf.model import ResourceManager as Manager
from standfast.conf.policy_model import AttributeRule, Clone, Comparison, Constraint, OnFail, Relation
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import ActualState
from standfast.devtools.simulation.rules.instances import evaluate_instance_rules
from standfast.devtools.simulation.rules.node_faults import NodeFaults
from standfast.devtools.simulation.rules.rules import INSTANCE_RULES
from standfast.devtools.simulation.rules.tests.histories import PAIR, UP, A, B, C, S
from standfast.ids import ServiceName
from standfast.resources.agent_call import AgentOperation
from standfast.wire.health import Place, Problem, Severity

FOLLOWER, DEPENDENT, OTHER = (ServiceName(f"service:{name}") for name in ("follower", "dependent", "other"))
CLONE, COPY = ServiceName("service:clone"), ServiceName("copy:clone@node1")
PICKY = ServiceName("service:picky")
ELEMENT = ResourceElement(type="service", attributes=())
CONFIG = Cluster(
    name="test",
    config_version=1,
    nodes=tuple(ClusterNode(name=f"node{n}", nodeid=n) for n in (A, B, C)),
    rm=Manager(
        services=(
            Service(name=S, element=ELEMENT, on_fail=OnFail.FENCE),
            Service(
                name=FOLLOWER, element=ELEMENT, rules=(Constraint(relation=Relation.COLOCATE, service=S),)
            ),
            Service(name=DEPENDENT, element=ELEMENT, depend=S),
            Service(name=OTHER, element=ELEMENT, failback_delay_s=60),
            Service(name=CLONE, element=ELEMENT, clone=Clone(copies=3)),
            Service(
                name=PICKY,
                element=ELEMENT,
                rules=(AttributeRule(attribute="rack", comparison=Comparison.DEFINED),),
            ),
        )
    ),
)
RUNNING = tuple((COPY if service.clone else service.name, A) for service in CONFIG.rm.services)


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


def update(name, **changes):
    services = tuple(replace(one, **changes) if one.name == name else one for one in CONFIG.rm.services)
    return steps.PolicyActivated(2, replace(CONFIG, rm=Manager(services=services)))


def fail_back(at_ms):
    return steps.StopDecided(at_ms, A, OTHER, "failback"), steps.StartDecided(at_ms, B, OTHER, CONFIG)


def decide(operation, subject):
    request = steps.OperatorRequestSent(2, A, operation, operation, subject)
    return request, steps.DecisionAcknowledged(2, operation, is_permanent=True, members=(A, B))


def find_violation(name, history):
    (verdict,) = evaluate_instance_rules(
        (*BEGINNING, *history), [r for r in INSTANCE_RULES if r.name == name]
    )
    return verdict.because


IDLE = steps.BecameIdle(1, RUNNING)
BEGINNING = (
    *UP,
    *(steps.QuorumReachability(0, n, quorate=True) for n in (A, B, C)),
    *(steps.MembershipChanged(0, n, is_active=True) for n in (A, B, C)),
    steps.PolicyActivated(0, CONFIG),
    *(step for name, _ in sorted(RUNNING) for step in start(name)),
    IDLE,
)
CRASH = steps.ServiceStateChanged(2, A, S, ActualState.DEAD)
MOVE = steps.OperatorRequestSent(2, A, "1", "relocate", S)
PLAN = steps.PlanShown(2, ((S, A),))
LATER_IDLE = replace(IDLE, at_ms=9)
REPAIR = steps.ConditionsChanged(2)
C_ISOLATED = steps.LinksChanged(2, ((A, C), (B, C))), steps.QuorumReachability(2, C, quorate=False)
B_C_CUT = steps.LinksChanged(2, ((B, C),))
B_REBOOTED = steps.PowerOff(2, B), steps.MembershipChanged(3, B, is_active=True)
CHANGED = replace(ELEMENT, children=(ResourceElement(type="script"),))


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
    ((steps.PowerOff(2, C), steps.FenceBegan(2, A, B)), "fenced without a cause"),
    ((*B_REBOOTED, steps.FenceBegan(9_000, A, B)), "fenced without a cause"),
    ((steps.MembershipChanged(9_000, B, is_active=False), steps.FenceBegan(9_000, A, B)), "fenced without a cause"),
    ((*C_ISOLATED, steps.FenceBegan(9_000, A, C)), ""),
    ((*C_ISOLATED, steps.FenceBegan(2, A, B)), "fenced without a cause"),
    ((B_C_CUT, steps.FenceBegan(2, A, B)), ""),
    ((B_C_CUT, steps.FenceBegan(2, B, A)), "fenced without a cause"),
    ((*C_ISOLATED, *restart(OTHER)), "without a cause"),
    ((replace(CRASH, service=DEPENDENT), *restart(S)), "without a cause"),
    ((replace(CRASH, service=FOLLOWER), *restart(S)), ""),
    ((update(OTHER, element=CHANGED), *restart(OTHER)), ""),
    ((update(OTHER, on_fail=OnFail.BLOCK), *restart(OTHER)), "without a cause"),
    ((replace(MOVE, operation="freeze"), *restart(S)), "without a cause"),
    ((steps.AttributeChanged(2, name="rack"), *restart(PICKY)), ""),
    ((steps.AttributeChanged(2, name="room"), *restart(PICKY)), "without a cause"),
    ((update(CLONE, element=CHANGED), *restart(COPY)), ""),
    ((update(CLONE, element=CHANGED), update(CLONE), *restart(COPY)), "up to date"),
    ((steps.PowerOff(2, B), *restart(COPY)), "nothing has happened to it"),
    (fail_back(59_000), "after its boot"),
    (fail_back(61_000), ""),
    ((steps.NodeExpelled(2, A, S),), "has not failed there"),
    ((replace(CRASH, service=OTHER), steps.NodeExpelled(2, A, OTHER)), "no such policy"),
    ((CRASH, PLAN, steps.NodeExpelled(2, A, S)), "the plan did not say"),
    ((*fence_for_failure(A), *fence_for_failure(B)), "already had node 1 fenced"),
    ((*fence_for_failure(A), replace(MOVE, operation="cleanup"), *fence_for_failure(B)), ""),
])  # fmt: skip
def test_interruption_needs_a_reason(history, violation):
    found = find_violation("S8", history)

    assert violation in found
    assert bool(found) == bool(violation)


@pytest.mark.parametrize(("history", "is_broken"), [
    ((PAIR, *decide("drain", "node2")), True),
    ((PAIR, *decide("node maintenance on", "node2")), True),
    (decide("drain", "node2"), False),
    ((PAIR, *decide("drain", "node1")), False),
    ((PAIR, *decide("drain", "node2"), *decide("undrain", "node2")), False),
    ((PAIR, *decide("drain", "node2"), steps.PowerOff(2, A)), False),
    ((PAIR, *decide("drain", "node2"), steps.NodeExpelled(2, A, S)), False),
])  # fmt: skip
def test_node_that_can_serve_nothing_spares_its_only_peer(history, is_broken):
    assert bool(find_violation("S12", (*history, steps.FenceBegan(3, B, A)))) == is_broken


@pytest.mark.parametrize(("cuts", "is_broken"), [(((1, 2), (1, 4), (1, 5)), False), (((1, 2), (1, 4)), True)])
def test_node_with_working_links_may_be_fenced_only_in_a_minority(cuts, is_broken):
    faults = NodeFaults()
    faults.process_step(
        steps.InitialSetup(0, two_node=False, disks=tuple((nodeid, 1) for nodeid in range(1, 6)))
    )
    for step in (
        steps.MembershipChanged(1, 3, is_active=True),
        steps.BecameIdle(1, ()),
        steps.LinksChanged(2, cuts),
    ):
        faults.process_step(step)
    assert faults.is_faulty(3, 9_000) != is_broken


UPDATE, B_OFF, C_OFF = decide("update", ""), steps.PowerOff(2, B), steps.PowerOff(2, C)
FLOATING = update(OTHER, requires_fencing=False)
TWO_NODE_MODE = steps.PolicyActivated(2, replace(CONFIG, two_node=True))


@pytest.mark.parametrize(("topic", "conditions"), [
    ("one-disk", (UPDATE, (B_OFF,), (C_OFF,))),
    ("dropped-update", (UPDATE, (TWO_NODE_MODE,))),
    ("stranded", (UPDATE, (FLOATING,), (C_OFF,))),
    ("second-instance", (decide("maintenance on", ""), (FLOATING,))),
])  # fmt: skip
def test_warning_needs_each_of_its_conditions(topic, conditions):
    shown = steps.ProblemsShown(
        9_000, A, (Problem(severity=Severity.HINT, text="", place=Place("nodes"), key=topic),)
    )

    assert find_violation("A1", (*chain(*conditions), shown)) == ""
    for others in combinations(conditions, len(conditions) - 1):
        assert "without a cause" in find_violation("A1", (*chain(*others), shown))


FAILED_STOP = steps.ServiceActionEnded(2, B, OTHER, start=False, ok=False)


@pytest.mark.parametrize(("history", "has_cause"), [
    ((FLOATING, FAILED_STOP), True),
    ((FAILED_STOP,), False),
    ((FLOATING, replace(FAILED_STOP, nodeid=C)), False),
    ((FLOATING, replace(FAILED_STOP, ok=True)), False),
    ((FLOATING, replace(FAILED_STOP, start=True)), False),
])  # fmt: skip
def test_warning_about_an_unstopped_service_needs_a_failed_stop_on_that_node(history, has_cause):
    problem = Problem(
        severity=Severity.DANGER, text="", place=Place("nodes"), key="failed-stop:node2", subjects=("node2",)
    )

    assert (find_violation("A1", (*history, steps.ProblemsShown(9_000, A, (problem,)))) == "") == has_cause


@pytest.mark.parametrize(("kind", "subject", "cause", "other_event"), [
    ("node-lost", "node3", C_ISOLATED, (steps.PowerOff(2, B),)),
    ("node-offline", "node2", (steps.PowerOff(2, B),), B_REBOOTED),
    ("no-quorum", "", (steps.PowerOff(2, B), steps.PowerOff(2, C)), C_ISOLATED),
    ("quorum-at-risk", "", C_ISOLATED, B_REBOOTED),
    ("override", "node3", decide("expected", ""), decide("leave", "")),
    ("node-standby", "node2", decide("drain", "node2"), decide("drain", "node3")),
    ("service-stopped", S, (CRASH,), (CRASH, *restart(S))),
    ("service-recovering", S, (CRASH,), restart(S, 8_000)),
    ("service-unstable", S, (CRASH,), (replace(CRASH, service=OTHER),)),
    ("service-frozen", S, decide("freeze", S), decide("freeze", OTHER)),
    ("warning", "node2", (steps.ConditionsChanged(2, (B,)),), (steps.ConditionsChanged(2, (C,)),)),
])  # fmt: skip
def test_problem_needs_a_cause_that_concerns_its_subject(kind, subject, cause, other_event):
    problem = Problem(
        severity=Severity.DANGER, text="", place=Place("nodes"), key="store", kind=kind, subjects=(subject,)
    )
    shown = steps.ProblemsShown(9_000, A, (problem,))

    assert find_violation("A1", (*cause, shown)) == ""
    assert "without a cause" in find_violation("A1", (*other_event, shown))
