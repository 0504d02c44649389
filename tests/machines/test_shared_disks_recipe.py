"""The commands of docs/workloads/shared-disks.md on freshly booted machines, with clients outside the cluster.

The third machine is the disk array, with two iSCSI portals. It is also the export's client, and at last the new node.
The tests share the machines, and run in order.
"""

import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from tests.machines.conftest import boot_storage_lab
from tests.machines.test_kernel_dlm import MOUNTED, WRITE
from tests.manual.pages import read_example
from tests.support.waiting import eventually

from standfast.devtools.emulated.storage_lab import Machine, StorageLab, build_cluster_conf

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

ADDRESSES = {"db": "10.1.4.150", "web": "10.1.4.151"}
BACKSTORES = "/sys/kernel/config/target/core/fileio_0"
ARRAY = f"""modprobe -a target_core_file iscsi_target_mod
group=/sys/kernel/config/target/iscsi/iqn.2005-03.com.example:array/tpgt_1; lun=0
for serial in a b; do
  store={BACKSTORES}/$serial; mkdir -p $store $group/lun/lun_$lun; truncate -s 1G /var/lun-$serial
  echo fd_dev_name=/var/lun-$serial,fd_buffered_io=1,fd_dev_size={128 << 20} >$store/control
  echo 1 >$store/enable
  echo $serial >$store/wwn/vpd_unit_serial; ln -s $store $group/lun/lun_$lun/disk; lun=$((lun + 1))
done
cd $group/attrib; echo 0 >authentication; echo 1 >generate_node_acls; echo 0 >demo_mode_write_protect
for n in 11 12; do ip address add 10.1.4.$n/24 dev eth0; mkdir $group/np/10.1.4.$n:3260; done
echo 1 >$group/enable
nft 'add table ip cut; add chain ip cut input {{ type filter hook input priority 0; }}'
echo InitiatorName=iqn.2005-03.com.example:client1 >/etc/iscsi/initiatorname.iscsi"""
CUT = "nft add rule ip cut input ip saddr vapp2 ip daddr {} tcp dport 3260 reject with tcp reset"
RECONNECT = "nft flush chain ip cut input"
EXPORTED = "/dev/disk/by-path/ip-10.1.4.160:3260-iscsi-iqn.2005-03.com.example:data-lun-0"
METRICS = "curl -s 127.0.0.1:16852/metrics"
SSH_SERVER = """mkdir -p /root/.ssh; cat >/root/.ssh/authorized_keys
ls /etc/ssh/ssh_host_ed25519_key || ssh-keygen -qt ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key; systemctl start ssh"""


@pytest.fixture(scope="module")
def lab() -> Iterator[StorageLab]:
    with boot_storage_lab(3, (256,)) as booted:
        yield booted


def follow(machine: Machine, example: str) -> str:
    """Run commands of the manual, and confirm their plans."""
    script = re.sub(r"(?m)^standfast .*", r"\g<0> --yes", example.replace("\\\n", ""))
    setup = "exec 2>&1; export SYSTEMCTL_SKIP_SYSV=1"  # saves slow reloads
    return machine.shell(f"{setup}; {script}", timeout_s=1500)  # gfs2_jadd syncs each block


def connect_disks(machine: Machine) -> None:
    machine.write_file("/etc/multipath.conf", read_example("disks-multipath-conf"))
    follow(machine, read_example("disks-multipath"))
    machine.wait_until("test -b /dev/mapper/db; test -b /dev/mapper/web")


def start_node(machine: Machine) -> None:
    connect_disks(machine)
    conf = re.sub(r'token="\d+"', 'token="30000"', build_cluster_conf(2))  # udev starves an emulated daemon
    machine.write_file("/etc/cluster/cluster.conf", conf)
    machine.shell("systemctl --no-reload enable standfastd; sync -f /; systemctl start standfastd")


def await_service(lab: StorageLab, service: str, owner: Machine) -> None:
    """Wait until the outside client reads what the owner has just written, after all earlier records."""
    owner.wait_until(f"ss -Hltn src {ADDRESSES[service]}:80 | grep -q .")
    records = f"/srv/{service}/records"
    record = owner.shell(f"date +%s%N | tee -a {records}; sync {records}")
    expected = lab.core.run(
        ("sh", "-c", f"echo {record} >>/run/{service}; cat /run/{service}"), check=True
    ).stdout
    fetch = ("curl", "-s", "--noproxy", "*", "-m", "10", f"http://{ADDRESSES[service]}/records")
    eventually(lambda: lab.core.run(fetch).stdout == expected, within_s=60)


def await_condition(machine: Machine, kind: str, name: str, condition: str) -> None:
    """Wait until the metrics show the condition of an item on vapp2."""
    machine.wait_until(
        f"""{METRICS} | grep 'node="vapp2",kind="{kind}",name="{name}",condition="{condition}"'"""
    )


def count_power_cuts(lab: StorageLab) -> int:
    return sum("powering off" in event for event in lab.list_power_events())


def test_services_start_on_fresh_nodes(lab: StorageLab) -> None:
    first, second, array = lab.machines
    array.shell(ARRAY)
    with ThreadPoolExecutor() as pool:
        list(pool.map(start_node, (first, second)))
    first.shell("standfast wait")
    follow(first, read_example("disks-failover"))
    await_service(lab, "db", first)
    follow(first, read_example("disks-gfs2"))
    follow(first, read_example("disks-gfs2-service"))
    await_service(lab, "web", second)


def test_full_disks_move_and_grow_without_a_restart(lab: StorageLab) -> None:
    first, second, array = lab.machines
    for service in ADDRESSES:
        fill = (
            f"for size in 16M 1M; do while fallocate -l $size $(mktemp -p /srv/{service}); do :; done; done"
        )
        assert "No space left" in first.run(f"{fill}; cat /dev/zero >/srv/{service}/rest").stderr
    first.shell("standfast service move db vapp2")
    for point in ("/srv/db", "/srv/web"):
        first.wait_until(f"standfast status | grep '{point} is .*full'")
    servers = second.shell("pidof busybox")
    array.shell(f"for store in {BACKSTORES}/?; do echo fd_dev_size={256 << 20} >$store/control; done")
    for service, example in (("web", read_example("disks-grow")), ("db", read_example("disks-grow-size"))):
        assert "has grown" in follow(first, example)
        second.shell(f"dd if=/dev/zero of=/srv/{service}/more bs=1M count=8 conv=fsync")
        await_service(lab, service, second)
    assert second.shell("pidof busybox") == servers


def test_export_grows_under_its_client(lab: StorageLab) -> None:
    first, _, client = lab.machines
    follow(first, read_example("disks-export"))
    client.wait_until("iscsiadm --mode discovery --type sendtargets --portal 10.1.4.160 --login")
    client.wait_until(f"test -b {EXPORTED}")
    follow(first, read_example("disks-grow-export"))
    client.shell(f"iscsiadm --mode session --rescan; echo end | dd of={EXPORTED} bs=1M seek=199 conv=fsync")
    assert first.shell("dd if=/dev/san/disk1 bs=1M skip=199 iflag=direct | head -1") == "end"
    assert "conn error" not in client.shell("dmesg")
    client.shell("iscsiadm --mode node --logout")


def test_lost_path_is_reported_and_moves_nothing(lab: StorageLab) -> None:
    first, second, array = lab.machines
    first.shell("systemctl start standfast-metrics; ! mountpoint /srv/db || standfast service move db vapp2")
    servers = second.shell(f"{WRITE}; pidof busybox")
    array.shell(CUT.format("10.1.4.11"))
    for service in ADDRESSES:
        await_service(lab, service, second)
        await_condition(first, "multipath", service, "degraded")
    assert "multipath disk web is degraded: it has lost 1 of 2 paths" in first.run("standfast status").stdout
    assert second.shell("pidof busybox") == servers


def test_services_leave_a_node_that_has_lost_its_disks(lab: StorageLab) -> None:
    first, second, array = lab.machines
    array.shell(CUT.format("10.1.4.12"))
    second.shell(f"({WRITE}) >/dev/null 2>&1 </dev/null &")  # the withdrawal can hang in this process
    await_condition(first, "gfs2", "/srv/web", "failed")
    assert "/srv/web has failed: it has withdrawn" in first.run("standfast status").stdout
    await_service(lab, "db", first)
    array.shell(RECONNECT)
    await_service(lab, "web", first)


def test_withdrawn_node_recovers(lab: StorageLab) -> None:
    first, second, _ = lab.machines
    if count_power_cuts(lab):
        assert "did not release its locks" in first.shell("standfast fence history")
    else:
        follow(first, read_example("disks-withdrawal"))
    second.wait_until(WRITE)
    await_condition(first, "gfs2", "/srv/web", "ok")
    assert count_power_cuts(lab) == 1


def test_power_loss_keeps_every_record(lab: StorageLab) -> None:
    first, second, _ = lab.machines
    for service in ADDRESSES:
        await_service(lab, service, first)
    lab.switch_off(first.name)
    for service in ADDRESSES:
        await_service(lab, service, second)
    lab.switch_on(first.name)
    first.wait_until(WRITE)


def test_new_node_mounts_with_its_own_journal(lab: StorageLab) -> None:
    first, _, new = lab.machines
    new.shell("rm /etc/cluster/cluster.conf /etc/cluster/authkey")  # the lab has installed them
    connect_disks(new)
    key = first.shell(
        "mkdir -p /root/.ssh; cd /root/.ssh; ssh-keygen -qt ed25519 -N '' -f id_ed25519;"
        "echo StrictHostKeyChecking accept-new >config; cat id_ed25519.pub"
    )
    lab.shell_on_all(SSH_SERVER, data=f"{key}\n".encode())
    follow(first, read_example("disks-add-node"))
    for machine in lab.machines:
        machine.wait_until(MOUNTED)
    new.shell(WRITE)
    assert first.shell("tail -1 /srv/web/log") == new.name
    first.shell("standfast wait")


def test_maintenance_does_not_mistake_shared_mounts_for_services(lab: StorageLab) -> None:
    first = lab.machines[0]
    first.shell("standfast cluster maintenance on --yes")
    assert re.search(r'"differences":\s*\[\]', first.shell("standfast cluster maintenance off --yes --json"))
