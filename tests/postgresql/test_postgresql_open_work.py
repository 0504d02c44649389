"""A copy can be promoted whatever the primary was doing when it failed, even if no copy answers a query."""

import os
import signal
from pathlib import Path

import pytest
from tests.contract.agents.postgresql_copies import MARKS, create_template, open_copies  # noqa: F401
from tests.postgresql.open_work import Crash, check_failover, draw_crash, open_session
from tests.support.waiting import eventually

from standfast.agents.postgresql.processes import list_children
from standfast.wire.replica_agent import ConditionKind, ReplicaState

pytestmark = MARKS


@pytest.mark.system
@pytest.mark.parametrize(
    "crash",
    [
        Crash(work=("subtransactions",), tail="torn", is_total=True, does_primary_return=True),
        Crash(lock="pg_statistic", tail="switch"),
    ],
    ids=["subtransactions", "locked catalog"],
)
def test_copy_that_answers_no_query_is_promoted(template: Path, crash: Crash) -> None:
    for report in check_failover(template, crash):
        assert [condition.kind for condition in report.conditions] == [ConditionKind.NO_QUERIES]


@pytest.mark.parametrize("seed", range(28))
def test_copy_is_promoted_at_its_reported_position(template: Path, seed: int) -> None:
    check_failover(template, draw_crash(seed))


def test_abandoned_queries_end_on_the_server(template: Path) -> None:
    with open_copies(template, 1) as (a,), open_session(a) as locker:
        server = int((a.data / "postmaster.pid").read_text().split()[0])
        locker.execute("begin; lock pg_statistic")
        a.reach(ReplicaState.UNKNOWN)
        waiting = set(list_children(server, ".* waiting"))  # the last one may have ended already
        eventually(lambda: waiting.isdisjoint(list_children(server, ".* waiting")), within_s=30)


def test_locked_copy_with_damaged_wal_has_no_final_position(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.synchronize(b)
        startup = b.find_pid("startup")
        with open_session(a) as writer, open_session(a) as locker:
            locker.execute("select pg_switch_wal(); begin; lock pg_authid")
            damaged = writer.execute("set synchronous_commit = remote_apply; insert into t values (1)")
            os.kill(startup, signal.SIGSTOP)
            writer.execute("set synchronous_commit = on; " + "insert into t values (2); " * 300)
            a.crash()
        with (b.data / f"pg_wal/{2:08X}{0:08X}{damaged >> 20:08X}").open("r+b") as segment:
            segment.seek(damaged % 2**20 + 4096)
            segment.write(b"\x1f" * 64)
        os.kill(startup, signal.SIGCONT)
        b.give_order(requires_quorum=True, must_detach=True)
        assert "cannot replay all WAL" in b.reach(ReplicaState.UNCONFIRMED).problem
        assert ReplicaState.STANDBY not in b.states


def test_copy_whose_replay_is_far_behind_reports_all_that_it_has_received(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.synchronize(b)
        with open_session(a) as writer, open_session(a) as locker, open_session(b) as reader:
            locker.execute("begin; lock pg_authid")
            writer.execute("set synchronous_commit = remote_apply; insert into t values (1)")
            reader.execute("select pg_wal_replay_pause()")
            end = writer.execute(
                "set synchronous_commit = on; insert into t select generate_series(2, 100000)"
            )
            a.crash()
            b.give_order(requires_quorum=True, must_detach=True)
            report = b.wait_for(lambda report: report.is_detached)
            assert report.position >= end > report.position - report.replay_lag
            b.promote()
        assert b.query("select count(*) from t") == "100000"
