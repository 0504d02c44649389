"""Real servers that run, but cannot serve or be promoted: the agent reports them, and repairs what it can."""

import os
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.contract.agents.postgresql_copies import (
    MARKS,
    WAIT_S_MAX,
    Copy,
    create_template,  # noqa: F401 - a fixture
    open_copies,
    run_as_postgres,
)
from tests.support.waiting import eventually

from standfast.agents.postgresql.liveness import STALL_S_MAX
from standfast.wire.postgresql_names import derive_standby_name
from standfast.wire.replica_agent import ConditionKind, ReplicaCondition, ReplicaReport, ReplicaState

pytestmark = MARKS


def find_condition(report: ReplicaReport, kind: ConditionKind) -> ReplicaCondition | None:
    return next((one for one in report.conditions if one.kind == kind), None)


def await_condition(copy: Copy, kind: ConditionKind) -> ReplicaCondition:
    condition = find_condition(copy.wait_for(lambda report: find_condition(report, kind)), kind)
    assert condition is not None
    return condition


def read_postmaster_pid(copy: Copy) -> int:
    return int((copy.data / "postmaster.pid").read_text().split()[0])


def let_time_limit_pass(copy: Copy) -> None:
    past = time.time() - STALL_S_MAX - 1
    os.utime(copy.work / "rejecting", (past, past))


@contextmanager
def hold_table(copy: Copy) -> Iterator[None]:
    """Keep a transaction open that has read the table `t`."""
    words = copy.build_psql("begin", "select from t", "select pg_sleep(600)")
    with subprocess.Popen(words, user="postgres", cwd="/", stdout=subprocess.DEVNULL) as session:
        try:
            sleeping = "select count(*) from pg_stat_activity where wait_event = 'PgSleep'"
            assert eventually(lambda: copy.query(sleeping) == "1", within_s=WAIT_S_MAX)
            yield
        finally:
            session.kill()


def test_smart_shutdown_fails_after_its_time_limit(template: Path) -> None:
    with open_copies(template, 1) as (a,), hold_table(a):
        os.kill(read_postmaster_pid(a), signal.SIGTERM)
        condition = await_condition(a, ConditionKind.REJECTING)
        assert (condition.blocks_writes, "shutting down" in condition.text) == (True, True)
        a.call("status", 8)
        let_time_limit_pass(a)
        assert "has been shutting down" in a.call("status", 1)
        a.call("demote")
        a.promote()
        a.call("status", 8)


def test_crash_recovery_fails_only_without_progress(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        a.query("alter system set restart_after_crash = on", "select pg_reload_conf()")
        assert eventually(lambda: a.query("show restart_after_crash") == "on", within_s=WAIT_S_MAX)
        label = a.data / "backup_label"  # the recovery reads it, for as long as this test writes to it
        run_as_postgres("mkfifo", label)
        os.kill(a.find_pid("walwriter"), signal.SIGKILL)
        with label.open("wb", buffering=0) as pipe:
            label.unlink()
            assert "recovering" in await_condition(a, ConditionKind.REJECTING).text
            a.call("status", 8)
            let_time_limit_pass(a)
            pipe.write(b"START" + b" " * 2**17)  # more than the pipe holds
            a.call("status", 8)

            def has_failed() -> bool:
                let_time_limit_pass(a)
                return "no progress" in a.agent("postgresql-replica", "status", 10, **a.parameters)[1]

            assert eventually(has_failed, within_s=WAIT_S_MAX)


def test_paused_and_blocked_replay_are_reported_and_do_not_hold_up_a_promotion(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        b.write_include("reports.local.conf", "max_standby_streaming_delay = -1\n")
        b.query("select pg_reload_conf()")
        b.wait_for(lambda _: b.query("show max_standby_streaming_delay") == "-1")
        a.synchronize(b)
        b.query("select pg_wal_replay_pause()")
        assert await_condition(b, ConditionKind.REPLAY_PAUSED).prevents_promotion
        b.query("select pg_wal_replay_resume()")
        with hold_table(b):
            a.query("truncate t", "insert into t values (1)")
            assert await_condition(b, ConditionKind.REPLAY_BLOCKED).grace_s
            a.crash()
            b.promote()
        assert b.query("select n from t") == "1"


def test_standby_with_a_full_disk_cannot_be_promoted_now(template: Path) -> None:
    with open_copies(template) as (a, b):
        assert not b.follow(a).conditions
        filler = b.folder / "filler"
        subprocess.run(["mount", "-o", "remount,size=256M", b.folder.parent], check=True)
        filler.write_bytes(bytes(shutil.disk_usage(b.data).free - 2**20))
        assert await_condition(b, ConditionKind.DISK_FULL).prevents_promotion
        filler.unlink()
        assert not b.reach(ReplicaState.STREAMING).conditions


def raise_limit(primary: Copy, value: int) -> None:
    primary.query(f"alter system set max_connections = {value}")
    primary.call("demote")
    primary.promote()


def test_standby_is_restarted_if_the_primary_has_raised_a_limit(template: Path) -> None:
    with open_copies(template) as (a, b):
        data_id = b.follow(a).data_id
        raise_limit(a, 110)
        a.query("insert into t values (1)")
        b.await_rows("1")
        assert (b.query("show max_connections"), b.reach(ReplicaState.STREAMING).data_id) == ("110", data_id)
        b.call("status")

        raise_limit(a, 120)  # without a `replicate` on the standby, so the promotion meets the pause
        a.synchronize(b)
        a.query("insert into t values (2)")
        a.crash()
        b.give_order(is_primary=True)
        b.call("promote")
        assert b.query("select sum(n) from t") == "3"


def test_standby_streams_before_and_after_the_primary_has_a_new_password(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        b.call("stop")
        b.parameters["password"] = "a-new-long-password"
        b.call("start")
        assert not b.follow(a).problem
        a.call("stop")
        a.parameters["password"] = b.parameters["password"]
        a.give_order()
        a.call("start")
        a.promote()
        a.query("insert into t values (1)")
        b.await_rows("1")
        # The receiver may have logged in before the promotion, with the old password.
        a.query(
            "select pg_terminate_backend(pid, 60000) from pg_stat_replication", "insert into t values (2)"
        )
        b.await_rows("1 2")
        assert "a-new-long-password" in (b.work / "pgpass").read_text()


def test_standby_says_why_it_does_not_stream_and_the_primary_that_commits_wait(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.synchronize(b)
        assert not a.wait_for(lambda _: True).conditions
        b.detach()
        assert await_condition(a, ConditionKind.COMMITS_WAITING).blocks_writes
        slot = derive_standby_name(b.node)
        assert eventually(
            lambda: a.query("select count(*) from pg_stat_replication") == "0", within_s=WAIT_S_MAX
        )
        a.query(f"select pg_drop_replication_slot('{slot}')")
        b.give_order(source=a.node, may_rebuild=True, is_dropped=True)
        b.wait_for(lambda report: any(f'"{slot}" does not exist' in one.text for one in report.conditions))
        assert (b.work / "dropped").exists()
        a.synchronize(b)
        assert not b.follow(a).conditions
        assert not (b.work / "dropped").exists()


def test_former_primary_whose_wal_ends_in_a_long_incomplete_record_follows(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.synchronize(b)
        a.query("insert into t values (1)")
        b.detach()
        current = "select pg_walfile_name(pg_current_wal_lsn() + 3 * 2^20::numeric)"
        last_kept = a.query(current)
        a.query(
            "set synchronous_commit = local",
            "select pg_logical_emit_message(true, 'x', repeat('x', 6000000))",
        )
        a.crash()
        for segment in a.data.glob(f"pg_wal/{last_kept[:8]}{'?' * 16}"):
            if segment.name > last_kept:
                segment.unlink()
        b.promote()
        b.query("insert into t values (2)")
        a.call("start")
        a.follow(b)
        a.await_rows("1 2")
        assert ReplicaState.SEEDING not in a.states
        b.synchronize(a)


@pytest.mark.parametrize("scope", ["alter system", "alter role postgres"])
def test_standby_whose_replay_holds_up_commits_is_no_link_until_it_continues(
    template: Path, scope: str
) -> None:
    with open_copies(template) as (a, b):
        a.query(f"{scope} set synchronous_commit = remote_apply", "select pg_reload_conf()")
        b.follow(a)
        a.synchronize(b)
        b.query("select pg_wal_replay_pause()")
        assert eventually(lambda: b.query("select pg_get_wal_replay_pause_state()") == "paused")
        with subprocess.Popen(a.build_psql("insert into t values (1)"), user="postgres", cwd="/") as client:
            try:
                condition = await_condition(a, ConditionKind.COMMITS_WAITING)
                assert (condition.blocks_writes, condition.grace_s) == (True, 0)
                a.give_order(is_primary=True)
                a.wait_for(lambda _: client.poll() == 0)
            finally:
                client.kill()
        report = a.reach(ReplicaState.PRIMARY)
        assert (report.links, report.conditions) == ((), ())
        b.query("select pg_wal_replay_resume()")
        a.wait_for(lambda report: report.links)
