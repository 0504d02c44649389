"""Decides where a listener from a server's configuration is bound when its service has virtual IPs."""

from collections.abc import Collection, Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import TextIO

from standfast.agents.contract import warn

_LOOPBACK_NAMES = frozenset(("localhost", "localhost4", "localhost6", "ip6-localhost", "ip6-loopback"))


def choose_listen_hosts(host: str, addresses: Sequence[str]) -> Sequence[str]:
    """Return the hosts that replace a listener's `host`, which is "" if it names none.

    A loopback address and one of the service's `addresses` are kept. Any other address would exist on one node only, so
    it is replaced like a wildcard.
    """
    return (host,) if not addresses or _is_kept(host, addresses) else addresses


def warn_of_widened_listeners(
    out: TextIO, config: str, listeners: Collection[tuple[str, str]], addresses: Sequence[str]
) -> None:
    """Warn of each (host, port) that is moved to the virtual IPs although it was more restricted than other listeners."""
    open_ports = {port for host, port in listeners if _is_wildcard(host)}
    for host, port in sorted(set(listeners)) if addresses and open_ports else ():
        if port not in open_ports and not _is_kept(host, addresses):
            warn(
                out,
                f"{config} restricts port {port} to {host}, but it is opened on the service's addresses; "
                "name a loopback address or one of the service's instead",
            )


def _is_kept(host: str, addresses: Sequence[str]) -> bool:
    if (address := _parse_host(host)) is None:
        return host.lower().partition(".")[0] in _LOOPBACK_NAMES
    return address.is_loopback or address in map(_parse_host, addresses)


def _is_wildcard(host: str) -> bool:
    address = _parse_host(host)
    return host in {"", "*"} if address is None else address.is_unspecified


def _parse_host(host: str) -> IPv4Address | IPv6Address | None:
    try:
        address = ip_address(host.strip("[]"))
    except ValueError:
        return None
    return (address.ipv4_mapped or address) if isinstance(address, IPv6Address) else address
