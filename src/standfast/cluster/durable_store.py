"""The durable store: small versioned records that are part of the replicated state and are kept on every node's disk.

There is one merge rule, at a cold start and whenever a node joins: for each key, the highest version wins. A record is
cleared by writing an empty value, never by deleting it, so that an outdated copy cannot bring it back.
Pure. Source: docs/decisions/0038-the-durable-store.md.
"""

from bisect import bisect_left
from collections.abc import Iterable
from operator import attrgetter

from msgspec import Struct
from msgspec.structs import replace

# The kinds of records. They are plain strings, so that a release preserves kinds that it does not know.
SERVICE = "service"  # by service name: ENABLED or DISABLED
FREEZE = "freeze"  # by service name: YES
DRAIN = "drain"  # by node name: JSON list of the services that the node had
ABSENT = "absent"  # by node name: YES while the node is known to run nothing (it left cleanly, or was fenced)
LOCK = "lock"  # YES
ROLLOUT = "rollout"  # JSON of the last rollout
BASELINE = "baseline"  # its version is the time at which the store was last rebuilt from the state

ENABLED = "enabled"
DISABLED = "disabled"
YES = "yes"


class RecordVersion(Struct, frozen=True, order=True):
    """Orders the writes to one key: by epoch number, then by the coordinator's Unix time in milliseconds."""

    epoch: int = 0
    stamp: int = 0


class StoredRecord(Struct, frozen=True, order=True, omit_defaults=True):
    """One key with its values; "" is no value. `temporary` overrides `permanent` until the whole cluster has been off."""

    kind: str
    name: str = ""
    version: RecordVersion = RecordVersion()
    permanent: str = ""
    temporary: str = ""

    @property
    def value(self) -> str:
        """The value that applies now."""
        return self.temporary or self.permanent


Store = tuple[StoredRecord, ...]
"""Sorted by kind and name, with one record for each."""

_key = attrgetter("kind", "name")


def get_record(store: Store, kind: str, name: str = "") -> StoredRecord:
    """Return the record of a key; an empty one with the lowest version if it was never written."""
    at = bisect_left(store, (kind, name), key=_key)
    return store[at] if at < len(store) and _key(store[at]) == (kind, name) else StoredRecord(kind, name)


def put_record(store: Store, record: StoredRecord, now: RecordVersion) -> Store:
    """Write a record. Its version is `now`, or just above the one that it replaces if a clock was set back."""
    last = max(get_record(store, record.kind, record.name).version, get_record(store, BASELINE).version)
    version = max(now, RecordVersion(last.epoch, max(now.stamp, last.stamp + 1)))
    at = bisect_left(store, _key(record), key=_key)
    end = at + (at < len(store) and _key(store[at]) == _key(record))
    return (*store[:at], replace(record, version=version), *store[end:])


def merge_stores(stores: Iterable[Store]) -> Store:
    """Return the newest record of each key. Of equal versions, a copy that still has its temporary value wins."""
    records = sorted(record for store in stores for record in store)
    return tuple({_key(record): record for record in records}.values())


def expire_records(store: Store, kind: str | None = None, name: str | None = None) -> Store:
    """Drop the temporary values from one node's copy: all of them, those of one kind, or that of one key."""
    expired = tuple(
        replace(r, temporary="") if r.temporary and kind in (None, r.kind) and name in (None, r.name) else r
        for r in store
    )
    return store if expired == store else expired
