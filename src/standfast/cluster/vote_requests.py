"""Decides requests to change votes (`cman_tool expected`, `cman_tool votes`).

Expected votes can also be changed in a partition without quorum; the operator thereby vouches for the absent
nodes.
"""

from typing import assert_never

from standfast.cluster.proposal import SetExpected, SetVotes
from standfast.cluster.state import ClusterState, ExpectedRequest, QuorumRequest, VotesRequest
from standfast.conf.model import Cluster
from standfast.ids import NodeId
from standfast.membership import quorum
from standfast.membership.quorum_after_failure import would_be_quorate
from standfast.membership.votes import build_vote_table
from standfast.services.state.proposal import Answer
from standfast.wire.operations import Code
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode


def decide_vote_request(
    ballot: quorum.Ballot, members: tuple[NodeId, ...], request: QuorumRequest
) -> SetExpected | SetVotes | Answer:
    """Return the proposal that carries out a vote request, or a refusal if the members would not be quorate afterwards."""
    proposal = _build_proposal(members, request)
    after = apply_vote_change(ballot, proposal)
    if after.quorate:
        return proposal
    text = ReasonCode.TOO_FEW_VOTES(quorum=after.quorum, votes=after.total)
    return Answer(request=request.id, code=Code.INVALID, because=text, text=text)


def apply_vote_change(ballot: quorum.Ballot, proposal: SetExpected | SetVotes) -> quorum.Ballot:
    """Return the ballot with a vote change applied."""
    present = quorum.apply_quorum_event(ballot, quorum.MembersChanged(proposal.members))
    match proposal:
        case SetExpected():
            return quorum.apply_quorum_event(present, quorum.ExpectedVotesSet(proposal.by, proposal.votes))
        case SetVotes():
            return quorum.apply_quorum_event(present, quorum.VotesSet(proposal.nodeid, proposal.votes))
        case _:
            assert_never(proposal)


def describe_quorum_loss(state: ClusterState, new: Cluster) -> Reason:
    """Return why activating a configuration would cost the members their quorum, or NO_REASON."""
    after = quorum.apply_quorum_event(state.ballot, quorum.VoteTableChanged(build_vote_table(new)))
    if obstacle := _describe_quorum_disk_obstacle(state, new, after):
        return obstacle
    if after.quorate or after.table.arbiter or not state.ballot.quorate:
        return NO_REASON
    known = {node.nodeid for node in state.config.nodes}
    missing = [n.name for n in new.nodes if n.nodeid in known and n.nodeid not in state.ballot.present]
    version, needed, votes = new.config_version, after.quorum, after.total
    if missing:
        return ReasonCode.CONFIG_NEEDS_NODES(
            version=version, quorum=needed, votes=votes, nodes=", ".join(missing)
        )
    return ReasonCode.CONFIG_ADDS_TOO_MANY(version=version, quorum=needed, votes=votes)


def _describe_quorum_disk_obstacle(state: ClusterState, new: Cluster, after: quorum.Ballot) -> Reason:
    """Refuse to change the disk's votes while a node is absent, because it could gain quorum under the old rules."""
    old_votes, new_votes = (c.messaging.disk.votes if c.messaging.disk else 0 for c in (state.config, new))
    present = state.ballot.present
    missing = [n.name for n in new.nodes if state.node(n.nodeid) is not None and n.nodeid not in present]
    if missing and old_votes != new_votes:
        return ReasonCode.DISK_VOTES_NEED_NODES(nodes=", ".join(missing))
    was_quorate = would_be_quorate(state.config, state.ballot, present)
    if new_votes and was_quorate and not would_be_quorate(new, after, present, has_device=old_votes > 0):
        return ReasonCode.DISK_ADDS_TOO_MANY() if old_votes else ReasonCode.DISK_HAS_TOO_MANY_VOTES()
    return NO_REASON


def _build_proposal(members: tuple[NodeId, ...], request: QuorumRequest) -> SetExpected | SetVotes:
    match request:
        case ExpectedRequest():
            because = ReasonCode.EXPECTED_VOTES_SET(votes=request.votes)
            return SetExpected(
                request=request.id, by=request.asked_by, votes=request.votes, members=members, because=because
            )
        case VotesRequest():
            because = ReasonCode.VOTES_SET(votes=request.votes)
            return SetVotes(
                request=request.id,
                nodeid=request.nodeid,
                votes=request.votes,
                members=members,
                because=because,
            )
        case _:
            assert_never(request)
