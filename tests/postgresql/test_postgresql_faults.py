"""The postgresql-replica agent under the faults that are known to lose writes in PostgreSQL clusters."""

import os
import shlex
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest
from msgspec import structs
from tests.contract.agents.postgresql_copies import (
    BINDIR,
    MARKS,
    WAIT_S_MAX,
    Copy,
    create_template,  # noqa: F401 - a fixture
    open_copies,
    run_as_postgres,
    run_initdb,
)
from tests.support.waiting import eventually

from standfast.agents.postgresql.standby import STUCK_S
from standfast.wire.postgresql_names import derive_standby_name
from standfast.wire.replica_agent import ConditionKind, ReplicaState
from standfast.wire.replica_logs import contains_log

pytestmark = MARKS

REBUILDS = {ReplicaState.SEEDING, ReplicaState.REWINDING}
WAITING = "from pg_stat_activity where wait_event = 'SyncRep'"
FILL = "create table filler as select generate_series(1, 200000)"


@pytest.fixture(name="pair")
def _pair(template: Path) -> Iterator[list[Copy]]:
    with open_copies(template) as copies:
        copies[1].follow(copies[0])
        yield copies


@contextmanager
def suspend(pid: int) -> Iterator[None]:
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)


@contextmanager
def receive_wal(primary: Copy, name: str) -> Iterator[subprocess.Popen[bytes]]:
    run_as_postgres("mkdir", directory := primary.folder / name)
    conninfo = f"host={primary.folder} port=15432 application_name={name}"
    words = [f"{BINDIR}/pg_receivewal", "--synchronous", "-nD", directory, "-d", conninfo]
    with subprocess.Popen(words, user="postgres", cwd="/") as receiver:
        try:
            yield receiver
        finally:
            receiver.kill()


def begin_blocked_commit(primary: Copy) -> subprocess.Popen[str]:
    client = subprocess.Popen(
        primary.build_psql("insert into t values (1)"),
        user="postgres",
        cwd="/",
        stderr=subprocess.PIPE,
        text=True,
    )
    assert eventually(lambda: primary.query(f"select count(*) {WAITING}") == "1")
    return client


def test_barrier_waits_for_the_checkpointer_and_for_a_lagging_standby(pair: list[Copy]) -> None:
    a, b = pair
    for pid in (a.find_pid("checkpointer"), b.find_pid("walreceiver")):
        with suspend(pid):
            a.query("set synchronous_commit = local", "insert into t values (1)")
            a.give_order(is_primary=True, wait_for=(b.node,), wait_count=1)
            a.wait_for(lambda _: a.query("select sync_state from pg_stat_replication") == "quorum")
            assert not any(a.reach(ReplicaState.PRIMARY).has_passed_barrier for _ in range(5))
        a.wait_for(lambda report: report.has_passed_barrier)


def test_commit_without_standbys_blocks_and_only_its_cancellation_acknowledges_it(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        a.call("demote")
        a.give_order(is_primary=True, wait_count=1)
        a.call("promote")  # its own SQL does not wait
        client = begin_blocked_commit(a)
        a.query(f"select pg_cancel_backend(pid) {WAITING}")
        assert "might not have been replicated" in client.communicate()[1]
        assert client.returncode == 0

        client = begin_blocked_commit(a)
        a.give_order()
        a.reach(ReplicaState.PRIMARY)
        a.call("demote")
        client.communicate()
        assert client.returncode != 0


def test_restarted_standby_reports_the_end_of_its_wal(pair: list[Copy]) -> None:
    a, b = pair
    a.synchronize(b)
    b.query("select pg_wal_replay_pause()")
    a.query(FILL)
    acknowledged = int(a.query("insert into t values (1) returning pg_current_wal_insert_lsn() - '0/0'"))
    a.crash()
    assert b.detach().position > acknowledged
    b.crash()
    b.call("start")
    assert b.detach().position > acknowledged


def test_standby_catches_up_from_another_and_one_beyond_the_fork_is_rewound(template: Path) -> None:
    with open_copies(template, 3) as (a, b, c):
        b.follow(a)
        c.follow(a)
        a.synchronize(b, c)
        b.detach()
        a.query("insert into t values (1)")
        ahead = c.detach()
        b.give_order(source=c.node)
        b.wait_for(lambda report: report.position == ahead.position)
        b.detach()
        c.follow(a)
        a.query("insert into t values (-1)")
        a.crash()
        b.promote()
        c.follow(b)
        assert c.states & REBUILDS == {ReplicaState.REWINDING}
        c.await_rows("1")


def test_standby_that_attaches_before_a_promotion_becomes_synchronous(template: Path) -> None:
    with open_copies(template, 3) as (a, b, c):
        b.follow(a)
        c.follow(a)
        a.call("demote")
        b.detach()
        for copy in (a, c):
            copy.detach()
            copy.give_order(source=b.node)
            copy.reach(ReplicaState.STREAMING)
        b.give_order(is_primary=True, wait_for=(a.node, c.node), wait_count=2)
        b.call("promote")
        b.query("insert into t values (1)")
        assert len(b.wait_for(lambda report: report.has_passed_barrier).links) == 2


def test_manual_change_is_reported_before_it_is_repaired(pair: list[Copy]) -> None:
    a, b = pair
    a.synchronize(b)
    a.order = structs.replace(a.order, is_relied_on=True)
    a.query("alter system set synchronous_standby_names = ''", "select pg_reload_conf()")
    assert not a.wait_for(lambda report: report.has_drifted).has_passed_barrier
    assert a.reach(ReplicaState.PRIMARY).has_drifted
    a.synchronize(b)
    assert a.query("show synchronous_standby_names").startswith("ANY 1")
    a.query("alter system set synchronous_commit = local", "select pg_reload_conf()")
    assert "synchronous_commit" in a.wait_for(lambda report: report.has_drifted).problem


def test_foreign_receiver_with_the_name_of_a_standby_never_counts(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        odd = ("DB-2.example.com", "db_2.example.com")
        a.order = structs.replace(a.order, nodes=(a.node, *odd), wait_for=odd, wait_count=1)
        a.wait_for(lambda _: a.query("show synchronous_standby_names"))
        a.wait_for(lambda _: a.query("select count(*) from pg_replication_slots") == "2")
        with receive_wal(a, derive_standby_name(a.node)):
            a.wait_for(lambda _: a.query("select sync_state from pg_stat_replication") == "async")
            report = a.reach(ReplicaState.PRIMARY)
            assert (report.links, report.has_passed_barrier) == ((), False)
        with receive_wal(a, derive_standby_name(odd[0])) as receiver:
            report = a.wait_for(lambda report: report.has_drifted)
            assert (report.links, report.has_passed_barrier) == ((), False)
            a.wait_for(lambda _: receiver.poll() is not None)


def diverge(old: Copy, new: Copy) -> None:
    """Leave `new` as the primary with the row 1, and `old` as a crashed and restarted primary with the row -1."""
    new.promote()
    old.query("insert into t values (-1)")
    old.crash()
    new.query("set synchronous_commit = local", "insert into t values (1)")
    old.call("start")


def test_rewind_immediately_after_a_promotion_does_its_work(pair: list[Copy]) -> None:
    a, b = pair
    with suspend(b.find_pid("checkpointer")):
        diverge(a, b)
        assert b.query("select timeline_id from pg_control_checkpoint()") == "2"  # of 3
        a.give_order(source=b.node, may_rebuild=True)
        a.wait_for(
            lambda _: (
                b.query("select count(*) from pg_stat_activity where wait_event ~ '^Checkpoint(Start|Done)'")
                == "1"
            )
        )
    a.reach(ReplicaState.STREAMING)
    assert a.states & REBUILDS == {ReplicaState.REWINDING}
    a.await_rows("1")


@pytest.mark.parametrize(
    "script",
    [
        pytest.param('exec prlimit --fsize=100000 --core=0 $real "$@"', id="killed-while-writing"),
        pytest.param('rm "${2#*=}"/pg_wal/0*; exec $real "$@"', id="without-wal"),
        pytest.param('$real "$@" && kill -KILL $$', id="killed-at-the-end"),
    ],
)
def test_unfinished_rewind_never_counts_even_without_the_state_file(template: Path, script: str) -> None:
    with open_copies(template, layout="debian") as (a, b):
        b.follow(a)
        a.wrap_program("pg_rewind", script)
        diverge(a, b)
        a.give_order(source=b.node, may_rebuild=True)
        a.reach(ReplicaState.REWINDING)
        a.give_order()
        assert "rewinding failed" in a.reach(ReplicaState.EMPTY).problem
        a.call("stop")
        (a.work / "state.json").unlink()
        a.call("start")
        a.reach(ReplicaState.EMPTY)
        a.give_order(is_primary=True)
        assert "not an intact copy" in a.call("promote", 1)
        a.follow(b)
        a.await_rows("1")
        assert (a.work / "previous/PG_VERSION").exists()


@pytest.mark.parametrize("layout", ["debian", "redhat"])
@pytest.mark.parametrize("crash", ["never", "after-pg_rewind", "before-the-start"])
def test_rewound_copy_returns_read_only_under_its_own_name(template: Path, layout: str, crash: str) -> None:
    with open_copies(template, layout=layout) as (a, b):
        b.follow(a)
        for copy in (a, b):
            copy.write_include("own.local.conf", f"event_source = '{copy.node}'\n")
        done, proceed = a.folder / "done", a.folder / "proceed"
        os.mkfifo(proceed)
        a.wrap_program("pg_rewind", f'$real "$@" && touch {done} && cat {proceed}')
        diverge(a, b)
        b.query("alter system set primary_slot_name = 'other'")
        a.give_order(source=b.node, may_rebuild=True)
        a.reach(ReplicaState.REWINDING)
        assert eventually(done.exists, within_s=WAIT_S_MAX)
        if crash != "after-pg_rewind":
            proceed.write_text("")
            assert eventually(a.data.exists, within_s=WAIT_S_MAX)
        if crash != "never":
            a.call("stop")
            (a.work / "state.json").unlink()
            a.call("start")
        a.follow(b)
        assert (ReplicaState.SEEDING in a.states) == (crash == "after-pg_rewind")
        shown = a.query("select pg_is_in_recovery()", "show primary_slot_name", "show event_source")
        assert shown.split() == ["t", derive_standby_name(a.node), a.node]
        a.await_rows("1")


def test_interrupted_seed_never_counts_and_leaves_the_old_data_in_place(pair: list[Copy]) -> None:
    a, b = pair
    done = b.folder / "done"
    b.wrap_program("pg_basebackup", f'$real "$@" && touch {done} && sleep infinity')
    before = b.detach()
    b.give_order(source=a.node, may_rebuild=True, discard=before.data_id)
    b.reach(ReplicaState.SEEDING)
    assert eventually(done.exists, within_s=WAIT_S_MAX)
    b.call("stop")
    b.call("start")
    after = b.detach()
    assert (after.data_id, after.history) == (before.data_id, before.history)


def test_diverged_copy_that_cannot_accept_connections_is_rewound(pair: list[Copy]) -> None:
    a, b = pair
    b.promote()
    b.query("insert into t values (1)")
    subtransactions = ["savepoint s; insert into t values (-1)"] * 70
    with subprocess.Popen(
        a.build_psql("begin", *subtransactions, "checkpoint", "select pg_sleep(600)"),
        user="postgres",
        cwd="/",
    ):
        assert eventually(
            lambda: a.query("select count(*) from pg_stat_activity where wait_event = 'PgSleep'") == "1"
        )
        a.crash()
    a.call("start")
    a.follow(b)
    assert a.states & REBUILDS == {ReplicaState.REWINDING}
    a.await_rows("1")


def test_short_absence_needs_no_seed_and_a_long_one_does_not_fill_the_disk(pair: list[Copy]) -> None:
    a, b = pair
    b.call("stop")
    a.query("insert into t values (1)", "select pg_switch_wal()", "checkpoint")
    a.call("demote")
    a.promote()
    b.call("start")
    b.follow(a)
    assert not b.states & REBUILDS
    assert a.query("show max_slot_wal_keep_size") != "-1"

    b.call("stop")
    a.query(
        "alter system set max_slot_wal_keep_size = 2",
        "alter system set wal_keep_size = 2",
        "select pg_reload_conf()",
    )
    a.query(FILL, "insert into t values (2)", "checkpoint")
    assert a.query("select wal_status from pg_replication_slots") == "lost"
    a.wait_for(lambda _: a.query("select wal_status from pg_replication_slots") == "reserved")
    b.call("start")
    b.follow(a)
    assert ReplicaState.SEEDING in b.states
    b.await_rows("1 2")


def test_standby_keeps_the_wal_that_an_absent_copy_needs_after_a_failover(template: Path) -> None:
    with open_copies(template, 3) as (a, b, c):
        small = (f"alter system set {name} = 2" for name in ("wal_keep_size", "min_wal_size", "max_wal_size"))
        a.query(*small, "select pg_reload_conf()")
        b.follow(a)
        c.follow(a)
        c.call("stop")
        for number in range(6):
            a.query(f"create table t{number} ()", "select pg_switch_wal()", "checkpoint")
        end = a.query("insert into t values (1) returning pg_current_wal_lsn()")
        slot = "select restart_lsn >= '{}' from pg_replication_slots where slot_name = '{}'".format
        b.wait_for(lambda _: b.query(slot(end, derive_standby_name(a.node))) == "t")
        b.await_rows("1")
        b.query("checkpoint")
        a.crash()
        b.promote()
        c.call("start")
        c.follow(b)
        assert not c.states & REBUILDS
        c.await_rows("1")


@pytest.mark.parametrize("obstacle", ["standby", "archiver"])
def test_demotion_reaches_the_target_and_does_not_wait_for_others(template: Path, obstacle: str) -> None:
    with open_copies(template, 3) as (a, b, c), ExitStack() as stack:
        a.query("alter system set wal_sender_timeout = 0", "alter system set archive_mode = on")
        a.query(f"alter system set archive_command = '{'sleep 3600' if obstacle == 'archiver' else 'true'}'")
        a.call("demote")
        a.promote()
        b.follow(a)
        c.follow(a)
        a.query("insert into t values (1)", "select pg_switch_wal()")
        a.given_s = 3600
        if obstacle == "standby":
            stack.enter_context(suspend(c.find_pid("walreceiver")))
        a.call("demote")
        assert b.detach().position == a.detach().position
        b.promote()
        a.follow(b)
        assert not a.states & REBUILDS


def test_two_promotions_to_the_same_timeline_are_not_mixed(pair: list[Copy]) -> None:
    a, b = pair
    a.call("demote")
    b.detach()
    a.promote()
    a.query("insert into t values (-1)", FILL)
    a.call("demote")
    (a.work / "state.json").unlink()
    b.promote()
    b.query("insert into t values (1)")
    b.call("demote")
    longer, shorter = a.detach(), b.detach()
    assert [(one.name, one.start) for one in longer.history] == [
        (one.name, one.start) for one in shorter.history
    ]
    assert not contains_log(longer, shorter)
    b.promote()
    a.follow(b)
    a.await_rows("1")


def test_promotion_ignores_a_timeline_of_which_only_the_history_has_arrived(template: Path) -> None:
    with open_copies(template, 3) as (a, b, c):
        b.follow(a)
        c.follow(a)
        c.detach()
        a.query("insert into t values (1)")
        b.await_rows("1")
        b.detach()
        a.query("insert into t values (-1)")
        a.call("demote")
        a.promote()
        b.call("stop")
        run_as_postgres("cp", a.data / "pg_wal/00000003.history", b.data / "pg_wal")
        a.crash()
        b.call("start")
        b.promote()
        b.query("insert into t values (2)")
        c.follow(b)
        assert not c.states & REBUILDS
        c.await_rows("1 2")


def test_restored_copy_has_a_new_data_id_and_another_database_is_untouched(pair: list[Copy]) -> None:
    a, b = pair
    before = b.detach()
    b.call("stop")
    run_as_postgres("cp", "-a", b.data, b.folder / "backup")
    shutil.rmtree(b.data)
    (b.folder / "backup").rename(b.data)
    b.call("start")
    assert b.detach().data_id != before.data_id

    b.call("stop")
    shutil.rmtree(b.data)
    run_initdb(b.data)
    shutil.copytree(b.data / "base/1", b.data / "base/16384")  # as CREATE DATABASE does
    files = {path: path.stat().st_mtime_ns for path in b.data.rglob("*")}
    b.give_order(source=a.node, may_rebuild=True)
    b.call("start")
    assert "another database" in b.reach(ReplicaState.UNKNOWN).problem
    b.call("stop")
    assert files == {path: path.stat().st_mtime_ns for path in b.data.rglob("*")}


def test_settings_reach_the_standby_unless_they_are_invalid(pair: list[Copy]) -> None:
    a, b = pair
    assert b.reach(ReplicaState.STREAMING).pending_restart == ()
    hba = (a.config / "pg_hba.conf").read_text() + "host all app 10.0.0.0/8 scram-sha-256\n"
    (a.config / "pg_hba.conf").write_text(hba)
    a.query("alter system set shared_buffers = '9MB'", "select pg_reload_conf()")
    report = b.wait_for(lambda report: a.reach(ReplicaState.PRIMARY) and report.pending_restart)
    assert report.pending_restart == ("shared_buffers",)
    assert (b.config / "pg_hba.conf").read_text() == hba

    (a.config / "pg_hba.conf").write_text(hba + "nonsense\n")
    a.query("select pg_reload_conf()")
    a.wait_for(lambda report: any("pg_hba.conf is invalid" in one.text for one in report.conditions))


def test_server_starts_after_max_connections_was_lowered(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        a.query("alter system set max_connections = 15")
        assert "keeps max_connections=" in a.call("demote")
        a.promote()


def test_rewind_from_a_hung_source_continues_from_its_successor(template: Path) -> None:
    with open_copies(template, 3) as (a, b, c):
        for copy in (b, c):
            copy.follow(a)
        c.detach()
        diverge(a, b)
        c.follow(b)
        c.await_rows("1")
        with suspend(b.find_pid("checkpointer")):  # a rewind begins with a checkpoint of its source
            a.give_order(source=b.node, may_rebuild=True)
            a.reach(ReplicaState.REWINDING)
            c.promote()
            a.follow(c)
        assert ReplicaState.SEEDING not in a.states
        a.await_rows("1")


@contextmanager
def rewind_without_last_wal(old: Copy, new: Copy) -> Iterator[None]:
    """Rewind `old`, but do not start it. It needs the row 2, whose WAL `new` does not write within the block."""
    insert = shlex.join(new.build_psql("set synchronous_commit = off", "insert into t values (2)"))
    old.wrap_program("pg_rewind", f'env -i {insert} && exec "$real" "$@"')
    with suspend(new.find_pid("walwriter")):
        old.give_order(source=new.node, may_rebuild=True)
        old.reach(ReplicaState.REWINDING)
        eventually((old.data / "backup_label").exists, within_s=WAIT_S_MAX)
        yield


@pytest.mark.parametrize("is_wal_lost", [False, True], ids=["successor has its WAL", "WAL is lost"])
def test_rewound_copy_rejoins_at_once_if_its_source_fails_before_it_is_consistent(
    template: Path, *, is_wal_lost: bool
) -> None:
    with open_copies(template, 3) as (a, b, c):
        for copy in (b, c):
            copy.follow(a)
        c.detach()
        diverge(a, b)
        c.follow(b)
        c.await_rows("1")
        with rewind_without_last_wal(a, b):
            if is_wal_lost:
                c.detach()
        rows = "1" if is_wal_lost else "1 2"
        c.await_rows(rows)
        b.crash()
        c.promote()
        began_s = time.monotonic()
        a.follow(c)
        assert time.monotonic() - began_s < STUCK_S
        assert (ReplicaState.SEEDING in a.states) == is_wal_lost
        a.await_rows(rows)


def test_rewound_copy_that_receives_no_wal_is_reported(pair: list[Copy]) -> None:
    a, b = pair
    diverge(a, b)
    with rewind_without_last_wal(a, b):
        (condition,) = a.wait_for(lambda report: report.conditions).conditions
    assert condition.kind == ConditionKind.NOT_STREAMING
    assert "its recovery makes no progress" in condition.text
    a.await_rows("1 2")


def test_failed_rewind_does_not_delay_a_seed_from_the_next_primary(template: Path) -> None:
    with open_copies(template, 3) as (a, b, c):
        for copy in (b, c):
            copy.follow(a)
        c.detach()
        diverge(a, b)
        c.follow(b)
        c.promote()
        a.wrap_program("pg_rewind", "exit 1")
        a.give_order(source=b.node, may_rebuild=True)
        a.wait_for(lambda report: "rewinding failed" in report.problem)
        a.give_order(source=c.node, may_rebuild=True)
        assert a.wait_for(lambda _: True).state is ReplicaState.SEEDING
        a.reach(ReplicaState.STREAMING)
