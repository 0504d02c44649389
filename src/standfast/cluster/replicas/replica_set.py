"""The replicated state of a clone with `replication`. Nodes are given by name."""

from msgspec import Struct

from standfast.cluster.store.durable_store import RecordVersion
from standfast.ids import NodeId, ServiceName
from standfast.wire.control.replicas import ChangeReplica, Promotion
from standfast.wire.reasons import NO_REASON, Reason
from standfast.wire.replica_agent import Branch, ReplicaReport

Electorate = tuple[tuple[str, int], ...]
"""The name and the votes of each node."""


class DataCopy(Struct, frozen=True, order=True):
    """The data on one node. After a wipe, seed or rewind it is another DataCopy."""

    node: str
    data_id: str


class ReplicationRecord(Struct, frozen=True, kw_only=True):
    """The durable record. Every acknowledged write is on `primary` and on at least `guaranteed` of `standbys`.

    In asynchronous replication, `guaranteed` is 0 and `standbys` are those within the lag limit.
    """

    identity: str = ""
    term: int = 0
    revision: int = 0
    primary: DataCopy
    standbys: tuple[DataCopy, ...] = ()
    guaranteed: int = 0
    # The primary's setting, which becomes the guarantee at the next barrier.
    wait_for: tuple[DataCopy, ...] = ()
    wait_count: int = 0
    is_sole: bool = False  # no other copy can be promoted before the primary's node has stored a newer record
    is_forced: bool = False  # an operator has chosen `primary`, which is not promoted yet
    epoch_offset: int = 0  # added to the epoch in the record's version
    promotions: tuple[Promotion, ...] = ()  # for display; the latest ones, oldest first
    superseded: tuple[str, ...] = ()  # identities that declarations have replaced; such copies are reseeded
    # These would be in `wait_for` but for `nosync`. No guarantee relies on them.
    followers: tuple[DataCopy, ...] = ()
    # With requires="quorum": the nodes of former primaries that have not been seen as standbys since.
    deposed: tuple[str, ...] = ()
    branch: Branch | None = None  # the one that `primary` writes to, once it has passed a barrier
    # With requires="quorum": the votes in cluster.conf, and after a change the earlier ones until this is durable.
    electorates: tuple[Electorate, ...] = ()
    # A force has chosen `primary`, which has not been seen promoted yet. See forced_promotion.py.
    is_provisional: bool = False
    # The copies have since streamed from an upstream, so any of them may be the most advanced. See standby_cluster.py.
    has_followed: bool = False

    @property
    def attached(self) -> tuple[DataCopy, ...]:
        """The secondaries that have caught up with the primary, and have not been dropped since."""
        return (*self.wait_for, *self.followers)


class ReplicaReported(Struct, frozen=True, tag=True, kw_only=True):
    """Report: the result of a `replicate` call that began under the assignment `key`."""

    service: ServiceName  # the clone
    key: str
    report: ReplicaReport
    lost: tuple[str, ...] = ()  # standbys that have been disconnected from this primary for too long


class ReplicaRequest(Struct, frozen=True, tag=True, kw_only=True):
    """An operator's request for a forced promotion, a reseed or a declaration."""

    id: str
    asked_by: NodeId
    change: ChangeReplica


class ReplicaSet(Struct, frozen=True, kw_only=True):
    """What the cluster knows about the copies of one clone."""

    record: ReplicationRecord | None = None
    witnesses: tuple[NodeId, ...] = ()  # nodes that have contributed a record and have never lost theirs
    is_verified: bool = False  # no absent node can have acted on a newer record
    version: RecordVersion | None = None  # of the record, once this cluster state has written it
    store_index: int = 0  # of that write, or of a later reservation of an offset
    is_durable: bool = False
    is_electing: bool = False  # the primary has stopped, or was released under requires="quorum"
    key: str = ""  # changes with the record and with `is_electing`, which outdates all reports
    reports: frozendict[str, ReplicaReported] = frozendict()  # the last one of each running copy
    discards: tuple[DataCopy, ...] = ()  # to be reseeded
    scores: frozendict[str, int] = frozendict()
    ready_followers: tuple[str, ...] = ()  # the record's followers within the lag limit, which have no score
    is_cut_off: bool = False  # neither clients nor standbys reach the primary, so its setting is kept
    obstacle: Reason = NO_REASON  # why the election has no candidate
    # For the event log: the text of the last primary's ASYNC_COMMITS condition, "" if it had none, or None if no
    # primary has reported. It outlasts that report, which ends with its copy.
    async_commits: str | None = None
