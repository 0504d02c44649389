"""Change this node's addresses, and read its default route, with the programs of iproute2.

Source: ip-address(8), ip-route(8), ss(8).
"""

from collections.abc import Sequence
from contextlib import suppress
from ipaddress import IPv6Network, ip_address, ip_interface
from pathlib import Path

from standfast.agents.contract import PROGRAM_PATH, Exit, OperationError
from standfast.agents.network.interfaces import Address, Interface, parse_routes
from standfast.agents.programs import run_program

IP_RUN_S_MAX = 10  # longest run of `ip`; it answers in milliseconds unless the kernel is stuck
SS_RUN_S_MAX = 2  # a stop does not wait longer for the reset of very many connections


def default_route() -> tuple[Address | None, str]:
    """Return the default gateway and its interface, preferring IPv4, or None and ""."""
    for family in ("-4", "-6"):
        for route in parse_routes(_run_ip(family, "-json", "route", "show", "default")):
            if route.gateway:
                return ip_address(route.gateway), route.interface
    return None, ""


def has_direct_route(interface: str, subnet: IPv6Network) -> bool:
    """Return whether the interface has a route without a gateway to exactly this subnet."""
    routes = parse_routes(_run_ip("-6", "-json", "route", "show", "exact", str(subnet)))
    return any(route.interface == interface and not route.gateway for route in routes)


def is_route_source(address: Address) -> bool:
    """Return whether a route names an IPv4 address as its source, apart from the routes that the kernel has added."""
    routes = _run_ip("-4", "-oneline", "route", "show", "table", "all", "src", str(address))
    return any(b" proto kernel " not in route for route in routes.splitlines())


def list_address_options(address: Address) -> tuple[str, ...]:
    """Return the options of `ip address add` for a virtual IP."""
    # The neighbours were asked before. With the kernel's own detection, no program could use an IPv6 address for
    # a second or two. A deprecated address is not chosen as the source of the node's own connections (RFC 6724).
    return ("nodad", "preferred_lft", "0") if address.version == 6 else ()


def add_address(interface: Interface, address: Address, prefix: int, options: Sequence[str]) -> None:
    """Put the address on the interface."""
    _run_ip("address", "add", f"{address}/{prefix}", "dev", interface.name, *options)


def remove_address(interface: Interface, address: Address, prefix: int) -> None:
    """Take the address off the interface, and keep the other addresses of its subnet."""
    subnet = ip_interface(f"{address}/{prefix}").network
    members = (
        interface_address
        for interface_address in interface.addresses
        if interface_address.prefix == prefix and ip_address(interface_address.local) in subnet
    )
    first, second = next(members, None), next(members, None)
    if address.version == 4 and first and second and first.has(address):
        # By default, the kernel deletes the secondary addresses with the primary one.
        # read-only in some containers; the daemon then restores the other virtual IPs
        with suppress(OSError):
            Path("/proc/sys/net/ipv4/conf", interface.name, "promote_secondaries").write_text("1")
    _run_ip("address", "del", f"{address}/{prefix}", "dev", interface.name)


def _run_ip(*arguments: str) -> bytes:
    """Run `ip` and return what it printed."""
    shown = " ".join(("ip", *arguments))
    ended = run_program(
        ("ip", *arguments), package="iproute2", limit_s=IP_RUN_S_MAX, environment={"PATH": PROGRAM_PATH}
    )
    if ended.returncode == 0:
        return ended.stdout.encode()
    text = " ".join(ended.stderr.split()) or f"exit {ended.returncode}"
    if "Operation not permitted" in text:
        raise OperationError(
            Exit.PRIVILEGE, f'"{shown}" was not permitted; run as root or with CAP_NET_ADMIN'
        )
    raise OperationError(Exit.GENERIC, f'"{shown}" failed: {text}')
