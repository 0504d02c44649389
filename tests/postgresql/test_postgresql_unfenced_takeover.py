"""The takeover from Patroni on three nodes without a fence device. The first run downloads Patroni and etcd."""

import sys

from bench.managers.databases import NODES, WAIT_S, PatroniDatabase, StandfastDatabase
from bench.managers.manager import must
from tests.corosync.machines import short_folder
from tests.corosync.storm_lab import need_corosync
from tests.processes.agents.ocf_cluster import MARKS
from tests.support.lab_logs import report_lab_logs
from tests.support.waiting import eventually

from standfast.devtools.demos.row_writer import CREATE_TABLE, TABLE, RowWriter, build_psql_command
from standfast.lab.cluster import Lab, LabOptions
from standfast.lab.postgresql import build_adopt_command

pytestmark = MARKS


def test_plan_offers_requires_quorum_with_which_a_power_loss_loses_no_row():
    need_corosync()
    with short_folder() as directory:
        directory.parent.chmod(0o755)
        options = LabOptions(
            directory=directory, nodes=3, start_daemons=False, corosync=True, postgresql=True
        )
        with Lab.up(options) as lab, report_lab_logs(directory):
            files, first = directory.parent / "patroni", lab.node(NODES[0])
            ours, patroni = StandfastDatabase(lab, has_fencing=False), PatroniDatabase(lab, files, None)
            ours.start_cluster()
            patroni.create()
            control = ("env", f"PYTHONPATH={files}/python", sys.executable, f"{files}/python/bin/patronictl")
            control += ("-c", f"{files}/{NODES[0]}.yml")
            if eventually(patroni.find_roles, within_s=WAIT_S)[0] != NODES[0]:
                must(first, (*control, "failover", "--candidate", NODES[0], "--force"))
                eventually(lambda: (patroni.find_roles() or ("",))[0] == NODES[0], within_s=WAIT_S)
            must(first, (*control, "pause", "--wait"))

            adopt = (*build_adopt_command(lab), "--data", patroni.data, "--yes")
            assert "--requires quorum" in first.run((*adopt, "--dry-run"), timeout_s=WAIT_S).stderr
            adopted = first.run((*adopt, "--requires", "quorum"), timeout_s=WAIT_S)
            assert adopted.returncode == 0, adopted.stderr
            assert eventually(ours.find_roles, within_s=WAIT_S)[0] == NODES[0]

            psql = build_psql_command(lab.network.service_address, port := f"port={patroni.port}")
            must(lab.core, (*psql, "-c", CREATE_TABLE))
            with RowWriter(lab, options=port) as writer:
                eventually(lambda: len(writer.rows) > 20, within_s=WAIT_S)
                lab.kill(NODES[0])
                eventually(lambda: writer.rows[-1].node != NODES[0], within_s=WAIT_S)
            stored = must(lab.core, (*psql, "-c", f"table {TABLE}")).split()
            assert {str(row.number) for row in writer.rows} <= set(stored)
