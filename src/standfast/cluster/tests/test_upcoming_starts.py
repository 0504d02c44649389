"""Which instance gets free room does not depend on the order in which agents finish."""

import pytest

from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.story_machine import RUNNING
from standfast.cluster.tests.test_constraints import CPU, define, list_nodes

TWO_CPUS = '<demand cpu="2"/>'


def test_service_keeps_its_room_while_it_recovers_from_a_failed_stop():
    batch = define("batch", TWO_CPUS, options='priority="-1"')
    cluster = ConstrainedCluster(batch, f"<clone>{define('web', CPU)}</clone>", nodes=list_nodes(2, 2, 0))
    home = cluster.placed["batch"]
    cluster.tell(f"stop_fails service:batch {home}", "check service:batch failed", "works service:batch")
    story = cluster.tell(f"{home} loses service:batch", f"daemon {home} dies", f"daemon {home} starts")
    assert cluster.placed == {"batch": home}
    assert "copy:web" not in story


@pytest.mark.parametrize("rival", [define("web", CPU), define("web", '<separate service="app"/>')])
def test_service_that_must_leave_after_maintenance_keeps_the_room_that_it_has_vacated(rival):
    cluster = ConstrainedCluster(define("app", CPU), rival, nodes=list_nodes(1, 1, 0))
    cluster.tell("drain 2 by=1", "drain 3 by=1", "maintenance on by=1", "1 loses service:app")
    cluster.world.machines[2].truth["service:app"] = RUNNING
    cluster.world.may_overlap.add("service:app")  # the other nodes run a stop, which has nothing to do
    story = cluster.tell("agents by hand", "maintenance off by=1")
    story += cluster.tell("ended 1 service:app ok", "ended 2 service:app ok")
    assert "starts service:web" not in story
    assert "node 1 starts service:app" in story
