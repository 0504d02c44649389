"""A rollout and a read-only address with replicated PostgreSQL under a writing client."""

import json
import re

from tests.manual.pages import read_example
from tests.postgresql.test_postgresql_cluster import CONFIG, DATA, EXAMPLE, open_database
from tests.processes.agents.ocf_cluster import MARKS

pytestmark = MARKS

ONLY_STANDBY, FALLBACK = read_example("read-address"), read_example("read-address-fallback")
READER = re.sub("<colocate.*", FALLBACK, ONLY_STANDBY)
READ_ADDRESS = "10.1.4.151"


def test_rollout_updates_the_standbys_first_and_switches_over_once() -> None:
    with open_database(EXAMPLE + READER, 3) as database:
        cluster = database.cluster
        cluster.start()
        database.start_writer()
        database.wait_until_safe("node1", 2)

        def wait_for_reader() -> None:
            cluster.wait_for(
                lambda: database.query(READ_ADDRESS, "select pg_is_in_recovery()") == "t", "reads"
            )

        wait_for_reader()
        # Each standby returns without data, so the next node has to wait for a seed.
        output = cluster.run("node2", f"standfast cluster rollout --settle 1 -- sh -c 'mv {DATA} {DATA}.old'")
        print(output)
        assert "The rollout is done: node3, node2, node1." in output
        assert "has not caught up" in output
        database.wait_until_safe("node2", 2)
        primary = database.verify()
        history = json.loads(cluster.run("node3", "standfast replica history --json"))["service:db"]
        assert [one["node"] for one in history] == ["node1", primary]
        assert re.search(
            rf"\n2 +[-\d: ]+{primary} +\d+ +0/", cluster.run("node3", "standfast replica history db")
        )
        wait_for_reader()


def test_operations_end_at_a_stalled_secondary_and_wait_for_a_slow_one() -> None:
    with open_database(EXAMPLE, 2) as database:
        cluster = database.cluster

        def run_failing(command: str) -> str:
            print(output := cluster.run("node1", f"! standfast {command} 2>&1"), flush=True)
            return output

        cluster.start()
        database.start_writer()
        database.wait_until_safe("node1")
        cluster.run("node1", f"echo nonsense >>{CONFIG}/pg_hba.conf")
        database.wait_for_status("node1", "pg_hba.conf is invalid")

        damage = f"if [ $STANDFAST_NODE = node2 ]; then mv {DATA} {DATA}.old; install -Do postgres /dev/null {DATA}/x; fi"
        cause = "is neither empty nor a PostgreSQL data directory; move it away"
        output = run_failing(f"cluster rollout --settle 1 --limit 80 -- sh -c '{damage}'")
        assert re.search(r"warning: service:db on node1: line \d+ of \S+pg_hba.conf is invalid", output)
        assert "The rollout has stopped at node1. Done: node2." in output
        assert re.search(f"the copy of service:db on node2 does not catch up: .*{cause}", output)
        assert re.search(f"remaining copies were not restarted: .*{cause}", run_failing("service restart db"))
        output = run_failing(
            "resource set db postgresql-replica listen_addresses=0.0.0.0 seed_rate=200k --yes --wait"
        )
        assert re.search(f"the change of service:db is paused, .*{cause}", output)
        assert "timed out" not in output
        assert database.verify() == "node1"

        # The seed takes longer than the rollout's limit.
        cluster.run("node1", f"sed -i /nonsense/d {CONFIG}/pg_hba.conf")
        cluster.run("node2", f"rm -r {DATA}")
        database.wait_for_status("node1", "node2 +[a-z ]*seeding")
        print(output := cluster.run("node1", "standfast cluster rollout --continue"), flush=True)
        assert "the copy of service:db on node2 is catching up" in output
        assert "The rollout is done: node2, node1." in output
        cluster.run("node1", "standfast wait")
        database.wait_until_safe("node1")
        database.verify()

        cluster.run(
            "node1", "standfast resource set db postgresql-replica password=another-long-one --yes --wait"
        )
        database.wait_until_safe("node1")
        database.verify()

        # The daemon watches every disk of its copy, here that of a tablespace.
        cluster.run(
            "node2",
            "mount -t tmpfs -o size=64k tmpfs /mnt",
            "fallocate -l 64k /mnt/filler",
            f"ln -s /mnt {DATA}/pg_tblspc/1",
        )
        cluster.wait_for(
            lambda: (
                'writes to the database "db" fail'
                in cluster.run("node1", "sleep 2; standfast status --json").replace("\\", "")
            ),
            "a warning",
        )
