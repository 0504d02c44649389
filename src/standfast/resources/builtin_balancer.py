"""Declarations of the built-in agents for the kernel's load balancer, IPVS."""

from collections.abc import Mapping
from ipaddress import ip_address

from msgspec.structs import replace

from standfast.conf.syntax.values import read_flag
from standfast.resources.agent import Parameter
from standfast.resources.declaration import (
    AgentDeclaration,
    RequiredProgram,
    declare_actions,
    declare_boolean_parameter,
    declare_name_parameter,
)
from standfast.resources.endpoint import ENDPOINT
from standfast.resources.real_servers import CHECK_PREFIX, RealServer, expand_check_settings, parse_servers
from standfast.resources.value_rules import (
    PORT_MAX,
    ParameterRole,
    Rule,
    expect_number,
    expect_pattern,
    make_choice_rule,
    make_identity_parameter_rule,
    make_predicate_check,
    make_seconds_rule,
    require_for_start,
)

SCHEDULERS = "rr wrr lc wlc lblc lblcr dh sh mh sed nq fo ovf"

_IPVSADM = RequiredProgram("ipvsadm", ("ipvsadm",))
_FORWARDING_ALIASES = {"nat": "masquerading", "dr": "gatewaying", "tun": "tunneling"}  # keepalived's names
_TARGETS = ("check_url", "check_tcp", "check_command")
_ENDPOINT_OPTIONS = ("status", "pattern", "server_name", "verify", "ca_file", "user")


def _check_real_servers(name: str, text: str, values: Mapping[str, str]) -> str:
    try:
        port = int(values.get("port", ""))
    except ValueError:
        port = 0
    port = port if 0 < port <= PORT_MAX else PORT_MAX  # `port` has its own rule
    try:
        given = [server.name for server in parse_servers(text, port)]
        known = [server.name for server in parse_servers(values.get("servers", ""), port)]
    except ValueError as error:
        return str(error)
    if (address := values.get("address")) and values.get("forwarding") != "tunneling":
        for server in given:
            if server.startswith("[") != (":" in address):
                return f"{server} and {address} have different IP versions; use one version"
    if name == "drained" and (unknown := [server for server in given if server not in known]):
        return f"drained names the unknown real server {unknown[0]}; name only those in servers"
    if name == "fallback" and (len(given) != 1 or given[0] in known):
        return f'fallback "{text}" is invalid; name one server that is not in servers'
    return ""


def _check_endpoint_setting(name: str, text: str, values: Mapping[str, str]) -> str:
    """Apply the rule of the endpoint's parameter with the same name, for an arbitrary real server."""
    if name in _TARGETS:
        if sum(bool(values.get(target)) for target in _TARGETS) > 1:
            return "check_url, check_tcp and check_command exclude each other; keep one"
        if "{server}" not in text and "{host}" not in text:
            return f"{name} does not name the real server; put {{server}} or {{host}} into it"
    key, settings = (
        name.removeprefix(CHECK_PREFIX),
        expand_check_settings(values, RealServer("192.0.2.1", 80, 1)),
    )
    needed = {"status": "url", "server_name": "url", "user": "command"}.get(key)
    if needed and needed not in settings:
        return f"{name} applies only with {CHECK_PREFIX}{needed}; remove it"
    error = ENDPOINT.rules[key].check(key, settings[key], settings)
    return error and CHECK_PREFIX + error  # it begins with the parameter's name


def _declare_number(name: str, shortdesc: str) -> Parameter:
    return Parameter(name, shortdesc, reconfig=True, content="integer")


# These have no declared defaults, which would change the definitions of resources that an earlier release started.
_SINCE_PROTOCOL_5 = (
    _declare_number("persistent_prefix", "Prefix length of the client networks that share a real server"),
    Parameter(
        "fwmark", "Balance the packets with this firewall mark, whatever their port", content="integer"
    ),
    Parameter("drained", "Real servers that get no new clients, as ADDRESS[:PORT]", reconfig=True),
    Parameter("fallback", "ADDRESS[:PORT] that gets the clients while no real server can", reconfig=True),
    declare_boolean_parameter(
        "recover", "Fail once if this node loses all real servers (default: with recovery=relocate)"
    ),
    Parameter(
        "check_url", "URL to request from each real server, such as http://{server}/health", reconfig=True
    ),
    Parameter(
        "check_tcp", "Where to connect, such as {host}:8080 (default for TCP: {server})", reconfig=True
    ),
    Parameter("check_command", "Command that must exit with 0; it can use {host} and {port}", reconfig=True),
    *(
        replace(parameter, name=CHECK_PREFIX + parameter.name, default=None)
        for parameter in ENDPOINT.parameters
        if parameter.name in _ENDPOINT_OPTIONS
    ),
    _declare_number("check_timeout", "Seconds after which a check fails (default: 3)"),
    _declare_number(
        "check_retries", "Further failed checks, a second apart, until a server is down (default: 2)"
    ),
)

LVS = AgentDeclaration(
    type="lvs",
    module="network.lvs",
    main_parameters=("protocol", "forwarding", "check_url"),
    shortdesc="An IPVS virtual server that balances load across real servers",
    parameters=(
        declare_name_parameter("A name for the virtual server", unique=True),
        Parameter("address", "Virtual IP, provided by an ip resource", required=True),
        Parameter("port", "Virtual server port", required=True, content="integer"),
        Parameter("protocol", "tcp or udp", default="tcp"),
        Parameter(
            "servers",
            "Real servers as ADDRESS[:PORT][*WEIGHT]; unresponsive ones get no new clients",
            required=True,
            reconfig=True,
        ),
        Parameter("scheduler", "Scheduling algorithm; see ipvsadm(8)", default="wlc", reconfig=True),
        Parameter("forwarding", "masquerading, gatewaying or tunneling", default="masquerading"),
        _declare_number("persistent", "Seconds for which a client stays with its real server"),
        *_SINCE_PROTOCOL_5,
    ),
    actions=declare_actions(20, 20, (0, 10, 20), reconfig=20),
    maxinstances=1,
    rules={
        "address": make_identity_parameter_rule(make_predicate_check(ip_address, "an IP address")),
        "port": make_identity_parameter_rule(expect_number(PORT_MAX)),
        "protocol": make_choice_rule(ParameterRole.IDENTITY, "tcp udp"),
        "fwmark": Rule(ParameterRole.IDENTITY, expect_number(2**31 - 1, lowest=1)),
        "servers": require_for_start(_check_real_servers),
        "scheduler": make_choice_rule(ParameterRole.START, SCHEDULERS),
        "forwarding": replace(
            make_choice_rule(ParameterRole.START, "masquerading gatewaying tunneling"),
            normalize=lambda text: _FORWARDING_ALIASES.get(text.lower(), text.lower()),
        ),
        "persistent": make_seconds_rule(ParameterRole.START, 2_678_400),
        "persistent_prefix": Rule(
            ParameterRole.TUNING,
            lambda name, text, values: expect_number(
                128 if ":" in values.get("address", "") else 32, lowest=1
            )(name, text, values),
        ),
        **dict.fromkeys(("drained", "fallback"), Rule(ParameterRole.TUNING, _check_real_servers)),
        "recover": Rule(
            ParameterRole.TUNING, make_predicate_check(lambda text: read_flag(text) is not None, "0 or 1")
        ),
        **dict.fromkeys(
            (*_TARGETS, *(CHECK_PREFIX + option for option in _ENDPOINT_OPTIONS)),
            Rule(ParameterRole.TUNING, _check_endpoint_setting),
        ),
        "check_timeout": make_seconds_rule(ParameterRole.TUNING, 15, lowest=1),
        "check_retries": Rule(ParameterRole.TUNING, expect_number(10)),
    },
    program=_IPVSADM,
)

LVS_SYNC = AgentDeclaration(
    type="lvs-sync",
    module="network.lvs_sync",
    shortdesc="Synchronizes IPVS connections between the nodes; run it as a clone",
    parameters=(
        declare_name_parameter("A name for the resource", unique=True),
        Parameter("interface", "Network interface for the multicast messages", required=True),
        Parameter(
            "sync_id", "Distinguishes the clusters on one network, 1 to 255", default="1", content="integer"
        ),
    ),
    actions=declare_actions(20, 20, (0, 30, 20)),
    maxinstances=1,
    rules={
        "interface": make_identity_parameter_rule(expect_pattern(r"(?a)\w[\w.-]{0,14}", "an interface name")),
        "sync_id": Rule(ParameterRole.IDENTITY, expect_number(255, lowest=1)),
    },
    program=_IPVSADM,
    is_overridable=True,
)
