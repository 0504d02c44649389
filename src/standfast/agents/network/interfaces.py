"""Selects the network interface for a virtual IP.

Pure.
"""

from functools import cache
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_interface

from msgspec import Struct, field, json, structs

from standfast.agents.contract import Exit, OperationError
from standfast.agents.programs import REPORT_BYTES_MAX
from standfast.decoding import UnreadableError, from_json
from standfast.this_machine.own_configuration import is_real_server_vip
from standfast.this_machine.parameter_rules import find_invalid_values

Address = IPv4Address | IPv6Address


class InterfaceAddress(Struct, frozen=True):
    """One address of an interface."""

    family: str = ""  # inet or inet6
    local: str = ""
    prefix: int = 0
    dadfailed: bool = False  # another machine on the link has this IPv6 address
    nodad: bool = False  # added without duplicate address detection

    @property
    def subnet(self) -> IPv4Network | IPv6Network:
        """The network of the address and its prefix."""
        return _parse_assignment(self.local, self.prefix)[1]

    def has(self, address: Address) -> bool:
        """Return whether this is `address`, however it is spelled."""
        return self.family == family_of(address) and _parse_assignment(self.local, self.prefix)[0] == address

    def shares_subnet_with(self, address: Address) -> bool:
        """Return whether this is another address whose subnet contains `address`."""
        return not self.has(address) and address in self.subnet


class Interface(Struct, frozen=True):
    """A network interface. `flags` holds the relevant subset of those that `ip link` shows."""

    name: str = ""
    index: int = 0
    flags: tuple[str, ...] = ()
    is_ethernet: bool = False
    mac: str = ""
    addresses: tuple[InterfaceAddress, ...] = ()
    kind: str = ""  # such as bridge, bond or vlan; "" for hardware
    master: int = 0  # index of the bridge or bond that this is a port of
    parent: int = 0  # index of the interface below a VLAN, macvlan or ipvlan
    lost_uplinks: tuple[str, ...] = ()  # the interfaces that connect it to the network, if none has a carrier

    @property
    def is_up(self) -> bool:
        """Return whether the administrator has switched the interface on."""
        return "UP" in self.flags

    @property
    def has_link(self) -> bool:
        """Return whether the interface has a carrier, and so has one of its uplinks, if it has any."""
        return "LOWER_UP" in self.flags and not self.lost_uplinks

    def describe_lost_link(self) -> str:
        """Return the predicate of a message about an interface without a link."""
        return "has no link" + (
            f" (no carrier on {', '.join(self.lost_uplinks)})" if self.lost_uplinks else ""
        )

    @property
    def asks_neighbours(self) -> bool:
        """Return whether addresses are resolved to Ethernet addresses on this link (ARP, neighbour discovery)."""
        return self.is_ethernet and "NOARP" not in self.flags


class Route(Struct, frozen=True):
    """A route as iproute2 prints it. `gateway` is "" for a direct route."""

    gateway: str = ""
    interface: str = field(default="", name="dev")


class VirtualIpConfig(Struct, frozen=True, kw_only=True):
    """The configuration of a virtual IP. None means automatic."""

    address: Address
    prefix: int | None
    interface: str | None
    monitors_link: bool

    @property
    def is_link_local(self) -> bool:
        """Whether the same address on another interface is a different one (RFC 4007)."""
        return self.address.version == 6 and self.address.is_link_local


_NESTING_MAX = 8  # the kernel's limit for stacked interfaces
_ROUTES = json.Decoder(tuple[Route, ...])


@cache  # an agent that handles 200 addresses compares each with all the others
def _parse_assignment(local: str, prefix: int) -> tuple[Address, IPv4Network | IPv6Network]:
    whole = ip_interface(f"{local}/{prefix}")
    return whole.ip, whole.network


def family_of(address: Address) -> str:
    """Return `inet` or `inet6`."""
    return "inet" if address.version == 4 else "inet6"


def parse_address(text: str) -> tuple[Address, int | None]:
    """Parse `ADDRESS[/prefix]`; raises OperationError unless it can be a virtual IP."""
    if invalid := find_invalid_values("ip", {"address": text}):
        raise OperationError(Exit.ARGUMENT, invalid[0].text)
    whole = ip_interface(text)
    return whole.ip, whole.network.prefixlen if "/" in text else None


def parse_routes(text: bytes) -> tuple[Route, ...]:
    """Read the output of `ip -json route`, the preferred one first."""
    try:
        return from_json(text if text.strip() else b"[]", _ROUTES, bytes_max=REPORT_BYTES_MAX)
    except UnreadableError as error:
        raise OperationError(Exit.GENERIC, f'cannot read the output of "ip -json route": {error}') from None


def find_address_assignments(
    interfaces: tuple[Interface, ...], address: Address
) -> tuple[tuple[Interface, InterfaceAddress], ...]:
    """Return each place where the address is configured."""
    return tuple(
        (interface, found) for interface in interfaces for found in interface.addresses if found.has(address)
    )


def find_vip_assignments(
    interfaces: tuple[Interface, ...], wanted: VirtualIpConfig
) -> tuple[tuple[Interface, InterfaceAddress], ...]:
    """Return the places that have the virtual IP, except for the copy that a real server has for direct routing."""
    return tuple(
        (interface, found)
        for interface, found in find_address_assignments(interfaces, wanted.address)
        if interface.name == wanted.interface
        or not (
            (wanted.is_link_local and wanted.interface)
            or is_real_server_vip(found, interface.addresses, interface.flags)
        )
    )


def mark_lost_uplinks(interfaces: tuple[Interface, ...]) -> tuple[Interface, ...]:
    """Return the interfaces with `lost_uplinks` filled in.

    A bridge keeps its carrier while any port has one, even a guest's; a bond without link monitoring always keeps it.
    """
    by_index = {interface.index: interface for interface in interfaces}
    ports: dict[int, list[Interface]] = {}
    for interface in interfaces:
        ports.setdefault(interface.master, []).append(interface)

    def find_lost(interface: Interface, depth: int) -> tuple[str, ...]:
        if interface.kind in {"bridge", "bond", "team"}:
            uplinks = _select_uplinks(ports.get(interface.index, []))
        else:
            uplinks = [by_index[interface.parent]] if interface.parent in by_index else []
        lost = [
            find_lost(uplink, depth + 1) or (() if uplink.has_link else (uplink.name,))
            for uplink in uplinks
            if depth < _NESTING_MAX
        ]
        return tuple(name for names in lost for name in names) if all(lost) else ()

    return tuple(structs.replace(interface, lost_uplinks=find_lost(interface, 0)) for interface in interfaces)


def _select_uplinks(ports: list[Interface]) -> list[Interface]:
    """Return the ports that lead to the network. A veth leads to a container, unless there is no other candidate."""
    candidates = [port for port in ports if port.kind not in {"tun", "dummy"}]
    return [port for port in candidates if port.kind != "veth"] or candidates


def choose_interface(interfaces: tuple[Interface, ...], wanted: VirtualIpConfig) -> tuple[Interface, int]:
    """Return the interface that takes the address, and its prefix: as written, or that of the subnet.

    The interface needs an address in the same subnet, unless both the interface and the prefix are configured.
    Raises OperationError with the reason for every candidate that is unusable.
    """
    allowed = [
        interface
        for interface in interfaces
        if "SLAVE" not in interface.flags and wanted.interface in {None, interface.name}
    ]
    candidates = tuple(
        (interface, static.prefix)
        for interface in allowed
        for static in interface.addresses
        if static.shares_subnet_with(wanted.address)
    )
    links = sorted({interface.name for interface, _ in candidates if not interface.master})
    if wanted.is_link_local and len(links) > 1:
        raise OperationError(
            Exit.GENERIC,
            f"the link-local address {wanted.address} matches several interfaces: {', '.join(links)}; "
            "set prefer_interface with: standfast resource set",
        )
    reasons: list[str] = []
    for interface, prefix in candidates:
        if not (reason := _explain_unusable_interface(interface, prefix, wanted)):
            return interface, wanted.prefix or prefix
        reasons.append(reason)
    if not reasons and wanted.interface and wanted.prefix:
        if not allowed:
            reasons.append(
                f'"{wanted.interface}" does not exist or is a port of a bond; correct prefer_interface'
            )
        elif reason := _explain_unusable_interface(allowed[0], wanted.prefix, wanted):
            reasons.append(reason)
        else:
            return allowed[0], wanted.prefix
    if reasons:
        raise OperationError(
            Exit.GENERIC, f"no usable interface for {wanted.address}: {'; '.join(dict.fromkeys(reasons))}"
        )
    where = f'interface "{wanted.interface}"' if wanted.interface else "any interface"
    raise OperationError(
        Exit.GENERIC,
        f"no address in the subnet of {wanted.address} on {where} of this node; configure a static one there first, "
        "or give the resource both a /PREFIX and prefer_interface",
    )


def _explain_unusable_interface(interface: Interface, prefix: int, wanted: VirtualIpConfig) -> str:
    """Return why the address cannot join a subnet with this prefix on the interface, or "" if it can."""
    if wanted.prefix not in {None, prefix, wanted.address.max_prefixlen}:  # /32 names one address
        return f'"{interface.name}" has prefix /{prefix}, not /{wanted.prefix}'
    subnet = _parse_assignment(str(wanted.address), prefix)[1]
    if subnet.version == 4 and prefix < 31 and wanted.address == subnet.broadcast_address:
        return f"it is the broadcast address of {subnet}; choose another address"
    if not interface.is_up:
        return f'"{interface.name}" is down; bring it up with: ip link set {interface.name} up'
    if wanted.monitors_link and not interface.has_link:
        return f'"{interface.name}" {interface.describe_lost_link()}; check its cable and switch'
    return ""
