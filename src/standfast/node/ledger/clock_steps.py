"""Corrects the times of the events that were logged while the clock was temporarily wrong."""

import time
from collections.abc import Callable, Sequence

from msgspec.structs import replace

from standfast.node.files.ledger import EventLogFiles
from standfast.node.stall_detection import read_boottime_ms
from standfast.wire.ledger import LedgerLine

STEP_MS = 60_000  # smaller steps of the clock are ignored
LINES_MAX = 2000  # after this many lines, a step counts as permanent


def read_clocks_ms() -> tuple[int, int]:
    """Return the Unix time and the time since boot. Their difference changes only when the clock is set."""
    return time.time_ns() // 1_000_000, read_boottime_ms()


class ClockStepCorrector:
    """Remembers the lines added after a step of the clock, and corrects them if a later step undoes it.

    A single step changes nothing, because it does not show which of the two times is right.
    """

    def __init__(
        self, ledger: EventLogFiles, read_clocks: Callable[[], tuple[int, int]] = read_clocks_ms
    ) -> None:
        self._ledger = ledger
        self._read_clocks = read_clocks
        wall_ms, uptime_ms = read_clocks()
        self._boot_ms = wall_ms - uptime_ms
        self._steps_ms: dict[LedgerLine, int] = {}  # how far the clock had been set forward for each line
        ledger.on_add = self._track_lines

    def correct_lines(self) -> None:
        """Rewrite the remembered lines if the clock has returned to its earlier setting."""
        if self._steps_ms and abs(self._measure_step()[1]) < STEP_MS:
            steps_ms, self._steps_ms = self._steps_ms, {}
            self._ledger.add(
                [replace(line, at_ms=line.at_ms - step_ms) for line, step_ms in steps_ms.items()]
            )
            self._ledger.remove(steps_ms)

    def _track_lines(self, lines: Sequence[LedgerLine]) -> None:
        wall_ms, step_ms = self._measure_step()
        if abs(step_ms) < STEP_MS:
            return
        # A line from another node may still have that node's time.
        self._steps_ms |= {line: step_ms for line in lines if abs(line.at_ms - wall_ms) < abs(step_ms) // 2}
        if len(self._steps_ms) > LINES_MAX:
            self._boot_ms, self._steps_ms = self._boot_ms + step_ms, {}

    def _measure_step(self) -> tuple[int, int]:
        """Return the Unix time, and how far the clock has been set forward."""
        wall_ms, uptime_ms = self._read_clocks()
        return wall_ms, wall_ms - uptime_ms - self._boot_ms
