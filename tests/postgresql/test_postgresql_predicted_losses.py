"""A command that would lose a real replication slot or unlogged rows is refused, and a restart loses neither."""

from tests.postgresql.test_postgresql_cluster import ADDRESS, EXAMPLE, open_database
from tests.processes.agents.ocf_cluster import MARKS

pytestmark = MARKS

KEPT = "select (select count(*) from cache), (select count(*) from pg_replication_slots where slot_name = 'capture')"


def test_slot_and_unlogged_rows_are_lost_only_with_force() -> None:
    with open_database(EXAMPLE, 2) as database:
        cluster = database.cluster

        def refuse(command: str) -> str:
            return cluster.run("node1", f"! standfast {command} --yes 2>&1")

        def await_prediction(name: str) -> None:
            plan = "standfast service move db node2 --dry-run 2>&1 || true"
            cluster.wait_for(lambda: name in cluster.run("node1", plan), f"the predicted loss of {name}")

        cluster.run("node1", "pg_conftool set wal_level logical")
        cluster.start()
        database.wait_until_safe("node1")
        create_slot = "select pg_create_logical_replication_slot('capture', 'test_decoding')"
        cluster.wait_for(lambda: database.query(ADDRESS, create_slot), "the slot")
        await_prediction("capture")
        assert "capture" in refuse("service move db node2")

        database.query(ADDRESS, "create unlogged table cache as select generate_series(1, 1000)")
        await_prediction("postgres.public.cache")
        for command in ("service move db node2", "service disable db", "node standby node1"):
            assert "unlogged tables (postgres.public.cache)" in refuse(command)
        assert database.query(ADDRESS, KEPT) == "1000|1"

        started = database.query(ADDRESS, "select pg_postmaster_start_time()")
        cluster.run("node1", "standfast service restart db")
        assert database.query(ADDRESS, KEPT) == "1000|1"
        assert database.query(ADDRESS, "select pg_postmaster_start_time()") != started

        database.wait_until_safe("node1")
        cluster.run("node1", "standfast service move db node2 --force")
        assert cluster.wait_for_primary("db") == "node2"
        assert cluster.wait_for(lambda: database.query(ADDRESS, KEPT), "the new primary") == "0|0"
