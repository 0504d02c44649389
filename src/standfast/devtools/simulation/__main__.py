"""`./run sim`: run whole clusters in virtual time, one for each seed, and report what happened and what went wrong."""

import argparse
import os
import signal
import sys
import time
from collections import Counter
from collections.abc import Callable, Generator, Sequence
from concurrent.futures.process import BrokenProcessPool
from contextlib import closing
from pathlib import Path
from typing import TextIO

from msgspec import json
from msgspec.structs import replace

from standfast.devtools.simulation import run
from standfast.devtools.simulation.campaign import run_seeds
from standfast.devtools.simulation.digests import describe_seed
from standfast.devtools.simulation.report import FailedSeed, Summary, as_json, format_progress, render
from standfast.linux.programs import query_program

SEEDS = 1_000
SHORTEN_S = 30  # time limit for minimizing one seed's schedule
SHORTEN_MAX = 3  # maximum number of seeds to minimize
LINE_S = 0.2  # progress interval on a terminal
QUIET_LINE_S = 30  # progress interval without a terminal


class SeedTotals:
    """Totals of the seeds run so far."""

    def __init__(self) -> None:
        self.run = 0
        self.virtual_ms = 0
        self.counts: Counter[str] = Counter()
        self.failed: list[run.Result] = []

    def add(self, result: run.Result) -> None:
        """Add one seed's result."""
        self.run += 1
        self.virtual_ms += result.virtual_ms
        self.counts.update(result.counts)
        if result.violations:
            self.failed.append(result)


def main(argv: Sequence[str], out: TextIO, err: TextIO) -> int:
    """Run the command. Return 0 without violations, 1 with violations, or 130 if interrupted."""
    parser = _parser()
    options = parser.parse_args(argv)
    seeds = options.seeds if options.seeds is not None else 1 if options.seed is not None else SEEDS
    first = options.seed if options.seed is not None else 1
    kind = run.ScenarioFamily(options.kind)
    if options.log:
        if seeds != 1:
            parser.error("--log requires a single seed; use --seed S")
        return _run_seed_and_print_log(first, kind, out)
    if options.digests:
        for seed in range(first, first + seeds):
            print(describe_seed(seed, kind), file=out, flush=True)
        return 0
    jobs = min(options.jobs or os.cpu_count() or 1, seeds)
    tally = SeedTotals()
    status = 0
    began = time.monotonic()
    try:
        _collect_seed_results(run_seeds(first, seeds, jobs, kind), seeds, tally, err)
    except KeyboardInterrupt:
        status = 128 + signal.SIGINT
        print("interrupted; results so far", file=err)
    except BrokenProcessPool:
        print(
            "standfast.devtools.simulation: a worker process was killed; try again with fewer --jobs",
            file=err,
        )
        return 1
    summary = Summary(
        first=first,
        asked=seeds,
        run=tally.run,
        virtual_ms=tally.virtual_ms,
        real_s=time.monotonic() - began,
        jobs=jobs,
        commit=_read_git_commit(),
        counts=dict(tally.counts),
    )
    breaches = tuple(_minimize_failed_seeds(tally.failed, kind, err, look_for_shorter=not status))
    summary = replace(summary, breaches=breaches)
    print(json.encode(as_json(summary)).decode() if options.json else render(summary), file=out)
    return status or int(bool(breaches))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="standfast.devtools.simulation",
        description="Simulate one cluster per seed in virtual time and check the safety and liveness rules.",
        allow_abbrev=False,
    )
    parser.add_argument(
        "--seeds",
        type=_parse_positive_int,
        metavar="N",
        help=f"how many seeds (default {SEEDS}, with --seed 1)",
    )
    parser.add_argument("--seed", type=_parse_seed, metavar="S", help="the first seed (default 1)")
    parser.add_argument(
        "--jobs", type=_parse_positive_int, metavar="J", help="processes (default: one for each CPU)"
    )
    parser.add_argument(
        "--kind",
        choices=[kind.value for kind in run.ScenarioFamily],
        default=run.ScenarioFamily.ANY.value,
        help="kind of scenario, see docs/dev/simulation.md (default: any fault)",
    )
    shape = parser.add_mutually_exclusive_group()
    shape.add_argument("--json", action="store_true", help="print the report as JSON")
    shape.add_argument("--log", action="store_true", help="with one seed: print everything that happens")
    shape.add_argument(
        "--digests", action="store_true", help="print digests of each run, to compare two commits"
    )
    return parser


def _parse_positive_int(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f'"{text}" is not a positive integer')
    return int(text)


def _parse_seed(text: str) -> int:
    if not text.isdecimal():
        raise argparse.ArgumentTypeError(f'"{text}" is not a seed; use a non-negative integer')
    return int(text)


def _run_seed_and_print_log(seed: int, kind: run.ScenarioFamily, out: TextIO) -> int:
    result = run.run_seed(seed, kind, keep_log=True)
    for line in result.log:
        print(line, file=out)
    print(f"{len(result.violations)} violations" if result.violations else "no violation", file=out)
    for violation in result.violations:
        print(violation, file=out)
    return int(bool(result.violations))


def _collect_seed_results(running: Generator[run.Result], seeds: int, tally: SeedTotals, err: TextIO) -> None:
    began = told = time.monotonic()
    live = err.isatty()
    try:
        with closing(running) as results:
            for result in results:
                tally.add(result)
                now = time.monotonic()
                if now - told >= (LINE_S if live else QUIET_LINE_S):
                    told = now
                    line = format_progress(tally.run, seeds, tally.failed, tally.virtual_ms, now - began)
                    print(f"\r\033[K{line}" if live else line, end="" if live else "\n", file=err, flush=True)
    finally:
        if live:
            print("\r\033[K", end="", file=err, flush=True)


def _minimize_failed_seeds(
    failed: list[run.Result], kind: run.ScenarioFamily, err: TextIO, *, look_for_shorter: bool
) -> list[FailedSeed]:
    breaches: list[FailedSeed] = []
    for number, result in enumerate(sorted(failed, key=lambda r: r.seed)):
        scenario = run.generate_scenario(result.seed, kind)
        length = len(scenario.schedule) + len(scenario.operations)
        breach = FailedSeed(seed=result.seed, sentences=result.violations, kind=kind, length=length)
        if look_for_shorter and number < SHORTEN_MAX:
            print(f"looking for a shorter schedule of seed {result.seed}", file=err)
            try:
                breach = replace(
                    breach, shortest=run.minimize_failing_scenario(scenario, _make_deadline_check(SHORTEN_S))
                )
            except KeyboardInterrupt:
                look_for_shorter = False
        breaches.append(breach)
    return breaches


def _make_deadline_check(seconds: float) -> Callable[[], bool]:
    until = time.monotonic() + seconds
    return lambda: time.monotonic() > until


def _read_git_commit() -> str:
    """Return the checkout's commit, or "" outside a checkout."""
    command = ["git", "-C", str(Path(__file__).parent), "describe", "--always", "--dirty", "--exclude=*"]
    return (query_program(command, timeout_s=10) or "").strip()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:], sys.stdout, sys.stderr))
