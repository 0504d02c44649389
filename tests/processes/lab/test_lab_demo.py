"""`./run demo`, the README's first command. The demo verifies its own claims, and fails if one does not hold."""

import os
import re
import subprocess
import tempfile
from pathlib import Path

import pytest

pytestmark = pytest.mark.lab


@pytest.mark.usefixtures("namespaces_allowed")
def test_demo_shows_a_failover_and_cleans_up() -> None:
    command = (Path(__file__).parents[3] / "run", "demo")
    with tempfile.TemporaryDirectory(prefix="sfdemo") as directory:
        environment = {**os.environ, "TMPDIR": directory}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        logs = [log.read_text(errors="replace") for log in Path(directory).glob("*/logs/all.log")]
        assert done.returncode == 0, "".join((done.stdout, done.stderr, *logs))
        assert not list(Path(directory).iterdir())
    assert re.search(r"cannot fail over to vapp\d:\s+/etc/init.d/httpd is missing", done.stdout)
    assert "through the power switch and took over the service" in done.stdout
    assert "For real timing, add: --engine corosync" in done.stdout
    assert "Verified for the whole demo" in done.stdout
