"""The replicated records about directories: what the durable store keeps, and what each member reports."""

from msgspec import Struct

from standfast.cluster.store.durable_store import RecordVersion
from standfast.wire.directories import CopyPhase, SetAside


class DirectoryRecord(Struct, frozen=True, kw_only=True):
    """The node with the newest data of a directory, and the other nodes with a usable copy."""

    term: int
    owner: str
    followers: tuple[str, ...] = ()
    is_declared: bool = (
        False  # whatever the owner has counts as the data, until it has given them an identity
    )


class DirectoryState(Struct, frozen=True, kw_only=True):
    """A directory's stored record, and how far the cluster can rely on it."""

    record: DirectoryRecord | None = None
    version: RecordVersion = RecordVersion()
    store_index: int = 0  # `record` is durable once the store is, up to this index
    durable: DirectoryRecord | None = None  # the last record that was
    is_verified: bool = False  # no absent node can have a later record that has taken effect


class CopyLink(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The owner's view of another copy, rounded because each change is replicated. None: it is not known."""

    node: str
    lag_s: int | None = None
    percent: int | None = None
    problem: str = ""


class CopyReport(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A member's report about its copy. The fields from `term` on are those of an owner. See also CopyStatus."""

    path: str
    phase: CopyPhase = CopyPhase.IDLE
    is_intact: bool = False
    size: int = 0  # only while there is no record
    newest: tuple[int, int] = (0, 0)  # only while nobody sends
    is_cut_off: bool = False  # for longer than `max_lag`, from an owner that may have served on
    problem: str = ""
    set_aside: tuple[SetAside, ...] = ()
    term: int = 0
    followers: tuple[str, ...] = ()
    complete: tuple[str, ...] = ()  # the copies that lack nothing, while the service does not run
    links: tuple[CopyLink, ...] = ()


class DirectoriesReported(Struct, frozen=True, tag=True):
    """Reports all copies of a node, replacing its earlier reports."""

    reports: tuple[CopyReport, ...]
