"""Tells hung storage from slow storage, so that neither a monitor nor a stop spends its whole timeout on it.

An unmount may need minutes to write its cache, or to wait for a program. The disk then still answers a read. One that
does not is hung, as when multipath queues requests because all paths are down. No other node can take over until this
one is fenced, and the cluster decides on that only after the stop has failed.

Giving up is safe: the stop fails, so the service starts nowhere. The daemon tracks the processes that are left in the
kernel, and no later stop succeeds until they have ended.
"""

import errno
import mmap
import os
import re
import select
import signal
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TextIO

from standfast.agents.contract import Exit, OperationError, get_hang_timeout_s, get_probe_timeout_s, log_line
from standfast.linux.block_device import read_attribute
from standfast.wire.agent_calls import BLOCKED, NODE_VARIABLE

ANSWER_S_MAX = 30.0  # during a stop; the default timeout of a SCSI command
MONITOR_ANSWER_S_MAX = 60.0  # for a disk that has no reason to pause
READ_INTERVAL_S = 1.0
_PAUSING_DEVICE = re.compile(r"/(drbd\d+|session\d+|nvme-fabrics|nvme-subsystem)(/|$)")  # in a path of sysfs
_READ_BYTES = 64 * 1024  # a multiple of every logical block size


class HungStorageWatch:
    """Sends a request to storage at intervals during one stop. A stop that ends within the first interval sends none."""

    def __init__(
        self, env: Mapping[str, str], out: TextIO, subject: str, request: Callable[[], object]
    ) -> None:
        """`subject` names the storage in a message. `request` returns or raises once the storage has answered."""
        self._out, self._subject, self._request = out, subject, request
        self._nodename = env.get(NODE_VARIABLE) or os.uname().nodename
        self._answered_s = time.monotonic()

    def check(self) -> None:
        """Raise OperationError if a request is due and gets no answer. An I/O error is an answer: it blocks nothing."""
        if time.monotonic() - self._answered_s < READ_INTERVAL_S:
            return
        if _is_unanswered(self._request, ANSWER_S_MAX):
            raise self.report_hang()
        self._answered_s = time.monotonic()

    def report_hang(self) -> OperationError:
        """Tell the daemon that the stop is blocked, and return the error with which it fails."""
        log_line(self._out, BLOCKED)
        return OperationError(
            Exit.STILL_HERE,
            f"{self._subject} does not respond; restore its connection, or fail over with: "
            f"standfast fence node {self._nodename}",
        )


def watch_disk(env: Mapping[str, str], out: TextIO, path: str) -> HungStorageWatch:
    """Return a watch that reads a block device."""
    return HungStorageWatch(env, out, f"the disk {path}", partial(read_uncached, path))


def check_disk_answers(env: Mapping[str, str], path: str, number: str) -> None:
    """Raise OperationError if a monitor's read of a block device gets no answer. `number` is `major:minor`.

    With an explicit timeout, or a device that may pause, the monitor times out instead, and so is repeated once.
    """
    is_patient = may_pause(Path("/sys/dev/block", number))
    limit_s = get_probe_timeout_s(env) if is_patient else get_hang_timeout_s(env, MONITOR_ANSWER_S_MAX)
    if _is_unanswered(partial(read_uncached, path), limit_s):
        raise OperationError(
            Exit.GENERIC, f"the disk {path} has not answered for {limit_s:.0f} s; see the kernel log: dmesg"
        )


def may_pause(directory: Path) -> bool:
    """Return whether the device with this sysfs directory, or one below it, holds requests while it recovers by itself.

    DRBD does so until its peer is fenced, multipath during a path failover, and iSCSI and NVMe until they reconnect.
    """
    real = directory.resolve()
    if _PAUSING_DEVICE.search(str(real)) or read_attribute(real / "dm/uuid").startswith("mpath-"):
        return True
    whole = real.parent if (real / "partition").exists() else real
    return any(map(may_pause, whole.glob("slaves/*")))


def read_uncached(path: str) -> None:
    """Read the start of a device from the device itself. Raises OSError.

    EINVAL means that the kernel has refused direct I/O without asking the device, so the read is repeated without it.
    """
    try:
        _read_start(path, os.O_DIRECT)
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        _read_start(path, 0)


def _read_start(path: str, flags: int) -> None:
    descriptor = os.open(path, os.O_RDONLY | flags)
    try:
        if not flags:
            os.posix_fadvise(descriptor, 0, _READ_BYTES, os.POSIX_FADV_DONTNEED)
        with mmap.mmap(-1, _READ_BYTES) as aligned:
            os.readv(descriptor, [aligned])
    finally:
        os.close(descriptor)


def _is_unanswered(request: Callable[[], object], limit_s: float) -> bool:
    """Return True if a request has not ended within the limit. One that cannot be made proves nothing.

    It runs in a child process, because a thread that is blocked in the kernel would keep the agent from exiting.
    """
    with suppress(OSError):
        readable, writable = os.pipe()
        with os.fdopen(readable, "rb", buffering=0) as ended:
            with os.fdopen(writable, "wb", buffering=0):
                if (child := os.fork()) == 0:
                    try:
                        os.closerange(0, 3)  # a blocked child must not keep the agent's output open
                        request()
                    finally:
                        os._exit(0)
            poll = select.poll()
            poll.register(ended, select.POLLIN)
            if not poll.poll(limit_s * 1000):
                os.kill(child, signal.SIGKILL)
                return True
            os.waitpid(child, 0)
    return False
