"""Checks that a service with requires="quorum" has nothing that is damaged when it runs on two nodes."""

from collections.abc import Collection, Iterator, Mapping, Sequence

from standfast.conf.agent_traits import Trait, has_trait
from standfast.conf.checks.findings import Finding, SourcePosition, error
from standfast.conf.model import Cluster, ResourceElement, ResourceManager, Service, walk_resources
from standfast.conf.policy_model import Constraint, Relation, ReplicationPolicy
from standfast.ids import ServiceName

_DATABASE_AGENT = "postgresql-replica"
_USE_FENCING = "use requires=fencing, with a fence device or with: standfast fence watchdog enable"


def check_quorum_services(config: Cluster) -> Iterator[Finding]:
    """Yield an error for each service that has requires="quorum" although it needs fencing."""
    rm = config.rm
    fenced = {service.name for service in rm.services if service.requires_fencing}
    for service in rm.services:
        if service.requires_fencing:
            continue
        spot = SourcePosition(service.element.line)
        if danger := describe_overlap_danger(service, rm):
            yield error(spot, "I470", f"{service.name} cannot have requires=quorum: {danger}; {_USE_FENCING}")
        elif _is_replicated_database(service, rm) and (obstacle := _find_database_obstacle(service, config)):
            cause, remedy = obstacle
            yield error(
                spot,
                "I472",
                f"{service.name} cannot fail over without fencing: {cause}; {remedy}, or {_USE_FENCING}",
            )
        for other in sorted(fenced & list_required_services(service)):
            yield error(
                spot,
                "I471",
                f"{service.name} cannot have requires=quorum: it depends on {other}, which requires fencing; "
                "give both the same value with: standfast service set",
            )


def select_quorum_candidates(config: Cluster, names: Collection[ServiceName]) -> set[ServiceName]:
    """Return those of the named services for which requires="quorum" is valid, if all of them get it."""
    rm = config.rm
    candidates = {
        service.name: service
        for service in rm.services
        if service.name in names
        and not describe_overlap_danger(service, rm)
        and not (_is_replicated_database(service, rm) and _find_database_obstacle(service, config))
    }
    fenced = {service.name for service in rm.services if service.requires_fencing} - candidates.keys()
    while dependents := {
        name for name in candidates.keys() - fenced if fenced & list_required_services(candidates[name])
    }:
        fenced |= dependents
    return candidates.keys() - fenced


def describe_overlap_danger(service: Service, rm: ResourceManager) -> str:
    """Return why a service must never run on two nodes, or "" if nothing is known against it."""
    is_database = _is_replicated_database(service, rm)
    if service.clone and service.clone.primaries and not is_database:
        return "two primaries could accept conflicting writes"
    for element in walk_with_references(service.element, rm):
        # Each node has its own copy of a database, but only a replicated clone keeps the copies consistent.
        is_lone_copy = element.type.lower() == _DATABASE_AGENT and not is_database
        if is_lone_copy or has_trait(element.type, Trait.STORAGE):
            return f"its {element.type} resource is storage, which two nodes could corrupt"
        if has_trait(element.type, Trait.GUEST):
            return f"its {element.type} resource is a guest, which would corrupt its disks if it ran twice"
    return ""


def list_required_services(service: Service) -> set[ServiceName]:
    """Return the services without which this one cannot start."""
    rules = (rule for rule in service.rules if isinstance(rule, Constraint) and rule.required)
    names = {rule.service for rule in rules if rule.relation is not Relation.SEPARATE}
    return names | {service.depend} if service.depend else names


def _is_replicated_database(service: Service, rm: ResourceManager) -> bool:
    """Return whether a service is a replicated clone in which only PostgreSQL can have the primary role."""
    types = [element.type.lower() for element in walk_with_references(service.element, rm)]
    is_replicated = service.clone is not None and service.clone.replication is not None
    return is_replicated and _DATABASE_AGENT in types and not any(name.startswith("ocf.") for name in types)


def _find_database_obstacle(service: Service, config: Cluster) -> tuple[str, str] | None:
    """Return why an unreachable primary could still acknowledge commits, and the remedy; None if it could not."""
    assert service.clone
    assert service.clone.replication
    messaging, votes = config.messaging, [node.votes for node in config.nodes if node.votes]
    if service.clone.replication.policy is ReplicationPolicy.ASYNC:
        return "with replication=async, commits do not wait for a secondary", "choose degrade or strict"
    if messaging.voting_device is not None:
        return (
            "a quorum device does not store which copies have the data",
            "replace it with a node, which needs no copy",
        )
    if len(votes) < 3:
        return "that needs three nodes with a vote", "add a node, which needs no copy"
    quorum = (config.expected_votes or sum(votes)) // 2 + 1
    for setting, applies in (
        ("auto_tie_breaker", messaging.auto_tie_breaker),
        ("last_man_standing", messaging.last_man_standing),
        ("expected_votes", 2 * quorum <= sum(votes)),
    ):
        if applies:
            return f"{setting} allows quorum without a majority", "remove that setting"
    if config.fence_daemon.clean_start or config.fence_daemon.skip_undefined:
        setting = "clean_start" if config.fence_daemon.clean_start else "skip_undefined"
        return f"{setting} assumes that an absent node runs no primary", "remove that setting"
    return None


def index_definitions(rm: ResourceManager) -> dict[tuple[str, str], list[ResourceElement]]:
    """Return the elements that a reference may name, by their type and the value of any attribute."""
    found: dict[tuple[str, str], list[ResourceElement]] = {}
    for element in (*rm.resources, *(service.element for service in rm.services)):
        for value in dict(element.attributes).values():
            found.setdefault((element.type.lower(), value), []).append(element)
    return found


def walk_with_references(
    root: ResourceElement,
    rm: ResourceManager,
    definitions: Mapping[tuple[str, str], Sequence[ResourceElement]] | None = None,
) -> Iterator[ResourceElement]:
    """Yield the elements of a tree, and those of every definition that one of its references may name.

    A caller that walks many trees passes the result of `index_definitions`.
    """
    pending, seen = [root], {root}
    while pending:
        for element in walk_resources((pending.pop(),)):
            yield element
            if (reference := element.get("ref")) is None:
                continue
            if definitions is None:
                definitions = index_definitions(rm)
            for definition in definitions.get((element.type.lower(), reference), ()):
                if definition not in seen:
                    seen.add(definition)
                    pending.append(definition)
