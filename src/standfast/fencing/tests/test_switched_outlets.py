"""An outlet that an incomplete fencing has switched off is restored, and nothing else is switched on."""

import pytest
from msgspec.structs import replace

from standfast.conf.model import ClusterNode, FenceMethod, FenceStep
from standfast.fencing.domain import Attempt, FenceDomain, Victim
from standfast.fencing.metadata import AgentMetadata, AgentParameter
from standfast.fencing.method import plan_method_tasks
from standfast.fencing.method_execution import (
    MAY_BE_SUSPENDED,
    STAYS_OFF,
    DeviceResponse,
    execute_fence_method,
    restore_outlet,
)
from standfast.fencing.record import Fencing
from standfast.fencing.switched_outlets import (
    AGE_S_MAX,
    LATE_OFF_S,
    OutletAction,
    OutletJournal,
    build_restore_task,
    decide_outlet_action,
)
from standfast.wire.reasons import NO_REASON

METADATA = AgentMetadata(
    name="fence_x",
    parameters=(AgentParameter(name="action", default="reboot"),),
    actions=frozenset({"on", "off", "reboot", "status"}),
)
WAIT, RESTORE, FORGET = OutletAction
LOST = Victim(nodeid=2, generation=1, reason=NO_REASON, since_ms=0, hold_until_ms=0)
SITUATIONS = {
    "member": FenceDomain(),
    "victim": FenceDomain(victims=(LOST,)),
    "being fenced": FenceDomain(victims=(replace(LOST, attempt=Attempt(number=2, by=3)),)),
    "fenced": FenceDomain(history=(Fencing(nodeid=2, at_ms=0, how="agent"),)),
    "confirmed off": FenceDomain(history=(Fencing(nodeid=2, at_ms=0, how="override"),)),
    "stopped": FenceDomain(history=(Fencing(nodeid=2, at_ms=0, how="member"),)),
}


class Rack:
    """vapp2, with one outlet on each device. The device `refusing` answers "off" with a failure."""

    def __init__(self, devices, agent="fence_apc", **options):
        steps = tuple(
            FenceStep(device=name, agent=agent, arguments=tuple(options.items())) for name in devices
        )
        self.node = ClusterNode(name="vapp2", nodeid=2, methods=(FenceMethod(name="power", steps=steps),))
        self.on = set(devices)
        self.refusing = devices[-1]
        self.now_s = 0
        self.journal = OutletJournal(lambda: self.now_s)

    def fence(self, journal=None):
        (method,) = self.node.methods
        tasks = plan_method_tasks(method, {method.steps[0].agent: METADATA})
        return self.run(
            execute_fence_method(
                tasks, "vapp2", (), lambda *_: None, lambda: None, journal=journal or self.journal
            )
        )

    def decide(self, situation):
        members = (1, 2) if situation == "member" else (1,)
        return decide_outlet_action(
            self.journal, self.journal.outlets[0], SITUATIONS[situation], (self.node,), members
        )

    def restore(self):
        for outlet in self.journal.outlets:
            self.run(restore_outlet(self.journal, outlet, build_restore_task(outlet, self.node)))

    def run(self, procedure):
        answer = None
        try:
            while True:
                answer = self._execute(procedure.send(answer))
        except StopIteration as end:
            return end.value

    def _execute(self, command):
        device = command.task.device.device
        if command.action == "status":
            return DeviceResponse(exit_code=0 if device in self.on else 2)
        if command.action == "on":
            self.on.add(device)
        elif device == self.refusing:
            return DeviceResponse(exit_code=1, reason="timed out")
        else:
            self.on.discard(device)
        return DeviceResponse(exit_code=0)


def fail_once(devices, agent="fence_apc", **options):
    rack = Rack(devices, agent, **options)
    assert rack.fence().reason == "timed out"
    rack.refusing = ""
    return rack


def test_retry_restores_the_outlet_that_the_failed_attempt_has_switched_off():
    rack = fail_once("ab")
    assert rack.on == {"b"}
    assert not rack.fence().reason
    assert (rack.on, rack.journal.outlets) == ({"a", "b"}, ())


def test_each_node_restores_its_own_outlets():
    rack = fail_once("ab")
    assert not rack.fence(OutletJournal(lambda: 0)).reason
    assert (rack.on, rack.decide("fenced")) == ({"b"}, RESTORE)
    rack.restore()
    assert rack.on == {"a", "b"}


@pytest.mark.parametrize(
    ("agent", "age_s", "extra"),
    [
        ("fence_ipmilan", AGE_S_MAX, ""),
        ("fence_ipmilan", AGE_S_MAX + 1, STAYS_OFF),
        ("fence_aws", 0, ""),
        ("fence_pve", 0, MAY_BE_SUSPENDED),
    ],
)
def test_machine_that_goes_off_after_a_timeout_is_started_unless_it_may_be_suspended(agent, age_s, extra):
    rack = fail_once("a", agent)
    rack.on.clear()
    rack.now_s = age_s
    assert (rack.fence().extra, rack.on) == (extra, set() if extra else {"a"})


def test_record_of_an_outlet_that_is_on_is_kept_while_the_device_may_still_switch():
    rack = fail_once("ab")
    rack.restore()
    assert [outlet.device for outlet in rack.journal.outlets] == ["b"]
    rack.now_s = LATE_OFF_S + 1
    rack.restore()
    assert rack.journal.outlets == ()


def test_successful_fencing_leaves_outlets_with_action_off_for_good():
    rack = fail_once("ab", action="off")
    assert [rack.decide(name) for name in ("member", "victim", "fenced")] == [RESTORE, WAIT, WAIT]
    rack.fence()
    assert (rack.on, rack.journal.outlets) == (set(), ())


@pytest.mark.parametrize(
    ("situation", "age_s", "only_outlet", "one_of_two"),
    [
        ("member", 0, WAIT, RESTORE),
        ("member", AGE_S_MAX + 1, FORGET, RESTORE),
        ("victim", 0, WAIT, RESTORE),
        ("being fenced", 0, WAIT, WAIT),
        ("fenced", 0, RESTORE, RESTORE),
        ("fenced", AGE_S_MAX + 1, FORGET, WAIT),
        ("confirmed off", 0, WAIT, WAIT),
        ("stopped", 0, WAIT, WAIT),
    ],
)
def test_action_depends_on_what_became_of_the_node(situation, age_s, only_outlet, one_of_two):
    racks = fail_once("a"), fail_once("ab")
    for rack in racks:
        rack.now_s = age_s
    assert [rack.decide(situation) for rack in racks] == [only_outlet, one_of_two]


def test_outlet_that_is_no_longer_configured_is_forgotten():
    rack = fail_once("ab", plug="1")
    rack.node = Rack("ab", plug="2").node
    assert rack.decide("member") is FORGET
