"""Failovers without a fence device lose no acknowledged row.

In the first campaign, each seed runs every fault once, in its own order. In the second, the primary is only half dead.
"""

import os
import time
from itertools import cycle
from random import Random

import pytest
from tests.postgresql.unfenced_faults import FAULTS, HALF_DEAD_FAULTS, hang_data_disk
from tests.postgresql.unfenced_lab import NODES, UnfencedLab, open_unfenced_lab
from tests.processes.agents.ocf_cluster import MARKS

pytestmark = MARKS

HALF_DEAD_FAILOVERS = int(os.environ.get("STANDFAST_FAILOVERS", "10"))  # for each seed
ELECTION_S = 2.0  # about the time from the release of the old primary until its successor has a standby
STOP_S = 5.0  # how long the cluster waits for the stop of a failed primary


@pytest.mark.parametrize("seed", range(10))
def test_failovers_lose_no_row_and_leave_the_archive_intact(seed: int) -> None:
    rng = Random(seed)
    with open_unfenced_lab() as site:
        site.create_database(has_archive=True)
        site.adopt_database()
        site.run(NODES[0], f"standfast service set postgresql replication={('degrade', 'strict')[seed % 2]}")
        primary = site.await_recovery()
        for fault in rng.sample(FAULTS, len(FAULTS)):
            secondaries = rng.sample([node for node in NODES if node != primary], 2)
            site.log(f"{fault.__name__}: primary {primary}, secondaries {secondaries}")
            with fault(site, primary, *secondaries):
                successor = site.await_writes(*secondaries)
                site.log(f"{successor} accepts writes")
                site.check_rows(successor)
            primary = site.await_recovery()
            assert primary == successor, "the end of the fault has caused another failover"
            site.log(f"recovered with {len(site.read_acknowledgements())} rows")
        site.check_backup(primary)


def await_vacancy(site: UnfencedLab, primary: str, witness: str) -> None:
    def is_vacant() -> bool:
        replicas = site.read_replicas(witness)
        return replicas is not None and replicas.primary != primary

    site.wait_for(is_vacant, f"the failure of {primary}")


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("seed", range(10))
def test_half_dead_primaries_are_replaced_and_lose_no_row(seed: int) -> None:
    """Every other fault lasts until the virtual IP is served; the rest end at random during the stop or the election.

    The old primary may then keep its role, which does not count as a failover. No copy gets any help to rejoin.
    """
    rng, failovers = Random(seed), 0
    with open_unfenced_lab(has_data_disks=True) as site:
        site.create_database(has_archive=True)
        site.adopt_database()
        site.run(NODES[0], f"standfast service set postgresql replication={('degrade', 'strict')[seed % 2]}")
        primary = site.await_recovery()
        faults = cycle(rng.sample(HALF_DEAD_FAULTS, len(HALF_DEAD_FAULTS)))
        for fault, ends_early in zip(faults, cycle((False, True))):
            secondaries = [node for node in NODES if node != primary]
            site.log(
                f"{fault.__name__}: primary {primary}{', ends during the election' if ends_early else ''}"
            )
            with fault(site, primary):
                await_vacancy(site, primary, secondaries[0])
                if ends_early:
                    time.sleep(rng.uniform(0, ELECTION_S + (STOP_S if fault is hang_data_disk else 0)))
                else:
                    successor = site.await_writes(*secondaries)
                    site.await_writes(site.address)
                    site.log(f"{successor} accepts writes through the virtual IP")
                    site.check_rows(successor)
            former, primary = primary, site.await_recovery()
            assert ends_early or primary == successor, "the end of the fault has caused another failover"
            failovers += primary != former
            site.log(f"recovered after {failovers} failovers with {len(site.read_acknowledgements())} rows")
            if failovers == HALF_DEAD_FAILOVERS:
                break
        site.check_backup(primary)
