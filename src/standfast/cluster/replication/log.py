"""Processes the ordered log: enters views, and applies messages to the session and the replicated state in order."""

from itertools import zip_longest
from typing import assert_never

from msgspec.structs import replace

from standfast.cluster import apply as folding
from standfast.cluster.directories.ownership import update_directories
from standfast.cluster.entry import (
    Barrier,
    Decision,
    Entry,
    Hello,
    Inventory,
    Observation,
    Open,
    Request,
    Resync,
    Snapshot,
)
from standfast.cluster.locks.table import LockMessage
from standfast.cluster.proposal import Evict, Kill, Refuse, Tick
from standfast.cluster.replicas.replica_state import update_replica_sets
from standfast.cluster.replication.feature_level import find_config_feature_level
from standfast.cluster.replication.ledger_sharing_entries import LedgerPage, LedgerRequested
from standfast.cluster.replication.query_entries import (
    ClockReported,
    ClockRequested,
    LeaseGranted,
    LeaseRequested,
    PeerAnswered,
    PeerAsked,
    SupportPage,
    SupportRequested,
)
from standfast.cluster.replication.releases import get_min_protocol_for_type
from standfast.cluster.replication.replica import (
    BufferedEntry,
    Session,
    build_hello,
    compute_compatible_log_position,
    detect_checkpoint_divergence,
    discard_diverged_state,
    get_coordinator,
)
from standfast.cluster.replication.view_opening import choose_founder, open_view, receive_hello, try_open_view
from standfast.cluster.state import ClusterState
from standfast.cluster.store.stored_decisions import merge_joiner_stores, record_changes
from standfast.ids import NodeId
from standfast.membership.view import View
from standfast.wire.protocol_versions import CLUSTER_TOO_OLD, PREVIOUS_RELEASE, PROTOCOL_VERSION_MIN

CHECKPOINT_ENTRIES = 64  # the number of entries between two state digests
CHECKPOINTS_KEPT = 8


def on_view(session: Session, view: View, local_ms: int) -> tuple[Session, tuple[Entry, ...]]:
    """Enter a new view. If nodes have joined, all members exchange Hellos first; otherwise they continue immediately."""
    first = session.view is None
    synced = tuple(n for n in session.synced if n in view.members)
    session = replace(
        session,
        view=view,
        quorate=None,
        synced=synced,
        position=0,
        unreadable=(),
        backlog=(),
        since_ms=local_ms,
        deciding=False,
        snapshots=(),
        open_sent=False,
        pending_votes=(),
        verdicts=(),
        provisional=None,
    )
    if first or view.joined:
        session = replace(session, opened=False, hellos=())
        return session, (build_hello(session),)
    session = replace(session, hellos=tuple(h for h in session.hellos if h.nodeid in view.members))
    if session.opened:
        return session, ()
    # A Hello that was in flight during the view change belongs to the previous view, and all nodes ignore it.
    is_heard = any(h.nodeid == session.me.nodeid for h in session.hellos)
    return try_open_view(session), () if is_heard else (build_hello(session),)


def on_message(session: Session, sender: NodeId, entry: Entry, local_ms: int) -> Session:
    """Process the next message of the ordered log."""
    if isinstance(entry, LockMessage):  # the lock manager receives these, and they have no log position
        return session
    unreadable = _count_unreadable_per_protocol(session.unreadable, entry)
    session = replace(session, position=session.position + 1, unreadable=unreadable)
    view = session.view
    assert view is not None
    match entry:
        case Observation() | Decision() | Inventory() | Request() | Snapshot():
            session = _handle_expulsions(session, entry)
            if session.refused:
                return session
            if session.state is not None:
                return _apply_entry(session, sender, entry, local_ms)
            kept = (*session.backlog, BufferedEntry(session.position, sender, entry, session.unreadable))
            session = replace(session, backlog=kept)
            return (
                _handle_snapshot(session, sender, entry, local_ms) if isinstance(entry, Snapshot) else session
            )
        case Hello():
            return receive_hello(session, sender, entry)
        case Open():
            if entry.view_id == view.view_id and not session.opened:
                return open_view(session, frozenset(entry.nodes))
            return session
        case Resync():
            return _mark_unsynced(session, sender) if entry.view_id == view.view_id else session
        case Barrier():
            mine = sender == session.me.nodeid and entry.incarnation == session.me.incarnation
            return replace(session, barrier=max(session.barrier, entry.number)) if mine else session
        case (
            LedgerRequested()
            | LedgerPage()
            | SupportRequested()
            | SupportPage()
            | PeerAsked()
            | PeerAnswered()
            | LeaseRequested()
            | LeaseGranted()
            | ClockRequested()
            | ClockReported()
        ):
            return session  # these entries do not change the state
        case _:
            assert_never(entry)


def _count_unreadable_per_protocol(counts: tuple[int, ...], entry: Entry) -> tuple[int, ...]:
    """Count the entry for each protocol version that cannot read it."""
    match entry:
        case Observation():
            since = get_min_protocol_for_type(entry.fact)
        case Decision():
            since = max(map(get_min_protocol_for_type, entry.proposals), default=PROTOCOL_VERSION_MIN)
        case Request():
            since = get_min_protocol_for_type(entry.request)
        case _:
            since = get_min_protocol_for_type(entry)
    if since == PROTOCOL_VERSION_MIN:
        return counts
    return tuple(map(sum, zip_longest(counts, (1,) * (since - 1), fillvalue=0)))


def create_resync_entries(session: Session) -> tuple[Session, tuple[Entry, ...]]:
    """Return the entries that this node must send to be synced again: a Resync if its state diverged, and a new Hello."""
    entries: list[Entry] = []
    if session.diverged:
        assert session.view is not None
        entries.append(Resync(view_id=session.view.view_id))
        session = replace(discard_diverged_state(session), greet=True)
    if session.greet:
        session = replace(session, greet=False)
        entries.append(build_hello(session))
    return session, tuple(entries)


def _mark_unsynced(session: Session, sender: NodeId) -> Session:
    """Note that a node has discarded its state and needs a snapshot, even if it already received one in this view."""
    lives = {h.incarnation for h in session.hellos if h.nodeid == sender}
    return replace(
        session,
        synced=tuple(n for n in session.synced if n != sender),
        snapshots=tuple(incarnation for incarnation in session.snapshots if incarnation not in lives),
    )


def _handle_expulsions(session: Session, entry: Entry) -> Session:
    """Process the proposals of a decision that expel a node. They apply even to a node that is not synced."""
    if not isinstance(entry, Decision) or session.view is None or entry.view_id != session.view.view_id:
        return session
    for proposal in entry.proposals:
        if isinstance(proposal, Tick) and 0 < proposal.protocol < PROTOCOL_VERSION_MIN:
            # A coordinator of the previous release admits an older node, whose rules this release lacks.
            text = f"a node with a release before {PREVIOUS_RELEASE} is joining; upgrade that node, then start this one"
            session = replace(session, refused=text)
        if isinstance(proposal, Kill) and proposal.incarnation == session.me.incarnation:
            session = replace(session, killed=str(proposal.because))
        if isinstance(proposal, (Refuse, Evict)):
            if proposal.incarnation == session.me.incarnation:
                if isinstance(proposal, Refuse):
                    session = replace(session, refused=_explain_refusal(session, str(proposal.because)))
                else:
                    session = replace(session, evicted=str(proposal.because))
            elif isinstance(proposal, Refuse):
                note = f"node {proposal.nodeid} is refused: {proposal.because}"
                session = replace(session, notes=(*session.notes, note))
            if isinstance(proposal, Refuse):
                session = replace(
                    session, hellos=tuple(h for h in session.hellos if h.incarnation != proposal.incarnation)
                )
    return session


def _explain_refusal(session: Session, text: str) -> str:
    """Add what keeps this node out of a cluster with an earlier release, which cannot name it."""
    others = [hello.protocol for hello in session.hellos if hello.nodeid != session.me.nodeid]
    if any(protocol < PROTOCOL_VERSION_MIN for protocol in others):
        return f"{text}; {CLUSTER_TOO_OLD}"
    required = find_config_feature_level(session.config)
    if all(protocol >= required.level for protocol in others):
        return text
    return f"{text}; on this node {required.reason}, so undo that or upgrade the other nodes first"


def _handle_snapshot(session: Session, sender: NodeId, snapshot: Snapshot, local_ms: int) -> Session:
    """Handle a snapshot on a node without state: install it if this node is a joiner, otherwise note who is synced."""
    view = session.view
    assert view is not None
    if snapshot.view_id != view.view_id or not session.opened:
        return session
    if sender != (min(session.synced) if session.synced else choose_founder(session)):
        return session
    if not session.evicted and any(j.incarnation == session.me.incarnation for j in snapshot.joiners):
        return _install_snapshot(session, snapshot, local_ms)
    joined = {j.nodeid for j in snapshot.joiners if j.nodeid in view.members}
    return replace(session, synced=tuple(sorted({*session.synced, *joined})))


def _install_snapshot(session: Session, snapshot: Snapshot, local_ms: int) -> Session:
    """Adopt a snapshot's state and apply the buffered entries that follow its log position."""
    required = find_config_feature_level(session.config)
    protocol = min(snapshot.state.protocol, *(joiner.protocol for joiner in snapshot.joiners))
    # A founder ignores a `protocol_min` above its own version.
    if protocol < PROTOCOL_VERSION_MIN:
        return replace(session, refused=CLUSTER_TOO_OLD)
    if protocol < required.level:
        text = (
            f"the cluster speaks protocol version {protocol}, but this node requires version {required.level}"
        )
        return replace(session, refused=f"{text} because {required.reason}; upgrade the other nodes")
    backlog = session.backlog
    session = replace(
        session, state=snapshot.state, synced=snapshot.synced, backlog=(), anchor_ms=local_ms, checkpoints=()
    )
    if not snapshot.synced:
        return _admit_joiners(session, snapshot, local_ms)
    for delivered in backlog:
        if compute_compatible_log_position(delivered, snapshot.state, snapshot.joiners) > snapshot.as_of:
            session = _apply_entry(session, delivered.sender, delivered.entry, local_ms)
    return session


def _apply_entry(session: Session, sender: NodeId, entry: Entry, local_ms: int) -> Session:
    """Apply an entry to the state if it is valid at this log position."""
    state, view = session.state, session.view
    assert state is not None
    assert view is not None
    begun = session.opened and state.begun_view == view.view_id
    match entry:
        case Observation() if begun:
            folded = folding.apply_observation(state, entry, sender)
        case Decision() if (
            session.opened and entry.view_id == view.view_id and sender == get_coordinator(session)
        ):
            session = detect_checkpoint_divergence(session, entry.checkpoint)
            folded = folding.apply_decision(state, entry, sender)
            mine = sender == session.me.nodeid
            session = replace(session, anchor_ms=local_ms, deciding=session.deciding and not mine)
        case Decision() if entry.view_id == view.view_id and sender == session.me.nodeid:
            return replace(session, deciding=False)
        case Snapshot() if begun and entry.view_id == view.view_id and sender == get_coordinator(session):
            return _admit_joiners(session, entry, local_ms)
        case Inventory() if begun:
            folded = folding.apply_inventory(state, entry, sender)
        case Request() if begun and entry.view_id == view.view_id:
            folded = folding.enqueue_operator_request(state, entry)
        case _:
            return session
    return _commit_state(session, update_directories(update_replica_sets(record_changes(state, folded))))


def _admit_joiners(session: Session, snapshot: Snapshot, local_ms: int) -> Session:
    assert session.state is not None
    assert session.view is not None
    folded = folding.admit_snapshot_joiners(session.state, snapshot)
    folded = merge_joiner_stores(record_changes(session.state, folded), snapshot.joiners)
    folded = update_directories(update_replica_sets(folded, snapshot.joiners))
    joined = {j.nodeid for j in snapshot.joiners if j.nodeid in session.view.members}
    synced = tuple(sorted({*session.synced, *joined}))
    return _commit_state(replace(session, synced=synced, anchor_ms=local_ms), folded)


def _commit_state(session: Session, state: ClusterState) -> Session:
    checkpoints = session.checkpoints
    if state.index % CHECKPOINT_ENTRIES == 0:
        checkpoints = (*checkpoints, (state.index, state))[-CHECKPOINTS_KEPT:]
    return replace(
        session,
        state=state,
        checkpoints=checkpoints,
        epoch_seen=state.current_epoch,
        config=state.config,
        document=state.document,
    )
