"""A watchdog is unproven until its device has reset the node in a drill."""

import pytest
from msgspec.structs import replace

from standfast.alerting.node_problems import find_unproven_fencing
from standfast.cluster.explanation.fence_status import build_fence_report
from standfast.cluster.fencing.distrusted_devices import list_distrusted_devices, record_device_evidence
from standfast.cluster.fencing.watchdog_proof import (
    build_watchdog_defect,
    build_watchdog_proof,
    is_in_watchdog_drill,
    is_watchdog_proven,
)
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.conf.model import FenceStep
from standfast.fencing.device_trust import explain_distrusted_method
from standfast.fencing.requested_fencing import Cut
from standfast.wire.reasons import NO_REASON
from standfast.wire.storage import Condition, StorageItem, StorageKind

STEP = FenceStep(device="watchdog", agent="fence_watchdog", arguments=(("lease", "1"),))


def use_watchdog(state, driver, step=STEP):
    """Return a state in which node3 is fenced by a watchdog with this driver."""
    *others, node = state.config.nodes
    node = replace(node, methods=(replace(node.methods[0], steps=(step,)),))
    item = StorageItem(kind=StorageKind.WATCHDOG, name="/dev/watchdog", condition=Condition.OK, driver=driver)
    members = tuple(replace(member, storage=(item,)) for member in state.members)
    return replace(state, config=replace(state.config, nodes=(*others, node)), members=members)


def pass_drill(state):
    return record_device_evidence(state, [build_watchdog_proof(state.member(3), STEP)])


def list_hints(cluster, state):
    daemon = cluster.world.machines[1].daemon
    report = build_fence_report(replace(daemon, session=replace(daemon.session, state=state)), (), 0)
    return [(problem.node, problem.state) for problem in find_unproven_fencing(report)]


def test_status_calls_a_watchdog_unproven_until_its_drill() -> None:
    cluster = ConstrainedCluster()
    state = use_watchdog(cluster.state, "softdog")
    assert list_hints(cluster, state) == [("node3", "watchdog unproven")]
    assert list_hints(cluster, pass_drill(state)) == []


def test_proof_does_not_apply_to_another_driver() -> None:
    state = pass_drill(use_watchdog(ConstrainedCluster().state, "softdog"))
    assert (is_watchdog_proven(state, 3), is_watchdog_proven(use_watchdog(state, "iTCO_wdt"), 3)) == (
        True,
        False,
    )


def test_defective_watchdog_is_reported_but_still_fences_until_a_drill_succeeds() -> None:
    state = use_watchdog(ConstrainedCluster().state, "iTCO_wdt")
    state = record_device_evidence(state, [build_watchdog_defect(state.member(3), "node3", STEP)])
    (defect,) = list_distrusted_devices(state, 3)
    assert "ICH9-LPC.noreboot=false" in defect.text
    assert (is_watchdog_proven(state, 3), explain_distrusted_method([defect], [STEP])) == (False, "")
    assert list_distrusted_devices(pass_drill(state), 3) == ()


@pytest.mark.parametrize(
    ("step", "changes", "is_postponed"),
    [
        (STEP, {}, True),
        (STEP, {"drill": False}, False),
        (STEP, {"until_ms": 10**9}, False),
        (replace(STEP, agent="fence_disk"), {}, False),
    ],
)
def test_watcher_postpones_its_reset_only_while_the_requester_will_verify_it(
    step, changes, is_postponed
) -> None:
    state = use_watchdog(ConstrainedCluster().state, "softdog", step)
    incarnation = state.member(3).incarnation
    request = replace(Cut(nodeid=3, incarnation=incarnation, by=1, because=NO_REASON, drill=True), **changes)
    state = replace(state, fence=replace(state.fence, cuts=(request,)))
    assert is_in_watchdog_drill(state, 3, incarnation) is is_postponed
