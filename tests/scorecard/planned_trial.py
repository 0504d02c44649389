"""Runs planned operations, and compares what each command claims with what the clients see."""

import shlex
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import NamedTuple

from tests.scorecard.lab import COMMAND_S_MAX, Lab, run_in_parallel
from tests.scorecard.outside import Client
from tests.scorecard.planned_events import Command, Operator, PlannedEvent, Repairs
from tests.scorecard.planned_lab import locate_subject, measure_galera_minority_s, open_planned_lab
from tests.scorecard.planned_workloads import GALERA, Subject
from tests.scorecard.trial import QUIET_S, RESET_S_MAX
from tests.scorecard.workloads import ANSWER_S_MAX
from tests.support.waiting import WaitTimeoutError, eventually

STALL_S_MAX = 3.0  # less than a server of Galera needs to restart


class Result(NamedTuple):
    """How a command has ended. The times are monotonic."""

    has_succeeded: bool
    began_s: float
    ended_s: float
    output: str = ""


class PlannedTrial(ExitStack):
    """Runs events on one cluster, which is replaced if it does not become healthy after the repairs."""

    def __init__(self) -> None:
        super().__init__()
        self._labs: dict[tuple[int, tuple[Subject, ...]], Lab] = {}  # at most one

    def run_event(
        self, nodes: int, subjects: tuple[Subject, ...], event: PlannedEvent, log: Path
    ) -> list[str]:
        """Return the wrong outcomes, print the commands' output, and save the cluster's logs."""
        lab = self._labs.pop((nodes, subjects), None)
        self._labs.clear()
        if lab is None:
            self.close()
            lab = self.enter_context(open_planned_lab(nodes, subjects))
        try:
            lab.wait_until_healthy()
            repairs = Repairs()
            faults = list(_run_event(lab, [*filter(event.applies_to, subjects)], event, repairs))
            run_in_parallel(lambda repair: lab.run_script(*repair), repairs)
            print(f"{event.name}: {', '.join(faults) or 'pass'}")
            if event.has_defect:
                lab.run_script(lab.owner, f"standfast service check || true; {lab.manager.cleanup}")
            try:
                lab.wait_until_healthy(RESET_S_MAX)
                self._labs[nodes, subjects] = lab
            except WaitTimeoutError:
                faults.append("the cluster is not healthy afterwards")
            return faults + [
                f"{workload.name}: lost writes"
                for workload, client in lab.clients.items()
                if client.lost_writes
            ]
        finally:
            log.write_text(lab.read_logs())


def judge_command(command: Command, result: Result, client: Client) -> Iterator[str]:
    """Yield what is wrong. A request that was sent before the command ended may still time out afterwards."""
    if not client.is_served(result.ended_s):
        yield "down"
    names_detour = any(
        f"{verb} on {node}" in result.output
        for node in command.list_detours()
        for verb in ("runs", "running")
    )
    if result.has_succeeded:
        is_true = command.has_effect() or names_detour
        if client.failed_s > result.ended_s + ANSWER_S_MAX or not is_true:
            yield "false success"
    elif command.must_succeed:
        yield "command failed"
    may_interrupt = command.may_interrupt if result.has_succeeded else command.may_fail_late or names_detour
    if client.failed_s > result.began_s and not may_interrupt:
        yield "interrupted"


def _run_event(lab: Lab, subjects: Sequence[Subject], event: PlannedEvent, repairs: Repairs) -> Iterator[str]:
    lab.begin_event(event.name)
    began_s = time.monotonic()
    commands: dict[Subject, Command] = {}
    run_in_parallel(
        lambda one: commands.setdefault(one, event.prepare(Operator(lab, one, repairs))), subjects
    )
    assert _wait_for_clients(lab, subjects), (
        "no writes after the preparation"
    )  # which a stale copy then lacks
    results: dict[str, Result] = {}
    run_in_parallel(
        lambda arguments: results.setdefault(arguments, _run_command(lab, arguments)),
        {command.arguments for command in commands.values()},
    )
    time.sleep(QUIET_S)  # for failed monitors and alerts, which must not follow
    _wait_for_clients(lab, subjects)
    for subject, command in commands.items():
        name, client, result = (
            subject.workload.name,
            lab.clients[subject.workload],
            results[command.arguments],
        )
        if client.failed_s > began_s:
            print(
                f"{name}: the last request failed {client.failed_s - result.ended_s:+.1f} s after the command"
            )
        yield from (f"{name}: {fault}" for fault in judge_command(command, result, client))
        if len(locate_subject(lab, subject)) > 1:
            yield f"{name}: runs twice"
    if GALERA in subjects and (minority_s := measure_galera_minority_s(lab, began_s)) > STALL_S_MAX:
        yield f"galera: fewer than two servers for {minority_s:.0f} s"
    yield from (f"{node}: fenced" for node in lab.fenced)
    if not event.has_defect:
        yield from (f"alert: {alert.text}" for alert in lab.alerts if alert.since_ms >= lab.began_ms)


def _wait_for_clients(lab: Lab, subjects: Sequence[Subject]) -> bool:
    since_s = time.monotonic()
    with suppress(WaitTimeoutError):
        return eventually(
            lambda: all(lab.clients[subject.workload].is_served(since_s) for subject in subjects), within_s=45
        )
    return False


def _run_command(lab: Lab, arguments: str) -> Result:
    began_s = time.monotonic()
    process = lab.owner.run("standfast", *shlex.split(arguments), timeout_s=COMMAND_S_MAX + QUIET_S)
    ended_s, output = time.monotonic(), process.stdout + process.stderr
    print(f"$ standfast {arguments}  # exit {process.returncode} after {ended_s - began_s:.0f} s\n{output}")
    assert process.returncode != 2, "a usage error is not a refusal"
    assert "Traceback" not in output
    return Result(process.returncode == 0, began_s, ended_s, output)
