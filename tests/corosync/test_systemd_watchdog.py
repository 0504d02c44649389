"""systemd's service watchdog follows the stall tolerance of the cluster."""

import pytest
from tests.corosync.booted import BootedMachine, two_machines
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(300)]


def await_timeout(node: BootedMachine, *, is_raised: bool) -> None:
    eventually(
        lambda: (node.unit("standfastd", "WatchdogUSec") != "16s") == is_raised, what="systemd's timeout"
    )


def test_daemon_survives_a_tolerated_stall_that_is_longer_than_watchdogsec() -> None:
    with two_machines() as (node, _):
        node.install()
        node.put("/etc/systemd/system/standfastd.service.d/quick.conf", "[Service]\nWatchdogSec=16\n")
        node.power_on()
        eventually(lambda: "Quorate" in node.run("clustat").stdout, what="the node has quorum")
        await_timeout(node, is_raised=False)

        node.must("standfast", "config", "set", "token=", "stall_tolerance=30s", "--yes")
        await_timeout(node, is_raised=True)
        daemon, corosync = (node.unit(unit, "MainPID") for unit in ("standfastd", "corosync"))
        node.must("sh", "-c", f"kill -STOP {daemon} {corosync}; sleep 18; kill -CONT {daemon} {corosync}")
        assert "Watchdog timeout" not in node.journal()
        assert node.unit("standfastd", "MainPID") == daemon

        node.must("standfast", "config", "set", "stall_tolerance=3s", "--yes")
        await_timeout(node, is_raised=False)
