"""Finds other programs that claim a device of the cluster, now or at the next boot.

Each finder takes the configuration and the root of the file system. None of them opens a device.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from shlex import quote

from msgspec import Struct

from standfast.cli.doctor.findings import Finding, Grade
from standfast.conf.agent_traits import OCF_FILE_SYSTEM, Trait, select_builtin_types
from standfast.conf.model import Cluster, ResourceElement, walk_resources
from standfast.conf.storage import iscsi
from standfast.decoding import UnreadableError
from standfast.linux.block_device import find_multipath_map
from standfast.resources.drbd_config import LINBIT_AGENT, REPLICA_AGENT, RESOURCE_PARAMETERS
from standfast.this_machine.saved_targets import SAVED_TARGETS, parse_saved_targets, read_saved_targets

_RESTORE_UNITS = ("target.service", "rtslib-fb-targetctl.service")
_EXCLUSIVE_USERS = select_builtin_types(Trait.USES_DEVICE) | {OCF_FILE_SYSTEM}


class DeviceConflict(Struct, frozen=True):
    """Another program's use of a device. `effect` is a predicate whose subject is `program`."""

    program: str
    effect: str
    remedy: str


def check_device_conflicts(cluster: Cluster, root: Path = Path("/")) -> Iterator[Finding]:
    """Yield a finding for each device in cluster.conf that another program uses."""
    for find in (_find_multipath_maps, _find_saved_targets, _find_drbd_units):
        for conflict in dict.fromkeys(find(cluster, root)):
            yield Finding(Grade.ERROR, "devices", f"{conflict.program} {conflict.effect}", conflict.remedy)


def is_unit_enabled(unit: str, root: Path) -> bool:
    """Return True if systemd starts a unit at boot."""
    return any(link.name == unit for link in root.glob("etc/systemd/system/*.wants/*"))


def _list_resources(cluster: Cluster, *types: str) -> list[ResourceElement]:
    elements = walk_resources((*cluster.rm.resources, *(service.element for service in cluster.rm.services)))
    return [element for element in elements if element.type.lower() in types]


def _find_multipath_maps(cluster: Cluster, root: Path) -> Iterator[DeviceConflict]:
    imports = (
        *cluster.iscsi_imports,
        *(resource.get("name") for resource in _list_resources(cluster, iscsi.IMPORT)),
    )
    for device in (
        *(f"{iscsi.LINK_DIRECTORY}/{name}" for name in imports if name),
        *(mount.device for mount in (cluster.dlm.mounts if cluster.dlm else ())),
        *(resource.get("device") or "" for resource in _list_resources(cluster, *_EXCLUSIVE_USERS)),
    ):
        if not device.startswith("/dev/"):
            continue
        name = Path(os.path.realpath(root / device[1:])).name
        if not os.access(directory := root / "sys/class/block" / name, os.F_OK):
            continue
        if found := find_multipath_map(directory):
            remedy = f"replace it in cluster.conf with /dev/mapper/{found.name}, or with a partition of that"
            if device.startswith(f"{iscsi.LINK_DIRECTORY}/"):
                entry = f'wwid "{found.wwid}"'
                remedy = f"add {entry} to the blacklist section of /etc/multipath.conf, and run: multipathd reconfigure"
            yield DeviceConflict(
                "multipathd", f"has claimed {device}, so it cannot be mounted or exported", remedy
            )


def _find_saved_targets(cluster: Cluster, root: Path) -> Iterator[DeviceConflict]:
    """The agent removes a saved export only when it runs, so one can remain on a node that does not own the service."""
    exported = {
        target for resource in _list_resources(cluster, iscsi.EXPORT) if (target := resource.get("target"))
    }
    units = [unit for unit in _RESTORE_UNITS if is_unit_enabled(unit, root)]
    for name in SAVED_TARGETS if exported and units else ():
        try:
            saved = parse_saved_targets(read_saved_targets(root / name))
        except OSError, UnreadableError:
            continue  # then the unit restores nothing either
        for target in sorted(exported & saved):
            yield DeviceConflict(
                "targetcli",
                f"has saved the export {target}, which this node then serves at boot without owning it",
                f"remove the target and its backstore from /{name}, or run: systemctl disable {units[0]}",
            )


def _find_drbd_units(cluster: Cluster, root: Path) -> Iterator[DeviceConflict]:
    """These agents bring their resource up and down themselves, unlike the plain drbd agent."""
    for resource in _list_resources(cluster, REPLICA_AGENT, LINBIT_AGENT):
        name = resource.get(RESOURCE_PARAMETERS[resource.type.lower()])
        if name and is_unit_enabled(unit := f"drbd@{name}.target", root):
            effect = f"brings up the DRBD resource {name} at boot, outside the cluster"
            yield DeviceConflict(unit, effect, f"run: systemctl disable {quote(unit)}")
