"""What a standby cluster can learn of the servers at another site. See cluster/replicas/standby_cluster.py."""

from collections.abc import Iterable
from enum import StrEnum

from msgspec import Struct

from standfast.wire.replica_agent import Branch, Position, ReplicaReport


class HostRole(StrEnum):
    """What a PostgreSQL server says about itself."""

    UNKNOWN = "unknown"  # it does not answer
    PRIMARY = "primary"
    STANDBY = "standby"  # its own cluster may promote it at any time
    FOLLOWING = "following"  # a copy of a standby cluster, which only an operator promotes
    COMPLETE = "complete"  # likewise, and it has every write that its site has acknowledged


class HostFacts(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One server, or the `error` with which a query has failed."""

    host: str
    role: HostRole = HostRole.UNKNOWN
    error: str = ""
    identity: str = ""
    version: int = 0
    history: tuple[Branch, ...] = ()
    position: Position = 0
    last_commit: str = ""  # on a standby, the time of the last transaction that it has replayed
    limits_slots: bool = False  # max_slot_wal_keep_size is set
    has_grants: bool = False  # the replication role can seed and rewind
    has_config: bool = False  # a seed brings a postgresql.conf
    # Of the copy that asks.
    has_slot: bool = False
    lag_s: int | None = None

    @property
    def log(self) -> ReplicaReport:
        """The server's log, in the form that the promotion rule compares."""
        return ReplicaReport(identity=self.identity, history=self.history, position=self.position)


def find_primary(hosts: Iterable[HostFacts]) -> HostFacts | None:
    """Return the primary with the latest timeline. During a failover, its predecessor may still answer."""
    primaries = (facts for facts in hosts if facts.role is HostRole.PRIMARY)
    return max(primaries, key=lambda facts: int(facts.history[-1].name), default=None)


def is_outdated(primary: HostFacts, history: tuple[Branch, ...]) -> bool:
    """Return True if a later promotion in this history has ended the timeline on which a primary still writes."""
    return primary.history[-1] in history[:-1]
