"""The calls and answers of `standfast replica`."""

from enum import StrEnum

from msgspec import Struct

from standfast.wire.replica_agent import ReplicaReport


class ReplicaAction(StrEnum):
    """An operator's action that can discard data."""

    FORCE = "force"
    RESEED = "reseed"
    DECLARE = "declare"


ACTION_VERBS = {
    ReplicaAction.FORCE: "force the promotion of",
    ReplicaAction.RESEED: "reseed",
    ReplicaAction.DECLARE: "declare the data of",
}


class ChangeReplica(Struct, frozen=True, tag="change-replica", kw_only=True):
    """Force the promotion of a copy, or replace its data. It is refused unless the copy still has `data_id`.

    A declaration names data that need not be in place yet. It is refused unless the record still has `term`.
    """

    action: ReplicaAction
    service: str
    node: str
    data_id: str
    identity: str = ""  # of the declared data, from `make_declared_identity`
    term: int = 0


class FailoverRisk(StrEnum):
    """What the loss of the primary's node would mean now."""

    SAFE = "safe"  # no acknowledged write is lost
    LOSSY = "lossy"
    UNAVAILABLE = "unavailable"  # the cluster would wait, or is waiting


class CopyStatus(Struct, frozen=True, kw_only=True):
    """One copy. It has no report while it is not running."""

    node: str
    is_primary: bool = False
    is_synchronous: bool = False
    is_eligible: bool = False  # for a switchover, or in the current election
    lag: int | None = None  # bytes, as the primary sees it, or behind the upstream
    lag_s: int | None = None  # of the replay
    report: ReplicaReport | None = None
    tags: tuple[str, ...] = ()  # nosync, noread
    is_ready_follower: bool = False  # it has caught up, but `nosync` keeps it from being eligible


class Promotion(Struct, frozen=True, kw_only=True):
    """The beginning of a term. `timeline` and `position` are where the promoted copy's log ended."""

    term: int
    node: str
    time_s: int  # Unix time
    timeline: str
    position: int
    is_forced: bool


class ReplicaStatus(Struct, frozen=True, kw_only=True):
    """One replicated clone. `text` explains `failover`."""

    service: str
    policy: str
    identity: str
    term: int
    primary: str | None
    failover: FailoverRisk
    text: str
    copies: tuple[CopyStatus, ...]
    promotions: tuple[Promotion, ...] = ()  # the latest ones, oldest first
    agents: tuple[str, ...] = ()  # the types of its resources
    blocks_writes: bool = False  # commits wait for standbys that are missing; `text` says which
    loses_quorum: bool = False  # a failover is unavailable only because the other nodes would have no quorum
    is_promotion_refused: bool = (
        False  # the data allow a failover, but no copy that has them would be promoted
    )
    # The primary's replication slots that a failover would keep, whichever copy is promoted, and the others.
    protected_slots: tuple[str, ...] = ()
    unprotected_slots: tuple[str, ...] = ()
    upstream: tuple[str, ...] = ()  # the hosts that it follows as a standby cluster; `text` then says how
    has_own_writes: bool = True  # False if it has had no primary since it last followed an upstream
    needs_force: bool = False  # the election waits for copies that are absent, or have diverged


def make_declared_identity(base: str, token: str) -> str:
    """Return the identity of data that carry a declaration's token, which no earlier copy of the database has."""
    return f"{base}/{token}" if token else base


def get_base_identity(identity: str) -> str:
    """Return an identity without the token of a declaration, such as PostgreSQL's system identifier."""
    return identity.partition("/")[0]
