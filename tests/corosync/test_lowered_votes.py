"""Expected votes that an operator has lowered stay in corosync when the daemon restarts."""

import pytest
from tests.corosync.by_hand import rig_by_hand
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
