"""Configures pytest: the plugins in tests/runner, Hypothesis, and the report of times."""

import gc
import os
import signal
from collections import defaultdict

import pytest
from hypothesis import settings
from hypothesis.internal.conjecture import providers

ID_CHARS_MAX = 200

pytest_plugins = ["tests.runner.failures", "tests.runner.selection"]

settings.register_profile("standfast", settings.get_profile("default"), deadline=None, max_examples=20)
settings.register_profile("seeded", settings.get_profile("ci"), derandomize=True)
settings.register_profile("random", settings.get_profile("ci"), derandomize=False)  # for the nightly run
settings.load_profile("seeded" if os.environ.get("CI") == "true" else "standfast")

# Hypothesis mixes constants from all imported modules into its examples, so a seed's examples would depend on which
# tests a worker ran before. It has no setting for that.
providers._get_local_constants = lambda: providers._local_constants  # noqa: SLF001

if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    # A background job starts with SIGINT ignored, and the programs that tests interrupt would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)

# Tests create millions of states. Running the cycle collector less often saves a sixth of the CPU time.
gc.set_threshold(50_000, 20, 20)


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
    parser.addoption("--times", action="store_true", help="report the time per test file")


def pytest_configure(config: pytest.Config) -> None:
    """Register the timer in the main process."""
    if config.option.times and not hasattr(config, "workerinput"):
        config.pluginmanager.register(FileTimer())


def pytest_make_parametrize_id(val: object, argname: str) -> str | None:
    """Name an oversized parameter by its length. Every worker matches, sends and stores each test's ID."""
    if isinstance(val, str | bytes) and len(val) > ID_CHARS_MAX:
        return f"{argname}-of-{len(val)}"
    return None
