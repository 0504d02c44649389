"""The steps by which `standfast cluster restore` combines a backup with the nodes' durable stores."""

from msgspec import Struct


class ExportStore(Struct, frozen=True, tag="export-store", forbid_unknown_fields=True):
    """Return `store`: the permanent values of the durable store, with their versions."""


class CompareStores(Struct, frozen=True, kw_only=True, tag="compare-stores", forbid_unknown_fields=True):
    """Return `comparison`. The step reads and changes nothing on its machine."""

    backup_conf: str
    backup_store: bytes
    conf: str  # the newest valid one on the nodes, or ""
    stores: tuple[bytes, ...]
    in_maintenance: bool = False  # according to a node whose store is not among `stores`
    stopped: tuple[str, ...] = ()  # the omitted nodes that are known to run nothing


class MergeStore(Struct, frozen=True, tag="merge-store", forbid_unknown_fields=True):
    """Merge a store file into that of a stopped node. For each record, the higher version wins."""

    store: bytes


class StoreComparison(Struct, frozen=True, kw_only=True):
    """The outcome of a restore for the durable store."""

    store: bytes = b""  # the records that every node gets
    restored: tuple[str, ...] = ()  # the decisions that change
    kept: tuple[str, ...] = ()  # the nodes' decisions that stay different from the backup's
    omitted: tuple[str, ...] = ()  # the nodes that the backup does not list
    unconfirmed: tuple[str, ...] = ()  # those among them whose removal is not complete
    in_maintenance: bool = False
    redefined: tuple[str, ...] = ()  # the services whose resources the backup changes or removes


RestoreStep = ExportStore | CompareStores | MergeStore
