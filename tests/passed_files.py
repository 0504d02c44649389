"""A pytest plugin that makes `./run test --machines` resumable.

It records the commit at which each test file last passed completely, and leaves out the files that have passed at the
current commit. A file that the command line names always runs. With uncommitted changes, the record is not used.
"""

import subprocess
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import pytest

_PASSED = pytest.StashKey[frozenset[str]]()


def read_record(record: Path) -> dict[str, str]:
    """Return the commit at which each file last passed. A line of the record is a commit and a file."""
    rows = record.read_text(errors="replace").splitlines() if record.exists() else []
    return {file: commit for commit, _, file in (row.partition(" ") for row in rows)}


def find_clean_commit(checkout: Path) -> str | None:
    """Return the checkout's commit, or None if it has uncommitted changes or is not a Git repository."""

    def run_git(*words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(("git", *words), cwd=checkout, capture_output=True, text=True, check=False)

    head = run_git("rev-parse", "--verify", "HEAD")
    return (
        head.stdout.strip() if head.returncode == 0 and not run_git("status", "--porcelain").stdout else None
    )


class PassRecorder:
    """Appends each file to the record as soon as all its tests have passed, so an interruption loses nothing."""

    def __init__(self, record: Path, commit: str) -> None:
        self._record = record
        self._commit = commit
        self._remaining: Counter[str] = Counter()
        self._incomplete: set[str] = set()

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Count the tests of a serial run."""
        self._remaining = Counter(_get_file(item.nodeid) for item in session.items)

    def pytest_xdist_node_collection_finished(self, ids: Sequence[str]) -> None:
        """Count the tests of a parallel run. Every worker reports all of them."""
        self._remaining = self._remaining or Counter(map(_get_file, ids))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Record a file after the teardown of its last test, unless a test failed or was skipped."""
        file = _get_file(report.nodeid)
        if not report.passed:
            self._incomplete.add(file)
        if report.when == "teardown":
            self._remaining[file] -= 1
            if self._remaining[file] == 0 and file not in self._incomplete:
                self._record.parent.mkdir(parents=True, exist_ok=True)
                with self._record.open("a") as record:
                    record.write(f"{self._commit} {file}\n")


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option that names the record."""
    parser.addoption(
        "--passed-files", type=Path, help="record the test files that passed, and resume from it"
    )


def pytest_configure(config: pytest.Config) -> None:
    """Read the record, and register the recorder if this run executes whole files."""
    config.stash[_PASSED] = frozenset(getattr(config, "workerinput", {}).get("passed_files", ()))
    options = config.option
    if hasattr(config, "workerinput") or (commit := find_clean_commit(config.rootpath)) is None:
        return
    is_partial = (
        options.keyword or options.markexpr or options.deselect or any("::" in one for one in config.args)
    )
    if not (is_partial or options.setuponly or options.setupplan or getattr(options, "tier", None)):
        commits = read_record(options.passed_files)
        config.stash[_PASSED] = frozenset(file for file in commits if commits[file] == commit)
        config.pluginmanager.register(PassRecorder(options.passed_files, commit))


def pytest_configure_node(node) -> None:
    """Give all workers the same files to leave out, although the record grows during the run."""
    node.workerinput["passed_files"] = sorted(node.config.stash[_PASSED])


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leave out a file that has passed at this commit."""
    root = config.rootpath
    is_ours = collection_path.is_relative_to(root)
    return (is_ours and str(collection_path.relative_to(root)) in config.stash[_PASSED]) or None


def pytest_sessionfinish(session: pytest.Session) -> None:
    """A run that has nothing left to do has passed."""
    if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and session.config.stash[_PASSED]:
        session.exitstatus = pytest.ExitCode.OK


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    """Say what the run has left out, or why it cannot be resumed."""
    if passed := config.stash[_PASSED]:
        terminalreporter.write_line(
            f"files that had already passed at this commit: {len(passed)}; "
            f"to repeat them, remove {config.option.passed_files}"
        )
    elif find_clean_commit(config.rootpath) is None:
        terminalreporter.write_line("this run was not recorded; to make it resumable, commit your changes")


def _get_file(nodeid: str) -> str:
    return nodeid.partition("::")[0]
