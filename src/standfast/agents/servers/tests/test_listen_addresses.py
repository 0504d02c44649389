"""Which listeners move to a service's virtual IPs."""

import io
from ipaddress import ip_interface

import pytest

from standfast.agents.servers.listen_addresses import choose_listen_hosts, plan_private_hosts

ADDRESSES = ("10.1.4.150", "fd00::1")
LINKS = [[ip_interface(f"{own}/24")] for own in ("10.1.4.2", "10.9.9.2")]


@pytest.mark.parametrize(
    "host", ["127.0.0.1", "127.3.2.1", "::1", "::ffff:127.0.0.1", "LocalHost", "fd00:0::1"]
)
def test_loopback_and_service_addresses_are_kept(host: str) -> None:
    assert choose_listen_hosts(host, ADDRESSES) == (host,)


@pytest.mark.parametrize("host", ["", "*", "0.0.0.0", "::", "10.1.4.1", "vapp1"])
def test_wildcards_and_addresses_of_one_node_are_replaced(host: str) -> None:
    assert choose_listen_hosts(host, ADDRESSES) == ADDRESSES


@pytest.mark.parametrize(
    ("listeners", "warnings"),
    [
        ([("", "80"), ("192.168.9.1", "8081")], 1),
        ([("", "80"), ("127.0.0.1", "8081")], 0),
        ([("10.1.4.1", "80"), ("10.1.4.1", "443")], 0),
        ([("10.1.4.1", "80"), ("192.168.9.1", "8081")], 1),
        ([("10.1.4.150", "80"), ("10.1.4.1", "8081")], 1),
        ([("10.1.4.1", "80"), ("admin", "8081")], 1),
        ([("10.9.9.2", "80"), ("127.0.0.1", "8081")], 1),
        ([("www", "80")], 0),
    ],
)
def test_only_a_port_that_loses_its_restriction_is_reported(
    listeners: list[tuple[str, str]], warnings: int
) -> None:
    out = io.StringIO()
    assert plan_private_hosts(out, "httpd.conf", listeners, ADDRESSES, LINKS) == {}
    assert out.getvalue().count("warning: httpd.conf restricts port") == warnings


@pytest.mark.parametrize("public", ["", "10.1.4.1", "10.1.4.150"])
@pytest.mark.parametrize("host", ["10.9.9.1", "10.9.9.2"])
def test_listener_on_another_link_stays_on_that_link(public: str, host: str) -> None:
    out = io.StringIO()
    private = plan_private_hosts(out, "httpd.conf", [(public, "80"), (host, "8081")], ADDRESSES, LINKS)
    assert (choose_listen_hosts(host, ADDRESSES, private), out.getvalue()) == (("10.9.9.2",), "")


def test_no_link_is_private_with_a_routed_virtual_ip() -> None:
    listeners = [("", "80"), ("10.1.4.2", "443")]
    assert plan_private_hosts(io.StringIO(), "httpd.conf", listeners, ["203.0.113.9"], LINKS) == {}
