"""Replicated PostgreSQL behind HAProxy, and under real daemons with Red Hat's paths."""

import os
import socket
import subprocess
from pathlib import Path

from tests.contract.agents.postgresql_copies import (
    BINDIR,
    PASSWORD,
    create_template,  # noqa: F401 - a fixture
    open_copies,
)
from tests.processes.agents.ocf_cluster import MARKS, open_ocf_cluster
from tests.support.daemon_calls import status_at

from standfast.agents.postgresql.sql import ROLE
from standfast.wire.control.replicas import FailoverRisk

pytestmark = MARKS

CHECKS = (
    "",
    "HEAD /primary",
    "HEAD /replica",
    "GET /replica?lag=1MB",
)  # the first three are Patroni's examples
DATA = "/var/lib/pgsql/data"
SERVICES = f"""<clone primaries="1" replication="degrade"><service name="db">
<postgresql-replica name="db" directory="{DATA}" password="a-sufficiently-long-password"/></service></clone>"""


def find_free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def test_haproxy_with_checks_for_patroni_follows_a_switchover(template: Path, tmp_path: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        for copy in (a, b):
            copy.parameters["health_port"] = str(find_free_port())
            copy.call("start")
        ports = [find_free_port() for _ in CHECKS]
        lines = [
            "defaults",
            "mode tcp",
            *(f"timeout {one} 20s" for one in ("client", "connect", "server", "check")),
        ]
        for port, check in zip(ports, CHECKS, strict=True):
            lines += [f"listen on{port}", f"bind 127.0.0.1:{port}", f"option httpchk {check}"]
            lines += [
                "http-check expect status 200",
                "default-server inter 1s fall 3 rise 2 on-marked-down shutdown-sessions",
            ]
            lines += [
                f"server {one.node} {one.node}:15432 check port {one.parameters['health_port']}"
                for one in (a, b)
            ]
        (tmp_path / "haproxy.cfg").write_text("\n".join(lines) + "\n")

        def find_server(port: int) -> str:
            conninfo = f"host=127.0.0.1 port={port} user={ROLE} dbname=postgres"
            words = (f"{BINDIR}/psql", "-XAtw", conninfo, "-c", "select inet_server_addr()")
            environment = {**os.environ, "PGPASSWORD": PASSWORD}
            return subprocess.run(
                words, env=environment, capture_output=True, text=True, check=False
            ).stdout.strip()

        def is_routed(primary: str, standby: str) -> bool:
            """Ask twice, because HAProxy alternates between all servers that pass."""
            expected = zip(ports, (primary, primary, standby, standby), strict=True)
            return all(find_server(port) == node for port, node in expected for _ in range(2))

        with subprocess.Popen(["/usr/sbin/haproxy", "-db", "-f", tmp_path / "haproxy.cfg"]) as haproxy:
            try:
                a.wait_for(lambda _: is_routed(a.node, b.node))
                a.call("demote")
                b.promote()
                a.follow(b)
                a.wait_for(lambda _: is_routed(b.node, a.node))
            finally:
                haproxy.kill()


def test_cluster_with_red_hat_paths_switches_over_and_fails_over() -> None:
    version = subprocess.check_output([f"{BINDIR}/postgres", "-V"], text=True).split()[2].partition(".")[0]
    bindirs = {"node1": f"/usr/pgsql-{version}/bin", "node2": "/usr/bin"}
    with open_ocf_cluster(SERVICES, 2, in_memory=True) as cluster:

        def query(node: str, sql: str) -> str:
            return cluster.run(node, f'runuser -u postgres -- {bindirs[node]}/psql -XAtq -h /tmp -c "{sql}"')

        def is_safe() -> bool:
            status = status_at(cluster.lab.place.control_socket("node1"))
            return bool(status and status.replicas) and status.replicas[0].failover is FailoverRisk.SAFE

        for node, bindir in bindirs.items():
            cluster.run(
                node,
                f"mv {BINDIR} {BINDIR}.hidden",
                "rm -rf /usr/lib/postgresql/*/bin",  # on the node's private disk
                f"mkdir -p {bindir}",
                f"ln -sf {BINDIR}.hidden/{{postgres,psql,initdb,pg_*}} {bindir}",
                f"install -d -o postgres -m 700 /var/lib/pgsql {DATA}",
            )
        cluster.run(
            "node1",
            f"runuser -u postgres -- {bindirs['node1']}/initdb -N --no-locale -A peer --wal-segsize=1 {DATA}",
            f"echo logging_collector = on >>{DATA}/postgresql.conf",
            f"echo \"unix_socket_directories = '/run/postgresql, /tmp'\" >>{DATA}/postgresql.conf",
        )
        cluster.start()
        cluster.wait_for(is_safe, "the standby")
        query("node1", "create table t as select 1 n")
        cluster.run("node1", "standfast service move db node2")
        cluster.wait_for(lambda: query("node2", "select pg_is_in_recovery()") == "f", "the promotion")
        cluster.wait_for(is_safe, "the standby")
        query("node2", "insert into t values (2)")
        cluster.crash("node2")
        assert cluster.wait_for_primary("db") == "node1"
        query("node1", "insert into t values (3)")
        cluster.start("node2")
        cluster.wait_for(is_safe, "the standby")
        cluster.wait_for(lambda: query("node2", "select sum(n) from t") == "6", "the rows")
