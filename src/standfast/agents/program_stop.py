"""The common stop policy: which processes are signalled, how long they may take, and when they are killed.

The rules are:
- A process that blocks a stop receives the stop signal that it expects. The signal is sent once, unless the process
  is a server that may cancel its shutdown.
- It may use the whole stop timeout, unless `shutdown_wait` is shorter. An unresponsive server, or the remaining
  processes of one whose main process has exited, get at most FAILED_S.
- It is then killed, and the operator is warned. With `kill="no"` it keeps running and the stop fails.
- A process that is still in uninterruptible sleep KILL_S_MAX after SIGKILL blocks the stop, and the daemon is told.
- Processes are checked twice before any signal, which is sent through a pidfd because PIDs can be reused.

Source: pidfd_send_signal(2); systemd.kill(5), whose order of signals this is.
"""

import math
import os
import select
import signal
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import TextIO

from standfast.agents.contract import (
    Exit,
    OperationError,
    is_false_value,
    log_line,
    parameter,
    time_left_s,
    warn,
)
from standfast.linux.kernel_calls import open_pidfd, signal_pidfd
from standfast.linux.process_table import (
    ProcessToStop,
    choose_stop_signal,
    describe_processes,
    is_unkillable,
    read_start_time,
)
from standfast.linux.waiting import pause
from standfast.wire.agent_calls import BLOCKED, WAITING

FAILED_S = 20.0  # exit timeout for the processes of a resource that has already failed
KILL_S_MAX = 10.0  # how long the kernel may take to end killed processes
HELD_S = 20.0  # how long to wait for a blocker that has no visible process
REPORT_S = 1.0  # a process that blocks the stop for longer is named
POLL_S = 0.5  # polling interval for blocking processes
REPEAT_S_MAX = 10.0  # longest pause between repeated signals; it starts at 1 s and doubles
_KILL_S_MIN = 0.5  # minimum wait after SIGKILL, even if the stop has no time left
_POLL_S_MIN = 0.05  # initial polling interval, which doubles

FindBlockers = Callable[[], tuple[ProcessToStop, ...]]
"""Returns the processes that currently block the stop."""

RecheckBlockers = Callable[[tuple[ProcessToStop, ...]], tuple[ProcessToStop, ...]]
"""Returns those of the given processes that still block. A second full scan would miss brief users."""


def report_unkillable(out: TextIO, pids: Iterable[int]) -> bool:
    """Return whether one of these killed processes hangs in the kernel, and if so tell the daemon."""
    if is_blocked := any(map(is_unkillable, pids)):
        log_line(out, BLOCKED)
    return is_blocked


class ProcessStopper:
    """Signals and waits for the processes that block one stop operation."""

    def __init__(
        self,
        env: Mapping[str, str],
        out: TextIO,
        *,
        wait_s: float = math.inf,
        hurry: int = 0,
        repeats: bool = False,
        because: str = "",
        held_s: float = HELD_S,
        report_s: float = REPORT_S,
    ) -> None:
        """`hurry` is a signal sent after three quarters of the timeout; `because` is the reason for the stop."""
        self._out = out
        self._because = because
        self._may_kill = not is_false_value(parameter(env, "kill"))
        left_s = time_left_s(env)
        kill_s = min(KILL_S_MAX, left_s / 4)
        self.wait_s = max(0.0, min(wait_s, left_s - kill_s))
        now = time.monotonic()
        self._kill_at, self._give_up_at = now + self.wait_s, now + self.wait_s + kill_s
        self._hurry, self._hurry_at = hurry, now + self.wait_s * 0.75
        self._repeat_s = 1.0 if repeats else math.inf
        self._repeat_at = now + self._repeat_s
        self._asked: set[tuple[int, str | None]] = set()
        self._hurried: set[tuple[int, str | None]] = set()
        self._killed: set[tuple[int, str | None]] = set()
        self._killable_at = now  # when a blocking process was last seen that a signal could still end
        self._held_s = held_s
        self._seen_at = now  # when a blocking process was last seen
        self._pause_s = _POLL_S_MIN
        self._report_at, self._reported = now + report_s, ""

    @property
    def has_killed(self) -> bool:
        """Whether a process was killed because its timeout expired."""
        return bool(self._killed)

    def wait_briefly(self, users: tuple[ProcessToStop, ...]) -> bool:
        """Wait briefly for processes that are not signalled. Return False if further waiting is pointless.

        Without `users`, the kernel itself blocks the stop, possibly forever.
        """
        now = time.monotonic()
        if users:
            self._seen_at = now
            self._report_wait(users, now)
        if now >= self._kill_at or now >= self._seen_at + self._held_s:
            return False
        pause(min(self._pause_s, self._kill_at - now))
        self._pause_s = min(2 * self._pause_s, POLL_S)
        return True

    def signal_and_wait(self, find: FindBlockers, still: RecheckBlockers | None = None) -> None:
        """Signal the blocking processes, or kill them after the timeout. Returns promptly so the caller can poll.

        `still` rechecks only the processes that were found; without it, `find` is called again. Raises OperationError
        if the processes do not exit.
        """
        with ExitStack() as stack:
            users = _open_blocker_pidfds(find, still, stack)
            if users:
                self._escalate_signals(users)
        self._seen_at = time.monotonic()

    def _report_wait(self, processes: tuple[ProcessToStop, ...], now: float) -> None:
        """Name the blocking processes when they change. A server's own shutdown has no `because`, and is expected."""
        if (
            self._because
            and now >= self._report_at
            and (names := describe_processes(processes)) != self._reported
        ):
            self._report_at, self._reported = now + REPEAT_S_MAX, names
            log_line(self._out, f"{WAITING}{names} to exit: {self._because}")

    def _escalate_signals(self, users: list[tuple[ProcessToStop, int]]) -> None:
        now = time.monotonic()
        processes = tuple(process for process, _ in users)
        fresh = [user for user in users if _get_pid_and_start_time(user[0]) not in self._asked]
        if fresh or not all(is_unkillable(process.pid) for process in processes):
            self._killable_at = now
        if now >= self._killable_at + KILL_S_MAX:  # also if an earlier stop has killed them
            log_line(self._out, BLOCKED)
            raise OperationError(Exit.STILL_HERE, _describe_survivors(processes))
        if fresh and now < self._give_up_at:
            self._send_stop_signal(fresh)
        elif now < self._kill_at:
            self._report_wait(processes, now)
            if now >= self._repeat_at:
                for user in users:
                    self._send_signal(choose_stop_signal(user[0]), [user])
                self._repeat_s = min(2 * self._repeat_s, REPEAT_S_MAX)
                self._repeat_at = now + self._repeat_s
            if self._hurry and now >= self._hurry_at:
                self._send_signal(
                    self._hurry, [u for u in users if _get_pid_and_start_time(u[0]) not in self._hurried]
                )
                self._hurried.update(_get_pid_and_start_time(process) for process in processes)
        elif not self._may_kill:
            raise OperationError(
                Exit.STILL_HERE,
                f"{describe_processes(processes)} did not exit within {self.wait_s:.0f} s and is still "
                'running because of kill="no"; stop it, then disable and enable the service',
            )
        elif not self._killed:
            self._kill(users)
            self._give_up_at = max(self._give_up_at, now + _KILL_S_MIN)
        elif now < self._give_up_at:
            self._kill(users)
        else:
            report_unkillable(self._out, (process.pid for process in processes))
            raise OperationError(Exit.STILL_HERE, self._explain_failed_kill(processes))
        steps = (t for t in (self._hurry_at, self._kill_at, self._give_up_at) if t > now)
        _await_any_process_exit(
            [descriptor for _, descriptor in users], min(POLL_S, min(steps, default=now) - now)
        )

    def _explain_failed_kill(self, processes: tuple[ProcessToStop, ...]) -> str:
        stubborn = [process for process in processes if _get_pid_and_start_time(process) in self._killed]
        if stubborn:
            return _describe_survivors(stubborn)
        return (
            f"new processes keep appearing, most recently {describe_processes(processes)}; stop whatever "
            "starts them"
        )

    def _send_stop_signal(self, users: list[tuple[ProcessToStop, int]]) -> None:
        if self._because:
            log_line(
                self._out,
                f"{describe_processes([process for process, _ in users])} is being terminated: "
                f"{self._because}",
            )
        for process, descriptor in users:
            self._send_signal(choose_stop_signal(process), [(process, descriptor)])
            self._asked.add(_get_pid_and_start_time(process))

    def _kill(self, users: list[tuple[ProcessToStop, int]]) -> None:
        new = [process for process, _ in users if _get_pid_and_start_time(process) not in self._killed]
        if new:
            within = f"{self.wait_s:.1f}" if 0 < self.wait_s < 1 else f"{self.wait_s:.0f}"
            warn(
                self._out,
                f"{describe_processes(new)} on {os.uname().nodename} did not exit within {within} s and was "
                "killed; unwritten data is lost",
            )
        self._killed.update(_get_pid_and_start_time(process) for process in new)
        self._send_signal(signal.SIGKILL, users)

    def _send_signal(self, number: int, users: list[tuple[ProcessToStop, int]]) -> None:
        for _, descriptor in users:
            with suppress(ProcessLookupError):
                signal_pidfd(descriptor, number)
                signal_pidfd(descriptor, signal.SIGCONT)  # a suspended process handles no signals


def _describe_survivors(processes: Sequence[ProcessToStop]) -> str:
    return f"{describe_processes(processes)} did not exit after SIGKILL; see the kernel log: dmesg"


def _open_blocker_pidfds(
    find: FindBlockers, still: RecheckBlockers | None, stack: ExitStack
) -> list[tuple[ProcessToStop, int]]:
    """Open a pidfd for each blocking process, and return those that still block afterwards.

    Between the two checks, a file system may be unmounted or a PID reused.
    """
    held: dict[int, int] = {}
    found = find()
    for process in found:
        with suppress(ProcessLookupError):
            held[process.pid] = open_pidfd(process.pid)
            stack.callback(os.close, held[process.pid])
    if not held:
        return []
    again = still(found) if still else find()
    return [(process, held[process.pid]) for process in again if process.pid in held]


def _await_any_process_exit(descriptors: list[int], limit_s: float) -> None:
    """Wait until one of the processes has ended."""
    poll = select.poll()
    for descriptor in descriptors:
        poll.register(descriptor, select.POLLIN)
    poll.poll(max(0.0, limit_s) * 1000)


def _get_pid_and_start_time(process: ProcessToStop) -> tuple[int, str | None]:
    return process.pid, read_start_time(process.pid)
