"""Prints the demonstration: headings, commands with their real output, and the failover timeline."""

import os
import shlex
import subprocess
import sys
import termios
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from typing import Protocol, TextIO

from msgspec import Struct

from standfast.decoding import from_json
from standfast.errors import StandfastError
from standfast.lab.cluster import Node
from standfast.lab.probe_results import Probe
from standfast.ledger.frozen_texts import parse_fence_outcome
from standfast.linux.waiting import poll
from standfast.wire.control.protocol import LINE_BYTES_MAX, HistoryLine

COMMAND_S_MAX = 60.0  # default command timeout
EMBEDDED_TIMING_NOTE = (
    "The embedded engine detects a power loss immediately. For real timing, add: --engine corosync"
)
TERMINAL_SIZE = (50, 110)  # rows and columns
_BOLD, _DIM, _PLAIN, _ERASE_LINE = "\x1b[1m", "\x1b[2m", "\x1b[0m", "\x1b[K"
_TO_ASCII = str.maketrans("┌┐└┘─│═◀▶▼█·", "++++-|=<>v#.")


class Machine(Protocol):
    """A machine that can run commands."""

    name: str

    def run(
        self, arguments: Sequence[str], *, timeout_s: float | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Run a command and return its result."""
        ...


class Narrator:
    """Prints the demonstration, in colour on a terminal."""

    def __init__(self, out: TextIO = sys.stdout) -> None:
        self._out = out
        self._colour = out.isatty()
        self._step = 0

    def print_heading(self, text: str) -> None:
        """Print the heading of the next step."""
        self._step += 1
        self._print(f"\n{self._style(_BOLD, f'{self._step}. {text}')}")

    def print_note(self, text: str) -> None:
        """Print an explanation between commands."""
        self._print(f"   {text}")

    def progress(self, text: str) -> None:
        """Print a progress message."""
        self._print(self._style(_DIM, f"   ... {text}"))

    def run(self, node: Machine, *words: str, expect: int | None = 0, limit_s: float = COMMAND_S_MAX) -> str:
        """Run a command and print it with its output. Raises StandfastError on an unexpected exit status."""
        self.print_prompt(node, words)
        return self._print_result(node, words, node.run(words, timeout_s=limit_s), expect)

    def run_on_terminal(self, node: Node, *words: str, expect: int | None = 0) -> None:
        """Run a command and print what a terminal shows, also if the demonstration is piped. Raises StandfastError."""
        self.print_prompt(node, words)
        controller, terminal = os.openpty()
        termios.tcsetwinsize(terminal, TERMINAL_SIZE)
        environment = {} if self._colour else {"NO_COLOR": "1"}
        with (
            os.fdopen(controller, errors="replace", newline="\r\n") as lines,
            Path(os.devnull).open("rb") as null,
        ):
            try:
                command = node.start(
                    words, stdin=null.fileno(), stdout=terminal, stderr=terminal, environment=environment
                )
            finally:
                os.close(terminal)
            with closing(command):
                with suppress(OSError):  # a terminal reports its end as an I/O error
                    for line in lines:  # a progress line is overwritten after a carriage return
                        self._print(line.removesuffix("\r\n").rpartition("\r")[2].replace(_ERASE_LINE, ""))
                self._print_result(
                    node, words, subprocess.CompletedProcess(words, command.wait(), "", ""), expect
                )

    def run_on_all(self, nodes: Sequence[Machine], *words: str, limit_s: float = COMMAND_S_MAX) -> None:
        """Run a command on several machines in parallel, and print the results in order. Raises
        StandfastError.
        """
        with ThreadPoolExecutor(len(nodes)) as pool:
            for node, running in [(node, pool.submit(node.run, words, timeout_s=limit_s)) for node in nodes]:
                self.print_prompt(node, words)
                self._print_result(node, words, running.result(), 0)

    def print_prompt(self, node: Machine, words: Sequence[str]) -> None:
        """Print a command as if it had been typed on a machine."""
        self._print(f"[root@{node.name} ~]# {shlex.join(words)}")

    def _print_result(
        self, node: Machine, words: Sequence[str], done: subprocess.CompletedProcess[str], expect: int | None
    ) -> str:
        output = done.stdout + done.stderr
        if output:
            self._print(output.rstrip("\n"))
        if expect is not None and done.returncode != expect:
            raise StandfastError(
                f"{node.name}: {shlex.join(words)} exited with status {done.returncode}; expected {expect}",
                code="demo-failed",
            )
        return done.stdout

    def print_drawing(self, lines: Sequence[str]) -> None:
        """Print a drawing between blank lines, in ASCII if the output's encoding lacks its characters."""
        text = "".join(f"\n   {line}".rstrip(" ") for line in lines) + "\n"
        self._print(text if (self._out.encoding or "").lower() == "utf-8" else text.translate(_TO_ASCII))

    def print_timeline(self, rows: Sequence[tuple[float, str]]) -> None:
        """Print a timeline, in milliseconds since its first row."""
        first = rows[0][0]
        for at_ms, text in rows:
            self._print(f"   {at_ms - first:9.1f} ms  {text}")

    def _print(self, text: str) -> None:
        print(text, file=self._out, flush=True)

    def _style(self, style: str, text: str) -> str:
        return f"{style}{text}{_PLAIN}" if self._colour else text


class FailoverTimeline(Struct, frozen=True, kw_only=True):
    """The timestamps of one failover, in Unix milliseconds."""

    last_answer_ms: float
    lost_ms: float
    fencing_began_ms: float
    fenced_ms: float
    start_began_ms: float
    started_ms: float
    first_answer_ms: float

    def rows(self, victim: str, survivor: str) -> tuple[tuple[float, str], ...]:
        """Return the time and description of each event."""
        return (
            (self.last_answer_ms, f"last response from {victim}"),
            (self.lost_ms, f"{survivor}: detected the failure of {victim}"),
            (self.fencing_began_ms, f"{survivor}: fencing {victim}"),
            (self.fenced_ms, f"{survivor}: fenced {victim}"),
            (self.start_began_ms, f"{survivor}: starting the service"),
            (self.started_ms, f"{survivor}: started the service"),
            (self.first_answer_ms, f"first response from {survivor}"),
        )


def wait_until[Found](
    what: str, condition: Callable[[], Found | None], *, timeout_s: float, pause_s: float
) -> Found:
    """Poll until the condition that `what` describes holds, and return its result. Raises StandfastError on timeout."""
    for _ in poll(timeout_s, pause_s):
        if found := condition():
            return found
    raise StandfastError(f"timed out after {timeout_s:.0f} s waiting until {what}", code="demo-failed")


def fetch_history(node: Node) -> tuple[HistoryLine, ...]:
    """Return a node's event history, oldest first."""
    done = node.run(["standfast", "report", "--events", "--json"], timeout_s=20, check=True)
    return parse_history(done.stdout)


def parse_history(text: str) -> tuple[HistoryLine, ...]:
    """Return the events in the output of `standfast report --events --json`."""
    return from_json(text, _History, bytes_max=2 * LINE_BYTES_MAX).lines


def list_fenced_nodes(history: Sequence[HistoryLine]) -> list[str]:
    """Return the victim of each fencing by an agent. A node that joined before its delay expired was not fenced."""
    done = (line for line in history if line.event == "fence.done")
    return [line.subject for line in done if parse_fence_outcome(line.text)[0] == "agent"]


def build_failover_timeline(
    history: Sequence[HistoryLine], probes: Sequence[Probe], *, victim: str, survivor: str, after_ms: float
) -> FailoverTimeline:
    """Build a failover timeline from the surviving node's history and the client's probes.

    `after_ms` is the Unix time of the injected failure. Raises StandfastError if an event is missing.
    """

    def moment(event: str, subject: str | None = None, *, since_ms: float = after_ms - 5) -> float:
        for line in history:
            if line.event == event and line.at_ms >= since_ms and subject in (None, line.subject):
                return float(line.at_ms)
        raise StandfastError(f"{survivor}: event {event} is missing from the history", code="demo-failed")

    fenced_ms = moment("fence.done", victim)
    last = max((p.done_unix_ms for p in probes if p.node == victim), default=after_ms)
    first = min(
        (p.done_unix_ms for p in probes if p.node == survivor and p.done_unix_ms > after_ms), default=0.0
    )
    return FailoverTimeline(
        last_answer_ms=last,
        lost_ms=moment("member.lost", victim),
        fencing_began_ms=moment("fence.began", victim),
        fenced_ms=fenced_ms,
        start_began_ms=moment("service.starting", since_ms=fenced_ms),
        started_ms=moment("service.started", since_ms=fenced_ms),
        first_answer_ms=first,
    )


class _History(Struct, frozen=True):
    lines: tuple[HistoryLine, ...]
