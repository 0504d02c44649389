"""The last result of each slow test file, a pytest plugin that records it, and the check before a release.

A result counts only if its commit is an ancestor of HEAD. CI does not enforce that, because a rebase replaces the
commits that have not been pushed: such a file is run again first, and the release check refuses it until then.

The record also has a row for each whole tier that `./run fresh` has run, with a name such as `debian13:system`.
"""

import argparse
import fcntl
import os
import subprocess
import sys
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from collections.abc import Set as AbstractSet
from datetime import UTC, datetime
from pathlib import Path

import pytest
from msgspec import Struct, structs
from tests.support.tiers import SLOW_TIERS, find_file_tiers, get_directory_tier

RECORD = "tests/slow-results.txt"
HEADER = "# Written by ./run test: file, result, commit (+: with uncommitted changes), time (UTC), seconds\n"
OUTCOMES = ("failed", "never", "skipped", "passed")  # the most urgent first
COMMIT_DIGITS = 8


class Result(Struct, frozen=True):
    """How the slow tests of one file, or a tier on a fresh system, last ended."""

    outcome: str = "never"
    commit: str = "-"
    time: str = "-"
    seconds: int = 0

    def is_from(self, commits: AbstractSet[str]) -> bool:
        """Return whether the tests ran at one of the commits, as `list_commits` returns them."""
        return self.commit[:COMMIT_DIGITS] in commits


def run_git(root: Path, *words: str) -> str:
    """Return the output of a git command, which is empty outside a repository."""
    return subprocess.run(("git", *words), cwd=root, capture_output=True, text=True, check=False).stdout


def list_commits(root: Path, revisions: str) -> set[str]:
    """Return the abbreviated commits of a revision range."""
    return {commit[:COMMIT_DIGITS] for commit in run_git(root, "rev-list", revisions).split()}


def _read_record(root: Path) -> dict[str, Result]:
    """Return all rows of the record, by name."""
    record, recorded = root / RECORD, {}
    text = record.read_text(encoding="utf-8-sig", errors="replace") if record.exists() else ""
    for number, line in enumerate(text.splitlines(), 1):
        match line.partition("#")[0].split():
            case []:
                pass
            case [file, outcome, commit, time, seconds] if outcome in OUTCOMES and seconds.isdecimal():
                if time >= recorded.get(file, Result()).time:  # a merge can leave two rows
                    recorded[file] = Result(outcome, commit, time, int(seconds[:9]))
            case _:
                raise pytest.UsageError(f"{RECORD}:{number}: not a valid result; delete the line")
    return recorded


def read_results(root: Path) -> dict[str, Result]:
    """Return the result of every file that has slow tests, in the order in which they should run next."""
    recorded = _read_record(root)
    paths = (path for top in ("src", "tests") for path in (root / top).rglob("test_*.py"))
    files = [str(path.relative_to(root)) for path in paths if find_file_tiers(path, root) & {*SLOW_TIERS}]
    history = list_commits(root, "HEAD")

    def rank_staleness(file: str) -> tuple[object, ...]:
        result = recorded.get(file, Result())
        outcome = result.outcome if result.outcome == "failed" or result.is_from(history) else "never"
        return OUTCOMES.index(outcome), result.time, needs_whole_host(root, file), file

    return {file: recorded.get(file, Result()) for file in sorted(files, key=rank_staleness)}


def read_tier_results(root: Path) -> dict[str, Result]:
    """Return the result of every tier that has run on a fresh system."""
    return {name: result for name, result in _read_record(root).items() if ":" in name}


def needs_whole_host(root: Path, file: str) -> bool:
    """Return whether a test file must run alone."""
    return get_directory_tier(root / file, root) == "machines"


def write_result(root: Path, subject: str, outcome: str, commit: str, seconds: float) -> None:
    """Replace the result of a file or tier, and drop those of files that no longer have slow tests."""
    result = Result(outcome, commit, f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S}", round(seconds))
    with Path(__file__).open("rb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        results = read_results(root) | read_tier_results(root)
        if ":" in subject:
            results.setdefault(subject, Result())
        if subject in results and (outcome != "skipped" or results[subject].outcome == "never"):
            if outcome == "failed":  # an early failure does not tell how long the tests take
                result = structs.replace(result, seconds=max(result.seconds, results[subject].seconds))
            results[subject] = result
            rows = (
                f"{name:64} {one.outcome:7} {one.commit:9} {one.time:19} {one.seconds:5}\n"
                for name, one in sorted(results.items())
            )
            draft = root / f"{RECORD}.new"
            draft.write_text(HEADER + "".join(rows))
            draft.replace(root / RECORD)


def describe_commit(root: Path) -> str:
    """Return the abbreviated commit of a checkout, with a plus sign if anything but the record has changed."""
    is_changed = bool(run_git(root, "status", "--porcelain", "--", ".", f":!{RECORD}"))
    return (run_git(root, "rev-parse", f"--short={COMMIT_DIGITS}", "HEAD").strip() or "-") + "+" * is_changed


def find_release_obstacles(root: Path, release: str) -> Iterator[str]:
    """Yield each slow test file or tier that lacks a pass at an ancestor of HEAD after the given release, and why."""
    history, recent = list_commits(root, "HEAD"), list_commits(root, f"{release}..HEAD")
    for file, result in (read_results(root) | read_tier_results(root)).items():
        if result.outcome != "passed":
            yield f"{file}: no pass is recorded ({result.outcome})"
        elif not result.is_from(history):
            yield f"{file}: passed at {result.commit}, which is not an ancestor of HEAD"
        elif not result.is_from(recent):
            yield f"{file}: has not passed since the release {release}"


class ResultRecorder:
    """Records a file at its first failure and after its last test, so that an interruption loses nothing."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._commit = describe_commit(root)
        self._remaining: Counter[str] = Counter()
        self._outcomes: defaultdict[str, set[str]] = defaultdict(set)
        self._seconds: Counter[str] = Counter()

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Count the tests of a serial run."""
        self._remaining = Counter(_get_file(item.nodeid) for item in session.items)

    def pytest_xdist_node_collection_finished(self, ids: Sequence[str]) -> None:
        """Count the tests of a parallel run. Every worker reports all of them."""
        self._remaining = self._remaining or Counter(map(_get_file, ids))

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if not report.passed:
            self._record(_get_file(report.nodeid), report.outcome)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        file = _get_file(report.nodeid)
        self._outcomes[file].add(report.outcome)
        self._seconds[file] += report.duration
        self._remaining[file] -= report.when == "teardown"
        if report.failed or self._remaining[file] == 0:
            self._record(file, min(self._outcomes[file], key=OUTCOMES.index))

    def _record(self, file: str, outcome: str) -> None:
        write_result(self._root, file, outcome, self._commit, self._seconds[file])


def pytest_configure(config: pytest.Config) -> None:
    """Register the recorder if this run executes whole files of a slow tier."""
    options, root = config.option, config.rootpath
    if hasattr(config, "workerinput") or not {*options.tier} & {*SLOW_TIERS}:
        return
    _read_record(root)  # refuses a damaged record before any test runs
    is_partial = (
        options.keyword or options.markexpr or options.deselect or any("::" in one for one in config.args)
    )
    if not (is_partial or options.setuponly or options.setupplan) and os.access(root / "tests", os.W_OK):
        config.pluginmanager.register(ResultRecorder(root))


def _get_file(nodeid: str) -> str:
    return nodeid.partition("::")[0]


def main() -> None:
    """Exit with the files that have not passed since a release, if there are any."""
    parser = argparse.ArgumentParser("python -m tests.runner.slow_results", description=main.__doc__)
    parser.add_argument("release", help="the commit of the last release")
    root, release = Path.cwd(), parser.parse_args().release
    if not list_commits(root, release):
        parser.error(f"unknown commit {release}")
    try:
        obstacles = [*find_release_obstacles(root, release)]
    except pytest.UsageError as error:
        sys.exit(str(error))
    if obstacles:
        remedy = (
            "run a file with: ./run test --stalest MINUTES; a tier with: ./run fresh RELEASE test --tier NAME"
        )
        sys.exit("\n".join([*obstacles, remedy]))


if __name__ == "__main__":
    main()
