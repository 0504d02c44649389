"""Paths that begin to drop large packets, or a share of all packets, while corosync runs."""

import re

import pytest
from tests.corosync.booted import BootedMachine, two_machines
from tests.corosync.machines import Machine, add_service, machines, owner_of, short_folder, start_all
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

Node = Machine | BootedMachine
LARGE = "meta length > 1000"
RANDOM = "numgen random mod 100 < 15"


def drop_packets(node: Node, match: str) -> None:
    node.must(
        "nft",
        "add table ip path; add chain ip path in { type filter hook prerouting priority -450; }; "
        f"flush chain ip path in; add rule ip path in iifname != lo {match} drop",
    )


def read_status(node: Node) -> str:
    return " ".join(node.run("standfast", "status").stdout.split())


def await_status(node: Node, text: str) -> None:
    eventually(lambda: text in read_status(node), what=f'"{text}" on {node.name}')


def read_number(node: Node, key: str) -> int:
    which = "stats" if key.startswith("stats.") else "icmap"
    found = re.search(r"= (\d+)", node.run("corosync-cmapctl", "-m", which, "-g", key).stdout)
    return int(found[1]) if found else -1


def count_rings(node: Node) -> int:
    count = read_number(node, "stats.srp.operational_entered")
    assert count > 0
    return count


def change_token(node: Node) -> None:
    """Send a large message, and make corosync reload its configuration."""
    node.must("standfast", "config", "set", "token=6000", "--yes")
    eventually(lambda: read_number(node, "runtime.config.totem.token") == 6000)


@pytest.mark.parametrize("knet_mtu", [0, pytest.param(1300, marks=pytest.mark.long)])
def test_dropped_large_packets_are_named_and_interrupt_nothing(knet_mtu: int) -> None:
    with short_folder() as folder, machines(folder, 3) as trio:
        one, _, three = trio
        for machine in trio if knet_mtu else ():
            machine.edit("<totem ", f'<totem knet_mtu="{knet_mtu}" ')
        add_service(trio)
        start_all(trio)
        eventually(lambda: owner_of(one))
        before = owner_of(one), count_rings(one)

        drop_packets(three, LARGE)
        await_status(one, "vapp1: link 0 to vapp3 drops packets larger than 1000 bytes")
        change_token(one)
        eventually(lambda: read_number(one, "totem.knet_mtu") == 1000)

        three.must("nft", "delete table ip path")
        eventually(lambda: "packets" not in read_status(one))
        eventually(lambda: read_number(one, "stats.knet.node3.link0.mtu") > 1000)
        eventually(lambda: read_number(one, "totem.knet_mtu") == knet_mtu)
        assert (owner_of(one), count_rings(one)) == before


@pytest.mark.long
def test_dropped_large_packets_interrupt_nothing_where_ping_does_not_show_them() -> None:
    with short_folder() as folder, machines(folder, 2) as pair:
        one, _ = pair
        start_all(pair)
        rings = count_rings(one)
        for machine in pair:
            drop_packets(machine, f"meta l4proto udp {LARGE}")
        change_token(one)
        await_status(one, "drops corosync's large packets")
        assert count_rings(one) == rings


@pytest.mark.long
def test_two_nodes_under_systemd_report_both_faults_and_keep_their_link() -> None:
    with two_machines() as (one, two):
        for machine in (one, two):
            machine.install()
            machine.power_on()
        eventually(lambda: one.run("clustat").stdout.count(", rgmanager") == 2)
        rings, downs = count_rings(one), read_number(one, "stats.knet.node2.link0.down_count")

        drop_packets(two, LARGE)
        await_status(one, "link 0 to vapp2 drops packets larger than 1000 bytes")
        change_token(one)
        assert count_rings(one) == rings

        drop_packets(two, RANDOM)
        await_status(one, "link 0 to vapp2 loses packets")
        assert "larger than" not in read_status(one)
        assert read_number(one, "stats.knet.node2.link0.down_count") == downs


@pytest.mark.long
def test_stopped_node_causes_no_loss_warning_between_the_others() -> None:
    """Its machine answers with "port unreachable", so knet must repeat its next send, to whichever peer."""
    with short_folder() as folder, machines(folder, 3) as trio:
        one, two, three = trio
        start_all(trio)
        three.must("standfast", "node", "stop")

        def count_retries_without_warning() -> int:
            assert "loses packets" not in read_status(one)
            return max(
                read_number(node, f"stats.knet.node{peer}.link0.tx_ping_retries")
                for node, peer in ((one, 2), (two, 1))
            )

        eventually(lambda: count_retries_without_warning() >= 30, within_s=180, what="30 repeated pings")
