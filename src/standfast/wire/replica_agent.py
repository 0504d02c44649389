"""What the agent of a replicated clone is told, and what it reports. Source: docs/dev/decisions/replicated-data.md.

Every action gets a ReplicaOrder as JSON in ORDER_VARIABLE. The action `replicate` takes a step towards that order and
prints one line: REPORT_PREFIX and a ReplicaReport as JSON.
"""

from enum import StrEnum
from typing import Annotated

from msgspec import Meta, Struct

ORDER_VARIABLE = "STANDFAST_REPLICA_ORDER"
REPORT_PREFIX = "replica-report: "
RESEED_COMMAND = "standfast replica reseed SERVICE NODE"  # in a report, the daemon fills in both names
BRANCHES_MAX = 32
SLOTS_MAX = 50  # the first ones by name are reported
CONDITIONS_MAX = 8  # further ones in a report are ignored

Position = Annotated[int, Meta(ge=0, le=2**63 - 1)]
"""An offset in the log of writes, in bytes."""


class Upstream(Struct, frozen=True, kw_only=True):
    """The other site that the copies of a standby cluster follow."""

    hosts: tuple[str, ...]  # any of them may be its primary
    port: int = 0  # 0: that of the copies
    cluster: str = ""  # the name of the standby cluster, which distinguishes its slots from those of others


class ReplicaOrder(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The state that one copy should reach. Nodes are given by their names in cluster.conf."""

    node: str  # this node
    nodes: tuple[str, ...] = ()  # all nodes that may hold a copy, including this one
    identity: str = ""  # of the cluster's data; "" until it is recorded
    term: int = 0  # grows with each promotion
    revision: int = 0  # grows with each change of the record; a barrier belongs to one revision
    is_switchover: bool = False  # a planned demotion follows: do now what would prolong it

    # For requires="quorum"; see docs/dev/decisions/durable-detach.md.
    requires_quorum: bool = False  # a former primary may be running beside its successor
    must_detach: bool = False  # the election needs `is_detached`

    # For a standby.
    source: str = ""  # the node to replicate from; "": detach
    may_rebuild: bool = (
        False  # `source` is the primary: seed if empty, and rewind or reseed data of `identity`
    )
    discard: str = ""  # an operator's reseed: replace the data with this `data_id`, whatever its identity
    force: str = ""  # an operator's forced promotion: the data with this `data_id` are no longer UNCONFIRMED
    is_dropped: bool = False  # the primary does not use this standby, whose data may be arbitrarily old
    refuses_reads: bool = False  # load balancers are to send this standby no clients
    missing_slots: tuple[str, ...] = ()  # in the primary's report, but not among this copy's `slots`
    is_unreachable: bool = False  # the primary reports this copy as `unreachable`
    is_replaceable: bool = (
        False  # there is no primary yet, and the other copies can provide one without this copy
    )

    # For a copy of a standby cluster. The agent itself chooses `source` and `may_rebuild`.
    upstream: Upstream | None = None
    is_complete: bool = (
        False  # this site has no primary, and this copy has every write that it has acknowledged
    )

    # For the primary, from `promote` on. Commits block if `wait_for` has fewer than `wait_count` nodes.
    is_primary: bool = False
    wait_for: tuple[str, ...] = ()
    wait_count: int = 0  # a commit waits for any this many of `wait_for`
    is_relied_on: bool = (
        False  # a failover relies on the setting: report `has_drifted`, but do not repair it yet
    )
    has_successor: bool = (
        False  # a healthy standby has caught up, and could be promoted; not set for `replicate`
    )


class ReplicaState(StrEnum):
    """What a running copy is doing."""

    UNKNOWN = "unknown"  # the server does not answer
    EMPTY = "empty"  # no data, or only what an interrupted seed or rewind has left
    SEEDING = "seeding"
    REWINDING = "rewinding"
    RECOVERING = "recovering"  # read-only, and the end of its log is not known yet
    UNCONFIRMED = "unconfirmed"  # intact, but may have missed writes that the record attributes to it
    STANDBY = "standby"  # read-only, and not receiving
    STREAMING = "streaming"  # read-only, and receiving from `source`
    PRIMARY = "primary"


class Branch(Struct, frozen=True, array_like=True):
    """A part of the history that one primary wrote, such as a PostgreSQL timeline."""

    name: str
    start: Position
    origin: str = ""  # distinguishes two promotions that chose the same name and start


class StandbyLink(Struct, frozen=True):
    """A standby that streams from the primary, and the number of bytes that it has not flushed yet."""

    node: str
    lag: Position = 0
    lag_s: Annotated[int, Meta(ge=0, le=2**33)] | None = (
        None  # how far its replay is behind, if the agent knows
    )


class UpstreamLink(Struct, frozen=True):
    """The primary of another site, and how far a copy of the standby cluster is behind it, in bytes and seconds."""

    host: str
    lag: Position = 0
    lag_s: Annotated[int, Meta(ge=0, le=2**33)] | None = None


class ConditionKind(StrEnum):
    """The kinds of condition that have a title in the status. An agent may report others."""

    ARCHIVE_BACKLOG = "archive-backlog"
    ARCHIVE_FAILED = "archive-failed"
    ASYNC_COMMITS = "async-commits"  # some sessions of the primary do not wait for the standbys
    CONFIG_INVALID = "config-invalid"
    CONFIG_FALLBACK = "config-fallback"  # the server runs with the last files that worked
    SLOTS_UNSYNCHRONIZED = "slots-unsynchronized"
    SLOTS_LOST = "slots-lost"
    SLOTS_NEAR_LIMIT = "slots-near-limit"
    SLOTS_ORPHANED = "slots-orphaned"
    UNRESPONSIVE = "unresponsive"  # added by the daemon to a report of the state `unknown`
    NO_QUERIES = "no-queries"  # a standby has a position, but its server is starting or locked
    REPLAY_PAUSED = "replay-paused"
    REPLAY_BLOCKED = "replay-blocked"
    REPLAY_STALLED = "replay-stalled"
    WRITES_STALLED = "writes-stalled"
    NOT_STREAMING = "not-streaming"
    LAGGING = "lagging"  # added by the daemon to the report of a standby that is behind and makes no progress
    REJOINING = "rejoining"  # likewise, for any other standby that the primary does not use yet
    DISK_FULL = "disk-full"  # of a primary, or of a standby, which could not begin a new timeline
    UNREACHABLE = "unreachable"  # a standby replicates, but accepts no connection from the primary
    REJECTING = "rejecting"  # connections
    COMMITS_WAITING = "commits-waiting"
    # These come from the journal of a restore, upgrade or declaration, not from an agent.
    REPLACEMENT_UNFINISHED = "replacement-unfinished"
    REPLACEMENT_UNCONFIRMED = "replacement-unconfirmed"


class ReplicaCondition(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Something that is wrong with a copy. It is a problem in the status for as long as every report repeats it."""

    kind: str  # at most one of each kind counts
    text: str  # the cause
    remedy: str = ""
    since_s: Annotated[int, Meta(ge=0, le=2**33)] = 0  # Unix time; by default, when the daemon first saw it
    grace_s: Annotated[int, Meta(ge=0, le=86400)] = 0  # the daemon ignores it until it has lasted this long
    prevents_promotion: bool = False  # the copy does not make a failover safe, and is no switchover target
    blocks_writes: bool = False  # an outage
    is_advisory: bool = False  # shown, but sends no alert


class ReplicaReport(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The state of one copy, measured during the call that reports it.

    In the states STANDBY and STREAMING, `position` must cover everything that the copy has ever confirmed to a primary,
    and a promotion must preserve all of it. Copies with the same log must report the same position.
    """

    state: ReplicaState = ReplicaState.UNKNOWN
    identity: str = ""  # common to all copies of one database
    data_id: str = (
        ""  # of this copy's data; it survives reboots, and changes with a wipe, restore, seed or rewind
    )
    history: Annotated[
        tuple[Branch, ...], Meta(max_length=BRANCHES_MAX)
    ] = ()  # the latest ones, oldest first
    position: Position = 0  # the end of the flushed log
    replay_lag: Position = 0  # bytes that are flushed but not applied
    # Since before `position` was read, the copy can receive only from the order's `source`. That holds across
    # restarts, until an order names another source.
    is_detached: bool = False

    upstream: UpstreamLink | None = None  # in a standby cluster, while the other site answers as a primary

    # Of the primary.
    links: tuple[StandbyLink, ...] = ()
    unreachable: tuple[str, ...] = ()  # the nodes of `links` to whose port it cannot connect
    has_unlogged_data: bool = False  # which no other copy receives
    unlogged_tables: str = ""  # the first few names, if they are known
    # The order's setting is in effect, and `wait_count` of `wait_for` have flushed up to a position that was read
    # afterwards, under this revision.
    has_passed_barrier: bool = False
    has_drifted: bool = False  # the server's setting is not the one that the agent made last

    is_preparing: bool = False  # a switchover should wait: for the primary's checkpoint, or a standby
    config_digest: str = ""  # of the shared files; a switchover waits until the standbys have the primary's

    # The replication slots of other tools: on the primary all, and on a standby those that its promotion would keep.
    slots: Annotated[tuple[str, ...], Meta(max_length=SLOTS_MAX)] = ()
    # On a standby: the primary's other slots, and dropped ones that it still has.
    missing_slots: Annotated[tuple[str, ...], Meta(max_length=SLOTS_MAX)] = ()

    conditions: tuple[ReplicaCondition, ...] = ()

    # For display.
    progress: Annotated[int, Meta(ge=0, le=100)] | None = None  # of a seed or rewind, in percent
    pending_restart: tuple[str, ...] = ()  # settings that need a restart
    problem: str = ""
