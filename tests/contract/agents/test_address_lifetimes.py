"""Lifetimes of virtual IPs in the real kernel: what a renewal and an expiry change, and what they leave alone."""

import json
import sys
from pathlib import Path

import pytest
from tests.contract.agents.network import Cable, Namespace
from tests.support.waiting import eventually

from standfast.wire.paths import PREFIX_VARIABLE

PRELUDE = """
import subprocess, sys
from standfast.linux.address_table import AddressTable
from standfast.node.services.address_lifetimes import AddressLifetimes, VirtualIp
lifetimes, wanted = AddressLifetimes(sys.argv[1]), [VirtualIp(address) for address in sys.argv[2:]]
def ip(words): subprocess.run(["ip", *words.split()], check=True)
"""
RACE = """
table = AddressTable()
for _ in range(15):
    ip(f"-batch {sys.argv[1]}/add")
    removal = subprocess.Popen(["ip", "-batch", f"{sys.argv[1]}/del"])
    while removal.poll() is None:
        for address in table.list_addresses():
            if address.prefix in (32, 128) and address.index > 1:
                table.set_lifetime(address, 100, address.flags)
    left = [address.local for address in table.list_addresses() if address.valid_s <= 100]
    assert (removal.returncode, left) == (0, []), left
"""
VIPS = ("10.1.4.150", "fd00:4::150")


def run(node: Namespace, prefix: Path, code: str, *addresses: str) -> None:
    ended = node.run(sys.executable, "-c", PRELUDE + code, str(prefix), *addresses)
    assert (ended.returncode, ended.stderr) == (0, "")


def start(node: Namespace, prefix: Path, *addresses: str) -> None:
    for address in addresses:
        settings = {"address": address, "prefer_interface": "eth0", PREFIX_VARIABLE: str(prefix)}
        assert node.agent("ip", "start", **settings).returncode == 0


def show(node: Namespace) -> dict[str, dict]:
    """Return the global addresses of the node."""
    links = json.loads(node.ip("-json", "address", "show", "scope", "global"))
    return {entry["local"]: entry for link in links for entry in link["addr_info"] if entry}


def list_expiring(node: Namespace) -> set[str]:
    return {address for address, entry in show(node).items() if entry.get("dynamic")}


def show_routes(node: Namespace) -> str:
    return node.ip("-4", "route") + node.ip("-6", "route")


def test_expiry_removes_the_virtual_ips_and_spares_the_routes_of_the_static_addresses(
    link: Cable, tmp_path: Path
) -> None:
    before = show(link.node), show_routes(link.node)
    start(link.node, tmp_path, *VIPS)
    run(link.node, tmp_path, "lifetimes.update(wanted, 2); lifetimes.update(wanted, 1)", *VIPS)
    eventually(lambda: not show(link.node).keys() & VIPS)
    assert (show(link.node), show_routes(link.node)) == before


def test_expiry_of_a_primary_address_spares_the_other_addresses_of_its_subnet(
    link: Cable, tmp_path: Path
) -> None:
    start(link.node, tmp_path, "192.0.2.1/24", "192.0.2.2/24", "fd00:9::1/64", "fd00:9::2/64")
    routes = link.node.ip("-6", "route")
    run(link.node, tmp_path, "lifetimes.update(wanted, 1)", "192.0.2.1", "fd00:9::1")
    eventually(lambda: not show(link.node).keys() & {"192.0.2.1", "fd00:9::1"})
    assert show(link.node).keys() >= {"192.0.2.2", "fd00:9::2"}
    assert link.node.ip("-6", "route") == routes


@pytest.mark.parametrize("metric", ["100", "1024"], ids=["NetworkManager", "systemd-networkd"])
def test_advertised_route_outlasts_a_renewal_an_expiry_and_a_stop(
    link: Cable, tmp_path: Path, metric: str
) -> None:
    node, addresses = link.node, ("fd00:9::150", "fd00:9::151")
    node.ip("address", "add", "fd00:9::1/128", "dev", "eth0", "nodad")
    node.ip("route", "add", "fd00:9::/64", "dev", "eth0", "proto", "ra", "metric", metric)
    before = show_routes(node)
    start(node, tmp_path, *(f"{address}/64" for address in addresses))
    run(node, tmp_path, "lifetimes.update(wanted, 100); lifetimes.update((), 100)", *addresses)
    assert show_routes(node) == before
    run(node, tmp_path, "lifetimes.update(wanted, 1)", addresses[0])
    eventually(lambda: addresses[0] not in show(node))
    assert node.agent("ip", "stop", address=addresses[1], **{PREFIX_VARIABLE: str(tmp_path)}).returncode == 0
    assert show_routes(node) == before


def test_address_that_has_become_primary_gets_a_lifetime(link: Cable, tmp_path: Path) -> None:
    node = link.node
    start(node, tmp_path, VIPS[0])
    assert node.run("sysctl", "net.ipv4.conf.eth0.promote_secondaries=1").returncode == 0
    for verb in ("del", "add"):
        node.ip("address", verb, "10.1.4.201/24", "dev", "eth0")
    assert show(node)["10.1.4.201"]["secondary"]
    run(node, tmp_path, "lifetimes.update(wanted, 100)", VIPS[0])
    assert list_expiring(node) == {VIPS[0]}


def test_monitor_makes_a_static_address_that_has_returned_primary_again(link: Cable, tmp_path: Path) -> None:
    node, addresses = link.node, (VIPS[0], "10.1.4.151")
    start(node, tmp_path, *addresses)
    node.ip("route", "add", "198.51.100.0/24", "via", "10.1.4.254")
    assert node.run("sysctl", "net.ipv4.conf.eth0.promote_secondaries=1").returncode == 0
    for verb in ("del", "add"):
        node.ip("address", verb, "10.1.4.201/24", "dev", "eth0")
    assert f" src {VIPS[0]} " in node.ip("route", "get", "198.51.100.1")
    for address in addresses:
        assert node.agent("ip", "status", address=address, **{PREFIX_VARIABLE: str(tmp_path)}).returncode == 0
    assert " src 10.1.4.201 " in node.ip("route", "get", "198.51.100.1")
    assert show(node).keys() >= {*addresses}


def test_address_that_is_permanent_again_has_all_its_earlier_properties(link: Cable, tmp_path: Path) -> None:
    node, addresses = link.node, (*VIPS, "10.1.4.151", "192.0.2.1", "fd00:9::1")
    start(node, tmp_path, *VIPS, "192.0.2.1/24", "fd00:9::1/64")
    node.ip("address", "add", "10.1.4.151/24", "brd", "+", "dev", "eth0", "label", "eth0:old", "metric", "7")
    node.ip("route", "add", "198.51.100.0/24", "via", "192.0.2.9", "src", "192.0.2.1")
    before = show(node), show_routes(node)
    run(node, tmp_path, "lifetimes.update(wanted, 100); lifetimes.update((), 100)", *addresses)
    assert (show(node), show_routes(node)) == before
    run(node, tmp_path, "lifetimes.update(wanted, 100)", *addresses)
    assert list_expiring(node) == set(addresses)
    assert show(node)["fd00:4::150"]["preferred_life_time"] == 0
    run(node, tmp_path, "lifetimes.make_inherited_permanent(wanted)", *addresses)
    assert (show(node), show_routes(node)) == before


def test_static_addresses_and_the_copy_of_a_real_server_get_no_lifetime(link: Cable, tmp_path: Path) -> None:
    link.node.ip("address", "add", "10.1.4.150/32", "dev", "lo")
    link.node.ip("address", "add", "fd00:4::77/64", "dev", "eth0")
    addresses = ("10.1.4.201", "fd00:4::77", "10.1.4.150", "10.1.4.199")
    run(link.node, tmp_path, "lifetimes.update(wanted, 100)", *addresses)
    assert list_expiring(link.node) == set()


def test_address_that_is_being_stopped_is_renewed_only_shortly_before_it_expires(
    link: Cable, tmp_path: Path
) -> None:
    start(link.node, tmp_path, *VIPS)
    code = """
lifetimes.update(wanted[:1], 100)
ip("address change fd00:4::150/64 dev eth0 nodad noprefixroute valid_lft 5 preferred_lft 0")
lifetimes.update(wanted, 1000, stopping=sys.argv[2:])
"""
    run(link.node, tmp_path, code, *VIPS)
    assert [show(link.node)[address]["valid_life_time"] > 100 for address in VIPS] == [False, True]


def test_renewal_needs_no_free_file_descriptor(link: Cable, tmp_path: Path) -> None:
    start(link.node, tmp_path, *VIPS)
    code = """
import resource
lifetimes.update(wanted, 100)
resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))
lifetimes.update(wanted, 1000)
"""
    run(link.node, tmp_path, code, *VIPS)
    assert all(100 < show(link.node)[address]["valid_life_time"] <= 1000 for address in VIPS)


def test_renewal_never_leaves_an_address_that_was_removed_meanwhile(link: Cable, tmp_path: Path) -> None:
    addresses = [f"10.77.0.{n}/32" for n in range(1, 21)] + [f"fd00:77::{n}/128" for n in range(1, 21)]
    for verb in ("add", "del"):
        (tmp_path / verb).write_text("".join(f"address {verb} {address} dev eth0\n" for address in addresses))
    run(link.node, tmp_path, RACE)
