"""An address or a device belongs to one service, whichever agents hold it."""

import pytest

from standfast.conf.checks.machine import MachineFacts
from standfast.conf.checks.resource_conflicts import list_added_conflicts
from standfast.conf.load import load

IP = '<ip address="10.1.4.150/24"/>'
IPADDR2 = '<ocf.heartbeat.IPaddr2 name="vip" ip="10.1.4.150"/>'


def make_fs(device):
    return f'<fs name="data" device="{device}" mountpoint="/srv/a"/>'


def make_filesystem(device, fstype="ext4", name="disk"):
    return f'<ocf.heartbeat.Filesystem name="{name}" device="{device}" directory="/srv/{name}" fstype="{fstype}"/>'


def load_services(*contents, before="", node="a"):
    services = "".join(f'\n<service name="s{at}">{one}</service>' for at, one in enumerate(contents, 1))
    nodes = f'<clusternodes><clusternode name="{node}" nodeid="1"/></clusternodes>'
    text = f'<cluster name="c" config_version="1">{nodes}<rm>{before}{services}</rm></cluster>'
    return load("f", text.encode(), machine=MachineFacts(disks={"/dev/sdb1": "2065", "LABEL=pages": "2065"}))


def list_conflicts(loaded):
    return [finding.text for finding in loaded.findings if finding.code == "I143"]


@pytest.mark.parametrize(
    ("first", "second", "held"),
    [
        (IP, IPADDR2, "address 10.1.4.150"),
        (IPADDR2, IPADDR2.replace("vip", "other").replace("IPaddr2", "IPaddr"), "address 10.1.4.150"),
        (
            '<ip address="fd00::1"/>',
            '<ocf.heartbeat.IPv6addr name="v" ipv6addr="FD00:0::1"/>',
            "address fd00::1",
        ),
        (make_fs("/dev/sdb1"), make_filesystem("/dev//sdb1"), "device /dev/sdb1"),
        (make_fs("/dev/sdb1"), make_filesystem("-L pages"), "device LABEL=pages"),
        (make_fs("UUID=12ab"), make_filesystem("/dev/disk/by-uuid/12ab"), "device UUID=12ab"),
        (make_fs("/dev/my-vg/lv"), make_filesystem("/dev/mapper/my--vg-lv"), "device /dev/my-vg/lv"),
        (
            '<lvm name="l" vg_name="vg"/>',
            '<ocf.heartbeat.LVM-activate name="l" vgname="vg" vg_access_mode="system_id"/>',
            "volume group vg",
        ),
    ],
)
def test_file_with_a_duplicate_loads_and_reports_it(first, second, held):
    loaded = load_services(first, second)
    assert loaded.cluster is not None
    assert list_conflicts(loaded) == [
        (
            f"service:s2: {held} also belongs to service:s1 (line 2), and must not be active twice; "
            "remove it from one of them"
        )
    ]


@pytest.mark.parametrize(
    "contents",
    [
        (IP, IPADDR2.replace("/>", ' nic="lo:0"/>')),
        (IP, '<lvs name="l" address="10.1.4.150" port="80"/>'),
        (IP, '<probe name="p" address="10.1.4.150"/>'),
        (make_filesystem("/dev/sdb1", "gfs2"), make_filesystem("/dev/sdb1", "gfs2", "other")),
        (make_filesystem("nas:/srv", "nfs"), make_filesystem("nas:/srv", "nfs", "other")),
        (make_filesystem("/dev/sdb1", "btrfs") + make_filesystem("/dev/sdb1", "btrfs", "other"),),
    ],
)
def test_resources_that_can_be_shared_do_not_conflict(contents):
    assert list_conflicts(load_services(*contents)) == []


def test_references_and_defaults_are_resolved():
    shared = f"<resources>{IPADDR2}</resources>"
    assert len(list_conflicts(load_services(IP, '<ocf.heartbeat.IPaddr2 ref="vip"/>', before=shared))) == 1
    defaults = '<resource-defaults><ocf.heartbeat.IPaddr2 nic="lo"/></resource-defaults>'
    assert list_conflicts(load_services(IP, IPADDR2, before=defaults)) == []


def test_only_a_further_holder_counts_as_an_added_conflict():
    third = IPADDR2.replace("vip", "other")
    one, two, three = (load_services(*(IP, IPADDR2, third)[:count]).cluster.rm for count in (1, 2, 3))
    added = [
        len(list_added_conflicts(*pair)) for pair in ((one, two), (two, two), (two, three), (three, two))
    ]
    assert added == [1, 0, 1, 0]


@pytest.mark.parametrize(
    ("address", "is_broadcast"),
    [("10.1.4.191", True), ("10.9.0.255/24", True), ("10.1.4.190", False), ("10.9.0.255/31", False)],
)
def test_broadcast_address_is_reported(address, is_broadcast):
    nodes = '<clusternodes><clusternode name="a" nodeid="1"/></clusternodes>'
    rm = f'<rm><service name="s"><ip address="{address}"/></service></rm>'
    text = f'<cluster name="c" config_version="1">{nodes}{rm}</cluster>'
    loaded = load("f", text.encode(), machine=MachineFacts(hostname="a", networks=("10.1.4.129/26",)))
    assert ("I109" in [finding.code for finding in loaded.findings]) == is_broadcast


def test_address_of_a_node_is_refused_for_an_ocf_agent():
    loaded = load_services(IPADDR2, node="10.1.4.150")
    assert (loaded.cluster, "I109" in [finding.code for finding in loaded.findings]) == (None, True)
