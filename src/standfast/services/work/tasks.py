"""The tasks that a node can perform on a service. The `work` module decides which task is due."""

from msgspec import Struct

from standfast.conf.resource_identity import Identifier
from standfast.ids import NodeId, ServiceName
from standfast.services.clones.clone_plan import CloneAction, ClonePlan


class StartService(Struct, frozen=True, tag=True, kw_only=True):
    """Task: start the service as defined by config_version `definition`."""

    service: ServiceName
    generation: int
    definition: int
    plan: ClonePlan | None = None  # for a copy or primary of a clone with notifications


class ChangeService(Struct, frozen=True, tag=True, kw_only=True):
    """Task: stop, start or reconfigure the resources of a running service that differ in the active configuration.

    `definition` is the config_version to apply. If `stop_only` is set, the task only stops those resources, and a
    later task completes the change.
    """

    service: ServiceName
    generation: int
    definition: int
    stop_only: tuple[Identifier, ...] = ()


class StopService(Struct, frozen=True, tag=True, kw_only=True):
    """Task: stop all resources of the service on this node."""

    service: ServiceName
    generation: int
    because: str
    retry_for: int = 0  # the definition whose arrival makes a failed stop worth another try; 0: not a retry
    plan: ClonePlan | None = None  # as in StartService
    is_confirmed: bool = False  # an operator has confirmed that nothing runs, so no agent is called
    unstored_view: int | None = None  # the view, if the service was running and the epoch cannot be stored


class InitializeService(Struct, frozen=True, tag=True, kw_only=True):
    """Task: stop a service once when it is new to this node, in case it was started outside the cluster."""

    service: ServiceName


class RepairService(Struct, frozen=True, tag=True, kw_only=True):
    """Task: start the parts of the running service that a failure has stopped."""

    service: ServiceName
    generation: int


class MigrateService(Struct, frozen=True, tag=True, kw_only=True):
    """Task: live-migrate the service to `target`. Afterwards it has either left this node or still runs here."""

    service: ServiceName
    generation: int
    target: NodeId


class ProbeService(Struct, frozen=True, tag="SeekService", kw_only=True):
    """Task: probe for an instance of the service that this node did not start, and adopt it.

    `is_expected` means that the service was migrating to this node, so it must be stopped if the probe is
    inconclusive.
    """

    service: ServiceName
    generation: int
    is_expected: bool


class TrackDebugStart(Struct, frozen=True, tag=True, kw_only=True):
    """Task: note that a debug-start may run any resource of the service here. It calls no agent and ends at once."""

    service: ServiceName
    generation: int


class ReleaseService(Struct, frozen=True, tag=True, kw_only=True):
    """Task: stop monitoring a service that was removed from the configuration, but leave it running."""

    service: ServiceName


class AbortWork(Struct, frozen=True, tag="GiveUpWork", kw_only=True):
    """Task: terminate the agents that are running for the service, and report that the task has ended."""

    service: ServiceName


class NotifyCopy(Struct, frozen=True, tag=True, kw_only=True):
    """Task: call `notify` on the agents of the local copy `service`, before (`is_pre`) or after an action.

    It does not change the copy's phase. NotifyEnded always follows, whatever the result.
    """

    service: ServiceName
    action: CloneAction
    is_pre: bool
    plan: ClonePlan
    key: str  # identifies the notification
    precedes_own_stop: bool = False  # this copy's stop or demotion waits for it, so it can become overdue


ServiceTask = (
    StartService
    | ChangeService
    | StopService
    | RepairService
    | MigrateService
    | ProbeService
    | TrackDebugStart
    | ReleaseService
    | AbortWork
)
