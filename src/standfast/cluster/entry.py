"""The entry types of the ordered log, and their encoding as engine messages.

The engine's own entry, the View, is engine.contract.View.
"""

import msgspec
from msgspec import Struct

from standfast.cluster.attributes.facts import AttributesWritten
from standfast.cluster.directories.records import DirectoriesReported
from standfast.cluster.health_entries import EndpointsReported, HealthReported, LinksAndMountsReported
from standfast.cluster.locks.facts import LockFact
from standfast.cluster.locks.table import LockMessage
from standfast.cluster.maintenance.survey import Survey
from standfast.cluster.maintenance.withdrawal import RequestWithdrawn
from standfast.cluster.proposal import Proposal
from standfast.cluster.replicas.replica_set import ReplicaReported
from standfast.cluster.replication.epoch import Epoch
from standfast.cluster.replication.query_entries import StatelessEntry
from standfast.cluster.roles.facts import BarrierFact
from standfast.cluster.rollout.rollout_state import RolloutReported
from standfast.cluster.services.readiness import ReadinessReported
from standfast.cluster.state import (
    ClusterState,
    ConfigRequest,
    HaltRequest,
    OperatorRequest,
)
from standfast.cluster.store.durable_store import Store
from standfast.cluster.store.store_replication import StorePersisted
from standfast.conf.resource_identity import Identity
from standfast.decoding import from_json
from standfast.fencing.device_checks import CheckReport
from standfast.ids import BootId, Incarnation, NodeId, ServiceName
from standfast.services.state.proposal import ServiceFact
from standfast.wire.attributes import NodeAttribute
from standfast.wire.control.fencing import AgentRun
from standfast.wire.ledger import Requester
from standfast.wire.protocol_versions import PROTOCOL_VERSION_MIN
from standfast.wire.reason_encoding import decode_reason_hook, encode_exact_reason, encode_reason


class Lineage(Struct, frozen=True):
    """Identifies the history of a node's state. Equal lineages imply equal states.

    Two partitions can end a view with the same number of different entries, so the state's digest is included.
    """

    epoch: Epoch
    index: int
    digest: str


class SplitSummary(Struct, frozen=True, kw_only=True):
    """What one of two nodes runs, for their merge after a split."""

    started: int = 0  # its started services with requires="quorum", without copies
    has_fenced_dependent: bool = (
        False  # it runs a service that requires fencing and depends on one that does not
    )
    left_to_peer: tuple[ServiceName, ...] = ()  # the instances that it cannot take over from its peer
    is_in_maintenance: bool = False  # it would keep its services running even if it lost the merge
    newcomer_ms: int | None = None  # how long it has run alone, if it has just booted without its peer
    has_missed_split: bool = False  # its state still has the peer as a member, as after a pause
    alone_ms: int | None = None  # how long it has had its network without its peer, if it saw the loss


class Hello(Struct, frozen=True, tag=True, kw_only=True):
    """The entry with which a node introduces itself in a view. `lineage` is None if the node has no state."""

    view_id: int
    cluster: str
    nodeid: NodeId
    name: str
    incarnation: Incarnation
    boot_id: BootId
    protocol: int
    protocol_min: int
    epoch_seen: Epoch
    config_version: int
    votes: int
    votes_total: int  # of all configured nodes
    arbiter: bool  # a partition without a majority can be quorate
    two_node: bool
    lineage: Lineage | None = None
    serves: bool = False  # this node owns a service
    serves_alone: bool = False  # it owns a primary or an ordinary service, and not only copies
    split: SplitSummary | None = None
    restarting: bool = False  # evicted: it stops all services and returns as a new incarnation
    release: str = ""  # the package release that its daemon runs
    store: Store = ()  # its copy of the durable store, unless it has a state
    config_digest: str = ""  # of its configuration, unless it has a state
    config_edited: bool = False  # its file was edited without raising config_version
    attributes: tuple[NodeAttribute, ...] = ()  # `Identity.attributes`, until it has had a state


class Open(Struct, frozen=True, tag=True, kw_only=True):
    """Opens a view with only `nodes`, without waiting any longer for the other members' Hellos."""

    view_id: int
    nodes: tuple[NodeId, ...]


class Snapshot(Struct, frozen=True, tag=True, kw_only=True):
    """Transfers the coordinator's state, as of message `as_of` of this view, to `joiners` and makes them members."""

    view_id: int
    as_of: int
    joiners: tuple[Joiner, ...]
    synced: tuple[NodeId, ...]
    state: ClusterState
    now_ms: int
    wall_s: int


class Joiner(Struct, frozen=True, kw_only=True):
    """A node that is being admitted, with the details from its Hello."""

    nodeid: NodeId
    incarnation: Incarnation
    boot_id: BootId
    protocol: int
    store: Store = ()
    attributes: tuple[NodeAttribute, ...] = ()
    epoch_seen: Epoch = Epoch()


class Inventory(Struct, frozen=True, tag=True, kw_only=True):
    """A synced node's report of its services: those `running`, and `broken` ones that could not be stopped completely."""

    incarnation: Incarnation
    running: tuple[ServiceName, ...] = ()
    broken: tuple[ServiceName, ...] = ()
    watchdog_ms: int = 0  # timeout of the node's armed watchdog; 0: none
    newer_config: int = 0  # the configuration version that it offers to the cluster; 0: none
    # Services that are still being probed or stopped. They are in `broken` too.
    pending: tuple[ServiceName, ...] = ()
    resources: dict[ServiceName, tuple[Identity, ...]] = {}  # left by an earlier daemon, possibly running
    manager_stopped: bool = False
    outdated: tuple[ServiceName, ...] = ()  # running services whose pending change stops a resource
    awaits_readiness: bool = False  # as in Member


class FenceResult(Struct, frozen=True, tag=True, kw_only=True):
    """Reports the result of a fencing attempt by the sending node.

    If `giving_back` is set, the victim is off but has yet to be powered on again, and a second report follows.
    """

    victim: NodeId
    generation: int
    number: int
    fenced: bool
    text: str
    runs: tuple[AgentRun, ...] = ()
    took_ms: int = 0
    giving_back: bool = False
    deferral: str = ""  # as in `Victim`


class ConfigStaged(Struct, frozen=True, tag=True, kw_only=True):
    """Reports whether this node has validated and staged the proposed configuration. `text` explains a failure."""

    request: str
    ok: bool
    text: str = ""


class FenceChecked(Struct, frozen=True, tag=True, kw_only=True):
    """Reports the result of this node's fence device check."""

    report: CheckReport


class ConfigWritten(Struct, frozen=True, tag=True, kw_only=True):
    """Reports whether this node has written the configuration to disk."""

    version: int
    ok: bool
    text: str = ""


class NodeVacated(Struct, frozen=True, tag="Vacant", kw_only=True):
    """Reports that a leaving node no longer runs any service."""


class ConfigOfferEnded(Struct, frozen=True, tag="OfferEnded", kw_only=True):
    """The newer configuration that this node started with was not activated, so services need not wait for it."""


class DlmUseReported(Struct, frozen=True, tag=True, kw_only=True):
    """This node is about to start the kernel's lock manager, or has stopped it."""

    in_use: bool


class StuckStopsReported(Struct, frozen=True, tag=True, kw_only=True):
    """Report: the sender cannot stop these instances of a failed database with requires="quorum", or of its followers."""

    services: tuple[ServiceName, ...]


class ManagerReported(Struct, frozen=True, tag=True, kw_only=True):
    """An operator has stopped or started this node's service manager (rgmanager)."""

    stopped: bool


class EpochPersisted(Struct, frozen=True, tag="EpochKept", kw_only=True):
    """Reports that this node has stored the epoch durably."""

    epoch: Epoch


NodeFact = (
    ConfigStaged
    | ConfigWritten
    | ConfigOfferEnded
    | NodeVacated
    | EpochPersisted
    | HealthReported
    | LinksAndMountsReported
    | ManagerReported
    | DlmUseReported
    | RolloutReported
)
WorkFact = (
    ServiceFact | FenceResult | FenceChecked | NodeFact
)  # can be a node's last report before it is lost
Fact = (
    WorkFact
    | StorePersisted
    | EndpointsReported
    | LockFact
    | BarrierFact
    | AttributesWritten
    | ReplicaReported
    | DirectoriesReported
    | Survey
    | ReadinessReported
    | RequestWithdrawn
    | StuckStopsReported
)


class Observation(Struct, frozen=True, tag=True, kw_only=True):
    """A fact that one node observed locally. It is ignored unless the sending incarnation is a member."""

    incarnation: Incarnation
    fact: Fact


class Request(Struct, frozen=True, tag=True, kw_only=True):
    """An operator's request. It is valid only in the view in which it was sent, so a delayed copy has no effect."""

    view_id: int
    request: OperatorRequest
    operator: str = ""  # who asked, from where, by which command
    requester: Requester | None = None  # the parts of `operator`


class Resync(Struct, frozen=True, tag=True, kw_only=True):
    """Announces that the sender's state has diverged. The sender is no longer synced after this entry."""

    view_id: int


class Barrier(Struct, frozen=True, tag=True, kw_only=True):
    """A marker that a node sends to confirm that it has read all earlier entries, or the carrier of a `packed` entry."""

    number: int
    incarnation: Incarnation
    packed: bytes = b""


class Checkpoint(Struct, frozen=True):
    """The digest of the coordinator's state after entry `index`, and the digests of its fields (`part_digests`)."""

    index: int
    digest: str
    parts: tuple[str, ...] = ()


class Decision(Struct, frozen=True, tag=True, kw_only=True):
    """The coordinator's ordered proposals for a view. Each proposal gives its reason in `because`."""

    view_id: int
    now_ms: int
    wall_s: int
    proposals: tuple[Proposal, ...]
    checkpoint: Checkpoint | None = None


Entry = (
    Hello
    | Open
    | Snapshot
    | Inventory
    | Observation
    | Request
    | Resync
    | Barrier
    | Decision
    | StatelessEntry
    | LockMessage
)

ENTRY_BYTES_MAX = 16 * 1024 * 1024  # the largest message that every engine accepts

_decoder: msgspec.json.Decoder[Entry] = msgspec.json.Decoder(Entry, dec_hook=decode_reason_hook)
_encoder = msgspec.json.Encoder(enc_hook=encode_exact_reason)
_previous_encoder = msgspec.json.Encoder(enc_hook=encode_reason)


def encode(entry: Entry, protocol: int = PROTOCOL_VERSION_MIN) -> bytes:
    """Encode an entry as the payload of an engine message. `protocol` is a version that the whole view speaks."""
    if isinstance(entry, Snapshot):  # its joiners must compute the same digest, whoever else is in the view
        protocol = entry.state.protocol
    return (_encoder if protocol > PROTOCOL_VERSION_MIN else _previous_encoder).encode(entry)


def encode_entry_key(entry: Entry) -> bytes:
    """Return a JSON key that identifies an entry.

    Keys are computed at every step, so they omit configurations, which can be megabytes long.
    """
    if isinstance(entry, Request) and isinstance(entry.request, ConfigRequest | HaltRequest):
        return _encoder.encode(("Request", entry.view_id, entry.request.id))
    return encode(entry)


def decode(payload: bytes, bytes_max: int = ENTRY_BYTES_MAX) -> Entry:
    """Decode an engine message. Raises UnreadableError if it is not a valid entry."""
    return from_json(payload, _decoder, bytes_max=bytes_max)
