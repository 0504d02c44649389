"""GFS2 from /etc/fstab on three nodes: full stops, an absent node, and the loss of quorum everywhere."""

import pytest
from tests.machines.conftest import boot_storage_lab
from tests.machines.test_drbd_replica import RESTORE_LINK
from tests.machines.test_kernel_dlm import MOUNTED, STOPPED, WRITE, edit_config
from tests.support.waiting import eventually

from standfast.devtools.emulated.storage_lab import Machine, StorageLab

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

STATUS = "standfast storage status"
CUT_LINK = """nft add table inet cut
nft 'add chain inet cut input { type filter hook input priority 0; }'
nft 'add chain inet cut output { type filter hook output priority 0; }'
nft add rule inet cut input ip saddr 10.1.4.201-10.1.4.202 drop
nft add rule inet cut output ip daddr 10.1.4.201-10.1.4.202 drop"""


def list_fencings(lab: StorageLab) -> list[str]:
    return [event.split()[-1] for event in lab.list_power_events() if "powering off" in event]


def start_as_in_rhcs(lab: StorageLab, *, is_concurrent: bool = True) -> None:
    lab.machines[0].shell("mkfs.gfs2 -O -t VMCluster:web -j 3 /dev/disk/shared0")
    lab.shell_on_all("echo '/dev/disk/shared0 /srv/web gfs2 nofail' >>/etc/fstab; systemctl start cman")
    lab.machines[0].wait_until("test $(clustat | grep -c Online) = 3")
    if not is_concurrent:  # otherwise each node checks the storage of all nodes at once
        lab.machines[0].shell("systemctl start gfs")
    lab.shell_on_all(f"systemctl start gfs; {WRITE}; systemctl start rgmanager")
    lab.start_cluster()


def restart_with_absent_node(lab: StorageLab) -> None:
    first, second, last = lab.machines
    last.shell(f"standfast node stop; {STOPPED}")
    for value, condition in ((0, STOPPED), (1, WRITE)):  # makes dlm_controld repeat its startup fencing
        edit_config(first, f's/enabled="."/enabled="{value}"/')
        first.wait_until(condition)
        second.wait_until(condition)
    lab.shell_on_all(f"standfast node stop; {STOPPED}")
    lab.start_cluster()
    for node in lab.machines:
        node.wait_until(MOUNTED)
    assert list_fencings(lab) == []


def abandon_query(node: Machine) -> None:
    """dlm_controld survives a client that disconnects before the reply."""
    node.shell(
        "pid=$(cat /run/dlm_controld/dlm_controld.pid); kill -STOP $pid; timeout 3 dlm_tool ls || true;"
        "kill -CONT $pid; dlm_tool ls | grep web"
    )


def merge_three_partitions(lab: StorageLab) -> None:
    lab.set_partition(*(node.name for node in lab.machines))
    for node in lab.machines:
        node.wait_until("test $(dlm_tool status | grep -c '^node . X') = 2")
    lab.set_partition()
    for node in lab.machines:
        node.wait_until(WRITE)
    assert sorted(list_fencings(lab)) == ["vapp2", "vapp3"]


def merge_in_stages(lab: StorageLab) -> None:
    """Each merge ends a node's corosync, so the last node has no quorum to fence the others: their watchdogs must act."""
    *others, third = lab.machines
    lab.set_partition(*(node.name for node in lab.machines))
    for node in lab.machines:
        node.wait_until("test $(dlm_tool status | grep -c '^node . X') = 2")
    third.shell(CUT_LINK)
    lab.set_partition()
    eventually(lambda: any(node.run("pidof corosync").returncode for node in others), within_s=300)
    third.shell(RESTORE_LINK)
    for node in lab.machines:
        node.wait_until(WRITE, timeout_s=900)


def add_missing_journal(lab: StorageLab) -> None:
    first = lab.machines[0]
    first.shell("mkfs.gfs2 -O -t VMCluster:small -j 2 /dev/disk/shared1")
    edit_config(
        first, r's|(<dlm [^>]*)/>|\1><mount device="/dev/disk/shared1" mountpoint="/srv/small"/></dlm>|'
    )
    first.wait_until(f"{STATUS} >report || true; grep 'journals for only 2 of 3' report")
    remedy = first.shell("grep -o -m 1 'gfs2_jadd -j 1 .*/srv/small' report")
    is_mounted = "grep -q /srv/small /proc/mounts"
    next(node for node in lab.machines if node.run(is_mounted).returncode == 0).shell(remedy)
    for node in lab.machines:
        node.wait_until(is_mounted)
    first.wait_until(f"{STATUS} >report; ! grep gfs2_jadd report")


def test_three_nodes() -> None:
    with boot_storage_lab(3, (256, 256)) as lab:
        start_as_in_rhcs(lab)
        restart_with_absent_node(lab)
        abandon_query(lab.machines[0])
        merge_three_partitions(lab)
        add_missing_journal(lab)


def test_partitions_that_merge_in_stages() -> None:
    with boot_storage_lab(3, (256,)) as lab:
        lab.shell_on_all("echo STANDFAST_WATCHDOG=/dev/watchdog >>/etc/default/standfast")
        start_as_in_rhcs(lab, is_concurrent=False)
        merge_in_stages(lab)
