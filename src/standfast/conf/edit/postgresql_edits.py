"""Adds a replicated PostgreSQL database and its virtual IPs."""

from collections.abc import Sequence

from standfast.conf.edit.constraint_edits import ConstraintSpec, add_constraint
from standfast.conf.edit.endpoint_edits import add_tcp_endpoint
from standfast.conf.edit.named_edits import Settings
from standfast.conf.edit.node_settings import set_node
from standfast.conf.edit.resource_edits import ResourceSpec
from standfast.conf.edit.service_edits import clone_service, create_service, list_services, set_service
from standfast.conf.syntax.document import Document

AGENT = "postgresql-replica"
_RULES = {  # the kind and settings of each constraint, by the suffix of the service's name
    "ip": (("colocate", {"role": "primary"}), ("after", {"role": "primary"})),
    "read-ip": (
        ("colocate", {}),
        ("colocate", {"role": "secondary", "required": "0"}),
        ("colocate", {"role": "primary", "required": "0"}),
    ),
}


def add_database(
    document: Document, name: str, settings: Settings, nodes: Sequence[str], replication: str = "degrade"
) -> Document:
    """Add a clone with one primary and a copy on each of `nodes`. `settings` are the agent's parameters."""
    clone = {"primaries": "1", "replication": replication}
    document = create_service(document, name, clone, [ResourceSpec(AGENT, {"name": name, **settings})])
    return add_constraint(document, ConstraintSpec(name, "require", tuple(nodes)))


def set_upstream(
    document: Document, name: str, hosts: Sequence[str] = (), port: int = 0, identity: str = ""
) -> Document:
    """Make the database `name` a standby cluster of these hosts, or without any an active site."""
    settings = {"upstream": ",".join(hosts), "upstream_port": str(port or ""), "upstream_identity": identity}
    return clone_service(document, name, settings)


def forbid_promotion(document: Document, name: str, nodes: Sequence[str]) -> Document:
    """Keep the primary of the database `name` off these nodes, by a node attribute."""
    attribute = f"nofailover-{name}"
    for node in nodes:
        document = set_node(document, node, {f"attribute.{attribute}": "1"})
    rule = ConstraintSpec(name, "require", (), {"attribute": attribute, "not_equals": "1", "for": "primary"})
    return add_constraint(document, rule) if nodes else document


def name_address_services(name: str, address: str | None, read_address: str | None) -> dict[str, str]:
    """Return the given virtual IPs of the database `name`, by the name of their service."""
    addresses = {f"{name}-ip": address, f"{name}-read-ip": read_address}
    return {service: text for service, text in addresses.items() if text}


def add_addresses(document: Document, name: str, address: str | None, read_address: str | None) -> Document:
    """Add a virtual IP that follows the primary and one that prefers a standby. Either may be empty."""
    services = list_services(document)
    requires = services[name].element.get("requires")
    for service, text in name_address_services(name, address, read_address).items():
        inherited = {"requires": requires} if requires and service not in services else {}
        document = create_service(document, service, inherited, [ResourceSpec("ip", {"address": text})])
        for kind, settings in _RULES[service.removeprefix(f"{name}-")]:
            document = add_constraint(document, ConstraintSpec(service, kind, (name,), settings))
    return document


def set_requirement(document: Document, name: str, requires: str) -> Document:
    """Set what a failover waits for, "fencing" or "quorum", on the database `name` and on its virtual IPs."""
    for service in (name, *(f"{name}-{suffix}" for suffix in _RULES)):
        if service in list_services(document):
            document = set_service(document, service, {"requires": "" if requires == "fencing" else requires})
    return document


def add_endpoint(document: Document, name: str, port: str) -> Document:
    """Add an endpoint to the virtual IP that follows the primary of the database `name`."""
    return add_tcp_endpoint(document, f"{name}-ip", port or "5432")
