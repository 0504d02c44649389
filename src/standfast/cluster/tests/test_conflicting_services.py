"""Two services of a stored configuration hold one address, and only one of them runs."""

from standfast.cluster.explanation.status_warnings import list_status_warnings
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_constraints import define

OLD = define("old", '<ip address="10.1.4.150"/>')
TWIN = define("twin", '<ocf.heartbeat.IPaddr2 name="vip" ip="10.1.4.150"/>')


def test_only_one_starts_and_the_status_reports_the_conflict():
    cluster = ConstrainedCluster(OLD, TWIN)
    assert list(cluster.placed) == ["old"]
    assert "service:old holds its address 10.1.4.150" in cluster.explain("service:twin")
    (warning,) = list_status_warnings(cluster.world.machines[1].daemon.session, 0)
    assert warning.problem.text.startswith("service:old and service:twin have the same address 10.1.4.150")


def test_holder_keeps_the_address_through_requests_moves_and_failures():
    cluster = ConstrainedCluster(OLD, TWIN)
    cluster.tell("ask -d service:old by=1")
    assert list(cluster.placed) == ["twin"]
    for command in (
        "ask -e service:old by=1",
        "ask -r service:twin by=1 on=3",
        "check service:twin failed",
        "dies 3",
    ):
        cluster.tell(command, "time 61000")
        assert list(cluster.placed) == ["twin"], command


def test_later_service_stops_if_both_run():
    cluster = ConstrainedCluster(OLD, TWIN.replace("150", "151"))
    cluster.update(OLD, TWIN)
    assert list(cluster.placed) == ["old"]
    cluster.update(OLD, TWIN.replace("150", "151"))
    assert sorted(cluster.placed) == ["old", "twin"]


def test_services_with_volumes_of_one_group_never_start_together():
    """A file that names the group in both lvm resources does not load at all."""
    services = (define(name, f'<lvm name="{name}" lv_name="{name}"/>') for name in "ab")
    cluster = ConstrainedCluster('<resource-defaults><lvm vg_name="data"/></resource-defaults>', *services)
    assert list(cluster.placed) == ["a"]
    assert "service:a holds its volume group data" in cluster.explain("service:b")
