"""Which interface takes an address."""

from ipaddress import ip_address

import pytest

from standfast.agents.contract import Exit, OperationError
from standfast.agents.network.interfaces import (
    Interface,
    InterfaceAddress,
    VirtualIpConfig,
    choose_interface,
    find_address_assignments,
    parse_address,
)

UP = ("BROADCAST", "UP", "LOWER_UP")


def interface(name: str, *addresses: str, flags: tuple[str, ...] = UP) -> Interface:
    infos = []
    for text in addresses:
        local, _, prefix = text.partition("/")
        infos.append(InterfaceAddress("inet6" if ":" in local else "inet", local, int(prefix)))
    return Interface(name=name, index=2, flags=flags, is_ethernet=True, addresses=tuple(infos))


def wanted(
    text: str = "10.1.4.150", *, interface: str | None = None, monitors_link: bool = True
) -> VirtualIpConfig:
    address, prefix = parse_address(text)
    return VirtualIpConfig(address=address, prefix=prefix, interface=interface, monitors_link=monitors_link)


def refusal(interfaces: tuple[Interface, ...], request: VirtualIpConfig) -> str:
    with pytest.raises(OperationError) as caught:
        choose_interface(interfaces, request)
    assert caught.value.status is Exit.GENERIC
    return str(caught.value)


def test_address_goes_beside_its_static_neighbour_with_that_prefix() -> None:
    interfaces = (interface("eth0", "192.0.2.1/24"), interface("eth1", "10.1.4.201/26", "10.1.4.201/24"))
    assert choose_interface(interfaces, wanted()) == (interfaces[1], 24)


def test_broadcast_address_is_refused_unless_the_subnet_has_none() -> None:
    interfaces = (interface("eth0", "10.1.4.129/26"), interface("eth1", "10.1.5.0/31"))
    assert "broadcast address of 10.1.4.128/26" in refusal(interfaces, wanted("10.1.4.191"))
    assert choose_interface(interfaces, wanted("10.1.5.1")) == (interfaces[1], 31)


def test_first_of_several_interfaces_wins() -> None:
    interfaces = (interface("eth0", "10.1.4.201/24"), interface("eth1", "10.1.4.202/24"))
    assert choose_interface(interfaces, wanted())[0].name == "eth0"
    assert choose_interface(interfaces, wanted(interface="eth1"))[0].name == "eth1"


def test_ipv6_address_needs_an_ipv6_neighbour() -> None:
    interfaces = (interface("eth0", "10.1.4.201/24"), interface("eth1", "fd00:4::1/64"))
    assert choose_interface(interfaces, wanted("FD00:4::0150")) == (interfaces[1], 64)


def test_given_prefix_must_be_that_of_the_interface() -> None:
    interfaces = (interface("eth0", "10.1.4.201/24"),)
    assert choose_interface(interfaces, wanted("10.1.4.150/24")) == (interfaces[0], 24)
    assert choose_interface(interfaces, wanted("10.1.4.150/32")) == (interfaces[0], 32)
    assert refusal(interfaces, wanted("10.1.4.150/16")) == (
        'no usable interface for 10.1.4.150: "eth0" has prefix /24, not /16'
    )


def test_interface_that_is_down_is_passed_over_with_a_reason() -> None:
    down, up = interface("eth0", "10.1.4.201/24", flags=("BROADCAST",)), interface("eth1", "10.1.4.202/24")
    assert choose_interface((down, up), wanted()) == (up, 24)
    assert "ip link set eth0 up" in refusal((down,), wanted())


def test_interface_without_link_is_passed_over_where_the_link_is_monitored() -> None:
    unplugged = interface("eth0", "10.1.4.201/24", flags=("NO-CARRIER", "UP"))
    assert '"eth0" has no link' in refusal((unplugged,), wanted())
    assert choose_interface((unplugged,), wanted(monitors_link=False)) == (unplugged, 24)


def test_slaves_of_a_bond_are_passed_over() -> None:
    slave, bond = (
        interface("eth0", "10.1.4.201/24", flags=(*UP, "SLAVE")),
        interface("bond0", "10.1.4.201/24"),
    )
    assert choose_interface((slave, bond), wanted()) == (bond, 24)


def test_address_itself_is_no_static_neighbour() -> None:
    assert "no address in the subnet" in refusal((interface("eth0", "10.1.4.150/24"),), wanted())


def test_every_place_of_an_address_is_found_however_it_is_spelled() -> None:
    interfaces = (
        interface("eth0", "fd00:4:0::0150/64", "10.1.4.150/24"),
        interface("eth1", "fd00:4::150/128"),
    )
    assert [place.name for place, _ in find_address_assignments(interfaces, ip_address("fd00:4::150"))] == [
        "eth0",
        "eth1",
    ]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("10.1.4.150", ("10.1.4.150", None)),
        ("10.1.4.150/24", ("10.1.4.150", 24)),
        ("FD00:4::150/64", ("fd00:4::150", 64)),
    ],
)
def test_address_is_read(text: str, expected: tuple[str, int | None]) -> None:
    address, prefix = parse_address(text)
    assert (str(address), prefix) == expected
