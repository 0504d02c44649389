"""What a boot server's rollout may do to a node."""

import io

import pytest
from msgspec.structs import replace

from standfast.boot import rollout_rules
from standfast.command_line.dispatch import dispatch_command
from standfast.wire.bans import Ban, build_ban_write
from standfast.wire.control.protocol import Move, Moves, NodeStatus, ServiceStatus, Status
from standfast.wire.control.readiness import ServiceReadiness
from standfast.wire.control.rollout import Rollout, RolloutOrder, RolloutPhase

UP = NodeStatus(name="a", nodeid=1, online=True, local=False, estranged=False, manager=True)
DOWN = replace(UP, name="b", nodeid=2, online=False, manager=False)
WEB = ServiceStatus(
    name="service:web", state="started", owner="a", last_owner=None, restarts=0, transition_s=0
)
STATUS = Status(
    cluster="c",
    cluster_id=1,
    config_version=1,
    view_id=1,
    quorate=True,
    synced=True,
    local=1,
    nodes=(UP, DOWN),
    services=(WEB,),
)
STRANDED = Move(service=WEB.name, source="a", target=None)
ORDER = RolloutOrder(id="1", nodes=("a",), reboot=True, limit_s=60, settle_s=10)
LAST_NODE = "a is the last node that can run service:web, because b cannot now"


@pytest.mark.parametrize(
    ("readiness", "move", "expected"),
    [
        ((ServiceReadiness(service=WEB.name, ready=("a",), unknown=("b",)),), STRANDED, LAST_NODE),
        ((ServiceReadiness(service=WEB.name, ready=("a",), not_ready=("b",)),), STRANDED, LAST_NODE),
        ((), STRANDED, LAST_NODE),  # an earlier release
        ((ServiceReadiness(service=WEB.name, ready=("a",)),), STRANDED, ""),
        ((), replace(STRANDED, is_redundant=True), ""),
        ((), replace(STRANDED, target="c"), ""),
    ],
)
def test_service_stops_for_a_reboot_only_if_no_other_node_may_ever_run_it(readiness, move, expected) -> None:
    status = replace(STATUS, readiness=readiness)
    assert rollout_rules.find_interrupted_service(status, "a", Moves((move,))) == expected


def test_service_does_not_stop_for_a_reboot_because_of_a_ban() -> None:
    readiness, ban = ServiceReadiness(service=WEB.name, ready=("a",)), build_ban_write(Ban(WEB.name, "b", 0))
    status = replace(STATUS, readiness=(readiness,), attributes=(ban,))
    assert rollout_rules.find_interrupted_service(status, "a", Moves((STRANDED,))) == LAST_NODE


def test_last_node_is_not_rebooted_directly_unless_it_is_the_only_one() -> None:
    assert (
        rollout_rules.find_direct_reboot_obstacle(STATUS, UP) == "a is the last node that can run service:web"
    )
    assert rollout_rules.find_direct_reboot_obstacle(replace(STATUS, nodes=(UP,)), UP) == ""


@pytest.mark.parametrize(
    "change", [{"command": ("true",)}, {"nodes": ("a", "b")}, {"unit": "apt"}, {"reboot": False}]
)
def test_rollout_of_an_operator_is_never_replaced(change) -> None:
    assert rollout_rules.is_single_reboot(Rollout(order=ORDER))
    assert not rollout_rules.is_single_reboot(Rollout(order=replace(ORDER, **change)))


@pytest.mark.parametrize(
    ("phase", "node", "boot_id", "expected"),
    [
        (RolloutPhase.REBOOTING, replace(DOWN, drained=True), "", True),
        (RolloutPhase.REBOOTING, replace(UP, drained=True), "new", True),
        (RolloutPhase.RETURNING, replace(UP, drained=True), "new", True),
        (RolloutPhase.REBOOTING, replace(UP, drained=True), "old", False),
        (RolloutPhase.REBOOTING, replace(UP, drained=True), "", False),  # only SSH is down
        (RolloutPhase.RETURNING, UP, "new", False),  # it accepts services again
        (RolloutPhase.EMPTYING, replace(DOWN, drained=True), "", False),
    ],
)
def test_node_is_reset_without_a_drain_only_after_its_rollout_has_rebooted_it(
    phase, node, boot_id, expected
) -> None:
    assert (
        rollout_rules.has_gone_down(Rollout(order=ORDER, phase=phase, boot="old"), node, boot_id) is expected
    )


def test_a_limit_is_a_number_of_seconds() -> None:
    for text in ("nan", "-1", "soon"):
        assert (
            dispatch_command("standfast boot rollout", ["--limit", text], io.StringIO(), err := io.StringIO())
            == 2
        )
        assert f'"{text}" for --limit; expected a number of seconds' in err.getvalue()
