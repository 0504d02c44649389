"""Explains why each other node was not chosen when a service was placed.

The reasons come from the placement functions that the coordinator uses.
"""

from collections.abc import Iterable

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.fencing.offline_nodes import is_exempt_from_fencing
from standfast.cluster.proposal import Proposal
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.conf.model import Service
from standfast.ids import NodeId, ServiceName
from standfast.services.scheduler import placement
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.proposal import Migrate, Start
from standfast.services.state.record import Intent, ServiceRecord, ServiceState, get_drain_target
from standfast.wire.ledger import RejectedNode


def explain_rejected_nodes(
    state: ClusterState, proposals: Iterable[Proposal], now_ms: int
) -> dict[ServiceName, tuple[RejectedNode, ...]]:
    """Return, for each service that these decisions start, the nodes that were not chosen."""
    starts = [p for p in proposals if isinstance(p, Start | Migrate)]
    if not starts:
        return {}
    context = build_scheduler_context(state, now_ms)
    found: dict[ServiceName, tuple[RejectedNode, ...]] = {}
    for chosen in starts:
        service, record = context.placement.services.get(chosen.service), state.service(chosen.service)
        if service is None or record is None:
            continue
        owner = chosen.owner if isinstance(chosen, Start) else chosen.target
        choice = _PlacementChoice(service, record, owner, chosen.intent)
        found[chosen.service] = tuple(
            RejectedNode(
                node.name,
                describe_node_unavailability(node.nodeid, state, context)
                or _explain_rejection(node.nodeid, choice, context.placement),
            )
            for node in state.config.nodes
            if node.nodeid != owner and record.pinned_to is None
        )
        placed = replace(record, state=ServiceState.STARTING, owner=owner)
        context = replace(context, placement=placement.add_planned_placement(context.placement, placed))
    return found


class _PlacementChoice(Struct, frozen=True):
    """A service that starts on `owner`."""

    service: Service
    record: ServiceRecord
    owner: NodeId
    intent: Intent


def describe_node_unavailability(nodeid: NodeId, state: ClusterState, context: SchedulerContext) -> str:
    """Return why a node cannot run any service, or "" if it can."""
    if nodeid in context.victims and not is_exempt_from_fencing(state, nodeid):
        return "it is lost and has not been fenced yet"
    if nodeid in context.placement.without_manager:
        return "its rgmanager is stopped"
    if nodeid in context.drained:
        return "it is in standby"
    if nodeid in context.leaving:
        return "it is leaving the cluster"
    member = state.member(nodeid)
    if member is None:
        return "it is not in the cluster"
    if member.status is MemberStatus.AWAY:
        return "its daemon is not running"
    return "" if member.status is MemberStatus.ONLINE else "its daemon is still starting"


def _explain_rejection(nodeid: NodeId, choice: _PlacementChoice, context: placement.PlacementContext) -> str:
    """Return why an available node was not chosen for a service."""
    service, record, owner, intent = choice.service, choice.record, choice.owner, choice.intent
    if nodeid in intent.tried:
        return "the service failed to start there"
    other, winner = placement.evaluate_nodes(service, record, context, (nodeid, owner))
    if ranking := placement.explain_ranking(service, other, winner, context):
        return ranking
    if other.score is placement.Score.ILLEGAL or other.score < winner.score:
        return placement.describe_verdict(service, other, lambda: placement.compute_occupancy(context))
    chosen = context.names.get(owner, str(owner))
    if owner == intent.origin and not intent.tried:
        return f"the service is restarted in place on {chosen}"
    if owner == get_drain_target(intent):
        return f"{chosen} was the best node when the standby began"
    if owner == intent.target:
        return f"{chosen} was requested" if intent.request is not None else f"{chosen} is the failback target"
    if nodeid == intent.origin:
        return "the service has just left it"
    if other.load > winner.load:
        return f"it has more services than {chosen} ({other.load}, not {winner.load})"
    return f"it is equally suitable, and {chosen} comes first"
