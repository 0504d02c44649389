"""A pytest plugin that explains each failure: its traceback, its labs' logs, the load, and how to repeat it.

With --report-directory, it stores the failures and the full logs there, and the caller prints them.
"""

import os
import re
import shlex
import subprocess
from collections.abc import Generator
from pathlib import Path

import pytest
from msgspec import Struct, json
from tests.support.lab_logs import collect_logs
from tests.support.waiting import WaitTimeoutError

LOG_LINES = 40  # printed of each log
TRACEBACK_LINES = 120
LINE_CHARS = 500
_FILE = "failures.jsonl"
_COMPLETE = "complete"  # exists if every test has ended, and has the number of skipped ones


class Failure(Struct, frozen=True):
    """A failure in the collection, setup, call or teardown of a test."""

    test: str
    is_timeout: bool
    explanation: str


def read_failures(directory: Path) -> list[Failure]:
    """Return the failures that a run has stored in its report directory."""
    file = directory / _FILE
    return json.Decoder(Failure).decode_lines(file.read_bytes()) if file.exists() else []


def count_skipped(directory: Path) -> int | None:
    """Return how many tests a run has skipped, or None if it ended before its last test."""
    file = directory / _COMPLETE
    return int(file.read_text()) if file.exists() else None


def format_repeat_command(test: str) -> str:
    """Return the command that runs only this test."""
    return f"{'CI=true ' * _is_ci()}./run test {shlex.quote(test)}"


def is_timeout(error: BaseException) -> bool:
    """Return whether a test only ran out of time. A timeout while cleaning up must not hide an earlier error."""
    is_limit = isinstance(error, pytest.fail.Exception) and "from pytest-timeout" in str(error)
    is_limit |= getattr(error, "code", "") == "lab-no-answer"  # a wait of the lab's client
    if not is_limit and not isinstance(error, WaitTimeoutError | TimeoutError | subprocess.TimeoutExpired):
        return False
    earlier = error.__context__
    return not isinstance(earlier, Exception | pytest.fail.Exception) or is_timeout(earlier)


class FailureRecorder:
    """Announces and stores each failure as it arrives, so that an interrupted run loses none."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._directory: Path = config.option.report_directory
        self._count = self._ended = self._skipped = 0

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        self._ended += report.when == "teardown"
        self._skipped += report.skipped
        if not report.failed:
            return
        self._count += 1
        test = re.sub(r"@\w+$", "", report.nodeid)  # xdist appends the group
        logs = {"traceback": report.longreprtext} | dict(report.sections)
        file = self._directory / f"failure-{self._count}.log"
        file.write_text("".join(f"--- {name}\n{text}\n" for name, text in logs.items()), errors="replace")
        lines = [
            *(line for name, text in logs.items() for line in _shorten_log(name, text)),
            f"--- failed in {report.when}; load {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores",
            f"--- full logs: {file}",
        ]
        explanation = "\n".join(lines).encode(errors="replace").decode()
        with (self._directory / _FILE).open("ab") as failures:
            failures.write(
                json.encode(Failure(test, getattr(report, "is_timeout", False), explanation)) + b"\n"
            )
        terminal = self._config.pluginmanager.get_plugin("terminalreporter")
        terminal.write_line(f"\n{test} failed: {file}", red=True)

    pytest_collectreport = pytest_runtest_logreport

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self._ended == session.testscollected or self._config.option.collectonly:
            (self._directory / _COMPLETE).write_text(str(self._skipped))
        self._config.option.tbstyle = "no"  # or pytest would print the tracebacks and the full logs too


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--report-directory", type=Path, help="store the failures and their logs here")


def pytest_configure(config: pytest.Config) -> None:
    if config.option.report_directory and not hasattr(config, "workerinput"):
        config.pluginmanager.register(FailureRecorder(config))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(call: pytest.CallInfo) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the labs' logs to the report of a failure, and note whether it is a timeout."""
    report = yield
    _fail_if_skipped_in_ci(report)
    if report.failed:
        report.sections += collect_logs(call.excinfo and call.excinfo.value).items()
        report.is_timeout = call.excinfo is not None and is_timeout(call.excinfo.value)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    _fail_if_skipped_in_ci(report)
    return report


def _fail_if_skipped_in_ci(report: pytest.TestReport | pytest.CollectReport) -> None:
    if report.skipped and _is_ci() and not hasattr(report, "wasxfail"):
        report.outcome = "failed"
        report.longrepr = f"{report.longrepr[2]}\nWith CI=true, every test must run."


def _is_ci() -> bool:
    return os.environ.get("CI") == "true"


def _shorten_log(name: str, text: str) -> list[str]:
    """Return a heading and the end of a log. Of a traceback, the beginning matters too."""
    lines = [line[:LINE_CHARS] for line in text.splitlines()]
    first, last = (TRACEBACK_LINES // 2,) * 2 if name == "traceback" else (0, LOG_LINES)
    if len(lines) > first + last:
        lines[first:-last] = [f"[{len(lines) - first - last} lines omitted]"]
    return [f"--- {name}", *lines] if lines else []
