"""The result of a fence device's check belongs to the parameters that were checked."""

from msgspec.structs import replace

from standfast.cluster.explanation.fence_status import build_fence_report
from standfast.cluster.fencing.distrusted_devices import list_distrusted_devices, record_device_evidence
from standfast.cluster.forecast.fence_forecast import forecast_fencing
from standfast.cluster.participant_events import DevicesChecked, RequestSubmitted
from standfast.cluster.state import ConfigRequest
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.fencing.device_checks import CheckReport
from standfast.fencing.device_trust import EvidenceKind, build_evidence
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


def report_evidence(cluster, kind):
    evidence = build_evidence(3, cluster.state.config.nodes[2].methods[0].steps[0], kind, "wrong")
    report = CheckReport(by=1, round=0, version=1, at_s=0, evidence=(evidence,))
    cluster.world.feed(cluster.world.machines[1], DevicesChecked(report))
    cluster.tell("settle")
    return list_distrusted_devices(cluster.state, 3)


def test_distrust_outlasts_later_reports_and_ends_with_a_correction() -> None:
    cluster = ConstrainedCluster()
    report_evidence(cluster, EvidenceKind.REPORTS_OFF)
    assert get_report(cluster).alarms == ('fence device "pdu" is not trusted for node3: wrong',)
    report_check(cluster, 1)
    assert [one.path.proof for one in get_report(cluster).paths] == [Proof.PROVEN, Proof.FAILED]
    assert forecast_fencing(cluster.state, 3, (2,)).ms is None
    change_device_of_node3(cluster)
    assert get_report(cluster).alarms == ()


def test_each_kind_of_distrust_ends_only_with_its_own_counterevidence() -> None:
    cluster = ConstrainedCluster()
    assert report_evidence(cluster, EvidenceKind.REPORTS_OFF)
    assert report_evidence(cluster, EvidenceKind.RIGHT_MACHINE)
    assert not report_evidence(cluster, EvidenceKind.REPORTS_ON)
    assert report_evidence(cluster, EvidenceKind.WRONG_MACHINE)
    assert report_evidence(cluster, EvidenceKind.REPORTS_ON)
    assert not report_evidence(cluster, EvidenceKind.RIGHT_MACHINE)


def test_evidence_is_not_stored_with_a_member_of_an_earlier_release() -> None:
    cluster = ConstrainedCluster()
    mixed = replace(cluster.state, protocol=4)
    assert record_device_evidence(mixed, report_evidence(cluster, EvidenceKind.REPORTS_OFF)) == mixed
