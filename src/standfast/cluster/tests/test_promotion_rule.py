"""The promotion rule and the transitions of the replication record. The primary is on node a."""

from itertools import combinations
from random import Random

import pytest
from msgspec.structs import replace

from standfast.cluster.replicas.cut_off import elect_after_cut_off
from standfast.cluster.replicas.promotion_rule import (
    elect_by_comparison,
    elect_by_record,
    elect_without_fencing,
    exclude_unproven_logs,
    require_recorded_data,
    respect_manual_promotions,
)
from standfast.cluster.replicas.record_changes import apply_primary_report, change_setting, select_standbys
from standfast.cluster.replicas.replica_set import DataCopy, ReplicaReported, ReplicationRecord
from standfast.conf.policy_model import Replication, ReplicationPolicy
from standfast.wire.reasons import ReasonCode
from standfast.wire.replica_agent import Branch, ReplicaReport, ReplicaState, StandbyLink

A, B, C, D = (DataCopy(node, "data") for node in "abcd")
DEGRADE, STRICT, ASYNC = (Replication(policy=policy, max_lag=10) for policy in ReplicationPolicy)
RECORD = ReplicationRecord(
    identity="db", primary=A, standbys=(B, C), guaranteed=1, wait_for=(B, C), wait_count=1
)
FORKED = (Branch("1", 0), Branch("2", 5))


def make_report(position, **changes):
    report = ReplicaReport(state=ReplicaState.STANDBY, identity="db", data_id="data", history=FORKED[:1])
    return replace(report, position=position, **changes)


def make_fact(position=100, state=ReplicaState.PRIMARY, lost=(), **changes):
    return ReplicaReported(
        service="service:db", key="", report=make_report(position, state=state, **changes), lost=lost
    )


@pytest.mark.parametrize(
    ("other", "candidates"),
    [
        (make_report(4), ("b",)),
        (make_report(7), ("b", "c")),
        (make_report(9), ("c",)),
        (make_report(5, history=FORKED), ("b",)),
        (make_report(9, history=FORKED), ()),
        (make_report(9, data_id="reseeded"), ()),
        (make_report(9, identity="foreign"), ()),
        (make_report(4, state=ReplicaState.RECOVERING), ()),
        (ReplicaReport(), ()),
    ],
)
def test_failover_needs_the_final_positions_of_both_standbys(other, candidates):
    assert (
        elect_by_record(RECORD, {"b": make_report(7), "c": other}, accepts_loss=False).candidates
        == candidates
    )


@pytest.mark.parametrize(
    ("history", "state", "candidates"),
    [
        ((*FORKED, Branch("3", 7)), ReplicaState.STANDBY, ("d",)),
        ((*FORKED, Branch("3", 7)), ReplicaState.RECOVERING, ()),
        ((*FORKED, Branch("3", 6)), ReplicaState.STANDBY, ()),
        ((FORKED[0], Branch("2", 4), Branch("3", 7)), ReplicaState.STANDBY, ("b", "c")),
        (FORKED, ReplicaState.STANDBY, ("b", "c", "d")),
        (FORKED, ReplicaState.RECOVERING, ("b", "c")),
    ],
    ids=[
        "promoted by hand",
        "and recovering",
        "and diverged",
        "abandoned by a force",
        "only ahead",
        "only recovering",
    ],
)
def test_copy_outside_the_record_wins_if_it_has_a_branch_of_its_own(history, state, candidates):
    record = replace(RECORD, branch=FORKED[-1])
    reports = dict.fromkeys("bc", make_report(7, history=FORKED)) | {
        "d": make_report(9, history=history, state=state)
    }
    election = elect_by_record(record, reports, accepts_loss=False)
    assert respect_manual_promotions(election, record, reports).candidates == candidates


def test_failover_without_fencing_waits_for_a_standby_that_could_still_confirm():
    election = elect_without_fencing(RECORD, {"b": make_report(7, is_detached=True), "c": make_report(4)})
    assert (election.candidates, election.obstacle) == (
        (),
        ReasonCode.REPLICA_AWAITS_DETACH(node="a", nodes="c"),
    )


def test_cut_off_primary_is_not_replaced_before_the_detach():
    election = elect_after_cut_off(RECORD, {"b": make_report(7), "c": make_report(7)}, requires_quorum=True)
    assert election.obstacle.code is ReasonCode.REPLICA_AWAITS_DETACH


def test_switchover_without_fencing_needs_no_detach():
    assert elect_without_fencing(RECORD, {"a": make_report(7), "b": make_report(7)}).candidates == ("a", "b")


def test_waiting_names_the_missing_nodes():
    election = elect_by_record(RECORD, {"b": make_report(7)}, accepts_loss=False)
    assert election.obstacle == ReasonCode.REPLICA_AWAITS_STANDBYS(node="a", nodes="c")


@pytest.mark.parametrize(
    ("other", "expected"),
    [
        (ReplicaReport(state=ReplicaState.EMPTY), ("a",)),
        (make_report(5), ("a",)),
        (make_report(20), ReasonCode.REPLICA_DIVERGED),
        (make_report(1, identity="foreign"), ReasonCode.REPLICA_DIVERGED),
        (ReplicaReport(), ReasonCode.REPLICA_AWAITS_ALL),
    ],
)
def test_without_a_record_one_copy_must_contain_all_others(other, expected):
    election = elect_by_comparison("ab", {"a": make_report(9, history=FORKED), "b": other})
    assert (election.candidates or election.obstacle.code) == expected


def test_guarantee_holds_under_every_setting_since_the_last_barrier():
    rng, record, possible = Random(1), RECORD, [RECORD]
    for _ in range(500):
        settings = replace(rng.choice((DEGRADE, STRICT, ASYNC)), sync_standbys=rng.randint(1, 3))
        record = change_setting(record, rng.sample((B, C, D), rng.randint(0, 3)), settings)
        has_passed = len(record.wait_for) >= record.wait_count and rng.random() < 0.5
        record = apply_primary_report(record, make_fact(has_passed_barrier=has_passed))
        possible = [record] if has_passed else [*possible, record]
        assert not has_passed or record.guaranteed == record.wait_count
        for setting in possible:
            for holders in combinations(setting.wait_for, setting.wait_count):
                assert len(set(holders) & set(record.standbys)) >= record.guaranteed


def test_only_degrade_releases_commits_without_a_standby():
    assert [change_setting(RECORD, (), settings).wait_count for settings in (DEGRADE, STRICT)] == [0, 1]


def test_manual_change_of_the_setting_voids_the_guarantee():
    assert apply_primary_report(RECORD, make_fact(has_drifted=True, has_passed_barrier=True)).guaranteed == 0


def test_disconnected_standby_is_kept_until_its_timeout():
    standby = make_fact(state=ReplicaState.STANDBY)
    assert select_standbys(
        RECORD, {"a": make_fact(lost=("c",)), "b": standby, "c": standby}, "abc", DEGRADE
    ) == [B]


def test_asynchronous_standby_beyond_the_lag_limit_cannot_take_over():
    standby = make_fact(state=ReplicaState.STREAMING)
    facts = {"a": make_fact(links=(StandbyLink("b", 10), StandbyLink("c", 11))), "b": standby, "c": standby}
    record = change_setting(RECORD, select_standbys(RECORD, facts, "abc", ASYNC), ASYNC)
    assert [elect_by_record(record, {n: make_report(9)}, accepts_loss=True).candidates for n in "bc"] == [
        ("b",),
        (),
    ]


def test_comparison_names_only_the_absent_copies():
    election = elect_by_comparison("ab", {"b": ReplicaReport()})
    assert election.obstacle == ReasonCode.REPLICA_AWAITS_ALL(nodes="a")


@pytest.mark.parametrize(
    ("outsider", "candidates"),
    [
        (make_report(7), ("b", "d")),
        (make_report(9), ("b",)),
        (make_report(9, history=(Branch("1", 0), Branch("2", 8))), ("b", "d")),
    ],
    ids=["caught up", "ahead on the same branch", "promoted by hand"],
)
def test_copy_outside_the_record_is_no_candidate_with_log_that_nobody_else_has(outsider, candidates):
    reports = {"b": make_report(7), "c": make_report(6), "d": outsider}
    election = elect_by_record(RECORD, reports, accepts_loss=False)
    assert exclude_unproven_logs(election, RECORD, reports).candidates == candidates


@pytest.mark.parametrize(
    ("reports", "candidates"),
    [
        ({"b": make_report(7)}, ()),
        ({"a": ReplicaReport(state=ReplicaState.EMPTY), "b": make_report(7)}, ()),
        ({"a": make_report(8, data_id="moved"), "b": make_report(7)}, ("a",)),
        ({"b": make_report(7), "c": make_report(6)}, ("b",)),
        ({"b": make_report(7, history=FORKED)}, ("b",)),
        ({"b": make_report(7, identity="another")}, ("b",)),
    ],
    ids=["removed", "erased", "present", "enough standbys", "later promotion", "another database"],
)
def test_comparison_without_the_recorded_data_promotes_nothing(reports, candidates):
    record = replace(RECORD, branch=FORKED[0])
    election = elect_by_comparison(list(reports), reports)
    assert require_recorded_data(election, record, reports).candidates == candidates
