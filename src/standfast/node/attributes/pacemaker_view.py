"""The cluster state in Pacemaker's terms, and as the XML of crm_mon and cibadmin.

Agents search this XML with grep, so it has one element per line and Pacemaker's order of attributes.
"""

from collections.abc import Iterable, Iterator
from xml.etree.ElementTree import Element, SubElement, indent, tostring

from msgspec import Struct

from standfast.cluster.replication.replica import Session
from standfast.conf.instances import make_copy_name, make_primary_name
from standfast.conf.model import ClusterNode, Service
from standfast.ids import NodeId
from standfast.resources.ocf_agents import list_ocf_resources
from standfast.services.state.record import ServiceState
from standfast.wire.attributes import CLUSTER, AttributeKind, NodeAttribute

VERSION = "2.1.7"  # the Pacemaker release whose command syntax is emulated
_COPY_ROLES = {ServiceState.STARTING: "Starting", ServiceState.STOPPING: "Stopping"}
_PRIMARY_ROLES = {ServiceState.STARTING: "Promoting", ServiceState.STOPPING: "Demoting"}


class Location(Struct, frozen=True):
    """A node on which a service runs. A lost node counts until it is fenced."""

    nodeid: NodeId
    node: str
    role: str
    failed: bool


def is_online(session: Session, node: ClusterNode) -> bool:
    """Return True if the node is in this node's partition, even if its daemon is restarting."""
    if session.view is None:
        return node.nodeid == session.me.nodeid
    is_member = session.state is not None and session.state.member(node.nodeid) is not None
    return node.nodeid in session.view.members or (is_member and node.nodeid in session.view.hosts)


def is_standby(session: Session, node: ClusterNode) -> bool:
    """Return True if the node is drained."""
    return session.state is not None and any(d.nodeid == node.nodeid for d in session.state.drained)


def list_locations(session: Session, service: Service) -> Iterator[Location]:
    """Yield where a service or the copies of a clone run."""
    state, clone = session.state, service.clone
    if state is None:
        return
    numbers = range(1, clone.primaries + 1) if clone else ()
    primaries = {r.owner: r for n in numbers if (r := state.service(make_primary_name(service.name, n)))}
    names = [make_copy_name(service.name, n.name) for n in state.config.nodes] if clone else [service.name]
    for record in map(state.service, names):
        if record is None or record.owner is None:
            continue
        role = _COPY_ROLES.get(record.state, "Unpromoted" if numbers else "Started")
        if primary := primaries.get(record.owner):
            role = _PRIMARY_ROLES.get(primary.state, "Promoted")
        failed = ServiceState.RECOVERABLE in (record.state, (primary or record).state)
        yield Location(record.owner, state.name_of(record.owner), role, failed)


def build_monitor_xml(session: Session) -> Element:
    """Return the document of crm_mon, with the nodes and the OCF resources."""
    root = Element("pacemaker-result")
    summary = _add(root, "summary")
    _add(summary, "stack", type="corosync")
    _add(summary, "current_dc", present=True, version=VERSION, with_quorum=session.quorate is not False)
    options = {"stonith-enabled": True, "fencing-enabled": True, "no-quorum-policy": "stop"}
    _add(summary, "cluster_options", **options)
    nodes, resources = _add(root, "nodes"), _add(root, "resources")
    for node in session.config.nodes:
        _add(
            nodes,
            "node",
            name=node.name,
            id=node.nodeid,
            online=is_online(session, node),
            standby=is_standby(session, node),
            maintenance=False,
            unclean=_is_unclean(session, node),
            type="member",
        )
    for service in session.config.rm.services:
        _add_resources(resources, session, service)
    _add(root, "status", code=0, message="OK")
    return root


def build_cib_xml(session: Session, attributes: Iterable[NodeAttribute]) -> Element:
    """Return the parts of the CIB that describe nodes and attributes."""
    root = Element("cib", {"validate-with": "none", "have-quorum": str(int(session.quorate is not False))})
    configuration, status = _add(root, "configuration"), _add(root, "status")
    sets = {(CLUSTER, False): _add(_add(configuration, "crm_config"), "cluster_property_set")}
    nodes = _add(configuration, "nodes")
    for node in session.config.nodes:
        online, names = is_online(session, node), {"id": node.nodeid, "uname": node.name}
        state = _add(status, "node_state", **names, in_ccm=online, crmd="online" if online else "offline")
        sets[node.name, False] = _add(_add(nodes, "node", **names), "instance_attributes")
        sets[node.name, True] = _add(_add(state, "transient_attributes"), "instance_attributes")
    public = (a for a in attributes if a.kind is not AttributeKind.PRIVATE)
    values = {(a.node, a.kind is AttributeKind.TRANSIENT, a.name): a.value for a in public}
    for (owner, is_transient, name), value in values.items():
        if (parent := sets.get((owner, is_transient))) is not None:
            _add(parent, "nvpair", id=f"{owner}-{name}", name=name, value=value)
    return root


def format_xml(element: Element) -> str:
    """Return a document with one element per line."""
    indent(element)
    return tostring(element, encoding="unicode").replace(" />", "/>").rstrip()


def _is_unclean(session: Session, node: ClusterNode) -> bool:
    """Return True if the node is absent and not known to have left or been fenced."""
    state = session.state
    may_run = state is None or bool(state.member(node.nodeid) or state.fence.victim(node.nodeid))
    return may_run and not is_online(session, node)


def _add_resources(parent: Element, session: Session, service: Service) -> None:
    for name, element in list_ocf_resources(service, session.config.rm).items():
        group = _add(parent, "clone", id=f"{name}-clone") if service.clone else parent
        for location in tuple(list_locations(session, service)) or (None,):
            resource = _add(
                group,
                "resource",
                id=name,
                resource_agent=element.type.replace(".", ":", 2),
                role=location.role if location else "Stopped",
                active=location is not None,
                orphaned=False,
                failed=location is not None and location.failed,
            )
            if location:
                _add(resource, "node", name=location.node, id=location.nodeid)


def _add(parent: Element, tag: str, **values: object) -> Element:
    texts = {
        key: str(value).lower() if isinstance(value, bool) else str(value) for key, value in values.items()
    }
    return SubElement(parent, tag, texts)
