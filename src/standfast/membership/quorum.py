"""Quorum: how many votes a cluster needs before it may act, and how many the present members have.

Pure. Source: cman(5), votequorum(5).
"""

from collections.abc import Collection
from typing import assert_never

from msgspec import Struct
from msgspec.structs import replace

from standfast.ids import NodeId
from standfast.membership.votes import VoteTable


class MembersChanged(Struct, frozen=True, tag=True):
    """A new view with exactly these members. A failure never lowers the quorum; a joining node may raise it."""

    members: tuple[NodeId, ...]


class MemberRemoved(Struct, frozen=True, tag=True):
    """A member leaves permanently ("leave remove"): the others expect one vote each, and the quorum may fall.

    The member is still present, but its votes do not count until a view without it has passed.
    """

    nodeid: NodeId


class ExpectedVotesSet(Struct, frozen=True, tag=True):
    """A request to change the expected votes ("expected -e"); afterwards no member expects more than this.

    To be refused when the ballot that `apply_quorum_event` returns is not quorate.
    """

    by: NodeId
    votes: int


class VotesSet(Struct, frozen=True, tag=True):
    """A node's votes change ("votes -v") until the next configuration.

    To be refused when the ballot that `apply_quorum_event` returns is not quorate.
    """

    nodeid: NodeId
    votes: int


class VoteTableChanged(Struct, frozen=True, tag=True):
    """The active configuration or an operator's override changed; the quorum is recalculated and may fall."""

    table: VoteTable


QuorumEvent = MembersChanged | MemberRemoved | ExpectedVotesSet | VotesSet | VoteTableChanged


class Ballot(Struct, frozen=True, kw_only=True):
    """One node's record of the cluster's votes and quorum.

    `present` includes members without a vote, because the next configuration may give them one.
    """

    table: VoteTable
    present: tuple[NodeId, ...] = ()
    expects: tuple[tuple[NodeId, int], ...] = ()  # each voting member with the expected votes that it holds
    leaving: tuple[NodeId, ...] = ()  # members that are present, but whose votes no longer count
    quorum: int = 0  # votes needed; 0 before the first view

    @property
    def expected(self) -> int:
        """Expected votes of the cluster: the most that any member expects."""
        return max(dict(self.expects).values()) if self.expects else self.table.expected_votes

    @property
    def total(self) -> int:
        """Votes of the present members."""
        votes, total = dict(self.table.votes), 0
        for nodeid, _ in self.expects:  # a plain loop, because this runs several times per view
            total += votes.get(nodeid, 0)
        return total

    @property
    def quorate(self) -> bool:
        """Whether the present members may act for the cluster."""
        return 0 < self.quorum <= self.total


def apply_quorum_event(ballot: Ballot, event: QuorumEvent) -> Ballot:
    """Return the ballot after a membership or vote change."""
    match event:
        case MembersChanged(members):
            return _recalculate_quorum(_set_members(ballot, members), floor=ballot.quorum)
        case MemberRemoved(nodeid):
            stay = [member for member, _ in ballot.expects if member != nodeid]
            ballot = replace(ballot, leaving=tuple(sorted({*ballot.leaving, nodeid})))
            return _recalculate_quorum(
                _set_expected_votes(ballot, [(member, len(stay)) for member in stay]), floor=0
            )
        case ExpectedVotesSet(by, votes):
            expects = [(m, votes if m == by else min(held, votes)) for m, held in ballot.expects]
            return _recalculate_quorum(_set_expected_votes(ballot, expects), floor=0)
        case VotesSet(nodeid, votes):
            others = [(other, held) for other, held in ballot.table.votes if other != nodeid]
            table = replace(ballot.table, votes=tuple(sorted([*others, (nodeid, votes)])))
            return _recalculate_quorum(replace(ballot, table=table), floor=0)
        case VoteTableChanged(table):
            # Differs from cman, which never lowers quorum at a re-read: a configuration that removes nodes is a
            # decision of the quorate cluster, and must not leave it blocked until a full stop.
            given = replace(table, expects=(), leaving=(), quorum_min=0)
            fresh = Ballot(table=given, expects=table.expects, leaving=table.leaving)
            present = _set_members(fresh, ballot.present)
            return _recalculate_quorum(present, floor=table.quorum_min) if ballot.quorum else present
        case _:
            assert_never(event)


def is_quorate_with_all_hosts(ballot: Ballot, hosts: tuple[NodeId, ...]) -> bool:
    """Whether this partition would be quorate if the daemon were running on every reachable host."""
    return ballot.quorate or apply_quorum_event(ballot, MembersChanged(hosts)).quorate


def build_active_vote_table(ballot: Ballot) -> VoteTable:
    """Return the vote table that reproduces this ballot when passed to `configure` on a member's engine.

    A failure never lowers the quorum. The engine applies the table to whichever members remain, so the table must state
    the quorum wherever fewer members could expect less. For example, a node that was told to expect one vote keeps that
    value after two others have joined it, and must not have quorum when it is cut off from them.
    """
    default = ballot.table.expected_votes
    expects = tuple((member, held) for member, held in ballot.expects if held != default)
    is_implied = not expects and _recalculate_quorum(ballot, floor=0).quorum == ballot.quorum
    return replace(
        ballot.table, expects=expects, leaving=ballot.leaving, quorum_min=0 if is_implied else ballot.quorum
    )


def build_votequorum_table(table: VoteTable, members: tuple[NodeId, ...]) -> VoteTable:
    """Return the vote table for votequorum, which supports only node votes and a single expected total.

    Members that are leaving permanently get no vote. The expected votes are those of the cluster with `members`, or
    as many as give the table's lowest quorum.
    """
    ballot = apply_quorum_event(
        apply_quorum_event(Ballot(table=table), MembersChanged(members)), VoteTableChanged(table)
    )
    votes = tuple((nodeid, 0 if nodeid in table.leaving else count) for nodeid, count in table.votes)
    expected = max(ballot.expected, 2 * (table.quorum_min - 1))
    return VoteTable(votes=votes, expected_votes=expected, two_node=table.two_node, arbiter=table.arbiter)


def is_durable_majority(ballot: Ballot, nodes: Collection[NodeId]) -> bool:
    """Whether data held by `nodes` survives as long as the cluster can be quorate; with an arbiter, one node suffices.

    An operator who lowers the expected votes below the configured value vouches for the excluded nodes, so a majority
    of the lowered value is then enough.
    """
    votes = sum(count for nodeid, count in ballot.table.votes if nodeid in nodes)
    return ballot.table.arbiter or 2 * votes > count_electorate_votes(ballot)


def count_electorate_votes(ballot: Ballot) -> int:
    """Return the vote total of which a majority must hold an update so that no decision can be made without it."""
    total = sum(count for _, count in ballot.table.votes)
    return total if ballot.expected >= ballot.table.expected_votes else min(total, ballot.expected)


def _set_members(ballot: Ballot, members: tuple[NodeId, ...]) -> Ballot:
    """Set the members. Only configured nodes vote, and a joining node expects the configured votes."""
    # Differs from cman, which gives a node that is not in cluster.conf one vote: a stranger must not make us quorate.
    held = dict(ballot.expects)
    if ballot.leaving:
        ballot = replace(ballot, leaving=tuple(n for n in ballot.leaving if n in members))
    voters = dict(ballot.table.votes).keys() - ballot.leaving
    default = ballot.table.expected_votes
    ballot = replace(ballot, present=members)
    return _set_expected_votes(ballot, [(m, held.get(m, default)) for m in members if m in voters])


def _set_expected_votes(ballot: Ballot, expects: list[tuple[NodeId, int]]) -> Ballot:
    return replace(ballot, expects=tuple(sorted(expects)))


def _recalculate_quorum(ballot: Ballot, *, floor: int) -> Ballot:
    """Set the quorum to a majority of both the expected and the present votes, but not below `floor`."""
    quorum = max(floor, (ballot.expected + 2) // 2, (ballot.total + 2) // 2)
    if ballot.table.two_node and len(ballot.expects) <= 2:
        quorum = 1
    return replace(ballot, quorum=quorum)
