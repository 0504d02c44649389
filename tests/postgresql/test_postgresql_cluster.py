"""Replicated PostgreSQL on Debian's layout under real daemons, with a client that writes numbered rows."""

import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from tests.manual.pages import read_example
from tests.processes.agents.ocf_cluster import MARKS, OcfCluster, open_ocf_cluster
from tests.support.distribution import POSTGRESQL_BINDIR, POSTGRESQL_VERSION

pytestmark = MARKS

EXAMPLE = read_example("postgresql-services")
ADDRESS = "10.1.4.150"
DATA, CONFIG = f"/var/lib/postgresql/{POSTGRESQL_VERSION}/main", f"/etc/postgresql/{POSTGRESQL_VERSION}/main"
CONNINFO = "user=postgres sslmode=disable connect_timeout=15 keepalives_idle=3 keepalives_interval=1 tcp_user_timeout=5000"
PSQL = f"{POSTGRESQL_BINDIR}/psql -XAtq -d '{CONNINFO}'"


class Database:
    """The cluster and its client."""

    def __init__(self, cluster: OcfCluster) -> None:
        self.cluster, self.log = cluster, cluster.directory / "acknowledged"

    def query(self, host: str, sql: str) -> str | None:
        return self.cluster.try_run("core", f'{PSQL} -h {host} -c "{sql}"')

    def start_writer(self) -> None:
        self.cluster.wait_for(
            lambda: self.query(ADDRESS, "create table if not exists t (n int)") is not None, "the virtual IP"
        )
        loop = f'while ((++n)); do {PSQL} -h {ADDRESS} -c "insert into t values ($n)" && echo $n; sleep 0.3; done'
        self.cluster.run(
            "core",
            f"touch {self.log}",
            f"setsid bash -c {shlex.quote(loop)} >>{self.log} 2>/dev/null </dev/null &",
        )

    def wait_for_status(self, node: str, pattern: str) -> None:
        seen = set()

        def matches() -> object:
            text = self.cluster.try_run(node, "sleep 1; standfast replica status") or ""
            if (summary := re.sub(r"[0-9A-F ,]", "", text)) not in seen:
                seen.add(summary)
                print(text, flush=True)
            return re.search(pattern, text, re.DOTALL)

        self.cluster.wait_for(matches, pattern)

    def wait_until_safe(self, node: str, standbys: int = 1) -> None:
        self.wait_for_status(node, "sync standby +streaming.*" * standbys + "Failover safe")

    def verify(self) -> str:
        """Wait for new rows, check that none is missing and that one server is writable, and return its node."""
        count = len(self.log.read_text().split())
        self.cluster.wait_for(lambda: len(self.log.read_text().split()) > count + 2, "new rows")
        acknowledged = set(self.log.read_text().split())
        assert acknowledged <= set(
            self.cluster.wait_for(lambda: self.query(ADDRESS, "table t"), "the rows").split()
        )
        (primary,) = (
            node for node in self.cluster.nodes if self.query(node, "select pg_is_in_recovery()") == "f"
        )
        print(f"{len(acknowledged)} rows on {primary}", flush=True)
        return primary

    def check_health(self, node: str, *paths: str) -> list[int]:
        curl = "curl --noproxy '*' -so /dev/null -w '%{http_code}' -X OPTIONS"
        return [int(self.cluster.run("core", f"{curl} 'http://{node}:8008{path}'")) for path in paths]


@contextmanager
def open_database(
    services: str, count: int, *, agents: bool = False, in_memory: bool = True
) -> Iterator[Database]:
    """Yield nodes of which only the first has a database."""
    with open_ocf_cluster(services, count, in_memory=in_memory, agents=agents) as cluster:
        for node in cluster.nodes:
            cluster.run(
                node,
                f"rm -rf {DATA} {CONFIG}",
                f"install -d -o postgres /run/postgresql /{{etc,var/lib}}/postgresql/{POSTGRESQL_VERSION}",
            )
        cluster.run(
            "node1",
            f"pg_createcluster {POSTGRESQL_VERSION} main --locale C -o max_connections=120 "
            "-o shared_buffers=8MB -- -N --wal-segsize=1",
            f"echo 'host all postgres samenet trust' >>{CONFIG}/pg_hba.conf",
        )
        try:
            yield Database(cluster)
        finally:
            for node in cluster.nodes:
                for log in cluster.lab.place.get_machine_root(node).rglob("postgresql-*-main.log"):
                    print(
                        node,
                        *[one for one in log.read_text().splitlines() if "waiting for WAL" not in one][-30:],
                        sep="\n",
                    )


def test_two_nodes_survive_switchover_crash_node_loss_and_cold_start() -> None:
    with open_database(EXAMPLE, 2) as database:
        cluster = database.cluster
        cluster.start()
        database.start_writer()
        database.wait_until_safe("node1")
        assert database.verify() == "node1"
        paths = ("/primary", "/replica?lag=16MB", "/sync", "/read-only")
        assert database.check_health("node1", *paths) == [200, 503, 503, 200]
        cluster.wait_for(
            lambda: database.check_health("node2", *paths) == [503, 200, 200, 200], "the health checks"
        )

        reload = "standfast service reload db 2>&1"
        cluster.run("node1", f"echo 'work_mem = much' >>{CONFIG}/postgresql.conf")
        assert re.search(
            r"(?s)node1 failed to reload: .*work_mem.*node2 was not reloaded",
            cluster.run("node2", f"! {reload}"),
        )
        cluster.run("node1", f"sed -i 's/= much/= 7MB/' {CONFIG}/postgresql.conf")
        assert cluster.run("node2", reload).count("is reloaded") == 2
        cluster.run("node2", f"grep -q 7MB {CONFIG}/postgresql.conf")
        cluster.wait_for(lambda: database.query("node2", "show work_mem") == "7MB", "the new setting")

        cluster.run("node1", "standfast service move db node2")
        assert database.verify() == "node2"
        database.wait_until_safe("node1")

        cluster.run("node2", f"kill -KILL $(head -1 {DATA}/postmaster.pid)")
        lost = database.verify()
        (survivor,) = set(cluster.nodes) - {lost}
        database.wait_until_safe(survivor)

        cluster.crash(lost)
        assert database.verify() == survivor
        assert cluster.try_run(survivor, f"standfast service move db {lost}") is None

        # After a cold start, the outdated copy must wait until the other one can start.
        cluster.power_cycle()
        cluster.run(survivor, f"mv {DATA}/PG_VERSION /root")
        cluster.start()
        database.wait_for_status(lost, f"{lost} +[a-z ]*standby +[0-9].*No primary: [^\n]*{survivor}")
        assert database.query(lost, "select pg_is_in_recovery()") == "t"
        cluster.run(survivor, f"mv /root/PG_VERSION {DATA}", "standfast service cleanup db")
        assert database.verify() == survivor
        database.wait_until_safe(survivor)


def test_running_server_is_adopted_on_three_nodes_and_fails_over() -> None:
    with open_database("", 3) as database:
        cluster, key = database.cluster, database.cluster.directory / "key"
        cluster.run(
            "node1",
            f"ssh-keygen -qt ed25519 -N '' -f {key}",
            f"pg_ctlcluster {POSTGRESQL_VERSION} main start",
        )
        options = f"IdentityFile {key}\nStrictHostKeyChecking accept-new\nUserKnownHostsFile {key}.hosts"
        cluster.run("node1", f"echo '{options}' >/etc/ssh/ssh_config")
        for node in cluster.nodes[1:]:
            sshd = f'/sbin/sshd -f /dev/null -h {key} -oAuthorizedKeysFile={key}.pub -oStrictModes=no "-oSetEnv=PATH=$PATH"'
            cluster.run(node, "mkdir -p /run/sshd", f"setsid {sshd} -De >{key}.{node}.log 2>&1 </dev/null &")
        cluster.start()
        cluster.wait_for(lambda: cluster.try_run("node1", "standfast wait") is not None, "the cluster")
        adopt = f"standfast service adopt postgresql --replicas node2,node3 --address {ADDRESS}"

        cluster.run(
            "node1",
            f"echo work_mem=5MB >{CONFIG}/conf.d/a.conf",
            f"pg_ctlcluster {POSTGRESQL_VERSION} main reload",
        )
        print(output := cluster.run("node1", f"{adopt} --yes"), flush=True)
        assert "node3: seeding [" in output
        assert database.query("node3", "show work_mem") == "5MB"
        database.start_writer()
        database.wait_until_safe("node2", 2)
        assert database.verify() == "node1"
        cluster.crash("node1")
        assert database.verify() != "node1"
        cluster.start("node1")
        database.wait_until_safe("node2", 2)
        database.verify()


@pytest.mark.long
def test_failover_is_not_safe_while_a_firewall_blocks_the_secondary() -> None:
    with open_database(EXAMPLE, 2) as database:
        database.cluster.start()
        database.wait_until_safe("node1")
        rules = "table inet site { chain input { type filter hook input priority 0; tcp dport 5432 drop; }; }"
        database.cluster.run("node2", f"nft '{rules}'")
        database.wait_for_status(
            "node1", "node2 cannot be promoted now: the primary cannot connect to port 5432"
        )
        database.cluster.run("node2", "nft delete table inet site")
        database.wait_until_safe("node1")


@pytest.mark.long
def test_promotion_without_progress_yields_to_another_copy() -> None:
    with open_database(EXAMPLE.replace("health_port=", 'stall_timeout="15" health_port='), 2) as database:
        cluster = database.cluster
        cluster.start()
        database.start_writer()
        database.wait_until_safe("node1")
        pid = database.query("node2", "select pid from pg_stat_activity where backend_type = 'startup'")
        assert cluster.try_run("node2", f"kill -STOP {pid}", "standfast service move db node2") is None
        assert database.verify() == "node1"
        assert "the promotion made no progress" in cluster.lab.place.log("node2").read_text()
        database.wait_until_safe("node1")


@pytest.mark.long
def test_ten_minutes_of_saturating_pgbench_cause_no_failover() -> None:
    with open_database(EXAMPLE, 2, in_memory=False) as database:
        cluster = database.cluster
        cluster.start()
        database.start_writer()
        database.wait_until_safe("node1")

        def list_servers() -> list[str | None]:
            return [database.query(node, "select pg_postmaster_start_time()") for node in cluster.nodes]

        servers, pgbench = (
            list_servers(),
            f"env PGUSER=postgres {POSTGRESQL_BINDIR}/pgbench -h {ADDRESS} postgres",
        )
        cluster.run("core", f"{pgbench} --initialize")
        # It fails if any client loses its connection.
        words = f"{pgbench} --builtin=simple-update --client=32 --jobs=2 --time=600".split()
        print(cluster.lab.core.run(words, timeout_s=720, check=True).stdout)
        assert (database.verify(), list_servers()) == ("node1", servers)
        database.wait_for_status("node1", "term 1\n.*Failover safe")
