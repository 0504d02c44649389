"""Predicts from the members' storage reports what pauses after a node failure, and what a disk failure affects."""

from collections.abc import Collection, Iterator

from msgspec.structs import replace

from standfast.cluster.fencing.lease_quorum import overlaps_every_quorum
from standfast.cluster.state import ClusterState
from standfast.conf.fencing.self_fencing import count_required_reads, find_plan, is_self_fencing
from standfast.ids import NodeId
from standfast.wire.control.forecast import FailureForecast, FailureKind
from standfast.wire.storage import Condition, StorageItem, StorageKind

_DLM_KINDS = frozenset({StorageKind.LOCKSPACE, StorageKind.VOLUME_GROUP, StorageKind.GFS2})


def list_paused_storage(state: ClusterState, lost: NodeId, survivors: Collection[NodeId]) -> tuple[str, ...]:
    """Return what blocks on the survivors: application locks, and the lockspaces that the lost node had joined."""
    joined = {_get_lockspace(item) for item in _list_active_items(state, {lost}) if item.kind in _DLM_KINDS}
    items = [
        item
        for item in _list_active_items(state, survivors)
        if item.kind in _DLM_KINDS and _get_lockspace(item) in joined
    ]
    named = {item.lockspace for item in items if item.kind != StorageKind.LOCKSPACE}
    titles = sorted(
        {item.title for item in items if item.kind != StorageKind.LOCKSPACE or item.name not in named}
    )
    uses_locks = survivors and any(member.uses_locks for member in state.members)
    return (*titles, "new application locks") if uses_locks else tuple(titles)


def list_fence_disks(state: ClusterState, device: str) -> list[str]:
    """Return the paths of a fence device's disks, if it has any."""
    plans = (
        find_plan(state.config, node.nodeid)
        for node in state.config.nodes
        if any(
            step.device == device and is_self_fencing(step)
            for method in node.methods
            for step in method.steps
        )
    )
    return sorted({disk.path for plan in plans if plan is not None for disk in plan.disks})


def simulate_fence_disk_loss(state: ClusterState, paths: Collection[str]) -> ClusterState:
    """Return the state in which every member reports these fence disks as failed."""

    def fail(item: StorageItem) -> StorageItem:
        is_lost = item.kind == StorageKind.FENCE_DISK and item.name in paths
        return replace(item, condition=Condition.FAILED) if is_lost else item

    return replace(
        state, members=tuple(replace(m, storage=tuple(map(fail, m.storage))) for m in state.members)
    )


def find_resetting_nodes(state: ClusterState, survivors: Collection[NodeId]) -> set[NodeId]:
    """Return the survivors that would reset themselves, because they have neither enough fence disks nor a lease."""
    found: set[NodeId] = set()
    for nodeid in survivors:
        disks = [item for item in _list_active_items(state, {nodeid}) if item.kind == StorageKind.FENCE_DISK]
        if sum(not disk.is_unusable for disk in disks) < count_required_reads(len(disks)):
            found.add(nodeid)
    return found if found and not overlaps_every_quorum(state, set(survivors)) else set()


def forecast_data_disk_failures(
    state: ClusterState, members: Collection[NodeId]
) -> Iterator[FailureForecast]:
    """Forecast the loss of each imported disk, and of the disk below each other volume group or file system."""
    affected: dict[str, set[str]] = {}
    for nodeid in members:  # device paths are comparable only within a node
        items = _list_active_items(state, {nodeid})
        for item in items:
            base = next(
                (
                    storage_item
                    for storage_item in items
                    if storage_item.kind == StorageKind.VOLUME_GROUP
                    and storage_item.name == item.volume_group
                ),
                item,
            )
            base = next(
                (
                    storage_item
                    for storage_item in items
                    if storage_item.kind == StorageKind.ISCSI and {*storage_item.devices} & {*base.devices}
                ),
                base,
            )
            if base.kind == StorageKind.ISCSI:
                affected.setdefault(base.title, set()).add(item.title)
            elif base.kind in {StorageKind.VOLUME_GROUP, StorageKind.GFS2}:
                affected.setdefault(f"disk of {base.title}", set()).add(item.title)
    for disk, titles in sorted(affected.items()):
        names = ", ".join(sorted(titles - {disk})) or "its data"
        yield FailureForecast(
            kind=FailureKind.DATA_DISK,
            subject=disk,
            text=f"all nodes lose {names}, and a failover does not help",
        )


def _list_active_items(state: ClusterState, nodes: Collection[NodeId]) -> list[StorageItem]:
    items = (item for member in state.members if member.nodeid in nodes for item in member.storage)
    return [item for item in items if item.condition != Condition.INACTIVE]


def _get_lockspace(item: StorageItem) -> str:
    return item.lockspace or item.name
