"""Restores and major upgrades of replicated PostgreSQL under real daemons, with real backup tools."""

import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.postgresql.test_postgresql_cluster import CONFIG, DATA, Database, open_database
from tests.processes.agents.ocf_cluster import MARKS
from tests.support.daemon_calls import status_at
from tests.support.distribution import POSTGRESQL_BINDIR, POSTGRESQL_VERSION
from tests.support.postgresql_versions import provide_new_bindir  # noqa: F401

from standfast.lab.cluster import fetch_pairing_code

pytestmark = MARKS

AS_POSTGRES = "runuser -u postgres --"
RED_HAT_DATA = f"/var/lib/pgsql/{POSTGRESQL_VERSION}/data"
SERVICES = """<clone primaries="1" replication="degrade"><service name="db">
<postgresql-replica name="db" directory="{}" password="a-password-for-this-test"/></service></clone>"""


class Site:
    """Two nodes, of which the first has the primary and the backups. `share` is visible on both."""

    def __init__(self, database: Database) -> None:
        self.database, self.cluster = database, database.cluster
        self.share = self.cluster.directory / "share"
        self.run(f"install -d -o postgres {self.share} {self.share}/wal")

    def run(self, *commands: str, node: str = "node1") -> str:
        output = self.cluster.run(node, *commands)
        print(commands, output, flush=True)
        return output

    def refuse(self, command: str) -> str:
        """Return the error of a command that must fail without interrupting the database."""
        started = self.query("select pg_postmaster_start_time()")
        error = self.run(f"status=0; {command} 2>&1 || status=$?; test $status = 1")
        assert self.query("select pg_postmaster_start_time()") == started
        return error

    def query(self, *statements: str, node: str = "node1") -> str:
        options = shlex.join(f"-c{one}" for one in statements)
        return self.cluster.run(
            "core", f"{POSTGRESQL_BINDIR}/psql -XAtq -vON_ERROR_STOP=1 -h {node} -U postgres {options}"
        )

    def start(self, *settings: str, config: str = CONFIG) -> None:
        self.run(f"printf '%s\\n' {shlex.join(settings)} >>{config}/postgresql.conf")
        self.cluster.start()
        self.pair()
        self.wait_until_safe()
        self.query("create table t (n int)", "insert into t values (1)")

    def pair(self, source: str = "node1", target: str = "node2") -> None:
        code = fetch_pairing_code(self.cluster.lab.node(target))
        relay = (sys.executable, "-m", "standfast.console.nodes.relay", "pair", target)
        assert self.cluster.lab.node(source).run(relay, text=code).returncode == 0

    def wait_until_safe(self) -> None:
        def is_safe() -> bool:
            status = status_at(self.cluster.lab.place.control_socket("node1"))
            return bool(status) and [one.failover for one in status.replicas] == ["safe"]

        self.cluster.wait_for(is_safe, "a safe failover")

    def wait_until_eligible(self, node: str) -> None:
        """Wait until a switchover can promote a node's copy. A failover can be safe before that."""

        def is_eligible() -> bool:
            status = status_at(self.cluster.lab.place.control_socket("node1"))
            copies = status.replicas[0].copies if status and status.replicas else ()
            return any(copy.node == node and copy.is_eligible for copy in copies)

        self.cluster.wait_for(is_eligible, f"an eligible copy on {node}")

    def assert_rows(self, rows: str) -> None:
        select = "select string_agg(n::text, ' ' order by n) from t"
        assert self.query(select, "select pg_is_in_recovery()").split("\n") == [rows, "f"]
        self.cluster.wait_for(lambda: self.query(select, node="node2") == rows, "the secondary")

    def assert_archiving(self) -> None:
        self.query("select pg_create_restore_point('flush')", "select pg_switch_wal()")
        waiting = "select count(*) from pg_ls_archive_statusdir() where name like '%.ready'"
        self.cluster.wait_for(lambda: self.query(waiting) == "0", "the archiver")

    def interrupt(self, command: str, line: str) -> None:
        """Kill a command when it prints a line."""
        script = f"""{command} > >(grep -m1 {shlex.quote(line)} && kill -KILL $(cat /run/command)) &
            echo $! >/run/command; ! wait $!"""
        self.run(script)


@contextmanager
def open_site(directory: str = DATA) -> Iterator[Site]:
    with open_database(SERVICES.format(directory), 2, agents=True) as database:
        yield Site(database)


@pytest.mark.system
def test_plain_backup_is_restored_reverted_and_confirmed() -> None:
    with open_site() as site:
        share, wal = site.share, site.share / "wal"
        site.start("archive_mode = on", f"archive_command = 'test ! -f {wal}/%f && cp %p {wal}/%f'")
        site.run(
            f"{AS_POSTGRES} pg_basebackup -c fast -N -D {share}/base",
            f"{AS_POSTGRES} {POSTGRESQL_BINDIR}/initdb -N --wal-segsize=1 {share}/other",
        )
        target = site.query("insert into t values (2)", "select clock_timestamp()")
        site.query("insert into t values (3)", "create unlogged table cache as select 1")
        # A test restore has taken the next timeline.
        site.run(f"printf '1\\t0/1\\tnone\\n' >{wal}/00000003.history")

        def restore(time: str, backup: str = "base") -> str:
            options = f"--command 'cp -a {share}/{backup}/. %p' --restore-command 'cp {wal}/%f %p'"
            return f"standfast replica restore db {options} --target-time '{time}' --yes"

        assert "is in the future" in site.refuse(restore("2999-01-01 00:00Z"))
        assert "does not reach the target" in site.refuse(restore("").replace("time ''", "name unknown"))
        assert "another database" in site.refuse(restore(target, "other"))
        # The first attempt pauses in its backup command until maintenance mode is on.
        pause = f"touch {share}/paused; until test -e {share}/go; do sleep 0.2; done; cp -a"
        paused = restore(target).replace("cp -a", pause)
        refusal = site.run(
            f"(until test -e {share}/paused; do sleep 0.2; done",
            f"standfast cluster maintenance on --yes; touch {share}/go) &",
            f"! {paused} 2>&1",
            "wait; standfast cluster maintenance off --yes",
        )
        assert ("the restore is unfinished" in refusal, "canceled" in refusal) == (True, False)
        assert "empty the unlogged tables postgres.public.cache" in refusal
        site.interrupt(paused, "Stopping all copies")
        status = site.run("standfast status || :")
        assert ("the restore is unfinished" in status, "service enable" in status) == (True, False)
        assert "resume the interrupted restore" in site.run(paused)
        site.assert_rows("1 2")
        site.assert_archiving()
        assert "to undo it, run: standfast replica revert db" in site.refuse(restore(target, "other"))
        status = site.run("standfast status", node="node2")
        assert ("the restore is not confirmed" in status, "reseed" in status) == (True, False)

        site.query("insert into t values (4)")
        site.run("standfast replica revert db --yes")
        site.assert_rows("1 2 3")
        site.assert_archiving()
        assert site.run("standfast replica confirm db --yes").count("delete ") == 3
        for node in site.cluster.nodes:
            assert not {"replaced", "discarded"} & set(
                site.run(f"ls {DATA}.standfast | cut -d- -f1", node=node).split()
            )

        # The first backup and the archive still lead to the latest row.
        site.query("insert into t values (5)", "select pg_create_restore_point('five')")
        for node in ("node2", "node1"):  # the target is not on the latest timeline
            site.wait_until_eligible(node)
            site.run(f"standfast service move db {node}")
            site.wait_until_safe()
        site.query("insert into t values (6)")
        site.run(restore(target).replace(f"--target-time '{target}'", "--target-name five"))
        site.assert_rows("1 2 3 5")


def test_pgbackrest_restores_by_command_and_by_hand() -> None:
    with open_site() as site:
        tool = f"pgbackrest --config={site.share}/pgbackrest.conf --stanza=main"
        (site.share / "pgbackrest.conf").write_text(
            f"[global]\nrepo1-path={site.share}/repo\nlock-path={site.share}/lock\nlog-level-file=off\n"
            f"compress-type=none\nstart-fast=y\n[main]\npg1-path={DATA}\n"
        )
        site.start("archive_mode = on", f"archive_command = '{tool} archive-push %p'")
        site.run(f"{AS_POSTGRES} {tool} stanza-create", f"{AS_POSTGRES} {tool} backup")
        for number in (2, 3):
            site.query(
                f"select pg_create_restore_point('before-{number}')", f"insert into t values ({number})"
            )
        discarded = site.query("select clock_timestamp()")
        site.run(
            f"standfast replica restore db --command '{tool} --pg1-path=%p --target-timeline=current restore' "
            "--target-name before-3 --yes"
        )
        site.assert_rows("1 2")
        site.run(f"{AS_POSTGRES} {tool} check", "standfast replica confirm db --yes")

        later = f"standfast replica restore db --command '{tool} --pg1-path=%p restore' --target-time '{discarded}'"
        assert "add --target-timeline 2" in site.refuse(f"{later} --yes")
        site.run(
            f"{later} --target-timeline 2 --yes", "standfast replica confirm db --yes", f"{later} --dry-run"
        )
        site.assert_rows("1 2 3")

        assert "is enabled" in site.refuse("standfast replica declare db node1 --yes")
        site.run(
            "standfast service disable db",
            f"{AS_POSTGRES} {tool} --delta --type=name --target=before-2 restore",
            "standfast replica declare db node1 --yes",
        )
        site.assert_rows("1")
        site.run(f"{AS_POSTGRES} {tool} check")
        assert "restart pending" not in site.run("standfast replica status")


@pytest.mark.parametrize("directory", [DATA, RED_HAT_DATA], ids=["debian", "redhat"])
def test_upgrade_is_checked_resumed_and_reverted_or_confirmed(directory: str, new_bindir: Path) -> None:
    version = (
        subprocess.check_output([new_bindir / "pg_config", "--version"], text=True).split()[1].split(".")[0]
    )
    upgrade = f"standfast replica upgrade db --bindir {new_bindir} --jobs 2 --yes"
    show_version = "select current_setting('server_version_num')::int / 10000"
    with open_site(directory) as site:
        wal, space = site.share / "wal", "/var/lib/space"
        for node in site.cluster.nodes:
            site.run(f"install -d -o postgres /var/lib/pgsql/{{,{POSTGRESQL_VERSION}}} {space}", node=node)
        if directory == RED_HAT_DATA:
            site.run(
                f"{AS_POSTGRES} {POSTGRESQL_BINDIR}/initdb -N -k --no-locale --wal-segsize=1 {directory}",
                f"echo 'host all postgres samenet trust' >>{directory}/pg_hba.conf",
            )
        settings = (
            "archive_mode = on",
            f"archive_command = 'test ! -f {wal}/%f && cp %p {wal}/%f'",
            "work_mem = 5MB",
        )
        site.start(*settings, config=CONFIG if directory == DATA else directory)
        site.query(
            "create extension pg_trgm",
            f"create tablespace s location '{space}'",
            "alter table t set tablespace s",
        )
        if directory == DATA:
            library = (
                subprocess.check_output([new_bindir / "pg_config", "--pkglibdir"], text=True).strip()
                + "/pg_trgm.so"
            )
            site.run(f"mv {library} /root", node="node2")
            assert "node2: it cannot be upgraded" in site.refuse(upgrade)
            site.run(f"mv /root/pg_trgm.so {library}", node="node2")
            site.query("create table unsupported (p regproc)")
            assert "reg*" in site.refuse(upgrade)
            site.query("drop table unsupported")
            site.interrupt(upgrade, "Running pg_upgrade")
            site.cluster.power_cycle()
            site.cluster.start()
            site.run("standfast wait --timeout 120 || :")
        else:
            site.query(
                "create unlogged table cache as select 1",
                "create subscription feed connection 'host=/nonexistent' publication p with (connect = false)",
            )
            assert "--force" in site.refuse(upgrade)
            upgrade = upgrade.replace(" --yes", " --force --yes")
            refusal = site.refuse(upgrade.removesuffix(" --yes"))
            assert "empty the unlogged tables postgres.public.cache" in refusal
            assert "disable the subscriptions postgres.feed" in refusal
        site.run(upgrade)
        site.assert_rows("1")
        assert site.query(show_version, "show work_mem", node="node2").split() == [version, "5MB"]
        site.assert_archiving()
        if directory == DATA:
            site.run("standfast replica revert db --yes")
            assert site.query(show_version) == str(POSTGRESQL_VERSION)
            site.assert_archiving()
            directory = directory.replace(str(POSTGRESQL_VERSION), version)
        site.run("standfast replica confirm db --yes")
        site.query("insert into t values (2)")
        site.assert_rows("1 2")
        for node in site.cluster.nodes:
            assert site.run(f"test ! -e {directory}; ls -d {space}/PG_* | wc -l", node=node) == "1"
