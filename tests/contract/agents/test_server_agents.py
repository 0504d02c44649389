"""Databases and other servers: which files they take, who can read them, and what a stop leaves behind.

The agents see a /run and a /var/lib of their own, where a distribution has made an empty database.
"""

import grp
import os
import pwd
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.fork_server import ForkServer, fork_server
from tests.contract.agents.standing import STANDINS, Bench
from tests.support.waiting import eventually

from standfast.linux.process_table import read_start_time
from standfast.wire.paths import paths_under

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")

USUAL = "/var/lib/pgsql/data"
PREPARE = (
    "mount -t tmpfs none /run; mount -t tmpfs none /var/lib; "
    f'mkdir -p {USUAL}; echo 9.1 >{USUAL}/PG_VERSION; exec "$0" "$@"'
)
ENTER = ("unshare", "--mount", "--propagation", "private", "sh", "-ec", PREPARE)
# As pg_ctl does it: it looks now and then whether the old server is gone.
RESTART = (
    'while [ -e "/proc/$2/exe" ]; do sleep 0.05; done; sleep 0.3; cd "$1"; rm -f lingers; exec "$0" -D "$1"'
)


@pytest.fixture(name="apart", scope="module")
def _apart() -> Iterator[ForkServer]:
    with fork_server(ENTER) as server:
        yield server


@pytest.fixture(name="bench")
def _bench(tmp_path: Path, apart: ForkServer) -> Bench:
    bench = Bench(tmp_path, apart)
    bench.given_s = 20
    return bench


@pytest.fixture(name="postgres")
def _postgres(bench: Bench) -> Iterator[dict[str, str]]:
    """The parameters of a database in a folder of its own; the others are as by default."""
    program = bench.programs / "postgres"
    program.write_text((STANDINS / "postgres").read_text().replace("/usr/bin/env python3", sys.executable))
    program.chmod(0o755)
    (bench.folder / "PG_VERSION").write_text("10\n")
    (bench.folder / "postgresql.conf").touch()
    given = {
        "config_file": f"{bench.folder}/postgresql.conf",
        "postmaster_options": f"-D {USUAL}",
        "postmaster_user": pwd.getpwuid(os.geteuid()).pw_name,
    }
    yield given
    bench.agent("postgres-8", "stop", **given)


@pytest.mark.parametrize("version", ["8.4", "9.6", "10"])
def test_database_beside_its_configuration_starts_whatever_its_version(
    bench: Bench, postgres: dict[str, str], version: str
) -> None:
    (bench.folder / "PG_VERSION").write_text(f"{version}\n")
    assert bench.agent("postgres-8", "start", **postgres)[0] == 0
    assert bench.agent("postgres-8", "status", 10, **postgres) == (0, "")
    assert (bench.folder / "postmaster.pid").exists()


@pytest.mark.parametrize("wait", ["0", "", "30s"])
def test_server_without_a_time_to_end_has_the_usual_one(
    bench: Bench, postgres: dict[str, str], wait: str
) -> None:
    bench.agent("postgres-8", "start", **postgres)
    assert bench.agent("postgres-8", "stop", **postgres, shutdown_wait=wait)[0] == 0
    assert not (bench.folder / "postmaster.pid").exists()


def test_nothing_works_on_the_data_of_a_database_that_is_stopped(
    bench: Bench, postgres: dict[str, str]
) -> None:
    bench.agent("postgres-8", "start", **postgres)
    lock = bench.folder / "postmaster.pid"
    server = int(lock.read_text().split()[0])
    worker = Path(f"/proc/{server}/task/{server}/children").read_text().strip()
    os.kill(server, signal.SIGKILL)
    assert eventually(lambda: bench.agent("postgres-8", "status", **postgres)[0] == 7)
    assert bench.agent("postgres-8", "validate-all", **postgres) == (0, "")
    assert lock.exists()  # by it the program sees the worker, and does not start
    assert bench.agent("postgres-8", "stop", **postgres) == (0, "")
    assert not Path(f"/proc/{worker}/exe").exists()
    assert bench.agent("postgres-8", "validate-all", **postgres)[0] == 0
    assert not lock.exists()


@pytest.mark.parametrize("lingers", ["", "with its lock", "without its lock"])
def test_database_that_somebody_restarts_by_hand_does_not_outlive_the_stop(
    bench: Bench, postgres: dict[str, str], lingers: str
) -> None:
    if lingers:
        (bench.folder / "lingers").write_text(lingers)
    bench.agent("postgres-8", "start", **postgres)
    lock = bench.folder / "postmaster.pid"
    server = int(lock.read_text().split()[0])
    program = str(bench.programs / "postgres")
    words = bench.command("sh", "-c", RESTART, program, str(bench.folder), str(server))
    os.kill(server, signal.SIGINT)
    has_begun = {
        "": lambda: read_start_time(server) is None,
        "with its lock": lambda: "stopping" in lock.read_text(),
        "without its lock": lambda: not lock.exists(),
    }
    assert eventually(has_begun[lingers])
    with subprocess.Popen(words, env={"PATH": os.environ["PATH"]}) as by_hand:
        status, text = bench.agent("postgres-8", "stop", **postgres)
        by_hand.kill()
    told = f"postgres (process {by_hand.pid}) is being terminated: it is using the data"
    assert (status, told in text) == (0, True)


def test_database_that_somebody_else_runs_is_left_alone(bench: Bench, postgres: dict[str, str]) -> None:
    bench.agent("postgres-8", "start", **postgres)
    note = Path(paths_under(str(bench.folder)).get_resource_pid_file("postgres-8:one"))
    noted = note.read_text()
    note.unlink()
    assert bench.agent("postgres-8", "stop", **postgres | {"name": "other"}) == (0, "")
    note.write_text(noted)
    assert bench.agent("postgres-8", "status", 10, **postgres) == (0, "")


def test_database_that_takes_one_address_gets_the_first(bench: Bench) -> None:
    program = bench.programs / "mariadbd"
    program.write_text((STANDINS / "mariadbd").read_text().replace("/usr/bin/env python3", sys.executable))
    program.chmod(0o755)
    (bench.folder / "my.cnf").touch()
    given = {"config_file": f"{bench.folder}/my.cnf", "mysqld_options": "--user=root"}
    status, text = bench.agent("mysql", "start", **given, listen_address="127.0.0.9,127.0.0.8")
    try:
        assert (status, "supports only one listen address: using 127.0.0.9, not 127.0.0.8" in text) == (
            0,
            True,
        )
        assert bench.agent("mysql", "status", 10, **given) == (0, "")
    finally:
        bench.agent("mysql", "stop", **given)


@pytest.mark.parametrize(
    ("kind", "name"),
    [
        ("apache", "server_root"),
        ("mysql", "config_file"),
        ("named", "config_file"),
        ("openldap", "config_file"),
        ("tomcat", "catalina_base"),
    ],
)
def test_configuration_that_is_missing_is_not_replaced_by_the_distributions(
    bench: Bench, kind: str, name: str
) -> None:
    (bench.folder / "settings").write_text(f"CATALINA_HOME={bench.folder}\n")
    given = {"config_file": f"{bench.folder}/settings", name: f"{bench.folder}/not-mounted"}
    status, text = bench.agent(kind, "validate-all", **given)
    assert (status, "/not-mounted" in text) == (5, True)


def test_configuration_of_a_name_server_has_one_pid_file_and_one_reader(bench: Bench) -> None:
    config = bench.folder / "named.conf"
    config.write_text('options {\n\tlisten-on { any; };\n\tpid-file "/run/named.pid";\n};\n')
    given = {"config_file": str(config), "named_options": "-u nobody"}
    assert bench.agent("named", "validate-all", **given) == (0, "")
    own = bench.folder / "run/standfast/applications/named.one/named.conf"
    assert own.read_text().count("pid-file") == own.read_text().count("listen-on") == 1
    found = own.stat()
    assert (found.st_mode & 0o777, grp.getgrgid(found.st_gid).gr_name) == (0o640, "nogroup")


@pytest.mark.parametrize(("user", "stays"), [(pwd.getpwuid(os.geteuid()).pw_name, True), ("nobody", False)])
def test_zones_stay_in_their_file_where_the_name_server_may_read_it(
    bench: Bench, user: str, stays: bool
) -> None:
    config, options, zones = (bench.folder / name for name in ("named.conf", "options", "zones"))
    config.write_text(f'include "{options}";\ninclude "{zones}";\n')
    options.write_text("options { recursion no; };\n")
    zones.write_text('zone "shop" { type primary; file "shop"; };\n')
    zones.chmod(0o600)
    assert bench.agent("named", "validate-all", config_file=str(config), named_options=f"-u {user}") == (
        0,
        "",
    )
    own = (bench.folder / "run/standfast/applications/named.one/named.conf").read_text()
    assert ("recursion no" in own, str(zones) in own, 'zone "shop"' in own) == (True, stays, not stays)
