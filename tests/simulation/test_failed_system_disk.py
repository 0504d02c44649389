"""Of two nodes, one with a failed or full system disk is fenced only if it blocks the primary of a healthy one."""

import pytest

from standfast.cluster.health_entries import Remark
from standfast.cluster.participant_events import HealthChecked
from standfast.cluster.replicas.orders import build_assignment
from standfast.conf.policy_model import Replication, ReplicationPolicy
from standfast.devtools.simulation.faults.fault import Ask, DiskFull, Drain
from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.scenario import Scenario, Scheduled
from standfast.devtools.simulation.world import World
from standfast.wire.health import Check, WarningFields
from standfast.wire.operations import Operation

SWITCHOVER = Ask(1, Operation.RELOCATE, 0, 2)
FAILED_WRITE = (Ask(1, Operation.FREEZE, 0, None), Ask(1, Operation.UNFREEZE, 0, None))


@pytest.mark.parametrize(
    ("failed", "events", "primary", "expected"),
    [
        pytest.param([1], [SWITCHOVER], 2, (1, 0), id="promotion"),
        pytest.param([2], [Drain(1, 2, drained=True)], 1, (1, 0), id="stopped standby"),
        pytest.param([1], [*FAILED_WRITE, SWITCHOVER], 2, (1, 0), id="election"),
        pytest.param([1], [Ask(1, Operation.DISABLE, 0, None)], 2, (0, None), id="disabled"),
        pytest.param([2], [], 1, (0, 1), id="idle"),
        pytest.param([1, 2], [SWITCHOVER], 1, (0, 1), id="both disks"),
        pytest.param([2], [SWITCHOVER], 1, (0, 1), id="switchover to the failed disk"),
        pytest.param([1], [Drain(1, 2, drained=True)], 1, (0, 1), id="standby of the healthy secondary"),
    ],
)
@pytest.mark.parametrize("check", [Check.DISK_FAILURE, Check.DISK_SPACE])
def test_failed_disk_does_not_block_the_primary(check, failed, events, primary, expected):
    """`expected` has the number of fencings, and that of the standbys for which the primary waits."""
    schedule = (
        *(Scheduled(30_000, DiskFull(n, 60_000)) for n in failed),
        *(Scheduled(32_000 + 1000 * n, e) for n, e in enumerate(events)),
    )
    scenario = Scenario(
        seed=1,
        nodes=2,
        two_node=True,
        boot_ms=(10_000, 10_000),
        replication=Replication(policy=ReplicationPolicy.DEGRADE),
        schedule=(
            *schedule,
            Scheduled(90_500, Drain(1, 2, drained=False)),
            Scheduled(90_600, Ask(2, Operation.ENABLE, 0, None)),
        ),
        faults_end_ms=91_000,
    )
    world, observed = World(scenario), []

    def report_failures():
        for machine in map(world.machines.get, failed):
            fields = WarningFields("it is not writable", blocks_store=check is Check.DISK_SPACE)
            warning = HealthChecked(remarks=(Remark("", fields.text, check.value, fields),))
            world.deliver_event(machine, machine.daemon.participant.session.me.incarnation, warning)

    def observe():
        state = world.machines[primary].daemon.participant.session.state
        assignment = build_assignment(state, "service:s0", primary)
        observed.append((len(state.fence.history), assignment and assignment.order.wait_count))

    world.time.call_at(31_000, report_failures)
    world.time.call_at(44_000, observe)
    assert run_world(world).violations == ()
    assert observed == [expected]
