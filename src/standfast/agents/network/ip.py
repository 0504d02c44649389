"""The ip resource: one address that moves between nodes with its service.

It goes on the interface that has a static address in the same subnet, or on the configured one.
See docs/workloads/virtual-ip.md.
The cluster's own link addresses (ringX_addr in corosync.conf) are never added or removed.

Each operation takes a list of resources, so that a service's addresses share one probe, one run of `ip` and one helper
process. A start or a recovery ends before the first address that it cannot add, as separate calls would. Of five
addresses, with another machine answering for the third, it adds two. Only the first of a list fails: the daemon then
calls the agent for the third, which may also depend on a subnet that the second has brought.
"""

import re
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cache, partial
from ipaddress import IPv6Network, ip_address
from itertools import chain, repeat, takewhile
from pathlib import Path
from typing import TextIO

from msgspec import Struct

from standfast.agents import contract
from standfast.agents.network import loopback_claims
from standfast.agents.network.address_calls import AddressCall, read_companions, report_begun, report_results
from standfast.agents.network.address_claims import (
    REPEAT_GAPS_MS,
    Claim,
    OpenClaim,
    announce,
    open_links,
    probe,
)
from standfast.agents.network.bulk_changes import try_adding_addresses, try_removing_addresses
from standfast.agents.network.departure import is_balanced, reset_clients
from standfast.agents.network.interfaces import (
    Address,
    Interface,
    InterfaceAddress,
    VirtualIpConfig,
    choose_interface,
    find_address_assignments,
    find_vip_assignments,
)
from standfast.agents.network.iproute import (
    add_address,
    has_direct_route,
    is_route_source,
    list_address_options,
    remove_address,
)
from standfast.agents.network.kernel_interfaces import interfaces
from standfast.linux.waiting import pause, poll, wait_until
from standfast.this_machine.own_configuration import (
    AddressMarker,
    has_address_marker,
    is_added_address,
    is_primary_address,
    is_vip_without_static_address,
    locate_address_marker,
    set_marker,
)
from standfast.wire.agent_calls import CONFLICT_VARIABLE, RELEASED_VARIABLE, SILENT_VARIABLE

RETURN_S = 10.0  # how long a network that is restarted may take to have a static address again
LINK_LOSS_S = 3.0  # how long a link may be down, as during a renegotiation or a reset of its driver
_PAUSE_S = 0.1
COROSYNC_CONF = "/etc/corosync/corosync.conf"

_LINK = re.compile(r"^\s*ring[0-7]_addr\s*:\s*(\S+)", re.MULTILINE)

_Place = tuple[Interface, InterfaceAddress]
_HasRoute = Callable[[str, IPv6Network], bool]
_GetInterfaces = Callable[[], tuple[Interface, ...]]


class _LinkLostError(contract.OperationError):
    """The interface of a virtual IP has no link."""


class _Start(Struct, frozen=True):
    """What the start of one address has to do."""

    call: AddressCall
    missing: tuple[Interface, int] | None = None  # where to add it, with which prefix
    claim: Claim | None = None  # None if there are no neighbours to tell


def _start(companions: Sequence[AddressCall], env: Mapping[str, str], out: TextIO) -> None:
    first, *others = _start_addresses([AddressCall(env), *companions], out)
    _check_addresses(others)  # the contract runs the monitor of the first
    report_results([first, *takewhile(lambda call: not call.error, others)], out)


def _start_addresses(calls: Sequence[AddressCall], out: TextIO) -> list[AddressCall]:
    """Start the addresses up to the first that fails, and return those. Raises OperationError if that leaves none."""
    get_interfaces = cache(interfaces)
    with open_links() as open_claim:
        starts = []
        for call in calls:
            call.error = None
            with call.record_error():
                starts.append(_plan_start(call, get_interfaces, open_claim))
            if call.error:
                break
        _probe_addresses(starts)
        starts = list(takewhile(lambda start: not start.call.error, starts))
        report_begun([start.call for start in starts], out)
        _add_addresses(starts)
        starts = list(takewhile(lambda start: not start.call.error, starts))
        announce([start.claim for start in starts if start.claim], REPEAT_GAPS_MS)
    for start in starts:
        if (
            start.missing and start.claim
        ):  # for an address that was up, that is no reason to restart its service
            start.call.error = start.claim.error
    if calls[0].error:
        raise calls[0].error
    # Differs from rgmanager: rdisc and the NFS lock reclaim of nfslock are not poked; neither program exists today.
    return [start.call for start in takewhile(lambda start: not start.call.error, starts)]


def _plan_start(call: AddressCall, get_interfaces: _GetInterfaces, open_claim: OpenClaim) -> _Start:
    wanted, address = call.wanted, call.address
    if loopback_claims.is_loopback(address):
        return _Start(call)
    if is_corosync_address(address, call.root_prefix):
        raise contract.OperationError(
            contract.Exit.ARGUMENT,
            f"{address} is an address of the cluster's nodes; give the service one of its own",
        )
    for interface, found in _find_valid_assignments(get_interfaces(), wanted):
        if not found.dadfailed:
            if wanted.prefix not in {None, found.prefix}:
                contract.warn(
                    call.out,
                    f'{address} was already on "{interface.name}", with prefix /{found.prefix}, not /{wanted.prefix}',
                )
            return _Start(call, claim=_try_claim(open_claim, interface, address))
        remove_address(interface, address, found.prefix)
    interface, prefix = choose_interface(get_interfaces(), wanted)
    return _Start(
        call, (interface, prefix), open_claim(interface, address) if interface.asks_neighbours else None
    )


def _try_claim(open_claim: OpenClaim, interface: Interface, address: Address) -> Claim | None:
    """Return the claim for an address that is already up. A failure to announce it is no reason to restart its service."""
    with suppress(contract.OperationError):
        return open_claim(interface, address) if interface.asks_neighbours else None
    return None


def _probe_addresses(starts: Sequence[_Start]) -> None:
    """Fail each missing address for which another machine answers."""
    probed = {
        start.call: start.claim
        for start in starts
        if start.missing
        and start.claim
        and not start.call.env.get(RELEASED_VARIABLE)
        and not contract.is_false_value(contract.parameter(start.call.env, "arp_probe"))
    }
    probe(list(probed.values()))
    for call, claim in probed.items():
        call.error = claim.error
        if claim.claimant:
            call.error = contract.OperationError(
                contract.Exit.ADDRESS_IN_USE if call.env.get(CONFLICT_VARIABLE) else contract.Exit.GENERIC,
                f'another machine answers for {call.address} on "{claim.interface.name}", link address '
                f'{claim.claimant}; remove it there, or set arp_probe="0" if a router answers for every address',
            )


def _add_addresses(starts: Sequence[_Start]) -> None:
    """Add the missing addresses in order, up to the first that fails."""
    missing = {start.call: start.missing for start in starts if start.missing}
    has_route = cache(has_direct_route)
    options = {call: _mark_address(call, *place, has_route) for call, place in missing.items()}
    known: tuple[Interface, ...] = ()
    if len(missing) > 1:
        try_adding_addresses(
            [(interface, call.address, prefix) for call, (interface, prefix) in missing.items()],
            list(options.values()),
        )
        known = interfaces()
    for start in starts:
        call = start.call
        with call.record_error():
            if loopback_claims.is_loopback(call.address):
                loopback_claims.claim_address(contract.get_run_directory(call.env), call.address)
            elif start.missing:
                interface, prefix = start.missing
                if not _find_valid_assignments(known, call.wanted):
                    _add_virtual_ip(interface, call.wanted, prefix, options[call])
                contract.log_line(call.out, f'{call.address}/{prefix} added to "{interface.name}"')
        if call.error:
            return


def _mark_address(
    call: AddressCall, interface: Interface, prefix: int, has_route: _HasRoute
) -> tuple[str, ...]:
    """Set the markers of an address that is about to be added, and return the options to add it with.

    The kernel takes any direct route to the subnet of an IPv6 address for that address's own, and replaces or deletes
    it at a renewal or a removal. `noprefixroute` protects a route of another origin, such as a router advertisement.
    """
    address, markers = call.address, [AddressMarker.ADDED]
    options = list_address_options(address)
    if not _has_static_address(call, interface):
        markers.append(AddressMarker.STANDALONE)
    needs_route = address.version == 6 and prefix < 128 and not _has_prefix_route_owner(call, interface)
    if needs_route and has_route(interface.name, IPv6Network((address, prefix), strict=False)):
        markers.append(AddressMarker.FOREIGN_ROUTE)
        options = (*options, "noprefixroute")
    else:  # a recovery may find the marker of a route that has gone
        with suppress(OSError):
            locate_address_marker(AddressMarker.FOREIGN_ROUTE, str(address), call.root_prefix).unlink()
    for marker in markers:
        set_marker(locate_address_marker(marker, str(address), call.root_prefix))
    return options


def _has_prefix_route_owner(call: AddressCall, interface: Interface) -> bool:
    """Return whether another address of the interface accounts for the route to the subnet of a virtual IP."""
    return any(
        other.shares_subnet_with(call.address)
        and not has_address_marker(AddressMarker.FOREIGN_ROUTE, other.local, call.root_prefix)
        for other in interface.addresses
    )


def _add_virtual_ip(
    interface: Interface, wanted: VirtualIpConfig, prefix: int, options: Sequence[str]
) -> None:
    try:
        add_address(interface, wanted.address, prefix, options)
    except contract.OperationError:
        if not _find_valid_assignments(interfaces(), wanted):  # unless it was added concurrently
            raise


def _find_valid_assignments(known: tuple[Interface, ...], wanted: VirtualIpConfig) -> list[_Place]:
    """Return the instances of the virtual IP that are on an interface which the configuration allows."""
    return [
        place for place in find_vip_assignments(known, wanted) if wanted.interface in {None, place[0].name}
    ]


def _has_static_address(call: AddressCall, interface: Interface) -> bool:
    """Return whether the interface has an address of the node's own in the subnet of a virtual IP."""
    return any(
        other.shares_subnet_with(call.address)
        and not is_vip_without_static_address(other.local, call.root_prefix)
        for other in interface.addresses
    )


def _stop(companions: Sequence[AddressCall], env: Mapping[str, str], out: TextIO) -> None:
    calls, get_interfaces = [AddressCall(env), *companions], cache(interfaces)
    assigned: dict[AddressCall, Sequence[_Place]] = {}
    for call in calls:
        with call.record_error():
            if places := _plan_stop(call, get_interfaces):
                assigned[call] = places
    if assigned:
        leaving = [
            (places[0][0], call.address)
            for call, places in assigned.items()
            # A real server for direct routing keeps its own copy of the address, and its connections.
            if len(find_address_assignments(get_interfaces(), call.address)) == 1
            and not is_balanced(contract.get_run_directory(env), call.address)
        ]
        with reset_clients(leaving) as kept:
            _remove_addresses(assigned)
            kept.update(call.address for call in assigned if call.error)
        # Differs from rgmanager: no default pause of 10 s, which only delays the failover.
        pauses_s = [
            contract.read_integer_parameter(call.env, "sleeptime") for call in assigned if not call.error
        ]
        pause(min(max(pauses_s, default=0), contract.time_left_s(env)))
    report_results(calls, out)


def _plan_stop(call: AddressCall, get_interfaces: _GetInterfaces) -> Sequence[_Place]:
    """Return the places from which the address must be removed, or complete a stop that has none."""
    address = call.address
    if loopback_claims.is_loopback(address):
        loopback_claims.release_address(contract.get_run_directory(call.env), address)
        return ()
    if is_corosync_address(address, call.root_prefix):  # never started by us, and the node needs it
        contract.log_line(call.out, f"{address} is an address of the cluster's nodes, and was left alone")
        return ()
    places = find_vip_assignments(get_interfaces(), call.wanted)
    if not places:
        _remove_address_markers(call)
    for interface, found in places if contract.is_precautionary_stop(call.env) else ():
        if is_primary_address(found, interface.addresses) and not is_added_address(
            str(address), call.root_prefix
        ):
            contract.fail_precautionary_stop(f'{address} is a primary address of "{interface.name}"')
    return places


def _remove_addresses(assigned: Mapping[AddressCall, Sequence[_Place]]) -> None:
    """Remove the addresses from their places, and fail each that is still on this node afterwards."""
    remaining = assigned
    if len(assigned) > 1:
        try_removing_addresses(
            [
                (interface, call.address, found.prefix)
                for call, places in assigned.items()
                for interface, found in places
            ]
        )
        known = interfaces()
        remaining = {call: find_vip_assignments(known, call.wanted) for call in assigned}
    for call, places in remaining.items():
        for interface, found in places:
            with call.record_error():
                remove_address(interface, call.address, found.prefix)
    known = interfaces()
    for call, places in assigned.items():
        if left := find_vip_assignments(known, call.wanted):
            reason = f": {call.error}" if call.error else ""
            call.error = contract.OperationError(
                call.error.status if call.error else contract.Exit.GENERIC,
                f'{call.address} is still on "{left[0][0].name}"{reason}',
            )
            continue
        call.error = None
        for interface, found in places:
            text = f'{call.address}/{found.prefix} removed from "{interface.name}"'
            contract.report_removed_by_stop(call.env, call.out, text)
        _remove_address_markers(call)


def _remove_address_markers(call: AddressCall) -> None:
    for marker in AddressMarker:
        with suppress(OSError):
            locate_address_marker(marker, str(call.address), call.root_prefix).unlink()


def _status(companions: Sequence[AddressCall], env: Mapping[str, str], out: TextIO) -> None:
    calls = [AddressCall(env), *companions]
    unsettled = calls
    for _ in poll(min(LINK_LOSS_S, contract.time_left_s(env) / 2), _PAUSE_S):
        healthy = _check_addresses(unsettled)
        if not env.get(SILENT_VARIABLE):
            for interface, address in healthy:
                _yield_to_static_address(interface, address, calls[0].root_prefix)
            with open_links() as open_claim:
                claims = (_try_claim(open_claim, interface, address) for interface, address in healthy)
                announce([claim for claim in claims if claim], REPEAT_GAPS_MS[:1])
        if not (unsettled := [call for call in unsettled if isinstance(call.error, _LinkLostError)]):
            break
    report_results(calls, out)


def _yield_to_static_address(interface: Interface, address: Address, root_prefix: str) -> None:
    """Add a virtual IP again if it precedes the static address of its subnet, as after that one was replaced.

    The first IPv4 address of a subnet is the source of the node's own connections, which must not move with a service.
    """
    if address.version != 4:
        return
    prefix = next(found.prefix for found in interface.addresses if found.has(address))
    subnet = (found for found in interface.addresses if found.prefix == prefix and address in found.subnet)
    static = next((found for found in subnet if not is_added_address(found.local, root_prefix)), None)
    earlier = () if static is None else interface.addresses[: interface.addresses.index(static)]
    # The kernel would delete a route that has the address as its source.
    if any(found.has(address) for found in earlier) and not is_route_source(address):
        remove_address(interface, address, prefix)
        add_address(interface, address, prefix, ())


def _check_addresses(calls: Sequence[AddressCall]) -> list[tuple[Interface, Address]]:
    """Set or clear the error of each address, and return the healthy ones that are on an interface."""
    get_interfaces, healthy = cache(interfaces), []
    for call in calls:
        call.error = None
        with call.record_error():
            if interface := _check_virtual_ip(call, get_interfaces):
                healthy.append((interface, call.address))
    return healthy


def _check_virtual_ip(call: AddressCall, get_interfaces: _GetInterfaces) -> Interface | None:
    """Return the interface of a healthy address, or None for one on loopback. Raises OperationError."""
    wanted, address = call.wanted, call.address
    if loopback_claims.is_loopback(address):
        if not loopback_claims.is_claimed(contract.get_run_directory(call.env), address):
            raise contract.OperationError(contract.Exit.NOT_RUNNING, f"{address} is not on this node")
        if not loopback_claims.can_bind_address(address):
            raise contract.OperationError(
                contract.Exit.NOT_RUNNING, f"the kernel does not answer for {address}; is lo down?"
            )
        return None
    if is_corosync_address(address, call.root_prefix):
        raise contract.OperationError(
            contract.Exit.NOT_RUNNING, f"{address} is an address of the cluster's nodes, not the service's"
        )
    places = _find_valid_assignments(get_interfaces(), wanted)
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
    return interface


def _recover(companions: Sequence[AddressCall], env: Mapping[str, str], out: TextIO) -> None:
    """Restore virtual IPs that were removed, for example by a network restart, without restarting the service.

    The network may still be coming up. No other check failure can be repaired here.
    """
    first = AddressCall(env)
    give_up = time.monotonic() + min(RETURN_S, contract.time_left_s(env) / 2)
    wait_until(
        lambda: not _are_vip_and_static_ip_gone(first, interfaces()), give_up - time.monotonic(), _PAUSE_S
    )
    known = interfaces()
    calls = [first, *takewhile(lambda call: not _are_vip_and_static_ip_gone(call, known), companions)]
    attempts = chain([calls], repeat([first]))  # a wait for one address must not keep probing for hundreds
    started = contract.retry_generic_errors(
        lambda: _start_addresses(next(attempts), out), give_up - time.monotonic(), _PAUSE_S
    )
    _check_addresses(started)
    report_results([first, *takewhile(lambda call: not call.error, started[1:])], out)


def _are_vip_and_static_ip_gone(call: AddressCall, known: tuple[Interface, ...]) -> bool:
    """Return whether a virtual IP is gone together with the static address beside it.

    If the virtual IP came back first, it would be the primary address, and the source of the node's own connections.
    """
    return not (
        is_vip_without_static_address(str(call.address), call.root_prefix)
        or _find_valid_assignments(known, call.wanted)
        or any(_has_static_address(call, interface) for interface in known)
    )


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


def main(operation: str, env: Mapping[str, str], out: TextIO) -> int:
    """Run one operation of the agent, and return its exit code."""
    companions = read_companions(env)
    operations = contract.build_operations(
        partial(_start, companions),
        partial(_stop, companions),
        partial(_status, () if operation == "start" else companions),  # a start has checked them
        recover=partial(_recover, companions),
    )
    return contract.perform_operation("ip", operations, operation, env, out)


if __name__ == "__main__":
    contract.run(main)
