"""Many whole clusters, each drawn from a seed: nothing that must not happen happens, and all is well in the end.

A failure prints its seed; `./run sim --seed S` finds the shortest schedule that shows it.
"""

from collections import Counter
from collections.abc import Iterator

import pytest

from standfast.devtools.simulation.faults.fault import (
    Aimed,
    BanService,
    Blow,
    ClockJumps,
    Crash,
    Edit,
    EditService,
    KillDaemon,
    LeaveOrderly,
    Moment,
    Whom,
)
from standfast.devtools.simulation.run import (
    Result,
    ScenarioFamily,
    draw_family_scenario,
    run_scenario,
    run_seed,
)
from standfast.devtools.simulation.scenario import Scenario, Scheduled

BATCHES = {
    ScenarioFamily.ANY: (16, 8),
    ScenarioFamily.PROBE: (10, 1),
    ScenarioFamily.DEVICES: (10, 4),
    ScenarioFamily.GUESTS: (8, 3),
    ScenarioFamily.LOCKS: (10, 3),
    ScenarioFamily.JOBS: (5, 4),
    ScenarioFamily.QDISK: (7, 3),
    ScenarioFamily.NOTES: (7, 3),
    ScenarioFamily.PARTS: (7, 3),
    ScenarioFamily.ARBITER: (7, 3),
    ScenarioFamily.DISKLESS: (10, 4),
    ScenarioFamily.APART: (10, 4),
    ScenarioFamily.STRUCTURE: (11, 7),
    ScenarioFamily.CLONES: (4, 3),
    ScenarioFamily.OPERATIONS: (4, 2),
    ScenarioFamily.MAINTENANCE: (8, 3),
    ScenarioFamily.READINESS: (3, 3),
    ScenarioFamily.STOP: (8, 3),
    ScenarioFamily.REPLICATION: (4, 2),
    ScenarioFamily.DETACH: (4, 4),
    ScenarioFamily.REQUIRES: (10, 3),
}
"""The seeds in a batch, and the number of batches. All batches but the first are in the long tier."""


def find_structure_violations(seed: int) -> tuple[str, ...]:
    """Run the schedule with which a seed once found a bug, which has no additional operations."""
    return run_scenario(draw_family_scenario(seed, ScenarioFamily.STRUCTURE)).violations


def list_batches() -> Iterator[object]:
    for family, (size, count) in BATCHES.items():
        for first in range(1, size * count + 1, size):
            marks = [pytest.mark.long] * (first > 1)
            yield pytest.param(family, range(first, first + size), marks=marks, id=f"{family}-{first}")


def check_coverage(family: ScenarioFamily, results: list[Result]) -> None:
    """Check that a batch has exercised the feature that its family is about."""
    total = sum((Counter(result.counts) for result in results), Counter())
    match family:
        case ScenarioFamily.PROBE:
            assert total["power probe: requests"] > total["power probe: found off"] > 0
        case ScenarioFamily.LOCKS:
            assert all(result.counts["locks: granted"] for result in results)
        case ScenarioFamily.JOBS:
            assert total["jobs: begun"]
            assert total["jobs: refused"]
        case ScenarioFamily.CLONES:
            assert total["roles: promote done"]
        case ScenarioFamily.OPERATIONS:
            assert total["plans"]
            assert total["compared"]
        case ScenarioFamily.MAINTENANCE:
            assert total["moves: by hand"]
        case ScenarioFamily.STOP:
            assert total["full stops: repaired"]
            assert total["requests: cancel stop"]
            assert total["daemons: left"]
        case ScenarioFamily.DETACH:
            assert total["replicas: promoted beside a primary"]
        case ScenarioFamily.REPLICATION:
            assert total["moves: taken over"] > 2 * len(results)


@pytest.mark.parametrize(("family", "seeds"), [*list_batches()])
def test_no_seed_breaks_a_rule(family: ScenarioFamily, seeds: range) -> None:
    results = [run_seed(seed, family) for seed in seeds]

    assert {r.seed: r.violations for r in results if r.violations} == {}
    check_coverage(family, results)


@pytest.mark.parametrize("seed", [33, 303], ids=["blocked after a failed change", "stopped before an update"])
def test_restart_of_all_daemons_changes_no_outcome(seed: int) -> None:
    assert run_seed(seed, ScenarioFamily.OPERATIONS).violations == ()


@pytest.mark.parametrize(
    "seed",
    [1106000023, 1106000031],
    ids=["preference on a refused node", "second primary and a starting copy"],
)
@pytest.mark.long
def test_operations_seed_that_once_failed_breaks_no_rule(seed: int) -> None:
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


@pytest.mark.parametrize("seed", [51, 53, 92])
def test_maintenance_seed_that_once_failed_breaks_no_rule(seed: int) -> None:
    assert run_seed(seed, ScenarioFamily.MAINTENANCE).violations == ()


def test_service_with_a_shared_file_system_is_adopted_after_a_move_by_hand() -> None:
    result = run_seed(7111, ScenarioFamily.FAILOVERS)
    assert (result.violations, result.counts["moves: by hand"]) == ((), 1)


def test_move_that_is_requested_just_after_a_leave_has_no_binding_plan() -> None:
    move = Aimed(Moment.ANSWER_REQUEST, skip=0, whom=Whom.OTHER, wait_ms=25, blow=Blow.RELOCATE, ms=0)
    schedule = (Scheduled(40_000, move), Scheduled(48_400, LeaveOrderly(3, 10_000)))

    result = run_scenario(Scenario(seed=1, nodes=3, services=3, schedule=schedule, faults_end_ms=70_000))

    assert (result.violations, result.counts["requests: relocate"]) == ((), 1)
    assert "plans" not in result.counts


@pytest.mark.parametrize("off_ms", range(3_000, 4_000, 100))
def test_cluster_is_not_idle_between_a_short_failback_delay_and_its_failback(off_ms: int) -> None:
    """A fast clock ends the delay before the cluster has been quiet for long enough to count as idle."""
    schedule = (
        Scheduled(10_000, ClockJumps(1, offset_ms=0, per_mille=3_000)),
        Scheduled(10_000, ClockJumps(2, offset_ms=0, per_mille=900)),
        Scheduled(11_000, EditService(1, 0, Edit.FAILBACK_DELAY, 0)),
        Scheduled(30_000, Crash(1, off_ms)),
    )
    scenario = Scenario(
        seed=1, nodes=3, services=1, delivery_ms=(1, 120), schedule=schedule, faults_end_ms=50_000
    )

    assert run_scenario(scenario).violations == ()


def test_node_gives_up_its_state_if_only_a_new_node_is_left_to_confirm_it() -> None:
    """Node 3 has never been a member, and the daemon of node 2 dies while it joins."""
    kill = Aimed(Moment.HELLO, skip=0, whom=Whom.OTHER, wait_ms=0, blow=Blow.KILL, ms=3_000_000)
    scenario = Scenario(
        seed=940000070,
        nodes=3,
        services=2,
        post_join_delay_s=0,
        late_starts_ms=(0, 0, 0),
        first_versions=(1, 1, 2),
        schedule=(Scheduled(9_958, KillDaemon(3, 900)), Scheduled(10_058, kill)),
        faults_end_ms=20_058,
    )

    result = run_scenario(scenario, keep_log=True)

    assert result.violations == ()
    assert any("node3 fences node1" in line for line in result.log)


def test_operator_restarts_a_daemon_whose_fencing_is_deferred() -> None:
    ban = BanService(2, service=0, target=1, is_for_primary=False)
    schedule = (Scheduled(10_000, ban), Scheduled(15_000, KillDaemon(2, 0)))
    scenario = Scenario(seed=1, nodes=2, services=1, two_node=True, schedule=schedule, faults_end_ms=30_000)

    result = run_scenario(scenario, keep_log=True)

    assert result.violations == ()
    assert any("node1 can start nothing" in line for line in result.log)


@pytest.mark.long
def test_race_between_two_messages_is_not_blamed_on_a_restart() -> None:
    """The service goes to a rebooted node only if that is online before the service is reported as stopped."""
    assert run_seed(940000231, ScenarioFamily.ARBITER).violations == ()


@pytest.mark.long
def test_operator_unfreezes_a_removed_service_that_holds_up_a_request() -> None:
    assert run_seed(941000026, ScenarioFamily.STRUCTURE).violations == ()


@pytest.mark.long
def test_removed_service_that_cannot_be_stopped_is_the_same_outcome_after_a_restart() -> None:
    assert run_seed(940030050, ScenarioFamily.REQUIRES).violations == ()


def test_node_in_a_minority_with_the_end_of_several_broken_links_may_be_fenced() -> None:
    assert run_seed(957000158, ScenarioFamily.ANY).violations == ()


def test_plan_for_the_end_of_maintenance_may_list_the_steps_of_a_change() -> None:
    assert run_seed(950000054, ScenarioFamily.OPERATIONS).violations == ()


@pytest.mark.long
def test_warning_about_a_stop_that_fails_in_a_merge_is_no_false_alarm() -> None:
    assert run_seed(953000016, ScenarioFamily.DETACH).violations == ()
