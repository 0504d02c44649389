"""A database under pgbench has no needless failover, loses no row, and rejoins by a rewind.

STANDFAST_DATABASE_MB sets its size. /tmp needs four times as much, and 12 GB for the WAL.
"""

import os
import time

import pytest
from tests.contract.agents.postgresql_copies import BINDIR
from tests.postgresql.unfenced_faults import cut_power, isolate_primary
from tests.postgresql.unfenced_lab import DATA, NODES, UnfencedLab, open_unfenced_lab
from tests.processes.agents.ocf_cluster import MARKS

from standfast.lab.layout import CORE

pytestmark = MARKS

SIZE_MB = int(os.environ.get("STANDFAST_DATABASE_MB", "150"))
SCALE_MB = 15  # of one unit of pgbench's scale
LIMIT_S = 600 + SIZE_MB  # for one statement


def run_long(site: UnfencedLab, node: str, command: str) -> None:
    done = site.lab.node(node).run(["bash", "-ec", f"cd /; {command}"], timeout_s=LIMIT_S)
    assert done.returncode == 0, done.stderr


@pytest.mark.timeout(6 * LIMIT_S)
def test_busy_database_survives_maintenance_and_faults() -> None:
    with open_unfenced_lab(is_in_memory=False) as site:
        site.create_database()
        first, login = NODES[0], f"-U postgres -h {site.address}"
        site.query(first, "alter system set shared_buffers = '256MB'")
        run_long(site, CORE, f"{BINDIR}/pgbench -U postgres -h {first} -iq -s {max(1, SIZE_MB // SCALE_MB)}")
        run_long(site, first, f"sed -i /^wal_keep_size/d {DATA}/postgresql.conf")
        options = f"--replicas vapp2,vapp3 --address {site.address} --requires quorum"
        run_long(site, first, f"standfast service adopt postgresql {options} --health-port 8008 --yes")
        site.adopt_database()
        load = f"while :; do timeout 60 {BINDIR}/pgbench {login} -nc 8 -T 50 || sleep 1; done"
        site.run(CORE, f"setsid sh -c '{load}' >/dev/null 2>&1 </dev/null &")
        term = site.read_replicas(site.await_recovery()).term

        for statement in (
            "update pgbench_accounts set filler = 'x' where aid % 20 = 0",
            "checkpoint",
            "vacuum",
        ):
            run_long(site, CORE, f'{BINDIR}/psql -X {login} -c "{statement}"')
            assert site.read_replicas(site.await_recovery()).term == term, f"a failover during: {statement}"

        site.run(first, f"standfast service move postgresql {NODES[1]}")
        primary = site.await_recovery()
        assert primary == NODES[1]
        for fault in (cut_power, isolate_primary):
            secondaries = [node for node in NODES if node != primary]
            with fault(site, primary, *secondaries):
                successor = site.await_writes(*secondaries)
            began_s, former, primary = time.monotonic(), primary, site.await_recovery()
            site.log(
                f"{fault.__name__}: {former} is synchronous again after {time.monotonic() - began_s:.0f} s"
            )
            assert primary == successor
            assert site.try_run(former, f"test -e {DATA}.standfast/previous") is None, f"{former} was seeded"
