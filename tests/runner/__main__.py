"""./run test: runs one tier after the other, repeats timeouts alone, and ends with an explanation of each failure."""

import argparse
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

import pytest
from tests.runner.failures import Failure, count_skipped, format_repeat_command, read_failures
from tests.runner.session import run_pytest
from tests.support.tiers import EXTENDED_TIERS, TIERS

CORES = min(len(os.sched_getaffinity(0)), 4)
WORKERS = {
    "default": CORES,
    "computing": CORES,
    "system": 2 * CORES,  # labs mostly wait
    "timing": CORES,
    "long": CORES,
    "machines": 0,  # pytest itself runs the tests
}
REPEATS_MAX = 5  # in one phase; more timeouts than this are not bad luck


class Run:
    """The phases of one `./run test`. A phase is one run of pytest, with its own report directory."""

    def __init__(self, directory: Path, arguments: Sequence[str]) -> None:
        self.directory = directory
        self.arguments = arguments
        self.statuses: list[int] = []
        self.explanations: list[str] = []
        self.verdicts: list[str] = []
        self.is_stopped = False

    def run_phase(self, name: str, tiers: Sequence[str], workers: int) -> None:
        """Run the tests of these tiers. In a whole tier of CI, repeat those that only timed out."""
        began = time.monotonic()
        options = [*(f"--tier={tier}" for tier in tiers), f"-n{workers}", "--dist=loadgroup"]
        options.append("--max-worker-restart=0")  # a new worker would repeat the test that crashed
        status, failures = self._run_pytest(name, [*options, *self.arguments])
        tests = {one.test: [other for other in failures if other.test == one.test] for one in failures}
        timeouts = [test for test, found in tests.items() if all(one.is_timeout for one in found)]
        may_repeat = name in {"default", *EXTENDED_TIERS} and len(timeouts) <= REPEATS_MAX
        flaky = 0
        for number, (test, found) in enumerate(tests.items(), 1):
            verdict = "FAILED"
            if may_repeat and test in timeouts and not self.is_stopped:
                repetition = f"{name}/repeat-{number}"
                repeated, again = self._run_pytest(repetition, [*self.arguments, "-n0", test])
                found.extend(again)
                if again:
                    verdict = "FAILED (also when repeated alone)"
                elif not repeated and not count_skipped(self.directory / repetition):
                    verdict, flaky = "FLAKY (timed out, then passed alone)", flaky + 1
            self.explanations += (f"\n=== {verdict}: {test}\n{one.explanation}" for one in found)
            self.verdicts.append(f"{verdict}: {format_repeat_command(test)}")
        if flaky and flaky == len(tests):
            status = 0
        self.statuses.append(status)
        outcome = "stopped early" if self.is_stopped else {0: "passed", 1: "failed", 5: "no tests"}[status]
        minutes, seconds = divmod(round(time.monotonic() - began), 60)
        self.verdicts.append(f"{name}: {outcome} in {minutes}:{seconds:02}")

    def _run_pytest(self, name: str, arguments: Sequence[str]) -> tuple[int, list[Failure]]:
        directory = self.directory / name
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        reports = (f"--report-directory={directory}", f"--junit-xml={directory}/junit.xml")
        status = run_pytest(("--tb=short", "-rs", *reports, *arguments))
        self.is_stopped = status not in {0, 1, 5} or count_skipped(directory) is None
        return status or int(self.is_stopped), read_failures(directory)


def parse_options(argv: Sequence[str]) -> tuple[argparse.Namespace, list[str]]:
    """Return the runner's options, and the arguments for pytest."""
    parser = argparse.ArgumentParser("./run test", "see ./run --help", add_help=False, allow_abbrev=False)
    parser.add_argument("--build-directory", type=Path, default=Path("build"))
    for flag in (
        "--ignore",
        "--ignore-glob",
        "--deselect",
        "--basetemp",
        "-k",
    ):  # their values can look like paths
        prefix = flag if flag == "-k" else f"{flag}="
        parser.add_argument(flag, dest="forwarded", action="append", default=[], type=prefix.__add__)
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--tier", dest="tiers", action="append", choices=TIERS)
    groups = {"--extended": EXTENDED_TIERS, "--long": ("long",), "--all": TIERS[:-1], "--machines": TIERS}
    for flag, tiers in groups.items():
        choice.add_argument(flag, dest="tiers", action="store_const", const=tiers)
    options, arguments = parser.parse_known_args(argv)
    options.has_paths = any(
        one[:1] != "-" and ("/" in one or one.endswith(".py") or one in {".", "src", "tests"})
        for one in arguments
    )
    return options, [*options.forwarded, *arguments]


def main(argv: Sequence[str]) -> int:
    """Run the tests, print the summary, and return the first failing exit status of pytest."""
    options, arguments = parse_options(argv)
    is_ci = os.environ.get("CI") == "true"
    directory = options.build_directory / ("ci" if is_ci else "test")
    directory.mkdir(parents=True, exist_ok=True)
    run = Run(directory if is_ci else Path(tempfile.mkdtemp(prefix="", dir=directory)), arguments)
    if options.has_paths:
        run.run_phase("named", options.tiers or (), 0)
    else:
        for tier in options.tiers or ("default",):
            if not run.is_stopped:
                print(f"\nrun: the {tier} tier", flush=True)
                run.run_phase(tier, (tier,), WORKERS[tier])
    for name, lines in (("explanations", run.explanations), ("verdicts", ["", *run.verdicts])):
        text = "".join(f"{line}\n" for line in lines)
        sys.stdout.write(text)
        with (run.directory / f"{name}.txt").open("a") as file:  # .ci/run ends with those of all its runs
            file.write(text)
    if not (is_ci or run.explanations):
        shutil.rmtree(run.directory)
    # With -k, some tiers have no tests.
    statuses = [
        one for one in run.statuses if is_ci or one != pytest.ExitCode.NO_TESTS_COLLECTED
    ] or run.statuses
    return next(filter(None, statuses), 0)


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except pytest.UsageError as error:
        sys.exit(f"run: {error}")
