"""Checks for individually valid settings that cannot work together: placement, addresses, times and secrets."""

import ipaddress
from collections.abc import Collection, Iterator, Sequence

from msgspec import Struct

from standfast.conf.checks.findings import Finding, Level, error, warning
from standfast.conf.checks.grammar_checks import report_setting, report_unknown_attribute
from standfast.conf.checks.machine import MachineFacts
from standfast.conf.checks.service_checks import check_unloadable_resources
from standfast.conf.corosync.node_addresses import read_link_names
from standfast.conf.fencing.fence_agent_quirks import DISCONTINUED_AGENTS, MANUAL, agent_name, is_fence_agent
from standfast.conf.fencing.fence_option_names import SECRET_ENDS, is_option_supported, normalize_option_name
from standfast.conf.fencing.outlets import check_required_options
from standfast.conf.messaging_build import (
    list_fence_device_elements,
    list_node_elements,
    read_keyword_attribute,
    read_number_attribute,
    read_text_attribute,
)
from standfast.conf.model import POLL_S_DEFAULT
from standfast.conf.redact import HIDDEN, find_embedded_secrets, is_mask, is_secret
from standfast.conf.resource_identity import find_virtual_ip
from standfast.conf.resource_manager import SERVICE
from standfast.conf.spelling import did_you_mean, find_closest_name
from standfast.conf.syntax.document import Element, walk
from standfast.conf.syntax.element_names import describe_setting
from standfast.conf.syntax.service_elements import list_service_elements, service_name
from standfast.conf.syntax.values import parse_duration_s, read_flag, read_integer

_UNMASK = "replace it with the real password, or start from: standfast config show --show-secrets"

PACEMAKER = "fence_pcmk"
"""The agent that hands a fencing to Pacemaker: the cluster.conf of RHEL 6 had it where Pacemaker ran the services."""

ADDRESS_NAMES = ("ip", "ipaddr", "server", "host", "hostname", "address")
_EXPOSED_PASSWORD = " that other users may see; move it to a file that only root can read"
_PASSWORD_ADVICE = {
    ("process", "environment"): "; use environment_file=FILE",
    ("netfs", "options"): f"{_EXPOSED_PASSWORD}, such as credentials=FILE for CIFS",
}
_PLACE_PREFIX = "__"  # per-occurrence attributes, which no agent declares


def check_eligible_nodes(root: Element) -> Iterator[Finding]:
    """Yield the services that no node may run: their domain is restricted, and has no node of the cluster."""
    names = {(node.get("name") or "").lower() for node in list_node_elements(root)}
    empty = {
        (domain.get("name") or "").lower(): domain
        for domain in root.find_all("rm", "failoverdomains", "failoverdomain")
        if read_flag(domain.get("restricted") or "")
        and not any(
            (member.get("name") or "").lower() in names for member in domain.elements("failoverdomainnode")
        )
    }
    for group in list_service_elements(root):
        domain = (group.get("domain") or "").lower()
        if domain in empty:
            yield warning(
                group.locate_attribute("domain"),
                "I73",
                f'{group.name} {service_name(group)}: no node may run it, because domain "{group.get("domain")}" is '
                "restricted and has no node of this cluster",
            )


def check_intervals_and_restart_limits(root: Element, of_rm: Sequence[Element]) -> Iterator[Finding]:
    """Yield intervals and limits of services that contradict each other."""
    poll_s = read_number_attribute(root.get_section("rm"), "status_poll_interval") or POLL_S_DEFAULT
    for element in of_rm:
        if element.name == "action" and poll_s != POLL_S_DEFAULT:  # the default adapts to shorter intervals
            interval_s = parse_duration_s(element.get("interval") or "")
            if interval_s is not None and 0 < interval_s < poll_s:
                yield warning(
                    element.locate_attribute("interval"),
                    "I76",
                    f'action "{element.get("name")}": interval {interval_s} s is shorter than '
                    f"status_poll_interval ({poll_s} s), which is used instead; lower status_poll_interval "
                    "too",
                )
    for group in list_service_elements(root):
        name = f"{group.name} {service_name(group)}"
        if parse_duration_s(group.get("restart_expire_time") or "") and not read_integer(
            group.get("max_restarts") or ""
        ):
            yield warning(
                group.locate_attribute("restart_expire_time"),
                "I76",
                f"{name}: restart_expire_time has no effect without max_restarts; add it, or remove both",
            )
        recovery = read_keyword_attribute(group, "recovery") or "restart"
        if read_integer(group.get("max_restarts") or "") and recovery in {"relocate", "disable"}:
            yield warning(
                group.locate_attribute("max_restarts"),
                "I76",
                f'{name}: max_restarts has no effect with recovery="{recovery}", which never restarts; remove one',
            )


def check_fence_address_conflicts(root: Element, of_rm: Sequence[Element]) -> Iterator[Finding]:
    """Warn about fence devices that use the address of their own node or of a service."""
    services = {find_virtual_ip(element.name, element.attributes) for element in of_rm}
    devices = {device.get("name"): device for device in list_fence_device_elements(root)}
    for device in devices.values():
        address = _get_device_address(device)
        if address and address in services:
            yield warning(
                device.spot,
                "I75",
                f"fence device {device.get('name')}: {address} is a service's virtual IP, which is down "
                "when its node must be fenced; use the device's own address",
            )
    for node in list_node_elements(root):
        own = {name.lower() for name in read_link_names(node)}
        steps = (step for fence in node.elements("fence") for step in walk(fence) if step.name == "device")
        for step in steps:
            shared = devices.get(step.get("name"))
            address = _get_device_address(step) or (_get_device_address(shared) if shared else None)
            is_person = (
                shared is not None and agent_name(read_text_attribute(shared, "agent") or "") in MANUAL
            )
            if address and address.lower() in own and not is_person:
                yield warning(
                    step.spot,
                    "I75",
                    f'node {node.get("name")}: fence device "{step.get("name")}" is at {address}, the node '
                    "itself, and is unreachable when the node is down; use its power switch or BMC",
                )


def check_secrets(elements: Sequence[Element]) -> Iterator[Finding]:
    """Yield passwords that others can read, and those that are given twice."""
    kinds: dict[
        str, dict[str, _SecretClassification]
    ] = {}  # thousands of services have the same few elements and attributes
    for element in elements:
        known = kinds.setdefault(element.name, {})
        for name, value in element.attributes:
            kind = known.get(name)
            if kind is None:
                kind = known[name] = _classify_attribute(name, element.name)
            embedded = () if kind.is_secret else find_embedded_secrets(value, name)
            if HIDDEN in embedded:
                yield report_setting(
                    Level.ERROR, element, name, "I78", f" contains a masked password ({HIDDEN}); {_UNMASK}"
                )
            elif any(embedded) and (element.name, name) != ("endpoint", "url"):  # used only by the daemon
                yield warning(
                    element.locate_attribute(name),
                    "I72",
                    f"{element.name}/@{name} contains a password, which any user can see in the process "
                    "list or mount table; move it to a file that only root can read, such as "
                    "credentials=FILE",
                    brief=f"{describe_setting(element, name)} contains a password"
                    + _PASSWORD_ADVICE.get((element.name, name), _EXPOSED_PASSWORD),
                )
            if kind.is_secret and is_mask(value):
                yield report_setting(
                    Level.ERROR,
                    element,
                    name,
                    "I78",
                    f" is {value.strip()}, the password mask used in command output "
                    f"and support bundles; {_UNMASK}",
                )
            if kind.source_of:
                names = {name for name, _ in element.attributes}
                for plain in kind.source_of:
                    yield from _check_password_source(element, name, plain, value, names)


class _SecretClassification(Struct, frozen=True):
    """Whether an attribute is a secret, and the secrets whose file or script it names."""

    is_secret: bool
    source_of: tuple[str, ...]


def _classify_attribute(name: str, element: str) -> _SecretClassification:
    plain = (name.removesuffix(end) for end in SECRET_ENDS if name.endswith(end))
    return _SecretClassification(
        is_secret(name, element), tuple(spelling for spelling in plain if is_secret(spelling, element))
    )


def check_against_local_machine(
    root: Element, of_rm: Sequence[Element], machine: MachineFacts
) -> Iterator[Finding]:
    """Yield what does not fit the machine: fence agents that are not there, addresses of other networks, parameters."""
    if machine.fence_agents is not None:
        yield from _check_fence_agents(root, machine.fence_agents, machine)
        yield from check_required_options(root)
    yield from _check_fence_options(root, machine)
    yield from check_unloadable_resources(root, of_rm, machine)
    hosts = {(node.get("name") or "").partition(".")[0].lower() for node in list_node_elements(root)}
    networks = machine.networks if machine.hostname.partition(".")[0].lower() in hosts else None
    yield from _check_broadcast_addresses(of_rm, networks or ())
    if networks:
        yield from _check_virtual_ip_subnets(of_rm, networks)
        yield from _check_host_config_conflicts(of_rm, machine)
    for element in of_rm:
        known = machine.parameters.get(element.name.lower())
        if known is None or element.name == "service":
            continue
        if element.name == "vm":
            known |= SERVICE.attributes.keys()
        for name, _ in element.attributes:
            if name not in known and name != "ref" and not name.startswith(_PLACE_PREFIX):
                yield report_unknown_attribute(element, name, known, element.name)


def _check_host_config_conflicts(of_rm: Sequence[Element], machine: MachineFacts) -> Iterator[Finding]:
    for element in of_rm if machine.own_resources else ():
        if reason := machine.own_resources.get((element.name, element.attributes)):
            yield warning(
                element.spot,
                "I140",
                f"{element.name}: {reason}; the cluster does not remove a node's own configuration, so a new service "
                "with this resource does not start",
            )


def _get_device_address(device: Element) -> str | None:
    return next((text for name in ADDRESS_NAMES if (text := read_text_attribute(device, name))), None)


def _check_password_source(
    element: Element, name: str, plain: str, value: str, names: Collection[str]
) -> Iterator[Finding]:
    if plain in names:
        yield error(
            element.locate_attribute(name),
            "I78",
            f"{element.name} has both {plain} and {name}; remove {plain}",
        )
    if name.endswith("_file") and not value.strip().startswith("/"):
        yield report_setting(
            Level.ERROR, element, name, "I78", f' "{value}" is not an absolute path; begin it with /'
        )


def _check_fence_agents(
    root: Element, installed: Collection[str], machine: MachineFacts
) -> Iterator[Finding]:
    for device in list_fence_device_elements(root):
        agent = read_text_attribute(device, "agent")
        if agent and agent not in installed and is_fence_agent(agent) and agent_name(agent) != PACEMAKER:
            where = f"fence device {device.get('name')}: {agent}"
            if agent in machine.non_executable_agents:
                what = f"{where} is not executable; make it executable with: chmod 755"
            else:
                what = (
                    f"{where} is not installed here, so this node cannot fence with "
                    f"it{_suggest_fence_agent(agent, installed)}"
                )
            yield warning(device.locate_attribute("agent"), "I71", what)
        elif agent in machine.endless_agents:
            yield warning(
                device.locate_attribute("agent"),
                "I71",
                f"fence device {device.get('name')}: {agent} did not finish printing its metadata, so its "
                f"options were not checked; fix the agent, and try: {agent} -o metadata",
            )


def _check_fence_options(root: Element, machine: MachineFacts) -> Iterator[Finding]:
    """Warn about unsupported fence options, which are dropped, and about non-integer values, which fail."""
    taken = machine.fence_keys
    devices = list_fence_device_elements(root)
    agents = {
        device.get("name") or "": read_text_attribute(device, "agent") or "" for device in reversed(devices)
    }
    uses = [use for nodes in root.elements("clusternodes") for use in walk(nodes) if use.name == "device"]
    for element in (*devices, *uses):
        device = element.get("name") or ""
        agent = agents.get(device, "")
        numbers = machine.fence_numbers.get(agent, frozenset())
        for name, value in element.attributes if agent in taken else ():
            if normalize_option_name(name) in numbers and read_integer(value) is None:
                what = f'fence device {device}: {name} "{value}" is not an integer, so {agent} will fail'
                yield warning(element.locate_attribute(name), "I112", what)
            elif not is_option_supported(name, taken[agent]):
                meant = did_you_mean(name, taken[agent])
                what = f"fence device {device}: {agent} does not support {name}, so it has no effect{meant}"
                yield warning(element.locate_attribute(name), "I60", what)


def _suggest_fence_agent(agent: str, installed: Collection[str]) -> str:
    if agent_name(agent) in DISCONTINUED_AGENTS:
        return f"; {DISCONTINUED_AGENTS[agent_name(agent)]}"
    names = {name.removeprefix("fence_") for name in installed}  # all begin so, and would look alike
    meant = find_closest_name(agent.removeprefix("fence_"), names)
    return f'; did you mean "fence_{meant}"?' if meant else ""


def _iter_virtual_ips(
    of_rm: Sequence[Element],
) -> Iterator[tuple[Element, str, ipaddress.IPv4Interface | ipaddress.IPv6Interface]]:
    """Yield each `ip` resource with its address, as written and parsed."""
    for element in of_rm:
        if element.name != "ip" or not (given := read_text_attribute(element, "address")):
            continue
        try:
            wanted = ipaddress.ip_interface(given)
        except ValueError:
            continue  # already reported as I90
        yield element, given, wanted


def _check_broadcast_addresses(of_rm: Sequence[Element], own: tuple[str, ...]) -> Iterator[Finding]:
    """Report a virtual IP that is the broadcast address of its own prefix, or of a subnet of this node."""
    networks = [ipaddress.ip_interface(text).network for text in own]
    for element, _, wanted in _iter_virtual_ips(of_rm):
        for network in (wanted.network, *networks):
            if network.version == 4 and network.prefixlen < 31 and wanted.ip == network.broadcast_address:
                yield warning(
                    element.locate_attribute("address"),
                    "I109",
                    f"ip {wanted.ip} is the broadcast address of {network}, so no client could connect; "
                    "use a free address of that subnet",
                )
                break


def _check_virtual_ip_subnets(of_rm: Sequence[Element], own: tuple[str, ...]) -> Iterator[Finding]:
    networks = {ipaddress.ip_interface(text).network for text in own}
    for element, given, wanted in _iter_virtual_ips(of_rm):
        address = wanted.ip
        there = {network.prefixlen for network in networks if address in network}
        is_free = "/" not in given or wanted.network.num_addresses == 1
        if there and not is_free and wanted.network.prefixlen not in there:
            yield warning(
                element.locate_attribute("address"),
                "I74",
                f"ip {wanted}: the matching subnet of this node is a /{min(there)}, so it cannot start "
                f'here; use address="{address}" without a prefix',
            )
        is_placed = "/" in given and read_text_attribute(element, "prefer_interface")
        if not there and not is_placed:
            yield warning(
                element.locate_attribute("address"),
                "I74",
                f"ip {address} is not in any subnet of this node ({', '.join(sorted(map(str, networks)))}), "
                "so it cannot start here; correct the address, or give the node an address in that subnet",
            )


def check_unsupported_software(root: Element) -> Iterator[Finding]:
    """Warn about dependencies on Pacemaker. Source: fence_pcmk(8)."""
    for device in list_fence_device_elements(root):
        if agent_name(read_text_attribute(device, "agent") or "") == PACEMAKER:
            yield warning(
                device.locate_attribute("agent"),
                "I122",
                f"{PACEMAKER} delegates fencing to Pacemaker, which keeps services and fence devices in its "
                "own configuration (pcs config, cib.xml); define them in this file",
            )
            break
