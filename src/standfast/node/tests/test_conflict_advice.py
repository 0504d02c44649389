"""The advice for a start that waits because another machine answers for its address."""

import pytest

from standfast.cluster.tests.test_requires_quorum import VIP, UnfencedCluster
from standfast.node.services.address_conflicts import explain_address_conflict

MAC = "02:00:00:00:00:02"
PROBLEM = f'another machine answers for 10.0.0.1 on "eth0", link address {MAC}'
ADDRESSES = {1: ("10.0.0.11",), 2: ("fd00::12", "10.0.0.12")}


def explain(tmp_path, steps, peer_mac):
    table = tmp_path / "arp"
    if peer_mac is not None:
        table.write_text(
            "IP address  HW type  Flags  HW address  Mask  Device\n"
            f"10.0.0.12  0x1  0x2  {peer_mac}  *  eth0\n"
            f"10.0.0.254  0x1  0x2  {MAC}  *  eth0\n"
        )
    cluster = UnfencedCluster(VIP)
    cluster.tell(*steps)
    return explain_address_conflict(PROBLEM, cluster.state, ADDRESSES, table)


def test_lost_node_is_recognized_and_the_probe_is_not_blamed(tmp_path):
    warning = explain(tmp_path, ["cut 1 2"], MAC)
    assert "which is node2" in warning.problem
    assert "5405/udp" in warning.remedy
    assert "arp_probe" not in warning.remedy


@pytest.mark.parametrize("peer_mac", ["02:00:00:00:00:03", "00:00:00:00:00:00", "", None])
def test_unrecognized_machine_may_be_the_lost_node_or_a_proxy(tmp_path, peer_mac):
    warning = explain(tmp_path, ["cut 1 2"], peer_mac)
    assert warning.problem == PROBLEM
    assert all(part in warning.remedy for part in ("if that is node2", "5405/udp", "arp_probe=0"))


def test_no_port_is_named_while_all_nodes_are_members(tmp_path):
    assert "5405" not in explain(tmp_path, [], MAC).text
