"""No consumer, archive or hung process prolongs the time in which a database accepts no writes."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from tests.contract.agents.postgresql_archive import PlainArchive, await_archived, write_segments
from tests.contract.agents.postgresql_copies import (
    BINDIR,
    MARKS,
    WAIT_S_MAX,
    Copy,
    create_recent_template,  # noqa: F401 - a fixture
    create_template,  # noqa: F401 - a fixture
    open_copies,
    run_as_postgres,
)
from tests.support.waiting import eventually

from standfast.linux.process_table import read_start_time
from standfast.wire.replica_agent import ReplicaState

pytestmark = MARKS

# Keeps a process stopped until it is killed. Unlike SIGSTOP, PTRACE_ATTACH cannot be undone by a signal.
HOLD_PROCESS = (
    "import ctypes, os; ctypes.CDLL(None).ptrace(16, {}, 0, 0); os.wait(); print(flush=True); os.wait()"
)


def demote_for_switchover(primary: Copy) -> None:
    primary.give_order(is_primary=True, is_switchover=True)
    primary.call("demote")


@pytest.mark.parametrize("size", [1, 20_000_000], ids=["unconfirmed", "full-socket"])
def test_logical_consumer_that_confirms_nothing_does_not_prevent_a_clean_shutdown(
    template: Path, size: int
) -> None:
    settings = "wal_level = logical\nwal_sender_timeout = 0\n"
    with open_copies(template, 1, prepare=lambda copy: copy.write_include("a.conf", settings)) as (a,):
        a.query("select pg_create_logical_replication_slot('capture', 'test_decoding')")
        words = [f"{BINDIR}/pg_recvlogical", f"-h{a.folder}", "-p15432", "-dpostgres", "-Scapture"]
        with subprocess.Popen([*words, "--start", "-nf-"], user="postgres", cwd="/") as consumer:
            try:
                a.wait_for(lambda _: a.query("select active from pg_replication_slots") == "t")
                os.kill(consumer.pid, signal.SIGSTOP)
                a.query(f"select pg_logical_emit_message(true, 'x', repeat('x', {size}))")
                demote_for_switchover(a)
            finally:
                consumer.kill()
        assert (a.work / "start-deferred").exists()  # only after a shutdown checkpoint


@pytest.mark.parametrize(
    ("command", "term", "lookups"), [("sleep 900", 1, 1), ("false", 1, 1), ("false", 2, 2)]
)
def test_archive_is_probed_before_the_demotion_for_the_next_term_only(
    template: Path, command: str, term: int, lookups: int
) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        calls = b.folder / "calls"
        b.write_include("restore.local.conf", f"restore_command = 'echo %f >>{calls}; {command}'\n")
        b.give_order(source=a.node, is_switchover=True)
        b.wait_for(lambda report: calls.exists() and not report.is_preparing)
        demote_for_switchover(a)
        b.detach()
        b.give_order(is_primary=True, term=term)
        assert ("without the WAL archive" in b.call("promote")) == (command != "false")
        assert calls.read_text().count("00000003.history") == lookups


def test_suspended_process_does_not_prevent_a_clean_shutdown(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        os.kill(a.find_pid("walwriter"), signal.SIGSTOP)
        demote_for_switchover(a)
        assert (a.work / "start-deferred").exists()  # only after a shutdown checkpoint


def test_session_that_ignores_the_shutdown_delays_it_only_for_the_stall_timeout(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        words = a.build_psql("copy t to program $$trap '' TERM; touch ../hung; sleep 900$$")
        with subprocess.Popen(words, user="postgres", cwd="/") as session:
            try:
                assert eventually((a.folder / "hung").exists, within_s=WAIT_S_MAX)
                a.parameters["stall_timeout"], a.given_s = (
                    "5",
                    3600,
                )  # the test would time out before the call
                demote_for_switchover(a)
            finally:
                session.kill()
        a.promote()


def test_server_that_has_failed_as_unresponsive_is_not_awaited_again(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        a.query("insert into t values (1)")
        server = int((a.data / "postmaster.pid").read_text().split()[0])
        with subprocess.Popen(
            (sys.executable, "-c", HOLD_PROCESS.format(server)), stdout=subprocess.PIPE
        ) as holder:
            try:
                assert holder.stdout.readline()
                assert "not responding" in a.call("status", 1)
                a.parameters["stall_timeout"], a.given_s = "3000", 7200  # longer than the test's timeout
                a.call("demote")
            finally:
                holder.kill()
        a.promote()
        assert a.query("select count(*) from t") == "1"


@pytest.mark.parametrize("process", ["walsender", "walreceiver"])
def test_standby_that_confirms_nothing_is_disconnected_unless_it_has_everything(
    template: Path, process: str
) -> None:
    with open_copies(template) as (a, b):
        a.write_include("a.conf", "wal_sender_timeout = 0\n")
        a.query("select pg_reload_conf()")
        b.follow(a)
        a.parameters["stall_timeout"] = "5"
        sender = int(a.query("select active_pid from pg_replication_slots"))
        is_old = f"select now() - backend_start > '7 s' from pg_stat_replication where pid = {sender}"
        a.wait_for(lambda _: a.query(is_old) != "f")
        assert read_start_time(sender)
        os.kill(sender if process == "walsender" else b.find_pid(process), signal.SIGSTOP)
        a.query("insert into t values (1)")
        a.wait_for(lambda _: read_start_time(sender) is None)


def test_successor_archives_the_last_segment_of_a_switchover(template: Path) -> None:
    archive = PlainArchive()
    with open_copies(template, prepare=archive.prepare) as (a, b):
        archive.take_backup(a)
        b.follow(a)
        last = a.query("insert into t values (1) returning pg_walfile_name(pg_current_wal_insert_lsn())")
        demote_for_switchover(a)
        a.call("stop")
        b.promote()
        await_archived(b, archive, {last, *write_segments(b, 2)})
        assert archive.recover_rows() == "1 2"


def test_promotion_wakes_the_summarizer(recent_template: Path) -> None:
    with open_copies(recent_template) as (a, b):
        a.write_include("a.conf", "summarize_wal = on\narchive_mode = on\narchive_command = 'true'\n")
        a.call("demote")
        a.promote()
        a.reach(ReplicaState.PRIMARY)
        b.follow(a)
        # Its pauses double from 0.2 s, so one of more than 25 s has just begun.
        is_asleep = (
            "select now() - backend_start > '27 s' from pg_stat_activity where backend_type = 'walsummarizer'"
        )
        assert eventually(lambda: b.query(is_asleep) == "t", within_s=WAIT_S_MAX)
        a.call("demote")
        b.given_s = 12
        b.promote()
        b.given_s = 120
        b.query("insert into t values (1)")


@pytest.mark.parametrize("rows", [0, 1], ids=["after-the-replay", "during-the-replay"])
def test_promotion_without_progress_stops_the_server(template: Path, rows: int) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.synchronize(b)
        b.wait_for(lambda report: not report.replay_lag)
        os.kill(b.find_pid("startup"), signal.SIGSTOP)
        a.query(f"insert into t select generate_series(1, {rows})")
        a.crash()
        b.detach()
        b.parameters["stall_timeout"] = "5"
        b.give_order(is_primary=True)
        assert "made no progress" in b.call("promote", 1)
        assert not (b.data / "postmaster.pid").exists()
        b.call("stop")
        b.call("start")
        b.detach()
        assert b.query("select pg_is_in_recovery(), count(*) from t") == f"t|{rows}"


@pytest.mark.parametrize("action", ["demote", "promote"])
def test_role_change_on_a_hung_disk_fails_and_the_server_is_ended(template: Path, action: str) -> None:
    with open_copies(template, 1) as (a,):
        if action == "promote":
            a.call("demote")
        server = a.find_pid("checkpointer")
        files = a.data / "pgsql_tmp.probe", a.work / "state.json"
        files[1].unlink()
        run_as_postgres("mkfifo", *files)  # opening them hangs
        a.parameters["stall_timeout"] = "5"
        try:
            assert "unable to write for 5 s" in a.call(action, 1)
            a.call("stop")
            assert read_start_time(server) is None
        finally:
            for file in files:
                os.close(os.open(file, os.O_RDWR))
                file.unlink(missing_ok=True)


def test_long_recovery_begins_only_once_the_cluster_needs_the_copy(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        a.query("create table big as select repeat('x', 1000) from generate_series(1, 20000)")
        a.crash()
        a.give_order(is_replaceable=True)
        a.call("start")
        (a.work / "start-deferred").touch()  # a busy machine may have used up the time
        recovering = a.reach(ReplicaState.RECOVERING)
        assert not (a.data / "postmaster.pid").exists()
        recovered = a.reach(ReplicaState.STANDBY)  # no other copy was promoted in time
        assert recovering.history == recovered.history
        a.promote()
        assert a.query("select count(*) from big") == "20000"
        assert a.find_observer()


def test_switchover_ends_a_hung_archive_command_after_the_shutdown_checkpoint(template: Path) -> None:
    settings = "archive_mode = on\narchive_command = 'sleep 6; touch ../hung; sleep 900'\n"
    with open_copies(template, 1, prepare=lambda copy: copy.write_include("a.conf", settings)) as (a,):
        assert eventually((a.folder / "hung").exists, within_s=WAIT_S_MAX)
        demote_for_switchover(a)
        assert (a.work / "start-deferred").exists()
