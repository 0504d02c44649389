"""Search every sequence of commands and faults up to a depth, and print the shortest that violates a rule."""

import argparse
import re
import sys
import time
from collections.abc import Sequence
from itertools import product

from tests.simulation.explorer.clusters import (
    DETACH_WORKLOAD,
    LAYOUTS,
    QUORUM_WORKLOADS,
    WORKLOADS,
    explain_mismatch,
)
from tests.simulation.explorer.remedies import list_remedies
from tests.simulation.explorer.search import THEMES, Search, Violation, take_step
from tests.simulation.explorer.steps import list_steps
from tests.simulation.explorer.world import ExploredWorld

from standfast.alerting.problem_text import describe_remedy

COMMAND = "./run sim --explore"


def main(argv: Sequence[str]) -> int:
    """Return 0 if all rules hold, 1 after a violation, and 2 for a wrong argument."""
    parser = argparse.ArgumentParser(prog=COMMAND, description=__doc__, allow_abbrev=False)
    parser.add_argument("--layout", nargs="+", choices=LAYOUTS, default=LAYOUTS, help="default: each")
    workloads = (*WORKLOADS, *QUORUM_WORKLOADS, DETACH_WORKLOAD)
    parser.add_argument("--workload", nargs="+", choices=workloads, default=workloads, help="default: each")
    parser.add_argument("--theme", nargs="+", choices=THEMES, default=["all"], help="default: all")
    parser.add_argument("--depth", type=int, default=2, help="the number of steps (default: 2)")
    parser.add_argument("--keep-going", action="store_true", help="print each distinct violation")
    parser.add_argument("--replay", metavar="STEPS", help="trace these steps, separated by semicolons")
    options = parser.parse_args(argv)
    if options.depth < 1:
        parser.error("--depth must be at least 1")
    mismatches = [explain_mismatch(*cluster) for cluster in product(options.layout, options.workload)]
    if all(mismatches):
        parser.error(mismatches[0])
    if options.replay is not None:
        if len(options.layout) > 1 or len(options.workload) > 1:
            parser.error("--replay needs one --layout and one --workload")
        steps = [" ".join(step.split()) for step in options.replay.split(";") if step.strip()]
        return _replay_steps(*options.layout, *options.workload, steps)
    searches = product(options.layout, options.workload, options.theme)
    return max(
        _run_search(layout, workload, theme, options)
        for layout, workload, theme in searches
        if not explain_mismatch(layout, workload)
    )


def _run_search(layout: str, workload: str, theme: str, options: argparse.Namespace) -> int:
    search, printed, began_s = Search(layout, workload, theme), set(), time.process_time()
    for violation in search.find_violations(options.depth):
        if (kind := re.sub(r"node\d", "", violation.text)) not in printed:
            printed.add(kind)
            _print_violation(layout, workload, violation)
        if not options.keep_going:
            break
    print(
        f"{layout} {workload} {theme}, depth {options.depth}: {'FAILED' if printed else 'passed'}, "
        f"{len(search.states)} states, {search.step_count} steps, {time.process_time() - began_s:.1f} CPU seconds",
        flush=True,
    )
    return int(bool(printed))


def _replay_steps(layout: str, workload: str, steps: list[str]) -> int:
    world, violation = ExploredWorld(layout, workload), None
    _print_state(world)
    for step in steps:
        if step not in (possible := sorted({*list_steps(world), *list_remedies(world)})):
            print(f'"{step}" is not possible here; use one of: {"; ".join(possible)}', file=sys.stderr)
            return 2
        world, violation = take_step(world, step)
        print(step, *world.lines, sep="\n    ")
        _print_state(world)
        if violation:
            break
    if violation := violation or Search(layout, workload, "all").check_recovery(world):
        _print_violation(layout, workload, violation)
    return int(bool(violation))


def _print_state(world: ExploredWorld) -> None:
    hosts = world.locate_services().items()
    print("  running:", ", ".join(f"{name} on {host.name}" for name, host in hosts if host) or "nothing")
    for problem in world.problems:
        print(
            "  status:", "; ".join(filter(None, (problem.headline, problem.cause, describe_remedy(problem))))
        )


def _print_violation(layout: str, workload: str, violation: Violation) -> None:
    print(violation.text)
    print(
        f"  {COMMAND} --layout {layout} --workload {workload} --replay '{'; '.join(violation.path)}'",
        flush=True,
    )


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
