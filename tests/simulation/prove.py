"""Look for the seed with which the simulator finds each breakage; see docs/dev/simulation.md.

    .venv/bin/python -m tests.simulation.prove [--seeds N] [--keep] [NAME...]

Without a name all breakages are tried. --keep stores the shortest schedule for the tests.
"""

import argparse
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack
from pathlib import Path

from msgspec.structs import replace
from tests.simulation.breakages import Breakage, breakages, broken_tree, run_broken, without
from tests.simulation.broken_run import Found, Order
from tests.simulation.schedules import keep, path_of, regression_of

from standfast.devtools.simulation.run import ScenarioFamily
from standfast.devtools.simulation.scenario import Scenario, Scheduled
from standfast.devtools.simulation.shortening import minimize_schedule

VARIANTS = 200


def main(argv: Sequence[str]) -> int:
    """Try the breakages; the exit status is that of success when all that can be found are found."""
    parser = argparse.ArgumentParser(prog="tests.simulation.prove", allow_abbrev=False)
    parser.add_argument("names", nargs="*", metavar="NAME")
    parser.add_argument("--seeds", type=int, default=3_000)
    parser.add_argument("--first", type=int, default=1)
    parser.add_argument("--jobs", type=int, default=2)
    parser.add_argument("--shorten", type=float, default=0, metavar="S")
    parser.add_argument("--random", action="store_true", help="also try the seeds that draw no scene")
    parser.add_argument(
        "--keep", action="store_true", help="store the schedules that are found for the tests"
    )
    options = parser.parse_args(argv)
    known = {b.name: b for b in breakages()}
    unknown = [name for name in options.names if name not in known]
    if unknown:
        parser.error(f'breakages.toml has no breakage "{unknown[0]}"')
    chosen = [known[name] for name in options.names] or list(known.values())
    missed = 0
    with ThreadPoolExecutor(options.jobs) as executor:
        tries = {
            executor.submit(
                _try,
                b,
                [known[n] for n in b.together],
                range(options.first, options.first + options.seeds),
                options.shorten,
                at_random=options.random,
            ): b
            for b in chosen
        }
        for future in as_completed(tries):
            breakage, found = tries[future], future.result()
            missed += found.scenario is None and not breakage.guarded
            _tell(breakage, found, options.seeds)
            if options.keep and found.scenario is not None:
                keep(breakage, found)
    return int(bool(missed))


def _try(
    breakage: Breakage, parts: list[Breakage], seeds: range, shorten_s: float, *, at_random: bool
) -> Found:
    """Look for a scenario that the breakage breaks and the core passes; if it has parts, one that needs all of them."""
    with ExitStack() as stack:
        tree = stack.enter_context(broken_tree(breakage))
        others = [stack.enter_context(broken_tree(without(breakage, part, parts))) for part in parts]
        others.append(stack.enter_context(broken_tree(Breakage(name="the core as it is"))))
        variants = _vary_stored_schedule(breakage)
        while (
            found := run_broken(tree, Order(tree=str(tree), scenarios=variants, rule=breakage.rule))
        ).scenario is not None:
            if not any(_run(other, found.scenario).violations for other in others):
                return found
            variants = variants[variants.index(found.scenario) + 1 :]
        while seeds:
            order = Order(
                tree=str(tree),
                first=seeds.start,
                count=len(seeds),
                scenes=breakage.scenes,
                at_random=at_random
                or breakage.kind
                in (
                    ScenarioFamily.OPERATIONS,
                    ScenarioFamily.STRUCTURE,
                    ScenarioFamily.CLONES,
                    ScenarioFamily.STOP,
                    ScenarioFamily.REPLICATION,
                    ScenarioFamily.DETACH,
                    ScenarioFamily.REQUIRES,
                ),
                rule=breakage.rule,
                kind=breakage.kind,
                shorten_s=0 if parts else shorten_s,
            )
            found = run_broken(tree, order)
            if found.scenario is None:
                return found
            if not any(_run(other, found.scenario).violations for other in others):
                return _shortened(found.scenario, tree, others, shorten_s) if parts else found
            seeds = seeds[found.scenario.seed - seeds.start + 1 :]
    return Found()


def _vary_stored_schedule(breakage: Breakage) -> tuple[Scenario, ...]:
    """Return the stored schedule with its own seed and with others, which is much cheaper to try than a new search."""
    if not path_of(breakage).exists():
        return ()
    stored = regression_of(breakage).scenario
    return stored, *(replace(stored, seed=seed) for seed in range(1, VARIANTS))


def _run(tree: Path, scenario: Scenario) -> Found:
    return run_broken(tree, Order(tree=str(tree), scenarios=(scenario,)))


def _shortened(scenario: Scenario, tree: Path, others: list[Path], seconds: float) -> Found:
    until = time.monotonic() + seconds

    def shows(schedule: tuple[Scheduled, ...]) -> bool:
        candidate = replace(scenario, schedule=schedule)
        if not _run(tree, candidate).violations:
            return False
        return not any(_run(other, candidate).violations for other in others)

    schedule = minimize_schedule(scenario.schedule, shows, lambda: time.monotonic() > until)
    return _run(tree, replace(scenario, schedule=schedule))


def _tell(breakage: Breakage, found: Found, seeds: int) -> None:
    if found.scenario is None:
        print(f"{breakage.name:60} NOT FOUND in {seeds}", flush=True)
    else:
        length = len(found.scenario.schedule) + len(found.scenario.operations)
        print(
            f"{breakage.name:60} {found.scenario.seed:6d} ({length}) {found.violations[0]}",
            flush=True,
        )


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
