"""A virtual IP that has failed for lack of a link starts again when the link returns, without the retry delay."""

import pytest
from tests.corosync.storm_rig import now_ms
from tests.corosync.test_address_lifetime import open_site
from tests.support.waiting import eventually

from standfast.services.state.recovery import RETRY_START_MS

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(300)]


@pytest.mark.parametrize(
    ("static", "address", "options"),
    [
        ("192.0.2.1/24", "192.0.2.150/24", ""),
        ("fd02::1/64", "fd02::150/64", ""),
        ("", "192.0.2.150/24", "prefer_interface=front"),
    ],
    ids=["IPv4", "IPv6 only", "no static address"],
)
def test_address_returns_with_its_link(static: str, address: str, options: str) -> None:
    with open_site(2) as site:
        node = site.holder

        def has_address() -> bool:
            return f" {address} " in site.shell(node, "ip address show front")

        def is_stopped() -> bool:
            status = site.status(node)
            services = (status and status.services) or ()
            return any(s.name == "service:front" and s.state == "stopped" and not s.owner for s in services)

        site.shell(node, "ip link add front type veth peer name switch")
        site.shell(node, "ip link set front up && ip link set switch up")
        if static:
            site.shell(node, f"ip address add {static} dev front")
        create = f"standfast service create front requires=quorum --resource ip address={address} {options}"
        site.shell(node, f"{create} --yes --wait")
        eventually(has_address)
        site.shell(node, "ip link set switch down")
        eventually(is_stopped)
        site.shell(node, "ip link set switch up")
        since_ms = now_ms()
        eventually(has_address)
        assert now_ms() - since_ms < RETRY_START_MS / 2
