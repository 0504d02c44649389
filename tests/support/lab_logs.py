"""Shows the logs of a lab when a test that uses it fails.

A fixture never sees its test's exception, so conftest.py also adds the logs of all open labs to each failure report.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path

LINES_MAX = 1000  # of each log; a lab that tests share has a long history

_readers: list[Callable[[], dict[str, str]]] = []


@contextmanager
def report_logs(read: Callable[[], dict[str, str]]) -> Iterator[None]:
    """Show the logs that `read` returns by name, if the block raises or a test fails while it is open."""
    _readers.append(read)
    try:
        yield
    except BaseException:
        print(_format_logs(read()))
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


def format_open_logs() -> str:
    """Return the logs of all labs that are open in this process."""
    return "".join(_format_logs(read()) for read in _readers)


def _format_logs(logs: dict[str, str]) -> str:
    parts = []
    for name, text in logs.items():
        if lines := text.splitlines():
            omitted = f" (last {LINES_MAX} of {len(lines)} lines)" if len(lines) > LINES_MAX else ""
            parts += [f"--- {name}{omitted}", *lines[-LINES_MAX:]]
    return "".join(f"{line}\n" for line in parts)
