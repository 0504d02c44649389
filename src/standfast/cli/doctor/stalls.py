"""Compares the longest stall in the cluster's ledger with the stall that corosync tolerates."""

import time
from collections.abc import Iterable

from msgspec import Struct

from standfast.cli.doctor.findings import Finding, Grade
from standfast.operations.ledger_files import read_ledger
from standfast.wire.health import STALL_MS_MIN, STALLED
from standfast.wire.ledger import DAY_MS, WOKE, LedgerLine

DAYS = 30
WARNING_RATIO = 0.75  # of the tolerated stall


class Stall(Struct, frozen=True, order=True):
    """A period in which a node's daemon did not run. `at_ms` is Unix time."""

    ms: int
    at_ms: int
    node: str


def read_longest_stall(prefix: str) -> Stall | None:
    """Return the longest recent stall of any node, from this node's copy of the ledger."""
    now_ms = time.time_ns() // 1_000_000
    return find_longest_stall(read_ledger(prefix, now_ms - DAYS * DAY_MS, now_ms)[0])


def find_longest_stall(lines: Iterable[LedgerLine]) -> Stall | None:
    """Return the longest stall among these ledger lines."""
    stalls = (
        Stall(line.silent_ms if line.event == WOKE else line.unsure_ms, line.at_ms, line.subject)
        for line in lines
        if line.event in {STALLED, WOKE}
    )
    return max(stalls, default=None)


def assess_stall(stall: Stall | None, tolerance_ms: int) -> Finding:
    """Return a warning if the stall came close to getting its node fenced."""
    limit = f"the cluster tolerates {tolerance_ms / 1000:.1f} s"
    if stall is None:
        return Finding(
            Grade.OK,
            "stalls",
            f"none of {STALL_MS_MIN // 1000} s or more recorded in {DAYS} days, and {limit}",
        )
    when = time.strftime("%Y-%m-%d %H:%M", time.localtime(stall.at_ms // 1000))
    what = f"the longest in {DAYS} days was {stall.ms / 1000:.1f} s ({stall.node}, {when}), and {limit}"
    if stall.ms < WARNING_RATIO * tolerance_ms:
        return Finding(Grade.OK, "stalls", what)
    remedy = "remove the cause (snapshots, swapping, overload), or run: standfast config set stall_tolerance=SECONDS"
    return Finding(Grade.WARNING, "stalls", what, remedy)
