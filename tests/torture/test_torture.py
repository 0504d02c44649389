"""A short torture run on each kind of machine."""

import subprocess
import sys
from collections import Counter
from pathlib import Path
from random import Random
from threading import Event

import pytest
from tests.corosync.storm_lab import need_corosync
from tests.support.waiting import WAIT_S_MAX
from tests.torture import lease_faults
from tests.torture.judge import Violation
from tests.torture.operations import inject_fault
from tests.torture.postgresql.trial import await_recovery
from tests.torture.seeds import open_trial, run_rounds
from tests.torture.statements.judge import check_statements
from tests.torture.workload import OCF_PROVIDERS

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]


# Both seeds edit services and crash servers. Seed 8 adds a failed start, and seed 63 a power loss.
@pytest.mark.parametrize("seed", [8, 63])
def test_round_passes_and_a_wrong_statement_and_a_second_server_are_detected(seed: int) -> None:
    need_corosync()
    counts = Counter[str]()
    with open_trial(seed, counts, Event(), lambda _line: None, console=True) as trial:
        launches = counts["launch"]
        run_rounds(trial, seed, 1, counts)
        assert counts["launch"] > launches

        server = f"version-{trial.expected.acknowledged}"
        # Nothing is monitored in maintenance mode, so the cluster goes on saying that the dead server runs.
        assert (
            trial.nodes.run_command(trial.names[0], "standfast", "cluster", "maintenance", "on").returncode
            == 0
        )
        inject_fault(trial, server, "crash")
        trial.watch(WAIT_S_MAX, until=lambda: server not in trial.list_running())
        with pytest.raises(Violation, match=r"wrong statement: .*status --json says instances: .*'version'"):
            check_statements(trial, within_s=0)

        for node in trial.names:
            trial.start_command(node, node, f"{trial.workload.directory}/server {server}")
        with pytest.raises(Violation, match=f"ran twice: {server}"):
            trial.watch(WAIT_S_MAX)


def run_torture(*options: str) -> str:
    """Return the output of one round, which must pass. The test agent's private mount needs a process of its own."""
    need_corosync()
    if not OCF_PROVIDERS.is_dir():
        pytest.skip("the package resource-agents is not installed")
    command = (sys.executable, "-m", "tests.torture", "--seeds=1", "--rounds=1", *options)
    result = subprocess.run(
        command, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def test_commands_do_what_their_plans_say() -> None:
    """The seed changes a constraint and a resource, passes through maintenance mode, and restarts all daemons."""
    assert "1 rounds, 6 operations" in run_torture("--commands", "--seed=2510", "--only=plans")


# Clones on two nodes, commands on three of which one is stopped, and PostgreSQL on two.
@pytest.mark.long
@pytest.mark.parametrize(("seed", "fault"), [(0, "no-fork"), (3, "read-only-disk"), (4, "full-disk")])
def test_primary_stays_available_with_an_impaired_node(seed: int, fault: str) -> None:
    modes = ("--hosts", "--clones", "--commands", "--postgresql")
    assert " 1 impairments" in run_torture(*modes, f"--seed={seed}", f"--only={fault}")


# With seed 0, the BMCs need 6.8 and 5.6 s, and the cable loses 45%.
@pytest.mark.long
@pytest.mark.parametrize(
    ("fencing", "scenario"), [("services", "split"), ("watchdogs", "lossy-cable"), ("watchdogs", "shutdown")]
)
def test_single_fault_of_an_ordinary_site_costs_at_most_one_node(fencing: str, scenario: str) -> None:
    assert f"{scenario}: 1" in run_torture("--site", f"--{fencing}", "--seed=0", f"--only={scenario}")


@pytest.mark.long
def test_node_whose_stops_fail_is_reset_and_a_reset_without_a_cause_is_detected() -> None:
    need_corosync()
    counts = Counter[str]()
    with open_trial(0, counts, Event(), lambda _line: None, "watchdogs") as trial:
        trial.causes.begin_round(0)
        lease_faults.fail_stops(trial, Random(0))
        assert counts["reset"] == 1

        bystander = min(set(trial.names) - trial.causes.lost)
        trial.nodes.lab.freeze(bystander)  # the judge does not learn of this fault
        with pytest.raises(Violation, match=f"needless reset: {bystander}"):
            trial.watch(WAIT_S_MAX)


def test_postgresql_fails_over_and_a_second_writable_server_is_detected() -> None:
    need_corosync()
    seed, counts = 40, Counter[str]()  # its first round kills the primary's postgres
    with open_trial(seed, counts, Event(), lambda _line: None, "postgresql") as trial:
        servers = len(trial.judge.spans)
        run_rounds(trial, seed, 1, counts)
        assert len(trial.judge.spans) == servers + 1  # the crashed copy may have won the election

        failovers, old = counts["failover"], trial.judge.primary
        trial.switch_power(old, "off")
        trial.await_condition(lambda: trial.judge.primary != old, f"no failover from {old}")
        await_recovery(trial)
        assert counts["failover"] == failovers + 1

        (standby,) = set(trial.names) - {trial.judge.primary}
        trial.run_shell(standby, "psql -U postgres -c 'select pg_promote(false)'")
        with pytest.raises(Violation, match="two writable servers"):
            trial.watch(WAIT_S_MAX)
