"""standfast node restart-daemon on real corosync: the daemon of a node begins anew, and nothing else changes."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from tests.corosync.machines import Machine, add_service, machines, owner_of, short_folder, start_all
from tests.support.leaving import LEAVE
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]


def test_services_continue_while_every_daemon_restarts() -> None:
    with short_folder() as folder, machines(folder, 2) as two:
        add_service(two)
        start_all(two)
        eventually(lambda: owner_of(two[0]) is not None)
        owner = next(machine for machine in two if machine.name == owner_of(two[0]))
        pid = owner.must("cat", "/run/web.pid")
        for machine in two:
            said = machine.must("standfast", "node", "restart-daemon")
            assert f"the daemon on {machine.name} has restarted" in said
            eventually(lambda: all(one.members() == ["vapp1", "vapp2"] for one in two))
            eventually(lambda: all(owner_of(one) == owner.name for one in two))
        assert owner.must("cat", "/run/web.pid") == pid
        owner.must("kill", "-0", pid.strip())
        for machine in two:  # what a daemon missed, the other one tells it soon
            eventually(
                lambda m=machine: m.must("standfast", "report", "--events").count("daemon.started") == 4
            )  # type: ignore[misc]
            assert "fence.began" not in machine.must("standfast", "report", "--events")


@pytest.mark.long
def test_one_of_the_last_two_daemons_restarts_and_the_other_keeps_quorum_and_service() -> None:
    with short_folder() as folder, machines(folder, 3) as three:
        add_service(three)
        start_all(three)
        eventually(lambda: owner_of(three[0]) is not None)
        owner = next(machine for machine in three if machine.name == owner_of(three[0]))
        gone, idle = (machine for machine in three if machine is not owner)
        pid = owner.must("cat", "/run/web.pid")
        gone.must(*LEAVE)
        here = sorted([owner.name, idle.name])
        for begin_anew in (_restart, _restart, _kill, _kill, _restart, _kill):
            eventually(lambda: owner.members() == idle.members() == here)
            begin_anew(idle)
        eventually(lambda: owner.members() == idle.members() == here)
        _restart_together(owner, idle)
        eventually(lambda: owner.members() == idle.members() == here)
        assert owner.must("cat", "/run/web.pid") == pid
        assert "Quorum Dissolved" not in owner.must("cat", "/var/log/cluster/standfastd.log")


def _restart(machine: Machine) -> None:
    machine.must("standfast", "node", "restart-daemon")


def _kill(machine: Machine) -> None:
    machine.must("sh", "-c", "kill -9 $(pgrep -f standfast.node.daemo[n])")
    machine.must("standfast", "node", "start")


def _restart_together(*some: Machine) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(_restart, some))
