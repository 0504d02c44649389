"""A secondary that has written on its primary's timeline is foreign data, and no other manual work makes it so."""

import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from msgspec import json
from tests.contract.agents.postgresql_copies import (
    MARKS,
    Copy,
    create_template,  # noqa: F401 - a fixture
    open_copies,
    run_as_postgres,
)

from standfast.wire.replica_agent import ReplicaState

pytestmark = MARKS

REBUILDS = {ReplicaState.SEEDING, ReplicaState.REWINDING}
DIVERGED = "may have diverged"


@pytest.fixture(name="pair")
def _pair(template: Path) -> Iterator[list[Copy]]:
    with open_copies(template) as copies:
        copies[1].follow(copies[0])
        yield copies


def control_server(copy: Copy, *words: str) -> None:
    """Run pg_ctl as an administrator does, without the agent's settings."""
    options = (
        f"-o-p15432 -h{copy.node} --config_file={copy.config}/postgresql.conf -csynchronous_commit=local"
    )
    run_as_postgres(f"{copy.bindir}/pg_ctl", f"-D{copy.data}", f"-l{copy.folder}/log", options, *words)


def run_writable(copy: Copy) -> None:
    (copy.data / "standby.signal").rename(copy.folder / "standby.signal")
    control_server(copy, "start")
    copy.query("insert into t values (-1)")


def run_and_stop(copy: Copy) -> None:
    run_writable(copy)
    control_server(copy, "stop")


def run_and_crash(copy: Copy) -> None:
    run_writable(copy)
    control_server(copy, "stop", "-mimmediate")


def run_and_return_to_standby(copy: Copy) -> None:
    run_and_stop(copy)
    (copy.folder / "standby.signal").rename(copy.data / "standby.signal")
    control_server(copy, "start")
    control_server(copy, "stop")


def run_and_return_after_chown(copy: Copy) -> None:
    run_and_stop(copy)
    (copy.folder / "standby.signal").rename(copy.data / "standby.signal")
    run_as_postgres("chown", "-R", "postgres", copy.data)
    control_server(copy, "start")
    control_server(copy, "stop")


def move_to_another_disk(copy: Copy) -> None:
    run_as_postgres("cp", "-a", copy.data, copy.folder / "moved")
    shutil.rmtree(copy.data)
    (copy.folder / "moved").rename(copy.data)


def run_and_return_on_another_disk(copy: Copy) -> None:
    run_and_return_to_standby(copy)
    move_to_another_disk(copy)


@pytest.mark.parametrize(
    "use_by_hand",
    [
        run_and_return_on_another_disk,
        run_and_return_after_chown,
        pytest.param(run_and_return_to_standby, marks=pytest.mark.long),
        pytest.param(run_and_stop, marks=pytest.mark.long),
        pytest.param(run_and_crash, marks=pytest.mark.long),
        run_writable,
    ],
)
def test_copy_that_left_recovery_has_no_position_and_is_kept_until_a_reseed(
    pair: list[Copy], use_by_hand: Callable[[Copy], None]
) -> None:
    a, b = pair
    b.call("stop")
    use_by_hand(b)
    assert DIVERGED in b.call("start")
    assert not (b.data / "postmaster.pid").exists()
    b.call("status")
    b.call("stop")
    b.call("start")
    report = b.wait_for(bool)
    assert (report.state, report.position) == (ReplicaState.UNKNOWN, 0)
    assert DIVERGED in report.problem
    b.give_order(is_primary=True)
    b.call("promote", 1)

    a.query("insert into t values (1)", "checkpoint")
    b.give_order(source=a.node, may_rebuild=True)
    assert DIVERGED in b.wait_for(bool).problem
    b.follow(a, discard=report.data_id)
    b.await_rows("1")
    assert (b.work / f"discarded-{report.data_id}/PG_VERSION").exists()


def test_copy_that_is_restarted_by_hand_while_it_is_unmanaged_is_not_adopted(pair: list[Copy]) -> None:
    _, b = pair
    control_server(b, "stop")
    run_writable(b)
    assert DIVERGED in b.wait_for(bool).problem
    b.call("demote", 1)
    b.call("stop")
    assert DIVERGED in b.call("start")


@pytest.mark.long
def test_state_of_an_earlier_release_identifies_a_secondary(pair: list[Copy]) -> None:
    a, b = pair
    for copy in (b, a):
        copy.call("stop")
        state = json.decode((copy.work / "state.json").read_bytes())
        del state["following"], state["promotion_origin"]
        (copy.work / "state.json").write_bytes(json.encode(state))
        run_and_stop(copy)
    assert DIVERGED not in a.call("start")
    assert DIVERGED in b.call("start")


def test_manual_promotion_and_a_former_primary_are_accepted(pair: list[Copy]) -> None:
    a, b = pair
    data_ids = [a.reach(ReplicaState.PRIMARY).data_id, b.reach(ReplicaState.STREAMING).data_id]
    a.call("stop")
    b.query("select pg_promote()")
    b.call("status", 8)
    b.give_order(is_primary=True)
    b.reach(ReplicaState.PRIMARY)
    a.call("start")
    a.follow(b)

    b.call("stop")
    run_and_stop(b)  # on its own timeline
    b.call("start")
    b.promote()
    assert [a.follow(b).data_id, b.reach(ReplicaState.PRIMARY).data_id] == data_ids
    a.await_rows("-1")


def test_secondary_that_has_stayed_in_recovery_is_accepted(pair: list[Copy]) -> None:
    a, b = pair
    b.call("stop")
    run_as_postgres("chown", "-R", "postgres", b.data)
    control_server(b, "start")
    control_server(b, "stop")
    b.call("start")
    b.follow(a)

    b.call("stop")
    (b.data / "standby.signal").unlink()
    b.call("start")
    b.follow(a)

    b.call("stop")
    move_to_another_disk(b)
    control_server(b, "start")
    b.call("start")
    b.follow(a)
    assert not b.states & REBUILDS


def test_suspect_secondary_has_no_position_until_the_primary_confirms_its_checkpoint(
    pair: list[Copy],
) -> None:
    a, b = pair
    data_id = b.reach(ReplicaState.STREAMING).data_id
    a.query("checkpoint", "insert into t values (1)")
    b.await_rows("1")
    control_server(b, "stop")  # which adopts that checkpoint
    run_as_postgres("chown", "-R", "postgres", b.data)
    control_server(b, "start")
    b.give_order()
    b.call("stop")
    b.call("start")
    report = b.wait_for(bool)
    assert (report.state, report.position) == (ReplicaState.UNKNOWN, 0)
    assert DIVERGED in report.problem

    a.query("insert into t values (2)", "checkpoint")
    assert b.follow(a).data_id == data_id
    assert not b.states & REBUILDS
    b.await_rows("1 2")
