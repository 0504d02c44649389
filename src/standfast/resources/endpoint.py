"""The `endpoint` resource: a URL, a TCP port or a command that shows whether a service's clients are served.

It declares no start, stop or status action, so it takes no part in starting, stopping or probing its service.
The daemons check it (node/daemon/endpoint_subsystem.py).
"""

import re
import shlex
from collections.abc import Mapping
from ipaddress import IPv4Address, IPv6Address, ip_address

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.agent_traits import AGENTS_WITH_REPLICATION_CHECK, Trait, has_trait
from standfast.conf.model import Arguments, ResourceManager, Service, walk_resources
from standfast.conf.policy_model import Constraint, Relation
from standfast.conf.syntax.values import read_flag
from standfast.ids import ServiceName
from standfast.resources.agent import Action, Parameter
from standfast.resources.declaration import (
    AgentDeclaration,
    declare_boolean_parameter,
    declare_name_parameter,
)
from standfast.resources.ocf_agents import list_ocf_resources
from standfast.resources.value_rules import (
    PATH,
    PORT_MAX,
    WAIT,
    Check,
    ParameterRole,
    Rule,
    check_command,
    expect_number,
    expect_pattern,
    make_predicate_check,
    make_seconds_rule,
)

NODE_PLACEHOLDER = "{node}"  # stands for the node that runs the service or the copy
OBSERVERS_MAX = 2
VALUE_CHARS_MAX = 4096
STARTUP_WAIT_S = 240  # a unit or a process counts as started before it has warmed up
REPLICATION_WAIT_S = 30  # for a secondary to connect to a new primary
REPLICATION_INTERVAL_S = 5  # of a built-in replication check, which starts several clients
LATE_AFTER_S = 10  # without startup_wait, a command that stops waiting after this long reports a failure
REPLY_TIMEOUT_S = 10  # with the shorter check that confirms it, a hung server is reported within 15 s
CONNECT_TIMEOUT_S = 2  # the kernel accepts a connection even for a busy server
STALL_S_MAX = 40  # the default of recover_after, which outlasts the freeze of a snapshot

_TARGETS = ("url", "tcp", "command")
_HOST = r"(?P<host>\{node\}|\[[0-9a-f:.]+\]|[\w-]{1,63}(?:\.[\w-]{1,63})*\.?)"
_FORMS = {
    "url": (
        rf"(?P<scheme>https?)://(?:(?P<credentials>[^/?#@]*)@)?(?:{_HOST}|(?=:))(?::(?P<port>\d{{1,5}}))?(?P<path>[/?][^#]*)?(?:#.*)?",
        "http://HOST[:PORT]/PATH, http://:PORT/PATH or https://..., with spaces and special characters percent-encoded",
    ),
    "tcp": (rf"(?:{_HOST}?:)?(?P<port>\d{{1,5}})", "PORT or HOST:PORT, such as 5432 or [fd00::1]:5432"),
}


class Address(Struct, frozen=True, kw_only=True):
    """Where a check connects. `host` has no brackets, and `credentials` and `path` are percent-encoded."""

    scheme: str  # "http", "https" or "tcp"
    host: str
    port: int
    path: str = ""
    credentials: str = ""
    is_implied: bool = (
        False  # cluster.conf names no host, so it is the service's first virtual IP or else its node
    )

    @property
    def authority(self) -> str:
        """The host, and the port unless it is the scheme's default."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return host if (self.scheme, self.port) in {("http", 80), ("https", 443)} else f"{host}:{self.port}"

    @property
    def is_loopback(self) -> bool:
        """Whether each node would reach itself at this address."""
        try:
            address = ip_address(self.host)
        except ValueError:
            return self.host.rstrip(".").rpartition(".")[2] in {"localhost", "ip6-localhost"}
        return address.is_loopback or address.is_unspecified


class Endpoint(Struct, frozen=True, kw_only=True):
    """A parsed endpoint. It has an `address`, a `command`, an `agent`, or an `error` that says why it is invalid."""

    name: str
    address: Address | None = None
    command: tuple[str, ...] = ()
    agent: str = ""  # the type of the OCF resource whose server gets a built-in replication check
    agent_parameters: Arguments = ()
    error: str = ""
    statuses: tuple[tuple[int, int], ...] = ()  # inclusive ranges
    pattern: str = ""
    server_name: str = ""
    verify: bool = True
    ca_file: str = ""
    user: str = ""
    interval_s: int = 2
    timeout_s: int = REPLY_TIMEOUT_S  # for the whole check
    connect_timeout_s: int = CONNECT_TIMEOUT_S
    startup_wait_s: int = 0
    late_after_s: int = 0
    observers: int = 0
    checks_replication: bool = False  # it applies only to a secondary whose clone has a primary
    recover: bool | None = False  # None is the default: only if it has answered, and then falls silent
    recover_after_s: int = 0  # from the first failed check

    @property
    def target(self) -> str:
        """What is checked, without the parts that may hold secrets: credentials, query and arguments."""
        if (address := self.address) is None:
            return self.command[0] if self.command else self.agent.rpartition(".")[2]
        return f"{address.scheme}://{address.authority}{re.split('[?;]', address.path)[0]}"

    @property
    def is_node_specific(self) -> bool:
        """Whether a check concerns the node that runs an instance, and thus tells the copies of a clone apart."""
        if self.address is None:
            return not self.observers or any(NODE_PLACEHOLDER in word for word in self.command)
        return self.address.host == NODE_PLACEHOLDER or self.address.is_loopback

    def bind_to_node(self, host: str) -> Endpoint:
        """Return the endpoint with a node's name or address in place of NODE_PLACEHOLDER."""
        if self.address is None:
            return replace(self, command=tuple(word.replace(NODE_PLACEHOLDER, host) for word in self.command))
        is_bound = self.address.host != NODE_PLACEHOLDER
        return self if is_bound else replace(self, address=replace(self.address, host=host))


def list_endpoints(rm: ResourceManager) -> dict[ServiceName, tuple[Endpoint, ...]]:
    """Return the endpoints of each service that has any, with references and resource defaults resolved."""
    kind = ENDPOINT.type
    defaults = [
        pair
        for element in rm.resource_defaults
        if element.type.lower() == kind
        for pair in element.attributes
    ]
    shared = {
        resource.get("name"): resource for resource in reversed(rm.resources) if resource.type.lower() == kind
    }
    found: dict[ServiceName, dict[str, Endpoint]] = {}
    for service in rm.services:
        for element in walk_resources(service.element.children):
            if element.type.lower() == kind:
                values = dict((*defaults, *shared.get(element.get("ref") or "", element).attributes))
                # Any other element belongs to a site's own agent.
                if any(name in values for name in (*_TARGETS, "replication")):
                    endpoint = _bind_to_service(parse_endpoint(values), service)
                    if not (endpoint.address or endpoint.command or endpoint.error):
                        endpoint = _bind_to_server(endpoint, service, rm)
                    if endpoint.checks_replication and not (service.clone and service.clone.primaries == 1):
                        error = "replication applies only to a clone with one primary; remove it"
                        endpoint = Endpoint(name=endpoint.name, error=error)
                    if endpoint.recover is None and not _is_restart_a_remedy(service):
                        endpoint = replace(endpoint, recover=False)
                    found.setdefault(service.name, {}).setdefault(endpoint.name, endpoint)
    return {service: tuple(endpoints.values()) for service, endpoints in found.items()}


def _bind_to_service(endpoint: Endpoint, service: Service) -> Endpoint:
    """Give an endpoint that names only a port the first virtual IP of its service, if there is one."""
    if endpoint.address is None or not endpoint.address.is_implied:
        return endpoint
    for element in walk_resources(service.element.children):
        if element.type.lower() == "ip" and (address := element.get("address") or element.get("ref")):
            return endpoint.bind_to_node(address.partition("/")[0].strip().lower())
    return endpoint


def _bind_to_server(endpoint: Endpoint, service: Service, rm: ResourceManager) -> Endpoint:
    """Give a replication check without a target the resource whose server it checks."""
    for element in list_ocf_resources(service, rm).values():
        if element.type.lower() in AGENTS_WITH_REPLICATION_CHECK:
            return replace(endpoint, agent=element.type.lower(), agent_parameters=element.attributes)
    error = "only the OCF agents for Redis and MariaDB have a built-in replication check; set command"
    return Endpoint(name=endpoint.name, error=error)


def _is_restart_a_remedy(service: Service) -> bool:
    """Return False for a service whose endpoints can be silent although a restart would do harm, or nothing.

    A guest may be rebooting, and a copy may be catching up with its primary. The server behind a load balancer, or
    behind an address that only follows another service, is not part of the service.
    """
    kinds = {element.type.lower() for element in walk_resources((service.element,))}
    if (service.clone and service.clone.primaries) or "lvs" in kinds:
        return False
    if any(has_trait(kind, Trait.GUEST) for kind in kinds):
        return False
    is_follower = any(
        isinstance(rule, Constraint) and rule.relation is Relation.COLOCATE and rule.required
        for rule in service.rules
    )
    return not (is_follower and all(has_trait(kind, Trait.PASSIVE) for kind in kinds))


def parse_endpoint(attributes: Mapping[str, str]) -> Endpoint:
    """Return the endpoint that a resource's attributes describe. An invalid attribute is reported in its `error`."""
    given = {"name": ENDPOINT.type} | {key: text.strip() for key, text in attributes.items() if text.strip()}
    for key, rule in ENDPOINT.rules.items():
        if key in given and (error := rule.check(key, given[key], given)):
            return Endpoint(name=given["name"], error=error)
    values = {parameter.name: parameter.default or "" for parameter in ENDPOINT.parameters} | given
    address = next((_parse_address(key, given[key]) for key in _FORMS if key in given), None)
    checks_replication = bool(read_flag(values["replication"]))
    if not (address or values["command"] or "interval" in given):
        values["interval"] = str(REPLICATION_INTERVAL_S)
    return Endpoint(
        name=values["name"],
        address=address,
        command=() if address else tuple(shlex.split(values["command"])),
        statuses=_parse_statuses(values["status"] or "200-399"),
        pattern=values["pattern"],
        server_name=values["server_name"],
        verify=bool(read_flag(values["verify"])),
        ca_file=values["ca_file"],
        user=values["user"],
        interval_s=int(values["interval"]),
        timeout_s=int(values["timeout"]),
        connect_timeout_s=int(given.get("timeout", CONNECT_TIMEOUT_S)),
        startup_wait_s=int(
            given.get("startup_wait", REPLICATION_WAIT_S if checks_replication else STARTUP_WAIT_S)
        ),
        late_after_s=int(
            given.get("startup_wait", REPLICATION_WAIT_S if checks_replication else LATE_AFTER_S)
        ),
        checks_replication=checks_replication,
        observers=0 if checks_replication or (address and address.is_loopback) else int(values["observers"]),
        recover=False if checks_replication else read_flag(values["recover"]),
        recover_after_s=int(values["recover_after"]),
    )


def _parse_address(parameter: str, text: str) -> Address:
    """Parse the value of `url` or `tcp`. Raises ValueError."""
    match = re.fullmatch(_FORMS[parameter][0], text, re.IGNORECASE)
    if match is None or not re.fullmatch("[!-~]+", text):
        raise ValueError(parameter)
    parts = match.groupdict("")
    scheme, host = parts.get("scheme", "tcp").lower(), parts["host"].lower() or NODE_PLACEHOLDER
    if host.startswith("["):
        host = str(IPv6Address(host[1:-1]))
    elif host.replace(".", "").isdigit():
        host = str(IPv4Address(host))
    port = int(parts["port"] or (443 if scheme == "https" else 80))
    if not 0 < port <= PORT_MAX:
        raise ValueError(parameter)
    path = "" if scheme == "tcp" else f"/{parts['path'].removeprefix('/')}"
    return Address(
        scheme=scheme,
        host=host,
        port=port,
        path=path,
        credentials=parts.get("credentials", ""),
        is_implied=not parts["host"],
    )


def _parse_statuses(text: str) -> tuple[tuple[int, int], ...]:
    """Parse a list such as "200-299,401". Raises ValueError."""
    bounds = (part.partition("-") for part in text.split(","))
    ranges = tuple((int(low), int(high if dash else low)) for low, dash, high in bounds)
    if not all(100 <= low <= high <= 599 for low, high in ranges):
        raise ValueError(text)
    return ranges


def _check_address(name: str, text: str, _values: Mapping[str, str]) -> str:
    try:
        _parse_address(name, text)
    except ValueError:
        return f"{name} is malformed; write it as {_FORMS[name][1]}"  # the text itself may contain a password
    return ""


def _check_single_target(_name: str, _text: str, values: Mapping[str, str]) -> str:
    count = sum(bool(values.get(name)) for name in _TARGETS)
    if count == 1 or (count == 0 and read_flag(values.get("replication", ""))):
        return ""
    return 'an endpoint needs exactly one of url, tcp and command, such as url="http://:80/"'


def _declare_rule(check: Check, *, only_with: str = "") -> Rule:
    """Return a rule that also limits the value's length, and can tie it to one kind of endpoint."""

    def check_value(name: str, text: str, values: Mapping[str, str]) -> str:
        if len(text) > VALUE_CHARS_MAX:
            return f"{name} is too long; shorten it to {VALUE_CHARS_MAX} characters"
        if only_with and not values.get(only_with):
            return f"{name} applies only to an endpoint with {only_with}; remove it"
        return check(name, text, values)

    return Rule(ParameterRole.TUNING, check_value)


def _declare_number(name: str, shortdesc: str, default: int) -> Parameter:
    return Parameter(name, shortdesc, reconfig=True, default=str(default), content="integer")


_FLAG = make_predicate_check(lambda text: read_flag(text) is not None, "0 or 1")
_PERIOD = make_seconds_rule(ParameterRole.TUNING, lowest=1)

ENDPOINT = AgentDeclaration(
    type="endpoint",
    module="network.endpoint",
    main_parameters=("url", "tcp", "command"),
    shortdesc="A URL, TCP port or command that several nodes check as a client would",
    parameters=(
        declare_name_parameter("A name for the endpoint", unique=True),
        Parameter(
            "url",
            "An http or https URL to request; http://:80/ uses the service's virtual IP, and the host {node} is the owner",
            reconfig=True,
        ),
        Parameter(
            "tcp",
            "A port of the service's virtual IP, or HOST:PORT, to connect to instead of url",
            reconfig=True,
        ),
        Parameter(
            "command",
            "Absolute path and arguments of a client that must exit with 0, instead of url",
            reconfig=True,
        ),
        Parameter("status", "Accepted HTTP statuses, such as 200,401 (default: 200-399)", reconfig=True),
        Parameter("pattern", "Text that the reply must contain; an asterisk matches any text", reconfig=True),
        Parameter(
            "server_name",
            "Name for the Host header and the certificate (default: the URL's host)",
            reconfig=True,
        ),
        declare_boolean_parameter("verify", "Verify the TLS certificate", default="1"),
        Parameter("ca_file", "File with the trusted certificates (default: the system's)", reconfig=True),
        Parameter("user", "User to run the command as (default: root)", reconfig=True),
        _declare_number("interval", "Seconds between checks", 2),
        _declare_number(
            "timeout",
            f"Seconds after which a check fails; if unset, connecting may take only {CONNECT_TIMEOUT_S}",
            REPLY_TIMEOUT_S,
        ),
        _declare_number(
            "startup_wait", "Seconds that the service may take after its start to answer", STARTUP_WAIT_S
        ),
        _declare_number(
            "observers", "Number of nodes besides the owner that check it, 0 to 2", OBSERVERS_MAX
        ),
        declare_boolean_parameter(
            "replication",
            "Check on each secondary of a clone that it replicates; Redis and MariaDB need no command",
            default="0",
        ),
        declare_boolean_parameter(
            "recover",
            "1: recover the service after any lasting failure; 0: never (default: if it stops answering)",
        ),
        _declare_number("recover_after", "Seconds that a failure must last before a recovery", STALL_S_MAX),
    ),
    actions=(Action(name="meta-data", timeout_s=5), Action(name="validate-all", timeout_s=5)),
    maxinstances=1,
    rules={
        "name": _declare_rule(_check_single_target),
        **dict.fromkeys(_FORMS, _declare_rule(_check_address)),
        "command": _declare_rule(check_command),
        "status": _declare_rule(
            make_predicate_check(_parse_statuses, "a list of HTTP statuses, such as 200-299,401"),
            only_with="url",
        ),
        "pattern": _declare_rule(expect_pattern("(?s).{1,200}", "a text of at most 200 characters")),
        "server_name": _declare_rule(
            expect_pattern(r"(?a)[\w-]{1,63}(\.[\w-]{1,63})*", "a host name"), only_with="url"
        ),
        "ca_file": _declare_rule(PATH),
        "user": _declare_rule(expect_pattern(r"[^\s:]+", "a user name"), only_with="command"),
        **dict.fromkeys(("verify", "recover", "replication"), _declare_rule(_FLAG)),
        **dict.fromkeys(("interval", "timeout", "recover_after"), _PERIOD),
        "startup_wait": WAIT,
        "observers": _declare_rule(expect_number(OBSERVERS_MAX)),
    },
    is_overridable=True,
)
