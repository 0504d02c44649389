"""Advances the record, the election and the promotion scores of each replicated clone. Part of `apply`."""

from collections.abc import Collection, Iterator

from msgspec.structs import replace

from standfast.cluster.entry import Joiner
from standfast.cluster.impairment import list_bypassed_nodes
from standfast.cluster.replicas import record_changes
from standfast.cluster.replicas.clone_view import CloneView, index_replicated_clones
from standfast.cluster.replicas.conditions import (
    describe_async_commits,
    find_promotion_blocker,
    omit_unpromotable_standbys,
    select_fastest_candidates,
    select_slot_holders,
)
from standfast.cluster.replicas.cut_off import elect_after_cut_off, is_primary_cut_off, list_successors
from standfast.cluster.replicas.deposed_primaries import may_be_deposed
from standfast.cluster.replicas.electorates import (
    find_majority_obstacle,
    is_record_durable,
    update_electorates,
)
from standfast.cluster.replicas.forced_promotion import (
    find_forced_copy,
    finish_forces,
    has_force_lapsed,
    is_promotion_abandoned,
)
from standfast.cluster.replicas.promotion_rule import (
    Election,
    elect_by_comparison,
    elect_by_record,
    elect_without_fencing,
    exclude_unproven_logs,
    join_nodes,
    require_recorded_data,
    respect_manual_promotions,
)
from standfast.cluster.replicas.renamed_records import (
    copy_record,
    find_record_heir,
)
from standfast.cluster.replicas.replica_set import DataCopy, ReplicaReported, ReplicaSet, ReplicationRecord
from standfast.cluster.replicas.standby_cluster import list_ready_followers, note_following
from standfast.cluster.replicas.stored_record import (
    RESERVATION_PENDING,
    is_reservation_pending,
    list_absent_nodes,
    load_record,
    make_report_key,
    may_write_record,
    put_replica_set,
    reserve_offset,
    store_record,
)
from standfast.cluster.replication.releases import reset_newer_protocol_fields
from standfast.cluster.roles.role_state import begin_demotion
from standfast.cluster.state import ClusterState
from standfast.cluster.store.durable_store import REPLICATION, StoredRecord, select_kind
from standfast.cluster.store.store_replication import write_record
from standfast.conf.policy_model import ReplicationPolicy
from standfast.ids import NodeId, ServiceName
from standfast.services.state.record import Goal
from standfast.wire.protocol_versions import SAFE_DEFAULTS_SINCE
from standfast.wire.reasons import NO_REASON, ReasonCode
from standfast.wire.replica_agent import ReplicaReport, ReplicaState


def update_replica_sets(state: ClusterState, joiners: Collection[Joiner] = ()) -> ClusterState:
    """Bring all replica sets up to date after a log entry."""
    clones = index_replicated_clones(state.config)
    known = set(state.replicas)
    if joiners:  # cluster.conf may have changed while they were off
        known.update(
            ServiceName(record.name) for record in select_kind(state.store, REPLICATION) if record.value
        )
    heirs = set[ServiceName]()
    for name in sorted(known - clones.keys()):  # its record would become outdated
        if heir := find_record_heir(state, name):
            state = copy_record(state, name, heir, joiners)
            heirs.add(heir)
        kept = {other: replicas for other, replicas in state.replicas.items() if other != name}
        state = write_record(replace(state, replicas=frozendict(kept)), StoredRecord(REPLICATION, name))
    for name in clones:
        if name not in state.replicas or (joiners and name not in heirs):
            state = load_record(state, name, joiners)
        state = reserve_offset(state, name)
        view = CloneView(state, name)
        state = put_replica_set(state, name, _remember_async_commits(state.replicas[name]))
        state = put_replica_set(state, name, _drop_obsolete_entries(state, view))
        if (is_cut_off := is_primary_cut_off(state, view)) != state.replicas[name].is_cut_off:
            state = put_replica_set(state, name, replace(state.replicas[name], is_cut_off=is_cut_off))
        is_minority = bool(find_majority_obstacle(state, state.replicas[name]))
        if may_write_record(state, view) and state.maintenance is None and not is_minority:
            state = _advance_record(state, view)
        state = put_replica_set(state, name, _update_scores(state, view))
        if (finished := finish_forces(state, view)) is not state:  # a force that has failed gives no score
            state = put_replica_set(finished, name, _update_scores(finished, view))
        state = _cancel_unrecorded_promotion(state, view)
    return state


def apply_replica_report(state: ClusterState, fact: ReplicaReported, sender: NodeId) -> ClusterState:
    """Store a copy's report, unless it is outdated."""
    if not is_report_needed(state, fact, sender):
        return state
    replicas = state.replicas[fact.service]
    reports = replicas.reports | {state.name_of(sender): reset_newer_protocol_fields(fact, state.protocol)}
    return put_replica_set(state, fact.service, replace(replicas, reports=reports))


def is_report_needed(state: ClusterState, fact: ReplicaReported, sender: NodeId) -> bool:
    """Return True if a report is current and not yet in the state."""
    replicas, node = state.replicas.get(fact.service), state.name_of(sender)
    if replicas is None or replicas.reports.get(node) == reset_newer_protocol_fields(fact, state.protocol):
        return False
    return fact.key == CloneView(state, fact.service).get_key(replicas, node)


def _cancel_unrecorded_promotion(state: ClusterState, view: CloneView) -> ClusterState:
    """End a promotion or a primary's role, because another record has arrived or absent nodes could act on one.

    A promotion also ends with the force that has caused it, unless the agent may have been called.
    """
    replicas = state.replicas[view.name]
    is_active = view.is_promoting or (view.is_promoted and state.maintenance is None)
    if view.role and is_active and (obstacle := find_majority_obstacle(state, replicas)):
        return begin_demotion(state, view.role, Goal.RELOCATE, obstacle)
    if view.role and is_promotion_abandoned(state, view):
        return begin_demotion(state, view.role, Goal.RELOCATE, ReasonCode.REPLICA_NOT_IN_SYNC())
    is_recorded = replicas.is_verified and replicas.record and replicas.record.primary.node == view.owner
    is_outdated = view.is_promoted and state.maintenance is None and may_be_deposed(state, view)
    if view.role is None or not (view.is_promoting or is_outdated) or is_recorded:
        return state
    return begin_demotion(state, view.role, Goal.RELOCATE, ReasonCode.REPLICA_NOT_IN_SYNC())


def _remember_async_commits(replicas: ReplicaSet) -> ReplicaSet:
    """Note which commits of the recorded primary do not wait for a standby. No decision depends on that."""
    fact = replicas.reports.get(replicas.record.primary.node) if replicas.record else None
    if fact is None or fact.report.state is not ReplicaState.PRIMARY:
        return replicas
    return replace(replicas, async_commits=describe_async_commits(fact.report))


def _drop_obsolete_entries(state: ClusterState, view: CloneView) -> ReplicaSet:
    """Forget the reports of stopped copies, and each reseed whose data have been replaced or promoted."""
    replicas = state.replicas[view.name]
    secondaries = set(view.nodes) - {view.owner}
    reports = {node: fact for node, fact in replicas.reports.items() if node in view.running}
    discards = tuple(
        copy
        for copy in replicas.discards
        if (copy.node in secondaries if state.protocol >= SAFE_DEFAULTS_SINCE else view.is_promoted)
        and (copy.node not in reports or reports[copy.node].report.data_id in ("", copy.data_id))
    )
    return replace(replicas, reports=frozendict(reports), discards=discards)


def _advance_record(state: ClusterState, view: CloneView) -> ClusterState:
    """Store the record that follows from a promotion, a primary found running, or the copies' reports.

    The caller ensures that it may be written, and that maintenance mode is off. A promotion is recorded only for a
    candidate of the current election. An unverified record passes on no guarantee, and a primary found running
    begins without one. A record that claims too much lets a later election lose acknowledged writes; one that
    claims too little makes that election wait for the former primary.
    """
    replicas, owner = state.replicas[view.name], view.owner
    if is_reservation_pending(state, view.name):
        return state
    record, reports = replicas.record, view.select_current_reports(replicas)
    if owner is not None and view.is_promoting and replicas.is_electing and owner in replicas.scores:
        return _record_promotion(state, view, owner)
    is_serving = view.is_promoted and owner in view.running and not may_be_deposed(state, view)
    if (
        owner is not None
        and is_serving
        and not (replicas.is_verified and record and record.primary.node == owner)
    ):
        # It was found running, after maintenance or a restart of the daemons. Its first report completes the record.
        standbys = record.attached if record and record.primary.node == owner else ()
        record = record_changes.begin_term(record, DataCopy(owner, ""), "")
        record = record_changes.change_setting(record, standbys, view.settings)
        return store_record(state, view.name, record, overrides=True)
    if record is None or not replicas.is_verified:
        return state
    if is_serving:
        record = _follow_serving_primary(state, view, record)
    elif replicas.is_electing and reports.keys() - {record.primary.node}:
        record = replace(record, is_sole=False)
    if view.settings.upstream:
        record = note_following(record, view, reports)
    # A record that was read from a disk may be on that disk only.
    is_stored = (
        update_electorates(state, view.name, record) == replicas.record and replicas.version is not None
    )
    return state if is_stored else store_record(state, view.name, record)


def _record_promotion(state: ClusterState, view: CloneView, owner: str) -> ClusterState:
    """Store the record that names the elected copy on `owner` as the primary."""
    replicas = state.replicas[view.name]
    record, reports = replicas.record, view.select_current_reports(replicas)
    # Without fencing, a primary is replaceable only after a barrier on its new timeline.
    if record is not None and (not replicas.is_verified or view.requires_quorum):
        record = replace(record, standbys=(), guaranteed=0, is_sole=False)
    forced = find_forced_copy(state, view.name)
    is_forced = forced is not None and forced.node == owner
    if record is not None and has_force_lapsed(state, view.name):  # the copy has won a comparison
        record = replace(record, is_provisional=False)
    record = record_changes.record_promotion(record, owner, reports, view.settings)
    record = record_changes.add_to_history(record, reports[owner], state.wall_s, is_forced=is_forced)
    return store_record(state, view.name, record, overrides=not replicas.is_verified)


def _follow_serving_primary(
    state: ClusterState, view: CloneView, record: ReplicationRecord
) -> ReplicationRecord:
    """Return the record with the primary's last report, and with the standbys for which its commits should wait."""
    replicas = state.replicas[view.name]
    reports = view.select_current_reports(replicas)
    record = replace(record, is_provisional=False)
    if record.primary.node in reports:
        record = record_changes.apply_primary_report(record, replicas.reports[record.primary.node])
        record = record_changes.record_branch(record, reports[record.primary.node])
    selected = record_changes.select_standbys(record, replicas.reports, view.running, view.settings)
    selected = [copy for copy in selected if copy not in replicas.discards]
    selected = omit_unpromotable_standbys(selected, replicas.reports, view.settings)
    if not replicas.is_cut_off:
        record = record_changes.change_setting(record, selected, view.settings)
    return record


def _update_scores(state: ClusterState, view: CloneView) -> ReplicaSet:
    """Return the replica set with its durability, election and promotion scores brought up to date.

    An election begins only when the primary role has no possible host. It changes the report key, because a position
    measured earlier may lack the last writes. During it, exactly the candidates have a score: force, replay speed,
    `nosync`, reseeds and slots only rank them. A score for any other copy could promote stale data.
    """
    replicas = state.replicas[view.name]
    if not replicas.is_durable and replicas.version and is_record_durable(state, replicas):
        replicas = replace(replicas, is_durable=True)
    is_vacant = view.role is not None and view.owner is None and not view.role.may_run_on
    is_electing = is_vacant and state.maintenance is None
    if is_electing != replicas.is_electing:
        replicas = replace(replicas, is_electing=is_electing, key=make_report_key(state))
    followers = replicas.record.followers if replicas.record else ()
    ready = tuple(copy.node for copy in _list_caught_up(replicas, view) if copy in followers)
    replicas = replace(replicas, ready_followers=ready)
    if not is_electing:
        return replace(replicas, scores=frozendict(_score_for_switchover(replicas, view)), obstacle=NO_REASON)
    if view.settings.upstream:
        return _update_standby_cluster(state, replicas, view)
    election, record = hold_election(state, replicas, view), replicas.record
    forced = find_forced_copy(state, view.name)
    reports = view.select_current_reports(replicas)
    discarded = {copy.node for copy in replicas.discards}  # an operator suspects these data
    trusted = [node for node in election.candidates if node not in discarded] or election.candidates
    fastest: Collection[str] = select_fastest_candidates(trusted, reports, view.settings.max_lag)
    fastest = [node for node in fastest if node not in view.settings.nosync] or fastest
    fastest = select_slot_holders(fastest, reports, record.primary.node if record else "")
    scores = {node: int(node in fastest) for node in election.candidates}
    if forced and forced.node in scores:
        scores[forced.node] = 2
    return replace(replicas, scores=frozendict(scores), obstacle=election.obstacle)


def _update_standby_cluster(state: ClusterState, replicas: ReplicaSet, view: CloneView) -> ReplicaSet:
    """Return the replica set with its complete copies as the scores. They matter only while no site has a primary."""
    reports = {node: fact.report for node, fact in replicas.reports.items()}
    has_primary = any(report.upstream for report in reports.values())
    complete = () if has_primary else hold_election(state, replicas, view).candidates
    return replace(
        replicas,
        scores=frozendict(dict.fromkeys(complete, 0)),
        ready_followers=list_ready_followers(view, reports),
        obstacle=ReasonCode.REPLICA_HAS_UPSTREAM(),
    )


def hold_election(state: ClusterState, replicas: ReplicaSet, view: CloneView) -> Election:
    """Return the copies that may be promoted, or the reason to wait.

    No other partition may be able to write a record, and every running copy that is not frozen must have reported
    in this election. Without a verified record that identifies the database, and after a lapsed force or an
    upstream, all copies are compared. Only the asynchronous policy accepts a loss, and not while the former primary
    is expected to report. A wrong candidate loses acknowledged writes; a wrong obstacle prolongs the outage.

    A copy whose node cannot run agents is not awaited if the others prove that they have every acknowledged write.
    """
    if not may_write_record(state, view):
        return Election(
            (), ReasonCode.PROMOTION_AWAITS_FENCING(node=state.name_of(state.fence.victims[0].nodeid))
        )
    if obstacle := find_majority_obstacle(state, replicas):
        return Election((), obstacle)
    record, reports = replicas.record, view.select_current_reports(replicas)
    silent = [node for node in view.running if node not in reports and not view.copies[node].frozen]
    if not set(silent).issubset(list_bypassed_nodes(state)):
        return Election((), ReasonCode.REPLICA_AWAITS_POSITIONS(nodes=join_nodes(silent)))
    expected = silent + _list_returning_copies(state, view, reports)
    if record and record.has_followed:
        record = None
    is_compared = not (replicas.is_verified and record and record.identity) or has_force_lapsed(
        state, view.name
    )
    if record is None or is_compared:
        election = elect_by_comparison(_list_compared_nodes(state, replicas, view), reports)
    elif replicas.is_cut_off:
        election = elect_after_cut_off(record, reports, requires_quorum=view.requires_quorum)
    elif view.requires_quorum:
        election = elect_without_fencing(record, reports)
    else:
        accepts_loss = view.settings.policy is ReplicationPolicy.ASYNC and record.primary.node not in expected
        election = elect_by_record(record, reports, accepts_loss=accepts_loss and not silent)
    if record and view.settings.policy is not ReplicationPolicy.ASYNC:
        narrow = require_recorded_data if is_compared else exclude_unproven_logs
        election = narrow(election, record, reports)
    if election.obstacle and expected:
        return Election((), ReasonCode.REPLICA_AWAITS_POSITIONS(nodes=join_nodes(expected)))
    if election.candidates and is_reservation_pending(state, view.name):
        return Election((), RESERVATION_PENDING)
    if record:
        return respect_manual_promotions(election, record, reports)
    return election


def _list_returning_copies(
    state: ClusterState, view: CloneView, reports: dict[str, ReplicaReport]
) -> list[str]:
    """Return the nodes whose copies will report a position later: they are replaying their log, or restarting."""
    expected = [node for node, report in reports.items() if report.state is ReplicaState.RECOVERING]
    stuck = {name for member in state.members for name in member.stuck_stops}
    expected += [
        node
        for node, copy in view.copies.items()
        if copy.intent and node not in reports and copy.name not in stuck
    ]
    return expected


def _list_compared_nodes(state: ClusterState, replicas: ReplicaSet, view: CloneView) -> set[str]:
    """Return the nodes that an election without a usable record waits for.

    Without fencing, that includes a removed node, which may still be the primary. It also includes every absent node,
    because one without a copy may have been the primary in a record that the members have lost.
    """
    record, nodes = replicas.record, set(view.nodes)
    if record and record.electorates:
        nodes.update(copy.node for copy in (record.primary, *record.attached))
    if view.requires_quorum and not replicas.is_verified:
        nodes.update(list_absent_nodes(state))
    return nodes


def _score_for_switchover(replicas: ReplicaSet, view: CloneView) -> dict[str, int]:
    """Score the copies that can be expected to win the election after a demotion."""
    record = replicas.record
    if view.owner is None or record is None or record.primary.node != view.owner:
        return {}
    if replicas.is_cut_off:
        return dict.fromkeys((view.owner, *list_successors(replicas, record)), 1)
    ready = (
        copy
        for copy in _list_caught_up(replicas, view)
        if copy in record.standbys and copy in record.wait_for
    )
    return {view.owner: 1} | {copy.node: 1 for copy in ready}


def _list_caught_up(replicas: ReplicaSet, view: CloneView) -> Iterator[DataCopy]:
    """Yield the healthy copies that stream from the primary within the lag limit."""
    own = replicas.reports.get(view.owner or "")
    for link in () if own is None else own.report.links:
        if (fact := replicas.reports.get(link.node)) and fact.report.state is ReplicaState.STREAMING:
            copy, lag = DataCopy(link.node, fact.report.data_id), link.lag + fact.report.replay_lag
            if lag <= view.settings.max_lag and find_promotion_blocker(fact.report) is None:
                yield copy
