"""What an operator sees of his nodes' boots."""

from standfast.boot.dhcp_probe import PROBE_MAC
from standfast.boot.server.boot_overview import (
    BootStatus,
    ProgramState,
    compute_boot_time_spread_s,
    list_recommended_actions,
    summarize_boots,
)
from standfast.boot.server.unknown_machines import parse_unknown_macs
from standfast.boot.site.settings import BootNode, Site
from standfast.boot.stages import BootProgress, Stage

NODES = tuple(
    BootNode(name=f"vapp{i}", macs=(f"00:0c:29:10:52:d{i}",), address=f"10.1.4.20{i}") for i in (1, 2, 3)
)
SITE = Site(network="10.1.4.0/24", address="10.1.4.1", interface="eth0", domain="x", image=4, nodes=NODES)


def boot(image, *stages):
    return BootProgress(
        image=image, stages=tuple(Stage(word=word, at=at, uptime_s=at - 1000, text="") for word, at in stages)
    )


def test_each_node_has_its_stage_and_what_is_to_be_done_follows() -> None:
    boots = {
        "vapp1": (boot(3, ("first", 1003), ("joined", 1020)),),
        "vapp2": (boot(4, ("first", 1005.0)),),
    }
    lines = summarize_boots(SITE, boots, now=1300)
    assert [line.says for line in lines] == [
        "is in the cluster",
        "has its address, with no progress for 5 minutes: check its console",
        "has not booted from this server",
    ]
    said = list_recommended_actions(BootStatus(nodes=lines, unknown=("00:0c:29:10:52:99",)))
    assert said[0].endswith("standfast boot node on vapp3")
    assert "Not running the selected image: vapp1" in said[1]
    assert said[2].endswith("standfast boot node add NAME --mac 00:0c:29:10:52:99")
    assert list_recommended_actions(BootStatus()) == ()


def test_boots_are_as_far_apart_as_their_slowest_and_fastest() -> None:
    assert (
        compute_boot_time_spread_s(
            {"a": (boot(1, ("joined", 1020)),), "b": (boot(1, ("joined", 1055)), boot(1, ("root", 1099)))}
        )
        == 35
    )


def test_cards_that_got_no_address_are_read_from_the_log() -> None:
    log = """\
dnsmasq-dhcp[127]: DHCPDISCOVER(eth0) 00:0c:29:10:52:99 no address available
dnsmasq-dhcp[127]: DHCPDISCOVER(eth0) 10.1.4.9 00:0c:29:10:52:98 ignored
dnsmasq-dhcp[127]: DHCPDISCOVER(eth0) 00:0c:29:10:52:d5
dnsmasq-dhcp[127]: DHCPDISCOVER(eth0) 00:0c:29:10:52:d1 no address available
dnsmasq-dhcp[127]: DHCPDISCOVER(eth0) 00:0c:29:10:52:99 no address available
"""
    cards = ("00:0c:29:10:52:99", "00:0c:29:10:52:98")  # the third was listed after it had asked
    assert parse_unknown_macs(log.splitlines(), SITE) == cards


def test_probe_for_other_dhcp_servers_is_not_an_unlisted_machine() -> None:
    assert parse_unknown_macs([f"DHCPDISCOVER(eth0) {PROBE_MAC} ignored"], SITE) == ()


def test_programs_of_the_boot_server_that_do_not_run_come_first() -> None:
    programs = (
        ProgramState(unit="standfast-boot-dnsmasq", purpose="addresses", runs=False),
        ProgramState(unit="standfast-boot-http", purpose="images", runs=True),
    )
    said = list_recommended_actions(BootStatus(unknown=("00:0c:29:10:52:99",), programs=programs))
    assert said[0].endswith("are not running: standfast-boot-dnsmasq. Start them: standfast boot apply")
    assert len(said) == 2
