"""Which services of a configuration can affect each other's placement.

Pure.
"""

from collections.abc import Iterable, Iterator

from standfast.conf.model import Cluster, Service
from standfast.conf.policy_model import Constraint, Relation
from standfast.devtools.simulation.rules.instances import list_requirements
from standfast.ids import ServiceName


def find_related(names: Iterable[ServiceName], configs: Iterable[Cluster]) -> set[ServiceName]:
    """Return the services and all that are connected to them by constraints, dependencies, capacity or `exclusive`."""
    groups = [group for config in configs for group in _iter_groups(config.rm.services)]
    found = set(names)
    while reached := [group for group in groups if group & found and group - found]:
        found.update(*reached)
    return found


def find_dependents(name: ServiceName, config: Cluster) -> set[ServiceName]:
    """Return the service and all that must be stopped while it is, directly or through others."""
    found = {name}
    while more := {s.name for s in config.rm.services if not found.isdisjoint(_iter_dependencies(s))} - found:
        found |= more
    return found


def find_leaders(name: ServiceName, config: Cluster) -> set[ServiceName]:
    """Return the services on whose nodes this one must run, directly or through others."""
    pairs = {
        (service.name, rule.service)
        for service in config.rm.services
        for rule in list_requirements(service, for_primary=False, with_soft=False)
        if isinstance(rule, Constraint) and rule.relation is Relation.COLOCATE
    }
    found = {name}
    while more := {leader for follower, leader in pairs if follower in found} - found:
        found |= more
    return found - {name}


def _iter_dependencies(service: Service) -> Iterator[ServiceName]:
    for for_primary in (False, True):
        for rule in list_requirements(service, for_primary=for_primary, with_soft=False):
            if isinstance(rule, Constraint) and rule.relation is Relation.AFTER:
                yield rule.service


def _iter_groups(services: tuple[Service, ...]) -> Iterator[set[ServiceName]]:
    has_exclusive = any(service.exclusive for service in services)
    yield {service.name for service in services if service.demand or has_exclusive}
    for service in services:
        targets = (rule.service for rule in service.rules if isinstance(rule, Constraint))
        yield {service.name, service.depend or service.name, *targets}
