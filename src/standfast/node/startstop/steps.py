"""Runs the steps of a node's start or stop under a lock, and reports their progress as text or as JSON lines.

The text layout follows the RHCS init scripts.
"""

import fcntl
import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Protocol, TextIO

from msgspec import json

from standfast.errors import RefusedError, StandfastError
from standfast.linux.file_replacement import remove_file
from standfast.linux.waiting import retry
from standfast.messages.instance_names import shorten_names
from standfast.node.files.node_paths import NodePaths

FAILED = 1
INTERRUPTED = 130  # the shell's status for a program terminated by SIGINT
LOCK_WAIT_S = 4.0  # a cluster start and the end of a cluster stop reach a node at the same moment
LONG_S = 2.0  # the duration is shown for steps that take at least this long


class ProgressReporter(Protocol):
    """Receives progress reports in order. Each step ends before the next one begins."""

    def report_title(self, text: str) -> None:
        """Report the title of the whole operation."""

    def begin_step(self, step: str, text: str) -> None:
        """Report the start of a step. `step` is its short name."""

    def report_note(self, text: str) -> None:
        """Report additional information about the current step."""

    def complete_step(self, text: str, seconds: float) -> None:
        """Report that the current step succeeded. `text` is its result, or ""."""

    def fail_step(self, seconds: float) -> None:
        """Report that the current step failed."""

    def report_success(self, text: str) -> None:
        """Report that the whole operation succeeded."""

    def report_failure(self, code: str, text: str) -> None:
        """Report that the whole operation failed. `text` gives the cause and the remedy."""


class Step:
    """A step in progress. Its `result` is reported when it succeeds."""

    def __init__(self, reporter: ProgressReporter) -> None:
        self._reporter = reporter
        self._last = ""
        self.result = ""

    def note(self, text: str) -> None:
        """Report `text` unless it is empty or repeats the previous note."""
        if text and text != self._last:
            self._last = text
            self._reporter.report_note(text)


class StepRunner:
    """Times and reports consecutive steps. `clock` returns monotonic seconds."""

    def __init__(self, reporter: ProgressReporter, clock: Callable[[], float]) -> None:
        self.reporter = reporter
        self._clock = clock

    @contextmanager
    def step(self, name: str, text: str) -> Iterator[Step]:
        """Report the start and end of a step. An exception is reported as a failure and re-raised."""
        began = self._clock()
        self.reporter.begin_step(name, text)
        step = Step(self.reporter)
        try:
            yield step
        except BaseException:
            self.reporter.fail_step(self._clock() - began)
            raise
        self.reporter.complete_step(step.result, self._clock() - began)


class TextReporter:
    """Prints progress as text, in the format of the RHCS init scripts; with `is_brief`, without their title and markers."""

    def __init__(self, out: TextIO, err: TextIO, *, is_brief: bool = False) -> None:
        self._is_brief = is_brief
        self._out = out
        self._err = err
        self._is_open = False  # the current step's line has no newline yet

    def report_title(self, text: str) -> None:
        """Print the operation's title."""
        self._write("" if self._is_brief else f"{text}: \n")

    def begin_step(self, step: str, text: str) -> None:  # noqa: ARG002 - a person reads the text
        """Print the step's description without a newline."""
        self._is_open = True
        self._write(f"   {text}... ")

    def report_note(self, text: str) -> None:
        """Print a note below the current step."""
        start = "\n" if self._is_open else ""
        self._is_open = False
        self._write(start + "".join(f"      {line}\n" for line in text.splitlines()))

    def complete_step(self, text: str, seconds: float) -> None:
        """Finish the step's line with "done" and the result."""
        self._finish_line("done", seconds, f": {text}" if text else "")

    def fail_step(self, seconds: float) -> None:
        """Finish the step's line with "failed"."""
        self._finish_line("failed", seconds, "")

    def report_success(self, text: str) -> None:
        """Print the summary and the OK marker."""
        self._write(f"{text}\n" if self._is_brief else f"{text}\n[  OK  ]\n")

    def report_failure(self, code: str, text: str) -> None:  # noqa: ARG002 - a person reads the text
        """Print the error to standard error, then the FAILED marker."""
        self._err.write(f"{shorten_names(text) if self._is_brief else text}\n")
        self._err.flush()
        self._write("" if self._is_brief else "[FAILED]\n")

    def _finish_line(self, word: str, seconds: float, rest: str) -> None:
        start = "" if self._is_open else "   ... "
        self._is_open = False
        took = f" ({seconds:.1f} s)" if seconds >= LONG_S else ""
        self._write(f"{start}{word}{took}{rest}\n")

    def _write(self, text: str) -> None:
        _write_progress(self._out, shorten_names(text) if self._is_brief else text)


class JsonReporter:
    """Writes progress as one JSON object per line, with the kind of report in `event`."""

    def __init__(self, out: TextIO) -> None:
        self._out = out
        self._step = ""

    def report_title(self, text: str) -> None:
        """Write a `title` event."""
        self._write(event="title", text=text)

    def begin_step(self, step: str, text: str) -> None:
        """Write a `begin` event."""
        self._step = step
        self._write(event="begin", step=step, text=text)

    def report_note(self, text: str) -> None:
        """Write a `note` event."""
        self._write(event="note", step=self._step, text=text)

    def complete_step(self, text: str, seconds: float) -> None:
        """Write a `done` event."""
        self._write(event="done", step=self._step, text=text, seconds=round(seconds, 3))

    def fail_step(self, seconds: float) -> None:
        """Write a `failed` event."""
        self._write(event="failed", step=self._step, seconds=round(seconds, 3))

    def report_success(self, text: str) -> None:
        """Write a `succeeded` event."""
        self._write(event="succeeded", text=text)

    def report_failure(self, code: str, text: str) -> None:
        """Write a `gave-up` event."""
        self._write(event="gave-up", code=code, text=text)

    def _write(self, **fields: str | float) -> None:
        _write_progress(self._out, json.encode(fields).decode() + "\n")


def _write_progress(out: TextIO, text: str) -> None:
    """Write at once. A reader that has gone, such as `head`, must not leave the node half started or stopped."""
    with suppress(BrokenPipeError):
        out.write(text)
        out.flush()


def run_steps(
    work: Callable[[StepRunner], str],
    interrupted: str,
    *,
    as_json: bool,
    out: TextIO,
    err: TextIO,
    is_brief: bool = False,
) -> int:
    """Run `work`, report its result, and return the exit status. `interrupted` is the message for Ctrl-C."""
    reporter: ProgressReporter = JsonReporter(out) if as_json else TextReporter(out, err, is_brief=is_brief)
    try:
        reporter.report_success(work(StepRunner(reporter, time.monotonic)))
        return 0
    except KeyboardInterrupt:
        reporter.report_failure("interrupted", interrupted)
        return INTERRUPTED
    except StandfastError as failure:
        reporter.report_failure(failure.code, str(failure))
    except OSError as failure:
        where = f"{failure.filename}: " if failure.filename else ""
        reporter.report_failure(
            "system", f"{where}{failure.strerror or failure}; fix the cause or run as root, then try again"
        )
    return FAILED


@contextmanager
def hold_start_stop_lock(paths: NodePaths, program: str, wait_s: float = LOCK_WAIT_S) -> Iterator[None]:
    """Hold the lock that excludes other starts and stops of this node. Raises RefusedError if it stays held, or OSError."""
    paths.run_dir.mkdir(mode=0o755, parents=True, exist_ok=True)
    path = paths.run_dir / "turn.lock"
    descriptor = retry(lambda: _lock(path), lambda error: isinstance(error, RefusedError), wait_s, 0.1)
    try:
        os.ftruncate(descriptor, 0)
        os.pwrite(descriptor, f"{program}, process {os.getpid()}\n".encode(), 0)
        try:
            yield
        finally:
            remove_file(path)
    finally:
        os.close(descriptor)


def _lock(path: Path) -> int:
    """Lock the file at `path` and return its descriptor. Raises RefusedError, OSError."""
    while True:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o644)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            if path.exists() and os.path.samestat(os.fstat(descriptor), path.stat()):
                return descriptor
        except BlockingIOError:
            who = os.pread(descriptor, 100, 0).decode(errors="replace").strip() or "another program"
            os.close(descriptor)
            raise RefusedError(
                f"this node is already being started or stopped by {who}; wait for it, then try again",
                code="turn-taken",
            ) from None
        os.close(descriptor)  # the previous holder has removed the file; retry
