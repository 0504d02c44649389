"""The rules about real resources and operators' decisions: each holds for a good history and breaks for a bad one."""

from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import (
    ActualState,
    AgentCalled,
    PowerOff,
    ResourceStateChanged,
    Step,
)
from standfast.devtools.simulation.rules import decisions, resources
from standfast.devtools.simulation.rules.tests.histories import BROKEN, HELD, PAIR, A, B, S, named
from standfast.devtools.simulation.rules.verdict import RuleOutcome
from standfast.ids import ServiceName
from standfast.resources.agent_call import AgentOperation
from standfast.wire.operations import Code

History = tuple[Step, ...]
T, DB, MOUNT = ServiceName("service:t"), "script /etc/db", "clusterfs /shared"
ON_A, OFF_A = ResourceStateChanged(1, A, S, DB, ActualState.WHOLE), ResourceStateChanged(2, A, S, DB, None)
ON_B = ResourceStateChanged(3, B, T, DB, ActualState.PART)


def call(operation: str, service: ServiceName = S, resource: str = DB) -> Step:
    return AgentCalled(1, A, service, resource, AgentOperation(operation))


def decide(operation: str, *, is_permanent: bool = False) -> History:
    promised = steps.DecisionAcknowledged(1, operation, is_permanent, (B,))
    return (
        steps.OperatorRequestSent(1, B, operation, operation, S),
        promised,
        steps.OperatorRequestAnswered(1, B, operation, Code.SUCCESS),
    )


@named([
    ("handed over", (ON_A, OFF_A, ON_B), HELD),
    ("twice, in two services", (ON_A, ON_B), BROKEN),
    ("after a power loss", (ON_A, PowerOff(2, A), ON_B), HELD),
    ("after storage fencing", (ON_A, steps.StorageAccessLost(2, A), ON_B), HELD),
])  # fmt: skip
def test_resources_run_once(history: History, judgement: RuleOutcome) -> None:
    assert resources.resources_run_once(history).judgement is judgement


@named([
    ("the owner starts", (call("start"),), HELD),
    ("another node stops", (AgentCalled(1, A, S, DB, AgentOperation.STOP, is_owner=False),), HELD),
    ("another node recovers", (AgentCalled(1, A, S, DB, AgentOperation.RECOVER, is_owner=False),), BROKEN),
])  # fmt: skip
def test_only_the_owner_starts(history: History, judgement: RuleOutcome) -> None:
    assert resources.only_the_owner_starts(history).judgement is judgement


@named([
    ("after the stop", (ON_A, OFF_A, steps.StorageAccessRestored(3, A)), HELD),
    ("before the stop", (ON_A, steps.StorageAccessRestored(2, A), OFF_A), BROKEN),
])  # fmt: skip
def test_unfenced_only_when_clean(history: History, judgement: RuleOutcome) -> None:
    assert resources.unfenced_only_when_clean(history).judgement is judgement


ONE_USER_LEFT = call("start", S, MOUNT), call("start", T, MOUNT), call("stop", S, MOUNT)
UNMOUNTED = ResourceStateChanged(2, A, S, MOUNT, None)


@named([
    ("by the last user", (*ONE_USER_LEFT, call("stop", T, MOUNT), UNMOUNTED), HELD),
    ("by the first user", (*ONE_USER_LEFT, UNMOUNTED), BROKEN),
    ("an exclusive one with two users", (call("start", S), call("start", T)), BROKEN),
])  # fmt: skip
def test_not_stopped_under_a_user(history: History, judgement: RuleOutcome) -> None:
    assert resources.not_stopped_under_a_user(history).judgement is judgement


@named([
    ("probed and stopped", (call("start"), call("status"), call("stop")) * 3, HELD),
    ("monitored", (call("start"), *[call("status")] * 3), BROKEN),
])  # fmt: skip
def test_interrupted_starts_are_repeated(history: History, judgement: RuleOutcome) -> None:
    assert resources.interrupted_starts_are_repeated(history).judgement is judgement


@named([
    ("disabled, and starts", (*decide("disable"), call("start")), BROKEN),
    ("enabled again", (*decide("disable"), *decide("enable"), call("start")), HELD),
    ("temporary, after a cold start", (*decide("disable"), PowerOff(1, B), call("start")), HELD),
    ("permanent", (*decide("disable", is_permanent=True), PowerOff(1, B), call("start")), BROKEN),
    ("the absent one of two", (PAIR, *decide("disable"), call("start")), HELD),
    ("still frozen", (*decide("freeze"), steps.FreezesAndDrainsObserved(2, (S,), (("freeze", S),))), HELD),
    ("a lost freeze", (*decide("freeze"), steps.FreezesAndDrainsObserved(2, (S,), ())), BROKEN),
    ("a lost unfreeze", (*decide("unfreeze"), steps.FreezesAndDrainsObserved(2, (S,), (("freeze", S),))), BROKEN),
])  # fmt: skip
def test_decisions_hold(history: History, judgement: RuleOutcome) -> None:
    assert decisions.check_decisions_persist(history).judgement is judgement


@named([
    ("by a restart",
     (steps.DisablePolicyTriggered(1, S), steps.DaemonUp(2, A), steps.ServiceActionBegan(3, A, S, True)), BROKEN),
    ("on request", (steps.DisablePolicyTriggered(1, S), *decide("enable"), steps.ServiceActionBegan(3, A, S, True)), HELD),
])  # fmt: skip
def test_recovery_policy_holds(history: History, judgement: RuleOutcome) -> None:
    assert decisions.check_recovery_policy(history).judgement is judgement
