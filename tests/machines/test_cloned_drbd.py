"""The clone example of docs/workloads/drbd.md, with LINBIT's unmodified agent and the DRBD of Debian's kernel."""

from collections.abc import Iterator

import pytest
from tests.machines.conftest import boot_storage_lab
from tests.manual.pages import read_example

from standfast.devtools.emulated.storage_lab import Machine, StorageLab, build_cluster_conf

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

EXAMPLE = read_example("drbd-linbit-clone")
RESOURCE_FILE = "/etc/drbd.d/r0.res"
HANDLER = "/usr/local/bin/standfast drbd-fence-peer"
RESOURCE = f"""resource r0 {{
  device /dev/drbd0; meta-disk internal;
  net {{ protocol C; ping-timeout 100; }}
  disk {{ fencing resource-and-stonith; c-plan-ahead 0; resync-rate 50M; }}
  handlers {{ fence-peer "{HANDLER}"; }}
  on vapp1 {{ disk /dev/disk/shared0; address 10.1.4.201:7788; }}
  on vapp2 {{ disk /dev/disk/shared1; address 10.1.4.202:7788; }}
}}
"""
PREPARE = f"""echo 'global {{ usage-count no; }}' >/etc/drbd.d/global_common.conf; cat >{RESOURCE_FILE}
drbdadm create-md r0; drbdadm up r0; drbdadm wait-connect r0"""
FORMAT = """drbdadm new-current-uuid --clear-bitmap r0
drbdadm primary r0; mkfs.ext4 -q /dev/drbd0; udevadm settle; drbdadm secondary r0"""
MOUNTED = "grep -q ' /srv/db ' /proc/mounts"
SCORE = "/run/standfast/pacemaker/crm_attribute -l reboot -n master-data -G -q"


class Volume:
    """The replicated file system, and the rows that were committed to it."""

    def __init__(self, lab: StorageLab) -> None:
        self.lab, self.rows = lab, list[str]()

    def verify(self, primary: Machine) -> None:
        """Wait for the mount on this node, commit a row, and check all rows."""
        primary.wait_until(f"{MOUNTED}; clustat | grep -q 'service:db .*{primary.name} .*started'")
        self.rows.append(f"{len(self.rows)}-{primary.name}")
        rows = primary.shell(f"cd /srv/db; echo {self.rows[-1]} >>rows; sync -f rows; cat rows")
        assert rows.split() == self.rows

    def wait_for_replication(self) -> tuple[Machine, Machine]:
        """Wait until the secondary could take over, check the data, and return the primary and the secondary."""
        for machine in self.lab.machines:
            machine.wait_until(
                f"grep -q 'Primary.* ds:UpToDate/UpToDate' /proc/drbd; test $({SCORE}) = 10000; sync -f /"
            )
        primary, secondary = sorted(self.lab.machines, key=lambda one: one.shell("drbdadm role r0"))
        self.verify(primary)
        return primary, secondary


@pytest.fixture(scope="module")
def volume() -> Iterator[Volume]:
    with boot_storage_lab(2, (32, 32)) as lab:
        lab.shell_on_all(PREPARE, data=RESOURCE.encode())
        lab.machines[0].shell(FORMAT)
        lab.shell_on_all("drbdadm down r0")
        lab.start_cluster(build_cluster_conf(2, f"<rm>{EXAMPLE}</rm>"))
        yield Volume(lab)


def test_start_and_switchover(volume: Volume) -> None:
    primary, secondary = volume.wait_for_replication()
    events = volume.lab.list_power_events()
    primary.shell("standfast service move disk")
    volume.verify(secondary)
    assert primary.shell("drbdadm role r0") == "Secondary/Primary"
    assert "not supported" not in primary.shell("standfast status")
    assert volume.lab.list_power_events() == events


def test_drain_switches_over_and_warns_about_the_last_copy(volume: Volume) -> None:
    primary, secondary = volume.wait_for_replication()
    events = volume.lab.list_power_events()
    warning = "no connected peer has an up-to-date copy of r0"
    assert warning not in primary.shell(f"standfast node standby {primary.name} --yes 2>&1")
    volume.verify(secondary)
    assert warning in secondary.run(f"standfast node standby {secondary.name} --dry-run").stderr
    primary.shell(f"test ! -e /sys/block/drbd0; standfast node unstandby {primary.name} --yes")
    assert volume.wait_for_replication()[0].name == secondary.name
    assert volume.lab.list_power_events() == events


def test_clean_shutdown_of_the_primary_fences_no_node(volume: Volume) -> None:
    primary, secondary = volume.wait_for_replication()
    events = volume.lab.list_power_events()
    primary.shell("standfast node stop --no-check")
    volume.verify(secondary)
    assert volume.lab.list_power_events() == events
    primary.shell("standfast node start")


def test_failover_after_power_loss(volume: Volume) -> None:
    primary, secondary = volume.wait_for_replication()
    volume.lab.switch_off(primary.name)
    volume.verify(secondary)
    volume.lab.switch_on(primary.name)
    assert volume.wait_for_replication()[0].name == secondary.name


def test_cold_start_does_not_promote_a_stale_copy(volume: Volume) -> None:
    lab = volume.lab
    primary, stale = volume.wait_for_replication()
    lab.shell_on_all("systemctl --no-reload disable standfastd; sync -f /")
    lab.switch_off(stale.name)
    volume.verify(primary)
    lab.switch_off(primary.name)
    lab.switch_on(primary.name)
    lab.switch_on(stale.name)

    stale.wait_for_boot()
    stale.shell("systemctl start --no-block standfastd")
    stale.wait_until(f"fence_node {primary.name}")  # ends the wait for the absent node
    stale.wait_until(f"clustat | grep -q 'copy:disk@{stale.name} .*started'")
    assert "no promotion score" in stale.run(f"clusvcadm -e primary:disk -m {stale.name} 2>&1").stdout
    assert stale.shell("drbdadm role r0; drbdadm dstate r0") == "Secondary/Unknown\nConsistent/DUnknown"
    assert "score" in stale.run("standfast why primary:disk").stdout

    primary.wait_for_boot()
    lab.start_cluster()
    volume.wait_for_replication()


def test_pacemaker_handler_is_reported_and_failover_resumes_once_it_is_replaced(volume: Volume) -> None:
    primary, secondary = volume.wait_for_replication()
    secondary.write_file(RESOURCE_FILE, RESOURCE.replace(HANDLER, "/usr/lib/drbd/crm-fence-peer.sh"))
    assert "crm-fence-peer.sh needs Pacemaker" in secondary.run("standfast doctor").stdout
    primary.shell("systemctl --no-reload disable standfastd; sync -f /")
    secondary.shell("dmesg --clear")
    volume.lab.switch_off(primary.name)
    secondary.wait_until("dmesg | grep -q 'fence-peer helper broken'")
    assert secondary.shell("drbdadm role r0") == "Secondary/Unknown"

    secondary.write_file(RESOURCE_FILE, RESOURCE)
    volume.verify(secondary)
