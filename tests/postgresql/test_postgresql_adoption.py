"""`standfast service adopt postgresql --replicas` in the lab: what it refuses, and its options."""

import json
import re
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.processes.agents.ocf_cluster import MARKS, WAIT_S_MAX, OcfCluster
from tests.support.lab_logs import report_lab_logs

from standfast.lab import postgresql
from standfast.lab.client_protocol import DaemonAction
from standfast.lab.cluster import Lab, LabOptions, wait_until_ready

pytestmark = MARKS

ADDRESS, READ_ADDRESS = "10.1.4.150", "10.1.4.151"
ADOPT = "standfast service adopt postgresql --replicas vapp2"
VERSION = postgresql.find_version()  # the lab runs the newest one that is installed
BINDIR, PARENT = f"/usr/lib/postgresql/{VERSION}/bin", f"/var/lib/postgresql/{VERSION}"
CONFIG, CONTROL = f"/etc/postgresql/{VERSION}/main", f"pg_ctlcluster {VERSION} main"
DATA = f"{PARENT}/main"
SQL = "runuser -u postgres -- psql -XAtq -c"
SNAPSHOT = (
    f"cat /etc/cluster/cluster.conf {CONFIG}/*.conf; ls {PARENT} /var/lib/standfast/postgresql* 2>&1 || true; "
    f"head -1 {DATA}/postmaster.pid || true"
)
SET_ASIDE = f"{CONTROL} stop; mv {DATA} {DATA}.kept"
PUT_BACK = f"rm -rf {DATA}; mv {DATA}.kept {DATA}; {CONTROL} start"
ADD_LARGE_OBJECT = "select lo_from_bytea(1, int4send(1))"
# Each has the node, a script that causes the problem, one that removes it, and the message.
PROBLEMS = {
    "fsync": (
        "vapp1",
        f"echo fsync=off >{CONFIG}/conf.d/a.conf; {CONTROL} reload",
        f"rm {CONFIG}/conf.d/a.conf; {CONTROL} reload",
        "fsync is off",
    ),
    "version of the programs": (
        "vapp2",
        (
            "printf '#!/bin/sh\\necho \"postgres (PostgreSQL) 14.4\"' >/run/postgres; chmod +x /run/postgres; "
            f"mount --bind /run/postgres {BINDIR}/postgres"
        ),
        f"umount {BINDIR}/postgres",
        rf"is postgres \(PostgreSQL\) 14.4; install PostgreSQL {VERSION}",
    ),
    "missing programs": (
        "vapp2",
        f"mount -t tmpfs tmpfs {BINDIR}",
        f"umount {BINDIR}",
        "is missing; install",
    ),
    "version of the data": (
        "vapp2",
        f"{SET_ASIDE}; cp -a {DATA}.kept {DATA}; echo 14 >{DATA}/PG_VERSION",
        PUT_BACK,
        "holds a database of PostgreSQL 14",
    ),
    "system identifier": (
        "vapp2",
        f"{SET_ASIDE}; cp -a {DATA}.kept {DATA}; {CONTROL} start; {SQL} 'create table mine ()'",
        f"{CONTROL} stop; {PUT_BACK}",
        r"holds another database \(system identifier \d+, not \d+\)",
    ),
    "crashed database": (
        "vapp2",
        f"{SET_ASIDE}; cp -a {DATA}.kept {DATA}; {CONTROL} start; {CONTROL} stop -m immediate",
        PUT_BACK,
        "holds another database",
    ),
    "large object": (
        "vapp2",
        f"{SET_ASIDE}; cp -a {DATA}.kept {DATA}; {CONTROL} start; {SQL} '{ADD_LARGE_OBJECT}'",
        f"{CONTROL} stop; {PUT_BACK}",
        "holds another database",
    ),
    "unknown files": (
        "vapp2",
        f"{SET_ASIDE}; install -d -o postgres {DATA}; touch {DATA}/.notes",
        PUT_BACK,
        "is not empty: it holds unknown files",
    ),
    "space": (
        "vapp2",
        f"{CONTROL} stop; mount -t tmpfs -o size=1M,mode=777 tmpfs {PARENT}",
        f"umount {PARENT}; {CONTROL} start",
        r"has 1 MiB free, but the copy needs \d+ MiB",
    ),
    "unused database on a mount point": (
        "vapp2",
        f"mount --bind {DATA} {DATA}",
        f"umount --lazy {DATA}",
        "holds an unused database, but cannot be renamed",
    ),
    "link to a directory of root": (
        "vapp2",
        f"mkdir /run/protected; cd /etc/postgresql; mv {VERSION} kept; ln -s /run/protected {VERSION}",
        f"cd /etc/postgresql; rm {VERSION}; mv kept {VERSION}; rmdir /run/protected",
        f'"postgres" cannot write to {CONFIG}',
    ),
}


@contextmanager
def open_lab(count: int, edit: Callable[[str], str] = str) -> Iterator[OcfCluster]:
    """Yield the nodes of `standfast lab up --postgres`, with an edited cluster.conf."""
    with tempfile.TemporaryDirectory(prefix="sf-pg-", dir="/dev/shm") as directory:
        options = LabOptions(
            directory=Path(directory, "lab"), nodes=count, start_daemons=False, postgresql=True
        )
        with Lab.up(options) as lab, report_lab_logs(options.directory):
            names = [machine.name for machine in lab.layout().machines]
            postgresql.create_servers(lab)
            for name in names:
                (path := lab.place.cluster_conf(name)).write_text(edit(path.read_text()))
                lab.operate_daemon(name, DaemonAction.START)
            assert not wait_until_ready(lab, WAIT_S_MAX)
            yield OcfCluster(lab, Path(directory), names)


def read_refusal(cluster: OcfCluster, command: str = ADOPT) -> str:
    """Return the error of a command that must fail without changing anything."""

    def take_snapshot() -> list[str]:
        return [cluster.lab.node(node).run(["sh", "-c", SNAPSHOT]).stdout for node in cluster.nodes]

    before = take_snapshot()
    result = json.loads(cluster.run("vapp1", f"! {command} --yes --json"))
    assert not result["changed"]
    assert take_snapshot() == before
    return result["error"]


@pytest.fixture(name="cluster", scope="class")
def open_shared_lab() -> Iterator[OcfCluster]:
    with open_lab(2) as cluster:
        yield cluster


class TestRefusals:
    @pytest.mark.parametrize("name", PROBLEMS)
    def test_unfit_node_is_refused(self, cluster: OcfCluster, name: str) -> None:
        node, cause, remove, message = PROBLEMS[name]
        cluster.run(node, cause)
        try:
            assert re.search(f"{node}: .*{message}", read_refusal(cluster), re.DOTALL)
        finally:
            cluster.run(node, remove)

    @pytest.mark.parametrize(
        ("options", "message"),
        [
            (f"--address {ADDRESS} --read-address {ADDRESS}", ADDRESS),
            ("--address 10.1.4.202", "is the address of vapp2"),
            ("--health-port http", "port"),
            ("--health-port 5432", "itself uses port 5432"),
            ("--data /srv", "no PostgreSQL server is running in /srv"),
        ],
    )
    def test_bad_option_is_refused(self, cluster: OcfCluster, options: str, message: str) -> None:
        assert message in read_refusal(cluster, f"{ADOPT} {options}")

    @pytest.mark.parametrize(("node", "other", "expect"), [("vapp1", "vapp2", "!"), ("vapp2", "vapp1", "")])
    def test_blocked_port_is_refused_on_the_primary_and_a_warning_elsewhere(
        self, cluster: OcfCluster, node: str, other: str, expect: str
    ) -> None:
        chain = "chain input { type filter hook input priority 0; tcp dport 5432 reject; }"
        cluster.run(node, f"nft 'table inet filter {{ {chain}; }}'")
        try:
            output = cluster.run("vapp1", f"{expect} {ADOPT} --dry-run 2>&1")
            (command,) = re.findall(
                f"{node}: port 5432/tcp cannot be reached from {other}; .*there: (.*)", output
            )
            cluster.run(node, command)
            assert "5432/tcp" not in cluster.run("vapp1", f"{ADOPT} --dry-run 2>&1")
        finally:
            cluster.run(node, "nft delete table inet filter")

    def test_drained_node_is_refused(self, cluster: OcfCluster) -> None:
        cluster.run("vapp1", "standfast node standby vapp1 --yes")
        try:
            assert "vapp1 is in standby" in read_refusal(cluster)
        finally:
            cluster.run("vapp1", "standfast node unstandby vapp1 --yes")

    def test_program_of_an_ordinary_user_is_not_taken_for_the_server(self, cluster: OcfCluster) -> None:
        script = (
            "cp /bin/sleep postgres; printf '%s\\n\\n\\n5433\\n.\\n' $$ >postmaster.pid; exec ./postgres 600"
        )
        cluster.lab.node("vapp1").run(["tee", "/run/script"], text=script)
        cluster.run(
            "vapp1",
            "install -d -o nobody /run/own; cd /run/own",
            "setsid runuser -u nobody sh /run/script >/dev/null 2>&1 </dev/null &",
        )
        is_running = "grep -x postgres /proc/$(head -1 /run/own/postmaster.pid)/comm"
        cluster.wait_for(lambda: cluster.try_run("vapp1", is_running), "the program")
        assert f"copy {DATA} " in cluster.run("vapp1", f"{ADOPT} --dry-run")
        cluster.run("vapp1", f"{CONTROL} stop")
        try:
            assert re.search('root did not install.*/run/own.*"nobody"', read_refusal(cluster), re.DOTALL)
        finally:
            cluster.run("vapp1", f"{CONTROL} start")


def test_fencing_that_only_cuts_off_storage_is_refused() -> None:
    def use_fence_scsi(text: str) -> str:
        return re.sub('agent="fence_lab" ipaddr="[^"]*"', 'agent="fence_scsi" devices="/dev/absent"', text)

    with open_lab(2, use_fence_scsi) as cluster:
        assert "only cuts off shared storage" in read_refusal(cluster)


def find_server(cluster: OcfCluster, address: str) -> str | None:
    """Return the node that answers at an address, followed by whether it is a standby."""
    sql = "select rtrim(pg_read_file('/etc/hostname'), chr(10)), pg_is_in_recovery()"
    return cluster.try_run("core", f'psql -XAt "host={address} user=postgres connect_timeout=5" -c "{sql}"')


def test_read_address_follows_the_standby_and_falls_back_to_the_primary() -> None:
    with open_lab(2, lambda text: text.replace(' port="', ' action="off" port="')) as cluster:

        def wait_for_servers(writable: str, readable: str) -> None:
            cluster.wait_for(lambda: find_server(cluster, ADDRESS) == writable, f"writes on {writable}")
            cluster.wait_for(lambda: find_server(cluster, READ_ADDRESS) == readable, f"reads on {readable}")

        cluster.run("vapp2", f"{SQL} analyze")  # as autovacuum does in an unused database
        adopt = f"{ADOPT} --address {ADDRESS} --read-address {READ_ADDRESS} --yes"
        assert f"rename it to {DATA}.unused on vapp2" in cluster.run("vapp1", adopt)
        assert (find_server(cluster, ADDRESS), find_server(cluster, READ_ADDRESS)) == ("vapp1|f", "vapp2|t")
        cluster.run("vapp2", f"test -f {DATA}.unused/PG_VERSION")
        assert 'tcp="5432"' in cluster.run("vapp1", "standfast config show")
        assert "Nothing was changed" in cluster.run("vapp1", adopt)
        assert "different settings" in read_refusal(cluster, f"{ADOPT} --address 10.1.4.152")

        cluster.run("vapp1", "standfast service move postgresql vapp2")
        wait_for_servers("vapp2|f", "vapp1|t")
        cluster.wait_for(
            lambda: "Failover safe" in cluster.run("vapp1", "standfast replica status"), "the standby"
        )
        cluster.lab.kill("vapp2")
        wait_for_servers("vapp1|f", "vapp1|f")
        cluster.lab.power_on("vapp2")
        cluster.lab.operate_daemon("vapp2", DaemonAction.START)
        wait_for_servers("vapp1|f", "vapp2|t")


def test_tablespace_wal_directory_and_mount_point_are_copied() -> None:
    with open_lab(2) as cluster:
        wal, space = f"{PARENT}/wal", f"{PARENT}/space"
        cluster.run(
            "vapp1",
            f"{CONTROL} stop; mv {DATA}/pg_wal {wal}; ln -s {wal} {DATA}/pg_wal",
            f"{CONTROL} start; install -d -o postgres {space}",
            f"{SQL} \"create tablespace s location '{space}'\" -c 'create table t tablespace s as select 7'",
        )
        cluster.run(
            "vapp2",
            f"{CONTROL} stop; mount -t tmpfs -o mode=700,uid=$(id -u postgres) tmpfs {DATA}",
            f"mkdir {DATA}/lost+found {space}; install -d -o postgres -m 700 {wal}; touch {wal}/other",
        )
        refusal = read_refusal(cluster)
        assert f"{wal} holds the WAL of other data" in refusal
        assert f'"postgres" cannot use {space}' in refusal

        cluster.run("vapp2", f"rm {wal}/other; rmdir {space}")
        cluster.run("vapp1", f"{ADOPT} --yes")
        assert cluster.run("vapp2", f"{SQL} 'table t'; readlink -f {DATA}/pg_wal") == f"7\n{wal}"


def test_repeating_the_command_changes_the_policy_and_adds_health_checks() -> None:
    with open_lab(2) as cluster:
        waits_for = f"{SQL} 'show synchronous_standby_names'"
        output = cluster.run("vapp1", f"{ADOPT} --replication async --yes")
        assert "a failover would lose the writes that no standby has received" in output
        assert cluster.run("vapp1", waits_for) == ""
        pid = cluster.run("vapp1", f"head -1 {DATA}/postmaster.pid")

        output = cluster.run("vapp1", f"{ADOPT} --replication strict --yes")
        assert "a failover would lose no acknowledged write" in output
        assert "policy strict" in cluster.run("vapp1", "standfast replica status")
        assert "vapp2" in cluster.run("vapp1", waits_for)
        assert cluster.run("vapp1", f"head -1 {DATA}/postmaster.pid") == pid

        assert "restart PostgreSQL" not in cluster.run("vapp1", f"{ADOPT} --health-port 8008 --yes")
        check = "curl --noproxy '*' -sf http://vapp2:8008/health"
        cluster.wait_for(lambda: cluster.try_run("core", check), "the health check")
        assert cluster.run("vapp1", f"head -1 {DATA}/postmaster.pid") == pid


@pytest.mark.long
def test_former_secondary_that_has_run_as_a_single_server_can_be_adopted() -> None:
    with open_lab(2) as cluster:
        cluster.run("vapp1", f"{ADOPT} --yes", "standfast service delete postgresql --cascade --yes --wait")
        cluster.run("vapp2", f"sed -i '/managed by Standfast/d' {CONFIG}/pg_hba.conf {CONFIG}/pg_ident.conf")
        cluster.run(
            "vapp2", f"rm {DATA}/standby.signal", f"{CONTROL} start", f"{SQL} 'create table later ()'"
        )
        cluster.run("vapp1", f"mv {DATA} {DATA}.old")
        code = json.loads(cluster.run("vapp1", "standfast node pair --json"))["code"]
        output = cluster.run(
            "vapp2", f"standfast service adopt postgresql --replicas vapp1 --pair vapp1={code} --yes"
        )
        assert "a failover would lose no acknowledged write" in output
        assert cluster.run("vapp1", f"{SQL} 'select count(*) from later'") == "0"
