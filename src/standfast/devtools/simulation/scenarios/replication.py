"""Scenarios with one replicated database that keeps losing its primary, with cold starts and erased disks."""

from random import Random

from standfast.cluster.state import GRACE_MS
from standfast.conf.policy_model import Replication, ReplicationPolicy
from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.faults.fault import Fault
from standfast.devtools.simulation.scenario import QUIET_MS, SETTLED_MS, Scenario, Scheduled, draw_fault
from standfast.ids import NodeId
from standfast.wire.operations import Operation

ROUNDS = 30
DETACH_ROUNDS = 8
HUNG_DISK_SHARE = 0.25  # of the rounds, in which the primary cannot be stopped instead of being lost
_WEIGHTS: dict[type[Fault], int] = {
    faults.PowerCut: 6,
    faults.EraseDisk: 6,
    faults.Crash: 4,
    faults.Cut: 4,
    faults.Ask: 3,
    faults.KillDaemon: 2,
    faults.KillAllDaemons: 1,
    faults.InstanceDies: 3,
    faults.RoleActionsFail: 1,
    faults.LeaveOrderly: 2,
    faults.Freeze: 1,
    faults.DiskFull: 2,
    faults.Aimed: 3,
}
_POLICIES = (*6 * (ReplicationPolicy.DEGRADE,), *3 * (ReplicationPolicy.STRICT,), ReplicationPolicy.ASYNC)


def draw_replication_scenario(seed: int) -> Scenario:
    """Generate the scenario for a seed. Odd seeds mostly lose the primary; even ones mostly have other faults."""
    rng = Random(f"{seed} replication")
    ids = [NodeId(n) for n in range(1, rng.choice((2, 2, 2, 2, 3, 3, 3, 4)) + 1)]
    weights = [weight * rng.choice((0.1, 1, 3)) for weight in _WEIGHTS.values()]
    at_ms, schedule = SETTLED_MS, []
    for kind in rng.choices(list(_WEIGHTS), weights, k=ROUNDS):
        at_ms += rng.randint(5_000, 8_000) if seed % 2 else rng.choice((100, 2_000, 5_000, 8_000))
        if seed % 2 or rng.random() < 0.4:
            schedule.append(
                Scheduled(at_ms, faults.CrashPrimary(50 if seed % 2 else rng.choice((50, 9_000))))
            )
        if not seed % 2 or rng.random() < 0.15:
            schedule.append(Scheduled(at_ms + rng.randint(-2_000, 3_000), _draw_fault(rng, kind, ids)))
    post_join_delay_s, policy = rng.choice((0, 3)), rng.choice(_POLICIES)
    sync_standbys = rng.choice((1, 1, len(ids) - 1))
    for _ in range(0 if seed % 2 or policy is ReplicationPolicy.ASYNC else rng.choice((0, 0, 6))):
        update = faults.UpdateFile(rng.choice(ids), 0, "replication")
        schedule.append(Scheduled(rng.randint(SETTLED_MS, at_ms), update))
    return Scenario(
        seed=seed,
        nodes=len(ids),
        two_node=len(ids) == 2,
        post_join_delay_s=post_join_delay_s,
        boot_ms=(500, 1_500) if seed % 2 else (500, 7_000),
        replication=Replication(policy=policy, sync_standbys=sync_standbys, max_lag=50),
        reader=seed % 10 == 0,
        schedule=tuple(sorted(schedule, key=lambda scheduled: scheduled.at_ms)),
        faults_end_ms=at_ms + QUIET_MS,
    )


def draw_detach_scenario(seed: int) -> Scenario:
    """Generate a scenario with requires="quorum", in which other faults strike while the primary is lost or hangs."""
    rng, disks = Random(f"{seed} detach"), Random(f"{seed} hung disks")
    ids = [NodeId(n) for n in range(1, rng.choice((3, 3, 3, 3, 4, 5)) + 1)]
    kinds: dict[type[Fault], int] = {
        **_WEIGHTS,
        faults.CutLink: 3,
        faults.KillAllDaemons: 5,
        faults.EraseDisk: 3,
    }
    weights = [weight * rng.choice((0.1, 1, 3)) for weight in kinds.values()]
    at_ms, schedule = SETTLED_MS, []
    for kind in rng.choices(list(kinds), weights, k=DETACH_ROUNDS):
        at_ms += rng.randint(8_000, 25_000)
        blow = rng.choice((faults.Blow.KILL, faults.Blow.FREEZE, faults.Blow.CUT_OFF, faults.Blow.CRASH))
        delay_ms = GRACE_MS if blow is faults.Blow.KILL else 0  # until the node counts as lost
        loss: Fault = faults.LosePrimary(blow, delay_ms + rng.randint(500, 10_000))
        if disks.random() < HUNG_DISK_SHARE:
            loss = faults.HangPrimaryDisk(
                disks.randint(500, 2 * GRACE_MS),
                stop_hangs=disks.random() < 0.5,
                affects_followers=disks.random() < 0.3,
            )
        schedule.append(Scheduled(at_ms, loss))
        if rng.random() < 0.6:
            other_ms = at_ms + rng.choice((0, delay_ms)) + rng.randint(-2_000, 6_000)
            schedule.append(Scheduled(other_ms, _draw_fault(rng, kind, ids)))
        if rng.random() < 0.1:
            update = faults.UpdateFile(rng.choice(ids), 0, "replication")
            schedule.append(Scheduled(at_ms + rng.randint(-500, 2_000), update))
    policy = rng.choice((ReplicationPolicy.DEGRADE, ReplicationPolicy.STRICT))
    return Scenario(
        seed=seed,
        nodes=len(ids),
        boot_ms=(500, 3_000),
        replication=Replication(policy=policy, sync_standbys=rng.choice((1, 1, 2)), max_lag=50),
        writer=rng.random() < 0.5,
        quorum_services=rng.choice((1, 2, 2, 2)),
        has_fence_device=rng.random() < 0.15,
        has_replication_network=rng.random() < 0.5,
        schedule=tuple(sorted(schedule, key=lambda scheduled: scheduled.at_ms)),
        faults_end_ms=at_ms + 2 * GRACE_MS + QUIET_MS,
    )


def _draw_fault(rng: Random, kind: type[Fault], ids: list[NodeId]) -> Fault:
    node, delays = rng.choice(ids), tuple(rng.choice((50, 50, 2_000, 9_000)) for _ in ids)
    match kind:
        case faults.PowerCut:
            return faults.PowerCut(delays)
        case faults.KillAllDaemons:
            return faults.KillAllDaemons(delays)
        case faults.EraseDisk:
            data, records = rng.choice(((True, False), (False, True), (False, True), (True, True)))
            return faults.EraseDisk(node, delays[0], data=data, records=records)
        case faults.Ask:
            return faults.Ask(node, Operation.RELOCATE, 0, rng.choice((None, *ids)))
        case faults.InstanceDies:
            return faults.InstanceDies(node, 0)
        case faults.RoleActionsFail:
            return faults.RoleActionsFail(node, rng.choice(("promote", "demote")), 4_000)
        case faults.Aimed:
            moment = rng.choice((faults.Moment.START, faults.Moment.AGENT_CALLED, faults.Moment.FENCE_RESULT))
            blow = rng.choice((faults.Blow.CRASH, faults.Blow.KILL, faults.Blow.CUT_OFF))
            return faults.Aimed(
                moment, rng.randrange(3), rng.choice(tuple(faults.Whom)), rng.randrange(300), blow, 2_000
            )
        case _:
            return draw_fault(rng, kind, ids, 1)
