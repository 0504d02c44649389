"""./run demo --postgres, which verifies its own claims and fails if one does not hold."""

import re
import subprocess
from pathlib import Path

import pytest
from tests.processes.agents.ocf_cluster import MARKS

pytestmark = [*MARKS, pytest.mark.long]


def test_demo_loses_no_row_in_a_switchover_and_a_failover() -> None:
    command = (Path(__file__).parents[3] / "run", "demo", "--postgres")
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.search("fenced vapp2.*promoted its standby.*vapp1 acknowledged row", done.stdout, re.DOTALL)
    counts = re.findall(r"Verified: vapp[12] has all (\d+) acknowledged rows", done.stdout)
    assert len(counts) == 2
    assert int(counts[0]) >= 400
