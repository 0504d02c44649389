"""The everyday commands on booted machines without a fence device, while one of two nodes is dead."""

import json
from pathlib import Path

import pytest
from tests.corosync.administered import COMMAND_S_MAX, boot_with_ssh, get_ssh_key
from tests.corosync.booted import BootedMachine, some_machines
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.long]

ADDRESS = "10.77.0.150/24"
DEMANDS = ("fence confirm", "fence device add", "be fenced", "not fenced", "been fenced", "may fence", "I41")
QUERIES = ("wait --timeout 60", "status", "why vapp2", "forecast", "config check", "fence check")


def run(machine: BootedMachine, *commands: str) -> str:
    """Run commands that must succeed without asking for fencing, and return the output of the last."""
    output = ""
    for command in commands:
        result = machine.run("standfast", *command.split(), timeout_s=COMMAND_S_MAX)
        output = result.stdout + result.stderr
        assert result.returncode == 0, (command, output)
        assert not any(text in output for text in DEMANDS), (command, output)
    return output


def await_address(machine: BootedMachine) -> None:
    eventually(lambda: ADDRESS in machine.must("ip", "address"), within_s=60)


def list_problems(machine: BootedMachine) -> list[str]:
    problems = json.loads(machine.run("standfast", "status", "--json").stdout)["problems"]
    return [problem["kind"] for problem in problems]


def test_everyday_commands_need_no_fencing(tmp_path: Path) -> None:
    with some_machines(3) as (vapp1, vapp2, vapp3):
        for machine in (vapp1, vapp2, vapp3):
            machine.install_free()
            boot_with_ssh(machine, get_ssh_key(tmp_path / "key"))
        vapp1.must("standfast", "cluster", "setup", "edge", "vapp1", "vapp2", timeout_s=COMMAND_S_MAX)
        run(vapp1, f"service create vip requires=quorum --resource ip address={ADDRESS} --wait")
        assert list_problems(vapp1) == []
        assert "no service requires fencing" in vapp1.run("standfast", "doctor").stdout
        run(vapp1, "cluster test --yes", "service move vip vapp2")

        vapp2.close()
        await_address(vapp1)
        run(vapp1, *QUERIES)
        assert list_problems(vapp1) == ["node-offline"]
        assert "does not wait for fencing" in run(vapp1, "why vip")
        assert "vapp2: it is offline" in run(vapp1, "report")
        check_services(vapp1)
        check_cluster(vapp1)
        run(
            vapp1,
            "node remove vapp2 --yes",
            "status",
            "node add vapp3 --yes",
            "service move vip vapp3",
            "status",
        )
        await_address(vapp3)


def check_services(vapp1: BootedMachine) -> None:
    vapp1.write("/usr/local/bin/job", "#!/bin/sh\nexec sleep infinity\n", 0o755)
    run(vapp1, "service create job requires=quorum --resource process command=/usr/local/bin/job --wait")
    run(
        vapp1,
        "service set job max_restarts=3 --wait",
        "service restart job",
        "service disable job",
        "service enable job",
    )
    run(vapp1, "service freeze job", "service unfreeze job", "service delete job --yes --wait")
    run(vapp1, "node standby vapp1 --yes", "node unstandby vapp1")
    await_address(vapp1)


def check_cluster(vapp1: BootedMachine) -> None:
    run(vapp1, "node maintenance on vapp1", "node maintenance off vapp1")
    run(vapp1, "cluster maintenance on", "cluster maintenance off", "cluster backup /root/backup")
    run(vapp1, "cluster stop --without vapp2 --yes")
    assert ADDRESS not in vapp1.must("ip", "address")
    run(vapp1, "cluster start --without vapp2", "status")
    await_address(vapp1)
    vapp1.close()
    vapp1.power_on()
    await_address(vapp1)
    run(vapp1, "why vip", "report")
