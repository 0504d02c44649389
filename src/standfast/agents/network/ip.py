"""The ip resource: one address that moves between nodes with its service.

It goes on the interface that has a static address in the same subnet, or on the configured one.
See docs/workloads/virtual-ip.md.
The cluster's own link addresses (ringX_addr in corosync.conf) are never added or removed.
"""

import re
import time
from collections.abc import Mapping
from contextlib import nullcontext, suppress
from ipaddress import ip_address
from pathlib import Path
from typing import TextIO

from standfast.agents import contract
from standfast.agents.network import loopback_claims
from standfast.agents.network.departure import is_balanced, reset_clients
from standfast.agents.network.interfaces import (
    Address,
    Interface,
    InterfaceAddress,
    VirtualIpConfig,
    choose_interface,
    find_address_assignments,
    find_vip_assignments,
    parse_address,
)
from standfast.agents.network.iproute import add_address, remove_address
from standfast.agents.network.kernel_interfaces import interfaces
from standfast.agents.network.neighbours import REPEAT_GAPS_MS, link_of
from standfast.conf.syntax.values import parse_zone
from standfast.linux.waiting import pause, retry, wait_until
from standfast.this_machine.own_configuration import (
    is_primary_address,
    is_vip_without_static_address,
    locate_address_marker,
    set_marker,
)
from standfast.wire.agent_calls import CONFLICT_VARIABLE, RELEASED_VARIABLE
from standfast.wire.paths import PREFIX_VARIABLE

RETURN_S = 10.0  # how long a network that is restarted may take to have a static address again
LINK_LOSS_S = 3.0  # how long a link may be down, as during a renegotiation or a reset of its driver
_PAUSE_S = 0.1
COROSYNC_CONF = "/etc/corosync/corosync.conf"

_LINK = re.compile(r"^\s*ring[0-7]_addr\s*:\s*(\S+)", re.MULTILINE)


class _LinkLostError(contract.OperationError):
    """The interface of a virtual IP has no link."""


def _start(env: Mapping[str, str], out: TextIO) -> None:
    wanted = _read_virtual_ip_config(env)
    address = wanted.address
    if loopback_claims.is_loopback(address):
        loopback_claims.claim_address(contract.get_run_directory(env), address)
        return
    if is_corosync_address(address, _get_root_prefix(env)):
        raise contract.OperationError(
            contract.Exit.ARGUMENT,
            f"{address} is an address of the cluster's nodes; give the service one of its own",
        )
    known = interfaces()
    for interface, found in _find_valid_assignments(known, wanted):
        if not found.dadfailed:
            if wanted.prefix not in {None, found.prefix}:
                contract.warn(
                    out,
                    f'{address} was already on "{interface.name}", with prefix /{found.prefix}, not /{wanted.prefix}',
                )
            _announce_again(interface, address, REPEAT_GAPS_MS)
            return
        remove_address(interface, address, found.prefix)
    interface, prefix = choose_interface(known, wanted)
    if interface.asks_neighbours:
        with link_of(interface, address) as link:
            probes = not contract.is_false_value(contract.parameter(env, "arp_probe"))
            if probes and not env.get(RELEASED_VARIABLE) and (other := link.claimant()):
                raise contract.OperationError(
                    contract.Exit.ADDRESS_IN_USE if env.get(CONFLICT_VARIABLE) else contract.Exit.GENERIC,
                    f'another machine answers for {address} on "{interface.name}", link address {other}; '
                    'remove it there, or set arp_probe="0" if a router answers for every address',
                )
            _add_virtual_ip(env, interface, wanted, prefix)
            link.announce(REPEAT_GAPS_MS)
    else:
        _add_virtual_ip(env, interface, wanted, prefix)
    contract.log_line(out, f'{address}/{prefix} added to "{interface.name}"')
    # Differs from rgmanager: rdisc and the NFS lock reclaim of nfslock are not poked; neither program exists today.


def _find_valid_assignments(
    known: tuple[Interface, ...], wanted: VirtualIpConfig
) -> list[tuple[Interface, InterfaceAddress]]:
    """Return the instances of the virtual IP that are on an interface which the configuration allows."""
    return [
        place for place in find_vip_assignments(known, wanted) if wanted.interface in {None, place[0].name}
    ]


def _has_static_address(env: Mapping[str, str], interface: Interface, address: Address) -> bool:
    """Return whether the interface has an address of the node's own in the subnet of a virtual IP."""
    return any(
        other.shares_subnet_with(address)
        and not is_vip_without_static_address(other.local, _get_root_prefix(env))
        for other in interface.addresses
    )


def _add_virtual_ip(
    env: Mapping[str, str], interface: Interface, wanted: VirtualIpConfig, prefix: int
) -> None:
    if not _has_static_address(env, interface, wanted.address):
        set_marker(locate_address_marker(str(wanted.address), _get_root_prefix(env)))
    try:
        add_address(interface, wanted.address, prefix)
    except contract.OperationError:
        if not _find_valid_assignments(interfaces(), wanted):  # unless it was added concurrently
            raise


def _announce_again(interface: Interface, address: Address, gaps_ms: tuple[int, ...]) -> None:
    """Announce an address that is already up. A failure to send is no reason to restart its service."""
    if interface.asks_neighbours:
        with suppress(contract.OperationError), link_of(interface, address) as link:
            link.announce(gaps_ms)


def _remove_address_marker(env: Mapping[str, str], address: Address) -> None:
    with suppress(OSError):
        locate_address_marker(str(address), _get_root_prefix(env)).unlink()


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    wanted = _read_virtual_ip_config(env)
    address = wanted.address
    if loopback_claims.is_loopback(address):
        loopback_claims.release_address(contract.get_run_directory(env), address)
        return
    if is_corosync_address(
        address, _get_root_prefix(env)
    ):  # never started by us, and without it the node would be lost
        contract.log_line(out, f"{address} is an address of the cluster's nodes, and was left alone")
        return
    known = interfaces()
    places = find_vip_assignments(known, wanted)
    if not places:
        _remove_address_marker(env, address)
        return
    for interface, found in places if contract.is_precautionary_stop(env) else ():
        if is_primary_address(found, interface.addresses) and not is_vip_without_static_address(
            str(address), _get_root_prefix(env)
        ):
            contract.fail_precautionary_stop(f'{address} is a primary address of "{interface.name}"')
    failure: contract.OperationError | None = None
    # A real server for direct routing keeps its own copy of the address, and its connections.
    is_leaving = len(find_address_assignments(known, address)) == 1
    ends_connections = is_leaving and not is_balanced(contract.get_run_directory(env), address)
    for interface, found in places:
        try:
            with reset_clients(interface, address) if ends_connections else nullcontext():
                remove_address(interface, address, found.prefix)
            contract.report_removed_by_stop(
                env, out, f'{address}/{found.prefix} removed from "{interface.name}"'
            )
        except contract.OperationError as error:
            failure = error
    if left := find_vip_assignments(interfaces(), wanted):
        reason = f": {failure}" if failure else ""
        raise contract.OperationError(
            failure.status if failure else contract.Exit.GENERIC,
            f'{address} is still on "{left[0][0].name}"{reason}',
        )
    _remove_address_marker(env, address)
    # Differs from rgmanager: no default pause of 10 s, which only delays the failover.
    pause(min(contract.read_integer_parameter(env, "sleeptime"), contract.time_left_s(env)))


def _status(env: Mapping[str, str], _out: TextIO) -> None:
    retry(
        lambda: _check_virtual_ip(env),
        lambda error: isinstance(error, _LinkLostError),
        min(LINK_LOSS_S, contract.time_left_s(env) / 2),
        _PAUSE_S,
    )


def _check_virtual_ip(env: Mapping[str, str]) -> None:
    wanted = _read_virtual_ip_config(env)
    address = wanted.address
    if loopback_claims.is_loopback(address):
        if not loopback_claims.is_claimed(contract.get_run_directory(env), address):
            raise contract.OperationError(contract.Exit.NOT_RUNNING, f"{address} is not on this node")
        if not loopback_claims.can_bind_address(address):
            raise contract.OperationError(
                contract.Exit.NOT_RUNNING, f"the kernel does not answer for {address}; is lo down?"
            )
        return
    if is_corosync_address(address, _get_root_prefix(env)):
        raise contract.OperationError(
            contract.Exit.NOT_RUNNING, f"{address} is an address of the cluster's nodes, not the service's"
        )
    places = _find_valid_assignments(interfaces(), wanted)
    if not places:
        where = f'"{wanted.interface}"' if wanted.interface else "this node"
        raise contract.OperationError(contract.Exit.NOT_RUNNING, f"{address} is not on {where}")
    interface, found = places[0]
    if found.dadfailed:
        raise contract.OperationError(
            contract.Exit.NOT_RUNNING, f'another machine on "{interface.name}" has {address} too'
        )
    if wanted.monitors_link and not interface.has_link:
        raise _LinkLostError(
            contract.Exit.NOT_RUNNING,
            f'"{interface.name}", which has {address}, {interface.describe_lost_link()}',
        )
    if not interface.is_up:
        raise contract.OperationError(
            contract.Exit.ARGUMENT, f'"{interface.name}", which has {address}, is down'
        )
    _announce_again(interface, address, REPEAT_GAPS_MS[:1])


def _restore_virtual_ip(env: Mapping[str, str], out: TextIO) -> None:
    """Restore a virtual IP that was removed, for example by a network restart, without restarting the service.

    The network may still be coming up. No other check failure can be repaired here.
    """
    give_up = time.monotonic() + min(RETURN_S, contract.time_left_s(env) / 2)
    wait_until(lambda: not _are_vip_and_static_ip_gone(env), give_up - time.monotonic(), _PAUSE_S)
    contract.retry_generic_errors(lambda: _start(env, out), give_up - time.monotonic(), _PAUSE_S)
    _check_virtual_ip(env)


def _are_vip_and_static_ip_gone(env: Mapping[str, str]) -> bool:
    """Return whether a virtual IP is gone together with the static address beside it.

    If the virtual IP came back first, it would be the primary address, and the source of the node's own connections.
    """
    wanted, known = _read_virtual_ip_config(env), interfaces()
    return not (
        is_vip_without_static_address(str(wanted.address), _get_root_prefix(env))
        or _find_valid_assignments(known, wanted)
        or any(_has_static_address(env, interface, wanted.address) for interface in known)
    )


def _read_virtual_ip_config(env: Mapping[str, str]) -> VirtualIpConfig:
    address, prefix = parse_address(contract.parameter(env, "address"))
    return VirtualIpConfig(
        address=address,
        prefix=prefix,
        interface=parse_zone(contract.parameter(env, "address"))
        or contract.parameter(env, "prefer_interface")
        or None,
        monitors_link=not contract.is_false_value(contract.parameter(env, "monitor_link")),
    )


def _get_root_prefix(env: Mapping[str, str]) -> str:
    return env.get(PREFIX_VARIABLE, "")


def is_corosync_address(address: Address, prefix: str = "") -> bool:
    """Return whether corosync uses this address on any node. `prefix` is the node's root directory."""
    try:
        text = Path(f"{prefix.rstrip('/')}{COROSYNC_CONF}").read_text(encoding="utf-8", errors="replace")
    except OSError:
        return False  # there is no corosync here, and no link to lose
    for word in _LINK.findall(text):
        with suppress(ValueError):  # a name
            if ip_address(word) == address:
                return True
    return False


main = contract.build_agent_entry_point("ip", _start, _stop, _status, recover=_restore_virtual_ip)


if __name__ == "__main__":
    contract.run(main)
