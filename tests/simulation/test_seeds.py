"""Many whole clusters, each drawn from a seed: nothing that must not happen happens, and all is well in the end.

A failure prints its seed; `./run sim --seed S` finds the shortest schedule that shows it.
"""

import pytest

from standfast.devtools.simulation.run import ScenarioFamily, draw_family_scenario, run_scenario, run_seed

SEEDS = 25  # for each test, so that several processes share the work
TESTS = 5
STRUCTURE_SEEDS = 25
STRUCTURE_TESTS = 3
DEVICE_SEEDS = 20
DEVICE_TESTS = 2
PROBE_SEEDS = 10
GUEST_SEEDS = 12
GUEST_TESTS = 2
NOTES_SEEDS = 20
LOCK_SEEDS = 30
PARTS_SEEDS = 20
QDISK_SEEDS = 20
ARBITER_SEEDS = 20
DISKLESS_SEEDS = 20
DISKLESS_TESTS = 2
APART_SEEDS = 40
CLONE_SEEDS = 4
CLONE_TESTS = 3
OPERATION_SEEDS = 4
OPERATION_TESTS = 2


def find_structure_violations(seed: int) -> tuple[str, ...]:
    """Run the schedule with which a seed once found a bug, which has no additional operations."""
    return run_scenario(draw_family_scenario(seed, ScenarioFamily.STRUCTURE)).violations


@pytest.mark.parametrize("first", range(1, SEEDS * TESTS, SEEDS))
def test_no_seed_breaks_a_rule(first: int) -> None:
    results = [run_seed(seed) for seed in range(first, first + SEEDS)]

    assert {r.seed: r.violations for r in results if r.violations} == {}


def test_no_seed_with_the_power_probe_breaks_a_rule() -> None:
    results = [run_seed(seed, ScenarioFamily.PROBE) for seed in range(1, 1 + PROBE_SEEDS)]

    assert {r.seed: r.violations for r in results if r.violations} == {}
    requests, found = (
        sum(r.counts.get(f"power probe: {k}", 0) for r in results) for k in ("requests", "found off")
    )
    assert requests > found > 0


@pytest.mark.parametrize("first", range(1, DEVICE_SEEDS * DEVICE_TESTS, DEVICE_SEEDS))
def test_no_seed_with_faulty_fence_devices_breaks_a_rule(first: int) -> None:
    results = [run_seed(seed, ScenarioFamily.DEVICES) for seed in range(first, first + DEVICE_SEEDS)]

    assert {r.seed: r.violations for r in results if r.violations} == {}


@pytest.mark.parametrize("first", range(1, GUEST_SEEDS * GUEST_TESTS, GUEST_SEEDS))
def test_no_seed_with_migrating_guests_breaks_a_rule(first: int) -> None:
    results = [run_seed(seed, ScenarioFamily.GUESTS) for seed in range(first, first + GUEST_SEEDS)]

    assert {r.seed: r.violations for r in results if r.violations} == {}


def test_no_seed_with_locks_breaks_a_rule() -> None:
    results = [run_seed(seed, ScenarioFamily.LOCKS) for seed in range(1, LOCK_SEEDS + 1)]

    assert {r.seed: r.violations for r in results if r.violations} == {}
    assert all(r.counts["locks: granted"] for r in results)


def test_no_seed_with_a_quorum_disk_breaks_a_rule() -> None:
    results = [run_seed(seed, ScenarioFamily.QDISK) for seed in range(1, QDISK_SEEDS + 1)]

    assert {r.seed: r.violations for r in results if r.violations} == {}


def test_no_seed_with_lost_notes_breaks_a_rule() -> None:
    results = [run_seed(seed, ScenarioFamily.NOTES) for seed in range(1, NOTES_SEEDS + 1)]

    assert {r.seed: r.violations for r in results if r.violations} == {}


def test_no_seed_with_missing_agents_breaks_a_rule() -> None:
    results = [run_seed(seed, ScenarioFamily.PARTS) for seed in range(1, PARTS_SEEDS + 1)]

    assert {r.seed: r.violations for r in results if r.violations} == {}


def test_no_seed_with_a_quorum_device_that_does_not_run_breaks_a_rule() -> None:
    results = [run_seed(seed, ScenarioFamily.ARBITER) for seed in range(1, ARBITER_SEEDS + 1)]

    assert {r.seed: r.violations for r in results if r.violations} == {}


@pytest.mark.parametrize("first", range(1, DISKLESS_SEEDS * DISKLESS_TESTS, DISKLESS_SEEDS))
def test_no_seed_with_machines_that_forget_everything_breaks_a_rule(first: int) -> None:
    results = [run_seed(seed, ScenarioFamily.DISKLESS) for seed in range(first, first + DISKLESS_SEEDS)]

    assert {r.seed: r.violations for r in results if r.violations} == {}


def test_of_two_nodes_that_lose_each_other_the_one_that_clients_can_reach_serves() -> None:
    results = [run_seed(seed, ScenarioFamily.APART) for seed in range(1, APART_SEEDS + 1)]

    assert {r.seed: r.violations for r in results if r.violations} == {}


@pytest.mark.parametrize("first", range(1, STRUCTURE_SEEDS * STRUCTURE_TESTS, STRUCTURE_SEEDS))
def test_no_seed_with_structural_edits_breaks_a_rule(first: int) -> None:
    results = [run_seed(seed, ScenarioFamily.STRUCTURE) for seed in range(first, first + STRUCTURE_SEEDS)]

    assert {r.seed: r.violations for r in results if r.violations} == {}


@pytest.mark.parametrize("first", range(1, CLONE_SEEDS * CLONE_TESTS, CLONE_SEEDS))
def test_no_seed_with_clones_and_constraints_breaks_a_rule(first: int) -> None:
    results = [run_seed(seed, ScenarioFamily.CLONES) for seed in range(first, first + CLONE_SEEDS)]

    assert {r.seed: r.violations for r in results if r.violations} == {}
    assert any(r.counts.get("roles: promote done") for r in results)


@pytest.mark.parametrize("first", range(1, OPERATION_SEEDS * OPERATION_TESTS, OPERATION_SEEDS))
def test_no_seed_with_operations_on_an_idle_cluster_breaks_a_rule(first: int) -> None:
    results = [run_seed(seed, ScenarioFamily.OPERATIONS) for seed in range(first, first + OPERATION_SEEDS)]

    assert {r.seed: r.violations for r in results if r.violations} == {}
    assert any(r.counts.get("plans") for r in results)
    assert any(r.counts.get("compared") for r in results)


@pytest.mark.parametrize("seed", [33, 303], ids=["blocked after a failed change", "stopped before an update"])
def test_restart_of_all_daemons_changes_no_outcome(seed: int) -> None:
    assert run_seed(seed, ScenarioFamily.OPERATIONS).violations == ()


@pytest.mark.parametrize("seed", [157, 337, 576, 727, 1233])
def test_start_interrupted_by_a_forced_stop_a_crash_or_an_update_is_repeated(seed: int) -> None:
    assert find_structure_violations(seed) == ()


def test_daemon_that_dies_while_leaving_a_new_cluster_has_not_left_cleanly() -> None:
    assert find_structure_violations(957) == ()


@pytest.mark.parametrize("seed", [582, 2220])
def test_recovery_policy_applies_despite_a_late_report_or_a_failed_stop(seed) -> None:
    assert find_structure_violations(seed) == ()


def test_service_that_is_removed_while_it_waits_for_a_handover_blocks_nothing() -> None:
    assert find_structure_violations(1761) == ()


def test_disable_outlasts_a_removal_that_is_lost_in_a_crash() -> None:
    assert find_structure_violations(3376) == ()


def test_maintenance_seeds_break_no_rule() -> None:
    results = [run_seed(seed, ScenarioFamily.MAINTENANCE) for seed in (*range(1, 25), 51, 53, 92)]

    assert [(result.seed, result.violations) for result in results if result.violations] == []
    assert sum(result.counts.get("moves: by hand", 0) for result in results) > 0


def test_replication_seeds_break_no_rule() -> None:
    results = [run_seed(seed, ScenarioFamily.REPLICATION) for seed in range(1, 9)]

    assert [(result.seed, result.violations) for result in results if result.violations] == []
    assert sum(result.counts.get("moves: taken over", 0) for result in results) > 30
