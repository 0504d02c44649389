"""The plan says when a program begins to fail over without fencing."""

import pytest

from standfast.cluster.tests.test_requires_quorum import FENCED_VIP, VIP, UnfencedCluster
from standfast.node.control.config_plan import plan_config_update
from standfast.node.control.tests.test_config_plan import forest_of

JOB = '<service name="job" requires="quorum"><script name="job" file="/bin/true"/></service>'


@pytest.mark.parametrize(
    ("old", "new", "warns"),
    [
        (VIP, VIP + JOB, True),
        (JOB.replace("quorum", "fencing"), JOB, True),
        (JOB, VIP + JOB, False),
        (FENCED_VIP, VIP, False),
    ],
    ids=["new program", "changed attribute", "unchanged program", "address"],
)
def test_plan_says_that_a_program_can_run_twice(old, new, warns):
    cluster = UnfencedCluster(old)
    plan = plan_config_update(
        cluster.state, "", cluster.build_config([new], 2), forest_of, nodeid=1, on_corosync=False
    )
    assert any("can run twice" in line for line in plan.needs) == warns
