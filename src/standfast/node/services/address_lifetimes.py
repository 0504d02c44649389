"""Gives virtual IPs a lifetime in the kernel, renews it, and makes them permanent again.

The expiry of an address must take nothing else with it. By default, the kernel would remove two more things:

- The secondary IPv4 addresses of a primary one. `promote_secondaries` prevents that.
- The route to an IPv6 subnet, which all addresses of that subnet on an interface share. A lifetime for fd00::150/64
  would also become that of the route of the static address fd00::1/64. `noprefixroute` prevents that. Where the
  route has another origin, such as a router advertisement, the ip agent has set that flag, and it stays.

See docs/dev/decisions/address-lifetimes.md.
"""

import logging
from collections import defaultdict
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from functools import cache, lru_cache
from ipaddress import IPv6Network, ip_interface
from pathlib import Path

from msgspec import Struct

from standfast.conf.syntax.values import parse_zone
from standfast.linux.address_table import FOREVER, AddressFlag, AddressTable, KernelAddress, KernelLink
from standfast.resources.resource import ResourceNode
from standfast.this_machine.own_configuration import (
    AddressMarker,
    has_address_marker,
    is_added_address,
    is_primary_address,
    is_real_server_vip,
)

# During a stop, a renewal could race with the agent's removal. Only a stop that is stuck gets this close to the expiry.
STOPPING_RENEWAL_S = 6

logger = logging.getLogger(__name__)


class VirtualIp(Struct, frozen=True):
    """The address of an ip resource as the kernel spells it, and its configured interface or ""."""

    local: str
    interface: str = ""


def read_virtual_ip(node: ResourceNode) -> VirtualIp | None:
    """Return the address of an ip resource; None for other resources, and for an address that is never added."""
    if node.type.lower() != "ip":
        return None
    text = node.get("address") or ""
    local = normalize_address(text)
    return VirtualIp(local, parse_zone(text) or node.get("prefer_interface") or "") if local else None


@lru_cache(maxsize=4096)
def normalize_address(text: str) -> str:
    """Return `ADDRESS[%ZONE][/PREFIX]` as a plain address, or "" if it is invalid or a loopback address."""
    try:
        address = ip_interface(text.partition("%")[0].strip()).ip
    except ValueError:
        return ""
    return "" if address.is_loopback else str(address)


class AddressLifetimes:
    """Keeps the lifetimes of this node's virtual IPs. Errors are logged, and the next update tries again."""

    def __init__(self, prefix: str) -> None:
        """`prefix` is the node's root directory."""
        self._prefix = prefix
        self._table: AddressTable | None = None
        self._expiring: set[tuple[int, str]] = set()  # the keys of the addresses that were given a lifetime
        self._logged_errors: set[int | None] = set()

    @property
    def has_expiring(self) -> bool:
        """Whether an address may have a lifetime that this object is responsible for."""
        return bool(self._expiring)

    def update(self, wanted: Collection[VirtualIp], lifetime_s: int, stopping: Collection[str] = ()) -> None:
        """Give the `wanted` addresses this lifetime, and make those permanent that are no longer wanted.

        No address is added. `stopping` are the addresses that an agent may be removing now.
        """
        if not wanted and not self._expiring:
            return
        with self._logging_errors():
            table = self._open_table()
            listed = table.list_addresses()
            selected = self._select_addresses(table, listed, wanted)
            self._expiring &= {address.key for address in listed}
            lasting_subnets = {
                _get_subnet(address) for address in listed if address.is_ipv6 and address.key not in selected
            }
            for address in listed:
                if address.local in stopping and address.valid_s > STOPPING_RENEWAL_S:
                    continue
                with self._logging_errors():
                    if address.key in selected and address.valid_s != lifetime_s:
                        self._renew(table, address, lifetime_s, lasting_subnets)
                    elif address.key in self._expiring and address.key not in selected:
                        table.set_lifetime(address, FOREVER, self._get_original_flags(address))
                        self._expiring.remove(address.key)

    def make_inherited_permanent(self, inherited: Collection[VirtualIp]) -> None:
        """End the lifetimes that an earlier daemon has left on these addresses."""
        names = {address.local for address in inherited}
        with self._logging_errors():
            table = self._open_table()
            for address in table.list_addresses():
                if address.local in names and address.valid_s != FOREVER:
                    table.set_lifetime(address, FOREVER, self._get_original_flags(address))

    def close(self) -> None:
        """Close the connection to the kernel. Lifetimes keep running."""
        if self._table is not None:
            self._table.close()
            self._table = None

    def _open_table(self) -> AddressTable:
        self._table = self._table or AddressTable()
        return self._table

    def _select_addresses(
        self, table: AddressTable, listed: list[KernelAddress], wanted: Collection[VirtualIp]
    ) -> set[tuple[int, str]]:
        """Return the keys of the listed addresses that are instances of the wanted virtual IPs."""
        interfaces, by_link = defaultdict[str, set[str]](set), defaultdict[int, list[KernelAddress]](list)
        for virtual_ip in wanted:
            interfaces[virtual_ip.local].add(virtual_ip.interface)
        for address in listed:
            by_link[address.index].append(address)
        read_link = cache(table.read_link)
        selected = set()
        for address in listed:
            if address.local in interfaces:
                link, neighbors = read_link(address.index), by_link[address.index]
                is_placed = link.name in interfaces[address.local] or (
                    "" in interfaces[address.local] and not is_real_server_vip(address, neighbors, link.flags)
                )
                if is_placed and (address.key in self._expiring or self._is_virtual(address, neighbors)):
                    selected.add(address.key)
        return selected

    def _is_virtual(self, address: KernelAddress, of_interface: list[KernelAddress]) -> bool:
        """Return True if the ip agent has added an address, or if one that it found is not the node's static address."""
        if is_added_address(address.local, self._prefix):
            return True
        if address.is_ipv6 and address.valid_s == FOREVER and address.flags & AddressFlag.NOPREFIXROUTE:
            return False
        return not is_primary_address(address, of_interface)

    def _get_original_flags(self, address: KernelAddress) -> int:
        """Return the flags of an address without those that a renewal has set."""
        if address.is_ipv6 and not has_address_marker(
            AddressMarker.FOREIGN_ROUTE, address.local, self._prefix
        ):
            return address.flags & ~AddressFlag.NOPREFIXROUTE.value
        return address.flags

    def _renew(
        self,
        table: AddressTable,
        address: KernelAddress,
        lifetime_s: int,
        lasting_subnets: Collection[tuple[int, IPv6Network]],
    ) -> None:
        flags = self._get_original_flags(address)
        if address.is_ipv6:
            if _get_subnet(address) in lasting_subnets:
                flags |= AddressFlag.NOPREFIXROUTE
        elif address.valid_s == FOREVER and address.prefix < 32 and not flags & AddressFlag.SECONDARY:
            _promote_secondaries(table.read_link(address.index))
        self._expiring.add(address.key)
        table.set_lifetime(address, lifetime_s, flags)

    @contextmanager
    def _logging_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as failure:
            if failure.errno not in self._logged_errors:
                self._logged_errors.add(failure.errno)
                logger.warning("address.lifetime-not-set", extra={"reason": str(failure)})


def _get_subnet(address: KernelAddress) -> tuple[int, IPv6Network]:
    return address.index, IPv6Network((address.local, address.prefix), strict=False)


def _promote_secondaries(link: KernelLink) -> None:
    setting = Path("/proc/sys/net/ipv4/conf", link.name, "promote_secondaries")
    if setting.read_text(encoding="ascii").strip() == "0":  # it is read-only in some containers
        setting.write_text("1", encoding="ascii")
