"""What the status pages show of cluster.conf: each service's addresses, failover domain and rules, and the links.

Pure.
"""

from msgspec import Struct

from standfast.conf.corosync.ports import list_link_ports
from standfast.conf.model import Cluster, Service, walk_resources
from standfast.conf.policy_model import AttributeRule, Constraint, OrderMode, Relation
from standfast.conf.syntax.document import Document


class ServiceOutline(Struct, frozen=True, kw_only=True):
    """The configuration of one service. `rules` includes its `depend` attribute."""

    addresses: tuple[str, ...] = ()
    domain: str = ""
    rules: tuple[Constraint | AttributeRule, ...] = ()


class ConfigOutline(Struct, frozen=True, kw_only=True):
    """The services by name, the number of network links between the nodes, and the file without its passwords."""

    services: dict[str, ServiceOutline] = {}
    link_count: int = 1
    document: Document | None = None

    def get_service(self, name: str) -> ServiceOutline:
        """Return a service's outline, which is empty if the service is not configured."""
        return self.services.get(name) or ServiceOutline()


def build_config_outline(config: Cluster) -> ConfigOutline:
    """Extract the outline of a configuration."""
    return ConfigOutline(
        services={service.name: _outline_service(service) for service in config.rm.services},
        link_count=len(list_link_ports(config)),
    )


def _outline_service(service: Service) -> ServiceOutline:
    rules = service.rules
    if service.depend:
        mode = OrderMode.HARD if service.depend_hard else OrderMode.SOFT
        rules = (Constraint(relation=Relation.AFTER, service=service.depend, mode=mode), *rules)
    addresses = (
        resource.get("address") or resource.get("ref")
        for resource in walk_resources(service.element.children)
        if resource.type.lower() == "ip"
    )
    return ServiceOutline(addresses=tuple(filter(None, addresses)), domain=service.domain or "", rules=rules)
