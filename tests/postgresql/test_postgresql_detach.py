"""What the agent ensures for a failover without fencing, with real servers. The test gives the orders."""

import os
import signal
import subprocess
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.contract.agents.postgresql_copies import MARKS, Copy, create_template, open_copies  # noqa: F401
from tests.support.waiting import eventually

from standfast.wire.postgresql_names import derive_standby_name
from standfast.wire.replica_agent import ReplicaReport, ReplicaState

pytestmark = MARKS

AS_POSTGRES = {"user": "postgres", "cwd": "/", "stdout": subprocess.DEVNULL}


def can_log_in(copy: Copy, conninfo: str) -> bool:
    words = (f"{copy.bindir}/psql", "-Xw", "-cIDENTIFY_SYSTEM", f"{conninfo} replication=true")
    return subprocess.call(words, **AS_POSTGRES) == 0


def test_detached_copy_confirms_nothing_and_a_stop_releases_no_commit(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.synchronize(b)
        conninfo, startup = b.query("show primary_conninfo"), b.find_pid("startup")
        assert can_log_in(b, conninfo)
        os.kill(startup, signal.SIGSTOP)
        confirmed = int(
            a.query(
                "insert into t values (1)",
                "select flush_lsn - '0/0' from pg_stat_replication where sync_priority > 0",
            )
        )

        b.give_order(requires_quorum=True, must_detach=True)
        position = b.wait_for(lambda report: report.is_detached).position
        assert position >= confirmed
        assert not can_log_in(b, conninfo), "the startup process could still start a receiver"

        with subprocess.Popen(a.build_psql("insert into t values (2)"), **AS_POSTGRES) as client:
            try:
                eventually(lambda: a.query("select 1 from pg_stat_activity where wait_event = 'SyncRep'"))
                os.kill(startup, signal.SIGCONT)
                b.crash()
                b.call("start")
                assert b.wait_for(lambda report: report.is_detached).position == position
            finally:
                a.call("demote")
        assert client.returncode == 2


@pytest.mark.parametrize("has_password", [False, True], ids=["another role", "the cluster's role"])
def test_foreign_receiver_is_remembered_after_it_was_disconnected(template: Path, has_password: bool) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.synchronize(b)
        a.order = replace(a.order, requires_quorum=True)
        local = f"host={a.folder} port=15432 application_name={derive_standby_name(b.node)}"
        conninfo = b.query("show primary_conninfo") if has_password else local
        words = (f"{a.bindir}/pg_receivewal", "--synchronous", "--no-loop", "-D", b.folder, "-d", conninfo)
        with subprocess.Popen(words, **AS_POSTGRES) as receiver:
            try:
                a.wait_for(lambda _report: receiver.poll() is not None)
            finally:
                receiver.kill()
        report = a.wait_for(bool)
        assert (report.has_drifted, report.has_passed_barrier) == (True, False)
        assert "a foreign receiver" in report.problem
        os.utime(a.work / "foreign-receiver", (0, 0))
        a.wait_for(lambda report: report.has_passed_barrier)


def test_setting_of_the_agents_database_does_not_hide_that_of_the_server(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.synchronize(b)
        reconnect = "select pg_terminate_backend(pid) from pg_stat_activity where usename = 'standfast_agent'"
        a.query("alter database postgres set synchronous_commit = on", reconnect)
        a.query("alter system set synchronous_commit = local", "select pg_reload_conf()")
        assert "synchronous_commit is local" in a.wait_for(lambda report: report.has_drifted).problem
        a.query("alter system set synchronous_commit = 'True'", "select pg_reload_conf()")
        a.wait_for(lambda report: report.has_passed_barrier and not report.has_drifted)


def damage_received_wal(primary: Copy, standby: Copy, *, is_switched: bool = False) -> int:
    """Suspend a standby's replay, and damage the WAL between two commits that it confirms. The primary then crashes.

    Return the position of the second commit.
    """
    standby.follow(primary)
    primary.synchronize(standby)
    os.kill(standby.find_pid("startup"), signal.SIGSTOP)
    primary.query("insert into t select generate_series(1, 2000)")
    location = "select file_name, file_offset from pg_walfile_name_offset(pg_current_wal_insert_lsn())"
    name, offset = primary.query(location).split("|")
    primary.query("insert into t select generate_series(1, 2000)")
    confirmed = int(primary.query("select flush_lsn - '0/0' from pg_stat_replication"))
    if is_switched:
        primary.query("select pg_switch_wal()")
        eventually(
            lambda: primary.query("select 1 from pg_stat_replication where flush_lsn = pg_current_wal_lsn()")
        )
    primary.crash()
    with (standby.data / "pg_wal" / name).open("r+b") as segment:
        segment.seek(int(offset))
        segment.write(b"\x1f" * 64)
    return confirmed


@pytest.mark.parametrize("is_switched", [False, True], ids=["within a page", "at a page boundary"])
def test_copy_with_damaged_wal_has_no_final_position_until_it_is_forced(
    template: Path, is_switched: bool
) -> None:
    with open_copies(template) as (a, b):
        confirmed = damage_received_wal(a, b, is_switched=is_switched)
        os.kill(b.find_pid("startup"), signal.SIGCONT)
        b.give_order(requires_quorum=True, must_detach=True)

        def is_unconfirmed(report: ReplicaReport) -> bool:
            assert not report.is_detached or report.position >= confirmed
            return report.state is ReplicaState.UNCONFIRMED

        report = b.wait_for(is_unconfirmed)
        assert "cannot replay all WAL" in report.problem
        assert ReplicaState.RECOVERING in b.states
        assert not report.is_detached
        b.give_order(requires_quorum=True, must_detach=True, force=report.data_id)
        b.wait_for(lambda report: report.is_detached and report.position < confirmed)
        b.promote()
        assert b.query("select count(*) from t") == "2000"


def test_copy_that_is_elected_before_its_replay_finds_damaged_wal_is_not_promoted(template: Path) -> None:
    """Until the replay reaches the damage, the copy reports all WAL that it has received, and can win an election."""
    with open_copies(template) as (a, b):
        confirmed = damage_received_wal(a, b)
        b.give_order(requires_quorum=True, must_detach=True)
        report = b.wait_for(lambda report: report.is_detached)
        assert report.state is ReplicaState.STANDBY
        assert report.position >= confirmed

        os.kill(b.find_pid("startup"), signal.SIGCONT)
        b.give_order(is_primary=True)
        assert "has not finished its replay" in b.call("promote", expected=1)
        assert b.query("select pg_is_in_recovery(), count(*) from t") == "t|2000"


def test_copy_whose_wal_ends_in_an_incomplete_record_is_promoted(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.synchronize(b)
        a.query("insert into t values (1)")
        os.kill(receiver := b.find_pid("walreceiver"), signal.SIGSTOP)
        message = (
            "select pg_logical_emit_message(true, 'x', repeat('x', 30000000))"  # more than the sockets hold
        )
        start = a.query("select pg_current_wal_insert_lsn()")
        a.query("set synchronous_commit = local", message)
        eventually(
            lambda: a.query(f"select 1 from pg_stat_replication where sent_lsn > '{start}'::pg_lsn + 9000")
        )
        a.crash()
        os.kill(receiver, signal.SIGCONT)
        eventually(lambda: b.query(f"select 1 where pg_last_wal_receive_lsn() > '{start}'::pg_lsn + 9000"))
        b.give_order(requires_quorum=True, must_detach=True)
        assert b.wait_for(lambda report: report.is_detached).replay_lag > 0
        b.promote()
        assert b.query("select n from t") == "1"
