"""Resets the TCP connections of a virtual IP that leaves this node, so that its clients reconnect at once.

Until another node announces the address, clients still send to this one. A short-lived process answers them with
resets; silence would make them wait for a retransmission. No firewall rule is used, so a crash leaves nothing behind.
"""

import contextlib
import os
import select
import socket
import time
from collections.abc import Iterator
from pathlib import Path

from standfast.agents.contract import OperationError
from standfast.agents.network import arp_packets, tcp_resets
from standfast.agents.network.interfaces import Address, Interface
from standfast.agents.network.iproute import destroy_sockets
from standfast.agents.network.neighbours import FilterSteps, attach_filter
from standfast.linux.netlink_messages import RTM_NEWADDR, RTMGRP_IFADDR, parse_local_address, parse_messages

RESET_S_MAX = 3.0  # longer than a switchover; afterwards the address is simply absent
LINGER_S = 0.1  # after the announcement, for segments that were sent before their client had seen it
RESETTER_NAME = "vip-resetter"  # the process, as ps shows it

_ALL_PROTOCOLS = 3
_FRAME_BYTES = 256  # enough for all headers
_NETLINK_BYTES = 65536


def name_balancer_directory(address: Address) -> str:
    """Return the subdirectory of the run directory that has a file for each running lvs resource with this address."""
    return f"lvs/{address}"


def is_balanced(run_directory: Path, address: Address) -> bool:
    """Return whether the address has a virtual server. Its connections end on other machines, and can outlive a move."""
    return any((run_directory / name_balancer_directory(address)).glob("[!.]*"))


@contextlib.contextmanager
def reset_clients(interface: Interface, address: Address) -> Iterator[None]:
    """Reset the address's connections, and refuse new ones after the block, which must remove the address.

    Whatever the kernel or this process's privileges do not allow is skipped, because the stop must not fail for it.
    """
    with contextlib.ExitStack() as stack:
        sockets = None
        if interface.asks_neighbours:
            with contextlib.suppress(OSError):
                sockets = _open_sockets(interface, address, stack)
        with contextlib.suppress(OperationError):
            destroy_sockets(address)
        yield
        with contextlib.suppress(OperationError):
            destroy_sockets(address)  # of clients that reconnected before the address was gone
        with contextlib.suppress(OSError):
            if sockets is not None and os.fork() == 0:
                try:
                    os.closerange(0, 3)  # whoever reads the agent's output must not wait for this
                    with contextlib.suppress(OSError):
                        Path("/proc/self/comm").write_text(RESETTER_NAME)
                    _refuse_connections(*sockets, address)
                finally:
                    os._exit(0)


def _open_sockets(
    interface: Interface, address: Address, stack: contextlib.ExitStack
) -> tuple[socket.socket, socket.socket]:
    """Return a raw socket for the address's frames, and one that reports new local addresses."""
    link = stack.enter_context(socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0))
    attach_filter(link, _build_filter(address))
    link.bind((interface.name, _ALL_PROTOCOLS))
    additions = stack.enter_context(socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE))
    additions.bind((0, RTMGRP_IFADDR))
    return link, additions


def _build_filter(address: Address) -> FilterSteps:
    """Pass the frames with the end of the address in their destination, or in the field that announces an address."""
    tail = int.from_bytes(address.packed[-4:], "big")
    destination, announced = (30, 28) if address.version == 4 else (50, 74)
    return (
        (0x20, 0, 0, destination),  # load four bytes
        (0x15, 2, 0, tail),  # equal: pass
        (0x20, 0, 0, announced),
        (0x15, 0, 1, tail),  # different: drop
        (0x06, 0, 0, _FRAME_BYTES),  # pass
        (0x06, 0, 0, 0),  # drop
    )


def _refuse_connections(link: socket.socket, additions: socket.socket, address: Address) -> None:
    """Answer each segment with a reset, until some machine has the address again. Raises OSError."""
    deadline_s = time.monotonic() + RESET_S_MAX
    carrier = tcp_resets.ETHERTYPE_IPV4 if address.version == 4 else arp_packets.ETHERTYPE_IPV6
    while (left_s := deadline_s - time.monotonic()) > 0:
        readable = select.select([link, additions], [], [], left_s)[0]
        if additions in readable:  # first, because a frame may belong to a new connection
            messages = parse_messages(additions.recv(_NETLINK_BYTES))
            if any(
                kind == RTM_NEWADDR and parse_local_address(body) == str(address) for kind, body in messages
            ):
                return
        elif readable:
            frame, (_, ethertype, direction, *_) = link.recvfrom(_FRAME_BYTES)
            if direction != socket.PACKET_OUTGOING and arp_packets.is_announcement(frame, address.packed):
                deadline_s = min(deadline_s, time.monotonic() + LINGER_S)
            is_for_this_node = direction == socket.PACKET_HOST and ethertype == carrier
            if is_for_this_node and (reset := tcp_resets.build_reset(frame, address)):
                link.send(reset)
