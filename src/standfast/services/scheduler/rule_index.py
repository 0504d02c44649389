"""Compiles the placement rules of a configuration into the form that the scheduler looks up.

The index puts all instances in one order, in which a service comes after those that it follows or yields to. A service
is displaced only by an earlier one, so displacements cannot form a loop.
"""

from collections.abc import Iterable, Iterator, Mapping
from heapq import heapify, heappop, heappush

from msgspec import Struct

from standfast.conf.instances import get_configured_name, get_copy_node, is_copy, is_primary
from standfast.conf.model import FailoverDomain, Recovery, Service
from standfast.conf.policy_model import Amounts, AttributeRule, Constraint, Relation, Role
from standfast.ids import NodeId, ServiceName
from standfast.services.identity_cache import cache_by_identity
from standfast.services.scheduler.targets import Targets, index_targets

Target = tuple[ServiceName, Role]
"""A service in a role. With ANY or PRIMARY it names a unit: a service, a clone's copies or a clone's primaries."""


class UnitRules(Struct, kw_only=True):
    """The rules that the instances of a unit share. Only `index_rules` modifies them."""

    priority: int  # the lowest value among the unit and all that require it
    demand: Amounts
    restarts_in_place: bool = False  # after a failed status check
    position: int = 0
    attributes: list[AttributeRule] = []
    leaders: list[Constraint] = []  # required: <colocate>, and <after local="1">
    apart: list[Target] = []  # required separations, whichever side declares them
    preferences: list[Constraint | AttributeRule] = []
    tie_breakers: list[Constraint | AttributeRule] = []  # preferences that close a cycle; they cause no move
    followers: list[ServiceName] = []  # the instances that require the node of this unit's only instance
    is_constrained: bool = False  # any of the above restricts or ranks its nodes
    reserves: bool = False  # a direct or indirect follower has a demand or a separation
    has_selective_follower: bool = False  # a direct or indirect one has a requirement besides its leader
    roots: frozenset[ServiceName] = frozenset()  # the direct or indirect leaders that can move for this unit
    is_root: bool = False  # it has followers, and is not itself the follower of a single instance

    @property
    def competes(self) -> bool:
        """Whether the unit or a follower needs room that another instance could take."""
        return bool(self.demand or self.apart or self.reserves)


class RuleIndex(Struct, frozen=True):
    """The rules of every instance. It has no units if the configuration has no clones, rules or demands."""

    targets: Targets = Targets()
    units: Mapping[ServiceName, UnitRules] = {}
    confined: Mapping[ServiceName, frozenset[NodeId]] = {}  # by a restricted domain, or as a copy
    capacities: Mapping[NodeId, Mapping[str, int]] = {}
    domains: Mapping[ServiceName, str] = {}  # of the confined instances

    def get_order(self, name: ServiceName) -> tuple[int, ServiceName]:
        """Return the key that sorts instances for placement."""
        unit = self.units.get(name)
        return 0 if unit is None else unit.position, name


@cache_by_identity
def index_rules(
    services: Mapping[ServiceName, Service],
    names: Mapping[NodeId, str],
    domains: Mapping[str, FailoverDomain],
    capacities: Mapping[NodeId, Amounts],
) -> RuleIndex:
    """Return the index for the instances, node names, failover domains and node capacities of a configuration."""
    confined = dict(_list_confinements(services.values(), names, domains))
    domain_of = {name: services[name].domain or "" for name in confined}
    if not any(service.rules or service.demand or service.clone for service in services.values()):
        return RuleIndex(confined=confined, domains=domain_of)
    targets = index_targets(services.values())
    unit_of = {n: (get_configured_name(n), Role.PRIMARY if is_primary(n) else Role.ANY) for n in services}
    declared = {unit_of[name]: service for name, service in services.items()}
    rules = {
        unit: UnitRules(
            priority=service.priority,
            demand=tuple(demand for demand in service.demand if demand[1]),
            restarts_in_place=service.recovery in (Recovery.RESTART, Recovery.RESTART_DISABLE),
        )
        for unit, service in declared.items()
    }
    graph = _Precedence(declared)
    for unit, service in declared.items():
        _add_requirements(unit, service, rules, targets)
        for target in _list_needs(service):
            graph.add(unit, target)
    for unit, service in declared.items():
        for rule in service.rules:
            if isinstance(rule, Constraint) and rule.required and rule.relation is Relation.SEPARATE:
                graph.add(unit, (rule.service, rule.role))
    _inherit_priorities(graph, rules)
    for unit, service in declared.items():
        _add_preferences(unit, service, rules[unit], graph)
    _assign_positions(graph, rules)
    units = {name: rules[unit] for name, unit in unit_of.items()}
    for own in sorted(rules.values(), key=lambda rules: -rules.position):
        own.is_constrained = any(
            (
                own.demand,
                own.attributes,
                own.leaders,
                own.apart,
                own.preferences,
                own.tie_breakers,
                own.followers,
            )
        )
        own.reserves = any(
            units[name].demand or units[name].apart or units[name].reserves for name in own.followers
        )
        own.has_selective_follower = any(
            name in confined or _is_selective(name, units[name]) for name in own.followers
        )
    _assign_roots(units)
    return RuleIndex(
        targets,
        units,
        confined,
        {nodeid: dict(capacities.get(nodeid, ())) for nodeid in names},
        domain_of,
    )


class _Precedence:
    """An acyclic graph that maps each unit to the units that are placed before it."""

    def __init__(self, units: Iterable[Target]) -> None:
        self.earlier: dict[Target, set[Target]] = {unit: set() for unit in units}
        self.later: dict[Target, set[Target]] = {unit: set() for unit in self.earlier}

    def add(self, unit: Target, target: Target) -> bool:
        """Put `unit` after `target`. Return False, and change nothing, if that would close a cycle."""
        first = (target[0], Role.ANY if target[1] is Role.ANY else Role.PRIMARY)  # primaries follow copies
        if first not in self.earlier:
            return True
        seen, stack = {first}, [first] if self.later[unit] else []
        while stack:
            new = self.earlier[stack.pop()] - seen
            seen |= new
            stack += new
        if unit in seen:
            return False
        self.earlier[unit].add(first)
        self.later[first].add(unit)
        return True


def _list_needs(service: Service) -> Iterator[Target]:
    """Yield the targets without which the service cannot run."""
    if service.depend is not None:
        yield service.depend, Role.ANY
    for rule in service.rules:
        if isinstance(rule, Constraint) and rule.required and rule.relation is not Relation.SEPARATE:
            yield rule.service, rule.role


def _add_requirements(
    unit: Target, service: Service, rules: Mapping[Target, UnitRules], targets: Targets
) -> None:
    own = rules[unit]
    for rule in (rule for rule in service.rules if rule.required):
        if isinstance(rule, AttributeRule):
            own.attributes.append(rule)
            continue
        other = rules.get((rule.service, Role.PRIMARY if rule.role is Role.PRIMARY else Role.ANY))
        if rule.relation is Relation.SEPARATE:
            own.apart.append((rule.service, rule.role))
            if other is not None and other is not own:
                other.apart.append(unit)
        elif rule.relation is Relation.COLOCATE or rule.local:
            own.leaders.append(rule)
            if other is not None and len(targets.list_instances(rule.service, rule.role)) == 1:
                other.followers += targets.list_instances(*unit)


def _add_preferences(unit: Target, service: Service, own: UnitRules, graph: _Precedence) -> None:
    for rule in (rule for rule in service.rules if not rule.required):
        if isinstance(rule, AttributeRule):
            own.preferences.append(rule)
        elif rule.relation is not Relation.AFTER:
            is_acyclic = graph.add(unit, (rule.service, rule.role))
            (own.preferences if is_acyclic else own.tie_breakers).append(rule)


def _inherit_priorities(graph: _Precedence, rules: Mapping[Target, UnitRules]) -> None:
    """Make every unit at least as important as the units that need it or yield to it."""
    stack = sorted(rules, key=lambda unit: -rules[unit].priority)
    while stack:
        unit = stack.pop()
        for other in graph.earlier[unit]:
            if rules[other].priority > rules[unit].priority:
                rules[other].priority = rules[unit].priority
                stack.append(other)


def _assign_positions(graph: _Precedence, rules: Mapping[Target, UnitRules]) -> None:
    """Number the units by priority. Among equals, followers come directly after their leader, and the rest by name."""
    missing = {
        unit: sum(rules[other].priority == rules[unit].priority for other in others)
        for unit, others in graph.earlier.items()
    }
    ready = [(rules[unit].priority, 0, unit) for unit, count in missing.items() if not count]
    heapify(ready)
    for position in range(1, len(rules) + 1):
        priority, _, unit = heappop(ready)
        rules[unit].position = position
        for other in graph.later[unit]:
            if rules[other].priority == priority:
                missing[other] -= 1
                if not missing[other]:
                    heappush(ready, (priority, -position if rules[other].leaders else 0, other))


def _is_selective(name: ServiceName, unit: UnitRules) -> bool:
    """Return True if a follower's rules, or those of its own followers, may exclude the node of its leader."""
    has_other_leader = len({(rule.service, rule.role) for rule in unit.leaders}) > 1
    return any(
        (
            has_other_leader,
            is_primary(name),
            unit.demand,
            unit.apart,
            unit.attributes,
            unit.has_selective_follower,
        )
    )


def _assign_roots(units: Mapping[ServiceName, UnitRules]) -> None:
    """Mark the leaders that decide where a group runs, and tell each follower which they are."""
    for name in sorted((name for name in units if units[name].followers), key=lambda n: units[n].position):
        own = units[name]
        own.is_root = not own.roots and not is_copy(name)
        for follower in own.followers:
            units[follower].roots |= {name} if own.is_root else own.roots


def _list_confinements(
    services: Iterable[Service], names: Mapping[NodeId, str], domains: Mapping[str, FailoverDomain]
) -> Iterator[tuple[ServiceName, frozenset[NodeId]]]:
    ids = {name: nodeid for nodeid, name in names.items()}
    restricted = {
        name: set(filter(domain.allows, ids)) for name, domain in domains.items() if domain.restricted
    }
    for service in services:
        allowed = restricted.get(service.domain or "")
        if (node := get_copy_node(service.name)) is not None:
            allowed = {node} if allowed is None else allowed & {node}
        if allowed is not None:
            yield service.name, frozenset(ids[name] for name in allowed if name in ids)
