"""Service placement according to failover domains, exclusive services, dependencies and constraints.

`evaluate_nodes` ranks the nodes for a start, and `explain_refusal` tests one node for a start or a running instance.
Both take the requirements from `Constraints.find_refusals`.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from enum import Enum, IntEnum

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.instances import get_configured_name, get_copy_node, get_upstream, is_primary
from standfast.conf.model import DomainMember, FailoverDomain, Service
from standfast.conf.policy_model import Amounts
from standfast.ids import NodeId, ServiceName
from standfast.services.clones.known_agents import MARIADB, has_agent
from standfast.services.clones.promotion_score import compute_promotion_scores
from standfast.services.dependencies import Dependency, iter_dependencies, iter_providers
from standfast.services.scheduler.attribute_rules import Rank
from standfast.services.scheduler.bans import has_ban
from standfast.services.scheduler.conflicts import ConflictIndex, explain_conflict
from standfast.services.scheduler.constraints import Constraints, Fit
from standfast.services.scheduler.occupancy import (
    Occupancy,
    PlacementCounts,
    count_placements,
    count_planned_placement,
    find_occupants,
    get_occupied_nodes,
)
from standfast.services.scheduler.operator_advice import format_cleanup_command
from standfast.services.scheduler.rule_index import index_rules
from standfast.services.state.failed_nodes import has_failed_attempt
from standfast.services.state.record import ServiceRecord, ServiceState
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
    capacities: Mapping[NodeId, Amounts] = {}
    checked: frozenset[str] = frozenset()  # the attributes that health checks set
    score_attributes: Mapping[ServiceName, tuple[str, ...]] = {}  # the promotion scores of each clone
    conflicts: ConflictIndex = {}
    released: frozenset[NodeId] = frozenset()  # lost nodes whose services with requires=quorum may fail over
    stuck_hosts: Mapping[
        ServiceName, frozenset[NodeId]
    ] = {}  # members that each primary role does not wait for
    config_version: int = 0
    obstacles: Mapping[ServiceName, Mapping[NodeId, str]] = {}  # why an instance is not ready on a node
    unchecked: tuple[NodeId, ...] = ()  # nodes whose first readiness check is due
    impaired: Mapping[NodeId, str] = {}  # the cause for each impaired node
    membership_times_ms: Mapping[NodeId, int] = {}  # how long each node has been a member
    with_max_restarts: frozenset[ServiceName] = frozenset()  # the instances that set it, even to 0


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
    CONSTRAINT = Score.ILLEGAL, "{refusal}"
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
    fit: Fit = Fit()
    not_ready: tuple[ServiceName, ...] = ()  # the service and its followers, if their start would fail there
    is_impaired: bool = False

    @property
    def is_last_resort(self) -> bool:
        """Whether the node is not ready or is impaired, so that no running service should move to it."""
        return self.is_impaired or bool(self.not_ready)

    @property
    def reason(self) -> PlacementReason:
        """The first rule that rejects the node or, if none does, the rule that scores it."""
        if self.fit.refusal is not None:
            return PlacementReason.CONSTRAINT
        is_excluded = self.has_conflict and self.domain_reason.score is not Score.ILLEGAL
        return PlacementReason.EXCLUSIVE if is_excluded else self.domain_reason

    @property
    def score(self) -> Score:
        """The node's suitability under all rules."""
        is_refused = self.has_conflict or self.fit.refusal is not None
        return Score.ILLEGAL if is_refused else self.domain_reason.score

    @property
    def sort_key(
        self,
    ) -> tuple[int, int, bool, int, tuple[bool, ...], bool, int, int, tuple[Rank, ...], bool, int, NodeId]:
        """The key that ranks eligible nodes, best first. `explain_ranking` has a sentence for each part."""
        fit = self.fit
        return (
            -fit.promotion_score,
            len(fit.stranded),
            fit.displaces,
            len(self.not_ready),
            fit.failed_checks,
            self.is_impaired,
            -self.domain_reason.score,
            self.priority,
            fit.preferences,
            fit.is_early,
            self.load,
            self.nodeid,
        )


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
    if context.impaired:
        verdicts = [replace(v, is_impaired=v.nodeid in context.impaired) for v in verdicts]
    if context.obstacles:
        verdicts = _add_readiness(service.name, verdicts, context)
    if not is_constrained(service.name, context):
        return verdicts
    allowed = [v.nodeid for v in verdicts if v.domain_reason.score]
    if conflict := _explain_conflict(service.name, context, is_running=record.owner is not None):
        fits = dict.fromkeys(allowed, Fit(conflict))
    elif (constraints := build_constraints(service.name, context)) is None:
        fits = {
            n: Fit(why) for n, why in make_constraints(context).find_refusals(service.name, allowed).items()
        }
    else:
        fits = constraints.fit_nodes(service.name, allowed)
    if record.attempted_on and (record.intent is None or record.intent.request is None):
        fits = {nodeid: _refuse_repeated_displacement(record, nodeid, fit) for nodeid, fit in fits.items()}
    if is_primary(service.name):
        _add_promotion_rules(fits, service, record, context)
    return [replace(v, fit=fits[v.nodeid]) if v.nodeid in fits else v for v in verdicts]


def _add_promotion_rules(
    fits: dict[NodeId, Fit], service: Service, record: ServiceRecord, context: PlacementContext
) -> None:
    """Add each node's promotion score to the fits of a primary role, and refuse the copies that may not be promoted."""
    scores = get_promotion_scores(service.name, context)
    for nodeid, fit in fits.items():
        refusal = fit.refusal or _check_successor(record, nodeid) or check_promotion_score(scores.get(nodeid))
        if refusal and not fit.refusal and service.clone and service.clone.replication:
            refusal = ReasonCode.REPLICA_NOT_IN_SYNC()
        if get_upstream(service):
            refusal = ReasonCode.REPLICA_HAS_UPSTREAM()
        fits[nodeid] = replace(fit, refusal=refusal, promotion_score=scores.get(nodeid, -1))


def _add_readiness(
    name: ServiceName, verdicts: list[NodeVerdict], context: PlacementContext
) -> list[NodeVerdict]:
    """Add the instances that are not ready on each node. They lower its rank, but never exclude it."""
    followers = (
        make_constraints(context).list_followers(name) if name in get_counts(context).rules.units else ()
    )
    if not (group := [instance for instance in (name, *followers) if instance in context.obstacles]):
        return verdicts
    return [
        replace(v, not_ready=tuple(n for n in group if v.nodeid in context.obstacles[n])) for v in verdicts
    ]


def explain_not_ready(verdict: NodeVerdict, context: PlacementContext) -> str:
    """Return which start would fail on the node and why, or else why the node is impaired, or ""."""
    if not verdict.not_ready:
        return f"the node is impaired: {context.impaired[verdict.nodeid]}" if verdict.is_impaired else ""
    name = verdict.not_ready[0]
    return f"{name} cannot start there: {context.obstacles[name][verdict.nodeid]}"


def _refuse_repeated_displacement(record: ServiceRecord, nodeid: NodeId, fit: Fit) -> Fit:
    if fit.refusal is not None or not fit.displaces or not has_failed_attempt(record, nodeid):
        return fit
    return Fit(ReasonCode.NO_FURTHER_DISPLACEMENT(cleanup=format_cleanup_command(record.name)))


def explain_refusal(
    name: ServiceName, nodeid: NodeId, context: PlacementContext, *, is_running: bool
) -> Reason | None:
    """Return the requirement that forbids the instance to start on the node, or to stay there if it `is_running`."""
    rules = get_counts(context).rules
    if conflict := _explain_conflict(name, context, is_running=is_running):
        return conflict
    if name not in rules.units and name not in rules.confined and not context.attributes.get(nodeid):
        return None  # fast path for a service without rules
    refusal = make_constraints(context).find_refusals(name, (nodeid,), is_running=is_running).get(nodeid)
    if refusal is not None or not is_primary(name):
        return refusal
    if name in context.services and get_upstream(context.services[name]):
        return ReasonCode.REPLICA_HAS_UPSTREAM()
    return check_promotion_score(get_promotion_scores(name, context).get(nodeid, 0 if is_running else None))


def _explain_conflict(name: ServiceName, context: PlacementContext, *, is_running: bool) -> Reason | None:
    if name not in context.conflicts:
        return None
    return explain_conflict(name, context.conflicts, get_counts(context).get_record, is_running=is_running)


def make_constraints(context: PlacementContext) -> Constraints:
    """Return the evaluator of constraints."""
    return Constraints(
        get_counts(context), context.attributes, context.checked, context.released, context.stuck_hosts
    )


def build_constraints(name: ServiceName, context: PlacementContext) -> Constraints | None:
    """Return the evaluator of constraints, or None if none of them concerns the instance."""
    unit = get_counts(context).rules.units.get(name)
    return make_constraints(context) if unit is not None and unit.is_constrained else None


def is_constrained(name: ServiceName, context: PlacementContext) -> bool:
    """Return True if a constraint, a ban or a resource conflict concerns the instance."""
    return (
        build_constraints(name, context) is not None
        or has_ban(name, context.attributes)
        or name in context.conflicts
    )


def get_promotion_scores(primary: ServiceName, context: PlacementContext) -> dict[NodeId, int]:
    """Return the score of each node that has one for the primary's clone.

    The winner of MariaDB's election may be stale, banned or stopped, and no second election follows. The copies that
    may succeed the primary therefore rank behind the winner, the former primary first.
    """
    names = context.score_attributes.get(get_configured_name(primary), ())
    scores, service = compute_promotion_scores(names, context.attributes), context.services.get(primary)
    if scores and service is not None and has_agent(service, MARIADB):
        role = get_counts(context).get_record(primary)
        if role is not None and role.successors and role.state is not ServiceState.STOPPING:
            return dict.fromkeys(role.successors, 0) | {role.successors[0]: 1} | scores
    return scores


def _check_successor(role: ServiceRecord, nodeid: NodeId) -> Reason | None:
    """Return why a copy must not take a vacant role, or None if it may."""
    if not role.successors or nodeid in role.successors or nodeid in role.awaited_checks:
        return None
    if nodeid in role.stale_copies:
        return ReasonCode.COPY_WAS_STALE()
    return ReasonCode.COPY_NOT_CHECKED()


def check_promotion_score(score: int | None) -> Reason | None:
    """Return why a copy with this score must not be promoted, or None if it may be."""
    if score is None:
        return ReasonCode.NO_PROMOTION_SCORE()
    return ReasonCode.NEGATIVE_PROMOTION_SCORE(current=score) if score < 0 else None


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
    """Return the nodes that may start the service now, best first."""
    verdicts = evaluate_nodes(service, record, context, (n for n in context.online if n not in excluding))
    if get_counts(context).rules.units or service.name in context.obstacles or context.impaired:
        return tuple(key[-1] for key in sorted([v.sort_key for v in verdicts if v.score]))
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
    if service.clone is not None:
        return None
    if not (nodes := [n for n in list_failback_candidates(service, record, context) if n not in leaving]):
        return None
    current, *others = evaluate_nodes(service, record, context, (owner, *nodes))
    for verdict in list_harmless_moves(current, others):
        if verdict.score > current.domain_reason.score or verdict.fit.preferences <= current.fit.preferences:
            return verdict.nodeid
    return None


def list_failback_candidates(
    service: Service, record: ServiceRecord, context: PlacementContext
) -> list[NodeId]:
    """Return the nodes that the failover domain ranks above a running instance's, and an equally good home."""
    assert record.owner is not None
    members = _find_online_members(service, context)
    here = _apply_domain_rules(record, record.owner, members, context).score
    if record.home is None and here is Score.BEST:
        return []  # fast path for nearly all services at each membership change
    scores = ((n, _apply_domain_rules(record, n, members, context).score) for n in context.online)
    return [
        nodeid
        for nodeid, score in scores
        if (score > here or (score == here and nodeid == record.home))
        and nodeid != record.owner
        and not has_failed_attempt(record, nodeid)
    ]


def list_harmless_moves(here: NodeVerdict, others: Iterable[NodeVerdict]) -> list[NodeVerdict]:
    """Return the healthy, eligible nodes, best first, where a service could start at once and harm no other."""
    usable = (
        v
        for v in others
        if v.score and not v.is_last_resort and v.fit.passes_checks and v.fit.is_harmless(here.fit)
    )
    return sorted(usable, key=lambda verdict: verdict.sort_key)


def list_preferred_nodes(
    service: Service, record: ServiceRecord, context: PlacementContext
) -> tuple[NodeId, ...]:
    """Return the nodes that a running service's preferences rank above its own, whether or not they have room."""
    constraints, owner = build_constraints(service.name, context), record.owner
    if constraints is None or owner is None or service.clone is not None:
        return ()
    if not (rules := get_counts(context).rules.units[service.name].preferences):
        return ()
    if any(constraints.is_unmeasured(rule, owner) for rule in rules):
        return ()
    ranks = constraints.rank_preferences(service.name, rules, (owner, *context.online))
    members = _find_online_members(service, context)
    priorities = {} if members is None else members.priorities

    def rank_by_domain(nodeid: NodeId) -> tuple[int, int]:
        return -_apply_domain_rules(record, nodeid, members, context).score, priorities.get(nodeid, 0)

    better = [
        n
        for n in context.online
        if ranks[n] < ranks[owner]
        and rank_by_domain(n) <= rank_by_domain(owner)
        and not has_failed_attempt(record, n)
    ]
    return tuple(sorted(better - constraints.find_refusals(service.name, better).keys())) if better else ()


def get_placement_order(name: ServiceName, services: Mapping[ServiceName, Service]) -> PlacementOrder:
    """Return the key that orders services for placement: lowest priority value first, then name."""
    service = services.get(name)
    return (0 if service is None else service.priority), name


def describe_verdict(service: Service, verdict: NodeVerdict, get_occupancy: Callable[[], Occupancy]) -> str:
    """Return a verdict's reason as text. `get_occupancy` is called only to name a conflicting service."""
    if verdict.fit.refusal is not None:
        return str(verdict.fit.refusal)
    other = (
        get_occupancy().find_conflicting_service(service, verdict.nodeid) if verdict.has_conflict else None
    )
    return verdict.reason.text.format(
        domain=f'"{service.domain}"',
        other=other,
        exclusive=service.name if service.exclusive else other,
    )


def explain_ranking(
    service: Service, worse: NodeVerdict, better: NodeVerdict, context: PlacementContext
) -> str:
    """Return the constraint that ranks one eligible node below another, or "" if something else decides."""
    fit, best = worse.fit, better.fit
    if (
        worse.score
        and better.score
        and len(worse.not_ready) == len(better.not_ready)
        and fit.failed_checks != best.failed_checks
    ):
        is_less_healthy = fit.failed_checks > best.failed_checks
        return str(explain_failed_check(service.name, fit, best, context)) if is_less_healthy else ""
    if worse.score and (len(worse.not_ready), worse.is_impaired) > (
        len(better.not_ready),
        better.is_impaired,
    ):
        return explain_not_ready(worse, context)
    if fit.refusal is not None or fit == best:
        return ""
    constraints = build_constraints(service.name, context)
    if constraints is None or not worse.score or not better.score or worse.sort_key < better.sort_key:
        return ""
    name = context.names.get(better.nodeid, better.nodeid)
    if fit.promotion_score != best.promotion_score:
        return f"its promotion score is {fit.promotion_score}, and that of {name} is {best.promotion_score}"
    if len(fit.stranded) != len(best.stranded) or fit.displaces != best.displaces:
        return explain_harm(fit, best)
    if (worse.score, worse.priority) != (better.score, better.priority):
        return ""
    if fit.preferences != best.preferences:
        return f"the service prefers {constraints.describe_advantage(service.name, best, fit)}"
    if fit.is_early != best.is_early:
        return f"what the service must run with is still starting there, and has started on {name}"
    return ""


def explain_failed_check(name: ServiceName, there: Fit, other: Fit, context: PlacementContext) -> Reason:
    """Return which tracked health check fails on a node, given that one does."""
    return ReasonCode.HEALTH_CHECK_FAILS(name=make_constraints(context).name_failed_check(name, there, other))


def explain_harm(there: Fit, here: Fit) -> str:
    """Return what it would cost other services to use one node instead of another, or "" if nothing."""
    if lost := [name for name in there.stranded if name not in here.stranded]:
        return f"{lost[0]} must run with the service, and cannot run there"
    if there.has_failed_follower:
        return "a service that must run with it has failed there"
    return "another service would have to leave it" if there.displaces else ""


def explain_refused_target(
    service: Service, record: ServiceRecord, target: NodeId, context: PlacementContext
) -> Reason | None:
    """Return the constraint that forbids the node which an operator has chosen, if any."""
    if not is_constrained(service.name, context):
        return None
    if refusal := evaluate_nodes(service, record, context, (target,))[0].fit.refusal:
        return ReasonCode.TARGET_REFUSED(node=context.names.get(target, target), reason=refusal)
    return explain_failing_target(service, record, target, context)


def explain_failing_target(
    service: Service, record: ServiceRecord, target: NodeId, context: PlacementContext
) -> Reason | None:
    """Return the tracked health check because of which a started service would come straight back from the target."""
    if record.state is not ServiceState.STARTED or record.owner is None:
        return None
    here, there = evaluate_nodes(service, record, context, (record.owner, target))
    if not here.score or there.fit.failed_checks <= here.fit.failed_checks:
        return None
    reason = explain_failed_check(service.name, there.fit, here.fit, context)
    return ReasonCode.TARGET_REFUSED(node=context.names.get(target, target), reason=reason)


def list_refusals(service: Service, record: ServiceRecord, context: PlacementContext) -> str:
    """Return the constraints that exclude online nodes, each with these nodes, or "" if there are none."""
    nodes: dict[Reason, list[str]] = {}
    for verdict in evaluate_nodes(service, record, context, context.online):
        if verdict.fit.refusal is not None:
            nodes.setdefault(verdict.fit.refusal, []).append(
                context.names.get(verdict.nodeid, str(verdict.nodeid))
            )
    return "; ".join(f"{reason} ({', '.join(names)})" for reason, names in nodes.items())


def explain_no_eligible_node(service: Service, record: ServiceRecord, context: PlacementContext) -> Reason:
    """Return why no node can start the service now."""
    if able := rank_candidate_nodes(service, record, replace(context, online=context.drained)):
        names = ", ".join(context.names.get(n, str(n)) for n in able)
        if stopped := [context.names.get(n, str(n)) for n in able if n in context.without_manager]:
            return ReasonCode.MANAGERS_STOPPED(nodes=", ".join(stopped))
        return ReasonCode.ALL_DRAINED(nodes=names)
    if refusals := list_refusals(service, record, replace(context, online=context.online + context.drained)):
        return ReasonCode.ALL_REFUSED(text=refusals)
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
    empty = PlacementCounts(
        rules=index_rules(context.services, context.names, context.domains, context.capacities)
    )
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
