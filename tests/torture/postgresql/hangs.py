"""The rounds in which the disks and processes of replicated PostgreSQL hang.

Each round has the next of SCENARIOS, a recovery, and a series of switchovers and crashes.
"""

from random import Random

from tests.torture.postgresql.edits import EDITS
from tests.torture.postgresql.operations import (
    apply_operation,
    choose_standby,
    cut_power,
    fail_primary,
    kill_postgres,
    replace_primary_repeatedly,
    watch_takeover,
)
from tests.torture.postgresql.trial import DatabaseTrial, await_recovery, is_fencing_withheld, verify_archive
from tests.torture.postgresql.workload import STALL_TIMEOUT_S

HUNG_DISK_FAILOVER_S_MAX = 100
POSTMASTER = "bin/postgres "
OBSERVER = "postgresql.observer"


def run_round(trial: DatabaseTrial, seed: int, number: int) -> None:
    rng = Random(f"{seed}/{number}")
    rows = len(trial.judge.acknowledged)
    apply_operation({SCENARIOS[(seed + number - 1) % len(SCENARIOS)]: 1}, trial, rng)
    await_recovery(trial)
    apply_operation(EDITS, trial, rng)
    apply_operation({replace_primary_repeatedly: 1}, trial, rng)
    await_recovery(trial)
    verify_archive(trial)
    trial.counts["row"] += len(trial.judge.acknowledged) - rows


# Faults of one node


def hang_disk(trial: DatabaseTrial, rng: Random, node: str) -> None:
    trial.hang_disk(node)


def suspend_server(trial: DatabaseTrial, rng: Random, node: str) -> None:
    """Suspend the whole server, or only the postmaster, whose sessions then continue to commit."""
    trial.suspend_processes(node, rng.choice((POSTMASTER, f"{POSTMASTER}|^postgres: ")))


def suspend_replay(trial: DatabaseTrial, rng: Random, node: str) -> None:
    trial.suspend_processes(node, "^postgres: .*startup")


def suspend_receiver(trial: DatabaseTrial, rng: Random, node: str) -> None:
    trial.suspend_processes(node, "^postgres: .*walreceiver")


def suspend_auxiliary_process(trial: DatabaseTrial, rng: Random, node: str) -> None:
    names = (f"^postgres: .*{name}" for name in ("checkpointer", "walwriter", "walsender", "archiver"))
    trial.suspend_processes(node, rng.choice((*names, OBSERVER)))


# Scenarios


def hang_disk_of_primary(trial: DatabaseTrial, rng: Random) -> None:
    """Another server must become writable before the lab turns the hang into I/O errors.

    If the status says that no failover would follow, its remedy is applied first.
    """
    replicas = trial.read_replicas(trial.judge.writable)
    if replicas and "limit of one fencing" in replicas.text:
        trial.run_shell(trial.judge.writable, replicas.text.rpartition("run: ")[2])
        await_recovery(trial)
    fail_primary(trial, rng, {hang_disk: 1}, HUNG_DISK_FAILOVER_S_MAX)


def hang_disks_of_two_primaries(trial: DatabaseTrial, rng: Random) -> None:
    """The second node is not fenced. The status must say so, and its remedy must restore the service."""
    hang_disk_of_primary(trial, rng)
    await_recovery(trial)
    old = trial.judge.writable
    apply_operation({hang_disk: 1}, trial, rng, old)
    trial.await_condition(
        lambda: trial.judge.writable != old or is_fencing_withheld(trial.nodes.read_status(old)),
        "no failover, and no report of the fencing limit",
    )


def suspend_primary(trial: DatabaseTrial, rng: Random) -> None:
    fail_primary(trial, rng, {suspend_server: 1})


def lose_primary_with_suspended_replay(trial: DatabaseTrial, rng: Random) -> None:
    """The standby still acknowledges commits, so the failover must succeed without any help."""
    apply_operation({suspend_replay: 1}, trial, rng, choose_standby(trial, rng))
    trial.watch(rng.choice((1, 4)))
    fail_primary(trial, rng, {cut_power: 1})


def lose_primary_with_hung_standby(trial: DatabaseTrial, rng: Random) -> None:
    """The cluster may have to wait for that standby, which can have the only copy of a commit."""
    old = trial.judge.writable
    faults = {hang_disk: 3, suspend_receiver: 1, suspend_server: 1}
    apply_operation(faults, trial, rng, choose_standby(trial, rng))
    trial.watch(rng.choice((1, 4, STALL_TIMEOUT_S)))
    apply_operation({cut_power: 1, kill_postgres: 1}, trial, rng, old)
    watch_takeover(trial, old)


def switch_over_with_suspended_process(trial: DatabaseTrial, rng: Random) -> None:
    old = trial.judge.writable
    apply_operation({suspend_auxiliary_process: 1}, trial, rng, old)
    trial.is_planned = True
    trial.start_command("db", rng.choice(trial.names), "standfast service move db --force")
    trial.await_condition(lambda: trial.judge.writable != old, f"no switchover from {old}")


def hang_disk_during_switchover(trial: DatabaseTrial, rng: Random) -> None:
    old, new = trial.judge.writable, choose_standby(trial, rng)
    trial.start_command("db", rng.choice(trial.names), f"standfast service move db {new}")
    trial.watch(rng.uniform(0.3, 2))
    apply_operation({hang_disk: 1}, trial, rng, rng.choice((old, new)))
    watch_takeover(trial, old)


def resume_primary_as_it_fails(trial: DatabaseTrial, rng: Random) -> None:
    """End the hang at about the time at which the cluster acts on it."""
    old = trial.judge.writable
    apply_operation({hang_disk: 2, suspend_server: 1}, trial, rng, old)
    trial.watch(STALL_TIMEOUT_S + rng.uniform(0, 15), until=lambda: trial.judge.writable != old)


SCENARIOS = (
    hang_disk_of_primary,
    lose_primary_with_suspended_replay,
    switch_over_with_suspended_process,
    lose_primary_with_hung_standby,
    suspend_primary,
    hang_disk_during_switchover,
    resume_primary_as_it_fails,
    hang_disks_of_two_primaries,
)
