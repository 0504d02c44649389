"""Switches of sites under a client, with a fault inside one site during each, lose no acknowledged row."""

import os
from random import Random

import pytest
from tests.postgresql.two_sites import EAST, PROMOTE, WEST, build_follow_command, open_two_sites
from tests.processes.agents.ocf_cluster import MARKS

pytestmark = MARKS

SWITCHES = int(os.environ.get("STANDFAST_SWITCHES", "5"))  # for each seed
FAULTS = ("primary before the demotion", "former primary", "standby copy", "new primary")


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("seed", range(4))
def test_switches_with_a_power_loss_lose_no_row_and_never_give_two_primaries(seed: int) -> None:
    rng, active, standby = Random(seed), WEST, EAST
    with open_two_sites() as sites:
        sites.adopt_first_site()
        sites.start_client()
        sites.tell(EAST[0], sites.build_create_command())
        primary = sites.await_steady_state(active, standby)

        def cut_power(node: str) -> str:
            """Return the other node of the site, once it has fenced this one."""
            (survivor,) = set(WEST if node in WEST else EAST) - {node}
            sites.lab.kill(node)
            sites.await_fencing(node, survivor)
            return survivor

        for number in range(SWITCHES):
            fault, demoter, promoter = FAULTS[(seed + number) % len(FAULTS)], primary, rng.choice(standby)
            print(f"switch {number + 1}, with the loss of the {fault}", flush=True)
            if fault == "primary before the demotion":
                demoter = cut_power(victim := primary)
                sites.await_write(active)
                sites.await_replicas(
                    promoter,
                    lambda clone, new=demoter: all(
                        c.is_ready_follower and c.report.upstream.host == new for c in clone.copies
                    ),
                    "the new timeline",
                )
            sites.tell(demoter, build_follow_command(standby))
            if fault == "former primary":
                sites.lab.kill(victim := primary)
            elif fault == "standby copy":
                promoter = cut_power(victim := promoter)
            assert "lose no write" in sites.tell(promoter, PROMOTE)
            sites.await_write(standby)
            if fault == "new primary":
                victim = sites.await_replicas(
                    promoter, lambda clone: clone.failover == "safe", "a secondary"
                ).primary
                cut_power(victim)
                sites.await_write(standby)
            elif fault == "former primary":
                sites.await_fencing(victim, *set(active) - {victim})
            sites.boot(victim)
            active, standby = standby, active
            primary = sites.await_steady_state(active, standby)
            gaps = sites.list_switch_gaps()
            assert len(gaps) == number + 1, "both sites have acknowledged writes"
            print(f"the gap between two writes was {gaps[-1]:.1f} s", flush=True)
