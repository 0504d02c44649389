"""Configures pytest: tier selection, test order, failure reports and the ban on skipped tests in CI."""

import gc
import os
import signal
from collections import Counter, defaultdict
from collections.abc import Generator

import pytest
from hypothesis import settings
from hypothesis.internal.conjecture import providers
from tests.support.lab_logs import format_open_logs
from tests.support.tiers import LONGEST, TIERS, get_tier

ID_CHARS_MAX = 200

if os.environ.get("STANDFAST_MACHINES") != "1":  # ./run test --machines
    collect_ignore = ["tests/emulated", "tests/machines"]

if os.environ.get("CI") != "true":  # hypothesis has a profile of its own for CI
    settings.register_profile("standfast", deadline=None)
    settings.load_profile("standfast")

# Hypothesis mixes constants from all imported modules into its examples, so a seed's examples would depend on which
# tests a worker ran before. It has no setting for that.
providers._get_local_constants = lambda: providers._local_constants  # noqa: SLF001

if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    # A background job starts with SIGINT ignored, and the programs that tests interrupt would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)

# Tests create millions of states. Running the cycle collector less often saves a sixth of the CPU time.
gc.set_threshold(50_000, 20, 20)


def must_run_all() -> bool:
    """Whether a skipped test fails the run; `./run test` asks for it under CI=true."""
    return os.environ.get("STANDFAST_REQUIRE_ALL") == "1"


class FailureReporter:
    """Reports each failure immediately; the details follow at the end of the run."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Write a line for each failure."""
        reporter = self._config.pluginmanager.get_plugin("terminalreporter")
        if report.failed and reporter:
            place = "".join(report.longreprtext.strip().splitlines()[-1:])
            reporter.ensure_newline()
            reporter.write_line(f"FAILED {report.nodeid}: {place}", red=True)


class FileTimer:
    """Reports the time that each test file took, including its fixtures."""

    def __init__(self) -> None:
        self._seconds: defaultdict[str, float] = defaultdict(float)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Add the duration of one phase of a test to its file."""
        self._seconds[report.nodeid.partition("::")[0]] += report.duration

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        """List the files, slowest last."""
        terminalreporter.section("time per file")
        for file, seconds in sorted(self._seconds.items(), key=lambda entry: entry[1]):
            terminalreporter.write_line(f"{seconds:8.1f} s  {file}")


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the options that `./run test` uses."""
    parser.addoption("--tier", choices=TIERS, help="run only this tier (tests/support/tiers.py)")
    parser.addoption("--times", action="store_true", help="report the time per test file")


def pytest_configure(config: pytest.Config) -> None:
    """Make parallel runs keep the order of the tests, and register the reporters in the main process."""
    config.option.loadscopereorder = False
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(FailureReporter(config))
        if config.option.times:
            config.pluginmanager.register(FileTimer())


def pytest_make_parametrize_id(val: object, argname: str) -> str | None:
    """Name an oversized parameter by its length. Every worker matches, sends and stores each test's ID."""
    if isinstance(val, str | bytes) and len(val) > ID_CHARS_MAX:
        return f"{argname}-of-{len(val)}"
    return None


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the logs of all open labs to the report of a failure."""
    report = yield
    if report.failed and (logs := format_open_logs()):
        report.sections.append(("Lab logs", logs))
    return report


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Select the tier, and order the tests: fast tests first, then lab tests by file, longest first.

    The lab tests of a file run in one worker, so they can share a cluster. Half of the workers start with lab tests,
    which mostly wait while the fast tests use the processors.
    """
    if tier := config.option.tier:
        others = [item for item in items if get_tier(item) != tier]
        config.hook.pytest_deselected(items=others)
        deselected = set(others)
        items[:] = [item for item in items if item not in deselected]
    at_once = getattr(config, "workerinput", {"workercount": 1})["workercount"] // 2
    labs = {
        item: item.path.relative_to(item.config.rootpath) for item in items if item.get_closest_marker("lab")
    }
    sizes = Counter(labs.values())

    files = sorted(sizes, key=lambda file: ((*LONGEST, file.stem).index(file.stem), -sizes[file], str(file)))
    turns = {file: turn + (turn >= at_once) for turn, file in enumerate(files)}
    for item, file in labs.items():
        item.add_marker(pytest.mark.xdist_group(str(file)))
    items.sort(key=lambda item: turns[labs[item]] if item in labs else at_once)


def _count_skipped(config: pytest.Config) -> int:
    reporter = config.pluginmanager.get_plugin("terminalreporter")
    return len(reporter.stats.get("skipped", ())) if reporter and must_run_all() else 0


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session) -> None:
    """Fail the run if a test was skipped and all are required."""
    if _count_skipped(session.config) and session.exitstatus == pytest.ExitCode.OK:
        session.exitstatus = pytest.ExitCode.TESTS_FAILED


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    """Say why the run failed although no test did."""
    if skipped := _count_skipped(config):
        terminalreporter.write_line(f"STANDFAST_REQUIRE_ALL=1: {skipped} skipped, but all must run", red=True)
