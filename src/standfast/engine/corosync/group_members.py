"""The members of corosync's group, and why they leave it, in the engine's own words."""

from collections.abc import Iterable

from standfast.engine.corosync.corosync_library import Address, Reason
from standfast.engine.corosync.formation import Seat
from standfast.ids import NodeId
from standfast.membership.view import DepartureReason

REASONS = {
    Reason.LEAVE: DepartureReason.LEAVE,
    Reason.PROCESS_DOWN: DepartureReason.PROCESS_DOWN,
    Reason.NODE_DOWN: DepartureReason.NODE_DOWN,
}


def seat_of(address: Address) -> Seat:
    """Return the daemon that corosync means."""
    return Seat(NodeId(address.nodeid), address.pid)


def seats_of(addresses: Iterable[Address]) -> list[Seat]:
    """Return the daemons that corosync means."""
    return [seat_of(address) for address in addresses]
