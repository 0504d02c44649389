"""The input events of a node's state machine."""

from enum import StrEnum

from msgspec import Struct

from standfast.cluster.directories.records import DirectoriesReported
from standfast.cluster.entry import Entry
from standfast.cluster.health_entries import Remark
from standfast.cluster.maintenance.survey import Survey
from standfast.cluster.replicas.replica_set import ReplicaReported
from standfast.cluster.replication.epoch import Epoch
from standfast.cluster.state import OperatorRequest
from standfast.conf.resource_identity import Identity
from standfast.fencing.device_checks import CheckReport
from standfast.fencing.domain import AttemptId
from standfast.ids import NodeId, ServiceName
from standfast.membership.view import View
from standfast.wire.attributes import NodeAttribute
from standfast.wire.control.fencing import AgentRun
from standfast.wire.endpoints import EndpointResults
from standfast.wire.health import AgentFailure
from standfast.wire.readiness import ServiceResult
from standfast.wire.resource_state import ResourceState
from standfast.wire.storage import StorageItem


class ViewChanged(Struct, frozen=True, tag="Viewed"):
    """The engine delivered a view."""

    view: View


class QuorumReported(Struct, frozen=True, tag="QuorumSeen"):
    """The engine reported whether this node is quorate. `attainable` assumes a daemon on every reachable host.

    `expected_votes` are those of an engine that outlives the daemon, or 0.
    """

    view_id: int
    quorate: bool
    attainable: bool = False
    expected_votes: int = 0


class EntryDelivered(Struct, frozen=True, tag="Delivered"):
    """The engine delivered a message."""

    sender: NodeId
    entry: Entry


class RequestSubmitted(Struct, frozen=True, tag="Asked"):
    """An operator submitted a request to this node's daemon."""

    request: OperatorRequest


class RequestAbandoned(Struct, frozen=True, tag=True):
    """The client that submitted this request has disconnected, and the request is to end with it."""

    request: str


class WorkEnded(Struct, frozen=True, tag=True, kw_only=True):
    """A local operation on a service has finished, or was abandoned (then `ok` is False).

    After a migration or a probe, `ok` is False if the service's state could not be determined and it could not be
    stopped.
    """

    service: ServiceName
    ok: bool
    text: str = ""
    took_ms: int = 0  # 0: not measured
    runs: bool = False  # the service is running here after a migration or a probe
    unchanged: bool = False  # a change was skipped because the new definition cannot be loaded here
    is_withdrawn: bool = False  # a start was undone without a failure, and no resource runs
    is_blocked: bool = False  # a stop has failed because storage hangs or a process cannot be killed
    agent_failure: AgentFailure | None = None  # the call that `text` quotes


class WorkDelayed(Struct, frozen=True, tag=True):
    """A probe or stop of a service is slow here; `text` names the agent call. WorkEnded follows."""

    service: ServiceName
    text: str


class DefinitionLoaded(Struct, frozen=True, tag=True):
    """The agents that a change of a running service lacked are installed now."""

    service: ServiceName


class CheckFailed(Struct, frozen=True, tag=True):
    """A local status check failed. The failure may have gone undetected for up to `unseen_ms`."""

    service: ServiceName
    text: str
    unseen_ms: int = 0
    agent_failure: AgentFailure | None = None  # the call that `text` quotes


class NotifyEnded(Struct, frozen=True, tag=True):
    """The NotifyCopy task with this key has finished, failed or been cancelled."""

    service: ServiceName
    key: str


class PartStopped(Struct, frozen=True, tag=True):
    """A failed part of a service was stopped while the rest keeps running. An empty `text` reports full recovery."""

    service: ServiceName
    text: str
    agent_failure: AgentFailure | None = None  # the call that `text` quotes


class FenceAttemptEnded(Struct, frozen=True, tag="AttemptEnded"):
    """A fencing attempt by this node has finished.

    If `giving_back` is set, the victim is off but has yet to be powered on again, and a second event follows.
    """

    id: AttemptId
    fenced: bool
    text: str
    runs: tuple[AgentRun, ...] = ()
    took_ms: int = 0
    giving_back: bool = False
    deferral: str = ""  # as in `Victim`


class DevicesChecked(Struct, frozen=True, tag=True):
    """This node has checked its fence devices."""

    report: CheckReport


class InventoryCompleted(Struct, frozen=True, tag="StockTaken", kw_only=True):
    """The startup inventory has finished. It found fully `running` services, and `broken` ones that it could not stop."""

    running: tuple[ServiceName, ...] = ()
    broken: tuple[ServiceName, ...] = ()
    found: dict[ServiceName, tuple[Identity, ...]] = {}  # the resources that may run here
    outdated: tuple[ServiceName, ...] = ()  # running services whose pending change stops a resource


class StagingFinished(Struct, frozen=True, tag="ConfigLaidOut", kw_only=True):
    """Validation and staging of a proposed configuration have finished. `text` explains a failure."""

    request: str
    ok: bool
    text: str = ""


class ConfigOffered(Struct, frozen=True, tag=True, kw_only=True):
    """The cluster has accepted or rejected this node's startup configuration. `again` is True if a retry may succeed."""

    again: bool


class ConfigStored(Struct, frozen=True, tag=True, kw_only=True):
    """The configuration was written to disk, or could not be."""

    version: int
    ok: bool
    text: str = ""


class EpochStored(Struct, frozen=True, tag=True, kw_only=True):
    """The epoch was written to disk, or could not be."""

    epoch: Epoch
    ok: bool
    text: str = ""


class StoreWritten(Struct, frozen=True, tag=True, kw_only=True):
    """The WriteStore with this number has been fsynced, or has failed with `error`."""

    number: int
    error: str = ""


class EndpointsChecked(Struct, frozen=True, tag=True, kw_only=True):
    """These are now all results of this node's endpoint checks."""

    results: dict[ServiceName, EndpointResults]


class HealthChecked(Struct, frozen=True, tag="Noticed", kw_only=True, omit_defaults=True):
    """The health checks of this node and its services have produced these warnings and storage items."""

    remarks: tuple[Remark, ...]
    storage: tuple[StorageItem, ...] = ()
    resources: tuple[ResourceState, ...] = ()
    has_alert_service: bool = False


class ReadinessChecked(Struct, frozen=True, tag=True, kw_only=True):
    """This node's readiness results, or None before its first check. While `is_pending`, failbacks wait for that."""

    results: tuple[ServiceResult, ...] | None = None
    is_pending: bool = False


class LinksAndMountsChecked(Struct, frozen=True, tag="Surveyed", kw_only=True):
    """This node's network links and mounts were checked. `seen` is their fingerprint."""

    seen: str


class ManagerSwitched(Struct, frozen=True, tag=True, kw_only=True):
    """This node's service manager is to be stopped or started."""

    stopped: bool


class DlmPhase(StrEnum):
    """The state of the kernel's lock manager on this node."""

    STARTING = "starting"  # services wait for new mounts
    RUNNING = "running"
    STOPPED = "stopped"


class DlmPhaseChanged(Struct, frozen=True, tag=True):
    """The kernel's lock manager on this node has entered a new phase."""

    phase: DlmPhase


class WatchdogArmed(Struct, frozen=True, tag=True, kw_only=True):
    """This node's watcher enforces the self-fencing plans with these digests. If it `is_disarmed`, it has none at all."""

    plans: tuple[str, ...]
    is_disarmed: bool = False


class NetworkConfirmed(Struct, frozen=True, tag=True):
    """This node still had its link and its router after it lost its peer in this view."""

    view_id: int


class LockUseChanged(Struct, frozen=True, tag=True):
    """Local processes have begun or ceased to use application locks."""

    in_use: bool


class AttributeSubmitted(Struct, frozen=True, tag=True):
    """An agent, a health check or an operator has written an attribute, or its damping period is over."""

    attribute: NodeAttribute
    ends_damping: bool = False


class StallEnded(Struct, frozen=True, tag="Woke"):
    """The daemon was stalled for `ms`. It must read all missed log entries before it acts again."""

    ms: int


class TimePassed(Struct, frozen=True, tag=True):
    """The time returned by `next_wake_ms` has been reached."""


Event = (
    ViewChanged
    | QuorumReported
    | EntryDelivered
    | RequestSubmitted
    | RequestAbandoned
    | WorkEnded
    | WorkDelayed
    | Survey
    | DefinitionLoaded
    | CheckFailed
    | NotifyEnded
    | PartStopped
    | FenceAttemptEnded
    | DevicesChecked
    | InventoryCompleted
    | StagingFinished
    | ConfigOffered
    | ConfigStored
    | EpochStored
    | StoreWritten
    | HealthChecked
    | ReadinessChecked
    | LinksAndMountsChecked
    | ManagerSwitched
    | DlmPhaseChanged
    | LockUseChanged
    | NetworkConfirmed
    | AttributeSubmitted
    | ReplicaReported
    | DirectoriesReported
    | EndpointsChecked
    | StallEnded
    | WatchdogArmed
    | TimePassed
)
