"""Message types for services: coordinator proposals, node reports and operator requests.

Proposals and reports carry the generation of the record that they refer to, and are dropped if it is stale.
"""

from msgspec import Struct

from standfast.ids import NodeId, ServiceName
from standfast.services.state.record import Goal, Intent, ServiceState
from standfast.wire.health import AgentFailure
from standfast.wire.operations import Code, Operation
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode


class StepResult(Struct, frozen=True):
    """The outcome of one step of a request that concerns several instances of a clone."""

    service: ServiceName
    code: Code
    text: Reason
    owner: NodeId | None


class ServiceRequest(Struct, frozen=True, tag=True, kw_only=True):
    """An operator request that is in the log but not yet answered. `asked_by` is the node that received it."""

    id: str
    operation: Operation
    service: ServiceName
    asked_by: NodeId
    target: NodeId | None = None
    by_domain: bool = False
    permanent: bool = False  # the decision survives a cold start
    results: tuple[StepResult, ...] = ()  # of the finished steps
    for_whole_clone: bool = False  # this is a step, and every instance of the clone gets one like it

    @property
    def parent(self) -> str:
        """The ID of the request that this one is a step of, or ""."""
        return get_parent_request(self.id)


class Start(Struct, frozen=True, tag=True, kw_only=True):
    """Start the service on `owner`."""

    service: ServiceName
    generation: int
    owner: NodeId
    intent: Intent
    because: Reason
    failures_ms: tuple[int, ...] = ()
    count_restart: bool = False
    seen: int = 0  # how many of the record's `evaluate` events this proposal accounts for
    awaited_nodes: tuple[NodeId, ...] | None = None  # replaces those of the record; None keeps them


class Stop(Struct, frozen=True, tag=True, kw_only=True):
    """Stop the service on its owner (for a failed service: on `owner`, where it may still run)."""

    service: ServiceName
    generation: int
    intent: Intent
    because: Reason
    owner: NodeId | None = None
    superseded: str | None = None  # the request that this proposal cancels


class Migrate(Struct, frozen=True, tag=True, kw_only=True):
    """Live-migrate the started service to `target`."""

    service: ServiceName
    generation: int
    target: NodeId
    intent: Intent
    because: Reason
    seen: int = 0
    awaited_nodes: tuple[NodeId, ...] | None = None


class ProbeNodes(Struct, frozen=True, tag="Seek", kw_only=True):
    """Probe each of `nodes` for a running instance of the service before starting it."""

    service: ServiceName
    generation: int
    nodes: tuple[NodeId, ...]
    because: Reason


class FinishOperation(Struct, frozen=True, tag="Settle", kw_only=True):
    """Finish the current operation, answer its request, and set the service to `state` (None: unchanged)."""

    service: ServiceName
    generation: int
    because: Reason
    state: ServiceState | None = None
    parked: bool = False
    retry_at_ms: int | None = None
    request: str | None = None
    code: Code = Code.SUCCESS
    text: Reason = NO_REASON
    superseded: str | None = None  # the earlier request that this proposal cancels


class ResetFailures(Struct, frozen=True, tag=True, kw_only=True):
    """Reset the service's fail count, restart count and retry delay, and answer the request."""

    service: ServiceName
    generation: int
    request: str
    because: Reason


class ConfirmStop(Struct, frozen=True, tag=True, kw_only=True):
    """Let these nodes count the service as stopped although its stop has failed there."""

    service: ServiceName
    generation: int
    nodes: tuple[NodeId, ...]
    because: Reason


class Freeze(Struct, frozen=True, tag=True, kw_only=True):
    """Freeze or unfreeze the service."""

    service: ServiceName
    generation: int
    frozen: bool
    request: str
    because: Reason


class Repair(Struct, frozen=True, tag=True, kw_only=True):
    """Start the resources that were stopped after a failure, while the rest of the service keeps running."""

    service: ServiceName
    generation: int
    request: str
    because: Reason


class Answer(Struct, frozen=True, tag=True, kw_only=True):
    """Answer a request without touching the service."""

    request: str
    code: Code
    because: Reason
    owner: NodeId | None = None
    text: Reason = NO_REASON


class AddSteps(Struct, frozen=True, tag=True, kw_only=True):
    """Queue the next steps of a request that concerns several instances of a clone."""

    request: str
    steps: tuple[ServiceRequest, ...]
    because: Reason


class ChangeCopy(Struct, frozen=True, tag=True, kw_only=True):
    """Let a running copy of a clone apply its current definition."""

    service: ServiceName
    generation: int
    because: Reason


class ForgetService(Struct, frozen=True, tag="Forget", kw_only=True):
    """Drop the record of a service that is no longer configured and runs nowhere."""

    service: ServiceName
    generation: int
    because: Reason


class KeepPlacement(Struct, frozen=True, tag="Evaluated", kw_only=True):
    """Leave the service on its node, because no better node is available."""

    service: ServiceName
    generation: int
    because: Reason
    seen: int = 0
    passed_over: tuple[NodeId, ...] = ()
    awaited_nodes: tuple[NodeId, ...] | None = None
    attempt_on: NodeId | None = None  # the node for which the service is about to interrupt a healthy one


ServiceProposal = (
    Start
    | Stop
    | Migrate
    | ProbeNodes
    | FinishOperation
    | Freeze
    | ResetFailures
    | ConfirmStop
    | Repair
    | Answer
    | AddSteps
    | ChangeCopy
    | ForgetService
    | KeepPlacement
)


class StartStopFinished(Struct, frozen=True, tag="Ran", kw_only=True):
    """Report: this node has finished the start or stop requested by this generation of the record.

    For a migrating service, `start` is True if the service runs on this node and False if no part of it does.
    """

    service: ServiceName
    generation: int
    start: bool
    ok: bool
    text: str = ""
    took_ms: int = 0  # 0: not measured
    agent_failure: AgentFailure | None = None  # the call that `text` quotes


class DefinitionApplied(Struct, frozen=True, tag="Changed", kw_only=True):
    """Report: the running service was updated to config_version `definition` without a full stop."""

    service: ServiceName
    generation: int
    definition: int


class StatusCheckFailed(Struct, frozen=True, tag="Failed", kw_only=True):
    """Report: a status check failed. `unseen_ms` is how long the resource had gone unchecked."""

    service: ServiceName
    generation: int
    text: str = ""
    unseen_ms: int = 0
    agent_failure: AgentFailure | None = None  # the call that `text` quotes


class ServiceMissing(Struct, frozen=True, tag="Gone", kw_only=True):
    """Report: the service is not running on this node, although this generation of the record says it is."""

    service: ServiceName
    generation: int
    text: str = ""
    agent_failure: AgentFailure | None = None  # the call that `text` quotes


class FoundRunning(Struct, frozen=True, tag="Found", kw_only=True):
    """Report: a probe found the service already running on this node, and left it running."""

    service: ServiceName
    generation: int


class ConfirmedStopped(Struct, frozen=True, tag="Cleared", kw_only=True):
    """Report: no part of the service runs on this node, as this generation of the record requires."""

    service: ServiceName
    generation: int


class CleanupFailed(Struct, frozen=True, tag="Stuck", kw_only=True):
    """Report: a part of this service may run on this node, where it should not, and could not be stopped."""

    service: ServiceName
    generation: int
    text: str = ""
    agent_failure: AgentFailure | None = None  # the call that `text` quotes


class PartiallyStopped(Struct, frozen=True, tag="Reduced", kw_only=True):
    """Report: part of the service failed and was stopped; the rest runs. An empty `text` means all of it runs again."""

    service: ServiceName
    generation: int
    text: str = ""
    agent_failure: AgentFailure | None = None  # the call that `text` quotes


class RepairFinished(Struct, frozen=True, tag="Repaired", kw_only=True):
    """Report: the result of restarting the stopped resources of a partially running service."""

    service: ServiceName
    generation: int
    ok: bool
    text: str = ""
    agent_failure: AgentFailure | None = None  # the call that `text` quotes


class LeftoversStopped(Struct, frozen=True, tag=True, kw_only=True):
    """Report: the owner runs no resource of the service that config_version `definition` lacks."""

    service: ServiceName
    generation: int
    definition: int


class InterruptionReported(Struct, frozen=True, tag=True, kw_only=True):
    """Report: the owner is ready for a change that may stop resources or, unless `is_active`, has skipped it."""

    service: ServiceName
    generation: int
    is_active: bool


class ProbeDelayed(Struct, frozen=True, tag="Delayed", kw_only=True):
    """Report: this node cannot tell yet whether the service runs there, because the agent call `text` is slow."""

    service: ServiceName
    generation: int
    text: str


FailureReport = (
    StartStopFinished | StatusCheckFailed | ServiceMissing | CleanupFailed | PartiallyStopped | RepairFinished
)
"""The reports that can be about a failed agent call."""

ServiceFact = (
    StartStopFinished
    | DefinitionApplied
    | StatusCheckFailed
    | FoundRunning
    | ServiceMissing
    | ConfirmedStopped
    | CleanupFailed
    | PartiallyStopped
    | RepairFinished
    | LeftoversStopped
    | InterruptionReported
    | ProbeDelayed
)


def make_step_id(parent: str, number: int) -> str:
    """Return the ID of a step of the request `parent`."""
    return f"step{number}:{parent}"


def get_parent_request(request: str) -> str:
    """Return the ID of the request that this ID is a step of, or "" if it is not a step."""
    return request.partition(":")[2] if request.startswith("step") else ""


def get_stop_goal(operation: Operation) -> Goal:
    """Return the goal that corresponds to a stop or disable request."""
    return Goal.DISABLE if operation is Operation.DISABLE else Goal.STOP


def answer_request(request: ServiceRequest, code: Code, text: Reason, owner: NodeId | None = None) -> Answer:
    """Return a proposal that answers the request without further action."""
    return Answer(
        request=request.id,
        code=code,
        because=text or ReasonCode.TEXT(text=request.operation.value),
        owner=owner,
        text=text,
    )
