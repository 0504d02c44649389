"""Expected votes that an operator has lowered stay in corosync when the daemon restarts."""

import pytest
from tests.corosync.by_hand import rig_by_hand
from tests.corosync.site_rig import site_rig
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]


def test_survivor_manages_its_services_and_repeats_the_promise_after_a_daemon_restart() -> None:
    with rig_by_hand(3) as rig:
        survivor, *others = rig.start(rig.conf(3), 3)
        for machine in others:
            rig.lab.kill(machine.name)
        eventually(lambda: (status := survivor.view()) and not status.quorate)
        assert survivor.run("standfast", "cluster", "quorum", "expect", "1", "--yes").returncode == 0

        def is_managed() -> bool:
            status = survivor.view()
            if status is None or any(node.victim for node in status.nodes):
                return False
            return [service.state for service in status.services or ()] == ["started"]

        eventually(is_managed)
        survivor.kill_daemon()
        survivor.start_daemon()
        eventually(is_managed)
        assert "override" in [problem.kind for problem in survivor.view().problems]


@pytest.mark.long
def test_first_node_that_returns_interrupts_no_service() -> None:
    with site_rig(3, fencing=()) as rig:
        owner = rig.owner()
        absent = rig.others(owner)
        for name in absent:
            rig.lab.kill(name)
        eventually(lambda: rig.list_stops()[-1:] == [f"stopped {owner}"])
        rig.shell(owner, "standfast cluster quorum expect 1 --yes")
        assert rig.owner(on=owner) == owner
        server, stops = rig.web_server(owner), rig.list_stops()

        rig.lab.power_on(absent[0])
        eventually(lambda: rig.takes_part(absent[0]), within_s=150)
        assert (rig.web_server(owner), rig.list_stops()) == (server, stops)
