"""Services whose names and files have every character that a person may write live like any others."""

import os
import subprocess
import sys
from xml.sax.saxutils import quoteattr

import pytest
from tests.processes.daemon.rig import SCRIPT, Node, rig

pytestmark = pytest.mark.lab

NAMES = (  # as commands are told; a colon needs the type before it
    "my web",
    'it\'s "quoted"',
    "$(touch pwned);`touch pwned`|touch pwned&<>*?[a]",
    "büro-日本語",
    "../../etc/passwd",
    "-d",
    "service:a:b%41\\n#",
)


def command(node: Node, name: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run a command on the node."""
    return subprocess.run(
        [
            sys.executable,
            "-c",
            f"import sys; from standfast.cli.start import {name}; sys.exit({name}())",
            *arguments,
        ],
        env={**os.environ, **node.environment},
        cwd=node.root,
        check=False,
        capture_output=True,
        text=True,
        timeout=60,
    )


def test_service_with_an_odd_name_lives_like_any_other() -> None:
    with rig("vapp1") as made:
        node = made.nodes[0]
        elements = []
        names = [name.removeprefix("service:") for name in NAMES]
        for number, name in enumerate(names):
            script = made.script(f"s{number}", text=SCRIPT)
            odd = script.with_name(f"{name.replace('/', ' ')}.sh")
            script.rename(odd)
            inside = f"<script name={quoteattr(name)} file={quoteattr(str(odd))}/>"
            elements.append(f"<service name={quoteattr(name)}>{inside}</service>")
        made.start(made.conf("\n".join(elements)))
        for number, name in enumerate(NAMES):
            made.owner(names[number])
            assert node.runs(f"s{number}")
            shown = command(node, "clustat", "-s", name, "-l")
            assert (shown.returncode, f"service:{names[number]}" in shown.stdout) == (0, True), shown
            stopped = command(node, "clusvcadm", "-d", name)
            assert (stopped.returncode, node.runs(f"s{number}")) == (0, False), stopped
            assert command(node, "clusvcadm", "-e", name).returncode == 0
            assert node.runs(f"s{number}")
        assert command(node, "clustat", "-x").returncode == 0
        assert not list(made.folder.rglob("pwned"))
        assert node.end() == 0
        assert not any(node.runs(f"s{number}") for number in range(len(NAMES)))
