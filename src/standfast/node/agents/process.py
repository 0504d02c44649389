"""Starts third-party agents in their own process groups, waits for their exit, and terminates process groups."""

import asyncio
import os
import signal
import subprocess
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Protocol

from msgspec import Struct

from standfast.linux.kernel_calls import open_pidfd
from standfast.linux.process_table import scan_other_processes
from standfast.node.agents.memory_privilege import suspend_oom_protection

TERM_S = 2.0  # grace period after SIGTERM
KILL_S_MAX = 2.5  # longest wait after SIGKILL; a process that survives it hangs in the kernel
POLL_S_MIN = 0.01  # initial interval for polling a killed process group; it doubles each time
POLL_S_MAX = 0.5
AGENT_UMASK = 0o022


class ProcessExit(Struct, frozen=True, kw_only=True):
    """The exit of an agent. `status` is None if a signal terminated it or the status is unknown; `text` gives details.

    `is_lost` means that the agent was terminated because its status could no longer be collected, so its effects are
    unknown.
    """

    status: int | None
    text: str = ""
    is_lost: bool = False


class Process(Protocol):
    """A running agent that leads its own process group. `pid` is None until it is known."""

    pid: int | None
    ended: asyncio.Future[ProcessExit]

    def signal(self, number: int) -> None:
        """Send a signal to the whole group; nothing happens when the agent has ended."""


class ChildProcess:
    """An agent that runs as a child of the daemon. The constructor raises OSError if the program cannot be run."""

    def __init__(
        self,
        arguments: Sequence[str],
        *,
        environment: Sequence[tuple[str, str]],
        given: int,
        output: int,
    ) -> None:
        """`given` and `output` are the input and output descriptors. The caller may close them afterwards."""
        self._loop = asyncio.get_running_loop()
        with suspend_oom_protection():
            self._child = subprocess.Popen(
                arguments,
                stdin=given,
                stdout=output,
                stderr=output,
                env=dict(environment),
                cwd="/",
                umask=AGENT_UMASK,
                start_new_session=True,
            )
        self.pid: int | None = self._child.pid
        self.ended: asyncio.Future[ProcessExit] = self._loop.create_future()
        try:
            descriptor = open_pidfd(self._child.pid)
        except OSError:  # no descriptor is left for a pidfd, so poll the running child
            self._loop.call_later(POLL_S_MAX, self._poll_exit)
        else:
            self._loop.add_reader(descriptor, self._handle_exit, descriptor)

    def signal(self, number: int) -> None:
        """Send a signal to the group while the agent has not been reaped."""
        if not self.ended.done():
            signal_group(self._child.pid, number)

    def _poll_exit(self) -> None:
        if self._child.poll() is None:
            self._loop.call_later(POLL_S_MAX, self._poll_exit)
        else:
            self._reap()

    def _handle_exit(self, descriptor: int) -> None:
        self._loop.remove_reader(descriptor)
        os.close(descriptor)
        self._reap()

    def _reap(self) -> None:
        status = self._child.wait()
        self.ended.set_result(ProcessExit(status=status if status >= 0 else None))


def signal_group(pgid: int, number: int) -> None:
    """Send a signal to a process group that may be gone."""
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(pgid, number)


async def terminate_group(pgid: int, *, grace_s: float = 0.0, limit_s: float = KILL_S_MAX) -> bool:
    """Give a process group `grace_s` to exit, then kill it and wait.

    Return False if it still exists `limit_s` after the first SIGKILL, which means that it hangs in the kernel.
    """
    kill_at = time.monotonic() + grace_s
    killed_at: float | None = None
    pause_s = POLL_S_MIN
    while not has_group_exited(pgid):
        now = time.monotonic()
        if killed_at is not None and now >= killed_at + limit_s:
            return False
        if now >= kill_at:
            killed_at = killed_at or now
            signal_group(pgid, signal.SIGKILL)
        await asyncio.sleep(pause_s)
        pause_s = min(2 * pause_s, POLL_S_MAX)
    return True


def has_group_exited(pgid: int) -> bool:
    """Return True if a process group has no live member. Zombies do not count."""
    return not list_group_members(pgid)


def list_group_members(pgid: int) -> list[int]:
    """Return the processes of a group that are alive."""
    try:
        os.killpg(pgid, 0)
    except ProcessLookupError, PermissionError:
        return []  # the group is gone, or its id has been reused by another user's process group
    try:
        return sorted(stat.pid for stat in scan_other_processes() if stat.group == pgid and stat.is_alive)
    except OSError:  # no descriptor is left to scan /proc; the group exists, so report its leader
        return [pgid]
