"""The drbd resource with the kernel's own DRBD, on two machines whose disks are in their memory."""

import json
from collections.abc import Iterator

import pytest
from tests.machines.conftest import site_of

from standfast.devtools.emulated.boot_site import WAIT_S, BootSite, build_rack_hardware

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

# With allow-two-primaries DRBD itself keeps nobody from being the second one.
RESOURCE = """\
resource r0 {
  device /dev/drbd0; disk /dev/ram0; meta-disk internal;
  net { protocol C; allow-two-primaries; ping-timeout 100; }
  on vapp1 { address 10.1.4.201:7788; }
  on vapp2 { address 10.1.4.202:7788; }
}
"""
PREPARE = """\
modprobe brd rd_nr=1 rd_size=32768
echo 'global { usage-count no; }' >/etc/drbd.d/global_common.conf
cat >/etc/drbd.d/r0.res
drbdadm create-md r0
drbdadm up r0
"""
FORMAT = """\
drbdadm wait-connect r0
drbdadm new-current-uuid --clear-bitmap r0
drbdadm primary r0
mkfs.ext4 -q /dev/drbd0
udevadm settle
drbdadm secondary r0
"""
SERVICE = """\
<service name="db" autostart="0" recovery="relocate">
  <drbd name="data" resource="r0"/>
  <fs name="data" device="/dev/drbd0" mountpoint="/srv/db" fstype="ext4"/>
</service>
"""


def on(site: BootSite, name: str, script: str, text: str | None = None) -> str:
    done = site.nodes[name].run(("sh", "-ec", script), text=text, timeout_s=WAIT_S)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.strip()


def is_confirmed_stopped(site: BootSite) -> bool:
    """Until both nodes have confirmed this for a new service, they may demote DRBD, and rg_test refuses a start."""
    services = json.loads(on(site, "vapp1", "clustat --json")).get("services") or ()
    return [(one["state"], one.get("unconfirmed_on", [])) for one in services] == [("disabled", [])]


@pytest.fixture(scope="module")
def site() -> Iterator[BootSite]:
    with site_of(build_rack_hardware(2), "drbd-utils") as site:
        site.power_on_and_await_join(*site.nodes)
        site.await_members(*site.nodes)
        for name in site.nodes:
            on(site, name, PREPARE, RESOURCE)
        on(site, "vapp1", FORMAT)
        site.add_service("vapp1", SERVICE)
        site.wait("db is stopped on both nodes", lambda: is_confirmed_stopped(site), pause_s=3)
        yield site


def test_no_node_becomes_primary_beside_one_that_a_person_has_made_so(site: BootSite) -> None:
    on(site, "vapp2", "drbdadm primary r0")
    done = site.nodes["vapp1"].run(("rg_test", "test", "/etc/cluster/cluster.conf", "start", "service", "db"))
    assert done.returncode != 0
    assert "r0 is primary on another node" in done.stdout + done.stderr
    assert on(site, "vapp1", "drbdadm role r0") == "Secondary/Primary"
    on(site, "vapp2", "drbdadm secondary r0")


def test_data_move_with_the_service(site: BootSite) -> None:
    on(site, "vapp1", "clusvcadm -e db -m vapp1; echo one >/srv/db/rows; clusvcadm -r db -m vapp2")
    assert on(site, "vapp2", "cat /srv/db/rows") == "one"
    assert on(site, "vapp1", "drbdadm role r0") == "Secondary/Primary"


def test_written_data_survives_a_stall_of_its_node(site: BootSite) -> None:
    on(site, "vapp2", "echo two >>/srv/db/rows; sync /srv/db/rows")
    site.lab.freeze("vapp2")
    site.wait(
        "vapp1 has the service",
        lambda: (
            [(one.state, one.owner) for one in site.fetch_status("vapp1").services or ()]
            == [("started", "vapp1")]
        ),
        pause_s=3,
    )
    assert on(site, "vapp1", "cat /srv/db/rows") == "one\ntwo"
