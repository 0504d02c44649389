"""A node with the arm64 package takes over from an x86-64 node.

qemu-user runs the daemon, the agents and the commands with the package's Python and Debian's arm64 libraries.
The kernel, systemd, corosync itself and the fence agent are the host's.
"""

import os
import subprocess
from pathlib import Path

import pytest
from tests.corosync.administered import build_package
from tests.corosync.booted import BootedMachine, two_machines
from tests.corosync.mixed_platforms import CONF, SERVER, check_failover
from tests.corosync.packaged import configure, type_in

from standfast.boot.image import apt
from standfast.devtools.emulated.debian_system import lock_cache_entry
from standfast.devtools.emulated.kernel_package import get_cache_directory

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

LIBRARIES = "libgcc-s1,libcfg7,libcmap4,libcpg4,libquorum5,libvotequorum8"
# A wrapper replaces the package's link to Python, because binfmt_misc would change the whole host.
INSTALL = """
dpkg --no-triggers --force-architecture --force-depends --install {package}
cp -a lib/*aarch64* /usr/lib/
cp -a --parents usr/lib/*aarch64* /
rm /usr/lib/standfast/bin/python3
install /dev/stdin /usr/lib/standfast/bin/python3 <<'END'
#!/bin/bash
exec /usr/bin/qemu-aarch64 -cpu cortex-a72 -0 "$0" /usr/lib/standfast/bin/python3.15 "$@"
END
"""


def get_arm64_root() -> Path:
    """Return a cached directory with the files of Debian's arm64 packages."""
    cache = get_cache_directory(os.environ)
    with lock_cache_entry(cache, "arm64", LIBRARIES) as (entry, scratch):
        if not entry.exists():
            state = apt.prepare_apt_state(scratch / "apt")
            command = (
                *("mmdebstrap", "--variant=extract", "--architectures=arm64", f"--include={LIBRARIES}"),
                *(f"--aptopt={setting}" for setting in state.fetching),
                *(state.codename, scratch / "root", *state.source_files),
            )
            subprocess.run(command, check=True, stdin=subprocess.DEVNULL)
            (scratch / "root").rename(entry)
        return entry


def install_arm64_node(machine: BootedMachine, package: Path) -> None:
    root = get_arm64_root()
    machine.install_system()
    machine.shown += (package.parent, root)
    machine.power_on()
    type_in(machine, INSTALL.format(package=package), str(root))
    configure(machine, CONF)
    type_in(machine, "standfast node start --no-wait")


def test_arm64_node_fences_its_peer_and_takes_over(tmp_path: Path) -> None:
    package = build_package(tmp_path / "dist", "--arch", "arm64")
    with two_machines() as machines:
        vapp1, vapp2 = machines
        install_arm64_node(vapp1, package)
        vapp2.install(conf=CONF)
        vapp2.power_on()
        for machine in machines:
            machine.write("/etc/systemd/system/page.service", f"[Service]\nExecStart={SERVER}\n")
        # A process resource cannot work here: qemu-user reports a wrong start time to a forked process.
        check_failover(machines, tmp_path, "systemd name=page unit=page.service")
        mapped = vapp1.must("cat", f"/proc/{vapp1.unit('standfastd', 'MainPID')}/maps")
        assert "aarch64-linux-gnu/libcpg.so" in mapped
        assert "site-packages/msgspec/_core.cpython-315-aarch64-linux-gnu.so" in mapped
