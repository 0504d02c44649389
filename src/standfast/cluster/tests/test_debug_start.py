"""The cluster knows where a debug-start may run, and ends it before any other start."""

import pytest

from standfast.cluster.tests.constrained_cluster import ConstrainedCluster

WEB = "service:web"


def debug_on_node2(*others, rules=""):
    cluster = ConstrainedCluster(f'<service name="web">{rules}</service>', *others)
    cluster.tell(f"ask -d {WEB} by=1", f"debug {WEB} by=2", "time 60000")
    assert list_hosts(cluster) == [2]
    return cluster


def list_hosts(cluster, service=WEB):
    return [nodeid for nodeid, machine in cluster.world.machines.items() if service in machine.truth]


@pytest.mark.parametrize(
    ("commands", "hosts"),
    [
        ([f"ask -e {WEB} by=1 on=1"], [1]),
        ([f"debug {WEB} by=3"], [2]),
        ([f"stop_fails {WEB} 2", f"ask -e {WEB} by=1 on=1"], [2]),
        ([f"ask -Z {WEB} by=1", f"ask -U {WEB} by=1"], []),
        (["daemon 1 dies", "daemon 1 starts"], [2]),
        ([f"ask confirm-stopped {WEB} by=1", f"ask -e {WEB} by=1 on=1"], [1]),
        (["leave 2"], []),
        (["stop by=1"], []),
        (["fencing by hand", "cut 1,3 2", "time 60000"], []),
    ],
)
def test_events_that_end_a_debug_start(commands, hosts):
    cluster = debug_on_node2()
    cluster.tell(*commands)
    assert list_hosts(cluster) == hosts


def test_enable_needs_the_fencing_of_a_lost_debug_node():
    cluster = debug_on_node2()
    cluster.tell("fencing by hand", "dies 2", f"ask -e {WEB} by=1 on=1")
    assert 1 not in list_hosts(cluster)
    cluster.tell("override 2 by=1", f"ask -e {WEB} by=1 on=1")
    assert list_hosts(cluster) == [1]


def test_debug_start_of_a_running_service_is_refused():
    cluster = ConstrainedCluster('<service name="web"/>')
    cluster.tell(f"debug {WEB} by=2")
    assert "is not disabled" in str(cluster.state.outcomes[-1].text)


@pytest.mark.parametrize("rule", ["colocate", "separate", "after"])
def test_debug_start_does_not_hold_up_a_related_service(rule):
    cluster = debug_on_node2('<service name="db"/>', rules=f'<{rule} service="db"/>')
    for nodeid in (3, 2, 1):
        cluster.tell(f"ask -r service:db by=1 on={nodeid}")
        assert list_hosts(cluster, "service:db") == [nodeid]
