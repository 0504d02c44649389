"""What a participant wants done: the shell's work list.

Pure. One function of the shell turns each of these into an action.
"""

from msgspec import Struct

from standfast.cluster.durable_store import Store
from standfast.cluster.entry import Entry
from standfast.cluster.epoch import Epoch
from standfast.cluster.state import Outcome
from standfast.conf.model import Cluster
from standfast.fencing.domain import CancelAttempt, StartAttempt
from standfast.membership.votes import VoteTable
from standfast.services.tasks import InitializeService, ServiceTask


class Send(Struct, frozen=True, tag=True, kw_only=True):
    """Put an entry into the log."""

    entry: Entry


class TakeInventory(Struct, frozen=True, tag=True):
    """Look what runs on this machine, and bring what is neither running nor stopped to a known end."""


class StageConfig(Struct, frozen=True, tag=True, kw_only=True):
    """Check a proposed configuration, and put it on this node's disk beside the active one."""

    request: str
    version: int
    document: str


class OfferConfig(Struct, frozen=True, tag=True, kw_only=True):
    """Propose the configuration that this node started with to the cluster, which has an older one."""

    cluster: Cluster
    document: str


class DropStaged(Struct, frozen=True, tag=True):
    """Remove the proposed configuration that lies beside the active one: it was not taken."""


class WriteConfig(Struct, frozen=True, tag=True, kw_only=True):
    """Write the active configuration to this node's disk."""

    version: int
    document: str


class KeepEpoch(Struct, frozen=True, tag=True, kw_only=True):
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
    """The active configuration is this one from now on: trees, fence methods."""

    cluster: Cluster
    document: str


class UseVotes(Struct, frozen=True, tag=True, kw_only=True):
    """Quorum is judged by these votes from now on."""

    table: VoteTable


class AnswerRequest(Struct, frozen=True, tag=True, kw_only=True):
    """Tell the operator who asked here how the request ended."""

    outcome: Outcome


class Note(Struct, frozen=True, tag=True, kw_only=True):
    """One line of history: an event name, what it is about, and a sentence."""

    event: str
    subject: str
    text: str = ""


class Quit(Struct, frozen=True, tag=True, kw_only=True):
    """The cluster refuses this node: end with this sentence."""

    text: str


class Restart(Struct, frozen=True, tag=True, kw_only=True):
    """Everything is stopped: start again as a new incarnation."""

    because: str


class Die(Struct, frozen=True, tag=True, kw_only=True):
    """An operator killed this node: end everything that runs here by force, then end, and do not start again."""

    because: str


class Leave(Struct, frozen=True, tag=True):
    """Say goodbye to the engine and end."""


Task = (
    ServiceTask
    | InitializeService
    | StartAttempt
    | CancelAttempt
    | TakeInventory
    | OfferConfig
    | StageConfig
    | DropStaged
    | WriteConfig
    | KeepEpoch
)
Effect = Task | WriteStore | Send | UseConfig | UseVotes | AnswerRequest | Note | Quit | Restart | Die | Leave
