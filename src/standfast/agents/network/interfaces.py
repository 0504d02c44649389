"""Which network interface a service's address belongs on, judged from those that the node has.

Pure.
"""

from ipaddress import IPv4Address, IPv6Address, ip_address, ip_interface

from msgspec import Struct, field, json

from standfast.agents.contract import Exit, OperationError
from standfast.agents.programs import REPORT_BYTES_MAX
from standfast.decoding import UnreadableError, from_json
from standfast.this_machine.parameter_rules import find_invalid_values

Address = IPv4Address | IPv6Address


class InterfaceAddress(Struct, frozen=True):
    """One address of an interface."""

    family: str = ""  # inet or inet6
    local: str = ""
    prefix: int = 0
    dadfailed: bool = False  # another machine on the link has this IPv6 address
    nodad: bool = False  # added without duplicate address detection

    def has(self, address: Address) -> bool:
        """Tell whether this is `address`, however it is spelled."""
        return self.family == family_of(address) and ip_address(self.local) == address


class Interface(Struct, frozen=True):
    """One network interface. Its `flags` have the names that `ip link` shows; only those are there that matter here."""

    name: str = ""
    index: int = 0
    flags: tuple[str, ...] = ()
    is_ethernet: bool = False
    mac: str = ""
    addresses: tuple[InterfaceAddress, ...] = ()

    @property
    def is_up(self) -> bool:
        """Tell whether the administrator has switched the interface on."""
        return "UP" in self.flags

    @property
    def has_link(self) -> bool:
        """Tell whether the kernel sees a carrier: it is what ethtool calls "link detected"."""
        return "LOWER_UP" in self.flags

    @property
    def asks_neighbours(self) -> bool:
        """Tell whether addresses are resolved to Ethernet addresses on this link (ARP, neighbour discovery)."""
        return self.is_ethernet and "NOARP" not in self.flags


class Route(Struct, frozen=True):
    """One route, as iproute2 prints it; `gateway` is "" where none leads further."""

    gateway: str = ""
    interface: str = field(default="", name="dev")


class Wanted(Struct, frozen=True, kw_only=True):
    """What the configuration says about the address. None: whatever fits."""

    address: Address
    prefix: int | None
    interface: str | None
    monitors_link: bool


_ROUTES = json.Decoder(tuple[Route, ...])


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


def holders(
    interfaces: tuple[Interface, ...], address: Address
) -> tuple[tuple[Interface, InterfaceAddress], ...]:
    """Return each place where the address is configured."""
    return tuple(
        (interface, found) for interface in interfaces for found in interface.addresses if found.has(address)
    )


def choose_interface(interfaces: tuple[Interface, ...], wanted: Wanted) -> tuple[Interface, int]:
    """Return the interface that takes the address, and the prefix to give it: as written, or that of its static neighbour.

    Raises OperationError with the reason for every interface in the subnet that does not do.
    """
    reasons: list[str] = []
    for interface in interfaces:
        if "SLAVE" in interface.flags or (wanted.interface and interface.name != wanted.interface):
            continue
        for static in interface.addresses:
            if static.family != family_of(wanted.address) or static.has(wanted.address):
                continue
            reason = _objection(interface, static, wanted)
            if reason is None:
                return interface, wanted.prefix or static.prefix
            if reason:
                reasons.append(reason)
    if reasons:
        raise OperationError(
            Exit.GENERIC, f"no interface takes {wanted.address}: {'; '.join(dict.fromkeys(reasons))}"
        )
    where = f'interface "{wanted.interface}"' if wanted.interface else "any interface"
    raise OperationError(
        Exit.GENERIC,
        f"no address in the subnet of {wanted.address} on {where} of this node; configure a static one there first",
    )


def _objection(interface: Interface, static: InterfaceAddress, wanted: Wanted) -> str | None:
    """Return why the address cannot stand beside `static`: None if it can, "" for another subnet."""
    if wanted.address not in ip_interface(f"{static.local}/{static.prefix}").network:
        return ""
    if wanted.prefix not in {None, static.prefix, wanted.address.max_prefixlen}:  # /32 names one address
        return f'"{interface.name}" has prefix /{static.prefix}, not /{wanted.prefix}'
    if not interface.is_up:
        return f'"{interface.name}" is down; switch it on with: ip link set {interface.name} up'
    if wanted.monitors_link and not interface.has_link:
        return f'"{interface.name}" has no link; check its cable and switch'
    return None
