"""Log entries that query other nodes, as for objections, readiness, disks, leases or clocks, and change no state."""

from msgspec import Struct

from standfast.cluster.replication.ledger_sharing_entries import LedgerSharingEntry
from standfast.ids import Incarnation, NodeId
from standfast.wire.control.objections import GetObjections, Objections
from standfast.wire.control.readiness import ReadinessAnswer, ReadinessQuestion
from standfast.wire.control.reload import ReloadServers, RestartPrimary, RestartResource, ServersReloaded
from standfast.wire.control.service_logs import GetLogs, NodeLogs
from standfast.wire.storage_inspection import StorageFacts, StorageQuestion

PeerQuestion = (
    GetObjections
    | StorageQuestion
    | ReadinessQuestion
    | ReloadServers
    | RestartPrimary
    | RestartResource
    | GetLogs
)
PeerAnswer = Objections | StorageFacts | ReadinessAnswer | ServersReloaded | NodeLogs


class PeerAsked(Struct, frozen=True, tag=True, kw_only=True):
    """A question for node `nodeid`."""

    id: str
    nodeid: NodeId
    question: PeerQuestion


class PeerAnswered(Struct, frozen=True, tag=True, kw_only=True):
    """The answer to the question with this `id`."""

    id: str
    answer: PeerAnswer


class SupportRequested(Struct, frozen=True, tag="SupportAsked", kw_only=True):
    """Asks all other nodes for their diagnostic data of the last `past_s` seconds, limited to `bytes_max`."""

    id: str
    past_s: int
    bytes_max: int


class SupportPage(Struct, frozen=True, tag=True, kw_only=True):
    """The next piece of the answer to request `id`. `trouble` explains why no data is available."""

    id: str
    piece: str
    is_last: bool
    trouble: str = ""


class LeaseRequested(Struct, frozen=True, tag=True, kw_only=True):
    """Asks all nodes to confirm that the sender is not being fenced. `sent_ms` is on the sender's boot clock."""

    incarnation: Incarnation
    sent_ms: int
    plans: tuple[str, ...] = ()  # the digests of the sender's armed plans
    view_id: int = 0  # in which it was sent
    ages_ms: tuple[tuple[NodeId, int], ...] = ()  # of the last request of each node that is being fenced


class LeaseGranted(Struct, frozen=True, tag=True, kw_only=True):
    """Confirms the request with the same fields."""

    incarnation: Incarnation
    sent_ms: int


class ClockRequested(Struct, frozen=True, tag=True, kw_only=True):
    """Node `nodeid` asks all others for their time. `sent_ms` is on its boot clock."""

    nodeid: NodeId
    sent_ms: int


class ClockReported(Struct, frozen=True, tag=True, kw_only=True):
    """The Unix time of node `name` when it read the request."""

    request: ClockRequested
    name: str
    wall_ms: int


SupportEntry = SupportRequested | SupportPage
StatelessEntry = (
    LedgerSharingEntry
    | SupportEntry
    | PeerAsked
    | PeerAnswered
    | LeaseRequested
    | LeaseGranted
    | ClockRequested
    | ClockReported
)
"""All query and answer entries, which do not change the replicated state."""
