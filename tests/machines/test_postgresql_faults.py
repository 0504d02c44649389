"""The postgresql-replica agent under the faults that are known to lose writes in PostgreSQL clusters."""

import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from msgspec import structs
from tests.contract.agents.network import eventually
from tests.contract.agents.postgresql_copies import (
    BINDIR,
    MARKS,
    Copy,
    create_template,  # noqa: F401 - a fixture
    open_copies,
    run_as_postgres,
    run_initdb,
)

from standfast.agents.postgresql.sql import derive_standby_name
from standfast.wire.replica_agent import ReplicaState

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
        conninfo = f"host={a.folder} port=15432 application_name={derive_standby_name(odd[0])}"
        with subprocess.Popen(
            [f"{BINDIR}/pg_receivewal", "--synchronous", "-nD", a.folder, "-d", conninfo],
            user="postgres",
            cwd="/",
        ) as receiver:
            try:
                report = a.wait_for(lambda report: report.has_drifted)
                assert (report.links, report.has_passed_barrier) == ((), False)
                a.wait_for(lambda _: receiver.poll() is not None)
            finally:
                receiver.kill()


def test_failed_rewind_is_never_a_candidate_and_is_seeded(pair: list[Copy]) -> None:
    a, b = pair
    b.promote()
    b.query("insert into t values (1)")
    a.query("insert into t values (-1)")
    a.call("demote")
    b.query("revoke execute on function pg_stat_file(text, boolean) from standfast_replication")
    a.give_order(source=b.node, may_rebuild=True)
    a.reach(ReplicaState.REWINDING)
    a.give_order()
    assert "pg_rewind" in a.reach(ReplicaState.EMPTY).problem
    a.call("stop")
    a.call("start")
    a.reach(ReplicaState.EMPTY)
    a.give_order(is_primary=True)
    assert "not an intact copy" in a.call("promote", 1)
    a.follow(b)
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


def test_demotion_does_not_wait_for_a_frozen_standby(pair: list[Copy]) -> None:
    a, b = pair
    a.query("alter system set wal_sender_timeout = 0", "select pg_reload_conf()")
    a.given_s = 3600
    with suspend(b.find_pid("walreceiver")):
        a.call("demote")
    a.detach()


def test_two_promotions_to_the_same_timeline_are_not_mixed(pair: list[Copy]) -> None:
    a, b = pair
    a.call("demote")
    b.detach()
    a.promote()
    a.query("insert into t values (-1)")
    a.call("demote")
    b.promote()
    b.query("insert into t values (1)", FILL)
    a.follow(b)
    a.await_rows("1")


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
    files = {path: path.stat().st_mtime_ns for path in b.data.rglob("*")}
    b.give_order(source=a.node, may_rebuild=True)
    b.call("start")
    assert "another database" in b.reach(ReplicaState.UNKNOWN).problem
    b.call("stop")
    assert files == {path: path.stat().st_mtime_ns for path in b.data.rglob("*")}


def test_settings_reach_the_standby_unless_they_are_invalid(pair: list[Copy]) -> None:
    a, b = pair
    assert b.reach(ReplicaState.STREAMING).pending_restart == ()
    hba = (a.data / "pg_hba.conf").read_text() + "host all app 10.0.0.0/8 scram-sha-256\n"
    (a.data / "pg_hba.conf").write_text(hba)
    a.query("alter system set shared_buffers = '9MB'", "select pg_reload_conf()")
    report = b.wait_for(lambda report: a.reach(ReplicaState.PRIMARY) and report.pending_restart)
    assert report.pending_restart == ("shared_buffers",)
    assert (b.data / "pg_hba.conf").read_text() == hba

    (a.data / "pg_hba.conf").write_text(hba + "nonsense\n")
    a.query("select pg_reload_conf()")
    a.wait_for(lambda report: "pg_hba.conf is invalid" in report.problem)


def test_server_starts_after_max_connections_was_lowered(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        a.query("alter system set max_connections = 15")
        assert "keeps max_connections=" in a.call("demote")
        a.promote()


def test_copy_with_external_configuration_is_rewound_under_its_own_name(pair: list[Copy]) -> None:
    a, b = pair
    for copy in pair:
        copy.call("stop")
        config = (copy.data / "postgresql.conf").rename(copy.folder / "postgresql.conf")
        copy.parameters["config_file"] = str(config)
        copy.call("start")
    a.promote()
    b.follow(a)
    a.synchronize(b)
    b.promote()
    a.query("set synchronous_commit = local", "insert into t values (-1)")
    a.crash()
    b.query("insert into t values (1)", "alter system set primary_slot_name = 'other'")
    a.call("start")
    a.follow(b)
    assert a.states & REBUILDS == {ReplicaState.REWINDING}
    assert a.query("show primary_slot_name") == derive_standby_name(a.node)
    a.await_rows("1")
