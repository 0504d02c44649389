"""The manual's examples, with the unmodified agents pgsqlms (PAF) and pgsql and real PostgreSQL servers."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from tests.manual.pages import read_example
from tests.processes.agents.ocf_cluster import MARKS, OcfCluster, open_ocf_cluster

pytestmark = MARKS

BOOT = "install -d -o postgres -g postgres /run/postgresql"  # done by systemd-tmpfiles on a real node
PSQL = "timeout 60 /usr/lib/postgresql/15/bin/psql -XAtq -U postgres"
UNLOCK = "rm -f /var/lib/postgresql/tmp/PGSQL.lock"
ADDRESS = "10.1.4.150"


class Database:
    """The replicated database, and the number of rows that its client has committed."""

    def __init__(self, cluster: OcfCluster) -> None:
        self.cluster, self.rows = cluster, 0

    def query(self, host: str, sql: str) -> str | None:
        return self.cluster.try_run("core", f'PGCONNECT_TIMEOUT=5 {PSQL} -h {host} -c "{sql}"')

    def start(self, *nodes: str) -> None:
        for node in nodes or self.cluster.nodes:
            self.cluster.run(node, BOOT)
        self.cluster.start(*nodes)

    def copy_data(self, node: str, primary: str) -> None:
        self.cluster.run(node, f"PRIMARY={primary}", read_example("ocf-postgresql-copy"))

    def verify(self, primary: str, *, without: str = "") -> None:
        """Commit a row through the virtual IP, and wait until every standby has all rows and could take over."""
        cluster = self.cluster
        nodes = set(cluster.nodes) - {without}
        cluster.wait_for(lambda: cluster.find_primaries("db") == {primary}, f"the promotion of {primary}")
        cluster.wait_for(lambda: cluster.find_copies("db") == nodes, f"copies on {nodes}")
        streaming = "select count(*) from pg_stat_replication where state = 'streaming'"
        cluster.wait_for(lambda: self.query(ADDRESS, streaming) == str(len(nodes) - 1), "replication")
        assert self.query(ADDRESS, "insert into t default values; select count(*) from t") == str(
            self.rows + 1
        )
        self.rows += 1
        wanted = {node: f"{self.rows}|{'f' if node == primary else 't'}" for node in nodes}
        sql = "select count(*), pg_is_in_recovery() from t"
        cluster.wait_for(
            lambda: {node: self.query(node, sql) for node in nodes} == wanted, "all rows everywhere"
        )

    def switch_over(self, primary: str) -> str:
        target = self.wait_for_candidate(primary)
        self.cluster.run(primary, f"standfast service move primary:db {target}")
        return target

    def wait_until_rejected(self, node: str) -> None:
        """Wait until the start of a node's copy has failed, and the cluster has given up."""
        log, cluster = self.cluster.lab.place.log(node), self.cluster
        failure = f'agent.failed service=copy:db@{node} text="start on ocf.heartbeat'
        cluster.wait_for(lambda: failure in log.read_text(), "a failed start")
        idle = (f"copy:db@{node}", "stopped")
        cluster.wait_for(
            lambda: idle in {(one.name, one.state) for one in cluster.list_services()}, "the stop"
        )

    def wait_for_candidate(self, primary: str) -> str:
        """Wait until the agent has given a standby a promotion score, and return that node."""

        def find() -> str | None:
            for node in sorted(self.cluster.find_copies("db") - {primary}):
                score = (
                    self.cluster.try_run(primary, f"standfast node attribute get master-pg --node {node}")
                    or ""
                )
                if score.isdigit() and int(score) > 1:
                    return node
            return None

        return self.cluster.wait_for(find, "a promotable standby")


@contextmanager
def open_database(agent: str) -> Iterator[Database]:
    services = read_example(f"{agent}-clone").replace('"10s"', '"3s"').replace("vapp", "node") + read_example(
        "ocf-postgresql-address"
    )
    with open_ocf_cluster(services) as cluster:
        database = Database(cluster)
        for node in cluster.nodes:
            cluster.run(
                node,
                BOOT,
                "rm -rf /etc/postgresql/15 /var/lib/postgresql/15",  # in the node's overlay
                "pg_createcluster 15 main -o fsync=off -o ssl=off -o wal_retrieve_retry_interval=500 -- --no-sync",
                read_example("ocf-postgresql-prepare"),
                "echo 'host all postgres samenet trust' >>pg_hba.conf",
                "echo 'host replication repl fd00:10:1:4::/64 scram-sha-256' >>pg_hba.conf",
            )
        cluster.run("node1", "pg_ctlcluster 15 main start", read_example("ocf-postgresql-role"))
        assert database.query("node1", "create table t (id serial)") == ""
        for role in ("postgres", "repl"):  # another user of a node has no password
            assert (
                cluster.try_run("node2", f"psql -w 'host=node1 user={role} replication=1' -c IDENTIFY_SYSTEM")
                is None
            )
        for node in cluster.nodes[1:]:
            database.copy_data(node, "node1")
        cluster.run("node1", "pg_ctlcluster 15 main stop")
        yield database


@pytest.fixture
def paf() -> Iterator[Database]:
    with open_database("pgsqlms") as database:
        cluster = database.cluster
        subprocess.run(
            ["apt-get", "-qq", "download", "resource-agents-paf"], cwd=cluster.directory, check=True
        )
        for node in cluster.nodes:
            cluster.run(node, f"cd {cluster.directory}", read_example("paf-install").replace("vapp", "node"))
        database.start()
        database.verify("node1")
        yield database


@pytest.fixture
def pgsql() -> Iterator[Database]:
    with open_database("pgsql") as database:
        database.start()
        database.verify(database.cluster.wait_for_primary("db"))
        yield database


def test_paf_switchover_and_cold_start(paf: Database) -> None:
    primary = paf.switch_over("node1")
    paf.verify(primary)
    paf.cluster.run("node1", "clusvcadm -d db")
    paf.cluster.power_cycle()
    paf.start()
    paf.cluster.wait_for(lambda: paf.cluster.try_run("node1", "clusvcadm -e db") is not None, "the start")
    paf.verify(primary)


@pytest.mark.parametrize("agent", ["paf", "pgsql"])
def test_node_loss_and_rebuild(agent: str, request: pytest.FixtureRequest) -> None:
    database = request.getfixturevalue(agent)
    cluster = database.cluster
    lost = cluster.wait_for_primary("db")
    database.wait_for_candidate(lost)
    cluster.crash(lost)
    primary = cluster.wait_for_primary("db", other_than=lost)
    database.verify(primary, without=lost)
    database.start(lost)  # with its old data, which the agent rejects
    database.wait_until_rejected(lost)
    database.verify(primary, without=lost)
    cluster.run(lost, f"clusvcadm -d copy:db@{lost}")
    database.copy_data(lost, primary)
    cluster.run(lost, UNLOCK, f"clusvcadm -e copy:db@{lost}")
    database.verify(primary)


@pytest.mark.parametrize("node", ["node1", "node3"], ids=["primary", "standby"])
def test_paf_recovers_a_crashed_server_in_place(paf: Database, node: str) -> None:
    paf.wait_for_candidate("node1")
    paf.cluster.run(node, "su postgres -c '/usr/lib/postgresql/15/bin/pg_ctl -D ~/15/main -m immediate stop'")
    paf.cluster.wait_for(lambda: node not in paf.cluster.find_copies("db"), "the failure")
    paf.verify("node1")


def test_paf_primary_survives_a_daemon_restart(paf: Database) -> None:
    started = paf.query(ADDRESS, "select pg_postmaster_start_time()")
    paf.cluster.run("node1", "standfast node restart-daemon")
    paf.verify("node1")
    assert paf.query(ADDRESS, "select pg_postmaster_start_time()") == started


def test_status_reports_standbys_that_do_not_replicate(paf: Database) -> None:
    cluster = paf.cluster

    def is_reported() -> bool:
        return "no failover is possible" in cluster.run("node1", "standfast status || true")

    def alter_standbys(change: str) -> None:
        for node in ("node2", "node3"):
            assert paf.query(node, f"alter system {change.format(node=node)}") == ""
            assert paf.query(node, "select pg_reload_conf()") == "t"

    alter_standbys("set primary_conninfo = 'host=/nonexistent application_name={node}'")
    cluster.wait_for(is_reported, "the problem")
    print(cluster.run("node1", "standfast status || true", "standfast node attribute list"))
    alter_standbys("reset primary_conninfo")
    cluster.wait_for(lambda: not is_reported(), "the end of the problem")
    paf.verify("node1")


def test_paf_after_a_power_failure(paf: Database) -> None:
    paf.wait_for_candidate("node1")
    paf.cluster.power_cycle()
    paf.start()
    for node in paf.cluster.nodes:
        paf.wait_until_rejected(node)
    paf.cluster.run("node1", "clusvcadm -d db")
    for node in paf.cluster.nodes:
        paf.cluster.run(node, "pg_ctlcluster 15 main start", "pg_ctlcluster 15 main stop")
    paf.cluster.run("node1", read_example("paf-resume"))
    paf.verify("node1")


def test_pgsql_switchover_and_power_failure(pgsql: Database) -> None:
    cluster = pgsql.cluster
    old = cluster.wait_for_primary("db")
    primary = pgsql.switch_over(old)
    pgsql.wait_until_rejected(old)
    pgsql.verify(primary, without=old)
    cluster.run(old, UNLOCK, f"clusvcadm -e copy:db@{old}")
    pgsql.verify(primary)
    pgsql.wait_for_candidate(primary)
    cluster.power_cycle()
    cluster.run(primary, UNLOCK)
    pgsql.start()
    pgsql.verify(cluster.wait_for_primary("db"))
