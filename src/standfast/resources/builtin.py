"""Declarations of the built-in agents, available without running an agent or parsing XML.

`service`, `ip` and `script` are declared here, and the others in the builtin_* modules.
"""

from collections.abc import Mapping
from ipaddress import ip_address, ip_interface

from msgspec import structs

from standfast.conf.agent_traits import Trait, select_builtin_types
from standfast.conf.service_attributes import NO_EFFECT
from standfast.conf.syntax.values import parse_zone
from standfast.resources.agent import Action, AgentMetadata, ChildTypeOrdering, Parameter
from standfast.resources.builtin_iscsi import ISCSI
from standfast.resources.builtin_programs import PROGRAMS
from standfast.resources.builtin_servers import APPLICATIONS
from standfast.resources.builtin_storage import STORAGE
from standfast.resources.declaration import (
    KILL,
    SERVICE_NAME,
    SERVICE_PARAMETERS,
    SHUTDOWN_WAIT,
    AgentDeclaration,
    declare_actions,
    declare_boolean_parameter,
)
from standfast.resources.value_rules import (
    PATH,
    WAIT,
    ParameterRole,
    Rule,
    make_choice_rule,
    make_identity_parameter_rule,
)


def _check_virtual_ip(name: str, text: str, values: Mapping[str, str]) -> str:
    try:
        address = ip_interface(text).ip if "/" in text else ip_address(text)  # the latter is much faster
    except ValueError:
        return f'{name} "{text}" is not an IPv4 or IPv6 address; write it as 10.1.4.150 or 10.1.4.150/24'
    zone = parse_zone(text)
    if zone and (values.get("prefer_interface") or zone) != zone:
        return f'{name} "{text}" names another interface than prefer_interface; remove prefer_interface'
    is_local = address.version == 6 and (address.is_loopback or (zone and not address.is_link_local))
    if address.is_unspecified or address.is_multicast or is_local:
        return f'{name} "{text}" cannot be moved between nodes; choose another'
    return ""


def _check_address_family(_name: str, text: str, values: Mapping[str, str]) -> str:
    """Refuse only the opposite family: like rgmanager, treat an unknown one as auto."""
    address = values.get("address", "")
    right, wrong = ("inet6", "inet") if ":" in address else ("inet", "inet6")
    if address and text.lower() == wrong:
        return f'address "{address}" is not of family "{text}"; remove family or write {right}'
    return ""


_SERVICE = AgentDeclaration(
    type="service",
    module="service",
    main_parameters=("requires", "domain", "autostart", "recovery", "exclusive", "depend", "description"),
    shortdesc="A group of resources that run together on one node",
    parameters=(
        Parameter("name", "The service's name", primary=True, unique=True, required=True),
        *SERVICE_PARAMETERS.values(),
    ),
    actions=declare_actions(5, 5, reconfig=5, recover=5, reload=5),
    children=(
        ChildTypeOrdering(type="iscsi-import", start=1, stop=10),
        # Differs from rgmanager, which starts drbd after the resources that depend on it.
        ChildTypeOrdering(type="drbd", start=1, stop=9),
        ChildTypeOrdering(type="lvm", start=1, stop=9),
        ChildTypeOrdering(type="fs", start=2, stop=8),
        ChildTypeOrdering(type="clusterfs", start=3, stop=7),
        ChildTypeOrdering(type="netfs", start=4, stop=6),
        ChildTypeOrdering(type="nfsexport", start=5, stop=5),
        ChildTypeOrdering(type="nfsclient", start=6, stop=4),
        ChildTypeOrdering(type="ip", start=7, stop=2),
        # A node that waits for its address must not become the owner, because the holder still changes the files.
        ChildTypeOrdering(type="directory", start=8, stop=6),
        ChildTypeOrdering(type="smb", start=8, stop=3),
        ChildTypeOrdering(type="script", start=9, stop=1),
    ),
    maxinstances=1,
)

_IP = AgentDeclaration(
    type="ip",
    module="network.ip",
    shortdesc="A virtual IP address (IPv4 or IPv6) that moves with the service",
    parameters=(
        Parameter("address", "The address, with or without /PREFIX", primary=True, unique=True),
        Parameter("family", "inet, inet6 or auto", reconfig=True),
        declare_boolean_parameter("monitor_link", "Fail when the interface loses its link", default="1"),
        Parameter("nfslock", NO_EFFECT, inherit="service%nfslock", reconfig=True, content="boolean"),
        Parameter("sleeptime", "Seconds to wait after the address was removed", reconfig=True),
        declare_boolean_parameter("disable_rdisc", NO_EFFECT),
        Parameter("prefer_interface", "The only interface that may carry the address"),
        declare_boolean_parameter(
            "arp_probe", "Do not add the address if another machine answers for it; on unless set to 0"
        ),
    ),
    actions=(
        Action(name="start", timeout_s=20),
        Action(name="stop", timeout_s=20),
        Action(name="recover", timeout_s=30),
        Action(name="status", timeout_s=10, interval_s=20),
        Action(name="monitor", timeout_s=10, interval_s=20),
        Action(name="status", depth=10, timeout_s=20, interval_s=60),
        Action(name="monitor", depth=10, timeout_s=20, interval_s=60),
        Action(name="meta-data", timeout_s=20),
        Action(name="validate-all", timeout_s=20),
    ),
    children=(
        ChildTypeOrdering(type="nfsclient", forbid=True),
        ChildTypeOrdering(type="nfsexport", forbid=True),
    ),
    maxinstances=1,
    rules={
        "address": make_identity_parameter_rule(_check_virtual_ip),
        "family": Rule(ParameterRole.START, _check_address_family),
        "sleeptime": WAIT,
        "arp_probe": make_choice_rule(ParameterRole.TUNING, "0 1 no yes false true off on", str.lower),
    },
)

_SCRIPT = AgentDeclaration(
    type="script",
    module="servers.script",
    shortdesc="A program controlled by an LSB init script",
    parameters=(
        Parameter("name", "A name for the script", primary=True, unique=True),
        Parameter(
            "file",
            "Absolute path of a script that implements start, stop and status",
            unique=True,
            required=True,
        ),
        SHUTDOWN_WAIT,
        KILL,
        SERVICE_NAME,
    ),
    actions=(
        Action(name="start"),
        Action(name="stop"),
        Action(name="status", interval_s=30),
        Action(name="monitor", interval_s=30),
        Action(name="meta-data"),
        Action(name="validate-all"),
    ),
    rules={"file": make_identity_parameter_rule(PATH), "shutdown_wait": WAIT},
)

DECLARATIONS = {
    agent.type: agent
    for agent in sorted(
        (_SERVICE, _IP, _SCRIPT, *STORAGE, *ISCSI, *APPLICATIONS, *PROGRAMS),
        key=lambda declaration: declaration.type,
    )
}
BUILTIN_AGENTS = {kind: agent.extract_metadata() for kind, agent in DECLARATIONS.items()}

OVERRIDABLE_TYPES = frozenset(kind for kind, agent in DECLARATIONS.items() if agent.is_overridable)
"""The types for which only the local node knows whether the built-in or a custom agent runs."""

AUXILIARY_TYPES = select_builtin_types(Trait.AUXILIARY)
"""The types that serve no client. All nodes must agree, so this also holds for a custom agent of such a type."""

NON_OVERRIDABLE_AGENTS = {
    kind: agent for kind, agent in BUILTIN_AGENTS.items() if kind not in OVERRIDABLE_TYPES
}
"""The built-in agents that an administrator's agent cannot override, and that are thus the same on every node."""


def render_metadata(agent: AgentMetadata) -> str:
    """Return the XML that `AGENT meta-data` prints; `parse_metadata` reads it back as the same record."""
    lines = [
        '<?xml version="1.0"?>',
        f"<resource-agent{_render_attributes(name=agent.type, version='1.0')}>",
        "  <version>1.0</version>",
        f'  <shortdesc lang="en">{_escape_xml(agent.shortdesc)}</shortdesc>',
        "  <parameters>",
        *(line for parameter in agent.parameters for line in _render_parameter(parameter)),
        "  </parameters>",
        "  <actions>",
        *(_render_action(action, agent.status_word) for action in agent.actions),
        "  </actions>",
        *_render_special_element(agent),
        "</resource-agent>",
    ]
    return "\n".join(lines) + "\n"


def _render_parameter(parameter: Parameter) -> tuple[str, ...]:
    flags = _render_attributes(
        name=parameter.name,
        unique=parameter.unique,
        primary=parameter.primary,
        required=parameter.required,
        inherit=parameter.inherit,
        reconfig=parameter.reconfig,
    )
    content = _render_attributes(type=parameter.content, default=parameter.default)
    described = (
        (f'      <shortdesc lang="en">{_escape_xml(parameter.shortdesc)}</shortdesc>',)
        if parameter.shortdesc
        else ()
    )
    return (f"    <parameter{flags}>", *described, f"      <content{content}/>", "    </parameter>")


def _render_action(action: Action, status_word: str) -> str:
    name = status_word if action.name == "status" else action.name
    attributes = _render_attributes(
        name=name, depth=action.depth, timeout=str(action.timeout_s), interval=action.interval_s
    )
    return f"    <action{attributes}/>"


def _render_special_element(agent: AgentMetadata) -> tuple[str, ...]:
    attributes = _render_attributes(
        maxinstances=agent.maxinstances,
        init_on_add=None if agent.init_on_add else "0",
        destroy_on_delete=None if agent.destroy_on_delete else "0",
    )
    children = tuple(f"    <child{_render_attributes(**structs.asdict(child))}/>" for child in agent.children)
    return ('  <special tag="rgmanager">', f"    <attributes{attributes}/>", *children, "  </special>")


def _render_attributes(**values: str | int | None) -> str:
    """Format XML attributes. True is written as 1; None, False and the number 0 are omitted."""
    given = {name: 1 if value is True else value for name, value in values.items() if value not in (None, 0)}
    return "".join(f' {name}="{_escape_xml(str(value))}"' for name, value in given.items())


def _escape_xml(text: str) -> str:
    for character in '&<>"\t\n\r':
        text = text.replace(character, f"&#{ord(character)};")
    return text
