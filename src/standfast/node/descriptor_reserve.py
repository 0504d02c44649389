"""Descriptors that are kept for what matters (agents, files, the log) until nothing else has any left."""

import asyncio
import fcntl
import logging
import os
import resource

from standfast.node.event_loop_yielding import until_next_s

KEPT = 64  # a dozen agents can be started with these
ASIDE_FROM_MAX = 16_384  # the kernel keeps a table up to the highest descriptor, and limits may be a billion
LOOK_S = 1.0  # how often it is looked whether any other is free

logger = logging.getLogger(__name__)


class Reserve:
    """Holds descriptors that lead nowhere, and lets them go when this process has no other left."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._held: list[int] = []
        self._timer: asyncio.TimerHandle | None = None

    @property
    def is_in_use(self) -> bool:
        """Whether it has been let go: who can wait has to wait."""
        return self._timer is not None and not self._held

    def start(self) -> None:
        """Begin to hold and to look."""
        self._held = _take(_count())
        self._timer = self._loop.call_later(until_next_s(LOOK_S), self._look)

    def close(self) -> None:
        """Let everything go, and look no more."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        _let_go(self._held)

    def _look(self) -> None:
        if self._held and not _is_one_free():
            limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
            text = (
                f"the daemon has none of its {limit} descriptors left but {len(self._held)}, kept for agents and files; "
                "most clients are sent away; see who holds connections to the control socket, or raise LimitNOFILE="
            )
            logger.warning("descriptors.short", extra={"text": text})
            _let_go(self._held)
        elif not self._held:
            self._held = _take(_count())
            if self._held:
                logger.info("descriptors.enough")
        self._timer = self._loop.call_later(until_next_s(LOOK_S), self._look)


def set_aside(descriptor: int) -> int:
    """Exchange a descriptor that is kept for long for one that takes no room from agents and files. Raises OSError.

    It lies above the soft limit, which is raised for this moment only: services inherit it, and under systemd it is 1024
    for the sake of those that use select(2). Where the hard limit is no higher, half of all are left to the rest.
    Source: getrlimit(2), RLIMIT_NOFILE; systemd.exec(5), LimitNOFILE=.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    highest = hard if _limit_to(hard, hard) else soft
    try:
        return fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, min(soft, highest // 2, ASIDE_FROM_MAX))
    finally:
        _limit_to(soft, hard)
        os.close(descriptor)


def _limit_to(soft: int, hard: int) -> bool:
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    except (OSError, ValueError):  # fs.nr_open may be lower than the hard limit by now
        return False
    return True


def _count() -> int:
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return KEPT if limit == resource.RLIM_INFINITY else min(KEPT, limit // 8)


def _is_one_free() -> bool:
    one = _take(1)
    is_free = bool(one)
    _let_go(one)
    return is_free


def _take(count: int) -> list[int]:
    """Return so many descriptors, and one more is free then; none where there are not as many."""
    taken: list[int] = []
    try:
        for _ in range(count + 1):
            taken.append(os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC))  # noqa: PERF401 - what was taken before an error counts
    except OSError:
        _let_go(taken)
    if taken:
        os.close(taken.pop())
    return taken


def _let_go(descriptors: list[int]) -> None:
    while descriptors:
        os.close(descriptors.pop())
