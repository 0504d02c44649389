"""Which changes of cluster.conf a running corosync takes, and what has to be done for the others."""

from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from standfast.conf.corosync.quorum import compute_quorum
from standfast.conf.corosync.reload import (
    LIVE,
    RESTART,
    RESTART_DEVICE,
    STOP,
    ReloadRequirement,
    describe_reloadable_changes,
    list_corosync_changes,
    list_reload_obstacles,
    summarize_changes,
)
from standfast.conf.messaging import Algorithm, LinkMode, LinkSettings, Log, Messaging, QuorumDevice, Totem
from standfast.conf.model import Altname, Cluster, ClusterNode
from standfast.ids import NodeId


def node(nodeid: int, votes: int = 1, *altnames: Altname) -> ClusterNode:
    return ClusterNode(name=f"vapp{nodeid}", nodeid=NodeId(nodeid), votes=votes, altnames=altnames)


def alt(name: str, port: int | None = None) -> Altname:
    return Altname(name=name, port=port)


TRIO = Cluster(name="c", config_version=1, nodes=(node(1), node(2), node(3)))
PAIR = Cluster(name="c", config_version=1, nodes=(node(1), node(2)), two_node=True, expected_votes=1)
LINKED = Cluster(
    name="c",
    config_version=1,
    nodes=(node(1, 1, alt("v1-b")), node(2, 1, alt("v2-b")), node(3, 1, alt("v3-b"))),
)


def totem(**values: object) -> Cluster:
    return replace(TRIO, messaging=Messaging(totem=replace(Totem(), **values)))


def with_messaging(**values: object) -> Cluster:
    return replace(TRIO, messaging=replace(Messaging(), **values))


DEVICE = QuorumDevice(host="q")


@pytest.mark.parametrize(
    ("old", "new", "effect", "text"),
    [
        (TRIO, replace(TRIO, name="d"), ReloadRequirement.STOP, f"the cluster's name c becomes d: {STOP}"),
        (TRIO, with_messaging(keyfile="/k"), ReloadRequirement.STOP, f"the key file changes: {STOP}"),
        (
            TRIO,
            totem(cipher="aes128"),
            ReloadRequirement.STOP,
            f"encryption aes256 with sha256 becomes aes128 with sha256: {STOP}",
        ),
        (
            PAIR,
            TRIO,
            ReloadRequirement.STOP,
            f"two_node is removed, vapp3 is added (quorum 1 becomes 2): {STOP}",
        ),
        (
            TRIO,
            PAIR,
            ReloadRequirement.STOP,
            f"two_node is set, vapp3 is removed (quorum 2 becomes 1): {STOP}",
        ),
        (
            replace(TRIO, nodes=TRIO.nodes[:2]),
            TRIO,
            ReloadRequirement.LIVE,
            f"node vapp3 is added: {LIVE}, quorum 2 of 2 becomes 2 of 3 immediately; then start vapp3",
        ),
        (
            replace(TRIO, nodes=(*TRIO.nodes, node(4))),
            TRIO,
            ReloadRequirement.LIVE,
            (
                "node vapp4 is removed: stop vapp4 (standfast node stop) before the update; the "
                f"rest is {LIVE}, quorum 3 of 4 becomes 2 of 3 immediately"
            ),
        ),
        (
            TRIO,
            replace(TRIO, nodes=(node(1, 3), *TRIO.nodes[1:])),
            ReloadRequirement.LIVE,
            f"node vapp1: votes 1 become 3: {LIVE}, quorum 2 of 3 becomes 3 of 5 immediately",
        ),
        (
            TRIO,
            replace(TRIO, nodes=(replace(node(1), name="other"), *TRIO.nodes[1:])),
            ReloadRequirement.STOP,
            f"node vapp1 with nodeid 1 becomes other: {STOP}",
        ),
        (
            TRIO,
            replace(TRIO, expected_votes=5),
            ReloadRequirement.LIVE,
            f"expected_votes (the sum of all votes) becomes 5: {LIVE}, quorum 2 of 3 becomes 3 of 5 immediately",
        ),
        (
            TRIO,
            with_messaging(port=6000),
            ReloadRequirement.STOP,
            f"port 5405 of link 0 becomes 6000: {STOP}",
        ),
        (TRIO, LINKED, ReloadRequirement.LIVE, f"link 1 is added (port 5406): {LIVE}; open the port first"),
        (LINKED, TRIO, ReloadRequirement.LIVE, f"link 1 is removed: {LIVE}"),
        (
            LINKED,
            replace(LINKED, nodes=(node(1, 1, alt("new")), *LINKED.nodes[1:])),
            ReloadRequirement.TWICE,
            (
                "node vapp1: link 1 has the name new instead of v1-b: remove the altnames of link 1 from every node with "
                "one update, and add them with the next"
            ),
        ),
        (
            LINKED,
            replace(LINKED, nodes=(node(1, 1, alt("v1-b", 7000)), *LINKED.nodes[1:])),
            ReloadRequirement.STOP,
            f"port 5406 of link 1 becomes 7000: {STOP}",
        ),
        (
            TRIO,
            totem(link_mode=LinkMode.ACTIVE),
            ReloadRequirement.RESTART,
            f"link mode passive becomes active: {RESTART}",
        ),
        (
            TRIO,
            totem(links=(LinkSettings(number=0, priority=1),)),
            ReloadRequirement.LIVE,
            f"link settings change: {LIVE}",
        ),
        (TRIO, replace(TRIO, token_ms=8000), ReloadRequirement.LIVE, f"token 10000 becomes 8000: {LIVE}"),
        (
            TRIO,
            totem(consensus_ms=20_000),
            ReloadRequirement.LIVE,
            f"consensus (corosync's default) becomes 20000: {LIVE}",
        ),
        (
            totem(settings=(("merge", 99),)),
            TRIO,
            ReloadRequirement.LIVE,
            f"merge 99 becomes (corosync's default): {LIVE}",
        ),
        (
            TRIO,
            totem(settings=(("netmtu", 1500),)),
            ReloadRequirement.STOP,
            f"netmtu (corosync's default) becomes 1500: {STOP}",
        ),
        (TRIO, with_messaging(wait_for_all=True), ReloadRequirement.STOP, f"wait_for_all is set: {STOP}"),
        (
            with_messaging(auto_tie_breaker=True),
            TRIO,
            ReloadRequirement.STOP,
            f"auto_tie_breaker is removed: {STOP}",
        ),
        (
            TRIO,
            with_messaging(last_man_standing=True),
            ReloadRequirement.STOP,
            f"last_man_standing is set: {STOP}",
        ),
        (
            TRIO,
            with_messaging(device=DEVICE),
            ReloadRequirement.STOP,
            f"the quorum device q is added: {STOP}",
        ),
        (
            with_messaging(device=DEVICE),
            TRIO,
            ReloadRequirement.STOP,
            f"the quorum device q is removed: {STOP}",
        ),
        (
            with_messaging(device=DEVICE),
            with_messaging(device=replace(DEVICE, algorithm=Algorithm.LMS, votes=None)),
            ReloadRequirement.STOP,
            f"the quorum device's algorithm ffsplit becomes lms: {STOP}",
        ),
        (
            with_messaging(device=DEVICE),
            with_messaging(device=replace(DEVICE, host="r", port=1)),
            ReloadRequirement.RESTART,
            f"the quorum device's host, port changes: {RESTART_DEVICE}",
        ),
        (
            TRIO,
            with_messaging(log=Log(debug=True)),
            ReloadRequirement.LIVE,
            f"corosync's logging changes: {LIVE}",
        ),
        (
            TRIO,
            with_messaging(log_subsystems=(Log(subsys="CPG", debug=True),)),
            ReloadRequirement.LIVE,
            f"corosync's logging changes: {LIVE}",
        ),
    ],
)
def test_change_is_reported_with_what_it_takes(
    old: Cluster, new: Cluster, effect: ReloadRequirement, text: str
) -> None:
    assert [(one.effect, one.text) for one in list_corosync_changes(old, new)] == [(effect, text)]


def test_summary_may_contain_a_colon() -> None:
    first = TRIO.nodes[0]
    new = replace(TRIO, nodes=(replace(first, votes=2), *TRIO.nodes[1:]))
    (text,) = describe_reloadable_changes(TRIO, new)
    assert summarize_changes(TRIO, new)[text] == f"node {first.name}: votes 1 become 2"


def test_hardest_change_comes_first() -> None:
    new = replace(totem(link_mode=LinkMode.ACTIVE, cipher="aes128"), token_ms=8000)
    assert [change.effect for change in list_corosync_changes(TRIO, new)] == [
        ReloadRequirement.STOP,
        ReloadRequirement.RESTART,
        ReloadRequirement.LIVE,
    ]


def test_change_that_corosync_cannot_reload_is_refused_and_others_are_announced() -> None:
    new = replace(totem(link_mode=LinkMode.ACTIVE, cipher="aes128"), token_ms=8000)
    assert list_reload_obstacles(TRIO, new) == (
        f"encryption aes256 with sha256 becomes aes128 with sha256: {STOP}",
        f"link mode passive becomes active: {RESTART}",
    )
    assert describe_reloadable_changes(TRIO, new) == (f"token 10000 becomes 8000: {LIVE}",)
    renamed = replace(LINKED, nodes=(node(1, 1, alt("new")), *LINKED.nodes[1:]))
    assert len(list_reload_obstacles(LINKED, renamed)) == 1
    assert list_reload_obstacles(TRIO, replace(TRIO, token_ms=8000)) == ()


@pytest.mark.parametrize(
    ("cluster", "quorum"),
    [
        (TRIO, 2),
        (PAIR, 1),
        (replace(TRIO, expected_votes=9), 5),
        (replace(PAIR, two_node=False, expected_votes=None, messaging=Messaging(device=DEVICE)), 2),
        (with_messaging(device=replace(DEVICE, votes=None)), 3),
    ],
)
def test_quorum_is_counted_as_votequorum_counts(cluster: Cluster, quorum: int) -> None:
    assert compute_quorum(cluster) == quorum


STEPS: tuple[Callable[[Cluster], Cluster], ...] = (
    lambda cluster: replace(cluster, token_ms=cluster.token_ms + 1),
    lambda cluster: replace(cluster, messaging=replace(cluster.messaging, port=cluster.messaging.port + 1)),
    lambda cluster: replace(cluster, nodes=(*cluster.nodes, node(len(cluster.nodes) + 1))),
    lambda cluster: replace(cluster, messaging=replace(cluster.messaging, wait_for_all=True)),
    lambda cluster: replace(cluster, messaging=replace(cluster.messaging, device=DEVICE)),
)


@given(st.sets(st.integers(0, len(STEPS) - 1)))
def test_every_change_has_a_sentence_of_its_own_and_no_change_has_none(steps: set[int]) -> None:
    new = TRIO
    for step in sorted(steps):
        new = STEPS[step](new)
    changes = list_corosync_changes(TRIO, new)
    assert len({change.text for change in changes}) == len(changes) == len(steps)
