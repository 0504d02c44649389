"""Service placement according to failover domains, exclusive services and dependencies.

`evaluate_nodes` is the only function that applies the rules. The scheduler, operator requests and all explanations
use its verdicts.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from enum import Enum, IntEnum

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.instances import get_copy_node
from standfast.conf.model import DomainMember, FailoverDomain, Service
from standfast.ids import NodeId, ServiceName
from standfast.services.dependencies import Dependency, iter_dependencies, iter_providers
from standfast.services.occupancy import (
    Occupancy,
    PlacementCounts,
    count_placements,
    count_planned_placement,
    find_occupants,
    get_occupied_nodes,
)
from standfast.services.record import ServiceRecord, ServiceState
from standfast.services.targets import index_targets
from standfast.wire.reasons import Reason, ReasonCode

PRIORITY_NONE = 101  # a member of an ordered domain without priority comes last

PlacementOrder = tuple[int, ServiceName]
"""A sort key of service priority and name; the service with the lowest key is placed first."""


class Score(IntEnum):
    """The suitability of a node for a service."""

    ILLEGAL = 0
    GOOD = 1
    BETTER = 2
    BEST = 3


class PlacementContext(Struct, frozen=True):
    """The input to placement: available nodes, node names, failover domains and all services.

    If `places` is None, the counts are recomputed for every query; `cache_placement_counts` caches them.
    Planned changes to a service appear in `places` but not in `records`.
    """

    online: tuple[NodeId, ...]
    names: Mapping[NodeId, str]
    domains: Mapping[str, FailoverDomain]
    services: Mapping[ServiceName, Service]
    records: tuple[ServiceRecord, ...]
    drained: tuple[NodeId, ...] = ()  # active members that accept no services
    places: PlacementCounts | None = None
    without_manager: tuple[NodeId, ...] = ()  # treated as drained because their rgmanager is stopped
    attributes: Mapping[NodeId, Mapping[str, str]] = {}  # the same object until a value changes


def cache_placement_counts(context: PlacementContext) -> PlacementContext:
    """Return the context with its per-node counts cached, for repeated queries."""
    return replace(context, places=get_counts(context))


def update_placement_counts(
    context: PlacementContext, last: PlacementContext, new: Iterable[ServiceRecord]
) -> PlacementContext:
    """Return the context with counts derived from `last`, which has the same services and differs only by `new`."""
    return replace(context, places=count_placements(get_counts(last), new, context.services))


def add_planned_placement(context: PlacementContext, placed: ServiceRecord) -> PlacementContext:
    """Return the context with a planned record counted; the cost is independent of the number of services."""
    return replace(context, places=count_planned_placement(get_counts(context), placed, context.services))


def compute_occupancy(context: PlacementContext) -> Occupancy:
    """Return the services that occupy each node, in one pass over the records."""
    return find_occupants(context.records, context.places, context.services)


class PlacementReason(Enum):
    """The rule that determines a node's score for a service."""

    OFFLINE = Score.ILLEGAL, "the node is offline"
    OTHER_COPY = Score.ILLEGAL, "a copy runs only on its own node"
    EXCLUSIVE = Score.ILLEGAL, "the node runs {other}, and {exclusive} is exclusive"
    NO_DOMAIN = Score.BEST, "the service has no failover domain"
    DOMAIN_OFFLINE = Score.BEST, "no member of unrestricted failover domain {domain} is available"
    RESTRICTED_DOMAIN_OFFLINE = Score.ILLEGAL, "no member of restricted failover domain {domain} is available"
    OUTSIDE_RESTRICTED_DOMAIN = Score.ILLEGAL, "the node is not in restricted failover domain {domain}"
    OUTSIDE_DOMAIN = Score.GOOD, "the node is not in failover domain {domain}, which has an online member"
    LOWER_PRIORITY = Score.BETTER, "a member of failover domain {domain} with a better priority is online"
    NO_FAILBACK_OWNER = Score.BEST, "the service runs here, and failover domain {domain} has no failback"
    NO_FAILBACK = Score.BETTER, "the service runs elsewhere, and failover domain {domain} has no failback"
    PREFERRED = Score.BEST, "no online member of failover domain {domain} has a better priority"

    def __init__(self, score: Score, text: str) -> None:
        self.score = score
        self.text = text


class NodeVerdict(Struct, frozen=True):
    """The result of the placement rules for one service on one node."""

    nodeid: NodeId
    domain_reason: PlacementReason  # the result of the failover domain rules alone
    has_conflict: bool = False  # the node has another service, and one of the two is exclusive
    priority: int = 0  # in an ordered domain; the lowest value is preferred
    load: int = 0  # the number of other services on the node

    @property
    def reason(self) -> PlacementReason:
        """The first rule that rejects the node or, if none does, the rule that scores it."""
        is_excluded = self.has_conflict and self.domain_reason.score is not Score.ILLEGAL
        return PlacementReason.EXCLUSIVE if is_excluded else self.domain_reason

    @property
    def score(self) -> Score:
        """The node's suitability under all rules."""
        return Score.ILLEGAL if self.has_conflict else self.domain_reason.score


class _OnlineMembers(Struct, frozen=True):
    """The online members of a failover domain and their priorities; the lowest value is preferred."""

    domain: FailoverDomain
    priorities: Mapping[NodeId, int]
    best: int


def evaluate_nodes(
    service: Service, record: ServiceRecord, context: PlacementContext, nodes: Iterable[NodeId]
) -> list[NodeVerdict]:
    """Apply the placement rules for a service and return a verdict for each of `nodes`, in the same order."""
    counts, members = get_counts(context), _find_online_members(service, context)
    priorities = {} if members is None else members.priorities
    counted = counts.get_record(service.name)
    own_nodes = () if counted is None else get_occupied_nodes(counted)
    copy_node = None if service.clone is None else get_copy_node(service.name)
    verdicts = []
    for nodeid in nodes:
        load = counts.taken.get(nodeid, 0) - (nodeid in own_nodes)
        conflicts = load if service.exclusive else counts.closed.get(nodeid, 0)
        reason = _apply_domain_rules(record, nodeid, members, context)
        if copy_node is not None and context.names.get(nodeid) != copy_node:
            reason = PlacementReason.OTHER_COPY
        verdicts.append(NodeVerdict(nodeid, reason, conflicts > 0, priorities.get(nodeid, 0), load))
    return verdicts


def _apply_domain_rules(
    record: ServiceRecord, nodeid: NodeId, members: _OnlineMembers | None, context: PlacementContext
) -> PlacementReason:
    """Return the failover domain rule that applies to a node."""
    if nodeid not in context.online:
        return PlacementReason.OFFLINE
    if members is None:
        return PlacementReason.NO_DOMAIN
    domain, priorities = members.domain, members.priorities
    if not priorities:
        return (
            PlacementReason.RESTRICTED_DOMAIN_OFFLINE if domain.restricted else PlacementReason.DOMAIN_OFFLINE
        )
    if nodeid not in priorities:
        return (
            PlacementReason.OUTSIDE_RESTRICTED_DOMAIN if domain.restricted else PlacementReason.OUTSIDE_DOMAIN
        )
    runs = record.state in (ServiceState.STARTING, ServiceState.STARTED)
    if domain.ordered and members.best < priorities[nodeid]:
        runs_here = runs and record.owner == nodeid
        return (
            PlacementReason.NO_FAILBACK_OWNER
            if domain.nofailback and runs_here
            else PlacementReason.LOWER_PRIORITY
        )
    runs_elsewhere = runs and record.owner != nodeid and record.owner in context.online
    return PlacementReason.NO_FAILBACK if domain.nofailback and runs_elsewhere else PlacementReason.PREFERRED


def rank_candidate_nodes(
    service: Service, record: ServiceRecord, context: PlacementContext, *, excluding: Collection[NodeId] = ()
) -> tuple[NodeId, ...]:
    """Return the nodes that may start the service now, by score, domain priority, load and node ID."""
    verdicts = evaluate_nodes(service, record, context, (n for n in context.online if n not in excluding))
    ranks = [(-score, v.priority, v.load, v.nodeid) for v in verdicts if (score := v.score) > Score.ILLEGAL]
    return tuple(rank[-1] for rank in sorted(ranks))


def find_failback_node(
    service: Service,
    record: ServiceRecord,
    owner: NodeId,
    context: PlacementContext,
    leaving: Collection[NodeId] = (),
) -> NodeId | None:
    """Return a better node for a started service, or its equally good node from before a drain; None to stay."""
    here = evaluate_nodes(service, record, context, (owner,))[0].domain_reason.score
    if record.home is None and here is Score.BEST:
        return None  # fast path for nearly all services at each membership change
    usable = rank_candidate_nodes(service, record, context, excluding=(owner, *leaving))
    for verdict in evaluate_nodes(service, record, context, usable):
        if verdict.score > here or (verdict.nodeid == record.home and verdict.score == here):
            return verdict.nodeid
    return None


def get_placement_order(name: ServiceName, services: Mapping[ServiceName, Service]) -> PlacementOrder:
    """Return the key that orders services for placement: lowest priority value first, then name."""
    service = services.get(name)
    return (0 if service is None else service.priority), name


def describe_verdict(service: Service, verdict: NodeVerdict, get_occupancy: Callable[[], Occupancy]) -> str:
    """Return a verdict's reason as text. `get_occupancy` is called only to name a conflicting service."""
    other = (
        get_occupancy().find_conflicting_service(service, verdict.nodeid) if verdict.has_conflict else None
    )
    return verdict.reason.text.format(
        domain=f'"{service.domain}"', other=other, exclusive=service.name if service.exclusive else other
    )


def explain_no_eligible_node(service: Service, record: ServiceRecord, context: PlacementContext) -> Reason:
    """Return why no node can start the service now."""
    if able := rank_candidate_nodes(service, record, replace(context, online=context.drained)):
        names = ", ".join(context.names.get(n, str(n)) for n in able)
        if stopped := [context.names.get(n, str(n)) for n in able if n in context.without_manager]:
            return ReasonCode.MANAGERS_STOPPED(nodes=", ".join(stopped))
        return ReasonCode.ALL_DRAINED(nodes=names)
    if PlacementReason.EXCLUSIVE in (
        v.reason for v in evaluate_nodes(service, record, context, context.online)
    ):
        if service.exclusive:
            return ReasonCode.NO_EMPTY_NODE()
        return ReasonCode.ALL_EXCLUSIVE()
    domain = _get_domain(service, context)
    if domain is not None and context.online:
        if not domain.members:
            return ReasonCode.DOMAIN_EMPTY(domain=domain.name)
        members = " or ".join(member.name for member in domain.members)
        return ReasonCode.DOMAIN_OFFLINE(domain=domain.name, nodes=members)
    return ReasonCode.ALL_OFFLINE()


def find_unmet_dependency(
    service: Service, context: PlacementContext, *, hard_only: bool = False
) -> Dependency | None:
    """Return a required dependency that is not running; an unknown one never is.

    A local dependency is tested on the instance's node if it has one, otherwise on all nodes.
    """
    for dependency in iter_dependencies(service):
        if dependency.is_hard if hard_only else dependency.is_required:
            counts = get_counts(context)
            nodeid = _find_own_node(service.name, context) if dependency.is_local else None
            if not any(iter_providers(dependency, nodeid, counts.targets, counts.get_record)):
                return dependency
    return None


def is_dependency_met(service: Service, context: PlacementContext) -> bool:
    """Return True if all required dependencies of the service are running."""
    return (service.depend is None and not service.rules) or find_unmet_dependency(service, context) is None


def explain_unmet_dependency(service: Service, context: PlacementContext) -> Reason:
    """Return which dependency is not running, given that there is one."""
    return ReasonCode.DEPENDENCY_DOWN(service=str(find_unmet_dependency(service, context)))


def _find_own_node(name: ServiceName, context: PlacementContext) -> NodeId | None:
    record = get_counts(context).get_record(name)
    if record is not None and record.owner is not None:
        return record.owner
    node = get_copy_node(name)
    return next((nodeid for nodeid, other in context.names.items() if other == node), None)


def get_counts(context: PlacementContext) -> PlacementCounts:
    """Return the context's cached counts, or compute them."""
    if context.places is not None:
        return context.places
    empty = PlacementCounts(targets=index_targets(context.services.values()))
    return count_placements(empty, context.records, context.services)


def _get_domain(service: Service, context: PlacementContext) -> FailoverDomain | None:
    return None if service.domain is None else context.domains.get(service.domain)


def _find_online_members(service: Service, context: PlacementContext) -> _OnlineMembers | None:
    """Return the online members of the service's failover domain, or None if it has no domain."""
    domain = _get_domain(service, context)
    if domain is None:
        return None
    listed = {member.name: _get_priority(domain, member) for member in reversed(domain.members)}
    names = context.names
    priorities = {n: listed[names[n]] for n in context.online if names.get(n) in listed}
    return _OnlineMembers(domain, priorities, min(priorities.values(), default=0))


def _get_priority(domain: FailoverDomain, member: DomainMember) -> int:
    """Return a member's priority; all members of an unordered domain have the same priority."""
    if not domain.ordered:
        return 0
    return PRIORITY_NONE if member.priority is None else member.priority
