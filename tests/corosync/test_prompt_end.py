"""A node that withdraws ends its corosync, even if corosync does not accept the request."""

import sys
from pathlib import Path

import pytest
from tests.corosync.lone_node import cluster, reason_against, rendered, run_machine

SCRIPT = """
cp "$1" /run/corosync.conf
corosync -f -c /run/corosync.conf >/dev/null 2>&1 &
corosync=$!
settle 2>/dev/null
kill "-$3" $corosync
"$2" -c 'from standfast.node.corosync.running_corosync import end_corosync_promptly as end; end()'
wait $corosync && echo 0 || echo $?
"""


@pytest.mark.parametrize(
    ("signal", "status"), [("CONT", "0"), ("STOP", "137")], ids=["answers", "does not answer"]
)
def test_corosync_is_killed_only_if_it_does_not_shut_down(tmp_path: Path, signal: str, status: str) -> None:
    if reason := reason_against("corosync"):
        pytest.skip(reason)
    output = run_machine(SCRIPT, rendered(cluster(1), tmp_path, "corosync.conf"), sys.executable, signal)
    assert output.split()[-1] == status
