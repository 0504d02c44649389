"""The durable store: small versioned records that are part of the replicated state and are kept on every node's disk.

There is one merge rule, at a cold start and whenever a node joins: for each key, the highest version wins. A record is
cleared by writing an empty value, so that an outdated copy cannot bring it back; only deleted_attributes.py drops any.
Source: docs/dev/decisions/durable-store.md.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from operator import attrgetter
from typing import TypeVar

from msgspec import Struct
from msgspec.structs import replace

from standfast.decoding import UnreadableError, from_json
from standfast.wire.checksum import encode_with_checksum, verify_checksum

# The kinds of records. They are plain strings, so that a release preserves kinds that it does not know.
SERVICE = "service"  # by service name: ENABLED or DISABLED
FREEZE = "freeze"  # by service name: YES
DRAIN = "drain"  # by node id: JSON of state.Drained
ABSENT = "absent"  # by node name: YES while the node is known to run nothing (it left cleanly, or was fenced)
ATTRIBUTE = "attribute"  # by "NODE NAME": "=" and the value of a durable node attribute
FENCING = "fencing"  # by service name: JSON of the CausedFencing after which it may cause no other
CONFIG = "config"  # the last config_version that was activated
LOCK = "lock"  # YES
MAINTENANCE = "maintenance"  # JSON of wire.maintenance.Maintenance
NODE = "node"  # by node name: JSON of stored_nodes.StoredNode
RENAME = "rename"  # by the old name of a service: its new name, until the old one is gone
REPLICATION = "replication"  # by clone: JSON of its ReplicationRecord
UNVERIFIED = "unverified"  # by "CLONE NODEID": YES if that node may once have had a newer replication record
OFFSET = "offset"  # by clone: the lowest epoch_offset of its replication records from now on
ROLLOUT = "rollout"  # JSON of the last rollout
TOKENS = "tokens"  # the number of the last block of fencing tokens
FENCED = "fenced"  # by node id: JSON of its last Fencing, until it is online again
DISTRUST = "distrust"  # by "NODEID TARGET": JSON of the DeviceEvidence against a fence device
DRILLED = "drilled"  # by node id: the driver of the watchdog that has reset it in a drill
FIELDS = "fields"  # by service name: JSON of the stored fields of its ServiceRecord
MEMBER = "member"  # by node id: the boot ID with which it is online, or LOST until it has been fenced
JOINED = "joined"  # by node id: the Unix time at which it last became a member, for failback delays
HANDOVERS = "handovers"  # JSON of stored_handovers.HandoverVersions
STOP_ORDER = "stop-order"  # JSON of ClusterState.removed_edges
LONE_UPDATE = "lone-update"  # by "NODE DIGEST": the config_version that one of two nodes acknowledged alone
LONE_DECISION = "lone-decision"  # by node name: YES while only that node has stored some decision
LONE_RENAME = (
    "lone-rename"  # by the old name of a service: the name that it got while other nodes could start alone
)
WAIVER = "waiver"  # by node name: JSON of its fence_waivers.Waiver
DEPARTED = "departed"  # by node name: YES from `node stop --remove` until the node has rejoined
OUTDATED_LEASE = "outdated-lease"  # by node name: YES while it has missed a change of the watchdog settings
BASELINE = "baseline"  # its version is the time at which the store was last rebuilt from the state

BACKUP_KINDS = (SERVICE, FREEZE, DRAIN, ATTRIBUTE, TOKENS)  # their permanent values are part of a backup

ENABLED = "enabled"
DISABLED = "disabled"
YES = "yes"
LOST = "lost"
VALUE_BYTES_MAX = 16 * 1024 * 1024  # as much as a log entry or a store file can hold


class RecordVersion(Struct, frozen=True, order=True):
    """Orders the writes to one key: by epoch number, then by the coordinator's Unix time in milliseconds."""

    epoch: int = 0
    stamp: int = 0


BACKUP_VERSION = RecordVersion(0, 1)  # of the records in a backup: below all that a cluster writes


class StoredRecord(Struct, frozen=True, order=True, omit_defaults=True):
    """One key with its values; "" is no value.

    `temporary` overrides `permanent` until the whole cluster has been off. `expired`: every node that this copy comes from
    has rebooted or left since it was written.
    """

    kind: str
    name: str = ""
    version: RecordVersion = RecordVersion()
    permanent: str = ""
    temporary: str = ""
    expired: bool = False

    @property
    def value(self) -> str:
        """The value that applies now."""
        return self.permanent if self.expired else self.temporary or self.permanent


Store = tuple[StoredRecord, ...]
"""Sorted by kind and name, with one record for each."""


class StoreFile(Struct, frozen=True):
    """The content of a store file on a disk or in a backup."""

    records: Store


T = TypeVar("T")
_key = attrgetter("kind", "name")
_kind = attrgetter("kind")


def get_record(store: Store, kind: str, name: str = "") -> StoredRecord:
    """Return the record of a key; an empty one with the lowest version if it was never written."""
    at = bisect_left(store, (kind, name), key=_key)
    return store[at] if at < len(store) and _key(store[at]) == (kind, name) else StoredRecord(kind, name)


def select_kind(store: Store, kind: str) -> Store:
    """Return the records of one kind."""
    return store[bisect_left(store, kind, key=_kind) : bisect_right(store, kind, key=_kind)]


def omit_kind(store: Store, kind: str) -> Store:
    """Return the records of all other kinds."""
    return store[: bisect_left(store, kind, key=_kind)] + store[bisect_right(store, kind, key=_kind) :]


def put_record(store: Store, record: StoredRecord, now: RecordVersion) -> Store:
    """Write a record. Its version is `now`, or just above the one that it replaces if a clock was set back."""
    last = max(get_record(store, record.kind, record.name).version, get_record(store, BASELINE).version)
    version = max(now, RecordVersion(last.epoch, max(now.stamp, last.stamp + 2)))  # + 1: discard_expired
    at = bisect_left(store, _key(record), key=_key)
    end = at + (at < len(store) and _key(store[at]) == _key(record))
    return (*store[:at], replace(record, version=version), *store[end:])


def merge_stores(stores: Iterable[Store]) -> Store:
    """Return the newest record of each key. It is expired unless some copy still has a temporary value in effect."""
    records = sorted(record for store in stores for record in store)
    live = {_key(record) for record in records if not record.expired and record.temporary}
    newest = {_key(record): record for record in records}
    return tuple(replace(r, expired=False) if r.expired and key in live else r for key, r in newest.items())


def expire_records(store: Store, kind: str | None = None, name: str | None = None) -> Store:
    """Mark temporary values as expired in one node's copy: all of them, those of one kind, or that of one key."""
    expired = tuple(
        replace(r, expired=True) if r.temporary and kind in (None, r.kind) and name in (None, r.name) else r
        for r in store
    )
    return store if expired == store else expired


def discard_expired(store: Store) -> Store:
    """Clear expired values for good. The version rises above all copies of the same write, but stays below later writes."""
    cleared = tuple(
        StoredRecord(r.kind, r.name, replace(r.version, stamp=r.version.stamp + 1), r.permanent)
        if r.expired
        else r
        for r in store
    )
    return store if cleared == store else cleared


def encode_store(store: Store) -> bytes:
    """Return the content of a store file."""
    return encode_with_checksum(StoreFile(store))


def decode_store(data: bytes) -> Store:
    """Return the records of a store file, or none if it is empty. Raises UnreadableError."""
    verify_checksum(data)
    return merge_stores([from_json(data, StoreFile, bytes_max=VALUE_BYTES_MAX).records]) if data else ()


def decode_value(record: StoredRecord, kind: type[T]) -> T | None:
    """Return a value that is stored as JSON; None if there is none, or if it is not of this type."""
    data = record.value.encode()
    try:
        return from_json(data, kind, bytes_max=VALUE_BYTES_MAX) if data else None
    except UnreadableError:
        return None
