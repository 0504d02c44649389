"""Expands clones into instances, the units that have a replicated record and at most one owner.

An ordinary service is its own only instance. The clone `service:db` has one copy for each node, such as
`copy:db@node1`, and one instance for each primary: `primary:db`, `primary2:db` and so on.
"""

from collections.abc import Iterator, Mapping
from functools import lru_cache

from msgspec.structs import replace

from standfast.conf.model import Cluster, Service
from standfast.conf.policy_model import AttributeRule, Clone, Constraint, OrderMode, Relation, Role
from standfast.ids import InstanceKind, ServiceName, get_instance_kind


def make_copy_name(clone: ServiceName, node: str) -> ServiceName:
    """Return the name of the clone's copy on a node."""
    return ServiceName(f"{make_copy_prefix(clone)}{node}")


def make_copy_prefix(name: str) -> str:
    """Return how the names of all copies begin, given the name of their clone or of one of its primaries."""
    return f"copy:{name.partition(':')[2]}@"


def make_primary_name(clone: ServiceName, number: int = 1) -> ServiceName:
    """Return the name of one of the clone's primary roles, which are numbered from 1."""
    return ServiceName(f"primary{'' if number == 1 else number}:{clone.partition(':')[2]}")


def is_copy(name: str) -> bool:
    """Return True if the instance is a copy of a clone."""
    return get_instance_kind(name) is InstanceKind.COPY


def is_primary(name: str) -> bool:
    """Return True if the instance is a primary role of a clone."""
    return get_instance_kind(name) is InstanceKind.PRIMARY


def get_copy_node(name: str) -> str | None:
    """Return the name of the only node that can run this copy, or None if the instance is not a copy."""
    return name.rpartition("@")[2] if is_copy(name) else None


@lru_cache(maxsize=16384)
def get_configured_name(name: ServiceName) -> ServiceName:
    """Return the name of the service in cluster.conf that an instance belongs to."""
    if is_copy(name):
        return ServiceName(f"service:{name.partition(':')[2].rpartition('@')[0]}")
    return ServiceName(f"service:{name.partition(':')[2]}") if is_primary(name) else name


def get_upstream(service: Service) -> tuple[str, ...]:
    """Return the hosts that a clone or one of its instances follows as a standby cluster, or () for any other service."""
    return service.clone.replication.upstream if service.clone and service.clone.replication else ()


def list_instances(config: Cluster) -> tuple[Service, ...]:
    """Return the instances of all services, in file order."""
    services = config.rm.services
    if not (clones := {service.name: service.clone for service in services if service.clone}):
        return services
    services = tuple(_localize_order(service, clones) for service in services)
    return tuple(instance for service in services for instance in _expand_service(service, config))


def _localize_order(service: Service, clones: Mapping[ServiceName, Clone]) -> Service:
    """Make an <after> local if the service must also share a node with one of several instances of that target."""

    def localize(rule: Constraint | AttributeRule) -> Constraint | AttributeRule:
        if (
            not isinstance(rule, Constraint)
            or rule.relation is not Relation.AFTER
            or rule.service not in clones
        ):
            return rule
        has_several = rule.role is not Role.PRIMARY or clones[rule.service].primaries > 1
        colocation = replace(rule, relation=Relation.COLOCATE, required=True, mode=OrderMode.HARD)
        is_colocated = colocation in service.rules
        return replace(rule, local=True) if has_several and is_colocated else rule

    return replace(service, rules=tuple(map(localize, service.rules))) if len(service.rules) > 1 else service


def _expand_service(service: Service, config: Cluster) -> Iterator[Service]:
    if service.clone is None:
        yield service
        return
    copy_rules = tuple(rule for rule in service.rules if not rule.for_primary)
    for node in config.nodes:
        yield replace(service, name=make_copy_name(service.name, node.name), rules=copy_rules)
    primary_rules = (
        Constraint(relation=Relation.COLOCATE, service=service.name),
        Constraint(relation=Relation.AFTER, service=service.name, local=True),
        Constraint(relation=Relation.SEPARATE, service=service.name, role=Role.PRIMARY),
        *(rule for rule in service.rules if rule.for_primary),
    )
    for number in range(1, service.clone.primaries + 1):
        name = make_primary_name(service.name, number)
        yield replace(service, name=name, rules=primary_rules, demand=(), depend=None, exclusive=False)
