"""The storage report of a node: one uniform record for each shared disk, lockspace, volume group and mount.

Reports are replicated whenever they change, so they must not contain counters, timestamps or latencies.
Kinds and conditions are carried as plain strings, so a later release can add more.
"""

from collections.abc import Iterable
from enum import StrEnum

from msgspec import Struct

from standfast.wire.health import WarningFields


class StorageKind(StrEnum):
    """The kinds of item, from the lowest layer to the highest."""

    ISCSI = "iscsi"  # an imported disk, by its name in cluster.conf
    MULTIPATH = "multipath"  # by the name of its map; `devices` are its paths
    QUORUM_DISK = "quorum-disk"  # named by its label or path
    FENCE_DISK = "fence-disk"  # named by its configured path
    WATCHDOG = "watchdog"  # named by its path; reported only if fencing relies on it
    DAEMON = "daemon"  # dlm_controld or lvmlockd
    LOCKSPACE = "lockspace"
    VOLUME_GROUP = "volume-group"
    GFS2 = "gfs2"  # named by its mount point


class Condition(StrEnum):
    """The state of an item on one node."""

    OK = "ok"
    INACTIVE = "inactive"  # starting, or stopped on purpose; causes no warning
    DEGRADED = "degraded"  # it works but needs attention
    UNKNOWN = "unknown"  # its probe hangs or fails
    BLOCKED = "blocked"  # requests wait, for example for fencing
    FAILED = "failed"


PROBLEM_CONDITIONS = frozenset(Condition) - {Condition.OK, Condition.INACTIVE}
DISK_KINDS = frozenset({StorageKind.ISCSI, StorageKind.QUORUM_DISK, StorageKind.FENCE_DISK})
DATA_KINDS = frozenset({StorageKind.ISCSI, StorageKind.LOCKSPACE, StorageKind.VOLUME_GROUP, StorageKind.GFS2})
"""The kinds whose failure stops applications. The others provide redundancy."""
MULTIPATH_REMEDY = "restore the connection to the storage, then check: standfast storage status"
EVENT_PREFIX = "storage."  # followed by an item's new condition
_KIND_TITLES: dict[str, str] = {
    StorageKind.ISCSI: "iSCSI disk",
    StorageKind.MULTIPATH: "multipath disk",
    StorageKind.GFS2: "GFS2 file system",
}


class StorageItem(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One item as one node sees it. `kind` and `name` identify it across nodes."""

    kind: str  # a value of StorageKind
    name: str
    condition: str  # a value of Condition
    detail: str = ""  # a clause without "; ": what is wrong or awaited, or a note such as "master"
    remedy: str = ""
    waits_for: tuple[str, ...] = ()  # the nodes that must be fenced before it continues
    devices: tuple[str, ...] = ()  # the local block devices that it is or is stored on
    identity: str = ""  # a UUID or WWID that is the same on all nodes
    size_bytes: int = 0
    lockspace: str = ""  # of a volume group or file system
    volume_group: str = ""  # of a file system
    journals: int = 0  # of a file system; 0: unknown
    votes: int = 0  # that a quorum disk currently gives to this node
    is_master: bool = False  # this node is the quorum disk's master
    timeout_ms: int = 0  # a watchdog's timeout, a fence disk's message wait, a quorum disk's eviction time
    driver: str = ""  # of a watchdog

    @property
    def title(self) -> str:
        """The kind and name for use in a sentence, such as "quorum disk qd1"."""
        return f"{describe_kind(self.kind)} {self.name}"

    @property
    def has_problem(self) -> bool:
        """True if the item causes a health warning."""
        return self.condition in PROBLEM_CONDITIONS

    @property
    def is_unusable(self) -> bool:
        """True if the item is blocked or has failed."""
        return self.condition in {Condition.BLOCKED, Condition.FAILED}

    @property
    def explanation(self) -> str:
        """The detail, or else the fencing that the item waits for."""
        if self.detail or not self.waits_for:
            return self.detail
        return f"it waits for the fencing of {', '.join(self.waits_for)}"

    @property
    def summary(self) -> str:
        """The title, condition and explanation as one sentence."""
        verbs: dict[str, str] = {Condition.FAILED: "has failed", Condition.UNKNOWN: "cannot be checked"}
        sentence = f"{self.title} {verbs.get(self.condition, f'is {self.condition}')}"
        return f"{sentence}: {self.explanation}" if self.explanation else sentence


class NodeStorage(Struct, frozen=True, kw_only=True):
    """The storage report of one reachable node."""

    node: str
    items: tuple[StorageItem, ...]


def find_warning_item(reports: Iterable[NodeStorage], node: str, fields: WarningFields) -> StorageItem | None:
    """Return the item that caused a node's health warning, if any."""
    items = (item for report in reports if report.node == node for item in report.items)
    wanted = fields.storage_kind, fields.storage_name
    return next((item for item in items if (item.kind, item.name) == wanted), None)


def describe_kind(kind: str) -> str:
    """Return the name of a kind for use in a sentence."""
    return _KIND_TITLES.get(kind, kind.replace("-", " "))
