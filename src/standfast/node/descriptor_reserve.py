"""Reserves file descriptors, so that agents, files and the log still work when the daemon reaches its limit."""

import asyncio
import fcntl
import logging
import os
import resource

from standfast.node.event_loop_yielding import compute_aligned_delay_s

RESERVED_DESCRIPTORS = 64  # enough to start about a dozen agents
HIGH_DESCRIPTOR_BASE_MAX = (
    16_384  # the kernel keeps a table up to the highest descriptor, and limits may be a billion
)
POLL_S = 1.0  # interval between checks for a free descriptor

logger = logging.getLogger(__name__)


class DescriptorReserve:
    """Holds descriptors of /dev/null, and releases them when the process has no other free descriptor."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._held: list[int] = []
        self._timer: asyncio.TimerHandle | None = None

    @property
    def is_in_use(self) -> bool:
        """Whether the reserve has been released, so that non-essential work must wait."""
        return self._timer is not None and not self._held

    def start(self) -> None:
        """Allocate the reserve and start polling for descriptor exhaustion."""
        self._held = _open_descriptors(_compute_reserve_size())
        self._timer = self._loop.call_later(
            compute_aligned_delay_s(POLL_S), self._check_descriptor_exhaustion
        )

    def close(self) -> None:
        """Release the reserve and stop polling."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        _close_descriptors(self._held)

    def _check_descriptor_exhaustion(self) -> None:
        if self._held and not _has_free_descriptor():
            limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
            text = (
                f"the daemon has reached its limit of {limit} file descriptors, except for "
                f"{len(self._held)} reserved for agents and files; most clients are rejected; check what "
                "holds connections to the control socket, or raise LimitNOFILE="
            )
            logger.warning("descriptors.short", extra={"text": text})
            _close_descriptors(self._held)
        elif not self._held:
            self._held = _open_descriptors(_compute_reserve_size())
            if self._held:
                logger.info("descriptors.enough")
        self._timer = self._loop.call_later(
            compute_aligned_delay_s(POLL_S), self._check_descriptor_exhaustion
        )


def move_descriptor_above_limit(descriptor: int) -> int:
    """Move a long-lived descriptor out of the range that agents and files need, and return it. Raises OSError.

    The new descriptor is above the soft limit. That limit is raised only during the call: services inherit it, and
    systemd sets it to 1024 for programs that use select(2). If the hard limit is no higher, the lower half of the range
    stays free.
    Source: getrlimit(2), RLIMIT_NOFILE; systemd.exec(5), LimitNOFILE=.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    highest = hard if _try_set_nofile_limits(hard, hard) else soft
    try:
        return fcntl.fcntl(
            descriptor, fcntl.F_DUPFD_CLOEXEC, min(soft, highest // 2, HIGH_DESCRIPTOR_BASE_MAX)
        )
    finally:
        _try_set_nofile_limits(soft, hard)
        os.close(descriptor)


def _try_set_nofile_limits(soft: int, hard: int) -> bool:
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    except OSError, ValueError:  # fs.nr_open may be lower than the hard limit by now
        return False
    return True


def _compute_reserve_size() -> int:
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return RESERVED_DESCRIPTORS if limit == resource.RLIM_INFINITY else min(RESERVED_DESCRIPTORS, limit // 8)


def _has_free_descriptor() -> bool:
    opened = _open_descriptors(1)
    is_free = bool(opened)
    _close_descriptors(opened)
    return is_free


def _open_descriptors(count: int) -> list[int]:
    """Open `count` descriptors if at least one more remains free afterwards; otherwise return an empty list."""
    taken: list[int] = []
    try:
        for _ in range(count + 1):
            taken.append(os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC))  # noqa: PERF401 - what was taken before an error counts
    except OSError:
        _close_descriptors(taken)
    if taken:
        os.close(taken.pop())
    return taken


def _close_descriptors(descriptors: list[int]) -> None:
    while descriptors:
        os.close(descriptors.pop())
