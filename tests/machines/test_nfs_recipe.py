"""The recipe of docs/workloads/nfs.md on two freshly booted nodes. The tests build on each other.

A third machine, outside the cluster, writes and holds locks over NFSv3 and NFSv4.2 throughout.
"""

from collections.abc import Iterator

import pytest
from tests.machines.conftest import boot_storage_lab
from tests.manual.pages import read_example

from standfast.devtools.emulated.boot_site import TOKEN_MS
from standfast.devtools.emulated.disk_server import DiskState
from standfast.devtools.emulated.storage_lab import DISK, Machine, StorageLab, build_cluster_conf

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

# Each record is its own number. The file is allocated first, so that a full disk does not affect it.
# The writer is an ordinary user: fs.protected_regular denies a squashed root its own file in a sticky directory.
WRITER = """import fcntl, itertools, os, sys, time
name = sys.argv[1]
os.setuid(1000)
file = os.open(f"/mnt/{name}/shared/{name}", os.O_RDWR | os.O_CREAT | os.O_SYNC, 0o666)
fcntl.lockf(file, fcntl.LOCK_EX)
os.write(file, bytes(65536))
for number in itertools.count():
    os.pwrite(file, b"%7d\\n" % number, 8 * number)
    print(number, flush=True)
    time.sleep(0.5)
"""
# An emulated machine on a busy host can stall for longer than systemd's watchdog allows the daemon.
ENABLE_DAEMON = """mkdir -p /etc/systemd/system/standfastd.service.d
printf '[Service]\\nWatchdogSec=180\\n' >/etc/systemd/system/standfastd.service.d/slow.conf
systemctl --no-reload enable standfastd"""
WWID = "36001405f000000000000000000000000"  # in the page
MOUNTS = ("files", "files3")
AWAIT_WRITES = """for name in files files3; do
  count=$(wc -l </run/$name.log)
  until test -s /run/errors || test $(wc -l </run/$name.log) -gt $((count + 1)); do sleep 1; done
done
cat /run/errors; dmesg | grep -iE 'lost .*lock|reclaim' || true"""
HAS_LOCKS = """for name in files files3; do
  inode=$(stat -c %i /srv/files/shared/$name); grep -E "(POSIX|DELEG).*WRITE.*:$inode " /proc/locks
done"""
FILL = """cd /srv/files/shared; fallocate -l $(($(stat -fc %a .) * 4 - 600))K big
dd if=/dev/zero of=rest bs=4k oflag=sync 2>&1 | grep 'No space'"""


def run_example(machine: Machine, name: str) -> str:
    """Run commands of the page."""
    return machine.shell(read_example(f"nfs-{name}"))


def start_nodes(lab: StorageLab) -> None:
    """Make a cluster of the first two machines, and prepare them as the page says."""
    conf = build_cluster_conf(2).replace(f'token="{TOKEN_MS}"', f'token="{2 * TOKEN_MS}"')
    wwid = lab.machines[0].shell(f"/lib/udev/scsi_id -gu {DISK.format(0)}")
    for node in lab.machines[:2]:
        node.write_file(
            "/etc/multipath/conf.d/files.conf", read_example("nfs-multipath-conf").replace(WWID, wwid)
        )
    lab.shell_on_all(
        "test $(hostname) != vapp3 || exit 0; cat >/etc/cluster/cluster.conf\n"
        f"{ENABLE_DAEMON}\n"
        f"{read_example('nfs-prepare').replace(WWID, wwid)}\nsync -f /; standfast node start",
        data=conf.encode(),
    )


def assert_served_by(lab: StorageLab, owner: Machine) -> None:
    """Wait until a node holds the client's locks and both writers go on, without any error so far."""
    owner.wait_until("ip -o address | grep 10.1.4.150/")
    assert lab.machines[2].shell(AWAIT_WRITES) == ""
    owner.wait_until(HAS_LOCKS, timeout_s=120)


@pytest.fixture(scope="module")
def lab() -> Iterator[StorageLab]:
    with boot_storage_lab(3, (320,)) as lab:
        start_nodes(lab)
        yield lab


def test_new_service_serves_both_versions(lab: StorageLab) -> None:
    run_example(lab.machines[0], "create")
    start_writers(lab)


def start_writers(lab: StorageLab) -> None:
    """Mount the first node's export with both versions, and keep writing to it."""
    first, _, client = lab.machines
    run_example(first, "directory")
    run_example(client, "mount")
    client.write_file("/run/writer.py", WRITER)
    for name in MOUNTS:
        client.shell(f"setsid -f python3 -S /run/writer.py {name} >/run/{name}.log 2>>/run/errors")
    assert_served_by(lab, first)


def test_exports_change_in_place_and_survive_exportfs(lab: StorageLab) -> None:
    first, _, client = lab.machines
    assert client.run("mkdir /mnt/files3/by-root").returncode != 0
    run_example(first, "exports")
    table = first.shell("exportfs -ra; exportfs -v")
    assert ("no_root_squash" in table, "10.1.5.0" in table) == (True, False)
    client.shell("mkdir /mnt/files/by-root")
    assert_served_by(lab, first)
    status = run_example(first, "status")
    assert all(text in status for text in ("10.1.4.203: client (NFSv3, NFSv4.2)", "no_root_squash")), status


def test_full_share_moves_to_a_node_that_has_never_served(lab: StorageLab) -> None:
    first, second, client = lab.machines
    for node in (first, second):
        run_example(node, "threads")
    first.shell(FILL)
    run_example(first, "move")
    assert_served_by(lab, second)
    assert second.shell("cat /proc/fs/nfsd/threads /proc/sys/fs/nfs/nlm_grace_period").split() == ["16", "90"]
    client.shell("rm /mnt/files3/shared/big /mnt/files3/shared/rest")


def test_disk_that_returns_errors_is_a_pause(lab: StorageLab) -> None:
    first, second, _ = lab.machines
    second.set_disk_state(DiskState.FAILING)
    first.wait_until("ip -o address | grep 10.1.4.150/")
    second.set_disk_state(DiskState.HEALTHY)
    assert_served_by(lab, first)
    second.wait_until("test -b /dev/mapper/files; standfast wait")
    run_example(first, "cleanup")


def test_power_loss_is_a_pause(lab: StorageLab) -> None:
    first, second, _ = lab.machines
    lab.switch_off(first.name)
    assert_served_by(lab, second)
    lab.switch_on(first.name)


def test_disk_that_hangs_is_a_pause(lab: StorageLab) -> None:
    first, second, _ = lab.machines
    first.wait_until("test -b /dev/mapper/files; standfast wait")
    second.set_disk_state(DiskState.HUNG)
    assert_served_by(lab, first)


def test_every_acknowledged_write_is_on_the_disk(lab: StorageLab) -> None:
    first, _, client = lab.machines
    for name in MOUNTS:
        written = client.shell(f"cat /run/{name}.log").split()
        assert first.shell(f"head -n {len(written)} /srv/files/shared/{name}").split() == written
