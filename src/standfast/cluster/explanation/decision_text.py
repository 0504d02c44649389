"""Describes each proposal of the coordinator as a subject and an action. The reason is in the proposal's `because`."""

from typing import assert_never

from standfast.cluster import proposal as cluster_proposal
from standfast.cluster.explanation.request_text import get_request_subject
from standfast.cluster.proposal import Proposal
from standfast.cluster.state import ClusterState
from standfast.fencing.domain import BeginFencing
from standfast.ids import NodeId
from standfast.services.state import proposal as service_proposal
from standfast.wire.operations import Code

DecisionText = tuple[str, str]
"""The subject of a decision and the action to be taken."""

_ServiceAction = (
    service_proposal.Start
    | service_proposal.Stop
    | service_proposal.Migrate
    | service_proposal.ProbeNodes
    | service_proposal.FinishOperation
    | service_proposal.Freeze
    | service_proposal.ResetFailures
    | service_proposal.ConfirmStop
    | service_proposal.Repair
    | service_proposal.ChangeCopy
    | service_proposal.ForgetService
    | service_proposal.KeepPlacement
)
_NodeAction = (
    cluster_proposal.DeclareVictim
    | cluster_proposal.ReleaseServices
    | cluster_proposal.Refuse
    | cluster_proposal.Evict
    | cluster_proposal.BeginLeave
    | cluster_proposal.CancelLeave
    | cluster_proposal.RemoveVotes
    | cluster_proposal.SetVotes
    | cluster_proposal.Kill
    | cluster_proposal.Override
    | cluster_proposal.SetDrained
    | BeginFencing
)


def describe_decision(proposal: Proposal, state: ClusterState) -> DecisionText:
    """Return a proposal's subject and action as text. Names are resolved in `state`, the state before the decision."""
    if isinstance(proposal, _ServiceAction):
        return proposal.service, _describe_service_proposal(proposal, state)
    if isinstance(proposal, service_proposal.Answer):
        return _find_request_subject(proposal.request, state), f"the request ends with {proposal.code.name}"
    if isinstance(proposal, service_proposal.AddSteps):
        names = ", ".join(step.service for step in proposal.steps)
        return _find_request_subject(proposal.request, state), f"the request continues with {names}"
    if isinstance(proposal, _NodeAction):
        return _describe_node_proposal(proposal, state)
    return state.config.name, _describe_cluster_proposal(proposal, state)


def _describe_service_proposal(proposal: _ServiceAction, state: ClusterState) -> str:
    match proposal:
        case service_proposal.Start(owner=owner):
            return f"start it on {state.name_of(owner)}"
        case service_proposal.Stop(owner=owner):
            record = state.service(proposal.service)
            where = owner if owner is not None or record is None else record.owner
            return "stop it" if where is None else f"stop it on {state.name_of(where)}"
        case service_proposal.Migrate(target=target):
            return f"live-migrate it to {state.name_of(target)}"
        case service_proposal.ProbeNodes(nodes=nodes):
            return f"check whether it runs on {_join_node_names(nodes, state)}"
        case service_proposal.FinishOperation(state=rest, code=code):
            found = "" if rest is None else f"it is {rest.value}"
            ended = "" if code is Code.SUCCESS else f"the request ends with {code.name}"
            return ", and ".join(filter(None, (found, ended))) or "the operation has ended"
        case service_proposal.Freeze(frozen=frozen):
            return "freeze it" if frozen else "unfreeze it"
        case service_proposal.ResetFailures():
            return "reset its failures"
        case service_proposal.ConfirmStop(nodes=nodes):
            return f"it counts as stopped on {_join_node_names(nodes, state)}"
        case service_proposal.Repair():
            return "start its stopped resources"
        case service_proposal.ChangeCopy():
            return "apply its current definition"
        case service_proposal.ForgetService():
            return "forget it"
        case service_proposal.KeepPlacement():
            return "it stays where it is"
        case _:
            assert_never(proposal)


def _describe_node_proposal(proposal: _NodeAction, state: ClusterState) -> DecisionText:
    match proposal:
        case cluster_proposal.Override(victim=victim):
            return state.name_of(victim), "it counts as fenced"
        case BeginFencing(by=by, number=number):
            again = f", attempt {number}" if number > 1 else ""
            text = f"fence it from {state.name_of(by)}{again}"
        case cluster_proposal.DeclareVictim():
            text = "it is lost and must be fenced"
        case cluster_proposal.ReleaseServices():
            text = "services that require only quorum no longer wait for it"
        case cluster_proposal.Refuse():
            text = "it is not allowed to join"
        case cluster_proposal.Evict():
            text = "it must stop its services and restart"
        case cluster_proposal.BeginLeave(remove=remove):
            text = "let it leave permanently" if remove else "let it leave"
        case cluster_proposal.CancelLeave():
            text = "it stays"
        case cluster_proposal.RemoveVotes():
            text = "its votes are no longer expected"
        case cluster_proposal.SetVotes(votes=votes):
            text = f"it has {votes} votes"
        case cluster_proposal.Kill():
            text = "terminate its daemon immediately"
        case cluster_proposal.SetDrained(drained=drained):
            text = "it gets no services" if drained else "it gets services again"
        case _:
            assert_never(proposal)
    return state.name_of(proposal.nodeid), text


def _describe_cluster_proposal(
    proposal: cluster_proposal.BeginEpoch
    | cluster_proposal.BeginStaging
    | cluster_proposal.ActivateConfig
    | cluster_proposal.RejectConfig
    | cluster_proposal.FinishDistribution
    | cluster_proposal.BeginHalt
    | cluster_proposal.AdvanceHalt
    | cluster_proposal.SetExpected
    | cluster_proposal.AcceptFencing
    | cluster_proposal.BeginCheck
    | cluster_proposal.SetLock
    | cluster_proposal.AdvanceMaintenance
    | cluster_proposal.Tick,
    state: ClusterState,
) -> str:
    match proposal:
        case cluster_proposal.BeginEpoch(synced=synced):
            return f"it continues with {_join_node_names(synced, state)}"
        case cluster_proposal.BeginStaging():
            return "distribute the new configuration"
        case cluster_proposal.ActivateConfig():
            return "the new configuration is active"
        case cluster_proposal.RejectConfig(reason=reason):
            return f"the new configuration is rejected ({reason})"
        case cluster_proposal.FinishDistribution(version=version):
            return f"version {version} of the configuration has reached the disks"
        case cluster_proposal.BeginHalt():
            return "stop the whole cluster"
        case cluster_proposal.AdvanceHalt():
            return "take the next step of the full stop"
        case cluster_proposal.SetExpected(votes=votes):
            return f"{votes} votes are expected"
        case cluster_proposal.AcceptFencing():
            return "accept the operator's fencing"
        case cluster_proposal.BeginCheck():
            return "every node checks its fence devices"
        case cluster_proposal.AdvanceMaintenance():
            return "carry out the maintenance or freeze request"
        case cluster_proposal.SetLock(locked=locked):
            return "no service starts" if locked else "services start again"
        case cluster_proposal.Tick(protocol=protocol):
            return (
                f"the cluster uses protocol version {protocol}" if protocol else ("advance the cluster time")
            )
        case _:
            assert_never(proposal)


def _find_request_subject(request_id: str, state: ClusterState) -> str:
    request = next((r for r in state.requests if r.id == request_id), None)
    return state.config.name if request is None else get_request_subject(request, state)


def _join_node_names(nodes: tuple[NodeId, ...], state: ClusterState) -> str:
    return ", ".join(map(state.name_of, nodes)) or "nobody"
