"""Runs one seed: a new cluster, and rounds of random operations that each end with a recovery."""

import math
import shutil
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from random import Random
from threading import Event
from typing import NamedTuple

from tests.torture import disk_faults, lease_faults
from tests.torture.clones import operations as clone_operations
from tests.torture.clones import trial as clone_trial
from tests.torture.clones.policy import CloneWorkload
from tests.torture.commands import rounds as command_rounds
from tests.torture.commands.model import CommandWorkload
from tests.torture.commands.trial import CommandTrial
from tests.torture.endpoints import operations as endpoint_operations
from tests.torture.endpoints.trial import EndpointTrial, EndpointWorkload
from tests.torture.hosts import operations as host_operations
from tests.torture.hosts import operators
from tests.torture.hosts.trial import HostTrial, HostWorkload
from tests.torture.judge import Violation
from tests.torture.nodes import boot_nodes
from tests.torture.operations import (
    NODE_FAULTS,
    WEIGHTS,
    apply_operation,
    cut_power,
    drill_node,
    slow_down_servers,
)
from tests.torture.postgresql import hangs
from tests.torture.postgresql import operations as database_operations
from tests.torture.postgresql import trial as database_trial
from tests.torture.postgresql.trial import DatabaseTrial, create_database
from tests.torture.postgresql.workload import DatabaseWorkload
from tests.torture.recovery import await_recovery
from tests.torture.report.isolated_faults import check_isolated_faults
from tests.torture.report.judge import check_report
from tests.torture.requires_quorum import trial as quorum_trial
from tests.torture.site import scenarios as site_scenarios
from tests.torture.standby import boot_isolated_standby
from tests.torture.statements.judge import check_statements
from tests.torture.statements.lost_node import check_statements_before_fencing
from tests.torture.trial import Transcript, Trial
from tests.torture.workload import Variant, Workload

COMMANDS_MAX = 32  # running at the same time
LOST_NODE_INTERVAL = 2  # in rounds
ISOLATED_FAULT_INTERVAL = 3
STANDBY_INTERVAL = 4


class Kind(NamedTuple):
    """The parts of one kind of cluster."""

    workload: type[Workload]
    trial: type[Trial]
    await_start: Callable[[Trial], None]
    run_round: Callable[[Trial, int, int], None] | None
    operator: type[operators.Operator] | None  # for the rounds with an impaired node
    await_recovery: Callable[[Trial], None] | None = None  # if a node can be held lost but not fenced


def open_trial(
    seed: int,
    counts: Counter[str],
    interrupt: Event,
    echo: Callable[[str], None],
    *modes: str,
    parent: str = "/tmp",
    console: bool = False,
) -> AbstractContextManager[Trial]:
    """Call `boot_trial` for the kind of cluster that the seed has in these modes."""
    variant = Variant.from_seed(seed, *modes)
    return boot_trial(
        variant,
        get_kind(variant),
        seed,
        counts=counts,
        interrupt=interrupt,
        echo=echo,
        parent=parent,
        console=console,
    )


@contextmanager
def boot_trial(
    variant: Variant,
    parts: Kind,
    seed: int,
    *,
    counts: Counter[str],
    interrupt: Event,
    echo: Callable[[str], None],
    parent: str = "/tmp",
    console: bool = False,
) -> Iterator[Trial]:
    """Boot a cluster in a directory below `parent`, and wait for its servers.

    A Violation leaves the block with the sequence as a note, and with the logs kept in a directory below /tmp.
    """
    transcript = Transcript(echo)
    with tempfile.TemporaryDirectory(prefix="sf-torture-", dir=parent) as directory:
        workload = parts.workload(Path(directory, "shared"), variant)
        services = workload.create_services(Random(seed))
        transcript.add_line(f"{workload.variant}; {workload.describe_services(services)}")
        with (
            ThreadPoolExecutor(COMMANDS_MAX) as executor,
            boot_nodes(
                workload, services, lambda text: transcript.add_line(f"      power: {text}"), console=console
            ) as nodes,
        ):
            trial = parts.trial(
                nodes=nodes,
                workload=workload,
                services=services,
                transcript=transcript,
                counts=counts,
                executor=executor,
                interrupt=interrupt,
            )
            try:
                parts.await_start(trial)
                yield trial
            except Violation as violation:
                transcript.add_line(f"VIOLATION: {violation}")
                kept = Path(tempfile.mkdtemp(prefix=f"torture-seed-{seed}-", dir="/tmp"))
                _keep_evidence(trial, transcript, kept)
                violation.add_note("\n".join((*transcript.lines, f"Logs and configurations: {kept}")))
                raise


def get_kind(variant: Variant) -> Kind:
    if variant.replication:
        return Kind(
            DatabaseWorkload,
            DatabaseTrial,
            create_database,
            hangs.run_round if variant.hangs else database_operations.run_round,
            operators.DatabaseOperator,
            database_trial.await_recovery,
        )
    if variant.endpoints:
        return Kind(
            EndpointWorkload,
            EndpointTrial,
            EndpointTrial.await_start,
            endpoint_operations.run_round,
            operators.EndpointOperator,
        )
    if variant.commands:
        return Kind(
            CommandWorkload,
            CommandTrial,
            CommandTrial.await_start,
            command_rounds.run_round,
            operators.CommandOperator,
        )
    if variant.clones:
        return Kind(
            CloneWorkload,
            clone_trial.CloneTrial,
            clone_trial.await_recovery,
            clone_operations.run_round,
            operators.CloneOperator,
            clone_trial.await_recovery,
        )
    if variant.hosts:
        return Kind(HostWorkload, HostTrial, HostTrial.await_start, None, operators.ServiceOperator)
    if variant.requires_quorum:
        return Kind(
            quorum_trial.QuorumWorkload,
            quorum_trial.QuorumTrial,
            await_recovery,
            quorum_trial.run_round,
            None,
        )
    return Kind(Workload, Trial, await_recovery, _run_round, None, await_recovery)


def _keep_evidence(trial: Trial, transcript: Transcript, directory: Path) -> None:
    (directory / "sequence").write_text("\n".join(transcript.lines) + "\n")
    for file in (trial.workload.directory / "journal", *trial.workload.directory.glob("*.conf")):
        shutil.copy(file, directory)
    for node in trial.names:
        (directory / f"{node}.log").write_text(trial.nodes.read_log(node))
        (directory / f"{node}.status").write_text(f"{trial.nodes.read_status(node)}\n")
    trial.keep_evidence(directory)


def run_rounds(
    trial: Trial, seed: int, rounds: int, counts: Counter[str], deadline: float = math.inf
) -> None:
    """Run rounds until the monotonic deadline; raises Violation.

    Each step has its own generator, so a command that is refused in one run does not change later kinds of operations.
    """
    variant = trial.workload.variant
    kind = get_kind(variant)
    for number in range(1, rounds + 1):
        trial.log(f"round {number}")
        if variant.power_probe:
            for node in trial.names if number == 1 else ():
                trial.causes.begin_round(time.monotonic())
                drill_node(trial, node)
                kind.await_recovery(trial)
            trial.nodes.run_command(trial.names[0], "standfast", "fence", "check")  # the probe needs a check
        trial.causes.begin_round(time.monotonic())
        if variant.site or variant.watchdogs:
            (site_scenarios if variant.site else lease_faults).run_scenario(trial, seed, number)
            kind.await_recovery(trial)
            trial.causes.begin_round(time.monotonic())
        if not (variant.site and trial.parts):  # a campaign has only its scenarios
            _run_operations(trial, kind, seed, number)
        counts["round"] += 1
        if time.monotonic() > deadline:
            return


def _run_operations(trial: Trial, kind: Kind, seed: int, number: int) -> None:
    has_impaired_node = trial.workload.variant.hosts
    if has_impaired_node:
        host_operations.run_round(kind.operator, trial, seed, number)
    else:
        kind.run_round(trial, seed, number)
    if not isinstance(trial, EndpointTrial | HostTrial):  # their rounds check the status themselves
        check_statements(trial)
    if kind.await_recovery and not has_impaired_node:
        _run_fixed_scenarios(trial, kind.await_recovery, seed, number)


def _run_fixed_scenarios(trial: Trial, recover: Callable[[Trial], None], seed: int, number: int) -> None:
    """Run the scenarios that are due after this round, each on a recovered cluster."""
    has_disks, is_default = bool(trial.workload.variant.disks), recover is await_recovery
    has_device = not trial.workload.variant.is_self_fencing
    for name, scenario, interval, applies in (
        ("lost", check_statements_before_fencing, LOST_NODE_INTERVAL, has_device),
        ("outage", disk_faults.interrupt_disks, LOST_NODE_INTERVAL, has_disks and not is_default),
        ("isolated", check_isolated_faults, ISOLATED_FAULT_INTERVAL, is_default and has_device),
        ("standby", boot_isolated_standby, STANDBY_INTERVAL, len(trial.names) == 2 and has_device),
    ):
        if applies and number % interval == 0:
            trial.causes.begin_round(time.monotonic())
            scenario(trial, Random(f"{seed}/{number}/{name}"))
            recover(trial)


def _run_round(trial: Trial, seed: int, number: int) -> None:
    rng = Random(f"{seed}/{number}")
    began_s, steps = time.time(), rng.randint(4, 9)
    weights = WEIGHTS | NODE_FAULTS
    slow_down_servers(trial, rng)
    if trial.workload.variant.disks:
        weights |= disk_faults.WEIGHTS
        disk_faults.begin_round(trial, Random(f"{seed}/{number}/disks"))
    if trial.workload.variant.watchdogs:
        weights |= lease_faults.WEIGHTS
    if trial.workload.variant.power_probe:
        weights[cut_power] = 12
    for step in range(steps):
        apply_operation(trial, Random(f"{seed}/{number}/{step}"), weights)
    if trial.workload.variant.disks:
        disk_faults.restore_disks(trial, rng)
    versions = dict(trial.expected.versions)  # the recovery forgets the earlier ones
    await_recovery(trial)
    versions |= trial.expected.versions
    # After the recovery, a version above the active one was submitted and never took effect.
    check_report(trial, began_s, {n: one for n, one in versions.items() if n <= trial.expected.acknowledged})
