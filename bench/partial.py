"""The scorecard: what clients see of each workload in each event, under Standfast and under Pacemaker.

Requires root. `STANDFAST_BENCH_PARTS=standfast,2,redis,hung,killed` selects managers, cluster sizes, workloads and
events; all of a kind run if none is named. Each row is saved in build/scorecard as it ends, with the cluster's logs.
Fails if Standfast has a wrong outcome or misses a target.
"""

import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from itertools import product
from pathlib import Path

from bench.machines.idleness import require_idle_machine
from bench.managers.declared import AGENTS, DeclaredPacemaker
from bench.managers.pacemaker import download
from msgspec import json
from tests.corosync.booted import ROOT, reason_against
from tests.scorecard.events import EVENTS, Event
from tests.scorecard.lab import Manager
from tests.scorecard.standfast_manager import Standfast
from tests.scorecard.trial import Cell, Trial
from tests.scorecard.workloads import WORKLOADS, Workload

RESULTS = ROOT / "build/scorecard"
CHOICES = (
    ["standfast", "pacemaker"],
    ["2", "3"],
    [one.name for one in WORKLOADS],
    [one.name for one in EVENTS],
)


def format_cell(event: Event, cell: Cell) -> str:
    """Return the outage in seconds, the time of the report where that has a target, and what was wrong."""
    outage = "" if "down" in cell.faults else f"{cell.outage_s:.{int(cell.outage_s < 9.95)}f}"
    report = f"({cell.reported_s:.0f})" if cell.reported_s and event.report_s_max < float("inf") else ""
    return " ".join(filter(None, (outage, *(f"**{fault}**" for fault in cell.faults), report)))


def measure_cluster(
    manager: Manager, nodes: int, workloads: Sequence[Workload], events: Sequence[Event]
) -> Iterator[str]:
    """Print a row for each event, and yield the cells that are wrong or miss a target."""
    with Trial(
        manager, nodes, [one for one in workloads if isinstance(manager, Standfast) or one.name in AGENTS]
    ) as trial:
        for event in events:
            path = RESULTS / f"{manager.name.lower()}-{nodes}-{event.name}.log"
            path.with_suffix(".json").unlink(missing_ok=True)
            try:
                cells = trial.run_event(event, path)
            except (AssertionError, OSError, subprocess.SubprocessError) as error:
                print(f"{path}: not measured: {error}", file=sys.stderr, flush=True)
                yield f"{event.name} on {nodes} nodes"
                continue
            path.with_suffix(".json").write_bytes(json.encode(cells))
            texts = {cell.workload: format_cell(event, cell) for cell in cells}
            _print_row(
                f"`{event.name}`", str(nodes), manager.name, *(texts.get(one.name, "") for one in workloads)
            )
            for cell in cells:
                is_late = (cell.reported_s or cell.outage_s) > event.report_s_max
                if cell.faults or is_late or cell.outage_s > event.outage_s_max:
                    yield f"{event.name} {cell.workload} on {nodes} nodes"


def _print_row(*cells: str) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def main() -> int:
    """Measure and print. Return 1 if a target is missed."""
    parts = set(os.environ.get("STANDFAST_BENCH_PARTS", "").split(",")) - {""}
    if unknown := parts.difference(*CHOICES):
        choices = "; ".join(map(", ".join, CHOICES))
        raise SystemExit(f"STANDFAST_BENCH_PARTS: {','.join(sorted(unknown))}; choose among {choices}")
    if reason := reason_against():
        print(f"scorecard: skipped, {reason}")
        return 0
    managers, sizes, workload_names, event_names = (
        [one for one in kind if one in parts] or kind for kind in CHOICES
    )
    workloads = [one for one in WORKLOADS if one.name in workload_names]
    events = [one for one in EVENTS if one.name in event_names]
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # frozen disks must be thawed
    RESULTS.mkdir(parents=True, exist_ok=True)
    _print_row("Event", "Nodes", "Manager", *workload_names)
    _print_row(*["---"] * (3 + len(workloads)))
    missed: list[str] = []
    for name, size in product(managers, sizes):
        if name == "standfast":
            missed += measure_cluster(Standfast(), int(size), workloads, events)
            continue
        with tempfile.TemporaryDirectory(prefix="standfast-bench-") as packages:
            download(Path(packages))
            list(measure_cluster(DeclaredPacemaker(Path(packages)), int(size), workloads, events))
    print(f"\nwrong or late under Standfast: {', '.join(missed) or 'none'}")
    require_idle_machine()
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
