"""Which addresses, routes, mounts and volumes belong to this machine's own configuration, and not to the cluster.

A precautionary stop leaves them alone, and the configuration check warns of a resource that names one.
Source: fstab(5), systemd.mount(5), proc_swaps(5), ip-address(8).
"""

import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from enum import StrEnum
from ipaddress import ip_address, ip_interface, ip_network
from pathlib import Path
from typing import Protocol

from standfast.wire.paths import paths_under, quote_file_name

TABLE_BYTES_MAX = 4 * 1024 * 1024
_SYSTEM_MOUNTS = ("/", "/boot", "/dev", "/dev/shm", "/proc", "/run", "/sys", "/usr", "/var")
# Of ifupdown, systemd-networkd, NetworkManager and network-scripts. netplan generates files below /run.
_NETWORK_FILES = (
    "etc/network/interfaces",
    "etc/network/interfaces.d/*",
    "etc/sysconfig/network-scripts/ifcfg-*",
    *(
        f"{root}/{pattern}"
        for root in ("etc", "run")
        for pattern in (
            "systemd/network/*.network",
            "systemd/network/*.network.d/*.conf",
            "NetworkManager/system-connections/*",
        )
    ),
)
_ADDRESS_SETTING = re.compile(
    r"""(?im)^[ \t]*+(?:address\d*+|ipaddr\d*+|ipv6addr|(?:post-)?up ip (?:-[46] )?a\w*+ add)[ \t="']++([0-9a-f:.]++)"""
)


class AddressMarker(StrEnum):
    """What the ip agent records about a virtual IP for as long as it is on this node. The values name directories."""

    ADDED = "added-addresses"  # the agent has added it
    STANDALONE = "standalone-addresses"  # to a subnet without a static address
    FOREIGN_ROUTE = (
        "foreign-route-addresses"  # with noprefixroute, because its subnet had a route of another origin
    )


class AssignedAddress(Protocol):
    """An address of a network interface."""

    @property
    def local(self) -> str:
        """The address."""

    @property
    def prefix(self) -> int:
        """The length of its prefix."""

    @property
    def nodad(self) -> bool:
        """Whether it was added without IPv6 duplicate address detection, as the ip agent does."""


def is_primary_address(assigned: AssignedAddress, of_interface: Sequence[AssignedAddress]) -> bool:
    """Tell whether this is the interface's main address in its subnet; `of_interface` is in the kernel's order.

    IPv4 lists the primary address of a subnet first. IPv6 has no primary address, so the ip agent's nodad flag decides.
    A virtual IP is primary too if the subnet has no static address, or got it back later; see `is_added_address`.
    """
    address = ip_address(assigned.local)
    if address.version == 6 and not assigned.nodad:
        return True
    is_earlier = True
    for other in of_interface:
        if other == assigned:
            is_earlier = False
        elif (is_earlier or address.version == 6 or other.prefix < assigned.prefix) and (
            address in ip_interface(f"{other.local}/{other.prefix}").network
        ):
            return False
    return True


def is_real_server_vip(
    assigned: AssignedAddress, of_interface: Sequence[AssignedAddress], flags: Collection[str]
) -> bool:
    """Tell whether an address is configured as on a real server behind a load balancer: alone, and hidden from ARP.

    `flags` are those of the interface, as `ip link` shows them.
    """
    address = ip_address(assigned.local)
    is_hidden = "LOOPBACK" in flags or ("NOARP" in flags and assigned.prefix == address.max_prefixlen)
    return is_hidden and not any(
        other != assigned and address in ip_interface(f"{other.local}/{other.prefix}").network
        for other in of_interface
    )


def find_static_address_file(address: str, prefix: str) -> str:
    """Return the file of the machine's network configuration that assigns an address, or ""."""
    for path in (path for pattern in _NETWORK_FILES for path in sorted(Path(prefix or "/").glob(pattern))):
        for text in _ADDRESS_SETTING.findall(_read_text(path)) if path.is_file() else ():
            with suppress(ValueError):
                if ip_address(text) == ip_address(address):
                    return str(path)
    return ""


def locate_address_marker(marker: AddressMarker, address: str, prefix: str) -> Path:
    """Return the file that exists while a virtual IP has this marker."""
    return Path(paths_under(prefix).run_dir, marker, address)


def has_address_marker(marker: AddressMarker, address: str, prefix: str) -> bool:
    """Tell whether a virtual IP has this marker. That needs no file descriptor."""
    return os.access(locate_address_marker(marker, address, prefix), os.F_OK)


def is_added_address(address: str, prefix: str) -> bool:
    """Tell whether the ip agent is known to have added this address. Release 0.4.0 marks only the standalone ones."""
    return has_address_marker(AddressMarker.ADDED, address, prefix) or is_vip_without_static_address(
        address, prefix
    )


def is_vip_without_static_address(address: str, prefix: str) -> bool:
    """Tell whether the cluster has added this virtual IP to a subnet without a static address."""
    return has_address_marker(AddressMarker.STANDALONE, address, prefix)


def build_route_arguments(values: Mapping[str, str]) -> tuple[str, tuple[str, ...]]:
    """Return the family option and the arguments of ip-route(8) for the valid parameters of a route resource."""
    text = values["destination"]
    if text == "default":
        text = "::/0" if ":" in (values.get("gateway") or values.get("source", "")) else "0.0.0.0/0"
    destination = ip_network(text)
    words = [str(destination), "table", values.get("table") or "main"]
    if metric := int(values.get("metric") or 0):
        words += ["metric", str(metric)]
    for name, word in (("gateway", "via"), ("source", "src")):
        if values.get(name):
            words += [word, str(ip_address(values[name]))]
    if values.get("device"):
        words += ["dev", values["device"]]
    return f"-{destination.version}", tuple(words)


def locate_route_marker(words: Sequence[str], prefix: str) -> Path:
    """Return the file that exists while the cluster has this route; the kernel does not record who added one."""
    return Path(paths_under(prefix).run_dir, "routes", quote_file_name(" ".join(words)))


def locate_mount_marker(point: str, prefix: str) -> Path:
    """Return the file that exists once the cluster has taken over a mount point that is also mounted at boot."""
    return Path(paths_under(prefix).state_dir, "mountpoints", quote_file_name(point))


def set_marker(marker: Path) -> None:
    """Create a marker file. If that fails, a later precautionary stop leaves the resource alone."""
    with suppress(OSError):
        marker.parent.mkdir(parents=True, exist_ok=True)
        marker.touch()


def list_boot_mounts(prefix: str) -> dict[str, str]:
    """Return the mount points that this machine mounts itself, each with what configures it."""
    found = {os.path.normpath(row[1]): "/etc/fstab" for row in read_fstab()}
    for unit in Path("/etc/systemd/system").glob("*.*s/*.mount"):  # .wants and .requires
        if where := re.search(r"^Where\s*=\s*(/.*)", _read_text(unit), re.MULTILINE):
            found[os.path.normpath(where[1].strip())] = unit.name
    # Path.exists would raise for a user who may not enter the state directory.
    own = {
        point: by for point, by in found.items() if not os.access(locate_mount_marker(point, prefix), os.F_OK)
    }
    return dict.fromkeys(_SYSTEM_MOUNTS, "the operating system") | own


def list_volumes_used_by_host(group: str, volume: str, prefix: str) -> list[str]:
    """Return the devices of an LVM group, or of one volume of it, that this machine itself mounts or swaps to."""
    points = list_boot_mounts(prefix)
    rows = (*read_fstab(), *_read_table("/proc/self/mounts"))
    devices = {row[0] for row in rows if os.path.normpath(row[1]) in points}
    devices.update(row[0] for row in _read_table("/proc/swaps"))
    plain = f"{re.escape(group)}/{re.escape(volume) or '.+'}"
    mapped = "-".join(re.escape(name.replace("-", "--")) or "[^-].*" for name in (group, volume))
    return sorted(device for device in devices if re.fullmatch(f"/dev/({plain}|mapper/{mapped})", device))


def parse_fstab_format(text: str) -> Iterator[list[str]]:
    """Yield the rows of a table in the format of fstab(5) that have at least two fields."""
    for fields in map(str.split, text.splitlines()):
        if len(fields) > 1 and not fields[0].startswith("#"):
            yield [re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), field) for field in fields]


def read_fstab() -> Iterator[list[str]]:
    """Yield the rows of /etc/fstab that are mounted automatically."""
    return (row for row in _read_table("/etc/fstab") if "noauto" not in "".join(row[3:4]).split(","))


def _read_table(path: str) -> Iterator[list[str]]:
    return parse_fstab_format(_read_text(Path(path)))


def _read_text(path: Path) -> str:
    try:
        with path.open("rb") as file:
            return file.read(TABLE_BYTES_MAX).decode(errors="replace")
    except FileNotFoundError, PermissionError:
        return ""
