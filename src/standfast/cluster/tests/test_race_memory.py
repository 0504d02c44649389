"""What one of two nodes remembers when it loses its power, from what it lives through."""

import pytest
from msgspec.structs import replace

from standfast.cluster.fencing.fence_race_history import (
    FenceRaceHistories,
    record_responding_router,
    record_startup_fence_attempt,
    update_fence_race_history,
)
from standfast.cluster.replication.initial_state import create_initial_state
from standfast.cluster.state import ClusterState, Member, MemberStatus
from standfast.conf.model import Cluster, ClusterNode
from standfast.fencing.domain import FenceDomain, add_victim
from standfast.fencing.two_node_race import RaceHistory
from standfast.ids import BootId, Incarnation, NodeId
from standfast.membership.quorum import Ballot
from standfast.membership.votes import build_vote_table

ME, OTHER = NodeId(1), NodeId(2)
NOTHING = FenceRaceHistories(RaceHistory(), RaceHistory())


def alone(*, two_node: bool = True) -> ClusterState:
    """This node, after the other was fenced."""
    nodes = (ClusterNode(name="a", nodeid=ME), ClusterNode(name="b", nodeid=OTHER))
    config = Cluster(name="c", config_version=1, nodes=nodes, two_node=two_node)
    ballot = Ballot(table=build_vote_table(config))
    state = create_initial_state(
        config, "", epoch=1, by=ME, view_id=1, present=frozenset((ME,)), ballot=ballot, wall_s=0
    )
    return replace(state, fence=FenceDomain())


def missing(life: str | None) -> ClusterState:
    """The other is to be fenced; `life` None: it was never heard."""
    incarnation = None if life is None else Incarnation(life)
    fence = add_victim(
        FenceDomain(), OTHER, reason="", now_ms=0, hold_until_ms=0, incarnation=incarnation, boot_id=None
    )
    return replace(alone(), fence=fence)


def together() -> ClusterState:
    other = Member(
        nodeid=OTHER, incarnation=Incarnation("x"), boot_id=BootId("x"), status=MemberStatus.ONLINE
    )
    return replace(alone(), members=(other,))


def test_who_loses_the_other_remembers_it_until_it_has_won() -> None:
    lost = update_fence_race_history(NOTHING, missing("x"), ME)
    assert lost.now == RaceHistory(tries=1, preferred=True)
    assert update_fence_race_history(lost, missing("x"), ME) == lost
    assert update_fence_race_history(lost, alone(), ME) == NOTHING


def test_who_was_off_itself_meanwhile_remembers_it_until_the_other_is_heard() -> None:
    past = update_fence_race_history(NOTHING, missing("x"), ME).now
    booted = FenceRaceHistories(past, past)
    tried = record_startup_fence_attempt(
        record_startup_fence_attempt(update_fence_race_history(booted, missing(None), ME))
    )
    assert (tried.now.tries, tried.before.tries) == (2, 1)
    assert update_fence_race_history(tried, alone(), ME) == tried
    assert update_fence_race_history(tried, together(), ME) == NOTHING


def test_router_is_remembered_beyond_that() -> None:
    known = record_responding_router(NOTHING, "10.0.0.1")
    assert update_fence_race_history(known, missing("x"), ME).now.router == "10.0.0.1"
    assert update_fence_race_history(known, together(), ME) == known


@pytest.mark.parametrize("state", [alone(two_node=False), missing(None)])
def test_nothing_is_remembered_where_a_majority_decides_or_nobody_was_lost(state: ClusterState) -> None:
    assert update_fence_race_history(NOTHING, state, ME) == NOTHING
