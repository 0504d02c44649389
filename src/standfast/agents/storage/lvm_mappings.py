"""Finds and removes the device mapper's devices of logical volumes, without reading their disks."""

import re
from pathlib import Path

from msgspec import Struct

from standfast.agents.programs import run_program
from standfast.linux.block_device import read_attribute

_SYSFS = Path("/sys")


class VolumeMapping(Struct, frozen=True):
    """A device of a logical volume. Its internal layers, such as `-real`, have the same `volume_id`."""

    name: str
    volume_id: str  # the volume's UUID without hyphens
    holders: frozenset[str]  # the names of the devices on top of it


def list_mappings(group: str, volume: str, sysfs: Path = _SYSFS) -> list[VolumeMapping]:
    """Return the devices of one volume, or with "" of all, including their internal layers."""
    pattern = "-".join(re.escape(name.replace("-", "--")) or "[^-].*" for name in (group, volume))
    found = []
    for device in sorted(sysfs.glob("block/dm-*")):
        name, uuid = read_attribute(device / "dm/name"), read_attribute(device / "dm/uuid")
        if uuid.startswith("LVM-") and re.fullmatch(f"{pattern}(-[^-]+)?", name):
            holders = frozenset(read_attribute(one / "dm/name") for one in device.glob("holders/*"))
            found.append(VolumeMapping(name, uuid[36:68], holders))  # after the group's UUID
    return found


def select_mappings_to_remove(group: str, volume: str, sysfs: Path = _SYSFS) -> list[VolumeMapping]:
    """Return the devices of a volume, of its snapshots, and of the pool or RAID images that nothing else uses."""
    everything, own = list_mappings(group, "", sysfs), list_mappings(group, volume, sysfs)
    snapshots = {name for one in own if one.name.endswith("-real") for name in one.holders}
    selected = {one.name for one in own} | snapshots
    count = 0
    while count != len(selected):
        count = len(selected)
        for lower in (one for one in everything if one.holders & selected):
            layers = {one.name for one in everything if one.volume_id == lower.volume_id}
            # The origin of a snapshot is a volume in its own right.
            if lower.holders <= selected | layers and not lower.name.endswith("-real"):
                selected |= layers
    return [one for one in everything if one.name in selected]


def remove_mappings(mappings: list[VolumeMapping]) -> bool:
    """Remove devices from the top down, and return whether all are gone. An open device cannot be removed."""
    left = {one.name: one for one in mappings}
    while top := next((name for name, one in left.items() if one.holders.isdisjoint(left)), None):
        if run_program(("dmsetup", "remove", "--retry", top), package="dmsetup").returncode:
            break
        del left[top]
    return not left
