"""The rounds of a cluster with replicated PostgreSQL.

A round begins on a healthy cluster with an edit and one scenario. Further faults may follow while the cluster reacts to it.
The scenario of every second round is a series of switchovers and crashes.
"""

import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from random import Random

from tests.torture import operations
from tests.torture.operations import FENCING_WAIT_S, inject_fault
from tests.torture.postgresql.edits import EDITS, renew_slots
from tests.torture.postgresql.trial import DatabaseTrial, await_recovery, verify_archive
from tests.torture.postgresql.workload import HOME
from tests.torture.trial import RECOVERY_TIMEOUT_S

from standfast.errors import StandfastError
from standfast.wire.control.replicas import FailoverRisk

STORE = Path("/var/lib/standfast/store.json")
REBUILD_WAIT_S = 40
DROP_WAIT_S = 60


def run_round(trial: DatabaseTrial, seed: int, number: int) -> None:
    rng = Random(f"{seed}/{number}")
    rows = len(trial.judge.acknowledged)
    apply_operation(EDITS, trial, Random(f"{seed}/{number}/edit"))
    if number > 1 and (slot_rng := Random(f"{seed}/{number}/slots")).random() < 0.4:
        apply_operation({renew_slots: 1}, trial, slot_rng)
    apply_operation(SCENARIOS if number % 2 else {replace_primary_repeatedly: 1}, trial, rng)
    await_recovery(trial)
    verify_archive(trial)
    trial.counts["row"] += len(trial.judge.acknowledged) - rows


def apply_operation(
    weights: Mapping[Callable[..., None], int], trial: DatabaseTrial, rng: Random, *node: str
) -> None:
    """Apply a random operation. One that takes a node is a fault."""
    (operation,) = rng.choices(list(weights), list(weights.values()))
    if node:
        trial.record_protected_slots()
        trial.is_planned = False
        trial.causes.vacated.update(node)
    trial.log(operation.__name__.replace("_", " ") + "".join(f": {one}" for one in node))
    trial.counts["operation"] += 1
    operation(trial, rng, *node)


def choose_standby(trial: DatabaseTrial, rng: Random) -> str:
    return rng.choice([node for node in trial.names if node != trial.judge.writable])


def _is_synchronous(trial: DatabaseTrial, primary: str, standby: str) -> bool:
    replicas = trial.read_replicas(primary)
    return bool(replicas) and any(one.node == standby and one.is_synchronous for one in replicas.copies)


def _list_targets(trial: DatabaseTrial) -> list[str]:
    """Return the nodes that the status offers for a switchover."""
    replicas = trial.read_replicas(trial.judge.writable)
    return [one.node for one in replicas.copies if one.is_eligible and one.is_synchronous] if replicas else []


def watch_takeover(trial: DatabaseTrial, old: str) -> None:
    """Wait for another writable server, but not for long: the cluster may have to wait for the old one."""
    trial.watch(FENCING_WAIT_S, until=lambda: trial.judge.writable != old)


def fail_primary(
    trial: DatabaseTrial,
    rng: Random,
    faults: Mapping[Callable[..., None], int],
    limit_s: float = RECOVERY_TIMEOUT_S,
) -> None:
    """Apply one fault to the primary. If the status calls a failover safe, a new server must become writable."""
    old = trial.judge.writable
    replicas = trial.read_replicas(old)
    is_safe = bool(replicas) and replicas.failover is FailoverRisk.SAFE
    if is_safe:
        trial.workload.record_event("called-safe", old)
    apply_operation(faults, trial, rng, old)
    if is_safe:
        trial.watch(limit_s, until=lambda: not trial.judge.promised)
        trial.judge.check_promise()


# Faults of one node


def cut_power(trial: DatabaseTrial, rng: Random, node: str) -> None:
    trial.switch_power(node, "off")


def reboot_node(trial: DatabaseTrial, rng: Random, node: str) -> None:
    trial.switch_power(node, "reboot")


def hang_node(trial: DatabaseTrial, rng: Random, node: str) -> None:
    trial.hung.add(node)
    trial.causes.faulty.add(node)
    with suppress(StandfastError):  # it is off
        trial.lab.freeze(node)


def isolate_node(trial: DatabaseTrial, rng: Random, node: str) -> None:
    """Cut a node off from all others or from one. The client still reaches it."""
    others = [one for one in trial.names if one != node]
    for other in rng.choice((others, others, [rng.choice(others)])):
        trial.log(f"cut the link between {node} and {other}")
        trial.nodes.cut_link(node, other)


def kill_postgres(trial: DatabaseTrial, rng: Random, node: str) -> None:
    trial.run_shell(node, f"kill -KILL $(head -1 {HOME}/data/postmaster.pid)")


def kill_checkpointer(trial: DatabaseTrial, rng: Random, node: str) -> None:
    """Make the server run crash recovery without exiting."""
    trial.run_shell(node, "kill -KILL $(ps -C postgres -o pid,args | awk '/checkpointer/ {print $1}')")


def kill_daemon(trial: DatabaseTrial, rng: Random, node: str) -> None:
    trial.nodes.kill_daemon(node)


def block_replication(trial: DatabaseTrial, rng: Random, node: str) -> None:
    trial.block_replication(node)


def lose_record(trial: DatabaseTrial, rng: Random, node: str) -> None:
    """Cut a node's power and delete its replication record."""
    trial.may_diverge = True
    trial.causes.standby.discard(node)
    trial.switch_power(node, "off")
    trial.locate_file(node, STORE).unlink(missing_ok=True)


NODE_LOSSES = {cut_power: 4, hang_node: 2, isolate_node: 3, lose_record: 1}
FAULTS = NODE_LOSSES | {
    reboot_node: 2,
    kill_postgres: 4,
    kill_checkpointer: 1,
    kill_daemon: 2,
    block_replication: 1,
}


def _add_fault(trial: DatabaseTrial, rng: Random) -> None:
    node = rng.choice((trial.judge.writable, *trial.names))
    apply_operation(FAULTS, trial, rng, node)
    trial.watch(rng.choice((0, 2, 8, 12)))


# Scenarios


def lose_primary(trial: DatabaseTrial, rng: Random) -> None:
    """Another node must take over without any help."""
    old = trial.judge.writable
    fail_primary(trial, rng, {cut_power: 4, hang_node: 2, lose_record: 1})
    if trial.workload.variant.fence_action == "off":
        trial.await_condition(lambda: trial.judge.writable != old, f"no failover from {old}")
    watch_takeover(trial, old)
    trial.watch(rng.choice((0, 1, 2)))


def crash_primary(trial: DatabaseTrial, rng: Random) -> None:
    fail_primary(trial, rng, {kill_postgres: 1})
    trial.watch(2)


def partition_primary(trial: DatabaseTrial, rng: Random) -> None:
    """Isolate or hang the primary, sometimes while the fence device is unavailable."""
    old = trial.judge.writable
    has_outage = rng.random() < 0.4
    if has_outage:
        inject_fault(trial, "fencing", "outage")
    apply_operation({isolate_node: 3, hang_node: 1}, trial, rng, old)
    if has_outage:
        trial.watch(12)
        if rng.random() < 0.5:
            return
        trial.workload.clear_faults()
    watch_takeover(trial, old)


def lose_primary_with_lagging_standby(trial: DatabaseTrial, rng: Random) -> None:
    """One standby falls behind, for long enough to be dropped or not, before the primary fails."""
    old, lagging = trial.judge.writable, choose_standby(trial, rng)
    apply_operation({block_replication: 3, cut_power: 1}, trial, rng, lagging)
    if (lag_s := rng.choice((1, 1, 3, None))) is None:
        trial.watch(DROP_WAIT_S, until=lambda: not _is_synchronous(trial, old, lagging))
    trial.watch(lag_s or 4)
    apply_operation({cut_power: 2, kill_postgres: 1}, trial, rng, old)
    others = [node for node in trial.names if node not in (old, lagging)]
    if others and rng.random() < 0.4:
        apply_operation({kill_postgres: 1, reboot_node: 1}, trial, rng, others[0])
    trial.start_node(lagging)
    watch_takeover(trial, old)


def disturb_standby(trial: DatabaseTrial, rng: Random) -> None:
    apply_operation(FAULTS, trial, rng, choose_standby(trial, rng))
    trial.watch(rng.choice((1, 4, 10)))
    if rng.random() < 0.6:
        _add_fault(trial, rng)


def disturb_failover(trial: DatabaseTrial, rng: Random) -> None:
    """Add a fault during the detection, the election or the first moments of the new primary."""
    old = trial.judge.writable
    apply_operation(NODE_LOSSES | {kill_postgres: 5}, trial, rng, old)
    trial.watch(rng.choice((rng.uniform(0, 10), FENCING_WAIT_S)), until=lambda: trial.judge.writable != old)
    _add_fault(trial, rng)


def disturb_rewind(trial: DatabaseTrial, rng: Random) -> None:
    """Give the primary WAL that no standby has, replace it, and add a fault while it is rewound."""
    old = trial.judge.writable
    for node in trial.names:
        if node != old:
            trial.block_replication(node)
    trial.watch(1)
    trial.record_protected_slots()
    trial.switch_power(old, "off")
    watch_takeover(trial, old)
    trial.restore_replication()
    trial.start_node(old)
    _disturb_rebuild(trial, rng, old)


def disturb_reseed(trial: DatabaseTrial, rng: Random) -> None:
    node = choose_standby(trial, rng)
    trial.start_command("db", node, f"standfast replica reseed db {node} --yes")
    _disturb_rebuild(trial, rng, node)


def _disturb_rebuild(trial: DatabaseTrial, rng: Random, node: str) -> None:
    """Add a fault soon after the agent has begun to rewind or seed the copy."""
    progress, since = trial.locate_file(node, HOME / "data.standfast/progress"), time.time()

    def has_begun() -> bool:
        return progress.exists() and progress.stat().st_mtime > since

    trial.watch(REBUILD_WAIT_S, until=has_begun)
    trial.watch(rng.uniform(0, 2))
    trial.log(f"      {node}: {progress.read_text() if has_begun() else 'no rebuild'}")
    apply_operation(FAULTS, trial, rng, rng.choice((node, trial.judge.writable)))
    trial.watch(rng.choice((0, 2, 8)))


def disturb_daemons(trial: DatabaseTrial, rng: Random) -> None:
    if rng.random() < 0.5:
        operations.restart_daemons(trial, rng)
    else:
        apply_operation({kill_daemon: 1}, trial, rng, trial.judge.writable)
    trial.watch(rng.choice((0.3, 2, 15)))
    if rng.random() < 0.6:
        _add_fault(trial, rng)


def start_cold(trial: DatabaseTrial, rng: Random) -> None:
    """Cut the power of the nodes one by one, sometimes deleting records, and boot them in another order."""
    for node in rng.sample(trial.names, len(trial.names)):
        apply_operation({cut_power: 2, lose_record: 1}, trial, rng, node)
        trial.watch(rng.choice((0, 0, 0, 10)))
    for node in rng.sample(trial.names, len(trial.names)):
        trial.switch_power(node, "on")
        trial.watch(rng.choice((0, 0, 15)))


def run_planned_operation(trial: DatabaseTrial, rng: Random) -> None:
    """Switch over, drain or stop a node, or change the configuration, and sometimes add a fault meanwhile."""
    trial.is_planned = True
    trial.record_protected_slots()
    primary, standby, asked = trial.judge.writable, choose_standby(trial, rng), rng.choice(trial.names)
    match rng.choice(("move", "move", "drain", "down", "edit", "edit")):
        case "move":
            trial.start_command("db", asked, f"standfast service move db {rng.choice((standby, ''))}")
        case "drain":
            trial.start_command(
                "drain", asked, f"standfast node standby {rng.choice((primary, primary, standby))} --yes"
            )
        case "down":
            trial.start_command(f"daemon {primary}", primary, "standfast node stop --no-check")
        case "edit":
            trial.causes.services.add("db")
            trial.update_services(asked, trial.expected.services.edit(rng, len(trial.names)), "edit")
    if rng.random() < 0.5:
        trial.watch(rng.uniform(0.5, 4))
        _add_fault(trial, rng)
    else:
        trial.watch(FENCING_WAIT_S, until=lambda: not trial.pending)


def replace_primary_repeatedly(trial: DatabaseTrial, rng: Random) -> None:
    """Switch over or crash the primary several times, each time as soon as the status offers a successor."""
    judge, move = trial.judge, "service move db {target}"
    commands = rng.choices((move, None), k=rng.randint(3, 5))
    for command in (
        *commands,
        rng.choice(("service move db", "node standby {old} --yes", "service restart db")),
    ):
        trial.watch(REBUILD_WAIT_S, until=lambda: judge.primary == judge.writable and _list_targets(trial))
        if not (targets := _list_targets(trial)):
            return
        if command:
            _switch_over(trial, rng, command.format(old=judge.writable, target=rng.choice(targets)))
        else:
            fail_primary(trial, rng, {kill_postgres: 1})


def _switch_over(trial: DatabaseTrial, rng: Random, command: str) -> None:
    old, successes = trial.judge.writable, []
    trial.is_planned = True
    trial.record_protected_slots()
    trial.start_command("db", rng.choice(trial.names), f"standfast {command}", lambda: successes.append(old))
    trial.await_condition(lambda: not trial.pending, f"no switchover: no answer to {command}")
    # An edit may just have restarted the target. A restart happens in place if a secondary lacks a slot.
    if successes and not command.startswith("service restart"):
        trial.await_condition(lambda: trial.judge.writable != old, f"no switchover from {old}")


SCENARIOS = {
    lose_primary: 5,
    crash_primary: 8,
    partition_primary: 3,
    lose_primary_with_lagging_standby: 3,
    disturb_failover: 5,
    disturb_rewind: 2,
    disturb_standby: 1,
    disturb_reseed: 1,
    disturb_daemons: 1,
    start_cold: 1,
    run_planned_operation: 3,
}
