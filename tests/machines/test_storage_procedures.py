"""The manual's storage procedures on Debian's kernel, through link failures and reboots. The tests share two machines."""

from collections.abc import Iterator

import pytest
from tests.machines.conftest import boot_storage_lab
from tests.machines.test_drbd_replica import COMMON, CUT_LINK, RESTORE_LINK, run_refused, wait_for_status
from tests.machines.test_kernel_dlm import BOOT_ID, MOUNTED, WRITE
from tests.manual.pages import read_example

from standfast.devtools.emulated.storage_lab import DISK, Machine, StorageLab, build_cluster_conf

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

# The machines have one network card, so link 1 is a second subnet on it.
SECOND_LINK = """[Service]
Type=oneshot
ExecStart=sh -c 'ip address add 10.1.5.20$(hostname | tail -c 2)/24 dev eth0'
[Unit]
Before=corosync.service drbd@r0.service
[Install]
WantedBy=multi-user.target
"""
CUT_LINK_0 = """nft add table inet cut
nft 'add chain inet cut input { type filter hook input priority 0; }'
nft add rule inet cut input ip saddr 10.1.4.201-10.1.4.202 iif eth0 drop
nft add rule inet cut input ip daddr 10.1.4.201-10.1.4.202 ip saddr 10.1.5.0/24 iif eth0 drop"""
RESOURCE = """resource r0 {
  volume 0 { device minor 0; meta-disk internal; }
  disk { fencing resource-and-stonith; }
  handlers { fence-peer "/usr/local/bin/standfast drbd-fence-peer"; }
  on vapp1 { address 10.1.4.201:7788; volume 0 { disk /dev/disk/shared1; } }
  on vapp2 { address 10.1.4.202:7788; volume 0 { disk /dev/disk/shared2; } }
}
"""
FORMAT = """drbdadm wait-connect r0; drbdadm new-current-uuid --clear-bitmap r0/0
drbdadm primary r0; mkfs.ext4 -q /dev/drbd0; udevadm settle; drbdadm secondary r0"""
DB_IS_MOUNTED = "grep -q ' /srv/db ' /proc/mounts"
ISCSI_AGENT = (
    f"OCF_RESKEY_name=x OCF_RESKEY_device={DISK.format(3)} OCF_RESKEY_portal=127.0.0.1 "
    "OCF_RESKEY_target=iqn.2005-03.com.example:data /opt/standfast/bin/python3 -m standfast.agents.storage.iscsi_"
)
DOCTOR = "standfast doctor || true"


@pytest.fixture(scope="module")
def lab() -> Iterator[StorageLab]:
    with boot_storage_lab(2, (256, 32, 32, 16, 256)) as lab:
        conf = build_cluster_conf(2)
        for n, machine in enumerate(lab.machines, 1):
            conf = conf.replace(f'nodeid="{n}">', f'nodeid="{n}"><altname name="10.1.5.20{n}"/>')
            machine.write_file("/etc/systemd/system/second-link.service", SECOND_LINK)
            machine.write_file("/etc/drbd.d/global_common.conf", COMMON)
        lab.shell_on_all("systemctl mask ssh; systemctl enable --now second-link")  # DRBD's units want sshd
        lab.start_cluster(conf)
        yield lab


@pytest.fixture(scope="module")
def drbd(lab: StorageLab) -> None:
    """Create the DRBD resource r0 with a file system, and leave it down."""
    lab.shell_on_all(
        "cat >/etc/drbd.d/r0.res; drbdadm create-md --force r0; drbdadm up r0", data=RESOURCE.encode()
    )
    lab.machines[0].shell(FORMAT)
    lab.shell_on_all("drbdadm down r0; sync")


def create_gfs2(lab: StorageLab) -> None:
    """Create /srv/web unless it is mounted. On a busy host, the command can time out and must be repeated."""
    lab.machines[0].wait_until(f"{MOUNTED} || standfast storage create web {DISK.format(0)} /srv/web --yes")


def reboot(machine: Machine) -> None:
    boot = machine.shell(f"{BOOT_ID}; systemd-run --quiet --on-active 1 systemctl reboot")
    machine.wait_until(f"test $({BOOT_ID}) != {boot}")


def test_gfs2_survives_the_loss_of_link_0(lab: StorageLab) -> None:
    first, second = lab.machines
    events = lab.list_power_events()
    create_gfs2(lab)
    assert lab.shell_on_all("cat /sys/kernel/config/dlm/cluster/protocol") == ["1", "1"]
    assert "sctp" in first.shell("standfast cluster ports | grep 21064").lower()
    lab.shell_on_all(WRITE)
    lab.shell_on_all(CUT_LINK_0)
    for machine in (first, second, first):
        print(machine.shell(f"date; {WRITE}; date"))
    first.wait_until("corosync-cfgtool -s | grep -q disconnected")
    assert len(second.shell("cat /srv/web/log").split()) == 5
    lab.shell_on_all(RESTORE_LINK)
    assert lab.list_power_events() == events


@pytest.mark.usefixtures("drbd")
def test_agent_resumes_io_when_the_handler_has_timed_out(lab: StorageLab) -> None:
    first = lab.machines[0]
    limit = COMMON.replace("usage-count no;", "usage-count no; cmd-timeout-long 3;")
    first.shell(read_example("drbd-existing").strip() + " --yes")
    wait_for_status(first, "Failover safe", "disk")
    primary, secondary = sorted(lab.machines, key=lambda one: one.shell("drbdadm role r0"))
    primary.write_file("/etc/drbd.d/global_common.conf", limit)
    primary.shell("dmesg --clear; mount /dev/drbd0 /mnt")
    secondary.shell(CUT_LINK)
    primary.shell("echo alone >/mnt/row; sync /mnt/row")
    assert "the cluster waits for it" in primary.shell("standfast replica status disk")
    assert "fence-peer helper broken" in primary.shell("dmesg")
    primary.write_file("/etc/drbd.d/global_common.conf", COMMON)
    primary.shell("umount /mnt")
    secondary.shell(RESTORE_LINK)
    wait_for_status(first, "Failover safe", "disk")
    first.shell(f"standfast service move disk {secondary.name}")
    assert secondary.shell("mount /dev/drbd0 /mnt; cat /mnt/row; umount /mnt") == "alone"
    first.shell("standfast service delete disk --wait --yes")


@pytest.mark.usefixtures("drbd")
def test_node_with_a_plain_drbd_resource_boots_without_its_peer(lab: StorageLab) -> None:
    first, second = lab.machines
    create_gfs2(lab)
    enable, create = read_example("drbd-plain").strip().split("\n", 1)
    lab.shell_on_all(f"{enable}\nsync")
    first.shell(f"{create} --yes --force")  # on a busy host, the fence agent's metadata times out
    first.wait_until("clustat | grep -q 'service:db .*started'")
    first.shell(f"{DB_IS_MOUNTED} || standfast service move db vapp1; echo kept >/srv/db/kept; sync")
    wants = "/etc/systemd/system/multi-user.target.wants/drbd.service"
    assert "waits for" in first.shell(f"ln -s /lib/systemd/system/drbd.service {wants}; {DOCTOR}; rm {wants}")
    assert "wfc-timeout" not in first.shell(DOCTOR)

    second.shell("standfast node stop --yes; systemctl stop drbd@r0.target drbd@r0.service; sync")
    lab.switch_off(second.name)
    reboot(first)
    assert not lab.is_on(second.name), "a node that had left was fenced"
    first.wait_until("fence_ack_manual -O -n vapp2")  # ends the wait for the absent node
    first.wait_until(DB_IS_MOUNTED)
    assert first.shell("cat /srv/db/kept") == "kept"
    previous_boot = first.shell("journalctl -b -1 -o cat _PID=1")
    assert previous_boot.index("Stopped standfastd") < previous_boot.index("Stopping drbd@r0")

    lab.switch_on(second.name)
    second.wait_until("drbdadm dstate r0 | grep -qx UpToDate/UpToDate")
    for machine in lab.machines:
        machine.wait_until(WRITE)


def test_export_that_targetcli_has_restored_is_removed_by_a_stop(lab: StorageLab) -> None:
    lab.machines[0].shell(
        f"{ISCSI_AGENT}export start; targetcli saveconfig /tmp/saved.json; {ISCSI_AGENT}export stop;"
        "targetctl restore /tmp/saved.json; ls -d /sys/kernel/config/target/core/iblock_0/standfast-*;"
        f'{ISCSI_AGENT}export stop; test -z "$(find /sys/kernel/config/target -name "standfast-*" -o -name "iqn.*")"'
    )


def test_storage_create_refuses_a_disk_that_a_devices_file_hides(lab: StorageLab) -> None:
    first, second = lab.machines
    create = f"standfast storage create more {DISK.format(4)} /srv/more --lvm more --dry-run"
    second.shell(
        "echo 'devices/use_devicesfile = 1' >>/etc/lvm/lvmlocal.conf; mkdir -p /etc/lvm/devices;"
        "touch /etc/lvm/devices/system.devices"
    )
    refusal = run_refused(first, create)
    assert "vapp2: LVM ignores" in refusal
    second.shell(refusal.partition("run there: ")[2])
    first.shell(create)
