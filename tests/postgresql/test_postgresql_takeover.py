"""Adoption of a primary that has standbys, with and without Patroni, on booted machines under a writing client.

The primary is on vapp2, because vapp1 would win an election between equal copies.
POSTGRESQL_BINDIR selects the programs. The first run downloads Patroni and etcd.
"""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from bench.managers.databases import install_patroni
from tests.contract.agents.postgresql_copies import BINDIR
from tests.corosync.booted import CONF, BootedMachine, two_machines
from tests.postgresql.test_postgresql_units import Layout, query, shell, wait_for_status
from tests.processes.agents.ocf_cluster import MARKS, WAIT_S_MAX
from tests.support.waiting import eventually

from standfast.agents.postgresql.slots import FAILOVER_SINCE
from standfast.wire.postgresql_names import derive_standby_name

pytestmark = MARKS

ADOPT = "standfast service adopt postgresql --replicas vapp1 --yes"
AS_POSTGRES = "runuser -u postgres --"
SLOTS = "select string_agg(slot_name, ' ' order by slot_name) from pg_replication_slots"
SYNCHRONOUS = "select application_name from pg_stat_replication where sync_state in ('sync', 'quorum')"
PAUSE = """[Service]
TimeoutStopSec=infinity
ExecStopPost=+sh -c 'touch /run/paused; until [ -e /run/continue ]; do sleep 1; done'
"""
WRITER = rf"""while sleep 1; do
    printf '%s\n' 'insert into t default values returning n \watch 0.1' |
        {BINDIR}/psql -XAtqw -vON_ERROR_STOP=1 -h vapp2 -U postgres >>/run/acknowledged
done"""
PATRONI = Layout("patroni.service", BINDIR, "/var/lib/postgresql/shop", "/var/lib/postgresql/shop", "", "")
PYTHON = f"{sys.base_prefix}/bin/python{sys.version_info.major}.{sys.version_info.minor}"
PATRONICTL = (
    f"env PYTHONPATH=/opt/patroni/python {PYTHON} /opt/patroni/python/bin/patronictl -c /etc/patroni.yml"
)
# Unlike Patroni's own example, this unit takes the server with it when it stops.
PATRONI_UNIT = f"""[Service]
User=postgres
Environment=PYTHONPATH=/opt/patroni/python
ExecStart={PYTHON} /opt/patroni/python/bin/patroni /etc/patroni.yml
Restart=always
[Install]
WantedBy=multi-user.target
"""
PATRONI_CONFIG = f"""scope: shop
name: NODE
restapi:
  listen: NODE:8008
  connect_address: NODE:8008
etcd3:
  hosts: vapp2:2379
watchdog:
  mode: "off"
bootstrap:
  dcs:
    loop_wait: 2
    synchronous_mode: true
    slots:
      barman:
        type: physical
    ignore_slots: [name: plain]
    postgresql:
      parameters:
        wal_level: logical
        hot_standby_feedback: "on"
        sync_replication_slots: "on"
        max_connections: 77
        logging_collector: "on"
        log_filename: server.log
  initdb: [no-sync, no-locale, wal-segsize: "1"]
postgresql:
  listen: NODE:5432
  connect_address: NODE:5432
  data_dir: {PATRONI.data}
  bin_dir: {BINDIR}
  authentication:
    superuser:
      username: postgres
    replication:
      username: replicator
  parameters:
    unix_socket_directories: /run/postgresql,/tmp
  pg_hba: [local all all peer, "host all,replication all samenet trust"]
"""


@pytest.fixture(name="version", scope="module")
def read_version() -> int:
    output = subprocess.check_output((f"{BINDIR}/postgres", "--version"), text=True)
    return int(re.findall("[0-9]+", output)[0])


@pytest.fixture(name="debian")
def build_debian_layout(version: int) -> Layout:
    """Debian's layout, even for programs that it has not packaged."""
    programs = f"/usr/lib/postgresql/{version}"
    return Layout(
        unit=f"postgresql@{version}-main.service",
        bindir=BINDIR,
        data=f"/var/lib/postgresql/{version}/main",
        config=f"/etc/postgresql/{version}/main",
        install=f"[ -e {programs} ] || ln -s {Path(BINDIR).parent} {programs}",
        create=f"pg_createcluster {version} main --locale C -o listen_addresses=* "
        "-o unix_socket_directories=/run/postgresql,/tmp -- --no-sync --wal-segsize=1",
    )


@contextmanager
def open_cluster() -> Iterator[tuple[BootedMachine, BootedMachine]]:
    """Yield vapp2 and vapp1 as a cluster without databases."""
    with two_machines() as (standby, primary):
        for machine in (primary, standby):
            machine.shown = (install_patroni(),)
            machine.install(conf=CONF.replace('token="3000"', 'token="20000"'))
            machine.power_on()
        wait_for_cluster(primary)
        for machine in (primary, standby):
            shell(machine, "pg_dropcluster 15 main; systemctl enable --now standfast-ricci")
        yield primary, standby


def wait_for_cluster(machine: BootedMachine) -> None:
    show = ("sh", "-c", "sleep 2; clustat")
    eventually(
        lambda: machine.run(*show).stdout.count("rgmanager") == 2, what="the cluster", within_s=WAIT_S_MAX
    )


def wait_for_row(machine: BootedMachine, layout: Layout, sql: str, row: str) -> None:
    script = f'until [ "$({AS_POSTGRES} {layout.bindir}/psql -XAtqwc "$1")" = "$2" ]; do sleep 1; done'
    machine.must("sh", "-c", script, "sh", sql, row, timeout_s=WAIT_S_MAX)


def format_pairing(standby: BootedMachine) -> str:
    return f"--pair vapp1={json.loads(standby.must('standfast', 'node', 'pair', '--json'))['code']}"


def start_writer(primary: BootedMachine, layout: Layout) -> None:
    assert query(primary, layout, "create table t (n serial)") == ""
    primary.must("systemd-run", "--unit=writer", "--description=writer", "sh", "-c", WRITER)
    wait_for_row(primary, layout, "select count(*) > 5 from t", "t")


def check_rows(primary: BootedMachine, standby: BootedMachine, layout: Layout) -> None:
    """Check that the client is writing again, and that both copies have every row that it has been promised."""
    count = query(primary, layout, "select count(*) from t")
    wait_for_row(primary, layout, f"select count(*) > {count} + 5 from t", "t")
    primary.must("systemctl", "stop", "writer")
    rows = re.findall(r"(?m)^[0-9]+$", primary.seen("/run/acknowledged").read_text())
    assert len(rows) > 10
    for machine in (primary, standby):
        wait_for_row(machine, layout, f"select count(*) from t where n in ({','.join(rows)})", str(len(rows)))


def count_starts(log: str, *machines: BootedMachine) -> list[int]:
    return [
        machine.seen(log).read_text().count("database system is ready to accept read-only")
        for machine in machines
    ]


def describe_machine(machine: BootedMachine, layout: Layout) -> tuple[str | None, ...]:
    """Return everything that a rollback must restore."""
    units = (
        f"systemctl cat {layout.unit}; systemctl is-active {layout.unit}; systemctl is-enabled {layout.unit}"
    )
    files = f"cat {layout.config}/*.conf {layout.data}/*.auto.conf; ls /var/lib/standfast/postgresql*"
    return machine.run("sh", "-c", f"{units}; {files}").stdout, query(machine, layout, SLOTS)


@contextmanager
def pause_adoption(primary: BootedMachine) -> Iterator[subprocess.Popen[str]]:
    """Yield the command while it stops the primary's unit, which ends when /run/continue exists."""
    words = (*primary.within, "sh", "-c", f"echo $$ >/run/adopt.pid; exec {ADOPT}")
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as command:
        try:
            paused = primary.seen("/run/paused")
            eventually(
                lambda: command.poll() is not None or paused.exists(), what="the stop", within_s=WAIT_S_MAX
            )
            assert command.poll() is None, command.communicate()[0]
            yield command
        finally:
            command.kill()


def check_rollback(primary: BootedMachine, standby: BootedMachine, layout: Layout) -> None:
    primary.write(f"/etc/systemd/system/{layout.unit}.d/pause.conf", PAUSE)
    shell(primary, "systemctl daemon-reload")
    before = [describe_machine(machine, layout) for machine in (primary, standby)]
    with pause_adoption(primary) as command:
        shell(primary, "kill -TERM $(cat /run/adopt.pid); touch /run/continue")
        output = command.communicate(timeout=WAIT_S_MAX)[0]
    assert "Rolling back" in output
    assert "incomplete" not in output
    assert [describe_machine(machine, layout) for machine in (primary, standby)] == before
    wait_for_row(primary, layout, SYNCHRONOUS, "vapp1")


def check_adopted(primary: BootedMachine, standby: BootedMachine, layout: Layout, *foreign: str) -> None:
    wait_for_status(primary, "Failover safe")
    assert query(primary, layout, "select pg_is_in_recovery()") == "f"
    assert standby.seen(f"{layout.data}/never-copied").exists()
    for machine, peer in ((primary, "vapp1"), (standby, "vapp2")):
        assert query(machine, layout, "show max_connections") == "77"
        slots = set((query(machine, layout, SLOTS) or "").split())
        assert slots - {*foreign} == {derive_standby_name(peer)}
    assert {*foreign} <= set((query(primary, layout, SLOTS) or "").split())


def create_standbys(primary: BootedMachine, standby: BootedMachine, debian: Layout) -> None:
    """Set up two standbys on vapp1: the synchronous one, and one that stays outside the cluster."""
    backup = f"{AS_POSTGRES} {BINDIR}/pg_basebackup -h vapp2 --no-sync -c fast -RC"
    for machine in (primary, standby):
        shell(
            machine,
            f"""{debian.install}; {debian.create}
            echo "pg_ctl_options = '-o --max_connections=77'" >{debian.config}/pg_ctl.conf
            echo 'host all,replication postgres samenet trust' >>{debian.config}/pg_hba.conf
            systemctl daemon-reload; systemctl enable postgresql""",
        )
    shell(
        primary,
        f"""echo "synchronous_standby_names = 'vapp1, reports'" >>{debian.config}/postgresql.conf
        systemctl start {debian.unit}""",
    )
    shell(
        standby,
        f"""{backup} -S reports -d application_name=reports -D /var/lib/postgresql/reports
        cd /var/lib/postgresql/reports; echo 'local all all peer' >pg_hba.conf; echo port=5433 >postgresql.conf
        systemd-run --unit=reports --uid=postgres {debian.bindir}/postgres -D $PWD
        rm -r {debian.data}; {backup} -S old -d application_name=vapp1 -D {debian.data}
        {AS_POSTGRES} touch {debian.data}/never-copied""",
    )
    assert "it is not running; start it" in shell(primary, f"! {ADOPT} {format_pairing(standby)} 2>&1")
    shell(standby, f"systemctl start {debian.unit}")
    wait_for_row(primary, debian, SYNCHRONOUS, "vapp1")


def check_refusals(primary: BootedMachine, standby: BootedMachine, layout: Layout) -> None:
    """Check that a paused replay and the missing library of another database's extension are refused."""
    name = "it's=odd"
    assert query(primary, layout, f'create database "{name}"') == ""
    assert query(primary, layout, "create extension hstore", "dbname='it\\'s=odd'") == ""
    library = query(primary, layout, "select setting || '/hstore.so' from pg_config where name = 'PKGLIBDIR'")
    shell(standby, f"mv {library} /run")
    assert query(standby, layout, "select pg_wal_replay_pause()") == ""
    refusal = shell(primary, f"! {ADOPT} 2>&1")
    assert "its replay is paused" in refusal
    assert f"the library {library} is missing" in refusal
    shell(standby, f"mv /run/hstore.so {library}")
    assert query(standby, layout, "select pg_wal_replay_resume()") == ""


def test_standby_keeps_its_data_after_a_rollback_and_a_second_attempt(debian: Layout, version: int) -> None:
    with open_cluster() as (primary, standby):
        create_standbys(primary, standby, debian)
        check_refusals(primary, standby, debian)
        start_writer(primary, debian)
        check_rollback(primary, standby, debian)
        log = f"/var/log/postgresql/postgresql-{version}-main.log"
        starts = count_starts(log, primary, standby)

        output = shell(primary, f"{ADOPT} 2>&1")

        print(output)
        assert re.search('let "reports" at .* commits no longer wait for it', output)
        assert "without a standby, writes block" in output
        check_adopted(primary, standby, debian, "reports")
        check_rows(primary, standby, debian)
        assert count_starts(log, primary, standby) == [count + 1 for count in starts]
        count = query(primary, debian, "select count(*) from t")
        eventually(
            lambda: query(standby, debian, "select count(*) from t", "-p5433") == count,
            what="the outside standby",
        )


def test_standby_keeps_its_data_after_a_power_loss(debian: Layout) -> None:
    with open_cluster() as (primary, standby):
        create_standbys(primary, standby, debian)
        primary.write(f"/etc/systemd/system/{debian.unit}.d/pause.conf", PAUSE)
        shell(primary, "systemctl daemon-reload")
        with pause_adoption(primary):
            primary.close()
            standby.close()
        for machine in (primary, standby):
            machine.power_on()
        wait_for_cluster(primary)

        assert "this command resumes it" in shell(primary, f"{ADOPT} 2>&1")

        check_adopted(primary, standby, debian, "reports")


def start_patroni(primary: BootedMachine, standby: BootedMachine) -> None:
    for machine in (primary, standby):
        machine.write("/etc/patroni.yml", PATRONI_CONFIG.replace("NODE", machine.name))
        machine.write("/etc/systemd/system/patroni.service", PATRONI_UNIT)
        shell(
            machine,
            f"mkdir /opt/patroni; mount --bind {install_patroni()} /opt/patroni; systemctl daemon-reload",
        )
    url = f"http://{primary.address}:2379"
    etcd = f"/opt/patroni/usr/bin/etcd --data-dir /run/etcd --listen-client-urls {url} --advertise-client-urls {url}"
    shell(primary, f"systemd-run --unit=etcd {etcd}; systemctl enable --now patroni")
    wait_for_row(primary, PATRONI, SLOTS, "barman")
    shell(standby, "systemctl enable --now patroni")
    wait_for_row(primary, PATRONI, SYNCHRONOUS, "vapp1")
    wait_for_row(standby, PATRONI, SLOTS, "barman vapp2")
    shell(standby, f"{AS_POSTGRES} touch {PATRONI.data}/never-copied")


def create_logical_slots(primary: BootedMachine, standby: BootedMachine, version: int) -> list[str]:
    """Create the slot "plain". If the version can, also create one that the standby copies, and return its name."""
    assert query(primary, PATRONI, "select pg_create_logical_replication_slot('plain', 'pgoutput')")
    if version < FAILOVER_SINCE:
        return []
    assert query(
        primary, PATRONI, "select pg_create_logical_replication_slot('capture', 'pgoutput', failover => true)"
    )

    def is_copied() -> bool:
        advance = (
            "select pg_log_standby_snapshot(), pg_replication_slot_advance('capture', pg_current_wal_lsn())"
        )
        assert query(primary, PATRONI, f"select pg_sleep(1); {advance}")
        return (
            query(standby, PATRONI, f"select pg_reload_conf(); {SLOTS} where synced and not temporary")
            == "t\ncapture"
        )

    eventually(is_copied, what="the copy of the slot", within_s=WAIT_S_MAX)
    return ["capture"]


def test_paused_patroni_is_replaced(version: int) -> None:
    with open_cluster() as (primary, standby):
        start_patroni(primary, standby)
        surviving = ["barman", *create_logical_slots(primary, standby, version)]
        start_writer(primary, PATRONI)
        refusal = shell(primary, f"! {ADOPT} {format_pairing(standby)} 2>&1")
        assert "Patroni is not paused; run: patronictl -c /etc/patroni.yml pause --wait" in refusal
        shell(primary, f"{PATRONICTL} pause --wait")
        log = f"{PATRONI.data}/log/server.log"
        starts = count_starts(log, primary, standby)
        plan = shell(primary, f"{ADOPT} --dry-run 2>&1")
        assert "add --health-port 8008" in plan
        assert re.findall(r"slot (\w+) will not survive a failover", plan) == ["plain"]
        assert re.findall("drop the old replication slots on (.*)", plan) == ["vapp2: vapp1", "vapp1: vapp2"]
        check_rollback(primary, standby, PATRONI)

        print(shell(primary, f"{ADOPT} --health-port 8008 2>&1"))

        check_adopted(primary, standby, PATRONI, "plain", *surviving)
        check_rows(primary, standby, PATRONI)
        assert count_starts(log, primary, standby) == [count + 1 for count in starts]
        for machine, role in ((primary, "primary"), (standby, "replica")):
            shell(
                machine, f"systemctl start patroni; curl --noproxy '*' -sf http://{machine.name}:8008/{role}"
            )
            assert machine.unit(PATRONI.unit, "ActiveState") == "inactive"
            assert machine.unit(PATRONI.unit, "UnitFileState") == "disabled"

        shell(primary, f"echo 'work_mem = 7MB' >>{PATRONI.data}/postgresql.base.conf")
        assert query(primary, PATRONI, "select pg_reload_conf()") == "t"
        wait_for_row(standby, PATRONI, "show work_mem", "7MB")
        shell(primary, "standfast service move postgresql vapp1 --force")  # it loses the slot "plain"
        wait_for_status(primary, "Failover safe")
        status = shell(primary, "standfast replica status")
        assert "restart pending" not in status
        assert query(standby, PATRONI, SLOTS) == " ".join((*surviving, derive_standby_name("vapp2")))
