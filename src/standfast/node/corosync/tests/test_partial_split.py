"""Who stays out of a ring that cannot hold all who hear each other."""

import pytest

from standfast.conf.model import Cluster, ClusterNode
from standfast.ids import NodeId
from standfast.node.corosync.node_list_sharing import NodeListReplies, PeerCorosyncConf
from standfast.node.corosync.partial_split import (
    PartialPartition,
    WithdrawalTimer,
    decide_node_list_wait,
    find_partial_partition,
    list_unreported_nodes,
)


def cluster(*votes: int) -> Cluster:
    """n1, n2 and so on, with these votes."""
    nodes = tuple(
        ClusterNode(name=f"n{number}", nodeid=NodeId(number), votes=count)
        for number, count in enumerate(votes, start=1)
    )
    return Cluster(name="c", config_version=1, nodes=nodes)


def told(by: str, *ring: int) -> PeerCorosyncConf:
    """What a node says of its ring."""
    return PeerCorosyncConf(sender=by, version=1, text="", ring=ring)


def test_node_that_does_not_reach_all_of_the_others_ring_is_kept_out() -> None:
    found = find_partial_partition(cluster(1, 1, 1), NodeId(1), [told("n3", 2, 3)], ["n2"])
    assert found == PartialPartition(reporter="n3", missing=("n2",))
    assert found.description == "n2 and this node cannot reach each other, but n3 reaches both"


@pytest.mark.parametrize(
    ("votes", "ring", "missing"),
    [
        ((1, 1, 1), (2, 3), []),  # it reaches all of them
        ((1, 1, 1, 1), (2, 3, 4), ["n9"]),  # whom it misses is not there
        ((1, 1, 1), (1, 2, 3), ["n2"]),  # it is in the ring
        ((1, 1, 1), (3,), ["n2"]),  # they have no quorum without it
        ((2, 1, 1), (2, 3), ["n2"]),
        ((1, 1, 1), (), ["n2"]),  # the other does not say
    ],
)
def test_nobody_is_kept_out_where_a_ring_can_hold_him_or_needs_him(
    votes: tuple[int, ...], ring: tuple[int, ...], missing: list[str]
) -> None:
    assert find_partial_partition(cluster(*votes), NodeId(1), [told("n3", *ring)], missing) is None


@pytest.mark.parametrize(
    ("answers", "unreported"),
    [
        (NodeListReplies(), {"n2", "n3"}),
        (NodeListReplies(peer_confs=(told("n2"),)), {"n2", "n3"}),
        (NodeListReplies(peer_confs=(told("n2", 2),)), {"n3"}),
        (NodeListReplies(peer_confs=(told("n2", 2, 3),)), set()),
        (NodeListReplies(other_key=frozenset({"n2"})), {"n3"}),
    ],
)
def test_only_a_ring_or_another_key_accounts_for_a_node(
    answers: NodeListReplies, unreported: set[str]
) -> None:
    assert list_unreported_nodes(cluster(1, 1, 1), NodeId(1), answers) == unreported


@pytest.mark.parametrize("unreachable", ["", "n2", "n2 n3"])
def test_dead_and_stopped_nodes_are_not_awaited(unreachable: str) -> None:
    assert decide_node_list_wait(cluster(1, 1, 1), frozenset(), frozenset(unreachable.split())) is None


@pytest.mark.parametrize(
    ("nodes", "unreachable", "is_limited", "text"),
    [
        (3, "n3", False, "without a link to n3"),
        (5, "n3 n4", False, "without a link to n3, n4"),
        (5, "n3", True, "standfast node start"),
        (3, "", True, "standfast node start"),
        (2, "", True, "standfast node start"),
        (3, "n2 n3", True, "open port 5405/tcp"),
    ],
)
def test_running_node_without_a_list_is_awaited(
    nodes: int, unreachable: str, is_limited: bool, text: str
) -> None:
    wait = decide_node_list_wait(cluster(*[1] * nodes), frozenset({"n2"}), frozenset(unreachable.split()))
    assert wait is not None
    assert (wait.is_limited, text in wait.message) == (is_limited, True)


EXCLUDED = PartialPartition(reporter="n3", missing=("n2",))


@pytest.mark.parametrize(
    ("checks", "is_due"),
    [
        ({0: EXCLUDED, 4: EXCLUDED, 8: EXCLUDED}, True),
        ({1: EXCLUDED, 4: EXCLUDED, 8: EXCLUDED}, True),  # the first began late
        ({0: EXCLUDED, 8: EXCLUDED}, True),  # the second learned nothing
        ({0: EXCLUDED, 4: EXCLUDED}, False),
        ({3.5: EXCLUDED, 4: EXCLUDED, 8: EXCLUDED}, False),  # the first was a repetition
        ({0: EXCLUDED, 4: None, 8: EXCLUDED, 12: EXCLUDED}, False),
    ],
)
def test_node_withdraws_once_it_has_been_excluded_for_two_periods(
    checks: dict[float, PartialPartition | None], *, is_due: bool
) -> None:
    timer = WithdrawalTimer()
    results = [timer.record_check(partition, began_s, 4) for began_s, partition in checks.items()]
    assert results == [False] * (len(checks) - 1) + [is_due]
