"""Resolves host names with a timeout, because the resolver may block on an unreachable server."""

import _thread
import socket
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from standfast.conf.host_names import is_host_name

LOOKUP_S_MAX = 2.0  # for all names together; most stand in /etc/hosts
THREADS_MAX = 4  # each reserves up to 72 MiB of address space, for its stack and its heap
HOSTS_FILE = Path("/etc/hosts")
HOSTS_BYTES_MAX = 16 * 1024 * 1024

Resolve = Callable[[str], tuple[str, ...]]


def resolve(name: str) -> tuple[str, ...]:
    """Return all addresses of a name, none where it has none; takes as long as the resolver does."""
    try:
        found = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:
        return ()
    return tuple(dict.fromkeys(str(answer[4][0]) for answer in found))


def resolve_with_timeout(
    names: Collection[str], look: Resolve = resolve, limit_s: float = LOOKUP_S_MAX
) -> Mapping[str, tuple[str, ...]]:
    """Return the addresses of those names for which `look` is done in time."""
    found: dict[str, tuple[str, ...]] = {}
    unlisted = set(find_names_not_in_hosts_file(names))
    pending = sorted(names, key=lambda name: name not in unlisted)  # from the end: the fast ones first

    def resolve_pending(busy: _thread.LockType) -> None:
        try:
            with suppress(IndexError):
                while True:
                    name = pending.pop()
                    found[name] = look(name)
        finally:
            busy.release()

    # The program's end does not wait for such threads, nor does their start hang where memory is short.
    locks = []
    with suppress(RuntimeError):  # no further thread can be started
        for _ in range(min(len(names), THREADS_MAX)):
            busy = _thread.allocate_lock()
            busy.acquire()
            _thread.start_new_thread(resolve_pending, (busy,))
            locks.append(busy)
    give_up = time.monotonic() + limit_s
    for busy in locks:
        busy.acquire(timeout=max(0.0, give_up - time.monotonic()))
    pending.clear()
    return dict(found)


def read_hosts_file(path: Path = HOSTS_FILE) -> str:
    """Return the text of a hosts file, or "" if it is unreadable."""
    try:
        with path.open("rb") as file:
            return file.read(HOSTS_BYTES_MAX).decode(errors="replace")
    except OSError:
        return ""


def find_names_not_in_hosts_file(names: Iterable[str], path: Path = HOSTS_FILE) -> tuple[str, ...]:
    """Return the host names that the hosts file lacks. Makes no lookup, and skips IP addresses."""
    lines = read_hosts_file(path).lower().split("\n")
    listed = {name for line in lines for name in line.partition("#")[0].split()[1:]}
    return tuple(name for name in names if is_host_name(name) and name.lower() not in listed)
