"""A node with the hashes of RHEL's FIPS mode takes over from a node with those of plain RHEL."""

import sys
import sysconfig
from pathlib import Path

import pytest
from tests.corosync.booted import two_machines
from tests.corosync.mixed_platforms import CONF, SERVER, check_failover
from tests.support.rhel_hashes import build_environment
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(900)]


def test_node_in_fips_mode_fences_its_peer_and_takes_over(tmp_path: Path) -> None:
    with two_machines() as machines:
        for machine, fips in zip(machines, (True, False), strict=True):
            machine.install(conf=CONF)
            build_environment(tmp_path, fips=fips)
            # Agents do not inherit PYTHONPATH, so a mount over the checkout's .pth file adds the module's directory.
            (paths,) = Path(sysconfig.get_path("purelib")).glob("*standfast*.pth")
            machine.put("/opt/rhel/sitecustomize.py", (tmp_path / "sitecustomize.py").read_text())
            machine.put("/opt/rhel/paths", f"{paths.read_text()}\n/opt/rhel\n")
            machine.put("/etc/fstab", f"/opt/rhel/paths {paths} none bind\n")
            machine.power_on()
            eventually(lambda one=machine: one.unit("local-fs.target", "ActiveState") == "active")
            refusal = machine.run(sys.executable, "-Ic", "import hashlib; hashlib.blake2b()").stderr
            assert ("unsupported" in refusal) == fips
        check_failover(machines, tmp_path, f"process name=page command='{SERVER}'")
