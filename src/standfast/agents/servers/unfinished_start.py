"""The record of a script's start that has not succeeded, by which the following stop finds what it left running.

The record is created before the script runs, because the agent may be killed at any moment. While the script runs, the
agent is a subreaper and adds its descendants to the record: without a control group, nothing else identifies a process
that has replaced both its environment and its standard output.
"""

import os
import signal
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from standfast.agents.contract import locate_resource_run_file
from standfast.linux.file_replacement import replace_file
from standfast.linux.process_table import list_process_tree, read_start_time

INTERVAL_S = 0.25  # between two updates of the record


@contextmanager
def track_started_processes(env: Mapping[str, str]) -> Iterator[None]:
    """Record the processes that the block starts; the record is removed only if the block succeeds."""
    record = _locate_record(env)

    def update() -> None:
        with suppress(OSError):  # /run is full: the empty record still makes the stop search
            pids = {*find_start_processes(env), *list_process_tree(os.getpid())} - {os.getpid()}
            lines = "".join(f"{pid} {read_start_time(pid)}\n" for pid in pids)
            replace_file(record, lines.encode(), mode=0o644)

    def handle_timer(*_: object) -> None:
        update()
        signal.setitimer(signal.ITIMER_REAL, INTERVAL_S)

    with suppress(OSError):
        record.parent.mkdir(parents=True, exist_ok=True)
        record.touch()
    signal.signal(signal.SIGALRM, handle_timer)
    signal.setitimer(signal.ITIMER_REAL, INTERVAL_S)
    try:
        try:
            yield
        finally:
            signal.signal(signal.SIGALRM, lambda *_: None)  # a pending signal must not set the timer again
            signal.setitimer(signal.ITIMER_REAL, 0)
    except Exception:
        update()
        raise
    remove_start_record(env)


def has_unfinished_start(env: Mapping[str, str]) -> bool:
    """Return whether a start has failed or was interrupted, and no stop has cleaned up since."""
    return _locate_record(env).exists()


def find_start_processes(env: Mapping[str, str]) -> set[int]:
    """Return the recorded processes that still run, with their descendants."""
    try:
        lines = [line.partition(" ") for line in _locate_record(env).read_text().splitlines()]
        return set(
            list_process_tree(*(int(pid) for pid, _, start in lines if read_start_time(int(pid)) == start))
        )
    except FileNotFoundError, NotADirectoryError, ValueError:
        return set()


def remove_start_record(env: Mapping[str, str]) -> None:
    """Remove the record."""
    with suppress(OSError):
        _locate_record(env).unlink()


def _locate_record(env: Mapping[str, str]) -> Path:
    return locate_resource_run_file(env, "starting")
