"""Runs the examples of a page in a lab, and compares their output with what the page shows.

`<!-- lab -->` marks a `console` block to run, and `<!-- lab: COMMAND -->` is a step that the page does not show.
The cluster is "shop" with three nodes, unless the page says `<!-- lab-cluster: NAME NODES -->`.
"""

import os
import re
import select
import termios
import textwrap
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from standfast.lab import layout
from standfast.lab.cluster import Lab, LabOptions, Node, wait_until_ready

SILENCE_S_MAX = 120
EXIT_S_MAX = 30
TERMINAL_COLUMNS = 120
_ESCAPE_SEQUENCE = re.compile(r"\x1b\[[\d;?]*[A-Za-z]")
_MARKED = re.compile(r"(?ms)^ *<!-- lab(?:: ([^\n]*?))? -->(?(1)|\s*?^ *```console\n(.*?)^ *```$)")


class Step(NamedTuple):
    """A shell command, its expected exit status, and the lines of output that the page shows."""

    command: str
    status: int
    shown: list[str]


def read_steps(text: str) -> Iterator[Step]:
    """Yield the marked commands of a page in order."""
    for hidden, block in _MARKED.findall(text):
        script = f"$ {hidden}" if hidden else textwrap.dedent(block).replace("\\\n", " ")
        for part in re.split(r"(?m)^\$ ", script)[1:]:
            command, *shown = part.splitlines()
            status = re.search(r"# exit (\d+)$", command)
            yield Step(command.removeprefix("sudo "), int(status[1]) if status else 0, shown)


def _normalize(text: str) -> str:
    text = re.sub(r"\d{4}-\d\d-\d\d (?=\d\d:\d\d)", "", text)  # a time on another day has its date
    return re.sub(r"\s+", "", re.sub(r"\d+(?:\.\d+)*", "0", text))


def find_unmatched_line(shown: list[str], output: str) -> str | None:
    """Return the first shown line that the output lacks at that point. Numbers and spacing may differ; "..." is any text."""
    rest = _normalize(output)
    for line in shown:
        for part in line.split("..."):
            _, found, rest = rest.partition(_normalize(part)) if part.strip() else ("", True, rest)
            if not found:
                return line
    return None


def run_on_terminal(node: Node, command: str, directory: Path) -> tuple[int, str]:
    """Return the exit status and output of a shell command on a terminal, where every question is answered with yes."""
    near, far = os.openpty()
    termios.tcsetwinsize(far, (50, TERMINAL_COLUMNS))
    environment = {"TERM": "xterm", "LANG": "C.UTF-8", "NO_COLOR": "1"}
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), far)
    with os.fdopen(near, "r+b", buffering=0) as terminal:
        try:
            remote = node.start(
                ["bash", "-c", command],
                **streams,
                environment=environment,
                directory=str(directory),
                terminal=True,
            )
        finally:
            os.close(far)
        output = b""
        with suppress(OSError):  # the end of the output
            while select.select([terminal], [], [], SILENCE_S_MAX)[0] and (data := terminal.read(65536)):
                output += data
                if output.endswith(b"[yes/no] "):
                    terminal.write(b"yes\n")
        text = _ESCAPE_SEQUENCE.sub("", output.decode()).replace("\r\n", "\n")
        try:
            return remote.wait(EXIT_S_MAX), text
        except TimeoutError:
            raise AssertionError(f"the command hangs:\n$ {command}\n{text}") from None


def run_examples(text: str, directory: Path) -> Iterator[tuple[Step, str, str]]:
    """Run a page's steps on the first node of a new cluster. Yield each with its output and its fault, or ""."""
    found = re.search(r"<!-- lab-cluster: (\w+) (\d) -->", text)
    name, count = (found[1], int(found[2])) if found else ("shop", 3)
    paths = layout.LabPaths(directory=directory / "lab")
    nodes = layout.build_node_layouts(layout.generate_node_names_and_ids(count))
    config = directory / "cluster.conf"
    config.write_text(layout.default_cluster_conf(nodes, paths).replace(layout.CLUSTER_NAME, name))
    work = directory / "work"
    work.mkdir()
    with Lab.up(LabOptions(directory=paths.directory, config=config)) as lab:
        assert wait_until_ready(lab) == ""
        for step in read_steps(text):
            status, output = run_on_terminal(lab.node("vapp1"), step.command, work)
            unmatched = find_unmatched_line(step.shown, output)
            if status != step.status:
                yield step, output, f"exit status {status} instead of {step.status}"
            else:
                yield step, output, "" if unmatched is None else f"the output lacks: {unmatched}"
