"""The replicated state, which is identical on all synced members at the same log position."""

from enum import StrEnum
from hashlib import sha256

from msgspec import Struct, field
from msgspec.structs import replace

from standfast.checksums import compute_checksum
from standfast.cluster.directories.records import CopyReport, DirectoryState
from standfast.cluster.health_entries import Remark
from standfast.cluster.maintenance.survey import Survey
from standfast.cluster.replicas.replica_set import ReplicaRequest, ReplicaSet
from standfast.cluster.replication.epoch import Epoch
from standfast.cluster.replication.releases import encode_for_protocol
from standfast.cluster.store.durable_store import Store
from standfast.conf.fencing.drill_result import DrillResult
from standfast.conf.model import Cluster, ClusterNode
from standfast.fencing.device_trust import DeviceEvidence
from standfast.fencing.domain import FenceDomain
from standfast.ids import BootId, Incarnation, NodeId, ServiceName
from standfast.membership.quorum import Ballot, is_durable_majority
from standfast.services.clones.notify_barrier import NotifyBarrier
from standfast.services.dependencies import Edge
from standfast.services.state.proposal import ServiceRequest, StepResult
from standfast.services.state.record import ServiceRecord
from standfast.services.state.repeated_failures import FailCount
from standfast.services.state.sorted_records import find_by_name
from standfast.wire.attributes import NodeAttribute
from standfast.wire.control.fencing import AgentRun
from standfast.wire.control.maintenance import Maintenance, MaintenanceAction
from standfast.wire.control.rollout import Rollout
from standfast.wire.endpoints import EndpointResults
from standfast.wire.operations import Code
from standfast.wire.readiness import ServiceResult
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode
from standfast.wire.resource_state import ResourceState
from standfast.wire.storage import StorageItem

PROTOCOL_VERSION = 8  # the highest version of the log's records that this program speaks
GRACE_MS = 10_000  # how long a reachable node may be without its daemon before it becomes a victim
OUTCOMES_MAX = 128  # answered requests that are remembered


class MemberStatus(StrEnum):
    """A member's stage of participation in the cluster."""

    SYNCED = "synced"  # has the state, but has not reported its inventory yet
    ONLINE = "online"  # an active member
    AWAY = "away"  # its host is reachable, but its daemon is not


class Member(Struct, frozen=True, kw_only=True):
    """A node that is a cluster member, including one that is still joining or whose daemon is expected to return."""

    nodeid: NodeId
    incarnation: Incarnation
    boot_id: BootId
    status: MemberStatus
    protocol: int = PROTOCOL_VERSION
    away_until_ms: int | None = None  # the cluster time at which it becomes a victim
    has_been_online: bool = False  # since its host joined; preserved across daemon restarts
    leaving: bool = False
    removing: bool = False  # it is leaving permanently, and its votes will be removed
    is_being_removed: bool = False  # it is leaving so that it can be removed from the configuration
    killed: Reason = NO_REASON  # why its daemon was killed; a killed member gets no grace period
    joined_epoch: int = 0
    joined_ms: int = 0  # the cluster time at which its host joined; preserved across daemon restarts
    joined_s: int = 0  # Unix time, for display only
    heard_s: int = 0  # the Unix time at which its daemon disappeared; 0: it is present
    watchdog_ms: int = 0  # timeout of its armed watchdog; 0: none
    # a description of its last report
    last_report: Reason = field(default=NO_REASON, name="told")
    remarks: tuple[Remark, ...] = ()
    storage: tuple[StorageItem, ...] = ()
    resources: tuple[ResourceState, ...] = ()
    has_alert_service: bool = False  # it is configured or running
    # the last reported fingerprint of its links and mounts
    links_and_mounts: str = field(default="", name="surroundings")
    endpoints: frozendict[ServiceName, EndpointResults] = frozendict()  # of the instances that it checks
    store_index: int = 0  # how far it has written the store, or failed to
    store_error: str = ""
    offered_version: int = 0  # of the newer configuration that it joined with, unless that was refused
    manager_stopped: bool = False  # it votes and fences, but runs no services
    uses_dlm: bool | None = None  # it may have kernel lockspaces; None: not reported by this daemon yet
    survey: Survey | None = None  # its last probe of all services during maintenance
    uses_locks: bool = False  # its processes may hold application locks
    attribute_writes: int = 0  # the number of its daemon's last attribute write that was applied
    readiness: tuple[ServiceResult, ...] = ()  # whether each configured service would start there
    awaits_readiness: bool = False  # its daemon's first readiness check is due, and failbacks wait for it
    stuck_stops: tuple[ServiceName, ...] = ()  # what it cannot stop of a database with requires="quorum"
    directories: tuple[CopyReport, ...] = ()


class Boot(Struct, frozen=True):
    """The last boot of a machine that the cluster has seen."""

    nodeid: NodeId
    boot_id: BootId


class ConfigRequest(Struct, frozen=True, tag=True, kw_only=True):
    """A request to activate a complete new configuration.

    If `plan` is set, the update is accepted only while the state matches that fingerprint (plan_staleness.py).
    `is_startup_offer` means that node `asked_by` offers its startup configuration and no operator is involved. `checked_by`
    identifies the program that validated the whole file; a node with the same program cannot find further errors.
    In a rollback, `restores` is the version whose content it has.
    """

    id: str
    asked_by: NodeId
    document: str
    cluster: Cluster
    plan: str = ""
    is_startup_offer: bool = field(default=False, name="brought")
    checked_by: str = ""
    restores: int = 0


class RollbackPoint(Struct, frozen=True, kw_only=True):
    """What a rollback to the previous configuration `version` restores besides the file."""

    version: int
    decisions: Store = ()  # about the services that the active version has removed
    disabled: tuple[ServiceName, ...] = ()  # the changed instances that were already disabled


class HaltRequest(Struct, frozen=True, tag=True, kw_only=True):
    """A request to stop the whole cluster and install this configuration for its next start."""

    id: str
    asked_by: NodeId
    document: str
    cluster: Cluster
    keeps_services: bool = False  # it is valid only in maintenance mode


class CancelHaltRequest(Struct, frozen=True, tag=True, kw_only=True):
    """A request to cancel the full stop, and to resume with the services that the members find running."""

    id: str
    asked_by: NodeId


class RemovalRequest(Struct, frozen=True, tag=True, kw_only=True):
    """A request that a node leave the cluster, so that it can be removed from the configuration."""

    id: str
    asked_by: NodeId
    nodeid: NodeId


class DebugStartRequest(Struct, frozen=True, tag=True, kw_only=True):
    """A request to let an operator run the agents of a disabled service on node `asked_by`."""

    id: str
    asked_by: NodeId
    service: ServiceName


class JobRequest(Struct, frozen=True, tag=True, kw_only=True):
    """A request to replace the record of a scheduled job, provided that it still is `previous`."""

    id: str
    asked_by: NodeId
    job: str
    previous: str
    record: str


class LeaveRequest(Struct, frozen=True, tag=True, kw_only=True):
    """A request that node `asked_by` leave the cluster cleanly.

    With `remove`, it leaves permanently and its votes are no longer expected. With `unless_busy`, it leaves only if it
    owns no service.
    """

    id: str
    asked_by: NodeId
    remove: bool = False
    unless_busy: bool = False


class OverrideRequest(Struct, frozen=True, tag=True, kw_only=True):
    """An operator declares that the victim is powered off."""

    id: str
    asked_by: NodeId
    victim: NodeId


class FenceIntentRequest(Struct, frozen=True, tag="CutRequest", kw_only=True):
    """Announces that an operator is about to fence a node from `asked_by`. A FencedRequest reports the result.

    `asker` is the incarnation of `asked_by`. `incarnation` is the victim's, or None if it was never seen. A `drill` is
    allowed only on a node without services, and uses only the fence method with the index `method`.
    """

    id: str
    asked_by: NodeId
    asker: Incarnation
    victim: NodeId
    incarnation: Incarnation | None
    because: Reason
    drill: bool = False
    method: int = 0


class FencedRequest(Struct, frozen=True, tag=True, kw_only=True):
    """Reports that an operator has fenced a node from `asked_by`, as confirmed by its device, or has `failed` to.

    `incarnation` is the victim's, or None if it was never seen.
    """

    id: str
    asked_by: NodeId
    victim: NodeId
    incarnation: Incarnation | None
    text: str = ""
    runs: tuple[AgentRun, ...] = ()
    because: Reason = NO_REASON
    failed: bool = False
    evidence: tuple[DeviceEvidence, ...] = ()
    drill_result: DrillResult | None = None


class CheckRequest(Struct, frozen=True, tag=True, kw_only=True):
    """A request that every node check its fence devices now."""

    id: str
    asked_by: NodeId


class ExpectedRequest(Struct, frozen=True, tag=True, kw_only=True):
    """A request to set the expected votes, until a node that expects more joins."""

    id: str
    asked_by: NodeId
    votes: int


class VotesRequest(Struct, frozen=True, tag=True, kw_only=True):
    """A request to set a node's votes, until the next configuration update."""

    id: str
    asked_by: NodeId
    nodeid: NodeId
    votes: int


class KillRequest(Struct, frozen=True, tag=True, kw_only=True):
    """A request to terminate a node's daemon immediately, as if its machine had failed."""

    id: str
    asked_by: NodeId
    nodeid: NodeId


class LockRequest(Struct, frozen=True, tag=True, kw_only=True):
    """A request to set or clear the cluster-wide lock that prevents services from starting."""

    id: str
    asked_by: NodeId
    locked: bool


class MaintenanceRequest(Struct, frozen=True, tag=True, kw_only=True):
    """A request as in wire.maintenance.ChangeMaintenance. `is_entering`: it began the current period."""

    id: str
    asked_by: NodeId
    action: MaintenanceAction
    purpose: str = ""
    plan: str = ""
    force: bool = False
    is_entering: bool = False


class NodeMaintenanceRequest(Struct, frozen=True, tag=True, kw_only=True):
    """A request to begin or end the maintenance of one node."""

    id: str
    asked_by: NodeId
    nodeid: NodeId
    is_on: bool


class DrainRequest(Struct, frozen=True, tag=True, kw_only=True):
    """A request to drain a node (move its services off and assign no new ones), or to undrain it."""

    id: str
    asked_by: NodeId
    nodeid: NodeId
    drained: bool
    reason: str = ""


QuorumRequest = ExpectedRequest | VotesRequest
"""Requests that change votes. ExpectedRequest vouches for absent nodes and is also accepted without quorum."""

DirectRequest = ReplicaRequest | RemovalRequest | DebugStartRequest | JobRequest
"""Requests with a row in cluster/direct_requests.py."""

OperatorRequest = (
    ServiceRequest
    | ConfigRequest
    | HaltRequest
    | CancelHaltRequest
    | LeaveRequest
    | OverrideRequest
    | FenceIntentRequest
    | FencedRequest
    | CheckRequest
    | QuorumRequest
    | KillRequest
    | LockRequest
    | MaintenanceRequest
    | NodeMaintenanceRequest
    | DrainRequest
    | DirectRequest
)


class Outcome(Struct, frozen=True, kw_only=True):
    """The result of a request. For configuration updates, `reason` is as in wire.config.UpdateRejected."""

    request: str
    asked_by: NodeId
    code: Code
    owner: NodeId | None = None
    text: Reason = NO_REASON
    reason: str = ""
    old_version: int = 0
    new_version: int = 0

    @property
    def not_durable(self) -> bool:
        """Whether the decision is in effect, but stored on too few nodes."""
        return self.text.code in (ReasonCode.NOT_DURABLE, ReasonCode.ALSO_NOT_DURABLE)


class Staging(Struct, frozen=True, kw_only=True):
    """The progress of staging a proposed configuration.

    `waiting` lists the members that have not staged it, and `failures` those among them that reported an error. The
    wait ends at cluster time `deadline_ms`.
    """

    request: str
    deadline_ms: int
    waiting: tuple[NodeId, ...]
    failures: tuple[tuple[NodeId, str], ...] = ()


class Distribution(Struct, frozen=True, kw_only=True):
    """The progress of replacing cluster.conf with the active configuration, or with that of a full stop.

    `request` is answered when all members in `waiting` have written the file. The wait ends at cluster time
    `deadline_ms`.
    """

    version: int
    old_version: int
    request: str
    asked_by: NodeId
    deadline_ms: int
    waiting: tuple[NodeId, ...]
    written: tuple[NodeId, ...] = ()
    failures: tuple[tuple[NodeId, str], ...] = ()


class Halt(Struct, frozen=True, kw_only=True):
    """A full cluster stop. Once all members have written the configuration for their next start, `begun` is set.

    The services then stop, and the members leave; see full_stop.py.
    Node `asked_by` leaves last, so that its operator can watch the others leave.
    """

    version: int
    document: str
    asked_by: NodeId
    begun: bool = False
    keeps_members: bool = False  # the members do not leave yet
    failure: str = ""  # why it waits for an operator


class Drained(Struct, frozen=True):
    """A node that is assigned no services. `services` lists those that it owned when it was drained."""

    nodeid: NodeId
    services: tuple[ServiceName, ...] = ()
    reason: str = ""  # the operator's own words


class TokenBlock(Struct, frozen=True):
    """The fencing tokens reserved for the locks of a view. They are usable once `store_index` is durable."""

    number: int = 0
    view_id: int = 0
    store_index: int = 0


class ClusterState(Struct, frozen=True, kw_only=True):
    """The replicated state that results from applying the log. Tuples of records are sorted by node id or name."""

    epoch: int  # incremented when a quorate partition begins to decide in a new view
    begun_by: NodeId
    begun_view: int
    kept: tuple[NodeId, ...]  # members that have this epoch on their disks
    index: int  # entries applied since the cluster was formed
    now_ms: int  # cluster time
    wall_s: int  # Unix time of the coordinator's last entry, not used for timeouts
    protocol: int
    document: str
    config: Cluster
    ballot: Ballot  # the votes of the synced members, including operators' changes
    members: tuple[Member, ...] = ()
    boots: tuple[Boot, ...] = ()
    fence: FenceDomain = FenceDomain()
    services: tuple[ServiceRecord, ...] = ()
    rollback_point: RollbackPoint | None = None
    removed_edges: tuple[Edge, ...] = ()  # the stop order of services that are no longer configured
    requests: tuple[OperatorRequest, ...] = ()
    outcomes: tuple[Outcome, ...] = ()
    staging: Staging | None = None
    distribution: Distribution | None = field(default=None, name="rollout")
    halt: Halt | None = None
    estranged: tuple[tuple[NodeId, str], ...] = ()  # removed from the configuration while they were members
    locked: bool = False  # no service starts, except for a restart on the same node
    drained: tuple[Drained, ...] = ()
    # Nodes that may still offer a newer startup configuration; None after an operator's update, which has priority.
    awaited_configs: tuple[NodeId, ...] | None = field(default=None, name="unheard")
    # recent service failures, sorted by service name
    fail_counts: tuple[FailCount, ...] = field(default=(), name="relapses")
    rollout: Rollout | None = field(default=None, name="tour")  # the current or most recent rollout
    store: Store = ()
    store_index: int = 0  # `index` at the last write to the store that members have to confirm
    tokens: TokenBlock = TokenBlock()
    maintenance: Maintenance | None = None
    attributes: tuple[NodeAttribute, ...] = ()  # the transient and private ones, by node and name
    notifications: frozendict[ServiceName, NotifyBarrier] = frozendict()  # by clone
    replicas: frozendict[ServiceName, ReplicaSet] = frozendict()  # by clone
    directories: frozendict[str, DirectoryState] = frozendict()  # by path

    @property
    def current_epoch(self) -> Epoch:
        """The epoch of this state."""
        return Epoch(number=self.epoch, view=self.begun_view)

    def member(self, nodeid: NodeId) -> Member | None:
        """Return the member with this node id, if any."""
        for member in self.members:  # a plain loop, because this runs several times per step
            if member.nodeid == nodeid:
                return member
        return None

    def node(self, nodeid: NodeId) -> ClusterNode | None:
        """Return the configured node with this id, if any."""
        for node in self.config.nodes:
            if node.nodeid == nodeid:
                return node
        return None

    def name_of(self, nodeid: NodeId) -> str:
        """Return a node's display name. `apply` puts it into reasons, so the fallback is part of the digest."""
        node = self.node(nodeid)
        if node is not None:
            return node.name
        return next((name for n, name in self.estranged if n == nodeid), f"node {nodeid}")

    def service(self, name: str) -> ServiceRecord | None:
        """Return the record of the named service, if any."""
        return find_by_name(self.services, name)


def is_epoch_durable(state: ClusterState) -> bool:
    """Return True if a majority of the votes has stored the current epoch. No service starts before that.

    A partition that returns with an older state then meets a node that knows of the later epoch. In two-node mode,
    fencing the peer provides this guarantee instead.
    """
    return is_durable_majority(state.ballot, state.kept)


def is_vacating(state: ClusterState, member: Member) -> bool:
    """Return True if all services of a member are to stop, because it leaves or because the whole cluster stops."""
    return member.leaving or (state.halt is not None and state.halt.keeps_members)


def digest(state: ClusterState) -> str:
    """Return a short digest of the state. Equal states have equal digests on every node."""
    return _digest_value(state, state.protocol, size=16)


def digest_document(document: str) -> str:
    """Return the digest by which two configurations with the same version number are told apart."""
    return compute_checksum(document.encode(), size=16)


def compute_field_digests(state: ClusterState) -> tuple[str, ...]:
    """Return a short digest of each state field, in field order, to identify the fields that have diverged."""
    parts = (getattr(state, name) for name in ClusterState.__struct_fields__)
    return tuple(_digest_value(part, state.protocol, size=4) for part in parts)


def _digest_value(value: object, protocol: int, size: int) -> str:
    return sha256(encode_for_protocol(value, protocol)).hexdigest()[: 2 * size]


def finish_request(
    state: ClusterState,
    request_id: str,
    code: Code,
    *,
    owner: NodeId | None = None,
    text: Reason = NO_REASON,
    reason: str = "",
    old_version: int = 0,
    new_version: int = 0,
) -> ClusterState:
    """Remove a pending request and record its outcome. Do nothing if the request is no longer pending."""
    request = next((r for r in state.requests if r.id == request_id), None)
    if request is None:
        return state
    outcome = Outcome(
        request=request_id,
        asked_by=request.asked_by,
        code=code,
        owner=owner,
        text=text,
        reason=reason,
        old_version=old_version,
        new_version=new_version,
    )
    requests = tuple(r for r in state.requests if r.id != request_id)
    if isinstance(request, ServiceRequest) and request.parent:
        result = StepResult(request.service, code, text, owner)
        requests = tuple(
            replace(r, results=(*r.results, result))
            if isinstance(r, ServiceRequest) and r.id == request.parent
            else r
            for r in requests
        )
    return replace(
        state,
        requests=requests,
        outcomes=(*state.outcomes, outcome)[-OUTCOMES_MAX:],
    )
