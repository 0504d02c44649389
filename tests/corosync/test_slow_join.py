"""A daemon that starts during a long membership change, on real corosync."""

import sys

import pytest
from tests.corosync.by_hand import rig_by_hand
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600), pytest.mark.long]

TOKEN_MS = 30_000  # with the consensus timeout, a silent node blocks the ring for 66 s


def test_daemon_whose_join_is_delayed_exits_so_that_systemd_restarts_it() -> None:
    with rig_by_hand(2) as rig:
        first, second = rig.machines
        rig.place(rig.conf(2, token_ms=TOKEN_MS), rig.machines)
        for machine in rig.machines:
            machine.start_corosync()
        eventually(lambda: first.corosync_member_count() == second.corosync_member_count() == 2)

        # The first corosync accepts the join, but cannot deliver it without the token.
        second.must("sh", "-c", "kill -STOP $(cat /run/corosync.pid)")
        result = first.run(sys.executable, "-m", "standfast.node.daemon", "--foreground", "--engine=corosync")
        assert result.returncode == 1, result.stderr  # not in the unit's RestartPreventExitStatus
        assert "corosync has not completed the join" in result.stderr

        second.must("sh", "-c", "kill -CONT $(cat /run/corosync.pid)")
        restart = (
            f"exec {sys.executable} -m standfast.node.daemon --engine corosync >>/run/standfast/log 2>&1"
        )
        eventually(lambda: first.run("sh", "-c", restart).returncode == 0, what="a join", within_s=180)
        second.start_daemon()
        rig.wait_members(rig.machines)
