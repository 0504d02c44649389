"""Plans how a server's data moves with its service: on the existing disks or on a new one. Pure.

Data on a local disk is copied to shared storage and bind-mounted at its original path, so that none of the server's
files has to change.
"""

import shlex
from collections.abc import Callable, Iterable, Iterator, Sequence

from msgspec import Struct

from standfast.agents.adopt.adoption import AdoptError, ConfElement, MigrationStep, RequiredDisk, StepScope
from standfast.agents.adopt.running_server import is_path_under
from standfast.linux.mount_table import Mount

NEW_DISK = "/dev/SHARED-DISK"  # stands for the device, which only the administrator knows
LABEL_CHARS_MAX = 16  # of ext4

_SYSTEM_DIRECTORIES = ("/etc/cluster", "/usr/bin", "/var/lib/standfast", "/var/log", "/boot", "/root", "/tmp")
_CLUSTER_FILE_SYSTEMS = ("gfs2", "ocfs2")
_NFS = ("nfs", "nfs4")
_FSTAB_ONLY_OPTIONS = ("defaults", "auto", "noauto", "nofail", "_netdev", "rw")


class BackingVolume(Struct, frozen=True, kw_only=True):
    """The storage behind a mount: cluster-wide device name, fstab options, volume group or DRBD resource."""

    device: str = ""
    options: str = ""
    group: str = ""
    drbd: str = ""


class StoragePlan(Struct, frozen=True, kw_only=True):
    """The storage resources and migration steps. `shared` lists the directories that are the same on all nodes."""

    elements: tuple[ConfElement, ...]
    disks: tuple[RequiredDisk, ...]
    shared: tuple[str, ...]
    steps: tuple[MigrationStep, ...]
    notes: tuple[str, ...]


def make_disk_label(name: str) -> str:
    """Return the label of a service's new disk."""
    if len(name) <= LABEL_CHARS_MAX:
        return name
    return name[-LABEL_CHARS_MAX - 1 :].partition("-")[2] or name[-LABEL_CHARS_MAX:]


def select_outermost_paths(paths: Iterable[str]) -> tuple[str, ...]:
    """Return the sorted paths that are not inside any of the others."""
    found: list[str] = []
    for path in sorted(set(paths)):
        if not is_path_under(path, *found):
            found.append(path)
    return tuple(found)


def plan_storage(
    name: str,
    data: Iterable[str],
    table: Sequence[Mount],
    volume_of: Callable[[Mount], BackingVolume],
    *,
    is_made: bool,
) -> StoragePlan:
    """Plan the storage of service `name`. `is_made` means that a disk with its label exists. Raises AdoptError."""
    directories = _select_data_directories(data)
    table = tuple({mount.point: mount for mount in table}.values())  # the last hides the others
    copied, kept = _divide_data(directories, table, volume_of)
    names = (f"{name}-{number}" if number > 1 else name for number in range(1, 2 + len(kept) + len(copied)))
    elements = list(_build_volume_elements(name, [volume_of(mount) for mount in kept]))
    disks = [RequiredDisk("" if (v := volume_of(m)).drbd or v.group else v.device, m.point) for m in kept]
    steps = []
    if copied:
        home, device = _choose_mount_point(name, directories, kept), f"LABEL={make_disk_label(name)}"
        elements.append(_build_element("fs", name=next(names), device=device, mountpoint=home, fstype="ext4"))
        disks.append(RequiredDisk(device, home))
        steps.append(_build_data_copy_step(copied, device, home, is_made=is_made))
    elements += (
        _build_mount_element(next(names), m, table, volume_of(m))
        for m in kept
        if not is_path_under(m.point, *copied)
    )
    for directory in copied:
        inside = tuple(
            _build_mount_element(next(names), m, table, volume_of(m))
            for m in kept
            if is_path_under(m.point, directory)
        )
        bound = _build_element(
            "bind-mount", name=next(names), source=disks[-1].mountpoint + directory, mountpoint=directory
        )
        elements.append(ConfElement(bound.type, bound.attributes, inside))
    notes = [
        f"All of {mount.point} moves with the service; other processes that use it are terminated at each "
        "stop."
        for mount in kept
        if not is_path_under(mount.point, *directories)
    ]
    if kept:
        steps.append(_build_handover_step(kept))
    return StoragePlan(
        elements=tuple(elements),
        disks=tuple(disks),
        shared=select_outermost_paths((*directories, *(mount.point for mount in kept))),
        steps=tuple(steps),
        notes=tuple(notes),
    )


def plan_local_data(data: Iterable[str], table: Sequence[Mount]) -> StoragePlan:
    """Plan a `directory` resource for each directory that the nodes do not share already. Raises AdoptError."""
    directories = _select_data_directories(data)
    table = tuple({mount.point: mount for mount in table}.values())
    kinds = {directory: _find_containing_mount(directory, table).kind for directory in directories}
    local = [directory for directory, kind in kinds.items() if kind not in (*_NFS, *_CLUSTER_FILE_SYSTEMS)]
    return StoragePlan(
        elements=tuple(ConfElement("directory", {"path": directory}) for directory in local),
        disks=(),
        shared=directories,
        steps=(),
        notes=tuple(f"Every node must have {path} mounted." for path in directories if path not in local),
    )


def _select_data_directories(data: Iterable[str]) -> tuple[str, ...]:
    directories = select_outermost_paths(data)
    for directory in directories:
        if any(is_path_under(own, directory) for own in _SYSTEM_DIRECTORIES):
            raise AdoptError(
                f"the server stores data in {directory}, which the system needs; move the data to a dedicated "
                "directory"
            )
    return directories


def _divide_data(
    directories: Sequence[str], table: Sequence[Mount], volume_of: Callable[[Mount], BackingVolume]
) -> tuple[list[str], list[Mount]]:
    """Return the directories that must be copied to a new disk, and the mounts that can move as they are."""
    own = [mount for mount in table if any(is_path_under(path, mount.point) for path in _SYSTEM_DIRECTORIES)]

    def may_move(mount: Mount) -> bool:
        if any(mount.device == other.device for other in own):
            return False
        volume = volume_of(mount)
        in_own_group = volume.group and volume.group in {volume_of(other).group for other in own}
        return mount.kind in _NFS or bool(volume.device and not in_own_group)

    copied = [
        directory for directory in directories if not may_move(_find_containing_mount(directory, table))
    ]
    used = {_find_containing_mount(directory, table) for directory in directories if directory not in copied}
    used |= {mount for mount in table if is_path_under(mount.point, *directories) and may_move(mount)}
    used |= {whole for mount in used if (whole := _find_bind_source(mount, table))}
    return copied, sorted(used, key=lambda mount: mount.point)


def _choose_mount_point(name: str, directories: Sequence[str], kept: Sequence[Mount]) -> str:
    """Return a mount point for the new disk that neither contains nor is inside any of the data."""
    home = f"/srv/{name}"
    while is_path_under(home, *directories, *(mount.point for mount in kept)) or any(
        is_path_under(f, home) for f in directories
    ):
        home = f"/mnt/{name}" if home.startswith("/srv/") else f"/{name}-{home[1:].replace('/', '-')}"
    return home


def _build_handover_step(kept: Sequence[Mount]) -> MigrationStep:
    points = [mount.point for mount in reversed(kept)]
    text = (
        f"hand {' and '.join(points)} over to the cluster: remove it from /etc/fstab on every node, and "
        "unmount it"
    )
    return MigrationStep(where=StepScope.HERE, text=text, commands=(shlex.join(("umount", *points)),))


def _find_containing_mount(directory: str, table: Sequence[Mount]) -> Mount:
    return max(
        (mount for mount in table if is_path_under(directory, mount.point)),
        key=lambda mount: len(mount.point),
    )


def _find_bind_source(mount: Mount, table: Sequence[Mount]) -> Mount | None:
    """Return the mount of which this one is a bind-mounted subdirectory, or None."""
    wider = (other for other in table if other.device == mount.device and len(other.root) < len(mount.root))
    return min(
        (other for other in wider if is_path_under(mount.root, other.root)),
        key=lambda other: other.root,
        default=None,
    )


def _build_volume_elements(name: str, volumes: Sequence[BackingVolume]) -> Iterator[ConfElement]:
    for resource in dict.fromkeys(volume.drbd for volume in volumes if volume.drbd):
        yield ConfElement("drbd", {"name": f"{name}-{resource}", "resource": resource})
    for group in dict.fromkeys(volume.group for volume in volumes if volume.group):
        yield ConfElement("lvm", {"name": f"{name}-{group}", "vg_name": group})


def _build_mount_element(
    name: str, mount: Mount, table: Sequence[Mount], volume: BackingVolume
) -> ConfElement:
    options = [
        option
        for option in volume.options.split(",")
        if option and option not in _FSTAB_ONLY_OPTIONS and not option.startswith("x-")
    ]
    if whole := _find_bind_source(mount, table):
        source = f"{whole.point}/{mount.root.removeprefix(whole.root).lstrip('/')}"
        return _build_element("bind-mount", name=name, source=source, mountpoint=mount.point)
    usual = {"name": name, "mountpoint": mount.point, "fstype": mount.kind}
    if mount.kind in _NFS:
        host, _, export = mount.source.partition(":/")
        # The agent's default adds sync and noac, which would slow the server down.
        return _build_element(
            "netfs", **usual, host=host, export=f"/{export}", options=",".join(options) or "hard"
        )
    if mount.root != "/" and mount.kind != "btrfs":
        raise AdoptError(
            f"{mount.point} is only a subdirectory of {mount.source}; also mount the whole file system and "
            "try again"
        )
    if mount.root != "/" and not any(option.startswith("subvol") for option in options):
        options.append(f"subvol={mount.root}")
    usual |= {"device": volume.device, "options": ",".join(options)}
    if mount.kind in _CLUSTER_FILE_SYSTEMS:  # by default, it would stay mounted after a stop
        return _build_element("clusterfs", **usual, force_unmount="1")
    return _build_element("fs", **usual)


def _build_element(kind: str, **attributes: str) -> ConfElement:
    return ConfElement(kind, attributes)


def _build_data_copy_step(
    directories: Sequence[str], device: str, home: str, *, is_made: bool
) -> MigrationStep:
    disk = (
        f"the disk {device}, which no node may have mounted"
        if is_made
        else f"an empty shared disk (replace {NEW_DISK})"
    )
    making = ("mkfs.ext4", "-q", "-L", device.removeprefix("LABEL="), NEW_DISK)
    # One command line, so that nothing is copied if the mount fails.
    copying = (("mount", device, home), ("cp", "-ax", "--parents", *directories, home), ("umount", home))
    return MigrationStep(
        where=StepScope.HERE,
        text=f"copy the local data to {disk}. The local copy is stale from then on",
        commands=(
            *(() if is_made else (shlex.join(making),)),
            shlex.join(("mkdir", "-p", home)),
            " && ".join(map(shlex.join, copying)),
        ),
    )
