"""A rollout and a read-only address with replicated PostgreSQL under a writing client."""

import json
import re

from tests.machines.test_postgresql_cluster import DATA, EXAMPLE, open_database
from tests.manual.pages import read_example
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
        output = cluster.run("node2", f"standfast rollout --settle 1 -- sh -c 'mv {DATA} {DATA}.old'")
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
