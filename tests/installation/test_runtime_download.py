"""The download of the pinned Python by `./run`."""

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


@pytest.mark.system
def test_missing_network_is_reported_without_a_traceback(tmp_path: Path) -> None:
    offline = ("unshare", "--map-root-user", "--net")
    command = (*offline, sys.executable, "-P", ROOT / "packages/runtime.py", tmp_path / "runtime")
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert done.stderr.startswith("run: failed to fetch "), done.stderr
