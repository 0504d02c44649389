"""What daemons on real corosync record is played again in other processes, and leads to the same states."""

import os
import subprocess
import sys

import pytest
from tests.corosync.machines import Machine, add_service, machines, owner_of, short_folder, start_all
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

DOMAIN = (
    '<failoverdomains><failoverdomain name="first" ordered="1">'
    '<failoverdomainnode name="vapp1" priority="1"/><failoverdomainnode name="vapp2" priority="2"/>'
    "</failoverdomain></failoverdomains>"
)


def replay(*arguments: str, seed: str = "1") -> subprocess.CompletedProcess[str]:
    """Run standfast replay here, on no node of the cluster."""
    return subprocess.run(
        [sys.executable, "-m", "standfast.replay", *arguments],
        env={**os.environ, "PYTHONHASHSEED": seed},
        capture_output=True,
        text=True,
        check=False,
        timeout=100,
    )


def record_of(machine: Machine) -> str:
    return str(machine.root / "var/lib/standfast/record")


def live_a_night(three: tuple[Machine, ...]) -> None:
    """Let a service be moved, a node lose its power and come back, and a daemon begin anew."""
    first, second, third = three
    add_service(three)
    for machine in three:
        machine.edit("<failoverdomains/>", DOMAIN)
        machine.edit('name="web">', 'name="web" domain="first">')
        machine.edit('agent="fence_lab"', 'agent="fence_lab" passwd="s3cret-of-power"')
    start_all(three)
    eventually(lambda: owner_of(third) == "vapp1")
    first.must("clusvcadm", "-r", "web", "-m", "vapp2")
    eventually(lambda: owner_of(third) == "vapp2")
    second.lab.kill("vapp2")
    eventually(lambda: owner_of(third) == "vapp1")
    third.must("standfast", "node", "restart-daemon")
    eventually(lambda: third.members() == first.members() != [])


def test_record_made_on_corosync_leads_to_the_same_states_in_other_processes() -> None:
    with short_folder() as folder, machines(folder, 3) as three:
        live_a_night(three)
        for machine in three:
            for seed in ("1", "2"):
                checked = replay("--check", record_of(machine), seed=seed)
                assert (checked.returncode, checked.stderr) == (0, "")
                assert "all as recorded" in checked.stdout
        one, other = (replay("--json", record_of(three[0]), seed=seed).stdout for seed in ("1", "2"))
        assert one == other
        assert '"service.started"' in one
        assert '"fence.done"' in one
