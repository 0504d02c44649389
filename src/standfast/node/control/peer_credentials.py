"""Reads the credentials of a Unix socket peer from the kernel and derives its access level."""

import grp
import os
import socket
from enum import IntEnum
from struct import Struct as Layout

from msgspec import Struct

GROUP = "standfast"  # full access, which includes running any program as root through cluster.conf
SERVICE_GROUP = "standfast-services"  # may start, stop and relocate configured services
LOCK_GROUP = "standfast-locks"  # may take application locks, as the other two groups may

_CREDENTIALS = Layout("3i")  # pid, uid, gid
_SO_PEERGROUPS = 59  # Linux 4.13; Python has no name for it
_GROUPS_BYTES_MAX = 1024  # Python's getsockopt limit; beyond it, only the primary group counts


class AccessLevel(IntEnum):
    """A user's access level. Each level includes the lower ones."""

    READ_ONLY = 0
    LOCKS = 1
    SERVICES = 2
    ALL = 3


class OperatorGroups(Struct, frozen=True):
    """The GIDs of the operator groups; None for a group that does not exist."""

    operators: int | None
    services: int | None
    locks: int | None = None


class PeerCredentials(Struct, frozen=True, kw_only=True):
    """The process, user and groups that opened a connection."""

    pid: int = 0
    uid: int
    gids: frozenset[int]


def read_peer_credentials(connection: socket.socket) -> PeerCredentials:
    """Return the credentials of the connection's peer. Raises OSError."""
    raw = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    pid, uid, gid = _CREDENTIALS.unpack(raw)
    try:
        more = connection.getsockopt(socket.SOL_SOCKET, _SO_PEERGROUPS, _GROUPS_BYTES_MAX)
    except OSError:
        more = b""
    gids = Layout(f"{len(more) // 4}I").unpack(more)
    return PeerCredentials(pid=pid, uid=uid, gids=frozenset((gid, *gids)))


def find_operator_groups() -> OperatorGroups:
    """Look up the operator groups on this machine."""
    return OperatorGroups(find_gid(GROUP), find_gid(SERVICE_GROUP), find_gid(LOCK_GROUP))


def get_access_level(peer: PeerCredentials, groups: OperatorGroups) -> AccessLevel:
    """Return the peer's access level: full for root and the daemon's own user, otherwise according to its groups."""
    if peer.uid in (0, os.getuid()) or groups.operators in peer.gids:
        return AccessLevel.ALL
    if groups.services in peer.gids:
        return AccessLevel.SERVICES
    return AccessLevel.LOCKS if groups.locks in peer.gids else AccessLevel.READ_ONLY


def find_gid(name: str) -> int | None:
    """Return the ID of a group, or None if it does not exist."""
    try:
        return grp.getgrnam(name).gr_gid
    except KeyError:
        return None
