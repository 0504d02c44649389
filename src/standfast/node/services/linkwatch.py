"""Hearing from the kernel that a network link changed or an address is gone, instead of waiting for the next check.

Source: netlink(7), rtnetlink(7).
"""

import asyncio
import logging
import os
import socket
from collections.abc import Callable
from ipaddress import ip_interface

from standfast.netlink_messages import (
    RTM_DELADDR,
    RTM_NEWADDR,
    RTMGRP_IFADDR,
    RTMGRP_LINK,
    address_in,
    messages,
)
from standfast.resources.resource import ResourceNode

_READ_BYTES = 65536
SETTLE_S = 0.02  # a change of a link comes in several messages; they are answered by one check
PAUSE_S = 0.5  # shortest time between two answers, however often a link flaps

logger = logging.getLogger(__name__)


class LinkWatch:
    """Calls `changed` soon after a link of this machine has changed, or an address is gone."""

    def __init__(self, changed: Callable[[frozenset[str] | None], None]) -> None:
        """`changed` takes the addresses that are gone; None where any may be concerned."""
        self._changed = changed
        self._gone: set[str] | None = set()
        self._loop = asyncio.get_running_loop()
        self._socket: socket.socket | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._told_at = 0.0

    def start(self) -> None:
        """Begin to listen; where that is forbidden the regular checks have to do."""
        listener = socket.socket(
            socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE
        )
        try:
            listener.bind((0, RTMGRP_LINK | RTMGRP_IFADDR))
        except OSError as failure:
            listener.close()
            logger.warning("link.not-watched", extra={"reason": os.strerror(failure.errno or 0)})
            return
        self._socket = listener
        self._loop.add_reader(listener, self._receive)

    def close(self) -> None:
        """Listen no more."""
        if self._socket is not None:
            self._loop.remove_reader(self._socket)
            self._socket.close()
            self._socket = None
        if self._timer is not None:
            self._timer.cancel()

    def _receive(self) -> None:
        """Take all messages."""
        assert self._socket is not None
        while True:
            try:
                data = self._socket.recv(_READ_BYTES)
            except BlockingIOError:
                break
            except OSError:  # more messages than the kernel keeps: something has changed for sure
                self._gone = None
                continue
            for kind, body in messages(data):
                if kind not in {RTM_NEWADDR, RTM_DELADDR}:
                    self._gone = None
                elif kind == RTM_DELADDR and self._gone is not None and (address := address_in(body)):
                    self._gone.add(address)
        if self._gone == set():
            return
        if self._timer is None:
            earliest = max(self._loop.time() + SETTLE_S, self._told_at + PAUSE_S)
            self._timer = self._loop.call_at(earliest, self._tell)

    def _tell(self) -> None:
        self._timer = None
        self._told_at = self._loop.time()
        gone, self._gone = self._gone, set()
        self._changed(None if gone is None else frozenset(gone))


def concerns(gone: frozenset[str] | None, node: ResourceNode) -> bool:
    """Tell whether a resource is to be checked after a change; `gone` is as the watch tells it.

    A route goes with the address through which its gateway is reached, of which cluster.conf says nothing.
    """
    if node.type.lower() == "route":
        return True
    if node.type.lower() != "ip":
        return False
    try:
        return gone is None or str(ip_interface(node.name).ip) in gone
    except ValueError:
        return False
