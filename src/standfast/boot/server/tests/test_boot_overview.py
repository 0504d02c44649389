"""What an operator sees of the nodes."""

import pytest
from msgspec.structs import replace

from standfast.boot.dhcp_probe import PROBE_MAC
from standfast.boot.server.boot_overview import (
    BootStatus,
    NodeObservation,
    ProgramState,
    SiteObservation,
    compute_boot_time_spread_s,
    list_cluster_problems,
    list_node_problems,
    list_recommended_actions,
    summarize_nodes,
)
from standfast.boot.server.unknown_machines import parse_unknown_macs
from standfast.boot.site.settings import BootNode, Site
from standfast.boot.stages import BootProgress, Stage
from standfast.conf.load import load
from standfast.wire.control.protocol import NodeStatus, Status
from standfast.wire.health import Place, Problem, ProblemKind, Severity

NODES = tuple(
    BootNode(name=f"vapp{i}", macs=(f"00:0c:29:10:52:d{i}",), address=f"10.1.4.20{i}") for i in (1, 2, 3)
)
SITE = Site(network="10.1.4.0/24", address="10.1.4.1", interface="eth0", domain="x", image=4, nodes=NODES)


def boot(image, *stages):
    return BootProgress(
        image=image, stages=tuple(Stage(word=word, at=at, uptime_s=at - 1000, text="") for word, at in stages)
    )


JOINED = NodeObservation(boots=(boot(3, ("first", 1003), ("joined", 1020)),), is_admitted=True)
PEER = NodeStatus(name="vapp2", nodeid=2, online=True, local=True, estranged=False, manager=True)
STATUS = Status(
    cluster="c",
    cluster_id=1,
    config_version=10,
    view_id=1,
    quorate=True,
    synced=True,
    local=2,
    nodes=(replace(PEER, name="vapp1", online=False), PEER),
    services=(),
)
MEMBER = replace(JOINED, image=3, status=STATUS)
CONF = """<cluster name="c" config_version="{}">
<clusternodes><clusternode name="vapp2" nodeid="2"/></clusternodes></cluster>"""


def observe(vapp1, vapp2=MEMBER, **more):
    return SiteObservation(
        nodes={"vapp1": vapp1, "vapp2": vapp2, "vapp3": NodeObservation()}, now=1300, **more
    )


def advise(seen, site=SITE):
    status = BootStatus(nodes=summarize_nodes(site, seen), problems=tuple(list_cluster_problems(seen)))
    return "\n".join(list_recommended_actions(status))


def seen_by_peer(**state):
    return replace(MEMBER, status=replace(STATUS, nodes=(replace(PEER, name="vapp1", **state), PEER)))


@pytest.mark.parametrize(
    ("seen", "says", "remedy"),
    [
        (
            observe(replace(JOINED, image=3), replace(MEMBER, status=replace(STATUS, nodes=(PEER,)))),
            "is running, but is not in the active cluster.conf",
            "boot node on vapp3",
        ),
        (observe(MEMBER), "is in the cluster", "Not running the selected image: vapp1, vapp2"),
        (observe(NodeObservation()), "has not booted from this server", "boot node on vapp1 vapp3"),
        (observe(JOINED), "is not responding", "standfast boot node reboot vapp1"),
        (
            observe(JOINED, power={"vapp1": True}),
            "is powered on, but not responding",
            "boot node reboot vapp1",
        ),
        (observe(JOINED, power={"vapp1": False}), "is powered off", "standfast boot node on vapp1\n"),
        (
            observe(replace(JOINED, image=3)),
            "is running, but its cluster daemon is not",
            "vapp1 -- standfast node start",
        ),
        (
            observe(replace(MEMBER, status=replace(STATUS, quorate=False))),
            "is running, but has no quorum",
            "vapp1 -- standfast status",
        ),
        (
            observe(JOINED, seen_by_peer()),
            "is in the cluster, but does not answer over SSH",
            "do not reset them",
        ),
        (observe(replace(JOINED, is_connected=True), seen_by_peer()), "is in the cluster", "boot rollout"),
        (
            observe(replace(JOINED, is_connected=True), JOINED),
            "is connected, but has not answered in time",
            "do not reset",
        ),
        (
            observe(replace(JOINED, refuses_ssh=True), JOINED),
            "is running, but refuses SSH",
            "do not reset them",
        ),
        (
            observe(JOINED, seen_by_peer(online=False, victim=True)),
            "is not responding",
            "waiting to fence vapp1",
        ),
        (
            observe(MEMBER, cluster=load("cluster.conf", CONF.format(10).encode()).cluster),
            "is not in cluster.conf",
            "standfast boot node remove vapp1",
        ),
        (
            observe(NodeObservation(boots=(boot(4, ("first", 1290)),))),
            "has its address",
            "boot node on vapp3",
        ),
        (
            observe(NodeObservation(boots=(boot(4, ("first", 1005)),))),
            "has its address, with no progress for 5 minutes",
            "standfast boot node console vapp1",
        ),
        (
            observe(NodeObservation(boots=(boot(4, ("failed", 1290)),))),
            "failed to boot",
            "If image 4 is the cause, roll back: standfast boot image use 3 && standfast boot rollout",
        ),
    ],
)
def test_present_state_of_a_node_is_named_with_its_remedy(seen, says, remedy) -> None:
    assert summarize_nodes(SITE, seen)[0].says == says
    assert remedy in advise(seen)


def test_silent_node_has_the_time_at_which_its_connection_ended() -> None:
    assert summarize_nodes(SITE, observe(replace(JOINED, disconnected_at=1200)))[0].since == 1200
    assert summarize_nodes(SITE, observe(JOINED))[0].since == 0


def test_after_a_power_cut_one_command_resets_all_nodes_and_the_image_is_not_blamed() -> None:
    assert advise(observe(JOINED, JOINED), replace(SITE, image=3, nodes=NODES[:2])).splitlines() == [
        "No node responds. If clients are still served, reset nothing, and check this server's network",
        (
            "Not responding: vapp1, vapp2. Unless they are booting now, their firmware has given up or they hang; "
            "reset them: standfast boot node reboot vapp1 vapp2"
        ),
    ]


def test_working_node_is_not_sent_to_an_image_that_may_be_broken() -> None:
    assert "Not running the selected image" not in advise(observe(JOINED))


def test_pinned_node_is_rolled_back_by_its_pin() -> None:
    site = replace(SITE, image=3, nodes=(replace(NODES[0], image=4), *NODES[1:]))
    assert "roll back: standfast boot image pin vapp1 none && standfast boot rollout" in advise(
        observe(JOINED), site
    )


@pytest.mark.parametrize("stored", [9, 11])
def test_configuration_that_is_not_active_is_named(stored) -> None:
    seen = observe(MEMBER, cluster=load("cluster.conf", CONF.format(stored).encode()).cluster)
    assert f"Nodes would boot with version {stored} of cluster.conf, but version 10 is active" in advise(seen)


def test_one_of_two_nodes_that_refuses_ssh_may_be_serving() -> None:
    nodes = '<clusternodes><clusternode name="vapp1" nodeid="1"/>'
    text = CONF.format(10).replace("<clusternodes>", f'<cman two_node="1" expected_votes="1"/>{nodes}')
    seen = observe(replace(JOINED, refuses_ssh=True), cluster=load("cluster.conf", text.encode()).cluster)
    assert "do not reset them" in advise(seen)


def test_boots_are_as_far_apart_as_their_slowest_and_fastest() -> None:
    assert (
        compute_boot_time_spread_s(
            {"a": (boot(1, ("root", 1020)),), "b": (boot(1, ("root", 1055)), boot(1, ("joined", 1099)))}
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


@pytest.mark.parametrize(
    ("joined_at", "disconnected_at", "peer", "is_reset_advised"),
    [
        (1290, 0, NodeObservation(), False),
        (1290, 900, seen_by_peer(), False),
        (1230, 0, NodeObservation(), True),
        (1290, 1295, NodeObservation(), True),
        (1290, 0, seen_by_peer(online=False), True),
    ],
)
def test_node_that_has_just_joined_is_not_reset_for_a_slow_answer(
    joined_at, disconnected_at, peer, is_reset_advised
):
    boots = (boot(4, ("first", 1200), ("joined", joined_at)),)
    seen = observe(replace(JOINED, boots=boots, disconnected_at=disconnected_at), peer, power={"vapp1": True})

    assert ("boot node reboot vapp1" in advise(seen)) == is_reset_advised
    assert ("has just joined" in summarize_nodes(SITE, seen)[0].says) != is_reset_advised


@pytest.mark.parametrize("has_stopped", [True, False])
def test_stopped_rollout_is_rolled_back_instead_of_continued(has_stopped):
    rollout = Problem(
        severity=Severity.DANGER,
        text="",
        place=Place("nodes"),
        kind=ProblemKind.ROLLOUT,
        planned=not has_stopped,
    )
    status = replace(seen_by_peer().status, problems=(rollout,))
    updated = replace(MEMBER, boots=(boot(4, ("joined", 1020)),), image=4, status=status)
    advice = advise(observe(updated, replace(MEMBER, status=status)))

    assert ("A rollout has stopped" in advice) == has_stopped
    assert ("roll back: standfast boot image use 3 && standfast boot rollout" in advice) == has_stopped
    assert ("Reboot them" in advice) != has_stopped


@pytest.mark.parametrize("node", [JOINED, replace(JOINED, image=3), replace(JOINED, refuses_ssh=True)])
def test_reboot_for_a_rollout_is_no_problem(node):
    lines = summarize_nodes(SITE, observe(node, seen_by_peer(online=False, in_rollout=True)))

    assert (lines[0].says, list(list_node_problems(lines))) == ("is rebooting for a rollout", [])


def test_node_that_fails_during_its_rollout_is_named():
    seen = observe(JOINED, seen_by_peer(online=False, in_rollout=True, was_fenced=True))

    assert "boot node reboot vapp1" in advise(seen)


@pytest.mark.parametrize(("image", "is_blamed"), [(3, False), (4, True)])
def test_image_is_not_blamed_for_a_node_that_runs_another(image, is_blamed):
    assert ("roll back" in advise(observe(replace(JOINED, image=image)))) == is_blamed


@pytest.mark.parametrize(
    ("text", "advice"), [(CONF.format(10), "Raise its config_version"), ("<oops", "cluster.conf is invalid")]
)
def test_edit_without_a_new_version_is_reported(text, advice):
    seen = observe(MEMBER, cluster=load("cluster.conf", text.encode()).cluster)

    assert advice in advise(replace(seen, is_conf_edited=True))
    assert advice not in advise(seen)


@pytest.mark.parametrize(
    ("images", "is_loop"), [((4, 4, 4), True), ((4, 4), False), ((2, 4, 4), False), ((4, 4, 4, 3), False)]
)
def test_node_that_keeps_restarting_is_named_with_the_rollback(images, is_loop):
    boots = tuple(boot(image, ("first", 1280), ("root", 1290)) for image in images)
    seen = observe(replace(JOINED, boots=(*JOINED.boots, *boots)))

    assert ("keeps restarting with image 4" in summarize_nodes(SITE, seen)[0].says) == is_loop
    assert ("roll back: standfast boot image use 3" in advise(seen)) == is_loop
    assert ("Reboot them" in advise(seen)) != is_loop


def test_members_that_do_not_see_each_other_are_named() -> None:
    nodes = (replace(PEER, name="vapp1"), replace(PEER, online=False, victim=True))
    seen = observe(replace(MEMBER, status=replace(STATUS, nodes=nodes)))
    assert [line.says for line in summarize_nodes(SITE, seen)][:2] == [
        "has quorum, but does not see vapp2",
        "has quorum, but does not see vapp1",
    ]
    assert "do not see each other: vapp1 and vapp2" in advise(seen)
    assert "vapp1 is waiting to fence vapp2" in advise(seen)
