"""The NFS recipe of docs/workloads/drbd.md on two freshly booted nodes. The tests build on each other.

A third machine writes and holds locks throughout. The mirror is on partitions, because the lab's disks cannot grow.
"""

from collections.abc import Iterator

import pytest
from tests.machines.conftest import boot_storage_lab
from tests.machines.test_drbd_replica import COMMON, allow_ssh, wait_for_status
from tests.machines.test_nfs_recipe import ENABLE_DAEMON, MOUNTS, assert_served_by, start_writers
from tests.manual.pages import read_example

from standfast.devtools.emulated.boot_site import TOKEN_MS
from standfast.devtools.emulated.disk_server import DiskState
from standfast.devtools.emulated.storage_lab import DISK, Machine, StorageLab, build_cluster_conf

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

# Writes a DOS partition table with one partition. The arguments are the disk, its identifier and the size in MiB.
PARTITION = """import os, struct, sys
table = struct.pack("<440xI6xB3xII48xH", int(sys.argv[2]), 0x83, 2048, int(sys.argv[3]) * 2048, 0xAA55)
os.write(os.open(sys.argv[1], os.O_WRONLY | os.O_SYNC), table)
"""


def resize_partition(node: Machine, index: int, size_mib: int) -> str:
    """Create or enlarge the partition of a disk, and return its path."""
    disk = DISK.format(index)
    node.write_file("/run/partition.py", PARTITION)
    node.shell(f"python3 /run/partition.py {disk} {index + 1} {size_mib}; udevadm settle")
    node.shell(f"partx -u {disk}; udevadm settle")
    return f"/dev/disk/by-partuuid/{index + 1:08x}-01"


def wait_until_safe(lab: StorageLab) -> None:
    for node in lab.machines[:2]:
        node.wait_until("drbdadm dstate files | grep -qx UpToDate/UpToDate")
        wait_for_status(node, "Failover safe", "files")


@pytest.fixture(scope="module")
def lab() -> Iterator[StorageLab]:
    with boot_storage_lab(3, (160, 160)) as lab:
        conf = build_cluster_conf(2).replace(f'token="{TOKEN_MS}"', f'token="{2 * TOKEN_MS}"')
        lab.shell_on_all("cat >/etc/drbd.d/global_common.conf", data=COMMON.encode())
        lab.shell_on_all(
            "test $(hostname) != vapp3 || exit 0; cat >/etc/cluster/cluster.conf\n"
            f"{ENABLE_DAEMON}\n{read_example('drbd-nfs-prepare')}\nsync -f /; standfast node start",
            data=conf.encode(),
        )
        allow_ssh(*lab.machines[:2])
        yield lab


def test_two_commands_create_the_server(lab: StorageLab) -> None:
    commands = read_example("drbd-nfs-create")
    for index, node in enumerate(lab.machines[:2]):
        commands = commands.replace("/dev/sdb", resize_partition(node, index, 96), 1)
    lab.machines[0].shell(f"standfast wait\n{commands}")
    start_writers(lab)


def test_shell_in_the_directory_does_not_block_a_move(lab: StorageLab) -> None:
    first, second, _ = lab.machines
    events = lab.list_power_events()
    first.shell(
        "cd /srv/files; setsid -f sh -c 'sleep 3600 | script -qc \"bash -i\" /dev/null' >/run/shell 2>&1"
    )
    first.wait_until("grep -q /srv/files /run/shell")
    first.shell(read_example("drbd-nfs-move"))
    assert_served_by(lab, second)
    assert lab.list_power_events() == events


def test_mirror_grows_under_its_clients(lab: StorageLab) -> None:
    _, second, client = lab.machines
    wait_until_safe(lab)
    for index, node in enumerate(lab.machines[:2]):
        resize_partition(node, index, 150)
    assert "drbdadm resize" in second.shell("standfast storage grow /srv/files --yes")
    second.shell(read_example("drbd-grow"))
    assert int(client.shell("df -m --output=size /mnt/files | tail -n 1")) > 96
    assert_served_by(lab, second)


def test_power_loss_is_a_pause(lab: StorageLab) -> None:
    first, second, _ = lab.machines
    wait_until_safe(lab)
    lab.switch_off(second.name)
    assert_served_by(lab, first)
    lab.switch_on(second.name)


def test_disk_that_hangs_is_a_pause(lab: StorageLab) -> None:
    first, second, _ = lab.machines
    wait_until_safe(lab)
    first.set_disk_state(DiskState.HUNG, 0)
    assert_served_by(lab, second)


def test_every_acknowledged_write_is_on_the_surviving_disk(lab: StorageLab) -> None:
    _, second, client = lab.machines
    for name in MOUNTS:
        written = client.shell(f"cat /run/{name}.log").split()
        assert second.shell(f"head -n {len(written)} /srv/files/shared/{name}").split() == written
