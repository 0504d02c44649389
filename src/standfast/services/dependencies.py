"""The order between services: `depend` and <after> as one kind of dependency, and the graph that they form."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from graphlib import CycleError, TopologicalSorter
from typing import override

from msgspec import Struct

from standfast.conf.instances import get_copy_node, is_primary
from standfast.conf.model import Cluster, Service
from standfast.conf.policy_model import Constraint, OrderMode, Relation, Role
from standfast.ids import NodeId, ServiceName
from standfast.services.identity_cache import cache_by_identity
from standfast.services.instance_index import index_instances
from standfast.services.scheduler.targets import AVAILABLE_STATES, RecordLookup, Targets, index_targets
from standfast.services.state.record import ServiceRecord

UNPLANNED_WAIT_MS = 30_000  # how long a stop after a failure, or without the cluster, waits for dependents
WAIT_EXPIRED = (
    f"its dependents have not stopped within {UNPLANNED_WAIT_MS // 1000} s, so it stops before them"
)


class Dependency(Struct, frozen=True):
    """The service that another one, the dependent, starts after and stops before."""

    service: ServiceName
    role: Role = Role.ANY
    is_local: bool = False  # only the instance on the dependent's node counts
    is_required: bool = False  # the dependent cannot start without it
    is_hard: bool = False  # the dependent cannot keep running without it
    stops_last: bool = False  # the dependent stops after the service, not before it

    @override
    def __str__(self) -> str:
        if self.role is Role.ANY:
            return f"the local copy of {self.service}" if self.is_local else self.service
        return f"the {'local ' if self.is_local else ''}{self.role.value} of {self.service}"


Edge = tuple[ServiceName, ServiceName, Dependency]
"""An instance, an instance that depends on it, and the dependency that connects them."""


class DependencyGraph(Struct, frozen=True):
    """The order of a configuration's instances.

    `dependents` maps an instance to those that stop before it, and has no cycles; a dependency with `stops_last` is
    therefore reversed. `followers` maps an ordinary service or a primary to the instances that must share its node.
    `services` has the instances that declare a rule.
    """

    targets: Targets = Targets()
    services: Mapping[ServiceName, Service] = {}
    dependents: Mapping[ServiceName, list[tuple[ServiceName, Dependency]]] = {}
    followers: Mapping[ServiceName, list[tuple[ServiceName, Constraint]]] = {}


def iter_dependencies(service: Service) -> Iterator[Dependency]:
    """Yield the dependencies that an instance declares."""
    if service.depend is not None:
        yield Dependency(service.depend, is_required=True, is_hard=service.depend_hard)
    for rule in service.rules:
        if isinstance(rule, Constraint) and rule.relation is Relation.AFTER:
            is_hard = rule.required and rule.mode is not OrderMode.SOFT
            stops_last = rule.mode is OrderMode.DEMOTE_FIRST
            yield Dependency(rule.service, rule.role, rule.local, rule.required, is_hard, stops_last)


def iter_leader_rules(service: Service, targets: Targets) -> Iterator[Constraint]:
    """Yield an instance's required colocations with what can move: an ordinary service or a primary."""
    for rule in service.rules:
        if (
            isinstance(rule, Constraint)
            and rule.relation is Relation.COLOCATE
            and rule.required
            and (rule.role is Role.PRIMARY or rule.service not in targets.copies)
        ):
            yield rule


def is_available(record: ServiceRecord) -> bool:
    """Return True if dependents can use the instance."""
    return record.state in AVAILABLE_STATES and (not record.interrupted or record.frozen)


def iter_providers(
    dependency: Dependency, nodeid: NodeId | None, targets: Targets, lookup: RecordLookup
) -> Iterator[ServiceRecord]:
    """Yield the available instances that satisfy a dependency for a dependent on the node (None: on any node)."""
    is_anywhere = nodeid is None or not dependency.is_local
    records: Iterable[ServiceRecord | None]
    if dependency.role is Role.SECONDARY:
        records = targets.list_records(lookup, dependency.service, dependency.role)
    else:
        records = map(lookup, targets.list_instances(dependency.service, dependency.role))
    return (r for r in records if r is not None and (is_anywhere or r.owner == nodeid) and is_available(r))


def is_own_primary(name: ServiceName, dependent: ServiceName) -> bool:
    """Return True if `dependent` is a primary role of the copy `name`, so that both use the same resources."""
    return is_primary(dependent) and name.rpartition("@")[0] == f"copy:{dependent.partition(':')[2]}"


@cache_by_identity
def build_dependency_graph(config: Cluster, removed: tuple[Edge, ...]) -> DependencyGraph:
    """Return the graph of a configuration. `removed` is the result of `list_removed_edges` for it."""
    instances = index_instances(config).values()
    services = {
        instance.name: instance for instance in instances if instance.depend is not None or instance.rules
    }
    targets = index_targets(instances)
    dependents: dict[ServiceName, list[tuple[ServiceName, Dependency]]] = {}
    followers: dict[ServiceName, list[tuple[ServiceName, Constraint]]] = {}
    reversed_edges: list[Edge] = []
    for service in services.values():
        for dependency in iter_dependencies(service):
            node = get_copy_node(service.name) if dependency.is_local else None
            for name in targets.list_instances(dependency.service, dependency.role):
                if dependency.stops_last:
                    reversed_edges.append((service.name, name, dependency))
                elif node is None or get_copy_node(name) in (None, node):
                    dependents.setdefault(name, []).append((service.name, dependency))
        for rule in iter_leader_rules(service, targets):
            for name in targets.list_instances(rule.service, rule.role):
                followers.setdefault(name, []).append((service.name, rule))
    for name, dependent, dependency in removed:
        dependents.setdefault(name, []).append((dependent, dependency))
    _break_cycles(dependents)
    for name, first, dependency in reversed_edges:
        if not _stops_before(name, first, dependents):  # other rules take precedence
            dependents.setdefault(name, []).append((first, dependency))
    return DependencyGraph(targets, services, dependents, followers)


def list_removed_edges(old: DependencyGraph, removed: Collection[ServiceName]) -> tuple[Edge, ...]:
    """Return the edges that still order the stops of instances which a new configuration has removed."""
    return tuple(
        (name, dependent, dependency)
        for name, dependents in old.dependents.items()
        for dependent, dependency in dependents
        if name in removed or dependent in removed
    )


def _stops_before(
    name: ServiceName,
    other: ServiceName,
    dependents: Mapping[ServiceName, list[tuple[ServiceName, Dependency]]],
) -> bool:
    """Return True if the stop of `other` waits, directly or indirectly, for that of `name`."""
    seen, pending = {other}, [other]
    while pending:
        found = {dependent for dependent, _ in dependents.get(pending.pop(), ())} - seen
        seen |= found
        pending += found
    return name in seen


def _break_cycles(dependents: dict[ServiceName, list[tuple[ServiceName, Dependency]]]) -> None:
    """Remove one edge of each cycle, the same on every node. A configuration with a cycle of `depend` still loads."""
    while True:
        inner = {name: [d for d, _ in edges if d in dependents] for name, edges in dependents.items()}
        try:
            TopologicalSorter(inner).prepare()
        except CycleError as error:
            dependent, name = error.args[1][:2]
            dependents[name] = [edge for edge in dependents[name] if edge[0] != dependent]
        else:
            return
