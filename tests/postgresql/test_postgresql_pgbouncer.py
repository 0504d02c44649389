"""Switchovers behind real PgBouncer, which a hook pauses and resumes."""

import shlex
from contextlib import contextmanager
from pathlib import Path

import pytest
from bench.managers.databases import NODES, StandfastDatabase
from tests.corosync.machines import short_folder
from tests.corosync.storm_lab import need_corosync
from tests.support.lab_logs import report_lab_logs
from tests.support.waiting import eventually

from standfast.devtools.demos.row_writer import CREATE_TABLE, TABLE, RowWriter, build_psql_command
from standfast.lab.cluster import Lab, LabOptions

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

SETTINGS = """[databases]
postgres = host={address}
[pgbouncer]
listen_addr = *
unix_socket_dir =
auth_type = any
admin_users = postgres
pool_mode = transaction
server_login_retry = 1
"""
SWITCHOVERS = 4


@contextmanager
def run_pgbouncer(lab, directory):
    settings = directory / "pgbouncer.ini"
    settings.write_text(SETTINGS.format(address=f"{lab.network.service_address} user=postgres"))
    with (directory / "pgbouncer.log").open("wb") as log, Path("/dev/null").open("rb") as nothing:
        words = ("/usr/sbin/pgbouncer", "-u", "postgres", str(settings))
        process = lab.core.start(words, stdin=nothing.fileno(), stdout=log.fileno(), stderr=log.fileno())
        try:
            yield
        finally:
            process.close()


def test_switchovers_cause_no_client_error_and_a_long_transaction_does_not_hold_one_up():
    need_corosync()
    with short_folder() as directory:
        directory.parent.chmod(0o755)
        options = LabOptions(
            directory=directory, nodes=len(NODES), start_daemons=False, corosync=True, postgresql=True
        )
        with (
            Lab.up(options) as lab,
            report_lab_logs(options.directory),
            run_pgbouncer(lab, directory),
        ):
            database = StandfastDatabase(lab)
            database.create()
            psql = build_psql_command("core", "port=6432")
            lab.core.run((*psql, "-c", CREATE_TABLE), check=True)
            admin = "/usr/bin/psql -X -h core -p 6432 -U postgres pgbouncer -c"
            resume = f"/bin/sh -c '! {admin} RESUME 2>&1 | grep -v -e ^RESUME -e not.paused'"
            hook = ("hook", "name=pgbouncer", f"before_stop={admin} PAUSE", f"after_start={resume}")
            lab.node(NODES[0]).run(
                ("standfast", "resource", "add", "postgresql-ip", *hook, "--wait"), check=True
            )

            with RowWriter(lab, "core", "port=6432") as writer:

                def switch_over():
                    primary, target = eventually(database.find_roles, what="healthy copies")
                    database.switch_over(primary, target)
                    eventually(
                        lambda: writer.rows and writer.rows[-1].node == target, what="a row on the target"
                    )

                eventually(lambda: writer.rows)
                for _ in range(SWITCHOVERS):
                    switch_over()
                numbers = [row.number for row in writer.rows]
                assert numbers == list(range(1, len(numbers) + 1)), "an insert has failed"

                assert "after_start of hook" not in lab.place.log("all").read_text()

                sleeper = f"{shlex.join(psql)} -c 'select pg_sleep(600)' >/dev/null 2>&1 &"
                lab.core.run(("sh", "-c", sleeper), check=True)
                running = "select 1 from pg_stat_activity where wait_event = 'PgSleep'"
                eventually(lambda: "1" in lab.core.run((*psql, "-c", running)).stdout)
                switch_over()

                remove = ("standfast", "resource", "remove", "postgresql-ip", "pgbouncer", "--yes", "--wait")
                lab.node(NODES[0]).run(remove, check=True)
                count = len(writer.rows)
                eventually(lambda: len(writer.rows) > count + 2, what="rows after the hook's removal")
            stored = lab.core.run((*psql, "-c", f"table {TABLE}"), check=True).stdout.split()
            assert {str(row.number) for row in writer.rows} <= set(stored)
            assert (
                r"before_stop of hook \"pgbouncer\" was killed at its deadline of 5 s"
                in lab.place.log("all").read_text()
            )
