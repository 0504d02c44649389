"""Records which node held which IP address and when, in the order reported by the kernel."""

import asyncio
import time
from abc import ABC, abstractmethod
from ipaddress import ip_address
from pathlib import Path
from typing import override

from standfast.lab import netlink
from standfast.lab.client_protocol import AddressEvent, AddressEventKind
from standfast.node import directory_events

EVENTS_MAX = 100_000  # the oldest events are dropped first


class AddressLog:
    """The history of all machines' IP addresses."""

    def __init__(self) -> None:
        self._events: list[AddressEvent] = []
        self._held: dict[str, list[str]] = {}

    def record_change(self, node: str, change: AddressEventKind, address: str = "") -> None:
        """Record an address change, unless it has no effect."""
        held = self._held.setdefault(node, [])
        match change:
            case AddressEventKind.ADDED:
                if address in held:
                    return
                held.append(address)
            case AddressEventKind.REMOVED:
                if address not in held:
                    return
                held.remove(address)
            case AddressEventKind.POWERED_OFF | AddressEventKind.LOST_TRACK:
                held.clear()
        self._events.append(
            AddressEvent(
                at_ms=time.monotonic() * 1000,
                unix_ms=time.time() * 1000,
                node=node,
                change=change,
                address=address,
            )
        )
        del self._events[:-EVENTS_MAX]

    def get_addresses(self, node: str) -> tuple[str, ...]:
        """The node's addresses now, oldest first."""
        return tuple(self._held.get(node, ()))

    def events(self) -> tuple[AddressEvent, ...]:
        """All changes, oldest first."""
        return tuple(self._events)


class AddressWatch(ABC):
    """A source of address changes that writes them to an AddressLog."""

    def __init__(self, log: AddressLog) -> None:
        self._log = log
        self._nodes: dict[int, str] = {}

    @abstractmethod
    def follow(self, node: str, number: int, directory: Path) -> None:
        """Start watching a machine, by its network namespace ID or its directory of address claims."""

    def forget(self, node: str) -> None:
        """Record a node's pending events, then its power-off."""
        self._read()
        self._nodes = {key: other for key, other in self._nodes.items() if other != node}
        self._log.record_change(node, AddressEventKind.POWERED_OFF)

    @abstractmethod
    def _read(self) -> None: ...


class NetlinkAddressWatch(AddressWatch):
    """Watches the machines' network namespaces for address changes."""

    def __init__(self, log: AddressLog, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(log)
        self._events = netlink.open_address_events()
        loop.add_reader(self._events, self._read)

    @override
    def follow(self, node: str, number: int, directory: Path) -> None:
        """Start watching the network namespace with this ID."""
        self._nodes[number] = node

    @override
    def _read(self) -> None:
        try:
            notices = netlink.read_address_events(self._events)
        except netlink.EventsLostError:
            for node in sorted(set(self._nodes.values())):
                self._log.record_change(node, AddressEventKind.LOST_TRACK)
            return
        for notice in notices:
            if notice.namespace in self._nodes and not ip_address(notice.address).is_loopback:
                change = AddressEventKind.ADDED if notice.added else AddressEventKind.REMOVED
                self._log.record_change(self._nodes[notice.namespace], change, notice.address)


class AddressFileWatch(AddressWatch):
    """Watches the directories in which nodes without network namespaces record their addresses."""

    def __init__(self, log: AddressLog, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(log)
        self._events = directory_events.open_directory_events()
        loop.add_reader(self._events, self._read)

    @override
    def follow(self, node: str, number: int, directory: Path) -> None:
        """Start watching a node's directory of address claims."""
        self._nodes[directory_events.watch_directory(self._events, directory)] = node

    @override
    def _read(self) -> None:
        for notice in directory_events.read_directory_events(self._events):
            if notice.watch in self._nodes:
                change = AddressEventKind.ADDED if notice.added else AddressEventKind.REMOVED
                self._log.record_change(self._nodes[notice.watch], change, notice.name)
