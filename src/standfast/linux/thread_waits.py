"""Finds out what the threads of a process wait for, from the system calls in which they are blocked.

Nothing here stops or traces a thread. Of its memory, only the arguments of a sleep, a poll or a select are read.
Source: proc_pid_syscall(5), proc_pid_fdinfo(5), syscall(2), and the kernel's <asm/unistd.h>.
"""

import os
import re
import struct
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path

from msgspec import Struct

from standfast.linux.file_replacement import open_descriptor
from standfast.linux.process_table import read_proc_file

DESCRIPTORS_MAX = 65_536  # that are read from one poll or select

_POLLFD = struct.Struct("=i4x")
_TIMESPEC = struct.Struct("=q8x")
_TIMER_ABSTIME = 1
_EPOLL_TARGET = re.compile(rb"^tfd: *(\d+)", re.MULTILINE)

# The numbers of the blocking calls. Variants whose relevant arguments are the same share a name.
_X86_64 = {
    "read": (0, 19, 43, 45, 47, 288, 299),  # with recv and accept
    "write": (1, 20, 40, 42, 44, 46),  # with send and connect
    "epoll": (232, 281, 441),
    "poll": (7, 271),
    "select": (23, 270),
    "nanosleep": (35,),
    "clock_nanosleep": (230,),
    "futex": (202,),
    "lock": (34, 65, 72, 73, 220),  # pause, semaphores and file locks
    "wait": (61, 128, 130, 208, 247, 333),  # for a child, a signal or asynchronous I/O
}
_GENERIC = {
    "read": (63, 65, 202, 207, 212, 242, 243),
    "write": (64, 66, 71, 203, 206, 211),
    "epoll": (22, 441),
    "poll": (73,),
    "select": (72,),
    "nanosleep": (101,),
    "clock_nanosleep": (115,),
    "futex": (98,),
    "lock": (25, 32, 192, 193),
    "wait": (4, 95, 133, 137, 260, 292),
}
_CALL_NAMES = {
    machine: {number: name for name, numbers in table.items() for number in numbers}
    for machine, table in (("x86_64", _X86_64), ("aarch64", _GENERIC))
}


class WaitKind(Enum):
    """What a thread waits for."""

    RUNNING = auto()  # or it waits for a processor
    DISK = auto()  # an uninterruptible wait
    BLOCKED = auto()  # a lock without a timeout, or a full pipe; or it is suspended
    TIMED_LOCK = auto()
    TIMER = auto()
    NETWORK = auto()  # a socket, or any of several descriptors
    PROCESS = auto()  # a child, a signal, or input from a pipe
    UNKNOWN = auto()  # another call or architecture, or the thread may not be inspected


class ThreadWait(Struct, frozen=True):
    """The wait of one thread."""

    kind: WaitKind
    sockets: frozenset[int] = frozenset()  # the inodes of those whose input would wake it
    sleep_s: float = 0.0  # the most that remains of a TIMER


def list_thread_waits(pids: Iterable[int]) -> set[ThreadWait]:
    """Return the different waits of the processes' threads, without those that have exited."""
    waits = set()
    for pid in pids:
        with suppress(OSError):
            for task in Path(f"/proc/{pid}/task").iterdir():
                with suppress(FileNotFoundError, ProcessLookupError):
                    waits.add(_read_wait(pid, f"task/{task.name}"))
    return {wait for wait in waits if wait is not None}


def _read_wait(pid: int, task: str) -> ThreadWait | None:
    state = read_proc_file(pid, f"{task}/stat").rpartition(b")")[2].split()[0]
    if state in b"ZX":
        return None
    if state in b"Tt":
        return ThreadWait(WaitKind.BLOCKED)
    if state != b"S":
        return ThreadWait(WaitKind.RUNNING if state == b"R" else WaitKind.DISK)
    try:
        number, *arguments = read_proc_file(pid, f"{task}/syscall").split()
        if not number.isdigit():
            return ThreadWait(WaitKind.RUNNING)
        name = _CALL_NAMES.get(os.uname().machine, {}).get(int(number), "")
        return _interpret_call(pid, name, [int(argument, 16) for argument in arguments])
    except PermissionError:
        return ThreadWait(WaitKind.UNKNOWN)
    except OSError, OverflowError, struct.error:  # the call has returned meanwhile
        return ThreadWait(WaitKind.RUNNING)


def _interpret_call(pid: int, name: str, arguments: Sequence[int]) -> ThreadWait:
    match name:
        case "read":
            sockets = _find_sockets(pid, arguments[:1])
            return ThreadWait(WaitKind.NETWORK if sockets else WaitKind.PROCESS, sockets)
        case "write":
            return ThreadWait(WaitKind.NETWORK if _find_sockets(pid, arguments[:1]) else WaitKind.BLOCKED)
        case "epoll" | "poll" | "select":
            return ThreadWait(WaitKind.NETWORK, _find_sockets(pid, _list_descriptors(pid, name, arguments)))
        case "nanosleep" | "clock_nanosleep":
            clock, flags, address = (0, 0, arguments[0]) if name == "nanosleep" else arguments[:3]
            (seconds,) = _TIMESPEC.unpack(_read_memory(pid, address, _TIMESPEC.size))
            now_s = time.clock_gettime(clock) if flags & _TIMER_ABSTIME else 0
            return ThreadWait(WaitKind.TIMER, sleep_s=seconds - now_s)
        case "futex" | "lock":
            return ThreadWait(WaitKind.TIMED_LOCK if name == "futex" and arguments[3] else WaitKind.BLOCKED)
        case _:
            return ThreadWait(WaitKind.PROCESS if name == "wait" else WaitKind.UNKNOWN)


def _list_descriptors(pid: int, name: str, arguments: Sequence[int]) -> Sequence[int]:
    """Return the descriptors that a poll or a select watches, or that of an epoll instance."""
    if name == "poll":
        data = _read_memory(pid, arguments[0], _POLLFD.size * min(arguments[1], DESCRIPTORS_MAX))
        return [descriptor for (descriptor,) in _POLLFD.iter_unpack(data)]
    if name == "select":
        count = min(arguments[0], DESCRIPTORS_MAX) if arguments[1] else 0
        bits = _read_memory(pid, arguments[1], (count + 7) // 8)
        return [number for number in range(len(bits) * 8) if bits[number // 8] >> (number % 8) & 1]
    return arguments[:1]


def _find_sockets(pid: int, descriptors: Iterable[int]) -> frozenset[int]:
    """Return the inodes of the sockets among the descriptors, and in the epoll instances among them."""
    pending, seen, sockets = list(descriptors), set(), set()
    while pending:
        if (descriptor := pending.pop()) in seen:
            continue
        seen.add(descriptor)
        with suppress(FileNotFoundError):
            target = os.readlink(f"/proc/{pid}/fd/{descriptor}")  # noqa: PTH115
            if target.startswith("socket:["):
                sockets.add(int(target.removeprefix("socket:[").removesuffix("]")))
            elif target == "anon_inode:[eventpoll]":
                pending += map(int, _EPOLL_TARGET.findall(read_proc_file(pid, f"fdinfo/{descriptor}")))
    return frozenset(sockets)


def _read_memory(pid: int, address: int, size: int) -> bytes:
    with open_descriptor(Path(f"/proc/{pid}/mem"), os.O_RDONLY) as memory:
        return os.pread(memory, size, address)
