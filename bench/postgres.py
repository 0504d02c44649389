"""Compare the write outages and the memory of replicated PostgreSQL under Patroni and Standfast. Requires root.

`STANDFAST_BENCH_PARTS=switchover,dirty,kill,crash,node,probe,memory,unfenced,stall` selects parts.
`STANDFAST_BENCH_RUNS` sets the runs of each fault.
`STANDFAST_BENCH_NODES=2` uses two nodes, and `STANDFAST_BENCH_ARCHIVE=1` adds a WAL archive.
"""

import itertools
import os
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from statistics import median

from bench.machines.idleness import require_idle_machine
from bench.machines.node_memory import read_memory
from bench.machines.usage import is_corosync, processes, usage
from bench.managers.databases import (
    PATRONI_VERSION,
    WAIT_S,
    PatroniDatabase,
    StandfastDatabase,
    TunedPatroniDatabase,
    list_nodes,
)
from bench.managers.manager import must

from standfast.devtools.demos.demo_output import wait_until
from standfast.devtools.demos.row_writer import build_psql_command
from standfast.lab.cluster import Lab, LabOptions
from standfast.lab.postgresql import find_version

RUNS = 3
SWITCHOVER_RUNS = 9
STALLS_S = (2, 3, 5, 10, 17, 22, 32)
SETTLE_S = 3  # after a stall, for a failover that it has triggered
UNFENCED_PARTS = ("unfenced", "stall")  # these get a lab without a fence device
LOOP_WAIT_S = 10  # Patroni's default; the faults are spread evenly over its loop
STEADY_ROWS = 50  # acknowledged before and after each fault
FAULTS = {
    "switchover": "switchover",
    "dirty": "switchover with 200 MB of dirty pages",
    "kill": "PostgreSQL is killed",
    "crash": "PostgreSQL is killed after 200 MB of writes",
    "node": "power loss",
    "probe": "power loss, with the power probe",
    "unfenced": "power loss, without a fence device",
}
# About 200 MB. It needs larger buffers than the default, and a WAL size that causes no checkpoint.
BALLAST = "drop table if exists ballast; create table ballast as select repeat('x', 1000) from generate_series(1, 180000)"
VIRTUAL_IP = "virtual IP"

Database = PatroniDatabase | StandfastDatabase


@contextmanager
def run_client(lab: Lab, hosts: str, options: str, table: str) -> Iterator[Callable[[], dict[str, float]]]:
    """Run row_client.py, and yield a function that returns the time of each acknowledged row by its number."""
    conninfo = f"host={hosts} gssencmode=disable {build_psql_command(hosts, options)[-1]}"
    words = (
        sys.executable,
        "-c",
        (Path(__file__).parent / "managers/row_client.py").read_text(),
        conninfo,
        table,
    )
    with (
        tempfile.NamedTemporaryFile() as log,
        closing(lab.core.start(words, stdin=log.fileno(), stdout=log.fileno(), stderr=sys.stderr.fileno())),
    ):

        def read_rows() -> dict[str, float]:
            lines = Path(log.name).read_text().split("\n")[:-1]
            return {number: float(at_s) for number, at_s in map(str.split, lines)}

        yield read_rows


class Comparison:
    """Both systems on one lab. The measurements return the outage in seconds, by client."""

    def __init__(self, lab: Lab, directory: Path, *, has_archive: bool, has_fencing: bool) -> None:
        self.lab = lab
        theirs, tuned, ours = (directory / f"archive{n}" if has_archive else None for n in (1, 2, 3))
        self.patroni = PatroniDatabase(lab, directory / "patroni", theirs)
        self.standfast = StandfastDatabase(lab, ours, has_fencing=has_fencing)
        self.systems: list[Database] = [self.patroni, self.standfast]
        if not has_fencing:
            self.systems.insert(1, TunedPatroniDatabase(lab, directory / "tuned", tuned))
        nodes = ",".join(list_nodes(lab))
        self._clients = {
            system.name: (nodes, f"port={system.port} target_session_attrs=read-write")
            for system in self.systems
        } | {VIRTUAL_IP: (lab.network.service_address, "")}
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
        """Request a switchover to a synchronous standby, for one client at a time, since reconnecting takes CPU time."""
        outages: dict[str, float] = {}
        for client in self._clients:
            system = self.patroni if client == self.patroni.name else self.standfast
            if is_dirty:
                self._run_after_checkpoint(system, BALLAST)
            outages |= self._measure(
                [client], partial(system.switch_over, *self.wait_for_roles(system)), phase_s
            )
        return outages

    def measure_kill(self, phase_s: float, *, is_dirty: bool = False) -> dict[str, float]:
        """Kill the primary's postmaster and its children, in one system after the other."""
        outages: dict[str, float] = {}
        for system in self.systems:
            self._run_after_checkpoint(system, BALLAST if is_dirty else "select")
            node = self.lab.node(self.wait_for_roles(system)[0])
            script = (  # a child can exit by itself once the postmaster is gone
                f"pid=$(head -1 {system.data}/postmaster.pid); children=$(ps -o pid= --ppid $pid); "
                "kill -KILL $pid && { kill -KILL $children || true; }"
            )
            clients = [system.name, VIRTUAL_IP] if system is self.standfast else [system.name]
            outages |= self._measure(clients, partial(must, node, ("sh", "-c", script)), phase_s)
        return outages

    def measure_node(self, phase_s: float, *, has_probe: bool = False) -> dict[str, float]:
        """Turn the power probe on or off, and measure a power loss."""
        self.wait_for_roles(self.standfast)  # the previous victim may still be starting
        self.standfast.set_power_probe(self._bring_back, is_on=has_probe)
        return self.measure_power_loss(phase_s)

    def measure_power_loss(self, phase_s: float) -> dict[str, float]:
        """Cut the power of the node that has all primaries."""
        victim = self._gather_primaries()
        outages = self._measure(list(self._clients), partial(self.lab.kill, victim), phase_s)
        self._bring_back(victim)
        return outages

    def _bring_back(self, node: str) -> None:
        self.lab.power_on(node)
        for system in self.systems:
            system.start(node)

    def measure_stalls(self) -> Iterator[str]:
        """Suspend the primaries' node for longer and longer, and yield when each system has begun a new timeline."""

        def read_timeline(system: Database) -> str:
            self.wait_for_roles(system)
            return self._query(system.name, "select left(pg_walfile_name(pg_current_wal_lsn()), 8)")

        victim = self._gather_primaries()
        timelines = {system: read_timeline(system) for system in self.systems}
        for survived_s, stall_s in itertools.pairwise((0, *STALLS_S)):
            if not timelines:
                return
            print(f"  stall of {stall_s} s; load {os.getloadavg()[0]:.1f}", flush=True)
            self.lab.freeze(victim)
            time.sleep(stall_s)
            self.lab.thaw(victim)
            time.sleep(SETTLE_S)
            for system in [system for system in timelines if read_timeline(system) != timelines[system]]:
                del timelines[system]
                yield f"{system.name} survives {survived_s} s, but not {stall_s} s"
        yield from (f"{system.name} survives {STALLS_S[-1]} s" for system in timelines)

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

    def _gather_primaries(self) -> str:
        """Move all primaries to one node, and return it. Patroni switches over only to its synchronous standby."""
        while True:
            roles = {system: self.wait_for_roles(system) for system in self.systems}
            patronis = [pair for system, pair in roles.items() if system is not self.standfast]
            node = next(node for node in patronis[0] if node in patronis[-1])
            if all(primary == node for primary, _ in roles.values()):
                return node
            for system, (primary, _) in roles.items():
                if primary != node:
                    system.switch_over(primary, node)

    def _query(self, client: str, sql: str) -> str:
        return must(self.lab.core, (*build_psql_command(*self._clients[client]), "-c", sql))

    def _measure(
        self, clients: Sequence[str], cause_fault: Callable[[], object], phase_s: float
    ) -> dict[str, float]:
        """Return the longest time between two acknowledgements, and check that no acknowledged row is lost."""
        tables = {name: next(self._tables) for name in clients}
        readers: dict[str, Callable[[], dict[str, float]]] = {}

        def wait_for_rows() -> None:
            wanted = {read: len(read()) + STEADY_ROWS for read in readers.values()}
            wait_until(
                "rows are acknowledged",
                lambda: all(len(read()) >= count for read, count in wanted.items()),
                timeout_s=WAIT_S,
                pause_s=0.2,
            )

        with ExitStack() as stack:
            for name, table in tables.items():
                self._query(name, f"create table {table} (n int primary key)")
                hosts, options = self._clients[name]
                readers[name] = stack.enter_context(run_client(self.lab, hosts, options, table))
            wait_for_rows()
            time.sleep(phase_s if self.patroni.name in clients else 0)
            cause_fault()
            wait_for_rows()
            rows = {name: read() for name, read in readers.items()}
        for name, table in tables.items():
            missing = rows[name].keys() - self._query(name, f"table {table}").split()
            assert not missing, f"{name} has lost the acknowledged rows {sorted(missing)}"
        return {
            name: max(after_s - before_s for before_s, after_s in itertools.pairwise(times.values()))
            for name, times in rows.items()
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
        "unfenced": comparison.measure_power_loss,
    }
    results = []
    for run in range(runs):
        results.append(measures[fault](LOOP_WAIT_S * (run + 0.5) / runs))
        outages = ", ".join(f"{name} {outage_s:.2f} s" for name, outage_s in results[-1].items())
        print(f"  {fault} {run + 1} of {runs}: {outages}; load {os.getloadavg()[0]:.1f}", flush=True)
    medians = {name: median(result[name] for result in results) for name in results[0]}
    theirs = medians.pop(PatroniDatabase.name)
    others = (f"{name} {outage_s:.2f} s, ratio {outage_s / theirs:.2f}" for name, outage_s in medians.items())
    return f"{FAULTS[fault]}: Patroni {theirs:.2f} s; {'; '.join(others)}"


def report_memory(comparison: Comparison) -> str:
    """Print the memory of each part, without PostgreSQL, and return the totals."""
    totals = []
    for system in comparison.systems:
        parts = comparison.measure_memory(system)
        totals.append(sum(parts.values()))
        print(f"  {system.name}: {', '.join(f'{part} {size:.0f} MB' for part, size in parts.items())}")
    theirs, ours = totals
    node = comparison.lab.node(list_nodes(comparison.lab)[0])
    corosync = read_memory(lambda script: must(node, ("sh", "-c", script)), processes(node, is_corosync))
    return (
        f"memory: Patroni {theirs:.0f} MB, Standfast {ours:.0f} MB, ratio {ours / theirs:.2f}; "
        f"corosync's memory was {'locked' if corosync.is_locked else 'not locked'}"
    )


def report_part(comparison: Comparison, part: str, runs: int) -> str:
    """Measure one part, and return its result. With 0 `runs`, a fault has its default number."""
    if part == "memory":
        return report_memory(comparison)
    if part == "stall":
        return f"stall of the primary's node: {'; '.join(comparison.measure_stalls())}"
    return report_fault(comparison, part, runs or (SWITCHOVER_RUNS if part == "switchover" else RUNS))


@contextmanager
def open_comparison(nodes: int, *, has_archive: bool, has_fencing: bool) -> Iterator[Comparison]:
    """Yield a new lab in which all systems are healthy."""
    with tempfile.TemporaryDirectory(prefix="standfast-bench-") as name:
        directory = Path(name)
        directory.chmod(0o755)
        options = LabOptions(
            directory=directory / "lab", nodes=nodes, start_daemons=False, corosync=True, postgresql=True
        )
        with Lab.up(options) as lab:
            comparison = Comparison(lab, directory, has_archive=has_archive, has_fencing=has_fencing)
            for system in (comparison.standfast, *comparison.systems[:-1]):
                system.create()
            for system in comparison.systems:
                comparison.wait_for_roles(system)
            yield comparison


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
    omitted = () if nodes == "3" else ("node", "probe", *UNFENCED_PARTS)
    known = [part for part in (*FAULTS, "memory", "stall") if part not in omitted]
    parts = os.environ.get("STANDFAST_BENCH_PARTS", ",".join(known)).split(",")
    runs = os.environ.get("STANDFAST_BENCH_RUNS", "")
    if not set(known) >= set(parts):
        raise SystemExit(f"STANDFAST_BENCH_PARTS: {','.join(parts)}; choose among {', '.join(known)}")
    if runs and not (runs.isdecimal() and int(runs)):
        raise SystemExit(f"STANDFAST_BENCH_RUNS: {runs}; specify a positive number")
    if os.geteuid() != 0:
        print("beside Patroni: skipped, requires root")
        return 0
    print(
        f"PostgreSQL {find_version()} under Patroni {PATRONI_VERSION} and Standfast, on {nodes} nodes",
        "with a WAL archive" if archive == "1" else "without a WAL archive",
        flush=True,
    )
    results = []
    for has_fencing in (True, False):
        if selected := [part for part in parts if (part not in UNFENCED_PARTS) == has_fencing]:
            with open_comparison(
                int(nodes), has_archive=archive == "1", has_fencing=has_fencing
            ) as comparison:
                for part in selected:
                    results.append(report_part(comparison, part, int(runs or 0)))
                    print(f"  {results[-1]}", flush=True)
    require_idle_machine()
    print(*results, sep="\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
