"""The work of a report is proportional to the length of the event log."""

import sys
import time
from collections import Counter

import pytest
from msgspec.structs import replace
from tests.simulation.test_incidents import draw_isolated_faults

from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.world import World
from standfast.ledger.incidents import build_incidents
from standfast.ledger.report import build_report
from standfast.ledger.tests.small_ledgers import START_MS, started, told
from standfast.ledger.timeline_rows import build_rows
from standfast.wire.ledger import ENDPOINT_FAILED, WAIT_BEGAN, WOKE, Cause, CauseKind, WaitKind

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


def add_stalls_and_maintenance(lines):
    extra = told(
        (100, "maintenance.on", "cluster", {}),
        (110, "maintenance.off", "cluster", {}),
        *((120 + n, WOKE, f"node{n % 3 + 1}", {"silent_ms": 500, "told_by": "node1"}) for n in range(9)),
    )
    offset_ms = lines[-1].at_ms - START_MS
    return [*lines, *(replace(one, id=f"x{one.id}", at_ms=one.at_ms + offset_ms) for one in extra)]


def test_no_function_grows_faster_than_the_event_log():
    lines = add_stalls_and_maintenance(simulate_faults(2))
    short, long = (count_steps(repeat_daily(lines, days)) for days in (4, 16))
    assert {name: (short[name], steps) for name, steps in long.items() if steps > 8 * short[name]} == {}


def build_long_outage(cycle, count):
    """Return the events of a service that goes through the same failure once a minute."""
    fields = {"node": "node1", "text": "it fails"}
    cycles = (
        (60 * n + second, event, "service:web", fields | more)
        for n in range(1, count)
        for second, (event, more) in enumerate(cycle)
    )
    return told(started(0, "service:web", "node1"), *cycles)


FAILED_START = (
    ("service.recoverable", {}),
    ("service.stopped", {}),
    (WAIT_BEGAN, {"wait": WaitKind.RETRY}),
    ("service.starting", {}),
)
UNANSWERED_RUN = (*FAILED_START, ("service.started", {}), (ENDPOINT_FAILED, {}))


@pytest.mark.parametrize("cycle", [FAILED_START, UNANSWERED_RUN], ids=["failed starts", "no answers"])
def test_one_long_outage_takes_proportional_time(cycle):
    """Copying a list is one step however long it is, so this compares CPU times: 32-fold if linear, 1024-fold if not."""

    def measure_cpu_s(count):
        lines = build_long_outage(cycle, count)
        began_s = time.thread_time()
        assert len(build_report(lines, 0, lines[-1].at_ms).outages) == 1
        return time.thread_time() - began_s

    assert measure_cpu_s(32 * 300) < 4 * 32 * measure_cpu_s(300)
