"""Opens a view once all Hellos have arrived or timed out, and selects the surviving state or the cluster's founder."""

from collections import Counter
from operator import attrgetter

from msgspec.structs import replace

from standfast.cluster.entry import Hello, Joiner, Lineage, Open, Snapshot, SplitSummary
from standfast.cluster.explanation.takeover_forecast import list_retained_services
from standfast.cluster.maintenance.requests import read_stored_maintenance
from standfast.cluster.replication.epoch import proves_no_later_epoch
from standfast.cluster.replication.initial_state import create_initial_state
from standfast.cluster.replication.replica import Session, get_quorum_votes
from standfast.cluster.replication.two_node_merge import list_spared_instances, rank_by_clients
from standfast.cluster.state import PROTOCOL_VERSION
from standfast.cluster.store.durable_store import REPLICATION, UNVERIFIED, merge_stores
from standfast.cluster.store.restart_records import is_daemon_restart
from standfast.cluster.store.stored_decisions import find_cleanly_stopped_nodes, restore_at_cluster_formation
from standfast.cluster.store.stored_nodes import find_omitted_nodes, index_stored_nodes
from standfast.ids import NodeId
from standfast.membership.quorum import (
    Ballot,
    ExpectedVotesSet,
    MembersChanged,
    apply_quorum_event,
    is_durable_majority,
)

OPEN_WAIT_MS = 3_000  # the timeout for a member's Hello

_nodeid = attrgetter("nodeid")


def receive_hello(session: Session, sender: NodeId, hello: Hello) -> Session:
    """Record a node's Hello, and open the view if it was the last one missing."""
    assert session.view is not None
    if hello.view_id != session.view.view_id or hello.nodeid != sender:
        return session
    others = [h for h in session.hellos if h.nodeid != sender]
    session = replace(session, hellos=tuple(sorted((*others, hello), key=_nodeid)))
    return session if session.opened else try_open_view(session)


def try_open_view(session: Session) -> Session:
    """Open the view if all its members have sent a Hello."""
    assert session.view is not None
    announced = frozenset(map(_nodeid, session.hellos))
    return open_view(session, announced) if announced.issuperset(session.view.members) else session


def open_view(session: Session, nodes: frozenset[NodeId]) -> Session:
    """Open the view and select the best lineage. Nodes with any other lineage discard their state."""
    session = _resolve_cluster_name_conflict(replace(session, opened=True, spared=()), nodes)
    announced = [h for h in _list_own_cluster_hellos(session) if h.nodeid in nodes]
    with_state = [(h.nodeid, h.lineage) for h in announced if h.lineage is not None]
    if not with_state:
        return _discard_state(session, "the cluster was formed again without this node")
    lineages = [lineage for _, lineage in with_state]
    sizes = {
        lineage: lineages.count(lineage)
        for lineage in set(lineages)
        if _is_latest_lineage(lineage, announced)
    }
    latest = [(nodeid, lineage) for nodeid, lineage in with_state if lineage in sizes]
    if not latest:
        return _discard_state(session, "the latest cluster state was lost with the nodes that held it")
    is_pair = all(h.two_node for h in announced)
    splits = {h.nodeid: h.split for h in announced if is_pair and h.split is not None}
    best = _choose_lineage(latest, sizes, announced, splits)
    winners = tuple(sorted(nodeid for nodeid, lineage in with_state if lineage == best))
    if session.me.nodeid in winners:
        return replace(session, synced=winners)
    state = session.state
    session = replace(session, synced=winners, state=None, checkpoints=())
    if state is None:
        return session
    if winners[0] in splits:
        session = replace(session, spared=list_spared_instances(state, session.me.nodeid, splits[winners[0]]))
    elif not state.config.two_node:
        session = replace(session, spared=tuple(sorted(list_retained_services(state, session.me.nodeid))))
    if state.current_epoch == best.epoch:
        note = "this node missed the last entries of its view and is being resynchronized"
        return replace(session, greet=True, notes=(*session.notes, note))
    return replace(session, evicted="the cluster continued without this node")


def _discard_state(session: Session, because: str) -> Session:
    """Return the session of a view in which no state continues. A node that had one is evicted."""
    evicted = session.evicted if session.state is None else because
    return replace(session, synced=(), state=None, checkpoints=(), evicted=evicted)


def _choose_lineage(
    latest: list[tuple[NodeId, Lineage]],
    sizes: dict[Lineage, int],
    announced: list[Hello],
    splits: dict[NodeId, SplitSummary],
) -> Lineage:
    """Return the lineage that continues. Every node of the view must choose the same one."""
    # If two partitions both continued, the one with the later view had a majority that was unaware of the other.
    _, best = max(
        latest,
        key=lambda pair: (
            splits.get(pair[0], SplitSummary()).is_in_maintenance,
            splits.get(pair[0], SplitSummary()).has_fenced_dependent,  # the loser then offers a newer file
            _rank_lineage_by_config_version(pair[1], announced),
            rank_by_clients(pair[0], splits),
            splits.get(pair[0], SplitSummary()).started,
            _has_services_to_keep(pair[1], announced),
            _has_more_than_copies(pair[1], announced),
            pair[1].epoch,
            pair[1].index,
            sizes[pair[1]],
            -pair[0],
        ),
    )
    return best


def create_open_entry_on_timeout(session: Session, local_ms: int) -> Open | None:
    """Return the entry that opens a view despite missing Hellos, if the timeout has expired and this node must send it."""
    if session.opened or session.open_sent or session.view is None or not session.quorate:
        return None
    if local_ms - session.since_ms < OPEN_WAIT_MS:
        return None
    announced = tuple(h.nodeid for h in session.hellos)
    if session.me.nodeid not in announced or session.me.nodeid != min(announced):
        return None
    if not is_durable_majority(get_quorum_votes(session), announced):
        return None
    return Open(view_id=session.view.view_id, nodes=announced)


def create_founding_snapshot(session: Session, wall_s: int) -> Snapshot | None:
    """Return the snapshot that founds the cluster, if no node has a state and this node is the founder.

    The view must be quorate. See `choose_founder` for how the node is chosen.
    """
    view = session.view
    if view is None or not session.opened or session.synced or session.state is not None:
        return None
    if (
        not session.quorate
        or session.evicted
        or session.snapshots
        or session.me.nodeid != choose_founder(session)
    ):
        return None
    hellos = _list_own_cluster_hellos(session)
    epoch = 1 + max(h.epoch_seen.number for h in hellos)
    listed = {n.nodeid: n.name for n in session.config.nodes}
    own = [h for h in _select_compatible_nodes(hellos) if listed.get(h.nodeid) == h.name]
    ballot = _choose_founding_votes(session, own)
    if not is_durable_majority(ballot, {h.nodeid for h in own}):
        # The engine also counts daemons of other clusters, which know nothing of this cluster's decisions.
        return None
    admitted = [h for h in own if _can_accept_snapshot(h)]
    stores = [hello.store for hello in own]
    state = create_initial_state(
        session.config,
        session.document,
        epoch=epoch,
        by=session.me.nodeid,
        view_id=view.view_id,
        present=frozenset(h.nodeid for h in admitted),
        ballot=ballot,
        wall_s=wall_s,
        clean=find_cleanly_stopped_nodes(session.config, ballot, own) - set(view.members),
        omitted=find_omitted_nodes(session.config, own),
        was_stopping=session.me.was_stopping and len(own) == 1,
        may_run_services=is_daemon_restart(stores)
        or read_stored_maintenance(merge_stores(stores)) is not None,
    )
    state = restore_at_cluster_formation(state, stores)
    return Snapshot(
        view_id=view.view_id,
        as_of=session.position,
        joiners=tuple(
            Joiner(
                nodeid=h.nodeid,
                incarnation=h.incarnation,
                boot_id=h.boot_id,
                protocol=h.protocol,
                attributes=h.attributes,
                # The stores are merged already, but for these records it matters which nodes have them.
                store=tuple(r for r in h.store if r.kind in (REPLICATION, UNVERIFIED)),
            )
            for h in admitted
        ),
        synced=(),
        state=state,
        now_ms=0,
        wall_s=wall_s,
    )


def choose_founder(session: Session) -> NodeId | None:
    """Return the node that creates the initial state: the one with the newest configuration, then the latest epoch.

    Two files can have the same version; the nodes with the latest epoch hold the one that the cluster acknowledged.
    Remaining ties go to an unedited file, then the most common content, then the lowest node id.

    Return None if the best node must restart first. Waiting for it ensures that an acknowledged update is not lost.
    """
    hellos = _list_own_cluster_hellos(session)
    capable = _select_compatible_nodes(hellos)
    if any(h.arbiter or 2 * sum(other.votes for other in capable) > h.votes_total for h in capable):
        hellos = capable
    copies = Counter(h.config_digest for h in hellos if h.config_digest)
    newest = max(
        hellos,
        key=lambda h: (
            h.config_version,
            h.epoch_seen,
            not h.config_edited,
            copies[h.config_digest],
            _can_accept_snapshot(h),
            -h.nodeid,
        ),
        default=None,
    )
    return newest.nodeid if newest is not None and _can_accept_snapshot(newest) else None


def _select_compatible_nodes(hellos: tuple[Hello, ...]) -> tuple[Hello, ...]:
    """Return the nodes that reach the highest feature level that any of them requires, of those that this release has."""
    level = max((h.protocol_min for h in hellos if h.protocol_min <= PROTOCOL_VERSION), default=0)
    return tuple(h for h in hellos if h.protocol >= level)


def _rank_lineage_by_config_version(lineage: Lineage, announced: list[Hello]) -> int:
    """Rank a lineage by config_version after a two-node split, because the newer version may have been acknowledged."""
    if not all(h.two_node for h in announced):
        return 0
    return max(h.config_version for h in announced if h.lineage == lineage)


def _resolve_cluster_name_conflict(session: Session, nodes: frozenset[NodeId]) -> Session:
    """Choose which cluster stays if several share one engine. The others' nodes are refused, and all report the conflict.

    A cluster with a state wins, then the one with more votes, then the one with the lowest node id.
    """
    announced = [h for h in session.hellos if h.nodeid in nodes]
    if all(h.cluster == session.me.cluster for h in announced):
        return session
    rank = {
        name: (
            any(h.lineage is not None for h in announced if h.cluster == name),
            sum(h.votes for h in announced if h.cluster == name),
            -min(h.nodeid for h in announced if h.cluster == name),
        )
        for name in {h.cluster for h in announced}
    }
    stays = max(rank, key=lambda name: rank[name], default=session.me.cluster)
    for hello in announced:
        if hello.cluster == session.me.cluster:
            continue
        text = (
            f'node "{hello.name}" (id {hello.nodeid}) belongs to cluster "{hello.cluster}", '
            f'this node to cluster "{session.me.cluster}"'
        )
        if stays != session.me.cluster:
            return replace(
                session,
                refused=f"{text}; use a separate engine for each cluster, or correct the cluster name",
            )
        session = replace(session, notes=(*session.notes, f"{text}: it is refused"))
    return session


def _list_own_cluster_hellos(session: Session) -> tuple[Hello, ...]:
    return tuple(h for h in session.hellos if h.cluster == session.me.cluster)


def _is_latest_lineage(lineage: Lineage, announced: list[Hello]) -> bool:
    """Return True if no later state can exist: half of the votes hold this lineage or remember no later epoch.

    A majority stores an epoch before any service starts in it, and every majority overlaps every half. The total number
    of votes is taken from the holders of the state, because other nodes may have another cluster's file. A node without
    a stored epoch (new or diskless) is not counted as a witness.

    With an arbiter, votes prove nothing. A node that still holds the state was not fenced, so no other node can have
    started its services, unless a node that is present remembers a later epoch.
    """
    holders = [h for h in announced if h.lineage == lineage]
    if any(h.arbiter for h in holders):
        return any(h.two_node for h in holders) or not any(
            h.epoch_seen.number and not proves_no_later_epoch(h.epoch_seen, lineage.epoch)
            for h in announced
            if h not in holders
        )
    vouching = [h for h in announced if h in holders or proves_no_later_epoch(h.epoch_seen, lineage.epoch)]
    # Operators may have lowered the holders' vote total. A node that remembers a later epoch shows that more votes have
    # counted since, so half of the highest known total is required.
    is_superseded = any(h not in vouching and h.epoch_seen.number for h in announced)
    counting = announced if is_superseded else holders
    return 2 * sum(h.votes for h in vouching) >= max(h.votes_total for h in counting)


def _has_services_to_keep(lineage: Lineage, announced: list[Hello]) -> bool:
    """Return True if, after a two-node split, this lineage's node runs services that should not be interrupted.

    The peer may have started later and been waiting ever since. A newer configuration on the peer takes precedence.
    """
    if not all(h.two_node for h in announced):
        return False
    newest = max(h.config_version for h in announced)
    return any(h.serves and h.config_version == newest for h in announced if h.lineage == lineage)


def _has_more_than_copies(lineage: Lineage, announced: list[Hello]) -> bool:
    """Return True if, after a two-node split, this lineage's node runs a primary or an ordinary service."""
    if not all(h.two_node for h in announced):
        return False
    return any(h.serves_alone for h in announced if h.lineage == lineage)


def _can_accept_snapshot(hello: Hello) -> bool:
    """Return True if the node has no state and can accept a snapshot."""
    return hello.lineage is None and not hello.restarting


def _choose_founding_votes(session: Session, hellos: list[Hello]) -> Ballot:
    """Return the configured votes, or those to which an operator had lowered them before the daemons restarted.

    corosync keeps lowered expected votes, and refuses a value that would cost it quorum. If these nodes are no majority
    without them, no cluster could form, and the services that are still running would stay unmanaged.
    """
    ballot, expected = get_quorum_votes(session), session.engine_expected_votes
    present = tuple(sorted(hello.nodeid for hello in hellos))
    if is_durable_majority(ballot, present) or not 0 < expected < ballot.expected:
        return ballot
    # corosync also expects too few votes if nodes were added to cluster.conf while it was running.
    known = index_stored_nodes(session.store)
    if not is_daemon_restart([session.store]) or any(node.name not in known for node in session.config.nodes):
        return ballot
    ballot = apply_quorum_event(ballot, MembersChanged(present))
    return apply_quorum_event(ballot, ExpectedVotesSet(session.me.nodeid, expected))
