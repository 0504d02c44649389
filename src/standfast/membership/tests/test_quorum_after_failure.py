"""Whether those who are left could go on, for each rule of cluster.conf."""

import pytest

from standfast.conf.messaging import Algorithm, Messaging, QuorumDevice
from standfast.conf.model import Cluster, ClusterNode
from standfast.ids import NodeId
from standfast.membership.quorum import Ballot, MembersChanged, apply_quorum_event
from standfast.membership.quorum_after_failure import would_be_quorate
from standfast.membership.votes import build_vote_table

FFSPLIT = Messaging(device=QuorumDevice(host="arbiter"))
LMS = Messaging(device=QuorumDevice(host="arbiter", algorithm=Algorithm.LMS, votes=None))
TIE_BREAKER = Messaging(auto_tie_breaker=True)
LAST_MAN = Messaging(last_man_standing=True, auto_tie_breaker=True)


def goes_on(
    nodes: int, present: str, left: str, messaging: Messaging | None = None, *, has_device: bool = True
) -> bool:
    """Whether of so many nodes those `left` go on when the others of the `present` ones are gone."""
    cluster = Cluster(
        name="c",
        config_version=1,
        nodes=tuple(ClusterNode(name=f"n{n}", nodeid=NodeId(n)) for n in range(1, nodes + 1)),
        two_node=nodes == 2 and messaging is None,
        messaging=messaging or Messaging(),
    )
    ballot = apply_quorum_event(
        Ballot(table=build_vote_table(cluster)), MembersChanged(tuple(NodeId(int(n)) for n in present))
    )
    return would_be_quorate(cluster, ballot, [NodeId(int(n)) for n in left], has_device=has_device)


@pytest.mark.parametrize(
    ("nodes", "present", "left", "messaging", "expected"),
    [
        (3, "123", "12", None, True),
        (3, "123", "1", None, False),
        (3, "12", "1", None, False),
        (4, "1234", "12", None, False),
        (2, "12", "2", None, True),
        (2, "12", "", None, False),
        (4, "1234", "12", TIE_BREAKER, True),  # the half with the lowest node
        (4, "1234", "34", TIE_BREAKER, False),
        (4, "1234", "12", FFSPLIT, True),
        (4, "1234", "1", FFSPLIT, False),
        (4, "1234", "4", LMS, True),
        (5, "123", "12", LAST_MAN, True),  # two have gone before, and do not count any more
        (5, "12", "1", LAST_MAN, True),
        (5, "12", "2", LAST_MAN, False),
    ],
)
def test_part_continues_where_the_rules_give_it_quorum(
    nodes: int, present: str, left: str, messaging: Messaging | None, expected: bool
) -> None:
    assert goes_on(nodes, present, left, messaging) is expected


def test_without_its_device_a_half_does_not_continue() -> None:
    assert goes_on(4, "1234", "1234", FFSPLIT, has_device=False)
    assert not goes_on(4, "1234", "12", FFSPLIT, has_device=False)
    assert goes_on(3, "123", "123", LMS, has_device=False)
    assert not goes_on(3, "123", "12", LMS, has_device=False)
