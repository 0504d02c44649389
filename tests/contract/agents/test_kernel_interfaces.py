"""The interfaces and addresses that the agents read from the kernel are those that iproute2 shows."""

import json
import sys
from pathlib import Path

import pytest
from tests.contract.agents.network import Cable, Namespace
from tests.support.waiting import eventually

READ = """
import sys, msgspec
from standfast.agents.network.kernel_interfaces import interfaces
sys.stdout.buffer.write(msgspec.json.encode(interfaces()))
"""
WHILE_OTHERS_GO = """
import subprocess, sys
from standfast.agents.network.kernel_interfaces import interfaces
for _ in range(100):
    subprocess.run(("ip", "-batch", sys.argv[1]), check=True)
    subprocess.run(("ip", "-batch", sys.argv[2]), check=True)
    removal = subprocess.Popen(("ip", "-batch", sys.argv[3]))
    while removal.poll() is None:
        print(sum(a.local.startswith("10.78.") for interface in interfaces() for a in interface.addresses))
    subprocess.run(("ip", "address", "flush", "dev", "eth0"), check=True)
"""


def shown(namespace: Namespace) -> list[dict]:
    return [
        {
            "name": link["ifname"],
            "index": link["ifindex"],
            "flags": [
                flag for flag in ("UP", "LOOPBACK", "NOARP", "SLAVE", "LOWER_UP") if flag in link["flags"]
            ],
            "is_ethernet": link["link_type"] == "ether",
            "mac": link.get("address", ""),
            "kind": link.get("linkinfo", {}).get("info_kind", ""),
            "master": 0,
            "parent": 0,
            "lost_uplinks": [],
            "addresses": [
                {
                    "family": one["family"],
                    "local": one["local"],
                    "prefix": one["prefixlen"],
                    "dadfailed": one.get("dadfailed", False),
                    "nodad": one.get("nodad", False),
                }
                for one in link["addr_info"]
            ],
        }
        for link in json.loads(namespace.ip("-json", "-details", "address", "show"))
    ]


def batch(path: Path, verb: str, network: str, count: int) -> str:
    path.write_text(
        "".join(f"address {verb} {network}.{n // 250}.{n % 250 + 1}/32 dev eth0\n" for n in range(count))
    )
    return str(path)


def test_links_and_addresses_of_many_kinds_are_read_as_ip_shows_them(link: Cable, tmp_path: Path) -> None:
    node = link.node
    node.ip("link", "add", "name", "unplugged", "type", "veth", "peer", "name", "switched-off")
    node.ip("link", "set", "dev", "unplugged", "up", "arp", "off")
    node.ip("address", "add", "10.9.0.1", "peer", "10.9.0.2/32", "dev", "switched-off")
    node.ip("address", "add", "10.1.4.77/24", "dev", "eth0", "label", "eth0:old")
    node.ip("-batch", batch(tmp_path / "many", "add", "10.77", 1000))  # more than one datagram holds
    names = tmp_path / "names"  # this link alone takes more than a datagram holds otherwise
    names.write_text("".join(f"link property add dev switched-off altname {n:0120}\n" for n in range(300)))
    node.ip("-batch", str(names))
    link.peer.ip("address", "add", "fd00:4::77/64", "dev", "eth0", "nodad")
    node.ip("address", "add", "fd00:4::77/64", "dev", "eth0")
    assert eventually(lambda: "dadfailed" in node.ip("address", "show"))
    assert json.loads(node.run(sys.executable, "-c", READ).stdout) == shown(node)


@pytest.mark.long
def test_addresses_that_stay_are_seen_while_hundreds_of_others_are_removed(
    link: Cable, tmp_path: Path
) -> None:
    """The kernel goes on in a long list by counting: what is removed before that place hides something behind it."""
    files = (
        batch(tmp_path / "going", "add", "10.77", 200),
        batch(tmp_path / "staying", "add", "10.78", 300),
        batch(tmp_path / "gone", "del", "10.77", 200),
    )
    looks = link.node.run(sys.executable, "-c", WHILE_OTHERS_GO, *files, timeout_s=180)  # starts 400 programs
    assert (looks.stderr, set(looks.stdout.split())) == ("", {"300"})
