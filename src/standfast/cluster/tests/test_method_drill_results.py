"""Only a drill proves a fence method, for as long as the method keeps its settings."""

import pytest
from msgspec.structs import replace

from standfast.alerting.node_problems import find_unproven_fencing
from standfast.cluster.explanation.fence_status import build_fence_report
from standfast.cluster.fencing.distrusted_devices import (
    distrust_after_requester_loss,
    list_distrusted_devices,
)
from standfast.cluster.fencing.fence_lease import is_lease_withheld
from standfast.cluster.fencing.method_drills import (
    find_slowest_cut_ms,
    find_undrilled_power_method,
    forget_outdated_drills,
    join_undrilled_outlets,
    list_method_reports,
    record_drill_result,
)
from standfast.cluster.fencing.power_probe import plan_member_probe
from standfast.cluster.forecast.fence_forecast import forecast_fencing
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.conf.fencing.drill_result import DrillResult, compute_method_digest
from standfast.conf.fencing.fence_effects import DeviceKind, find_shared_failure
from standfast.conf.model import FenceMethod, FenceStep
from standfast.fencing.device_checks import CheckReport
from standfast.fencing.requested_fencing import Cut
from standfast.wire.control.fencing import FencePath, Proof
from standfast.wire.health import Severity
from standfast.wire.reasons import NO_REASON


def build_method(name, *agents, **settings):
    steps = (
        FenceStep(device=name, agent=f"fence_{agent}", arguments=tuple(settings.items())) for agent in agents
    )
    return FenceMethod(name=name, steps=tuple(steps))


BMC = build_method("bmc", "ipmilan", ip="10.1.4.13", password="one")
PDU = build_method("pdu", "apc_snmp", plug="3", community="private")


@pytest.fixture(scope="module")
def daemon():
    return ConstrainedCluster().world.machines[1].daemon


def configure(state, *methods, guests=()):
    """Give node3 these methods, and let every node report that their devices answer."""
    config = replace(
        state.config, nodes=(*state.config.nodes[:2], replace(state.config.nodes[2], methods=methods))
    )
    paths = tuple(
        FencePath(victim=3, method=method.name, device=step.device, agent=step.agent, proof=Proof.UNPROVEN)
        for method in methods
        for step in method.steps
    )
    reports = tuple(
        CheckReport(by=by, round=0, version=1, at_s=0, paths=paths, is_physical=by not in guests)
        for by in (1, 2, 3)
    )
    state = forget_outdated_drills(state, config)
    return replace(state, config=config, fence=replace(state.fence, reports=reports))


def drill(state, *methods, **result):
    for method in methods:
        state = record_drill_result(state, 3, DrillResult(digest=compute_method_digest(method), **result))
    return state


def get_report(daemon, state):
    return build_fence_report(replace(daemon, session=replace(daemon.session, state=state)), (), 0)


def list_proofs(state):
    return [method.proof for method in list_method_reports(state, state.node(3))]


def list_notices(daemon, state):
    return [
        problem.text
        for problem in find_unproven_fencing(get_report(daemon, state))
        if problem.node == "node3"
    ]


def test_drill_proves_only_its_own_method(daemon):
    state = drill(configure(daemon.session.state, BMC, PDU), BMC, cut_ms=4_000)
    proofs = {path.path.device: path.path.proof for path in get_report(daemon, state).paths}
    assert proofs == {"bmc": Proof.PROVEN, "pdu": Proof.UNPROVEN}
    assert list_notices(daemon, state) == ['fence method "pdu" of node3 has not passed a drill']
    state = drill(state, PDU, cut_ms=12_000)
    assert (list_notices(daemon, state), find_slowest_cut_ms(state, 3)) == ([], 12_000)


@pytest.mark.parametrize(
    ("methods", "proofs"),
    [
        (
            (build_method("bmc", "ipmilan", ip="10.1.4.13", password_file="/two", delay="5"), PDU),
            "proven proven",
        ),
        ((PDU, replace(BMC, name="renamed")), "proven proven"),
        ((build_method("bmc", "ipmilan", ip="10.1.4.14", password="one"), PDU), "unproven proven"),
        ((BMC, build_method("pdu", "apc_snmp", plug="3", community="public")), "proven unproven"),
        ((BMC, replace(PDU, steps=PDU.steps + BMC.steps)), "proven unproven"),
    ],
)
def test_proof_belongs_to_the_settings_of_the_method(daemon, methods, proofs):
    state = drill(configure(daemon.session.state, BMC, PDU), BMC, PDU)
    assert list_proofs(configure(state, *methods)) == proofs.split()


@pytest.mark.parametrize(
    ("agent", "severity"),
    [("ipmilan", Severity.DANGER), ("aws", Severity.DANGER), ("scsi", Severity.HINT), ("lab", Severity.HINT)],
)
def test_undrilled_power_device_is_a_risk_in_the_status_and_in_the_forecast(daemon, agent, severity):
    method = build_method("first", agent)
    state = configure(daemon.session.state, method)
    problems = find_unproven_fencing(get_report(daemon, state))
    assert [problem.severity for problem in problems if problem.node == "node3"] == [severity]
    assert (find_undrilled_power_method(state, state.node(3)) == method) is (severity is Severity.DANGER)
    assert find_undrilled_power_method(drill(state, method), state.node(3)) is None


def test_outlets_in_separate_methods_are_switched_together_until_a_drill_proves_one_alone(daemon):
    def list_devices(state):
        return [[s.device for s in m.steps] for m in join_undrilled_outlets(state, state.node(3)).methods]

    left, right = (build_method(ip, "apc_snmp", ip=ip, plug="3") for ip in ("left", "right"))
    left_by_ssh = build_method("ssh", "apc", ip="left", plug="3")
    state = configure(daemon.session.state, BMC, left, right, left_by_ssh)
    assert list_devices(state) == [["bmc"], ["left", "right"], ["right", "left"], ["ssh", "right"]]
    assert list_devices(drill(state, left, failure="it kept running"))[1] == ["left", "right"]
    assert list_devices(drill(state, left))[1:3] == [["left"], ["right", "left"]]


def test_machine_that_takes_the_place_of_a_removed_node_is_unproven(daemon):
    state = drill(configure(daemon.session.state, BMC), BMC)
    assert list_proofs(
        forget_outdated_drills(state, replace(state.config, nodes=state.config.nodes[:2]))
    ) == ["unproven"]


def test_failed_drill_outlasts_a_good_check_until_another_drill_passes(daemon):
    state = drill(drill(configure(daemon.session.state, PDU), PDU), PDU, failure="no access")
    report = get_report(daemon, state)
    assert {path.path.proof for path in report.paths} == {Proof.FAILED}
    assert report.alarms == ('method "pdu" failed to fence node3 in its last drill: no access',)
    assert forecast_fencing(state, 3, (1, 2)).ms is None
    state = drill(state, PDU, cut_ms=2_000)
    assert (get_report(daemon, state).alarms, forecast_fencing(state, 3, (1, 2)).ms) == ((), 2_000)


@pytest.mark.parametrize("agent", ["manual", "kdump", "watchdog"])
def test_no_drill_is_advised_for_a_method_that_cannot_fence_a_healthy_node(daemon, agent):
    assert list_notices(daemon, configure(daemon.session.state, build_method("m", agent))) == []


def test_no_drill_is_stored_or_advised_while_the_previous_release_is_a_member(daemon):
    state = replace(configure(daemon.session.state, BMC), protocol=7)
    assert (drill(state, BMC), list_notices(daemon, state)) == (state, [])


def test_drill_that_takes_its_requester_down_distrusts_the_drilled_method(daemon):
    state = configure(daemon.session.state, BMC, PDU)
    cut = Cut(
        nodeid=3, incarnation=state.member(3).incarnation, by=2, because=NO_REASON, drill=True, method=1
    )
    state = distrust_after_requester_loss(replace(state, fence=replace(state.fence, cuts=(cut,))), 2, (1, 3))
    assert [evidence.device for evidence in list_distrusted_devices(state, 3)] == ["pdu"]


@pytest.mark.parametrize(
    ("drilled", "guests", "setting", "is_probed"),
    [
        ((BMC, PDU), (), {}, True),
        ((BMC,), (), {}, False),
        ((BMC, PDU), (3,), {}, False),
        ((BMC, PDU), (2,), {}, False),
        ((BMC, PDU), (), {"forbids_power_probe": True}, False),
        ((BMC,), (3,), {"power_probe": True}, True),
        ((), (), {"power_probe": True}, False),
    ],
)
def test_power_probe_is_the_default_for_drilled_physical_servers(daemon, drilled, guests, setting, is_probed):
    state = drill(configure(daemon.session.state, BMC, PDU, guests=guests), *drilled)
    config = replace(state.config, fence_daemon=replace(state.config.fence_daemon, **setting))
    assert bool(plan_member_probe(replace(state, config=config), 3, (1, 2)).steps) is is_probed


@pytest.mark.parametrize(
    ("methods", "kind"),
    [
        (["ipmilan"], DeviceKind.BMC),
        (["heuristics_ping ipmilan", "redfish"], DeviceKind.BMC),
        (["virsh"], DeviceKind.HYPERVISOR),
        (["pve", "pve"], DeviceKind.HYPERVISOR),
        (["vmware_rest", "ipmilan"], DeviceKind.BMC),
        (["ipmilan", "apc_snmp"], None),
        (["virsh", "scsi"], None),
        (["aws"], None),
        ([], None),
    ],
)
def test_device_that_fails_with_its_node_needs_an_independent_method(daemon, methods, kind):
    node = configure(daemon.session.state, *(build_method("m", *agents.split()) for agents in methods)).node(
        3
    )
    assert find_shared_failure(node) is kind


@pytest.mark.parametrize(
    ("is_drill", "number", "expected"), [(True, 0, False), (True, 1, True), (False, 0, True)]
)
def test_node_keeps_its_lease_only_in_the_drill_of_a_power_method(daemon, is_drill, number, expected):
    state = configure(daemon.session.state, BMC, build_method("lease", "watchdog", lease="1"))
    cut = Cut(nodeid=3, incarnation=None, by=1, because=NO_REASON, drill=is_drill, method=number)
    assert is_lease_withheld(replace(state, fence=replace(state.fence, cuts=(cut,))), 3) is expected
