"""A replicated clone with an `upstream`: it has no primary, and every copy follows the primary of another site.

The two sites are independent clusters that share only the database's log. No copy is writable, so there is no barrier,
and no failover within the site.

A planned switch of sites loses no acknowledged write, for these reasons:

1. The active site gets an upstream. The scheduler then demotes its primary, and promotes no other copy.
2. The usual election is held nevertheless. By the promotion rule, its candidates have every acknowledged write, and no
   further one is acknowledged. Their orders say `is_complete`, and their agents let the other site see that.
3. The other site is promoted only if one of its copies contains the log of a complete copy (wire/upstream_sites.py).

A site in the middle of a failover has no primary either, but no complete copy.

Once a copy has streamed from the upstream's primary, the record no longer says which copy is the most advanced. It is
marked with `has_followed`, and the election after the removal of the upstream compares all copies, as the first one does.

Part of `apply`.
"""

from msgspec.structs import replace

from standfast.cluster.replicas.clone_view import CloneView
from standfast.cluster.replicas.promotion_rule import Reports
from standfast.cluster.replicas.replica_set import ReplicationRecord
from standfast.wire.replica_agent import ReplicaReport, ReplicaState


def is_following(report: ReplicaReport) -> bool:
    """Return True if a copy streams from the primary of an upstream."""
    return report.state is ReplicaState.STREAMING and report.upstream is not None


def list_ready_followers(view: CloneView, reports: Reports) -> tuple[str, ...]:
    """Return the nodes whose copies stream from the upstream's primary within the lag limit."""
    return tuple(
        node
        for node, report in sorted(reports.items())
        if report.upstream and is_following(report)
        if report.upstream.lag + report.replay_lag <= view.settings.max_lag
    )


def note_following(record: ReplicationRecord, view: CloneView, reports: Reports) -> ReplicationRecord:
    """Return the record without a guarantee once a copy follows the upstream, whose data may have been restored since."""
    if not any(map(is_following, reports.values())):
        return record
    return replace(
        record,
        identity=view.settings.upstream_identity,
        has_followed=True,
        standbys=(),
        guaranteed=0,
        is_sole=False,
    )
