"""corosync's C libraries, called from Python: process groups (CPG) and votes (votequorum).

Nothing is compiled: the libraries are loaded as they are. A call that can block while corosync hangs is marked so; the
daemon's event loop makes none of those. Source: cpg_overview(3), votequorum_overview(3), and the headers and
exec/votequorum.c of corosync 3.1.7 to 3.1.10.
"""

import ctypes
from collections.abc import Callable
from ctypes import (
    CFUNCTYPE,
    POINTER,
    Structure,
    byref,
    c_char,
    c_int,
    c_size_t,
    c_uint,
    c_uint32,
    c_uint64,
    c_void_p,
)
from enum import IntEnum
from typing import Any

from msgspec import Struct

from standfast.engine.votequorum_info import FLAG_DEVICE_CAST, FLAG_DEVICE_SHARED, VoteCount, build_vote_count
from standfast.errors import EngineError
from standfast.linux.distribution import suggest_install

OK = 1
ERR_TRY_AGAIN = 6
ERR_ACCESS = 11
ERR_NOT_EXIST = 12
_ERR_OUTDATED_RING = 22
_DISK_NAME = b"QuorumDisk"  # must be the same on all nodes
_DISPATCH_ALL = 2  # all pending events, without blocking
_AGREED = 2
_TRACK = 0x01 | 0x02  # the current state and every change
_INITIAL_RING = 0x01

_IS_MEMBER = 1  # a node's state


class CpgReason(IntEnum):
    """Why a process joined or left; see cpg_join(3)."""

    JOIN = 1
    LEAVE = 2
    NODE_DOWN = 3
    NODE_UP = 4
    PROCESS_DOWN = 5


class CpgAddress(Struct, frozen=True):
    """One process of a CPG group, with the reason why it joined or left."""

    nodeid: int
    pid: int
    reason: int


class _CpgName(Structure):
    _fields_ = [("length", c_uint32), ("value", c_char * 128)]


class _CpgAddressStruct(Structure):
    _fields_ = [("nodeid", c_uint32), ("pid", c_uint32), ("reason", c_uint32)]


class _RingId(Structure):
    _fields_ = [("nodeid", c_uint32), ("seq", c_uint64)]


class _IoVector(Structure):
    _fields_ = [("base", c_void_p), ("length", c_size_t)]


class _VotequorumInfo(Structure):
    _fields_ = [
        ("node_id", c_uint),
        ("node_state", c_uint),
        ("node_votes", c_uint),
        ("node_expected_votes", c_uint),
        ("highest_expected", c_uint),
        ("total_votes", c_uint),
        ("quorum", c_uint),
        ("flags", c_uint),
        ("qdevice_votes", c_uint),
        ("qdevice_name", c_char * 255),
    ]


class _VotequorumNodeStruct(Structure):
    _fields_ = [("nodeid", c_uint32), ("state", c_uint32)]


_Deliver = CFUNCTYPE(None, c_uint64, POINTER(_CpgName), c_uint32, c_uint32, c_void_p, c_size_t)
_Regroup = CFUNCTYPE(
    None,
    c_uint64,
    POINTER(_CpgName),
    POINTER(_CpgAddressStruct),
    c_size_t,
    POINTER(_CpgAddressStruct),
    c_size_t,
    POINTER(_CpgAddressStruct),
    c_size_t,
)
_Ring = CFUNCTYPE(None, c_uint64, _RingId, c_uint32, POINTER(c_uint32))
_Quorate = CFUNCTYPE(None, c_uint64, c_uint64, c_uint32, c_uint32, POINTER(_VotequorumNodeStruct))
_Expected = CFUNCTYPE(None, c_uint64, c_uint64, c_uint32)
_Nodes = CFUNCTYPE(None, c_uint64, c_uint64, _RingId, c_uint32, POINTER(c_uint32))


class _CpgCallbacksStruct(Structure):
    _fields_ = [
        ("model", c_int),
        ("deliver", _Deliver),
        ("regroup", _Regroup),
        ("ring", _Ring),
        ("flags", c_uint),
    ]


class _VoteCallbacks(Structure):
    _fields_ = [("quorate", _Quorate), ("expected", _Expected), ("nodes", _Nodes)]


class CorosyncError(Exception):
    """A call failed with a number of corosync's (CS_ERR_...)."""

    def __init__(self, call: str, number: int) -> None:
        super().__init__(f"{call}: {get_error_name(number)}")
        self.number = number


def get_error_name(number: int) -> str:
    """Return corosync's name for an error number."""
    library = load_library("libcorosync_common.so.4")
    library.cs_strerror.restype = ctypes.c_char_p
    text = library.cs_strerror(c_int(number))
    return text.decode() if text else f"error {number}"


class CpgConnection:
    """One connection to corosync's process groups; callbacks are called from `dispatch` only."""

    def __init__(
        self,
        *,
        deliver: Callable[[int, int, bytes], None],
        regroup: Callable[[tuple[CpgAddress, ...], tuple[CpgAddress, ...], tuple[CpgAddress, ...]], None],
        ring: Callable[[int, tuple[int, ...]], None],
    ) -> None:
        """`deliver` gets node id, process id and message; `regroup` members, left, joined; `ring` its number and nodes.

        Can block. Raises CorosyncError, and EngineError when the library is missing.
        """
        self._library = load_library("libcpg.so.4")
        self._happened: list[Callable[[], None]] = []
        # The C callbacks only queue calls, because their exceptions would be lost. They must outlive the
        # handle.
        self._model = _CpgCallbacksStruct(
            1,
            _Deliver(
                lambda _h, _n, nodeid, pid, at, size: self._queue_callback(
                    deliver, nodeid, pid, ctypes.string_at(at, size)
                )
            ),
            _Regroup(
                lambda _h, _g, members, there, left, gone, joined, new: self._queue_callback(
                    regroup,
                    _convert_addresses(members, there),
                    _convert_addresses(left, gone),
                    _convert_addresses(joined, new),
                )
            ),
            _Ring(
                lambda _h, ring_id, count, nodes: self._queue_callback(
                    ring, ring_id.seq, tuple(nodes[:count])
                )
            ),
            _INITIAL_RING,
        )
        self._handle = c_uint64()
        check_return_code(
            "cpg_model_initialize",
            self._library.cpg_model_initialize(byref(self._handle), 1, byref(self._model), None),
        )

    def _queue_callback(self, call: Callable[..., None], *arguments: Any) -> None:
        self._happened.append(lambda: call(*arguments))

    def descriptor(self) -> int:
        """Return the descriptor that is readable when there is something to dispatch."""
        number = c_int()
        check_return_code("cpg_fd_get", self._library.cpg_fd_get(self._handle, byref(number)))
        return number.value

    def nodeid(self) -> int:
        """Return this node's id, as corosync has it. Can block."""
        number = c_uint32()
        check_return_code("cpg_local_get", self._library.cpg_local_get(self._handle, byref(number)))
        return number.value

    def join(self, name: str) -> None:
        """Become a member. Can block; raises CorosyncError with ERR_TRY_AGAIN while the ring changes."""
        check_return_code("cpg_join", self._library.cpg_join(self._handle, byref(_encode_group_name(name))))

    def leave(self, name: str) -> None:
        """Leave the process group. Can block."""
        check_return_code("cpg_leave", self._library.cpg_leave(self._handle, byref(_encode_group_name(name))))

    def multicast(self, data: bytes) -> bool:
        """Multicast to the group; return False if the caller must retry. Raises CorosyncError."""
        vector = _IoVector(ctypes.cast(ctypes.c_char_p(data), c_void_p), len(data))
        number = self._library.cpg_mcast_joined(self._handle, _AGREED, byref(vector), 1)
        if number == ERR_TRY_AGAIN:
            return False
        check_return_code("cpg_mcast_joined", number)
        return True

    def dispatch(self) -> None:
        """Run the callbacks for all pending events. Raises CorosyncError if corosync has exited."""
        number = self._library.cpg_dispatch(self._handle, _DISPATCH_ALL)
        happened, self._happened = self._happened, []
        for act in happened:
            act()
        if number != ERR_TRY_AGAIN:
            check_return_code("cpg_dispatch", number)

    def close(self) -> None:
        """Disconnect. Peers see a process exit."""
        self._library.cpg_finalize(self._handle)


class VotequorumConnection:
    """A connection to votequorum. Every call can block, so use it from a dedicated thread."""

    def __init__(self, *, ring: Callable[[int], None], quorate: Callable[[], None]) -> None:
        """`ring` gets the number of the ring that the votes are counted in; `quorate` is called when they were counted.

        Raises CorosyncError.
        """
        self._library = load_library("libvotequorum.so.8")
        self._happened: list[Callable[[], None]] = []
        self._ring_id = _RingId()
        self.members: frozenset[int] = frozenset()  # of the ring that was reported last
        self._callbacks = _VoteCallbacks(
            _Quorate(lambda _h, _c, _q, _n, _nodes: self._happened.append(quorate)),
            _Expected(lambda _h, _c, _e: self._happened.append(quorate)),
            _Nodes(
                lambda _h, _c, ring_id, count, nodes: self._queue_ring_callback(ring, ring_id, nodes[:count])
            ),
        )
        self._handle = c_uint64()
        check_return_code(
            "votequorum_initialize",
            self._library.votequorum_initialize(byref(self._handle), byref(self._callbacks)),
        )
        check_return_code(
            "votequorum_trackstart", self._library.votequorum_trackstart(self._handle, c_uint64(0), _TRACK)
        )

    def _queue_ring_callback(self, ring: Callable[[int], None], ring_id: _RingId, nodes: list[int]) -> None:
        copy = _RingId(ring_id.nodeid, ring_id.seq)

        def report() -> None:
            self._ring_id, self.members = copy, frozenset(nodes)
            ring(copy.seq)

        self._happened.append(report)

    def descriptor(self) -> int:
        """Return the descriptor that is readable when there is something to dispatch."""
        number = c_int()
        check_return_code("votequorum_fd_get", self._library.votequorum_fd_get(self._handle, byref(number)))
        return number.value

    def dispatch(self) -> None:
        """Run the callbacks for all pending events."""
        number = self._library.votequorum_dispatch(self._handle, _DISPATCH_ALL)
        happened, self._happened = self._happened, []
        for act in happened:
            act()
        if number != ERR_TRY_AGAIN:
            check_return_code("votequorum_dispatch", number)

    def read_vote_count(self) -> VoteCount:
        """Return the votes as they are counted now. Those of a quorum disk count if any member casts them."""
        info = self._read_info(0)
        if info.qdevice_votes and not info.flags & FLAG_DEVICE_CAST and self.list_disk_voters():
            info.flags |= FLAG_DEVICE_CAST
            info.total_votes += info.qdevice_votes
        return build_vote_count(
            flags=info.flags,
            quorum=info.quorum,
            total=info.total_votes,
            expected=info.highest_expected,
            device=info.qdevice_votes,
        )

    def read_node_votes(self, nodeid: int) -> int | None:
        """Return a node's votes; None when corosync does not reach it."""
        info = self._read_member_info(nodeid)
        return None if info is None else int(info.node_votes)

    def _read_member_info(self, nodeid: int) -> _VotequorumInfo | None:
        try:
            info = self._read_info(nodeid)
            return info if info.node_state == _IS_MEMBER else None
        except CorosyncError as failure:
            if failure.number == ERR_NOT_EXIST:
                return None
            raise

    def list_disk_voters(self) -> frozenset[int]:
        """Return the members that cast the votes of a quorum disk."""
        wanted = FLAG_DEVICE_CAST | FLAG_DEVICE_SHARED
        return frozenset(
            n for n in self.members if (info := self._read_member_info(n)) and info.flags & wanted == wanted
        )

    def register_device(self) -> bool:
        """Register a quorum disk whose votes count for the whole partition. Return False if the caller must retry."""
        number = self._library.votequorum_qdevice_register(self._handle, _DISK_NAME)
        if number == OK:
            number = self._library.votequorum_qdevice_master_wins(self._handle, _DISK_NAME, c_uint(1))
        if number in {ERR_TRY_AGAIN, ERR_ACCESS}:
            return False
        check_return_code("votequorum_qdevice_register", number)
        return True

    def poll_device(self, *, casts_votes: bool) -> None:
        """Cast or withdraw the disk's votes. If the ring has changed meanwhile, corosync waits for the next call."""
        number = ERR_TRY_AGAIN
        while number == ERR_TRY_AGAIN:
            number = self._library.votequorum_qdevice_poll(
                self._handle, _DISK_NAME, c_uint(casts_votes), self._ring_id
            )
        if number != _ERR_OUTDATED_RING:
            check_return_code("votequorum_qdevice_poll", number)

    def unregister_device(self) -> None:
        """Withdraw the disk's votes, and stop corosync from waiting for them."""
        check_return_code(
            "votequorum_qdevice_unregister",
            self._library.votequorum_qdevice_unregister(self._handle, _DISK_NAME),
        )

    def set_expected_votes(self, votes: int) -> None:
        """Set the expected votes of the whole cluster."""
        check_return_code(
            "votequorum_setexpected", self._library.votequorum_setexpected(self._handle, c_uint(votes))
        )

    def set_votes(self, nodeid: int, votes: int) -> None:
        """Set a node's votes."""
        check_return_code(
            "votequorum_setvotes",
            self._library.votequorum_setvotes(self._handle, c_uint(nodeid), c_uint(votes)),
        )

    def close(self) -> None:
        """Disconnect from votequorum."""
        self._library.votequorum_finalize(self._handle)

    def _read_info(self, nodeid: int) -> _VotequorumInfo:
        info = _VotequorumInfo()
        check_return_code(
            "votequorum_getinfo", self._library.votequorum_getinfo(self._handle, c_uint(nodeid), byref(info))
        )
        return info


def load_library(name: str) -> ctypes.CDLL:
    """Return a C library of corosync. Raises EngineError where it is missing."""
    try:
        return ctypes.CDLL(name)
    except OSError as failure:
        raise EngineError(
            f"{name}: {failure}; {suggest_install('corosync', 'install corosync 3 on this node: ')}",
            code="corosync-missing",
        ) from failure


def check_return_code(call: str, number: int) -> None:
    """Raise CorosyncError unless the call succeeded."""
    if number != OK:
        raise CorosyncError(call, number)


def _encode_group_name(text: str) -> _CpgName:
    data = text.encode()
    return _CpgName(len(data), data)


def _convert_addresses(found: Any, count: int) -> tuple[CpgAddress, ...]:
    return tuple(CpgAddress(a.nodeid, a.pid, a.reason) for a in found[:count]) if count else ()
