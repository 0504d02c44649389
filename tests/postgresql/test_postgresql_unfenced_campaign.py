"""Failovers without a fence device lose no acknowledged row. Each seed runs every fault once, in its own order."""

from random import Random

import pytest
from tests.postgresql.unfenced_faults import FAULTS
from tests.postgresql.unfenced_lab import NODES, open_unfenced_lab
from tests.processes.agents.ocf_cluster import MARKS

pytestmark = MARKS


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
