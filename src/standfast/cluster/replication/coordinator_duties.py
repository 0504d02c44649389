"""The coordinator's duties: opening views, founding the cluster, deciding, and sending snapshots to joining nodes."""

from msgspec.structs import replace

from standfast.cluster import decide as policy
from standfast.cluster.entry import Decision, Entry, Snapshot
from standfast.cluster.replication.replica import (
    Session,
    cluster_now_ms,
    compute_compatible_log_position,
    get_compatible_checkpoint,
    get_coordinator,
    has_epoch_begun,
    update_checkpoint_digest,
)
from standfast.cluster.replication.view_opening import create_founding_snapshot, create_open_entry_on_timeout
from standfast.cluster.services.scheduler_input import update_context_cache
from standfast.services.defects import SCHEDULING, DefectBoundary


def run_coordinator_step(session: Session, local_ms: int, wall_s: int) -> tuple[Session, tuple[Entry, ...]]:
    """Return the updated session and the entries that this node must send as coordinator or founder of a quorate view."""
    entries: list[Entry] = []
    if (opened := create_open_entry_on_timeout(session, local_ms)) is not None:
        entries.append(opened)
        session = replace(session, open_sent=True)
    if (founded := create_founding_snapshot(session, wall_s)) is not None:
        entries.append(founded)
        session = replace(session, snapshots=tuple(j.incarnation for j in founded.joiners))
    if get_coordinator(session) == session.me.nodeid:
        session, more = _coordinate(session, local_ms, wall_s)
        entries.extend(more)
    return session, tuple(entries)


def _coordinate(session: Session, local_ms: int, wall_s: int) -> tuple[Session, list[Entry]]:
    """Return the session and the coordinator's next entries: a decision, and a snapshot for joiners.

    At most one decision is in flight, because a second would be made on a state that lacks the first. A snapshot
    waits until the epoch has begun and the protocol suits the joiners. It must name the log position of its state,
    or a joiner would skip or repeat entries and diverge.
    """
    state, view = session.state, session.view
    assert state is not None
    assert view is not None
    now_ms = cluster_now_ms(session, local_ms)
    coordinator_view = policy.CoordinatorView(
        view_id=view.view_id,
        members=view.members,
        hosts=view.hosts,
        hung=view.hung,
        may_take_over=not session.me.probes_network or session.connected_view == view.view_id,
        synced=session.synced,
        hellos=tuple([h for h in session.hellos if h.cluster == session.me.cluster]),
    )
    entries: list[Entry] = []
    if not session.deciding:
        services = None if has_epoch_begun(session) else session.services
        if has_epoch_begun(session):
            with DefectBoundary(SCHEDULING):
                services = update_context_cache(state, now_ms, session.services)
        session = replace(session, services=services)
        proposals = policy.decide(state, coordinator_view, session.me.nodeid, now_ms, services)
        if proposals:
            session = update_checkpoint_digest(session)
            decision = Decision(
                view_id=view.view_id,
                now_ms=now_ms,
                wall_s=wall_s,
                proposals=proposals,
                checkpoint=get_compatible_checkpoint(session),
            )
            entries.append(decision)
            session = replace(session, deciding=True)
    if has_epoch_begun(session) and session.synced != view.members:
        joiners = tuple(
            j for j in policy.list_joiners(state, coordinator_view) if j.incarnation not in session.snapshots
        )
        if joiners and policy.choose_protocol(state, coordinator_view) == state.protocol:
            entries.append(
                Snapshot(
                    view_id=view.view_id,
                    as_of=compute_compatible_log_position(session, state, joiners),
                    joiners=joiners,
                    synced=session.synced,
                    state=state,
                    now_ms=now_ms,
                    wall_s=wall_s,
                )
            )
            session = replace(session, snapshots=(*session.snapshots, *(j.incarnation for j in joiners)))
    return session, entries
