"""Builds the input of the readiness checker, and completes its results with what only the cluster knows. Pure."""

import shlex
from collections.abc import Iterable, Iterator, Mapping

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.cluster.state import ClusterState
from standfast.conf.model import Cluster, Service
from standfast.decoding import collapse_to_line
from standfast.ids import NodeId, ServiceName
from standfast.node.agents.installed_agents import AgentProgram
from standfast.resources.order import start_order
from standfast.resources.resource import ServiceTrees
from standfast.services.dependencies import iter_dependencies
from standfast.wire.readiness import (
    FINDING_LENGTH_MAX,
    FINDINGS_MAX,
    SERVED_FILES_PREFIX,
    FactKind,
    FindingKind,
    Listener,
    NodeFact,
    Readiness,
    ReadinessFinding,
    ResourceToCheck,
    ServiceResult,
    ServiceToCheck,
)

PROVIDERS_MAX = 32  # services, nearest first; a long chain would make the input quadratic
DETAIL_BYTES_MAX = 256 * 1024  # for one node: its results are part of the state that every joiner gets
SHORT_CAUSE_CHARS = 100


class ServiceNeeds(Struct, frozen=True):
    """The resources of a configuration's services. `load_failures` names those that this node has no agent for."""

    services: Mapping[str, ServiceToCheck]
    mount_points: tuple[str, ...]
    load_failures: Mapping[str, tuple[ReadinessFinding, ...]]


class OwnerReport(Struct, frozen=True):
    """The user and group IDs, the local data and the ports that a service has on the node where it runs or last ran."""

    node: str = ""
    facts: tuple[NodeFact, ...] = ()
    listeners: tuple[Listener, ...] = ()


def collect_service_needs(
    config: Cluster, forest: ServiceTrees, programs: Mapping[str, AgentProgram]
) -> ServiceNeeds:
    """Return the checker's input for every service of a configuration, given its resource trees."""
    resources = {
        tree.service: tuple(
            _set_agent(
                ResourceToCheck(
                    type=resource.type,
                    name=resource.name,
                    parameters=resource.parameters,
                    instance=resource.instance,
                ),
                programs,
            )
            for resource in (() if tree.root is None else start_order(tree.root))
        )
        for tree in forest.trees
    }
    configured = {service.name: service for service in config.rm.services}
    return ServiceNeeds(
        {
            name: ServiceToCheck(
                name=name,
                resources=own,
                needs_data=_needs_data(configured[name], config),
                providers=tuple(
                    resource for other in _list_providers(name, configured) for resource in resources[other]
                ),
            )
            for name, own in resources.items()
        },
        tuple(
            sorted(
                {
                    point
                    for own in resources.values()
                    for resource in own
                    if (point := resource.get("mountpoint"))
                }
            )
        ),
        {
            tree.service: (_describe_load_failure(tree.missing[0].text),)
            for tree in forest.trees
            if tree.missing
        },
    )


def has_service_operations(state: ClusterState) -> bool:
    """Return True while services start or stop, or new ones are probed. A check would delay that, and soon be outdated."""
    return any(
        service.intent is not None or (service.is_new and service.may_run_on) for service in state.services
    )


def list_virtual_ips(services: Iterable[ServiceToCheck]) -> tuple[str, ...]:
    """Return the addresses of the `ip` resources, and of third-party agents such as IPaddr2."""
    resources = (resource for service in services for resource in service.resources)
    found = {
        resource.name if resource.type == "ip" else resource.agent and resource.get("ip")
        for resource in resources
    }
    return tuple(sorted(address.partition("/")[0] for address in found if address))


def localize_agents(service: ServiceToCheck, programs: Mapping[str, AgentProgram]) -> ServiceToCheck:
    """Return another node's description of a service with this node's agents, as far as it knows them."""
    return replace(service, resources=tuple(_set_agent(resource, programs) for resource in service.resources))


def update_owner_reports(
    known: Mapping[str, OwnerReport], state: ClusterState, me: NodeId
) -> dict[str, OwnerReport]:
    """Return what other nodes report about their services. A lost node's report is kept: its failover needs it."""
    results = {m.nodeid: {result.name: result for result in m.readiness} for m in state.members}
    reports: dict[str, OwnerReport] = {}
    for record in state.services:
        owner = record.owner or record.last_owner
        if owner is None or owner == me:
            continue
        if result := results.get(owner, {}).get(record.name):
            facts = tuple(fact for fact in result.facts if fact.must_match_owner)
            if facts or result.listeners:
                reports[record.name] = OwnerReport(state.name_of(owner), facts, result.listeners)
        elif record.name in known:
            reports[record.name] = known[record.name]
    return reports


def compare_with_owner(result: ServiceResult, owner: OwnerReport) -> Iterator[ReadinessFinding]:
    """Yield a finding for each user ID, group ID or local data file that differs from that on the service's node."""
    expected = {(fact.kind, fact.name): fact.value for fact in owner.facts}
    for fact in result.facts:
        if (value := expected.get((fact.kind, fact.name), fact.value)) == fact.value:
            continue
        kind = ""
        if fact.kind is FactKind.FILE and fact.name.startswith(SERVED_FILES_PREFIX):
            kind, path = FindingKind.LOCAL_DATA.value, fact.name.removeprefix(SERVED_FILES_PREFIX)
            cause = f"{fact.name} differ from those on {owner.node}"
            remedy = (
                f"deploy the same files to each node; or copy them with the resource: directory path={shlex.quote(path)}; "
                "or give the service the setting local_data=disposable"
            )
        elif fact.kind is FactKind.FILE:
            cause = f"{fact.name} is not on the service's disk, and differs from that on {owner.node}"
            remedy = f"use a copy of the data from {owner.node} on the service's disk"
        else:
            cause = f'{fact.kind} "{fact.name}" has the ID {fact.value}, but {value} on {owner.node}'
            remedy = f"change the ID to {value} with {fact.kind}mod"
        yield ReadinessFinding(
            readiness=Readiness.NOT_READY, resource="", cause=cause, remedy=remedy, kind=kind
        )


def add_findings(result: ServiceResult, findings: Iterable[ReadinessFinding]) -> ServiceResult:
    """Return a result with further findings, the most serious first."""
    if not (added := [finding for finding in findings if finding not in result.findings]):
        return result
    ranked = sorted((*result.findings, *added), key=lambda finding: finding.rank)
    return replace(result, findings=tuple(ranked[:FINDINGS_MAX]))


def limit_results(results: Iterable[ServiceResult]) -> tuple[ServiceResult, ...]:
    """Return the results sorted by name. Beyond DETAIL_BYTES_MAX, each keeps only its verdict and a short cause."""
    limited, size = [], 0
    for result in sorted(results, key=lambda result: result.name):
        size += len(json.encode(result))
        short = (
            replace(finding, cause=finding.cause[:SHORT_CAUSE_CHARS], remedy="")
            for finding in result.findings[:1]
        )
        limited.append(
            result if size <= DETAIL_BYTES_MAX else ServiceResult(name=result.name, findings=tuple(short))
        )
    return tuple(limited)


def _set_agent(resource: ResourceToCheck, programs: Mapping[str, AgentProgram]) -> ResourceToCheck:
    if (program := programs.get(resource.type.lower())) is None:
        return resource
    if "/" not in program.path:
        return replace(resource, agent="", agent_directory="")
    return replace(resource, agent=program.path, agent_directory=program.directory)


def _needs_data(service: Service, config: Cluster) -> bool:
    """Return True if a service can move between nodes and needs its data there. Each copy of a clone has its own."""
    domain = next((domain for domain in config.rm.domains if domain.name == service.domain), None)
    nodes = sum(domain is None or domain.allows(node.name) for node in config.nodes)
    return nodes > 1 and service.clone is None and not service.has_disposable_data


def _list_providers(name: ServiceName, services: Mapping[ServiceName, Service]) -> list[ServiceName]:
    """Return the services that start before this one, directly or indirectly."""
    found = [name]
    for current in found:
        for dependency in iter_dependencies(services[current]):
            if (
                dependency.service in services
                and dependency.service not in found
                and len(found) <= PROVIDERS_MAX
            ):
                found.append(dependency.service)
    return found[:0:-1]


def _describe_load_failure(text: str) -> ReadinessFinding:
    return ReadinessFinding(
        readiness=Readiness.NOT_READY,
        resource="",
        cause=collapse_to_line(text, FINDING_LENGTH_MAX),
        remedy="correct what this reports: standfast config check",
    )
