"""A standby cluster of another real cluster: its creation, a planned switch, a disaster, and the failed site's return."""

import json
import shutil
from pathlib import Path

from tests.postgresql.test_postgresql_adoption import DATA
from tests.postgresql.two_sites import EAST, PROMOTE, WEST, build_follow_command, open_two_sites
from tests.processes.agents.ocf_cluster import MARKS

pytestmark = MARKS


def test_sites_are_switched_without_a_loss_and_a_failed_one_returns_by_a_rewind() -> None:
    with open_two_sites() as sites:
        sites.adopt_first_site()
        sites.start_client()
        (sites.directory / "wrong").write_text("not-the-upstreams-password")
        assert "rejects the password" in sites.refuse(EAST[0], sites.build_create_command("wrong"))
        sites.run(EAST[0], f"test -e {DATA}/postmaster.pid -a ! -e {DATA}.standfast")
        sites.tell(EAST[0], sites.build_create_command())
        sites.await_steady_state(WEST, EAST)
        assert "Standby cluster: it follows vapp1" in sites.tell(EAST[0], "standfast replica status")
        sites.tell(EAST[0], "standfast status")
        assert not [p for p in sites.read_status(EAST[0]).problems if p.subject.startswith("postgresql")]

        assert "vapp1 answers as a primary" in sites.refuse(EAST[0], f"{PROMOTE} --force")
        assert "a second primary" in sites.refuse(EAST[0], "standfast service set postgresql upstream= --yes")
        sites.tell(WEST[0], "standfast service move postgresql vapp2")
        assert sites.await_steady_state(WEST, EAST) == "vapp2"

        sites.tell(WEST[0], build_follow_command(EAST))
        assert "lose no write" in sites.tell(EAST[0], PROMOTE)
        sites.await_steady_state(EAST, WEST)
        (gap_s,) = sites.list_switch_gaps()
        print(f"the switch took {gap_s:.1f} s")

        shutil.copytree(
            Path(__file__).parents[2] / "ansible", sites.directory / "ansible_collections/standfast/ha"
        )
        arguments = json.dumps({"role": "standby", "upstream": EAST})
        ansible = f"LC_ALL=C.UTF-8 ANSIBLE_COLLECTIONS_PATH={sites.directory} ansible localhost"
        module = f"{ansible} -m standfast.ha.postgresql_site -a '{arguments}' </dev/null 2>&1 | cat"
        assert '"changed": false' in sites.tell(WEST[0], module)

        for node in (*EAST, WEST[1]):
            sites.lab.kill(node)
        sites.await_fencing(WEST[1], WEST[0])
        assert "any later write would be lost" in sites.refuse(WEST[0], PROMOTE)
        assert "with the primary on vapp1" in sites.tell(WEST[0], f"{PROMOTE} --force")
        sites.await_write(WEST)

        sites.boot(WEST[1], *EAST)
        sites.await_replicas(EAST[0], lambda clone: clone.failover == "safe", "the failed site's own primary")
        sites.await_write(EAST)
        assert "would be lost" in sites.refuse(EAST[0], build_follow_command(WEST))
        sites.tell(EAST[0], f"{build_follow_command(WEST)} --force")
        rows = set(map(int, sites.query(WEST[0], "select n from numbers").split()))
        given_up = {row for _, _, row in sites.read_acknowledgements()} - rows
        for node in EAST:
            sites.wait_for(lambda node=node: not sites.list_missing_rows(node, rows), f"the replay on {node}")
            assert sites.list_missing_rows(node, given_up) - rows
            sites.run(node, f"test ! -e {DATA}.standfast/previous")  # which a seed leaves
