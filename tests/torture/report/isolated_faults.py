"""Injects single faults into a recovered cluster. Each must be exactly one incident with that cause, on every node."""

import json
import signal
import time
from random import Random

from tests.fencing.rack import OFF_DELAY_S_MAX
from tests.torture.expectations import DRAINED, FROZEN
from tests.torture.judge import Violation
from tests.torture.operations import FENCING_WAIT_S, inject_fault
from tests.torture.recovery import await_recovery
from tests.torture.report.judge import CHECK_INTERVAL_S, SYNC_TIMEOUT_S, TOLERANCE_S
from tests.torture.trial import Trial
from tests.torture.workload import map_servers

from standfast.ledger.crash_loops import STABLE_MS

CALM_S = 5.0  # separates a fault from the incidents before it
NODE_FAULTS = ("power loss", "partition", "dead daemon", "hung daemon")


def check_isolated_faults(trial: Trial, rng: Random) -> None:
    """Crash a server, and then give its node each kind of fault in turn; raises Violation."""
    services = map_servers(trial.expected.services)
    monitored = [
        one
        for one in sorted(trial.list_running())
        if trial.expected.get_flag(FROZEN, services.get(one, "")) is False and one in services
    ]
    if not monitored:
        return
    server = rng.choice(monitored)
    trial.watch(STABLE_MS / 1000 + CHECK_INTERVAL_S)  # an earlier crash would make this one part of its loop

    since_s, instance = time.time(), trial.judge.last_writes[server].instance
    trial.is_idle = False
    inject_fault(trial, server, "crash")
    trial.watch(CHECK_INTERVAL_S, until=lambda: trial.judge.last_writes[server].instance != instance)
    _check_incident(trial, since_s, f"service:{services[server]}")
    if len(trial.names) == 2 and trial.expected.list_subjects(DRAINED):  # that node would not fence its peer
        return
    for fault in rng.sample(NODE_FAULTS, len(NODE_FAULTS)):
        trial.watch(CALM_S)
        _check_node_fault(trial, server, fault)


def _check_node_fault(trial: Trial, server: str, fault: str) -> None:
    since_s, node = time.time(), trial.judge.last_writes[server].node
    trial.is_idle = False
    trial.causes.begin_round(time.monotonic())
    boot_ids = dict(trial.boot_ids)
    others = [one for one in trial.names if one != node]
    trial.log(f"isolated fault of {node}: {fault}")
    if fault == "power loss":
        trial.switch_power(node, "off")
    elif fault == "partition":
        trial.note_injection("cut link", node)
        for other in others:
            trial.note_injection("cut link", other)
            trial.nodes.cut_link(node, other)
    else:
        trial.note_injection("kill daemon", node)
        trial.nodes.kill_daemon(node, signal.SIGKILL if fault == "dead daemon" else signal.SIGSTOP)
    wait_s = FENCING_WAIT_S + OFF_DELAY_S_MAX * trial.workload.variant.has_bmcs
    trial.watch(wait_s, until=lambda: trial.judge.last_writes[server].node != node)
    # Either of two nodes can lose a fence race.
    lost = [one for one, boot_id in boot_ids.items() if trial.boot_ids.get(one) != boot_id]
    has_won_race = fault == "partition" and len(others) == 1 and lost == others
    _check_incident(trial, since_s, others[0] if has_won_race else node)


def _check_incident(trial: Trial, since_s: float, origin: str) -> None:
    await_recovery(trial)
    deadline = time.monotonic() + SYNC_TIMEOUT_S
    for node in trial.names:
        while (found := _list_origins(trial, node, since_s)) != [origin]:
            if time.monotonic() > deadline:
                trial.log(trial.nodes.run_command(node, "standfast", "report", "--summary").stdout)
                raise Violation(f"wrong report on {node}: one fault of {origin} gives the incidents {found}")
            trial.watch(1)
    trial.counts["isolated fault"] += 1


def _list_origins(trial: Trial, node: str, since_s: float) -> list[str]:
    result = trial.nodes.run_command(node, "standfast", "report", "--json")
    records = json.loads(result.stdout)["incident_records"] if result.returncode == 0 else ()
    return [
        one["origin"]
        for one in records
        if not one["is_planned"] and one["from_ms"] / 1000 > since_s - TOLERANCE_S
    ]
