"""A cloned GFS2 mount, and a cloned systemd unit that writes to it, on Debian's kernel."""

from collections.abc import Iterator

import pytest
from tests.machines.conftest import boot_storage_lab
from tests.machines.test_kernel_dlm import MOUNTED, edit_config

from standfast.devtools.emulated.storage_lab import Machine, StorageLab, build_cluster_conf

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

CLONES = (
    '<rm><clone><service name="pages"><clusterfs name="pages" device="/dev/disk/shared0" mountpoint="/srv/web" '
    'fstype="gfs2" force_unmount="1"/></service></clone><clone><service name="writer">'
    '<after service="pages" local="1"/><systemd name="writer" unit="writer"/></service></clone></rm>'
)
INVOCATION = "systemctl show -P InvocationID writer"
UNIT = """[Service]
WorkingDirectory=/srv/web
ExecStart=/bin/sh -c "while sleep 1; do touch %H; done"
"""


def wait_for_writes(reader: Machine, writer: Machine) -> None:
    reader.wait_until(f"{MOUNTED}; clustat | grep -q 'copy:writer@{writer.name} .*started'")
    reader.shell(f"rm -f /srv/web/{writer.name}")
    reader.wait_until(f"test -e /srv/web/{writer.name}")


@pytest.fixture
def lab() -> Iterator[StorageLab]:
    with boot_storage_lab(2, (400,)) as booted:
        yield booted


def test_cloned_mount_through_drain_restart_and_power_loss(lab: StorageLab) -> None:
    first, second = lab.machines
    lab.shell_on_all(f"echo '{UNIT}' >/etc/systemd/system/writer.service; mkdir -p /srv/web")
    first.shell("mkfs.gfs2 -O -t VMCluster:web -j 2 /dev/disk/shared0")
    lab.start_cluster(build_cluster_conf(2, '<dlm enabled="1"/>'))
    edit_config(first, f"s|</cluster>|{CLONES}&|")
    wait_for_writes(first, second)
    wait_for_writes(second, first)

    first.shell("standfast node standby vapp2 --yes")
    assert second.run(MOUNTED).returncode == 1
    first.shell("standfast node unstandby vapp2 --yes")
    wait_for_writes(first, second)

    before = lab.shell_on_all(INVOCATION)
    first.shell("clusvcadm -R pages")
    wait_for_writes(second, first)
    wait_for_writes(first, second)
    assert set(before).isdisjoint(lab.shell_on_all(INVOCATION))

    second.shell("echo committed >/srv/web/data; sync -f / /srv/web")
    lab.switch_off(second.name)
    first.wait_until("clustat | grep -q 'copy:pages@vapp2 .*stopped'")
    assert first.shell("cat /srv/web/data") == "committed"
    wait_for_writes(first, first)
    lab.switch_on(second.name)
    wait_for_writes(first, second)

    second.shell("standfast node stop")
    assert second.run(MOUNTED).returncode == 1
    wait_for_writes(first, first)
