"""Checks that the rest of the configuration can support a clone with `replication`."""

import re
from collections.abc import Iterator

from standfast.conf.agent_traits import Trait, select_builtin_types
from standfast.conf.checks.findings import Finding, error, warning
from standfast.conf.fencing.fence_agent_quirks import agent_name
from standfast.conf.model import Cluster, ResourceElement, Service, walk_resources
from standfast.conf.policy_model import Replication, ReplicationPolicy
from standfast.conf.syntax.document import Element
from standfast.conf.syntax.service_elements import iter_services_with_clones, service_name

_STORAGE_AGENTS = frozenset(
    f"fence_{name}"
    for name in ("scsi", "mpath", "brocade", "cisco_mds", "mcdata", "sanbox2", "vixel", "gnbd")
)

_REPLICA_TYPES = select_builtin_types(Trait.REPLICA)


def list_replica_nodes(service: Service, config: Cluster) -> tuple[str, ...]:
    """Return the nodes that may hold a copy: all, or those of the clone's restricted failover domain."""
    domain = next((d for d in config.rm.domains if d.name == service.domain), None)
    return tuple(n.name for n in config.nodes if domain is None or domain.allows(n.name))


DEFAULT_STALL_TIMEOUT_S = 35  # as in the PostgreSQL agent


def map_database_directories(config: Cluster) -> dict[str, str]:
    """Return the name of each replicated PostgreSQL resource by its data directory."""
    return {directory: element.get("name") or directory for directory, element in _iter_databases(config)}


def find_longest_stall_timeout_s(config: Cluster) -> int:
    """Return the longest pause of the storage that a replicated PostgreSQL resource tolerates; 0 if there is none."""
    values = (element.get("stall_timeout") or "" for _, element in _iter_databases(config))
    return max(
        (int(value) if re.fullmatch(r"[0-9]{1,9}", value) else DEFAULT_STALL_TIMEOUT_S for value in values),
        default=0,
    )


def _iter_databases(config: Cluster) -> Iterator[tuple[str, ResourceElement]]:
    """Yield the data directory and the definition of each replicated PostgreSQL resource."""
    replicated = (
        service.element for service in config.rm.services if service.clone and service.clone.replication
    )
    for element in walk_resources((*config.rm.resources, *replicated)):
        if element.type == "postgresql-replica" and (directory := element.get("directory")):
            yield directory, element


def check_replication(root: Element, config: Cluster) -> Iterator[Finding]:
    """Yield the findings about all replicated clones, and about resources that need one."""
    yield from _find_unreplicated_resources(root, config)
    for service in config.rm.services:
        if (clone := service.clone) is None or clone.replication is None:
            continue
        name, nodes = service.name.partition(":")[2], list_replica_nodes(service, config)
        spot = next(
            element.locate_attribute("replication")
            for service_element, element in iter_services_with_clones(root.get_section("rm"))
            if element is not None and service_name(service_element) == name
        )
        if clone.primaries != 1 or clone.copies < len(nodes):
            yield error(
                spot, "I460", f"replicated clone {name} needs one primary, and a copy on each of its nodes"
            )
        if (count := clone.replication.sync_standbys) >= len(nodes):
            yield error(
                spot, "I461", f"replicated clone {name} needs {count + 1} nodes, but has {len(nodes)}"
            )
        elif count >= len(set(nodes).difference(clone.replication.nosync)):
            yield error(
                spot, "I465", f"replicated clone {name} needs {count + 1} nodes that are not in nosync"
            )
        for unknown in sorted({*clone.replication.nosync, *clone.replication.noread}.difference(nodes)):
            yield error(spot, "I466", f'nosync or noread names "{unknown}", which holds no copy of {name}')
        is_degrading_pair = len(nodes) <= 2 and clone.replication.policy is ReplicationPolicy.DEGRADE
        if not is_degrading_pair and "drbd-replica" in list_resource_types(service.element):
            yield error(
                spot, "I463", f'<drbd-replica> in clone {name} needs two nodes and replication="degrade"'
            )
        if problem := _describe_invalid_upstream(service, clone.replication, config):
            yield error(spot, "I467", f"standby cluster {name} {problem}")
        for node in config.nodes:
            for method in node.methods if node.name in nodes else ():
                if method.steps and all(agent_name(step.agent) in _STORAGE_AGENTS for step in method.steps):
                    yield error(
                        spot,
                        "I462",
                        f'fence method "{method.name}" of {node.name} only cuts off shared storage, '
                        f"which does not stop the primary of {name}",
                    )


def is_upstream_host(text: str) -> bool:
    """Return True for a host name or an IP address. libpq would take other texts for a socket or a list."""
    return re.fullmatch(r"[A-Za-z0-9:][A-Za-z0-9.:_-]{0,252}", text) is not None and text.count(":") != 1


def _describe_invalid_upstream(service: Service, settings: Replication, config: Cluster) -> str:
    if not settings.upstream:
        return ""
    if "postgresql-replica" not in list_resource_types(service.element):
        return "needs a <postgresql-replica>"
    if own := {host.lower() for host in settings.upstream} & {node.name.lower() for node in config.nodes}:
        return f"cannot follow its own node {min(own)}"
    is_known = re.fullmatch(r"-?[0-9]{1,20}(/[0-9a-z]{1,32})?", settings.upstream_identity)
    return "" if is_known else "needs a valid upstream_identity"


def list_resource_types(element: ResourceElement) -> tuple[str, ...]:
    """Return the types of all resources below a service or resource."""
    return tuple(
        kind for child in element.children for kind in (child.type.lower(), *list_resource_types(child))
    )


def _find_unreplicated_resources(root: Element, config: Cluster) -> Iterator[Finding]:
    """Yield only warnings, because earlier releases have stored such files."""
    for service in config.rm.services:
        if service.clone and service.clone.replication:
            continue
        name = service.name.partition(":")[2]
        for kind in sorted(_REPLICA_TYPES & {*list_resource_types(service.element)}):
            text = f'<{kind}> in {name} cannot start outside a clone with primaries="1" and replication'
            for element, _ in iter_services_with_clones(root.get_section("rm")):
                if service_name(element) == name:
                    yield warning(element.locate_attribute("name"), "I464", text)
