"""Adoption of a PostgreSQL server that runs as a systemd unit, on booted machines with corosync.

POSTGRESQL_BINDIR selects the programs for Red Hat's layout.
"""

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from msgspec import Struct
from tests.contract.agents.postgresql_copies import BINDIR
from tests.corosync.booted import CONF, BootedMachine, two_machines
from tests.manual.pages import read_example
from tests.processes.agents.ocf_cluster import MARKS, WAIT_S_MAX
from tests.support.waiting import eventually

pytestmark = MARKS

ADDRESS = "10.77.0.150"
ADOPT = f"standfast service adopt postgresql --replicas vapp2 --address {ADDRESS} --yes"


class Layout(Struct, frozen=True):
    unit: str
    bindir: str
    data: str
    config: str
    install: str  # on every node
    create: str  # on the first node


DEBIAN = Layout(
    "postgresql@15-main.service",
    "/usr/lib/postgresql/15/bin",
    "/var/lib/postgresql/15/main",
    "/etc/postgresql/15/main",
    "pg_createcluster 15 main --locale C --start -- --no-sync --wal-segsize=1; systemctl enable --now postgresql",
    "true",
)
RED_HAT = Layout(
    "postgresql.service",
    BINDIR,
    "/var/lib/pgsql/data",
    "/var/lib/pgsql/data",
    f"""rm -r /etc/postgresql /lib/systemd/system/postgresql*.service /lib/systemd/system-generators/postgresql*
install -d -o postgres -m 700 /var/lib/pgsql /var/lib/pgsql/data
cat >/lib/systemd/system/postgresql.service <<'END'
[Service]
User=postgres
Environment=PGDATA=/var/lib/pgsql/data
ExecStart={BINDIR}/postgres -D ${{PGDATA}}
ExecStartPost=sh -c 'until {BINDIR}/pg_isready; do sleep 0.2; done'
KillMode=mixed
KillSignal=SIGINT
[Install]
WantedBy=multi-user.target
END
systemctl daemon-reload; systemctl enable postgresql""",
    f"""runuser -u postgres -- {BINDIR}/initdb -N --wal-segsize=1 -A peer --auth-host=reject /var/lib/pgsql/data
echo 'logging_collector = on' >>/var/lib/pgsql/data/postgresql.conf
systemctl start postgresql""",
)
layouts = pytest.mark.parametrize("layout", [DEBIAN, RED_HAT], ids=["debian", "red-hat"])


def shell(machine: BootedMachine, script: str) -> str:
    return machine.must("sh", "-ec", f"cd /\n{script}", timeout_s=WAIT_S_MAX).strip()


def query(machine: BootedMachine, layout: Layout, sql: str, *options: str) -> str | None:
    done = machine.run(
        "runuser", "-u", "postgres", "--", f"{layout.bindir}/psql", "-XAtqw", "-c", sql, *options
    )
    return None if done.returncode else done.stdout.strip()


def wait_for_status(machine: BootedMachine, text: str) -> None:
    show = ("sh", "-c", "sleep 1; standfast replica status")
    eventually(lambda: text in machine.run(*show).stdout, what=text, within_s=WAIT_S_MAX)


def boot(machine: BootedMachine) -> None:
    machine.power_on()
    eventually(
        lambda: machine.unit("multi-user.target", "ActiveState") == "active",
        what="the boot",
        within_s=WAIT_S_MAX,
    )


def describe_units(machine: BootedMachine, layout: Layout) -> str:
    script = f"systemctl cat {layout.unit}; systemctl is-active {layout.unit}; systemctl is-enabled {layout.unit} postgresql"
    files = f"cat {layout.config}/start.conf; ls {Path(layout.data).parent} /var/lib/standfast/postgresql*"
    return machine.run("sh", "-c", f"{script}; {files}").stdout


@contextmanager
def open_machines(layout: Layout) -> Iterator[tuple[BootedMachine, BootedMachine]]:
    """Yield a cluster whose first node runs a server with one row, and is paired with the second."""
    with two_machines() as machines:
        first, second = machines
        for machine in machines:
            machine.install(conf=CONF.replace('token="3000"', 'token="20000"'))
            boot(machine)
            shell(
                machine, f"pg_dropcluster 15 main\n{layout.install}\nsystemctl enable --now standfast-ricci"
            )
        shell(
            first, f"{layout.create}\nsed -i '1i host all postgres samenet trust' {layout.config}/pg_hba.conf"
        )
        assert query(first, layout, "create table t as select 1 as n; select pg_reload_conf()") == "t"
        code = json.loads(second.must("standfast", "node", "pair", "--json"))["code"]
        eventually(
            lambda: first.run("clustat").stdout.count("rgmanager") == 2,
            what="the cluster",
            within_s=WAIT_S_MAX,
        )
        print(shell(first, f"{ADOPT} --pair vapp2={code} --dry-run"))
        yield first, second


@layouts
def test_unit_starts_no_second_server_after_reboots(layout: Layout) -> None:
    with open_machines(layout) as (first, second):
        assert f"prevent systemd from starting {layout.unit}" in shell(first, ADOPT)
        application = (
            f"[Unit]\nRequires={layout.unit}\nAfter={layout.unit}\n[Service]\nExecStart=sleep infinity\n"
        )
        for row, (machine, other) in enumerate(((first, second), (second, first)), 2):
            assert "postgresql" not in re.sub(r"(?m)^ok .*", "", machine.run("standfast", "doctor").stdout)
            machine.write("/etc/systemd/system/app.service", application)
            shell(machine, "systemctl add-wants multi-user.target app.service")
            machine.run("systemctl", "poweroff")
            machine.await_end()
            insert = (other, layout, f"insert into t values ({row})", "-h", ADDRESS)
            eventually(
                lambda insert=insert: query(*insert) is not None,
                what="a write on the other node",
                within_s=WAIT_S_MAX,
            )
            boot(machine)
            wait_for_status(other, "Failover safe")
            assert machine.unit("app.service", "ActiveState") == "active"
            assert machine.unit(layout.unit, "ConditionResult") == "no"
            assert machine.unit(layout.unit, "InactiveExitTimestampMonotonic") == "0"
            assert query(machine, layout, "select pg_is_in_recovery()") == "t"
        assert query(second, layout, "table t", "-h", ADDRESS) == "1\n2\n3"

        script = read_example("postgresql-single-server")
        script = script.replace(DEBIAN.data, layout.data).replace(DEBIAN.unit, layout.unit)
        shell(first, "standfast service delete postgresql-ip --yes --wait")
        shell(first, script.replace("psql", f"{layout.bindir}/psql"))
        assert query(first, layout, "insert into t values (4) returning n") == "4"
        assert query(first, layout, "table pg_replication_slots") == ""
        assert first.unit(layout.unit, "ActiveState") == "active"


@contextmanager
def pause_adoption(machine: BootedMachine, layout: Layout) -> Iterator[subprocess.Popen[str]]:
    """Yield the command once it has stopped the server. The unit's stop job ends when /run/continue exists."""
    with subprocess.Popen(
        (*machine.within, "sh", "-c", f"echo $$ >/run/adopt.pid; exec {ADOPT}"),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as command:
        eventually(
            lambda: machine.unit(layout.unit, "SubState") == "stop-post", what="the stop", within_s=WAIT_S_MAX
        )
        yield command


@layouts
def test_interrupt_restores_the_servers_and_a_power_loss_is_resumed(layout: Layout) -> None:
    with open_machines(layout) as (first, second):
        pause = "[Service]\nExecStopPost=sh -c 'until [ -e /run/continue ]; do sleep 0.2; done'\n"
        first.write(f"/etc/systemd/system/{layout.unit}.d/pause.conf", pause)
        shell(first, "systemctl daemon-reload")
        before = [describe_units(machine, layout) for machine in (first, second)]

        with pause_adoption(first, layout) as command:
            shell(first, "kill -TERM $(cat /run/adopt.pid); touch /run/continue")
            assert "Rolling back" in command.communicate(timeout=WAIT_S_MAX)[0]
        assert [describe_units(machine, layout) for machine in (first, second)] == before
        eventually(lambda: query(first, layout, "table t") == "1", what="the restored server")

        shell(first, "rm /run/continue")
        with pause_adoption(first, layout):
            first.close()
            second.close()
        for machine in (first, second):
            boot(machine)
        eventually(
            lambda: first.run("clustat").stdout.count("rgmanager") == 2,
            what="the cluster",
            within_s=WAIT_S_MAX,
        )
        assert "this command resumes it" in shell(first, f"{ADOPT} 2>&1")
        assert query(second, layout, "table t", "-h", ADDRESS) == "1"
        wait_for_status(first, "Failover safe")
        assert not list(first.seen("/var/lib/standfast").glob("postgresql*"))
