"""Runs the heuristics of a quorum disk, each in its own thread."""

import _thread
import os
import signal
import subprocess
import threading
import time
from collections.abc import Sequence
from contextlib import suppress

from standfast.conf.messaging import Heuristic, QuorumDisk
from standfast.node.agents.memory_privilege import keep_priority_from_children


class HeuristicRunner:
    """Runs one heuristic at its interval. `is_passing` is None until the first result."""

    def __init__(self, heuristic: Heuristic) -> None:
        self.heuristic = heuristic
        self.is_passing: bool | None = None
        self._stopped = threading.Event()
        self._process: subprocess.Popen[bytes] | None = None
        self._is_started = False

    def start(self) -> None:
        """Start the thread unless it runs. During a shortage nothing happens, so the caller must repeat this."""
        if not self._is_started:
            with suppress(RuntimeError, MemoryError):
                _thread.start_new_thread(self._run, ())  # Thread.start can hang without memory
                self._is_started = True

    def stop(self) -> None:
        """Stop the thread and kill a running program."""
        self._stopped.set()
        self._kill_program()

    def _run(self) -> None:
        keep_priority_from_children()
        failures = 0
        while not self._stopped.is_set():
            due = time.monotonic() + self.heuristic.interval_s
            try:
                failures = 0 if self._run_program() == 0 else failures + 1
            except OSError:
                failures += 1
            except subprocess.TimeoutExpired:
                self._kill_program()
                failures = self.heuristic.tko  # it has used up all its intervals
            if failures == 0 or failures >= self.heuristic.tko:
                self.is_passing = failures == 0
            self._stopped.wait(due - time.monotonic())

    def _run_program(self) -> int:
        if self._process is not None:
            self._process.wait()  # a killed program may be stuck in I/O
        null = subprocess.DEVNULL
        self._process = subprocess.Popen(
            ("/bin/sh", "-c", self.heuristic.program),
            stdin=null,
            stdout=null,
            stderr=null,
            start_new_session=True,
        )
        return self._process.wait(self.heuristic.timeout_s)

    def _kill_program(self) -> None:
        if self._process is not None and self._process.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)


def compute_score(disk: QuorumDisk, passing: Sequence[bool | None]) -> int:
    """Return the total score of the passing heuristics; 1 if none are configured."""
    return (
        sum(h.score for h, passes in zip(disk.heuristics, passing, strict=True) if passes) if passing else 1
    )
