"""Virtual machines on the complete state machine: disk images, I/O errors and failed migrations."""

import pytest

from standfast.cluster.participant_events import HealthChecked
from standfast.cluster.tests.test_daemon_restarts import Cluster
from standfast.cluster.tests.test_readiness import read_status
from standfast.wire.guest_disks import DiskImage, GuestDisks
from standfast.wire.resource_state import ResourceState

GUEST = '<vm name="g"/>'


def report(cluster, node, **fields):
    state = ResourceState(service="vm:g", resource="vm:g", **fields)
    cluster.world.feed(cluster.world.machines[node], HealthChecked(remarks=(), resources=(state,)))
    return cluster.tell("settle")


def report_images(cluster, node, *chain):
    top, *backing = (DiskImage("vda", source) for source in chain)
    report(cluster, node, disks=GuestDisks(guest="g", current=(top,), outdated=tuple(backing)))


def list_outdated(cluster):
    return [image.source for disks in cluster.record("vm:g").disks for image in disks.outdated]


def test_outdated_image_is_known_after_a_failed_check_and_a_cold_start():
    cluster = Cluster(GUEST)
    report_images(cluster, 1, "/overlay", "/base")
    assert read_status(cluster).services[0].resources == ()
    cluster.tell("check vm:g failed", "dies 1")
    cluster.kill_all("dies {}")
    cluster.tell("begin")
    assert list_outdated(cluster) == ["/base"]
    cluster.restart()
    assert list_outdated(cluster) == ["/base"]


def test_merged_snapshot_outdates_its_overlay():
    cluster = Cluster(GUEST)
    report_images(cluster, 1, "/overlay", "/base")
    report_images(cluster, 1, "/base")
    assert list_outdated(cluster) == ["/overlay"]


def test_disks_count_once_their_node_owns_the_guest_and_may_have_another_path_there():
    cluster = Cluster(GUEST)
    report_images(cluster, 1, "/dev/sdb")
    report_images(cluster, 2, "/dev/sdc", "/base")
    assert list_outdated(cluster) == []
    cluster.tell("ask -M vm:g by=1 on=2")
    assert list_outdated(cluster) == ["/base"]


def test_io_error_begins_and_ends_an_outage():
    cluster = Cluster(GUEST)
    assert "endpoint.failed vm:g: it is paused" in report(cluster, 1, problem="it is paused", is_outage=True)
    assert "endpoint.checked vm:g" in report(cluster, 1)


def fail_standby():
    cluster = Cluster(GUEST)
    cluster.world.agents.migration_fails = True
    assert "stops vm:g" not in cluster.tell("drain 1 by=1")
    return cluster


def test_guest_that_cannot_migrate_keeps_running_in_standby():
    cluster = fail_standby()
    assert "stops vm:g" not in cluster.tell("ask -M vm:g by=1 on=2", "ask -Z vm:g by=1", "ask -U vm:g by=1")
    assert not cluster.restart()
    assert cluster.record("vm:g").owner == 1
    assert any("it still runs on node1" in problem.text for problem in read_status(cluster).problems)


@pytest.mark.parametrize(
    ("command", "stays", "stops"),
    [("drain 1 by=1", False, False), ("undrain 1 by=1", True, False), ("ask -R vm:g by=1", False, True)],
)
def test_operator_resolves_a_failed_migration(command, stays, stops):
    cluster = fail_standby()
    cluster.world.agents.migration_fails = False
    assert ("stops vm:g" in cluster.tell(command)) is stops
    (row,) = read_status(cluster).services
    assert (row.state, row.owner == "node1", row.waits_for) == ("started", stays, "")


def test_copy_that_a_guest_needs_stops_only_after_its_migration():
    cluster = Cluster(
        '<clone><service name="fs"><script name="fs" file="/fs"/></service></clone>',
        '<vm name="g"><colocate service="fs"/><after service="fs"/></vm>',
    )
    cluster.world.agents.migration_fails = True
    assert " stops " not in cluster.tell("drain 1 by=1")
    cluster.world.agents.migration_fails = False
    assert "stops vm:g" not in cluster.tell("drain 1 by=1")
    assert not cluster.world.machines[1].truth
