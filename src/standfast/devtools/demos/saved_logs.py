"""Saves the logs of a failed demonstration, which would otherwise be removed with its lab."""

import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

# Relative to the directory of a `Lab` or an `EmulatedLab`. Keys and configuration files are not among them.
LOG_PATTERNS = (
    "logs/*.log",
    "rack/**/*.log",
    "rack/*.console",
    "nodes/*/run/standfast/log",
    "nodes/*/var/log/**/*.log",
)


@contextmanager
def save_logs_on_failure(lab_directory: Path) -> Iterator[None]:
    """If the block fails, copy the lab's logs to a new temporary directory, and name it in a note on the exception."""
    try:
        yield
    except Exception as failure:
        with suppress(OSError):  # it must not replace the failure
            saved = Path(tempfile.mkdtemp(prefix="standfast-demo-logs-"))
            for log in (log for pattern in LOG_PATTERNS for log in lab_directory.glob(pattern)):
                with suppress(OSError):  # a machine that is powered off loses its /run
                    target = saved / log.relative_to(lab_directory)
                    target.parent.mkdir(parents=True, exist_ok=True)
                    shutil.copyfile(log, target)
            failure.add_note(f"the logs of the failed demo are in {saved}")
        raise
