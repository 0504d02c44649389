"""The transitions of a replication record, which says where the acknowledged writes of a replicated database are.

A stale copy does not know that it is stale, so the cluster keeps this record (`ReplicationRecord` in replica_set.py).
This file keeps it true, stored_record.py finds the newest one, and promotion_rule.py elects a primary by it.

Invariant: every acknowledged write is on `primary`, and on at least `guaranteed` of `standbys`.

That pair is the *guarantee*. The record also has the primary's *setting*: a commit waits for `wait_count` of `wait_for`.
They are separate because the record and the server cannot change at the same instant.

Why it holds. Each change of the setting takes three steps:

1. `change_setting` weakens the guarantee to what is true under both the old and the new setting: the smaller count,
   of the union of both sets of standbys.
2. The primary is given the new setting only once that record is durable. No election can then use a record that does
   not cover a setting which the primary has had.
3. The primary passes a *barrier*: the setting is in effect, and enough of its standbys have confirmed all earlier
   writes. Only then does `apply_primary_report` make the setting the guarantee.

A failure between any two steps leaves a record that is true, and at worst claims too little. An election then waits for
more copies than necessary, but loses nothing. Every promotion begins a new *term*. If it promotes another copy, the
record guarantees only that copy's data, and is durable before the copy becomes writable.

Example, with the primary a, sync_standbys="1" and replication="degrade":

    event                          setting     guarantee
    b is in sync                   1 of b      1 of b
    c has caught up                1 of b, c   1 of b, c   (from now on, a write may be on c alone)
    b is lost                      1 of c      1 of b, c   (an earlier write may be on b alone)
    barrier                        1 of c      1 of c
    c is lost                      none        none        (recorded before a commits alone)
    c returns, and has caught up   1 of c      none        (c may still lack the last writes)
    barrier                        1 of c      1 of c

With replication="strict", the count never falls. After c is lost, commits block, and the guarantee stays "1 of c".
With replication="async", `guaranteed` is always 0.
"""

from collections.abc import Collection, Mapping

from msgspec.structs import replace

from standfast.cluster.replicas.promotion_rule import Reports
from standfast.cluster.replicas.replica_set import DataCopy, ReplicaReported, ReplicationRecord
from standfast.conf.policy_model import Replication, ReplicationPolicy
from standfast.wire.control.replicas import Promotion
from standfast.wire.replica_agent import ReplicaReport, ReplicaState
from standfast.wire.replica_logs import contains_log, has_final_position

PROMOTIONS_MAX = 16  # in a record's history
SUPERSEDED_MAX = 16  # a copy that has missed more declarations needs a manual reseed


def begin_term(last: ReplicationRecord | None, primary: DataCopy, identity: str) -> ReplicationRecord:
    """Return a record that guarantees only the primary's data."""
    record = ReplicationRecord(identity=identity, term=1, primary=primary)
    if last is None:
        return record
    return replace(
        record,
        term=last.term + 1,
        revision=last.revision,
        epoch_offset=last.epoch_offset,
        promotions=last.promotions,
        superseded=last.superseded,
    )


def declare_primary(last: ReplicationRecord | None, primary: DataCopy, identity: str) -> ReplicationRecord:
    """Return the record in which only `primary` holds the database. `identity` must be new."""
    record = begin_term(last, primary, identity)
    superseded = (*record.superseded, last.identity) if last and last.identity else record.superseded
    return replace(record, is_forced=True, superseded=superseded[-SUPERSEDED_MAX:])


def add_to_history(
    record: ReplicationRecord, report: ReplicaReport, time_s: int, *, is_forced: bool
) -> ReplicationRecord:
    """Return the record with the promotion of its primary, which made `report`, added to the history."""
    promotion = Promotion(
        term=record.term,
        node=record.primary.node,
        time_s=time_s,
        timeline=report.history[-1].name,
        position=report.position,
        is_forced=is_forced,
    )
    return replace(record, promotions=(*record.promotions, promotion)[-PROMOTIONS_MAX:])


def record_promotion(
    last: ReplicationRecord | None, node: str, reports: Reports, settings: Replication
) -> ReplicationRecord:
    """Return the record that must be durable before the elected copy on `node` is promoted."""
    own = reports[node]
    followers = [
        DataCopy(name, report.data_id)
        for name, report in reports.items()
        if name != node and has_final_position(report) and contains_log(own, report)
    ]
    record = begin_term(last, DataCopy(node, own.data_id), own.identity)
    if last is not None and last.primary == record.primary:
        record = replace(last, term=record.term, is_forced=False, branch=None, has_followed=False)
    return change_setting(record, followers, settings)


def change_setting(
    record: ReplicationRecord, standbys: Collection[DataCopy], settings: Replication
) -> ReplicationRecord:
    """Return the record in which the primary is to use these standbys. It waits for none in `nosync`.

    The guarantee must hold under both settings, because the primary may still use the old one. `guaranteed`
    therefore never grows here, and while it is positive, `standbys` includes the old and the new ones. Otherwise an
    election could overlook the only standby that has a write.
    """
    record = replace(
        record, followers=tuple(sorted(copy for copy in standbys if copy.node in settings.nosync))
    )
    standbys = [copy for copy in standbys if copy.node not in settings.nosync]
    record = replace(record, wait_for=tuple(sorted(standbys)), is_sole=record.is_sole and not standbys)
    if settings.policy is ReplicationPolicy.ASYNC:
        kept = tuple(copy for copy in record.standbys if copy in standbys)
        return replace(record, wait_count=0, guaranteed=0, standbys=kept)
    count = settings.sync_standbys
    if settings.policy is ReplicationPolicy.DEGRADE:
        count = min(count, len(standbys))
    guaranteed = min(record.guaranteed, count)
    holders = tuple(sorted({*record.standbys, *standbys})) if guaranteed else ()
    return replace(record, wait_count=count, guaranteed=guaranteed, standbys=holders)


def apply_primary_report(record: ReplicationRecord, fact: ReplicaReported) -> ReplicationRecord:
    """Return the record after a report that the primary has made under this revision.

    Only a passed barrier makes the setting the guarantee: before it, the standbys may lack earlier writes, and
    promoting one would lose them. A synchronous setting that has drifted cancels the guarantee.
    """
    report = fact.report
    if report.state is not ReplicaState.PRIMARY:
        return record
    # A primary has all acknowledged writes while it runs, even if its agent has had to issue a new `data_id`.
    is_renamed = report.identity == record.identity and report.data_id not in ("", record.primary.data_id)
    if not record.identity or is_renamed:
        return replace(
            record, identity=report.identity, primary=replace(record.primary, data_id=report.data_id)
        )
    if report.has_drifted and record.wait_count:
        return replace(record, standbys=(), guaranteed=0)
    if not report.has_passed_barrier or len(record.wait_for) < record.wait_count:
        return record
    return replace(
        record, standbys=record.wait_for, guaranteed=record.wait_count, is_sole=not record.wait_for
    )


def record_branch(record: ReplicationRecord, report: ReplicaReport) -> ReplicationRecord:
    """Return the record with its primary's branch. That waits for the barrier, which changes the record anyway."""
    is_known = report.state is ReplicaState.PRIMARY and report.has_passed_barrier and len(report.history) > 1
    return replace(record, branch=report.history[-1]) if is_known else record


def select_standbys(
    record: ReplicationRecord,
    facts: Mapping[str, ReplicaReported],
    running: Collection[str],
    settings: Replication,
) -> list[DataCopy]:
    """Return the standbys that the primary should use.

    A standby is not dropped merely because it has stopped streaming: that is also the first sign of a failed primary.
    """
    own = facts.get(record.primary.node)
    if own is None or own.report.state is not ReplicaState.PRIMARY:
        return list(record.attached)
    lags = {link.node: link.lag for link in own.report.links}
    selected = [copy for copy in record.attached if copy.node in running and copy.node not in facts]
    for node, fact in facts.items():
        report, copy = fact.report, DataCopy(node, fact.report.data_id)
        is_close = lags.get(node, own.report.position - report.position) <= settings.max_lag
        if report.state is ReplicaState.UNKNOWN:
            copy = next((old for old in record.attached if old.node == node), copy)
        if copy in record.attached:
            is_selected = is_close or settings.policy is not ReplicationPolicy.ASYNC
        else:
            is_streaming = report.state is ReplicaState.STREAMING and node in lags
            is_selected = is_streaming and is_close and report.identity == record.identity
        if is_selected:
            selected.append(copy)
    return [copy for copy in selected if copy.node not in own.lost]
