"""The durable store: small versioned records that are part of the replicated state and are kept on every node's disk.

The replicated state is in memory, and when a cluster is founded or partitions merge, one node's state replaces all others.
What must survive that, such as a disabled service, is also written here. Each node sends its copy of the store when it
joins, and the copies are merged by one rule: for each key, the highest version wins (`merge_stores`).

Invariant: once a write has been acknowledged as durable, every later cluster has that record, or a later one for its key.

Why it holds:

1. A write is acknowledged as durable only after a majority of the votes has fsynced it (store_replication.py). A cluster
   is founded by a majority, and two majorities share a node, so some founder brings the record.
2. A later write has a higher version. A version begins with the *epoch*, a number that rises with each new quorate
   membership. Records reach a disk only after a majority has stored their epoch (store_writing.py), so every later
   cluster counts on from a higher one. Within an epoch, `put_record` exceeds the version that it replaces, even if the
   clock was set back.
3. An outdated copy cannot bring a value back, because a record is cleared by writing an empty value, with a version.

A record has two values. The permanent one lasts until it is replaced. The temporary one overrides it until every node
has rebooted or left. No node can observe that moment, so each marks its own copy as expired when it reboots or leaves
(node/files/store_files.py), and a merge removes the mark if any copy of the key still has a temporary value in effect.
Once every node has joined or been fenced, no such copy can still arrive, and `discard_expired` clears the values.

Example, with the nodes a, b and c. In epoch 4, while c is off, an operator disables web permanently and freezes db
temporarily. a and b store both records; c still has web enabled, from epoch 3.

- a and b lose power, and b and c found a cluster. web is disabled, since epoch 4 outranks epoch 3. db is not frozen,
  because b has rebooted and its copy is expired.
- Instead, b reboots, a only restarts its daemon, and both found a cluster. db is still frozen, by a's copy.
- Instead, only a has stored web's record before the power loss, so it was never acknowledged as durable. b and c keep
  web enabled. When a returns, its record wins and web is disabled, unless they have written that key meanwhile.

Limits:

- With an *arbiter* (two-node mode, a quorum device or another tiebreaker), a minority can be quorate, so 1 and 2 do not
  hold. A write then needs every member, and waits for the fencing of lost nodes. A node that later starts alone still
  knows only its own disk, and the clocks order writes that were made apart. lone_updates.py warns of that.
- A node that loses its disk no longer counts towards the majority in 1. Lowering the expected votes also weakens 1.
- There are two exceptions to 3. deleted_attributes.py drops old cleared attributes once every node has stored them.
  After a member of a release without a store has forced a rebuild, `merge_current_records` drops older cleared records.

See docs/dev/decisions/durable-store.md for the alternatives and the costs.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from operator import attrgetter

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
DIRECTORY = "directory"  # by path: JSON of its DirectoryRecord
UNVERIFIED = "unverified"  # by "CLONE NODEID": YES if that node may once have had a newer replication record
OFFSET = "offset"  # by clone: the lowest epoch_offset of its replication records from now on
ROLLOUT = "rollout"  # JSON of the last rollout
TOKENS = "tokens"  # the number of the last block of fencing tokens
FENCED = "fenced"  # by node id: JSON of its last Fencing, until it is online again
DISTRUST = "distrust"  # by "NODEID TARGET": JSON of the DeviceEvidence against a fence device
DRILLED = "drilled"  # by node id: the driver of the watchdog that has reset it in a drill
METHOD_DRILLS = "method-drills"  # by node id: JSON of the last DrillResult of each of its fence methods
FIELDS = "fields"  # by service name: JSON of the stored fields of its ServiceRecord
MEMBER = "member"  # by node id: the boot ID with which it is online, or LOST until it has been fenced
JOINED = "joined"  # by node id: the Unix time at which it last became a member, for failback delays
JOB = "job"  # by the key of a cron resource: its last run; see stored_jobs.py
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
    # The next stamp is reserved for discard_expired.
    version = max(now, RecordVersion(last.epoch, max(now.stamp, last.stamp + 2)))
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


def decode_value[T](record: StoredRecord, kind: type[T]) -> T | None:
    """Return a value that is stored as JSON; None if there is none, or if it is not of this type."""
    data = record.value.encode()
    try:
        return from_json(data, kind, bytes_max=VALUE_BYTES_MAX) if data else None
    except UnreadableError:
        return None
