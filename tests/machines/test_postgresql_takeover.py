"""Adoption of a primary that has standbys, with and without Patroni, on booted machines under a writing client.

The primary is on vapp2, because vapp1 would win an election between equal copies.
"""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from bench.managers.databases import install_patroni
from msgspec.structs import replace
from tests.contract.agents.postgresql_copies import BINDIR
from tests.corosync.booted import CONF, BootedMachine, eventually, two_machines
from tests.machines.test_postgresql_units import DEBIAN, Layout, query, shell, wait_for_status
from tests.processes.agents.ocf_cluster import MARKS, WAIT_S_MAX

from standfast.wire.postgresql_names import derive_standby_name

pytestmark = MARKS

ADOPT = "standfast service adopt postgresql --replicas vapp1 --yes"
AS_POSTGRES = "runuser -u postgres --"
SLOTS = "select string_agg(slot_name, ' ' order by slot_name) from pg_replication_slots"
SYNCHRONOUS = "select application_name from pg_stat_replication where sync_state in ('sync', 'quorum')"
PAUSE = "[Service]\nExecStopPost=sh -c 'until [ -e /run/continue ]; do sleep 0.2; done'\n"
WRITER = r"""while sleep 0.3; do
    printf '%s\n' 'insert into t default values returning n \watch 0.1' |
        psql -XAtqw -vON_ERROR_STOP=1 -h vapp2 -U postgres >>/run/acknowledged
done"""
PATRONI = replace(
    DEBIAN,
    unit="patroni.service",
    bindir=BINDIR,
    data="/var/lib/postgresql/shop",
    config="/var/lib/postgresql/shop",
)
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
    postgresql:
      parameters:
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
    eventually("the cluster", lambda: machine.run(*show).stdout.count("rgmanager") == 2, WAIT_S_MAX)


def wait_for_row(machine: BootedMachine, layout: Layout, sql: str, row: str) -> None:
    script = f'until [ "$({AS_POSTGRES} {layout.bindir}/psql -XAtqwc "$1")" = "$2" ]; do sleep 1; done'
    machine.must("sh", "-c", script, "sh", sql, row, timeout_s=WAIT_S_MAX)


def format_pairing(standby: BootedMachine) -> str:
    return f"--pair vapp1={json.loads(standby.must('standfast', 'pair', '--json'))['code']}"


def start_writer(primary: BootedMachine, layout: Layout) -> None:
    assert query(primary, layout, "create table t (n serial)") == ""
    primary.must("systemd-run", "--unit=writer", "sh", "-c", WRITER)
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
def pause_adoption(primary: BootedMachine, layout: Layout) -> Iterator[subprocess.Popen[str]]:
    """Yield the command while it stops the primary's unit, which ends when /run/continue exists."""
    words = (*primary.within, "sh", "-c", f"echo $$ >/run/adopt.pid; exec {ADOPT}")
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as command:
        eventually(
            "the stop",
            lambda: command.poll() is not None or primary.unit(layout.unit, "SubState") == "stop-post",
            WAIT_S_MAX,
        )
        assert command.poll() is None, command.communicate()[0]
        yield command


def check_rollback(primary: BootedMachine, standby: BootedMachine, layout: Layout) -> None:
    primary.write(f"/etc/systemd/system/{layout.unit}.d/pause.conf", PAUSE)
    shell(primary, "systemctl daemon-reload")
    before = [describe_machine(machine, layout) for machine in (primary, standby)]
    with pause_adoption(primary, layout) as command:
        shell(primary, "kill -TERM $(cat /run/adopt.pid); touch /run/continue")
        output = command.communicate(timeout=WAIT_S_MAX)[0]
    assert "Rolling back" in output
    assert "incomplete" not in output
    assert [describe_machine(machine, layout) for machine in (primary, standby)] == before
    wait_for_row(primary, layout, SYNCHRONOUS, "vapp1")


def check_adopted(primary: BootedMachine, standby: BootedMachine, layout: Layout, foreign_slot: str) -> None:
    wait_for_status(primary, "Failover safe")
    assert query(primary, layout, "select pg_is_in_recovery()") == "f"
    assert standby.seen(f"{layout.data}/never-copied").exists()
    for machine, peer in ((primary, "vapp1"), (standby, "vapp2")):
        assert query(machine, layout, "show max_connections") == "77"
        slots = set((query(machine, layout, SLOTS) or "").split())
        assert slots - {foreign_slot} == {derive_standby_name(peer)}
    assert foreign_slot in (query(primary, layout, SLOTS) or "")


def create_standbys(primary: BootedMachine, standby: BootedMachine) -> None:
    """Set up two standbys on vapp1: the synchronous one, and one that stays outside the cluster."""
    backup = f"{AS_POSTGRES} pg_basebackup -h vapp2 --no-sync -c fast -RC"
    for machine in (primary, standby):
        shell(
            machine,
            f"""pg_createcluster 15 main --locale C -o listen_addresses=* -- --no-sync --wal-segsize=1
            echo "pg_ctl_options = '-o --max_connections=77'" >{DEBIAN.config}/pg_ctl.conf
            echo 'host all,replication postgres samenet trust' >>{DEBIAN.config}/pg_hba.conf
            systemctl daemon-reload; systemctl enable postgresql""",
        )
    shell(
        primary,
        f"""echo "synchronous_standby_names = 'vapp1, reports'" >>{DEBIAN.config}/postgresql.conf
        systemctl start {DEBIAN.unit}""",
    )
    shell(
        standby,
        f"""{backup} -S reports -d application_name=reports -D /var/lib/postgresql/reports
        cd /var/lib/postgresql/reports; echo 'local all all peer' >pg_hba.conf; echo port=5433 >postgresql.conf
        systemd-run --unit=reports --uid=postgres {DEBIAN.bindir}/postgres -D $PWD
        rm -r {DEBIAN.data}; {backup} -S old -d application_name=vapp1 -D {DEBIAN.data}
        {AS_POSTGRES} touch {DEBIAN.data}/never-copied""",
    )
    assert "it is not running; start it" in shell(primary, f"! {ADOPT} {format_pairing(standby)} 2>&1")
    shell(standby, f"systemctl start {DEBIAN.unit}")
    wait_for_row(primary, DEBIAN, SYNCHRONOUS, "vapp1")


def test_standby_keeps_its_data_after_a_rollback_and_a_second_attempt() -> None:
    with open_cluster() as (primary, standby):
        create_standbys(primary, standby)
        start_writer(primary, DEBIAN)
        check_rollback(primary, standby, DEBIAN)
        log = "/var/log/postgresql/postgresql-15-main.log"
        starts = count_starts(log, primary, standby)

        output = shell(primary, f"{ADOPT} 2>&1")

        print(output)
        assert re.search('let "reports" at .* commits no longer wait for it', output)
        assert "without a standby, writes block" in output
        check_adopted(primary, standby, DEBIAN, "reports")
        check_rows(primary, standby, DEBIAN)
        assert count_starts(log, primary, standby) == [count + 1 for count in starts]
        count = query(primary, DEBIAN, "select count(*) from t")
        eventually(
            "the outside standby", lambda: query(standby, DEBIAN, "select count(*) from t", "-p5433") == count
        )


def test_standby_keeps_its_data_after_a_power_loss() -> None:
    with open_cluster() as (primary, standby):
        create_standbys(primary, standby)
        primary.write(f"/etc/systemd/system/{DEBIAN.unit}.d/pause.conf", PAUSE)
        shell(primary, "systemctl daemon-reload")
        with pause_adoption(primary, DEBIAN):
            primary.close()
            standby.close()
        for machine in (primary, standby):
            machine.power_on()
        wait_for_cluster(primary)

        assert "this command resumes it" in shell(primary, f"{ADOPT} 2>&1")

        check_adopted(primary, standby, DEBIAN, "reports")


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


def test_paused_patroni_is_replaced() -> None:
    with open_cluster() as (primary, standby):
        start_patroni(primary, standby)
        start_writer(primary, PATRONI)
        refusal = shell(primary, f"! {ADOPT} {format_pairing(standby)} 2>&1")
        assert "Patroni is not paused; run: patronictl -c /etc/patroni.yml pause --wait" in refusal
        shell(primary, f"{PATRONICTL} pause --wait")
        log = f"{PATRONI.data}/log/server.log"
        starts = count_starts(log, primary, standby)
        assert "add --health-port 8008" in shell(primary, f"{ADOPT} --dry-run 2>&1")
        check_rollback(primary, standby, PATRONI)

        print(shell(primary, f"{ADOPT} --health-port 8008 2>&1"))

        check_adopted(primary, standby, PATRONI, "barman")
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
        shell(primary, "standfast service move postgresql vapp1")
        wait_for_status(primary, "Failover safe")
        status = shell(primary, "standfast replica status")
        assert "restart pending" not in status
