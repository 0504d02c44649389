"""A node that does not reach every member stays away until it does, so that the others go on."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from tests.corosync.machines import UP, machines, miss_nobody, short_folder, start_all
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

REJECT_QUERIES = (
    "add table inet wall; add chain inet wall in { type filter hook input priority 0; }; "
    "add rule inet wall in tcp dport 5405 reject with tcp reset"
)


def test_node_that_does_not_reach_a_member_waits_for_the_link() -> None:
    with short_folder() as folder, machines(folder, 3) as three, ThreadPoolExecutor(1) as pool:
        first, second, third = three
        miss_nobody(three)
        start_all((first, second))
        third.lab.cut("vapp1", "vapp3")
        second.must("nft", REJECT_QUERIES)
        starting = pool.submit(third.run, "sh", "-c", f"{' '.join(UP)} 2>&1 | tee /etc/cluster/up.log")
        log = third.conf.with_name("up.log")
        eventually(
            lambda: log.exists() and "joining without a link to vapp1 could stall" in log.read_text(),
            what="the wait for the node list of vapp2",
        )
        second.must("nft", "delete table inet wall")
        eventually(
            lambda: (
                log.exists() and "vapp1 and this node cannot reach each other, but vapp2" in log.read_text()
            ),
            what="the reason why it waits",
        )
        assert (third.corosync_conf.exists(), first.members(), second.members()) == (
            False,
            ["vapp1", "vapp2"],
            ["vapp1", "vapp2"],
        )
        third.lab.heal()
        assert "vapp3 is up\n[  OK  ]\nNext: " in starting.result().stdout
        eventually(lambda: first.members() == ["vapp1", "vapp2", "vapp3"], what="the membership")


@pytest.mark.long
def test_node_that_hears_no_udp_of_a_member_waits_although_tcp_leads_there() -> None:
    with short_folder() as folder, machines(folder, 3) as three, ThreadPoolExecutor(1) as pool:
        first, second, third = three
        miss_nobody(three)
        start_all((first, second))
        for words in (
            "add table inet wall",
            "add chain inet wall in { type filter hook input priority 0 ; }",
            "add rule inet wall in ip saddr 10.1.4.201 meta l4proto udp drop",
        ):
            third.must("nft", *words.split())
        starting = pool.submit(third.run, "sh", "-c", f"{' '.join(UP)} 2>&1 | tee /etc/cluster/up.log")
        log = third.conf.with_name("up.log")
        eventually(lambda: log.exists() and "open port 5405/udp" in log.read_text(), what="why it waits")
        assert "vapp1 and this node cannot reach each other, but vapp2 reaches both" in log.read_text()
        assert (third.corosync_conf.exists(), second.members()) == (False, ["vapp1", "vapp2"])
        third.must("nft", "delete", "table", "inet", "wall")
        assert "vapp3 is up\n[  OK  ]\nNext: " in starting.result().stdout
        eventually(lambda: first.members() == ["vapp1", "vapp2", "vapp3"], what="the membership")


@pytest.mark.long
def test_cold_start_with_a_dead_node_succeeds_although_a_firewall_drops_the_queries() -> None:
    with short_folder() as folder, machines(folder, 3) as three:
        first, second, _ = three
        miss_nobody(three)
        first.lab.kill("vapp3")
        assert "waits" not in first.must("standfast", "node", "start", "--no-wait")
        first.must("nft", REJECT_QUERIES.replace("reject with tcp reset", "drop"))
        assert "waits up to 15 s; open port 5405/tcp" in second.must(*UP)
        assert second.members() == ["vapp1", "vapp2"]
