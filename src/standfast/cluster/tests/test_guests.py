"""Virtual machines on the complete state machine: disk images, I/O errors and failed migrations."""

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


def test_disks_are_recorded_only_while_no_earlier_release_is_a_member():
    cluster = Cluster(GUEST)
    report_images(cluster, 1, "/overlay", "/base")
    cluster.tell("leave 3", "daemon 3 starts speaks=1-5")
    assert (cluster.state.protocol, list_outdated(cluster)) == (5, [])
    cluster.tell("leave 3", "daemon 3 starts speaks=1-6")
    assert list_outdated(cluster) == ["/base"]
