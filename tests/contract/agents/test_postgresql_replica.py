"""The postgresql-replica agent with real servers. tests/postgresql/test_postgresql_faults.py has the rarer faults."""

import os
import shutil
import signal
from pathlib import Path

from tests.contract.agents.fork_server import fork_server
from tests.contract.agents.postgresql_copies import (
    MARKS,
    WAIT_S_MAX,
    Copy,
    create_template,  # noqa: F401 - a fixture
    open_copies,
    run_as_postgres,
    run_initdb,
)

from standfast.agents.postgresql.instance import Instance, switch_user
from standfast.agents.postgresql.stopped_wal import has_long_recovery
from standfast.linux.process_table import read_process_stat
from standfast.wire.agent_calls import WARNING
from standfast.wire.replica_agent import ReplicaState

pytestmark = MARKS

LOG_PROGRAMS = """
import sys
def log_program(event, arguments):
    if event == "subprocess.Popen":
        with open({log!r}, "a") as log:
            print(arguments[0], file=log)
sys.addaudithook(log_program)
"""


def test_seed_switchover_failover_and_rewind(template: Path) -> None:
    with open_copies(template) as (a, b):
        a.call("status", 8)
        b.call("status")
        b.reach(ReplicaState.EMPTY)
        seeded = b.follow(a)
        a.synchronize(b)
        a.query("insert into t values (1)")
        assert (
            a.query("select ssl, sync_state from pg_stat_replication join pg_stat_ssl using (pid)")
            == "t|quorum"
        )

        a.call("demote")
        a.call("status")
        b.promote()
        a.follow(b)
        b.synchronize(a)
        b.query("insert into t values (2)")

        a.detach()
        b.query("set synchronous_commit = local", "insert into t values (-1)")
        b.crash()
        b.call("status", 7)
        a.promote()
        a.query("insert into t values (3)")
        (b.data / "standby.signal").unlink()  # as after a power failure
        b.call("start")
        assert b.detach().data_id == seeded.data_id
        assert b.query("select pg_is_in_recovery()") == "t"
        rewound = b.follow(a)
        assert rewound.data_id != seeded.data_id
        assert ReplicaState.REWINDING in b.states
        assert ReplicaState.SEEDING not in b.states
        b.await_rows("1 2 3")
        b.crash()  # before its first restartpoint
        b.call("start")
        assert b.detach().data_id == rewound.data_id


def test_databases_and_roles_that_lower_synchronous_commit_are_named(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.synchronize(b)
        a.query(
            "create role loader",
            "alter role loader set synchronous_commit = remote_apply",
            "alter role loader in database postgres set synchronous_commit = local",
            "alter database template1 set synchronous_commit = off",
        )
        (condition,) = a.wait_for(lambda report: bool(report.conditions)).conditions
        assert condition.text.endswith("lowered for database template1, role loader in database postgres")
        assert condition.is_advisory


def test_unknown_files_are_replaced_only_on_request_and_kept(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.data.mkdir()
        b.data.chmod(0o777)
        (b.data / "notes").write_text("keep")
        b.call("stop")
        output = b.call("start")
        assert "neither empty nor" in output
        assert WARNING not in output  # the status would repeat it after the reseed, until the next stop
        b.give_order(source=a.node, may_rebuild=True, discard="another")
        report = b.wait_for(lambda report: "neither empty nor" in report.problem)
        assert [path.name for path in b.data.iterdir()] == ["notes"]
        b.follow(a, discard=report.data_id)
        assert [path.read_text() for path in b.folder.glob("data.standfast/discarded-*/notes")] == ["keep"]


def test_leftover_recovery_settings_and_unreadable_files_do_not_affect_the_role(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        a.query(
            "alter system set recovery_target = immediate",
            "alter system set recovery_target_action = promote",
        )
        if a.query("select name from pg_settings where name = 'promote_trigger_file'"):
            a.query("alter system set promote_trigger_file = 'trigger'")
            (a.data / "trigger").touch()
        a.query("insert into t values (1)")
        a.crash()
        a.call("start")
        a.give_order()
        a.wait_for(lambda report: report.state in {ReplicaState.STANDBY, ReplicaState.PRIMARY})
        assert a.query("select pg_is_in_recovery(), count(*) from t") == "t|1"

        (a.config / "pg_ident.conf").chmod(0)
        a.promote()
        assert "pg_ident.conf" in a.reach(ReplicaState.PRIMARY).conditions[0].text
        (a.config / "conf.d/typo.conf").write_text("shared_bufers = 1GB\n")
        assert "typo.conf, line 1" in a.reach(ReplicaState.PRIMARY).conditions[0].text


def test_primary_is_recognized_and_stopped_whatever_its_files_say(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        (a.data / "standby.signal").touch()
        a.call("status", 8)
        shutil.rmtree(a.work)
        a.wait_for(lambda report: report.state is ReplicaState.PRIMARY and not report.problem)

        pid = int((a.data / "postmaster.pid").read_text().split()[0])
        (a.data / "postmaster.pid").unlink()
        a.call("demote")
        assert not is_running(pid)

        a.promote()
        pid = int((a.data / "postmaster.pid").read_text().split()[0])
        a.parameters["user"] = "no-such-user"  # as during an outage of the directory service
        assert "no user" in a.call("status", 5)
        a.call("stop")
        assert not is_running(pid)
        assert a.find_observer() is None


def test_links_of_the_database_user_give_no_access_to_files_of_root(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        a.call("stop")
        secret = a.folder.parent / "secret"
        secret.write_text("keep")
        secret.chmod(0o600)
        for path in (a.work / "state.json", *a.work.glob("*pgpass"), a.work / "postgresql.conf"):
            path.unlink()
            path.symlink_to(secret)
            assert "Permission denied" in a.call("start", 1)
            path.unlink()
            path.touch()
            shutil.chown(path, "postgres")
        assert secret.read_text() == "keep"


def is_running(pid: int) -> bool:
    stat = read_process_stat(pid)
    return stat is not None and stat.is_alive


def test_switchover_compares_the_old_primary_before_its_server_starts_again(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.synchronize(b)
        for old, new in ((a, b), (b, b)):  # the second switchover finds no other copy
            old.query("insert into t values (1)")
            other = b if old is a else a
            old.give_order(is_primary=True, is_switchover=True)
            old.call("demote")
            old.call("status")
            (old.work / "start-deferred").touch()  # a busy machine may have used up the time
            own = old.detach()
            assert not (old.data / "postmaster.pid").exists()
            theirs = other.detach()
            assert (own.history, own.position) == (theirs.history, theirs.position)
            new.give_order(is_primary=True)
            new.call("promote")
            a.follow(b)
            assert ReplicaState.REWINDING not in a.states
            b.synchronize(a)
        a.await_rows("1 1")


def test_long_crash_recovery_is_recognized_from_the_files(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        instance, found = Instance(a.environment("postgresql-replica", **a.parameters)), []
        a.query("checkpoint")
        for rows in (1, 30_000):
            a.query(f"insert into t select generate_series(1, {rows})")
            with switch_user(instance.account):
                found.append(has_long_recovery(instance, 2**20))
        assert found == [False, True]


def test_primary_restores_grants_reports_lost_slots_and_fails_with_any_process(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        a.reach(ReplicaState.PRIMARY)
        a.query(r"\c template1", "drop database postgres", "create database postgres")
        granted = (
            "select has_function_privilege('standfast_replication', 'pg_read_binary_file(text)', 'execute')"
        )
        assert a.query(granted) == "f"
        a.wait_for(lambda _: a.query(granted) == "t")

        a.write_include("slots.conf", "max_slot_wal_keep_size = 4MB\nwal_keep_size = 0\n")
        a.query("checkpoint")
        a.query("select pg_reload_conf()", "select pg_create_physical_replication_slot('backup', true)")
        assert not a.reach(ReplicaState.PRIMARY).conditions
        a.query("select pg_logical_emit_message(true, 'x', repeat('x', 7000000))")
        a.wait_for(lambda report: [one.kind for one in report.conditions] == ["slots-near-limit"])
        a.query("checkpoint")
        a.wait_for(lambda report: [one.kind for one in report.conditions] == ["slots-lost"])
        a.query("select pg_drop_replication_slot('backup')")
        assert not a.reach(ReplicaState.PRIMARY).conditions

        pid = int((a.data / "postmaster.pid").read_text().split()[0])
        os.kill(a.find_pid("walwriter"), signal.SIGKILL)
        a.wait_for(lambda _: not is_running(pid))
        a.call("status", 7)


def test_primary_that_is_about_to_exit_is_not_restarted_as_a_standby(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        lock = a.data / "postmaster.pid"
        pid = int(lock.read_text().split()[0])
        os.kill(pid, signal.SIGSTOP)
        lock.unlink()  # as an exiting server does
        a.call("replicate")
        os.kill(pid, signal.SIGKILL)
        a.wait_for(lambda _: not is_running(pid))
        assert not (a.data / "standby.signal").exists()
        a.call("status", 7)


def test_switchover_starts_few_programs_between_two_acknowledgements(template: Path, tmp_path: Path) -> None:
    log = template.with_name("programs")
    run_as_postgres("touch", log)
    (tmp_path / "sitecustomize.py").write_text(LOG_PROGRAMS.format(log=str(log)))
    with fork_server(("env", f"PYTHONPATH={tmp_path}")) as server:
        server.daemon.settimeout(WAIT_S_MAX)

        def log_programs(copy: Copy) -> None:
            copy.replace_server(server)

        with open_copies(template, prepare=log_programs) as (a, b):
            b.follow(a)
            a.synchronize(b)
            a.await_observer()
            b.await_observer()
            a.give_order(is_primary=True, wait_for=(b.node,), wait_count=1, is_switchover=True)
            a.wait_for(lambda report: not report.is_preparing)
            a.query("insert into t values (1)")
            log.write_text("")

            a.call("demote")
            (a.work / "start-deferred").touch()  # a busy machine may have used up the time
            a.detach()
            b.detach()
            b.give_order(is_primary=True, wait_for=(a.node,), wait_count=1)
            b.call("promote")
            a.follow(b)
            b.query("insert into t values (2)")
            programs = [Path(word).name for word in log.read_text().split()]
            assert "postgres" in programs
            assert len(programs) <= 5, programs


def test_unused_database_of_a_new_node_is_replaced_without_a_reseed(template: Path) -> None:
    with open_copies(template, layout="redhat") as (a, b):
        b.call("stop")
        run_initdb(b.data)
        run_as_postgres(
            f"{b.bindir}/pg_ctl",
            "start",
            f"-D{b.data}",
            f"-l{b.folder}/log",
            f"-o-p15432 -h{b.node} -k{b.folder}",
        )
        a.query("insert into t values (1)")
        b.call("start")
        b.follow(a)
        b.await_rows("1")
        assert list(b.work.glob("discarded-*/PG_VERSION"))
