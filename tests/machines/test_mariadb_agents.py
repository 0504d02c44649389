"""The examples of docs/workloads/ocf-agents.md, with the unmodified `mariadb` and `galera` OCF agents and real servers."""

import itertools
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from tests.manual.pages import read_example
from tests.processes.agents.ocf_cluster import MARKS, OcfCluster, open_ocf_cluster

VIRTUAL_IP = "10.1.4.150"
NODES = {"node1", "node2", "node3"}
SMALL_FILES = "innodb_log_file_size = 8M\nwsrep_provider_options = gcache.size=8M\n"
APPLICATION = """CREATE DATABASE app;
CREATE TABLE app.entries (id INT PRIMARY KEY);
CREATE USER app IDENTIFIED BY 'app';
GRANT SELECT, INSERT ON app.* TO app;
"""

pytestmark = MARKS


class Client:
    """An application that inserts rows through the virtual IP, and remembers which were acknowledged."""

    def __init__(self, cluster: OcfCluster) -> None:
        self.cluster = cluster
        self._ids = map(str, itertools.count())
        self._acknowledged: set[str] = set()

    def query(self, host: str, statement: str) -> str:
        """Return the result of a statement, or "" if it fails."""
        command = f"timeout 20 mariadb --connect-timeout=3 -h {host} -uapp -papp -Ne '{statement}' app"
        return self.cluster.try_run("core", command) or ""

    def insert_row(self) -> str:
        """Return the node that has acknowledged a new row, or "" if none has."""
        row = next(self._ids)
        if node := self.query(VIRTUAL_IP, f"INSERT INTO entries VALUES ({row}); SELECT @@hostname"):
            self._acknowledged.add(row)
        return node

    def write_and_verify(self, nodes: set[str]) -> str:
        """Insert a row, wait until all `nodes` have every acknowledged row, and return the node that took it."""
        self.cluster.wait_for(lambda: self.cluster.find_copies("db") == nodes, "the copies")
        writer = self.cluster.wait_for(self.insert_row, "a write")
        rows = self._acknowledged.copy()
        for node in nodes:
            self.cluster.wait_for(
                lambda n=node: rows.issubset(self.query(n, "SELECT id FROM entries").split()),
                f"all acknowledged rows on {node}",
            )
        return writer


@contextmanager
def open_example(name: str) -> Iterator[OcfCluster]:
    """Start the cluster that the manual's examples of this name describe."""
    sql = read_example("mariadb-sql") if name == "mariadb" else ""
    options = read_example(f"{name}-settings")
    with open_ocf_cluster(read_example(f"{name}-services").replace("vapp", "node")) as cluster:
        setup = cluster.directory / "setup.sql"
        setup.write_text(f"{APPLICATION}{sql}SHUTDOWN;\n")
        for number, node in enumerate(cluster.nodes, 1):
            settings = re.sub(r"(?m)^(server_id.*|wsrep_node_address.*)1$", rf"\g<1>{number}", options)
            cluster.run(
                node,
                "rm -rf /var/lib/mysql/*",
                "install -d -o mysql /run/mysqld",
                "mariadb-install-db --user=mysql --skip-test-db --innodb-log-file-size=8M",
                "mariadbd --user=mysql --innodb-log-file-size=8M &",
                "until mariadb-admin ping; do sleep 0.3; done",
                f"mariadb < {setup}",
                "wait",
                f"echo {shlex.quote(settings + SMALL_FILES)} > /etc/mysql/mariadb.conf.d/70-cluster.cnf",
                f"echo {shlex.quote(read_example('mariadb-client'))} | install -m 700 /dev/stdin /etc/mysql/cluster-client",
                f"echo {shlex.quote(read_example('galera-firewall'))} | nft -f -" if name == "galera" else "",
            )
        cluster.start()
        yield cluster


def cold_start(cluster: OcfCluster, *, late: str) -> None:
    """Cut the power of all nodes, and check that the agent elects no primary until the `late` node has started."""
    early = NODES - {late}
    cluster.power_cycle()
    cluster.start(*early)
    cluster.wait_for(lambda: cluster.find_copies("db") == early, f"copies after the fencing of {late}")
    attributes = cluster.run(min(early), "standfast node attribute list")  # `start` has attempted an election
    assert "sql-" in attributes
    assert "master-sql" not in attributes
    cluster.start(late)


def test_mariadb_keeps_its_data_through_switchover_node_loss_and_cold_start() -> None:
    with open_example("mariadb") as cluster:
        client = Client(cluster)
        first = client.write_and_verify(NODES)

        assert "score" in cluster.run(first, "! standfast service move db 2>&1")
        assert client.write_and_verify(NODES) == first
        cluster.run(first, f"standfast node standby {first} --yes")
        second = client.write_and_verify(NODES - {first})
        cluster.run(first, f"standfast node unstandby {first} --yes")
        assert client.write_and_verify(NODES) == second

        cluster.crash(second)
        third = client.write_and_verify(NODES - {second})
        cluster.start(second)
        assert client.write_and_verify(NODES) == third

        # node1 wins a tie in the election, so it is the one to leave with outdated data.
        cluster.crash("node1")
        client.write_and_verify(NODES - {"node1"})
        cold_start(cluster, late="node2")
        last = client.write_and_verify(NODES)
        assert last != "node1"
        assert {node for node in NODES if client.query(node, "SELECT @@read_only") == "0"} == {last}


def test_mariadb_loses_no_write_to_a_lock_or_to_a_shutdown_without_replication() -> None:
    with open_example("mariadb") as cluster:
        client = Client(cluster)
        first = client.write_and_verify(NODES)

        def hold_lock(node: str, statement: str) -> None:
            cluster.run(node, f"setsid -f mariadb -e '{statement}; DO SLEEP(900)' >/dev/null 2>&1")
            cluster.wait_for(lambda: "DO SLEEP" in cluster.run(node, "mariadb-admin processlist"), "the lock")

        hold_lock(first, "LOCK TABLES app.entries WRITE")
        cluster.run(first, f"standfast node standby {first} --yes")
        second = client.write_and_verify(NODES - {first})
        cluster.run(first, f"standfast node unstandby {first} --yes")
        client.write_and_verify(NODES)

        (third,) = NODES - {first, second}
        cluster.run(first, "mariadb -e 'STOP SLAVE SQL_THREAD'")
        hold_lock(third, "FLUSH TABLES WITH READ LOCK")
        assert client.insert_row() == second
        assert "may lose writes" in cluster.run(first, f"! standfast node standby {second} --yes 2>&1")
        cluster.run(second, "standfast node stop --no-check")
        cluster.wait_for(
            lambda: "master-sql" in cluster.run(first, "standfast node attribute list"), "an election"
        )
        assert "may lack writes" in cluster.run(first, "standfast why primary:db")
        cluster.run(third, "mariadb -e 'KILL USER root' || true")
        cluster.start(second)
        assert cluster.wait_for(client.insert_row, "a write") == second
        cluster.run(first, "mariadb -e 'START SLAVE'")  # the agent does not restart a stopped SQL thread
        client.write_and_verify(NODES)


def test_galera_keeps_its_data_through_switchover_node_loss_and_cold_start() -> None:
    with open_example("galera") as cluster:
        client = Client(cluster)

        def verify(nodes: set[str]) -> str:
            cluster.wait_for(lambda: cluster.find_primaries("db") == nodes, f"primaries on {nodes}")
            return client.write_and_verify(nodes)

        first = verify(NODES)
        connect = "timeout 3 bash -c ': >/dev/tcp/10.1.4.202/4567'"
        assert cluster.try_run("node1", connect) is not None
        assert cluster.try_run("node1", f"setpriv --reuid nobody {connect}") is None
        assert cluster.try_run("core", connect) is None

        cluster.run(first, f"standfast node standby {first} --yes")
        verify(NODES - {first})
        cluster.run(first, f"standfast node unstandby {first} --yes")
        verify(NODES)

        # node3 wins a tie in the election, so it is the one to leave with outdated data.
        cluster.run(first, "standfast service move vip node3")
        assert verify(NODES) == "node3"
        cluster.crash("node3")
        verify(NODES - {"node3"})

        cold_start(cluster, late="node2")
        verify(NODES)


@pytest.mark.parametrize(
    ("name", "primaries"),
    [("mariadb", 1), ("galera", 3)],
    ids=["replicas", "galera"],
)
def test_server_crash_and_clean_shutdown(name: str, primaries: int) -> None:
    with open_example(name) as cluster:
        client = Client(cluster)

        def verify() -> str:
            cluster.wait_for(lambda: len(cluster.find_primaries("db")) == primaries, "the primaries")
            return client.write_and_verify(NODES)

        node = verify()
        cluster.run(node, "kill -KILL $(cat /run/mysqld/mysqld.pid)")
        cluster.wait_for(lambda: node not in cluster.find_primaries("db"), "the failure")
        verify()

        cluster.run(node, "clusvcadm -d db")
        assert not any(client.query(one, "SELECT 1") for one in NODES)
        cluster.run(node, "clusvcadm -e db")
        verify()
