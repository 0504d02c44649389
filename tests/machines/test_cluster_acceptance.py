"""standfast cluster test on three booted machines with the package, corosync, ssh and IPMI fencing."""

import subprocess
from pathlib import Path

import pytest
from tests.corosync.administered import (
    AS_ADMIN,
    BMC_PASSWORD,
    administered_machines,
    build_package,
    emulated_bmcs,
    run_json,
)
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

NODES = " ".join(f"--node vapp{n} ip=10.77.0.1{n}" for n in (1, 2, 3))
SETUP = (
    "cluster setup shop vapp1 vapp2 vapp3",
    f"fence device add bmc fence_ipmilan lanplus=1 cipher=3 username=admin password={BMC_PASSWORD} {NODES}",
    "service create web --resource ip address=10.77.0.150 sleeptime=0",
    "service create db primaries=1 --resource ocf:heartbeat:Stateful name=db",
    "service create cache copies=2 --resource ocf:heartbeat:Dummy name=cache",
)


def test_cluster_with_clones_passes(tmp_path: Path) -> None:
    with administered_machines(build_package(tmp_path), 3) as machines, emulated_bmcs(machines, tmp_path):
        first = machines[0]
        for words in SETUP:
            run_json(first, words)
        before = run_json(first, "wait")["running"]
        command = subprocess.Popen(
            (*first.within, *AS_ADMIN, "sudo", "standfast", "cluster", "test", "--yes")
        )
        for machine in (*machines[1:], first):
            eventually(
                lambda m=machine: not m.is_on or command.poll() == 1,
                what=f"{machine.name} is fenced",
                within_s=600,
            )
            machine.await_end()
            machine.power_on()
        command.wait()
        eventually(
            lambda: first.run("clustat", "-Q").returncode == 0, what="vapp1 has rejoined", within_s=300
        )
        steps = run_json(first, "cluster test --result")["test"]["steps"]
        (tmp_path / "report.html").write_bytes(
            first.seen("/var/lib/standfast/cluster-test.html").read_bytes()
        )
        assert [step["result"] for step in steps] == ["passed"] * 8
        assert run_json(first, "wait")["running"] == before
