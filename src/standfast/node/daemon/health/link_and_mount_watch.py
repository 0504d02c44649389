"""Watches for link and mount changes while a service cannot start on any node or fencing keeps failing.

Source: netdevice(7) for the flags.
"""

import asyncio
import fcntl
import socket
import struct

from standfast.checksums import compute_checksum
from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import LinksAndMountsChecked
from standfast.linux.mount_table import list_mounts
from standfast.node.daemon.participant_loop import EventDispatcher
from standfast.node.daemon.subsystem import Subsystem
from standfast.services.work.reconcile import Phase

POLL_S = 1.0
PAUSE_S = 5.0  # minimum interval between reports, even if a link flaps
_SIOCGIFFLAGS, _SIOCGIFADDR = 0x8913, 0x8915
_IFF_RUNNING = 0x40
_REQUEST = struct.Struct("16s24x")  # struct ifreq: the interface name and space for the result
_FLAGS = struct.Struct("=16xH")
_IDLE_PHASES = frozenset({Phase.STOPPED, Phase.RUNNING, Phase.UNCLEAN, Phase.BROKEN})


class LinkAndMountWatch(Subsystem):
    """Reports link and mount changes to the cluster, so that it retries failed starts and fencing."""

    def __init__(self, dispatcher: EventDispatcher) -> None:
        self._dispatcher = dispatcher

    async def run(self) -> None:
        """Poll links and mounts until cancelled."""
        reported, before, again_at = "", "", 0.0
        loop = asyncio.get_running_loop()
        while True:
            await asyncio.sleep(POLL_S)
            if not _is_retry_pending(self._dispatcher.participant):
                before = ""
                continue
            last_hash = hash_links_and_mounts()
            # Require two equal samples, to ignore an agent's temporary mounts during a start attempt.
            if last_hash == before and last_hash != reported and loop.time() >= again_at:
                reported, again_at = last_hash, loop.time() + PAUSE_S
                self._dispatcher.dispatch(LinksAndMountsChecked(seen=last_hash))
            before = last_hash


def _is_retry_pending(node: Participant) -> bool:
    state = node.session.state
    if state is None or any(work.phase not in _IDLE_PHASES for work in node.own_work.services):
        return False
    has_failed_fencing = any(victim.attempts and victim.attempt is None for victim in state.fence.victims)
    return has_failed_fencing or any(service.retry_at_ms is not None for service in state.services)


def hash_links_and_mounts() -> str:
    """Return a hash of the mounted file systems and of the interfaces that have both an address and a link."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        links = sorted(name for _, name in socket.if_nameindex() if _has_link(sock, name))
    mounts = sorted(_list_storage_mounts())
    return compute_checksum(repr((links, mounts)).encode(), size=8)


def _has_link(sock: socket.socket, name: str) -> bool:
    request = _REQUEST.pack(name.encode())
    try:
        # Fails without an address, as for a bridge port or a guest's interface.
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
