"""Cached lookups of a configuration's instances: its ordinary services and the copies and primaries of its clones."""

from collections.abc import Mapping

from standfast.conf.instances import get_configured_name, get_copy_node, is_primary, list_instances
from standfast.conf.model import Cluster, ResourceElement, Service
from standfast.ids import NodeId, ServiceName
from standfast.resources.endpoint import Endpoint, list_endpoints
from standfast.services.identity_cache import cache_by_identity
from standfast.services.state.restart_needed import resolve_definitions

_ROLE_DEFINITION = ResourceElement(type="service")  # the resources belong to the copy


@cache_by_identity
def index_instances(config: Cluster) -> Mapping[ServiceName, Service]:
    """Return all instances by name, in file order."""
    return {instance.name: instance for instance in list_instances(config)}


def list_local_instances(config: Cluster, nodeid: NodeId) -> list[ServiceName]:
    """Return the instances that the node can run: all except the copies of other nodes."""
    node = next((node.name for node in config.nodes if node.nodeid == nodeid), None)
    return [name for name in index_instances(config) if get_copy_node(name) in (None, node)]


@cache_by_identity
def resolve_instance_definitions(config: Cluster) -> Mapping[ServiceName, ResourceElement]:
    """Return the resolved resource tree of each instance. That of a primary is empty."""
    definitions = resolve_definitions(config.rm)
    if not any(service.clone for service in config.rm.services):
        return definitions
    return {
        name: _ROLE_DEFINITION if is_primary(name) else definitions[get_configured_name(name)]
        for name in index_instances(config)
    }


@cache_by_identity
def index_endpoints(config: Cluster) -> Mapping[ServiceName, tuple[Endpoint, ...]]:
    """Return the endpoints of each instance that has any. Those of a clone belong to its copies."""
    configured = list_endpoints(config.rm)
    return {
        name: endpoints
        for name in (index_instances(config) if configured else ())
        if not is_primary(name) and (endpoints := configured.get(get_configured_name(name)))
    }
