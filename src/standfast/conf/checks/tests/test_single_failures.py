"""What a check says of a cluster that stops as a whole when one of its nodes fails."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.conf.load import load

FENCE = '<fence><method name="m"><device name="d"/></method></fence>'
DEVICE = '<fencedevices><fencedevice name="d" agent="fence_lab"/></fencedevices>'


def findings(*votes: int, more: str = "") -> list[str]:
    """What is found about survivors in a cluster whose node nN has the Nth of `votes`."""
    nodes = "".join(
        f'<clusternode name="n{n}" nodeid="{n}" votes="{count}">{FENCE}</clusternode>'
        for n, count in enumerate(votes, 1)
    )
    text = f'<cluster name="c" config_version="1">\n<clusternodes>{nodes}</clusternodes>\n{more}{DEVICE}</cluster>'
    return [line for line in load("f", text.encode()).lines if "[I120]" in line]


PAIR = "two nodes without two_node: when one fails, the other has no quorum"
TWO_NODE = 'write <cman two_node="1" expected_votes="1"/>'
INSTEAD = 'replace auto_tie_breaker with two_node="1" expected_votes="1" in <cman>'
ONE_EACH = "give every node one vote, and omit expected_votes"


@pytest.mark.parametrize(
    ("votes", "more", "line", "what", "cure"),
    [
        ((1, 1), "", 2, PAIR, TWO_NODE),
        ((1, 1), '<cman expected_votes="3"/><quorumd label="q"/>', 3, PAIR, TWO_NODE),
        ((1, 1), '<cman auto_tie_breaker="1"/>', 3, "when n1 fails, the other nodes have no quorum", INSTEAD),
        ((3, 1, 1), "", 2, "when n1 fails, the other nodes have no quorum", ONE_EACH),
        (
            (1, 1, 1),
            '<cman expected_votes="5"/>',
            3,
            "when n1 or n2 or n3 fails, the other nodes have no quorum",
            ONE_EACH,
        ),
    ],
)
def test_failure_that_stops_everything_is_reported_with_the_remedy(
    votes: tuple[int, ...], more: str, line: int, what: str, cure: str
) -> None:
    said = f"f:{line}:1: warning: {what}, and every service stops; {cure} [I120]"
    assert findings(*votes, more=more) == [said]


@pytest.mark.parametrize(
    ("votes", "more"),
    [
        ((1,), ""),
        ((1, 1), '<cman two_node="1" expected_votes="1"/>'),
        ((1, 1), '<quorumd model="net" host="q"/>'),
        ((1, 1, 1), ""),
        ((1, 1, 1, 1), ""),
        ((2, 1, 1), '<cman auto_tie_breaker="1" wait_for_all="1"/>'),
    ],
)
def test_cluster_that_continues_is_left_in_peace(votes: tuple[int, ...], more: str) -> None:
    expected = [] if votes != (2, 1, 1) else ["n1"]
    assert [line.split("when ")[1].split(" fails")[0] for line in findings(*votes, more=more)] == expected


@given(st.lists(st.integers(0, 4), min_size=3, max_size=6))
def test_named_nodes_are_those_whose_votes_the_majority_needs(votes: list[int]) -> None:
    needed = [f"n{n}" for n, own in enumerate(votes, 1) if own and 2 * (sum(votes) - own) <= sum(votes)]
    said = findings(*votes)
    assert (said[0].split("when ")[1].split(" fails")[0].split(" or ") if said else []) == needed


@pytest.mark.parametrize(
    ("cman", "first", "is_told"),
    [
        ("two_node", "0", True),
        ("two_node", "1", False),
        ("two_node", "", False),
        ("wait_for_all", "0", False),
    ],
)
def test_two_nodes_that_cannot_see_their_links_are_reported(cman: str, first: str, *, is_told: bool) -> None:
    addresses = f'<ip address="10.0.0.1" monitor_link="{first}"/><ip address="10.0.0.2" monitor_link="no"/>'
    more = f'<cman {cman}="1" expected_votes="1"/><rm><service name="a">{addresses}</service></rm>'
    nodes = "".join(f'<clusternode name="n{n}" nodeid="{n}">{FENCE}</clusternode>' for n in (1, 2))
    text = (
        f'<cluster name="c" config_version="1"><clusternodes>{nodes}</clusternodes>{more}{DEVICE}</cluster>'
    )
    assert any("[I135]" in line for line in load("f", text.encode()).lines) is is_told
