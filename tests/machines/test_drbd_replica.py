"""`standfast replica mirror` and the drbd-replica agent with the DRBD of Debian's kernel. The tests share one mirror."""

import itertools
import json
import re
import shlex
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import pytest
from tests.machines.conftest import boot_storage_lab
from tests.manual.pages import read_example

from standfast.devtools.demos.demo_output import wait_until
from standfast.devtools.emulated.disk_server import DiskState
from standfast.devtools.emulated.storage_lab import DISK, TIMEOUT_S, Machine, StorageLab
from standfast.errors import StandfastError

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

DISKS_MIB = (48, 40, 16, 16, 16, 16, 8)
# The default of half a second is too short for emulated machines.
COMMON = "global { usage-count no; } common { net { ping-timeout 100; } }"
MIRROR = f"standfast replica mirror data vapp1={DISK.format(0)} vapp2={DISK.format(1)} --mount /srv/data"
MOUNTED = "grep -q ' /srv/data ' /proc/mounts"
ROWS = "/srv/data/rows"
CUT_LINK = """nft add table inet cut
for hook in input output; do
  nft "add chain inet cut $hook { type filter hook $hook priority 0; }"
  nft add rule inet cut $hook tcp dport 7788 drop; nft add rule inet cut $hook tcp sport 7788 drop
done"""
RESTORE_LINK = "nft delete table inet cut"
TWO_VOLUMES = """resource r0 {
  disk { fencing resource-and-stonith; c-plan-ahead 0; }
  handlers { fence-peer "/usr/local/bin/standfast drbd-fence-peer"; }
  volume 0 { device minor 10; meta-disk internal; disk { resync-rate 50M; } }
  volume 1 { device minor 11; meta-disk internal; disk { resync-rate 1k; } }
  on vapp1 { address 10.1.4.201:7800; volume 0 { disk /dev/disk/shared2; } volume 1 { disk /dev/disk/shared3; } }
  on vapp2 { address 10.1.4.202:7800; volume 0 { disk /dev/disk/shared4; } volume 1 { disk /dev/disk/shared5; } }
}
"""
SLOW_MKFS = """#!/bin/sh
exec 7<"$2"; touch /run/formatting
while test -e /run/formatting; do sleep 1; done
exec mke2fs -t ext4 "$@"
"""


def wait_for_status(machine: Machine, pattern: str, service: str = "data") -> None:
    machine.wait_until(
        f"standfast replica status {service} >/run/status; grep -qE {shlex.quote(pattern)} /run/status"
    )
    print(machine.shell("cat /run/status"), flush=True)


def read_term(machine: Machine) -> int:
    return json.loads(machine.shell("standfast replica status data --json"))[0]["term"]


def run_refused(machine: Machine, command: str) -> str:
    done = machine.run(command)
    assert done.returncode != 0, done.stdout
    assert "Traceback" not in done.stderr
    return done.stdout + done.stderr


class Volume:
    """The mirrored file system, and a client outside the cluster that appends numbered rows to a file."""

    def __init__(self, lab: StorageLab) -> None:
        self.lab, self.acknowledged, self._numbers = lab, list[str](), itertools.count()

    def append_row(self, machine: Machine) -> bool:
        row = f"row-{next(self._numbers)}"
        with suppress(StandfastError):
            if not machine.run(
                f"echo {row} | dd of={ROWS} oflag=append conv=nocreat,notrunc,fsync"
            ).returncode:
                self.acknowledged.append(row)
                return True
        return False

    @contextmanager
    def write_continuously(self) -> Iterator[None]:
        """Append rows on whichever node accepts them. Some are acknowledged before the block, and some after it."""
        done = threading.Event()

        def write(machine: Machine) -> None:
            while not done.wait(0 if self.append_row(machine) else 3):
                pass

        writers = [threading.Thread(target=write, args=(one,), daemon=True) for one in self.lab.machines]
        for writer in writers:
            writer.start()
        try:
            self._wait_for_rows()
            yield
            self._wait_for_rows()
        finally:
            done.set()

    def _wait_for_rows(self) -> None:
        count = len(self.acknowledged) + 10
        wait_until(
            "rows are written", lambda: len(self.acknowledged) > count, timeout_s=TIMEOUT_S, pause_s=0.2
        )

    def verify(self, primary: Machine) -> None:
        """Wait for the mount on this node, write to it, and check that it has every acknowledged row."""
        primary.wait_until(
            f"{MOUNTED}; clustat | grep -q 'service:data-fs .*{primary.name} .*started'; touch {ROWS}"
        )
        assert self.append_row(primary)
        acknowledged = set(self.acknowledged)
        assert acknowledged <= set(re.findall(r"row-\d+", primary.shell(f"cat {ROWS}")))
        print(f"{len(acknowledged)} acknowledged rows are on {primary.name}", flush=True)

    def wait_until_safe(self) -> tuple[Machine, Machine]:
        """Wait until the secondary could take over, check the data, and return the primary and the secondary."""
        for machine in self.lab.machines:
            machine.wait_until("drbdadm dstate data | grep -qx UpToDate/UpToDate")
        wait_for_status(self.lab.machines[0], "Failover safe")
        primary, secondary = sorted(self.lab.machines, key=lambda one: one.shell("drbdadm role data"))
        assert secondary.shell("drbdadm role data") == "Secondary/Primary"
        self.verify(primary)
        return primary, secondary

    def boot_alone(self, survivor: Machine, absent: Machine) -> None:
        """Cut the power of both nodes, and start the cluster on one."""
        absent.shell("systemctl --no-reload disable standfastd; sync -f /")
        for operate in (self.lab.freeze, self.lab.switch_off, self.lab.switch_on):
            for machine in self.lab.machines:
                operate(machine.name)
        survivor.wait_for_boot()
        survivor.wait_until(f"fence_node {absent.name}")  # ends the wait for the absent node


def allow_ssh(client: Machine, server: Machine) -> None:
    key = client.shell(
        "mkdir -p /root/.ssh; ssh-keygen -qt ed25519 -N '' -f /root/.ssh/id_ed25519; cat /root/.ssh/*.pub"
    )
    server.write_file("/root/.ssh/authorized_keys", f"{key}\n")
    server.shell(
        "ls /etc/ssh/ssh_host_ed25519_key || ssh-keygen -qt ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key"
    )
    server.shell("systemctl --no-reload enable --now ssh")
    client.shell(f"ssh -o StrictHostKeyChecking=accept-new {server.name} true; sync -f /")


@pytest.fixture(scope="module")
def lab() -> Iterator[StorageLab]:
    with boot_storage_lab(2, DISKS_MIB) as lab:
        lab.shell_on_all("cat >/etc/drbd.d/global_common.conf", data=COMMON.encode())
        lab.start_cluster()
        allow_ssh(*lab.machines)
        yield lab


@pytest.fixture(scope="module")
def volume(lab: StorageLab) -> Volume:
    return Volume(lab)


def test_unsuitable_disks_are_refused_and_left_as_they_were(lab: StorageLab) -> None:
    first, second = lab.machines
    used, empty = DISK.format(4), DISK.format(2)

    def mirror(disk: str, options: str = "--yes") -> str:
        return run_refused(first, f"standfast replica mirror spare vapp1={empty} vapp2={disk} {options}")

    assert "too small" in mirror(DISK.format(6))
    assert "confirm with --yes" in mirror(used, "")
    second.shell(f"mkfs.ext4 -q {used}; mount {used} /mnt")
    assert "is in use" in mirror(used)
    second.shell("umount /mnt")
    assert "is not empty" in mirror(used)
    second.shell(f"e2fsck -n {used}; dd if=/dev/zero of={used} bs=1M count=16 oflag=direct")
    assert "Rolling back" in mirror(empty)  # both nodes see this disk
    lab.shell_on_all(f"test ! -e /etc/drbd.d/spare.res; cmp -n 1048576 {empty} /dev/zero")
    first.shell(f"standfast replica mirror spare vapp1={empty} vapp2={used} --dry-run")


def test_rollback_waits_for_an_interrupted_step(lab: StorageLab) -> None:
    first, second = lab.machines
    second.shell("mv /usr/sbin/mkfs.ext4 /root")
    second.write_file("/usr/sbin/mkfs.ext4", SLOW_MKFS, 0o755)
    first.shell(f"setsid {MIRROR} --yes >/run/output 2>&1 </dev/null & echo $! >/run/pid")
    second.wait_until("test -e /run/formatting")
    assert "remains from an earlier mirror" in run_refused(first, f"{MIRROR} --yes")
    first.shell("kill $(cat /run/pid)")
    second.wait_until("grep -q -- '-> FLOCK' /proc/locks")
    second.shell("rm /run/formatting; mv /root/mkfs.ext4 /usr/sbin")
    first.wait_until("grep -q 'safe to repeat' /run/output")
    lab.shell_on_all(f"test ! -e /etc/drbd.d/data.res; cmp -n 1048576 {DISK.format(1)} /dev/zero")


def test_one_command_mirrors_two_disks(volume: Volume) -> None:
    first = volume.lab.machines[0]
    output = first.shell(f"{MIRROR} --yes")
    print(output)
    assert "copy the disk from vapp2 to vapp1" in output  # the smaller one
    assert "vapp1: seeding [" in output
    assert "Failover safe" in first.shell("standfast replica status")
    volume.wait_until_safe()
    assert "drbd" not in first.run("standfast doctor | grep -iE '^ *(error|warn)'").stdout
    assert "already exists" in run_refused(first, f"{MIRROR} --yes")


def test_switchover_and_drain_fence_no_node(volume: Volume) -> None:
    primary, secondary = volume.wait_until_safe()
    events = volume.lab.list_power_events()
    primary.shell("standfast service move data")
    assert volume.wait_until_safe()[0].name == secondary.name
    secondary.shell(f"standfast node standby {secondary.name} --yes")
    volume.verify(primary)
    secondary.shell(f"test ! -e /sys/block/drbd0; standfast node unstandby {secondary.name} --yes")
    volume.wait_until_safe()
    assert volume.lab.list_power_events() == events


def test_power_loss_of_the_primary_loses_no_acknowledged_row(volume: Volume) -> None:
    primary, secondary = volume.wait_until_safe()
    # As on real hardware, the cluster is to notice the loss before DRBD does.
    secondary.shell("drbdadm net-options --ping-int=120 data")
    term = read_term(secondary)
    with volume.write_continuously():
        volume.lab.switch_off(primary.name)
        volume.verify(secondary)
    assert read_term(secondary) == term + 1  # the first promotion has succeeded
    volume.lab.switch_on(primary.name)
    secondary.shell("drbdadm adjust data")
    assert volume.wait_until_safe()[0].name == secondary.name


def test_link_loss_is_recorded_before_the_primary_writes_alone(volume: Volume) -> None:
    primary, secondary = volume.wait_until_safe()
    events = volume.lab.list_power_events()
    primary.shell("dmesg --clear")
    secondary.shell(CUT_LINK)
    assert volume.append_row(primary)
    assert "the cluster waits for it" in primary.shell("standfast replica status data")
    # The agent can resume I/O before the handler has exited.
    primary.wait_until("dmesg | grep -q 'fence-peer helper returned 4'", timeout_s=60)
    secondary.wait_until("drbdadm dstate data | grep -qx UpToDate/DUnknown")
    run_refused(secondary, "drbdadm primary data")
    run_refused(primary, "standfast service move data")
    assert volume.lab.list_power_events() == events

    # The secondary still considers itself UpToDate, but must not take over.
    primary.shell("systemctl --no-reload disable standfastd; sync -f /")
    volume.lab.switch_off(primary.name)
    wait_for_status(secondary, f"No primary: waiting for the data of {primary.name}")
    assert secondary.shell("drbdadm role data; drbdadm dstate data") == "Secondary/Unknown\nUpToDate/DUnknown"
    volume.lab.switch_on(primary.name)
    primary.wait_for_boot()
    volume.lab.start_cluster()
    volume.verify(primary)
    secondary.shell(RESTORE_LINK)
    volume.wait_until_safe()


def test_secondary_is_monitored(volume: Volume) -> None:
    primary, secondary = volume.wait_until_safe()
    events = volume.lab.list_power_events()
    secondary.shell("drbdadm down data")
    volume.verify(primary)
    volume.wait_until_safe()  # the cluster has restarted it

    secondary.set_disk_state(DiskState.FAILING, 0, 1)
    volume.verify(primary)
    wait_for_status(primary, "Failover unavailable")
    primary.wait_until("standfast report --events | grep -q 'data is Diskless'")
    secondary.set_disk_state(DiskState.HEALTHY)
    secondary.wait_until(f"clusvcadm -d copy:data@{secondary.name}; clusvcadm -e copy:data@{secondary.name}")
    volume.wait_until_safe()
    assert volume.lab.list_power_events() == events


def test_lone_consistent_disk_waits_after_a_cold_start(volume: Volume) -> None:
    primary, secondary = volume.wait_until_safe()
    volume.boot_alone(secondary, primary)
    wait_for_status(secondary, f"{secondary.name} +standby +unconfirmed")
    wait_for_status(secondary, f"No primary: waiting for .*{primary.name}")
    run_refused(secondary, "drbdadm primary data")
    assert secondary.shell("drbdadm dstate data") == "Consistent/DUnknown"
    primary.wait_for_boot()
    volume.lab.start_cluster()
    volume.wait_until_safe()


def test_split_brain_after_a_forced_promotion_is_resolved_only_by_a_reseed(volume: Volume) -> None:
    old, new = volume.wait_until_safe()
    new.shell(f"clusvcadm -d copy:data@{new.name}")
    old.shell("touch /srv/data/lost; sync -f /srv/data")
    volume.boot_alone(new, old)
    new.wait_until(f"clusvcadm -e copy:data@{new.name} || true; drbdadm dstate data | grep -q Outdated")
    wait_for_status(new, f"{new.name} +standby +unconfirmed")
    assert "will be LOST" in new.shell(f"standfast replica promote data {new.name} --force --yes")
    volume.verify(new)
    new.shell("test ! -e /srv/data/lost")

    old.wait_for_boot()
    volume.lab.start_cluster()
    wait_for_status(new, f"{old.name} .*split-brain")
    assert "Split-Brain detected but unresolved" in old.shell("dmesg")
    new.shell(f"standfast replica reseed data {old.name} --yes")
    assert volume.wait_until_safe()[0].name == new.name


def test_replaced_disk_is_overwritten_only_by_a_reseed(volume: Volume) -> None:
    primary, secondary = volume.wait_until_safe()
    index, copy = int(secondary.name == "vapp2"), f"copy:data@{secondary.name}"
    erase = f"dd if=/dev/zero of={DISK.format(index)} bs=1M count={DISKS_MIB[index]} oflag=direct"
    secondary.shell(f"clusvcadm -d {copy}; {erase}; mkswap {DISK.format(index)}; clusvcadm -e {copy}")
    wait_for_status(primary, f"{secondary.name} +standby +empty .*type swap and cannot be reseeded")
    data_id = secondary.shell("md5sum /var/lib/standfast/drbd-replica/data")
    refusal = primary.shell(f"! standfast replica reseed data {secondary.name} --yes 2>&1")
    assert "has not begun: " in refusal
    secondary.wait_until(f"test \"$(md5sum /var/lib/standfast/drbd-replica/data)\" != '{data_id}'")
    assert secondary.shell(f"blkid -p -o value -s TYPE {DISK.format(index)}") == "swap"
    secondary.shell(erase)
    wait_for_status(primary, f"{secondary.name} +standby +empty .*no DRBD metadata")
    primary.shell(f"standfast replica reseed data {secondary.name} --yes")
    volume.wait_until_safe()
    primary.shell("standfast service move data")
    volume.verify(secondary)


def test_peer_is_barred_until_all_volumes_are_in_sync(lab: StorageLab) -> None:
    first, second = lab.machines
    lab.shell_on_all("cat >/etc/drbd.d/r0.res; drbdadm create-md --force r0", data=TWO_VOLUMES.encode())
    first.shell("drbdadm up r0; drbdadm primary --force r0; udevadm settle; drbdadm down r0")
    (command,) = re.findall(
        r"^standfast service .*drbd-replica.*", read_example("drbd-existing"), re.MULTILINE
    )
    first.shell(f"{command} --yes")
    second.wait_until("test \"$(drbdadm dstate r0 | xargs)\" = 'UpToDate/UpToDate Inconsistent/UpToDate'")
    wait_for_status(first, "vapp2 +standby +seeding 5[0-9]%", "disk")
    wait_for_status(first, "Failover unavailable", "disk")
    run_refused(first, "standfast service move disk vapp2")
    first.shell("clusvcadm -d copy:disk@vapp1")
    wait_for_status(second, "No primary: waiting for the data of vapp1", "disk")
    run_refused(second, "standfast replica promote disk vapp2 --force --yes")

    lab.shell_on_all("sed -i 's/rate 1k/rate 50M/' /etc/drbd.d/r0.res")
    second.shell("drbdadm adjust r0; clusvcadm -e copy:disk@vapp1")
    wait_for_status(first, "Failover safe", "disk")
    first.shell("standfast service move disk vapp2")
    assert second.shell("drbdadm role r0").split() == ["Primary/Secondary"] * 2
