"""The lock manager, shared LVM and GFS2 on Debian's kernel. Each test begins with the file system mounted on both nodes."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from tests.machines.conftest import boot_storage_lab
from tests.support.waiting import eventually

from standfast.devtools.emulated.storage_lab import Machine, StorageLab

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

MOUNT = '<mount device="/dev/data/web" mountpoint="/srv/web"/>'
SERVICE = (
    '<rm><service name="db"><lvm name="db" vg_name="data" lv_name="db"/>'
    '<clusterfs name="web" device="/dev/data/web" mountpoint="/srv/web" force_unmount="1"/></service></rm>'
)
MOUNTED = "grep -q ' /srv/web gfs2 ' /proc/mounts"
WRITE = f"{MOUNTED}; hostname >>/srv/web/log; sync /srv/web/log"
STOPPED = (
    'test -z "$(ls /sys/kernel/dlm; pidof dlm_controld lvmlockd; grep Standfast /etc/lvm/lvmlocal.conf)"'
)
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"


def edit_config(node: Machine, expression: str) -> None:
    node.shell(
        f"sed -E '{expression}' /etc/cluster/cluster.conf >/tmp/new; ccs -f /tmp/new --incversion; ccs_tool update /tmp/new"
    )


def set_up_storage(lab: StorageLab) -> None:
    lab.shell_on_all(
        "systemctl --no-reload enable dlm lvmlockd lvmlocks"
    )  # as after the packages' installation
    lab.start_cluster()
    lab.shell_on_all("systemctl start dlm lvmlockd lvmlocks; systemctl start clvmd; systemctl start gfs")
    lab.machines[0].shell(
        "vgcreate --shared data /dev/disk/shared0; lvcreate -asy -L 300M -n web data; lvcreate -an -Zn -L 8M -n db data;"
        "mkfs.gfs2 -O -t VMCluster:web -j 2 /dev/data/web"
    )
    edit_config(lab.machines[0], f"s|(<dlm [^>]*)/>|\\1>{MOUNT}</dlm>|; s|</cluster>|{SERVICE}&|")


@pytest.fixture(scope="module")
def lab() -> Iterator[StorageLab]:
    with boot_storage_lab(2, (1024, 200)) as booted:
        set_up_storage(booted)
        yield booted


@contextmanager
def expect_fencings(lab: StorageLab, count: int) -> Iterator[list[Machine]]:
    def settle() -> int:
        for node in lab.machines:
            node.wait_until(f"{WRITE}; systemctl is-active gfs2; clustat | grep -q started; sync -f /")
        return sum("powering off" in event for event in lab.list_power_events())

    before = settle()
    yield lab.machines
    assert settle() - before == count


def test_daemon_restarts_do_not_disturb_the_mount(lab: StorageLab) -> None:
    with expect_fencings(lab, 0) as (_, node):
        # An emulated daemon needs longer than the grace period to restart.
        edit_config(node, 's|<fence_daemon|& post_fail_delay="120"|')
        node.shell(
            "systemd-run --unit user --working-directory /srv/web sleep infinity; standfast node restart-daemon"
        )
        node.shell(f"systemctl kill --kill-whom main -s KILL standfastd; {WRITE}")
        node.shell(f"systemctl restart dlm lvmlockd lvmlocks; kill -9 $(cat /run/lvmlockd.pid); {WRITE}")
        node.wait_until("lvmlockctl --info | grep -q 'LK LV sh'")
        node.shell("systemctl is-active user; systemctl stop user")
        node.wait_until("standfast wait")
        edit_config(node, 's| post_fail_delay="120"||')


def test_layers_stop_and_start_in_order(lab: StorageLab) -> None:
    with expect_fencings(lab, 0) as (other, node):
        other.run("clusvcadm -r db -m vapp1")
        assert "in use: data/db, data/web;" in other.run("standfast storage-service clvmd stop").stderr
        other.shell("test -b /dev/data/db")
        assert node.run("systemctl stop clvmd").returncode != 0
        node.shell("systemctl stop gfs; systemctl stop clvmd; test ! -e /dev/data/web")
        assert [node.run(f"service {name} status").returncode for name in ("gfs", "gfs2", "clvmd")] == [3] * 3
        node.shell(f"systemctl start clvmd; systemctl start gfs2; {WRITE}")
        node.shell("systemd-run --working-directory /srv/web sleep infinity; dlm_tool join application")
        assert "lockspaces are still in use: application" in node.run("standfast node stop 2>&1").stdout
        node.shell(f"dlm_tool leave application; systemctl stop cman; {STOPPED}")
        other.shell(WRITE)
        node.shell("standfast node start")


def test_exclusive_volume_follows_its_service(lab: StorageLab) -> None:
    with expect_fencings(lab, 0) as (first, second):
        for owner, other in ((first, second), (second, first)):
            owner.run(f"clusvcadm -r db -m {owner.name}")
            owner.shell("test -b /dev/data/db")
            assert "locked by other host" in other.run("lvchange -asy data/db").stderr
            other.shell(WRITE)


def test_file_system_of_another_cluster_is_refused(lab: StorageLab) -> None:
    with expect_fencings(lab, 0) as (node, _):
        node.shell("mkfs.gfs2 -O -t theirs:x -j 1 /dev/disk/shared1")
        edit_config(node, 's|</dlm>|<mount device="/dev/disk/shared1" mountpoint="/srv/x"/>&|')
        node.wait_until("standfast status | grep -q 'belongs to cluster \"theirs\"'")
        node.shell("tunegfs2 -o locktable=VMCluster:x /dev/disk/shared1")
        node.wait_until("standfast status | grep -q 'has no free journal'")
        edit_config(node, 's|<mount [^>]*/srv/x"/>||')
        for one in lab.machines:
            one.wait_until("test ! -e /sys/kernel/dlm/x")


@pytest.mark.parametrize(
    ("fault", "fencings"),
    [
        ("systemd-run --on-active 1 systemctl reboot", 0),
        ("kill -9 $(cat /run/dlm_controld/dlm_controld.pid)", 1),
        ("systemctl kill -s KILL corosync", 1),
    ],
    ids=["reboot", "dlm_controld", "corosync"],
)
def test_node_returns_after_a_reboot_or_one_fencing(lab: StorageLab, fault: str, fencings: int) -> None:
    with expect_fencings(lab, fencings) as (other, node):
        node.run("clusvcadm -r db -m vapp2")
        boot = node.shell(f"{BOOT_ID}; {fault}")
        other.wait_until(f"test -b /dev/data/db; {WRITE}")
        node.wait_until(f"test $({BOOT_ID}) != {boot}")


def test_healed_partition_blocks_until_one_side_is_confirmed_off(lab: StorageLab) -> None:
    with expect_fencings(lab, 1) as nodes:
        edit_config(nodes[0], 's|<fence_daemon|& post_fail_delay="-1"|')
        lab.disconnect_network("vapp2")
        for node in nodes:
            node.wait_until("journalctl -n 1 -t standfast-dlm-fence | grep -q 'not been fenced'")
        lab.reconnect_network("vapp2")
        eventually(lambda: not all(lab.shell_on_all("pidof dlm_controld || true")), within_s=600)
        alive = lab.shell_on_all("pidof dlm_controld || true")
        winner, loser = nodes if alive[0] else reversed(nodes)
        loser.wait_until("standfast node start 2>&1 | grep -q 'must be fenced'")
        winner.wait_until("dlm_tool ls web | grep -q 'wait fencing'")
        lab.switch_off(loser.name)
        winner.shell(f"fence_ack_manual -O -n {loser.name}; {WRITE}")
        edit_config(winner, 's| post_fail_delay="-1"||')
        lab.switch_on(loser.name)
