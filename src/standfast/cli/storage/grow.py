"""standfast storage grow: extends a disk, its logical volume and its file system while they are in use.

A layer grows only after all nodes see the new size of the layer below it.
"""

from collections.abc import Iterator

from standfast.cli.storage import growth_plan
from standfast.cli.storage.running_cluster import DRY_RUN, RunningCluster, Step, parse_path
from standfast.command_line.declaration import YES, Argument, Command, Invocation, Option
from standfast.text import format_bytes
from standfast.wire.storage_inspection import GrowStorage, GrowthStep, StorageLayers


@Command(
    "standfast storage grow",
    Argument("<path>", "A mount point, or the device of an active volume or disk", convert=parse_path),
    Option(
        "--size <size>",
        "The new total size of the logical volume, such as 20G (default: add all free space of its group)",
        convert=growth_plan.parse_new_size,
    ),
    DRY_RUN,
    YES,
    description="Makes all nodes read the size of the disks again, also in a dry run. Then it extends the multipath "
    "device, the logical volume and the GFS2, ext4 or XFS file system. No service stops, and nothing can shrink.",
)
def grow(args: Invocation) -> int:
    """Plan and perform the growth."""
    cluster = RunningCluster(args)
    cluster.require_all_nodes()
    args.print_line(f"Reading the size of {args.path} on {', '.join(cluster.disks.nodes)}")
    growth = _Growth(cluster, args.path, args.size or 0)
    return cluster.run_plan(f"Plan for {args.path}:", list(growth.plan_steps()), growth.describe_result)


class _Growth:
    """The layers below a path. The constructor checks the request, and changes nothing on the disks."""

    def __init__(self, cluster: RunningCluster, path: str, size: int) -> None:
        self._disks, self._path = cluster.disks, path
        users = self._request_step(GrowthStep.DESCRIBE, path)
        self._node = growth_plan.choose_growing_node(path, users)
        self._before = self._current = users[self._node]
        if self._before.volume is None and not self._before.disks[0].identity:  # no rescan compares it
            growth_plan.require_equal_sizes(path, {node: layers.size for node, layers in users.items()})
        self._planned = self._rescan_disks(GrowthStep.RESCAN, self._before)
        self._size = growth_plan.compute_new_size(self._planned, size)
        self._takes_all = not size
        self._needs_refresh = growth_plan.may_be_active_on_several_nodes(users)

    def plan_steps(self) -> Iterator[Step]:
        """Yield the steps, from the lowest layer to the highest."""
        layers = self._planned
        disks = ", ".join(f"{disk.path} ({format_bytes(disk.size)})" for disk in layers.disks)
        yield f"Use the whole of {disks} on all nodes", self._resize_maps
        if layers.volume:
            sizes = f"from {format_bytes(layers.size)} to {format_bytes(self._size)}"
            yield f"Extend the volume {layers.volume.name} {sizes}", self._extend_volume
        if layers.file_system:
            yield f"Grow the {layers.file_system} file system on {self._node}", self._grow_file_system

    def describe_result(self) -> str:
        """Return the size of the highest layer after the steps."""
        before, after = (layers.file_system_size or layers.size for layers in (self._before, self._current))
        if not (self._before.volume or self._before.file_system):
            return f"{self._path} has {format_bytes(self._size)}"
        if after > before:
            return f"{self._path} has grown from {format_bytes(before)} to {format_bytes(after)}"
        return (
            f"{self._path} still has {format_bytes(after)}: {growth_plan.explain_missing_space(self._before)}"
        )

    def _resize_maps(self) -> None:
        self._rescan_disks(GrowthStep.RESIZE_MAPS, self._planned)

    def _extend_volume(self) -> None:
        device = self._before.device
        size = 0 if self._takes_all else self._size
        self._current = self._request_step(GrowthStep.EXTEND_VOLUME, self._path, self._node, size=size)[
            self._node
        ]
        if self._needs_refresh:  # by device, since a node can have it active and not mounted
            users = self._request_step(GrowthStep.REFRESH_VOLUME, device)
            growth_plan.require_equal_sizes(device, {node: layers.size for node, layers in users.items()})

    def _grow_file_system(self) -> None:
        self._current = self._request_step(GrowthStep.GROW_FILE_SYSTEM, self._path, self._node)[self._node]

    def _rescan_disks(self, step: GrowthStep, layers: StorageLayers) -> StorageLayers:
        if not (identities := tuple(disk.identity for disk in layers.disks if disk.identity)):
            return layers
        answers = self._disks.inspect(GrowStorage(step=step, path=self._path, identities=identities))
        return growth_plan.apply_disk_sizes(
            layers, {node: facts.disk_sizes for node, facts in answers.items()}
        )

    def _request_step(
        self, step: GrowthStep, path: str, *nodes: str, size: int = 0
    ) -> dict[str, StorageLayers]:
        """Run a step on the given nodes or on all, and return the layers of those that use the path."""
        answers = self._disks.inspect(GrowStorage(step=step, path=path, size=size), *nodes)
        return {node: facts.layers for node, facts in answers.items() if facts.layers}
