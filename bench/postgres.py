"""Compare the write outages and the memory of replicated PostgreSQL under Patroni and Standfast. Requires root.

`STANDFAST_BENCH_PARTS=switchover,dirty,kill,crash,node,probe,memory` selects parts.
`STANDFAST_BENCH_RUNS` sets the runs of each fault.
`STANDFAST_BENCH_NODES=2` uses two nodes, and `STANDFAST_BENCH_ARCHIVE=1` adds a WAL archive.
"""

import itertools
import os
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median

from bench.machines.idleness import require_idle_machine
from bench.machines.usage import processes, usage
from bench.managers.databases import PATRONI_VERSION, WAIT_S, PatroniDatabase, StandfastDatabase, list_nodes
from bench.managers.manager import must

from standfast.devtools.demos.demo_output import wait_until
from standfast.devtools.demos.row_writer import RowWriter, build_psql_command
from standfast.lab.cluster import Lab, LabOptions
from standfast.lab.postgresql import find_version

RUNS = 3
LOOP_WAIT_S = 10  # Patroni's default; the faults are spread evenly over its loop
STEADY_ROWS = 50  # acknowledged before and after each fault
FAULTS = {
    "switchover": "switchover",
    "dirty": "switchover with 200 MB of dirty pages",
    "kill": "PostgreSQL is killed",
    "crash": "PostgreSQL is killed after 200 MB of writes",
    "node": "power loss",
    "probe": "power loss, with the power probe",
}
# About 200 MB. It needs larger buffers than the default, and a WAL size that causes no checkpoint.
BALLAST = "drop table if exists ballast; create table ballast as select repeat('x', 1000) from generate_series(1, 180000)"
VIRTUAL_IP = "virtual IP"

Database = PatroniDatabase | StandfastDatabase


class Comparison:
    """Both systems on one lab. The measurements return the outage in seconds, by client."""

    def __init__(self, lab: Lab, directory: Path, *, has_archive: bool) -> None:
        self.lab = lab
        theirs, ours = (directory / f"archive{number}" if has_archive else None for number in (1, 2))
        self.systems = PatroniDatabase(lab, directory / "patroni", theirs), StandfastDatabase(lab, ours)
        self.patroni, self.standfast = self.systems
        self._tables = (f"rows{number}" for number in itertools.count())

    def wait_for_roles(self, system: Database) -> tuple[str, str]:
        """Wait until all copies are healthy, and return the primary and a synchronous standby."""
        found: list[tuple[str, str] | None] = []

        def is_healthy() -> bool:
            found.append(system.find_roles())
            return found[-1] is not None

        wait_until(f"{system.name} is healthy", is_healthy, timeout_s=WAIT_S, pause_s=0.5)
        assert found[-1] is not None
        return found[-1]

    def measure_switchover(self, phase_s: float, *, is_dirty: bool = False) -> dict[str, float]:
        """Request a switchover to a synchronous standby, in one system after the other."""
        outages: dict[str, float] = {}
        for system in self.systems:
            if is_dirty:
                self._run_after_checkpoint(system, BALLAST)
            outages |= self._measure(
                [system], partial(system.switch_over, *self.wait_for_roles(system)), phase_s
            )
        return outages

    def measure_kill(self, phase_s: float, *, is_dirty: bool = False) -> dict[str, float]:
        """Kill the primary's postmaster and its children, in one system after the other."""
        outages: dict[str, float] = {}
        for system in self.systems:
            self._run_after_checkpoint(system, BALLAST if is_dirty else "select")
            node = self.lab.node(self.wait_for_roles(system)[0])
            script = f"pid=$(head -1 {system.data}/postmaster.pid); kill -KILL $pid $(ps -o pid= --ppid $pid)"
            outages |= self._measure([system], partial(must, node, ("sh", "-c", script)), phase_s)
        return outages

    def measure_node(self, phase_s: float, *, has_probe: bool = False) -> dict[str, float]:
        """Cut the power of the node that has both primaries."""
        self.wait_for_roles(self.standfast)  # the previous victim may still be starting
        self.standfast.set_power_probe(is_on=has_probe)
        victim, ours = (self.wait_for_roles(system)[0] for system in self.systems)
        if ours != victim:
            self.standfast.switch_over(ours, victim)
            assert self.wait_for_roles(self.standfast)[0] == victim
        outages = self._measure(self.systems, partial(self.lab.kill, victim), phase_s)
        self.lab.power_on(victim)
        for system in self.systems:
            system.start(victim)
        return outages

    def measure_memory(self, system: Database) -> dict[str, float]:
        """Return the resident megabytes of each part of a system, as the median of the nodes."""
        self.wait_for_roles(system)
        parts = defaultdict(list)
        for node in map(self.lab.node, list_nodes(self.lab)):
            lines = must(node, ("ps", "-ww", "-eo", "args=")).splitlines()
            for part in set(map(system.name_process, lines)) - {""}:
                pids = processes(node, lambda line, part=part: system.name_process(line) == part)  # type: ignore[misc]
                parts[part].append(usage(node, pids).memory_mb)
        return {part: median(sizes) for part, sizes in sorted(parts.items())}

    def _run_after_checkpoint(self, system: Database, statement: str) -> None:
        primary = build_psql_command(self.wait_for_roles(system)[0], f"port={system.port}")
        must(self.lab.core, (*primary, "-c", "checkpoint", "-c", statement))

    def _measure(
        self, systems: Sequence[Database], cause_fault: Callable[[], object], phase_s: float
    ) -> dict[str, float]:
        """Return the longest time between two acknowledgements, and check that no acknowledged row is lost."""
        clients = {
            one.name: (",".join(list_nodes(self.lab)), f"port={one.port} target_session_attrs=read-write")
            for one in systems
        }
        if self.standfast in systems:
            clients[VIRTUAL_IP] = (self.lab.network.service_address, "")
        tables = {name: next(self._tables) for name in clients}
        writers = {name: RowWriter(self.lab, *clients[name], tables[name]) for name in clients}

        def query(name: str, sql: str) -> str:
            return must(self.lab.core, (*build_psql_command(*clients[name]), "-c", sql))

        def wait_for_rows() -> None:
            wanted = {writer: len(writer.rows) + STEADY_ROWS for writer in writers.values()}
            wait_until(
                "rows are acknowledged",
                lambda: all(len(w.rows) >= n for w, n in wanted.items()),
                timeout_s=WAIT_S,
                pause_s=0.2,
            )

        with ExitStack() as stack:
            for name, writer in writers.items():
                query(name, f"create table {tables[name]} (n int primary key)")
                stack.enter_context(writer)
            wait_for_rows()
            time.sleep(phase_s if self.patroni in systems else 0)
            cause_fault()
            wait_for_rows()
        for name, writer in writers.items():
            missing = {str(row.number) for row in writer.rows} - set(
                query(name, f"table {tables[name]}").split()
            )
            assert not missing, f"{name} has lost the acknowledged rows {sorted(missing)}"
        return {
            name: max(after.at_ms - before.at_ms for before, after in itertools.pairwise(writer.rows)) / 1000
            for name, writer in writers.items()
        }


def report_fault(comparison: Comparison, fault: str, runs: int) -> str:
    """Print each run of a fault, and return the medians and their ratios."""
    measures: dict[str, Callable[[float], dict[str, float]]] = {
        "switchover": comparison.measure_switchover,
        "dirty": partial(comparison.measure_switchover, is_dirty=True),
        "kill": comparison.measure_kill,
        "crash": partial(comparison.measure_kill, is_dirty=True),
        "node": comparison.measure_node,
        "probe": partial(comparison.measure_node, has_probe=True),
    }
    results = []
    for run in range(runs):
        results.append(measures[fault](LOOP_WAIT_S * (run + 0.5) / runs))
        outages = ", ".join(f"{name} {outage_s:.2f} s" for name, outage_s in results[-1].items())
        print(f"  {fault} {run + 1} of {runs}: {outages}; load {os.getloadavg()[0]:.1f}", flush=True)
    theirs, ours, virtual = (
        median(one[name] for one in results)
        for name in (PatroniDatabase.name, StandfastDatabase.name, VIRTUAL_IP)
    )
    return (
        f"{FAULTS[fault]}: Patroni {theirs:.2f} s, Standfast {ours:.2f} s, ratio {ours / theirs:.2f}; "
        f"through the virtual IP {virtual:.2f} s, ratio {virtual / theirs:.2f}"
    )


def report_memory(comparison: Comparison) -> str:
    """Print the memory of each part, without PostgreSQL, and return the totals."""
    totals = []
    for system in comparison.systems:
        parts = comparison.measure_memory(system)
        totals.append(sum(parts.values()))
        print(f"  {system.name}: {', '.join(f'{part} {size:.0f} MB' for part, size in parts.items())}")
    theirs, ours = totals
    return f"memory: Patroni {theirs:.0f} MB, Standfast {ours:.0f} MB, ratio {ours / theirs:.2f}"


def main() -> int:
    """Measure both systems and print the results."""
    nodes, archive = (
        os.environ.get("STANDFAST_BENCH_NODES", "3"),
        os.environ.get("STANDFAST_BENCH_ARCHIVE", "0"),
    )
    if nodes not in {"2", "3"}:
        raise SystemExit(f"STANDFAST_BENCH_NODES: {nodes}; specify 2 or 3")
    if archive not in {"0", "1"}:
        raise SystemExit(f"STANDFAST_BENCH_ARCHIVE: {archive}; specify 0 or 1")
    # Two members of etcd do not survive a power loss.
    known = [part for part in (*FAULTS, "memory") if nodes == "3" or part not in {"node", "probe"}]
    parts = os.environ.get("STANDFAST_BENCH_PARTS", ",".join(known)).split(",")
    runs = os.environ.get("STANDFAST_BENCH_RUNS", str(RUNS))
    if not set(known) >= set(parts):
        raise SystemExit(f"STANDFAST_BENCH_PARTS: {','.join(parts)}; choose among {', '.join(known)}")
    if not runs.isdecimal() or not int(runs):
        raise SystemExit(f"STANDFAST_BENCH_RUNS: {runs}; specify a positive number")
    if os.geteuid() != 0:
        print("beside Patroni: skipped, requires root")
        return 0
    print(
        f"PostgreSQL {find_version()} under Patroni {PATRONI_VERSION} and Standfast, on {nodes} nodes",
        "with a WAL archive" if archive == "1" else "without a WAL archive",
        flush=True,
    )
    with tempfile.TemporaryDirectory(prefix="standfast-bench-") as name:
        directory = Path(name)
        directory.chmod(0o755)
        options = LabOptions(
            directory=directory / "lab", nodes=int(nodes), start_daemons=False, corosync=True, postgresql=True
        )
        with Lab.up(options) as lab:
            comparison = Comparison(lab, directory, has_archive=archive == "1")
            for system in reversed(comparison.systems):
                system.create()
            for system in comparison.systems:
                comparison.wait_for_roles(system)
            results = [
                report_memory(comparison) if part == "memory" else report_fault(comparison, part, int(runs))
                for part in parts
            ]
    require_idle_machine()
    print(*results, sep="\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
