"""The observer beside real servers: it finds stalls, and its own faults are harmless."""

import json
import os
import signal
import socket
import subprocess
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import msgspec
from tests.contract.agents.fork_server import fork_server
from tests.contract.agents.postgresql_copies import (
    BINDIR,
    MARKS,
    WAIT_S_MAX,
    Copy,
    create_template,  # noqa: F401 - a fixture
    open_copies,
    run_as_postgres,
)
from tests.postgresql.test_postgresql_control import is_healthy
from tests.postgresql.test_postgresql_environments import find_free_port
from tests.postgresql.test_postgresql_faults import suspend
from tests.postgresql.test_postgresql_readiness import await_condition
from tests.postgresql.test_postgresql_released_agent import Releases
from tests.support.releases import extract_release
from tests.support.waiting import eventually

from standfast.agents.postgresql.instance import Instance
from standfast.agents.postgresql.login import SUSPENDED, LoginOutcome, attempt_login
from standfast.agents.postgresql.observer_socket import Query, open_socket_path
from standfast.agents.postgresql.processes import list_children
from standfast.linux.process_table import read_start_time
from standfast.wire.replica_agent import ConditionKind, ReplicaState

pytestmark = MARKS


def fetch_document(copy: Copy, path: str) -> Any:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://127.0.0.1:{copy.parameters['health_port']}{path}") as response:
        return json.load(response)


def signal_observer(copy: Copy, number: int) -> int:
    copy.await_observer()
    pid = copy.find_observer()
    assert pid
    os.kill(pid, number)
    return pid


def test_dead_or_hung_observer_interrupts_nothing(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        server = a.find_pid("checkpointer")
        for number in (signal.SIGKILL, signal.SIGSTOP):
            pid = signal_observer(a, number)
            a.call("status", 8)
            assert a.wait_for(lambda _: True).state is ReplicaState.PRIMARY
            assert a.find_observer() not in {pid, None}
        assert a.find_pid("checkpointer") == server
        a.call("demote")
        a.detach()
        pid = signal_observer(a, signal.SIGSTOP)
        a.give_order(is_primary=True)
        a.call("promote")
        a.query("insert into t values (1)")
        a.call("stop")
        assert read_start_time(pid) is None


def test_abandoned_request_does_not_run_and_an_open_session_shows_only_loaded_settings(
    template: Path,
) -> None:
    with open_copies(template, 1) as (a,):
        observer, conninfo = a.await_observer(), f"host={a.folder} port=15432"
        pid = signal_observer(a, signal.SIGSTOP)
        with socket.socket(socket.AF_UNIX) as agent, open_socket_path(observer.directory) as path:
            agent.connect(path)
            agent.sendall(msgspec.json.encode(Query(conninfo, ("drop table t",), 60, is_local=True)) + b"\n")
            agent.shutdown(socket.SHUT_WR)
            os.kill(pid, signal.SIGCONT)
            assert b"timed out" in agent.recv(4096, socket.MSG_WAITALL)
        a.query("table t")

        show = Query(conninfo, ("show work_mem",), 60, is_local=True)
        before, loaded_at = observer.run_query(show), a.query("select pg_conf_load_time()")
        a.query("select pg_reload_conf()")
        assert eventually(lambda: a.query("select pg_conf_load_time()") != loaded_at)
        a.write_include("a.conf", "work_mem = 7MB\n")
        assert before
        assert (before.output, observer.run_query(show)) == ("4MB", before)


def test_suspended_replay_is_reported_with_its_lag_and_then_fails(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        b.await_rows("")
        os.kill(b.find_pid("startup"), signal.SIGSTOP)
        a.query("insert into t values (1)")
        (condition,) = b.wait_for(lambda report: report.conditions).conditions
        assert (condition.kind, condition.prevents_promotion) == (ConditionKind.REPLAY_STALLED, True)
        a.wait_for(lambda report: report.links and report.links[0].lag_s)
        b.parameters["stall_timeout"] = "5"
        assert "has been suspended" in b.call("status", 1)


def test_primary_whose_writes_hang_fails_and_does_not_start_until_they_return(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        probe = a.data / "pgsql_tmp.probe"
        run_as_postgres("mkfifo", probe)  # a write to it hangs
        a.await_observer()
        samples = "select count(*) from pg_stat_activity where application_name = 'standfast' and query ~ 'replay_pid'"
        assert eventually(lambda: a.query(samples) != "0", within_s=WAIT_S_MAX)
        words = a.build_psql("begin", "lock pg_authid", "select pg_sleep(600)")  # and so does every login
        with subprocess.Popen(words, user="postgres", cwd="/") as session:
            try:
                a.wait_for(
                    lambda report: [one.kind for one in report.conditions] == [ConditionKind.WRITES_STALLED]
                )
                state = a.work / "state.json"
                saved = state.rename(a.work / "saved")
                run_as_postgres("mkfifo", state)  # the agent's own files hang too
                a.parameters["stall_timeout"] = "3600"
                a.call("status", 8)
                saved.replace(state)
                a.parameters["stall_timeout"] = "5"
                assert "unable to write" in a.call("status", 1)
                a.call("demote", 1)
                a.call("stop")
                assert not (a.data / "postmaster.pid").exists()
                assert "does not complete" in a.call("start", 1)
            finally:
                session.kill()
                os.close(os.open(probe, os.O_RDWR))
                probe.unlink(missing_ok=True)
        a.call("start")
        a.promote()
        a.call("status", 8)


def test_busy_blocked_and_idle_servers_do_not_fail(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.synchronize(b)
        a.parameters["stall_timeout"] = b.parameters["stall_timeout"] = "5"
        (script := a.folder / "insert.sql").write_text("insert into t values (1);")
        load = [f"{BINDIR}/pgbench", f"-h{a.folder}", "-p15432", "-nc8", "-T8", f"-f{script}"]
        uncommitted = a.build_psql("begin", "insert into t values (1)", "select pg_sleep(8)")
        unconfirmed = ["timeout", "8", *a.build_psql("insert into t values (1)")]
        for words, status in ((load, 0), (uncommitted, 0), (unconfirmed, 124)):
            if words is unconfirmed:
                b.detach()
            with subprocess.Popen(words, user="postgres", cwd="/") as client:
                while client.poll() is None:
                    a.call("status", 8)
                    b.call("status")
            assert client.returncode == status


def test_running_copies_of_release_4_get_an_observer_with_the_monitoring_paths(
    template: Path, tmp_path: Path
) -> None:
    source = extract_release(4, tmp_path / "release", "src") / "src"
    with fork_server(("env", f"PYTHONPATH={source}")) as server:
        server.daemon.settimeout(WAIT_S_MAX)
        releases = Releases(server, source)

        def prepare(copy: Copy) -> None:
            releases.downgrade(copy)
            copy.parameters["health_port"] = str(find_free_port())

        with open_copies(template, prepare=prepare) as (a, b):
            b.follow(a)
            a.synchronize(b)
            for copy, state in ((b, ReplicaState.STREAMING), (a, ReplicaState.PRIMARY)):
                before = copy.reach(state).data_id, copy.find_pid("checkpointer")
                releases.upgrade(copy)
                copy.call("replicate")
                copy.await_observer()
                report = copy.reach(state)
                assert (report.data_id, copy.find_pid("checkpointer"), report.problem) == (*before, "")
                members = fetch_document(copy, "/cluster")["members"]
                assert [(one["name"], one["role"]) for one in members] == [
                    (a.node, "leader"),
                    (b.node, "sync_standby"),
                ]
            assert fetch_document(a, "/patroni")["replication"][0]["application_name"] == b.node
            assert fetch_document(b, "/patroni")["xlog"]["paused"] is False

            with socket.create_server(("127.0.0.1", 0)) as other:
                a.parameters["health_port"] = str(other.getsockname()[1])
                a.call("reconfig")
                a.wait_for(lambda report: "health_port is free" in report.problem)
            a.call("replicate")
            a.await_observer()
            assert fetch_document(a, "/primary")["role"] == "primary"

            releases.downgrade(a)
            a.call("stop")
            assert a.find_observer() is None


def test_primary_that_fails_every_login_is_down_until_it_is_restarted(template: Path) -> None:
    def prepare(copy: Copy) -> None:
        copy.write_include("memory.conf", "dynamic_shared_memory_type = mmap\n")
        copy.parameters |= {"health_port": str(find_free_port()), "stall_timeout": "5"}

    with open_copies(template, 1, prepare=prepare) as (a,):
        url = f"http://127.0.0.1:{a.parameters['health_port']}/primary"
        assert eventually(lambda: is_healthy(url), within_s=WAIT_S_MAX)
        for segment in a.data.glob("pg_dynshmem/*"):
            segment.unlink()
        condition = await_condition(a, ConditionKind.REJECTING)
        assert (condition.blocks_writes, "shared memory" in condition.text) == (True, True)
        assert eventually(lambda: not is_healthy(url), within_s=WAIT_S_MAX)
        assert "every login has failed" in a.call("status", 1)
        a.call("demote")
        a.promote()
        assert eventually(lambda: is_healthy(url), within_s=WAIT_S_MAX)
        a.call("status", 8)


def test_locked_catalog_neither_fails_the_primary_nor_uses_up_its_connections(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        a.reach(ReplicaState.PRIMARY)  # from now on, the agent logs in with its own role
        server = int((a.data / "postmaster.pid").read_text().split()[0])
        words = [*a.build_psql("begin", "lock pg_attribute"), "-f-"]
        with subprocess.Popen(words, user="postgres", cwd="/", stdin=subprocess.PIPE):
            assert eventually(lambda: list_children(server, ".* startup waiting"), within_s=WAIT_S_MAX)
            a.call("status", 8)
            logins = list_children(server, ".* startup waiting")
            assert not a.reach(ReplicaState.UNKNOWN).conditions
            assert eventually(lambda: not any(map(read_start_time, logins)), within_s=WAIT_S_MAX)


def test_login_waits_its_turn_in_a_full_queue(template: Path) -> None:
    with open_copies(template, 1) as (a,), ThreadPoolExecutor(1) as pool:
        instance = Instance(a.environment("postgresql-replica", **a.parameters))
        with suspend(instance.find_postmaster().pid), ExitStack() as clients:
            while True:
                client = clients.enter_context(
                    socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
                )
                if client.connect_ex(f"{a.folder}/.s.PGSQL.15432"):
                    break
            login = pool.submit(attempt_login, instance, WAIT_S_MAX)
            assert attempt_login(instance, 1).outcome is LoginOutcome.SILENT
        assert login.result().outcome is LoginOutcome.ANSWERED


def test_suspended_postmaster_blocks_logins_and_fails_after_the_stall_timeout(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        client = a.await_observer()
        with suspend(int((a.data / "postmaster.pid").read_text().split()[0])):
            assert eventually(lambda: client.fetch_findings(()).login_failure_s >= 5, within_s=WAIT_S_MAX)
            condition = await_condition(a, ConditionKind.REJECTING)
            assert (condition.blocks_writes, SUSPENDED in condition.text) == (True, True)
            a.parameters["stall_timeout"] = "3600"
            a.call("status", 8)
            a.parameters["stall_timeout"] = "5"
            assert SUSPENDED in a.call("status", 1)


def test_hung_tablespace_fails_a_primary_that_still_flushes_wal(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        (disk := a.folder / "disk").mkdir()
        subprocess.run(["mkfs.ext4", "-q", image := a.folder / "disk.img", "16M"], check=True)
        subprocess.run(["mount", "-o", "loop", image, disk], check=True)
        subprocess.run(["install", "-d", "-opostgres", location := disk / "tablespace"], check=True)
        a.query(f"create tablespace s location '{location}'", "create table hung (n int) tablespace s")
        client = a.await_observer()

        def has_stalled() -> bool:
            a.query("insert into t values (1)")
            findings = client.fetch_findings((), is_primary=True)
            return findings is not None and findings.write_stall_s >= 5

        subprocess.run(["fsfreeze", "--freeze", disk], check=True)
        with ExitStack() as stack:
            stack.callback(subprocess.run, ["fsfreeze", "--unfreeze", disk], check=True)
            writer = subprocess.Popen(a.build_psql("insert into hung values (1)"), user="postgres", cwd="/")
            stack.callback(writer.wait)
            stack.callback(writer.kill)
            assert eventually(has_stalled, within_s=WAIT_S_MAX)
            a.parameters["stall_timeout"] = "5"
            assert "unable to write" in a.call("status", 1)


def test_local_queries_are_not_logged(template: Path) -> None:
    settings = "log_statement = all\nlog_min_duration_statement = 0\nlog_line_prefix = '<%a> '\n"
    with open_copies(template, 1, "redhat", prepare=lambda copy: copy.write_include("a.conf", settings)) as (
        a,
    ):
        a.reach(ReplicaState.PRIMARY)
        a.query("select 'last'")
        (log,) = a.data.glob("log/*")
        assert eventually(lambda: "'last'" in log.read_text())
        assert "<standfast> LOG" not in log.read_text()


def test_terminated_query_is_repeated_once(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        a.query("create sequence attempts")
        statement = (
            "select case when nextval('attempts') <> 2 then pg_terminate_backend(pg_backend_pid()) end"
        )
        query = Query(f"host={a.folder} port=15432", (statement, "select 1"), 60, is_local=True)
        assert a.await_observer().run_query(query).output == "1"
        assert a.await_observer().run_query(query).error
