"""The ip resource in real networks: lost announcements, direct routing, bridges, and subnets without a static address."""

import os
import subprocess
import sys
from ipaddress import ip_address
from itertools import islice
from pathlib import Path

import pytest
from tests.contract.agents.network import Cable, Namespace
from tests.support.releases import extract_release
from tests.support.waiting import eventually

from standfast.agents.network.address_claims import REPEAT_GAPS_MS
from standfast.agents.network.arp_packets import ETHERTYPE_ARP
from standfast.wire.agent_calls import SILENT_VARIABLE

VIP, VIP6, STALE = "10.1.4.150", "fd00:4::203", "02:00:00:00:00:99"
HOLD_TAP = """
import fcntl, struct, sys
tap = open("/dev/net/tun", "rb")
fcntl.ioctl(tap, 0x400454CA, struct.pack("16sH22x", b"guest", 2))
print(flush=True)
sys.stdin.read()
"""
ANNOUNCE_UNASSIGNED = f"""
import os
from ipaddress import ip_address
from standfast.agents.network.kernel_interfaces import interfaces
from standfast.agents.network.address_claims import announce, open_links
eth0 = next(one for one in interfaces() if one.name == "eth0")
for address in ("{VIP}", "10.1.4.201"):
    with open_links() as open_claim:
        announce([open_claim(eth0, ip_address(address))], (1,))
    os.wait()
with open_links() as open_claim:
    announce([open_claim(eth0, ip_address("10.1.4.201"))], (1, 60_000))
os.system("sleep 0.2; ip address del 10.1.4.201/24 dev eth0")
os.wait()  # within the time limit only if the removal ends the long gap
"""


def succeed(node: Namespace, *operations: str, **given: str) -> None:
    for operation in operations:
        ended = node.agent("ip", operation, **given)
        assert ended.returncode == 0, f"{operation}: {ended.stdout}{ended.stderr}"


def locate(node: Namespace, address: str) -> list[str]:
    return [line.split()[1] for line in node.ip("-o", "address", "show", "to", address).splitlines()]


def answers(client: Namespace, address: str) -> bool:
    return "refused" in client.run("timeout", "10", "bash", "-c", f": </dev/tcp/{address}/9").stderr


def test_announcements_continue_for_five_seconds_after_the_start(link: Cable) -> None:
    assert sum(REPEAT_GAPS_MS) == 5000
    with link.peer.hearing("eth0", ETHERTYPE_ARP) as frames:
        succeed(link.node, "start", address=VIP)
        claims = (frame for frame in frames if frame[28:32] == ip_address(VIP).packed)
        assert len(list(islice(claims, 16))) == 16


def test_announcements_end_when_the_interface_no_longer_has_the_address(link: Cable) -> None:
    link.node.ip("address", "add", f"{VIP}/32", "dev", "lo")
    with link.peer.hearing("eth0", ETHERTYPE_ARP) as frames:
        assert link.node.run(sys.executable, "-c", ANNOUNCE_UNASSIGNED).stderr == ""
        assert [frame[31] for frame in islice(frames, 6)] == [150] * 2 + [201] * 4


@pytest.mark.parametrize(("address", "prefix"), [(VIP, 24), (VIP6, 64)])
def test_each_check_corrects_a_stale_neighbour(link: Cable, address: str, prefix: int) -> None:
    link.node.ip("address", "add", f"{address}/{prefix}", "dev", "eth0", "nodad")
    link.peer.ip("neighbour", "add", address, "lladdr", STALE, "nud", "stale", "dev", "eth0")
    succeed(link.node, "status", address=address)
    assert eventually(lambda: STALE not in link.peer.ip("neighbour", "show", address), within_s=10)


def test_check_announces_nothing_if_another_node_may_have_taken_over(link: Cable) -> None:
    silent, announced = "10.1.4.151", "10.1.4.152"
    for address in (silent, announced):
        link.node.ip("address", "add", f"{address}/24", "dev", "eth0")
    with link.peer.hearing("eth0", ETHERTYPE_ARP) as frames:
        check = ("env", f"OCF_RESKEY_address={silent}", f"{SILENT_VARIABLE}=1", sys.executable, "-m")
        assert link.node.run(*check, "standfast.agents.network.ip", "status").returncode == 0
        succeed(link.node, "status", address=announced)
        assert next(frames)[28:32] == ip_address(announced).packed


def test_ipv6_address_answers_but_is_not_the_source_of_the_nodes_connections(link: Cable) -> None:
    succeed(link.node, "start", address=VIP6)
    assert "src fd00:4::201 " in link.node.ip("route", "get", "fd00:4::202")
    assert answers(link.peer, VIP6)


@pytest.mark.parametrize("address", [VIP, VIP6])
def test_direct_routing_copy_neither_counts_as_started_nor_is_removed(link: Cable, address: str) -> None:
    for end in (link.node, link.peer):
        end.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/conf/all/arp_ignore")
        end.ip("address", "add", address, "dev", "lo")
    succeed(link.node, "stop", address=address, STANDFAST_PRECAUTION="1")
    assert link.node.agent("ip", "status", address=address).returncode == 7
    succeed(link.node, "start", "status", address=address)
    assert locate(link.node, address) == ["lo", "eth0"]
    succeed(link.node, "stop", address=address)
    assert locate(link.node, address) == ["lo"]


def test_address_on_another_interface_than_the_configured_one_is_not_started(link: Cable) -> None:
    link.node.ip("link", "add", "other", "type", "bridge")
    link.node.ip("address", "add", VIP, "dev", "other")
    ended = link.node.agent("ip", "status", address=VIP, prefer_interface="eth0")
    assert (ended.returncode, 'is not on "eth0"' in ended.stdout) == (7, True)
    succeed(link.node, "start", "status", "stop", address=VIP, prefer_interface="eth0")
    assert locate(link.node, VIP) == []


@pytest.mark.parametrize("written", ["192.0.2.1/24", "192.0.2.1/32", "fd00:9::1/64"])
def test_address_outside_the_nodes_subnets_starts_with_prefix_and_interface(
    link: Cable, tmp_path: Path, written: str
) -> None:
    address = written.partition("/")[0]
    given = {"address": written, "prefer_interface": "eth0", "STANDFAST_PREFIX": str(tmp_path)}
    link.peer.ip("route", "add", address, "dev", "eth0")
    succeed(link.node, "start", "status", **given)
    assert answers(link.peer, address)
    succeed(link.node, "stop", STANDFAST_PRECAUTION="1", **given)
    link.node.ip("address", "add", written, "dev", "eth0")  # now it is the node's own
    assert link.node.agent("ip", "stop", STANDFAST_PRECAUTION="1", **given).returncode == 150


def test_stop_of_the_first_address_of_a_subnet_keeps_the_second(link: Cable, tmp_path: Path) -> None:
    link.node.ip("address", "flush", "dev", "eth0")
    link.node.run("sh", "-c", "echo 0 | tee /proc/sys/net/ipv4/conf/*/promote_secondaries")
    given = {"prefer_interface": "eth0", "STANDFAST_PREFIX": str(tmp_path)}
    for operation, host in (("start", 150), ("start", 151), ("stop", 150)):
        succeed(link.node, operation, address=f"10.1.4.{host}/24", **given)
    assert answers(link.peer, "10.1.4.151")
    succeed(link.node, "stop", address="10.1.4.151/24", STANDFAST_PRECAUTION="1", **given)


def test_recovery_lets_the_static_address_come_back_first(link: Cable, tmp_path: Path) -> None:
    link.node.ip("address", "flush", "dev", "eth0")
    with subprocess.Popen([*link.node.enter, "sh", "-c", "sleep 2; ip address add 10.1.4.201/24 dev eth0"]):
        succeed(
            link.node, "recover", address=f"{VIP}/24", prefer_interface="eth0", STANDFAST_PREFIX=str(tmp_path)
        )
    assert "secondary" in link.node.ip("address", "show", "to", VIP)


@pytest.mark.skipif(not os.access("/dev/net/tun", os.R_OK), reason="tap devices are not permitted")
def test_bridge_with_a_guest_has_no_link_without_its_uplink(link: Cable) -> None:
    command = [*link.node.enter, sys.executable, "-c", HOLD_TAP]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as guest:
        assert guest.stdout.readline()
        link.node.ip("address", "flush", "dev", "eth0")
        link.node.ip("link", "add", "br0", "up", "type", "bridge")
        link.node.ip("address", "add", "10.1.4.201/24", "dev", "br0")
        link.node.ip("link", "set", "guest", "up", "master", "br0")
        assert eventually(lambda: "LOWER_UP" in link.node.ip("link", "show", "br0"))
        succeed(link.node, "start", address=VIP)  # a bridge for guests only
        link.node.ip("link", "set", "eth0", "master", "br0")
        succeed(link.node, "status", address=VIP)
        link.peer.ip("link", "set", "eth0", "down")
        ended = link.node.agent("ip", "status", address=VIP)
        assert (ended.returncode, "has no link (no carrier on eth0)" in ended.stdout) == (7, True)
        assert "LOWER_UP" in link.node.ip("link", "show", "br0")


@pytest.mark.parametrize("protocol", [1, 2])
def test_addresses_that_an_earlier_release_started_are_recognised_and_stopped(
    link: Cable, tmp_path: Path, protocol: int
) -> None:
    source = extract_release(protocol, tmp_path / "release", "src") / "src"
    link.node.ip("address", "add", "10.5.0.1/24", "dev", "lo")
    for address in (VIP, VIP6, "10.5.0.150"):
        env = {"OCF_RESKEY_address": address, "PYTHONPATH": str(source)}
        started = link.node.run(sys.executable, "-m", "standfast.agents.ip", "start", env=env)
        assert started.returncode == 0, started
        succeed(link.node, "status", "stop", address=address, STANDFAST_PRECAUTION="1")
        assert locate(link.node, address) == []


def test_check_accepts_direct_routing_and_addresses_outside_the_nodes_subnets(
    link: Cable, tmp_path: Path
) -> None:
    link.node.ip("address", "add", VIP, "dev", "lo")
    succeed(
        link.node, "start", address="10.8.0.1/24", prefer_interface="eth0", STANDFAST_PREFIX=str(tmp_path)
    )
    file = tmp_path / "cluster.conf"
    file.write_text(f"""<cluster name="c" config_version="1"><rm><service name="s"><ip address="{VIP}"/>
        <ip address="10.8.0.1/24" prefer_interface="eth0"/><ip address="10.9.0.1/32" prefer_interface="eth0"/>
        <ip address="10.10.0.1" prefer_interface="eth0"/></service></rm>
        <clusternodes><clusternode name="{os.uname().nodename}" nodeid="1"/></clusternodes></cluster>""")
    program = str(Path(sys.executable).with_name("standfast"))
    ended = link.node.run("env", f"STANDFAST_PREFIX={tmp_path}", program, "config", "check", str(file))
    lines = [
        line for line in (ended.stdout + ended.stderr).splitlines() if "[I74]" in line or "[I140]" in line
    ]
    assert ["ip 10.10.0.1 " in line for line in lines] == [True], lines


@pytest.mark.parametrize("forwarding", [0, 1])
def test_announcement_says_whether_the_node_is_a_router(link: Cable, forwarding: int) -> None:
    link.node.run("sh", "-c", f"echo {forwarding} >/proc/sys/net/ipv6/conf/eth0/forwarding")
    link.peer.ip("neighbour", "add", VIP6, "lladdr", STALE, "nud", "stale", "router", "dev", "eth0")
    succeed(link.node, "start", address=VIP6)
    assert eventually(lambda: STALE not in link.peer.ip("neighbour", "show", VIP6))
    assert link.peer.ip("neighbour", "show", VIP6).count("router") == forwarding


def test_link_local_address_belongs_to_one_interface(link: Cable, tmp_path: Path) -> None:
    link.node.ip("link", "add", "eth1", "up", "type", "veth", "peer", "eth1", "netns", str(link.peer.pid))
    link.peer.ip("link", "set", "eth1", "up")
    assert eventually(lambda: "fe80" in link.node.ip("address", "show", "eth1"))
    given = {"STANDFAST_PREFIX": str(tmp_path), "OCF_CHECK_LEVEL": "10"}
    assert "several interfaces: eth0, eth1" in link.node.agent("ip", "start", address="fe80::1").stdout
    assert link.node.agent("ip", "start", address="fe80::1%eth1", prefer_interface="eth0").returncode == 2
    succeed(link.node, "start", "status", address="fe80::1%eth1/64", **given)
    succeed(link.node, "start", "status", "stop", address="fe80::1", prefer_interface="eth0", **given)
    assert locate(link.node, "fe80::1") == ["eth1"]


@pytest.mark.parametrize("metric", ["", "1024"])
def test_ipv6_source_route_leaves_the_default_route_of_the_node(
    link: Cable, tmp_path: Path, metric: str
) -> None:
    link.node.ip("route", "add", "default", "via", "fd00:4::202")
    own = link.node.ip("-6", "route", "show", "default")
    given = {"destination": "default", "gateway": "fd00:4::202", "source": VIP6, "metric": metric}
    given["STANDFAST_PREFIX"] = str(tmp_path)
    for action in ("start", "recover"):
        link.node.ip("address", "add", VIP6, "dev", "eth0", "nodad", "preferred_lft", "0")
        assert [link.node.agent("route", one, **given).returncode for one in (action, "status")] == [0, 0]
        assert f"src {VIP6} " in link.node.ip("route", "get", "2001:db8::1")
        link.node.ip("address", "del", f"{VIP6}/128", "dev", "eth0")
    assert [link.node.agent("route", "stop", **given).returncode for _ in range(2)] == [0, 0]
    assert link.node.ip("-6", "route", "show", "default") == own
