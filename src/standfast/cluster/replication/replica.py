"""One node's replica of the ordered log: its view, the synced nodes, the state, and any order to exit or resync.

It is updated by log entries (log.py) and by the opening of a view (view_opening.py).
"""

from msgspec import Struct, field
from msgspec.structs import replace

from standfast.cluster.entry import Checkpoint, Entry, Hello, Joiner, Lineage, SplitSummary
from standfast.cluster.replication.epoch import Epoch
from standfast.cluster.replication.feature_level import find_config_feature_level, find_required_feature_level
from standfast.cluster.replication.two_node_merge import summarize_split
from standfast.cluster.services.scheduler_input import SchedulerContextCache
from standfast.cluster.state import (
    PROTOCOL_VERSION,
    ClusterState,
    ExpectedRequest,
    Outcome,
    compute_field_digests,
    digest,
    digest_document,
)
from standfast.cluster.store.durable_store import Store
from standfast.conf.instances import is_copy
from standfast.conf.model import Cluster
from standfast.ids import BootId, Incarnation, NodeId, ServiceName
from standfast.membership.quorum import Ballot, count_electorate_votes
from standfast.membership.view import View
from standfast.membership.votes import allows_minority_quorum, build_vote_table
from standfast.wire.attributes import NodeAttribute
from standfast.wire.protocol_versions import PROTOCOL_VERSION_MIN


class Identity(Struct, frozen=True, kw_only=True):
    """This node's identity and startup facts for one run of its daemon."""

    cluster: str
    nodeid: NodeId
    name: str
    incarnation: Incarnation
    boot_id: BootId
    epoch_seen: Epoch = Epoch()  # the last epoch that this machine remembers from earlier runs
    store: Store = ()  # the durable store as this daemon found it
    watchdog_ms: int = 0  # the watchdog timeout; 0: no watchdog
    release: str = ""  # the package release that this daemon runs
    inherits: bool = False  # an earlier daemon of this boot has left services that may run
    manager_stopped: bool = False  # its service manager was stopped when this daemon started
    was_stopping: bool = False  # an earlier daemon took part in a full stop, and did not see its end
    probes_network: bool = False  # it takes over from an unfenced peer only after a NetworkConfirmed event
    config_edited: bool = False  # it started with other content than it had archived under that version
    attributes: tuple[
        NodeAttribute, ...
    ] = ()  # its transient attributes, from an earlier daemon of this boot


class BufferedEntry(Struct, frozen=True):
    """A message of the current view that is buffered until this node has a state to apply it to."""

    position: int
    sender: NodeId
    entry: Entry
    unreadable: tuple[int, ...] = ()  # `Session.unreadable` after this message


class Session(Struct, frozen=True, kw_only=True):
    """A node's knowledge from the ordered log. `state` is None until the node is synced.

    `position` counts the messages of the current view. `quorate` is None until the engine has reported quorum for this
    view. `since_ms` is the local time at which the view began, and `anchor_ms` the local time at which cluster time was
    last received.
    """

    me: Identity
    config: Cluster
    document: str
    store: Store = ()  # this node's own copy of the durable store
    view: View | None = None
    quorate: bool | None = None
    opened: bool = False
    hellos: tuple[Hello, ...] = ()
    synced: tuple[NodeId, ...] = ()
    state: ClusterState | None = None
    position: int = 0
    unreadable: tuple[int, ...] = ()  # how many messages protocol version 1, 2, ... cannot read
    backlog: tuple[BufferedEntry, ...] = ()
    since_ms: int = 0
    anchor_ms: int = 0
    deciding: bool = False  # a Decision of this node is in flight
    snapshots: tuple[Incarnation, ...] = ()  # joiners that got a snapshot from this node in this view
    open_sent: bool = False
    services: SchedulerContextCache | None = None  # the coordinator's cached input to service policy
    checkpoints: tuple[tuple[int, ClusterState], ...] = ()
    fingerprint: tuple[ClusterState, Checkpoint] | None = None  # the last checkpoint digest computed
    epoch_seen: Epoch | None = None  # the last epoch of this daemon run
    barrier: int = 0  # the number of this node's last delivered barrier
    connected_view: int | None = None  # the view of the last NetworkConfirmed event
    connected_ms: int = 0  # the local time of that event
    spared: tuple[ServiceName, ...] = ()  # the local instances that keep running if this node is evicted
    # Expected-votes requests and their outcomes in a view without quorum; see inquorate.py.
    pending_votes: tuple[ExpectedRequest, ...] = field(default=(), name="pleas")
    verdicts: tuple[Outcome, ...] = ()
    provisional: Ballot | None = None  # the resulting votes while no node has a state
    engine_expected_votes: int = 0  # by which the engine last found this node quorate; 0 if unknown
    # Reasons why this node must exit, restart or resync; empty if there is none.
    refused: str = ""
    evicted: str = ""
    killed: str = ""
    diverged: str = ""
    greet: bool = False  # send another Hello, because this node has discarded its state
    notes: tuple[str, ...] = ()  # messages that have not been logged yet


def get_coordinator(session: Session) -> NodeId | None:
    """Return the coordinator, which is the synced member with the lowest id, or None if this node is not synced."""
    if session.state is None or not session.opened or not session.synced:
        return None
    return min(session.synced)


def has_epoch_begun(session: Session) -> bool:
    """Return True if this node has applied the start of the current view's epoch."""
    view, state = session.view, session.state
    return view is not None and state is not None and session.opened and state.begun_view == view.view_id


def get_quorum_votes(session: Session) -> Ballot:
    """Return the votes from the replicated state, or from the local configuration if this node has no state."""
    if session.state is not None:
        return session.state.ballot
    return session.provisional or Ballot(table=build_vote_table(session.config))


def cluster_now_ms(session: Session, local_ms: int) -> int:
    """Return the current cluster time: the last value received plus the local time elapsed since."""
    assert session.state is not None
    return session.state.now_ms + max(0, local_ms - session.anchor_ms)


def get_last_epoch(session: Session) -> Epoch:
    """Return this node's last epoch, from the current daemon run or else from its disk."""
    return session.me.epoch_seen if session.epoch_seen is None else session.epoch_seen


def build_hello(session: Session) -> Hello:
    """Return this node's Hello for the current view."""
    assert session.view is not None
    me, state = session.me, session.state
    lineage = None if state is None else Lineage(state.current_epoch, state.index, digest(state))
    required = (
        find_config_feature_level(session.config) if state is None else find_required_feature_level(state)
    )
    owned = [] if state is None else [record.name for record in state.services if record.owner == me.nodeid]
    return Hello(
        view_id=session.view.view_id,
        cluster=me.cluster,
        nodeid=me.nodeid,
        name=me.name,
        incarnation=me.incarnation,
        boot_id=me.boot_id,
        protocol=PROTOCOL_VERSION,
        protocol_min=required.level,
        epoch_seen=get_last_epoch(session),
        config_version=session.config.config_version,
        votes=dict(get_quorum_votes(session).table.votes).get(me.nodeid, 0),
        votes_total=count_electorate_votes(get_quorum_votes(session)),
        arbiter=allows_minority_quorum(session.config),
        two_node=session.config.two_node,
        lineage=lineage,
        serves=bool(owned),
        serves_alone=not all(map(is_copy, owned)),
        split=None if state is None else _summarize_own_split(session, state),
        restarting=bool(session.evicted),
        release=me.release,
        store=session.store if state is None else (),
        config_digest=digest_document(session.document) if state is None else "",
        config_edited=me.config_edited and state is None,
        attributes=me.attributes if session.epoch_seen is None else (),
    )


def _summarize_own_split(session: Session, state: ClusterState) -> SplitSummary | None:
    """Return this node's summary for a two-node merge, as of the beginning of the current view."""
    me, connected_for_ms = session.me, None
    if me.probes_network:
        is_confirmed = session.connected_view == state.begun_view
        connected_for_ms = max(0, session.since_ms - session.connected_ms) if is_confirmed else 0
    now_ms = cluster_now_ms(session, session.since_ms)
    return summarize_split(state, me.nodeid, now_ms, inherits=me.inherits, connected_for_ms=connected_for_ms)


def has_all_hellos(session: Session) -> bool:
    """Return True if this node has a Hello from every node in the view. That of a refused node does not count."""
    members = () if session.view is None else session.view.members
    return bool(members) and {hello.nodeid for hello in session.hellos}.issuperset(members)


def find_common_protocol(session: Session) -> int:
    """Return the highest protocol version that every node in the view supports, if it can become a member.

    While a Hello is missing, that is the oldest version that the cluster admits.
    """
    members = () if session.view is None else session.view.members
    hello_count, lowest = 0, 0
    for hello in session.hellos:  # at most one per node; a plain loop, because this runs at every step
        if hello.nodeid in members:
            hello_count += 1
            if hello_count == 1 or hello.protocol < lowest:
                lowest = hello.protocol
    return max(lowest, PROTOCOL_VERSION_MIN) if hello_count == len(members) else PROTOCOL_VERSION_MIN


def compute_compatible_log_position(
    at: Session | BufferedEntry, state: ClusterState, joiners: tuple[Joiner, ...]
) -> int:
    """Return a message's position as the oldest release present counts it, excluding messages that it cannot read."""
    oldest = min((state.protocol, *(joiner.protocol for joiner in joiners)))
    return at.position - (at.unreadable[oldest - 1] if 0 < oldest <= len(at.unreadable) else 0)


def is_last_member(session: Session) -> bool:
    """Return True if no other member remains in the view, not counting members whose daemon has restarted."""
    if session.view is None or session.state is None:
        return True
    incarnations = {hello.nodeid: hello.incarnation for hello in session.hellos}
    return all(
        m.nodeid == session.me.nodeid
        or m.nodeid not in session.view.members
        or incarnations.get(m.nodeid, m.incarnation) != m.incarnation
        for m in session.state.members
    )


def update_checkpoint_digest(session: Session) -> Session:
    """Compute and cache the digest of the latest checkpoint state."""
    return _cache_digest(session, *session.checkpoints[-1]) if session.checkpoints else session


def get_checkpoint_digest(session: Session) -> Checkpoint | None:
    """Return the cached checkpoint digest, or None if there is none or the checkpoints were discarded."""
    return None if session.fingerprint is None or not session.checkpoints else session.fingerprint[1]


def get_compatible_checkpoint(session: Session) -> Checkpoint | None:
    """Return the cached checkpoint digest, unless it covers fields that a newly joined older node has dropped."""
    taken = session.fingerprint
    return (
        None
        if taken is None or taken[0].protocol > find_common_protocol(session)
        else get_checkpoint_digest(session)
    )


def detect_checkpoint_divergence(session: Session, theirs: Checkpoint | None) -> Session:
    """Mark the session as diverged if its state differs from the coordinator's checkpoint at the same log position."""
    if theirs is None:
        return session
    state = next((state for index, state in session.checkpoints if index == theirs.index), None)
    if state is None:
        return session
    session = _cache_digest(session, theirs.index, state)
    ours = get_checkpoint_digest(session)
    if ours is None or ours.digest == theirs.digest:
        return session
    parts = zip(ClusterState.__struct_fields__, ours.parts, theirs.parts, strict=False)
    named = ", ".join(name for name, mine, other in parts if mine != other) or "unknown"
    text = f"the state after entry {theirs.index} differs from the coordinator's in these fields: {named}"
    return replace(session, diverged=text)


def _cache_digest(session: Session, index: int, state: ClusterState) -> Session:
    """Compute a state's digest unless it is already cached. The cost is proportional to the size of the state."""
    if session.fingerprint is not None and session.fingerprint[0] is state:
        return session
    return replace(
        session, fingerprint=(state, Checkpoint(index, digest(state), compute_field_digests(state)))
    )


def discard_diverged_state(session: Session) -> Session:
    """Discard a diverged state, so that this node receives a new snapshot from the nodes that remain synced."""
    others = tuple(n for n in session.synced if n != session.me.nodeid)
    return replace(session, state=None, synced=others, diverged="", checkpoints=(), backlog=())
