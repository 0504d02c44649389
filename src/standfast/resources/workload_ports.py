"""Lists the network ports that the configured resources need.

Source: libvirt's qemu.conf (migration_port_min) and "Remote support"; rpc.mountd(8).
"""

import re
from collections.abc import Iterator, Mapping

from standfast.conf.corosync.ports import Port, Protocol, Sources
from standfast.conf.directories import DIRECTORY, PORT_OFFSET
from standfast.conf.model import Cluster, walk_resources
from standfast.conf.storage import iscsi
from standfast.resources.agent import is_true
from standfast.resources.drbd_config import RESOURCE_PARAMETERS, DrbdConfig
from standfast.resources.endpoint import NODE_PLACEHOLDER, list_endpoints
from standfast.resources.value_rules import PORT_MAX

_CLIENTS = "clients"
_BOTH = (Protocol.TCP, Protocol.UDP)
_LIBVIRT_PORTS = {"ssh": "22", "libssh": "22", "libssh2": "22", "tcp": "16509", "tls": "16514"}
_DEFAULT_PORTS = {  # a server's own configuration file may set others
    **dict.fromkeys(("apache", "nginx"), "80 443"),
    **dict.fromkeys(("mariadb", "mysql"), "3306"),
    **dict.fromkeys(("tomcat", "tomcat-5", "tomcat-6"), "8080"),
    "named": "53",
    "openldap": "389",
    "postgres-8": "5432",
    "redis": "6379",
    "samba": "445",
}


def list_workload_ports(cluster: Cluster, drbd: Mapping[str, DrbdConfig]) -> tuple[Port, ...]:
    """Return each port once, those between the nodes first. `drbd` has this machine's DRBD resources by name."""
    ports = [port for kind, values in _iter_resources(cluster) for port in _iter_resource_ports(kind, values)]
    for name in list_drbd_resources(cluster):
        ports += _build_ports(" ".join(drbd[name].ports) if name in drbd else "", "DRBD replication")
    if any(kind == DIRECTORY for kind, _ in _iter_resources(cluster)):
        ports += _build_ports(str(cluster.messaging.port + PORT_OFFSET), "copies of directories")
    ports += _iter_endpoint_ports(cluster)
    unique: dict[tuple[str, Protocol, str | None], Port] = {}
    for port in sorted(ports, key=lambda port: (bool(port.asked_by), port.port)):
        unique.setdefault((port.numbers, port.protocol, port.host), port)
    return tuple(unique.values())


def list_drbd_resources(cluster: Cluster) -> list[str]:
    """Return the names of the DRBD resources in use. Only DRBD's own configuration has their ports."""
    names = {values.get(RESOURCE_PARAMETERS.get(kind, "")) for kind, values in _iter_resources(cluster)}
    return sorted(filter(None, names))


def _iter_resources(cluster: Cluster) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield the type and the attributes of each resource definition, with the resource defaults applied."""
    rm = cluster.rm
    for element in walk_resources((*rm.resources, *(service.element for service in rm.services))):
        kind = element.type.lower()
        defaults = (
            pair
            for element in rm.resource_defaults
            if element.type.lower() == kind
            for pair in element.attributes
        )
        if element.get("ref") is None:
            yield kind, dict((*defaults, *element.attributes))


def _iter_resource_ports(kind: str, values: Mapping[str, str]) -> Iterator[Port]:
    match kind:
        case "postgresql-replica":
            port = values.get("port") or "5432"
            yield from _build_ports(port, "PostgreSQL replication and clients", sources=Sources.ANY)
            yield from _build_ports(
                values.get("health_port", ""), "PostgreSQL health checks", "load balancers"
            )
        case "vm":
            yield from _iter_migration_ports(values)
        case "nfsserver" | "nfsexport":
            yield from _build_ports("2049", "NFS", _CLIENTS)
            yield from _build_ports("111", "rpcbind, which names the other ports", "NFSv3 clients", _BOTH)
            yield from _build_ports(values.get("statdport", ""), "rpc.statd", "NFSv3 clients", _BOTH)
        case iscsi.EXPORT:
            port = iscsi.normalize_portal(values.get("portal", "")).rpartition(":")[2]
            initiators = re.split(r"[\s,]+", values.get("initiators") or iscsi.CLUSTER_INITIATORS)
            asked_by = "" if iscsi.CLUSTER_INITIATORS in initiators else "initiators"
            yield from _build_ports(port, "iSCSI", asked_by, sources=Sources.NODES)
        case "ocf.heartbeat.galera":
            yield from _build_ports("4444 4567 4568", "Galera replication and state transfer")
            yield from _build_ports("3306", "Galera, by default", _CLIENTS)
        case "lvs-sync":
            yield from _build_ports(
                "8848", "IPVS synchronization, to 224.0.0.81", "", (Protocol.UDP,), Sources.NODES
            )
        case "lvs":
            protocol = Protocol.UDP if values.get("protocol") == "udp" else Protocol.TCP
            yield from _build_ports(values.get("port", ""), "load balancer", _CLIENTS, (protocol,))
        case _:
            protocols = _BOTH if kind == "named" else (Protocol.TCP,)
            yield from _build_ports(_DEFAULT_PORTS.get(kind, ""), f"{kind}, by default", _CLIENTS, protocols)


def _iter_migration_ports(values: Mapping[str, str]) -> Iterator[Port]:
    uri = re.match(r"\w+(?:\+(\w+))?://[^/]*?(?::([0-9]+))?(?:/|$)", values.get("migration_uri", ""))
    transport, port = (uri[1] or "tls", uri[2]) if uri else ("ssh", "")
    port = port or _LIBVIRT_PORTS.get(transport, "")
    yield from _build_ports(port, "libvirt, control of migrations", sources=Sources.NODES)
    if not is_true(values.get("tunnelled", "")):
        yield Port(
            port=49152,
            last_port=49215,
            protocol=Protocol.TCP,
            use="libvirt, live migration",
            sources=Sources.NODES,
        )


def _iter_endpoint_ports(cluster: Cluster) -> Iterator[Port]:
    own = {NODE_PLACEHOLDER}
    own.update(
        v.get("address", "").partition("/")[0].lower() for kind, v in _iter_resources(cluster) if kind == "ip"
    )
    for endpoints in list_endpoints(cluster.rm).values():
        for endpoint in endpoints:
            if (address := endpoint.address) and not address.is_loopback:
                host = None if address.host in own else address.host
                asked_by = "" if endpoint.observers or host else _CLIENTS
                use = "endpoint checks and clients"
                yield Port(
                    port=address.port,
                    protocol=Protocol.TCP,
                    host=host,
                    asked_by=asked_by,
                    use=use,
                    sources=Sources.ANY,
                )


def _build_ports(
    numbers: str,
    use: str,
    asked_by: str = "",
    protocols: tuple[Protocol, ...] = (Protocol.TCP,),
    sources: Sources = Sources.NODES_ONLY,
) -> list[Port]:
    """Return the ports in a list of numbers. Invalid ones are omitted; `standfast config check` reports them."""
    return [
        Port(port=int(number), protocol=protocol, asked_by=asked_by, use=use, sources=sources)
        for number in numbers.split()
        if re.fullmatch("[0-9]{1,5}", number) and 0 < int(number) <= PORT_MAX
        for protocol in protocols
    ]
