"""Scripted failovers of replicated PostgreSQL on corosync.

They run on the torture test's cluster, whose judge checks throughout that at most one server is writable and that it
has every acknowledged row.
"""

import re
import time
from collections import Counter
from contextlib import AbstractContextManager
from pathlib import Path
from threading import Event

import pytest
from tests.corosync.storm_lab import need_corosync
from tests.torture.postgresql.trial import DatabaseTrial, await_recovery
from tests.torture.postgresql.workload import ADDRESS, HOME
from tests.torture.seeds import open_trial
from tests.torture.trial import RECOVERY_TIMEOUT_S

from standfast.wire.replica_agent import ReplicaState

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1200)]

A, B, C = "vapp1", "vapp2", "vapp3"
FAILOVER_STEPS = {  # by name: the line that the daemons log after it
    "detection": "fence.victim",
    "fencing": "fence.done",
    "election": "service.starting subject=primary:db",
    "promotion": "service.started subject=primary:db",
    "virtual IP": "service.started subject=service:db-ip",
    "barrier": "replication.changed .*every acknowledged write",
}


def open_database(nodes: int) -> AbstractContextManager[DatabaseTrial]:
    """Boot a cluster with the policy degrade and its primary on A. Fenced nodes stay off."""
    need_corosync()
    return open_trial(nodes - 2, Counter(), Event(), print, "postgresql")


def await_writes(trial: DatabaseTrial) -> None:
    count = len(trial.judge.acknowledged)
    trial.await_condition(
        lambda: trial.judge.last_acknowledged.get(ADDRESS, 0) > count + 20, "no writes through the virtual IP"
    )


def assert_waiting(trial: DatabaseTrial, node: str, awaited: str) -> None:
    """Check that a node's copy is ready, yet stays read-only because the cluster waits for another node."""
    servers = set(trial.judge.spans)

    def is_waiting() -> bool:
        replicas = trial.read_replicas(node)
        return bool(
            replicas
            and re.match(f"waiting for (the data of )?(the last primary )?{awaited}", replicas.text)
            and any(
                one.node == node and one.report and one.report.state is ReplicaState.STANDBY
                for one in replicas.copies
            )
        )

    trial.await_condition(lambda: is_waiting() or set(trial.judge.spans) != servers, f"no wait for {awaited}")
    trial.judge.roles.clear()
    trial.await_condition(lambda: node in trial.judge.roles, f"no answer from the server on {node}")
    assert trial.judge.roles[node] == "standby"
    assert trial.judge.verified[node] < len(trial.judge.acknowledged), "the copy is not outdated"
    assert set(trial.judge.spans) == servers


def restart_daemon(trial: DatabaseTrial, node: str) -> None:
    result = trial.nodes.run_command(node, "standfast", "node", "restart-daemon")
    assert result.returncode == 0, result


def signal_startup_process(trial: DatabaseTrial, node: str, name: str) -> None:
    result = trial.nodes.run_command(node, "sh", "-c", f"kill -{name} $(pgrep -f '^postgres: startup')")
    assert result.returncode == 0, result


class DaemonLog:
    """The lines that a node's daemon logs from now on, whether the lab or `standfast node start` has started it."""

    def __init__(self, trial: DatabaseTrial, node: str) -> None:
        files = (trial.lab.place.log(node), trial.locate_file(node, Path("/var/log/cluster/standfastd.log")))
        self._offsets = {file: file.stat().st_size for file in files if file.exists()}

    def wait_for(self, pattern: str) -> None:
        deadline = time.monotonic() + RECOVERY_TIMEOUT_S
        while not any(
            re.search(pattern.encode(), file.read_bytes()[offset:]) for file, offset in self._offsets.items()
        ):
            assert time.monotonic() < deadline, f"the daemon has not logged {pattern}"
            time.sleep(0.02)


def test_former_primary_that_boots_alone_waits_for_its_successor() -> None:
    with open_database(2) as trial:
        trial.switch_power(A, "off")
        trial.await_condition(lambda: trial.judge.primary == B, "no failover")
        restart_daemon(trial, B)
        await_writes(trial)
        trial.switch_power(B, "off")

        trial.switch_power(A, "on")
        assert_waiting(trial, A, B)
        restart_daemon(trial, A)
        assert_waiting(trial, A, B)
        trial.switch_power(A, "reboot")
        assert_waiting(trial, A, B)

        await_recovery(trial)
        assert trial.judge.primary == B


def test_standby_that_missed_writes_is_not_promoted_when_it_returns_first() -> None:
    with open_database(3) as trial:
        trial.switch_power(C, "off")
        await_writes(trial)
        for node in (A, B):
            trial.switch_power(node, "off")
        trial.observe()
        servers = set(trial.judge.spans)

        log = DaemonLog(trial, C)
        trial.switch_power(C, "on")
        log.wait_for("quorum.awaited")
        # B gives C quorum, but has lost its data.
        data = trial.locate_file(B, HOME / "data")
        data.rename(data.with_name("lost"))
        trial.switch_power(B, "on")
        assert_waiting(trial, C, A)
        assert set(trial.judge.spans) == servers

        await_recovery(trial)


def test_switchover_to_a_standby_that_is_not_streaming_is_refused_before_anything_stops() -> None:
    with open_database(3) as trial:
        servers, addresses = set(trial.judge.spans), trial.lab.address_events()
        assert addresses

        def is_disconnected() -> bool:
            return any(
                one.node == C and one.report and one.report.state is ReplicaState.STANDBY
                for one in trial.read_replicas(A).copies
            )

        trial.block_replication(C)
        trial.run_shell(C, "kill $(pgrep -f '^postgres: walreceiver')")
        trial.await_condition(is_disconnected, "no end of streaming")
        result = trial.nodes.run_command(A, "standfast", "service", "move", "db", C)
        assert result.returncode == 239
        assert "not streaming" in result.stderr

        await_recovery(trial)
        assert (set(trial.judge.spans), trial.lab.address_events()) == (servers, addresses)
        assert trial.nodes.run_command(A, "standfast", "service", "move", "db", C).returncode == 0
        await_recovery(trial)
        assert trial.judge.primary == C


def test_old_primary_that_returns_during_a_promotion_follows_the_new_one() -> None:
    with open_database(3) as trial:
        servers, log = set(trial.judge.spans), DaemonLog(trial, B)
        trial.switch_power(A, "off")
        log.wait_for(FAILOVER_STEPS["detection"])
        for node in (B, C):  # so that the promotion cannot finish
            signal_startup_process(trial, node, "STOP")
        log.wait_for(FAILOVER_STEPS["election"])
        trial.switch_power(A, "on")
        log.wait_for(f"service.starting subject=copy:db@{A}")
        trial.judge.roles.clear()
        trial.await_condition(lambda: A in trial.judge.roles, f"no answer from the server on {A}")
        assert set(trial.judge.spans) == servers

        for node in (B, C):
            signal_startup_process(trial, node, "CONT")
        await_recovery(trial)
        assert trial.judge.primary != A
        assert len(trial.judge.spans) == len(servers) + 1
        assert trial.read_replicas(A).term == 2


def test_one_copy_is_promoted_when_the_coordinator_is_killed_after_any_step_of_a_failover() -> None:
    with open_database(3) as trial:
        for step, line in FAILOVER_STEPS.items():
            old, servers = trial.judge.primary, len(trial.judge.spans)
            survivor = next(node for node in trial.names if node != old)
            log = DaemonLog(trial, survivor)
            trial.switch_power(old, "off")
            log.wait_for(FAILOVER_STEPS["detection"])
            (coordinator,) = (one.name for one in trial.nodes.read_status(survivor).nodes if one.decides)
            log.wait_for(line)
            trial.nodes.kill_daemon(coordinator)
            trial.log(f"killed the daemon of {coordinator} after the {step}")
            await_recovery(trial)  # starts the old primary and the daemon at once
            assert len(trial.judge.spans) == servers + 1, step
