"""The effects that a node's state machine asks the daemon to carry out.

One function of the daemon turns each effect into an action.
"""

from msgspec import Struct

from standfast.cluster.entry import Entry
from standfast.cluster.replication.epoch import Epoch
from standfast.cluster.state import Outcome
from standfast.cluster.store.durable_store import Store
from standfast.conf.model import Cluster
from standfast.fencing.domain import CancelAttempt, StartAttempt
from standfast.ids import ServiceName
from standfast.membership.votes import VoteTable
from standfast.services.work.tasks import InitializeService, NotifyCopy, ServiceTask


class Send(Struct, frozen=True, tag=True, kw_only=True):
    """Append an entry to the ordered log."""

    entry: Entry


class TakeInventory(Struct, frozen=True, tag=True):
    """Probe the services on this machine, and bring any that are neither running nor stopped into a known state."""


class SuspendServices(Struct, frozen=True, tag=True):
    """Forget which services are known to be stopped here, because operators may now start them manually."""


class SurveyServices(Struct, frozen=True, tag=True):
    """Probe services without changing anything, and report a Survey with this key and scope."""

    key: str
    scope: tuple[ServiceName, ...] = ()


class ResumeServices(Struct, frozen=True, tag=True, kw_only=True):
    """Manage services again, adopting these `services` and `primaries`. `promoted` is as in the last Survey."""

    services: tuple[ServiceName, ...] = ()
    primaries: tuple[ServiceName, ...] = ()
    promoted: tuple[ServiceName, ...] = ()
    scope: tuple[ServiceName, ...] | None = (
        None  # the instances that were unfrozen; None: maintenance has ended
    )


MaintenanceTask = SuspendServices | SurveyServices | ResumeServices


class StageConfig(Struct, frozen=True, tag=True, kw_only=True):
    """Validate a proposed configuration and write it to disk next to the active one."""

    request: str
    version: int
    document: str


class OfferConfig(Struct, frozen=True, tag=True, kw_only=True):
    """Propose the configuration that this node started with to the cluster, which has an older one."""

    cluster: Cluster
    document: str


class DropStagedConfig(Struct, frozen=True, tag="DropStaged"):
    """Remove a staged configuration that was not activated."""


class WriteConfig(Struct, frozen=True, tag=True, kw_only=True):
    """Write the active configuration to this node's disk."""

    version: int
    document: str


class PersistEpoch(Struct, frozen=True, tag="KeepEpoch", kw_only=True):
    """Write the epoch to this node's disk so that it survives a loss of power."""

    epoch: Epoch


class WriteStore(Struct, frozen=True, tag=True, kw_only=True):
    """Write the durable store: the boot copy before the next effect, then the disk copy, in the order of `number`.

    `keep_temporary`: the cluster stops for a new configuration, and temporary values are to survive that.
    """

    number: int
    records: Store
    keep_temporary: bool = False


class UseConfig(Struct, frozen=True, tag=True, kw_only=True):
    """Switch to this configuration's resource trees and fence methods."""

    cluster: Cluster
    document: str


class UseVotes(Struct, frozen=True, tag=True, kw_only=True):
    """Make the engine calculate quorum from this vote table."""

    table: VoteTable


class AnswerRequest(Struct, frozen=True, tag=True, kw_only=True):
    """Send the outcome of a request to the operator who submitted it on this node."""

    outcome: Outcome


class LogEvent(Struct, frozen=True, tag="Note", kw_only=True):
    """Log an event with its name, subject and message. `detail` is as in LedgerLine."""

    event: str
    subject: str
    text: str = ""
    detail: str = ""


class ExitAfterRejection(Struct, frozen=True, tag="Quit", kw_only=True):
    """Exit with this message, because the cluster has refused this node."""

    text: str


class Restart(Struct, frozen=True, tag=True, kw_only=True):
    """Restart the daemon as a new incarnation, now that its services are stopped."""

    because: str


class TerminateNode(Struct, frozen=True, tag="Die", kw_only=True):
    """Forcibly terminate everything that runs here and exit without restarting, because this node was killed."""

    because: str


class Leave(Struct, frozen=True, tag=True):
    """Disconnect cleanly from the engine and exit."""


Task = (
    ServiceTask
    | InitializeService
    | NotifyCopy
    | StartAttempt
    | CancelAttempt
    | TakeInventory
    | MaintenanceTask
    | OfferConfig
    | StageConfig
    | DropStagedConfig
    | WriteConfig
    | PersistEpoch
)
Effect = (
    Task
    | WriteStore
    | Send
    | UseConfig
    | UseVotes
    | AnswerRequest
    | LogEvent
    | ExitAfterRejection
    | Restart
    | TerminateNode
    | Leave
)
