"""The addresses of services: each is of one service, and none is of a node."""

import pytest

from standfast.conf.checks.machine import MachineFacts
from standfast.conf.corosync.node_addresses import check_addresses
from standfast.conf.load import load
from standfast.ids import NodeId


def text(rm: str, name: str = "a") -> bytes:
    """A file of one node; <rm> is line 2."""
    fence = '<fence><method name="m"><device name="d"/></method></fence>'
    return (
        f'<cluster name="c" config_version="1"><clusternodes><clusternode name="{name}" nodeid="1">{fence}</clusternode>'
        f'</clusternodes><fencedevices><fencedevice name="d" agent="fence_lab"/></fencedevices>\n<rm>{rm}</rm></cluster>'
    ).encode()


def service(address: str, name: str = "s") -> str:
    return f'<service name="{name}"><ip address="{address}"/></service>'


@pytest.mark.parametrize(
    ("one", "other"), [("10.1.4.150", "10.1.4.150/24"), ("fd00::2", "FD00:0:0::2/64"), ("10.1.4.150", "10.1.4.150")]
)  # fmt: skip
def test_address_of_two_services_is_one_however_it_is_spelled(one: str, other: str) -> None:
    loaded = load("f", text(service(one) + service(other, "t")))
    assert [finding.code for finding in loaded.findings] == ["I57"]
    assert f'ip "{other}" defined twice (first at line 2)' in loaded.lines[0]


def test_node_name_cannot_be_a_service_address() -> None:
    (line,) = load("f", text(service("10.1.4.201/24"), name="10.1.4.201")).lines
    assert "error: ip 10.1.4.201 is the address of node 10.1.4.201" in line


def test_address_that_this_machine_finds_for_a_node_is_warned_of() -> None:
    machine = MachineFacts(addresses={"a": ("127.0.1.1", "10.1.4.201")})
    (line,) = load("f", text(service("10.1.4.201/24") + service("127.0.1.1", "t")), machine=machine).lines
    assert "f:2:27: warning: ip 10.1.4.201 is the address of node a, which would lose it" in line


@pytest.mark.parametrize(
    "rm", [service("10.1.4.201/24"), '<resources><ip address="10.1.4.201"/></resources><service name="s"/>']
)
def test_resolved_node_address_cannot_be_a_service_address(rm: str) -> None:
    cluster = load("f", text(rm)).cluster
    assert cluster is not None
    assert check_addresses(cluster, {NodeId(1): ("10.1.4.202",)}) == ()
    (found,) = check_addresses(cluster, {NodeId(1): ("10.1.4.201",)})
    assert "ip 10.1.4.201 is the address of link 0 of node a, which would lose it" in found.text
