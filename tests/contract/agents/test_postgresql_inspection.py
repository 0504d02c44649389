"""What the inspection of a real server finds before its adoption."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.postgresql_copies import (
    BINDIR,
    MARKS,
    create_template,  # noqa: F401 - a fixture
    run_as_postgres,
)

from standfast.errors import RefusedError
from standfast.steps.postgresql.server import Postmaster, describe_lost_confinement, find_postmaster
from standfast.steps.postgresql.steps import run_step
from standfast.wire.steps.postgresql_steps import CheckPostgresqlTarget, InspectPostgresql

pytestmark = MARKS


@pytest.fixture(name="server", scope="module")
def start_server(template: Path) -> Iterator[Postmaster]:
    data = template.with_name("inspected")
    run_as_postgres("cp", "-a", template, data)
    (data / "pg_hba.conf").write_text("local template1 all reject\nlocal all all peer\n")
    run_as_postgres(f"{BINDIR}/pg_ctl", "start", "-D", data, "-l", data / "log", "-o", "--listen_addresses=")
    yield find_postmaster(str(data))
    run_as_postgres(f"{BINDIR}/pg_ctl", "stop", "-mimmediate", "-D", data)


def test_unlogged_data_and_uninspected_databases_are_named(server: Postmaster, tmp_path: Path) -> None:
    server.run_sql("""set search_path = public; create unlogged table "New orders" as select 1;
        create unlogged table empty (n serial primary key); create unlogged sequence s; create table t as select 1""")
    found = run_step(InspectPostgresql(str(server.data)), tmp_path).postgresql
    assert found.unlogged_tables == 'postgres.public."New orders", postgres.public.s'
    assert "the databases template1 were not inspected" in " ".join(found.warnings)


def test_server_without_remote_clients_gets_a_warning(server: Postmaster, tmp_path: Path) -> None:
    found = run_step(InspectPostgresql(str(server.data)), tmp_path).postgresql
    (warning,) = (text for text in found.warnings if "allows no remote clients" in text)
    assert warning.endswith("run: standfast service reload SERVICE")


def test_only_a_confined_server_gets_the_selinux_warning() -> None:
    assert describe_lost_confinement("system_u:system_r:postgresql_t:s0\0")
    assert not describe_lost_confinement("system_u:system_r:unconfined_service_t:s0\0")


def test_repmgrd_is_refused_unless_it_manages_other_data(server: Postmaster, tmp_path: Path) -> None:
    program, config, step = (
        server.data / "repmgrd",
        server.data / "repmgr.conf",
        InspectPostgresql(str(server.data)),
    )
    program.symlink_to("/usr/bin/tail")
    config.write_text("data_directory='/srv/other'\n")
    with subprocess.Popen([program, "-f", config], user="postgres", stdout=subprocess.DEVNULL) as process:
        try:
            found = run_step(step, tmp_path).postgresql
            config.write_text(f"data_directory = '{server.data}'\n")
            for refused in (step, CheckPostgresqlTarget(found)):
                with pytest.raises(RefusedError, match=f"repmgrd .process {process.pid}"):
                    run_step(refused, tmp_path)
        finally:
            process.kill()
