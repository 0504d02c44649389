"""The result of a fence device's check belongs to the parameters that were checked."""

from msgspec.structs import replace

from standfast.cluster.explanation.fence_status import build_fence_report
from standfast.cluster.participant_events import DevicesChecked, RequestSubmitted
from standfast.cluster.state import ConfigRequest
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.fencing.device_checks import CheckReport
from standfast.wire.control.fencing import FencePath, Proof


def report_check(cluster, version, proof=Proof.PROVEN):
    paths = tuple(
        FencePath(victim=victim, method="1", device="pdu", agent="fence_story", proof=proof)
        for victim in (2, 3)
    )
    report = CheckReport(
        by=1, round=0, version=version, at_s=cluster.state.config.config_version, paths=paths
    )
    cluster.world.feed(cluster.world.machines[1], DevicesChecked(report))
    cluster.tell("settle")


def change_device_of_node3(cluster):
    config = cluster.state.config
    (method,) = config.nodes[2].methods
    step = replace(method.steps[0], arguments=(("ipaddr", "10.1.4.99"),))
    node = replace(config.nodes[2], methods=(replace(method, steps=(step,)),))
    config = replace(config, config_version=config.config_version + 1, nodes=(*config.nodes[:2], node))
    cluster.world.open_requests["new"] = 1
    request = ConfigRequest(id="new", asked_by=1, document="another address", cluster=config)
    cluster.world.feed(cluster.world.machines[1], RequestSubmitted(request))
    cluster.tell("settle")


def get_report(cluster):
    return build_fence_report(cluster.world.machines[1].daemon, (), 0)


def list_checked(cluster):
    return [path.victim for path in get_report(cluster).paths]


def test_changed_device_has_no_result_until_its_new_parameters_are_checked() -> None:
    cluster = ConstrainedCluster()
    report_check(cluster, 1)
    cluster.update('<service name="web"/>')
    assert (list_checked(cluster), "node1" in get_report(cluster).missing) == (["node2", "node3"], False)
    change_device_of_node3(cluster)
    assert (list_checked(cluster), "node1" in get_report(cluster).missing) == (["node2"], True)
    report_check(cluster, 2)  # it began before the change
    assert list_checked(cluster) == ["node2"]
    report_check(cluster, 3)
    assert list_checked(cluster) == ["node2", "node3"]


def test_failed_check_of_earlier_parameters_raises_no_warning() -> None:
    cluster = ConstrainedCluster()
    report_check(cluster, 1, Proof.FAILED)
    change_device_of_node3(cluster)
    (alarm,) = get_report(cluster).alarms
    assert alarm.endswith("fencing node2 may fail")
