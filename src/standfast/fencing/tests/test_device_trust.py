"""A fence method relies on no distrusted device, and starts neither a suspended guest nor a second copy of one."""

import pytest

from standfast.conf.model import FenceMethod, FenceStep
from standfast.fencing.device_trust import (
    EvidenceKind,
    build_evidence,
    compute_outlet_digest,
    compute_target_digest,
)
from standfast.fencing.metadata import AgentMetadata, AgentParameter
from standfast.fencing.method import DeviceTask, plan_method_tasks
from standfast.fencing.method_execution import (
    MAY_BE_SUSPENDED,
    STAYS_OFF,
    DeviceResponse,
    MethodOutcome,
    execute_fence_method,
    restore_device,
)
from standfast.fencing.switched_outlets import OutletJournal

METADATA = AgentMetadata(
    name="fence_x",
    parameters=(AgentParameter(name="action", default="reboot"), AgentParameter(name="method")),
    actions=frozenset({"on", "off", "reboot", "status"}),
)


def build_step(plug, agent="fence_apc", **options):
    return FenceStep(device="pdu", agent=agent, arguments=(("plug", plug), *options.items()))


def run_method(steps, *, on, distrusted=(), kind=EvidenceKind.REPORTS_OFF, is_late=False):
    """Return the outcome and the switching commands. `is_late` delays the evidence until the first of them."""
    powered, switched = set(on), []
    evidence = [build_evidence(2, step, kind, "wrong") for step in distrusted]
    tasks = plan_method_tasks(FenceMethod(name="m", steps=steps), {step.agent: METADATA for step in steps})
    execution = execute_fence_method(
        tasks,
        "vapp2",
        (),
        lambda *_: None,
        lambda: None,
        journal=OutletJournal(lambda: 0),
        list_distrusted=lambda: evidence if switched or not is_late else (),
    )
    answer = None
    try:
        while command := execution.send(answer):
            plug = command.task.device.arguments[0][1]
            if command.action == "status":
                answer = DeviceResponse(exit_code=0 if plug in powered else 2)
            else:
                answer = DeviceResponse(
                    exit_code=0, output="" if plug in powered else "Success: Already OFF\n"
                )
                switched.append(f"{command.action} {plug}")
                powered.discard(plug)
    except StopIteration as end:
        return end.value, switched


A, B = build_step("a"), build_step("b")
REFUSED = MethodOutcome(reason='device "pdu" is not trusted: wrong')


@pytest.mark.parametrize(
    "steps",
    [
        (A,),
        (A, B),
        (build_step("c", "fence_heuristics_ping"), A),
        (build_step("a", action="off"), build_step("a", action="on")),
    ],
)
def test_method_without_a_trusted_power_device_fails_and_switches_nothing(steps):
    assert run_method(steps, on="", distrusted=(A, B)) == (REFUSED, [])


def test_evidence_that_arrives_during_the_method_counts():
    assert run_method((A,), on="a", distrusted=(A,), is_late=True) == (REFUSED, ["off a"])


@pytest.mark.parametrize("agent", ["fence_apc", "fence_virsh"])
def test_dead_supply_or_former_hypervisor_does_not_block_and_stays_off(agent):
    steps = build_step("a", agent), build_step("b", agent)
    assert run_method(steps, on="b", distrusted=steps[:1]) == (MethodOutcome(), ["off b", "on b"])


def test_device_that_is_on_again_is_used_unless_it_has_switched_the_wrong_machine():
    assert run_method((A,), on="a", distrusted=(A,)) == (MethodOutcome(), ["off a", "on a"])
    assert run_method((A,), on="a", distrusted=(A,), kind=EvidenceKind.WRONG_MACHINE) == (REFUSED, [])


@pytest.mark.parametrize(
    "agent", ["fence_vmware_rest", "fence_vmware_soap", "fence_vbox", "/sbin/fence_virsh"]
)
def test_guest_is_started_only_if_the_fencing_has_powered_it_off(agent):
    explicit = build_step("a", agent, action="off"), build_step("a", agent, action="on")
    for steps in ((build_step("a", agent),), explicit):
        assert run_method(steps, on="") == (MethodOutcome(extra=MAY_BE_SUSPENDED), [])
        assert run_method(steps, on="a") == (MethodOutcome(), ["off a", "on a"])


@pytest.mark.parametrize(
    "steps", [(A,), (A, B), (build_step("a", action="off"), build_step("a", action="on"))]
)
def test_server_that_was_already_off_stays_off(steps):
    assert run_method(steps, on="") == (MethodOutcome(extra=STAYS_OFF), [])


def test_only_the_supply_that_was_on_is_switched_on_again():
    assert run_method((A, B), on="b") == (MethodOutcome(), ["off b", "on b"])


def test_unknown_agent_gets_off_although_it_reports_off():
    assert run_method((build_step("a", "fence_site"),), on="") == (MethodOutcome(extra=STAYS_OFF), ["off a"])


def test_power_cycle_is_sent_only_to_a_machine_that_is_on():
    steps = (build_step("a", "fence_ipmilan", method="cycle"),)
    assert run_method(steps, on="") == (MethodOutcome(extra=STAYS_OFF), [])
    assert run_method(steps, on="a") == (MethodOutcome(), ["reboot a"])


def test_timeouts_and_credentials_do_not_correct_a_device():
    assert compute_target_digest(
        build_step("a", delay="5", power_timeout="9", passwd="x")
    ) == compute_target_digest(A)
    assert compute_target_digest(build_step("a", ip="10.1.4.9")) != compute_target_digest(A)


@pytest.mark.parametrize(
    ("agent", "commands"),
    [
        ("fence_apc_snmp", ["off a", "on a"]),
        ("fence_aws_vpc_net", ["off a"]),
        ("fence_site", ["reboot a", "reboot a"]),
    ],
)
def test_on_is_sent_only_to_a_known_power_agent(agent, commands) -> None:
    assert run_method((build_step("a", agent),), on="a") == (MethodOutcome(), commands)


def test_configured_on_is_sent_to_an_unknown_agent() -> None:
    steps = tuple(build_step("a", "fence_site", action=action) for action in ("off", "on"))
    assert run_method(steps, on="a")[1] == ["off a", "on a"]


@pytest.mark.parametrize("agent", ["fence_ovm", "fence_skalar", "fence_nutanix_ahv"])
def test_agent_that_reports_a_suspended_guest_as_off_does_not_start_it(agent) -> None:
    assert run_method((build_step("a", agent),), on="") == (MethodOutcome(extra=MAY_BE_SUSPENDED), [])


def test_stored_key_is_that_of_earlier_releases() -> None:
    assert compute_target_digest(build_step("a", lanplus="1")) == "105871f24c6474de"


@pytest.mark.parametrize(
    "exit_codes",
    [(None,), (1, 0), (1, 1), (1, 2, 1), (1, 2, 0, 0), (1, 2, 0, None)],
    ids=["timeout", "started", "outage", "off fails too", "one failure", "second timeout"],
)
def test_failed_reboot_alone_does_not_justify_on(exit_codes) -> None:
    procedure = restore_device(
        DeviceTask(step=0, device=A, action="on", starts_by_reboot=True, has_rebooted=True)
    )
    *answers, last = (DeviceResponse(exit_code=code) for code in exit_codes)
    assert "on" not in [procedure.send(answer).action for answer in (None, *answers)]
    with pytest.raises(StopIteration):
        procedure.send(last)


@pytest.mark.parametrize(("first", "last"), [("outlet", "port"), ("ip", "host"), ("port", "domain")])
def test_later_option_does_not_hide_a_corrected_plug_or_address(first, last) -> None:
    wrong, right = (build_step("a", "fence_site", **{first: value, last: "8080"}) for value in "12")
    assert compute_outlet_digest(wrong) != compute_outlet_digest(right)
