"""corosync's settings, read and changed while it runs: the map (cmap) and its configuration service (cfg).

Every call here can block while corosync hangs. Source: cmap_overview(3), corosync-cfgtool(8).
"""

import ctypes
import threading
from collections.abc import Iterable
from contextlib import closing
from ctypes import byref, c_int, c_size_t, c_uint64
from typing import Any

from standfast.engine.corosync.corosync_library import (
    ERR_NOT_EXIST,
    VotequorumConnection,
    check_return_code,
    load_library,
)
from standfast.ids import NodeId

TOKEN_MS = 10_000  # fallback if cmap has no value

_TOKEN_KEY = "runtime.config.totem.token"
_UNTUNED_TOKEN_KEY = "totem.standfast_token"  # conf/corosync/timers.py, tune_timers
SETTINGS, STATISTICS = 0, 1  # cmap_map_t
_STRING_MAX = 4096  # longest value of the map that is read
# libqb 2 allocates a handle without a lock, so two threads that connect at once can get the same one.
_CONNECTING = threading.Lock()


def read_cmap(*keys: str) -> dict[str, str | int]:
    """Return the values of these keys of corosync's map, without those that it lacks. Can block; raises CorosyncError."""
    return _read_cmap_keys(SETTINGS, keys)


def read_token_ms() -> int:
    """Return the token timeout from which the daemon derives its own timeouts. Can block; raises CorosyncError."""
    found = read_cmap(_TOKEN_KEY, _UNTUNED_TOKEN_KEY)
    return int(found.get(_UNTUNED_TOKEN_KEY) or found.get(_TOKEN_KEY, TOKEN_MS))


def list_reachable_nodes(nodeids: Iterable[NodeId], links: int) -> frozenset[NodeId]:
    """Return the nodes that are connected on at least one link. Can block; raises CorosyncError."""
    keys = {f"stats.knet.node{nodeid}.link{n}.connected": nodeid for nodeid in nodeids for n in range(links)}
    return frozenset(keys[key] for key, connected in _read_cmap_keys(STATISTICS, keys).items() if connected)


def read_link_statistics(nodeids: Iterable[NodeId], links: int) -> dict[tuple[NodeId, int], tuple[int, ...]]:
    """Return of each link to these nodes whether it is connected, its latency in µs, and how often it went down.

    Can block; raises CorosyncError. Source: cmap_keys(7), stats.knet.*; libknet.h, knet_link_stats.
    """
    names = ("connected", "latency_ave", "down_count")
    keys = {
        (nodeid, n): [f"stats.knet.node{nodeid}.link{n}.{name}" for name in names]
        for nodeid in nodeids
        for n in range(links)
    }
    found = _read_cmap_keys(STATISTICS, (key for own in keys.values() for key in own))
    return {
        link: tuple(int(found[key]) for key in own) for link, own in keys.items() if found.keys() >= set(own)
    }


class CmapConnection:
    """A connection to one of corosync's maps. Every method can block, and raises CorosyncError."""

    def __init__(self, which: int) -> None:
        """`which` is SETTINGS or STATISTICS."""
        self._library, self._handle = load_library("libcmap.so.4"), c_uint64()
        with _CONNECTING:
            number = self._library.cmap_initialize_map(byref(self._handle), c_int(which))
        check_return_code("cmap_initialize_map", number)

    def read(self, keys: Iterable[str]) -> dict[str, str | int]:
        """Return the values of these keys, without those that the map lacks."""
        values = ((key, _read_cmap_key(self._library, self._handle, key)) for key in keys)
        return {key: value for key, value in values if value is not None}

    def write(self, key: str, value: str | bytes | int) -> None:
        """Store a string, a single byte as an 8-bit number, or an integer as a 32-bit number."""
        if isinstance(value, int):
            data, kind = bytes(ctypes.c_uint32(value)), _UINT32
        else:
            data, kind = (value.encode(), _STRING) if isinstance(value, str) else (value, _UINT8)
        number = self._library.cmap_set(self._handle, key.encode(), data, c_size_t(len(data)), c_int(kind))
        check_return_code("cmap_set", number)

    def close(self) -> None:
        """Disconnect from corosync."""
        self._library.cmap_finalize(self._handle)


def _read_cmap_keys(which: int, keys: Iterable[str]) -> dict[str, str | int]:
    with closing(CmapConnection(which)) as connection:
        return connection.read(keys)


def list_joined_nodes(nodeids: Iterable[int]) -> frozenset[int]:
    """Return those of these nodes that corosync has in its ring now. Can block; raises CorosyncError."""
    keys = {f"runtime.members.{nodeid}.status": nodeid for nodeid in nodeids}
    return frozenset(keys[key] for key, status in read_cmap(*keys).items() if status == "joined")


def list_voting_nodes(nodeids: Iterable[int]) -> frozenset[int]:
    """Like `list_joined_nodes`, but answer also while corosync synchronizes a new ring, which blocks its map.

    In a partial partition, the next ring can begin before that has finished, again and again. Raises CorosyncError.
    Source: corosync's ipc_glue.c, cs_ipcs_check_for_flow_control; votequorum.c, votequorum_sync_init.
    """
    with _CONNECTING:
        votes = VotequorumConnection(ring=lambda _: None, quorate=lambda: None)
    with closing(votes):
        return frozenset(nodeid for nodeid in nodeids if votes.read_node_votes(nodeid) is not None)


def read_node_addresses(nodes: int, links: int) -> dict[int, dict[int, str]]:
    """Return corosync's node addresses by node id and link. Can block; raises CorosyncError."""
    keys = [
        f"nodelist.node.{place}.{name}"
        for place in range(nodes)
        for name in ("nodeid", *(f"ring{link}_addr" for link in range(links)))
    ]
    found = read_cmap(*keys)
    return {
        int(nodeid): {
            link: str(found[key])
            for link in range(links)
            if (key := f"nodelist.node.{place}.ring{link}_addr") in found
        }
        for place in range(nodes)
        if (nodeid := found.get(f"nodelist.node.{place}.nodeid")) is not None
    }


_INTEGERS: dict[int, Any] = {
    1: ctypes.c_int8,
    2: ctypes.c_uint8,
    3: ctypes.c_int16,
    4: ctypes.c_uint16,
    5: ctypes.c_int32,
    6: ctypes.c_uint32,
    7: ctypes.c_int64,
    8: ctypes.c_uint64,
}
_UINT8 = 2
_UINT32 = 6
_STRING = 11
_CANCEL_WAIT = "quorum.cancel_wait_for_all"
_REGARDLESS = 1  # corosync_cfg_shutdown_flags_t: no program can object


def _read_cmap_key(library: ctypes.CDLL, handle: c_uint64, key: str) -> str | int | None:
    buffer, size, kind = ctypes.create_string_buffer(_STRING_MAX), c_size_t(_STRING_MAX), c_int()
    number = library.cmap_get(handle, key.encode(), buffer, byref(size), byref(kind))
    if number == ERR_NOT_EXIST:
        return None
    check_return_code("cmap_get", number)
    if kind.value == _STRING:
        return buffer.value.decode(errors="replace")
    integer = _INTEGERS.get(kind.value)
    return None if integer is None else int(integer.from_buffer(buffer).value)


def cancel_wait_for_all() -> None:
    """Let corosync wait no longer until every node has been seen once. Can block; raises CorosyncError.

    Source: votequorum(5), wait_for_all; cmap_keys(7), quorum.cancel_wait_for_all.
    """
    write_cmap(_CANCEL_WAIT, b"\1")


def write_cmap(key: str, value: str | bytes | int) -> None:
    """Store a value in corosync's map. Can block; raises CorosyncError."""
    with closing(CmapConnection(SETTINGS)) as connection:
        connection.write(key, value)


def reload_configuration() -> None:
    """Let every node's corosync read its own corosync.conf again. Can block; raises CorosyncError."""
    _call_cfg("corosync_cfg_reload_config")


def shut_down() -> None:
    """Shut down the local corosync cleanly. Can block; raises CorosyncError."""
    _call_cfg("corosync_cfg_try_shutdown", c_int(_REGARDLESS))


def _call_cfg(function: str, *arguments: c_int) -> None:
    library = load_library("libcfg.so.7")
    handle = c_uint64()
    with _CONNECTING:
        check_return_code("corosync_cfg_initialize", library.corosync_cfg_initialize(byref(handle), None))
    try:
        check_return_code(function, getattr(library, function)(handle, *arguments))
    finally:
        library.corosync_cfg_finalize(handle)
