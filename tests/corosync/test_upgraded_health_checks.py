"""Health checks that the previous release has set up, during and after an upgrade."""

import pytest
from tests.corosync.mixed_rig import mixed_rig
from tests.support.releases import CURRENT
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(600)]

LAST_WITHOUT_TRIALS = 6
SERVICE = '<service name="vip"><process name="vip" command="/bin/sleep 9001"/></service>'
WEIGHTED_RECIPE = """
standfast node healthcheck add proxy script='test ! -e /run/proxy-is-down' interval=1 damping=1
standfast constraint add vip prefer attribute=proxy min=1 --yes
standfast node set vapp1 attribute.priority=101 --yes
standfast constraint add vip prefer attribute=priority rank=highest --yes --wait
standfast service move vip vapp2 --yes --wait
"""


def test_weighted_recipe_of_an_earlier_release_fails_over_after_a_manual_move() -> None:
    with mixed_rig(LAST_WITHOUT_TRIALS, more=SERVICE, nodes=2) as mixed:
        rig = mixed.rig

        def list_hosts() -> list[str]:
            return [
                name for name in rig.names if any("sleep 9001" in line for _, _, line in rig.processes(name))
            ]

        mixed.typed("vapp1", WEIGHTED_RECIPE)
        mixed.install("vapp1", CURRENT)
        plan = mixed.typed("vapp1", "standfast node healthcheck add loopback link=lo --service vip")
        assert "loopback passes on vapp1" in plan
        assert "loopback has no result on vapp2: a member is not upgraded yet" in plan
        assert "upgrade vapp2 first" in mixed.typed(
            "vapp1", "! standfast node healthcheck set proxy fall=2 2>&1"
        )
        mixed.install("vapp2", CURRENT)
        mixed.typed("vapp1", "standfast node healthcheck set proxy fall=2 --wait")
        assert list_hosts() == ["vapp2"]
        rig.shell("vapp2", "touch /run/proxy-is-down")
        eventually(lambda: list_hosts() == ["vapp1"], what="the failover")
