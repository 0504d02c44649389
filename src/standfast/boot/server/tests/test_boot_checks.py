"""Each trap of a boot server is named, with the way out of it."""

import pytest
from msgspec.structs import replace

from standfast.boot.server.boot_checks import BootFacts, find_faults, find_risks
from standfast.boot.site.settings import BootNode, RootMode, Site
from standfast.conf.load import load

CONF = b"""<cluster name="test" config_version="1"><clusternodes>
<clusternode name="vapp1" nodeid="1"><fence><method name="1"><device name="board"/></method></fence></clusternode>
<clusternode name="vapp2" nodeid="2"><fence><method name="1"><device name="board"/></method></fence></clusternode>
<clusternode name="vapp3" nodeid="3"><fence><method name="1"><device name="board"/></method></fence></clusternode>
</clusternodes><fencedevices><fencedevice name="board" agent="fence_manual"/></fencedevices></cluster>"""
CLUSTER = load("cluster.conf", CONF).cluster
NODES = tuple(
    BootNode(name=f"vapp{i}", macs=(f"00:0c:29:10:52:d{i}",), address=f"10.1.4.20{i}") for i in (1, 2)
)
FACTS = BootFacts(
    site=Site(network="10.1.4.0/24", address="10.1.4.1", interface="eth0", domain="x", image=4, nodes=NODES),
    cluster=CLUSTER,
    images=frozenset({4}),
    differing=(),
    stopped=(),
    admitted=frozenset(),
    other_dhcp="",
    spread_s=2,
)


def test_a_boot_server_in_order_has_no_fault() -> None:
    assert list(find_faults(FACTS)) == []


def test_a_root_over_nfs_is_a_risk_and_no_fault() -> None:
    site = replace(FACTS.site, root=RootMode.NFS)
    assert list(find_faults(replace(FACTS, site=site))) == []
    assert next(find_risks(site)).startswith("vapp1, vapp2: the root is on this server")


@pytest.mark.parametrize(
    ("change", "said"),
    [
        ({"other_dhcp": "10.1.4.77"}, "10.1.4.77 is another DHCP server in 10.1.4.0/24"),
        (
            {"stopped": ("standfast-boot-http",)},
            "standfast-boot-http is not running; check its log, and start it with: standfast boot apply",
        ),
        ({"differing": ("/tftpboot/x",)}, "(/tftpboot/x, ...): standfast boot apply"),
        ({"images": frozenset()}, "image 4, which vapp1, vapp2 boot, is missing"),
        ({"site": replace(FACTS.site, image=0)}, "there is no image for vapp1, vapp2"),
        ({"loopback_hosts": ("/x/etc/hosts",)}, "/x/etc/hosts maps a node name to a loopback address"),
        ({"missing_key": "/etc/cluster/own"}, "/etc/cluster/own is missing, so no node can join"),
        ({"cluster": None}, "no valid cluster.conf"),
        (
            {"cluster": replace(CLUSTER, nodes=CLUSTER.nodes[:1])},
            "vapp2 boots from here but is not in cluster.conf",
        ),
        (
            {"cluster": replace(CLUSTER, nodes=tuple(replace(node, methods=()) for node in CLUSTER.nodes))},
            "vapp1 has no fence device",
        ),
        (
            {"site": replace(FACTS.site, root=RootMode.NFS), "serves_nfs": False},
            "no NFS server is running here",
        ),
        (
            {"site": replace(FACTS.site, mirror_of="10.1.4.2"), "behind_s": 3600},
            "10.1.4.2 was last copied 60 minutes",
        ),
        (
            {"spread_s": 40},
            "the first node fences the others after 6 s: set <fence_daemon post_join",
        ),
    ],
)
def test_each_trap_is_named(change, said) -> None:
    assert said in "\n".join(find_faults(replace(FACTS, **change)))
