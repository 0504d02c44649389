"""Builds the records of conf/model.py from a validated cluster.conf, with all defaults filled in."""

from collections.abc import Mapping

from standfast.conf import model
from standfast.conf.events import read_event_scripts
from standfast.conf.messaging_build import (
    find_enabled_quorum_disk,
    find_quorum_device,
    is_flag_set,
    list_node_elements,
    read_messaging,
    read_number_or_default,
    read_token_and_coefficient_ms,
)
from standfast.conf.nodes import read_config_version
from standfast.conf.policy_build import (
    build_amounts,
    build_clone,
    build_node_attributes,
    build_node_check,
    build_rules,
)
from standfast.conf.policy_model import Clone
from standfast.conf.resource_manager import Shared, index_shared_resources
from standfast.conf.service_attributes import parse_service_fields
from standfast.conf.storage.dlm import read_dlm
from standfast.conf.storage.features import list_enabled_features
from standfast.conf.storage.iscsi import read_imports
from standfast.conf.syntax.document import BLANKS, Element
from standfast.conf.syntax.service_elements import (
    RULE_ELEMENTS,
    iter_services_with_clones,
    service_name,
    strip_rules,
)
from standfast.conf.syntax.values import read_integer
from standfast.ids import NodeId, ServiceName

PAIR_JOIN_S = 45  # how long the first of two nodes waits for the other, as FENCED_MEMBER_DELAY


def build_cluster(root: Element) -> model.Cluster:
    """Return the cluster of a root element in which the checks found no error."""
    cman = root.get_section("cman")
    two_node = is_flag_set(cman, "two_node")
    # With a quorum disk, expected_votes is ignored: the votes of the nodes and an enabled disk are added up.
    has_disk = root.find_child("quorumd") is not None and find_quorum_device(root) is None
    expected = 0 if has_disk else read_number_or_default(cman, "expected_votes", 0)
    cluster_id = read_number_or_default(cman, "cluster_id", 0)
    can_start_alone = two_node or find_enabled_quorum_disk(root) is not None
    return model.Cluster(
        name=root.get("name") or "",
        config_version=read_config_version(root.get("config_version") or "") or 0,
        nodes=_build_nodes(root),
        two_node=two_node,
        expected_votes=1 if two_node else expected or None,
        fence_daemon=_build_fence_daemon(root.get_section("fence_daemon"), can_start_alone=can_start_alone),
        token_ms=read_token_and_coefficient_ms(root)[0],
        cluster_id=cluster_id or None,
        messaging=read_messaging(root),
        rm=_build_resource_manager(root.get_section("rm"), index_node_names(root)),
        iscsi_imports=tuple(read_imports(root)),
        storage=list_enabled_features(root),
        dlm=read_dlm(root),
    )


def build_services(root: Element) -> model.Cluster:
    """Return the services, and the nodes' names, of a file whose <rm> has no errors, whatever the rest of it lacks."""
    nodes = (
        model.ClusterNode(
            name=node.get("name") or "",
            nodeid=NodeId(read_number_or_default(node, "nodeid", 0)),
            attributes=build_node_attributes(node),
            capacity=build_amounts(node, "capacity"),
        )
        for node in list_node_elements(root)
    )
    return model.Cluster(
        name=root.get("name") or "",
        config_version=read_config_version(root.get("config_version") or "") or 0,
        nodes=tuple(nodes),
        rm=_build_resource_manager(root.get_section("rm"), index_node_names(root)),
    )


def _read_attribute_or_default(element: Element, name: str, default: str) -> str:
    text = element.get(name) or ""
    return text if text.strip(BLANKS) else default


def _build_nodes(root: Element) -> tuple[model.ClusterNode, ...]:
    devices = root.get_section("fencedevices").elements("fencedevice")
    agents = {device.get("name") or "": device for device in devices}
    return tuple(
        _build_node(node, agents) for node in root.get_section("clusternodes").elements("clusternode")
    )


def _build_node(node: Element, agents: dict[str, Element]) -> model.ClusterNode:
    name = node.get("name") or ""
    return model.ClusterNode(
        name=name,
        nodeid=NodeId(read_number_or_default(node, "nodeid", 0)),
        votes=read_number_or_default(node, "votes", 1),
        altnames=tuple(
            model.Altname(
                name=altname.get("name") or "", port=read_number_or_default(altname, "port", 0) or None
            )
            for altname in node.elements("altname")
        ),
        methods=tuple(
            model.FenceMethod(name=method.get("name") or "", steps=_build_fence_steps(name, method, agents))
            for method in node.get_section("fence").elements("method")
        ),
        unfence=_build_fence_steps(name, node.get_section("unfence"), agents),
        attributes=build_node_attributes(node),
        capacity=build_amounts(node, "capacity"),
        address=node.get("address") or "",
    )


def _build_fence_steps(node: str, parent: Element, agents: dict[str, Element]) -> tuple[model.FenceStep, ...]:
    return tuple(
        _build_fence_step(node, device, agents[device.get("name") or ""])
        for device in parent.elements("device")
    )


def _build_fence_step(node: str, device: Element, shared: Element) -> model.FenceStep:
    own = _omit_name_attribute(device.attributes)
    named: model.Arguments = () if device.get("nodename") is not None else (("nodename", node),)
    return model.FenceStep(
        device=device.get("name") or "",
        agent=shared.get("agent") or "",
        arguments=own + named + _omit_name_attribute(shared.attributes),
    )


def _omit_name_attribute(attributes: model.Arguments) -> model.Arguments:
    return tuple((name, value) for name, value in attributes if name != "name")


def is_power_probe_forbidden(daemon: Element) -> bool:
    """Return True if <fence_daemon> turns the power probe off, as opposed to leaving the choice to the cluster."""
    return bool(daemon.get("power_probe")) and not is_flag_set(daemon, "power_probe")


def _build_fence_daemon(daemon: Element, *, can_start_alone: bool) -> model.FenceDaemon:
    default = model.FenceDaemon()
    join_s = read_number_or_default(
        daemon, "post_join_delay", PAIR_JOIN_S if can_start_alone else default.post_join_delay_s or 0
    )
    fail_s = read_number_or_default(daemon, "post_fail_delay", default.post_fail_delay_s or 0)
    return model.FenceDaemon(
        post_join_delay_s=None if join_s < 0 else join_s,
        post_fail_delay_s=None if fail_s < 0 else fail_s,
        clean_start=is_flag_set(daemon, "clean_start"),
        skip_undefined=is_flag_set(daemon, "skip_undefined"),
        override_path=_read_attribute_or_default(daemon, "override_path", default.override_path),
        override_time_s=read_number_or_default(daemon, "override_time", default.override_time_s),
        power_probe=is_flag_set(daemon, "power_probe"),
        forbids_power_probe=is_power_probe_forbidden(daemon),
    )


def index_node_names(root: Element) -> dict[str, str]:
    """Return the nodes' names as they are written, by the name in lower case."""
    return {name.lower(): name for node in reversed(list_node_elements(root)) if (name := node.get("name"))}


def _build_resource_manager(rm: Element, nodes: Mapping[str, str]) -> model.ResourceManager:
    default = model.ResourceManager()
    child_max = read_number_or_default(rm, "status_child_max", read_number_or_default(rm, "statusmax", 0))
    poll_s = read_number_or_default(rm, "status_poll_interval", default.status_poll_interval_s)
    domains = tuple(
        _build_domain(domain, nodes) for domain in rm.find_all("failoverdomains", "failoverdomain")
    )
    shared = tuple(element for section in rm.elements("resources") for element in section.elements())
    known = index_shared_resources(shared)
    by_name = {domain.name.lower(): domain.name for domain in reversed(domains)}
    return model.ResourceManager(
        domains=domains,
        resources=tuple(_build_resource(element) for element in shared),
        resource_defaults=tuple(
            _build_resource(element)
            for section in rm.elements("resource-defaults")
            for element in section.elements()
        ),
        services=tuple(
            _build_service(group, None if clone is None else build_clone(clone, len(nodes)), known, by_name)
            for group, clone in iter_services_with_clones(rm)
        ),
        status_poll_interval_s=poll_s if poll_s >= 1 else default.status_poll_interval_s,
        status_child_max=child_max if child_max >= 1 else None,
        log_level=read_number_or_default(rm, "log_level", default.log_level),
        events=read_event_scripts(rm),
        checks=tuple(map(build_node_check, rm.find_all("healthchecks", "healthcheck"))),
    )


def _build_domain(domain: Element, nodes: Mapping[str, str]) -> model.FailoverDomain:
    return model.FailoverDomain(
        name=domain.get("name") or "",
        ordered=is_flag_set(domain, "ordered"),
        restricted=is_flag_set(domain, "restricted"),
        nofailback=is_flag_set(domain, "nofailback"),
        members=tuple(
            model.DomainMember(
                name=nodes.get(name.lower(), name), priority=read_integer(member.get("priority") or "")
            )
            for member in domain.elements("failoverdomainnode")
            for name in (member.get("name") or "",)
        ),
    )


def _build_resource(element: Element) -> model.ResourceElement:
    inside = element.elements()
    return model.ResourceElement(
        type=element.name,
        attributes=element.attributes,
        children=tuple([_build_resource(child) for child in inside if child.name != "action"]),
        actions=tuple([child.attributes for child in inside if child.name == "action"]),
        line=element.line,
    )


def _build_service(
    group: Element, clone: Clone | None, shared: Shared, domains: Mapping[str, str]
) -> model.Service:
    name = service_name(group)
    policy = group if group.get("ref") is None else shared[group.name, group.get("ref") or ""]
    domain = (policy.get("domain") or "").lower()
    return model.Service(
        name=ServiceName(f"{group.name}:{name}"),
        element=_build_resource(strip_rules(group)),
        clone=clone,
        rules=tuple([rule for child in group.elements(*RULE_ELEMENTS) for rule in build_rules(child)]),
        demand=build_amounts(group, "demand"),
        domain=domains.get(domain) if domain else None,
        **parse_service_fields(policy),
    )
