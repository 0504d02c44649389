"""Resource identity: what identifies an address, mount or program, whatever it or its service is called.

`apply` uses `identify_resource`, so changing its results requires a new protocol version.
"""

import re
from collections.abc import Iterable, Mapping

from standfast.conf.resource_manager import normalize_address, normalize_scoped_address
from standfast.conf.syntax.document import BLANKS
from standfast.conf.syntax.values import read_flag

Identifier = tuple[str, str, str]
"""One way to recognise a resource: a namespace, an attribute and its value."""

Identity = tuple[Identifier, ...]
"""All identifiers of one resource. Two resources are the same if they have an identifier in common."""

_IdentifyingAttributes = dict[str, tuple[str, str]] | tuple[str, ...]
"""Attributes that each identify a resource within a namespace, or a tuple of attributes that do so together."""

# Namespaces that several resource types share.
ADDRESS = ("ip", "address")
DEVICE = ("mount", "device")
_MOUNTPOINT = ("mount", "mountpoint")
_UNIT = ("systemd", "unit")
_CONFIG = ("server", "config_file")
_DATA = ("server", "directory")
_DRBD = ("drbd", "resource")
_VOLUME_GROUP = ("lvm", "volume_group")

_ATTRIBUTES: dict[str, _IdentifyingAttributes] = {
    "bind-mount": {"mountpoint": _MOUNTPOINT},
    "clusterfs": {"mountpoint": _MOUNTPOINT, "device": DEVICE},
    "cron": ("command",),
    "directory": {"path": ("directory", "path")},
    "drbd": {"resource": _DRBD},
    "fs": {"mountpoint": _MOUNTPOINT, "device": DEVICE},
    "ip": {"address": ADDRESS},
    "iscsi-export": {"target": ("iscsi-export", "target"), "device": DEVICE},
    "iscsi-import": ("target", "lun"),
    "lvm": ("vg_name", "lv_name"),
    "lvs": ("address", "port"),
    "netfs": {"mountpoint": _MOUNTPOINT},
    "nfsexport": (),
    "nginx": {"unit": _UNIT, "config_file": _CONFIG},
    "process": ("command",),
    "redis": {"directory": _DATA, "config_file": _CONFIG},
    "route": ("destination", "table"),
    "script": {"file": ("script", "file")},
    "systemd": {"unit": _UNIT},
    "ocf.heartbeat.ipaddr": {"ip": ADDRESS},
    "ocf.heartbeat.ipaddr2": {"ip": ADDRESS},
    "ocf.heartbeat.filesystem": {"directory": _MOUNTPOINT, "device": DEVICE},
}
_OTHER_ATTRIBUTES = {
    **dict.fromkeys(("config_file", "configfile", "config"), _CONFIG),
    **dict.fromkeys(("datadir", "pgdata", "catalina_base"), _DATA),
    "address": ADDRESS,
    "device": DEVICE,
}
"""The identifying attributes of all other types."""

_FURTHER_EXCLUSIVE_ATTRIBUTES = {
    "lvm": ("vg_name", _VOLUME_GROUP),
    "ocf.heartbeat.lvm-activate": ("vgname", _VOLUME_GROUP),
    "ocf.heartbeat.ipv6addr": ("ipv6addr", ADDRESS),
}
"""What else a type holds exclusively. A handover covers these by waiting for every removed resource."""

_EXCLUSIVE_NAMESPACES = {
    ADDRESS: "address",
    DEVICE: "device",
    _DRBD: "DRBD resource",
    _VOLUME_GROUP: "volume group",
}
_LOCAL_FILE_SYSTEMS = frozenset({"ext2", "ext3", "ext4", "xfs", "btrfs", "jfs", "f2fs", "vfat", "reiserfs"})
_DEVICE_SPELLINGS = (
    (re.compile(r"(?:/dev/disk/by-uuid/|-U *|--uuid[ =])"), "UUID="),
    (re.compile(r"(?:/dev/disk/by-label/|-L *|--label[ =])"), "LABEL="),
)
_MAPPED_VOLUME = re.compile(r"/dev/mapper/((?:[^-/]|--)+)-((?:[^-/]|--)+)")


def identify_resource(resource_type: str, attributes: Iterable[tuple[str, str]]) -> Identity:
    """Return the identity of a resource with this type and these attributes."""
    kind, values = resource_type.lower(), dict(attributes)
    found = [(kind, "name", values["name"])] if values.get("name") else []
    names = _ATTRIBUTES.get(kind, _OTHER_ATTRIBUTES)
    if isinstance(names, tuple):
        if combined := "/".join(filter(None, map(values.get, names))):
            found.append((kind, names[0], " ".join(combined.split())))
        return tuple(found)
    for name, meaning in names.items():
        if value := values.get(name):
            found.append((*meaning, _normalize_value(meaning, value)))
    return tuple(found)


def is_single_node_resource(kind: str, values: Mapping[str, str]) -> bool:
    """Return True if a resource is known to be safe on only one node at a time. `kind` is in lower case."""
    match kind:
        case "ip" | "vm" | "drbd" | "iscsi-export":
            return True
        case "ocf.heartbeat.ipv6addr" | "ocf.heartbeat.virtualdomain" | "ocf.heartbeat.xen":
            return True
        case "ocf.heartbeat.ipaddr" | "ocf.heartbeat.ipaddr2":
            return values.get("nic", "").partition(":")[0] != "lo"
        case "pointer":
            return "targets" in values  # a site may have its own agent of this name
        case "fs":
            return values.get("fstype") != "tmpfs"
        case "lvm":
            return values.get("activation") != "shared"
        case "ocf.heartbeat.lvm-activate":
            return values.get("activation_mode") != "shared"
        case "clusterfs" | "ocf.heartbeat.filesystem":
            is_forced = kind != "clusterfs" and read_flag(values.get("force_clones", ""))
            return values.get("fstype") in _LOCAL_FILE_SYSTEMS and not is_forced
        case _:
            return False


def list_exclusive_identifiers(resource_type: str, attributes: Iterable[tuple[str, str]]) -> Identity:
    """Return the address or device that a resource must not share with another one, whichever agent holds it.

    A `clusterfs` has none, because several services may refer to it.
    """
    kind = resource_type.lower()
    if kind == "clusterfs" or (kind not in _ATTRIBUTES and kind not in _FURTHER_EXCLUSIVE_ATTRIBUTES):
        return ()
    values = {name: value.strip(BLANKS) for name, value in attributes}
    if not is_single_node_resource(kind, values):
        return ()
    if kind == "ip" and "%" in values.get("address", ""):
        return ((*ADDRESS, normalize_scoped_address(values["address"])),)
    if kind in _FURTHER_EXCLUSIVE_ATTRIBUTES:
        name, meaning = _FURTHER_EXCLUSIVE_ATTRIBUTES[kind]
        return ((*meaning, _normalize_value(meaning, values[name])),) if values.get(name) else ()
    return tuple(
        (space, name, _normalize_device(value) if (space, name) == DEVICE else value)
        for space, name, value in identify_resource(kind, values.items())
        if (space, name) in _EXCLUSIVE_NAMESPACES
    )


def find_virtual_ip(resource_type: str, attributes: Iterable[tuple[str, str]]) -> str:
    """Return the address that a resource adds to its node, without a prefix; "" if it adds none."""
    return next(
        (
            identifier[2]
            for identifier in list_exclusive_identifiers(resource_type, attributes)
            if identifier[:2] == ADDRESS
        ),
        "",
    )


def describe_exclusive_identifier(identifier: Identifier) -> str:
    """Return a result of `list_exclusive_identifiers` as a noun phrase, such as "address 10.1.4.150"."""
    return f"{_EXCLUSIVE_NAMESPACES[identifier[:2]]} {identifier[2]}"


def _normalize_value(meaning: tuple[str, str], value: str) -> str:
    if meaning == ADDRESS:
        return normalize_address(value)
    if meaning == _UNIT:
        return value.removesuffix(".service")
    if value.startswith("/"):
        return "/" + "/".join(part for part in value.split("/") if part not in {"", "."})
    return value


def _normalize_device(device: str) -> str:
    """Return one spelling for a label, a UUID or a logical volume."""
    for pattern, prefix in _DEVICE_SPELLINGS:
        if found := pattern.match(device):
            return prefix + device[found.end() :]
    if found := _MAPPED_VOLUME.fullmatch(device):
        return f"/dev/{found[1].replace('--', '-')}/{found[2].replace('--', '-')}"
    return device
