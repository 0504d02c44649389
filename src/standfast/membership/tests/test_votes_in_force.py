"""What an engine is told of votes that operators changed, and how many votes must know of what is done."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from standfast.conf.load import load
from standfast.conf.messaging import Messaging, QuorumDevice
from standfast.conf.model import Cluster, ClusterNode
from standfast.ids import NodeId
from standfast.membership.quorum import (
    Ballot,
    ExpectedVotesSet,
    MemberRemoved,
    MembersChanged,
    QuorumEvent,
    VotesSet,
    VoteTableChanged,
    apply_quorum_event,
    build_active_vote_table,
    build_votequorum_table,
    count_electorate_votes,
    is_durable_majority,
)
from standfast.membership.votes import VoteTable, build_vote_table

NODES = tuple(NodeId(n) for n in range(1, 6))
FIVE = VoteTable(votes=tuple((n, 1) for n in NODES), expected_votes=5)
PAIR = VoteTable(votes=tuple((n, 1) for n in NODES[:2]), expected_votes=1, two_node=True, arbiter=True)

nodes = st.sampled_from(NODES)
numbers = st.integers(0, 9)
members = st.sets(nodes, min_size=1).map(lambda chosen: tuple(sorted(chosen)))
events = st.one_of(
    st.builds(MembersChanged, members),
    st.builds(MemberRemoved, nodes),
    st.builds(ExpectedVotesSet, nodes, numbers),
    st.builds(VotesSet, nodes, numbers),
    st.builds(VoteTableChanged, st.just(FIVE)),
)


def folded(*happened: QuorumEvent, table: VoteTable = FIVE) -> Ballot:
    ballot = Ballot(table=table)
    for event in happened:
        ballot = apply_quorum_event(ballot, event)
    return ballot


@given(members, st.lists(events, max_size=8), members)
def test_engine_with_updated_votes_agrees_with_the_state(
    first: tuple[NodeId, ...], happened: list[QuorumEvent], last: tuple[NodeId, ...]
) -> None:
    state = folded(MembersChanged(first), *happened, MembersChanged(last))
    engine = folded(MembersChanged(last))
    assert apply_quorum_event(engine, VoteTableChanged(build_active_vote_table(state))) == state


def test_no_votes_are_sent_while_the_configuration_applies() -> None:
    assert build_active_vote_table(folded(MembersChanged(NODES))) == FIVE


def test_node_that_leaves_for_good_does_not_count_although_it_is_there() -> None:
    ballot = folded(MembersChanged(NODES), MemberRemoved(NODES[4]), MembersChanged(NODES))
    assert (ballot.expected, ballot.total, ballot.quorum) == (4, 4, 3)


@pytest.mark.parametrize(
    ("happened", "expected"),
    [
        ((MembersChanged(NODES),), 5),
        ((MembersChanged(NODES), ExpectedVotesSet(NODES[0], 9)), 5),
        ((MembersChanged(NODES[:2]), ExpectedVotesSet(NODES[0], 2)), 2),
        ((MembersChanged(NODES[:2]), ExpectedVotesSet(NODES[0], 2), MembersChanged(NODES[:3])), 5),
        ((MembersChanged(NODES), MemberRemoved(NODES[4]), MemberRemoved(NODES[3])), 3),
        ((MembersChanged(NODES), VotesSet(NODES[0], 3)), 7),
    ],
)
def test_votes_that_must_know_follow_what_operators_vouched_for(
    happened: tuple[QuorumEvent, ...], expected: int
) -> None:
    assert count_electorate_votes(folded(*happened)) == expected


def test_majority_is_more_than_half_of_them() -> None:
    ballot = folded(MembersChanged(NODES))
    assert not is_durable_majority(ballot, NODES[:2])
    assert is_durable_majority(ballot, NODES[:3])


def test_one_node_that_an_operator_vouched_for_is_a_majority() -> None:
    assert is_durable_majority(folded(MembersChanged(NODES[:1]), ExpectedVotesSet(NODES[0], 1)), NODES[:1])


def test_one_node_in_two_node_mode_is_a_majority() -> None:
    assert is_durable_majority(folded(MembersChanged(NODES[:1]), table=PAIR), NODES[:1])


@pytest.mark.parametrize(
    "messaging",
    [
        Messaging(device=QuorumDevice(host="qnetd")),
        Messaging(auto_tie_breaker=True),
        Messaging(last_man_standing=True, wait_for_all=True),
    ],
)
def test_one_node_that_an_arbiter_lets_continue_is_a_majority(messaging: Messaging) -> None:
    nodes = tuple(ClusterNode(name=f"vapp{n}", nodeid=n) for n in NODES[:2])
    cluster = Cluster(name="c", config_version=1, nodes=nodes)
    alone = folded(MembersChanged(NODES[:1]), table=build_vote_table(replace(cluster, messaging=messaging)))
    assert is_durable_majority(alone, NODES[:1])
    assert not is_durable_majority(
        folded(MembersChanged(NODES[:1]), table=build_vote_table(cluster)), NODES[:1]
    )


def test_votes_of_a_quorum_disk_are_not_waited_for() -> None:
    """Four nodes and a disk with three votes, as RHEL's manual has it: three nodes go on without the fourth."""
    nodes = "".join(f'<clusternode name="vapp{n}" nodeid="{n}"/>' for n in NODES[:4])
    text = (
        '<cluster name="c" config_version="1"><cman expected_votes="7"/><totem token="33000"/>'
        f'<quorumd interval="1" tko="4" votes="3" label="q"/><clusternodes>{nodes}</clusternodes></cluster>'
    )
    cluster = load("f", text.encode()).cluster
    assert cluster is not None
    table = build_vote_table(cluster)
    assert [folded(MembersChanged(NODES[:n]), table=table).quorate for n in (2, 3)] == [False, True]


def test_engine_that_counts_by_itself_is_told_plain_numbers() -> None:
    table = build_active_vote_table(folded(MembersChanged(NODES), MemberRemoved(NODES[4])))
    told = build_votequorum_table(table, NODES)
    assert (told.expected_votes, dict(told.votes)[NODES[4]]) == (4, 0)
    assert (told.expects, told.leaving, told.quorum_min) == ((), (), 0)


def test_engine_that_counts_by_itself_is_told_what_a_joiner_expects() -> None:
    table = build_active_vote_table(folded(MembersChanged(NODES[:2]), ExpectedVotesSet(NODES[0], 2)))
    assert build_votequorum_table(table, NODES[:2]).expected_votes == 2
    assert build_votequorum_table(table, NODES[:3]).expected_votes == 5


def test_engine_that_counts_by_itself_is_told_the_configuration_where_nothing_else_holds() -> None:
    assert build_votequorum_table(FIVE, NODES) == FIVE
