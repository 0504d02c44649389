"""The failure table: what a client sees of each failure in six setups, under Standfast, keepalived and Patroni.

Requires root. All columns run at the same time, each in its own process and lab.
`STANDFAST_BENCH_PARTS=postgresql,standfast,hang,pause` selects setups, managers and failures; all of a kind run if none
is named. With `STANDFAST_BENCH_MINUTES=20`, no cell begins after that time.

Each run has a directory in build/failures, with the logs of each cell, and results.json, which is rewritten after each
cell. Fails if Standfast has a wrong outcome or misses a target, or if a selected cell was not measured.
"""

import math
import multiprocessing
import os
import queue
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from bench.machines.idleness import OVERRIDE, require_idle_machine
from bench.managers.databases import install_patroni
from bench.managers.failure_peers import KeepalivedPeer, PatroniPeer
from bench.managers.keepalived import PACKAGES
from bench.managers.pacemaker import download
from msgspec import json
from tests.corosync.booted import ROOT, reason_against
from tests.scorecard.failure_events import FAILURES
from tests.scorecard.failure_lab import FailureManager
from tests.scorecard.failure_results import STANDFAST, Cell, Run, judge_outcome, list_cell_keys, misses_target
from tests.scorecard.failure_setups import SETUPS
from tests.scorecard.failure_trial import LAB_ERRORS, FailureTrial
from tests.scorecard.standfast_manager import RecipeStandfast

RESULTS = ROOT / "build/failures"
BUILD_S_MAX = (
    300  # how long a column waits for the others' labs, whose construction would disturb its figures
)

_SETUPS = {setup.name: setup for setup in SETUPS}
_FAILURES = {failure.name: failure for failure in FAILURES}
_Key = tuple[str, str, str]


def select_cells(parts: set[str]) -> list[_Key]:
    """Return the keys of the cells that the names of setups, managers and failures select."""
    keys = list_cell_keys()
    kinds = [list(dict.fromkeys(name.lower() for name in names)) for names in zip(*keys, strict=True)]
    if unknown := parts.difference(*kinds):
        choices = "; ".join(map(", ".join, kinds))
        raise SystemExit(f"STANDFAST_BENCH_PARTS: {','.join(sorted(unknown))}; choose among {choices}")
    chosen = {name for kind in kinds for name in parts.intersection(kind) or kind}
    selected = [key for key in keys if chosen.issuperset(map(str.lower, key))]
    if not selected:
        raise SystemExit("STANDFAST_BENCH_PARTS: the table has no such cell; name fewer setups or managers")
    return selected


def measure_column(
    keys: Sequence[_Key],
    directory: Path,
    deadline_s: float,
    all_built: threading.Barrier,
    cells: multiprocessing.Queue[Cell],
) -> None:
    """Measure cells that share their setup and manager."""
    os.setsid()  # Ctrl-C must reach only the parent, which ends the columns in order
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # frozen disks must be thawed
    setup_name, manager_name, _ = keys[0]
    setup, prefix = _SETUPS[setup_name], f"{setup_name}-{manager_name.lower()}"
    with Path(os.devnull).open() as empty, (directory / f"{prefix}.log").open("w") as log:
        for source, target in ((empty, 0), (log, 1), (log, 2)):
            os.dup2(source.fileno(), target)
    manager: FailureManager
    if manager_name == STANDFAST:
        manager = RecipeStandfast()
    elif manager_name == KeepalivedPeer.name:
        manager = KeepalivedPeer(directory / "packages", setup)
    else:
        manager = PatroniPeer(directory / "packages", setup)
        setup = setup._replace(workload=setup.workload._replace(prepare=""))  # it creates its own database
    with suppress(KeyboardInterrupt), FailureTrial(manager, setup) as trial:
        try:
            trial.prepare()
        except LAB_ERRORS as error:
            print("the first cell builds another lab:", error, *getattr(error, "__notes__", ()), flush=True)
        with suppress(threading.BrokenBarrierError):
            all_built.wait(BUILD_S_MAX)
        for _, _, name in keys:
            if time.monotonic() < deadline_s:
                cells.put(trial.run_failure(_FAILURES[name], directory / f"{prefix}-{name}.log"))


def measure_columns(keys: Sequence[_Key], directory: Path, deadline_s: float) -> Iterator[Cell]:
    """Yield each cell as it ends."""
    columns = [
        [key for key in keys if key[:2] == column] for column in dict.fromkeys(key[:2] for key in keys)
    ]
    context = multiprocessing.get_context("spawn")
    cells: multiprocessing.Queue[Cell] = context.Queue()
    shared = (directory, deadline_s, context.Barrier(len(columns)), cells)
    processes = [context.Process(target=measure_column, args=(column, *shared)) for column in columns]
    for process in processes:
        process.start()
    try:
        while any(process.is_alive() for process in processes) or not cells.empty():
            with suppress(queue.Empty):
                yield cells.get(timeout=1)
    except KeyboardInterrupt:
        print("interrupted; removing the labs", flush=True)
    finally:
        for process in processes:
            process.terminate()
        for process in processes:
            process.join()


def list_faults(cell: Cell) -> list[str]:
    """Return what is wrong with a cell, including a missed target."""
    if cell.outcome is None:
        return [f"not measured: {cell.error}"]
    facts = (_SETUPS[cell.setup], _FAILURES[cell.failure], cell.outcome)
    is_late = cell.manager == STANDFAST and misses_target(*facts)
    return [*judge_outcome(*facts), *["misses its target"] * is_late]


def _format_cell(cell: Cell) -> str:
    text = f"{time.strftime('%T')} {cell.setup:10} {cell.manager:10} {cell.failure:20} ({cell.took_s:3.0f} s)"
    if outcome := cell.outcome:
        text += f" {outcome.recovery:7} {outcome.outage_s:5.1f} s, then {outcome.later_outage_s:4.1f} s"
        text += "".join(f" [{command}]" for command in (*outcome.remedies, *outcome.later_remedies))
    return f"{text}: {', '.join(list_faults(cell)) or 'ok'}"


def _describe_machine() -> str:
    model = re.search(r"model name\s*: (.+)", Path("/proc/cpuinfo").read_text())
    return f"{os.cpu_count()} cores ({model[1] if model else os.uname().machine})"


def main() -> int:
    """Measure, print and save. Return 1 if a cell of Standfast is wrong or late, or any is missing."""
    keys = select_cells(set(os.environ.get("STANDFAST_BENCH_PARTS", "").split(",")) - {""})
    minutes = os.environ.get("STANDFAST_BENCH_MINUTES", "")
    if minutes and not minutes.isdecimal():
        raise SystemExit(f'STANDFAST_BENCH_MINUTES: "{minutes}" is not a whole number')
    deadline_s = time.monotonic() + 60 * float(minutes or math.inf)
    if reason := reason_against():
        print(f"failures: skipped, {reason}")
        return 0
    require_idle_machine()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    directory = RESULTS / f"{time.strftime('%Y%m%d-%H%M%S')}-{os.getpid()}"
    directory.mkdir(parents=True)
    managers = {manager for _, manager, _ in keys}
    if managers != {STANDFAST}:
        download(directory / "packages", PACKAGES)
    if PatroniPeer.name in managers:
        install_patroni()
    describe = ("git", "-C", ROOT, "describe", "--always", "--dirty", "--exclude=*")
    commit, date = subprocess.check_output(describe, text=True).strip(), time.strftime("%F")
    print(f"{len(keys)} cells; results and logs are in {directory}", flush=True)
    cells: dict[_Key, Cell] = {}
    for cell in measure_columns(keys, directory, deadline_s):
        cells[cell.key] = cell
        print(_format_cell(cell), flush=True)
        run = Run(
            commit=commit,
            date=date,
            machine=_describe_machine(),
            was_idle=os.environ.get(OVERRIDE) != "1",
            is_partial=not all(key in cells and cells[key].outcome for key in list_cell_keys()),
            cells=tuple(cells.values()),
        )
        (directory / "results.new").write_bytes(json.format(json.encode(run)))
        (directory / "results.new").replace(directory / "results.json")
    missing = [key for key in keys if key not in cells or cells[key].outcome is None]
    wrong = [key for key in keys if key not in missing and key[1] == STANDFAST and list_faults(cells[key])]
    for label, found in (("not measured", missing), ("wrong or late under Standfast", wrong)):
        print(f"{label}: {'; '.join(','.join(key).lower() for key in found) or 'none'}")
    return 1 if missing or wrong else 0


if __name__ == "__main__":
    sys.exit(main())
