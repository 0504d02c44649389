"""`standfast storage` refuses unsuitable disks and changes nothing: real daemons, and a loop device for each node."""

import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.lab_logs import report_lab_logs
from tests.support.leaving import LEAVE
from tests.support.shared_disks import needs_shared_disks
from tests.support.waiting import eventually

from standfast.lab.client_protocol import DiskState
from standfast.lab.cluster import Lab, LabOptions

pytestmark = [pytest.mark.lab, needs_shared_disks]
NODES = ("vapp1", "vapp2")
DISK = "/etc/cluster/disk"  # a link that each node has for itself
CREATE = f"standfast storage create --yes data {DISK} /etc/cluster/data"
MKFS = "mkfs.gfs2 -OqK -J 8 -t"
STATE = (
    "cat /etc/cluster/cluster.conf; for n in 1 2; do for mib in 0 256; do "
    "dd if=/dev/shared$n bs=1M skip=$mib count=1 iflag=direct status=none; done; done | cksum"
)
PROVE = (
    f"{sys.executable} -c 'import os; from standfast.operations.daemon_client import make_daemon_client;"
    "from standfast.linux.cluster_disks import ClusterDisks;"
    f'ClusterDisks(make_daemon_client(os.environ), ["vapp1", "vapp2"]).prove_disk_is_shared("{DISK}")\''
)


def shell(lab: Lab, script: str, node: str = "vapp1") -> str:
    done = lab.node(node).run(("sh", "-ec", script), timeout_s=120)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def refuse(lab: Lab, command: str) -> str:
    """Return the output of a command that must fail without changing the disks or the configuration."""
    before, output = shell(lab, STATE), shell(lab, f"! {command} 2>&1")
    assert shell(lab, STATE) == before
    return output


def await_members(lab: Lab, count: int) -> None:
    eventually(lambda: lab.node("vapp1").run(("clustat",)).stdout.count("rgmanager") == count, within_s=120)


@pytest.fixture(name="cluster", scope="module")
def _cluster() -> Iterator[Lab]:
    with (
        tempfile.TemporaryDirectory(prefix="sflab") as directory,
        report_lab_logs(Path(directory, "lab")),
        Lab.up(LabOptions(directory=Path(directory, "lab"), disks=2)) as lab,
    ):
        yield lab


@pytest.fixture(name="lab")
def _lab(cluster: Lab) -> Lab:
    await_members(cluster, 2)
    for node in NODES:
        cluster.set_disk_state(node, DiskState.HEALTHY)
        shell(
            cluster,
            f"ln -sfn /dev/shared1 {DISK}; blockdev --setrw --flushbufs /dev/shared?; rm -rf /etc/cluster/data",
            node,
        )
    erase = "dd if=/dev/zero of=/dev/shared$n bs=1M seek=$mib count=1 oflag=direct"
    shell(cluster, f"for n in 1 2; do for mib in 0 511; do {erase}; done; done")
    return cluster


@pytest.mark.parametrize(
    ("on_second_node", "options", "message"),
    [
        (f"mkswap {DISK}", "--overwrite", "is not empty: it contains a signature of type swap"),
        (f"echo records | dd of={DISK} conv=fsync", "", "contains unrecognized data"),
        (f"{MKFS} other:data {DISK}", "--overwrite", "of another cluster, 'other'"),
        (f"{MKFS} VMCluster:data /dev/shared2", "", "VMCluster:data is already used by"),
        ("true", "--journals 100", f"vapp1, vapp2: disk {DISK} is too small"),
        (f"blockdev --setro {DISK}", "", f"  vapp2: disk {DISK} is read-only"),
        (f"rm {DISK}", "", f"  vapp2: disk {DISK} does not exist"),
        (f"ln -sf /dev/shared2 {DISK}; mkswap {DISK}", "", "is not the same disk as on vapp1"),
        ("mkdir -p /etc/cluster/data/files", "", "  vapp2: /etc/cluster/data is not an empty directory"),
        ("true", "--journals 1", "--journals must be between 2"),
        ("true", "--lvm 'a b'", "expected 1 to 30 letters"),
    ],
)
def test_create_refuses(lab: Lab, on_second_node: str, options: str, message: str) -> None:
    shell(lab, on_second_node, "vapp2")
    output = refuse(lab, f"{CREATE} {options}")
    assert message in output
    assert "Traceback" not in output


def test_only_a_write_tells_blank_disks_apart(lab: Lab) -> None:
    shell(lab, PROVE)
    shell(lab, f"ln -sf /dev/shared2 {DISK}", "vapp2")
    assert "cannot be told apart" in shell(lab, f"standfast storage check {DISK}")
    assert f"  vapp2: {DISK} is not the same disk as on this node" in refuse(lab, PROVE)


def test_failing_disk_is_reported_with_its_node(lab: Lab) -> None:
    lab.set_disk_state("vapp2", DiskState.FAILED, 1)
    assert f"  vapp2: cannot access disk {DISK}" in refuse(lab, f"standfast storage check {DISK}")


def test_grow_extends_a_file_system_on_another_node_and_never_shrinks_it(lab: Lab) -> None:
    point = "/etc/cluster/data"
    grow = f"standfast storage grow --yes {point}"
    assert "neither a mount point" in refuse(lab, grow)
    shell(lab, f"mkfs.xfs -qfK -d size=320m {DISK}; mount -m {DISK} {point}", "vapp2")
    try:
        assert "cannot shrink" in shell(lab, f"! {grow} --size 100M 2>&1")
        assert "has grown from 256.0 MiB to 448.0 MiB" in shell(lab, grow)
        assert "no space to add" in shell(lab, grow)
    finally:
        shell(lab, f"umount {point}", "vapp2")


def test_enabling_requires_every_node(lab: Lab) -> None:
    lab.node("vapp2").run(LEAVE, timeout_s=60, check=True)
    try:
        await_members(lab, 1)
        eventually(
            lambda: "vapp2: it is offline" in refuse(lab, "standfast storage enable --yes dlm"), within_s=120
        )
    finally:
        lab.kill("vapp2")
        lab.power_on("vapp2")
