"""Runs the scripts of this directory on a terminal in a lab: python -m tests.wording.transcript [SCRIPT...]

Each line of a script is a `standfast` command. "! " marks one that must fail, "? " one whose result depends on
the machine, and "$ " a shell command that is not shown. A regular expression after " => " must match in the output.
"""

import re
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.manual.lab_examples import run_on_terminal
from tests.wording.internal_names import VERBATIM, find_internal_names

from standfast.lab import layout
from standfast.lab.cluster import Lab, LabOptions, fetch_pairing_code, wait_until_ready

SCRIPTS = {path.stem: path for path in sorted(Path(__file__).parent.glob("*.txt"))}


class Exchange(NamedTuple):
    """A line of a script with its exit status and output."""

    line: str
    status: int
    output: str
    expected: str

    @property
    def command(self) -> str:
        """The line without its mark."""
        return self.line.lstrip("!? ")

    def list_faults(self) -> list[str]:
        """Return the internal names in the output, a missing text, and an unexpected exit status."""
        faults = [] if self.command.startswith(VERBATIM) else find_internal_names(self.output)
        if not re.search(self.expected, self.output, re.DOTALL):
            faults.append(f"no match for {self.expected}: {self.output!r}")
        is_expected = self.line[0] == "?" or bool(self.status) == (self.line[0] == "!")
        return faults if is_expected else [*faults, f"exit status {self.status}: {self.output[-200:]!r}"]


def read_script(name: str) -> list[str]:
    """Return the lines of a script without its comments."""
    return [line for line in SCRIPTS[name].read_text().splitlines() if line and not line.startswith("#")]


def run_script(name: str, directory: Path) -> Iterator[Exchange]:
    """Run a script on the first node of a new cluster. $PAIRINGS has the options that give access to the other nodes."""
    lines = read_script(name)
    paths = layout.LabPaths(directory=directory / "lab")
    nodes = layout.build_node_layouts(layout.generate_node_names_and_ids(3))
    config, work = directory / "cluster.conf", directory / "work"
    config.write_text(layout.default_cluster_conf(nodes, paths))
    work.mkdir()
    needs_agents = any("$PAIRINGS" in line for line in lines)
    with Lab.up(LabOptions(directory=paths.directory, config=config, agents=needs_agents)) as lab:
        assert wait_until_ready(lab) == ""
        for line, _, expected in (one.partition(" => ") for one in lines):
            command = line[2:] if line[0] == "$" else f"EDITOR=true standfast {line.lstrip('!? ')}"
            if "$PAIRINGS" in line:
                options = (f"--pair {one.name}={fetch_pairing_code(lab.node(one.name))}" for one in nodes[1:])
                command = command.replace("$PAIRINGS", " ".join(options))
            status, output = run_on_terminal(lab.node("vapp1"), command, work)
            if line[0] != "$" or status:
                yield Exchange(line, status, _fold_progress(output), expected)


def _fold_progress(output: str) -> str:
    """Show each distinct text of an updating line once, in brackets."""

    def substitute(found: re.Match[str]) -> str:
        texts = (re.sub(r" \(\d+ s\)$", "", one.strip()) for one in found[0].split("\r"))
        return f"[{' | '.join(dict.fromkeys(filter(None, texts)))}]\n"

    return re.sub(r"\r[^\n]*\r", substitute, output)


if __name__ == "__main__":
    for script in sys.argv[1:] or SCRIPTS:
        with tempfile.TemporaryDirectory(prefix="sflab") as temporary:
            for one in run_script(script, Path(temporary)):
                ending = f"[exit {one.status}]\n" if one.status else ""
                ending += "".join(f"[FAULT {fault}]\n" for fault in one.list_faults())
                sys.stdout.write(f"$ standfast {one.command}\n{one.output}{ending}\n")
                sys.stdout.flush()
