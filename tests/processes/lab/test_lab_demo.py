"""`./run demo`, the README's first command. The demo verifies its own claims, and fails if one does not hold."""

import os
import re
import subprocess
import tempfile
from pathlib import Path

import pytest

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("namespaces_allowed")]


def run_demo(*options):
    """Return the piped output of a demo, which must succeed and leave no files."""
    command = (Path(__file__).parents[3] / "run", "demo", *options)
    with tempfile.TemporaryDirectory(prefix="sfdemo") as directory:
        environment = {**os.environ, "TMPDIR": directory}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        logs = [log.read_text(errors="replace") for log in Path(directory).glob("*/logs/all.log")]
        assert done.returncode == 0, "".join((done.stdout, done.stderr, *logs))
        assert not list(Path(directory).iterdir())
    return done.stdout


def test_demo_tells_one_short_story_in_the_terminal_layout():
    output = run_demo()
    story = (
        "Effect:  web starts on vapp1",
        "vapp2: /etc/init.d/httpd is missing",
        "first response from vapp2",
        "never on two nodes at once",
        "Cause: +vapp1",
        "\nIncidents\n",
    )
    assert re.search(".*".join(story), output, re.DOTALL), output
    assert len(output.splitlines()) < 100, output
    assert "\x1b" not in output


def test_rhcs_demo_shows_a_failover_and_a_split_brain():
    output = run_demo("--rhcs")
    assert re.search(r"cannot fail over to vapp\d:\s+/etc/init.d/httpd is missing", output)
    assert "through the power switch and took over the service" in output
    assert "For real timing, add: --engine corosync" in output
    assert "Verified for the whole demo" in output
