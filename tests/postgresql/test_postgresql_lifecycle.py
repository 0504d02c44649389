"""One realistic database passes through every operation.

After each, both copies must have the expected dump, and so must a server that pgBackRest alone has recovered.
The database has the version in POSTGRESQL_BINDIR.
"""

import shlex
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.contract.agents.postgresql_copies import BINDIR
from tests.postgresql.test_postgresql_cluster import ADDRESS, CONNINFO, Database
from tests.postgresql.test_postgresql_restore import AS_POSTGRES, Site
from tests.processes.agents.ocf_cluster import MARKS, OcfCluster, open_ocf_cluster
from tests.support.daemon_calls import status_at
from tests.support.lab_logs import report_log_files
from tests.support.postgresql_versions import (
    find_pgbackrest,
    provide_new_bindir,  # noqa: F401 - a fixture
    read_major_version,
)

from standfast.wire.control.replicas import ReplicaStatus

pytestmark = MARKS

ADOPT = f"standfast replica adopt postgresql --name db --replicas node2 --address {ADDRESS}"
HOME = "/var/lib/pgsql"
PUBLISHER = "core"
SLOTS_SINCE = 17  # logical slots survive a failover, and subscriptions an upgrade
SETBACK = "set back the subscriptions postgres.feed"
UNLOGGED_LOSS = "empty the unlogged tables postgres.public.cache"


class Shop(Site):
    """A database with an unlogged table, a subscription, a tablespace, a logical consumer and pgBackRest."""

    def __init__(self, cluster: OcfCluster, new_bindir: Path) -> None:
        super().__init__(Database(cluster))
        self.new_bindir, self.rows, self.discarded_times = new_bindir, 0, list[str]()
        self.tool = f"{find_pgbackrest(BINDIR)} --config={self.share}/pgbackrest.conf --stanza=shop"
        self.configure_tool(BINDIR)

    def configure_tool(self, bindir: str) -> None:
        self.bindir, self.version = bindir, read_major_version(bindir)
        self.data = f"{HOME}/{self.version}/data"
        (self.share / "pgbackrest.conf").write_text(
            f"[global]\nrepo1-path={self.share}/repo\nlock-path={self.share}/lock\nlog-level-file=off\n"
            f"compress-type=none\nstart-fast=y\nrepo1-bundle=y\n[shop]\npg1-path={self.data}\npg1-socket-path=/run/postgresql\n"
        )

    def create_server(self, node: str, data: str, *settings: str) -> None:
        settings += ("listen_addresses = '*'", "wal_level = logical", "shared_buffers = 8MB")
        self.run(
            f"{AS_POSTGRES} {BINDIR}/initdb -N -k -A trust --no-locale --wal-segsize=1 {data} >/dev/null",
            f"echo 'host all postgres samenet trust' >>{data}/pg_hba.conf",
            f"printf '%s\\n' {shlex.join(settings)} >>{data}/postgresql.conf",
            f"setsid {AS_POSTGRES} {BINDIR}/pg_ctl start -D {data} -l {self.share}/{node}.log",
            node=node,
        )

    def create(self) -> None:
        for node in self.cluster.nodes:
            self.run(f"install -d -o postgres /run/postgresql {HOME}/{{,space,{self.version}}}", node=node)
        self.cluster.start()
        self.create_server(
            PUBLISHER, f"{self.share}/publisher", "unix_socket_directories = ''", "wal_sender_timeout = 5s"
        )
        self.query("create table prices (n int)", "create publication p for table prices", node=PUBLISHER)
        self.create_server(
            "node1",
            self.data,
            "unix_socket_directories = '/run/postgresql'",
            "logging_collector = on",
            "wal_receiver_status_interval = 1s",
            f"log_directory = '{self.share}'",
            "archive_mode = on",
            f"archive_command = '{self.tool} archive-push %p'",
            f"restore_command = '{self.tool} archive-get %f %p'",
            *(["summarize_wal = on"] if self.version >= SLOTS_SINCE else ()),
        )
        self.run(f"{AS_POSTGRES} {self.tool} stanza-create")
        self.query(
            f"create tablespace space location '{HOME}/space'",
            "create table orders (n int primary key) tablespace space",
            "create table prices (n int)",
            "create unlogged table cache as select 0 as n",
            f"create subscription feed connection 'host={PUBLISHER} user=postgres' publication p",
        )
        self.run(f"{AS_POSTGRES} {self.tool} backup")
        self.pair()
        consumer = f"{BINDIR}/pg_recvlogical -d 'dbname=postgres {CONNINFO}' -h {ADDRESS} -S capture --start -n -F1 -s1"
        loop = f"while sleep 0.5; do {consumer} -f {self.share}/captured; done"
        self.run(
            f"touch {self.share}/captured; setsid sh -c {shlex.quote(loop)} >/dev/null 2>&1 </dev/null &",
            node="core",
        )

    def ask(self, *statements: str) -> str:
        return self.query(*statements, node=ADDRESS)

    def dump(self, host: str) -> list[str]:
        """Return the sorted lines, without those that differ between versions and runs."""
        text = self.cluster.run(
            "core",
            f"{self.new_bindir}/pg_dump -h {host} -U postgres --no-unlogged-table-data --no-privileges",
        )
        return sorted(line for line in text.splitlines() if line and not line.startswith(("--", "\\")))

    def read_status(self) -> ReplicaStatus:
        return status_at(self.cluster.lab.place.control_socket("node1")).replicas[0]

    def has_slot(self) -> bool:
        return bool(self.ask("select 1 from pg_replication_slots where slot_name = 'capture'"))

    def write(self) -> list[str]:
        """Add a row to each table, wait for the subscription and the consumer, and return the dump."""
        self.rows += 1
        can_keep_slot = int(self.ask("show server_version_num")) // 10000 >= SLOTS_SINCE
        if not self.has_slot():
            option = ", failover => true" * can_keep_slot
            self.ask(f"select pg_create_logical_replication_slot('capture', 'test_decoding'{option})")
        self.query(f"insert into prices values ({self.rows})", node=PUBLISHER)
        self.cluster.wait_for(lambda: self.ask(f"select 1 from prices where n = {self.rows}"), "the feed")
        self.ask(*(f"insert into {table} values ({self.rows})" for table in ("cache", "orders")))
        change = f"orders: INSERT: n[integer]:{self.rows}\n"
        self.cluster.wait_for(lambda: change in (self.share / "captured").read_text(), "the consumer")
        return self.dump(ADDRESS)

    def write_discarded(self) -> list[str]:
        """Like `write`, for rows that the next operation discards. The publisher would resend an unconfirmed one."""
        dump = self.write()
        position = self.query("select pg_current_wal_flush_lsn()", node=PUBLISHER)
        confirmed = f"select 1 from pg_replication_slots where confirmed_flush_lsn >= '{position}'"
        self.cluster.wait_for(lambda: self.query(confirmed, node=PUBLISHER), "the confirmation")
        self.discarded_times.append(self.ask("select clock_timestamp()"))
        return dump

    def build_restore(self, target: str) -> str:
        command = f"{self.tool} --pg1-path=%p %t --target-timeline=current restore"
        return f"standfast replica restore db --command '{command}' --target-time '{target}' --yes"

    def await_copies(self) -> None:
        """Wait until the virtual IP leads to a primary whose secondary could take over."""

        def is_ready() -> bool:
            streaming = "select count(*) from pg_stat_replication where sync_state = 'quorum'"
            status = status_at(self.cluster.lab.place.control_socket("node1"))
            return (
                bool(status and status.replicas and status.replicas[0].failover == "safe")
                and any(copy.is_eligible for copy in status.replicas[0].copies)
                and all(one.state == "started" for one in status.services)
                and self.database.query(ADDRESS, streaming) == "1"
            )

        self.cluster.wait_for(is_ready, "both copies")

    def compare_copies(self, expected: list[str]) -> None:
        self.await_copies()
        assert self.dump(ADDRESS) == expected
        (secondary,) = {*self.cluster.nodes} - {self.cluster.wait_for_primary("db")}
        self.cluster.wait_for(lambda: self.dump(secondary) == expected, "the secondary's dump")

    def recover_with_tool(self) -> list[str]:
        """Return the dump of a server that has recovered the backup and the whole archive, without Standfast."""
        segment = self.ask("select pg_walfile_name(pg_switch_wal())")
        self.cluster.wait_for(lambda: any(self.share.glob(f"repo/archive/*/*/*/{segment}-*")), segment)
        root = self.share / "recovered"
        control = f"{AS_POSTGRES} {self.bindir}/pg_ctl -D {root}/data"
        options = f"-k {root} --listen_addresses= --max_logical_replication_workers=0 --hot_standby=off"
        options += " --logging_collector=off" + " --summarize_wal=off" * (self.version >= SLOTS_SINCE)
        self.cluster.run(
            "core",
            f"install -d -o postgres {root}",
            f"{AS_POSTGRES} {self.tool} --pg1-path={root}/data --tablespace-map-all={root} --archive-mode=off restore",
            f"setsid {control} start -l {self.share}/recovered.log -o '{options}'",
        )
        self.cluster.wait_for(
            lambda: self.database.query(str(root), "select pg_is_in_recovery()") == "f", "the recovery"
        )
        dump = self.dump(str(root))
        self.cluster.run("core", f"{control} stop -m immediate", f"rm -r {root}")
        return dump

    def verify(self, expected: list[str]) -> list[str]:
        """Compare the copies with a dump, write more rows, recover them with the tool, and return the new dump."""
        self.compare_copies(expected)
        written = self.write()
        assert written != expected
        assert self.recover_with_tool() == written
        print(f"{time.strftime('%T')} verified row {self.rows}", flush=True)
        return written

    @contextmanager
    def expect_no_loss(self) -> Iterator[None]:
        """Verify that an operation keeps the dump, and the logical slot if the status promises that."""
        before = self.dump(ADDRESS)
        is_protected = self.read_status().protected_slots
        yield
        self.await_copies()
        assert self.has_slot() or not is_protected
        self.verify(before)

    def move_primary(self, node: str) -> None:
        if self.cluster.wait_for_primary("db") != node:
            with self.expect_no_loss():
                self.run(f"standfast service move db {node} --force")

    def lose_second_node(self) -> None:
        with self.expect_no_loss():
            self.cluster.crash("node2")
            self.cluster.wait_for_primary("db", other_than="node2")
            self.cluster.start("node2")

    def restore(self) -> list[str]:
        """Write rows, restore to the time before them, and return the dump that had them."""
        earlier, target = self.dump(ADDRESS), self.ask("select clock_timestamp()")
        later = self.write_discarded()
        plan = self.run(f"{self.build_restore(target)} 2>&1")
        assert UNLOGGED_LOSS in plan
        assert SETBACK in plan
        self.verify(earlier)
        return later

    @property
    def can_upgrade(self) -> bool:
        return self.version < read_major_version(str(self.new_bindir))

    def upgrade(self) -> None:
        """Upgrade, compare the dump, and repair the subscription as the manual says."""
        before, loses_subscription = self.dump(ADDRESS), self.version < SLOTS_SINCE
        position = self.ask("select pg_current_wal_flush_lsn()")
        confirmed = f"select 1 from pg_replication_slots where confirmed_flush_lsn >= '{position}'"
        self.cluster.wait_for(lambda: self.ask(confirmed), "the consumer")
        plan = self.run(
            f"standfast replica upgrade db --bindir {self.new_bindir} --jobs 2 --yes --force 2>&1"
        )
        assert UNLOGGED_LOSS in plan
        assert ("disable the subscriptions postgres.feed" in plan) == loses_subscription
        self.compare_copies(before)
        assert self.has_slot() == (self.version >= SLOTS_SINCE)
        if loses_subscription:
            self.ask("alter subscription feed enable", "truncate prices")
            self.ask("alter subscription feed refresh publication")


def adopt(shop: Shop) -> None:
    cluster, before = shop.cluster, shop.dump("node1")
    assert "(postgres.public.cache) would be lost" in shop.refuse(f"{ADOPT} --yes")
    assert UNLOGGED_LOSS in shop.run(f"{ADOPT} --yes --force")
    shop.verify(before)
    cluster.wait_for(lambda: shop.read_status().copies[0].report.unlogged_tables, "the unlogged rows")
    for command in (
        "service move db node2",
        "service restart copy:db@node1",
        "service disable db",
        "service ban db node1",
        "service delete db --cascade",
        "node standby node1",
        "node stop",
        "cluster rollout",
        "cluster stop",
        "cluster test",
    ):
        options = "--yes -- true" if "rollout" in command else "--yes"
        assert "(postgres.public.cache)" in shop.refuse(f"standfast {command} {options}"), command
    rows = shop.ask("select count(*) from cache")
    shop.run("standfast service restart db")
    assert (shop.ask("select count(*) from cache"), shop.has_slot()) == (rows, True)


def change_primaries(shop: Shop) -> None:
    cluster = shop.cluster
    with shop.expect_no_loss():
        shop.run("standfast replica set max_connections=110", "standfast service restart db")
    assert shop.ask("show max_connections") == "110"
    shop.move_primary("node2")
    shop.lose_second_node()
    with shop.expect_no_loss():
        shop.run("standfast replica reseed db node2 --yes")
    shop.move_primary("node2")
    with shop.expect_no_loss():
        shop.run(f"kill -KILL $(head -1 {shop.data}/postmaster.pid)", node="node2")
    with shop.expect_no_loss():
        cluster.power_cycle()
        cluster.start()
    shop.move_primary("node1")


def restore_and_declare(shop: Shop) -> None:
    later = shop.restore()
    shop.write_discarded()
    plan = shop.run("standfast replica revert db --yes", "standfast replica confirm db --yes")
    assert UNLOGGED_LOSS in plan
    assert SETBACK in plan
    earlier = shop.verify(later)

    shop.ask("select pg_create_restore_point('declared')")
    shop.write_discarded()
    shop.assert_archiving()
    shop.run(
        "standfast service disable db --force",
        f"{AS_POSTGRES} {shop.tool} --delta --type=name --target=declared restore",
        "standfast replica declare db node1 --yes",
        "standfast replica confirm db --yes",
    )
    shop.verify(earlier)
    for target in shop.discarded_times[1:]:  # the revert has brought the first one back
        assert "add --target-timeline" in shop.refuse(shop.build_restore(target))
    shop.run(f"{shop.build_restore(shop.discarded_times[0])} --dry-run")


def revert_upgrade(shop: Shop) -> None:
    """Revert an upgrade before the archive has accepted its WAL."""
    before = shop.dump(ADDRESS)
    shop.upgrade()
    shop.write_discarded()
    shop.run("standfast replica revert db --yes", "standfast replica confirm db --yes")
    shop.verify(before)
    assert "a reverted upgrade" in shop.refuse(shop.build_restore(shop.discarded_times[-1]))


def keep_upgrade(shop: Shop) -> None:
    shop.upgrade()
    shop.run("standfast replica confirm db --yes")
    if find_pgbackrest(str(shop.new_bindir)) == find_pgbackrest(BINDIR):
        shop.configure_tool(str(shop.new_bindir))
        shop.run(f"{AS_POSTGRES} {shop.tool} stanza-upgrade", f"{AS_POSTGRES} {shop.tool} --type=full backup")
        shop.write()
        shop.move_primary("node2")


@contextmanager
def open_shop(new_bindir: Path) -> Iterator[Shop]:
    """Yield two nodes, of which the first runs the database outside the cluster."""
    with open_ocf_cluster("", 2, in_memory=True, agents=True) as cluster:
        shop = Shop(cluster, new_bindir)
        with report_log_files(shop.share, "*.log"):
            shop.create()
            yield shop


def test_database_keeps_its_rows_and_its_backup_through_every_operation(new_bindir: Path) -> None:
    with open_shop(new_bindir) as shop:
        adopt(shop)
        restore_and_declare(shop)
        if shop.can_upgrade:
            revert_upgrade(shop)
        change_primaries(shop)
        if shop.can_upgrade:
            keep_upgrade(shop)
