"""The result of a fence device's check belongs to the parameters that were checked."""

import re

import pytest
from msgspec.structs import replace

from standfast.cluster.explanation.fence_status import build_fence_report
from standfast.cluster.fencing.distrusted_devices import (
    list_distrusted_devices,
    record_device_evidence,
)
from standfast.cluster.forecast.fence_forecast import forecast_fencing
from standfast.cluster.participant_events import DevicesChecked, RequestSubmitted
from standfast.cluster.state import ConfigRequest
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.story_world import state_of
from standfast.fencing.device_checks import CheckReport
from standfast.fencing.device_trust import EvidenceKind, build_evidence
from standfast.wire.control.fencing import FencePath, Proof


def report_check(cluster, version, proof=Proof.UNPROVEN):
    paths = tuple(
        FencePath(victim=victim, method="1", device="pdu", agent="fence_story", proof=proof)
        for victim in (2, 3)
    )
    report = CheckReport(
        by=1, round=0, version=version, at_s=cluster.state.config.config_version, paths=paths
    )
    cluster.world.feed(cluster.world.machines[1], DevicesChecked(report))
    cluster.tell("settle")


def configure_node3(config, *devices, agent="fence_story"):
    """Return the next configuration, in which node3 has one device for each dictionary of options."""
    (method,) = config.nodes[2].methods
    steps = tuple(replace(method.steps[0], agent=agent, arguments=tuple(one.items())) for one in devices)
    node = replace(config.nodes[2], methods=(replace(method, steps=steps),))
    return replace(config, config_version=config.config_version + 1, nodes=(*config.nodes[:2], node))


def change_device_of_node3(cluster, **options):
    config = configure_node3(cluster.state.config, options or {"ipaddr": "10.1.4.99"})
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
    assert [one.path.proof for one in get_report(cluster).paths] == [Proof.UNPROVEN, Proof.FAILED]
    assert get_report(cluster).alarms == ('fence device "pdu" is not trusted for node3: wrong',)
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


@pytest.mark.parametrize(
    ("options", "count"),
    [
        ({"port": "3", "verbose": "1"}, 1),
        ({"plug": "3", "ssh": "1", "ipport": "22"}, 1),
        ({"port": "4"}, 0),
        ({"port": "3", "ipport": "6231"}, 0),
        ({"port": "3", "switch": "2"}, 0),
    ],
)
def test_distrust_belongs_to_the_plug_and_address(options, count) -> None:
    cluster = ConstrainedCluster()
    report_evidence(cluster, EvidenceKind.REPORTS_OFF)
    change_device_of_node3(cluster, **options)
    assert len(list_distrusted_devices(cluster.state, 3)) == count
    assert (forecast_fencing(cluster.state, 3, (2,)).ms is None) == bool(count)
    assert not report_evidence(cluster, EvidenceKind.REPORTS_ON)


def distrust_first_device(state):
    step = state.config.nodes[2].methods[0].steps[0]
    return record_device_evidence(state, [build_evidence(3, step, EvidenceKind.REPORTS_OFF, "wrong")])


def test_distrust_stored_without_an_outlet_outlasts_a_new_option() -> None:
    cluster = ConstrainedCluster()
    store = tuple(
        replace(record, permanent=re.sub(r',"outlet":"\w*"', "", record.permanent))
        for record in distrust_first_device(cluster.state).store
    )
    assert "outlet" not in repr(store)
    for machine in cluster.world.machines.values():
        session = replace(machine.daemon.session, state=replace(state_of(machine), store=store))
        machine.daemon = replace(machine.daemon, session=session)
    change_device_of_node3(cluster, port="3", verbose="1")
    assert (cluster.state.config.config_version, len(list_distrusted_devices(cluster.state, 3))) == (2, 1)


@pytest.mark.parametrize(
    ("agent", "option", "count"), [("fence_apc", "verbose", 2), ("fence_site", "bank", 1)]
)
def test_two_devices_share_distrust_only_if_their_agent_is_known(agent, option, count) -> None:
    state = ConstrainedCluster().state
    config = configure_node3(state.config, {"port": "3"}, {"port": "3", option: "1"}, agent=agent)
    assert len(list_distrusted_devices(distrust_first_device(replace(state, config=config)), 3)) == count


def run_during_requested_fencing(*commands):
    """Return the state after these commands, which run while node2 fences node3. Each node has its own device."""
    story = ClusterStory()
    for command in ("nodes 1 2 3 4 5", "fencing by hand", "begin", "fence_node 3 begins by=2", *commands):
        story.narrator(command)
    return state_of(story.world.machines[1])


@pytest.mark.parametrize(
    ("commands", "distrusted"), [(["dies 2"], [2, 3]), (["dies 3", "dies 2"], []), (["dies 4"], [])]
)
def test_devices_are_distrusted_if_the_requester_is_lost_instead_of_the_target(commands, distrusted) -> None:
    state = run_during_requested_fencing(*commands)
    assert [nodeid for nodeid in range(1, 6) if list_distrusted_devices(state, nodeid)] == distrusted


@pytest.mark.parametrize(("commands", "attempts"), [([], 0), (["dies 3"], 1), (["fence_node 3 by=2"], 1)])
def test_other_lost_node_is_fenced_only_after_the_requested_fencing_is_verified(commands, attempts) -> None:
    assert run_during_requested_fencing("dies 4", "time 5000", *commands).fence.victim(4).attempts == attempts


def test_drill_ends_distrust_after_the_correction_of_an_unknown_option() -> None:
    cluster = ConstrainedCluster()
    report_evidence(cluster, EvidenceKind.WRONG_MACHINE)
    change_device_of_node3(cluster, port="3", bank="2")
    assert list_distrusted_devices(cluster.state, 3)
    assert not report_evidence(cluster, EvidenceKind.RIGHT_MACHINE)


def test_requested_fencing_of_a_stopped_node_delays_no_other() -> None:
    commands = ("fence_node 3 fails by=2", "leave 3", "fence_node 3 begins by=2", "dies 4", "time 5000")
    assert run_during_requested_fencing(*commands).fence.victim(4).attempts == 1
