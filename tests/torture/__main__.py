"""./run torture: random operations and faults on real clusters, judged by what their servers write."""

import argparse
import itertools
import math
import random
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager
from pathlib import Path
from threading import Event

from tests.boot.diskless_site import open_diskless_site
from tests.corosync import booted, lone_node
from tests.fencing.ordinary_site import find_missing_packages
from tests.simulation.breakages import SOURCE, Breakage, breakages, broken_tree
from tests.torture.breakages import TORTURE_BREAKAGES
from tests.torture.commands.strikes import STRIKES
from tests.torture.commands.trial import PARTS
from tests.torture.diskless.trial import DisklessTrial, run_diskless_rounds
from tests.torture.hosts.impairment import FAULTS
from tests.torture.judge import Violation
from tests.torture.postgresql.workload import find_bindir
from tests.torture.seeds import open_trial, run_rounds
from tests.torture.site.scenarios import POWER_SCENARIOS, WATCHDOG_SCENARIOS
from tests.torture.trial import Interrupted
from tests.torture.workload import (
    DATABASE_KINDS,
    LEASE_WORKLOADS,
    OCF_PROVIDERS,
    PROGRAMS,
    Variant,
    list_combinations,
)

from standfast.linux import kernel_calls

PROGRESS_S = 15
MODES = {
    "services": "use scripts and processes; this is the default workload",
    "clones": "use clones, primaries, constraints and node attributes",
    "commands": "run the administration commands, compare their plans with what happens, and disturb them",
    "diskless": "boot container nodes from a boot server; reboot, roll out, partition and switch off both",
    "disks": "use fence disks and a quorum disk, and make them fail or hang",
    "endpoints": "keep a running web server from serving, and compare the status with what a client gets",
    "hosts": "impair the disk, processes, network or clock of one node, and check that no other node suffers",
    "postgresql": "use replicated PostgreSQL and a client that writes numbered rows",
    "postgresql-hangs": "like --postgresql, and make the database's disks and processes hang",
    "probe": "turn the power probe on, and cut the power more often",
    "requires-quorum": "mix services with and without requires=quorum, and change them while fencing is impossible",
    "site": "use a router, slow BMCs and default timers, and begin each round with a single fault of such a site",
    "watchdogs": "fence by watchdog leases alone, and begin each round with a fault that matters for leases",
}
OCF_KINDS = ("clones", "commands")


class Campaign:
    """Hands out consecutive seeds to the jobs and collects their results."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.interrupt = Event()
        self.violations: list[str] = []
        self.errors: list[str] = []
        self._options = options
        self._began = time.monotonic()
        self._deadline = self._began + 60 * options.minutes
        self._seeds = itertools.islice(itertools.count(options.seed), options.seeds)
        self._counts = Counter[str]()

    def run_job(self, parent: str) -> None:
        for seed in self._seeds:
            try:
                self._run_seed(seed, parent)
            except Violation as violation:
                self.violations.append(f"seed {seed}: {violation}")
                again = f"./run torture --seed {seed} --seeds 1 --rounds {self._options.rounds}"
                again += "".join(f" --{one}" for one in self._options.modes)
                again += "".join(f" --only {one}" for one in self._options.only)
                again += f' --plant "{self._options.plant.name}"' if self._options.plant else ""
                _print_lines(
                    f"seed {seed}: FAILED", *getattr(violation, "__notes__", ()), f"To repeat: {again}"
                )
            except Interrupted:
                return
            except Exception as error:  # noqa: BLE001 - the other jobs continue
                if not self.interrupt.is_set():
                    self.errors.append(f"seed {seed}: the test itself failed: {error!r}")
                    _print_lines(traceback.format_exc())
                return
            if time.monotonic() > self._deadline:
                return

    def _run_seed(self, seed: int, parent: str) -> None:
        def echo(line: str) -> None:
            if self._options.verbose:
                _print_lines(f"seed {seed}: {line}")

        modes = self._options.modes
        if "diskless" in modes:
            with open_diskless_site(2 + seed % 2) as site:
                trial = DisklessTrial(site, seed, self._counts, echo)
                run_diskless_rounds(trial, self._options.rounds, self._deadline, self.interrupt)
            _print_lines(f"seed {seed}: passed")
            return
        variant = Variant.from_seed(seed, *modes)
        _print_lines(f"seed {seed}: {variant}")
        console = not (
            variant.commands or variant.endpoints or variant.hosts or (variant.site and self._options.only)
        )  # the commands unpair and remove nodes
        with open_trial(
            seed, self._counts, self.interrupt, echo, *modes, parent=parent, console=console
        ) as trial:
            trial.parts = self._options.only
            run_rounds(trial, seed, self._options.rounds, self._counts, self._deadline)
        _print_lines(f"seed {seed}: passed")

    def describe_progress(self) -> str:
        counts, modes = self._counts, self._options.modes
        if "diskless" in modes:
            results = ", ".join(f"{name}: {count}" for name, count in sorted(counts.items()))
            return f"{(time.monotonic() - self._began) / 60:.1f} min: {results}; {len(self.violations)} violations"
        results = (
            f"{counts['acknowledged']} acknowledged commands ({counts['update']} updates),"
            f" {counts['launch'] + counts['begin-start']} server starts"
        )
        if "hosts" in modes:
            results += f", {counts['impairment']} impairments, {counts['fence']} fencings"
        if _find_mode(modes, DATABASE_KINDS):
            results += (
                f", {counts['failover']} failovers ({counts['failover on 2 nodes']} on two nodes),"
                f" {counts['called-safe']} faults called safe, {counts['switchover']} switchovers"
                f" ({counts['switchover on 2 nodes']} on two nodes), {counts['forced promotion']} forced promotions,"
                f" {counts['row']} acknowledged rows, {counts['kept slot']} kept slots,"
                f" {counts['wrong edit']} wrong edits, {counts['restore']} restores"
            )
        if "site" in modes:
            scenarios = ", ".join(
                f"{name}: {counts[f'scenario {name}']}" for name in _list_site_scenarios(modes)
            )
            results += (
                f", {counts['fence']} fencings, {counts['reset']} resets, scenarios passed ({scenarios})"
            )
        elif "watchdogs" in modes:
            results += f", {counts['lease scenario']} lease scenarios, {counts['reset']} resets"
        if "requires-quorum" in modes:
            results += (
                f", {counts['failover']} failovers without fencing, {counts['overlap']} permitted overlaps"
            )
        if "postgresql-hangs" in modes:
            results += f", {counts['hung disk']} hung disks, {counts['hung process']} hung processes"
        if "commands" in modes and "hosts" not in modes:
            strikes = ", ".join(f"{one}: {counts[one]}" for one in STRIKES)
            results += (
                f", {sum(counts[one] for one in STRIKES)} strikes ({strikes}), {counts['wrong port']} wrong ports,"
                f" {counts['bad definition']} bad definitions, {counts['remedy']} remedies"
            )
        return (
            f"{(time.monotonic() - self._began) / 60:.1f} min: {counts['round']} rounds, {counts['operation']} operations,"
            f" {results}, {counts['statement']} statements compared, {len(self.violations)} violations"
        )


def main() -> int:
    """Return 0, or 1 after a violation, 2 if the test could not run, 130 if it was interrupted."""
    options = _parse_options()
    if reason := booted.reason_against() or lone_node.reason_against("corosync"):
        print(f"torture: {reason}; run ./run torture as root", file=sys.stderr)
        return 2
    ocf, database = (_find_mode(options.modes, kinds) for kinds in (OCF_KINDS, DATABASE_KINDS))
    if ocf and not OCF_PROVIDERS.is_dir():
        print(f"torture: --{ocf} needs {OCF_PROVIDERS}; install resource-agents", file=sys.stderr)
        return 2
    if "site" in options.modes and (missing := find_missing_packages()):
        print(f"torture: --site needs more programs; install {', '.join(missing)}", file=sys.stderr)
        return 2
    if database and not find_bindir():
        print(
            f"torture: --{database} needs a PostgreSQL server; install one, or set POSTGRESQL_BINDIR",
            file=sys.stderr,
        )
        return 2
    if options.plant or ocf or database:
        kernel_calls.unshare(kernel_calls.NEW_MOUNTS)
        kernel_calls.make_mounts_private()
    if ocf:
        kernel_calls.bind_mount(PROGRAMS / "ocf", OCF_PROVIDERS)
    if options.plant:
        _plant_bug(options.plant)
    campaign = Campaign(options)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: campaign.interrupt.set())
    with _open_parent(database) as parent, ThreadPoolExecutor(options.jobs) as executor:
        jobs = [executor.submit(campaign.run_job, parent) for _ in range(options.jobs)]
        while wait(jobs, PROGRESS_S).not_done:
            _print_lines(campaign.describe_progress())
    _print_lines(*campaign.violations, *campaign.errors, campaign.describe_progress())
    return 1 if campaign.violations else 2 if campaign.errors else 130 if campaign.interrupt.is_set() else 0


def _find_mode(modes: list[str], kinds: tuple[str, ...]) -> str:
    return next((one for one in modes if one in kinds), "")


def _list_site_scenarios(modes: list[str]) -> list[str]:
    return list(WATCHDOG_SCENARIOS if "watchdogs" in modes else POWER_SCENARIOS)


@contextmanager
def _open_parent(kind: str) -> Iterator[str]:
    """Yield the directory for the clusters. PostgreSQL gets a tmpfs, because its many fsync calls are slow."""
    if kind not in DATABASE_KINDS:
        yield "/tmp"
        return
    with tempfile.TemporaryDirectory(prefix="sf-", dir="/tmp") as directory:
        kernel_calls.mount("tmpfs", Path(directory), "mode=0755")
        try:
            yield directory
        finally:
            kernel_calls.detach_mount(Path(directory))


def _plant_bug(breakage: Breakage) -> None:
    """Cover the source files with broken copies, in the private mount namespace of this process."""
    with broken_tree(breakage) as tree:
        for file in {edit.file for edit in breakage.edits}:
            kernel_calls.bind_mount(tree / "standfast" / file, SOURCE / file)


def _find_breakage(name: str) -> Breakage:
    for breakage in (*TORTURE_BREAKAGES, *breakages()):
        if breakage.name == name:
            return breakage
    raise argparse.ArgumentTypeError(f'"{name}" is not a name in a breakages.toml below tests/')


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="./run torture", description=__doc__.partition(": ")[2])
    count = _require_positive(int)
    add = parser.add_argument
    add(
        "--minutes",
        type=_require_positive(float),
        help="begin no round after this time (10; no limit with --seeds)",
    )
    add("--seed", type=int, default=random.randrange(1_000_000), help="the first seed (random)")
    add("--seeds", type=count, help="stop after this many seeds; each has a cluster of its own")
    add("--rounds", type=count, default=5, help="rounds of faults and recovery for each seed (5)")
    add("--jobs", type=count, default=1, help="seeds that run side by side (1)")
    for mode, text in MODES.items():
        add(f"--{mode}", action="append_const", dest="modes", const=mode, default=[], help=text)
    add(
        "--only",
        action="append",
        default=[],
        choices=(*PARTS, *FAULTS, *POWER_SCENARIOS | WATCHDOG_SCENARIOS),
        help="run only this part of --commands, fault of --hosts or scenario of --site; can be repeated",
    )
    add("--plant", type=_find_breakage, metavar="NAME", help="run with this bug of breakages.toml")
    add("--verbose", action="store_true", help="print the sequence as it happens")
    options = parser.parse_args()
    if "diskless" in options.modes and (len(options.modes) > 1 or options.plant):
        parser.error("--diskless does not combine with another mode or with --plant")
    if "site" in options.modes and (others := sorted(set(options.modes) - {"site", "services", "watchdogs"})):
        parser.error(f"--site does not apply to --{others[0]}")
    for part in options.only:
        needed = "commands" if part in PARTS else "hosts" if part in FAULTS else "site"
        if needed not in options.modes:
            parser.error(f"--only {part} needs --{needed}")
        if needed == "site" and part not in (known := _list_site_scenarios(options.modes)):
            parser.error(
                f"--only {part} does not apply to this kind of fencing; choose among {', '.join(known)}"
            )
        if part in PARTS and "hosts" in options.modes:
            parser.error(f"--only {part} does not apply to the rounds of --hosts")
    if "disks" in options.modes and all(one != "disks" for _, one in list_combinations(options.modes)):
        parser.error("--commands needs power fencing; add another workload for --disks")
    if "watchdogs" in options.modes and all(
        name != "watchdogs" for _, name in list_combinations(options.modes)
    ):
        parser.error(f"--watchdogs needs one of the workloads --{', --'.join(LEASE_WORKLOADS)}")
    for mode in ("requires-quorum", "watchdogs"):
        if {"hosts", mode} <= set(options.modes):
            parser.error(f"--{mode} does not apply to the rounds of --hosts")
    options.minutes = options.minutes or (math.inf if options.seeds else 10)
    return options


def _require_positive(convert: Callable[[str], float]) -> Callable[[str], float]:
    def number(text: str) -> float:
        if not 0 < convert(text) < sys.maxsize:
            raise argparse.ArgumentTypeError(f"{text} is out of range; give a positive number")
        return convert(text)

    return number


def _print_lines(*lines: str) -> None:
    print("\n".join(lines) + "\n", end="", flush=True)


if __name__ == "__main__":
    sys.exit(main())
