"""Shows the logs of a lab when a test that uses it fails.

A fixture never sees its test's exception, so a failure report also has the logs of all labs that are still open.
"""

import os
import re
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path

from standfast.lab.cluster import Node

LINES_MAX = 1000  # printed of each log outside pytest
READ_JOURNAL = ("journalctl", "--directory=/var/log/journal/standfast-nodes", "--output=short-precise")

_readers: list[Callable[[], dict[str, str]]] = []


@contextmanager
def report_logs(read: Callable[[], dict[str, str]]) -> Iterator[None]:
    """Show the logs that `read` returns by name, if the block raises or a test fails while it is open.

    A defect that a daemon has caught and logged fails the test.
    """
    _readers.append(read)
    try:
        yield
        defective = [name for name, text in read().items() if re.search(r"ERROR \w+\.defect\b", text)]
        assert not defective, f"a daemon has survived an internal error: {defective}"
    except BaseException as error:
        if "PYTEST_CURRENT_TEST" not in os.environ:  # the torture test or a benchmark
            for name, text in read().items():
                print(f"--- {name}", *text.splitlines()[-LINES_MAX:], sep="\n")
        vars(error).setdefault("lab_logs", {}).update(read())  # the lab is about to be removed
        raise
    finally:
        _readers.remove(read)


def report_log_files(directory: Path, *patterns: str) -> AbstractContextManager[None]:
    """Apply `report_logs` to the files in a directory that match the glob patterns."""

    def read() -> dict[str, str]:
        logs = {}
        for pattern in patterns:
            with suppress(OSError):  # the test may have destroyed the lab
                for path in sorted(directory.glob(pattern)):
                    logs[str(path)] = path.read_text(errors="replace") if path.is_file() else ""
        return logs

    return report_logs(read)


def report_lab_logs(directory: Path) -> AbstractContextManager[None]:
    """Apply `report_logs` to a `Lab` or an `EmulatedLab`, including daemons that the test starts itself."""
    return report_log_files(
        directory,
        "logs/all.log",
        "logs/supervisor.log",
        "rack/**/*.log",
        "nodes/*/run/standfast/log",
        "nodes/*/var/log/**/*.log",
    )


def report_node_journals(server: Node) -> AbstractContextManager[None]:
    """Apply `report_logs` to the journals that diskless nodes have uploaded to their boot server."""
    return report_logs(lambda: {"nodes": server.run(READ_JOURNAL, timeout_s=60).stdout})


def collect_logs(error: BaseException | None) -> dict[str, str]:
    """Return the logs of all open labs, and of those that this error or an earlier one has closed, by name."""
    logs = {name: text for read in _readers for name, text in read().items()}
    while error is not None:
        logs |= getattr(error, "lab_logs", {})
        error = error.__context__
    return logs
