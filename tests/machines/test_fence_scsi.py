"""Two nodes fence with fence_scsi on a disk that the first machine serves with LIO, outside the cluster."""

from collections.abc import Iterator

import pytest
from tests.machines.conftest import boot_storage_lab

from standfast.devtools.emulated.storage_lab import Machine, StorageLab

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

DISK = "/dev/disk/iscsi/data"
TARGET = "iqn.2005-03.com.example:san"
SERVER = f"""/backstores/block create data /dev/disk/shared0
/backstores/block create files /dev/disk/shared1
/iscsi create {TARGET}
cd /iscsi/{TARGET}/tpg1
luns/ create /backstores/block/data
luns/ create /backstores/block/files
acls/ create iqn.2026-01.invalid.standfast:scsi:vapp1
acls/ create iqn.2026-01.invalid.standfast:scsi:vapp2
exit
"""
NODE = """<clusternode name="vapp{0}" nodeid="{0}"><fence><method name="m"><device name="scsi" delay="{1}"/></method></fence>
<unfence><device name="scsi" action="on"/></unfence></clusternode>"""
CONF = f"""<cluster name="scsi" config_version="1"><cman two_node="1" expected_votes="1"/><totem token="10000"/>
<fence_daemon post_join_delay="600"/><clusternodes>{NODE.format(1, 40)}{NODE.format(2, 0)}</clusternodes>
<fencedevices><fencedevice name="scsi" agent="fence_scsi" devices="{DISK}" key_value="hash"/></fencedevices>
<iscsi><import name="data" portal="10.1.4.201" target="{TARGET}"/></iscsi>
<rm><service name="db" autostart="0"><fs name="files" device="/dev/disk/iscsi/files" mountpoint="/mnt" fstype="ext4"/>
<iscsi-import name="files" portal="10.1.4.201" target="{TARGET}" lun="1"/></service></rm></cluster>"""
WRITE = f"dd if=/dev/zero of={DISK} count=1 oflag=direct conv=nocreat"
CLEAR = f"sg_turs {DISK} || true; sg_persist --out --clear --param-rk=$(cat /run/cluster.key) {DISK}"
REGISTER = f"fence_scsi --action=on --devices={DISK} --key=$(cat /run/cluster.key)"


@pytest.fixture
def lab() -> Iterator[StorageLab]:
    with boot_storage_lab(2, (64, 64)) as booted:
        yield booted


def await_log(machine: Machine, text: str) -> None:
    machine.wait_until(f"sleep 3; journalctl -b -u standfastd | grep '{text}'")


def assert_fenced(machine: Machine) -> None:
    assert "Invalid exchange" in machine.run(WRITE).stderr  # a reservation conflict


def test_only_unfenced_nodes_can_write(lab: StorageLab) -> None:
    one, two = lab.machines
    one.shell("mkfs.ext4 -q /dev/disk/shared1; targetcli", data=SERVER.encode())
    for node in (one, two):
        node.write_file("/etc/cluster/cluster.conf", CONF)
        node.shell("systemctl --no-reload enable standfastd; sync; systemctl --no-block start standfastd")
    for node in (one, two):
        await_log(node, "unfence.done")
        await_log(one, f"member.online subject={node.name}")
        node.shell(WRITE)

    # The holder of the reservation can write in a new session and after a reboot without fencing.
    two.shell(f"{CLEAR}; {REGISTER}")
    one.shell(REGISTER)
    two.shell("iscsiadm --mode session --logout")
    two.wait_until(f"dd if={DISK} of=/dev/null count=1 iflag=direct")
    two.shell(f"{REGISTER}; {WRITE}; sg_persist --read-reservation {DISK} | grep $(cat /run/cluster.key)")
    two.shell(
        "touch /run/old-boot; systemd-run --on-active 1 --timer-property AccuracySec=1 systemctl reboot"
    )
    two.wait_until("test ! -e /run/old-boot")
    await_log(two, "unfence.done")
    await_log(two, "member.online subject=vapp2")
    lab.shell_on_all(WRITE)
    assert one.run("journalctl -u standfastd | grep 'fence.done.*fence_scsi' | grep -v unfence").stdout == ""

    # Without a reservation, the agent succeeds although the victim, whose kernel keeps running, can write.
    two.shell("clusvcadm -e db -m vapp2; echo acknowledged >/mnt/file; sync /mnt /mnt/file")
    two.shell(f"{CLEAR}; systemctl kill --signal=STOP corosync standfastd")
    await_log(one, "reported success, but .* has no reservation")
    two.shell(WRITE)
    one.shell("test ! -e /mnt/file; fence_node -U")
    one.wait_until("grep acknowledged /mnt/file")
    assert_fenced(two)
    assert one.shell("lsblk --scsi | grep -c LIO") == "2"  # each session attaches only its own LUN
    one.shell("clusvcadm -d db; test ! -L /dev/disk/iscsi/files")

    # A reboot unfences the victim, and the next fencing removes its key.
    lab.switch_off(two.name)
    lab.switch_on(two.name)
    await_log(two, "unfence.done")
    await_log(two, "member.online subject=vapp2")
    two.shell(f"{WRITE}; systemctl kill --signal=STOP corosync standfastd")
    two.wait_until(f"! {WRITE}")
    assert_fenced(two)
    one.shell(WRITE)
