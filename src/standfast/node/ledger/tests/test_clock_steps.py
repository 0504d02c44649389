"""Events that were logged with a wrong clock get their true times when it is set back."""

import pytest

from standfast.node.files.ledger import EventLogFiles
from standfast.node.files.tests.test_ledger import NOON, line
from standfast.node.ledger.clock_steps import ClockStepCorrector
from standfast.wire.ledger import DAY_MS


@pytest.mark.parametrize("step_ms", [365 * DAY_MS, -365 * DAY_MS, 3_600_000, -3_600_000])
def test_lines_are_corrected_only_when_the_step_is_undone(tmp_path, step_ms):
    ledger, clocks = EventLogFiles(tmp_path), [(NOON, 0)]
    corrector = ClockStepCorrector(ledger, lambda: clocks[-1])
    ledger.add([line(1, NOON)])
    clocks.append((NOON + 10 + step_ms, 10))
    misdated, received = line(3, NOON + 10 + step_ms), line(2, NOON + 5, told_by="vapp2")
    ledger.add([misdated, received])
    corrector.correct_lines()
    assert misdated in ledger.read(0, 2 * NOON)

    clocks.append((NOON + 20, 20))
    corrector.correct_lines()

    assert ledger.read(0, 2 * NOON) == [line(1, NOON), received, line(3, NOON + 10)]
