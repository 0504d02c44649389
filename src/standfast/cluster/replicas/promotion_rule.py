"""The promotion rule: which copies are known to hold every acknowledged write.

The replication record says that every acknowledged write is on its primary, and on at least w (`guaranteed`) of its n
`standbys` (record_changes.py). It does not say on which, and that can differ from write to write.

Invariant: a candidate of an election has every acknowledged write. Only replication="async" and an operator's force
accept a loss.

Why it holds:

1. No further write is acknowledged. An election begins only after the primary has stopped or been fenced, and counts
   only positions that were measured after that (`_update_scores` in replica_state.py).
2. The recorded primary answers, or r recorded standbys do, with r + w > n. Then fewer than w are missing, so each write
   is on a copy that has answered. A copy that was wiped, seeded or rewound has a new `data_id`, and does not count.
3. A candidate's log contains the logs of all those copies. That compares histories as well as positions, because a
   copy that is further along another branch lacks writes. If no copy contains them all, there is no candidate.

Example. The primary a has been fenced. Its standbys are b, at position 100, and c, at 120.

- With w = 1, and c off: 1 + 1 > 2 is false, so the election waits. The writes up to 120 may have been acknowledged.
- With w = 1, and both answering: c is the only candidate.
- With w = 2, and c off: 1 + 2 > 2, so b is promoted. Nothing after 100 can have been acknowledged.
- With w = 0, as after a degraded primary has run alone, the record has no standbys, and the election waits for a.

Each premise that can be missing has its own function, and `hold_election` in replica_state.py chooses among them:

- With requires="quorum", the old primary may still be running, so 1 needs another reason: r standbys with r + w > n have
  *detached* from it, and the rest are too few to confirm a commit (`elect_without_fencing`).
- If the record may not be the newest (stored_record.py), it is not used to select candidates. Every copy must answer,
  and the candidate must contain them all (`elect_by_comparison`).

The remaining rules only remove candidates, for data that was changed outside the cluster's control.
"""

from collections.abc import Collection, Iterable, Mapping

from msgspec import Struct

from standfast.cluster.replicas.replica_set import DataCopy, ReplicationRecord
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode
from standfast.wire.replica_agent import ReplicaReport, ReplicaState
from standfast.wire.replica_logs import contains_log, has_final_position

Reports = Mapping[str, ReplicaReport]
"""By node. All were measured after the last primary had stopped, or was fenced or released."""

_WITHOUT_DATA = (ReplicaState.EMPTY, ReplicaState.SEEDING, ReplicaState.REWINDING)


class Election(Struct, frozen=True):
    """The nodes whose copies may be promoted, or the reason why there are none."""

    candidates: tuple[str, ...] = ()
    obstacle: Reason = NO_REASON


def has_enough_standbys(record: ReplicationRecord, present: Collection[DataCopy]) -> bool:
    """Return True if every acknowledged write is on at least one of the recorded standbys that are present."""
    return sum(copy in present for copy in record.standbys) + record.guaranteed > len(record.standbys)


def elect_by_record(record: ReplicationRecord, reports: Reports, *, accepts_loss: bool) -> Election:
    """Apply the rule to the newest record. With `accepts_loss`, any one recorded standby is enough.

    The recorded primary must answer, or so many standbys that each acknowledged write is on one of them. A copy
    answers only with the recorded `data_id`, because replaced files prove nothing. Any copy that contains the logs
    of all those is a candidate. Accepting one answer too few loses the writes that only the absent copies have.
    """
    answers = _index_answers(record, reports)
    known = [copy for copy in (record.primary, *record.standbys) if copy in answers]
    if record.primary in answers or has_enough_standbys(record, answers) or (accepts_loss and known):
        return _select_most_advanced(reports, [copy.node for copy in known])
    if missing := [copy.node for copy in record.standbys if copy not in answers]:
        return Election(
            (), ReasonCode.REPLICA_AWAITS_STANDBYS(node=record.primary.node, nodes=join_nodes(missing))
        )
    return Election((), ReasonCode.REPLICA_AWAITS_PRIMARY(node=record.primary.node))


def elect_without_fencing(record: ReplicationRecord, reports: Reports) -> Election:
    """Apply the rule although the recorded primary may still be running.

    Unless it answers as a standby, so many recorded standbys must have detached that the rest cannot confirm a
    commit. Counting one that is still attached loses the writes that it confirms after its report.
    """
    election, answers = elect_by_record(record, reports, accepts_loss=False), _index_answers(record, reports)
    detached = [copy for copy, report in answers.items() if report.is_detached]
    if election.obstacle or record.primary in answers or has_enough_standbys(record, detached):
        return election
    attached = (copy.node for copy in record.standbys if copy in answers and copy not in detached)
    return Election(
        (), ReasonCode.REPLICA_AWAITS_DETACH(node=record.primary.node, nodes=join_nodes(attached))
    )


def elect_by_comparison(nodes: Collection[str], reports: Reports) -> Election:
    """Apply the rule without a usable record: all copies must answer, and one must contain all the others."""
    with_data = [node for node in nodes if node not in reports or reports[node].state not in _WITHOUT_DATA]
    if missing := [
        node for node in with_data if node not in reports or not has_final_position(reports[node])
    ]:
        # A copy that has answered may lack a position only because its peer is absent.
        absent = [node for node in missing if node not in reports]
        return Election((), ReasonCode.REPLICA_AWAITS_ALL(nodes=join_nodes(absent or missing)))
    return (
        _select_most_advanced(reports, with_data) if with_data else Election((), ReasonCode.REPLICA_NO_DATA())
    )


def exclude_unproven_logs(election: Election, record: ReplicationRecord, reports: Reports) -> Election:
    """Remove the candidates outside the record that are ahead of all recorded ones on the same branch.

    The recorded candidates have every acknowledged write, so the excess holds none. It may not even be the primary's
    log: a copy that was writable without a promotion has a larger position on the same branch, but lacks writes.
    """
    named = {record.primary, *record.standbys, *record.attached}
    recorded = [
        reports[node] for node in election.candidates if DataCopy(node, reports[node].data_id) in named
    ]

    def is_unproven(report: ReplicaReport) -> bool:
        is_same_branch = any(other.history[-1] == report.history[-1] for other in recorded)
        return is_same_branch and not any(contains_log(other, report) for other in recorded)

    candidates = tuple(node for node in election.candidates if not is_unproven(reports[node]))
    return Election(candidates, election.obstacle)


def require_recorded_data(election: Election, record: ReplicationRecord, reports: Reports) -> Election:
    """Reject the result of a comparison that lacked the only copies to which the record attributes every write.

    The recorded primary was erased, or dropped from the configuration while no daemon could refuse that. The record
    may be outdated, but only a later branch or another database shows that it is.
    """
    answers = _index_answers(record, reports)
    if any(copy.node == record.primary.node for copy in answers) or has_enough_standbys(record, answers):
        return election
    winners = [reports[node] for node in election.candidates]
    if not winners or any(
        report.identity != record.identity or record.branch in report.history[:-1] for report in winners
    ):
        return election
    return elect_by_record(record, reports, accepts_loss=False)


def respect_manual_promotions(election: Election, record: ReplicationRecord, reports: Reports) -> Election:
    """Keep only the candidates that contain the logs of the copies that have left the recorded branch.

    Somebody has promoted a copy by hand. The record knows nothing of its writes, which would otherwise be discarded.
    """
    unrecorded = {node: report for node, report in reports.items() if record.branch in report.history[:-1]}
    if not (unrecorded and election.candidates):
        return election
    if recovering := [node for node, report in unrecorded.items() if report.state is ReplicaState.RECOVERING]:
        return Election((), ReasonCode.REPLICA_AWAITS_POSITIONS(nodes=join_nodes(recovering)))
    required = [node for node, report in unrecorded.items() if has_final_position(report)]
    found = _select_most_advanced(reports, required).candidates if required else election.candidates
    if candidates := tuple(node for node in election.candidates if node in found):
        return Election(candidates)
    return Election((), ReasonCode.REPLICA_DIVERGED(nodes=join_nodes((*required, *election.candidates))))


def join_nodes(nodes: Iterable[str]) -> str:
    """Format node names for a message."""
    return ", ".join(sorted(set(nodes)))


def _index_answers(record: ReplicationRecord, reports: Reports) -> dict[DataCopy, ReplicaReport]:
    return {
        DataCopy(node, report.data_id): report
        for node, report in reports.items()
        if has_final_position(report) and report.identity == record.identity
    }


def _select_most_advanced(reports: Reports, required: Collection[str]) -> Election:
    """Return the copies with a final position whose logs contain those of all `required` nodes.

    `required` must not be empty, or every such copy qualifies. Histories are compared as well as positions: a copy
    that is further along another branch lacks writes, and its promotion would discard them.
    """
    candidates = tuple(
        node
        for node, report in sorted(reports.items())
        if has_final_position(report) and all(contains_log(report, reports[other]) for other in required)
    )
    return Election(
        candidates, NO_REASON if candidates else ReasonCode.REPLICA_DIVERGED(nodes=join_nodes(required))
    )
