"""Watches for link changes, and for new addresses and mounts while a failed start or fencing awaits a repair.

Source: netdevice(7) for the flags.
"""

import asyncio
import fcntl
import os
import socket
import struct
from contextlib import closing, suppress
from pathlib import Path
from typing import override

from standfast.checksums import compute_checksum
from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import LinksAndMountsChecked
from standfast.cluster.state import ClusterState
from standfast.linux.address_table import AddressTable
from standfast.linux.mount_table import list_mounts
from standfast.node.daemon.exit_reason import ExitReason
from standfast.node.daemon.health.link_returns import Attachment, LinkReturns, awaits_repair
from standfast.node.daemon.participant_loop import EventDispatcher
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.services.linkwatch import LinkWatch
from standfast.services.work.reconcile import Phase

POLL_S = 1.0
PAUSE_S = 5.0  # minimum interval between reports that cause a retry, even if a link flaps
_SIOCGIFFLAGS, _SIOCGIFADDR = 0x8913, 0x8915
_IFF_RUNNING = 0x40
_REQUEST = struct.Struct("16s24x")  # struct ifreq: the interface name and space for the result
_FLAGS = struct.Struct("=16xH")
_IDLE_PHASES = frozenset({Phase.STOPPED, Phase.RUNNING, Phase.UNCLEAN, Phase.BROKEN})


class LinkAndMountWatch(Subsystem):
    """Reports link and mount changes to the cluster, so that it retries failed starts and fencing."""

    def __init__(self, dispatcher: EventDispatcher) -> None:
        self._dispatcher = dispatcher
        self._has_link_event = False
        self._returns = LinkReturns()
        self._links = LinkWatch(self._note_link_event)

    @override
    async def run(self) -> None:
        """Poll links and mounts after a link event, and while a repair is awaited, until cancelled.

        The report is their fingerprint, followed by the number of times that the link of a virtual IP has returned.
        """
        reported, stable, before, again_at = "", "", "", 0.0
        loop = asyncio.get_running_loop()
        self._links.start()
        self._sample_attachments()
        while True:
            await asyncio.sleep(POLL_S)
            node = self._dispatcher.participant
            if (state := node.session.state) is None:
                before = ""
                continue
            me = node.session.me.nodeid
            is_awaited = _is_retry_pending(state) or any(awaits_repair(s, me) for s in state.services)
            if is_awaited:  # an added address, as from DHCP, is no link event
                self._sample_attachments()
            self._returns.update(state, me)
            # Require two equal samples while idle, to ignore an agent's temporary mounts during a start attempt.
            sample = (
                hash_links_and_mounts() if (is_awaited or self._has_link_event) and _is_idle(node) else ""
            )
            if sample and sample == before:
                stable, self._has_link_event = sample, False
            before = sample
            seen = f"{stable}+{self._returns.count}" if self._returns.count else stable
            if seen != reported and (loop.time() >= again_at or not _is_retry_pending(state)):
                reported, again_at = seen, loop.time() + PAUSE_S
                self._dispatcher.dispatch(LinksAndMountsChecked(seen=seen))

    @override
    async def close(self, _exit_reason: ExitReason) -> None:
        """Stop listening for link events."""
        self._links.close()

    def _note_link_event(self, _removed_addresses: frozenset[str] | None) -> None:
        self._has_link_event = True
        self._sample_attachments()

    def _sample_attachments(self) -> None:
        with suppress(OSError):  # the next sample makes up for it
            self._returns.add_sample(_list_attachments())


def _is_idle(node: Participant) -> bool:
    return all(work.phase in _IDLE_PHASES for work in node.own_work.services)


def _is_retry_pending(state: ClusterState) -> bool:
    has_failed_fencing = any(victim.attempts and victim.attempt is None for victim in state.fence.victims)
    return has_failed_fencing or any(service.retry_at_ms is not None for service in state.services)


def _list_attachments() -> frozenset[Attachment]:
    """Return the interfaces that have a link, and their addresses. Raises OSError."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock, closing(AddressTable()) as table:
        names = {
            index: name for index, name in socket.if_nameindex() if _has_link(sock, name, needs_ipv4=False)
        }
        addresses = (address for address in table.list_addresses() if address.index in names)
        return frozenset(
            (
                *map(Attachment, names.values()),
                *(Attachment(names[a.index], f"{a.local}/{a.prefix}") for a in addresses),
            )
        )


def hash_links_and_mounts() -> str:
    """Return a hash of the mounted file systems, and of the interfaces that have a link and an address."""
    used = _list_ipv6_interfaces()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        names = (name for _, name in socket.if_nameindex())
        links = sorted(name for name in names if _has_link(sock, name, needs_ipv4=name not in used))
    mounts = sorted(_list_storage_mounts())
    return compute_checksum(repr((links, mounts)).encode(), size=8)


def _list_ipv6_interfaces() -> set[str]:
    """Return the interfaces with an IPv6 address of global scope. A guest's interface has only a link-local one."""
    try:
        table = os.fsdecode(Path("/proc/net/if_inet6").read_bytes())
    except OSError:  # IPv6 is disabled
        return set()
    return {fields[-1] for fields in map(str.split, table.splitlines()) if fields[3:4] == ["00"]}


def _has_link(sock: socket.socket, name: str, *, needs_ipv4: bool) -> bool:
    request = _REQUEST.pack(name.encode())
    try:
        if needs_ipv4:  # fails without an address, as for a bridge port or a guest's interface
            fcntl.ioctl(sock, _SIOCGIFADDR, request)
        (flags,) = _FLAGS.unpack_from(fcntl.ioctl(sock, _SIOCGIFFLAGS, request))
    except OSError:
        return False
    return bool(flags & _IFF_RUNNING)


def _list_storage_mounts() -> list[str]:
    """Return the disk and network mounts. Container and kernel file systems are transient and are ignored."""
    return [
        f"{mount.point} {mount.source}"
        for mount in list_mounts()
        if mount.source.startswith("/") or mount.kind.startswith(("nfs", "cifs", "smb"))
    ]
