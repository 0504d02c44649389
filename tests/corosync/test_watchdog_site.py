"""Nodes with watchdog leases and the default timers, on an ordinary site."""

import re
from collections.abc import Iterator

import pytest
from tests.corosync.site_rig import SiteRig, site_rig
from tests.corosync.storm_rig import SERVICE, now_ms
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(600)]


@pytest.fixture
def rig() -> Iterator[SiteRig]:
    with site_rig(3, fencing=("watchdog",)) as rig:
        rig.await_members()
        yield rig.begin()


def damage_path(rig: SiteRig, ends: tuple[str, str], percent: int) -> None:
    for end, peer in (ends, ends[::-1]):
        address = rig.shell(peer, "ip -brief link show eth0").split()[2]
        rig.drop_input(end, f"ether saddr {address} numgen random mod 100 < {percent}")


def test_only_one_end_of_a_lossy_path_withdraws_and_it_returns_after_the_repair(rig: SiteRig) -> None:
    ends = ("vapp1", "vapp2")
    damage_path(rig, ends, 60)

    lost = eventually(lambda: re.search(r"fence\.done subject=(\S+)", rig.log()), within_s=150)[1]
    assert lost in ends
    assert rig.owner(on="vapp3") != lost
    assert set(re.findall(r"node\.gives-way subject=(\S+)", rig.log())) == {lost}
    assert set(re.findall(r"(\S+) +standfast watcher: this node will be reset", rig.log())) <= {lost}

    for end in ends:
        rig.drop_nothing(end)
    rig.await_members()


@pytest.mark.parametrize("cable", ["vapp1", "vapp2", "between"])
def test_lossy_cable_costs_only_one_of_two_nodes_with_a_witness(cable: str) -> None:
    with site_rig(2, fencing=("watchdog",), has_witness=True) as rig:
        rig.await_members()
        rig.begin()
        rig.shell("vapp1", f"standfast service move {SERVICE} {cable.replace('between', 'vapp1')} --yes")
        rig.set_stop_time(20)  # the daemon of a node that withdraws outlives its corosync
        if cable == "between":
            damage_path(rig, rig.names, 45)
        else:
            rig.site.set_loss(cable, 45)

        def find_lost() -> set[str]:
            return {*re.findall(r"node\.gives-way subject=(\S+)", rig.log()), *rig.site.list_resets()}

        eventually(lambda: len(find_lost()) > 1 or "fence.done" in rig.log(), within_s=200)
        (survivor,) = set(rig.names) - find_lost()
        assert survivor != cable
        eventually(lambda: rig.owner(on=survivor) == survivor)


def test_cable_with_bit_errors_costs_only_its_own_node(rig: SiteRig) -> None:
    owner = rig.owner()
    server, faulty = rig.web_server(owner), rig.others(owner)[-1]
    for node in rig.names:
        address = rig.shell(faulty, "ip -brief link show eth0").split()[2]
        source = "iifname eth0" if node == faulty else f"ether saddr {address}"
        for sizes, percent in (("0-99", 15), ("100-250", 33), ("251-600", 60), ("601-65535", 93)):
            rig.drop_input(node, f"{source} meta length {sizes} numgen random mod 100 < {percent}")

    rig.node(owner).run(("timeout", "30", "standfast", "config", "set", "post_join_delay=7", "--yes"))
    eventually(lambda: f"fence.done subject={faulty}" in rig.log(), within_s=150)
    assert set(re.findall(r"node\.gives-way subject=(\S+)", rig.log())) <= {faulty}
    assert rig.web_server(owner) == server


def test_blocked_probe_port_is_reported_until_it_is_open(rig: SiteRig) -> None:
    def is_reported() -> bool:
        return "cannot reach port 5405/tcp on vapp3" in rig.node("vapp1").run(("standfast", "status")).stdout

    rig.drop_input("vapp3", "tcp dport 5405")
    eventually(is_reported, within_s=120)
    rig.drop_nothing("vapp3")
    eventually(lambda: not is_reported())


def test_lease_takes_over_from_a_bmc_that_has_lost_power_with_its_node() -> None:
    with site_rig(3, fencing=("bmc", "watchdog")) as rig:
        rig.await_members()
        owner = rig.owner()
        survivor = rig.others(owner)[0]
        print(rig.shell(survivor, "standfast forecast || true"))
        lost_ms = now_ms()
        rig.site.unplug(owner)
        eventually(lambda: f"fence.done subject={owner}" in rig.log(), within_s=150)
        print(f"served again after {(rig.answers() - lost_ms) / 1000:.1f} s")
        assert rig.owner(on=survivor) != owner
        assert rig.site.list_resets() == []
