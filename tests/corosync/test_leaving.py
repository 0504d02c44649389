"""Nodes that leave for good take their votes along, on corosync too: who stays goes on, down to the last."""

import pytest
from tests.corosync.by_hand import rig_by_hand
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]


def test_cluster_of_three_continues_with_two_and_with_one_after_leave_remove() -> None:
    with rig_by_hand(3) as rig:
        one, two, three = rig.start(rig.conf(3), 3)
        for leaver, left in ((three, 2), (two, 1)):
            leaver.must("cman_tool", "leave", "remove", "-w")
            assert not leaver.has_process("corosync")
            one.wait_quorum(left, left // 2 + 1)
            rig.wait_members([one, two][:left])
        status = eventually(one.view)
        assert status.quorate
        assert all(line.event != "engine.notice" for line in one.history())
        rig.place(rig.conf(3), [three])
        three.start()
        one.wait_quorum(3, 2)
        rig.wait_members([one, three])
