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


def test_failed_check_moves_the_address_once_the_other_node_has_its_own_address_again() -> None:
    with open_site(2) as site:
        holder, (backup,) = site.holder, site.others(site.holder)
        for number, node in enumerate((holder, backup), 1):
            site.shell(node, "ip link add front type veth peer name switch")
            site.shell(node, "ip link set front up && ip link set switch up")
            site.shell(node, f"ip address add 192.0.2.{number}/24 dev front")
            site.shell(node, f"ip address add fd02::{number}/64 dev front")  # stays, unlike the IPv4 address
            site.shell(node, "ip link add server type veth peer name plug")
            site.shell(node, "ip link set server up && ip link set plug up")
        for command in (
            "service create front requires=quorum --resource ip address=192.0.2.150/24 --yes --wait",
            "node healthcheck add server link=server interval=1 fall=1 --service front --keep-running --yes",
            f"service move front {holder} --wait",
        ):
            site.shell(holder, f"standfast {command}")
        site.passes(8000)  # until the readiness checks that follow a move are over
        site.shell(backup, "ip -4 address flush dev front")
        site.shell(holder, "ip link set plug down")
        eventually(lambda: "has failed there" in site.shell(holder, "standfast why front"))
        site.passes(6000)  # until the link watch has reported the loss, and that attempt has failed too
        site.shell(backup, "ip address add 192.0.2.2/24 dev front")
        eventually(lambda: " 192.0.2.150/24 " in site.shell(backup, "ip address show front"))


def test_address_returns_with_its_link_while_another_service_waits() -> None:
    with open_site(2) as site:
        (node,) = site.others(site.holder)
        site.shell(node, "ip link add front type veth peer name switch")
        site.shell(node, "ip link set front up && ip link set switch up")
        site.shell(node, "ip address add 192.0.2.1/24 dev front")
        create = "standfast service create front requires=quorum --resource ip address=192.0.2.150/24"
        site.shell(node, f"{create} --yes --wait")
        for name in site.names:
            site.drop_input(name, "udp dport 5405")
        site.logs("the start is waiting")
        site.shell(node, "ip link set switch down")
        eventually(lambda: "will be retried" in site.shell(node, "standfast why front"))
        site.shell(node, "ip link set switch up")
        since_ms = now_ms()
        eventually(lambda: " 192.0.2.150/24 " in site.shell(node, "ip address show front"))
        assert now_ms() - since_ms < RETRY_START_MS / 2
