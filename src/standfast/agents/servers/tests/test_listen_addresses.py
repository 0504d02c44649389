"""Which listeners move to a service's virtual IPs."""

import io

import pytest

from standfast.agents.servers.listen_addresses import choose_listen_hosts, warn_of_widened_listeners

ADDRESSES = ("10.1.4.150", "fd00::1")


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
    ],
)
def test_only_a_port_that_loses_its_restriction_is_reported(
    listeners: list[tuple[str, str]], warnings: int
) -> None:
    out = io.StringIO()
    warn_of_widened_listeners(out, "httpd.conf", listeners, ADDRESSES)
    assert out.getvalue().count("warning: httpd.conf restricts port") == warnings
