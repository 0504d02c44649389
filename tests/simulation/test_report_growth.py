"""The work of a report is proportional to the length of the event log."""

import sys
from collections import Counter

from msgspec.structs import replace
from tests.simulation.test_incidents import draw_isolated_faults

from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.world import World
from standfast.ledger.incidents import build_incidents
from standfast.ledger.report import build_report
from standfast.ledger.timeline_rows import build_rows
from standfast.wire.ledger import Cause, CauseKind

DAY_MS = 86_400_000


def simulate_faults(seed):
    world = World(draw_isolated_faults(seed))
    world.ledgers.is_kept = True
    run_world(world)
    return world.ledgers.merged_log()


def repeat_daily(lines, days):
    return [
        replace(
            line,
            id=f"{day}{line.id}",
            at_ms=line.at_ms + day * DAY_MS,
            request=line.request and f"{day}{line.request}",
            cause=Cause(line.cause.kind, f"{day}{line.cause.subject}")
            if line.cause and line.cause.kind in (CauseKind.REQUEST, CauseKind.EVENT)
            else line.cause,
        )
        for day in range(1000, 1000 + days)
        for line in lines
    ]


def count_steps(lines):
    """Return the number of source lines that each function executes for a report."""
    steps = Counter()

    def trace(frame, _event, _argument):
        if "ledger" in frame.f_code.co_filename:  # not the finalizers that the garbage collector runs
            steps[frame.f_code.co_qualname] += 1
        return trace

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        report = build_report(lines, 0, lines[-1].at_ms)
        assert build_incidents(report)
        assert build_rows(lines, report)
    finally:
        sys.settrace(previous)
    return steps


def test_no_function_grows_faster_than_the_event_log():
    lines = simulate_faults(2)
    short, long = (count_steps(repeat_daily(lines, days)) for days in (4, 16))
    assert {name: (short[name], steps) for name, steps in long.items() if steps > 8 * short[name]} == {}
