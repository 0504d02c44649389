"""The nodes' storage reports arranged by item, as `standfast storage status --json` and the REST API return them."""

from collections.abc import Iterable, Iterator

from msgspec import Struct

from standfast.wire.control.locks import LockSummary
from standfast.wire.control.protocol import Status
from standfast.wire.health import WarningFields
from standfast.wire.storage import (
    DISK_KINDS,
    MULTIPATH_REMEDY,
    NodeStorage,
    StorageItem,
    StorageKind,
    describe_kind,
)

_KIND_ORDER: dict[str, int] = {kind: position for position, kind in enumerate(StorageKind)}


class SharedItem(Struct, frozen=True, kw_only=True):
    """A disk, lockspace, volume group or mount, with the report of each node that has it."""

    kind: str
    name: str
    nodes: dict[str, StorageItem]

    @property
    def title(self) -> str:
        """The kind and name for use in a sentence."""
        return f"{describe_kind(self.kind)} {self.name}"

    def group_nodes_by_condition(self) -> dict[str, list[str]]:
        """Return the nodes on which the item is in each condition."""
        groups: dict[str, list[str]] = {}
        for node, item in self.nodes.items():
            groups.setdefault(item.condition, []).append(node)
        return groups

    def group_nodes_by_report(self) -> dict[StorageItem, list[str]]:
        """Return each distinct report with the nodes that sent it."""
        groups: dict[StorageItem, list[str]] = {}
        for node, item in self.nodes.items():
            groups.setdefault(item, []).append(node)
        return groups


class StorageOverview(Struct, frozen=True, kw_only=True):
    """The shared storage and application locks of a cluster. `unreported` lists the nodes without a report."""

    items: tuple[SharedItem, ...] = ()
    unreported: tuple[str, ...] = ()
    locks: LockSummary | None = None


def build_storage_overview(status: Status) -> StorageOverview:
    """Return the overview as one node sees it."""
    reporting = {report.node for report in status.storage}
    return StorageOverview(
        items=group_storage_items(status.storage),
        unreported=tuple(node.name for node in status.nodes if reporting and node.name not in reporting),
        locks=status.locks,
    )


def group_storage_items(reports: Iterable[NodeStorage]) -> tuple[SharedItem, ...]:
    """Return each reported item once, from the lowest layer to the highest."""
    found: dict[tuple[str, str], dict[str, StorageItem]] = {}
    for report in reports:
        for item in report.items:
            found.setdefault((item.kind, item.name), {})[report.node] = item
    ordered = sorted(found, key=lambda key: (_KIND_ORDER.get(key[0], len(_KIND_ORDER)), key))
    return tuple(SharedItem(kind=kind, name=name, nodes=found[kind, name]) for kind, name in ordered)


def list_disk_mismatches(items: Iterable[SharedItem]) -> Iterator[WarningFields]:
    """Yield a warning for each name under which the nodes see different disks, or only some have a second path."""
    for shared in items:
        if shared.kind == StorageKind.MULTIPATH:
            redundant = {item.identity for item in shared.nodes.values() if len(item.devices) > 1}
            if single := [
                node
                for node, item in shared.nodes.items()
                if item.identity in redundant and len(item.devices) == 1 and not item.has_problem
            ]:
                yield WarningFields(
                    f"{shared.title} has only one path on {', '.join(single)}", MULTIPATH_REMEDY
                )
        nodes = {item.identity: node for node, item in shared.nodes.items() if item.identity}
        if shared.kind in DISK_KINDS and len(nodes) > 1:
            seen = ", ".join(f"{identity} on {node}" for identity, node in nodes.items())
            yield WarningFields(
                f"{shared.title}: the nodes see different disks ({seen})", "attach the same disk to all nodes"
            )


def describe_properties(item: StorageItem) -> str:
    """Return the known properties of an item as a comma-separated list."""
    mebibytes = item.size_bytes / 2**20
    size = f"{mebibytes:.4g} MiB" if mebibytes < 1024 else f"{mebibytes / 1024:.1f} GiB"
    period = "fencing time" if item.kind == StorageKind.FENCE_DISK else "timeout"
    properties = (
        *(device for device in item.devices if device != item.name),
        item.size_bytes and size,
        item.volume_group and f"volume group {item.volume_group}",
        item.lockspace and f"lockspace {item.lockspace}",
        item.journals and f"{item.journals} journal{'s' * (item.journals > 1)}",
        item.votes and f"{item.votes} vote{'s' * (item.votes > 1)}",
        item.is_master and item.detail != "master" and "master",
        item.timeout_ms and f"{period} {item.timeout_ms / 1000:g} s",
        not item.has_problem and item.detail,
    )
    return ", ".join(text for text in properties if text)


def describe_locks(locks: LockSummary) -> str:
    """Return the numbers of holders and waiters, and why nothing is granted."""
    return f"{locks.held} held, {locks.waiting} waiting{locks.blocked and '; grants are paused: '}{locks.blocked}"


def list_storage_states(reports: Iterable[NodeStorage], locks: LockSummary | None) -> list[tuple[str, str]]:
    """Return the title and state of each storage item, and of the application locks if they are in use."""
    rows = [
        (
            shared.title,
            "; ".join(
                f"{condition} on {', '.join(nodes)}"
                for condition, nodes in shared.group_nodes_by_condition().items()
            ),
        )
        for shared in group_storage_items(reports)
    ]
    if locks is not None:
        rows.append(("application locks", describe_locks(locks)))
    return rows
