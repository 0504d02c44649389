"""A cluster exports a disk with LIO and imports it with open-iscsi, on emulated machines."""

import shlex
from collections.abc import Iterator

import pytest
from tests.machines.conftest import boot_storage_lab
from tests.machines.test_drbd_replica import allow_ssh

from standfast.devtools.emulated.disk_server import DiskState
from standfast.devtools.emulated.storage_lab import StorageLab, build_cluster_conf

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

PYTHON = "/opt/standfast/bin/python3"
PASSWORD = "s3cret#with=$igns"
DISK = "/dev/disk/iscsi/data"
ACCESS = f'portal="10.1.4.160" target="iqn.2005-03.com.example:data" chap_user="u" chap_password="{PASSWORD}"'
IMPORT = f'<iscsi><import name="data" {ACCESS}/></iscsi>'
EXPORT = f"""<rm><failoverdomains><failoverdomain name="d" restricted="1" ordered="1" nofailback="1">
<failoverdomainnode name="vapp1" priority="1"/><failoverdomainnode name="vapp2" priority="2"/>
</failoverdomain></failoverdomains>
<service name="san" domain="d"><ip address="10.1.4.160"/>
<iscsi-export name="data" device="/dev/disk/shared0" {ACCESS}/></service></rm>"""
WRITER = """n=0; while [ ! -e /run/stop ]; do
echo $n | dd of=$1 bs=512 seek=$n conv=sync,nocreat oflag=direct status=none; echo $n >>/run/acked; n=$((n+1)); sleep 0.5
done"""
GFS2 = f'<dlm enabled="1"><mount device="{DISK}" mountpoint="/srv/data"/></dlm>'
MOUNTED = "grep -q ' /srv/data gfs2 ' /proc/mounts"
START = "systemctl --no-block start standfastd"  # `standfast node start` times out on a busy host
SERVING = "grep -q 1 /sys/kernel/config/target/iscsi/iqn*/tpgt_1/enable"


@pytest.fixture
def lab(request: pytest.FixtureRequest) -> Iterator[StorageLab]:
    with boot_storage_lab(getattr(request, "param", 2), (256,)) as booted:
        yield booted


def start_daemons(lab: StorageLab, elements: str) -> None:
    script = f"cat >/etc/cluster/cluster.conf; systemctl --no-reload enable standfastd; sync; {START}"
    # An emulated daemon needs longer than the grace period to restart.
    conf = build_cluster_conf(2, elements).replace("<fence_daemon", '<fence_daemon post_fail_delay="60"')
    lab.shell_on_all(script, data=conf.encode())


def test_export_fails_over_without_an_error_or_a_lost_write(lab: StorageLab) -> None:
    client, server = lab.machines
    start_daemons(lab, IMPORT + EXPORT)
    for machine in lab.machines:
        machine.wait_until(f"test -b {DISK}")
    identity = client.shell(f"sg_vpd --page=di {DISK}")
    client.write_file("/run/writer", WRITER)
    client.shell(f"touch /run/acked; systemd-run --unit=writer sh -e /run/writer {DISK}")

    def await_writes() -> None:
        count = int(client.shell("wc -l </run/acked")) + 5
        client.wait_until(f"[ $(wc -l </run/acked) -gt {count} ] || ! systemctl is-active writer")
        client.shell("systemctl is-active writer")
        assert client.shell(f"sg_vpd --page=di {DISK}") == identity

    await_writes()
    client.shell(f"{SERVING}; systemctl kill --kill-whom main -s KILL standfastd")
    await_writes()
    client.wait_until(
        "sleep 3; [ $(journalctl -u standfastd | grep -c 'member.online subject=vapp1') -gt 1 ]"
    )
    await_writes()
    server.wait_until(f"{SERVING} || clusvcadm -r san -m vapp2")
    await_writes()
    server.shell(SERVING)
    lab.switch_off(server.name)
    await_writes()
    client.wait_until("touch /run/stop; ! systemctl is-active writer")
    acked = client.shell("cat /run/acked").split()
    stored = client.shell(f"dd if=/dev/disk/shared0 iflag=direct count={len(acked)} | tr -d '\\0'")
    assert stored.split() == acked

    shown = client.shell(
        "journalctl; standfast report --events; standfast doctor || true; standfast status --json || true"
    )
    assert "naa.6001405" in shown
    assert PASSWORD not in shown
    assert client.run("grep -rlD skip s3cret /var/log").stdout == ""

    client.write_file(
        "/run/new", build_cluster_conf(2, EXPORT).replace('config_version="1"', 'config_version="2"')
    )
    client.shell(f"mkfs.ext4 -qF {DISK}; mount {DISK} /mnt; ccs_tool update /run/new")
    client.wait_until("sleep 3; journalctl -u standfastd | grep 'still in use'")
    client.shell("touch /mnt/file; umount /mnt")
    client.wait_until(f"! test -L {DISK} && ! iscsiadm -m session && ! grep -r s3cret /etc/iscsi")


def test_exported_volume_moves_at_once_and_leaves_a_failed_disk(lab: StorageLab) -> None:
    first, second = lab.machines
    first.shell("vgcreate san /dev/disk/shared0; lvcreate -n disk1 -L 100M san; vgchange -an san")
    volume = EXPORT.replace("/dev/disk/shared0", "/dev/san/disk1")
    start_daemons(lab, IMPORT + volume.replace("<ip ", '<lvm name="san" vg_name="san"/><ip '))
    for machine in lab.machines:
        machine.wait_until(f"test -b {DISK}")
    read = f"dd if={DISK} of=/dev/null iflag=direct count=1"

    # Without the filter, the move would last as long as the import's timeout of 300 s.
    first.shell(f"standfast service move san vapp2; {read}", timeout_s=150)
    second.shell(SERVING)

    second.set_disk_state(DiskState.FAILING, 0)
    second.shell(f"while {SERVING}; do sleep 1; done", timeout_s=40)
    first.shell(read, timeout_s=200)  # it waits, and gets no error
    first.shell(SERVING)


def test_gfs2_on_the_own_export_survives_cluster_stops(lab: StorageLab) -> None:
    one, two = lab.machines
    one.shell("mkfs.gfs2 -O -t VMCluster:data -j 2 /dev/disk/shared0")

    def write_without_sync() -> None:
        for machine in lab.machines:
            machine.wait_until(MOUNTED)
        lab.shell_on_all("hostname >>/srv/data/$(hostname)")

    start_daemons(lab, IMPORT + EXPORT + GFS2)
    write_without_sync()
    one.shell("standfast node stop")
    two.wait_until(SERVING)
    two.shell("hostname >>/srv/data/vapp2; standfast node stop")

    lab.shell_on_all(START)  # with sessions that are waiting for the target
    write_without_sync()
    lab.shell_on_all("sync")
    for switch in (lab.switch_off, lab.switch_on):
        for machine in lab.machines:
            switch(machine.name)
    write_without_sync()
    lab.shell_on_all("standfast node stop")

    one.shell("fsck.gfs2 -n /dev/disk/shared0; mount -o lockproto=lock_nolock /dev/disk/shared0 /mnt")
    assert one.shell("cat /mnt/vapp*").split() == ["vapp1"] * 3 + ["vapp2"] * 4


def test_full_stop_unmounts_gfs2_before_it_stops_the_export(lab: StorageLab) -> None:
    one, two = lab.machines
    one.shell("mkfs.gfs2 -O -t VMCluster:data -j 2 /dev/disk/shared0")
    allow_ssh(one, two)
    start_daemons(lab, IMPORT + EXPORT + GFS2)
    for machine in lab.machines:
        machine.wait_until(MOUNTED)
    lab.shell_on_all("hostname >/srv/data/$(hostname)")

    one.shell("standfast cluster stop --yes", timeout_s=400)

    lab.shell_on_all(f"! ({MOUNTED}) && ! ({SERVING})")
    one.shell("fsck.gfs2 -n /dev/disk/shared0; mount -o lockproto=lock_nolock /dev/disk/shared0 /mnt")
    assert one.shell("cat /mnt/vapp*").split() == ["vapp1", "vapp2"]


@pytest.mark.parametrize("lab", [1], indirect=True)
def test_agents_refuse_bad_input_and_report_a_lost_target(lab: StorageLab) -> None:
    machine = lab.machines[0]
    target = "iqn.2005-03.com.example:Other"
    defaults = {"name": "x", "portal": "[::1]:3261", "target": target, "device": "/dev/ram0", "timeout": "5"}
    defaults |= {"chap_user": "u", "chap_password": PASSWORD}

    def expect(call: str, status: int = 0, text: str = "", **given: str) -> None:
        variables = shlex.join(f"OCF_RESKEY_{name}={value}" for name, value in (defaults | given).items())
        done = machine.run(
            f"env OCF_CHECK_LEVEL=10 {variables} {PYTHON} -m standfast.agents.storage.iscsi_{call}"
        )
        assert (done.returncode, text in done.stdout) == (status, True), done

    machine.shell("modprobe brd rd_size=16384; mkfs.ext4 -qF /dev/ram0; mount /dev/ram0 /mnt")
    expect("export start", 1, "still mounted on /mnt")
    machine.shell("umount /mnt")
    expect("export start")
    expect("export status")
    expect("import start", 1, "denied the login", chap_password="a-wrong-password")
    expect("import start", 1, "denied the login", chap_user="", chap_password="")
    expect("import start", 1, "denied the login", initiator="system")
    expect("import start")
    expect("import status", 1, "predates a change", lun="1")
    machine.shell("! sg_persist --out --register --param-sark=1 /dev/disk/iscsi/x")
    # A second target keeps the portal open, so that reconnecting is rejected by LIO instead of by TCP.
    expect("export start", target=f"{target}2", device="/dev/ram1")
    lost = "grep FREE /sys/class/iscsi_session/*/state"
    expect("export stop")
    machine.wait_until(lost)
    expect("import status", 1, "has not responded")
    expect("export start")
    machine.wait_until("dd if=/dev/disk/iscsi/x of=/dev/null iflag=direct count=1")
    expect("export stop")
    expect("export stop", target=f"{target}2")
    machine.wait_until(lost)
    expect("import stop")
    expect("import status", 7)
    expect("import start", 1, "cannot log in to [::1]:3261")
    expect("import stop")
    foreign = f"/sys/kernel/config/target/iscsi/{target}"
    machine.shell(f"mkdir {foreign}")
    expect("export start", 1, "outside the cluster")
    expect("export stop", 150, "left alone")
    machine.shell(f"rmdir {foreign}")
