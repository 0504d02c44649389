"""The control socket protocol: one JSON object per line, with the version field `v` first.

A client sends one request and reads lines up to the first response that is not `Progress`. Any local user may
read the status, without its private texts (see the package `disclosure`); other requests require root or a group.
"""

from enum import StrEnum

from msgspec import Struct, json

from standfast.decoding import from_json
from standfast.ids import InstanceKind, NodeId, ServiceName, get_instance_kind
from standfast.wire.accepted_loss import Loss
from standfast.wire.attributes import AttributeCall, CommandOutput, NodeAttribute
from standfast.wire.control.capacity import CapacityUsage
from standfast.wire.control.config import ConfigAnswer, ConfigCall, GetConfig
from standfast.wire.control.daemon import DaemonCall, DaemonReport
from standfast.wire.control.event_log import EventLogLines, GetEventLog
from standfast.wire.control.fencing import FenceAnswer, FenceCall
from standfast.wire.control.forecast import Forecasts, GetForecast
from standfast.wire.control.full_stop import CancelFullStop, FullStop
from standfast.wire.control.jobs import GetJob, RecordJob
from standfast.wire.control.locks import ApplicationAnswer, ApplicationCall, LockSummary
from standfast.wire.control.maintenance import (
    ChangeMaintenance,
    ChangeNodeMaintenance,
    Maintenance,
    MaintenancePlan,
)
from standfast.wire.control.monitoring import GetMonitoring, Monitoring
from standfast.wire.control.objections import GetObjections, Objection, Objections
from standfast.wire.control.readiness import CheckReadiness, ReadinessAnswer, ServiceReadiness
from standfast.wire.control.reload import ReloadServers, RestartResource, ServersReloaded
from standfast.wire.control.replicas import ChangeReplica, ReplicaStatus
from standfast.wire.control.rollout import RolloutCall, RolloutStatus
from standfast.wire.control.service_logs import GetLogs, NodeLogs
from standfast.wire.control.support import ClusterSupportData, GatherSupport
from standfast.wire.control.why_not_elsewhere import AlternativeNodes, GetAlternativeNodes
from standfast.wire.endpoints import EndpointStatus
from standfast.wire.health import Cause, FencingProgress, HealthWarning, Problem, WarningFields
from standfast.wire.operations import Code, Operation
from standfast.wire.resource_state import ResourceState
from standfast.wire.storage import NodeStorage
from standfast.wire.storage_inspection import GrowStorage, InspectStorage, StorageFacts

PROTOCOL_VERSION = 1
LINE_BYTES_MAX = 32 * 1024 * 1024  # longest line on the control socket
NOTE_CHARS_MAX = 200  # of the reason for a standby, and of a description in the status
PERMANENT = "permanent"  # an operator's decision that survives a cold start
UNTIL_FULL_STOP = "until-full-stop"  # one that is forgotten once the whole cluster has been off


class GetStatus(Struct, frozen=True, tag="status"):
    """Ask for this node's view of the cluster; `local` answers from this node's copy even while it is not synced."""

    local: bool = False


class AwaitStatus(Struct, frozen=True, tag="await-status"):
    """Wait up to `within_s` for a status whose mark differs from `known` ("" if the client has none)."""

    known: str
    within_s: float


class OperateService(Struct, frozen=True, tag="service", kw_only=True):
    """Ask for one operation and its outcome. `target` is a node name; `by_domain` is clusvcadm -F."""

    operation: Operation
    service: ServiceName
    target: str | None = None
    by_domain: bool = False


class OperatePermanently(OperateService, frozen=True, tag="service-permanent", kw_only=True):
    """Enable, disable, freeze or unfreeze a service so that the decision survives a cold start."""


class LockServices(Struct, frozen=True, tag="lock"):
    """Lock or unlock services. While they are locked, no service starts except for a restart on the same node."""

    locked: bool


class PlanOperation(Struct, frozen=True, tag="plan-operation", kw_only=True):
    """Request a dry run of OperateService, including its effects on other services."""

    operation: Operation
    service: ServiceName
    target: str | None = None
    by_domain: bool = False


class PlanOperations(Struct, frozen=True, tag="plan-operations"):
    """Request one dry run of several operations, each of which begins when the previous one has finished."""

    operations: tuple[PlanOperation, ...]


class PlanAttributes(Struct, frozen=True, tag="plan-attributes"):
    """Request the service moves that these attribute writes would cause."""

    writes: tuple[NodeAttribute, ...]


class DrainNode(Struct, frozen=True, tag="drain", kw_only=True):
    """Put a node in standby, moving its services off, or take it out of standby. `plan` requests a dry run."""

    nodename: str
    drained: bool
    plan: bool = False
    reason: str = ""  # "" keeps the present one


class DrainNodes(DrainNode, frozen=True, tag="drain-nodes", kw_only=True):
    """A DrainNode for several nodes together, so that no service moves from one of them to another."""

    others: tuple[str, ...]


class SwitchManager(Struct, frozen=True, tag="manager", kw_only=True):
    """Stop or start this node's service manager. The answer does not wait for services to move."""

    stopped: bool


class AcknowledgeFencing(Struct, frozen=True, tag="fence-ack"):
    """Confirm manually that a fencing victim is powered off (fence_ack_manual)."""

    nodename: str


class GetHistory(Struct, frozen=True, tag="history"):
    """Ask for this node's recent decisions and events, oldest first, with times in milliseconds."""

    last: int = 200


class LeaveCluster(Struct, frozen=True, tag="leave", kw_only=True):
    """Stop all local services, leave the cluster and exit the daemon.

    With `remove`, the other nodes no longer expect this node's votes. With `unless_busy`, the node leaves only if it
    has no services.
    """

    remove: bool = False
    unless_busy: bool = False


class BeginRemoval(Struct, frozen=True, tag="begin-removal"):
    """Make a node leave for its removal, unless that would cost quorum or the membership is changing already."""

    nodeid: NodeId


class BeginDebugStart(Struct, frozen=True, tag="begin-debug-start"):
    """Announce that the caller is about to start a disabled service, or a copy of a clone, on this node."""

    service: ServiceName


class SetExpectedVotes(Struct, frozen=True, tag="expected"):
    """Set the cluster's expected votes (cman_tool expected). Quorum is not required."""

    votes: int


class SetNodeVotes(Struct, frozen=True, tag="votes", kw_only=True):
    """Set a node's votes until the next configuration (cman_tool votes). A node of None means the local node."""

    votes: int
    nodename: str | None = None


class KillNode(Struct, frozen=True, tag="kill"):
    """Kill a node's daemon immediately, as if its machine had failed (cman_tool kill)."""

    nodename: str


RequestCall = LockServices | CancelFullStop | BeginRemoval | BeginDebugStart | RecordJob
"""Calls that only submit one replicated request, which their row in node/control/call_policy.py builds."""

OperatorCall = (
    GetStatus
    | AwaitStatus
    | OperateService
    | OperatePermanently
    | PlanOperation
    | PlanOperations
    | PlanAttributes
    | RequestCall
    | ChangeMaintenance
    | ChangeNodeMaintenance
    | ChangeReplica
    | DrainNode
    | DrainNodes
    | SwitchManager
    | ConfigCall
    | GetConfig
    | AcknowledgeFencing
    | GetHistory
    | GetJob
    | GetEventLog
    | GetAlternativeNodes
    | LeaveCluster
    | SetExpectedVotes
    | SetNodeVotes
    | KillNode
    | DaemonCall
    | GetForecast
    | GetMonitoring
    | GetObjections
    | InspectStorage
    | GrowStorage
    | CheckReadiness
    | ReloadServers
    | RestartResource
    | GetLogs
    | GatherSupport
    | RolloutCall
    | FenceCall
)
Call = OperatorCall | ApplicationCall | AttributeCall


class NodeState(StrEnum):
    """The node states of cman. There is no `disallowed`, because a refused node never becomes a member."""

    JOINING = "joining"
    MEMBER = "member"
    DEAD = "dead"
    LEAVING = "leaving"


class Membership(Struct, frozen=True, kw_only=True):
    """One row of `cman_tool nodes`. Times are Unix times, or 0 if unset."""

    state: NodeState
    incarnation: int = 0  # the cluster's generation when it joined
    joined_s: int = 0
    votes: int = 0
    expected_votes: int = 0
    addresses: tuple[str, ...] = ()
    fenced_s: int = 0
    fenced_by: str = ""
    lost_s: int = 0  # when the absence began that led to that fencing
    unfenced: bool = False  # it failed and has not been fenced since


class Election(Struct, frozen=True, kw_only=True):
    """The votes, quorum and flags that `cman_tool status` shows."""

    generation: int  # the ID of the last quorate view known to this node
    joining: bool  # it is not a member yet
    leaving: bool
    expected_votes: int
    total_votes: int
    quorum: int
    two_node: bool
    dirty: bool  # a restart would lose state
    managing: bool  # its services are managed
    clients: int = 0  # open connections to the control socket
    multicast: tuple[str, ...] = ()
    device_votes: int = 0  # of a quorum device that is alive; part of `total_votes`
    device_votes_expected: int = 0  # of a configured quorum device; part of `expected_votes`
    quorum_disk: str = ""  # the name of an enabled quorum disk in clustat and cman_tool nodes


class NodeStatus(Struct, frozen=True, kw_only=True):
    """One line of clustat's member table."""

    name: str
    nodeid: NodeId
    online: bool  # its machine is in the view
    local: bool
    estranged: bool  # not in the active configuration
    manager: bool  # its daemon has joined (clustat's "rgmanager", unless `manager_stopped`)
    victim: bool = False
    drained: bool = False  # in standby: a member that receives no services
    note: str = ""  # explains an unexpected state, such as "being fenced, attempt 3"
    membership: Membership = Membership(state=NodeState.DEAD)
    decides: bool = False  # it is the coordinator
    release: str = ""  # of its daemon; "" if it is unreachable or does not report one
    silent_s: int = 0  # Unix time since which it is unresponsive but may run services, or 0
    drain_lifetime: str = ""  # PERMANENT or UNTIL_FULL_STOP; "" if it is not drained
    standby_reason: str = ""
    manager_stopped: bool = False  # its daemon votes and fences, but runs no services
    condition: str = ""  # a NodeCondition; see `Status.problems`
    fencing: FencingProgress | None = None  # of a victim
    was_fenced: bool = False  # it is offline because it was fenced
    is_lost_unfenced: bool = False  # it is offline after a failure, and nothing requires its fencing
    has_alert_service: bool = False  # it is configured or running
    in_rollout: bool = False  # a rollout is updating it
    impairment: str = ""  # why the node is impaired, if it is
    warnings: tuple[str, ...] = ()  # of the local node, about its connections; `note` includes them
    warning_fields: tuple[WarningFields, ...] = ()  # one for each of `warnings`
    note_summary: str = ""  # what `note` says first, without a remedy; "" for a victim


class ServiceStatus(Struct, frozen=True, kw_only=True):
    """One line of clustat's service table. Owners are node names, or None if there is none."""

    name: ServiceName
    state: str  # one of clustat's words: stopped, starting, started, stopping, failed, ...
    owner: str | None
    last_owner: str | None
    restarts: int
    transition_s: int  # Unix time of the last transition, 0: never
    frozen: bool = False
    partial: bool = False
    because: str = ""
    under_way: bool = False  # an operation is in progress, even if the service is stopped
    remark: str = ""  # a note for the operator from the responding node
    # How long an operator's decision lasts: PERMANENT or UNTIL_FULL_STOP; "" if there is none.
    state_lifetime: str = ""  # it is disabled, or it is enabled although autostart is off
    freeze_lifetime: str = ""
    unconfirmed_on: tuple[str, ...] = ()  # nodes other than the owner that have not confirmed a stop
    debug_node: str = ""  # the node on which a debug-start may have left it running
    has_old_resources: bool = False  # it may still run resources of an earlier configuration
    has_remedy: bool | None = None  # if disabled: `because` names a command
    # "change": its new definition is not applied yet; "retry": it failed and is in a back-off;
    # "operator": an operator stopped it; "repair": its recovery policy disabled it;
    # "migration": it keeps running on a node in standby, because its migration has failed;
    # "successor": after a planned demotion, only copies that passed a replication check can take this role;
    # "removal": it is no longer configured, but its stop has failed.
    waits_for: str = ""
    fail_count: int = 0  # failures since an operator last acted on the service
    down_since_s: int = 0  # Unix time of a failure since which it has neither answered nor stayed up
    is_warming_up: bool = False  # its endpoints must still answer ("starting"), or else it must stay up
    late_endpoints: tuple[str, ...] = ()  # those that keep it warming up for longer than expected
    restarts_counted: int = 0  # the restarts that count towards `max_restarts` now
    max_restarts: int = 0  # 0: no limit
    requires: str = "fencing"  # "quorum": it fails over without fencing
    service: str = ""  # the clone that this instance belongs to
    role: str = ""  # in a clone: primary (the role, and the copy that has it), secondary, or copy
    idle: bool = False  # stopped by design: a spare, or an instance that no available node is meant to run
    condition: str = ""  # a ServiceCondition; see `Status.problems`
    planned: bool = False  # it is starting, stopping or stopped because an operator wants that
    cause: Cause | None = None
    preferred_node: str = ""  # the node that it prefers, if it runs on another
    endpoints: tuple[EndpointStatus, ...] = ()  # while it is started
    resources: tuple[ResourceState, ...] = ()  # those that report their own state
    has_blocker: bool = False  # `because` names what it waits for
    remark_fields: WarningFields | None = None  # of `remark`
    change_obstacle: str = ""  # the failed or stalled copy that keeps its new definition from being applied

    @property
    def is_copy(self) -> bool:
        """Whether the row is a copy of a clone."""
        return get_instance_kind(self.name) is InstanceKind.COPY

    @property
    def unfreeze_name(self) -> str:
        """The name to unfreeze the row by. A primary and its copy are unfrozen only with their clone."""
        return self.service if self.role == "primary" else self.name


class CloneStatus(ServiceStatus, frozen=True, kw_only=True):
    """A clone as a whole. It is started while any copy is, and its owner is the node of its only primary."""

    copies: tuple[str, ...]  # the nodes with a started copy, except lost ones
    copies_wanted: int
    primaries: tuple[str, ...]
    primaries_wanted: int
    copies_offline: int = 0  # further copies that would be wanted if their nodes were online


class Status(Struct, frozen=True, tag="status", kw_only=True):
    """The response to GetStatus. If `services` is None, `unavailable` gives the reason."""

    cluster: str
    cluster_id: int
    config_version: int
    view_id: int
    quorate: bool
    synced: bool
    local: NodeId
    nodes: tuple[NodeStatus, ...]
    services: tuple[ServiceStatus, ...] | None
    clones: tuple[CloneStatus, ...] = ()
    replicas: tuple[ReplicaStatus, ...] = ()
    unavailable: str = ""
    fencing: tuple[str, ...] = ()  # one message for each pending fencing victim
    alarms: tuple[str, ...] = ()  # one sentence for each fence device that would fail if it were needed
    worries: tuple[str, ...] = ()  # warnings about problems that the states do not show
    worry_subjects: tuple[str, ...] | None = None  # the node, service or "" of each
    time_s: int = 0  # Unix time of the answer
    locked: bool = False  # no service starts (clusvcadm -l)
    election: Election | None = None
    maintenance: Maintenance | None = None
    full_stop: FullStop | None = None
    protocol: int = 0  # the cluster protocol version in use; 0 on a node without a state
    protocol_min: int = 0  # the required feature level: nodes that speak only older versions are refused
    protocol_reason: str = ""  # the feature in use that requires it
    health: tuple[HealthWarning, ...] = ()  # the warnings about nodes; `worries` includes their lines
    storage: tuple[NodeStorage, ...] = ()  # of the reachable nodes that use shared storage
    locks: LockSummary | None = None  # None if no node uses application locks
    readiness: tuple[ServiceReadiness, ...] = ()  # empty without quorum, and until a member has reported
    capacity: tuple[CapacityUsage, ...] = ()
    descriptions: dict[str, str] = {}  # of the configured services that have one
    attributes: tuple[NodeAttribute, ...] = ()  # each after those that it overrides
    problems: tuple[Problem, ...] | None = (
        None  # worst first; alerting.status_problems adds them and the conditions
    )
    unknown_services: tuple[
        ServiceName, ...
    ] = ()  # the configured services and clones, if `services` is None

    @property
    def has_state(self) -> bool:
        """Whether the node has the replicated state, which it keeps during a membership change and without quorum."""
        return self.protocol > 0


class StatusUpdate(Struct, frozen=True, tag="status-news"):
    """The response to AwaitStatus. Fields that differ in every response, such as the time, do not change the mark."""

    status: Status
    mark: str


class ServiceOperationResult(Struct, frozen=True, tag="operated", kw_only=True):
    """The outcome of OperateService: `owner` is the node name where the service now runs."""

    code: Code
    owner: str | None = None
    text: str = ""  # a human-readable reason
    not_durable: bool = False  # `text` warns that the decision is stored on too few nodes, even with SUCCESS


class Move(Struct, frozen=True, kw_only=True):
    """A service that relocates or restarts in place.

    `source` is "" if it is not running yet, and `target` is None if no node will start it. `because` explains
    the outcome.
    """

    service: ServiceName
    source: str
    target: str | None
    because: str = ""
    keeps_running: bool | None = None  # it stays or is live-migrated
    is_redundant: bool = False  # it stops, but its clone continues in the same role on other nodes
    obstacle: str = ""  # why it is not expected to start again; `because` includes it
    loss: str = ""  # the data that a primary would lose; `because` includes it


class Moves(Struct, frozen=True, tag="moves"):
    """The response to DrainNode and PlanOperation: the planned or started moves in order, or the reason for a
    `refusal`.
    """

    moves: tuple[Move, ...]
    refusal: str = ""
    objections: tuple[Objection, ...] = ()  # added by `standfast node standby`: why the node must stay up
    losses: tuple[Loss, ...] = ()  # likewise: why the standby needs --force


class SkippedService(Struct, frozen=True):
    """A service whose operation would be refused or would miss its aim."""

    service: ServiceName
    reason: str


class OperationsPlan(Struct, frozen=True, tag="operations-plan", kw_only=True):
    """The response to PlanOperations: the `order` in which the operations succeed, and their combined `moves`.

    The `accompanying` services need no move of their own, because they follow another service.
    """

    order: tuple[ServiceName, ...]
    moves: tuple[Move, ...]
    accompanying: tuple[ServiceName, ...] = ()
    skipped: tuple[SkippedService, ...] = ()


class Acknowledged(Struct, frozen=True, tag="acknowledged"):
    """A success response without data."""

    text: str = ""


class HistoryLine(Struct, frozen=True, kw_only=True):
    """One event, such as member.lost, fence.began, fence.done or service.started."""

    at_ms: int  # Unix time in milliseconds, on this node's clock
    event: str
    subject: str  # a node or service name
    text: str = ""


class History(Struct, frozen=True, tag="history"):
    """The answer to GetHistory, oldest first."""

    lines: tuple[HistoryLine, ...]


class Failure(Struct, frozen=True, tag="failure", kw_only=True, omit_defaults=True):
    """An error response, with a `code` from docs/reference/errors.md and a human-readable `text`."""

    code: str
    text: str
    fields: WarningFields | None = (
        None  # `text` in parts, if a status request can fail so, or a retry can succeed
    )


def build_failure(problem: str, *, code: str, remedy: str = "") -> Failure:
    """Return an error response that has its problem and remedy as fields too."""
    fields = WarningFields(problem, remedy)
    return Failure(code=code, text=fields.text, fields=fields)


class Progress(Struct, frozen=True, tag="progress"):
    """A progress message sent during a long-running call."""

    text: str


Answer = (
    Status
    | StatusUpdate
    | DaemonReport
    | ServiceOperationResult
    | Moves
    | OperationsPlan
    | MaintenancePlan
    | ConfigAnswer
    | Acknowledged
    | History
    | EventLogLines
    | AlternativeNodes
    | ClusterSupportData
    | Objections
    | ServersReloaded
    | NodeLogs
    | StorageFacts
    | ReadinessAnswer
    | RolloutStatus
    | Failure
    | Progress
    | Forecasts
    | Monitoring
    | FenceAnswer
    | ApplicationAnswer
    | CommandOutput
)


class CallLine(Struct, frozen=True):
    """The envelope of one request line from a client."""

    v: int
    call: Call


class AnswerLine(Struct, frozen=True):
    """The envelope of one response line to a client."""

    v: int
    answer: Answer


class _UntypedAnswerLine(Struct, frozen=True):
    answer: dict[str, object]


class _Version(Struct, frozen=True):
    """The version field, which every release includes in each line."""

    v: int


def encode_call(call: Call) -> bytes:
    """Return the line for a call, newline included."""
    return json.encode(CallLine(PROTOCOL_VERSION, call)) + b"\n"


def encode_answer(answer: Answer) -> bytes:
    """Return the line for an answer, newline included."""
    return json.encode(AnswerLine(PROTOCOL_VERSION, answer)) + b"\n"


def read_protocol_version(line: bytes) -> int:
    """Return the protocol version of a request or response line. Raises UnreadableError."""
    return from_json(line, _Version, bytes_max=LINE_BYTES_MAX).v


def decode_call(line: bytes) -> Call:
    """Read a client's line; raises UnreadableError on anything else."""
    return from_json(line, CallLine, bytes_max=LINE_BYTES_MAX).call


def read_answer_fields(line: bytes) -> dict[str, object]:
    """Return the fields of a response as sent, without adding defaults. Raises UnreadableError."""
    return from_json(line, _UntypedAnswerLine, bytes_max=LINE_BYTES_MAX).answer


def decode_answer(line: bytes) -> Answer:
    """Read a daemon's line; raises UnreadableError on anything else."""
    return from_json(line, AnswerLine, bytes_max=LINE_BYTES_MAX).answer
