"""The postgresql-replica agent keeps control of a server despite edits of its files and despite its clients."""

import os
import shutil
import subprocess
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest
from msgspec import json
from tests.contract.agents.postgresql_copies import (
    MARKS,
    Copy,
    create_recent_template,  # noqa: F401 - a fixture
    create_template,  # noqa: F401 - a fixture
    open_copies,
    run_as_postgres,
)
from tests.postgresql.test_postgresql_environments import find_free_port
from tests.support.waiting import eventually

from standfast.agents.contract import WARNING
from standfast.agents.postgresql.observation import BUNDLE
from standfast.agents.postgresql.sql import AGENT_ROLE
from standfast.resources.declaration import RELOAD_SERVER
from standfast.wire.replica_agent import ConditionKind, ReplicaReport, ReplicaState

pytestmark = MARKS

RELOAD = "select pg_reload_conf()"
INVALID, FALLBACK = ConditionKind.CONFIG_INVALID, ConditionKind.CONFIG_FALLBACK


def append(path: Path, text: str) -> None:
    run_as_postgres("mkdir", "-p", path.parent)
    with path.open("a") as file:
        file.write(f"{text}\n")
    shutil.chown(path, "postgres")


def describe(report: ReplicaReport, kind: ConditionKind) -> str:
    return "".join(one.text for one in report.conditions if one.kind == kind)


def poll_primary(copy: Copy) -> ReplicaReport:
    """Make a secondary fetch the published files now."""
    (copy.work / "updated").unlink(missing_ok=True)
    return copy.reach(ReplicaState.STREAMING)


def distribute(primary: Copy, secondary: Copy) -> ReplicaReport:
    before = (primary.data / BUNDLE).read_bytes()
    primary.query(RELOAD)
    primary.wait_for(lambda _: (primary.data / BUNDLE).read_bytes() != before)
    return poll_primary(secondary)


def restart(copy: Copy) -> str:
    copy.call("stop")
    copy.give_order()
    return copy.call("start")


def release_commits(primary: Copy) -> None:
    """Order a primary to stop waiting for its secondaries, and wait until it has."""
    primary.give_order(is_primary=True)
    primary.wait_for(lambda report: report.has_passed_barrier)


def is_healthy(url: str) -> bool:
    with suppress(OSError), urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url):
        return True
    return False


@contextmanager
def use_up_connections(copy: Copy, role: str = "postgres") -> Iterator[None]:
    """Open sessions until the server refuses one."""
    with ExitStack() as stack:
        for _ in range(100):
            words, pipe = [*copy.build_psql("select 1"), "-f-", f"-U{role}", "-dpostgres"], subprocess.PIPE
            session = stack.enter_context(
                subprocess.Popen(words, user="postgres", cwd="/", stdin=pipe, stdout=pipe, stderr=pipe)
            )
            assert session.stdout
            if not session.stdout.readline():
                break
        else:
            pytest.fail("the server accepts every connection")
        yield


@pytest.mark.parametrize("layout", ["debian", "redhat"])
def test_included_files_reach_the_secondary_if_it_can_load_them(template: Path, layout: str) -> None:
    with open_copies(template, layout=layout) as (a, b):
        b.follow(a)
        append(a.config / "postgresql.conf", "include 'tuning.conf'\ninclude_dir '../more'")
        append(a.config / "tuning.conf", "work_mem = 7MB")
        append(a.folder / "more/one.conf", "temp_buffers = 9MB")
        append(a.config / "pg_hba.conf", "local all @admins peer")
        append(a.config / "admins", "alice")
        assert not distribute(a, b).conditions
        b.wait_for(lambda _: b.query("show work_mem", "show temp_buffers").split() == ["7MB", "9MB"])
        assert (b.config / "admins").read_text() == "alice\n"

        (a.folder / "more/one.conf").unlink()
        distribute(a, b)
        assert not (b.folder / "more/one.conf").exists()

        append(a.config / "tuning.conf", "include 'node.local.conf'")
        append(a.config / "node.local.conf", "")
        assert "node.local.conf" in describe(distribute(a, b), INVALID)
        assert describe(b.reach(ReplicaState.STREAMING), INVALID)
        assert (b.config / "tuning.conf").read_text() == "work_mem = 7MB\n"
        append(b.config / "node.local.conf", "")
        assert not poll_primary(b).conditions

        files, hba = (
            json.decode((a.data / BUNDLE).read_bytes(), type=dict[str, bytes]),
            b.config / "pg_hba.conf",
        )
        before = hba.read_text()
        (a.data / BUNDLE).write_bytes(json.encode(files | {"pg_hba.conf": b"local all all newer_method\n"}))
        assert "newer_method" in describe(poll_primary(b), INVALID)
        assert hba.read_text() == before
        a.crash()
        b.promote()


def test_invalid_settings_prevent_neither_steering_nor_a_failover(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.write_include("edit.conf", "work_mem = 7MB\n")
        a.query(RELOAD)
        assert eventually(lambda: a.query("show work_mem") == "7MB")  # without the agent
        a.synchronize(b)
        for copy in (a, b):
            copy.write_include("typo.local.conf", "\nwork_mem = 8 MB\n")
        assert "typo.local.conf, line 2: syntax error" in describe(a.reach(ReplicaState.PRIMARY), INVALID)
        release_commits(a)
        assert a.query("show work_mem") == "7MB"
        a.write_include("typo.local.conf", "work_mem = 8MB\n")
        assert not a.wait_for(lambda _: a.query("show work_mem") == "8MB").conditions

        append(a.data / "postgresql.auto.conf", "no_such_setting = 1")
        a.synchronize(b)
        assert "postgresql.auto.conf was invalid" in describe(a.reach(ReplicaState.PRIMARY), FALLBACK)
        assert "no_such_setting" in (a.work / "rejected-postgresql.auto.conf").read_text()

        a.crash()
        assert not b.detach().conditions[0].prevents_promotion
        snapshots = (b.work / "snapshots").rename(b.folder / "snapshots")  # an earlier release has kept none
        assert b.reach(ReplicaState.STANDBY).conditions[0].prevents_promotion
        shutil.rmtree(b.work / "snapshots", ignore_errors=True)
        snapshots.rename(b.work / "snapshots")
        b.promote()
        b.query("insert into t values (1)")


@pytest.mark.parametrize("layout", ["debian", "redhat"])
def test_start_falls_back_to_the_last_files_that_worked(template: Path, layout: str) -> None:
    with open_copies(template, 1, layout) as (a,):
        hba = a.config / "pg_hba.conf"
        append(hba, "local all newest reject")
        valid = hba.read_text()
        a.reach(ReplicaState.PRIMARY)
        append(hba, "nonsense")
        assert "pg_hba.conf is invalid" in describe(a.reach(ReplicaState.PRIMARY), INVALID)
        output = restart(a)
        assert ("last configuration that worked" in output, WARNING in output) == (True, False)
        a.promote()
        assert hba.read_text() == f"{valid}nonsense\n"
        assert "newest" in (a.work / "snapshots/pg_hba.conf").read_text()
        assert describe(a.reach(ReplicaState.PRIMARY), FALLBACK)
        hba.write_text(valid)
        assert not a.reach(ReplicaState.PRIMARY).conditions

        a.query("alter system set shared_preload_libraries = missing", "alter system set work_mem = '7MB'")
        a.call("demote")
        a.promote()
        report = a.wait_for(lambda _: a.query("show work_mem") == "7MB")
        assert '"missing"' in describe(report, FALLBACK)
        assert report.pending_restart == ("shared_preload_libraries",)
        a.query("alter system reset shared_preload_libraries")
        assert not a.reach(ReplicaState.PRIMARY).conditions


def test_stopped_secondary_takes_the_corrected_files_of_the_primary(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.write_include("library.conf", "shared_preload_libraries = missing\n")
        distribute(a, b)
        b.call("stop")
        a.write_include("library.conf", "shared_buffers = 9MB\n")
        before = (a.data / BUNDLE).read_bytes()
        a.query(RELOAD)
        a.wait_for(lambda _: (a.data / BUNDLE).read_bytes() != before)
        assert "takes the primary's configuration" in restart(b)
        assert not b.follow(a).conditions
        assert b.query("show shared_buffers") == "9MB"


def test_agent_logs_in_whatever_the_administrator_requires(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        a.query(f"drop role {AGENT_ROLE}")  # as on a server that an earlier release has started
        a.wait_for(lambda _: a.query(f"select rolsuper from pg_roles where rolname = '{AGENT_ROLE}'") == "t")
        a.write_include("session.conf", "session_preload_libraries = missing\n")
        (a.config / "pg_hba.conf").write_text("local all all scram-sha-256\n")
        (a.config / "pg_ident.conf").write_text("# replaced\n")
        a.query(RELOAD)
        assert eventually(lambda: subprocess.call([*a.build_psql(""), "-w"], user="postgres", cwd="/") == 2)
        release_commits(a)
        assert subprocess.call([*a.build_psql(""), "-w"], user="postgres", cwd="/") == 2

        append(a.config / "pg_ident.conf", "incomplete")
        restart(a)
        a.promote()
        assert "pg_ident.conf is invalid" in describe(a.reach(ReplicaState.PRIMARY), INVALID)


def test_password_is_changed_without_a_rebuild(template: Path) -> None:
    with open_copies(template) as (a, b):
        data_id = b.follow(a).data_id
        for copy in (b, a):
            copy.parameters["password"] = "another-long-password"
            restart(copy)
        a.promote()
        assert b.follow(a).data_id == data_id


def test_server_cannot_make_the_agent_signal_another_process(template: Path) -> None:
    with open_copies(template) as (a, b), subprocess.Popen(["cat"], stdin=subprocess.PIPE) as other:
        b.follow(a)
        edit = f's/"receiver_pid": [0-9]*/"receiver_pid": {other.pid}/; s/"sender": "[^"]*"/"sender": "x"/'
        b.wrap_program("psql", f"""$real "$@" | sed '{edit}'""")
        (b.await_observer().directory / "socket").unlink()  # so that the agent uses psql
        b.reach(ReplicaState.RECOVERING)
    assert other.returncode == 0


def test_full_primary_keeps_no_secondary_out(template: Path) -> None:
    with open_copies(template) as (a, b):
        a.query("alter system set max_connections = 6")
        a.call("demote")
        a.promote()
        assert a.query("show max_connections") == "6"
        a.reach(ReplicaState.PRIMARY)  # publishes the setting
        with use_up_connections(a):
            b.follow(a)  # a seed
            a.synchronize(b)
            b.parameters["health_port"] = port = str(find_free_port())
            restart(b)
            assert not b.follow(a).problem
            a.synchronize(b)
            assert eventually(lambda: is_healthy(f"http://127.0.0.1:{port}/sync?lag=1MB"))
        assert is_healthy(f"http://127.0.0.1:{port}/replica")
        b.give_order(source=a.node, may_rebuild=True, is_dropped=True, is_unreachable=True)
        assert "unreachable" in [one.kind for one in b.reach(ReplicaState.STREAMING).conditions]
        assert not is_healthy(f"http://127.0.0.1:{port}/replica")
        b.parameters["health_port"] = port = str(find_free_port())
        b.call("reconfig")
        assert eventually(lambda: is_healthy(f"http://127.0.0.1:{port}/health"))

        b.promote()
        a.query("set synchronous_commit = local", "insert into t values (-1)")
        a.crash()
        a.call("start")
        with use_up_connections(b):
            a.give_order(source=b.node, may_rebuild=True)
            a.wait_for(lambda report: "no free connection for pg_rewind" in report.problem)
            os.utime(a.work / "rewind-refused", (0, 0))
            a.reach(ReplicaState.STREAMING)
        assert ReplicaState.SEEDING in a.states


def test_rewind_uses_a_reserved_connection(recent_template: Path) -> None:
    with open_copies(recent_template) as (a, b):
        hba = a.config / "pg_hba.conf"
        hba.write_text(f"local all app trust\n{hba.read_text()}")
        a.query("create role app login", "alter system set max_connections = 20")
        a.call("demote")
        a.promote()
        a.reach(ReplicaState.PRIMARY)
        b.follow(a)
        b.promote()
        a.query("insert into t values (-1)")
        a.crash()
        a.call("start")
        with use_up_connections(b, "app"):
            a.follow(b)
        assert a.states & {ReplicaState.REWINDING, ReplicaState.SEEDING} == {ReplicaState.REWINDING}


def test_start_survives_settings_that_end_the_recovery_or_remove_the_socket(template: Path) -> None:
    with open_copies(template) as (a, _):
        a.write_include("slots.conf", "max_replication_slots = 0\n")  # fewer than there are
        a.call("demote")
        assert "during its recovery" in describe(a.detach(), FALLBACK)
        a.write_include("slots.conf", "unix_socket_directories = ''\n")
        restart(a)
        a.promote()
        report = a.reach(ReplicaState.PRIMARY)
        assert (report.conditions, report.pending_restart) == ((), ())


def test_lowered_limit_takes_effect_unless_the_server_cannot_start_with_it(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.query("alter system set max_connections = 30", "alter system set listen_addresses = 'ignored'")
        distribute(a, b)
        restart(b)
        assert "max_connections" in b.follow(a).pending_restart
        a.call("demote")
        b.detach()
        b.give_order(is_primary=True, wait_for=(a.node,), wait_count=1)
        b.call("promote")
        assert b.query("show max_connections", "show synchronous_standby_names").startswith("30\nANY 1")
        a.follow(b)
        b.query("insert into t values (1)", RELOAD)
        a.await_rows("1")
        restart(a)
        assert a.follow(b).pending_restart == b.reach(ReplicaState.PRIMARY).pending_restart == ()

        b.query("alter system set max_connections = 2")
        b.call("demote")
        b.detach()
        b.give_order(is_primary=True)
        assert "does not start with less" in b.call("promote")
        assert b.query("show max_connections") == "30"


def test_certificates_of_the_user_do_not_affect_replication_and_an_unused_one_is_noted(
    template: Path,
) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        append(b.folder / ".postgresql/root.crt", "not a certificate")
        append(b.config / "environment", f"HOME = '{b.folder}'")
        b.wrap_program("psql", f'HOME={b.folder} exec $real "$@"')
        restart(b)
        assert not b.follow(a).problem

        a.query("alter system set ssl_cert_file = 'own.crt'", RELOAD)
        assert "no effect while ssl is off" in a.reach(ReplicaState.PRIMARY).problem


def test_edit_survives_a_failover_right_after_the_reload(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        append(a.config / "postgresql.conf", "work_mem = 7MB")
        assert WARNING not in a.call(RELOAD_SERVER) + b.call(RELOAD_SERVER)
        a.call("stop")
        assert "cannot reach a primary" in b.call(RELOAD_SERVER)
        b.promote()
        assert b.query("show work_mem") == "7MB"


def test_edits_without_a_reload_survive_a_switchover(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.reach(ReplicaState.PRIMARY)
        b.give_order(source=a.node, may_rebuild=True, is_switchover=True)
        before = b.reach(ReplicaState.STREAMING).config_digest
        a.query("alter system set shared_buffers = '9MB'")
        append(a.config / "postgresql.conf", "work_mem = 7MB")
        a.give_order(is_primary=True, is_switchover=True)
        assert before != a.reach(ReplicaState.PRIMARY).config_digest == poll_primary(b).config_digest
        assert a.query("show work_mem") == b.query("show work_mem") == "4MB"
        a.call("demote")
        b.promote()
        assert b.reach(ReplicaState.PRIMARY).pending_restart == ("shared_buffers",)
        a.follow(b)
        assert (b.query("show work_mem"), a.query("show shared_buffers")) == ("7MB", "9MB")


@pytest.mark.parametrize("layout", ["debian", "redhat"])
def test_crashed_primary_that_is_started_manually_acknowledges_no_commit(template: Path, layout: str) -> None:
    def restore_stock_config(copy: Copy) -> None:
        """Red Hat's file is that of initdb, which includes nothing."""
        if layout == "redhat":
            file = copy.config / "postgresql.conf"
            file.write_text(file.read_text().replace("include_dir = 'conf.d'\n", ""))
            shutil.rmtree(copy.config / "conf.d")

    with open_copies(template, 1, layout, prepare=restore_stock_config) as (a,):
        control = f"{a.bindir}/pg_ctl", f"-D{a.data}", f"-l{a.folder}/log"
        options = f"-o-p15432 -h{a.node} --config_file={a.config}/postgresql.conf"
        run_as_postgres(*control, "stop", "-mimmediate")
        run_as_postgres(*control, "start", options)
        with subprocess.Popen(a.build_psql("insert into t values (1)"), user="postgres", cwd="/") as client:
            waiting = "select count(*) from pg_stat_activity where wait_event = 'SyncRep'"
            eventually(lambda: client.poll() is not None or a.query(waiting) == "1")
            a.call("stop")
        assert client.returncode

        (a.data / "standby.signal").unlink()  # the return to a single server
        run_as_postgres(*control, "start", options)
        assert a.query("show synchronous_standby_names") == ""
