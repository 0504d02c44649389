"""A daemon that starts during or after a long membership change, on real corosync."""

import sys

import pytest
from tests.corosync.by_hand import rig_by_hand
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600), pytest.mark.long]

TOKEN_MS = 30_000  # with the consensus timeout, a silent node blocks the ring for 66 s
# Joins the daemons' group and exits. Its child keeps the connection open, so corosync goes on listing it.
STALE_MEMBER = """
import os, signal
from standfast.engine.corosync.corosync import GROUP
from standfast.engine.corosync.corosync_library import CpgConnection
group = CpgConnection(deliver=print, regroup=print, ring=print)
group.join(GROUP)
if os.fork() == 0:
    os.setsid()
    os.closerange(0, 3)
    signal.pause()
os._exit(0)
"""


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


def test_daemon_stops_a_corosync_that_still_lists_its_exited_predecessor() -> None:
    with rig_by_hand(2) as rig:
        first, second = rig.machines
        rig.place(rig.conf(2), rig.machines)
        for machine in rig.machines:
            machine.start_corosync()
        eventually(lambda: first.corosync_member_count() == second.corosync_member_count() == 2)
        eventually(lambda: first.run(sys.executable, "-c", STALE_MEMBER).returncode == 0)

        result = first.run(sys.executable, "-m", "standfast.node.daemon", "--foreground", "--engine=corosync")
        assert result.returncode == 1, result.stderr  # not in the unit's RestartPreventExitStatus
        assert "although it has exited" in result.stderr

        eventually(lambda: first.run("pgrep", "-x", "corosync").returncode == 1, what="the end of corosync")
        first.start_corosync()
        for machine in rig.machines:
            machine.start_daemon()
        rig.wait_members(rig.machines)
