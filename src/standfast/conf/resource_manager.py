"""Failover domains, resources and services in cluster.conf: names, references, and policies."""

import ipaddress
import re
from collections.abc import Collection, Iterator, Mapping
from functools import lru_cache

from standfast.conf.checks import grammar_checks
from standfast.conf.checks.findings import Finding, Level, cite_line, error, warning
from standfast.conf.checks.grammar_checks import report_setting
from standfast.conf.checks.settings_without_effect import OBSOLETE, UNIMPLEMENTED
from standfast.conf.events import explain_ignored_event
from standfast.conf.model import Arguments
from standfast.conf.service_attributes import SERVICE_ATTRIBUTES
from standfast.conf.spelling import did_you_mean, suggest_resource_type
from standfast.conf.syntax.document import BLANKS, Element, walk
from standfast.conf.syntax.element_names import describe_element
from standfast.conf.syntax.grammar import TEXT, ElementSchema
from standfast.conf.syntax.service_elements import CLONE, GROUPS, RULE_ELEMENTS, service_name
from standfast.conf.syntax.values import parse_zone, read_exclusive_rank, read_integer

Agents = Collection[str] | None
"""Resource types, in lower case, for which a node has an agent; None where that is not known, and not judged."""

Shared = Mapping[tuple[str, str], Element]
"""What a `ref` leads to, as `index_shared_resources` makes it."""

ACTION_ATTRIBUTES = frozenset({"name", "depth", "interval", "timeout", "role"})
VM_ATTRIBUTES = frozenset(
    {
        *("hypervisor", "hypervisor_uri", "migrate", "migrate_options", "migration_mapping", "migration_uri"),
        *("no_kill", "path", "snapshot", "status_program", "tunnelled", "use_virsh", "xmlfile"),
    }
)
"""What a <vm> says to its agent, beside the policy that it has like a service."""

FULL_NAME_MAX = 63  # longest `service:NAME` or `vm:NAME`, in characters
SECTIONS = frozenset({"failoverdomains", "events", "healthchecks", "resources", "resource-defaults"})

_NAMED = frozenset(
    (
        *(
            "apache",
            "asehaagent",
            "bind-mount",
            "clusterfs",
            "docker",
            "drbd",
            "drbd-replica",
            "fs",
            "lvm",
            "lvs",
            "mariadb",
            "mysql",
        ),
        *(
            "named",
            "netfs",
            "nfsclient",
            "nfsexport",
            "nfsserver",
            "openldap",
            "oracledb",
            "oradg",
            "orainstance",
        ),
        *(
            "oralistener",
            "podman",
            "postgres-8",
            "process",
            "route",
            "samba",
            "script",
            "service",
            "smb",
            "systemd",
        ),
        *("tomcat", "tomcat-5", "tomcat-6", "vm"),
    )
)
"""Types, in lower case, whose resources are known by their `name`; those of the package resource-agents are, too."""

_KEYS = {
    "ip": "address",
    "directory": "path",
    "sapdatabase": "SID",
    "sapinstance": "InstanceName",
    "db2": "instance",
}
_REQUIRED = {"script": ("file",)}  # beside the primary one, of the types that our own agents cover
_TIMES = re.compile(r"(?:[0-9]{1,9}[smhdwy]?)+", re.IGNORECASE)
_DORMANT = frozenset(path.removeprefix("*/@") for path in UNIMPLEMENTED | OBSOLETE if path.startswith("*/@"))
_OCTET = r"(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])"
_USUAL_ADDRESS = re.compile(rf"((?:{_OCTET}\.){{3}}{_OCTET})(?:/(?:3[0-2]|[12]?[0-9]))?")
SERVICE = ElementSchema(
    {"name": TEXT, "ref": TEXT, **{attribute.name: attribute.syntax for attribute in SERVICE_ATTRIBUTES}},
    is_open=True,
)


def check_resource_manager(root: Element, agents: Agents) -> Iterator[Finding]:
    """Yield what is wrong below <rm>. `agents` are the resource types that have an agent here."""
    rm = root.find_child("rm")
    if rm is None:
        return
    nodes = {node.get("name") or "" for node in root.get_section("clusternodes").elements("clusternode")}
    domains = rm.find_all("failoverdomains", "failoverdomain")
    yield from _check_domains(domains, nodes)
    for event in rm.find_all("events", "event"):
        why = explain_ignored_event(event)
        if why is not None:
            yield warning(event.spot, "I80", why)
    names = {(domain.get("name") or "").lower() for domain in domains}
    shared = tuple(element for resources in rm.elements("resources") for element in resources.elements())
    groups = tuple(
        child for child in rm.elements() if child.name not in SECTIONS and f"rm/{child.name}" not in OBSOLETE
    )
    for element in shared:
        yield from _check_resource(element, "resources", agents)
    known = index_shared_resources(shared)
    before: set[tuple[str, str]] = set()
    for group in groups:
        if group.name in GROUPS:
            yield from _check_service(group, before, names, known, agents)
            before.add((group.name, service_name(group)))
        elif group.name in RULE_ELEMENTS:
            continue  # reported as misplaced
        elif agents is None or group.name.lower() in agents:
            yield grammar_checks.report_ignored_setting(
                group.spot, f"<{group.name}> outside a service", "rm/*"
            )
        else:
            meant = suggest_resource_type(group.name, (*agents, CLONE))
            yield warning(group.spot, "I71", f"<{group.name}>: this machine has no agent for it{meant}")
    yield from _check_duplicate_resources((*shared, *groups))
    yield from _check_depends(groups)


def index_shared_resources(elements: tuple[Element, ...]) -> dict[tuple[str, str], Element]:
    """Return shared resources by type, in lower case, and what a `ref` may say: their name, else another required value."""
    found: dict[tuple[str, str], Element] = {}
    for element in elements:
        found.setdefault(
            (element.name.lower(), element.get(_get_primary_attribute(element) or "name") or ""), element
        )
    for element in elements:
        for key in _REQUIRED.get(element.name, ()):
            found.setdefault((element.name.lower(), element.get(key) or ""), element)
    return found


def _check_domains(domains: tuple[Element, ...], nodes: set[str]) -> Iterator[Finding]:
    names: set[str] = set()
    for domain in domains:
        name = domain.get("name") or ""
        if not name:
            yield error(domain.spot, "I54", "failoverdomain without name")
        elif name.lower() in names:
            yield error(domain.spot, "I54", f"failover domain {name} defined twice")
        names.add(name.lower())
        members: set[str] = set()
        for member in domain.elements("failoverdomainnode"):
            yield from _check_domain_member(domain, member, nodes, members)
            members.add((member.get("name") or "").lower())
        priorities = {
            read_integer(element.get("priority") or "") for element in domain.elements("failoverdomainnode")
        }
        if len(priorities) > 1 and not _is_ordered(domain):
            yield warning(
                domain.spot, "I141", f'domain {name}: the priorities are ignored without ordered="1"'
            )


def _is_ordered(domain: Element) -> bool:
    return (domain.get("ordered") or "0").strip(BLANKS).lower() in {"1", "yes", "on", "true"}


def _check_domain_member(
    domain: Element, member: Element, nodes: set[str], before: set[str]
) -> Iterator[Finding]:
    where = f"domain {domain.get('name')}"
    name = member.get("name") or ""
    if not name:
        yield error(member.spot, "I54", f"{where}: node without name")
    elif name.lower() in before:
        yield error(member.spot, "I54", f'{where}: node "{name}" listed twice')
    elif name.lower() not in {node.lower() for node in nodes}:
        yield warning(
            member.spot, "I54", f'{where}: node "{name}" is not a cluster node{did_you_mean(name, nodes)}'
        )
    text = member.get("priority")
    if text is not None and text.strip(BLANKS):
        priority = read_integer(text)
        if priority is None or not 1 <= priority <= 100:
            yield error(
                member.locate_attribute("priority"), "I55", f'{where}: priority "{text}" must be 1..100'
            )
    elif _is_ordered(domain):
        yield warning(
            member.locate_attribute("priority"),
            "I55",
            f'{where}: node "{name}" has no priority and comes last',
        )


def _check_service(
    group: Element,
    before: set[tuple[str, str]],
    domains: set[str],
    shared: Shared,
    agents: Agents,
) -> Iterator[Finding]:
    kind, name, ref = group.name, service_name(group), group.get("ref")
    is_told = kind != "service" and ref is None  # by _check_twice, with the line of the first
    if not name.strip(BLANKS):
        yield error(group.spot, "I56", f"{kind} without name")
    elif (kind, name) in before and not is_told:
        yield error(group.locate_attribute("name"), "I57", f"{kind} {name} defined twice")
    elif len(f"{kind}:{name}") > FULL_NAME_MAX:
        yield error(
            group.spot, "I56", f"{kind} {name}: {kind}:NAME is longer than {FULL_NAME_MAX} characters"
        )
    definition = group
    if ref is not None:
        found = find_shared_resource(group, shared)
        if found is None:
            yield error(group.locate_attribute("ref"), "I59", f'{kind} {name}: no {kind} resource "{ref}"')
        definition = found or group
    yield from _check_service_attributes(
        definition, name, domains, VM_ATTRIBUTES if kind == "vm" else frozenset()
    )
    yield from _check_tree(group, f"{kind} {name}", shared, agents)


def _check_service_attributes(
    service: Element, name: str, domains: set[str], own: frozenset[str]
) -> Iterator[Finding]:
    """Judge what a service or a vm says of its policy; `own` are its agent's attributes."""
    yield from grammar_checks.check_attributes(service, SERVICE)
    yield from _check_ignored_attributes(service)
    for key, _ in service.attributes:
        if key not in SERVICE.attributes and key not in own and not key.startswith("__"):
            yield grammar_checks.report_unknown_attribute(
                service, key, {*SERVICE.attributes, *own}, service.name
            )
    domain = service.get("domain") or ""
    if domain and domain.lower() not in domains:
        yield error(
            service.locate_attribute("domain"),
            "I58",
            f'{service.name} {name}: domain "{domain}" is not defined{did_you_mean(domain, domains)}',
        )
    exclusive = service.get("exclusive") or "0"
    if read_exclusive_rank(exclusive) is None:
        yield grammar_checks.report_invalid_integer(service, "exclusive", exclusive)


def _check_tree(parent: Element, where: str, shared: Shared, agents: Agents) -> Iterator[Finding]:
    for child in parent.elements():
        if child.name == "action":
            if not _is_valid_action(child.attributes):
                if not child.get("name"):
                    yield error(child.spot, "I56", f"{where}: action without name")
                yield from _check_action(child)
            continue
        yield from _check_resource(child, where, agents)
        yield from _check_ignored_attributes(child)
        if child.get("ref") is not None and find_shared_resource(child, shared) is None:
            yield error(
                child.locate_attribute("ref"),
                "I59",
                f'{where}: no {child.name} resource "{child.get("ref")}"',
            )
        yield from _check_tree(child, where, shared, agents)


@lru_cache(maxsize=256)  # thousands of services have the same few
def _is_valid_action(attributes: Arguments) -> bool:
    action = Element(name="action", attributes=attributes)
    return bool(action.get("name")) and not any(_check_action(action))


def _check_action(action: Element) -> Iterator[Finding]:
    """An action's times are numbers of seconds, or such as 5m; its depth is a number, or * for all."""
    for name, text in action.attributes:
        if name not in ACTION_ATTRIBUTES:
            yield grammar_checks.report_unknown_attribute(action, name, ACTION_ATTRIBUTES)
        elif name in {"interval", "timeout"} and text and not _TIMES.fullmatch(text.strip(BLANKS)):
            yield report_setting(Level.ERROR, action, name, "I53", f': "{text}" is not a number of seconds')
        elif name == "depth" and text and (depth := text.strip(BLANKS)) != "*":
            number = read_integer(depth)
            if number is None or number < 0:
                what = f'action/@depth: "{depth}" is not a number, or * for every depth'
                yield error(action.locate_attribute(name), "I53", what)


def _check_resource(element: Element, where: str, agents: Agents) -> Iterator[Finding]:
    if agents is not None and element.name.lower() not in agents and element.name not in RULE_ELEMENTS:
        meant = suggest_resource_type(
            element.name, RULE_ELEMENTS if element.get("service") or element.get("attribute") else agents
        )
        why = "this machine has no agent for it, so its service does not start here"
        yield warning(element.spot, "I71", f"<{element.name}>: {why}{meant}", brief=f"{element.name}: {why}")
        return
    if element.get("ref") is not None:
        return
    primary = _get_primary_attribute(element)
    for name in (primary, *_REQUIRED.get(element.name, ())):
        if name is not None and not (element.get(name) or "").strip(BLANKS):
            yield error(element.spot, "I56", f"{where}: {element.name} without {name}")
    address = (element.get("address") or "").strip(BLANKS)
    if element.name == "ip" and address and parse_bare_address(address) is None:
        yield error(
            element.locate_attribute("address"),
            "I90",
            f'{where}: ip address "{address}" is not an IP address',
        )


def _check_ignored_attributes(element: Element) -> Iterator[Finding]:
    """What is written on a place in the tree: how its failures are treated."""
    for name, _ in element.attributes:
        if name in _DORMANT:
            yield grammar_checks.report_ignored_setting(
                element.locate_attribute(name), f"{element.name}/@{name}", f"*/@{name}"
            )


def _check_duplicate_resources(tops: tuple[Element, ...]) -> Iterator[Finding]:
    """Two resources of one type with one primary value: the second would silently not be managed."""
    firsts: dict[tuple[str, str], tuple[Element, Element]] = {}
    for owner, element in (
        (top, element) for top in tops for element in walk(top) if element.name not in {"service", "action"}
    ):
        value = element.get(_get_primary_attribute(element) or "")
        if not value or element.get("ref") is not None:
            continue
        kind = element.name.lower()
        key = kind, normalize_scoped_address(value) if kind == "ip" else value
        first_owner, first = firsts.setdefault(key, (owner, element))
        if first is not element:
            is_link_local = kind == "ip" and value.lower().startswith("fe80:") and not parse_zone(value)
            hint = "; for another link, name its interface, as in fe80::1%eth1/64" if is_link_local else ""
            users = dict.fromkeys(
                describe_element(top) if top.name in GROUPS else "the shared resources"
                for top in (first_owner, owner)
            )
            yield error(
                element.spot,
                "I57",
                f'{element.name} "{value}" defined twice (first at {cite_line(first.line)}){hint}',
                brief=f"{describe_element(element)} would be "
                f"{'in both' if len(users) > 1 else 'twice in'} {' and '.join(users)}{hint}",
            )


def _check_depends(groups: tuple[Element, ...]) -> Iterator[Finding]:
    known = {f"{group.name}:{service_name(group)}" for group in groups}
    for group in groups:
        depend = group.get("depend")
        if depend and depend not in known and f"service:{depend}" not in known:
            yield warning(
                group.locate_attribute("depend"),
                "I58",
                f'{group.name} {service_name(group)}: depends on "{depend}", which is not defined',
            )


def find_shared_resource(reference: Element, shared: Shared) -> Element | None:
    """Return the definition that a `ref` leads to, None where there is none."""
    return shared.get((reference.name.lower(), reference.get("ref") or ""))


def _get_primary_attribute(element: Element) -> str | None:
    """Return the primary attribute of a resource, or None if a third-party agent defines it."""
    kind = element.name.lower()
    if kind.startswith("ocf.") and element.get("__id") is not None and element.get("name") is None:
        return "__id"
    return "name" if kind in _NAMED or kind.startswith("ocf.") else _KEYS.get(kind)


def parse_bare_address(text: str) -> str | None:
    """Return an address without its prefix and in one spelling, None where it is none."""
    if usual := _USUAL_ADDRESS.fullmatch(text):  # ipaddress takes twenty times as long
        return usual[1]
    try:
        return str(ipaddress.ip_interface(text).ip)
    except ValueError:
        return None


def normalize_address(text: str) -> str:
    """Return an address without its prefix and in one spelling, for it is the same one; other text as it is."""
    return parse_bare_address(text.strip(BLANKS)) or text


def normalize_scoped_address(text: str) -> str:
    """Return an address like `normalize_address`, but keep the interface of a link-local one."""
    zone = parse_zone(text)
    return normalize_address(text) + (zone and f"%{zone}")
