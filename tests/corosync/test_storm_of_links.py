"""Links that break, in every way: nothing is ever on two nodes, and when they are whole again all nodes meet."""

import re
from functools import partial

import pytest
from tests.corosync.storm_audit import lost, view_of
from tests.corosync.storm_lab import need_corosync, start_with_second_link, storm_rig
from tests.corosync.storm_report import check_report
from tests.corosync.storm_rig import Rig, now_ms
from tests.support.waiting import eventually

from standfast.lab.client_protocol import DaemonAction

pytestmark = [pytest.mark.lab, pytest.mark.timing]

SAID = "the nodes disagree on membership"
APART = "cannot reach each other"
ENDED = "exited with status 1"
KILLED = "was killed by signal 9"  # a node that gives way kills a corosync that refuses to shut down
GIVES_UP = "FAILED TO RECEIVE"  # corosync leaves a ring in which it does not get a message; that takes about a second
PONGS = 12
QUICK_PINGS = """<totem token="4000">
<interface linknumber="0" knet_ping_interval="100" knet_ping_timeout="500"/>
<interface linknumber="1" knet_ping_interval="100" knet_ping_timeout="500"/>
</totem>"""
# While rings keep re-forming, a busy machine can stall corosync for 2 s. With a shorter token, its daemon then exits.
PATIENT = '<totem token="3500"/>'
OFF = 'action="off"'  # who is fenced stays off, so that it does not come back into a broken network


@pytest.fixture(autouse=True)
def _needs() -> None:
    need_corosync()


def survivor(rig: Rig) -> str:
    """Wait until one of two nodes is off, and return the other."""
    eventually(lambda: len(rig.powered()) == 1, what="the fencing of one node")
    (name,) = rig.powered()
    return name


def test_exactly_one_of_two_nodes_without_a_link_is_fenced() -> None:
    with storm_rig(2, fence=OFF) as rig:
        rig.audit()
        rig.begin().lab.cut("vapp1", "vapp2")
        winner = survivor(rig)
        (loser,) = rig.others(winner)
        rig.audit(members=(winner,), explained=lost(loser), possible=lost(winner))
        rig.lab.heal()
        rig.lab.power_on(loser)
        rig.begin().audit()


@pytest.mark.long
def test_exactly_one_of_two_nodes_is_fenced_where_one_does_not_hear_the_other() -> None:
    with storm_rig(2, fence=OFF) as rig:
        rig.audit()
        rig.begin().drop_input("vapp1", "ip saddr 10.1.4.202")
        winner = survivor(rig)
        (loser,) = rig.others(winner)
        rig.audit(members=(winner,), explained=lost(loser), possible=lost(winner))
        if winner == "vapp1":
            rig.drop_nothing("vapp1")
        rig.lab.power_on(loser)
        rig.begin().audit()


def test_node_without_links_stops_or_is_fenced_and_the_majority_takes_over(trio: Rig) -> None:
    owner = trio.owner()
    since_ms = now_ms()
    trio.isolate(owner)
    majority = trio.others(owner)
    trio.audit(members=majority, explained=lost(owner), possible=("lab: the daemon (pid",))
    trio.lab.heal()
    assert trio.audit(possible=lost(owner)) in majority
    check_report(trio, since_ms, at_least=0)  # it serves until it notices, so it may be short


@pytest.mark.long
def test_bystander_without_links_does_not_disturb_the_service(trio: Rig) -> None:
    owner = trio.owner()
    bystander = trio.others(owner)[0]
    since_ms = now_ms()
    trio.isolate(bystander)
    trio.audit(members=sorted({*trio.names} - {bystander}), explained=lost(bystander))
    trio.lab.heal()
    assert trio.audit(possible=lost(bystander)) == owner
    assert trio.silences(since_ms) == ()


@pytest.mark.long
def test_of_two_nodes_that_do_not_hear_each_other_one_yields_until_they_do() -> None:
    with storm_rig(3, totem=PATIENT) as trio:
        trio.audit()
        trio.begin().lab.cut("vapp1", "vapp2")
        # Usually the cluster stalls until one node withdraws. If the others' first ring holds, they fence it sooner.
        trio.logs("corosync is waiting for a link: ")  # it was fenced, and has started again
        here = "vapp3"
        members = eventually(lambda: company(trio, here, 2), what="a view of two nodes")
        (missing,) = set(trio.names) - set(members)
        trio.owner(on=here)
        since_ms = now_ms()
        trio.passes(3000)
        assert trio.silences(since_ms) == ()
        trio.lab.heal()
        trio.audit(explained=lost(missing), possible=(APART, SAID, ENDED, KILLED))


@pytest.mark.long
def test_flapping_link_does_no_harm(pair: Rig) -> None:
    pair.owner()
    for _ in range(16):
        pair.lab.cut("vapp1", "vapp2")
        pair.passes(300)
        pair.lab.heal()
        pair.passes(300)
    pair.audit(possible=lost(*pair.names))


@pytest.mark.long
def test_links_that_lose_every_fifth_packet_do_no_harm(trio: Rig) -> None:
    trio.owner()
    for name in trio.names:
        trio.drop_input(name, "udp dport 5405 numgen random mod 100 < 20")
    trio.passes(10_000)
    trio.check_address()
    eventually(lambda: len(trio.powered()) == 3)
    for name in trio.names:
        trio.drop_nothing(name)
    trio.audit(possible=(*lost(*trio.names), SAID, APART, ENDED, KILLED, GIVES_UP))


@pytest.mark.long
def test_links_that_lose_every_hundredth_packet_carry_the_cluster(trio: Rig) -> None:
    owner = trio.owner()
    since_ms = now_ms()
    for name in trio.names:
        trio.drop_input(name, "udp dport 5405 numgen random mod 100 < 1")
    trio.passes(4000)
    assert trio.audit() == owner
    assert trio.silences(since_ms) == ()
    trio.lab.kill(owner)
    trio.power_on_after_fencing(owner)
    trio.audit(
        explained=lost(owner), possible=(*lost(*trio.others(owner)), SAID)
    )  # a ring takes longer to form
    for name in trio.names:
        trio.drop_nothing(name)


@pytest.mark.long
def test_links_on_which_answers_take_a_tenth_of_a_second_carry_the_cluster(trio: Rig) -> None:
    owner = trio.owner()
    since_ms = now_ms()
    with trio.slow_wires(delay_ms=20, jitter_ms=10):
        slow_ms = trio.answers() + 1
        trio.passes(3000)
        answered = [probe for probe in trio.probing.probes(slow_ms) if probe.answer]
        assert min(probe.done_ms - probe.sent_ms for probe in answered) > 4 * 20  # there and back, twice
        assert trio.audit() == owner
        assert trio.silences(since_ms) == ()
        trio.lab.kill(owner)
        trio.power_on_after_fencing(owner)
        assert trio.answers() > since_ms
    trio.audit(explained=lost(owner), possible=(*lost(*trio.others(owner)), SAID))


def links_told(rig: Rig) -> list[str]:
    """What `standfast status` says of links, on each node."""
    told = "".join(rig.node(name).run(["standfast", "status"]).stdout for name in rig.names)
    return sorted(set(re.findall(r"vapp\d: link .*? is down", told)))


@pytest.mark.long
def test_one_of_two_links_breaks_and_that_is_reported_and_nobody_is_missed() -> None:
    with storm_rig(2, altnames=True, start=False, totem=QUICK_PINGS) as rig:
        start_with_second_link(rig)
        owner = rig.audit()
        for name in rig.names:
            eventually(partial(knows_its_links, rig, name))
        view = rig.begin().view(owner)
        since_ms = now_ms()
        for name in rig.names:
            rig.drop_input(name, "ip saddr 10.1.4.201-10.1.4.202 udp dport 5405-5410")
        for number in (1, 2):
            rig.logs(f"link: host: {number} link: 0 is down")
        eventually(lambda: len(links_told(rig)) == 2, what="a word of the link that is down")
        assert links_told(rig) == ["vapp1: link 0 to vapp2 is down", "vapp2: link 0 to vapp1 is down"]
        assert (rig.audit(explained=("link.down",)), rig.view(owner)) == (owner, view)
        for name in rig.names:
            rig.drop_nothing(name)
        rig.logs("link: 0 is up")
        eventually(lambda: not links_told(rig), what="the end of that word")
        assert [line.event for line in rig.history(owner) if line.event.startswith("link.")] == [
            "link.down",
            "link.up",
        ]
        assert (rig.audit(explained=("link.down",)), rig.view(owner)) == (owner, view)
        assert rig.silences(since_ms) == ()


@pytest.mark.long
def test_cluster_and_service_on_ipv6_alone_survive_a_death() -> None:
    with storm_rig(2, address="fd00:10:1:4::150", start=False) as rig:
        for name in rig.names:
            alone_on_ipv6(rig, name)
            rig.lab.operate_daemon(name, DaemonAction.START)
        owner = rig.audit()
        (other,) = rig.others(owner)
        rig.begin().lab.kill(owner)
        rig.answers(other)
        rig.power_on_after_fencing(owner)
        alone_on_ipv6(rig, owner)
        rig.lab.operate_daemon(owner, DaemonAction.START)
        assert rig.audit(explained=lost(owner)) == other


def company(rig: Rig, on: str, size: int) -> tuple[str, ...]:
    """The members that a node sees, if it has quorum and they are so many."""
    view = view_of(rig.status(on))
    return view.members if view is not None and len(view.members) == size else ()


def knows_its_links(rig: Rig, name: str) -> bool:
    """Whether both links have been up for long: knet is patient at first, and less so with each of ten pongs."""
    stats = rig.shell(name, "corosync-cmapctl -m stats")
    samples = re.findall(r"stats.knet.node(\d).link\d.latency_samples \(u32\) = (\d+)", stats)
    return min(int(count) for number, count in samples if f"vapp{number}" != name) > PONGS


def alone_on_ipv6(rig: Rig, name: str) -> None:
    """Take the node's IPv4 addresses, and what stands of them in its hosts file."""
    rig.shell(name, "sed -i '/^10\\./d' /etc/hosts", "ip -4 address flush dev eth0")
